//! Clears consumer groups that wait for a spread of a topic. The leader of a broker group asks whether they have
//! acknowledged all messages from before the spread, in whichever broker group, and then writes the clearance into
//! its own log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use machine::catalog::{Catalog, Topic, distinct};
use machine::command;
use machine::names::{ConsumerGroupId, RaftGroupId, TopicId};
use machine::query::{Query, UnackedCount};
use machine::request::RequestError;
use tokio::time::Instant;

use crate::clock;
use crate::duties::Duties;
use crate::group::Group;
use crate::latest::TakeLatest;
use crate::limits::CLEARINGS_AT_ONCE;

/// How often the leader looks for waiting consumer groups.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The pause between two queries for one consumer group is an eighth of the time that it has waited, but at most this long.
const ASK_EVERY_MAX: Duration = Duration::from_secs(5);
/// Timeout of a query or a proposed command.
const WAIT_MAX: Duration = Duration::from_secs(2);

type Waiting = (TopicId, ConsumerGroupId, u32);

/// The times of the first and of the next query for each consumer group.
#[derive(Default)]
struct Asked(BTreeMap<Waiting, (Instant, Instant)>);

impl Asked {
    /// Chooses the consumer groups for the next queries, and forgets those that do not wait. The most overdue come first, so each
    /// gets its turn.
    fn choose<T>(&mut self, waiting: &BTreeMap<Waiting, T>, now: Instant) -> Vec<Waiting> {
        self.0.retain(|before, _| waiting.contains_key(before));
        let mut all: Vec<Waiting> = waiting.keys().copied().collect();
        all.sort_by_cached_key(|it| self.0.get(it).map(|(_, next)| *next));
        all.into_iter().filter(|it| self.is_due(*it, now)).take(CLEARINGS_AT_ONCE).collect()
    }

    fn is_due(&mut self, waiting: Waiting, now: Instant) -> bool {
        let (since, next) = *self.0.entry(waiting).or_insert((now, now));
        if now < next {
            return false;
        }
        let pause = (now.duration_since(since) / 8).clamp(LOOK_EVERY, ASK_EVERY_MAX);
        self.0.insert(waiting, (since, now + pause));
        true
    }
}

/// The relevant part of a catalog.
#[derive(Default)]
struct Known {
    version: u64,
    /// The topics that were spread and have queues in the broker group.
    topics: Vec<Topic>,
    /// The FIFO consumer groups.
    consumers: Vec<ConsumerGroupId>,
}

impl Known {
    fn of(catalog: &Catalog, group: RaftGroupId) -> Known {
        // A cancelled spread leaves fences in queues that message groups do not use, so all queues count.
        let has_steps = |topic: &&Topic| topic.mapping.generation > 0 && topic.queues.contains(&group);
        Known {
            version: catalog.version,
            topics: catalog.topics.values().filter(has_steps).cloned().collect(),
            consumers: catalog.consumers.values().filter(|it| it.fifo).map(|it| it.id).collect(),
        }
    }
}

/// Clears consumer groups while this node leads the broker group.
pub(crate) async fn keep_clearing(duties: Arc<Duties>, group: Group) {
    let mut ticks = duties.router.ticks(LOOK_EVERY);
    let (mut known, mut asked) = (Known::default(), Asked::default());
    let mut changes = duties.router.catalog.clone();
    while ticks.next().await {
        let catalog = changes.take_latest();
        if catalog.version != known.version {
            known = Known::of(&catalog, group.id);
        }
        if known.topics.is_empty() {
            // Only a change of the catalog can bring work.
            duties.router.unless_stopped(changes.changed()).await;
        }
        if known.topics.is_empty() || !group.serves(duties.router.id) {
            asked.0.clear();
            continue;
        }
        if duties.router.unless_stopped(look(&duties, &group, &known, &mut asked)).await.is_none() {
            return;
        }
    }
}

