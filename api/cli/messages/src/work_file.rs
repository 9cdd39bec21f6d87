//! Files in which an export or an import keeps its unfinished work.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use terminal::exit::Failure;

/// The path with a longer file name.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Opens or creates a file, and locks it: two commands that continue the same work would do it twice.
pub fn open_locked(path: &Path) -> Result<File, Failure> {
    let failed = |error: io::Error| Failure::io(format!("write {}", path.display()), &error);
    let file = File::options().read(true).append(true).create(true).open(path).map_err(failed)?;
    let is_ours = match file.try_lock() {
        // The other command may have renamed the file before it released the lock.
        Ok(()) => fs::metadata(path).map(|it| it.ino()).ok() == Some(file.metadata().map_err(failed)?.ino()),
        Err(TryLockError::WouldBlock) => false,
        Err(TryLockError::Error(error)) => return Err(failed(error)),
    };
    match is_ours {
        true => Ok(file),
        false => Err(Failure::Usage(format!("another command is using {}", path.display()))
            .advise("wait until it has ended")),
    }
}

/// Gives a file its final name, so that it is complete under that name even after a power failure.
pub fn rename_durably(file: &File, from: &Path, to: &Path) -> io::Result<()> {
    file.sync_all()?;
    fs::rename(from, to)?;
    sync_name(to)
}

/// As [`rename_durably`], but fails if the name exists: another command may have just finished its export there.
pub fn rename_to_new(file: &File, from: &Path, to: &Path) -> io::Result<()> {
    file.sync_all()?;
    if renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).is_err() {
        if to.symlink_metadata().is_ok() {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("{} exists", to.display())));
        }
        // Some network file systems lack that flag. After any other error, the plain rename fails too.
        fs::rename(from, to)?;
    }
    sync_name(to)
}

fn sync_name(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// The file that `--out` names, which must not exist. `None` means standard output, which can also be named as `-`.
pub fn new_file(out: Option<PathBuf>) -> Result<Option<PathBuf>, Failure> {
    let file = out.filter(|path| path.as_os_str() != "-");
    file.as_deref().map_or(Ok(()), refuse_existing)?;
    Ok(file)
}

/// Refuses to replace a file: an earlier export may be the only copy of its messages.
pub fn refuse_existing(path: &Path) -> Result<(), Failure> {
    match path.symlink_metadata() {
        Ok(_) => {
            Err(Failure::Usage(format!("{} exists", path.display())).advise("name a new file with --out"))
        }
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finished_export_does_not_replace_another() {
        let path = std::env::temp_dir().join(format!("ledgermq-{}.export", std::process::id()));
        let partial = with_suffix(&path, ".partial");
        let finished = ["first", "second"].map(|content| {
            fs::write(&partial, content).unwrap();
            rename_to_new(&File::open(&partial).unwrap(), &partial, &path).map_err(|error| error.kind())
        });
        let contents = [&path, &partial].map(|file| fs::read_to_string(file).unwrap());
        fs::remove_file(&path).unwrap();
        fs::remove_file(&partial).unwrap();
        assert_eq!(finished, [Ok(()), Err(io::ErrorKind::AlreadyExists)]);
        assert_eq!(contents, ["first", "second"]);
    }
}
