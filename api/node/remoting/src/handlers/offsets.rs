//! Offsets of queues and of consumer groups.
//!
//! To an old client every error about a committed offset means that there is none: it continues at the end of the queue. So while
//! the offset is not known, it gets no answer, and asks again.

use broker::delivery::commits::Source;
use broker::limits::OFFSET_WAIT;
use broker::operations::Consumer;
use broker::operations::offsets::{
    MissingTopic, Progress, Queue, committed as committed_offset, wire_offset,
};
use broker::{Caller, Fault};
use machine::query::QueuePlace;
use machine::request::RequestError;
use tokio::time::Instant;

use super::Handler;
use crate::commands::{Code, Refusal, Reply, name, number, offset, text};
use crate::frame::Fields;
use crate::server::client::Client;

/// The permit for the topic and the consumer group of a request.
///
/// # Errors
/// If the request does not name them, or the caller may not read.
pub fn consumer<'a>(
    handler: &'a Handler,
    caller: &'a Caller,
    fields: &'a Fields,
) -> Result<Consumer<'a>, Refusal> {
    Ok(handler.broker.consumer(
        caller,
        name(fields, "topic")?.into(),
        name(fields, "consumerGroup")?.into(),
    )?)
}

/// Notes a commit without an answer. Returns false if it must be written at once.
///
/// # Errors
/// If a field is missing or invalid, or the client may not commit.
pub fn note(handler: &Handler, client: &Client, caller: &Caller, fields: &Fields) -> Result<bool, Refusal> {
    let consumer = consumer(handler, caller, fields)?;
    let (group, queue) = (text(fields, "consumerGroup")?, number(fields, "queueId")?);
    check_protocol(handler, group)?;
    let offset = offset(fields, "commitOffset")?;
    let key = (group, name(fields, "topic")?, queue);
    if !is_current(handler, client, key, offset) {
        return Ok(true);
    }
    let catalog = handler.broker.facts.catalog();
    let commit = |offset| consumer.commit_later(queue, offset, Source::OneWay);
    // The first heartbeat, which creates the consumer group, may come later.
    Ok(catalog.consumers.contains_key(group)
        && client.skipped_runs.extend(key, catalog.topics.get(key.1), offset, commit))
}

/// Commits an offset, and answers when it is written.
///
/// # Errors
/// If it cannot be written, or if the queue has started at offset 0 again since the client pulled it.
pub async fn commit(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let consumer = consumer(handler, caller, fields)?;
    let (group, queue) = (text(fields, "consumerGroup")?, number(fields, "queueId")?);
    check_protocol(handler, group)?;
    let arrival = consumer.arrival();
    consumer.group(false, caller.deadline()).await?;
    let offset = offset(fields, "commitOffset")?;
    let topic = name(fields, "topic")?;
    if !is_current(handler, client, (group, topic, queue), offset) {
        if !handler.broker.facts.catalog().topics.contains_key(topic) {
            return Err(Refusal::no_topic(topic));
        }
        let why = format!(
            "topic {topic} was created again since this client pulled it, or its broker group was given up: pull before you commit"
        );
        return Err(Refusal::parameter(why));
    }
    // An earlier commit of the queue must not follow this one.
    consumer.commit_later(queue, offset, Source::Awaited);
    consumer.commit(queue, offset, arrival, Instant::now() + OFFSET_WAIT).await?;
    Ok(Reply::done())
}

/// Whether a client's offset can be one of the topic that has the name now. Otherwise its commit is dropped. `key`: the consumer
/// group, the topic and the queue.
pub fn is_current(handler: &Handler, client: &Client, key: (&str, &str, u32), offset: u64) -> bool {
    let catalog = handler.broker.facts.catalog();
    client.pulled_topics.is_current(key, catalog.topics.get(key.1), offset)
}

/// Refuses clients that read for a consumer group with gRPC consumers. Those that send heartbeats are refused there; this finds
/// the others.
pub fn check_protocol(handler: &Handler, group: &str) -> Result<(), Refusal> {
    let sessions = &handler.broker.clients.sessions;
    if handler.has_readers(group)
        || !sessions.reports_of(group, false).iter().any(|it| handler.is_kept_out_by(it))
    {
        return Ok(());
    }
    let why = format!("consumer group {group} has consumers of RocketMQ 5: use another consumer group");
    Err(Refusal::Error(Code::NoPermission, why))
}

