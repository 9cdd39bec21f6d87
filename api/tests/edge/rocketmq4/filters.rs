//! The filters in heartbeats, and their effect on pulls and pops.

use std::time::{Duration, Instant};

use machine::catalog::TopicType;
use proto::admin::TopicSettings;
use serde_json::json;

use super::client::*;
use crate::edge::operator::{Operator, keeping};
use crate::edge::support::Server;

/// Sends a heartbeat with a subscription to `orders`.
async fn subscribes(client: &mut Older, group: &str, model: &str, tags: &str, version: i64) {
    let subscription = json!({"topic": "orders", "subString": tags, "subVersion": version});
    let consumer = json!({"groupName": group, "messageModel": model, "subscriptionDataSet": [subscription]});
    let heartbeat = json!({"clientID": client.id, "consumerDataSet": [consumer]});
    client.call(code::HEARTBEAT, &[], heartbeat.to_string().as_bytes()).await.ok();
}

async fn bodies(client: &mut Older, group: &str) -> Vec<String> {
    client.pulls(group, "orders", 0).await.into_iter().map(|message| message.body).collect()
}

#[tokio::test]
async fn a_pull_has_the_filter_of_its_client_or_else_of_a_current_member() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut one = Older::connect(remoting.broker, "one").await;
    let mut two = Older::connect(remoting.broker, "two").await;
    let mut silent = Older::connect(remoting.broker, "silent").await;
    for tag in ["a", "b"] {
        one.sends("orders", tag, &[("TAGS", tag)]).await.ok();
    }
    for (group, model) in [("shared", "CLUSTERING"), ("each", "BROADCASTING")] {
        subscribes(&mut one, group, model, "a", 1).await;
        subscribes(&mut two, group, model, "b", 2).await;
        assert_eq!(bodies(&mut one, group).await, ["a"], "{model}");
        assert_eq!(bodies(&mut two, group).await, ["b"], "{model}");
    }
    assert_eq!(bodies(&mut silent, "each").await, ["a", "b"], "the client compares the tags itself");
    assert_eq!(bodies(&mut silent, "shared").await, ["b"]);
    two.call(code::UNREGISTER, &[("clientID", "two"), ("consumerGroup", "shared")], b"").await.ok();
    assert_eq!(bodies(&mut silent, "shared").await, ["a"]);
}

#[tokio::test]
async fn a_pull_skips_nothing_that_the_sql_filter_of_a_member_matches() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut old = Older::connect(remoting.broker, "old").await;
    let mut new = Older::connect(remoting.broker, "new").await;
    // The old client has raised its version, because the new one has joined.
    for (client, sql, version) in [(&mut new, "TAGS IN ('a', 'b')", 2), (&mut old, "TAGS = 'a'", 3)] {
        let subscription =
            json!({"topic": "orders", "subString": sql, "expressionType": "SQL92", "subVersion": version});
        let consumer =
            json!({"groupName": "g", "messageModel": "CLUSTERING", "subscriptionDataSet": [subscription]});
        let heartbeat = json!({"clientID": client.id, "consumerDataSet": [consumer]});
        client.call(code::HEARTBEAT, &[], heartbeat.to_string().as_bytes()).await.ok();
    }
    for tag in ["c", "b", "a"] {
        new.sends("orders", tag, &[("TAGS", tag)]).await.ok();
    }
    let fields = [
        ("consumerGroup", "g"),
        ("topic", "orders"),
        ("queueId", "0"),
        ("queueOffset", "0"),
        ("maxMsgNums", "32"),
        ("sysFlag", "0"),
        ("commitOffset", "0"),
        ("suspendTimeoutMillis", "0"),
        ("subVersion", "2"),
        ("expressionType", "SQL92"),
    ];
    for client in [&mut new, &mut old] {
        let pulled = messages(client.call(code::PULL, &fields, b"").await.ok().body);
        assert_eq!(pulled.into_iter().map(|message| message.body).collect::<Vec<_>>(), ["b", "a"]);
    }
}

#[tokio::test]
async fn a_waiting_pull_skips_nothing_by_a_replaced_filter() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 1).await;
    subscribes(&mut client, "g", "CLUSTERING", "a", 1).await;
    let waiting = client.asks_for("g", "orders", 0).await;
    // A write to the log gives the pull the time to read its filter.
    server.topic("other", TopicType::Mixed, 1).await;
    subscribes(&mut client, "g", "CLUSTERING", "a || b", 2).await;
    for tag in ["b", "a"] {
        client.sends("orders", tag, &[("TAGS", tag)]).await.ok();
    }
    let answer = client.answer(waiting).await;
    if answer.code == 0 {
        // A pull that started late has the new filter.
        assert_eq!(messages(answer.body)[0].body, "b");
    } else {
        assert_eq!((answer.code, answer.field("nextBeginOffset")), (20, "0"));
    }
    assert_eq!(bodies(&mut client, "g").await, ["b", "a"]);
}

