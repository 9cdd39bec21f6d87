//! Offsets that consumers commit. Most commits expect no answer, and repeat the last one. So this node writes the latest offset
//! of a queue in the background, and only if it is new. While a broker group has no leader, the offsets wait. A
//! protocol that commits in this way runs [`Commits::run`]. The state machine rejects an offset that has waited beyond a later
//! change of its cursor: see [`Arrival`].

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::{self, StreamExt};
use machine::command::Arrival;
use machine::names::RaftGroupId;
use machine::request::{Rejection, RequestError};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::limits::{COMMIT_INTERVAL, COMMIT_KEPT, COMMITS_AT_ONCE, COMMITS_MAX, OFFSET_WAIT};
use crate::{Broker, ended};

/// A consumer group in a queue: the names of group and topic, and the queue's number.
pub type Key = (String, String, u32);

#[derive(Clone, Copy)]
struct Commit {
    offset: u64,
    /// The last offset that was written.
    written: Option<u64>,
    at: Instant,
    /// The log time of `at`.
    at_ms: u64,
}

/// The latest commits that came through this node.
#[derive(Default)]
pub struct Commits {
    // A mutex is enough: it is locked for each commit, never across an await.
    latest: Mutex<HashMap<Key, Commit>>,
    /// Held while commits are written. Otherwise an earlier offset of a queue could be written after a later one.
    writing: tokio::sync::Mutex<()>,
    hurry: Notify,
}

impl Commits {
    /// Notes a commit, which is written soon. Returns false if too many wait: then the caller must write it.
    pub(crate) fn note(&self, key: Key, offset: u64, at_once: bool) -> bool {
        let (at, at_ms) = (Instant::now(), raft::clock::now_ms());
        let mut latest = self.lock();
        let has_room = latest.len() < COMMITS_MAX;
        match latest.get_mut(&key) {
            Some(commit) => *commit = Commit { offset, at, at_ms, ..*commit },
            None if has_room => drop(latest.insert(key, Commit { offset, written: None, at, at_ms })),
            None => return false,
        }
        drop(latest);
        if at_once {
            self.hurry.notify_one();
        }
        true
    }

    /// The offset of a commit that is not written yet. A client asks for it when it starts to read a queue. Others may have read
    /// the queue in between, so earlier commits do not count as written any longer.
    fn waiting(&self, key: &Key) -> Option<u64> {
        let mut latest = self.lock();
        let commit = latest.get(key)?;
        if commit.written != Some(commit.offset) {
            return Some(commit.offset);
        }
        latest.remove(key);
        None
    }

    /// As [`Commits::waiting`], after an attempt to write the commit: only the state machine knows whether a reset has overtaken it.
    pub(crate) async fn unwritten(&self, broker: &Broker, key: &Key) -> Option<u64> {
        self.waiting(key)?;
        let _ = timeout(COMMIT_INTERVAL, Box::pin(self.write_of(broker, &key.0))).await;
        self.waiting(key)
    }

    /// Forgets the commits of a consumer group in a topic, before a reset. One that is being written ends first: it must not follow
    /// the reset.
    pub async fn forget(&self, group: &str, topic: &str) {
        let _turn = self.writing.lock().await;
        self.lock().retain(|(of, at, _), _| of != group || at != topic);
    }

    /// Writes commits until the edge stops, and then the last ones.
    pub async fn run(&self, broker: &Broker) {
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
        self.write_waiting(broker, None, OFFSET_WAIT).await;
    }

    /// As [`Commits::write_all`], for one consumer group.
    pub async fn write_of(&self, broker: &Broker, group: &str) {
        self.write_waiting(broker, Some(group), OFFSET_WAIT).await;
    }

