//! Leaders of the Raft groups that have no replica on this node. In memory only, learnt from peers.
//!
//! A node asks its peers now and then, and at once when a request waits for a leader. An answer counts only if its
//! term is newer. The known leader may be outdated. It then rejects the request, which is repeated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use proto::peer;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::latest::Latest;
use crate::node::{NodeInner, no_such_group};
use crate::peers::pool::Lane;
use crate::routing::route::invalid;

/// Time between two rounds of asking the peers while no request waits.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Time between two rounds while a request waits.
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// Timeout for the answer of a peer.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// A leader and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Known {
    leader: NodeId,
    term: u64,
}

/// The leaders of Raft groups without a replica on this node.
#[derive(Default)]
pub(crate) struct RemoteLeaders {
    known: watch::Sender<BTreeMap<RaftGroupId, Known>>,
    /// Locked while a task asks the peers: one round at a time, however many tasks wait for it.
    asking: tokio::sync::Mutex<()>,
}

impl RemoteLeaders {
    /// The leader of a Raft group, as far as this node knows.
    pub(crate) fn leader(&self, group: RaftGroupId) -> Option<NodeId> {
        self.known.peek(|all| all.get(&group).map(|known| known.leader))
    }

    /// Stores the leader that a peer reported, if its term is newer.
    fn note(&self, group: RaftGroupId, leader: NodeId, term: u64) {
        self.known.send_if_modified(|all| {
            let is_newer = all.get(&group).is_none_or(|known| known.term < term);
            if is_newer {
                all.insert(group, Known { leader, term });
            }
            is_newer
        });
    }

    /// Resolves when another node than `leader` is known to lead a Raft group.
    pub(crate) fn superseded(
        &self,
        group: RaftGroupId,
        leader: NodeId,
    ) -> impl Future<Output = ()> + Send + 'static {
        let mut known = self.known.subscribe();
        async move {
            let other = known.wait_for(|all| all.get(&group).is_some_and(|known| known.leader != leader));
            if other.await.is_err() {
                std::future::pending().await
            }
        }
    }
}

impl NodeInner {
    /// `meta` and all broker groups in ascending order, with or without a replica on this node.
    pub(crate) fn all_groups(&self) -> Vec<RaftGroupId> {
        let mut all: Vec<RaftGroupId> = self.groups.ids().collect();
        all.extend(self.catalog.latest().groups.iter().copied());
        all.extend(self.members.identity().remote_groups);
        all.retain(|group| !self.is_retired(*group));
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Fails if the cluster has no such Raft group.
    pub(crate) fn must_exist(&self, id: RaftGroupId) -> Result<(), RequestError> {
        match self.groups.get(id).is_some() || self.all_groups().contains(&id) {
            true => Ok(()),
            false => Err(match self.catalog.latest().successor_of(id) {
                Some(successor) => invalid(format!("{id} was given up: its queues are in {successor} now")),
                None => no_such_group(id),
            }),
        }
    }

    /// The nodes with a replica of a Raft group, in ascending order.
    pub(crate) fn placement(&self, group: RaftGroupId) -> Vec<NodeId> {
        let catalog = self.catalog.latest();
        let members = self.members.known();
        members.iter().map(|info| info.id).filter(|id| catalog.is_in_placement(*id, group)).collect()
    }

    /// Waits until the leader of a Raft group without a replica on this node may have changed. Asks the peers, unless
    /// another task is asking them already.
    pub(crate) async fn ask_for_leader(&self, deadline: Instant) {
        let mut changes = self.groups.remote_leaders.known.subscribe();
        let wake = (Instant::now() + LOOK_AGAIN).min(deadline);
        let look = async {
            if let Ok(_one) = self.groups.remote_leaders.asking.try_lock() {
                self.ask_peers().await;
            }
            // No other leader can be elected in less time.
            sleep_until(wake).await;
        };
        tokio::select! {
            () = look => {}
            _ = changes.changed() => {}
            () = sleep_until(deadline) => {}
        }
    }

    /// Updates the known leaders of Raft groups without a replica on this node, until the node stops.
    pub(crate) async fn follow_remote_leaders(self: Arc<Self>) {
        self.catch_up_with_retirements().await;
        while !self.is_stopping() {
            if self.all_groups().iter().any(|id| self.groups.get(*id).is_none()) {
                let _one = self.groups.remote_leaders.asking.lock().await;
                self.ask_peers().await;
            }
            tokio::select! {
                () = self.stopped() => return,
                () = sleep_until(self.rhythm.next(LOOK_EVERY)) => {}
            }
        }
    }

    /// Asks all peers that answer for the leaders of their Raft groups.
    async fn ask_peers(&self) {
        let peers = self.peers.ids().into_iter().filter(|id| self.presence.is_up(*id));
        let mut asked: FuturesUnordered<_> = peers
            .map(|id| async move {
                let mut client = self.peers.client(id, Lane::Control).ok()?;
                let answer = timeout(ANSWER_WITHIN, client.status(peer::StatusRequest {})).await;
                Some(answer.ok()?.ok()?.into_inner().replicas)
            })
            .collect();
        while let Some(replicas) = asked.next().await {
            for replica in replicas.into_iter().flatten().filter(|replica| replica.leader != 0) {
                let group = RaftGroupId(replica.group);
                if self.groups.get(group).is_none() {
                    self.groups.remote_leaders.note(group, NodeId(replica.leader), replica.term);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_term_says_more() {
        let remote_leaders = RemoteLeaders::default();
        let group = RaftGroupId(1);
        assert_eq!(remote_leaders.leader(group), None);
        remote_leaders.note(group, NodeId(1), 3);
        remote_leaders.note(group, NodeId(2), 2);
        assert_eq!(remote_leaders.leader(group), Some(NodeId(1)), "the older term won");
        remote_leaders.note(group, NodeId(2), 4);
        assert_eq!(remote_leaders.leader(group), Some(NodeId(2)));
        assert_eq!(remote_leaders.leader(RaftGroupId(2)), None);
    }
}
