//! The order in which space is freed: dead bytes, acknowledged messages, and unread ones only by choice.

use std::path::PathBuf;

use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::request::RequestError;
use machine::settings::TopicSettings;
use raft::node::{DiskLevel, DiskMarks, Tuning};
use testkit::{Cluster, LOOK_EVERY, test_deadline};
use tokio::time::Instant;

use crate::snapshots::retention::{eager, number_of, until_deleted};
use crate::snapshots::traffic::{GROUP, Sends, lease, message, read_all};

/// A node without ballast is below all marks.
fn with_quota(tuning: &mut Tuning) {
    eager(tuning);
    tuning.disk = DiskMarks {
        warn_percent: 18,
        clean_percent: 19,
        refuse_percent: 20,
        spare_bytes: 0,
        quota_bytes: 256 << 20,
        look_every: LOOK_EVERY,
        ..DiskMarks::default()
    };
}

/// Fills the disk of a node with a file, and returns its path.
async fn fill(cluster: &Cluster, id: u64) -> PathBuf {
    let ballast = cluster.options(id).data.join("ballast");
    std::fs::write(&ballast, vec![7; 52 << 20]).expect("written");
    until_level(cluster, id, DiskLevel::Refuse).await;
    ballast
}

async fn until_level(cluster: &Cluster, id: u64, level: DiskLevel) {
    let deadline = test_deadline();
    while cluster.node(id).reports().disk().level != level {
        assert!(Instant::now() < deadline, "{:?}", cluster.node(id).reports().disk());
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

async fn first(cluster: &Cluster, topic: &Topic) -> u64 {
    cluster.node(1).offsets().cursors(topic, None, test_deadline()).await.expect("the states")[0].state.first
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_topic_is_freed_between_unread_messages_and_without_new_ones() {
    let at_rest = |tuning: &mut Tuning| {
        (tuning.retention.look_every, tuning.snapshot_entries_kept) = (LOOK_EVERY, 4096);
    };
    let cluster = Cluster::with_short_log(3, at_rest).await;
    let (orders, junk) = (cluster.topic_at(1, "orders").await, cluster.topic_at(1, "junk").await);
    for round in 0..7 {
        cluster.send(1, &orders, round * 2..round * 2 + 2).await;
        cluster.send(1, &junk, round * 100..round * 100 + 100).await;
    }
    cluster.node(1).topics().delete("junk", test_deadline()).await.expect("deleted");
    until_deleted(&cluster, 1..=3).await;
    cluster.same_digest(1, 2, GROUP).await;
    read_all(cluster.node(1), &orders, &cluster.consumer_at(1, "workers").await, 0..14).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_full_disk_of_a_follower_costs_only_what_all_consumer_groups_have_acknowledged() {
    let refusing = |tuning: &mut Tuning| {
        with_quota(tuning);
        tuning.disk.when_full = Some(raft::node::WhenFull::Refuse);
    };
    let cluster = Cluster::with_short_log(3, refusing).await;
    let (unread, orders) = (cluster.topic_at(1, "unread").await, cluster.topic_at(1, "orders").await);
    let (fast, slow) = (cluster.consumer_at(1, "fast").await, cluster.consumer_at(1, "slow").await);
    cluster.send(1, &unread, 0..5).await;
    cluster.send(1, &orders, 0..700).await;
    let full = cluster.leader(GROUP).await % 3 + 1;
    let (ballast, node) = (fill(&cluster, full).await, cluster.node(full));
    let refused = node.messages().publish_to(vec![message(&unread, 5)], test_deadline()).await;
    assert!(matches!(refused[0], Err(RequestError::DiskFull { .. })), "{refused:?}");

    let leased = lease(node, &orders, &slow, 1, 1).await;
    read_all(node, &orders, &slow, 1..129).await;
    // Several passes, while the other consumer group has read nothing yet.
    tokio::time::sleep(10 * LOOK_EVERY).await;
    read_all(node, &orders, &fast, 0..700).await;
    until_deleted(&cluster, 1..=3).await;
    assert!((1..=129).contains(&first(&cluster, &orders).await));
    node.messages().change_lease(leased[0].receipt, 0, test_deadline()).await.expect("nacked");
    assert_eq!(lease(node, &orders, &slow, 2, 2).await.iter().map(number_of).collect::<Vec<_>>(), [0, 129]);
    read_all(node, &unread, &slow, 0..5).await;

    std::fs::remove_file(ballast).expect("removed");
    until_level(&cluster, full, DiskLevel::Normal).await;
    cluster.send(full, &orders, 700..701).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_is_stored_on_a_full_disk() {
    let cluster = Cluster::with_short_log(1, with_quota).await;
    let (jobs, results) = (cluster.topic_at(1, "jobs").await, cluster.topic_at(1, "results").await);
    let (node, workers) = (cluster.node(1), cluster.consumer_at(1, "workers").await);
    cluster.send(1, &jobs, 0..1).await;
    fill(&cluster, 1).await;
    let result = [message(&results, 0)];
    let refused = node.messages().publish_to(result.to_vec(), test_deadline()).await;
    assert!(matches!(refused[0], Err(RequestError::DiskFull { .. })), "{refused:?}");

    let receipts = [lease(node, &jobs, &workers, 1, 1).await[0].receipt];
    node.messages()
        .acknowledge_and_publish(&receipts, &results, &result, test_deadline())
        .await
        .expect("a step");
    read_all(node, &results, &workers, 0..1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_failures_of_a_consumer_group_are_stored_on_a_full_disk() {
    let cluster = Cluster::with_short_log(1, with_quota).await;
    let (node, workers) = (cluster.node(1), cluster.consumer_at(1, "workers").await);
    let (jobs, retries) = (cluster.topic_at(1, "jobs").await, cluster.topic_at(1, "%RETRY%workers").await);
    let letters = node.catalog().topics["%DLQ%workers"].clone();
    fill(&cluster, 1).await;
    // An orderly consumer of RocketMQ 4 sends its failures as a producer does.
    let send = async |topic: &Topic| {
        node.messages().publish(topic, &mut [message(topic, 0)], test_deadline()).await.remove(0)
    };
    assert!(matches!(send(&jobs).await, Err(RequestError::DiskFull { .. })));
    send(&retries).await.expect("a retry");
    send(&letters).await.expect("a dead letter");
    read_all(node, &retries, &workers, 0..1).await;

    std::fs::write(cluster.options(1).data.join("more ballast"), vec![7; 200 << 20]).expect("written");
    let deadline = test_deadline();
    while node.reports().disk().used_percent() < 97 {
        assert!(Instant::now() < deadline, "{:?}", node.reports().disk());
        tokio::time::sleep(LOOK_EVERY).await;
    }
    assert!(matches!(send(&retries).await, Err(RequestError::DiskFull { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_upgraded_cluster_deletes_unread_messages_by_default() {
    let new = Cluster::with_short_log(1, with_quota).await;
    assert!(new.node(1).catalog().refuses_when_full);
    let mut old = Cluster::unstarted(1, new.tuning.clone());
    old.reads_up_to = FeatureLevel::ID_HASH;
    old.start_all().await;
    old.stop(1).await;
    old.reads_up_to = FeatureLevel::NEWEST;
    old.start_all().await;
    old.node(1).cluster().upgrades().raise_feature_level(None, test_deadline()).await.expect("raised");
    let (kept, lost) = (new.topic_at(1, "orders").await, old.topic_at(1, "orders").await);
    for (cluster, topic) in [(&new, &kept), (&old, &lost)] {
        cluster.send(1, topic, 0..400).await;
        fill(cluster, 1).await;
    }
    until_deleted(&old, 1..=1).await;
    assert!(first(&old, &lost).await > 0);
    assert_eq!(first(&new, &kept).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_that_deletes_unread_messages_spares_a_topic_that_keeps_them() {
    let deleting = |tuning: &mut Tuning| {
        with_quota(tuning);
        tuning.disk.when_full = Some(raft::node::WhenFull::Delete);
    };
    let cluster = Cluster::with_short_log(1, deleting).await;
    let (jobs, orders) = (cluster.topic_at(1, "jobs").await, cluster.topic_at(1, "orders").await);
    let (node, workers) = (cluster.node(1), cluster.consumer_at(1, "workers").await);
    let keep = TopicSettings { keep_unacknowledged: Some(true), ..TopicSettings::default() };
    node.topics().update("jobs", None, None, keep, test_deadline()).await.expect("changed");
    cluster.send(1, &jobs, 0..3).await;
    read_all(node, &jobs, &workers, 0..3).await;
    cluster.send(1, &jobs, 3..8).await;
    cluster.send(1, &orders, 0..400).await;
    fill(&cluster, 1).await;
    until_deleted(&cluster, 1..=1).await;
    assert!(first(&cluster, &orders).await > 0);
    read_all(node, &jobs, &workers, 3..8).await;
}
