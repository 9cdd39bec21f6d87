//! Keeps a topic's change to or from lite from hiding a message.
//!
//! Lite topics have queues of their own, and a receive reads either these or the others. So each broker group *closes* the topic
//! first, in the command that finds it empty. `meta` changes the type only if the topic still has the revision at which all closed
//! it. Then the broker groups *open* it, at a later revision, for the messages of the type that it has by then. The fence stays,
//! because a node with an old catalog can send at any later time.
//!
//! A command about an earlier revision changes nothing, so late and repeated ones are harmless.

use std::collections::BTreeMap;

use store::tables::queues::type_fence::TypeFenceRow;
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::catalog::{Catalog, TopicType};
use crate::command::{FenceStep, NewMessage, TypeFence};
use crate::limits::LITE_QUEUES_FROM;
use crate::names::{QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::request::Rejection;
use crate::{Machine, MachineFailure};

const OTHER_TYPE: &str =
    "the type of the topic has changed to or from lite, so it does not take this message";
const OUTDATED: &str = "the type of the topic was changed meanwhile: try again";
const NOT_EMPTY: &str = "the topic has messages";

/// The fences of the topics that have one. All others take any message.
#[derive(Default)]
pub(crate) struct TypeFences {
    pub(crate) by_topic: BTreeMap<TopicId, TypeFenceRow>,
}

impl TypeFences {
    pub(crate) fn open(tables: &impl TableStore) -> Result<TypeFences, MachineFailure> {
        let mut by_topic = BTreeMap::new();
        each_row(tables, RowKind::TypeFence, |key, value| {
            let row = TypeFenceRow::read(key, value)?;
            by_topic.insert(TopicId(row.topic), row);
            Some(())
        })?;
        Ok(TypeFences { by_topic })
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId, batch: &mut Batch) {
        if self.by_topic.remove(&topic).is_some() {
            TypeFenceRow::delete(topic.0, batch);
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::FenceType`].
    pub(crate) fn fence_type(&mut self, fence: TypeFence) -> Outcome {
        let TypeFence { topic, revision, is_lite, step } = fence;
        if let Some(rejected) = self.topic_is_gone(topic) {
            return rejected;
        }
        if step != FenceStep::Open && self.has_messages(topic, is_lite) {
            return Outcome::Rejected(Rejection::Invalid(NOT_EMPTY.into()));
        }
        let row = TypeFenceRow { topic: topic.0, revision, is_lite, is_closed: step == FenceStep::Close };
        // Only a later revision opens a closed topic: until then `meta` can still change the type.
        let is_later =
            |before: &TypeFenceRow| (revision, row.is_closed) > (before.revision, before.is_closed);
        let before = self.type_fences.by_topic.get(&topic);
        // `meta` may rely on this answer. After a recovery of `meta`, its revision can be earlier than that of the fence.
        if step == FenceStep::Close && before.is_some_and(|before| before.revision > revision) {
            return Outcome::Rejected(Rejection::Full(OUTDATED.into()));
        }
        if step != FenceStep::Check && before.is_none_or(is_later) {
            row.put(self.progress.batch());
            self.type_fences.by_topic.insert(topic, row);
        }
        Outcome::Done
    }

    /// Why the fence of its topic stops a new message.
    pub(crate) fn check_fence(&self, message: &NewMessage<'_>) -> Result<(), Rejection> {
        self.pass_fence(message.queue.topic, message.options.lite_hash.is_some())
    }

    /// Why the fence of its topic keeps a dead letter from returning to this queue.
    pub(crate) fn check_fence_of(&self, queue: QueueKey) -> Result<(), Rejection> {
        self.pass_fence(queue.topic, is_of_lite_topic(queue))
    }

    fn pass_fence(&self, topic: TopicId, is_lite: bool) -> Result<(), Rejection> {
        match self.type_fences.by_topic.get(&topic).filter(|_| !self.after_damage.accepts_all) {
            Some(fence) if fence.is_closed => Err(Rejection::Full(errors::type_changing())),
            Some(fence) if fence.is_lite != is_lite => Err(Rejection::Invalid(OTHER_TYPE.into())),
            _ => Ok(()),
        }
    }

    /// Whether a consumer can still get a message of the topic: from its lite topics, or from its other queues.
    fn has_messages(&self, topic: TopicId, is_lite: bool) -> bool {
        let all = QueueKey { topic, number: 0 }..=QueueKey { topic, number: u32::MAX };
        let queued = self.queues.of_topic(topic).filter(|(_, queue)| queue.first < queue.end);
        let retained = self.queues.retained.range(all.clone()).filter(|(_, messages)| !messages.is_empty());
        let mut with_messages = queued
            .map(|(queue, _)| queue)
            .chain(retained.map(|(queue, _)| queue))
            .chain(self.timers.counts.range(all).map(|(queue, _)| queue));
        with_messages.any(|queue| is_of_lite_topic(*queue) == is_lite)
            || !is_lite && self.half_counts().contains_key(&topic)
    }

    /// The topics whose fences stop messages that the catalog allows, each with the revision of its fence.
    pub fn fenced_topics(&self, catalog: &Catalog) -> Vec<(TopicId, u64)> {
        if self.type_fences.by_topic.is_empty() {
            return Vec::new();
        }
        let fenced = catalog.topics.values().filter_map(|topic| {
            let fence = self.type_fences.by_topic.get(&topic.id)?;
            let stops = fence.is_closed || fence.is_lite != (topic.kind == TopicType::Lite);
            stops.then_some((topic.id, fence.revision))
        });
        fenced.collect()
    }
}

fn is_of_lite_topic(queue: QueueKey) -> bool {
    queue.number >= LITE_QUEUES_FROM
}
