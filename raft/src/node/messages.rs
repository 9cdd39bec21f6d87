//! Sends, receives and acknowledges messages.

use std::sync::Arc;

use futures::future::BoxFuture;
use machine::catalog::Topic;
use machine::command::Abandoned;
use machine::names::{QueueKey, RaftGroupId};
use machine::query::{Pull, Pulled};
use machine::request::{
    Delivered, Publish, Published, Receipt, Receive, RequestError, Resolution, Timer, Transaction,
};
use tokio::time::Instant;

use crate::node::NodeInner;

/// Sends, receives and acknowledges messages. See [`crate::node::Node::messages`].
#[derive(Clone, Copy)]
pub struct Messages<'a> {
    pub(crate) inner: &'a Arc<NodeInner>,
}

impl<'a> Messages<'a> {
    /// Appends messages of one topic to the log. Returns one result for each, in order. Retries through elections until
    /// the deadline; message ids identify repeats. If the message groups of the topic are spread over more queues
    /// meanwhile, `messages` then names the new queues.
    #[inline(never)]
    pub fn publish(
        self,
        topic: &'a Topic,
        messages: &'a mut [Publish],
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Published, RequestError>>> {
        Box::pin(self.inner.publish(topic, messages, deadline))
    }

    /// Leases messages. Returns at once if there are some, else waits for one until `wait_until`. The result is empty
    /// if none arrived.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn receive(
        self,
        receive: Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<Delivered>, RequestError>> {
        Box::pin(self.inner.receive(receive, wait_until, deadline))
    }

    /// Waits until [`Messages::receive`] would return messages, at most until `wait_until`. Returns whether it would.
    /// Leases nothing. Without a leader it waits for one until `deadline`.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group has no leader at the deadline, [`RequestError::Unknown`] if its leader does
    /// not answer, and [`RequestError::Stopping`] if this node stops.
    #[inline(never)]
    pub fn wait_ready(
        self,
        receive: &'a Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(self.inner.wait_ready(receive, wait_until, deadline))
    }

    /// A receive that gets only the messages that this attempt has leased before. `None` if the replica of this node has no such
    /// leases.
    pub fn earlier_leases(self, receive: &Receive) -> Option<Receive> {
        self.inner.earlier_leases(receive)
    }

    /// The time to live of a topic, for a caller that skips expired messages itself. If the topic has one, this waits until the
    /// node follows the leader of `meta`, because the time may have been raised.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if that does not happen until the deadline.
    pub async fn time_to_live_ms(
        self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<Option<u64>, RequestError> {
        match topic.settings.ttl_ms {
            None => Ok(None),
            Some(_) => Box::pin(self.inner.time_to_live_ms(topic.id, deadline)).await,
        }
    }

    /// Acknowledges leased messages. Returns one result for each receipt, in order.
    #[inline(never)]
    pub fn acknowledge(
        self,
        receipts: Vec<Receipt>,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<(), RequestError>>> {
        Box::pin(self.inner.acknowledge(receipts, deadline))
    }

    /// Sets the end of a lease to `invisible_ms` from now. Returns a new receipt; the old one is invalid.
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`].
    #[inline(never)]
    pub fn change_lease(
        self,
        receipt: Receipt,
        invisible_ms: u64,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Receipt, RequestError>> {
        Box::pin(self.inner.change_lease(receipt, invisible_ms, deadline))
    }

    /// As [`Messages::change_lease`], but the delivery does not count as an attempt. Below the feature level
    /// [`machine::features::FeatureLevel::RETRIES`] it does.
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`].
    #[inline(never)]
    pub fn postpone(
        self,
        receipt: Receipt,
        invisible_ms: u64,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Receipt, RequestError>> {
        Box::pin(self.inner.postpone(receipt, invisible_ms, deadline))
    }

    /// Releases leased messages that their client did not get, so that others can receive them at once. The deliveries
    /// count as attempts only where they do for [`Messages::postpone`].
    ///
    /// # Errors
    /// If a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn release(
        self,
        receipts: Vec<Receipt>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let released = self.inner.unless_stopped(self.inner.release(&receipts, deadline)).await;
            released.unwrap_or(Err(RequestError::Stopping))
        })
    }

    /// As [`Messages::release`], for the messages that a receive may have leased although its caller got no answer. Call
    /// this only if the attempt will not be repeated.
    ///
    /// # Errors
    /// As [`Messages::release`].
    #[inline(never)]
    pub fn release_unanswered(
        self,
        receive: Receive,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let released = self.inner.unless_stopped(self.inner.release_unanswered(receive, deadline)).await;
            released.unwrap_or(Err(RequestError::Stopping))
        })
    }

    /// Moves a leased message to the dead letters. From [`machine::features::FeatureLevel::RETRIES`] on, its lease
    /// may have ended, unless another client has leased the message or it was acknowledged.
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`].
    #[inline(never)]
    pub fn dead_letter(
        self,
        receipt: Receipt,
        dead_letters: QueueKey,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.inner.dead_letter(receipt, dead_letters, deadline))
    }

    /// Moves a message to the dead letters of a consumer group whose clients read by offset. Returns `false` below the
    /// feature level [`machine::features::FeatureLevel::ABANDONED`]: then the caller stores a copy there.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the message was deleted.
    #[inline(never)]
    pub fn abandon(
        self,
        group: RaftGroupId,
        message: Abandoned,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(self.inner.abandon(group, message, deadline))
    }

    /// Reads messages of a queue from an offset on, without leases. Returns at once if there are some, else waits for
    /// one until `wait_until`. The result is then empty, but may name a higher offset to continue from. An offset
    /// after the end of the queue is answered at once. An offset before the first message counts as the first.
    ///
    /// A pull from a replica returns what this node has applied: never uncommitted messages, but perhaps fewer than
    /// the leader has.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn pull(
        self,
        pull: Pull,
        wait_until: Instant,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Pulled, RequestError>> {
        Box::pin(self.inner.pull(pull, wait_until, deadline))
    }

    /// Ends a transaction. A repeated call gets the same result. `Some` is the location of the committed message.
    ///
    /// # Errors
    /// [`machine::request::Rejection::TransactionOver`] if the transaction ended in another way, or never existed.
    #[inline(never)]
    pub fn end_transaction(
        self,
        transaction: Transaction,
        resolution: Resolution,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Option<Published>, RequestError>> {
        Box::pin(self.inner.end_transaction(transaction, resolution, deadline))
    }

    /// Recalls a timer: a delayed message that is not due yet.
    ///
    /// # Errors
    /// [`machine::request::Rejection::NotWaiting`] if the message is visible already, was recalled, or never existed.
    #[inline(never)]
    pub fn recall(self, timer: Timer, deadline: Instant) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.inner.recall(timer, deadline))
    }

    /// Records that a client is connected to this node. While it is, leases with `auto_renew` are renewed. Kept in
    /// memory only.
    pub fn client_seen(self, client: u64) {
        self.inner.presence.client_seen(client);
    }

    /// Records that a client has disconnected.
    pub fn client_gone(self, client: u64) {
        self.inner.presence.client_gone(client);
    }

    /// Ends all leases of a client, in every broker group. Other clients can receive the messages at once.
    ///
    /// # Errors
    /// If a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn release_client(self, client: u64, deadline: Instant) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.inner.release_client(client, deadline))
    }

    /// As [`Messages::publish`], but the messages stay in the queues that they name. For tests.
    #[inline(never)]
    pub fn publish_to(
        self,
        messages: Vec<Publish>,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Published, RequestError>>> {
        Box::pin(self.inner.publish_to(messages, deadline))
    }
}
