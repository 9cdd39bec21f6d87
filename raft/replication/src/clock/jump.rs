//! A long step of the clock into the future. Nobody saw that time pass: the machines were off, or slept, or their wall clocks
//! are wrong. Messages become due by it at once. But nothing is deleted because of it for a day, and if the wall clocks come
//! back meanwhile, so does the log time.

use super::SKEW_MAX_MS;
use crate::limits::{JUMP_DOUBTED_MS, JUMP_MIN_MS};

/// A step of the clock that may be wrong, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Jump {
    /// The last time before it.
    pub from_ms: u64,
    /// The first time after it.
    pub to_ms: u64,
}

impl Jump {
    /// Tells a peer that no jump is in doubt. It is shorter than every jump, and its doubt has long ended.
    pub(super) const NONE: Jump = Jump { from_ms: 0, to_ms: 0 };

    /// The jump that is in doubt after the clock was set from `from_ms` to `to_ms`. Of two, it is the longer one.
    pub(super) fn after_step(before: Option<Jump>, from_ms: u64, to_ms: u64) -> Option<Jump> {
        let before = before.filter(|jump| jump.is_doubted_at(from_ms.max(to_ms)));
        let before = before.map(|jump| Jump { to_ms: jump.to_ms.min(to_ms), ..jump });
        let all = before.into_iter().chain([Jump { from_ms, to_ms }]);
        all.filter(|jump| jump.length_ms() >= JUMP_MIN_MS).max_by_key(|jump| jump.length_ms())
    }

    /// Its length.
    pub fn length_ms(self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms)
    }

    /// When the doubt ends.
    pub fn doubted_until_ms(self) -> u64 {
        self.to_ms.saturating_add(JUMP_DOUBTED_MS)
    }

    pub(super) fn is_doubted_at(self, now_ms: u64) -> bool {
        now_ms < self.doubted_until_ms()
    }

    /// Whether a clock that shows this time contradicts the jump, and nothing before it.
    pub(super) fn skipped(self, time_ms: u64) -> bool {
        self.from_ms <= time_ms.saturating_add(SKEW_MAX_MS)
            && time_ms < self.to_ms.saturating_sub(JUMP_MIN_MS / 2)
    }

    /// The time that is as far in the past as `time_ms` seems to be, if the jump does not count.
    pub(super) fn discounted(self, time_ms: u64) -> u64 {
        if time_ms < self.to_ms { time_ms.saturating_sub(self.length_ms()) } else { time_ms }
    }
}
