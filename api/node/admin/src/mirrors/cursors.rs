//! Tells the mirrors of other clusters the progress of consumer groups.
//!
//! No cursor may reach a copy before every fact that keeps the messages below it. So an answer with a cursor also has the note and the
//! start that belong to it, even if other queues of the request cannot be read.

use std::collections::{BTreeMap, BTreeSet};

use broker::{Administrator, Caller, Fault};
use futures::future::join_all;
use machine::access::{Action, Target};
use machine::catalog::{ConsumerGroup, StartFrom, Topic};
use machine::features::FeatureLevel;
use machine::mirrors::matches;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::query::CursorPlace;
use machine::rules::keeping::is_noted;
use proto::admin::{ReadCursorsRequest, ReadCursorsResponse, SourceCursor, SourceSkip};
use raft::limits::MIRROR_UNACKED_AT_ONCE;
use tokio::time::Instant;

use crate::limits::SOURCE_ELECTION_WAIT_MAX;
use crate::mirrors::bounds::{check_cursors, check_patterns, check_queues};
use crate::mirrors::keeping::{self, Skips};
use crate::mirrors::source::{by_group, id, resolve};

/// The consumer groups and the topics of a request that the caller may read.
pub(super) struct Selected<'c> {
    pub consumers: BTreeMap<ConsumerGroupId, &'c ConsumerGroup>,
    pub topics: BTreeMap<TopicId, &'c Topic>,
}

pub(crate) async fn cursors(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ReadCursorsRequest,
    deadline: Instant,
) -> Result<ReadCursorsResponse, Fault> {
    check_patterns(&request.groups)?;
    check_queues(&request.topics)?;
    let id = id(broker, deadline).await?;
    let catalog = broker.node.catalog();
    let consumers = catalog.consumers.values().filter(|group| {
        matches(&request.groups, &group.name)
            && broker.access.may(caller, Action::Get, Target::group(&group.name))
    });
    let consumers = consumers.map(|group| (group.id, group)).collect();
    let (resolved, mut wanted) = resolve(broker, caller, &catalog, &request.topics);
    // Each queue adds the cursors of all consumer groups to the answer, and its leader waits while it lists them.
    let mut seen = BTreeSet::new();
    wanted.retain(|it| seen.insert(it.queue));
    let topics = wanted.iter().map(|it| (it.queue.topic, &catalog.topics[&request.topics[it.place.0].topic]));
    let selected = Selected { consumers, topics: topics.collect() };
    check_cursors(wanted.len(), selected.consumers.len())?;
    let ids: Vec<_> = selected.consumers.keys().copied().collect();
    let groups = by_group(&wanted);
    let soon = deadline.min(Instant::now() + SOURCE_ELECTION_WAIT_MAX);
    let asked = groups.values().map(|queues| broker.node.mirrors().cursors(queues, &ids, soon));
    // Cursors in a broker group without a leader follow later, and do not hold up the others.
    let mut found = join_all(asked.collect::<Vec<_>>()).await;
    for ((group, queues), answer) in groups.iter().zip(&mut found) {
        if let Ok(places) = answer {
            let queues: Vec<QueueKey> = queues.iter().map(|(_, queue)| *queue).collect();
            Box::pin(selected.add_noted(broker, places, (*group, &queues), deadline)).await?;
        }
    }
    let complete = found.iter().all(Result::is_ok) && resolved.iter().all(|topic| topic.refusal.is_empty());
    let is_whole = |places: &Vec<CursorPlace>| {
        places.iter().map(CursorPlace::listed).sum::<usize>() < MIRROR_UNACKED_AT_ONCE
    };
    let whole = catalog.feature_level >= FeatureLevel::WHOLE_CURSORS && found.iter().flatten().all(is_whole);
    let subscribed = found.iter().flatten().flatten().map(|it| (it.consumer, it.queue.topic)).collect();
    let skips = Box::pin(keeping::skips(broker, &catalog, &selected, &subscribed, deadline)).await?;
    let starts_of: BTreeSet<&String> = request.starts_of.iter().collect();
    let (mut starts, mut lapsed) = (Vec::new(), Vec::new());
    for ((group, queues), answer) in groups.iter().zip(&found) {
        if answer.is_ok() {
            let queues: Vec<QueueKey> = queues.iter().map(|(_, queue)| *queue).collect();
            let asked = selected.starts(broker, &starts_of, &skips, (*group, &queues), deadline);
            starts.append(&mut asked.await?);
            // It comes last, so that it includes every expired message that a cursor or a start has passed.
            if catalog.feature_level >= FeatureLevel::KEY_LIVES {
                lapsed.append(&mut selected.lapsed(broker, (*group, &queues), deadline).await?);
            }
        }
    }
    let cursors = found.into_iter().flatten().flatten().filter_map(|place| selected.cursor(place));
    let skip = |(consumer, topic): &(ConsumerGroupId, TopicId)| SourceSkip {
        group: selected.consumers[consumer].name.clone(),
        topic: selected.topics[topic].name.clone(),
    };
    Ok(ReadCursorsResponse {
        cursors: cursors.collect(),
        starts,
        lapsed,
        skips: skips.keys().map(skip).collect(),
        groups: selected.consumers.values().map(|group| group.name.clone()).collect(),
        complete,
        whole,
        cluster_id: id.to_string(),
    })
}

