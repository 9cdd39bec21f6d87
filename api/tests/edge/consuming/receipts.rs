//! Invalid receipt handles: unknown, outdated, forged, or from another group or topic.

use machine::catalog::TopicType;
use machine::hash::hash64;
use proto::v2::receive_message_response::Content;
use proto::v2::{
    AckMessageEntry, AckMessageRequest, ChangeInvisibleDurationRequest, Code,
    ForwardMessageToDeadLetterQueueRequest, Message, ReceiveMessageRequest, Status,
};
use testkit::test_deadline;
use tokio::time::Instant;

use crate::edge::support::*;

/// Uses a receipt for every call that needs one. Each must reject it.
async fn refused(client: &Client, (topic, group): (&str, &str), handle: &str, why: &str) {
    for (what, status) in statuses(client, (topic, group), handle).await {
        // Clients repeat this call until it succeeds. So it returns OK without an effect if the lease has ended.
        if what == "bury" && status.code() == Code::Ok {
            continue;
        }
        assert_eq!(status.code(), Code::InvalidReceiptHandle, "{what}, {why}: {}", status.message);
        assert!(status.message.contains("receipt handle"), "{what}, {why}: {}", status.message);
    }
}

async fn statuses(
    client: &Client,
    (topic, group): (&str, &str),
    handle: &str,
) -> Vec<(&'static str, Status)> {
    let (group, topic) = (Some(resource(group)), Some(resource(topic)));
    let (id, receipt_handle) = (message_id(), handle.to_owned());
    let entry =
        AckMessageEntry { message_id: id.clone(), receipt_handle: receipt_handle.clone(), lite_topic: None };
    let ack = AckMessageRequest { group: group.clone(), topic: topic.clone(), entries: vec![entry] };
    let change = ChangeInvisibleDurationRequest {
        group: group.clone(),
        topic: topic.clone(),
        receipt_handle: receipt_handle.clone(),
        invisible_duration: Some(seconds(0)),
        message_id: id.clone(),
        ..ChangeInvisibleDurationRequest::default()
    };
    let bury = ForwardMessageToDeadLetterQueueRequest {
        group,
        topic,
        receipt_handle,
        message_id: id,
        delivery_attempt: 1,
        max_delivery_attempts: 1,
        lite_topic: None,
    };
    let mut stub = client.stub.clone();
    let ack = stub.ack_message(client.request(ack)).await.unwrap().into_inner();
    let change = stub.change_invisible_duration(client.request(change)).await.unwrap().into_inner();
    let bury = stub.forward_message_to_dead_letter_queue(client.request(bury)).await.unwrap().into_inner();
    let ack = ack.entries[0].status.clone();
    let all = [("acknowledge", ack), ("change", change.status), ("bury", bury.status)];
    all.into_iter().map(|(what, status)| (what, status.expect("a status"))).collect()
}

