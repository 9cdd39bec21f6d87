//! Delayed messages of deleted topics. Their rows are ordered by time, so the deletion of a topic cannot find them quickly. No
//! report has them, and the leader deletes them in steps: otherwise their records would stay until they are due.

use std::ops::ControlFlow;

use store::tables::waiting::timer::{TimerKey, TimerRow};
use store::tables::{RowKind, TableStore};

use super::timers::queue_of;
use crate::limits::TIMERS_DROPPED_MAX;
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    /// Scans a limited number of delayed messages from `from` on. Returns those of deleted topics, and where to continue.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn leftover_timers(
        &self,
        from: TimerKey,
    ) -> Result<(Vec<TimerKey>, Option<TimerKey>), MachineFailure> {
        let (mut keys, mut next, mut scanned) = (Vec::new(), None, 0);
        if !self.timers.counts.keys().any(|queue| self.is_deleted(queue.topic)) {
            return Ok((keys, next));
        }
        self.progress.tables().scan(&from.bytes(), Some(&RowKind::Timer.end_key()), &mut |key, value| {
            // A release reports a malformed row.
            let Some(row) = TimerRow::read(key, value) else { return ControlFlow::Break(()) };
            if scanned == TIMERS_DROPPED_MAX {
                next = Some(row.key);
                return ControlFlow::Break(());
            }
            scanned += 1;
            keys.extend(self.is_deleted(queue_of(&row.message).topic).then_some(row.key));
            ControlFlow::Continue(())
        })?;
        Ok((keys, next))
    }

    /// See [`crate::command::Command::DropTimers`]. The next release deletes those that are due.
    pub(crate) fn drop_timers(&mut self, keys: &[TimerKey]) -> Result<Outcome, MachineFailure> {
        for key in keys.iter().take(TIMERS_DROPPED_MAX) {
            if let Some(row) = self.waiting_timer(*key)?
                && self.is_deleted(queue_of(&row.message).topic)
            {
                self.cancel_timer(&row)?;
            }
        }
        Ok(Outcome::Done)
    }
}
