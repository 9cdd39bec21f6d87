//! The first read of a consumer group is an act, too, and no client can be asked. It tells the other topics that the group is not meant
//! for them, so they delete what all their subscribers have acknowledged. `skipped.rs` keeps the messages before its start.

use machine::catalog::{ConsumerGroup, Topic};
use machine::request::RequestError;
use machine::rules::acts::{Act, Ending, Part, SubscriptionChange};
use machine::rules::keeping::{self, Need};
use machine::rules::names;
use raft::limits::READ_NOTE_WAIT;
use tokio::time::{Instant, timeout_at};

use super::{Counter, end_of_count, log, name, note_skip};
use crate::{Broker, Fault};

/// Must precede each command of a client that can begin a subscription. The first cursor in any queue ends the keeping of the messages
/// before the consumer group's start, in every queue. So does the note of the subscription, which therefore follows that of the skip.
///
/// `is_first`: this node knows no earlier request of a client that could subscribe. `from_zero`: see [`note_skip`].
///
/// # Errors
/// If `meta` had no leader until the deadline for a note that the subscription needs.
pub async fn before_subscription(
    broker: &Broker,
    (group, topic): (&ConsumerGroup, &Topic),
    is_first: bool,
    from_zero: bool,
    deadline: Instant,
) -> Result<(), RequestError> {
    if is_first {
        Box::pin(before_first_read(broker, group, Some(topic), deadline)).await;
    }
    if keeping::needs_skip_note(&broker.node.catalog(), group, topic) {
        Box::pin(note_skip(broker, group, topic, from_zero, deadline)).await?;
    }
    if let Some(start_ms) = unnoted_start_ms(broker, group, topic) {
        Box::pin(note_subscription(broker, group, topic, start_ms, deadline)).await?;
    }
    Ok(())
}

/// The start that [`before_subscription`] would note in the catalog. `None` if no note is needed.
pub fn unnoted_start_ms(broker: &Broker, group: &ConsumerGroup, topic: &Topic) -> Option<u64> {
    let catalog = broker.node.catalog();
    let start_ms = keeping::start_ms(group, catalog.first_start_of(group, topic), raft::clock::now_ms());
    keeping::needs_subscription_note(&catalog, group, topic, start_ms).then_some(start_ms)
}

/// A new subscription needs its note. An existing one must not stop while `meta` has no leader, so its next read tries again.
async fn note_subscription(
    broker: &Broker,
    group: &ConsumerGroup,
    topic: &Topic,
    start_ms: u64,
    deadline: Instant,
) -> Result<(), RequestError> {
    let offsets = broker.node.offsets();
    let places = offsets.local_cursors(topic, Some(group.id), end_of_count(deadline)).await;
    let exists = places.is_ok_and(|places| places.iter().any(|place| place.begun));
    let until = if exists { end_of_count(deadline).min(Instant::now() + READ_NOTE_WAIT) } else { deadline };
    match offsets.note_subscription((group.id, topic.id), Some(start_ms), until).await {
        Err(error) if !exists => Err(error),
        _ => Ok(()),
    }
}

/// Logs the messages that a read ends, if it is the consumer group's first one in `topic`. A broadcast consumer names no topic.
pub async fn before_first_read(
    broker: &Broker,
    group: &ConsumerGroup,
    topic: Option<&Topic>,
    deadline: Instant,
) {
    let catalog = broker.node.catalog();
    // Every consumer of RocketMQ 4 pulls its retries, and that says nothing about its topics.
    let is_own = topic.is_some_and(|topic| names::owner(&topic.name) == Some(group.name.as_str()));
    if is_own || group.is_in_use() || !keeping::applies(&catalog) {
        return;
    }
    let (act, words) = match topic {
        Some(Topic { name: topic, .. }) => (
            Act::Subscription { group: &group.name, topic, change: SubscriptionChange::Create(None) },
            format!("first read of {} in {topic}", group.name),
        ),
        None => (Act::Look(&group.name), name(Act::Look(&group.name))),
    };
    let counter = Counter { broker, catalog: &catalog, deadline: end_of_count(deadline) };
    let counting = async {
        let offsets = broker.node.offsets();
        // This needs no leader, so a consumer that only comes from another node does not wait for an election.
        if let Some(topic) = topic
            && offsets.local_cursors(topic, Some(group.id), counter.deadline).await?.iter().any(|it| it.begun)
        {
            return Ok(Vec::new());
        }
        let (own, retries) = (topic.map(|it| it.id), group.retries_in(&catalog).map(|it| it.id));
        let read = offsets.topics_read(group.id, counter.deadline).await?;
        if read.into_iter().any(|id| Some(id) != own && Some(id) != retries) {
            return Ok(Vec::new());
        }
        let mut facts = counter.facts().await?;
        // Another poll of the same client may have subscribed since.
        facts.subscriptions.retain(|(reader, id)| (*reader, Some(*id)) != (group.id, own));
        let endings = facts.perform(act);
        let left = keeping::needs(&facts.catalog, Some(&facts.subscriptions));
        let mut counted = Vec::new();
        for ending in endings.into_iter().filter(|ending| !matches!(ending.part, Part::Skipped { .. })) {
            let messages = released(&counter, &ending, left.get(&ending.topic.id)).await?;
            counted.extend((messages > 0).then_some((ending, messages)));
        }
        Ok::<_, Fault>(counted)
    };
    log(words, timeout_at(counter.deadline, counting).await.ok().and_then(Result::ok));
}

/// The number of messages in an ending that no other consumer group keeps. Otherwise each new consumer group would seem to end the
/// backlog of every topic. `left`: the need of the topic after the read.
async fn released(counter: &Counter<'_>, ending: &Ending, left: Option<&Need>) -> Result<u64, Fault> {
    let (Part::OfReader(reader), Some(Need::Unacknowledged(others))) = (&ending.part, left) else {
        return counter.count(ending).await;
    };
    let mut readers: Vec<_> = others.iter().map(|(id, _)| *id).collect();
    readers.push(*reader);
    // In this order, a message that arrives in between cannot count.
    let before = counter.unacknowledged(&ending.topic, &readers).await?;
    readers.pop();
    Ok(before.saturating_sub(counter.unacknowledged(&ending.topic, &readers).await?))
}
