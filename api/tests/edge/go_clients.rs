//! The broker makes up for the ways in which the Go clients handle a failed message.

use machine::catalog::TopicType;

use super::rocketmq4::client::{Older, code, serve};
use super::support::*;

#[tokio::test]
async fn a_push_consumer_gets_one_message_of_each_message_group_at_a_time() {
    let server = Server::start().await;
    server.topic("orders", TopicType::Fifo, 1).await;
    let mut client = server.client("c").await;
    for body in ["a1", "a2", "b1"] {
        client
            .send(message_with("orders", body, |system| system.message_group = Some(body[..1].into())))
            .await;
    }
    assert_eq!(client.bodies(push("orders", "java", 10_000)).await, ["a1", "a2", "b1"]);
    client.language = "GOLANG";
    assert_eq!(client.bodies(receive("orders", "simple", 10_000)).await, ["a1", "a2", "b1"]);
    let (_, first) = client.receive(push("orders", "go", 10_000)).await;
    assert_eq!(first.iter().map(body).collect::<Vec<_>>(), ["a1", "b1"]);
    client.ack("orders", "go", &first).await;
    assert_eq!(client.bodies(push("orders", "go", 10_000)).await, ["a2"]);
}

#[tokio::test]
async fn a_message_that_cannot_be_sent_back_gets_no_answer_unless_it_is_gone() {
    let server = Server::start().await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    client.sends("orders", "bad", &[]).await.ok();
    let number = client.pulls("g", "orders", 0).await[0].number.to_string();
    let fields = |number, level| [("group", "g"), ("offset", number), ("delayLevel", level)];
    let failing = fields(number.as_str(), "none");
    assert_ne!(client.call(code::SEND_BACK, &failing, b"").await.code, 0);

    client.language = "GO";
    let unanswered = client.ask(code::SEND_BACK, &failing, b"").await;
    assert_ne!(client.call(code::SEND_BACK, &fields("0", "1"), b"").await.code, 0);
    // This one needs a write, so it takes longer than the failure.
    client.call(code::SEND_BACK, &fields(number.as_str(), "1"), b"").await.ok();
    assert!(!client.has_answer(unanswered));
}
