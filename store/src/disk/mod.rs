//! Access to the disk.
//!
//! The log does all its I/O through [`Disk`] and [`DiskFile`], so that a test can cut the power at any call. The log
//! relies on the following promises only, and the simulated disk keeps no others:
//!
//! - What was written before a successful [`DiskFile::sync_data`] survives a power failure, and so does the file's
//!   length.
//! - What was written after it may survive fully, partly or not at all, in any order, in sectors of 512 bytes.
//! - A new, changed or removed name is durable only after [`Disk::sync_dir`].
//! - After a *failed* sync, the state of the written data is unknown. A second sync can succeed without writing it, so
//!   it must not be trusted.

mod real;
pub mod simulated;

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

pub use real::RealDisk;

/// A directory in the root of a new file system. Only the superuser can read it, and it has no data of LedgerMQ.
pub const LOST_AND_FOUND: &str = "lost+found";

/// Files and directories. All calls block.
pub trait Disk: Debug + Send + Sync {
    /// Creates `dir` and its missing parents, durably.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// The names in `dir`, in ascending order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates an empty file for reading and writing. If the file exists, it is emptied.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens a file for reading and writing. `NotFound` if there is none.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens a file for reading only. `NotFound` if there is none.
    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file. An existing file with the new name is replaced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// The size and the free space of the disk that `dir` is on.
    fn space(&self, dir: &Path) -> io::Result<DiskSpace>;

    /// Locks `path` against other processes until the returned file is dropped. `WouldBlock` if another process has the
    /// lock.
    fn lock(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
}

/// The size and the free space of a disk, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The size that can be used.
    pub total: u64,
    /// The free part of it.
    pub free: u64,
}

/// An open file. Offsets and lengths are in bytes.
pub trait DiskFile: Debug + Send + Sync {
    /// Its length.
    fn len(&self) -> io::Result<u64>;

    /// Whether it has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file, or extends it with zeros. Reserves no space.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reserves space for `len` bytes and makes the file at least that long. New bytes read as zeros.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Reads `len` bytes, or fewer at the end of the file.
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes>;

    /// Writes all of `parts`, one after the other.
    fn write_at(&self, offset: u64, parts: &mut [IoSlice<'_>]) -> io::Result<()>;

    /// Makes the written data and the file's length durable (`fdatasync`).
    fn sync_data(&self) -> io::Result<()>;

    /// Advises the system to drop a range from its page cache, because it will not be read soon. Data that is not
    /// durable yet stays, and the call cannot fail.
    fn forget(&self, _offset: u64, _len: u64) {}

    /// Advises the system to load a range into its page cache, because it will be read soon. The call does not wait for the
    /// bytes, and cannot fail.
    fn read_ahead(&self, _range: std::ops::Range<u64>) {}
}
