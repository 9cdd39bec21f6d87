//! Sends salvaged messages to a running broker, in their original order.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use client::access::{Broker, ClientError, resource};
use client::producer::Producer;
use machine::catalog::{Catalog, Topic, TopicType};
use proto::{admin, v2};
use raft::salvage::{MessageState, Salvaged};
use serde_json::{Value, json};
use store::record::{BodyEncoding, MessageRecord};
use terminal::exit::Failure;
use terminal::target::ADMIN_TIMEOUT;
use wire::properties::is_reserved;

/// Maximum messages in one call, and maximum bytes of their bodies. A larger body is sent alone.
const BATCH_MAX: usize = 32;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Queues of a topic that is not in the catalog.
const QUEUES: u32 = 8;
/// Maximum rejected messages that are listed.
const REFUSALS_SHOWN_MAX: usize = 100;

/// Messages that were not sent.
#[derive(Debug, Default)]
pub(super) struct NotSent {
    dead_letters: u64,
    /// It is unknown whether these would have been committed.
    in_transactions: u64,
    /// Their keys have newer values, or were deleted.
    outdated: u64,
    refused: u64,
    /// The broker's errors for the first rejected messages, by message id.
    refusals: BTreeMap<String, String>,
}

impl NotSent {
    /// The counter for a message that is not sent. `None`: it is sent. `topic`: its topic, if the catalog has it.
    fn counter(
        &mut self,
        state: &MessageState,
        record: &MessageRecord,
        topic: Option<&Topic>,
    ) -> Option<&mut u64> {
        match state {
            MessageState::DeadLetter { .. } => Some(&mut self.dead_letters),
            MessageState::InTransaction => Some(&mut self.in_transactions),
            MessageState::Unknown if record.half => Some(&mut self.in_transactions),
            // Compaction has removed it from its queue. A consumer group still had it.
            MessageState::Trimmed if topic.is_some_and(|topic| topic.settings.is_compacted()) => {
                Some(&mut self.outdated)
            }
            MessageState::Queued | MessageState::Trimmed | MessageState::Delayed | MessageState::Unknown => {
                None
            }
        }
    }

    pub(super) fn value(&self) -> Value {
        json!({
            "dead_letters": self.dead_letters, "in_transactions": self.in_transactions, "outdated": self.outdated,
            "refused": self.refused, "refusals": self.refusals,
        })
    }

