//! The tables: sorted rows, derived from the log.
//!
//! The first byte of a row's key is its kind ([`RowKind`]). Each kind has its own file, which documents the bytes of
//! its keys and values. The log is also the write-ahead log of the tables: a batch is atomic, but durable only after
//! [`TableStore::flush`]. Every batch contains the id of the last applied entry, so entries that a crash removed from
//! the tables are applied again.

mod backends;
mod batch;
mod row_kind;

pub mod applied;
pub mod catalog;
pub mod consumers;
pub mod packs;
pub mod pinned;
pub mod queues;
pub mod recovered;
pub mod set_back;
pub mod waiting;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use thiserror::Error;

pub use backends::file::FileTables;
pub use backends::memory::MemoryTables;
pub use backends::rocks::{RocksTables, TableOptions};
pub use batch::{Batch, Operation};
pub use row_kind::RowKind;

/// The tables of a Raft group.
#[cfg(not(feature = "memory-tables"))]
pub type GroupTables = RocksTables;
/// The tables of a Raft group, in a simulation.
#[cfg(feature = "memory-tables")]
pub type GroupTables = FileTables;

/// The key and the value of a row.
pub type Row = (Vec<u8>, Vec<u8>);

/// A checksum over all rows of tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableDigest {
    /// CRC-64/NVME over the lengths and the bytes of all keys and values, in the order of the keys.
    pub checksum: u64,
    /// How many rows there are.
    pub rows: u64,
}

/// A digest checks after this many rows whether it is still wanted.
const DIGEST_LOOK_EVERY: u64 = 4096;

/// Called with a message when the tables are damaged or the disk fails.
pub type OnDiskFault = Box<dyn Fn(String) + Send + Sync>;

/// A scan calls this with the key and the value of each row.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Why the tables could not be read or written: the disk fails, or they are damaged. The node must stop (rule R5).
#[derive(Debug, Error)]
pub enum TableError {
    /// RocksDB failed.
    #[error("the tables in {path}: {source}")]
    Rocks {
        /// The directory of the tables.
        path: PathBuf,
        /// RocksDB's error.
        source: rocksdb::Error,
    },
    /// A file or directory could not be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// The bytes of a row do not fit its kind.
    #[error("a {kind} row is malformed: key {key:02x?}")]
    Malformed {
        /// The kind of the row.
        kind: &'static str,
        /// Its key.
        key: Vec<u8>,
    },
}

impl TableError {
    /// Whether a row or a file of the tables is damaged.
    pub fn is_damage(&self) -> bool {
        match self {
            TableError::Rocks { source, .. } => source.kind() == rocksdb::ErrorKind::Corruption,
            TableError::Io { .. } => false,
            TableError::Malformed { .. } => true,
        }
    }
}

/// Sorted rows with atomic batches. Handles are cheap to clone, and all clones use the same tables.
///
/// One thread writes. Other threads may read, flush and create checkpoints at the same time.
pub trait TableStore: Clone + Send + Sync + 'static {
    /// The value of a row.
    ///
    /// # Errors
    /// The disk fails.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError>;

    /// The last row with `from <= key <= to`.
    ///
    /// # Errors
    /// The disk fails.
    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, TableError>;

    /// Visits the rows with `from <= key`, and `key < to` if there is a `to`, in ascending order
    /// until the visitor breaks.
    ///
    /// # Errors
    /// The disk fails.
    fn scan(&self, from: &[u8], to: Option<&[u8]>, visit: &mut Visitor<'_>) -> Result<(), TableError>;

    /// Writes a batch: all of it or nothing, and never before an earlier batch. Every later call sees it.
    ///
    /// # Errors
    /// The disk fails. A later call may be the one that reports it.
    fn write(&self, batch: &Batch) -> Result<(), TableError>;

    /// Makes all batches durable that were written before the call.
    ///
    /// # Errors
    /// The disk fails.
    fn flush(&self) -> Result<(), TableError>;

    /// Copies the tables into the directory `to`, which must not exist. Nothing may be written during the call.
    ///
    /// # Errors
    /// The disk fails.
    fn checkpoint(&self, to: &Path) -> Result<(), TableError>;

    /// Visits all rows in ascending order, as they were when `begun` was called. Later writes are not visible, so the
    /// caller must stop the writer only until that call.
    ///
    /// # Errors
    /// The disk fails.
    fn scan_frozen(&self, begun: &mut dyn FnMut(), visit: &mut Visitor<'_>) -> Result<(), TableError> {
        // Without a cheap snapshot of the rows, they must not change until all of them were visited.
        self.scan(&[], None, visit)?;
        begun();
        Ok(())
    }

    /// A checksum over all rows in the order of their keys. It depends only on the rows: two replicas that applied the
    /// same entries have the same digest (rule R4).
    ///
    /// Reads every row. Calls `begun` as soon as rows may change again: see [`TableStore::scan_frozen`]. Returns `None`
    /// if `wanted` says that the digest is not needed any longer.
    ///
    /// # Errors
    /// The disk fails.
    fn digest_while(
        &self,
        begun: &mut dyn FnMut(),
        wanted: &mut dyn FnMut() -> bool,
    ) -> Result<Option<TableDigest>, TableError> {
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme);
        let (mut rows, mut is_cancelled) = (0, false);
        self.scan_frozen(begun, &mut |key, value| {
            is_cancelled = rows % DIGEST_LOOK_EVERY == 0 && !wanted();
            if is_cancelled {
                return ControlFlow::Break(());
            }
            rows += 1;
            digest.update(&(key.len() as u32).to_le_bytes());
            digest.update(key);
            digest.update(&(value.len() as u32).to_le_bytes());
            digest.update(value);
            ControlFlow::Continue(())
        })?;
        Ok((!is_cancelled).then(|| TableDigest { checksum: digest.finalize(), rows }))
    }

    /// Reads every row without the caches, also those that a newer version hides, and checks the checksums. Skips
    /// blocks in which a range deletion removed all rows.
    ///
    /// # Errors
    /// The tables are damaged, or the disk fails.
    fn check(&self) -> Result<(), TableError> {
        self.scan(&[], None, &mut |_, _| ControlFlow::Continue(()))
    }

    /// As [`TableStore::digest_while`], for tables that do not change during the call.
    ///
    /// # Errors
    /// The disk fails.
    fn digest(&self) -> Result<u64, TableError> {
        let digest = self.digest_while(&mut || {}, &mut || true)?;
        Ok(digest.expect("it was wanted to its end").checksum)
    }
}
