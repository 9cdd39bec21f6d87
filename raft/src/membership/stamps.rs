//! Notices a replica whose directory was restored without the rest of the data directory.
//!
//! Each start writes a stamp with a higher number into the directories of the replicas, and then one into the data directory, which
//! lists them. So a listed replica with a lower number is from before the last start. A stamp also has its own time of creation, which
//! shows a copy from any time. Older versions change none of the stamps.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use machine::names::RaftGroupId;
use serde::{Deserialize, Serialize};

use crate::group::rejoin::Loss;
use crate::membership::runs::{birth, replicas};
use crate::whole_file;

const FILE: &str = "stamp.json";
/// Its name until it is complete.
const NEXT_FILE: &str = "stamp.json.new";

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct Stamp {
    /// When the file was created, in nanoseconds since 1970. 0 if the file system does not know.
    birth: u64,
    number: u64,
    /// In the stamp of the data directory: the replicas that got this number.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    groups: BTreeSet<RaftGroupId>,
}

/// The replicas that are not the ones of the last start.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Restored {
    /// These are from before that start.
    pub(super) older: BTreeSet<RaftGroupId>,
    /// These are copies from a later time, which may be the present.
    pub(super) copied: BTreeSet<RaftGroupId>,
}

/// The stamp of a directory, and whether the file is a copy. `None` if it cannot be read.
fn read(dir: &Path) -> Option<(Stamp, bool)> {
    let file = File::open(dir.join(FILE)).ok()?;
    let stamp: Stamp = serde_json::from_reader(io::BufReader::new(&file)).ok()?;
    let is_copy = stamp.birth != birth(&file).ok()?;
    Some((stamp, is_copy))
}

fn write(dir: &Path, number: u64, groups: BTreeSet<RaftGroupId>) -> io::Result<()> {
    let content = |file: &File| Ok(serde_json::to_vec(&Stamp { birth: birth(file)?, number, groups })?);
    whole_file::replace(dir, (FILE, NEXT_FILE), content)
}

fn is_empty(dir: &Path) -> bool {
    Loss::noted(dir) == Some(Loss::Everything)
}

/// Compares the stamps, before the replicas are opened. A copy of the whole directory is a matter of [`super::runs`].
pub(super) fn restored(data: &Path) -> io::Result<Restored> {
    let mut found = Restored::default();
    let Some((last, is_whole_copy)) = read(data) else { return Ok(found) };
    for (group, dir) in replicas(data)? {
        if !last.groups.contains(&group) || is_empty(&dir) {
            continue;
        }
        match read(&dir) {
            // A damaged stamp does not show the age of its replica, so it must not stop a single node.
            None if dir.join(FILE).exists() => _ = found.copied.insert(group),
            None => _ = found.older.insert(group),
            Some((stamp, _)) if stamp.number < last.number => _ = found.older.insert(group),
            Some((_, true)) if !is_whole_copy => _ = found.copied.insert(group),
            Some(_) => {}
        }
    }
    Ok(found)
}

/// Writes new stamps, after the replicas are opened. A node must start on a full disk, too, so a failure is only logged.
pub(crate) fn renew(data: &Path) {
    if let Err(error) = write_all(data) {
        tracing::warn!(%error, "cannot write {FILE}");
    }
}

fn write_all(data: &Path) -> io::Result<()> {
    let (last, mut all) = (read(data), replicas(data)?);
    // A replica that has become empty may only lack its volume. Its data is not older when that returns.
    all.retain(|(_, dir)| last.is_none() || !is_empty(dir));
    let known = all.iter().filter_map(|(_, dir)| read(dir)).chain(last);
    let number = known.map(|(stamp, _)| stamp.number).max().unwrap_or(0).saturating_add(1);
    for (_, dir) in &all {
        write(dir, number, BTreeSet::new())?;
    }
    write(data, number, all.iter().map(|(group, _)| *group).collect())
}

/// Accepts the replicas as they are, because an operator vouches for them, or because an older version has run since the last stamp.
///
/// # Errors
/// If the disk fails.
pub(crate) fn accept(data: &Path) -> io::Result<()> {
    match fs::remove_file(data.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::open(data)?.sync_all(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_replica_and_a_copied_one_are_noticed_until_an_operator_accepts_them() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        let [meta, g1, g2] = ["meta", "g1", "g2"].map(|name| data.join("groups").join(name));
        for replica in [&meta, &g1, &g2] {
            fs::create_dir_all(replica).unwrap();
        }
        renew(data);
        renew(data);
        assert_eq!(restored(data).unwrap(), Restored::default());

        write(&g1, 1, BTreeSet::new()).unwrap();
        fs::write(g2.join(FILE), r#"{"birth":1,"number":2}"#).unwrap();
        let expected = Restored { older: [RaftGroupId(1)].into(), copied: [RaftGroupId(2)].into() };
        assert_eq!(restored(data).unwrap(), expected);
        fs::write(g2.join(FILE), "damaged").unwrap();
        assert_eq!(restored(data).unwrap(), expected);

        accept(data).unwrap();
        assert_eq!(restored(data).unwrap(), Restored::default());
    }
}
