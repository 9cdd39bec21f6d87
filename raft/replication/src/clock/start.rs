//! The clock at a start. It continues from what the node remembers, and treats the wall clock as a running node would.

use std::time::Instant;

use super::{Jumps, LogClock, SKEW_MAX_MS, SLEEP_MAX_MS, ahead_ms};
use crate::limits::CLOCK_SAVED_EVERY;
use crate::platform;

/// What a node remembers of its clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// Its time, in milliseconds since 1970.
    pub log_ms: u64,
    /// The jumps that were in doubt, and those that a step back can bring into doubt again.
    pub jumps: Jumps,
    /// Whether it was still taking the jumps from its peers. Then `jumps` may lack one that its replicas already have.
    pub is_new: bool,
}

/// The time that a clock starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Started {
    /// That of the wall clock.
    AtWall,
    /// That of the wall clock, which is this many milliseconds later than the last known time.
    AfterJump(u64),
    /// That of the wall clock, which has taken back a jump.
    Returned,
    /// The last known time. The wall clock is ahead by this many milliseconds (negative: behind).
    Held(i64),
}

impl LogClock {
    /// See [`remembered`].
    pub(super) fn remembered(&self, now: Instant) -> Remembered {
        let log_ms = self.now_ms(now);
        Remembered { log_ms, jumps: self.jumps.kept_at(log_ms), is_new: self.new_at.is_some() }
    }

    /// `applied_ms`: the highest log time of the node's replicas; 0 for none.
    pub(super) fn resume(
        &mut self,
        (now, wall_ms): (Instant, u64),
        remembered: Option<Remembered>,
        applied_ms: u64,
    ) -> Started {
        let is_new = applied_ms == 0 || remembered.as_ref().is_some_and(|remembered| remembered.is_new);
        self.new_at = is_new.then_some(now);
        // The replicas know better if the memory is out of date, but not if their log time ran ahead.
        let known_ms = match remembered {
            Some(Remembered { log_ms, .. }) => {
                let unsaved_ms = 2 * CLOCK_SAVED_EVERY.as_millis() as u64;
                let is_credible = applied_ms <= wall_ms.max(log_ms.saturating_add(unsaved_ms));
                if is_credible { log_ms.max(applied_ms) } else { log_ms }
            }
            None if (1..wall_ms).contains(&applied_ms) => applied_ms,
            None => return Started::AtWall,
        };
        // A frame can have a step that the node did not save before it crashed.
        let jumps =
            remembered.as_ref().map(|it| it.jumps.after_step(it.log_ms, known_ms)).unwrap_or_default();
        if jumps.doubted_at(known_ms).skipped(wall_ms) {
            self.jumps = jumps.after_step(known_ms, wall_ms);
            self.returned_at = Some(now);
            return Started::Returned;
        }
        let off_ms = ahead_ms(wall_ms, known_ms);
        // Data without a memory can be of any age: a backup, or that of an older version.
        if remembered.is_some() && !(-(SKEW_MAX_MS as i64)..=SLEEP_MAX_MS as i64).contains(&off_ms) {
            *self = LogClock { jumps, new_at: self.new_at, is_held: true, ..LogClock::at(known_ms, now) };
            return Started::Held(off_ms);
        }
        self.jumps = jumps.after_step(known_ms, wall_ms);
        match self.jumps.all().last().filter(|jump| jump.from_ms == known_ms) {
            Some(jump) => Started::AfterJump(jump.length_ms()),
            None => Started::AtWall,
        }
    }
}

/// Continues the clock of an earlier process. Must be called before anything is stamped or deleted. `applied_ms` is the
/// highest log time of the node's replicas.
pub fn resume(remembered: Option<Remembered>, applied_ms: u64, has_peers: bool) -> Started {
    // A single node meets no peer, so it would stay new for ever.
    let remembered = remembered.map(|it| Remembered { is_new: it.is_new && has_peers, ..it });
    let process = platform::process_clock();
    let started = process.lock().resume((platform::monotonic(), platform::wall_ms()), remembered, applied_ms);
    if has_peers && started != Started::AtWall {
        process.compared.send_replace(false);
    }
    started
}

/// What the next process should know.
pub fn remembered() -> Remembered {
    platform::process_clock().lock().remembered(platform::monotonic())
}
