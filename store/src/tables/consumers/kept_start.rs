//! The start of a subscriber in a queue where it has no cursor. The backlog counts the messages from there on.
//!
//! ```text
//! key: 6f | u32 topic | u32 queue | u32 consumer   (big endian)
//! value: varint start ms | varint offset
//! ```

use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// The start of a subscriber without a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptStartRow {
    /// The topic's number, and the queue's.
    pub queue: (u32, u32),
    /// The consumer group's number.
    pub consumer: u32,
    /// The start of the subscription, in milliseconds since 1970.
    pub start_ms: u64,
    /// The first offset from that time on.
    pub offset: u64,
}

impl KeptStartRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::with_capacity(20);
        put_varint(&mut value, self.start_ms);
        put_varint(&mut value, self.offset);
        batch.put(&self.key(), &value);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<KeptStartRow> {
        let mut reader = Reader::new(value);
        let row = KeptStartRow {
            queue: (key_u32(key, 1)?, key_u32(key, 5)?),
            consumer: key_u32(key, 9)?,
            start_ms: reader.varint()?,
            offset: reader.varint()?,
        };
        (key.len() == 13 && reader.is_empty()).then_some(row)
    }

    /// Removes the row.
    pub fn delete(&self, batch: &mut Batch) {
        batch.delete(&self.key());
    }

    fn key(&self) -> Vec<u8> {
        let mut key = vec![RowKind::KeptStart as u8];
        for number in [self.queue.0, self.queue.1, self.consumer] {
            key.extend_from_slice(&number.to_be_bytes());
        }
        key
    }
}
