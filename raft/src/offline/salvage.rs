//! Reads the messages of a node that cannot run, if no other node has its data: see `ledgermq log salvage`.
//!
//! The tables list the messages. The salvage copies them, and the state machine applies the rest of the log to the
//! copy, as at a start of the node. From a damaged frame it saves the messages that are intact. If the tables are
//! damaged, it uses those of a snapshot. If there are none either, the log is enough as long as it is complete.
//! Otherwise the salvage lists all messages of the log, even deleted ones.
//!
//! Each record has its own checksum. So a damaged byte costs one message, not all messages of its frame.

mod damaged;
mod listing;
mod rows;

use std::any::Any;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use machine::catalog::Catalog;
use machine::hash::hash64;
use machine::names::RaftGroupId;
use machine::{Discard, FrameContext, MachineFailure, Replica};
use store::commit_log::{Damage, FrameKind, Piece, Remains};
use store::disk::RealDisk;
use store::record::MessageRecord;
use store::snapshot::{copy_tables, tables_in};
use store::tables::{GroupTables, TableStore};
use thiserror::Error;

use crate::data_lock::DataLock;
use crate::group::rejoin::DAMAGED;
use crate::membership::identity::Identity;
use crate::start_error::StartError;

/// The directory for copied tables, in the data directory.
const SCRATCH: &str = "salvaging";
const GROUPS: &str = "groups";
/// Memory for the copied tables of one Raft group.
const TABLE_MEMORY_BYTES: usize = 32 << 20;

/// The reason why the salvage stops.
#[derive(Debug, Error)]
pub enum SalvageError {
    /// The data directory cannot be used, or the node is running.
    #[error(transparent)]
    Data(#[from] StartError),
    /// An operation of the system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A newer version wrote the log, or the copied tables cannot be written.
    #[error("{group}: {source}")]
    Machine {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the state machine.
        source: MachineFailure,
    },
}

/// The state of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageState {
    /// In its queue.
    Queued,
    /// Deleted from its queue by retention, but not yet acknowledged by a consumer group.
    Trimmed,
    /// Delayed: not due yet.
    Delayed,
    /// Delayed, and then replaced by a message after a damaged frame. The cluster may have refused that message.
    Replaced,
    /// In an open transaction, or in one whose commit a damaged frame may have had.
    InTransaction,
    /// A dead letter.
    DeadLetter {
        /// Number of its deliveries.
        attempts: u16,
        /// False if it was sent again or discarded.
        is_open: bool,
    },
    /// Any of these, or deleted. Its tables are lost, or its command in the log is damaged.
    Unknown,
}

/// Identifies a message in every cluster that has it. The id is not enough: some programs use one id for many messages.
pub fn fingerprint(record: &MessageRecord) -> u64 {
    let (id, body) = (hash64(record.message_id.as_bytes()), hash64(&record.body));
    hash64(&[id, body, record.born_ms, record.due_ms.unwrap_or(0)].map(u64::to_be_bytes).concat())
}

/// A message of the node.
#[derive(Clone, Debug)]
pub struct Salvaged {
    /// The broker group.
    pub group: RaftGroupId,
    /// The name of the topic, or its number if the name is lost.
    pub topic: String,
    /// The queue.
    pub queue: u32,
    /// Its offset in the queue. `None` if it has none yet, or if the offset is lost.
    pub offset: Option<u64>,
    /// When it was stored, in milliseconds since 1970. `None` if that is lost.
    pub stored_ms: Option<u64>,
    /// Its state.
    pub state: MessageState,
    /// The consumer groups that read the topic and have not acknowledged the message. `None` if no consumer group
    /// reads the topic, or if the acknowledgements are not known.
    pub unacked_by: Option<Vec<String>>,
    /// The message, or the damage that destroyed it.
    pub record: Result<MessageRecord, Damage>,
}

/// An item that the salvage finds.
#[derive(Clone, Debug)]
pub enum Found {
    /// A readable or lost message.
    Message(Box<Salvaged>),
    /// A damaged or missing part of the log that the tables had not applied yet.
    LostFrame {
        /// The Raft group.
        group: RaftGroupId,
        /// The damage and its position.
        damage: Damage,
        /// The number of its messages and other commands that were not saved.
        messages: u32,
        /// Whether it may have had further messages, which cannot be counted.
        may_be_more: bool,
    },
    /// The tables of a Raft group are lost: see [`MessageState::Unknown`]. For `meta`: all or part of the catalog is lost.
    LostTables {
        /// The Raft group.
        group: RaftGroupId,
    },
    /// A broker group has a replica on this node, but no directory. The number of its messages is unknown. `meta` stands
    /// for all broker groups, if the list of them is lost, too.
    LostGroup {
        /// The Raft group.
        group: RaftGroupId,
    },
}

