//! Recognizes a broker group that is lost: it has no leader, and too few of its voters run to elect one.
//!
//! No node can know whether the voters come back. So nothing follows from it by itself: a change that needs the group is
//! refused with the ways out, and an operator decides (`give_up.rs`).

use std::time::Duration;

use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use tokio::time::{Instant, sleep};

use crate::group::rejoin::ROLE_REJOINING;
use crate::membership::Membership;
use crate::reports::status::{ClusterStatus, GroupStatus};
use crate::routing::health::within;
use crate::routing::route::invalid;

/// A broker group counts as lost if it is so for this time. The restart of a process takes less.
const LOST_AFTER: Duration = Duration::from_secs(4);
/// Pause between two reads of the status.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The status of a Raft group.
pub(super) fn status_of(status: &ClusterStatus, group: RaftGroupId) -> Option<&GroupStatus> {
    status.groups.iter().find(|known| known.group == group)
}

/// The refusal of a change that needs a lost broker group.
pub(super) fn lost(group: RaftGroupId) -> RequestError {
    invalid(errors::group_lost(group))
}

impl Membership {
    /// Whether a Raft group is lost at the moment of a status.
    pub(super) fn is_lost(&self, status: &ClusterStatus, group: &GroupStatus) -> bool {
        // Only replicas know the voters.
        let voters =
            if group.voters.is_empty() { self.router.placement(group.group) } else { group.voters.clone() };
        let runs = |id: &&NodeId| match group.replicas.iter().find(|replica| replica.node == **id) {
            Some(replica) => replica.role != ROLE_REJOINING,
            // A node that is connected is only slow.
            None => {
                self.router.presence.is_up(**id)
                    && status.nodes.iter().any(|node| node.info.id == **id && !node.alive)
            }
        };
        group.leader.is_none() && voters.iter().filter(runs).count() <= voters.len() / 2
    }

    /// Watches broker groups for a while, until none of them is lost. Returns the last status, and a group that was lost all
    /// the time.
    pub(super) async fn watch_for_loss(
        &self,
        mut groups: Vec<RaftGroupId>,
        deadline: Instant,
    ) -> (ClusterStatus, Option<RaftGroupId>) {
        let until = within(LOST_AFTER, deadline);
        loop {
            let status = self.reports.status().await;
            groups.retain(|id| status_of(&status, *id).is_some_and(|group| self.is_lost(&status, group)));
            if groups.is_empty() || Instant::now() >= until {
                return (status, groups.first().copied());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Fails if one of these Raft groups is a lost broker group. Changes call it before their first step.
    pub(super) async fn refuse_lost(
        &self,
        groups: &[RaftGroupId],
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let is_doubtful = |group: &RaftGroupId| *group != RaftGroupId::META && !self.router.seems_led(*group);
        let groups: Vec<RaftGroupId> = groups.iter().copied().filter(is_doubtful).collect();
        if groups.is_empty() {
            return Ok(());
        }
        let (status, found) = self.watch_for_loss(groups, deadline).await;
        // Without `meta` nothing can be given up, and this node may be the one that is disconnected.
        let has_meta = status_of(&status, RaftGroupId::META).is_some_and(|meta| meta.leader.is_some());
        found.filter(|_| has_meta).map_or(Ok(()), |group| Err(lost(group)))
    }
}
