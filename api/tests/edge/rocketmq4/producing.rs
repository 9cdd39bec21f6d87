//! Routes, and the forms of a send.

use std::collections::BTreeSet;
use std::time::Duration;

use machine::catalog::TopicType;
use machine::names::QueueKey;
use machine::request::{Publish, PublishOptions};
use serde_json::json;
use store::record::MessageRecord;
use testkit::test_deadline;
use tokio::time::Instant;

use super::client::*;
use crate::edge::operator::{Operator, keeping};
use crate::edge::support::*;

#[tokio::test]
async fn a_message_of_either_protocol_reaches_the_consumers_of_both() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let newer = server.client("newer").await;
    let mut older = Older::connect(remoting.broker, "older").await;
    let properties =
        [("UNIQ_KEY", "ID1"), ("KEYS", "k1 k2"), ("TAGS", "red"), ("colour", "blue"), ("WAIT", "true")];
    let answer = older.sends("orders", "one", &properties).await.ok();
    let place = (answer.field("queueId"), answer.field("queueOffset"), answer.field("transactionId"));
    assert_eq!(place, ("0", "0", "ID1"));
    let second = message_with("orders", "two", |system| {
        system.tag = Some("red".into());
        system.keys = vec!["k3".into()];
    });
    let second_id = system(&second).message_id.clone();
    assert_eq!(newer.send(second).await, 1);

    let (_, received) = newer.receive(receive("orders", "newer", 5_000)).await;
    let one = received.iter().find(|message| body(message) == "one").expect("the older producer's message");
    let is = system(one);
    assert_eq!((is.message_id.as_str(), is.tag.as_deref(), is.queue_offset), ("ID1", Some("red"), Some(0)));
    assert_eq!(is.keys, ["k1", "k2"]);
    assert_eq!((one.user_properties.len(), one.user_properties["colour"].as_str()), (1, "blue"));

    older.joins("older", "orders", "red").await.ok();
    let pulled = older.pulls("older", "orders", 0).await;
    assert_eq!(pulled.len(), 2);
    let (one, two) = (&pulled[0], &pulled[1]);
    assert_eq!((one.body.as_str(), one.topic.as_str(), one.queue, one.offset), ("one", "orders", 0, 0));
    assert_eq!((one.flag, one.born_ms, one.failed_attempts), (7, 1_700_000_000_123, 0));
    for (name, value) in &properties[..4] {
        assert_eq!(one.property(name), *value, "{name}");
    }
    assert!(answer.field("msgId").ends_with(&format!("{:016X}", one.number)));
    assert_eq!((two.body.as_str(), two.offset), ("two", 1));
    assert_eq!((two.property("UNIQ_KEY"), two.property("KEYS")), (second_id.as_str(), "k3"));
}

#[tokio::test]
async fn the_first_message_creates_its_topic() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut names = Older::connect(remoting.name_server, "p").await;
    let missing = names.call(code::ROUTE, &[("topic", "fresh")], b"").await;
    assert_eq!((missing.code, missing.remark.as_str()), (17, "topic fresh does not exist"));
    let route = names.call(code::ROUTE, &[("topic", "TBW102")], b"").await.ok().json();
    let address = remoting.broker.to_string();
    let broker = json!([{"brokerAddrs": {"0": address}, "brokerName": "test", "cluster": "test"}]);
    assert_eq!((&route["brokerDatas"], &route["queueDatas"][0]["writeQueueNums"]), (&broker, &json!(8)));

    let mut producer = Older::connect(remoting.broker, "p").await;
    producer.sends("fresh", "one", &[]).await.ok();
    let route = names.call(code::ROUTE, &[("topic", "fresh")], b"").await.ok().json();
    let queue = json!([{"brokerName": "test", "perm": 6, "readQueueNums": 4, "topicSysFlag": 0, "writeQueueNums": 4}]);
    assert_eq!(route["queueDatas"], queue);
}

#[tokio::test]
async fn every_form_of_a_send_stores_its_messages() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    let fields = [
        ("producerGroup", "p"),
        ("topic", "orders"),
        ("defaultTopic", "TBW102"),
        ("defaultTopicQueueNums", "4"),
        ("queueId", "0"),
        ("sysFlag", "0"),
        ("bornTimestamp", "1700000000123"),
        ("flag", "0"),
        ("properties", "TAGS\u{1}red\u{2}"),
    ];
    client.call(code::SEND, &fields, b"plain").await.ok();
    client.tell(code::SEND, &fields, b"one-way").await;
    for answer in client.asks_in_pieces(code::SEND, &fields, b"in pieces").await {
        answer.ok();
    }
    let short = [("a", "p"), ("b", "orders"), ("e", "0"), ("f", "0"), ("g", "1"), ("h", "0"), ("m", "true")];
    let batch = [entry("first", "ID1"), entry("second", "ID2")].concat();
    let answer = client.call(code::SEND_BATCH, &short, &batch).await.ok();
    assert_eq!(answer.field("transactionId"), "ID1,ID2");
    assert_eq!(answer.field("msgId").split(',').count(), 2);

    client.joins("g", "orders", "*").await.ok();
    let mut bodies = BTreeSet::new();
    let mut next = 0;
    while bodies.len() < 5 {
        for message in client.pulls("g", "orders", next).await {
            next = message.offset + 1;
            bodies.insert(message.body);
        }
    }
    let expected = ["first", "in pieces", "one-way", "plain", "second"];
    assert_eq!((next, bodies), (6, expected.map(str::to_owned).into()));
}