#[tokio::test]
async fn a_waiting_pop_ends_when_its_filter_is_replaced() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 1).await;
    subscribes(&mut client, "g", "CLUSTERING", "a", 1).await;
    let fields = [
        ("consumerGroup", "g"),
        ("topic", "orders"),
        ("queueId", "-1"),
        ("maxMsgNums", "32"),
        ("invisibleTime", "30000"),
        ("pollTime", "20000"),
        ("exp", "a"),
    ];
    let waiting = client.ask(code::POP, &fields, b"").await;
    // The requests of a connection start in their order, and this runtime has one thread.
    client.call(code::END, &[("topic", "orders"), ("queueId", "0")], b"").await.ok();
    subscribes(&mut client, "g", "CLUSTERING", "a || b", 2).await;
    for tag in ["b", "a"] {
        client.sends("orders", tag, &[("TAGS", tag)]).await.ok();
    }
    assert_eq!(client.answer(waiting).await.code, 210);
    let popped = messages(client.pops("g", "orders", "30000", "10000").await.ok().body);
    assert_eq!(popped[0].body, "b");
}

#[tokio::test]
async fn a_waiting_pull_skips_nothing_by_its_own_filter_once_that_is_replaced() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 1).await;
    subscribes(&mut client, "g", "CLUSTERING", "a", 1).await;
    let fields = [
        ("consumerGroup", "g"),
        ("topic", "orders"),
        ("queueId", "0"),
        ("queueOffset", "0"),
        ("maxMsgNums", "32"),
        ("sysFlag", "6"),
        ("commitOffset", "0"),
        ("suspendTimeoutMillis", "20000"),
        ("subscription", "a"),
    ];
    let waiting = client.ask(code::PULL, &fields, b"").await;
    // The requests of a connection start in their order, and this runtime has one thread.
    client.call(code::END, &[("topic", "orders"), ("queueId", "0")], b"").await.ok();
    subscribes(&mut client, "g", "CLUSTERING", "a || b", 2).await;
    for tag in ["b", "a"] {
        client.sends("orders", tag, &[("TAGS", tag)]).await.ok();
    }
    let answer = client.answer(waiting).await;
    assert_eq!((answer.code, answer.field("nextBeginOffset")), (20, "0"));
    let later = client.call(code::PULL, &fields, b"").await.ok();
    assert_eq!(messages(later.body)[0].body, "a", "a later request chooses its filter");
}

#[tokio::test]
async fn a_waiting_pull_reports_skipped_messages_that_would_fill_the_backlog() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    Operator::at(server.address)
        .topic("orders", 1, TopicSettings { max_backlog: Some(2), ..keeping() })
        .await;
    let mut producer = Older::connect(remoting.broker, "producer").await;
    let mut consumer = Older::connect(remoting.broker, "consumer").await;
    subscribes(&mut consumer, "g", "CLUSTERING", "wanted", 1).await;
    for (offset, tag) in ["other", "other", "other", "wanted"].into_iter().enumerate() {
        let (from, next) = (offset.to_string(), (offset + 1).to_string());
        let queue = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
        let wait =
            [("maxMsgNums", "32"), ("sysFlag", "2"), ("suspendTimeoutMillis", "60000"), ("subVersion", "1")];
        let place = [("queueOffset", from.as_str()), ("commitOffset", "0"), ("expressionType", "TAG")];
        let began = Instant::now();
        let asked = consumer.ask(code::PULL, &[&queue[..], &wait, &place].concat(), b"").await;
        producer.sends("orders", tag, &[("TAGS", tag)]).await.ok();
        let answer = consumer.answer(asked).await;
        assert!(began.elapsed() < Duration::from_secs(20), "the pull has waited to its end");
        assert_eq!(answer.field("nextBeginOffset"), next);
        assert_eq!(messages(answer.body).len(), usize::from(tag == "wanted"));
        consumer
            .call(code::COMMIT, &[&queue[..], &[("commitOffset", next.as_str())]].concat(), b"")
            .await
            .ok();
    }
}
