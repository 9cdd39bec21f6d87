//! A replica whose disk does not answer reads.

use proto::packed::packed_client::PackedClient;
use proto::packed::{QueueOffset, ReadRequest};
use proto::v2::{Code, Resource};
use rustix::fs::{CWD, Mode, mkfifoat};
use testkit::{Local, STEADY};
use tokio::runtime::Runtime;
use wire::packed_message;

use crate::cluster::damage::{BODY, FILLER_BYTES, FIRST_SEGMENT, group_dir};
use crate::cluster::repair::{MESSAGES, send};

/// Reads all of `orders` at a node. Returns the next offset of each first piece, and the offsets of the messages.
async fn read(endpoint: &str) -> (Vec<u64>, Vec<u64>) {
    let mut request = tonic::Request::new(ReadRequest {
        topic: Some(Resource { name: "orders".into(), ..Resource::default() }),
        from: vec![QueueOffset::default()],
        max_messages: 1_000,
        max_bytes: 1 << 20,
        ..ReadRequest::default()
    });
    request.metadata_mut().insert("x-mq-client-id", "reader".parse().unwrap());
    request.metadata_mut().insert(wire::LOOK_HEADER, "true".parse().unwrap());
    let mut stub = PackedClient::connect(format!("http://{endpoint}")).await.unwrap();
    let mut pieces = stub.read_packed(request).await.unwrap().into_inner();
    let (mut next, mut offsets) = (Vec::new(), Vec::new());
    while let Some(piece) = pieces.message().await.unwrap() {
        assert!(piece.status.as_ref().is_none_or(|status| status.code() == Code::Ok), "{piece:?}");
        next.extend(piece.queues.iter().map(|queue| queue.next_offset));
        let read = packed_message::read(&piece.messages, |message, body| {
            assert_eq!(body, BODY);
            offsets.push(message.head.offset);
        });
        read.unwrap();
    }
    (next, offsets)
}

#[test]
fn a_follower_that_cannot_load_a_read_answers_anew_with_the_records_of_the_leader() {
    let (local, _) = Local::start_with(3, 1, &[("LEDGERMQ_LOG__SEGMENT_BYTES", "64MiB"), STEADY]);
    local.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    local.client(&["topic", "create", "filler", "--queues", "1"]).code(0);
    send(&local, MESSAGES);
    // These end the first segment, and push the orders out of the memory of the nodes.
    local.client(&["send", "filler", "--body", &"x".repeat(FILLER_BYTES), "--count", "700"]).code(0);
    local.client(&["cluster", "digest", "--wait", "60s"]).code(0);
    let follower = local.leader("g1") % 3 + 1;
    // Opening a named pipe waits for a writer, which never comes.
    let segment = group_dir(&local, follower, "g1").join("log").join(FIRST_SEGMENT);
    std::fs::remove_file(&segment).unwrap();
    mkfifoat(CWD, &segment, Mode::RUSR).unwrap();

    let (runtime, end) = (Runtime::new().unwrap(), MESSAGES as u64);
    // A follower without a grant asks the leader at once, and sends only one first piece.
    testkit::until("the follower begins an answer twice", || {
        let (next, offsets) = runtime.block_on(read(&local.endpoint_of(follower)));
        assert_eq!(offsets, Vec::from_iter(0..end));
        next == [end, end]
    });
    local.local(&["kill", &follower.to_string()]).code(0);
}
