//! Deletes the segments that retention has given up, on this node's own disk.

use std::sync::Arc;
use std::time::Duration;

use crate::clock;
use crate::duties::Duties;
use crate::group::Group;
use crate::options::Retention;
use crate::space::DiskLevel;

/// How often a node looks for segments to delete.
pub(super) const DELETE_LOOK_EVERY: Duration = Duration::from_secs(1);
const MINUTES_A_DAY: u64 = 24 * 60;
/// Duration of the daily time for deleting files, in minutes.
const CLEANING_MINUTES: u64 = 60;

impl Retention {
    /// Whether files may be deleted at this time, in milliseconds since 1970.
    pub(super) fn cleans_at(&self, now_ms: u64) -> bool {
        let Some(from) = self.clean_at_minute else { return true };
        let minute = now_ms / 60_000 % MINUTES_A_DAY;
        (minute + MINUTES_A_DAY - u64::from(from)) % MINUTES_A_DAY < CLEANING_MINUTES
    }
}

/// Deletes the segments of this node's log below the floor once Raft has purged them, and makes Raft purge them.
pub(super) async fn keep_deleting(duties: Arc<Duties>, group: Group) {
    let mut ticks = duties.router.ticks(DELETE_LOOK_EVERY);
    while ticks.next().await {
        let tuning = &duties.tuning;
        let pressed = duties.requests.space.own().level >= DiskLevel::Clean;
        if !pressed && !tuning.retention.cleans_at(clock::now_ms()) {
            continue;
        }
        let floor = group.replica().broker().floor();
        let log = group.store.log();
        log.set_read_floor(floor);
        let below = log.segments().into_iter().filter(|it| it.end.is_some_and(|end| end <= floor));
        let Some(last) = below.filter_map(|segment| segment.last_index).next_back() else { continue };
        // `raft.snapshot_entries_kept` does not apply: in a log at rest these entries would stay among the newest for ever.
        let asked = match group.purge_limit(0) {
            Some(reach) if reach >= last => group.purge_log(last).await,
            _ => group.start_snapshot().await,
        };
        if asked.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_go_at_their_hour() {
        let at = |clean_at_minute, hour: u64, minute: u64| {
            let retention = Retention { clean_at_minute, ..Retention::default() };
            retention.cleans_at(((24 * 20_000 + hour) * 60 + minute) * 60_000)
        };
        assert!(at(None, 12, 0));
        let four = Some(4 * 60);
        assert_eq!(
            [at(four, 3, 59), at(four, 4, 0), at(four, 4, 59), at(four, 5, 0)],
            [false, true, true, false]
        );
        let late = Some(23 * 60 + 30);
        assert_eq!(
            [at(late, 23, 29), at(late, 23, 30), at(late, 0, 29), at(late, 0, 30)],
            [false, true, true, false]
        );
    }
}
