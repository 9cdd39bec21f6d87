//! The queues: their first and end offsets, the newest entries in memory, and a cache of older blocks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, Range};
use std::sync::Arc;

use store::position::LogPosition;
use store::tables::queues::consume_queue::{Block, Entry, QueueNumbers, QueueRow};
use store::tables::queues::retained::RetainedRow;
use store::tables::queues::sparse::SparseSummary;
use store::tables::{Batch, RowKind, TableStore};

use super::queue_starts::{QueueStart, QueueStarts};
use crate::MachineFailure;
use crate::broker::each_row;
use crate::limits::{BLOCK_CACHE_ENTRIES_MAX, TAIL_ENTRIES_MAX};
use crate::names::{QueueKey, TopicId};

/// A queue in memory.
#[derive(Default)]
pub(crate) struct Queue {
    /// The first offset that can be read.
    pub first: u64,
    /// The offset of the next message.
    pub end: u64,
    /// The newest blocks, ascending and without gaps up to `end`.
    pub(super) tail: VecDeque<Arc<Block>>,
    /// Whether the last block of the tail belongs to the current frame.
    pub(super) open: bool,
    /// Its start, as noted for the order of all queues.
    pub(crate) queue_start: QueueStart,
    /// When the last message was stored. Valid only if the queue has messages.
    newest_ms: u64,
}

/// All queues of the broker group.
#[derive(Default)]
pub(crate) struct Queues {
    queues: BTreeMap<QueueKey, Queue>,
    /// Queues that got messages in the current frame.
    open: Vec<QueueKey>,
    /// Queues that the current frame has created or trimmed.
    changed: BTreeSet<QueueKey>,
    /// Blocks of earlier frames that the current frame has changed, by first offset: a record was relocated, or
    /// messages were removed.
    rewritten: BTreeMap<(QueueKey, u64), Arc<Block>>,
    /// The sparse blocks of each queue, by first offset. Most queues have none.
    pub(super) sparse: BTreeMap<QueueKey, BTreeMap<u64, SparseSummary>>,
    /// Retained messages: unacked ones that are not in their queue any longer.
    pub retained: BTreeMap<QueueKey, BTreeMap<u64, (Entry, u64)>>,
    /// The queue, first offset and length of each block in the tails, in the order of frames. The oldest block is
    /// evicted first. It may have left its tail before.
    tails: VecDeque<(QueueKey, u64, usize)>,
    tail_entries: usize,
    cache: BlockCache,
    pub(crate) queue_starts: QueueStarts,
}

impl QueueKey {
    pub(crate) fn numbers(self) -> QueueNumbers {
        (self.topic.0, self.number)
    }
}

impl Queues {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Queues, MachineFailure> {
        let mut rows = Vec::new();
        each_row(tables, RowKind::Queue, |key, value| {
            rows.push(QueueRow::read(key, value)?);
            Some(())
        })?;
        let mut queues = Queues::default();
        for row in rows {
            let last = Block::at_or_before(tables, row.queue, u64::MAX)?;
            let newest_ms = last.as_ref().map_or(0, Block::newest_ms);
            let end_at_least = row.end_at_least;
            let end = last.as_ref().map_or(end_at_least, |block| block.end().max(end_at_least));
            let key = QueueKey { topic: TopicId(row.queue.0), number: row.queue.1 };
            queues.queues.insert(key, Queue { first: row.first, end, newest_ms, ..Queue::default() });
            queues.note_opened(key, last.as_ref());
        }
        let sparse = &mut queues.sparse;
        each_row(tables, RowKind::Sparse, |key, value| {
            let (queue, first, summary) = SparseSummary::read(key, value)?;
            let queue = QueueKey { topic: TopicId(queue.0), number: queue.1 };
            sparse.entry(queue).or_default().insert(first, summary);
            Some(())
        })?;
        let retained = &mut queues.retained;
        each_row(tables, RowKind::Retained, |key, value| {
            let row = RetainedRow::read(key, value)?;
            let queue = QueueKey { topic: TopicId(row.queue.0), number: row.queue.1 };
            retained.entry(queue).or_default().insert(row.offset, (row.entry, row.stored_ms));
            Some(())
        })?;
        Ok(queues)
    }

