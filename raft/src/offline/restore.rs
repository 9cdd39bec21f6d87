//! Creates a node's data directory from a backup. The node must not be running.
//!
//! Each node of the new cluster gets the same data: the log of the backup, a snapshot near its end, and one more
//! entry that names the members of the new cluster. Before that one, `meta` gets an entry that deletes what is only true of
//! the original, such as its id ([`MetaAction::Restored`]). They have a new term, the one after the backup's last term.
//! Their bytes depend only on the backup and the members. So the directories can be created one by one, on different
//! machines, and all logs are identical. A restored cluster starts like one whose nodes all stopped at the moment
//! when they had received these entries: Raft elects a leader, which commits them.
//!
//! Restore all nodes, or at least a majority. Members without data cannot vote before they have got everything from
//! the others ([`crate::group::rejoin`]).
//!
//! All files are created in a separate directory, which is renamed at the end. So an interrupted restore leaves a
//! data directory without Raft groups.
//!
//! [`super::restore_seed`] restores the nodes of a cluster that finds its members by `cluster.seeds`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use machine::catalog::Catalog;
use machine::command::encode_recovered;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use machine::{MachineFailure, MetaAction, MetaCommand, MetaMachine};
use store::commit_log::{
    CommitLog, EntryId, Frame, FrameError, FrameHeader, FrameKind, LogFailure, LogIdentity, LogOptions,
    OpenError,
};
use store::disk::RealDisk;
use store::limits::{FRAME_HEADER_BYTES, SEGMENT_BYTES_MIN};
use store::position::LogPosition;
use store::saved_vote::SavedVote;
use store::snapshot::{SnapshotDirs, SnapshotError, SnapshotMeta, Unfinished};
use store::tables::GroupTables;
use thiserror::Error;

use crate::data_lock::DataLock;
use crate::group::encode_voters;
use crate::membership::bootstrap::callers;
use crate::membership::identity::{self, Identity};
use crate::membership::unfinished_restore::UNFINISHED;
use crate::start_error::StartError;

/// The directory at the top of a new file system. Often only root can read it.
pub const LOST_AND_FOUND: &str = "lost+found";
/// Names that an empty data directory may contain: the lock, the rest of an interrupted restore or of a node's very first
/// step, and the directory of a new file system.
/// Released versions also create `lock`.
const NO_DATA: [&str; 7] =
    ["LOCK", "lock", UNFINISHED, identity::NEXT_FILE, callers::FILE, callers::NEXT_FILE, LOST_AND_FOUND];
const GROUPS: &str = "groups";

/// The reason why a backup cannot be restored. No data directory was changed.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The data directory cannot be used, or a node is running on it.
    #[error(transparent)]
    Data(#[from] StartError),
    /// The data directory is not empty.
    #[error(
        "{dir} is not empty (it has {found}): a backup can only be restored into an empty data directory"
    )]
    NotEmpty {
        /// The data directory.
        dir: PathBuf,
        /// The name of a file or directory in it.
        found: String,
    },
    /// The backup's log is damaged.
    #[error("the log of {group} in the backup, index {index}: {reason}")]
    Log {
        /// The Raft group.
        group: RaftGroupId,
        /// The index of the damaged entry.
        index: u64,
        /// The damage.
        reason: String,
    },
    /// A frame is longer than the new cluster's segments allow.
    #[error(
        "the log of {group}: {source}. Raise log.segment_bytes to the value of the cluster that was backed up"
    )]
    Segment {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the log.
        source: LogFailure,
    },
    /// The new log cannot be created.
    #[error("the new log of {group}: {reason}")]
    NewLog {
        /// The Raft group.
        group: RaftGroupId,
        /// The error.
        reason: String,
    },
    /// The backup's snapshot is damaged, or does not fit its log.
    #[error("the snapshot of {group} in the backup: {reason}")]
    Snapshot {
        /// The Raft group.
        group: RaftGroupId,
        /// The damage.
        reason: String,
    },
    /// The original cluster had removed a node with this id. At its feature level the id cannot be used again.
    #[error(
        "the cluster in the backup had removed its node {0}, so no new node can have this id. Use other ids in \
         cluster.members, or a backup that was made at feature level 7 or higher"
    )]
    RemovedNode(NodeId),
    /// The node is not among the seeds.
    #[error(
        "{0} is not in cluster.seeds. Only the seeds restore the backup: start this node without data, and it joins them"
    )]
    NoSeed(String),
    /// An operation of the system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

