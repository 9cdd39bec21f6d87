//! Queries of the leader that write nothing to the log and do not change the machine.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use store::tables::queues::consume_queue::{Block, Entry};
use store::tables::{RowKind, TableStore};

use super::cursor::{Cursor, CursorKey};
use super::isolation::AttemptLimit;
use super::receive::is_repeatable;
use crate::catalog::StartFrom;
use crate::command::LeaseRef;
use crate::limits::{PARKED_MAX, RECEIVE_SCAN_MAX, UNACKED_MAX};
use crate::messages::queues::Queues;
use crate::names::{ClientLeases, ConsumerGroupId, QueueKey, QueueOffset, TopicId};
use crate::request::{Filter, Receive};
use crate::{Machine, MachineFailure};

/// Messages of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextEntries {
    /// The entries, each with its offset, ascending.
    pub entries: Vec<(u64, Entry)>,
    /// Where to continue.
    pub next: u64,
}

/// The unread messages of a consumer group in a queue, for a leader that evaluates a SQL filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreadRange {
    /// The first offset.
    pub next: u64,
    /// The offset after the last one.
    pub end: u64,
}

impl Filter {
    /// Whether the filter accepts the tag. SQL filters do not check it here.
    pub fn wants(&self, tag_hash: u64) -> bool {
        match self {
            Filter::All | Filter::Sql(_) => true,
            Filter::AnyOf(hashes) => hashes.contains(&tag_hash),
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// Whether a receive at `now_ms` would lease something, or must note that the consumer group leases. A wrong yes is
    /// possible: the receive then makes progress but gets an empty result. A wrong no is not possible. For a receive
    /// with a SQL filter, unread messages are ignored: see [`Machine::unread_range`].
    pub fn would_deliver(&self, receive: &Receive, now_ms: u64) -> bool {
        let (has_room, has_retry) = (self.has_room(receive, now_ms), self.has_open_retry(receive, now_ms));
        receive.queues.iter().any(|number| {
            let queue = QueueKey { topic: receive.topic, number: *number };
            let key = CursorKey { consumer: receive.consumer, queue };
            match self.cursors.get(&key) {
                // Also in an empty queue: the cursor shows that the consumer group reads the topic, so it has a lag there.
                None => !self.lite_is_gone(queue) && !self.is_deleted(queue.topic),
                Some(cursor) if cursor.learns_from(receive) && !self.lite_is_gone(queue) => true,
                Some(cursor) => {
                    let limit = || if receive.fifo { self.spreads.fence(key) } else { u64::MAX };
                    let next = || {
                        (if has_retry {
                            cursor.has_first_attempt(now_ms)
                        } else {
                            cursor.has_redelivery(now_ms)
                        }) || !matches!(receive.filter, Filter::Sql(_))
                            && cursor.has_unread(&self.queues, queue, receive, limit())
                    };
                    cursor.has_granted(receive.attempt, now_ms) || (has_room && next())
                }
            }
        })
    }

    /// The number of unread messages in each queue of a receive, whatever its filter accepts. `None` if the receive can
    /// lease other messages too, must create the consumer group's cursor, or must first read messages from packs. That can
    /// take as long as the object store is away.
    pub fn only_unread(&self, receive: &Receive, now_ms: u64) -> Option<Vec<(QueueKey, u64)>> {
        if self.may_lease_old(receive, now_ms) {
            return None;
        }
        let unread = |number: &u32| {
            let queue = QueueKey { topic: receive.topic, number: *number };
            let key = CursorKey { consumer: receive.consumer, queue };
            let (first, end) = self.queues.bounds(queue);
            let next = match self.cursors.get(&key) {
                None => (receive.start == StartFrom::First && first < end).then_some(first)?,
                Some(cursor) => {
                    let others = cursor.has_granted(receive.attempt, now_ms) || cursor.has_redelivery(now_ms);
                    (!others).then_some(cursor.next.max(first))?
                }
            };
            let end = if receive.fifo { end.min(self.spreads.fence(key)) } else { end };
            Some((queue, end.saturating_sub(next)))
        };
        receive.queues.iter().map(unread).collect()
    }

    /// Whether a receive would lease the next message of a queue, if its filter accepts it. It says no for FIFO consumer groups,
    /// where that depends on the message.
    pub fn would_take_next(&self, receive: &Receive, queue: QueueKey) -> bool {
        let cursor = self.cursors.get(&CursorKey { consumer: receive.consumer, queue });
        let has_room = |cursor: &Cursor| cursor.unacked.len() < UNACKED_MAX;
        !receive.fifo && cursor.map_or(receive.start == StartFrom::First, has_room)
    }

    /// The unread messages of a consumer group in a queue. `None` if the group has no cursor there, or too many unacked
    /// messages.
    pub fn unread_range(&self, receive: &Receive, queue: QueueKey) -> Option<UnreadRange> {
        let key = CursorKey { consumer: receive.consumer, queue };
        let cursor = self.cursors.get(&key)?;
        let (first, end) = self.queues.bounds(queue);
        let end = if receive.fifo { end.min(self.spreads.fence(key)) } else { end };
        (cursor.unacked.len() < UNACKED_MAX).then(|| UnreadRange { next: cursor.next.max(first), end })
    }

    /// Whether a receive that wants the unread message at `offset` would lease it, or park it behind others of its
    /// message group (`order_hash`).
    pub fn would_take(&self, receive: &Receive, queue: QueueKey, offset: u64, order_hash: u64) -> bool {
        let cursor = self.cursors.get(&CursorKey { consumer: receive.consumer, queue });
        cursor.is_some_and(|cursor| cursor.has_room_for(receive, offset, order_hash))
    }

    /// Whether a receive would lease or park the first retried dead letter among unread messages that its filter does not want. If
    /// not, the receive ends there. `None` if they have no such message.
    pub fn would_take_retry(&self, receive: &Receive, queue: QueueKey, unwanted: Range<u64>) -> Option<bool> {
        let cursor = self.cursors.get(&CursorKey { consumer: receive.consumer, queue })?;
        let (offset, order_hash) = cursor.unread_retries.range(unwanted).next()?;
        Some(cursor.has_room_for(receive, *offset, *order_hash))
    }

    /// Entries of a queue from offset `from` on: at most `max`, and only those of one block. `None` if the queue does not
    /// have that offset. May read a row.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn entries(
        &self,
        queue: QueueKey,
        from: u64,
        max: usize,
    ) -> Result<Option<NextEntries>, MachineFailure> {
        let Some(found) = self.queues.get(queue).filter(|found| (found.first..found.end).contains(&from))
        else {
            return Ok(None);
        };
        let block = match found.tail_block(from) {
            Some(block) => Some(block.clone()),
            None => Block::at_or_before(self.progress.tables(), queue.numbers(), from)?.map(Arc::new),
        };
        // An offset between the bounds always has a block. A missing one is damage, never "no message" (rule R6).
        let block = block.filter(|block| block.covers(from));
        let block = block.ok_or_else(|| RowKind::Block.malformed(&from.to_be_bytes()))?;
        let mut rest = block.messages_from(from).map(|(offset, _, entry)| (offset, *entry));
        let entries = rest.by_ref().take(max).collect();
        let next = rest.next().map_or(block.end(), |(offset, _)| offset);
        Ok(Some(NextEntries { entries, next }))
    }

    /// Messages whose last attempt has failed: the lease ended at `now_ms` or earlier, and the consumer group's maximum
    /// attempts are reached. Scans the cursors after `after`, and stops after about `scan` leases. Also returns where
    /// to continue, if more cursors follow. A message behind an unacked one of its message group waits for its turn.
    pub fn exhausted(
        &self,
        after: Option<(ConsumerGroupId, QueueKey)>,
        mut scan: usize,
        limit_of: impl Fn(ConsumerGroupId) -> Option<AttemptLimit>,
        now_ms: u64,
    ) -> (Vec<LeaseRef>, Option<(ConsumerGroupId, QueueKey)>) {
        let after = after.map(|(consumer, queue)| CursorKey { consumer, queue });
        let mut found = Vec::new();
        for key in self.keys_with_unacked().into_iter().filter(|key| after.is_none_or(|after| *key > after)) {
            let cursor = &self.cursors[&key];
            for offset in cursor.ready.iter().copied().chain(cursor.deadlines.ending(0..=now_ms)) {
                let slot = cursor.unacked.at(offset);
                let is_last = limit_of(key.consumer).is_some_and(|limit| limit.is_reached(&slot));
                if is_last && cursor.before_in_order(offset, slot.order_hash).is_none() {
                    let (consumer, queue, offset) = (key.consumer, key.queue, QueueOffset(offset));
                    found.push(LeaseRef {
                        consumer,
                        queue,
                        offset,
                        lease: slot.lease,
                        revision: slot.revision,
                    });
                }
                scan = scan.saturating_sub(1);
            }
            if scan == 0 {
                return (found, Some((key.consumer, key.queue)));
            }
        }
        (found, None)
    }

    /// The number and the revision of a message's last lease. `None` if it was not delivered, or is acknowledged.
    pub fn lease_of(&self, consumer: ConsumerGroupId, queue: QueueKey, offset: u64) -> Option<(u64, u32)> {
        let slot = self.cursors.get(&CursorKey { consumer, queue })?.unacked.get(offset)?;
        slot.is_leased().then_some((slot.lease, slot.revision))
    }

    /// The earliest log time at which a lease in one of these queues ends: check again then. `None` if there is no
    /// lease.
    pub fn next_wake_ms(&self, consumer: ConsumerGroupId, topic: TopicId, queues: &[u32]) -> Option<u64> {
        let ends = queues.iter().filter_map(|number| {
            let queue = QueueKey { topic, number: *number };
            let cursor = self.cursors.get(&CursorKey { consumer, queue })?;
            cursor.deadlines.first_ms()
        });
        ends.min()
    }

    /// The automatically renewed leases that end by `before_ms`, ascending by client, each once.
    pub fn expiring_auto_leases(&self, before_ms: u64) -> Vec<ClientLeases> {
        let log_time_ms = self.progress.log_time_ms();
        let mut expiring = BTreeSet::new();
        if before_ms > log_time_ms {
            for key in self.keys_with_unacked() {
                let Some(cursor) = self.cursors.get(&key).filter(|cursor| cursor.renewed > 0) else {
                    continue;
                };
                let (consumer, topic) = (key.consumer, key.queue.topic);
                for offset in cursor.deadlines.ending(log_time_ms + 1..=before_ms) {
                    let slot = cursor.unacked.at(offset);
                    if slot.renew_until_ms > slot.until_ms {
                        expiring.insert(ClientLeases { client: slot.client, consumer, topic });
                    }
                }
            }
        }
        expiring.into_iter().collect()
    }
}

impl Cursor {
    fn has_redelivery(&self, now_ms: u64) -> bool {
        self.ready.iter().any(|offset| !self.waits_for_later(*offset, now_ms))
            || self.deadlines.first_ms().is_some_and(|until_ms| until_ms <= now_ms)
    }

