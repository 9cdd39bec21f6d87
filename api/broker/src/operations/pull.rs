//! Reads messages of one queue from an offset on, without leases. The client commits the offset.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::names::QueueKey;
use machine::query::{MessagePlace, Pull, Pulled, PulledPlaces};
use machine::request::RequestError;
use machine::rules::keeping::needs_skip_note;
use store::record::MessageRecord;
use tokio::time::{Instant, timeout_at};

use super::offsets::Queue;
use super::{Client, Consumer};
use crate::connections::usage::{LimitedResource, Reservation};
use crate::delivery::filter::{self, Expression};
use crate::delivery::long_poll::{PollBounds, Polling, polling};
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
    /// Reads messages. The consumer group need not exist. The reservation counts the bytes of the records until the client has
    /// read them.
    ///
    /// # Errors
    /// If a limit is reached, or the broker group had no leader until the deadline.
    pub async fn pull(
        &self,
        queue: &Queue<'_>,
        request: PullRequest,
    ) -> Result<(Pulled, Reservation), Fault> {
        let pulled = self.read(queue, request).await;
        pulled.inspect_err(|fault| self.note_refused(fault))
    }

    async fn read(&self, queue: &Queue<'_>, request: PullRequest) -> Result<(Pulled, Reservation), Fault> {
        let (Client { broker, caller, .. }, topic) = (&self.client, self.topic_of(queue));
        let group = (!caller.only_looks).then_some(&*self.group);
        // Nothing is leased, so frequent pulls cost little: there is no shortest wait.
        let max = Duration::from_millis(broker.options.limits.long_poll_max_ms);
        let Polling { wait, deadline } =
            polling(request.wait, caller.timeout, PollBounds { min: Duration::ZERO, max })?;
        // The caller's time limit includes the search for the queue.
        let start = if caller.timeout.is_some() { queue.asked } else { Instant::now() };
        let (wait_until, deadline) = (start + wait, start + deadline);
        let (filter, number) = (filter::parse(&request.filter)?, queue.key().number);
        let PullRequest { offset, max, reader, .. } = request;
        let _room = broker.usage.reserve(caller.peer(), LimitedResource::LongPolls, 1)?;
        let most = broker.usage.messages_unread(caller.peer())?;
        let pull = Pull {
            queue: queue.key(),
            group: topic.queues[number as usize],
            offset,
            max: max.clamp(1, RECEIVE_BATCH_MAX).min(most) as u16,
            filter,
            from_replica: caller.reads_replica,
            max_bytes: None,
        };
        let consumer = consumer_in(&broker.node.catalog(), group).map(|consumer| consumer.id);
        let reading =
            consumer.map(|consumer| broker.readers.begin(consumer, topic.id, reader != Reader::Apart));
        let is_first = reading.as_ref().is_some_and(|reading| reading.is_first);
        let pulling = pin!(async {
            if reader != Reader::Apart {
                let catalog = broker.node.catalog();
                if let Some(consumer) = consumer_in(&catalog, group) {
                    if is_first {
                        Box::pin(ended::before_first_read(broker, consumer, Some(topic), deadline)).await;
                    }
                    if needs_skip_note(&catalog, consumer, topic) {
                        let from_zero = reader == Reader::Commits && offset == 0;
                        Box::pin(ended::note_skip(broker, consumer, topic, from_zero, deadline)).await?;
                    }
                    broker
                        .node
                        .offsets()
                        .note_pull(consumer, topic, (number, offset), reader == Reader::Commits, deadline)
                        .await?;
                }
            }
            let pulled = unless_paused(broker, group, pull, wait_until, deadline).await?;
            let pulled = living(pulled, broker.node.messages().time_to_live_ms(topic, deadline).await?);
            within_rate(broker, (group, topic, number), pulled, (wait_until, deadline)).await
        });
        let pulled = tokio::select! {
            biased;
            pulled = self.while_admitted(pulling) => pulled?,
            // A stopping node ends its long polls; the clients use another node.
            () = broker.stopping.cancelled() => return Err(RequestError::Stopping.into()),
        };
        let bytes = pulled.records.iter().map(|record| record.len()).sum();
        if !pulled.records.is_empty() {
            broker.traffic.delivered(pulled.records.len(), bytes);
            broker.counts.delivered(topic.id, consumer, pulled.records.len(), bytes);
        }
        let unread = broker.usage.reserve(caller.peer(), LimitedResource::AnswerBytes, bytes)?;
        Ok((pulled, unread))
    }
}

