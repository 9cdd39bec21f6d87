//! What holds up messages, as one node knows it: in the broker groups that it leads, and by the clients that use it. Other nodes
//! ask for it (see [`crate::remote`]).

use std::collections::{BTreeMap, HashMap};

use machine::catalog::Catalog;
use machine::names::{ConsumerGroupId, TopicId};
use raft::node::StuckMessage;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::Broker;
use crate::holds::{Hold, own_holds};
use crate::limits::SUBSCRIPTIONS_REPORTED_MAX;

/// The answer of one node. Consumer groups and topics have their names in the catalog, times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StuckReport {
    /// The broker groups that the node leads, by number. The report covers these.
    pub groups: Vec<u32>,
    /// Who reads through the node; `None` if there are too many to know.
    pub readers: Option<Vec<Reader>>,
    /// For this time the node has had no reader that `readers` does not list, in milliseconds.
    pub readers_known_ms: u64,
    /// Number of producers by topic.
    pub producers: BTreeMap<String, u64>,
    /// Messages that consumers do not finish. Some of them may be in order: see [`StuckMessage::is_stuck`].
    pub messages: Vec<HeldMessage>,
    /// Number of stuck messages and of holds that the report does not list.
    pub more_messages: u64,
    /// New dead letters.
    pub dead_letters: Vec<DeadLetters>,
    /// Open transactions.
    pub transactions: Vec<Transactions>,
    /// Delayed messages whose time has passed.
    pub overdue: Vec<Overdue>,
    /// Number of all delayed messages.
    pub timers: u64,
    /// See [`crate::protocol::Protocol::subscribed`]. Older versions do not report them.
    #[serde(default)]
    pub subscribed: Vec<Subscribed>,
    /// Why the node refuses or holds back requests. Older versions do not report that.
    #[serde(default)]
    pub holds: Option<Vec<Hold>>,
}

/// The subscriptions of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscribed {
    /// Its consumer group.
    pub group: String,
    /// Its id.
    pub client: String,
    /// A hash of its filter, by topic.
    pub filters: BTreeMap<String, u64>,
}

/// A consumer group that reads a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reader {
    /// The consumer group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// Time since its last receive, in milliseconds; 0 during a receive.
    pub idle_ms: u64,
}

/// A message that a consumer group has not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldMessage {
    /// The consumer group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The queue.
    pub queue: u32,
    /// The offset there.
    pub offset: u64,
    /// The message id; empty if the record cannot be read.
    pub message_id: String,
    /// Its message group or lite topic; empty if it has none.
    pub message_group: String,
    /// The number of deliveries.
    pub attempt: u16,
    /// Hash of the client that got the last delivery.
    pub client: u64,
    /// Since when that client has had it; `None` if it does not have it, or if the lease is neither renewed nor extended.
    pub held_since_ms: Option<u64>,
    /// Since when its message group has waited for its retry. An older node does not tell.
    pub blocked_since_ms: Option<u64>,
    /// Messages of its message group that wait for it.
    pub behind: u64,
}

/// New dead letters of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetters {
    /// The consumer group.
    pub group: String,
    /// The original topic of the last one; empty if it was deleted.
    pub topic: String,
    /// Their number.
    pub messages: u64,
    /// There may be more. Older versions do not tell.
    #[serde(default)]
    pub is_cut: bool,
    /// When the first of them became a dead letter.
    pub since_ms: u64,
}

/// Open transactions of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transactions {
    /// The topic.
    pub topic: String,
    /// Their number.
    pub messages: u64,
    /// When the oldest one started.
    pub since_ms: u64,
    /// How often the broker asked a producer to end the oldest one.
    pub checks: u32,
    /// The host that sent the oldest one, as its producer gave it; empty if that is unknown.
    pub host: String,
}

/// Delayed messages of a topic whose time has passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    /// The topic.
    pub topic: String,
    /// Their number.
    pub messages: u64,
    /// There may be more. Older versions do not tell.
    #[serde(default)]
    pub is_cut: bool,
    /// When the first of them was due.
    pub since_ms: u64,
}

/// The names of the catalog by id.
pub(crate) struct Names<'a> {
    topics: HashMap<TopicId, &'a str>,
    groups: HashMap<ConsumerGroupId, &'a str>,
}

