//! Calls of the HTTP API and their effects.

use std::collections::BTreeSet;
use std::time::Duration;

use broker::access::authorizer::AccessControl;
use machine::catalog::TopicType;
use proto::v2::Encoding;
use serde_json::{Value, json};
use testkit::PATIENCE;
use wire::moment::print_unix_ms;

use super::support::Port;
use crate::edge::consuming::dead_letters::bury;
use crate::edge::rocketmq_admin::Consumer;
use crate::edge::support::*;

async fn started() -> (Server, Port) {
    let server = Server::start().await;
    let port = Port::of(&server, AccessControl::Off).await;
    (server, port)
}

#[tokio::test]
async fn topics_and_groups_are_made_changed_and_deleted() {
    let (_server, port) = started().await;
    let made = port
        .done("POST", "/topics", &json!({ "name": "orders", "type": "TOPIC_TYPE_FIFO", "queues": 4 }))
        .await;
    assert_eq!((&made["topic"]["type"], &made["topic"]["queues"]), (&json!("TOPIC_TYPE_FIFO"), &json!(4)));
    let changed = json!({ "queues": 8, "settings": { "ttl_ms": 60_000 } });
    let changed = port.done("PATCH", "/topics/orders", &changed).await;
    assert_eq!(changed["topic"]["settings"]["ttl_ms"], 60_000);
    assert_eq!(port.get("/topics/orders").await["queues"].as_array().unwrap().len(), 8);
    let listed = port.get("/topics").await;
    assert_eq!(listed["topics"][0]["name"], "orders");

    let retry = json!({ "exponential": { "initial_ms": 1000, "max_ms": 60_000, "multiplier_percent": 200 } });
    let group = json!({ "name": "billing", "max_attempts": 3, "retry": retry });
    assert_eq!(port.done("POST", "/groups", &group).await["group"]["retry"]["exponential"]["max_ms"], 60_000);
    assert_eq!(
        port.done("PATCH", "/groups/billing", &json!({ "paused": true })).await["group"]["paused"],
        true
    );
    assert_eq!(port.get("/groups").await["groups"][0]["paused"], true);

    port.done("DELETE", "/groups/billing", &Value::Null).await;
    port.done("DELETE", "/topics/orders", &Value::Null).await;
    assert_eq!(port.refused("GET", "/topics/orders", "").await.status, 404);
    assert_eq!(port.refused("DELETE", "/groups/billing", "").await.status, 404);
}

#[tokio::test]
async fn a_message_is_sent_found_told_of_and_sent_again() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 2).await;
    port.done("POST", "/groups", &json!({ "name": "billing" })).await;
    let message = json!({
        "body": "aGVsbG8=", "tag": "paid", "keys": ["k1", "k2"], "properties": { "color": "<b>red</b>" },
    });
    let id = port.done("POST", "/topics/orders/messages", &message).await["message_id"]
        .as_str()
        .unwrap()
        .to_owned();
    for by in [
        format!("id={id}").as_str(),
        "key=k2",
        "time.from_unix_ms=0&time.to_unix_ms=9999999999999",
        "time.from_unix_ms=1",
        "time.to_unix_ms=9999999999999",
    ] {
        let found = port.get(&format!("/messages?topic=orders&{by}")).await;
        let [found] = found["messages"].as_array().unwrap().as_slice() else { panic!("{by}: {found}") };
        assert_eq!(
            (&found["message_id"], &found["body"], &found["tag"]),
            (&json!(id), &json!("aGVsbG8="), &json!("paid"))
        );
        assert_eq!(found["properties"]["color"], "<b>red</b>");
        let at = format!("/messages?topic=orders&offset.queue={}&offset.offset=0", found["queue"]);
        assert_eq!(port.get(&at).await["messages"][0]["message_id"], json!(id));
    }
    for none in ["time.from_unix_ms=9999999999999", "time.to_unix_ms=1"] {
        assert_eq!(
            port.get(&format!("/messages?topic=orders&{none}")).await["messages"],
            json!([]),
            "{none}"
        );
    }
    let newest = port.get("/topics/orders/messages?limit=5&key=k1&tag=paid&contains=ell&body_bytes=2").await;
    let [found] = newest["messages"].as_array().unwrap().as_slice() else { panic!("{newest}") };
    assert_eq!((&found["message_id"], &found["body"]), (&json!(id), &json!("aGU=")));
    assert_eq!((&found["body_bytes"], &found["body_truncated"]), (&json!(5), &json!(true)));
    let traced = port.get(&format!("/messages/{id}/trace?topic=orders")).await;
    assert_eq!(traced["messages"][0]["message"]["message_id"], json!(id));
    assert!(traced["messages"][0]["index"].as_u64() > Some(0));
    let why = port.get(&format!("/messages/{id}/why?group=billing&topic=orders")).await;
    assert_eq!(said(&why["localized"]), why["sentence"]);
    assert_eq!(why["reason"], "consumer_offline");

    let again = port.done("POST", &format!("/messages/{id}/resend"), &json!({ "topic": "orders" })).await;
    assert_ne!(again["message_id"], json!(id));
    assert_eq!(port.get("/messages?topic=orders&key=k1").await["messages"].as_array().unwrap().len(), 2);
    let verify = json!({ "topic": "orders", "group": "billing", "client_id": "nobody" }).to_string();
    let refused = port.refused("POST", &format!("/messages/{id}/verify"), &verify).await;
    assert_eq!((refused.status, refused.message().contains("not connected")), (404, true));
    assert_eq!(port.refused("POST", "/messages/none/resend", "{}").await.status, 404);
    let system = port.refused("POST", "/topics/%25DLQ%25billing/messages", r#"{"body":"eA=="}"#).await;
    assert!(system.message().contains("clients cannot send to it"), "{}", system.message());
}

