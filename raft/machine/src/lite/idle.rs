//! Deletes idle lite topics, with their queues and all cursors in them.
//!
//! A lite topic without messages is idle. A lite topic with messages is idle if its topic sets an idle time, nothing
//! was published to it for that time, and none of its messages is leased, in the pause before a retry, or a
//! retried dead letter. It does not matter whether its messages were read.

use store::tables::TableStore;
use store::tables::consumers::cursor::CursorRow;
use store::tables::consumers::lease::{OFFSETS_PER_ROW, delete_row};
use store::tables::pinned::PinOwner;
use store::tables::queues::retained::RetainedRow;

use crate::deliveries::cursor::Cursor;
use crate::limits::{LITE_GONE_AT_ONCE, LITE_QUEUES_FROM};
use crate::names::{QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

/// The result of a scan for idle lite topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdleScan {
    /// The idle lite topics: topic, and hash of the name.
    pub idle: Vec<(TopicId, u64)>,
    /// Where the next scan continues; `None` to start from the beginning.
    pub looked_to: Option<(TopicId, u64)>,
}

impl<T: TableStore> Machine<T> {
    /// Deletes those of the given lite topics that are idle at the current log time.
    pub(crate) fn expire_lite(
        &mut self,
        topic: TopicId,
        idle_ms: u64,
        name_hashes: &[u64],
    ) -> Result<Outcome, MachineFailure> {
        if let Some(rejected) = self.topic_is_gone(topic) {
            return Ok(rejected);
        }
        let (mut lite_topics, mut unread) = (0, 0);
        for hash in name_hashes.iter().take(LITE_GONE_AT_ONCE) {
            let Some(queue) = self.lite.get(topic, *hash) else { continue };
            if !self.is_idle(queue, idle_ms, self.progress.log_time_ms()) {
                continue;
            }
            unread += self.unread(queue);
            self.remove_lite(queue, *hash)?;
            lite_topics += 1;
        }
        Ok(Outcome::LiteGone { lite_topics, unread })
    }

    /// Scans up to `looks` lite topics after `after`, for a leader, and returns those that are idle at `now_ms`.
    /// `idle_ms` returns the idle time of a topic: 0 if it sets none, and `None` to skip the topic.
    pub fn idle_lite_topics(
        &self,
        after: Option<(TopicId, u64)>,
        looks: usize,
        idle_ms: impl Fn(TopicId) -> Option<u64>,
        now_ms: u64,
    ) -> IdleScan {
        let mut look = IdleScan::default();
        for (looked, (topic, hash, queue)) in self.lite.behind(after).enumerate() {
            if looked >= looks || look.idle.len() >= LITE_GONE_AT_ONCE {
                return look;
            }
            look.looked_to = Some((topic, hash));
            if idle_ms(topic).is_some_and(|idle_ms| self.is_idle(queue, idle_ms, now_ms)) {
                look.idle.push((topic, hash));
            }
        }
        look.looked_to = None;
        look
    }

    /// Whether the queue belonged to a lite topic that was deleted.
    pub(crate) fn lite_is_gone(&self, queue: QueueKey) -> bool {
        queue.number >= LITE_QUEUES_FROM && self.queues.get(queue).is_none()
    }

    fn is_idle(&self, queue: QueueKey, idle_ms: u64, now_ms: u64) -> bool {
        // A lite topic that got a message in the current frame is in use, even if the same frame has trimmed it.
        if self.queues.is_open(queue) {
            return false;
        }
        let Some(newest_ms) = self.queues.newest_ms(queue) else { return true };
        // Only a retry at `FeatureLevel::PULL_SUBSCRIPTIONS` or above marks its message, so older replicas decide alike.
        let holds = |cursor: &Cursor| {
            cursor.all_retried().next().is_some()
                || cursor.deadlines.last_ms().is_some_and(|end_ms| end_ms > now_ms)
        };
        idle_ms > 0
            && newest_ms.saturating_add(idle_ms) <= now_ms
            && !self.cursors_in(queue).iter().any(|key| holds(&self.cursors[key]))
    }

    /// Number of messages that consumer groups have not acknowledged. Without a cursor, all messages count once.
    fn unread(&self, queue: QueueKey) -> u64 {
        let (first, end) = self.queues.bounds(queue);
        let keys = self.cursors_in(queue);
        if keys.is_empty() {
            return end - first;
        }
        let of = |cursor: &Cursor| cursor.unacked.len() as u64 + (end - cursor.next.clamp(first, end));
        keys.iter().map(|key| of(&self.cursors[key])).sum()
    }

    fn remove_lite(&mut self, queue: QueueKey, name_hash: u64) -> Result<(), MachineFailure> {
        for key in self.cursors_in(queue) {
            let cursor = self.cursors.remove(&key).expect("it was found");
            self.unacked_cursors.remove(&key);
            self.changed_cursors.remove(&key);
            let batch = self.progress.batch();
            let mut rows =
                cursor.unacked.offsets().map(|offset| offset / OFFSETS_PER_ROW).collect::<Vec<_>>();
            rows.extend(cursor.dirty_rows());
            rows.dedup();
            rows.into_iter().for_each(|row| delete_row(key.numbers(), row, batch));
            CursorRow::delete(key.numbers(), batch);
        }
        for (offset, (entry, _)) in self.queues.retained.remove(&queue).unwrap_or_default() {
            let (numbers, batch) = (queue.numbers(), self.progress.batch());
            RetainedRow::delete(numbers, offset, batch);
            self.pinned.remove(entry.position, PinOwner::Retained { queue: numbers, offset });
        }
        self.trim_failures(queue, u64::MAX)?;
        // Pins of its records are removed when the leader tries to relocate them.
        self.queues.remove(self.progress.durability.tables(), queue, &mut self.progress.batch)?;
        self.lite.remove(queue.topic, name_hash, &mut self.progress.batch);
        self.expire_keys(queue.topic)
    }
}
