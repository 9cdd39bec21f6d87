//! Commands that add replicas to a placed broker group: at the same time, or without time left.

use std::time::Duration;

use futures::future::join_all;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use machine::request::{Rejection, RequestError};
use testkit::{Cluster, test_deadline};
use tokio::time::{Instant, timeout_at};

/// Repeats a step, as the command line does, until it is done or refused. Returns whether it is done.
async fn is_done(refusal: &str, step: impl AsyncFn(Instant) -> Result<bool, RequestError>) -> bool {
    let deadline = test_deadline();
    loop {
        match step(Instant::now() + Duration::from_secs(5)).await {
            Ok(true) => return true,
            Err(RequestError::Rejected(Rejection::Invalid(why))) if why.to_string().contains(refusal) => {
                return false;
            }
            unfinished => assert!(Instant::now() < deadline, "{unfinished:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Adds a broker group that is only on the first of four nodes.
async fn on_one_node(cluster: &Cluster) -> RaftGroupId {
    let mut catalog = cluster.node(1).catalog_changes();
    let is_complete = catalog.wait_for(|it| it.nodes.len() == 4 && it.feature_level == FeatureLevel::NEWEST);
    timeout_at(test_deadline(), is_complete).await.expect("a complete cluster").expect("a running node");
    let added = cluster.node(1).cluster().add_groups(1, Some(vec![NodeId(1)]), test_deadline()).await;
    added.expect("a broker group with a leader")[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_that_are_added_at_once_leave_three_replicas() {
    let cluster = Cluster::start(4, 1).await;
    let group = on_one_node(&cluster).await;
    let membership = cluster.node(1).cluster();
    let add = |node| {
        is_done("has no replica at node", async move |deadline| {
            Ok(membership.change_voters(group, NodeId(node), true, deadline).await?.done)
        })
    };
    let added = join_all([2, 3, 4].map(add)).await;
    assert_eq!(added.iter().filter(|is_added| **is_added).count(), 2, "{added:?}");
    assert_eq!(cluster.node(1).catalog().placements[&group].len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_without_time_is_unfinished_and_reports_no_missing_leader() {
    let cluster = Cluster::start(4, 1).await;
    let group = on_one_node(&cluster).await;
    let (through, deadline) = (cluster.node(4), test_deadline());
    let is_led = || through.seems_led(group) && through.seems_led(RaftGroupId::META);
    // Node 4 has no replica, so it learns the leader late, and no event tells when. Until then it may report a missing leader.
    while !is_led() {
        assert!(Instant::now() < deadline, "node 4 never learns the leaders");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut calls = 0;
    while calls < 100 {
        let was_led = is_led();
        let removal = through.cluster().remove_node(NodeId(1), Instant::now()).await;
        if was_led && is_led() {
            let missed = [group, RaftGroupId::META].map(|group| Err(RequestError::NoLeader { group }));
            assert!(!missed.contains(&removal), "call {calls}: {removal:?}");
            calls += 1;
        }
        assert!(Instant::now() < deadline, "{removal:?}");
        tokio::task::yield_now().await;
    }
    let remove = async |deadline| Ok(through.cluster().remove_node(NodeId(1), deadline).await?.done);
    assert!(is_done("the only voter", remove).await, "calls with time must finish the removal");
}
