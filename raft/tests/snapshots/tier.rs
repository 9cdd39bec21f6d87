//! Tiered topics in a cluster: old messages leave every disk, and are read from the object store.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use machine::catalog::{Topic, TopicType};
use machine::names::QueueKey;
use machine::request::{DeadLettersWanted, Filter, NewTopic, Publish, PublishOptions, Receipt, Receive};
use machine::settings::TopicSettings;
use machine::tier::TierGroup;
use raft::node::{StoredObject, TierError, TierGap, TierOptions, TierStore, Tuning};
use store::pack::{PackFooter, PackIndex};
use store::record::MessageRecord;
use testkit::{Cluster, LOOK_EVERY, test_deadline};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::snapshots::retention::{eager, let_go, number_of, until_deleted};
use crate::snapshots::traffic::{GROUP, Sends, body, lease, message, read_all, receive_of};

/// An object store in memory, which can be away.
#[derive(Debug, Default)]
pub struct Bucket {
    pub objects: Mutex<BTreeMap<String, Bytes>>,
    is_away: AtomicBool,
    /// Whether it never answers a read of a pack.
    hangs: AtomicBool,
    /// While it is set, the upload of a pack has its effect, and no answer.
    pub holds_uploads: AtomicBool,
    /// While it is set, the upload of a pack has its effect and fails, and the first pack cannot be deleted.
    is_faulty: AtomicBool,
    /// Notified of each read of a pack while it is away.
    refused: Notify,
}

impl Bucket {
    fn answer<'a, T: Send + 'a>(
        &self,
        answer: impl FnOnce(&mut BTreeMap<String, Bytes>) -> Result<T, TierError>,
    ) -> BoxFuture<'a, Result<T, TierError>> {
        let answered = match self.is_away.load(Ordering::Relaxed) {
            true => Err(TierError::Failed("the bucket is away".to_owned())),
            false => answer(&mut self.objects.lock().expect("no test panicked")),
        };
        Box::pin(std::future::ready(answered))
    }
}

impl TierStore for Bucket {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), TierError>> {
        let answer = self.answer(|objects| {
            objects.insert(name.to_owned(), bytes);
            if self.is_faulty.load(Ordering::Relaxed) && name.contains("/g1/") {
                return Err(TierError::Failed("the answer is lost".to_owned()));
            }
            Ok(())
        });
        Box::pin(async move {
            while self.holds_uploads.load(Ordering::Relaxed) && !name.ends_with("/place") {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            answer.await
        })
    }

    fn get_range<'a>(&'a self, name: &'a str, range: Range<u64>) -> BoxFuture<'a, Result<Bytes, TierError>> {
        if self.hangs.load(Ordering::Relaxed) && !name.ends_with("/place") {
            return Box::pin(std::future::pending());
        }
        if self.is_away.load(Ordering::Relaxed) && !name.ends_with("/place") {
            self.refused.notify_waiters();
        }
        self.answer(|objects| {
            let object = objects.get(name).ok_or_else(|| TierError::Missing(name.to_owned()))?;
            Ok(object.slice(range.start as usize..range.end as usize))
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), TierError>> {
        self.answer(|objects| {
            let is_first = objects.keys().next().is_some_and(|first| first == name);
            if self.is_faulty.load(Ordering::Relaxed) && is_first {
                return Err(TierError::Failed("the object is locked".to_owned()));
            }
            objects.remove(name);
            Ok(())
        })
    }

    fn list<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&'a str>,
        max: usize,
    ) -> BoxFuture<'a, Result<Vec<StoredObject>, TierError>> {
        self.answer(|objects| {
            let wanted = objects.iter().filter(|(name, _)| {
                name.starts_with(prefix) && after.is_none_or(|after| name.as_str() > after)
            });
            let found =
                wanted.map(|(name, object)| StoredObject { name: name.clone(), bytes: object.len() as u64 });
            Ok(found.take(max).collect())
        })
    }
}

/// Messages leave the disks at once.
pub fn tiered(bucket: &Arc<Bucket>) -> impl FnOnce(&mut Tuning) {
    let options = TierOptions::new(bucket.clone(), "a bucket in memory".to_owned());
    move |tuning: &mut Tuning| {
        eager(tuning);
        tuning.tier = Some(TierOptions { local: Duration::ZERO, pack_bytes: 256 << 10, ..options });
    }
}

