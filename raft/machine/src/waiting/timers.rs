//! Delayed messages. A release gives them an offset in their queue; their records stay where they are in the log.
//!
//! Their rows are not kept in memory, so a million timers need none: the leader needs only the due time of the next
//! one. All times are log time. A message is released by a frame whose log time has reached the due time, never by an
//! earlier one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::{SystemTime, UNIX_EPOCH};

use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::pinned::PinOwner;
use store::tables::queues::consume_queue::Entry;
use store::tables::waiting::keyed_timer::KeyedTimer;
use store::tables::waiting::pending::Pending;
use store::tables::waiting::resolved::{End, ResolvedRow};
use store::tables::waiting::timer::{TimerKey, TimerRow};
use store::tables::{RowKind, TableStore};

use crate::broker::each_row;
use crate::limits::{RELEASE_MAX, TIMERS_LISTED_MAX, TIMERS_LOOKED_AT_MAX};
use crate::names::{QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::query::{TimerPlace, TimersFound, TimersWanted};
use crate::request::Rejection;
use crate::{Machine, MachineFailure};

/// This node's clock. A state machine must never read it (rule R4); a planted bug does.
fn local_clock_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_millis() as u64)
}

/// Numbers about the delayed messages. Their rows are only in the tables.
#[derive(Default)]
pub(crate) struct Timers {
    /// Number of delayed messages by queue, also of deleted topics. Queues without any are not listed.
    pub counts: BTreeMap<QueueKey, u64>,
    /// See [`crate::handover::QueueOwed::timers_changed_at`]. No row stores it, so no command may depend on it.
    pub changed_at: BTreeMap<QueueKey, u64>,
    /// The log position of the current frame.
    frame_at: u64,
    /// No message is due before this time, in milliseconds since 1970. `None` if there are no delayed messages.
    pub next_due_ms: Option<u64>,
    /// All rows up to this one are deleted. Scans start after it, to skip deleted rows that RocksDB has not compacted
    /// yet.
    pub gone_to: TimerKey,
    /// Rows that the current frame has removed without releasing the message.
    removed: BTreeSet<TimerKey>,
    /// Rows whose records the current frame has relocated, with the new positions.
    moved: BTreeMap<TimerKey, LogPosition>,
    /// The timer keys that the current frame has given or taken away. The tables do not have these rows yet.
    pub(super) keyed: BTreeMap<KeyedTimer, Option<TimerRow>>,
    /// The earliest due time that the current frame has added. Its row is not in the tables yet.
    added_due_ms: Option<u64>,
}

impl Timers {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Timers, MachineFailure> {
        let mut timers = Timers::default();
        each_row(tables, RowKind::Timer, |key, value| {
            let row = TimerRow::read(key, value)?;
            *timers.counts.entry(queue_of(&row.message)).or_default() += 1;
            timers.note_change(&row);
            timers.next_due_ms.get_or_insert(row.key.due_ms);
            if planted(PlantedBug::LastTimerIsNext) {
                timers.next_due_ms = Some(row.key.due_ms);
            }
            Some(())
        })?;
        Ok(timers)
    }

    pub(crate) fn begin_frame(&mut self, position: LogPosition) {
        self.frame_at = position.0;
        self.removed.clear();
        self.moved.clear();
        self.keyed.clear();
        self.added_due_ms = None;
    }

    /// Number of delayed messages for a queue.
    pub(crate) fn count_in(&self, queue: QueueKey) -> u64 {
        self.counts.get(&queue).copied().unwrap_or(0)
    }

    /// Decodes a row, with the changes of the current frame.
    fn row(&self, key: &[u8], value: &[u8]) -> Option<TimerRow> {
        let mut row = TimerRow::read(key, value)?;
        if let Some(to) = self.moved.get(&row.key) {
            row.message.entry.position = *to;
        }
        Some(row)
    }

    /// Notes that a row was added or cancelled. An added row counts with its number, which a restart finds again.
    fn note_change(&mut self, row: &TimerRow) {
        let at = self.changed_at.entry(queue_of(&row.message)).or_default();
        *at = (*at).max(self.frame_at).max(row.key.number);
    }

    /// Updates the numbers for an added row.
    fn added(&mut self, queue: QueueKey, due_ms: u64) {
        let earlier = |before: Option<u64>| Some(before.map_or(due_ms, |before| before.min(due_ms)));
        *self.counts.entry(queue).or_default() += 1;
        self.added_due_ms = earlier(self.added_due_ms);
        self.next_due_ms = earlier(self.next_due_ms);
    }
}

