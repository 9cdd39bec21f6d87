//! The messages in topics, and their current rates.

use std::collections::BTreeMap;

use machine::names::TopicId;
use serde::{Deserialize, Serialize};

use crate::Broker;

/// The messages in a topic, over the broker groups that one node leads, and the rates at that node's edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TopicTotals {
    /// Number of messages.
    pub messages: u64,
    /// The bytes of their records. An estimate, if there are many messages.
    pub bytes: u64,
    /// When the newest one was stored, in milliseconds since 1970.
    pub newest_ms: Option<u64>,
    /// Messages per second that producers sent, over the last ten seconds of the history.
    pub messages_in: f64,
    /// Messages per second that were delivered.
    pub messages_out: f64,
}

impl TopicTotals {
    /// Adds the totals of another node.
    pub fn add(&mut self, other: &TopicTotals) {
        self.messages += other.messages;
        self.bytes += other.bytes;
        self.newest_ms = self.newest_ms.max(other.newest_ms);
        self.messages_in += other.messages_in;
        self.messages_out += other.messages_out;
    }
}

/// The totals of this node. Without topics that have neither messages nor traffic.
pub async fn own(broker: &Broker) -> BTreeMap<TopicId, TopicTotals> {
    let report = broker.node.reports().lags().await;
    let stored = report.topics.iter().map(|(topic, usage)| {
        let (messages, bytes, newest_ms) = (usage.messages, usage.bytes, usage.newest_ms);
        (*topic, TopicTotals { messages, bytes, newest_ms, ..TopicTotals::default() })
    });
    let mut totals: BTreeMap<TopicId, TopicTotals> = stored.collect();
    for (topic, [incoming, outgoing]) in broker.history.latest() {
        let total = totals.entry(topic).or_default();
        (total.messages_in, total.messages_out) = (incoming[0].into(), outgoing[0].into());
    }
    totals
}
