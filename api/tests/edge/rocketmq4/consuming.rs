//! Consumer groups: clients, offsets, pulls, retries, locks.

use std::time::Duration;

use machine::access::Role;
use machine::catalog::{StartFrom, TopicType};
use proto::admin::admin_client::AdminClient;
use proto::admin::{DeadLetterPlace, ListDeadLettersRequest, ResendDeadLettersRequest};
use proto::v2::Code;
use serde_json::{Value, json};
use testkit::test_deadline;
use tokio::time::{Instant, sleep};

use super::client::*;
use crate::edge::access::support::{Guarded, SECRET, only};
use crate::edge::rocketmq_admin::Consumer;
use crate::edge::support::*;

/// Waits until a client hears that these are the clients of its group. Nodes may need a moment to know it, and may tell of a
/// change more often than there is one.
async fn until_members(client: &mut Older, group: &str, expected: &[&str]) {
    let deadline = test_deadline();
    loop {
        let answer = client.call(code::MEMBERS, &[("consumerGroup", group)], b"").await;
        if answer.code == 0 && answer.json()["consumerIdList"] == json!(expected) {
            return;
        }
        assert!(Instant::now() < deadline, "expected {expected:?}: {answer:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Asks for locks, and returns the locked queues. As clients do, it asks again after an error: there may be no leader at the
/// moment.
pub(super) async fn lock(client: &mut Older, asked: &str) -> Value {
    let deadline = test_deadline();
    loop {
        let answer = client.call(code::LOCK, &[], asked.as_bytes()).await;
        if answer.code == 0 {
            return answer.json()["lockOKMQSet"].clone();
        }
        assert!(Instant::now() < deadline, "{}", answer.remark);
        sleep(Duration::from_millis(20)).await;
    }
}

/// A client, and the topic `orders` with three messages in its only queue.
async fn with_three_messages(server: &Server) -> (remoting::Remoting, Older) {
    let remoting = serve(server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    for body in ["one", "two", "three"] {
        client.sends("orders", body, &[]).await.ok();
    }
    (remoting, client)
}

#[tokio::test]
async fn the_clients_of_a_group_know_each_other() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut one = Older::connect(remoting.broker, "one").await;
    one.joins("g", "orders", "*").await.ok();
    assert_eq!(one.asked(code::CHANGED).await.field("consumerGroup"), "g");
    until_members(&mut one, "g", &["one"]).await;

    let mut two = Older::connect(remoting.broker, "two").await;
    two.joins("g", "orders", "*").await.ok();
    one.asked(code::CHANGED).await;
    until_members(&mut one, "g", &["one", "two"]).await;
    two.call(code::UNREGISTER, &[("clientID", "two"), ("consumerGroup", "g")], b"").await.ok();
    one.asked(code::CHANGED).await;
    until_members(&mut one, "g", &["one"]).await;

    two.joins("g", "orders", "*").await.ok();
    one.asked(code::CHANGED).await;
    until_members(&mut one, "g", &["one", "two"]).await;
    drop(two);
    one.asked(code::CHANGED).await;
    until_members(&mut one, "g", &["one"]).await;
}

#[tokio::test]
async fn clients_keep_their_queues_until_all_are_connected_again() {
    /// Clients have this time to connect again.
    const RECONNECT_WAIT: Duration = Duration::from_secs(5);
    let server = Server::start().await;
    let before = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 2).await;
    Older::connect(before.broker, "one").await.joins("g", "orders", "*").await.ok();
    // The group must be older than the start, in milliseconds.
    sleep(Duration::from_millis(20)).await;

    let (remoting, mut one) = loop {
        // As after a start, it knows no client.
        let started = Instant::now();
        let remoting = serve(&server).await;
        let mut one = Older::connect(remoting.broker, "one").await;
        one.joins("g", "orders", "*").await.ok();
        one.asked(code::CHANGED).await;
        let early = one.call(code::MEMBERS, &[("consumerGroup", "g")], b"").await;
        if early.code == 1 {
            break (remoting, one);
        }
        // A busy machine can ask too late.
        assert!(started.elapsed() >= RECONNECT_WAIT, "it would take all queues: {:?}", early.body);
    };
    let mut two = Older::connect(remoting.broker, "two").await;
    two.joins("g", "orders", "*").await.ok();
    one.asked(code::CHANGED).await;
    // Once all had the time to connect again.
    one.asked(code::CHANGED).await;
    until_members(&mut one, "g", &["one", "two"]).await;
}

#[tokio::test]
async fn the_broker_shares_the_queues_out_if_clients_leave_that_to_it() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 3).await;
    let mut clients = Vec::new();
    for id in ["a", "b"] {
        let mut client = Older::connect(remoting.broker, id).await;
        client.joins("g", "orders", "*").await.ok();
        clients.push(client);
    }
    for (client, expected) in clients.iter_mut().zip([&[0, 1][..], &[2]]) {
        for (model, expected) in [("CLUSTERING", expected), ("BROADCASTING", &[0, 1, 2][..])] {
            let asked = json!({"topic": "orders", "consumerGroup": "g", "clientId": client.id, "messageModel": model});
            let answer = client.call(code::ASSIGNMENT, &[], asked.to_string().as_bytes()).await.ok().json();
            let queue = |queue: &i32| json!({"messageQueue": {"brokerName": "test", "queueId": queue, "topic": "orders"}, "mode": "PULL"});
            let expected = expected.iter().map(queue).collect::<Vec<_>>();
            assert_eq!(answer["messageQueueAssignments"], json!(expected), "{model}");
        }
    }
}

