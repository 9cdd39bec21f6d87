//! Pulls and searches after retention: deleted messages are not found, and a pull continues after them.

use std::sync::Arc;
use std::time::Duration;

use machine::catalog::Topic;
use machine::hash::{hash64, id_hash};
use machine::query::{By, Pull};
use machine::request::{CompactedKey, Filter, Publish, PublishOptions};
use raft::node::MessageQuery;
use store::record::MessageRecord;
use testkit::{Cluster, test_deadline};
use tokio::time::{Instant, sleep};

use crate::snapshots::retention::{eager, let_go, until_deleted};
use crate::snapshots::tier::{Bucket, tiered, tiered_topic};
use crate::snapshots::traffic::{GROUP, Sends, message};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_retention_took_is_not_found_and_a_pull_goes_on_behind_it() {
    let cluster = Cluster::with_short_log(1, eager).await;
    let topic = cluster.topic_at(1, "orders").await;
    let node = cluster.node(1);
    let keyed = |number| {
        let plain = message(&topic, number);
        let record = MessageRecord::decode(&plain.record).expect("a record");
        let record = MessageRecord { keys: vec!["k".into()], ..record };
        let options = PublishOptions { key_hashes: vec![hash64(b"k")], ..PublishOptions::default() };
        Publish { options, record: record.encode(), ..plain }
    };
    let send = async |numbers: std::ops::Range<u64>| {
        for sent in node.messages().publish_to(numbers.map(keyed).collect(), test_deadline()).await {
            sent.expect("committed");
        }
    };
    let find = async |by: By| {
        let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 100, from_replica: true };
        let page = node.search().messages(query, test_deadline()).await.expect("answered");
        page.messages.iter().map(|found| found.place.number).collect::<Vec<_>>()
    };
    let by_key = || By::Key { key: "k".into(), hash: hash64(b"k") };
    send(0..10).await;
    assert_eq!(find(by_key()).await, (0..10).collect::<Vec<_>>());

    let_go(&cluster, &topic).await;
    send(10..15).await;
    let left = (10..15).collect::<Vec<_>>();
    for by in [by_key(), By::Time(0, u64::MAX), By::Offset { queue: 0, offset: 3 }] {
        assert_eq!(find(by.clone()).await, left, "{by:?}");
    }
    let id = |number: u64| {
        let dedup = message(&topic, number).dedup;
        By::Id { id: format!("m{number}"), dedup, hash: 1, born_ms: None, half: None }
    };
    assert_eq!((find(id(3)).await, find(id(12)).await), (vec![], vec![12]));

    let queue = message(&topic, 0).queue;
    let pull = Pull {
        queue,
        group: GROUP,
        offset: 3,
        max: 32,
        filter: Filter::All,
        from_replica: false,
        max_bytes: None,
    };
    let found = node.messages().pull(pull, test_deadline(), test_deadline()).await.expect("answered").found;
    let offsets = found.places.iter().map(|place| place.offset).collect::<Vec<_>>();
    assert_eq!((found.first, found.next, offsets), (10, 15, left));
}

/// The offsets of the messages that a complete search finds.
async fn offsets(cluster: &Cluster, topic: &Topic, by: By) -> Vec<u64> {
    let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 10, from_replica: false };
    let page = cluster.node(1).search().messages(query, test_deadline()).await.expect("answered");
    assert!(!page.cut, "the search is incomplete");
    page.messages.iter().map(|found| found.place.number).collect()
}

/// A search for a message that the window for repeated sends does not know.
fn old_id(number: u64, born_ms: Option<u64>) -> By {
    By::Id { id: format!("m{number}"), dedup: 1, hash: 1, born_ms, half: None }
}

async fn publish(cluster: &Cluster, message: Publish) {
    cluster.node(1).messages().publish_to(vec![message], test_deadline()).await.remove(0).expect("committed");
}

/// Waits until `count` messages have entered the first queue.
async fn until_queued(cluster: &Cluster, topic: &Topic, count: u64) {
    let deadline = test_deadline();
    loop {
        let states = cluster.node(1).offsets().cursors(topic, None, test_deadline()).await;
        if states.expect("the states")[0].state.end >= count {
            return;
        }
        assert!(Instant::now() < deadline, "a delayed message is not released");
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_is_found_in_a_pack() {
    let cluster = Cluster::with_short_log(1, tiered(&Arc::new(Bucket::default()))).await;
    let (topic, born_ms) = (tiered_topic(&cluster, 1).await, Some(raft::clock::now_ms()));
    cluster.send(1, &topic, 0..700).await;
    until_deleted(&cluster, 1..=1).await;
    assert_eq!(offsets(&cluster, &topic, old_id(7, born_ms)).await, [7]);
    assert!(offsets(&cluster, &topic, old_id(700, born_ms)).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_without_a_time_is_found_in_a_compacted_topic() {
    let cluster = Cluster::with_short_log(1, eager).await;
    let topic = cluster.topic_at(1, "prices").await;
    let compacted = Some(CompactedKey { hash: 5, deletes: false });
    let options = PublishOptions { compacted, ..PublishOptions::default() };
    publish(&cluster, Publish { options, ..message(&topic, 3) }).await;
    assert_eq!(offsets(&cluster, &topic, old_id(3, None)).await, [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_messages_are_found_after_their_records_were_relocated() {
    let cluster = Cluster::with_short_log(1, eager).await;
    let (topic, junk) = (cluster.topic_at(1, "orders").await, cluster.topic_at(1, "junk").await);
    for number in 0..2 {
        let (plain, due_ms) = (message(&topic, number), Some(raft::clock::now_ms() + 300));
        let record = MessageRecord::decode(&plain.record).expect("a record");
        let key_hashes = vec![hash64(b"k"), id_hash(&record.message_id)];
        let record = MessageRecord { keys: vec!["k".into()], due_ms, ..record }.encode();
        let options = PublishOptions { key_hashes, due_ms, ..PublishOptions::default() };
        publish(&cluster, Publish { options, record, ..plain }).await;
        // A message that is already due at its commit enters the queue at once, and would overtake one that still waits.
        until_queued(&cluster, &topic, number + 1).await;
    }
    cluster.send(1, &junk, 10..400).await;
    let_go(&cluster, &junk).await;
    until_deleted(&cluster, 1..=1).await;
    assert_eq!(offsets(&cluster, &topic, old_id(1, None)).await, [1]);
    assert_eq!(offsets(&cluster, &topic, By::Key { key: "k".into(), hash: hash64(b"k") }).await, [0, 1]);

    let node = cluster.node(1);
    let query = MessageQuery { topic, by: old_id(1, None), after: None, limit: 1, from_replica: false };
    let found = node.search().messages(query, test_deadline()).await.expect("answered").messages.remove(0);
    let frame = node.search().frame_of(found.group, found.place.position, test_deadline()).await;
    assert!(frame.expect("answered").is_none(), "a relocation is not the commit of a message");
}
