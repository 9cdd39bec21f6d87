//! Finds a timer by the key that its producer gave it. The row is deleted with its timer.
//!
//! ```text
//! key: 6b | u32 topic | u128 hash of the timer key       (big endian)
//! value: varint due_ms | varint number
//! ```

use super::timer::TimerKey;
use crate::coding::{Reader, put_varint};
use crate::tables::{Batch, RowKind, TableError, TableStore};

/// A timer key in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyedTimer {
    /// The topic.
    pub topic: u32,
    /// The hash of the timer key.
    pub hash: u128,
}

impl KeyedTimer {
    /// Gives the key to a timer.
    pub fn put(self, timer: TimerKey, batch: &mut Batch) {
        let mut value = Vec::with_capacity(16);
        put_varint(&mut value, timer.due_ms);
        put_varint(&mut value, timer.number);
        batch.put(&self.key(), &value);
    }

    /// The timer that has the key.
    ///
    /// # Errors
    /// The disk fails, or the row is damaged.
    pub fn get(self, tables: &impl TableStore) -> Result<Option<TimerKey>, TableError> {
        let Some(value) = tables.get(&self.key())? else { return Ok(None) };
        let mut reader = Reader::new(&value);
        let timer = reader.varint().zip(reader.varint()).map(|(due_ms, number)| TimerKey { due_ms, number });
        timer.map(Some).ok_or_else(|| RowKind::KeyedTimer.malformed(&self.key()))
    }

    /// Removes the row.
    pub fn delete(self, batch: &mut Batch) {
        batch.delete(&self.key());
    }

    fn key(self) -> [u8; 21] {
        let mut key = [RowKind::KeyedTimer as u8; 21];
        key[1..5].copy_from_slice(&self.topic.to_be_bytes());
        key[5..].copy_from_slice(&self.hash.to_be_bytes());
        key
    }
}