#[tokio::test]
async fn sends_and_a_read_that_waits_share_a_connection() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    for topic in ["busy", "quiet"] {
        server.topic(topic, TopicType::Mixed, 1).await;
    }
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "quiet", "*").await.ok();
    let waiting = client.asks_for("g", "quiet", 0).await;
    let fields = [("a", "p"), ("b", "busy"), ("e", "0"), ("f", "0"), ("g", "1"), ("h", "0")];
    let mut sent = Vec::new();
    for size in [1, 100, 100_000].repeat(20) {
        sent.push(client.ask(code::SEND_SHORT, &fields, &vec![b'x'; size]).await);
    }
    for answer in sent {
        client.answer(answer).await.ok();
    }
    client.sends("quiet", "wakes it", &[]).await.ok();
    assert_eq!(messages(client.answer(waiting).await.ok().body)[0].body, "wakes it");
}

#[tokio::test]
async fn a_producer_may_leave_right_after_its_last_send() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut producer = Older::connect(remoting.broker, "p").await;
    let fields = [("a", "p"), ("b", "orders"), ("e", "0"), ("f", "0"), ("g", "1"), ("h", "0")];
    for _ in 0..20 {
        producer.tell(code::SEND_SHORT, &fields, b"last").await;
    }
    drop(producer);
    let mut consumer = Older::connect(remoting.broker, "c").await;
    consumer.joins("g", "orders", "*").await.ok();
    let mut next = 0;
    while next < 20 {
        next += consumer.pulls("g", "orders", next).await.len() as u64;
    }
}

/// A message within a batch.
fn entry(body: &str, id: &str) -> Vec<u8> {
    let properties = packed(&[("UNIQ_KEY", id)]);
    let length = 22 + body.len() + properties.len();
    [
        &(length as u32).to_be_bytes()[..],
        &[0; 12],
        &(body.len() as u32).to_be_bytes(),
        body.as_bytes(),
        &(properties.len() as u16).to_be_bytes(),
        properties.as_bytes(),
    ]
    .concat()
}

#[tokio::test]
async fn what_cannot_be_served_gets_a_clear_error() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    let refused = client.call(999, &[], b"").await;
    assert_eq!(refused.code, 3);
    assert!(refused.remark.starts_with("LedgerMQ does not serve the request code 999 of RocketMQ 4"));
    let refused = client.call(25, &[], b"").await.remark;
    assert!(refused.contains("updateBrokerConfig") && refused.contains("configuration file"), "{refused}");
    let refused = client.call(code::SEND_SHORT, &[("a", "p")], b"x").await;
    assert_eq!((refused.code, refused.remark.as_str()), (29, "the request has no field e"));
    // It must not be repeated on another broker, as other errors are.
    let refused = client.sends("orders", "x", &[("DELAY", "soon")]).await;
    assert_eq!(refused.code, 13, "{}", refused.remark);
}

#[tokio::test]
async fn a_delayed_message_comes_when_it_is_due() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    let sent = Instant::now();
    // The first level is 1 s.
    client.sends("orders", "later", &[("DELAY", "1")]).await.ok();
    let pulled = client.pulls("g", "orders", 0).await;
    assert_eq!(pulled[0].body, "later");
    assert!(sent.elapsed() > Duration::from_millis(900), "{:?}", sent.elapsed());
}

#[tokio::test]
async fn a_producer_ends_its_transactions_also_after_a_check() {
    let server = Server::start_with_endless_checks().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    let half = |id: &'static str| [("TRAN_MSG", "true"), ("PGROUP", "p"), ("UNIQ_KEY", id)];
    for (id, end) in [("dropped", "12"), ("kept", "8")] {
        let sent = client.sends("orders", id, &half(id)).await.ok();
        // The client takes the number from the end of the message id.
        let number = u64::from_str_radix(&sent.field("msgId")[16..], 16).expect("a number").to_string();
        let fields = [
            ("producerGroup", "p"),
            ("tranStateTableOffset", sent.field("queueOffset")),
            ("commitLogOffset", number.as_str()),
            ("commitOrRollback", end),
            ("msgId", id),
        ];
        client.tell(code::END_TRANSACTION, &fields, b"").await;
    }
    client.joins("g", "orders", "*").await.ok();
    let pulled = client.pulls("g", "orders", 0).await;
    assert_eq!(pulled.iter().map(|message| message.body.as_str()).collect::<Vec<_>>(), ["kept"]);

    let forgotten = [&half("forgotten")[..], &[("CHECK_IMMUNITY_TIME_IN_SECONDS", "1")]].concat();
    client.sends("orders", "forgotten", &forgotten).await.ok();
    let check = client.asked(code::CHECK).await;
    let asked = messages(check.body.clone());
    assert_eq!((asked[0].body.as_str(), asked[0].property("PGROUP")), ("forgotten", "p"));
    let fields = [
        ("producerGroup", "p"),
        ("tranStateTableOffset", check.field("tranStateTableOffset")),
        ("commitLogOffset", check.field("commitLogOffset")),
        ("commitOrRollback", "8"),
        ("fromTransactionCheck", "true"),
        ("msgId", check.field("msgId")),
    ];
    client.tell(code::END_TRANSACTION, &fields, b"").await;
    assert_eq!(client.pulls("g", "orders", 1).await[0].body, "forgotten");

    // A producer of another group forwards a committed message with all its properties.
    let received = ["TRAN_MSG", "DUP_INFO"].map(|name| (name, pulled[0].property(name)));
    assert_eq!(received[0].1, "true");
    client.sends("orders", "forwarded", &[received[0], received[1], ("PGROUP", "first")]).await.ok();
    assert_eq!(client.pulls("g", "orders", 2).await[0].body, "forwarded");
}

