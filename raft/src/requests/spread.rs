//! Starts and cancels spreads of message groups over more queues. `duties/spread_driver.rs` finishes them.

use std::time::Duration;

use machine::catalog::{Topic, distinct};
use machine::features::FeatureLevel;
use machine::names::ConsumerGroupId;
use machine::query::{Query, UnackedCount};
use machine::request::Rejection;
use machine::{MetaAction, SpreadAction};
use tokio::time::Instant;

use crate::latest::Latest;
use crate::requests::{Search, Topics};
use crate::routing::Reply;

impl<'a> Topics<'a> {
    /// Starts to spread the message groups of a topic over all of its queues, and returns the topic. If they are
    /// spread already, nothing starts. A spread that takes longer than `within` is cancelled.
    ///
    /// # Errors
    /// [`machine::request::Rejection::TopicNotFound`]. [`machine::request::Rejection::Invalid`] if the topic has no
    /// message groups, or the cluster is below the feature level [`machine::features::FeatureLevel::SPREAD`].
    #[inline(never)]
    pub fn spread(self, name: &'a str, within: Duration, deadline: Instant) -> Reply<'a, Topic> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::SPREAD)?;
            let within_ms = within.as_millis() as u64;
            self.change_topic(
                MetaAction::Spread(SpreadAction::Begin { name: name.to_owned(), within_ms }),
                deadline,
            )
            .await
        })
    }

    /// Cancels the running spread of a topic, if there is one, and returns the topic.
    ///
    /// # Errors
    /// [`machine::request::Rejection::TopicNotFound`].
    #[inline(never)]
    pub fn cancel_spread(self, name: &'a str, deadline: Instant) -> Reply<'a, Topic> {
        Box::pin(async move {
            let topic = self.router.catalog.latest().topics.get(name).cloned();
            let topic = topic.ok_or_else(|| Rejection::TopicNotFound { name: name.to_owned() })?;
            let Some(step) = topic.mapping.spreading else { return Ok(topic) };
            let why = "an operator cancelled it".to_owned();
            let action = SpreadAction::GiveUp { topic: topic.id, generation: step.generation, why };
            self.change_topic(MetaAction::Spread(action), deadline).await
        })
    }
}

impl<'a> Search<'a> {
    /// The FIFO consumer groups with unacked messages from before the last spread of a topic, and the highest
    /// possible number of these messages. Consumer groups that never read the topic are left out.
    ///
    /// # Errors
    /// If a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn behind_spread(self, topic: &'a Topic, deadline: Instant) -> Reply<'a, Vec<(String, u64)>> {
        Box::pin(async move {
            let Some(step) = topic.mapping.steps.last() else { return Ok(Vec::new()) };
            let catalog = self.router.catalog.latest();
            let fifo = || catalog.consumers.values().filter(|consumer| consumer.fifo);
            let consumers: Vec<ConsumerGroupId> = fifo().map(|consumer| consumer.id).collect();
            let mut behind: Vec<(String, u64, bool)> =
                fifo().map(|consumer| (consumer.name.clone(), 0, false)).collect();
            for group in distinct(&topic.queues[..step.from as usize]) {
                let (topic, consumers) = (topic.id, consumers.clone());
                let question = Query::Unsettled { topic, generation: step.generation, consumers };
                let found: Option<Vec<UnackedCount>> = self.requests.ask(group, question, deadline).await?;
                for (of, found) in behind.iter_mut().zip(found.unwrap_or_default()) {
                    (of.1, of.2) = (of.1 + found.messages, of.2 || found.begun);
                }
            }
            behind.retain(|(_, messages, begun)| *messages > 0 && *begun);
            Ok(behind.into_iter().map(|(name, messages, _)| (name, messages)).collect())
        })
    }
}
