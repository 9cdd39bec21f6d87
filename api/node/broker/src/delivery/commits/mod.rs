//! Offsets that consumers commit. Most commits expect no answer, and repeat the last one. So this node writes the latest offset
//! of a queue in the background, and only if it is new, or if the cursor is behind it. While a broker group has no leader, the
//! offsets wait. A protocol that commits in this way runs [`Commits::run`]. The state machine rejects an offset that has waited beyond
//! a later change of its cursor: see [`Arrival`]. This node drops one that has outlived its topic, its consumer group or its broker
//! group.

mod repeats;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::{self, StreamExt};
use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::command::Arrival;
use machine::names::{ConsumerGroupId, RaftGroupId, TopicId};
use machine::request::{Rejection, RequestError};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::freezes::Freezes;
use crate::limits::{
    COMMIT_BEFORE_CREATION_MS, COMMIT_INTERVAL, COMMIT_KEPT, COMMITS_AT_ONCE, COMMITS_MAX, OFFSET_WAIT,
};
use crate::{Broker, ended};

/// A consumer group in a queue: the names of group and topic, and the queue's number.
pub type Key = (String, String, u32);

/// The meaning of the names in a [`Key`] when a commit arrived. A name can be used again, an id cannot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Target {
    topic: TopicId,
    /// The queue's broker group: in its successor, the offsets start at 0 again. `None` if this node did not know the queue yet.
    holder: Option<RaftGroupId>,
    /// `None` if this node did not know the consumer group yet.
    group: Option<ConsumerGroupId>,
    /// Whether the catalog noted the subscription as deleted. It has such notes for topics that keep unacknowledged messages.
    is_unsubscribed: bool,
}

impl Target {
    pub(crate) fn of(topic: &Topic, queue: u32, group: Option<&ConsumerGroup>) -> Target {
        let is_unsubscribed = group.is_some_and(|it| it.subscribed.get(&topic.id) == Some(&None));
        let holder = topic.queues.get(queue as usize).copied();
        Target { topic: topic.id, holder, group: group.map(|it| it.id), is_unsubscribed }
    }
}

/// The request that brought an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A commit without an answer. It is written at once.
    OneWay,
    /// A commit that its request writes, before the answer.
    Awaited,
    /// A pull. Some clients pull and commit on different connections, so a pull can arrive after a commit that was sent later.
    Pull,
}

#[derive(Clone, Copy)]
struct Commit {
    target: Target,
    offset: u64,
    source: Source,
    /// The last offset that was written.
    written: Option<u64>,
    /// Whether a one-way commit has arrived since the last write or check: see [`repeats`].
    needs_check: bool,
    at: Instant,
    arrival: Arrival,
}

impl Commit {
    fn waits(&self) -> bool {
        self.written != Some(self.offset)
    }

    /// Whether this offset may have been sent before `noted`, and would undo it. A client that goes back says so with a commit, or
    /// looks its offset up first.
    fn is_overtaken_by(&self, noted: &Commit) -> bool {
        self.source == Source::Pull && noted.source != Source::Pull && self.offset < noted.offset
    }

    /// The topic and the consumer group, unless they, the subscription or the broker group have ended since the commit arrived.
    fn find<'c>(&self, catalog: &'c Catalog, key: &Key) -> Option<(&'c ConsumerGroup, &'c Topic)> {
        let (group, topic) = (catalog.consumers.get(&key.0)?, catalog.topics.get(&key.1)?);
        let (then, now) = (self.target, Target::of(topic, key.2, Some(group)));
        let is_same = then.topic == topic.id
            && (then.holder.is_none() || then.holder == now.holder)
            && then.group.map_or(existed(group.created_ms, self.arrival), |id| id == group.id)
            && (then.is_unsubscribed || !now.is_unsubscribed);
        (is_same && !are_newer((group, topic), self.arrival)).then_some((group, topic))
    }
}

