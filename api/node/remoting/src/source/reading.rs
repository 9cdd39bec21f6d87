//! Reads messages, for the queues of the copy that lack some.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::future::join_all;
use machine::catalog::Catalog;
use raft::clock;
use raft::node::{QueueRead, SourceQueue};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::messages::{StoredMessage, split};
use super::{Located, Place, RocketMq, fields, succeeded};
use crate::commands::{Code, request};
use crate::frame::{Fields, Frame};
use crate::limits::{
    SOURCE_LOOK_A_QUEUE, SOURCE_LOOK_EVERY, SOURCE_PULL_MESSAGES, SOURCE_PULLS_AT_ONCE,
    SOURCE_QUEUES_AT_ONCE, SOURCE_WAIT,
};

/// The consumer group of RocketMQ's own tools. It exists on every broker.
pub(super) const READER: &str = "TOOLS_CONSUMER";
/// `sysFlag` of a pull that has its filter and does not wait.
const HAS_FILTER: &str = "4";

/// The messages of a queue from an offset on.
#[derive(Default)]
struct Found {
    /// The first offset of the queue.
    first: u64,
    /// The offset to continue from.
    next: u64,
    bytes: u64,
    messages: Vec<StoredMessage>,
}

impl RocketMq {
    /// See [`raft::node::MirrorClient::read`]. `catalog` has the copies.
    ///
    /// # Errors
    /// A sentence for people.
    pub async fn read(
        &self,
        queues: &[SourceQueue],
        max_bytes: u64,
        catalog: Arc<Catalog>,
    ) -> Result<Vec<QueueRead>, String> {
        if max_bytes == 0 {
            let (places, mut reads) = self.exact_ends(queues).await?;
            for ((read, place), queue) in reads.iter_mut().zip(&places).zip(queues) {
                if let Ok(place) = place
                    && !place.is_listed
                    && read.end > queue.offset
                {
                    read.refusal.get_or_insert(unreadable(place, &queue.topic));
                }
            }
            return Ok(reads);
        }
        let places = self.places(queues).await?;
        let pause = SOURCE_LOOK_EVERY.max(SOURCE_LOOK_A_QUEUE * queues.len() as u32);
        let until = Instant::now() + SOURCE_WAIT;
        loop {
            let mut reads = self.ends(queues, &places).await;
            // A replica that ends before the copy is no sign that the source has lost messages.
            refuse_replicas(&mut reads, &places, |read| read.end < read.next);
            let messages = self.messages(queues, &places, &mut reads, max_bytes).await;
            if reads.iter().zip(queues).any(|(read, queue)| read.next > queue.offset) {
                let names: Vec<String> = queues.iter().map(|queue| queue.topic.clone()).collect();
                // Each message is encoded anew, which takes a while for many.
                let converted = spawn_blocking(move || convert(&catalog, &names, reads, messages));
                return converted.await.map_err(|error| error.to_string());
            }
            sleep(pause).await;
            if Instant::now() >= until {
                return Ok(reads);
            }
        }
    }

    /// The places and the ends on which a promotion relies.
    pub(super) async fn exact_ends(
        &self,
        queues: &[SourceQueue],
    ) -> Result<(Vec<Located>, Vec<QueueRead>), String> {
        let places = self.exact_places(queues).await?;
        let mut reads = self.ends(queues, &places).await;
        refuse_replicas(&mut reads, &places, |_| true);
        Ok((places, reads))
    }

    /// Where the queues end. A broker that does not answer does not hold up the others.
    async fn ends(&self, queues: &[SourceQueue], places: &[Located]) -> Vec<QueueRead> {
        let read = |queue: &SourceQueue| QueueRead { next: queue.offset, ..QueueRead::default() };
        let mut reads: Vec<QueueRead> = queues.iter().map(read).collect();
        let mut brokers: BTreeMap<&str, Vec<(usize, u32)>> = BTreeMap::new();
        for (at, place) in places.iter().enumerate() {
            match place {
                Err(why) => reads[at].refusal = Some(why.clone()),
                Ok(place) => {
                    reads[at].topic_queues = place.queues;
                    brokers.entry(&place.address).or_default().push((at, place.queue));
                }
            }
        }
        let asked = brokers.into_iter().map(|(broker, them)| async move {
            let end = |(at, queue): &(usize, u32)| {
                (request::GET_MAX_OFFSET, queue_fields(&queues[*at].topic, *queue))
            };
            let answers = self.connections.ask(broker, them.iter().map(end).collect()).await;
            (them, answers)
        });
        for (them, answers) in join_all(asked.collect::<Vec<_>>()).await {
            let ends: Vec<Result<u64, String>> = match answers {
                Ok(answers) => answers.iter().map(offset).collect(),
                Err(why) => vec![Err(why); them.len()],
            };
            for ((at, _), end) in them.into_iter().zip(ends) {
                match end {
                    Ok(end) => reads[at].end = end,
                    Err(why) => reads[at].refusal = Some(why),
                }
            }
        }
        for (read, place) in reads.iter_mut().zip(places) {
            if place.as_ref().is_ok_and(|place| !place.is_listed) {
                // No message can be read for a comparison with the copy, as in a queue that retention has emptied.
                read.first = read.end;
            }
        }
        reads
    }

