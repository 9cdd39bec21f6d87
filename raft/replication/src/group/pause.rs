//! A short pause of a leader's proposals, so that a backup finds all logs at rest. Commands wait in their queue meanwhile.

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::latest::TakeLatest;

/// Returns when the pause has ended, or at once if none has begun since the last call.
pub(super) async fn until_over(until: &mut watch::Receiver<Option<Instant>>) {
    let mut has_changed = until.has_changed().unwrap_or(false);
    while has_changed {
        let Some(end) = until.take_latest() else { return };
        has_changed = matches!(timeout_at(end, until.changed()).await, Ok(Ok(())));
    }
}

impl Group {
    /// Proposes nothing before `until`, and waits until the whole log is applied. Returns its last index; `None` if the pause
    /// ends first. A frame that was on its way to the log can still follow.
    pub async fn pause(&self, until: Instant) -> Option<u64> {
        self.proposer.paused_until.send_replace(Some(until));
        let last = || self.store.log().pointers().next_index().saturating_sub(1);
        loop {
            let index = last();
            if Instant::now() >= until || !self.until_applied(index, until).await {
                return None;
            }
            if last() == index {
                return Some(index);
            }
        }
    }

    /// Ends a pause early.
    pub fn resume(&self) {
        self.proposer.paused_until.send_replace(None);
    }

    /// Waits until this replica has applied an entry. Returns false at the deadline, or if Raft has stopped.
    #[inline(never)]
    pub fn until_applied(&self, index: u64, deadline: Instant) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let wait = self.raft.wait(Some(deadline.saturating_duration_since(Instant::now())));
            wait.applied_index_at_least(Some(index), "an entry").await.is_ok()
        })
    }
}
