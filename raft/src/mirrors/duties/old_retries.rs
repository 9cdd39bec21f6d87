//! Warns of retries of RocketMQ 4 that have outlived an earlier topic with the name of a copy, as in a failback.
//!
//! The source can have them, too, or have finished them. They can also be the only ones left, so a promotion never deletes them.

use std::collections::BTreeMap;

use bytes::Bytes;
use machine::catalog::{ConsumerGroup, Topic};
use machine::features::FeatureLevel;
use machine::handover::{Cause, HandoverQuery, Lane, LeftBehind, Taken};
use machine::names::{QueueKey, RaftGroupId, TopicId};
use machine::query::Pull;
use machine::request::Filter;
use tokio::time::{Instant, timeout_at};

use super::inventory::Promotion;
use super::{by_group, sentence};
use crate::limits::OLD_RETRIES_WAIT_MAX;

/// Numbers of retries, by the result of [`super::source::MirrorClient::retry_origin`].
type Origins = BTreeMap<(String, Option<TopicId>), u64>;

/// The unfinished retries of a consumer group in this cluster.
#[derive(Default)]
struct Counts {
    all: u64,
    /// Those of earlier topics, by the name of the copy.
    old: BTreeMap<String, u64>,
    /// Whether a promotion has begun to store retries of the source among them.
    has_begun: bool,
}

impl Promotion<'_> {
    /// The warnings for all copies. `is_dry_run`: the topic of the retries can still be deleted without those of the source.
    pub async fn old_retries(&self, is_dry_run: bool) -> Vec<LeftBehind> {
        if !self.duties.router.knows(FeatureLevel::HANDOVER) {
            return Vec::new();
        }
        let deadline = Instant::now() + OLD_RETRIES_WAIT_MAX;
        let found = timeout_at(deadline, Box::pin(self.list_old_retries(is_dry_run, deadline))).await;
        let found = found.unwrap_or_else(|_| Err("the count takes too long".to_owned()));
        found.unwrap_or_else(|why| vec![LeftBehind::new("", "", Cause::UncountedOldRetries(why))])
    }

    async fn list_old_retries(&self, is_dry_run: bool, deadline: Instant) -> Result<Vec<LeftBehind>, String> {
        let (mut owners, mut keys) = (BTreeMap::<TopicId, &ConsumerGroup>::new(), Vec::new());
        for consumer in self.catalog.consumers.values() {
            let Some(topic) = consumer.retries_in(self.catalog) else { continue };
            owners.insert(topic.id, consumer);
            for (number, group) in (0..).zip(&topic.queues) {
                keys.push((*group, QueueKey { topic: topic.id, number }));
            }
        }
        let mut counts = BTreeMap::<String, Counts>::new();
        for (group, queues) in by_group(&keys) {
            for owed in self.duties.mirrors().owed(group, queues, deadline).await.map_err(sentence)? {
                let consumer = owners[&owed.queue.topic];
                let cursor = owed.readers.iter().find(|(id, _)| *id == consumer.id);
                let first = cursor.map_or(0, |(_, offset)| *offset).max(owed.first);
                if first < owed.end || owed.delayed > 0 {
                    let origins = self.origins((group, owed.queue), first, deadline).await?;
                    let counts = counts.entry(consumer.name.clone()).or_default();
                    self.add_origins(counts, (group, owed.queue), origins, deadline).await?;
                }
            }
        }
        let mut items = Vec::new();
        for (consumer, Counts { all, old, has_begun }) in counts {
            let others = (is_dry_run && !has_begun).then_some(all - old.values().sum::<u64>());
            for (topic, count) in old {
                items.push(LeftBehind::new(&topic, &consumer, Cause::OldRetries { count, others }));
            }
        }
        Ok(items)
    }

    /// Counts the retries that wait for a queue, and those in it from `offset` on.
    async fn origins(
        &self,
        (group, queue): (RaftGroupId, QueueKey),
        mut offset: u64,
        deadline: Instant,
    ) -> Result<Origins, String> {
        let (mut origins, mut last, mut first_end) = (Origins::new(), (0, 0), None);
        let mut count = |record: &Bytes| {
            *origins.entry(self.client.retry_origin(record)?).or_default() += 1;
            Ok::<_, String>(())
        };
        // The queue counts only up to its end at the first page, so a retry that becomes due meanwhile counts once.
        let end = loop {
            let (page, records) =
                self.duties.mirrors().delayed((group, queue), last, deadline).await.map_err(sentence)?;
            records.iter().try_for_each(&mut count)?;
            let end = *first_end.get_or_insert(page.end);
            if page.is_last || page.last <= last || records.len() as u64 >= page.delayed {
                break end;
            }
            last = page.last;
        };
        while offset < end {
            let max = u16::try_from(end - offset).unwrap_or(u16::MAX);
            let pull =
                Pull { queue, group, offset, max, filter: Filter::All, from_replica: false, max_bytes: None };
            let pulled = self
                .duties
                .requests
                .messages()
                .pull(pull, Instant::now(), deadline)
                .await
                .map_err(sentence)?;
            pulled.records.iter().try_for_each(&mut count)?;
            if pulled.found.next <= offset {
                break;
            }
            offset = pulled.found.next;
        }
        Ok(origins)
    }

    /// Adds the retries of a queue. They must be read before this call, so that each lane which has stored one of them has begun.
    async fn add_origins(
        &self,
        counts: &mut Counts,
        (group, queue): (RaftGroupId, QueueKey),
        origins: Origins,
        deadline: Instant,
    ) -> Result<(), String> {
        for ((name, original), count) in origins {
            counts.all += count;
            let copy: Option<&Topic> = self.copies.iter().find(|copy| copy.name == name).copied();
            let Some(copy) = copy else { continue };
            let lanes = vec![Lane { copy: copy.id, queue }];
            let taken: Vec<Option<Taken>> = self
                .duties
                .mirrors()
                .ask_each(group, lanes, HandoverQuery::Taken, deadline)
                .await
                .map_err(sentence)?;
            let has_begun = taken.iter().any(Option::is_some);
            counts.has_begun |= has_begun;
            // A retry that a promotion has stored names a message of the copy, or none.
            if original.map_or(!has_begun, |topic| topic != copy.id) {
                *counts.old.entry(name).or_default() += count;
            }
        }
        Ok(())
    }
}