fn io_at(path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::Io { path, source }
}

/// The node whose data directory is created.
#[derive(Clone, Debug)]
pub struct RestoreTarget {
    /// The new cluster's name.
    pub cluster: String,
    /// The node's id.
    pub node: NodeId,
    /// Every node of the new cluster, with its peer address.
    pub members: Vec<(NodeId, String)>,
    /// The node's data directory.
    pub data: PathBuf,
    /// The size of log segments.
    pub segment_bytes: u64,
}

/// A data directory that is being created from a backup. If this is dropped before the data is complete, its files are deleted.
pub struct Restore {
    target: RestoreTarget,
    finished: bool,
    _lock: Box<dyn std::any::Any + Send>,
}

impl Drop for Restore {
    fn drop(&mut self) {
        // Complete data waits there for the other seeds.
        if !self.finished && !self.unfinished().join(identity::FILE).exists() {
            let _ = fs::remove_dir_all(self.unfinished());
        }
    }
}

fn sync(dir: &Path) -> Result<(), RestoreError> {
    File::open(dir).and_then(|it| it.sync_all()).map_err(io_at(dir))
}

/// Whether the directory has the data of a node, or a part of it. A node that the cluster removed keeps its old data until
/// it has joined again.
pub fn has_node(data: &Path) -> bool {
    [GROUPS, identity::FILE, identity::FORMER].iter().any(|name| data.join(name).exists())
}

impl Restore {
    /// Locks a data directory. It must be empty, and no process may use it.
    ///
    /// # Errors
    /// [`RestoreError::Data`] or [`RestoreError::NotEmpty`]. Nothing was changed.
    pub fn begin(target: RestoreTarget) -> Result<Restore, RestoreError> {
        let lock = Box::new(DataLock::take(&target.data)?);
        let restore = Restore { target, finished: false, _lock: lock };
        let data = &restore.target.data;
        let unfinished = restore.unfinished();
        let is_in_place = |name: &str| data.join(name).exists() && !unfinished.join(name).exists();
        let waits = |name: &str| unfinished.join(name).exists() && !data.join(name).exists();
        // An earlier restore ended between its last two steps.
        if is_in_place(GROUPS) && waits(identity::FILE) {
            restore.move_identity()?;
        }
        for entry in fs::read_dir(data).map_err(io_at(data))? {
            let name = entry.map_err(io_at(data))?.file_name().to_string_lossy().into_owned();
            if !NO_DATA.contains(&name.as_str()) {
                return Err(RestoreError::NotEmpty { dir: data.clone(), found: name });
            }
        }
        Ok(restore)
    }

