//! Finds and trims *finished* messages: those that every consumer group of their topic has passed, and those whose time to live has
//! ended. A trim retains the unacked ones among them.
//!
//! A consumer group belongs to a topic if it has a cursor in any of its queues, in any broker group. A topic without a consumer
//! group is unread. A consumer group without any cursor may be meant for any topic, so nothing after its start is finished.

use std::collections::BTreeMap;
use std::sync::Arc;

use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::names::{ConsumerGroupId, QueueKey, TopicId};
use machine::query::{CursorPlace, Query};
use store::position::LogPosition;
use store::tables::pinned::PinOwner;
use tokio::time::Instant;

use super::plan::{Class, Step};
use super::survey::{Classify, QueueClasses, unpinned};
use crate::clock;
use crate::duties::kept::Kept;
use crate::duties::pinned::pinned_page;
use crate::duties::retention::{DECISION_WAIT_MAX, RetentionError, RetentionPass};
use crate::group::Group;
use crate::requests::pull::look;

/// The topics that can lose messages to a full disk, by a confirmed catalog (rule R6).
pub(super) struct Readers {
    topics: BTreeMap<TopicId, TopicReaders>,
    /// The earliest start of a consumer group without any cursor, in milliseconds since 1970, and its name.
    pub unstarted: Option<(u64, String)>,
    /// The topics that keep unacknowledged messages are not among them: retention deletes their acknowledged ones.
    pub kept: Arc<Kept>,
}

struct TopicReaders {
    /// Its consumer groups. None if one of them has read nothing in this broker group.
    consumers: Vec<ConsumerGroupId>,
    /// The time to live has ended for messages that were stored before this time.
    expired_ms: Option<u64>,
}

impl Readers {
    /// The offset after the finished messages of a queue. `None` if its topic keeps all messages. Blocks on the disk.
    pub(super) fn finished_below(
        &self,
        group: &Group,
        queue: QueueKey,
    ) -> Result<Option<u64>, RetentionError> {
        let Some(topic) = self.topics.get(&queue.topic) else { return Ok(None) };
        let mut read = group.replica().broker().read_below(queue, &topic.consumers);
        if let Some((start_ms, _)) = self.unstarted {
            read = read.min(first_stored_at(group, queue, start_ms)?);
        }
        let expired = topic.expired_ms.map(|time_ms| first_stored_at(group, queue, time_ms)).transpose()?;
        Ok(Some(read.max(expired.unwrap_or(0))))
    }

    /// The trims that delete the finished messages in the segments of a step. Blocks on the disk.
    pub(super) fn trims(&self, group: &Group, step: Step) -> Result<Vec<(QueueKey, u64)>, RetentionError> {
        let mut ends = BTreeMap::new();
        for (queue, _) in unpinned(group, step.end) {
            ends.insert(queue, first_stored_at(group, queue, step.newest_ms + 1)?);
        }
        let mut next = Some(LogPosition(0));
        while let Some(from) = next {
            let page;
            (page, next) = pinned_page(group, from, step.end)?;
            for record in page.into_iter().filter(|record| record.in_use) {
                if let PinOwner::Entry { queue: (topic, number), offset } = record.key.owner {
                    let end = ends.entry(QueueKey { topic: TopicId(topic), number }).or_default();
                    *end = (offset + 1).max(*end);
                }
            }
        }
        let mut trims = Vec::new();
        for (queue, end) in ends {
            let first = self.finished_below(group, queue)?.unwrap_or(0).min(end);
            trims.extend((first > group.replica().broker().bounds(queue).0).then_some((queue, first)));
        }
        Ok(trims)
    }
}

impl Classify for Readers {
    fn classes(&self, group: &Group, queue: QueueKey) -> Result<QueueClasses, RetentionError> {
        Ok(match self.finished_below(group, queue)? {
            Some(finished_below) => QueueClasses { finished_below, rest: Class::Unread },
            None => QueueClasses::KEPT,
        })
    }
}

fn first_stored_at(group: &Group, queue: QueueKey, time_ms: u64) -> Result<u64, RetentionError> {
    Ok(look(group, queue, u64::MAX, |view| view.first_stored_at(time_ms))?)
}

impl RetentionPass {
    pub(super) async fn readers(&self) -> Result<Readers, RetentionError> {
        let confirmed =
            self.duties.requests.catalog_for_deletion().await.map_err(RetentionError::Unconfirmed)?;
        let kept = Arc::new(Kept::find(&self.duties.requests, &confirmed.catalog).await);
        let stored = self.group.replica().broker().topics();
        let (mut readers, deadline) = (BTreeMap::new(), Instant::now() + DECISION_WAIT_MAX);
        for topic in confirmed.catalog.topics.values() {
            let is_tiered = topic.settings.is_tiered() || self.group.replica().broker().is_tiered(topic.id);
            let stays = is_tiered || topic.settings.is_compacted() || kept.contains(topic.id);
            if stays || stored.binary_search(&topic.id).is_err() {
                continue;
            }
            let before_ms =
                |ttl_ms| clock::stored_before_ms(ttl_ms).min(confirmed.time_ms.saturating_sub(ttl_ms));
            let expired_ms = topic.settings.ttl_ms.filter(|ttl_ms| *ttl_ms > 0).map(before_ms);
            let consumers = self.consumers_of(topic, &confirmed.catalog, deadline).await;
            readers.insert(topic.id, TopicReaders { consumers, expired_ms });
        }
        Ok(Readers { topics: readers, unstarted: self.unstarted(&confirmed.catalog, deadline).await, kept })
    }

    /// See [`Readers::unstarted`]. A broker group that does not answer counts as having no cursors.
    async fn unstarted(&self, catalog: &Catalog, deadline: Instant) -> Option<(u64, String)> {
        let mut left: Vec<&ConsumerGroup> = catalog.consumers.values().collect();
        for id in &catalog.groups {
            if let Some(group) = self.duties.router.groups.get(*id) {
                left.retain(|consumer| !group.replica().broker().has_cursors(consumer.id));
            } else if !left.is_empty() {
                let queues = catalog.topics.values().flat_map(|topic| topic.queues_of(*id)).collect();
                let query =
                    Query::Cursors { queues, consumers: left.iter().map(|consumer| consumer.id).collect() };
                let cursors: Vec<CursorPlace> =
                    self.duties.requests.ask(*id, query, deadline).await.unwrap_or_default();
                left.retain(|consumer| cursors.iter().all(|cursor| cursor.consumer != consumer.id));
            }
        }
        left.into_iter().map(|consumer| (consumer.earliest_start_ms(), consumer.name.clone())).min()
    }

    /// See [`TopicReaders::consumers`]. Also none if another broker group does not answer.
    async fn consumers_of(
        &self,
        topic: &Topic,
        catalog: &Catalog,
        deadline: Instant,
    ) -> Vec<ConsumerGroupId> {
        let (here, others): (Vec<_>, Vec<_>) = {
            let replica = self.group.replica();
            let all = catalog.consumers.values().map(|consumer| consumer.id);
            all.partition(|consumer| replica.broker().has_cursor_in(*consumer, topic.id))
        };
        if here.is_empty() || others.is_empty() {
            return here;
        }
        let mut groups = topic.groups();
        groups.retain(|group| *group != self.group.id);
        for group in groups {
            let query =
                Query::Cursors { queues: topic.queues_of(group).collect(), consumers: others.clone() };
            let cursors = self.duties.requests.ask::<Vec<CursorPlace>>(group, query, deadline).await;
            if !cursors.is_ok_and(|cursors| cursors.is_empty()) {
                return Vec::new();
            }
        }
        here
    }
}
