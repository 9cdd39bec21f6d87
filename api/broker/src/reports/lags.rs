//! The lags of consumer groups, as one node knows them. Other nodes ask for them (see [`crate::remote`]).

use serde::{Deserialize, Serialize};

use crate::Broker;
use crate::reports::stuck::Names;

/// The lag of a consumer group in a topic, over the broker groups that one node leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LagTotals {
    /// The consumer group's name in the catalog.
    pub group: String,
    /// The topic's name in the catalog.
    pub topic: String,
    /// See [`raft::node::Lag`].
    pub messages: u64,
    /// Leased messages.
    pub in_flight: u64,
    /// Messages that could be delivered now.
    pub ready: u64,
    /// When the oldest unacked message was stored, in milliseconds since 1970.
    pub oldest_ms: Option<u64>,
    /// When the last message was stored in a queue with ready messages, in milliseconds since 1970.
    #[serde(default)]
    pub newest_ms: Option<u64>,
    /// How much `ready` has grown over `grown_over_ms`; `None` if a node does not know.
    #[serde(default)]
    pub grown: Option<i64>,
    /// Some minutes, in milliseconds.
    #[serde(default)]
    pub grown_over_ms: u64,
}

impl LagTotals {
    /// Adds the lag in the broker groups of another node.
    pub fn add(&mut self, other: &LagTotals) {
        self.messages += other.messages;
        self.in_flight += other.in_flight;
        self.ready += other.ready;
        self.oldest_ms = self.oldest_ms.into_iter().chain(other.oldest_ms).min();
        self.newest_ms = self.newest_ms.max(other.newest_ms);
        self.grown = self.grown.zip(other.grown).map(|(sum, more)| sum + more);
        self.grown_over_ms = self.grown_over_ms.max(other.grown_over_ms);
    }
}

/// The lags in the broker groups that this node leads.
pub async fn own_lags(broker: &Broker) -> Vec<LagTotals> {
    let report = broker.node.reports().lags().await;
    let catalog = broker.node.catalog();
    let names = Names::of(&catalog);
    let named = report.lags.iter().filter_map(|((group, topic), lag)| {
        Some(LagTotals {
            group: names.group(*group)?,
            topic: names.topic(*topic)?,
            messages: lag.messages,
            in_flight: lag.in_flight,
            ready: lag.ready,
            oldest_ms: lag.oldest_ms,
            newest_ms: lag.newest_ms,
            grown: lag.grown,
            grown_over_ms: report.grown_over.as_millis() as u64,
        })
    });
    named.collect()
}
