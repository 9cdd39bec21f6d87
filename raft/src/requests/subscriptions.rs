//! Subscribes consumer groups in advance, lists the subscriptions, and notes the reads that make none.

use std::collections::BTreeSet;

use machine::MetaAction;
use machine::catalog::{Catalog, ConsumerGroup, StartFrom, Topic, TopicType};
use machine::command::{encode_subscribe, encode_subscribe_from};
use machine::features::FeatureLevel;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::request::RequestError;
use machine::rules::keeping::{self, SkipNote, SubscriptionNote, Subscriptions};
use machine::rules::names;
use tokio::time::Instant;

use crate::latest::Latest;
use crate::limits::{READ_NOTE_WAIT, SUBSCRIPTION_NOTES_AT_ONCE};
use crate::requests::ask::Source;
use crate::requests::{Offsets, Requests};
use crate::routing::Reply;
use crate::routing::route::{Leader, invalid};
use crate::routing::submit::done;

impl<'a> Offsets<'a> {
    /// Gives a consumer group a cursor in each queue of a topic, and moves none that it has. `from`: where they start, if not at
    /// the consumer group's start. Returns whether the subscription is new.
    ///
    /// # Errors
    /// Below the feature level, for a topic of the type lite or a copy, and as [`Offsets::cursors`]. A repeat completes the subscription.
    #[inline(never)]
    pub fn subscribe(
        self,
        consumer: &'a ConsumerGroup,
        topic: &'a Topic,
        from: Option<StartFrom>,
        deadline: Instant,
    ) -> Reply<'a, bool> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::PULL_SUBSCRIPTIONS)?;
            if topic.kind == TopicType::Lite {
                return Err(invalid(errors::text!(
                    "topic {} has lite topics, to which only clients subscribe",
                    topic.name
                )));
            }
            // A mirror deletes the cursors that its source lacks, and it can select any consumer group later.
            let catalog = self.router.catalog.latest();
            if catalog.mirror_of(topic).is_some() {
                return Err(invalid(errors::text!(
                    "topic {} is the copy of a mirror: subscribe at the source, or after the promotion",
                    topic.name
                )));
            }
            let places = self.cursors(topic, Some(consumer.id), deadline).await?;
            let has_cursor = places.iter().any(|place| place.begun);
            let is_new = !has_cursor && !keeping::is_noted(consumer, topic);
            let mut start = from.unwrap_or(catalog.start_of(consumer, topic));
            if !has_cursor {
                self.forget_cleared(consumer.id, topic, deadline).await?;
            }
            if !is_new {
                // The queues without a cursor keep their messages from the subscription's start on. None may be skipped.
                start =
                    std::cmp::min_by_key(start, catalog.start_of(consumer, topic), |start| start.time_ms());
            }
            let queues = (0..).zip(&topic.queues).zip(places).filter(|(_, place)| !place.begun);
            let missing: Vec<_> =
                queues.map(|((number, group), place)| (number, *group, place.state.messages())).collect();
            let is_named = start != catalog.first_start_of(consumer, topic);
            let mut commands = Vec::new();
            for (number, group, messages) in missing {
                let queue = QueueKey { topic: topic.id, number };
                let command = match start {
                    _ if is_named && is_new => encode_subscribe_from(consumer.id, queue, start),
                    // The subscription also keeps the messages from a copied start on, so the lower offset counts.
                    StartFrom::Time(time_ms) if is_named && messages > 0 => {
                        let offset = self.offset_at(topic, number, time_ms, deadline).await?;
                        encode_subscribe(consumer.id, queue, start, offset, false)
                    }
                    _ => encode_subscribe(consumer.id, queue, start, u64::MAX, false),
                };
                commands.push((group, command));
            }
            let outcomes = self.router.submit_by_group(commands, deadline).await;
            outcomes.into_iter().try_for_each(|outcome| done(outcome?))?;
            Ok(is_new)
        })
    }

    /// The subscriptions in all broker groups of a catalog, as their leaders have them.
    ///
    /// # Errors
    /// As [`Offsets::cursors`].
    #[inline(never)]
    pub fn subscriptions(self, catalog: &'a Catalog, deadline: Instant) -> Reply<'a, Subscriptions> {
        Box::pin(self.requests.all_subscriptions(catalog, deadline))
    }

    /// The subscriptions to these topics. Only their broker groups are asked.
    ///
    /// # Errors
    /// As [`Offsets::cursors`].
    #[inline(never)]
    pub fn subscriptions_to(self, topics: &'a [&'a Topic], deadline: Instant) -> Reply<'a, Subscriptions> {
        Box::pin(async move {
            let groups: BTreeSet<_> = topics.iter().flat_map(|topic| topic.groups()).collect();
            let ids: BTreeSet<_> = topics.iter().map(|topic| topic.id).collect();
            let mut all = Subscriptions::new();
            for group in groups {
                all.extend(self.requests.subscriptions(group, None, Source::Leader, deadline).await?);
            }
            all.retain(|(_, topic)| ids.contains(topic));
            Ok(all)
        })
    }

    /// Notes that the subscribers of a topic have read, before it is deleted with their cursors. Otherwise they could count as new,
    /// and all topics would keep their messages for them.
    ///
    /// # Errors
    /// As [`Offsets::cursors`].
    #[inline(never)]
    pub fn note_readers(self, topic: &'a Topic, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            if !self.router.knows(FeatureLevel::PULL_SUBSCRIPTIONS) {
                return Ok(());
            }
            let topics = [topic];
            let all = self.subscriptions_to(&topics, deadline).await?;
            let catalog = self.router.catalog.latest();
            for group in catalog.consumers.values() {
                if !group.is_in_use() && all.contains(&(group.id, topic.id)) {
                    self.note_read(group.id, deadline).await?;
                }
            }
            Ok(())
        })
    }

    /// Lets the subscribers of a topic keep their retries and dead letters without it. If no replica of a broker group names them
    /// until `asked_until`, that holds for all consumer groups.
    ///
    /// # Errors
    /// If `meta` had no leader until the deadline.
    #[inline(never)]
    pub fn keep_failures(self, topic: &'a Topic, asked_until: Instant, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut known = Some(Subscriptions::new());
            for group in topic.groups() {
                let mut found = self.requests.subscriptions(group, None, Source::Leader, asked_until).await;
                if found.is_err() && self.router.groups.get(group).is_some() {
                    found = self.requests.subscriptions(group, None, Source::Replica, deadline).await;
                }
                known = known.zip(found.ok()).map(|(known, found)| &known | &found);
            }
            let (catalog, mut consumers) = (self.router.catalog.latest(), Vec::new());
            for group in catalog.consumers.values().filter(|group| !group.keeps_failures) {
                if known.as_ref().is_none_or(|known| known.contains(&(group.id, topic.id))) {
                    consumers.push(group.id);
                }
            }
            match consumers.is_empty() {
                true => Ok(()),
                false => done(self.router.change(MetaAction::KeepFailures(consumers), deadline).await?),
            }
        })
    }

    /// Notes in the catalog the start of a subscription, or with `None` its deletion, and waits until this node shows it.
    ///
    /// # Errors
    /// If `meta` had no leader until the deadline.
    #[inline(never)]
    pub fn note_subscription(
        self,
        (consumer, topic): (ConsumerGroupId, TopicId),
        start_ms: Option<u64>,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            let note = start_ms.map_or(SubscriptionNote::Deleted, SubscriptionNote::Made);
            let action = MetaAction::NoteSubscriptions(note, Subscriptions::from([(consumer, topic)]));
            done(self.router.change(action, deadline).await?)?;
            // Another change can replace the note before this node shows it, so the wait is short.
            let until = deadline.min(Instant::now() + READ_NOTE_WAIT);
            let seen = self.router.until_catalog(until, |catalog| {
                let group = catalog.consumers.values().find(|it| it.id == consumer);
                group.is_none_or(|it| match start_ms {
                    Some(start_ms) => it.noted_start_ms(topic).is_some_and(|noted_ms| noted_ms <= start_ms),
                    None => it.subscribed.get(&topic) == Some(&None),
                })
            });
            seen.await;
            Ok(())
        })
    }

    /// Notes some of the subscriptions that have only cursors. After a failure the next call tries again.
    pub(crate) async fn note_found(self, catalog: &Catalog, subscriptions: &Subscriptions) {
        let unnoted = keeping::unnoted(catalog, subscriptions);
        if unnoted.is_empty() {
            return;
        }
        let pairs = unnoted.into_iter().take(SUBSCRIPTION_NOTES_AT_ONCE).collect();
        let action = MetaAction::NoteSubscriptions(SubscriptionNote::Found, pairs);
        if let Err(error) = self.router.change(action, Instant::now() + READ_NOTE_WAIT).await {
            tracing::debug!(%error, "cannot note the subscriptions in the catalog");
        }
    }

    /// See [`MetaAction::NoteSkip`].
    ///
    /// # Errors
    /// If `meta` had no leader until the deadline.
    #[inline(never)]
    pub fn note_skip(
        self,
        (consumer, topic, note): (ConsumerGroupId, TopicId, SkipNote),
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            done(self.router.change(MetaAction::NoteSkip { consumer, topic, note }, deadline).await?)
        })
    }

    /// Notes the subscription of a pull in a topic without `keep`, so that it counts if the topic gets `keep`. The pull needs no
    /// leader of `meta`: this waits for no election, and takes at most a quarter of its time. After a failure the next pull tries again.
    pub(super) async fn note_pull_without_cursor(
        self,
        consumer: &ConsumerGroup,
        topic: &Topic,
        deadline: Instant,
    ) {
        let is_unnoted = keeping::needs_pull_note(&self.router.catalog.latest(), consumer, topic);
        // Every consumer of RocketMQ 4 pulls its retries, perhaps before the topic for which it waits.
        let ends_waiting = !consumer.is_in_use() && names::owner(&topic.name).is_none();
        if !(is_unnoted || ends_waiting) || matches!(self.router.leader(RaftGroupId::META), Leader::Unknown) {
            return;
        }
        let now = Instant::now();
        let until = now + READ_NOTE_WAIT.min(deadline.saturating_duration_since(now) / 4);
        let mut noted = Ok(());
        if is_unnoted {
            // A client can pull any offset of any queue, also before the consumer group's start.
            noted = self.note_subscription((consumer.id, topic.id), Some(0), until).await;
        }
        // Until its subscription is noted, a new consumer group must keep the messages of all topics.
        if ends_waiting && noted.is_ok() {
            noted = self.note_read(consumer.id, until).await;
        }
        if let Err(error) = noted {
            tracing::debug!(group = consumer.name, topic = topic.name, %error, "cannot note the pull");
        }
    }

    /// Notes that a consumer group reads without a subscription, so that no topic keeps messages for it. A failure only delays
    /// that until the next call.
    pub async fn note_look(self, consumer: &ConsumerGroup) {
        if !consumer.is_in_use()
            && let Err(error) = self.note_read(consumer.id, Instant::now() + READ_NOTE_WAIT).await
        {
            tracing::debug!(group = consumer.name, %error, "cannot note that the consumer group reads");
        }
    }

    /// See [`MetaAction::NoteRead`]. Does nothing below its feature level.
    pub(super) async fn note_read(
        self,
        consumer: ConsumerGroupId,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        match self.router.knows(FeatureLevel::PULL_SUBSCRIPTIONS) {
            true => done(self.router.change(MetaAction::NoteRead { consumer }, deadline).await?),
            false => Ok(()),
        }
    }
}

impl Requests {
    /// See [`Offsets::subscriptions`].
    pub(crate) async fn all_subscriptions(
        &self,
        catalog: &Catalog,
        deadline: Instant,
    ) -> Result<Subscriptions, RequestError> {
        let mut all = Subscriptions::new();
        for group in &catalog.groups {
            all.extend(self.subscriptions(*group, None, Source::Leader, deadline).await?);
        }
        Ok(all)
    }
}
