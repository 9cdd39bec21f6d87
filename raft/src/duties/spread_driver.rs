//! Drives spreads of a topic's message groups over more queues. An operator starts a spread; the leader of `meta`
//! finishes it.
//!
//! Every broker group with a queue of the topic fences its queues (see `raft/machine/src/messages/spread.rs`). When
//! all have, `meta` changes the mapping. From the first fence to that change, messages with a message group are
//! delayed, for a few round trips. If a broker group does not fence its queues in time, because it has no leader or
//! transactions are open, the spread is cancelled. The old mapping then stays, under the spread's generation, and the
//! delayed messages continue.

use std::sync::Arc;
use std::time::Duration;

use machine::catalog::{Spreading, Topic, distinct};
use machine::command;
use machine::features::FeatureLevel;
use machine::names::ConsumerGroupId;
use machine::outcome::Outcome;
use machine::query::{Answer, Query};
use machine::request::{Rejection, RequestError};
use machine::{MetaAction, SpreadAction};
use tokio::time::{Instant, timeout_at};

use crate::clock;
use crate::group::Group;
use crate::latest::{Latest, TakeLatest};
use crate::node::{NodeInner, unexpected};
use crate::requests::ask::Source;
use crate::routing::route::Leader;

/// How often the leader of `meta` looks for running spreads, if no change of the catalog reports one.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout for a broker group to fence its queues.
const FENCE_WITHIN: Duration = Duration::from_secs(2);
/// Minimum of this timeout near the end of a spread.
const FENCE_WITHIN_MIN: Duration = Duration::from_millis(500);
/// Pause before it is asked again.
const REST: Duration = Duration::from_millis(50);
/// Timeout for a decision of `meta`.
const DECISION_WAIT_MAX: Duration = Duration::from_secs(10);

/// Drives spreads while this node leads `meta`.
pub(crate) async fn keep_spreading(node: Arc<NodeInner>, meta: Group) {
    let mut catalog = node.catalog.clone();
    loop {
        let work = async {
            let begun: Vec<Topic> = match matches!(node.leader(meta.id), Leader::Here) {
                false => Vec::new(),
                true => {
                    let known = catalog.take_latest();
                    let begun = known.topics.values().filter(|topic| topic.mapping.spreading.is_some());
                    begun.cloned().collect()
                }
            };
            let driven = begun.iter().filter_map(|topic| Some((topic, topic.mapping.spreading?)));
            futures::future::join_all(driven.map(|(topic, step)| drive(&node, topic, step))).await;
            let wake = if begun.is_empty() { node.rhythm.next(LOOK_EVERY) } else { Instant::now() + REST };
            timeout_at(wake, catalog.changed()).await
        };
        match node.unless_stopped(work).await {
            None => return,
            // `meta` has stopped because a disk failed. The node is about to stop, too.
            Some(Ok(Err(_))) => return,
            Some(_) => {}
        }
    }
}

/// Asks the broker groups to fence their queues. Finishes the spread if they have, or cancels it if it takes too
/// long. May be repeated.
async fn drive(node: &NodeInner, topic: &Topic, step: Spreading) {
    let Spreading { generation, from, to, until_ms, .. } = step;
    let fence = command::encode_fence_queues(topic.id, generation, from, to);
    let left = Duration::from_millis(until_ms.saturating_sub(clock::now_ms()));
    // Long enough for a useful error, even in the last attempt.
    let deadline = Instant::now() + left.clamp(FENCE_WITHIN_MIN, FENCE_WITHIN);
    let groups = distinct(&topic.queues[..to as usize]);
    let fences = groups.into_iter().map(|group| node.submit_done(group, fence.clone(), deadline));
    let fenced: Result<(), RequestError> = futures::future::join_all(fences).await.into_iter().collect();
    let action = match fenced {
        Ok(()) => SpreadAction::Finish { topic: topic.id, generation },
        Err(error) if clock::now_ms() >= until_ms => {
            SpreadAction::GiveUp { topic: topic.id, generation, why: error.to_string() }
        }
        Err(error) => {
            tracing::debug!(topic = topic.name, %error, "not all broker groups have fenced their queues");
            return;
        }
    };
    let finished = matches!(action, SpreadAction::Finish { .. });
    match node.change(MetaAction::Spread(action), Instant::now() + DECISION_WAIT_MAX).await {
        Ok(_) if finished => tracing::info!(topic = topic.name, from, to, "spread finished"),
        Ok(_) => tracing::warn!(
            topic = topic.name,
            from,
            to,
            "spread cancelled: message groups stay in their queues"
        ),
        Err(error) => tracing::warn!(topic = topic.name, %error, "the end of a spread is not decided yet"),
    }
}

