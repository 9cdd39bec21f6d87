//! What a replica does and checks with its data before Raft starts.

use std::io::ErrorKind;
use std::path::Path;

use machine::Replica;
use machine::names::RaftGroupId;
use store::commit_log::{CommitLog, OpenError};
use store::snapshot::SnapshotDirs;

use crate::group::open_error::OpenFault;
use crate::group::snapshot::rebuild;
use crate::group::{GroupSetup, damage, fault, history, open_log, rejoin};

/// The file that a new log writes last.
const LOG_IDENTITY: &str = "identity";

/// Follows the records that the last run or a repair left in the replica's directory. Returns whether the replica starts again
/// without its data: it was being rebuilt when its process ended, or was repaired.
pub(super) fn prepare(setup: &GroupSetup, dir: &Path) -> Result<bool, OpenFault> {
    let group = setup.id;
    if let Err(error) = rejoin::remove_outdated(dir) {
        tracing::warn!(%group, %error, "cannot delete the outdated data of a repaired replica");
    }
    let failed = |source| OpenFault::Rebuilding { group, source };
    let rebuilding = rebuild::noted(dir).map_err(failed)?;
    if let Some(saved_vote) = rebuilding {
        let make = || open_log(setup, &dir.join("log"));
        rebuild::start_over(setup.disk.clone(), dir, saved_vote, make).map_err(failed)??;
        if let Some(kept) = history::keep_after_repair(&setup.data, dir).map_err(failed)? {
            let kept = kept.display();
            tracing::warn!(%group, "the old replica stays in {kept}, where `ledgermq log salvage` reads it, until you delete it");
        }
    }
    if let Some(difference) = history::noted(dir) {
        return Err(OpenFault::Diverged(difference));
    }
    check_log_exists(setup, dir)?;
    check_after_fault(setup, dir)?;
    Ok(rebuilding.is_some())
}

/// Whether there is no data: the replica or its disk is new.
pub(super) fn is_empty(log: &CommitLog, replica: &Replica, dirs: &SnapshotDirs) -> bool {
    let pointers = log.pointers();
    let no_log = log.saved_vote().is_none() && pointers.last.is_none() && pointers.purged.is_none();
    no_log && replica.applied().is_none() && dirs.current().is_none()
}

/// Refuses a replica that has applied entries, but has no log. Opening would create a log without the lost vote, and a repair
/// would trust that log. Nothing is recorded, so the replica starts again if its log was only on a volume that was not mounted.
fn check_log_exists(setup: &GroupSetup, dir: &Path) -> Result<(), OpenFault> {
    let log_dir = dir.join("log");
    let is_missing = match setup.disk.list(&log_dir) {
        Ok(names) => !names.iter().any(|name| name == LOG_IDENTITY),
        // Opening the log reports all other errors.
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    if is_missing && damage::may_have_applied(setup.id, dir) {
        let (path, reason) = (log_dir.join(LOG_IDENTITY), "the file is missing".to_owned());
        return Err(OpenFault::Log { group: setup.id, source: OpenError::Unreadable { path, reason } });
    }
    Ok(())
}

/// Reads all data of a replica that had a disk fault in its last run, before it continues.
fn check_after_fault(setup: &GroupSetup, dir: &Path) -> Result<(), OpenFault> {
    if !fault::is_noted(dir) {
        return Ok(());
    }
    tracing::warn!(group = %setup.id, "disk fault in the last run: checking all data of this replica, which takes a while");
    if let Some(damage) = damage::damage(setup.disk.clone(), setup.id, dir, |_| ()) {
        return Err(OpenFault::Damaged { group: setup.id, damage });
    }
    tracing::warn!(group = %setup.id, "no damage found: the stored data is sound");
    fault::clear(dir).map_err(|source| OpenFault::Suspect { group: setup.id, source })
}

/// Rule R1: the log has every entry that the tables or the snapshot have applied. That also holds after a crash during an
/// installation: a snapshot is kept only when the log durably reaches its end.
pub(super) fn check_log_has_applied(
    group: RaftGroupId,
    log: &CommitLog,
    replica: &Replica,
    dirs: &SnapshotDirs,
) -> Result<(), OpenFault> {
    let snapshot = dirs.current().map(|snapshot| snapshot.meta().last.index);
    let Some(applied) = replica.applied().map(|entry| entry.index).max(snapshot) else { return Ok(()) };
    let last = log.pointers().last;
    match last {
        Some(last) if last.index >= applied => Ok(()),
        _ => Err(OpenFault::LogBehindTables {
            group,
            applied,
            last: last.map_or(-1, |entry| entry.index as i64),
        }),
    }
}

/// Rule R2: the tables have applied every purged entry. If they have not, the snapshot has, and openraft starts with it.
pub(super) fn check_tables_have_purged(
    group: RaftGroupId,
    log: &CommitLog,
    replica: &Replica,
    dirs: &SnapshotDirs,
) -> Result<(), OpenFault> {
    let Some(purged) = log.pointers().purged.map(|entry| entry.index) else { return Ok(()) };
    let applied = replica.applied().map(|entry| entry.index);
    let snapshot = dirs.current().map(|snapshot| snapshot.meta().last.index);
    match applied.max(snapshot) {
        Some(reached) if reached >= purged => Ok(()),
        _ => {
            let applied = applied.map_or(-1, |index| index as i64);
            Err(OpenFault::TablesBehindLog { group, applied, purged })
        }
    }
}
