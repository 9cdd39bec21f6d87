//! Creates, changes and deletes topics and consumer groups: in the catalog, then in the broker groups.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use machine::catalog::{ConsumerGroup, Topic, TopicType};
use machine::features::FeatureLevel;
use machine::outcome::Outcome;
use machine::request::{NewConsumerGroup, NewTopic, Rejection, RequestError};
use machine::rules::acts::outlasts_deletion;
use machine::rules::names;
use machine::settings::{GroupChange, TopicSettings};
use machine::{MetaAction, command};
use store::tables::queues::deleted::Deleted;
use tokio::time::Instant;

use crate::latest::Latest;
use crate::requests::Topics;
use crate::requests::read_grants::until_grants_end;
use crate::routing::Reply;
use crate::routing::route::invalid;
use crate::routing::submit::unexpected;

/// A deletion waits this long for the broker groups. An election takes less.
const ROWS_WAIT_MAX: Duration = Duration::from_secs(5);

/// The result of deleting a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// The topic is deleted.
    Deleted,
    /// Its dead letters are deleted. The topic stays, because its consumer group needs it.
    Emptied,
    /// The topic would belong to a consumer group, and neither of them exists.
    Missing,
}

impl<'a> Topics<'a> {
    /// Whether the cluster has no such topic. This node's own catalog may be old, so a quorum confirms the answer.
    ///
    /// # Errors
    /// If `meta` had no leader until the deadline.
    #[inline(never)]
    pub fn is_missing(self, name: &'a str, deadline: Instant) -> Reply<'a, bool> {
        Box::pin(async move {
            Ok(!self.requests.confirmed_catalog(deadline).await?.catalog.topics.contains_key(name))
        })
    }

    /// Creates a topic.
    ///
    /// # Errors
    /// [`machine::request::Rejection::AlreadyExists`], unless `if_not_exists` is set.
    #[inline(never)]
    pub fn create(self, topic: NewTopic, deadline: Instant) -> Reply<'a, Topic> {
        Box::pin(async move {
            self.until_begun(deadline).await;
            self.check_settings(&topic.settings)?;
            self.change_topic(MetaAction::CreateTopic(topic), deadline).await
        })
    }

