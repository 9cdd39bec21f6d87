//! Names that a client chooses give it nothing of another user: producer groups, consumer groups, client ids, numbers of messages.

use std::sync::Arc;

use broker::access::authorizer::AccessControl;
use credentials::secrets_key::SecretsKey;
use machine::AccessAction;
use machine::access::Role;
use machine::catalog::TopicType;
use machine::hash::hash64;
use machine::request::{MessageLocation, Publish, PublishOptions};
use proto::v2::settings::PubSub;
use proto::v2::{ClientType, Resource, Settings, Subscription, SubscriptionEntry};
use remoting::Remoting;
use serde_json::{Value, json};
use store::record::MessageRecord;
use testkit::{PATIENCE, test_deadline};

use super::client::*;
use crate::edge::access::support::{Guarded, KEY, Right, SECRET, only};
use crate::edge::support::*;

const NO_PERMISSION: i64 = 16;
const TRACES: &str = "RMQ_SYS_TRACE_TOPIC";
const CONSUME_DIRECTLY: i32 = 309;
const VIEW: i32 = 33;
const COMMIT: &str = "8";
const ROLLBACK: &str = "12";

const SHOP: &[Right] =
    &[("publish", "topic:orders"), ("subscribe", "topic:orders"), ("subscribe", "group:g")];
const GUEST: &[Right] = &[("publish", "topic:news"), ("subscribe", "topic:news"), ("subscribe", "group:g")];

/// Users `shop` and `twin` have the topic `orders`, `guest` has the topic `news`. All share the consumer group `g`.
async fn prepare(guarded: &Guarded) {
    for topic in ["orders", "news"] {
        guarded.server.topic(topic, TopicType::Mixed, 1).await;
    }
    guarded.group("g").await;
    for (user, rights) in [("shop", SHOP), ("twin", SHOP), ("guest", GUEST)] {
        guarded.user(user, Role::Normal, only(rights)).await;
    }
}

async fn scene() -> (Guarded, Remoting) {
    let guarded = Guarded::start().await;
    // Consumer groups that are older than the broker have no list of clients in its first seconds.
    let remoting = serve(&guarded.server).await;
    prepare(&guarded).await;
    (guarded, remoting)
}

/// The same on two nodes of a cluster.
async fn scene_of_two() -> (Vec<Guarded>, [Remoting; 2]) {
    let control = AccessControl::On(Arc::new(SecretsKey::of_bytes(&KEY)));
    let servers = Server::cluster_with(2, |options| options.access = control.clone()).await;
    let both = [serve(&servers[0]).await, serve(&servers[1]).await];
    let nodes = futures::future::join_all(servers.into_iter().map(Guarded::of)).await;
    prepare(&nodes[0]).await;
    let version = nodes[0].server.node.catalog().version;
    let mut other = nodes[1].server.node.catalog_changes();
    let caught_up = other.wait_for(|catalog| catalog.version >= version);
    drop(tokio::time::timeout(PATIENCE, caught_up).await.expect("in time").expect("the node runs"));
    (nodes, both)
}

/// Ends a transaction. `numbers`: the number of its message, and the upper half of its id.
async fn end(client: &mut Older, id: &str, numbers: (&str, &str), how: &str) -> Frame {
    let fields = [
        ("commitLogOffset", numbers.0),
        ("tranStateTableOffset", numbers.1),
        ("commitOrRollback", how),
        ("msgId", id),
    ];
    client.call(code::END_TRANSACTION, &fields, b"").await
}

async fn members(client: &mut Older) -> Value {
    client.call(code::MEMBERS, &[("consumerGroup", "g")], b"").await.ok().json()["consumerIdList"].take()
}

#[tokio::test]
async fn only_publishers_of_its_topic_are_asked_about_a_transaction() {
    let (guarded, remoting) = scene().await;
    let heartbeat = json!({"clientID": "c", "producerDataSet": [{"groupName": "p"}]}).to_string();
    let mut others = Vec::new();
    for user in ["nobody", "guest", "twin"] {
        let mut other = Older::connect_as(remoting.broker, "c", user).await;
        other.call(code::HEARTBEAT, &[], heartbeat.as_bytes()).await.ok();
        others.push(other);
    }
    // A right ends when it is taken, not with the next heartbeat.
    guarded.user("twin", Role::Normal, Vec::new()).await;
    let mut shop = Older::connect_as(remoting.broker, "shop", "shop").await;
    let half = [("TRAN_MSG", "true"), ("PGROUP", "p"), ("CHECK_IMMUNITY_TIME_IN_SECONDS", "1")];
    // Each is checked twice, with any producer of the group.
    for _ in 0..4 {
        shop.sends("orders", "private", &half).await.ok();
    }
    for _ in 0..8 {
        shop.asked(code::CHECK).await;
    }
    for mut other in others {
        assert!(!other.was_asked(code::CHECK).await);
    }
}

