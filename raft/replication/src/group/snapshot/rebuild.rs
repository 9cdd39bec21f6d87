//! Rebuilds a replica whose log ends before the logs of its peers start: no peer has the entries between them any longer.
//!
//! The replica drops its own log after the committed entries, and continues where the sender's log starts. Until the
//! snapshot is installed, its log and its tables do not fit together. So it accepts no appends meanwhile, because
//! openraft does not know of the gap. A file in the Raft group's directory records this state. If the process ends
//! meanwhile, the next start finds the file, and the replica starts again with nothing but its vote. That is safe: a
//! majority has committed every entry that this replica ever acknowledged, and still has it. Otherwise the peers
//! would not have purged these entries.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use store::commit_log::{CommitLog, EntryId, ReadError, read_vote};
use store::disk::{Disk, LOST_AND_FOUND};
use store::position::LogPosition;
use store::saved_vote::SavedVote;

use crate::group::{history, rejoin};

const MARKER: &str = "rebuilding";
const MARKER_UNFINISHED: &str = "rebuilding.unfinished";
/// The files of a log that contain its vote. A log without one of them is not complete.
const FILES_WITH_VOTE: [&str; 2] = ["identity", "superblock"];

/// The start of a sender's log: the entry before its first one, which the sender does not have, and the position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogStart {
    /// The entry before the first one.
    pub behind: EntryId,
    /// The position of the first one.
    pub at: LogPosition,
}

/// The start of the newest segments without a gap. `None` if they start with the very first entry.
pub fn beginning(log: &CommitLog) -> Option<LogStart> {
    let segments = log.segments();
    let last_gap = segments.windows(2).rposition(|pair| pair[0].end != Some(pair[1].base));
    let behind_gap = last_gap.map_or(0, |at| at + 1);
    let first = segments.get(behind_gap)?;
    first.previous.map(|behind| LogStart { behind, at: first.base })
}

