//! Deduplication by a property. A key is taken only by a message that is in its queue, or will get there by itself. So a half
//! message takes its key at the commit, and a recalled or deleted message frees its key. Everything else knows a message by its id.

use std::collections::BTreeMap;

use store::tables::TableStore;

use crate::Machine;
use crate::hash::release_id;
use crate::limits::DEDUP_WINDOW_MS;
use crate::names::{QueueKey, QueueOffset, TopicId};
use crate::query::KnownMessage;
use crate::request::{BusinessKey, KeyTimes, MessageLocation, Published};

impl<T: TableStore> Machine<T> {
    /// The message that has taken a key, as the answer to a repeat of it.
    pub(crate) fn holder_of(&self, topic: TopicId, key: BusinessKey) -> Option<Published> {
        self.holder_at(topic, key, 0)
    }

    /// As [`Machine::holder_of`] at a later time. The log time of a broker group advances only with its entries.
    fn holder_at(&self, topic: TopicId, key: BusinessKey, now_ms: u64) -> Option<Published> {
        let now_ms = now_ms.max(self.progress.log_time_ms());
        // After a damaged frame a salvage skips deletions, which would have freed keys.
        if !self.are_offsets_exact() {
            return None;
        }
        let taken = self.taken_in_window(topic, key, now_ms)?;
        // The entry with the offset is as old as the message in its queue.
        let queued_id = match taken.place {
            MessageLocation::Queued(_) => key.hash,
            MessageLocation::Waiting(number) => release_id(number),
        };
        if self.known(topic, queued_id, None, 0).is_none() {
            // The message still waits, so its life has not begun.
            return Some(taken);
        }
        let holder = self.known(topic, queued_id, oldest_age_ms(key, now_ms), now_ms)?;
        let with_keys = self.first_with_key(holder.queue)..self.queues.bounds(holder.queue).1;
        holder.offset().is_none_or(|offset| with_keys.contains(&offset.0)).then_some(holder)
    }

    /// The first offset of a queue whose message can hold a key. The messages before it are deleted, or have lapsed at the source of a
    /// copy, so they may never have been read. A second delivery is better than none.
    pub fn first_with_key(&self, queue: QueueKey) -> u64 {
        self.queues.bounds(queue).0.max(self.mirrored.lapsed(queue))
    }

    /// The entry of a key within its window. A step back of the log time makes all earlier messages look new, also those whose window
    /// or life had ended, so only later ones count. A key without a life is for older nodes, which must get the same result.
    fn taken_in_window(&self, topic: TopicId, key: BusinessKey, now_ms: u64) -> Option<Published> {
        let oldest_ms = match key.life_ms {
            0 => (key.window_ms < DEDUP_WINDOW_MS).then_some(key.window_ms),
            _ => {
                let after_step_ms = self.progress.set_backs.last_ms() + 1;
                Some(key.window_ms.min(now_ms.checked_sub(after_step_ms)?))
            }
        };
        self.known(topic, key.hash, oldest_ms, now_ms)
    }

    /// The answers to a [`crate::query::Query::Known`] at `now_ms`.
    pub fn known_messages(
        &self,
        topic: TopicId,
        ids: &[(u128, Option<u64>)],
        held: &BTreeMap<u128, KeyTimes>,
        now_ms: u64,
    ) -> Vec<Option<KnownMessage>> {
        let is_held =
            |id| held.get(&id).is_none_or(|times| self.holder_at(topic, times.key(id), now_ms).is_some());
        let answer =
            |&(id, window_ms)| self.known_message(topic, id, window_ms, now_ms).filter(|_| is_held(id));
        ids.iter().map(answer).collect()
    }

    /// Notes the offset of the delayed message with this number, if it still holds its key. The key's own entry does not change,
    /// because its window began with the send.
    pub(crate) fn note_release(&mut self, key: BusinessKey, queue: QueueKey, number: u64, offset: u64) {
        if self.waits_with(key, queue.topic, number).is_some() {
            self.dedup.put(queue, MessageLocation::Queued(QueueOffset(offset)), release_id(number));
        }
    }

    /// From now on, messages with this key are repeats of the one at this place.
    pub(crate) fn take_key(&mut self, key: BusinessKey, queue: QueueKey, place: MessageLocation) {
        self.dedup.put(queue, place, key.hash);
    }

    /// Frees the key of the delayed message with this number, unless a later message has taken it.
    pub(crate) fn free_key(&mut self, key: BusinessKey, topic: TopicId, number: u64) {
        if let Some(holder) = self.waits_with(key, topic, number) {
            self.dedup.forget(holder.queue, key.hash);
        }
    }

    /// The entry of a key, if the delayed message with this number has taken it.
    fn waits_with(&self, key: BusinessKey, topic: TopicId, number: u64) -> Option<Published> {
        // The topic may have a longer window by now.
        self.known(topic, key.hash, None, 0).filter(|holder| holder.place == MessageLocation::Waiting(number))
    }
}

/// The highest age in its queue at which a message has not expired at `now_ms`. `None` if only the window applies.
fn oldest_age_ms(key: BusinessKey, now_ms: u64) -> Option<u64> {
    let since_expiry_ms =
        (key.expired_ms != 0).then(|| now_ms.saturating_sub(key.expired_ms).saturating_sub(1));
    key.life_ms.checked_sub(1).into_iter().chain(since_expiry_ms).min()
}
