//! Keeps a replica whose committed entries differ from those of its leader.
//!
//! Raft rules this out as long as no majority forgets anything. But if the disks of a majority come back from earlier images,
//! they elect a leader that lacks committed entries, and writes others in their place. openraft does not compare entries below
//! the committed index. So this replica does, and stops its node: its log may be the only copy of acknowledged messages. A file
//! in the Raft group's directory keeps the node from starting until an operator has chosen one of the two histories.
//!
//! Such a majority can even elect the same leader in the same term again. Then different entries have the same id. So the replica
//! also compares frames: the one at which a stream of appends or a snapshot begins, and those that it gets a second time.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use machine::hash::hash64;
use machine::names::NodeId;
use store::commit_log::{EntryId, Frame};
use store::planted::{PlantedBug, planted};

use crate::group::Group;
use crate::group::open_error::Remedy;
use crate::group::rejoin::{self, Leadership};

/// The file with the difference, in words. The directory of the same name in the data directory has the kept replicas.
const MARKER: &str = "diverged";
/// The directory of kept replicas inside a replica's directory that is a file system of its own.
pub(crate) const KEPT_INSIDE: &str = "diverged.kept";

/// A hash of a frame's header, which has its position, its log time and a checksum. 0 for a frame that is in no log yet.
pub(crate) fn frame_hash(frame: &Frame) -> u64 {
    frame.position().map_or(0, |at| hash64(&frame.encode_header(at)))
}

impl Group {
    /// Whether these entries of a leader's log agree with the committed entries of this replica. If not, the node stops.
    /// The last one below the committed index decides: logs that share an entry share all before it.
    pub(crate) fn shares_history(&self, leader: Leadership, entries: impl Iterator<Item = EntryId>) -> bool {
        let log = self.store.log();
        let Some(committed) = log.committed() else { return true };
        let theirs = entries.filter(|entry| entry.index <= committed.index).max_by_key(|entry| entry.index);
        let Some(theirs) = theirs.filter(|theirs| *theirs != committed) else { return true };
        if !self.must_agree_with(leader) {
            return true;
        }
        let Ok(Some(own)) = log.entry_id(theirs.index) else { return true };
        if own != theirs {
            self.keep_history(&format!(
                "this replica has committed entries up to {}, and its entry {} is of term {}. The leader, node {}, has \
                 another entry there, of term {}",
                committed.index, own.index, own.term, leader.node, theirs.term
            ));
        }
        own == theirs
    }

    /// Whether these frames of a leader's log, each with its [`frame_hash`], equal the frames with the same ids in this log. If
    /// not, the node stops. `frames` gets the last index of this log, and returns no later ones.
    pub(crate) fn shares_frames<I>(&self, leader: Leadership, frames: impl FnOnce(u64) -> I) -> bool
    where
        I: Iterator<Item = (EntryId, u64)>,
    {
        let log = self.store.log();
        let Some(last) = log.pointers().last else { return true };
        // Each founder may have written the very first entry itself.
        for (id, hash) in frames(last.index).filter(|(id, hash)| id.index > 0 && *hash != 0) {
            let own = log.frames(id.index..id.index + 1, 0).ok().and_then(|frames| frames.into_iter().next());
            let Some(own) = own.filter(|own| own.entry_id() == id) else { continue };
            if frame_hash(&own) != hash && self.must_agree_with(leader) {
                self.keep_history(&format!(
                    "its leader, node {}, has another entry {} of term {} than this replica",
                    leader.node, id.index, id.term
                ));
                return false;
            }
        }
        true
    }

    /// A deposed leader may have entries that were never committed. openraft rejects it by its vote.
    fn must_agree_with(&self, leader: Leadership) -> bool {
        let vote = self.store.log().saved_vote();
        let followed = vote.map(|vote| Leadership { term: vote.term, node: NodeId(vote.node) });
        Some(leader) >= followed && !planted(PlantedBug::CommittedIsTruncated)
    }

    /// Stops the node, and records why.
    pub(crate) fn keep_history(&self, difference: &str) {
        if let Err(error) = note(&self.dir, difference) {
            tracing::warn!(group = %self.id, %error, "cannot record the two histories for the next start");
        }
        self.faults.failure.tell_loss(two_histories(difference, &self.faults.remedy()));
    }
}

