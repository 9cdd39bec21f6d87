//! The value by which a topic deduplicates a message. It ends a row or the options of a command, or is absent.
//!
//! ```text
//! u128 hash | varint window_ms
//! ```

use crate::coding::{Reader, put_varint};

/// The value of the property that a topic's settings name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusinessKey {
    /// The hash of the property's name and value.
    pub hash: u128,
    /// An earlier message with this key counts for this long, in milliseconds.
    pub window_ms: u64,
}

impl BusinessKey {
    /// Appends the key, if there is one.
    pub fn put(key: Option<BusinessKey>, out: &mut Vec<u8>) {
        if let Some(BusinessKey { hash, window_ms }) = key {
            out.extend_from_slice(&hash.to_le_bytes());
            put_varint(out, window_ms);
        }
    }

    /// Reads a key if bytes are left. The outer `None`: they are malformed.
    pub fn read(reader: &mut Reader<'_>) -> Option<Option<BusinessKey>> {
        match reader.is_empty() {
            true => Some(None),
            false => Some(Some(BusinessKey { hash: reader.u128()?, window_ms: reader.varint()? })),
        }
    }
}
