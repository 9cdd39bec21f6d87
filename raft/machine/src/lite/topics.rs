//! Lite topics. Each one is a queue of its topic, and its first message creates it.

use std::collections::BTreeMap;
use std::ops::Bound;

use store::tables::consumers::lite::{LiteNumberRow, LiteRow};
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::deliveries::cursor::CursorKey;
use crate::limits::{LITE_QUEUES_FROM, LITE_QUEUES_POLLED_MAX, LITE_TOPICS_MAX};
use crate::names::{QueueKey, TopicId};
use crate::request::{Receive, Rejection};
use crate::{Machine, MachineFailure};

/// The queues of lite topics.
#[derive(Default)]
pub(crate) struct LiteTopics {
    queues: BTreeMap<(TopicId, u64), u32>,
    /// The hashes of their names, by queue.
    names: BTreeMap<QueueKey, u64>,
    /// The queue number of the topic's next lite topic. Numbers are never reused.
    pub(crate) next: BTreeMap<TopicId, u64>,
}

impl LiteTopics {
    pub(crate) fn open(tables: &impl TableStore) -> Result<LiteTopics, MachineFailure> {
        let mut lite = LiteTopics::default();
        each_row(tables, RowKind::Lite, |key, value| {
            let row = LiteRow::read(key, value)?;
            lite.insert(TopicId(row.topic), row.name_hash, row.queue);
            Some(())
        })?;
        each_row(tables, RowKind::LiteNumber, |key, value| {
            let row = LiteNumberRow::read(key, value)?;
            let next = lite.next.entry(TopicId(row.topic)).or_default();
            *next = (*next).max(row.next);
            Some(())
        })?;
        Ok(lite)
    }

    fn insert(&mut self, topic: TopicId, name_hash: u64, queue: u32) {
        self.queues.insert((topic, name_hash), queue);
        self.names.insert(QueueKey { topic, number: queue }, name_hash);
        let next = self.next.entry(topic).or_default();
        *next = (*next).max(u64::from(queue) + 1);
    }

    /// The queue of a lite topic, if it exists.
    pub(crate) fn get(&self, topic: TopicId, name_hash: u64) -> Option<QueueKey> {
        self.queues.get(&(topic, name_hash)).map(|number| QueueKey { topic, number: *number })
    }

    /// The queue of a lite topic. It is created if it does not exist.
    pub(crate) fn queue_of(
        &mut self,
        topic: TopicId,
        name_hash: u64,
        ignores_maximum: bool,
        batch: &mut Batch,
    ) -> Result<QueueKey, Rejection> {
        if let Some(queue) = self.get(topic, name_hash) {
            return Ok(queue);
        }
        if self.queues.len() >= LITE_TOPICS_MAX && !ignores_maximum {
            let why = format!("this broker group has {LITE_TOPICS_MAX} lite topics, which is the maximum");
            return Err(Rejection::LiteTopicQuota(why.into()));
        }
        let next = self.next.get(&topic).copied().unwrap_or_default().max(u64::from(LITE_QUEUES_FROM));
        let Ok(number) = u32::try_from(next) else {
            let why = "the topic has no queue numbers left for lite topics: create another topic".to_string();
            return Err(Rejection::LiteTopicQuota(why.into()));
        };
        LiteRow { topic: topic.0, name_hash, queue: number }.put(batch);
        self.insert(topic, name_hash, number);
        Ok(QueueKey { topic, number })
    }

    /// Removes a lite topic. The number of its queue is not reused.
    pub(crate) fn remove(&mut self, topic: TopicId, name_hash: u64, batch: &mut Batch) {
        let Some(queue) = self.queues.remove(&(topic, name_hash)) else { return };
        self.names.remove(&QueueKey { topic, number: queue });
        LiteRow { topic: topic.0, name_hash, queue }.delete(batch);
        LiteNumberRow { topic: topic.0, next: self.next[&topic] }.put(batch);
    }