impl<T: TableStore> Machine<T> {
    /// Stores a message until it is due.
    pub(crate) fn wait_until(&mut self, row: TimerRow) {
        let TimerRow { key, message, .. } = row;
        row.put(self.progress.batch());
        self.give_timer_key(&row);
        self.pinned.put(message.entry.position, message.entry.length, owner_of(key));
        self.timers.added(queue_of(&message), key.due_ms);
        self.timers.note_change(&row);
        self.effects.waiting_changed = true;
    }

    /// Releases due messages: they become visible.
    pub(crate) fn release_due(&mut self, up_to_ms: u64, max: u32) -> Result<Outcome, MachineFailure> {
        let due_ms = match planted(PlantedBug::TimerOnLocalClock) {
            false => up_to_ms.min(self.progress.log_time_ms()),
            true => local_clock_ms(),
        };
        let max = (max as usize).min(RELEASE_MAX);
        let (rows, next_due_ms) = self.due_rows(due_ms, max)?;
        let more = next_due_ms.is_some_and(|next| next <= due_ms);
        self.timers.next_due_ms = match (next_due_ms, self.timers.added_due_ms) {
            (Some(next), Some(added)) => Some(next.min(added)),
            (next, added) => next.or(added),
        };
        let mut released = 0;
        for row in rows {
            self.delete_timer(&row)?;
            self.timers.gone_to = row.key;
            let queue = queue_of(&row.message);
            if self.topic_is_gone(queue.topic).is_none() {
                let offset = self.append_pinned(queue, row.message.entry);
                if let Some(key) = row.business_key {
                    self.note_release(key, queue, row.key.number, offset);
                }
                self.effects
                    .released_late_ms
                    .push(self.progress.log_time_ms().saturating_sub(row.key.due_ms));
                released += 1;
            }
        }
        Ok(Outcome::Released { released, more })
    }

    /// Up to `max` due rows, and the due time of the next one.
    fn due_rows(&self, due_ms: u64, max: usize) -> Result<(Vec<TimerRow>, Option<u64>), MachineFailure> {
        let (mut rows, mut next_due_ms, mut malformed) = (Vec::new(), None, None);
        let from = [&self.timers.gone_to.bytes()[..], &[0]].concat();
        self.progress.tables().scan(&from, Some(&RowKind::Timer.end_key()), &mut |key, value| {
            let Some(row) = self.timers.row(key, value) else {
                malformed = Some(RowKind::Timer.malformed(key));
                return ControlFlow::Break(());
            };
            if self.timers.removed.contains(&row.key) {
                return ControlFlow::Continue(());
            }
            if row.key.due_ms > due_ms || rows.len() == max {
                next_due_ms = Some(row.key.due_ms);
                return ControlFlow::Break(());
            }
            rows.push(row);
            ControlFlow::Continue(())
        })?;
        malformed.map_or(Ok((rows, next_due_ms)), |error| Err(error.into()))
    }

    /// Recalls a message that is not due yet. A repetition gets the same answer.
    pub(crate) fn recall(&mut self, due_ms: u64, number: u64, id: u128) -> Result<Outcome, MachineFailure> {
        let key = TimerKey { due_ms, number };
        let not_waiting = Outcome::Rejected(Rejection::NotWaiting);
        if let Some(ended) = self.resolved.get(number) {
            return Ok(match ended.end == End::Recalled && ended.id == id {
                true => Outcome::Done,
                false => not_waiting,
            });
        }
        let Some(row) = self.waiting_timer(key)? else { return Ok(not_waiting) };
        // The sender of a repeat knows only the business key.
        if row.message.id != id && row.business_key.is_none_or(|it| it.hash != id) {
            return Ok(not_waiting);
        }
        if let Some(business_key) = row.business_key {
            self.free_key(business_key, queue_of(&row.message).topic, number);
        }
        self.cancel_timer(&row)?;
        let ended = ResolvedRow { ended_ms: self.progress.log_time_ms(), number, id, end: End::Recalled };
        self.resolved.put(ended, self.progress.batch());
        Ok(Outcome::Done)
    }

    /// A delayed message of an earlier frame that is neither due nor cancelled.
    pub(super) fn waiting_timer(&self, key: TimerKey) -> Result<Option<TimerRow>, MachineFailure> {
        if key.due_ms <= self.progress.log_time_ms() || self.timers.removed.contains(&key) {
            return Ok(None);
        }
        let Some(value) = self.progress.tables().get(&key.bytes())? else { return Ok(None) };
        let row = self.timers.row(&key.bytes(), &value);
        Ok(Some(row.ok_or_else(|| RowKind::Timer.malformed(&key.bytes()))?))
    }

