//! Moves messages to the dead letters, and back. Both append another entry for the same record.
//!
//! Every message in a topic of dead letters is one. A *copy* was published there, so it has no row: the original of a consumer of
//! RocketMQ 4 may be gone. Only its record names its topic, so the edge sends it again, and [`Machine::note_resent`] follows.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::consumers::dead_letter::{DeadLetterRow, Handling, Resent};
use store::tables::consumers::journal::JournalEventKind;
use store::tables::queues::consume_queue::Entry;

use super::acknowledge::LeaseStatus;
use super::cursor::CursorKey;
use crate::command::{Abandoned, LeaseRef, ResentCopy};
use crate::limits::RESEND_MAX;
use crate::messages::publish::WRITTEN_BY_MIRROR;
use crate::messages::window::Window;
use crate::names::{QueueKey, QueueOffset, TopicId};
use crate::outcome::Outcome;
use crate::request::{MessageLocation, Rejection, ResendResult};
use crate::{DeadLettered, Machine, MachineFailure, QueueView};

/// Dead letters that the current frame has created or changed, by queue and offset. The tables do not have them yet.
pub(crate) type DeadLetters = BTreeMap<(QueueKey, u64), DeadLetterRow>;

/// A dead letter, with the position and length of its record; `None` if the record was trimmed.
pub type FoundDeadLetter = (DeadLetterRow, Option<(LogPosition, u32)>);

impl<T: TableStore> Machine<T> {
    /// Moves a leased message to the dead letters, as its client asks. `late`: also if the lease has ended and no other
    /// client has the message. If the message was acknowledged or leased again, a late command has no effect.
    pub(crate) fn dead_letter(
        &mut self,
        lease: &LeaseRef,
        dead_letters: QueueKey,
        late: bool,
        reason: String,
    ) -> Result<Outcome, MachineFailure> {
        let invalid = Ok(Outcome::Rejected(Rejection::InvalidReceipt));
        if let Some(rejected) = self.topic_is_gone(dead_letters.topic) {
            return Ok(rejected);
        }
        let (key, offset) = (lease.cursor(), lease.offset.0);
        let over = if late { Ok(Outcome::Done) } else { invalid };
        let Some(cursor) = self.cursors.get_mut(&key) else { return over };
        let log_time_ms = self.progress.log_time_ms();
        let slot = cursor.unacked.get(offset);
        let has_ended = slot.is_some_and(|slot| {
            slot.is_leased() && slot.lease == lease.lease && slot.until_ms <= log_time_ms
        });
        let status = cursor.status_of(lease, log_time_ms);
        match status {
            LeaseStatus::Leased => {}
            LeaseStatus::Acknowledged => return Ok(Outcome::Done),
            LeaseStatus::Ended if late && has_ended => {}
            LeaseStatus::Ended => return over,
        }
        let entry = self.queues.entry(self.progress.tables(), key.queue, offset)?;
        let slot = cursor.remove(offset).expect("a valid lease has an unacked message");
        if status == LeaseStatus::Leased {
            // Otherwise a late acknowledgement would be accepted, though the message is a dead letter.
            self.acknowledged.put(key, cursor, (lease.lease, offset), 1);
        }
        self.changed_cursors.insert(key);
        self.free(key.consumer);
        self.wake(key.queue);
        if let Some((entry, _)) = entry {
            self.note_failure(key, offset, slot.attempt, reason)?;
            self.add_dead_letter(key, offset, (entry, slot.attempt), dead_letters)?;
        }
        Ok(Outcome::Done)
    }

    /// Moves a message to the dead letters of a consumer group whose clients read by offset. A repeated command has no
    /// effect. After a reset of the offset the same command reports a new failure, so only an open dead letter can stand for it.
    pub(crate) fn abandon(&mut self, message: &Abandoned) -> Result<Outcome, MachineFailure> {
        let Abandoned { consumer, queue, offset, attempts, dead_letters, while_open } = *message;
        if let Some(rejected) = self.topic_is_gone(dead_letters.topic) {
            return Ok(rejected);
        }
        let (id, now_ms) = (message.id(), self.progress.log_time_ms());
        let window = Window { now_ms, length_ms: None };
        if let Some((earlier, MessageLocation::Queued(at))) = self.dedup.get(dead_letters.topic, id, window)
            && (!while_open || self.is_open_letter(earlier, at.0)?)
        {
            return Ok(Outcome::Done);
        }
        let Some((entry, _)) = self.queues.entry(self.progress.tables(), queue, offset.0)? else {
            return Ok(Outcome::Rejected(Rejection::Invalid("the message was deleted".into())));
        };
        let key = CursorKey { consumer, queue };
        let at = self.add_dead_letter(key, offset.0, (entry, attempts), dead_letters)?;
        self.dedup.put(dead_letters, MessageLocation::Queued(QueueOffset(at)), id);
        Ok(Outcome::Done)
    }

