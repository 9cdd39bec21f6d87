//! Reads messages of queues from their offsets on, without leases. The client commits the offsets.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::limits::READ_MESSAGES_MAX;
use machine::names::{QueueKey, RaftGroupId};
use machine::query::{MessagePlace, Pulled, PulledPlaces, Read};
use machine::request::{Filter, RequestError};
use raft::node::Reading;
use store::record::{MessageRecord, RecordError, RecordView};
use tokio::time::{Instant, timeout_at};

use super::offsets::Queue;
use super::{Client, Consumer};
use crate::connections::usage::{LimitedResource, Reservation};
use crate::delivery::filter::{self, Expression};
use crate::delivery::long_poll::{PollBounds, Polling, polling};
use crate::delivery::rate;
use crate::limits::RECEIVE_BATCH_MAX;
use crate::{Broker, Fault, ended};

/// The messages that a consumer wants to read.
pub struct PullRequest {
    /// The first offset.
    pub offset: u64,
    /// Maximum number of messages.
    pub max: i32,
    /// Which messages.
    pub filter: Expression,
    /// How long to wait for a message. `None`: as long as the caller's time limit allows.
    pub wait: Option<Duration>,
    /// The kind of client, as far as its protocol knows it.
    pub reader: Reader,
}

/// The messages that a consumer wants to read from several queues of one topic.
pub struct ReadRequest {
    /// The number of each queue, and the first offset to read there. At least one, and no queue twice.
    pub from: Vec<(u32, u64)>,
    /// Maximum number of messages, of all queues together. At most [`machine::limits::READ_MESSAGES_MAX`] are returned.
    pub max: usize,
    /// Maximum bytes of their records. The caller's limit for unread bytes may lower it. A single longer record is returned alone.
    pub max_bytes: usize,
    /// Which messages.
    pub filter: Expression,
    /// How long to wait for a message. `None`: as long as the caller's time limit allows.
    pub wait: Option<Duration>,
    /// The kind of client, as far as its protocol knows it.
    pub reader: Reader,
}

/// The result of a read for one queue.
pub struct QueueRead {
    /// The queue.
    pub queue: QueueKey,
    /// Its broker group.
    group: RaftGroupId,
    /// The offset that was asked for.
    pub offset: u64,
    /// The messages, and where to continue.
    pub pulled: Pulled,
}

/// The results of a read, by the number of the queue, in the order in which the queues had their turns.
type Results = Vec<(u32, Pulled)>;

/// The kind of client that pulls. It decides whether the pull subscribes the consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// The client may never commit, so it does not subscribe. A subscription would keep messages for ever.
    Apart,
    /// The consumer group subscribes to the topic.
    Subscribes,
    /// The consumer group subscribes, and the client commits. From now on, retried dead letters go to the group's topic of retries.
    Commits,
}

