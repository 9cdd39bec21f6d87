//! Compacted topics: the newest message of each key stays, and all offsets.
//!
//! The leader finds the messages that can be removed, and proposes [`CompactCommand`]s. The state machine checks each of
//! them by the rows of its key ([`store::tables::queues::compaction`]): a value is removed only if there is a newer one,
//! and a delete marker only if it is the last trace of its key. So an outdated or mistaken command removes too little,
//! never too much. Rows of the current frame are not in the tables yet. That is on the safe side, too.
//!
//! The records that stay are pinned. So they are relocated like all pinned records, and their old part of the log is
//! deleted.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use store::planted::{PlantedBug, planted};
use store::tables::TableStore;
use store::tables::pinned::PinOwner;
use store::tables::queues::compaction::{KeyChange, KeyedMessage};
use store::tables::queues::consume_queue::{Block, Entry};

use crate::command::{CompactCommand, Outdated};
use crate::deliveries::cursor::CursorKey;
use crate::limits::{COMPACT_REMOVED_MAX, DELETE_MARKER_WAIT_MS_MAX, SPARSE_ENTRIES};
use crate::names::{QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::query::{FoundPlace, MessagePlace};
use crate::request::{CompactedKey, Rejection};
use crate::{Machine, MachineFailure};

/// The newest message of a key in a compacted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewestOfKey {
    /// The message.
    pub place: FoundPlace,
    /// Whether it is a delete marker: the key has no value.
    pub deletes: bool,
}

impl<T: TableStore> Machine<T> {
    /// Notes a new message of a compacted topic.
    pub(crate) fn note_key(&mut self, queue: QueueKey, offset: u64, key: CompactedKey) {
        let change = match key.deletes {
            true => KeyChange::Delete { alone_since_ms: None },
            false => KeyChange::Value,
        };
        KeyedMessage { hash: key.hash, offset, change }.put(queue.numbers(), self.progress.batch());
        if self.compacted.insert(queue.topic) {
            KeyedMessage::put_topic(queue.topic.0, self.progress.batch());
        }
    }

    /// Removes outdated messages, as far as they are in the blocks from `from` to `to`. Rewrites these blocks up to a
    /// limit, and returns the offset after them.
    pub(crate) fn compact(&mut self, command: &CompactCommand) -> Result<Outcome, MachineFailure> {
        let CompactCommand { queue, from, to, deletes_kept_ms, ref outdated } = *command;
        if let Some(rejected) = self.topic_is_gone(queue.topic) {
            return Ok(rejected);
        }
        if outdated.len() > COMPACT_REMOVED_MAX {
            let why = format!(
                "at most {COMPACT_REMOVED_MAX} messages are compacted at once, not {}",
                outdated.len()
            );
            return Ok(Outcome::Rejected(Rejection::Invalid(why.into())));
        }
        let blocks = self.queues.to_compact(self.progress.tables(), queue, from, to)?;
        let range = match (blocks.first(), blocks.last()) {
            (Some(first), Some(last)) => first.first..last.end(),
            _ => from..from,
        };
        let (first, _) = self.queues.bounds(queue);
        let cursors = self.cursors_in(queue);
        let mut gone = BTreeSet::new();
        for outdated in outdated {
            let Outdated { mut offset, hash, newer } = *outdated;
            if planted(PlantedBug::CompactionDropsNewest) {
                offset = newer.unwrap_or(offset);
            }
            let is_here = offset < first || range.contains(&offset);
            if is_here && self.is_outdated(queue, outdated, &gone, (cursors.as_slice(), deletes_kept_ms))? {
                KeyedMessage::delete(queue.numbers(), hash, offset, self.progress.batch());
                gone.insert(offset);
            }
        }
        let removes = gone.range(range.clone()).next().is_some();
        if !removes && blocks.iter().all(|block| is_rewritten(block)) {
            return Ok(Outcome::Compacted { reached: range.end, removed: 0 });
        }
        let mut unacked = BTreeSet::new();
        for key in &cursors {
            unacked.extend(self.cursors[key].unacked.range(range.clone()).map(|(offset, _)| offset));
        }
        for offset in gone.intersection(&unacked) {
            self.retain_unacked(queue, *offset)?;
        }
        let removed = gone.range(range.clone()).filter(|offset| !unacked.contains(*offset));
        self.delete_failures(queue, &removed.copied().collect())?;
        let before: usize = blocks.iter().map(|block| block.messages_from(first).count()).sum();
        let merged = self.merge(queue, &blocks, &gone);
        let after: usize = merged.iter().map(|block| block.entries.len()).sum();
        self.queues.replace(queue, &blocks, merged, self.progress.batch());
        Ok(Outcome::Compacted { reached: range.end, removed: (before - after) as u64 })
    }

