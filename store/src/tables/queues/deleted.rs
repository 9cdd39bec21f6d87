//! Deleted topics and consumer groups. Their numbers are never used again. So a late command for a deleted one cannot
//! be mistaken for the first command for a new one.
//!
//! ```text
//! key: 40 | u8 kind: 0 topic, 1 consumer group | u32 number        (big endian)
//! value: u64 turn: its number among the deletions, from 1 on (big endian). Empty: 0, below feature level 12
//! ```

use crate::tables::row_kind::{key_u32, key_u64};
use crate::tables::{Batch, RowKind};

/// A deleted topic or consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deleted {
    /// A topic.
    Topic(u32),
    /// A consumer group.
    Consumer(u32),
}

impl Deleted {
    /// Writes the row.
    pub fn put(self, turn: u64, batch: &mut Batch) {
        let value = turn.to_be_bytes();
        batch.put(&self.key(), if turn == 0 { &[] } else { &value });
    }

    /// Removes the row.
    pub fn delete(self, batch: &mut Batch) {
        batch.delete(&self.key());
    }

    /// Decodes a row, with its turn; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<(Deleted, u64)> {
        let number = key_u32(key, 2)?;
        let turn = if value.is_empty() { 0 } else { key_u64(value, 0)? };
        match key.get(1)? {
            0 => Some((Deleted::Topic(number), turn)),
            1 => Some((Deleted::Consumer(number), turn)),
            _ => None,
        }
    }

    fn key(self) -> [u8; 6] {
        let (what, number) = match self {
            Deleted::Topic(number) => (0, number),
            Deleted::Consumer(number) => (1, number),
        };
        let [a, b, c, d] = number.to_be_bytes();
        [RowKind::Deleted as u8, what, a, b, c, d]
    }
}
