//! The clock of this node: its file, and its correction by an operator. See [`crate::clock`].
//!
//! `clock.json` in the data directory has the last time of the node's clock. It is only a guard: a node works without it, so
//! no failure to read or write it stops the node.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use futures::future::BoxFuture;
use machine::command::encode_set_back;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::clock::{self, Jump, Jumps, Remembered};
use crate::membership::Membership;
use crate::platform;
use crate::routing::Reply;
use crate::whole_file;

pub(crate) const FILE: &str = "clock.json";
const NEXT_FILE: &str = "clock.json.next";
const VERSION: u32 = 1;

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct ClockFile {
    version: u32,
    log_ms: u64,
    /// The longest jump in doubt. Older versions read only this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jump_ms: Option<(u64, u64)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    other_jumps_ms: Vec<(u64, u64)>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_new: bool,
}

/// The clocks of a node, in milliseconds since 1970.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClockReport {
    /// The wall clock of its machine.
    pub wall_ms: u64,
    /// The time that it writes into the logs that it leads.
    pub clock_ms: u64,
    /// The total length of the jumps that retention does not count yet, and the time from which it counts all of them.
    pub doubted_ms: Option<(u64, u64)>,
    /// Its replicas: the Raft group, the last applied index, and the log time there.
    pub replicas: Vec<(RaftGroupId, u64, u64)>,
    /// For each replica of a broker group: how far back in log time it knows message ids.
    #[serde(default)]
    pub dedup: Vec<(RaftGroupId, machine::DedupWindows)>,
}

pub(crate) fn read(data: &Path) -> io::Result<Remembered> {
    let file: ClockFile = serde_json::from_slice(&fs::read(data.join(FILE))?)?;
    if file.version != VERSION {
        return Err(io::Error::other(format!("version {} is unknown to this build", file.version)));
    }
    let steps = file.jump_ms.into_iter().chain(file.other_jumps_ms);
    let jumps = Jumps::of(steps.map(|(from_ms, to_ms)| Jump { from_ms, to_ms }));
    Ok(Remembered { log_ms: file.log_ms, jumps, is_new: file.is_new })
}

/// Writes the present time durably, or leaves the old file unchanged.
pub(crate) fn write(data: &Path) -> io::Result<()> {
    // The clock is read under this lock, so a time from before a correction never replaces one from after it.
    static WRITING: Mutex<()> = Mutex::new(());
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    let Remembered { log_ms, jumps, is_new } = clock::remembered();
    let jump_ms = jumps.doubted_at(log_ms).longest().map(|jump| (jump.from_ms, jump.to_ms));
    let all_ms = jumps.all().iter().map(|jump| (jump.from_ms, jump.to_ms));
    let other_jumps_ms = all_ms.filter(|times_ms| Some(*times_ms) != jump_ms).collect();
    let contents = ClockFile { version: VERSION, log_ms, jump_ms, other_jumps_ms, is_new };
    whole_file::replace(data, (FILE, NEXT_FILE), |_| Ok(serde_json::to_vec(&contents)?))
}

/// Calls [`write()`] on a thread that may block. Returns the error of the disk, if there is one.
pub(crate) async fn save(data: PathBuf) -> Option<io::Error> {
    platform::spawn_blocking(move || write(&data)).await.ok()?.err()
}

impl Membership {
    /// The clocks of this node, and the log times of its replicas.
    pub fn clocks(&self) -> ClockReport {
        let replicas = self.router.groups.values().map(|group| {
            let replica = group.replica();
            (group.id, replica.applied().map_or(0, |applied| applied.index), replica.log_time_ms())
        });
        let replicas = replicas.collect();
        let brokers = self.router.groups.values().filter(|group| group.id != RaftGroupId::META);
        let dedup = brokers.map(|group| (group.id, group.replica().broker().sizes().dedup)).collect();
        let Remembered { log_ms, jumps, .. } = clock::remembered();
        let jumps = jumps.doubted_at(log_ms);
        let doubted_ms = jumps.all().last().map(|newest| (jumps.length_ms(), newest.doubted_until_ms()));
        ClockReport { wall_ms: platform::wall_ms(), clock_ms: log_ms, doubted_ms, replicas, dedup }
    }

    /// Sets the clock of this node to its wall clock. All other nodes must do the same within seconds, or it follows them again.
    ///
    /// # Errors
    /// The clock is set, but the node cannot save that for its next start.
    #[inline(never)]
    pub fn take_wall_clock(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let by_ms = clock::take_wall();
            tracing::warn!(target: "raft::duties::log_time", by_ms, "an operator sets the log time to the wall clock");
            self.router.wake_all_polls();
            let error = save(self.setup.data.clone()).await;
            error.map_or(Ok(()), |error| Err(format!("cannot write {FILE}: {error}")))
        })
    }

    /// Sets the log time of a Raft group back to the clock of its leader, if it is ahead of that.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] below [`FeatureLevel::LIFE_CYCLE`].
    #[inline(never)]
    pub fn set_log_time_back(&self, group: RaftGroupId, deadline: Instant) -> Reply<'_, ()> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::LIFE_CYCLE)?;
            self.router.submit_done(group, encode_set_back(), deadline).await
        })
    }
}
