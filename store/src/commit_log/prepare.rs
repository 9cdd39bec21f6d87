//! Work that the writer thread should not wait for: creating the next segment and writing index files.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;

use super::error::is_passing;
use super::segment::{SPARE_NAME, SegmentHeader, Watermark};
use super::state::Shared;
use crate::disk::{Disk, DiskFile, DiskSpace};
use crate::limits::free_bytes_beside_spare;

/// Creates the spare file, which becomes a segment later. Its space is reserved and synced.
pub(crate) fn make_spare(disk: &dyn Disk, dir: &Path, bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
    let path = dir.join(SPARE_NAME);
    let file = disk.create(&path)?;
    if let Err(error) = file.allocate(bytes).and_then(|()| file.sync_data()) {
        // A reservation that fails can have taken all free space, and others need it.
        let _ = disk.remove(&path);
        return Err(error);
    }
    disk.sync_dir(dir)?;
    Ok(file)
}

/// As [`make_spare`], but does not even try unless `left_bytes` stay free. On a full disk the attempt would take all
/// free space for a moment, and every other write to the disk would fail.
pub(crate) fn make_spare_if_room(
    disk: &dyn Disk,
    dir: &Path,
    bytes: u64,
    left_bytes: u64,
) -> io::Result<Arc<dyn DiskFile>> {
    // An interrupted attempt may have left one, whose space counts as used.
    let _ = disk.remove(&dir.join(SPARE_NAME));
    match disk.space(dir) {
        // Some file systems do not know their size.
        Ok(DiskSpace { total, free }) if total > 0 && free < bytes + left_bytes => {
            let reason = format!(
                "a segment needs {bytes} bytes, but only {free} are free: free space, or lower log.segment_bytes"
            );
            Err(io::Error::new(io::ErrorKind::StorageFull, reason))
        }
        _ => make_spare(disk, dir, bytes),
    }
}

/// Turns the spare file into the segment of `header`, durably. Both watermark slots say that it has no frames yet.
pub(crate) fn begin_segment(
    disk: &dyn Disk,
    dir: &Path,
    spare: &dyn DiskFile,
    header: &SegmentHeader,
    watermark: Watermark,
) -> io::Result<()> {
    spare.write_at(0, &mut [IoSlice::new(&header.encode())])?;
    watermark.write(spare)?;
    Watermark { sequence: watermark.sequence + 1, ..watermark }.write(spare)?;
    spare.sync_data()?;
    disk.rename(&dir.join(SPARE_NAME), &header.path(dir))?;
    disk.sync_dir(dir)
}

/// The content of an index file: the offset of each frame in the segment's file.
pub(crate) fn index_bytes(offsets: &[u32]) -> Vec<u8> {
    offsets.iter().flat_map(|offset| offset.to_le_bytes()).collect()
}

/// Writes an index file. It is not synced: readers check the frames that it points to, and it can be rebuilt.
pub(crate) fn write_index(
    disk: &dyn Disk,
    dir: &Path,
    header: &SegmentHeader,
    offsets: &[u32],
) -> io::Result<()> {
    let file = disk.create(&header.index_path(dir))?;
    file.write_at(0, &mut [IoSlice::new(&index_bytes(offsets))])
}

