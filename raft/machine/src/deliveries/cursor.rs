//! The cursor of a consumer group in a queue: its unacked messages, and the indexes that find them quickly.
//!
//! `next` is the first unread offset. An offset below it is acknowledged, unless it is in `unacked`. Everything else
//! here, except the [unread retries](super::unread_retries), is derived from these two and from the log time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut, Range};

use store::tables::Batch;
use store::tables::consumers::cursor::{CursorNumbers, CursorRow, LastChanges, Read};
use store::tables::consumers::lease::{OFFSETS_PER_ROW, UnackedMessage, delete_rows, put_row};

use super::isolation::is_open_retry;
use super::unacked::{Deadlines, Unacked};
use super::unread_retries::retried_slot;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};

/// A consumer group and a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CursorKey {
    pub consumer: ConsumerGroupId,
    pub queue: QueueKey,
}

impl CursorKey {
    pub(crate) fn of(numbers: CursorNumbers) -> CursorKey {
        let (consumer, topic, number) = numbers;
        CursorKey { consumer: ConsumerGroupId(consumer), queue: QueueKey { topic: TopicId(topic), number } }
    }

    pub(crate) fn numbers(self) -> CursorNumbers {
        (self.consumer.0, self.queue.topic.0, self.queue.number)
    }
}

/// The cursor of a consumer group in a queue.
#[derive(Default)]
pub(crate) struct Cursor {
    /// The first unread offset. All messages below it were delivered, parked or skipped.
    pub next: u64,
    /// The number of the newest lease.
    pub last_lease: u64,
    /// The consumer group's last read of the queue. After a pull, its commits delete all unacked messages. `None` if there was no
    /// read since feature level 12: see [`crate::Machine::last_read`].
    pub last_read: Option<Read>,
    /// Whether it was pulled since its offset was last reset. A client that pulls may still run, and be ahead of `next`.
    pub was_pulled: bool,
    /// Only commands of feature level 12 create it, so all replicas have the same. Most cursors have none.
    pub changes: Option<Box<LastChanges>>,
    /// Whether one of these fields changed in the current frame.
    pub is_changed: bool,
    /// `None` if there is nothing to store. This saves memory: a million lite topics have as many cursors, most of them
    /// without unacked messages.
    open: Option<Box<UnackedMessages>>,
}

/// The unacked messages of a cursor, and recent acknowledgements. A [`Cursor`] dereferences to this. The first write
/// access allocates it, and [`Cursor::fold`] frees it.
pub(crate) struct UnackedMessages {
    pub unacked: Unacked,
    /// The leases that end after `drained_to_ms`.
    pub deadlines: Deadlines,
    /// Messages that may be redelivered now. It may contain messages that their message group blocks. After the
    /// deadlines are drained, all messages that are not blocked are in it.
    pub ready: BTreeSet<u64>,
    /// Leases that ended by this time were moved from `deadlines` to `ready`.
    pub drained_to_ms: u64,
    /// Number of messages that wait for their message group.
    pub parked: usize,
    /// Number of leases that the leader renews.
    pub renewed: usize,
    /// The client and the offset of each lease for which [`is_open_retry`] holds.
    pub open_retries: BTreeSet<(u64, u64)>,
    /// The offsets of the retried dead letters among the unacked messages.
    pub retried: BTreeSet<u64>,
    /// The retried dead letters from `next` on, each with its order hash. They share the rows of the unacked messages.
    pub unread_retries: BTreeMap<u64, u64>,
    /// The leases of each receive, by its attempt id: see [`Cursor::granted`].
    grants: BTreeMap<u64, Grant>,
    /// Unacked offsets by message group.
    pub message_groups: BTreeMap<u64, BTreeSet<u64>>,
    /// Leases acknowledged in the last minute: first lease of a run → (first offset, count).
    pub acknowledged_runs: BTreeMap<u64, (u64, u64)>,
    pub(super) dirty_rows: BTreeSet<u64>,
}

