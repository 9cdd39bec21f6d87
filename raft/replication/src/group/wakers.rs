//! Wakes long polls that wait for messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use machine::command::QueuedMessage;
use machine::names::{ConsumerGroupId, TopicId};
use tokio::sync::Notify;

use crate::group::coming::{Announced, Coming};

/// The waiting polls of a broker group, by topic. In memory only.
#[derive(Default)]
pub struct Wakers {
    // A mutex, because apply and the polls run on different tasks. Never locked across an await. The order in which all polls
    // wake must not depend on hashes: a simulated cluster does the same each time.
    topics: Mutex<BTreeMap<TopicId, Arc<Notify>>>,
    /// Polls of lite topics, by topic and hash of the name. A message wakes only the polls of its lite topic, not the
    /// thousands that may wait for the topic.
    lite: Mutex<BTreeMap<LiteKey, Vec<Arc<Notify>>>>,
    /// Polls of consumer groups that have reached their in-flight limit.
    consumers: Mutex<BTreeMap<ConsumerGroupId, Arc<Notify>>>,
    waiting: Notify,
    /// Messages that are about to become visible.
    pub coming: Arc<Coming>,
}

type LiteKey = (TopicId, u64);

/// A poll that waits for messages of lite topics. The wait ends when this is dropped.
pub struct LiteWait<'a> {
    wakers: &'a Wakers,
    keys: Vec<LiteKey>,
    /// Notified when there may be messages.
    pub notify: Arc<Notify>,
}

impl Drop for LiteWait<'_> {
    fn drop(&mut self) {
        let mut lite = self.wakers.lite.lock().unwrap_or_else(PoisonError::into_inner);
        for key in &self.keys {
            let Some(waiting) = lite.get_mut(key) else { continue };
            waiting.retain(|other| !Arc::ptr_eq(other, &self.notify));
            if waiting.is_empty() {
                lite.remove(key);
            }
        }
    }
}

impl Wakers {
    /// Registers a poll of these lite topics (hashes of names). Call `notified()` before checking for messages.
    pub fn of_lite(&self, topic: TopicId, name_hashes: &[u64]) -> LiteWait<'_> {
        let notify = Arc::<Notify>::default();
        let keys = name_hashes.iter().map(|hash| (topic, *hash)).collect::<Vec<_>>();
        let mut lite = self.lite.lock().unwrap_or_else(PoisonError::into_inner);
        for key in &keys {
            lite.entry(*key).or_default().push(notify.clone());
        }
        drop(lite);
        LiteWait { wakers: self, keys, notify }
    }

    /// A message became visible in a lite topic.
    pub(crate) fn wake_lite(&self, topic: TopicId, name_hash: u64) {
        let lite = self.lite.lock().unwrap_or_else(PoisonError::into_inner);
        for notify in lite.get(&(topic, name_hash)).into_iter().flatten() {
            notify.notify_waiters();
        }
    }

    /// The notification for polls of this topic. Call `notified()` before checking the queues.
    pub fn of(&self, topic: TopicId) -> Arc<Notify> {
        let mut topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        topics.entry(topic).or_default().clone()
    }

    /// Notified of new timers, new half messages and changes of the leadership.
    pub fn waiting(&self) -> &Notify {
        &self.waiting
    }

    /// A message became visible in a topic.
    pub(crate) fn wake(&self, topic: TopicId) {
        let mut topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(notify) = topics.get(&topic) {
            notify.notify_waiters();
            // There is no other handle, so no poll waits.
            if Arc::strong_count(notify) == 1 {
                topics.remove(&topic);
            }
        }
    }

    /// Messages are on their way into the log. Wakes the polls of their topics. Returns `None` if no poll waits for them.
    pub(crate) fn announce(&self, messages: impl Iterator<Item = QueuedMessage>) -> Option<Announced> {
        let topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        let is_polled = |topic| topics.get(&topic).is_some_and(|notify| Arc::strong_count(notify) > 1);
        let messages: Vec<_> = messages.filter(|message| is_polled(message.queue.topic)).collect();
        if messages.is_empty() {
            return None;
        }
        let polled: BTreeSet<TopicId> = messages.iter().map(|message| message.queue.topic).collect();
        let announced = self.coming.announce(messages);
        polled.iter().for_each(|topic| topics[topic].notify_waiters());
        Some(announced)
    }

    /// The notification for polls of a consumer group with an in-flight limit.
    pub fn of_consumer(&self, consumer: ConsumerGroupId) -> Arc<Notify> {
        let mut consumers = self.consumers.lock().unwrap_or_else(PoisonError::into_inner);
        consumers.entry(consumer).or_default().clone()
    }

    /// A consumer group has fewer messages in flight.
    pub(crate) fn free(&self, consumer: ConsumerGroupId) {
        let mut consumers = self.consumers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(notify) = consumers.get(&consumer) {
            notify.notify_waiters();
            if Arc::strong_count(notify) == 1 {
                consumers.remove(&consumer);
            }
        }
    }

    /// The leadership changed: every poll checks again.
    pub fn wake_all(&self) {
        let topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        for notify in topics.values() {
            notify.notify_waiters();
        }
        let lite = self.lite.lock().unwrap_or_else(PoisonError::into_inner);
        for notify in lite.values().flatten() {
            notify.notify_waiters();
        }
        self.waiting.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_message_wakes_those_who_read_its_lite_topic() {
        let wakers = Wakers::default();
        let first = wakers.of_lite(TopicId(1), &[5, 6]);
        let second = wakers.of_lite(TopicId(1), &[6, 7]);
        let other = wakers.of_lite(TopicId(2), &[5, 6]);
        let woken = |by: &dyn Fn()| {
            let mut waits = [&first, &second, &other].map(|wait| Box::pin(wait.notify.notified()));
            waits.iter_mut().for_each(|wait| assert!(!wait.as_mut().enable()));
            by();
            waits.map(|mut wait| wait.as_mut().now_or_never().is_some())
        };
        assert_eq!(woken(&|| wakers.wake_lite(TopicId(1), 5)), [true, false, false]);
        assert_eq!(woken(&|| wakers.wake_lite(TopicId(1), 6)), [true, true, false]);
        assert_eq!(woken(&|| wakers.wake_lite(TopicId(1), 8)), [false; 3]);
        assert_eq!(woken(&|| wakers.wake(TopicId(1))), [false; 3]);
        assert_eq!(woken(&|| wakers.wake_all()), [true; 3]);
        drop((first, second, other));
        assert!(wakers.lite.lock().unwrap().is_empty());
    }
}