    /// Text that follows the number of sent messages.
    pub(super) fn sentence(&self) -> String {
        let counts = [
            (self.dead_letters, "dead letters"),
            (self.in_transactions, "messages of open transactions"),
            (self.outdated, "outdated messages of compacted topics"),
            (self.refused, "messages that the broker rejected"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts: Vec<_> = counts.map(|(count, what)| format!("{count} {what}")).collect();
        let refusals = self.refusals.iter().map(|(id, why)| format!("\n  {id}: {why}"));
        match counts.is_empty() {
            true => String::new(),
            false => format!(", but not {}{}", counts.join(", "), refusals.collect::<String>()),
        }
    }
}

/// Sends messages, and creates their topics with the original settings.
pub(super) struct Sender {
    broker: Broker,
    topics: BTreeMap<String, Topic>,
    producers: BTreeMap<String, Producer>,
    timeout: Duration,
    /// Messages of one topic for the next call.
    batch: Vec<v2::Message>,
    batch_topic: String,
    batch_bytes: usize,
    pub(super) sent: u64,
    pub(super) not_sent: NotSent,
}

impl Sender {
    pub(super) fn new(broker: Broker, catalog: &Catalog, timeout: Duration) -> Sender {
        Sender {
            broker,
            topics: catalog.topics.clone(),
            producers: BTreeMap::new(),
            timeout,
            batch: Vec::new(),
            batch_topic: String::new(),
            batch_bytes: 0,
            sent: 0,
            not_sent: NotSent::default(),
        }
    }

    /// Sends a message, or keeps it for the next call.
    ///
    /// # Errors
    /// The broker cannot be reached, or accepts no messages.
    pub(super) async fn send(&mut self, message: Salvaged) -> Result<(), Failure> {
        let Ok(record) = message.record else { return Ok(()) };
        let topic = self.topics.get(&record.topic);
        if let Some(count) = self.not_sent.counter(&message.state, &record, topic) {
            *count += 1;
            return Ok(());
        }
        let (bytes, is_half) = (record.body.len(), record.half);
        let is_full = self.batch.len() >= BATCH_MAX || self.batch_bytes + bytes > BATCH_BYTES_MAX;
        if is_full || is_half || self.batch_topic != record.topic {
            self.flush().await?;
        }
        if self.batch_topic != record.topic {
            self.create_topic(&record).await?;
            self.batch_topic.clone_from(&record.topic);
        }
        self.batch_bytes += bytes;
        self.batch.push(message_of(record));
        // A transaction has one message.
        if is_half { self.flush().await } else { Ok(()) }
    }

    /// Sends the waiting messages. If the broker rejects one of several, they are sent one by one.
    ///
    /// # Errors
    /// The broker cannot be reached, or accepts no messages.
    pub(super) async fn flush(&mut self) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        if batch.is_empty() {
            return Ok(());
        }
        let count = batch.len() as u64;
        match self.send_all(batch.clone()).await {
            Ok(()) => {
                self.sent += count;
                return Ok(());
            }
            Err(error) if !is_about_message(&error) => return Err(self.failure(error)),
            Err(_) => {}
        }
        for message in batch {
            let id = message.system_properties.as_ref().map(|system| system.message_id.clone());
            match self.send_all(vec![message]).await {
                Ok(()) => self.sent += 1,
                Err(error) if is_about_message(&error) => {
                    self.not_sent.refused += 1;
                    if self.not_sent.refusals.len() < REFUSALS_SHOWN_MAX {
                        self.not_sent.refusals.insert(id.unwrap_or_default(), error.to_string());
                    }
                }
                Err(error) => return Err(self.failure(error)),
            }
        }
        Ok(())
    }

    async fn send_all(&self, messages: Vec<v2::Message>) -> Result<(), ClientError> {
        let topic = &self.batch_topic;
        let producer = self.producers.get(topic).expect("made with the topic");
        let is_half = messages.iter().any(|message| {
            let system = message.system_properties.as_ref();
            system.is_some_and(|system| system.message_type() == v2::MessageType::Transaction)
        });
        for sent in producer.send(messages, self.timeout).await? {
            if is_half {
                self.commit(sent.entry).await?;
            }
        }
        Ok(())
    }

    async fn commit(&self, entry: v2::SendResultEntry) -> Result<(), ClientError> {
        let request = v2::EndTransactionRequest {
            topic: Some(resource(&self.batch_topic)),
            message_id: entry.message_id,
            transaction_id: entry.transaction_id,
            resolution: v2::TransactionResolution::Commit as i32,
            source: v2::TransactionSource::SourceClient as i32,
            ..Default::default()
        };
        let request = self.broker.headers.request(request, self.timeout);
        let answer = self.broker.answer(self.broker.messaging().end_transaction(request).await)?;
        ClientError::of_answer(answer.status)
    }

    /// Creates the topic of a message. An existing topic is not changed.
    async fn create_topic(&mut self, record: &MessageRecord) -> Result<(), Failure> {
        if self.producers.contains_key(&record.topic) {
            return Ok(());
        }
        let request = match self.topics.get(&record.topic) {
            Some(topic) => admin::CreateTopicRequest {
                name: topic.name.clone(),
                r#type: topic.kind as i32,
                queues: topic.queues.len() as u32,
                if_not_exists: true,
                settings: Some(settings(topic)),
            },
            None => admin::CreateTopicRequest {
                name: record.topic.clone(),
                r#type: kind_for(record) as i32,
                queues: QUEUES,
                if_not_exists: true,
                settings: None,
            },
        };
        let request = self.broker.headers.request(request, ADMIN_TIMEOUT);
        self.broker.answer(self.broker.admin().create_topic(request).await)?;
        let producer = Producer::open(&self.broker, &record.topic, self.timeout).await;
        let producer = producer.map_err(|error| Failure::topic_error(error, &record.topic))?;
        self.producers.insert(record.topic.clone(), producer);
        Ok(())
    }

    fn failure(&self, error: ClientError) -> Failure {
        let sent = self.sent;
        let tail = format!(
            " ({sent} messages were sent before this. If you repeat the command within 10 minutes, they are not stored twice)"
        );
        Failure::from(error).reworded(|text| text + &tail)
    }
}

/// Whether the broker rejects only this message, because a part of it is invalid or too large.
fn is_about_message(error: &ClientError) -> bool {
    let code = error.code().map_or(0, |code| code as i32);
    matches!(code, 40_000..=40_099 | 41_300..=41_399 | 43_100..=43_199)
}

fn message_of(record: MessageRecord) -> v2::Message {
    let kind = if record.half { v2::MessageType::Transaction } else { v2::MessageType::Normal };
    let encoding = match record.body_encoding {
        BodyEncoding::Identity => v2::Encoding::Identity,
        BodyEncoding::Gzip => v2::Encoding::Gzip,
    };
    let at = |unix_ms: u64| UNIX_EPOCH + Duration::from_millis(unix_ms);
    v2::Message {
        topic: Some(resource(&record.topic)),
        // A message of RocketMQ 4 can have properties that the broker refuses in this protocol.
        user_properties: record.properties.into_iter().filter(|(name, _)| !is_reserved(name)).collect(),
        system_properties: Some(v2::SystemProperties {
            tag: record.tag,
            keys: record.keys,
            message_id: record.message_id,
            body_encoding: encoding as i32,
            message_type: kind as i32,
            born_timestamp: Some(at(record.born_ms).into()),
            born_host: record.born_host,
            delivery_timestamp: record.due_ms.map(|due_ms| at(due_ms).into()),
            message_group: record.message_group,
            priority: record.priority.map(|priority| i32::try_from(priority).unwrap_or(i32::MAX)),
            lite_topic: record.lite_topic,
            trace_context: record.trace_context,
            ..Default::default()
        }),
        body: record.body,
    }
}

/// The type of topic that accepts such a message.
fn kind_for(record: &MessageRecord) -> TopicType {
    match (&record.lite_topic, record.priority) {
        (Some(_), _) => TopicType::Lite,
        (None, Some(_)) => TopicType::Priority,
        (None, None) => TopicType::Mixed,
    }
}

fn settings(topic: &Topic) -> admin::TopicSettings {
    let settings = topic.settings.clone().for_copy();
    machine::convert_topic_settings!(settings => admin::TopicSettings)
}

#[cfg(test)]
mod tests {
    use machine::names::{RaftGroupId, TopicId};
    use machine::settings::TopicSettings;

