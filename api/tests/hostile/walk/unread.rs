//! Clients that ask for a large message on each port, and never read it.

use std::any::Any;
use std::time::Duration;

use prost::Message;
use proto::admin::TraceMessageRequest;
use proto::packed::{QueueOffset, ReadRequest};
use proto::v2::{MessageQueue, PullMessageRequest, ReceiveMessageRequest, Resource};
use testkit::BROKER;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep_until};

use super::{grpc, http, older_client};
use crate::edge::rocketmq4::client::code;
use crate::hostile::attacks::until;
use crate::hostile::{MACHINE, Node};

const LIMIT_MIB: u64 = 64;
/// JSON has six bytes for each of its zeros.
const MESSAGE_MIB: usize = 4;
/// More than fit into the limit.
const CLIENTS: usize = 24;
/// Common load balancers use an idle connection for 60 s.
const IDLE: Duration = Duration::from_secs(61);

/// The ways in which a node makes a large answer.
#[derive(Clone, Copy, Debug)]
enum Way {
    GrpcReceive,
    GrpcPull,
    PackedReceive,
    PackedRead,
    GrpcAdmin,
    OlderPull,
    OlderPop,
    HttpAdmin,
    HttpReceive,
}

const WAYS: [Way; 9] = [
    Way::GrpcReceive,
    Way::GrpcPull,
    Way::PackedReceive,
    Way::PackedRead,
    Way::GrpcAdmin,
    Way::OlderPull,
    Way::OlderPop,
    Way::HttpAdmin,
    Way::HttpReceive,
];

/// Asks for the message as a new consumer group. The client stays connected until it is dropped.
async fn ask(node: &Node, way: Way, number: usize) -> Box<dyn Any> {
    let group = format!("{way:?}-{number}");
    let resource = |name: &str| Some(Resource { name: name.to_owned(), ..Resource::default() });
    let message_queue = Some(MessageQueue { topic: resource("large"), ..MessageQueue::default() });
    let seconds = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
    let by_grpc = async |path: &str, request| Box::new(grpc::begin(node.port, path, "admin", request).await);
    match way {
        Way::GrpcReceive | Way::PackedReceive => {
            let request = ReceiveMessageRequest {
                group: resource(&group),
                message_queue,
                batch_size: 1,
                invisible_duration: seconds(600),
                long_polling_timeout: seconds(20),
                ..Default::default()
            };
            let path = match way {
                Way::PackedReceive => "/ledgermq.packed.v1.Packed/ReceivePacked",
                _ => "/apache.rocketmq.v2.MessagingService/ReceiveMessage",
            };
            by_grpc(path, request.encode_to_vec()).await
        }
        Way::PackedRead => {
            let from = vec![QueueOffset::default()];
            let request = ReadRequest { topic: resource("large"), from, ..Default::default() };
            by_grpc("/ledgermq.packed.v1.Packed/ReadPacked", request.encode_to_vec()).await
        }
        Way::GrpcPull => {
            let request = PullMessageRequest {
                group: resource(&group),
                message_queue,
                batch_size: 1,
                ..Default::default()
            };
            by_grpc("/apache.rocketmq.v2.MessagingService/PullMessage", request.encode_to_vec()).await
        }
        Way::GrpcAdmin => {
            let request = TraceMessageRequest { id: "one".into(), topic: "large".into(), place: None };
            by_grpc("/ledgermq.admin.v1.Admin/TraceMessage", request.encode_to_vec()).await
        }
        // Two answers are more than the buffers of a socket take.
        Way::OlderPull | Way::OlderPop => {
            let mut client = older_client(node.port + BROKER).await;
            for group in [format!("{group}a"), format!("{group}b")] {
                let names =
                    [("consumerGroup", &*group), ("topic", "large"), ("queueId", "0"), ("maxMsgNums", "1")];
                let pull =
                    [("queueOffset", "0"), ("sysFlag", "4"), ("subscription", "*"), ("commitOffset", "0")];
                let pop =
                    [("invisibleTime", "600000"), ("pollTime", "20000"), ("exp", "*"), ("expType", "TAG")];
                let (code, more) =
                    if matches!(way, Way::OlderPull) { (code::PULL, pull) } else { (code::POP, pop) };
                client.ask(code, &[&names[..], &more].concat(), b"").await;
            }
            Box::new(client)
        }
        Way::HttpAdmin => {
            by_http(node, &http::head("GET /api/v1/messages/one/body?topic=large", "", 0).repeat(2)).await
        }
        Way::HttpReceive => {
            let body = r#"{"topic": "large"}"#;
            by_http(
                node,
                &(http::head(&format!("POST /api/v1/groups/{group}/receive"), "", body.len()) + body),
            )
            .await
        }
    }
}

async fn by_http(node: &Node, requests: &str) -> Box<dyn Any> {
    let mut stream = http::connect(node).await;
    stream.write_all(requests.as_bytes()).await.expect("sent");
    stream.read_u8().await.expect("the answer begins");
    Box::new(stream)
}

#[tokio::test]
async fn unread_answers_count_until_their_timeout_and_idle_connections_stay() {
    let _beside = MACHINE.read().await;
    let node = Node::configured(
        &format!("[limits]\nanswer_bytes = '{LIMIT_MIB}MiB'\naddress_share_percent = 100"),
        6 * LIMIT_MIB,
    );
    let (mut used, mut unused) = (http::connect(&node).await, http::connect(&node).await);
    let health = http::head("GET /livez", "", 0);
    used.write_all(health.as_bytes()).await.expect("sent");
    assert_eq!(http::read_answer(&mut used).await.status, 200);
    let idle_until = Instant::now() + IDLE;
    // Beside the rest, which can take longer on a busy machine.
    let idle = tokio::spawn(async move {
        sleep_until(idle_until).await;
        for stream in [&mut used, &mut unused] {
            stream.write_all(health.as_bytes()).await.expect("the connection is open");
            assert_eq!(http::read_answer(stream).await.status, 200);
        }
    });

    for (line, body) in [
        ("POST /api/v1/topics", br#"{"name": "large", "queues": 1}"#.to_vec()),
        ("POST /api/v1/topics/large/send?message_id=one", vec![0; MESSAGE_MIB << 20]),
    ] {
        let answer = http::call(&node, line, "admin", "", &body).await;
        assert_eq!(answer.status, 200, "{}", answer.body);
    }
    let before = node.memory_mib();
    let unread_mib = async || node.metric("ledgermq_answer_bytes", "").await as u64 >> 20;
    let refused = async || node.metric("ledgermq_refused_total", "what=\"answer_bytes\"").await;
    for way in WAYS {
        let earlier = refused().await;
        let mut clients = Vec::new();
        for number in 0..CLIENTS {
            clients.push(ask(&node, way, number).await);
        }
        println!("{way:?}: {} MiB are unread", unread_mib().await);
        until(async || refused().await > earlier && unread_mib().await > LIMIT_MIB / 2).await;
        assert!(unread_mib().await < 2 * LIMIT_MIB, "{way:?}");
        drop(clients);
        until(async || unread_mib().await == 0).await;
    }
    let grown = node.memory_mib().saturating_sub(before);
    assert!(grown < 6 * LIMIT_MIB, "the node grew by {grown} MiB");

    let mut still_connected = Vec::new();
    for way in WAYS {
        let earlier = unread_mib().await;
        still_connected.push(ask(&node, way, CLIENTS).await);
        until(async || unread_mib().await > earlier).await;
    }
    until(async || unread_mib().await == 0).await;
    idle.await.expect("idle connections stay open");
}
