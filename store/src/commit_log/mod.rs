//! The CommitLog: the Raft log of one Raft group. It also stores the message bodies.
//!
//! A log is a directory. [`CommitLog::open`] recovers it and starts one writer thread. That thread makes all changes on
//! disk, in the order of the calls: appends, votes, truncations, purges. Appends that arrive during a sync share the
//! next one. Each call has a callback, which runs on that thread after the sync that covers the call. Appended frames
//! can be read at once.
//!
//! ```text
//! append ─► tail cache ─► queue ─► writer thread: pwritev, fdatasync, watermark, callbacks
//!              │                        │
//! cached_frames, read_cached      segments ◄── frames, read_at (blocking)
//! ```
//!
//! Invariants:
//! - A callback reports success only after a successful sync of everything before it in the queue.
//! - A failed write or sync is never retried: the log is poisoned and accepts no further work.
//! - On disk, a truncated frame never follows a new one: a truncation erases it before the callback.
//! - Opening a log never removes durable data. Damage below the watermark is an error.
//! - A segment is deleted only when Raft has purged it *and* no consumer can read it.
//!
//! `docs/internals/formats.md` describes the files.

mod error;
pub(crate) mod field;
mod frame;
mod identity;
mod offline;
mod open_files;
mod pointers;
mod prepare;
mod ranges;
mod reader;
mod reads;
mod recovery;
mod segment;
mod state;
mod stepper;
mod superblock;
mod sync_meter;
mod tail_cache;
mod truncate;
mod writer;

use std::collections::VecDeque;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

pub use crate::commit_log::offline::inspect::{CheckReport, FrameLine, Inspection, SegmentLine, read_vote};
pub use crate::commit_log::offline::remains::{Piece, PieceVisitor, Remains};
pub use crate::saved_vote::SavedVote;
pub use error::{Damage, LogFailure, OpenError, ReadError};
pub use frame::{Frame, FrameError, FrameHeader, FrameKind};
pub use identity::LogIdentity;
pub use pointers::{EntryId, LogOptions, LogPointers, SegmentSpan};
pub use recovery::TornTail;
pub use stepper::Stepper;
pub use sync_meter::SyncMeter;

use crate::commit_log::error::TruncationError;
use crate::disk::Disk;
use crate::limits::frame_bytes_max;
use crate::planted::{PlantedBug, planted};
use crate::position::LogPosition;
use pointers::later;
use prepare::{PrepareState, Preparer};
use reader::Reader;
use state::{OnWork, Op, Shared, State, Task, Truncation};
use tail_cache::TailCache;
use writer::Writer;

/// Called on the writer thread, in the order of the calls: with `Ok` once the call's effect is durable, or with the
/// failure. It must not block, and must not wait for this log.
pub type Completion = Box<dyn FnOnce(Result<(), LogFailure>) + Send>;

/// The log of a Raft group. A handle is cheap to clone. The log closes with [`CommitLog::close`] or with its last
/// handle.
#[derive(Clone)]
pub struct CommitLog {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    reader: Reader,
    frame_bytes_max: u64,
    torn: Option<TornTail>,
    // Taken when the log is closed.
    writer: Mutex<Option<JoinHandle<()>>>,
    /// Does the writer's work if the log has no writer thread.
    stepper: Option<Stepper>,
    /// The state of the thread that creates segments ahead of their use, if there is one.
    prepared: Option<Arc<PrepareState>>,
}

impl fmt::Debug for CommitLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommitLog").field("pointers", &self.pointers()).finish_non_exhaustive()
    }
}

