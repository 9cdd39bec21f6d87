//! Queues, and the index from a queue's offsets to the log. It has a block for each frame with messages of the queue.
//!
//! ```text
//! queue  key: 10 | u32 topic | u32 queue                 (keys are big endian)
//!        value: varint first offset | varint end, at least
//! block  key: 11 | u32 topic | u32 queue | u64 first offset
//!        value: varint count | u64 stored_ms | count entries:
//!          zigzag distance of the position from the end of the entry before (from 0 for the first)
//!          varint length
//!          u8 flags: 1 tag hash, 2 the same tag hash as before, 4 order hash, 8 the same order hash,
//!            16 pinned: out of the queue's order, with a row of its own (see [`crate::tables::pinned`])
//!          u64 tag hash if flag 1 | u64 order hash if flag 4
//!        value of a sparse block: u8 0 | varint number of offsets | u64 stored_ms | varint ms from then to the newest
//!          message | varint count | count entries as above, each after
//!          varint offsets left out before it | varint ms since the entry before (since stored_ms for the first)
//! ```
//! An offset is in the last block that starts at the offset or before it. A sparse block covers offsets without a message:
//! see [`super::sparse`].

use std::ops::{ControlFlow, Range};

use super::sparse::Sparse;
use crate::coding::{Reader, put_varint, put_zigzag};
use crate::position::LogPosition;
use crate::tables::row_kind::{key_u32, key_u64};
use crate::tables::{Batch, RowKind, TableError, TableStore};

pub use super::block::{Block, Entry};

const HAS_TAG: u8 = 1;
const SAME_TAG: u8 = 2;
const HAS_ORDER: u8 = 4;
const SAME_ORDER: u8 = 8;
const IS_PINNED: u8 = 16;

/// If a deleted queue has this many blocks or fewer, they are removed one by one.
const BLOCKS_ONE_BY_ONE: usize = 16;

/// The numbers that identify a queue: of its topic, and its own.
pub type QueueNumbers = (u32, u32);

impl Block {
    /// Writes the row.
    pub fn put(&self, queue: QueueNumbers, batch: &mut Batch) {
        batch.put_with(&block_key(queue, self.first), |value| self.encode(value));
    }

    fn encode(&self, value: &mut Vec<u8>) {
        if let Some(sparse) = &self.sparse {
            value.push(0);
            put_varint(value, sparse.end - self.first);
            value.extend_from_slice(&self.stored_ms.to_le_bytes());
            put_varint(value, sparse.newest_ms.saturating_sub(self.stored_ms));
            put_varint(value, self.entries.len() as u64);
        } else {
            put_varint(value, self.entries.len() as u64);
            value.extend_from_slice(&self.stored_ms.to_le_bytes());
        }
        let (mut next, mut stored_ms) = (self.first, self.stored_ms);
        let (mut end, mut tag, mut order) = (0u64, 0, 0);
        for (offset, entry_ms, entry) in self.messages_from(self.first) {
            if self.sparse.is_some() {
                put_varint(value, offset - next);
                put_varint(value, entry_ms.saturating_sub(stored_ms));
                (next, stored_ms) = (offset + 1, entry_ms);
            }
            put_zigzag(value, entry.position.0.wrapping_sub(end) as i64);
            put_varint(value, u64::from(entry.length));
            let flags = hash_flags(entry.tag_hash, tag, HAS_TAG, SAME_TAG)
                | hash_flags(entry.order_hash, order, HAS_ORDER, SAME_ORDER)
                | if entry.is_pinned { IS_PINNED } else { 0 };
            value.push(flags);
            if flags & HAS_TAG != 0 {
                value.extend_from_slice(&entry.tag_hash.to_le_bytes());
            }
            if flags & HAS_ORDER != 0 {
                value.extend_from_slice(&entry.order_hash.to_le_bytes());
            }
            (tag, order) = (entry.tag_hash, entry.order_hash);
            end = entry.position.0 + u64::from(entry.length);
        }
    }

