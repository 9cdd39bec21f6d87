//! What this process has heard from a leader. The stored vote names a leader, too, but that one may not reach this process.

use std::sync::{Mutex, PoisonError};

use tokio::time::Instant;

use crate::group::rejoin::Leadership;

/// The last append of the newest leader.
#[derive(Clone, Copy, Debug)]
pub struct Heard {
    /// The leader.
    pub leader: Leadership,
    /// When the append arrived.
    pub at: Instant,
    /// The last index that the leader had committed.
    pub committed: u64,
    /// The same index in the first append that this process got.
    pub committed_at_first: u64,
}

/// The contact of a replica with its leader.
#[derive(Debug, Default)]
pub struct Contact(Mutex<Option<Heard>>);

impl Contact {
    /// Records an append.
    pub(crate) fn record(&self, leader: Leadership, committed: u64) {
        let mut heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if heard.is_none_or(|before| before.leader <= leader) {
            let committed_at_first = heard.map_or(committed, |before| before.committed_at_first);
            *heard = Some(Heard { leader, at: Instant::now(), committed, committed_at_first });
        }
    }

    /// `None` if no leader has reached this process.
    pub fn last(&self) -> Option<Heard> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
