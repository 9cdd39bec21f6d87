//! Reads the messages that a topic stores, without a consumer group: those in its queues, and the delayed ones.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use client::access::{Broker, ClientError};
use client::puller::{PullAnswer, Puller};
use client::router::{Router, Tries};
use client::session::tag_filter;
use machine::settings::DELETES_KEPT_MS;
use proto::{admin, v2};
use store::record::{MessageRecord, RecordVersion};
use terminal::ask;
use terminal::exit::Failure;
use terminal::target::{ADMIN_TIMEOUT, TargetArgs};
use tonic::metadata::MetadataMap;
use wire::RECOVERIES_HEADER;
use wire::moment::now_unix_ms;

use super::limits::{MERGE_BYTES_MAX, MESSAGE_OVERHEAD_BYTES, READ_BATCH_FIRST, READ_BATCH_MAX};
use super::received::unix_ms;
use super::record::Record;

/// A topic, and the brokers that serve it.
pub struct StoredTopic<'a> {
    pub name: &'a str,
    pub router: Arc<Router>,
    /// The consumer group that pulls name. The access control of older nodes needs one that the user may read.
    group: Option<&'a str>,
    /// How long a failing call is repeated.
    timeout: Duration,
}

/// For each queue, the offset and the id of the last message that a command has stored or read.
pub type LastSeen = BTreeMap<u32, (u64, String)>;

/// For each broker group, a number that changes with each of its recoveries.
pub type Recoveries = BTreeMap<String, u64>;

/// A topic's settings and queues at one moment.
pub struct Description {
    pub topic: admin::Topic,
    /// The offsets in each queue.
    pub queues: Vec<Range<u64>>,
    /// The unacknowledged messages that have left the queues. 0 if the node does not say.
    pub retained: u64,
    /// Empty if the node does not say.
    pub cluster_id: String,
    /// Empty if the node does not say.
    pub recoveries: Recoveries,
}

impl Description {
    /// Differs for a topic of another cluster, and for one that was created again. A restore does not change it.
    pub fn identity(&self) -> String {
        format!("{}-{}", self.topic.id, self.topic.created_unix_ms)
    }

    /// Whether this is the topic that had this identity in this cluster. A restored or recovered cluster is another one: its new
    /// messages reuse offsets. An unknown cluster counts as the same, or an upgrade would look like a restore. The same holds
    /// for each broker group.
    pub fn continues(&self, identity: &str, cluster_id: &str, recoveries: &Recoveries) -> bool {
        let is_same =
            |(group, before): (&String, &u64)| self.recoveries.get(group).is_none_or(|now| now == before);
        self.identity() == identity
            && recoveries.iter().all(is_same)
            && (self.cluster_id == cluster_id || self.cluster_id.is_empty() || cluster_id.is_empty())
    }

    pub fn is_compacted(&self) -> bool {
        self.topic.settings.as_ref().is_some_and(|settings| settings.compact())
    }

    /// Whether compaction can have removed both a value that the topic had at this time and the marker that deleted it. An
    /// unknown time counts as long ago.
    pub fn can_have_forgotten_deletes(&self, since_unix_ms: Option<i64>) -> bool {
        let kept_ms = self.topic.settings.as_ref().and_then(|settings| settings.deletes_kept_ms);
        let age_ms = since_unix_ms.and_then(|since| u64::try_from(now_unix_ms().saturating_sub(since)).ok());
        self.is_compacted() && age_ms.is_none_or(|age_ms| age_ms >= kept_ms.unwrap_or(DELETES_KEPT_MS))
    }
}

