//! The topics that a consumer group reads, and its lag there. [`machine::Machine::lag`] counts it.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::{Catalog, ConsumerGroup, RETRIES_PREFIX, StartFrom, Topic};
use machine::features::FeatureLevel;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::query::{Query, QueuePlace};
use machine::request::RequestError;
use machine::rules::keeping::{self, Subscriptions};
use machine::{CursorLag, MachineFailure};
use tokio::time::Instant;

use crate::clock;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::LAG_CURSORS_AT_ONCE;
use crate::requests::ask::Source;
use crate::requests::{Offsets, Requests};
use crate::routing::Reply;

impl<'a> Offsets<'a> {
    /// As [`Offsets::cursors`], for the lag. A queue without a cursor has the offsets of the consumer group's start. The first
    /// queue in each broker group also counts the unacked messages of the lite topics there.
    ///
    /// # Errors
    /// As [`Offsets::cursors`].
    #[inline(never)]
    pub fn lags(
        self,
        topic: &'a Topic,
        consumer: &'a ConsumerGroup,
        deadline: Instant,
    ) -> Reply<'a, Vec<QueuePlace>> {
        Box::pin(self.lags_from(Source::Leader, topic, consumer, deadline))
    }

    /// As [`Offsets::lags`], from this node's replicas: see [`Offsets::local_cursors`].
    ///
    /// # Errors
    /// As [`Offsets::local_cursors`].
    #[inline(never)]
    pub fn local_lags(
        self,
        topic: &'a Topic,
        consumer: &'a ConsumerGroup,
        deadline: Instant,
    ) -> Reply<'a, Vec<QueuePlace>> {
        Box::pin(self.lags_from(Source::Replica, topic, consumer, deadline))
    }

    /// Whether [`Offsets::local_lags`] is up to date in a broker group: this node's replica follows a leader, or it has none.
    pub fn is_current(self, group: RaftGroupId) -> bool {
        self.router.groups.get(group).is_none_or(|group| self.router.replica_readiness(group).is_ok())
    }

    /// The topics to which a consumer group subscribes, and that of its retries.
    ///
    /// # Errors
    /// As [`Offsets::local_cursors`].
    #[inline(never)]
    pub fn topics_read(self, consumer: ConsumerGroupId, deadline: Instant) -> Reply<'a, BTreeSet<TopicId>> {
        Box::pin(async move {
            let catalog = self.router.catalog.latest();
            let own = catalog
                .consumers
                .values()
                .find(|it| it.id == consumer)
                .and_then(|it| it.retries_in(&catalog));
            let mut topics: BTreeSet<TopicId> = own.map(|topic| topic.id).into_iter().collect();
            for group in self.router.broker_groups() {
                if self.requests.lists_subscriptions(group) {
                    let pairs =
                        self.requests.subscriptions(group, Some(consumer), Source::Replica, deadline).await?;
                    topics.extend(pairs.into_iter().map(|(_, topic)| topic));
                    continue;
                }
                let all: Vec<QueueKey> =
                    catalog.topics.values().flat_map(|topic| topic.queues_of(group)).collect();
                for queues in all.chunks(LAG_CURSORS_AT_ONCE) {
                    let question =
                        Query::Places { queues: queues.to_vec(), consumer: Some(consumer), start: None };
                    let places: Vec<QueuePlace> = self.requests.ask(group, question, deadline).await?;
                    topics.extend(
                        queues
                            .iter()
                            .zip(places)
                            .filter(|(_, place)| place.begun)
                            .map(|(queue, _)| queue.topic),
                    );
                }
            }
            Ok(topics)
        })
    }

    async fn lags_from(
        self,
        source: Source,
        topic: &Topic,
        consumer: &ConsumerGroup,
        deadline: Instant,
    ) -> Result<Vec<QueuePlace>, RequestError> {
        let start = Some(self.router.catalog.latest().start_of(consumer, topic));
        let consumer = Some(consumer.id);
        let mut places = BTreeMap::new();
        for group in topic.groups() {
            let question = Query::Places { queues: topic.queues_of(group).collect(), consumer, start };
            let (found, _): (Vec<QueuePlace>, _) =
                self.requests.ask_records(group, question, source, deadline, deadline).await?;
            places.extend(topic.queues_of(group).zip(found));
        }
        Ok(places.into_values().collect())
    }
}

