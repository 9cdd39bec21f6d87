//! Checks that the nodes answer before a change of the cluster relies on them.
//!
//! A node counts as connected for some seconds after its machine is lost. So a missing connection is enough to refuse a change, but a
//! connection is not enough to begin one. A Raft group stops if its new quorum or its next leader is gone, and the change cannot be
//! undone then. So the leader first calls [`Membership::majority_answers`].

use std::future::ready;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use machine::names::NodeId;
use tokio::time::{Instant, timeout_at};

use crate::membership::Membership;

/// A listening peer is connected within this time: see [`crate::peers::pool`].
pub(super) const HEARD_OF_WITHIN: Duration = Duration::from_secs(3);
/// Timeout of one request to a peer. The callers ask again until their deadline, or until the peer counts as down.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

impl Membership {
    /// Whether a node is connected. Waits for one that has only just started.
    pub(super) async fn answers(&self, id: NodeId, deadline: Instant) -> bool {
        let until = deadline.min(Instant::now() + HEARD_OF_WITHIN);
        let mut live = self.router.presence.live();
        let up = live.wait_for(|live| live.iter().any(|node| node.id == id));
        timeout_at(until, up).await.is_ok_and(|up| up.is_ok())
    }

    /// Whether more than half of these nodes answer a new request. `false` is no reason to refuse: they may only be slow.
    pub(super) async fn majority_answers(&self, nodes: &[NodeId], deadline: Instant) -> bool {
        let within = ANSWER_WITHIN.min(deadline.saturating_duration_since(Instant::now()));
        let ask = |id: NodeId| async move {
            id == self.router.id || self.router.status_of_peer(id, within).await.is_some()
        };
        let asked: FuturesUnordered<_> = nodes.iter().copied().map(ask).collect();
        let majority = nodes.len() / 2 + 1;
        asked.filter(|has_answered| ready(*has_answered)).take(majority).count().await == majority
    }
}
