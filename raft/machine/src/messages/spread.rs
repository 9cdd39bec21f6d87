//! Spreads the message groups of a topic over more queues, without losing their order.
//!
//! Each spread has a number, the *generation*. It starts in every broker group with queues of the topic by fencing
//! these queues: the machine notes the end of each queue. From then on it accepts messages with a message group only if
//! they were sent under that generation. `meta` changes the mapping when all broker groups have done this. So the
//! messages below the fences are exactly those that were sent under the old mapping.
//!
//! A FIFO consumer group gets no message behind a fence before it has acknowledged all messages below the fences, in
//! all queues of the old mapping. These queues may be in other broker groups. So the leader asks those groups
//! (`raft/src/duties/spread_barrier.rs`), and then writes into the log here that the consumer group is *cleared*. An
//! acknowledged message stays acknowledged, unless the consumer group's offset is set. Then the group must be cleared
//! again, and earlier answers are not used.

use std::collections::BTreeMap;

use store::tables::queues::spread::{ClearedRow, SpreadRow};
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::command::NewMessage;
use crate::deliveries::cursor::CursorKey;
use crate::hash::is_named_order;
use crate::limits::{CLEARED_AFTER_OFFSET_SET_MS, LITE_QUEUES_FROM};
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::query::{KnownMessage, UnackedCount};
use crate::request::{MessageLocation, Published, Receive, Rejection};
use crate::{Machine, MachineFailure};

/// The spreads of all topics, and the consumer groups that are cleared for them.
#[derive(Default)]
pub(crate) struct Spreads {
    /// By topic and generation.
    pub(crate) by_topic: BTreeMap<TopicId, BTreeMap<u32, SpreadRow>>,
    cleared: BTreeMap<(TopicId, ConsumerGroupId), ClearedRow>,
}

impl Spreads {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Spreads, MachineFailure> {
        let mut spreads = Spreads::default();
        each_row(tables, RowKind::Spread, |key, value| {
            let row = SpreadRow::read(key, value)?;
            spreads.by_topic.entry(TopicId(row.topic)).or_default().insert(row.generation, row);
            Some(())
        })?;
        each_row(tables, RowKind::Cleared, |key, value| {
            let row = ClearedRow::read(key, value)?;
            spreads.cleared.insert((TopicId(row.topic), ConsumerGroupId(row.consumer)), row);
            Some(())
        })?;
        Ok(spreads)
    }

    /// The generation of a topic's newest spread here; 0 for none.
    fn generation(&self, topic: TopicId) -> u32 {
        self.by_topic
            .get(&topic)
            .and_then(|spreads| spreads.last_key_value())
            .map_or(0, |(newest, _)| *newest)
    }

    fn cleared(&self, topic: TopicId, consumer: ConsumerGroupId) -> ClearedRow {
        let none = ClearedRow { topic: topic.0, consumer: consumer.0, ..ClearedRow::default() };
        self.cleared.get(&(topic, consumer)).copied().unwrap_or(none)
    }

    /// The first spread that stops a consumer group in a queue, because the group is not cleared for it. A queue that
    /// was added after a spread has no messages from before it, so that spread does not stop the group there.
    fn first_uncleared(&self, key: CursorKey) -> Option<&SpreadRow> {
        let spreads = self.by_topic.get(&key.queue.topic)?;
        let cleared = self.cleared(key.queue.topic, key.consumer).generation;
        spreads.range(cleared + 1..).map(|(_, row)| row).find(|row| key.queue.number < row.to)
    }

    /// The fence in a queue: a FIFO consumer group gets no message from this offset on until it is cleared. `u64::MAX`:
    /// there is none.
    pub(crate) fn fence(&self, key: CursorKey) -> u64 {
        // Most broker groups have no spread.
        if self.by_topic.is_empty() {
            return u64::MAX;
        }
        self.first_uncleared(key).map_or(u64::MAX, |row| row.end_of(key.queue.number))
    }

    /// Whether to accept a message: one with a message group must be of the current generation. If a spread may be lost,
    /// it can also be of a later one.
    pub(crate) fn accepts(&self, message: &NewMessage<'_>, may_lack_spread: bool) -> bool {
        let is_ordered = is_named_order(message.order_hash) && message.options.lite_hash.is_none();
        if !is_ordered {
            return true;
        }
        let (sent, current) = (message.options.generation, self.generation(message.queue.topic));
        sent == current || (may_lack_spread && sent > current)
    }

