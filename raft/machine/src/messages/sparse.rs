//! Queues in which some offsets have no message: see [`store::tables::queues::sparse`].

use std::sync::Arc;

use store::tables::queues::consume_queue::Block;
use store::tables::queues::sparse::SparseSummary;
use store::tables::{Batch, TableStore};

use super::queues::{Queues, stored_block};
use crate::MachineFailure;
use crate::limits::{COMPACT_BLOCKS_MAX, COMPACT_ENTRIES_MAX, SPARSE_ENTRIES};
use crate::names::QueueKey;

impl Queues {
    /// Number of messages from `offset` on. Within a sparse block that is not in memory, the messages before `offset` may
    /// be counted, too.
    pub(crate) fn count_from(&self, key: QueueKey, offset: u64) -> u64 {
        let (first, end) = self.bounds(key);
        let from = offset.max(first);
        let offsets = end.saturating_sub(from);
        let Some(sparse) = self.sparse.get(&key) else { return offsets };
        let without_message =
            |(first, summary): (&u64, &SparseSummary)| summary.end - first - summary.messages;
        let later: u64 = sparse.range(from..).map(without_message).sum();
        let around = sparse.range(..from).next_back().filter(|(_, summary)| summary.end > from);
        let here = around.map_or(0, |(_, summary)| {
            let rest = summary.end - from;
            let messages = match self.in_memory(key, from) {
                Some(block) => block.messages_from(from).count() as u64,
                None => summary.messages.min(rest),
            };
            rest - messages
        });
        offsets.saturating_sub(later + here)
    }

    /// As [`Queues::count_from`], but reads the block if `offset` is within a sparse one that is not in memory.
    pub(crate) fn count_exactly_from(
        &self,
        tables: &impl TableStore,
        key: QueueKey,
        offset: u64,
    ) -> Result<u64, MachineFailure> {
        let before = self.sparse.get(&key).and_then(|sparse| sparse.range(..offset).next_back());
        if before.is_none_or(|(_, summary)| summary.end <= offset) || self.in_memory(key, offset).is_some() {
            return Ok(self.count_from(key, offset));
        }
        let block = stored_block(tables, key, offset)?;
        Ok(block.messages_from(offset).count() as u64 + self.count_from(key, block.end()))
    }

    /// Number of messages from `from` on and before `to`. Unlike [`Queues::count_from`] it reads blocks that are not in
    /// memory, so it depends on the queue alone.
    pub(crate) fn count_between(
        &mut self,
        tables: &impl TableStore,
        key: QueueKey,
        from: u64,
        to: u64,
    ) -> Result<u64, MachineFailure> {
        if !self.sparse.contains_key(&key) {
            return Ok(to.saturating_sub(from));
        }
        let mut count = |offset| -> Result<u64, MachineFailure> {
            self.block(tables, key, offset)?;
            Ok(self.count_from(key, offset))
        };
        Ok(count(from)?.saturating_sub(count(to)?))
    }

    /// The offset of the first message from `offset` on; the end of the queue, or a higher `offset`, if there is none. Reads only
    /// sparse blocks.
    pub(crate) fn first_message_from(
        &self,
        tables: &impl TableStore,
        key: QueueKey,
        offset: u64,
    ) -> Result<u64, MachineFailure> {
        let mut at = offset.max(self.bounds(key).0);
        let Some(sparse) = self.sparse.get(&key) else { return Ok(at) };
        while let Some((_, summary)) = sparse.range(..=at).next_back().filter(|(_, it)| it.end > at) {
            if summary.messages > 0 {
                let block = match self.in_memory(key, at) {
                    Some(block) => block,
                    None => Arc::new(stored_block(tables, key, at)?),
                };
                let found = block.messages_from(at).next().map(|(offset, ..)| offset);
                if let Some(found) = found {
                    return Ok(found);
                }
            }
            at = summary.end;
        }
        Ok(at)
    }

    /// The end of the sparse blocks that follow each other from `offset` on and whose records are all pinned; `offset` if
    /// there is none. Nothing there needs the log in order.
    pub(crate) fn pinned_up_to(&self, key: QueueKey, offset: u64) -> u64 {
        let Some(sparse) = self.sparse.get(&key) else { return offset };
        let mut at = offset;
        let from = sparse.range(..=offset).next_back().map_or(offset, |(first, _)| *first);
        for (first, summary) in sparse.range(from..) {
            if *first > at || summary.end <= at || !summary.all_pinned {
                break;
            }
            at = summary.end;
        }
        at
    }

    /// The blocks that cover the offsets from `from` to `to`, up to a limit, without those of the current frame. A small
    /// sparse block before them is included: blocks that lose messages again and again are merged.
    pub(super) fn to_compact(
        &self,
        tables: &impl TableStore,
        key: QueueKey,
        from: u64,
        to: u64,
    ) -> Result<Vec<Arc<Block>>, MachineFailure> {
        let Some(queue) = self.get(key) else { return Ok(Vec::new()) };
        let (mut at, to) = (from.max(queue.first), to.min(queue.closed_end()));
        if at >= to {
            return Ok(Vec::new());
        }
        let before = self.sparse.get(&key).and_then(|sparse| sparse.range(..at).next_back());
        if let Some((first, summary)) = before
            && summary.end == at
            && summary.messages < SPARSE_ENTRIES as u64 / 2
        {
            at = queue.first.max(*first);
        }
        let (mut blocks, mut entries) = (Vec::new(), 0);
        while at < to && entries < COMPACT_ENTRIES_MAX && blocks.len() < COMPACT_BLOCKS_MAX {
            let block = match self.in_memory(key, at) {
                Some(block) => block,
                None => Arc::new(stored_block(tables, key, at)?),
            };
            entries += block.entries.len();
            at = block.end();
            blocks.push(block);
        }
        Ok(blocks)
    }