/// Called with every item. After it returns `Break` the salvage ends, but perhaps not at once.
pub type FoundVisitor<'a> = dyn FnMut(Found) -> ControlFlow<()> + 'a;

/// A locked data directory whose node is not running. The lock ends when this is dropped.
pub struct Salvage {
    data: PathBuf,
    scratch: PathBuf,
    catalog: Arc<Catalog>,
    is_catalog_whole: bool,
    _lock: Option<Box<dyn Any + Send>>,
}

impl Drop for Salvage {
    fn drop(&mut self) {
        // The next salvage deletes the rest.
        let _ = fs::remove_dir_all(&self.scratch);
    }
}

impl Salvage {
    /// Locks a data directory, and reads its topics and consumer groups.
    ///
    /// # Errors
    /// If the node is running, or the directory is no data directory.
    pub fn begin(data: &Path) -> Result<Salvage, SalvageError> {
        let groups = data.join(GROUPS);
        fs::read_dir(&groups).map_err(io_at(&groups))?;
        let (lock, scratch) = match DataLock::take(data) {
            Ok(lock) => (Some(Box::new(lock) as Box<dyn Any + Send>), data.join(SCRATCH)),
            // A read-only disk has no running node.
            Err(StartError::Data { source, .. }) if source.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                let name = format!("ledgermq-{SCRATCH}-{}", std::process::id());
                (None, std::env::temp_dir().join(name))
            }
            Err(error) => return Err(error.into()),
        };
        let (data, catalog) = (data.to_owned(), Arc::default());
        let mut salvage = Salvage { data, scratch, catalog, is_catalog_whole: false, _lock: lock };
        if groups.join(RaftGroupId::META.to_string()).is_dir() {
            // Ids are counted, so after a lost entry later topics would get the ids of other topics.
            let mut is_damaged = false;
            let (replica, _) = salvage.restore(RaftGroupId::META, &mut |_| {
                is_damaged = true;
                ControlFlow::Break(())
            })?;
            salvage.catalog = replica.map(|replica| replica.catalog()).unwrap_or_default();
            salvage.is_catalog_whole = !is_damaged && !salvage.is_catalog_lost();
        }
        Ok(salvage)
    }

    /// Whether the catalog has every entry of `meta`. Otherwise it cannot show that a message is not needed.
    pub fn is_catalog_whole(&self) -> bool {
        self.is_catalog_whole
    }

    /// The topics and consumer groups, up to the first damage in the log of `meta`. Empty if `meta` is lost.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Visits every message, queue by queue, in ascending order of offsets.
    ///
    /// # Errors
    /// If the disk cannot be read or written, or a newer version wrote the log.
    pub fn run(&self, visit: &mut FoundVisitor<'_>) -> Result<(), SalvageError> {
        let groups = self.broker_groups()?;
        if !self.is_catalog_whole {
            _ = visit(Found::LostTables { group: RaftGroupId::META });
        }
        for group in self.expected_groups().into_iter().filter(|group| !groups.contains(group)) {
            _ = visit(Found::LostGroup { group });
        }
        // A consumer group that has read a topic in one broker group still needs its messages in the others.
        let (mut restored, mut readers) = (Vec::new(), rows::Readers::new());
        for group in groups {
            let (replica, log) = self.restore(group, visit)?;
            let are_offsets_exact = replica.as_ref().is_some_and(|it| it.broker().are_offsets_exact());
            let tables = replica.map(|replica| replica.tables().clone());
            if let Some(tables) = &tables {
                rows::add_readers(tables, &mut readers).map_err(|source| failed(group, source.into()))?;
            }
            restored.push((group, tables, log, are_offsets_exact));
        }
        for (group, tables, mut log, are_offsets_exact) in restored {
            let ended = match tables {
                Some(tables) => {
                    let read = rows::Rows {
                        group,
                        catalog: &self.catalog,
                        readers: &readers,
                        tables: &tables,
                        log: &mut log,
                        are_offsets_exact,
                    };
                    read.visit(visit).map_err(|source| failed(group, source.into()))?
                }
                None => listing::list(group, (&mut log, &mut self.open_log(group)?), visit)
                    .map_err(io_at(&self.dir(group)))?,
            };
            if ended.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn broker_groups(&self) -> Result<Vec<RaftGroupId>, SalvageError> {
        let path = self.data.join(GROUPS);
        let mut groups = Vec::new();
        for entry in fs::read_dir(&path).map_err(io_at(&path))? {
            let name = entry.map_err(io_at(&path))?.file_name();
            // A link to a lost disk is a missing broker group, and must not stop the salvage of the others.
            if matches!(path.join(&name).try_exists(), Ok(false)) {
                continue;
            }
            groups.extend(
                name.to_str().and_then(RaftGroupId::parse).filter(|group| *group != RaftGroupId::META),
            );
        }
        groups.sort_unstable();
        Ok(groups)
    }

    /// Every cluster has a broker group.
    fn is_catalog_lost(&self) -> bool {
        self.catalog.groups.is_empty()
    }

    /// The broker groups that must have a directory on this node: see [`Found::LostGroup`].
    fn expected_groups(&self) -> Vec<RaftGroupId> {
        let catalog = &self.catalog;
        // A damaged identity must not stop the salvage. Without it, only the groups of all nodes are certain.
        let Ok(Some(identity)) = Identity::read(&self.data) else {
            if self.is_catalog_lost() {
                return vec![RaftGroupId::META];
            }
            return catalog
                .groups
                .iter()
                .copied()
                .filter(|it| !catalog.placements.contains_key(it))
                .collect();
        };
        let is_placed = |group: &RaftGroupId| {
            !self.is_catalog_whole
                || (catalog.groups.contains(group) && catalog.is_in_placement(identity.node, *group))
        };
        // The catalog can place a replica here before the node creates it, or after the node has deleted it.
        local_broker_groups(&identity).into_iter().filter(is_placed).collect()
    }

    /// The directory of a Raft group. If a repair has moved its old data aside, the directory of that data.
    fn dir(&self, group: RaftGroupId) -> PathBuf {
        let dir = self.data.join(GROUPS).join(group.to_string());
        let aside = dir.join(DAMAGED);
        if aside.is_dir() { aside } else { dir }
    }

    /// The replica with all entries of its log, based on copied tables. `None` if the tables are lost and the log
    /// does not start with its first entry.
    fn restore(
        &self,
        group: RaftGroupId,
        visit: &mut FoundVisitor<'_>,
    ) -> Result<(Option<Replica>, Remains), SalvageError> {
        let dir = self.dir(group);
        let mut log = self.open_log(group)?;
        let mut replica = None;
        for tables in tables_in(&dir).map_err(io_at(&dir))? {
            match self.copy(group, &tables) {
                Ok(copy) => {
                    replica = Some(copy);
                    break;
                }
                Err(reason) => {
                    tracing::warn!(%group, tables = %tables.display(), %reason, "cannot use these tables")
                }
            }
        }
        if replica.is_none() && log.is_complete() {
            let empty = self.scratch_of(group).map_err(io_at(&self.scratch))?;
            let opened = Replica::open(group, &empty, TABLE_MEMORY_BYTES);
            replica = Some(opened.map_err(|source| failed(group, source))?);
        }
        if let Some(replica) = &mut replica {
            self.replay(group, &mut log, replica, visit)?;
        } else {
            _ = visit(Found::LostTables { group });
        }
        Ok((replica, log))
    }

    /// The path for copied tables. Its parent directory exists, the path itself does not.
    fn scratch_of(&self, group: RaftGroupId) -> io::Result<PathBuf> {
        let dir = self.scratch.join(group.to_string());
        match fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => fs::create_dir_all(&self.scratch)?,
        }
        Ok(dir)
    }

    fn copy(&self, group: RaftGroupId, tables: &Path) -> Result<Replica, String> {
        let copy = self.scratch_of(group).and_then(|copy| copy_tables(tables, &copy).map(|()| copy));
        let copy = copy.map_err(|error| error.to_string())?;
        let checked = GroupTables::open_read_only(&copy).and_then(|tables| tables.check());
        checked.map_err(|error| error.to_string())?;
        Replica::open(group, &copy, TABLE_MEMORY_BYTES).map_err(|error| error.to_string())
    }

    /// Applies the entries that the tables lack. They get new indexes, because there may be more or fewer than before.
    fn replay(
        &self,
        group: RaftGroupId,
        log: &mut Remains,
        replica: &mut Replica,
        visit: &mut FoundVisitor<'_>,
    ) -> Result<(), SalvageError> {
        let from = replica.applied().map_or(0, |entry| entry.index + 1);
        let mut failure = None;
        let path = self.dir(group);
        let mut records = self.open_log(group)?;
        let walked = log.walk(from, &mut |piece| {
            let applied = match &piece.damage {
                None => apply(replica, &piece).map(ControlFlow::Continue),
                Some(damage) => damaged::save(group, &self.catalog, replica, (&piece, damage), visit),
            };
            match applied {
                Ok(ControlFlow::Continue(())) => self.visit_discarded(group, replica, &mut records, visit),
                Ok(ended) => ended,
                Err(error) => {
                    failure = Some(error);
                    ControlFlow::Break(())
                }
            }
        });
        walked.map_err(io_at(&path))?;
        failure.map_or(Ok(()), |source| Err(failed(group, source)))
    }

    /// Visits the messages that the last frame has discarded, if a damaged frame came before it.
    fn visit_discarded(
        &self,
        group: RaftGroupId,
        replica: &mut Replica,
        log: &mut Remains,
        visit: &mut FoundVisitor<'_>,
    ) -> ControlFlow<()> {
        let Replica::Broker(machine) = replica else { return ControlFlow::Continue(()) };
        let discarded = machine.take_discarded();
        let (catalog, readers, tables) = (&*self.catalog, &rows::Readers::new(), replica.tables());
        let mut rows = rows::Rows { group, catalog, readers, tables, log, are_offsets_exact: false };
        discarded.iter().try_for_each(|(message, discard)| {
            let state = match discard {
                Discard::Replaced => MessageState::Replaced,
                Discard::Uncommitted => MessageState::InTransaction,
            };
            visit(rows.message((message.queue, None, None), &message.entry, state, None))
        })
    }

    /// The log of a Raft group. A walk occupies it, so reading records during a walk needs a second one.
    fn open_log(&self, group: RaftGroupId) -> Result<Remains, SalvageError> {
        let path = self.dir(group).join("log");
        Remains::open(Arc::new(RealDisk), &path).map_err(io_at(&path))
    }
}

