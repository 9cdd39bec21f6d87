//! Reads the sources of mirrors, as a client of their public ports. A source is another cluster, or Apache RocketMQ
//! ([`remoting::source`]).

mod link;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use admin::mirrors::keeping::group_keeping;
use admin::mirrors::source::{consumer_group, original};
use broker::message::mirrored::{delayed, mirrored};
use bytes::Bytes;
use credentials::secrets_key::SecretsKey;
use futures::future::BoxFuture;
use machine::catalog::Catalog;
use machine::command::MirroredMessage;
use machine::handover::LeftBehind;
use machine::mirrors::NewMirror;
use machine::names::{ClusterId, QueueKey, TopicId};
use proto::admin::{
    ReadCursorsRequest, ReadDelayedRequest, ReadInventoryRequest, ReadQueuesRequest, ReadTopic, SourceQueues,
};
use raft::latest::{Latest, TakeLatest};
use raft::node::{
    Inventory, MirrorClient, QueueRead, Retentions, SourceCursor, SourceDelayed, SourceFacts, SourceProgress,
    SourceQueue,
};
use tokio::sync::watch;

use link::Link;

/// Timeout of a call.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a source waits for a message, if there is none.
const WAIT: Duration = Duration::from_secs(1);

/// The sources of all mirrors.
pub struct Sources {
    catalog: watch::Receiver<Arc<Catalog>>,
    key: Option<Arc<SecretsKey>>,
    // A mutex, because the tasks of all broker groups share the connections. Never locked across an await.
    links: Mutex<BTreeMap<String, Arc<Link>>>,
}

impl Sources {
    /// `key` decrypts the secrets of the users who read.
    pub fn new(catalog: watch::Receiver<Arc<Catalog>>, key: Option<Arc<SecretsKey>>) -> Sources {
        Sources { catalog, key, links: Mutex::default() }
    }

    fn link(&self, mirror: &NewMirror) -> Result<Arc<Link>, String> {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = links.get(&mirror.name).filter(|known| known.source == mirror.source) {
            return Ok(known.clone());
        }
        let link = Arc::new(Link::new(mirror, self.key.as_deref())?);
        links.insert(mirror.name.clone(), link.clone());
        // A last call for a deleted mirror must not leave it there.
        let catalog = self.catalog.latest();
        links.retain(|name, _| catalog.mirrors.contains_key(name));
        Ok(link)
    }

    /// Closes the connections of deleted mirrors, until the node stops.
    pub async fn forget_deleted(self: Arc<Self>) {
        let mut changes = self.catalog.clone();
        while changes.changed().await.is_ok() {
            let catalog = changes.take_latest();
            let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
            links.retain(|name, _| catalog.mirrors.contains_key(name));
        }
    }
}

impl MirrorClient for Sources {
    fn describe<'a>(&'a self, link: &'a NewMirror) -> BoxFuture<'a, Result<SourceFacts, String>> {
        Box::pin(async move {
            let source = self.link(link)?;
            if let Some(rocketmq) = &source.rocketmq {
                let catalog = self.catalog.latest();
                return rocketmq.describe(link, &catalog).await;
            }
            let described = source.describe(&link.topics, &link.groups).await?;
            let mut refused: Vec<(String, String)> =
                described.refused.into_iter().map(|refused| (refused.topic, refused.why)).collect();
            let retentions = described.topics.iter().filter_map(|source| {
                let topic = source.topic.as_ref()?;
                topic.settings.as_ref().map(|it| (topic.name.clone(), (it.retention_ms, it.retention_bytes)))
            });
            let retentions =
                Retentions { default_ms: described.default_retention_ms, topics: retentions.collect() };
            let mut topics = Vec::new();
            for topic in described.topics {
                let name = topic.topic.as_ref().map(|topic| topic.name.clone()).unwrap_or_default();
                match original(topic) {
                    Ok(original) => topics.push(original),
                    Err(why) => refused.push((name, why)),
                }
            }
            let mut groups = Vec::new();
            for group in described.groups {
                let name = group.name.clone();
                match consumer_group(group) {
                    Ok(group) => groups.push(group),
                    Err(why) => refused.push((name, why)),
                }
            }
            Ok(SourceFacts {
                cluster: cluster_of(&described.cluster_id)?,
                name: described.cluster,
                topics,
                refused,
                groups,
                guessed_groups: Default::default(),
                keeping: described.keeping.into_iter().map(group_keeping).collect(),
                waiting: described.waiting,
                retentions: Some(retentions),
            })
        })
    }

