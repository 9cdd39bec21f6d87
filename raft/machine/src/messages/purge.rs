//! Two kinds of trim: one deletes only acknowledged messages, and a purge deletes even those that consumers have.

use store::tables::TableStore;

use crate::names::QueueKey;
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::TrimAcknowledged`]. A cursor may have been created or set back since the leader has looked.
    pub(crate) fn trim_acknowledged(
        &mut self,
        queue: QueueKey,
        first: u64,
    ) -> Result<Outcome, MachineFailure> {
        let cursors = self.cursors_in(queue).into_iter();
        self.trim(queue, cursors.map(|key| self.cursors[&key].acked_below()).fold(first, u64::min))
    }

    /// See [`crate::command::Command::Purge`].
    pub(crate) fn purge(&mut self, queue: QueueKey, first: u64) -> Result<Outcome, MachineFailure> {
        if let Some(rejected) = self.topic_is_closed(queue.topic) {
            return Ok(rejected);
        }
        let (before, end) = self.queues.bounds(queue);
        let first = first.clamp(before, end);
        let retained = self.queues.retained.get(&queue).map_or(0, |retained| retained.len() as u64);
        let queued = match first == before {
            true => 0,
            false => self.queues.count_between(self.progress.durability.tables(), queue, before, first)?,
        };
        for key in self.cursors_in(queue) {
            let cursor = self.cursors.get_mut(&key).expect("it was found");
            for offset in cursor.unacked.offsets().take_while(|offset| *offset < first).collect::<Vec<_>>() {
                cursor.remove(offset);
            }
            cursor.take_unread_retries(first);
            self.changed_cursors.insert(key);
            self.free(key.consumer);
        }
        self.release_retained(queue, ..);
        if first == before {
            // Then the trim does nothing, but retained messages may have gone.
            self.trim_failures(queue, first)?;
        }
        self.trim(queue, first)?;
        Ok(Outcome::Purged { messages: queued + retained, delayed: self.timers.count_in(queue) })
    }
}
