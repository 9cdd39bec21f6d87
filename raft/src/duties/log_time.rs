//! The log time across starts, and its correction: see [`crate::clock`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use machine::features::FeatureLevel;
use replication::limits::CLOCK_SAVED_EVERY;
use tokio::time::Instant;

use crate::clock::{self, Jumps, Remembered, SKEW_MAX_MS, Started};
use crate::duties::Duties;
use crate::membership::clock_file::{FILE, read, save, write};

/// How often a node whose clock has returned looks for Raft groups that it leads.
const RETURNED_LOOK_EVERY: Duration = Duration::from_millis(50);
/// Timeout of the command that sets a log time back. It is then proposed again, which is safe.
const SET_BACK_WAIT_MAX: Duration = Duration::from_secs(5);

impl Duties {
    /// Continues the clock of the last process. Must run before any task of the node.
    pub(crate) fn resume_clock(&self) {
        let remembered = read(&self.data).inspect_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = FILE, "cannot read the last time: the log time follows the wall clock");
            }
        });
        let applied_ms = self.router.groups.values().map(|group| group.replica().log_time_ms()).max();
        match clock::resume(remembered.ok(), applied_ms.unwrap_or(0), self.router.nodes().len() > 1) {
            Started::AtWall => {}
            Started::AfterJump(by_ms) => tracing::info!(
                by_ms,
                "much time has passed since this node ran, or its clock is wrong; retention counts that time after a day"
            ),
            Started::Returned => {
                tracing::warn!("the wall clock was ahead, and is back; the log time follows")
            }
            Started::Held(ahead_ms) => tracing::warn!(
                ahead_ms,
                "the wall clock is far from the time at which this node last ran; the log time continues from there. Set \
                 the clock right. If it is right, and no other node knows the time: `ledgermq cluster log-time --set`"
            ),
        }
        // Before the first frame: a jump that is in a log must be remembered.
        if let Err(error) = write(&self.data) {
            tracing::warn!(%error, file = FILE, "cannot save the time");
        }
    }

    /// Sets back the Raft groups that this node leads, and that are ahead of its clock.
    async fn set_back_led_groups(&self) {
        // `meta` is first: a consumer group must not look younger than the messages that were sent after its creation.
        for group in
            self.router.groups.values().filter(|group| group.serves(self.router.id)).collect::<Vec<_>>()
        {
            let ahead_ms = group.replica().log_time_ms().saturating_sub(clock::now_ms());
            if ahead_ms > SKEW_MAX_MS && self.router.knows(FeatureLevel::LIFE_CYCLE) {
                match self.membership.set_log_time_back(group.id, Instant::now() + SET_BACK_WAIT_MAX).await {
                    Ok(()) => tracing::warn!(group = %group.id, by_ms = ahead_ms, "log time set back"),
                    Err(error) => {
                        tracing::warn!(group = %group.id, %error, "cannot set the log time back yet")
                    }
                }
            }
        }
    }
}

/// Saves the time now and then, after each step of the clock or change of its jumps, and when the node stops.
pub(crate) async fn keep_saving(duties: Arc<Duties>) {
    let mut ticks = duties.router.ticks(clock::LEAD_EVERY);
    // A jump may have been learned, or the learning may have ended, since the start wrote the file.
    let mut saved = Remembered { jumps: Jumps::default(), is_new: true, ..clock::remembered() };
    let mut has_failed = false;
    loop {
        let runs = ticks.next().await;
        let present = clock::remembered();
        let fresh_ms = saved.log_ms..saved.log_ms + CLOCK_SAVED_EVERY.as_millis() as u64;
        let is_same = present.jumps == saved.jumps && present.is_new == saved.is_new;
        if runs && fresh_ms.contains(&present.log_ms) && is_same {
            continue;
        }
        saved = present;
        let error = save(duties.data.clone()).await;
        if let Some(error) = error.as_ref().filter(|_| !has_failed) {
            tracing::warn!(%error, file = FILE, "cannot save the time");
        }
        has_failed = error.is_some();
        if !runs {
            return;
        }
    }
}

/// Takes a jump out of the logs after the clock has taken it back.
pub(crate) async fn keep_returning(duties: Arc<Duties>) {
    loop {
        let work = async {
            let has_returned = clock::has_returned();
            if has_returned {
                duties.set_back_led_groups().await;
            }
            let every = if has_returned { RETURNED_LOOK_EVERY } else { clock::LEAD_EVERY };
            tokio::time::sleep_until(duties.router.rhythm.next(every)).await;
        };
        if duties.router.unless_stopped(work).await.is_none() {
            return;
        }
    }
}
