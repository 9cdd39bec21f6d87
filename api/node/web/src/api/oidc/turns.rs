//! Divides the calls to the provider among clients. Anyone can cause such calls, and must not hold up the sign-in of others.
//!
//! A sign-in waits in three queues, each with more places: of its client, of its connection's address, and of the node. The
//! first two differ only behind a proxy.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use axum::http::HeaderMap;
use broker::connections::Peer;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use web_port::browser;

use crate::limits::{
    PROVIDER_CALLS_MAX, PROVIDER_CALLS_PER_ADDRESS_MAX, PROVIDER_CALLS_PER_CLIENT_MAX,
    SIGN_INS_PER_CLIENT_MAX,
};

/// The sender of a sign-in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Sender {
    /// Identifies the address as the port's limits count it, while the request lasts.
    address: usize,
    /// The client behind that address, if a proxy names one.
    claimed: Option<IpAddr>,
}

impl Sender {
    /// The sender of a request.
    pub fn of(peer: &Peer, headers: &HeaderMap) -> Sender {
        Sender { address: Arc::as_ptr(&peer.holder).addr(), claimed: browser::claimed_address(headers) }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Queue {
    Client(Sender),
    Address(usize),
    Node,
}

/// The queues. Each exists only while a request uses it, so the port's limit of connections bounds their number.
#[derive(Debug, Default)]
pub struct Turns(Mutex<HashMap<Queue, Weak<Semaphore>>>);

impl Turns {
    /// Waits for a turn, which lasts until the result is dropped. `None` if the client has too many sign-ins already.
    pub async fn take(&self, sender: Sender) -> Option<[OwnedSemaphorePermit; 3]> {
        let client = self.queue(Queue::Client(sender), PROVIDER_CALLS_PER_CLIENT_MAX);
        if Arc::strong_count(&client) > SIGN_INS_PER_CLIENT_MAX {
            return None;
        }
        Some([
            client.acquire_owned().await.ok()?,
            self.queue(Queue::Address(sender.address), PROVIDER_CALLS_PER_ADDRESS_MAX)
                .acquire_owned()
                .await
                .ok()?,
            self.queue(Queue::Node, PROVIDER_CALLS_MAX).acquire_owned().await.ok()?,
        ])
    }

    fn queue(&self, queue: Queue, places: usize) -> Arc<Semaphore> {
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queues.get(&queue).and_then(Weak::upgrade).unwrap_or_else(|| {
            queues.retain(|_, queue| queue.strong_count() > 0);
            let new = Arc::new(Semaphore::new(places));
            queues.insert(queue, Arc::downgrade(&new));
            new
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn sender(address: usize, client: u8) -> Sender {
        Sender { address, claimed: Some([10, 0, 0, client].into()) }
    }

    #[test]
    fn neither_a_client_nor_an_address_gets_all_turns() {
        let turns = Turns::default();
        let now = |sender| turns.take(sender).now_or_never().flatten();
        let of_client: Vec<_> = (0..100).filter_map(|_| now(sender(1, 0))).collect();
        assert_eq!(of_client.len(), PROVIDER_CALLS_PER_CLIENT_MAX);
        let of_others: Vec<_> = (1..100).filter_map(|client| now(sender(1, client))).collect();
        assert_eq!(of_client.len() + of_others.len(), PROVIDER_CALLS_PER_ADDRESS_MAX);
        assert!(now(sender(2, 0)).is_some());

        let mut waiting: Vec<_> = (0..100).map(|_| Box::pin(turns.take(sender(1, 0)))).collect();
        waiting.retain_mut(|wait| wait.now_or_never().is_none());
        assert_eq!(of_client.len() + waiting.len(), SIGN_INS_PER_CLIENT_MAX);
    }
}
