//! Locks a data directory, so that only one process uses it.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::start_error::StartError;

/// The lock on a data directory. It ends when it is dropped or the process ends, even by a crash.
#[derive(Debug)]
pub struct DataLock {
    data: PathBuf,
    _file: File,
}

impl DataLock {
    /// Creates the directory if it is missing, and locks it for this process.
    ///
    /// # Errors
    /// [`StartError::InUse`] if another process has the lock, and [`StartError::Data`] if the disk fails.
    pub fn take(data: &Path) -> Result<DataLock, StartError> {
        let io = |source| StartError::Data { path: data.to_owned(), source };
        std::fs::create_dir_all(data).map_err(io)?;
        let path = data.join("LOCK");
        let mut file =
            OpenOptions::new().create(true).truncate(false).read(true).write(true).open(&path).map_err(io)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(std::fs::TryLockError::WouldBlock) => {
                let holder = std::fs::read_to_string(&path).ok().and_then(|text| text.trim().parse().ok());
                return Err(StartError::InUse { path: data.to_owned(), holder });
            }
            Err(std::fs::TryLockError::Error(source)) => return Err(io(source)),
        }
        // The content is only for people: the process id. A node must start on a full disk, too, so a failed write does not matter.
        let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        Ok(DataLock { data: data.to_owned(), _file: file })
    }

    pub(crate) fn is_of(&self, data: &Path) -> bool {
        self.data == data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_one_lock_file_which_names_its_process() {
        let data = tempfile::tempdir().unwrap();
        let _lock = DataLock::take(data.path()).unwrap();
        let refusal = DataLock::take(data.path()).unwrap_err().to_string();
        assert!(refusal.ends_with(&format!("another process (process {})", std::process::id())), "{refusal}");
        assert_eq!(std::fs::read_dir(data.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_directory_is_locked_where_the_process_id_cannot_be_written() {
        let data = tempfile::tempdir().unwrap();
        // A pipe cannot be shortened, so the write fails as on a full disk. No other process has this one.
        let made = std::process::Command::new("mkfifo").arg(data.path().join("LOCK")).status().unwrap();
        assert!(made.success());
        assert!(DataLock::take(data.path()).is_ok());
    }
}
