//! Subscribes consumer groups to topics in advance, and lists the subscriptions.

use std::collections::BTreeMap;

use broker::access::permission;
use broker::operations::offsets::offset_of;
use broker::{Administrator, Caller, Fault, resolve};
use machine::access::{Action, Target};
use machine::catalog::{Catalog, ConsumerGroup, RETRIES_PREFIX, StartFrom, Topic, TopicType};
use machine::command::OffsetTarget;
use machine::features::FeatureLevel;
use machine::names::QueueKey;
use machine::request::RequestError;
use machine::rules::acts::{Act, SubscriptionChange};
use machine::rules::keeping;
use proto::admin::{
    GroupSubscription, ListSubscriptionsResponse, PlanLookRequest, PlanLookResponse, SourceCursor,
    SubscribeGroupRequest, SubscribeGroupResponse,
};
use tokio::time::Instant;

use super::convert::start_from;
use super::offsets::queues_after_change;
use crate::limits::SUBSCRIPTIONS_WAIT_MAX;

pub(super) async fn subscribe(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: SubscribeGroupRequest,
    deadline: Instant,
) -> Result<SubscribeGroupResponse, Fault> {
    let from = start_from(request.start_from, request.start_unix_ms)?;
    // The subscription must cover the queues that other nodes have added.
    resolve::confirm_catalog(broker.node, deadline).await?;
    let group = resolve::known_consumer(broker.node, &request.group, deadline).await?;
    let topic = resolve::known_topic(broker.node, &request.topic, deadline).await?;
    let act = Act::Subscription {
        group: &group.name,
        topic: &topic.name,
        change: SubscriptionChange::Create(from),
    };
    Box::pin(admit_start(broker, caller, &group, &topic, from, deadline)).await?;
    let subscribe = broker.node.offsets().subscribe(&group, &topic, from, deadline);
    let created = broker::ended::logged(broker, act, deadline, subscribe).await?;
    let queues = queues_after_change(broker, &group, &topic, deadline).await;
    Ok(SubscribeGroupResponse { created, queues })
}

/// A start after the first message of a topic that keeps messages needs the rights of a reset. Other consumer groups do not matter,
/// because they can stop keeping the skipped messages at any time.
pub(super) async fn lacks_reset_rights(
    broker: &Administrator<'_>,
    caller: &Caller,
    (group, topic): (&ConsumerGroup, &Topic),
    from: Option<StartFrom>,
    deadline: Instant,
) -> Result<bool, Fault> {
    let start = from.unwrap_or(group.start_in(topic.id));
    let keeps = topic.settings.keeps_unacknowledged()
        || topic.name.strip_prefix(RETRIES_PREFIX) == Some(group.name.as_str());
    let may_reset = broker.access.may(caller, Action::Subscribe, Target::topic(&topic.name))
        && broker.access.may(caller, Action::Update, Target::group(&group.name));
    if !keeps || start == StartFrom::First || may_reset {
        return Ok(false);
    }
    // A topic that a preview has created has no queues.
    let places = broker.node.offsets().cursors(topic, Some(group.id), deadline).await?;
    // A named start can end the messages that an existing subscription has skipped. A time can lie in the future.
    let is_repeated = from.is_none() && !places.is_empty() && places.iter().all(|place| place.begun);
    let skips_nothing = start == StartFrom::Last && places.iter().all(|place| place.state.messages() == 0);
    Ok(!is_repeated && !skips_nothing)
}

async fn admit_start(
    broker: &Administrator<'_>,
    caller: &Caller,
    group: &ConsumerGroup,
    topic: &Topic,
    from: Option<StartFrom>,
    deadline: Instant,
) -> Result<(), Fault> {
    if !lacks_reset_rights(broker, caller, (group, topic), from, deadline).await? {
        return Ok(());
    }
    let reset = [
        permission::topic(&topic.name, &[Action::Subscribe]),
        permission::group(&group.name, &[Action::Update]),
    ];
    broker.access.admit(caller, &reset).map_err(|fault| match fault {
        Fault::Forbidden(why) => Fault::Forbidden(
            why.followed_by("This subscription can skip kept messages, so it needs the rights of a reset"),
        ),
        other => other,
    })
}

