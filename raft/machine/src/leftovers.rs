//! Finds what an interrupted deletion has left: rows of topics and consumer groups that `meta` has deleted.
//!
//! `meta` deletes them first, then each broker group. In between, a node can stop, or a broker group can be without a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use store::tables::TableStore;

use crate::deliveries::cursor::CursorKey;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::{Machine, MetaMachine};

/// Ids of topics and consumer groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CatalogIds {
    /// The topics.
    pub topics: BTreeSet<TopicId>,
    /// The consumer groups.
    pub consumers: BTreeSet<ConsumerGroupId>,
}

/// Something with rows in a broker group, in the order of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InUse {
    /// A topic.
    Topic(TopicId),
    /// A consumer group in a topic.
    Subscription(ConsumerGroupId, TopicId),
}

impl<T: TableStore> Machine<T> {
    /// The ids of up to `max` topics and subscriptions with rows here, and the last of these. To continue, pass it as `after`.
    /// `None`: the search is complete.
    ///
    /// Lists only what the deletion of a topic or consumer group removes.
    pub fn ids_in_use(&self, after: Option<InUse>, max: usize) -> (CatalogIds, Option<InUse>) {
        let (mut ids, mut reached) = (CatalogIds::default(), after);
        for _ in 0..max {
            reached = self.next_in_use(reached);
            match reached {
                Some(InUse::Topic(topic)) => {
                    ids.topics.insert(topic);
                    ids.consumers.extend(self.spreads.consumers_in(topic));
                }
                Some(InUse::Subscription(consumer, topic)) => {
                    ids.consumers.insert(consumer);
                    ids.topics.insert(topic);
                }
                None => break,
            }
        }
        (ids, reached)
    }

    fn next_in_use(&self, after: Option<InUse>) -> Option<InUse> {
        let (topic, subscription) = match after {
            None => (self.topic_after(None), None),
            Some(InUse::Topic(topic)) => (self.topic_after(Some(topic)), None),
            Some(InUse::Subscription(consumer, topic)) => (None, Some((consumer, topic))),
        };
        topic.map(InUse::Topic).or_else(|| {
            let (consumer, topic) = self.subscription_after(subscription)?;
            Some(InUse::Subscription(consumer, topic))
        })
    }

    fn topic_after(&self, after: Option<TopicId>) -> Option<TopicId> {
        let last_queue = after.map(|topic| QueueKey { topic, number: u32::MAX });
        let with_timers = self.timers.counts.range((last_queue.map_or(Unbounded, Excluded), Unbounded));
        let topics = [
            self.queues.after(last_queue).next().map(|(queue, _)| queue.topic),
            // These can have rows without a queue.
            with_timers.map(|(queue, _)| queue.topic).find(|topic| !self.is_deleted(*topic)),
            key_after(&self.lite.next, after),
            key_after(self.half_counts(), after),
            key_after(&self.spreads.by_topic, after),
            key_after(&self.type_fences.by_topic, after),
            key_after(&self.growth_fences.by_topic, after),
            key_after(&self.mirrored.sealed, after),
            key_after(self.tiered_topics(), after),
        ];
        topics.into_iter().flatten().min()
    }

    fn subscription_after(
        &self,
        after: Option<(ConsumerGroupId, TopicId)>,
    ) -> Option<(ConsumerGroupId, TopicId)> {
        let deleted = key_after(&self.deleted_subscriptions.rows, after);
        self.cursor_after(after).into_iter().chain(deleted).min()
    }

    /// The next pair of a consumer group and a topic with a cursor.
    pub(crate) fn cursor_after(
        &self,
        after: Option<(ConsumerGroupId, TopicId)>,
    ) -> Option<(ConsumerGroupId, TopicId)> {
        let last_cursor = after
            .map(|(consumer, topic)| CursorKey { consumer, queue: QueueKey { topic, number: u32::MAX } });
        key_after(&self.cursors, last_cursor).map(|key| (key.consumer, key.queue.topic))
    }
}

fn key_after<K: Copy + Ord, V>(map: &BTreeMap<K, V>, after: Option<K>) -> Option<K> {
    let from = after.map_or(Unbounded, Excluded);
    map.range::<K, _>((from, Unbounded)).next().map(|(key, _)| *key)
}

impl<T: TableStore> MetaMachine<T> {
    /// Those of the ids whose topic or consumer group was deleted.
    ///
    /// Ids are allocated in ascending order and never reused (rule R10). So an allocated id that the catalog does not have was
    /// deleted. A higher one is not known yet, because this replica lags: that is no reason to delete anything (rule R6).
    pub fn deleted_among(&self, mut ids: CatalogIds) -> CatalogIds {
        for topic in self.catalog.topics.values() {
            ids.topics.remove(&topic.id);
        }
        for consumer in self.catalog.consumers.values() {
            ids.consumers.remove(&consumer.id);
        }
        ids.topics.retain(|topic| (1..=self.counters.last_topic).contains(&topic.0));
        ids.consumers.retain(|consumer| (1..=self.counters.last_consumer).contains(&consumer.0));
        ids
    }
}
