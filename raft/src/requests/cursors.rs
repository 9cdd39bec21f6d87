//! Cursors of consumer groups and the state of queues, as the leaders have them. Also sets cursors.

use std::collections::BTreeMap;

use machine::catalog::{ConsumerGroup, StartFrom, Topic};
use machine::command;
use machine::command::{Arrival, Commit, MirrorAppend, OffsetTarget};
use machine::features::FeatureLevel;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId};
use machine::query::{Query, QueuePlace};
use machine::request::{Rejection, RequestError};
use machine::rules::keeping;
use tokio::time::Instant;

use crate::latest::Latest;
use crate::requests::Offsets;
use crate::requests::ask::Source;
use crate::routing::Reply;
use crate::routing::submit::done;

impl<'a> Offsets<'a> {
    /// The state of a topic's queues, by queue number, each with the cursor of the consumer group if it has one. From
    /// what the leaders have applied.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn cursors(
        self,
        topic: &'a Topic,
        consumer: Option<ConsumerGroupId>,
        deadline: Instant,
    ) -> Reply<'a, Vec<QueuePlace>> {
        Box::pin(async move { self.cursors_from(Source::Leader, topic, consumer, deadline).await })
    }

    /// As [`Offsets::cursors`], from this node's replicas, which may lag the leaders by a moment. For overviews: only
    /// broker groups without a replica on this node cost a request to a peer.
    ///
    /// # Errors
    /// As [`Offsets::cursors`], for broker groups without a replica on this node.
    #[inline(never)]
    pub fn local_cursors(
        self,
        topic: &'a Topic,
        consumer: Option<ConsumerGroupId>,
        deadline: Instant,
    ) -> Reply<'a, Vec<QueuePlace>> {
        Box::pin(async move { self.cursors_from(Source::Replica, topic, consumer, deadline).await })
    }

    /// As [`Offsets::cursors`], for one queue.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the topic has no such queue. Else as [`Offsets::cursors`].
    #[inline(never)]
    pub fn cursor(
        self,
        topic: &'a Topic,
        number: u32,
        consumer: Option<ConsumerGroupId>,
        deadline: Instant,
    ) -> Reply<'a, QueuePlace> {
        Box::pin(async move {
            let (group, queue) = queue_of(topic, number)?;
            self.cursor_in(group, queue, consumer, deadline).await
        })
    }

    /// As [`Offsets::cursor`], for a queue that the catalog does not list: the queue of a lite topic, as returned by
    /// a search.
    ///
    /// # Errors
    /// As [`Offsets::cursors`].
    #[inline(never)]
    pub fn cursor_in(
        self,
        group: RaftGroupId,
        queue: QueueKey,
        consumer: Option<ConsumerGroupId>,
        deadline: Instant,
    ) -> Reply<'a, QueuePlace> {
        Box::pin(async move {
            let question = Query::Places { queues: vec![queue], consumer, start: None };
            let mut places: Vec<QueuePlace> = self.requests.ask(group, question, deadline).await?;
            Ok(places.pop().expect("a complete answer has a place for each queue"))
        })
    }

    /// The first offset of a queue whose message was stored at `time_ms` or later. The end of the queue if there is none.
    ///
    /// # Errors
    /// As [`Offsets::cursor`].
    #[inline(never)]
    pub fn offset_at(self, topic: &'a Topic, number: u32, time_ms: u64, deadline: Instant) -> Reply<'a, u64> {
        Box::pin(async move {
            let (group, queue) = queue_of(topic, number)?;
            self.requests.ask(group, Query::OffsetAt { queue, time_ms }, deadline).await
        })
    }

    /// The number of [`Query::Skips`] for a reset that would set the offset `next`. `None` below its feature level.
    ///
    /// # Errors
    /// As [`Offsets::cursor`].
    #[inline(never)]
    pub fn unacked_skipped(
        self,
        consumer: ConsumerGroupId,
        (topic, number): (&'a Topic, u32),
        (target, next): (OffsetTarget, u64),
        deadline: Instant,
    ) -> Reply<'a, Option<u64>> {
        Box::pin(async move {
            if !self.router.knows(FeatureLevel::PULL_SUBSCRIPTIONS) {
                return Ok(None);
            }
            let (group, queue) = queue_of(topic, number)?;
            let start = match target {
                OffsetTarget::Start(start) => Some(start),
                OffsetTarget::Offset(_) => None,
            };
            let query = Query::Skips { consumer, queue, next, start };
            let skipped: u64 = self.requests.ask(group, query, deadline).await?;
            Ok(Some(skipped))
        })
    }

    /// Moves the cursors of a consumer group in all queues of a topic.
    ///
    /// # Errors
    /// If a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn reset(
        self,
        consumer: &'a ConsumerGroup,
        topic: &'a Topic,
        to: StartFrom,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            topic.check_reset()?;
            self.until_led(topic, deadline).await?;
            self.forget_cleared(consumer.id, topic, deadline).await?;
            self.mark_copy(topic, topic.groups(), deadline).await?;
            let of_group = |group| {
                let (to, dead_letters) = (OffsetTarget::Start(to), self.letters_of_retried(consumer, group));
                let set = move |queue| command::encode_reset(consumer.id, queue, to, dead_letters);
                topic.queues_of(group).map(move |queue| (group, set(queue)))
            };
            let commands = topic.groups().into_iter().flat_map(of_group).collect();
            let outcomes = self.router.submit_by_group(commands, deadline).await;
            outcomes.into_iter().try_for_each(|outcome| done(outcome?))
        })
    }

    /// Moves the cursor of a consumer group in one queue. Cancels its leases there.
    ///
    /// # Errors
    /// As [`Offsets::cursor`].
    #[inline(never)]
    pub fn move_to(
        self,
        consumer: &'a ConsumerGroup,
        topic: &'a Topic,
        number: u32,
        to: OffsetTarget,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            let (group, queue) = queue_of(topic, number)?;
            self.forget_cleared(consumer.id, topic, deadline).await?;
            self.mark_copy(topic, vec![group], deadline).await?;
            let command =
                command::encode_reset(consumer.id, queue, to, self.letters_of_retried(consumer, group));
            self.router.submit_done(group, command, deadline).await
        })
    }

    /// A broker group learns from the first append that a topic is a copy. Only then does a reset or a commit count as the consumer
    /// group's own progress, which the mirror leaves alone. So an append without messages comes first.
    pub(crate) fn mark_copy(
        self,
        topic: &'a Topic,
        groups: Vec<RaftGroupId>,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            if self.router.catalog.latest().mirror_of(topic).is_none() {
                return Ok(());
            }
            let (nothing, mut commands) =
                (MirrorAppend { expected: 0, end: 0, messages: Vec::new() }, Vec::new());
            for group in groups {
                // Idle clients and mirrors ask again and again, which must not cost a log entry each time.
                let local = self.router.groups.get(group);
                let is_marked =
                    local.is_some_and(|it| it.replica().broker().unsealed_copies().contains(&topic.id));
                if !is_marked && let Some(queue) = topic.queues_of(group).next() {
                    commands.push((group, command::encode_mirror_append(queue, &nothing)));
                }
            }
            // A copy that has messages or is sealed stays as it is, so every outcome will do.
            let outcomes = self.router.submit_by_group(commands, deadline).await;
            outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
        })
    }

    /// As [`Offsets::move_to`], for the offset of a client: see [`machine::command::Command::Commit`].
    ///
    /// # Errors
    /// As [`Offsets::cursor`].
    #[inline(never)]
    pub fn commit(
        self,
        consumer: &'a ConsumerGroup,
        topic: &'a Topic,
        number: u32,
        offset: u64,
        arrival: Arrival,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            let (group, queue) = queue_of(topic, number)?;
            self.forget_cleared(consumer.id, topic, deadline).await?;
            // A queue that has never had a message has no other offset.
            if offset == 0 {
                self.mark_copy(topic, vec![group], deadline).await?;
            }
            let command = match self.letters_of_retried(consumer, group) {
                Some(dead_letters) => command::encode_commit(Commit {
                    consumer: consumer.id,
                    queue,
                    offset,
                    dead_letters,
                    arrival,
                }),
                None => command::encode_set_offset(consumer.id, queue, OffsetTarget::Offset(offset)),
            };
            self.router.submit_done(group, command, deadline).await
        })
    }

    /// Notes that a consumer group pulls from a queue at an offset, unless the log has that already. Only in a topic that keeps
    /// unacknowledged messages does this create a cursor: elsewhere a client may rely on having no offset before its first commit,
    /// so the catalog notes the subscription instead. `commits`: see [`machine::command::Command::Subscribe`].
    ///
    /// # Errors
    /// As [`Offsets::cursor`].
    #[inline(never)]
    pub fn note_pull(
        self,
        consumer: &'a ConsumerGroup,
        topic: &'a Topic,
        (number, offset): (u32, u64),
        commits: bool,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            if !self.router.knows(FeatureLevel::PULL_SUBSCRIPTIONS) {
                return Ok(());
            }
            let (group, queue) = queue_of(topic, number)?;
            let local =
                self.router.groups.get(group).map(|it| it.replica().broker().is_pulled(consumer.id, queue));
            let is_pulled = match local {
                Some(is_pulled) => is_pulled,
                None => {
                    self.requests
                        .ask(group, Query::IsPulled { consumer: consumer.id, queue }, deadline)
                        .await?
                }
            };
            let is_news =
                is_pulled.map_or(topic.settings.keeps_unacknowledged(), |is_pulled| commits && !is_pulled);
            if !is_news {
                if is_pulled.is_none() {
                    self.note_pull_without_cursor(consumer, topic, deadline).await;
                }
                return Ok(());
            }
            let start = self.router.catalog.latest().start_of(consumer, topic);
            let command = command::encode_subscribe(consumer.id, queue, start, offset, commits);
            self.router.submit_done(group, command, deadline).await
        })
    }

    /// Deletes the state of a consumer group for a topic: leases, attempts and cursors. The group starts anew when it
    /// next receives from the topic.
    ///
    /// # Errors
    /// As [`Offsets::cursors`].
    #[inline(never)]
    pub fn delete_subscription(
        self,
        consumer: ConsumerGroupId,
        topic: &'a Topic,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            self.until_led(topic, deadline).await?;
            self.forget_cleared(consumer, topic, deadline).await?;
            // Otherwise it would count as new after its last subscription, and all topics would keep their messages for it.
            self.note_read(consumer, deadline).await?;
            let catalog = self.router.catalog.latest();
            let has_note = |it: &ConsumerGroup| it.id == consumer && it.subscribed.contains_key(&topic.id);
            if keeping::notes_subscriptions(&catalog, topic) || catalog.consumers.values().any(has_note) {
                self.note_subscription((consumer, topic.id), None, deadline).await?;
            }
            let command = command::encode_delete_subscription_at(consumer, topic.id, catalog.feature_level);
            self.router.submit_to_each(topic.groups(), command, deadline).await
        })
    }

    /// Waits for an answer from the leader of each broker group of a topic. A change in all of them starts with this, so that a
    /// broker group without a leader stops it before the first write.
    pub(super) async fn until_led(self, topic: &'a Topic, deadline: Instant) -> Result<(), RequestError> {
        self.cursors(topic, None, deadline).await.map(drop)
    }

    /// Takes back the clearances of a consumer group for the topic's spreads, in all of the topic's broker groups,
    /// before its cursors are set. For a while, clearances based on earlier answers are rejected, too.
    pub(super) async fn forget_cleared(
        &self,
        consumer: ConsumerGroupId,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        if topic.mapping.generation == 0 && topic.mapping.spreading.is_none() {
            return Ok(());
        }
        let catalog = self.router.catalog.latest();
        if !catalog.consumers.values().any(|known| known.id == consumer && known.fifo) {
            return Ok(());
        }
        let forget = command::encode_clear_spread(topic.id, consumer, 0, 0);
        self.router.submit_to_each(topic.groups(), forget, deadline).await
    }

    /// The queue of dead letters that takes back a consumer group's retried messages in a broker group. `None` below the feature
    /// level.
    fn letters_of_retried(&self, consumer: &ConsumerGroup, group: RaftGroupId) -> Option<QueueKey> {
        let (catalog, [letters, _]) = (self.router.catalog.latest(), consumer.own_topics());
        let queue = catalog.topics.get(&letters).and_then(|topic| topic.queues_of(group).next());
        queue.filter(|_| self.router.knows(FeatureLevel::PULL_SUBSCRIPTIONS))
    }

    async fn cursors_from(
        &self,
        source: Source,
        topic: &Topic,
        consumer: Option<ConsumerGroupId>,
        deadline: Instant,
    ) -> Result<Vec<QueuePlace>, RequestError> {
        let mut places = BTreeMap::new();
        for id in topic.groups() {
            let queues: Vec<QueueKey> = topic.queues_of(id).collect();
            let local = self.router.groups.get(id).filter(|_| source == Source::Replica);
            let found: Vec<QueuePlace> = match local {
                Some(group) => {
                    let replica = group.replica();
                    queues.iter().map(|queue| replica.broker().queue_place(*queue, consumer)).collect()
                }
                None => {
                    let question = Query::Places { queues: queues.clone(), consumer, start: None };
                    self.requests.ask(id, question, deadline).await?
                }
            };
            places.extend(queues.into_iter().zip(found));
        }
        Ok(places.into_values().collect())
    }
}

fn queue_of(topic: &Topic, number: u32) -> Result<(RaftGroupId, QueueKey), RequestError> {
    let group = topic.queues.get(number as usize).copied();
    let group = group.ok_or_else(|| {
        let (name, count) = (&topic.name, topic.queues.len());
        Rejection::Invalid(errors::queue_missing_in(name, count.max(1) - 1, number))
    })?;
    Ok((group, QueueKey { topic: topic.id, number }))
}
