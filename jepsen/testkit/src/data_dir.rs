//! Directories for nodes that run in the process of a test.
//!
//! A node closes its tables when the test's runtime ends, which is after the test's own values are dropped. If the directory is
//! gone by then, the last flush fails, and RocksDB pauses the flushes of all tests in the process for a second.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tokio::time::Instant;

use crate::wait::{LOOK_EVERY, test_deadline};

thread_local! {
    static DIRECTORIES: RefCell<Vec<TempDir>> = const { RefCell::new(Vec::new()) };
}

/// A temporary directory that is deleted when the thread of its test ends.
pub struct DataDir(PathBuf);

impl DataDir {
    /// Creates an empty directory.
    pub fn create() -> DataDir {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().to_owned();
        DIRECTORIES.with_borrow_mut(|directories| directories.push(directory));
        DataDir(path)
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

/// Waits until this process has no open file in the data directory of a stopped node. Work on other threads, such as a snapshot, can
/// outlast the stop, and keep the logs or the tables locked. A real node ends that work with its process.
pub async fn until_closed(data: &Path) {
    let Ok(data) = data.canonicalize() else { return };
    let deadline = test_deadline();
    while let Some(file) = open_files().find(|file| file.starts_with(&data)) {
        assert!(
            Instant::now() < deadline,
            "{} stays open: does the test keep a clone of its node?",
            file.display()
        );
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn open_files() -> impl Iterator<Item = PathBuf> + Send {
    let descriptors = std::fs::read_dir("/proc/self/fd").expect("the open files of this process");
    descriptors.flatten().filter_map(|descriptor| descriptor.path().read_link().ok())
}