impl Consumer<'_> {
    /// [`Consumer::read`] for one queue.
    ///
    /// # Errors
    /// If a limit is reached, or the broker group had no leader until the deadline.
    pub async fn pull(
        &self,
        queue: &Queue<'_>,
        request: PullRequest,
    ) -> Result<(Pulled, Reservation), Fault> {
        let PullRequest { offset, max, filter, wait, reader } = request;
        let from = vec![(queue.key().number, offset)];
        let max = max.clamp(1, RECEIVE_BATCH_MAX) as usize;
        let request = ReadRequest { from, max, max_bytes: usize::MAX, filter, wait, reader };
        let (mut read, unread) = self.read(queue, request).await?;
        Ok((read.pop().expect("the only queue is not left out").pulled, unread))
    }

    /// Reads messages from queues of the topic of `queue`, and waits until one of them has some. The consumer group need not
    /// exist. The result is in the order of the request, and may leave queues out: their offsets stay. The reservation counts the
    /// bytes of the records until the client has read them.
    ///
    /// # Errors
    /// If a queue does not exist, a limit is reached, or there were no messages and a broker group had no leader until the deadline.
    pub async fn read(
        &self,
        queue: &Queue<'_>,
        request: ReadRequest,
    ) -> Result<(Vec<QueueRead>, Reservation), Fault> {
        self.read_as(queue, request, Reading::Whole).await
    }

    /// As [`Consumer::read`]. With [`Reading::PlacesFirst`] the results may lack their records until [`load`].
    ///
    /// # Errors
    /// As [`Consumer::read`].
    pub async fn read_as(
        &self,
        queue: &Queue<'_>,
        request: ReadRequest,
        how: Reading,
    ) -> Result<(Vec<QueueRead>, Reservation), Fault> {
        let how = match how {
            _ if self.client.caller.reads_replica => Reading::FromReplica,
            // After a failed load the read is repeated, and would use a delivery rate twice.
            Reading::PlacesFirst if !self.client.caller.only_looks => Reading::Whole,
            how => how,
        };
        let read = self.read_queues(queue, request, how).await;
        read.inspect_err(|fault| self.note_refused(fault))
    }

    /// Looks for the first message from an offset on that a pull with this filter would get. It delivers nothing, does not wait, and
    /// scans only as far as one pull.
    ///
    /// # Errors
    /// If the filter is invalid, or the broker group had no leader until the deadline.
    pub async fn first_wanted(
        &self,
        queue: &Queue<'_>,
        filter: &Expression,
        offset: u64,
    ) -> Result<PulledPlaces, Fault> {
        let (Client { broker, caller, .. }, topic) = (&self.client, self.topic_of(queue));
        let (messages, deadline) = (broker.node.messages(), caller.deadline());
        let _room = broker.usage.reserve(caller.peer(), LimitedResource::LongPolls, 1)?;
        let max_bytes = broker.usage.read_bytes(caller.peer())?;
        let from = vec![(queue.key().number, offset)];
        let read =
            Read { topic: topic.id, from, max: READ_MESSAGES_MAX, max_bytes, filter: filter::parse(filter)? };
        let mut results =
            messages.read(topic, read, Reading::PlacesFirst, (Instant::now(), deadline)).await?;
        let (_, mut pulled) = results.pop().expect("the only queue is not left out");
        if let Some(ttl_ms) = messages.time_to_live_ms(topic, deadline).await? {
            keep_living(&mut pulled, ttl_ms);
        }
        Ok(pulled.found)
    }

    async fn read_queues(
        &self,
        queue: &Queue<'_>,
        request: ReadRequest,
        how: Reading,
    ) -> Result<(Vec<QueueRead>, Reservation), Fault> {
        let (Client { broker, caller, .. }, topic) = (&self.client, self.topic_of(queue));
        let ReadRequest { from, max, max_bytes, filter, wait, reader } = request;
        check_queues(topic, &from)?;
        let group = (!caller.only_looks).then_some(&*self.group);
        // Nothing is leased, so frequent pulls cost little: there is no shortest wait.
        let longest = Duration::from_millis(broker.options.limits.long_poll_max_ms);
        let Polling { wait, deadline } =
            polling(wait, caller.timeout, PollBounds { min: Duration::ZERO, max: longest })?;
        // The caller's time limit includes the search for the queue.
        let start = if caller.timeout.is_some() { queue.asked } else { Instant::now() };
        let (wait_until, deadline) = (start + wait, start + deadline);
        filter.log_warning(&self.topic, &self.group);
        let filter = filter::parse(&filter)?;
        let _room = broker.usage.reserve(caller.peer(), LimitedResource::LongPolls, 1)?;
        let max_bytes = max_bytes.min(broker.usage.read_bytes(caller.peer())?);
        let read = Read { topic: topic.id, from, max, max_bytes, filter };
        let consumer = consumer_in(&broker.node.catalog(), group).map(|consumer| consumer.id);
        let reading =
            consumer.map(|consumer| broker.readers.begin(consumer, topic.id, reader != Reader::Apart));
        let is_first = reading.as_ref().is_some_and(|reading| reading.is_first);
        let pulling = pin!(async {
            if reader != Reader::Apart {
                subscribe(broker, (group, topic), &read.from, (reader, is_first), deadline).await?;
            }
            let until = (wait_until, deadline);
            let limits_backlog =
                reader != Reader::Apart && topic.settings.max_backlog.is_some_and(|max| max > 0);
            let mut results = match limits_backlog && read.filter != Filter::All {
                true => Box::pin(until_any_message(broker, (group, topic), &read, how, until)).await?,
                false => unless_paused(broker, (group, topic), &read, how, until).await?,
            };
            // The time to live can cost a call to `meta`, which an idle pull does not need.
            if results.iter().any(|(_, pulled)| !pulled.found.places.is_empty())
                && let Some(ttl_ms) = broker.node.messages().time_to_live_ms(topic, deadline).await?
            {
                results.iter_mut().for_each(|(_, pulled)| keep_living(pulled, ttl_ms));
            }
            within_rate(broker, (group, topic), results, until).await
        });
        let results = tokio::select! {
            biased;
            results = self.while_admitted(pulling) => results?,
            // A stopping node ends its long polls; the clients use another node.
            () = broker.stopping.cancelled() => return Err(RequestError::Stopping.into()),
        };
        let count: usize = results.iter().map(|(_, pulled)| pulled.found.places.len()).sum();
        let bytes = results.iter().map(|(_, pulled)| pulled.found.bytes()).sum();
        // Such a read repeats one that is counted already.
        if count > 0 && how != Reading::FromLeader {
            broker.traffic.delivered(count, bytes);
            broker.counts.delivered(topic.id, consumer, count, bytes);
        }
        let unread = broker.usage.reserve(caller.peer(), LimitedResource::AnswerBytes, bytes)?;
        Ok((in_order(topic, &read, results), unread))
    }
}

