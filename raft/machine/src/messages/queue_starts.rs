//! Sorts the queues by their oldest messages: which queue needs the oldest part of the log, and which has the oldest
//! message. With a million lite topics it would be too slow to check every queue.
//!
//! A noted value can be lower than the real one, but never higher. It is checked when its queue is the first in the
//! order, so a trim does not need to update it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::queues::consume_queue::{Block, Entry};

use super::queues::{Queues, stored_block};
use crate::MachineFailure;
use crate::limits::PINNED_BLOCKS_AT_ONCE;
use crate::names::{QueueKey, TopicId};

/// In place of an offset: the position is only a lower bound. An offset can be added to it: no earlier entry needs the log in
/// order.
const SOMEWHERE: u64 = 1 << 63;

/// Queues, by the lowest position that they may need.
type Lows = BTreeSet<(LogPosition, QueueKey)>;

/// The queues, sorted by their first messages. Derived from them.
#[derive(Default)]
pub(crate) struct QueueStarts {
    /// The queues that need the log, by the lowest position that they may need.
    lows: Lows,
    /// The same for the queues of each tiered topic.
    tiered: BTreeMap<TopicId, Lows>,
    /// The queues with messages, by topic and by the earliest time at which the first one may have been stored.
    oldest: BTreeSet<(TopicId, u64, u32)>,
}

/// The noted start of one queue.
#[derive(Clone, Copy, Default)]
pub(crate) struct QueueStart {
    /// Offset and position of the first entry without a pinned record; `None` if there is none. If the offset is below
    /// the queue's first one, or at least [`SOMEWHERE`], the position is a lower bound.
    low: Option<(u64, LogPosition)>,
    /// Offset and store time of the first message; `None` if the queue is empty. If the offset is not the queue's first
    /// one, the time is a lower bound.
    oldest: Option<(u64, u64)>,
}

impl QueueStart {
    /// An offset before which all records are pinned, if a later one may be below `end` without a pin.
    pub(crate) fn unpinned_below(&self, end: LogPosition) -> Option<u64> {
        self.low.filter(|(_, position)| *position < end).map(|(offset, _)| offset % SOMEWHERE)
    }

    /// Whether an appended entry must be noted.
    pub(crate) fn lacks(&self, entry: &Entry) -> bool {
        self.oldest.is_none() || (self.low.is_none() && !entry.is_pinned)
    }
}

/// A position in the list of a topic's queues by age: the time, and the queue number.
pub type Age = (u64, u32);

impl Queues {
    /// Notes an appended entry.
    pub(crate) fn note_appended(&mut self, key: QueueKey, offset: u64, entry: &Entry, log_time_ms: u64) {
        let noted = self.queue_start(key);
        if noted.low.is_none() && !entry.is_pinned {
            self.set_low(key, Some((offset, entry.position)));
        }
        if noted.oldest.is_none() {
            self.set_oldest(key, Some((offset, log_time_ms)));
        }
    }

    /// Notes a queue that was loaded from the tables; `last` is its last block.
    pub(crate) fn note_opened(&mut self, key: QueueKey, last: Option<&Block>) {
        let (first, end) = self.bounds(key);
        let Some(last) = last.filter(|_| first < end) else { return };
        // Most lite topics have one block, so this is exact. Otherwise the exact value is read when it is needed.
        if last.first <= first {
            self.set_oldest(key, Some((first, oldest_ms_in(last, first))));
            let low = first_in_order(last, first);
            self.set_low(key, low);
        } else {
            self.set_oldest(key, Some((SOMEWHERE, 0)));
            self.set_low(key, Some((SOMEWHERE, LogPosition(0))));
        }
    }

    /// Entries were removed or pinned: the noted start is only a lower bound.
    pub(super) fn loosen_start(&mut self, key: QueueKey) {
        let QueueStart { low, oldest } = self.queue_start(key);
        self.set_low(key, low.map(|(_, position)| (SOMEWHERE, position)));
        self.set_oldest(key, oldest.map(|(_, stored_ms)| (SOMEWHERE, stored_ms)));
    }

    /// Removes a queue.
    pub(crate) fn forget_start(&mut self, key: QueueKey) {
        self.set_low(key, None);
        self.set_oldest(key, None);
    }

