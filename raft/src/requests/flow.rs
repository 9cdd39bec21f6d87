//! Paused consumer groups, and polls that wait until they are resumed.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use machine::catalog::Catalog;
use machine::names::ConsumerGroupId;
use tokio::time::{Instant, timeout_at};

use crate::latest::Latest;
use crate::requests::Requests;

/// The ids of the paused consumer groups. The catalog has them by name.
#[derive(Debug, Default)]
pub(crate) struct Paused {
    // A mutex, because every poll reads the ids, and the first poll after a change of the catalog updates them. Never
    // locked across an await.
    known: Mutex<(u64, Arc<BTreeSet<ConsumerGroupId>>)>,
}

impl Paused {
    fn contains(&self, catalog: &Catalog, consumer: ConsumerGroupId) -> bool {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.0 != catalog.version {
            let paused = catalog.consumers.values().filter(|group| group.settings.paused);
            *known = (catalog.version, Arc::new(paused.map(|group| group.id).collect()));
        }
        known.1.contains(&consumer)
    }
}

impl Requests {
    /// Whether a consumer group is paused, as far as this node knows.
    fn is_paused(&self, consumer: ConsumerGroupId) -> bool {
        let catalog = self.router.catalog.latest();
        self.paused.contains(&catalog, consumer)
    }

    /// Waits until a consumer group is resumed. Returns false if it is still paused at `wait_until`, or this node stops.
    pub(super) async fn until_resumed(&self, consumer: ConsumerGroupId, wait_until: Instant) -> bool {
        if !self.is_paused(consumer) {
            return true;
        }
        let mut catalog = self.router.catalog.clone();
        let resumed = catalog.wait_for(|catalog| !self.paused.contains(catalog, consumer));
        tokio::select! {
            biased;
            resumed = timeout_at(wait_until, resumed) => matches!(resumed, Ok(Ok(_))),
            () = self.router.stopped() => false,
        }
    }
}
