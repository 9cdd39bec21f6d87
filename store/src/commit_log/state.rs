//! The state that the callers, the readers and the writer thread of a log share.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};

use super::open_files::OpenFiles;
use super::segment::{Footer, SegmentHeader, segment_name};
use super::sync_meter::SyncMeter;
use super::tail_cache::TailCache;
use super::{Completion, EntryId, Frame, LogFailure, LogPointers, ReadError};
use crate::disk::DiskFile;
use crate::limits::QUEUE_BYTES_MAX;
use crate::position::LogPosition;
use crate::saved_vote::SavedVote;

/// A segment, for readers.
#[derive(Clone, Debug)]
pub(crate) struct SegmentEntry {
    pub header: SegmentHeader,
    /// None for the open segment, which is the last one.
    pub footer: Option<Footer>,
    /// The offsets of its frames in the file, until the index file is written.
    pub offsets: Option<Arc<Vec<u32>>>,
}

impl SegmentEntry {
    pub(crate) fn name(&self) -> String {
        segment_name(self.header.base)
    }
}

/// The new end of a truncated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Truncation {
    /// The last entry that stays.
    pub last: Option<EntryId>,
    /// The position after that entry.
    pub end: LogPosition,
}

impl Truncation {
    /// The index of the next frame.
    pub(crate) fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }
}

/// A task for the writer thread.
pub(crate) enum Task {
    Append { frames: Vec<Frame> },
    SaveVote { saved_vote: SavedVote },
    Truncate { truncation: Truncation },
    Purge { entry: EntryId },
    Reset { keep: Option<Truncation>, entry: EntryId, next_position: LogPosition },
    Collect,
    SyncCommitted,
}

pub(crate) struct Op {
    pub task: Task,
    pub bytes: u64,
    pub done: Completion,
}

/// The part of the state that changes.
pub(crate) struct State {
    /// Ascending; the last one is open.
    pub segments: Vec<SegmentEntry>,
    /// The offsets of the open segment's written frames in its file.
    pub open_offsets: Vec<u32>,
    /// The open segment's file.
    pub open_file: Arc<dyn DiskFile>,
    /// The position after the written frames.
    pub written_end: LogPosition,
    /// The index after the written frames.
    pub written_next: u64,
    /// Counts the changes that make an earlier look-up invalid: truncations, resets, deletions.
    pub generation: u64,

    pub cache: TailCache,
    pub queue: VecDeque<Op>,
    pub queued_bytes: u64,
    /// For each truncation in the queue, the last index that it keeps.
    pub pending_truncations: VecDeque<Option<u64>>,

    /// For this field and the next ones see [`LogPointers`].
    pub purged: Option<EntryId>,
    pub last: Option<EntryId>,
    pub next_position: LogPosition,
    pub durable: Option<u64>,
    pub saved_vote: Option<SavedVote>,
    pub committed: Option<EntryId>,
    pub read_floor: LogPosition,

    pub failure: Option<LogFailure>,
    pub closing: bool,

    /// Whether the writer thread waits for work. False as soon as it was signalled.
    pub writer_waits: bool,
    /// Whether an append waits for the queue to get shorter.
    pub append_waits: bool,
}

impl State {
    pub(crate) fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    pub(crate) fn pointers(&self) -> LogPointers {
        LogPointers {
            purged: self.purged,
            first_index: self.purged.map_or(0, |purged| purged.index + 1),
            last: self.last,
            durable_index: self.durable,
            committed: self.committed,
            oldest_position: self.segments[0].header.base,
            read_floor: self.read_floor,
            next_position: self.next_position,
        }
    }

    /// Shows a truncation to readers at once, before it is on disk.
    pub(crate) fn show_truncation(&mut self, truncation: Truncation) {
        self.generation += 1;
        self.cache.truncate(truncation.next_index());
        self.last = truncation.last;
        self.next_position = truncation.end;
        let keep = truncation.last.map(|last| last.index);
        self.durable = self.durable.min(keep);
        self.committed = self.committed.filter(|entry| keep.is_some_and(|keep| entry.index <= keep));
        self.pending_truncations.push_back(keep);
    }

