//! The start of a consumer group in a queue, and changes of its offset.

use store::tables::TableStore;
use store::tables::consumers::lease::UnackedMessage;

use super::cursor::{Cursor, CursorKey};
use crate::catalog::StartFrom;
use crate::command::OffsetTarget;
use crate::names::{ConsumerGroupId, QueueKey};
use crate::outcome::Outcome;
use crate::request::Rejection;
use crate::{Machine, MachineFailure};

/// Retried dead letters of a cursor, by ascending offset.
type Retried = Vec<(u64, UnackedMessage)>;

/// Whether a reset skips a message, which may have left its queue. A reset to `first`, the start of that queue, skips none.
fn skips(to: OffsetTarget, first: u64, offset: u64, stored_ms: u64) -> bool {
    match to {
        OffsetTarget::Start(StartFrom::First) => false,
        OffsetTarget::Start(StartFrom::Last) => true,
        OffsetTarget::Start(StartFrom::Time(time_ms)) => stored_ms < time_ms,
        OffsetTarget::Offset(next) => offset.max(first) < next,
    }
}

impl<T: TableStore> Machine<T> {
    /// Creates the consumer group's cursor in a queue, if it has none. Returns the number of its newest lease there.
    pub(crate) fn begin_reading(&mut self, key: CursorKey, start: StartFrom) -> Result<u64, MachineFailure> {
        if let Some(cursor) = self.cursors.get(&key) {
            return Ok(cursor.last_lease);
        }
        let copied = self.copied_start(key.consumer, key.queue, start);
        let offset =
            self.resolve(key.queue, copied.map_or(OffsetTarget::Start(start), OffsetTarget::Offset))?;
        let offset = offset.min(self.latest_start(key.consumer, key.queue));
        self.create_cursor(key, OffsetTarget::Offset(offset))
    }

    /// Creates a cursor that does not exist. Returns the number of the consumer group's newest lease in the queue.
    pub(super) fn create_cursor(&mut self, key: CursorKey, at: OffsetTarget) -> Result<u64, MachineFailure> {
        let next = self.resolve(key.queue, at)?;
        let last_lease = self.deleted_subscriptions.last_lease(key);
        self.cursors.insert(key, Cursor::at(next, last_lease));
        self.changed_cursors.insert(key);
        Ok(last_lease)
    }

    /// See [`crate::command::Command::SetOffset`].
    pub(crate) fn reset_offset(
        &mut self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        to: OffsetTarget,
        dead_letters: Option<QueueKey>,
    ) -> Result<Outcome, MachineFailure> {
        let first = self.queues.bounds(queue).0;
        let is_skipped = |offset, stored_ms| skips(to, first, offset, stored_ms);
        let owed = match dead_letters.filter(|it| self.topic_is_gone(it.topic).is_none()) {
            Some(dead_letters) => {
                self.return_retried(CursorKey { consumer, queue }, is_skipped, dead_letters)?
            }
            None => Retried::new(),
        };
        let outcome = self.set_offset(consumer, queue, to, owed)?;
        let (key, now_ms) = (CursorKey { consumer, queue }, self.progress.log_time_ms());
        if let (Outcome::Done, Some(cursor)) = (&outcome, self.cursors.get_mut(&key)) {
            // Only the form with dead letters proves feature level 12.
            if dead_letters.is_some() {
                cursor.keep_changes(now_ms);
            }
            cursor.note_reset(now_ms);
        }
        Ok(outcome)
    }

    /// See [`crate::query::Query::Skips`].
    pub fn unacked_skipped(
        &self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        next: u64,
        start: Option<StartFrom>,
    ) -> u64 {
        let Some(cursor) = self.cursors.get(&CursorKey { consumer, queue }) else { return 0 };
        let to = start.map_or(OffsetTarget::Offset(next), OffsetTarget::Start);
        let first = self.queues.bounds(queue).0;
        // Only a message that has left its queue can be before the new offset, and still be delivered.
        let is_spared = |offset: &u64| {
            let retained =
                self.queues.retained_at(queue, *offset).filter(|_| cursor.retried.contains(offset));
            retained.is_some_and(|(_, stored_ms)| !skips(to, first, *offset, stored_ms))
        };
        let before = cursor.unacked.offsets().take_while(|offset| *offset < next);
        before.filter(|offset| !is_spared(offset)).count() as u64
    }

