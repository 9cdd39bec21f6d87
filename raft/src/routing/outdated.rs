//! Finds out that `meta` commits changes that do not reach this node.
//!
//! Such a node may still reach the leaders of broker groups, which trust its settings and its checks of users. It asks its peers only
//! while it hears no leader of `meta`, so a node that follows the leader never counts as outdated, however slow it is.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use machine::names::RaftGroupId;
use proto::peer;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{CATALOG_BEHIND_MAX, CATALOG_LOOK_EVERY, CATALOG_PEER_WAIT};
use crate::routing::Router;

/// Whether this node's catalog is known to be outdated.
#[derive(Default)]
pub(crate) struct Outdated {
    is_set: AtomicBool,
    changed: Notify,
}

impl Outdated {
    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    pub(crate) async fn until_set(&self) {
        loop {
            let changed = self.changed.notified();
            if self.is_set() {
                return;
            }
            changed.await;
        }
    }

    fn set(&self, is_set: bool) {
        self.is_set.store(is_set, Ordering::Release);
        self.changed.notify_waiters();
    }
}

impl Router {
    /// Keeps [`Outdated`] true to the facts, until the node stops.
    pub(crate) async fn watch_catalog_age(&self) {
        let meta = self.groups.get(RaftGroupId::META).expect("every node has a replica of meta");
        let mut ticks = self.ticks(CATALOG_LOOK_EVERY);
        let mut behind_since: Option<Instant> = None;
        while ticks.next().await {
            let Some(index) = self.unless_stopped(self.missed_commit(meta)).await.flatten() else {
                behind_since = None;
                continue;
            };
            if behind_since.get_or_insert_with(Instant::now).elapsed() < CATALOG_BEHIND_MAX {
                continue;
            }
            tracing::warn!(
                "the catalog is outdated, and no leader of meta reaches this node: refusing clients"
            );
            self.outdated.set(true);
            // The catalog stays outdated if the peers fall silent, too.
            while !self.has_caught_up(meta, index) {
                if !ticks.next().await {
                    return;
                }
            }
            tracing::info!("the catalog has caught up: admitting clients again");
            self.outdated.set(false);
            behind_since = None;
        }
    }

    /// The last committed index of `meta`, if this node hears no leader and lacks a change of the catalog.
    async fn missed_commit(&self, meta: &Group) -> Option<u64> {
        if self.hears_leader(meta) {
            return None;
        }
        self.missed_change(meta, CATALOG_PEER_WAIT).await
    }

    /// The last committed index of `meta`, if this node lacks it, and a peer that has a leader shows another catalog within `wait`.
    /// A peer that is not connected gets at most [`CATALOG_PEER_WAIT`].
    pub(crate) async fn missed_change(&self, meta: &Group, wait: Duration) -> Option<u64> {
        let others = self.peers.ids().into_iter().filter(|id| *id != self.id);
        let wait_for = |id| if self.presence.is_up(id) { wait } else { wait.min(CATALOG_PEER_WAIT) };
        let answers = join_all(others.map(|id| self.status_of_peer(id, wait_for(id)))).await;
        let version = self.catalog.latest().version;
        // Some entries change no catalog, such as the first one of each leader. Older peers report no version.
        let differing = answers.iter().flatten().filter(|status| status.catalog_version != Some(version));
        let committed = differing.filter_map(committed_under_leader).max()?;
        (committed > meta.raft_state().applied).then_some(committed)
    }

    /// Whether the replica has applied `index`, or all that its leader has committed. That can be less after a recovery.
    fn has_caught_up(&self, meta: &Group, index: u64) -> bool {
        let state = meta.raft_state();
        let heard = meta.contact.last().filter(|_| !state.leads());
        let committed = heard.map_or(state.committed, |heard| heard.committed);
        state.applied >= index || (self.hears_leader(meta) && state.applied >= committed)
    }
}

/// The committed index of a peer's replica of `meta`, if it has a leader. Without one no node can catch up, and all must serve.
fn committed_under_leader(status: &peer::StatusResponse) -> Option<u64> {
    let meta = status.replicas.iter().find(|replica| replica.group == RaftGroupId::META.0)?;
    let is_led = meta.leader != 0 && !meta.unheard && !status.unreached.contains(&meta.leader);
    is_led.then_some(meta.committed_index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_peer_with_a_leader_shows_a_newer_catalog() {
        let told = |leader, unheard, unreached| {
            let group = RaftGroupId::META.0;
            let meta =
                peer::ReplicaStatus { group, leader, unheard, committed_index: 7, ..Default::default() };
            committed_under_leader(&peer::StatusResponse {
                replicas: vec![meta],
                unreached,
                ..Default::default()
            })
        };
        assert_eq!(told(1, false, vec![3]), Some(7));
        assert_eq!(told(0, false, vec![]), None, "no leader");
        assert_eq!(told(1, true, vec![]), None, "a leader without a quorum");
        assert_eq!(told(1, false, vec![1]), None, "a lost leader");
    }
}
