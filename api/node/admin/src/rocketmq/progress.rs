//! Progress of consumer groups.

use std::collections::BTreeSet;
use std::time::Duration;

use broker::access::permission;
use broker::check::message::lite_topic;
use broker::names::client_name;
use broker::{Fault, remote};
use futures::future::try_join_all;
use grpc::convert::time::{self, wire_duration};
use machine::access::{Action, Target};
use machine::catalog::{ConsumerGroup, StartFrom, Topic, TopicType};
use machine::command::OffsetTarget;
use machine::hash::hash64;
use machine::names::{QueueKey, RaftGroupId};
use machine::query::{By, QueuePlace};
use machine::rules::acts::{Act, SubscriptionChange};
use proto::v2::describe_group_accumulation_response::GroupAccumulation;
use proto::v2::query_time_span_response::QueueTimeSpan;
use proto::v2::{
    DescribeGroupAccumulationRequest, DescribeGroupAccumulationResponse, MessageQueue, QueryTimeSpanRequest,
    QueryTimeSpanResponse, ResetGroupOffsetRequest, ResetGroupOffsetResponse, Resource,
};
use raft::clock;
use raft::node::MessageQuery;

use super::Call;

/// The unread and unacked messages of a consumer group, as the leaders report them. Messages that its filters exclude count
/// until the group has skipped them.
pub(super) async fn accumulation(
    call: &Call<'_>,
    request: DescribeGroupAccumulationRequest,
) -> Result<DescribeGroupAccumulationResponse, Fault> {
    let group = call.group(request.group.as_ref())?;
    let mut response = DescribeGroupAccumulationResponse::default();
    let mut total = Accumulation::default();
    let topics = topics_of(call, group, &request.topics).await?;
    for topic in &topics {
        let places = call.broker.node.offsets().lags(topic, group, call.deadline).await?;
        let mut sum = Accumulation::default();
        for (number, place) in places.iter().enumerate() {
            let mut of_queue = Accumulation::of(place);
            if of_queue.accumulation > 0 {
                of_queue.oldest_ms = stored_at(call, place_of(topic, number), oldest(place)).await?;
            }
            sum.add(&of_queue);
        }
        // If the request names a lite topic, the total has only that one.
        if topic.kind != TopicType::Lite || request.lite_topic.is_none() {
            total.add(&sum);
        }
        let name = client_name(&topic.name, &call.caller.namespace).into_owned();
        response.topic_accumulation.insert(name, sum.wire());
    }
    if let Some(name) = &request.lite_topic {
        let sum = of_lite_topic(call, group, &topics, name).await?;
        total.add(&sum);
        response.lite_topic_accumulation.insert(name.clone(), sum.wire());
    }
    response.accumulation = Some(total.wire());
    Ok(response)
}

/// The unread and unacked messages in the lite topics of this name.
async fn of_lite_topic(
    call: &Call<'_>,
    group: &ConsumerGroup,
    topics: &[&Topic],
    name: &str,
) -> Result<Accumulation, Fault> {
    lite_topic(name)?;
    let hash = hash64(name.as_bytes());
    let mut sum = Accumulation::default();
    for topic in topics.iter().filter(|topic| topic.kind == TopicType::Lite) {
        let by = By::LiteTopic { name: name.to_owned(), hash, from_ms: 0, to_ms: u64::MAX };
        // Any message of the lite topic shows its queue.
        let query = MessageQuery { topic: (*topic).clone(), by, after: None, limit: 1, from_replica: false };
        let page = call.broker.node.search().messages(query, call.deadline).await?;
        let Some(found) = page.messages.first() else { continue };
        let queue = (found.group, found.place.queue);
        let place =
            call.broker.node.offsets().cursor_in(queue.0, queue.1, Some(group.id), call.deadline).await?;
        // A group that starts at the end and has not started yet has no lag.
        if !place.begun && group.start_in(topic.id) == StartFrom::Last {
            continue;
        }
        let mut of_queue = Accumulation::of(&place);
        if of_queue.accumulation > 0 {
            of_queue.oldest_ms = stored_at(call, queue, oldest(&place)).await?;
        }
        sum.add(&of_queue);
    }
    Ok(sum)
}

