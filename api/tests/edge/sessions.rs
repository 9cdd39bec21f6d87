//! Telemetry, heartbeats and settings.

use std::time::Duration;

use broker::connections::usage::LimitedResource;
use machine::catalog::{StartFrom, TopicType};
use machine::request::NewConsumerGroup;
use proto::v2::retry_policy::Strategy;
use proto::v2::settings::PubSub;
use proto::v2::telemetry_command::Command;
use proto::v2::{
    ClientType, Code, FilterExpression, FilterType, HeartbeatRequest, Publishing, SendMessageRequest,
    Settings, Subscription, SubscriptionEntry, TelemetryCommand,
};
use testkit::test_deadline;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use crate::edge::support::*;

/// The client's side of a telemetry stream.
pub struct Telemetry {
    pub out: mpsc::Sender<TelemetryCommand>,
    pub back: Streaming<TelemetryCommand>,
}

pub async fn open(client: &mut Client) -> Telemetry {
    let (out, commands) = mpsc::channel(4);
    let request = client.request(ReceiverStream::new(commands));
    // The server must send its headers before the client's first command: the Rust client waits for them.
    let back = client.stub.telemetry(request).await.expect("headers").into_inner();
    Telemetry { out, back }
}

impl Telemetry {
    pub async fn settings(&mut self, settings: Settings) -> Result<Option<TelemetryCommand>, tonic::Status> {
        let command = TelemetryCommand { status: None, command: Some(Command::Settings(settings)) };
        self.out.send(command).await.expect("the stream is open");
        self.back.message().await
    }

    pub async fn filled(&mut self, settings: Settings) -> Settings {
        let answer = self.settings(settings).await.expect("an answer").expect("not the end");
        assert_eq!(answer.status, Some(ok()));
        let Some(Command::Settings(filled)) = answer.command else { panic!("{answer:?}") };
        filled
    }
}

pub fn producer() -> Settings {
    Settings {
        client_type: Some(ClientType::Producer as i32),
        pub_sub: Some(PubSub::Publishing(Publishing {
            topics: vec![resource("demo")],
            ..Default::default()
        })),
        ..Settings::default()
    }
}

fn push_consumer(group: &str) -> Settings {
    Settings {
        client_type: Some(ClientType::PushConsumer as i32),
        pub_sub: Some(PubSub::Subscription(Subscription {
            group: Some(resource(group)),
            subscriptions: vec![SubscriptionEntry { topic: Some(resource("demo")), expression: None }],
            ..Default::default()
        })),
        ..Settings::default()
    }
}

/// Registers the client as a consumer of a group, with its subscription to a topic.
pub async fn subscribe(client: &Client, group: &str, topic: &str, tags: &str) {
    let expression = FilterExpression { r#type: FilterType::Tag as i32, expression: tags.into() };
    let subscription = Subscription {
        group: Some(resource(group)),
        subscriptions: vec![SubscriptionEntry { topic: Some(resource(topic)), expression: Some(expression) }],
        ..Default::default()
    };
    let settings = Settings {
        client_type: Some(ClientType::SimpleConsumer as i32),
        pub_sub: Some(PubSub::Subscription(subscription)),
        ..Settings::default()
    };
    open(&mut client.clone()).await.filled(settings).await;
}

#[tokio::test]
async fn settings_are_answered_filled_in_and_again_when_they_change() {
    let server = Server::start().await;
    let group = NewConsumerGroup {
        name: "g".into(),
        fifo: true,
        max_attempts: 7,
        start: StartFrom::First,
        if_not_exists: false,
        settings: Default::default(),
    };
    server.node.topics().create_group(group, test_deadline()).await.unwrap();
    let mut client = server.client("c1").await;
    client.language = "PYTHON";
    let mut telemetry = open(&mut client).await;
    let filled = telemetry.filled(producer()).await;
    let Some(PubSub::Publishing(publishing)) = filled.pub_sub else { panic!("{filled:?}") };
    assert_eq!((publishing.max_body_size, publishing.topics), (4_194_304, vec![resource("demo")]));
    assert!(filled.metric.is_some());

    // Use the same client id in another role.
    let filled = telemetry.filled(push_consumer("g")).await;
    let backoff = filled.backoff_policy.unwrap();
    assert_eq!(backoff.max_attempts, 7);
    assert!(matches!(backoff.strategy, Some(Strategy::CustomizedBackoff(_))));
    let Some(PubSub::Subscription(subscription)) = filled.pub_sub else { panic!("{:?}", filled.pub_sub) };
    assert_eq!((subscription.fifo, subscription.receive_batch_size), (Some(true), Some(32)));
}

#[tokio::test]
async fn the_first_push_consumer_of_a_fifo_topic_keeps_the_order_before_its_group_exists() {
    let server = Server::start().await;
    let mut client = server.client("c1").await;
    let mut telemetry = open(&mut client).await;
    let fifo = |filled: Settings| match filled.pub_sub {
        Some(PubSub::Subscription(subscription)) => subscription.fifo,
        other => panic!("{other:?}"),
    };
    assert_eq!(fifo(telemetry.filled(push_consumer("new")).await), Some(false));
    server.topic("demo", TopicType::Fifo, 1).await;
    assert_eq!(fifo(telemetry.filled(push_consumer("new")).await), Some(true));
}

#[tokio::test]
async fn a_new_group_is_fifo_also_if_its_client_reads_another_of_its_topics_first() {
    let server = Server::start().await;
    server.topic("demo", TopicType::Fifo, 1).await;
    server.topic("plain", TopicType::Mixed, 1).await;
    let mut client = server.client("c1").await;
    client.send(message("plain", "0")).await;
    let mut settings = push_consumer("new");
    if let Some(PubSub::Subscription(subscription)) = &mut settings.pub_sub {
        subscription
            .subscriptions
            .push(SubscriptionEntry { topic: Some(resource("plain")), expression: None });
    }
    let mut telemetry = open(&mut client).await;
    telemetry.filled(settings).await;
    for (group, is_fifo) in [("new", true), ("other", false)] {
        assert_eq!(client.bodies(receive("plain", group, 20_000)).await, ["0"]);
        assert_eq!(server.node.catalog().consumers[group].fifo, is_fifo, "{group}");
    }
}

#[tokio::test]
async fn settings_that_make_no_sense_end_the_stream_with_a_sentence() {
    let server = Server::start().await;
    let mut client = server.client("c1").await;
    let mut telemetry = open(&mut client).await;
    let refused = telemetry.settings(Settings { pub_sub: None, ..producer() }).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::InvalidArgument);

    let mut telemetry = open(&mut client).await;
    let odd = Settings { client_properties: [("1".to_owned(), String::new())].into(), ..producer() };
    let refused = telemetry.settings(odd).await.unwrap().unwrap();
    assert_eq!(refused.status.unwrap().code(), Code::InvalidClientProperties);
    assert!(telemetry.back.message().await.unwrap().is_none(), "the stream ends");

    let mut telemetry = open(&mut client).await;
    let refused = telemetry.settings(push_consumer("bad name")).await.unwrap().unwrap();
    assert_eq!(refused.status.unwrap().code(), Code::IllegalConsumerGroup);
}

