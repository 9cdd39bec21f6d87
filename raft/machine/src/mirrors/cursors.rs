//! Cursors in copies of another cluster's topics follow those at the source: see [`crate::mirrors`].

use std::collections::BTreeSet;

use store::tables::TableStore;
use store::tables::consumers::lease::UnackedMessage;

use crate::catalog::StartFrom;
use crate::deliveries::cursor::{Cursor, CursorKey};
use crate::limits::UNACKED_MAX;
use crate::mirrors::handover::Lane;
use crate::names::{ConsumerGroupId, QueueKey};
use crate::outcome::Outcome;
use crate::query::CursorPlace;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    /// Moves a cursor to its place at the source: see [`crate::command::Command::MirrorCursor`].
    pub(crate) fn mirror_cursor(
        &mut self,
        place: &CursorPlace,
        fifo: bool,
        is_noted: bool,
    ) -> Result<Outcome, MachineFailure> {
        let key = CursorKey { consumer: place.consumer, queue: place.queue };
        let gone = self.consumer_is_gone(key.consumer).or_else(|| self.topic_is_gone(key.queue.topic));
        if let Some(rejected) = gone {
            return Ok(rejected);
        }
        let last_lease = self.deleted_subscriptions.last_lease(key);
        if !self.follows_source(key) {
            return Ok(Outcome::Done);
        }
        // Messages that are not copied yet stay unread. The place can be before the present one: a receive that got nothing
        // may have created the cursor at the end of the copy.
        let (first, end) = self.queues.bounds(key.queue);
        let mut next = place.next.clamp(first, end);
        // A retried message that is unread at the source may have left its queue here.
        let mut unacked: BTreeSet<u64> =
            place.unacked.iter().chain(&place.retried).copied().filter(|offset| *offset < next).collect();
        if let Some(beyond) = unacked.iter().nth(UNACKED_MAX).copied() {
            // The others count as unread until some are acknowledged.
            next = beyond;
            unacked.retain(|offset| *offset < beyond);
        }
        let cursor = self.cursors.get_or_create(key, || Cursor::at(next, last_lease));
        cursor.take_unread_retries(u64::MAX);
        let acked = cursor.unacked.offsets().filter(|offset| !unacked.contains(offset));
        for offset in acked.collect::<Vec<_>>() {
            cursor.remove(offset);
        }
        for offset in unacked {
            let is_retried = place.retried.binary_search(&offset).is_ok();
            if cursor.unacked.contains(offset) {
                cursor.mark_retried(offset, is_retried);
                continue;
            }
            // It has no lease: the next receive delivers it.
            if let Some((entry, _)) = self.queues.entry(self.progress.tables(), key.queue, offset)? {
                let order_hash = if fifo { entry.order_hash } else { 0 };
                cursor.insert(offset, UnackedMessage { order_hash, is_retried, ..UnackedMessage::default() });
                // The offset was set back at the source, so later ones can be here already.
                cursor.displace_next(offset, order_hash);
            }
        }
        if next != cursor.next {
            cursor.next = next;
            cursor.is_changed = true;
        }
        for offset in place.retried.iter().copied().filter(|offset| (next..end).contains(offset)) {
            if let Some((entry, _)) = self.queues.entry(self.progress.tables(), key.queue, offset)? {
                cursor.add_retried(offset, if fifo { entry.order_hash } else { 0 });
            }
        }
        self.changed_cursors.insert(key);
        if is_noted {
            self.note_copied_progress(key, place);
        }
        self.wake(key.queue);
        Ok(Outcome::Done)
    }

    /// Whether a mirror may change a cursor.
    pub(crate) fn follows_source(&self, key: CursorKey) -> bool {
        self.mirrored.is_written(key.queue.topic)
            && !self.handovers.has_begun(key.queue)
            && !self.has_own_place(key)
    }

    /// Whether the consumer group has received here, or an operator or a client has set its offset here.
    pub(crate) fn has_own_place(&self, key: CursorKey) -> bool {
        self.cursors
            .get(&key)
            .is_some_and(|cursor| cursor.last_lease > self.deleted_subscriptions.last_lease(key))
    }

    /// How many messages a cursor of the source needs that the copy will never have.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn lacking(&self, place: &CursorPlace) -> Result<u64, MachineFailure> {
        if self.has_own_place(CursorKey { consumer: place.consumer, queue: place.queue }) {
            return Ok(0);
        }
        let (first, end) = self.queues.bounds(place.queue);
        let mut lacking = first.saturating_sub(place.next);
        for offset in place.unacked.iter().filter(|offset| **offset < end) {
            lacking += u64::from(self.queues.peek(self.progress.tables(), place.queue, *offset)?.is_none());
        }
        Ok(lacking)
    }

    /// For a cursor of the source: at most how many of its finished messages the consumer group gets here. A consumer group with its
    /// own progress does not follow the source, and has none.
    pub fn repeated(&self, place: &CursorPlace) -> u64 {
        let CursorPlace { consumer, queue, .. } = *place;
        let key = CursorKey { consumer, queue };
        if self.has_own_place(key) {
            return 0;
        }
        let (first, end) = self.queues.bounds(queue);
        let cursor = self.cursors.get(&key);
        let start = || self.copied_start(consumer, queue, StartFrom::Last).unwrap_or(first);
        // The source can release a delayed message that is taken over, and that still waits here.
        let copied_end = self.taken(Lane::own(queue)).map_or(end, |taken| taken.next);
        let passed = cursor.map_or_else(start, |it| it.next).max(first)..place.next.min(copied_end);
        let open_there: BTreeSet<u64> = place.unacked.iter().copied().collect();
        let still_open = open_there.iter().filter(|offset| passed.contains(offset)).count();
        let open_here = cursor.into_iter().flat_map(|it| it.unacked.offsets());
        let acked = open_here.filter(|offset| *offset < place.next && !open_there.contains(offset)).count();
        passed.end.saturating_sub(passed.start) - still_open as u64 + acked as u64
    }

    /// Whether a consumer group still has a place that was copied, with its unread retries. A copied cursor stops at the end of the
    /// copy, and its subscription can be deleted here. The mirror then copies the place again.
    pub fn has_reached(
        &self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        place: Option<&CursorPlace>,
    ) -> bool {
        let here = self.queue_place(queue, Some(consumer));
        let key = CursorKey { consumer, queue };
        // Only a cursor that follows the source can get a mark.
        let is_retried = |offset| !self.follows_source(key) || self.cursors[&key].is_retried(offset);
        here.begun
            && place
                .is_none_or(|it| it.next <= here.state.next && it.last_unread_retry().is_none_or(is_retried))
    }

    /// The progress of a consumer group in a queue, for a mirror of this cluster; `None` if it has no cursor there. With
    /// more than `max` unacked messages, the place is that of the first one that is left out. The place is never in a gap: a
    /// copy would count the offsets of that gap as messages that it lacks. A compacted topic is the exception: its copy can have a
    /// value from the gap, and not yet the newer one.
    pub fn cursor_place(
        &self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        max: usize,
    ) -> Option<CursorPlace> {
        let cursor = self.cursors.get(&CursorKey { consumer, queue })?;
        let unacked = cursor.unacked.offsets().take(max).collect();
        // A place that is too early loses no message.
        let unread = || match self.first_message_from(queue, cursor.next) {
            Ok(first) if first > cursor.next && matches!(self.is_compacted(queue.topic), Ok(false)) => first,
            _ => cursor.next,
        };
        let next = cursor.unacked.offsets().nth(max).unwrap_or_else(unread);
        let retried = cursor.all_retried().take(max).collect();
        Some(CursorPlace { consumer, queue, next, unacked, retried })
    }
}
