//! The rows that a copy gets from its source beside messages and cursors.
//!
//! ```text
//! key: 7d | u32 copy | u32 topic | u32 queue         value: varint next offset, due ms, number of a timer (all of the source)
//! key: 7e | u32 consumer | u32 topic | u32 queue     value: varint offset, and the time that it was copied for, if known
//! key: 7f | u32 consumer | u32 topic | u32 queue     value: varint first unacked offset, next offset
//! ```
//! Keys are big endian.

use super::consume_queue::QueueNumbers;
use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// How far the promotion of a copy has taken over a queue of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakenOverRow {
    /// The number of the copy.
    pub copy: u32,
    /// The queue that gets the messages: one of the copy, or one for retries.
    pub queue: QueueNumbers,
    /// The next offset at the source.
    pub next: u64,
    /// The due time and the number of the last timer that was read there.
    pub timer: (u64, u64),
}

impl TakenOverRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        batch.put(
            &key(RowKind::TakenOver, self.copy, self.queue),
            &value(&[self.next, self.timer.0, self.timer.1]),
        );
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<TakenOverRow> {
        let ((copy, queue), mut reader) = (read_key(key)?, Reader::new(value));
        let row =
            TakenOverRow { copy, queue, next: reader.varint()?, timer: (reader.varint()?, reader.varint()?) };
        reader.is_empty().then_some(row)
    }

    /// Removes the row.
    pub fn delete(copy: u32, queue: QueueNumbers, batch: &mut Batch) {
        batch.delete(&key(RowKind::TakenOver, copy, queue));
    }
}

/// Where a consumer group without a cursor starts in a queue of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopiedStartRow {
    /// The number of the consumer group.
    pub consumer: u32,
    /// The queue.
    pub queue: QueueNumbers,
    /// The first offset that the consumer group gets.
    pub offset: u64,
    /// The time of the consumer group's start that the offset was copied for, in milliseconds since 1970. `None`: it is unknown.
    pub for_ms: Option<u64>,
}

impl CopiedStartRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let numbers: Vec<u64> = std::iter::once(self.offset).chain(self.for_ms).collect();
        batch.put(&key(RowKind::CopiedStart, self.consumer, self.queue), &value(&numbers));
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<CopiedStartRow> {
        let ((consumer, queue), mut reader) = (read_key(key)?, Reader::new(value));
        let offset = reader.varint()?;
        let for_ms = if reader.is_empty() { None } else { Some(reader.varint()?) };
        let row = CopiedStartRow { consumer, queue, offset, for_ms };
        reader.is_empty().then_some(row)
    }

    /// Removes the row.
    pub fn delete(consumer: u32, queue: QueueNumbers, batch: &mut Batch) {
        batch.delete(&key(RowKind::CopiedStart, consumer, queue));
    }
}

/// The progress that a cursor in a copy last got from the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopiedProgressRow {
    /// The number of the consumer group.
    pub consumer: u32,
    /// The queue.
    pub queue: QueueNumbers,
    /// All messages before this offset were acknowledged at the source.
    pub acked_below: u64,
    /// The first offset that was unread there.
    pub next: u64,
}

impl CopiedProgressRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        batch.put(
            &key(RowKind::CopiedProgress, self.consumer, self.queue),
            &value(&[self.acked_below, self.next]),
        );
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<CopiedProgressRow> {
        let ((consumer, queue), mut reader) = (read_key(key)?, Reader::new(value));
        let row =
            CopiedProgressRow { consumer, queue, acked_below: reader.varint()?, next: reader.varint()? };
        reader.is_empty().then_some(row)
    }

    /// Removes the row.
    pub fn delete(&self, batch: &mut Batch) {
        batch.delete(&key(RowKind::CopiedProgress, self.consumer, self.queue));
    }
}

fn key(kind: RowKind, owner: u32, (topic, queue): QueueNumbers) -> Vec<u8> {
    [kind as u8].into_iter().chain([owner, topic, queue].into_iter().flat_map(u32::to_be_bytes)).collect()
}

fn read_key(key: &[u8]) -> Option<(u32, QueueNumbers)> {
    Some((key_u32(key, 1)?, (key_u32(key, 5)?, key_u32(key, 9)?)))
}

fn value(numbers: &[u64]) -> Vec<u8> {
    let mut value = Vec::new();
    numbers.iter().for_each(|number| put_varint(&mut value, *number));
    value
}
