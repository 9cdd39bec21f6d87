//! Leaders of the Raft groups that have no replica on this node. In memory only, learnt from peers.
//!
//! A node asks its peers now and then, and at once when a request waits for a leader. An answer counts only if its
//! term is newer. The known leader may be outdated. It then rejects the request, which is repeated.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::names::{NodeId, RaftGroupId};
use proto::peer;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::latest::Latest;
use crate::peers::pool::Lane;
use crate::routing::Router;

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

impl Router {
    /// Waits until the leader of a Raft group without a replica on this node may have changed. Asks the peers, unless
    /// another task is asking them already.
    pub(super) async fn ask_for_leader(&self, deadline: Instant) {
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
    pub(crate) async fn follow_remote_leaders(&self) {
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
        let mut asked: FuturesUnordered<_> = peers.map(|id| self.status_of_peer(id, ANSWER_WITHIN)).collect();
        while let Some(status) = asked.next().await {
            let replicas = status.into_iter().flat_map(|status| status.replicas);
            for replica in replicas.filter(|replica| replica.leader != 0) {
                let group = RaftGroupId(replica.group);
                if self.groups.get(group).is_none() {
                    self.groups.remote_leaders.note(group, NodeId(replica.leader), replica.term);
                }
            }
        }
    }

    /// The status of a peer, if it answers in time. Never that of a node that replaces it at the same address: that one does not
    /// know what the peer knew.
    pub(crate) async fn status_of_peer(&self, id: NodeId, within: Duration) -> Option<peer::StatusResponse> {
        let mut client = self.peers.client(id, Lane::Control).ok()?;
        let answer = timeout(within, client.status(peer::StatusRequest {})).await.ok()?.ok()?;
        Some(answer.into_inner()).filter(|answer| answer.node == id.0)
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