/// Gives the subscribers of a topic with `keep` a cursor in its new queues. So their backlog counts from the first send on,
/// before the leaders have copied the starts from the catalog.
pub(super) async fn extend(
    broker: &Administrator<'_>,
    topic: &Topic,
    deadline: Instant,
) -> Result<(), RequestError> {
    let (catalog, offsets) = (broker.node.catalog(), broker.node.offsets());
    let applies = topic.settings.keeps_unacknowledged() && catalog.mirror_of(topic).is_none();
    if !applies || catalog.feature_level < FeatureLevel::PULL_SUBSCRIPTIONS {
        return Ok(());
    }
    let deadline = soon(deadline);
    let topics = [topic];
    let all = offsets.subscriptions_to(&topics, deadline).await?;
    for group in catalog.consumers.values() {
        if all.contains(&(group.id, topic.id)) {
            offsets.subscribe(group, topic, None, deadline).await?;
        }
    }
    Ok(())
}

pub(super) async fn list(
    broker: &Administrator<'_>,
    caller: &Caller,
    kept_only: bool,
    deadline: Instant,
) -> Result<ListSubscriptionsResponse, Fault> {
    let catalog = broker.node.catalog();
    if catalog.feature_level < FeatureLevel::PULL_SUBSCRIPTIONS {
        return Err(Fault::BadRequest(errors::needs_level(
            FeatureLevel::PULL_SUBSCRIPTIONS,
            catalog.feature_level,
        )));
    }
    let asked: Vec<&Topic> =
        catalog.topics.values().filter(|it| !kept_only || it.settings.keeps_unacknowledged()).collect();
    let all = broker.node.offsets().subscriptions_to(&asked, soon(deadline)).await?;
    let groups: BTreeMap<_, _> = catalog.consumers.values().map(|group| (group.id, &group.name)).collect();
    let topics: BTreeMap<_, _> = catalog.topics.values().map(|topic| (topic.id, &topic.name)).collect();
    let named = all.iter().filter_map(|(group, topic)| Some((*groups.get(group)?, *topics.get(topic)?)));
    let listed = named.filter(|(group, topic)| {
        broker.access.may(caller, Action::List, Target::group(group))
            && broker.access.may(caller, Action::List, Target::topic(topic))
    });
    let wire = listed.map(|(group, topic)| GroupSubscription { group: group.clone(), topic: topic.clone() });
    Ok(ListSubscriptionsResponse { subscriptions: wire.collect() })
}

/// Fails only in the copy of a mirror, where a lease by mistake would stop the copying of progress. Elsewhere the client leases.
pub(super) async fn plan_look(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: &PlanLookRequest,
    deadline: Instant,
) -> Result<PlanLookResponse, Fault> {
    let mut catalog = broker.node.catalog();
    if !catalog.topics.contains_key(&request.topic) {
        // It may be a new copy, which this node would know by the time of the receive.
        catalog = broker.node.mirrors().confirmed_catalog(deadline).await?;
    }
    let Some(topic) = catalog.topics.get(&request.topic).filter(|it| it.kind != TopicType::Lite) else {
        return Ok(PlanLookResponse::default());
    };
    // The selection of the mirror does not matter: it can get the consumer group later.
    let planned = match catalog.mirror_of(topic) {
        Some(_) => plan_in_copy(broker, caller, &catalog, topic, &request.group, deadline).await?,
        None => plan(broker, caller, &catalog, topic, &request.group, deadline).await.unwrap_or_default(),
    };
    Ok(planned.unwrap_or_default())
}