    /// Deletes a delayed message without releasing it.
    pub(crate) fn cancel_timer(&mut self, row: &TimerRow) -> Result<(), MachineFailure> {
        self.timers.removed.insert(row.key);
        if !self.is_deleted(queue_of(&row.message).topic) {
            self.timers.note_change(row);
        }
        self.delete_timer(row)
    }

    fn delete_timer(&mut self, row: &TimerRow) -> Result<(), MachineFailure> {
        row.key.delete(self.progress.batch());
        self.pinned.remove(row.message.entry.position, owner_of(row.key));
        let queue = queue_of(&row.message);
        let count = self.timers.counts.get_mut(&queue).expect("each row is counted");
        *count -= 1;
        if *count == 0 {
            self.timers.counts.remove(&queue);
        }
        self.free_timer_key(row)
    }

    /// Updates a delayed message: its record was relocated to `to`.
    pub(crate) fn move_timer(&mut self, key: TimerKey, to: LogPosition) -> Result<(), MachineFailure> {
        if let Some(value) = self.progress.tables().get(&key.bytes())? {
            let row = TimerRow::read(&key.bytes(), &value);
            let mut row = row.ok_or_else(|| RowKind::Timer.malformed(&key.bytes()))?;
            row.message.entry.position = to;
            row.put(self.progress.batch());
            self.timers.moved.insert(key, to);
        }
        Ok(())
    }

    /// The earliest log time at which a message can be due, in milliseconds since 1970. It may be too early (a release
    /// then finds nothing), never too late. `None` if there are no delayed messages.
    pub fn next_due_ms(&self) -> Option<u64> {
        self.timers.next_due_ms
    }

    /// Delayed messages, ordered by due time. Scans only a limited number.
    pub fn timers(&self, wanted: TimersWanted) -> Result<TimersFound, MachineFailure> {
        let total = self.timer_count();
        let of_topic = wanted.topic.map(|topic| {
            let queues = QueueKey { topic, number: 0 }..=QueueKey { topic, number: u32::MAX };
            self.timers.counts.range(queues).map(|(_, count)| count).sum::<u64>()
        });
        if let Some((topic, key)) = wanted.topic.zip(wanted.key) {
            let places = self.timer_with_key(topic, key)?.iter().map(place_of).collect();
            return Ok(TimersFound { places, total, cut_at_ms: None, next: None, of_topic });
        }
        let from = TimerKey { due_ms: wanted.from_ms, number: wanted.from_number }.max(self.timers.gone_to);
        let (mut places, mut looked_at, mut malformed) = (Vec::new(), 0, None);
        let (mut last_ms, mut cut_at_ms) = (from.due_ms, None);
        let mut next = None;
        self.progress.tables().scan(&from.bytes(), Some(&RowKind::Timer.end_key()), &mut |key, value| {
            let Some(row @ TimerRow { key, message, .. }) = self.timers.row(key, value) else {
                malformed = Some(RowKind::Timer.malformed(key));
                return ControlFlow::Break(());
            };
            if places.len() == wanted.max.min(TIMERS_LISTED_MAX) || looked_at == TIMERS_LOOKED_AT_MAX {
                cut_at_ms = Some(last_ms);
                next = Some((key.due_ms, key.number));
                return ControlFlow::Break(());
            }
            (looked_at, last_ms) = (looked_at + 1, key.due_ms);
            let topic = message.queue.0;
            let is_live = !self.timers.removed.contains(&key) && !self.is_deleted(TopicId(topic));
            if is_live && wanted.topic.is_none_or(|wanted| wanted.0 == topic) {
                places.push(place_of(&row));
            }
            ControlFlow::Continue(())
        })?;
        malformed
            .map_or(Ok(TimersFound { places, total, cut_at_ms, next, of_topic }), |error| Err(error.into()))
    }

    /// Number of delayed messages in each queue that has some.
    pub fn timer_counts(&self) -> &BTreeMap<QueueKey, u64> {
        &self.timers.counts
    }

    /// Number of delayed messages, without those of deleted topics.
    pub fn timer_count(&self) -> u64 {
        self.timers
            .counts
            .iter()
            .filter(|(queue, _)| !self.is_deleted(queue.topic))
            .map(|(_, count)| count)
            .sum()
    }
}

fn place_of(TimerRow { key, message, .. }: &TimerRow) -> TimerPlace {
    let Entry { position, length, .. } = message.entry;
    TimerPlace {
        due_ms: key.due_ms,
        number: key.number,
        topic: message.queue.0,
        id: message.id,
        position,
        length,
    }
}

fn owner_of(key: TimerKey) -> PinOwner {
    PinOwner::Timer { due_ms: key.due_ms, number: key.number }
}

pub(crate) fn queue_of(message: &Pending) -> QueueKey {
    QueueKey { topic: TopicId(message.queue.0), number: message.queue.1 }
}