/// The unacked messages that one receive leased. They are in a range of offsets, mostly without others.
#[derive(Clone, Copy)]
struct Grant {
    /// The lowest offset that it leased, and the highest one.
    offsets: (u64, u64),
    /// Number of unacked messages.
    count: usize,
}

impl UnackedMessages {
    const NOTHING: UnackedMessages = UnackedMessages {
        unacked: Unacked::NONE,
        deadlines: Deadlines::NONE,
        ready: BTreeSet::new(),
        drained_to_ms: 0,
        parked: 0,
        renewed: 0,
        open_retries: BTreeSet::new(),
        retried: BTreeSet::new(),
        unread_retries: BTreeMap::new(),
        grants: BTreeMap::new(),
        message_groups: BTreeMap::new(),
        acknowledged_runs: BTreeMap::new(),
        dirty_rows: BTreeSet::new(),
    };
}

impl Deref for Cursor {
    type Target = UnackedMessages;

    fn deref(&self) -> &UnackedMessages {
        static NOTHING: UnackedMessages = UnackedMessages::NOTHING;
        self.open.as_deref().unwrap_or(&NOTHING)
    }
}

impl DerefMut for Cursor {
    fn deref_mut(&mut self) -> &mut UnackedMessages {
        self.open.get_or_insert_with(|| Box::new(UnackedMessages::NOTHING))
    }
}

impl Cursor {
    pub(crate) fn at(next: u64, last_lease: u64) -> Cursor {
        Cursor { next, last_lease, is_changed: true, ..Cursor::default() }
    }

    pub(crate) fn of(row: &CursorRow) -> Cursor {
        let CursorRow { last_read, was_pulled, .. } = *row;
        let changes = row.changes.map(Box::new);
        Cursor { last_read, was_pulled, changes, ..Cursor::at(row.next, row.last_lease) }
    }

    /// All messages below this offset are acknowledged.
    pub(crate) fn acked_below(&self) -> u64 {
        self.unacked.first().unwrap_or(self.next)
    }

    /// The retried dead letters, unacked or unread, by ascending offset.
    pub(crate) fn retried_slots(&self) -> Vec<(u64, UnackedMessage)> {
        let unacked = self.retried.iter().map(|offset| (*offset, self.unacked.at(*offset)));
        unacked
            .chain(self.unread_retries.iter().map(|(offset, hash)| (*offset, retried_slot(*hash))))
            .collect()
    }

    /// Returns the number of a new lease, which is above `floor`.
    pub(crate) fn new_lease(&mut self, floor: u64) -> u64 {
        self.last_lease = self.last_lease.max(floor) + 1;
        self.is_changed = true;
        self.last_lease
    }

    /// Adds an unacked message.
    ///
    /// # Panics
    /// If the offset is already there.
    pub(crate) fn insert(&mut self, offset: u64, slot: UnackedMessage) {
        self.insert_run(offset..offset + 1, slot);
    }

    /// Adds adjacent unacked messages, at least one. They differ from `slot`, the first one, only in their consecutive leases.
    ///
    /// # Panics
    /// If one of the offsets is already there.
    pub(crate) fn insert_run(&mut self, offsets: Range<u64>, slot: UnackedMessage) {
        let first = offsets.start;
        let last = offsets.end - 1;
        let count = (offsets.end - first) as usize;
        self.dirty_rows.extend(first / OFFSETS_PER_ROW..=last / OFFSETS_PER_ROW);
        if slot.order_hash != 0 {
            self.message_groups.entry(slot.order_hash).or_default().extend(offsets.clone());
        }
        if slot.is_retried {
            self.retried.extend(offsets.clone());
        }
        self.unacked.insert(offsets.clone(), slot);
        if !slot.is_leased() {
            self.parked += count;
            offsets.for_each(|offset| self.make_ready_if_first(offset, &slot));
            return;
        }
        self.renewed += usize::from(slot.renew_until_ms != 0) * count;
        if is_open_retry(&slot) {
            self.open_retries.extend(offsets.clone().map(|offset| (slot.client, offset)));
        }
        if slot.request != 0 {
            let none = Grant { offsets: (first, last), count: 0 };
            let grant = self.grants.entry(slot.request).or_insert(none);
            grant.offsets = (grant.offsets.0.min(first), grant.offsets.1.max(last));
            grant.count += count;
        }
        self.await_end(offsets, &slot);
    }

