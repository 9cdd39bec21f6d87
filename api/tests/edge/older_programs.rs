//! A released program must end before it replays a log that it cannot read.

use machine::catalog::TopicType;
use machine::features::FeatureLevel;
use serde_json::Value;

use super::support::Server;

fn version(server: &Server) -> Value {
    let text = std::fs::read(server.data.path().join("node/node.json")).expect("an identity");
    serde_json::from_slice::<Value>(&text).expect("JSON")["version"].take()
}

#[tokio::test]
async fn the_identity_has_a_newer_version_only_from_level_12_on() {
    let may_go_back = Server::start_at(FeatureLevel::WORK_QUEUES).await;
    may_go_back.topic("jobs", TopicType::Normal, 1).await;
    // The note does not follow the raise: it is there from the first start on.
    assert_eq!(version(&Server::start().await), FeatureLevel::NEWEST.0);
    assert_eq!(version(&may_go_back), 1);
}
