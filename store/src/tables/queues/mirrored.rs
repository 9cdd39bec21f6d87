//! Topics that a mirror writes: copies of another cluster's topics.
//!
//! ```text
//! key:   7c | u32 topic   (big endian)
//! value: u8 sealed: 0 the mirror writes the topic, 1 it was promoted
//!
//! key:   7c | u32 topic | u32 queue   (big endian)
//! value: u64 offset   (big endian)
//! ```

use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// A topic that a mirror writes, or wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirroredRow {
    /// The topic's number.
    pub topic: u32,
    /// Whether the topic was promoted: it takes sends, and nothing from the mirror.
    pub is_sealed: bool,
}

impl MirroredRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        batch.put(&key(self.topic), &[u8::from(self.is_sealed)]);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<MirroredRow> {
        let topic = key_u32(key, 1)?;
        match (key.len(), value) {
            (5, [sealed @ (0 | 1)]) => Some(MirroredRow { topic, is_sealed: *sealed == 1 }),
            _ => None,
        }
    }

    /// Removes the row.
    pub fn delete(topic: u32, batch: &mut Batch) {
        batch.delete(&key(topic));
    }
}

/// The messages in a queue of a copy that have expired or were deleted at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LapsedRow {
    /// The numbers of the topic and the queue.
    pub queue: (u32, u32),
    /// They are below this offset.
    pub below: u64,
}

impl LapsedRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        batch.put(&queue_key(self.queue), &self.below.to_be_bytes());
    }

    /// Decodes a row; `None` if it is malformed, or a [`MirroredRow`].
    pub fn read(key: &[u8], value: &[u8]) -> Option<LapsedRow> {
        let (queue, below) =
            ((key_u32(key, 1)?, key_u32(key, 5)?), u64::from_be_bytes(value.try_into().ok()?));
        (key.len() == 9).then_some(LapsedRow { queue, below })
    }

    /// Removes the row.
    pub fn delete(queue: (u32, u32), batch: &mut Batch) {
        batch.delete(&queue_key(queue));
    }
}

fn queue_key((topic, queue): (u32, u32)) -> Vec<u8> {
    [key(topic), queue.to_be_bytes().to_vec()].concat()
}

fn key(topic: u32) -> Vec<u8> {
    [&[RowKind::Mirrored as u8], &topic.to_be_bytes()[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::{MemoryTables, TableStore};

    #[test]
    fn rows_are_read_back_byte_for_byte() {
        for (is_sealed, byte) in [(false, 0), (true, 1)] {
            let row = MirroredRow { topic: 7, is_sealed };
            let (tables, mut batch) = (MemoryTables::new(), Batch::default());
            row.put(&mut batch);
            tables.write(&batch).unwrap();
            let (key, value) = tables.last(&[0x7c], &[0x7c, 0xff]).unwrap().unwrap();
            assert_eq!((&key[..], &value[..]), (&[0x7c, 0, 0, 0, 7][..], &[byte][..]));
            assert_eq!(MirroredRow::read(&key, &value), Some(row));
            assert_eq!((MirroredRow::read(&key, &[2]), MirroredRow::read(&key[..4], &value)), (None, None));
        }
    }

    #[test]
    fn lapsed_offsets_are_read_back_byte_for_byte() {
        let row = LapsedRow { queue: (7, 2), below: 300 };
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        row.put(&mut batch);
        tables.write(&batch).unwrap();
        let (key, value) = tables.last(&[0x7c], &[0x7c, 0xff]).unwrap().unwrap();
        assert_eq!(
            (&key[..], &value[..]),
            (&[0x7c, 0, 0, 0, 7, 0, 0, 0, 2][..], &[0, 0, 0, 0, 0, 0, 1, 44][..])
        );
        assert_eq!((LapsedRow::read(&key, &value), LapsedRow::read(&key[..5], &value)), (Some(row), None));
    }
}
