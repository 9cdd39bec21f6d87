//! The commit of a transaction meets the rules of a dedup property as a send does.

use std::time::Duration;

use machine::catalog::TopicType;
use machine::request::NewTopic;
use machine::settings::TopicSettings;
use proto::v2::TransactionResolution::Commit;
use proto::v2::{Code, Message};
use testkit::test_deadline;

use super::waiting::{delayed, end, half, now, sent};
use crate::edge::support::*;

fn keyed(mut message: Message) -> Message {
    message.system_properties.as_mut().unwrap().keys = vec!["k".into()];
    message
}

/// A short time to live or retention.
const LIFE_MS: u64 = 5_000;
const LONG_MS: u64 = 3_600_000;

async fn with_topic(settings: TopicSettings) -> Server {
    let server = Server::start().await;
    let settings = TopicSettings { dedup_property: Some("KEYS".into()), ..settings };
    let topic =
        NewTopic { name: "demo".into(), kind: TopicType::Mixed, queues: 1, if_not_exists: false, settings };
    server.node.topics().create(topic, test_deadline()).await.expect("the topic is created");
    server
}

fn time_to_live(ms: u64) -> TopicSettings {
    TopicSettings { ttl_ms: Some(ms), ..TopicSettings::default() }
}

async fn change(server: &Server, settings: TopicSettings) {
    server
        .node
        .topics()
        .update("demo", None, None, settings, test_deadline())
        .await
        .expect("the topic is changed");
}

/// Whether a commit stores its message, if an earlier message with its key is older than `LIFE_MS`. `meanwhile` runs while the
/// transaction is open, before that message is sent.
async fn is_stored(server: &Server, meanwhile: impl Future<Output = ()>) -> bool {
    let client = server.client("c1").await;
    let open = sent(&client, keyed(half("repeat"))).await;
    meanwhile.await;
    assert_eq!(client.send(keyed(message("demo", "first"))).await, 0);
    // Only the clock makes a message old.
    tokio::time::sleep(Duration::from_millis(LIFE_MS + 1_000)).await;
    assert_eq!(end(&client, &open, Commit).await, Code::Ok);
    client.send(message("demo", "other")).await == 2
}

#[tokio::test]
async fn a_commit_is_no_repeat_of_a_message_that_has_expired_under_a_new_time_to_live() {
    let server = with_topic(TopicSettings::default()).await;
    assert!(is_stored(&server, change(&server, time_to_live(LIFE_MS))).await);
}

#[tokio::test]
async fn a_commit_repeats_a_message_that_lives_under_a_new_retention() {
    let retention = |ms| TopicSettings { retention_ms: Some(ms), ..TopicSettings::default() };
    let server = with_topic(retention(LIFE_MS)).await;
    assert!(!is_stored(&server, change(&server, retention(LONG_MS))).await);
}

#[tokio::test]
async fn a_commit_repeats_a_message_that_was_sent_after_the_time_to_live_was_raised() {
    let server = with_topic(time_to_live(LIFE_MS)).await;
    change(&server, time_to_live(LONG_MS)).await;
    assert!(!is_stored(&server, async {}).await);
}

#[tokio::test]
async fn a_commit_is_no_repeat_of_an_expired_message_after_the_property_was_removed() {
    let server = with_topic(time_to_live(LIFE_MS)).await;
    let client = server.client("c1").await;
    assert_eq!(client.send(keyed(message("demo", "first"))).await, 0);
    // Only the clock makes a message old.
    tokio::time::sleep(Duration::from_millis(LIFE_MS + 1_000)).await;
    let open = sent(&client, keyed(half("repeat"))).await;
    change(&server, TopicSettings { dedup_property: Some(String::new()), ..TopicSettings::default() }).await;
    change(&server, time_to_live(LONG_MS)).await;
    assert_eq!(end(&client, &open, Commit).await, Code::Ok);
    assert_eq!(client.send(message("demo", "other")).await, 2, "the commit has stored nothing");
}

#[tokio::test]
async fn a_commit_repeats_a_delayed_message() {
    let server = with_topic(TopicSettings::default()).await;
    let client = server.client("c1").await;
    let open = sent(&client, keyed(half("repeat"))).await;
    client.send(keyed(delayed("demo", "first", now() + Duration::from_secs(3_600)))).await;
    for _ in 0..2 {
        assert_eq!(end(&client, &open, Commit).await, Code::Ok);
    }
    assert_eq!(sent(&client, message("demo", "other")).await.offset, 0, "the commit has stored its message");
}
