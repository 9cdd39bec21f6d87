//! Topics in the catalog: creation, changes, deletion, and the broker groups of their queues.

use std::ops::Range;

use store::tables::TableStore;
use store::tables::catalog::CatalogKey;

use super::work_queue;
use crate::catalog::{Growth, Mapping, Topic, TopicType};
use crate::features::FeatureLevel;
use crate::limits::{GROWTH_KEPT_MS, GROWTHS_MAX, QUEUES_MAX};
use crate::meta::machine::MetaMachine;
use crate::names::{RaftGroupId, TopicId};
use crate::request::{NewTopic, Rejection};
use crate::rules::topic::WantedTopic;
use crate::settings::TopicSettings;

impl<T: TableStore> MetaMachine<T> {
    pub(crate) fn create_topic(&mut self, new: NewTopic) -> Result<Topic, Rejection> {
        if let Some(topic) = self.catalog.topics.get(&new.name) {
            if !new.if_not_exists {
                return Err(Rejection::AlreadyExists { what: "topic".into(), name: new.name });
            }
            if new.settings.is_compacted() && !topic.settings.is_compacted() {
                // A producer may have created it as an ordinary topic, whose values are deleted.
                return Err(Rejection::Invalid(errors::compacted_later(&new.name)));
            }
            if new.settings.keeps_unacknowledged() && !topic.settings.keeps_unacknowledged() {
                // As above: its messages would be deleted.
                return Err(Rejection::Invalid(errors::keep_missing(&new.name)));
            }
            return Ok(topic.clone());
        }
        self.check_queues(new.queues)?;
        let mut settings = TopicSettings::default();
        settings.change(new.settings);
        let mut topic = Topic {
            id: TopicId(0),
            name: new.name,
            kind: new.kind,
            queues: Vec::new(),
            created_ms: self.progress.log_time_ms(),
            revision: 0,
            settings,
            spread: 0,
            mapping: Mapping::default(),
        };
        self.check_settings(&topic)?;
        work_queue::check_broker_group(&topic, &self.catalog)?;
        topic.id = self.new_topic_id();
        topic.queues = self.distribute_queues(topic.id, topic.kind, 0..new.queues);
        Ok(self.put_topic(topic))
    }

    pub(crate) fn update_topic(
        &mut self,
        name: &str,
        kind: Option<TopicType>,
        queues: Option<u32>,
        settings: TopicSettings,
        closed: Option<(TopicId, u64)>,
    ) -> Result<Topic, Rejection> {
        let refused = |why| Err(Rejection::Invalid(why));
        let mut topic = self.topic(name)?;
        let before = topic.queues.len() as u32;
        let wanted = queues.unwrap_or(before);
        if (wanted != before || kind.is_some_and(|kind| kind != topic.kind))
            && let Some(mirror) = self.catalog.mirror_of(&topic)
        {
            return refused(errors::text!(
                "topic {name} is a copy, and mirror {} gives it the type and the queues of the original: change these at the \
                 source",
                mirror.link.name
            ));
        }
        if wanted < before {
            return refused(errors::queues_fewer(name, before, wanted));
        }
        if wanted > before {
            self.check_queues(wanted)?;
            if topic.settings.is_compacted() {
                return refused(errors::compacted_queues(name, wanted));
            }
            topic.queues.extend(self.distribute_queues(topic.id, topic.kind, before..wanted));
            if topic.spread == 0 {
                topic.spread = before;
            }
        }
        let was_lite = topic.kind == TopicType::Lite;
        topic.kind = kind.unwrap_or(topic.kind);
        if topic.kind == TopicType::Priority && topic.groups().len() > 1 {
            return refused(errors::priority_apart(name));
        }
        topic.settings.change(settings);
        // No other type accepts an idle time, so exported definitions with one could not be applied.
        if was_lite
            && topic.kind != TopicType::Lite
            && self.catalog.feature_level >= FeatureLevel::TYPE_FENCES
        {
            topic.settings.lite_idle_ms = None;
        }
        self.check_settings(&topic)?;
        work_queue::check_broker_group(&topic, &self.catalog)?;
        // Below the level, the logs of version 0.2.0 have such changes.
        if was_lite != (topic.kind == TopicType::Lite)
            && closed != Some((topic.id, topic.revision))
            && self.catalog.feature_level >= FeatureLevel::TYPE_FENCES
        {
            return refused(errors::text!(
                "topic {name} was changed meanwhile, or the change of its type took too long: try again"
            ));
        }
        if self.catalog.topics.get(name) == Some(&topic) {
            return Ok(topic);
        }
        topic.revision += 1;
        Ok(self.put_topic(topic))
    }

    /// See [`crate::MetaAction::EndTypeChange`]. A fence can be ahead of the catalog if `meta` was recovered from one replica.
    pub(crate) fn end_type_change(&mut self, id: TopicId, revision: u64) -> Result<Topic, Rejection> {
        let topic = self.catalog.topic_by_id(id).cloned();
        let topic = topic.ok_or_else(|| topic_not_found(&format!("number {}", id.0)))?;
        match topic.revision > revision {
            true => Ok(topic),
            false => Ok(self.put_topic(Topic { revision: revision + 1, ..topic })),
        }
    }

