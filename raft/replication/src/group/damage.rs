//! Finds damaged data of a replica that is not open.

use std::path::Path;
use std::sync::Arc;

use machine::Replica;
use machine::names::RaftGroupId;
use store::commit_log::{Inspection, OpenError};
use store::disk::Disk;
use store::snapshot::{SnapshotDirs, tables_in};
use store::tables::{GroupTables, TableStore};

/// Memory for reading tables.
const LOOK_MEMORY_BYTES: usize = 16 << 20;

/// The damage of the replica in `dir`, which must not be open. Reads every byte of its log and every row of its
/// tables and its snapshot, and checks that they fit together.
pub fn damage(
    disk: Arc<dyn Disk>,
    group: RaftGroupId,
    dir: &Path,
    progress: impl FnMut(u64),
) -> Option<String> {
    let log = match log_reach(disk, dir, progress) {
        Err(damage) => return Some(damage),
        Ok(log) => log,
    };
    match table_reach(group, dir) {
        Err(damage) => Some(damage),
        Ok(tables) => misfit(log, tables),
    }
}

/// Whether the replica in `dir`, which must not be open, has tables or a snapshot that are not known to be empty.
pub(super) fn may_have_applied(group: RaftGroupId, dir: &Path) -> bool {
    let has_tables = tables_in(dir).is_ok_and(|found| !found.is_empty());
    has_tables && !table_reach(group, dir).is_ok_and(|tables| tables.reached().is_none())
}

/// The range of a log: the last purged index, and the last index.
struct LogExtent {
    purged: Option<u64>,
    last: Option<u64>,
}

/// The last index that the tables have applied, and the last index of the snapshot.
struct TableProgress {
    applied: Option<u64>,
    snapshot: Option<u64>,
}

impl TableProgress {
    fn reached(&self) -> Option<u64> {
        self.applied.max(self.snapshot)
    }
}

fn log_reach(disk: Arc<dyn Disk>, dir: &Path, progress: impl FnMut(u64)) -> Result<LogExtent, String> {
    let said = |error| match error {
        // Without the advice that is meant for the start of a node.
        OpenError::Damaged(damage) => damage.to_string(),
        other => other.to_string(),
    };
    let log = Inspection::open(disk, &dir.join("log")).map_err(said)?;
    let report = log.check(progress).map_err(said)?;
    // An index file is not synced, so a power failure can leave a wrong one. The log rebuilds it.
    match report.damages.iter().find(|damage| !damage.segment.ends_with(".idx")) {
        Some(damage) => Err(damage.to_string()),
        None => {
            let purged = log.purged.map(|entry| entry.index);
            Ok(LogExtent { purged, last: report.last.map(|entry| entry.index).max(purged) })
        }
    }
}

fn table_reach(group: RaftGroupId, dir: &Path) -> Result<TableProgress, String> {
    let dirs = SnapshotDirs::open(dir).map_err(|error| error.to_string())?;
    let snapshot = dirs.current();
    if let Some(snapshot) = &snapshot {
        snapshot.check().map_err(|error| error.to_string())?;
    }
    let snapshot = snapshot.map(|snapshot| snapshot.meta().last.index);
    let path = dirs.tables().map_err(|error| error.to_string())?;
    // Opening them for writing would create them.
    if !path.exists() {
        return Ok(TableProgress { applied: None, snapshot });
    }
    let checked = GroupTables::open_read_only(&path).and_then(|tables| tables.check());
    checked.map_err(|error| error.to_string())?;
    let replica = Replica::open(group, &path, LOOK_MEMORY_BYTES).map_err(|error| error.to_string())?;
    Ok(TableProgress { applied: replica.applied().map(|entry| entry.index), snapshot })
}

/// Rules R1 and R2, with the same checks as at a start.
fn misfit(log: LogExtent, tables: TableProgress) -> Option<String> {
    let shown = |index: Option<u64>| index.map_or("nothing".to_owned(), |index| index.to_string());
    if tables.reached() > log.last {
        let (applied, last) = (shown(tables.reached()), shown(log.last));
        return Some(format!(
            "the tables or their snapshot have applied index {applied}, the log ends at {last}: a part of it is lost"
        ));
    }
    if tables.reached() < log.purged {
        let (applied, purged) = (shown(tables.applied), shown(log.purged));
        return Some(format!(
            "the tables have applied {applied}, the log is purged up to {purged}: they are lost"
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r1_the_log_must_reach_the_snapshot() {
        let with_log = |last| {
            misfit(LogExtent { purged: None, last }, TableProgress { applied: None, snapshot: Some(6) })
        };
        assert!(with_log(None).is_some() && with_log(Some(5)).is_some());
        assert_eq!(with_log(Some(6)), None);
    }
}
