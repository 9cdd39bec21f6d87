//! Reads from a server that answers as one with a name server and a broker of RocketMQ.

use std::sync::Arc;

use bytes::Bytes;
use machine::catalog::{Catalog, Topic, TopicType};
use machine::mirrors::{MirrorSource, NewMirror};
use machine::names::{ClusterId, RaftGroupId, TopicId};
use raft::node::SourceQueue;
use store::record::MessageRecord;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::RocketMq;
use crate::commands::number;
use crate::frame::{Fields, Frame};
use crate::message::stored::{Place, put};

/// The first and the end of queue 0. Queue 1 is empty.
const BOUNDS: [u64; 2] = [5, 45];
/// Messages in an answer, as for messages on the disk.
const PULLED: u64 = 8;

async fn source() -> RocketMq {
    RocketMq::new(vec![server("broker-a").await], None, None)
}

/// Starts a server whose broker has this name, and returns its address.
async fn server(broker: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let own = address.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, own.clone(), broker));
        }
    });
    address
}

async fn serve(mut stream: TcpStream, address: String, broker: &'static str) {
    while let Ok(length) = stream.read_u32().await {
        let mut bytes = vec![0; length as usize];
        stream.read_exact(&mut bytes).await.unwrap();
        let asked = Frame::decode(&bytes.into()).unwrap();
        let (fields, body) = answer(&asked, &address);
        let body = match asked.code {
            105 => Bytes::from(String::from_utf8_lossy(&body).replace("broker-a", broker)),
            _ => body,
        };
        let frame = Frame { fields, body, ..asked.answer() };
        stream.write_all(&frame.encode_head()).await.unwrap();
        stream.write_all(&frame.body).await.unwrap();
    }
}

fn answer(asked: &Frame, address: &str) -> (Fields, Bytes) {
    let number = |name: &str| number::<u64>(&asked.fields, name).unwrap();
    let table = |text: &str| (Fields::new(), Bytes::from(text.replace("ADDRESS", address)));
    let offset = |offsets: [u64; 2]| {
        let offset = offsets[number("queueId") as usize].to_string();
        ([("offset".to_owned(), offset)].into(), Bytes::new())
    };
    match asked.code {
        206 => table(
            r#"{"topicList":["orders","%RETRY%billing","DefaultCluster","broker-a","TBW102","old.name"]}"#,
        ),
        105 if asked.fields.get("topic") == Some("without_master") => table(
            r#"{"brokerDatas":[{"brokerAddrs":{1:"ADDRESS"},"brokerName":"broker-a","cluster":"DefaultCluster"}],
            "queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":2}]}"#,
        ),
        105 if asked.fields.get("topic") == Some("wider") => table(
            r#"{"brokerDatas":[{"brokerAddrs":{0:"ADDRESS"},"brokerName":"broker-a"},{"brokerAddrs":{0:"ADDRESS"},"brokerName":"broker-b"}],
            "queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":2},{"brokerName":"broker-b","perm":6,"readQueueNums":2}]}"#,
        ),
        105 if asked.fields.get("topic") == Some("narrower") => table(
            r#"{"brokerDatas":[{"brokerAddrs":{0:"ADDRESS"},"brokerName":"broker-a"}],
            "queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":1}]}"#,
        ),
        30 if asked.fields.get("topic") == Some("narrower") => offset([BOUNDS[1]; 2]),
        105 => table(
            r#"{"brokerDatas":[{"brokerAddrs":{0:"ADDRESS"},"brokerName":"broker-a","cluster":"DefaultCluster"}],
            "filterServerTable":{},"queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":2,"topicSysFlag":0,
            "writeQueueNums":2}]}"#,
        ),
        43 => table(
            r#"{"offsetTable":{"%RETRY%billing@billing":{0:1},"orders@billing":{0:7,1:0},"x@audit":{0:1}}}"#,
        ),
        201 => table(
            r#"{"subscriptionGroupTable":{"billing":{"consumeMessageOrderly":true,"groupName":"billing",
            "retryMaxTimes":3},"unread_fifo":{"consumeMessageOrderly":true,"retryMaxTimes":5},
            "unread":{"retryMaxTimes":7,"groupRetryPolicy":{"customizedRetryPolicy":{"next":[300,900]},"type":"CUSTOMIZED"}}}}"#,
        ),
        30 => offset([BOUNDS[1], 0]),
        31 => offset([BOUNDS[0], 0]),
        11 if asked.fields.get("topic") == Some("damaged") && number("queueOffset") > BOUNDS[0] => {
            (Fields::new(), Bytes::from_static(b"damaged"))
        }
        11 => (Fields::new(), messages(number("queueOffset"))),
        other => panic!("RocketMQ has no request {other} for this"),
    }
}

