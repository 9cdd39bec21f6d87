//! Priority topics: each queue is a priority level. The highest number is delivered first, with a share for messages
//! that have waited too long.

use std::cmp::Reverse;
use std::collections::VecDeque;

use store::tables::TableStore;

use super::batch_size::Limits;
use super::cursor::CursorKey;
use super::receive::Batch;
use crate::limits::{PRIORITY_TURN, PRIORITY_WAIT_MS_MAX};
use crate::{Machine, MachineFailure};

/// A kind of waiting messages in a queue.
#[derive(Clone, Copy)]
enum Source {
    Redeliveries,
    Unread,
}

impl<T: TableStore> Machine<T> {
    /// Leases from the highest queue down. In each queue, redeliveries come before unread messages. But one of
    /// [`PRIORITY_TURN`] leases goes to messages that have waited longer than [`PRIORITY_WAIT_MS_MAX`], the oldest
    /// first. So a stream of high priority slows the lower levels down, but never stops them, and a long backlog of low
    /// priority does not delay the higher levels.
    ///
    /// `turns`: each queue, with the number of the first lease that this receive can create there.
    pub(crate) fn lease_by_priority(
        &mut self,
        mut turns: Vec<(CursorKey, u64)>,
        batch: &mut Batch<'_>,
    ) -> Result<(), MachineFailure> {
        turns.sort_by_key(|(key, _)| Reverse(key.queue.number));
        let limits = batch.fill.limits();
        // Only the remainder modulo `PRIORITY_TURN` counts. After a recovery, the sum of the whole lease numbers can overflow.
        let given = turns.iter().map(|(_, first_lease)| (first_lease - 1) % PRIORITY_TURN).sum::<u64>();
        let old = self.waited_too_long(&turns, batch.log_time_ms)?;
        if batch.command.rules.in_turns {
            return self.lease_in_turns(&old, &turns, given, batch);
        }
        // Receives below feature level 12 give the old messages their share at the start of the batch.
        batch.fill.set_limits(Limits {
            small: old_share(given, limits.small),
            most: old_share(given, limits.most),
            large_bytes: limits.large_bytes / PRIORITY_TURN,
            bytes_max: limits.bytes_max / PRIORITY_TURN,
        });
        for (key, first_lease) in old {
            self.lease_redeliveries(key, first_lease, batch)?;
            self.lease_unread(key, first_lease, batch)?;
        }
        batch.fill.set_limits(limits);
        for (key, first_lease) in turns {
            self.lease_redeliveries(key, first_lease, batch)?;
            self.lease_unread(key, first_lease, batch)?;
        }
        Ok(())
    }

    /// Gives the first lease of each turn to the `old` queues, and the others to the `ranked` ones. The turns count from the
    /// `given` leases, so the next batch continues where any limit has ended this one.
    fn lease_in_turns(
        &mut self,
        old: &[(CursorKey, u64)],
        ranked: &[(CursorKey, u64)],
        given: u64,
        batch: &mut Batch<'_>,
    ) -> Result<(), MachineFailure> {
        let limits = batch.fill.limits();
        let (mut old, mut ranked) = (sources(old), sources(ranked));
        let mut has_ranked = false;
        loop {
            let (before, place) = (batch.count(), (given + batch.count() as u64) % PRIORITY_TURN);
            let is_old_turn = place == 0 && !old.is_empty();
            // Under a stream of higher messages, every batch would otherwise end at the same retry.
            batch.ends_at_retry = is_old_turn || !has_ranked;
            let (sources, leases) = match place {
                _ if old.is_empty() => (&mut ranked, limits.most),
                0 => (&mut old, 1),
                place => (&mut ranked, (PRIORITY_TURN - place) as usize),
            };
            let Some(&(source, key, first_lease)) = sources.front() else { return Ok(()) };
            let most = limits.most.min(batch.count() + leases);
            batch.fill.set_limits(Limits { most, ..limits });
            match source {
                Source::Redeliveries => self.lease_redeliveries(key, first_lease, batch)?,
                Source::Unread => self.lease_unread(key, first_lease, batch)?,
            }
            has_ranked |= !is_old_turn && batch.count() > before;
            let is_short = batch.count() < most;
            let lacks_bytes = is_short && batch.fill.is_full();
            if lacks_bytes || !batch.has_room() || batch.count() == limits.most {
                return Ok(());
            }
            if is_short {
                sources.pop_front();
            }
        }
    }

    /// The queues whose first visible message has waited too long, the longest wait first.
    fn waited_too_long(
        &mut self,
        turns: &[(CursorKey, u64)],
        log_time_ms: u64,
    ) -> Result<Vec<(CursorKey, u64)>, MachineFailure> {
        let mut old = Vec::new();
        for turn in turns {
            let since_ms = self.visible_since_ms(turn.0, log_time_ms)?;
            if let Some(since_ms) = since_ms.filter(|since_ms| since_ms + PRIORITY_WAIT_MS_MAX < log_time_ms)
            {
                old.push((since_ms, *turn));
            }
        }
        // The sort is stable: if two waits are equal, the higher queue stays first.
        old.sort_by_key(|(since_ms, _)| *since_ms);
        Ok(old.into_iter().map(|(_, turn)| turn).collect())
    }

    /// Since when the queue has a message to deliver: the first redelivery or the first unread one.
    fn visible_since_ms(&mut self, key: CursorKey, log_time_ms: u64) -> Result<Option<u64>, MachineFailure> {
        let (first, _) = self.queues.bounds(key.queue);
        let cursor = self.cursors.get_mut(&key).expect("reading has begun");
        cursor.drain(log_time_ms);
        let mut returned_ms = None;
        // `ready` may or may not contain blocked messages. The result must not depend on that (rule R4).
        while let Some(offset) = cursor.ready.first().copied() {
            let slot = cursor.unacked.at(offset);
            if !cursor.is_blocked(offset, slot.order_hash, u64::MAX, u16::MAX) {
                returned_ms = Some(slot.until_ms);
                break;
            }
            // It becomes ready again when the message before it is removed.
            cursor.ready.remove(&offset);
        }
        let next = cursor.next.max(first);
        let block = self.queues.block(self.progress.tables(), key.queue, next)?;
        let unread_ms = block.map(|block| block.stored_ms);
        Ok(returned_ms.into_iter().chain(unread_ms).min())
    }
}

/// The sources of these queues, in the order of delivery.
fn sources(queues: &[(CursorKey, u64)]) -> VecDeque<(Source, CursorKey, u64)> {
    let both = [Source::Redeliveries, Source::Unread];
    queues.iter().flat_map(|&(key, first_lease)| both.map(|source| (source, key, first_lease))).collect()
}

/// How many of the next `max` leases go to messages that have waited too long, after `given` leases: the first one of
/// each turn.
fn old_share(given: u64, max: usize) -> usize {
    let turns_before = |leases: u64| leases.div_ceil(PRIORITY_TURN);
    (turns_before(given + max as u64) - turns_before(given)) as usize
}

#[cfg(test)]
mod tests {
    use super::old_share;

    #[test]
    fn one_of_four_leases_goes_to_the_old_ones_however_large_the_batches_are() {
        for max in [1, 2, 3, 4, 7, 32] {
            let shares = (0..100).map(|turn| old_share(turn * max, max as usize)).sum::<usize>();
            assert_eq!(shares as u64, (100 * max).div_ceil(4), "batches of {max}");
        }
        assert_eq!((old_share(0, 1), old_share(1, 1), old_share(4, 1)), (1, 0, 1));
    }
}
