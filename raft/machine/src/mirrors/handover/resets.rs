//! Finds resets at the source that a cursor in a copy has missed.
//!
//! A consumer group that has received from a copy keeps its own progress. The earlier part of that progress came from the source, and
//! a reset there takes it back. So the copy remembers where that part ends. A sealed copy follows no reset, whoever has read it.

use serde::{Deserialize, Serialize};
use store::tables::TableStore;
use store::tables::queues::handover::CopiedProgressRow;

use crate::catalog::StartFrom;
use crate::deliveries::cursor::CursorKey;
use crate::query::CursorPlace;
use crate::{Machine, MachineFailure};

/// Where a consumer group continues at the source, after its copy is sealed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LastPlace {
    /// Its cursor there, or else its start.
    pub place: CursorPlace,
    /// Whether the source has a cursor.
    pub is_cursor: bool,
    /// Where it reads the copy without a cursor.
    pub start_here: StartFrom,
}

impl<T: TableStore> Machine<T> {
    /// Remembers that a cursor has just followed the source to this place.
    pub(crate) fn note_copied_progress(&mut self, key: CursorKey, place: &CursorPlace) {
        let cursor = &self.cursors[&key];
        let next = cursor.next.min(place.next);
        let acked_below = cursor.acked_below().min(next);
        self.put_copied_progress(key, acked_below, next);
    }

    /// After a reset here to this offset, the consumer group reads all later messages itself.
    pub(crate) fn limit_copied_progress(&mut self, key: CursorKey, offset: u64) {
        if let Some(row) = self.handovers.progress.get(&key).filter(|row| row.next > offset) {
            self.put_copied_progress(key, row.acked_below.min(offset), offset);
        }
    }

    /// The progress goes with its cursor.
    pub(crate) fn forget_copied_progress(&mut self, key: CursorKey) {
        if let Some(row) = self.handovers.progress.remove(&key) {
            row.delete(self.progress.batch());
        }
    }

    /// For a cursor of the source: how many of its unfinished messages the consumer group has never got here, and will not get.
    pub fn skipped_by_own_progress(&self, place: &CursorPlace) -> u64 {
        let key = CursorKey { consumer: place.consumer, queue: place.queue };
        let Some(copied) = self.handovers.progress.get(&key).filter(|_| self.has_own_place(key)) else {
            return 0;
        };
        let unread = place.next.min(copied.next)..copied.next;
        let waiting_here = self.cursors[&key].unacked.range(unread.clone()).count();
        let unacked = place.unacked.iter().filter(|offset| **offset < copied.acked_below).count();
        unread.end - unread.start - waiting_here as u64 + unacked as u64
    }

    /// The same for a sealed copy, in which no cursor follows the source. `start` is the offset of [`LastPlace::start_here`]. The count
    /// leaves out the messages of [`Machine::lacking`].
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn skipped_after_seal(&self, last: &LastPlace, start: u64) -> Result<u64, MachineFailure> {
        let place = &last.place;
        let key = CursorKey { consumer: place.consumer, queue: place.queue };
        if self.has_own_place(key) {
            // Without a cursor at the source, the consumers have moved here.
            return Ok(if last.is_cursor { self.skipped_by_own_progress(place) } else { 0 });
        }
        // The cursor itself can be further: a receive skips filtered and expired messages without a lease.
        let next = self.handovers.progress.get(&key).map_or(start, |row| row.next);
        let (first, _) = self.queues.bounds(key.queue);
        let waiting = self.cursors.get(&key).map(|cursor| &cursor.unacked);
        let unread = place.next.max(first).min(next)..next;
        let waiting_here = waiting.map_or(0, |it| it.range(unread.clone()).count());
        let mut skipped = unread.end - unread.start - waiting_here as u64;
        for offset in place.unacked.iter().copied().filter(|offset| *offset < next) {
            if waiting.is_none_or(|it| !it.contains(offset)) {
                skipped += u64::from(self.queues.peek(self.progress.tables(), key.queue, offset)?.is_some());
            }
        }
        Ok(skipped)
    }

    fn put_copied_progress(&mut self, key: CursorKey, acked_below: u64, next: u64) {
        assert!(
            acked_below <= next,
            "{key:?} is acknowledged below {acked_below}, and unread from {next} on"
        );
        let row =
            CopiedProgressRow { consumer: key.consumer.0, queue: key.queue.numbers(), acked_below, next };
        row.put(self.progress.batch());
        self.handovers.progress.insert(key, row);
    }
}
