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
use crate::features::FeatureLevel;
use crate::mirrors::{Mirror, matches};
use crate::names::{ConsumerGroupId, QueueKey};
use crate::outcome::Outcome;

/// In place of an offset: the start lies in the future, so the source has no offset for it yet. Needs [`FeatureLevel::BOUND_STARTS`].
pub const NO_COPIED_START: u64 = u64::MAX;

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
    /// Where a consumer group reads a queue of this topic without a cursor. The cursor may be lost, so with `keep` this is never later
    /// than the noted start of the subscription. Without `keep`, the note of a pull must move no read.
    pub fn start_of(&self, group: &ConsumerGroup, topic: &Topic) -> StartFrom {
        let own = self.first_start_of(group, topic);
        if topic.settings.keeps_unacknowledged() { group.or_noted(own, topic.id) } else { own }
    }

    /// Where a new subscription to this topic starts. A copied start can overrule the time: see [`Machine::copied_start`].
    ///
    /// In an unpromoted copy, a consumer group that [starts early](Mirror::starts_early) gets a time before all messages.
    pub fn first_start_of(&self, group: &ConsumerGroup, topic: &Topic) -> StartFrom {
        if self.mirror_of(topic).is_some_and(|mirror| mirror.starts_early(group)) {
            return StartFrom::Time(0);
        }
        match group.first_start(topic.id) {
            // This time accepts every copied start, also one that was copied for a later time.
            StartFrom::Time(0) => StartFrom::First,
            start => start,
        }
    }

    /// The time to store with a copied start of this consumer group. It is `None` below [`FeatureLevel::BOUND_STARTS`].
    pub fn copied_for_ms(&self, group: &ConsumerGroup) -> Option<u64> {
        (self.feature_level >= FeatureLevel::BOUND_STARTS).then(|| group.fixed_start().time_ms())
    }
}

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::MirrorStart`].
    pub(crate) fn mirror_start(
        &mut self,
        consumer: ConsumerGroupId,
        queue: QueueKey,
        offset: u64,
        for_ms: Option<u64>,
    ) -> Outcome {
        if let Some(rejected) = self.consumer_is_gone(consumer).or_else(|| self.topic_is_gone(queue.topic)) {
            return rejected;
        }
        if self.is_sealed(queue.topic) {
            return Outcome::Done;
        }
        if offset == NO_COPIED_START {
            if self.handovers.starts.remove(&(consumer, queue)).is_some() {
                CopiedStartRow::delete(consumer.0, queue.numbers(), self.progress.batch());
            }
        } else {
            let row = CopiedStartRow { consumer: consumer.0, queue: queue.numbers(), offset, for_ms };
            row.put(self.progress.batch());
            self.handovers.starts.insert((consumer, queue), row);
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
    ///
    /// The offset holds only for the time that it was copied for: the source can create the consumer group again with another start.
    /// With another time, the consumer group begins at that time or at [`Machine::latest_start`], whichever is earlier.
    /// [`StartFrom::Last`] and the time 0 accept every copied start.
    pub fn copied_start(&self, consumer: ConsumerGroupId, queue: QueueKey, start: StartFrom) -> Option<u64> {
        let row = self.handovers.starts.get(&(consumer, queue))?;
        let holds = match start {
            StartFrom::First => false,
            StartFrom::Last | StartFrom::Time(0) => true,
            // Beside a cursor the offset starts no read. It names the messages that the cursor has skipped, which must stay.
            StartFrom::Time(_) if self.cursors.contains_key(&CursorKey { consumer, queue }) => true,
            StartFrom::Time(time_ms) => row.for_ms.is_none_or(|for_ms| for_ms == time_ms),
        };
        let (first, end) = self.queues.bounds(queue);
        holds.then(|| row.offset.clamp(first, end))
    }

    /// The latest offset at which a consumer group begins with any start: its copied start. Without one there is no limit.
    pub fn latest_start(&self, consumer: ConsumerGroupId, queue: QueueKey) -> u64 {
        self.copied_start(consumer, queue, StartFrom::Last).unwrap_or(u64::MAX)
    }
}