    pub(crate) fn get(&self, key: QueueKey) -> Option<&Queue> {
        self.queues.get(&key)
    }

    /// The queues with keys in a range, ascending.
    pub(crate) fn range(&self, keys: std::ops::Range<QueueKey>) -> impl Iterator<Item = (&QueueKey, &Queue)> {
        self.queues.range(keys)
    }

    /// The queues after one, or all of them, ascending.
    pub(crate) fn after(&self, queue: Option<QueueKey>) -> impl Iterator<Item = (&QueueKey, &Queue)> {
        let from = queue.map_or(Bound::Unbounded, Bound::Excluded);
        self.queues.range((from, Bound::Unbounded))
    }

    /// The queues of a topic, ascending.
    pub(crate) fn of_topic(&self, topic: TopicId) -> impl Iterator<Item = (&QueueKey, &Queue)> {
        let queue = |number| QueueKey { topic, number };
        self.queues.range(queue(0)..=queue(u32::MAX))
    }

    /// Number of queues.
    pub(crate) fn count(&self) -> usize {
        self.queues.len()
    }

    /// The first and end offset of a queue. A queue without a message yet is empty.
    pub(crate) fn bounds(&self, key: QueueKey) -> (u64, u64) {
        self.get(key).map_or((0, 0), |queue| (queue.first, queue.end))
    }

    /// Appends an entry to a queue, and creates the queue if necessary.
    pub(crate) fn append(&mut self, key: QueueKey, entry: Entry, log_time_ms: u64) -> u64 {
        let queue = self.queues.entry(key).or_insert_with(|| {
            self.changed.insert(key);
            Queue::default()
        });
        queue.open_block(key, &mut self.open, log_time_ms).push(entry, log_time_ms);
        queue.end += 1;
        queue.newest_ms = log_time_ms;
        let offset = queue.end - 1;
        if queue.queue_start.lacks(&entry) {
            self.note_appended(key, offset, &entry, log_time_ms);
        }
        offset
    }

    /// Lets a queue end at the offset `to`, without messages from its present end on. If it has no messages, it also starts
    /// there. Creates the queue if necessary. A lower `to` changes nothing.
    pub(crate) fn skip_to(&mut self, key: QueueKey, to: u64, log_time_ms: u64) {
        let queue = self.queues.entry(key).or_insert_with(|| {
            self.changed.insert(key);
            Queue::default()
        });
        if to <= queue.end {
            return;
        }
        if queue.first == queue.end && !queue.open {
            queue.first = to;
            self.changed.insert(key);
        } else {
            queue.open_block(key, &mut self.open, log_time_ms).skip_to(to);
        }
        queue.end = to;
    }

    /// Ends the current frame: writes its blocks as rows, and adds the queues that got messages to `ready`, each once.
    pub(crate) fn end_frame(&mut self, batch: &mut Batch, ready: &mut Vec<QueueKey>) {
        ready.extend_from_slice(&self.open);
        for key in std::mem::take(&mut self.changed) {
            let first = self.queues[&key].first;
            // A queue without blocks is empty: its end is its first offset.
            QueueRow { queue: key.numbers(), first, end_at_least: first }.put(batch);
        }
        for ((key, _), block) in std::mem::take(&mut self.rewritten) {
            put_block(&mut self.sparse, key, &block, batch);
        }
        for key in self.open.drain(..) {
            let queue = self.queues.get_mut(&key).expect("an open queue is there");
            queue.open = false;
            let block = queue.tail.back().expect("an open queue has a block");
            put_block(&mut self.sparse, key, block, batch);
            self.tails.push_back((key, block.first, block.entries.len()));
            self.tail_entries += block.entries.len();
        }
        while self.tail_entries > TAIL_ENTRIES_MAX {
            let (key, first, entries) = self.tails.pop_front().expect("entries belong to blocks");
            self.tail_entries -= entries;
            if let Some(queue) = self.queues.get_mut(&key)
                && queue.tail.front().is_some_and(|block| block.first == first)
            {
                queue.tail.pop_front();
                if queue.tail.is_empty() {
                    // Free the buffer too: most of a million queues have nothing in memory.
                    queue.tail = VecDeque::new();
                }
            }
        }
    }

