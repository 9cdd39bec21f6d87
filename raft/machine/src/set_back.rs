//! Sets back a log time that ran ahead: see [`crate::command::Command::SetBack`].
//!
//! What has happened has then happened at the new time, or earlier. What is to happen is as far away as it was. Only due
//! times of delayed messages stay: producers name them by their own clocks, and none may come early.

use bytes::Bytes;
use store::tables::TableStore;
use store::tables::catalog::CatalogKey;
use store::tables::set_back::lower_past_times;
use store::tables::waiting::half::HalfRow;

use crate::command::{Command, Commands};
use crate::{FrameContext, Machine, MachineFailure, MetaMachine};

/// A step of the log time into the past.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StepBack {
    from_ms: u64,
    pub(crate) to_ms: u64,
}

impl StepBack {
    /// The step that a frame asks for at the log time `from_ms`. Only frames that are behind are searched for the command.
    pub(crate) fn of(frame: &FrameContext, body: &Bytes, from_ms: u64) -> Option<StepBack> {
        let asks = || Commands::new(body).any(|command| matches!(command, Ok((_, Command::SetBack))));
        (frame.log_time_ms < from_ms && asks()).then_some(StepBack { from_ms, to_ms: frame.log_time_ms })
    }

    /// A time after the step. It keeps the order of times.
    fn moved(self, time_ms: u64) -> u64 {
        match time_ms.checked_sub(self.from_ms) {
            Some(left_ms) => self.to_ms + left_ms,
            None => time_ms.min(self.to_ms),
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// Must run before the frame changes anything else. What cannot be repeated after a crash goes into the frame's batch.
    pub(crate) fn set_back(&mut self, step: StepBack) -> Result<(), MachineFailure> {
        let tables = self.progress.tables().clone();
        lower_past_times(&tables, step.to_ms)?;
        // Memory follows from the rows. Only the progress knows more: which of them are durable.
        let mut opened = Machine::open(tables)?;
        std::mem::swap(&mut opened.progress, &mut self.progress);
        std::mem::swap(&mut opened.after_damage, &mut self.after_damage);
        *self = opened;

        for key in self.keys_with_unacked() {
            let cursor = self.cursors.get_mut(&key).expect("a cursor with unacked messages");
            let leased = cursor.unacked.iter().filter(|(_, slot)| slot.is_leased());
            for offset in leased.map(|(offset, _)| offset).collect::<Vec<_>>() {
                cursor.change(offset, |slot| {
                    slot.until_ms = step.moved(slot.until_ms);
                    slot.renew_until_ms = step.moved(slot.renew_until_ms);
                    slot.changed_ms = step.moved(slot.changed_ms);
                });
            }
            self.changed_cursors.insert(key);
            self.free(key.consumer);
            self.wake(key.queue);
        }
        for (key, cursor) in self.cursors.iter_mut().filter(|(_, cursor)| cursor.changes.is_some()) {
            cursor.set_changes_back(step.to_ms);
            self.changed_cursors.insert(*key);
        }
        self.deleted_subscriptions.set_back(step.to_ms, self.progress.batch());
        for half in self.half_messages().copied().collect::<Vec<_>>() {
            let (stored_ms, next_check_ms) = (step.moved(half.stored_ms), step.moved(half.next_check_ms));
            self.halves.put(HalfRow { stored_ms, next_check_ms, ..half }, self.progress.batch());
        }
        self.effects.waiting_changed = true;
        Ok(())
    }
}

impl<T: TableStore> MetaMachine<T> {
    /// Changes the times that decide something. Those that are only shown stay.
    pub(crate) fn set_back(&mut self, step: StepBack) {
        let catalog = self.catalog();
        // A consumer group that starts with new messages would skip all until then.
        for consumer in catalog.consumers.values().filter(|consumer| consumer.created_ms > step.to_ms) {
            let mut consumer = consumer.clone();
            consumer.former_starts.move_creation(consumer.created_ms, step.to_ms);
            consumer.created_ms = step.to_ms;
            self.put(CatalogKey::Consumer(&consumer.name), &consumer);
            self.change().consumers.insert(consumer.name.clone(), consumer);
        }
        for before in catalog.topics.values() {
            let mut topic = before.clone();
            topic.created_ms = step.moved(topic.created_ms);
            topic.mapping.expired_ms = step.moved(topic.mapping.expired_ms);
            topic.mapping.promoted_ms = step.moved(topic.mapping.promoted_ms);
            if let Some(spreading) = &mut topic.mapping.spreading {
                spreading.begun_ms = step.moved(spreading.begun_ms);
                spreading.until_ms = step.moved(spreading.until_ms);
            }
            for spread in &mut topic.mapping.steps {
                spread.finished_ms = step.moved(spread.finished_ms);
            }
            if topic != *before {
                self.put_topic(topic);
            }
        }
    }
}
