//! `SendMessage`.

use std::time::{Duration, SystemTime};

use proto::v2;

use super::attempt::{Attempt, Ended};
use super::{Client, resource};

/// A message to send. All attempts use the same id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outgoing {
    /// The topic.
    pub topic: String,
    /// The id.
    pub message_id: String,
    /// The body.
    pub body: Vec<u8>,
    /// The message group, if it is ordered.
    pub message_group: Option<String>,
    /// The tag.
    pub tag: Option<String>,
    /// The key.
    pub key: Option<String>,
    /// Its priority.
    pub priority: Option<u32>,
    /// When it is due.
    pub due: Option<SystemTime>,
    /// Whether it is a half message.
    pub half: bool,
    /// After this time the broker sends a transaction check.
    pub check_after: Option<Duration>,
}

/// The broker's answer for one message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// The id that the broker returned.
    pub message_id: String,
    /// The offset in its queue; meaningless for delayed and half messages.
    pub offset: u64,
    /// The id with which to commit or roll back.
    pub transaction_id: String,
    /// The handle for a recall of a delayed message.
    pub recall_handle: String,
}

/// The names and values of a message's properties.
type Properties<'a> = [(&'a str, &'a str)];

impl Outgoing {
    fn wire(&self, properties: &Properties<'_>) -> v2::Message {
        let kind = match self {
            Outgoing { half: true, .. } => v2::MessageType::Transaction,
            Outgoing { due: Some(_), .. } => v2::MessageType::Delay,
            Outgoing { priority: Some(_), .. } => v2::MessageType::Priority,
            Outgoing { message_group: Some(_), .. } => v2::MessageType::Fifo,
            _ => v2::MessageType::Normal,
        };
        let system = v2::SystemProperties {
            message_id: self.message_id.clone(),
            message_type: kind as i32,
            body_encoding: v2::Encoding::Identity as i32,
            born_timestamp: Some(SystemTime::now().into()),
            born_host: "localhost".to_owned(),
            tag: self.tag.clone(),
            keys: self.key.iter().cloned().collect(),
            message_group: self.message_group.clone(),
            priority: self.priority.map(|priority| i32::try_from(priority).unwrap_or(i32::MAX)),
            delivery_timestamp: self.due.map(Into::into),
            orphaned_transaction_recovery_duration: self.check_after.map(super::wire_duration),
            ..Default::default()
        };
        v2::Message {
            topic: Some(resource(&self.topic)),
            system_properties: Some(system),
            user_properties: properties
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
            body: self.body.clone().into(),
        }
    }
}

impl Client {
    /// Sends one message until its outcome is known or `total` is over.
    pub async fn send(&mut self, message: &Outgoing, total: Duration) -> Ended<Sent> {
        self.send_with(message, &[], total).await
    }

    /// As [`Client::send`], with properties.
    pub(super) async fn send_with(
        &mut self,
        message: &Outgoing,
        properties: &Properties<'_>,
        total: Duration,
    ) -> Ended<Sent> {
        let messages = std::slice::from_ref(message);
        self.persist(total, async |client: &Client, timeout| {
            match client.send_attempt(messages, properties, timeout).await {
                Attempt::Answer(mut entries) if entries.len() == 1 => entries.remove(0),
                Attempt::Answer(entries) => {
                    let why = format!("{} entries for one message", entries.len());
                    Attempt::Unknown { why, silent: false }
                }
                other => other.without_answer(),
            }
        })
        .await
    }

    /// Sends several messages of one topic in one request, once. Then it repeats each message without a definite outcome on its
    /// own, with the same id, until its outcome is known or `total` is over. Returns each outcome with the number of times that
    /// the message was sent.
    pub async fn send_batch(&mut self, messages: &[Outgoing], total: Duration) -> Vec<(Ended<Sent>, u32)> {
        let begun = tokio::time::Instant::now();
        let timeout = self.attempt_timeout.min(total);
        let entries = match tokio::time::timeout(timeout, self.send_attempt(messages, &[], timeout)).await {
            Ok(Attempt::Answer(entries)) if entries.len() == messages.len() => entries,
            Ok(Attempt::Answer(_)) => {
                let why = "the answer has a different number of entries than messages".to_owned();
                vec![Attempt::Unknown { why, silent: false }; messages.len()]
            }
            Ok(other) => vec![other.without_answer(); messages.len()],
            Err(_) => {
                self.turn(true);
                let why = "no answer in time".to_owned();
                vec![Attempt::Unknown { why, silent: true }; messages.len()]
            }
        };
        let mut ended = Vec::with_capacity(messages.len());
        for (message, entry) in messages.iter().zip(entries) {
            let left = total.saturating_sub(begun.elapsed());
            ended.push(match entry {
                Attempt::Answer(sent) => (Ended::Ok(sent), 1),
                Attempt::Refused { code, message } => (Ended::Fail { code: Some(code), why: message }, 1),
                Attempt::NotNow { .. } | Attempt::Unsent { .. } => {
                    let ended = self.send(message, left).await;
                    (ended, self.attempts + 1)
                }
                Attempt::Unknown { why, .. } => match self.send(message, left).await {
                    Ended::Ok(sent) => (Ended::Ok(sent), self.attempts + 1),
                    _ => (Ended::Info { why }, self.attempts + 1),
                },
            });
        }
        ended
    }

    /// Makes one attempt at the next node. Returns an entry for each message.
    async fn send_attempt(
        &self,
        messages: &[Outgoing],
        properties: &Properties<'_>,
        timeout: Duration,
    ) -> Attempt<Vec<Attempt<Sent>>> {
        let messages = messages.iter().map(|message| message.wire(properties)).collect();
        let request = self.request(v2::SendMessageRequest { messages }, timeout);
        let answer = match self.messaging().send_message(request).await {
            Ok(answer) => answer.into_inner(),
            Err(status) => return Attempt::of_grpc(&status),
        };
        if answer.entries.is_empty() {
            return match Attempt::of_status(answer.status) {
                Attempt::Answer(()) => Attempt::Answer(Vec::new()),
                other => other.without_answer(),
            };
        }
        let entry = |entry: v2::SendResultEntry| match Attempt::of_status(entry.status) {
            Attempt::Answer(()) => Attempt::Answer(Sent {
                message_id: entry.message_id,
                offset: u64::try_from(entry.offset).unwrap_or(u64::MAX),
                transaction_id: entry.transaction_id,
                recall_handle: entry.recall_handle,
            }),
            other => other.without_answer(),
        };
        Attempt::Answer(answer.entries.into_iter().map(entry).collect())
    }
}
