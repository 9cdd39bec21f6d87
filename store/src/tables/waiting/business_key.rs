//! The value by which a topic deduplicates a message. It ends a row or the options of a command, or is absent.
//!
//! ```text
//! u128 hash | varint window_ms | varint life_ms | varint expired_ms
//! ```
//! Of the last two, those at the end that are 0 are left out.

use crate::coding::{Reader, put_varint};

/// The value of the property that a topic's settings name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusinessKey {
    /// The hash of the property's name and value.
    pub hash: u128,
    /// An earlier message with this key counts for this long, in milliseconds.
    pub window_ms: u64,
    /// Once it is in its queue, it also counts for less than this many milliseconds. 0: only the window applies.
    pub life_ms: u64,
    /// It does not count if it entered its queue at this log time or earlier. 0: no such time.
    pub expired_ms: u64,
}

impl BusinessKey {
    /// A key for which only the window applies.
    pub fn within(hash: u128, window_ms: u64) -> BusinessKey {
        BusinessKey { hash, window_ms, life_ms: 0, expired_ms: 0 }
    }

    /// Appends the key, if there is one.
    pub fn put(key: Option<BusinessKey>, out: &mut Vec<u8>) {
        if let Some(BusinessKey { hash, window_ms, life_ms, expired_ms }) = key {
            out.extend_from_slice(&hash.to_le_bytes());
            put_varint(out, window_ms);
            if life_ms != 0 || expired_ms != 0 {
                put_varint(out, life_ms);
            }
            if expired_ms != 0 {
                put_varint(out, expired_ms);
            }
        }
    }

    /// Reads a key if bytes are left. The outer `None`: they are malformed.
    pub fn read(reader: &mut Reader<'_>) -> Option<Option<BusinessKey>> {
        if reader.is_empty() {
            return Some(None);
        }
        let (hash, window_ms) = (reader.u128()?, reader.varint()?);
        let mut optional = || match reader.is_empty() {
            true => Some(0),
            // A key has one encoding.
            false => reader.varint().filter(|ms| *ms != 0 || !reader.is_empty()),
        };
        Some(Some(BusinessKey { hash, window_ms, life_ms: optional()?, expired_ms: optional()? }))
    }
}
