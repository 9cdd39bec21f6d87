//! The log time across starts, and its correction: see [`crate::clock`].
//!
//! `clock.json` in the data directory has the last time of the node's clock. It is only a guard: a node works without it, so
//! no failure to read or write it stops the node.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use machine::command::encode_set_back;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::request::RequestError;
use replication::limits::CLOCK_SAVED_EVERY;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::clock::{self, Jump, Remembered, SKEW_MAX_MS, Started};
use crate::node::NodeInner;
use crate::platform;

const FILE: &str = "clock.json";
const NEXT_FILE: &str = "clock.json.next";
const VERSION: u32 = 1;
/// How often a node whose clock has returned looks for Raft groups that it leads.
const RETURNED_LOOK_EVERY: Duration = Duration::from_millis(50);
/// Timeout of the command that sets a log time back. It is then proposed again, which is safe.
const SET_BACK_WAIT_MAX: Duration = Duration::from_secs(5);

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct ClockFile {
    version: u32,
    log_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jump_ms: Option<(u64, u64)>,
}

/// The clocks of a node, in milliseconds since 1970.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClockReport {
    /// The wall clock of its machine.
    pub wall_ms: u64,
    /// The time that it writes into the logs that it leads.
    pub clock_ms: u64,
    /// The length of a jump that retention does not count yet, and the time from which it does.
    pub doubted_ms: Option<(u64, u64)>,
    /// Its replicas: the Raft group, the last applied index, and the log time there.
    pub replicas: Vec<(RaftGroupId, u64, u64)>,
}

fn read(data: &Path) -> io::Result<Remembered> {
    let file: ClockFile = serde_json::from_slice(&fs::read(data.join(FILE))?)?;
    if file.version != VERSION {
        return Err(io::Error::other(format!("version {} is unknown to this build", file.version)));
    }
    Ok(Remembered { log_ms: file.log_ms, jump: file.jump_ms.map(|(from_ms, to_ms)| Jump { from_ms, to_ms }) })
}

/// Writes the present time durably, or leaves the old file unchanged.
fn write(data: &Path) -> io::Result<()> {
    // The clock is read under this lock, so a time from before a correction never replaces one from after it.
    static WRITING: Mutex<()> = Mutex::new(());
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    let Remembered { log_ms, jump } = clock::remembered();
    let contents =
        ClockFile { version: VERSION, log_ms, jump_ms: jump.map(|jump| (jump.from_ms, jump.to_ms)) };
    let next = data.join(NEXT_FILE);
    let mut file = File::create(&next)?;
    file.write_all(&serde_json::to_vec(&contents)?)?;
    file.sync_all()?;
    fs::rename(&next, data.join(FILE))?;
    File::open(data)?.sync_all()
}

impl NodeInner {
    /// Continues the clock of the last process. Must run before any task of the node.
    pub(crate) fn resume_clock(&self) {
        let remembered = read(&self.options.data).inspect_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = FILE, "cannot read the last time: the log time follows the wall clock");
            }
        });
        let applied_ms = self.groups.values().map(|group| group.replica().log_time_ms()).max();
        match clock::resume(remembered.ok(), applied_ms.unwrap_or(0), self.members.known().len() > 1) {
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
        if let Err(error) = write(&self.options.data) {
            tracing::warn!(%error, file = FILE, "cannot save the time");
        }
    }

    /// Returns the error of the disk, if there is one.
    async fn save_clock(&self) -> Option<io::Error> {
        let data = self.options.data.clone();
        platform::spawn_blocking(move || write(&data)).await.ok()?.err()
    }

    /// See [`crate::node::Cluster::clocks`].
    pub(crate) fn clock_report(&self) -> ClockReport {
        let replicas = self.groups.values().map(|group| {
            let replica = group.replica();
            (group.id, replica.applied().map_or(0, |applied| applied.index), replica.log_time_ms())
        });
        let replicas = replicas.collect();
        let Remembered { log_ms, jump } = clock::remembered();
        let doubted_ms = jump.map(|jump| (jump.length_ms(), jump.doubted_until_ms()));
        ClockReport { wall_ms: platform::wall_ms(), clock_ms: log_ms, doubted_ms, replicas }
    }

    /// See [`crate::node::Cluster::take_wall_clock`].
    pub(crate) async fn take_wall_clock(&self) -> Result<(), String> {
        let by_ms = clock::take_wall();
        tracing::warn!(by_ms, "an operator sets the log time to the wall clock");
        self.wake_all_polls();
        self.save_clock().await.map_or(Ok(()), |error| Err(format!("cannot write {FILE}: {error}")))
    }

    /// See [`crate::node::Cluster::set_log_time_back`].
    pub(crate) async fn set_back(&self, group: RaftGroupId, deadline: Instant) -> Result<(), RequestError> {
        self.needs(FeatureLevel::LIFE_CYCLE)?;
        self.submit_done(group, encode_set_back(), deadline).await
    }

    /// Sets back the Raft groups that this node leads, and that are ahead of its clock.
    async fn set_back_led_groups(&self) {
        // `meta` is first: a consumer group must not look younger than the messages that were sent after its creation.
        for group in self.groups.values().filter(|group| group.serves(self.id)).collect::<Vec<_>>() {
            let ahead_ms = group.replica().log_time_ms().saturating_sub(clock::now_ms());
            if ahead_ms > SKEW_MAX_MS && self.knows(FeatureLevel::LIFE_CYCLE) {
                match self.set_back(group.id, Instant::now() + SET_BACK_WAIT_MAX).await {
                    Ok(()) => tracing::warn!(group = %group.id, by_ms = ahead_ms, "log time set back"),
                    Err(error) => {
                        tracing::warn!(group = %group.id, %error, "cannot set the log time back yet")
                    }
                }
            }
        }
    }
}

/// Saves the time now and then, after each step of the clock, and when the node stops.
pub(crate) async fn keep_saving(node: Arc<NodeInner>) {
    let mut ticks = node.ticks(clock::LEAD_EVERY);
    let (mut saved_ms, mut has_failed) = (clock::now_ms(), false);
    loop {
        let runs = ticks.next().await;
        let now_ms = clock::now_ms();
        let is_fresh = (saved_ms..saved_ms + CLOCK_SAVED_EVERY.as_millis() as u64).contains(&now_ms);
        if runs && is_fresh {
            continue;
        }
        saved_ms = now_ms;
        let error = node.save_clock().await;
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
pub(crate) async fn keep_returning(node: Arc<NodeInner>) {
    loop {
        let work = async {
            let has_returned = clock::has_returned();
            if has_returned {
                node.set_back_led_groups().await;
            }
            let every = if has_returned { RETURNED_LOOK_EVERY } else { clock::LEAD_EVERY };
            tokio::time::sleep_until(node.rhythm.next(every)).await;
        };
        if node.unless_stopped(work).await.is_none() {
            return;
        }
    }
}
