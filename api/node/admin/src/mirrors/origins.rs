//! Reads from their records which topics retries and dead letters came from.
//!
//! A consumer group has one topic for the retries of all its topics, and one for their dead letters. Its subscriptions do not say
//! whose messages wait there: it can have several, and an operator can have deleted one.

use std::collections::BTreeMap;

use broker::connections::usage::LimitedResource;
use broker::operations::letter_copies::first_topic;
use broker::{Administrator, Caller};
use bytes::Bytes;
use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::limits::{DEAD_LETTERS_PAGE_MAX, PULL_BYTES_MAX};
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{DeadLetter, DeadLettersWanted};
use store::record::MessageRecord;
use tokio::time::Instant;

use crate::limits::{INVENTORY_RECORD_BYTES_MAX, INVENTORY_RECORDS_MAX};

/// A queue and its broker group.
pub(super) type Queue = (RaftGroupId, QueueKey);

/// Numbers of messages by the name of their first topic. The name is empty if the topic is unknown. No number is 0.
#[derive(Default)]
pub(super) struct Counts(BTreeMap<String, u64>);

impl Counts {
    pub fn add(&mut self, topic: &str, count: u64) {
        if count > 0 {
            *self.0.entry(topic.to_owned()).or_default() += count;
        }
    }

    pub fn has(&self, topic: &str) -> bool {
        self.0.contains_key(topic)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl IntoIterator for Counts {
    type Item = (String, u64);
    type IntoIter = std::collections::btree_map::IntoIter<String, u64>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// The name of the first topic of a record. It is empty unless the record names exactly one existing topic.
pub(super) fn topic_of<'c>(catalog: &'c Catalog, record: &MessageRecord) -> &'c str {
    let first = first_topic(record, |name| Some(catalog.topics.get(name)?.id)).filter(|it| !it.is_ambiguous);
    first.and_then(|it| catalog.topics.get(&it.name)).map_or("", |topic| &topic.name)
}

/// The reads of one inventory. A failure or a limit only ends a read early, so the caller must count the rest as unknown.
pub(super) struct Origins<'a> {
    broker: &'a Administrator<'a>,
    caller: &'a Caller,
    catalog: &'a Catalog,
    deadline: Instant,
    records_left: usize,
    bytes_left: usize,
    /// The first topics of the retries that were read, because several consumer groups can need one. `None`: the message is gone.
    retries: BTreeMap<(QueueKey, u64), Option<&'a str>>,
    delayed: BTreeMap<QueueKey, Counts>,
}

impl<'a> Origins<'a> {
    pub fn new(
        broker: &'a Administrator<'a>,
        caller: &'a Caller,
        catalog: &'a Catalog,
        deadline: Instant,
    ) -> Origins<'a> {
        Origins {
            broker,
            caller,
            catalog,
            deadline,
            records_left: if Origins::can_read(catalog) { INVENTORY_RECORDS_MAX } else { 0 },
            bytes_left: INVENTORY_RECORD_BYTES_MAX,
            retries: BTreeMap::new(),
            delayed: BTreeMap::new(),
        }
    }

    /// Whether every node of the cluster can be asked for single records.
    pub fn can_read(catalog: &Catalog) -> bool {
        catalog.feature_level >= FeatureLevel::OWN_JOBS
    }

    /// How many more records may be read.
    fn room(&self) -> usize {
        if self.bytes_left == 0 || Instant::now() >= self.deadline { 0 } else { self.records_left }
    }

    fn spend<'r>(&mut self, records: usize, read: impl Iterator<Item = &'r Bytes>) {
        self.records_left = self.records_left.saturating_sub(records);
        self.bytes_left = self.bytes_left.saturating_sub(read.map(Bytes::len).sum());
    }

    /// Calls `each` with the first of these offsets, in order, and returns their number. A message that is gone has no record.
    pub async fn read(
        &mut self,
        (group, queue): Queue,
        offsets: &[u64],
        mut each: impl FnMut(usize, Option<MessageRecord>),
    ) -> usize {
        let (broker, mut done) = (self.broker, 0);
        while done < offsets.len() && self.room() > 0 {
            let reserved =
                broker.usage.reserve(self.caller.peer(), LimitedResource::AnswerBytes, PULL_BYTES_MAX);
            let Ok(_reserved) = reserved else { break };
            let some = offsets[done..].iter().take(self.room().min(DEAD_LETTERS_PAGE_MAX));
            let asked =
                broker.node.messages().records(group, some.map(|it| (queue, *it)).collect(), self.deadline);
            let Some(records) = asked.await.ok().filter(|records| !records.is_empty()) else { break };
            self.spend(records.len(), records.iter().flatten());
            for record in records {
                let Ok(record) = record.as_ref().map(MessageRecord::decode).transpose() else { return done };
                each(done, record);
                done += 1;
            }
        }
        done
    }

    /// Adds the retries at these offsets.
    pub async fn count(&mut self, queue: Queue, offsets: &[u64], counts: &mut Counts) {
        let key = |offset: &u64| (queue.1, *offset);
        let new: Vec<u64> =
            offsets.iter().filter(|it| !self.retries.contains_key(&key(it))).copied().collect();
        let (catalog, mut found) = (self.catalog, Vec::new());
        self.read(queue, &new, |_, record| found.push(record.map(|it| topic_of(catalog, &it)))).await;
        self.retries.extend(new.iter().map(key).zip(found));
        let topics = offsets.iter().filter_map(|it| self.retries.get(&key(it)).copied().unwrap_or(Some("")));
        topics.for_each(|topic| counts.add(topic, 1));
    }

    /// Adds the `delayed` messages that wait for a queue.
    pub async fn count_delayed(&mut self, queue: Queue, delayed: u64, counts: &mut Counts) {
        if !self.delayed.contains_key(&queue.1) {
            let found = self.read_delayed(queue, delayed).await;
            self.delayed.insert(queue.1, found);
        }
        self.delayed[&queue.1].0.iter().for_each(|(topic, count)| counts.add(topic, *count));
    }

    async fn read_delayed(&mut self, queue: Queue, mut delayed: u64) -> Counts {
        let (broker, mut last, mut counts) = (self.broker, (0, 0), Counts::default());
        while delayed > 0 && self.room() > 0 {
            let Ok((page, records)) = broker.node.mirrors().delayed(queue, last, self.deadline).await else {
                break;
            };
            self.spend(records.len(), records.iter());
            for record in records.iter().filter_map(|record| MessageRecord::decode(record).ok()) {
                counts.add(topic_of(self.catalog, &record), 1);
                delayed = delayed.saturating_sub(1);
            }
            if page.is_last || page.last <= last {
                break;
            }
            last = page.last;
        }
        counts.add("", delayed);
        counts
    }

    /// The dead letters of a queue from an offset on, without their records. Empty at the end.
    pub async fn letters(&self, (group, queue): Queue, from: u64) -> Vec<DeadLetter> {
        if self.room() == 0 {
            return Vec::new();
        }
        let wanted =
            DeadLettersWanted { group, queue, from, max: DEAD_LETTERS_PAGE_MAX, with_records: false };
        self.broker.node.search().dead_letters(&wanted, self.deadline).await.unwrap_or_default()
    }
}