    /// The block that covers `offset`, from memory or from the tables; `None` if the queue does not have that offset.
    pub(crate) fn block(
        &mut self,
        tables: &impl TableStore,
        key: QueueKey,
        offset: u64,
    ) -> Result<Option<Arc<Block>>, MachineFailure> {
        let Some(queue) = self.queues.get(&key) else { return Ok(None) };
        if offset < queue.first || offset >= queue.end {
            return Ok(None);
        }
        let in_memory = queue.tail_block(offset).cloned().or_else(|| self.changed_or_cached(key, offset));
        if let Some(block) = in_memory {
            return Ok(Some(block));
        }
        // A drain wants the block after the one before. Its key is known then, which saves an iterator of the tables.
        let follows = offset > 0 && self.cache.get(key, offset - 1).is_some();
        let next = if follows { Block::starting_at(tables, key.numbers(), offset)? } else { None };
        let block = match next.filter(|block| block.covers(offset)) {
            Some(block) => Arc::new(block),
            None => Arc::new(stored_block(tables, key, offset)?),
        };
        self.cache.put(key, block.clone());
        Ok(Some(block))
    }

    /// The entry at `offset`, and when it was stored. Also finds retained messages.
    pub(crate) fn entry(
        &mut self,
        tables: &impl TableStore,
        key: QueueKey,
        offset: u64,
    ) -> Result<Option<(Entry, u64)>, MachineFailure> {
        let found = self.block(tables, key, offset)?.and_then(|block| block.message(offset));
        Ok(found.or_else(|| self.retained_at(key, offset)))
    }

    /// Like [`Queues::entry`], but does not cache a block that it reads from the tables.
    pub(crate) fn peek(
        &self,
        tables: &impl TableStore,
        key: QueueKey,
        offset: u64,
    ) -> Result<Option<(Entry, u64)>, MachineFailure> {
        let (first, end) = self.bounds(key);
        if offset < first || offset >= end {
            return Ok(self.retained_at(key, offset));
        }
        let block = match self.in_memory(key, offset) {
            Some(block) => block,
            None => Arc::new(stored_block(tables, key, offset)?),
        };
        Ok(block.message(offset).or_else(|| self.retained_at(key, offset)))
    }

    /// The retained message with this offset.
    pub(crate) fn retained_at(&self, key: QueueKey, offset: u64) -> Option<(Entry, u64)> {
        self.retained.get(&key)?.get(&offset).copied()
    }

    /// The block that covers `offset`, if it is in memory.
    pub(crate) fn in_memory(&self, key: QueueKey, offset: u64) -> Option<Arc<Block>> {
        let in_tail = self.queues.get(&key).and_then(|queue| queue.tail_block(offset)).cloned();
        in_tail.or_else(|| self.changed_or_cached(key, offset))
    }

    fn changed_or_cached(&self, key: QueueKey, offset: u64) -> Option<Arc<Block>> {
        // A block that the current frame has changed is also in the cache, unless the cache was full.
        let rewritten = self.rewritten.range((key, 0)..=(key, offset)).next_back();
        let rewritten = rewritten.filter(|(_, block)| block.covers(offset));
        rewritten.map(|(_, block)| block.clone()).or_else(|| self.cache.get(key, offset))
    }

    /// Deletes the messages before `first`, which is between the bounds.
    pub(crate) fn trim(
        &mut self,
        tables: &impl TableStore,
        key: QueueKey,
        first: u64,
        batch: &mut Batch,
    ) -> Result<(), MachineFailure> {
        // The block with `first` is not split.
        let stays = self.block(tables, key, first)?.map_or(first, |block| block.first);
        let queue = self.queues.get_mut(&key).expect("a queue with bounds");
        queue.first = first;
        self.changed.insert(key);
        self.rewritten.retain(|(rewritten, block), _| *rewritten != key || *block >= stays);
        Block::delete_before(key.numbers(), stays, batch);
        self.forget_sparse_before(key, stays, batch);
        Ok(())
    }

