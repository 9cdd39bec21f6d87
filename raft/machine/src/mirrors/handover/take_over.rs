//! Takes over the messages that wait at the source, each one once.
//!
//! The source releases the timers of a queue in a fixed order. So once its producers have stopped, each delayed message has a
//! known future offset. A promotion takes over these offsets one after the other: from the queue if the source has released the
//! message meanwhile, and else from its timers. As for a mirror, a command has an effect only where the previous one ended.

use serde::{Deserialize, Serialize};
use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::queues::handover::TakenOverRow;

use crate::Machine;
use crate::command::{Due, TakeOver};
use crate::names::{QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::request::Rejection;

/// A queue that gets messages in the promotion of a copy: one of the copy, or one for the retries of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lane {
    /// The copy.
    pub copy: TopicId,
    /// The queue.
    pub queue: QueueKey,
}

impl Lane {
    /// A queue of the copy itself.
    pub fn own(queue: QueueKey) -> Lane {
        Lane { copy: queue.topic, queue }
    }
}

/// How far a queue of the source is taken over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Taken {
    /// The next offset there. Delayed messages count with their future offsets.
    pub next: u64,
    /// The due time and the number of the last timer that was read there.
    pub timer: (u64, u64),
}

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::TakeOver`]. `position` is that of the first record; the others follow it.
    pub(crate) fn take_over(&mut self, command: &TakeOver, mut position: LogPosition) -> Outcome {
        let TakeOver { lane, append, .. } = command;
        if let Some(rejected) = self.topic_is_gone(lane.copy).or_else(|| self.topic_is_gone(lane.queue.topic))
        {
            return rejected;
        }
        let is_own = lane.copy == lane.queue.topic;
        if is_own && self.is_sealed(lane.copy) {
            return Outcome::Rejected(Rejection::Invalid(crate::mirrors::copies::PROMOTED.into()));
        }
        let next = if is_own { self.queues.bounds(lane.queue).1 } else { 0 };
        let mut taken = self.taken(*lane).unwrap_or(Taken { next, timer: (0, 0) });
        if taken.next == append.expected || self.after_damage.accepts_all {
            for (message, due) in append.messages.iter().zip(&command.dues) {
                let mut due = *due;
                if is_own && self.timers.count_in(lane.queue) > 0 {
                    // A message that is due must not pass earlier ones, which wait for their release here.
                    let due = due.get_or_insert(Due { due_ms: 0, id: message.dedup, timer_key: 0 });
                    due.due_ms = due.due_ms.max(self.progress.log_time_ms() + 1);
                }
                position = self.store_mirrored(lane.queue, message, due, taken.next, position);
            }
            taken = Taken { next: append.end, timer: taken.timer.max(command.timer) };
        }
        self.handovers.taken.insert(*lane, taken);
        TakenOverRow { copy: lane.copy.0, queue: lane.queue.numbers(), next: taken.next, timer: taken.timer }
            .put(self.progress.batch());
        Outcome::Mirrored { end: taken.next }
    }

    /// How far a queue is taken over; `None` if that has not begun.
    pub fn taken(&self, lane: Lane) -> Option<Taken> {
        self.handovers.taken.get(&lane).copied()
    }
}
