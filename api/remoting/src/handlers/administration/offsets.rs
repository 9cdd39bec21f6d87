//! The offsets of queues, and those of consumer groups in them.

use admin::limits::DESCRIBED_TOPICS_MAX;
use broker::operations::offsets::committed;
use broker::{Fault, remote};
use futures::future::try_join_all;
use machine::catalog::Topic;
use machine::names::QueueKey;
use machine::query::QueuePlace;
use serde::Serialize;

use super::groups::missing;
use super::{Call, fastjson, known, statistics};
use crate::commands::{Refusal, Reply};
use crate::handlers::offsets::{asked_queue, start};

/// The offsets of a queue.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct TopicOffset {
    /// When the last message was stored; 0 if there is none.
    last_update_timestamp: u64,
    max_offset: u64,
    min_offset: u64,
}

/// The offsets of a consumer group in a queue.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupOffset {
    broker_offset: u64,
    consumer_offset: u64,
    /// When the last message that the group has processed was stored; 0 if there is none.
    last_timestamp: u64,
    /// Clients have the messages up to here.
    pull_offset: u64,
}

impl GroupOffset {
    /// `last_timestamp` is still missing.
    fn of(place: &QueuePlace) -> GroupOffset {
        let state = &place.state;
        let consumer_offset = match place.begun {
            true => committed(state),
            // Where it would start now.
            false => start(place).unwrap_or(state.end),
        };
        GroupOffset {
            broker_offset: state.end,
            consumer_offset,
            last_timestamp: 0,
            pull_offset: state.next.max(consumer_offset),
        }
    }
}

/// When the message at an offset was stored, in milliseconds since 1970. 0 if there is none.
async fn stored_ms(call: &Call<'_>, topic: &Topic, number: u32, offset: Option<u64>) -> Result<u64, Fault> {
    let group = topic.queues.get(number as usize);
    let Some((group, offset)) = group.copied().zip(offset) else { return Ok(0) };
    let queue = QueueKey { topic: topic.id, number };
    let found = call.broker().place_from((group, queue), offset, call.deadline).await?;
    let found = found.filter(|place| place.offset == offset);
    Ok(found.map_or(0, |place| place.stored_ms))
}

/// Answers with the offsets of a topic's queues.
pub async fn of_topic(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, name) = (call.broker(), call.text("topic")?);
    let catalog = broker.node.catalog();
    let topic = known(&catalog, name)?;
    let places = broker.node.offsets().cursors(topic, None, call.deadline).await.map_err(Fault::from)?;
    let queues = (0u32..).zip(&places).map(|(number, place)| async move {
        let (first, end) = (place.state.first, place.state.end);
        let last = end.checked_sub(1).filter(|last| *last >= first);
        let last_update_timestamp = stored_ms(call, topic, number, last).await?;
        let offset = TopicOffset { last_update_timestamp, max_offset: end, min_offset: first };
        Ok::<_, Fault>((call.queue(name, number as usize), offset))
    });
    let queues = fastjson::by_queue(try_join_all(queues).await?);
    Ok(Reply::body(format!(r#"{{"offsetTable":{queues}}}"#).into_bytes()))
}

/// Answers with the time at which the first message of a queue was stored, or -1. Clients ask, too.
pub async fn first_time(call: &Call<'_>) -> Result<Reply, Refusal> {
    let queue = asked_queue(call.handler, call.caller, call.fields).await?;
    let first = queue.bounds(call.deadline).await?.first;
    let time = match stored_ms(call, queue.topic(), queue.key().number, Some(first)).await? {
        0 => "-1".to_owned(),
        stored_ms => stored_ms.to_string(),
    };
    Ok(Reply::with([("timestamp", time)]))
}

/// Answers with the offsets of a consumer group, in one topic or in all that it reads.
pub async fn of_group(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, name) = (call.broker(), call.text("consumerGroup")?);
    let catalog = broker.node.catalog();
    let consumer = catalog.consumers.get(name).ok_or_else(|| missing(name))?;
    let only = call.fields.get("topic").filter(|topic| !topic.is_empty());
    let subscriptions = call.handler.group(name).await.subscriptions;
    let clients = remote::clients_of(broker, name, call.deadline).await;
    let subscribes = |topic: &str| {
        subscriptions.contains_key(topic)
            || clients.iter().any(|client| client.topics.iter().any(|read| read == topic))
    };
    let offsets = broker.node.offsets();
    let mut queues = Vec::new();
    let asked = catalog.topics.values().filter(|topic| only.is_none_or(|only| only == topic.name));
    let asked: Vec<&Topic> = asked.take(DESCRIBED_TOPICS_MAX).collect();
    for topic in asked {
        let near =
            offsets.local_cursors(topic, Some(consumer.id), call.deadline).await.map_err(Fault::from)?;
        if !subscribes(&topic.name) && !near.iter().any(|place| place.begun) {
            continue;
        }
        let places = offsets.cursors(topic, Some(consumer.id), call.deadline).await.map_err(Fault::from)?;
        let read = (0u32..).zip(&places).map(|(number, place)| async move {
            let offset = GroupOffset::of(place);
            let last = offset.consumer_offset.checked_sub(1);
            let last_timestamp = stored_ms(call, topic, number, last).await?;
            Ok::<_, Fault>((
                call.queue(&topic.name, number as usize),
                GroupOffset { last_timestamp, ..offset },
            ))
        });
        queues.extend(try_join_all(read).await?);
    }
    let rate = statistics::group_rate(call, name).await?;
    let queues = fastjson::by_queue(queues);
    Ok(Reply::body(format!(r#"{{"consumeTps":{rate:.2},"offsetTable":{queues}}}"#).into_bytes()))
}

#[cfg(test)]
mod tests {
    use machine::request::QueueState;

    use super::*;

    #[test]
    fn the_offsets_of_a_group_have_this_form() {
        let state = QueueState {
            first: 0,
            end: 9,
            settled: 4,
            next: 6,
            in_flight: 2,
            unsettled: 2,
            ..QueueState::default()
        };
        let offset = GroupOffset::of(&QueuePlace { state, begun: true });
        let text = r#"{"brokerOffset":9,"consumerOffset":4,"lastTimestamp":0,"pullOffset":6}"#;
        assert_eq!(fastjson::json(&offset), text);
        let offset = TopicOffset { last_update_timestamp: 5, max_offset: 9, min_offset: 2 };
        let text = r#"{"lastUpdateTimestamp":5,"maxOffset":9,"minOffset":2}"#;
        assert_eq!(fastjson::json(&offset), text);
    }

    #[test]
    fn a_group_without_a_cursor_is_where_it_would_start() {
        let consumer_offset = |first, end| {
            let state = QueueState { first, end, settled: first, next: first, ..QueueState::default() };
            GroupOffset::of(&QueuePlace { state, begun: false }).consumer_offset
        };
        assert_eq!(consumer_offset(0, 9), 0, "it reads a young queue from its start");
        assert_eq!(consumer_offset(3, 9), 9);
    }
}
