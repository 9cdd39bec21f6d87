//! Light queues: a producer names them in a property, and consumers of RocketMQ 4 read them like topics.
//!
//! Each one is a topic with one queue, which gets a copy of the message. So it has everything that topics have: rules, retention,
//! retries, mirrors. Its first use creates it.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join_all, try_join_all};
use machine::catalog::Topic;
use machine::hash::{hash128, release_id};
use machine::request::{MessageLocation, RequestError};
use tokio::time::Instant;
use wire::properties::LIGHT_QUEUES;

use super::send::{Accepted, SendResult, check_all};
use super::{Client, Producer};
use crate::access::waiting::timer_record;
use crate::check::name::{self, is_system_topic};
use crate::handles::waiting::read_recall_handle;
use crate::limits::{COPIED_BYTES_MAX, LIGHT_QUEUES_AT_ONCE, LIGHT_QUEUES_MAX};
use crate::message::content::content_hash;
use crate::message::id::dedup_key;
use crate::message::new::NewMessage;
use crate::names::is_light_queue;
use crate::quota::Load;
use crate::{Fault, resolve};

/// The messages for one light queue.
pub(super) struct Copies<'a> {
    producer: Producer<'a>,
    /// Each with the index of its original in the send.
    messages: Vec<(usize, NewMessage)>,
}

impl Copies<'_> {
    async fn checked_topic(&self) -> Result<Topic, Fault> {
        let messages: Vec<NewMessage> = self.messages.iter().map(|(_, copy)| copy.clone()).collect();
        let Client { broker, caller, .. } = self.producer.client;
        let catalog = broker.node.catalog();
        let topic = self.producer.checked_topic(&catalog, &messages, None, caller.deadline()).await?;
        Ok(topic.into_owned())
    }
}

impl<'a> Producer<'a> {
    /// The copies of messages for their light queues. A retry or a salvaged message has none: its original had them.
    ///
    /// # Errors
    /// If the caller may not send to a light queue, or one would refuse its copies.
    pub(super) fn copies(&self, messages: &[NewMessage]) -> Result<Vec<Copies<'a>>, Fault> {
        let (mut by_queue, mut bytes) = (BTreeMap::<&str, Vec<(usize, NewMessage)>>::new(), 0);
        for (at, message) in messages.iter().enumerate().filter(|(_, message)| !message.was_accepted) {
            let named = message.record.properties.iter().find(|(name, _)| name == LIGHT_QUEUES);
            let Some((_, named)) = named.filter(|_| !is_system_topic(&self.topic)) else { continue };
            let size = size_of::<NewMessage>() + message.clone().into_record(&self.topic, "").encode().len();
            for queue in self.named_queues(named) {
                name::topic(queue)?;
                by_queue.entry(queue).or_default().push((at, copy(message, queue)?));
                bytes += size;
                if by_queue.len() > LIGHT_QUEUES_MAX || bytes > COPIED_BYTES_MAX {
                    return Err(Fault::BadRequest(errors::text!(
                        "one send can reach at most {LIGHT_QUEUES_MAX} light queues, with {COPIED_BYTES_MAX} bytes in all"
                    )));
                }
            }
        }
        let broker = self.client.broker;
        let permitted = |(queue, messages): (&str, Vec<(usize, NewMessage)>)| {
            let producer = broker.producer(self.client.caller, queue.to_owned().into())?;
            if let Some(topic) = broker.node.catalog().topics.get(queue) {
                messages
                    .iter()
                    .try_for_each(|(_, copy)| check_all(broker, topic, std::slice::from_ref(copy)))?;
            }
            Ok(Copies { producer, messages })
        };
        by_queue.into_iter().map(permitted).collect()
    }

    /// The light queues in the value of [`LIGHT_QUEUES`].
    fn named_queues<'n>(&self, named: &'n str) -> BTreeSet<&'n str> {
        named
            .split(',')
            .map(str::trim)
            .filter(|queue| is_light_queue(queue) && *queue != self.topic)
            .collect()
    }

    /// The warning for the recall of a message whose copies stay in light queues. Call it first: a search does not find a recalled
    /// message.
    pub async fn recall_warning(&self, handle: &str, deadline: Instant) -> Option<String> {
        let broker = self.client.broker;
        let catalog = broker.node.catalog();
        // A cluster without light queues needs no search. Names that begin with `%` come first.
        let has_light_queues =
            catalog.topics.keys().take_while(|name| name.starts_with('%')).any(|name| is_light_queue(name));
        if is_system_topic(&self.topic) || !has_light_queues {
            return None;
        }
        let (timer, message_id) = read_recall_handle(handle)?;
        let topic = catalog.topics.get(&self.topic)?;
        // The recall matters more than the warning, and needs the rest of the time.
        let now = Instant::now();
        let until = now + deadline.saturating_duration_since(now) / 4;
        let record = timer_record(&broker.node, topic, &timer, &message_id, until).await?;
        let (_, named) = record.properties.iter().find(|(name, _)| name == LIGHT_QUEUES)?;
        let queues = Vec::from_iter(self.named_queues(named)).join(", ");
        (!queues.is_empty()).then(|| {
            format!(
                "warning: copies of the message in light queues are still delivered: {queues}. \
                 `ledgermq timer list` has their recall handles"
            )
        })
    }
}