#[tokio::test]
async fn a_committed_offset_is_the_cursor_of_the_consumer_group() {
    let server = Server::start().await;
    let (_remoting, mut client) = with_three_messages(&server).await;
    let place = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
    let early = client.call(code::COMMITTED, &place, b"").await.ok();
    assert_eq!(early.field("offset"), "0", "its first heartbeat may be late");
    client.joins("g", "orders", "*").await.ok();
    let commit = |offset| [&place[..], &[("commitOffset", offset)]].concat();
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "0");
    assert_eq!(client.call(code::END, &place, b"").await.ok().field("offset"), "3");

    client.call(code::COMMIT, &commit("2"), b"").await.ok();
    let catalog = server.node.catalog();
    let (topic, group) = (&catalog.topics["orders"], catalog.consumers["g"].id);
    let cursor = server.node.offsets().cursor(topic, 0, Some(group), test_deadline()).await.unwrap();
    assert_eq!((cursor.begun, cursor.state.settled), (true, 2));

    let other = [("consumerGroup", "new"), ("topic", "orders"), ("queueId", "0")];
    client.call(code::COMMIT, &[&other[..], &[("commitOffset", "1")]].concat(), b"").await.ok();
    let committed = client.call(code::COMMITTED, &other, b"").await.ok();
    assert_eq!(committed.field("offset"), "1", "a commit before the first heartbeat");

    // Clients commit without an answer, and another client may ask at once.
    client.tell(code::COMMIT, &commit("3"), b"").await;
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "3");

    // The next client may ask another node, which knows only written offsets.
    for offset in ["1", "2", "3"] {
        client.tell(code::COMMIT, &commit(offset), b"").await;
        client.call(code::UNREGISTER, &[("clientID", "c"), ("consumerGroup", "g")], b"").await.ok();
        let cursor = server.node.offsets().cursor(topic, 0, Some(group), test_deadline()).await.unwrap();
        assert_eq!(cursor.state.settled.to_string(), offset);
    }
}

#[tokio::test]
async fn a_commit_that_came_with_a_pull_does_not_undo_a_later_reset_or_commit() {
    let server = Server::start().await;
    let (_remoting, mut client) = with_three_messages(&server).await;
    client.joins("g", "orders", "*").await.ok();
    let place = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
    let pull = [("queueOffset", "2"), ("maxMsgNums", "32"), ("sysFlag", "1"), ("commitOffset", "2")];
    let pull = [&place[..], &pull].concat();
    client.call(code::PULL, &pull, b"").await.ok();

    let catalog = server.node.catalog();
    let (topic, group) = (&catalog.topics["orders"], &catalog.consumers["g"]);
    server.node.offsets().reset(group, topic, StartFrom::First, test_deadline()).await.unwrap();
    let committed = client.call(code::COMMITTED, &place, b"").await.ok();
    assert_eq!(committed.field("offset"), "0", "the commit has undone the reset");

    // The same offset counts when it comes again. Only in the millisecond of the reset is it still late.
    let reset_ms = raft::clock::now_ms();
    while raft::clock::now_ms() == reset_ms {
        tokio::task::yield_now().await;
    }
    client.call(code::PULL, &pull, b"").await.ok();
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "2");

    // A consumer that stops commits right after its last pull. That pull must not undo the commit either.
    let commit = [&place[..], &[("commitOffset", "3")]].concat();
    client.tell_together(&[(code::PULL, &pull), (code::COMMIT, &commit)]).await;
    client.call(code::END, &place, b"").await.ok();
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "3");
}