/// The directories of the replicas that a node has by its identity. A node that joins or gets a new replica may not have created
/// them yet. Empty if `data` has no readable identity.
pub fn replica_dirs(data: &Path) -> Vec<PathBuf> {
    let Ok(Some(identity)) = Identity::read(data) else { return Vec::new() };
    let groups = std::iter::once(RaftGroupId::META).chain(local_broker_groups(&identity));
    groups.map(|group| data.join(GROUPS).join(group.to_string())).collect()
}

fn local_broker_groups(identity: &Identity) -> Vec<RaftGroupId> {
    let is_local =
        |group: &RaftGroupId| !identity.remote_groups.contains(group) && !identity.leaving.contains(group);
    (1..=identity.broker_groups).map(RaftGroupId).filter(is_local).collect()
}

/// Applies an undamaged frame.
fn apply(replica: &mut Replica, piece: &Piece) -> Result<(), MachineFailure> {
    match piece.header.map(|header| header.kind) {
        Some(FrameKind::Commands) => {
            let frame = context(replica, piece, 0);
            replica.apply(frame, &piece.body).map(|_| ())
        }
        // They contain no messages.
        Some(FrameKind::Blank | FrameKind::Membership) | None => Ok(()),
    }
}

/// The context of the next entry. Its body starts `at` bytes after the start of the piece's body.
fn context(replica: &Replica, piece: &Piece, at: u64) -> FrameContext {
    let header = piece.header.as_ref();
    FrameContext {
        index: replica.applied().map_or(0, |entry| entry.index + 1),
        term: header.map_or(0, |header| header.term),
        leader: header.map_or(0, |header| header.leader),
        position: piece.position + at,
        log_time_ms: header.map_or(0, |header| header.log_time_ms),
    }
}

fn failed(group: RaftGroupId, source: MachineFailure) -> SalvageError {
    SalvageError::Machine { group, source }
}

fn io_at(path: &Path) -> impl FnOnce(io::Error) -> SalvageError {
    let path = path.to_owned();
    move |source| SalvageError::Io { path, source }
}
