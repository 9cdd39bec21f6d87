//! A node that starts without data has seen no jump, but may soon lead. So it takes the jump in doubt from its peers.
//!
//! It takes the shortest one, and none if a peer has seen the time pass. Older nodes take nothing. So the jump of a single
//! node that was off, or had a wrong clock, does not stop the retention of the others.

use std::time::Instant;

use super::{Jump, LogClock, Reading, SKEW_MAX_MS};
use crate::limits::JUMP_LEARNED_FOR;
use crate::platform;

impl LogClock {
    /// Takes the jump of the peers, if this node is new. A peer with another time does not count: one of the two clocks is wrong.
    pub(super) fn learn_jump(&mut self, now: Instant, readings: &[Reading]) {
        let Some(new_at) = self.new_at else { return };
        let log_ms = self.now_ms(now);
        let agreeing: Vec<&Reading> =
            readings.iter().filter(|reading| reading.shown(now).0.abs_diff(log_ms) <= SKEW_MAX_MS).collect();
        let shortest = agreeing.iter().filter_map(|reading| reading.jump).min_by_key(|jump| jump.length_ms());
        if let Some(jump) = shortest {
            self.jump = jump.is_doubted_at(log_ms).then_some(jump);
        }
        if agreeing.is_empty() {
            self.new_at = Some(now);
        } else if now.saturating_duration_since(new_at) >= JUMP_LEARNED_FOR {
            self.new_at = None;
        }
    }

    /// Sets the clock to the time of the peers. If a new node was behind, that says nothing about the age of the cluster's data.
    pub(super) fn correct(&mut self, now: Instant, by_ms: i64, readings: &[Reading]) {
        let before = self.jump;
        self.step(now, by_ms);
        if self.new_at.is_some() && by_ms > 0 {
            self.jump = before;
        }
        self.learn_jump(now, readings);
    }

    /// See [`reported_jump`].
    pub(super) fn reported_jump(&self, now: Instant) -> Option<Jump> {
        self.doubted(now).or(self.new_at.is_none().then_some(Jump::NONE))
    }
}

/// Takes the jump of the peers, if this node is new.
pub(crate) fn learn_jump(readings: &[Reading]) {
    platform::process_clock().lock().learn_jump(platform::monotonic(), readings);
}

/// The jump in doubt, for the peers. It has the length 0 if there is none. `None`: this node is too new to tell.
pub fn reported_jump() -> Option<Jump> {
    platform::process_clock().lock().reported_jump(platform::monotonic())
}