impl NodeInner {
    /// See [`crate::node::Topics::spread`].
    pub(crate) async fn spread_topic(
        &self,
        name: &str,
        within: Duration,
        deadline: Instant,
    ) -> Result<Topic, RequestError> {
        self.needs(FeatureLevel::SPREAD)?;
        let within_ms = within.as_millis() as u64;
        self.change_spread(SpreadAction::Begin { name: name.to_owned(), within_ms }, deadline).await
    }

    /// See [`crate::node::Topics::cancel_spread`].
    pub(crate) async fn cancel_spread(&self, name: &str, deadline: Instant) -> Result<Topic, RequestError> {
        let topic = self.catalog.latest().topics.get(name).cloned();
        let topic = topic.ok_or_else(|| Rejection::TopicNotFound { name: name.to_owned() })?;
        let Some(step) = topic.mapping.spreading else { return Ok(topic) };
        let why = "an operator cancelled it".to_owned();
        let action = SpreadAction::GiveUp { topic: topic.id, generation: step.generation, why };
        self.change_spread(action, deadline).await
    }

    /// See [`crate::node::Search::behind_spread`].
    pub(crate) async fn behind_spread(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<Vec<(String, u64)>, RequestError> {
        let Some(step) = topic.mapping.steps.last() else { return Ok(Vec::new()) };
        let catalog = self.catalog.latest();
        let fifo = || catalog.consumers.values().filter(|consumer| consumer.fifo);
        let consumers: Vec<ConsumerGroupId> = fifo().map(|consumer| consumer.id).collect();
        let mut behind: Vec<(String, u64, bool)> =
            fifo().map(|consumer| (consumer.name.clone(), 0, false)).collect();
        for group in distinct(&topic.queues[..step.from as usize]) {
            let (topic, consumers) = (topic.id, consumers.clone());
            let question = Query::Unsettled { topic, generation: step.generation, consumers };
            match self.ask(group, question, Source::Leader, deadline, deadline).await?.0 {
                Answer::Unsettled(Some(found)) => {
                    for (of, found) in behind.iter_mut().zip(found) {
                        (of.1, of.2) = (of.1 + found.messages, of.2 || found.begun);
                    }
                }
                Answer::Unsettled(None) => {}
                other => {
                    return Err(RequestError::Unknown { reason: format!("expected counts, got {other:?}") });
                }
            }
        }
        behind.retain(|(_, messages, begun)| *messages > 0 && *begun);
        Ok(behind.into_iter().map(|(name, messages, _)| (name, messages)).collect())
    }

    async fn change_spread(&self, action: SpreadAction, deadline: Instant) -> Result<Topic, RequestError> {
        match self.change(MetaAction::Spread(action), deadline).await? {
            Outcome::Topic(topic) => Ok(*topic),
            other => Err(unexpected(other)),
        }
    }

    /// Takes back the clearances of a consumer group for the topic's spreads, in all of the topic's broker groups,
    /// before its cursors are set. For a while, clearances based on earlier answers are rejected, too.
    pub(crate) async fn forget_cleared(
        &self,
        consumer: ConsumerGroupId,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        if topic.mapping.generation == 0 && topic.mapping.spreading.is_none() {
            return Ok(());
        }
        let catalog = self.catalog.latest();
        if !catalog.consumers.values().any(|known| known.id == consumer && known.fifo) {
            return Ok(());
        }
        let forget = command::encode_clear_spread(topic.id, consumer, 0, 0);
        let groups = topic.groups().into_iter();
        let all = groups.map(|group| self.submit_done(group, forget.clone(), deadline));
        futures::future::join_all(all).await.into_iter().collect()
    }
}
