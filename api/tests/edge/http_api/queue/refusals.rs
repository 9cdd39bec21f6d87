//! Bad input, and requests of other sites.

use machine::catalog::TopicType;
use serde_json::json;

use super::{AS_CURL, Scene};

const BATCH: &str = "/topics/jobs/send-batch";
const RECEIVE: &str = "/groups/workers/receive";

/// The query of a send, and a part of its error.
const QUERIES: &[(&str, &str)] = &[
    ("acknowledge=", "acknowledge is empty"),
    ("acknowledge=null", "receipt handle"),
    ("tga=x", "unknown parameter tga"),
    ("tag=a&tag=b", "given twice"),
    ("tag=a%7Cb", "tag"),
    ("delay=30", "not a duration"),
    ("delay=1s&at=2h", "either delay or at"),
    ("at=soon", "not a time"),
    ("delay=99999d", "hours"),
    ("timer_key=k", "add delay or at"),
    ("priority=-1", "priority cannot be"),
    ("property=x", "NAME=VALUE"),
    ("property=a=1&property=a=2", "given twice"),
    ("property=KEYS=1", "KEYS"),
];

/// A path, a body, and a part of the error.
const BODIES: &[(&str, &str, &str)] = &[
    ("/topics/jobs/send", "", "empty"),
    ("/topics/a%20b/send", "x", "contains ' '"),
    ("/topics/%FF/send", "x", "UTF-8"),
    (BATCH, "", "not a JSON object"),
    (BATCH, r#"[[{"body": "x"}]]"#, "not a JSON object"),
    (BATCH, r#"{"messages": [{"body": "x"}"#, "EOF"),
    (BATCH, r#"{"messages": []}"#, "no message"),
    (BATCH, r#"{"messages": [{"body": "x"}, {}]}"#, "messages[1]: a message needs either body"),
    (BATCH, r#"{"messages": [{"body": "x", "body_base64": "eA=="}]}"#, "either body"),
    (BATCH, r#"{"messages": [{"body_base64": "!"}]}"#, "not base64"),
    (BATCH, r#"{"messages": [{"body": "x"}, {"body": "x", "message_id": ""}]}"#, "blank"),
    (BATCH, r#"{"messages": [{"body": "x"}], "acknowledge": [""]}"#, "receipt handle"),
    (BATCH, r#"{"messages": [{"body": "x"}], "ack": []}"#, "unknown field `ack`"),
    ("/topics/jobs/send-batch?acknowledge=1", r#"{"messages": [{"body": "x"}]}"#, "no query parameters"),
    (RECEIVE, "{}", "missing field `topic`"),
    (RECEIVE, r#"{"topic": "jobs", "max": 0}"#, "at least 1"),
    (RECEIVE, r#"{"topic": "jobs", "lease": 30}"#, "with its unit"),
    (RECEIVE, r#"{"topic": "jobs", "lease": "999ms"}"#, "the lease is 999ms; it must be between 1s and 12h"),
    (RECEIVE, r#"{"topic": "jobs", "attempt_id": ""}"#, "attempt_id is empty"),
    (RECEIVE, r#"{"topic": "jobs", "tags": "a", "sql": "a = 1"}"#, "either tags or sql"),
    (RECEIVE, r#"{"topic": "chats"}"#, "gRPC client"),
    ("/groups/workers/acknowledge", r#"{"topic": "jobs", "receipts": []}"#, "no entry"),
    ("/groups/workers/extend", r#"{"topic": "jobs", "receipt": "x"}"#, "missing field `lease`"),
    ("/groups/workers/extend", r#"{"topic": "jobs", "receipt": "x", "lease": "13h"}"#, "between 0 and"),
    ("/groups/workers/give-back", r#"{"topic": "jobs", "receipt": "x"}"#, "receipt handle"),
];

#[tokio::test]
async fn bad_input_gets_a_typed_error_and_changes_nothing() {
    let scene = Scene::start().await;
    scene.server.topic("chats", TopicType::Lite, 1).await;
    scene.done("/topics/jobs/send", "the only one").await;
    let too_many = json!({ "messages": vec![json!({}); 4_097] }).to_string();
    let queries = QUERIES.iter().map(|(query, says)| (format!("/topics/jobs/send?{query}"), "x", *says));
    let bodies = BODIES.iter().map(|(path, body, says)| ((*path).to_owned(), *body, *says));
    for (path, body, says) in
        queries.chain(bodies).chain([(BATCH.to_owned(), too_many.as_str(), "at most 4096")])
    {
        let answer = scene.post(&path, body).await;
        let error = &answer.json()["error"];
        assert_eq!(answer.status, 400, "{path} {body}: {error}");
        assert!(answer.message().contains(says) && error["reason"].is_string(), "{path} {body}: {error}");
    }
    assert_eq!(scene.port.refused("GET", RECEIVE, "").await.status, 405);
    assert_eq!(scene.port.get("/timers").await["timers"], json!([]));
    let left = scene.receive(json!({ "max": 32 })).await;
    assert_eq!((left.len(), left[0]["attempt"].as_u64()), (1, Some(1)));
}

#[tokio::test]
async fn a_browser_cannot_send_what_a_form_of_another_site_could() {
    let scene = Scene::start().await;
    let (origin, bytes) = (("origin", "http://other.example"), ("content-type", "application/octet-stream"));
    let refused = [
        ([AS_CURL, origin], 415),
        ([("content-type", "text/plain"), ("origin", "null")], 415),
        ([AS_CURL, ("referer", "http://other.example/")], 415),
        ([AS_CURL, ("cookie", "ledgermq_session=x")], 415),
        ([AS_CURL, ("sec-fetch-site", "same-site")], 415),
        ([bytes, ("sec-fetch-site", "cross-site")], 403),
        ([AS_CURL, ("host", "other.example:8082")], 403),
    ];
    for path in ["/topics/jobs/send", BATCH, RECEIVE] {
        for (headers, status) in refused {
            let answer = scene
                .port
                .ask("POST", &format!("/api/v1{path}"), &headers, r#"{"messages": [{"body": "x"}]}"#)
                .await;
            assert_eq!(answer.status, status, "{path} {headers:?}");
        }
    }
    // Other content types need this permission.
    let preflight = scene.port.ask("OPTIONS", "/api/v1/topics/jobs/send", &[origin], "").await;
    assert_eq!((preflight.status, preflight.header("access-control-allow-origin")), (405, None));
    assert_eq!(scene.stored("jobs").await, 0);
    let own_page = [bytes, ("sec-fetch-site", "same-origin")];
    assert_eq!(scene.port.ask("POST", "/api/v1/topics/jobs/send", &own_page, "x").await.status, 200);
}
