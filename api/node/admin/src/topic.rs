//! Creates, changes, deletes and describes topics.

use std::collections::BTreeSet;
use std::time::Duration;

use broker::ended::logged;
use broker::limits::QUEUES_MAX;
use broker::{Administrator, Caller, Fault, check};
use machine::access::{Action, Target};
use machine::catalog::{Catalog, TopicType};
use machine::names::RaftGroupId;
use machine::request::{NewTopic, Rejection};
use machine::rules::acts::Act;
use machine::settings::TopicSettings;
use proto::admin::{
    CreateTopicRequest, DeleteTopicRequest, DeleteTopicResponse, DescribeTopicRequest, DescribeTopicResponse,
    GroupBehindSpread, ListTopicsRequest, ListTopicsResponse, QueueStatus, SpreadTopicRequest, TopicResponse,
    UpdateTopicRequest,
};
use raft::node::Deletion;
use tokio::time::Instant;
use tonic::Response;
use wire::RECOVERIES_HEADER;

use super::convert::{topic_type, wire_topic};
use super::settings::topic_settings;
use crate::limits::{CLUSTER_ID_WAIT_MAX, SPREAD_WITHIN};

pub(super) async fn create(
    broker: &Administrator<'_>,
    request: CreateTopicRequest,
    deadline: Instant,
) -> Result<TopicResponse, Fault> {
    check::name::topic(&request.name)?;
    let settings = topic_settings(request.settings)?;
    let default = match settings.is_compacted() {
        // The usual default accepts delayed messages, too.
        true => TopicType::Normal,
        false => broker.options.default_topic_type,
    };
    let kind = topic_type(request.r#type)?.unwrap_or(default);
    let asked = (request.queues != 0).then(|| check_queues(&request.name, request.queues)).transpose()?;
    let queues = broker.options.queues_of_new(&request.name, kind, asked);
    check_lite(&request.name, kind, &settings)?;
    let if_not_exists = request.if_not_exists;
    let new = NewTopic { name: request.name, kind, queues, if_not_exists, settings };
    let topic = broker.node.topics().create(new, deadline).await?;
    Ok(TopicResponse { topic: Some(wire_topic(&topic)) })
}

pub(super) async fn update(
    broker: &Administrator<'_>,
    request: UpdateTopicRequest,
    deadline: Instant,
) -> Result<TopicResponse, Fault> {
    let kind = request.r#type.map(topic_type).transpose()?.flatten();
    let queues = request.queues.map(|queues| check_queues(&request.name, queues)).transpose()?;
    let settings = topic_settings(request.settings)?;
    let known = broker.node.catalog().topics.get(&request.name).map(|topic| topic.kind);
    if let Some(kind) = kind.or(known) {
        check_lite(&request.name, kind, &settings)?;
    }
    let update = broker.node.topics().update(&request.name, kind, queues, settings.clone(), deadline);
    let topic = logged(broker, Act::UpdateTopic(&request.name, &settings), deadline, update).await?;
    if queues.is_some()
        && let Err(error) = super::subscriptions::extend(broker, &topic, deadline).await
    {
        tracing::debug!(topic = topic.name, %error, "the backlog of new queues counts their subscribers a moment later");
    }
    Ok(TopicResponse { topic: Some(wire_topic(&topic)) })
}

pub(super) async fn spread(
    broker: &Administrator<'_>,
    request: SpreadTopicRequest,
    deadline: Instant,
) -> Result<TopicResponse, Fault> {
    let within = match request.within_ms {
        0 => SPREAD_WITHIN,
        within_ms => Duration::from_millis(within_ms),
    };
    let topic = match request.give_up {
        false => broker.node.topics().spread(&request.name, within, deadline).await?,
        true => broker.node.topics().cancel_spread(&request.name, deadline).await?,
    };
    Ok(TopicResponse { topic: Some(wire_topic(&topic)) })
}

/// Rejects an idle time for topics without lite topics.
fn check_lite(name: &str, kind: TopicType, settings: &TopicSettings) -> Result<(), Fault> {
    match settings.lite_idle_ms.filter(|idle_ms| *idle_ms > 0) {
        Some(_) if kind != TopicType::Lite => Err(Fault::BadRequest(errors::no_lite_topics(name))),
        _ => Ok(()),
    }
}

fn check_queues(name: &str, queues: u32) -> Result<u32, Fault> {
    if queues != 1 && broker::names::is_light_queue(name) {
        return Err(Fault::BadRequest(errors::text!(
            "{name} is a light queue, whose consumers read one queue: give it 1, not {queues}"
        )));
    }
    if (1..=QUEUES_MAX).contains(&queues) {
        return Ok(queues);
    }
    Err(Fault::BadRequest(errors::queues_count(QUEUES_MAX, queues)))
}

pub(super) async fn delete(
    broker: &Administrator<'_>,
    request: DeleteTopicRequest,
    deadline: Instant,
) -> Result<DeleteTopicResponse, Fault> {
    let catalog = broker.node.catalog();
    // At least half of the time is left for the deletion, which needs no broker group.
    let until = super::subscriptions::soon(deadline - deadline.saturating_duration_since(Instant::now()) / 2);
    if let Some(topic) = catalog.topics.get(&request.name)
        && let Err(error) = broker.node.offsets().note_readers(topic, until).await
    {
        tracing::warn!(topic = topic.name, %error, "the readers of the deleted topic may count as new, and keep messages");
    }
    let delete = broker.node.topics().delete(&request.name, deadline);
    let deletion = logged(broker, Act::DeleteTopic(&request.name), deadline, delete).await?;
    Ok(DeleteTopicResponse { emptied: deletion == Deletion::Emptied, missing: deletion == Deletion::Missing })
}

pub(super) async fn describe(
    broker: &Administrator<'_>,
    request: DescribeTopicRequest,
    deadline: Instant,
) -> Result<DescribeTopicResponse, Fault> {
    // An export reads the queues of this answer.
    broker::resolve::confirm_catalog(broker.node, deadline).await?;
    let catalog = broker.node.catalog();
    let Some(topic) = catalog.topics.get(&request.name) else {
        return Err(Rejection::TopicNotFound { name: request.name }.into());
    };
    let places = broker.node.offsets().cursors(topic, None, deadline).await?;
    let status = |(queue, (group, place)): (usize, (&RaftGroupId, machine::query::QueuePlace))| QueueStatus {
        queue: queue as u32,
        broker_group: group.to_string(),
        leader_node: broker.node.leader_of(*group).map_or(0, |leader| leader.0),
        first_offset: place.state.first,
        next_offset: place.state.end,
        messages: Some(place.state.messages()),
        retained: place.state.retained,
    };
    let queues = topic.queues.iter().zip(places).enumerate().map(status).collect();
    let behind = broker.node.search().behind_spread(topic, deadline).await?.into_iter();
    let behind_spread = behind.map(|(group, messages)| GroupBehindSpread { group, messages }).collect();
    let cluster_id = broker.node.cluster().known_id(deadline.min(Instant::now() + CLUSTER_ID_WAIT_MAX)).await;
    let cluster_id = cluster_id.map(|id| id.to_string()).unwrap_or_default();
    Ok(DescribeTopicResponse { topic: Some(wire_topic(topic)), queues, behind_spread, cluster_id })
}

/// Adds [`RECOVERIES_HEADER`]. The leaders have answered by now, so this node knows their terms.
pub(super) fn with_recoveries(
    broker: &Administrator<'_>,
    mut response: Response<DescribeTopicResponse>,
) -> Response<DescribeTopicResponse> {
    let queues = response.get_ref().queues.iter();
    let groups: BTreeSet<_> = queues.filter_map(|queue| RaftGroupId::parse(&queue.broker_group)).collect();
    let entry = |group| Some(format!("{group}={}", broker.node.recoveries_of(group)?));
    let entries: Vec<String> = groups.into_iter().filter_map(entry).collect();
    let value = entries.join(",").parse().expect("the names of broker groups are ASCII");
    response.metadata_mut().insert(RECOVERIES_HEADER, value);
    response
}

/// Lists the topics that the caller may list.
pub(super) async fn list(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ListTopicsRequest,
    deadline: Instant,
) -> Result<ListTopicsResponse, Fault> {
    let catalog = match request.confirmed {
        true => broker.node.mirrors().confirmed_catalog(deadline).await?,
        false => broker.node.catalog(),
    };
    let filtered = !broker.access.may_on_all_topics(caller, Action::List, "");
    Ok(ListTopicsResponse { topics: listed(broker, caller, &catalog, request.all), filtered })
}

/// The topics of a catalog that the caller may list. `all` includes those with retries and dead letters.
pub(super) fn listed(
    broker: &Administrator<'_>,
    caller: &Caller,
    catalog: &Catalog,
    all: bool,
) -> Vec<proto::admin::Topic> {
    let is_listed = |name: &str| {
        (all || !check::name::is_system_topic(name))
            && broker.access.may(caller, Action::List, Target::topic(name))
    };
    catalog.topics.values().filter(|topic| is_listed(&topic.name)).map(wire_topic).collect()
}

/// Deletes the messages in the queues of a topic.
pub(super) async fn purge(
    broker: &Administrator<'_>,
    request: proto::admin::PurgeTopicRequest,
    deadline: Instant,
) -> Result<proto::admin::PurgeTopicResponse, Fault> {
    broker::resolve::confirm_catalog(broker.node, deadline).await?;
    let topic = broker::resolve::known_topic(broker.node, &request.name, deadline).await?;
    let (messages, delayed) = broker.node.topics().purge(&topic, deadline).await?;
    tracing::warn!(topic = topic.name, messages, "topic purged");
    Ok(proto::admin::PurgeTopicResponse { messages, delayed })
}