    use super::*;

    #[test]
    fn a_message_of_rocketmq_4_is_sent_without_its_reserved_properties() {
        let properties = ["MQ2_FLAG", "PGROUP", "colour"].map(|name| (name.to_owned(), "x".to_owned()));
        let message = message_of(MessageRecord { properties: properties.into(), ..MessageRecord::default() });
        assert_eq!(message.user_properties.into_keys().collect::<Vec<_>>(), ["colour"]);
    }

    #[test]
    fn a_deleted_key_of_a_compacted_topic_does_not_come_back() {
        let topic = |compact| Topic {
            id: TopicId(1),
            name: "prices".to_owned(),
            kind: TopicType::Normal,
            queues: vec![RaftGroupId(1)],
            created_ms: 0,
            revision: 0,
            settings: TopicSettings { compact, ..TopicSettings::default() },
            spread: 0,
            mapping: Default::default(),
        };
        let mut not_sent = NotSent::default();
        let mut is_sent = |state: MessageState, compact| {
            not_sent.counter(&state, &MessageRecord::default(), Some(&topic(compact))).is_none()
        };
        assert!(!is_sent(MessageState::Trimmed, Some(true)));
        assert!(is_sent(MessageState::Queued, Some(true)));
        assert!(is_sent(MessageState::Trimmed, None), "a consumer group has not acknowledged it");
    }
}
