//! Order within a message group. A message is delivered only after all earlier unacked messages of its group, or
//! together with them in one batch.

use super::cursor::Cursor;
use crate::request::Receive;

impl Receive {
    /// The highest attempt of a message that later messages of its group can follow in a batch. If it fails, they lose an attempt
    /// without a run. So with a single attempt no message follows another.
    pub(super) fn followed_attempt_max(&self) -> u16 {
        if self.rules.one_per_group || self.rules.takes_followers && self.max_attempts <= 1 {
            0
        } else if self.rules.lone_retries {
            1
        } else {
            u16::MAX
        }
    }

    /// The same for a later message that has had this many attempts. A postponed message keeps its own attempts, so a message
    /// that followed it again and again would lose all of them without a run.
    pub(super) fn followed_by_attempt_max(&self, attempts: u16) -> u16 {
        if self.rules.takes_followers && attempts > 0 { 0 } else { self.followed_attempt_max() }
    }
}

impl Cursor {
    /// Whether an earlier message of the same group blocks `offset`. Messages that the current receive has leased (from
    /// `first_lease` on) do not block: they are delivered in the same batch, in order. One of them with an attempt
    /// above `followed_attempt_max` does block: if it fails, no later message may have been processed.
    pub(crate) fn is_blocked(
        &self,
        offset: u64,
        order_hash: u64,
        first_lease: u64,
        followed_attempt_max: u16,
    ) -> bool {
        let Some(before) = self.before_in_order(offset, order_hash) else { return false };
        let before = self.unacked.at(before);
        before.lease < first_lease || before.attempt > followed_attempt_max
    }

    /// Whether `offset` is a retried dead letter that must wait, because a later message of its group is in flight.
    pub(crate) fn waits_for_later(&self, offset: u64, now_ms: u64) -> bool {
        self.retried.contains(&offset) && self.later_in_flight(offset, now_ms).is_some()
    }

    /// The first later message of its group that is in flight, if `offset` is unacked and has no lease.
    pub(super) fn later_in_flight(&self, offset: u64, now_ms: u64) -> Option<u64> {
        let slot = self.unacked.get(offset).filter(|slot| !slot.is_leased())?;
        let mut later = self.message_groups.get(&slot.order_hash)?.range(offset + 1..).copied();
        later.find(|later| self.unacked.at(*later).until_ms > now_ms)
    }

    /// The last unacked message of the same group before `offset`.
    pub(crate) fn before_in_order(&self, offset: u64, order_hash: u64) -> Option<u64> {
        if order_hash == 0 {
            return None;
        }
        self.message_groups.get(&order_hash)?.range(..offset).next_back().copied()
    }

    /// The next message of the group after `offset`, if it has had no attempt and is not in flight.
    pub(crate) fn follower(&self, offset: u64, now_ms: u64) -> Option<u64> {
        let group = self.message_groups.get(&self.unacked.at(offset).order_hash)?;
        group.range(offset + 1..).next().copied().filter(|next| {
            let slot = self.unacked.at(*next);
            slot.attempt == 0 && (!slot.is_leased() || slot.until_ms <= now_ms)
        })
    }

    /// Notes that an unacked message was added before others of its group, which are then not ready. A cursor that is read
    /// from its rows knows that, too, and both must deliver the same (rule R4). Two of them can be in `ready`: the
    /// redelivery of a group's first message leaves the second one there.
    pub(crate) fn displace_next(&mut self, offset: u64, order_hash: u64) {
        let group = self.message_groups.get(&order_hash);
        let mut later = group.into_iter().flat_map(|group| group.range(offset + 1..)).copied();
        for next in [later.next(), later.next()].into_iter().flatten() {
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

#[cfg(test)]
mod tests {
    use store::tables::consumers::lease::UnackedMessage;

    use super::*;

    #[test]
    fn r4_only_the_added_first_message_of_a_group_is_ready() {
        let waiting = UnackedMessage { order_hash: 2, ..UnackedMessage::default() };
        let mut cursor = Cursor::at(10, 0);
        cursor.insert(8, waiting);
        cursor.insert(9, waiting);
        // As a redelivery does it.
        cursor.remove(8);
        cursor.insert(8, waiting);
        assert_eq!(Vec::from_iter(cursor.ready.iter().copied()), [8, 9]);

        cursor.insert(0, waiting);
        cursor.displace_next(0, 2);
        assert_eq!(Vec::from_iter(cursor.ready.iter().copied()), [0]);
    }
}
