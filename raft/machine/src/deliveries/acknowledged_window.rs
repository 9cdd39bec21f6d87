//! The window in which a repeated acknowledgement is recognized: the client may not have got the answer to the first
//! one.

use std::collections::VecDeque;

use store::tables::Batch;
use store::tables::consumers::acknowledged::{AcknowledgedRow, Run};

use super::cursor::{Cursor, CursorKey};
use super::cursors::Cursors;
use super::subscription::DeletedSubscriptions;
use crate::limits::{ACKNOWLEDGED_RUNS_MAX, ACKNOWLEDGED_WINDOW_MS};

/// Acknowledged leases by frame. Whole frames are evicted, the oldest first. Each cursor has its own runs for look-ups.
#[derive(Default)]
pub(crate) struct AcknowledgedWindow {
    frames: VecDeque<AcknowledgedRow>,
    /// Number of runs in `frames`.
    count: usize,
    /// The runs of the current frame.
    runs: Vec<Run>,
}

impl AcknowledgedWindow {
    /// Stores a run of acknowledged leases.
    pub(crate) fn put(
        &mut self,
        key: CursorKey,
        cursor: &mut Cursor,
        (lease, offset): (u64, u64),
        count: u64,
    ) {
        let numbers = key.numbers();
        if let Some(run) = self.runs.last_mut()
            && run.cursor == numbers
            && run.lease + run.count == lease
            && run.offset + run.count == offset
        {
            run.count += count;
            // Most leases are acknowledged in their order, so it is the last run of the cursor.
            if let Some(mut last) = cursor.acknowledged_runs.last_entry()
                && *last.key() == run.lease
            {
                last.insert((run.offset, run.count));
                return;
            }
            cursor.acknowledged_runs.insert(run.lease, (run.offset, run.count));
            return;
        }
        self.runs.push(Run { cursor: numbers, lease, offset, count });
        cursor.acknowledged_runs.insert(lease, (offset, count));
    }

    /// Evicts the frames that are too old at `log_time_ms`.
    pub(crate) fn begin_frame(&mut self, log_time_ms: u64, cursors: &mut Cursors, batch: &mut Batch) {
        while self
            .frames
            .front()
            .is_some_and(|frame| frame.log_time_ms + ACKNOWLEDGED_WINDOW_MS < log_time_ms)
        {
            self.evict_oldest(cursors, batch);
        }
    }

    /// Writes the row of the current frame, and evicts the oldest frames if there are too many runs.
    pub(crate) fn end_frame(
        &mut self,
        index: u64,
        log_time_ms: u64,
        cursors: &mut Cursors,
        batch: &mut Batch,
    ) {
        if self.runs.is_empty() {
            return;
        }
        let row = AcknowledgedRow { index, log_time_ms, runs: std::mem::take(&mut self.runs) };
        row.put(batch);
        self.count += row.runs.len();
        self.frames.push_back(row);
        while self.count > ACKNOWLEDGED_RUNS_MAX {
            self.evict_oldest(cursors, batch);
        }
    }

    /// Loads a row. Rows must be loaded in the order of their frames.
    pub(crate) fn load(
        &mut self,
        row: AcknowledgedRow,
        cursors: &mut Cursors,
        deleted_subscriptions: &DeletedSubscriptions,
    ) {
        for run in &row.runs {
            let key = CursorKey::of(run.cursor);
            // Acknowledgements from before the subscription was deleted do not count.
            if run.lease > deleted_subscriptions.last_lease(key)
                && let Some(cursor) = cursors.get_mut(&key)
            {
                cursor.acknowledged_runs.insert(run.lease, (run.offset, run.count));
            }
        }
        self.count += row.runs.len();
        self.frames.push_back(row);
    }

    fn evict_oldest(&mut self, cursors: &mut Cursors, batch: &mut Batch) {
        let frame = self.frames.pop_front().expect("runs belong to frames");
        for run in &frame.runs {
            // The cursor may have been deleted with its topic or consumer group.
            if let Some(cursor) = cursors.get_mut(&CursorKey::of(run.cursor)) {
                cursor.acknowledged_runs.remove(&run.lease);
                cursor.fold();
            }
        }
        self.count -= frame.runs.len();
        AcknowledgedRow::delete(frame.index, batch);
    }
}

impl Cursor {
    /// Whether this lease was acknowledged within the window.
    pub(crate) fn was_acknowledged(&self, lease: u64, offset: u64) -> bool {
        let run = self.acknowledged_runs.range(..=lease).next_back();
        run.is_some_and(|(first, (first_offset, count))| {
            lease - first < *count && offset.checked_sub(*first_offset) == Some(lease - first)
        })
    }

    /// Whether the message was acknowledged with a later lease, within the window. The acknowledgement itself names that lease, so
    /// it proves the end of `lease` even if other commands are lost.
    pub(crate) fn was_acknowledged_after(&self, lease: u64, offset: u64) -> bool {
        let earlier = self.acknowledged_runs.range(..lease).next_back();
        earlier.into_iter().chain(self.acknowledged_runs.range(lease..)).any(
            |(first, (first_offset, count))| {
                offset.checked_sub(*first_offset).is_some_and(|nth| nth < *count && first + nth > lease)
            },
        )
    }
}