    fn read(key: &[u8], value: &[u8]) -> Option<Block> {
        let first = key_u64(key, 9)?;
        let mut reader = Reader::new(value);
        let mut count = reader.varint()?;
        // A frame without a message of the queue has no block, so only a sparse block begins with 0.
        let offsets = if count == 0 { Some(reader.varint()?) } else { None };
        let stored_ms = reader.u64()?;
        let mut sparse = None;
        if let Some(offsets) = offsets {
            let newest_ms = stored_ms.checked_add(reader.varint()?)?;
            sparse =
                Some(Box::new(Sparse { end: first.checked_add(offsets)?, newest_ms, places: Vec::new() }));
            count = reader.varint()?;
        }
        // An entry has at least three bytes. A damaged count must not reserve more memory than that.
        let mut entries = Vec::with_capacity(usize::try_from(count).ok()?.min(value.len() / 3));
        let mut place = (first, stored_ms);
        let (mut end, mut tag, mut order) = (0u64, 0, 0);
        for _ in 0..count {
            if let Some(sparse) = &mut sparse {
                place.0 = place.0.checked_add(reader.varint()?).filter(|offset| *offset < sparse.end)?;
                place.1 = place.1.checked_add(reader.varint()?)?;
                sparse.places.push(place);
                place.0 += 1;
            }
            let position = end.wrapping_add(reader.zigzag()? as u64);
            let length = reader.varint32()?;
            let flags = reader.u8()?;
            tag = read_hash(&mut reader, flags & HAS_TAG, flags & SAME_TAG, tag)?;
            order = read_hash(&mut reader, flags & HAS_ORDER, flags & SAME_ORDER, order)?;
            end = position.checked_add(u64::from(length))?;
            entries.push(Entry {
                position: LogPosition(position),
                length,
                tag_hash: tag,
                order_hash: order,
                is_pinned: flags & IS_PINNED != 0,
            });
        }
        reader.is_empty().then_some(Block { first, stored_ms, entries, sparse })
    }

    /// The last block of the queue that starts at `offset` or before it.
    ///
    /// # Errors
    /// The disk fails, or the row is malformed.
    pub fn at_or_before(
        tables: &impl TableStore,
        queue: QueueNumbers,
        offset: u64,
    ) -> Result<Option<Block>, TableError> {
        let row = tables.last(&block_key(queue, 0), &block_key(queue, offset))?;
        row.map(|(key, value)| Block::read(&key, &value).ok_or_else(|| RowKind::Block.malformed(&key)))
            .transpose()
    }

    /// The block of the queue that starts at the offset `first`.
    ///
    /// # Errors
    /// The disk fails, or the row is malformed.
    pub fn starting_at(
        tables: &impl TableStore,
        queue: QueueNumbers,
        first: u64,
    ) -> Result<Option<Block>, TableError> {
        let key = block_key(queue, first);
        let value = tables.get(&key)?;
        value.map(|value| Block::read(&key, &value).ok_or_else(|| RowKind::Block.malformed(&key))).transpose()
    }

    /// The blocks of the queue that start in a range of offsets, ascending.
    ///
    /// # Errors
    /// The disk fails, or a row is malformed.
    pub fn starting_in(
        tables: &impl TableStore,
        queue: QueueNumbers,
        offsets: Range<u64>,
    ) -> Result<Vec<Block>, TableError> {
        let mut blocks = Vec::new();
        let mut malformed = None;
        let end = block_key(queue, offsets.end);
        tables.scan(&block_key(queue, offsets.start), Some(&end), &mut |key, value| {
            match Block::read(key, value) {
                Some(block) => blocks.push(block),
                None => malformed = Some(RowKind::Block.malformed(key)),
            }
            ControlFlow::Continue(())
        })?;
        malformed.map_or(Ok(blocks), Err)
    }

    /// Removes the block that starts at the offset `first`.
    pub fn delete(queue: QueueNumbers, first: u64, batch: &mut Batch) {
        batch.delete(&block_key(queue, first));
    }