    /// Replaces the blocks of earlier frames in a range of offsets. They are written when the frame ends.
    pub(super) fn rewrite(&mut self, key: QueueKey, range: Range<u64>, blocks: Vec<Block>) {
        let Some(queue) = self.queues.get_mut(&key) else { return };
        // The tail has no gaps up to the end of the queue, so older blocks leave it, too.
        while queue.tail.front().is_some_and(|block| block.first < range.end) {
            queue.tail.pop_front();
        }
        self.cache.delete(key, range.clone());
        self.rewritten.retain(|(rewritten, first), _| *rewritten != key || !range.contains(first));
        self.rewritten.extend(blocks.into_iter().map(|block| ((key, block.first), Arc::new(block))));
    }

    /// Updates an existing entry: its record was relocated to `to`.
    pub(crate) fn relocate_entry(
        &mut self,
        tables: &impl TableStore,
        key: QueueKey,
        offset: u64,
        to: LogPosition,
    ) -> Result<(), MachineFailure> {
        let Some(mut block) = self.block(tables, key, offset)? else { return Ok(()) };
        let Some(entry) = Arc::make_mut(&mut block).entry_mut(offset) else { return Ok(()) };
        entry.position = to;
        let queue = self.queues.get_mut(&key).expect("a queue with a block");
        if let Some(held) = queue.tail_block_mut(offset) {
            *held = block.clone();
            if queue.open && block.end() == queue.end {
                // The end of the current frame writes this block.
                return Ok(());
            }
        } else {
            self.cache.replace(key, &block);
        }
        self.rewritten.insert((key, block.first), block);
        Ok(())
    }

    /// When the newest message of a queue was stored, including retained ones; `None` if there is none.
    pub(crate) fn newest_ms(&self, key: QueueKey) -> Option<u64> {
        match self.queues.get(&key).filter(|queue| queue.first < queue.end) {
            Some(queue) => Some(queue.newest_ms),
            None => self.retained.get(&key)?.values().map(|(_, stored_ms)| *stored_ms).max(),
        }
    }

    /// Whether the queue got a message in the current frame.
    pub(crate) fn is_open(&self, key: QueueKey) -> bool {
        self.queues.get(&key).is_some_and(|queue| queue.open)
    }

    /// Deletes a queue that got no message in the current frame.
    pub(crate) fn remove(
        &mut self,
        tables: &impl TableStore,
        key: QueueKey,
        batch: &mut Batch,
    ) -> Result<(), MachineFailure> {
        self.forget_start(key);
        let queue = self.queues.remove(&key);
        assert!(queue.is_some_and(|queue| !queue.open), "{key:?} is missing, or has a new message");
        self.changed.remove(&key);
        self.rewritten.retain(|(rewritten, _), _| *rewritten != key);
        self.forget_sparse_before(key, u64::MAX, batch);
        self.cache.delete(key, 0..u64::MAX);
        QueueRow::delete(key.numbers(), batch);
        Ok(Block::delete_queue(tables, key.numbers(), batch)?)
    }

    /// Adds up the bytes of the records from `from` on, over at most `blocks` blocks. Returns the next offset, the
    /// bytes, and the number of messages.
    pub(crate) fn add_up(
        &self,
        tables: &impl TableStore,
        key: QueueKey,
        from: u64,
        blocks: usize,
    ) -> Result<(u64, u64, u64), MachineFailure> {
        let (first, end) = self.bounds(key);
        let (mut at, mut bytes, mut messages) = (from.max(first), 0, 0);
        for _ in 0..blocks {
            if at >= end {
                break;
            }
            let block = match self.in_memory(key, at) {
                Some(block) => block,
                None => Arc::new(stored_block(tables, key, at)?),
            };
            for (.., entry) in block.messages_from(at) {
                bytes += u64::from(entry.length);
                messages += 1;
            }
            at = block.end();
        }
        Ok((at, bytes, messages))
    }

    pub(crate) fn queue_start_mut(&mut self, key: QueueKey) -> Option<&mut QueueStart> {
        self.queues.get_mut(&key).map(|queue| &mut queue.queue_start)
    }

