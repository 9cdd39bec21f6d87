//! Acknowledges leases and stores messages in one step.
//!
//! Only one lease of a message can ever be acknowledged. So a worker that sends its results in such a step produces them exactly once.

use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::TableStore;

use super::window::Window;
use crate::command::{LeaseRef, PublishCommand};
use crate::deliveries::acknowledge::LeaseStatus;
use crate::hash::hash128;
use crate::outcome::Outcome;
use crate::request::{Published, Rejection};
use crate::{Machine, MachineFailure};

/// Such a message would not be stored, and the step would end the only one that there is.
const REPEATS_ITS_INPUT: &str = "the message is a repeat of one that the send acknowledges, so both would be lost: give it another \
    message id, and another value of the topic's dedup property";

/// The messages of a step, each with its distance from the start of the command.
type Messages = [(u32, PublishCommand)];

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::AcknowledgeAndPublish`]. The command is at `position`. A repetition is known by its leases
    /// together with its messages: other messages for an acknowledged lease are refused.
    pub(crate) fn acknowledge_and_publish(
        &mut self,
        leases: &[LeaseRef],
        messages: &Messages,
        position: LogPosition,
    ) -> Result<Outcome, MachineFailure> {
        let (id, topic) = (step_id(leases, messages), messages[0].1.queue.topic);
        let window = Window { now_ms: self.progress.log_time_ms(), length_ms: None };
        if let Some((queue, place)) = self.dedup.get(topic, id, window) {
            // A topic with a short window may have forgotten a message. Then its answer has the place of the first one.
            let first = Published { queue, place, duplicate: true };
            let each = messages.iter().map(|(_, it)| self.earlier(&it.message()).unwrap_or(first));
            let each: Vec<Published> = each.collect();
            for ((at, message), first) in messages.iter().zip(&each) {
                self.note_repeat(position + (u64::from(*at) + u64::from(message.record_at)), first);
            }
            return Ok(Outcome::AllPublished(each));
        }
        let has_ended = |lease: &LeaseRef| {
            let cursor = self.cursors.get(&lease.cursor());
            match self.after_damage.accepts_all {
                false => cursor.is_none_or(|it| it.status_of(lease, window.now_ms) != LeaseStatus::Leased),
                true => cursor.is_some_and(|it| it.was_acknowledged_after(lease.lease, lease.offset.0)),
            }
        };
        if leases.iter().any(has_ended) && !planted(PlantedBug::ResultWithoutLease) {
            return Ok(Outcome::Rejected(Rejection::InvalidReceipt));
        }
        if let Some(rejected) = self.topic_is_closed(topic) {
            return Ok(rejected);
        }
        // Only a hash of the content proves feature level 12. In older logs each result needs room.
        let room = match messages[0].1.options.content {
            0 => messages.len() as u64,
            _ => self.room_for(messages)?,
        };
        if let Err(rejection) = self.check_all(leases, messages, room) {
            return Ok(Outcome::Rejected(rejection));
        }
        self.acknowledge(leases);
        let mut all = Vec::with_capacity(messages.len());
        for (at, message) in messages {
            match self.publish_and_replace(message, position + u64::from(*at))? {
                Outcome::Published(published) => all.push(published),
                other => unreachable!("a checked message was not stored: {other:?}"),
            }
        }
        self.dedup.put(all[0].queue, all[0].place, id);
        Ok(Outcome::AllPublished(all))
    }

    /// Finds every reason for which [`Machine::publish`] could refuse one of the messages of an open topic.
    fn check_all(&mut self, leases: &[LeaseRef], messages: &Messages, room: u64) -> Result<(), Rejection> {
        let first = messages[0].1.message();
        for (_, command) in messages {
            let options = &command.options;
            let can_fail = options.check_after_ms.is_some()
                || options.lite_hash.is_some()
                || (options.compacted.is_some() && options.due_ms.is_some());
            if can_fail || command.queue.topic != first.queue.topic {
                return Err(Rejection::Invalid(errors::acknowledging_kind()));
            }
            self.check_fence(&command.message())?;
            if !self.spreads.accepts(&command.message(), self.after_damage.accepts_all) {
                return Err(Rejection::Respread);
            }
            let is_own_job = |earlier: Published| options.must_be_new || is_among(&earlier, leases);
            if self.earlier(&command.message()).is_some_and(is_own_job) && !self.after_damage.accepts_all {
                return Err(Rejection::Invalid(REPEATS_ITS_INPUT.into()));
            }
        }
        self.check_backlog_of_step(&first, room, leases)
    }
}

/// Recognizes a job that is still at its first place. The logs of feature level 11 have no other sign.
fn is_among(message: &Published, leases: &[LeaseRef]) -> bool {
    leases.iter().any(|lease| (lease.queue, Some(lease.offset)) == (message.queue, message.offset()))
}

/// The id of a step in the deduplication window.
fn step_id(leases: &[LeaseRef], messages: &Messages) -> u128 {
    let mut bytes = b"\0step".to_vec();
    for LeaseRef { consumer, queue, lease, .. } in leases {
        bytes.extend([consumer.0, queue.topic.0, queue.number].into_iter().flat_map(u32::to_be_bytes));
        bytes.extend(lease.to_be_bytes());
    }
    bytes.extend(messages.iter().flat_map(|(_, message)| message.dedup.to_be_bytes()));
    let contents = messages.iter().map(|(_, message)| message.options.content);
    bytes.extend(contents.filter(|content| *content != 0).flat_map(u32::to_be_bytes));
    hash128(&bytes)
}