/// Adds the records to the results of [`Consumer::read_as`]. Returns `false` if this node cannot read them now. Repeat the read with
/// [`Reading::FromLeader`] then.
pub async fn load(broker: &Broker, reads: &mut [QueueRead]) -> bool {
    broker.node.messages().load(reads.iter_mut().map(|read| (read.group, &mut read.pulled)).collect()).await
}

/// Refuses a read without a queue, and a queue that does not exist or is named twice.
fn check_queues(topic: &Topic, from: &[(u32, u64)]) -> Result<(), Fault> {
    let mut is_named = vec![false; topic.queues.len()];
    let last = is_named.len() as i64 - 1;
    for (number, _) in from {
        let missing = || Fault::IllegalQueue(errors::queue_missing_in(&topic.name, last, i64::from(*number)));
        if std::mem::replace(is_named.get_mut(*number as usize).ok_or_else(missing)?, true) {
            return Err(Fault::IllegalQueue(errors::text!("the read names the queue {number} twice")));
        }
    }
    match from.is_empty() {
        true => Err(Fault::IllegalQueue(errors::text!("the read names no queue"))),
        false => Ok(()),
    }
}

/// Puts the results into the order of the request.
fn in_order(topic: &Topic, read: &Read, results: Results) -> Vec<QueueRead> {
    let mut results: BTreeMap<u32, Pulled> = results.into_iter().collect();
    let result = |&(number, offset): &(u32, u64)| {
        let group = topic.queues[number as usize];
        Some(QueueRead { queue: read.queue(number), group, offset, pulled: results.remove(&number)? })
    };
    read.from.iter().filter_map(result).collect()
}

/// Subscribes the consumer group to the queues, if it exists. `is_first`: this node knows no earlier read that could subscribe it.
async fn subscribe(
    broker: &Broker,
    (group, topic): (Option<&str>, &Topic),
    from: &[(u32, u64)],
    (reader, is_first): (Reader, bool),
    deadline: Instant,
) -> Result<(), RequestError> {
    let catalog = broker.node.catalog();
    let Some(consumer) = consumer_in(&catalog, group) else { return Ok(()) };
    let commits = reader == Reader::Commits;
    let from_zero = commits && from.iter().all(|(_, offset)| *offset == 0);
    ended::before_subscription(broker, (consumer, topic), is_first, from_zero, deadline).await?;
    let mut notes = Vec::with_capacity(from.len());
    for place in from {
        notes.push(broker.node.offsets().note_pull(consumer, topic, *place, commits, deadline));
    }
    try_join_all(notes).await.map(drop)
}

/// The consumer group of a pull, if it has one that exists.
fn consumer_in<'c>(catalog: &'c Catalog, group: Option<&str>) -> Option<&'c ConsumerGroup> {
    catalog.consumers.get(group?)
}

/// Finds the fields of a pulled record. One that is damaged is logged and left out. `is_checked` is [`Pulled::is_checked`].
#[inline]
pub fn viewed(queue: QueueKey, offset: u64, record: &[u8], is_checked: bool) -> Option<RecordView<'_>> {
    RecordView::read_once(record, is_checked).inspect_err(|error| unreadable(queue, offset, error)).ok()
}

/// As [`viewed`], for a record that is passed on as it is.
#[inline]
pub fn is_intact(queue: QueueKey, offset: u64, record: &[u8], is_checked: bool) -> bool {
    MessageRecord::check_once(record, is_checked)
        .inspect_err(|error| unreadable(queue, offset, error))
        .is_ok()
}

fn unreadable(queue: QueueKey, offset: u64, error: &RecordError) {
    tracing::error!(?queue, offset, %error, "cannot read a message: leaving it out");
}

/// As [`viewed`], with copies of the fields.
pub fn decoded(queue: QueueKey, offset: u64, record: &Bytes) -> Option<MessageRecord> {
    viewed(queue, offset, record, false).map(|view| view.to_record(record))
}