    /// Deletes a topic's queues, including changes of the current frame.
    pub(crate) fn delete_topic(&mut self, topic: TopicId, batch: &mut Batch) {
        self.queues.retain(|key, _| key.topic != topic);
        self.open.retain(|key| key.topic != topic);
        self.changed.retain(|key| key.topic != topic);
        self.rewritten.retain(|(key, _), _| key.topic != topic);
        let sparse = self.sparse.len();
        self.sparse.retain(|key, _| key.topic != topic);
        if self.sparse.len() < sparse {
            SparseSummary::delete_topic(topic.0, batch);
        }
        self.cache.delete_topic(topic);
        self.queue_starts.delete_topic(topic);
        QueueRow::delete_topic(topic.0, batch);
        Block::delete_topic(topic.0, batch);
    }
}

/// Writes a block, and the summary of a sparse one.
fn put_block(
    sparse: &mut BTreeMap<QueueKey, BTreeMap<u64, SparseSummary>>,
    key: QueueKey,
    block: &Block,
    batch: &mut Batch,
) {
    block.put(key.numbers(), batch);
    if block.sparse.is_some() {
        let summary = SparseSummary::of(block);
        if sparse.entry(key).or_default().insert(block.first, summary) != Some(summary) {
            summary.put(key.numbers(), block.first, batch);
        }
    }
}

pub(crate) fn stored_block(
    tables: &impl TableStore,
    key: QueueKey,
    offset: u64,
) -> Result<Block, MachineFailure> {
    let found = Block::at_or_before(tables, key.numbers(), offset)?;
    let block = found.filter(|block| block.covers(offset));
    // An offset between the bounds always has a block. A missing one is damage, never "no message" (rule R6).
    Ok(block.ok_or_else(|| RowKind::Block.malformed(&offset.to_be_bytes()))?)
}

/// A cache of blocks that were read from the tables. The oldest one is evicted first.
#[derive(Default)]
struct BlockCache {
    blocks: BTreeMap<(QueueKey, u64), Arc<Block>>,
    order: VecDeque<(QueueKey, u64)>,
    entries: usize,
}

impl BlockCache {
    fn get(&self, key: QueueKey, offset: u64) -> Option<Arc<Block>> {
        let (_, block) = self.blocks.range((key, 0)..=(key, offset)).next_back()?;
        block.covers(offset).then(|| block.clone())
    }

    fn put(&mut self, key: QueueKey, block: Arc<Block>) {
        let place = (key, block.first);
        self.entries += block.entries.len();
        if self.blocks.insert(place, block).is_none() {
            self.order.push_back(place);
        }
        while self.entries > BLOCK_CACHE_ENTRIES_MAX && self.order.len() > 1 {
            let oldest = self.order.pop_front().expect("there are two at least");
            let gone = self.blocks.remove(&oldest);
            self.entries -= gone.map_or(0, |block| block.entries.len());
        }
    }

    /// Replaces the cached block with its changed copy, if it is in the cache.
    fn replace(&mut self, key: QueueKey, block: &Arc<Block>) {
        if let Some(held) = self.blocks.get_mut(&(key, block.first)) {
            *held = block.clone();
        }
    }

    /// Removes the blocks of a queue that start in a range of offsets.
    fn delete(&mut self, key: QueueKey, range: Range<u64>) {
        let firsts = self.blocks.range((key, range.start)..(key, range.end)).map(|(place, _)| *place);
        let places = firsts.collect::<Vec<_>>();
        if places.is_empty() {
            return;
        }
        for place in places {
            let gone = self.blocks.remove(&place);
            self.entries -= gone.map_or(0, |block| block.entries.len());
        }
        self.order.retain(|(of, first)| *of != key || !range.contains(first));
    }

    fn delete_topic(&mut self, topic: TopicId) {
        self.order.retain(|(key, _)| key.topic != topic);
        self.blocks.retain(|(key, _), _| key.topic != topic);
        self.entries = self.blocks.values().map(|block| block.entries.len()).sum();
    }
}
