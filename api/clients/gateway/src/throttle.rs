//! Keeps a warning that each client can cause from flooding the log.

use std::sync::{Mutex, PoisonError};

use tokio::time::Instant;

use crate::limits;

/// When the log last had one kind of warning.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// Whether the warning may be logged now. If so, the next one must wait.
    pub fn admits(&self) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = last.is_none_or(|at| at.elapsed() >= limits::WARN_EVERY);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }

    /// Whether the warning was ever logged.
    #[cfg(test)]
    pub fn has_admitted(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }
}