#[tokio::test]
async fn a_pull_from_a_negative_offset_continues_where_the_consumer_group_is() {
    let server = Server::start().await;
    let (_remoting, mut client) = with_three_messages(&server).await;
    client.joins("g", "orders", "*").await.ok();
    let offsets = |pulled: Vec<Pulled>| pulled.iter().map(|message| message.offset).collect::<Vec<_>>();
    assert_eq!(offsets(client.pulls("g", "orders", -1).await), [0, 1, 2], "nothing is committed");

    let commit =
        |offset| [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0"), ("commitOffset", offset)];
    client.call(code::COMMIT, &commit("1"), b"").await.ok();
    assert_eq!(offsets(client.pulls("g", "orders", -1).await), [1, 2]);
    client.tell(code::COMMIT, &commit("2"), b"").await;
    assert_eq!(offsets(client.pulls("g", "orders", i64::MIN).await), [2], "a commit that is not written yet");

    client.call(code::COMMIT, &commit("3"), b"").await.ok();
    let fields = [("queueOffset", "-1"), ("maxMsgNums", "32"), ("sysFlag", "0")];
    let nothing = client.call(code::PULL, &[&commit("0")[..], &fields].concat(), b"").await;
    assert_eq!((nothing.code, nothing.field("nextBeginOffset")), (19, "3"), "the client learns its offset");
}

#[tokio::test]
async fn a_time_has_a_lower_and_an_upper_offset() {
    let server = Server::start().await;
    let (_remoting, mut client) = with_three_messages(&server).await;
    // Before the first message, and after the last one.
    for (time, lower, upper) in [("0", "0", "0"), ("4000000000000", "3", "2")] {
        for (boundary, expected) in [("LOWER", lower), ("UPPER", upper)] {
            let asked =
                [("topic", "orders"), ("queueId", "0"), ("timestamp", time), ("boundaryType", boundary)];
            let answer = client.call(code::OFFSET_AT, &asked, b"").await.ok();
            assert_eq!(answer.field("offset"), expected, "{boundary} of {time}");
        }
    }
}

#[tokio::test]
async fn a_consumer_reads_on_while_its_heartbeat_is_late() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "red").await.ok();
    client.sends("orders", "one", &[("TAGS", "blue")]).await.ok();
    let fields = |version: &'static str, kind: &'static str| {
        [
            ("consumerGroup", "g"),
            ("topic", "orders"),
            ("queueId", "0"),
            ("queueOffset", "0"),
            ("maxMsgNums", "32"),
            ("sysFlag", "0"),
            ("commitOffset", "0"),
            ("suspendTimeoutMillis", "0"),
            ("subVersion", version),
            ("expressionType", kind),
        ]
    };
    assert_eq!(client.call(code::PULL, &fields("1", "TAG"), b"").await.code, 20, "no message has its tag");
    // Its subscription may have changed, so it gets all messages, and compares the tags itself.
    let all = client.call(code::PULL, &fields("2", "TAG"), b"").await.ok();
    assert_eq!(messages(all.body)[0].body, "one");
    assert_eq!(client.call(code::PULL, &fields("2", "SQL92"), b"").await.code, 25);
}

#[tokio::test]
async fn a_pull_waits_for_a_message_with_its_tag() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "red").await.ok();
    let waiting = client.asks_for("g", "orders", 0).await;
    client.sends("orders", "one", &[("TAGS", "blue")]).await.ok();
    client.sends("orders", "two", &[("TAGS", "red")]).await.ok();
    let mut answer = client.answer(waiting).await;
    if answer.code == 20 {
        // It has passed the first message.
        let waiting = client.asks_for("g", "orders", 1).await;
        answer = client.answer(waiting).await;
    }
    let answer = answer.ok();
    assert_eq!((answer.field("nextBeginOffset"), answer.field("maxOffset")), ("2", "2"));
    let found = messages(answer.body);
    assert_eq!((found.len(), found[0].body.as_str()), (1, "two"));

    let beyond = client.asks_for("g", "orders", 20).await;
    let moved = client.answer(beyond).await;
    assert_eq!((moved.code, moved.field("nextBeginOffset")), (21, "0"));
}

/// Gives a message back that may fail once.
pub(super) async fn send_back(client: &mut Older, message: &Pulled) {
    let number = message.number.to_string();
    // The first level is 1 s.
    let fields =
        [("group", "g"), ("offset", number.as_str()), ("delayLevel", "1"), ("maxReconsumeTimes", "1")];
    client.call(code::SEND_BACK, &fields, b"").await.ok();
}

