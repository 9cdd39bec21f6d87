//! Pop consumers.

use machine::catalog::TopicType;
use serde_json::json;

use super::client::*;
use crate::edge::support::*;

const NOTHING: i64 = 210;
const MINUTE: &str = "60000";

/// Sends a request about the lease of a message.
async fn about(client: &mut Older, code: i32, message: &Pulled, lease: &str, time: &str) -> Frame {
    let (queue, offset) = (message.queue.to_string(), message.offset.to_string());
    let fields = [
        ("consumerGroup", "g"),
        ("topic", "orders"),
        ("queueId", queue.as_str()),
        ("offset", offset.as_str()),
        ("extraInfo", lease),
        ("invisibleTime", time),
    ];
    client.call(code, &fields, b"").await
}

#[tokio::test]
async fn the_mode_decides_what_a_client_is_assigned() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 2).await;
    client.joins("g", "orders", "*").await.ok();
    for (mode, queues) in [("POP", json!([-1])), ("PULL", json!([0, 1]))] {
        let body =
            json!({"topic": "orders", "consumerGroup": "g", "clientId": "c", "mode": mode}).to_string();
        client.call(code::SET_MODE, &[], body.as_bytes()).await.ok();
        let answer = client.call(code::ASSIGNMENT, &[], body.as_bytes()).await.ok().json();
        let assigned = answer["messageQueueAssignments"].as_array().unwrap();
        assert!(assigned.iter().all(|it| it["mode"] == mode), "{answer}");
        assert_eq!(
            json!(assigned.iter().map(|it| &it["messageQueue"]["queueId"]).collect::<Vec<_>>()),
            queues
        );
    }
}

#[tokio::test]
async fn the_answer_to_a_pop_of_long_messages_fits_into_a_frame() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 1).await;
    client.joins("g", "orders", "*").await.ok();
    let body = "x".repeat(1 << 20);
    for _ in 0..17 {
        client.sends("orders", &body, &[]).await.ok();
    }
    for count in [7, 7, 3] {
        assert_eq!(messages(client.pops("g", "orders", MINUTE, "20000").await.ok().body).len(), count);
    }
}

#[tokio::test]
async fn a_popped_message_comes_again_until_it_is_acknowledged() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 2).await;
    client.joins("g", "orders", "*").await.ok();
    for body in ["done", "failed"] {
        client.sends("orders", body, &[]).await.ok();
    }
    let answer = client.pops("g", "orders", MINUTE, "20000").await.ok();
    assert_eq!((answer.field("startOffsetInfo"), answer.field("msgOffsetInfo")), ("0 0 0", "0 0 0,1"));
    let [done, failed] = <[Pulled; 2]>::try_from(messages(answer.body)).unwrap();
    assert_eq!(client.pops("g", "orders", MINUTE, "0").await.code, NOTHING, "both are leased");

    about(&mut client, code::ACK, &done, done.property("POP_CK"), "0").await.ok();
    about(&mut client, code::CHANGE_LEASE, &failed, failed.property("POP_CK"), "1").await.ok();
    let [again] =
        <[Pulled; 1]>::try_from(messages(client.pops("g", "orders", MINUTE, "20000").await.ok().body))
            .unwrap();
    assert_eq!((again.body.as_str(), failed.failed_attempts, again.failed_attempts), ("failed", 0, 1));
    assert_ne!(
        about(&mut client, code::ACK, &failed, failed.property("POP_CK"), "0").await.code,
        0,
        "that lease has ended"
    );

    // After a change, clients compose the text of the lease themselves.
    let changed = about(&mut client, code::CHANGE_LEASE, &again, again.property("POP_CK"), MINUTE).await.ok();
    let composed = |time: &str| format!("1 {time} {MINUTE} 0 0 test 0 1");
    assert_ne!(
        about(&mut client, code::ACK, &again, &composed("1"), "0").await.code,
        0,
        "the topic is younger"
    );
    about(&mut client, code::ACK, &again, &composed(changed.field("popTime")), "0").await.ok();
    let committed = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
    assert_eq!(client.call(code::COMMITTED, &committed, b"").await.ok().field("offset"), "2");
}

#[tokio::test]
async fn a_composed_text_names_only_the_lease_that_was_changed() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 1).await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("orders", "slow", &[]).await.ok();
    let composed = |changed: Frame| {
        let [time, length, tag] = ["popTime", "invisibleTime", "reviveQid"].map(|name| changed.field(name));
        format!("0 {time} {length} {tag} 0 test 0 0")
    };
    let first = messages(client.pops("g", "orders", MINUTE, "20000").await.ok().body).remove(0);
    let ended =
        composed(about(&mut client, code::CHANGE_LEASE, &first, first.property("POP_CK"), "1").await.ok());
    let second = messages(client.pops("g", "orders", MINUTE, "20000").await.ok().body).remove(0);
    for request in [code::CHANGE_LEASE, code::ACK] {
        assert_ne!(about(&mut client, request, &first, &ended, "1").await.code, 0, "that lease has ended");
    }

    let changed = about(&mut client, code::CHANGE_LEASE, &second, second.property("POP_CK"), MINUTE).await;
    let current = composed(changed.ok());
    // The text stays valid after a further change, whose answer can be lost.
    about(&mut client, code::CHANGE_LEASE, &second, &current, MINUTE).await.ok();
    about(&mut client, code::ACK, &second, &current, "0").await.ok();
}

#[tokio::test]
async fn a_client_sees_fewer_failures_than_would_make_it_drop_the_message() {
    let server = Server::start_with(1, |options| options.default_max_attempts = 30).await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    client.sends("orders", "fails", &[]).await.ok();
    for failures in 0..18 {
        let popped = messages(client.pops("g", "orders", "1", "20000").await.ok().body);
        assert_eq!(popped[0].failed_attempts, failures.min(15));
    }
}

#[tokio::test]
async fn a_pop_gets_up_to_1024_messages() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 2).await;
    crate::edge::operator::Operator::at(server.address).send("orders", &["order"; 1_025]).await;
    let fields = [
        ("consumerGroup", "g"),
        ("topic", "orders"),
        ("queueId", "-1"),
        ("maxMsgNums", "5000"),
        ("invisibleTime", MINUTE),
        ("pollTime", "5000"),
    ];
    assert_eq!(messages(client.call(code::POP, &fields, b"").await.ok().body).len(), 1_024);
}
