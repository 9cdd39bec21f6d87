//! Half messages: stored in the log, but in no queue until their transaction is committed.

use std::collections::{BTreeMap, BTreeSet};

use errors::ErrorText;
use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::pinned::PinOwner;
use store::tables::waiting::half::HalfRow;
use store::tables::waiting::pending::Pending;
use store::tables::waiting::resolved::{End, ResolvedRow};
use store::tables::{Batch, RowKind};

use super::timers::queue_of;
use crate::broker::each_row;
use crate::limits::HALVES_MAX;
use crate::messages::pinned::PinnedRecords;
use crate::names::{QueueKey, QueueOffset, TopicId};
use crate::outcome::Outcome;
use crate::request::{BusinessKey, KeyTimes, MessageLocation, Published, Rejection, Resolution};
use crate::{Discard, Machine, MachineFailure, TransactionEnded};

/// The stored offset of a commit that has repeated a delayed message. No queue has it.
pub(crate) const NO_OFFSET: u64 = u64::MAX;

/// The half messages of open transactions.
#[derive(Default)]
pub(crate) struct Halves {
    rows: BTreeMap<u64, HalfRow>,
    /// (next check, number)
    checks: BTreeSet<(u64, u64)>,
    /// Number of half messages by topic. Topics without any are not listed.
    counts: BTreeMap<TopicId, u64>,
}

impl Halves {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Halves, MachineFailure> {
        let mut halves = Halves::default();
        each_row(tables, RowKind::Half, |key, value| {
            let row = HalfRow::read(key, value)?;
            halves.checks.insert((row.next_check_ms, row.number));
            halves.count(&row);
            halves.rows.insert(row.number, row);
            Some(())
        })?;
        Ok(halves)
    }

    pub(crate) fn get(&self, number: u64) -> Option<&HalfRow> {
        self.rows.get(&number)
    }

    /// Stores a new or changed row.
    pub(crate) fn put(&mut self, row: HalfRow, batch: &mut Batch) {
        row.put(batch);
        self.checks.insert((row.next_check_ms, row.number));
        match self.rows.insert(row.number, row) {
            None => self.count(&row),
            Some(before) if before.next_check_ms != row.next_check_ms => {
                self.checks.remove(&(before.next_check_ms, before.number));
            }
            Some(_) => {}
        }
    }

    fn count(&mut self, row: &HalfRow) {
        *self.counts.entry(TopicId(row.message.queue.0)).or_default() += 1;
    }

    fn remove(&mut self, number: u64, batch: &mut Batch) -> Option<HalfRow> {
        let row = self.rows.remove(&number)?;
        self.checks.remove(&(row.next_check_ms, number));
        let topic = TopicId(row.message.queue.0);
        let count = self.counts.get_mut(&topic).expect("a half message is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&topic);
        }
        HalfRow::delete(number, batch);
        Some(row)
    }

    /// Updates a half message: its record was relocated to `position`.
    pub(crate) fn move_to(&mut self, number: u64, position: LogPosition, batch: &mut Batch) {
        if let Some(row) = self.rows.get_mut(&number) {
            row.message.entry.position = position;
            row.put(batch);
        }
    }

