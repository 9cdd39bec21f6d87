//! Keeps the receipts and waiting commits from before a recovery or a restore away from new messages.
//!
//! The log may have lost its end, so new messages can get offsets that clients have seen. The log cannot tell which lease numbers
//! were lost, but the time can: new leases count on from the time of the first frame that a leader writes afterwards. The command
//! itself cannot have that time, because the nodes of a restore write it one by one, and must write the same bytes.

use store::tables::recovered::RecoveredRow;
use store::tables::{Batch, TableStore};

use crate::limits::LEASES_PER_MS_MAX;
use crate::names::QueueKey;
use crate::outcome::Outcome;
use crate::{FrameContext, Machine, MachineFailure};

/// The last recovery or restore of the broker group, if it had one.
pub(crate) struct LastRecovery(Option<RecoveredRow>);

impl LastRecovery {
    pub(crate) fn open(tables: &impl TableStore) -> Result<LastRecovery, MachineFailure> {
        Ok(LastRecovery(RecoveredRow::get(tables)?))
    }

    /// See [`crate::command::Command::Recovered`].
    pub(crate) fn note(&mut self, batch: &mut Batch) -> Outcome {
        self.0.insert(RecoveredRow { resumed_ms: 0 }).put(batch);
        Outcome::Done
    }

    /// Takes the time of the first frame after a recovery, and follows a log time that was set back.
    pub(crate) fn begin_frame(&mut self, frame: &FrameContext, log_time_ms: u64, batch: &mut Batch) {
        if let Some(row) = &mut self.0
            && (row.resumed_ms == 0 || row.resumed_ms > log_time_ms)
        {
            // A log time that ran ahead does not advance, so two recoveries could share it. The frame has the leader's clock.
            row.resumed_ms = frame.log_time_ms;
            row.put(batch);
        }
    }

    /// Each new lease has a number above this one.
    pub(super) fn lease_floor(&self) -> u64 {
        // Half of the numbers stay free, whatever the clock says.
        self.resumed_ms().saturating_mul(LEASES_PER_MS_MAX).min(u64::MAX / 2)
    }

    fn resumed_ms(&self) -> u64 {
        self.0.map_or(0, |row| row.resumed_ms)
    }
}

impl<T: TableStore> Machine<T> {
    /// Whether a commit has arrived before the last recovery ended, and would pass a message that was stored since.
    pub(super) fn passes_recovery(
        &self,
        queue: QueueKey,
        offset: u64,
        arrived_ms: u64,
    ) -> Result<bool, MachineFailure> {
        let resumed_ms = self.last_recovery.resumed_ms();
        if arrived_ms >= resumed_ms {
            return Ok(false);
        }
        let Some(last) = offset.min(self.queues.bounds(queue).1).checked_sub(1) else { return Ok(false) };
        let passed = self.queues.peek(self.progress.tables(), queue, last)?;
        Ok(passed.is_some_and(|(_, stored_ms)| stored_ms >= resumed_ms))
    }
}