    /// The lowest log position that a queue needs, and that queue; without the queues of tiered topics. Checks at most
    /// `looks` queues; `None` if that was not enough.
    pub(crate) fn lowest(
        &mut self,
        tables: &impl TableStore,
        looks: usize,
    ) -> Result<Option<Option<(LogPosition, QueueKey)>>, MachineFailure> {
        self.lowest_among(tables, None, looks)
    }

    /// As [`Queues::lowest`], for the queues of a tiered topic, or for those of all other topics.
    pub(crate) fn lowest_among(
        &mut self,
        tables: &impl TableStore,
        tiered: Option<TopicId>,
        looks: usize,
    ) -> Result<Option<Option<(LogPosition, QueueKey)>>, MachineFailure> {
        for _ in 0..looks {
            let lows = match tiered {
                Some(topic) => self.queue_starts.tiered.get(&topic),
                None => Some(&self.queue_starts.lows),
            };
            let Some((position, key)) = lows.and_then(|lows| lows.first()).copied() else {
                return Ok(Some(None));
            };
            if self.low_of(tables, key)? == Some(position) {
                return Ok(Some(Some((position, key))));
            }
        }
        Ok(None)
    }

    /// When the oldest message of a topic was stored.
    pub(crate) fn oldest_of(
        &mut self,
        tables: &impl TableStore,
        topic: TopicId,
    ) -> Result<Option<u64>, MachineFailure> {
        loop {
            let of_it = (topic, 0, 0)..=(topic, u64::MAX, u32::MAX);
            let Some((_, noted_ms, number)) = self.queue_starts.oldest.range(of_it).next().copied() else {
                return Ok(None);
            };
            let stored_ms = self.oldest_ms(tables, QueueKey { topic, number })?;
            if stored_ms == Some(noted_ms) {
                return Ok(stored_ms);
            }
        }
    }

    /// The queues of a topic whose first message was stored before `before_ms`, and where to continue. Starts after
    /// `after` and checks at most `looks` queues.
    pub(crate) fn older_than(
        &mut self,
        tables: &impl TableStore,
        topic: TopicId,
        before_ms: u64,
        after: Option<Age>,
        looks: usize,
    ) -> Result<(Vec<QueueKey>, Option<Age>), MachineFailure> {
        let (mut found, mut at) = (Vec::new(), after);
        for _ in 0..looks {
            let from = match at {
                Some((ms, number)) => Bound::Excluded((topic, ms, number)),
                None => Bound::Included((topic, 0, 0)),
            };
            let to = Bound::Excluded((topic, before_ms, 0));
            if at.is_some_and(|(ms, _)| ms >= before_ms) {
                return Ok((found, None));
            }
            let Some((_, noted_ms, number)) = self.queue_starts.oldest.range((from, to)).next().copied()
            else {
                return Ok((found, None));
            };
            // A queue that is younger than noted moves back in the order: it is found again later, or is too young.
            let key = QueueKey { topic, number };
            if self.oldest_ms(tables, key)? == Some(noted_ms) {
                found.push(key);
            }
            at = Some((noted_ms, number));
        }
        Ok((found, at))
    }

    /// The topics with messages.
    pub(crate) fn topics(&self) -> Vec<TopicId> {
        let mut topics = Vec::new();
        let mut from = Bound::Unbounded;
        while let Some((topic, ..)) = self.queue_starts.oldest.range((from, Bound::Unbounded)).next().copied()
        {
            topics.push(topic);
            from = Bound::Excluded((topic, u64::MAX, u32::MAX));
        }
        topics
    }

    /// Sorts the queues of a topic apart from the others: it is tiered.
    pub(crate) fn set_tiered(&mut self, topic: TopicId) {
        let lows = self.of_topic(topic).filter_map(|(key, queue)| Some((queue.queue_start.low?.1, *key)));
        let lows: Lows = lows.collect();
        for low in &lows {
            self.queue_starts.lows.remove(low);
        }
        self.queue_starts.tiered.insert(topic, lows);
    }