    /// Whether a message can be removed. `gone`: those that the command has removed already.
    fn is_outdated(
        &mut self,
        queue: QueueKey,
        outdated: &Outdated,
        gone: &BTreeSet<u64>,
        (cursors, deletes_kept_ms): (&[CursorKey], u64),
    ) -> Result<bool, MachineFailure> {
        let Outdated { offset, hash, newer } = *outdated;
        let (numbers, tables) = (queue.numbers(), self.progress.tables());
        let Some(found) = KeyedMessage::get(tables, numbers, hash, offset)? else { return Ok(false) };
        if offset < self.queues.bounds(queue).0 {
            // Retention has deleted the message, and left the row.
            return Ok(true);
        }
        if let Some(newer) = newer {
            return Ok(newer > offset && KeyedMessage::get(tables, numbers, hash, newer)?.is_some());
        }
        let KeyChange::Delete { alone_since_ms } = found.change else { return Ok(false) };
        if planted(PlantedBug::MarkerGoesFirst) {
            return Ok(true);
        }
        let mut is_alone = true;
        KeyedMessage::scan(tables, numbers, (hash, 0), |message| {
            if message.hash != hash {
                return ControlFlow::Break(());
            }
            is_alone = message.offset == offset || gone.contains(&message.offset);
            if is_alone { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if !is_alone {
            return Ok(false);
        }
        let now_ms = self.progress.log_time_ms();
        let Some(since_ms) = alone_since_ms else {
            // A reader that has seen an older value gets the marker, if it is not slower than `deletes_kept_ms`.
            let change = KeyChange::Delete { alone_since_ms: Some(now_ms) };
            KeyedMessage { change, ..found }.put(numbers, self.progress.batch());
            return Ok(false);
        };
        let is_unread = || {
            cursors.iter().any(|key| {
                let cursor = &self.cursors[key];
                cursor.next <= offset || cursor.unacked.contains(offset)
            })
        };
        let has_passed = |ms: u64| since_ms.saturating_add(ms) <= now_ms;
        Ok(has_passed(deletes_kept_ms) && (has_passed(DELETE_MARKER_WAIT_MS_MAX) || !is_unread()))
    }

    /// The blocks without the messages that are gone. All others are pinned.
    fn merge(&mut self, queue: QueueKey, blocks: &[Arc<Block>], gone: &BTreeSet<u64>) -> Vec<Block> {
        let (first, _) = self.queues.bounds(queue);
        let mut merged: Vec<Block> = Vec::new();
        for block in blocks {
            let last = merged.pop_if(|last| !is_full(last));
            let mut into = last.unwrap_or_else(|| Block::new(block.first, block.stored_ms));
            into.make_sparse();
            for (offset, stored_ms, entry) in block.messages_from(block.first) {
                let owner = PinOwner::Entry { queue: queue.numbers(), offset };
                if offset < first || gone.contains(&offset) {
                    if entry.is_pinned {
                        self.pinned.remove(entry.position, owner);
                    }
                    continue;
                }
                if !entry.is_pinned {
                    self.pinned.put(entry.position, entry.length, owner);
                }
                if is_full(&into) {
                    // A relocation rewrites the whole block, so a frame with many messages is divided.
                    let next = Block::new(into.end(), stored_ms);
                    merged.push(std::mem::replace(&mut into, next));
                    into.make_sparse();
                }
                into.skip_to(offset);
                into.push(Entry { is_pinned: true, ..*entry }, stored_ms);
            }
            into.skip_to(block.end());
            into.make_sparse().newest_ms = block.newest_ms();
            merged.push(into);
        }
        merged
    }

    /// Whether a topic is compacted, and had a message. Does not depend on the catalog (rule R6).
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn is_compacted(&self, topic: TopicId) -> Result<bool, MachineFailure> {
        Ok(self.compacted.contains(&topic) || KeyedMessage::has_topic(self.progress.tables(), topic.0)?)
    }

    /// The first offset of a queue from which on the log is needed in order: compaction has not come further.
    pub fn compacted_to(&self, queue: QueueKey) -> u64 {
        let (first, _) = self.queues.bounds(queue);
        self.queues.pinned_up_to(queue, first)
    }

    /// Number of messages in a queue from an offset on.
    pub fn count_from(&self, queue: QueueKey, offset: u64) -> u64 {
        self.queues.count_from(queue, offset)
    }

    /// The offset of the first message in a queue from an offset on, or the queue's end. May read rows in a queue with gaps.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn first_message_from(&self, queue: QueueKey, offset: u64) -> Result<u64, MachineFailure> {
        self.queues.first_message_from(self.progress.tables(), queue, offset)
    }

    /// The newest message of a key in a queue of a compacted topic. `None` if there is none.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn newest_of_key(&self, queue: QueueKey, hash: u128) -> Result<Option<NewestOfKey>, MachineFailure> {
        let tables = self.progress.tables();
        let Some(newest) = KeyedMessage::newest(tables, queue.numbers(), hash)? else { return Ok(None) };
        if newest.offset < self.queues.bounds(queue).0 {
            return Ok(None);
        }
        let found = self.queues.peek(tables, queue, newest.offset)?;
        Ok(found.map(|(entry, stored_ms)| NewestOfKey {
            place: FoundPlace::queued(queue, MessagePlace::of(newest.offset, stored_ms, &entry), &entry),
            deletes: newest.change != KeyChange::Value,
        }))
    }
}

fn is_full(block: &Block) -> bool {
    block.entries.len() >= SPARSE_ENTRIES
}

/// Whether compaction has rewritten the block before.
fn is_rewritten(block: &Block) -> bool {
    block.sparse.is_some() && block.entries.iter().all(|entry| entry.is_pinned)
}
