//! The entries at which the log time was set back, and what that does to the times in other rows.
//!
//! ```text
//! key: 03 | u64 index of the entry     (big endian)      value: u64 log time from that entry on, ms
//! ```
//! Earlier frames keep the times in their headers. With these rows, those times can be read as the tables have them.

use std::ops::ControlFlow;

use super::consumers::acknowledged::AcknowledgedRow;
use super::consumers::dead_letter::DeadLetterRow;
use super::consumers::failures::{FailuresKey, FailuresRow};
use super::packs::PackRow;
use super::queues::compaction::{self, KeyChange};
use super::queues::consume_queue::{Block, QueueNumbers, QueueRow};
use super::queues::dedup::{DedupForm, DedupRow, frame_key};
use super::queues::key_index::{KeyRow, KeyedPlace, hour_of};
use super::queues::retained::RetainedRow;
use super::queues::spread::ClearedRow;
use super::row_kind::{key_u32, key_u64};
use super::waiting::resolved::{End, ResolvedRow};
use super::waiting::timer::TimerKey;
use super::{Batch, Row, RowKind, TableError, TableStore};
use crate::coding::Reader;
use crate::limits::{PENDING_BYTES_MAX, PENDING_CHANGES_MAX};

/// The entries at which the log time was set back, each with the new time. Both ascend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetBacks(Vec<(u64, u64)>);

impl SetBacks {
    /// Reads the rows.
    ///
    /// # Errors
    /// The disk fails, or a row is malformed.
    pub fn get(tables: &impl TableStore) -> Result<SetBacks, TableError> {
        let mut all = Vec::new();
        each(tables, RowKind::SetBack, |key, value, _| {
            all.push((key_u64(key, 1)?, Reader::new(value).u64()?));
            Some(())
        })?;
        Ok(SetBacks(all))
    }

    /// Adds one, and removes those that it makes needless.
    pub fn put(&mut self, index: u64, to_ms: u64, batch: &mut Batch) {
        while let Some((earlier, _)) = self.0.pop_if(|(_, earlier_ms)| *earlier_ms >= to_ms) {
            batch.delete(&frame_key(RowKind::SetBack, earlier));
        }
        batch.put(&frame_key(RowKind::SetBack, index), &to_ms.to_le_bytes());
        self.0.push((index, to_ms));
    }

    /// The log time after the last step back, or 0.
    pub fn last_ms(&self) -> u64 {
        self.0.last().map_or(0, |(_, to_ms)| *to_ms)
    }

    /// The time in the header of the entry `index`, so that it ascends with the index. An entry from the future counts
    /// as just older than its messages: whoever deletes the messages up to one such entry must not hit those of all others.
    pub fn time_of(&self, index: u64, header_ms: u64) -> u64 {
        let next = self.0.iter().find(|(at, _)| *at > index);
        next.map_or(header_ms, |(_, to_ms)| header_ms.min(to_ms.saturating_sub(1)))
    }
}

/// Lowers every time of a past event to `to_ms` at most. So the times of each queue still ascend, and nothing looks older than
/// it is. Times of future events stay: the ends of leases, the next checks of transactions, due times.
///
/// It writes many batches, because there can be more rows than fit into memory. After a crash it can simply run again.
///
/// # Errors
/// The disk fails, or a row is malformed.
pub fn lower_past_times(tables: &impl TableStore, to_ms: u64) -> Result<(), TableError> {
    let mut queues = Vec::new();
    each(tables, RowKind::Queue, |key, value, _| {
        QueueRow::read(key, value).map(|row| queues.push(row.queue))
    })?;
    for queue in queues {
        lower_blocks(tables, queue, to_ms)?;
    }
    lower_keys(tables, to_ms)?;
    lower_windows(tables, to_ms)?;
    lower_single_rows(tables, to_ms)
}

/// Lowers a time. Returns whether it has changed.
fn lower(time_ms: &mut u64, to_ms: u64) -> bool {
    std::mem::replace(time_ms, to_ms.min(*time_ms)) > to_ms
}

/// The oldest block is written first: after a crash, the newest one still shows that there is work.
fn lower_blocks(tables: &impl TableStore, queue: QueueNumbers, to_ms: u64) -> Result<(), TableError> {
    let (mut firsts, mut last) = (Vec::new(), Some(u64::MAX));
    while let Some(offset) = last {
        let block = Block::at_or_before(tables, queue, offset)?;
        let Some(block) = block.filter(|block| block.newest_ms() > to_ms) else { break };
        firsts.push(block.first);
        last = block.first.checked_sub(1);
    }
    let mut batch = Batch::default();
    for some in firsts.rchunks(PENDING_CHANGES_MAX) {
        for first in some {
            let Some(mut block) = Block::at_or_before(tables, queue, *first)? else { continue };
            lower(&mut block.stored_ms, to_ms);
            if let Some(sparse) = &mut block.sparse {
                lower(&mut sparse.newest_ms, to_ms);
                sparse.places.iter_mut().for_each(|(_, stored_ms)| *stored_ms = to_ms.min(*stored_ms));
            }
            block.put(queue, &mut batch);
        }
        tables.write(&batch)?;
        batch.clear();
    }
    Ok(())
}

