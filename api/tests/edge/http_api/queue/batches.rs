//! Batches for a topic with a maximum backlog.

use proto::admin::TopicSettings;
use serde_json::{Value, json};

use super::Scene;
use crate::edge::operator::{Operator, keeping};

/// A scene with the topic `pages`, whose maximum backlog is three.
async fn start() -> Scene {
    let scene = Scene::start().await;
    let settings = TopicSettings { max_backlog: Some(3), ..keeping() };
    Operator::at(scene.server.address).topic("pages", 1, settings).await;
    scene
}

/// Whether each of `count` equal messages was stored.
async fn send(scene: &Scene, message: Value, count: usize) -> Vec<bool> {
    let batch = json!({ "messages": vec![message; count] }).to_string();
    let answer = scene.post("/topics/pages/send-batch", &batch).await.json();
    answer["results"].as_array().expect("results").iter().map(|result| result["error"].is_null()).collect()
}

#[tokio::test]
async fn a_batch_is_stored_whole_or_not_at_all() {
    let scene = start().await;
    assert_eq!(send(&scene, json!({ "body": "page" }), 2).await, [true, true]);
    assert_eq!(send(&scene, json!({ "body": "page" }), 2).await, [false, false]);
    assert_eq!(scene.stored("pages").await, 2);
}

#[tokio::test]
async fn only_the_end_of_a_longer_batch_fails_and_light_queues_do_not_get_it() {
    let scene = start().await;
    let message = json!({ "body": "page", "properties": { "INNER_MULTI_DISPATCH": "%LMQ%reader" } });
    assert_eq!(send(&scene, message, 5).await, [true, true, true, false, false]);
    assert_eq!((scene.stored("pages").await, scene.stored("%25LMQ%25reader").await), (3, 3));
}

#[tokio::test]
async fn a_light_queue_gets_one_copy_of_each_stored_message_with_a_used_id() {
    let scene = Scene::start().await;
    Operator::at(scene.server.address).topic("%LMQ%reader", 1, TopicSettings::default()).await;
    let options = "message_id=one&property=INNER_MULTI_DISPATCH=%25LMQ%25reader";
    for (stored, (topic, second)) in [("jobs", 1), ("results", 1), ("jobs", 2)].into_iter().enumerate() {
        let path = format!("/topics/{topic}/send?{options}&at=2026-01-01T00:00:0{second}Z");
        scene.done(&path, "page").await;
        assert_eq!(scene.done(&path, "page").await["repeat"], true);
        assert_eq!(scene.stored("%25LMQ%25reader").await, stored + 1, "{path}");
    }
}
