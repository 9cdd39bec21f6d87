//! Compacted topics: the newest value of each key stays.

use std::time::Duration;

use proto::admin::admin_client::AdminClient;
use proto::admin::{
    CreateTopicRequest, DescribeTopicRequest, GetByKeyRequest, QueueStatus, ResendMessageRequest,
    TopicSettings, TopicType, TraceMessageRequest, UpdateTopicRequest,
};
use proto::v2::Message;
use testkit::test_deadline;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::edge::rocketmq4::client::{Older, serve};
use crate::edge::support::*;

/// A node with the compacted topic `prices`. It has one queue.
async fn start() -> (Server, AdminClient<Channel>) {
    let server = Server::start().await;
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    admin.create_topic(prices("prices", |_| {})).await.expect("the topic is created");
    (server, admin)
}

fn prices(name: &str, change: impl FnOnce(&mut CreateTopicRequest)) -> CreateTopicRequest {
    let settings = TopicSettings { compact: Some(true), ..Default::default() };
    let mut request =
        CreateTopicRequest { name: name.into(), queues: 1, settings: Some(settings), ..Default::default() };
    change(&mut request);
    request
}

fn price(key: &str, price: &str) -> Message {
    message_with("prices", price, |system| system.keys = vec![key.into()])
}

/// The newest body of a key, and whether it deletes the key.
async fn newest(admin: &mut AdminClient<Channel>, key: &str) -> (Option<String>, bool) {
    let request = GetByKeyRequest { topic: "prices".into(), key: key.into() };
    let found = admin.get_by_key(request).await.expect("an answer").into_inner();
    let text = found.message.map(|message| String::from_utf8(message.body.to_vec()).expect("text"));
    (text, found.deleted)
}

async fn queue(admin: &mut AdminClient<Channel>) -> QueueStatus {
    let request = DescribeTopicRequest { name: "prices".into() };
    admin.describe_topic(request).await.expect("an answer").into_inner().queues.remove(0)
}