    /// Removes the blocks of a queue that start before the offset `first`.
    pub fn delete_before(queue: QueueNumbers, first: u64, batch: &mut Batch) {
        batch.delete_range(&block_key(queue, 0), &block_key(queue, first));
    }

    /// Removes the blocks of a queue. If there are only a few, it removes them one by one, because a million range
    /// deletions would slow down every read.
    ///
    /// # Errors
    /// The disk fails.
    pub fn delete_queue(
        tables: &impl TableStore,
        queue: QueueNumbers,
        batch: &mut Batch,
    ) -> Result<(), TableError> {
        let (from, to) = (block_key(queue, 0), block_key(queue, u64::MAX));
        let mut keys = Vec::new();
        tables.scan(&from, Some(&to), &mut |key, _| {
            keys.push(key.to_vec());
            if keys.len() > BLOCKS_ONE_BY_ONE { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        match keys.len() > BLOCKS_ONE_BY_ONE {
            true => batch.delete_range(&from, &to),
            false => keys.iter().for_each(|key| batch.delete(key)),
        }
        Ok(())
    }

    /// Removes every block of a topic.
    pub fn delete_topic(topic: u32, batch: &mut Batch) {
        delete_topic_rows(RowKind::Block, topic, batch);
    }
}

/// A queue. The row is written when the queue is created and when its first offset changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueRow {
    /// The numbers of its topic and of the queue.
    pub queue: QueueNumbers,
    /// The first offset that can still be read.
    pub first: u64,
    /// The queue ends at this offset or after it. Needed if it has no blocks.
    pub end_at_least: u64,
}

impl QueueRow {
    /// Writes the row.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::with_capacity(8);
        put_varint(&mut value, self.first);
        put_varint(&mut value, self.end_at_least);
        batch.put(&queue_key(self.queue), &value);
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn read(key: &[u8], value: &[u8]) -> Option<QueueRow> {
        let mut reader = Reader::new(value);
        Some(QueueRow {
            queue: (key_u32(key, 1)?, key_u32(key, 5)?),
            first: reader.varint()?,
            end_at_least: reader.varint()?,
        })
    }

    /// Removes the row of a queue.
    pub fn delete(queue: QueueNumbers, batch: &mut Batch) {
        batch.delete(&queue_key(queue));
    }

    /// Removes every queue of a topic.
    pub fn delete_topic(topic: u32, batch: &mut Batch) {
        delete_topic_rows(RowKind::Queue, topic, batch);
    }
}

fn hash_flags(hash: u64, before: u64, has: u8, same: u8) -> u8 {
    match hash {
        0 => 0,
        hash if hash == before => same,
        _ => has,
    }
}

fn read_hash(reader: &mut Reader<'_>, has: u8, same: u8, before: u64) -> Option<u64> {
    match (has, same) {
        (0, 0) => Some(0),
        (0, _) => Some(before),
        _ => reader.u64(),
    }
}

fn queue_key(queue: QueueNumbers) -> [u8; 9] {
    let mut key = [RowKind::Queue as u8; 9];
    key[1..5].copy_from_slice(&queue.0.to_be_bytes());
    key[5..].copy_from_slice(&queue.1.to_be_bytes());
    key
}

fn block_key(queue: QueueNumbers, first: u64) -> [u8; 17] {
    offset_key(RowKind::Block, queue, first)
}

/// The key of a row that belongs to an offset of a queue.
pub(in crate::tables) fn offset_key(kind: RowKind, queue: QueueNumbers, offset: u64) -> [u8; 17] {
    let mut key = [kind as u8; 17];
    key[1..5].copy_from_slice(&queue.0.to_be_bytes());
    key[5..9].copy_from_slice(&queue.1.to_be_bytes());
    key[9..].copy_from_slice(&offset.to_be_bytes());
    key
}

/// Removes every row of a kind whose keys start with this topic.
pub(in crate::tables) fn delete_topic_rows(kind: RowKind, topic: u32, batch: &mut Batch) {
    let from = [&[kind as u8], &topic.to_be_bytes()[..]].concat();
    match topic.checked_add(1) {
        Some(next) => batch.delete_range(&from, &[&[kind as u8], &next.to_be_bytes()[..]].concat()),
        None => batch.delete_range(&from, &kind.end_key()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Block, Entry, QueueRow};
    use crate::position::LogPosition;
    use crate::tables::{Batch, MemoryTables, Operation, TableStore};

    fn entry(position: u64, length: u32, tag_hash: u64, order_hash: u64) -> Entry {
        Entry { position: LogPosition(position), length, tag_hash, order_hash, is_pinned: length % 2 == 1 }
    }

    fn bytes_of(batch: &Batch) -> String {
        let mut text = String::new();
        for operation in batch.operations() {
            let Operation::Put(key, value) = operation else { panic!("not a put: {operation:?}") };
            let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
            text += &format!("{} = {}", hex(key), hex(value));
        }
        text
    }

    #[test]
    fn the_bytes_of_the_rows_are_part_of_the_format() {
        let mut batch = Batch::default();
        QueueRow { queue: (1, 2), first: 300, end_at_least: 5 }.put(&mut batch);
        assert_eq!(bytes_of(&batch), "100000000100000002 = ac0205");
        batch.clear();
        let entries = vec![entry(100, 50, 7, 0), entry(195, 50, 7, 9), entry(20, 1, 0, 9)];
        let mut block = Block { first: 4, stored_ms: 6, entries, sparse: None };
        block.put((1, 2), &mut batch);
        assert_eq!(
            bytes_of(&batch),
            "1100000001000000020000000000000004 = 030600000000000000\
             c801320107000000000000005a32060900000000000000c1030118"
        );
        batch.clear();
        block.entries.truncate(2);
        block.skip_to(9);
        let sparse = block.make_sparse();
        (sparse.places[1], sparse.newest_ms) = ((7, 11), 300);
        block.put((1, 2), &mut batch);
        assert_eq!(
            bytes_of(&batch),
            "1100000001000000020000000000000004 = 00050600000000000000a60202\
             0000c801320107000000000000000205\
             5a32060900000000000000"
        );
    }

    #[test]
    fn the_block_that_holds_an_offset_is_found() {
        let tables = MemoryTables::new();
        let mut batch = Batch::default();
        let blocks =
            [0, 3, 4].map(|first| Block { entries: vec![entry(1, 1, 0, 0)], ..Block::new(first, first) });
        for block in &blocks {
            block.put((7, 1), &mut batch);
        }
        blocks[0].put((7, 0), &mut batch);
        tables.write(&batch).unwrap();
        let found = |queue, offset| Block::at_or_before(&tables, queue, offset).unwrap().map(|b| b.first);
        assert_eq!(found((7, 1), 2), Some(0));
        assert_eq!(found((7, 1), 3), Some(3));
        assert_eq!(found((7, 1), u64::MAX), Some(4));
        assert_eq!(found((7, 2), u64::MAX), None);
    }

    proptest! {
        #[test]
        fn a_block_survives_its_encoding(
            first in 0u64..1 << 60,
            stored_ms in 0u64..1 << 60,
            raw in proptest::collection::vec((0u64..1 << 60, any::<u32>(), 0u64..3, 0u64..3), 1..20),
            gaps in proptest::option::of(proptest::collection::vec(0u64..1 << 30, 20)),
        ) {
            let mut block = Block::new(first, stored_ms);
            for (at, (p, l, t, o)) in raw.into_iter().enumerate() {
                let gap = gaps.as_ref().map_or(0, |gaps| gaps[at]);
                block.skip_to(block.end() + gap);
                block.push(entry(p, l, t, o), stored_ms + if block.sparse.is_some() { at as u64 } else { 0 });
            }
            let tables = MemoryTables::new();
            let mut batch = Batch::default();
            block.put((1, 2), &mut batch);
            tables.write(&batch).unwrap();
            prop_assert_eq!(Block::at_or_before(&tables, (1, 2), first).unwrap(), Some(block));
        }
    }
}
