//! The offsets of queues, and those that consumer groups commit.

use machine::access::Action::{Get, Subscribe};
use machine::catalog::{StartFrom, Topic};
use machine::command::{Arrival, OffsetTarget};
use machine::features::FeatureLevel;
use machine::names::QueueKey;
use machine::query::QueuePlace;
use machine::request::{DeadLetter, DeadLettersWanted, QueueState, RequestError};
use machine::rules::{keeping, names};
use tokio::time::Instant;

use super::Consumer;
use crate::access::permission;
use crate::delivery::commits::{self, Key, Source, Target};
use crate::{Broker, Caller, Fault, resolve};

/// A queue whose offsets a caller may read. They come from the leader of its broker group.
pub struct Queue<'a> {
    broker: &'a Broker,
    topic: Topic,
    number: u32,
    /// The consumer group that asks, for the report of refusals; may be empty.
    group: String,
    /// When the caller asked for it.
    pub(super) asked: Instant,
}

/// The effect of a request for a queue whose topic does not exist.
#[derive(Clone, Copy)]
pub enum MissingTopic {
    /// It creates the topic, if a first message could.
    Create,
    /// It fails.
    Refuse,
}

/// The progress of a consumer group in a queue.
pub struct Progress {
    /// The queue, and the cursor in it.
    pub place: QueuePlace,
    /// Whether a cursor may have been lost with a broker group that was given up.
    pub was_lost: bool,
    /// Why the consumer group was not found.
    pub no_group: Option<Fault>,
}

impl Broker {
    /// The permit to read the offsets of a queue.
    ///
    /// # Errors
    /// If the caller may not, or there is no such queue.
    pub async fn queue(
        &self,
        caller: &Caller,
        topic: &str,
        number: i64,
        missing: MissingTopic,
    ) -> Result<Queue<'_>, Fault> {
        self.access.admit(caller, &[permission::topic(topic, &[Subscribe, Get])])?;
        Queue::find(self, caller, topic, number, missing).await
    }
}

impl<'a> Queue<'a> {
    async fn find(
        broker: &'a Broker,
        caller: &Caller,
        name: &str,
        queue: i64,
        missing: MissingTopic,
    ) -> Result<Queue<'a>, Fault> {
        let asked = Instant::now();
        let topic = match missing {
            MissingTopic::Create => resolve::topic(broker, caller, name, caller.deadline()).await?,
            MissingTopic::Refuse => resolve::known_topic(&broker.node, name, caller.deadline()).await?,
        };
        let last = topic.queues.len() as i64 - 1;
        match (0..=last).contains(&queue) {
            true => Ok(Queue { broker, topic, number: queue as u32, group: String::new(), asked }),
            false => Err(Fault::IllegalQueue(errors::queue_missing_in(name, last, queue))),
        }
    }

    /// Its topic.
    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// The id of its topic, and its number.
    pub fn key(&self) -> QueueKey {
        QueueKey { topic: self.topic.id, number: self.number }
    }

    /// Its first offset and its end.
    pub async fn bounds(&self, deadline: Instant) -> Result<QueueState, Fault> {
        let place = self.broker.node.offsets().cursor(&self.topic, self.number, None, deadline).await;
        Ok(place.map_err(|error| self.noted(error))?.state)
    }

    /// The first offset whose message was stored at this time or later.
    pub async fn offset_at(&self, time_ms: u64, deadline: Instant) -> Result<u64, Fault> {
        let offset = self.broker.node.offsets().offset_at(&self.topic, self.number, time_ms, deadline).await;
        offset.map_err(|error| self.noted(error))
    }

    /// At most `max` of its dead letters from an offset on, without their records.
    pub async fn dead_letters(
        &self,
        from: u64,
        max: usize,
        deadline: Instant,
    ) -> Result<Vec<DeadLetter>, Fault> {
        let group = self.topic.queues[self.number as usize];
        let wanted = DeadLettersWanted { group, queue: self.key(), from, max, with_records: false };
        let letters = self.broker.node.search().dead_letters(&wanted, deadline).await?;
        Ok(letters)
    }

    /// Lets `stuck` and the metrics report an error, if it is a refusal.
    fn noted(&self, error: RequestError) -> Fault {
        let fault = error.into();
        self.broker.note_refused_read(&self.topic.name, &self.group, &fault);
        fault
    }
}

