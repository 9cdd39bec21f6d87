//! Adds or removes replicas of a Raft group, one at a time. A new replica has no vote. Before a replica is removed,
//! its vote must be ([`crate::membership::voters`]).

use errors::ErrorText;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use proto::peer;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::members::{MembershipView, NewMembership};
use crate::membership::{Membership, rejoin};
use crate::peers::pool::Lane;
use crate::routing::on_leader::{AttemptError, Wait};
use crate::routing::route::{Leader, LeaderError, invalid};

impl Membership {
    pub(super) async fn change_replica(
        &self,
        group: RaftGroupId,
        node: NodeId,
        present: bool,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.router.must_exist(group)?;
        // A replica that the leader does not know hears of no leader, or remembers an old one. The members know better.
        let is_current =
            move || self.router.groups.get(group).is_none_or(|replica| self.router.hears_leader(replica));
        let attempt = |leader| async move {
            let leader = match leader {
                Leader::Here => {
                    let done = self.change_replica_here(self.router.group(group)?, node, present, deadline);
                    return done.await?.then_some(()).ok_or(AttemptError::NotLeader);
                }
                Leader::At(leader) if is_current() => leader,
                _ => rejoin::leader_elsewhere(self, group).await.ok_or(AttemptError::NotLeader)?,
            };
            let client = self.router.peers.client(leader, Lane::Control);
            let mut client = client.map_err(|_| RequestError::NoLeader { group })?;
            let left = deadline.saturating_duration_since(Instant::now()) * 9 / 10;
            let timeout_ms = left.as_millis() as u32;
            let (group, node, target) = (group.0, node.0, leader.0);
            let request = peer::ChangeReplicaRequest { group, node, present, timeout_ms, target };
            let answer = timeout_at(deadline, client.change_replica(request)).await;
            match answer.map(|answer| answer.map(tonic::Response::into_inner)) {
                Ok(Ok(answer)) if !answer.refusal.is_empty() => {
                    Err(invalid(ErrorText::from_peer(answer.refusal, &answer.error_code)).into())
                }
                Ok(Ok(answer)) if answer.done => Ok(()),
                // The leader is gone, does not answer, or needs more time. The change may be repeated.
                _ => Err(AttemptError::NotLeader),
            }
        };
        self.router.on_leader(group, deadline, Wait::Uncounted, attempt).await
    }

    /// Changes the replicas on the leader. Returns whether it is done.
    pub(crate) async fn change_replica_here(
        &self,
        group: &Group,
        node: NodeId,
        present: bool,
        deadline: Instant,
    ) -> Result<bool, LeaderError> {
        loop {
            let known = MembershipView::of(group, node);
            let Some(term) = known.leading_term else { return Err(LeaderError::NotLeader) };
            if known.has(node) == present {
                // A leader that was replaced meanwhile has an old membership.
                if known.committed && group.still_leads(term).await {
                    return Ok(true);
                }
            } else {
                let changed = self.with_replica(group, &known, node, present)?;
                group.append_membership(&known, changed, deadline).await?;
            }
            if Instant::now() >= deadline {
                return Ok(false);
            }
            self.router.wait_for_leader_change(group.id, deadline).await;
        }
    }

    fn with_replica(
        &self,
        group: &Group,
        known: &MembershipView,
        node: NodeId,
        present: bool,
    ) -> Result<NewMembership, LeaderError> {
        if present {
            let members = self.router.nodes();
            let info = members.iter().find(|info| info.id == node);
            let info = info.ok_or_else(|| {
                LeaderError::Refused(errors::text!("there is no node {node} in the cluster"))
            })?;
            return known.with_replica(node, Some(info.peer.clone()));
        }
        if known.voters().contains(&node) {
            return Err(LeaderError::Refused(errors::text!(
                "node {node} has a vote in {}: remove the vote first",
                group.id
            )));
        }
        known.with_replica(node, None)
    }
}
