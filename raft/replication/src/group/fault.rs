//! Handles disk faults of a running replica: stops the node, and makes the next start check the data.
//!
//! A leader that cannot read its log must not continue. It would lease the same message again and again until that is
//! dead-lettered, although the other replicas can read it. A restart alone does not find the fault: recovery trusts
//! sealed segments, and tables are read only when needed. So the fault is recorded in the directory of the Raft
//! group, and a node that finds this record at its start reads everything first.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use machine::names::{NodeId, RaftGroupId};
use store::tables::GroupTables;

use crate::failure::Failure;
use crate::group::open_error::Remedy;

const MARKER: &str = "suspect";

/// Receives the disk faults of one replica.
pub(crate) struct Faults {
    pub group: RaftGroupId,
    pub node: NodeId,
    /// The data directory of the node.
    pub data: PathBuf,
    /// The directory of the Raft group.
    pub dir: PathBuf,
    /// Whether no other node has the data. Then a part of it is better than nothing.
    pub is_sole: Box<dyn Fn() -> bool + Send + Sync>,
    pub failure: Failure,
    /// The first fault.
    pub met: OnceLock<String>,
}

impl Faults {
    /// Receives the faults of these tables.
    pub(crate) fn watch(self: &Arc<Faults>, tables: &GroupTables) {
        let faults = self.clone();
        tables.on_disk_fault(Box::new(move |error| faults.tell(&error)));
    }

    /// The advice for this replica.
    pub(crate) fn remedy(&self) -> Remedy {
        Remedy { group: self.group, node: self.node, data: self.data.clone(), is_sole: (self.is_sole)() }
    }

    /// Reports that the replica cannot read its data: the node must stop.
    pub(crate) fn tell(&self, what: &dyn Display) {
        if self.met.set(what.to_string()).is_err() {
            return;
        }
        let remedy = self.remedy();
        let Remedy { group, is_sole, .. } = remedy;
        if !is_sole && let Err(error) = note(&self.dir, what) {
            tracing::warn!(%group, %error, "cannot record the fault for the next start");
        }
        let reason = format!("{group}: {what}. {remedy}");
        match is_sole {
            true => self.failure.tell_loss(reason),
            false => self.failure.tell(reason),
        }
    }
}

/// Makes the next start check the data. Durable.
fn note(dir: &Path, what: &dyn Display) -> io::Result<()> {
    let mut file = File::create(dir.join(MARKER))?;
    file.write_all(format!("{what}\n").as_bytes())?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Whether the replica had a fault in its last run.
pub(crate) fn is_noted(dir: &Path) -> bool {
    dir.join(MARKER).try_exists().unwrap_or(true)
}

/// Removes the record after a check that found no damage.
pub(crate) fn clear(dir: &Path) -> io::Result<()> {
    crate::group::rejoin::remove_marker(dir, MARKER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_fault_ends_the_node_and_is_noted_unless_nobody_else_has_the_data() {
        for alone in [false, true] {
            let dir = tempfile::tempdir().expect("a directory");
            let faults = Faults {
                group: RaftGroupId(1),
                node: NodeId(3),
                data: PathBuf::from("/data"),
                dir: dir.path().to_owned(),
                is_sole: Box::new(move || alone),
                failure: Failure::new(),
                met: OnceLock::new(),
            };
            faults.tell(&"segment 7 is damaged");
            let told = faults.failure.told().await;
            assert!(told.starts_with("g1: segment 7 is damaged. "), "{told}");
            assert_eq!(
                told.contains("`ledgermq cluster repair 3 --data /data --group g1`"),
                !alone,
                "{told}"
            );
            assert_eq!(told.contains("`ledgermq log salvage /data "), alone, "{told}");
            assert_eq!(faults.failure.loses_data(), alone);
            assert_eq!(is_noted(dir.path()), !alone);
            clear(dir.path()).expect("cleared");
            assert!(!is_noted(dir.path()));
        }
    }
}
