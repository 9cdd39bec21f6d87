//! Stores messages: in their queue, or as delayed messages and half messages.

use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::queues::consume_queue::Entry;
use store::tables::waiting::pending::Pending;
use store::tables::waiting::timer::{TimerKey, TimerRow};

use super::window::Window;
use crate::command::{NewMessage, PublishCommand};
use crate::hash::reused_id_hash;
use crate::names::{QueueOffset, TopicId};
use crate::outcome::Outcome;
use crate::request::{BusinessKey, MessageLocation, PublishOptions, Published, Rejection};
use crate::{Discard, Machine, MachineFailure};

/// The refusal of a message for a copy of another cluster's topic.
pub(crate) const WRITTEN_BY_MIRROR: &str = "the topic is a copy of another cluster's, and takes no other messages until it is promoted (`ledgermq mirror promote`)";

impl<T: TableStore> Machine<T> {
    /// Stores the message of the command at `position`, unless its route, its topic's backlog or its timer key forbids that.
    pub(crate) fn publish_command(
        &mut self,
        command: &PublishCommand,
        position: LogPosition,
    ) -> Result<Outcome, MachineFailure> {
        let (message, options) = (command.message(), &command.options);
        // A step does not come here: its leases choose its broker group, whatever the number of queues.
        if self.has_stale_route(&message) {
            return Ok(Outcome::Rejected(Rejection::Respread));
        }
        let has_condition = options.backlog_max != 0 || options.replaces != 0;
        if has_condition && !self.after_damage.accepts_all && self.earlier(&message).is_none() {
            let replaced = self.timer_with_key(message.queue.topic, options.timer_key)?;
            if options.replaces != 0 && replaced.is_none_or(|row| row.key.number != options.replaces) {
                return Ok(Outcome::Rejected(Rejection::NotWaiting));
            }
            if let Err(full) = self.check_backlog(&message, u64::from(replaced.is_none())) {
                return Ok(Outcome::Rejected(full));
            }
        }
        self.publish_and_replace(command, position)
    }

    /// Stores the message of the command at `position`, and deletes the delayed message that had its timer key.
    pub(super) fn publish_and_replace(
        &mut self,
        command: &PublishCommand,
        position: LogPosition,
    ) -> Result<Outcome, MachineFailure> {
        let replaced = self.timer_with_key(command.queue.topic, command.options.timer_key)?;
        let outcome = self.publish(&command.message(), position + u64::from(command.record_at));
        if let Outcome::Published(Published { duplicate: false, .. }) = outcome {
            match replaced {
                Some(_) if planted(PlantedBug::ReplacedTimerStays) => {}
                Some(row) => {
                    self.note_discarded(row.message, Discard::Replaced);
                    self.cancel_timer(&row)?;
                }
                None => self.add_to_backlog(command.queue.topic),
            }
        }
        Ok(outcome)
    }

    /// The refusal of all messages for a topic, if it takes none.
    pub(super) fn topic_is_closed(&self, topic: TopicId) -> Option<Outcome> {
        let is_copy = || self.mirrored.is_written(topic) && !self.after_damage.accepts_all;
        self.topic_is_gone(topic)
            .or_else(|| is_copy().then(|| Outcome::Rejected(Rejection::Invalid(WRITTEN_BY_MIRROR.into()))))
    }

    /// The earlier message that this one repeats, by its id and content or by its business key.
    pub(super) fn earlier(&self, message: &NewMessage<'_>) -> Option<Published> {
        let topic = message.queue.topic;
        match self.dedup.earlier(message, self.window_of(message)) {
            Some((queue, place)) => Some(Published { queue, place, duplicate: true }),
            None => key_to_take(message).and_then(|key| self.holder_of(topic, key)),
        }
    }

    fn window_of(&self, message: &NewMessage<'_>) -> Window {
        Window { now_ms: self.progress.log_time_ms(), length_ms: message.options.dedup_window_ms }
    }

    /// Stores a message whose record is at `position`.
    pub(crate) fn publish(&mut self, message: &NewMessage<'_>, position: LogPosition) -> Outcome {
        let mut queue = message.queue;
        if let Some(rejected) = self.topic_is_closed(queue.topic) {
            return rejected;
        }
        if let Some(first) = self.earlier(message) {
            self.note_repeat(position, &first);
            return Outcome::Published(first);
        }
        let PublishOptions { business_key, timer_key, .. } = *message.options;
        if let Err(rejection) = self.check_fence(message) {
            return Outcome::Rejected(rejection);
        }
        if !self.spreads.accepts(message, self.after_damage.accepts_all) {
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
            match self.lite.queue_of(
                queue.topic,
                name_hash,
                self.after_damage.accepts_all,
                self.progress.batch(),
            ) {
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
                let key = TimerKey { due_ms, number };
                self.wait_until(TimerRow { key, message: pending(), business_key, timer_key });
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
        if self.dedup.put_message(message, (queue, place), self.window_of(message)) && compacted.is_none() {
            self.index_keys(&[reused_id_hash(message.dedup)], queue, place, message.options.due_ms);
        }
        if let Some(key) = key_to_take(message) {
            self.take_key(key, queue, place);
        }
        if !message.options.key_hashes.is_empty() {
            self.index_keys(&message.options.key_hashes, queue, place, message.options.due_ms);
        }
        Outcome::Published(Published { queue, place, duplicate: false })
    }
}

/// A half message takes its business key at the commit.
fn key_to_take(message: &NewMessage<'_>) -> Option<BusinessKey> {
    message.options.business_key.filter(|_| message.options.check_after_ms.is_none())
}
