//! Finds topics and consumer groups by name, and creates them on first use where that is allowed.

use std::sync::Arc;

use machine::access::{Action, Target};
use machine::catalog::{Catalog, ConsumerGroup, StartFrom, Topic, TopicType};
use machine::names::{QueueKey, RaftGroupId, TopicId};
use machine::request::{NewConsumerGroup, NewTopic, Rejection, RequestError};
use raft::node::Node;
use tokio::time::{Instant, timeout_at};

use crate::access::cluster::outdated_catalog;
use crate::connections::usage::LimitedResource;
use crate::limits::{CATALOG_CATCH_UP, CATALOG_CONFIRM_WAIT};
use crate::names::DEAD_LETTERS;
use crate::session::registry::ClientRole;
use crate::{Broker, Caller, Fault, check};

/// Finds a topic by name. Creates it if it is missing and may be created.
///
/// # Errors
/// [`Fault::IllegalTopic`], [`Rejection::TopicNotFound`], or the cluster's error when it creates one.
pub async fn topic(broker: &Broker, caller: &Caller, name: &str, deadline: Instant) -> Result<Topic, Fault> {
    match broker.node.catalog().topics.get(name) {
        Some(topic) => Ok(topic.clone()),
        None => create_topic(broker, caller, name, broker.options.default_topic_type, None, deadline).await,
    }
}

/// Creates a topic that was missing in the catalog a moment ago. `queues`: its number of queues, if it is not the default. Names
/// are checked only here: those in the catalog were checked when they were added.
///
/// # Errors
/// As [`topic`].
pub async fn create_topic(
    broker: &Broker,
    caller: &Caller,
    name: &str,
    kind: TopicType,
    queues: Option<u32>,
    deadline: Instant,
) -> Result<Topic, Fault> {
    check::name::topic(name)?;
    if may_create_topic(broker, caller, name) {
        let new = NewTopic {
            name: name.to_owned(),
            kind,
            queues: broker.options.queues_of_new(name, kind, queues),
            if_not_exists: true,
            settings: Default::default(),
        };
        let _creation = loop {
            let creation = broker.creating.begin(name);
            if creation.is_some() || Instant::now() >= deadline {
                break creation;
            }
            let soon = deadline.min(Instant::now() + CATALOG_CATCH_UP);
            if let Some(topic) = created_topic(broker, name, soon).await {
                return Ok(topic);
            }
            if broker.stopping.is_cancelled() {
                return Err(RequestError::Stopping.into());
            }
        };
        let _room = broker.usage.reserve(caller.peer(), LimitedResource::Creates, 1)?;
        return Ok(broker.node.topics().create(new, deadline).await?);
    }
    known_topic(&broker.node, name, deadline).await
}

/// Creates a topic that the clients of a protocol expect, if it is missing. The caller needs no permission to create it.
///
/// # Errors
/// If too many topics are being created, or the cluster cannot create it now.
pub async fn create_expected_topic(
    broker: &Broker,
    caller: &Caller,
    name: String,
    queues: u32,
) -> Result<(), Fault> {
    let new =
        NewTopic { name, kind: TopicType::Mixed, queues, if_not_exists: true, settings: Default::default() };
    let _room = broker.usage.reserve(caller.peer(), LimitedResource::Creates, 1)?;
    broker.node.topics().create(new, caller.deadline()).await?;
    Ok(())
}

/// Finds a topic by name. If its first message may create it, returns the topic as it would be. A query creates nothing: a
/// misspelled name would stay in every list.
///
/// # Errors
/// [`Fault::IllegalTopic`], or [`Rejection::TopicNotFound`].
pub async fn topic_or_plan(
    broker: &Broker,
    caller: &Caller,
    name: &str,
    deadline: Instant,
) -> Result<Topic, Fault> {
    if let Some(topic) = broker.node.catalog().topics.get(name) {
        return Ok(topic.clone());
    }
    check::name::topic(name)?;
    if !may_create_topic(broker, caller, name) {
        return known_topic(&broker.node, name, deadline).await;
    }
    let kind = broker.options.default_topic_type;
    Ok(Topic {
        id: PLANNED,
        name: name.to_owned(),
        kind,
        queues: vec![RaftGroupId::META; broker.options.queues_of_new(name, kind, None) as usize],
        created_ms: 0,
        revision: 0,
        settings: Default::default(),
        spread: 0,
        mapping: Default::default(),
    })
}

