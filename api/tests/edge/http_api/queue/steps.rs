//! Sends that acknowledge in the same step.

use serde_json::json;

use super::{Scene, assert_ended_lease, receipt};

#[tokio::test]
async fn a_result_is_stored_once_and_finishes_its_job() {
    let scene = Scene::start().await;
    let job = scene.leased_job().await;
    let path = |id: &str| format!("/topics/results/send?acknowledge={}&message_id={id}", receipt(&job));
    let first = scene.done(&path("result"), "done").await;
    assert_eq!(scene.done(&path("result"), "done").await, first, "a repeat gets the same answer");
    assert_ended_lease(&scene.post(&path("another"), "done again").await);
    assert_ended_lease(&scene.work("give-back", json!({ "receipt": receipt(&job) })).await);

    let results = scene.done("/groups/workers/receive", r#"{"topic": "results", "max": 32}"#).await;
    assert_eq!(results["messages"].as_array().unwrap().len(), 1);
    assert_eq!(results["messages"][0]["properties"], json!({}), "the receipt is not stored");
}

#[tokio::test]
async fn one_ended_lease_stores_nothing_and_acknowledges_nothing() {
    let scene = Scene::start().await;
    let (kept, lost) = (scene.leased_job().await, scene.leased_job().await);
    assert_eq!(scene.work("give-back", json!({ "receipt": receipt(&lost), "delay": "0" })).await.status, 200);
    let batch = |receipts: [&str; 2]| {
        json!({ "messages": [{ "body": "a" }, { "body": "b" }], "acknowledge": receipts }).to_string()
    };
    assert_ended_lease(
        &scene.post("/topics/results/send-batch", &batch([receipt(&kept), receipt(&lost)])).await,
    );
    assert_ended_lease(
        &scene.post(&format!("/topics/results/send?acknowledge={}", receipt(&lost)), "c").await,
    );
    assert_eq!(scene.stored("results").await, 0);

    // This needs the first lease to be as it was.
    let again = scene.receive(json!({})).await.remove(0);
    scene.done("/topics/results/send-batch", &batch([receipt(&kept), receipt(&again)])).await;
    assert_eq!(scene.stored("results").await, 2);
    for job in [kept, again] {
        assert_ended_lease(&scene.work("give-back", json!({ "receipt": receipt(&job) })).await);
    }
}
