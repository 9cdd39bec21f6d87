//! A worker sends, receives, and ends or changes its leases.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use proto::v2::Encoding;
use serde_json::{Value, json};

use super::{Scene, assert_ended_lease, receipt};
use crate::edge::support::{body, message_with, receive};

#[tokio::test]
async fn a_raw_body_is_stored_as_it_is_and_a_repeat_only_once() {
    let scene = Scene::start().await;
    let path = "/topics/jobs/send?message_id=job-1&tag=mail&key=a&key=b&property=to=x%3Dy&message_group=eve";
    let text = "test=1&\"grüße\"\n";
    let mut stored = json!({ "message_id": "job-1", "queue": 0, "offset": 0 });
    assert_eq!(scene.done(path, text).await, stored);
    stored["repeat"] = json!(true);
    assert_eq!(scene.done(path, text).await, stored);
    let mut got = scene.receive(json!({ "max": 32 })).await;
    let fields = got[0].as_object_mut().unwrap();
    for varying in ["receipt", "born_unix_ms", "stored_unix_ms"] {
        assert!(fields.remove(varying).is_some(), "{varying}");
    }
    let expected = json!({
        "message_id": "job-1", "attempt": 1, "topic": "jobs", "queue": 0, "offset": 0, "tag": "mail", "message_group": "eve",
        "keys": ["a", "b"], "properties": { "to": "x=y" }, "body": text,
    });
    assert_eq!(got, [expected]);
    let over_grpc = scene.server.client("c").await.receive(receive("jobs", "others", 5_000)).await.1;
    assert_eq!(body(&over_grpc[0]), text);
}

#[tokio::test]
async fn a_body_is_text_unless_it_cannot_be() {
    let scene = Scene::start().await;
    let batch =
        json!({ "messages": [{ "body": "test" }, { "body_base64": "/wAB" }, { "body_base64": "dGV4dA==" }] });
    let sent = scene.done("/topics/jobs/send-batch", &batch.to_string()).await;
    let offsets: Vec<_> = sent["results"].as_array().unwrap().iter().map(|it| it["offset"].clone()).collect();
    assert_eq!(offsets, [0, 1, 2]);

    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(b"packed").unwrap();
    let client = scene.server.client("c").await;
    for bytes in [gzip.finish().unwrap(), b"damaged".to_vec()] {
        let mut message = message_with("jobs", "", |system| system.body_encoding = Encoding::Gzip as i32);
        message.body = bytes.into();
        client.send(message).await;
    }
    let got = scene.receive(json!({ "max": 5 })).await;
    let bodies: Value =
        got.iter().map(|it| json!([it["body"], it["body_base64"], it["compressed"]])).collect();
    let expected = json!([
        ["test", null, null],
        [null, "/wAB", null],
        ["text", null, null],
        ["packed", null, null],
        [null, "ZGFtYWdlZA==", true],
    ]);
    assert_eq!(bodies, expected);
}

#[tokio::test]
async fn a_large_answer_comes_in_pieces_and_is_complete() {
    let scene = Scene::start().await;
    let bodies = ["a", "b", "c", "d", "e"].map(|letter| letter.repeat(100_000));
    let messages: Value = bodies.iter().map(|body| json!({ "body": body })).collect();
    scene.done("/topics/jobs/send-batch", &json!({ "messages": messages }).to_string()).await;
    let answer = scene.work("receive", json!({ "max": 5 })).await;
    assert_eq!(answer.header("transfer-encoding"), Some("chunked"));
    // Sizes and chunks alternate, and JSON has no line breaks.
    let text: String = str::from_utf8(&answer.body).unwrap().split("\r\n").skip(1).step_by(2).collect();
    let got: Value = serde_json::from_str(&text).unwrap();
    let got: Vec<_> =
        got["messages"].as_array().unwrap().iter().map(|it| it["body"].as_str().unwrap()).collect();
    assert!(got == bodies, "the bodies differ");
}

#[tokio::test]
async fn a_repeated_attempt_gets_the_same_messages_and_filters_apply() {
    let scene = Scene::start().await;
    for query in ["tag=other", "tag=mail&message_id=first", "tag=mail&property=price=7&message_id=second"] {
        scene.done(&format!("/topics/jobs/send?{query}"), "job").await;
    }
    let attempt = json!({ "tags": "mail", "attempt_id": "one" });
    let first = scene.receive(attempt.clone()).await;
    assert_eq!(first[0]["message_id"], "first");
    assert_eq!(scene.receive(attempt).await, first);
    assert_eq!(
        scene.receive(json!({ "sql": "price > 5", "attempt_id": "two" })).await[0]["message_id"],
        "second"
    );
    assert!(scene.receive(json!({ "wait": "0" })).await.is_empty());
}

