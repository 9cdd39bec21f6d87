//! Consumer groups in the catalog: creation (with a topic for their dead letters), changes and deletion.

use std::collections::BTreeSet;

use store::tables::TableStore;
use store::tables::catalog::CatalogKey;

use crate::catalog::{ConsumerGroup, DEAD_LETTERS_PREFIX, Mapping, Topic, TopicType};
use crate::features::FeatureLevel;
use crate::limits::POP_TOPICS_MAX;
use crate::meta::machine::MetaMachine;
use crate::names::{ConsumerGroupId, TopicId};
use crate::request::{NewConsumerGroup, Rejection};
use crate::rules::keeping::{SkipNote, SubscriptionNote, Subscriptions};
use crate::settings::{GroupChange, GroupSettings, Rate, TopicSettings};

impl<T: TableStore> MetaMachine<T> {
    pub(crate) fn update_consumer(
        &mut self,
        name: &str,
        change: GroupChange,
    ) -> Result<ConsumerGroup, Rejection> {
        let found = self.catalog.consumers.get(name).cloned();
        let mut consumer = found.ok_or(Rejection::ConsumerNotFound { name: name.to_string() })?;
        consumer.max_attempts = change.max_attempts.unwrap_or(consumer.max_attempts);
        let named = change.pop.as_ref().map(|(topic, _)| topic.clone());
        consumer.settings.change(change);
        // Below the limit a name stays, so that a topic that is created again keeps its mode.
        let popped = &mut consumer.settings.pop_topics;
        if popped.len() > POP_TOPICS_MAX && self.catalog.feature_level >= FeatureLevel::EXISTING_POP_TOPICS {
            popped.retain(|topic| self.catalog.topics.contains_key(topic) || named.as_ref() == Some(topic));
        }
        check_consumer(consumer.max_attempts, &consumer.settings)?;
        if self.catalog.consumers.get(name) == Some(&consumer) {
            return Ok(consumer);
        }
        consumer.revision += 1;
        Ok(self.put_consumer(consumer))
    }

    pub(crate) fn create_consumer_group(
        &mut self,
        new: NewConsumerGroup,
    ) -> Result<ConsumerGroup, Rejection> {
        if let Some(consumer) = self.catalog.consumers.get(&new.name) {
            return match new.if_not_exists {
                true => Ok(consumer.clone()),
                false => Err(Rejection::AlreadyExists { what: "consumer group".into(), name: new.name }),
            };
        }
        self.check_queues(1)?;
        check_consumer(new.max_attempts, &new.settings)?;
        let dead_letters = self.dead_letters_of(&new.name);
        self.counters.last_consumer += 1;
        let consumer = ConsumerGroup {
            id: ConsumerGroupId(self.counters.last_consumer),
            name: new.name,
            fifo: new.fifo,
            max_attempts: new.max_attempts,
            start: new.start,
            dead_letters,
            created_ms: self.progress.log_time_ms(),
            revision: 0,
            settings: new.settings,
            has_read: false,
            skips: Default::default(),
            keeps_failures: false,
            is_copied: false,
            former_starts: Default::default(),
            subscribed: Default::default(),
        };
        Ok(self.put_consumer(consumer))
    }

    /// See [`crate::MetaAction::NoteRead`].
    pub(crate) fn note_read(&mut self, id: ConsumerGroupId) {
        if let Some(consumer) = self.catalog.consumers.values().find(|it| it.id == id && !it.has_read) {
            self.put_consumer(ConsumerGroup { has_read: true, ..consumer.clone() });
        }
    }

    /// See [`crate::MetaAction::NoteSkip`].
    pub(crate) fn note_skip(&mut self, id: ConsumerGroupId, topic: TopicId, note: SkipNote) {
        let Some(mut consumer) = self.catalog.consumers.values().find(|it| it.id == id).cloned() else {
            return;
        };
        note.apply(&mut consumer, topic);
        consumer.skips.retain(|topic, _| self.catalog.topic_by_id(*topic).is_some());
        self.put_consumer(consumer);
    }

