//! Measures the lag of consumer groups, and the size of topics ([`super::usage`]). Each node sums them up over the
//! broker groups that it leads, so the sum over all nodes is right.
//!
//! There may be a million cursors, and a scrape every few seconds. So the lag is computed in the background, by walks
//! over all cursors. A walk reads a few cursors at a time, and unlocks the state machine between these steps. A
//! scrape starts a walk if the last one is old enough, waits for it a moment, and returns the newest result. After a
//! long walk, at least [`LAG_REST_FACTOR`] times its duration must pass before the next one. So walks use at most a
//! few percent of one core, however many cursors there are. Without scrapes only the client edge asks, for its history:
//! every ten seconds, and less often if walks take long.
//!
//! The age of the oldest unacked message is in memory if the consumer group keeps up. Otherwise the walk must read a
//! row. For a consumer group without progress it is always the same row, so the result is remembered. A walk reads at
//! most [`LAG_ROWS_READ_MAX`] rows.
//!
//! The same walk finds what holds up messages: see [`crate::reports::stuck`] and [`crate::reports::jobs`].

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use machine::CursorLag;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::rules::keeping::Subscriptions;
use store::tables::queues::consume_queue::Block;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::clock;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{
    LAG_KNOWN_MAX, LAG_PAIRS_MAX, LAG_REST_FACTOR, LAG_ROWS_READ_MAX, LAG_SUBSCRIPTIONS_WAIT, LAG_WAIT,
};
use crate::reports::Reports;
use crate::reports::growth::EarlierLags;
use crate::reports::jobs::{Census, JobReport, Reached, Reading};
use crate::reports::stuck::{Stuck, StuckMessage, StuckSearch};
use crate::reports::usage::{self, SizeSamples, TopicUsage};
use crate::requests::Requests;
use crate::requests::lag::each_lag;
use crate::routing::Router;
use crate::routing::route::Leader;

/// The lag of a consumer group in a topic, over the broker groups that this node leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Number of messages that are not acknowledged.
    pub messages: u64,
    /// Number of leased messages.
    pub in_flight: u64,
    /// Number of messages that were never delivered or wait for redelivery.
    pub ready: u64,
    /// When the oldest unacked message was stored, in milliseconds since 1970.
    pub oldest_ms: Option<u64>,
    /// When the last message was stored in a queue with ready messages, in milliseconds since 1970.
    pub newest_ms: Option<u64>,
    /// How much `ready` has grown over [`LagReport::grown_over`]. `None` if that is unknown.
    pub grown: Option<i64>,
    /// Number of stuck messages: see [`StuckMessage::is_stuck`].
    pub stuck: u64,
    /// Number of message groups that wait for one of these.
    pub blocked_groups: u64,
}

/// The result of a walk over all cursors and queues.
#[derive(Clone, Debug, Default)]
pub struct LagReport {
    /// The broker groups that this node leads.
    pub groups: Vec<RaftGroupId>,
    /// By consumer group and topic: at most [`LAG_PAIRS_MAX`] pairs, those with the smallest ids.
    pub lags: BTreeMap<(ConsumerGroupId, TopicId), Lag>,
    /// The sum of all other pairs.
    pub others: Lag,
    /// The messages of topics: at most [`crate::limits::USAGE_TOPICS_MAX`] topics, those with the smallest ids.
    pub topics: BTreeMap<TopicId, TopicUsage>,
    /// Number of queues whose oldest unacked message was not read, because there were too many.
    pub unlooked: u64,
    /// Duration of the walk.
    pub took: Duration,
    /// The time over which the growth was measured.
    pub grown_over: Duration,
    /// What holds up messages.
    pub stuck: Stuck,
    /// The jobs of topics.
    pub jobs: JobReport,
    /// The limits that are reached, once for each broker group: at most [`crate::limits::LIMITS_REACHED_MAX`].
    pub reached: Vec<Reached>,
    /// Number of further ones.
    pub more_reached: u64,
}

impl Lag {
    fn add(&mut self, lag: &CursorLag, oldest_ms: Option<u64>) {
        let state = &lag.place.state;
        self.messages += state.lag();
        self.in_flight += state.in_flight;
        self.ready += state.ready();
        let both = self.oldest_ms.into_iter().chain(oldest_ms);
        self.oldest_ms = both.min();
        if state.ready() > 0 {
            self.newest_ms = self.newest_ms.max(lag.newest_ms);
        }
    }
}

/// What a walk remembers for the next one.
#[derive(Debug, Default)]
struct Known {
    /// The offsets of rows that were read, and the times when their messages were stored.
    rows: HashMap<(RaftGroupId, ConsumerGroupId, QueueKey), (u64, u64)>,
    sizes: SizeSamples,
    /// Those of all broker groups: a cursor in one of them makes the topic's queues count in all.
    subscriptions: BTreeMap<RaftGroupId, Subscriptions>,
}