/// The message for a light queue. A repeated send gives the same copy, which is then stored once.
fn copy(message: &NewMessage, queue: &str) -> Result<NewMessage, Fault> {
    if message.record.half {
        return Err(Fault::TypeConflict("a message of a transaction cannot go to light queues".into()));
    }
    let sent = message.send_id.unwrap_or_else(|| dedup_key(&message.record.message_id));
    let send_id = Some(hash128(&[queue.as_bytes(), &sent.to_be_bytes()].concat()));
    let mut copy = NewMessage { queue: Some(0), send_id, ..message.clone() };
    copy.record.properties.retain(|(name, _)| name != LIGHT_QUEUES);
    (copy.record.lite_topic, copy.record.priority) = (None, None);
    Ok(copy)
}

/// The key that makes a copy a repeat if a dedup property has made its original one. It has the original's place in it, because a
/// value can be used again, and the copy of a new message must be stored. Nodes of two versions must agree on it.
fn copy_key(original: &Accepted, first: MessageLocation) -> Option<u128> {
    let key = original.business_key?;
    Some(hash128(&[key.to_be_bytes().to_vec(), place(original, first)?].concat()).max(1))
}

/// The hash that tells a copy from others with its id. It has the original's place in it, so a copy is a repeat only if both
/// originals are the same stored message. An original that has lost its place is known by its id alone, and so is its copy.
///
/// The place is not in the id, because neither such a repeat nor a node of an older version could compute that id.
fn copy_content(copy: &NewMessage, original: &Accepted, first: MessageLocation) -> u32 {
    let Some(place) = place(original, first) else { return 0 };
    let content = content_hash(&copy.record).to_be_bytes().to_vec();
    (hash128(&[content, place].concat()) as u32).max(1)
}

/// The bytes that identify a stored message in the cluster, by its `first` location. `None` if its broker group has forgotten that.
fn place(original: &Accepted, first: MessageLocation) -> Option<Vec<u8>> {
    let (waits, number) = match first {
        MessageLocation::FORGOTTEN => return None,
        MessageLocation::Queued(offset) => (0, offset.0),
        MessageLocation::Waiting(number) => (1, number),
    };
    let queue =
        [original.group.0, original.queue.topic.0, original.queue.number, waits].map(u32::to_be_bytes);
    Some([queue.as_flattened(), &number.to_be_bytes()[..]].concat())
}

/// Where the originals were first stored, by their index in the send. A repeat by a dedup property names the offset of a delayed
/// message that is due, but the copies of that message are known by the number under which it waited. Its key still has that number.
async fn first_locations(
    client: &Client<'_>,
    originals: &[SendResult],
) -> Result<BTreeMap<usize, MessageLocation>, Fault> {
    let (mut locations, mut by_group) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for (at, result) in originals.iter().enumerate() {
        let Ok(original) = &result.outcome else { continue };
        locations.insert(at, original.place);
        if let (true, Some(key), MessageLocation::Queued(offset)) =
            (original.is_repeat, original.business_key, original.place)
        {
            let Accepted { group, queue, .. } = *original;
            by_group.entry((group, queue.topic)).or_default().push((at, key, (queue, offset.0)));
        }
    }
    let (messages, deadline) = (client.broker.node.messages(), client.caller.deadline());
    for ((group, topic), repeats) in by_group {
        let keys = repeats.iter().map(|(_, key, _)| (*key, None)).collect();
        let holders = messages.known_at_leader(group, topic, keys, deadline).await?;
        let delayed: Vec<_> = (repeats.into_iter().zip(holders))
            .filter_map(|((at, _, place), holder)| Some((at, holder.filter(|it| it.waits)?.number, place)))
            .collect();
        if delayed.is_empty() {
            continue;
        }
        // A later message may have taken the key.
        let ids = delayed.iter().map(|(_, number, _)| (release_id(*number), None)).collect();
        let releases = messages.known_at_leader(group, topic, ids, deadline).await?;
        for ((at, number, place), release) in delayed.into_iter().zip(releases) {
            if release.is_some_and(|it| (it.queue, it.number) == place) {
                locations.insert(at, MessageLocation::Waiting(number));
            }
        }
    }
    Ok(locations)
}

