//! The lag of consumer groups: the number of messages that they have not acknowledged. Every report takes it from here. This
//! only reads the machine.
//!
//! A consumer group *subscribes* to a topic if it has a cursor in one of its queues, in any broker group. Then all queues of the
//! topic count: those without a cursor from the group's start on. A lite topic counts only with a cursor, because clients choose
//! their lite topics.
//!
//! A consumer of RocketMQ 4 acknowledges a failed message, and leaves a delayed copy in the topic of its group's retries. So that topic
//! counts without a cursor, and with its delayed messages.

use store::tables::TableStore;

use super::cursor::{Cursor, CursorKey};
use crate::catalog::StartFrom;
use crate::limits::LITE_QUEUES_FROM;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::query::QueuePlace;
use crate::request::{Gone, QueueState};
use crate::{DedupWindows, Machine, MachineFailure};

/// The lag of a consumer group in one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorLag {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue.
    pub queue: QueueKey,
    /// Its offsets and counts: see [`QueueState::lag`].
    pub place: QueuePlace,
    /// The offset of the oldest message that is unacked or unread, if there is one.
    pub oldest: Option<u64>,
    /// When that message was stored, in milliseconds since 1970. `None` if a row would have to be read for it.
    pub oldest_ms: Option<u64>,
    /// When the last message of the queue was stored; `None` if the queue is empty.
    pub newest_ms: Option<u64>,
}

/// The size of a machine, in numbers that are known without a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MachineSizes {
    /// Queues, including those of lite topics.
    pub queues: u64,
    /// Cursors of consumer groups in queues.
    pub cursors: u64,
    /// Delayed messages.
    pub timers: u64,
    /// For how long it recognizes a repeated send.
    pub dedup: DedupWindows,
}

impl<T: TableStore> Machine<T> {
    /// The current sizes.
    pub fn sizes(&self) -> MachineSizes {
        MachineSizes {
            queues: self.queues.count() as u64,
            cursors: self.cursors.len() as u64,
            timers: self.timer_count(),
            dedup: self.dedup.windows(self.progress.log_time_ms()),
        }
    }

    /// Up to `max` pairs of a consumer group and a topic with a cursor here, ascending, after `after`.
    pub fn subscriptions(
        &self,
        after: (ConsumerGroupId, TopicId),
        max: usize,
    ) -> Vec<(ConsumerGroupId, TopicId)> {
        let next = |pair: &(ConsumerGroupId, TopicId)| self.cursor_after(Some(*pair));
        std::iter::successors(next(&after), next).take(max).collect()
    }

    /// The queues of up to `max` lite topics in which a consumer group has a cursor, ascending, after the queue `after` of their
    /// topic.
    pub fn lite_cursors(&self, consumer: ConsumerGroupId, after: QueueKey, max: usize) -> Vec<QueueKey> {
        let key = |number| CursorKey { consumer, queue: QueueKey { number, ..after } };
        let cursors = self.cursors.range(key(after.number.max(LITE_QUEUES_FROM))..=key(u32::MAX));
        cursors.map(|(key, _)| key.queue).filter(|queue| *queue > after).take(max).collect()
    }

    /// The lag of a consumer group in a queue, at `now_ms` or the log time, whichever is later. Without a cursor the group is at
    /// `start`. `has_retries`: the queue is in the topic of the group's retries. May read some rows.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn lag(
        &self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        start: StartFrom,
        has_retries: bool,
        now_ms: u64,
    ) -> Result<CursorLag, MachineFailure> {
        let cursor = self.cursors.get(&CursorKey { consumer, queue });
        let mut state = match cursor {
            Some(cursor) => self.state_at(queue, cursor, now_ms),
            None => {
                self.state_at(queue, &Cursor::at(self.offset_of_start(consumer, queue, start)?, 0), now_ms)
            }
        };
        let unread_from = state.next.max(state.first);
        let unread = self.queues.count_exactly_from(self.progress.tables(), queue, unread_from)?;
        state.gone.unread = state.end.saturating_sub(unread_from) - unread;
        let oldest = match state.unsettled {
            0 => (unread > 0).then_some(unread_from),
            _ => Some(state.settled),
        };
        if has_retries {
            // They are in flight, like messages with a lease that wait for their retry.
            state.unsettled += self.timers.count_in(queue);
            state.in_flight += self.timers.count_in(queue);
        }
        Ok(CursorLag {
            consumer,
            queue,
            place: QueuePlace { state, begun: cursor.is_some() },
            oldest,
            oldest_ms: oldest.and_then(|offset| self.stored_ms_in_memory(queue, offset)),
            newest_ms: self.queues.newest_ms(queue),
        })
    }

    /// The offsets of a queue, and the cursor of a consumer group in it, as of the last frame. Without a cursor the group is at the
    /// first offset.
    pub fn queue_state(&self, queue: QueueKey, consumer: Option<ConsumerGroupId>) -> QueueState {
        match consumer.and_then(|consumer| self.cursors.get(&CursorKey { consumer, queue })) {
            Some(cursor) => self.state_at(queue, cursor, 0),
            None => self.state_at(queue, &Cursor::at(self.queues.bounds(queue).0, 0), 0),
        }
    }

    /// An idle broker group writes no frames, so leases can end after the log time.
    fn state_at(&self, queue: QueueKey, cursor: &Cursor, now_ms: u64) -> QueueState {
        let (first, end) = self.queues.bounds(queue);
        let without_message =
            |from: u64| end.saturating_sub(from.max(first)) - self.queues.count_from(queue, from);
        QueueState {
            first,
            end,
            settled: cursor.acked_below(),
            next: cursor.next,
            unsettled: cursor.unacked.len() as u64,
            in_flight: cursor.deadlines.count_after(now_ms.max(self.progress.log_time_ms())),
            retained: self.queues.retained.get(&queue).map_or(0, |retained| retained.len() as u64),
            gone: Gone {
                in_queue: without_message(first),
                unsettled: without_message(cursor.acked_below()),
                unread: without_message(cursor.next),
            },
        }
    }

    fn offset_of_start(
        &self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        start: StartFrom,
    ) -> Result<u64, MachineFailure> {
        if let Some(offset) = self.copied_start(consumer, queue, start) {
            return Ok(offset);
        }
        let (first, end) = self.queues.bounds(queue);
        let offset = match start {
            StartFrom::First => first,
            StartFrom::Time(time_ms) if self.queues.newest_ms(queue) >= Some(time_ms) => {
                self.view(queue, first).first_stored_at(time_ms)?.unwrap_or(first)
            }
            StartFrom::Time(_) | StartFrom::Last => end,
        };
        Ok(offset.min(self.latest_start(consumer, queue)))
    }

    /// When the first message from `offset` on was stored.
    fn stored_ms_in_memory(&self, queue: QueueKey, offset: u64) -> Option<u64> {
        if let Some((_, stored_ms)) = self.queues.retained_at(queue, offset) {
            return Some(stored_ms);
        }
        let block = self.queues.in_memory(queue, offset)?;
        Some(block.messages_from(offset).next().map_or(block.newest_ms(), |(_, stored_ms, _)| stored_ms))
    }
}
