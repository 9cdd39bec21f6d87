//! Notices the data that an interrupted restore has left in a data directory.

use std::fs;
use std::path::Path;

/// The directory in which a restore works until it is finished.
pub(crate) const UNFINISHED: &str = "restoring";

/// Warns at the start of a node that it does not use the data of an interrupted restore. The start is not refused: a node that
/// lost its disk may have begun a restore, and then rightly joins its running cluster.
pub(crate) fn warn_if_present(data: &Path) {
    let unfinished = data.join(UNFINISHED);
    // The directory is empty if only its removal was interrupted.
    if fs::read_dir(&unfinished).is_ok_and(|mut entries| entries.next().is_some()) {
        tracing::warn!(
            "{} holds an unfinished restore, which this node does not use. If the cluster has its data, or you do not need \
             the backup, delete that directory. Otherwise export any new messages, stop all nodes, move their data \
             directories away, and repeat `ledgermq cluster restore`",
            unfinished.display()
        );
    }
}
