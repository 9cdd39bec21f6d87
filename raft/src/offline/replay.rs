//! The state of a stopped replica at the end of its log.
//!
//! The tables of a stopped replica lack the last entries: those that were not flushed, and those that it did not know to be
//! committed. The leader may have acknowledged all of them. So they are applied here, to a copy of the tables. The replica's own
//! log and tables are only read.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use machine::names::{NodeId, RaftGroupId};
use machine::{FrameContext, Replica};
use store::commit_log::{EntryId, FrameHeader, FrameKind, Inspection, Remains};
use store::disk::Disk;
use store::position::LogPosition;
use store::snapshot::{Snapshot, SnapshotDirs, SnapshotMeta, checksum, copy_tables, tables_in};
use store::tables::applied::Membership;

use crate::reports::backup::LogRange;

/// Memory of the copied tables.
const TABLES_MEMORY_BYTES: usize = 16 << 20;

/// What [`Replayed::read_log`] calls with the header and the body of each frame.
pub type FrameVisitor<'a> = dyn FnMut(&FrameHeader, &Bytes) -> ControlFlow<()> + 'a;

/// A directory for the copy of the tables. It has the name of an unfinished snapshot, so the node deletes it at its next start if
/// this process is killed.
struct Scratch(PathBuf);

impl Scratch {
    fn create(replica_dir: &Path, group: RaftGroupId) -> Result<Scratch, String> {
        let dir = replica_dir.join("snapshot").join(format!("unfinished-replay-{group}"));
        let failed = |error| format!("cannot create {}: {error}", dir.display());
        match fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => fs::create_dir_all(&dir).map_err(failed)?,
        }
        Ok(Scratch(dir))
    }

    fn tables(&self) -> PathBuf {
        self.0.join("tables")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// The newest part of a log that has no gap.
struct StoredLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    behind: Option<EntryId>,
    at: LogPosition,
    end: LogPosition,
}

impl StoredLog {
    fn open(disk: Arc<dyn Disk>, dir: PathBuf) -> Result<StoredLog, String> {
        let segments = Inspection::open(disk.clone(), &dir).map_err(text)?.segments;
        let gap = segments.windows(2).rposition(|pair| pair[0].end != pair[1].base);
        let (first, last) = (&segments[gap.map_or(0, |at| at + 1)], &segments[segments.len() - 1]);
        Ok(StoredLog { behind: first.previous, at: first.base, end: last.end, disk, dir })
    }

    fn first_index(&self) -> u64 {
        self.behind.map_or(0, |behind| behind.index + 1)
    }

    /// Visits the frames from index `from` on. A torn tail is no part of the log: it was never synced.
    fn read(&self, from: u64, visit: &mut FrameVisitor<'_>) -> Result<ControlFlow<()>, String> {
        let mut ended = Ok(ControlFlow::Continue(()));
        let mut remains = Remains::open(self.disk.clone(), &self.dir).map_err(text)?;
        let walked = remains.walk(from, &mut |piece| {
            if piece.position >= self.end {
                return ControlFlow::Break(());
            }
            ended = match (&piece.header, &piece.damage) {
                (Some(header), None) => Ok(visit(header, &piece.body)),
                (_, Some(damage)) => Err(damage.to_string()),
                (None, None) => Err(format!("there is no frame at {}", piece.position)),
            };
            *ended.as_ref().unwrap_or(&ControlFlow::Break(()))
        });
        walked.map_err(text)?;
        ended
    }
}

/// A replica with all entries of its log applied.
pub struct Replayed {
    group: RaftGroupId,
    /// `None` for a group that only exists in a backup.
    log: Option<StoredLog>,
    /// Entries after the stored ones, which only exist in a backup.
    added: Vec<(FrameHeader, Bytes)>,
    end: LogPosition,
    // Before `scratch`: the tables are closed before their files are deleted.
    pub(super) replica: Replica,
    scratch: Scratch,
}

