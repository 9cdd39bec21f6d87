//! The service `Packed`, and the library that uses it.

use std::io::Write;
use std::time::{Duration, SystemTime};

use client::{ErrorKind, Job, Received};
use flate2::Compression;
use flate2::write::GzEncoder;
use machine::catalog::TopicType;
use machine::features::FeatureLevel;
use proto::packed::packed_client::PackedClient;
use proto::packed::{AcknowledgeRequest, Lease, Piece, QueueOffset, ReadRequest};
use proto::v2::{
    Code, Encoding, EndTransactionRequest, LiteSubscriptionAction, Message, MessageType, Resource, Status,
    SyncLiteSubscriptionRequest, TransactionResolution,
};
use store::record::MessageRecord;
use testkit::PATIENCE;
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;
use wire::hex::unhex;
use wire::packed_message::{self, Located};

use super::dead_letters::bury;
use super::pull::{pull, pulled};
use crate::edge::support::*;

pub(crate) async fn stub(server: &Server) -> PackedClient<Channel> {
    PackedClient::connect(format!("http://{}", server.address)).await.expect("a connection")
}

pub(crate) fn read(topic: &str, group: &str, from: &[(u32, u64)]) -> ReadRequest {
    ReadRequest {
        topic: Some(resource(topic)),
        group: Some(resource(group)),
        from: from.iter().map(|&(queue, offset)| QueueOffset { queue, offset }).collect(),
        filter: None,
        max_messages: 1_000,
        max_bytes: 1 << 20,
        wait_ms: 300,
    }
}

/// The status of an answer, and the number of its messages.
pub(crate) async fn counted(mut pieces: Streaming<Piece>) -> (Status, usize) {
    let mut status = None;
    let mut count = 0;
    while let Some(piece) = pieces.message().await.expect("a piece") {
        assert_ne!(status.is_some(), piece.status.is_some(), "exactly the first piece has a status");
        status = status.or(piece.status);
        packed_message::read(&piece.messages, |_, _| count += 1).expect("packed messages");
    }
    (status.expect("a piece"), count)
}

pub(super) async fn library(server: &Server) -> client::Client {
    client::Client::connect(&server.address.to_string()).await.expect("a connection")
}

pub(super) async fn jobs(consumer: &client::Consumer, count: usize) -> Vec<Job> {
    let mut jobs = Vec::new();
    while jobs.len() < count {
        let more = consumer.receive(count, PATIENCE).await.unwrap();
        assert!(!more.is_empty(), "only {} jobs", jobs.len());
        jobs.extend(more);
    }
    jobs
}

/// One message with each field.
fn of_all_kinds() -> Vec<Message> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(b"compressed").unwrap();
    let compressed = |body: Vec<u8>| Message {
        body: body.into(),
        ..message_with("all", "", |system| system.body_encoding = Encoding::Gzip as i32)
    };
    let mut full = message_with("all", "full", |system| {
        system.message_id = "an id of its own".into();
        system.tag = Some("grün".into());
        system.keys = vec!["k2".into(), "k1".into()];
        system.message_group = Some("customer".into());
        system.trace_context = Some("00-ab-cd-01".into());
        system.born_host = "laptop".into();
        system.born_timestamp = Some(prost_types::Timestamp { seconds: 1_700_000_000, nanos: 123_000_000 });
    });
    full.user_properties = [("a".into(), "1".into()), ("ß".into(), "2".into())].into();
    let due = SystemTime::now() + Duration::from_millis(200);
    vec![
        message("all", "plain"),
        full,
        compressed(gzip.finish().unwrap()),
        compressed(b"damaged".to_vec()),
        message("all", &"several pieces".repeat(10_000)),
        message_with("all", "delayed", |system| system.delivery_timestamp = Some(due.into())),
    ]
}