    /// Reads the queues that have more messages than the copy, and notes how far. Returns the messages of each queue.
    async fn messages(
        &self,
        queues: &[SourceQueue],
        places: &[Located],
        reads: &mut [QueueRead],
        max_bytes: u64,
    ) -> Vec<Vec<StoredMessage>> {
        let mut messages = vec![Vec::new(); queues.len()];
        let behind: Vec<usize> = (0..queues.len()).filter(|at| reads[*at].end > queues[*at].offset).collect();
        let mut room = max_bytes;
        for some in behind.chunks(SOURCE_QUEUES_AT_ONCE) {
            if room == 0 {
                break;
            }
            let share = (room / some.len() as u64).max(1);
            let mut asked = Vec::new();
            for at in some.iter().copied() {
                if let Ok(place) = &places[at] {
                    let (wanted, end) = (&queues[at], reads[at].end);
                    asked.push(async move { (at, self.pull(place, wanted, end, share).await) });
                }
            }
            for (at, found) in join_all(asked).await {
                match found {
                    Ok(found) => {
                        room = room.saturating_sub(found.bytes);
                        (reads[at].first, reads[at].next) = (found.first, found.next);
                        reads[at].end = reads[at].end.max(found.next);
                        let oldest = found.messages.first();
                        reads[at].age_ms =
                            oldest.map_or(0, |oldest| clock::now_ms().saturating_sub(oldest.stored_ms));
                        messages[at] = found.messages;
                    }
                    Err(why) => reads[at].refusal = Some(why),
                }
            }
        }
        messages
    }

    /// Reads a queue up to its end, or up to a number of bytes. After an error it returns the messages that have come: if they were
    /// read again each time, a slow network or a damaged answer would hold them up for ever.
    async fn pull(
        &self,
        place: &Place,
        wanted: &SourceQueue,
        end: u64,
        max_bytes: u64,
    ) -> Result<Found, String> {
        let mut found = Found::default();
        match self.pull_into(&mut found, place, wanted, end, max_bytes).await {
            Err(why) if found.messages.is_empty() => Err(why),
            _ => Ok(found),
        }
    }

    /// The next messages in queue 0 of a system topic of RocketMQ. An empty result means that none are left.
    pub(super) async fn pull_own(
        &self,
        broker: &str,
        topic: &str,
        offsets: Range<u64>,
        max_bytes: u64,
    ) -> Result<Vec<StoredMessage>, String> {
        let place =
            Place { address: broker.to_owned(), has_master: true, is_listed: true, queue: 0, queues: 1 };
        let wanted = SourceQueue { topic: topic.to_owned(), original: 0, queue: 0, offset: offsets.start };
        Ok(self.pull(&place, &wanted, offsets.end, max_bytes).await?.messages)
    }

    async fn pull_into(
        &self,
        found: &mut Found,
        place: &Place,
        wanted: &SourceQueue,
        end: u64,
        max_bytes: u64,
    ) -> Result<(), String> {
        let (broker, fields) = (&place.address, queue_fields(&wanted.topic, place.queue));
        let first = self.connections.ask(broker, vec![(request::GET_MIN_OFFSET, fields.clone())]).await?;
        let first = first.first().map_or(Ok(0), offset)?;
        (found.first, found.next) = (first, wanted.offset.max(first));
        if !place.is_listed && found.next < end {
            return Err(unreadable(place, &wanted.topic));
        }
        // A broker returns few messages at once. So several pulls are sent together, each from where the one before it
        // probably ends.
        let (mut step, mut pulls) = (1, 1);
        while found.next < end && found.bytes < max_bytes {
            let from = found.next;
            let offsets: Vec<u64> =
                (0..pulls).map(|at| from + at * step).take_while(|offset| *offset < end).collect();
            let asked = offsets.iter().map(|offset| (request::PULL_MESSAGE, pull_fields(&fields, *offset)));
            let answers = self.connections.ask(broker, asked.collect()).await?;
            for (asked, answer) in offsets.into_iter().zip(answers) {
                if asked != found.next {
                    break;
                }
                let some = pulled(&answer)?;
                let next = some
                    .iter()
                    .try_fold(asked, |next, message| (message.offset >= next).then_some(message.offset + 1));
                found.next = next.ok_or_else(|| format!("{broker} returned messages in a wrong order"))?;
                if found.next == asked {
                    break;
                }
                if asked == from {
                    step = found.next - from;
                }
                found.bytes += some.iter().map(StoredMessage::bytes).sum::<u64>();
                found.messages.extend(some);
            }
            if found.next == from {
                break;
            }
            let answer_bytes = (found.bytes / found.messages.len() as u64 * step).max(1);
            pulls = (max_bytes.saturating_sub(found.bytes) / answer_bytes).clamp(1, SOURCE_PULLS_AT_ONCE);
        }
        if found.messages.is_empty() && found.next < end {
            // If retention deletes messages at this moment, the queue soon begins later.
            return Err(format!(
                "{broker} returns no message at offset {} of queue {} of topic {}, which ends at {end}",
                found.next, place.queue, wanted.topic
            ));
        }
        Ok(())
    }
}

