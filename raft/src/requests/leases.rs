//! Commands of a client for its leased messages: acknowledge them, change their leases, or move them to the dead letters.

use bytes::Bytes;
use machine::command::{self, Abandoned};
use machine::features::FeatureLevel;
use machine::names::{QueueKey, RaftGroupId};
use machine::outcome::Outcome;
use machine::request::{Receipt, Receive, Rejection, RequestError, TopicRules};
use tokio::time::Instant;

use crate::clock;
use crate::node::{NodeInner, unexpected};

impl NodeInner {
    /// See [`crate::node::Messages::acknowledge`].
    pub(crate) async fn acknowledge(
        &self,
        receipts: Vec<Receipt>,
        deadline: Instant,
    ) -> Vec<Result<(), RequestError>> {
        let by_group = receipts
            .iter()
            .map(|receipt| (receipt.group, command::encode_acknowledge(std::slice::from_ref(receipt))));
        let outcomes = self.submit_by_group(by_group.collect(), deadline).await;
        outcomes
            .into_iter()
            .map(|outcome| match outcome? {
                Outcome::Acknowledged(mut results) if results.len() == 1 => {
                    results.remove(0).map_err(RequestError::Rejected)
                }
                other => Err(unexpected(other)),
            })
            .collect()
    }

    /// See [`crate::node::Messages::change_lease`].
    pub(crate) async fn change_lease(
        &self,
        receipt: Receipt,
        invisible_ms: u64,
        deadline: Instant,
    ) -> Result<Receipt, RequestError> {
        let command = command::encode_change_lease(&receipt, invisible_ms);
        match self.submit(receipt.group, command, deadline).await? {
            Outcome::Changed { revision } => Ok(Receipt { revision, ..receipt }),
            other => Err(unexpected(other)),
        }
    }

    /// See [`crate::node::Messages::postpone`].
    pub(crate) async fn postpone(
        &self,
        receipt: Receipt,
        invisible_ms: u64,
        deadline: Instant,
    ) -> Result<Receipt, RequestError> {
        match self.submit(receipt.group, self.postponement(&receipt, invisible_ms), deadline).await? {
            Outcome::Changed { revision } => Ok(Receipt { revision, ..receipt }),
            other => Err(unexpected(other)),
        }
    }

    fn postponement(&self, receipt: &Receipt, invisible_ms: u64) -> Bytes {
        match self.knows(FeatureLevel::RETRIES) {
            true => command::encode_postpone(receipt, invisible_ms),
            false => command::encode_change_lease(receipt, invisible_ms),
        }
    }

    /// See [`crate::node::Messages::release`].
    pub(crate) async fn release(&self, receipts: &[Receipt], deadline: Instant) -> Result<(), RequestError> {
        let command = |receipt: &Receipt| (receipt.group, self.postponement(receipt, 0));
        for outcome in self.submit_by_group(receipts.iter().map(command).collect(), deadline).await {
            match outcome? {
                // A lease that has ended needs no release.
                Outcome::Changed { .. } | Outcome::Rejected(Rejection::InvalidReceipt) => {}
                other => return Err(unexpected(other)),
            }
        }
        Ok(())
    }

    /// See [`crate::node::Messages::earlier_leases`].
    pub(crate) fn earlier_leases(&self, receive: &Receive) -> Option<Receive> {
        let again = Receive { in_flight_max: Some(0), ..receive.clone() };
        let Some(group) = self.groups.get(again.group) else { return Some(again) };
        let (replica, now_ms) = (group.replica(), clock::now_ms());
        let machine = replica.broker();
        let has_leases = match again.lite {
            None => machine.would_deliver(&again, now_ms),
            Some(_) => {
                let queues = machine.lite_queues(&again, now_ms);
                machine.would_deliver(&Receive { queues, ..again.clone() }, now_ms)
            }
        };
        has_leases.then_some(again)
    }

    /// See [`crate::node::Messages::release_unanswered`].
    pub(crate) async fn release_unanswered(
        &self,
        receive: Receive,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        // The same attempt gets the same messages, and without room no others. This command follows the unanswered one in the
        // log, so it finds all leases of that one.
        let again = Receive { in_flight_max: Some(0), rules: TopicRules::default(), ..receive };
        if again.lite.is_some() {
            return self.release_unanswered_lite(again, deadline).await;
        }
        match self.submit(again.group, command::encode_receive(&again), deadline).await? {
            Outcome::Received { messages, .. } => {
                let receipts = messages.iter().map(|lease| lease.receipt(again.consumer, again.group));
                self.release(&receipts.collect::<Vec<_>>(), deadline).await
            }
            other => Err(unexpected(other)),
        }
    }

    /// Only the leader knows the queues of lite topics. So the first command has none: when it is applied, the unanswered one
    /// is applied, too. Then the leader finds the leases of the attempt.
    async fn release_unanswered_lite(&self, again: Receive, deadline: Instant) -> Result<(), RequestError> {
        let nothing = Receive { queues: Vec::new(), lite: None, ..again.clone() };
        match self.submit(again.group, command::encode_receive(&nothing), deadline).await? {
            Outcome::Received { .. } => {}
            other => return Err(unexpected(other)),
        }
        let leased = self.receive(again, Instant::now(), deadline).await?;
        let receipts: Vec<Receipt> = leased.into_iter().map(|delivered| delivered.receipt).collect();
        self.release(&receipts, deadline).await
    }

    /// See [`crate::node::Messages::dead_letter`].
    pub(crate) async fn dead_letter(
        &self,
        receipt: Receipt,
        dead_letters: QueueKey,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let command = match self.knows(FeatureLevel::RETRIES) {
            true => command::encode_late_dead_letter(&receipt, dead_letters),
            false => command::encode_dead_letter(&receipt, dead_letters),
        };
        self.submit_done(receipt.group, command, deadline).await
    }

    /// See [`crate::node::Messages::abandon`].
    pub(crate) async fn abandon(
        &self,
        group: RaftGroupId,
        message: Abandoned,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        if !self.knows(FeatureLevel::ABANDONED) {
            return Ok(false);
        }
        self.submit_done(group, command::encode_abandon(&message), deadline).await.map(|()| true)
    }

    /// See [`crate::node::Messages::release_client`].
    pub(crate) async fn release_client(&self, client: u64, deadline: Instant) -> Result<(), RequestError> {
        let command = command::encode_release_client(client);
        self.submit_to_brokers(command, deadline).await
    }
}
