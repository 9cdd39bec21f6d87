//! Topics whose type has changed to or from lite, or is changing.
//!
//! ```text
//! key:   72 | u32 topic   (big endian)
//! value: varint revision of the topic | u8 lite | u8 closed
//! ```

use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u32;
use crate::tables::{Batch, RowKind};

/// The messages that a topic takes in one broker group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypeFenceRow {
    /// The topic's number.
    pub topic: u32,
    /// A revision of the topic in the catalog.
    pub revision: u64,
    /// Whether the topic has the type lite at that revision.
    pub is_lite: bool,
    /// Whether it takes no message at all. Otherwise it takes those of its type.
    pub is_closed: bool,
}

impl TypeFenceRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::new();
        put_varint(&mut value, self.revision);
        value.extend([self.is_lite, self.is_closed].map(u8::from));
        batch.put(&key(self.topic), &value);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<TypeFenceRow> {
        let mut reader = Reader::new(value);
        let topic = key_u32(key, 1)?;
        let revision = reader.varint()?;
        match (key.len(), reader.rest()) {
            (5, [lite @ (0 | 1), closed @ (0 | 1)]) => {
                Some(TypeFenceRow { topic, revision, is_lite: *lite == 1, is_closed: *closed == 1 })
            }
            _ => None,
        }
    }

    /// Removes the row.
    pub fn delete(topic: u32, batch: &mut Batch) {
        batch.delete(&key(topic));
    }
}

fn key(topic: u32) -> Vec<u8> {
    [&[RowKind::TypeFence as u8], &topic.to_be_bytes()[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::{MemoryTables, TableStore};

    #[test]
    fn rows_are_read_back_byte_for_byte() {
        let row = TypeFenceRow { topic: 7, revision: 300, is_lite: true, is_closed: false };
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        row.put(&mut batch);
        tables.write(&batch).unwrap();
        let (key, value) = tables.last(&[0x72], &[0x73]).unwrap().unwrap();
        assert_eq!((&key[..], &value[..]), (&[0x72, 0, 0, 0, 7][..], &[0xac, 2, 1, 0][..]));
        assert_eq!(TypeFenceRow::read(&key, &value), Some(row));
        assert_eq!(TypeFenceRow::read(&key, &[1, 2, 0]), None);
    }
}
