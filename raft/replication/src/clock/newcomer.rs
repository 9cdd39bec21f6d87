//! A node that starts without data has seen no jump, but may soon lead. So it takes the jumps in doubt from its peers.
//!
//! It takes those of the peer whose jumps are shortest in total, and none if a peer has seen the time pass. Older nodes take nothing.
//! So the jump of a single node that was off, or had a wrong clock, does not stop the retention of the others.

use std::time::Instant;

use super::{Jump, LogClock, Reading, SKEW_MAX_MS};
use crate::limits::JUMP_LEARNED_FOR;
use crate::platform;

impl LogClock {
    /// Takes the jumps of the peers, if this node is new. A peer with another time does not count: one of the two clocks is wrong.
    pub(super) fn learn_jump(&mut self, now: Instant, readings: &[Reading]) {
        let Some(new_at) = self.new_at else { return };
        let log_ms = self.now_ms(now);
        let agreeing: Vec<&Reading> =
            readings.iter().filter(|reading| reading.shown(now).0.abs_diff(log_ms) <= SKEW_MAX_MS).collect();
        let shortest = agreeing
            .iter()
            .filter_map(|reading| reading.jumps.as_ref())
            .min_by_key(|jumps| jumps.length_ms());
        if let Some(jumps) = shortest {
            self.jumps = jumps.doubted_at(log_ms);
        }
        if agreeing.is_empty() {
            self.new_at = Some(now);
        } else if now.saturating_duration_since(new_at) >= JUMP_LEARNED_FOR {
            self.new_at = None;
        }
    }

    /// Sets the clock to the time of the peers. If a new node was behind, that says nothing about the age of the cluster's data.
    pub(super) fn correct(&mut self, now: Instant, by_ms: i64, readings: &[Reading]) {
        let before = self.jumps.clone();
        self.step(now, by_ms);
        if self.new_at.is_some() && by_ms > 0 {
            self.jumps = before;
        }
        self.learn_jump(now, readings);
    }

    /// See [`reported_jumps`].
    pub(super) fn reported_jumps(&self, now: Instant) -> Vec<Jump> {
        let mut jumps = self.doubted(now).all().to_vec();
        if jumps.is_empty() && self.new_at.is_none() {
            jumps.push(Jump::NONE);
        }
        jumps
    }
}

/// Takes the jumps of the peers, if this node is new.
pub(crate) fn learn_jump(readings: &[Reading]) {
    platform::process_clock().lock().learn_jump(platform::monotonic(), readings);
}

/// Ends the learning of a node that is its whole cluster: the cluster's data is as old as this node's clock says.
pub fn stop_learning() {
    platform::process_clock().lock().new_at = None;
}

/// The jumps in doubt, for the peers. If there is none, the list has only `Jump::NONE`. Empty: this node is too new to tell.
pub fn reported_jumps() -> Vec<Jump> {
    platform::process_clock().lock().reported_jumps(platform::monotonic())
}
