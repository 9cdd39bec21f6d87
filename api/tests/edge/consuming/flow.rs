//! Flow control: paused groups, limits of messages in flight, and quotas. Also deduplication by a property.

use machine::catalog::{StartFrom, TopicType};
use machine::names::RaftGroupId;
use machine::request::{NewConsumerGroup, NewTopic};
use machine::settings::{GroupChange, GroupSettings, Rate, TopicSettings};
use proto::v2::{Code, Message, SendMessageResponse};
use testkit::{LOOK_EVERY, PATIENCE, test_deadline};
use tokio::time::{Instant, sleep, timeout};

use super::pull::{pull, pulled};
use crate::edge::support::*;

pub(crate) async fn group(server: &Server, name: &str, settings: GroupSettings) {
    let consumer = NewConsumerGroup {
        name: name.into(),
        fifo: false,
        max_attempts: 16,
        start: StartFrom::First,
        if_not_exists: false,
        settings,
    };
    server.node.topics().create_group(consumer, test_deadline()).await.expect("the group is created");
}

async fn topic(server: &Server, name: &str, settings: TopicSettings) {
    let topic =
        NewTopic { name: name.into(), kind: TopicType::Mixed, queues: 4, if_not_exists: false, settings };
    server.node.topics().create(topic, test_deadline()).await.expect("the topic is created");
}

pub(crate) async fn pause(server: &Server, name: &str, paused: bool) {
    let change = GroupChange { paused: Some(paused), ..GroupChange::default() };
    server.node.topics().update_group(name, change, test_deadline()).await.expect("the group is changed");
}

#[tokio::test]
async fn a_paused_group_gets_nothing_until_it_is_resumed() {
    let server = Server::start().await;
    topic(&server, "t", TopicSettings::default()).await;
    group(&server, "g", GroupSettings { paused: true, ..GroupSettings::default() }).await;
    let client = server.client("c1").await;
    client.send(message("t", "x")).await;
    let (status, _) = client.receive(receive("t", "g", 300)).await;
    assert_eq!(status.code(), Code::MessageNotFound, "like an empty topic");
    assert_eq!(client.bodies(receive("t", "other", 5_000)).await, ["x"], "other groups are not paused");

    // A waiting poll is answered when the group is resumed.
    let waiting = {
        let client = client.clone();
        tokio::spawn(async move { client.receive(receive("t", "g", 20_000)).await })
    };
    pause(&server, "g", false).await;
    let (_, received) = waiting.await.expect("no panic");
    assert_eq!(received.len(), 1);

    // A paused group can still acknowledge its leases. A poll that waits when the group is paused gets no message.
    let waiting = {
        let client = client.clone();
        tokio::spawn(async move { client.receive(receive("t", "g", 1_500)).await })
    };
    pause(&server, "g", true).await;
    client.send(message("t", "y")).await;
    assert_eq!(client.ack("t", "g", &received).await.status, Some(ok()));
    assert_eq!(waiting.await.expect("no panic").0.code(), Code::MessageNotFound);
    pause(&server, "g", false).await;
    assert_eq!(client.bodies(receive("t", "g", 5_000)).await, ["y"]);
}

#[tokio::test]
async fn the_large_poll_of_a_paused_group_leases_nothing() {
    let server = Server::start().await;
    let operator = crate::edge::operator::Operator::at(server.address);
    operator.topic("kept", 1, crate::edge::operator::keeping()).await;
    operator.topic("subscribed", 1, Default::default()).await;
    group(&server, "g", GroupSettings { paused: true, ..GroupSettings::default() }).await;
    operator.subscribe("g", "subscribed").await;
    let client = server.client("c1").await;
    for topic in ["kept", "subscribed"] {
        client.send(message(topic, "x")).await;
        let large = proto::v2::ReceiveMessageRequest { batch_size: 100, ..receive(topic, "g", 300) };
        assert_eq!(client.receive(large).await.0.code(), Code::MessageNotFound);
    }
    pause(&server, "g", false).await;
    for topic in ["kept", "subscribed"] {
        let (_, received) = client.receive(receive(topic, "g", 20_000)).await;
        let attempts: Vec<_> = received.iter().map(|it| system(it).delivery_attempt).collect();
        assert_eq!(attempts, [Some(1)], "{topic}");
    }
}