/// The consumer group of a pull, if it has one that exists.
fn consumer_in<'c>(catalog: &'c Catalog, group: Option<&str>) -> Option<&'c ConsumerGroup> {
    catalog.consumers.get(group?)
}

/// Decodes a pulled record. One that is damaged is logged and left out.
pub fn decoded(queue: QueueKey, offset: u64, record: &Bytes) -> Option<MessageRecord> {
    let decoded = MessageRecord::decode(record);
    decoded
        .inspect_err(|error| tracing::error!(?queue, offset, %error, "cannot read a message: leaving it out"))
        .ok()
}

/// Removes messages that exceeded the topic's time to live.
fn living(pulled: Pulled, ttl_ms: Option<u64>) -> Pulled {
    let Some(ttl_ms) = ttl_ms else { return pulled };
    let now_ms = raft::clock::now_ms();
    let Pulled { mut found, records } = pulled;
    let lives = |place: &MessagePlace| place.stored_ms.saturating_add(ttl_ms) > now_ms;
    let records = found
        .places
        .iter()
        .zip(records)
        .filter(|(place, _)| lives(place))
        .map(|(_, record)| record)
        .collect();
    found.places.retain(lives);
    Pulled { found, records }
}

/// Shortens a pull from a queue to the messages that the consumer group's delivery rate allows. Without any, the queue seems to end
/// before them.
async fn within_rate(
    broker: &Broker,
    (group, topic, queue): (Option<&str>, &Topic, u32),
    mut pulled: Pulled,
    until: (Instant, Instant),
) -> Result<Pulled, RequestError> {
    let (catalog, messages, count) = (broker.node.catalog(), broker.node.messages(), pulled.records.len());
    let limited = consumer_in(&catalog, group).filter(|it| it.settings.rate().is_some() && count > 0);
    let Some(consumer) = limited else { return Ok(pulled) };
    let interval_ns = messages.interval_ns(consumer, topic).await;
    let allowed = messages
        .allow_deliveries((topic.queues[queue as usize], consumer.id), interval_ns, count, until)
        .await?;
    if let Some(refused) = pulled.found.places.get(allowed) {
        pulled.found.next = refused.offset;
        if allowed == 0 {
            pulled.found.end = pulled.found.next;
        }
        pulled.found.places.truncate(allowed);
        pulled.records.truncate(allowed);
    }
    Ok(pulled)
}

/// Pulls for a consumer group. While it is paused its queues seem to end at the asked offset, also for a pull that waited already.
async fn unless_paused(
    broker: &Broker,
    group: Option<&str>,
    pull: Pull,
    wait_until: Instant,
    deadline: Instant,
) -> Result<Pulled, RequestError> {
    let is_paused = |catalog: &Catalog| consumer_in(catalog, group).is_some_and(|it| it.settings.paused);
    loop {
        if is_paused(&broker.node.catalog()) {
            let mut changes = broker.node.catalog_changes();
            let resumed = timeout_at(wait_until, changes.wait_for(|catalog| !is_paused(catalog)));
            if !matches!(resumed.await, Ok(Ok(_))) {
                let found =
                    PulledPlaces { places: Vec::new(), next: pull.offset, first: 0, end: pull.offset };
                return Ok(Pulled { found, records: Vec::new() });
            }
        }
        let pulled = broker.node.messages().pull(pull.clone(), wait_until, deadline).await?;
        if !is_paused(&broker.node.catalog()) {
            return Ok(pulled);
        }
    }
}
