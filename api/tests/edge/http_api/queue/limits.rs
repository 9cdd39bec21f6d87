//! The limits and quotas of the broker apply, and long polls leave room for the rest of the port.

use std::time::Duration;

use broker::Caller;
use broker::connections::usage::LimitedResource::{self, AnswerBytes, Connections, LongPolls, Requests};
use broker::operations::receive::ReceiveRequest;
use serde_json::{Value, json};
use testkit::BEFORE_TIMERS;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use web_port::limits::HTTP_CONNECTIONS_MAX;

use super::super::calls::eventually;
use super::Scene;
use crate::edge::support::{receive, system};

/// Longer than a test waits: a poll that ends was ended by the test.
const LONG_POLL_MS: u64 = 600_000;

impl Scene {
    async fn begin_poll(&self) -> TcpStream {
        self.port
            .begin(
                "POST",
                "/api/v1/groups/workers/receive",
                &[],
                r#"{"topic": "jobs", "max": 32, "lease": "1h"}"#,
            )
            .await
    }

    async fn until_held(&self, what: LimitedResource, amount: usize) {
        eventually(|| async { (self.broker().usage.held(what) == amount).then_some(Value::Null) }).await;
    }
}

async fn rest_of(mut stream: TcpStream) -> String {
    let mut answer = String::new();
    timeout(BEFORE_TIMERS, stream.read_to_string(&mut answer)).await.expect("in time").expect("an answer");
    answer
}

