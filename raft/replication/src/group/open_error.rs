//! The reason why a replica cannot be opened, and the command to run if its data is damaged.

use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::path::PathBuf;

use machine::MachineFailure;
use machine::names::{NodeId, RaftGroupId};
use store::commit_log::OpenError;
use store::snapshot::SnapshotError;
use thiserror::Error;

/// Advice for an operator about a replica with damaged data: a sentence that begins with the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    /// The Raft group.
    pub group: RaftGroupId,
    /// The node.
    pub node: NodeId,
    /// Its data directory.
    pub data: PathBuf,
    /// Whether no other node has a replica of the Raft group, or a vote in it. Then the replica cannot be rebuilt.
    pub is_sole: bool,
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Remedy { group, node, data, is_sole } = self;
        let data = data.display();
        match is_sole {
            true => write!(
                f,
                "`ledgermq log salvage {data} --to messages.jsonl` on this machine copies every message that can be read, \
                 and lists the lost ones: no other voter has the data of {group}"
            ),
            false => write!(
                f,
                "`ledgermq cluster repair {node} --data {data} --group {group}` on this machine lets this replica rebuild \
                 itself from another voter, if {group} has one; then start the node"
            ),
        }
    }
}

/// The fault that prevents a replica from being opened.
#[derive(Debug, Error)]
pub enum OpenFault {
    /// The log cannot be opened.
    #[error("the log of {group}: {source}")]
    Log {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the log.
        source: OpenError,
    },
    /// The tables cannot be opened.
    #[error("the tables of {group}: {source}")]
    Tables {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the tables.
        source: MachineFailure,
    },
    /// The snapshots cannot be opened.
    #[error("the snapshots of {group}: {source}")]
    Snapshots {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the snapshots.
        source: SnapshotError,
    },
    /// The tables or the snapshot are ahead of the log: part of the log is lost (rule R1).
    #[error(
        "the tables of {group} or their snapshot have applied index {applied} but its log ends at {last}: part of the \
         log is lost. Nothing was changed"
    )]
    LogBehindTables {
        /// The Raft group.
        group: RaftGroupId,
        /// The last index that they have applied.
        applied: u64,
        /// The last index of the log; -1 if it is empty.
        last: i64,
    },
    /// The tables lack entries that were purged from the log: the tables are lost (rule R2).
    #[error(
        "the tables of {group} have applied up to {applied}, but its log was purged up to {purged} and there is no \
         snapshot to start from: the tables are lost. Nothing was changed"
    )]
    TablesBehindLog {
        /// The Raft group.
        group: RaftGroupId,
        /// The last index that the tables have applied; -1 if none.
        applied: i64,
        /// The last purged index.
        purged: u64,
    },
    /// Data that was read, at this start or in the last run, differs from the data that was written.
    #[error("{group}: {damage}. Nothing was changed")]
    Damaged {
        /// The Raft group.
        group: RaftGroupId,
        /// The damaged part, and the position of the damage.
        damage: String,
    },
    /// The replica has committed other entries than its leader: see [`crate::group::history`].
    #[error("{0}")]
    Diverged(String),
    /// The replica had a disk fault in its last run. Its data is sound, but the record of the fault cannot be removed.
    #[error("{group} had a disk fault in its last run, and the record of it cannot be removed: {source}")]
    Suspect {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The replica was being rebuilt when its process ended, and the rebuild cannot start again.
    #[error("{group} was being rebuilt from another node, and cannot start again: {source}")]
    Rebuilding {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The replica is empty and must not vote yet, but that cannot be recorded.
    #[error("{group} is empty, and its directory cannot be written to: {source}")]
    Unnoted {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the operating system.
        source: io::Error,
    },
    /// openraft cannot start.
    #[error("{group}: {reason}")]
    Consensus {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of openraft.
        reason: String,
    },
}

impl OpenFault {
    /// Whether the disk is full, or the quota of this user. RocksDB reports that only as text.
    fn is_disk_full(&self) -> bool {
        let text = self.to_string().to_lowercase();
        text.contains("no space left") || text.contains("quota exceeded")
    }
}

/// The reason why a replica cannot be opened, with advice.
#[derive(Debug)]
pub struct GroupOpenError {
    /// The fault.
    pub fault: Box<OpenFault>,
    /// The command to run if data is damaged.
    pub remedy: Remedy,
}

impl GroupOpenError {
    /// Whether data of the replica is damaged or lost. The node can start only after a repair.
    pub fn is_damage(&self) -> bool {
        match &*self.fault {
            OpenFault::Log { source, .. } => {
                matches!(source, OpenError::Damaged(_) | OpenError::Unreadable { .. })
            }
            OpenFault::Tables { source: MachineFailure::Tables(error), .. } => error.is_damage(),
            OpenFault::Snapshots { source, .. } => !matches!(source, SnapshotError::Io { .. }),
            OpenFault::LogBehindTables { .. }
            | OpenFault::TablesBehindLog { .. }
            | OpenFault::Diverged(_)
            | OpenFault::Damaged { .. } => true,
            OpenFault::Tables { .. }
            | OpenFault::Suspect { .. }
            | OpenFault::Rebuilding { .. }
            | OpenFault::Unnoted { .. }
            | OpenFault::Consensus { .. } => false,
        }
    }
}

impl fmt::Display for GroupOpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let GroupOpenError { fault, remedy } = self;
        match &**fault {
            // The log's own advice does not consider the other replicas.
            OpenFault::Log { group, source: OpenError::Damaged(damage) } => write!(
                f,
                "the log of {group}: {damage}. It was durable, so it is not truncated. Nothing was changed. {remedy}"
            ),
            OpenFault::Log { group, source: OpenError::Unreadable { path, reason } } if remedy.is_sole => {
                write!(
                    f,
                    "the log of {group}: {} cannot be read: {reason}. Nothing was changed. {remedy}",
                    path.display()
                )
            }
            OpenFault::Tables { .. } | OpenFault::Snapshots { .. } if fault.is_disk_full() => {
                write!(f, "{fault}. Free some space on the disk, and start the node again")
            }
            OpenFault::Tables { .. } | OpenFault::Snapshots { .. } => {
                write!(f, "{fault}. If they are damaged: {remedy}")
            }
            OpenFault::LogBehindTables { .. }
            | OpenFault::TablesBehindLog { .. }
            | OpenFault::Damaged { .. } => write!(f, "{fault}. {remedy}"),
            OpenFault::Diverged(difference) => {
                f.write_str(&super::history::two_histories(difference, remedy))
            }
            OpenFault::Log { .. }
            | OpenFault::Suspect { .. }
            | OpenFault::Rebuilding { .. }
            | OpenFault::Unnoted { .. }
            | OpenFault::Consensus { .. } => write!(f, "{fault}"),
        }
    }
}

