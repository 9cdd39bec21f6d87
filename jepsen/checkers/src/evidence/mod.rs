//! A history, indexed for the checkers: by message, by location and by consumer group.
//!
//! Everything is sorted once, here, so that the checkers take linear time.

mod lease;
mod message;
mod place;
mod resolution;
mod settlement;
mod timer;

use std::collections::HashMap;

use crate::history::{History, Symbol};

pub(crate) use lease::LeaseSpan;
pub(crate) use message::{Ending, Fate, Message, SendRef, SentAs};
pub(crate) use place::{Seen, Source};
pub use resolution::{Resolution, Resolved};
pub(crate) use settlement::{Course, DeliveryRef, SettleKind, SettleRef};
pub(crate) use timer::Replaced;

/// The index of a message in [`Evidence::messages`].
pub(crate) type MessageNumber = u32;

/// A history with its indexes.
pub struct Evidence<'h> {
    /// The history.
    pub history: &'h History,
    /// All messages that were sent or seen, in the order in which the history first mentions them.
    pub(crate) messages: Vec<Message>,
    /// The number of each message, by the symbol of its id.
    numbers: Vec<MessageNumber>,
    /// All sends, by message and then time.
    pub(crate) sends: Vec<SendRef>,
    /// All commits and rollbacks, by message and then time.
    pub(crate) endings: Vec<Ending>,
    /// Where messages were seen, by (topic, queue, offset) and then message.
    pub(crate) seen: Vec<Seen>,
    /// The same, by message: indices into `seen`.
    seen_by_message: Vec<u32>,
    /// Deliveries, by consumer group, topic, message and then time.
    pub(crate) deliveries: Vec<DeliveryRef>,
    /// All calls that ended or changed a lease, in the same order.
    pub(crate) settles: Vec<SettleRef>,
    /// When processes reported their termination to a consumer group, by time.
    farewells: HashMap<(u32, Symbol), Vec<u64>>,
    /// The topics whose queues were read, and whether every read was complete.
    read_topics: HashMap<Symbol, bool>,
}

const NO_MESSAGE: MessageNumber = MessageNumber::MAX;

impl<'h> Evidence<'h> {
    /// Indexes a history, in O(n log n) time.
    pub fn new(history: &'h History) -> Evidence<'h> {
        let mut read_topics = HashMap::new();
        for queue in &history.queues {
            *read_topics.entry(queue.topic).or_insert(true) &= queue.complete;
        }
        let mut evidence = Evidence {
            history,
            messages: Vec::new(),
            numbers: vec![NO_MESSAGE; history.names.len()],
            sends: Vec::new(),
            endings: Vec::new(),
            seen: Vec::new(),
            seen_by_message: Vec::new(),
            deliveries: Vec::new(),
            settles: Vec::new(),
            farewells: HashMap::new(),
            read_topics,
        };
        evidence.collect_sends();
        evidence.find_replaced();
        evidence.collect_places();
        evidence.collect_deliveries();
        evidence.collect_farewells();
        evidence.doubt_late_dead_letters();
        evidence.refute_overtaken_calls();
        evidence
    }

    /// The text of a symbol.
    pub(crate) fn text(&self, symbol: Symbol) -> &'h str {
        self.history.names.text(symbol)
    }

    /// The id of a message.
    pub(crate) fn id(&self, number: MessageNumber) -> &'h str {
        self.text(self.messages[number as usize].id)
    }

    /// Whether retention trims a topic within the run.
    pub(crate) fn is_trimmed(&self, topic: Symbol) -> bool {
        let trimmed = &self.history.header.rules.trimmed_topics;
        !trimmed.is_empty() && trimmed.iter().any(|name| name == self.text(topic))
    }

    /// Whether every queue of a topic was read to its end.
    pub(crate) fn was_read(&self, topic: Symbol) -> bool {
        self.read_topics.get(&topic).copied().unwrap_or(false)
    }

    /// Whether the logs of all replicas were read from their first entry to their end. A message in none of them was never
    /// stored, or is lost. Empty logs count as complete too: then everything is lost.
    pub(crate) fn has_whole_logs(&self) -> bool {
        let replicas = &self.history.replicas;
        !replicas.is_empty()
            && replicas.iter().all(|replica| replica.first_index <= 1 && replica.unreadable.is_none())
    }

    /// Returns the number of the message with this id, if it was sent or seen.
    pub(crate) fn number(&self, id: Symbol) -> Option<MessageNumber> {
        self.numbers.get(id.0 as usize).copied().filter(|number| *number != NO_MESSAGE)
    }

    fn number_or_new(&mut self, id: Symbol) -> MessageNumber {
        let slot = &mut self.numbers[id.0 as usize];
        if *slot == NO_MESSAGE {
            *slot = u32::try_from(self.messages.len()).expect("fewer than 2^32 messages");
            self.messages.push(Message::new(id));
        }
        *slot
    }
}

/// Converts milliseconds to nanoseconds.
pub(crate) fn ns(ms: u64) -> u64 {
    ms.saturating_mul(1_000_000)
}

/// Formats nanoseconds of the run as seconds, for people.
pub(crate) fn seconds(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1000)
}