/// The topics of the request. Without any, all topics that the consumer group reads.
async fn topics_of<'a>(
    call: &'a Call<'_>,
    group: &ConsumerGroup,
    named: &[Resource],
) -> Result<Vec<&'a Topic>, Fault> {
    if !named.is_empty() {
        return named_topics(call, Some(group), named).await;
    }
    let all: Vec<&Topic> = call.catalog.topics.values().collect();
    read_by(call, group, &all).await
}

/// The topics with these names, each once. A permission on the consumer group is enough for the topics that it reads. The others need
/// one of their own.
async fn named_topics<'a>(
    call: &'a Call<'_>,
    group: Option<&ConsumerGroup>,
    named: &[Resource],
) -> Result<Vec<&'a Topic>, Fault> {
    let mut topics = named.iter().map(|topic| call.topic(Some(topic))).collect::<Result<Vec<_>, _>>()?;
    let mut seen = BTreeSet::new();
    topics.retain(|topic| seen.insert(topic.id));
    let mut hidden = topics.clone();
    hidden.retain(|topic| {
        let may = |action| call.broker.access.may(call.caller, action, Target::topic(&topic.name));
        !may(Action::Get) && !may(Action::Subscribe)
    });
    if hidden.is_empty() {
        return Ok(topics);
    }
    let read = match group {
        Some(group) => read_by(call, group, &hidden).await?,
        None => Vec::new(),
    };
    match hidden.iter().find(|topic| !read.iter().any(|other| other.id == topic.id)) {
        Some(topic) => call
            .broker
            .access
            .admit(call.caller, &[permission::topic(&topic.name, &[Action::Get, Action::Subscribe])])
            .map(|()| topics),
        None => Ok(topics),
    }
}

/// Those of these topics that the consumer group reads: its clients subscribe to them, or it has a cursor there.
async fn read_by<'a>(
    call: &'a Call<'_>,
    group: &ConsumerGroup,
    among: &[&'a Topic],
) -> Result<Vec<&'a Topic>, Fault> {
    let clients = remote::clients_of(call.broker, &group.name, call.deadline).await;
    let read = call.broker.node.offsets().topics_read(group.id, call.deadline).await?;
    let subscribes = |topic: &Topic| clients.iter().any(|client| client.filters.contains_key(&topic.name));
    Ok(among.iter().copied().filter(|topic| read.contains(&topic.id) || subscribes(topic)).collect())
}