    fn read<'a>(
        &'a self,
        link: &'a NewMirror,
        queues: &'a [SourceQueue],
        max_bytes: u64,
    ) -> BoxFuture<'a, Result<Vec<QueueRead>, String>> {
        Box::pin(async move {
            let source = self.link(link)?;
            if let Some(rocketmq) = &source.rocketmq {
                let catalog = self.catalog.latest();
                return rocketmq.read(queues, max_bytes, catalog).await;
            }
            if source.must_ask_nodes(Instant::now())
                && let Err(why) = source.describe(&[], &[]).await
            {
                tracing::debug!(mirror = link.name, why, "the source does not name its nodes");
            }
            let wait_ms = WAIT.as_millis() as u32;
            let record_version = self.catalog.latest().feature_level.record_version() as u32;
            let request = ReadQueuesRequest { topics: by_topic(queues), max_bytes, wait_ms, record_version };
            let read = source.call(|broker| {
                let request = broker.headers.request(request.clone(), WAIT + CALL_TIMEOUT);
                async move {
                    let answer = broker.answer(broker.admin().read_queues(request).await);
                    answer.map(|answer| (broker.endpoint, answer))
                }
            });
            let (endpoint, read) = read.await?;
            source.note_answer(&endpoint, &read.topics);
            link.check_source(cluster_of(&read.cluster_id)?)?;
            let topics = read.topics;
            let catalog = self.catalog.latest();
            let names: Vec<String> = request.topics.into_iter().map(|topic| topic.topic).collect();
            // Each record is decoded and its checksum computed, which takes a while for many.
            let converted = tokio::task::spawn_blocking(move || -> Vec<QueueRead> {
                let topics = names.iter().zip(topics);
                topics.flat_map(|(name, topic)| queues_read(&catalog, name, topic)).collect()
            });
            converted.await.map_err(|error| error.to_string())
        })
    }

    fn cursors<'a>(
        &'a self,
        link: &'a NewMirror,
        queues: &'a [SourceQueue],
        starts_of: &'a [String],
    ) -> BoxFuture<'a, Result<SourceProgress, String>> {
        Box::pin(async move {
            let source = self.link(link)?;
            if let Some(rocketmq) = &source.rocketmq {
                let cursors = rocketmq.cursors(link, queues).await?;
                return Ok(SourceProgress { cursors, ..SourceProgress::default() });
            }
            // One refused topic makes the whole answer incomplete, and an older source then names no starts.
            let mut topics = by_topic(queues);
            let refused = refusals(&source, link, &topics).await?;
            topics.retain(|it| !refused.contains_key(&it.topic));
            if topics.is_empty() {
                return Ok(SourceProgress { refused, ..SourceProgress::default() });
            }
            let request =
                ReadCursorsRequest { topics, groups: link.groups.clone(), starts_of: starts_of.to_vec() };
            let read = source.call(|broker| {
                let request = broker.headers.request(request.clone(), CALL_TIMEOUT);
                async move { broker.answer(broker.admin().read_cursors(request).await) }
            });
            let read = read.await?;
            link.check_source(cluster_of(&read.cluster_id)?)?;
            let cursor = |cursor: proto::admin::SourceCursor| SourceCursor {
                group: cursor.group,
                topic: cursor.topic,
                queue: cursor.queue,
                next: cursor.next_offset,
                unacked: cursor.unacked,
                retried: cursor.retried,
            };
            Ok(SourceProgress {
                cursors: read.cursors.into_iter().map(cursor).collect(),
                starts: read.starts.into_iter().map(cursor).collect(),
                lapsed: read.lapsed.into_iter().map(|it| ((it.topic, it.queue), it.next_offset)).collect(),
                skips: read.skips.into_iter().map(|skip| (skip.group, skip.topic)).collect(),
                exact: if read.complete { read.groups } else { Vec::new() },
                refused,
                is_partial: !read.complete,
                may_be_cut: !read.whole,
            })
        })
    }

    fn inventory<'a>(
        &'a self,
        link: &'a NewMirror,
        queues: &'a [SourceQueue],
    ) -> BoxFuture<'a, Result<Inventory, String>> {
        Box::pin(async move {
            let source = self.link(link)?;
            if let Some(rocketmq) = &source.rocketmq {
                return rocketmq.inventory(link, queues, self.catalog.latest()).await;
            }
            let request = ReadInventoryRequest {
                topics: by_topic(queues),
                group_patterns: link.groups.clone(),
                with_unread_dead_letters: true,
            };
            let read = source.call(|broker| {
                let request = broker.headers.request(request.clone(), CALL_TIMEOUT);
                async move {
                    match broker.answer(broker.admin().read_inventory(request).await) {
                        Err(error) if error.is_unknown_call() => Ok(None),
                        answer => answer.map(Some),
                    }
                }
            });
            let Some(read) = read.await? else {
                let mut inventory = Inventory::of_ends(queues, self.read(link, queues, 0).await?);
                let why = "the source is too old to report its delayed messages, retries and dead letters: upgrade it";
                inventory.left_behind.push(LeftBehind::unknown("", why));
                return Ok(inventory);
            };
            link.check_source(cluster_of(&read.cluster_id)?)?;
            Ok(admin::mirrors::inventory_wire::inventory(read))
        })
    }

    fn delayed<'a>(
        &'a self,
        link: &'a NewMirror,
        queue: &'a SourceQueue,
        (last_due_ms, last_number): (u64, u64),
    ) -> BoxFuture<'a, Result<SourceDelayed, String>> {
        Box::pin(async move {
            let source = self.link(link)?;
            let request = ReadDelayedRequest {
                record_version: self.catalog.latest().feature_level.record_version() as u32,
                topic: queue.topic.clone(),
                id: queue.original,
                queue: queue.queue,
                last_due_ms,
                last_number,
            };
            let read = source.call(|broker| {
                let request = broker.headers.request(request.clone(), CALL_TIMEOUT);
                async move { broker.answer(broker.admin().read_delayed(request).await) }
            });
            let read = read.await?;
            link.check_source(cluster_of(&read.cluster_id)?)?;
            let settings = self
                .catalog
                .latest()
                .topics
                .get(&queue.topic)
                .map(|it| it.settings.clone())
                .unwrap_or_default();
            let messages = read.records.into_iter().map(|it| delayed(it, &settings, raft::clock::now_ms()));
            Ok(SourceDelayed {
                end: read.end_offset,
                delayed: read.delayed,
                messages: messages.collect::<Result<_, _>>().map_err(|error| error.to_string())?,
                last: (read.last_due_ms, read.last_number),
            })
        })
    }

    fn adopt_retry(
        &self,
        link: &NewMirror,
        shared: &[(QueueKey, u64)],
        message: &mut MirroredMessage,
    ) -> Result<String, String> {
        let catalog = self.catalog.latest();
        let mirror = catalog.mirrors.get(&link.name).ok_or("the mirror was deleted")?;
        remoting::source::retries::adopt(mirror, shared, &mut message.record)
            .map_err(|error| error.to_string())
    }

    fn retry_origin(&self, record: &Bytes) -> Result<(String, Option<TopicId>), String> {
        remoting::source::retries::origin(&self.catalog.latest(), record).map_err(|error| error.to_string())
    }
}