#[tokio::test]
async fn a_group_has_no_more_in_flight_than_its_bound() {
    let server = Server::start().await;
    topic(&server, "t", TopicSettings::default()).await;
    group(&server, "g", GroupSettings { in_flight_max: Some(3), ..GroupSettings::default() }).await;
    let client = server.client("c1").await;
    for number in 0..5 {
        client.send(message("t", &number.to_string())).await;
    }
    let (_, held) = client.receive(receive("t", "g", 5_000)).await;
    assert_eq!(held.len(), 3);
    assert_eq!(client.receive(receive("t", "g", 300)).await.0.code(), Code::MessageNotFound);

    // An acknowledgement wakes a poll that waits for the limit.
    let waiting = {
        let client = client.clone();
        tokio::spawn(async move { client.receive(receive("t", "g", 20_000)).await })
    };
    assert_eq!(client.ack("t", "g", &held[..1]).await.status, Some(ok()));
    let (_, next) = waiting.await.expect("no panic");
    assert_eq!(next.len(), 1);
    client.ack("t", "g", &held[1..]).await;
    assert_eq!(client.receive(receive("t", "g", 5_000)).await.1.len(), 1);
}

/// A server with two messages in the topic `t`, and the consumer group `g` with a rate of one a day. The client has no deadline.
async fn at_daily_rate() -> (Server, Client) {
    let server = Server::start_for_long_polls(1).await;
    server.topic("t", TopicType::Mixed, 1).await;
    let max_rate = Some(Rate { count: 1, period_s: 86_400 });
    group(&server, "g", GroupSettings { max_rate, ..GroupSettings::default() }).await;
    let client = Client { is_patient: false, ..server.client("c1").await };
    client.send(message("t", "first")).await;
    client.send(message("t", "second")).await;
    (server, client)
}

/// Raises the rate of `g` as soon as `waits` holds.
async fn raise_rate(server: &Server, waits: impl AsyncFn() -> bool) {
    let deadline = test_deadline();
    while !waits().await {
        assert!(Instant::now() < deadline, "nothing waits for the rate");
        sleep(LOOK_EVERY).await;
    }
    let change = GroupChange { max_per_s: Some(1_000), ..GroupChange::default() };
    server.node.topics().update_group("g", change, test_deadline()).await.expect("the group is changed");
}

#[tokio::test]
async fn a_waiting_receive_follows_a_raised_rate() {
    let (server, client) = at_daily_rate().await;
    let (_, first) = client.receive(receive("t", "g", HOUR_MS)).await;
    assert_eq!((first.len(), client.ack("t", "g", &first).await.status), (1, Some(ok())));
    let looks = || server.node.messages().poll_counts().looks;
    let before = looks();
    let waiting = timeout(PATIENCE, client.bodies(receive("t", "g", HOUR_MS)));
    let (second, ()) = tokio::join!(waiting, raise_rate(&server, async || looks() > before));
    assert_eq!(second.expect("the poll notices the rate"), ["second"]);
}

/// The bodies for a receive from `t` that already waits when `change` begins.
async fn received_across(server: &Server, client: &Client, change: impl Future<Output = ()>) -> Vec<String> {
    let looks = || server.node.messages().poll_counts().looks;
    let before = looks();
    let changing = async {
        while looks() == before {
            sleep(LOOK_EVERY).await;
        }
        change.await;
    };
    let both = async { tokio::join!(client.bodies(receive("t", "g", HOUR_MS)), changing) };
    timeout(PATIENCE, both).await.expect("the poll notices the change").0
}