    /// Deletes the half messages of a topic.
    pub(crate) fn delete_topic(&mut self, topic: TopicId, pinned: &mut PinnedRecords, batch: &mut Batch) {
        let of_it = self.rows.values().filter(|row| row.message.queue.0 == topic.0);
        for number in of_it.map(|row| row.number).collect::<Vec<_>>() {
            let row = self.remove(number, batch).expect("it was there a moment ago");
            pinned.remove(row.message.entry.position, PinOwner::Half { number });
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// Stores a message until its transaction ends.
    pub(crate) fn begin_transaction(
        &mut self,
        number: u64,
        message: Pending,
        check_after_ms: u64,
        business_key: Option<BusinessKey>,
    ) -> Result<(), Rejection> {
        if self.halves.rows.len() >= HALVES_MAX && !self.after_damage.accepts_all {
            return Err(Rejection::Full(errors::transactions_full(HALVES_MAX)));
        }
        let stored_ms = self.progress.log_time_ms();
        let next_check_ms = stored_ms.saturating_add(check_after_ms);
        let row = HalfRow { number, message, stored_ms, next_check_ms, checks: 0, business_key };
        self.effects.waiting_changed = true;
        self.halves.put(row, self.progress.batch());
        self.pinned.put(message.entry.position, message.entry.length, PinOwner::Half { number });
        Ok(())
    }

    /// Ends a transaction. A repetition gets the same answer. Number and id must both match, so no other message is
    /// ever changed.
    pub(crate) fn end_transaction(
        &mut self,
        number: u64,
        id: u128,
        resolution: Resolution,
        repeats_delayed: bool,
        key_times: Option<KeyTimes>,
    ) -> Outcome {
        if let Some(ResolvedRow { end, .. }) =
            self.resolved.get(number).filter(|ended| ended.id == id).copied()
        {
            if planted(PlantedBug::ExpiredTransactionCommits)
                && let (End::GivenUp { message, .. }, Resolution::Commit) = (end, resolution)
            {
                return self.commit_expired(&message);
            }
            return ended_already(&end, resolution);
        }
        let known = self.halves.rows.get(&number).filter(|row| row.message.id == id);
        if known.is_none() {
            return over(errors::transaction_unknown());
        }
        let row = self.halves.remove(number, self.progress.batch()).expect("it is known");
        self.pinned.remove(row.message.entry.position, PinOwner::Half { number });
        let log_time_ms = self.progress.log_time_ms();
        let queue = queue_of(&row.message);
        let waited_ms = log_time_ms.saturating_sub(row.stored_ms);
        self.effects.transactions_ended.push(TransactionEnded { topic: queue.topic, resolution, waited_ms });
        if resolution != Resolution::Commit {
            self.note_discarded(row.message, Discard::Uncommitted);
        }
        let (end, outcome) = match resolution {
            Resolution::Commit => {
                let (queue, offset, duplicate) = self.commit(&row, repeats_delayed, key_times);
                let published = Published { queue, place: place_at(offset), duplicate };
                (End::Committed { queue: queue.numbers(), offset }, Outcome::Published(published))
            }
            Resolution::Rollback => (End::RolledBack, Outcome::Done),
            Resolution::GiveUp => {
                let HalfRow { message, stored_ms, checks, .. } = row;
                (End::GivenUp { message, stored_ms, checks }, Outcome::Done)
            }
        };
        self.resolved.put(ResolvedRow { ended_ms: log_time_ms, number, id, end }, self.progress.batch());
        outcome
    }

    /// Puts a half message into its queue, unless it repeats another message. Returns the queue, the offset, and whether it was a
    /// repeat.
    fn commit(
        &mut self,
        row: &HalfRow,
        repeats_delayed: bool,
        key_times: Option<KeyTimes>,
    ) -> (QueueKey, u64, bool) {
        let queue = queue_of(&row.message);
        let key = row.business_key.map(|key| key_times.map_or(key, |times| times.at_commit(key)));
        if let Some(first) = key.and_then(|key| self.holder_of(queue.topic, key))
            && (repeats_delayed || first.offset().is_some())
        {
            return (first.queue, first.offset().map_or(NO_OFFSET, |offset| offset.0), true);
        }
        let offset = self.append_pinned(queue, row.message.entry);
        if let Some(key) = key {
            self.take_key(key, queue, MessageLocation::Queued(QueueOffset(offset)));
        }
        (queue, offset, false)
    }

    /// A planted bug: delivers the message of an expired transaction.
    fn commit_expired(&mut self, message: &Pending) -> Outcome {
        let queue = queue_of(message);
        let place = MessageLocation::Queued(QueueOffset(self.append_pinned(queue, message.entry)));
        Outcome::Published(Published { queue, place, duplicate: false })
    }

    /// Sets when the next check of each half message is due. If `counted`, this one counts as a check.
    pub(crate) fn note_checks(&mut self, numbers: &[u64], again_after_ms: u64, counted: bool) -> Outcome {
        let next_check_ms = self.progress.log_time_ms().saturating_add(again_after_ms);
        for number in numbers {
            if let Some(row) = self.halves.rows.get(number).copied() {
                let row =
                    HalfRow { next_check_ms, checks: row.checks.saturating_add(u32::from(counted)), ..row };
                self.halves.put(row, self.progress.batch());
            }
        }
        Outcome::Done
    }

    /// Half messages whose check is due at `now_ms` (log time), the longest overdue first.
    pub fn checks_due(&self, now_ms: u64, max: usize) -> Vec<HalfRow> {
        let due = self.halves.checks.range(..=(now_ms, u64::MAX)).take(max);
        due.map(|(_, number)| self.halves.rows[number]).collect()
    }

    /// Log time of the next check, in milliseconds since 1970.
    pub fn next_check_ms(&self) -> Option<u64> {
        self.halves.checks.first().map(|(next_ms, _)| *next_ms)
    }

    /// The half messages, the oldest first.
    pub fn half_messages(&self) -> impl Iterator<Item = &HalfRow> {
        self.halves.rows.values()
    }

    /// The half messages from this number on, the oldest first.
    pub fn half_messages_from(&self, number: u64) -> impl Iterator<Item = &HalfRow> {
        self.halves.rows.range(number..).map(|(_, row)| row)
    }

    /// Number of half messages by topic. Topics without any are not listed.
    pub fn half_counts(&self) -> &BTreeMap<TopicId, u64> {
        &self.halves.counts
    }

    /// Whether [`Machine::given_up`] has reached its limit, and so lacks the oldest ones.
    pub fn forgets_given_up(&self) -> bool {
        self.resolved.forgets_given_up()
    }

    /// The half messages of transactions that expired within the last day, the oldest first.
    pub fn given_up(&self) -> impl Iterator<Item = &ResolvedRow> {
        self.resolved.given_up().filter(|row| match &row.end {
            End::GivenUp { message, .. } => !self.is_deleted(TopicId(message.queue.0)),
            _ => false,
        })
    }
}

fn ended_already(end: &End, resolution: Resolution) -> Outcome {
    match (end, resolution) {
        (End::Committed { queue, offset }, Resolution::Commit) => Outcome::Published(Published {
            queue: QueueKey { topic: TopicId(queue.0), number: queue.1 },
            place: place_at(*offset),
            duplicate: true,
        }),
        (End::RolledBack, Resolution::Rollback) | (End::GivenUp { .. }, Resolution::GiveUp) => Outcome::Done,
        (End::Committed { .. }, _) => over(errors::transaction_committed()),
        (End::RolledBack, _) => over(errors::transaction_rolled_back()),
        (End::GivenUp { .. }, _) => over(errors::transaction_expired()),
        (End::Recalled, _) => over("it was a delayed message, and recalled".into()),
    }
}

fn place_at(offset: u64) -> MessageLocation {
    match offset {
        NO_OFFSET => MessageLocation::FORGOTTEN,
        _ => MessageLocation::Queued(QueueOffset(offset)),
    }
}

fn over(why: ErrorText) -> Outcome {
    Outcome::Rejected(Rejection::TransactionOver(why))
}
