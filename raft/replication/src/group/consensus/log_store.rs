//! openraft's interface to the CommitLog.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::{Stream, TryStreamExt, stream};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use store::commit_log::{CommitLog, Completion, EntryId, Frame, LogFailure, ReadError};
use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use thiserror::Error;
use tokio::sync::{oneshot, watch};

use crate::group::consensus::convert::{saved_vote_of, vote_of};
use crate::group::consensus::entry::Entry;
use crate::group::consensus::types::{LogId, TypeConfig, Vote, entry_id_of, log_id_of};
use crate::limits::{READ_BYTES_MAX, READ_REPEAT_PAUSE, READ_REPEATS_MAX, REPLICATE_BYTES_MAX};

/// The log of a Raft group. Cheap to clone; all clones share the log.
#[derive(Clone)]
pub struct LogStore {
    log: CommitLog,
    durable: watch::Receiver<Option<u64>>,
    // A mutex, because openraft and a received snapshot both append frames. It is locked from finding the log's end
    // until the append there. Never locked across an await.
    writing: Arc<Mutex<()>>,
    /// Whether the log has a gap that openraft does not know of, until a snapshot is installed.
    rebuilding: Arc<AtomicBool>,
}

/// The reason why frames of a snapshot were not appended.
#[derive(Debug, Error)]
pub(crate) enum AppendError {
    /// The log has another entry at that index. `rest` has the frames after it.
    #[error("the log has another entry {}", frame.index)]
    Differs { frame: Box<Frame>, rest: Vec<Frame> },
    /// The frames would leave a gap, or their positions do not continue the log.
    #[error("expected frame {due} at {position}, got {index} at {at}")]
    Misplaced { index: u64, at: String, due: u64, position: String },
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The log accepts no writes.
    #[error(transparent)]
    Failed(#[from] LogFailure),
}

impl LogStore {
    /// Wraps an open log, and follows its durable index.
    pub(crate) fn new(log: CommitLog) -> LogStore {
        let (sender, durable) = watch::channel(log.pointers().durable_index);
        log.on_durable(Box::new(move |index| {
            sender.send_replace(index);
        }));
        LogStore { log, durable, writing: Arc::default(), rebuilding: Arc::default() }
    }

    /// Whether appends must wait for a snapshot.
    pub fn is_rebuilding(&self) -> bool {
        self.rebuilding.load(Ordering::Acquire)
    }

    /// Makes appends wait for a snapshot.
    pub(crate) fn begin_rebuild(&self) {
        // Waits for a running append. Later ones see the flag.
        let _writing = self.lock();
        self.rebuilding.store(true, Ordering::Release);
    }

    /// Allows appends again: the snapshot is installed.
    pub(crate) fn end_rebuild(&self) {
        self.rebuilding.store(false, Ordering::Release);
    }

    /// Continues the log after the entry `behind`, at the position `at`. Keeps the committed entries of the old log.
    pub(crate) fn start_after(&self, behind: EntryId, at: LogPosition, done: Completion) {
        let _writing = self.lock();
        self.log.reset_to(behind, at, done);
    }

    /// The log itself.
    pub fn log(&self) -> &CommitLog {
        &self.log
    }

    /// The index of the last durable entry, with notification of changes.
    pub fn durable(&self) -> watch::Receiver<Option<u64>> {
        self.durable.clone()
    }

    fn lock(&self) -> MutexGuard<'_, ()> {
        self.writing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends committed frames before openraft knows of them. Skips those that the log already has. Every later
    /// leader has the same entries there, and openraft's own appends then find them in place. Blocks on the disk.
    /// Calls `done` when all frames are durable, even if none was missing.
    pub(crate) fn append_missing(&self, frames: Vec<Frame>, done: Completion) -> Result<(), AppendError> {
        let _writing = self.lock();
        self.append_missing_locked(frames, done)
    }

