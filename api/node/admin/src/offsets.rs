//! Shows and resets the offsets of consumer groups.

use broker::ended::Counter;
use broker::operations::offsets::{offset_of, within};
use broker::{Administrator, Fault};
use machine::catalog::{ConsumerGroup, RETRIES_PREFIX, StartFrom, Topic};
use machine::command::OffsetTarget;
use machine::query::QueuePlace;
use machine::request::Rejection;
use machine::rules::acts::{Act, SubscriptionChange};
use machine::rules::keeping::needs_skip_note;
use proto::admin::{
    GroupOffsetsRequest, GroupOffsetsResponse, GroupQueueStatus, ResetOffsetRequest, ResetOffsetResponse,
};
use tokio::time::Instant;

use super::convert::start_with_warning;
use super::group::known;
use super::reset_effect::reset_effect;

pub(super) async fn group_offsets(
    broker: &Administrator<'_>,
    request: GroupOffsetsRequest,
    deadline: Instant,
) -> Result<GroupOffsetsResponse, Fault> {
    let (group, topic) = named(broker, &request.group, request.topic)?;
    let places = broker.node.offsets().lags(&topic, &group, deadline).await?;
    let in_catalog = group.noted_start_ms(topic.id).is_some();
    Ok(GroupOffsetsResponse { queues: queue_statuses(&topic, &places).collect(), in_catalog })
}

pub(super) async fn reset_offset(
    broker: &Administrator<'_>,
    request: ResetOffsetRequest,
    deadline: Instant,
) -> Result<ResetOffsetResponse, Fault> {
    let (to, warning) = start_with_warning(request.to, request.unix_ms)?;
    broker::resolve::confirm_catalog(broker.node, deadline).await?;
    let (group, topic) = named(broker, &request.group, request.topic)?;
    topic.check_reset()?;
    let target = target(to, request.queue, request.offset)?;
    if request.preview {
        let previewed = preview(broker, &group, &topic, (request.queue, target), deadline).await?;
        return Ok(ResetOffsetResponse { warning, ..previewed });
    }
    // A reset of one queue counts as a first read before it runs, so a wrong queue or offset must be refused earlier.
    if request.queue.is_some() && needs_skip_note(&broker.node.catalog(), &group, &topic) {
        Box::pin(preview(broker, &group, &topic, (request.queue, target), deadline)).await?;
    }
    let reset = async {
        match (target, request.queue) {
            (OffsetTarget::Start(to), queue) => move_all(broker, &group, &topic, queue, to, deadline).await,
            (OffsetTarget::Offset(offset), queue) => {
                let queue = queue.ok_or_else(nowhere)?;
                let end = broker.node.offsets().cursor(&topic, queue, None, deadline).await?.state.end;
                within(offset, queue, end)?;
                broker.node.offsets().move_to(&group, &topic, queue, target, deadline).await?;
                Ok(())
            }
        }
    };
    let change = SubscriptionChange::Reset(request.queue, target);
    let act = Act::Subscription { group: &group.name, topic: &topic.name, change };
    broker::ended::logged(broker, act, deadline, reset).await?;
    let queues = queues_after_change(broker, &group, &topic, deadline).await;
    Ok(ResetOffsetResponse { queues, warning, effects: Vec::new() })
}

/// The queues for the answer to a completed change. Empty if they cannot be read: an error would say that nothing has changed.
pub(super) async fn queues_after_change(
    broker: &Administrator<'_>,
    group: &ConsumerGroup,
    topic: &Topic,
    deadline: Instant,
) -> Vec<GroupQueueStatus> {
    let places = broker.node.offsets().lags(topic, group, deadline).await.unwrap_or_default();
    queue_statuses(topic, &places).collect()
}

/// The target of a reset.
pub(super) fn target(
    to: Option<StartFrom>,
    queue: Option<u32>,
    offset: Option<u64>,
) -> Result<OffsetTarget, Fault> {
    match (to, queue, offset) {
        (Some(to), _, None) => Ok(OffsetTarget::Start(to)),
        (None, Some(_), Some(offset)) => Ok(OffsetTarget::Offset(offset)),
        _ => Err(nowhere()),
    }
}

fn nowhere() -> Fault {
    Fault::BadRequest(errors::reset_where())
}

/// Returns the offsets that a reset would set now, and its effects, without changing anything.
async fn preview(
    broker: &Administrator<'_>,
    group: &ConsumerGroup,
    topic: &Topic,
    (only, target): (Option<u32>, OffsetTarget),
    deadline: Instant,
) -> Result<ResetOffsetResponse, Fault> {
    let mut places = broker.node.offsets().lags(topic, group, deadline).await?;
    if let Some(queue) = only.filter(|queue| *queue as usize >= places.len()) {
        let (name, last) = (&topic.name, places.len().saturating_sub(1));
        return Err(Fault::BadRequest(errors::queue_missing_in(name, last, queue)));
    }
    let catalog = broker.node.catalog();
    let counter = Counter { broker, catalog: &catalog, deadline };
    // The lag in a topic of retries includes those that are not due. They have no offset yet, so a reset has no effect on them.
    let cursors = match topic.name.starts_with(RETRIES_PREFIX) {
        true => broker.node.offsets().cursors(topic, Some(group.id), deadline).await?,
        false => Vec::new(),
    };
    let mut effects = Vec::new();
    for (number, place) in (0u32..).zip(&mut places) {
        if only.is_some_and(|only| only != number) {
            continue;
        }
        let to = offset_of(broker, (topic, number), place.state, target, deadline).await?;
        let skipped =
            counter.skipped_by_reset(Some(group.id), (topic, number), place.state, (target, to)).await?;
        effects.push(reset_effect(number, cursors.get(number as usize).unwrap_or(place), to, skipped));
        place.state = place.state.moved_to(to);
    }
    Ok(ResetOffsetResponse { queues: queue_statuses(topic, &places).collect(), warning: None, effects })
}

/// Resets one queue, or all queues of a topic.
async fn move_all(
    broker: &Administrator<'_>,
    group: &ConsumerGroup,
    topic: &Topic,
    queue: Option<u32>,
    to: StartFrom,
    deadline: Instant,
) -> Result<(), Fault> {
    match queue {
        Some(queue) => {
            broker.node.offsets().move_to(group, topic, queue, OffsetTarget::Start(to), deadline).await?;
        }
        None => broker.node.offsets().reset(group, topic, to, deadline).await?,
    }
    Ok(())
}

fn named(broker: &Administrator<'_>, group: &str, topic: String) -> Result<(ConsumerGroup, Topic), Fault> {
    let catalog = broker.node.catalog();
    let group = known(catalog.consumers.get(group), group)?;
    let Some(topic) = catalog.topics.get(&topic) else {
        return Err(Rejection::TopicNotFound { name: topic }.into());
    };
    Ok((group.clone(), topic.clone()))
}

/// Converts cursors for the admin API, in the order of the queues.
pub(super) fn queue_statuses(topic: &Topic, places: &[QueuePlace]) -> impl Iterator<Item = GroupQueueStatus> {
    places.iter().enumerate().map(|(queue, place)| GroupQueueStatus {
        topic: topic.name.clone(),
        queue: queue as u32,
        acked_offset: place.state.settled,
        next_offset: place.state.next,
        end_offset: place.state.end,
        in_flight: place.state.in_flight,
        lag: place.state.lag(),
        first_offset: place.state.first,
        has_cursor: place.begun,
        ..GroupQueueStatus::default()
    })
}