fn messages(from: u64) -> Bytes {
    let mut body = Vec::new();
    for offset in from..(from + PULLED).min(BOUNDS[1]) {
        let record = MessageRecord {
            topic: "orders".to_owned(),
            message_id: format!("id {offset}"),
            body: offset.to_string().into(),
            ..MessageRecord::default()
        };
        let place = Place {
            topic: "orders",
            queue: 0,
            offset,
            number: offset,
            stored_ms: 0,
            store_host: "127.0.0.1:10911".parse().unwrap(),
            cluster: "DefaultCluster",
        };
        put(&mut body, &record, &place);
    }
    body.into()
}

fn link() -> NewMirror {
    NewMirror {
        name: "old".to_owned(),
        source: MirrorSource::default(),
        cluster: ClusterId(1),
        topics: vec!["*".to_owned()],
        groups: vec!["*".to_owned()],
    }
}

/// A catalog with the copies of the topics.
fn catalog() -> Arc<Catalog> {
    let topic = |name: &str| Topic {
        id: TopicId(4),
        name: name.to_owned(),
        kind: TopicType::Mixed,
        queues: vec![RaftGroupId(1); 2],
        created_ms: 0,
        revision: 0,
        settings: Default::default(),
        spread: 0,
        mapping: Default::default(),
    };
    let mut catalog = Catalog::default();
    for name in ["orders", "damaged"] {
        catalog.topics.insert(name.to_owned(), topic(name));
    }
    Arc::new(catalog)
}

#[tokio::test]
async fn a_named_consumer_group_is_copied_before_its_first_read() {
    let link = NewMirror { groups: vec!["unread".to_owned()], ..link() };
    let facts = source().await.describe(&link, &Catalog::default()).await.unwrap();
    let groups: Vec<_> = facts.groups.iter().map(|group| (group.name.as_str(), group.max_attempts)).collect();
    assert_eq!(groups, [("unread", 7)]);
    assert_eq!(facts.groups[0].settings.retry, machine::settings::RetryPolicy::Levels(vec![300, 900]));
}

#[tokio::test]
async fn a_topic_comes_over_with_its_offsets_and_consumer_groups() {
    let source = source().await;
    let facts = source.describe(&link(), &Catalog::default()).await.unwrap();
    let topics: Vec<_> = facts.topics.iter().map(|topic| (topic.name.as_str(), topic.queues)).collect();
    assert_eq!((facts.name.as_str(), topics), ("DefaultCluster", vec![("orders", 2)]));
    let groups: Vec<_> =
        facts.groups.iter().map(|group| (group.name.as_str(), group.fifo, group.max_attempts)).collect();
    assert_eq!(groups, [("billing", true, 3), ("unread_fifo", true, 5)]);

    let queue = |queue, offset| SourceQueue {
        topic: "orders".to_owned(),
        original: facts.topics[0].id,
        queue,
        offset,
    };
    let ends = source.read(&[queue(0, 0), queue(1, 0)], 0, catalog()).await.unwrap();
    assert_eq!(ends.iter().map(|read| (read.end, read.next)).collect::<Vec<_>>(), [(BOUNDS[1], 0), (0, 0)]);

    let (mut offset, mut found) = (0, Vec::new());
    while offset < BOUNDS[1] {
        let read = source.read(&[queue(0, offset)], 4096, catalog()).await.unwrap().remove(0);
        assert_eq!((read.refusal.as_deref(), read.first), (None, BOUNDS[0]));
        assert!(read.next > offset, "the read at offset {offset} made no progress");
        offset = read.next;
        for message in read.messages {
            let record = MessageRecord::decode(&message.record).unwrap();
            assert_eq!(record.body, message.offset.to_string());
            found.push(message.offset);
        }
    }
    assert_eq!(found, (BOUNDS[0]..BOUNDS[1]).collect::<Vec<_>>());

    let cursors = source.cursors(&link(), &[queue(0, 0), queue(1, 0)]).await.unwrap();
    let cursors: Vec<_> = cursors.iter().map(|it| (it.group.as_str(), it.queue, it.next)).collect();
    assert_eq!(cursors, [("billing", 0, 7), ("billing", 1, 0)]);
}