#[tokio::test]
async fn another_secret_ends_what_the_old_one_began() {
    let (guarded, remoting) = scene().await;
    let sealed = |user: &str, secret: &str| {
        SecretsKey::of_bytes(&KEY).seal(user, secret.as_bytes()).expect("random bytes")
    };
    let update = |user: &str, secret: &str| AccessAction::UpdateUser {
        name: user.into(),
        secret: sealed(user, secret),
        role: None,
        enabled: None,
    };
    let mut shop = Older::connect_as(remoting.broker, "shop", "shop").await;
    let mut twin = Older::connect_as(remoting.broker, "twin", "twin").await;
    shop.joins("g", "orders", "*").await.ok();
    twin.joins("g", "orders", "*").await.ok();
    let waiting = twin.asks_for("g", "orders", 0).await;
    shop.asks_for("g", "orders", 0).await;
    // The last user of a connection is not its only one.
    shop.call_as(("guest", SECRET), code::ROUTE, &[("topic", "news")], "").await.ok();

    guarded.change(update("twin", SECRET)).await;
    guarded.change(update("shop", "another-long-secret")).await;
    shop.until_closed().await;
    assert_eq!(members(&mut twin).await, json!(["twin"]));
    twin.sends("orders", "later", &[]).await.ok();
    assert_eq!(messages(twin.answer(waiting).await.ok().body)[0].body, "later", "its secret is the same");

    guarded.change(AccessAction::DeleteUser { name: "twin".into() }).await;
    assert_eq!(twin.sends("orders", "deleted", &[]).await.code, NO_PERMISSION);
    let (name, secret) = ("twin".to_owned(), sealed("twin", "another-long-secret"));
    guarded.change(AccessAction::CreateUser { name, secret, role: Role::Normal, first: false }).await;
    twin.until_closed().await;
}

#[tokio::test]
async fn the_numbers_of_a_transaction_do_not_replace_the_right_to_publish() {
    let (_guarded, remoting) = scene().await;
    let mut shop = Older::connect_as(remoting.broker, "shop", "shop").await;
    let half = [("TRAN_MSG", "true"), ("PGROUP", "p"), ("UNIQ_KEY", "ID")];
    let sent = shop.sends("orders", "paid", &half).await.ok();
    let number = number_in(sent.field("msgId"));
    let numbers = (number.as_str(), sent.field("queueOffset"));
    let mut guest = Older::connect_as(remoting.broker, "guest", "guest").await;
    let refused = end(&mut guest, "ID", numbers, ROLLBACK).await;
    assert!(refused.code == NO_PERMISSION && !refused.remark.contains("orders"), "{refused:?}");
    for _ in 0..2 {
        end(&mut shop, "ID", numbers, COMMIT).await.ok();
    }
    assert_eq!(shop.pulls("g", "orders", 0).await[0].body, "paid");
}

#[tokio::test]
async fn a_transaction_of_an_older_node_needs_the_same_right() {
    let (guarded, remoting) = scene().await;
    let node = &guarded.server.node;
    let topic = node.catalog().topics["orders"].clone();
    // Version 0.2.0 has only random bits in the upper half.
    let upper: u64 = 0x5a5a_5a5a_5a5a_5a5a;
    let record = MessageRecord {
        topic: "orders".into(),
        message_id: "ID".into(),
        half: true,
        body: "paid".into(),
        ..MessageRecord::default()
    };
    let mut half = [Publish {
        queue: machine::names::QueueKey { topic: topic.id, number: 0 },
        group: topic.queues[0],
        dedup: (u128::from(upper) << 64) | u128::from(hash64(b"ID")),
        tag_hash: 0,
        order_hash: 0,
        options: PublishOptions { check_after_ms: Some(3_600_000), ..PublishOptions::default() },
        record: record.encode(),
    }];
    let stored = node.messages().publish(&topic, &mut half, test_deadline()).await.remove(0);
    let MessageLocation::Waiting(position) = stored.expect("it is stored").place else { panic!("it waits") };
    let (number, upper) = (((1 << 62) | position).to_string(), upper.to_string());
    let mut guest = Older::connect_as(remoting.broker, "guest", "guest").await;
    assert_eq!(end(&mut guest, "ID", (&number, &upper), ROLLBACK).await.code, NO_PERMISSION);
    let mut shop = Older::connect_as(remoting.broker, "shop", "shop").await;
    end(&mut shop, "ID", (&number, &upper), COMMIT).await.ok();
    assert_eq!(shop.pulls("g", "orders", 0).await[0].body, "paid");
}