fn holder_of(catalog: &Catalog, key: &Key) -> Option<RaftGroupId> {
    catalog.topics.get(&key.1)?.queues.get(key.2 as usize).copied()
}

fn existed(created_ms: u64, arrival: Arrival) -> bool {
    created_ms <= arrival.at_ms.saturating_add(COMMIT_BEFORE_CREATION_MS)
}

/// After a freeze, the ids can come from a catalog that is newer than the commit.
fn are_newer((group, topic): (&ConsumerGroup, &Topic), arrival: Arrival) -> bool {
    arrival.follows_freeze && !(existed(group.created_ms, arrival) && existed(topic.created_ms, arrival))
}

/// The latest commits that came through this node.
#[derive(Default)]
pub struct Commits {
    // A mutex is enough: it is locked for each commit, never across an await.
    latest: Mutex<HashMap<Key, Commit>>,
    /// The lock of a broker group is held while its commits are written. Otherwise an earlier offset of a queue could be written after
    /// a later one. Each has its own, so that one without a leader does not delay the others.
    writing: Mutex<BTreeMap<Option<RaftGroupId>, Arc<tokio::sync::Mutex<()>>>>,
    hurry: Notify,
    repeated: Notify,
    freezes: Mutex<Freezes>,
}

impl Commits {
    /// Notes a commit, which is written soon. Returns false if too many wait: then the caller must write it.
    pub(crate) fn note(&self, key: Key, target: Target, offset: u64, source: Source) -> bool {
        let arrival = Arrival { is_deferred: true, ..self.arrival() };
        let at = Instant::now();
        let new = Commit { target, offset, source, written: None, needs_check: false, at, arrival };
        let mut latest = self.lock();
        let has_room = latest.len() < COMMITS_MAX;
        match latest.get_mut(&key) {
            Some(commit) if commit.target == target && new.is_overtaken_by(commit) => {}
            Some(commit) if commit.target == target => {
                *commit = Commit { written: commit.written, needs_check: commit.needs_check, ..new }
            }
            Some(commit) => *commit = new,
            None if has_room => drop(latest.insert(key, new)),
            None => return false,
        }
        drop(latest);
        if source == Source::OneWay {
            self.hurry.notify_one();
        }
        true
    }

    /// Dates a commit that is read now, and notes that this node runs.
    pub(crate) fn arrival(&self) -> Arrival {
        let mut freezes = self.freezes.lock().unwrap_or_else(PoisonError::into_inner);
        let now_ms = raft::clock::now_ms();
        let began_ms = freezes.tick(now_ms);
        Arrival { at_ms: began_ms.unwrap_or(now_ms), is_deferred: false, follows_freeze: began_ms.is_some() }
    }

    /// The offset of a commit that is not written yet. A client asks for it when it starts to read a queue. Others may have read
    /// the queue in between, so earlier commits do not count as written any longer.
    fn waiting(&self, key: &Key) -> Option<u64> {
        let mut latest = self.lock();
        let commit = latest.get(key)?;
        if commit.waits() {
            return Some(commit.offset);
        }
        if !commit.needs_check {
            latest.remove(key);
        }
        None
    }

    /// Tries until the deadline to write the commit that waits for a queue. Its offset must not be reported instead: only the state
    /// machine knows whether a reset has overtaken it.
    pub(crate) async fn flush(&self, broker: &Broker, key: &Key, deadline: Instant) {
        Box::pin(self.check_queue(broker, key, deadline)).await;
        let Some(offset) = self.waiting(key) else { return };
        while Instant::now() < deadline {
            // An attempt is short, because the commits of the broker group's other queues wait for its end.
            let end = deadline.min(Instant::now() + COMMIT_INTERVAL);
            let _ = timeout_at(end, Box::pin(self.write_waiting(broker, Some(&key.0), OFFSET_WAIT))).await;
            if self.waiting(key) != Some(offset) {
                return;
            }
            sleep_until(end).await;
        }
    }

