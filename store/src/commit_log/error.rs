//! Errors of the log, one enum for each kind of operation.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use super::LogIdentity;
use super::segment::parse_segment_name;
use crate::limits::SEGMENT_DATA_START;
use crate::position::LogPosition;

/// Damaged bytes in the log. The log never repairs itself by dropping them.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the log is damaged: segment {segment}, position {position}{}: {reason}", in_file(.segment, *.position))]
pub struct Damage {
    /// The segment's file name.
    pub segment: String,
    /// The position in the log.
    pub position: LogPosition,
    /// The reason.
    pub reason: String,
}

impl Damage {
    /// The offset in the segment's file, in bytes; none if the damaged file is not a segment.
    pub fn file_offset(&self) -> Option<u64> {
        file_offset(&self.segment, self.position)
    }
}

fn file_offset(segment: &str, position: LogPosition) -> Option<u64> {
    let base = parse_segment_name(segment)?;
    Some(SEGMENT_DATA_START + position.0.checked_sub(base.0)?)
}

fn in_file(segment: &str, position: LogPosition) -> String {
    file_offset(segment, position).map_or(String::new(), |offset| format!(" (byte {offset} of the file)"))
}

/// Why a log cannot be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The disk failed.
    #[error("cannot open the log: {action} {path}: {source}")]
    Io {
        /// The action that failed.
        action: &'static str,
        /// Its file or directory.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// Another process has it open.
    #[error("{dir} is in use by another process")]
    Locked {
        /// The log's directory.
        dir: PathBuf,
    },
    /// The directory has the log of another cluster, node or Raft group.
    #[error("{dir} contains the log of {found}, not of {expected}: check the data directory of this node")]
    Identity {
        /// The log's directory.
        dir: PathBuf,
        /// The identity of the log.
        found: LogIdentity,
        /// The identity that was expected.
        expected: LogIdentity,
    },
    /// The options are not valid.
    #[error("the log's options cannot be used: {reason}")]
    Options {
        /// Which option, and why.
        reason: String,
    },
    /// The file with the vote, or the one with the log's identity, cannot be read. Or it is missing although there is
    /// data.
    #[error(
        "{path} cannot be read: {reason}. Without it this replica might break a promise that it gave in an election, so it \
         cannot be repaired in place or from an older copy. Instead, move the whole directory of the group away and start \
         the node while the others run: it copies everything from them, and does not vote before it has it"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// Durable data has changed or is missing.
    #[error(
        "{0}. It was durable, so it is not removed. Nothing was changed. If other nodes have replicas, run `ledgermq cluster \
         repair NODE --data DIR` to rebuild this one from them, and start the node. If no other node has one, `ledgermq log \
         salvage DIR --to FILE` copies every message that can be read"
    )]
    Damaged(#[from] Damage),
}

/// Why the log accepts no further work. A failed write or sync is never retried.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LogFailure {
    /// The disk failed; the node must stop.
    #[error("the log failed and accepts no further writes: {reason}")]
    Poisoned {
        /// The reason.
        reason: String,
    },
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
    /// A frame is longer than the log's segments allow. Nothing was appended.
    #[error("frame {index} has {len} bytes; the limit is {max}")]
    TooLarge {
        /// The frame's index.
        index: u64,
        /// Its length.
        len: u64,
        /// The limit.
        max: u64,
    },
}

/// Why a part of the log cannot be read.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The entry was purged and deleted.
    #[error("the log does not have entry {index}; the next one that it has is {first}")]
    Purged {
        /// The requested index.
        index: u64,
        /// The next index that the log has.
        first: u64,
    },
    /// The log does not have these bytes: they were deleted, skipped by a snapshot, or are not written yet.
    #[error("the log does not have {len} bytes at {position}")]
    Missing {
        /// The position of the bytes.
        position: LogPosition,
        /// The number of bytes.
        len: u32,
    },
    /// The bytes are damaged.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The disk failed.
    #[error("cannot read segment {segment}: {source}")]
    Io {
        /// The segment's file name.
        segment: String,
        /// The system's error.
        source: io::Error,
    },
}

/// Why entries cannot be removed from the end of the log.
#[derive(Debug, Error)]
pub(crate) enum TruncationError {
    /// The entries up to this index are committed.
    #[error(
        "the entries up to {0} are committed, and may be the only copy of acknowledged messages. Nothing was removed"
    )]
    Committed(u64),
    /// The place of the cut cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Temporary errors of the process, not of the disk: too many open files, no memory, an interrupted call.
const PASSING: [rustix::io::Errno; 5] = [
    rustix::io::Errno::MFILE,
    rustix::io::Errno::NFILE,
    rustix::io::Errno::NOMEM,
    rustix::io::Errno::INTR,
    rustix::io::Errno::AGAIN,
];

/// Whether the process only lacked a resource for a moment.
pub(crate) fn is_passing(error: &io::Error) -> bool {
    PASSING.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

impl ReadError {
    /// Whether the process only lacked a resource for a moment, such as open files. The read can be repeated.
    pub fn is_passing(&self) -> bool {
        matches!(self, ReadError::Io { source, .. } if is_passing(source))
    }

    /// Whether the disk lost or damaged data that was written. Not if the data was deleted or never existed, and not if
    /// the process lacks resources for a moment.
    pub fn is_disk_fault(&self) -> bool {
        match self {
            ReadError::Purged { .. } | ReadError::Missing { .. } => false,
            ReadError::Damaged(_) => true,
            ReadError::Io { .. } => !self.is_passing(),
        }
    }
}
