//! Request and reply, recalls, message traces, compressed bodies, and the end of a node.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use machine::catalog::TopicType;
use proto::v2::Encoding;

use super::client::*;
use crate::edge::support::*;

/// `hi`, from the programs `lz4` and `zstd`.
const LZ4: &[u8] = &[4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82, 2, 0, 0, 0x80, b'h', b'i', 0, 0, 0, 0];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd, 0, 0x58, 0x11, 0, 0, b'h', b'i'];
/// The first byte of zlib.
const ZLIB: u8 = 0x78;

/// The fields of a send to queue 0.
fn fields<'a>(topic: &'a str, flags: &'a str, properties: &'a str) -> [(&'a str, &'a str); 7] {
    [("a", "p"), ("b", topic), ("e", "0"), ("f", flags), ("g", "1"), ("h", "0"), ("i", properties)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_reaches_its_client_on_any_node() {
    let servers = Server::cluster(3).await;
    servers[0].topic("questions", TopicType::Mixed, 1).await;
    share_catalog(&servers).await;
    let (one, two) = (serve(&servers[0]).await, serve(&servers[1]).await);
    let mut asker = Older::connect(one.broker, "asker").await;
    let mut answerer = Older::connect(two.broker, "answerer").await;
    // A producer asks before its first heartbeat.
    let marks = [("CORRELATION_ID", "c1"), ("REPLY_TO_CLIENT", "asker"), ("TTL", "3000")];
    asker.sends("questions", "how many?", &marks).await.ok();

    answerer.joins("g", "questions", "*").await.ok();
    let question = answerer.pulls("g", "questions", 0).await.remove(0);
    assert_eq!((question.property("CLUSTER"), question.property("CORRELATION_ID")), ("test", "c1"));
    let route = answerer.call(code::ROUTE, &[("topic", "test_REPLY_TOPIC")], b"").await.ok().json();
    assert_eq!(route["queueDatas"][0]["writeQueueNums"], 1);
    let properties = packed(&[&marks[..], &[("MSG_TYPE", "reply")]].concat());
    let reply = fields("test_REPLY_TOPIC", "0", &properties);
    answerer.call(code::REPLY, &reply, b"five").await.ok();
    let pushed = asker.asked(code::PUSH_REPLY).await;
    assert_eq!((pushed.field("properties"), &pushed.body[..]), (properties.as_str(), &b"five"[..]));
    assert!(pushed.field("bornHost").starts_with("127.0.0.1:"), "{pushed:?}");
    // Old clients know only zlib.
    let reply = fields("test_REPLY_TOPIC", "513", &properties);
    answerer.call(code::REPLY, &reply, ZSTD).await.ok();
    let pushed = asker.asked(code::PUSH_REPLY).await;
    assert_eq!((pushed.field("sysFlag"), pushed.body[0]), ("769", ZLIB));

    let properties = packed(&[("REPLY_TO_CLIENT", "nobody")]);
    let refused = answerer.call(code::REPLY, &fields("test_REPLY_TOPIC", "0", &properties), b"five").await;
    let why = "the client nobody, which waits for the reply, is not connected";
    assert_eq!((refused.code, refused.remark.as_str()), (1, why));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_request_does_not_take_the_reply_from_its_client() {
    let servers = Server::cluster(3).await;
    servers[0].topic("questions", TopicType::Mixed, 1).await;
    share_catalog(&servers).await;
    let (one, two) = (serve(&servers[0]).await, serve(&servers[1]).await);
    let mut answerer = Older::connect(one.broker, "answerer").await;
    answerer.joins("g", "questions", "*").await.ok();
    let mut router = Older::connect(one.broker, "router").await;
    for (offset, id, node) in [(0, "near", &one), (2, "far", &two)] {
        let mut asker = Older::connect(node.broker, id).await;
        asker
            .sends("questions", "how many?", &[("CORRELATION_ID", "c1"), ("REPLY_TO_CLIENT", id)])
            .await
            .ok();
        let question = answerer.pulls("g", "questions", offset).await.remove(0);
        let marks = ["CORRELATION_ID", "REPLY_TO_CLIENT"].map(|name| (name, question.property(name)));
        router.sends("questions", "how many?", &marks).await.ok();
        let properties = packed(&marks);
        let reply = fields("test_REPLY_TOPIC", "0", &properties);
        answerer.call(code::REPLY, &reply, b"five").await.ok();
        assert_eq!(&asker.asked(code::PUSH_REPLY).await.body[..], b"five");

        let mut reconnected = Older::connect(node.broker, id).await;
        reconnected.joins("g", "questions", "*").await.ok();
        answerer.call(code::REPLY, &reply, b"six").await.ok();
        assert_eq!(&reconnected.asked(code::PUSH_REPLY).await.body[..], b"six");
        assert!(!router.was_asked(code::PUSH_REPLY).await);
    }
}

#[tokio::test]
async fn a_delayed_message_can_be_recalled() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    let later = [("UNIQ_KEY", "ID1"), ("TIMER_DELAY_MS", "3600000")];
    let sent = client.sends("orders", "later", &later).await.ok();
    let recall = [("topic", "orders"), ("recallHandle", sent.field("recallHandle"))];
    assert_eq!(client.call(code::RECALL, &recall, b"").await.ok().field("msgId"), "ID1");
    let damaged = [("topic", "orders"), ("recallHandle", "x")];
    assert_eq!(client.call(code::RECALL, &damaged, b"").await.code, 13);
    let now = client.sends("orders", "now", &[]).await.ok();
    assert!(!now.fields.contains_key("recallHandle"));
}

#[tokio::test]
async fn message_traces_have_a_topic_even_if_clients_create_none() {
    let server = Server::start_with(1, |options| options.auto_create_topics = false).await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.name_server, "c").await;
    assert_eq!(client.call(code::ROUTE, &[("topic", "TBW102")], b"").await.code, 17);
    client.call(code::ROUTE, &[("topic", "RMQ_SYS_TRACE_TOPIC")], b"").await.ok();
    client.sends("RMQ_SYS_TRACE_TOPIC", "Pub", &[("KEYS", "ID1")]).await.ok();
}

#[tokio::test]
async fn newer_clients_can_read_a_body_with_any_compression() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut older = Older::connect(remoting.broker, "older").await;
    for (flags, packed) in [("257", LZ4), ("513", ZSTD), ("513", &b"damaged"[..])] {
        older.call(code::SEND_SHORT, &fields("orders", flags, ""), packed).await.ok();
    }
    let newer = server.client("newer").await;
    let mut received = Vec::new();
    while received.len() < 3 {
        received.extend(newer.receive(receive("orders", "g", 5_000)).await.1);
    }
    received.sort_by_key(|message| system(message).queue_offset);
    let encodings = received.iter().map(|message| system(message).body_encoding()).collect::<Vec<_>>();
    assert_eq!(encodings, [Encoding::Gzip, Encoding::Gzip, Encoding::Identity]);
    assert_eq!(
        (received[0].body[0], received[1].body[0], &received[2].body[..]),
        (ZLIB, ZLIB, &b"damaged"[..])
    );
}

