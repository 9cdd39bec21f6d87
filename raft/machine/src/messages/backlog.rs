//! The maximum backlog of a topic: the unacknowledged messages of its slowest consumer group in this broker group, and the messages
//! that are delayed or in open transactions. Without a consumer group all messages count. A subscriber without a cursor
//! counts from its start on (`kept_starts.rs`).
//!
//! The backlog is counted once in a frame. So acknowledgements make room from the next frame on.

use std::collections::BTreeMap;

use store::tables::TableStore;

use crate::command::{LeaseRef, NewMessage, PublishCommand};
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::request::{PublishOptions, Rejection};
use crate::{Machine, MachineFailure};

/// The backlog of a topic in one broker group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The number that the maximum limits.
    pub messages: u64,
    /// Whether a consumer group has a cursor or a start in the topic.
    pub is_read: bool,
    /// The consumer group with the most unacknowledged messages. `None` also if the backlog has only delayed and half messages.
    pub slowest: Option<ConsumerGroupId>,
}

impl<T: TableStore> Machine<T> {
    /// The backlog of a topic, as the next send finds it.
    pub fn backlog(&self, topic: TopicId) -> Backlog {
        let (stored, lags) = self.lags(topic);
        let waiting = self.waiting_in(topic);
        let slowest = lags.into_iter().max_by_key(|(_, lag)| *lag);
        Backlog {
            messages: slowest.map_or(stored, |(_, lag)| lag) + waiting,
            is_read: slowest.is_some(),
            slowest: slowest.filter(|(_, lag)| *lag > 0 || waiting == 0).map(|(consumer, _)| consumer),
        }
    }

    /// Whether the topic of a message has room for `more` messages.
    pub(super) fn check_backlog(&mut self, message: &NewMessage<'_>, more: u64) -> Result<(), Rejection> {
        let (topic, max) = (message.queue.topic, message.options.backlog_max);
        if max == 0 || more == 0 || self.after_damage.accepts_all {
            return Ok(());
        }
        let backlog = self.backlogs.get(&topic).copied().unwrap_or_else(|| self.backlog(topic).messages);
        self.backlogs.insert(topic, backlog);
        if backlog + more <= max { Ok(()) } else { Err(Rejection::Full(errors::backlog_full(max))) }
    }

    /// The room that messages of one topic need if they are stored in this order. A repeat needs none, and neither does a message
    /// that replaces a timer.
    pub(super) fn room_for(&self, messages: &[(u32, PublishCommand)]) -> Result<u64, MachineFailure> {
        let (mut room, mut is_taken) = (0, BTreeMap::new());
        for (_, command) in messages {
            let PublishOptions { backlog_max, timer_key, due_ms, .. } = command.options;
            if backlog_max == 0 || self.earlier(&command.message()).is_some() {
                continue;
            }
            let waits = due_ms.is_some_and(|due_ms| due_ms > self.progress.log_time_ms());
            let replaces = match is_taken.insert(timer_key, timer_key != 0 && waits) {
                Some(was_taken) => was_taken,
                None => self.timer_with_key(command.queue.topic, timer_key)?.is_some(),
            };
            room += u64::from(!replaces);
        }
        Ok(room)
    }

    /// Whether the topic of a step's first message has room for `count` more. A worker that replaces a job by another one in
    /// the same topic must be able to continue when that topic is full. But that makes no room for other consumer groups.
    pub(super) fn check_backlog_of_step(
        &mut self,
        first: &NewMessage<'_>,
        count: u64,
        leases: &[LeaseRef],
    ) -> Result<(), Rejection> {
        let Err(full) = self.check_backlog(first, count) else { return Ok(()) };
        let (topic, max) = (first.queue.topic, first.options.backlog_max);
        let mut ended = BTreeMap::<ConsumerGroupId, u64>::new();
        for lease in leases.iter().filter(|lease| lease.queue.topic == topic) {
            *ended.entry(lease.consumer).or_default() += 1;
        }
        let (lags, waiting) = (self.lags(topic).1, self.waiting_in(topic));
        let has_room = |(consumer, lag): (&ConsumerGroupId, &u64)| {
            let more = count.saturating_sub(ended.get(consumer).copied().unwrap_or(0));
            more == 0 || lag + waiting + more <= max
        };
        if !ended.is_empty() && lags.iter().all(has_room) { Ok(()) } else { Err(full) }
    }

    /// Counts a new message, if its topic's backlog was counted in the current frame.
    pub(super) fn add_to_backlog(&mut self, topic: TopicId) {
        if let Some(backlog) = self.backlogs.get_mut(&topic) {
            *backlog += 1;
        }
    }

    /// The number of messages in the queues of a topic, and the lag of each of its readers.
    fn lags(&self, topic: TopicId) -> (u64, BTreeMap<ConsumerGroupId, u64>) {
        let mut stored = 0;
        // For each consumer group: the messages in queues where it has a cursor or a start, and its lag there.
        let mut readers = BTreeMap::<ConsumerGroupId, (u64, u64)>::new();
        for (queue, _) in self.queues.of_topic(topic) {
            let (first, end) = self.queues.bounds(*queue);
            stored += end - first;
            for key in self.cursors_in(*queue) {
                let (cursor, (seen, lag)) = (&self.cursors[&key], readers.entry(key.consumer).or_default());
                *seen += end - first;
                *lag += end.saturating_sub(cursor.next.max(first)) + cursor.unacked.len() as u64;
            }
            for (consumer, offset) in self.kept_starts.of_queue(*queue) {
                if !self.has_cursor(consumer, *queue) {
                    let (seen, lag) = readers.entry(consumer).or_default();
                    *seen += end - first;
                    *lag += end.saturating_sub(offset.max(first));
                }
            }
        }
        (stored, readers.into_iter().map(|(consumer, (seen, lag))| (consumer, stored - seen + lag)).collect())
    }

    /// The number of delayed and half messages of a topic.
    fn waiting_in(&self, topic: TopicId) -> u64 {
        let queue = |number| QueueKey { topic, number };
        let delayed: u64 = self.timers.counts.range(queue(0)..=queue(u32::MAX)).map(|(_, count)| count).sum();
        delayed + self.half_counts().get(&topic).copied().unwrap_or(0)
    }
}
