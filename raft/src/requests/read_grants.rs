//! Decides whether this node's replica may serve a read by offset.
//!
//! A replica has only committed messages, but it may still have messages that an operator has deleted. So the replica needs a
//! *grant*: a leader that a quorum has just confirmed names the last entry that it has applied. With that entry applied, the replica
//! serves reads for [`READ_GRANT_TIME`], counted from before it asked. A purge or a deletion is answered only when the earlier
//! grants have expired. So a read that begins after that answer never returns the deleted messages.
//!
//! Monotonic time stops while a machine is suspended, and the wall clock can be set. So a grant lasts only while both clocks say so.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use machine::names::RaftGroupId;
use machine::query::Query;
use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::limits::{READ_CATCH_UP_MAX, READ_GRANT_END, READ_GRANT_TIME};
use crate::platform;
use crate::requests::Requests;
use crate::routing::route::Leader;

/// A reading of both clocks of this machine.
#[derive(Clone, Copy)]
struct Moment {
    monotonic: Instant,
    wall_ms: u64,
}

impl Moment {
    fn now() -> Moment {
        Moment { monotonic: Instant::now(), wall_ms: platform::wall_ms() }
    }

    /// The longer of the times that the two clocks show since `earlier`. A wall clock that went back could hide any time.
    fn since(self, earlier: Moment) -> Duration {
        let by_wall = self.wall_ms.checked_sub(earlier.wall_ms).map_or(Duration::MAX, Duration::from_millis);
        by_wall.max(self.monotonic.saturating_duration_since(earlier.monotonic))
    }
}

#[derive(Clone, Copy)]
struct Grant {
    /// When this node began to ask for it.
    asked: Moment,
    /// When the answer came.
    answered: Instant,
    /// The entry that the replica must have applied.
    index: u64,
}

impl Grant {
    fn lasts_at(&self, now: Moment) -> bool {
        now.since(self.asked) < READ_GRANT_TIME
    }
}

/// The latest grant of each Raft group. That of `meta` lets this node rely on a time to live.
#[derive(Default)]
pub(super) struct ReadGrants(Mutex<BTreeMap<RaftGroupId, Grant>>);

impl ReadGrants {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<RaftGroupId, Grant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Requests {
    /// Whether this replica has applied every deletion that was answered before the call.
    pub(super) async fn is_granted(&self, group: &Group, deadline: Instant) -> bool {
        let known = self.read_grants.lock().get(&group.id).copied();
        let grant = match known.filter(|grant| grant.lasts_at(Moment::now())) {
            Some(grant) => Some(grant),
            // Even a late grant is good for the read that has asked for it.
            None => Box::pin(self.ask_for_grant(group.id, deadline)).await,
        };
        let Some(grant) = grant else { return false };
        let has_applied = group.replica().applied().is_some_and(|applied| applied.index >= grant.index);
        has_applied || group.until_applied(grant.index, grant.answered + READ_CATCH_UP_MAX).await
    }

    async fn ask_for_grant(&self, group: RaftGroupId, deadline: Instant) -> Option<Grant> {
        if matches!(self.router.leader(group), Leader::Unknown) {
            return None;
        }
        let asked = Moment::now();
        let index = self.ask(group, Query::Applied, deadline).await.ok()?;
        let grant = Grant { asked, answered: Instant::now(), index };
        self.read_grants.lock().insert(group, grant);
        Some(grant)
    }
}

/// Waits until no replica serves reads by a grant from before the call. Call it after a deletion of messages is applied.
pub(super) async fn until_grants_end() {
    sleep(READ_GRANT_END).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRANT_MS: u64 = READ_GRANT_TIME.as_millis() as u64;

    /// Whether a grant lasts after its clocks have moved by these times.
    fn lasts_after(monotonic_ms: u64, wall_ms: i64) -> bool {
        let asked = Moment { monotonic: Instant::now(), wall_ms: 1_800_000_000_000 };
        let now = Moment {
            monotonic: asked.monotonic + Duration::from_millis(monotonic_ms),
            wall_ms: asked.wall_ms.saturating_add_signed(wall_ms),
        };
        Grant { asked, answered: asked.monotonic, index: 1 }.lasts_at(now)
    }

    #[test]
    fn a_grant_lasts_only_while_both_clocks_say_so() {
        assert!(lasts_after(0, 0) && lasts_after(GRANT_MS - 1, GRANT_MS as i64 - 1));
        assert!(!lasts_after(1, GRANT_MS as i64), "the machine was suspended");
        assert!(!lasts_after(GRANT_MS, 1), "the wall clock is slow");
        assert!(!lasts_after(1, -1), "the wall clock went back");
    }
}