    /// The position of the first entry without a pinned record. `None` if there is none, or the search must continue: a queue
    /// can have millions of pinned records. Then the noted position stays.
    fn low_of(
        &mut self,
        tables: &impl TableStore,
        key: QueueKey,
    ) -> Result<Option<LogPosition>, MachineFailure> {
        let (first, end) = self.bounds(key);
        let Some((noted, position)) = self.queue_start(key).low else { return Ok(None) };
        if (first..SOMEWHERE).contains(&noted) {
            return Ok(Some(position));
        }
        let (mut at, mut found, mut blocks) = (first.max(noted.saturating_sub(SOMEWHERE)), None, 0);
        while found.is_none() {
            at = self.pinned_up_to(key, at);
            if at >= end {
                break;
            }
            if blocks == PINNED_BLOCKS_AT_ONCE {
                self.set_low(key, Some((SOMEWHERE + at, position)));
                return Ok(None);
            }
            blocks += 1;
            let block = match self.in_memory(key, at) {
                Some(block) => block,
                None => Arc::new(stored_block(tables, key, at)?),
            };
            found = first_in_order(&block, at);
            at = block.end();
        }
        self.set_low(key, found);
        Ok(found.map(|(_, position)| position))
    }

    /// When the first message of a queue was stored; `None` if it has none.
    fn oldest_ms(&mut self, tables: &impl TableStore, key: QueueKey) -> Result<Option<u64>, MachineFailure> {
        let (first, end) = self.bounds(key);
        if first == end {
            self.set_oldest(key, None);
            return Ok(None);
        }
        if let Some((_, stored_ms)) = self.queue_start(key).oldest.filter(|(offset, _)| *offset == first) {
            return Ok(Some(stored_ms));
        }
        let stored = match self.in_memory(key, first) {
            Some(block) => block,
            None => Arc::new(stored_block(tables, key, first)?),
        };
        let stored_ms = oldest_ms_in(&stored, first);
        self.set_oldest(key, Some((first, stored_ms)));
        Ok(Some(stored_ms))
    }

    fn queue_start(&self, key: QueueKey) -> QueueStart {
        self.get(key).map_or(QueueStart::default(), |queue| queue.queue_start)
    }

    fn set_low(&mut self, key: QueueKey, low: Option<(u64, LogPosition)>) {
        let Some(noted) = self.queue_start_mut(key) else { return };
        let before = std::mem::replace(&mut noted.low, low);
        let lows = self.queue_starts.lows_of(key.topic);
        if let Some((_, position)) = before {
            lows.remove(&(position, key));
        }
        if let Some((_, position)) = low {
            lows.insert((position, key));
        }
    }

    fn set_oldest(&mut self, key: QueueKey, oldest: Option<(u64, u64)>) {
        let Some(noted) = self.queue_start_mut(key) else { return };
        let before = std::mem::replace(&mut noted.oldest, oldest);
        if let Some((_, stored_ms)) = before {
            self.queue_starts.oldest.remove(&(key.topic, stored_ms, key.number));
        }
        if let Some((_, stored_ms)) = oldest {
            self.queue_starts.oldest.insert((key.topic, stored_ms, key.number));
        }
    }
}

impl QueueStarts {
    fn lows_of(&mut self, topic: TopicId) -> &mut Lows {
        self.tiered.get_mut(&topic).unwrap_or(&mut self.lows)
    }

    /// Removes a topic's queues.
    pub(crate) fn delete_topic(&mut self, topic: TopicId) {
        if self.tiered.remove(&topic).is_none() {
            self.lows.retain(|(_, key)| key.topic != topic);
        }
        self.oldest.retain(|(of, ..)| *of != topic);
    }
}

/// When the first message of a block from the offset `from` on was stored. Without one, the time of the newest message that is
/// gone.
fn oldest_ms_in(block: &Block, from: u64) -> u64 {
    block.messages_from(from).next().map_or(block.newest_ms(), |(_, stored_ms, _)| stored_ms)
}

/// The first entry of a block without a pinned record, from the offset `from` on.
fn first_in_order(block: &Block, from: u64) -> Option<(u64, LogPosition)> {
    let mut in_order = block.messages_from(from).filter(|(.., entry)| !entry.is_pinned);
    in_order.next().map(|(offset, _, entry)| (offset, entry.position))
}