    /// The consumer groups that are or were cleared in a topic.
    pub(crate) fn consumers_in(&self, topic: TopicId) -> impl Iterator<Item = ConsumerGroupId> {
        let of_topic = (topic, ConsumerGroupId(0))..=(topic, ConsumerGroupId(u32::MAX));
        self.cleared.range(of_topic).map(|((_, consumer), _)| *consumer)
    }

    /// Deletes the clearances of a deleted consumer group.
    pub(crate) fn forget_consumer(&mut self, gone: ConsumerGroupId, batch: &mut Batch) {
        self.cleared.retain(|(topic, consumer), _| {
            if *consumer == gone {
                ClearedRow::delete(topic.0, consumer.0, batch);
            }
            *consumer != gone
        });
    }

    pub(crate) fn forget_topic(&mut self, gone: TopicId, batch: &mut Batch) {
        for generation in self.by_topic.remove(&gone).unwrap_or_default().keys() {
            SpreadRow::delete(gone.0, *generation, batch);
        }
        self.cleared.retain(|(topic, consumer), _| {
            if *topic == gone {
                ClearedRow::delete(topic.0, consumer.0, batch);
            }
            *topic != gone
        });
    }
}

impl<T: TableStore> Machine<T> {
    /// Starts a spread: see the module's documentation. A generation that is not newer than the current one has no
    /// effect.
    pub(crate) fn fence_queues(&mut self, topic: TopicId, generation: u32, from: u32, to: u32) -> Outcome {
        if let Some(rejected) = self.topic_is_gone(topic) {
            return rejected;
        }
        if generation <= self.spreads.generation(topic) {
            return Outcome::Done;
        }
        // A commit adds the message to the queue that was chosen under the old mapping, so no such transaction may be
        // open. A cancelled spread has `from == to`. It keeps the queues and must not wait, because messages of its
        // generation are rejected until it is noted here.
        let open = self.half_messages().filter(|row| TopicId(row.message.queue.0) == topic);
        let open = open.filter(|row| row.message.entry.order_hash != 0).count();
        if open > 0 && from != to {
            let why = format!("{open} transactions of messages with a message group are open");
            return Outcome::Rejected(Rejection::Full(why.into()));
        }
        let row = SpreadRow { topic: topic.0, generation, from, to, ends: self.queues.ends(topic, to) };
        row.put(self.progress.batch());
        self.spreads.by_topic.entry(topic).or_default().insert(generation, row);
        Outcome::Done
    }

    /// Clears a consumer group for a spread: it has acknowledged all messages from before it, in all broker groups.
    /// They were asked at `asked_ms`, by the clock here. Generation 0: the group's offset was set, so its clearances
    /// are void.
    pub(crate) fn clear_spread(
        &mut self,
        topic: TopicId,
        consumer: ConsumerGroupId,
        generation: u32,
        asked_ms: u64,
    ) -> Outcome {
        let gone = self.consumer_is_gone(consumer).or_else(|| self.topic_is_gone(topic));
        if let Some(rejected) = gone {
            return rejected;
        }
        if generation == 0 {
            self.forget_cleared(topic, consumer);
            return Outcome::Done;
        }
        let before = self.spreads.cleared(topic, consumer);
        if generation <= before.generation {
            return Outcome::Done;
        }
        let refused = |why: String| Outcome::Rejected(Rejection::Invalid(why.into()));
        if generation > self.spreads.generation(topic) {
            return refused(format!("spread {generation} has not started in this broker group"));
        }
        if before.offset_set_ms != 0
            && asked_ms < before.offset_set_ms.saturating_add(CLEARED_AFTER_OFFSET_SET_MS)
        {
            return refused("the consumer group's offset was set a moment ago".into());
        }
        let row = ClearedRow { generation, ..before };
        row.put(self.progress.batch());
        self.spreads.cleared.insert((topic, consumer), row);
        self.wake(QueueKey { topic, number: 0 });
        Outcome::Done
    }

    /// Makes the clearances of a consumer group void: its offset is set, so messages that it had acknowledged can be
    /// unacked again.
    pub(crate) fn forget_cleared(&mut self, topic: TopicId, consumer: ConsumerGroupId) {
        if self.spreads.generation(topic) == 0 {
            return;
        }
        let offset_set_ms = self.progress.log_time_ms();
        let row = ClearedRow { topic: topic.0, consumer: consumer.0, generation: 0, offset_set_ms };
        row.put(self.progress.batch());
        self.spreads.cleared.insert((topic, consumer), row);
    }

    /// The generation of a topic's newest spread here; 0 for none.
    pub fn spread_generation(&self, topic: TopicId) -> u32 {
        self.spreads.generation(topic)
    }

