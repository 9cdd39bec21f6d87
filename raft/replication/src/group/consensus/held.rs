//! Appends without entries, which wait for the next one.
//!
//! After a commit openraft sends the followers an append without entries, if there are no new ones, so that they learn of the
//! commit. At a low rate that is every second append, and it costs as much as one with entries. But the next append tells them
//! too. So the leader holds such an append back for a moment, and drops it if another one comes.

use std::future::pending;
use std::pin::Pin;

use tokio::time::{Instant, Sleep, sleep_until};

use crate::limits::COMMIT_HELD_MAX;

/// The append that is held back, if there is one.
pub(crate) struct Held<T> {
    append: Option<(T, Instant)>,
    /// Set once for all appends of the next moment: each new timer can wake a thread.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<T> Default for Held<T> {
    fn default() -> Held<T> {
        Held { append: None, timer: None }
    }
}

impl<T> Held<T> {
    /// Holds an append back. It replaces the one before it, and is due as early.
    pub(crate) fn hold(&mut self, append: T) {
        let until =
            self.append.as_ref().map_or_else(|| Instant::now() + COMMIT_HELD_MAX, |(_, until)| *until);
        self.append = Some((append, until));
        if self.timer.is_none() {
            self.timer = Some(Box::pin(sleep_until(until)));
        }
    }

    /// Takes the append out, to send or drop it.
    pub(crate) fn take(&mut self) -> Option<T> {
        self.append.take().map(|(append, _)| append)
    }

    /// Resolves when the append must be sent.
    pub(crate) async fn due(&mut self) {
        while let Some(timer) = &mut self.timer {
            timer.await;
            self.timer = None;
            match &self.append {
                Some((_, until)) if *until > Instant::now() => {
                    self.timer = Some(Box::pin(sleep_until(*until)));
                }
                Some(_) => return,
                None => {}
            }
        }
        pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_held_append_is_due_in_time_however_often_it_is_replaced() {
        let (mut held, begun) = (Held::default(), Instant::now());
        let mut newest = 0_u64;
        held.hold(newest);
        loop {
            // Before the wait, because after a pause of this thread the first wait is also the last.
            newest += 1;
            held.hold(newest);
            tokio::select! {
                biased;
                () = held.due() => break,
                () = tokio::task::yield_now() => {}
            }
        }
        assert!(begun.elapsed() >= COMMIT_HELD_MAX);
        assert_eq!(held.take(), Some(newest), "the newest one is sent");
    }

    #[tokio::test]
    async fn nothing_is_due_after_the_append_was_taken() {
        let mut held = Held::default();
        held.hold(1);
        assert_eq!(held.take(), Some(1));
        let waited = tokio::time::timeout(2 * COMMIT_HELD_MAX, held.due()).await;
        assert!(waited.is_err());

        held.hold(2);
        held.due().await;
        assert_eq!(held.take(), Some(2));
    }
}