impl Replayed {
    /// Replays the replica in `dir`. `None` if it has no entry. The error describes the damage.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        group: RaftGroupId,
        dir: &Path,
    ) -> Result<Option<Replayed>, String> {
        let log = StoredLog::open(disk, dir.join("log"))?;
        let scratch = Scratch::create(dir, group)?;
        let mut replica = tables_that_reach(group, dir, log.first_index(), &scratch)?;
        let (mut applied, mut reached) = (Ok(()), log.at);
        let next = replica.applied().map_or(0, |applied| applied.index + 1);
        // The last applied frame is read, too: its end shows that the log has all that the tables have (rule R1).
        let _ = log.read(next.saturating_sub(1).max(log.first_index()), &mut |header, body| {
            reached = header.end();
            if header.index >= next {
                applied = apply(&mut replica, header, body);
            }
            if applied.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        applied?;
        if reached != log.end || (reached == log.at && next > log.first_index()) {
            return Err(format!("its log, which ends at {}, lacks entries that its tables need", log.end));
        }
        let (end, log) = (log.end, Some(log));
        let replayed = Replayed { group, log, added: Vec::new(), end, replica, scratch };
        Ok(replayed.replica.applied().is_some().then_some(replayed))
    }

    /// A broker group without messages. `beside` is the directory of any replica.
    pub(super) fn empty(group: RaftGroupId, node: NodeId, beside: &Path) -> Result<Replayed, String> {
        let scratch = Scratch::create(beside, group)?;
        let replica = Replica::open(group, &scratch.tables(), TABLES_MEMORY_BYTES).map_err(text)?;
        let end = LogPosition::default();
        let mut empty = Replayed { group, log: None, added: Vec::new(), end, replica, scratch };
        empty.add(node, FrameKind::Blank, &[])?;
        Ok(empty)
    }

    /// Applies one more entry, of a new term. It is not written to the replica's log.
    pub(super) fn add(&mut self, leader: NodeId, kind: FrameKind, commands: &[Bytes]) -> Result<(), String> {
        let (last, body) = (self.replica.applied(), Bytes::from(commands.concat()));
        let header = FrameHeader {
            kind,
            index: last.map_or(0, |last| last.index + 1),
            term: last.map_or(0, |last| last.term) + 1,
            leader: leader.0,
            position: self.end,
            log_time_ms: self.replica.log_time_ms(),
            command_count: commands.len() as u32,
            body_len: body.len() as u32,
            body_crc: checksum(&body),
        };
        apply(&mut self.replica, &header, &body)?;
        self.end = header.end();
        self.added.push((header, body));
        Ok(())
    }

    /// The Raft group.
    pub fn group(&self) -> RaftGroupId {
        self.group
    }

    /// The range of the log. Its last entry is applied.
    pub fn range(&self) -> LogRange {
        let last = self.replica.applied().expect("a replayed replica has an entry");
        LogRange {
            behind: self.log.as_ref().and_then(|log| log.behind),
            at: self.log.as_ref().map_or(LogPosition::default(), |log| log.at),
            last: EntryId { term: last.term, leader: last.leader, index: last.index },
            end: self.end,
        }
    }

    /// Visits all frames of [`Replayed::range`] in order, until the visitor breaks. Each is checked against its checksums.
    ///
    /// # Errors
    /// The damage of the log.
    pub fn read_log(&self, visit: &mut FrameVisitor<'_>) -> Result<(), String> {
        let stored = self.log.as_ref().map(|log| log.read(log.first_index(), visit)).transpose()?;
        if stored.is_none_or(|flow| flow.is_continue()) {
            let _ = self.added.iter().try_for_each(|(header, body)| visit(header, body));
        }
        Ok(())
    }

    /// Creates a snapshot at the last entry, and reads every row of it. Its files are deleted with this replica.
    ///
    /// # Errors
    /// The disk fails, or the tables are damaged.
    pub fn snapshot(&self) -> Result<Snapshot, String> {
        let building = SnapshotDirs::open(&self.scratch.0).and_then(|dirs| dirs.begin()).map_err(text)?;
        self.replica.checkpoint(&building.tables()).map_err(text)?;
        let last = self.replica.applied().expect("a replayed replica has an entry");
        let membership = self.replica.membership();
        let membership = membership.map(|(entry, bytes)| Membership { entry, bytes: bytes.to_vec() });
        building.finish(SnapshotMeta { last, log_end: self.end, membership }).map_err(text)
    }
}

/// Opens a copy of the tables that the log continues: those in use, or else those of the snapshot (rule R2).
fn tables_that_reach(
    group: RaftGroupId,
    dir: &Path,
    first_index: u64,
    scratch: &Scratch,
) -> Result<Replica, String> {
    let open = || Replica::open(group, &scratch.tables(), TABLES_MEMORY_BYTES).map_err(text);
    for tables in tables_in(dir).map_err(text)? {
        copy_tables(&tables, &scratch.tables())
            .map_err(|error| format!("cannot copy {}: {error}", tables.display()))?;
        let replica = open()?;
        if replica.applied().map_or(0, |applied| applied.index + 1) >= first_index {
            return Ok(replica);
        }
        drop(replica);
        fs::remove_dir_all(scratch.tables()).map_err(text)?;
    }
    match first_index {
        0 => open(),
        _ => Err(format!("its log starts with entry {first_index}, and its tables lack earlier entries")),
    }
}

fn apply(replica: &mut Replica, header: &FrameHeader, body: &Bytes) -> Result<(), String> {
    let FrameHeader { index, term, leader, position, log_time_ms, .. } = *header;
    let context = FrameContext { index, term, leader, position, log_time_ms };
    let applied = match header.kind {
        FrameKind::Blank => replica.apply_blank(context),
        FrameKind::Membership => replica.apply_membership(context, body),
        FrameKind::Commands => replica.apply(context, body).map(|_| ()),
    };
    applied.map_err(text)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