#[tokio::test]
async fn a_look_at_messages_leaves_no_trace() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 1).await;
    let client = server.client("c1").await;
    let dead = bury(&client, "orders", "billing", &["bad"]).await.remove(0);
    let sent = message_with("orders", "good", |system| system.keys = vec!["k".into()]);
    client.send(sent.clone()).await;
    let id = &system(&sent).message_id;
    let state = async || {
        let digest = port.get("/cluster/digest?group=g1").await;
        let replica = &digest["replicas"][0];
        let mut state = vec![replica["applied_index"].clone(), replica["checksum"].clone()];
        for list in ["/topics?all=true", "/groups", "/clients", "/groups/billing/offsets?topic=orders"] {
            state.push(port.get(list).await);
        }
        state
    };
    let before = state().await;
    for (path, status) in [
        (format!("/messages?topic=orders&id={id}"), 200),
        ("/messages?topic=orders&key=k".into(), 200),
        ("/messages?topic=orders&time.from_unix_ms=1".into(), 200),
        ("/messages?topic=orders&offset.queue=0&offset.offset=0".into(), 200),
        ("/messages?topic=%25DLQ%25billing&time.from_unix_ms=1".into(), 200),
        ("/topics/orders/messages?contains=good".into(), 200),
        ("/topics/%25DLQ%25billing/messages".into(), 200),
        (format!("/messages/{id}/trace"), 200),
        (format!("/messages/{id}/body"), 200),
        (format!("/messages/{id}/why?group=billing"), 200),
        (format!("/messages/{dead}/trace"), 200),
        ("/groups/billing/dead-letters".into(), 200),
        ("/timers".into(), 200),
        ("/transactions".into(), 200),
        ("/messages?topic=nowhere&key=k".into(), 404),
        ("/topics/nowhere/messages".into(), 404),
        (format!("/messages/{id}/trace?topic=nowhere"), 404),
        (format!("/messages/{id}/why?group=nobody"), 404),
        ("/groups/nobody/dead-letters".into(), 404),
        ("/groups/nobody/offsets?topic=orders".into(), 404),
    ] {
        let answer = port.ask("GET", &format!("/api/v1{path}"), &[], "").await;
        assert_eq!(answer.status, status, "{path}: {answer:?}");
    }
    for group in ["billing", "nobody"] {
        let verify = json!({ "topic": "orders", "group": group, "client_id": "nobody" }).to_string();
        assert_eq!(port.refused("POST", &format!("/messages/{id}/verify"), &verify).await.status, 404);
    }
    assert_eq!(state().await, before);
    let (_, received) = client.receive(receive("orders", "billing", 5_000)).await;
    let attempts: Vec<_> = received.iter().map(|message| system(message).delivery_attempt).collect();
    assert_eq!(attempts, [Some(1)]);
}

