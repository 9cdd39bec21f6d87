//! Starts after crashes that left parts of a snapshot, or lost it.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::node::Node;
use store::commit_log::{CommitLog, LogIdentity, LogOptions, read_vote};
use store::disk::RealDisk;
use testkit::{Cluster, test_deadline};

use crate::snapshots::traffic::{GROUP, Sends, lease, read_all};

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory");
    let mut names: Vec<_> =
        entries.map(|entry| entry.expect("an entry").file_name().into_string().expect("a name")).collect();
    names.sort();
    names
}

/// Removes a directory. The stopped node may still write a snapshot into it for a moment.
fn remove(dir: &Path) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while let Err(error) = fs::remove_dir_all(dir) {
        assert!(
            error.kind() == ErrorKind::DirectoryNotEmpty && Instant::now() < deadline,
            "{}: {error}",
            dir.display()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_whatever_was_left_of_a_snapshot_in_the_making() {
    let mut cluster = Cluster::with_snapshots(1, 16 << 10).await;
    let topic = cluster.topic_at(1, "orders").await;
    let consumer = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..60).await;
    let built = cluster.until("a snapshot", 1, GROUP, |replica| replica.snapshot_index > 0).await;
    cluster.stop(1).await;

    let group = cluster.group_dir(1, GROUP);
    let snapshots = group.join("snapshot");
    // Crashes while a checkpoint was created, while its description was written, and while the previous snapshot was
    // deleted.
    fs::create_dir_all(snapshots.join("unfinished-0/tables")).expect("made");
    fs::create_dir_all(snapshots.join("unfinished-1/tables")).expect("made");
    fs::write(snapshots.join("unfinished-1/tables/000007.sst"), b"half of it").expect("written");
    fs::write(snapshots.join("unfinished-1/meta"), b"LM").expect("written");
    fs::create_dir_all(snapshots.join("00000000000000000001/tables")).expect("made");
    // A crash while tables were created from a snapshot.
    fs::create_dir_all(group.join("tables.unfinished")).expect("made");
    fs::write(group.join("tables.unfinished/CURRENT"), b"MANIF").expect("written");

    cluster.start_node(1).await;
    cluster.node(1).ready(test_deadline()).await.expect("it leads");
    let replica = cluster.until("the snapshot again", 1, GROUP, |replica| replica.snapshot_index > 0).await;
    assert!(replica.snapshot_index >= built.snapshot_index, "the old snapshot was not found: {replica:?}");
    assert_eq!(names(&snapshots).len(), 1, "there is more than one snapshot: {:?}", names(&snapshots));
    assert!(!group.join("tables.unfinished").exists());
    read_all(cluster.node(1), &topic, &consumer, 0..60).await;
    cluster.send(1, &topic, 60..80).await;
    assert_eq!(lease(cluster.node(1), &topic, &consumer, 32, 5_000).await.len(), 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_snapshot_was_lost_makes_another_one() {
    let mut cluster = Cluster::with_snapshots(1, 16 << 10).await;
    let topic = cluster.topic_at(1, "orders").await;
    cluster.send_until_purged(1, &topic).await;
    cluster.stop(1).await;
    remove(&cluster.group_dir(1, GROUP).join("snapshot"));
    cluster.start_node(1).await;
    let replica = cluster.until("a snapshot", 1, GROUP, |replica| replica.snapshot_index > 0).await;
    assert!(
        replica.snapshot_index + 1 >= replica.first_index,
        "gap between the snapshot and the log: {replica:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r2_tables_that_were_lost_come_back_from_the_snapshot_or_the_node_does_not_start() {
    let mut cluster = Cluster::with_snapshots(1, 16 << 10).await;
    let topic = cluster.topic_at(1, "orders").await;
    let consumer = cluster.consumer_at(1, "workers").await;
    let sent = cluster.send_until_purged(1, &topic).await;
    cluster.stop(1).await;
    let group = cluster.group_dir(1, GROUP);
    remove(&group.join("tables"));
    cluster.start_node(1).await;
    cluster.node(1).ready(test_deadline()).await.expect("it leads");
    read_all(cluster.node(1), &topic, &consumer, 0..sent).await;
    cluster.stop(1).await;

    for name in names(&group).iter().filter(|name| *name != "log" && group.join(name).is_dir()) {
        remove(&group.join(name));
    }
    let refused = Node::start(cluster.options(1)).await.err().expect("refused").to_string();
    assert!(refused.contains("the tables are lost"), "{refused}");
}

/// A stopped node that has only the snapshot of its broker group, and the identity of the lost log.
async fn with_only_a_snapshot() -> (Cluster, LogIdentity) {
    let mut cluster = Cluster::with_snapshots(1, 16 << 10).await;
    let topic = cluster.topic_at(1, "orders").await;
    cluster.send_until_purged(1, &topic).await;
    cluster.stop(1).await;
    let group = cluster.group_dir(1, GROUP);
    let (identity, _) = read_vote(&RealDisk, &group.join("log")).expect("a log");
    remove(&group.join("tables"));
    remove(&group.join("log"));
    (cluster, identity)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_log_is_not_replaced_by_one_without_its_vote() {
    let (cluster, _) = with_only_a_snapshot().await;
    let refused = Node::start(cluster.options(1)).await.err().expect("refused").to_string();
    assert!(refused.contains("log/identity cannot be read"), "{refused}");
    assert!(!cluster.group_dir(1, GROUP).join("log").exists(), "a log was created");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r1_a_log_that_is_shorter_than_its_snapshot_is_refused() {
    let (cluster, identity) = with_only_a_snapshot().await;
    let log = cluster.group_dir(1, GROUP).join("log");
    let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
    CommitLog::open(Arc::new(RealDisk), &log, identity, options).expect("an empty log").close();
    let refused = Node::start(cluster.options(1)).await.err().expect("refused").to_string();
    assert!(refused.contains("part of the log is lost"), "{refused}");
}