    pub(crate) fn delete_topic(&mut self, name: &str) -> Result<Topic, Rejection> {
        let topic = self.change().topics.remove(name).ok_or_else(|| topic_not_found(name))?;
        self.progress.batch().delete(&CatalogKey::Topic(name).bytes());
        Ok(topic)
    }

    pub(crate) fn topic(&self, name: &str) -> Result<Topic, Rejection> {
        self.catalog.topics.get(name).cloned().ok_or_else(|| topic_not_found(name))
    }

    /// Whether the catalog can take a new or changed topic with these settings.
    pub(crate) fn check_settings(&self, topic: &Topic) -> Result<(), Rejection> {
        let topics = &self.catalog.topics;
        let before = topics.get(&topic.name).map(|before| &before.settings);
        let wanted = WantedTopic { name: &topic.name, kind: topic.kind, settings: &topic.settings, before };
        let problem = wanted.problem(|| topics.values().filter(|other| other.settings.is_tiered()).count());
        problem.map_or(Ok(()), |why| Err(Rejection::Invalid(why)))
    }

    pub(crate) fn check_queues(&self, queues: u32) -> Result<(), Rejection> {
        if self.catalog.groups.is_empty() {
            return Err(Rejection::Invalid("the cluster has no broker group yet".into()));
        }
        if queues == 0 || queues > QUEUES_MAX {
            return Err(Rejection::Invalid(errors::queues_count(QUEUES_MAX, queues)));
        }
        Ok(())
    }

    /// Distributes queues over the broker groups. The first group differs from topic to topic. A priority topic has all
    /// queues in one group, because one receive must see them all.
    pub(crate) fn distribute_queues(
        &self,
        topic: TopicId,
        kind: TopicType,
        numbers: Range<u32>,
    ) -> Vec<RaftGroupId> {
        if kind == TopicType::Priority
            && numbers.start > 0
            && self.catalog.feature_level >= FeatureLevel::LIFE_CYCLE
            && let Some(known) = self.catalog.topic_by_id(topic)
        {
            return vec![known.queues[0]; numbers.len()];
        }
        let mut groups = self.catalog.groups.clone();
        if groups.iter().any(|group| !self.avoided.contains(group)) {
            groups.retain(|group| !self.avoided.contains(group));
        }
        let group_of = |number: u32| {
            let apart = if kind == TopicType::Priority { 0 } else { number as usize };
            groups[(topic.0 as usize + apart) % groups.len()]
        };
        numbers.map(group_of).collect()
    }

    pub(crate) fn new_topic_id(&mut self) -> TopicId {
        self.counters.last_topic += 1;
        TopicId(self.counters.last_topic)
    }

    pub(crate) fn put_topic(&mut self, mut topic: Topic) -> Topic {
        work_queue::confine(&mut topic, &self.catalog);
        work_queue::keep_keys_in_place(&mut topic, &self.catalog);
        if let Some(before) = self.catalog.topics.get(&topic.name)
            && before.queues.len() < topic.queues.len()
            && self.catalog.feature_level >= FeatureLevel::GROWTHS
            && topic.groups().len() > 1
        {
            let growths = &mut topic.mapping.growths;
            let now_ms = self.progress.log_time_ms();
            growths.push(Growth { from: before.queues.len() as u32, at_ms: now_ms });
            let keeps_recent = self.catalog.feature_level >= FeatureLevel::ALL_GROWTHS;
            let may_go = |growth: &&Growth| !keeps_recent || growth.at_ms + GROWTH_KEPT_MS < now_ms;
            let beyond = growths.len().saturating_sub(GROWTHS_MAX);
            let old = growths[..beyond].iter().take_while(may_go).count();
            growths.drain(..old);
        }
        // Also without a deduplication property: the topic can get one again, and an open transaction keeps its key.
        if let Some(before) = self.catalog.topics.get(&topic.name)
            && let Some(ttl_ms @ 1..) = before.settings.ttl_ms
            && topic.settings.ttl_ms != Some(ttl_ms)
            && self.catalog.feature_level >= FeatureLevel::KEY_LIVES
        {
            let expired_ms = self.progress.log_time_ms().saturating_sub(ttl_ms);
            topic.mapping.expired_ms = topic.mapping.expired_ms.max(expired_ms);
        }
        if topic.settings.keeps_unacknowledged()
            && self.catalog.topics.get(&topic.name).is_some_and(|it| !it.settings.keeps_unacknowledged())
        {
            self.forget_deleted_subscriptions(topic.id);
        }
        self.put(CatalogKey::Topic(&topic.name), &topic);
        self.change().topics.insert(topic.name.clone(), topic.clone());
        topic
    }
}

pub(crate) fn topic_not_found(name: &str) -> Rejection {
    Rejection::TopicNotFound { name: name.to_string() }
}
