//! Half messages: the messages of open transactions.
//!
//! ```text
//! key: 63 | u64 number                                   (big endian)
//! value: the message (see [`super::pending`]) | varint stored_ms | varint next check_ms | varint checks | [`super::business_key`]
//! ```
//! The number is the log position at which the message was first stored; see [`super::timer`].

use super::business_key::BusinessKey;
use super::pending::Pending;
use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u64;
use crate::tables::{Batch, RowKind};

/// A half message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HalfRow {
    /// The number of the transaction.
    pub number: u64,
    /// The message.
    pub message: Pending,
    /// When the message was stored, in milliseconds since 1970.
    pub stored_ms: u64,
    /// When the next transaction check is due, in log time, in milliseconds since 1970.
    pub next_check_ms: u64,
    /// The number of transaction checks so far.
    pub checks: u32,
    /// Decides at the commit whether the message is a repeat.
    pub business_key: Option<BusinessKey>,
}

impl HalfRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::with_capacity(80);
        self.message.put(&mut value);
        put_varint(&mut value, self.stored_ms);
        put_varint(&mut value, self.next_check_ms);
        put_varint(&mut value, u64::from(self.checks));
        BusinessKey::put(self.business_key, &mut value);
        batch.put(&half_key(self.number), &value);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<HalfRow> {
        let mut reader = Reader::new(value);
        Some(HalfRow {
            number: key_u64(key, 1)?,
            message: Pending::read(&mut reader)?,
            stored_ms: reader.varint()?,
            next_check_ms: reader.varint()?,
            checks: reader.varint32()?,
            business_key: BusinessKey::read(&mut reader)?,
        })
    }

    /// Removes the row.
    pub fn delete(number: u64, batch: &mut Batch) {
        batch.delete(&half_key(number));
    }
}

fn half_key(number: u64) -> [u8; 9] {
    let mut key = [RowKind::Half as u8; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::HalfRow;
    use crate::position::LogPosition;
    use crate::tables::queues::consume_queue::Entry;
    use crate::tables::waiting::pending::Pending;
    use crate::tables::{Batch, Operation};

    #[test]
    fn a_row_survives_its_encoding() {
        let entry =
            Entry { position: LogPosition(4096), length: 300, tag_hash: 5, order_hash: 0, is_pinned: false };
        let message = Pending { queue: (1, 2), entry, id: 3 };
        let row = HalfRow {
            number: 4096,
            message,
            stored_ms: 1 << 40,
            next_check_ms: 1 << 41,
            checks: 3,
            business_key: None,
        };
        let mut batch = Batch::default();
        row.put(&mut batch);
        let Some(Operation::Put(key, value)) = batch.operations().next() else { panic!("no put") };
        assert_eq!(HalfRow::read(key, value), Some(row));
    }
}