    /// Whether a dead letter is in its queue, and was not handled. The tables can still have the row of a deleted one.
    fn is_open_letter(&self, queue: QueueKey, offset: u64) -> Result<bool, MachineFailure> {
        Ok(offset >= self.queues.bounds(queue).0
            && self.dead_letter_at(queue, offset)?.is_some_and(|row| row.resent.is_none()))
    }

    /// Appends the entry to the queue of dead letters, and returns its offset. The caller has removed the message from
    /// the cursor.
    pub(crate) fn add_dead_letter(
        &mut self,
        key: CursorKey,
        offset: u64,
        (entry, attempts): (Entry, u16),
        dead_letters: QueueKey,
    ) -> Result<u64, MachineFailure> {
        self.journal.note(JournalEventKind::DeadLettered, key, offset, (attempts, 0, 0));
        let at = self.append_pinned(dead_letters, entry);
        let row = DeadLetterRow {
            queue: dead_letters.numbers(),
            offset: at,
            consumer: key.consumer.0,
            from: key.queue.numbers(),
            from_offset: offset,
            attempts,
            dead_lettered_ms: self.progress.log_time_ms(),
            resent: None,
        };
        self.dead_letters.insert((dead_letters, at), row);
        let (from, to) = ((key.queue, offset), (dead_letters, at));
        self.effects.dead_lettered.push(DeadLettered { consumer: key.consumer, from, to });
        self.pass_on_failures((key, offset), to)?;
        Ok(at)
    }

    /// Sends dead letters again, to the end of their original queues. Each one is sent only once, even if the command
    /// is repeated.
    pub(crate) fn resend(&mut self, queue: QueueKey, offsets: &[u64]) -> Result<Outcome, MachineFailure> {
        if let Some(rejected) = self.topic_is_gone(queue.topic).or_else(|| too_many(offsets)) {
            return Ok(rejected);
        }
        if self.came_from_copy(queue, offsets)? {
            return Ok(Outcome::Rejected(Rejection::Invalid(WRITTEN_BY_MIRROR.into())));
        }
        if let Some(rejected) = self.origin_is_fenced(queue, offsets)? {
            return Ok(rejected);
        }
        let results = offsets.iter().map(|offset| self.resend_one(queue, *offset));
        Ok(Outcome::Resent(results.collect::<Result<_, _>>()?))
    }