impl<'a> Consumer<'a> {
    /// As [`Broker::queue`], for the topic of this permit.
    pub async fn queue(&self, number: i64, missing: MissingTopic) -> Result<Queue<'a>, Fault> {
        let queue = Queue::find(self.client.broker, self.client.caller, &self.topic, number, missing).await?;
        Ok(Queue { group: self.group.to_string(), ..queue })
    }

    /// The progress of the consumer group, as far as it is written. A client may ask before its consumer group exists.
    pub async fn progress(&self, queue: &Queue<'_>, deadline: Instant) -> Result<Progress, Fault> {
        let (node, topic) = (&self.client.broker.node, self.topic_of(queue));
        let group = resolve::known_consumer(node, &self.group, deadline).await;
        let was_lost = group.as_ref().is_ok_and(|it| node.catalog().has_lost_cursor(it, topic, queue.number));
        let place = node.offsets().cursor(topic, queue.number, group.as_ref().ok().map(|it| it.id), deadline);
        let place = place.await.map_err(|error| queue.noted(error))?;
        Ok(Progress { place, was_lost, no_group: group.err() })
    }

    /// The offset from which a queue keeps its messages for the consumer group, which has no cursor. `first`: the queue's first offset.
    pub async fn first_kept(
        &self,
        queue: &Queue<'_>,
        first: u64,
        deadline: Instant,
    ) -> Result<Option<u64>, Fault> {
        let broker = self.client.broker;
        let (catalog, topic) = (broker.node.catalog(), self.topic_of(queue));
        let mut is_kept = topic.settings.keeps_unacknowledged();
        // Retries and dead letters are kept if their owner subscribes to a topic with `keep`.
        let may_be_kept = !is_kept && keeping::applies(&catalog) && !keeping::has_own_limit(&topic.settings);
        let owner =
            names::owner(&topic.name).filter(|_| may_be_kept).and_then(|name| catalog.consumers.get(name));
        if let Some(owner) = owner {
            let read = broker.node.offsets().topics_read(owner.id, deadline).await?;
            is_kept = owner.keeps_failures
                || catalog
                    .topics
                    .values()
                    .any(|it| it.settings.keeps_unacknowledged() && read.contains(&it.id));
        }
        let group = catalog.consumers.get(&self.group);
        let start = group.map_or(broker.options.default_start, |it| catalog.start_of(it, topic));
        Ok(match (start, group) {
            (StartFrom::First, _) if is_kept => Some(first),
            // A start that a mirror has copied can overrule the time, also after the promotion.
            (StartFrom::Time(_), Some(group))
                if is_kept && catalog.feature_level >= FeatureLevel::HANDOVER =>
            {
                let holder = topic.queues[queue.number as usize];
                let starts = broker
                    .node
                    .mirrors()
                    .starts((group.id, start), holder, vec![queue.key()], deadline)
                    .await;
                starts.map_err(|error| queue.noted(error))?.first().copied()
            }
            (StartFrom::Time(time_ms), _) if is_kept => Some(queue.offset_at(time_ms, deadline).await?),
            _ => None,
        })
    }

    /// The first offset of an added queue, if the consumer group must read all of it: it has an offset in one of the topic's original
    /// queues, and is older than every message of this queue.
    ///
    /// A consumer group that is just starting also has offsets in only some queues. Its age keeps it from reading old messages.
    pub async fn first_added(&self, queue: &Queue<'_>, deadline: Instant) -> Result<Option<u64>, Fault> {
        let (node, topic) = (&self.client.broker.node, self.topic_of(queue));
        let catalog = node.catalog();
        let is_added = topic.spread > 0 && queue.number >= topic.spread;
        let Some(group) = catalog.consumers.get(&self.group).filter(|_| is_added) else { return Ok(None) };
        // Replicas answer without a leader, so an election in another broker group does not hold up this queue.
        let places = node.offsets().local_cursors(topic, Some(group.id), deadline).await?;
        if !places.iter().take(topic.spread as usize).any(|place| place.begun) {
            return Ok(None);
        }
        // In this order, a deletion between the two answers cannot make the queue seem older than the consumer group.
        let since_creation = queue.offset_at(group.created_ms, deadline).await?;
        let first = queue.offset_at(0, deadline).await?;
        Ok((since_creation <= first).then_some(first))
    }

    /// Dates a commit for [`Consumer::commit`]. Call it before the request waits for anything: the thaw of a frozen node is short.
    pub fn arrival(&self) -> Arrival {
        self.client.broker.commits.arrival()
    }

    /// Moves the consumer group's cursor, and cancels its leases in the queue.
    ///
    /// # Errors
    /// If the queue or the consumer group does not exist, the commit is late, or the broker group had no leader until the deadline.
    pub async fn commit(
        &self,
        queue: u32,
        offset: u64,
        arrival: Arrival,
        deadline: Instant,
    ) -> Result<(), Fault> {
        let (broker, key, at) = (self.client.broker, self.key(queue), Instant::now());
        // Another node may have created them. Then this one knows them in a moment.
        let topic = resolve::known_topic(&broker.node, &self.topic, deadline).await?;
        let group = resolve::known_consumer(&broker.node, &self.group, deadline).await?;
        let written = commits::write(broker, (&group, &topic), queue, offset, arrival, deadline).await;
        written.map_err(Fault::from).inspect_err(|fault| self.note_refused(fault))?;
        broker.commits.written(&key, Target::of(&topic, queue, Some(&group)), offset, at);
        Ok(())
    }

    /// Notes a commit that is written in the background: see [`commits`]. Returns false if too many wait, or if this node
    /// does not know the topic.
    pub fn commit_later(&self, queue: u32, offset: u64, source: Source) -> bool {
        let broker = self.client.broker;
        let catalog = broker.node.catalog();
        let Some(topic) = catalog.topics.get(&self.topic) else { return false };
        let target = Target::of(topic, queue, catalog.consumers.get(&self.group));
        let is_noted = broker.commits.note(self.key(queue), target, offset, source);
        if source == Source::OneWay {
            broker.commits.ask_for_check(&self.key(queue), catalog.feature_level);
        }
        is_noted
    }

    /// Tries until the deadline to write the offset of [`Consumer::commit_later`], so that [`Consumer::progress`] has it.
    pub async fn flush_commit(&self, queue: u32, deadline: Instant) {
        let broker = self.client.broker;
        broker.commits.flush(broker, &self.key(queue), deadline).await;
    }

    fn key(&self, queue: u32) -> Key {
        (self.group.to_string(), self.topic.to_string(), queue)
    }

    pub(super) fn topic_of<'q>(&self, queue: &'q Queue<'_>) -> &'q Topic {
        assert_eq!(queue.topic.name, self.topic, "the permit is for another topic");
        &queue.topic
    }
}