fn assert_same(packed: &Received, official: &Message) {
    let mut expected = official.clone();
    let system = expected.system_properties.as_mut().unwrap();
    // The accessors come first: `raw` decodes the message.
    assert_eq!((packed.id(), packed.tag()), (&*system.message_id, system.tag.as_deref()));
    assert_eq!(packed.topic(), official.topic.as_ref().unwrap().name);
    assert_eq!(packed.message_group(), system.message_group.as_deref());
    assert_eq!((packed.queue(), packed.offset()), (system.queue_id as u32, system.queue_offset() as u64));
    assert_eq!(packed.stored_at(), system.store_timestamp.map(|time| time.try_into().unwrap()));
    assert!(official.user_properties.iter().all(|(name, value)| packed.property(name) == Some(value)));
    assert_eq!(packed.property("missing"), None);
    assert_eq!(packed.is_compressed(), official.body == "damaged");
    let was_undone = system.body_encoding() == Encoding::Gzip && !packed.is_compressed();
    assert_eq!(&packed.body()[..], if was_undone { b"compressed" } else { &official.body[..] });
    assert_eq!((packed.keys(), packed.properties()), (&system.keys[..], &official.user_properties));

    let own = packed.raw().system_properties.as_ref().unwrap();
    assert_eq!(own.body_digest, None, "the library has used the packed call");
    assert_eq!(own.receipt_handle.is_some(), system.receipt_handle.is_some());
    system.receipt_handle.clone_from(&own.receipt_handle);
    system.body_digest = None;
    system.invisible_duration = None;
    assert_eq!(packed.raw(), &expected);
}

/// Reads a topic with one queue in all four ways.
async fn compare(server: &Server, topic: &str, count: usize) {
    let official = server.client("official").await;
    let library = library(server).await;
    let mut received = Vec::new();
    while received.len() < count {
        received.extend(official.receive(receive(topic, "one", 5_000)).await.1);
    }
    let jobs = jobs(&library.consumer("other", topic), count).await;
    for (job, message) in jobs.iter().zip(&received) {
        assert_same(job, message);
        assert_eq!(job.attempt(), 1);
    }
    let pulled = pulled(&official, pull(topic, 0, 0, 300)).await.1;
    assert_eq!(pulled.len(), count);
    let mut reader = library.reader(topic).to_end().open().await.unwrap();
    for message in &pulled {
        assert_same(&reader.next().await.unwrap().unwrap(), message);
    }
    assert!(reader.next().await.unwrap().is_none());
}

#[tokio::test]
async fn a_message_is_the_same_by_either_call() {
    let server = Server::start().await;
    let official = server.client("c").await;
    server.topic("all", TopicType::Mixed, 1).await;
    for message in of_all_kinds() {
        official.send(message).await;
    }
    compare(&server, "all", of_all_kinds().len()).await;

    server.topic("levels", TopicType::Priority, 1).await;
    official.send(message_with("levels", "urgent", |system| system.priority = Some(3))).await;
    compare(&server, "levels", 1).await;

    server.topic("failing", TopicType::Normal, 1).await;
    bury(&official, "failing", "buriers", &["dead"]).await;
    compare(&server, "%DLQ%buriers", 1).await;
}

#[tokio::test]
async fn each_acknowledgement_has_its_own_result() {
    let server = Server::start().await;
    let official = server.client("c").await;
    server.topic("jobs", TopicType::Normal, 1).await;
    for body in ["plain", "extended", "ended", "by the other service", "of the other service"] {
        official.send(message("jobs", body)).await;
    }
    let consumer = library(&server).await.consumer("g", "jobs");
    let mut jobs = jobs(&consumer, 4).await;
    let foreign = official.receive(receive("jobs", "g", 5_000)).await.1;
    assert_eq!(official.ack("jobs", "g", std::slice::from_ref(jobs[3].raw())).await.status, Some(ok()));
    jobs[1].extend(Duration::from_secs(60)).await.unwrap();
    official.nack("jobs", "g", jobs[2].raw()).await;
    jobs[3] = jobs[0].clone();
    let results = timeout(PATIENCE, consumer.ack_all(&jobs)).await.unwrap();
    let kinds: Vec<_> = results.iter().map(|result| result.as_ref().err().map(client::Error::kind)).collect();
    assert_eq!(kinds, [None, None, Some(ErrorKind::LeaseLost), None]);

    let lease = |receipt: &[u8]| Lease {
        receipt: receipt.to_vec().into(),
        message_id: vec![0xff].into(),
        following: 0,
    };
    let valid = unhex(receipt(&foreign[0]).as_bytes()).unwrap();
    let acknowledge = async |leases| {
        let request =
            AcknowledgeRequest { topic: Some(resource("jobs")), group: Some(resource("g")), leases };
        stub(&server).await.acknowledge_packed(official.request(request)).await.unwrap().into_inner()
    };
    let answer = acknowledge(vec![lease(b""), lease(&valid), lease(&vec![0; valid.len()])]).await;
    let failures: Vec<_> =
        answer.failures.iter().map(|it| (it.index, it.status.as_ref().unwrap().code())).collect();
    assert_eq!(failures, [0, 2].map(|index| (index, Code::InvalidReceiptHandle)));
    for count in [0, broker::limits::ACK_ENTRIES_MAX + 1] {
        assert_eq!(acknowledge(vec![lease(&valid); count]).await.status.unwrap().code(), Code::BadRequest);
    }
}