    /// Whether one of the dead letters came from a topic that a mirror writes.
    fn came_from_copy(&self, queue: QueueKey, offsets: &[u64]) -> Result<bool, MachineFailure> {
        if self.mirrored.is_empty() {
            return Ok(false);
        }
        for offset in offsets {
            if self
                .dead_letter_at(queue, *offset)?
                .is_some_and(|row| self.mirrored.is_written(TopicId(row.from.0)))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The refusal of open dead letters, if one of them would return to a topic that does not take it.
    pub(super) fn origin_is_fenced(
        &self,
        queue: QueueKey,
        offsets: &[u64],
    ) -> Result<Option<Outcome>, MachineFailure> {
        if self.type_fences.by_topic.is_empty() {
            return Ok(None);
        }
        for offset in offsets {
            if let Some(row) = self.dead_letter_at(queue, *offset)?.filter(|row| row.resent.is_none())
                && let Err(rejection) =
                    self.check_fence_of(QueueKey { topic: TopicId(row.from.0), number: row.from.1 })
            {
                return Ok(Some(Outcome::Rejected(rejection)));
            }
        }
        Ok(None)
    }

    pub(super) fn dead_letter_at(
        &self,
        queue: QueueKey,
        offset: u64,
    ) -> Result<Option<DeadLetterRow>, MachineFailure> {
        match self.dead_letters.get(&(queue, offset)) {
            Some(row) => Ok(Some(*row)),
            None => Ok(DeadLetterRow::get(self.progress.tables(), queue.numbers(), offset)?),
        }
    }

    fn resend_one(&mut self, queue: QueueKey, offset: u64) -> Result<ResendResult, MachineFailure> {
        let row = self.dead_letter_at(queue, offset)?;
        let entry = self.queues.entry(self.progress.tables(), queue, offset)?;
        let (Some(row), Some((entry, _))) = (row, entry) else { return Ok(ResendResult::Unknown) };
        let to = QueueKey { topic: TopicId(row.from.0), number: row.from.1 };
        if let Some(result) = handled(&row) {
            return Ok(result);
        }
        if self.topic_is_gone(to.topic).is_some() || self.lite_is_gone(to) {
            return Ok(ResendResult::TopicGone);
        }
        if self.is_compacted(to.topic)? {
            return Ok(ResendResult::Compacted);
        }
        let at = self.append_pinned(to, entry);
        let resent =
            Resent { handling: Handling::Resent, offset: at, resent_ms: self.progress.log_time_ms() };
        self.dead_letters.insert((queue, offset), DeadLetterRow { resent: Some(resent), ..row });
        Ok(ResendResult::Resent { queue: to, offset: QueueOffset(at) })
    }

    /// Up to `max` dead letters of a queue, from an offset on, with the locations of their records.
    ///
    /// # Errors
    /// The tables cannot be read, or are damaged.
    pub fn dead_letters(
        &self,
        queue: QueueKey,
        from: u64,
        max: usize,
    ) -> Result<Vec<FoundDeadLetter>, MachineFailure> {
        self.view(queue, from).dead_letters(from, max)
    }

    /// See [`crate::command::Command::NoteResent`].
    pub(crate) fn note_resent(&mut self, copy: &ResentCopy) -> Result<Outcome, MachineFailure> {
        let ResentCopy { letter: (queue, offset), to: (to, at), attempts } = *copy;
        if offset >= self.queues.bounds(queue).0
            && self.dead_letter_at(queue, offset)?.is_none()
            && let Some((_, stored_ms)) = self.queues.entry(self.progress.tables(), queue, offset)?
        {
            let resent = Some(Resent {
                handling: Handling::Resent,
                offset: at,
                resent_ms: self.progress.log_time_ms(),
            });
            let row = DeadLetterRow {
                from: to.numbers(),
                from_offset: at,
                attempts,
                resent,
                ..row_of_copy(queue, offset, stored_ms)
            };
            self.dead_letters.insert((queue, offset), row);
        }
        Ok(Outcome::Done)
    }
}

impl<T: TableStore> QueueView<T> {
    /// As [`Machine::dead_letters`]. The list ends early if retention deletes some of them meanwhile.
    ///
    /// # Errors
    /// The tables cannot be read, or are damaged.
    pub fn dead_letters(&self, from: u64, max: usize) -> Result<Vec<FoundDeadLetter>, MachineFailure> {
        let mut places = Vec::new();
        let _trimmed = self.walk(from, |place, _| {
            if places.len() == max {
                return ControlFlow::Break(());
            }
            places.push(place);
            ControlFlow::Continue(())
        })?;
        let found = places.into_iter().map(|place| {
            let row = DeadLetterRow::get(&self.tables, self.queue.numbers(), place.offset)?;
            let row = row.unwrap_or_else(|| row_of_copy(self.queue, place.offset, place.stored_ms));
            Ok((row, Some((place.position, place.length))))
        });
        found.collect()
    }
}

/// The refusal of a command for too many dead letters.
pub(super) fn too_many(offsets: &[u64]) -> Option<Outcome> {
    (offsets.len() > RESEND_MAX).then(|| {
        let why = format!("at most {RESEND_MAX} dead letters are sent again at once, not {}", offsets.len());
        Outcome::Rejected(Rejection::Invalid(why.into()))
    })
}

/// The result for a dead letter that was sent again or discarded before.
pub(super) fn handled(row: &DeadLetterRow) -> Option<ResendResult> {
    let queue = QueueKey { topic: TopicId(row.from.0), number: row.from.1 };
    row.resent.map(|resent| match resent.handling {
        Handling::Discarded => ResendResult::Discarded,
        Handling::Resent | Handling::Retried => {
            ResendResult::Already { queue, offset: QueueOffset(resent.offset) }
        }
    })
}

/// A copy is its own origin: see [`crate::request::DeadLetter::is_copy`].
pub(super) fn row_of_copy(queue: QueueKey, offset: u64, dead_lettered_ms: u64) -> DeadLetterRow {
    let queue = queue.numbers();
    DeadLetterRow {
        queue,
        offset,
        consumer: 0,
        from: queue,
        from_offset: offset,
        attempts: 0,
        dead_lettered_ms,
        resent: None,
    }
}