/// The topics that the source refuses to read, each with the reason. The request names no queues, so it waits for no broker group.
async fn refusals(
    source: &Link,
    link: &NewMirror,
    topics: &[SourceQueues],
) -> Result<BTreeMap<String, String>, String> {
    let bare =
        |it: &SourceQueues| SourceQueues { topic: it.topic.clone(), id: it.id, ..SourceQueues::default() };
    let request = ReadQueuesRequest { topics: topics.iter().map(bare).collect(), ..Default::default() };
    let read = source.call(|broker| {
        let request = broker.headers.request(request.clone(), CALL_TIMEOUT);
        async move { broker.answer(broker.admin().read_queues(request).await) }
    });
    let read = read.await?;
    link.check_source(cluster_of(&read.cluster_id)?)?;
    let mut refused = BTreeMap::new();
    for (asked, found) in topics.iter().zip(read.topics) {
        let name = &asked.topic;
        if !found.refusal.is_empty() {
            refused.insert(name.clone(), found.refusal);
        } else if let Some(number) = asked.queues.iter().find(|number| **number >= found.queue_count) {
            refused.insert(name.clone(), format!("topic {name} has no queue {number} at the source"));
        }
    }
    Ok(refused)
}

/// The queues, grouped by topic. Their order stays.
fn by_topic(queues: &[SourceQueue]) -> Vec<SourceQueues> {
    let mut topics: Vec<SourceQueues> = Vec::new();
    for it in queues {
        if topics.last().is_none_or(|last| last.topic != it.topic) {
            topics.push(SourceQueues { topic: it.topic.clone(), id: it.original, ..SourceQueues::default() });
        }
        let last = topics.last_mut().expect("there is one");
        last.queues.push(it.queue);
        last.offsets.push(it.offset);
    }
    topics
}

