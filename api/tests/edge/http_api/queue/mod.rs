//! The routes of producers and consumers.

mod batches;
mod failures;
mod giving_back;
mod limits;
mod permissions;
mod refusals;
mod steps;
mod workers;
mod working;

use std::sync::Arc;

use broker::access::authorizer::AccessControl;
use broker::{Broker, EdgeOptions};
use machine::catalog::TopicType;
use machine::settings::GroupSettings;
use serde_json::{Value, json};

use super::support::{Answer, Port};
use crate::edge::consuming::flow;
use crate::edge::support::Server;

/// The content type that `curl --data-binary` sends.
const AS_CURL: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

/// A node with the topics `jobs` and `results`, and the consumer group `workers`.
struct Scene {
    server: Server,
    port: Port,
}

impl Scene {
    async fn start() -> Scene {
        Scene::start_with(|_| {}).await
    }

    async fn start_with(change: impl FnOnce(&mut EdgeOptions)) -> Scene {
        Scene::at(Server::start_with(1, change).await).await
    }

    async fn at(server: Server) -> Scene {
        for topic in ["jobs", "results"] {
            server.topic(topic, TopicType::Mixed, 1).await;
        }
        flow::group(&server, "workers", GroupSettings::default()).await;
        Scene { port: Port::of(&server, AccessControl::Off).await, server }
    }

    fn broker(&self) -> Arc<Broker> {
        self.server.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs")
    }

    /// Posts as `curl` does.
    async fn post(&self, path: &str, body: &str) -> Answer {
        self.port.ask("POST", &format!("/api/v1{path}"), &[AS_CURL], body).await
    }

    /// A post that must succeed.
    async fn done(&self, path: &str, body: &str) -> Value {
        let answer = self.post(path, body).await;
        assert_eq!(answer.status, 200, "{path}: {}", String::from_utf8_lossy(&answer.body));
        answer.json()
    }

    /// A call of the consumer group about the topic `jobs`.
    async fn work(&self, call: &str, mut fields: Value) -> Answer {
        fields["topic"] = json!("jobs");
        self.post(&format!("/groups/workers/{call}"), &fields.to_string()).await
    }

    async fn receive(&self, fields: Value) -> Vec<Value> {
        let answer = self.work("receive", fields).await;
        assert_eq!(answer.status, 200, "{}", String::from_utf8_lossy(&answer.body));
        answer.json()["messages"].as_array().expect("messages").clone()
    }

    /// Sends a job, and receives it.
    async fn leased_job(&self) -> Value {
        self.done("/topics/jobs/send", "job").await;
        self.receive(json!({})).await.remove(0)
    }

    /// The number of messages in the queues of a topic.
    async fn stored(&self, topic: &str) -> usize {
        let listed = self.port.get(&format!("/topics/{topic}/messages")).await;
        listed["messages"].as_array().expect("messages").len()
    }
}

fn receipt(message: &Value) -> &str {
    message["receipt"].as_str().expect("a receipt")
}

#[track_caller]
fn assert_ended_lease(answer: &Answer) {
    assert_eq!(
        (answer.status, answer.json()["error"]["reason"].as_str()),
        (400, Some("INVALID_RECEIPT_HANDLE"))
    );
}
