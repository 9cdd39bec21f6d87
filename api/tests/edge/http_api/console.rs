//! Calls that pages of the console need: the history and the size of topics, ends of transactions, limits of forms.

use std::sync::atomic::{AtomicU64, Ordering};

use broker::access::authorizer::AccessControl;
use machine::catalog::TopicType;
use proto::v2::{Code, MessageType, SendResultEntry};
use raft::clock;
use serde_json::{Value, json};

use super::calls::eventually;
use super::support::Port;
use crate::edge::support::*;

async fn started() -> (Server, Port) {
    let server = Server::start().await;
    let port = Port::of(&server, AccessControl::Off).await;
    (server, port)
}

#[tokio::test]
async fn a_topic_and_a_consumer_group_have_a_history() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 1).await;
    port.done("POST", "/groups", &json!({ "name": "billing", "start_from": "START_FROM_FIRST" })).await;
    for _ in 0..3 {
        port.done("POST", "/topics/orders/messages", &json!({ "body": "eA==" })).await;
    }
    let (_, received) = server.client("c1").await.receive(receive("orders", "billing", 10_000)).await;
    assert!(!received.is_empty());
    let state = server.edge.as_ref().expect("an edge").state.upgrade().expect("it runs");
    // The node adds a sample every ten seconds. These are later than its own.
    let at = AtomicU64::new(clock::now_ms() + 3_600_000);
    let samples = eventually(|| async {
        let unix_ms = at.fetch_add(10_000, Ordering::Relaxed);
        state.history.record(&server.node, &state.counts, unix_ms).await;
        let samples = port.get("/history?group=billing&topic=orders").await["samples"].clone();
        let lag = samples.as_array().unwrap().last().map(|newest| newest["lag"].clone());
        (lag == Some(json!(3))).then_some(samples)
    })
    .await;
    let sum = |name: &str| -> f64 {
        samples.as_array().unwrap().iter().map(|sample| sample[name].as_f64().unwrap()).sum()
    };
    assert!(sum("messages_in_per_s") > 0.0 && sum("messages_out_per_s") > 0.0, "{samples}");
    let since = samples.as_array().unwrap().last().unwrap()["unix_ms"].clone();
    let newer = port.get(&format!("/history?topic=orders&since_unix_ms={since}")).await;
    assert_eq!(newer["samples"], json!([]));

    for (query, status) in [("", 400), ("?topic=none", 404), ("?group=none", 404)] {
        assert_eq!(port.refused("GET", &format!("/history{query}"), "").await.status, status, "{query}");
    }
}

#[tokio::test]
async fn topics_have_their_messages_their_bytes_and_the_time_of_the_last_one() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 4).await;
    server.topic("empty", TopicType::Normal, 4).await;
    let begun_ms = clock::now_ms();
    let client = server.client("c1").await;
    for _ in 0..10 {
        client.send(message("orders", &"x".repeat(1_000))).await;
    }
    let usage = eventually(|| async {
        let told = port.get("/usage").await;
        Some(told).filter(|told| told["topics"][0]["messages"] == 10)
    })
    .await;
    let [topic] = usage["topics"].as_array().unwrap().as_slice() else { panic!("{usage}") };
    assert_eq!(topic["topic"], "orders");
    assert!((10_000..15_000).contains(&topic["bytes"].as_u64().unwrap()), "{topic}");
    // The log's clock may be a little behind.
    assert!(topic["newest_unix_ms"].as_u64().unwrap() + 1_000 >= begun_ms, "{topic}");
    assert_eq!(port.get("/usage?topic=empty").await["topics"], json!([]));
}

#[tokio::test]
async fn an_open_transaction_is_committed_or_rolled_back() {
    let (server, port) = started().await;
    server.topic("payments", TopicType::Transaction, 1).await;
    let client = server.client("c1").await;
    let half = async |text: &str| -> SendResultEntry {
        let half =
            message_with("payments", text, |system| system.message_type = MessageType::Transaction as i32);
        client.send_all(vec![half]).await.entries.remove(0)
    };
    let (kept, dropped) = (half("kept").await, half("dropped").await);
    let listed = port.get("/transactions").await;
    assert_eq!(listed["transactions"].as_array().unwrap().len(), 2);

    let end = |of: &SendResultEntry, end: &str| -> Value {
        let (message, transaction) = (&of.message_id, &of.transaction_id);
        json!({ "topic": "payments", "message_id": message, "transaction_id": transaction, "end": end })
    };
    let path = "/transactions/end";
    let open = port.refused("POST", path, &end(&kept, "TRANSACTION_END_UNSPECIFIED").to_string()).await;
    assert_eq!((open.status, open.message().contains("commit")), (400, true));
    port.done("POST", path, &end(&kept, "TRANSACTION_END_COMMIT")).await;
    port.done("POST", path, &end(&dropped, "TRANSACTION_END_ROLLBACK")).await;
    assert_eq!(port.get("/transactions").await["transactions"], json!([]));

    let late = port.refused("POST", path, &end(&kept, "TRANSACTION_END_ROLLBACK").to_string()).await;
    assert_eq!(late.json()["error"]["said"]["code"], "transaction_committed", "{}", late.message());
    let (_, received) = client.receive(receive("payments", "g", 5_000)).await;
    assert_eq!(received.iter().map(body).collect::<Vec<_>>(), ["kept"]);
    let (status, _) = client.receive(receive("payments", "g", 200)).await;
    assert_eq!(status.code(), Code::MessageNotFound);
}

#[tokio::test]
async fn a_session_has_the_limits_that_the_node_applies() {
    let (_server, port) = started().await;
    let session = port.get("/session").await;
    let limit = |name: &str| session["limits"][name].as_u64().unwrap_or_else(|| panic!("{name}: {session}"));
    let topic = |letters: u64, queues: u64| json!({ "name": "t".repeat(letters as usize), "queues": queues, "settings": {} });
    let longest = limit("topic_name_bytes");
    port.done("POST", "/topics", &topic(longest, 1)).await;
    for refused in [topic(longest + 1, 1), topic(1, limit("queues") + 1)] {
        assert_eq!(port.refused("POST", "/topics", &refused.to_string()).await.status, 400, "{refused}");
    }
    let group = |letters: u64, attempts: u64| json!({ "name": "g".repeat(letters as usize), "max_attempts": attempts });
    port.done("POST", "/groups", &group(limit("group_name_bytes"), limit("attempts"))).await;
    for refused in [group(limit("group_name_bytes") + 1, 1), group(1, limit("attempts") + 1)] {
        assert_eq!(port.refused("POST", "/groups", &refused.to_string()).await.status, 400, "{refused}");
    }
    assert_eq!(session["defaults"]["retention_ms"], 72 * 3_600_000);
    let made = port.done("POST", "/groups", &json!({ "name": "g" })).await;
    assert_eq!(made["group"]["max_attempts"], session["defaults"]["attempts"]);
    let made = port.done("POST", "/topics", &json!({ "name": "t" })).await;
    assert_eq!(made["topic"]["queues"], session["defaults"]["queues"]);
}
