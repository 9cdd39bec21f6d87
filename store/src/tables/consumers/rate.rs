//! How much of its delivery rate a consumer group has used. Only consumer groups that had a rate have a row.
//!
//! ```text
//! key: 6c | u32 consumer                                 (big endian)
//! value: u64 used_until_ns
//! ```

use crate::coding::Reader;
use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// Each delivery uses up a span of log time. This is the end of the last span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateRow {
    /// The consumer group.
    pub consumer: u32,
    /// In nanoseconds since 1970.
    pub used_until_ns: u64,
}

impl RateRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        batch.put(&key(self.consumer), &self.used_until_ns.to_le_bytes());
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<RateRow> {
        Some(RateRow { consumer: key_u32(key, 1)?, used_until_ns: Reader::new(value).u64()? })
    }

    /// Removes the row of a consumer group.
    pub fn delete(consumer: u32, batch: &mut Batch) {
        batch.delete(&key(consumer));
    }
}

fn key(consumer: u32) -> [u8; 5] {
    let mut key = [RowKind::Rate as u8; 5];
    key[1..].copy_from_slice(&consumer.to_be_bytes());
    key
}
