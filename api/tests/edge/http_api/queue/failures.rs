//! The reasons of failed attempts, and "never retry".

use machine::features::FeatureLevel;
use machine::limits::{FAILURES_ANSWER_BYTES_MAX, FAILURES_MAX, REASON_BYTES_MAX};
use serde_json::{Value, json};

use super::{Scene, assert_ended_lease, receipt};
use crate::edge::operator::Operator;
use crate::edge::support::Server;

/// The attempt and the reason of each entry that has a reason.
fn reasons(list: &Value) -> Value {
    let told = list.as_array().expect("a list").iter().filter(|it| it["reason"].is_string());
    told.map(|it| json!([it["attempt"], it["reason"]])).collect()
}

impl Scene {
    async fn give_back(&self, job: &Value, mut fields: Value) -> Value {
        (fields["topic"], fields["receipt"]) = (json!("jobs"), job["receipt"].clone());
        self.done("/groups/workers/give-back", &fields.to_string()).await
    }

    async fn letters(&self) -> Value {
        self.port.get("/groups/workers/dead-letters").await["dead_letters"].take()
    }
}

#[tokio::test]
async fn every_view_has_the_reasons_and_a_dead_letter_outlives_its_original() {
    let scene = Scene::start().await;
    let job = scene.leased_job().await;
    let message = format!("/messages/{}", job["message_id"].as_str().unwrap());
    let why = format!("{message}/why?group=workers&topic=jobs");
    assert_eq!(scene.give_back(&job, json!({ "delay": "0", "reason": "no\nroute" })).await, json!({}));
    assert_eq!(reasons(&scene.port.get(&why).await["failures"]), json!([[1, "no\nroute"]]));

    let last = scene.receive(json!({})).await.remove(0);
    assert_ended_lease(&scene.work("give-back", json!({ "receipt": receipt(&job), "retry": false })).await);
    let both = json!({ "receipt": receipt(&last), "retry": false, "delay": "1s" });
    assert_eq!(scene.work("give-back", both).await.status, 400);
    for _repeat in 0..2 {
        scene.give_back(&last, json!({ "retry": false, "reason": "hopeless" })).await;
    }
    let expected = json!([[1, "no\nroute"], [2, "hopeless"]]);
    let trace = scene.port.get(&format!("{message}/trace?topic=jobs")).await;
    assert_eq!(reasons(&trace["messages"][0]["events"]), expected);

    scene.port.done("PATCH", "/topics/jobs", &json!({ "settings": { "retention_ms": 1 } })).await;
    Operator::at(scene.server.address).until_stored("jobs", 0).await;
    let letters = scene.letters().await;
    assert_eq!((letters.as_array().unwrap().len(), reasons(&letters[0]["failures"])), (1, expected.clone()));
    for path in [why.clone(), format!("{message}/why?group=workers")] {
        let answer = scene.port.get(&path).await;
        assert_eq!(
            (&answer["reason"], reasons(&answer["failures"])),
            (&json!("dead_lettered"), expected.clone())
        );
    }
    let elsewhere = scene.port.get(&format!("{message}/why?group=workers&topic=results")).await;
    assert_eq!(elsewhere["reason"], "not_found");

    let operator = Operator::at(scene.server.address);
    operator.retry(&operator.letters("workers", "job").await).await;
    let retried = scene.port.get(&why).await;
    assert_ne!(retried["reason"], "dead_lettered");
    assert_eq!(reasons(&retried["failures"]), expected);
}

#[tokio::test]
async fn a_trace_has_no_reasons_of_a_deleted_consumer_group() {
    let scene = Scene::start().await;
    let job = scene.leased_job().await;
    scene.give_back(&job, json!({ "reason": "private" })).await;
    let trace = format!("/messages/{}/trace?topic=jobs", job["message_id"].as_str().unwrap());
    assert_eq!(reasons(&scene.port.get(&trace).await["messages"][0]["events"]), json!([[1, "private"]]));
    scene.port.done("DELETE", "/groups/workers", &Value::Null).await;
    assert_eq!(reasons(&scene.port.get(&trace).await["messages"][0]["events"]), json!([]));
}

#[tokio::test]
async fn the_newest_reasons_are_kept_and_a_long_list_has_all() {
    let scene = Scene::start().await;
    scene.port.done("PATCH", "/groups/workers", &json!({ "max_attempts": 100 })).await;
    let count = FAILURES_ANSWER_BYTES_MAX / (FAILURES_MAX * REASON_BYTES_MAX) + 2;
    let batch = json!({ "messages": vec![json!({ "body": "job" }); count] });
    scene.done("/topics/jobs/send-batch", &batch.to_string()).await;
    let long = "x".repeat(REASON_BYTES_MAX + 1);
    for attempt in 1..=FAILURES_MAX + 1 {
        let fields = match attempt > FAILURES_MAX {
            true => json!({ "retry": false, "reason": long }),
            false => json!({ "delay": "0", "reason": long }),
        };
        let jobs = scene.receive(json!({ "max": count, "lease": "1h" })).await;
        futures::future::join_all(jobs.iter().map(|job| scene.give_back(job, fields.clone()))).await;
    }
    let expected: Value = (2..=FAILURES_MAX + 1).map(|attempt| json!([attempt, long[1..]])).collect();
    let letters = scene.letters().await;
    let offsets: Value = letters.as_array().unwrap().iter().map(|it| it["offset"].clone()).collect();
    assert_eq!(offsets, Value::from_iter(0..count));
    assert!(letters.as_array().unwrap().iter().all(|letter| reasons(&letter["failures"]) == expected));
}

#[tokio::test]
async fn below_their_feature_level_only_the_reasons_are_lost() {
    let scene = Scene::at(Server::start_at(FeatureLevel::WORK_QUEUES).await).await;
    scene.done("/topics/jobs/send", "job").await;
    for fields in [json!({ "delay": "0", "reason": "a" }), json!({ "retry": false, "reason": "b" })] {
        let job = scene.receive(json!({})).await.remove(0);
        let answer = scene.give_back(&job, fields).await;
        assert!(answer["warning"].as_str().unwrap().contains("feature level 12"), "{answer}");
    }
    let letter = &scene.letters().await[0];
    assert_eq!((&letter["attempts"], &letter["failures"]), (&json!(2), &json!([])));
}
