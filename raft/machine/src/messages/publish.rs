//! Stores messages: in their queue, or as delayed messages and half messages.

use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::queues::consume_queue::Entry;
use store::tables::waiting::pending::Pending;
use store::tables::waiting::timer::TimerKey;

use super::window::Window;
use crate::Machine;
use crate::command::NewMessage;
use crate::names::QueueOffset;
use crate::outcome::Outcome;
use crate::request::{MessageLocation, Published, Rejection};

/// The refusal of a message for a copy of another cluster's topic.
pub(crate) const WRITTEN_BY_MIRROR: &str = "the topic is a copy of another cluster's, and takes no other messages until it is promoted (`ledgermq mirror promote`)";

impl<T: TableStore> Machine<T> {
    /// Stores a message whose record is at `position`.
    pub(crate) fn publish(&mut self, message: &NewMessage<'_>, position: LogPosition) -> Outcome {
        let mut queue = message.queue;
        if let Some(rejected) = self.topic_is_gone(queue.topic) {
            return rejected;
        }
        if self.mirrored.is_written(queue.topic) {
            return Outcome::Rejected(Rejection::Invalid(WRITTEN_BY_MIRROR.into()));
        }
        let window =
            Window { now_ms: self.progress.log_time_ms(), length_ms: message.options.dedup_window_ms };
        if let Some((queue, place)) = self.dedup.get(queue.topic, message.dedup, window) {
            return Outcome::Published(Published { queue, place, duplicate: true });
        }
        let business_key = message.options.business_key;
        let key_to_take = business_key.filter(|_| message.options.check_after_ms.is_none());
        if let Some(first) = key_to_take.and_then(|key| self.holder_of(queue.topic, key)) {
            return Outcome::Published(first);
        }
        if !self.spreads.accepts(message) {
            return Outcome::Rejected(Rejection::Respread);
        }
        let compacted = message.options.compacted;
        let waits = message.options.due_ms.is_some() || message.options.check_after_ms.is_some();
        if compacted.is_some() && (waits || message.options.lite_hash.is_some()) {
            // The edge rejects them, too.
            let why = "messages of compacted topics do not wait, and are not in lite topics".to_string();
            return Outcome::Rejected(Rejection::Invalid(why.into()));
        }
        if let Some(name_hash) = message.options.lite_hash {
            // A delayed message or half message would need its lite topic until it is visible. The edge rejects them
            // too.
            if message.options.due_ms.is_some() || message.options.check_after_ms.is_some() {
                let why = "messages of lite topics do not wait".to_string();
                return Outcome::Rejected(Rejection::Invalid(why.into()));
            }
            match self.lite.queue_of(queue.topic, name_hash, self.progress.batch()) {
                Ok(of_lite_topic) => queue = of_lite_topic,
                Err(rejection) => return Outcome::Rejected(rejection),
            }
        }
        let entry = Entry {
            position,
            length: message.length,
            tag_hash: message.tag_hash,
            order_hash: message.order_hash,
            is_pinned: false,
        };
        let log_time_ms = self.progress.log_time_ms();
        let pending = || Pending { queue: queue.numbers(), entry, id: message.dedup };
        let number = position.0;
        let place = match (message.options.check_after_ms, message.options.due_ms) {
            (Some(check_after_ms), _) => {
                if let Err(rejection) =
                    self.begin_transaction(number, pending(), check_after_ms, business_key)
                {
                    return Outcome::Rejected(rejection);
                }
                if planted(PlantedBug::HalfMessageIndexed) {
                    self.queues.append(queue, entry, log_time_ms);
                }
                MessageLocation::Waiting(number)
            }
            (None, Some(due_ms)) if due_ms > log_time_ms => {
                self.wait_until(TimerKey { due_ms, number }, pending(), business_key);
                MessageLocation::Waiting(number)
            }
            (None, _) => {
                let offset = self.queues.append(queue, entry, log_time_ms);
                if let Some(key) = compacted {
                    self.note_key(queue, offset, key);
                }
                MessageLocation::Queued(QueueOffset(offset))
            }
        };
        self.dedup.put(queue, place, message.dedup, window);
        if let Some(key) = key_to_take {
            self.take_key(key, queue, place);
        }
        if !message.options.key_hashes.is_empty() {
            self.index_keys(&message.options.key_hashes, queue, place, message.options.due_ms);
        }
        Outcome::Published(Published { queue, place, duplicate: false })
    }
}
