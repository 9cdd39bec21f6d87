//! Releases timers: the leader of a broker group makes delayed messages visible when they are due. Until then their
//! producer can recall them.

use std::sync::Arc;
use std::time::Duration;

use machine::command;
use machine::names::RaftGroupId;
use machine::outcome::Outcome;
use tokio::time::Instant;

use crate::clock;
use crate::group::Group;
use crate::limits::RELEASE_BATCH;
use crate::routing::Router;

/// How often a node checks whether it leads the broker group, if no other event wakes it.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout of a release. It is then proposed again, which is safe.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Releases the broker group's timers until the node stops.
pub(crate) async fn keep_releasing(router: Arc<Router>, group: Group) {
    router.when_due(&group, LOOK_EVERY, || release_due(&router, &group)).await;
}

/// Releases all timers that are due. Returns when the next one is due, if there is one.
async fn release_due(router: &Router, group: &Group) -> Option<Instant> {
    loop {
        let next_ms = group.replica().broker().next_due_ms()?;
        let now_ms = clock::now_ms();
        if next_ms > now_ms {
            // One more millisecond, because the log time has whole milliseconds only.
            let wait = Duration::from_millis((next_ms - now_ms).saturating_add(1));
            return Some((Instant::now() + wait).min(router.rhythm.next(LOOK_EVERY)));
        }
        let command = command::encode_release_due(now_ms, RELEASE_BATCH);
        match release(router, group.id, command).await {
            Some(true) => {}
            // No timer is due, or this node lost the leadership. Check again after a moment.
            Some(false) => tokio::task::yield_now().await,
            None => return Some(Instant::now() + Duration::from_millis(20)),
        }
    }
}

/// Whether more timers are due. `None` if there was no answer.
async fn release(router: &Router, group: RaftGroupId, command: bytes::Bytes) -> Option<bool> {
    match router.submit(group, command, Instant::now() + ANSWER_WAIT_MAX).await {
        Ok(Outcome::Released { more, .. }) => Some(more),
        Ok(other) => {
            tracing::error!(%group, ?other, "unexpected answer to a release of timers");
            None
        }
        Err(error) => {
            tracing::warn!(%group, %error, "cannot release due timers yet: trying again");
            None
        }
    }
}