    /// Appends frames of openraft if the log already has some of them from a snapshot. Those were committed, so they
    /// are the same. If they differ, openraft's frames replace them.
    fn append_over(&self, frames: Vec<Frame>, done: Completion) -> Result<(), AppendError> {
        let _writing = self.lock();
        let keep = frames.first().and_then(|first| first.index.checked_sub(1));
        let again = frames.clone();
        let done = Arc::new(Mutex::new(Some(done)));
        let once = || -> Completion {
            let done = done.clone();
            Box::new(move |result| {
                if let Some(done) = done.lock().unwrap_or_else(PoisonError::into_inner).take() {
                    done(result);
                }
            })
        };
        match self.append_missing_locked(frames, once()) {
            Err(AppendError::Differs { frame, .. }) => {
                tracing::warn!(index = frame.index, "replacing entries of a snapshot with those of a leader");
                // The truncation must be durable before later entries can count as durable (rule R1).
                let (done, truncated) = self.log.blocking_completion();
                self.log.truncate_after(keep, done);
                truncated()?;
                self.append_missing_locked(again, once())
            }
            other => other,
        }
    }

    fn append_missing_locked(&self, mut frames: Vec<Frame>, done: Completion) -> Result<(), AppendError> {
        let pointers = self.log.pointers();
        let next = pointers.next_index();
        let mut known = 0;
        while let Some(frame) = frames.get(known).filter(|frame| frame.index < next) {
            match self.log.entry_id(frame.index)? {
                Some(held) if held == frame.entry_id() => {}
                Some(_) if planted(PlantedBug::LogNotTruncated) => {}
                // Purged, so this replica has applied it.
                None if frame.index < pointers.first_index => {}
                _ => {
                    let rest = frames.split_off(known + 1);
                    let frame = Box::new(frames.swap_remove(known));
                    return Err(AppendError::Differs { frame, rest });
                }
            }
            known += 1;
        }
        let unknown = frames.split_off(known);
        let (mut due, mut position) = (next, pointers.next_position);
        for frame in &unknown {
            if frame.index != due || frame.position().is_some_and(|at| at != position) {
                let at = frame.position().map(|at| at.to_string()).unwrap_or_default();
                let position = position.to_string();
                return Err(AppendError::Misplaced { index: frame.index, at, due, position });
            }
            due += 1;
            position = position + frame.encoded_len();
        }
        Ok(self.log.append(unknown, done)?)
    }

    /// The last entry that openraft purges. It is never after the snapshot, except with a planted bug.
    fn purged_by(&self, asked: EntryId) -> EntryId {
        match planted(PlantedBug::PurgeAboveSnapshot) {
            false => asked,
            true => self.log.committed().filter(|committed| committed.index > asked.index).unwrap_or(asked),
        }
    }

    async fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let mut repeats = 0;
        let frames = loop {
            if let Some(frames) = self.log.cached_frames(range.clone(), bytes_max) {
                break frames;
            }
            let (log, due) = (self.log.clone(), range.clone());
            let read = crate::platform::spawn_blocking(move || log.frames(due, bytes_max)).await;
            match read.map_err(io::Error::other)? {
                // openraft would take it for a failure of the disk, and stop.
                Err(error) if error.is_passing() && repeats < READ_REPEATS_MAX => {
                    tracing::warn!(%error, "reading the log again");
                    tokio::time::sleep(READ_REPEAT_PAUSE).await;
                    repeats += 1;
                }
                other => break other.map_err(io::Error::other)?,
            }
        };
        frames.into_iter().map(|frame| Entry::of(frame).map_err(io::Error::other)).collect()
    }

    /// The first entries of a range that the log has: at least one.
    async fn read_part(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        let next = range.start;
        let part = self.read(range, READ_BYTES_MAX).await?;
        match part.is_empty() {
            true => Err(io::Error::other(format!("the log has a gap at index {next}"))),
            false => Ok(part),
        }
    }

    /// The part of a range that Raft can read in the log.
    fn readable(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let pointers = self.log.pointers();
        let first = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        first.max(pointers.first_index)..end.min(pointers.next_index())
    }
}

fn failure(error: LogFailure) -> io::Error {
    io::Error::other(error)
}

/// Waits until the writer thread reports that the data is on disk.
pub(crate) async fn flushed(receiver: oneshot::Receiver<Result<(), LogFailure>>) -> io::Result<()> {
    match receiver.await {
        Ok(result) => result.map_err(failure),
        Err(_) => Err(io::Error::other("the log's writer has stopped")),
    }
}