impl StdError for GroupOpenError {
    /// The error of the operating system, which shows a full disk. The text contains all other errors already.
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        let mut cause = self.fault.source();
        while let Some(error) = cause.filter(|error| !error.is::<io::Error>()) {
            cause = error.source();
        }
        cause
    }
}

#[cfg(test)]
mod tests {
    use store::commit_log::Damage;
    use store::position::LogPosition;
    use store::tables::TableError;

    use super::*;

    fn refused(is_sole: bool) -> GroupOpenError {
        let segment = "00000000000000000000.log".to_owned();
        let damage = Damage { segment, position: LogPosition(100), reason: "entry 7: no frame".to_owned() };
        let remedy = Remedy { group: RaftGroupId(1), node: NodeId(3), data: PathBuf::from("/data"), is_sole };
        let fault = OpenFault::Log { group: RaftGroupId(1), source: damage.into() };
        GroupOpenError { fault: Box::new(fault), remedy }
    }

    #[test]
    fn a_node_without_others_is_not_told_to_copy_from_them() {
        let alone = refused(true).to_string();
        for part in
            ["g1", "00000000000000000000.log", "byte 12388", "entry 7", "`ledgermq log salvage /data "]
        {
            assert!(alone.contains(part), "no {part:?} in: {alone}");
        }
        assert!(!alone.contains("cluster repair"), "{alone}");
        let one_of_many = refused(false).to_string();
        assert!(one_of_many.contains("`ledgermq cluster repair 3 --data /data --group g1`"), "{one_of_many}");
        assert!(!one_of_many.contains("salvage"), "{one_of_many}");
        assert!(one_of_many.contains("if g1 has one"), "damage can hide the voters: {one_of_many}");
    }

    #[test]
    fn tables_on_a_full_disk_need_space_and_no_salvage() {
        let advice = |text: &str| {
            let source = TableError::Io { path: PathBuf::from("/data"), source: io::Error::other(text) };
            let fault = Box::new(OpenFault::Tables { group: RaftGroupId(1), source: source.into() });
            GroupOpenError { fault, ..refused(true) }.to_string()
        };
        let full = advice("IO error: No space left on device: While appending to file");
        assert!(full.contains("Free some space") && !full.contains("salvage"), "{full}");
        assert!(advice("Corruption: bad block").contains("salvage"));
    }

    #[test]
    fn a_full_disk_is_still_known() {
        let full = io::Error::from(io::ErrorKind::StorageFull);
        let source = OpenError::Io { action: "write", path: PathBuf::from("/data"), source: full };
        let fault = Box::new(OpenFault::Log { group: RaftGroupId(1), source });
        let error = GroupOpenError { fault, ..refused(true) };
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        assert_eq!(cause.map(io::Error::kind), Some(io::ErrorKind::StorageFull));
        assert!(refused(true).source().is_none());
        assert!(refused(true).is_damage() && !error.is_damage());
    }
}
