//! Counts the messages that pass through this node's client edge, by topic.

use machine::names::{ConsumerGroupId, TopicId};
use raft::measure::{Counted, Distribution, Histogram, Tally, histogram, tally};
use store::record::MessageRecord;

use crate::limits::MESSAGE_COUNTS;

/// The type of a message, as in RocketMQ's metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum MessageKind {
    /// Without order.
    Normal,
    /// In order within its message group.
    Fifo,
    /// Visible at its due time.
    Delay,
    /// Visible once its transaction is committed.
    Transaction,
    /// With a priority.
    Priority,
    /// Of a lite topic.
    Lite,
}

impl MessageKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [MessageKind; 6] = [
        MessageKind::Normal,
        MessageKind::Fifo,
        MessageKind::Delay,
        MessageKind::Transaction,
        MessageKind::Priority,
        MessageKind::Lite,
    ];

    /// The kind of a message, which follows from its fields.
    pub fn of(record: &MessageRecord) -> MessageKind {
        match record {
            MessageRecord { half: true, .. } => MessageKind::Transaction,
            MessageRecord { due_ms: Some(_), .. } => MessageKind::Delay,
            MessageRecord { message_group: Some(_), .. } => MessageKind::Fifo,
            MessageRecord { lite_topic: Some(_), .. } => MessageKind::Lite,
            MessageRecord { priority: Some(_), .. } => MessageKind::Priority,
            _ => MessageKind::Normal,
        }
    }

    /// The label's value.
    pub fn name(self) -> &'static str {
        match self {
            MessageKind::Normal => "normal",
            MessageKind::Fifo => "fifo",
            MessageKind::Delay => "delay",
            MessageKind::Transaction => "transaction",
            MessageKind::Priority => "priority",
            MessageKind::Lite => "lite",
        }
    }

    /// The kind with this number.
    pub fn numbered(number: u32) -> MessageKind {
        MessageKind::ALL[number as usize % MessageKind::ALL.len()]
    }
}

/// Messages of one request, and the bytes of their records, by kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Batch([[u64; 2]; MessageKind::ALL.len()]);

impl Batch {
    /// Adds a message.
    pub fn add(&mut self, kind: MessageKind, bytes: u64) {
        let [messages, sum] = &mut self.0[kind as usize];
        *messages += 1;
        *sum += bytes;
    }
}

/// Counters of this node's edge. They use no locks and no allocations.
#[derive(Debug)]
pub struct MessageCounts {
    /// Messages and bytes by topic and [`MessageKind`].
    incoming: Tally<2>,
    /// Messages and bytes by topic and consumer group.
    outgoing: Tally<2>,
    /// How long sends took.
    sends: Histogram,
}

impl Default for MessageCounts {
    fn default() -> MessageCounts {
        MessageCounts {
            incoming: Tally::new(MESSAGE_COUNTS),
            outgoing: Tally::new(MESSAGE_COUNTS),
            sends: Histogram::new(histogram::MICROSECONDS),
        }
    }
}

impl MessageCounts {
    /// Counts accepted messages of one topic.
    pub(crate) fn took(&self, topic: TopicId, batch: &Batch) {
        for (kind, counts) in batch.0.iter().enumerate().filter(|(_, [messages, _])| *messages > 0) {
            self.incoming.add(tally::key(topic.0, kind as u32), *counts);
        }
    }

    /// Counts delivered messages of one topic. `consumer`: `None` for pulled messages.
    pub(crate) fn delivered(
        &self,
        topic: TopicId,
        consumer: Option<ConsumerGroupId>,
        messages: usize,
        bytes: usize,
    ) {
        let consumer = consumer.map_or(0, |consumer| consumer.0);
        self.outgoing.add(tally::key(topic.0, consumer), [messages as u64, bytes as u64]);
    }

    /// Starts to measure a send. The measurement ends when the returned value is dropped.
    pub(crate) fn send_begins(&self) -> histogram::Timed<'_> {
        histogram::Timed::begin(&self.sends)
    }

    /// All counts: incoming, outgoing, and the times of sends in microseconds.
    pub fn read(&self) -> (Counted<2>, Counted<2>, Distribution) {
        (self.incoming.read(), self.outgoing.read(), self.sends.read())
    }

    /// Merges the counts of deleted topics and consumer groups when space is short.
    pub(crate) fn forget(&self, gone: impl Fn(TopicId, Option<ConsumerGroupId>) -> bool) {
        self.incoming.forget(|key| gone(TopicId(tally::pair(key).0), None));
        self.outgoing.forget(|key| {
            let (topic, consumer) = tally::pair(key);
            gone(TopicId(topic), (consumer != 0).then_some(ConsumerGroupId(consumer)))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_consumer_groups_free_their_counts() {
        let (counts, orders, billing) = (MessageCounts::default(), TopicId(1), ConsumerGroupId(1));
        counts.delivered(orders, None, 1, 1);
        for id in 1..=MESSAGE_COUNTS as u32 {
            counts.delivered(orders, Some(ConsumerGroupId(id)), 1, 1);
        }
        counts.forget(|_, consumer| consumer.is_some_and(|it| it != billing));
        let mut left: Vec<_> = counts.read().1.names.iter().map(|(key, _)| tally::pair(*key)).collect();
        left.sort_unstable();
        assert_eq!(left, [(orders.0, 0), (orders.0, billing.0)]);
    }
}
