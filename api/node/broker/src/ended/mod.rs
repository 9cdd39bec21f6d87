//! Logs how many kept messages and open dead letters an act has ended. Programs and `mqadmin` confirm nothing, and most of their
//! answers have no place for a number.

mod count;
mod first_read;
mod skipped;

pub use count::Counter;
pub(crate) use first_read::{before_first_read, before_subscription, unnoted_start_ms};
use machine::catalog::{Catalog, ConsumerGroup, StartFrom, Topic};
use machine::names::QueueKey;
use machine::request::RequestError;
use machine::rules::acts::{Act, Ending, SubscriptionChange, can_end};
use machine::rules::{keeping, names};
use skipped::note_skip;
pub use skipped::{Skipped, is_young, may_skip, skipped};
use tokio::time::{Instant, timeout_at};

use crate::limits::ENDED_COUNT_WAIT_MAX;
use crate::{Administrator, Broker, Fault};

/// Runs `work`, which performs `act`. The messages are counted before, and the act does not depend on that count.
///
/// # Errors
/// Those of `work`, and if `meta` cannot note what stays kept.
pub async fn logged<T, E: From<RequestError>>(
    broker: &Administrator<'_>,
    act: Act<'_>,
    deadline: Instant,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let counted = Box::pin(count(broker, act, deadline)).await;
    let (catalog, offsets) = (broker.node.catalog(), broker.node.offsets());
    if let Some(topic) = act.takes_away(&catalog) {
        offsets.keep_failures(topic, end_of_count(deadline), deadline).await?;
    }
    // The operator has decided nothing about the other queues.
    if let Act::Subscription { group, topic, change: SubscriptionChange::Reset(Some(_), _) } = act
        && let Some((group, topic)) = catalog.consumers.get(group).zip(catalog.topics.get(topic))
        && keeping::needs_skip_note(&catalog, group, topic)
    {
        Box::pin(note_skip(broker, group, topic, false, deadline)).await?;
    }
    let now_ms = raft::clock::now_ms();
    let done = work.await?;
    // This note follows the work, because a refused act must create no subscription.
    if let Act::Subscription { group, topic, change } = act
        && let Some((group, topic)) = catalog.consumers.get(group).zip(catalog.topics.get(topic))
        && let Some(start_ms) = Box::pin(start_to_note(broker, group, topic, change, now_ms, deadline)).await
        && keeping::needs_subscription_note(&catalog, group, topic, start_ms)
    {
        // An earlier start holds for every queue without a cursor, and the reset of one queue must not move the others.
        let is_earlier = start_ms < catalog.start_of(group, topic).time_ms();
        if is_earlier && matches!(change, SubscriptionChange::Reset(Some(_), _)) {
            offsets.subscribe(group, topic, None, deadline).await?;
        }
        offsets.note_subscription((group.id, topic.id), Some(start_ms), deadline).await?;
    }
    if let Some(note) = act.skip_note(&catalog) {
        offsets.note_skip(note, deadline).await?;
    }
    log(name(act), counted);
    Ok(done)
}

/// The start to note for a changed subscription. In a promoted copy, a queue without a cursor can start at the copied offset instead
/// of a time. If that is beyond a named time, or may be, only a note of the first message keeps the messages between them.
async fn start_to_note(
    broker: &Administrator<'_>,
    group: &ConsumerGroup,
    topic: &Topic,
    change: SubscriptionChange,
    now_ms: u64,
    deadline: Instant,
) -> Option<u64> {
    let (catalog, from) = (broker.node.catalog(), change.start(group, topic.id)?);
    if let StartFrom::Time(time_ms) = from
        && from != catalog.first_start_of(group, topic)
        && keeping::needs_subscription_note(&catalog, group, topic, 0)
        && !matches!(is_before_copied_start(broker, group, topic, time_ms, deadline).await, Ok(false))
    {
        return Some(0);
    }
    Some(keeping::start_ms(group, from, now_ms))
}

async fn is_before_copied_start(
    broker: &Administrator<'_>,
    group: &ConsumerGroup,
    topic: &Topic,
    time_ms: u64,
    deadline: Instant,
) -> Result<bool, RequestError> {
    for (number, holder) in (0..).zip(&topic.queues) {
        // With this time, only a copied start gives an offset after the first one.
        let (reader, queue) = ((group.id, StartFrom::Time(0)), QueueKey { topic: topic.id, number });
        // This comes first: without a copied start, a trim can only raise the second answer.
        let starts = broker.node.mirrors().starts(reader, *holder, vec![queue], deadline).await?;
        let named = broker.node.offsets().offset_at(topic, number, time_ms, deadline).await?;
        if starts.iter().any(|start| *start > named) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `counted` is `None` if the numbers are unknown.
fn log(act: String, counted: Option<Vec<(Ending, u64)>>) {
    match counted {
        Some(endings) => {
            for (ending, messages) in endings {
                let (topic, kind) = (&ending.topic.name, ending.kind());
                tracing::warn!(act, topic, ?kind, messages, "an act has ended kept messages");
            }
        }
        None => tracing::warn!(act, "an act may have ended kept messages: a broker group did not count them"),
    }
}

/// The deadline of a count. Most of the time is left for the act, which may not need the broker group that is silent.
fn end_of_count(deadline: Instant) -> Instant {
    let now = Instant::now();
    now + ENDED_COUNT_WAIT_MAX.min(deadline.saturating_duration_since(now) / 4)
}

/// `None` if the number is unknown.
async fn count(broker: &Broker, act: Act<'_>, deadline: Instant) -> Option<Vec<(Ending, u64)>> {
    let catalog = broker.node.catalog();
    if is_harmless(&catalog, act) {
        return Some(Vec::new());
    }
    let deadline = end_of_count(deadline);
    let counter = Counter { broker, catalog: &catalog, deadline };
    let counting = async {
        let mut counted = Vec::new();
        for ending in counter.facts().await?.perform(act) {
            let messages = counter.count(&ending).await?;
            counted.extend((messages > 0).then_some((ending, messages)));
        }
        Ok::<_, Fault>(counted)
    };
    timeout_at(deadline, counting).await.ok()?.ok()
}

/// Saves the count, which reads the whole catalog.
fn is_harmless(catalog: &Catalog, act: Act<'_>) -> bool {
    match act {
        Act::UpdateTopic(name, change) => {
            !can_end(name, catalog.topics.get(name).map(|topic| &topic.settings), change)
        }
        Act::Subscription { .. } => !keeping::applies(catalog),
        Act::DeleteTopic(name) => names::owner(name).is_none() && !keeping::applies(catalog),
        _ => false,
    }
}

/// The words of the command line.
fn name(act: Act<'_>) -> String {
    use machine::rules::acts::SubscriptionChange::{Create, Delete, Reset};
    match act {
        Act::CreateTopic(topic, _) => format!("topic create {topic}"),
        Act::UpdateTopic(topic, _) => format!("topic update {topic}"),
        Act::PurgeTopic(topic) => format!("topic purge {topic}"),
        Act::DeleteTopic(topic) => format!("topic delete {topic}"),
        Act::CreateGroup(group, _) => format!("group create {group}"),
        Act::DeleteGroup(group) => format!("group delete {group}"),
        Act::Look(group) => format!("broadcast of {group}"),
        Act::Subscription { group, topic, change: Create(_) } => format!("group subscribe {group} {topic}"),
        Act::Subscription { group, topic, change: Reset(..) } => {
            format!("group reset-offset {group} {topic}")
        }
        Act::Subscription { group, topic, change: Delete } => {
            format!("group delete-subscription {group} {topic}")
        }
    }
}
