//! Copies of another cluster's topics: see [`crate::mirrors`].
//!
//! A copy takes nothing but the messages of its mirror until it is sealed, and nothing of its mirror from then on. The
//! seal is final. So no message of the source can follow a message that was sent here.

use std::collections::BTreeMap;

use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::queues::consume_queue::Entry;
use store::tables::queues::mirrored::{LapsedRow, MirroredRow};
use store::tables::waiting::pending::Pending;
use store::tables::waiting::timer::{TimerKey, TimerRow};
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::command::{Due, MirrorAppend, MirroredMessage};
use crate::limits::DEDUP_WINDOW_MS;
use crate::messages::window::{Known, Window};
use crate::names::{QueueKey, QueueOffset, TopicId};
use crate::outcome::Outcome;
use crate::request::{BusinessKey, MessageLocation, Rejection};
use crate::{Machine, MachineFailure};

/// The refusal of messages of the source for a sealed copy.
pub(crate) const PROMOTED: &str = "the topic was promoted: it takes nothing more from its mirror";

/// The copies in this broker group, and whether each is sealed.
#[derive(Default)]
pub(crate) struct MirroredTopics {
    pub(crate) sealed: BTreeMap<TopicId, bool>,
    /// The highest offset of a [`crate::command::Command::MirrorLapsed`], for each queue that got one.
    lapsed: BTreeMap<QueueKey, u64>,
}

impl MirroredTopics {
    pub(crate) fn open(tables: &impl TableStore) -> Result<MirroredTopics, MachineFailure> {
        let mut all = MirroredTopics::default();
        each_row(tables, RowKind::Mirrored, |key, value| {
            if let Some(LapsedRow { queue: (topic, number), below }) = LapsedRow::read(key, value) {
                all.lapsed.insert(QueueKey { topic: TopicId(topic), number }, below);
            } else {
                let row = MirroredRow::read(key, value)?;
                all.sealed.insert(TopicId(row.topic), row.is_sealed);
            }
            Some(())
        })?;
        Ok(all)
    }

    /// See [`crate::command::Command::MirrorLapsed`].
    pub(crate) fn lapsed(&self, queue: QueueKey) -> u64 {
        self.lapsed.get(&queue).copied().unwrap_or(0)
    }

    fn set_lapsed(&mut self, queue: QueueKey, below: u64, batch: &mut Batch) {
        self.lapsed.insert(queue, below);
        LapsedRow { queue: queue.numbers(), below }.put(batch);
    }

    /// The queues of a topic that have such an offset.
    fn with_lapsed(&self, topic: TopicId) -> Vec<QueueKey> {
        let at = |number| QueueKey { topic, number };
        self.lapsed.range(at(0)..=at(u32::MAX)).map(|(queue, _)| *queue).collect()
    }

    /// Whether there are none, as in most broker groups.
    pub(crate) fn is_empty(&self) -> bool {
        self.sealed.is_empty()
    }

    /// Whether a mirror writes the topic.
    pub(crate) fn is_written(&self, topic: TopicId) -> bool {
        !self.is_empty() && self.sealed.get(&topic) == Some(&false)
    }

