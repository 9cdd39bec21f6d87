//! Shortens leases of messages that a failed node may not have delivered.
//!
//! A lease is committed before its message is sent. If a node fails in between, the message is leased to a client
//! that never received it. The leader would renew that lease while the client is online. No node knows which messages
//! arrived. So leases of the last moments are not renewed: a client with such a message has some time to acknowledge
//! it, then the message is redelivered.

use std::sync::Arc;
use std::time::Duration;

use machine::command;
use machine::names::{NodeId, RaftGroupId};
use tokio::time::Instant;

use crate::duties::Duties;
use crate::group::Group;
use crate::routing::route::Leader;

/// Messages leased within this time before the failure may not have arrived.
const UNDERWAY_MS: u64 = 5_000;
/// Time for a client to acknowledge a message that did arrive.
const SETTLE_MS: u64 = 20_000;
/// Maximum wait for a new leader.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(30);

impl Duties {
    /// Every node that loses a peer calls this. Only the leader of a broker group acts.
    pub(crate) fn shorten_undelivered(self: &Arc<Self>, lost: NodeId) {
        for group in self.router.groups.values().filter(|group| group.id != RaftGroupId::META) {
            // By log time, the clock of the leader that gave the leases.
            let given_from_ms = group.replica().log_time_ms().saturating_sub(UNDERWAY_MS);
            tokio::spawn(self.clone().shorten_leases(group.clone(), lost, given_from_ms));
        }
    }

    async fn shorten_leases(self: Arc<Self>, group: Group, lost: NodeId, given_from_ms: u64) {
        let deadline = Instant::now() + ELECTION_WAIT_MAX;
        loop {
            match self.router.leader(group.id) {
                Leader::Here => break,
                Leader::At(other) if other != lost => return,
                _ if self.router.is_stopping() || Instant::now() >= deadline => return,
                _ => self.router.wait_for_leader_change(group.id, deadline).await,
            }
        }
        let command = command::encode_shorten_leases(given_from_ms, SETTLE_MS);
        if let Err(error) = self.router.submit_done(group.id, command, deadline).await {
            tracing::warn!(group = %group.id, %error, "cannot shorten leases of undelivered messages");
        }
    }
}
