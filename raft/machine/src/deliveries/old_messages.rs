//! Predicts which old messages a receive will lease. Their records may be in packs. The leader reads them before the leases
//! start, because an object store can take seconds. A wrong prediction costs time, and nothing else.

use std::collections::BTreeSet;
use std::iter::successors;

use store::position::LogPosition;
use store::tables::TableStore;

use super::cursor::CursorKey;
use crate::command::OffsetTarget;
use crate::limits::RECEIVE_SCAN_MAX;
use crate::names::QueueKey;
use crate::request::Receive;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    /// Whether a receive may lease a message whose record is below the floor. Reads only memory, so a wrong yes is possible.
    pub fn may_lease_old(&self, receive: &Receive, now_ms: u64) -> bool {
        let is_old = |queue: QueueKey, offset: u64| {
            let retained = || self.queues.retained_at(queue, offset);
            let message = match self.queues.in_memory(queue, offset) {
                Some(block) => block.message(offset).or_else(retained),
                None => retained(),
            };
            message.is_none_or(|(entry, _)| entry.position < self.floor)
        };
        let max = receive.most();
        self.has_packs()
            && receive.queues.iter().any(|number| {
                let queue = QueueKey { topic: receive.topic, number: *number };
                let (first, end) = self.queues.bounds(queue);
                let Some(cursor) = self.cursors.get(&CursorKey { consumer: receive.consumer, queue }) else {
                    return first < end;
                };
                let next = cursor.next.max(first);
                let ended = cursor.deadlines.ending(0..=now_ms);
                let again = cursor.ready.iter().copied().take(max).chain(ended.take(max));
                again.chain((next < end).then_some(next)).any(|offset| is_old(queue, offset))
            })
    }

    /// The records below the floor among the next messages of a receive.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn next_old_records(
        &mut self,
        receive: &Receive,
        now_ms: u64,
    ) -> Result<Vec<(LogPosition, u32)>, MachineFailure> {
        let mut found = Vec::new();
        let mut fill = self.fill_of(receive);
        let mut room = fill.limits().most.max(1);
        for number in &receive.queues {
            let queue = QueueKey { topic: receive.topic, number: *number };
            let (mut again, next) = match self.cursors.get(&CursorKey { consumer: receive.consumer, queue }) {
                Some(cursor) => {
                    let ended = cursor.deadlines.ending(0..=now_ms);
                    let granted = cursor.granted(receive.attempt).map(|(offset, _)| offset);
                    let returned = cursor.ready.iter().copied().chain(ended);
                    let again = granted.chain(returned.flat_map(|first| {
                        let slot = cursor.unacked.at(first);
                        let is_followed = receive.rules.takes_followers
                            && receive.followed_attempt_max() > 0
                            && slot.attempt == 0
                            && cursor.before_in_order(first, slot.order_hash).is_none();
                        successors(Some(first), move |offset| {
                            cursor.follower(*offset, now_ms).filter(|_| is_followed)
                        })
                    }));
                    let mut seen = BTreeSet::new();
                    (again.filter(|offset| seen.insert(*offset)).take(room).collect::<Vec<_>>(), cursor.next)
                }
                None => (Vec::new(), self.resolve(queue, OffsetTarget::Start(receive.start))?),
            };
            again.sort_unstable();
            for offset in again {
                let message = self.queues.peek(self.progress.tables(), queue, offset)?;
                let old = message.filter(|(entry, _)| entry.position < self.floor);
                found.extend(old.map(|(entry, _)| (entry.position, entry.length)));
                room = room.saturating_sub(1);
            }
            let (mut at, mut scanned) = (next.max(self.queues.bounds(queue).0), 0);
            while room > 0 && scanned < RECEIVE_SCAN_MAX {
                let Some(some) = self.entries(queue, at, RECEIVE_SCAN_MAX - scanned)? else { break };
                for (_, entry) in &some.entries {
                    if entry.position >= self.floor && !entry.is_pinned {
                        // The later ones of this queue are in the log, too.
                        scanned = RECEIVE_SCAN_MAX;
                        break;
                    }
                    scanned += 1;
                    if room > 0 && receive.filter.wants(entry.tag_hash) {
                        room -= 1;
                        let is_old = entry.position < self.floor;
                        found.extend(is_old.then_some((entry.position, entry.length)));
                    }
                }
                // A block without a message is work, too.
                scanned += 1;
                at = some.next;
            }
        }
        let fitting = found.iter().take_while(|(_, length)| {
            let fits = fill.admits(*length);
            fill.add(*length);
            fits
        });
        let count = fitting.count().max(1);
        found.truncate(count);
        Ok(found)
    }
}