/// Each light queue as it is or would be created, with the size of its copies.
///
/// # Errors
/// If one is missing and may not be created, or a mirror writes it.
pub(super) async fn plan(copies: &[Copies<'_>]) -> Result<Vec<(Topic, Load)>, Fault> {
    let mut planned = Vec::with_capacity(copies.len());
    for Copies { producer, messages } in copies {
        let Client { broker, caller, .. } = producer.client;
        let topic = resolve::topic_or_plan(broker, caller, &producer.topic, caller.deadline()).await?;
        if !resolve::is_planned(&topic) {
            broker.node.messages().check_no_copy(&topic)?;
        }
        planned.push((topic, Load::of(messages.iter().map(|(_, copy)| &copy.record))));
    }
    Ok(planned)
}

/// The most bytes of bodies that [`store`] writes at the same time.
pub(super) fn bytes_at_once(planned: &[(Topic, Load)]) -> u64 {
    let mut bytes: Vec<u64> = planned.iter().map(|(_, load)| load.bytes).collect();
    bytes.sort_unstable();
    bytes.iter().rev().take(LIGHT_QUEUES_AT_ONCE).sum()
}

/// Creates the missing light queues, and returns all, in the order of `copies`.
///
/// # Errors
/// If one cannot be created, or would refuse its copies.
pub(super) async fn create(copies: &[Copies<'_>]) -> Result<Vec<Topic>, Fault> {
    let mut topics = Vec::with_capacity(copies.len());
    for part in copies.chunks(LIGHT_QUEUES_AT_ONCE) {
        let mut found = Vec::new();
        for queue in part {
            found.push(queue.checked_topic());
        }
        topics.extend(try_join_all(found).await?);
    }
    Ok(topics)
}

/// Stores the copies of those messages of a send that were accepted. A repeat has copies too: its first send may have failed before
/// it stored them.
///
/// # Errors
/// If one of them was not stored. The outcome is then unknown: a refusal would tell the client that nothing was stored.
pub(super) async fn store(
    copies: Vec<Copies<'_>>,
    topics: Vec<Topic>,
    originals: &[SendResult],
) -> Result<(), Fault> {
    let mut copies: Vec<_> = copies.into_iter().zip(topics).collect();
    copies.iter_mut().for_each(|(it, _)| it.messages.retain(|(at, _)| originals[*at].outcome.is_ok()));
    copies.retain(|(it, _)| !it.messages.is_empty());
    let Some((any, _)) = copies.first() else { return Ok(()) };
    let firsts = first_locations(&any.producer.client, originals).await;
    let firsts = firsts.map_err(|fault| half_done(&any.producer.topic, &fault))?;
    while !copies.is_empty() {
        let mut sends = Vec::new();
        for (Copies { producer, messages }, topic) in
            copies.split_off(copies.len().saturating_sub(LIGHT_QUEUES_AT_ONCE))
        {
            let identified = |(at, copy): (usize, NewMessage)| {
                let original = originals[at].outcome.as_ref().ok();
                let copy_content = original.map(|original| copy_content(&copy, original, firsts[&at]));
                let copy_key = original.and_then(|original| copy_key(original, firsts[&at]));
                NewMessage { copy_key, copy_content, ..copy }
            };
            let messages = messages.into_iter().map(identified).collect();
            sends.push(async move { store_in(&producer, &topic, messages).await });
        }
        // A failure must not cancel the other sends.
        join_all(sends).await.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

async fn store_in(producer: &Producer<'_>, queue: &Topic, copies: Vec<NewMessage>) -> Result<(), Fault> {
    let (Client { broker, caller, .. }, count) = (&producer.client, copies.len());
    let results = producer.store(queue, copies, &[], caller.deadline()).await;
    let stored = results.and_then(|results| results.into_iter().try_for_each(|it| it.outcome.map(drop)));
    let Err(mut fault) = stored else { return Ok(()) };
    Box::pin(broker.note_refused_send(caller, &queue.name, vec![(&mut fault, count)])).await;
    Err(half_done(&queue.name, &fault))
}

fn half_done(queue: &str, fault: &Fault) -> Fault {
    let reason = format!(
        "the send is stored in its topic, but its light queue {queue} may lack it. A repeat with the same message id adds only \
         the copies, except over RocketMQ 4. The cause: {fault}"
    );
    RequestError::Unknown { reason }.into()
}