pub async fn tiered_topic(cluster: &Cluster, queues: u32) -> Topic {
    let topic = NewTopic {
        name: "orders".to_owned(),
        kind: TopicType::Normal,
        queues,
        if_not_exists: false,
        settings: TopicSettings { tier: Some(true), ..TopicSettings::default() },
    };
    cluster.node(1).topics().create(topic, test_deadline()).await.expect("the topic is created")
}

/// Waits until tiered storage has the expected state.
pub async fn until(cluster: &Cluster, what: &str, fits: impl Fn(&TierGroup) -> bool) -> TierGroup {
    let deadline = test_deadline();
    loop {
        let status = cluster.node(1).tier().status(GROUP, test_deadline()).await.expect("the state");
        if let Some(found) = status.iter().find(|status| fits(status)) {
            return found.clone();
        }
        assert!(Instant::now() < deadline, "{what}: {status:?}");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_messages_leave_the_disks_and_are_read_with_the_same_offsets() {
    let bucket = Arc::new(Bucket::default());
    let mut cluster = Cluster::with_short_log(3, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let (workers, others) = (cluster.consumer_at(1, "workers").await, cluster.consumer_at(1, "others").await);
    cluster.send(1, &topic, 0..700).await;
    until_deleted(&cluster, 1..=3).await;

    // A dead letter refers to the record in its pack.
    let leased = lease(cluster.node(2), &topic, &others, 2, 1).await;
    assert_eq!(leased.iter().map(number_of).collect::<Vec<_>>(), [0, 1]);
    assert!(leased.iter().all(|delivered| delivered.attempt == 1));
    let dead = QueueKey { topic: others.dead_letters, number: 0 };
    cluster.node(1).messages().dead_letter(leased[0].receipt, dead, test_deadline()).await.expect("buried");
    // Another leader reads the same objects.
    let leader = cluster.leader(GROUP).await;
    cluster.stop(leader).await;
    cluster.start_node(leader).await;
    cluster.node(leader).ready(test_deadline()).await.expect("leaders");
    read_all(cluster.node(3), &topic, &workers, 0..700).await;
    cluster.same_digest(1, 2, GROUP).await;
    cluster.same_digest(2, 3, GROUP).await;
    let compared = cluster.node(2).tier().compare(GROUP, test_deadline()).await.expect("a comparison");
    assert!(compared.intact > 0 && compared.missing.is_empty(), "{compared:?}");

    // The dead letter outlives its neighbours. It moves to the log, so that it does not keep their pack.
    let_go(&cluster, &topic).await;
    for delivered in &leased[1..] {
        let settled = cluster.node(1).messages().acknowledge(vec![delivered.receipt], test_deadline()).await;
        settled[0].as_ref().expect("the lease is live");
    }
    until(&cluster, "no large pack stays", |status| status.bytes < 32 << 10 && status.ending > 0).await;
    let wanted = DeadLettersWanted { group: GROUP, queue: dead, from: 0, max: 9, with_records: true };
    let letters = cluster.node(1).search().dead_letters(&wanted, test_deadline()).await.expect("an answer");
    let record = MessageRecord::decode(&letters[0].record).expect("a record");
    assert_eq!((letters.len(), record.body), (1, body(0)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_place_that_is_not_mounted_gets_no_packs_and_loses_none() {
    let bucket = Arc::new(Bucket::default());
    let change = tiered(&bucket);
    let cluster = Cluster::with_short_log(1, |tuning| {
        change(tuning);
        tuning.tier.as_mut().expect("a place").place = "file:///mnt/old".to_owned();
    })
    .await;
    let topic = tiered_topic(&cluster, 1).await;
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..700).await;
    until_deleted(&cluster, 1..=1).await;

    // No upload is in progress when the place becomes an empty directory.
    bucket.is_away.store(true, Ordering::Relaxed);
    cluster.send(1, &topic, 700..1_100).await;
    until(&cluster, "an error", |status| status.fault.is_some()).await;
    let objects = || bucket.objects.lock().expect("no test panicked");
    let mut mounted = std::mem::take(&mut *objects());
    bucket.is_away.store(false, Ordering::Relaxed);
    let why = "the object store file:///mnt/old does not have the objects of this cluster: is it mounted?";
    let status = until(&cluster, why, |status| status.fault.as_ref().is_some_and(|it| it.text == why)).await;
    cluster.send(1, &topic, 1_100..1_120).await;
    let compared = cluster.node(1).tier().compare(GROUP, test_deadline()).await;
    assert!(compared.as_ref().is_err_and(|error| error.to_string().contains(why)), "{compared:?}");
    assert!(objects().is_empty(), "these objects are on the wrong disk: {:?}", objects().keys());

    // A cluster of an older version has packs, and no marker.
    mounted.retain(|name, _| !name.ends_with("/place"));
    *objects() = mounted;
    let is_over = |now: &TierGroup| now.fault.is_none() && now.objects > status.objects;
    until(&cluster, "the uploads continue", is_over).await;
    assert_eq!(objects().keys().filter(|name| name.ends_with("/place")).count(), 1);
    read_all(cluster.node(1), &topic, &workers, 0..1_120).await;
    let compared = cluster.node(1).tier().compare(GROUP, test_deadline()).await.expect("a comparison");
    assert!(compared.intact > 0 && compared.missing.is_empty(), "{compared:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_place_is_marked_only_once() {
    let bucket = Arc::new(Bucket::default());
    let mut cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let deadline = test_deadline();
    while cluster.node(1).catalog().marked_place.is_none() {
        assert!(Instant::now() < deadline, "the place is not marked");
        tokio::time::sleep(LOOK_EVERY).await;
    }

    // The place becomes an empty directory before the first upload, and the next leader has never seen the marker.
    cluster.stop(1).await;
    let objects = || bucket.objects.lock().expect("no test panicked");
    let (marker, text) = objects().pop_first().expect("the marker");
    cluster.start_node(1).await;
    cluster.node(1).ready(test_deadline()).await.expect("leaders");
    cluster.send(1, &topic, 0..700).await;
    let advice = format!("create the object {marker}");
    until(&cluster, &advice, |status| status.fault.as_ref().is_some_and(|it| it.text.contains(&advice)))
        .await;
    assert!(objects().is_empty(), "these objects are on the wrong disk: {:?}", objects().keys());

    objects().insert(marker, text);
    until(&cluster, "an upload", |status| status.objects > 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_while_the_object_store_is_away() {
    let bucket = Arc::new(Bucket::default());
    bucket.is_away.store(true, Ordering::Relaxed);
    let cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..700).await;
    let status = until(&cluster, "an error", |status| status.fault.is_some()).await;
    assert_eq!((status.objects, status.topics[0].topic), (0, topic.id));
    cluster.send(1, &topic, 700..720).await;
    let first = cluster.group_dir(1, GROUP).join("log").join("00000000000000000000.log");
    assert!(first.exists(), "the only copy was deleted");
    bucket.is_away.store(false, Ordering::Relaxed);
    until_deleted(&cluster, 1..=1).await;
    read_all(cluster.node(1), &topic, &workers, 0..720).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_of_a_log_uploads_a_quiet_topic_and_deletes_no_message_for_dead_bytes() {
    let bucket = Arc::new(Bucket::default());
    let cluster = Cluster::with_short_log(1, |tuning| {
        eager(tuning);
        tuning.retention.log_bytes = 2 << 20;
        tuning.tier = Some(TierOptions::new(bucket.clone(), "a bucket in memory".to_owned()));
    })
    .await;
    let quiet = tiered_topic(&cluster, 1).await;
    let (unread, filler) = (cluster.topic_at(1, "unread").await, cluster.topic_at(1, "filler").await);
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &quiet, 0..1).await;
    until(&cluster, "the topic is tiered", |status| !status.topics.is_empty()).await;
    cluster.send(1, &unread, 0..3).await;
    // The live messages stay far below the limit.
    for from in (0..1_500).step_by(100) {
        cluster.send(1, &filler, from..from + 100).await;
        let_go(&cluster, &filler).await;
    }
    until_deleted(&cluster, 1..=1).await;
    read_all(cluster.node(1), &unread, &workers, 0..3).await;
}

/// Receives a message. Returns it with its number, and the number of the attempt.
async fn poll(cluster: &Cluster, receive: Receive, wait: Duration) -> Option<(u64, u16, Receipt)> {
    let received = cluster.node(1).messages().receive(receive, Instant::now() + wait, test_deadline()).await;
    let batch = received.expect("an answer without an error");
    batch.first().map(|delivered| (number_of(delivered), delivered.attempt, delivered.receipt))
}

/// Sends a message to the second queue.
async fn send_beside(cluster: &Cluster, topic: &Topic, number: u64) {
    let new = Publish { queue: QueueKey { topic: topic.id, number: 1 }, ..message(topic, number) };
    cluster.node(1).messages().publish_to(vec![new], test_deadline()).await[0].as_ref().expect("committed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sql_filter_finds_new_messages_while_the_object_store_is_away() {
    let bucket = Arc::new(Bucket::default());
    let cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 2).await;
    let workers = cluster.consumer_at(1, "workers").await;
    let receive = |attempt| Receive {
        queues: vec![0, 1],
        filter: Filter::Sql("city IS NULL".to_owned()),
        ..receive_of(&topic, &workers, 1, attempt)
    };
    let (short, long) = (Duration::from_secs(1), Duration::from_secs(30));
    cluster.send(1, &topic, 0..1).await;
    let (number, _, first) = poll(&cluster, receive(1), long).await.expect("a message");
    assert_eq!(number, 0);
    cluster.send(1, &topic, 1..700).await;
    until_deleted(&cluster, 1..=1).await;

    // The next message is old. Nothing says whether it matches, so the receive uses its time up to the deadline.
    bucket.is_away.store(true, Ordering::Relaxed);
    let soon = Instant::now() + short;
    let batch = cluster.node(1).messages().receive(receive(2), soon, soon + short * 3).await;
    assert!(batch.expect("an answer without an error").is_empty());
    send_beside(&cluster, &topic, 700).await;
    let found = poll(&cluster, receive(3), long).await.expect("a new message");
    assert_eq!((found.0, found.1), (700, 1));

    // An old message is due again. While a poll waits for its record, another one comes.
    cluster.node(1).messages().change_lease(first, 0, test_deadline()).await.expect("given back");
    let later = async {
        bucket.refused.notified().await;
        send_beside(&cluster, &topic, 701).await;
    };
    let (found, ()) = tokio::join!(poll(&cluster, receive(4), long), later);
    let found = found.expect("a new message");
    assert_eq!((found.0, found.1), (701, 1));

    bucket.is_away.store(false, Ordering::Relaxed);
    for (attempt, expected) in [(5, (0, 2)), (6, (1, 1))] {
        let found = poll(&cluster, receive(attempt), long).await.expect("an old message");
        assert_eq!((found.0, found.1), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pack_that_cannot_be_read_does_not_delay_the_others() {
    let bucket = Arc::new(Bucket::default());
    let change = tiered(&bucket);
    let cluster = Cluster::with_short_log(1, |tuning| {
        change(tuning);
        tuning.tier.as_mut().expect("a place").request_timeout = Duration::from_secs(3_600);
    })
    .await;
    let topic = tiered_topic(&cluster, 1).await;
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..1).await;
    assert_eq!(lease(cluster.node(1), &topic, &workers, 1, 1).await.len(), 1);
    cluster.send(1, &topic, 1..700).await;
    until_deleted(&cluster, 1..=1).await;
    // The leased message is to move to the log, and its record does not come.
    bucket.hangs.store(true, Ordering::Relaxed);
    let_go(&cluster, &topic).await;
    until(&cluster, "only its pack stays", |status| status.objects == 1 && status.ending > 0).await;
}

/// Sends messages with a short delay.
async fn send_delayed(cluster: &Cluster, topic: &Topic, numbers: Range<u64>) {
    let due_ms = Some(raft::clock::now_ms() + 300);
    let delayed = |number| Publish {
        options: PublishOptions { due_ms, ..PublishOptions::default() },
        ..message(topic, number)
    };
    let batch = numbers.map(delayed).collect();
    for published in cluster.node(1).messages().publish_to(batch, test_deadline()).await {
        published.expect("committed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_messages_leave_the_disks_although_the_object_store_is_away() {
    let bucket = Arc::new(Bucket::default());
    bucket.is_away.store(true, Ordering::Relaxed);
    let cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let settings = TopicSettings { retention_ms: Some(1_000), ..TopicSettings::default() };
    let changed = cluster.node(1).topics().update(&topic.name, None, None, settings, test_deadline()).await;
    changed.expect("changed");
    for from in (0..300).step_by(10) {
        send_delayed(&cluster, &topic, from..from + 10).await;
    }
    // The topic always has a message. Each of them was delayed, so its record is pinned.
    let first = cluster.group_dir(1, GROUP).join("log").join("00000000000000000000.log");
    let (mut number, deadline) = (300, test_deadline());
    while first.exists() {
        assert!(Instant::now() < deadline, "the log grows for ever");
        send_delayed(&cluster, &topic, number..number + 1).await;
        number += 1;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_or_damaged_object_is_reported_until_it_is_back() {
    let bucket = Arc::new(Bucket::default());
    let mut cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..700).await;
    until_deleted(&cluster, 1..=1).await;
    cluster.stop(1).await;
    let objects = || bucket.objects.lock().expect("no test panicked");
    let (name, object) = objects().pop_first().expect("a pack");
    cluster.start_node(1).await;
    cluster.node(1).ready(test_deadline()).await.expect("leaders");

    let first = cluster.node(1).tier().status(GROUP, test_deadline()).await.expect("the state");
    let audit = first.expect("a new leader knows its packs").audit.expect("an audit");
    assert!(audit.checked_ms.is_none() || audit.unreadable.is_some(), "it looks well: {audit:?}");
    let problem = |status: &TierGroup| Some(status.audit.clone()?.unreadable?.text);
    until(&cluster, "the object is named", |it| problem(it).is_some_and(|why| why.contains(&name))).await;
    objects().insert(name.clone(), vec![0; object.len()].into());
    until(&cluster, "the listing is complete", |it| problem(it).is_none()).await;

    // Only a read shows the damage.
    assert!(poll(&cluster, receive_of(&topic, &workers, 1, 1), Duration::from_secs(1)).await.is_none());
    until(&cluster, "the damage is named", |it| problem(it).is_some_and(|why| why.contains(&name))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_that_cannot_be_deleted_does_not_keep_later_objects() {
    let bucket = Arc::new(Bucket::default());
    bucket.is_faulty.store(true, Ordering::Relaxed);
    let mut cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    cluster.send(1, &topic, 0..100).await;
    let is_locked = |status: &TierGroup| status.fault.as_ref().is_some_and(|it| it.text.contains("locked"));
    until(&cluster, "the first deletion fails", is_locked).await;

    // A new leader uploads at once, and leaves a second object to delete.
    cluster.stop(1).await;
    cluster.start_node(1).await;
    cluster.node(1).ready(test_deadline()).await.expect("leaders");
    let packs =
        || bucket.objects.lock().expect("no test panicked").keys().filter(|it| it.contains("/g1/")).count();
    until(&cluster, "only the locked object stays", |it| it.ending >= 2 && is_locked(it) && packs() == 1)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gap_of_a_missing_object_ends_at_the_first_readable_message() {
    let bucket = Arc::new(Bucket::default());
    let cluster = Cluster::with_short_log(1, tiered(&bucket)).await;
    let topic = tiered_topic(&cluster, 1).await;
    let workers = cluster.consumer_at(1, "workers").await;
    cluster.send(1, &topic, 0..1).await;
    assert_eq!(lease(cluster.node(1), &topic, &workers, 1, 1).await.len(), 1);
    cluster.send(1, &topic, 1..700).await;
    until_deleted(&cluster, 1..=1).await;
    let (_, object) = bucket.objects.lock().expect("no test panicked").pop_first().expect("a pack");
    let footer = PackFooter::range(object.len() as u64).expect("a footer");
    let footer =
        PackFooter::read(&object.slice(footer.start as usize..), object.len() as u64).expect("a footer");
    let index = footer.index_range();
    let index = PackIndex::read(&object.slice(index.start as usize..index.end as usize), &footer);
    let lost = index.expect("an index").len() as u64;

    let compared = cluster.node(1).tier().compare(GROUP, test_deadline()).await.expect("a comparison");
    let gaps = cluster.node(1).tier().gaps(GROUP, &compared.missing, test_deadline()).await;
    let gap = TierGap { topic: topic.name, queue: 0, offsets: 0..lost, consumers: vec![workers.name] };
    assert_eq!((gaps.found, gaps.is_complete), (vec![gap], true));
}
