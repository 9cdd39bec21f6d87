//! Trims queues and frees log segments. Unacked messages are retained.
//!
//! [`Machine::trim`] raises the first offset of a queue. If a consumer group has read a message but not acknowledged
//! it, the message is retained until then. Records that are used out of the order of a queue are pinned by position
//! ([`super::pinned`]); [`Machine::relocate`] gives their owners the position of the relocated record. When nothing needs
//! the log below a position, [`Machine::raise_floor`] raises the floor on every replica, and each may delete its files
//! below it.

use std::ops::RangeBounds;

use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::consumers::dead_letter::DeadLetterRow;
use store::tables::consumers::lease::OFFSETS_PER_ROW;
use store::tables::pinned::{Floor, PinKey, PinOwner, PinnedIn};
use store::tables::queues::consume_queue::Entry;
use store::tables::queues::retained::RetainedRow;
use store::tables::waiting::timer::TimerKey;

use super::queue_starts::Age;
use crate::command::{COMMAND_HEADER_BYTES, RELOCATE_HEADER_BYTES};
use crate::deliveries::cursor::CursorKey;
use crate::names::{QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::request::Rejection;
use crate::{FrameContext, Machine, MachineFailure};

/// Where the record of a relocate command starts in the frame's body; `command_at` is the start of the command.
pub(crate) fn record_at(command_at: usize) -> u64 {
    (command_at + COMMAND_HEADER_BYTES + RELOCATE_HEADER_BYTES) as u64
}

/// The result of a scan for expired messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpiredScan {
    /// Queues with expired messages, each with the offset after the last of them.
    pub queues: Vec<(QueueKey, u64)>,
    /// Where to continue; `None` at the end.
    pub next: Option<Age>,
}

impl<T: TableStore> Machine<T> {
    /// Deletes the messages before `first` from a queue. Consumer groups that had not read them continue at `first`.
    pub(crate) fn trim(&mut self, queue: QueueKey, first: u64) -> Result<Outcome, MachineFailure> {
        if let Some(rejected) = self.topic_is_gone(queue.topic) {
            return Ok(rejected);
        }
        let (before, end) = self.queues.bounds(queue);
        let first = first.clamp(before, end);
        let mut skipped = Vec::new();
        if first == before {
            return Ok(Outcome::Trimmed { first, skipped });
        }
        for key in self.cursors_in(queue) {
            let cursor = self.cursors.get_mut(&key).expect("it was found");
            if cursor.next < first {
                let from = cursor.next.max(before);
                let passed =
                    self.queues.count_between(self.progress.durability.tables(), queue, from, first)?;
                cursor.next = first;
                let missed = passed.saturating_sub(cursor.hold_passed_retries());
                skipped.extend((missed > 0).then_some((key.consumer, missed)));
                cursor.is_changed = true;
                self.changed_cursors.insert(key);
            }
            let pending = cursor.unacked.range(before..first).map(|(offset, _)| offset);
            for offset in pending.collect::<Vec<_>>() {
                self.retain_unacked(queue, offset)?;
            }
        }
        // No trimmed message is read, so a trim of a million messages costs as much as one of ten. Rows of pinned records
        // without an owner stay until their part of the log is freed.
        self.queues.trim(self.progress.durability.tables(), queue, first, &mut self.progress.batch)?;
        let (tables, batch) = (self.progress.durability.tables(), &mut self.progress.batch);
        DeadLetterRow::delete_before(tables, queue.numbers(), first, batch)?;
        self.dead_letters.retain(|(of, offset), _| *of != queue || *offset >= first);
        self.trim_failures(queue, first)?;
        self.expire_keys(queue.topic)?;
        self.wake(queue);
        Ok(Outcome::Trimmed { first, skipped })
    }

    /// Retains an unacked message before it leaves its queue.
    pub(super) fn retain_unacked(&mut self, queue: QueueKey, offset: u64) -> Result<(), MachineFailure> {
        let Some((entry, stored_ms)) = self.queues.entry(self.progress.tables(), queue, offset)? else {
            return Ok(());
        };
        self.retain(queue, offset, entry, stored_ms);
        Ok(())
    }

    /// Keeps a message outside of its queue, until no consumer group has it unacked.
    pub(crate) fn retain(&mut self, queue: QueueKey, offset: u64, entry: Entry, stored_ms: u64) {
        let numbers = queue.numbers();
        let entry = Entry { is_pinned: true, ..entry };
        if self.queues.retained.entry(queue).or_default().insert(offset, (entry, stored_ms)).is_none() {
            RetainedRow { queue: numbers, offset, entry, stored_ms }.put(self.progress.batch());
            // The retained message pins the record from now on, not the entry of the queue.
            self.pinned.remove(entry.position, PinOwner::Entry { queue: numbers, offset });
            self.pinned.put(entry.position, entry.length, PinOwner::Retained { queue: numbers, offset });
        }
    }