/// The id of a topic that its first message will create. Ids of the cluster start at 1.
const PLANNED: TopicId = TopicId(0);

/// Whether [`topic_or_plan`] returned a topic that does not exist yet.
pub fn is_planned(topic: &Topic) -> bool {
    topic.id == PLANNED
}

/// Waits until a producer's first message creates the topic. `None` after `until`.
pub async fn created_topic(broker: &Broker, name: &str, until: Instant) -> Option<Topic> {
    let created = wait_for(&broker.node, until, |catalog| catalog.topics.get(name).cloned());
    tokio::select! {
        topic = created => topic,
        () = broker.stopping.cancelled() => None,
    }
}

fn may_create_topic(broker: &Broker, caller: &Caller, name: &str) -> bool {
    broker.options.auto_create_topics
        && !check::name::is_system_topic(name)
        && broker.access.may(caller, Action::Create, Target::topic(name))
}

/// Waits until [`Node::catalog`] has every change that was answered before this call. An act on all queues of a topic needs that.
/// Without a quorum of `meta` nothing can be confirmed, and the catalog counts as it is.
///
/// # Errors
/// [`Fault::TooManyRequests`] if peers have a newer catalog, and this node does not catch up.
pub async fn confirm_catalog(node: &Node, deadline: Instant) -> Result<(), Fault> {
    let left = deadline.saturating_duration_since(Instant::now());
    // Without a quorum of `meta`, the act keeps at least half of its time.
    let wait = CATALOG_CONFIRM_WAIT.min(left / 4);
    let confirm = |until: Instant| async move {
        let version = node.mirrors().confirmed_catalog(until).await.ok()?.version;
        wait_for(node, until, |catalog| (catalog.version >= version).then_some(())).await
    };
    if node.seems_led(RaftGroupId::META) && confirm(Instant::now() + wait).await.is_some() {
        return Ok(());
    }
    // A connected peer may only be busy, and without its answer an outdated catalog would count.
    match node.lacks_catalog_changes(left / 4).await {
        true => confirm(deadline - left / 4).await.ok_or_else(outdated_catalog),
        false => Ok(()),
    }
}

/// Finds a topic by name, without creating it.
///
/// # Errors
/// [`Fault::IllegalTopic`], or [`Rejection::TopicNotFound`].
pub async fn known_topic(node: &Node, name: &str, deadline: Instant) -> Result<Topic, Fault> {
    if let Some(topic) = node.catalog().topics.get(name) {
        return Ok(topic.clone());
    }
    check::name::topic(name)?;
    let found = catch_up(node, deadline, |catalog| catalog.topics.get(name).cloned()).await;
    found.ok_or_else(|| Rejection::TopicNotFound { name: name.to_owned() }.into())
}

/// Finds a consumer group by name, or creates it. `fifo`: a new group delivers in order.
///
/// # Errors
/// [`Fault::IllegalGroup`], [`Rejection::ConsumerNotFound`], or the cluster's error when it creates one.
pub async fn consumer(
    broker: &Broker,
    caller: &Caller,
    name: &str,
    fifo: bool,
    deadline: Instant,
) -> Result<ConsumerGroup, Fault> {
    if let Some(consumer) = broker.node.catalog().consumers.get(name) {
        return Ok(consumer.clone());
    }
    check::name::group(name)?;
    if may_create_group(broker, caller, name) {
        let new = NewConsumerGroup {
            name: name.to_owned(),
            fifo,
            max_attempts: broker.options.default_max_attempts,
            start: broker.options.default_start,
            if_not_exists: true,
            settings: Default::default(),
        };
        let _room = broker.usage.reserve(caller.peer(), LimitedResource::Creates, 1)?;
        return Ok(broker.node.topics().create_group(new, deadline).await?);
    }
    known_consumer(&broker.node, name, deadline).await
}

