//! Whether leaders have their quorums, and whether the replicas of this node follow them.

use std::collections::BTreeMap;
use std::time::Duration;

use machine::names::{NodeId, RaftGroupId};
use store::planted::{PlantedBug, planted};
use thiserror::Error;
use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::group::state::RaftState;
use crate::latest::Latest;
use crate::limits::{READY_LAG_ENTRIES_MAX, READY_LEADER_WAIT};
use crate::routing::Router;
use crate::routing::route::Leader;

/// How often a node that is not ready checks again.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(10);
/// A leader counts as present for this many election timeouts after its last append. Then the followers elect another one.
const HEARD_FOR_TIMEOUTS: u32 = 3;
/// Maximum time that new queues wait for an election.
const ELECTION_WITHIN: Duration = Duration::from_secs(3);
/// Pause between two checks of the known leaders.
const LEADERS_LOOK_EVERY: Duration = Duration::from_millis(20);

/// The reason why a node is not ready.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum NotReady {
    /// The cluster has not begun.
    #[error("the cluster has not begun: its log tells which founders it waits for")]
    NotFounded,
    /// Another cluster of the same name has a leader, and expects this node as its member: see [`decisions::yields_to_rival`]. The
    /// text gives no advice, because this node cannot know which cluster is the real one.
    #[error(
        "another cluster of the same name runs at {0}, and expects this node as its member, while no other node of its own \
         cluster leads it. See \"Two clusters of one name\" in docs/troubleshooting.md"
    )]
    Rival(String),
    /// No leader with a quorum reaches this process.
    #[error("{0} has no leader that reaches this node and has a quorum")]
    NoLeader(RaftGroupId),
    /// The replica may be an earlier image, and waits for its peers.
    #[error(
        "the replica of {0} may be an earlier copy, and does not vote yet: the log of this node says what it waits for"
    )]
    InDoubt(RaftGroupId),
    /// The replica gets its data.
    #[error("the replica of {0} does not have its data and its vote yet")]
    Incomplete(RaftGroupId),
    /// The replica lacks this many committed entries.
    #[error("{1} committed entries of {0} are not applied yet")]
    Behind(RaftGroupId, u64),
    /// The node has not finished joining.
    #[error("this node is joining: it does not have all of its replicas and votes yet")]
    Joining,
}

/// The end of a wait that leaves half of the time for the work after it.
pub(crate) fn within(wait: Duration, deadline: Instant) -> Instant {
    let now = Instant::now();
    now + wait.min(deadline.saturating_duration_since(now) / 2)
}

impl Router {
    /// Whether a replica has its data and its vote, and follows the present leader.
    pub(crate) fn replica_readiness(&self, group: &Group) -> Result<(), NotReady> {
        let id = group.id;
        match group.recovery.loss() {
            _ if planted(PlantedBug::ReadyWithoutVote) => {
                return group.leader().map(drop).ok_or(NotReady::NoLeader(id));
            }
            Some(loss) if loss.is_doubt() => return Err(NotReady::InDoubt(id)),
            Some(_) => return Err(NotReady::Incomplete(id)),
            None if group.store.is_rebuilding() => return Err(NotReady::Incomplete(id)),
            None if !self.hears_leader(group) => return Err(NotReady::NoLeader(id)),
            None => {}
        }
        let state = group.raft_state();
        let heard = group.contact.last().filter(|_| !state.leads());
        let (at_first, committed) =
            heard.map_or((0, state.committed), |heard| (heard.committed_at_first, heard.committed));
        // A new leader knows what is committed only when its own first entry is (rule R8).
        let applied_term = group.replica().applied().map(|entry| entry.term);
        let has_first = heard.is_none_or(|heard| applied_term >= Some(heard.leader.term));
        // Under load a replica always lacks some entries, but it must have caught up with the time that it was away.
        match has_first && state.applied >= at_first && state.applied + READY_LAG_ENTRIES_MAX >= committed {
            true => Ok(()),
            false => Err(NotReady::Behind(id, committed.max(at_first).saturating_sub(state.applied).max(1))),
        }
    }

    /// The first of these Raft groups whose leader, another node, says that it has no quorum.
    ///
    /// Such a leader keeps the followers that it still reaches. But a follower that misses most voters can also be healthy: it
    /// needs only the leader. So that follower asks, and only the leader's answer counts against it.
    pub(crate) async fn first_without_quorum(&self, groups: &[RaftGroupId]) -> Option<RaftGroupId> {
        let mut doubted: BTreeMap<NodeId, Vec<RaftGroupId>> = BTreeMap::new();
        for group in groups {
            if let Leader::At(leader) = self.leader(*group)
                && !self.seems_led(*group)
            {
                doubted.entry(leader).or_default().push(*group);
            }
        }
        let until = Instant::now() + READY_LEADER_WAIT;
        for (leader, led) in doubted {
            let status = self.status_of_peer(leader, until.saturating_duration_since(Instant::now())).await;
            for replica in status.map(|status| status.replicas).unwrap_or_default() {
                if replica.unheard && led.contains(&RaftGroupId(replica.group)) {
                    return Some(RaftGroupId(replica.group));
                }
            }
        }
        None
    }

    /// Whether this replica leads with a quorum, or its leader has recently reached it and answers.
    pub(crate) fn hears_leader(&self, group: &Group) -> bool {
        if group.serves(self.id) {
            return self.hears_a_quorum(&group.raft_state());
        }
        group.contact.last().is_some_and(|heard| {
            let is_recent = heard.at.elapsed() < HEARD_FOR_TIMEOUTS * self.election_timeout;
            is_recent && group.followed() == Some(heard.leader) && self.presence.is_up(heard.leader.node)
        })
    }

    /// A leader that no quorum has answered for this long does not count as one. It continues until it hears of
    /// another leader.
    fn quorum_silence_max(&self) -> Duration {
        2 * self.election_timeout
    }

    /// Whether a quorum has answered this leader recently.
    pub(crate) fn hears_a_quorum(&self, state: &RaftState) -> bool {
        let recent = state.quorum_silence.is_some_and(|silence| silence < self.quorum_silence_max());
        state.voters.len() <= 1 || recent
    }

    /// Whether a Raft group has a leader with a quorum, as far as this node knows without asking.
    pub(crate) fn seems_led(&self, group: RaftGroupId) -> bool {
        let is_up = match self.leader(group) {
            Leader::Here => true,
            Leader::At(leader) => self.presence.is_up(leader),
            Leader::Unknown => false,
        };
        let voters = self.groups.get(group).map_or_else(|| self.placement(group), |replica| replica.voters());
        is_up && voters.iter().filter(|id| self.presence.is_up(**id)).count() > voters.len() / 2
    }

    /// The broker groups that new queues must avoid: those that have no leader even after the time of an election.
    pub(super) async fn leaderless_groups(&self, deadline: Instant) -> Vec<RaftGroupId> {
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

    /// The other voter with the most entries, among those that are neither down nor silent.
    pub(crate) fn most_caught_up(&self, group: &Group, voters: &[NodeId]) -> Option<NodeId> {
        let matched = group.raft_state().matched.into_iter();
        matched
            .filter(|(id, _)| voters.contains(id) && !self.presence.is_missed(*id) && *id != self.id)
            .max_by_key(|(_, matched)| *matched)
            .map(|(id, _)| id)
    }
}