#[tokio::test]
async fn long_polls_leave_room_for_the_console_and_end_with_their_clients() {
    let scene = Scene::start_with(|options| options.limits.long_poll_max_ms = LONG_POLL_MS).await;
    // One address may have half of the port's connections.
    let mut polls = Vec::new();
    while polls.len() <= HTTP_CONNECTIONS_MAX / 2 {
        for _ in 0..65 {
            polls.push(scene.begin_poll().await);
        }
        scene.until_held(LongPolls, polls.len()).await;
    }
    for path in ["/healthz", "/readyz", "/console/", "/api/v1/topics"] {
        assert_eq!(scene.port.ask("GET", path, &[], "").await.status, 200, "{path}");
    }
    polls.truncate(1);
    for what in [LongPolls, Requests, Connections] {
        scene.until_held(what, 1).await;
    }
    scene.done("/topics/jobs/send", "wake up").await;
    let answer = rest_of(polls.remove(0)).await;
    assert!(answer.contains(r#""attempt":1,"#) && answer.contains(r#""body":"wake up""#), "{answer}");
}

#[tokio::test]
async fn messages_that_a_lost_client_was_not_sent_are_released() {
    let scene = Scene::start().await;
    // More than the buffers of the server and of a socket take.
    let batch = json!({ "messages": vec![json!({ "body": "x".repeat(1 << 20) }); 8] }).to_string();
    for _ in 0..2 {
        scene.done("/topics/jobs/send-batch", &batch).await;
    }
    let mut poll = scene.begin_poll().await;
    assert_eq!(poll.read_u8().await.unwrap(), b'H');
    assert!(scene.broker().usage.held(AnswerBytes) > 0);
    drop(poll);
    scene.until_held(AnswerBytes, 0).await;
    assert_eq!(scene.receive(json!({})).await.len(), 1, "its lease was for an hour");
}

#[tokio::test]
async fn a_receive_ends_early_while_others_overdraw_the_limit_of_answers() {
    let scene = Scene::start().await;
    // More than the buffers of the server and of a socket take.
    let batch = json!({ "messages": vec![json!({ "body": "x".repeat(1 << 20) }); 8] }).to_string();
    for _ in 0..2 {
        scene.done("/topics/jobs/send-batch", &batch).await;
    }
    let mut poll = scene.begin_poll().await;
    assert_eq!(poll.read_u8().await.unwrap(), b'H');
    let usage = scene.broker().usage.clone();
    let unread = usage.keep(&usage.holder([10, 0, 0, 1].into()), AnswerBytes, 1 << 30);
    let answer = rest_of(poll).await;
    assert!(answer.contains("]}\r\n"), "the answer is complete");
    drop(unread);
    let sent = answer.matches(r#""receipt":"#).count();
    let next = scene.receive(json!({})).await.remove(0);
    assert_eq!(next["attempt"], 1);
    assert!(next["offset"].as_u64() >= Some(sent as u64), "{sent} messages are leased");
}

#[tokio::test]
async fn workers_beyond_a_limit_and_those_of_a_stopping_node_are_refused() {
    let mut scene = Scene::start_with(|options| {
        let limits = &mut options.limits;
        (limits.connections, limits.address_share_percent, limits.long_poll_max_ms) = (1, 100, LONG_POLL_MS);
    })
    .await;
    let poll = scene.begin_poll().await;
    scene.until_held(LongPolls, 1).await;
    // This client wants to keep its connection.
    let mut second = TcpStream::connect(scene.port.address()).await.unwrap();
    second
        .write_all(b"POST /api/v1/groups/workers/receive HTTP/1.1\r\nhost: localhost\r\n\r\n")
        .await
        .unwrap();
    let refusal = rest_of(second).await;
    assert!(refusal.starts_with("HTTP/1.1 503") && refusal.contains("connection: close"), "{refusal}");
    assert!(refusal.contains("too many connections"), "{refusal}");

    let _still_stopping = scene.broker();
    scene.server.stop.take();
    assert!(rest_of(poll).await.ends_with(r#"{"messages":[]}"#));
    scene.until_held(Connections, 0).await;
    assert_eq!(scene.work("receive", json!({})).await.status, 503);
}

#[tokio::test]
async fn a_stopping_node_finishes_a_poll_without_a_wait() {
    let scene = Scene::start().await;
    scene.done("/topics/jobs/send", "job").await;
    let broker = scene.broker();
    let caller = Caller { client_id: "worker".into(), is_own: true, ..Caller::default() };
    let consumer = broker.consumer(&caller, "jobs".into(), "workers".into()).unwrap();
    let (wait, lease) = (Some(Duration::ZERO), Some(Duration::from_secs(60)));
    broker.stopping.cancel();
    let received =
        consumer.receive(ReceiveRequest { max: 1, wait, lease, ..ReceiveRequest::default() }).await;
    assert_eq!(received.err(), None);
}

#[tokio::test]
async fn sizes_and_quotas_are_those_of_the_broker() {
    let scene = Scene::start_with(|options| {
        (options.limits.body_bytes, options.limits.client_bytes_per_s) = (2_000, 1)
    })
    .await;
    let large = scene.post("/topics/jobs/send", &"x".repeat(2_001)).await;
    assert_eq!(
        (large.status, large.json()["error"]["reason"].as_str()),
        (413, Some("MESSAGE_BODY_TOO_LARGE"))
    );
    let mut huge = TcpStream::connect(scene.port.address()).await.unwrap();
    let head = b"POST /api/v1/topics/jobs/send HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 99000000\r\n\r\n";
    huge.write_all(head).await.unwrap();
    assert!(rest_of(huge).await.starts_with("HTTP/1.1 413"));

    scene.done("/topics/jobs/send", &"x".repeat(2_000)).await;
    let over = scene.post("/topics/jobs/send-batch", r#"{"messages": [{"body": "x"}]}"#).await;
    assert_eq!((over.status, over.header("retry-after")), (503, Some("1")));
    assert_eq!(over.json()["error"]["reason"], "TOO_MANY_REQUESTS");
    let another =
        scene.port.ask("POST", "/api/v1/topics/jobs/send", &[("x-mq-client-id", "another")], "x").await;
    assert_eq!(another.status, 200, "each client has its own quota");
    assert_eq!(scene.stored("jobs").await, 2);
}

#[tokio::test]
async fn a_message_keeps_only_the_known_fields_of_a_later_traceparent() {
    let scene = Scene::start().await;
    let ids = "0123456789abcdef0123456789abcdef-0123456789abcdef";
    let later = format!("01-{ids}-01-{}", "x".repeat(1_000));
    for (header, kept) in [(later, format!("00-{ids}-01")), (format!("00-{ids}-03"), format!("00-{ids}-03"))]
    {
        let sent =
            scene.port.ask("POST", "/api/v1/topics/jobs/send", &[("traceparent", &header)], "job").await;
        assert_eq!(sent.status, 200);
        let (_, received) = scene.server.client("c1").await.receive(receive("jobs", "workers", 5_000)).await;
        assert_eq!(system(&received[0]).trace_context, Some(kept));
    }
}
