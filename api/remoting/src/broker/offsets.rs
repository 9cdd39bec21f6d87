//! Offsets of queues and of consumer groups.
//!
//! To an old client every error about a committed offset means that there is none: it continues at the end of the queue. So while
//! the offset is not known, it gets no answer, and asks again.

use edge::caller::Caller;
use edge::convert::status::Fault;
use edge::messaging::offsets::shared::{committed as committed_offset, wire_offset};
use edge::messaging::resolve;
use machine::catalog::Topic;
use machine::query::QueuePlace;
use machine::request::RequestError;
use tokio::time::Instant;

use super::Broker;
use super::commits::{self, Key};
use crate::commands::{Code, Refusal, Reply, name, number, offset, text};
use crate::frame::Fields;
use crate::limits::{OFFSET_WAIT, YOUNG_QUEUE_MESSAGES};

/// The consumer group and the queue of a request.
fn asked_cursor(fields: &Fields) -> Result<Key, Refusal> {
    let (group, topic) = (name(fields, "consumerGroup")?, name(fields, "topic")?);
    Ok((group.to_owned(), topic.to_owned(), number(fields, "queueId")?))
}

/// Notes a commit without an answer. Returns false if it must be written at once.
///
/// # Errors
/// If a field is missing or invalid, or the client may not commit.
pub fn note(broker: &Broker, fields: &Fields) -> Result<bool, Refusal> {
    let key = asked_cursor(fields)?;
    check_protocol(broker, &key.0)?;
    // The first heartbeat, which creates the consumer group, may come later.
    let exists = broker.edge.node.catalog().consumers.contains_key(&key.0);
    Ok(exists && broker.commits.note(key, offset(fields, "commitOffset")?, true))
}

/// Commits an offset, and answers when it is written.
///
/// # Errors
/// If it cannot be written.
pub async fn commit(broker: &Broker, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    let key = asked_cursor(fields)?;
    check_protocol(broker, &key.0)?;
    resolve::consumer(&broker.edge, caller, &key.0, false, caller.deadline()).await?;
    // Another node may have created it. Then this one knows it in a moment.
    resolve::known_consumer(&broker.edge.node, &key.0, caller.deadline()).await?;
    let offset = offset(fields, "commitOffset")?;
    // An earlier commit of the queue must not follow this one.
    broker.commits.note(key.clone(), offset, false);
    commits::write(&broker.edge, &key, offset, Instant::now() + OFFSET_WAIT).await.map_err(Fault::from)?;
    broker.commits.written(&key, offset);
    Ok(Reply::done())
}

/// Refuses clients that read for a consumer group with gRPC consumers. Those that send heartbeats are refused there; this finds
/// the others.
pub fn check_protocol(broker: &Broker, group: &str) -> Result<(), Refusal> {
    if broker.members.has(group) || broker.edge.clients.sessions.reports_of(group, false).is_empty() {
        return Ok(());
    }
    let why = format!("consumer group {group} has consumers of RocketMQ 5: use another consumer group");
    Err(Refusal::Error(Code::NoPermission, why))
}

/// Answers with the committed offset of a consumer group in a queue.
///
/// # Errors
/// [`Code::QueryNotFound`] if there is none: then the client decides where to start.
pub async fn committed(broker: &Broker, fields: &Fields) -> Result<Reply, Refusal> {
    let key = asked_cursor(fields)?;
    if let Some(offset) = broker.commits.waiting(&key) {
        return Ok(offset_reply(offset));
    }
    let (group, topic, queue) = &key;
    let edge = &broker.edge;
    let deadline = Instant::now() + OFFSET_WAIT;
    let none = || Refusal::Error(Code::QueryNotFound, format!("consumer group {group} has no offset there"));
    // A client may ask before its first heartbeat, which creates the consumer group.
    let consumer = resolve::known_consumer(&edge.node, group, deadline).await.ok();
    let topic = resolve::known_topic(&edge.node, topic, deadline).await.map_err(|_| Refusal::Silence)?;
    let was_lost =
        consumer.as_ref().is_some_and(|it| edge.node.catalog().has_lost_cursor(it, &topic, *queue));
    let cursor = edge.node.offsets().cursor(&topic, *queue, consumer.map(|it| it.id), deadline).await;
    let place = cursor.map_err(|error| match error {
        RequestError::Rejected(_) => none(),
        _ => Refusal::Silence,
    })?;
    let may_start = fields.get("setZeroIfNotFound").is_none_or(|value| value != "false");
    match start(&place) {
        // The client would start at the end, and skip what was sent since the broker group was given up.
        _ if was_lost && !place.begun => Ok(offset_reply(place.state.first)),
        Some(offset) if place.begun || may_start => Ok(offset_reply(offset)),
        _ => Err(none()),
    }
}

