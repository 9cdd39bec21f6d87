//! The data directory of `ledgermq dev --temporary`.
//!
//! The process locks its directory. A process that is killed cannot remove it, so each start removes the unlocked ones.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use terminal::exit::Failure;
use terminal::output::note;

/// A name is this, and then the process id and the time.
const PREFIX: &str = "ledgermq-temporary-";

/// The directory of this process, and its lock.
static OWN: OnceLock<(PathBuf, File)> = OnceLock::new();

/// Creates the directory of this process, for this user only.
pub fn create() -> Result<PathBuf, Failure> {
    let parent = std::env::temp_dir();
    remove_abandoned(&parent);
    let own = locked_in(&parent).map_err(|error| {
        Failure::io(format!("create a directory in {}", parent.display()), &error)
            .advise("name another directory with TMPDIR")
    })?;
    Ok(OWN.get_or_init(|| own).0.clone())
}

/// Removes the directory of this process, if it has one. The node's threads must have ended, because they create files.
pub fn remove() {
    if let Some((path, _)) = OWN.get()
        && let Err(error) = fs::remove_dir_all(path)
    {
        note(&format!("warning: cannot remove {}: {error}", path.display()));
    }
}

fn locked_in(parent: &Path) -> io::Result<(PathBuf, File)> {
    let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let path = std::path::absolute(parent.join(format!("{PREFIX}{}-{nanos}", std::process::id())))?;
    // It gets its name only after the lock: otherwise another start would take it for abandoned.
    let unlocked = path.with_extension("new");
    DirBuilder::new().mode(0o700).create(&unlocked)?;
    let lock = File::open(&unlocked)?;
    lock.lock()?;
    fs::rename(&unlocked, &path)?;
    Ok((path, lock))
}

/// Errors are ignored: another start may remove the same directories.
fn remove_abandoned(parent: &Path) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let numbers = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.split_once('-'));
        if numbers.is_some_and(|(pid, nanos)| pid.parse::<u32>().is_ok() && nanos.parse::<u128>().is_ok())
            && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
            && let Ok(lock) = File::open(entry.path())
            && lock.try_lock().is_ok()
        {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_abandoned_directories_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let (used, _lock) = locked_in(parent.path()).unwrap();
        let [abandoned, copy, link] =
            ["1-2", "1-2.copy", "1-3"].map(|end| parent.path().join(format!("{PREFIX}{end}")));
        for directory in [&abandoned, &copy] {
            fs::create_dir_all(directory.join("g1")).unwrap();
        }
        std::os::unix::fs::symlink(&copy, &link).unwrap();
        remove_abandoned(parent.path());
        assert_eq!(
            [used, abandoned, copy.join("g1"), link].map(|path| path.exists()),
            [true, false, true, true]
        );
    }
}