impl<'a> StoredTopic<'a> {
    /// Connects to the cluster. If that node cannot serve, calls go to the other addresses of `target`.
    pub async fn connect(
        name: &'a str,
        target: &TargetArgs,
        group: Option<&'a str>,
        timeout: Duration,
    ) -> Result<StoredTopic<'a>, Failure> {
        let first = target.connect().await?;
        let router = Router::of_command(&first, target.choice()?.endpoints.addresses(), name);
        Ok(StoredTopic { name, router, group, timeout })
    }

    /// Whether the queues have lost a message that an earlier run of the command has seen. New messages then reuse its offset.
    /// This finds most recoveries that an older node does not report. A message that retention or compaction has deleted shows nothing.
    pub async fn has_other_history(&self, now: &Description, seen: &LastSeen) -> Result<bool, Failure> {
        for (queue, (offset, id)) in seen {
            let offsets = now.queues.get(*queue as usize).cloned().unwrap_or_default();
            if *offset >= offsets.end {
                return Ok(true);
            }
            if *offset >= offsets.start {
                let pulled = self.pull(*queue as usize, *offset, 1).await?;
                if pulled.messages.first().is_some_and(|it| place(it).0 == *offset && id_of(it) != id) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// `None` if the topic does not exist.
    pub async fn find(&self) -> Result<Option<Description>, Failure> {
        let found = self.patiently(async |broker: &Broker| {
            let request = admin::DescribeTopicRequest { name: self.name.to_owned() };
            let response =
                broker.admin().describe_topic(broker.headers.request(request, ADMIN_TIMEOUT)).await;
            let recoveries = response.as_ref().map(|it| recoveries_in(it.metadata())).unwrap_or_default();
            broker.answer(response).map(|answer| (answer, recoveries))
        });
        match found.await {
            Ok((answer, recoveries)) => Ok(Some(Description {
                topic: answer.topic.unwrap_or_default(),
                queues: answer.queues.iter().map(|queue| queue.first_offset..queue.next_offset).collect(),
                retained: answer.queues.iter().map(|queue| queue.retained).sum(),
                cluster_id: answer.cluster_id,
                recoveries,
            })),
            Err(ClientError::Status(status)) if status.code() == tonic::Code::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub async fn describe(&self) -> Result<Description, Failure> {
        self.find().await?.ok_or_else(|| Failure::Failed(errors::topic_missing(self.name).to_string()))
    }

    /// As [`StoredTopic::describe`], and fails unless the topic still has the history of `before`.
    pub async fn describe_same(&self, before: &Description) -> Result<Description, Failure> {
        let now = self.describe().await?;
        match now.continues(&before.identity(), &before.cluster_id, &before.recoveries) {
            true => Ok(now),
            false => Err(Failure::Failed(format!(
                "topic {} was deleted and created again, or its cluster was restored or recovered, while the command ran",
                self.name
            ))),
        }
    }

    /// Fails if the user may not read the queues. Reading delayed messages needs fewer permissions.
    pub async fn check_readable(&self, found: &Description) -> Result<(), Failure> {
        let Some(offsets) = found.queues.first() else { return Ok(()) };
        self.pull(0, offsets.end, 1).await.map(drop)
    }

    /// Passes each delayed message that is not due yet to `take`, with its queue. A message that becomes due meanwhile may be
    /// left out: it is in its queue when this call returns. Returns `false` if the node is too old to read delayed messages.
    /// `first_due_ms`: 0, or [`machine::handover::BY_TIMER_KEY`].
    pub async fn read_delayed(
        &self,
        (topic, first_due_ms): (&admin::Topic, u64),
        mut take: impl FnMut(u32, Record) -> Result<(), Failure>,
    ) -> Result<bool, Failure> {
        for queue in 0..topic.queues {
            let mut last = (first_due_ms, 0);
            loop {
                let request = admin::ReadDelayedRequest {
                    topic: self.name.to_owned(),
                    id: topic.id,
                    queue,
                    last_due_ms: last.0,
                    last_number: last.1,
                    record_version: RecordVersion::Second as u32,
                };
                let page = self.patiently(async |broker: &Broker| ask!(broker.read_delayed(request.clone())));
                let page = match page.await {
                    Err(error) if error.is_unknown_call() => return Ok(false),
                    page => page?,
                };
                for bytes in page.records {
                    let stored = MessageRecord::decode(&bytes).map_err(|error| {
                        Failure::Failed(format!("cannot read a delayed message: {error}"))
                    })?;
                    take(queue, Record::of_stored(stored))?;
                }
                // Beside a steady stream of delayed sends, no page is empty.
                if page.is_last || page.delayed == 0 || (page.last_due_ms, page.last_number) == last {
                    break;
                }
                last = (page.last_due_ms, page.last_number);
            }
        }
        Ok(true)
    }

    /// Whether the topic has delayed messages. Nodes of all versions know this call.
    pub async fn has_delayed(&self) -> Result<bool, Failure> {
        let listed = self.patiently(async |broker: &Broker| {
            let request =
                admin::ListTimersRequest { topic: self.name.to_owned(), limit: 1, ..Default::default() };
            ask!(broker.list_timers(request))
        });
        let listed = listed.await?;
        if listed.timers.is_empty() && listed.more {
            terminal::output::note(
                "warning: the node cannot tell whether the topic has delayed messages: any are left out",
            );
        }
        Ok(!listed.timers.is_empty())
    }

    /// Passes the messages at these offsets of each queue to `take`, in the order in which they were stored: a spread moves a
    /// message group to another queue. Returns the number of offsets whose messages are deleted or expired.
    pub async fn read_queues(
        &self,
        offsets: Vec<Range<u64>>,
        mut take: impl FnMut(&v2::Message) -> Result<(), Failure>,
    ) -> Result<u64, Failure> {
        let mut missing: u64 = offsets.iter().map(|range| range.end.saturating_sub(range.start)).sum();
        let mut queues: Vec<_> = offsets
            .into_iter()
            .map(|unread| Queue { unread, ahead: VecDeque::new(), batch: READ_BATCH_FIRST })
            .collect();
        // Half of the limit, because the next messages can be larger than the last ones.
        let share = MERGE_BYTES_MAX / 2 / queues.len().max(1);
        // The time of each queue's next message; `None` if it is unknown.
        let mut next: BinaryHeap<Reverse<(Option<i64>, usize)>> =
            (0..queues.len()).map(|number| Reverse((None, number))).collect();
        let mut bytes = 0;
        while let Some(Reverse((time, number))) = next.pop() {
            let queue = &mut queues[number];
            if queue.ahead.is_empty() {
                self.fill(number, queue).await?;
                bytes += queue.bytes();
                queue.batch = batch_within(share, queue.bytes() / queue.ahead.len().max(1));
            }
            if time.is_some()
                && let Some(message) = queue.ahead.pop_front()
            {
                bytes -= message.body.len();
                missing -= 1;
                take(&message)?;
            }
            match queue.ahead.front().map(place) {
                Some((offset, stored_unix_ms)) => {
                    next.push(Reverse((Some(stored_unix_ms), number)));
                    // With many queues of large messages, these are read again at their turn.
                    if bytes > MERGE_BYTES_MAX {
                        bytes -= queue.bytes();
                        queue.ahead.clear();
                        queue.unread.start = offset;
                    }
                }
                None if queue.unread.is_empty() => {}
                None => next.push(Reverse((None, number))),
            }
        }
        Ok(missing)
    }

    /// Pulls until the queue has a message, or all its offsets are read.
    async fn fill(&self, number: usize, queue: &mut Queue) -> Result<(), Failure> {
        while queue.ahead.is_empty() && !queue.unread.is_empty() {
            let Range { start, end } = queue.unread;
            let pulled = self.pull(number, start, queue.batch.min((end - start) as usize)).await?;
            if pulled.next_offset as u64 <= start {
                let name = self.name;
                return Err(Failure::Failed(format!(
                    "queue {number} of topic {name} ends before offset {end}"
                )));
            }
            queue.unread.start = pulled.next_offset as u64;
            queue.ahead.extend(pulled.messages.into_iter().filter(|message| place(message).0 < end));
        }
        Ok(())
    }

    async fn pull(&self, queue: usize, offset: u64, most: usize) -> Result<PullAnswer, Failure> {
        let puller = Puller::new(self.name, &tag_filter("*"), false).of_group(self.group);
        let pulled = self.patiently(async |broker: &Broker| {
            puller.pull(broker, queue as i32, offset as i64, most, Duration::ZERO).await
        });
        pulled.await.map_err(|error| match error.code() {
            Some(v2::Code::Forbidden) => Failure::from(error)
                .advise("the user needs subscribe on the topic; older nodes also need --group"),
            _ => Failure::topic_error(error, self.name),
        })
    }

    /// Repeats a call at the brokers in turn, through an election or the loss of a node.
    async fn patiently<T>(
        &self,
        call: impl AsyncFn(&Broker) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let (mut tries, call) = (Tries::within(self.timeout), &call);
        let answer = self.router.repeat_within(&mut tries, |broker| async move { call(&broker).await });
        answer.await.map_err(ClientError::into_last)
    }
}

fn recoveries_in(headers: &MetadataMap) -> Recoveries {
    let text = headers.get(RECOVERIES_HEADER).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let entries = text.split(',').filter_map(|entry| entry.split_once('='));
    entries.filter_map(|(group, number)| Some((group.to_owned(), number.parse().ok()?))).collect()
}

/// A queue while it is read.
struct Queue {
    unread: Range<u64>,
    /// Messages that were pulled, and wait for their turn.
    ahead: VecDeque<v2::Message>,
    /// Messages of the next pull.
    batch: usize,
}

/// The messages to pull, so that they need about `bytes` of memory if their bodies have this size.
fn batch_within(bytes: usize, body_bytes: usize) -> usize {
    (bytes / (body_bytes + MESSAGE_OVERHEAD_BYTES)).clamp(READ_BATCH_FIRST, READ_BATCH_MAX)
}

impl Queue {
    fn bytes(&self) -> usize {
        self.ahead.iter().map(|message| message.body.len()).sum()
    }
}

/// The offset of a message, and the time when it was stored.
pub fn place(message: &v2::Message) -> (u64, i64) {
    let system = message.system_properties.as_ref();
    let offset = system.and_then(|system| system.queue_offset).unwrap_or_default();
    (offset as u64, system.and_then(|system| system.store_timestamp).map_or(0, unix_ms))
}

fn id_of(message: &v2::Message) -> &str {
    message.system_properties.as_ref().map_or("", |system| system.message_id.as_str())
}
