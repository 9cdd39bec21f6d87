//! Where consumer groups without a cursor start in a copy.
//!
//! A start is a time, and the messages of a copy have the times of their arrival. So the source names the offset. It is not stored
//! as a cursor: the consumer group may never read the topic, and must have no lag there.
//!
//! **A copied consumer group never starts later in a copy than at the source.** While that offset is unknown, it starts early: it may
//! get messages again, but it skips none. Other crates get a start only from [`Catalog::start_of`] and [`Catalog::first_start_of`].

use store::tables::TableStore;
use store::tables::queues::handover::CopiedStartRow;

use crate::Machine;
use crate::catalog::{Catalog, ConsumerGroup, StartFrom, Topic};
use crate::deliveries::cursor::CursorKey;
use crate::mirrors::{Mirror, matches};
use crate::names::{ConsumerGroupId, QueueKey};
use crate::outcome::Outcome;

impl Mirror {
    /// Whether a consumer group starts at the first message of this mirror's copies, unless it has a copied start.
    ///
    /// [`StartFrom::Last`] means the creation of the consumer group, and a copied one is created later than its original. Another mirror
    /// may have created it, and then this one follows it only after its next look at the source.
    pub fn starts_early(&self, group: &ConsumerGroup) -> bool {
        let is_followed = self.followed.groups.get(&group.name).is_some_and(|it| it.id == group.id);
        let is_selected_copy = group.is_copied && matches(&self.link.groups, &group.name);
        group.start == StartFrom::Last && (is_followed || is_selected_copy)
    }
}

impl Catalog {
    /// Where a consumer group reads a queue of this topic without a cursor. The cursor may be lost, so this is never later than the
    /// noted start of the subscription.
    pub fn start_of(&self, group: &ConsumerGroup, topic: &Topic) -> StartFrom {
        group.or_noted(self.first_start_of(group, topic), topic.id)
    }

    /// Where a new subscription to this topic starts. A copied start overrules every time: see [`Machine::copied_start`].
    ///
    /// In an unpromoted copy, a consumer group that [starts early](Mirror::starts_early) gets a time before all messages.
    pub fn first_start_of(&self, group: &ConsumerGroup, topic: &Topic) -> StartFrom {
        if self.mirror_of(topic).is_some_and(|mirror| mirror.starts_early(group)) {
            return StartFrom::Time(0);
        }
        group.first_start()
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
