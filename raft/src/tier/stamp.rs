//! The stamp: a file by which a replica notices that its directory was copied.
//!
//! The file contains its own time of birth. No tool can give that time to a copy. A directory that was moved to another file
//! system looks like a copy, and a snapshot of a whole disk does not.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use crate::whole_file;

const FILE: &str = "tier-stamp";
const UNFINISHED: &str = "tier-stamp.new";

/// Whether the stamp in a replica's directory was made somewhere else. Stamps a directory that has none. Blocks on the disk.
pub(crate) fn is_copy(dir: &Path) -> io::Result<bool> {
    let path = dir.join(FILE);
    match fs::read(&path) {
        Ok(stamp) => Ok(stamp != birth(&fs::metadata(&path)?).as_bytes()),
        Err(error) if error.kind() == ErrorKind::NotFound => renew(dir).map(|()| false),
        Err(error) => Err(error),
    }
}

/// Stamps the directory anew: from now on it is no copy. Blocks on the disk.
pub(crate) fn renew(dir: &Path) -> io::Result<()> {
    whole_file::replace(dir, (FILE, UNFINISHED), |file| Ok(birth(&file.metadata()?).into_bytes()))
}

/// What distinguishes a file from its copies. Some file systems store no time of birth.
fn birth(file: &Metadata) -> String {
    match file.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok()) {
        Some(born) => format!("born {}\n", born.as_nanos()),
        None => format!("inode {}\n", file.ino()),
    }
}
