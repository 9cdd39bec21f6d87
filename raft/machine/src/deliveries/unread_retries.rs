//! Retried dead letters that are unread, because their cursor was set back or is new.
//!
//! Such a message waits for its turn in its queue, so it is delivered once, and in order. No cursor passes it without a trace: a receive
//! leases it, and otherwise it becomes an unacked message. So every retried message lasts until it is acknowledged, is a dead letter
//! again, or is ended by a named act.

use store::tables::consumers::lease::{OFFSETS_PER_ROW, UnackedMessage};

use super::cursor::Cursor;

/// A retried dead letter that has had no attempt.
pub(super) fn retried_slot(order_hash: u64) -> UnackedMessage {
    UnackedMessage { order_hash, is_retried: true, ..UnackedMessage::default() }
}

impl Cursor {
    /// Whether a message is a retried dead letter, unacked or unread.
    pub(crate) fn is_retried(&self, offset: u64) -> bool {
        self.retried.contains(&offset) || self.unread_retries.contains_key(&offset)
    }

    /// The offsets of all retried dead letters, ascending.
    pub(crate) fn all_retried(&self) -> impl Iterator<Item = u64> {
        self.retried.iter().chain(self.unread_retries.keys()).copied()
    }

    /// Makes a message a retried dead letter, on either side of `next`. One that is unacked already keeps its lease.
    pub(crate) fn add_retried(&mut self, offset: u64, order_hash: u64) {
        if offset >= self.next {
            self.unread_retries.insert(offset, order_hash);
            self.dirty_rows.insert(offset / OFFSETS_PER_ROW);
        } else if self.unacked.contains(offset) {
            self.mark_retried(offset, true);
        } else {
            self.insert(offset, retried_slot(order_hash));
            self.displace_next(offset, order_hash);
        }
    }

    /// Removes the unread retry at an offset.
    pub(crate) fn remove_unread_retry(&mut self, offset: u64) {
        self.unread_retries.remove(&offset);
        self.dirty_rows.insert(offset / OFFSETS_PER_ROW);
    }

    /// Removes the unread retries below an offset, and returns each with its order hash.
    pub(crate) fn take_unread_retries(&mut self, below: u64) -> Vec<(u64, u64)> {
        let taken: Vec<_> =
            self.unread_retries.range(..below).map(|(offset, hash)| (*offset, *hash)).collect();
        for (offset, _) in &taken {
            self.remove_unread_retry(*offset);
        }
        taken
    }

    /// Makes the unread retries that `next` has passed unacked messages, and returns their number. It must follow each advance.
    pub(crate) fn hold_passed_retries(&mut self) -> u64 {
        let passed = self.take_unread_retries(self.next);
        for (offset, order_hash) in &passed {
            self.add_retried(*offset, *order_hash);
        }
        passed.len() as u64
    }
}
