//! Notices that this node has not run for a while, as in a paused machine. Requests wait in its sockets meanwhile, so the time at which
//! it reads them is not that of their arrival.

use std::ops::Range;

use crate::limits::{FREEZE_MIN_MS, THAW_MS};

/// The last freeze of this node. All times are log times.
#[derive(Default)]
pub(super) struct Freezes {
    /// When the node was last seen to run.
    ran_ms: Option<u64>,
    began_ms: u64,
    /// The time in which the node reads the requests that have waited.
    thaw: Range<u64>,
}

impl Freezes {
    /// Notes that the node runs. Returns the start of a freeze, if a request that is read now may have waited since then.
    pub(super) fn tick(&mut self, now_ms: u64) -> Option<u64> {
        if let Some(ran_ms) = self.ran_ms.replace(now_ms)
            && now_ms.saturating_sub(ran_ms) >= FREEZE_MIN_MS
        {
            // Requests from an earlier freeze may still be unread.
            if !self.thaw.contains(&ran_ms) {
                self.began_ms = ran_ms;
            }
            self.thaw = now_ms..now_ms.saturating_add(THAW_MS);
        }
        self.thaw.contains(&now_ms).then_some(self.began_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_after_a_freeze_date_from_its_start() {
        let mut freezes = Freezes::default();
        assert_eq!([10_000, 11_000].map(|ms| freezes.tick(ms)), [None; 2]);
        assert_eq!([26_000, 26_001].map(|ms| freezes.tick(ms)), [Some(11_000); 2]);
        assert_eq!(freezes.tick(40_000), Some(11_000), "it froze again before it had read everything");
        assert_eq!(freezes.tick(40_000 + THAW_MS), None);
        assert_eq!(freezes.tick(5_000), None, "the log time was set back");
    }
}