    /// Removes an unacked message. The next one of its message group may become ready.
    pub(crate) fn remove(&mut self, offset: u64) -> Option<UnackedMessage> {
        self.remove_run(offset, 1, |_| true).map(|(slot, _)| slot)
    }

    /// Removes the unacked message at `first` if `wanted` accepts it, and the next ones of its run: at most `most` in all.
    /// Returns the first message and their number. Messages with a message group go one by one.
    pub(crate) fn remove_run(
        &mut self,
        first: u64,
        most: u64,
        wanted: impl FnOnce(&UnackedMessage) -> bool,
    ) -> Option<(UnackedMessage, u64)> {
        let (slot, end) = self.unacked.run_at(first).filter(|(slot, _)| wanted(slot))?;
        let count = if slot.order_hash == 0 { most.min(end - first) } else { 1 };
        let offsets = first..first + count;
        self.unacked.remove(offsets.clone());
        self.dirty_rows.extend(first / OFFSETS_PER_ROW..=(offsets.end - 1) / OFFSETS_PER_ROW);
        if !self.ready.is_empty() {
            offsets.clone().for_each(|offset| _ = self.ready.remove(&offset));
        }
        if is_open_retry(&slot) {
            offsets.clone().for_each(|offset| _ = self.open_retries.remove(&(slot.client, offset)));
        }
        if slot.is_retried {
            offsets.clone().for_each(|offset| _ = self.retried.remove(&offset));
        }
        if slot.is_leased() {
            self.deadlines.remove(slot.until_ms, offsets);
            self.renewed -= usize::from(slot.renew_until_ms != 0) * count as usize;
            self.leave_grant(slot.request, count as usize);
        } else {
            self.parked -= count as usize;
        }
        self.leave_message_group(first, slot.order_hash);
        Some((slot, count))
    }

    /// Changes a lease in place. Only [`Cursor::mark_retried`] may change `is_retried`, because that has an index.
    pub(crate) fn change(&mut self, offset: u64, change: impl FnOnce(&mut UnackedMessage)) {
        let before = self.unacked.at(offset);
        let mut after = before;
        change(&mut after);
        self.unacked.remove(offset..offset + 1);
        self.unacked.insert(offset..offset + 1, after);
        self.dirty_rows.insert(offset / OFFSETS_PER_ROW);
        self.renewed -= usize::from(before.renew_until_ms != 0);
        self.renewed += usize::from(after.renew_until_ms != 0);
        if is_open_retry(&before) {
            self.open_retries.remove(&(before.client, offset));
        }
        if is_open_retry(&after) {
            self.open_retries.insert((after.client, offset));
        }
        if before.until_ms != after.until_ms {
            self.deadlines.remove(before.until_ms, offset..offset + 1);
            self.ready.remove(&offset);
            self.await_end(offset..offset + 1, &after);
        }
    }

    /// Sets whether an unacked message counts as a retried dead letter.
    pub(crate) fn mark_retried(&mut self, offset: u64, is_retried: bool) {
        let differs = if is_retried { self.retried.insert(offset) } else { self.retried.remove(&offset) };
        if differs {
            self.change(offset, |slot| slot.is_retried = is_retried);
        }
    }

    /// Frees the memory of a cursor without unacked messages.
    pub(crate) fn fold(&mut self) {
        let Some(open) = self.open.as_deref_mut() else { return };
        if !open.unacked.is_empty() || !open.unread_retries.is_empty() || !open.dirty_rows.is_empty() {
            return;
        }
        // Replace all maps, because an emptied map still has an allocated node. Without unacked messages only
        // `acknowledged_runs` has data.
        let acknowledged_runs = std::mem::take(&mut open.acknowledged_runs);
        match acknowledged_runs.is_empty() {
            true => self.open = None,
            false => *open = UnackedMessages { acknowledged_runs, ..UnackedMessages::NOTHING },
        }
    }

