//! Keeps the first attempt of a send from being stored after its repeat, when the topic got more queues between them.
//!
//! The repeat asks the broker group of the first attempt whether it has the message, and is otherwise stored in another one. That
//! answer must stay true. So the broker group first gets a fence with the new number of queues. From then on it refuses messages whose
//! senders knew fewer, and these route them again.
//!
//! A message names the number of queues only after the topic got more, so a message that names none is refused, too. The fence ends
//! with the deduplication window. Later messages need not name the number.

use std::collections::BTreeMap;

use store::tables::queues::growth_fence::GrowthFenceRow;
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::command::NewMessage;
use crate::features::FeatureLevel;
use crate::hash::QUEUE_ORDER;
use crate::names::TopicId;
use crate::outcome::Outcome;
use crate::request::{Publish, PublishOptions};
use crate::{Machine, MachineFailure};

/// The newest fence of each topic that has one.
pub(crate) struct GrowthFences {
    pub(crate) by_topic: BTreeMap<TopicId, GrowthFenceRow>,
}

impl GrowthFences {
    pub(crate) fn open(tables: &impl TableStore) -> Result<GrowthFences, MachineFailure> {
        let mut by_topic = BTreeMap::new();
        each_row(tables, RowKind::GrowthFence, |key, value| {
            let row = GrowthFenceRow::read(key, value)?;
            by_topic.insert(TopicId(row.topic), row);
            Some(())
        })?;
        Ok(GrowthFences { by_topic })
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId, batch: &mut Batch) {
        if self.by_topic.remove(&topic).is_some() {
            GrowthFenceRow::delete(topic.0, batch);
        }
    }
}

impl Publish {
    /// Lets it pass the fences for up to this many queues: see [`crate::command::Command::FenceGrowth`].
    pub fn note_queues(&mut self, queues: u32) {
        if self.options.moves_with_growth(self.order_hash) {
            self.options.generation = queues;
        }
    }

    /// Lets it pass all such fences. This is for a sender that looks for no earlier attempt, and does not route it again.
    pub fn keep_route(&mut self, level: FeatureLevel) {
        if level >= FeatureLevel::GROWTH_FENCES {
            self.note_queues(u32::MAX);
        }
    }
}

impl PublishOptions {
    /// Whether a hash can give the message another queue as soon as its topic has more. A message group moves only with a spread.
    pub fn moves_with_growth(&self, order_hash: u64) -> bool {
        let is_placed_by_key = order_hash == QUEUE_ORDER && self.business_key.is_some();
        self.timer_key == 0 && (order_hash == 0 || is_placed_by_key)
    }
}

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::FenceGrowth`]. A late or repeated command changes nothing.
    pub(crate) fn fence_growth(&mut self, topic: TopicId, queues: u32, until_ms: u64) -> Outcome {
        if let Some(rejected) = self.topic_is_gone(topic) {
            return rejected;
        }
        if queues > self.fenced_queues(topic) {
            let row = GrowthFenceRow { topic: topic.0, queues, until_ms };
            row.put(self.progress.batch());
            self.growth_fences.by_topic.insert(topic, row);
        }
        Outcome::Done
    }

    /// The number of queues in a topic's newest fence, also after its end; 0 for none.
    pub fn fenced_queues(&self, topic: TopicId) -> u32 {
        self.growth_fences.by_topic.get(&topic).map_or(0, |fence| fence.queues)
    }

    /// Whether the fence of its topic stops a message. A repeat of a stored message passes, and gets its answer.
    pub(crate) fn has_stale_route(&self, message: &NewMessage<'_>) -> bool {
        self.growth_fences.by_topic.get(&message.queue.topic).is_some_and(|fence| {
            self.progress.log_time_ms() <= fence.until_ms
                && message.options.moves_with_growth(message.order_hash)
                && message.options.generation < fence.queues
                && !self.after_damage.accepts_all
                && self.earlier(message).is_none()
        })
    }
}