    /// As [`Cursor::has_redelivery`], for a message that has not had an attempt: it was parked, postponed or retried by an operator.
    fn has_first_attempt(&self, now_ms: u64) -> bool {
        let mut returned = self.ready.iter().copied().chain(self.deadlines.ending(0..=now_ms));
        returned.any(|offset| self.unacked.at(offset).attempt == 0 && !self.waits_for_later(offset, now_ms))
    }

    /// Whether a repeated receive gets messages again. It gets those of a message group only together with the first one.
    pub(crate) fn has_granted(&self, attempt: u64, now_ms: u64) -> bool {
        self.granted(attempt).any(|(offset, slot)| {
            is_repeatable(&slot, now_ms) && self.before_in_order(offset, slot.order_hash).is_none()
        })
    }

    /// Whether there is an unread message to lease or to park, a long range of unread ones to skip, or a gap to cross. The maximum
    /// backlog counts the offsets after a cursor, so a gap at the end of a queue would otherwise refuse all sends.
    fn has_unread(&self, queues: &Queues, queue: QueueKey, receive: &Receive, limit: u64) -> bool {
        if self.unacked.len() >= UNACKED_MAX {
            return false;
        }
        let Some(entries) = queues.get(queue) else { return false };
        let from = self.next.max(entries.first);
        let (mut next, mut scanned, end) = (from, 0, entries.end.min(limit));
        while next < end && scanned < RECEIVE_SCAN_MAX {
            // These entries are not in memory. Answer yes instead of reading them: the receive then reads them into memory.
            let block = entries.tail_block(next).cloned().or_else(|| queues.in_memory(queue, next));
            let Some(block) = block else { return true };
            for (offset, _, entry) in block.messages_from(next).take_while(|(offset, ..)| *offset < end) {
                if receive.filter.wants(entry.tag_hash) || self.unread_retries.contains_key(&offset) {
                    return self.has_room_for(receive, offset, entry.order_hash);
                }
                scanned += 1;
            }
            next = block.end();
        }
        // A receive stays before a gap if its block has a message behind the fence. The clearance ends that wait.
        let has_gap = limit >= entries.end && (scanned as u64) < end.saturating_sub(from);
        scanned >= RECEIVE_SCAN_MAX || has_gap
    }

    /// Whether the message can be leased or parked. The number of parked messages is limited.
    fn has_room_for(&self, receive: &Receive, offset: u64, order_hash: u64) -> bool {
        let blocked = receive.fifo && self.is_blocked(offset, order_hash, u64::MAX, u16::MAX);
        !(blocked && self.parked >= PARKED_MAX)
    }
}