    /// Deletes the rest of an earlier, interrupted restore.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn clear(&self) -> Result<(), RestoreError> {
        let unfinished = self.unfinished();
        // The identity says that the data is complete, so it goes first.
        match fs::remove_file(unfinished.join(identity::FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_at(&unfinished)(error)),
            Err(_) => {}
            Ok(()) => sync(&unfinished)?,
        }
        match fs::remove_dir_all(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_at(&unfinished)(error)),
            _ => Ok(()),
        }
    }

    /// The directory for unfinished work.
    pub(super) fn unfinished(&self) -> PathBuf {
        self.target.data.join(UNFINISHED)
    }

    /// The node whose data is restored.
    pub(super) fn target(&self) -> &RestoreTarget {
        &self.target
    }

    /// Sets the size of segments for the Raft groups that are restored from now on.
    pub(super) fn set_segment_bytes(&mut self, segment_bytes: u64) {
        self.target.segment_bytes = segment_bytes;
    }

    /// Records durably that the data is complete, and which node it belongs to. It stays until it is moved into place, also if
    /// the process ends.
    pub(super) fn identify(&self, identity: &Identity) -> Result<(), RestoreError> {
        let unfinished = self.unfinished();
        sync(&unfinished.join(GROUPS))?;
        identity.write(&unfinished).map_err(io_at(&unfinished))?;
        sync(&self.target.data)
    }

    /// Starts to restore a Raft group. Its log in the backup continues after the entry `behind`, at the position
    /// `at`. Without `behind` it starts with the very first entry.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn group(
        &self,
        group: RaftGroupId,
        behind: Option<EntryId>,
        at: LogPosition,
    ) -> Result<GroupRestore, RestoreError> {
        let dir = self.target.data.join(UNFINISHED).join(GROUPS).join(group.to_string());
        fs::create_dir_all(&dir).map_err(io_at(&dir))?;
        let log = open_log(&self.target, group, &dir).map_err(|error| new_log(group, error))?;
        if let Some(behind) = behind {
            let (done, reset) = log.blocking_completion();
            log.reset_to(behind, at, done);
            reset().map_err(|error| new_log(group, error))?;
        }
        let dirs = SnapshotDirs::open(&dir).map_err(|error| of_snapshot(group, error))?;
        let staged = dirs.begin().map_err(|error| of_snapshot(group, error))?;
        let joined = encode_voters(&self.target.members).map_err(|error| new_log(group, error))?;
        let members = self.target.members.iter().map(|(id, _)| *id).collect::<BTreeSet<_>>();
        let leader = members.first().copied().unwrap_or(self.target.node);
        let (rest, log_time_ms) = (BytesMut::new(), 0);
        Ok(GroupRestore { group, log, dirs, staged, leader, members, joined, rest, log_time_ms })
    }

    /// Moves the finished data into place. The node can then be started.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn finish(mut self) -> Result<(), RestoreError> {
        self.move_into_place()
    }

    /// See [`Restore::finish`].
    pub(super) fn move_into_place(&mut self) -> Result<(), RestoreError> {
        let (unfinished, groups) = (self.unfinished(), self.target.data.join(GROUPS));
        sync(&unfinished.join(GROUPS))?;
        fs::rename(unfinished.join(GROUPS), &groups).map_err(io_at(&groups))?;
        sync(&self.target.data)?;
        // The identity comes last: a node that has one, but no Raft groups, would count as one that lost its data.
        match unfinished.join(identity::FILE).exists() {
            true => self.move_identity()?,
            false => fs::remove_dir(&unfinished).map_err(io_at(&unfinished))?,
        }
        self.finished = true;
        Ok(())
    }

    /// The last step. If the process ends before it, the next [`Restore::begin`] does it.
    fn move_identity(&self) -> Result<(), RestoreError> {
        let (unfinished, data) = (self.unfinished(), &self.target.data);
        fs::rename(unfinished.join(identity::FILE), data.join(identity::FILE)).map_err(io_at(data))?;
        sync(data)?;
        fs::remove_dir(&unfinished).map_err(io_at(&unfinished))
    }
}

/// A Raft group that is being restored.
pub struct GroupRestore {
    group: RaftGroupId,
    log: CommitLog,
    dirs: SnapshotDirs,
    staged: Unfinished,
    /// The node that counts as the proposer of the entry with the members.
    leader: NodeId,
    members: BTreeSet<NodeId>,
    joined: Bytes,
    /// The start of a frame whose rest has not arrived yet.
    rest: BytesMut,
    log_time_ms: u64,
}

