//! Cursors: the progress of a consumer group in a queue.
//!
//! ```text
//! key: 20 | u32 consumer | u32 topic | u32 queue         (big endian)
//! value: varint next | varint last lease | u8 last read: 0 unknown, 1 a pull, 2 a receive after a pull, 3 a receive
//!        | varint moved ms | varint advanced ms | varint committed offset
//! ```
//! The fields from `last read` on need feature level 12. The row ends after the last one that has a value.
//! An offset below `next` is acknowledged if no [`super::lease`] row has an entry for it.

use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// The numbers that identify a cursor: of the consumer group, the topic and the queue.
pub type CursorNumbers = (u32, u32, u32);

/// A consumer group's cursor in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorRow {
    /// The numbers of the cursor.
    pub cursor: CursorNumbers,
    /// The first offset that was never delivered or skipped.
    pub next: u64,
    /// The newest lease. Leases are numbered from 1.
    pub last_lease: u64,
    /// Needs feature level 12.
    pub last_read: Option<Read>,
    /// Whether it is pulled, or was so before the present leases.
    pub was_pulled: bool,
    /// It is kept from the first commit or reset at feature level 12 on.
    pub changes: Option<LastChanges>,
}

/// How a consumer group reads a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// By offset: the client keeps its own place, and commits it.
    Pull,
    /// With leases, as a pop does, too.
    Receive,
}

/// The last changes of a cursor, which a late or repeated commit must not undo. Each time is the first log time at which a commit
/// counts as later than the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastChanges {
    /// A reset, or a commit that moved back.
    pub moved_ms: u64,
    /// A lease, an acknowledgement, or another commit.
    pub advanced_ms: u64,
    /// The offset of the last commit, unless a reset has followed it.
    pub committed: Option<u64>,
}

impl CursorRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        batch.put_with(&cursor_key(RowKind::Cursor, self.cursor), |value| {
            put_varint(value, self.next);
            put_varint(value, self.last_lease);
            value.extend(match self.last_read {
                None => self.changes.map(|_| 0),
                Some(Read::Pull) => Some(1),
                Some(Read::Receive) => Some(if self.was_pulled { 2 } else { 3 }),
            });
            if let Some(changes) = self.changes {
                put_varint(value, changes.moved_ms);
                put_varint(value, changes.advanced_ms);
                if let Some(offset) = changes.committed {
                    put_varint(value, offset);
                }
            }
        });
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<CursorRow> {
        let mut reader = Reader::new(value);
        let next = reader.varint()?;
        let last_lease = reader.varint()?;
        let (last_read, was_pulled) = match reader.u8().unwrap_or(0) {
            0 => (None, false),
            1 => (Some(Read::Pull), true),
            2 => (Some(Read::Receive), true),
            3 => (Some(Read::Receive), false),
            _ => return None,
        };
        let changes = match reader.varint() {
            Some(moved_ms) => {
                Some(LastChanges { moved_ms, advanced_ms: reader.varint()?, committed: reader.varint() })
            }
            None => None,
        };
        Some(CursorRow { cursor: cursor_numbers(key)?, next, last_lease, last_read, was_pulled, changes })
    }

    /// Removes the row.
    pub fn delete(cursor: CursorNumbers, batch: &mut Batch) {
        batch.delete(&cursor_key(RowKind::Cursor, cursor));
    }
}

pub(super) fn cursor_key(kind: RowKind, cursor: CursorNumbers) -> [u8; 13] {
    let mut key = [kind as u8; 13];
    key[1..5].copy_from_slice(&cursor.0.to_be_bytes());
    key[5..9].copy_from_slice(&cursor.1.to_be_bytes());
    key[9..].copy_from_slice(&cursor.2.to_be_bytes());
    key
}

pub(super) fn cursor_numbers(key: &[u8]) -> Option<CursorNumbers> {
    Some((key_u32(key, 1)?, key_u32(key, 5)?, key_u32(key, 9)?))
}