impl Known {
    /// A broker group that does not answer keeps its last subscriptions.
    async fn update_subscriptions(&mut self, router: &Router, requests: &Requests) {
        let deadline = Instant::now() + LAG_SUBSCRIPTIONS_WAIT;
        let mut groups: Vec<RaftGroupId> =
            router.broker_groups().filter(|group| requests.lists_subscriptions(*group)).collect();
        self.subscriptions.retain(|group, _| groups.contains(group));
        groups.retain(|group| {
            router.groups.get(*group).is_some() || !matches!(router.leader(*group), Leader::Unknown)
        });
        let answers = join_all(groups.iter().map(|group| {
            requests.subscriptions(*group, None, crate::requests::ask::Source::Replica, deadline)
        }))
        .await;
        self.subscriptions
            .extend(groups.into_iter().zip(answers).filter_map(|(group, pairs)| Some((group, pairs.ok()?))));
    }
}

#[derive(Debug, Default)]
struct Walks {
    /// When the last walk ended.
    ended: Option<Instant>,
    goes_on: bool,
    known: Known,
    earlier: EarlierLags,
}

/// The result of the last walk. In memory only.
#[derive(Debug)]
pub(crate) struct LagCache {
    report: watch::Sender<Arc<LagReport>>,
    // A mutex, because several scrapes may run at once. Never locked across an await.
    walks: Mutex<Walks>,
}

impl Default for LagCache {
    fn default() -> LagCache {
        LagCache { report: watch::Sender::new(Arc::default()), walks: Mutex::default() }
    }
}

impl LagCache {
    fn walks(&self) -> MutexGuard<'_, Walks> {
        self.walks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a walk if one is due. Returns the remembered rows.
    fn begin(&self) -> Option<Known> {
        let rest = self.report.peek(|report| report.took) * LAG_REST_FACTOR;
        let mut walks = self.walks();
        let rested = walks.ended.is_none_or(|ended| ended.elapsed() >= rest);
        if walks.goes_on || !rested {
            return None;
        }
        walks.goes_on = true;
        Some(std::mem::take(&mut walks.known))
    }

    fn end(&self, mut report: LagReport, known: Known) {
        let now = Instant::now();
        {
            let mut walks = self.walks();
            assert!(walks.goes_on, "a walk over {:?} ends that has not begun", report.groups);
            walks.earlier.compare(&mut report, now);
            (walks.ended, walks.goes_on, walks.known) = (Some(now), false, known);
        }
        self.report.send_replace(Arc::new(report));
    }
}

impl Reports {
    /// The lag of consumer groups and the size of topics in the broker groups that this node leads, as of a moment ago.
    #[inline(never)]
    pub fn lags(&self) -> BoxFuture<'_, Arc<LagReport>> {
        Box::pin(async move {
            let mut report = self.lag.report.subscribe();
            if let Some(mut known) = self.lag.begin() {
                let (router, requests, cache) =
                    (self.router.clone(), self.requests.clone(), self.lag.clone());
                self.router.spawn(async move {
                    known.update_subscriptions(&router, &requests).await;
                    let walked = crate::platform::spawn_blocking(move || walk(&router, known)).await;
                    let (report, known) = walked.unwrap_or_default();
                    cache.end(report, known);
                });
            }
            let goes_on = self.lag.walks().goes_on;
            if goes_on {
                let _ = tokio::time::timeout(LAG_WAIT, report.changed()).await;
            }
            report.latest()
        })
    }
}

#[derive(Default)]
struct Walk {
    report: LagReport,
    known: Known,
    /// The rows to remember for the next walk.
    found: Known,
    rows_read: usize,
}

impl Walk {
    /// Returns when the oldest unacked message was stored.
    fn take(&mut self, group: &Group, lag: &CursorLag) -> Option<u64> {
        let oldest_ms = match (lag.oldest, lag.oldest_ms) {
            (Some(offset), None) => self.stored_ms(group, lag, offset),
            (_, known) => known,
        };
        self.sum(lag.consumer, lag.queue.topic).add(lag, oldest_ms);
        oldest_ms
    }

    fn count(&mut self, found: &StuckMessage) {
        let sum = self.sum(found.message.consumer, found.message.queue.topic);
        sum.stuck += 1;
        sum.blocked_groups += u64::from(found.message.behind > 0);
    }

    /// The sum for a consumer group and a topic, or that of all further pairs.
    fn sum(&mut self, consumer: ConsumerGroupId, topic: TopicId) -> &mut Lag {
        let pair = (consumer, topic);
        let is_new = !self.report.lags.contains_key(&pair);
        match is_new && self.report.lags.len() >= LAG_PAIRS_MAX {
            true => &mut self.report.others,
            false => self.report.lags.entry(pair).or_default(),
        }
    }

    /// When a message was stored, if that is not in memory.
    fn stored_ms(&mut self, group: &Group, lag: &CursorLag, offset: u64) -> Option<u64> {
        let place = (group.id, lag.consumer, lag.queue);
        let known =
            self.known.rows.get(&place).filter(|(at, _)| *at == offset).map(|(_, stored_ms)| *stored_ms);
        let stored_ms = known.or_else(|| self.read(group, lag.queue, offset));
        match stored_ms {
            Some(stored_ms) if self.found.rows.len() < LAG_KNOWN_MAX => {
                self.found.rows.insert(place, (offset, stored_ms));
            }
            Some(_) => {}
            None => self.report.unlooked += 1,
        }
        stored_ms
    }