/// A lease subscribes. That makes a topic with `keep` keep its messages for the consumer group. And the first subscription of a
/// consumer group, to any topic, ends its keeping in all others. `None`: the client may lease.
async fn plan(
    broker: &Administrator<'_>,
    caller: &Caller,
    catalog: &Catalog,
    topic: &Topic,
    name: &str,
    deadline: Instant,
) -> Result<Option<PlanLookResponse>, Fault> {
    let offsets = broker.node.offsets();
    let known = catalog.consumers.get(name);
    if !topic.settings.keeps_unacknowledged() {
        let Some(group) = known.filter(|it| !it.is_in_use() && keeping::applies(catalog)) else {
            return Ok(None);
        };
        let retries = group.retries_in(catalog).map(|topic| topic.id);
        if offsets.topics_read(group.id, soon(deadline)).await?.iter().any(|read| Some(*read) != retries) {
            return Ok(None);
        }
    }
    let group = resolve::consumer(broker, caller, name, topic.kind == TopicType::Fifo, deadline).await?;
    if offsets.cursors(topic, Some(group.id), soon(deadline)).await?.iter().any(|place| place.begun) {
        return Ok(None);
    }
    if known.is_none() {
        // It exists only for this look, so no topic keeps messages for it.
        offsets.note_look(&group).await;
    }
    Ok(Some(pulls_of(catalog, topic, &group)))
}

/// A look at a copy changes nothing. After a lease the mirror would no longer move the cursor, and a new consumer group would take
/// the name of one that the mirror copies later, with other settings. `None`: the client may lease.
async fn plan_in_copy(
    broker: &Administrator<'_>,
    caller: &Caller,
    catalog: &Catalog,
    topic: &Topic,
    name: &str,
    deadline: Instant,
) -> Result<Option<PlanLookResponse>, Fault> {
    let Some(group) = resolve::consumer_if_created(broker, caller, name, deadline).await? else {
        let cursors = default_starts(broker, topic, deadline).await?;
        let queues = topic.queues.len() as u32;
        return Ok(Some(PlanLookResponse { pulls: true, queues, cursors, ..PlanLookResponse::default() }));
    };
    let cursors = copied_progress(broker, topic, &group, deadline).await?;
    Ok(cursors.map(|cursors| PlanLookResponse { cursors, ..pulls_of(catalog, topic, &group) }))
}

/// The plan to pull all queues from the start of a consumer group.
fn pulls_of(catalog: &Catalog, topic: &Topic, group: &ConsumerGroup) -> PlanLookResponse {
    PlanLookResponse {
        pulls: true,
        queues: topic.queues.len() as u32,
        start_unix_ms: catalog.start_of(group, topic).time_ms() as i64,
        paused: group.settings.paused,
        cursors: Vec::new(),
    }
}

/// Where a new consumer group would start in each queue.
async fn default_starts(
    broker: &Administrator<'_>,
    topic: &Topic,
    deadline: Instant,
) -> Result<Vec<SourceCursor>, Fault> {
    let start = OffsetTarget::Start(broker.options.default_start);
    let mut all = Vec::new();
    for (queue, place) in (0..).zip(broker.node.offsets().cursors(topic, None, deadline).await?) {
        let next_offset = offset_of(broker, (topic, queue), place.state, start, deadline).await?;
        all.push(SourceCursor { queue, next_offset, ..SourceCursor::default() });
    }
    Ok(all)
}

/// The progress of a consumer group in each queue of a copy. `None` if its consumers work here: a pull would show their messages.
async fn copied_progress(
    broker: &Administrator<'_>,
    topic: &Topic,
    group: &ConsumerGroup,
    deadline: Instant,
) -> Result<Option<Vec<SourceCursor>>, RequestError> {
    let places = broker.node.offsets().lags(topic, group, deadline).await?;
    if places.iter().any(|place| place.state.in_flight > 0) {
        return Ok(None);
    }
    let mut all = Vec::new();
    let mut queues = Vec::new();
    for ((number, place), broker_group) in (0..).zip(places).zip(&topic.queues) {
        all.push(SourceCursor { queue: number, next_offset: place.state.next, ..SourceCursor::default() });
        queues.push((*broker_group, QueueKey { topic: topic.id, number }));
    }
    let consumers = [group.id];
    for place in broker.node.mirrors().cursors(&queues, &consumers, deadline).await? {
        let cursor = &mut all[place.queue.number as usize];
        cursor.next_offset = place.next;
        cursor.unacked = place.unacked;
    }
    Ok(Some(all))
}

/// A short deadline, for a question that must not delay the caller: it continues without the answer.
pub(super) fn soon(deadline: Instant) -> Instant {
    deadline.min(Instant::now() + SUBSCRIPTIONS_WAIT_MAX)
}