impl Requests {
    /// Whether [`Requests::subscriptions`] can answer. A leader of an older version does not know the query.
    pub(crate) fn lists_subscriptions(&self, group: RaftGroupId) -> bool {
        self.router.groups.get(group).is_some() || self.router.knows(FeatureLevel::SUBSCRIPTIONS)
    }

    /// The subscriptions in a broker group, of one consumer group or of all. They include those that the catalog notes for its
    /// topics, because their cursors may be lost.
    pub(crate) async fn subscriptions(
        &self,
        group: RaftGroupId,
        only: Option<ConsumerGroupId>,
        source: Source,
        deadline: Instant,
    ) -> Result<Subscriptions, RequestError> {
        let mut found = Subscriptions::new();
        loop {
            // Ids start at 1.
            let after = found.last().copied().unwrap_or((only.unwrap_or(ConsumerGroupId(0)), TopicId(0)));
            let question = Query::Subscriptions { after, max: LAG_CURSORS_AT_ONCE };
            let (mut page, _): (Vec<(ConsumerGroupId, TopicId)>, _) =
                self.ask_records(group, question, source, deadline, deadline).await?;
            page.retain(|(consumer, _)| only.is_none_or(|only| only == *consumer));
            found.extend(&page);
            if page.len() < LAG_CURSORS_AT_ONCE {
                break;
            }
        }
        let catalog = self.router.catalog.latest();
        found.extend(keeping::noted(&catalog, only, |topic| topic.queues.contains(&group)));
        Ok(found)
    }
}

/// Visits the lags of a consumer group in these queues of one topic, then in its lite topics. The state machine is locked for one
/// queue at a time. May block on the disk.
pub(crate) fn each_lag(
    group: &Group,
    catalog: &Catalog,
    (consumer, start): (ConsumerGroupId, StartFrom),
    topic: Option<&Topic>,
    queues: &[QueueKey],
    now_ms: u64,
    mut visit: impl FnMut(&CursorLag),
) -> Result<(), MachineFailure> {
    let owner = topic.and_then(|topic| catalog.consumers.get(topic.name.strip_prefix(RETRIES_PREFIX)?));
    let has_retries = owner.is_some_and(|owner| owner.id == consumer);
    let mut queues = queues.to_vec();
    while let Some(last) = queues.last().copied() {
        for queue in queues {
            let lag = group.replica().broker().lag(consumer, queue, start, has_retries, now_ms)?;
            visit(&lag);
        }
        queues = group.replica().broker().lite_cursors(consumer, last, LAG_CURSORS_AT_ONCE);
        if !queues.is_empty() {
            std::thread::yield_now();
        }
    }
    Ok(())
}

/// Answers [`Query::Places`] with a start.
pub(super) fn places(
    group: &Group,
    catalog: &Catalog,
    reader: (ConsumerGroupId, StartFrom),
    queues: &[QueueKey],
) -> Result<Vec<QueuePlace>, MachineFailure> {
    let mut places: Vec<QueuePlace> = Vec::with_capacity(queues.len());
    let topic = queues.first().and_then(|queue| catalog.topic_by_id(queue.topic));
    each_lag(group, catalog, reader, topic, queues, clock::now_ms(), |lag| {
        match places.len() < queues.len() {
            true => places.push(lag.place),
            false => {
                places[0].state.unsettled += lag.place.state.lag();
                places[0].state.in_flight += lag.place.state.in_flight;
            }
        }
    })?;
    Ok(places)
}
