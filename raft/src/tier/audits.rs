//! Whether the objects of broker groups can be read, as far as this node knows. `duties/audit.rs` finds it out.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use machine::names::RaftGroupId;
use machine::tier::{TierAudit, TierFault};
use store::position::LogPosition;

use crate::clock;

/// The positions and lengths of the records of one read.
pub(crate) type Places = Vec<(LogPosition, u32)>;

/// The state of all broker groups.
#[derive(Default)]
pub(crate) struct Audits(Mutex<BTreeMap<RaftGroupId, GroupAudit>>);

#[derive(Default)]
struct GroupAudit {
    result: TierAudit,
    failed_read: Option<Places>,
}

/// A read in progress. It counts as failed unless it succeeds: callers drop a read that hangs.
pub(crate) struct WatchedRead<'a> {
    audits: &'a Audits,
    group: RaftGroupId,
    places: Option<&'a [(LogPosition, u32)]>,
}

impl WatchedRead<'_> {
    pub(crate) fn succeeded(mut self) {
        self.places = None;
    }
}

impl Drop for WatchedRead<'_> {
    fn drop(&mut self) {
        if let Some(places) = self.places {
            self.audits.with(self.group, |it| it.failed_read = Some(places.to_vec()));
        }
    }
}

impl Audits {
    fn with<T>(&self, group: RaftGroupId, work: impl FnOnce(&mut GroupAudit) -> T) -> T {
        work(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(group).or_default())
    }

    pub(crate) fn watch<'a>(
        &'a self,
        group: RaftGroupId,
        places: &'a [(LogPosition, u32)],
    ) -> WatchedRead<'a> {
        WatchedRead { audits: self, group, places: Some(places) }
    }

    /// The last read that failed since the previous call.
    pub(crate) fn take_failed_read(&self, group: RaftGroupId) -> Option<Places> {
        self.with(group, |it| it.failed_read.take())
    }

    pub(crate) fn result(&self, group: RaftGroupId) -> TierAudit {
        self.with(group, |it| it.result.clone())
    }

    /// Notes the end of an audit, with the problem that it found.
    pub(crate) fn ended(&self, group: RaftGroupId, problem: Option<String>) {
        let now_ms = clock::now_ms();
        self.with(group, |it| {
            let since_ms = it.result.unreadable.as_ref().map_or(now_ms, |fault| fault.since_ms);
            let unreadable = problem.map(|text| TierFault { since_ms, text });
            it.result = TierAudit { checked_ms: Some(now_ms), unreadable };
        });
    }

    /// This node does not lead the broker group.
    pub(crate) fn forget(&self, group: RaftGroupId) {
        self.with(group, |it| *it = GroupAudit::default());
    }
}
