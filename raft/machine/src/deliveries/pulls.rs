//! Whether a consumer group pulls from a queue, or leases its messages. The last read decides.
//!
//! A client that pulls keeps its own offset, and its commits replace the cursor. So it never sees a message that is put into the cursor.
//! Clients of both kinds can run at once. Therefore a commit makes the retried messages that it would erase dead letters again.
//! A receive is a read even if it gets no message. A commit is no read: tools commit, too.

use store::tables::TableStore;
use store::tables::consumers::cursor::Read;

use super::cursor::{Cursor, CursorKey};
use crate::catalog::StartFrom;
use crate::command::{Commit, OffsetTarget};
use crate::names::{ConsumerGroupId, QueueKey};
use crate::outcome::Outcome;
use crate::request::{Receive, Rejection};
use crate::{Machine, MachineFailure};

impl Cursor {
    pub(super) fn is_pulled(&self) -> bool {
        self.last_read == Some(Read::Pull)
    }

    /// Whether a receive changes the last read. Only feature level 12 has pulled cursors, so every receive may change those.
    pub(super) fn learns_from(&self, receive: &Receive) -> bool {
        self.last_read.map_or(receive.rules.notes_read, |read| read == Read::Pull)
    }
}

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::Subscribe`].
    pub(crate) fn subscribe(
        &mut self,
        key: CursorKey,
        start: StartFrom,
        offset: u64,
        commits: bool,
        is_named: bool,
    ) -> Result<Outcome, MachineFailure> {
        if let Some(rejected) =
            self.consumer_is_gone(key.consumer).or_else(|| self.topic_is_gone(key.queue.topic))
        {
            return Ok(rejected);
        }
        if !self.cursors.contains_key(&key) {
            if is_named {
                self.create_cursor(key, OffsetTarget::Start(start))?;
            } else {
                self.begin_reading(key, start)?;
            }
            let cursor = self.cursors.get_mut(&key).expect("reading has begun");
            cursor.next = cursor.next.min(offset.max(self.queues.bounds(key.queue).0));
            // Like a reset, a named start overtakes the earlier commits.
            if is_named {
                let now_ms = self.progress.log_time_ms();
                cursor.keep_changes(now_ms);
                cursor.note_reset(now_ms);
            }
        }
        if commits {
            self.note_read(key, Read::Pull);
            // The client pulls the unacked retries from its offset on, so a commit need not return them. An unread retry stays
            // marked, because it can be far ahead of the client.
            let cursor = self.cursors.get_mut(&key).expect("reading has begun");
            let from = offset.max(self.queues.bounds(key.queue).0);
            for offset in cursor.retried.range(from..).copied().collect::<Vec<_>>() {
                cursor.mark_retried(offset, false);
                self.changed_cursors.insert(key);
            }
        }
        Ok(Outcome::Done)
    }

    /// See [`crate::command::Command::Commit`]. A late one gets [`Rejection::Full`], so that a client that still runs repeats it.
    pub(crate) fn commit_offset(&mut self, commit: Commit) -> Result<Outcome, MachineFailure> {
        let Commit { consumer, queue, offset, dead_letters, arrival } = commit;
        let key = CursorKey { consumer, queue };
        if let Some(rejected) = self.topic_is_gone(dead_letters.topic) {
            return Ok(rejected);
        }
        // Such an offset is one of an earlier topic with this name. Only a client that waits for the answer may mean the end.
        if arrival.is_deferred && offset > self.queues.bounds(queue).1 {
            let why = format!("the committed offset {offset} is beyond the end of the queue");
            return Ok(Outcome::Rejected(Rejection::Invalid(why.into())));
        }
        let now_ms = self.progress.log_time_ms();
        // A node whose clock is ahead must not make the commits of other nodes late.
        let arrived_ms = arrival.at_ms.min(now_ms);
        if arrival.may_be_late() && arrived_ms < self.deleted_subscriptions.deleted_ms(key) {
            let why = format!("the subscription was deleted since the commit of offset {offset} arrived");
            return Ok(Outcome::Rejected(Rejection::Full(why.into())));
        }
        if arrival.may_be_late() && self.passes_recovery(queue, offset, arrived_ms)? {
            let why = format!("the broker group was recovered since the commit of offset {offset} arrived");
            return Ok(Outcome::Rejected(Rejection::Full(why.into())));
        }
        let (mut was_pulled, mut moves_back) = (false, false);
        if let Some(cursor) = self.cursors.get_mut(&key) {
            cursor.keep_changes(now_ms);
            self.changed_cursors.insert(key);
            if arrival.may_be_late() && cursor.has_overtaken(offset, arrived_ms) {
                let why = format!("the cursor has changed since the commit of offset {offset} arrived");
                return Ok(Outcome::Rejected(Rejection::Full(why.into())));
            }
            // A commit whose client waits for the answer may be meant to rewind.
            if arrival.is_deferred && cursor.has_passed_repeat(offset) {
                return Ok(Outcome::Done);
            }
            was_pulled = cursor.was_pulled;
            moves_back = offset < cursor.next;
        }
        // Those from the committed offset on are delivered anyway, unless a client has pulled further than it commits.
        let erased_below = if was_pulled { u64::MAX } else { offset.max(self.queues.bounds(queue).0) };
        let owed = self.return_retried(key, |offset, _| offset < erased_below, dead_letters)?;
        let outcome = self.set_offset(consumer, queue, OffsetTarget::Offset(offset), owed)?;
        if let Some(cursor) = self.cursors.get_mut(&key) {
            // Unlike a reset, a commit does not move that client.
            cursor.was_pulled = was_pulled;
            cursor.keep_changes(arrived_ms);
            cursor.note_commit(offset, arrived_ms, moves_back);
        }
        Ok(outcome)
    }

    /// Notes how the consumer group of a cursor has read.
    pub(super) fn note_read(&mut self, key: CursorKey, read: Read) {
        if let Some(cursor) = self.cursors.get_mut(&key).filter(|cursor| cursor.last_read != Some(read)) {
            cursor.last_read = Some(read);
            cursor.was_pulled |= read == Read::Pull;
            cursor.is_changed = true;
            self.changed_cursors.insert(key);
        }
    }

    /// How the consumer group of a cursor has last read. A lease proves a receive from before feature level 12.
    pub(super) fn last_read(&self, key: CursorKey) -> Option<Read> {
        self.cursors.get(&key)?.last_read.or_else(|| self.has_own_place(key).then_some(Read::Receive))
    }

    /// The queues of a receive that have a cursor whose last read the receive would change.
    pub fn queues_read_otherwise(&self, receive: &Receive) -> Vec<u32> {
        let learns =
            |key: &CursorKey| self.cursors.get(key).is_some_and(|cursor| cursor.learns_from(receive));
        receive.cursors().filter(learns).map(|key| key.queue.number).collect()
    }

    /// Whether the consumer group's last read of a queue was a pull. `None` if it has no cursor there.
    pub fn is_pulled(&self, consumer: ConsumerGroupId, queue: QueueKey) -> Option<bool> {
        self.cursors.get(&CursorKey { consumer, queue }).map(Cursor::is_pulled)
    }
}