#[tokio::test]
async fn one_read_covers_all_queues_within_its_bytes() {
    let server = Server::start_with(2, |_| {}).await;
    let official = server.client("c").await;
    server.topic("wide", TopicType::Normal, 40).await;
    let library = library(&server).await;
    let mut waiting = library.reader("wide").open().await.unwrap();
    let body = |number: usize| format!("{number:010000}");
    let sent = library.send_all((0..500).map(|number| client::Message::new("wide", body(number)))).await;
    assert!(sent.iter().all(Result::is_ok));

    let mut numbers = Vec::new();
    for _ in 0..500 {
        let before = waiting.positions();
        let message = timeout(PATIENCE, waiting.next()).await.unwrap().unwrap().unwrap();
        assert_eq!(message.offset(), before[&message.queue()]);
        numbers.push(message.text().unwrap().parse::<usize>().unwrap());
    }
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..500));

    let all: Vec<_> = (0..40).map(|queue| (queue, 0)).collect();
    let request = official.request(ReadRequest { max_bytes: 105_000, ..read("wide", "", &all) });
    let (status, count) = counted(stub(&server).await.read_packed(request).await.unwrap().into_inner()).await;
    assert!(status == ok() && (1..=10).contains(&count), "{status:?}, {count}");
}

#[tokio::test]
async fn an_offset_beyond_its_queue_does_not_stop_the_other_queues() {
    let server = Server::start().await;
    server.topic("two", TopicType::Normal, 2).await;
    let library = library(&server).await;
    let queue = library.send(client::Message::new("two", "one")).await.unwrap().queue.unwrap();
    let mut reader = library.reader("two").resume([(1 - queue, 7)].into()).open().await.unwrap();
    let mut has_message = false;
    let mut has_error = false;
    let both = async {
        while !(has_message && has_error) {
            match reader.next().await {
                Ok(message) => has_message = message.is_some(),
                Err(error) => has_error = error.code() == Some(Code::IllegalOffset as i32),
            }
        }
    };
    timeout(PATIENCE, both).await.unwrap();
    assert_eq!(reader.positions(), [(queue, 1), (1 - queue, 7)].into());
}

#[tokio::test]
async fn a_reader_pulls_each_queue_below_the_feature_level_of_packed_reads() {
    let server = Server::start_at(FeatureLevel(11)).await;
    let official = server.client("c").await;
    server.topic("older", TopicType::Normal, 3).await;
    let refused = stub(&server).await.read_packed(official.request(read("older", "", &[(0, 0)]))).await;
    assert_eq!(refused.err().map(|status| status.code()), Some(tonic::Code::Unimplemented));

    let library = library(&server).await;
    let waiting = library.reader("older").open().await.unwrap();
    let sent =
        library.send_all((0..200).map(|number| client::Message::new("older", format!("{number}")))).await;
    assert!(sent.iter().all(Result::is_ok));
    let mut readers = [waiting, library.reader("older").to_end().open().await.unwrap()];
    for reader in &mut readers {
        let mut numbers = Vec::new();
        for _ in 0..200 {
            let message = timeout(PATIENCE, reader.next()).await.unwrap().unwrap().unwrap();
            assert!(system(message.raw()).body_digest.is_some(), "the library has used a pull");
            numbers.push(message.text().unwrap().parse::<usize>().unwrap());
        }
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..200));
    }
    assert!(timeout(PATIENCE, readers[1].next()).await.unwrap().unwrap().is_none());
}