    /// Deletes the retained messages whose last acknowledgement is in the current frame.
    pub(crate) fn release_acknowledged(&mut self) {
        if self.queues.retained.is_empty() {
            return;
        }
        let keys = self.changed_cursors.iter().filter(|key| self.queues.retained.contains_key(&key.queue));
        for key in keys.copied().collect::<Vec<_>>() {
            let Some(cursor) = self.cursors.get(&key) else { continue };
            for row in cursor.dirty_rows().collect::<Vec<_>>() {
                let first = row * OFFSETS_PER_ROW;
                self.release_retained(key.queue, first..=first + (OFFSETS_PER_ROW - 1));
            }
        }
    }

    /// Deletes those retained messages of a queue that all consumer groups have acknowledged.
    pub(crate) fn release_retained(&mut self, queue: QueueKey, offsets: impl RangeBounds<u64>) {
        let Some(retained) = self.queues.retained.get(&queue) else { return };
        let some = retained.range(offsets).map(|(offset, (entry, _))| (*offset, entry.position));
        let some = some.collect::<Vec<_>>();
        if some.is_empty() {
            return;
        }
        let cursors = self.cursors_in(queue);
        for (offset, position) in some {
            if cursors.iter().any(|key| self.cursors[key].unacked.contains(offset)) {
                continue;
            }
            let retained = self.queues.retained.get_mut(&queue).expect("it has some");
            retained.remove(&offset);
            if retained.is_empty() {
                self.queues.retained.remove(&queue);
            }
            RetainedRow::delete(queue.numbers(), offset, self.progress.batch());
            self.pinned.remove(position, PinOwner::Retained { queue: queue.numbers(), offset });
        }
    }

    /// The cursors of all consumer groups in a queue, ascending.
    pub(crate) fn cursors_in(&self, queue: QueueKey) -> Vec<CursorKey> {
        let keys = self.cursors.readers_of(queue.topic).map(|consumer| CursorKey { consumer, queue });
        keys.filter(|key| self.cursors.contains_key(key)).collect()
    }

    /// Updates the owners of the pinned record at `from`: they use its copy of `length` bytes at `to`. Also removes the
    /// pins of owners that do not use the record. With 0 bytes it does only that.
    pub(crate) fn relocate(
        &mut self,
        from: LogPosition,
        to: LogPosition,
        length: usize,
    ) -> Result<Outcome, MachineFailure> {
        let mut owners = 0;
        for (pin, pin_length) in self.pinned.at(self.progress.tables(), from)? {
            if !self.is_in_use(&pin)? {
                self.pinned.remove(from, pin.owner);
            } else if length == pin_length as usize {
                self.move_owner(pin.owner, to)?;
                self.pinned.remove(from, pin.owner);
                self.pinned.put(to, pin_length, pin.owner);
                owners += 1;
            }
        }
        Ok(Outcome::Relocated { owners })
    }

    /// Whether the owner of a pinned record still uses it.
    pub(crate) fn is_in_use(&mut self, pin: &PinKey) -> Result<bool, MachineFailure> {
        let (queue, offset, retained) = match pin.owner {
            PinOwner::Entry { queue, offset } => (queue, offset, false),
            PinOwner::Retained { queue, offset } => (queue, offset, true),
            // Their pins are removed together with their rows.
            PinOwner::Timer { .. } | PinOwner::Half { .. } => return Ok(true),
        };
        let queue = QueueKey { topic: TopicId(queue.0), number: queue.1 };
        let (first, end) = self.queues.bounds(queue);
        let entry = match retained {
            true => self
                .queues
                .retained
                .get(&queue)
                .and_then(|retained| retained.get(&offset))
                .map(|(entry, _)| *entry),
            false if offset < first || offset >= end => None,
            false => self.queues.entry(self.progress.tables(), queue, offset)?.map(|(entry, _)| entry),
        };
        Ok(entry.is_some_and(|entry| entry.is_pinned && entry.position == pin.position))
    }