/// Programs of released versions read the old names.
#[tokio::test]
async fn a_renamed_field_has_its_old_name_too() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 1).await;
    let client = server.client("c1").await;
    let id = bury(&client, "orders", "billing", &["bad"]).await.remove(0);
    let found = format!("/messages?topic=orders&id={id}");
    let offsets = "/groups/billing/offsets?topic=orders";
    let mut old_names = BTreeSet::new();
    for (path, at, name, old) in [
        ("/cluster", "/nodes/0", "clock_error_ms", "clock_doubt_ms"),
        ("/cluster", "/nodes/0", "max_feature_level", "reads_up_to"),
        ("/cluster", "/groups/0", "placement", "placed"),
        ("/cluster/rebalance", "", "skipped", "left"),
        ("/doctor", "/findings/0", "found_localized", "found_said"),
        ("/doctor", "/findings/0", "advice_localized", "advice_said"),
        (offsets, "/queues/0", "acked_offset", "settled_offset"),
        (offsets, "/queues/0", "has_cursor", "begun"),
        (found.as_str(), "", "incomplete", "cut"),
        (found.as_str(), "/messages/0", "original_topic", "sent_to"),
        (format!("/messages/{id}/trace").as_str(), "", "incomplete", "cut"),
        (format!("/messages/{id}/why?group=billing").as_str(), "", "localized", "said"),
        ("/groups/billing/dead-letters", "", "dead_letters", "letters"),
        ("/groups/billing/dead-letters", "/letters/0", "dead_lettered_unix_ms", "buried_unix_ms"),
    ] {
        let answer = port.get(path).await;
        let object = answer.pointer(at).and_then(Value::as_object).unwrap_or_else(|| panic!("{answer}"));
        assert!(object.contains_key(name) || name == "advice_localized", "{path}: no {name} in {answer}");
        assert_eq!(object.get(name), object.get(old), "{path}: {name}");
        old_names.insert(old.to_owned());
    }
    let described = port.get("/openapi.json").await;
    let schemas = described["components"]["schemas"].as_object().unwrap().values();
    let fields = schemas.filter_map(|schema| schema["properties"].as_object()).flatten();
    let deprecated = fields.filter(|(_, field)| field["deprecated"] == true).map(|(name, _)| name.clone());
    assert_eq!(deprecated.collect::<BTreeSet<String>>(), old_names);
}

#[test]
fn each_number_and_each_raw_body_has_a_format_for_generated_clients() {
    let document = web::api::openapi::document();
    let mut left = vec![document];
    while let Some(value) = left.pop() {
        let kind = if value["type"].is_array() { &value["type"][0] } else { &value["type"] };
        assert!(kind != "integer" && kind != "number" || value["format"].is_string(), "{value}");
        if let Some(raw) = value.get("application/octet-stream") {
            assert_eq!(raw["schema"]["format"], "binary");
        }
        left.extend(value.as_array().into_iter().flatten());
        left.extend(value.as_object().into_iter().flat_map(|object| object.values()));
    }
    let schemas = &document["components"]["schemas"];
    assert_eq!(schemas["LeasedMessage"]["properties"]["born_unix_ms"]["format"], "int64");
    assert_eq!(schemas["ReplicaDigest"]["properties"]["checksum"]["format"], "uint64");
}

#[tokio::test]
async fn a_body_is_given_byte_by_byte() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 1).await;
    let client = server.client("c1").await;
    for (bytes, encoding, kind) in [
        (&b"\x00\xff\xfe\r\n\x80"[..], Encoding::Identity, "application/octet-stream"),
        // The body need not be valid gzip: the server does not read it.
        (&b"\x1f\x8b"[..], Encoding::Gzip, "application/gzip"),
        (&b"\x78\x5e"[..], Encoding::Gzip, "application/zlib"),
    ] {
        let mut sent = message_with("orders", "", |system| system.body_encoding = encoding as i32);
        sent.body = bytes.into();
        client.send(sent.clone()).await;
        for topic in ["", "?topic=orders"] {
            let path = format!("/api/v1/messages/{}/body{topic}", system(&sent).message_id);
            let answer = port.ask("GET", &path, &[], "").await;
            assert_eq!((answer.status, answer.header("content-type")), (200, Some(kind)));
            assert_eq!(
                answer.header("content-disposition"),
                Some("attachment"),
                "the browser must not show it as a page"
            );
            assert_eq!(answer.body, bytes);
        }
    }
    assert_eq!(port.refused("GET", "/messages/none/body", "").await.status, 404);
    assert_eq!(port.refused("GET", "/messages/none/body?every=1", "").await.status, 400);
}