#[tokio::test]
async fn messages_before_a_damaged_answer_are_copied() {
    let source = source().await;
    let original = source.describe(&link(), &Catalog::default()).await.unwrap().topics[0].id;
    let queue = |offset| SourceQueue { topic: "damaged".to_owned(), original, queue: 0, offset };
    let read = source.read(&[queue(0)], 1 << 20, catalog()).await.unwrap().remove(0);
    let next = BOUNDS[0] + PULLED;
    assert_eq!((read.refusal, read.next, read.messages.len() as u64), (None, next, PULLED));
    let read = source.read(&[queue(next)], 1 << 20, catalog()).await.unwrap().remove(0);
    assert!(read.refusal.is_some() && read.messages.is_empty());
}

#[tokio::test]
async fn only_a_master_says_that_nothing_is_missing() {
    let source = source().await;
    let original = source.describe(&link(), &Catalog::default()).await.unwrap().topics[0].id;
    for (topic, is_known) in [("orders", true), ("without_master", false)] {
        let queue = SourceQueue { topic: topic.to_owned(), original, queue: 0, offset: BOUNDS[1] };
        let read = source.read(&[queue], 0, catalog()).await.unwrap().remove(0);
        assert_eq!((read.end, read.refusal.is_none()), (BOUNDS[1], is_known), "{topic}");
    }
}

#[tokio::test]
async fn a_replica_behind_the_copy_is_no_loss() {
    let source = source().await;
    let original = source.describe(&link(), &Catalog::default()).await.unwrap().topics[0].id;
    for (offset, is_refused) in [(BOUNDS[1], false), (BOUNDS[1] + 1, true)] {
        let queue = SourceQueue { topic: "without_master".to_owned(), original, queue: 0, offset };
        let read = source.read(&[queue], 4096, catalog()).await.unwrap().remove(0);
        assert_eq!(read.refusal.is_some_and(|why| why.contains("master is down")), is_refused, "{offset}");
    }
}

#[tokio::test]
async fn a_copy_does_not_continue_with_other_brokers() {
    let source = source().await;
    let queue = SourceQueue { topic: "orders".to_owned(), original: 1, queue: 0, offset: 0 };
    let read = source.read(&[queue], 4096, catalog()).await.unwrap().remove(0);
    assert!(read.refusal.is_some_and(|why| why.contains("broker-a")) && read.messages.is_empty());
}

#[tokio::test]
async fn a_removed_queue_is_refused_only_with_uncopied_messages() {
    let source = source().await;
    let original = source.describe(&link(), &Catalog::default()).await.unwrap().topics[0].id;
    for (offset, max_bytes) in [(7, 0), (7, 4096), (BOUNDS[1], 0), (BOUNDS[1], 4096)] {
        let queue = SourceQueue { topic: "narrower".to_owned(), original, queue: 1, offset };
        let read = source.read(&[queue], max_bytes, catalog()).await.unwrap().remove(0);
        assert_eq!((read.first, read.end), (BOUNDS[1], BOUNDS[1]));
        assert_eq!(read.refusal.map(|why| why.contains("readQueueNums")), (offset == 7).then_some(true));
    }
}

#[tokio::test]
async fn a_broker_of_another_name_server_is_reported() {
    let link = NewMirror { topics: vec!["orders".to_owned()], ..link() };
    for (second, count) in [("broker-a", 0), ("broker-b", 1)] {
        // The address without a port fails like a name server that is down.
        let servers = vec![server("broker-a").await, "127.0.0.1".to_owned(), server(second).await];
        let found = RocketMq::new(servers, None, None).unlisted(&link).await.unwrap();
        assert_eq!(found.len(), count);
        assert!(found.iter().all(|item| item.topic == "orders" && item.text.contains("broker-b")));
    }
}

#[test]
fn a_long_reason_of_the_source_is_cut() {
    let refused = Frame { code: 1, remark: Some("é".repeat(10_000)), ..Frame::default() };
    assert!(super::succeeded(&refused).is_err_and(|why| why.chars().count() < 400));
}

#[tokio::test]
async fn a_known_route_does_not_hide_a_new_broker() {
    let source = source().await;
    let layout = source.look_up(&["orders".to_owned()]).await.unwrap().remove(0);
    let queue =
        SourceQueue { topic: "wider".to_owned(), original: layout.as_ref().unwrap().id, queue: 0, offset: 0 };
    source.routes().insert(queue.topic.clone(), super::Known { layout, at: tokio::time::Instant::now() });
    let read = source.read(&[queue], 0, catalog()).await.unwrap().remove(0);
    assert!(read.refusal.is_some_and(|why| why.contains("broker-b")));
}

#[tokio::test]
async fn a_name_that_is_invalid_here_is_listed() {
    let facts = source().await.describe(&link(), &Catalog::default()).await.unwrap();
    assert_eq!(facts.refused.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(), ["old.name"]);
}
