//! Half messages and delayed messages belong to the publishers of their topic, whatever an id or a handle says.

use broker::handles::waiting::{read_recall_handle, read_transaction_id, recall_handle, transaction_id};
use machine::AccessAction;
use machine::access::Role;
use machine::catalog::TopicType;
use machine::request::{Timer, Transaction};
use proto::v2::TransactionResolution::{self, Commit, Rollback};
use proto::v2::telemetry_command::Command;
use proto::v2::{Code, EndTransactionRequest, Message, MessageType, RecallMessageRequest, SendResultEntry};
use testkit::{BEFORE_TIMERS, test_deadline};
use tokio::time::timeout;

use super::support::{Guarded, only};
use crate::edge::sessions::{open, producer};
use crate::edge::support::*;

/// A server on which `shop` may publish to `demo`, and `rival` to `other`.
async fn scene() -> (Guarded, Client, Client) {
    let guarded = Guarded::start().await;
    for (user, topic, right) in [("shop", "demo", "topic:demo"), ("rival", "other", "topic:other")] {
        guarded.server.topic(topic, TopicType::Mixed, 1).await;
        guarded.user(user, Role::Normal, only(&[("publish", right)])).await;
    }
    let (shop, rival) = (guarded.client("shop").await, guarded.client("rival").await);
    (guarded, shop, rival)
}

fn half() -> Message {
    message_with("demo", "half", |system| system.message_type = MessageType::Transaction as i32)
}

async fn sent(client: &Client, message: Message) -> SendResultEntry {
    let mut answer = client.send_all(vec![message]).await;
    assert_eq!(answer.status, Some(ok()));
    answer.entries.remove(0)
}

async fn end(client: &Client, topic: &str, entry: &SendResultEntry, how: TransactionResolution) -> Code {
    let request = EndTransactionRequest {
        topic: Some(resource(topic)),
        message_id: entry.message_id.clone(),
        transaction_id: entry.transaction_id.clone(),
        resolution: how as i32,
        ..Default::default()
    };
    let answer = client.stub.clone().end_transaction(client.request(request)).await.expect("an answer");
    answer.into_inner().status.expect("a status").code()
}

async fn recall(client: &Client, topic: &str, handle: &str) -> Code {
    let request = RecallMessageRequest { topic: Some(resource(topic)), recall_handle: handle.to_owned() };
    let answer = client.stub.clone().recall_message(client.request(request)).await.expect("an answer");
    answer.into_inner().status.expect("a status").code()
}

#[tokio::test]
async fn another_topic_in_a_transaction_id_ends_nothing() {
    let (guarded, shop, rival) = scene().await;
    let topic = guarded.server.node.catalog().topics["other"].id;
    for (own, foreign) in [(Commit, Rollback), (Rollback, Commit)] {
        let message = half();
        let entry = sent(&shop, message.clone()).await;
        let transaction = read_transaction_id(&entry.transaction_id).expect("a transaction");
        let transaction_id = transaction_id(&Transaction { topic, ..transaction });
        let changed = SendResultEntry { transaction_id, ..entry.clone() };
        end(&rival, "other", &changed, foreign).await;
        // A message with the same id in its own topic does not help.
        sent(&rival, Message { topic: Some(resource("other")), ..message }).await;
        assert_eq!(end(&rival, "other", &changed, foreign).await, Code::InvalidTransactionId);
        for _ in 0..2 {
            assert_eq!(end(&shop, "demo", &entry, own).await, Code::Ok, "{own:?}");
        }
        assert_eq!(end(&shop, "demo", &entry, foreign).await, Code::InvalidTransactionId, "after {own:?}");
    }
}

#[tokio::test]
async fn a_commit_is_remembered_after_its_message_was_deleted() {
    let (guarded, shop, rival) = scene().await;
    let entry = sent(&shop, half()).await;
    assert_eq!(end(&shop, "demo", &entry, Commit).await, Code::Ok);
    let catalog = guarded.server.node.catalog();
    let purged = guarded.server.node.topics().purge(&catalog.topics["demo"], test_deadline()).await;
    assert_eq!(purged.expect("purged"), (1, 0));
    assert_eq!(end(&shop, "demo", &entry, Commit).await, Code::Ok);
    assert_eq!(end(&shop, "demo", &entry, Rollback).await, Code::InvalidTransactionId);

    let transaction = read_transaction_id(&entry.transaction_id).expect("a transaction");
    let transaction_id = transaction_id(&Transaction { topic: catalog.topics["other"].id, ..transaction });
    let changed = SendResultEntry { transaction_id, ..entry };
    assert_eq!(end(&rival, "other", &changed, Commit).await, Code::InvalidTransactionId);
}

#[tokio::test]
async fn another_topic_in_a_recall_handle_recalls_nothing() {
    let (guarded, shop, rival) = scene().await;
    let due = prost_types::Timestamp { seconds: raft::clock::now_ms() as i64 / 1_000 + 3_600, nanos: 0 };
    let entry =
        sent(&shop, message_with("demo", "later", |system| system.delivery_timestamp = Some(due))).await;
    let (timer, message_id) = read_recall_handle(&entry.recall_handle).expect("a handle");
    let topic = guarded.server.node.catalog().topics["other"].id;
    let changed = recall_handle(&Timer { topic, ..timer }, &message_id);
    assert_ne!(recall(&rival, "other", &changed).await, Code::Ok);
    for _ in 0..2 {
        assert_eq!(recall(&shop, "demo", &entry.recall_handle).await, Code::Ok);
    }
}

#[tokio::test]
async fn settings_bring_no_transaction_checks_once_their_right_is_taken() {
    let (guarded, mut shop, mut rival) = scene().await;
    guarded.user("rival", Role::Normal, only(&[("publish", "topic:demo")])).await;
    let mut first = open(&mut rival).await;
    first.filled(producer()).await;
    let resource = "topic:demo".parse().expect("a resource");
    guarded.change(AccessAction::DeleteRules { user: "rival".into(), resource, effect: None }).await;
    while timeout(BEFORE_TIMERS, first.back.message()).await.expect("in time").expect("a command").is_some() {
    }
    // The session still has the settings, and a stream without any needs no right.
    let _second = open(&mut rival).await;

    let mut own = open(&mut shop).await;
    own.filled(producer()).await;
    // Each is checked twice, with any producer of the topic.
    for _ in 0..6 {
        let mut orphan = half();
        orphan.system_properties.as_mut().expect("properties").orphaned_transaction_recovery_duration =
            Some(seconds(1));
        sent(&shop, orphan).await;
    }
    for _ in 0..12 {
        let command =
            timeout(BEFORE_TIMERS, own.back.message()).await.expect("all checks reach the publisher");
        let command = command.expect("the stream is open").and_then(|command| command.command);
        assert!(matches!(command, Some(Command::RecoverOrphanedTransactionCommand(_))), "{command:?}");
    }
}
