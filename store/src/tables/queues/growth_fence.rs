//! Topics that got more queues, so that a repeated send can be in another broker group than its first attempt.
//!
//! ```text
//! key:   73 | u32 topic   (big endian)
//! value: varint queues | varint until ms
//! ```

use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// A broker group refuses the messages of a topic that were routed among too few queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrowthFenceRow {
    /// The topic's number.
    pub topic: u32,
    /// The sender of a message must know at least this many queues.
    pub queues: u32,
    /// The end of the fence, in log time, in milliseconds since 1970.
    pub until_ms: u64,
}

impl GrowthFenceRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::new();
        put_varint(&mut value, u64::from(self.queues));
        put_varint(&mut value, self.until_ms);
        batch.put(&key(self.topic), &value);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<GrowthFenceRow> {
        let mut reader = Reader::new(value);
        let (topic, queues, until_ms) = (key_u32(key, 1)?, reader.varint32()?, reader.varint()?);
        (key.len() == 5 && reader.is_empty()).then_some(GrowthFenceRow { topic, queues, until_ms })
    }

    /// Removes the row.
    pub fn delete(topic: u32, batch: &mut Batch) {
        batch.delete(&key(topic));
    }
}

fn key(topic: u32) -> Vec<u8> {
    [&[RowKind::GrowthFence as u8], &topic.to_be_bytes()[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::{MemoryTables, TableStore};

    #[test]
    fn rows_are_read_back_byte_for_byte() {
        let row = GrowthFenceRow { topic: 7, queues: 4, until_ms: 300 };
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        row.put(&mut batch);
        tables.write(&batch).unwrap();
        let (key, value) = tables.last(&[0x73], &[0x74]).unwrap().unwrap();
        assert_eq!((&key[..], &value[..]), (&[0x73, 0, 0, 0, 7][..], &[4, 0xac, 2][..]));
        assert_eq!(GrowthFenceRow::read(&key, &value), Some(row));
        assert_eq!(GrowthFenceRow::read(&key, &[4]), None);
    }
}