/// Reads an offset of the protocol.
///
/// # Errors
/// [`Fault::IllegalOffset`] for a negative one.
pub fn asked_offset(offset: i64) -> Result<u64, Fault> {
    u64::try_from(offset).map_err(|_| {
        Fault::IllegalOffset(errors::text!("the offset {offset} is negative; the first one is 0"))
    })
}

/// Refuses an offset beyond the end of the queue.
///
/// # Errors
/// [`Fault::IllegalOffset`].
pub fn within(offset: u64, number: u32, end: u64) -> Result<(), Fault> {
    match offset <= end {
        true => Ok(()),
        false => Err(Fault::IllegalOffset(errors::offset_behind(offset, number, end))),
    }
}

/// The offset that a reset would set in a queue with this state.
///
/// # Errors
/// If the offset is beyond the end, or the broker group has no leader.
pub async fn offset_of(
    broker: &Broker,
    (topic, number): (&Topic, u32),
    state: QueueState,
    target: OffsetTarget,
    deadline: Instant,
) -> Result<u64, Fault> {
    Ok(match target {
        OffsetTarget::Start(StartFrom::First) => state.first,
        OffsetTarget::Start(StartFrom::Last) => state.end,
        OffsetTarget::Start(StartFrom::Time(time_ms)) => {
            broker.node.offsets().offset_at(topic, number, time_ms, deadline).await?
        }
        OffsetTarget::Offset(offset) => {
            within(offset, number, state.end)?;
            offset.max(state.first)
        }
    })
}

/// An offset for the protocol.
pub fn wire_offset(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}

/// The committed offset of a consumer group in a queue: it continues here.
pub fn committed(state: &QueueState) -> u64 {
    state.settled.max(state.first)
}