/// Whether the disk is full, or the quota of this user.
fn is_out_of_room(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[derive(Debug, Default)]
struct Jobs {
    spare_wanted: bool,
    /// The writer waits for a spare file. It gets the result of the next attempt, even a failure.
    spare_awaited: bool,
    /// The last attempt found no space.
    lacks_room: bool,
    spare: Option<io::Result<Arc<dyn DiskFile>>>,
    indexes: Vec<(SegmentHeader, Arc<Vec<u32>>)>,
    closing: bool,
}

#[derive(Debug, Default)]
pub(crate) struct PrepareState {
    // Shared by the writer and the thread that prepares. Locked only to exchange jobs and results.
    jobs: Mutex<Jobs>,
    changed: Condvar,
}

impl PrepareState {
    /// Whether there was no space for the next segment. If so, the thread tries again.
    pub(crate) fn lacks_room(&self) -> bool {
        let mut jobs = self.jobs.lock().expect("no panic while it is held");
        if jobs.lacks_room {
            jobs.spare_wanted = true;
            self.changed.notify_all();
        }
        jobs.lacks_room
    }
}

/// Creates segments and writes index files: ahead of time in a thread, or when they are needed.
#[derive(Debug)]
pub(crate) struct Preparer {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    ahead: Option<(Arc<PrepareState>, JoinHandle<()>)>,
}

impl Preparer {
    /// Starts the work, with `ahead` in a thread.
    pub(crate) fn start(
        disk: Arc<dyn Disk>,
        dir: &Path,
        segment_bytes: u64,
        ahead: Option<Arc<Shared>>,
    ) -> io::Result<Preparer> {
        let ahead = match ahead {
            None => None,
            Some(shared) => {
                let state = Arc::new(PrepareState::default());
                state.jobs.lock().expect("no panic while it is held").spare_wanted = true;
                let (theirs, disk, dir) = (state.clone(), disk.clone(), dir.to_owned());
                let thread = std::thread::Builder::new()
                    .name("log-prepare".into())
                    .spawn(move || work(&theirs, &*disk, &dir, segment_bytes, &shared))?;
                Some((state, thread))
            }
        };
        Ok(Preparer { disk, dir: dir.to_owned(), segment_bytes, ahead })
    }

    /// The state that the thread shares, if there is one.
    pub(crate) fn state(&self) -> Option<Arc<PrepareState>> {
        self.ahead.as_ref().map(|(state, _)| state.clone())
    }

    /// The next segment's file. The caller must give it a name, and then call [`Preparer::spare_used`].
    pub(crate) fn take_spare(&self) -> io::Result<Arc<dyn DiskFile>> {
        let Some((state, _)) = &self.ahead else {
            return make_spare(&*self.disk, &self.dir, self.segment_bytes);
        };
        let mut jobs = state.jobs.lock().expect("no panic while it is held");
        jobs.spare_awaited = true;
        if jobs.spare.is_none() {
            // The last attempt may have failed for lack of space or of open files.
            jobs.spare_wanted = true;
            state.changed.notify_all();
        }
        let waiting = state.changed.wait_while(jobs, |jobs| jobs.spare.is_none());
        let mut jobs = waiting.expect("no panic while it is held");
        jobs.spare_awaited = false;
        jobs.spare.take().expect("it was waited for")
    }

    /// The spare file was renamed, so the next one may be created.
    pub(crate) fn spare_used(&self) {
        if let Some((state, _)) = &self.ahead {
            state.jobs.lock().expect("no panic while it is held").spare_wanted = true;
            state.changed.notify_all();
        }
    }

    /// Writes the index file of a sealed segment, then frees the offsets in memory.
    pub(crate) fn write_index(&self, shared: &Shared, header: SegmentHeader, offsets: Arc<Vec<u32>>) {
        match &self.ahead {
            None => finish_index(&*self.disk, &self.dir, shared, &header, &offsets),
            Some((state, _)) => {
                state.jobs.lock().expect("no panic while it is held").indexes.push((header, offsets));
                state.changed.notify_all();
            }
        }
    }

    /// Stops the thread after it has written the requested index files.
    pub(crate) fn stop(self) {
        if let Some((state, thread)) = self.ahead {
            state.jobs.lock().expect("no panic while it is held").closing = true;
            state.changed.notify_all();
            if thread.join().is_err() {
                tracing::error!("the thread that prepares segments panicked");
            }
        }
    }
}

fn work(state: &PrepareState, disk: &dyn Disk, dir: &Path, segment_bytes: u64, shared: &Shared) {
    let mut jobs = state.jobs.lock().expect("no panic while it is held");
    loop {
        if let Some((header, offsets)) = jobs.indexes.pop() {
            drop(jobs);
            finish_index(disk, dir, shared, &header, &offsets);
            jobs = state.jobs.lock().expect("no panic while it is held");
        } else if jobs.closing {
            return;
        } else if std::mem::take(&mut jobs.spare_wanted) {
            let awaited = jobs.spare_awaited;
            drop(jobs);
            let spare = match awaited {
                true => make_spare(disk, dir, segment_bytes),
                false => make_spare_if_room(disk, dir, segment_bytes, free_bytes_beside_spare(segment_bytes)),
            };
            let lacks_room = spare.as_ref().is_err_and(is_out_of_room);
            let may_succeed_later = lacks_room || spare.as_ref().is_err_and(is_passing);
            jobs = state.jobs.lock().expect("no panic while it is held");
            jobs.lacks_room = lacks_room;
            // The writer began to wait during this attempt, so it gets the result of the next one.
            let tries_again = may_succeed_later && jobs.spare_awaited && !awaited;
            // Other requests made in the meantime are answered too. A second spare file would overwrite the first,
            // which may be in use already.
            jobs.spare_wanted = tries_again;
            if tries_again {
                continue;
            }
            // Report a lack only to a waiting writer. It may have ended before the open segment is full.
            if !may_succeed_later || jobs.spare_awaited {
                jobs.spare = Some(spare);
                state.changed.notify_all();
            }
        } else {
            jobs = state.changed.wait(jobs).expect("no panic while it is held");
        }
    }
}

fn finish_index(disk: &dyn Disk, dir: &Path, shared: &Shared, header: &SegmentHeader, offsets: &[u32]) {
    if let Err(error) = write_index(disk, dir, header, offsets) {
        tracing::warn!(%error, segment = %header.base, "an index file was not written; it will be rebuilt");
    }
    shared.lock().release_offsets(header.base);
}