/// Changes one byte of the handle's content, and corrects the checksum.
fn forged(handle: &str, at: usize) -> String {
    let byte = |at: usize| u8::from_str_radix(&handle[2 * at..2 * at + 2], 16).expect("hex");
    let mut content: Vec<u8> = (0..handle.len() / 2 - 4).map(byte).collect();
    content[at] ^= 1;
    let sum = hash64(&content) as u32;
    content.extend(sum.to_be_bytes());
    content.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[tokio::test]
async fn a_receipt_that_is_not_the_newest_of_its_lease_changes_nothing() {
    let server = Server::start_with(2, |_| {}).await;
    for topic in ["t", "other"] {
        server.topic(topic, TopicType::Normal, 1).await;
    }
    let client = server.client("c1").await;
    client.send(message("t", "x")).await;
    let (_, received) = client.receive(receive("t", "g", 5_000)).await;
    let held = receipt(&received[0]);
    // Give the other group a cursor in the queue too.
    client.receive(receive("t", "h", 5_000)).await;

    for unknown in ["", "unknown", &held[2..], &format!("{held}00"), &held.replace('0', "1")] {
        refused(&client, ("t", "g"), unknown, unknown).await;
    }
    refused(&client, ("t", "h"), &held, "of another group").await;
    refused(&client, ("other", "g"), &held, "of another topic").await;
    // Forge each byte except the attempt, which is only informative.
    for at in 0..37 {
        refused(&client, ("t", "g"), &forged(&held, at), &format!("byte {at} is forged")).await;
    }

    // The lease is unchanged: its own receipt can extend it, and is then replaced.
    let request = ChangeInvisibleDurationRequest {
        group: Some(resource("g")),
        topic: Some(resource("t")),
        receipt_handle: held.clone(),
        invisible_duration: Some(seconds(60)),
        message_id: system(&received[0]).message_id.clone(),
        ..ChangeInvisibleDurationRequest::default()
    };
    let changed = client.stub.clone().change_invisible_duration(client.request(request)).await.unwrap();
    let newer = changed.into_inner().receipt_handle;
    assert_ne!(newer, held);
    let old = statuses(&client, ("t", "g"), &held).await;
    assert_eq!(old[0].1.code(), Code::InvalidReceiptHandle, "it was replaced");

    let with = |handle: &str| {
        let mut message: Message = received[0].clone();
        message.system_properties.as_mut().unwrap().receipt_handle = Some(handle.to_owned());
        message
    };
    assert_eq!(client.ack("t", "g", &[with(&newer)]).await.status, Some(ok()));
    assert_eq!(client.ack("t", "g", &[with(&newer)]).await.status, Some(ok()), "a repetition");
    let (status, again) = client.receive(receive("t", "g", 200)).await;
    assert_eq!((status.code(), again.len()), (Code::MessageNotFound, 0), "it is acknowledged");
    let (status, dead) = client.receive(receive("%DLQ%g", "inspectors", 200)).await;
    assert_eq!((status.code(), dead.len()), (Code::MessageNotFound, 0), "there is no dead letter");
}

#[tokio::test]
async fn a_receipt_of_before_a_message_came_again_settles_nothing() {
    let server = Server::start().await;
    server.topic("t", TopicType::Normal, 1).await;
    let client = server.client("c1").await;
    client.send(message("t", "x")).await;
    let (_, first) = client.receive(receive("t", "g", 5_000)).await;
    let give_back = ChangeInvisibleDurationRequest {
        group: Some(resource("g")),
        topic: Some(resource("t")),
        receipt_handle: receipt(&first[0]),
        invisible_duration: Some(seconds(0)),
        message_id: system(&first[0]).message_id.clone(),
        ..ChangeInvisibleDurationRequest::default()
    };
    let given_back = client.stub.clone().change_invisible_duration(client.request(give_back)).await.unwrap();
    let given_back = given_back.into_inner().receipt_handle;
    let (_, second) = client.receive(receive("t", "g", 10_000)).await;
    assert_eq!(system(&second[0]).delivery_attempt, Some(2));
    for replayed in [&receipt(&first[0]), &given_back] {
        refused(&client, ("t", "g"), replayed, "from the previous delivery").await;
    }
    assert_eq!(client.ack("t", "g", &second).await.status, Some(ok()));
}

/// Sends messages to `demo`, and breaks off the answer that has them.
async fn break_off(client: &Client, request: ReceiveMessageRequest) {
    for letter in ["a", "b", "c", "d", "e", "f"] {
        client.send(message("demo", &letter.repeat(3 << 20))).await;
    }
    // The answer is longer than the client's window, so the node cannot send all of it.
    let request = client.request(request);
    let mut answer = client.stub.clone().receive_message(request).await.expect("a stream").into_inner();
    let first = answer.message().await.expect("a frame").expect("not the end").content;
    assert_eq!(first, Some(Content::Status(ok())));
    drop(answer);
}

/// Breaks off a push consumer's call, and waits until another client has the unsent messages.
async fn unsent_messages_go_to_another_client(attempt_id: Option<String>) {
    let server = Server::start().await;
    let client = server.client("c1").await;
    break_off(&client, ReceiveMessageRequest { attempt_id, ..push("demo", "g", 5_000) }).await;
    // The client stays online, so the node renews its leases.
    let (other, deadline) = (server.client("c2").await, test_deadline());
    let mut attempts = Vec::new();
    while attempts.len() < 2 {
        assert!(Instant::now() < deadline, "the messages stay leased");
        let (_, messages) = other.receive(push("demo", "g", 5_000)).await;
        attempts.extend(messages.iter().map(|message| system(message).delivery_attempt));
    }
    assert!(attempts.iter().all(|attempt| *attempt == Some(1)), "{attempts:?}");
}

#[tokio::test]
async fn messages_that_a_client_does_not_read_go_to_another_one() {
    unsent_messages_go_to_another_client(None).await;
}

#[tokio::test]
async fn messages_of_an_attempt_that_no_call_follows_go_to_another_client() {
    unsent_messages_go_to_another_client(Some(message_id())).await;
}

/// The push consumer for Python repeats its attempt. The repeat comes before or after the withdrawal, and both must be safe.
#[tokio::test]
async fn a_repeat_of_a_broken_call_keeps_the_messages_that_it_gets() {
    let server = Server::start().await;
    let client = server.client("c1").await;
    let attempt = || ReceiveMessageRequest { attempt_id: Some("a".into()), ..push("demo", "g", 5_000) };
    break_off(&client, attempt()).await;
    let (_, messages) = client.receive(attempt()).await;
    assert!(!messages.is_empty());
    assert!(messages.iter().all(|message| system(message).delivery_attempt == Some(1)));
    assert_eq!(client.ack("demo", "g", &messages).await.status, Some(ok()));
}

/// The push consumer for Go makes a new id for every call.
#[tokio::test]
async fn messages_that_a_client_does_not_read_return_after_its_next_attempt() {
    let server = Server::start().await;
    let client = server.client("c1").await;
    let attempt = || ReceiveMessageRequest { attempt_id: Some(message_id()), ..push("demo", "g", 200) };
    break_off(&client, attempt()).await;
    let deadline = test_deadline();
    let mut attempts = Vec::new();
    while attempts.len() < 2 {
        assert!(Instant::now() < deadline, "the messages stay leased");
        let (_, messages) = client.receive(attempt()).await;
        attempts.extend(messages.iter().map(|message| system(message).delivery_attempt));
    }
    assert!(attempts.iter().all(|attempt| *attempt == Some(1)), "{attempts:?}");
}