    /// Forgets the commits of a consumer group in a topic, before a reset. One that is being written ends first: it must not follow
    /// the reset.
    pub async fn forget(&self, group: &str, topic: &str) {
        let drop_all = || self.lock().retain(|(of, at, _), _| of != group || at != topic);
        drop_all();
        let turns: Vec<_> =
            self.writing.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        for turn in turns {
            drop(turn.lock().await);
        }
        drop_all();
    }

    /// Writes commits until the edge stops.
    pub async fn run(&self, broker: &Broker) {
        let checks: BoxFuture<'_, ()> = Box::pin(self.watch_repeats(broker));
        tokio::join!(self.write_until_stop(broker), broker.stopping.run_until_cancelled(checks));
    }

    async fn write_until_stop(&self, broker: &Broker) {
        loop {
            let soon = timeout(COMMIT_INTERVAL, self.hurry.notified());
            let is_last = broker.stopping.run_until_cancelled(soon).await.is_none();
            if is_last {
                return;
            }
            self.write_waiting(broker, None, COMMIT_INTERVAL).await;
        }
    }

    /// Writes all waiting commits once. Those that fail for lack of a leader stay.
    pub async fn write_all(&self, broker: &Broker) {
        // Idle consumers always have repeats, so without a majority a long wait would delay every stop.
        self.write_last(broker, None, COMMIT_INTERVAL).await;
    }

    /// As [`Commits::write_all`], for one consumer group.
    pub async fn write_of(&self, broker: &Broker, group: &str) {
        self.write_last(broker, Some(group), OFFSET_WAIT).await;
    }

    /// Before a handover, repeats count like new offsets. `check_wait`: how long their checks may wait for a leader.
    async fn write_last(&self, broker: &Broker, of: Option<&str>, check_wait: Duration) {
        let write = || -> BoxFuture<'_, ()> { Box::pin(self.write_waiting(broker, of, OFFSET_WAIT)) };
        let mut all = vec![write()];
        for check in self.checks(broker, of, Instant::now() + check_wait) {
            all.push(Box::pin(async move {
                if check.await {
                    write().await;
                }
            }));
        }
        join_all(all).await;
    }

    /// `wait`: how long a broker group may have no leader. Its later commits wait until then.
    async fn write_waiting(&self, broker: &Broker, of: Option<&str>, wait: Duration) {
        let now = Instant::now();
        let deadline = now + wait;
        let waiting: Vec<Key> = {
            let mut latest = self.lock();
            latest.retain(|_, commit| {
                commit.waits() || commit.needs_check || now.saturating_duration_since(commit.at) < COMMIT_KEPT
            });
            let is_wanted = |(group, ..): &Key| of.is_none_or(|of| of == group);
            let waiting = latest.iter().filter(|(key, commit)| is_wanted(key) && commit.waits());
            waiting.map(|(key, _)| key.clone()).collect()
        };
        let writing = |key: Key| async move {
            // The commit must be read under the lock of its broker group: it may have been written or replaced meanwhile.
            let Some(commit) = self.lock().get(&key).copied().filter(Commit::waits) else { return };
            let catalog = broker.node.catalog();
            let Some(found) = commit.find(&catalog, &key) else {
                tracing::debug!(group = key.0, topic = key.1, "a commit has outlived its subscription");
                return self.rejected(&key, commit);
            };
            match write(broker, found, key.2, commit.offset, commit.arrival, deadline).await {
                Ok(()) => self.written(&key, commit.target, commit.offset, commit.at),
                Err(RequestError::Rejected(rejection)) => {
                    tracing::debug!(group = key.0, topic = key.1, %rejection, "cannot commit the offset of a client");
                    self.rejected(&key, commit);
                }
                Err(error) => tracing::debug!(%error, "an offset of a client waits"),
            }
        };
        let catalog = broker.node.catalog();
        let mut by_broker_group: BTreeMap<Option<RaftGroupId>, Vec<BoxFuture<'_, ()>>> = BTreeMap::new();
        for key in waiting {
            by_broker_group.entry(holder_of(&catalog, &key)).or_default().push(Box::pin(writing(key)));
        }
        self.run_each(by_broker_group).await;
    }

