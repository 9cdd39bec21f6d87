//! The permit for reports about queues and consumer groups. It shows offsets and times. No method here may return the content of a
//! message, or change anything.

use std::collections::BTreeSet;
use std::ops::Deref;

use machine::catalog::{ConsumerGroup, Topic};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::query::{By, MessagePlace, QueuePlace};
use machine::rules::keeping::Subscriptions;
use raft::node::{MessageQuery, Reply};
use tokio::time::Instant;

use crate::{Admitted, Broker, Fault, resolve};

/// The broker, for a request that was [`Admitted`]. The answer must keep to the topics and consumer groups that were checked.
pub struct Inspector<'a>(&'a Broker);

impl Deref for Inspector<'_> {
    type Target = Broker;

    fn deref(&self) -> &Broker {
        self.0
    }
}

impl Broker {
    /// The permit of a request that has passed its check.
    pub fn inspector(&self, _proof: Admitted) -> Inspector<'_> {
        Inspector(self)
    }
}

impl Inspector<'_> {
    /// See [`resolve::confirm_catalog`].
    pub async fn confirm_catalog(&self, deadline: Instant) -> Result<(), Fault> {
        resolve::confirm_catalog(&self.node, deadline).await
    }

    /// See [`raft::node::Offsets::cursors`].
    pub fn cursors<'a>(
        &'a self,
        topic: &'a Topic,
        consumer: Option<ConsumerGroupId>,
        deadline: Instant,
    ) -> Reply<'a, Vec<QueuePlace>> {
        self.node.offsets().cursors(topic, consumer, deadline)
    }

    /// See [`raft::node::Offsets::lags`].
    pub fn lags<'a>(
        &'a self,
        topic: &'a Topic,
        consumer: &'a ConsumerGroup,
        deadline: Instant,
    ) -> Reply<'a, Vec<QueuePlace>> {
        self.node.offsets().lags(topic, consumer, deadline)
    }

    /// See [`raft::node::Offsets::topics_read`].
    pub fn topics_read(&self, consumer: ConsumerGroupId, deadline: Instant) -> Reply<'_, BTreeSet<TopicId>> {
        self.node.offsets().topics_read(consumer, deadline)
    }

    /// See [`raft::node::Offsets::subscriptions_to`].
    pub fn subscriptions_to<'a>(
        &'a self,
        topics: &'a [&'a Topic],
        deadline: Instant,
    ) -> Reply<'a, Subscriptions> {
        self.node.offsets().subscriptions_to(topics, deadline)
    }

    /// See [`raft::node::Offsets::offset_at`].
    pub fn offset_at<'a>(
        &'a self,
        topic: &'a Topic,
        queue: u32,
        time_ms: u64,
        deadline: Instant,
    ) -> Reply<'a, u64> {
        self.node.offsets().offset_at(topic, queue, time_ms, deadline)
    }

    /// The offset and the time of the first message at this offset or later.
    pub async fn place_from(
        &self,
        queue: (RaftGroupId, QueueKey),
        offset: u64,
        deadline: Instant,
    ) -> Result<Option<MessagePlace>, Fault> {
        Ok(self.first_from(queue, offset, deadline).await?.map(|(place, _)| place))
    }

    /// When the oldest message in the queues of a topic was stored, by this node's replicas. `None` also if it lacks a replica.
    pub async fn oldest_ms(&self, topic: &Topic, deadline: Instant) -> Option<u64> {
        let by = By::Time(0, u64::MAX);
        let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 1, from_replica: true };
        let page = self.node.search().messages(query, deadline).await.ok()?;
        page.messages.iter().find(|found| found.place.wait.is_none()).map(|found| found.place.stored_ms)
    }
}
