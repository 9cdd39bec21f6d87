//! Ends a receive after a signal, even if a write to its output is blocked.

use std::time::Duration;

use terminal::exit::Failure;
use terminal::signals::Signals;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use super::interrupt::second_signal;
use crate::limits::END_AFTER_GRACE_WITHIN;

/// Takes over the signals, and bounds the life of the process after one. Every mode of `receive` must get its signals here.
/// The watchdog has its own thread and runtime, and prints nothing: a blocked output can stop every other thread.
pub fn listen(grace: Duration) -> Result<Signals, Failure> {
    let signals = Signals::listen_with_hangup()?;
    std::thread::spawn(move || {
        let Ok(runtime) = Builder::new_current_thread().enable_all().build() else { return };
        runtime.block_on(watch(grace));
    });
    Ok(signals)
}

async fn watch(grace: Duration) {
    let Ok(mut signals) = Signals::listen_with_hangup() else { return };
    let first = signals.next().await;
    let _ = timeout(grace, second_signal(&mut signals, first)).await;
    sleep(END_AFTER_GRACE_WITHIN).await;
    std::process::exit(1);
}