impl<'a> Names<'a> {
    pub(crate) fn of(catalog: &'a Catalog) -> Names<'a> {
        Names {
            topics: catalog.topics.values().map(|topic| (topic.id, topic.name.as_str())).collect(),
            groups: catalog.consumers.values().map(|group| (group.id, group.name.as_str())).collect(),
        }
    }

    pub(crate) fn topic(&self, id: TopicId) -> Option<String> {
        self.topics.get(&id).map(|name| (*name).to_owned())
    }

    pub(crate) fn group(&self, id: ConsumerGroupId) -> Option<String> {
        self.groups.get(&id).map(|name| (*name).to_owned())
    }
}

/// What this node knows.
pub(crate) async fn own_stuck(broker: &Broker) -> StuckReport {
    let report = broker.node.reports().lags().await;
    let stuck = &report.stuck;
    let catalog = broker.node.catalog();
    let names = Names::of(&catalog);
    let dead_letters = stuck.dead_letters.iter().filter_map(|(group, letters)| {
        Some(DeadLetters {
            group: names.group(*group)?,
            topic: names.topic(letters.topic).unwrap_or_default(),
            messages: letters.messages,
            is_cut: letters.is_cut,
            since_ms: letters.since_ms,
        })
    });
    let transactions = stuck.transactions.iter().filter_map(|(topic, open)| {
        Some(Transactions {
            topic: names.topic(*topic)?,
            messages: open.messages,
            since_ms: open.place.stored_ms,
            checks: open.checks,
            host: open.head.born_host.clone(),
        })
    });
    let overdue = stuck.overdue.iter().filter_map(|(topic, overdue)| {
        let (messages, since_ms) = (overdue.messages, overdue.since_ms);
        Some(Overdue { topic: names.topic(*topic)?, messages, is_cut: overdue.is_cut, since_ms })
    });
    let now = Instant::now();
    StuckReport {
        groups: report.groups.iter().map(|group| group.0).collect(),
        readers: readers(broker, &names, now),
        readers_known_ms: broker.readers.known_for(now).as_millis() as u64,
        producers: broker.clients.sessions.producers_by_topic(),
        messages: stuck.messages.iter().filter_map(|found| held_message(&names, found)).collect(),
        more_messages: stuck.more_messages + report.more_reached,
        dead_letters: dead_letters.collect(),
        transactions: transactions.collect(),
        overdue: overdue.collect(),
        timers: stuck.timers,
        subscribed: subscribed(broker),
        holds: Some(own_holds(broker, &report)),
    }
}

fn subscribed(broker: &Broker) -> Vec<Subscribed> {
    let mut count = 0;
    let all = broker.clients.protocols.all().into_iter().flat_map(|protocol| protocol.subscribed());
    let fits = |client: &Subscribed| {
        count += client.filters.len().max(1);
        count <= SUBSCRIPTIONS_REPORTED_MAX
    };
    let reported = all.take_while(fits).collect();
    if count > SUBSCRIPTIONS_REPORTED_MAX {
        tracing::warn!(
            limit = SUBSCRIPTIONS_REPORTED_MAX,
            "too many subscriptions: `stuck` compares only some filters"
        );
    }
    reported
}

fn readers(broker: &Broker, names: &Names<'_>, now: Instant) -> Option<Vec<Reader>> {
    let idle = broker.readers.idle(now)?;
    let readers = idle.into_iter().filter_map(|((group, topic), idle)| {
        let (group, topic) = (names.group(group)?, names.topic(topic)?);
        Some(Reader { group, topic, idle_ms: idle.as_millis() as u64 })
    });
    Some(readers.collect())
}

/// `None` if the consumer group or the topic was deleted.
fn held_message(names: &Names<'_>, found: &StuckMessage) -> Option<HeldMessage> {
    let message = &found.message;
    Some(HeldMessage {
        group: names.group(message.consumer)?,
        topic: names.topic(message.queue.topic)?,
        queue: message.queue.number,
        offset: message.offset,
        message_id: found.head.message_id.clone(),
        message_group: found.head.order.clone().unwrap_or_default(),
        attempt: message.attempt,
        client: message.client,
        held_since_ms: found.held_since_ms,
        blocked_since_ms: message.blocked_ms,
        behind: message.behind,
    })
}
