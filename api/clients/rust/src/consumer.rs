//! Receives and acknowledges messages, as a simple consumer does.

use std::time::Duration;

use proto::packed::{AcknowledgeRequest, Lease};
use proto::v2;
use proto::v2::receive_message_response::Content;
use tonic::Request;
use tonic::metadata::MetadataValue;
use wire::{CHANGE_EXTEND, CHANGE_HEADER, CHANGE_RETRY, CHANGE_RETRY_AFTER, REASON_HEADER, WORKER_HEADER};

use super::Received;
use super::access::{Broker, ClientError, duration, remark, resource};
use super::limits::{RELEASED_LEASE_MIN, RELEASED_RETRY_PAUSE};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The deadline of a call is later than the end of its long poll by this much. A broker without a leader answers four seconds
/// after that end.
pub const POLL_MARGIN: Duration = Duration::from_secs(6);
/// Brokers wait at least this long in a poll, and reject an earlier deadline. Only newer nodes wait less, for a worker.
pub const POLL_WAIT_MIN: Duration = Duration::from_secs(5);

/// Parameters of a long poll.
#[derive(Clone, Debug)]
pub struct Poll {
    /// Maximum number of messages.
    pub max: usize,
    /// How long to wait for the first message.
    pub wait: Duration,
    /// Duration of the leases: other consumers do not get the messages meanwhile.
    pub invisible: Duration,
}

/// Names a poll and its repeats. The default is a new one.
#[derive(Clone, Copy, Debug)]
pub struct AttemptId(u128);

impl Default for AttemptId {
    fn default() -> AttemptId {
        AttemptId(rand::random())
    }
}

/// A change of a lease.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    /// The consumer is still at work, and needs this time from now.
    Extend(Duration),
    /// The attempt has failed. Without a pause the retry policy decides.
    Fail { reason: &'a str, pause: Option<Duration> },
    /// The delivery does not count as an attempt.
    GiveBack,
}

/// Receives from one broker for one consumer group.
#[derive(Clone, Debug)]
pub struct Consumer {
    broker: Broker,
    group: v2::Resource,
    topic: v2::Resource,
    filter: v2::FilterExpression,
    queue: v2::MessageQueue,
    /// The broker's remark about the consumer group in this topic, for people.
    pub remark: Option<String>,
}

impl Consumer {
    /// Asks the broker for the queues that the consumer group reads.
    pub async fn open(
        broker: Broker,
        group: &str,
        topic: &str,
        filter: &v2::FilterExpression,
    ) -> Result<Consumer, ClientError> {
        let message = v2::QueryAssignmentRequest {
            topic: Some(resource(topic)),
            group: Some(resource(group)),
            endpoints: Some(broker.endpoint.endpoints()),
        };
        let result = broker.messaging().query_assignment(broker.headers.request(message, CALL_TIMEOUT)).await;
        let answer = broker.answer(result)?;
        let remark = remark(answer.status.as_ref());
        ClientError::of_answer(answer.status)?;
        // Prefers a queue at this broker. Any queue works: a broker serves every queue.
        let queues: Vec<v2::MessageQueue> =
            answer.assignments.into_iter().filter_map(|assignment| assignment.message_queue).collect();
        let here = |queue: &&v2::MessageQueue| {
            let endpoints = queue.broker.as_ref().and_then(|broker| broker.endpoints.as_ref());
            endpoints.and_then(super::access::HostPort::of).as_ref() == Some(&broker.endpoint)
        };
        let queue = queues.iter().find(here).or_else(|| queues.first()).cloned();
        let queue = queue.ok_or_else(|| ClientError::Refused {
            code: v2::Code::TopicNotFound,
            message: format!("topic {topic} has no readable queue"),
        })?;
        let (group, topic) = (resource(group), resource(topic));
        Ok(Consumer { broker, group, topic, filter: filter.clone(), queue, remark })
    }

    /// A consumer that reads all queues, without asking for them.
    pub(crate) fn of(broker: Broker, group: &str, topic: &str, filter: v2::FilterExpression) -> Consumer {
        let queue = v2::MessageQueue { topic: Some(resource(topic)), id: -1, ..Default::default() };
        Consumer { broker, group: resource(group), topic: resource(topic), filter, queue, remark: None }
    }