/// A completion, and the receiver of its result.
pub(crate) fn completion() -> (Completion, oneshot::Receiver<Result<(), LogFailure>>) {
    let (sender, receiver) = oneshot::channel();
    let done = Box::new(move |result| {
        // There is no receiver if the Raft group is stopping.
        let _ = sender.send(result);
    });
    (done, receiver)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let mut due = self.readable(&range);
        let mut entries: Vec<Entry> = Vec::new();
        while !due.is_empty() {
            let part = self.read_part(due.clone()).await?;
            due.start += part.len() as u64;
            entries.extend(part);
        }
        Ok(entries)
    }

    /// Reads part by part, because openraft applies all entries that it finds to be committed in one go. For a replica
    /// that restarted while it received a snapshot, that can be the whole log.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let begins = (self.clone(), self.readable(&range));
        let parts = stream::try_unfold(begins, |(store, mut due)| async move {
            if due.is_empty() {
                return Ok(None);
            }
            let part = store.read_part(due.clone()).await?;
            due.start += part.len() as u64;
            let entries = stream::iter(part.into_iter().map(Ok::<Entry, io::Error>));
            Ok::<_, io::Error>(Some((entries, (store, due))))
        });
        parts.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.saved_vote().as_ref().map(vote_of))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        if start >= end {
            return Ok(Vec::new());
        }
        self.read(start..end, REPLICATE_BYTES_MAX).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let pointers = self.log.pointers();
        let purged = pointers.purged.as_ref().map(log_id_of);
        let last = pointers.last.as_ref().map(log_id_of).or(purged);
        Ok(LogState { last_purged_log_id: purged, last_log_id: last })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (done, receiver) = completion();
        self.log.save_vote(saved_vote_of(vote), done);
        flushed(receiver).await
    }

    /// Must not fsync, because it is called for every commit.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(id) = committed {
            self.log.save_committed(entry_id_of(&id));
        }
        Ok(())
    }

    /// The log never returns an entry after its own end. Entries that a power failure removed were not committed by
    /// this node's fsync.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.log.committed().as_ref().map(log_id_of))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let frames: Vec<Frame> = entries.into_iter().map(Entry::into_frame).collect();
        let done = Box::new(move |result: Result<(), LogFailure>| {
            callback.io_completed(result.map_err(failure));
        });
        {
            let _writing = self.lock();
            let next = self.log.pointers().next_index();
            if frames.first().is_none_or(|first| first.index >= next) {
                return self.log.append(frames, done).map_err(failure);
            }
        }
        let store = self.clone();
        let appended = crate::platform::spawn_blocking(move || store.append_over(frames, done)).await;
        appended.map_err(io::Error::other)?.map_err(io::Error::other)
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        if planted(PlantedBug::LogNotTruncated) {
            return Ok(());
        }
        let (done, receiver) = completion();
        {
            let _writing = self.lock();
            self.log.truncate_after(last_log_id.map(|id| id.index), done);
        }
        flushed(receiver).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let (done, receiver) = completion();
        {
            let _writing = self.lock();
            self.log.purge(self.purged_by(entry_id_of(&log_id)), done);
        }
        flushed(receiver).await
    }
}