#[tokio::test]
async fn each_receipt_has_its_result_and_a_failure_is_not_ok() {
    let scene = Scene::start().await;
    let job = scene.leased_job().await;
    let answer = scene.work("acknowledge", json!({ "receipts": [receipt(&job), "none"] })).await;
    assert_ended_lease(&answer);
    let results = &answer.json()["results"];
    assert_eq!(results[0], json!({ "acknowledged": true }));
    assert_eq!(results[1], json!({ "acknowledged": false, "error": answer.json()["error"] }));

    let again = scene.work("acknowledge", json!({ "receipts": [receipt(&job)] })).await;
    assert_eq!((again.status, again.json()), (200, json!({ "results": [{ "acknowledged": true }] })));
    assert_ended_lease(&scene.work("give-back", json!({ "receipt": receipt(&job) })).await);
}

#[tokio::test]
async fn an_extended_lease_has_a_new_receipt() {
    let scene = Scene::start().await;
    let job = scene.leased_job().await;
    let extend = json!({ "receipt": receipt(&job), "lease": "1h" });
    let extended = scene.work("extend", extend.clone()).await.json();
    assert_eq!(scene.work("extend", extend).await.json(), extended, "a repeat gets the same answer");
    assert_ended_lease(&scene.work("acknowledge", json!({ "receipts": [receipt(&job)] })).await);
    assert_eq!(scene.work("acknowledge", json!({ "receipts": [receipt(&extended)] })).await.status, 200);
}

#[tokio::test]
async fn a_message_that_is_given_back_comes_after_its_delay_or_the_pause_of_its_group() {
    let scene = Scene::start().await;
    scene.port.done("PATCH", "/groups/workers", &json!({ "retry": { "levels_ms": [3_600_000] } })).await;
    let mut job = scene.leased_job().await;
    for (delay, postpone, attempt) in [("0", false, 2), ("100ms", true, 2), ("100ms", false, 3)] {
        let back = json!({ "receipt": receipt(&job), "delay": delay, "postpone": postpone });
        assert_eq!(scene.work("give-back", back).await.json(), json!({}));
        job = scene.receive(json!({})).await.remove(0);
        assert_eq!(job["attempt"], attempt, "{delay}, {postpone}");
    }
    assert_eq!(scene.work("give-back", json!({ "receipt": receipt(&job) })).await.status, 200);
    assert!(scene.receive(json!({ "wait": "300ms" })).await.is_empty());
}

#[tokio::test]
async fn a_timer_key_replaces_the_message_that_waits() {
    let scene = Scene::start().await;
    let sent = scene.done("/topics/jobs/send?delay=1h&timer_key=order-7", "old").await;
    assert_eq!(sent["offset"], Value::Null);
    let batch =
        json!({ "messages": [{ "body": "new", "message_id": "new", "at": "2h", "timer_key": "order-7" }] });
    scene.done("/topics/jobs/send-batch", &batch.to_string()).await;
    let timers = scene.port.get("/timers?topic=jobs").await;
    let listed: Value =
        timers["timers"].as_array().unwrap().iter().map(|it| json!([it["message_id"], it["key"]])).collect();
    assert_eq!(listed, json!([["new", "order-7"]]));
}

#[tokio::test]
async fn a_receive_gets_more_than_32_messages() {
    let scene = Scene::start().await;
    crate::edge::operator::Operator::at(scene.server.address).send("jobs", &["job"; 200]).await;
    assert_eq!(scene.receive(json!({ "max": 5_000 })).await.len(), 200);
}

#[tokio::test]
async fn a_filter_with_a_single_bar_gets_a_warning() {
    let scene = Scene::start().await;
    let mistyped = r#"{"topic": "jobs", "wait": "0", "tags": "paid|refunded"}"#;
    let answer = scene.done("/groups/workers/receive", mistyped).await;
    assert!(
        answer["warning"].as_str().is_some_and(|text| text.contains("separate tags with ||")),
        "{answer}"
    );
}
