//! The simulated source of a mirror: another cluster, with a topic that grows. It is slow, and some requests and answers are
//! lost.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use machine::catalog::{StartFrom, TopicType};
use machine::command::MirroredMessage;
use machine::hash::hash128;
use machine::mirrors::{MirrorSource, NewMirror, Original};
use machine::names::{ClusterId, QueueKey, TopicId};
use machine::request::NewConsumerGroup;
use machine::settings::TopicSettings;
use raft::node::{
    Inventory, MirrorClient, QueueRead, SourceCursor, SourceDelayed, SourceFacts, SourceProgress, SourceQueue,
};
use store::record::MessageRecord;

use crate::dice::Dice;
use crate::history::Copied;
use crate::run::MIRROR_SEEDS_FROM;

pub const TOPIC: &str = "copied";
/// The consumer group whose cursors are copied.
pub const GROUP: &str = "moving";
const CLUSTER: ClusterId = ClusterId(7);
const QUEUES: u32 = 2;
/// Retention has deleted the messages before this offset.
const FIRST: u64 = 40;
/// One in this number of offsets has no message, as in a compacted topic.
const NONE_EVERY: u64 = 9;
/// Each queue gets a message that often, in milliseconds.
const SENT_EVERY_MS: u64 = 40;
/// Maximum number of messages of a queue in one answer.
const READ_MAX: u64 = 64;
/// Pause before an answer without messages.
const WAIT: Duration = Duration::from_millis(100);
/// The longest time that a request or an answer takes, in milliseconds. Each seed has one of them.
const SLOWEST_MS: [u64; 3] = [3, 30, 300];
/// One in this number of requests is lost, and of answers, too.
const LOST_EVERY: u64 = 20;
/// The consumer group has not read the last messages of a queue.
const UNREAD: u64 = 10;
/// It acknowledges one in this number of messages later than the others.
const LATE_EVERY: u64 = 16;

pub struct Source(Mutex<State>);

struct State {
    dice: Dice,
    /// The topic gets no messages from this time on.
    rests_from: Duration,
    slowest_ms: u64,
    is_healthy: bool,
}

impl Source {
    /// The source of a run with a mirror.
    pub fn for_seed(seed: u64) -> Option<Arc<Source>> {
        let state = State {
            dice: Dice::of(seed, 30),
            rests_from: Duration::MAX,
            slowest_ms: SLOWEST_MS[(seed % SLOWEST_MS.len() as u64) as usize],
            is_healthy: false,
        };
        (seed >= MIRROR_SEEDS_FROM).then(|| Arc::new(Source(Mutex::new(state))))
    }

    /// From now on nothing is lost.
    pub fn heal(&self) {
        self.state().is_healthy = true;
    }

    /// Lets the topic get no messages from this time on.
    pub fn rest_from(&self, at: Duration) {
        self.state().rests_from = at;
    }

    /// Lets the topic get messages again.
    pub fn go_on(&self) {
        self.state().rests_from = Duration::MAX;
    }

    /// All messages that it has while it rests.
    pub fn messages(&self) -> Vec<Copied> {
        let end = self.state().end();
        let offsets = (0..QUEUES).flat_map(|queue| (FIRST..end).map(move |offset| (queue, offset)));
        let messages = offsets.filter(|(_, offset)| has_message(*offset));
        messages.map(|(queue, offset)| Copied { queue, offset, id: id(queue, offset) }).collect()
    }

    /// Whether the consumer group has not acknowledged a message while the topic rests.
    pub fn is_unacked(&self, message: &Copied) -> bool {
        let (next, unacked) = place(self.state().end());
        message.offset >= next || unacked.contains(&message.offset)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets a request or an answer arrive, or not.
    async fn travel(&self) -> Result<(), String> {
        let (takes, is_lost) = self.state().decide();
        tokio::time::sleep(takes).await;
        if is_lost { Err("the connection to the source broke".to_owned()) } else { Ok(()) }
    }
}

impl State {
    fn decide(&mut self) -> (Duration, bool) {
        let takes = Duration::from_millis(self.dice.within(1..self.slowest_ms + 1));
        let is_lost = self.dice.once_in(LOST_EVERY);
        (takes, is_lost && !self.is_healthy)
    }