#[tokio::test]
async fn a_heartbeat_needs_neither_settings_nor_an_id() {
    let server = Server::start().await;
    let mut client = server.client("c1").await;
    let beat = |kind: ClientType| HeartbeatRequest { group: None, client_type: kind as i32 };
    let answer = client.stub.heartbeat(Request::new(beat(ClientType::Producer))).await.unwrap().into_inner();
    assert_eq!(answer.status, Some(ok()));
    let request = client.request(beat(ClientType::PushConsumer));
    assert_eq!(client.stub.heartbeat(request).await.unwrap().into_inner().status, Some(ok()));
    let request = client.request(beat(ClientType::Unspecified));
    let answer = client.stub.heartbeat(request).await.unwrap().into_inner();
    assert_eq!(answer.status.unwrap().code(), Code::UnrecognizedClientType);
}

#[tokio::test]
async fn a_shutdown_ends_streams_and_long_polls_and_then_the_server() {
    let mut server = Server::start().await;
    let mut client = server.client("c1").await;
    client.send(message("demo", "x")).await;
    client.bodies(receive("demo", "g", 5_000)).await;
    let mut telemetry = open(&mut client).await;
    telemetry.filled(producer()).await;
    let poll = tokio::spawn({
        let client = client.clone();
        async move { client.receive(receive("demo", "g", 20_000)).await }
    });
    // The server has received the poll when it has answered a later request.
    client.send(message("other", "x")).await;
    server.stop.take().unwrap().send(()).unwrap();
    assert!(telemetry.back.message().await.unwrap().is_none(), "the stream ends, without an error");
    assert_eq!(poll.await.unwrap().0.code(), Code::MessageNotFound);
    server.edge.take().unwrap().task.await.unwrap().expect("a clean end");
    assert!(tokio::net::TcpStream::connect(server.address).await.is_err(), "the port is closed");
}

#[tokio::test]
async fn a_send_that_waits_for_its_topic_does_not_delay_a_shutdown() {
    let mut server = Server::start().await;
    let mut client = server.client("c1").await;
    let edge = server.edge.as_ref().unwrap().state.upgrade().unwrap();
    // Another request creates the topic, and takes long.
    let _creation = edge.creating.begin("orders").expect("no request creates it yet");
    let mut request = client.request(SendMessageRequest { messages: vec![message("orders", "x")] });
    let timeout = Duration::from_secs(30);
    request.set_timeout(timeout);
    let sent = Instant::now();
    let answer = tokio::spawn(async move { client.stub.send_message(request).await });
    let mut looks = tokio::time::interval(Duration::from_millis(10));
    while edge.usage.held(LimitedResource::SendBytes) == 0 {
        looks.tick().await;
    }
    server.stop.take().unwrap().send(()).unwrap();
    let status = answer.await.unwrap().expect("an answer").into_inner().status.unwrap();
    assert_eq!((status.code(), status.message.as_str()), (Code::TooManyRequests, "this node is stopping"));
    assert!(sent.elapsed() < timeout / 2, "it waited until its deadline: {:?}", sent.elapsed());
}