#[tokio::test]
async fn the_newest_value_of_a_key_stays_and_older_ones_go() {
    let (server, mut admin) = start().await;
    let client = server.client("c1").await;
    let first = price("USD", "7");
    let id = first.system_properties.as_ref().expect("system properties").message_id.clone();
    client.send(first).await;
    let (deadline, mut last) = (test_deadline(), 0);
    let queue = loop {
        last += 1;
        client.send(price("EUR", &last.to_string())).await;
        let queue = queue(&mut admin).await;
        if queue.messages.expect("a number of messages") < queue.next_offset {
            break queue;
        }
        assert!(Instant::now() < deadline, "compaction removes nothing: {queue:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!((queue.first_offset, queue.next_offset), (0, last + 1), "offsets never change");
    assert_eq!(newest(&mut admin, "USD").await, (Some("7".into()), false));
    assert_eq!(newest(&mut admin, "EUR").await, (Some(last.to_string()), false));

    let trace = TraceMessageRequest { id, topic: "prices".into(), place: None };
    let traced = admin.trace_message(trace).await.expect("an answer").into_inner().messages.remove(0);
    assert!(traced.index.is_some() && traced.original.is_none(), "it is no copy: {traced:?}");

    let read = client.bodies(receive("prices", "g", 5_000)).await;
    assert_eq!((read.first(), read.last()), (Some(&"7".to_owned()), Some(&last.to_string())), "{read:?}");
    assert!((read.len() as u64) < queue.next_offset, "{read:?}");
}

#[tokio::test]
async fn a_message_without_a_body_deletes_its_key() {
    let (server, mut admin) = start().await;
    let client = server.client("c1").await;
    assert_eq!(newest(&mut admin, "EUR").await, (None, false));
    client.send(price("EUR", "1")).await;
    client.send(price("USD", "2")).await;
    client.send(price("EUR", "")).await;
    assert_eq!(newest(&mut admin, "EUR").await, (Some(String::new()), true));
    let mut with_body = price("USD", "a client that cannot send an empty body");
    with_body.user_properties.insert("DELETE_KEY".into(), "true".into());
    client.send(with_body).await;
    assert!(newest(&mut admin, "USD").await.1);
    client.send(price("EUR", "3")).await;
    assert_eq!(newest(&mut admin, "EUR").await, (Some("3".into()), false));
}

#[tokio::test]
async fn clients_of_rocketmq_4_set_read_and_delete_keys() {
    let (server, mut admin) = start().await;
    let remoting = serve(&server).await;
    let mut older = Older::connect(remoting.broker, "older").await;
    older.sends("prices", "1", &[("KEYS", "EUR euro")]).await.ok();
    assert_eq!(newest(&mut admin, "EUR").await, (Some("1".into()), false));
    let refused = older.sends("prices", "2", &[]).await;
    assert!(refused.remark.contains("a message needs a key"), "{refused:?}");

    server.client("newer").await.send(price("EUR", "")).await;
    older.joins("g", "prices", "*").await.ok();
    let pulled = older.pulls("g", "prices", 0).await;
    assert_eq!(pulled.last().map(|last| (last.body.as_str(), last.offset)), Some(("", 1)));
    // Its producers refuse an empty body.
    older.sends("prices", "3", &[("KEYS", "EUR")]).await.ok();
    older.sends("prices", "-", &[("KEYS", "EUR"), ("DELETE_KEY", "true")]).await.ok();
    assert!(newest(&mut admin, "EUR").await.1);
}

#[tokio::test]
async fn what_does_not_go_together_is_refused() {
    let (server, mut admin) = start().await;
    let client = server.client("c1").await;
    let code = async |message| client.send_all(vec![message]).await.status.expect("a status").code;
    assert_eq!(code(message("prices", "without a key")).await, 40005);
    let ordered = prices("ordered", |request| request.r#type = TopicType::Fifo as i32);
    admin.create_topic(ordered).await.expect("the topic is created");
    let in_group = |group: &str| {
        message_with("ordered", "1", |system| {
            (system.keys, system.message_group) = (vec!["EUR".into()], Some(group.into()));
        })
    };
    assert_eq!(code(in_group("EUR")).await, 20000);
    assert_eq!(code(in_group("USD")).await, 40006);

    let is_refused = |refused: Result<(), Status>, why: &str| {
        let refused = refused.expect_err("refused");
        assert_eq!(
            (refused.code(), refused.message().contains(why)),
            (Code::InvalidArgument, true),
            "{refused}"
        );
    };
    let delayed = prices("delayed", |request| request.r#type = TopicType::Delay as i32);
    is_refused(admin.create_topic(delayed).await.map(drop), "its type must be normal or fifo");
    let short = prices("short", |request| {
        request.settings.as_mut().expect("settings").ttl_ms = Some(1_000);
    });
    is_refused(admin.create_topic(short).await.map(drop), "it has no time to live");
    server.topic("demo", machine::catalog::TopicType::Normal, 1).await;
    let later = TopicSettings { compact: Some(true), ..Default::default() };
    let later = UpdateTopicRequest { name: "demo".into(), settings: Some(later), ..Default::default() };
    is_refused(admin.update_topic(later).await.map(drop), "create a new topic");
    let wider = UpdateTopicRequest { name: "prices".into(), queues: Some(4), ..Default::default() };
    is_refused(admin.update_topic(wider).await.map(drop), "more queues would stay empty");
    let value = price("EUR", "1");
    let id = value.system_properties.as_ref().expect("system properties").message_id.clone();
    client.send(value).await;
    let again = ResendMessageRequest { id, topic: "prices".into(), place: None };
    is_refused(admin.resend_message(again).await.map(drop), "would replace the newest value");
    let request = GetByKeyRequest { topic: "demo".into(), key: "EUR".into() };
    is_refused(admin.get_by_key(request).await.map(drop), "topic demo is not compacted");
}