#[cfg(test)]
mod reads_test;

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use store::commit_log::{FrameKind, LogIdentity, LogOptions};
    use store::disk::RealDisk;

    use super::*;
    use crate::latest::Latest;

    fn frame(index: u64, term: u64) -> Frame {
        let body = Bytes::from(format!("entry {index} of term {term}"));
        Frame::new(FrameKind::Commands, index, term, 1, 0, 1, body)
    }

    /// Frames as they arrive over the wire: with positions.
    fn sent(indexes: std::ops::Range<u64>, term: u64) -> Vec<Frame> {
        let dir = tempfile::tempdir().expect("a directory");
        let store = open(dir.path());
        let end = indexes.end;
        store
            .log
            .append((0..end).map(|index| frame(index, term)).collect(), Box::new(|_| {}))
            .expect("appended");
        let frames = store.log.frames(indexes, usize::MAX).expect("frames");
        frames.iter().map(|frame| Frame::decode(frame.to_wire()).expect("a frame")).collect()
    }

    fn open(dir: &std::path::Path) -> LogStore {
        let identity = LogIdentity { cluster: "test".to_owned(), node: 1, group: 1 };
        let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
        let log = CommitLog::open(Arc::new(RealDisk), &dir.join("log"), identity, options);
        LogStore::new(log.expect("the log opens"))
    }

    fn absent(store: &LogStore, frames: Vec<Frame>) -> Result<(), AppendError> {
        let (done, durable) = completion();
        store.append_missing(frames, done)?;
        durable.blocking_recv().expect("called back").expect("durable");
        Ok(())
    }

    fn over(store: &LogStore, frames: Vec<Frame>) {
        let (done, durable) = completion();
        store.append_over(frames, done).expect("appended");
        durable.blocking_recv().expect("called back").expect("durable");
    }

    fn terms(store: &LogStore) -> Vec<u64> {
        let frames = store.log.frames(0..u64::MAX, usize::MAX).expect("frames");
        frames.iter().map(|frame| frame.term).collect()
    }

    #[test]
    fn what_the_log_has_is_passed_over() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = open(dir.path());
        absent(&store, sent(0..4, 1)).expect("an empty log lacks them all");
        absent(&store, sent(2..6, 1)).expect("two are there, two are not");
        absent(&store, sent(0..6, 1)).expect("all are there");
        assert_eq!(terms(&store), [1; 6]);
        let pointers = store.log.pointers();
        assert_eq!(pointers.durable_index, Some(5));
        assert_eq!(pointers.last, Some(EntryId { term: 1, leader: 1, index: 5 }));
    }

    #[test]
    fn frames_that_do_not_fit_change_nothing() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = open(dir.path());
        absent(&store, sent(0..4, 1)).expect("appended");
        let hole = absent(&store, sent(5..7, 1));
        assert!(matches!(hole, Err(AppendError::Misplaced { index: 5, due: 4, .. })), "{hole:?}");
        let longer =
            Frame::new(FrameKind::Commands, 0, 1, 1, 0, 1, Bytes::from_static(b"a much longer body here"));
        assert_ne!(longer.encoded_len(), frame(0, 1).encoded_len());
        let other = tempfile::tempdir().expect("a directory");
        let shifted = open(other.path());
        let frames = std::iter::once(longer).chain((1..5).map(|index| frame(index, 1))).collect();
        shifted.log.append(frames, Box::new(|_| {})).expect("appended");
        let misplaced = absent(&store, shifted.log.frames(4..5, 0).expect("a frame"));
        assert!(matches!(misplaced, Err(AppendError::Misplaced { index: 4, .. })), "{misplaced:?}");
        match absent(&store, sent(2..6, 2)) {
            Err(AppendError::Differs { frame, rest }) => {
                assert_eq!(
                    (frame.index, rest.len()),
                    (2, 3),
                    "the frame that differs, and the number of frames after it"
                );
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(terms(&store), [1; 4]);
    }

    #[test]
    fn r1_a_truncated_entry_does_not_count_as_durable() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = open(dir.path());
        absent(&store, sent(0..4, 1)).expect("appended");
        for keep in [Some(1), None] {
            let (done, truncated) = completion();
            store.log.truncate_after(keep, done);
            truncated.blocking_recv().expect("called back").expect("truncated");
            assert_eq!(store.durable().latest(), keep, "others may take these indexes");
        }
    }

    #[test]
    fn what_a_leader_appends_finds_the_snapshots_frames_in_place() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = open(dir.path());
        absent(&store, sent(0..6, 1)).expect("appended");
        over(&store, sent(1..8, 1));
        assert_eq!(terms(&store), [1; 8]);
        // If they ever differ, openraft's frames win.
        over(&store, sent(3..5, 2));
        assert_eq!(terms(&store), [1, 1, 1, 2, 2]);
        assert_eq!(store.log.pointers().durable_index, Some(4));
        assert!(store.log.pointers().next_position > LogPosition(0));
    }
}
