//! Reads a topic by offset, without a consumer group.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::future::try_join_all;
use proto::packed::{QueueOffset, QueueResult};
use proto::{admin, v2};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::access::ClientError;
use crate::joining::Topic;
use crate::limits::{ATTEMPT_TIMEOUT, PULLS_MAX, QUEUES_COUNTED_EVERY, ROUND_WAIT};
use crate::packed::Pieces;
use crate::puller::{Begin, Puller};
use crate::reads::{Answer, Chain, Read, Source, number, signed, without_effect};
use crate::session::{sql_filter, tag_filter};
use crate::{Error, ErrorKind, Received};

/// The first message of a reader, in each queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// The oldest one that retention has not deleted.
    #[default]
    First,
    /// The next one that is stored.
    Last,
    /// The first one that was stored at this time or later.
    Time(SystemTime),
    /// The one at this offset. Each queue has its own offsets, so this is for a reader of one [queue](ReaderBuilder::queue).
    Offset(u64),
}

/// The settings of a [`Reader`].
#[must_use]
pub struct ReaderBuilder {
    topic: Arc<Topic>,
    start: Start,
    queue: Option<u32>,
    positions: BTreeMap<u32, u64>,
    filter: v2::FilterExpression,
    group: Option<String>,
    stops_at_end: bool,
}

impl fmt::Debug for ReaderBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReaderBuilder").field("topic", &self.topic.router.topic).finish_non_exhaustive()
    }
}

impl ReaderBuilder {
    pub(crate) fn of(topic: Arc<Topic>) -> ReaderBuilder {
        let (start, positions, filter) = (Start::First, BTreeMap::new(), tag_filter("*"));
        ReaderBuilder { topic, start, queue: None, positions, filter, group: None, stops_at_end: false }
    }

    /// Where to start. Default: [`Start::First`].
    pub fn from(self, start: Start) -> ReaderBuilder {
        ReaderBuilder { start, ..self }
    }

    /// Reads only this queue. Default: all queues, also those that the topic gets later.
    pub fn queue(self, queue: u32) -> ReaderBuilder {
        ReaderBuilder { queue: Some(queue), ..self }
    }

    /// Continues at the [`Reader::positions`] of an earlier reader. Queues without a position start as [`ReaderBuilder::from`] says.
    pub fn resume(self, positions: BTreeMap<u32, u64>) -> ReaderBuilder {
        ReaderBuilder { positions, ..self }
    }

    /// Reads only messages with one of these tags, such as `paid || sent`.
    pub fn tags(self, tags: &str) -> ReaderBuilder {
        ReaderBuilder { filter: tag_filter(tags), ..self }
    }

    /// The same with a SQL92 condition on the properties.
    pub fn sql(self, condition: &str) -> ReaderBuilder {
        ReaderBuilder { filter: sql_filter(condition), ..self }
    }

    /// Names a consumer group for older nodes, whose access control wants `subscribe` on one. The reader does not change it.
    pub fn group(self, group: &str) -> ReaderBuilder {
        ReaderBuilder { group: Some(group.to_owned()), ..self }
    }

    /// Stops at the ends that the queues have when the reader opens. Default: it waits for new messages.
    #[allow(clippy::wrong_self_convention, reason = "it converts nothing")]
    pub fn to_end(self) -> ReaderBuilder {
        ReaderBuilder { stops_at_end: true, ..self }
    }