/// Refuses the doubtful queues whose master is down: its last messages may be missing where they were read.
fn refuse_replicas(reads: &mut [QueueRead], places: &[Located], is_doubtful: fn(&QueueRead) -> bool) {
    for (read, place) in reads.iter_mut().zip(places) {
        if let Ok(Place { address, has_master: false, .. }) = place
            && is_doubtful(read)
        {
            let why = format!("{address} is a replica whose master is down: it may lack messages");
            read.refusal.get_or_insert(why);
        }
    }
}

/// Why the messages of a queue that the route does not list are not copied.
fn unreadable(place: &Place, topic: &str) -> String {
    format!(
        "queue {} of topic {topic} on {} has messages that are not copied, and consumers cannot read it: raise `readQueueNums` there \
         to at least {}",
        place.queue,
        place.address,
        place.queue.saturating_add(1)
    )
}

pub(super) fn queue_fields(topic: &str, queue: u32) -> Fields {
    fields([("topic", topic.to_owned()), ("queueId", queue.to_string())])
}

/// The fields of a pull. `queue` has those that name the queue.
fn pull_fields(queue: &Fields, offset: u64) -> Fields {
    let mut all = fields([
        ("consumerGroup", READER.to_owned()),
        ("queueOffset", offset.to_string()),
        ("maxMsgNums", SOURCE_PULL_MESSAGES.to_string()),
        ("sysFlag", HAS_FILTER.to_owned()),
        ("commitOffset", "0".to_owned()),
        ("suspendTimeoutMillis", "0".to_owned()),
        ("subscription", "*".to_owned()),
        ("subVersion", "0".to_owned()),
        ("expressionType", "TAG".to_owned()),
    ]);
    all.extend(queue.iter());
    all
}

/// The offset in an answer. A queue that has never had messages can have a negative one.
pub(super) fn offset(answer: &Frame) -> Result<u64, String> {
    succeeded(answer)?;
    let offset = answer.fields.get("offset").and_then(|offset| offset.parse::<i64>().ok());
    let offset = offset.ok_or_else(|| "the source answered without an offset".to_owned())?;
    Ok(u64::try_from(offset).unwrap_or(0))
}

/// The messages in the answer to a pull.
fn pulled(answer: &Frame) -> Result<Vec<StoredMessage>, String> {
    let nothing = [Code::PullNotFound, Code::PullRetryImmediately, Code::PullOffsetMoved];
    if nothing.iter().any(|code| *code as i32 == answer.code) {
        return Ok(Vec::new());
    }
    succeeded(answer)?;
    split(&answer.body)
}

/// Converts messages for the copies of their topics.
fn convert(
    catalog: &Catalog,
    names: &[String],
    mut reads: Vec<QueueRead>,
    messages: Vec<Vec<StoredMessage>>,
) -> Vec<QueueRead> {
    let now_ms = clock::now_ms();
    for ((read, name), messages) in reads.iter_mut().zip(names).zip(messages) {
        match catalog.topics.get(name) {
            Some(topic) => {
                let mut left_out = Vec::new();
                let converted =
                    messages.into_iter().filter_map(|it| match it.clone().convert(topic, now_ms) {
                        // Another read would bring the same message.
                        Err(why) if it.check().is_ok() => {
                            left_out.push((it.offset, why));
                            None
                        }
                        converted => Some((it.offset, converted)),
                    });
                read.fill(name, converted);
                read.left_out = left_out;
            }
            None => read.refusal = Some(format!("topic {name} was deleted here")),
        }
    }
    reads
}