#[tokio::test]
async fn a_message_that_fails_comes_again_and_then_is_a_dead_letter() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("orders", "bad", &[("UNIQ_KEY", "ID1"), ("colour", "blue")]).await.ok();
    let first = client.pulls("g", "orders", 0).await.remove(0);

    send_back(&mut client, &first).await;
    let again = client.pulls("g", "%RETRY%g", 0).await.remove(0);
    assert_eq!((again.body.as_str(), again.failed_attempts), ("bad", 1));
    assert_eq!((again.property("RETRY_TOPIC"), again.property("UNIQ_KEY")), ("orders", "ID1"));
    assert_eq!(again.property("colour"), "blue");

    send_back(&mut client, &again).await;
    let newer = server.client("newer").await;
    assert_eq!(newer.bodies(receive("%DLQ%g", "inspectors", 10_000)).await, ["bad"]);
    // After a change to clients of RocketMQ 5, they get the retries of the older ones there.
    assert_eq!(newer.bodies(receive("%RETRY%g", "inspectors", 10_000)).await, ["bad"]);

    // A consumer that keeps an order sends the last copy itself.
    client.sends("orders", "worse", &[]).await.ok();
    let worse = client.pulls("g", "orders", 1).await.remove(0);
    let properties = packed(&[("DUP_INFO", worse.property("DUP_INFO")), ("RETRY_TOPIC", "orders")]);
    let fields = [
        ("a", "p"),
        ("b", "%RETRY%g"),
        ("e", "0"),
        ("f", "0"),
        ("g", "1"),
        ("h", "7"),
        ("i", properties.as_str()),
        ("j", "3"),
        ("l", "2"),
    ];
    client.call(code::SEND_SHORT, &fields, b"worse").await.ok();
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    let of_group = ListDeadLettersRequest { group: "g".into(), ..Default::default() };
    let letters = admin.list_dead_letters(of_group).await.unwrap().into_inner().dead_letters;
    let listed = letters.iter().map(|it| (&it.body[..], it.topic.as_str(), it.topic_offset, it.attempts));
    assert_eq!(listed.collect::<Vec<_>>(), [(&b"bad"[..], "orders", 0, 2), (&b"worse"[..], "orders", 1, 3)]);
    let places =
        vec![DeadLetterPlace { queue: letters[1].queue, offset: letters[1].offset, ..Default::default() }];
    let resend = ResendDeadLettersRequest { group: "g".into(), places, ..Default::default() };
    admin.resend_dead_letters(resend).await.unwrap();
    assert_eq!(client.pulls("g", "orders", 2).await[0].body, "worse");
}

#[tokio::test]
async fn a_consumer_group_has_clients_of_one_protocol() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let newer = server.client("newer").await;
    let mut older = Older::connect(remoting.broker, "older").await;
    older.joins("old", "orders", "*").await.ok();
    let (status, _) = newer.receive(receive("orders", "old", 200)).await;
    assert_eq!(status.code(), Code::Forbidden);
    assert!(status.message.contains("consumer group old has consumers of RocketMQ 4"), "{status:?}");

    newer.receive(receive("orders", "new", 200)).await;
    let _consumer = Consumer::connect(&server, "host@1", "new", &[("orders", "*")]).await;
    let refused = older.joins("new", "orders", "*").await;
    assert_eq!(refused.code, 16);
    assert!(refused.remark.contains("consumer group new has consumers of RocketMQ 5"), "{}", refused.remark);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_know_the_clients_and_their_locks() {
    let servers = Server::cluster(3).await;
    servers[0].topic("orders", TopicType::Mixed, 1).await;
    share_catalog(&servers).await;
    let mut clients = Vec::new();
    for (server, id) in servers.iter().zip(["a", "b", "c"]) {
        clients.push(Older::connect(serve(server).await.broker, id).await);
    }
    for client in &mut clients {
        client.joins("g", "orders", "*").await.ok();
    }
    for client in &mut clients {
        until_members(client, "g", &["a", "b", "c"]).await;
    }

    let queue = json!({"brokerName": "test", "queueId": 0, "topic": "orders"});
    let asks = |id: &str| json!({"consumerGroup": "g", "clientId": id, "mqSet": [queue]}).to_string();
    let [first, second, _] = &mut clients[..] else { panic!("three clients") };
    assert_eq!(lock(first, &asks("a")).await, json!([queue]));
    assert_eq!(lock(second, &asks("b")).await, json!([]));
    let deadline = test_deadline();
    loop {
        first.call(code::UNLOCK, &[], asks("a").as_bytes()).await.ok();
        if lock(second, &asks("b")).await == json!([queue]) {
            break;
        }
        // A node that does not hear of it in time keeps the lock for a minute.
        assert!(Instant::now() < deadline, "the queue stays locked");
    }

    // A node may take an earlier leader for the leader. Two nodes could lock a queue for two clients.
    let wish = json!({"Lock": {"group": "other", "client_id": "a", "queues": [["orders", 0]]}}).to_string();
    let deadline = test_deadline();
    loop {
        let mut leaders = 0;
        for server in &servers {
            let edge = server.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs");
            let clients = edge.clients.protocols.all().pop().expect("the older protocol is served");
            leaders += usize::from(clients.answer(&wish).expect("a known question").await.contains("orders"));
        }
        if leaders == 1 {
            break;
        }
        // The leader may change between two questions.
        assert!(Instant::now() < deadline, "{leaders} nodes lock it");
    }
}