async fn look(duties: &Duties, group: &Group, known: &Known, asked: &mut Asked) {
    let mut waiting = BTreeMap::new();
    for topic in &known.topics {
        fence_if_missing(duties, group, topic).await;
        let replica = group.replica();
        let waits = |consumer: &ConsumerGroupId| {
            let queues = topic.queues_of(group.id);
            let generation = replica.broker().waits_for_clearance(topic.id, *consumer, queues)?;
            Some(((topic.id, *consumer, generation), topic))
        };
        waiting.extend(known.consumers.iter().filter_map(waits));
    }
    let due = asked.choose(&waiting, Instant::now()).into_iter();
    let cleared =
        due.map(|it @ (_, consumer, generation)| clear(duties, group, waiting[&it], consumer, generation));
    for error in futures::future::join_all(cleared).await.into_iter().filter_map(Result::err) {
        tracing::debug!(group = %group.id, %error, "consumer group not cleared yet");
    }
}

/// A broker group that was restored from a backup may lack the fences of a spread that `meta` has finished.
async fn fence_if_missing(duties: &Duties, group: &Group, topic: &Topic) {
    let generation = topic.mapping.generation;
    let has_message_groups = topic.ordered().contains(&group.id);
    if !has_message_groups || group.replica().broker().spread_generation(topic.id) >= generation {
        return;
    }
    let width = topic.ordered().len() as u32;
    let (from, to) = topic.mapping.step(generation).map_or((width, width), |step| (step.from, step.to));
    let fence = command::encode_fence_queues(topic.id, generation, from, to);
    if let Err(error) = duties.router.submit_done(group.id, fence, Instant::now() + WAIT_MAX).await {
        tracing::warn!(group = %group.id, topic = topic.name, %error, "queues not fenced for a spread yet");
    }
}

/// Clears a consumer group for a spread if it has acknowledged all messages from before it.
async fn clear(
    duties: &Duties,
    group: &Group,
    topic: &Topic,
    consumer: ConsumerGroupId,
    generation: u32,
) -> Result<(), RequestError> {
    let (asked_ms, deadline) = (clock::now_ms(), Instant::now() + WAIT_MAX);
    if generation > topic.mapping.generation {
        // The spread has not ended yet.
        return Ok(());
    }
    // A clearance also lifts the fences of all lower generations, even if its own spread was cancelled. So no finished
    // spread up to this generation may have unacked messages before its fences. The newest one covers the others.
    if let Some(step) = topic.mapping.steps.iter().rfind(|step| step.generation <= generation) {
        let sources = distinct(&topic.queues[..step.from as usize]).into_iter();
        let question =
            Query::Unsettled { topic: topic.id, generation: step.generation, consumers: vec![consumer] };
        let ask =
            |source| duties.requests.ask::<Option<Vec<UnackedCount>>>(source, question.clone(), deadline);
        for unacked in futures::future::join_all(sources.map(ask)).await {
            if !unacked?.is_some_and(|found| found.iter().all(|it| it.messages == 0)) {
                return Ok(());
            }
        }
    }
    let clear = command::encode_clear_spread(topic.id, consumer, generation, asked_ms);
    duties.router.submit_done(group.id, clear, deadline).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_queries_for_the_first_consumer_groups_do_not_keep_the_last_one_waiting() {
        let (mut asked, begun) = (Asked::default(), Instant::now());
        let of = |number: usize| (TopicId(1), ConsumerGroupId(number as u32), 1);
        let waiting: BTreeMap<Waiting, ()> = (0..=CLEARINGS_AT_ONCE).map(|number| (of(number), ())).collect();
        assert!(!asked.choose(&waiting, begun).contains(&of(CLEARINGS_AT_ONCE)));
        assert_eq!(asked.choose(&waiting, begun + WAIT_MAX)[0], of(CLEARINGS_AT_ONCE));
    }

    #[test]
    fn who_waits_long_is_asked_for_less_often() {
        let (mut asked, begun) = (Asked::default(), Instant::now());
        let waiting = (TopicId(1), ConsumerGroupId(2), 3);
        let due: Vec<u64> =
            (0..2000).filter(|tick| asked.is_due(waiting, begun + LOOK_EVERY * *tick as u32)).collect();
        assert_eq!(due[..9], [0, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert!(due.windows(2).any(|pair| pair[1] - pair[0] == 50), "the pause did not grow: {due:?}");
        assert!(due.windows(2).all(|pair| pair[1] - pair[0] <= 50), "the pause grew too long: {due:?}");
    }
}