    /// Runs the writes of each broker group under its lock.
    async fn run_each(&self, by_broker_group: BTreeMap<Option<RaftGroupId>, Vec<BoxFuture<'_, ()>>>) {
        let mut all: Vec<BoxFuture<'_, ()>> = Vec::new();
        for (holder, writes) in by_broker_group {
            let turn = self.turn_of(holder);
            all.push(Box::pin(async move {
                let _turn = turn.lock().await;
                stream::iter(writes).buffer_unordered(COMMITS_AT_ONCE).collect::<()>().await;
            }));
        }
        join_all(all).await;
    }

    fn turn_of(&self, holder: Option<RaftGroupId>) -> Arc<tokio::sync::Mutex<()>> {
        self.writing.lock().unwrap_or_else(PoisonError::into_inner).entry(holder).or_default().clone()
    }

    /// Notes that the offset of a commit from `at` is written. A later repeat still needs its check: a late commit may have followed
    /// the write.
    pub(crate) fn written(&self, key: &Key, target: Target, offset: u64, at: Instant) {
        if let Some(commit) = self.lock().get_mut(key) {
            commit.written = (commit.target == target).then_some(offset);
            commit.needs_check &= commit.at > at;
        }
    }

    /// Forgets a rejected commit, so that a repeat of it is written. One that has arrived meanwhile still waits.
    fn rejected(&self, key: &Key, commit: Commit) {
        let mut latest = self.lock();
        match latest.get_mut(key) {
            Some(newer) if newer.at != commit.at => newer.written = None,
            _ => _ = latest.remove(key),
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Commit>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Notes that this node runs, until the edge stops. Otherwise a pause between two commits would count as a freeze.
pub(crate) async fn watch_freezes(broker: Arc<Broker>) {
    while !broker.stopping.is_cancelled() {
        broker.commits.arrival();
        broker.stopping.run_until_cancelled(sleep(COMMIT_INTERVAL)).await;
    }
}

/// Commits an offset. Without an earlier read, that subscribes the consumer group.
///
/// # Errors
/// If the topic or the consumer group does not exist, the commit is late, or the broker group had no leader until the deadline.
pub(crate) async fn write(
    broker: &Broker,
    (consumer, topic): (&ConsumerGroup, &Topic),
    queue: u32,
    offset: u64,
    arrival: Arrival,
    deadline: Instant,
) -> Result<(), RequestError> {
    // A note in the catalog would bring a deleted subscription back before the state machine can reject the commit.
    let needs_note = arrival.follows_freeze && ended::unnoted_start_ms(broker, consumer, topic).is_some();
    if needs_note || are_newer((consumer, topic), arrival) {
        let why = errors::text!(
            "this node was paused, so the commit may be older than its subscription: try again"
        );
        return Err(Rejection::Full(why).into());
    }
    // An offset beyond the end is one of the lost broker group. It would move the cursor to the end, past new messages.
    if broker.node.catalog().has_lost_cursor(consumer, topic, queue)
        && offset > broker.node.offsets().cursor(topic, queue, None, deadline).await?.state.end
    {
        return Ok(());
    }
    // The commit for a queue that does not exist is refused, so it must create no subscription.
    if (queue as usize) < topic.queues.len() {
        let is_first = !broker.readers.has_subscribed(consumer.id, topic.id);
        ended::before_subscription(broker, (consumer, topic), is_first, false, deadline).await?;
    }
    broker.node.offsets().commit(consumer, topic, queue, offset, arrival, deadline).await
}