    /// Sets the last durable index to the writer's value, unless a truncation in the queue will remove that entry.
    pub(crate) fn show_durable(&mut self, durable: Option<u64>) {
        self.durable = self.pending_truncations.iter().fold(durable, |least, keep| least.min(*keep));
    }

    /// Evicts old frames from memory. Frames after a truncation that is still in the queue must stay: the disk does not
    /// have them yet, and may have another frame with the same index.
    pub(crate) fn evict(&mut self) {
        let truncations = self.pending_truncations.iter().map(|keep| keep.map_or(0, |keep| keep + 1));
        let written_next = truncations.fold(self.written_next, u64::min);
        self.cache.evict(written_next);
    }

    pub(crate) fn release_offsets(&mut self, base: LogPosition) {
        if let Some(entry) = self.segments.iter_mut().find(|entry| entry.header.base == base) {
            entry.offsets = None;
        }
    }
}

/// Listeners are called without the lock, so a call clones the list: one counter, whatever its length.
type Listeners<F> = Mutex<Arc<Vec<Arc<F>>>>;
type OnDurable = dyn Fn(Option<u64>) + Send + Sync;
type OnFailure = dyn Fn(String) + Send + Sync;
type OnDiskFault = dyn Fn(&ReadError) + Send + Sync;
/// See [`super::CommitLog::open_stepped`].
pub(crate) type OnWork = dyn Fn() + Send + Sync;