    /// Where each queue ends.
    fn end(&self) -> u64 {
        let now = turmoil::sim_elapsed().unwrap_or(self.rests_from);
        FIRST + now.min(self.rests_from).as_millis() as u64 / SENT_EVERY_MS
    }
}

fn has_message(offset: u64) -> bool {
    !offset.is_multiple_of(NONE_EVERY)
}

fn id(queue: u32, offset: u64) -> String {
    format!("s{queue}-{offset}")
}

/// The place of the consumer group in a queue with this end: the first unread offset, and the unacked ones below it. A message
/// that is acknowledged stays so.
fn place(end: u64) -> (u64, Vec<u64>) {
    let next = end.saturating_sub(UNREAD).max(FIRST);
    let is_late = |offset: &u64| has_message(*offset) && offset.is_multiple_of(LATE_EVERY);
    (next, (next.saturating_sub(2 * LATE_EVERY).max(FIRST)..next).filter(is_late).collect())
}

fn message(queue: u32, offset: u64) -> MirroredMessage {
    let message_id = id(queue, offset);
    let dedup = hash128(message_id.as_bytes());
    let (topic, body) = (TOPIC.to_owned(), Bytes::from(vec![b'x'; 100]));
    let record = MessageRecord { topic, message_id, body, ..MessageRecord::default() };
    MirroredMessage {
        offset,
        dedup,
        business_key: 0,
        content: 0,
        other_content: 0,
        tag_hash: 0,
        order_hash: 0,
        key_hashes: Vec::new(),
        compacted: None,
        record: record.encode(),
    }
}

/// Reads a queue that has this end.
fn read_queue(wanted: &SourceQueue, end: u64, with_messages: bool) -> QueueRead {
    let from = wanted.offset.max(FIRST);
    let next = if with_messages { end.min(from + READ_MAX) } else { wanted.offset };
    let offsets = (from..next).filter(|offset| has_message(*offset));
    let messages = offsets.map(|offset| message(wanted.queue, offset)).collect();
    QueueRead { first: FIRST, end, next, messages, topic_queues: QUEUES, ..QueueRead::default() }
}

impl MirrorClient for Source {
    /// Always answers: the nodes ask only every ten seconds, so otherwise there would be few copies.
    fn describe<'a>(&'a self, _link: &'a NewMirror) -> BoxFuture<'a, Result<SourceFacts, String>> {
        let topic = Original {
            name: TOPIC.to_owned(),
            id: 1,
            kind: TopicType::Normal,
            queues: QUEUES,
            ordered_queues: QUEUES,
            keyed_queues: 0,
            settings: TopicSettings::default(),
            via: vec![CLUSTER],
        };
        let group = NewConsumerGroup {
            name: GROUP.to_owned(),
            fifo: false,
            max_attempts: 1000,
            start: StartFrom::First,
            if_not_exists: true,
            settings: Default::default(),
        };
        let facts = SourceFacts {
            cluster: CLUSTER,
            name: "source".to_owned(),
            topics: vec![topic],
            refused: Vec::new(),
            groups: vec![group],
            guessed_groups: Default::default(),
            keeping: Default::default(),
            waiting: None,
            retentions: None,
        };
        Box::pin(std::future::ready(Ok(facts)))
    }

    fn read<'a>(
        &'a self,
        _link: &'a NewMirror,
        queues: &'a [SourceQueue],
        max_bytes: u64,
    ) -> BoxFuture<'a, Result<Vec<QueueRead>, String>> {
        Box::pin(async move {
            self.travel().await?;
            let (end, with_messages) = (self.state().end(), max_bytes > 0);
            let found: Vec<QueueRead> =
                queues.iter().map(|queue| read_queue(queue, end, with_messages)).collect();
            if with_messages && found.iter().all(|read| read.messages.is_empty()) {
                tokio::time::sleep(WAIT).await;
            }
            self.travel().await?;
            Ok(found)
        })
    }

    fn cursors<'a>(
        &'a self,
        _link: &'a NewMirror,
        queues: &'a [SourceQueue],
        _starts_of: &'a [String],
    ) -> BoxFuture<'a, Result<SourceProgress, String>> {
        Box::pin(async move {
            self.travel().await?;
            let (next, unacked) = place(self.state().end());
            let cursors = queues.iter().map(|wanted| SourceCursor {
                group: GROUP.to_owned(),
                topic: wanted.topic.clone(),
                queue: wanted.queue,
                next,
                unacked: unacked.clone(),
                retried: Vec::new(),
            });
            let cursors: Vec<SourceCursor> = cursors.collect();
            self.travel().await?;
            Ok(SourceProgress { cursors, ..SourceProgress::default() })
        })
    }

    fn inventory<'a>(
        &'a self,
        link: &'a NewMirror,
        queues: &'a [SourceQueue],
    ) -> BoxFuture<'a, Result<Inventory, String>> {
        Box::pin(async move { Ok(Inventory::of_ends(queues, self.read(link, queues, 0).await?)) })
    }

    fn delayed<'a>(
        &'a self,
        _link: &'a NewMirror,
        _queue: &'a SourceQueue,
        _last: (u64, u64),
    ) -> BoxFuture<'a, Result<SourceDelayed, String>> {
        unreachable!("its inventory has no delayed messages")
    }

    fn adopt_retry(
        &self,
        _link: &NewMirror,
        _shared: &[(QueueKey, u64)],
        _message: &mut MirroredMessage,
    ) -> Result<String, String> {
        unreachable!("its inventory has no retries")
    }

    fn retry_origin(&self, _record: &Bytes) -> Result<(String, Option<TopicId>), String> {
        Ok((String::new(), None))
    }
}

/// The mirror of the source.
pub fn link() -> NewMirror {
    NewMirror {
        name: "dr".to_owned(),
        source: MirrorSource { endpoints: vec!["source:1".to_owned()], ..MirrorSource::default() },
        cluster: CLUSTER,
        topics: vec![TOPIC.to_owned()],
        groups: vec![GROUP.to_owned()],
    }
}
