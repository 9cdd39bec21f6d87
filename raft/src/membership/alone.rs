//! Lets the only replica of a broker group serve after a start, although its node has no link to the leader of `meta`.
//!
//! No other replica can reject such a process, so the leader of `meta` must. Over a link of its own it would check three things: that
//! it admits the run, that the node has the entries of `meta` that it has acknowledged, and that the replica has not moved. A peer
//! passes the question on, and the leader checks the same. The peer decides nothing, and without an answer the replica waits.

use std::collections::BTreeSet;

use machine::names::{NodeId, RaftGroupId};
use proto::peer::{ConfirmAloneRequest, ConfirmAloneResponse};
use tokio::time::Instant;
use tonic::Status;

use crate::membership::Membership;
use crate::membership::give_up::CONFIRM_WITHIN;
use crate::peers::pool::Lane;
use crate::peers::runs::Pass;
use crate::routing::route::Leader;

impl Membership {
    /// Returns when the leader of `meta` has confirmed, through any peer, that this process has the only replica of a group.
    pub(super) async fn until_confirmed_alone(&self, group: RaftGroupId) {
        let ask = |id: NodeId| async move {
            let meta_last_index = self.router.groups.get(RaftGroupId::META)?.raft_state().last_index;
            let request = ConfirmAloneRequest { group: group.0, meta_last_index, passed_on: String::new() };
            self.router.peers.client(id, Lane::Control).ok()?.confirm_alone(request).await.ok()
        };
        self.until_a_peer_confirms(ask).await;
        tracing::info!(%group, "the leader of meta has confirmed that this node has the only replica");
    }

    /// Answers [`Membership::until_confirmed_alone`]. `caller`: the pass of the call, which this node has admitted.
    pub(crate) async fn confirm_alone(
        &self,
        request: ConfirmAloneRequest,
        caller: Option<Pass>,
    ) -> Result<ConfirmAloneResponse, Status> {
        let is_direct = request.passed_on.is_empty();
        let asker = if is_direct { caller } else { request.passed_on.parse().ok() };
        let asker = asker.ok_or_else(|| Status::invalid_argument("the asker has no pass"))?;
        match self.router.leader(RaftGroupId::META) {
            Leader::Here => self.confirm_alone_as_leader(&request, asker).await,
            // Only once: nodes may disagree about the leader.
            Leader::At(leader) if is_direct => {
                let client = self.router.peers.client(leader, Lane::Control);
                let mut client = client.map_err(|_| not_the_leader())?;
                let request = ConfirmAloneRequest { passed_on: asker.to_string(), ..request };
                Ok(client.confirm_alone(request).await?.into_inner())
            }
            _ => Err(not_the_leader()),
        }
    }

    async fn confirm_alone_as_leader(
        &self,
        request: &ConfirmAloneRequest,
        asker: Pass,
    ) -> Result<ConfirmAloneResponse, Status> {
        let confirmed = self.requests.confirmed_catalog(Instant::now() + CONFIRM_WITHIN).await;
        let catalog = confirmed.map_err(|error| Status::unavailable(error.to_string()))?.catalog;
        // A deposed leader gets that confirmation, too, but may have missed a run of the asker.
        let meta = self.router.groups.get(RaftGroupId::META).map(|meta| meta.raft_state());
        let meta = meta.filter(|state| state.leads()).ok_or_else(not_the_leader)?;
        let admitted = self.router.peers.runs().check(asker);
        admitted.map_err(|rejection| Status::failed_precondition(rejection.to_string()))?;
        let (node, group) = (asker.from.0, RaftGroupId(request.group));
        if meta.matched.into_iter().any(|(id, matched)| id == node && matched > Some(request.meta_last_index))
        {
            return Err(Status::failed_precondition("the asker lacks entries that it has acknowledged"));
        }
        // A second node of the placement may have become a voter.
        let is_alone = catalog.placements.get(&group) == Some(&BTreeSet::from([node]));
        match is_alone && !catalog.retired.contains_key(&group) {
            true => Ok(ConfirmAloneResponse {}),
            false => Err(Status::failed_precondition("the asker does not have the only replica")),
        }
    }
}

fn not_the_leader() -> Status {
    Status::unavailable("this node does not lead meta")
}