    /// The same consumer at another broker. It can acknowledge what this one has received.
    pub fn at(&self, broker: &Broker) -> Consumer {
        Consumer { broker: broker.clone(), ..self.clone() }
    }

    /// Sets the lite topics to receive. The broker stores the subscription for this client.
    pub async fn subscribe_lite(&self, names: &[String]) -> Result<(), ClientError> {
        let message = v2::SyncLiteSubscriptionRequest {
            action: v2::LiteSubscriptionAction::CompleteAdd as i32,
            topic: Some(self.topic.clone()),
            group: Some(self.group.clone()),
            lite_topic_set: names.to_vec(),
            ..Default::default()
        };
        let request = self.broker.headers.request(message, CALL_TIMEOUT);
        let answer = self.broker.answer(self.broker.messaging().sync_lite_subscription(request).await)?;
        ClientError::of_answer(answer.status)
    }

    /// One long poll. An empty result is a success.
    pub async fn receive(&self, poll: &Poll) -> Result<Vec<v2::Message>, ClientError> {
        self.receive_as(poll, AttemptId::default()).await
    }

    /// The request of a poll.
    pub fn request(&self, poll: &Poll, attempt: Option<AttemptId>) -> v2::ReceiveMessageRequest {
        v2::ReceiveMessageRequest {
            group: Some(self.group.clone()),
            message_queue: Some(self.queue.clone()),
            filter_expression: Some(self.filter.clone()),
            batch_size: i32::try_from(poll.max).unwrap_or(i32::MAX),
            invisible_duration: Some(duration(poll.invisible)),
            auto_renew: false,
            long_polling_timeout: Some(duration(poll.wait)),
            attempt_id: attempt.map(|attempt| format!("{:032x}", attempt.0)),
        }
    }

    fn request_with_headers(&self, poll: &Poll, attempt: AttemptId) -> Request<v2::ReceiveMessageRequest> {
        let message = self.request(poll, Some(attempt));
        let mut request = self.broker.headers.request(message, poll.wait.max(POLL_WAIT_MIN) + POLL_MARGIN);
        // Only where it is needed: a node lists a worker as a client for minutes after its end.
        if poll.wait < POLL_WAIT_MIN || poll.invisible < RELEASED_LEASE_MIN {
            request.metadata_mut().insert(WORKER_HEADER, MetadataValue::from_static("1"));
        }
        request
    }

    /// As [`Consumer::receive_as`], with the service `Packed`.
    pub(crate) async fn receive_packed(
        &self,
        poll: &Poll,
        attempt: AttemptId,
    ) -> Result<Vec<Received>, ClientError> {
        let response = self.broker.packed().receive_packed(self.request_with_headers(poll, attempt)).await;
        Ok(self.broker.pieces(&self.topic.name, response, |_| 0).await?.messages)
    }

    /// A poll that repeats an `attempt` gets the messages that the attempt has leased.
    pub async fn receive_as(&self, poll: &Poll, attempt: AttemptId) -> Result<Vec<v2::Message>, ClientError> {
        let request = self.request_with_headers(poll, attempt);
        let failed = |status| ClientError::of_call(&self.broker.endpoint, status);
        let mut answers =
            self.broker.messaging().receive_message(request).await.map_err(failed)?.into_inner();
        let mut messages = Vec::new();
        while let Some(answer) = answers.message().await.map_err(failed)? {
            match answer.content {
                Some(Content::Status(status)) if status.code == v2::Code::MessageNotFound as i32 => {}
                Some(Content::Status(status)) => ClientError::of_answer(Some(status))?,
                Some(Content::Message(message)) => messages.push(message),
                Some(Content::DeliveryTimestamp(_)) | None => {}
            }
        }
        Ok(messages)
    }

    /// Acknowledges messages. Returns one result for each message, in order.
    pub async fn acknowledge(
        &self,
        messages: &[v2::Message],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let entries =
            messages.iter().filter_map(|message| message.system_properties.as_ref()).map(|system| {
                v2::AckMessageEntry {
                    message_id: system.message_id.clone(),
                    receipt_handle: system.receipt_handle.clone().unwrap_or_default(),
                    ..Default::default()
                }
            });
        self.acknowledge_entries(entries.collect()).await
    }

