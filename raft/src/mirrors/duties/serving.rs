//! Reads this cluster for the promotions of other clusters. Each call fails if its Raft group has no leader until the deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use machine::catalog::{Catalog, StartFrom, Topic};
use machine::features::FeatureLevel;
use machine::handover::{DeadLetterCount, DelayedPage, HandoverQuery, NO_CONSUMER, QueueOwed};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId};
use machine::query::Query;
use machine::rules::keeping;
use tokio::time::Instant;

use super::Mirrors;
use crate::clock;
use crate::limits::MIRROR_CURSOR_QUEUES;
use crate::requests::expected::Expected;
use crate::routing::Reply;

impl<'a> Mirrors<'a> {
    /// The catalog with every change that was answered before this call.
    pub fn confirmed_catalog(self, deadline: Instant) -> Reply<'a, Arc<Catalog>> {
        Box::pin(async move { Ok(self.requests.confirmed_catalog(deadline).await?.catalog) })
    }

    /// The retention of topics without their own, in milliseconds.
    pub(super) fn default_retention_ms(self) -> u64 {
        self.duties.tuning.retention.keep.as_millis() as u64
    }

    /// See [`HandoverQuery::Owed`].
    pub fn owed(
        self,
        group: RaftGroupId,
        queues: Vec<QueueKey>,
        deadline: Instant,
    ) -> Reply<'a, Vec<QueueOwed>> {
        self.ask_each(group, queues, HandoverQuery::Owed, deadline)
    }

    /// See [`HandoverQuery::DeadLetters`].
    pub fn dead_letters(
        self,
        group: RaftGroupId,
        queues: Vec<QueueKey>,
        deadline: Instant,
    ) -> Reply<'a, Vec<DeadLetterCount>> {
        self.ask_each(group, queues, HandoverQuery::DeadLetters, deadline)
    }

    /// See [`HandoverQuery::Starts`].
    pub fn starts(
        self,
        (id, start): (ConsumerGroupId, StartFrom),
        group: RaftGroupId,
        queues: Vec<QueueKey>,
        deadline: Instant,
    ) -> Reply<'a, Vec<u64>> {
        self.ask_each(group, queues, move |queues| HandoverQuery::Starts(id, start, queues), deadline)
    }

    /// Those of the consumer groups that subscribe to one of the topics. `None`: to any topic. No subscription is listed, and a
    /// broker group is asked only about the consumer groups that are not found yet.
    pub fn subscribers(
        self,
        catalog: &'a Catalog,
        topics: Option<&'a [&'a Topic]>,
        mut consumers: Vec<ConsumerGroupId>,
        deadline: Instant,
    ) -> Reply<'a, BTreeSet<ConsumerGroupId>> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::LASTING_KEEPING)?;
            // A subscription whose cursors are lost still has its note.
            let wanted: Option<BTreeSet<_>> = topics.map(|all| all.iter().map(|it| it.id).collect());
            let noted =
                keeping::noted(catalog, None, |it| wanted.as_ref().is_none_or(|ids| ids.contains(&it.id)));
            let noted: BTreeSet<_> = noted.into_iter().map(|(id, _)| id).collect();
            let mut found: BTreeSet<_> = consumers.iter().copied().filter(|id| noted.contains(id)).collect();
            consumers.retain(|id| !found.contains(id));
            for group in &catalog.groups {
                let ids: Option<BTreeSet<_>> = topics
                    .map(|all| all.iter().filter(|it| it.queues.contains(group)).map(|it| it.id).collect());
                if ids.as_ref().is_some_and(BTreeSet::is_empty) {
                    continue;
                }
                let query = move |consumers| HandoverQuery::Subscribes(ids.clone(), consumers);
                let answers: Vec<u64> = self.ask_each(*group, consumers.clone(), query, deadline).await?;
                found.extend(consumers.iter().zip(answers).filter(|(_, it)| *it > 0).map(|(id, _)| *id));
                consumers.retain(|id| !found.contains(id));
            }
            Ok(found)
        })
    }

    /// The first message within its retention and time to live, for each queue of these topics in a broker group. A queue can begin
    /// earlier, because retention deletes from time to time.
    pub fn unexpired(
        self,
        group: RaftGroupId,
        topics: Vec<&'a Topic>,
        deadline: Instant,
    ) -> Reply<'a, BTreeMap<QueueKey, u64>> {
        Box::pin(async move {
            let mut by_life: BTreeMap<u64, Vec<QueueKey>> = BTreeMap::new();
            for topic in topics {
                let settings = &topic.settings;
                let default_ms = if settings.is_compacted() { u64::MAX } else { self.default_retention_ms() };
                let kept_ms = match settings.keeps_unacknowledged() {
                    true => u64::MAX,
                    false => settings.retention_ms.unwrap_or(default_ms),
                };
                let life_ms = kept_ms.min(settings.ttl_ms.filter(|ms| *ms > 0).unwrap_or(u64::MAX));
                by_life.entry(life_ms).or_default().extend(topic.queues_of(group));
            }
            let mut all = BTreeMap::new();
            for (life_ms, queues) in by_life {
                let start = StartFrom::Time(clock::now_ms().saturating_sub(life_ms));
                let query = move |queues| HandoverQuery::Starts(NO_CONSUMER, start, queues);
                let offsets: Vec<u64> = self.ask_each(group, queues.clone(), query, deadline).await?;
                all.extend(queues.into_iter().zip(offsets));
            }
            Ok(all)
        })
    }

    /// See [`HandoverQuery::Delayed`]. Also returns the records.
    pub fn delayed(
        self,
        queue: (RaftGroupId, QueueKey),
        last: (u64, u64),
        deadline: Instant,
    ) -> Reply<'a, (DelayedPage, Vec<Bytes>)> {
        Box::pin(self.requests.delayed(queue, last, deadline))
    }

    /// Asks a broker group about many things, with queries of a bounded size.
    pub(super) fn ask_each<S: Clone + Send + Sync + 'a, T: Send + 'a>(
        self,
        group: RaftGroupId,
        subjects: Vec<S>,
        query: impl Fn(Vec<S>) -> HandoverQuery + Send + 'a,
        deadline: Instant,
    ) -> Reply<'a, Vec<T>>
    where
        Vec<T>: Expected,
    {
        Box::pin(async move {
            let mut all = Vec::new();
            for some in subjects.chunks(MIRROR_CURSOR_QUEUES) {
                let query = Query::Handover(query(some.to_vec()));
                all.extend(self.requests.ask::<Vec<T>>(group, query, deadline).await?);
            }
            Ok(all)
        })
    }
}