#[tokio::test]
async fn a_committed_message_is_the_same_by_either_call() {
    let server = Server::start().await;
    let official = server.client("c").await;
    server.topic("payments", TopicType::Transaction, 1).await;
    let half = message_with("payments", "paid", |system| {
        system.message_type = MessageType::Transaction as i32;
        system.orphaned_transaction_recovery_duration = Some(seconds(600));
    });
    let sent = official.send_all(vec![half]).await;
    assert_eq!(sent.status, Some(ok()));
    let commit = official.request(EndTransactionRequest {
        topic: Some(resource("payments")),
        message_id: sent.entries[0].message_id.clone(),
        transaction_id: sent.entries[0].transaction_id.clone(),
        resolution: TransactionResolution::Commit as i32,
        ..EndTransactionRequest::default()
    });
    let ended = official.stub.clone().end_transaction(commit).await.unwrap().into_inner();
    assert_eq!(ended.status, Some(ok()));
    compare(&server, "payments", 1).await;
}

/// Receives the only message of a topic by both calls, as the groups `one` and `other`. Returns the official message, and the packed
/// record. It does without the library, which has neither namespaces nor lite topics.
async fn received_alike(
    server: &Server,
    official: &Client,
    namespace: &str,
    topic: &str,
) -> (Message, MessageRecord) {
    let named = |name: &str| Some(Resource { resource_namespace: namespace.into(), name: name.into() });
    let asking = |group: &str| {
        let mut request = receive(topic, group, 20_000);
        request.group = named(group);
        request.message_queue.as_mut().unwrap().topic = named(topic);
        request
    };
    let (status, mut messages) = official.receive(asking("one")).await;
    assert_eq!((status, messages.len()), (ok(), 1));
    let expected = messages.remove(0);
    let own = system(&expected);

    let answer = stub(server).await.receive_packed(official.request(asking("other"))).await;
    let piece = answer.unwrap().into_inner().message().await.unwrap().expect("a piece");
    assert_eq!(piece.status, Some(ok()));
    let mut located = Vec::new();
    packed_message::read(&piece.messages, |it, _| located.push(it)).expect("packed messages");
    assert_eq!(located.len(), 1);
    let Located { head, record, .. } = located.remove(0);
    let record = MessageRecord::decode(&piece.messages.slice(record)).expect("an intact record");
    assert_eq!((head.queue, head.offset), (own.queue_id as u32, own.queue_offset() as u64));
    assert_eq!((&record.message_id, &record.body), (&own.message_id, &expected.body));
    (expected, record)
}

#[tokio::test]
async fn a_message_of_a_namespace_is_the_same_by_either_call() {
    let server = Server::start().await;
    let official = server.client("c").await;
    server.topic("shop%orders", TopicType::Normal, 1).await;
    bury(&official, "shop%orders", "shop%buriers", &["dead"]).await;
    let (original, _) = received_alike(&server, &official, "shop", "orders").await;
    assert_eq!(system(&original).dead_letter_queue, None);
    let (letter, record) = received_alike(&server, &official, "shop", "%DLQ%buriers").await;
    assert_eq!(record.topic, "shop%orders");
    assert_eq!(system(&letter).dead_letter_queue.as_ref().expect("an origin").topic, "orders");
}

#[tokio::test]
async fn a_message_of_a_lite_topic_is_the_same_by_either_call() {
    let server = Server::start().await;
    let official = server.client("c").await;
    server.topic("devices", TopicType::Lite, 4).await;
    official.send(message_with("devices", "on", |system| system.lite_topic = Some("lamp".into()))).await;
    for group in ["one", "other"] {
        let request = official.request(SyncLiteSubscriptionRequest {
            action: LiteSubscriptionAction::CompleteAdd as i32,
            topic: Some(resource("devices")),
            group: Some(resource(group)),
            lite_topic_set: vec!["lamp".into()],
            ..SyncLiteSubscriptionRequest::default()
        });
        let answer = official.stub.clone().sync_lite_subscription(request).await.unwrap().into_inner();
        assert_eq!(answer.status, Some(ok()));
    }
    let (received, record) = received_alike(&server, &official, "", "devices").await;
    assert_eq!(record.lite_topic.as_deref(), Some("lamp"));
    assert_eq!(system(&received).lite_topic.as_deref(), Some("lamp"));
}
