//! Creates, changes and deletes topics and consumer groups: in the catalog, then in the broker groups.

use std::time::Duration;

use bytes::Bytes;
use machine::MetaAction;
use machine::catalog::{ConsumerGroup, Topic, TopicType};
use machine::command;
use machine::features::FeatureLevel;
use machine::outcome::Outcome;
use machine::request::{NewConsumerGroup, NewTopic, Rejection, RequestError};
use machine::settings::{GroupChange, TopicSettings};
use tokio::time::Instant;

use crate::latest::Latest;
use crate::node::{NodeInner, unexpected};
use crate::routing::route::invalid;

/// A deletion waits this long for the broker groups. An election takes less.
const ROWS_WAIT_MAX: Duration = Duration::from_secs(5);

impl NodeInner {
    /// Waits until the catalog lists every broker group. Otherwise a topic created in the first moments of a cluster
    /// would have queues in some of them only.
    async fn until_begun(&self, deadline: Instant) {
        let last = self.groups.ids().map(|group| group.0).max().unwrap_or(0);
        let mut catalog = self.catalog.clone();
        let begun = catalog.wait_for(|catalog| catalog.last_group() >= last);
        // After the deadline the topic is rejected, or gets queues in the broker groups that are listed.
        let _ = tokio::time::timeout_at(deadline, begun).await;
    }

    pub(crate) async fn create_topic(
        &self,
        topic: NewTopic,
        deadline: Instant,
    ) -> Result<Topic, RequestError> {
        self.until_begun(deadline).await;
        if topic.settings.mentions_compaction() {
            self.needs(FeatureLevel::COMPACTION)?;
        }
        self.check_tier(&topic.settings)?;
        match self.change(MetaAction::CreateTopic(topic), deadline).await? {
            Outcome::Topic(topic) => Ok(*topic),
            other => Err(unexpected(other)),
        }
    }

    /// Whether the cluster can tier a topic, if the settings ask for it.
    fn check_tier(&self, settings: &TopicSettings) -> Result<(), RequestError> {
        if settings.tier.is_some() {
            self.needs(FeatureLevel::TIER)?;
        }
        match settings.is_tiered() && self.tier.is_none() {
            true => Err(invalid(
                "this cluster has no place for tiered topics: set `tier.place` on every node".to_owned(),
            )),
            false => Ok(()),
        }
    }

    pub(crate) async fn update_topic(
        &self,
        name: &str,
        kind: Option<TopicType>,
        queues: Option<u32>,
        settings: TopicSettings,
        deadline: Instant,
    ) -> Result<Topic, RequestError> {
        if settings.mentions_compaction() {
            self.needs(FeatureLevel::COMPACTION)?;
        }
        self.check_tier(&settings)?;
        let change = MetaAction::UpdateTopic { name: name.to_owned(), kind, queues, settings };
        match self.change(change, deadline).await? {
            Outcome::Topic(topic) => Ok(*topic),
            other => Err(unexpected(other)),
        }
    }

    pub(crate) async fn delete_topic(&self, name: &str, deadline: Instant) -> Result<(), RequestError> {
        let topic = self.catalog.latest().topics.get(name).cloned();
        let topic = topic.ok_or_else(|| Rejection::TopicNotFound { name: name.to_owned() })?;
        let command = command::encode_delete_topic(topic.id);
        // Leaders of older versions do not complete an interrupted deletion, and retention never deletes messages of a
        // compacted or tiered topic. So these go first: the topic is in the catalog until they are gone, and the deletion can
        // be repeated.
        let stays = topic.settings.is_compacted() || topic.settings.is_tiered();
        if stays {
            self.submit_to_brokers(command.clone(), deadline).await?;
        }
        match self.change(MetaAction::DeleteTopic { name: name.to_owned() }, deadline).await? {
            Outcome::Topic(_) | Outcome::Done => {}
            other => return Err(unexpected(other)),
        }
        if !stays {
            self.delete_rows(command, deadline).await;
        }
        Ok(())
    }

    /// Deletes the rows of a topic or consumer group that the catalog does not have any longer. This is no part of the
    /// answer: the caller could not repeat it, and the leaders complete it (`duties/leftovers.rs`).
    async fn delete_rows(&self, command: Bytes, deadline: Instant) {
        let deadline = deadline.min(Instant::now() + ROWS_WAIT_MAX);
        if let Err(error) = self.submit_to_brokers(command, deadline).await {
            tracing::warn!(%error, "a broker group will complete the deletion later");
        }
    }

    pub(crate) async fn create_consumer_group(
        &self,
        consumer: NewConsumerGroup,
        deadline: Instant,
    ) -> Result<ConsumerGroup, RequestError> {
        match self.change(MetaAction::CreateConsumer(consumer), deadline).await? {
            Outcome::Consumer(consumer) => Ok(*consumer),
            other => Err(unexpected(other)),
        }
    }

    pub(crate) async fn update_consumer(
        &self,
        name: &str,
        change: GroupChange,
        deadline: Instant,
    ) -> Result<ConsumerGroup, RequestError> {
        match self.change(MetaAction::UpdateConsumer { name: name.to_owned(), change }, deadline).await? {
            Outcome::Consumer(consumer) => Ok(*consumer),
            other => Err(unexpected(other)),
        }
    }

    pub(crate) async fn delete_consumer(&self, name: &str, deadline: Instant) -> Result<(), RequestError> {
        let consumer = self.catalog.latest().consumers.get(name).cloned();
        let consumer = consumer.ok_or_else(|| Rejection::ConsumerNotFound { name: name.to_owned() })?;
        match self.change(MetaAction::DeleteConsumer { name: name.to_owned() }, deadline).await? {
            Outcome::Consumer(_) | Outcome::Done => {}
            other => return Err(unexpected(other)),
        }
        self.delete_rows(command::encode_delete_consumer(consumer.id), deadline).await;
        Ok(())
    }
}