#[tokio::test]
async fn a_waiting_receive_follows_a_raised_bound_and_a_first_rate() {
    let server = Server::start_for_long_polls(1).await;
    server.topic("t", TopicType::Mixed, 1).await;
    group(&server, "g", GroupSettings { in_flight_max: Some(1), ..GroupSettings::default() }).await;
    let client = Client { is_patient: false, ..server.client("c1").await };
    client.send_all(["a", "b", "c", "d", "e"].map(|text| message("t", text)).into()).await;
    assert_eq!(client.bodies(receive("t", "g", HOUR_MS)).await, ["a"]);
    let update = async |change: GroupChange| {
        server.node.topics().update_group("g", change, test_deadline()).await.expect("the group is changed");
    };
    let raise = GroupChange { in_flight_max: Some(2), ..GroupChange::default() };
    assert_eq!(received_across(&server, &client, update(raise)).await, ["b"]);
    let max_rate = Some(Rate { count: 1, period_s: 86_400 });
    let limit = GroupChange { in_flight_max: Some(100), max_rate, ..GroupChange::default() };
    assert_eq!(received_across(&server, &client, update(limit)).await, ["c"]);
}

#[tokio::test]
async fn a_waiting_receive_follows_new_queues() {
    let server = Server::start_for_long_polls(1).await;
    server.topic("t", TopicType::Priority, 2).await;
    let client = Client { is_patient: false, ..server.client("c1").await };
    // The highest priority goes to the last queue.
    let highest = |text: &str| message_with("t", text, |system| system.priority = Some(9));
    client.send(highest("old")).await;
    let (_, old) = client.receive(receive("t", "g", HOUR_MS)).await;
    assert_eq!((old.len(), client.ack("t", "g", &old).await.status), (1, Some(ok())));
    let grow = async {
        let grown =
            server.node.topics().update("t", None, Some(3), TopicSettings::default(), test_deadline());
        grown.await.expect("a queue is added");
        assert_eq!(client.send(highest("new")).await, 0, "the first message of the new queue");
    };
    assert_eq!(received_across(&server, &client, grow).await, ["new"]);
}

#[tokio::test]
async fn a_pull_stops_waiting_for_a_rate_that_was_raised() {
    let (server, client) = at_daily_rate().await;
    assert_eq!(pulled(&client, pull("t", 0, 0, HOUR_MS)).await.1.len(), 1);
    // A pull asks the log for its deliveries before it waits.
    let applied = async || server.node.reports().replica_digest(RaftGroupId(1)).await.expect("a digest").0;
    let before = applied().await;
    let second = async {
        let (_, messages, _) = pulled(&client, pull("t", 0, 1, HOUR_MS)).await;
        if messages.is_empty() { pulled(&client, pull("t", 0, 1, HOUR_MS)).await.1 } else { messages }
    };
    let (second, ()) =
        tokio::join!(timeout(PATIENCE, second), raise_rate(&server, async || applied().await > before));
    assert_eq!(second.expect("the pull notices the rate").iter().map(body).collect::<Vec<_>>(), ["second"]);
}

fn status_of(answer: SendMessageResponse) -> (i32, String) {
    let status = answer.status.expect("a status");
    (status.code, status.message)
}

/// Sends `within` messages, which a full quota allows. The last one is the first of a batch that overdraws the quota for minutes,
/// so no pause refills it. Returns the error of the next send.
async fn overdraw(client: &Client, topic: &str, within: usize) -> (i32, String) {
    let batch = |count: usize| (0..count).map(|_| message(topic, "0123456789")).collect();
    for count in std::iter::repeat_n(1, within - 1).chain([2_000]) {
        assert_eq!(client.send_all(batch(count)).await.status, Some(ok()), "{count} in {topic}");
    }
    status_of(client.send_all(batch(1)).await)
}

