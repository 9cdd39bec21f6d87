//! Releases timers: the leader of a broker group makes delayed messages visible when they are due. Until then their
//! producer can recall them.

use std::sync::Arc;
use std::time::Duration;

use machine::command;
use machine::names::RaftGroupId;
use machine::outcome::Outcome;
use machine::request::{RequestError, Timer};
use tokio::time::{Instant, timeout_at};

use crate::clock;
use crate::group::Group;
use crate::limits::RELEASE_BATCH;
use crate::node::NodeInner;

/// How often a node checks whether it leads the broker group, if no other event wakes it.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout of a release. It is then proposed again, which is safe.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Releases the broker group's timers until the node stops.
pub(crate) async fn keep_releasing(node: Arc<NodeInner>, group: Group) {
    loop {
        let work = async {
            let notified = group.wakers.waiting().notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            let wake = match group.serves(node.id) {
                true => release_due(&node, &group).await,
                false => None,
            };
            let wake = wake.unwrap_or_else(|| node.rhythm.next(LOOK_EVERY));
            let _ = timeout_at(wake, notified).await;
        };
        if node.unless_stopped(work).await.is_none() {
            return;
        }
    }
}

/// Releases all timers that are due. Returns when the next one is due, if there is one.
async fn release_due(node: &NodeInner, group: &Group) -> Option<Instant> {
    loop {
        let next_ms = group.replica().broker().next_due_ms()?;
        let now_ms = clock::now_ms();
        if next_ms > now_ms {
            // One more millisecond, because the log time has whole milliseconds only.
            let wait = Duration::from_millis((next_ms - now_ms).saturating_add(1));
            return Some((Instant::now() + wait).min(node.rhythm.next(LOOK_EVERY)));
        }
        let command = command::encode_release_due(now_ms, RELEASE_BATCH);
        match release(node, group.id, command).await {
            Some(true) => {}
            // No timer is due, or this node lost the leadership. Check again after a moment.
            Some(false) => tokio::task::yield_now().await,
            None => return Some(Instant::now() + Duration::from_millis(20)),
        }
    }
}

/// Whether more timers are due. `None` if there was no answer.
async fn release(node: &NodeInner, group: RaftGroupId, command: bytes::Bytes) -> Option<bool> {
    match node.submit(group, command, Instant::now() + ANSWER_WAIT_MAX).await {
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

impl NodeInner {
    /// See [`crate::node::Messages::recall`].
    pub(crate) async fn recall(&self, timer: Timer, deadline: Instant) -> Result<(), RequestError> {
        self.submit_done(timer.group, command::encode_recall(&timer), deadline).await
    }
}
