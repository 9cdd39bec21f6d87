//! Leases messages: first those of the same attempt, then redeliveries, then unread ones.

use std::collections::BTreeSet;
use std::ops::Range;

use store::tables::TableStore;
use store::tables::consumers::cursor::Read;
use store::tables::consumers::journal::JournalEventKind;
use store::tables::consumers::lease::UnackedMessage;
use store::tables::queues::consume_queue::{Block, Entry};

use super::batch_size::Fill;
use super::cursor::{Cursor, CursorKey};
use super::isolation::AttemptLimit;
use super::lease::sender_after_repeat;
use crate::command::{ReceiveCommand, Verdict};
use crate::limits::{PARKED_MAX, QUEUES_MAX, RECEIVE_SCAN_MAX, RENEWAL_MS_MAX, UNACKED_MAX};
use crate::names::{QueueKey, QueueOffset};
use crate::outcome::{LeasedMessage, Outcome};
use crate::request::{Filter, Isolation, Receive};
use crate::{Machine, MachineFailure};

/// The messages that a receive has leased so far, and its remaining limits.
pub(crate) struct Batch<'a> {
    pub(super) command: &'a Receive,
    verdicts: &'a [Verdict],
    pub(crate) log_time_ms: u64,
    /// Its leases have numbers above this one.
    lease_floor: u64,
    pub(crate) fill: Fill,
    /// Number of unread and expired entries that it may still scan.
    scan: usize,
    /// Number of expired messages that it has found.
    expired: u64,
    messages: Vec<LeasedMessage>,
    /// How many more messages the consumer group may have in flight, and within its delivery rate.
    room: usize,
    /// Whether its client has an isolated retry, and so gets no other.
    has_retry: bool,
    /// Whether it ends before an isolated retry, so that the next batch begins with that retry. Otherwise it passes the retry.
    pub(super) ends_at_retry: bool,
    /// The newest leases of unread messages, with the first one. The cursor gets adjacent ones in one step.
    run: Option<(Range<u64>, UnackedMessage)>,
}

/// Which unread messages of one queue a receive leases.
enum Choice<'a> {
    All,
    AnyOf(&'a [u64]),
    Verdict(Option<&'a Verdict>),
}

impl<'a> Choice<'a> {
    fn of(filter: &'a Filter, verdicts: &'a [Verdict], queue: u32) -> Choice<'a> {
        match filter {
            Filter::All => Choice::All,
            Filter::AnyOf(hashes) => Choice::AnyOf(hashes),
            Filter::Sql(_) => Choice::Verdict(verdicts.iter().find(|verdict| verdict.queue == queue)),
        }
    }

    /// Whether the message is wanted. `None` if there is no verdict for it: then it stays unread.
    fn wants(&self, offset: u64, tag_hash: u64) -> Option<bool> {
        match self {
            Choice::All => Some(true),
            Choice::AnyOf(hashes) => Some(hashes.contains(&tag_hash)),
            Choice::Verdict(verdict) => {
                let verdict = verdict.filter(|verdict| (verdict.from..verdict.to).contains(&offset))?;
                Some(verdict.matches.binary_search(&offset).is_ok())
            }
        }
    }
}