#[tokio::test]
async fn a_preview_of_a_reset_tells_where_it_would_be_and_moves_nothing() {
    let (server, port) = started().await;
    server.topic("orders", TopicType::Normal, 1).await;
    port.done("POST", "/groups", &json!({ "name": "billing", "start_from": "START_FROM_FIRST" })).await;
    for _ in 0..3 {
        port.done("POST", "/topics/orders/messages", &json!({ "body": "eA==" })).await;
    }
    let reset = |to: &str, preview: bool| json!({ "topic": "orders", "to": to, "preview": preview });
    let path = "/groups/billing/reset";
    let settled = |answer: Value| answer["queues"][0]["acked_offset"].as_u64().unwrap();
    assert_eq!(settled(port.done("POST", path, &reset("START_FROM_LAST", true)).await), 3);
    let now = port.get("/groups/billing/offsets?topic=orders").await;
    assert_eq!((&now["queues"][0]["lag"], settled(now.clone())), (&json!(3), 0));

    assert_eq!(settled(port.done("POST", path, &reset("START_FROM_LAST", false)).await), 3);
    assert_eq!(settled(port.done("POST", path, &reset("START_FROM_FIRST", true)).await), 0);
    let one = json!({ "topic": "orders", "queue": 0, "offset": 2, "preview": true });
    assert_eq!(settled(port.done("POST", path, &one).await), 2);
    let time = json!({ "topic": "orders", "to": "START_FROM_TIME", "unix_ms": 1, "preview": true });
    assert_eq!(settled(port.done("POST", path, &time).await), 0);
    assert_eq!(settled(port.get("/groups/billing/offsets?topic=orders").await), 3, "a preview moves nothing");
    let beyond = json!({ "topic": "orders", "queue": 0, "offset": 9, "preview": true }).to_string();
    assert_eq!(port.refused("POST", path, &beyond).await.status, 400);
    let none = r#"{"topic": "orders", "queue": 7, "offset": 0, "preview": true}"#;
    for nowhere in [r#"{"topic": "orders", "preview": true}"#, none] {
        assert_eq!(port.refused("POST", path, nowhere).await.status, 400, "{nowhere}");
    }
}

#[tokio::test]
async fn what_waits_is_listed_by_its_time_and_recalled() {
    let (server, port) = started().await;
    server.topic("later", TopicType::Delay, 1).await;
    server.topic("other", TopicType::Delay, 1).await;
    for (topic, hours) in [("later", 3), ("later", 1), ("other", 2)] {
        let message = json!({ "body": "eA==", "delay_ms": hours * 3_600_000 });
        port.done("POST", &format!("/topics/{topic}/messages"), &message).await;
    }
    let all = port.get("/timers").await;
    let due: Vec<u64> = all["timers"]
        .as_array()
        .unwrap()
        .iter()
        .map(|timer| timer["due_unix_ms"].as_u64().unwrap())
        .collect();
    assert!(due.len() == 3 && due.is_sorted(), "{all}");
    assert_eq!((&all["total"], &all["more"]), (&json!(3), &json!(false)));
    let later = port.get("/timers?topic=later&limit=1").await;
    assert_eq!((later["timers"].as_array().unwrap().len(), &later["total"]), (1, &json!(3)));
    assert_eq!(later["more"], true);
    let from = port.get(&format!("/timers?from_unix_ms={}", due[1])).await;
    assert_eq!(from["timers"].as_array().unwrap().len(), 2);

    let timer = &later["timers"][0];
    let recall = json!({ "topic": "later", "recall_handle": timer["recall_handle"] });
    let recalled = port.done("POST", "/timers/recall", &recall).await;
    assert_eq!(recalled["message_id"], timer["message_id"]);
    assert_eq!(port.get("/timers").await["total"], 2);
    let of_another = json!({ "topic": "other", "recall_handle": timer["recall_handle"] }).to_string();
    for wrong in [of_another.as_str(), r#"{"topic": "later", "recall_handle": "none"}"#] {
        assert_eq!(port.refused("POST", "/timers/recall", wrong).await.status, 400);
    }
    assert_eq!(port.refused("GET", "/timers?topic=none", "").await.status, 404);
}

#[tokio::test]
async fn a_delay_counts_from_the_birth_of_its_message() {
    // With this number of sends, the clock reaches its next millisecond during some of them.
    const MESSAGES: usize = 500;
    const DELAY_MS: u64 = 3_600_000;
    let (server, port) = started().await;
    server.topic("later", TopicType::Delay, 1).await;
    let message = json!({ "body": "eA==", "delay_ms": DELAY_MS });
    for _ in 0..MESSAGES {
        port.done("POST", "/topics/later/messages", &message).await;
    }
    let listed = port.get(&format!("/timers?limit={MESSAGES}")).await;
    let timers = listed["timers"].as_array().unwrap();
    assert_eq!(timers.len(), MESSAGES);
    for timer in timers {
        let unix_ms = |field: &str| timer[field].as_u64().unwrap();
        assert_eq!(unix_ms("due_unix_ms") - unix_ms("born_unix_ms"), DELAY_MS, "{timer}");
    }
}

