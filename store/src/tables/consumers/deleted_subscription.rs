//! The newest lease of a consumer group in a topic whose subscription was deleted.
//!
//! ```text
//! key: 6d | u32 consumer | u32 topic   (big endian)
//! value: varint last lease | varint deleted ms | u8 1 if it has leased; zeros at the end are left out
//! ```
//! The cursors are deleted, but lease numbers continue after this one: an old receipt must never fit a new lease.

use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// The newest lease of a deleted subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletedSubscriptionRow {
    /// The consumer group's number.
    pub consumer: u32,
    /// The topic's number.
    pub topic: u32,
    /// No queue of the topic uses a lease number up to this one again.
    pub last_lease: u64,
    /// The first log time at which a commit counts as later than the deletion. It is 0 below feature level 12.
    pub deleted_ms: u64,
    /// Whether the last read of some queue was a receive. It is `false` below feature level 12.
    pub has_leased: bool,
}

impl DeletedSubscriptionRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::with_capacity(10);
        put_varint(&mut value, self.last_lease);
        if self.deleted_ms != 0 || self.has_leased {
            put_varint(&mut value, self.deleted_ms);
        }
        value.extend(self.has_leased.then_some(1));
        batch.put(&key(self.consumer, self.topic), &value);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<DeletedSubscriptionRow> {
        let mut reader = Reader::new(value);
        let row = DeletedSubscriptionRow {
            consumer: key_u32(key, 1)?,
            topic: key_u32(key, 5)?,
            last_lease: reader.varint()?,
            deleted_ms: if reader.is_empty() { 0 } else { reader.varint()? },
            has_leased: !reader.is_empty() && reader.u8()? != 0,
        };
        (key.len() == 9 && reader.is_empty()).then_some(row)
    }

    /// Removes the row.
    pub fn delete(consumer: u32, topic: u32, batch: &mut Batch) {
        batch.delete(&key(consumer, topic));
    }
}

fn key(consumer: u32, topic: u32) -> Vec<u8> {
    let mut key = vec![RowKind::DeletedSubscription as u8];
    key.extend_from_slice(&consumer.to_be_bytes());
    key.extend_from_slice(&topic.to_be_bytes());
    key
}