#[tokio::test]
async fn newer_clients_connect_again_when_a_node_stops() {
    let mut server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.version = 479;
    client.joins("g", "orders", "*").await.ok();
    let waiting = client.asks_for("g", "orders", 0).await;
    // The pull waits once the broker has read it, which it does in the order of the connection.
    client.call(code::END, &[("topic", "orders"), ("queueId", "0")], b"").await.ok();
    drop(server.stop.take());
    assert_eq!(client.answer(waiting).await.code, 1500);
}

#[tokio::test]
async fn older_clients_get_gzip_as_zlib_or_without_the_compression_flag() {
    let server = Server::start().await;
    let mut older = Older::connect(serve(&server).await.broker, "older").await;
    let newer = server.client("newer").await;
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(b"hello").unwrap();
    let gzip = encoder.finish().unwrap();
    for (topic, body, flags, first) in [("one", gzip.clone(), 1, ZLIB), ("two", gzip.repeat(2), 0, gzip[0])] {
        server.topic(topic, TopicType::Mixed, 1).await;
        let mut message = message_with(topic, "", |system| system.body_encoding = Encoding::Gzip as i32);
        message.body = body.into();
        newer.send(message).await;
        older.joins("pulling", topic, "*").await.ok();
        let asked = older.asks_for("pulling", topic, 0).await;
        for answer in [older.answer(asked).await, older.pops("popping", topic, "30000", "10000").await] {
            // These are the last byte of `sysFlag` and the first one of the body.
            let stored = answer.ok().body;
            assert_eq!((stored[39], stored[88]), (flags, first), "{topic}");
        }
    }
}
