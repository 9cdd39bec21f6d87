//! Logs a condition that lasts: when it starts, now and then while it lasts, and when it ends.

use tokio::time::Instant;

use crate::limits::SAID_AGAIN_AFTER;

/// The time of the last log line. `None` while the condition does not hold.
#[derive(Debug, Default)]
pub(crate) struct ConditionLog {
    said: Option<Instant>,
}

impl ConditionLog {
    /// The condition holds. Returns whether to log it.
    pub(crate) fn holds(&mut self, now: Instant) -> bool {
        let due = self.said.is_none_or(|said| now >= said + SAID_AGAIN_AFTER);
        if due {
            self.said = Some(now);
        }
        due
    }

    /// The condition does not hold. Returns whether it did, so that its end is logged.
    pub(crate) fn is_over(&mut self) -> bool {
        self.said.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_state_is_said_at_its_beginning_now_and_then_and_at_its_end() {
        let start = Instant::now();
        let mut state = ConditionLog::default();
        assert!(!state.is_over(), "it ended before it started");
        let said = (0..1_500).filter(|second| state.holds(start + Duration::from_secs(*second)));
        assert_eq!(said.collect::<Vec<_>>(), [0, 600, 1_200]);
        assert!(state.is_over() && !state.is_over());
        assert!(state.holds(start), "its second start was not logged");
    }
}