/// Whether a log has the entry.
pub(crate) fn holds(log: &CommitLog, index: u64) -> Result<bool, ReadError> {
    match log.frames(index..index + 1, 0) {
        Ok(frames) => Ok(!frames.is_empty()),
        Err(ReadError::Purged { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Records durably that the replica in `dir` is being rebuilt.
///
/// # Errors
/// If the disk fails.
pub fn note(dir: &Path, saved_vote: Option<SavedVote>) -> io::Result<()> {
    let text = saved_vote.map_or(String::new(), |it| format!("{} {} {}\n", it.term, it.node, it.committed));
    let unfinished = dir.join(MARKER_UNFINISHED);
    let mut file = File::create(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&unfinished, dir.join(MARKER))?;
    File::open(dir)?.sync_all()
}

/// Records durably that it is complete again.
pub(crate) fn done(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.and_then(|()| File::open(dir)?.sync_all()),
    }
}

/// The vote in the file, if the replica in `dir` was being rebuilt when its process ended.
///
/// # Errors
/// If the file cannot be read.
pub fn noted(dir: &Path) -> io::Result<Option<Option<SavedVote>>> {
    let text = match fs::read_to_string(dir.join(MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    if text.is_empty() {
        return Ok(Some(None));
    }
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, format!("{MARKER}: {text:?}"));
    saved_vote_in(&text).ok_or_else(malformed).map(|saved_vote| Some(Some(saved_vote)))
}

fn saved_vote_in(text: &str) -> Option<SavedVote> {
    let mut words = text.split_whitespace();
    Some(SavedVote {
        term: words.next()?.parse().ok()?,
        node: words.next()?.parse().ok()?,
        committed: words.next()?.parse().ok()?,
    })
}

/// Deletes the data of a replica that was being rebuilt when its process ended, except its vote. `make` creates an
/// empty log. The file stays until all is done, so that another crash repeats it.
pub(crate) fn start_over<E>(
    disk: std::sync::Arc<dyn Disk>,
    dir: &Path,
    before: Option<SavedVote>,
    make: impl FnOnce() -> Result<CommitLog, E>,
) -> io::Result<Result<(), E>> {
    let log_dir = dir.join("log");
    let kept = newest_vote(&*disk, &log_dir, before)?;
    note(dir, kept)?;
    for entry in fs::read_dir(dir)? {
        let path: PathBuf = entry?.path();
        match path.is_dir() {
            // The directory is a file system of its own.
            true if path.ends_with(LOST_AND_FOUND) || path.ends_with(history::KEPT_INSIDE) => {}
            // Until the replica is complete, its old data may be the only copy of an entry.
            true if rejoin::is_noted(dir) => rejoin::set_aside_data(dir, &path)?,
            true => fs::remove_dir_all(&path)?,
            false => {}
        }
    }
    // The log may be on a disk that is not the file system's.
    remove_all(&*disk, &log_dir)?;
    File::open(dir)?.sync_all()?;
    let log = match make() {
        Ok(log) => log,
        Err(error) => return Ok(Err(error)),
    };
    if let Some(saved_vote) = kept {
        let (done, saved) = log.blocking_completion();
        log.save_vote(saved_vote, done);
        saved().map_err(io::Error::other)?;
    }
    log.close();
    tracing::warn!(dir = %dir.display(), "this replica was being rebuilt: starting again without data");
    done(dir).map(Ok)
}

/// The vote of the log, or the recorded one if the log has none. The replica may have voted after the record was written.
/// Its segments are not read: they may be damaged.
fn newest_vote(disk: &dyn Disk, dir: &Path, recorded: Option<SavedVote>) -> io::Result<Option<SavedVote>> {
    let error = match read_vote(disk, dir) {
        Ok((_, saved_vote)) => return Ok(saved_vote.or(recorded)),
        Err(error) => error,
    };
    let names = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        other => other?,
    };
    // An earlier attempt has deleted a part of the log, or was creating the new one. The record is newer than both.
    let is_complete = FILES_WITH_VOTE.iter().all(|file| names.iter().any(|name| name == file));
    if is_complete { Err(io::Error::other(error)) } else { Ok(recorded) }
}

/// Deletes the files of the log on the disk that it uses.
fn remove_all(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let names = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    let ours = names.iter().filter(|name| *name != LOST_AND_FOUND);
    ours.map(|name| dir.join(name)).try_for_each(|path| disk.remove(&path))?;
    disk.sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use store::commit_log::{LogIdentity, LogOptions};
    use store::disk::RealDisk;

    use super::*;

    #[test]
    fn the_vote_outlives_the_rebuilding() {
        let dir = tempfile::tempdir().expect("a directory");
        let saved_vote = Some(SavedVote { term: 7, node: 3, committed: true });
        assert_eq!(noted(dir.path()).expect("read"), None);
        note(dir.path(), saved_vote).expect("noted");
        assert_eq!(noted(dir.path()).expect("read"), Some(saved_vote));
        note(dir.path(), None).expect("noted");
        assert_eq!(noted(dir.path()).expect("read"), Some(None));
        done(dir.path()).expect("removed");
        assert_eq!(noted(dir.path()).expect("read"), None);
        done(dir.path()).expect("the second call does nothing");
        fs::write(dir.path().join(MARKER), "7 x").expect("written");
        assert!(noted(dir.path()).is_err(), "an unreadable vote counted as none");
    }

    #[test]
    fn what_a_repaired_replica_had_is_kept_aside_and_its_vote_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let make = || {
            let identity = LogIdentity { cluster: "test".to_owned(), node: 1, group: 1 };
            let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
            CommitLog::open(Arc::new(RealDisk), &dir.join("log"), identity, options)
        };
        make().expect("a log").close();
        fs::create_dir(dir.join("tables")).expect("made");
        fs::create_dir(dir.join(LOST_AND_FOUND)).expect("made");
        fs::create_dir(dir.join(history::KEPT_INSIDE)).expect("made");
        fs::write(dir.join("tables/CURRENT"), "rows").expect("written");
        let had = fs::read(dir.join("log/00000000000000000000.log")).expect("a segment");
        let saved_vote = Some(SavedVote { term: 7, node: 3, committed: true });
        rejoin::note(dir).expect("noted");
        note(dir, saved_vote).expect("noted");
        start_over(disk, dir, saved_vote, make).expect("begun again").expect("a log");
        let kept = fs::read(dir.join("damaged/log/00000000000000000000.log")).expect("kept");
        assert!(kept == had, "the log has changed: {} bytes", kept.len());
        assert!(dir.join("damaged/tables/CURRENT").exists() && !dir.join("tables").exists());
        assert!(dir.join(LOST_AND_FOUND).exists(), "deleted a directory of the file system");
        assert!(dir.join(history::KEPT_INSIDE).exists(), "moved the history of an earlier repair");
        let log = make().expect("an empty log");
        assert_eq!((log.saved_vote(), log.pointers().last), (saved_vote, None));
    }

    #[test]
    fn a_vote_given_during_the_rebuild_is_kept_although_the_log_is_damaged() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        let make = || {
            let identity = LogIdentity { cluster: "test".to_owned(), node: 1, group: 1 };
            let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
            CommitLog::open(Arc::new(RealDisk), &dir.join("log"), identity, options)
        };
        let older = Some(SavedVote { term: 7, node: 3, committed: true });
        let newer = SavedVote { term: 9, node: 2, committed: false };
        note(dir, older).expect("noted");
        let log = make().expect("a log");
        let (done, saved) = log.blocking_completion();
        log.save_vote(newer, done);
        saved().expect("durable");
        log.close();
        fs::write(dir.join("log/00000000000000000000.log"), "damaged").expect("written");
        start_over(Arc::new(RealDisk), dir, older, make).expect("begun again").expect("a log");
        assert_eq!(make().expect("an empty log").saved_vote(), Some(newer), "it could vote twice in a term");
        // The same with a vote that cannot be read.
        note(dir, older).expect("noted");
        fs::write(dir.join("log/superblock"), "damaged").expect("written");
        assert!(
            start_over(Arc::new(RealDisk), dir, older, make).is_err(),
            "an older vote was taken for the last one"
        );
        assert!(dir.join("log/superblock").exists(), "data was deleted");
    }
}
