//! The offsets of queues, and those of consumer groups in them.

use std::collections::BTreeSet;

use broker::operations::offsets::committed;
use broker::{Fault, remote};
use futures::future::try_join_all;
use machine::access::{Action, Target};
use machine::catalog::{Catalog, ConsumerGroup, Topic, TopicType};
use machine::names::QueueKey;
use machine::query::QueuePlace;
use raft::clock;
use serde::Serialize;
use serde_json::json;

use super::groups::missing;
use super::{Call, fastjson, known, once, statistics};
use crate::commands::consumers::MessageQueue;
use crate::commands::{Refusal, Reply, is_true};
use crate::handlers::offsets::{asked_queue, start};
use crate::limits::SEARCH_ONCE_IN;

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
    /// Tools show its distance from `consumer_offset` as the lag. So it is the end of the queue only if each offset in between has
    /// an unacked message.
    broker_offset: u64,
    consumer_offset: u64,
    /// When the last message that the group has processed was stored; 0 if there is none.
    last_timestamp: u64,
    /// Clients have the messages up to here.
    pull_offset: u64,
}

impl GroupOffset {
    /// `last_timestamp` is still missing. `pulls`: the group has clients of this protocol, which choose their own start.
    fn of(place: &QueuePlace, pulls: bool) -> GroupOffset {
        let state = match pulls && !place.begun {
            true => place.state.moved_to(start(place).unwrap_or(place.state.end)),
            false => place.state,
        };
        let consumer_offset = committed(&state);
        GroupOffset {
            broker_offset: consumer_offset + state.lag(),
            consumer_offset,
            last_timestamp: 0,
            pull_offset: consumer_offset + state.in_flight,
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
    let catalog = broker.facts.catalog();
    let topic = known(&catalog, name)?;
    let places = broker.cursors(topic, None, call.deadline).await.map_err(Fault::from)?;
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

/// The topics that a consumer group has read or subscribes to, and whether its clients choose their own start there.
async fn topics_of<'c>(
    call: &Call<'_>,
    catalog: &'c Catalog,
    consumer: &ConsumerGroup,
) -> Result<Vec<(&'c Topic, bool)>, Fault> {
    let subscriptions = call.handler.group(&consumer.name).await.subscriptions;
    let clients = remote::clients_of(call.broker(), &consumer.name, call.deadline).await;
    let with_cursor = call.broker().topics_read(consumer.id, call.deadline).await?;
    let all = catalog.topics.values().map(|topic| (topic, subscriptions.contains_key(&topic.name)));
    let read = all.filter(|(topic, pulls)| {
        *pulls
            || with_cursor.contains(&topic.id)
            || clients.iter().any(|client| client.topics.contains(&topic.name))
    });
    Ok(read.collect())
}

/// The offsets of a consumer group in a topic. `reader`: the group and its flag of [`topics_of`], if it reads the topic.
async fn in_topic(
    call: &Call<'_>,
    topic: &Topic,
    reader: Option<(&ConsumerGroup, bool)>,
) -> Result<Vec<(MessageQueue, GroupOffset)>, Fault> {
    let places = match reader {
        Some((consumer, _)) => call.broker().lags(topic, consumer, call.deadline).await?,
        None => call.broker().cursors(topic, None, call.deadline).await?,
    };
    let mut queues = Vec::new();
    for (number, place) in (0u32..).zip(places) {
        let offset = GroupOffset::of(&place, reader.is_some_and(|(_, pulls)| pulls));
        queues.push(async move {
            let last_timestamp =
                stored_ms(call, topic, number, offset.consumer_offset.checked_sub(1)).await?;
            Ok((call.queue(&topic.name, number as usize), GroupOffset { last_timestamp, ..offset }))
        });
    }
    try_join_all(queues).await
}

fn statistics_of(rate: f64, queues: Vec<(MessageQueue, GroupOffset)>) -> String {
    format!(r#"{{"consumeTps":{rate:.2},"offsetTable":{}}}"#, fastjson::by_queue(queues))
}

/// Answers with the offsets of a consumer group in all topics that it reads, or in the named ones. A named topic that it has not
/// read is listed with its first offsets, also if the consumer group does not exist yet.
pub async fn of_group(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, name) = (call.broker(), call.text("consumerGroup")?);
    let catalog = broker.facts.catalog();
    let consumer = catalog.consumers.get(name);
    let named = ["topic", "topicList"].into_iter().filter_map(|field| call.fields.get(field));
    let named: BTreeSet<&str> =
        named.flat_map(|list| list.split(';')).filter(|topic| !topic.is_empty()).collect();
    let read = match consumer {
        Some(consumer) => topics_of(call, &catalog, consumer).await?,
        None if named.is_empty() => return Err(missing(name)),
        None => Vec::new(),
    };
    // Without `get` on the consumer group, the caller sees only topics on which it has `get` or `subscribe`.
    let may_look = broker.access.may(call.caller, Action::Get, Target::group(name));
    let mut queues = Vec::new();
    for topic in
        catalog.topics.values().filter(|topic| named.is_empty() || named.contains(topic.name.as_str()))
    {
        let pulls = read.iter().find(|(it, _)| it.id == topic.id).map(|(_, pulls)| *pulls);
        // The right to see a consumer group tells nothing about topics that it does not read.
        let may = |action| broker.access.may(call.caller, action, Target::topic(&topic.name));
        let is_asked = pulls.is_some() || !named.is_empty();
        if (pulls.is_some() && may_look) || (is_asked && (may(Action::Get) || may(Action::Subscribe))) {
            queues.extend(in_topic(call, topic, consumer.zip(pulls)).await?);
        }
    }
    let rate = if may_look && consumer.is_some() { statistics::group_rate(call, name).await? } else { 0.0 };
    Ok(Reply::body(statistics_of(rate, queues).into_bytes()))
}

/// Answers with the topics that a consumer group reads.
pub async fn topics(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (catalog, name) = (call.broker().facts.catalog(), call.text("group")?);
    let read = topics_of(call, &catalog, catalog.consumers.get(name).ok_or_else(|| missing(name))?).await?;
    let names: Vec<&str> = read.iter().map(|(topic, _)| topic.name.as_str()).collect();
    Ok(Reply::body(fastjson::json(&json!({ "topicList": names })).into_bytes()))
}

/// Answers with the offsets of all consumer groups that the caller may see; with `isOrder`, only in FIFO topics.
pub async fn of_all_groups(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, only_fifo) = (call.broker(), is_true(call.fields, "isOrder"));
    let catalog = broker.facts.catalog();
    let (mut groups, mut lag, mut in_flight) = (Vec::new(), 0, 0);
    for consumer in catalog.consumers.values() {
        if !broker.access.may(call.caller, Action::Get, Target::group(&consumer.name)) {
            continue;
        }
        let mut topics = Vec::new();
        for (topic, pulls) in topics_of(call, &catalog, consumer).await? {
            if only_fifo && topic.kind != TopicType::Fifo {
                continue;
            }
            let queues = in_topic(call, topic, Some((consumer, pulls))).await?;
            for (_, offset) in &queues {
                lag += offset.broker_offset - offset.consumer_offset;
                in_flight += offset.pull_offset - offset.consumer_offset;
            }
            topics.push(statistics_of(
                statistics::delivery_rate(call, &topic.name, &consumer.name).await?,
                queues,
            ));
        }
        groups.push(format!("{{{}:[{}]}}", fastjson::json(&consumer.name), topics.join(",")));
    }
    let (address, groups) = (fastjson::json(&call.handler.address), groups.join(","));
    let body = format!(
        r#"{{"brokerAddr":{address},"consumeStatsList":[{groups}],"totalDiff":{lag},"totalInflightDiff":{in_flight}}}"#
    );
    Ok(Reply::body(body.into_bytes()))
}

/// Answers with the times of each queue of a topic: of its first message, its last one, and the last one that a consumer group has
/// processed. A time that does not exist is -1.
pub async fn time_spans(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, name, group) = (call.broker(), call.text("topic")?, call.text("group")?);
    let catalog = broker.facts.catalog();
    let (topic, consumer) = (known(&catalog, name)?, catalog.consumers.get(group).map(|it| it.id));
    let mut spans = Vec::new();
    // The tools ask every broker of the route, and list all answers.
    if once::is_first(call, &["spans", &once::asker(call), name, group], SEARCH_ONCE_IN).await {
        let places = broker.cursors(topic, consumer, call.deadline).await.map_err(Fault::from)?;
        for (number, QueuePlace { state, begun }) in (0u32..).zip(places) {
            let next = if begun { committed(&state) } else { state.first };
            let offsets = [Some(state.first), state.end.checked_sub(1), next.checked_sub(1), Some(next)];
            let times = try_join_all(offsets.map(|offset| stored_ms(call, topic, number, offset))).await?;
            let time = |at: usize| if times[at] == 0 { -1 } else { times[at] as i64 };
            spans.push(json!({
                "consumeTimeStamp": time(2),
                "delayTime": if times[3] == 0 { 0 } else { clock::now_ms().saturating_sub(times[3]) },
                "maxTimeStamp": time(1),
                "messageQueue": call.queue(name, number as usize),
                "minTimeStamp": time(0),
            }));
        }
    }
    Ok(Reply::body(fastjson::json(&json!({ "consumeTimeSpanSet": spans })).into_bytes()))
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
        let offset = GroupOffset::of(&QueuePlace { state, begun: true }, false);
        let text = r#"{"brokerOffset":9,"consumerOffset":4,"lastTimestamp":0,"pullOffset":6}"#;
        assert_eq!(fastjson::json(&offset), text);
        let offset = TopicOffset { last_update_timestamp: 5, max_offset: 9, min_offset: 2 };
        let text = r#"{"lastUpdateTimestamp":5,"maxOffset":9,"minOffset":2}"#;
        assert_eq!(fastjson::json(&offset), text);
    }

    #[test]
    fn the_difference_of_the_offsets_is_the_lag() {
        let state = QueueState { end: 53, settled: 1, next: 51, unsettled: 1, ..QueueState::default() };
        let offset = GroupOffset::of(&QueuePlace { state, begun: true }, false);
        assert_eq!((offset.consumer_offset, offset.broker_offset), (1, 4));
    }

    #[test]
    fn a_group_without_a_cursor_is_where_it_would_start() {
        let consumer_offset = |first, end| {
            let state = QueueState { first, end, settled: first, next: first, ..QueueState::default() };
            GroupOffset::of(&QueuePlace { state, begun: false }, true).consumer_offset
        };
        assert_eq!(consumer_offset(0, 9), 0, "it reads a young queue from its start");
        assert_eq!(consumer_offset(3, 9), 9);
    }
}
