//! The order of commits and the other changes of a cursor.
//!
//! A commit waits in a node if it needs no answer, or if the node is frozen. It carries the time of its arrival there, and is dropped
//! if it would undo a later change. The client's next commit has a new time, so it is applied.

use store::tables::consumers::cursor::LastChanges;

use super::cursor::Cursor;
use crate::limits::COMMIT_CLOCKS_DIFFER_MS;

impl Cursor {
    /// Begins to keep the last changes. The time of earlier leases is unknown, so they count as given now.
    pub(super) fn keep_changes(&mut self, now_ms: u64) {
        if self.changes.is_none() {
            let advanced_ms = if self.last_lease == 0 { 0 } else { now_ms };
            self.changes = Some(Box::new(LastChanges { advanced_ms, ..LastChanges::default() }));
            self.is_changed = true;
        }
    }

    /// Whether a commit would undo a change that has followed its arrival.
    pub(super) fn has_overtaken(&self, offset: u64, arrived_ms: u64) -> bool {
        let Some(changes) = self.changes.as_deref() else { return false };
        let undoes_progress = if offset < self.next {
            arrived_ms < changes.advanced_ms
        } else {
            // A move forward undoes only the open leases, which it ends. It can come through a node whose clock is behind.
            !self.unacked.is_empty()
                && arrived_ms.saturating_add(COMMIT_CLOCKS_DIFFER_MS) < changes.advanced_ms
        };
        arrived_ms < changes.moved_ms || undoes_progress
    }

    /// Whether a commit repeats the last one, and leases have passed its offset since.
    pub(super) fn has_passed_repeat(&self, offset: u64) -> bool {
        offset < self.next && self.changes.as_ref().is_some_and(|changes| changes.committed == Some(offset))
    }

    /// Notes a commit by its arrival: the client's next one may have arrived before this one was applied.
    pub(super) fn note_commit(&mut self, offset: u64, arrived_ms: u64, moves_back: bool) {
        self.note_change(|changes| {
            let time_ms = if moves_back { &mut changes.moved_ms } else { &mut changes.advanced_ms };
            *time_ms = arrived_ms.max(*time_ms);
            changes.committed = Some(offset);
        });
    }

    /// Notes a reset. It also overtakes the commits of the same millisecond.
    pub(super) fn note_reset(&mut self, now_ms: u64) {
        self.note_change(|changes| {
            changes.moved_ms = now_ms.saturating_add(1);
            changes.committed = None;
        });
    }

    /// Notes a lease or an acknowledgement. It also overtakes the commits of the same millisecond.
    pub(super) fn note_advance(&mut self, now_ms: u64) {
        self.note_change(|changes| changes.advanced_ms = now_ms.saturating_add(1));
    }

    /// Follows a log time that was set back. Otherwise all commits would be late until it has caught up.
    pub(crate) fn set_changes_back(&mut self, to_ms: u64) {
        self.note_change(|changes| {
            changes.moved_ms = changes.moved_ms.min(to_ms);
            changes.advanced_ms = changes.advanced_ms.min(to_ms);
        });
    }

    fn note_change(&mut self, change: impl FnOnce(&mut LastChanges)) {
        if let Some(changes) = self.changes.as_deref_mut() {
            change(changes);
            self.is_changed = true;
        }
    }
}
