//! The progress of a machine: applied entry, log time, membership, and which entries are durable.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use store::planted::{PlantedBug, planted};
use store::tables::applied::{Applied, AppliedEntryId, Membership};
use store::tables::set_back::SetBacks;
use store::tables::{Batch, TableError, TableStore};

use super::{FrameContext, MachineFailure};
use crate::set_back::StepBack;

/// Interval of a planted bug, in entries.
const DIVERGES_EVERY: u64 = 16;

/// The state that every kind of entry changes, and the batch that an entry writes.
pub struct Progress<T> {
    pub(crate) durability: Durability<T>,
    applied: Option<AppliedEntryId>,
    log_time_ms: u64,
    /// The log position of the last entry, or 0 before the first entry after a start. No row stores it, so no command may depend on it.
    pub(crate) position: u64,
    pub(crate) set_backs: SetBacks,
    membership: Option<(AppliedEntryId, Bytes)>,
    pub(crate) batch: Batch,
}

/// Flushes tables and tracks which applied entries are durable in them. A handle: cheap to clone, and usable from any
/// thread while the machine applies entries.
#[derive(Clone)]
pub struct Durability<T> {
    tables: T,
    /// The highest durable applied index plus one; 0 for none.
    durable: Arc<AtomicU64>,
}

impl<T: TableStore> Durability<T> {
    pub(crate) fn tables(&self) -> &T {
        &self.tables
    }

    /// Flushes the tables, and returns the highest durable applied index.
    ///
    /// # Errors
    /// The disk failed: the node must stop.
    pub fn flush(&self) -> Result<Option<u64>, TableError> {
        let applied = Applied::get(&self.tables)?;
        self.tables.flush()?;
        if let Some(applied) = applied {
            self.durable.fetch_max(applied.entry.index + 1, Ordering::Release);
        }
        Ok(self.durable_applied())
    }

    /// An applied index that is certainly durable in the tables. No entry above it may be purged (rule R2).
    pub fn durable_applied(&self) -> Option<u64> {
        self.durable.load(Ordering::Acquire).checked_sub(1)
    }
}

impl<T: TableStore> Progress<T> {
    /// Reads the progress from the tables. All rows that are there are durable: the tables have no log of their own.
    pub(crate) fn open(tables: T) -> Result<Progress<T>, MachineFailure> {
        let applied = Applied::get(&tables)?;
        let membership = Membership::get(&tables)?;
        let durable = applied.map_or(0, |applied| applied.entry.index + 1);
        Ok(Progress {
            position: 0,
            set_backs: SetBacks::get(&tables)?,
            durability: Durability { tables, durable: Arc::new(AtomicU64::new(durable)) },
            applied: applied.map(|applied| applied.entry),
            log_time_ms: applied.map_or(0, |applied| applied.log_time_ms),
            membership: membership.map(|membership| (membership.entry, membership.bytes.into())),
            batch: Batch::default(),
        })
    }

    pub(crate) fn applied(&self) -> Option<AppliedEntryId> {
        self.applied
    }

    pub(crate) fn log_time_ms(&self) -> u64 {
        self.log_time_ms
    }

    pub(crate) fn membership(&self) -> Option<(AppliedEntryId, Bytes)> {
        self.membership.clone()
    }

    pub(crate) fn durability(&self) -> Durability<T> {
        self.durability.clone()
    }

    /// The machine's tables.
    pub fn tables(&self) -> &T {
        &self.durability.tables
    }

    pub(crate) fn batch(&mut self) -> &mut Batch {
        &mut self.batch
    }

    /// Starts an entry: checks that it is the next one, and advances the log time.
    pub(crate) fn begin(&mut self, frame: &FrameContext) -> Result<(), MachineFailure> {
        if let Some(applied) = self.applied
            && frame.index != applied.index + 1
        {
            return Err(MachineFailure::OutOfOrder { expected: applied.index + 1, found: frame.index });
        }
        self.batch.clear();
        self.position = frame.position.0;
        self.log_time_ms = self.log_time_ms.max(frame.log_time_ms);
        Ok(())
    }

    /// Sets the log time back, if the frame asks for that. The machine must then move its own times.
    pub(crate) fn step_back(&mut self, frame: &FrameContext, body: &Bytes) -> Option<StepBack> {
        let step = StepBack::of(frame, body, self.log_time_ms)?;
        self.log_time_ms = step.to_ms;
        self.set_backs.put(frame.index, step.to_ms, &mut self.batch);
        Some(step)
    }

    pub(crate) fn set_membership(&mut self, frame: &FrameContext, bytes: &[u8]) {
        self.membership = Some((frame.entry_id(), Bytes::copy_from_slice(bytes)));
        Membership { entry: frame.entry_id(), bytes: bytes.to_vec() }.put(&mut self.batch);
    }

    /// Finishes an entry: writes one batch with all changes and the applied row.
    pub(crate) fn commit(&mut self, frame: &FrameContext) -> Result<(), MachineFailure> {
        self.applied = Some(frame.entry_id());
        Applied { entry: frame.entry_id(), log_time_ms: self.log_time_ms }.put(&mut self.batch);
        if planted(PlantedBug::ReplicaDiverges) && frame.index.is_multiple_of(DIVERGES_EVERY) {
            // Each process writes another value. No row has this kind.
            self.batch.put(&[u8::MAX], &std::process::id().to_be_bytes());
        }
        self.durability.tables.write(&self.batch)?;
        Ok(())
    }
}
