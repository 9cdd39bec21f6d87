//! The messages that the first read of a topic's first subscriber skips. They stay kept: see [`keeping::skipped`].

use machine::catalog::{Catalog, ConsumerGroup, StartFrom, Topic};
use machine::command::OffsetTarget;
use machine::request::{QueueState, RequestError};
use machine::rules::acts::{Ending, Part};
use machine::rules::keeping::{self, Reader, SkipNote};
use raft::limits::READ_NOTE_WAIT;
use tokio::time::Instant;

use super::{Counter, end_of_count};
use crate::limits::YOUNG_QUEUE_MESSAGES;
use crate::{Broker, Fault};

/// Messages of a topic that wait for an operator's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// The consumer group that has skipped them.
    pub group: String,
    /// Their topic.
    pub topic: String,
    /// Their number.
    pub messages: u64,
}

/// Whether a consumer of RocketMQ 4 without an offset begins at the first message of a queue.
pub fn is_young(state: &QueueState) -> bool {
    state.first == 0 && state.end <= YOUNG_QUEUE_MESSAGES
}

/// Notes whether a read skips kept messages. Call it before the read, if [`keeping::needs_skip_note`].
///
/// `from_zero`: a consumer of RocketMQ 4 pulls from offset 0. If all queues are young, such a consumer begins there in every
/// queue, whatever the start of its consumer group. So it skips nothing, and its cursors keep the older messages until it commits them.
///
/// # Errors
/// If it may skip some, and `meta` had no leader until the deadline.
pub async fn note_skip(
    broker: &Broker,
    group: &ConsumerGroup,
    topic: &Topic,
    from_zero: bool,
    deadline: Instant,
) -> Result<(), RequestError> {
    let (catalog, offsets, topics) = (broker.node.catalog(), broker.node.offsets(), [topic]);
    let counter = Counter { broker, catalog: &catalog, deadline: end_of_count(deadline) };
    // This needs no leader, so a consumer that has read before does not wait for an election.
    let places = offsets.local_cursors(topic, Some(group.id), counter.deadline).await;
    // In a copy the cursors cannot keep the messages, because the mirror deletes those without progress.
    let is_copy = catalog.mirror_of(topic).is_some();
    let reads_all =
        from_zero && !is_copy && places.as_ref().is_ok_and(|all| all.iter().all(|it| is_young(&it.state)));
    // If one of these queries fails, the read counts as skipping, so that the messages stay.
    let skips = !places.is_ok_and(|places| places.iter().any(|place| place.begun))
        && !offsets.subscriptions_to(&topics, counter.deadline).await.is_ok_and(|all| !all.is_empty())
        && counter.count(&before(topic, vec![(group.id, catalog.first_start_of(group, topic))])).await
            != Ok(0);
    // A mirror can delete the cursor of a read that gets nothing. The next read is then a first one, with more messages before it.
    if !skips && is_copy {
        return Ok(());
    }
    // An optional note must leave time for the request that follows it.
    let until = if skips { deadline } else { end_of_count(deadline).min(Instant::now() + READ_NOTE_WAIT) };
    match offsets.note_skip((group.id, topic.id, SkipNote::Read(skips)), until).await {
        Err(error) if skips => Err(error),
        // The note keeps the messages until every queue has its cursor.
        Ok(()) if skips && reads_all => {
            offsets.subscribe(group, topic, Some(StartFrom::First), deadline).await?;
            if keeping::needs_subscription_note(&catalog, group, topic, 0) {
                offsets.note_subscription((group.id, topic.id), Some(0), deadline).await?;
            }
            offsets.note_skip((group.id, topic.id, SkipNote::Decided), deadline).await
        }
        // After a failure the next read tries again.
        _ => Ok(()),
    }
}

/// The topics that keep skipped messages. Mostly the catalog has none, and no broker group is asked.
///
/// # Errors
/// If a broker group does not answer.
pub async fn skipped(broker: &Broker, deadline: Instant) -> Result<Vec<Skipped>, Fault> {
    let (catalog, mut found) = (broker.node.catalog(), Vec::new());
    if !catalog.consumers.values().any(|group| group.skips.values().any(|is_kept| *is_kept)) {
        return Ok(found);
    }
    let counter = Counter { broker, catalog: &catalog, deadline: end_of_count(deadline) };
    let subscriptions = counter.facts().await?.subscriptions;
    for (topic, (group, readers)) in keeping::skipped(&catalog, &subscriptions) {
        let Some((topic, group)) = catalog.topic_by_id(topic).zip(counter.group(group)) else { continue };
        let messages = counter.count(&before(topic, readers)).await?;
        if messages > 0 {
            found.push(Skipped { group: group.name.clone(), topic: topic.name.clone(), messages });
        }
    }
    Ok(found)
}

/// Whether a topic has messages before the start of a reader, or a broker group does not answer.
pub async fn may_skip(
    broker: &Broker,
    catalog: &Catalog,
    topic: &Topic,
    reader: Reader,
    deadline: Instant,
) -> bool {
    let counter = Counter { broker, catalog, deadline: end_of_count(deadline) };
    counter.count(&before(topic, vec![reader])).await != Ok(0)
}

fn before(topic: &Topic, readers: Vec<Reader>) -> Ending {
    let part = Part::BeforeStarts { readers, queue: None, to: OffsetTarget::Start(StartFrom::Last) };
    Ending { topic: topic.clone(), part }
}
