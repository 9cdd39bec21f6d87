//! Order within a message group. A message is delivered only after all earlier unacked messages of its group, or
//! together with them in one batch.

use super::cursor::Cursor;

impl Cursor {
    /// Whether an earlier message of the same group blocks `offset`. Messages that the current receive has leased (from
    /// `first_lease` on) do not block: they are delivered in the same batch, in order. With `lone_retries` a
    /// redelivered one of them does block: if it fails again, no later message may have been processed.
    pub(crate) fn is_blocked(
        &self,
        offset: u64,
        order_hash: u64,
        first_lease: u64,
        lone_retries: bool,
    ) -> bool {
        let Some(before) = self.before_in_order(offset, order_hash) else { return false };
        let before = self.unacked.at(before);
        before.lease < first_lease || lone_retries && before.attempt > 1
    }

    /// The last unacked message of the same group before `offset`.
    pub(crate) fn before_in_order(&self, offset: u64, order_hash: u64) -> Option<u64> {
        if order_hash == 0 {
            return None;
        }
        self.message_groups.get(&order_hash)?.range(..offset).next_back().copied()
    }

    /// Notes that an unacked message was added before others of its group: the next one is not the first any longer. A
    /// cursor that is read from its rows knows that, too, and both must deliver the same (rule R4).
    pub(crate) fn displace_next(&mut self, offset: u64, order_hash: u64) {
        let group = self.message_groups.get(&order_hash);
        let next = group.and_then(|group| group.range(offset + 1..).next().copied());
        if let Some(next) = next {
            self.ready.remove(&next);
        }
    }

    /// Removes a message from its message group. The first remaining one becomes ready, unless it is leased.
    pub(crate) fn leave_message_group(&mut self, offset: u64, order_hash: u64) {
        let Some(group) = self.message_groups.get_mut(&order_hash) else { return };
        group.remove(&offset);
        let Some(first) = group.first().copied() else {
            self.message_groups.remove(&order_hash);
            return;
        };
        let slot = self.unacked.at(first);
        if !slot.is_leased() || slot.until_ms <= self.drained_to_ms {
            self.make_ready_if_first(first, &slot);
        }
    }
}