#[tokio::test]
async fn clients_lags_and_rates_are_those_of_the_whole_cluster() {
    let servers = Server::cluster(3).await;
    let port = Port::of(&servers[0], AccessControl::Off).await;
    servers[0].topic("orders", TopicType::Normal, 4).await;
    port.done("POST", "/groups", &json!({ "name": "billing", "start_from": "START_FROM_FIRST" })).await;
    for _ in 0..8 {
        port.done("POST", "/topics/orders/messages", &json!({ "body": "eA==" })).await;
    }
    share_catalog(&servers).await;
    let _consumer = Consumer::connect(&servers[1], "host@1", "billing", &[("orders", "a||b")]).await;
    let (status, received) =
        servers[1].client("c0").await.receive(receive("orders", "billing", 10_000)).await;
    assert!(!received.is_empty(), "{status:?}");

    let clients = eventually(|| async {
        let told = port.get("/clients?group=billing").await;
        Some(told).filter(|told| !told["clients"].as_array().unwrap().is_empty())
    })
    .await;
    let client = &clients["clients"][0];
    assert_eq!((&client["client_id"], &client["group"]), (&json!("host@1"), &json!("billing")));
    let subscription = json!({ "topic": "orders", "type": "tag", "expression": "a||b" });
    assert_eq!((&client["subscriptions"], &client["nodes"]), (&json!([subscription]), &json!([2])));
    assert_eq!(port.get("/clients?topic=none").await["clients"], json!([]));

    let lag = eventually(|| async {
        let told = port.get("/lags?group=billing").await;
        Some(told).filter(|told| told["total"]["in_flight"].as_u64() > Some(0))
    })
    .await;
    assert_eq!((&lag["lags"][0]["topic"], &lag["total"]["messages"]), (&json!("orders"), &json!(8)));
    assert!(port.get("/lags?topic=none").await["total"].is_null());
    eventually(|| async {
        Some(port.get("/usage?topic=orders").await).filter(|usage| usage["topics"][0]["messages"] == 8)
    })
    .await;

    let traffic = eventually(|| async {
        let told = port.get("/traffic").await;
        let nodes = told["nodes"].as_array().unwrap().len();
        (nodes == 3).then_some(told)
    })
    .await;
    assert!(traffic["nodes"][0]["now"]["messages_in_per_s"].is_number());
    let doctor = port.get("/doctor").await;
    let findings = doctor["findings"].as_array().unwrap();
    assert!(findings.iter().any(|finding| finding["check"] == "leader"));
    for finding in findings {
        assert_eq!(said(&finding["found_localized"]), finding["found"], "{finding}");
        if finding["level"] != "ok" {
            assert_eq!(said(&finding["advice_localized"]), finding["advice"], "{finding}");
        }
    }
    let plan = port.get("/cluster/rebalance").await;
    assert_eq!((plan["nodes"].as_array().unwrap().len(), &plan["replicas"]), (3, &json!([])));
    assert_eq!(plan["nodes"][0]["placed_before"], 0);
    let plan = port.get("/cluster/rebalance?leaders_only=true").await;
    assert!(plan["nodes"][0]["placed_before"].is_null(), "the plan includes replicas: {plan}");
}

/// Builds the English text from a localized one, as a translation does.
fn said(sentence: &Value) -> String {
    assert_ne!(sentence["code"], "", "the text has no code: {sentence}");
    let values = sentence["values"].as_object().expect("values");
    let template = sentence["template"].as_str().expect("a template").to_owned();
    values.iter().fold(template, |text, (name, value)| {
        let value = value.as_str().expect("a text");
        let shown = match name.ends_with("_unix_ms") {
            true => print_unix_ms(value.parse().expect("milliseconds")),
            false => value.to_owned(),
        };
        text.replace(&format!("{{{name}}}"), &shown)
    })
}

/// Waits until there is a result.
pub async fn eventually<F: Future<Output = Option<Value>>>(look: impl Fn() -> F) -> Value {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(tokio::time::Instant::now() < deadline, "there is no result");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
