//! Replaces small files of the data directory, so that a crash leaves the old content or the new one.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// Writes the file `name` durably. It is called `next` until it is complete. `content` gets the new, empty file.
pub(crate) fn replace(
    dir: &Path,
    (name, next): (&str, &str),
    content: impl FnOnce(&File) -> io::Result<Vec<u8>>,
) -> io::Result<()> {
    assert_ne!(name, next, "a crash would leave half of the file");
    let mut file = File::create(dir.join(next))?;
    file.write_all(&content(&file)?)?;
    file.sync_all()?;
    fs::rename(dir.join(next), dir.join(name))?;
    File::open(dir)?.sync_all()
}