    /// Finds the offsets at which to start.
    ///
    /// # Errors
    /// [`ErrorKind::NotFound`] without the topic. A reader of all queues needs the permission `get` on it.
    pub async fn open(self) -> Result<Reader, Error> {
        let (topic, puller) = (
            &self.topic,
            Puller::new(&self.topic.router.topic, &self.filter, false).of_group(self.group.as_deref()),
        );
        let ends = match self.queue {
            Some(queue) => BTreeMap::from([(queue, offset(topic, &puller, queue, Begin::Last).await?)]),
            None => ends(topic).await?,
        };
        let (queues, mut positions) = (ends.keys().copied().collect::<Vec<u32>>(), BTreeMap::new());
        for some in queues.chunks(PULLS_MAX) {
            let asked: Vec<_> = some
                .iter()
                .map(|queue| offset(topic, &puller, *queue, self.begin(*queue, ends[queue])))
                .collect();
            positions.extend(some.iter().copied().zip(try_join_all(asked).await?));
        }
        let mut reader = Reader {
            source: Arc::new(Source { topic: self.topic, puller, ends: self.stops_at_end.then_some(ends) }),
            unasked: positions.keys().copied().collect(),
            fetched: positions.clone(),
            is_packed: true,
            positions,
            newest: None,
            chain: Chain::default(),
            pulls: JoinSet::new(),
            counting: JoinSet::new(),
            messages: Vec::new().into_iter(),
            results: VecDeque::new(),
        };
        if self.queue.is_none() && !self.stops_at_end {
            reader.count_later();
        }
        Ok(reader)
    }

    fn begin(&self, queue: u32, end: u64) -> Begin {
        match self.positions.get(&queue).map_or(self.start, |offset| Start::Offset(*offset)) {
            Start::First => Begin::First,
            Start::Last => Begin::Offset(signed(end)),
            Start::Time(time) => {
                Begin::Time(signed(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()))
            }
            Start::Offset(offset) => Begin::Offset(signed(offset)),
        }
    }
}

/// Reads the messages of a topic. Those of one queue come in order; there is no order between queues.
///
/// It skips messages that retention or compaction has deleted: their offsets are missing.
pub struct Reader {
    source: Arc<Source>,
    positions: BTreeMap<u32, u64>,
    /// The queue of the last returned message, and its position. `positions` gets it when the messages of that queue end.
    newest: Option<(u32, u64)>,
    /// The offset of the next read in each queue. It is ahead of `positions` by the rest of the last answer.
    fetched: BTreeMap<u32, u64>,
    /// Whether a read covers all queues. An older node needs a pull for each queue.
    is_packed: bool,
    chain: Chain,
    pulls: JoinSet<Read>,
    /// The queues that have no pull under way.
    unasked: VecDeque<u32>,
    /// Finds new queues.
    counting: JoinSet<Result<BTreeMap<u32, u64>, Error>>,
    /// The rest of the last answer: first its messages, then the result for each of its queues.
    messages: std::vec::IntoIter<Received>,
    results: VecDeque<QueueResult>,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("positions", &self.positions()).finish_non_exhaustive()
    }
}

impl Reader {
    /// The next message. `None` only at the end of a reader [`to_end`](ReaderBuilder::to_end). Dropping the future loses nothing.
    ///
    /// # Errors
    /// See [`ErrorKind`]. The next call tries again at the same positions.
    pub async fn next(&mut self) -> Result<Option<Received>, Error> {
        loop {
            if let Some(message) = self.messages.next() {
                let queue = message.queue();
                let before = self.newest.replace((queue, message.offset() + 1));
                self.positions.extend(before.filter(|(other, _)| *other != queue));
                return Ok(Some(message));
            }
            self.positions.extend(self.newest.take());
            while let Some(QueueResult { queue, next_offset, refusal }) = self.results.pop_front() {
                self.positions.insert(queue, next_offset);
                if refusal.is_some() {
                    ClientError::of_answer(refusal).map_err(|error| Error::of(error, false))?;
                }
            }
            if self.unread().is_empty() {
                return Ok(None);
            }
            self.ask();
            let answer = tokio::select! {
                answer = self.chain.answer(), if self.is_packed => answer,
                Some(pulled) = self.pulls.join_next() => {
                    let (from, answer) = pulled.map_err(|_| Error::stopped())?;
                    self.unasked.extend(from.iter().map(|it| it.queue));
                    answer
                }
                Some(counted) = self.counting.join_next() => {
                    self.count_later();
                    self.add_queues(counted.map_err(|_| Error::stopped())??.into_keys());
                    continue;
                }
                else => return Err(Error::stopped()),
            };
            self.accept(answer?);
            // The next read runs while the caller works on this one.
            self.ask();
        }
    }