impl<T: TableStore> Machine<T> {
    pub(crate) fn receive(&mut self, command: &ReceiveCommand) -> Result<Outcome, MachineFailure> {
        let ReceiveCommand { receive: command, verdicts } = command;
        let gone = self.consumer_is_gone(command.consumer).or_else(|| self.topic_is_gone(command.topic));
        if let Some(rejected) = gone {
            return Ok(rejected);
        }
        let mut batch = Batch {
            command,
            verdicts,
            log_time_ms: self.progress.log_time_ms(),
            lease_floor: self.last_recovery.lease_floor(),
            fill: self.fill_of(command),
            scan: RECEIVE_SCAN_MAX,
            expired: 0,
            messages: Vec::new(),
            room: usize::MAX,
            has_retry: self.has_open_retry(command, self.progress.log_time_ms()),
            ends_at_retry: false,
            run: None,
        };
        let mut keys = command.cursors().take(QUEUES_MAX as usize).collect::<Vec<_>>();
        let mut seen = BTreeSet::new();
        keys.retain(|key| seen.insert(*key) && !self.lite_is_gone(key.queue));
        if command.rules.only_repeats {
            keys.retain(|key| self.cursors.contains_key(key));
            for key in keys {
                self.lease_same_attempt(key, &mut batch)?;
            }
            return Ok(Outcome::Received { log_time_ms: batch.log_time_ms, messages: batch.messages });
        }
        let mut turns = Vec::with_capacity(keys.len());
        for key in keys {
            // The leases after this one are those of this receive: they do not block other messages in it.
            let last_lease = self.begin_reading(key, command.start)?;
            if self.cursors[&key].learns_from(command) {
                self.note_read(key, Read::Receive);
            }
            turns.push((key, last_lease + 1));
            self.lease_same_attempt(key, &mut batch)?;
        }
        if batch.messages.is_empty() {
            let in_rate = self.room_in_rate(command.consumer, command.interval_ns, batch.log_time_ms);
            batch.room = self.room_in_flight(command.consumer, command.in_flight_max).min(in_rate as usize);
            if self.is_busy_with_retry(command, batch.log_time_ms) {
                batch.room = 0;
            }
            if command.rules.by_priority {
                self.lease_by_priority(turns, &mut batch)?;
            } else {
                for (key, first_lease) in &turns {
                    self.lease_redeliveries(*key, *first_lease, &mut batch)?;
                }
                for (key, first_lease) in &turns {
                    self.lease_unread(*key, *first_lease, &mut batch)?;
                }
            }
            self.note_leases(&batch);
            self.use_rate(command.consumer, command.interval_ns, batch.messages.len() as u64);
        }
        self.effects.expired += batch.expired;
        Ok(Outcome::Received { log_time_ms: batch.log_time_ms, messages: batch.messages })
    }

    fn note_leases(&mut self, batch: &Batch<'_>) {
        let Batch { command, messages, .. } = batch;
        let is_followed = |one: &LeasedMessage, next: &LeasedMessage| {
            (next.queue, next.offset.0, next.attempt) == (one.queue, one.offset.0 + 1, one.attempt)
        };
        for run in messages.chunk_by(is_followed) {
            let key = CursorKey { consumer: command.consumer, queue: run[0].queue };
            let about = (run[0].attempt, command.client, command.invisible_ms);
            self.journal.note_run(JournalEventKind::Leased, key, (run[0].offset.0, run.len() as u64), about);
        }
    }

    /// The same attempt again while its leases are valid: its answer was lost, so it gets the same batch.
    fn lease_same_attempt(&mut self, key: CursorKey, batch: &mut Batch<'_>) -> Result<(), MachineFailure> {
        let cursor = &self.cursors[&key];
        let mut given = BTreeSet::new();
        let mut shared = Vec::new();
        for (offset, slot) in cursor.granted(batch.command.attempt) {
            // Skip a message if the one before it was nacked meanwhile, because it would overtake that one.
            let overtakes = cursor
                .before_in_order(offset, slot.order_hash)
                .is_some_and(|before| !given.contains(&before));
            if !is_repeatable(&slot, batch.log_time_ms) || overtakes {
                continue;
            }
            given.insert(offset);
            let sender = sender_after_repeat(slot.sender, batch.command.rules.sender);
            if sender != slot.sender {
                shared.push((offset, sender));
            }
            if let Some((entry, stored_ms)) = self.queues.entry(self.progress.tables(), key.queue, offset)? {
                batch.messages.push(leased(key.queue, offset, &slot, &entry, stored_ms));
            }
        }
        // A withdrawal must not take the lease from another call whose answer may have arrived.
        for (offset, sender) in shared {
            let cursor = self.cursors.get_mut(&key).expect("reading has begun");
            cursor.change(offset, |slot| slot.sender = sender);
            self.changed_cursors.insert(key);
        }
        Ok(())
    }