    /// The first spread for which a consumer group must be cleared: in one of the queues its cursor is at the fence,
    /// and messages follow.
    pub fn waits_for_clearance(
        &self,
        topic: TopicId,
        consumer: ConsumerGroupId,
        queues: impl Iterator<Item = QueueKey>,
    ) -> Option<u32> {
        let waits_at = |queue: QueueKey| {
            let key = CursorKey { consumer, queue };
            let spread = self.spreads.first_uncleared(key)?;
            let limit = spread.end_of(queue.number);
            let next = self.cursors.get(&key)?.next;
            let waits = self.queues.bounds(queue).1 > limit && self.unread_before(queue, next, limit) == 0;
            waits.then_some(spread.generation)
        };
        queues.filter(|queue| queue.topic == topic).filter_map(waits_at).min()
    }

    /// Whether one of the cursors of a receive has not reached its fence. Its consumer group is not cleared until it has, even if
    /// its filter accepts none of the remaining messages.
    pub fn is_before_fence(&self, receive: &Receive) -> bool {
        self.spreads.by_topic.contains_key(&receive.topic)
            && receive.cursors().any(|key| {
                let fence = self.spreads.fence(key);
                fence != u64::MAX
                    && self
                        .cursors
                        .get(&key)
                        .is_some_and(|it| self.unread_before(key.queue, it.next, fence) > 0)
            })
    }

    /// The number of messages in a queue from the offset `next` up to a fence. Offsets without a message must not count, because a
    /// cursor stays before a gap until its next receive in that queue. Reads rows only in a queue with gaps.
    fn unread_before(&self, queue: QueueKey, next: u64, fence: u64) -> u64 {
        let from = next.max(self.queues.bounds(queue).0);
        if from >= fence {
            return 0;
        }
        let count_from = |offset| self.queues.count_exactly_from(self.progress.tables(), queue, offset);
        match (count_from(from), count_from(fence)) {
            (Ok(all), Ok(later)) => all.saturating_sub(later),
            // A count that is too low would break the order.
            _ => fence - from,
        }
    }

    /// The unacked messages of a consumer group here from before a spread; `None` if the spread has not started here.
    pub fn unacked_before(
        &self,
        topic: TopicId,
        generation: u32,
        consumer: ConsumerGroupId,
    ) -> Option<UnackedCount> {
        // A later spread covers the earlier ones.
        let (_, spread) = self.spreads.by_topic.get(&topic)?.range(generation..).next()?;
        let mut found = UnackedCount::default();
        for (number, end) in spread.ends.iter().filter(|(number, _)| *number < spread.from) {
            let queue = QueueKey { topic, number: *number };
            let cursor = self.cursors.get(&CursorKey { consumer, queue });
            found.begun |= cursor.is_some();
            found.messages += match cursor {
                Some(cursor) if !cursor.unacked.is_empty() => end.saturating_sub(cursor.acked_below()),
                _ => self.unread_before(queue, cursor.map_or(0, |cursor| cursor.next), *end),
            };
        }
        Some(found)
    }

    /// The message with this id, if it is still in its deduplication window: see [`crate::request::PublishOptions`].
    pub fn known(&self, topic: TopicId, id: u128, window_ms: Option<u64>, now_ms: u64) -> Option<Published> {
        self.known_message(topic, id, window_ms, now_ms).map(Into::into)
    }

    /// As [`Machine::known`], with the hash of its content.
    pub fn known_message(
        &self,
        topic: TopicId,
        id: u128,
        window_ms: Option<u64>,
        now_ms: u64,
    ) -> Option<KnownMessage> {
        let now_ms = now_ms.max(self.progress.log_time_ms());
        let known = self.dedup.find(topic, id, super::window::Window { now_ms, length_ms: window_ms })?;
        let (number, waits) = match known.place {
            MessageLocation::Queued(offset) => (offset.0, false),
            MessageLocation::Waiting(number) => (number, true),
        };
        Some(KnownMessage { queue: known.queue, number, waits, content: known.content })
    }
}

impl super::queues::Queues {
    /// The queues of a topic below the number `to` that have or had messages, each with its end offset.
    fn ends(&self, topic: TopicId, to: u32) -> Vec<(u32, u64)> {
        let at = |number| QueueKey { topic, number };
        let queues = self.range(at(0)..at(to.min(LITE_QUEUES_FROM)));
        queues.map(|(key, queue)| (key.number, queue.end)).filter(|(_, end)| *end > 0).collect()
    }
}
