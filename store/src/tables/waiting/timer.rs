//! Timers: delayed messages before their due time, in the order of that time.
//!
//! ```text
//! key: 60 | u64 due_ms | u64 number                      (big endian)
//! value: [`super::pending`] | [`super::business_key`], or u128 hash of the timer key | u8 0
//! ```
//! The number is the log position where the message was first stored. It identifies the timer as long as the timer
//! exists, even if its record is relocated.

use super::business_key::BusinessKey;
use super::pending::Pending;
use crate::coding::Reader;
use crate::tables::row_kind::key_u64;
use crate::tables::{Batch, RowKind};

/// Identifies a timer: its due time in milliseconds since 1970, and its number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimerKey {
    /// The due time.
    pub due_ms: u64,
    /// The log position where the message was first stored.
    pub number: u64,
}

impl TimerKey {
    /// The key of the row.
    pub fn bytes(self) -> [u8; 17] {
        let mut key = [RowKind::Timer as u8; 17];
        key[1..9].copy_from_slice(&self.due_ms.to_be_bytes());
        key[9..].copy_from_slice(&self.number.to_be_bytes());
        key
    }

    /// Removes the row.
    pub fn delete(self, batch: &mut Batch) {
        batch.delete(&self.bytes());
    }
}

/// A timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimerRow {
    /// The due time and the number of the timer.
    pub key: TimerKey,
    /// The message.
    pub message: Pending,
    /// A recall frees it for other messages.
    pub business_key: Option<BusinessKey>,
    /// The hash of its timer key, 0 for none: see [`super::keyed_timer`]. A message with a timer key has no business key.
    pub timer_key: u128,
}

impl TimerRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::with_capacity(64);
        self.message.put(&mut value);
        // No business key has a window of 0.
        let timer_key = (self.timer_key != 0).then_some(BusinessKey::within(self.timer_key, 0));
        BusinessKey::put(timer_key.or(self.business_key), &mut value);
        batch.put(&self.key.bytes(), &value);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<TimerRow> {
        let key = TimerKey { due_ms: key_u64(key, 1)?, number: key_u64(key, 9)? };
        let mut reader = Reader::new(value);
        let message = Pending::read(&mut reader)?;
        let (business_key, timer_key) = match BusinessKey::read(&mut reader)? {
            Some(BusinessKey { hash, window_ms: 0, .. }) => (None, hash),
            business_key => (business_key, 0),
        };
        reader.is_empty().then_some(TimerRow { key, message, business_key, timer_key })
    }
}

#[cfg(test)]
mod tests {
    use super::{BusinessKey, TimerKey, TimerRow};
    use crate::position::LogPosition;
    use crate::tables::queues::consume_queue::Entry;
    use crate::tables::waiting::pending::Pending;
    use crate::tables::{Batch, Operation};

    #[test]
    fn a_row_survives_its_encoding_and_sorts_by_due_time() {
        let entry = Entry {
            position: LogPosition(1 << 50),
            length: 300,
            tag_hash: 5,
            order_hash: 0,
            is_pinned: false,
        };
        let key = TimerKey { due_ms: 7, number: 9 };
        let row = TimerRow {
            key,
            message: Pending { queue: (1, 200), entry, id: 1 << 127 },
            business_key: None,
            timer_key: 0,
        };
        let keyed = |life_ms, expired_ms| TimerRow {
            business_key: Some(BusinessKey { hash: 3, window_ms: 2, life_ms, expired_ms }),
            ..row
        };
        for row in [row, keyed(1, 0), keyed(0, 4), keyed(1, 4), TimerRow { timer_key: 3, ..row }] {
            let mut batch = Batch::default();
            row.put(&mut batch);
            let Some(Operation::Put(bytes, value)) = batch.operations().next() else { panic!("no put") };
            assert_eq!(TimerRow::read(bytes, value), Some(row));
        }
        assert!(key.bytes() < TimerKey { due_ms: 256, number: 0 }.bytes());
    }
}