impl GroupRestore {
    /// Adds the next bytes of the log, which may end in the middle of a frame. Each frame is checked, and must
    /// continue the one before.
    ///
    /// # Errors
    /// If the bytes do not continue the log, or the disk fails.
    pub fn log_bytes(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        self.rest.extend_from_slice(bytes);
        let mut frames = Vec::new();
        while let Some(frame) = next_frame(&mut self.rest).map_err(|error| self.bad_frame(error))? {
            frames.push(frame);
        }
        let pointers = self.log.pointers();
        let (mut index, mut position) = (pointers.next_index(), pointers.next_position);
        for frame in &frames {
            if frame.index != index || frame.position() != Some(position) {
                let found = frame.position().unwrap_or_default();
                let reason = format!("expected a frame at {position}, got frame {} at {found}", frame.index);
                return Err(RestoreError::Log { group: self.group, index, reason });
            }
            index += 1;
            position = position + frame.encoded_len();
            // Not the highest one: the log time may have been set back.
            if frame.log_time_ms > 0 {
                self.log_time_ms = frame.log_time_ms;
            }
        }
        if frames.is_empty() {
            return Ok(());
        }
        self.append(frames)
    }

    fn append(&self, frames: Vec<Frame>) -> Result<(), RestoreError> {
        // A later wait for the last frame includes all earlier ones.
        self.log.append(frames, Box::new(|_| {})).map_err(|error| match error {
            LogFailure::TooLarge { .. } => RestoreError::Segment { group: self.group, source: error },
            other => new_log(self.group, other),
        })
    }

    fn bad_frame(&self, error: FrameError) -> RestoreError {
        let index = self.log.pointers().next_index();
        RestoreError::Log { group: self.group, index, reason: error.to_string() }
    }

    /// Adds the next part of a file of the snapshot's tables.
    ///
    /// # Errors
    /// If the name is invalid for such a file, or the disk fails.
    pub fn file_part(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), RestoreError> {
        self.staged.write(name, offset, bytes).map_err(|error| of_snapshot(self.group, error))
    }

    /// Finishes the Raft group after all parts have arrived. `meta` describes the snapshot. Reads every row of it.
    /// The original cluster had at least the feature level `level`.
    ///
    /// # Errors
    /// If the log and the snapshot do not fit together, the snapshot is damaged, or the disk fails.
    pub fn finish(self, meta: &[u8], level: FeatureLevel) -> Result<(), RestoreError> {
        let group = self.group;
        let meta = SnapshotMeta::decode(meta).map_err(|reason| RestoreError::Snapshot { group, reason })?;
        let last = EntryId { term: meta.last.term, leader: meta.last.leader, index: meta.last.index };
        let pointers = self.log.pointers();
        // The node applies the entries after the snapshot when it starts.
        let end = pointers.last.filter(|_| self.rest.is_empty() && self.has_entry(last, meta.log_end));
        let Some(end) = end else {
            let (found, end) = (pointers.last, pointers.next_position);
            let reason = format!(
                "the log ends with {found:?} at {end}, and needs whole frames up to {last:?} at {}",
                meta.log_end
            );
            return Err(RestoreError::Log { group, index: last.index, reason });
        };
        self.join(end, level)?;
        let snapshot = self.staged.finish(meta).map_err(|error| of_snapshot(group, error))?;
        let kept = self.dirs.adopt(&snapshot).map_err(|error| of_snapshot(group, error))?;
        self.dirs.install(&kept).map_err(|error| of_snapshot(group, error))?;
        self.log.close();
        Ok(())
    }

    /// The catalog in the snapshot of `meta`, after all of its parts have arrived.
    ///
    /// # Errors
    /// If the snapshot is damaged.
    pub fn catalog(&self) -> Result<Arc<Catalog>, RestoreError> {
        let opened = GroupTables::open_read_only(&self.staged.tables()).map_err(MachineFailure::from);
        opened.and_then(MetaMachine::open).map(|machine| machine.catalog()).map_err(|error| {
            let index = self.log.pointers().last.map_or(0, |last| last.index);
            of_snapshot(self.group, SnapshotError::Content { index, reason: error.to_string() })
        })
    }