/// Finds the consumer group that waits for a topic which does not exist yet. A missing group is created after the topic,
/// because a FIFO topic needs a FIFO group. Only a group that starts with the newest message must exist before the first
/// message. `fifo`: such a group delivers in order.
///
/// # Errors
/// As [`consumer`].
pub async fn waiting_consumer(
    broker: &Broker,
    caller: &Caller,
    name: &str,
    fifo: bool,
    deadline: Instant,
) -> Result<Option<ConsumerGroup>, Fault> {
    if let Some(consumer) = broker.node.catalog().consumers.get(name) {
        return Ok(Some(consumer.clone()));
    }
    check::name::group(name)?;
    match may_create_group(broker, caller, name) && broker.options.default_start == StartFrom::First {
        true => Ok(None),
        false => consumer(broker, caller, name, fifo, deadline).await.map(Some),
    }
}

/// As [`consumer`], but creates nothing. `None` for a missing consumer group that the caller's first receive would create.
///
/// # Errors
/// [`Fault::IllegalGroup`], or [`Rejection::ConsumerNotFound`].
pub async fn consumer_if_created(
    broker: &Broker,
    caller: &Caller,
    name: &str,
    deadline: Instant,
) -> Result<Option<ConsumerGroup>, Fault> {
    match known_consumer(&broker.node, name, deadline).await {
        Err(_) if check::name::group(name).is_ok() && may_create_group(broker, caller, name) => Ok(None),
        found => found.map(Some),
    }
}

fn may_create_group(broker: &Broker, caller: &Caller, name: &str) -> bool {
    broker.options.auto_create_groups && broker.access.may(caller, Action::Create, Target::group(name))
}

/// Finds a consumer group by name, without creating it.
///
/// # Errors
/// [`Rejection::ConsumerNotFound`].
pub async fn known_consumer(node: &Node, name: &str, deadline: Instant) -> Result<ConsumerGroup, Fault> {
    if let Some(consumer) = node.catalog().consumers.get(name) {
        return Ok(consumer.clone());
    }
    check::name::group(name)?;
    let found = catch_up(node, deadline, |catalog| catalog.consumers.get(name).cloned()).await;
    found.ok_or_else(|| Rejection::ConsumerNotFound { name: name.to_owned() }.into())
}

/// The dead-letter queue of a consumer group in each of these broker groups, in the same order.
///
/// # Errors
/// [`Rejection::TopicNotFound`] when a broker group has no such queue.
pub async fn dead_letter_queues(
    node: &Node,
    consumer: &ConsumerGroup,
    groups: &[RaftGroupId],
    deadline: Instant,
) -> Result<Vec<QueueKey>, Fault> {
    let name = format!("{DEAD_LETTERS}{}", consumer.name);
    let find = |catalog: &Catalog| {
        let topic = match catalog.topics.get(&name).filter(|topic| topic.id == consumer.dead_letters) {
            Some(topic) => topic,
            None => catalog.topic_by_id(consumer.dead_letters)?,
        };
        groups.iter().map(|group| topic.queues_of(*group).next()).collect()
    };
    if let Some(queues) = find(&node.catalog()) {
        return Ok(queues);
    }
    let found = catch_up(node, deadline, find).await;
    found.ok_or_else(|| Rejection::TopicNotFound { name: name.clone() }.into())
}

/// Waits a short while for changes of the catalog: another node may have created the object a moment ago.
async fn catch_up<T>(node: &Node, deadline: Instant, find: impl Fn(&Catalog) -> Option<T>) -> Option<T> {
    wait_for(node, deadline.min(Instant::now() + CATALOG_CATCH_UP), find).await
}

async fn wait_for<T>(node: &Node, until: Instant, find: impl Fn(&Catalog) -> Option<T>) -> Option<T> {
    let mut changes = node.catalog_changes();
    loop {
        let catalog: Arc<Catalog> = node.catalog();
        if let Some(found) = find(&catalog) {
            return Some(found);
        }
        match timeout_at(until, changes.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => return None,
        }
    }
}

/// Whether a consumer subscribes to a FIFO topic. A missing topic counts with the default type. The client's settings and its new
/// consumer group both follow from this, so that they agree on the order.
pub fn reads_fifo_topic(broker: &Broker, role: &ClientRole) -> bool {
    let catalog = broker.node.catalog();
    role.filters.keys().any(|name| {
        catalog.topics.get(name).map_or(broker.options.default_topic_type, |topic| topic.kind)
            == TopicType::Fifo
    })
}

/// Whether a consumer group without order reads a FIFO topic.
pub fn lacks_order(consumer: &ConsumerGroup, topic: &Topic) -> bool {
    topic.kind == TopicType::Fifo && !consumer.fifo
}