/// The difference, with the ways out.
pub(crate) fn two_histories(difference: &str, remedy: &Remedy) -> String {
    let Remedy { group, node, data, .. } = remedy;
    let data = data.display();
    format!(
        "{group} has two histories: {difference}. A leader was elected without all committed entries, as happens when disks \
         come back from earlier images. Nothing was changed: each history may have acknowledged messages that the other \
         lacks. To continue from this copy, stop the other nodes and run `ledgermq cluster recover --data \
         {data}`. To continue from the others, save the messages with `ledgermq log salvage {data} --to messages.jsonl`, then \
         run `ledgermq cluster repair {node} --data {data} --group {group}`"
    )
}

/// Records durably that the replica in `dir` has, or may have, another history than its leader.
///
/// # Errors
/// If the disk fails.
pub fn note(dir: &Path, difference: &str) -> io::Result<()> {
    fs::write(dir.join(MARKER), difference)?;
    File::open(dir)?.sync_all()
}

/// The difference, if the replica in `dir` has another history than its leader.
pub fn noted(dir: &Path) -> Option<String> {
    match fs::read_to_string(dir.join(MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        read => {
            Some(read.ok().filter(|text| !text.is_empty()).unwrap_or_else(|| "its log differs".to_owned()))
        }
    }
}

/// Removes the record: an operator has chosen a history.
///
/// # Errors
/// If the disk fails.
pub fn clear(dir: &Path) -> io::Result<()> {
    rejoin::remove_marker(dir, MARKER)
}

/// Moves the old data of a repaired replica out of the way for good, if it had a history of its own. Damaged data is deleted
/// when the replica is complete again, but no peer has these entries. Returns a directory that `log salvage` can read.
pub(crate) fn keep_after_repair(data: &Path, dir: &Path) -> io::Result<Option<PathBuf>> {
    keep_by(data, dir, |from, to| fs::rename(from, to))
}

/// `groups` and the replica's directory can be file systems of their own, and the one above may be too small for a copy. So the
/// old data stays on its file system, in the outermost place there: a salvage needs `meta` beside the broker groups.
fn keep_by(
    data: &Path,
    dir: &Path,
    rename: impl Fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<Option<PathBuf>> {
    let (old, Some(group)) = (dir.join(rejoin::DAMAGED), dir.file_name()) else { return Ok(None) };
    if noted(dir).is_none() || !old.exists() {
        return Ok(None);
    }
    for root in [data.join(MARKER), dir.with_file_name(MARKER), dir.join(KEPT_INSIDE)] {
        let mut places = (1u32..).map(|number| root.join(number.to_string()));
        let kept = places.find(|place| !place.join("groups").join(group).exists()).expect("a free number");
        let groups = kept.join("groups");
        fs::create_dir_all(&groups)?;
        match rename(&old, &groups.join(group)) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                // This removes only empty directories, which an operator would take for the kept data.
                let _ = groups.ancestors().take(3).try_for_each(fs::remove_dir);
                continue;
            }
            renamed => renamed?,
        }
        groups.ancestors().take(4).try_for_each(|made| File::open(made)?.sync_all())?;
        return clear(dir).map(|()| Some(kept));
    }
    Err(io::ErrorKind::CrossesDevices.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_history_is_kept_on_its_own_file_system() {
        for (mount, place) in
            [("", "diverged/1"), ("groups", "groups/diverged/1"), ("groups/g1", "groups/g1/diverged.kept/1")]
        {
            let data = tempfile::tempdir().expect("a directory");
            let data = data.path();
            let dir = data.join("groups/g1");
            fs::create_dir_all(dir.join("damaged/log")).expect("made");
            note(&dir, "its log differs").expect("noted");
            let kept = keep_by(data, &dir, |from, to| match to.starts_with(data.join(mount)) {
                true => fs::rename(from, to),
                false => Err(io::ErrorKind::CrossesDevices.into()),
            });
            assert_eq!(kept.expect("kept"), Some(data.join(place)));
            assert!(data.join(place).join("groups/g1/log").exists() && noted(&dir).is_none());
            assert_eq!(data.join(MARKER).exists(), mount.is_empty(), "an empty directory is left");
        }
    }
}
