//! Recognizes a broker group that is lost: it has no leader, and too few of its voters run to elect one.
//!
//! No node can know whether the voters come back. So nothing follows from it by itself: a change that needs the group is
//! refused with the ways out, and an operator decides (`give_up.rs`).

use std::time::Duration;

use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use tokio::time::{Instant, sleep};

use crate::group::rejoin::ROLE_REJOINING;
use crate::latest::Latest;
use crate::node::{ClusterStatus, GroupStatus, NodeInner};
use crate::routing::route::{Leader, invalid};

/// A broker group counts as lost if it is so for this time. The restart of a process takes less.
const LOST_AFTER: Duration = Duration::from_secs(4);
/// Maximum time that new queues wait for an election.
const ELECTION_WITHIN: Duration = Duration::from_secs(3);
/// Pause between two reads of the status.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Pause between two checks of the known leaders.
const LEADERS_LOOK_EVERY: Duration = Duration::from_millis(20);

/// The status of a Raft group.
pub(crate) fn status_of(status: &ClusterStatus, group: RaftGroupId) -> Option<&GroupStatus> {
    status.groups.iter().find(|known| known.group == group)
}

/// The refusal of a change that needs a lost broker group.
pub(crate) fn lost(group: RaftGroupId) -> RequestError {
    invalid(format!(
        "{group} has no leader, and too few of its voters run to elect one: start them. If they are lost for good, continue \
         from a replica that is left with `ledgermq cluster recover`, or give up the messages of the group with `ledgermq \
         cluster give-up`"
    ))
}

/// The end of a wait that leaves half of the time for the work after it.
fn within(wait: Duration, deadline: Instant) -> Instant {
    let now = Instant::now();
    now + wait.min(deadline.saturating_duration_since(now) / 2)
}

impl NodeInner {
    /// Whether a Raft group is lost at the moment of a status.
    pub(crate) fn is_lost(&self, status: &ClusterStatus, group: &GroupStatus) -> bool {
        // Only replicas know the voters.
        let voters = if group.voters.is_empty() { self.placement(group.group) } else { group.voters.clone() };
        let runs = |id: &&NodeId| match group.replicas.iter().find(|replica| replica.node == **id) {
            Some(replica) => replica.role != ROLE_REJOINING,
            // A node that is connected is only slow.
            None => {
                self.presence.is_up(**id)
                    && status.nodes.iter().any(|node| node.info.id == **id && !node.alive)
            }
        };
        group.leader.is_none() && voters.iter().filter(runs).count() <= voters.len() / 2
    }

    /// Watches broker groups for a while, until none of them is lost. Returns the last status, and a group that was lost all
    /// the time.
    pub(crate) async fn watch_for_loss(
        &self,
        mut groups: Vec<RaftGroupId>,
        deadline: Instant,
    ) -> (ClusterStatus, Option<RaftGroupId>) {
        let until = within(LOST_AFTER, deadline);
        loop {
            let status = self.cluster_status().await;
            groups.retain(|id| status_of(&status, *id).is_some_and(|group| self.is_lost(&status, group)));
            if groups.is_empty() || Instant::now() >= until {
                return (status, groups.first().copied());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Fails if one of these Raft groups is a lost broker group. Changes call it before their first step.
    pub(crate) async fn refuse_lost(
        &self,
        groups: &[RaftGroupId],
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let is_doubtful = |group: &RaftGroupId| *group != RaftGroupId::META && !self.seems_led(*group);
        let groups: Vec<RaftGroupId> = groups.iter().copied().filter(is_doubtful).collect();
        if groups.is_empty() {
            return Ok(());
        }
        let (status, found) = self.watch_for_loss(groups, deadline).await;
        // Without `meta` nothing can be given up, and this node may be the one that is disconnected.
        let has_meta = status_of(&status, RaftGroupId::META).is_some_and(|meta| meta.leader.is_some());
        found.filter(|_| has_meta).map_or(Ok(()), |group| Err(lost(group)))
    }

    /// Whether a Raft group has a leader with a quorum, as far as this node knows without asking.
    fn seems_led(&self, group: RaftGroupId) -> bool {
        let is_up = match self.leader(group) {
            Leader::Here => true,
            Leader::At(leader) => self.presence.is_up(leader),
            Leader::Unknown => false,
        };
        let voters = self.groups.get(group).map_or_else(|| self.placement(group), |replica| replica.voters());
        is_up && voters.iter().filter(|id| self.presence.is_up(**id)).count() > voters.len() / 2
    }

    /// The broker groups that new queues must avoid: those that have no leader even after the time of an election.
    pub(crate) async fn leaderless_groups(&self, deadline: Instant) -> Vec<RaftGroupId> {
        let until = within(ELECTION_WITHIN, deadline);
        let mut groups = self.catalog.latest().groups.clone();
        loop {
            groups.retain(|group| !self.seems_led(*group));
            if groups.is_empty() || Instant::now() >= until {
                return groups;
            }
            sleep(LEADERS_LOOK_EVERY).await;
        }
    }
}
