//! A long step of the clock into the future. Nobody saw that time pass: the machines were off, or slept, or their wall clocks
//! are wrong. Messages become due by it at once. But nothing is deleted because of it for a day, and if the wall clocks come
//! back meanwhile, so does the log time.
//!
//! Each jump has its own day, which no later jump extends. So no jump in doubt counts towards the age of a message, and repeated
//! jumps cannot stop retention.
//!
//! A later jump can end that day, but may be taken back. So a jump is forgotten only after a day that has really passed: see
//! `Jumps::kept_at`.

use super::SKEW_MAX_MS;
use crate::limits::{JUMP_DOUBTED_MS, JUMP_MIN_MS, JUMPS_MAX};

/// A step of the clock that may be wrong, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Jump {
    /// The last time before it.
    pub from_ms: u64,
    /// The first time after it.
    pub to_ms: u64,
}

impl Jump {
    /// Tells a peer that no jump is in doubt. [`Jumps::of`] leaves it out.
    pub(super) const NONE: Jump = Jump { from_ms: 0, to_ms: 0 };

    /// Its length.
    pub fn length_ms(self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms)
    }

    /// When the doubt ends.
    pub fn doubted_until_ms(self) -> u64 {
        self.to_ms.saturating_add(JUMP_DOUBTED_MS)
    }

    fn is_doubted_at(self, now_ms: u64) -> bool {
        now_ms < self.doubted_until_ms()
    }

    /// Whether a clock that shows this time contradicts the jump, and nothing before it.
    fn skipped(self, time_ms: u64) -> bool {
        self.from_ms <= time_ms.saturating_add(SKEW_MAX_MS)
            && time_ms < self.to_ms.saturating_sub(JUMP_MIN_MS / 2)
    }

    /// The time that is as far in the past as `time_ms` seems to be, if the jump does not count.
    fn discounted(self, time_ms: u64) -> u64 {
        if time_ms < self.to_ms { time_ms.saturating_sub(self.length_ms()) } else { time_ms }
    }
}

/// The jumps of a clock, oldest first. A clock also keeps some that are no longer in doubt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Jumps(Vec<Jump>);

impl Jumps {
    /// Those of these steps that are long enough to be doubted.
    pub fn of(steps: impl IntoIterator<Item = Jump>) -> Jumps {
        let long = steps.into_iter().filter(|step| step.length_ms() >= JUMP_MIN_MS);
        let mut all: Vec<Jump> = long.take(JUMPS_MAX).collect();
        all.sort_unstable_by_key(|jump| jump.from_ms);
        Jumps(all)
    }

    /// All of them, oldest first.
    pub fn all(&self) -> &[Jump] {
        &self.0
    }

    /// The longest one. Of equal ones, it is the newest.
    pub fn longest(&self) -> Option<Jump> {
        self.0.iter().copied().max_by_key(|jump| jump.length_ms())
    }

    /// The sum of their lengths.
    pub fn length_ms(&self) -> u64 {
        self.0.iter().map(|jump| jump.length_ms()).fold(0, u64::saturating_add)
    }

    /// Those that are still in doubt at this time.
    pub fn doubted_at(&self, now_ms: u64) -> Jumps {
        Jumps(self.0.iter().copied().filter(|jump| jump.is_doubted_at(now_ms)).collect())
    }

    /// Those that are in doubt at this time, or would be without the later ones. Only this function may end a jump for its age.
    pub(super) fn kept_at(&self, now_ms: u64) -> Jumps {
        let (mut kept, mut time_ms) = (Vec::new(), now_ms);
        for jump in self.0.iter().rev() {
            if jump.is_doubted_at(time_ms) {
                kept.push(*jump);
            }
            time_ms = time_ms.saturating_sub(jump.length_ms());
        }
        Jumps::of(kept)
    }

    /// The jumps to keep after the clock was set from `from_ms` to `to_ms`. A step back cuts off all that is later.
    pub(super) fn after_step(&self, from_ms: u64, to_ms: u64) -> Jumps {
        // The newest is first, so the limit drops the oldest. That one is no longer in doubt.
        let before = self.kept_at(from_ms).0.into_iter().rev();
        let before = before.map(|jump| Jump { to_ms: jump.to_ms.min(to_ms), ..jump });
        Jumps::of(std::iter::once(Jump { from_ms, to_ms }).chain(before))
    }

    /// Whether the log time may return to a clock that shows this time. Only the longest jump allows that: every shutdown is a
    /// jump, and a return to a wrong clock is harmful, while a needless doubt only delays retention.
    pub(super) fn skipped(&self, time_ms: u64) -> bool {
        self.longest().is_some_and(|jump| jump.skipped(time_ms))
    }

    /// The time that is as far in the past as `time_ms` seems to be, if no jump counts.
    pub(super) fn discounted(&self, time_ms: u64) -> u64 {
        // The newest is first: without it, the time may reach back into an older one.
        self.0.iter().rev().fold(time_ms, |time_ms, jump| jump.discounted(time_ms))
    }
}
