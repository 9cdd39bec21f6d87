//! The entries that each follower has acknowledged to this leader.
//!
//! A follower that lacks one of them has lost it. That is in order if the follower knows it, because then it does not vote:
//! openraft is allowed to send the entries again. A follower that does not know it has started from an earlier image of its
//! disk. It must learn that first, or it could elect a leader without these entries.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use machine::names::NodeId;
use openraft::Raft;

use crate::group::consensus::applier::Applier;
use crate::group::consensus::types::TypeConfig;

/// The acknowledgements of one Raft group.
#[derive(Default)]
pub(crate) struct Acknowledged {
    /// By follower: the newest term of this leader in which it acknowledged entries, and the highest index.
    highest: Mutex<BTreeMap<NodeId, (u64, u64)>>,
    /// Set as soon as Raft runs.
    pub raft: OnceLock<Raft<TypeConfig, Applier>>,
}

impl Acknowledged {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, (u64, u64)>> {
        self.highest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a follower has all entries up to `index`.
    pub(crate) fn record(&self, follower: NodeId, term: u64, index: u64) {
        let mut all = self.lock();
        let highest = all.entry(follower).or_default();
        *highest = (term, index).max(*highest);
    }

    /// Whether a follower has acknowledged this entry in this term.
    pub(crate) fn covers(&self, follower: NodeId, term: u64, index: u64) -> bool {
        self.lock().get(&follower).is_some_and(|highest| highest.0 == term && highest.1 >= index)
    }

    /// Lets openraft take the next conflict of this follower for a loss of entries.
    pub(crate) async fn allow_loss(&self, follower: NodeId) {
        self.lock().remove(&follower);
        if let Some(raft) = self.raft.get() {
            // It fails if this replica no longer leads. Then the conflict has no effect either.
            let _ = raft.trigger().allow_next_revert(&follower.0, true).await;
        }
    }
}
