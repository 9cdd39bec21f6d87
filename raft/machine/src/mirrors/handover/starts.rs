//! Where consumer groups without a cursor start in a copy.
//!
//! A start is a time, and the messages of a copy have the times of their arrival. So the source names the offset. It is not stored
//! as a cursor: the consumer group may never read the topic, and must have no lag there.

use store::tables::TableStore;
use store::tables::queues::handover::CopiedStartRow;

use crate::Machine;
use crate::catalog::{Catalog, ConsumerGroup, StartFrom, Topic};
use crate::deliveries::cursor::CursorKey;
use crate::names::{ConsumerGroupId, QueueKey};
use crate::outcome::Outcome;

impl Catalog {
    /// Where a consumer group reads a queue of this topic without a cursor. See [`ConsumerGroup::start_in`] and
    /// [`Catalog::start_in_copy`].
    pub fn start_of(&self, group: &ConsumerGroup, topic: &Topic) -> StartFrom {
        self.start_in_copy(group, topic).unwrap_or_else(|| group.start_in(topic.id))
    }

    /// The start in an unpromoted copy, if the consumer group follows the source with [`StartFrom::Last`]. Its creation here can be
    /// later than messages that it needs. A copied start overrules every time, and without one this time means the first message.
    pub fn start_in_copy(&self, group: &ConsumerGroup, topic: &Topic) -> Option<StartFrom> {
        let followed = self.mirror_of(topic)?.followed.groups.get(&group.name)?;
        (followed.id == group.id && group.start == StartFrom::Last).then_some(StartFrom::Time(0))
    }
}

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::MirrorStart`].
    pub(crate) fn mirror_start(
        &mut self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        offset: u64,
    ) -> Outcome {
        if let Some(rejected) = self.consumer_is_gone(consumer).or_else(|| self.topic_is_gone(queue.topic)) {
            return rejected;
        }
        if !self.is_sealed(queue.topic) {
            self.handovers.starts.insert((consumer, queue), offset);
            CopiedStartRow { consumer: consumer.0, queue: queue.numbers(), offset }
                .put(self.progress.batch());
        }
        Outcome::Done
    }

    /// See [`crate::command::Command::MirrorNoCursor`].
    pub(crate) fn mirror_no_cursor(&mut self, consumer: ConsumerGroupId, queue: QueueKey) -> Outcome {
        let key = CursorKey { consumer, queue };
        if self.follows_source(key) {
            self.delete_cursors(|other| *other == key);
            self.wake(queue);
        }
        Outcome::Done
    }

    /// The offset at which a consumer group with this start begins, if the source of a copy has named it.
    pub fn copied_start(&self, consumer: ConsumerGroupId, queue: QueueKey, start: StartFrom) -> Option<u64> {
        let offset = *self.handovers.starts.get(&(consumer, queue)).filter(|_| start != StartFrom::First)?;
        let (first, end) = self.queues.bounds(queue);
        Some(offset.clamp(first, end))
    }
}
