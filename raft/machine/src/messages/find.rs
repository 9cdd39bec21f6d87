//! Searches for messages by id and by key.

use std::ops::ControlFlow;

use store::tables::TableStore;
use store::tables::queues::key_index::{KeyRow, KeyedPlace};
use store::tables::waiting::resolved::{End, ResolvedRow};
use store::tables::waiting::timer::{TimerKey, TimerRow};

use super::window::Window;
use crate::limits::FIND_RECORDS_MAX;
use crate::names::{QueueKey, TopicId};
use crate::query::{FoundPlace, Mark, MessagePlace, Wait};
use crate::request::MessageLocation;
use crate::waiting::transactions::NO_OFFSET;
use crate::{Machine, MachineFailure, QueueView, Trimmed};

/// The message of a row in the key index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyed {
    /// The message.
    Here(FoundPlace),
    /// The message was deleted.
    Gone,
    /// It was a delayed message or half message, and was added to its queue at this time or soon after: see
    /// [`QueueView::came_later`].
    CameLater {
        /// The queue.
        queue: QueueKey,
        /// Its number before that.
        number: u64,
        /// The time, in milliseconds since 1970.
        from_ms: u64,
    },
}

impl<T: TableStore> Machine<T> {
    /// Finds the message with this id, if it was stored recently.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn find_recent(&self, topic: TopicId, id: u128) -> Result<Option<FoundPlace>, MachineFailure> {
        let window = Window { now_ms: self.progress.log_time_ms(), length_ms: None };
        match self.dedup.get(topic, id, window) {
            None => Ok(None),
            Some((queue, MessageLocation::Queued(offset))) => self.queued_at(queue, offset.0),
            // A timer is also identified by its due time, which is in the key index.
            Some((_, MessageLocation::Waiting(number))) => self.half_at(number),
        }
    }

    /// Finds the message of a transaction that is open or ended recently, by its number, if it belongs to this topic.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn find_half(&self, topic: TopicId, number: u64) -> Result<Option<FoundPlace>, MachineFailure> {
        Ok(self.half_at(number)?.filter(|found| found.queue.topic == topic))
    }

    /// Whether the transaction with this number was committed recently, in this topic. Its message may be deleted already.
    pub fn has_committed(&self, topic: TopicId, number: u64) -> bool {
        let end = self.resolved.get(number).map(|ended| ended.end);
        matches!(end, Some(End::Committed { queue, .. }) if TopicId(queue.0) == topic)
    }

    /// The queue of a lite topic, by the hash of its name, if it exists.
    pub fn lite_queue(&self, topic: TopicId, name_hash: u64) -> Option<QueueKey> {
        self.lite.get(topic, name_hash)
    }

    /// Up to `max` rows of a key, after the mark `after`. It does not read the messages.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn key_rows(
        &self,
        topic: TopicId,
        hash: u64,
        after: Option<Mark>,
        max: usize,
    ) -> Result<Vec<KeyRow>, MachineFailure> {
        let mut rows = Vec::new();
        let from_ms = after.map_or(0, |after| after.stored_ms);
        KeyRow::scan(self.progress.tables(), (topic.0, hash), from_ms, |row| {
            let mark = Mark { stored_ms: row.ms, queue: row.queue, number: row.number };
            if after.is_none_or(|after| mark > after) {
                rows.push(row);
            }
            if rows.len() < max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(rows)
    }

    /// The message of a row in the key index.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn at_key(&self, row: &KeyRow) -> Result<Keyed, MachineFailure> {
        let queue = QueueKey { topic: TopicId(row.topic), number: row.queue };
        let came_later = Keyed::CameLater { queue, number: row.number, from_ms: row.ms };
        let here = |found: Option<FoundPlace>| found.map_or(Keyed::Gone, Keyed::Here);
        let is_dropped = |ended: &ResolvedRow| matches!(ended.end, End::Recalled | End::RolledBack);
        match row.place {
            KeyedPlace::Queued => self.queued_at(queue, row.number).map(here),
            _ if self.resolved.get(row.number).is_some_and(is_dropped) => Ok(Keyed::Gone),
            KeyedPlace::Half => Ok(self.half_at(row.number)?.map_or(came_later, Keyed::Here)),
            KeyedPlace::Timer => {
                let key = TimerKey { due_ms: row.ms, number: row.number };
                let Some(value) = self.progress.tables().get(&key.bytes())? else { return Ok(came_later) };
                let timer = TimerRow::read(&key.bytes(), &value);
                let timer = timer.ok_or_else(|| store::tables::RowKind::Timer.malformed(&key.bytes()))?;
                let wait = Wait::Timer { due_ms: row.ms };
                Ok(Keyed::Here(FoundPlace::waiting(row.number, row.ms, wait, &timer.message)))
            }
        }
    }

    /// The message at an offset of a queue.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn message_at(&self, queue: QueueKey, offset: u64) -> Result<Option<FoundPlace>, MachineFailure> {
        self.queued_at(queue, offset)
    }

    fn queued_at(&self, queue: QueueKey, offset: u64) -> Result<Option<FoundPlace>, MachineFailure> {
        // The message may have left its queue, but be retained for a consumer group.
        let found = self.queues.peek(self.progress.tables(), queue, offset)?;
        Ok(found.map(|(entry, stored_ms)| {
            FoundPlace::queued(queue, MessagePlace::of(offset, stored_ms, &entry), &entry)
        }))
    }

    /// A message of a transaction that is open or ended recently.
    fn half_at(&self, number: u64) -> Result<Option<FoundPlace>, MachineFailure> {
        if let Some(row) = self.halves.get(number) {
            let wait = Wait::Transaction { next_check_ms: row.next_check_ms, checks: row.checks };
            return Ok(Some(FoundPlace::waiting(number, row.stored_ms, wait, &row.message)));
        }
        match self.resolved.get(number).map(|ended| ended.end) {
            Some(End::Committed { queue, offset }) if offset != NO_OFFSET => {
                self.queued_at(QueueKey { topic: TopicId(queue.0), number: queue.1 }, offset)
            }
            // Its record is not pinned.
            Some(End::GivenUp { message, stored_ms, checks }) if message.entry.position >= self.floor => {
                Ok(Some(FoundPlace::waiting(number, stored_ms, Wait::GivenUp { checks }, &message)))
            }
            _ => Ok(None),
        }
    }
}

impl<T: TableStore> QueueView<T> {
    /// Finds a message that was a delayed message or half message with this number, and was added to the queue at
    /// `from_ms` or soon after. Its number is the position of its record. Scans a limited number of messages: the flag says
    /// that it stopped at this limit, so the message may follow.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn came_later(
        &self,
        number: u64,
        from_ms: u64,
    ) -> Result<Result<(Option<FoundPlace>, bool), Trimmed>, MachineFailure> {
        let from = match self.first_stored_at(from_ms)? {
            Ok(from) => from,
            Err(trimmed) => return Ok(Err(trimmed)),
        };
        let (mut found, mut looked_at) = (None, 0);
        let walked = self.walk(from, |place, entry| {
            looked_at += 1;
            if entry.position.0 == number {
                found = Some(FoundPlace::queued(self.queue, place, entry));
            }
            match found.is_some() || looked_at >= FIND_RECORDS_MAX {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        Ok(walked.map(|()| (found, found.is_none() && looked_at >= FIND_RECORDS_MAX)))
    }
}
