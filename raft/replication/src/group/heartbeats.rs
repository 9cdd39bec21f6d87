//! Lets a healthy Raft group rest between its heartbeats.
//!
//! openraft's timer wakes every replica five times for each heartbeat, which is most of the work of an idle node. So the timer
//! runs only while something is wrong. While a quorum answers, the leader's node asks for each heartbeat, and less often.

use std::time::Duration;

use futures::future::BoxFuture;
use openraft::Instant;
use openraft::async_runtime::WatchReceiver;

use crate::group::Group;

impl Group {
    /// Must be called at the interval `every`: see [`super::GroupTuning::resting_heartbeat`]. A leader sends a heartbeat.
    #[inline(never)]
    pub fn beat(&self, every: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // Only a leader has this time.
            let answered = self.raft.metrics().borrow_watched().last_quorum_acked.map(|at| at.elapsed());
            let heard = self.contact.last().filter(|heard| self.followed() == Some(heard.leader));
            let silence = answered.or(heard.map(|heard| heard.at.elapsed()));
            // After one missed heartbeat the timer runs, long before the election timeout.
            let rests = silence.is_some_and(|silence| silence < every * 3 / 2);
            self.raft.runtime_config().tick(!rests);
            if rests && answered.is_some() {
                // It fails only if the Raft group has stopped.
                let _ = self.raft.trigger().heartbeat().await;
            }
        })
    }
}