/// The committed offset of a consumer group in a queue. Without one it is the first offset of the queue, so no message is missed.
///
/// # Errors
/// If there is no leader. Clients repeat their request then.
pub async fn first_unconsumed(broker: &Broker, topic: &Topic, key: &Key) -> Result<u64, Refusal> {
    if let Some(offset) = broker.commits.waiting(key) {
        return Ok(offset);
    }
    let (group, _, queue) = key;
    let node = &broker.edge.node;
    let deadline = Instant::now() + OFFSET_WAIT;
    let consumer = resolve::known_consumer(node, group, deadline).await.ok();
    let place = node.offsets().cursor(topic, *queue, consumer.map(|it| it.id), deadline).await;
    let QueuePlace { state, begun } = place.map_err(Fault::from)?;
    Ok(if begun { committed_offset(&state) } else { state.first })
}

/// Where a consumer group continues. Without a cursor it reads a young queue from its start, as users know it from RocketMQ.
/// `None`: the client decides.
pub fn start(place: &QueuePlace) -> Option<u64> {
    let state = &place.state;
    let is_young = state.first == 0 && state.end <= YOUNG_QUEUE_MESSAGES;
    match place.begun {
        true => Some(committed_offset(state)),
        false => is_young.then_some(0),
    }
}

/// Answers with the first offset of a queue.
///
/// # Errors
/// If there is no such queue, or no leader.
pub async fn first(broker: &Broker, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    Ok(offset_reply(bounds(broker, caller, fields).await?.state.first))
}

/// Answers with the offset of a queue's next message.
///
/// # Errors
/// As [`first`].
pub async fn end(broker: &Broker, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    Ok(offset_reply(bounds(broker, caller, fields).await?.state.end))
}

/// Answers with the first offset whose message was stored at a time or later. Clients since 5.0 can ask for the upper boundary of
/// the time: the offset before the first later message.
///
/// # Errors
/// As [`first`].
pub async fn at_time(broker: &Broker, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    let (topic, queue) = asked_queue(broker, caller, fields).await?;
    let time_ms: i64 = number(fields, "timestamp")?;
    let time_ms = u64::try_from(time_ms).unwrap_or(0);
    let is_upper = fields.get("boundaryType").is_some_and(|kind| kind.eq_ignore_ascii_case("upper"));
    let later = u64::from(is_upper);
    let offsets = broker.edge.node.offsets();
    let found = offsets.offset_at(&topic, queue, time_ms.saturating_add(later), caller.deadline()).await;
    Ok(offset_reply(found.map_err(Fault::from)?.saturating_sub(later)))
}

async fn bounds(broker: &Broker, caller: &Caller, fields: &Fields) -> Result<QueuePlace, Refusal> {
    let (topic, queue) = asked_queue(broker, caller, fields).await?;
    let place = broker.edge.node.offsets().cursor(&topic, queue, None, caller.deadline()).await;
    Ok(place.map_err(Fault::from)?)
}

async fn asked_queue(broker: &Broker, caller: &Caller, fields: &Fields) -> Result<(Topic, u32), Refusal> {
    let name = text(fields, "topic")?;
    let topic = resolve::known_topic(&broker.edge.node, name, caller.deadline()).await?;
    let queue: u32 = number(fields, "queueId")?;
    queue_within(&topic, queue)?;
    Ok((topic, queue))
}

/// Checks that a topic has a queue.
///
/// # Errors
/// If it has not.
pub fn queue_within(topic: &Topic, queue: u32) -> Result<(), Refusal> {
    match (queue as usize) < topic.queues.len() {
        true => Ok(()),
        false => {
            let (name, count) = (&topic.name, topic.queues.len());
            let why = format!("topic {name} has the queues 0 to {}, not {queue}", count.max(1) - 1);
            Err(Refusal::parameter(why))
        }
    }
}

fn offset_reply(offset: u64) -> Reply {
    Reply::with([("offset", wire_offset(offset).to_string())])
}

#[cfg(test)]
mod tests {
    use machine::request::QueueState;

    use super::*;

    #[test]
    fn a_new_group_reads_a_young_queue_from_its_start() {
        let place = |begun, first, end, settled| {
            let state = QueueState { first, end, settled, ..QueueState::default() };
            QueuePlace { state, begun }
        };
        assert_eq!(start(&place(true, 0, 9, 4)), Some(4));
        assert_eq!(start(&place(true, 6, 9, 4)), Some(6), "retention has deleted the messages in between");
        assert_eq!(start(&place(false, 0, 9, 0)), Some(0));
        assert_eq!(start(&place(false, 3, 9, 3)), None, "the client decides");
        assert_eq!(start(&place(false, 0, YOUNG_QUEUE_MESSAGES + 1, 0)), None);
    }
}
