//! The messages that a receive does not acknowledge. It extends their leases, and releases them at its end.

use std::sync::Arc;
use std::time::Duration;

use client::access::{Broker, ClientError};
use client::consumer::Consumer;
use client::router::Router;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::v2;
use terminal::output::note;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::limits::{
    EXTEND_AFTER_PART_OF_LEASE, EXTENSIONS_AT_ONCE, INTERRUPTED_CALL_WAIT, PAUSE_AFTER_FAILURE,
    RELEASES_AT_ONCE,
};

/// The leases of one receive.
pub(super) struct Held {
    router: Arc<Router>,
    lease: Duration,
    leased: Vec<Arc<Leased>>,
    /// The extensions have their own tasks, because a slow reader of standard error blocks the task of the command.
    keepers: JoinSet<()>,
    turns: Arc<Semaphore>,
}

impl Held {
    pub(super) fn new(router: Arc<Router>, lease: Duration) -> Held {
        let turns = Arc::new(Semaphore::new(EXTENSIONS_AT_ONCE));
        Held { router, lease, leased: Vec::new(), keepers: JoinSet::new(), turns }
    }

    /// Notes messages for their release. Unless their delivery `counts` as an attempt, their leases are extended until then.
    pub(super) fn add(&mut self, consumer: &Arc<Consumer>, messages: &[v2::Message], counts: bool) {
        for message in messages {
            let message =
                v2::Message { system_properties: message.system_properties.clone(), ..Default::default() };
            let leased = Arc::new(Leased {
                router: self.router.clone(),
                consumer: consumer.clone(),
                lease: self.lease,
                counts,
                receipt: Mutex::new(Receipt { message, is_extending: false }),
            });
            if !counts {
                self.keepers.spawn(leased.clone().keep(self.turns.clone()));
            }
            self.leased.push(leased);
        }
    }

    /// Ends all leases, and warns of those that it cannot end.
    pub(super) async fn release(&mut self) {
        self.keepers.shutdown().await;
        give_back(self.leased.iter().map(|leased| leased.release())).await;
    }
}

/// A message that is not acknowledged.
struct Leased {
    router: Arc<Router>,
    consumer: Arc<Consumer>,
    lease: Duration,
    /// Whether its delivery counts as an attempt.
    counts: bool,
    receipt: Mutex<Receipt>,
}

struct Receipt {
    /// It has the last known receipt, and no body.
    message: v2::Message,
    /// An extension has no answer. Only its repeat can tell which receipt is valid.
    is_extending: bool,
}

impl Leased {
    /// Extends the lease for as long as the broker accepts its receipt.
    async fn keep(self: Arc<Self>, turns: Arc<Semaphore>) {
        let period = self.lease / EXTEND_AFTER_PART_OF_LEASE;
        let mut pause = period;
        loop {
            sleep(pause).await;
            let _turn = turns.acquire().await;
            let mut receipt = self.receipt.lock().await;
            // The future of a call is large, and each waiting task would contain it.
            let extended = Box::pin(self.extend(&mut receipt)).await;
            pause = match extended {
                Err(error) if has_ended(&error) => return,
                Err(error) if error.is_passing() => {
                    // A pause within the turn bounds the calls of all leases during an outage.
                    sleep(PAUSE_AFTER_FAILURE).await;
                    Duration::ZERO
                }
                Ok(()) | Err(_) => period,
            };
        }
    }

    async fn extend(&self, receipt: &mut Receipt) -> Result<(), ClientError> {
        receipt.is_extending = true;
        let message = &receipt.message;
        let extend =
            |broker: Arc<Broker>| async move { self.consumer.at(&broker).extend(message, self.lease).await };
        let handle = at_any_node(&self.router, extend).await?;
        receipt.message.system_properties.get_or_insert_default().receipt_handle = Some(handle);
        receipt.is_extending = false;
        Ok(())
    }

    /// Ends the lease. If its broker is gone, another one does it.
    async fn release(&self) -> Result<(), ClientError> {
        let mut receipt = self.receipt.lock().await;
        if receipt.is_extending {
            self.extend(&mut receipt).await?;
        }
        let message = &receipt.message;
        let put_back = |broker: Arc<Broker>| async move {
            self.consumer.at(&broker).put_back(message, self.counts).await
        };
        at_any_node(&self.router, put_back).await
    }
}

/// Whether a call was refused because its lease is over.
fn has_ended(error: &ClientError) -> bool {
    error.code() == Some(v2::Code::InvalidReceiptHandle)
}

/// Makes a call, and repeats it at the other nodes while it gets no connection.
pub(super) async fn at_any_node<T, F>(
    router: &Arc<Router>,
    call: impl Fn(Arc<Broker>) -> F + Copy,
) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let mut result = router.attempt(call).await;
    for _ in router.names() {
        if !result.as_ref().is_err_and(ClientError::is_connection) {
            break;
        }
        result = router.attempt(call).await;
    }
    result
}

/// Ends the leases of messages, so that they are delivered again at once. The calls run concurrently, to finish before the leases
/// expire. Their order does not matter: a broker delivers no message before the earlier ones of its message group.
async fn give_back(
    mut waiting: impl ExactSizeIterator<Item = impl Future<Output = Result<(), ClientError>>>,
) {
    let mut calls = FuturesUnordered::new();
    let (mut left, mut why) = (waiting.len(), "no broker has answered in time".to_owned());
    let mut ended = 0_usize;
    // Only the end of a lease moves the deadline: `--no-ack` can hold any number of messages, and one SIGTERM must end the command.
    let mut deadline = Instant::now() + INTERRUPTED_CALL_WAIT;
    loop {
        for next in waiting.by_ref().take(RELEASES_AT_ONCE - calls.len()) {
            calls.push(next);
        }
        match tokio::time::timeout_at(deadline, calls.next()).await {
            Ok(Some(Err(error))) if !has_ended(&error) => why = error.to_string(),
            Ok(Some(released)) => {
                left -= 1;
                ended += usize::from(released.is_err());
                deadline = Instant::now() + INTERRUPTED_CALL_WAIT;
            }
            Ok(None) | Err(_) => break,
        }
    }
    if ended > 0 {
        note(&format!(
            "warning: {ended} of the leases ended before their release, and may have used an attempt"
        ));
    }
    match left {
        0 => {}
        1 => {
            note(&format!("warning: an unacknowledged message stays leased, and is redelivered later: {why}"))
        }
        _ => note(&format!(
            "warning: {left} unacknowledged messages stay leased, and are redelivered later: {why}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn a_slow_release_does_not_delay_the_others() {
        // No call ends before the allowed number of calls has begun.
        let (barrier, released) = (&Barrier::new(RELEASES_AT_ONCE), &Cell::new(0_usize));
        let release = move |_: usize| async move {
            barrier.wait().await;
            released.set(released.get() + 1);
            Ok::<(), ClientError>(())
        };
        give_back((0..2 * RELEASES_AT_ONCE).map(release)).await;
        assert_eq!(released.get(), 2 * RELEASES_AT_ONCE);
    }
}
