//! The log time across starts, and its correction: see [`crate::clock`].
//!
//! `clock.json` in the data directory has the last time of the node's clock. It is only a guard: a node works without it, so
//! no failure to read or write it stops the node.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use replication::limits::CLOCK_SAVED_EVERY;
use serde::{Deserialize, Serialize};

use crate::clock::{self, Jump, Remembered, Started};
use crate::node::NodeInner;
use crate::platform;

const FILE: &str = "clock.json";
const NEXT_FILE: &str = "clock.json.next";
const VERSION: u32 = 1;

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct ClockFile {
    version: u32,
    log_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jump_ms: Option<(u64, u64)>,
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