    /// Moves the leases that ended by `now_ms` from `deadlines` to `ready`.
    pub(crate) fn drain(&mut self, now_ms: u64) {
        if self.unacked.is_empty() {
            return;
        }
        self.drained_to_ms = self.drained_to_ms.max(now_ms);
        while let Some(ended) = self.deadlines.pop_ended(now_ms) {
            for offset in ended {
                let slot = self.unacked.at(offset);
                self.make_ready_if_first(offset, &slot);
            }
        }
    }

    /// Sets the offset and ends all leases. Also deletes their rows.
    pub(crate) fn reset(&mut self, key: CursorKey, next: u64, batch: &mut Batch) {
        let acknowledged_runs = self.open.take().map(|open| open.acknowledged_runs);
        let open = acknowledged_runs.map(|acknowledged_runs| {
            Box::new(UnackedMessages { acknowledged_runs, ..UnackedMessages::NOTHING })
        });
        let (last_read, was_pulled, changes) = (self.last_read, self.is_pulled(), self.changes.take());
        *self = Cursor { open, last_read, was_pulled, changes, ..Cursor::at(next, self.last_lease) };
        delete_rows(key.numbers(), batch);
    }

    /// Writes the changes since the last call.
    pub(crate) fn put_rows(&mut self, key: CursorKey, batch: &mut Batch) {
        if std::mem::take(&mut self.is_changed) {
            CursorRow {
                cursor: key.numbers(),
                next: self.next,
                last_lease: self.last_lease,
                last_read: self.last_read,
                was_pulled: self.was_pulled,
                changes: self.changes.as_deref().copied(),
            }
            .put(batch);
        }
        for row in self.take_dirty_rows() {
            let first = row * OFFSETS_PER_ROW;
            let offsets = first..first.saturating_add(OFFSETS_PER_ROW);
            let unread = self.unread_retries.range(offsets.clone());
            let unread = unread.map(|(offset, hash)| (*offset, retried_slot(*hash)));
            put_row(key.numbers(), row, self.unacked.range(offsets).chain(unread), batch);
        }
    }

    /// The rows that changed in the current frame.
    pub(crate) fn dirty_rows(&self) -> impl Iterator<Item = u64> {
        self.dirty_rows.iter().copied()
    }

    pub(crate) fn take_dirty_rows(&mut self) -> BTreeSet<u64> {
        self.open.as_mut().map_or(BTreeSet::new(), |open| std::mem::take(&mut open.dirty_rows))
    }

    /// Notes the end of a run of leases. If they have already ended, the messages are ready.
    fn await_end(&mut self, offsets: Range<u64>, slot: &UnackedMessage) {
        if slot.until_ms > self.drained_to_ms {
            self.deadlines.insert(slot.until_ms, offsets);
        } else {
            offsets.for_each(|offset| self.make_ready_if_first(offset, slot));
        }
    }

    /// Marks a message as ready if it is the first of its message group. Another one becomes ready when the one before
    /// it is removed.
    pub(crate) fn make_ready_if_first(&mut self, offset: u64, slot: &UnackedMessage) {
        let first = match slot.order_hash {
            0 => true,
            order => self.message_groups[&order].first() == Some(&offset),
        };
        if first {
            self.ready.insert(offset);
        }
    }

    /// The unacked messages that the receive with this attempt id leased, by ascending offset.
    pub(crate) fn granted(&self, attempt: u64) -> impl Iterator<Item = (u64, UnackedMessage)> {
        let grant = self.grants.get(&attempt).map(|grant| grant.offsets);
        let between = grant.into_iter().flat_map(move |(first, last)| self.unacked.range(first..last + 1));
        between.filter(move |(_, slot)| slot.request == attempt)
    }

    fn leave_grant(&mut self, request: u64, count: usize) {
        if let Some(grant) = self.grants.get_mut(&request) {
            grant.count -= count;
            if grant.count == 0 {
                self.grants.remove(&request);
            }
        }
    }
}