#[tokio::test]
async fn an_absent_producer_group_does_not_stop_the_checks_of_another() {
    let server = Server::start_with_endless_checks().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    // This send makes the client a member of its producer group.
    let late = [("TRAN_MSG", "true"), ("PGROUP", "p"), ("CHECK_IMMUNITY_TIME_IN_SECONDS", "3600")];
    client.sends("orders", "late", &late).await.ok();

    // The checks of one batch are due together.
    let topic = server.node.catalog().topics.get("orders").cloned().expect("the topic exists");
    let half = |dedup: u128, group: &str| {
        let record = MessageRecord {
            topic: "orders".into(),
            message_id: format!("of-{group}"),
            properties: vec![("PGROUP".into(), group.into())],
            half: true,
            ..MessageRecord::default()
        };
        Publish {
            queue: QueueKey { topic: topic.id, number: 0 },
            group: topic.queues[0],
            dedup,
            tag_hash: 0,
            order_hash: 0,
            options: PublishOptions { check_after_ms: Some(1), ..PublishOptions::default() },
            record: record.encode(),
        }
    };
    let halves = vec![half(1, "absent"), half(2, "p")];
    for stored in server.node.messages().publish_to(halves, test_deadline()).await {
        stored.expect("committed");
    }
    assert_eq!(client.asked(code::CHECK).await.field("msgId"), "of-p");
}

#[tokio::test]
async fn a_time_that_has_passed_still_replaces_a_timer_and_fits_a_topic_for_delays() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    let (key, passed) = (("LEDGERMQ_TIMER_KEY", "k"), ("TIMER_DELIVER_MS", "1700000000000"));
    server.topic("mixed", TopicType::Mixed, 1).await;
    client.sends("mixed", "old", &[key, ("TIMER_DELAY_SEC", "3600")]).await.ok();
    client.sends("mixed", "new", &[key, passed]).await.ok();
    assert_eq!(operator.consume("mixed", "g", 1).await, ["new"]);
    assert!(operator.timer_keys("mixed").await.is_empty());
    // No timer can have this key, so the message needs no due time.
    client.sends("mixed", "long", &[(key.0, &"k".repeat(257)), passed]).await.ok();
    assert_eq!(operator.consume("mixed", "g", 1).await, ["long"]);
    client.sends("mixed", "copied", &[key, passed, ("INNER_MULTI_DISPATCH", "%LMQ%a")]).await.ok();
    assert_eq!(operator.consume("%LMQ%a", "g", 1).await, ["copied"]);
    client.sends("mixed", "ordered", &[key, passed, ("__SHARDINGKEY", "a")]).await.ok();
    let (_, messages) = operator.client.receive(receive("mixed", "g", 10_000)).await;
    let mut systems = messages.iter().filter_map(|message| message.system_properties.as_ref());
    assert!(systems.any(|system| system.message_group() == "a"), "{messages:?}");

    for (topic, kind) in [("delays", TopicType::Delay), ("plain", TopicType::Normal)] {
        server.topic(topic, kind, 1).await;
        client.sends(topic, "late", &[passed]).await.ok();
        assert_eq!(operator.consume(topic, "g", 1).await, ["late"]);
    }
}

#[tokio::test]
async fn the_error_of_a_batch_counts_the_messages_that_are_stored() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, proto::admin::TopicSettings { max_backlog: Some(3), ..keeping() }).await;
    let entry = [&[0; 16][..], &1u32.to_be_bytes(), b"x", &[0, 0]].concat();
    let fields = [("a", "p"), ("b", "jobs"), ("e", "0"), ("f", "0"), ("g", "0"), ("h", "0"), ("m", "1")];
    let refused = client.call(code::SEND_SHORT, &fields, &entry.repeat(5)).await;
    assert!(refused.remark.starts_with("3 messages of the batch are stored"), "{refused:?}");
    assert_eq!(operator.stored("jobs").await, 3);
}