    /// See [`crate::MetaAction::NoteSubscriptions`].
    pub(crate) fn note_subscriptions(&mut self, note: SubscriptionNote, pairs: &Subscriptions) {
        let topics: BTreeSet<TopicId> = self.catalog.topics.values().map(|topic| topic.id).collect();
        let pairs_of = |id: ConsumerGroupId| pairs.range((id, TopicId(0))..=(id, TopicId(u32::MAX)));
        let named = self.catalog.consumers.values().filter(|it| pairs_of(it.id).next().is_some());
        for mut consumer in named.cloned().collect::<Vec<_>>() {
            for (_, topic) in pairs_of(consumer.id) {
                note.apply(&mut consumer, *topic);
            }
            consumer.subscribed.retain(|topic, _| topics.contains(topic));
            self.put_consumer(consumer);
        }
    }

    /// Removes the notes of deleted subscriptions when a topic gets `keep`. Without `keep` a new cursor does not replace such a note,
    /// and the note would block [`SubscriptionNote::Found`]. No note exists below [`FeatureLevel::LASTING_KEEPING`].
    pub(crate) fn forget_deleted_subscriptions(&mut self, topic: TopicId) {
        let noted = self.catalog.consumers.values().filter(|it| it.subscribed.get(&topic) == Some(&None));
        for mut consumer in noted.cloned().collect::<Vec<_>>() {
            consumer.subscribed.remove(&topic);
            self.put_consumer(consumer);
        }
    }

    /// See [`crate::MetaAction::KeepFailures`].
    pub(crate) fn keep_failures(&mut self, mut ids: Vec<ConsumerGroupId>) {
        ids.sort_unstable();
        let named = self.catalog.consumers.values().filter(|it| ids.binary_search(&it.id).is_ok());
        for consumer in named.cloned().collect::<Vec<_>>() {
            self.put_consumer(ConsumerGroup { keeps_failures: true, ..consumer });
        }
    }

    /// Deletes a consumer group, but not its dead letters.
    pub(crate) fn delete_consumer(&mut self, name: &str) -> Result<ConsumerGroup, Rejection> {
        let gone = self.change().consumers.remove(name);
        let consumer = gone.ok_or_else(|| Rejection::ConsumerNotFound { name: name.to_string() })?;
        self.progress.batch().delete(&CatalogKey::Consumer(name).bytes());
        Ok(consumer)
    }

    pub(crate) fn delete_consumer_and_topics(&mut self, name: &str) -> Result<ConsumerGroup, Rejection> {
        let consumer = self.delete_consumer(name)?;
        for topic in consumer.own_topics() {
            if self.catalog.topics.contains_key(&topic) {
                self.delete_topic(&topic)?;
            }
        }
        Ok(consumer)
    }

    /// The topic of a consumer group's dead letters. It may exist already: it outlives a deleted group of the same
    /// name.
    fn dead_letters_of(&mut self, consumer: &str) -> TopicId {
        let name = format!("{DEAD_LETTERS_PREFIX}{consumer}");
        if let Some(topic) = self.catalog.topics.get(&name) {
            return topic.id;
        }
        let id = self.new_topic_id();
        let queues = self.catalog.groups.clone();
        let created_ms = self.progress.log_time_ms();
        let settings = TopicSettings::default();
        let kind = TopicType::Normal;
        let mapping = Mapping::default();
        self.put_topic(Topic {
            id,
            name,
            kind,
            queues,
            created_ms,
            revision: 0,
            settings,
            spread: 0,
            mapping,
        })
        .id
    }

    pub(crate) fn put_consumer(&mut self, consumer: ConsumerGroup) -> ConsumerGroup {
        self.put(CatalogKey::Consumer(&consumer.name), &consumer);
        self.change().consumers.insert(consumer.name.clone(), consumer.clone());
        consumer
    }
}

fn check_consumer(max_attempts: u16, settings: &GroupSettings) -> Result<(), Rejection> {
    if max_attempts == 0 {
        return Err(Rejection::Invalid("max attempts must be at least 1".into()));
    }
    if settings.pop_topics.len() > POP_TOPICS_MAX {
        return Err(Rejection::Invalid(
            "the consumer group pops too many topics: set some of them to PULL".into(),
        ));
    }
    settings.rate().map_or(Ok(()), Rate::check).map_err(Rejection::Invalid)?;
    settings.retry.check().map_err(Rejection::Invalid)
}
