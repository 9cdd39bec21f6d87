//! Stores the events that end sessions of the console: see [`crate::access::sessions`].

use std::sync::Arc;

use store::tables::TableStore;
use store::tables::catalog::CatalogKey;

use crate::access::sessions::SessionEnd;
use crate::features::FeatureLevel;
use crate::meta::machine::MetaMachine;

impl<T: TableStore> MetaMachine<T> {
    /// The version that the catalog has after this frame, if the frame changes it.
    pub(super) fn next_version(&self) -> u64 {
        self.catalog.version + 1
    }

    /// Does nothing below its feature level: replicas of older versions must have the same rows (rule R4).
    pub(super) fn end_sessions(&mut self, name: &str, end: SessionEnd) {
        if self.catalog.feature_level < FeatureLevel::ENDED_SESSIONS {
            return;
        }
        let now_ms = self.progress.log_time_ms();
        let version = self.next_version();
        let changed = Arc::make_mut(&mut self.change().ended_sessions).note(name, end, now_ms, version);
        let ended = self.catalog.ended_sessions.clone();
        for name in &changed {
            let key = CatalogKey::EndedSessions(name);
            match ended.of(name) {
                Some(ends) => self.put(key, ends),
                None => self.progress.batch().delete(&key.bytes()),
            }
        }
    }
}
