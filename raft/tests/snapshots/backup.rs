//! Copies every Raft group from a follower, and restores a cluster from the copies.

use std::path::PathBuf;
use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::{ClusterId, NodeId, RaftGroupId};
use raft::node::{CopyError, LogRange, Node, NodeOptions, ReplicaCopy};
use raft::restore::{Restore, RestoreError, RestoreTarget, has_node};
use raft::restore_seed::{SeedEnd, SeedRestore};
use store::commit_log::ReadError;
use store::snapshot::SnapshotDirs;
use store::tables::{GroupTables, TableStore};
use tempfile::TempDir;
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::snapshots::retention::{eager, let_go, until_deleted};
use crate::snapshots::traffic::{GROUP, Sends, lease, read_all};
use crate::snapshots::waiting::Waiting;

const SEGMENT_BYTES: u64 = 1 << 20;
const LOG_BYTES: u64 = 1 << 30;

/// The backup of a Raft group.
struct Copied {
    group: RaftGroupId,
    stretch: LogRange,
    log: Vec<u8>,
    meta: Vec<u8>,
    tables: Vec<(String, Vec<u8>)>,
}

async fn copy(node: &Node, group: RaftGroupId, at_least: u64) -> Copied {
    let copy = node.reports().copy_replica(group, at_least, test_deadline()).await.expect("copied");
    let (stretch, snapshot, log) = loop {
        let stretch = copy.range().await.expect("a log");
        assert!(stretch.last.index >= at_least, "{stretch:?}");
        let snapshot = copy.snapshot().await.expect("a snapshot");
        match frames(&copy, &stretch, snapshot.meta().last.index).await {
            Ok(log) => break (stretch, snapshot, log),
            // Retention has deleted the beginning of the range meanwhile.
            Err(CopyError::Log { source: ReadError::Purged { .. }, .. }) => {}
            Err(error) => panic!("frames: {error}"),
        }
    };
    let mut tables = Vec::new();
    for (name, length) in snapshot.files().expect("files") {
        let bytes = copy.file_part(&snapshot, &name, 0, length as usize).await.expect("a file");
        tables.push((name, bytes));
    }
    let busy = node.reports().copy_replica(group, 0, test_deadline()).await;
    assert!(matches!(busy, Err(CopyError::Busy(it)) if it == group), "two copies at the same time");
    Copied { group, stretch, log, meta: snapshot.meta().encode(), tables }
}

/// The frames from the beginning of a range to entry `last`.
async fn frames(copy: &ReplicaCopy, stretch: &LogRange, last: u64) -> Result<Vec<u8>, CopyError> {
    let (mut next, mut log) = (stretch.behind.map_or(0, |behind| behind.index + 1), Vec::new());
    while next <= last {
        for frame in copy.frames(next, last).await? {
            next = frame.index + 1;
            log.extend_from_slice(&frame.to_wire());
        }
    }
    Ok(log)
}

/// Copies every Raft group from a follower, `meta` last.
async fn copy_all(cluster: &Cluster) -> Vec<Copied> {
    let mut copies = Vec::new();
    for group in [GROUP, RaftGroupId::META] {
        let leader = cluster.leader(group).await;
        let follower = (1..=3).find(|id| *id != leader).expect("a follower");
        let committed = cluster.replica(leader, leader, group).await.expect("it answers").applied_index;
        copies.push(copy(cluster.node(follower), group, committed).await);
    }
    copies
}

fn target(members: &[NodeInfo], id: u64, data: PathBuf) -> RestoreTarget {
    let members = members.iter().map(|info| (info.id, info.peer.clone())).collect();
    RestoreTarget {
        cluster: "test".to_owned(),
        node: NodeId(id),
        members,
        data,
        segment_bytes: SEGMENT_BYTES,
    }
}

/// Restores a copy. Its log is passed in pieces that end in the middle of frames.
fn make(restore: &Restore, copied: &Copied) -> Result<(), RestoreError> {
    let mut group = restore.group(copied.group, copied.stretch.behind, copied.stretch.at)?;
    for piece in copied.log.chunks(10_007) {
        group.log_bytes(piece)?;
    }
    for (name, bytes) in &copied.tables {
        let (first, second) = bytes.split_at(bytes.len() / 2);
        group.file_part(name, 0, first)?;
        group.file_part(name, first.len() as u64, second)?;
    }
    group.finish(&copied.meta, FeatureLevel::NEWEST)
}