#[tokio::test]
async fn message_traces_need_a_right_on_their_topic() {
    let (guarded, remoting) = scene().await;
    let exists = || guarded.server.node.catalog().topics.contains_key(TRACES);
    let mut guest = Older::connect_as(remoting.broker, "guest", "guest").await;
    guest.call(code::ROUTE, &[("topic", TRACES)], b"").await.ok();
    assert!(!exists(), "a route without a right creates nothing");
    guarded.user("traced", Role::Normal, only(&[("publish", "topic:RMQ_SYS_TRACE_TOPIC")])).await;
    let mut traced = Older::connect_as(remoting.broker, "traced", "traced").await;
    traced.call(code::ROUTE, &[("topic", TRACES)], b"").await.ok();
    traced.sends(TRACES, "Pub", &[]).await.ok();
    assert_eq!(guest.sends(TRACES, "Pub", &[]).await.code, NO_PERMISSION);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_without_a_right_on_a_topic_changes_neither_its_filter_nor_its_shares() {
    let (_nodes, [one, two]) = scene_of_two().await;
    let mut guests = Vec::new();
    for (address, id) in [(one.broker, "near"), (two.broker, "far")] {
        let mut guest = Older::connect_as(address, id, "guest").await;
        assert_eq!(guest.joins("g", "orders", "other").await.code, NO_PERMISSION);
        guest.joins("g", "news", "*").await.ok();
        guests.push(guest);
    }
    // A client that reads without a heartbeat makes the others wait for it.
    let mut silent = Older::connect_as(one.broker, "silent", "guest").await;
    silent.sends("news", "x", &[]).await.ok();
    silent.pulls("g", "news", 0).await;

    let mut shop = Older::connect_as(one.broker, "shop", "shop").await;
    let mut twin = Older::connect_as(two.broker, "twin", "twin").await;
    shop.joins("g", "orders", "paid").await.ok();
    twin.joins("g", "orders", "paid").await.ok();
    for tag in ["other", "paid"] {
        shop.sends("orders", tag, &[("TAGS", tag)]).await.ok();
    }
    let pulled = shop.pulls("g", "orders", 0).await;
    assert_eq!(pulled.iter().map(|message| message.body.as_str()).collect::<Vec<_>>(), ["paid"]);
    assert_eq!(members(&mut shop).await, json!(["shop", "twin"]));
}

#[tokio::test]
async fn a_filter_ends_with_the_rights_of_its_user() {
    let (guarded, remoting) = scene().await;
    let mut twin = Older::connect_as(remoting.broker, "twin", "twin").await;
    let mut shop = Older::connect_as(remoting.broker, "shop", "shop").await;
    twin.joins("g", "orders", "other").await.ok();
    for tag in ["other", "paid"] {
        shop.sends("orders", tag, &[("TAGS", tag)]).await.ok();
    }
    assert_eq!(shop.pulls("g", "orders", 0).await.len(), 1, "the group's filter, before its own heartbeat");
    guarded.disable("twin").await;
    assert_eq!(shop.pulls("g", "orders", 0).await.len(), 2, "the client compares the tags itself");
    shop.joins("g", "orders", "paid").await.ok();
    let pulled = shop.pulls("g", "orders", 0).await;
    assert_eq!(pulled.iter().map(|message| message.body.as_str()).collect::<Vec<_>>(), ["paid"]);
}

#[tokio::test]
async fn a_client_of_a_disabled_user_does_not_keep_out_the_other_protocol() {
    let (guarded, remoting) = scene().await;
    let mut older = Older::connect_as(remoting.broker, "older", "shop").await;
    older.joins("g", "orders", "*").await.ok();
    let mut newer = guarded.client("twin").await;
    assert_eq!(newer.receive(receive("orders", "g", 200)).await.0.code(), proto::v2::Code::Forbidden);
    guarded.disable("shop").await;
    assert_eq!(newer.receive(receive("orders", "g", 200)).await.0.code(), proto::v2::Code::MessageNotFound);

    let mut stream = crate::edge::sessions::open(&mut newer).await;
    stream.filled(reader_of_orders()).await;
    let mut guest = Older::connect_as(remoting.broker, "guest", "guest").await;
    assert_eq!(guest.joins("g", "news", "*").await.code, NO_PERMISSION);
    guarded.disable("twin").await;
    guest.joins("g", "news", "*").await.ok();
}

/// The settings of a push consumer that reads `orders` for `g`.
fn reader_of_orders() -> Settings {
    let named = |name: &str| Some(Resource { name: name.into(), ..Default::default() });
    let subscriptions = vec![SubscriptionEntry { topic: named("orders"), ..Default::default() }];
    let subscription = Subscription { group: named("g"), subscriptions, ..Default::default() };
    Settings {
        client_type: Some(ClientType::PushConsumer.into()),
        pub_sub: Some(PubSub::Subscription(subscription)),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_client_id_gives_nothing_of_another_user() {
    let (_guarded, remoting) = scene().await;
    let mut shop = Older::connect_as(remoting.broker, "c", "shop").await;
    shop.joins("g", "orders", "*").await.ok();
    let queues = json!([{"brokerName": "test", "queueId": 0, "topic": "orders"}]);
    let lock = json!({"consumerGroup": "g", "clientId": "c", "mqSet": queues}).to_string();
    assert_eq!(shop.call(code::LOCK, &[], lock.as_bytes()).await.ok().json()["lockOKMQSet"], queues);

    let mut twin = Older::connect_as(remoting.broker, "c", "twin").await;
    twin.call(code::UNLOCK, &[], lock.as_bytes()).await.ok();
    assert_eq!(twin.call(code::LOCK, &[], lock.as_bytes()).await.ok().json()["lockOKMQSet"], json!([]));
    twin.call(code::UNREGISTER, &[("clientID", "c"), ("consumerGroup", "g")], b"").await.ok();
    assert_eq!(members(&mut shop).await, json!(["c"]));

    // An administrator lets the client process a message.
    let mut guest = Older::connect_as(remoting.broker, "c", "guest").await;
    guest.joins("g", "news", "*").await.ok();
    let sent = shop.sends("orders", "private", &[]).await.ok();
    let mut tool = Older::connect_as(remoting.broker, "tool", "admin").await;
    let fields = [("consumerGroup", "g"), ("clientId", "c"), ("msgId", sent.field("msgId"))];
    tool.ask(CONSUME_DIRECTLY, &fields, b"").await;
    assert_eq!(messages(shop.asked(CONSUME_DIRECTLY).await.body)[0].body, "private");
    assert!(!guest.was_asked(CONSUME_DIRECTLY).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_goes_from_a_reader_of_the_request_to_its_sender() {
    let (nodes, both) = scene_of_two().await;
    let marks = [("CORRELATION_ID", "c1"), ("REPLY_TO_CLIENT", "asker")];
    let mut asker = Older::connect_as(both[0].broker, "asker", "shop").await;
    asker.sends("orders", "how many?", &marks).await.ok();
    let properties = packed(&marks);
    let reply = [
        ("a", "p"),
        ("b", "test_REPLY_TOPIC"),
        ("e", "0"),
        ("f", "0"),
        ("g", "1"),
        ("h", "0"),
        ("i", &properties),
    ];
    for remoting in &both {
        let mut guest = Older::connect_as(remoting.broker, "asker", "guest").await;
        guest.joins("g", "news", "*").await.ok();
        assert_eq!(guest.call(code::REPLY, &reply, b"forged").await.code, NO_PERMISSION);
        let mut reader = Older::connect_as(remoting.broker, "reader", "twin").await;
        reader.call(code::REPLY, &reply, b"five").await.ok();
        assert_eq!(&asker.asked(code::PUSH_REPLY).await.body[..], b"five");
        assert!(!guest.was_asked(code::PUSH_REPLY).await);
    }
    // Another user does not get the reply by stating the id and repeating the request, on any node.
    let mut reader = Older::connect_as(both[0].broker, "reader", "twin").await;
    reader.joins("g", "orders", "*").await.ok();
    let question = reader.pulls("g", "orders", 0).await.remove(0);
    let copied = marks.map(|(name, _)| (name, question.property(name)));
    let properties = packed(&copied);
    let second = reply.map(|(name, value)| (name, if name == "i" { properties.as_str() } else { value }));
    for remoting in &both {
        let mut later = Older::connect_as(remoting.broker, "asker", "twin").await;
        later.joins("g", "orders", "*").await.ok();
        later.sends("orders", "how many?", &marks).await.ok();
        later.sends("orders", "how many?", &copied).await.ok();
        later.call(code::REPLY, &second, b"seven").await.ok();
        assert!(!later.was_asked(code::PUSH_REPLY).await);
        assert_eq!(&asker.asked(code::PUSH_REPLY).await.body[..], b"seven");
    }

    nodes[0].disable("shop").await;
    assert_eq!(reader.call(code::REPLY, &second, b"six").await.code, NO_PERMISSION);
    assert!(!asker.was_asked(code::PUSH_REPLY).await);
}

#[tokio::test]
async fn the_number_of_a_message_does_not_show_its_topic() {
    let (_guarded, remoting) = scene().await;
    let mut shop = Older::connect_as(remoting.broker, "shop", "shop").await;
    let number = number_in(shop.sends("orders", "private", &[]).await.ok().field("msgId"));
    let mut guest = Older::connect_as(remoting.broker, "guest", "guest").await;
    for code in [VIEW, code::SEND_BACK] {
        let refused =
            guest.call(code, &[("offset", &number), ("group", "g"), ("delayLevel", "1")], b"").await;
        assert!(refused.code == NO_PERMISSION && !refused.remark.contains("orders"), "{refused:?}");
    }
}