    pub(crate) async fn acknowledge_packed(
        &self,
        leases: Vec<Lease>,
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let message =
            AcknowledgeRequest { topic: Some(self.topic.clone()), group: Some(self.group.clone()), leases };
        self.broker.acknowledge_packed(self.broker.headers.request(message, CALL_TIMEOUT)).await
    }

    pub(crate) async fn acknowledge_entries(
        &self,
        entries: Vec<v2::AckMessageEntry>,
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let message = v2::AckMessageRequest {
            group: Some(self.group.clone()),
            topic: Some(self.topic.clone()),
            entries,
        };
        let result =
            self.broker.messaging().ack_message(self.broker.headers.request(message, CALL_TIMEOUT)).await;
        let answer = self.broker.answer(result)?;
        if answer.entries.is_empty() {
            ClientError::of_answer(answer.status)?;
        }
        Ok(answer.entries.into_iter().map(|entry| ClientError::of_answer(entry.status)).collect())
    }

    /// Nacks a message, for immediate redelivery. `counts`: whether this delivery counts as an attempt.
    pub async fn put_back(&self, message: &v2::Message, counts: bool) -> Result<(), ClientError> {
        let system = message.system_properties.clone().unwrap_or_default();
        let change =
            if counts { Change::Fail { reason: "", pause: Some(Duration::ZERO) } } else { Change::GiveBack };
        self.change(&system.message_id, system.receipt_handle(), change).await.map(drop)
    }

    /// Lets the lease of a message end this long from now. Returns the receipt that is valid from now on.
    pub async fn extend(&self, message: &v2::Message, lease: Duration) -> Result<String, ClientError> {
        let system = message.system_properties.clone().unwrap_or_default();
        self.change(&system.message_id, system.receipt_handle(), Change::Extend(lease)).await
    }

    /// Changes a lease. Returns the receipt that is valid from now on.
    pub(crate) async fn change(
        &self,
        id: &str,
        receipt: &str,
        change: Change<'_>,
    ) -> Result<String, ClientError> {
        let (time, kind, reason) = match change {
            Change::Extend(lease) => (lease, Some(CHANGE_EXTEND), ""),
            Change::Fail { reason, pause: None } => (RELEASED_RETRY_PAUSE, Some(CHANGE_RETRY), reason),
            Change::Fail { reason, pause: Some(pause) } => (pause, Some(CHANGE_RETRY_AFTER), reason),
            Change::GiveBack => (Duration::ZERO, None, ""),
        };
        let message = v2::ChangeInvisibleDurationRequest {
            group: Some(self.group.clone()),
            topic: Some(self.topic.clone()),
            receipt_handle: receipt.to_owned(),
            message_id: id.to_owned(),
            invisible_duration: Some(duration(time)),
            suspend: Some(matches!(change, Change::GiveBack)),
            ..Default::default()
        };
        let mut request = self.with_reason(message, reason);
        if let Some(kind) = kind {
            request.metadata_mut().insert(CHANGE_HEADER, MetadataValue::from_static(kind));
        }
        let answer = self.broker.answer(self.broker.messaging().change_invisible_duration(request).await)?;
        ClientError::of_answer(answer.status).map(|()| answer.receipt_handle)
    }

    /// Makes a message a dead letter.
    pub(crate) async fn dead_letter(&self, id: &str, receipt: &str, reason: &str) -> Result<(), ClientError> {
        let message = v2::ForwardMessageToDeadLetterQueueRequest {
            group: Some(self.group.clone()),
            topic: Some(self.topic.clone()),
            receipt_handle: receipt.to_owned(),
            message_id: id.to_owned(),
            ..Default::default()
        };
        let request = self.with_reason(message, reason);
        let answer = self.broker.messaging().forward_message_to_dead_letter_queue(request).await;
        ClientError::of_answer(self.broker.answer(answer)?.status)
    }

    fn with_reason<T>(&self, message: T, reason: &str) -> Request<T> {
        let mut request = self.broker.headers.request(message, CALL_TIMEOUT);
        if !reason.is_empty() {
            request.metadata_mut().insert_bin(REASON_HEADER, MetadataValue::from_bytes(reason.as_bytes()));
        }
        request
    }
}
