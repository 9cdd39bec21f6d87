//! A *rival*: a running cluster of the same name that expects this node as its member.
//!
//! It may be a test with a copy of the data. Or one of the two clusters was founded while the nodes of the other one were down, or
//! this node has the volume of an earlier installation.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A rival counts for this long after its last call. It calls several times a second.
const RIVAL_FOR: Duration = Duration::from_secs(5);

/// The address of the rival's node that called last, and the time of that call.
#[derive(Default)]
pub(super) struct Rival(Mutex<Option<(String, Instant)>>);

impl Rival {
    pub(super) fn heard_from(&self, address: String) {
        if self.address().is_none() {
            tracing::warn!(target: "raft::membership::members", %address, "rejecting a node of another cluster of the same name, which expects this node as its member");
        }
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((address, Instant::now()));
    }

    /// The address of the rival, while it calls.
    pub(super) fn address(&self) -> Option<String> {
        let rival = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        rival.filter(|(_, called)| called.elapsed() < RIVAL_FOR).map(|(address, _)| address)
    }
}
