//! Commands of a client for its leased messages: acknowledge them, change their leases, or move them to the dead letters.

use std::convert::identity;
use std::iter::repeat_n;
use std::net::IpAddr;

use bytes::Bytes;
use futures::future::BoxFuture;
use machine::command::{self, Abandoned};
use machine::features::FeatureLevel;
use machine::limits::ACKNOWLEDGED_AT_ONCE_MAX;
use machine::names::{ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId};
use machine::outcome::Outcome;
use machine::query::Query;
use machine::request::{ChangeKind, Receipt, Receive, Rejection, RequestError, TopicRules};
use tokio::time::Instant;

use crate::clock;
use crate::requests::Messages;
use crate::routing::Reply;
use crate::routing::on_leader::{AttemptError, Wait};
use crate::routing::route::Leader;
use crate::routing::submit::unexpected;

impl<'a> Messages<'a> {
    /// Acknowledges leased messages. Returns one result for each receipt, in order.
    #[inline(never)]
    pub fn acknowledge(
        self,
        receipts: Vec<Receipt>,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<(), RequestError>>> {
        Box::pin(async move {
            let encode = match self.router.knows(FeatureLevel::SHORT_FORMATS) {
                true => command::encode_acknowledge_runs,
                false => command::encode_acknowledge,
            };
            // The receipts of one receive are all of one broker group, so they are one command.
            let by_group = receipts.chunk_by(|one, next| one.group == next.group);
            let parts: Vec<_> = by_group.flat_map(|part| part.chunks(ACKNOWLEDGED_AT_ONCE_MAX)).collect();
            let commands = parts.iter().map(|part| (part[0].group, encode(part))).collect();
            let outcomes = self.router.submit_by_group(commands, deadline).await;
            let mut results = Vec::with_capacity(receipts.len());
            for (part, outcome) in parts.into_iter().zip(outcomes) {
                match outcome {
                    Ok(Outcome::Acknowledged(each)) if each.len() == part.len() => {
                        results.extend(each.into_iter().map(|it| it.map_err(RequestError::Rejected)));
                    }
                    other => {
                        results.extend(repeat_n(Err(other.map_or_else(identity, unexpected)), part.len()))
                    }
                }
            }
            results
        })
    }

    /// Sets the end of a lease to `invisible_ms` from now. Returns a new receipt; the old one is invalid.
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`].
    #[inline(never)]
    pub fn change_lease(self, receipt: Receipt, invisible_ms: u64, deadline: Instant) -> Reply<'a, Receipt> {
        self.change_lease_as(receipt, invisible_ms, ChangeKind::Answers, "", deadline)
    }

    /// As [`Messages::change_lease`], with the meaning of the change, and the reason if the attempt has failed. A postponed delivery
    /// counts as an attempt below [`FeatureLevel::RETRIES`], and the reason is dropped below [`FeatureLevel::FAILURE_REASONS`].
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`].
    #[inline(never)]
    pub fn change_lease_as(
        self,
        receipt: Receipt,
        invisible_ms: u64,
        kind: ChangeKind,
        reason: &str,
        deadline: Instant,
    ) -> Reply<'a, Receipt> {
        let command = match self.router.knows(FeatureLevel::FAILURE_REASONS) {
            true => command::encode_failure(&receipt, invisible_ms, kind, reason),
            false => self.change(&receipt, invisible_ms, kind),
        };
        Box::pin(self.submit_change(receipt, command, deadline))
    }

    /// The receipt of a message's last lease, for clients that name a message by its offset.
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`] if it was not delivered, or is acknowledged.
    #[inline(never)]
    pub fn receipt(
        self,
        consumer: ConsumerGroupId,
        (group, queue): (RaftGroupId, QueueKey),
        offset: u64,
        deadline: Instant,
    ) -> Reply<'a, Receipt> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::POP)?;
            let found: Option<(u64, u32)> =
                self.requests.ask(group, Query::Lease { consumer, queue, offset }, deadline).await?;
            let (lease, revision) = found.ok_or(Rejection::InvalidReceipt)?;
            Ok(Receipt { consumer, queue, group, offset: QueueOffset(offset), lease, revision })
        })
    }

    /// A receive that gets only the messages that this attempt has leased before. `None` if the replica of this node has no such
    /// leases.
    pub fn earlier_leases(self, receive: &Receive) -> Option<Receive> {
        let rules = TopicRules { notes_read: false, ..receive.rules };
        let again = Receive { in_flight_max: Some(0), rules, ..receive.clone() };
        let Some(group) = self.router.groups.get(again.group) else { return Some(again) };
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

    /// Waits until the leader has applied the commands that it has proposed for a cancelled receive. A repeat of the attempt then
    /// finds their leases at its first look. Leases nothing.
    ///
    /// # Errors
    /// Below [`FeatureLevel::WITHDRAWALS`], and if the log did not answer until the deadline.
    #[inline(never)]
    pub fn until_applied(self, receive: &Receive, deadline: Instant) -> Reply<'a, ()> {
        let rules = TopicRules { sender: receive.rules.sender, only_repeats: true, ..TopicRules::default() };
        let lookup = Receive { in_flight_max: Some(0), rules, ..receive.clone() };
        Box::pin(async move {
            self.router.needs(FeatureLevel::WITHDRAWALS)?;
            self.router.submit(lookup.group, command::encode_receive(&lookup), deadline).await.map(drop)
        })
    }

    /// Moves a leased message to the dead letters. From [`machine::features::FeatureLevel::RETRIES`] on, its lease
    /// may have ended, unless another client has leased the message or it was acknowledged.
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`].
    #[inline(never)]
    pub fn dead_letter(self, receipt: Receipt, dead_letters: QueueKey, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            let command = match self.router.knows(FeatureLevel::RETRIES) {
                true => command::encode_late_dead_letter(&receipt, dead_letters),
                false => command::encode_dead_letter(&receipt, dead_letters),
            };
            self.router.submit_done(receipt.group, command, deadline).await
        })
    }

    /// Moves a message to the dead letters while its lease lasts. The reason is dropped below [`FeatureLevel::FAILURE_REASONS`].
    ///
    /// # Errors
    /// [`machine::request::Rejection::InvalidReceipt`].
    #[inline(never)]
    pub fn never_retry(
        self,
        receipt: Receipt,
        dead_letters: QueueKey,
        reason: &str,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        let reason = if self.router.knows(FeatureLevel::FAILURE_REASONS) { reason } else { "" };
        let command = command::encode_last_failure(&receipt, dead_letters, reason);
        Box::pin(self.router.submit_done(receipt.group, command, deadline))
    }

    /// Moves a message to the dead letters of a consumer group whose clients read by offset. Returns `false` below the
    /// feature level [`machine::features::FeatureLevel::ABANDONED`]: then the caller stores a copy there.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the message was deleted.
    #[inline(never)]
    pub fn abandon(self, group: RaftGroupId, message: Abandoned, deadline: Instant) -> Reply<'a, bool> {
        Box::pin(async move {
            if !self.router.knows(FeatureLevel::ABANDONED) {
                return Ok(false);
            }
            self.router.submit_done(group, command::encode_abandon(&message), deadline).await.map(|()| true)
        })
    }

    /// Ends all leases of a client, in every broker group. Other clients can receive the messages at once.
    ///
    /// # Errors
    /// If a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn release_client(self, client: u64, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            let command = command::encode_release_client(client);
            self.router.submit_to_each(self.router.broker_groups(), command, deadline).await
        })
    }

    /// Releases leased messages that their client did not get, so that others can receive them at once. The deliveries
    /// count as attempts only below [`FeatureLevel::RETRIES`]. `kind` is [`ChangeKind::Postpones`], or a withdrawal if the call has a
    /// [`TopicRules::sender`].
    ///
    /// # Errors
    /// If a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn release(self, receipts: Vec<Receipt>, kind: ChangeKind, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            let released = self.router.unless_stopped(self.release_receipts(&receipts, kind, deadline)).await;
            released.unwrap_or(Err(RequestError::Stopping))
        })
    }

    /// As [`Messages::release`], for the messages that a receive may have leased although its caller got no answer. If
    /// its client `can_repeat` the attempt, only a withdrawal spares the leases of a repeat.
    ///
    /// # Errors
    /// As [`Messages::release`].
    #[inline(never)]
    pub fn release_unanswered(
        self,
        receive: Receive,
        can_repeat: bool,
        kind: ChangeKind,
        deadline: Instant,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            let released =
                self.router.unless_stopped(self.release_attempt(receive, can_repeat, kind, deadline)).await;
            released.unwrap_or(Err(RequestError::Stopping))
        })
    }

    /// Records that a client is connected to this node. While it is, leases with `auto_renew` are renewed where its `user` may read:
    /// a name and an address, or `None` without access control. Kept in memory only.
    pub fn client_seen(self, client: u64, user: Option<(String, IpAddr)>) {
        self.router.presence.client_seen(client, user);
    }

    /// Records that a client has disconnected.
    pub fn client_gone(self, client: u64) {
        self.router.presence.client_gone(client);
    }

    async fn submit_change(
        self,
        old: Receipt,
        command: Bytes,
        deadline: Instant,
    ) -> Result<Receipt, RequestError> {
        // Only the changed lease shows that a change is a repeat, and a short one soon gives way to the next lease.
        match self.router.submit_forgettable(old.group, command, deadline).await? {
            Outcome::Changed { revision } => Ok(Receipt { revision, ..old }),
            other => Err(unexpected(other)),
        }
    }

    /// The command that changes a lease.
    fn change(&self, receipt: &Receipt, invisible_ms: u64, kind: ChangeKind) -> Bytes {
        if self.router.knows(FeatureLevel::EXACT_CHANGES) {
            command::encode_exact_change(receipt, invisible_ms, kind)
        } else if matches!(kind, ChangeKind::Postpones | ChangeKind::PostponesWithin(_))
            && self.router.knows(FeatureLevel::RETRIES)
        {
            command::encode_postpone(receipt, invisible_ms)
        } else {
            command::encode_change_lease(receipt, invisible_ms)
        }
    }

    pub(super) async fn release_receipts(
        &self,
        receipts: &[Receipt],
        kind: ChangeKind,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let command = |receipt: &Receipt| (receipt.group, self.change(receipt, 0, kind));
        for outcome in self.router.submit_by_group(receipts.iter().map(command).collect(), deadline).await {
            match outcome? {
                // A lease that has ended needs no release, and a refused withdrawal leaves the message with its client.
                Outcome::Changed { .. } | Outcome::Rejected(Rejection::InvalidReceipt) => {}
                other => return Err(unexpected(other)),
            }
        }
        Ok(())
    }

    /// Tells the leader to propose no further receive of this call.
    async fn end_call(&self, lookup: &Receive, deadline: Instant) -> Result<(), RequestError> {
        let requests = self.requests;
        let attempt = |leader| async move {
            match leader {
                Leader::Here => {
                    requests.ended_calls.end(lookup);
                    Ok(())
                }
                Leader::At(id) => Ok(requests.end_call_at(id, lookup, deadline).await?),
                Leader::Unknown => Err(AttemptError::NotLeader),
            }
        };
        self.router.on_leader(lookup.group, deadline, Wait::Counted, attempt).await
    }

    async fn release_attempt(
        &self,
        receive: Receive,
        can_repeat: bool,
        kind: ChangeKind,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        // The same attempt gets the same messages, and without room no others. No receive of an ended call follows this command
        // in the log, so it finds all their leases. A lease that another call has got then has two senders: see `ChangeKind`.
        let rules = TopicRules { sender: receive.rules.sender, ..TopicRules::default() };
        let again = Receive { in_flight_max: Some(0), rules, ..receive };
        // Only the leader knows the queues of lite topics. So their first command has none: when it is applied, the unanswered one
        // is applied, too. Then the leader finds the leases of the attempt.
        let queues = if again.lite.is_some() { Vec::new() } else { again.queues.clone() };
        // The poll may have read nothing, as in a paused consumer group. Its release must not begin to read.
        let rules = TopicRules { only_repeats: self.router.knows(FeatureLevel::WITHDRAWALS), ..rules };
        let lookup = Receive { queues, rules, lite: None, ..again.clone() };
        // A call that began below that level has no sender, so a leader could not tell it from its repeat.
        let is_distinct = !can_repeat || lookup.rules.sender != 0;
        if lookup.rules.only_repeats && is_distinct {
            self.end_call(&lookup, deadline).await?;
        }
        let command = command::encode_receive(&lookup);
        let leases = match self.router.submit(again.group, command, deadline).await? {
            Outcome::Received { messages, .. } => messages,
            other => return Err(unexpected(other)),
        };
        let receipts: Vec<Receipt> = match again.lite {
            None => leases.iter().map(|lease| lease.receipt(again.consumer, again.group)).collect(),
            Some(_) => {
                self.receive(again, Instant::now(), deadline).await?.iter().map(|it| it.receipt).collect()
            }
        };
        self.release_receipts(&receipts, kind, deadline).await
    }
}