fn cluster_of(id: &str) -> Result<ClusterId, String> {
    ClusterId::parse(id).ok_or_else(|| "the source has no id".to_owned())
}

/// Converts the answer for the queues of a topic.
fn queues_read(catalog: &Catalog, name: &str, topic: ReadTopic) -> Vec<QueueRead> {
    let settings = catalog.topics.get(name).map(|topic| topic.settings.clone()).unwrap_or_default();
    let now_ms = raft::clock::now_ms();
    let topic_queues = topic.queue_count;
    let queues = topic.queues.into_iter().map(|queue| {
        let mut read = QueueRead {
            first: queue.first_offset,
            end: queue.end_offset,
            next: queue.next_offset,
            messages: Vec::with_capacity(queue.records.len()),
            left_out: Vec::new(),
            age_ms: queue.age_ms,
            topic_queues,
            history: queue.history,
            refusal: [&topic.refusal, &queue.refusal].into_iter().find(|why| !why.is_empty()).cloned(),
        };
        let records = queue.offsets.into_iter().zip(queue.records);
        read.fill(
            name,
            records.map(|(offset, record)| (offset, mirrored(offset, record, &settings, now_ms))),
        );
        read
    });
    queues.collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::mirrors::Mirror;
    use proto::admin::ReadQueue;
    use store::record::MessageRecord;

    use super::link::tests::mirror;
    use super::*;

    #[test]
    fn queues_keep_their_order_in_a_request() {
        let queue =
            |topic: &str, queue, offset| SourceQueue { topic: topic.into(), original: 7, queue, offset };
        let queues = [queue("a", 2, 5), queue("b", 0, 6), queue("b", 1, 7), queue("a", 0, 8)];
        let topics = by_topic(&queues);
        let flat = topics.iter().flat_map(|topic| {
            let queues = topic.queues.iter().zip(&topic.offsets);
            queues.map(|(number, offset)| queue(&topic.topic, *number, *offset))
        });
        assert_eq!(flat.collect::<Vec<_>>(), queues);
        assert_eq!(topics.iter().map(|topic| topic.topic.as_str()).collect::<Vec<_>>(), ["a", "b", "a"]);
    }

    #[test]
    fn a_damaged_message_stops_only_its_queue() {
        let record = MessageRecord { topic: "orders".into(), ..MessageRecord::default() }.encode();
        let queue = |records: [&Bytes; 2]| ReadQueue {
            end_offset: 9,
            next_offset: 9,
            offsets: vec![5, 6],
            records: records.map(Bytes::clone).to_vec(),
            ..ReadQueue::default()
        };
        let damaged = Bytes::from_static(b"damaged");
        let queues = vec![queue([&record, &damaged]), queue([&damaged, &record]), queue([&record, &record])];
        let topic = ReadTopic { queue_count: 3, queues, ..ReadTopic::default() };
        let read = queues_read(&Catalog::default(), "orders", topic);
        let read = read.iter().map(|read| (read.messages.len(), read.next, read.refusal.is_some()));
        assert_eq!(read.collect::<Vec<_>>(), [(1, 6, false), (0, 9, true), (2, 9, false)]);
    }

    #[tokio::test]
    async fn a_deleted_mirror_keeps_no_connections() {
        let link = mirror();
        let known = Mirror {
            link: link.clone(),
            created_ms: 0,
            paused: false,
            ended: false,
            copies: BTreeMap::new(),
            followed: Default::default(),
            left_behind: Vec::new(),
        };
        let mirrors = Arc::new([(link.name.clone(), known)].into());
        let catalog = Catalog { mirrors, ..Catalog::default() };
        let (change, changes) = watch::channel(Arc::new(catalog));
        let sources = Arc::new(Sources::new(changes, None));
        let count = || sources.links.lock().unwrap().len();
        sources.link(&link).unwrap();
        assert_eq!(count(), 1);
        change.send(Arc::new(Catalog::default())).unwrap();
        drop(change);
        sources.clone().forget_deleted().await;
        assert_eq!(count(), 0);
        sources.link(&link).unwrap();
        assert_eq!(count(), 0, "a call that was late");
    }
}
