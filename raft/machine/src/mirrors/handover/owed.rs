//! Reads a broker group for the inventory of another cluster's promotion.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};
use store::tables::consumers::dead_letter::DeadLetterRow;
use store::tables::waiting::keyed_timer::KeyedTimer;
use store::tables::waiting::timer::{TimerKey, TimerRow};
use store::tables::{RowKind, TableStore};

use crate::limits::{DEAD_LETTER_ORIGINS_MAX, DELAYED_PAGE_BYTES, TIMERS_LISTED_MAX, TIMERS_LOOKED_AT_MAX};
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::{Machine, MachineFailure};

/// A queue at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueOwed {
    /// The queue.
    pub queue: QueueKey,
    /// Its first offset.
    pub first: u64,
    /// The offset of its next message.
    pub end: u64,
    /// The delayed messages that will be appended to it.
    pub delayed: u64,
    /// A log position that rises whenever one of them is added, replaced, moved or cancelled, and never by a release. A restart can
    /// lower it to the position of the newest one that still waits. Older nodes report none.
    #[serde(default)]
    pub timers_changed_at: Option<u64>,
    /// The log position at this query. Every later change of a timer has a higher one, on every replica. Older nodes report 0.
    #[serde(default)]
    pub position: u64,
    /// The open transactions of its topic, in the whole broker group.
    pub transactions: u64,
    /// The consumer groups with a cursor, each with its first unacked offset.
    pub readers: Vec<(ConsumerGroupId, u64)>,
}

/// Dead letters that were not sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterCount {
    /// The topic of dead letters.
    pub topic: TopicId,
    /// The topic that they came from, if it is known.
    pub from: Option<TopicId>,
    /// Their number.
    pub count: u64,
}

/// In place of a due time, it asks [`Machine::delayed`] for the messages with a timer key, in the order of their keys. No move changes
/// that order, so a reader misses none. Older nodes find no timer after that time.
pub const BY_TIMER_KEY: u64 = u64::MAX;

/// Some delayed messages of a queue, and the queue at the same moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayedPage {
    /// The offset of the queue's next message.
    pub end: u64,
    /// The number of all its delayed messages.
    pub delayed: u64,
    /// The position and the length of each record, in the order of release.
    pub records: Vec<(u64, u32)>,
    /// The due time and the number of the last scanned timer. Unchanged if there are no others.
    pub last: (u64, u64),
    /// Whether the scan has reached the last timer of that moment. Older nodes never say so.
    #[serde(default)]
    pub is_last: bool,
}

impl<T: TableStore> Machine<T> {
    /// The state of a queue.
    pub fn owed(&self, queue: QueueKey) -> QueueOwed {
        let (first, end) = self.queues.bounds(queue);
        let cursors = self.cursors_in(queue).into_iter();
        QueueOwed {
            queue,
            first,
            end,
            delayed: self.timers.count_in(queue),
            timers_changed_at: Some(self.timers.changed_at.get(&queue).copied().unwrap_or(0)),
            position: self.progress.position,
            transactions: self.half_counts().get(&queue.topic).copied().unwrap_or(0),
            readers: cursors.map(|key| (key.consumer, self.cursors[&key].acked_below())).collect(),
        }
    }

    /// The delayed messages of a queue after the timer with this due time and number. Scans only a limited number. See also
    /// [`BY_TIMER_KEY`].
    ///
    /// # Errors
    /// The tables cannot be read, or are damaged.
    pub fn delayed(&self, queue: QueueKey, last: (u64, u64)) -> Result<DelayedPage, MachineFailure> {
        let (end, delayed) = (self.queues.bounds(queue).1, self.timers.count_in(queue));
        let mut page = DelayedPage { end, delayed, records: Vec::new(), last, is_last: true };
        let (tables, is_by_key) = (self.progress.tables(), last.0 == BY_TIMER_KEY);
        let (from, to) = match is_by_key {
            // The number is the upper half of the first hash.
            true => {
                let keys = |topic: u32| [&RowKind::KeyedTimer.first_key()[..], &topic.to_be_bytes()].concat();
                let from = [keys(queue.topic.0), last.1.to_be_bytes().to_vec()].concat();
                (from, keys(queue.topic.0.saturating_add(1)))
            }
            false => {
                let after = TimerKey { due_ms: last.0, number: last.1 }.max(self.timers.gone_to);
                ([&after.bytes()[..], &[0]].concat(), RowKind::Timer.end_key().to_vec())
            }
        };
        let (mut scanned, mut bytes, mut failure) = (0, 0, None);
        let mut take = |row: Option<TimerRow>, last: (u64, u64)| {
            if let Some(row) = row.filter(|row| row.message.queue == queue.numbers()) {
                let entry = row.message.entry;
                bytes += entry.length as usize;
                if bytes > DELAYED_PAGE_BYTES && !page.records.is_empty() {
                    page.is_last = false;
                    return ControlFlow::Break(());
                }
                page.records.push((entry.position.0, entry.length));
            }
            (scanned, page.last) = (scanned + 1, last);
            page.is_last = scanned < TIMERS_LOOKED_AT_MAX && page.records.len() < TIMERS_LISTED_MAX;
            match page.is_last {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        };
        let mut hashes = Vec::new();
        tables.scan(&from, Some(&to), &mut |key, value| {
            if is_by_key {
                hashes.extend(key.last_chunk().copied().map(u128::from_be_bytes));
                return if hashes.len() < TIMERS_LISTED_MAX {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                };
            }
            let Some(row) = TimerRow::read(key, value) else {
                failure = Some(RowKind::Timer.malformed(key));
                return ControlFlow::Break(());
            };
            take(Some(row), (row.key.due_ms, row.key.number))
        })?;
        for &hash in &hashes {
            // A timer that is due counts, too: it is not in its queue yet.
            let mut row = None;
            if let Some(key) = (KeyedTimer { topic: queue.topic.0, hash }).get(tables)? {
                row = tables.get(&key.bytes())?.and_then(|value| TimerRow::read(&key.bytes(), &value));
            }
            if take(row, (BY_TIMER_KEY, ((hash >> 64) as u64).saturating_add(1))).is_break() {
                break;
            }
        }
        page.is_last &= hashes.len() < TIMERS_LISTED_MAX;
        failure.map_or(Ok(page), |error| Err(error.into()))
    }

    /// Returns a function that counts the dead letters of a queue. It reads many rows, and needs no lock on the machine.
    pub fn dead_letter_counter(
        &self,
        queue: QueueKey,
    ) -> impl FnOnce() -> Result<Vec<DeadLetterCount>, MachineFailure> + use<T> {
        let (tables, (first, end)) = (self.progress.tables().clone(), self.queues.bounds(queue));
        move || {
            let (mut counts, mut rows) = (BTreeMap::new(), 0);
            DeadLetterRow::scan(&tables, queue.numbers(), first, |row| {
                if row.offset >= end || rows == DEAD_LETTER_ORIGINS_MAX {
                    return ControlFlow::Break(());
                }
                rows += 1;
                *counts.entry(Some(TopicId(row.from.0))).or_default() += u64::from(row.resent.is_none());
                ControlFlow::Continue(())
            })?;
            counts.insert(None, end - first - rows);
            let counts = counts.into_iter().filter(|(_, count)| *count > 0);
            Ok(counts.map(|(from, count)| DeadLetterCount { topic: queue.topic, from, count }).collect())
        }
    }
}
