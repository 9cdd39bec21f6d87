//! The messages of compacted topics by their key. Compaction removes all but the newest message of a key.
//!
//! ```text
//! key: 79 | u32 topic | u32 queue | u128 hash of the message's key | u64 offset     (big endian)
//! value: u8 0 a value | 1 a delete marker | 2 a delete marker, and then
//!          varint ms: since when it is the only message of its key
//! ```
//! A message has its row as long as it is in the queue. So the last row of a key is its newest message, and a key with one
//! row has no older value. Nothing is read to write a row.
//!
//! No key has the hash 0. The row of hash 0 and offset 0 in queue 0 says that the topic is compacted, even if it has no
//! message left.

use std::ops::ControlFlow;

use super::consume_queue::{QueueNumbers, delete_topic_rows};
use crate::coding::{Reader, put_varint};
use crate::tables::row_kind::key_u64;
use crate::tables::{Batch, RowKind, TableError, TableStore};

/// What a message does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// It sets the value.
    Value,
    /// It deletes the key: a delete marker.
    Delete {
        /// Since when it is the only message of its key, in log time, in milliseconds since 1970; `None` if older ones
        /// were there when this was last looked at.
        alone_since_ms: Option<u64>,
    },
}

/// A message of a compacted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedMessage {
    /// The hash of its key.
    pub hash: u128,
    /// Its offset.
    pub offset: u64,
    /// What it does to the key.
    pub change: KeyChange,
}

impl KeyedMessage {
    /// Writes the row.
    pub fn put(&self, queue: QueueNumbers, batch: &mut Batch) {
        let mut value = Vec::with_capacity(8);
        match self.change {
            KeyChange::Value => value.push(0),
            KeyChange::Delete { alone_since_ms: None } => value.push(1),
            KeyChange::Delete { alone_since_ms: Some(since_ms) } => {
                value.push(2);
                put_varint(&mut value, since_ms);
            }
        }
        batch.put(&row_key(queue, self.hash, self.offset), &value);
    }

    /// Removes the row of a message.
    pub fn delete(queue: QueueNumbers, hash: u128, offset: u64, batch: &mut Batch) {
        batch.delete(&row_key(queue, hash, offset));
    }

    /// Removes every row of a topic.
    pub fn delete_topic(topic: u32, batch: &mut Batch) {
        delete_topic_rows(RowKind::Compaction, topic, batch);
    }

    /// The message with this key at this offset.
    ///
    /// # Errors
    /// The disk fails, or the row is malformed.
    pub fn get(
        tables: &impl TableStore,
        queue: QueueNumbers,
        hash: u128,
        offset: u64,
    ) -> Result<Option<KeyedMessage>, TableError> {
        let key = row_key(queue, hash, offset);
        let value = tables.get(&key)?;
        value.map(|value| read(&key, &value)).transpose()
    }

    /// The newest message of a key.
    ///
    /// # Errors
    /// The disk fails, or the row is malformed.
    pub fn newest(
        tables: &impl TableStore,
        queue: QueueNumbers,
        hash: u128,
    ) -> Result<Option<KeyedMessage>, TableError> {
        let row = tables.last(&row_key(queue, hash, 0), &row_key(queue, hash, u64::MAX))?;
        row.map(|(key, value)| read(&key, &value)).transpose()
    }

    /// Visits the messages of a queue from a key and offset on, in the order of the hashes, and by ascending offset for each
    /// key, until the visitor breaks.
    ///
    /// # Errors
    /// The disk fails, or a row is malformed.
    pub fn scan(
        tables: &impl TableStore,
        queue: QueueNumbers,
        (hash, offset): (u128, u64),
        mut visit: impl FnMut(KeyedMessage) -> ControlFlow<()>,
    ) -> Result<(), TableError> {
        let mut end = row_key(queue, u128::MAX, u64::MAX);
        end.push(0);
        let mut failure = None;
        tables.scan(&row_key(queue, hash, offset), Some(&end), &mut |key, value| match read(key, value) {
            Ok(message) => visit(message),
            Err(error) => {
                failure = Some(error);
                ControlFlow::Break(())
            }
        })?;
        failure.map_or(Ok(()), Err)
    }

    /// Notes that a topic is compacted.
    pub fn put_topic(topic: u32, batch: &mut Batch) {
        KeyedMessage { hash: 0, offset: 0, change: KeyChange::Value }.put((topic, 0), batch);
    }

    /// Whether a topic is compacted, and had a message.
    ///
    /// # Errors
    /// The disk fails, or the row is malformed.
    pub fn has_topic(tables: &impl TableStore, topic: u32) -> Result<bool, TableError> {
        Ok(KeyedMessage::get(tables, (topic, 0), 0, 0)?.is_some())
    }
}

fn row_key(queue: QueueNumbers, hash: u128, offset: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(34);
    key.push(RowKind::Compaction as u8);
    key.extend_from_slice(&queue.0.to_be_bytes());
    key.extend_from_slice(&queue.1.to_be_bytes());
    key.extend_from_slice(&hash.to_be_bytes());
    key.extend_from_slice(&offset.to_be_bytes());
    key
}

pub(in crate::tables) fn read(key: &[u8], value: &[u8]) -> Result<KeyedMessage, TableError> {
    let message = || {
        let hash = (u128::from(key_u64(key, 9)?) << 64) | u128::from(key_u64(key, 17)?);
        let mut reader = Reader::new(value);
        let change = match reader.u8()? {
            0 => KeyChange::Value,
            1 => KeyChange::Delete { alone_since_ms: None },
            2 => KeyChange::Delete { alone_since_ms: Some(reader.varint()?) },
            _ => return None,
        };
        reader.is_empty().then_some(KeyedMessage { hash, offset: key_u64(key, 25)?, change })
    };
    message().ok_or_else(|| RowKind::Compaction.malformed(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::{MemoryTables, Operation};

    #[test]
    fn the_bytes_of_a_row_are_part_of_the_format() {
        let change = KeyChange::Delete { alone_since_ms: Some(300) };
        let message = KeyedMessage { hash: (3 << 64) | 4, offset: 5, change };
        let mut batch = Batch::default();
        message.put((1, 2), &mut batch);
        let Some(Operation::Put(key, value)) = batch.operations().next() else { panic!("no put") };
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(key), "790000000100000002000000000000000300000000000000040000000000000005");
        assert_eq!(hex(value), "02ac02");
        assert_eq!(read(key, value).unwrap(), message);
        assert!(read(key, &[3]).is_err() && read(key, &[0, 0]).is_err());
    }

    #[test]
    fn the_newest_message_of_a_key_is_found_in_one_step() {
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        for (hash, offset) in [(7, 1), (7, 300), (8, 2), (u128::MAX, 4)] {
            KeyedMessage { hash, offset, change: KeyChange::Value }.put((1, 0), &mut batch);
        }
        KeyedMessage::put_topic(1, &mut batch);
        tables.write(&batch).unwrap();
        let newest = |hash| KeyedMessage::newest(&tables, (1, 0), hash).unwrap().map(|found| found.offset);
        assert_eq!([6, 7, 8, u128::MAX].map(newest), [None, Some(300), Some(2), Some(4)]);
        let mut found = Vec::new();
        KeyedMessage::scan(&tables, (1, 0), (7, 2), |message| {
            found.push(message.offset);
            ControlFlow::Continue(())
        })
        .unwrap();
        assert_eq!(found, [300, 2, 4]);
        assert_eq!(
            [0, 1, 2].map(|topic| KeyedMessage::has_topic(&tables, topic).unwrap()),
            [false, true, false]
        );
    }
}