    /// `wait`: how long a broker group may have no leader. Later commits of all broker groups wait until this call ends.
    async fn write_waiting(&self, broker: &Broker, of: Option<&str>, wait: Duration) {
        let _turn = self.writing.lock().await;
        let now = Instant::now();
        let deadline = now + wait;
        let waiting: Vec<(Key, Commit)> = {
            let mut latest = self.lock();
            latest.retain(|_, commit| {
                commit.written != Some(commit.offset)
                    || now.saturating_duration_since(commit.at) < COMMIT_KEPT
            });
            let is_wanted = |(group, ..): &Key| of.is_none_or(|of| of == group);
            let waiting =
                latest.iter().filter(|(key, commit)| is_wanted(key) && commit.written != Some(commit.offset));
            waiting.map(|(key, commit)| (key.clone(), *commit)).collect()
        };
        let writing = |key: Key, commit: Commit| async move {
            let arrival = Arrival { at_ms: commit.at_ms, is_deferred: true };
            match write(broker, &key, commit.offset, arrival, deadline).await {
                Ok(()) => self.written(&key, commit.offset),
                Err(RequestError::Rejected(rejection)) => {
                    tracing::debug!(group = key.0, topic = key.1, %rejection, "cannot commit the offset of a client");
                    self.rejected(&key, commit);
                }
                Err(error) => tracing::debug!(%error, "an offset of a client waits"),
            }
        };
        let catalog = broker.node.catalog();
        let mut by_broker_group: BTreeMap<Option<RaftGroupId>, Vec<BoxFuture<'_, ()>>> = BTreeMap::new();
        for (key, commit) in waiting {
            let queues = catalog.topics.get(&key.1).map(|topic| &topic.queues);
            let holder = queues.and_then(|queues| queues.get(key.2 as usize)).copied();
            by_broker_group.entry(holder).or_default().push(Box::pin(writing(key, commit)));
        }
        run_each(by_broker_group.into_values().collect()).await;
    }

    /// Notes that an offset is written.
    pub(crate) fn written(&self, key: &Key, offset: u64) {
        if let Some(commit) = self.lock().get_mut(key) {
            commit.written = Some(offset);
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

/// Writes commits, in a list for each broker group. One without a leader does not delay those of the others.
async fn run_each(by_broker_group: Vec<Vec<BoxFuture<'_, ()>>>) {
    let all = by_broker_group.into_iter();
    join_all(all.map(|writes| stream::iter(writes).buffer_unordered(COMMITS_AT_ONCE).collect::<()>())).await;
}

/// Commits an offset. Without an earlier read, that subscribes the consumer group.
///
/// # Errors
/// If the topic or the consumer group does not exist, or the broker group had no leader until the deadline.
pub(crate) async fn write(
    broker: &Broker,
    (group, topic, queue): &Key,
    offset: u64,
    arrival: Arrival,
    deadline: Instant,
) -> Result<(), RequestError> {
    let catalog = broker.node.catalog();
    let topic = catalog.topics.get(topic).ok_or_else(|| Rejection::TopicNotFound { name: topic.clone() })?;
    let consumer =
        catalog.consumers.get(group).ok_or_else(|| Rejection::ConsumerNotFound { name: group.clone() })?;
    // An offset beyond the end is one of the lost broker group. It would move the cursor to the end, past new messages.
    if catalog.has_lost_cursor(consumer, topic, *queue)
        && offset > broker.node.offsets().cursor(topic, *queue, None, deadline).await?.state.end
    {
        return Ok(());
    }
    // The commit for a queue that does not exist is refused, so it must create no subscription.
    if (*queue as usize) < topic.queues.len() {
        let is_first = !broker.readers.has_subscribed(consumer.id, topic.id);
        ended::before_subscription(broker, (consumer, topic), is_first, false, deadline).await?;
    }
    broker.node.offsets().commit(consumer, topic, *queue, offset, arrival, deadline).await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_broker_group_without_a_leader_does_not_delay_the_others() {
        let stuck = (0..COMMITS_AT_ONCE).map(|_| std::future::pending().boxed()).collect();
        let written = &Mutex::new(Vec::new());
        let write = async { written.lock().unwrap().push(9) };
        assert_eq!(run_each(vec![stuck, vec![write.boxed()]]).now_or_never(), None);
        assert_eq!(*written.lock().unwrap(), [9]);
    }

    #[tokio::test]
    async fn only_the_latest_commit_waits() {
        let commits = Commits::default();
        let key = || ("g".to_owned(), "t".to_owned(), 0);
        assert!(commits.note(key(), 7, false) && commits.note(key(), 5, true));
        assert_eq!(commits.waiting(&key()), Some(5));
        commits.written(&key(), 7);
        assert_eq!(commits.waiting(&key()), Some(5), "an earlier one was written");
        commits.written(&key(), 5);
        assert_eq!(commits.waiting(&key()), None);
        assert!(commits.lock().is_empty(), "others may commit now, so nothing is known to be written");

        assert!(commits.note(key(), 9, false));
        commits.forget("g", "other").await;
        assert_eq!(commits.waiting(&key()), Some(9));
        let writing = commits.writing.lock().await;
        assert_eq!(commits.forget("g", "t").now_or_never(), None, "a commit would follow the reset");
        drop(writing);
        commits.forget("g", "t").await;
        assert_eq!(commits.waiting(&key()), None, "the offset was reset");
    }
}
