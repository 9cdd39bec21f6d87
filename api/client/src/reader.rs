//! Reads a topic by offset, without a consumer group.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::try_join_all;
use proto::{admin, v2};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::joining::Topic;
use crate::limits::{
    ATTEMPT_TIMEOUT, POLL_WAIT_MAX, PULLS_MAX, QUEUES_COUNTED_EVERY, READ_MESSAGES_MAX, ROUND_WAIT,
};
use crate::puller::{Begin, PullAnswer, Puller};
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

    /// Names a consumer group for access control, which wants `subscribe` on one. The reader does not change that group.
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
            topic: self.topic,
            puller,
            unasked: positions.iter().map(|(queue, offset)| (*queue, *offset)).collect(),
            positions,
            ends: self.stops_at_end.then_some(ends),
            pulls: JoinSet::new(),
            counting: JoinSet::new(),
            batch: None,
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
    topic: Arc<Topic>,
    puller: Puller,
    positions: BTreeMap<u32, u64>,
    /// Where to stop.
    ends: Option<BTreeMap<u32, u64>>,
    /// The next pull of each queue that has none under way.
    unasked: VecDeque<(u32, u64)>,
    pulls: JoinSet<(u32, u64, Result<PullAnswer, Error>)>,
    /// Finds new queues.
    counting: JoinSet<Result<BTreeMap<u32, u64>, Error>>,
    batch: Option<Batch>,
}

/// The rest of a pull's answer.
struct Batch {
    queue: u32,
    messages: std::vec::IntoIter<v2::Message>,
    next: u64,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("positions", &self.positions).finish_non_exhaustive()
    }
}

impl Reader {
    /// The next message. `None` only at the end of a reader [`to_end`](ReaderBuilder::to_end). Dropping the future loses nothing.
    ///
    /// # Errors
    /// See [`ErrorKind`]. The next call tries again at the same positions.
    pub async fn next(&mut self) -> Result<Option<Received>, Error> {
        loop {
            if let Some(Batch { queue, messages, next }) = &mut self.batch {
                let message = messages.next().map(Received::of).filter(|message| message.offset() < *next);
                self.positions.insert(*queue, message.as_ref().map_or(*next, |message| message.offset() + 1));
                if message.is_some() {
                    return Ok(message);
                }
                self.batch = None;
            }
            self.ask();
            let pulled = tokio::select! {
                pulled = self.pulls.join_next() => pulled,
                Some(counted) = self.counting.join_next() => {
                    self.count_later();
                    for queue in counted.map_err(|_| Error::stopped())??.into_keys() {
                        self.positions.entry(queue).or_insert_with(|| {
                            self.unasked.push_back((queue, 0));
                            0
                        });
                    }
                    continue;
                }
            };
            let Some(pulled) = pulled else { return Ok(None) };
            let (queue, offset, answer) = pulled.map_err(|_| Error::stopped())?;
            let answer = answer.inspect_err(|_| self.unasked.push_back((queue, offset)))?;
            let next = u64::try_from(answer.next_offset).unwrap_or(offset).min(self.end_of(queue));
            self.batch = Some(Batch { queue, messages: answer.messages.into_iter(), next });
            // The next pull runs while the caller works on this one.
            self.unasked.push_back((queue, next));
            self.ask();
        }
    }

    /// For each queue, the offset after the last message that [`Reader::next`] has returned or skipped.
    pub fn positions(&self) -> BTreeMap<u32, u64> {
        self.positions.clone()
    }

    fn end_of(&self, queue: u32) -> u64 {
        self.ends.as_ref().map_or(u64::MAX, |ends| ends[&queue])
    }

    fn ask(&mut self) {
        let wait =
            if self.ends.is_some() || self.positions.len() > PULLS_MAX { ROUND_WAIT } else { POLL_WAIT_MAX };
        while self.pulls.len() < PULLS_MAX
            && let Some((queue, offset)) = self.unasked.pop_front()
        {
            if offset < self.end_of(queue) {
                let (topic, puller) = (self.topic.clone(), self.puller.clone());
                self.pulls.spawn(async move {
                    (queue, offset, pull(&topic, &puller, (queue, offset), wait).await)
                });
            }
        }
    }

    fn count_later(&mut self) {
        let topic = self.topic.clone();
        self.counting.spawn(async move {
            sleep(QUEUES_COUNTED_EVERY).await;
            ends(&topic).await
        });
    }
}

async fn pull(
    topic: &Topic,
    puller: &Puller,
    (queue, offset): (u32, u64),
    wait: Duration,
) -> Result<PullAnswer, Error> {
    let pulled = topic.router.repeat(wait + topic.timeout, |broker| async move {
        puller.pull(&broker, number(queue), signed(offset), READ_MESSAGES_MAX, wait).await
    });
    pulled.await.map_err(without_effect)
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

/// A read changes nothing, so its outcome is never in doubt.
fn without_effect(error: Error) -> Error {
    error.unknown_if(false)
}

/// The broker refuses the largest number as one that it does not have.
fn number(queue: u32) -> i32 {
    queue.try_into().unwrap_or(i32::MAX)
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