    /// For each queue, the offset after the last message that [`Reader::next`] has returned or skipped.
    pub fn positions(&self) -> BTreeMap<u32, u64> {
        let mut positions = self.positions.clone();
        positions.extend(self.newest);
        positions
    }

    /// The offsets of the next read. It leaves out queues at their ends.
    fn unread(&self) -> Vec<QueueOffset> {
        let all = self.fetched.iter().map(|(&queue, &offset)| QueueOffset { queue, offset });
        all.filter(|place| self.source.wants(place)).collect()
    }

    fn accept(&mut self, answer: Answer) {
        let Pieces { mut messages, mut queues } = answer.pieces;
        if queues.iter().any(|result| result.next_offset > self.source.end_of(result.queue)) {
            messages.retain(|message| message.offset() < self.source.end_of(message.queue()));
        }
        for result in &mut queues {
            result.next_offset = result.next_offset.min(self.source.end_of(result.queue));
            self.fetched.insert(result.queue, result.next_offset);
        }
        self.messages = messages.into_iter();
        self.results = queues.into();
        if std::mem::replace(&mut self.is_packed, answer.is_packed) != answer.is_packed {
            self.cancel_reads();
        }
    }

    fn add_queues(&mut self, all: impl Iterator<Item = u32>) {
        let known = self.positions.len();
        for queue in all {
            self.positions.entry(queue).or_default();
            self.fetched.entry(queue).or_default();
        }
        if self.positions.len() > known {
            self.cancel_reads();
        }
    }

    /// Lets [`Reader::ask`] start anew. A read has no effect, so nothing is lost.
    fn cancel_reads(&mut self) {
        self.chain = Chain::default();
        self.pulls = JoinSet::new();
        self.unasked = self.fetched.keys().copied().collect();
    }

    fn ask(&mut self) {
        if self.is_packed {
            let from = self.unread();
            return self.chain.extend(&self.source, &from);
        }
        let wait = if self.positions.len() > PULLS_MAX { ROUND_WAIT } else { self.source.wait() };
        while self.pulls.len() < PULLS_MAX
            && let Some(queue) = self.unasked.pop_front()
        {
            let from = QueueOffset { queue, offset: self.fetched[&queue] };
            if self.source.wants(&from) {
                let source = self.source.clone();
                self.pulls.spawn(async move { source.read(vec![from], wait, drop).await });
            }
        }
    }

    fn count_later(&mut self) {
        let topic = self.source.topic.clone();
        self.counting.spawn(async move {
            sleep(QUEUES_COUNTED_EVERY).await;
            ends(&topic).await
        });
    }
}

async fn offset(topic: &Topic, puller: &Puller, queue: u32, begin: Begin) -> Result<u64, Error> {
    let found = topic
        .router
        .repeat(topic.timeout, |broker| async move { puller.offset(&broker, number(queue), begin).await });
    Ok(found.await.map_err(without_effect)?.try_into().unwrap_or_default())
}

/// The offset of the next message in each queue. A route lists only some queues.
async fn ends(topic: &Topic) -> Result<BTreeMap<u32, u64>, Error> {
    let name = &topic.router.topic;
    let described = topic.router.repeat(topic.timeout, |broker| async move {
        let request =
            broker.headers.request(admin::DescribeTopicRequest { name: name.clone() }, ATTEMPT_TIMEOUT);
        broker.answer(broker.admin().describe_topic(request).await)
    });
    let described = described.await.map_err(without_effect)?;
    if described.topic.unwrap_or_default().r#type() == admin::TopicType::Lite {
        return Err(Error::new(
            ErrorKind::Invalid,
            format!("topic {name} has lite topics, which have no reader by offset"),
        ));
    }
    Ok(described.queues.iter().map(|queue| (queue.queue, queue.next_offset)).collect())
}
