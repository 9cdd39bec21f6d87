//! Publishes messages. Messages with a message group follow their topic's mapping to queues, even while the topic is
//! spread.
//!
//! A broker group rejects messages that were sent under another mapping than its own. The rejection is final: the
//! message is not stored, and never will be under that mapping. So this node maps the message anew once it knows the
//! new mapping. If a client repeats a send, the message may be stored already, under an earlier mapping and in
//! another broker group than the new one. So that broker group is asked first, for as long as its deduplication
//! window remembers message ids.

use std::borrow::{Borrow, Cow};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use machine::catalog::{AskedReplica, Catalog, Topic};
use machine::command;
use machine::features::FeatureLevel;
use machine::hash::is_named_order;
use machine::limits::DEDUP_WINDOW_MS;
use machine::names::{RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::query::{KnownMessage, Query};
use machine::request::{Publish, Published, Receipt, Rejection, RequestError};
use tokio::time::Instant;

use crate::clock;
use crate::latest::Latest;
use crate::limits::ACKNOWLEDGING_BYTES_MAX;
use crate::requests::Messages;
use crate::requests::ask::Source;
use crate::requests::batch::belong_together;
use crate::requests::by_queue;
use crate::requests::disk_room::Room;
use crate::routing::Reply;
use crate::routing::route::{SubmitLimits, invalid};
use crate::routing::submit::{done, unexpected};

/// Rejected messages are sent again after this time, even if no new mapping is known.
const MAPPING_LOOK_EVERY: Duration = Duration::from_millis(500);
/// A broker group that has not fenced the queues of the earlier mapping yet is asked again after this time.
const FENCE_LOOK_EVERY: Duration = Duration::from_millis(50);
/// Earlier mappings matter for this long: the deduplication window, and more than the clocks of nodes differ.
const EARLIER_MAPPINGS_MS: u64 = DEDUP_WINDOW_MS + 60_000;

type Answered = Result<Published, RequestError>;

impl<'a> Messages<'a> {
    /// As [`Messages::publish`], but the messages stay in the queues that they name. For tests.
    #[inline(never)]
    pub fn publish_to(
        self,
        messages: Vec<Publish>,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Published, RequestError>>> {
        Box::pin(async move {
            self.publish_commands(&messages, Room::Ordinary, limits(&messages, deadline)).await
        })
    }

    /// Appends messages of one topic to the log. Returns one result for each, in order. Retries through elections until
    /// the deadline; message ids identify repeats. If the message groups of the topic are spread over more queues
    /// meanwhile, `messages` then names the new queues. The caller routes a message without a message group again if its result is
    /// [`Rejection::Respread`].
    #[inline(never)]
    pub fn publish(
        self,
        topic: &'a Topic,
        messages: &'a mut [Publish],
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Published, RequestError>>> {
        Box::pin(async move {
            if let Err(refusal) = self.check_no_copy(topic) {
                return vec![Err(refusal); messages.len()];
            }
            match messages.iter().any(is_ordered) {
                true => self.publish_ordered(topic, messages, deadline).await,
                false => self.publish_commands(messages, Room::of(topic), limits(messages, deadline)).await,
            }
        })
    }

    /// Acknowledges leases and stores messages of one topic, all in the same broker group: either all of it happens, or nothing.
    ///
    /// # Errors
    /// [`Rejection::InvalidReceipt`] if one of the leases has ended, and those of [`Messages::publish`].
    #[inline(never)]
    pub fn acknowledge_and_publish(
        self,
        receipts: &'a [Receipt],
        topic: &'a Topic,
        messages: &'a [Publish],
        deadline: Instant,
    ) -> Reply<'a, Vec<Published>> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::WORK_QUEUES)?;
            self.check_no_copy(topic)?;
            // The jobs of a pipeline can only leave a full disk through steps.
            self.check_room(Room::Reserve)?;
            let (groups, commands): (Vec<_>, Vec<_>) = self.commands(messages.iter()).into_iter().unzip();
            assert!(groups.iter().all(|group| *group == receipts[0].group), "one step is in one log");
            let command = command::encode_acknowledge_and_publish(receipts, &commands);
            if command.len() > ACKNOWLEDGING_BYTES_MAX {
                return Err(invalid(errors::acknowledging_long(ACKNOWLEDGING_BYTES_MAX, command.len())));
            }
            match self.router.submit(receipts[0].group, command, deadline).await? {
                Outcome::AllPublished(all) if all.len() == messages.len() => Ok(all),
                other => Err(unexpected(other)),
            }
        })
    }

    /// Looks up message ids and business keys, each with its window, in the deduplication window of a broker group.
    /// This node's replica answers if there is one, which costs no call.
    ///
    /// # Errors
    /// If its leader does not answer until the deadline.
    #[inline(never)]
    pub fn known(
        self,
        group: RaftGroupId,
        topic: TopicId,
        ids: Vec<(u128, Option<u64>)>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<Option<KnownMessage>>, RequestError>> {
        let question = Query::Known { topic, generation: 0, queues: 0, ids, held: Vec::new() };
        Box::pin(async move { self.find_known(group, Source::Replica, question, deadline).await })
    }

    /// As [`Messages::known`] at the leader.
    ///
    /// # Errors
    /// If it does not answer until the deadline.
    #[inline(never)]
    pub fn known_at_leader(
        self,
        group: RaftGroupId,
        topic: TopicId,
        ids: Vec<(u128, Option<u64>)>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<Option<KnownMessage>>, RequestError>> {
        let question = Query::Known { topic, generation: 0, queues: 0, ids, held: Vec::new() };
        Box::pin(async move { self.find_known(group, Source::Leader, question, deadline).await })
    }

    /// As [`Messages::known`] at the leader. Until `until_ms` the broker group then stores no message that was routed among fewer
    /// queues than `topic` has. Only the first calls write to its log.
    ///
    /// # Errors
    /// If its leader does not answer until the deadline.
    #[inline(never)]
    pub fn known_behind_fence(
        self,
        group: RaftGroupId,
        topic: &'a Topic,
        until_ms: u64,
        ids: Vec<(u128, Option<u64>)>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<Option<KnownMessage>>, RequestError>> {
        Box::pin(async move {
            let queues =
                if self.router.knows(FeatureLevel::GROWTH_FENCES) { topic.queues.len() as u32 } else { 0 };
            let question = Query::Known { topic: topic.id, generation: 0, queues, ids, held: Vec::new() };
            loop {
                let (known, _): (Option<Vec<Option<KnownMessage>>>, _) = self
                    .requests
                    .ask_records(group, question.clone(), Source::Leader, deadline, deadline)
                    .await?;
                if let Some(known) = known {
                    return Ok(known);
                }
                let fence = command::encode_fence_growth(topic.id, queues, until_ms);
                done(self.router.submit(group, fence, deadline).await?)?;
            }
        })
    }

    /// The topic by which to route messages again after [`Rejection::Respread`]. Waits a while for a newer one than `before`.
    ///
    /// # Errors
    /// That rejection if no time is left, and [`Rejection::TopicNotFound`].
    #[inline(never)]
    pub fn newer_routes(self, before: &'a Topic, deadline: Instant) -> Reply<'a, Topic> {
        Box::pin(async move {
            let topic = self.until_new_mapping(before, deadline).await;
            if Instant::now() >= deadline || self.router.is_stopping() {
                return Err(Rejection::Respread.into());
            }
            topic.ok_or_else(|| Rejection::TopicNotFound { name: before.name.clone() }.into())
        })
    }

    /// Only its mirror writes a copy. A broker group learns that with the first copied message, so every send checks the catalog.
    ///
    /// # Errors
    /// If the topic is a copy.
    pub fn check_no_copy(&self, topic: &Topic) -> Result<(), RequestError> {
        let catalog = self.router.catalog.latest();
        let Some(mirror) = catalog.mirror_of(topic) else { return Ok(()) };
        Err(invalid(errors::topic_is_copy(&topic.name, &mirror.link.name)))
    }

    /// The command for each message.
    fn commands<'m>(&self, messages: impl Iterator<Item = &'m Publish> + Clone) -> Vec<(RaftGroupId, Bytes)> {
        let encode = match self.router.knows(FeatureLevel::SHORT_FORMATS) {
            true => command::encode_short_publish_in,
            false => command::encode_publish_in,
        };
        let mut buffer = BytesMut::with_capacity(messages.clone().map(command::publish_bytes).sum());
        messages.map(|message| (message.group, encode(&mut buffer, message))).collect()
    }

    async fn publish_commands(
        &self,
        messages: &[impl Borrow<Publish> + Sync],
        room: Room,
        limits: SubmitLimits,
    ) -> Vec<Answered> {
        if let Err(refusal) = self.check_room(room) {
            return vec![Err(refusal); messages.len()];
        }
        let in_order = || self.commands(messages.iter().map(Borrow::borrow));
        if belong_together(messages) && self.router.knows(FeatureLevel::WHOLE_BATCHES) {
            return Box::pin(self.publish_whole(in_order(), limits)).await;
        }
        let order = by_queue::order(messages);
        let commands = match &order {
            Some(order) => self.commands(order.iter().map(|at| messages[*at].borrow())),
            None => in_order(),
        };
        let outcomes = self.router.submit_by_group_within(commands, limits).await;
        let answers = outcomes.into_iter().map(|outcome| match outcome? {
            Outcome::Published(published) => Ok(published),
            other => Err(unexpected(other)),
        });
        match order {
            Some(order) => by_queue::restore(order, answers.collect()),
            None => answers.collect(),
        }
    }

    async fn publish_ordered(
        &self,
        topic: &Topic,
        messages: &mut [Publish],
        deadline: Instant,
    ) -> Vec<Answered> {
        let mut topic = Cow::Borrowed(topic);
        let mut results: Vec<Option<Answered>> = vec![None; messages.len()];
        loop {
            self.answer_known(&topic, messages, &mut results, deadline).await;
            let open: Vec<usize> = (0..messages.len()).filter(|at| results[*at].is_none()).collect();
            let sent: Vec<&Publish> = open.iter().map(|at| &messages[*at]).collect();
            let answers = self.publish_commands(&sent, Room::of(&topic), limits(messages, deadline)).await;
            assert_eq!(answers.len(), open.len(), "answers to messages of topic {}", topic.name);
            let give_up = Instant::now() >= deadline || self.router.is_stopping();
            let mut moved = Vec::new();
            for (at, answer) in open.into_iter().zip(answers) {
                match answer {
                    Err(RequestError::Rejected(Rejection::Respread))
                        if !give_up && is_ordered(&messages[at]) =>
                    {
                        moved.push(at)
                    }
                    answer => results[at] = Some(answer),
                }
            }
            if moved.is_empty() {
                return results.into_iter().map(|result| result.expect("every message has one")).collect();
            }
            let Some(changed) = self.until_new_mapping(&topic, deadline).await else {
                let gone = Rejection::TopicNotFound { name: topic.name.clone() };
                moved.into_iter().for_each(|at| results[at] = Some(Err(gone.clone().into())));
                continue;
            };
            moved.into_iter().for_each(|at| assign_queue(&mut messages[at], &changed));
            topic = Cow::Owned(changed);
        }
    }

    /// Waits until the topic has another generation or other queues than in `before`, or for a while. Returns the topic as
    /// of then, or `None` if it was deleted.
    async fn until_new_mapping(&self, before: &Topic, deadline: Instant) -> Option<Topic> {
        let find = |catalog: &Catalog| {
            let found = catalog.topics.get(&before.name);
            found.filter(|topic| topic.id == before.id).cloned()
        };
        let changed = |catalog: &Catalog| {
            find(catalog).is_none_or(|topic| {
                topic.mapping.generation != before.mapping.generation || topic.queues != before.queues
            })
        };
        self.router.until_catalog((Instant::now() + MAPPING_LOOK_EVERY).min(deadline), changed).await;
        find(&self.router.catalog.latest())
    }

    /// Answers messages that an earlier mapping has already stored, here or at the source of a promoted copy.
    async fn answer_known(
        &self,
        topic: &Topic,
        messages: &mut [Publish],
        results: &mut [Option<Answered>],
        deadline: Instant,
    ) {
        let now_ms = clock::now_ms();
        let recent =
            topic.mapping.steps.iter().filter(|step| step.finished_ms + EARLIER_MAPPINGS_MS > now_ms);
        let promoted = topic.mapping.after_promotion(now_ms);
        if recent.clone().next().is_none() && promoted.is_none() {
            return;
        }
        let of_copy = promoted.map(|_| topic.groups()).unwrap_or_default();
        // By the broker group, and whether a spread has moved the messages from there.
        let mut by_group: BTreeMap<(RaftGroupId, bool), BTreeSet<usize>> = BTreeMap::new();
        for (at, message) in messages.iter().enumerate() {
            if results[at].is_some() || !is_ordered(message) || message.dedup == 0 {
                continue;
            }
            let former = |from: u32| (topic.queues[(message.order_hash % u64::from(from)) as usize], true);
            let earlier =
                recent.clone().map(|step| former(step.from)).chain(of_copy.iter().map(|it| (*it, false)));
            for earlier in earlier.filter(|(group, _)| *group != message.group) {
                by_group.entry(earlier).or_default().insert(at);
            }
        }
        let sent: &[Publish] = messages;
        let asked = by_group.into_iter().map(|((group, is_former), places)| async move {
            let question = Query::Known {
                topic: topic.id,
                // A broker group that got its first queue after the spread has no fence to wait for.
                generation: if is_former { topic.mapping.generation } else { 0 },
                queues: 0,
                ids: places.iter().flat_map(|at| sent[*at].lookup_keys()).collect(),
                held: places.iter().filter_map(|at| sent[*at].held_key()).collect(),
            };
            if !is_former && promoted == Some(AskedReplica::Any) {
                let known = self.find_known(group, Source::Replica, question.clone(), deadline).await;
                // Only the leader may call a message a repeat: a replica can still have a value that no longer counts.
                if !known.as_ref().is_ok_and(|known| known.iter().any(Option::is_some)) {
                    return (group, places, known);
                }
            }
            let known = self.find_known(group, Source::Leader, question, deadline).await;
            (group, places, known)
        });
        for (group, places, known) in futures::future::join_all(asked).await {
            match known {
                Err(error) => places.into_iter().for_each(|at| results[at] = Some(Err(error.clone()))),
                Ok(known) => {
                    for (at, found) in places.into_iter().zip(known.chunks(Publish::LOOKUP_KEYS)) {
                        let Some(found) = messages[at].repeated_among(found) else { continue };
                        (messages[at].queue, messages[at].group) = (found.queue, group);
                        results[at] = Some(Ok(found.into()));
                    }
                }
            }
        }
    }

    /// Asks a [`Query::Known`] until the broker group rejects messages from before its generation of the mapping.
    async fn find_known(
        &self,
        group: RaftGroupId,
        source: Source,
        question: Query,
        deadline: Instant,
    ) -> Result<Vec<Option<KnownMessage>>, RequestError> {
        loop {
            let (known, _): (Option<Vec<Option<KnownMessage>>>, _) =
                self.requests.ask_records(group, question.clone(), source, deadline, deadline).await?;
            match known {
                Some(known) => return Ok(known),
                None if Instant::now() < deadline => tokio::time::sleep(FENCE_LOOK_EVERY).await,
                None => return Err(Rejection::Respread.into()),
            }
        }
    }
}

/// The limits for sending these messages.
fn limits(messages: &[Publish], deadline: Instant) -> SubmitLimits {
    let windows = messages.iter().filter_map(|message| message.options.dedup_window_ms);
    SubmitLimits { repeat_for: windows.min().map(repeat_for), ..SubmitLimits::until(deadline) }
}

/// How long a message with an unknown outcome may be sent again. After its deduplication window it would be stored twice. A
/// command can wait for the log, and clocks differ: half of the window is for that.
fn repeat_for(dedup_window_ms: u64) -> Duration {
    Duration::from_millis(dedup_window_ms / 2)
}

/// Whether a message has a message group.
fn is_ordered(message: &Publish) -> bool {
    is_named_order(message.order_hash) && message.options.lite_hash.is_none()
}

/// Assigns a message to the queue that the topic's mapping has for its message group.
fn assign_queue(message: &mut Publish, topic: &Topic) {
    let number = topic.queue_of(message.order_hash);
    message.queue.number = number;
    message.group = topic.queues[number as usize];
    message.options.generation = topic.mapping.generation;
}
