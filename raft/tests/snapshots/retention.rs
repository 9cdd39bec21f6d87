//! Retention in a cluster: deletes old messages from every disk, and keeps those that are still needed.

use std::path::PathBuf;
use std::time::Duration;

use machine::catalog::{ConsumerGroup, Topic};
use machine::names::{QueueKey, RaftGroupId, TopicId};
use machine::request::{Delivered, Filter, QueueState, Receive};
use machine::settings::TopicSettings;
use raft::node::Tuning;
use store::commit_log::Inspection;
use store::disk::RealDisk;
use store::record::MessageRecord;
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::snapshots::traffic::{GROUP, Sends, body, lease, message, read_all};

const LOOK_EVERY: Duration = Duration::from_millis(50);

pub fn eager(tuning: &mut Tuning) {
    tuning.snapshot_log_bytes = 64 << 10;
    tuning.retention.look_every = Duration::from_millis(200);
}

fn first_segment(cluster: &Cluster, id: u64) -> PathBuf {
    cluster.group_dir(id, GROUP).join("log").join("00000000000000000000.log")
}

/// Waits until these nodes have deleted their first segment.
pub async fn until_deleted(cluster: &Cluster, ids: std::ops::RangeInclusive<u64>) {
    let deadline = test_deadline();
    for id in ids {
        while first_segment(cluster, id).exists() {
            assert!(Instant::now() < deadline, "node {id} still has its first segment");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

async fn state(cluster: &Cluster, id: u64, topic: &Topic, consumer: &ConsumerGroup) -> QueueState {
    let states = cluster.node(id).offsets().cursors(topic, Some(consumer.id), test_deadline()).await;
    states.expect("the states")[0].state
}

/// Makes retention delete all current messages of a topic.
pub async fn let_go(cluster: &Cluster, topic: &Topic) {
    let settings = TopicSettings { retention_ms: Some(1), ..TopicSettings::default() };
    cluster
        .node(1)
        .topics()
        .update(&topic.name, None, None, settings, test_deadline())
        .await
        .expect("changed");
    let deadline = test_deadline();
    loop {
        let states =
            cluster.node(1).offsets().cursors(topic, None, test_deadline()).await.expect("the states");
        if states[0].state.first == states[0].state.end {
            break;
        }
        assert!(Instant::now() < deadline, "{states:?}");
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let settings = TopicSettings { retention_ms: Some(0), ..TopicSettings::default() };
    cluster
        .node(1)
        .topics()
        .update(&topic.name, None, None, settings, test_deadline())
        .await
        .expect("changed");
}

pub fn number_of(delivered: &Delivered) -> u64 {
    let record = MessageRecord::decode(&delivered.record).expect("a record");
    let number = record.message_id[1..].parse().expect("a number");
    assert_eq!(record.body, body(number), "the body of message {number}");
    number
}

async fn dead_letters(
    cluster: &Cluster,
    id: u64,
    topic: TopicId,
    reader: &ConsumerGroup,
    attempt: u64,
) -> Vec<Delivered> {
    let receive = Receive {
        consumer: reader.id,
        topic,
        group: GROUP,
        queues: vec![0],
        max: 32,
        invisible_ms: 600_000,
        fifo: false,
        auto_renew: false,
        client: 7,
        attempt,
        filter: Filter::All,
        in_flight_max: None,
        interval_ns: 0,
        rules: Default::default(),
        lite: None,
        max_attempts: 16,
        start: reader.start,
        dead_letters: QueueKey { topic: reader.dead_letters, number: 0 },
    };
    cluster.node(id).messages().receive(receive, Instant::now(), test_deadline()).await.expect("a batch")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_pending_survives_the_deletion_of_its_segment() {
    let mut cluster = Cluster::with_short_log(3, eager).await;
    let topic = cluster.topic_at(1, "orders").await;
    let (workers, lagging) =
        (cluster.consumer_at(1, "workers").await, cluster.consumer_at(1, "lagging").await);
    let undertaker = cluster.consumer_at(1, "undertaker").await;
    cluster.send(1, &topic, 0..20).await;
    let leased = lease(cluster.node(1), &topic, &workers, 5, 1).await;
    assert_eq!(leased.iter().map(number_of).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
    let dead = QueueKey { topic: workers.dead_letters, number: 0 };
    cluster.node(1).messages().dead_letter(leased[1].receipt, dead, test_deadline()).await.expect("buried");
    assert_eq!(lease(cluster.node(1), &topic, &lagging, 3, 2).await.len(), 3);
    cluster.send(1, &topic, 20..700).await;

    let leader = cluster.leader(GROUP).await;
    let_go(&cluster, &topic).await;
    until_deleted(&cluster, 1..=3).await;
    // One consumer group had received 3 of 700 messages, the other one 5. Both continue after the deleted ones.
    let skipped = (1..=3).map(|id| cluster.node(id).reports().messages_skipped()).sum::<u64>();
    assert_eq!(skipped, 697 + 695);
    let after = state(&cluster, leader, &topic, &lagging).await;
    assert_eq!((after.first, after.next, after.settled), (700, 700, 0));

    for id in 1..=3 {
        cluster.stop(id).await;
        let log = cluster.group_dir(id, GROUP).join("log");
        let log = Inspection::open(std::sync::Arc::new(RealDisk), &log).expect("a log that begins later");
        assert!(log.segments[0].base.0 > 0, "{:?}", log.segments[0]);
        assert_eq!(log.check(|_| {}).expect("it is read").damages, []);
        cluster.start_node(id).await;
        cluster.node(id).ready(test_deadline()).await.expect("leaders");
    }
    cluster.same_digest(1, 2, GROUP).await;
    cluster.same_digest(2, 3, GROUP).await;

    // The old leases are still valid, and nacked messages are redelivered with their bodies.
    let node = cluster.node(2);
    for settled in node.messages().acknowledge(vec![leased[0].receipt], test_deadline()).await {
        settled.expect("the lease is live");
    }
    for kept in &leased[2..] {
        node.messages().change_lease(kept.receipt, 0, test_deadline()).await.expect("given back");
    }
    let again = lease(node, &topic, &workers, 32, 3).await;
    assert_eq!(again.iter().map(number_of).collect::<Vec<_>>(), [2, 3, 4]);
    assert!(again.iter().all(|delivered| delivered.attempt == 2));
    let buried = dead_letters(&cluster, 3, workers.dead_letters, &undertaker, 4).await;
    assert_eq!(buried.iter().map(number_of).collect::<Vec<_>>(), [1]);
    // New messages get the next offsets.
    cluster.send(1, &topic, 700..720).await;
    let fresh = lease(cluster.node(1), &topic, &workers, 32, 5).await;
    assert_eq!(
        fresh.iter().map(|it| it.receipt.offset.0).collect::<Vec<_>>(),
        (700..720).collect::<Vec<_>>()
    );
    // If the leader has just stopped, a message may have been sent again, after the others.
    let mut numbers = fresh.iter().map(number_of).collect::<Vec<_>>();
    numbers.sort_unstable();
    assert_eq!(numbers, (700..720).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_keeps_about_its_bytes() {
    let change = |tuning: &mut Tuning| {
        eager(tuning);
        tuning.retention.log_bytes = 2 << 20;
    };
    let cluster = Cluster::with_short_log(1, change).await;
    let topic = cluster.topic_at(1, "orders").await;
    let consumer = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..1500).await;
    until_deleted(&cluster, 1..=1).await;
    let deadline = test_deadline();
    // Wait until retention has deleted every segment that it may delete. Otherwise it deletes messages while the test reads them.
    let after_first = || {
        let log = cluster.group_dir(1, GROUP).join("log");
        let segments = Inspection::open(std::sync::Arc::new(RealDisk), &log).expect("a log").segments;
        segments.last().expect("one").end.bytes_since(segments[0].end)
    };
    while after_first() >= 2 << 20 {
        assert!(Instant::now() < deadline, "{} bytes are kept after the first segment", after_first());
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let kept = state(&cluster, 1, &topic, &consumer).await;
    assert!((100..1200).contains(&(kept.end - kept.first)), "{kept:?}");
    read_all(cluster.node(1), &topic, &consumer, kept.first..kept.end).await;
    assert_eq!(cluster.leader(RaftGroupId::META).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_of_a_log_deletes_messages_only_if_the_log_then_shrinks() {
    let change = |tuning: &mut Tuning| {
        eager(tuning);
        tuning.retention.log_bytes = 2 << 20;
    };
    let cluster = Cluster::with_short_log(1, change).await;
    let (jobs, unread) = (cluster.topic_at(1, "jobs").await, cluster.topic_at(1, "unread").await);
    let (node, workers) = (cluster.node(1), cluster.consumer_at(1, "workers").await);
    let keep = TopicSettings {
        keep_unacknowledged: Some(true),
        retention_ms: Some(86_400_000),
        ..TopicSettings::default()
    };
    node.topics().update("jobs", None, None, keep, test_deadline()).await.expect("changed");
    for round in 0..20 {
        cluster.send(1, &jobs, round * 50..round * 50 + 50).await;
        cluster.send(1, &unread, round..round + 1).await;
    }
    // When the second marker is deleted, a whole pass has seen the long log.
    let markers = cluster.topic_at(1, "markers").await;
    for number in 0..2 {
        cluster.send(1, &markers, number..number + 1).await;
        let_go(&cluster, &markers).await;
    }
    assert_eq!(state(&cluster, 1, &unread, &workers).await.first, 0, "deleted among kept messages");
    // Acknowledged messages are not kept, so the limit applies before their retention ends.
    read_all(node, &jobs, &workers, 0..1_000).await;
    until_deleted(&cluster, 1..=1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_of_a_log_deletes_delayed_messages_that_came_due_in_a_later_segment() {
    let change = |tuning: &mut Tuning| {
        eager(tuning);
        tuning.retention.log_bytes = 2 << 20;
    };
    let cluster = Cluster::with_short_log(1, change).await;
    let (topic, workers) = (cluster.topic_at(1, "delayed").await, cluster.consumer_at(1, "workers").await);
    let due_ms = Some(raft::clock::now_ms() + 3_000);
    for from in (0..1_500).step_by(10) {
        let mut batch: Vec<_> = (from..from + 10).map(|number| message(&topic, number)).collect();
        batch.iter_mut().for_each(|delayed| delayed.options.due_ms = due_ms);
        for published in cluster.node(1).messages().publish_to(batch, test_deadline()).await {
            published.expect("committed");
        }
    }
    let deadline = test_deadline();
    while state(&cluster, 1, &topic, &workers).await.end < 1_500 {
        assert!(Instant::now() < deadline, "the delayed messages are not released");
        tokio::time::sleep(LOOK_EVERY).await;
    }
    cluster.send(1, &topic, 1_500..2_500).await;
    until_deleted(&cluster, 1..=1).await;
}

/// Stops a follower, and makes its peers delete all entries that it lacks. Returns the follower's id.
pub async fn left_behind(cluster: &mut Cluster, topic: &Topic) -> u64 {
    let leader = cluster.leader(GROUP).await;
    let lagging = (1..=3).find(|id| *id != leader && *id != 1).expect("a follower");
    cluster.send(1, topic, 0..20).await;
    cluster.stop(lagging).await;
    cluster.send(1, topic, 20..700).await;
    let_go(cluster, topic).await;
    for id in (1..=3).filter(|id| *id != lagging) {
        until_deleted(cluster, id..=id).await;
    }
    cluster.send(1, topic, 700..720).await;
    lagging
}

pub async fn has_caught_up(cluster: &Cluster, id: u64, topic: &Topic) {
    let leader = cluster.leader(GROUP).await;
    let target = cluster.replica(leader, leader, GROUP).await.expect("it answers").applied_index;
    cluster.until("the same applied index", id, GROUP, |replica| replica.applied_index >= target).await;
    cluster.same_digest(id, leader, GROUP).await;
    // The replica must be able to lead with all remaining messages.
    cluster.until_connected(leader, id).await;
    let to = Some(machine::names::NodeId(id));
    cluster.node(leader).cluster().transfer_leader(GROUP, to, test_deadline()).await.expect("transferred");
    let reader = cluster.consumer_at(id, "reader").await;
    read_all(cluster.node(id), topic, &reader, 700..720).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_log_ends_before_the_others_begin_catches_up() {
    let mut cluster = Cluster::with_short_log(3, eager).await;
    let topic = cluster.topic_at(1, "orders").await;
    let lagging = left_behind(&mut cluster, &topic).await;
    cluster.start_node(lagging).await;
    has_caught_up(&cluster, lagging, &topic).await;
    assert!(!cluster.group_dir(lagging, GROUP).join("rebuilding").exists());
    cluster.stop(lagging).await;
    cluster.start_node(lagging).await;
    cluster.node(lagging).ready(test_deadline()).await.expect("leaders");
    cluster.same_digest(lagging, 1, GROUP).await;
    let log = cluster.group_dir(lagging, GROUP).join("log");
    let log = Inspection::open(std::sync::Arc::new(RealDisk), &log).expect("a log with a gap");
    assert!(log.segments.iter().any(|segment| segment.after_reset), "{:?}", log.segments);
    assert_eq!(log.check(|_| {}).expect("it is read").damages, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_lost_its_disk_catches_up_with_logs_that_begin_later() {
    let mut cluster = Cluster::with_short_log(3, eager).await;
    let topic = cluster.topic_at(1, "orders").await;
    let lagging = left_behind(&mut cluster, &topic).await;
    let groups = cluster.group_dir(lagging, GROUP).parent().expect("groups").to_owned();
    std::fs::remove_dir_all(groups).expect("removed");
    cluster.start_node(lagging).await;
    has_caught_up(&cluster, lagging, &topic).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_crashed_while_it_was_rebuilt_begins_again() {
    let mut cluster = Cluster::with_short_log(3, eager).await;
    let topic = cluster.topic_at(1, "orders").await;
    let lagging = left_behind(&mut cluster, &topic).await;
    let dir = cluster.group_dir(lagging, GROUP);
    let saved_vote =
        || Inspection::open(std::sync::Arc::new(RealDisk), &dir.join("log")).expect("a log").saved_vote;
    let before = saved_vote().expect("it has voted");
    // The state that a crash leaves after the log has continued behind the gap, and before the snapshot is installed.
    std::fs::write(dir.join("rebuilding"), "").expect("written");
    let identity =
        store::commit_log::LogIdentity { cluster: "test".to_owned(), node: lagging, group: GROUP.0 };
    let options =
        store::commit_log::LogOptions { segment_bytes: 1 << 20, ..store::commit_log::LogOptions::default() };
    let log = store::commit_log::CommitLog::open(
        std::sync::Arc::new(RealDisk),
        &dir.join("log"),
        identity,
        options,
    )
    .expect("the log");
    let (done, waits) = std::sync::mpsc::channel();
    let behind = store::commit_log::EntryId { term: 1, leader: 1, index: 500 };
    let at = store::position::LogPosition(1 << 30);
    log.reset_to(behind, at, Box::new(move |result| done.send(result).expect("it is awaited")));
    waits.recv().expect("answered").expect("continued after the gap");
    log.close();

    cluster.start_node(lagging).await;
    let after = saved_vote().expect("the vote is still there");
    assert!((after.term, after.node) >= (before.term, before.node), "{after:?} after {before:?}");
    has_caught_up(&cluster, lagging, &topic).await;
    assert!(!dir.join("rebuilding").exists());
}

/// The logs and tables of an empty node use a few MiB.
const QUOTA_BYTES: u64 = 64 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_takes_no_messages_until_the_oldest_are_gone() {
    let change = |tuning: &mut Tuning| {
        eager(tuning);
        tuning.disk.bounds = true;
        tuning.disk.when_full = Some(raft::node::WhenFull::Delete);
        (tuning.disk.quota_bytes, tuning.disk.spare_bytes) = (QUOTA_BYTES, QUOTA_BYTES);
        tuning.disk.look_every = Duration::from_millis(50);
        // The disk fills faster than it is cleaned, so that messages are rejected for sure.
        (tuning.disk.warn_percent, tuning.disk.clean_percent, tuning.disk.refuse_percent) = (40, 50, 60);
    };
    let cluster = Cluster::with_short_log(1, change).await;
    let topic = cluster.topic_at(1, "orders").await;
    let consumer = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..20).await;
    let leased = lease(cluster.node(1), &topic, &consumer, 5, 1).await;
    assert_eq!(leased.len(), 5);
    let node = cluster.node(1);
    let (mut number, mut refused) = (20, None);
    while refused.is_none() {
        assert!(number < 100_000, "never refused: {:?}", node.reports().disk());
        let batch = (number..number + 50).map(|number| message(&topic, number)).collect();
        refused = node.messages().publish_to(batch, test_deadline()).await.into_iter().find_map(Result::err);
        number += 50;
    }
    let refused = refused.expect("refused").to_string();
    assert!(refused.contains("the disk of node 1 is") && refused.contains("% full"), "{refused}");
    // Consumers can continue to acknowledge and receive.
    let settled = node.messages().acknowledge(vec![leased[0].receipt], test_deadline()).await;
    settled[0].as_ref().expect("the lease is live");
    let more = lease(node, &topic, &consumer, 5, 2).await;
    assert_eq!(more.len(), 5);
    more.iter().for_each(|delivered| _ = number_of(delivered));

    // The node recovers by itself: it deletes the oldest messages, and accepts new ones again.
    let deadline = test_deadline();
    loop {
        let batch = vec![message(&topic, number)];
        match &node.messages().publish_to(batch, test_deadline()).await[0] {
            Ok(_) => break,
            Err(error) => assert!(Instant::now() < deadline, "{error}, {:?}", node.reports().disk()),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let deadline = test_deadline();
    while node.reports().disk().level > raft::node::DiskLevel::Warn {
        assert!(Instant::now() < deadline, "{:?}", node.reports().disk());
        tokio::time::sleep(LOOK_EVERY).await;
    }
    assert!(state(&cluster, 1, &topic, &consumer).await.first > 0, "the oldest messages were not deleted");
    // The leased messages are still there.
    for kept in &leased[1..] {
        node.messages().change_lease(kept.receipt, 0, test_deadline()).await.expect("given back");
    }
    let again = lease(node, &topic, &consumer, 4, 3).await;
    assert_eq!(again.iter().map(number_of).collect::<Vec<_>>(), [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_keeps_about_its_bytes() {
    let cluster = Cluster::with_short_log(1, eager).await;
    let (topic, other) = (cluster.topic_at(1, "orders").await, cluster.topic_at(1, "other").await);
    let consumer = cluster.consumer_at(1, "workers").await;
    let settings = TopicSettings { retention_bytes: Some(400 << 10), ..TopicSettings::default() };
    cluster.node(1).topics().update("orders", None, None, settings, test_deadline()).await.expect("changed");
    cluster.send(1, &other, 1000..1010).await;
    for from in [0, 300] {
        cluster.send(1, &topic, from..from + 300).await;
        let deadline = test_deadline();
        // A record is a little longer than its body of 4 KiB.
        let mut kept = state(&cluster, 1, &topic, &consumer).await;
        while kept.end - kept.first > 100 {
            assert!(Instant::now() < deadline, "{kept:?}");
            tokio::time::sleep(LOOK_EVERY).await;
            kept = state(&cluster, 1, &topic, &consumer).await;
        }
        assert!(kept.end - kept.first >= 85, "{kept:?}");
        assert_eq!(kept.end, from + 300);
    }
    assert_eq!(
        state(&cluster, 1, &other, &consumer).await.first,
        0,
        "messages of another topic were deleted"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r6_a_topic_that_the_catalog_lacks_keeps_its_messages() {
    let change = |tuning: &mut Tuning| {
        eager(tuning);
        tuning.retention.keep = Duration::from_millis(1);
    };
    let cluster = Cluster::with_short_log(1, change).await;
    let topic = cluster.topic_at(1, "orders").await;
    let consumer = cluster.consumer_at(1, "workers").await;
    // While its replica of `meta` is rebuilt, a node does not know how long this topic keeps its messages.
    let unknown = Topic { id: TopicId(4_711), ..topic.clone() };
    cluster.send(1, &unknown, 1000..1010).await;
    // When the second messages are deleted, a whole pass has seen both topics.
    for from in [0, 10] {
        cluster.send(1, &topic, from..from + 10).await;
        let deadline = test_deadline();
        while state(&cluster, 1, &topic, &consumer).await.first < from + 10 {
            assert!(Instant::now() < deadline, "the messages of the known topic stay");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
    let kept = state(&cluster, 1, &unknown, &consumer).await;
    assert_eq!((kept.first, kept.end), (0, 10), "the messages of the other topic were deleted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn r6_messages_stay_while_a_node_copies_its_catalog() {
    let change = |tuning: &mut Tuning| {
        eager(tuning);
        tuning.retention.keep = Duration::from_millis(1);
    };
    let mut cluster = Cluster::with_short_log(1, change).await;
    let topic = cluster.topic_at(1, "orders").await;
    let consumer = cluster.consumer_at(1, "workers").await;
    cluster.stop(1).await;
    // Without peers its replica of `meta` never becomes complete. Its settings may be those of long ago.
    std::fs::write(cluster.group_dir(1, RaftGroupId::META).join("rejoining"), "").expect("written");
    cluster.start_node(1).await;
    cluster.send(1, &topic, 0..10).await;
    // Ten passes.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let kept = state(&cluster, 1, &topic, &consumer).await;
    assert_eq!((kept.first, kept.end), (0, 10), "messages were deleted by old settings");
}