    /// Changes the type of a topic, adds queues, or changes its other settings.
    ///
    /// # Errors
    /// [`machine::request::Rejection::TopicNotFound`]. [`machine::request::Rejection::Invalid`] for fewer queues than
    /// the topic has, and for a change to or from lite that would hide messages or is below [`FeatureLevel::TYPE_FENCES`].
    #[inline(never)]
    pub fn update(
        self,
        name: &'a str,
        kind: Option<TopicType>,
        queues: Option<u32>,
        settings: TopicSettings,
        deadline: Instant,
    ) -> Reply<'a, Topic> {
        Box::pin(async move {
            self.check_settings(&settings)?;
            if let Some(kind) = kind {
                let catalog = self.requests.confirmed_catalog(deadline).await?.catalog;
                let is_other = |topic: &&Topic| (topic.kind == TopicType::Lite) != (kind == TopicType::Lite);
                if let Some(topic) = catalog.topics.get(name).filter(is_other) {
                    return self.change_type(topic, kind, queues, settings, deadline).await;
                }
            }
            let change = MetaAction::UpdateTopic { name: name.to_owned(), kind, queues, settings };
            self.change_topic(change, deadline).await
        })
    }

    /// Deletes a topic and its queues. A broker group without a leader deletes its queues once it has one.
    ///
    /// # Errors
    /// [`machine::request::Rejection::TopicNotFound`]. A compacted or tiered topic needs the leaders of its broker groups:
    /// [`RequestError::Unknown`] if its deletion has begun and must be repeated.
    #[inline(never)]
    pub fn delete(self, name: &'a str, deadline: Instant) -> Reply<'a, Deletion> {
        Box::pin(async move {
            if let Some(deletion) = self.delete_owned(name, deadline).await? {
                return Ok(deletion);
            }
            let topic = self.router.catalog.latest().topics.get(name).cloned();
            let topic = topic.ok_or_else(|| Rejection::TopicNotFound { name: name.to_owned() })?;
            let level = self.router.catalog.latest().feature_level;
            let command = command::encode_deletion(Deleted::Topic(topic.id.0), level);
            // Leaders of older versions do not complete an interrupted deletion, and retention never deletes messages of a
            // compacted or tiered topic. So these go first: the topic is in the catalog until they are gone, and the deletion can
            // be repeated.
            let stays = topic.settings.is_compacted() || topic.settings.is_tiered();
            if stays {
                // The leaders of `meta` and of the topic's broker groups must answer before the first write.
                let catalog = self.requests.confirmed_catalog(deadline).await?.catalog;
                let topic = catalog.topics.get(name).filter(|it| it.id == topic.id).unwrap_or(&topic);
                self.requests.offsets().until_led(topic, deadline).await?;
                let deleted = self.router.submit_to_each(topic.groups(), command.clone(), deadline).await;
                deleted.map_err(|error| partly_deleted(name, error))?;
            }
            let changed =
                self.router.change(MetaAction::DeleteTopic { name: name.to_owned() }, deadline).await;
            match changed.map_err(|error| if stays { partly_deleted(name, error) } else { error })? {
                Outcome::Topic(_) | Outcome::Done => {}
                other => return Err(unexpected(other)),
            }
            self.delete_rows(command, deadline).await;
            Ok(Deletion::Deleted)
        })
    }

    /// Creates a consumer group and its dead-letter topic.
    ///
    /// # Errors
    /// [`machine::request::Rejection::AlreadyExists`], unless `if_not_exists` is set.
    #[inline(never)]
    pub fn create_group(self, consumer: NewConsumerGroup, deadline: Instant) -> Reply<'a, ConsumerGroup> {
        Box::pin(async move {
            self.until_begun(deadline).await;
            if consumer.settings.max_per_s.is_some() {
                self.router.needs(FeatureLevel::WORK_QUEUES)?;
            }
            if consumer.settings.max_rate.is_some() {
                self.router.needs(FeatureLevel::RATE_PERIODS)?;
            }
            if consumer.settings.isolate_retries {
                self.router.needs(FeatureLevel::ISOLATED_RETRIES)?;
            }
            match self.router.change(MetaAction::CreateConsumer(consumer), deadline).await? {
                Outcome::Consumer(consumer) => Ok(*consumer),
                other => Err(unexpected(other)),
            }
        })
    }

    /// Changes the settings of a consumer group.
    ///
    /// # Errors
    /// [`machine::request::Rejection::ConsumerNotFound`]. [`machine::request::Rejection::Invalid`] for settings that
    /// contradict each other.
    #[inline(never)]
    pub fn update_group(
        self,
        name: &'a str,
        change: GroupChange,
        deadline: Instant,
    ) -> Reply<'a, ConsumerGroup> {
        Box::pin(async move {
            if change.pop.is_some() {
                self.router.needs(FeatureLevel::POP)?;
            }
            if change.max_per_s.is_some() {
                self.router.needs(FeatureLevel::WORK_QUEUES)?;
            }
            if change.max_rate.is_some() {
                self.router.needs(FeatureLevel::RATE_PERIODS)?;
            }
            if change.isolate_retries.is_some() {
                self.router.needs(FeatureLevel::ISOLATED_RETRIES)?;
            }
            let update = MetaAction::UpdateConsumer { name: name.to_owned(), change };
            match self.router.change(update, deadline).await? {
                Outcome::Consumer(consumer) => Ok(*consumer),
                other => Err(unexpected(other)),
            }
        })
    }

    /// Deletes a consumer group with its progress, and from [`FeatureLevel::OWNERS`] on with its retries and dead letters. A
    /// broker group without a leader deletes them once it has one.
    ///
    /// # Errors
    /// [`machine::request::Rejection::ConsumerNotFound`].
    #[inline(never)]
    pub fn delete_group(self, name: &'a str, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            let (catalog, name) = (self.router.catalog.latest(), name.to_owned());
            let Some(consumer) = catalog.consumers.get(&name) else {
                return Err(Rejection::ConsumerNotFound { name }.into());
            };
            let mut gone = vec![Deleted::Consumer(consumer.id.0)];
            let action = match self.router.knows(FeatureLevel::OWNERS) {
                true => {
                    let owned =
                        consumer.own_topics().into_iter().filter_map(|name| catalog.topics.get(&name));
                    gone.extend(owned.map(|topic| Deleted::Topic(topic.id.0)));
                    MetaAction::DeleteConsumerAndTopics { name }
                }
                false => MetaAction::DeleteConsumer { name },
            };
            match self.router.change(action, deadline).await? {
                Outcome::Consumer(_) | Outcome::Done => {}
                other => return Err(unexpected(other)),
            }
            let commands = gone.into_iter().map(|gone| command::encode_deletion(gone, catalog.feature_level));
            join_all(commands.map(|command| self.delete_rows(command, deadline))).await;
            Ok(())
        })
    }

    /// Waits until the catalog lists every broker group. Otherwise a topic created in the first moments of a cluster
    /// would be refused, or have queues in some of them only.
    async fn until_begun(&self, deadline: Instant) {
        // A node serves clients before it has opened its replicas, and every cluster has a first broker group.
        let last = self.router.groups.ids().map(|group| group.0).fold(1, u32::max);
        // After the deadline the topic is rejected, or gets queues in the broker groups that are listed.
        self.router.until_catalog(deadline, |catalog| catalog.last_group() >= last).await;
    }

    /// The deletion of a topic that belongs to a consumer group, if that is no ordinary one. Version 0.2.0 deleted the two
    /// separately, so scripts delete both, in either order.
    async fn delete_owned(self, name: &str, deadline: Instant) -> Result<Option<Deletion>, RequestError> {
        let Some(group) = names::owner(name) else { return Ok(None) };
        let catalog = self.requests.confirmed_catalog(deadline).await?.catalog;
        match catalog.topics.get(name) {
            Some(topic) if outlasts_deletion(&catalog, name) => {
                if !self.router.knows(FeatureLevel::WORK_QUEUES) {
                    return Err(invalid(errors::dead_letters_needed(group, name)));
                }
                self.purge(topic, deadline).await?;
                Ok(Some(Deletion::Emptied))
            }
            None if self.router.knows(FeatureLevel::OWNERS) && !catalog.consumers.contains_key(group) => {
                Ok(Some(Deletion::Missing))
            }
            _ => Ok(None),
        }
    }

    /// Whether the cluster can do what the settings ask for.
    fn check_settings(&self, settings: &TopicSettings) -> Result<(), RequestError> {
        for level in settings.levels() {
            self.router.needs(level)?;
        }
        match settings.is_tiered() && self.requests.tier.is_none() {
            true => Err(invalid(errors::tier_needs_place())),
            false => Ok(()),
        }
    }

    /// Deletes the rows of a topic or consumer group that the catalog does not have any longer. This is no part of the
    /// answer: the caller could not repeat it, and the leaders complete it (`duties/leftovers.rs`).
    async fn delete_rows(&self, command: Bytes, deadline: Instant) {
        let deadline = deadline.min(Instant::now() + ROWS_WAIT_MAX);
        if let Err(error) = self.router.submit_to_each(self.router.broker_groups(), command, deadline).await {
            tracing::warn!(%error, "a broker group will complete the deletion later");
        }
        until_grants_end().await;
    }

    pub(super) async fn change_topic(
        &self,
        action: MetaAction,
        deadline: Instant,
    ) -> Result<Topic, RequestError> {
        match self.router.change(action, deadline).await? {
            Outcome::Topic(topic) => Ok(*topic),
            other => Err(unexpected(other)),
        }
    }
}

/// The error of a deletion that may have deleted messages already. A repeat would not change a rejection, so that stays as it is.
fn partly_deleted(name: &str, error: RequestError) -> RequestError {
    match error {
        RequestError::Rejected(_) => error,
        _ => RequestError::Unknown {
            reason: format!("topic {name} may be partly deleted, so repeat the command ({error})"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_that_has_begun_fails_with_an_unknown_outcome() {
        let error = partly_deleted("orders", RequestError::Stopping);
        assert!(
            matches!(&error, RequestError::Unknown { reason } if reason.contains("orders may be partly deleted")),
            "{error:?}"
        );
        let rejected = RequestError::from(Rejection::TopicNotFound { name: "orders".into() });
        assert_eq!(partly_deleted("orders", rejected.clone()), rejected);
    }
}