#[tokio::test]
async fn a_queue_is_unlocked_once_its_offset_is_written() {
    /// A request to unlock a queue waits at most this time for the offset.
    const WRITE_WAIT: Duration = Duration::from_millis(500);
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut one = Older::connect(remoting.broker, "one").await;
    let mut two = Older::connect(remoting.broker, "two").await;
    for client in [&mut one, &mut two] {
        client.joins("g", "orders", "*").await.ok();
        client.sends("orders", "x", &[]).await.ok();
    }
    let queue = json!({"brokerName": "test", "queueId": 0, "topic": "orders"});
    let asks = |id: &str| json!({"consumerGroup": "g", "clientId": id, "mqSet": [queue]}).to_string();
    let commit =
        |offset| [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0"), ("commitOffset", offset)];
    let catalog = server.node.catalog();
    let (topic, group) = (&catalog.topics["orders"], catalog.consumers["g"].id);
    for offset in ["1", "2", "1"] {
        loop {
            assert_eq!(lock(&mut one, &asks("one")).await, json!([queue]));
            one.tell(code::COMMIT, &commit(offset), b"").await;
            let begun = Instant::now();
            one.call(code::UNLOCK, &[], asks("one").as_bytes()).await.ok();
            let took = begun.elapsed();
            // The next client may ask another node, which knows only written offsets.
            let cursor = server.node.offsets().cursor(topic, 0, Some(group), test_deadline()).await.unwrap();
            let written = cursor.state.settled.to_string();
            if written == offset {
                break;
            }
            // A busy machine can need longer to write it.
            assert!(took >= WRITE_WAIT, "{written} is written, not {offset}");
        }
    }

    // A client that gets the queue back at once locks it again.
    one.tell(code::COMMIT, &commit("2"), b"").await;
    one.tell(code::UNLOCK, &[], asks("one").as_bytes()).await;
    assert_eq!(lock(&mut one, &asks("one")).await, json!([queue]));
    assert_eq!(lock(&mut two, &asks("two")).await, json!([]));
}

#[tokio::test]
async fn a_signed_request_has_the_permissions_of_its_user() {
    let guarded = Guarded::start().await;
    guarded.user("shop", Role::Normal, only(&[("publish", "topic:orders")])).await;
    guarded.user("audit", Role::Normal, only(&[("subscribe", "group:g"), ("create", "group:g")])).await;
    let remoting = serve(&guarded.server).await;
    guarded.server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    assert_eq!(client.sends("orders", "x", &[]).await.code, 16, "it is not signed");
    // Without a route a program would not learn why it cannot send.
    let route = client.call(code::ROUTE, &[("topic", "orders")], b"").await.ok().json();
    assert_eq!(route["queueDatas"][0]["writeQueueNums"], 8, "it has one queue, which only users may know");
    let fields = [("a", "p"), ("b", "orders"), ("e", "0"), ("f", "0"), ("g", "1"), ("h", "0")];
    let mut stored = None;
    for (user, expected) in
        [(("nobody", SECRET), 16), (("shop", "a wrong secret"), 16), (("shop", SECRET), 0)]
    {
        let answer = client.call_as(user, code::SEND_SHORT, &fields, "body").await;
        assert_eq!(answer.code, expected, "{user:?}: {}", answer.remark);
        stored = answer.fields.get("msgId").cloned();
    }

    // A consumer may not get a message of another topic as a retry.
    let number = u64::from_str_radix(&stored.expect("a message id")[16..], 16).expect("a number").to_string();
    let fields = [("group", "g"), ("offset", number.as_str()), ("delayLevel", "1")];
    let refused = client.call_as(("audit", SECRET), code::SEND_BACK, &fields, "").await;
    assert_eq!(refused.code, 16, "{}", refused.remark);
}