    /// Leases messages whose lease has ended, and parked ones whose message group is free.
    pub(crate) fn lease_redeliveries(
        &mut self,
        key: CursorKey,
        first_lease: u64,
        batch: &mut Batch<'_>,
    ) -> Result<(), MachineFailure> {
        let dead_letters = batch.command.dead_letters;
        let may_dead_letter = self.topic_is_gone(dead_letters.topic).is_none();
        let cursor = self.cursors.get_mut(&key).expect("reading has begun");
        cursor.drain(batch.log_time_ms);
        let mut exhausted = Vec::new();
        // Followers stay out of `ready`, because a cursor that is read from its rows would not have them there (rule R4).
        let mut followers = BTreeSet::new();
        let mut at = 0;
        while !batch.fill.is_full() && batch.room > 0 && batch.scan > 0 {
            let next = [&cursor.ready, &followers].map(|offsets| offsets.range(at..).next().copied());
            let Some(offset) = next.into_iter().flatten().min() else { break };
            at = offset + 1;
            let slot = cursor.unacked.at(offset);
            if slot.lease >= first_lease {
                // This receive has leased it, for a duration of 0.
                continue;
            }
            let followed_max = batch.command.followed_by_attempt_max(slot.attempt);
            if cursor.is_blocked(offset, slot.order_hash, first_lease, followed_max) {
                // It becomes ready again when the message before it is removed.
                cursor.ready.remove(&offset);
                continue;
            }
            if cursor.waits_for_later(offset, batch.log_time_ms) {
                continue;
            }
            let goes_alone = batch.command.rules.isolation != Isolation::None && slot.attempt > 0;
            if goes_alone && (batch.has_retry || !batch.messages.is_empty()) {
                if batch.ends_at_retry && !batch.has_retry {
                    batch.room = 0;
                }
                continue;
            }
            let entry = self.queues.entry(self.progress.tables(), key.queue, offset)?;
            if entry.is_some_and(|(entry, _)| !batch.fill.admits(entry.length)) {
                break;
            }
            if batch.command.rules.takes_followers {
                followers.extend(cursor.follower(offset, batch.log_time_ms));
            }
            self.changed_cursors.insert(key);
            cursor.remove(offset);
            // Without an entry, the queue was deleted and created again. The message counts as acknowledged.
            let Some((entry, stored_ms)) = entry else { continue };
            // The dead letter of a retried message counts as handled, so nothing would be left of an expired one.
            if !slot.is_retried && batch.is_expired(stored_ms) {
                batch.scan -= 1;
                batch.expired += 1;
                continue;
            }
            if AttemptLimit::of(batch.command).is_reached(&slot) && may_dead_letter {
                exhausted.push((offset, (entry, slot.attempt)));
                continue;
            }
            let lease = batch.lease(cursor, &entry, slot.order_hash, slot.attempt.saturating_add(1));
            let slot = UnackedMessage { is_retried: slot.is_retried, ..lease };
            cursor.insert(offset, slot);
            batch.messages.push(leased(key.queue, offset, &slot, &entry, stored_ms));
            if goes_alone {
                batch.room = 0;
            }
        }
        for (offset, exhausted) in exhausted {
            self.add_dead_letter(key, offset, exhausted, dead_letters)?;
        }
        Ok(())
    }

    /// Leases unread messages.
    pub(crate) fn lease_unread(
        &mut self,
        key: CursorKey,
        first_lease: u64,
        batch: &mut Batch<'_>,
    ) -> Result<(), MachineFailure> {
        let (first, end) = self.queues.bounds(key.queue);
        let limit = if batch.command.fifo { self.spreads.fence(key) } else { u64::MAX };
        let cursor = self.cursors.get_mut(&key).expect("reading has begun");
        let begun_at = cursor.next;
        cursor.next = cursor.next.max(first);
        let unread = usize::try_from(end.saturating_sub(cursor.next)).unwrap_or(usize::MAX);
        batch
            .messages
            .reserve(unread.min(batch.room).min(batch.command.most().saturating_sub(batch.messages.len())));
        while !batch.is_full(cursor) && cursor.next < limit.min(end) {
            let Some(block) = self.queues.block(self.progress.tables(), key.queue, cursor.next)? else {
                break;
            };
            if !batch.take_unread(key.queue, &block, (first_lease, limit), cursor) {
                break;
            }
        }
        batch.end_run(cursor);
        if cursor.next != begun_at {
            cursor.hold_passed_retries();
            cursor.is_changed = true;
            self.changed_cursors.insert(key);
        }
        Ok(())
    }
}

