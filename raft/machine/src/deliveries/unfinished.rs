//! Messages that consumers have but do not finish. This only reads the machine.

use store::tables::TableStore;

use super::cursor::{Cursor, CursorKey};
use super::isolation::is_unanswered;
use super::lease::was_changed_by;
use crate::limits::RENEWAL_MS_MAX;
use crate::names::{ConsumerGroupId, QueueKey};
use crate::query::MessagePlace;
use crate::request::ChangeKind;
use crate::{Machine, MachineFailure};

/// An unacked message that was delivered more than once, whose lease is renewed or extended, or whose retry delays its message group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unfinished {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue of the message.
    pub queue: QueueKey,
    /// Its offset there.
    pub offset: u64,
    /// The number of deliveries.
    pub attempt: u16,
    /// Hash of the client that got the last delivery.
    pub client: u64,
    /// When the last lease ends or ended, in log time, in milliseconds since 1970.
    pub until_ms: u64,
    /// When that lease started, if the leader renews it. If its client extends it, the time of the first extension.
    pub leased_ms: Option<u64>,
    /// If its message group waits for its retry: when the client first changed the lease of the failed attempt.
    pub blocked_ms: Option<u64>,
    /// Later messages of its message group that the consumer group has read and not acknowledged.
    pub behind: u64,
}

impl<T: TableStore> Machine<T> {
    /// Visits the unfinished messages of the cursors after `after`, and stops after about `scan` leases. Messages that
    /// wait for an earlier one of their message group are left out. Returns where to continue, if more cursors follow.
    pub fn unfinished(
        &self,
        after: Option<(ConsumerGroupId, QueueKey)>,
        mut scan: usize,
        mut visit: impl FnMut(Unfinished),
    ) -> Option<(ConsumerGroupId, QueueKey)> {
        let after = after.map(|(consumer, queue)| CursorKey { consumer, queue });
        for key in self.unacked_cursors.after(after) {
            let Some(cursor) = self.cursors.get(key) else { continue };
            for offset in cursor.ready.iter().copied().chain(cursor.deadlines.ending(0..=u64::MAX)) {
                scan = scan.saturating_sub(1);
                if let Some(message) = cursor.unfinished(*key, offset) {
                    visit(message);
                }
            }
            if scan == 0 {
                return Some((key.consumer, key.queue));
            }
        }
        None
    }

    /// When a message was stored and where its record is; `None` if retention deleted it. May read a row.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn place_of(&self, queue: QueueKey, offset: u64) -> Result<Option<MessagePlace>, MachineFailure> {
        let entry = self.queues.peek(self.progress.tables(), queue, offset)?;
        Ok(entry.map(|(entry, stored_ms)| MessagePlace::of(offset, stored_ms, &entry)))
    }

    /// When the last message of a queue was stored; `None` if the queue is empty.
    pub fn newest_ms(&self, queue: QueueKey) -> Option<u64> {
        self.queues.newest_ms(queue)
    }
}

impl Cursor {
    fn unfinished(&self, key: CursorKey, offset: u64) -> Option<Unfinished> {
        let slot = self.unacked.at(offset);
        let changed_ms = Some(slot.changed_ms).filter(|at_ms| *at_ms != 0);
        let leased_ms = match slot.renew_until_ms {
            0 => changed_ms.filter(|_| is_unanswered(&slot)),
            until_ms => Some(until_ms.saturating_sub(RENEWAL_MS_MAX)),
        };
        let behind = self.message_groups.get(&slot.order_hash).map_or(0, |offsets| offsets.len() as u64 - 1);
        let blocked_ms =
            changed_ms.filter(|_| behind > 0 && was_changed_by(slot.revision, ChangeKind::Answers));
        let is_first = self.before_in_order(offset, slot.order_hash).is_none();
        if !is_first || (slot.attempt < 2 && leased_ms.or(blocked_ms).is_none()) {
            return None;
        }
        Some(Unfinished {
            consumer: key.consumer,
            queue: key.queue,
            offset,
            attempt: slot.attempt,
            client: slot.client,
            until_ms: slot.until_ms,
            leased_ms,
            blocked_ms,
            behind,
        })
    }
}