/// Removes messages that exceeded the topic's time to live.
fn keep_living(Pulled { found, records, .. }: &mut Pulled, ttl_ms: u64) {
    let now_ms = raft::clock::now_ms();
    let lives = |place: &MessagePlace| place.stored_ms.saturating_add(ttl_ms) > now_ms;
    let mut places = found.places.iter();
    records.retain(|_| places.next().is_some_and(lives));
    found.places.retain(lives);
}

/// Shortens a read to the messages that the consumer group's delivery rate allows. A queue without any seems to end before them.
async fn within_rate(
    broker: &Broker,
    (group, topic): (Option<&str>, &Topic),
    mut results: Results,
    (mut wait_until, deadline): (Instant, Instant),
) -> Result<Results, RequestError> {
    let (catalog, messages) = (broker.node.catalog(), broker.node.messages());
    let has_messages = results.iter().any(|(_, pulled)| !pulled.found.places.is_empty());
    let limited = consumer_in(&catalog, group).filter(|it| it.settings.rate().is_some() && has_messages);
    let Some(consumer) = limited else { return Ok(results) };
    let interval_ns = messages.interval_ns(consumer, topic).await;
    let mut exhausted = Vec::new();
    for (number, pulled) in &mut results {
        let group = topic.queues[*number as usize];
        let count = pulled.found.places.len();
        let mut allowed = 0;
        if count > 0 && !exhausted.contains(&group) {
            let until = (wait_until, deadline);
            allowed = tokio::select! {
                biased;
                allowed = messages.allow_deliveries((group, consumer.id), interval_ns, count, until) => allowed?,
                // The client's next read has the new rate.
                () = rate::changed(&broker.node, consumer) => 0,
            };
            // Only the first queue waits.
            wait_until = Instant::now();
        }
        if let Some(refused) = pulled.found.places.get(allowed) {
            exhausted.push(group);
            pulled.found.next = refused.offset;
            if allowed == 0 {
                pulled.found.end = pulled.found.next;
            }
            pulled.found.places.truncate(allowed);
            pulled.records.truncate(allowed);
        }
    }
    Ok(results)
}

/// As [`unless_paused`], but a message that the filter skips ends the wait, too. Such a message counts as backlog until a commit passes
/// it, and none does before the client has learned the next offset.
async fn until_any_message(
    broker: &Broker,
    reader: (Option<&str>, &Topic),
    read: &Read,
    how: Reading,
    (wait_until, deadline): (Instant, Instant),
) -> Result<Results, RequestError> {
    let results = unless_paused(broker, reader, read, how, (Instant::now(), deadline)).await?;
    let is_idle = |(number, Pulled { found, .. }): &(u32, Pulled)| {
        found.places.is_empty() && read.from.contains(&(*number, found.next))
    };
    if !results.iter().all(is_idle) || Instant::now() >= wait_until {
        return Ok(results);
    }
    let any = Read { max: 1, filter: Filter::All, ..read.clone() };
    let found = unless_paused(broker, reader, &any, how, (wait_until, deadline)).await?;
    match found.iter().all(|(_, pulled)| pulled.found.places.is_empty()) {
        true => Ok(found),
        false => unless_paused(broker, reader, read, how, (Instant::now(), deadline)).await,
    }
}

/// Reads for a consumer group. While it is paused its queues seem to end at the asked offsets, also for a read that waited already.
async fn unless_paused(
    broker: &Broker,
    (group, topic): (Option<&str>, &Topic),
    read: &Read,
    how: Reading,
    until: (Instant, Instant),
) -> Result<Results, RequestError> {
    let is_paused = |catalog: &Catalog| consumer_in(catalog, group).is_some_and(|it| it.settings.paused);
    loop {
        if is_paused(&broker.node.catalog()) {
            let mut changes = broker.node.catalog_changes();
            let resumed = timeout_at(until.0, changes.wait_for(|catalog| !is_paused(catalog)));
            if !matches!(resumed.await, Ok(Ok(_))) {
                let ended = |&(number, offset): &(u32, u64)| {
                    let found = PulledPlaces { places: Vec::new(), next: offset, first: 0, end: offset };
                    (number, Pulled { found, records: Vec::new(), is_checked: false })
                };
                return Ok(read.from.iter().map(ended).collect());
            }
        }
        let results = broker.node.messages().read(topic, read.clone(), how, until).await?;
        if !is_paused(&broker.node.catalog()) {
            return Ok(results);
        }
    }
}
