//! A lost object of a tiered topic costs no other message.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use machine::names::QueueKey;
use machine::query::Pull;
use machine::request::{Filter, Publish, Receive};
use testkit::{Cluster, LOOK_EVERY, test_deadline};
use tokio::time::Instant;

use crate::snapshots::retention::{let_go, number_of, until_deleted};
use crate::snapshots::tier::{Bucket, tiered, tiered_topic, until};
use crate::snapshots::traffic::{GROUP, Sends, lease, message, read_all, receive_of};

/// Removes the object of a pack, if the bucket has more than `before` packs.
fn take_pack(bucket: &Bucket, before: usize) -> Option<(String, Bytes)> {
    let mut objects = bucket.objects.lock().expect("no test panicked");
    let name = objects.keys().filter(|name| name.contains("/g1/")).nth(before)?.clone();
    objects.remove_entry(&name)
}

/// The offsets of the messages that are only in the object with this name.
async fn only_in(cluster: &Cluster, name: &str) -> Option<Range<u64>> {
    let gaps = cluster.node(1).tier().gaps(GROUP, &[name.to_owned()], test_deadline()).await;
    assert!(gaps.is_complete);
    gaps.found.first().map(|gap| gap.offsets.clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_ends_before_the_first_message_of_a_lost_object() {
    let bucket = Arc::new(Bucket::default());
    let cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..700).await;
    until_deleted(&cluster, 1..=1).await;
    let (name, object) = take_pack(&bucket, 1).expect("a second pack");
    let lost = only_in(&cluster, &name).await.expect("a gap").start;

    let pull = Pull {
        queue: QueueKey { topic: topic.id, number: 0 },
        group: GROUP,
        offset: lost - 1,
        max: 10,
        filter: Filter::All,
        from_replica: false,
        max_bytes: None,
    };
    let pulled = cluster.node(1).messages().pull(pull, Instant::now(), test_deadline()).await;
    let pulled = pulled.expect("the last readable message");
    assert_eq!((pulled.records.len(), pulled.found.places.len(), pulled.found.next), (1, 1, lost));

    let mut next = 0;
    while next < lost {
        let batch = lease(cluster.node(1), &topic, &workers, 29, next + 1).await;
        assert!(!batch.is_empty(), "the messages from {next} to {lost} are readable");
        for delivered in &batch {
            assert_eq!((number_of(delivered), delivered.attempt), (next, 1));
            next += 1;
        }
    }

    // No message of the object has a lease, or has used an attempt.
    bucket.objects.lock().expect("no test panicked").insert(name, object);
    let batch = lease(cluster.node(1), &topic, &workers, 1, next + 1).await;
    assert_eq!((number_of(&batch[0]), batch[0].attempt), (lost, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sql_filter_finds_old_messages_beside_a_queue_with_a_lost_object() {
    let bucket = Arc::new(Bucket::default());
    let cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 2).await;
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..150).await;
    let beside = Publish { queue: QueueKey { topic: topic.id, number: 1 }, ..message(&topic, 150) };
    let published = cluster.node(1).messages().publish_to(vec![beside], test_deadline()).await;
    published[0].as_ref().expect("committed");
    cluster.send(1, &topic, 151..700).await;
    until_deleted(&cluster, 1..=1).await;
    take_pack(&bucket, 0).expect("a first pack");

    let receive = Receive {
        queues: vec![0, 1],
        filter: Filter::Sql("city IS NULL".to_owned()),
        ..receive_of(&topic, &workers, 1, 1)
    };
    let batch = cluster.node(1).messages().receive(receive, test_deadline(), test_deadline()).await;
    let numbers: Vec<u64> = batch.expect("a batch").iter().map(number_of).collect();
    assert_eq!(numbers, [150]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_stay_on_the_disk_while_their_object_is_missing() {
    let bucket = Arc::new(Bucket::default());
    bucket.holds_uploads.store(true, Ordering::Relaxed);
    let cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let (filler, workers) = (cluster.topic_at(1, "filler").await, cluster.consumer_at(1, "workers").await);
    cluster.send(1, &topic, 0..700).await;
    let deadline = test_deadline();
    let (name, object) = loop {
        if let Some(taken) = take_pack(&bucket, 0) {
            break taken;
        }
        assert!(Instant::now() < deadline, "nothing is uploaded");
        tokio::time::sleep(LOOK_EVERY).await;
    };
    bucket.holds_uploads.store(false, Ordering::Relaxed);
    until(&cluster, "the first segment is packed", |it| it.objects > 0 && it.behind_bytes < 1 << 20).await;

    // Each trim takes another pass of retention.
    for number in 700..703 {
        cluster.send(1, &filler, number..number + 1).await;
        let_go(&cluster, &filler).await;
    }
    assert_eq!(only_in(&cluster, &name).await, None);
    read_all(cluster.node(1), &topic, &workers, 0..700).await;

    bucket.objects.lock().expect("no test panicked").insert(name, object);
    until_deleted(&cluster, 1..=1).await;
}