fn restore_all(cluster: &Cluster, copies: &[Copied]) {
    for id in 1..=cluster.members().len() as u64 {
        let restore = Restore::begin(target(cluster.members(), id, cluster.options(id).data)).expect("begun");
        copies.iter().for_each(|copied| make(&restore, copied).expect("made"));
        restore.finish().expect("in place");
    }
}

/// The checksum that stands for the copies of a test.
const CHECKSUM: &str = "5eed";

/// The options of a node that finds its cluster by seeds. All nodes are seeds.
fn with_seeds(cluster: &Cluster, id: u64) -> NodeOptions {
    let member = cluster.members()[id as usize - 1].clone();
    let own = NodeInfo { id: NodeId(0), name: format!("pod-{id}"), ..member };
    let seeds = cluster.members().iter().map(|info| info.peer.clone()).collect();
    NodeOptions { id: NodeId(0), members: vec![own], seeds, ..cluster.options(id) }
}

/// Restores the copies for a seed, up to the moment when it waits for the others.
fn restore_seed(cluster: &Cluster, id: u64, copies: &[Copied]) -> SeedRestore {
    let mut seed = SeedRestore::begin(with_seeds(cluster, id)).expect("begun");
    copies.iter().for_each(|copied| make(seed.data(), copied).expect("made"));
    seed.complete(CHECKSUM, &copies.iter().map(|copied| copied.group).collect()).expect("complete");
    seed
}

/// Starts a restored seed as soon as the others are restored, too.
async fn start_seed(cluster: &Cluster, id: u64, mut seed: SeedRestore) -> Node {
    assert_eq!(seed.wait_for_seeds().await.expect("answers"), SeedEnd::Restored, "node {id}");
    drop(seed);
    Node::start(with_seeds(cluster, id)).await.expect("the node starts")
}

/// The tag by which the nodes of a cluster recognize each other.
fn tag_of(cluster: &Cluster, id: u64) -> u64 {
    let json = std::fs::read(cluster.options(id).data.join("node.json")).expect("an identity");
    let identity: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    identity["tag"].as_u64().expect("a tag")
}

/// A checksum over the rows of a replica whose node is not running.
fn digest_of(cluster: &Cluster, id: u64, group: RaftGroupId) -> u64 {
    let dirs = SnapshotDirs::open(&cluster.group_dir(id, group)).expect("a group");
    let tables = GroupTables::open_read_only(&dirs.tables().expect("tables")).expect("tables");
    tables.digest().expect("read")
}

