//! Transfers leaderships away from this node while its disk is stalled: see [`crate::group::stall`].

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::group::stall::{StallWatch, stall_after};
use crate::latest::Latest;
use crate::limits::{LOG_STALL_IDLE_LOOK_EVERY, LOG_STALL_LOOK_EVERY, LOG_STALL_PAUSE};
use crate::routing::Router;

/// Checks how far a Raft group's disk is behind the committed log, until the node stops.
pub(crate) async fn keep_looking(router: Arc<Router>, group: Group, election_timeout: Duration) {
    let mut ticks = router.ticks(LOG_STALL_IDLE_LOOK_EVERY);
    let durable = group.store.durable();
    let mut watch = StallWatch::default();
    let mut transferred_at: Option<Instant> = None;
    let (mut seen, mut is_busy) = (None, false);
    while ticks.next_or(soon_if(is_busy)).await {
        let committed = group.store.log().committed().map(|entry| entry.index);
        // The index that waiting tasks were notified of. The log records a sync on the disk before it notifies them,
        // and a stalled disk may finish the sync but delay that record.
        let durable = durable.latest();
        let lasts = watch.look(durable, committed, Instant::now());
        let moves = lasts.is_zero();
        let has_changed = std::mem::replace(&mut seen, committed) != committed;
        is_busy = committed > durable || has_changed && group.leader() == Some(router.id);
        if group.stall.successor().is_some() {
            if moves {
                group.stall.end();
                let lasted_ms = transferred_at.map_or(0, |since| since.elapsed().as_millis() as u64);
                tracing::warn!(group = %group.id, lasted_ms, "disk recovered");
            }
            continue;
        }
        // One transfer at a time: if several disks stall in turn, the leadership moves no faster than this.
        let paused = transferred_at.is_some_and(|since| since.elapsed() < LOG_STALL_PAUSE);
        if lasts >= stall_after(election_timeout)
            && !paused
            && group.leader() == Some(router.id)
            && transfer_from_stalled_disk(&router, &group).await
        {
            transferred_at = Some(Instant::now());
        }
    }
}

async fn soon_if(is_busy: bool) {
    match is_busy {
        true => sleep(LOG_STALL_LOOK_EVERY).await,
        false => std::future::pending().await,
    }
}

/// Transfers the leadership of a Raft group to the most caught-up voter that answers, if there is one.
async fn transfer_from_stalled_disk(router: &Router, group: &Group) -> bool {
    let Some(successor) = router.most_caught_up(group, &group.voters()) else { return false };
    tracing::warn!(group = %group.id, %successor, "disk stalled: transferring leadership");
    if let Err(fatal) = router.begin_transfer(group, successor).await {
        tracing::debug!(group = %group.id, %fatal, "the Raft group has stopped");
        return false;
    }
    group.stall.begin(successor);
    group.wakers.wake_all();
    true
}