/// The first offset that the consumer group has not acknowledged.
fn oldest(place: &QueuePlace) -> u64 {
    place.state.settled.max(place.state.first)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Accumulation {
    in_flight: u64,
    /// Messages in flight, and messages ready for delivery.
    accumulation: u64,
    /// When the oldest of these messages was stored.
    oldest_ms: Option<u64>,
}

impl Accumulation {
    fn of(place: &QueuePlace) -> Accumulation {
        Accumulation { in_flight: place.state.in_flight, accumulation: place.state.lag(), oldest_ms: None }
    }

    fn add(&mut self, other: &Accumulation) {
        self.in_flight += other.in_flight;
        self.accumulation += other.accumulation;
        self.oldest_ms = self.oldest_ms.into_iter().chain(other.oldest_ms).min();
    }

    fn wire(&self) -> GroupAccumulation {
        let delay_ms = self.oldest_ms.map_or(0, |oldest_ms| clock::now_ms().saturating_sub(oldest_ms));
        GroupAccumulation {
            inflight_messages: self.in_flight as i64,
            ready_messages: self.accumulation.saturating_sub(self.in_flight) as i64,
            accumulation: self.accumulation as i64,
            deliver_delay_time: Some(wire_duration(Duration::from_millis(delay_ms))),
            last_consume_timestamp: self.oldest_ms.unwrap_or_default() as i64,
        }
    }
}

/// A queue of a topic, and its broker group.
fn place_of(topic: &Topic, number: usize) -> (RaftGroupId, QueueKey) {
    (topic.queues[number], QueueKey { topic: topic.id, number: number as u32 })
}

/// When the first message at this offset or later was stored; `None` if there is none.
async fn stored_at(
    call: &Call<'_>,
    (group, queue): (RaftGroupId, QueueKey),
    offset: u64,
) -> Result<Option<u64>, Fault> {
    Ok(call.broker.place_from((group, queue), offset, call.deadline).await?.map(|place| place.stored_ms))
}

/// Moves a consumer group in every queue of a topic to the first message stored at this time or later; without a time, to
/// the end of the queue.
pub(super) async fn reset(
    call: &Call<'_>,
    request: ResetGroupOffsetRequest,
) -> Result<ResetGroupOffsetResponse, Fault> {
    let call = &call.confirmed().await?;
    let (group, topic) = (call.group(request.group.as_ref())?, call.topic(request.topic.as_ref())?);
    let to = match &request.reset_timestamp {
        None => StartFrom::Last,
        Some(timestamp) => StartFrom::Time(time::unix_ms(timestamp)),
    };
    let change = SubscriptionChange::Reset(None, OffsetTarget::Start(to));
    let act = Act::Subscription { group: &group.name, topic: &topic.name, change };
    let reset = call.broker.node.offsets().reset(group, topic, to, call.deadline);
    broker::ended::logged(call.broker, act, call.deadline, reset).await?;
    Ok(ResetGroupOffsetResponse::default())
}

/// The times of the first and last message of each queue, and the lag of the consumer group in time.
pub(super) async fn time_span(
    call: &Call<'_>,
    request: QueryTimeSpanRequest,
) -> Result<QueryTimeSpanResponse, Fault> {
    let group = match &request.group {
        Some(_) => Some(call.group(request.group.as_ref())?),
        None => None,
    };
    let mut spans = Vec::new();
    let topics = match group {
        Some(group) => topics_of(call, group, &request.topics).await?,
        None => named_topics(call, None, &request.topics).await?,
    };
    for topic in topics {
        let places =
            call.broker.node.offsets().cursors(topic, group.map(|group| group.id), call.deadline).await?;
        let of_queues = places.iter().enumerate().map(|(number, place)| span(call, topic, number, place));
        spans.extend(try_join_all(of_queues).await?);
    }
    Ok(QueryTimeSpanResponse { queue_time_span_list: spans, ..Default::default() })
}

async fn span(
    call: &Call<'_>,
    topic: &Topic,
    number: usize,
    place: &QueuePlace,
) -> Result<QueueTimeSpan, Fault> {
    let (state, queue) = (&place.state, place_of(topic, number));
    let min = stored_at(call, queue, state.first).await?;
    let max = match state.end.checked_sub(1).filter(|last| *last >= state.first) {
        Some(last) => stored_at(call, queue, last).await?,
        None => None,
    };
    let waits = match place.begun {
        true => stored_at(call, queue, oldest(place)).await?,
        false => min,
    };
    let namespace = &call.caller.namespace;
    let resource = Resource {
        resource_namespace: namespace.to_owned(),
        name: client_name(&topic.name, namespace).into_owned(),
    };
    // A group that has acknowledged everything is at the end.
    let consumed = waits.or(max);
    let delay_ms = waits.map_or(0, |waits| clock::now_ms().saturating_sub(waits));
    Ok(QueueTimeSpan {
        message_queue: Some(MessageQueue {
            topic: Some(resource),
            id: number as i32,
            ..MessageQueue::default()
        }),
        min_timestamp: min.unwrap_or_default() as i64,
        max_timestamp: max.unwrap_or_default() as i64,
        consume_timestamp: consumed.unwrap_or_default() as i64,
        delay_time_ms: delay_ms as i64,
    })
}
