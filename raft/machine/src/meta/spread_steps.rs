//! Spreads of a topic's message groups over more queues, as stored by `meta`. A spread starts, and then finishes or is
//! cancelled. Both raise the generation, but only a finished one changes the mapping.

use serde::{Deserialize, Serialize};
use store::tables::TableStore;

use crate::catalog::{GivenUp, SpreadStep, Spreading, Topic, TopicType};
use crate::limits::{SPREAD_STEPS_MAX, SPREADS_MAX};
use crate::meta::machine::MetaMachine;
use crate::meta::topics::topic_not_found;
use crate::names::TopicId;
use crate::request::Rejection;

/// A change of a spread. It returns the topic. A repeated change has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SpreadAction {
    /// Starts a spread over all queues that the topic has now.
    Begin {
        /// The topic.
        name: String,
        /// The spread is cancelled if the broker groups have not fenced their queues within this time.
        within_ms: u64,
    },
    /// Finishes a spread: all broker groups have fenced their queues, and the mapping changes.
    Finish {
        /// The topic.
        topic: TopicId,
        /// The generation of the spread.
        generation: u32,
    },
    /// Cancels a spread: the mapping does not change.
    GiveUp {
        /// The topic.
        topic: TopicId,
        /// The generation of the spread.
        generation: u32,
        /// The reason, as text for people.
        why: String,
    },
}

impl<T: TableStore> MetaMachine<T> {
    pub(crate) fn spread(&mut self, action: SpreadAction) -> Result<Topic, Rejection> {
        match action {
            SpreadAction::Begin { name, within_ms } => self.begin_spread(&name, within_ms),
            SpreadAction::Finish { topic, generation } => self.finish_spread(topic, generation),
            SpreadAction::GiveUp { topic, generation, why } => self.cancel_spread(topic, generation, why),
        }
    }

    fn begin_spread(&mut self, name: &str, within_ms: u64) -> Result<Topic, Rejection> {
        let mut topic = self.topic(name)?;
        if self.catalog.mirror_of(&topic).is_some() {
            let why = format!(
                "topic {name} is a copy: spread its message groups at the source, or after the promotion"
            );
            return Err(Rejection::Invalid(why.into()));
        }
        let why = match topic.kind {
            TopicType::Lite => {
                "a lite topic is a queue of its own, in the broker group that has its messages: it stays there"
            }
            TopicType::Priority => {
                "the queues of a priority topic are its levels, and not for message groups"
            }
            _ => "",
        };
        if !why.is_empty() {
            return Err(Rejection::Invalid(errors::text!("topic {name}: {why}")));
        }
        if topic.settings.is_compacted() {
            let why = errors::compacted_spread(name);
            return Err(Rejection::Invalid(why));
        }
        let (from, to) = (topic.ordered().len() as u32, topic.queues.len() as u32);
        if topic.mapping.spreading.is_some() || from == to {
            return Ok(topic);
        }
        let begun_before = topic.mapping.generation;
        if topic.mapping.steps.len() >= SPREAD_STEPS_MAX || begun_before >= SPREADS_MAX {
            let why = errors::spread_often(name, begun_before);
            return Err(Rejection::Full(why));
        }
        let begun_ms = self.progress.log_time_ms();
        let generation = topic.mapping.generation + 1;
        let until_ms = begun_ms.saturating_add(within_ms);
        // Producers do not wait until consumer groups have acknowledged everything: under load that moment never comes, or
        // the slowest consumer group would delay all sends.
        topic.mapping.spreading = Some(Spreading { generation, from, to, begun_ms, until_ms });
        topic.mapping.given_up = None;
        topic.revision += 1;
        Ok(self.put_topic(topic))
    }

    fn finish_spread(&mut self, id: TopicId, generation: u32) -> Result<Topic, Rejection> {
        let (mut topic, step) = self.spreading(id, generation)?;
        let Some(Spreading { from, to, .. }) = step else { return Ok(topic) };
        let finished_ms = self.progress.log_time_ms();
        topic.mapping.steps.push(SpreadStep { generation, from, to, finished_ms });
        topic.mapping.width = to;
        Ok(self.end_spread(topic, generation))
    }

    fn cancel_spread(&mut self, id: TopicId, generation: u32, why: String) -> Result<Topic, Rejection> {
        let (mut topic, step) = self.spreading(id, generation)?;
        if step.is_none() {
            return Ok(topic);
        }
        topic.mapping.given_up = Some(GivenUp { generation, at_ms: self.progress.log_time_ms(), why });
        Ok(self.end_spread(topic, generation))
    }

    fn end_spread(&mut self, mut topic: Topic, generation: u32) -> Topic {
        topic.mapping.generation = generation;
        topic.mapping.spreading = None;
        topic.revision += 1;
        self.put_topic(topic)
    }

    /// The topic, and the spread in progress if it has this generation.
    fn spreading(&self, id: TopicId, generation: u32) -> Result<(Topic, Option<Spreading>), Rejection> {
        let topic = self.catalog.topic_by_id(id).cloned();
        let topic = topic.ok_or_else(|| topic_not_found(&format!("number {}", id.0)))?;
        let step = topic.mapping.spreading.filter(|step| step.generation == generation);
        Ok((topic, step))
    }
}