/// The state with its lock, and the listeners.
pub(crate) struct Shared {
    // Locked by callers, readers and the writer thread, but never during a disk call or a callback.
    state: Mutex<State>,
    // Locked while a file is opened, so never together with the state.
    open_files: Mutex<OpenFiles>,
    /// Signals that there is work for the writer thread. Each signal is a system call, even if no thread waits: so the
    /// state says whether one does.
    work: Condvar,
    /// Called when there is work, if the log has no thread that waits for it.
    on_work: Option<Box<OnWork>>,
    /// Signals that the queue got shorter.
    room: Condvar,
    on_durable: Listeners<OnDurable>,
    on_failure: Listeners<OnFailure>,
    on_disk_fault: Listeners<OnDiskFault>,
    /// Measures the syncs, if it is set.
    pub sync_meter: OnceLock<Box<dyn SyncMeter>>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl Shared {
    pub(crate) fn new(state: State, on_work: Option<Box<OnWork>>) -> Shared {
        Shared {
            state: Mutex::new(state),
            open_files: Mutex::default(),
            work: Condvar::new(),
            on_work,
            room: Condvar::new(),
            on_durable: Mutex::default(),
            on_failure: Mutex::default(),
            on_disk_fault: Mutex::default(),
            sync_meter: OnceLock::new(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while the log's state is held")
    }

    pub(crate) fn open_files(&self) -> MutexGuard<'_, OpenFiles> {
        self.open_files.lock().expect("no panic while the open files are held")
    }

    /// Closes the readers' files after a segment has left the state. The next read of a sealed segment may never come.
    pub(crate) fn close_outdated_files(&self) {
        let generation = self.lock().generation;
        self.open_files().advance_to(generation);
    }

    /// Adds a task to the queue, and unlocks the state. Wakes the writer thread if it waits.
    pub(crate) fn queue(&self, mut state: MutexGuard<'_, State>, op: Op) {
        state.queued_bytes += op.bytes;
        state.queue.push_back(op);
        let waits = std::mem::take(&mut state.writer_waits);
        drop(state);
        if waits {
            self.work.notify_one();
        }
        if let Some(on_work) = &self.on_work {
            on_work();
        }
    }

    /// Waits until there is work for the writer thread, or the log is closed.
    pub(crate) fn await_work(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        while state.queue.is_empty() && !state.closing {
            state.writer_waits = true;
            state = self.work.wait(state).expect("no panic while the log's state is held");
        }
        state.writer_waits = false;
        state
    }

    /// Waits while the queue is full, unless the log failed or was closed.
    pub(crate) fn await_room(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        while state.queued_bytes > QUEUE_BYTES_MAX && state.failure.is_none() && !state.closing {
            state.append_waits = true;
            state = self.room.wait(state).expect("no panic while the log's state is held");
        }
        state
    }

    /// Wakes the appends that wait for the queue, which got shorter.
    pub(crate) fn give_room(&self, state: &mut State) {
        if std::mem::take(&mut state.append_waits) {
            self.room.notify_all();
        }
    }

    /// Lets the writer thread end after the queued work. The log accepts no further work.
    pub(crate) fn close(&self) {
        self.lock().closing = true;
        self.work.notify_all();
        self.room.notify_all();
    }

    pub(crate) fn listen_durable(&self, listener: Box<OnDurable>) {
        let mut listeners = self.on_durable.lock().expect("no panic while it is held");
        Arc::make_mut(&mut listeners).push(listener.into());
    }

    pub(crate) fn listen_failure(&self, listener: Box<OnFailure>) {
        let mut listeners = self.on_failure.lock().expect("no panic while it is held");
        Arc::make_mut(&mut listeners).push(listener.into());
    }

    pub(crate) fn listen_disk_fault(&self, listener: Box<OnDiskFault>) {
        let mut listeners = self.on_disk_fault.lock().expect("no panic while it is held");
        Arc::make_mut(&mut listeners).push(listener.into());
    }

    /// Calls the listeners, without a lock, if the error is a disk fault.
    pub(crate) fn report_disk_fault(&self, error: &ReadError) {
        if !error.is_disk_fault() {
            return;
        }
        let listeners = self.on_disk_fault.lock().expect("no panic while it is held").clone();
        listeners.iter().for_each(|listener| listener(error));
    }

    /// Calls the listeners, without a lock.
    pub(crate) fn report_durable(&self, index: Option<u64>) {
        let listeners = self.on_durable.lock().expect("no panic while it is held").clone();
        listeners.iter().for_each(|listener| listener(index));
    }

    /// Calls the listeners, without a lock.
    pub(crate) fn report_failure(&self, reason: &str) {
        let listeners = self.on_failure.lock().expect("no panic while it is held").clone();
        listeners.iter().for_each(|listener| listener(reason.to_owned()));
    }

    /// Makes the log fail: it accepts no further work. The first reason is kept.
    pub(crate) fn poison(&self, reason: String) {
        let failure = {
            let mut state = self.lock();
            if state.failure.is_some() {
                return;
            }
            state.failure = Some(LogFailure::Poisoned { reason: reason.clone() });
            self.room.notify_all();
            state.failure.clone()
        };
        tracing::error!(%reason, ?failure, "the log failed");
        self.report_failure(&reason);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use crate::commit_log::{CommitLog, LogIdentity, LogOptions};
    use crate::disk::RealDisk;

    use super::*;

    #[test]
    fn the_writer_is_woken_only_when_it_waits() {
        let dir = tempfile::tempdir().expect("a directory");
        let identity = LogIdentity { cluster: "test".to_owned(), node: 1, group: 1 };
        let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
        let log = CommitLog::open(Arc::new(RealDisk), dir.path(), identity, options).expect("the log opens");
        let writer_waits = || log.inner.shared.lock().writer_waits;
        while !writer_waits() {
            std::thread::yield_now();
        }

        let (begun, begins) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let keeps_it_busy: Completion = Box::new(move |_| {
            begun.send(()).expect("the test waits");
            released.recv().expect("the test goes on");
        });
        log.append(Vec::new(), keeps_it_busy).expect("queued");
        begins.recv().expect("called back");
        let (done, answers) = mpsc::channel();
        for _ in 0..3 {
            let done = done.clone();
            log.append(Vec::new(), Box::new(move |result| done.send(result).expect("the test waits")))
                .expect("queued");
            assert!(!writer_waits(), "a busy writer looks into the queue by itself");
        }
        release.send(()).expect("the writer waits");
        for _ in 0..3 {
            answers.recv().expect("called back").expect("durable");
        }
        while !writer_waits() {
            std::thread::yield_now();
        }
        log.close();
    }
}