#[tokio::test]
async fn a_quota_that_is_used_up_is_answered_with_42900() {
    let server = Server::start_with(1, |options| options.limits.client_messages_per_s = 6).await;
    let messages = TopicSettings { max_messages_per_s: Some(3), ..TopicSettings::default() };
    let bytes = TopicSettings { max_bytes_per_s: Some(15), ..TopicSettings::default() };
    topic(&server, "messages", messages).await;
    topic(&server, "bytes", bytes).await;
    topic(&server, "free", TopicSettings::default()).await;

    let (code, text) = overdraw(&server.client("c1").await, "messages", 3).await;
    assert_eq!(code, 42_900);
    assert_eq!(text, "topic messages allows 3 messages per second: try again later");
    let (code, text) = overdraw(&server.client("c2").await, "bytes", 2).await;
    assert_eq!((code, text.as_str()), (42_900, "topic bytes allows 15 bytes per second: try again later"));
    let (code, text) = overdraw(&server.client("c3").await, "free", 6).await;
    assert_eq!((code, text.as_str()), (42_900, "a client may send 6 messages per second: try again later"));
    // A batch is one request: it is accepted or rejected as a whole.
    let batch = (0..3).map(|_| message("free", "x")).collect();
    let answer = server.client("c4").await.send_all(batch).await;
    assert_eq!((answer.status, answer.entries.len()), (Some(ok()), 3));
}

fn order(topic: &str, number: &str, body: &str) -> Message {
    let mut message = message(topic, body);
    message.user_properties.insert("order".into(), number.into());
    message
}

#[tokio::test]
async fn a_topic_may_say_by_which_property_its_messages_are_the_same() {
    let server = Server::start_with(2, |_| {}).await;
    let by_property = TopicSettings { dedup_property: Some("order".into()), ..TopicSettings::default() };
    topic(&server, "orders", by_property).await;
    let by_key = TopicSettings {
        dedup_property: Some("KEYS".into()),
        dedup_window_ms: Some(60_000),
        ..TopicSettings::default()
    };
    topic(&server, "keyed", by_key).await;
    let client = server.client("c1").await;

    let first = client.send(order("orders", "7", "first")).await;
    assert_eq!(client.send(order("orders", "7", "again")).await, first, "the first one's offset");
    client.send(order("orders", "8", "other")).await;
    // Messages without the property are identified by their id.
    client.send(message("orders", "a")).await;
    client.send(message("orders", "b")).await;
    let mut bodies = Vec::new();
    while bodies.len() < 4 {
        bodies.extend(client.bodies(receive("orders", "g", 5_000)).await);
    }
    bodies.sort();
    assert_eq!(bodies, ["a", "b", "first", "other"]);
    assert_eq!(client.receive(receive("orders", "g", 200)).await.0.code(), Code::MessageNotFound);

    let keyed = |key: &str, body: &str| message_with("keyed", body, |system| system.keys = vec![key.into()]);
    for (key, text) in [("k1", "1"), ("k1", "2"), ("k2", "3")] {
        client.send(keyed(key, text)).await;
    }
    let mut bodies = Vec::new();
    while bodies.len() < 2 {
        bodies.extend(client.bodies(receive("keyed", "g", 5_000)).await);
    }
    bodies.sort();
    assert_eq!(bodies, ["1", "3"]);
}

#[tokio::test]
async fn a_wait_ends_with_its_topic_or_its_consumer_group() {
    for deletes_topic in [true, false] {
        let server = Server::start_for_long_polls(1).await;
        server.topic("t", TopicType::Mixed, 1).await;
        let client = Client { is_patient: false, ..server.client("c1").await };
        let delete = async {
            if deletes_topic {
                server.node.topics().delete("t", test_deadline()).await.expect("deleted");
            } else {
                server.node.topics().delete_group("g", test_deadline()).await.expect("deleted");
            }
        };
        assert!(received_across(&server, &client, delete).await.is_empty());
    }
}
