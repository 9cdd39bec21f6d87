//! The reasons that workers give for failed attempts. No decision depends on them.
//!
//! They are deleted with their message, so an acknowledgement has no work with them. A dead letter gets a copy, because it outlives
//! its original.

use std::collections::{BTreeMap, BTreeSet};

use store::tables::TableStore;
use store::tables::consumers::failures::{FailuresKey, FailuresRow, StoredFailure};

use super::cursor::CursorKey;
use crate::limits::{FAILURES_ANSWER_BYTES_MAX, FAILURES_MAX};
use crate::names::{ConsumerGroupId, QueueKey};
use crate::query::{Failure, FailuresOf};
use crate::{Machine, MachineFailure};

/// Rows that the current frame has created or changed. The tables do not have them yet.
pub(crate) type Failures = BTreeMap<FailuresKey, FailuresRow>;

fn key_of(queue: QueueKey, offset: u64, consumer: Option<ConsumerGroupId>) -> FailuresKey {
    FailuresKey { queue: queue.numbers(), offset, consumer: consumer.map_or(0, |consumer| consumer.0) }
}

impl<T: TableStore> Machine<T> {
    /// Notes why an attempt has failed. An empty reason is none.
    pub(super) fn note_failure(
        &mut self,
        cursor: CursorKey,
        offset: u64,
        attempt: u16,
        reason: String,
    ) -> Result<(), MachineFailure> {
        if reason.is_empty() {
            return Ok(());
        }
        let key = key_of(cursor.queue, offset, Some(cursor.consumer));
        let mut row = self.open_failures(key)?.unwrap_or_default();
        if row.failures.len() >= FAILURES_MAX {
            row.failures.remove(0);
        }
        row.failures.push(StoredFailure { attempt, at_ms: self.progress.log_time_ms(), reason });
        self.failures.insert(key, row);
        Ok(())
    }

    /// Gives a new dead letter the failures of its original. If it is retried and fails again, the next one gets only the new ones.
    pub(super) fn pass_on_failures(
        &mut self,
        (cursor, offset): (CursorKey, u64),
        (dead_letters, at): (QueueKey, u64),
    ) -> Result<(), MachineFailure> {
        let key = key_of(cursor.queue, offset, Some(cursor.consumer));
        if let Some(row) = self.open_failures(key)? {
            self.failures.insert(key, FailuresRow { is_closed: true, ..row.clone() });
            self.failures.insert(key_of(dead_letters, at, None), row);
        }
        Ok(())
    }

    fn open_failures(&self, key: FailuresKey) -> Result<Option<FailuresRow>, MachineFailure> {
        let row = match self.failures.get(&key) {
            Some(row) => Some(row.clone()),
            None => FailuresRow::get(self.progress.tables(), key)?,
        };
        Ok(row.filter(|row| !row.is_closed))
    }

    /// Deletes the failures before `first`, except those of retained messages. A later trim deletes those that are released by then.
    pub(crate) fn trim_failures(&mut self, queue: QueueKey, first: u64) -> Result<(), MachineFailure> {
        let (retained, queue) = (self.queues.retained.get(&queue), queue.numbers());
        let is_gone = |key: &FailuresKey| {
            key.queue == queue
                && key.offset < first
                && !retained.is_some_and(|it| it.contains_key(&key.offset))
        };
        self.failures.retain(|key, _| !is_gone(key));
        let (tables, batch) = (self.progress.durability.tables(), &mut self.progress.batch);
        let oldest = retained.and_then(|it| it.keys().next()).map_or(first, |oldest| first.min(*oldest));
        FailuresRow::delete_before(tables, queue, oldest, batch)?;
        if oldest < first {
            let among_retained = FailuresKey::between(tables, queue, oldest..first)?;
            among_retained.into_iter().filter(is_gone).for_each(|key| key.delete(batch));
        }
        Ok(())
    }

    /// Deletes the failures of messages that compaction has removed.
    pub(crate) fn delete_failures(
        &mut self,
        queue: QueueKey,
        offsets: &BTreeSet<u64>,
    ) -> Result<(), MachineFailure> {
        let Some((first, last)) = offsets.first().zip(offsets.last()) else { return Ok(()) };
        let is_gone = |key: &FailuresKey| key.queue == queue.numbers() && offsets.contains(&key.offset);
        self.failures.retain(|key, _| !is_gone(key));
        let stored = FailuresKey::between(self.progress.tables(), queue.numbers(), *first..last + 1)?;
        stored.into_iter().filter(is_gone).for_each(|key| key.delete(self.progress.batch()));
        Ok(())
    }

    /// See [`crate::query::Answer::Failures`].
    ///
    /// # Errors
    /// The tables cannot be read, or are damaged.
    pub fn failures(&self, messages: &[FailuresOf]) -> Result<Vec<Vec<Failure>>, MachineFailure> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        for FailuresOf { queue, offset, consumer } in messages {
            let row = FailuresRow::get(self.progress.tables(), key_of(*queue, *offset, *consumer))?;
            let stored = row.unwrap_or_default().failures;
            bytes += stored.iter().map(|failure| size_of::<Failure>() + failure.reason.len()).sum::<usize>();
            let failure = |StoredFailure { attempt, at_ms, reason }| Failure { attempt, at_ms, reason };
            found.push(stored.into_iter().map(failure).collect());
            if bytes >= FAILURES_ANSWER_BYTES_MAX {
                break;
            }
        }
        Ok(found)
    }
}