/// The cluster's id, as soon as the node knows it.
async fn id_of(node: &Node) -> ClusterId {
    node.cluster().known_id(test_deadline()).await.expect("a cluster id")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_made_of_a_copy_goes_on_where_it_was() {
    let mut source = Cluster::with_short_log(3, eager).await;
    let topic = source.topic_at(1, "orders").await;
    let consumer = source.consumer_at(1, "workers").await;
    let waiting = Waiting::begin(&source).await;
    source.send(1, &topic, 0..700).await;
    let_go(&source, &topic).await;
    until_deleted(&source, 1..=3).await;
    source.send(1, &topic, 700..760).await;
    let leased = lease(source.node(1), &topic, &consumer, 5, 1).await;
    assert_eq!(leased.len(), 5);
    let mut ids = vec![id_of(source.node(1)).await];
    assert_eq!(id_of(source.node(3)).await, ids[0], "the nodes of a cluster have different ids for it");
    let copies = copy_all(&source).await;
    let brokers = &copies[0];
    assert!(brokers.stretch.behind.is_some(), "deleted entries were copied: {:?}", brokers.stretch);
    for id in 1..=3 {
        source.stop(id).await;
    }

    for size in [3, 1] {
        let mut cluster = Cluster::unstarted(size, source.tuning.clone());
        restore_all(&cluster, &copies);
        for group in [GROUP, RaftGroupId::META] {
            let digests: Vec<u64> = (1..=size).map(|id| digest_of(&cluster, id, group)).collect();
            assert!(digests.iter().all(|digest| *digest == digests[0]), "{group}: {digests:?}");
        }
        cluster.start_all().await;
        let node = cluster.node(1);
        let id = id_of(node).await;
        assert!(!ids.contains(&id), "two clusters have the id {id}");
        assert_eq!(id_of(cluster.node(size)).await, id);
        ids.push(id);
        for published in node
            .messages()
            .publish_to(vec![crate::snapshots::traffic::message(&topic, 750)], test_deadline())
            .await
        {
            assert!(published.expect("answered").duplicate, "the deduplication window was not restored");
        }
        cluster.send(1, &topic, 760..800).await;
        read_all(node, &topic, &consumer, 705..800).await;
        let receipts = leased.iter().map(|delivered| delivered.receipt).collect();
        for settled in node.messages().acknowledge(receipts, test_deadline()).await {
            settled.expect("the old lease is still valid");
        }
        waiting.clone().goes_on(&cluster, 1).await;
        let fresh = cluster.topic_at(1, "made-afterwards").await;
        assert!(fresh.id > topic.id && fresh.id > waiting.topic.id, "an id was used twice");
        for id in 2..=size {
            cluster.same_digest(1, id, GROUP).await;
            cluster.same_digest(1, id, RaftGroupId::META).await;
        }
        // It survives a restart, and a replica that lost everything gets it from the others.
        cluster.stop(1).await;
        if size > 1 {
            std::fs::remove_dir_all(cluster.options(1).data).expect("removed");
        }
        cluster.start_node(1).await;
        cluster.node(1).ready(test_deadline()).await.expect("leaders");
        assert_eq!(id_of(cluster.node(1)).await, id, "the id changed with a restart");
        if size > 1 {
            cluster.same_digest(1, 2, GROUP).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_can_use_the_id_of_a_node_that_the_original_removed() {
    let mut source = Cluster::with_snapshots(3, LOG_BYTES).await;
    // The cluster gets its id after it has reached the newest feature level.
    id_of(source.node(1)).await;
    let topic = source.topic_at(1, "orders").await;
    let consumer = source.consumer_at(1, "workers").await;
    source.send(1, &topic, 0..20).await;
    let deadline = test_deadline();
    loop {
        // A step fails during an election, and can be repeated.
        let removal = source.node(1).cluster().remove_node(NodeId(3), test_deadline()).await;
        if removal.as_ref().is_ok_and(|removal| removal.done) {
            break;
        }
        assert!(Instant::now() < deadline, "{removal:?}");
    }
    source.stop(3).await;
    let mut copies = Vec::new();
    for group in [GROUP, RaftGroupId::META] {
        // One of them leads. Node 1 may still take node 3 for the leader.
        let applied = async |id| {
            let replica = source.replica(id, id, group).await;
            replica.expect("it answers").applied_index
        };
        let committed = applied(1).await.max(applied(2).await);
        copies.push(copy(source.node(1), group, committed).await);
    }

    let mut cluster = Cluster::unstarted(3, source.tuning.clone());
    restore_all(&cluster, &copies);
    cluster.start_all().await;
    let mut catalog = cluster.node(1).catalog_changes();
    let registered = catalog.wait_for(|catalog| catalog.nodes.contains_key(&NodeId(3)));
    let registered = tokio::time::timeout_at(test_deadline(), registered).await;
    registered.expect("node 3 is registered").expect("the node runs");
    let failed = tokio::time::timeout(Duration::ZERO, cluster.node(3).failed()).await;
    assert!(failed.is_err(), "node 3 must stop: {failed:?}");
    // Its vote counts.
    cluster.stop(2).await;
    cluster.node(3).ready(test_deadline()).await.expect("two of three nodes");
    read_all(cluster.node(3), &topic, &consumer, 0..20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeds_restore_a_backup_together_and_never_into_a_running_cluster() {
    // The original continues to run, at other addresses. They are in the backup.
    let source = Cluster::with_snapshots(3, LOG_BYTES).await;
    id_of(source.node(1)).await;
    let topic = source.topic_at(1, "orders").await;
    let consumer = source.consumer_at(1, "workers").await;
    source.send(1, &topic, 0..20).await;
    let copies = copy_all(&source).await;

    let cluster = Cluster::unstarted(3, source.tuning.clone());
    // The first process ends while it waits. The next one has nothing to copy.
    drop(restore_seed(&cluster, 1, &copies));
    let first = SeedRestore::begin(with_seeds(&cluster, 1)).expect("begun again");
    assert!(first.has_restored(CHECKSUM) && !first.has_restored("of another backup"));
    let second = restore_seed(&cluster, 2, &copies);
    let third = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let early = (1..=2).find(|id| has_node(&cluster.options(*id).data));
        assert_eq!(early, None, "a node did not wait for node 3");
        start_seed(&cluster, 3, restore_seed(&cluster, 3, &copies)).await
    };
    let (first, second, third) =
        tokio::join!(start_seed(&cluster, 1, first), start_seed(&cluster, 2, second), third);
    assert_eq!([&first, &second, &third].map(|node| node.id().0), [1, 2, 3]);
    for node in [&first, &second, &third] {
        node.ready(test_deadline()).await.expect("a leader for each group");
    }
    let sent = first
        .messages()
        .publish_to(vec![crate::snapshots::traffic::message(&topic, 20)], test_deadline())
        .await;
    sent[0].clone().expect("the cluster works");

    // Node 3 loses its volume. Its restore is repeated, and no peer answers before it has copied the old data.
    third.drain(test_deadline()).await;
    drop(third);
    let data = cluster.options(3).data;
    testkit::until_closed(&data).await;
    std::fs::remove_dir_all(&data).expect("removed");
    let mut late = restore_seed(&cluster, 3, &copies);
    assert_eq!(late.wait_for_seeds().await.expect("answers"), SeedEnd::ClusterRuns);
    drop(late);
    assert!(!has_node(&data) && !data.join("restoring").exists(), "old data got into a running cluster");
    let mut again = SeedRestore::begin(with_seeds(&cluster, 3)).expect("the directory is empty");
    assert_eq!(again.find_cluster().await.expect("answers"), Some(SeedEnd::ClusterRuns));
    drop(again);
    let back = Node::start(with_seeds(&cluster, 3)).await.expect("it joins");
    assert_eq!(back.id(), NodeId(4), "it has its old id, and so its old vote");
    back.ready(test_deadline()).await.expect("leaders");
    read_all(&back, &topic, &consumer, 0..21).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_ended_before_its_last_steps_is_completed() {
    let source = Cluster::with_snapshots(1, LOG_BYTES).await;
    let topic = source.topic_at(1, "orders").await;
    source.send(1, &topic, 0..20).await;
    let copies = [copy(source.node(1), GROUP, 0).await, copy(source.node(1), RaftGroupId::META, 0).await];
    let cluster = Cluster::unstarted(1, source.tuning.clone());
    let mut seed = restore_seed(&cluster, 1, &copies);
    assert_eq!(seed.wait_for_seeds().await.expect("it is the only seed"), SeedEnd::Restored);
    drop(seed);

    let data = cluster.options(1).data;
    let unfinished = data.join("restoring");
    let move_back = |name: &str| std::fs::rename(data.join(name), unfinished.join(name)).expect("moved back");
    std::fs::create_dir(&unfinished).expect("made");
    ["groups", "node.json"].into_iter().for_each(move_back);
    let mut seed = SeedRestore::begin(with_seeds(&cluster, 1)).expect("begun again");
    assert_eq!(seed.find_cluster().await.expect("no question"), Some(SeedEnd::Restored));
    drop(seed);
    std::fs::create_dir(&unfinished).expect("made");
    move_back("node.json");
    let refused = SeedRestore::begin(with_seeds(&cluster, 1)).err().expect("the node has data");
    assert!(matches!(refused, RestoreError::NotEmpty { .. }), "{refused}");
    assert!(!unfinished.exists());
    let node = Node::start(with_seeds(&cluster, 1)).await.expect("the node starts");
    node.ready(test_deadline()).await.expect("leaders");
    assert!(node.catalog().topics.contains_key("orders"));

    // The only seed loses its volume. Other nodes of its cluster may still run.
    let tag = tag_of(&cluster, 1);
    node.drain(test_deadline()).await;
    drop(node);
    testkit::until_closed(&data).await;
    std::fs::remove_dir_all(&data).expect("removed");
    let mut seed = restore_seed(&cluster, 1, &copies);
    assert_eq!(seed.wait_for_seeds().await.expect("it is the only seed"), SeedEnd::Restored);
    assert_ne!(tag_of(&cluster, 1), tag, "the nodes of two clusters take each other for peers");
}

#[test]
fn data_of_a_removed_node_counts_and_an_unfinished_identity_does_not() {
    let scratch = TempDir::new().expect("a directory");
    let data = scratch.path();
    // The first start ended before the node had an identity.
    std::fs::write(data.join("node.json.new"), "{").expect("written");
    assert!(!has_node(data));
    drop(Restore::begin(target(&[], 1, data.to_owned())).expect("it has no data"));
    // The cluster removed the node, which has not joined again yet.
    std::fs::create_dir(data.join("former")).expect("made");
    assert!(has_node(data));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rows_of_a_copy_are_those_of_its_source() {
    let source = Cluster::with_snapshots(3, LOG_BYTES).await;
    let topic = source.topic_at(1, "orders").await;
    source.send(1, &topic, 0..50).await;
    // The last entry that a young cluster writes by itself.
    id_of(source.node(1)).await;
    let copies = copy_all(&source).await;
    assert_eq!(copies[0].stretch.behind, None, "the log does not start with its first entry");
    let cluster = Cluster::unstarted(5, source.tuning.clone());
    restore_all(&cluster, &copies);
    for (group, copied) in [GROUP, RaftGroupId::META].into_iter().zip(&copies) {
        let last = copied.stretch.last.index;
        source.until("the copied entry", 1, group, |replica| replica.applied_index >= last).await;
        let (at, digest) = source.node(1).reports().replica_digest(group).await.expect("a digest");
        assert_eq!(at, last, "there are entries after the copy");
        for id in 1..=5 {
            assert_eq!(digest_of(&cluster, id, group), digest, "{group} of node {id}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_no_copy_makes_no_data_directory() {
    let source = Cluster::with_snapshots(1, LOG_BYTES).await;
    let topic = source.topic_at(1, "orders").await;
    source.send(1, &topic, 0..20).await;
    let copied = copy(source.node(1), GROUP, 0).await;

    let live = Restore::begin(target(source.members(), 1, source.options(1).data)).err().expect("refused");
    assert!(live.to_string().contains("is in use by another process"), "{live}");
    let scratch = TempDir::new().expect("a directory");
    let data = scratch.path().join("data");
    std::fs::create_dir_all(data.join("groups")).expect("made");
    let full = Restore::begin(target(source.members(), 1, data.clone())).err().expect("refused");
    assert!(matches!(&full, RestoreError::NotEmpty { found, .. } if found == "groups"), "{full}");
    std::fs::remove_dir(data.join("groups")).expect("removed");
    std::fs::create_dir(data.join("lost+found")).expect("made");
    drop(Restore::begin(target(source.members(), 1, data.clone())).expect("a new volume is empty"));
    std::fs::remove_dir(data.join("lost+found")).expect("removed");

    type Spoil = fn(&mut Copied);
    let cases: [(&str, Spoil); 6] = [
        ("does not match its checksum", |it| it.log[200] ^= 1),
        ("the log ends with", |it| it.log.truncate(it.log.len() - 10)),
        ("expected a frame at", |it| it.stretch.behind = Some(it.stretch.last)),
        ("does not match its checksum", |it| it.meta[20] ^= 1),
        ("does not contain its tables", |it| {
            let (_, bytes) = it.tables.iter_mut().find(|(name, _)| name.ends_with(".sst")).expect("a table");
            bytes[100] ^= 1;
        }),
        ("is no name", |it| it.tables[0].0 = "../outside".to_owned()),
    ];
    for (number, (expected, spoil)) in cases.into_iter().enumerate() {
        let mut spoiled = Copied {
            group: copied.group,
            stretch: copied.stretch,
            log: copied.log.clone(),
            meta: copied.meta.clone(),
            tables: copied.tables.clone(),
        };
        spoil(&mut spoiled);
        let restore = Restore::begin(target(source.members(), 1, data.clone())).expect("begun");
        let error = make(&restore, &spoiled).expect_err("refused").to_string();
        assert!(error.contains(expected), "{number}: {expected:?} is not in {error:?}");
        drop(restore);
        let left: Vec<_> =
            std::fs::read_dir(&data).expect("read").map(|it| it.unwrap().file_name()).collect();
        assert_eq!(left, ["LOCK"], "case {number} left files");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_applies_the_logs_from_their_snapshots_to_a_cut_under_load() {
    let source = Cluster::with_snapshots(3, LOG_BYTES).await;
    let mut copies = copy_all(&source).await;
    let (topic, consumer) = (source.topic_at(1, "orders").await, source.consumer_at(1, "workers").await);
    source.send(1, &topic, 0..30).await;
    let (node, groups) = (source.node(2), [GROUP, RaftGroupId::META]);
    let cut = tokio::select! {
        cut = node.search().cut(&groups, test_deadline()) => cut.expect("a cut"),
        () = source.send(1, &topic, 30..100_000) => panic!("no cut while messages arrive"),
    };
    for copied in &mut copies {
        let copy = node.reports().copy_replica(copied.group, 0, test_deadline()).await.expect("begun");
        let range = copy.range_to(cut[&copied.group], test_deadline()).await.expect("applied");
        copied.log = frames(&copy, &range, range.last.index).await.expect("the log");
    }
    let mut restored = Cluster::unstarted(1, source.tuning.clone());
    restore_all(&restored, &copies);
    restored.start_all().await;
    assert_ne!(id_of(restored.node(1)).await, id_of(node).await);
    assert!(restored.node(1).catalog().topics.contains_key("orders"));
    assert_eq!(lease(restored.node(1), &topic, &consumer, 30, 1).await.len(), 30);
}
