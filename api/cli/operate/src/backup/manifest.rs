//! The manifest of a backup, `manifest.json`. It is written last: a backup without it is incomplete.
//!
//! The file has two lines of JSON: the content, and the SHA-256 of the first line. See docs/internals/formats.md, "Backups".

use machine::features::FeatureLevel;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use thiserror::Error;

/// The format of a backup that every version can restore.
pub const FORMAT: u32 = 1;
/// The format from feature level 12 on. Only its number differs: older programs must refuse the backup, because they would replay its
/// logs without the commands that they cannot read.
pub const GUARDED_FORMAT: u32 = 2;
/// The name of the manifest.
pub const MANIFEST: &str = "manifest.json";
/// The first file of a backup. It marks the files beside it as a backup.
pub const BEGUN: &str = "begun.json";

/// A manifest that cannot be used.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum ManifestError {
    /// The file was changed or damaged.
    #[error("{MANIFEST} is damaged: {0}. Nothing was changed; use another backup")]
    Damaged(String),
    /// The backup has another format.
    #[error(
        "the backup has format {found}, and this build reads the formats {FORMAT} and {GUARDED_FORMAT} only: use the version of \
         ledgermq that made it{by}"
    )]
    Format {
        /// The format of the backup.
        found: u64,
        /// The version that wrote it, if known.
        by: String,
    },
}

/// The id of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The entry's term.
    pub term: u64,
    /// The leader of the term.
    pub leader: u64,
    /// The entry's index.
    pub index: u64,
}

/// A file of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEntry {
    /// The path relative to the manifest.
    pub name: String,
    /// Its length in bytes.
    pub length: u64,
    /// The SHA-256 of the bytes, in hex.
    pub sha256: String,
}

/// A Raft group in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupEntry {
    /// `meta`, `g1`, `g2`, ...
    pub name: String,
    /// The node that it was copied from.
    pub node: u64,
    /// The entry before the first one in the log; `None` if the log starts with the group's first entry.
    pub behind: Option<Mark>,
    /// The position of the first entry.
    pub at: u64,
    /// The last entry in the log. The tables can be a little older.
    pub applied: Mark,
    /// The position behind that entry, where the log continues.
    pub end: u64,
    /// The parts of the log, in order.
    pub log: Vec<FileEntry>,
    /// The metadata of the snapshot.
    pub meta: FileEntry,
    /// The table files of the snapshot.
    pub tables: Vec<FileEntry>,
}

impl GroupEntry {
    /// All files of the group.
    pub fn files(&self) -> impl Iterator<Item = &FileEntry> {
        self.log.iter().chain([&self.meta]).chain(&self.tables)
    }
}

/// The content of the manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// [`FORMAT`] or [`GUARDED_FORMAT`].
    pub format: u32,
    /// The version of the command that took the backup.
    pub version: String,
    /// The cluster's name.
    pub cluster: String,
    /// The number of nodes.
    pub nodes: u32,
    /// When the backup was started, in milliseconds since 1970.
    pub begun_unix_ms: u64,
    /// When the backup was completed, in milliseconds since 1970.
    pub finished_unix_ms: u64,
    /// The Raft groups in the order of copying, `meta` last.
    pub groups: Vec<GroupEntry>,
    /// What the stopped node that it was taken from lacked, one sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
}

/// The content of [`BEGUN`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begun {
    /// [`FORMAT`].
    pub format: u32,
    /// The cluster's name.
    pub cluster: String,
    /// When the backup was started, in milliseconds since 1970.
    pub begun_unix_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct Seal {
    sha256: String,
}

impl Manifest {
    /// The content of the file.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("plain structs of strings and numbers");
        let seal = Seal { sha256: sha256_hex(&bytes) };
        bytes.push(b'\n');
        bytes.extend(serde_json::to_vec(&seal).expect("a plain struct"));
        bytes.push(b'\n');
        bytes
    }

    /// The inverse of [`Manifest::encode`].
    ///
    /// # Errors
    /// The manifest is damaged, or has another format.
    pub fn decode(bytes: &[u8]) -> Result<Manifest, ManifestError> {
        let damaged = |reason: String| ManifestError::Damaged(reason);
        let mut lines = bytes.split(|byte| *byte == b'\n');
        let (first, second) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
        let value: serde_json::Value =
            serde_json::from_slice(first).map_err(|error| damaged(error.to_string()))?;
        let format = value.get("format").and_then(serde_json::Value::as_u64);
        match format {
            Some(found) if found != u64::from(FORMAT) && found != u64::from(GUARDED_FORMAT) => {
                let by = value.get("version").and_then(serde_json::Value::as_str);
                let by = by.map_or(String::new(), |version| format!(" ({version})"));
                return Err(ManifestError::Format { found, by });
            }
            Some(_) => {}
            None => return Err(damaged("it has no format".to_owned())),
        }
        let seal: Seal = serde_json::from_slice(second)
            .map_err(|_| damaged("its second line, the checksum, is missing".to_owned()))?;
        if seal.sha256 != sha256_hex(first) || lines.any(|rest| !rest.is_empty()) {
            return Err(damaged("it does not match its checksum".to_owned()));
        }
        serde_json::from_value(value).map_err(|error| damaged(error.to_string()))
    }

    /// The feature level that the format proves. The catalog has the exact one, but it is restored last.
    pub fn least_level(&self) -> FeatureLevel {
        if self.format == GUARDED_FORMAT { FeatureLevel::GUARDED_DATA } else { FeatureLevel::FIRST }
    }

    /// The total bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.groups.iter().flat_map(GroupEntry::files).map(|file| file.length).sum()
    }
}

/// The SHA-256 in hex.
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

/// The bytes in lower-case hex.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        let file = |name: &str| FileEntry { name: name.to_owned(), length: 3, sha256: sha256_hex(b"abc") };
        let mark = |index| Mark { term: 2, leader: 1, index };
        Manifest {
            format: FORMAT,
            version: "0.1.0".to_owned(),
            cluster: "local".to_owned(),
            nodes: 3,
            begun_unix_ms: 1,
            finished_unix_ms: 2,
            groups: vec![GroupEntry {
                name: "g1".to_owned(),
                node: 2,
                behind: Some(mark(3)),
                at: 100,
                applied: mark(9),
                end: 900,
                log: vec![file("groups/g1/log/00000000000000000100")],
                meta: file("groups/g1/meta"),
                tables: vec![file("groups/g1/tables/000007.sst")],
            }],
            missing: Vec::new(),
        }
    }

    #[test]
    fn what_is_written_reads_back_and_every_flipped_bit_is_noticed() {
        let bytes = manifest().encode();
        assert_eq!(Manifest::decode(&bytes), Ok(manifest()));
        for at in 0..bytes.len() - 1 {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(Manifest::decode(&damaged).is_err(), "a flipped bit at {at}: {}", damaged[at] as char);
            assert!(Manifest::decode(&bytes[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn another_format_is_named_with_the_version_that_made_it() {
        let other = Manifest { format: 0, version: "0.0.9".to_owned(), ..manifest() };
        let error = Manifest::decode(&other.encode()).unwrap_err().to_string();
        assert_eq!(
            error,
            "the backup has format 0, and this build reads the formats 1 and 2 only: use the version of ledgermq that made it \
             (0.0.9)"
        );
    }
}
