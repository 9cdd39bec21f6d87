//! Decides which messages retention must keep, in topics that keep unacknowledged messages.
//!
//! The consumer groups of such a topic are those with a cursor in one of its queues, in any broker group. If there is none,
//! everything stays. A consumer group without any cursor may be meant for this topic, so it counts, too.
//!
//! A message that failed is not done. So a consumer group that reads such a topic keeps its retries, and its dead letters until an
//! operator handles them or all readers of the dead letters acknowledge them.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::{Catalog, ConsumerGroup, StartFrom, Topic};
use machine::limits::DEAD_LETTERS_PAGE_MAX;
use machine::names::{ConsumerGroupId, QueueKey, TopicId};
use tokio::time::Instant;

use super::retention::{DECISION_WAIT_MAX, RetentionError};
use crate::group::Group;
use crate::requests::Requests;
use crate::requests::ask::Source;
use crate::requests::lag::Subscriptions;

/// The topics whose messages do not expire while they are needed.
#[derive(Default)]
pub(super) struct Kept {
    topics: BTreeMap<TopicId, Need>,
}

enum Need {
    /// These consumer groups, each with its start. None: all messages are needed.
    Readers(Vec<(ConsumerGroupId, StartFrom)>),
    /// Dead letters that nobody has handled.
    DeadLetters,
}

impl Kept {
    /// Asks the leaders of all broker groups for their cursors. If one does not answer, everything is needed.
    pub(super) async fn find(requests: &Requests, catalog: &Catalog) -> Kept {
        if !catalog.topics.values().any(|topic| topic.settings.keeps_unacknowledged()) {
            return Kept::default();
        }
        let (mut all, deadline) = (Subscriptions::new(), Instant::now() + DECISION_WAIT_MAX);
        for group in &catalog.groups {
            match requests.subscriptions(*group, None, Source::Leader, deadline).await {
                Ok(found) => all.extend(found),
                Err(error) => {
                    tracing::warn!(%group, %error, "acknowledged messages are kept until all broker groups name their readers");
                    return Kept::of(catalog, None);
                }
            }
        }
        Kept::of(catalog, Some(&all))
    }

    /// `None`: the subscriptions are not known.
    fn of(catalog: &Catalog, subscriptions: Option<&Subscriptions>) -> Kept {
        let started: BTreeSet<ConsumerGroupId> =
            subscriptions.into_iter().flatten().map(|(id, _)| *id).collect();
        let reader = |group: &ConsumerGroup| (group.id, group.first_start());
        let (mut topics, mut workers) = (BTreeMap::new(), BTreeSet::new());
        for topic in catalog.topics.values().filter(|topic| topic.settings.keeps_unacknowledged()) {
            let reads =
                |group: &&ConsumerGroup| subscriptions.is_some_and(|all| all.contains(&(group.id, topic.id)));
            let mut readers: Vec<_> = catalog.consumers.values().filter(reads).map(reader).collect();
            workers.extend(readers.iter().map(|(id, _)| *id));
            if !readers.is_empty() {
                readers.extend(catalog.consumers.values().filter(|it| !started.contains(&it.id)).map(reader));
            }
            topics.insert(topic.id, Need::Readers(readers));
        }
        for group in
            catalog.consumers.values().filter(|it| subscriptions.is_none() || workers.contains(&it.id))
        {
            let [dead_letters, retries] = group.own_topics().map(|name| catalog.topics.get(&name));
            let needs = [(dead_letters, Need::DeadLetters), (retries, Need::Readers(vec![reader(group)]))];
            for (topic, need) in needs {
                if let Some(topic) = topic.filter(|topic| !has_own_limit(topic)) {
                    topics.entry(topic.id).or_insert(need);
                }
            }
        }
        Kept { topics }
    }

    /// Whether only consumers and operators can end the messages of a topic.
    pub(super) fn contains(&self, topic: TopicId) -> bool {
        self.topics.contains_key(&topic)
    }

    /// Whether a trim of the topic must stop at the cursors, wherever they are when it is applied.
    pub(super) fn follows_cursors(&self, topic: TopicId) -> bool {
        matches!(self.topics.get(&topic), Some(Need::Readers(_)))
    }

    /// Lowers the new first offset of a queue to its first needed message. Blocks on the disk.
    pub(super) fn limit(
        &self,
        group: &Group,
        queue: QueueKey,
        mut first: u64,
    ) -> Result<u64, RetentionError> {
        match self.topics.get(&queue.topic) {
            None => Ok(first),
            Some(Need::Readers(readers)) if readers.is_empty() => Ok(0),
            Some(Need::Readers(readers)) => {
                for (consumer, start) in readers {
                    let lag = group.replica().broker().lag(*consumer, queue, *start, false)?;
                    first = first.min(lag.place.state.settled);
                }
                Ok(first)
            }
            Some(Need::DeadLetters) => first_open(group, queue, first),
        }
    }
}

/// An operator has chosen when the retries or the dead letters expire.
fn has_own_limit(topic: &Topic) -> bool {
    topic.settings.retention_ms.is_some() || topic.settings.retention_bytes.is_some()
}

/// The first dead letter that nobody has handled, or `end` if there is none before it.
fn first_open(group: &Group, queue: QueueKey, end: u64) -> Result<u64, RetentionError> {
    let owed = group.replica().broker().owed(queue);
    let mut from =
        owed.readers.iter().map(|(_, acked_below)| *acked_below).min().unwrap_or(0).max(owed.first);
    while from < end {
        let view = group.replica().broker().view(queue, from);
        let page = view.dead_letters(from, DEAD_LETTERS_PAGE_MAX)?;
        let handled = page.iter().take_while(|(row, _)| row.resent.is_some());
        from = handled.clone().last().map_or(from, |(row, _)| row.offset + 1);
        if handled.count() < DEAD_LETTERS_PAGE_MAX {
            break;
        }
    }
    Ok(from.min(end))
}