    /// Replaces adjacent blocks of earlier frames by sparse ones that cover the same offsets.
    pub(super) fn replace(
        &mut self,
        key: QueueKey,
        before: &[Arc<Block>],
        after: Vec<Block>,
        batch: &mut Batch,
    ) {
        let (Some(first), Some(last)) = (before.first(), before.last()) else { return };
        for block in before {
            Block::delete(key.numbers(), block.first, batch);
            if self.sparse.get_mut(&key).is_some_and(|sparse| sparse.remove(&block.first).is_some()) {
                SparseSummary::delete(key.numbers(), block.first, batch);
            }
        }
        self.rewrite(key, first.first..last.end(), after);
        self.loosen_start(key);
    }

    /// Removes the summaries of the blocks that start before `first`.
    pub(super) fn forget_sparse_before(&mut self, key: QueueKey, first: u64, batch: &mut Batch) {
        let Some(sparse) = self.sparse.get_mut(&key) else { return };
        let kept = sparse.split_off(&first);
        let gone = std::mem::replace(sparse, kept);
        if sparse.is_empty() {
            self.sparse.remove(&key);
        }
        if let Some(from) = gone.keys().next() {
            SparseSummary::delete_range(key.numbers(), *from, first, batch);
        }
    }
}

#[cfg(test)]
mod tests {
    use store::position::LogPosition;
    use store::tables::MemoryTables;
    use store::tables::queues::consume_queue::{Entry, QueueRow};

    use super::*;
    use crate::names::TopicId;

    const KEY: QueueKey = QueueKey { topic: TopicId(1), number: 0 };

    fn entry(position: u64, is_pinned: bool) -> Entry {
        Entry { position: LogPosition(position), length: 1, tag_hash: 0, order_hash: 0, is_pinned }
    }

    /// Messages at 0, 4 and 9 (pinned), then 10 and 12. The queue ends at 20.
    fn tables() -> MemoryTables {
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        QueueRow { queue: KEY.numbers(), first: 0, end_at_least: 0 }.put(&mut batch);
        let mut pinned = Block::new(0, 5);
        for offset in [0, 4, 9] {
            pinned.skip_to(offset);
            pinned.push(entry(offset, true), 5);
        }
        let mut rest = Block::new(10, 5);
        rest.push(entry(10, false), 5);
        rest.skip_to(12);
        rest.push(entry(12, false), 5);
        rest.skip_to(20);
        for block in [pinned, rest] {
            block.put(KEY.numbers(), &mut batch);
            SparseSummary::of(&block).put(KEY.numbers(), block.first, &mut batch);
        }
        tables.write(&batch).unwrap();
        tables
    }

    #[test]
    fn only_messages_count() {
        let tables = tables();
        let mut queues = Queues::open(&tables).unwrap();
        assert_eq!((queues.bounds(KEY), queues.count_from(KEY, 0)), ((0, 20), 5));
        assert_eq!([10, 20].map(|offset| queues.count_from(KEY, offset)), [2, 0]);
        assert_eq!(
            [1, 5, 9].map(|offset| queues.count_exactly_from(&tables, KEY, offset).unwrap()),
            [4, 3, 3]
        );
        // With the block in memory the count is exact.
        queues.block(&tables, KEY, 5).unwrap();
        assert_eq!([1, 5, 9].map(|offset| queues.count_from(KEY, offset)), [4, 3, 3]);
    }

    #[test]
    fn the_first_message_is_found_across_gaps() {
        let tables = tables();
        let queues = Queues::open(&tables).unwrap();
        let first = |offset| queues.first_message_from(&tables, KEY, offset).unwrap();
        assert_eq!([0, 1, 5, 10, 11, 13, 20, 25].map(first), [0, 4, 9, 10, 12, 20, 20, 25]);
    }

    #[test]
    fn the_log_is_needed_in_order_after_the_pinned_blocks() {
        let tables = tables();
        let mut queues = Queues::open(&tables).unwrap();
        assert_eq!([0, 3, 10, 25].map(|offset| queues.pinned_up_to(KEY, offset)), [10, 10, 10, 25]);
        assert_eq!(queues.lowest(&tables, 9).unwrap(), Some(Some((LogPosition(10), KEY))));
        let mut batch = Batch::default();
        queues.trim(&tables, KEY, 11, &mut batch).unwrap();
        assert_eq!((queues.count_from(KEY, 0), queues.sparse[&KEY].len()), (1, 1));
        assert_eq!(queues.lowest(&tables, 9).unwrap(), Some(Some((LogPosition(12), KEY))));
    }
}
