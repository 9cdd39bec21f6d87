//! The calls behind the console's page of a message.

use broker::access::authorizer::AccessControl;
use machine::catalog::TopicType;
use serde_json::{Value, json};

use super::support::Port;
use crate::edge::support::*;

async fn started() -> (Server, Port) {
    let server = Server::start().await;
    let port = Port::of(&server, AccessControl::Off).await;
    (server, port)
}

async fn send(port: &Port, topic: &str, message: &Value) -> String {
    let sent = port.done("POST", &format!("/topics/{topic}/messages"), message).await;
    sent["message_id"].as_str().unwrap().to_owned()
}

async fn stored(port: &Port, topic: &str) -> Vec<Value> {
    let found = port.get(&format!("/messages?topic={topic}&offset.queue=0&offset.offset=0")).await;
    found["messages"].as_array().unwrap().clone()
}

#[tokio::test]
async fn a_place_selects_one_of_the_messages_with_an_id() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 1).await;
    port.done("POST", "/groups", &json!({ "name": "billing" })).await;
    let client = server.client("c1").await;
    for text in ["a", "b"] {
        client.send(message_with("orders", text, |system| system.message_id = "same".into())).await;
    }
    let second = "topic=orders&place.queue=0&place.offset=1";
    let traced = port.get(&format!("/messages/same/trace?{second}")).await;
    assert_eq!(traced["messages"][0]["message"]["body"], "Yg==");
    let why = port.get(&format!("/messages/same/why?group=billing&{second}")).await;
    assert_eq!(why["message"]["offset"], 1);

    let at = |offset: u64| json!({ "topic": "orders", "place": { "queue": 0, "offset": offset } });
    port.done("POST", "/messages/same/resend", &at(1)).await;
    assert_eq!(stored(&port, "orders").await[2]["body"], "Yg==");
    // The copy has another id.
    assert_eq!(port.refused("POST", "/messages/same/resend", &at(2).to_string()).await.status, 404);
}

#[tokio::test]
async fn a_copy_passes_the_dedup_property_and_a_repeat_is_reported() {
    let (_server, port) = started().await;
    let topic = json!({ "name": "orders", "queues": 1, "settings": { "dedup_property": "KEYS" } });
    port.done("POST", "/topics", &topic).await;
    let message = json!({ "body": "eA==", "keys": ["k"] });
    let id = send(&port, "orders", &message).await;
    assert_eq!(port.done("POST", "/topics/orders/messages", &message).await["repeat"], true);
    for offset in [1_usize, 2] {
        let copy = port.done("POST", &format!("/messages/{id}/resend"), &json!({ "topic": "orders" })).await;
        assert_eq!(copy["repeat"], false);
        assert_eq!(stored(&port, "orders").await[offset]["message_id"], copy["message_id"]);
    }
}

#[tokio::test]
async fn a_delayed_message_is_sent_again_only_after_it_was_due() {
    let (server, port) = started().await;
    server.topic("later", TopicType::Delay, 1).await;
    let due = message_with("later", "x", |system| {
        system.set_message_type(proto::v2::MessageType::Delay);
        system.delivery_timestamp.get_or_insert_default().seconds = 1;
    });
    let id = system(&due).message_id.clone();
    server.client("c1").await.send(due).await;
    let request = json!({ "topic": "later" });
    port.done("POST", &format!("/messages/{id}/resend"), &request).await;
    let waiting = send(&port, "later", &json!({ "body": "eA==", "delay_ms": 3_600_000 })).await;
    let refused = port.refused("POST", &format!("/messages/{waiting}/resend"), &request.to_string()).await;
    assert_eq!(refused.status, 400);
    assert!(refused.message().contains("is not due yet"), "{refused:?}");
}

#[tokio::test]
async fn a_timer_is_found_by_its_message_id() {
    let (server, port) = started().await;
    server.topic("later", TopicType::Delay, 1).await;
    let message = json!({ "body": "eA==", "delay_ms": 3_600_000 });
    send(&port, "later", &message).await;
    let id = send(&port, "later", &message).await;
    let listed = port.get(&format!("/timers?topic=later&message_id={id}")).await;
    let [timer] = listed["timers"].as_array().unwrap().as_slice() else { panic!("{listed}") };
    assert_eq!(timer["message_id"], json!(id));
}

#[tokio::test]
async fn a_found_message_has_its_priority() {
    let (server, port) = started().await;
    server.topic("ranked", TopicType::Priority, 1).await;
    send(&port, "ranked", &json!({ "body": "eA==", "priority": 3 })).await;
    assert_eq!(stored(&port, "ranked").await[0]["priority"], 3);
}