    fn read(&mut self, group: &Group, queue: QueueKey, offset: u64) -> Option<u64> {
        if self.rows_read >= LAG_ROWS_READ_MAX {
            return None;
        }
        self.rows_read += 1;
        let tables = group.replica().tables().clone();
        let numbers = (queue.topic.0, queue.number);
        // A read error is reported elsewhere, by tasks that need the row.
        let block = Block::at_or_before(&tables, numbers, offset).ok()??;
        Some(block.messages_from(offset).next().map_or(block.newest_ms(), |(_, stored_ms, _)| stored_ms))
    }
}

/// Reads all cursors and queues of the broker groups that this node leads. May block on the disk.
fn walk(router: &Router, known: Known) -> (LagReport, Known) {
    let begun = std::time::Instant::now();
    let mut walk = Walk { known, ..Walk::default() };
    let catalog = router.catalog.latest();
    let now_ms = clock::now_ms();
    let mut stuck = StuckSearch::new(now_ms, &catalog);
    let led = router.groups.values().filter(|group| group.id != RaftGroupId::META && group.serves(router.id));
    walk.found.subscriptions = std::mem::take(&mut walk.known.subscriptions);
    let retries = catalog.consumers.values().filter_map(|it| Some((it.id, it.retries_in(&catalog)?.id)));
    let subscriptions: Subscriptions =
        walk.found.subscriptions.values().flatten().copied().chain(retries).collect();
    let consumers: HashMap<_, _> = catalog.consumers.values().map(|it| (it.id, it)).collect();
    let topics: HashMap<_, _> = catalog.topics.values().map(|topic| (topic.id, topic)).collect();
    let mut census = Census::new(&catalog, &topics, &subscriptions, now_ms);
    for group in led {
        // A leader without a quorum may have a successor, so its broker group counts as silent. It names only waiting messages.
        if !router.hears_leader(group) {
            stuck.waiting(group);
            continue;
        }
        let counted =
            subscriptions.iter().take_while(|_| !router.is_stopping()).try_for_each(|(consumer, topic)| {
                let Some((consumer, topic)) = consumers.get(consumer).zip(topics.get(topic)) else {
                    return Ok(());
                };
                let queues: Vec<QueueKey> = topic.queues_of(group.id).collect();
                let mut reading = Reading::default();
                each_lag(
                    group,
                    &catalog,
                    (consumer.id, catalog.start_of(consumer, topic)),
                    Some(topic),
                    &queues,
                    now_ms,
                    |lag| {
                        reading.add(group, lag, walk.take(group, lag), now_ms);
                    },
                )
                .map(|()| census.reader(group, consumer, topic.id, &reading))
            });
        // Otherwise its lag is unknown. A read error is reported elsewhere, by tasks that need the row.
        if counted.is_ok() && !router.is_stopping() {
            walk.report.groups.push(group.id);
        }
        let mut after = None;
        while !router.is_stopping() {
            after = stuck.messages(group, after, |found| walk.count(found));
            if after.is_none() {
                break;
            }
            std::thread::yield_now();
        }
        stuck.dead_letters(group);
        stuck.waiting(group);
        let stops = || router.is_stopping();
        let stored = |topic, messages| census.stored(topic, messages);
        usage::add(group, &walk.known.sizes, &mut walk.found.sizes, &mut walk.report.topics, stops, stored);
        census.end_group(group);
    }
    (walk.report.jobs, walk.report.reached, walk.report.more_reached) =
        census.done(|id| consumers.contains_key(&id));
    walk.report.stuck = stuck.done(router);
    walk.report.took = begun.elapsed();
    (walk.report, walk.found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_that_took_long_is_not_made_again_soon() {
        let cache = LagCache::default();
        let known = cache.begin().expect("the first scrape begins a walk");
        assert!(cache.begin().is_none(), "two walks at the same time");
        cache.end(LagReport { took: Duration::from_secs(3), ..LagReport::default() }, known);
        assert!(cache.begin().is_none(), "a walk without a pause");
        cache.walks().ended = Some(Instant::now() - Duration::from_secs(3) * LAG_REST_FACTOR);
        assert!(cache.begin().is_some(), "no walk after the pause");
    }
    #[test]
    fn a_lag_is_not_kept_longer_than_its_cost_requires() {
        let cache = LagCache::default();
        let known = cache.begin().expect("the first scrape begins a walk");
        cache.end(LagReport { took: Duration::from_millis(1), ..LagReport::default() }, known);
        cache.walks().ended = Some(Instant::now() - Duration::from_millis(1) * LAG_REST_FACTOR);
        assert!(cache.begin().is_some(), "a program that changed the offsets gets the lag of before");
    }
}
