//! Whether this node is ready: in each of its Raft groups the present leader has reached this process, and the replica has its
//! data and its vote.
//!
//! Operators and Kubernetes stop the next node when this one is ready. So a node that could not stand in for it is not ready.

use std::time::Duration;

use machine::names::RaftGroupId;
use store::planted::{PlantedBug, planted};
use thiserror::Error;
use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::latest::Latest;
use crate::limits::READY_LAG_ENTRIES_MAX;
use crate::node::NodeInner;

/// How often a node that is not ready checks again.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(10);
/// A leader counts as present for this many election timeouts after its last append. Then the followers elect another one.
const HEARD_FOR_TIMEOUTS: u32 = 3;

/// The reason why a node is not ready.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum NotReady {
    /// The cluster has not begun.
    #[error("the cluster has not begun: its log tells which founders it waits for")]
    NotFounded,
    /// Another cluster of the same name has a leader, and expects this node as its member.
    #[error(
        "a cluster of the same name runs at {0}, and expects this node as its member. To join it, save the messages of this \
         node with `ledgermq log salvage`, and start it with an empty data directory. Otherwise remove this node from that \
         cluster"
    )]
    Rival(String),
    /// No leader reaches this process.
    #[error("{0} has no leader that reaches this node")]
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

impl NodeInner {
    /// See [`crate::node::Node::ready`].
    pub(crate) async fn until_node_is_ready(&self, deadline: Instant) -> Result<(), NotReady> {
        loop {
            let ready = self.readiness();
            if ready.is_ok() || Instant::now() >= deadline {
                return ready;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn readiness(&self) -> Result<(), NotReady> {
        self.peers.runs().tag().ok_or(NotReady::NotFounded)?;
        if let Some(address) = self.members.rival() {
            return Err(NotReady::Rival(address));
        }
        let catalog = self.catalog.latest();
        // Not the groups that are only on other nodes: load balancers leave out a node that is not ready, and the loss of one
        // of these groups would take away every node of the cluster.
        let own = catalog.groups.iter().copied().filter(|group| catalog.is_in_placement(self.id, *group));
        for id in [RaftGroupId::META].into_iter().chain(own) {
            self.replica_readiness(self.groups.get(id).ok_or(NotReady::Incomplete(id))?)?;
        }
        match (catalog.groups.is_empty(), self.has_joined()) {
            (true, _) => Err(NotReady::NotFounded),
            (false, false) if !planted(PlantedBug::ReadyWithoutVote) => Err(NotReady::Joining),
            (false, _) => Ok(()),
        }
    }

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

    /// Whether this replica leads with a quorum, or its leader has recently reached it and answers.
    pub(crate) fn hears_leader(&self, group: &Group) -> bool {
        if group.serves(self.id) {
            return self.hears_a_quorum(&group.raft_state());
        }
        group.contact.last().is_some_and(|heard| {
            let is_recent = heard.at.elapsed() < HEARD_FOR_TIMEOUTS * self.options.tuning.election_timeout;
            is_recent && group.followed() == Some(heard.leader) && self.presence.is_up(heard.leader.node)
        })
    }
}