impl CommitLog {
    /// Opens the log in `dir`, or creates an empty one. Everything that it reports is durable. Its first index is 0.
    ///
    /// # Errors
    /// The directory has another identity or is in use by another process, the log is damaged, or the disk fails.
    /// Opening removes nothing except a torn tail: see [`CommitLog::torn_tail`].
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: LogIdentity,
        options: LogOptions,
    ) -> Result<CommitLog, OpenError> {
        CommitLog::recover(disk, dir, identity, options, None)
    }

    fn recover(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: LogIdentity,
        options: LogOptions,
        on_work: Option<Box<OnWork>>,
    ) -> Result<CommitLog, OpenError> {
        let stepped = on_work.is_some();
        let found = recovery::recover(&*disk, dir, &identity, &options)?;
        if let Some(torn) = &found.torn {
            tracing::warn!(dir = %dir.display(), position = %torn.position, reason = %torn.reason,
                "removed the torn tail of the log: it was written but never synced");
        }
        let last = found.active.last;
        let shared = Arc::new(Shared::new(
            State {
                segments: found.segments,
                open_offsets: found.open_offsets,
                open_file: found.active.file.clone(),
                written_end: found.active.end,
                written_next: found.active.next_index(),
                generation: 0,
                cache: TailCache::new(options.tail_cache_bytes),
                queue: VecDeque::new(),
                queued_bytes: 0,
                pending_truncations: VecDeque::new(),
                purged: found.purged,
                last,
                next_position: found.active.end,
                durable: last.map(|last| last.index),
                saved_vote: found.superblock.fields().saved_vote,
                committed: found.committed,
                read_floor: LogPosition(0),
                failure: None,
                closing: false,
                writer_waits: false,
                append_waits: false,
            },
            on_work,
        ));
        let ahead = options.prepare_ahead.then(|| shared.clone());
        let preparer = Preparer::start(disk.clone(), dir, options.segment_bytes, ahead);
        let preparer = recovery::tried(preparer, "start a thread for", dir)?;
        let prepared = preparer.state();
        let files = (found.superblock, found.active, preparer);
        let writer = Writer::new(shared.clone(), disk.clone(), dir, options.segment_bytes, files, found.lock);
        let (thread, stepper) = match stepped {
            true => (None, Some(Stepper::of(writer))),
            false => {
                let name = "log-writer".to_owned();
                let thread = std::thread::Builder::new().name(name).spawn(move || writer.work());
                (Some(recovery::tried(thread, "start a thread for", dir)?), None)
            }
        };
        Ok(CommitLog {
            inner: Arc::new(Inner {
                reader: Reader::new(shared.clone(), disk, dir),
                shared,
                frame_bytes_max: frame_bytes_max(options.segment_bytes),
                torn: found.torn,
                writer: Mutex::new(thread),
                stepper,
                prepared,
            }),
        })
    }

    /// The torn tail that was removed when the log was opened, if there was one; for tests.
    pub fn torn_tail(&self) -> Option<&TornTail> {
        self.inner.torn.as_ref()
    }

    /// The longest frame that this log accepts, in bytes.
    pub fn frame_bytes_max(&self) -> u64 {
        self.inner.frame_bytes_max
    }

    /// Appends frames. They can be read when this returns, and are durable when `done` is called. Blocks while the
    /// queue is full ([`QUEUE_BYTES_MAX`](crate::limits::QUEUE_BYTES_MAX)).
    ///
    /// # Errors
    /// The log failed or was closed, or a frame is too long. Then nothing is appended, and `done` is dropped.
    ///
    /// # Panics
    /// If the indexes do not continue the log, or a frame already has another position.
    pub fn append(&self, mut frames: Vec<Frame>, done: Completion) -> Result<(), LogFailure> {
        let max = self.inner.frame_bytes_max;
        if let Some(frame) = frames.iter().find(|frame| frame.encoded_len() > max) {
            return Err(LogFailure::TooLarge { index: frame.index, len: frame.encoded_len(), max });
        }
        let shared = &self.inner.shared;
        let mut state = shared.await_room();
        usable(&state)?;
        let (mut due, mut position) = (state.next_index(), state.next_position);
        for frame in &frames {
            if frame.index != due || frame.position().is_some_and(|at| at != position) {
                // Release the lock first: a panic would make it unusable for other callers.
                drop(state);
                let (index, at) = (frame.index, frame.position());
                panic!("expected frame {due} at {position}, got {index} at {at:?}");
            }
            due += 1;
            position = position + frame.encoded_len();
        }
        let bytes = frames.iter().map(Frame::encoded_len).sum();
        for frame in &mut frames {
            frame.place(state.next_position);
            state.next_position = state.next_position + frame.encoded_len();
            state.last = Some(frame.entry_id());
            state.cache.push(frame.clone());
        }
        state.evict();
        shared.queue(state, Op { task: Task::Append { frames }, bytes, done });
        Ok(())
    }

    /// A completion for one call, and a function that waits for its result. The function blocks the thread.
    pub fn blocking_completion(&self) -> (Completion, impl FnOnce() -> Result<(), LogFailure>) {
        let (sender, answer) = mpsc::channel();
        let done: Completion = Box::new(move |result| _ = sender.send(result));
        let wait = move || {
            self.step_if_threadless();
            answer.recv().unwrap_or(Err(LogFailure::Closed))
        };
        (done, wait)
    }

    /// Saves the vote: after all earlier appends and before all later ones.
    pub fn save_vote(&self, saved_vote: SavedVote, done: Completion) {
        self.enqueue(Task::SaveVote { saved_vote }, done, |state| state.saved_vote = Some(saved_vote));
    }

    /// The vote last saved or being saved; none if this replica never voted.
    pub fn saved_vote(&self) -> Option<SavedVote> {
        self.inner.shared.lock().saved_vote
    }

    /// Removes the entries after `index`, or all entries if there is no `index`. Readers see the change at once. Reads
    /// the disk if the frame after `index` is not in memory. If one of the entries is known to be committed, nothing is
    /// removed, and the log fails.
    pub fn truncate_after(&self, index: Option<u64>, done: Completion) {
        let next = index.map_or(0, |index| index + 1);
        match self.truncation_to(next) {
            Ok(None) => self.enqueue(Task::Append { frames: Vec::new() }, done, |_| {}),
            Ok(Some(truncation)) => {
                self.enqueue(Task::Truncate { truncation }, done, |state| state.show_truncation(truncation))
            }
            Err(error) => {
                self.inner.shared.poison(format!("cannot truncate to {next}: {error}"));
                self.enqueue(Task::Append { frames: Vec::new() }, done, |_| {});
            }
        }
    }

    /// Purges the entries up to `last`. Their segments are deleted once they are below the read floor too.
    ///
    /// If the log ends before `last`, it continues after `last`, at its own next position. After a snapshot, that is
    /// not the position of the other replicas: call [`CommitLog::reset_to`] first.
    pub fn purge(&self, last: EntryId, done: Completion) {
        let (next, next_position, purged) = {
            let state = self.inner.shared.lock();
            (state.next_index(), state.next_position, state.purged)
        };
        if last.index >= next {
            self.reset_to(last, next_position, done);
        } else if purged.is_some_and(|purged| purged.index >= last.index) {
            self.enqueue(Task::Append { frames: Vec::new() }, done, |_| {});
        } else {
            self.enqueue(Task::Purge { entry: last }, done, |state| state.purged = Some(last));
        }
    }

    /// Raises the read floor: consumers need nothing before `position`. It is not stored, and no segment is deleted
    /// before it is set. So it must be set after every start.
    pub fn set_read_floor(&self, position: LogPosition) {
        let collects = {
            let mut state = self.inner.shared.lock();
            state.read_floor = state.read_floor.max(position);
            state.segments[0].footer.is_some_and(|footer| footer.end <= state.read_floor)
        };
        if collects {
            self.enqueue(Task::Collect, Box::new(|_| {}), |_| {});
        }
    }

    /// Continues the log after `entry`, when a snapshot was installed. The next frame gets the position
    /// `next_position`. If the log already has the entry, it keeps everything. Otherwise it removes the entries after
    /// the last one known to be committed; the rest can still be read. If another entry is committed in its place,
    /// nothing is removed, and the log fails.
    ///
    /// # Panics
    /// If the entries known to be committed reach beyond `next_position`.
    pub fn reset_to(&self, entry: EntryId, next_position: LogPosition, done: Completion) {
        match self.entry_id(entry.index) {
            Ok(Some(found)) if found == entry => return self.purge(entry, done),
            Ok(_) => {}
            // An entry that cannot be read is not a missing one: without it, committed entries would be removed.
            Err(error) => {
                self.inner.shared.poison(format!("cannot continue the log after {entry:?}: {error}"));
                return self.enqueue(Task::Collect, done, |_| {});
            }
        }
        let keep = {
            let state = self.inner.shared.lock();
            let known = later(state.committed, state.purged);
            known.filter(|known| known.index < entry.index).map_or(0, |known| known.index + 1)
        };
        let keep = match self.truncation_to(keep) {
            Ok(keep) => keep,
            Err(error) => {
                self.inner.shared.poison(format!("cannot continue the log after {entry:?}: {error}"));
                return self.enqueue(Task::Collect, done, |_| {});
            }
        };
        let end = keep.map_or(self.pointers().next_position, |truncation| truncation.end);
        assert!(end <= next_position, "the log is committed up to {end}, beyond {next_position}");
        self.enqueue(Task::Reset { keep, entry, next_position }, done, |state| {
            if let Some(truncation) = keep {
                state.show_truncation(truncation);
            }
            state.generation += 1;
            state.cache.clear();
            state.last = Some(entry);
            state.purged = Some(entry);
            state.committed = Some(entry);
            state.next_position = next_position;
        });
    }

    /// Notes the last committed entry, unless a later one is noted. The note becomes durable with a later write.
    pub fn save_committed(&self, entry: EntryId) {
        let mut state = self.inner.shared.lock();
        if entry.index < state.next_index() {
            state.committed = later(state.committed, Some(entry));
        }
    }

    /// Makes the note of [`CommitLog::save_committed`] durable, after all earlier appends. It costs two syncs.
    pub fn sync_committed(&self, done: Completion) {
        self.enqueue(Task::SyncCommitted, done, |_| {});
    }

    /// The last entry known to be committed. It is never after the log's end.
    pub fn committed(&self) -> Option<EntryId> {
        self.inner.shared.lock().committed
    }

    /// The ends and floors of the log, at this moment.
    pub fn pointers(&self) -> LogPointers {
        let pointers = self.inner.shared.lock().pointers();
        pointers.validate()
    }

    /// The segments of the log, ascending. The last one is open.
    pub fn segments(&self) -> Vec<SegmentSpan> {
        let state = self.inner.shared.lock();
        let span = |entry: &state::SegmentEntry| SegmentSpan {
            base: entry.header.base,
            base_index: entry.header.base_index,
            previous: entry.header.previous,
            end: entry.footer.map(|footer| footer.end),
            last_index: entry.footer.and_then(|footer| footer.last).map(|last| last.index),
        };
        state.segments.iter().map(span).collect()
    }

    /// Calls `listener` on the writer thread with the last durable index, after each sync and each truncation. None if
    /// no entry is durable.
    pub fn on_durable(&self, listener: Box<dyn Fn(Option<u64>) + Send + Sync>) {
        self.inner.shared.listen_durable(listener);
    }

    /// Calls `listener` once, with the reason, if the log fails. Then the node must stop.
    pub fn on_failure(&self, listener: Box<dyn Fn(String) + Send + Sync>) {
        self.inner.shared.listen_failure(listener);
    }

    /// Calls `listener` on the reading thread for every disk fault: see [`ReadError::is_disk_fault`]. The log keeps
    /// working, so the listener must stop the node if that is necessary.
    pub fn on_disk_fault(&self, listener: Box<dyn Fn(&ReadError) + Send + Sync>) {
        self.inner.shared.listen_disk_fault(listener);
    }

    /// Measures all syncs of frames from now on. Only the first call has an effect.
    pub fn measure_syncs(&self, meter: Box<dyn SyncMeter>) {
        let _ = self.inner.shared.sync_meter.set(meter);
    }

    /// Whether the disk has no space for the next segment, or this user's quota is used up. Each call makes the log try
    /// again. The log works until its open segment is full, and then fails.
    pub fn lacks_room(&self) -> bool {
        self.inner.prepared.as_ref().is_some_and(|prepared| prepared.lacks_room())
    }

    /// The total size of the frames in memory, in bytes.
    pub fn cached_bytes(&self) -> u64 {
        self.inner.shared.lock().cache.bytes_held()
    }

    /// Finishes the queued work, syncs, and unlocks the directory. After that, no handle may be used.
    pub fn close(self) {
        self.inner.close();
    }

    /// The truncation that makes `next` the index of the next frame; none if it already is. Every removal from the log's
    /// end asks here, so no committed entry is ever removed (rule R11).
    fn truncation_to(&self, next: u64) -> Result<Option<Truncation>, TruncationError> {
        let (kept, end) = {
            let state = self.inner.shared.lock();
            let committed = state.committed.filter(|_| !planted(PlantedBug::CommittedIsTruncated));
            (later(committed, state.purged), state.next_index())
        };
        if let Some(kept) = kept.filter(|kept| kept.index >= next) {
            return Err(TruncationError::Committed(kept.index));
        }
        if next >= end {
            return Ok(None);
        }
        let last = match next.checked_sub(1) {
            Some(index) => self.entry_id(index)?,
            None => None,
        };
        assert!(next == 0 || last.is_some(), "there is no entry before {next}");
        let frames = self.frames(next..next + 1, 0)?;
        let behind = frames.first().expect("an entry before the end");
        Ok(Some(Truncation { last, end: behind.position().expect("an entry of the log") }))
    }

    /// Queues a task and shows its effect to readers at once. If the log accepts no further work, calls back with the
    /// failure.
    fn enqueue(&self, task: Task, done: Completion, show: impl FnOnce(&mut State)) {
        let mut state = self.inner.shared.lock();
        if let Err(failure) = usable(&state) {
            drop(state);
            return done(Err(failure));
        }
        show(&mut state);
        self.inner.shared.queue(state, Op { task, bytes: 0, done });
    }
}

impl Inner {
    fn close(&self) {
        self.shared.close();
        if let Some(stepper) = &self.stepper {
            return stepper.finish();
        }
        let thread = self.writer.lock().expect("no panic while it is held").take();
        // A callback can drop the last handle, on the writer thread itself.
        if let Some(thread) = thread.filter(|thread| thread.thread().id() != std::thread::current().id())
            && thread.join().is_err()
        {
            tracing::error!("the log's writer thread panicked");
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
    }
}

fn usable(state: &State) -> Result<(), LogFailure> {
    if let Some(failure) = &state.failure {
        return Err(failure.clone());
    }
    if state.closing { Err(LogFailure::Closed) } else { Ok(()) }
}
