//! The delivery history of a message, and its state for a consumer group.

use machine::features::FeatureLevel;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId};
use machine::query::{DeliveryState, Failure, FailuresOf, JournalFound, Query};
use tokio::time::Instant;

use crate::requests::Search;
use crate::routing::Reply;

impl<'a> Search<'a> {
    /// The events of a message since `since_ms` in the delivery journal, for one consumer group or for all.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn deliveries(
        self,
        group: RaftGroupId,
        (queue, offset): (QueueKey, u64),
        consumer: Option<ConsumerGroupId>,
        since_ms: u64,
        deadline: Instant,
    ) -> Reply<'a, JournalFound> {
        Box::pin(async move {
            let question = Query::Journal { queue, offset, consumer, since_ms };
            self.requests.ask(group, question, deadline).await
        })
    }

    /// The failures of the first of these messages: as many as fit into one answer, and at least one.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn failures(
        self,
        group: RaftGroupId,
        messages: Vec<FailuresOf>,
        deadline: Instant,
    ) -> Reply<'a, Vec<Vec<Failure>>> {
        Box::pin(async move {
            if messages.is_empty() || !self.router.knows(FeatureLevel::FAILURE_REASONS) {
                return Ok(vec![Vec::new(); messages.len()]);
            }
            self.requests.ask(group, Query::Failures(messages), deadline).await
        })
    }

    /// The state of a message for a consumer group. `order_hash` is the hash of its message group if the consumer
    /// group reads in order, else 0.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn delivery_state(
        self,
        group: RaftGroupId,
        consumer: ConsumerGroupId,
        (queue, offset): (QueueKey, u64),
        order_hash: u64,
        deadline: Instant,
    ) -> Reply<'a, DeliveryState> {
        Box::pin(async move {
            let question = Query::Delivery { consumer, queue, offset, order_hash };
            self.requests.ask(group, question, deadline).await
        })
    }
}
