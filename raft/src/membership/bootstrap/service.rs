//! Answers nodes that have no id or no cluster yet.

use std::sync::Arc;
use std::time::Duration;

use machine::MetaAction;
use machine::catalog::{Catalog, NodeInfo};
use machine::features::FeatureLevel;
use machine::names::NodeId;
use proto::peer::entrance_server::{Entrance, EntranceServer};
use proto::peer::{IntroduceRequest, IntroduceResponse, JoinRequest, JoinResponse, Member};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::{NO_DATA, from_member, stranger, to_member};
use crate::latest::Latest;
use crate::limits::PEER_GREETING_BYTES_MAX;
use crate::membership::Membership;

/// Timeout of an admission, which an election may delay.
const ADMIT_WITHIN: Duration = Duration::from_secs(5);

/// The service for nodes without an id.
pub(crate) fn serve(node: Arc<Membership>) -> EntranceServer<impl Entrance> {
    EntranceServer::new(JoinService { node }).max_decoding_message_size(PEER_GREETING_BYTES_MAX)
}

struct JoinService {
    node: Arc<Membership>,
}

impl JoinService {
    /// The founders of this restored cluster, if the caller is one of them.
    fn founders(&self, caller: Option<&Member>) -> Vec<Member> {
        let founders = self.node.identity.get().restored;
        let is_caller = |info: &NodeInfo| caller.is_some_and(|from| from.incarnation == info.incarnation);
        match founders.iter().any(is_caller) {
            true => founders.iter().map(to_member).collect(),
            false => Vec::new(),
        }
    }

    /// Assigns an id, or returns the reason why not.
    async fn admit(&self, from: Member) -> Result<JoinResponse, String> {
        let node = &self.node;
        let tag = node.router.peers.runs().tag().ok_or("the cluster has not started yet")?;
        let newcomer = from_member(from);
        let members = node.router.nodes();
        let namesake = members.iter().find(|info| {
            info.name == newcomer.name
                && info.incarnation != newcomer.incarnation
                && node.router.presence.is_up(info.id)
        });
        if let Some(namesake) = namesake {
            return Err(format!(
                "node {} at {} is called {} too, and runs: give this one another node.name, or stop that one",
                namesake.id, namesake.peer, namesake.name
            ));
        }
        let incarnation = newcomer.incarnation;
        let above = members.iter().map(|info| info.id).max().unwrap_or(NodeId(0));
        let deadline = Instant::now() + ADMIT_WITHIN;
        let admit = MetaAction::AdmitNode { node: node.for_catalog(newcomer), above };
        let admitted = node.router.change(admit, deadline).await;
        admitted.map_err(|error| error.to_string())?;
        let own_in =
            |catalog: &Catalog| catalog.nodes.values().find(|info| info.incarnation == incarnation).cloned();
        let seen = node.router.until_catalog(deadline, |catalog| own_in(catalog).is_some()).await;
        let own =
            seen.and_then(|catalog| own_in(&catalog)).ok_or("its new id has not reached this node yet")?;
        let mut members = node.router.nodes().to_vec();
        members.retain(|info| info.id != own.id);
        members.push(own.clone());
        let groups = node.router.catalog.latest().last_group();
        Ok(JoinResponse {
            refusal: String::new(),
            node: own.id.0,
            tag,
            members: members.iter().map(to_member).collect(),
            broker_groups: groups.max(node.identity.get().broker_groups),
            not_held: node.router.catalog.latest().placements.keys().map(|group| group.0).collect(),
            original: node.identity.get().original.iter().map(|id| id.0).collect(),
        })
    }
}

#[tonic::async_trait]
impl Entrance for JoinService {
    async fn introduce(
        &self,
        request: Request<IntroduceRequest>,
    ) -> Result<Response<IntroduceResponse>, Status> {
        let request = request.into_inner();
        let stranger = stranger(&self.node.setup.cluster, &request.cluster, request.format_version);
        let refusal = stranger.unwrap_or_default();
        if !refusal.is_empty() {
            return Ok(Response::new(IntroduceResponse { refusal, ..IntroduceResponse::default() }));
        }
        let identity = self.node.identity.get();
        let is_caller = |info: &NodeInfo| {
            request.from.as_ref().is_some_and(|from| from.id == info.id.0 && from.peer == info.peer)
        };
        let founders_level =
            if identity.unfounded { Some(self.node.upgrades.reads_up_to()) } else { identity.founders_level };
        Ok(Response::new(IntroduceResponse {
            refusal,
            member: Some(to_member(&self.node.router.own())),
            begun: !identity.unfounded,
            founders: self.founders(request.from.as_ref()),
            restored_tag: NO_DATA,
            tag: identity.tag,
            expects_caller: self.node.router.nodes().iter().any(is_caller),
            unregistered: identity.unregistered,
            broker_groups: identity.broker_groups,
            original: identity.original.iter().map(|id| id.0).collect(),
            founders_level: founders_level.map_or(0, |level| level.0),
        }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let request = request.into_inner();
        let refused = |refusal| JoinResponse { refusal, ..JoinResponse::default() };
        let stranger = stranger(&self.node.setup.cluster, &request.cluster, request.format_version);
        let level = self.node.router.catalog.latest().feature_level;
        let stranger = stranger.or_else(|| FeatureLevel::of_wire(request.reads_up_to).falls_short_of(level));
        let response = match (stranger, request.from) {
            (Some(refusal), _) => refused(refusal),
            (None, None) => refused("the request names no node".to_owned()),
            (None, Some(from)) => self.admit(from).await.unwrap_or_else(refused),
        };
        Ok(Response::new(response))
    }
}