impl Batch<'_> {
    /// The number of messages that it has leased.
    pub(super) fn count(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn has_room(&self) -> bool {
        self.room > 0
    }

    fn is_full(&self, cursor: &Cursor) -> bool {
        let in_run = self.run.as_ref().map_or(0, |(offsets, _)| (offsets.end - offsets.start) as usize);
        self.room == 0
            || self.fill.is_full()
            || self.scan == 0
            || cursor.unacked.len() + in_run >= UNACKED_MAX
    }

    /// Whether the time to live of a message has ended.
    fn is_expired(&self, stored_ms: u64) -> bool {
        let ttl_ms = self.command.rules.ttl_ms;
        ttl_ms != 0 && stored_ms.saturating_add(ttl_ms) <= self.log_time_ms
    }

    /// Leases the wanted messages of a block, from the cursor's next offset on, below `limit`. Returns whether to
    /// continue.
    fn take_unread(
        &mut self,
        queue: QueueKey,
        block: &Block,
        (first_lease, limit): (u64, u64),
        cursor: &mut Cursor,
    ) -> bool {
        let choice = Choice::of(&self.command.filter, self.verdicts, queue.number);
        if block.sparse.is_some() {
            // A block without a message is work, too.
            self.scan = self.scan.saturating_sub(1);
        }
        for (offset, stored_ms, entry) in block.messages_from(cursor.next) {
            if self.is_full(cursor) || offset >= limit {
                return false;
            }
            cursor.next = offset;
            // As among the redeliveries, neither the time to live nor a filter ends a retried dead letter.
            let is_retried = cursor.unread_retries.contains_key(&offset);
            if !is_retried && self.is_expired(stored_ms) {
                self.scan -= 1;
                self.expired += 1;
                cursor.next += 1;
                continue;
            }
            let order_hash = if self.command.fifo { entry.order_hash } else { 0 };
            let Some(wanted) = choice.wants(offset, entry.tag_hash) else { return false };
            let wanted = wanted || is_retried;
            let blocked = wanted
                && cursor.is_blocked(offset, order_hash, first_lease, self.command.followed_attempt_max());
            if blocked && cursor.parked >= PARKED_MAX {
                return false;
            }
            if wanted && !blocked && !self.fill.admits(entry.length) {
                return false;
            }
            self.scan -= 1;
            cursor.next += 1;
            if is_retried {
                cursor.remove_unread_retry(offset);
            }
            if blocked {
                cursor.insert(offset, UnackedMessage { order_hash, is_retried, ..UnackedMessage::default() });
            } else if wanted {
                let slot = UnackedMessage { is_retried, ..self.lease(cursor, entry, order_hash, 1) };
                self.insert(cursor, offset, slot);
                self.messages.push(leased(queue, offset, &slot, entry, stored_ms));
            }
        }
        // The last offsets may have no message.
        cursor.next = block.end().min(limit).max(cursor.next);
        true
    }

    /// Adds the lease of an unread message to the cursor, or to the run. The next message of its message group looks for it in
    /// the cursor, so only a lease without a message group can wait. A run has no retried dead letters.
    fn insert(&mut self, cursor: &mut Cursor, offset: u64, slot: UnackedMessage) {
        match &mut self.run {
            _ if slot.order_hash != 0 || slot.is_retried => cursor.insert(offset, slot),
            Some((offsets, _)) if offsets.end == offset => offsets.end += 1,
            _ => {
                self.end_run(cursor);
                self.run = Some((offset..offset + 1, slot));
            }
        }
    }

    fn end_run(&mut self, cursor: &mut Cursor) {
        if let Some((offsets, first)) = self.run.take() {
            cursor.insert_run(offsets, first);
        }
    }

    fn lease(&mut self, cursor: &mut Cursor, entry: &Entry, order_hash: u64, attempt: u16) -> UnackedMessage {
        self.fill.add(entry.length);
        self.room -= 1;
        cursor.note_advance(self.log_time_ms);
        let renew_until_ms = self.log_time_ms.saturating_add(RENEWAL_MS_MAX);
        UnackedMessage {
            order_hash,
            lease: cursor.new_lease(self.lease_floor),
            revision: 0,
            attempt,
            until_ms: self.log_time_ms.saturating_add(self.command.invisible_ms),
            renew_until_ms: if self.command.auto_renew { renew_until_ms } else { 0 },
            client: self.command.client,
            request: self.command.attempt,
            sender: self.command.rules.sender,
            changed_ms: 0,
            is_retried: false,
        }
    }
}

impl Receive {
    /// The keys of the consumer group's cursors in the queues, in their order.
    pub(crate) fn cursors(&self) -> impl Iterator<Item = CursorKey> + '_ {
        self.queues.iter().map(|number| CursorKey {
            consumer: self.consumer,
            queue: QueueKey { topic: self.topic, number: *number },
        })
    }
}

/// Whether a repeated receive gets this lease again.
pub(crate) fn is_repeatable(slot: &UnackedMessage, now_ms: u64) -> bool {
    slot.revision == 0 && now_ms < slot.until_ms
}

fn leased(
    queue: QueueKey,
    offset: u64,
    slot: &UnackedMessage,
    entry: &Entry,
    stored_ms: u64,
) -> LeasedMessage {
    LeasedMessage {
        queue,
        offset: QueueOffset(offset),
        lease: slot.lease,
        revision: slot.revision,
        attempt: slot.attempt,
        until_ms: slot.until_ms,
        stored_ms,
        position: entry.position,
        length: entry.length,
    }
}
