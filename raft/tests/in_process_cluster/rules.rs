//! Tests rules of ARCHITECTURE.md that need a whole node.

use std::path::Path;
use std::time::Duration;

use machine::catalog::TopicType;
use machine::names::RaftGroupId;
use machine::request::{NewTopic, Rejection, RequestError};
use raft::node::{Node, NodeOptions};
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::in_process_cluster::traffic::{drain, id_of, publish, receive};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r5_a_refusal_is_an_answer_and_changes_nothing() {
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let twice = NewTopic {
        name: "orders".to_owned(),
        kind: TopicType::Normal,
        queues: 1,
        if_not_exists: false,
        settings: Default::default(),
    };
    let refused = cluster.any().topics().create(twice, test_deadline()).await;
    assert!(matches!(refused, Err(RequestError::Rejected(Rejection::AlreadyExists { .. }))), "{refused:?}");
    assert_eq!(cluster.any().catalog().topics["orders"], topic);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_directory_is_opened_once() {
    let cluster = Cluster::start(1, 1).await;
    let options = NodeOptions { peer_bind: "127.0.0.1:0".parse().expect("an address"), ..cluster.options(1) };
    let second = Node::start(options).await;
    let refusal = second.err().expect("refused").to_string();
    assert!(refusal.contains("in use by another process"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r1_a_log_that_is_shorter_than_its_tables_is_refused() {
    let mut cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    publish(cluster.node(1), &topic, "m0", test_deadline()).await.expect("committed");
    cluster.stop(1).await;
    let group = cluster.dir.path().join("1/groups/g1");
    let (log, older) = (group.join("log"), group.join("older"));
    copy_files(&log, &older);

    cluster.start_node(1).await;
    cluster.node(1).ready(test_deadline()).await.expect("a leader");
    publish(cluster.node(1), &topic, "m1", test_deadline()).await.expect("committed");
    // A node flushes its tables when it stops, so they have an entry that the older log lacks.
    cluster.stop(1).await;
    std::fs::remove_dir_all(&log).expect("it is there");
    std::fs::rename(&older, &log).expect("put back");
    let refusal = Node::start(cluster.options(1)).await.err().expect("refused").to_string();
    assert!(refusal.contains("part of the log is lost") && refusal.contains("g1"), "{refusal}");
}

fn copy_files(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("it is there") {
        let path = entry.expect("an entry").path();
        std::fs::copy(&path, to.join(path.file_name().expect("a name"))).expect("copied");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r7_what_has_no_quorum_is_unknown_or_not_taken_and_may_be_repeated() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    publish(cluster.any(), &topic, "before", test_deadline()).await.expect("committed");
    let leader = cluster.leader(RaftGroupId(1)).await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    for id in &others {
        cluster.stop(*id).await;
    }
    let soon_over = Instant::now() + Duration::from_millis(300);
    let doubtful = publish(cluster.node(leader), &topic, "doubtful", soon_over).await;
    let honest = matches!(doubtful, Err(RequestError::Unknown { .. } | RequestError::NoLeader { .. }));
    assert!(honest, "acknowledged without a quorum: {doubtful:?}");
    for id in others {
        cluster.start_node(id).await;
    }
    cluster.any().ready(test_deadline()).await.expect("leaders");
    let repeated = publish(cluster.any(), &topic, "doubtful", test_deadline()).await.expect("committed");
    let again = publish(cluster.any(), &topic, "doubtful", test_deadline()).await.expect("answered");
    assert_eq!((repeated, again), (1, 1), "the message was stored more than once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r8_a_new_leader_serves_nothing_before_it_knows_what_was_acknowledged() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    for round in 0..10u64 {
        let id = format!("m{round}");
        publish(cluster.any(), &topic, &id, test_deadline()).await.expect("committed");
        let next = cluster
            .any()
            .cluster()
            .transfer_leader(RaftGroupId(1), None, test_deadline())
            .await
            .expect("transferred");
        // The receive does not wait, so a leader that does not know the message would return nothing.
        let request = receive(&topic, &consumer, RaftGroupId(1), round + 1);
        let batch = cluster
            .node(next.0)
            .messages()
            .receive(request, Instant::now(), test_deadline())
            .await
            .expect("a batch");
        assert_eq!(batch.iter().map(id_of).collect::<Vec<_>>(), [id], "node {next}");
        let receipts = batch.iter().map(|delivered| delivered.receipt).collect();
        for settled in cluster.any().messages().acknowledge(receipts, test_deadline()).await {
            settled.expect("the lease is live");
        }
    }
}

/// If the node that lost its disk could vote at once, it and the node without the messages would be a majority.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r10_who_lost_its_disk_has_no_voice_until_it_has_everything() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    cluster.stop(3).await;
    let sent: Vec<String> = (0..10).map(|number| format!("m{number}")).collect();
    for id in &sent {
        publish(cluster.node(1), &topic, id, test_deadline()).await.expect("committed by two of three");
    }
    for id in [2, 1] {
        cluster.stop(id).await;
    }
    std::fs::remove_dir_all(cluster.options(2).data).expect("its disk is lost");
    cluster.tuning.election_timeout = raft::node::Tuning::default().election_timeout;
    cluster.start_node(2).await;
    cluster.start_node(3).await;

    // Longer than several elections.
    let a_while = Instant::now() + Duration::from_secs(5);
    let lost = publish(cluster.node(3), &topic, "m10", a_while).await;
    assert!(lost.is_err(), "an empty node and a lagging one formed a quorum: {lost:?}");

    cluster.start_node(1).await;
    cluster.node(3).ready(test_deadline()).await.expect("two nodes that can vote");
    let mut ids = drain(cluster.node(2), &topic, &consumer, sent.len()).await;
    ids.sort();
    assert_eq!(ids, sent);
    // The node can vote again: with it, one of the other two may stop.
    cluster.stop(3).await;
    publish(cluster.node(2), &topic, "after", test_deadline()).await.expect("its vote counts again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_groups_that_a_disk_has_no_space_for_are_refused() {
    let cluster = Cluster::of(1, 1);
    let mut options = cluster.options(1);
    let quota_bytes = 256 << 20;
    options.tuning.disk.quota_bytes = quota_bytes;
    let log_bytes = 2 * options.tuning.segment_bytes;
    let node = Node::start(options).await.expect("the node starts");
    node.ready(test_deadline()).await.expect("a leader for each group");
    let deadline = test_deadline();
    while node.reports().disk().total_bytes == 0 {
        assert!(Instant::now() < deadline, "the node never looked at its disk");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // There is space for one of them, but not for all. The free space of the real disk changes all the time.
    let count = (quota_bytes / log_bytes) as u32 + 1;
    let on_all_nodes = node.cluster().add_groups(count, None, test_deadline()).await;
    let spread = node.cluster().add_spread_groups(count, 1, test_deadline()).await;
    for refused in [on_all_nodes, spread] {
        let Err(RequestError::Rejected(Rejection::Invalid(why))) = refused else { panic!("{refused:?}") };
        assert!(why.contains("node 1 has") && why.contains("MiB of free space"), "{why}");
    }
    assert_eq!(node.catalog().groups.len(), 1);
}
