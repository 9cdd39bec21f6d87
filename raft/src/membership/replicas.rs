//! Adds or removes replicas of a Raft group, one at a time. A new replica has no vote. Before a replica is removed,
//! its vote must be ([`crate::membership::voters`]).

use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use proto::peer;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::members::{MembershipView, NewMembership};
use crate::membership::rejoin;
use crate::node::NodeInner;
use crate::peers::pool::Lane;
use crate::routing::route::{Leader, LeaderError, invalid};

impl NodeInner {
    pub(crate) async fn change_replica(
        &self,
        group: RaftGroupId,
        node: NodeId,
        present: bool,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.must_exist(group)?;
        loop {
            match self.leader(group) {
                Leader::Here => {
                    match self.change_replica_here(self.group(group)?, node, present, deadline).await {
                        Ok(true) => return Ok(()),
                        Ok(false) | Err(LeaderError::NotLeader) => {}
                        Err(LeaderError::Refused(why)) => return Err(invalid(why)),
                    }
                }
                known => {
                    // A replica that the leader does not know hears of no leader, or remembers an old one. The members know better.
                    let is_current = self.groups.get(group).is_none_or(|replica| self.hears_leader(replica));
                    let leader = match known {
                        Leader::At(leader) if is_current => Some(leader),
                        _ => rejoin::leader_elsewhere(self, group).await,
                    };
                    if let Some(leader) = leader
                        && self.ask_for_replica(leader, group, node, present, deadline).await?
                    {
                        return Ok(());
                    }
                }
            }
            if Instant::now() >= deadline {
                return Err(RequestError::NoLeader { group });
            }
            self.wait_for_leader_change(group, deadline).await;
        }
    }

    /// Asks a leader to change the replicas. Returns whether it is done.
    async fn ask_for_replica(
        &self,
        leader: NodeId,
        group: RaftGroupId,
        node: NodeId,
        present: bool,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        let client = self.peers.client(leader, Lane::Control);
        let mut client = client.map_err(|_| RequestError::NoLeader { group })?;
        let left = deadline.saturating_duration_since(Instant::now()) * 9 / 10;
        let timeout_ms = left.as_millis() as u32;
        let (group, node, target) = (group.0, node.0, leader.0);
        let request = peer::ChangeReplicaRequest { group, node, present, timeout_ms, target };
        let answer = timeout_at(deadline, client.change_replica(request)).await;
        match answer.map(|answer| answer.map(tonic::Response::into_inner)) {
            Ok(Ok(answer)) if !answer.refusal.is_empty() => Err(invalid(answer.refusal)),
            Ok(Ok(answer)) => Ok(answer.done),
            // The leader is gone or does not answer. The change may be repeated.
            Ok(Err(_)) | Err(_) => Ok(false),
        }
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
            self.wait_for_leader_change(group.id, deadline).await;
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
            let members = self.members.known();
            let info = members.iter().find(|info| info.id == node);
            let info =
                info.ok_or_else(|| LeaderError::Refused(format!("there is no node {node} in the cluster")))?;
            return known.with_replica(node, Some(info.peer.clone()));
        }
        if known.voters().contains(&node) {
            return Err(LeaderError::Refused(format!(
                "node {node} has a vote in {}: remove the vote first",
                group.id
            )));
        }
        known.with_replica(node, None)
    }
}
