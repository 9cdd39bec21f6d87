//! The signals that end a receive. After the first signal it still acknowledges or releases its messages, but not after the second.

use std::time::{Duration, Instant};

use terminal::signals::{HANGUP, Signals};
use tokio::sync::SetOnce;

use crate::limits::SIGNAL_COPY_WITHIN;

/// Whether the first signal has come.
pub struct Interrupt(SetOnce<()>);

impl Interrupt {
    pub fn new() -> Interrupt {
        Interrupt(SetOnce::new())
    }

    pub fn has_come(&self) -> bool {
        self.0.initialized()
    }

    /// Notes the first signal, and returns the name of the second one.
    pub async fn listen(&self, signals: &mut Signals) -> &'static str {
        let first = signals.next().await;
        // Only a second call would fail, and it would change nothing.
        let _ = self.0.set(());
        second_signal(signals, first).await
    }

    /// Awaits `work`, but after the first signal only for `grace`.
    pub async fn allow<T>(&self, grace: Duration, work: impl Future<Output = T>) -> Option<T> {
        let over = async {
            self.0.wait().await;
            tokio::time::sleep(grace).await;
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = over => None,
        }
    }
}

/// Returns the name of the next signal that is no copy of `first`, which has just come.
pub async fn second_signal(signals: &mut Signals, first: &str) -> &'static str {
    let began = Instant::now();
    loop {
        let next = signals.next().await;
        // The end of a login session sends SIGTERM and SIGHUP together.
        let is_alike = next == first || first == HANGUP;
        if !is_alike || began.elapsed() > SIGNAL_COPY_WITHIN {
            return next;
        }
    }
}