impl Selected<'_> {
    /// Adds a cursor at the start of each noted subscription, in those of these queues where it has none. A copy knows a subscription
    /// only by its cursors, and those may be lost here.
    async fn add_noted(
        &self,
        broker: &Administrator<'_>,
        places: &mut Vec<CursorPlace>,
        (group, queues): (RaftGroupId, &[QueueKey]),
        deadline: Instant,
    ) -> Result<(), Fault> {
        let catalog = broker.node.catalog();
        let begun: BTreeSet<_> = places.iter().map(|it| (it.consumer, it.queue)).collect();
        for consumer in self.consumers.values() {
            let missing = by_start(queues, |queue| {
                let topic = self.topics[&queue.topic];
                let lacks_cursor = is_noted(consumer, topic) && !begun.contains(&(consumer.id, queue));
                lacks_cursor.then(|| catalog.start_of(consumer, topic))
            });
            for (start, queues) in missing {
                let offsets = broker
                    .node
                    .mirrors()
                    .starts((consumer.id, start), group, queues.clone(), deadline)
                    .await?;
                places.extend(queues.into_iter().zip(offsets).map(|(queue, next)| CursorPlace {
                    consumer: consumer.id,
                    queue,
                    next,
                    unacked: Vec::new(),
                    retried: Vec::new(),
                }));
            }
        }
        Ok(())
    }

    /// The starts in these queues of a broker group: of the consumer groups in `asked`, and of all skips. A consumer group that was
    /// created again has skipped other messages than the mirror knows.
    async fn starts(
        &self,
        broker: &Administrator<'_>,
        asked: &BTreeSet<&String>,
        skips: &Skips,
        (group, queues): (RaftGroupId, &[QueueKey]),
        deadline: Instant,
    ) -> Result<Vec<SourceCursor>, Fault> {
        let (catalog, now_ms, mut starts) = (broker.node.catalog(), raft::clock::now_ms(), Vec::new());
        for consumer in self.consumers.values() {
            let is_asked = asked.contains(&consumer.name);
            let sorted = by_start(queues, |queue| {
                let own = is_asked.then(|| catalog.first_start_of(consumer, self.topics[&queue.topic]));
                // A start in the future has no offset yet.
                let is_future = |start: &StartFrom| *start == consumer.start && start.is_after(now_ms);
                skips.get(&(consumer.id, queue.topic)).copied().or(own).filter(|start| !is_future(start))
            });
            for (start, queues) in sorted {
                let offsets = broker
                    .node
                    .mirrors()
                    .starts((consumer.id, start), group, queues.clone(), deadline)
                    .await?;
                starts.extend(queues.iter().zip(offsets).map(|(queue, next_offset)| SourceCursor {
                    group: consumer.name.clone(),
                    topic: self.topics[&queue.topic].name.clone(),
                    queue: queue.number,
                    next_offset,
                    ..SourceCursor::default()
                }));
            }
        }
        Ok(starts)
    }

    /// The ends of the expired and deleted messages in these queues of a broker group.
    async fn lapsed(
        &self,
        broker: &Administrator<'_>,
        (group, queues): (RaftGroupId, &[QueueKey]),
        deadline: Instant,
    ) -> Result<Vec<SourceCursor>, Fault> {
        let queues: Vec<_> = queues.iter().map(|queue| (*queue, self.topics[&queue.topic])).collect();
        let offsets = broker.node.mirrors().lapsed(group, &queues, deadline).await?;
        let found = queues.iter().zip(offsets).filter(|(_, offset)| *offset != 0);
        let cursor = |((queue, topic), next_offset): (&(QueueKey, &Topic), u64)| SourceCursor {
            topic: topic.name.clone(),
            queue: queue.number,
            next_offset,
            ..SourceCursor::default()
        };
        Ok(found.map(cursor).collect())
    }

    fn cursor(&self, place: CursorPlace) -> Option<SourceCursor> {
        Some(SourceCursor {
            group: self.consumers.get(&place.consumer)?.name.clone(),
            topic: self.topics.get(&place.queue.topic)?.name.clone(),
            queue: place.queue.number,
            next_offset: place.next,
            unacked: place.unacked,
            retried: place.retried,
        })
    }
}

/// Sorts queues by the start that a copy needs in them, and leaves out those that need none.
fn by_start(
    queues: &[QueueKey],
    start_of: impl Fn(QueueKey) -> Option<StartFrom>,
) -> Vec<(StartFrom, Vec<QueueKey>)> {
    let mut found: Vec<(StartFrom, Vec<QueueKey>)> = Vec::new();
    for queue in queues {
        let Some(start) = start_of(*queue) else { continue };
        match found.iter_mut().find(|(other, _)| *other == start) {
            Some((_, same)) => same.push(*queue),
            None => found.push((start, vec![*queue])),
        }
    }
    found
}