    /// Whether the log has this entry, and it ends at `end`.
    fn has_entry(&self, entry: EntryId, end: LogPosition) -> bool {
        let frames = self.log.frames(entry.index..entry.index + 1, 0).unwrap_or_default();
        frames.first().is_some_and(|frame| {
            frame.entry_id() == entry && frame.position().is_some_and(|at| at + frame.encoded_len() == end)
        })
    }

    /// Appends the entries that make this a cluster of its own, and stores the vote for their term. The one that names
    /// the members is the last: a replica that has applied it has applied all.
    fn join(&self, last: EntryId, level: FeatureLevel) -> Result<(), RestoreError> {
        let (term, leader) = (last.term + 1, self.leader.0);
        let mut bodies = Vec::new();
        if self.group == RaftGroupId::META && self.forgets_original()? {
            let restored = MetaCommand { request: 0, action: MetaAction::Restored };
            bodies.push((FrameKind::Commands, 1, restored.encode()));
        }
        if self.group != RaftGroupId::META && level >= FeatureLevel::NOTED_RECOVERIES {
            bodies.push((FrameKind::Commands, 1, encode_recovered()));
        }
        bodies.push((FrameKind::Membership, 0, self.joined.clone()));
        let frames = (last.index + 1..).zip(bodies).map(|(index, (kind, commands, body))| {
            Frame::new(kind, index, term, leader, self.log_time_ms, commands, body)
        });
        self.log.save_committed(last);
        self.append(frames.collect())?;
        let saved_vote = SavedVote { term, node: leader, committed: true };
        let (done, saved) = self.log.blocking_completion();
        self.log.save_vote(saved_vote, done);
        saved().map_err(|error| new_log(self.group, error))
    }

    /// Whether `meta` gets the command that deletes what is only true of the original cluster. Below its feature level an older
    /// version may run the restored cluster, and it does not know the command. A level more is needed to delete the removed
    /// nodes, too.
    fn forgets_original(&self) -> Result<bool, RestoreError> {
        let catalog = self.catalog()?;
        let level = catalog.feature_level;
        match self.members.intersection(&catalog.removed_nodes).next() {
            Some(node) if level < FeatureLevel::FRESH_RESTORE => Err(RestoreError::RemovedNode(*node)),
            _ => Ok(level >= FeatureLevel::CLUSTER_ID),
        }
    }
}

/// The first frame in `bytes`, if it is complete.
fn next_frame(bytes: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
    if bytes.len() < FRAME_HEADER_BYTES as usize {
        return Ok(None);
    }
    let length = FrameHeader::decode(bytes)?.encoded_len() as usize;
    if bytes.len() < length {
        return Ok(None);
    }
    // A copy, so that the log's cache does not keep the whole buffer in memory.
    let frame = Bytes::copy_from_slice(&bytes[..length]);
    bytes.advance(length);
    Frame::decode(frame).map(Some)
}

fn open_log(target: &RestoreTarget, group: RaftGroupId, dir: &Path) -> Result<CommitLog, OpenError> {
    let identity = LogIdentity { cluster: target.cluster.clone(), node: target.node.0, group: group.0 };
    let segment_bytes = match group {
        RaftGroupId::META => target.segment_bytes.min(SEGMENT_BYTES_MIN),
        _ => target.segment_bytes,
    };
    let options = LogOptions { segment_bytes, ..LogOptions::default() };
    CommitLog::open(Arc::new(RealDisk), &dir.join("log"), identity, options)
}

fn new_log(group: RaftGroupId, error: impl ToString) -> RestoreError {
    RestoreError::NewLog { group, reason: error.to_string() }
}

fn of_snapshot(group: RaftGroupId, error: SnapshotError) -> RestoreError {
    RestoreError::Snapshot { group, reason: error.to_string() }
}
