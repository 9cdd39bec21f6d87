//! Acknowledges leases.

use store::planted::{PlantedBug, planted};
use store::tables::TableStore;
use store::tables::consumers::journal::JournalEventKind;
use store::tables::consumers::lease::UnackedMessage;

use super::cursor::{Cursor, CursorKey};
use crate::Machine;
use crate::command::LeaseRef;
use crate::limits::UNACKED_MAX;
use crate::outcome::Outcome;
use crate::request::Rejection;

/// The status of a lease that a client names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseStatus {
    /// The client has the lease.
    Leased,
    /// It was acknowledged recently: this is a repetition.
    Acknowledged,
    /// It has ended, or never existed.
    Ended,
}

impl LeaseRef {
    pub(crate) fn cursor(&self) -> CursorKey {
        CursorKey { consumer: self.consumer, queue: self.queue }
    }

    /// Whether the message at its offset has this lease, and the lease has not ended.
    fn is_valid(&self, slot: &UnackedMessage, log_time_ms: u64) -> bool {
        slot.is_leased()
            && slot.lease == self.lease
            && slot.revision == self.revision
            && (log_time_ms < slot.until_ms || planted(PlantedBug::ReceiptValidAfterExpiry))
    }
}

impl Cursor {
    pub(crate) fn status_of(&self, lease: &LeaseRef, log_time_ms: u64) -> LeaseStatus {
        let slot = self.unacked.get(lease.offset.0);
        match slot.is_some_and(|slot| lease.is_valid(&slot, log_time_ms)) {
            true => LeaseStatus::Leased,
            false if self.was_acknowledged(lease.lease, lease.offset.0) => LeaseStatus::Acknowledged,
            false => LeaseStatus::Ended,
        }
    }
}

impl<T: TableStore> Machine<T> {
    pub(crate) fn acknowledge(&mut self, leases: &[LeaseRef]) -> Outcome {
        let mut results = Vec::with_capacity(leases.len());
        // The messages of one receive are mostly of one queue, and are acknowledged together.
        for leases in leases.chunk_by(|one, next| one.cursor() == next.cursor()) {
            self.acknowledge_at(leases[0].cursor(), leases, &mut results);
        }
        Outcome::Acknowledged(results)
    }

    /// Acknowledges leases of one cursor.
    fn acknowledge_at(
        &mut self,
        key: CursorKey,
        leases: &[LeaseRef],
        results: &mut Vec<Result<(), Rejection>>,
    ) {
        let log_time_ms = self.progress.log_time_ms();
        let Some(cursor) = self.cursors.get_mut(&key) else {
            results.extend(leases.iter().map(|_| Err(Rejection::InvalidReceipt)));
            return;
        };
        let was_full = cursor.unacked.len() >= UNACKED_MAX;
        let (mut is_changed, mut is_ordered) = (false, false);
        for mut run in leases.chunk_by(LeaseRef::is_followed_by) {
            while let Some(lease) = run.first() {
                let offset = lease.offset.0;
                // The leases count up in both runs. So if the first one is valid, all are.
                let removed =
                    cursor.remove_run(offset, run.len() as u64, |slot| lease.is_valid(slot, log_time_ms));
                if let Some((slot, count)) = removed {
                    cursor.note_advance(log_time_ms);
                    self.acknowledged.put(key, cursor, (lease.lease, offset), count);
                    self.journal.note_run(JournalEventKind::Acknowledged, key, (offset, count), (0, 0, 0));
                    is_changed = true;
                    is_ordered |= slot.order_hash != 0;
                }
                // A repetition gets the answer of the first one.
                let is_acknowledged = removed.is_some() || cursor.was_acknowledged(lease.lease, offset);
                let result = if is_acknowledged { Ok(()) } else { Err(Rejection::InvalidReceipt) };
                let count = removed.map_or(1, |(_, count)| count as usize);
                results.extend(std::iter::repeat_n(result, count));
                run = &run[count..];
            }
        }
        if is_changed {
            self.changed_cursors.insert(key);
            self.free(key.consumer);
        }
        if is_ordered || was_full && is_changed {
            // The next of a message group may be waiting, or any unread message.
            self.wake(key.queue);
        }
    }
}
