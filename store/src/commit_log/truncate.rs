//! Removes frames at either end of the log: truncation, purge, and the reset after a snapshot.
//!
//! The order of the disk calls allows recovery after a crash at any moment. A segment is removed only when the
//! superblock does not require it, one at a time. The watermark is lowered before the frames below it are removed.

use super::segment::{SegmentHeader, Watermark};
use super::state::Truncation;
use super::writer::{Active, WriteError, Writer, failed};
use super::{EntryId, reader};
use crate::position::LogPosition;

impl Writer {
    /// Removes everything after the cut, durably, so that a truncated frame can never follow a new one.
    pub(crate) fn truncate(&mut self, truncation: Truncation) -> Result<(), WriteError> {
        if self.active.header.base > truncation.end || self.active.header.base_index > truncation.next_index()
        {
            self.drop_segments_behind(truncation)?;
        }
        self.active.end = truncation.end;
        self.active.last = truncation.last;
        let committed = {
            // Readers must not find frames that are about to be removed.
            let mut state = self.shared.lock();
            let frames = truncation.next_index() - self.active.header.base_index;
            state.open_offsets.truncate(frames as usize);
            state.written_end = truncation.end;
            state.written_next = truncation.next_index();
            state.generation += 1;
            state.committed
        };
        self.write_watermark(committed)?;
        let name = self.active.name();
        failed(self.active.file.sync_data(), "lower the watermark of", &name)?;
        failed(self.active.file.set_len(self.active.header.offset(truncation.end)), "truncate", &name)?;
        failed(self.active.file.allocate(self.segment_bytes), "truncate", &name)?;
        failed(self.active.file.sync_data(), "truncate", &name)?;
        self.run_end = truncation.end;

        let mut state = self.shared.lock();
        state.pending_truncations.pop_front();
        state.show_durable(truncation.last.map(|last| last.index));
        Ok(())
    }

    /// Removes the segments after the one with the cut, the highest first, and opens that one.
    fn drop_segments_behind(&mut self, truncation: Truncation) -> Result<(), WriteError> {
        let (entry, behind) = {
            let state = self.shared.lock();
            let at = state.segments.partition_point(|entry| {
                entry.header.base <= truncation.end && entry.header.base_index <= truncation.next_index()
            });
            let at = at.checked_sub(1).expect("the cut is not below the log's first segment");
            let behind: Vec<SegmentHeader> =
                state.segments[at + 1..].iter().rev().map(|entry| entry.header).collect();
            (state.segments[at].clone(), behind)
        };
        let header = entry.header;
        let name = entry.name();
        let file = failed(self.disk.open(&header.path(&self.dir)), "open", &name)?;
        let offsets = failed(reader::load_offsets(&*self.disk, &self.dir, &entry), "read", &name)?;
        let watermark = failed(Watermark::read(&*file), "read", &name)?;
        let watermark =
            watermark.unwrap_or(Watermark { sequence: u64::from(u32::MAX), ..Watermark::default() });

        self.save_fields(|fields| fields.newest = header.base)?;
        for behind in behind {
            self.remove_segment(&behind)?;
        }
        let last = entry.footer.and_then(|footer| footer.last);
        self.active = Active { header, file: file.clone(), end: truncation.end, last, watermark };
        let mut state = self.shared.lock();
        let open = state.segments.last_mut().expect("the segment that the cut is in");
        open.footer = None;
        open.offsets = None;
        state.open_offsets = offsets;
        state.open_file = file;
        Ok(())
    }

    /// Removes a segment, its index first, durably.
    pub(crate) fn remove_segment(&mut self, header: &SegmentHeader) -> Result<(), WriteError> {
        {
            let mut state = self.shared.lock();
            state.segments.retain(|entry| entry.header.base != header.base);
            state.generation += 1;
        }
        self.shared.close_outdated_files();
        let name = super::segment::segment_name(header.base);
        // The index file can be missing. Without its segment it is useless.
        let _ = self.disk.remove(&header.index_path(&self.dir));
        failed(self.disk.remove(&header.path(&self.dir)), "remove", &name)?;
        failed(self.disk.sync_dir(&self.dir), "remove", &name)
    }

    /// Deletes the segments that neither Raft nor a consumer needs, the lowest first.
    pub(crate) fn collect(&mut self) -> Result<(), WriteError> {
        let purged = self.superblock.fields().purged;
        let (gone, oldest) = {
            let state = self.shared.lock();
            let gone: Vec<SegmentHeader> = state
                .segments
                .iter()
                .take_while(|entry| {
                    let Some(footer) = entry.footer else { return false };
                    let Some(purged) = purged else { return false };
                    let is_purged = footer.last.is_none_or(|last| last.index <= purged.index);
                    is_purged && footer.end <= state.read_floor
                })
                .map(|entry| entry.header)
                .collect();
            (gone.clone(), state.segments[gone.len()].header.base)
        };
        if gone.is_empty() {
            return Ok(());
        }
        self.save_fields(|fields| fields.oldest = oldest)?;
        for header in gone {
            self.remove_segment(&header)?;
        }
        Ok(())
    }

    /// Continues the log after a snapshot: keeps the entries known to be committed, and starts a segment after `entry`.
    pub(crate) fn reset(
        &mut self,
        keep: Option<Truncation>,
        entry: EntryId,
        next_position: LogPosition,
    ) -> Result<(), WriteError> {
        if let Some(truncation) = keep {
            self.truncate(truncation)?;
        }
        self.roll(next_position, Some(entry), true)?;
        self.save_fields(|fields| fields.purged = Some(entry))?;
        self.shared.lock().show_durable(Some(entry.index));
        Ok(())
    }
}