    /// The topics that a mirror writes.
    pub(crate) fn written(&self) -> impl Iterator<Item = TopicId> + '_ {
        self.sealed.iter().filter(|(_, is_sealed)| !**is_sealed).map(|(topic, _)| *topic)
    }

    fn set(&mut self, topic: TopicId, is_sealed: bool, batch: &mut Batch) {
        if self.sealed.insert(topic, is_sealed) != Some(is_sealed) {
            MirroredRow { topic: topic.0, is_sealed }.put(batch);
        }
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId, batch: &mut Batch) {
        if self.sealed.remove(&topic).is_some() {
            MirroredRow::delete(topic.0, batch);
            for queue in self.with_lapsed(topic) {
                self.lapsed.remove(&queue);
                LapsedRow::delete(queue.numbers(), batch);
            }
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// Appends messages of the source. `position` is that of the first record; the others follow it.
    pub(crate) fn mirror_append(
        &mut self,
        queue: QueueKey,
        append: &MirrorAppend,
        mut position: LogPosition,
    ) -> Outcome {
        if let Some(rejected) = self.topic_is_gone(queue.topic) {
            return rejected;
        }
        let is_closed = self.is_sealed(queue.topic) || self.handovers.has_begun(queue);
        if is_closed && !planted(PlantedBug::PromotedWithoutSeal) {
            return Outcome::Rejected(Rejection::Invalid(PROMOTED.into()));
        }
        let (_, end) = self.queues.bounds(queue);
        if end != append.expected
            && !self.after_damage.accepts_all
            && !planted(PlantedBug::MirrorIgnoresExpectedOffset)
        {
            return Outcome::Mirrored { end };
        }
        if !self.mirrored.sealed.contains_key(&queue.topic) {
            self.mirrored.set(queue.topic, false, self.progress.batch());
        }
        let log_time_ms = self.progress.log_time_ms();
        for message in &append.messages {
            self.queues.skip_to(queue, message.offset, log_time_ms);
            position = self.store_mirrored(queue, message, None, end, position);
        }
        self.queues.skip_to(queue, append.end, log_time_ms);
        self.wake(queue);
        Outcome::Mirrored { end: self.queues.bounds(queue).1 }
    }

    /// Stores a message of the source whose record is at `position`. Returns the position after the record. `next` is the first
    /// offset of the source that was missing before the command.
    pub(crate) fn store_mirrored(
        &mut self,
        queue: QueueKey,
        message: &MirroredMessage,
        due: Option<Due>,
        next: u64,
        position: LogPosition,
    ) -> LogPosition {
        let (length, log_time_ms) = (message.record.len() as u32, self.progress.log_time_ms());
        let window = Window { now_ms: log_time_ms, length_ms: None };
        // A salvage also applies repeated commands. The offset alone proves no repeat, because refused sends may have raised `next`.
        if self.after_damage.accepts_all
            && message.offset < next
            && self
                .dedup
                .find(queue.topic, message.dedup, window)
                .is_some_and(|it| it.content == message.content)
        {
            return position + u64::from(length);
        }
        let (tag_hash, order_hash) = (message.tag_hash, message.order_hash);
        let entry = Entry { position, length, tag_hash, order_hash, is_pinned: false };
        let place = match due {
            Some(Due { due_ms, id, timer_key }) if due_ms > log_time_ms => {
                let key = TimerKey { due_ms, number: position.0 };
                // See [`MirrorAppend::within`].
                let hash = if message.business_key == 0 { message.dedup } else { message.business_key };
                let business_key =
                    (hash != id && timer_key == 0).then_some(BusinessKey::within(hash, DEDUP_WINDOW_MS));
                let message = Pending { queue: queue.numbers(), entry, id };
                self.wait_until(TimerRow { key, message, business_key, timer_key });
                MessageLocation::Waiting(key.number)
            }
            _ => {
                let offset = self.queues.append(queue, entry, log_time_ms);
                if let Some(key) = message.compacted {
                    self.note_key(queue, offset, key);
                }
                MessageLocation::Queued(QueueOffset(offset))
            }
        };
        // The ids are for the time after the promotion: a producer that repeats a send here gets the first one's offset.
        let known = Known { queue, place, content: message.content };
        self.dedup.put_other_content(Known { content: message.other_content, ..known }, message.dedup);
        if self.dedup.put_known(known, message.dedup, window) && message.compacted.is_none() {
            self.index_keys(
                &[crate::hash::reused_id_hash(message.dedup)],
                queue,
                place,
                due.map(|due| due.due_ms),
            );
        }
        if message.business_key != 0 {
            self.take_key(BusinessKey::within(message.business_key, DEDUP_WINDOW_MS), queue, place);
        }
        if !message.key_hashes.is_empty() {
            self.index_keys(&message.key_hashes, queue, place, due.map(|due| due.due_ms));
        }
        position + u64::from(length)
    }

    /// See [`crate::command::Command::MirrorLapsed`].
    pub(crate) fn mirror_lapsed(&mut self, queue: QueueKey, below: u64) -> Outcome {
        if let Some(rejected) = self.topic_is_gone(queue.topic) {
            return rejected;
        }
        if !self.is_sealed(queue.topic) && below > self.mirrored.lapsed(queue) {
            self.mirrored.set(queue.topic, false, self.progress.batch());
            self.mirrored.set_lapsed(queue, below, self.progress.batch());
        }
        Outcome::Done
    }

    /// The copies that are not sealed here.
    pub fn unsealed_copies(&self) -> Vec<TopicId> {
        self.mirrored.written().collect()
    }

    /// Whether a topic is a copy that is sealed here.
    pub fn is_sealed(&self, topic: TopicId) -> bool {
        self.mirrored.sealed.get(&topic) == Some(&true)
    }

    /// Seals a copy: see [`crate::command::Command::SealMirrored`].
    pub(crate) fn seal_mirrored(&mut self, topic: TopicId) -> Outcome {
        if let Some(rejected) = self.topic_is_gone(topic) {
            return rejected;
        }
        self.mirrored.set(topic, true, self.progress.batch());
        // The offsets that the copy lacks now go to new messages.
        for queue in self.mirrored.with_lapsed(topic) {
            let below = self.mirrored.lapsed(queue).min(self.queues.bounds(queue).1);
            self.mirrored.set_lapsed(queue, below, self.progress.batch());
        }
        Outcome::Done
    }
}
