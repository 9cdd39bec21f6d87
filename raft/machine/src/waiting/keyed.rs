//! Timer keys. Among the delayed messages of a topic that are not due yet, at most one has a given key.

use store::tables::TableStore;
use store::tables::waiting::keyed_timer::KeyedTimer;
use store::tables::waiting::timer::TimerRow;

use crate::names::TopicId;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    /// The delayed message with this hash of a timer key, unless it is due. The hash 0 finds none.
    pub(crate) fn timer_with_key(
        &self,
        topic: TopicId,
        hash: u128,
    ) -> Result<Option<TimerRow>, MachineFailure> {
        if hash == 0 {
            return Ok(None);
        }
        let keyed = KeyedTimer { topic: topic.0, hash };
        if let Some(row) = self.timers.keyed.get(&keyed) {
            return Ok(*row);
        }
        keyed.get(self.progress.tables())?.map_or(Ok(None), |key| self.waiting_timer(key))
    }

    /// Gives a new delayed message its timer key, if it has one.
    pub(super) fn give_timer_key(&mut self, row: &TimerRow) {
        let Some(keyed) = key_of(row) else { return };
        keyed.put(row.key, self.progress.batch());
        self.timers.keyed.insert(keyed, Some(*row));
    }

    /// Frees the timer key of a deleted row, unless a later message has the key.
    pub(super) fn free_timer_key(&mut self, row: &TimerRow) -> Result<(), MachineFailure> {
        let Some(keyed) = key_of(row) else { return Ok(()) };
        let holder = match self.timers.keyed.get(&keyed) {
            Some(holder) => holder.map(|holder| holder.key),
            None => keyed.get(self.progress.tables())?,
        };
        if holder == Some(row.key) {
            keyed.delete(self.progress.batch());
            self.timers.keyed.insert(keyed, None);
        }
        Ok(())
    }
}

fn key_of(row: &TimerRow) -> Option<KeyedTimer> {
    (row.timer_key != 0).then_some(KeyedTimer { topic: row.message.queue.0, hash: row.timer_key })
}