/// Answers with the committed offset of a consumer group in a queue.
///
/// # Errors
/// [`Code::QueryNotFound`] if there is none: then the client decides where to start.
pub async fn committed(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let consumer = consumer(handler, caller, fields)?;
    let (group, queue) = (text(fields, "consumerGroup")?, number(fields, "queueId")?);
    client.skipped_runs.forget((group, name(fields, "topic")?, queue));
    let deadline = Instant::now() + OFFSET_WAIT;
    consumer.flush_commit(queue, deadline).await;

    let none = || Refusal::Error(Code::QueryNotFound, format!("consumer group {group} has no offset there"));
    let progress = match consumer.queue(queue.into(), MissingTopic::Refuse).await {
        Ok(queue) => consumer.progress(&queue, deadline).await,
        Err(Fault::IllegalQueue(_)) => return Err(none()),
        Err(_) => {
            let is_missing = handler.broker.facts.is_topic_missing(text(fields, "topic")?, deadline).await;
            return Err(if is_missing == Ok(true) { none() } else { Refusal::Silence });
        }
    };
    let Progress { place, was_lost, .. } = progress.map_err(|fault| match fault {
        Fault::Request(RequestError::Rejected(_)) => none(),
        _ => Refusal::Silence,
    })?;
    let may_start = fields.get("setZeroIfNotFound").is_none_or(|value| value != "false");
    match start(&place) {
        // The client would start at the end, and skip what was sent since the broker group was given up.
        _ if was_lost && !place.begun => Ok(offset_reply(place.state.first)),
        Some(offset) if place.begun || may_start => Ok(offset_reply(offset)),
        // The client would start at the end, and skip messages that were kept for it, or those of an added queue.
        None if may_start => {
            let queue =
                consumer.queue(queue.into(), MissingTopic::Refuse).await.map_err(|_| Refusal::Silence)?;
            let first = match consumer.first_kept(&queue, place.state.first, deadline).await {
                Ok(None) => consumer.first_added(&queue, deadline).await,
                kept => kept,
            };
            first.map_err(|_| Refusal::Silence)?.map(offset_reply).ok_or_else(none)
        }
        _ => Err(none()),
    }
}

/// The committed offset of a consumer group in a queue. Without one it is the first offset of the queue, so no message is missed.
///
/// # Errors
/// If there is no leader. Clients repeat their request then.
pub async fn first_unconsumed(consumer: &Consumer<'_>, queue: &Queue<'_>) -> Result<u64, Refusal> {
    let deadline = Instant::now() + OFFSET_WAIT;
    consumer.flush_commit(queue.key().number, deadline).await;
    let QueuePlace { state, begun } = consumer.progress(queue, deadline).await?.place;
    Ok(if begun { committed_offset(&state) } else { state.first })
}

/// Where a consumer group continues. Without a cursor it reads a young queue from its start, as users know it from RocketMQ.
/// `None`: the client decides.
pub fn start(place: &QueuePlace) -> Option<u64> {
    let state = &place.state;
    match place.begun {
        true => Some(committed_offset(state)),
        false => broker::ended::is_young(state).then_some(0),
    }
}

/// Answers with the first offset of a queue.
///
/// # Errors
/// If there is no such queue, or no leader.
pub async fn first(handler: &Handler, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    Ok(offset_reply(asked_queue(handler, caller, fields).await?.bounds(caller.deadline()).await?.first))
}

/// Answers with the offset of a queue's next message.
///
/// # Errors
/// As [`first`].
pub async fn end(handler: &Handler, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    Ok(offset_reply(asked_queue(handler, caller, fields).await?.bounds(caller.deadline()).await?.end))
}

/// Answers with the first offset whose message was stored at a time or later. Clients since 5.0 can ask for the upper boundary of
/// the time: the offset before the first later message.
///
/// # Errors
/// As [`first`].
pub async fn at_time(handler: &Handler, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    let queue = asked_queue(handler, caller, fields).await?;
    let time_ms: i64 = number(fields, "timestamp")?;
    let time_ms = u64::try_from(time_ms).unwrap_or(0);
    let is_upper = fields.get("boundaryType").is_some_and(|kind| kind.eq_ignore_ascii_case("upper"));
    let later = u64::from(is_upper);
    let found = queue.offset_at(time_ms.saturating_add(later), caller.deadline()).await;
    Ok(offset_reply(found?.saturating_sub(later)))
}

/// The permit for the queue of a request.
///
/// # Errors
/// If there is no such queue, or the caller may not read its offsets.
pub async fn asked_queue<'a>(
    handler: &'a Handler,
    caller: &Caller,
    fields: &Fields,
) -> Result<Queue<'a>, Refusal> {
    let (topic, queue) = (text(fields, "topic")?, number(fields, "queueId").unwrap_or(-1));
    Ok(handler.broker.queue(caller, topic, queue, MissingTopic::Refuse).await?)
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
        assert_eq!(start(&place(false, 0, broker::limits::YOUNG_QUEUE_MESSAGES + 1, 0)), None);
    }
}
