//! Nodes that have missed a lock, or cannot write a commit.

use std::time::Duration;

use machine::catalog::TopicType;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::client::*;
use super::consuming::lock;
use crate::edge::support::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_learns_the_locks_that_it_has_missed() {
    let mut servers = Server::cluster(3).await;
    servers[0].topic("orders", TopicType::Mixed, 1).await;
    share_catalog(&servers).await;
    let group = servers[0].node.catalog().topics["orders"].queues[0];
    // The leader starts last, so that the others answer its first question before they know the lock.
    servers.sort_by_key(|server| server.node.leader_of(group) == Some(server.node.id()));
    let mut served = Vec::new();
    for server in &servers {
        served.push(serve(server).await);
    }
    let mut client = Older::connect(served[2].broker, "b").await;
    client.joins("g", "orders", "*").await.ok();

    let copy = json!({"Locked": {"group": "g", "client_id": "a", "queues": [["orders", 0]]}}).to_string();
    for server in &servers[..2] {
        let edge = server.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs");
        let protocol = edge.clients.protocols.all().pop().expect("the older protocol is served");
        protocol.answer(&copy).expect("a known question").await;
    }
    let queue = json!({"brokerName": "test", "queueId": 0, "topic": "orders"});
    let asks = |id: &str| json!({"consumerGroup": "g", "clientId": id, "mqSet": [queue]}).to_string();
    assert_eq!(lock(&mut client, &asks("b")).await, json!([]));
    assert_eq!(lock(&mut client, &asks("a")).await, json!([queue]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_does_not_report_an_unwritten_offset() {
    /// Longer than one attempt to write a commit.
    const WAIT: Duration = Duration::from_secs(3);
    let servers = Server::cluster(3).await;
    servers[0].topic("orders", TopicType::Mixed, 1).await;
    let remoting = serve(&servers[0]).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.sends("orders", "one", &[]).await.ok();
    client.joins("g", "orders", "*").await.ok();
    let place = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
    let commit = |offset| [&place[..], &[("commitOffset", offset)]].concat();
    client.call(code::COMMIT, &commit("0"), b"").await.ok();
    for server in &servers[1..] {
        server.node.drain(Instant::now() + WAIT).await;
    }

    client.tell(code::COMMIT, &commit("1"), b"").await;
    let answer = timeout(WAIT, client.call(code::COMMITTED, &place, b"")).await;
    assert!(answer.is_err(), "{answer:?}");
}
