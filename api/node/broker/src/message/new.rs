//! A message as a producer of any protocol sends it.

use std::time::Duration;

use machine::hash::hash128;
use store::record::MessageRecord;
use wire::properties::{BROKER_PROPERTIES, ORIGIN_ATTEMPTS, ORIGIN_MESSAGE_ID, ORIGIN_TOPIC};

use super::content::content_hash;
use crate::check::Rules;

/// A message that is not checked yet, and what its producer has chosen about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewMessage {
    /// Its content. No two properties have the same name. The broker sets the topic and the store host.
    pub record: MessageRecord,
    /// Properties with [reserved](wire::properties::is_reserved) names, which the protocol stores for itself.
    pub reserved: Vec<(String, String)>,
    /// The time until the first check of its transaction, if it is not the default.
    pub check_after: Option<Duration>,
    /// Its queue, unless a message group or a key decides. Producers keep an order by choosing it.
    pub queue: Option<u32>,
    /// Identifies this send for deduplication, where programs send one message id several times.
    pub send_id: Option<u128>,
    /// For a copy in a light queue: a second identity, which the copies of all repeats of its original share, whatever their content.
    pub copy_key: Option<u128>,
    /// For a copy in a light queue: replaces the hash of its content. See [`machine::request::PublishOptions::content`].
    pub copy_content: Option<u32>,
    /// The delay from which its due time was computed, if its producer has named one. Then a repeat is due later.
    pub delay: Option<Duration>,
    /// The limits that it must keep.
    pub rules: Rules,
    /// Whether a broker has accepted it before. Then it passes the topic's maximum backlog, rates and dedup property, so the right
    /// to publish must never be enough to set this. It also has the default deduplication window, not that of the topic.
    pub was_accepted: bool,
    /// Whether its sender says that a topic has held it regardless of its type, as after a change of the type. A send believes only
    /// a caller that [may pass the limits](crate::Broker::may_pass_limits) of the topic.
    pub may_have_other_type: bool,
    /// For a dead letter from a file that returns to its own topic, and for a copy that an operator sends: see
    /// [`NewMessage::with_own_key`].
    pub own_key: Option<u128>,
    /// Whether its transaction ends with its send, so that an interrupted import leaves none open.
    pub is_committed: bool,
    /// Whether its timer key is only a property: the message was due before it was copied, and must replace no timer.
    pub has_spent_timer_key: bool,
}

impl From<MessageRecord> for NewMessage {
    fn from(record: MessageRecord) -> NewMessage {
        NewMessage { record, ..NewMessage::default() }
    }
}

impl NewMessage {
    /// Keeps a topic's dedup property from taking the message for a repeat of its original. It repeats only a message with the same
    /// `id` here and the same content: an operator can correct a dead letter twice, and two dead letters can share an id.
    #[must_use]
    pub fn with_own_key(self, id: &str) -> NewMessage {
        let own_key = hash128(&[&content_hash(&self.record).to_be_bytes()[..], id.as_bytes()].concat());
        NewMessage { own_key: Some(own_key), ..self }
    }

    /// Removes an empty tag, key or message group: Go and Rust clients send them for none. Also removes properties that the
    /// broker adds to a delivered message, so that a received message can be sent again.
    pub(crate) fn tidy(&mut self) {
        let (record, origin) = (&mut self.record, [ORIGIN_TOPIC, ORIGIN_MESSAGE_ID, ORIGIN_ATTEMPTS]);
        record.properties.retain(|(name, _)| !origin.iter().chain(&BROKER_PROPERTIES).any(|it| it == name));
        record.tag.take_if(|tag| tag.is_empty());
        record.message_group.take_if(|group| group.is_empty());
        record.keys.retain(|key| !key.is_empty());
    }

    /// The record that a node stores for it.
    pub fn into_record(mut self, topic: &str, store_host: &str) -> MessageRecord {
        self.merge_properties();
        MessageRecord { topic: topic.to_owned(), store_host: store_host.to_owned(), ..self.record }
    }

    /// Gives the record its properties as they are stored: with the reserved ones, and sorted.
    pub(super) fn merge_properties(&mut self) {
        self.record.properties.append(&mut self.reserved);
        self.record.properties.sort_unstable();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::publish::tests::{sent, topic};
    use crate::message::publish::{Accepting, publish};

    #[test]
    fn a_salvaged_message_has_the_default_window_in_a_topic_with_a_shorter_one() {
        let mut topic = topic();
        topic.settings.dedup_window_ms = Some(10_000);
        let window_ms = |was_accepted| {
            let message = NewMessage { was_accepted, ..sent() };
            publish(message, &topic, Accepting::default()).options.dedup_window_ms
        };
        assert_eq!([false, true].map(window_ms), [Some(10_000), None]);
    }

    #[test]
    fn a_received_message_can_be_sent_again() {
        let names =
            ["DLQ_ORIGIN_TOPIC", "DLQ_ORIGIN_MESSAGE_ID", "__SHARDINGKEY", "__transactionId__", "mine"];
        let mut message = NewMessage::from(MessageRecord {
            properties: names.map(|name| (name.to_owned(), "x".to_owned())).into(),
            tag: Some(String::new()),
            message_group: Some(String::new()),
            keys: vec![String::new(), "k".to_owned()],
            ..MessageRecord::default()
        });
        message.tidy();
        let record = message.record;
        assert_eq!(record.properties, [("mine".to_owned(), "x".to_owned())]);
        assert_eq!((record.tag, record.message_group, record.keys), (None, None, vec!["k".to_owned()]));
    }
}
