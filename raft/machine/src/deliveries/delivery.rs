//! The state of a message for a consumer group: why it is delivered, or why not.

use store::tables::TableStore;

use super::cursor::{Cursor, CursorKey};
use super::isolation::is_unanswered;
use super::receive;
use crate::Machine;
use crate::catalog::StartFrom;
use crate::names::{ConsumerGroupId, QueueKey};
use crate::query::{Delivery, DeliveryState};

impl<T: TableStore> Machine<T> {
    /// The state of the message at `offset` at the log time `now_ms`. `order_hash` is its message group, 0 for none.
    pub fn delivery(
        &self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        offset: u64,
        order_hash: u64,
        now_ms: u64,
    ) -> DeliveryState {
        let now_ms = now_ms.max(self.progress.log_time_ms());
        let place = self.queue_place(queue, Some(consumer));
        let cursor = self.cursors.get(&CursorKey { consumer, queue });
        let delivery = match cursor {
            _ if offset >= place.state.end => Delivery::NotThere,
            None if offset < place.state.first => Delivery::Gone,
            None => Delivery::NotReadYet,
            Some(cursor) => match cursor.delivery(offset, order_hash, now_ms) {
                Delivery::Settled if offset < place.state.first => Delivery::Gone,
                delivery => delivery,
            },
        };
        let is_unread = matches!(delivery, Delivery::Ahead { .. } | Delivery::NotReadYet);
        let limit = self.spreads.fence(CursorKey { consumer, queue });
        let unacked = cursor.map_or(0, |cursor| cursor.unacked.len());
        DeliveryState {
            place,
            now_ms,
            unsettled: unacked as u64,
            in_flight: self.in_flight(consumer, now_ms),
            is_full: cursor.is_some_and(Cursor::is_at_limit),
            delivery,
            behind_spread: is_unread && order_hash != 0 && offset >= limit,
            is_before_start: self.copied_start(consumer, queue, StartFrom::Last).map(|start| offset < start),
            is_retried: cursor.is_some_and(|cursor| cursor.is_retried(offset)),
        }
    }
}

impl Cursor {
    fn delivery(&self, offset: u64, order_hash: u64, now_ms: u64) -> Delivery {
        // Without FIFO there are no order hashes here, so no message waits for another.
        let behind = self.before_in_order(offset, order_hash);
        match self.unacked.get(offset) {
            None if offset < self.next => Delivery::Settled,
            None => Delivery::Ahead { behind },
            Some(_) if behind.is_none() && self.waits_for_later(offset, now_ms) => {
                Delivery::Parked { behind: self.later_in_flight(offset, now_ms) }
            }
            Some(slot) if !slot.is_leased() => Delivery::Parked { behind },
            Some(slot) if slot.until_ms > now_ms => Delivery::Leased {
                client: slot.client,
                attempt: slot.attempt,
                until_ms: slot.until_ms,
                changed: !is_unanswered(&slot),
                renewed: slot.renew_until_ms > 0,
                repeatable: receive::is_repeatable(&slot, now_ms),
            },
            Some(slot) => Delivery::Returned { attempt: slot.attempt, since_ms: slot.until_ms, behind },
        }
    }
}
