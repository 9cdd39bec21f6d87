//! Why the attempts of a message have failed. Only messages whose worker gave a reason have a row.
//!
//! ```text
//! key: 6e | u32 topic | u32 queue | u64 offset | u32 consumer, or 0 for the past of a dead letter       (big endian)
//! value: u8 1 if the message became a dead letter after them | up to the end: varint attempt | varint ms | the reason (a string)
//! ```

use std::ops::{ControlFlow, Range};

use crate::coding::{Reader, put_bytes, put_varint};
use crate::tables::queues::consume_queue::{QueueNumbers, delete_topic_rows, offset_key};
use crate::tables::row_kind::{key_u32, key_u64};
use crate::tables::{Batch, RowKind, TableError, TableStore};

/// A message, and the consumer group in which it has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FailuresKey {
    /// The queue of the message.
    pub queue: QueueNumbers,
    /// Its offset there.
    pub offset: u64,
    /// The consumer group. 0: the message is a dead letter, and these failures made it one.
    pub consumer: u32,
}

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFailure {
    /// The number of the attempt.
    pub attempt: u16,
    /// The log time of the failure, in milliseconds since 1970.
    pub at_ms: u64,
    /// The worker's text.
    pub reason: String,
}

/// The failures of a message, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailuresRow {
    /// Whether a dead letter has a copy of them.
    pub is_closed: bool,
    /// The failures.
    pub failures: Vec<StoredFailure>,
}

impl FailuresKey {
    /// Decodes a key; `None` if it is malformed.
    pub fn read(key: &[u8]) -> Option<FailuresKey> {
        let queue = (key_u32(key, 1)?, key_u32(key, 5)?);
        Some(FailuresKey { queue, offset: key_u64(key, 9)?, consumer: key_u32(key, 17)? })
    }

    /// Removes the row.
    pub fn delete(self, batch: &mut Batch) {
        batch.delete(&self.bytes());
    }

    /// The keys of the rows for some offsets of a queue.
    ///
    /// # Errors
    /// The disk fails.
    pub fn between(
        tables: &impl TableStore,
        queue: QueueNumbers,
        offsets: Range<u64>,
    ) -> Result<Vec<FailuresKey>, TableError> {
        let mut keys = Vec::new();
        tables.scan(
            &first_of(queue, offsets.start),
            Some(&first_of(queue, offsets.end)),
            &mut |key, _| {
                keys.extend(FailuresKey::read(key));
                ControlFlow::Continue(())
            },
        )?;
        Ok(keys)
    }

    fn bytes(self) -> Vec<u8> {
        [&first_of(self.queue, self.offset)[..], &self.consumer.to_be_bytes()].concat()
    }
}

impl FailuresRow {
    /// Writes the row.
    pub fn put(&self, key: FailuresKey, batch: &mut Batch) {
        batch.put_with(&key.bytes(), |value| {
            value.push(u8::from(self.is_closed));
            for failure in &self.failures {
                put_varint(value, u64::from(failure.attempt));
                put_varint(value, failure.at_ms);
                put_bytes(value, failure.reason.as_bytes());
            }
        });
    }

    /// Decodes a value; `None` if it is malformed.
    pub fn read(value: &[u8]) -> Option<FailuresRow> {
        let mut reader = Reader::new(value);
        let mut row = FailuresRow { is_closed: reader.u8()? != 0, failures: Vec::new() };
        while !reader.is_empty() {
            row.failures.push(StoredFailure {
                attempt: reader.varint()?.try_into().ok()?,
                at_ms: reader.varint()?,
                reason: str::from_utf8(reader.bytes()?).ok()?.to_owned(),
            });
        }
        Some(row)
    }

    /// The row of one message.
    ///
    /// # Errors
    /// The disk fails, or the row is damaged.
    pub fn get(tables: &impl TableStore, key: FailuresKey) -> Result<Option<FailuresRow>, TableError> {
        let key = key.bytes();
        let Some(value) = tables.get(&key)? else { return Ok(None) };
        FailuresRow::read(&value).map(Some).ok_or_else(|| RowKind::Failures.malformed(&key))
    }

    /// Removes the rows of a queue before an offset, if there are any.
    ///
    /// # Errors
    /// The disk fails.
    pub fn delete_before(
        tables: &impl TableStore,
        queue: QueueNumbers,
        first: u64,
        batch: &mut Batch,
    ) -> Result<(), TableError> {
        let (from, end) = (first_of(queue, 0), first_of(queue, first));
        if first > 0 && tables.last(&from, &end)?.is_some() {
            batch.delete_range(&from, &end);
        }
        Ok(())
    }

    /// Removes the rows of a topic.
    pub fn delete_topic(topic: u32, batch: &mut Batch) {
        delete_topic_rows(RowKind::Failures, topic, batch);
    }
}

/// Sorts before the keys of a message, and is none of them.
fn first_of(queue: QueueNumbers, offset: u64) -> [u8; 17] {
    offset_key(RowKind::Failures, queue, offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::Operation;

    #[test]
    fn the_bytes_are_part_of_the_format() {
        let key = FailuresKey { queue: (9, 1), offset: 3, consumer: 7 };
        let failure = StoredFailure { attempt: 2, at_ms: 5, reason: "no".to_owned() };
        let row = FailuresRow { is_closed: true, failures: vec![failure] };
        let mut batch = Batch::default();
        row.put(key, &mut batch);
        let Some(Operation::Put(bytes, value)) = batch.operations().next() else { panic!("no put") };
        assert_eq!(bytes, [0x6e, 0, 0, 0, 9, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 7]);
        assert_eq!(value, [1, 2, 5, 2, b'n', b'o']);
        assert_eq!((FailuresKey::read(bytes), FailuresRow::read(value)), (Some(key), Some(row)));
        assert_eq!(FailuresRow::read(&value[..5]), None);
    }
}