    /// Removes all lite topics of a topic.
    pub(crate) fn delete_topic(&mut self, topic: TopicId, batch: &mut Batch) {
        self.queues.retain(|(of, _), _| *of != topic);
        self.names.retain(|queue, _| queue.topic != topic);
        self.next.remove(&topic);
        LiteRow::delete_topic(topic.0, batch);
        LiteNumberRow::delete(topic.0, batch);
    }

    /// The lite topics after `after`, ascending.
    pub(crate) fn behind(
        &self,
        after: Option<(TopicId, u64)>,
    ) -> impl Iterator<Item = (TopicId, u64, QueueKey)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let some = self.queues.range((from, Bound::Unbounded));
        some.map(|((topic, hash), number)| (*topic, *hash, QueueKey { topic: *topic, number: *number }))
    }
}

impl<T: TableStore> Machine<T> {
    /// The queues for a receive from lite topics: those that have something to deliver at `now_ms`, or, if there are
    /// none, the queues of all requested lite topics. The attempt number rotates them: the first one can have enough
    /// messages for every receive, and the others must not wait for its end.
    pub fn lite_queues(&self, receive: &Receive, now_ms: u64) -> Vec<u32> {
        let queue = |hash: &u64| self.lite.queues.get(&(receive.topic, *hash)).copied();
        let mut all: Vec<u32> = receive.lite.iter().flatten().filter_map(queue).collect();
        if !self.has_room(receive, now_ms) {
            return all;
        }
        rotate(&mut all, receive.attempt >> 48);
        let mut one = Receive { queues: vec![0], lite: None, in_flight_max: None, ..receive.clone() };
        let mut is_ready = |number: &&u32| {
            one.queues[0] = **number;
            self.would_deliver(&one, now_ms)
        };
        let mut ready: Vec<u32> =
            all.iter().filter(&mut is_ready).take(LITE_QUEUES_POLLED_MAX).copied().collect();
        if ready.is_empty() {
            return all;
        }
        if ready.len() == LITE_QUEUES_POLLED_MAX {
            // A repeated attempt must find its messages, even if others are ready, too.
            let is_again = |number: &&u32| {
                let queue = QueueKey { topic: receive.topic, number: **number };
                let cursor = self.cursors.get(&CursorKey { consumer: receive.consumer, queue });
                cursor.is_some_and(|cursor| cursor.has_granted(receive.attempt, now_ms))
            };
            let again: Vec<u32> = all.iter().filter(is_again).copied().collect();
            if !again.is_empty() {
                return again;
            }
        }
        rotate(&mut ready, receive.attempt >> 32);
        ready
    }

    /// Scans up to `looks` lite topics of a topic, from the hash `from` on. Returns the queues that got a message at
    /// `since_ms` or later, each with the time of its newest message, and the hash at which to continue.
    pub fn lite_queues_since(
        &self,
        topic: TopicId,
        from: u64,
        looks: usize,
        since_ms: u64,
    ) -> (Vec<(u64, QueueKey)>, Option<u64>) {
        let mut some = self.lite.queues.range((topic, from)..=(topic, u64::MAX));
        let queue = |number: &u32| QueueKey { topic, number: *number };
        let looked_at = some.by_ref().take(looks).map(|(_, number)| queue(number));
        let newest = looked_at.filter_map(|queue| Some((self.queues.newest_ms(queue)?, queue)));
        let found = newest.filter(|(newest_ms, _)| *newest_ms >= since_ms).collect();
        (found, some.next().map(|((_, hash), _)| *hash))
    }

    /// The hash of the name of the lite topic with this queue.
    pub fn lite_name(&self, queue: QueueKey) -> Option<u64> {
        self.lite.names.get(&queue).copied()
    }

    /// Number of lite topics; for tests.
    pub fn lite_topic_count(&self) -> usize {
        self.lite.queues.len()
    }
}

fn rotate(queues: &mut [u32], turn: u64) {
    queues.rotate_left(turn as usize % queues.len().max(1));
}