    fn move_owner(&mut self, owner: PinOwner, to: LogPosition) -> Result<(), MachineFailure> {
        match owner {
            PinOwner::Entry { queue, offset } => {
                let queue = QueueKey { topic: TopicId(queue.0), number: queue.1 };
                self.queues.relocate_entry(self.progress.tables(), queue, offset, to)
            }
            PinOwner::Retained { queue: numbers, offset } => {
                let queue = QueueKey { topic: TopicId(numbers.0), number: numbers.1 };
                let retained =
                    self.queues.retained.get_mut(&queue).and_then(|retained| retained.get_mut(&offset));
                let (entry, stored_ms) = retained.expect("it is in use");
                entry.position = to;
                let row = RetainedRow { queue: numbers, offset, entry: *entry, stored_ms: *stored_ms };
                row.put(self.progress.batch());
                Ok(())
            }
            PinOwner::Timer { due_ms, number } => self.move_timer(TimerKey { due_ms, number }, to),
            PinOwner::Half { number } => {
                self.halves.move_to(number, to, self.progress.batch());
                Ok(())
            }
        }
    }

    /// Raises the floor, if nothing needs the log below it. Packs have the old records of tiered topics.
    pub(crate) fn raise_floor(
        &mut self,
        frame: &FrameContext,
        floor: LogPosition,
    ) -> Result<Outcome, MachineFailure> {
        if floor <= self.floor {
            return Ok(Outcome::Floor(self.floor));
        }
        let refused = |why: String| Ok(Outcome::Rejected(Rejection::Invalid(why.into())));
        if floor > frame.position {
            return refused(format!("the floor {floor} is above the position of this command's frame"));
        }
        let tables = self.progress.durability.tables();
        if let Some((pin, _)) = self.pinned.between(tables, PinnedIn::Log, LogPosition(0), floor, 1)?.first()
        {
            return refused(format!("the record at {} is still referred to", pin.position));
        }
        if let Some(Some((lowest, queue))) = self.lowest_in_log(usize::MAX)?
            && lowest < floor
        {
            let QueueKey { topic, number } = queue;
            return refused(format!("queue {number} of topic {} begins at {lowest}", topic.0));
        }
        self.floor = floor;
        Floor(floor).put(self.progress.batch());
        if self.packs.are_used() {
            self.pinned.has_packs_below(floor);
            self.packs.floor_raised(floor, self.progress.batch());
        }
        Ok(Outcome::Floor(floor))
    }

    /// The floor: the lowest log position that is still needed.
    pub fn floor(&self) -> LogPosition {
        self.floor
    }

    /// The topics with messages.
    pub fn topics(&self) -> Vec<TopicId> {
        self.queues.topics()
    }

    /// Finds queues of a topic with messages that were stored before `before_ms`. Starts after `after` and checks at
    /// most `looks` queues.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn expired(
        &mut self,
        topic: TopicId,
        before_ms: u64,
        after: Option<Age>,
        looks: usize,
    ) -> Result<ExpiredScan, MachineFailure> {
        let tables = self.progress.durability.tables();
        let (queues, next) = self.queues.older_than(tables, topic, before_ms, after, looks)?;
        let first = |queue| Ok((queue, self.first_stored_at(queue, before_ms)?));
        let queues = queues.into_iter().map(first).collect::<Result<_, MachineFailure>>()?;
        Ok(ExpiredScan { queues, next })
    }

    /// The first and end offset of a queue.
    pub fn bounds(&self, queue: QueueKey) -> (u64, u64) {
        self.queues.bounds(queue)
    }

    /// Adds up the bytes of a queue's records from an offset on, over at most `blocks` blocks. Returns the next offset,
    /// the bytes, and the number of messages.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn add_up(
        &self,
        queue: QueueKey,
        from: u64,
        blocks: usize,
    ) -> Result<(u64, u64, u64), MachineFailure> {
        self.queues.add_up(self.progress.tables(), queue, from, blocks)
    }

    /// The lowest log position that the queues need, without pinned records and those in packs. Checks at most `looks`
    /// queues of tiered topics and of all others; `None` if that was not enough.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn lowest_in_order(&mut self, looks: usize) -> Result<Option<Option<LogPosition>>, MachineFailure> {
        let lowest = self.lowest_in_log(looks)?;
        Ok(lowest.map(|lowest| lowest.map(|(position, _)| position)))
    }

    /// The first `max` records with `from <= position < to` that are pinned in the log, ascending, each with its length and
    /// whether its owner still uses it.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn pinned_between(
        &mut self,
        from: LogPosition,
        to: LogPosition,
        max: usize,
    ) -> Result<Vec<(PinKey, u32, bool)>, MachineFailure> {
        let pins = self.pinned.between(self.progress.tables(), PinnedIn::Log, from, to, max)?;
        pins.into_iter().map(|(pin, length)| Ok((pin, length, self.is_in_use(&pin)?))).collect()
    }
}
