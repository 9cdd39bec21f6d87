//! The calls of an operator and of a worker in the tests of work queues.

use std::time::{Duration, SystemTime};

use proto::admin::admin_client::AdminClient;
use proto::admin::resend_result::Kind;
use proto::admin::{self, TopicSettings};
use proto::v2::{Code, ForwardMessageToDeadLetterQueueRequest, Message, Status};
use testkit::PATIENCE;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

use crate::edge::client::{Client, body, message, message_with, ok, receipt, receive, resource, system};

const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The admin API and a client, at one node.
pub struct Operator {
    channel: Channel,
    pub client: Client,
}

impl Operator {
    pub fn at(address: impl std::fmt::Display) -> Operator {
        let channel = Endpoint::from_shared(format!("http://{address}")).expect("a URI").connect_lazy();
        Operator { client: Client::over(channel.clone(), "worker"), channel }
    }

    pub fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel.clone())
    }

    /// Creates a topic for all types of messages.
    pub async fn topic(&self, name: &str, queues: u32, settings: TopicSettings) {
        let (r#type, settings) = (admin::TopicType::Mixed as i32, Some(settings));
        let request =
            admin::CreateTopicRequest { name: name.into(), r#type, queues, if_not_exists: false, settings };
        self.admin().create_topic(request).await.expect("the topic is created");
    }

    pub async fn group(&self, name: &str, max_per_s: u32) {
        let request = admin::CreateGroupRequest { name: name.into(), max_per_s, ..Default::default() };
        self.admin().create_group(request).await.expect("the group is created");
    }

    pub async fn subscribe(&self, group: &str, topic: &str) {
        let request =
            admin::SubscribeGroupRequest { group: group.into(), topic: topic.into(), ..Default::default() };
        self.admin().subscribe_group(request).await.expect("subscribed");
    }

    pub async fn send(&self, topic: &str, bodies: &[&str]) {
        let client = Client { is_patient: true, ..self.client.clone() };
        let answer = client.send_all(bodies.iter().map(|text| message(topic, text)).collect()).await;
        assert_eq!(answer.status, Some(ok()));
    }

    pub async fn status_of(&self, message: Message) -> Status {
        self.client.send_all(vec![message]).await.status.expect("a status")
    }

    /// Leases exactly this number of messages, and sorts them by their bodies.
    pub async fn lease(&self, topic: &str, group: &str, count: usize) -> Vec<Message> {
        let (mut leased, deadline) = (Vec::new(), Instant::now() + PATIENCE);
        while leased.len() < count {
            assert!(Instant::now() < deadline, "{group} got only {:?} from {topic}", bodies(&leased));
            leased.extend(self.client.receive(receive(topic, group, 1_000)).await.1);
        }
        assert_eq!(leased.len(), count, "{group} got {:?} from {topic}", bodies(&leased));
        leased.sort_by_key(body);
        leased
    }

    /// As [`Operator::lease`], but also acknowledges them. Returns their bodies.
    pub async fn consume(&self, topic: &str, group: &str, count: usize) -> Vec<String> {
        let leased = self.lease(topic, group, count).await;
        assert_eq!(self.client.ack(topic, group, &leased).await.status, Some(ok()));
        bodies(&leased)
    }

    pub async fn assert_empty(&self, topic: &str, group: &str) {
        let (status, messages) = self.client.receive(receive(topic, group, 100)).await;
        assert_eq!((status.code(), bodies(&messages)), (Code::MessageNotFound, vec![]), "{status:?}");
    }

    /// Moves a leased message to the dead letters.
    pub async fn fail(&self, topic: &str, group: &str, message: &Message) {
        let request = self.client.patient(ForwardMessageToDeadLetterQueueRequest {
            group: Some(resource(group)),
            topic: Some(resource(topic)),
            receipt_handle: receipt(message),
            message_id: system(message).message_id.clone(),
            ..Default::default()
        });
        let answer = self.client.stub.clone().forward_message_to_dead_letter_queue(request).await;
        assert_eq!(answer.expect("an answer").into_inner().status, Some(ok()));
    }

    /// The request to handle the open dead letters of a consumer group that have this body.
    pub async fn letters(&self, group: &str, text: &str) -> admin::ResendDeadLettersRequest {
        let request = admin::ListDeadLettersRequest { group: group.into(), ..Default::default() };
        let listed = self.admin().list_dead_letters(request).await.expect("a list").into_inner().dead_letters;
        let wanted = listed.iter().filter(|letter| &letter.body[..] == text.as_bytes());
        let places = wanted.map(|letter| admin::DeadLetterPlace {
            queue: letter.queue,
            offset: letter.offset,
            ..Default::default()
        });
        admin::ResendDeadLettersRequest {
            group: group.into(),
            places: places.collect(),
            ..Default::default()
        }
    }

    pub async fn retry(&self, letters: &admin::ResendDeadLettersRequest) -> Vec<Kind> {
        let answer = self.admin().retry_dead_letters(letters.clone()).await.expect("results");
        answer.into_inner().results.iter().map(|result| result.kind()).collect()
    }

    /// Makes the delayed message with a timer key due after this time.
    pub async fn move_timer(&self, topic: &str, key: &str, delay_ms: u64) -> Result<String, tonic::Status> {
        let request = admin::MoveTimerRequest {
            topic: topic.into(),
            key: key.into(),
            due_unix_ms: None,
            delay_ms: Some(delay_ms),
        };
        Ok(self.admin().move_timer(request).await?.into_inner().message_id)
    }

    /// The timer keys of all delayed messages of a topic.
    pub async fn timer_keys(&self, topic: &str) -> Vec<String> {
        let request = admin::ListTimersRequest { topic: topic.into(), ..Default::default() };
        let timers = self.admin().list_timers(request).await.expect("a list").into_inner().timers;
        timers.into_iter().map(|timer| timer.key).collect()
    }

    /// The number of messages in the queues of a topic.
    pub async fn stored(&self, topic: &str) -> u64 {
        let described = self.admin().describe_topic(admin::DescribeTopicRequest { name: topic.into() }).await;
        described
            .expect("a topic")
            .into_inner()
            .queues
            .iter()
            .map(|it| it.next_offset - it.first_offset)
            .sum()
    }

    pub async fn until_stored(&self, topic: &str, count: u64) {
        let deadline = Instant::now() + PATIENCE;
        while self.stored(topic).await != count {
            assert!(
                Instant::now() < deadline,
                "{topic} has {} messages, not {count}",
                self.stored(topic).await
            );
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Waits until retention has looked at all present messages. It looks at the newest topic last.
    pub async fn until_retention_has_run(&self, new_topic: &str) {
        self.topic(new_topic, 2, TopicSettings { retention_ms: Some(1), ..Default::default() }).await;
        self.send(new_topic, &["old"; 32]).await;
        self.until_stored(new_topic, 0).await;
    }
}

/// The settings of a topic that keeps a message until it is acknowledged, and no longer.
pub fn keeping() -> TopicSettings {
    TopicSettings { keep_unacknowledged: Some(true), retention_ms: Some(1), ..Default::default() }
}

pub fn bodies(messages: &[Message]) -> Vec<String> {
    messages.iter().map(body).collect()
}

/// A message that acknowledges its inputs.
pub fn result_of(inputs: &[Message], topic: &str, text: &str) -> Message {
    let mut result = message(topic, text);
    let receipts: Vec<_> = inputs.iter().map(receipt).collect();
    result.user_properties.insert("LEDGERMQ_ACK".into(), receipts.join(","));
    result
}

/// A message with a timer key that is due in an hour.
pub fn keyed(topic: &str, key: &str, text: &str) -> Message {
    let due = SystemTime::now() + Duration::from_secs(3600);
    let mut message = message_with(topic, text, |system| system.delivery_timestamp = Some(due.into()));
    message.user_properties.insert("LEDGERMQ_TIMER_KEY".into(), key.into());
    message
}