fn lower_keys(tables: &impl TableStore, to_ms: u64) -> Result<(), TableError> {
    for (topic, _) in KeyRow::first_hours(tables)? {
        let (from, end) = KeyRow::range_from(topic, hour_of(to_ms));
        each_between(tables, from, &end, |key, value, batch| {
            let mut row = KeyRow::read(key, value).ok_or_else(|| RowKind::Key.malformed(key))?;
            // The due time names a message that still waits.
            let timer = TimerKey { due_ms: row.ms, number: row.number };
            let waits = row.place == KeyedPlace::Timer && tables.get(&timer.bytes())?.is_some();
            if !waits && lower(&mut row.ms, to_ms) {
                batch.delete(key);
                row.put(batch);
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// The rows that are kept for a limited time.
fn lower_windows(tables: &impl TableStore, to_ms: u64) -> Result<(), TableError> {
    for form in DedupForm::ALL {
        each(tables, form.kind(), |key, value, batch| {
            let mut row = DedupRow::read(key, value)?;
            if lower(&mut row.log_time_ms, to_ms) {
                row.put(batch);
            }
            Some(())
        })?;
    }
    each(tables, RowKind::Acknowledged, |key, value, batch| {
        let mut row = AcknowledgedRow::read(key, value)?;
        if lower(&mut row.log_time_ms, to_ms) {
            row.put(batch);
        }
        Some(())
    })?;
    each(tables, RowKind::Resolved, |key, value, batch| {
        let mut row = ResolvedRow::read(key, value)?;
        if lower(&mut row.ended_ms, to_ms) {
            if let End::GivenUp { stored_ms, .. } = &mut row.end {
                lower(stored_ms, to_ms);
            }
            batch.delete(key);
            row.put(batch);
        }
        Some(())
    })?;
    // The values of these rows start with their time.
    [RowKind::Journal, RowKind::OldIds].into_iter().try_for_each(|kind| {
        each(tables, kind, |key, value, batch| {
            let mut reader = Reader::new(value);
            if reader.u64()? > to_ms {
                batch.put(key, &[&to_ms.to_le_bytes(), reader.rest()].concat());
            }
            Some(())
        })
    })
}

fn lower_single_rows(tables: &impl TableStore, to_ms: u64) -> Result<(), TableError> {
    each(tables, RowKind::Retained, |key, value, batch| {
        let mut row = RetainedRow::read(key, value)?;
        if lower(&mut row.stored_ms, to_ms) {
            row.put(batch);
        }
        Some(())
    })?;
    each(tables, RowKind::DeadLetter, |key, value, batch| {
        let mut row = DeadLetterRow::read(key, value)?;
        let was_resent = row.resent.as_mut().is_some_and(|resent| lower(&mut resent.resent_ms, to_ms));
        if lower(&mut row.dead_lettered_ms, to_ms) || was_resent {
            row.put(batch);
        }
        Some(())
    })?;
    each(tables, RowKind::Failures, |key, value, batch| {
        let mut row = FailuresRow::read(value)?;
        if row.failures.iter().any(|failure| failure.at_ms > to_ms) {
            row.failures.iter_mut().for_each(|failure| failure.at_ms = failure.at_ms.min(to_ms));
            row.put(FailuresKey::read(key)?, batch);
        }
        Some(())
    })?;
    each(tables, RowKind::Cleared, |key, value, batch| {
        let mut row = ClearedRow::read(key, value)?;
        if lower(&mut row.offset_set_ms, to_ms) {
            row.put(batch);
        }
        Some(())
    })?;
    each(tables, RowKind::Pack, |key, value, batch| {
        if PackRow::read_last(key, value).is_none() {
            let mut row = PackRow::read(key, value)?;
            if lower(&mut row.changed_ms, to_ms) {
                row.put(batch);
            }
        }
        Some(())
    })?;
    each(tables, RowKind::Compaction, |key, value, batch| {
        let mut message = compaction::read(key, value).ok()?;
        if let KeyChange::Delete { alone_since_ms: Some(since_ms) } = &mut message.change
            && lower(since_ms, to_ms)
        {
            message.put((key_u32(key, 1)?, key_u32(key, 5)?), batch);
        }
        Some(())
    })
}

/// Visits the rows of a kind, and writes the changes. `visit` returns `None` if the row is malformed.
fn each(
    tables: &impl TableStore,
    kind: RowKind,
    mut visit: impl FnMut(&[u8], &[u8], &mut Batch) -> Option<()>,
) -> Result<(), TableError> {
    each_between(tables, kind.first_key().to_vec(), &kind.end_key(), |key, value, batch| {
        visit(key, value, batch).ok_or_else(|| kind.malformed(key))
    })
}

/// Reads a page at a time: tables cannot be used during a scan.
fn each_between(
    tables: &impl TableStore,
    mut from: Vec<u8>,
    end: &[u8],
    mut visit: impl FnMut(&[u8], &[u8], &mut Batch) -> Result<(), TableError>,
) -> Result<(), TableError> {
    loop {
        let (mut page, mut bytes): (Vec<Row>, _) = (Vec::new(), 0);
        tables.scan(&from, Some(end), &mut |key, value| {
            page.push((key.to_vec(), value.to_vec()));
            bytes += key.len() + value.len();
            if bytes < PENDING_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        from = [last.as_slice(), &[0]].concat();
        let mut batch = Batch::default();
        page.iter().try_for_each(|(key, value)| visit(key, value, &mut batch))?;
        if batch.count() > 0 {
            tables.write(&batch)?;
        }
    }
}