    /// Makes retried messages dead letters again, before the cursor forgets them. Their first dead letters count as handled, so nothing
    /// else would keep or list them. `is_skipped` selects them by offset and store time. Returns the other retried messages.
    pub(super) fn return_retried(
        &mut self,
        key: CursorKey,
        is_skipped: impl Fn(u64, u64) -> bool,
        dead_letters: QueueKey,
    ) -> Result<Retried, MachineFailure> {
        let retried = self.cursors.get(&key).map_or(Retried::new(), |cursor| cursor.retried_slots());
        let mut owed = Retried::new();
        for (offset, slot) in retried {
            let Some((entry, stored_ms)) = self.queues.entry(self.progress.tables(), key.queue, offset)?
            else {
                continue;
            };
            if is_skipped(offset, stored_ms) {
                self.add_dead_letter(key, offset, (entry, slot.attempt), dead_letters)?;
            } else {
                owed.push((offset, slot));
            }
        }
        Ok(owed)
    }

    /// Sets the offset of a consumer group in a queue, and ends its leases there. The `owed` messages stay retried dead
    /// letters, with all their attempts.
    pub(super) fn set_offset(
        &mut self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        to: OffsetTarget,
        owed: Retried,
    ) -> Result<Outcome, MachineFailure> {
        let gone = self.consumer_is_gone(consumer).or_else(|| self.topic_is_gone(queue.topic));
        if let Some(rejected) = gone {
            return Ok(rejected);
        }
        if self.lite_is_gone(queue) {
            let why = format!("no lite topic has the queue {}", queue.number);
            return Ok(Outcome::Rejected(Rejection::Invalid(why.into())));
        }
        self.forget_cleared(queue.topic, consumer);
        let key = CursorKey { consumer, queue };
        let next = self.resolve(queue, to)?;
        let before = self.deleted_subscriptions.last_lease(key);
        let cursor = self.cursors.get_or_create(key, || Cursor::at(next, before));
        cursor.reset(key, next, self.progress.batch());
        for (offset, slot) in owed {
            cursor.add_retried(offset, slot.order_hash);
        }
        if self.mirrored.is_written(queue.topic) {
            // As after a receive, the consumer group has its own place in the copy: the mirror does not move it.
            cursor.new_lease(self.last_recovery.lease_floor());
            self.limit_copied_progress(key, next);
        }
        self.release_retained(queue, ..);
        self.changed_cursors.insert(key);
        self.free(consumer);
        self.wake(queue);
        Ok(Outcome::Done)
    }

    pub(super) fn resolve(&mut self, queue: QueueKey, to: OffsetTarget) -> Result<u64, MachineFailure> {
        let (first, end) = self.queues.bounds(queue);
        match to {
            OffsetTarget::Start(StartFrom::First) => Ok(first),
            OffsetTarget::Start(StartFrom::Last) => Ok(end),
            OffsetTarget::Start(StartFrom::Time(time_ms)) => self.first_stored_at(queue, time_ms),
            OffsetTarget::Offset(offset) => Ok(offset.clamp(first, end)),
        }
    }

    /// The first offset that was stored at `time_ms` or later. Store times ascend, so a binary search works.
    pub(crate) fn first_stored_at(&mut self, queue: QueueKey, time_ms: u64) -> Result<u64, MachineFailure> {
        let (mut low, mut high) = self.queues.bounds(queue);
        while low < high {
            let middle = low + (high - low) / 2;
            let Some(block) = self.queues.block(self.progress.tables(), queue, middle)? else { break };
            if block.stored_ms >= time_ms {
                high = block.first.max(low);
            } else if block.newest_ms() < time_ms {
                low = block.end();
            } else {
                return Ok(block.first_stored_at(time_ms).max(low));
            }
        }
        Ok(low)
    }
}
