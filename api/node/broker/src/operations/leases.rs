//! Ends or changes the lease of a message.

use std::iter::repeat_n;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use machine::catalog::Catalog;
use machine::names::QueueKey;
use machine::request::{ChangeKind, Receipt, Rejection};
use machine::settings::RetryPolicy;
use raft::spans::within;
use tokio::time::Instant;
use wire::values::Millis;

use super::offsets::Queue;
use super::{Client, Consumer};
use crate::handles::receipt::{Handle, later_in_run};
use crate::limits::{ACK_ENTRIES_MAX, INVISIBLE_MAX};
use crate::traces::calls::{self, About, Call};
use crate::{Fault, resolve};

/// A leased message, as its consumer names it.
#[derive(Clone, Copy)]
pub struct Leased<'a> {
    /// The text of its [`Handle`].
    pub handle: &'a str,
    /// Its message id, for traces.
    pub message_id: &'a str,
}

/// The same in bytes, which cost less than texts.
pub struct PackedLease<'a> {
    /// The bytes of its [`Handle`].
    pub handle: &'a [u8],
    /// Its message id, for traces.
    pub message_id: &'a [u8],
    /// The number of further leases that it stands for: see [`later_in_run`].
    pub following: u32,
}

/// The ways to name a leased message.
pub trait NamesLease: Sync {
    /// Its handle.
    ///
    /// # Errors
    /// As [`Handle::decode`].
    fn handle(&self) -> Result<Handle, Fault>;

    /// Its message id.
    fn message_id(&self) -> &str;

    /// The number of leases that it stands for.
    fn leases(&self) -> usize {
        1
    }
}

impl NamesLease for Leased<'_> {
    fn handle(&self) -> Result<Handle, Fault> {
        Handle::decode(self.handle)
    }

    fn message_id(&self) -> &str {
        self.message_id
    }
}

impl NamesLease for PackedLease<'_> {
    fn handle(&self) -> Result<Handle, Fault> {
        Handle::of_bytes(self.handle)
    }

    fn message_id(&self) -> &str {
        str::from_utf8(self.message_id).unwrap_or_default()
    }

    fn leases(&self) -> usize {
        (self.following as usize).saturating_add(1)
    }
}

fn count_of(messages: &[impl NamesLease]) -> usize {
    messages.iter().map(NamesLease::leases).fold(0, usize::saturating_add)
}

/// The new time of a lease.
#[derive(Default)]
pub struct LeaseChange {
    /// The lease ends after this time, from now.
    pub duration: Duration,
    /// Whether it lasts at least the pause that the consumer group's retry policy has for this attempt.
    pub follows_policy: bool,
    /// Whether the next delivery counts as the same attempt.
    pub postpones: bool,
    /// Whether the consumer is known to have given the message back. Otherwise it may still work on it.
    pub gives_back: bool,
    /// Whether the consumer is known to be still at work on the message.
    pub extends: bool,
    /// Whether the new end tells that: see [`ChangeKind::Moves`].
    pub moves: bool,
    /// Why the attempt has failed; may be empty.
    pub reason: String,
}

impl LeaseChange {
    fn lease_ms(&self, retry: &RetryPolicy, attempt: u16) -> u64 {
        (self.duration.as_millis() as u64).max(if self.follows_policy { retry.pause_ms(attempt) } else { 0 })
    }

    /// The time to live must not end the lease of a consumer that may still work on the message.
    fn kind(&self, ttl_ms: Option<u64>) -> ChangeKind {
        match ttl_ms.filter(|ttl_ms| *ttl_ms > 0) {
            Some(ttl_ms) if self.postpones => ChangeKind::PostponesWithin(ttl_ms),
            Some(ttl_ms) if self.gives_back => ChangeKind::FailsWithin(ttl_ms),
            _ if self.postpones => ChangeKind::Postpones,
            _ if self.extends => ChangeKind::Extends,
            _ if self.moves => ChangeKind::Moves,
            _ => ChangeKind::Answers,
        }
    }
}

impl Consumer<'_> {
    /// Acknowledges messages in one batch, and returns a result for each lease, in order.
    ///
    /// # Errors
    /// If there are none, or too many.
    pub async fn acknowledge(&self, messages: &[impl NamesLease]) -> Result<Vec<Result<(), Fault>>, Fault> {
        let Client { broker, caller, .. } = self.client;
        let count = count_of(messages);
        match count {
            0 => return Err(Fault::BadRequest("the acknowledgement has no entry".into())),
            1..=ACK_ENTRIES_MAX => {}
            _ => {
                let why = errors::text!(
                    "the acknowledgement has {count} entries; at most {ACK_ENTRIES_MAX} are allowed"
                );
                return Err(Fault::BadRequest(why));
            }
        }
        self.note_worker(None);
        let catalog = self.catalog().await?;
        let call = self.trace("ack", messages);
        let read = self.handles(&catalog);
        let mut valid: Vec<Receipt> = Vec::with_capacity(count);
        let mut results = Vec::with_capacity(count);
        for message in messages {
            let steps = 0..message.leases() as u64;
            let result =
                read(message).map(|it| valid.extend(steps.map(|step| later_in_run(&it.receipt, step))));
            results.extend(repeat_n(result, message.leases()));
        }
        if let count @ 1.. = valid.len() {
            let acknowledging =
                pin!(async { broker.node.messages().acknowledge(valid, caller.deadline()).await });
            let outcomes = within(call.trace_scope(), acknowledging).await;
            assert_eq!(outcomes.len(), count, "acknowledge answers each receipt");
            for (result, outcome) in results.iter_mut().filter(|result| result.is_ok()).zip(outcomes) {
                *result = outcome.map_err(Fault::from).inspect_err(|fault| self.note_refused(fault));
            }
        }
        call.ended(results.iter().map(|result| result.as_ref().err()));
        Ok(results)
    }

    /// Nacks a message, or extends its lease. Returns the handle that is valid from now on.
    ///
    /// # Errors
    /// If the time is too long, or the lease has ended.
    pub async fn change_lease(&self, message: Leased<'_>, change: LeaseChange) -> Result<Handle, Fault> {
        let (node, deadline) = (&self.client.broker.node, self.client.caller.deadline());
        let work = async {
            if change.duration > INVISIBLE_MAX {
                let why = match self.client.caller.is_worker() {
                    true => errors::text!(
                        "a lease or a delay must be between 0 and {}",
                        Millis(INVISIBLE_MAX.as_millis() as u64)
                    ),
                    false => errors::text!(
                        "the invisible duration must be between 0 and {} s",
                        INVISIBLE_MAX.as_secs()
                    ),
                };
                return Err(Fault::IllegalInvisibleTime(why));
            }
            self.note_worker(None);
            let catalog = self.catalog().await?;
            let handle = self.handles(&catalog)(&message)?;
            let default = RetryPolicy::default();
            let group = catalog.consumers.get(&self.group);
            let retry = group.map_or(&default, |group| &group.settings.retry);
            let is_last = group.is_some_and(|group| handle.attempt >= group.max_attempts);
            // No retry follows, so a pause would only delay the dead letter.
            let has_failed = is_last && change.gives_back && !change.postpones;
            let lease_ms = if has_failed { 0 } else { change.lease_ms(retry, handle.attempt) };
            // Without access control a request need not name its topic.
            let topic =
                catalog.topics.get(&self.topic).filter(|topic| topic.id == handle.receipt.queue.topic);
            let topic = topic.or_else(|| catalog.topic_by_id(handle.receipt.queue.topic));
            let kind = change.kind(topic.and_then(|topic| topic.settings.ttl_ms));
            let receipt = node
                .messages()
                .change_lease_as(handle.receipt, lease_ms, kind, &change.reason, deadline)
                .await?;
            Ok(Handle { receipt, ..handle })
        };
        self.trace("change_lease", &[message])
            .around(work)
            .await
            .inspect_err(|fault| self.note_refused(fault))
    }

    /// Moves a message to its consumer group's dead letters and ends its lease, in one step.
    ///
    /// # Errors
    /// If it was acknowledged or leased again, or its topic or consumer group was deleted.
    pub async fn dead_letter(&self, message: Leased<'_>) -> Result<(), Fault> {
        let (node, deadline) = (&self.client.broker.node, self.client.caller.deadline());
        let work = async {
            let (receipt, queue) = self.way_to_dead_letters(message, deadline).await?;
            Ok(node.messages().dead_letter(receipt, queue, deadline).await?)
        };
        self.trace("dead_letter", &[message]).around(work).await.inspect_err(|fault| self.note_refused(fault))
    }

    /// As [`Consumer::dead_letter`], with the reason of the failure, and only while the lease lasts.
    ///
    /// # Errors
    /// If the lease has ended, or its topic or consumer group was deleted.
    pub async fn never_retry(&self, message: Leased<'_>, reason: &str) -> Result<(), Fault> {
        let (node, deadline) = (&self.client.broker.node, self.client.caller.deadline());
        self.note_worker(None);
        let work = async {
            let (receipt, queue) = self.way_to_dead_letters(message, deadline).await?;
            Ok(node.messages().never_retry(receipt, queue, reason, deadline).await?)
        };
        self.trace("dead_letter", &[message]).around(work).await.inspect_err(|fault| self.note_refused(fault))
    }

    /// The receipt of a message, and the queue of dead letters in its broker group.
    async fn way_to_dead_letters(
        &self,
        message: Leased<'_>,
        deadline: Instant,
    ) -> Result<(Receipt, QueueKey), Fault> {
        let node = &self.client.broker.node;
        let group = resolve::known_consumer(node, &self.group, deadline).await?;
        let receipt = self.handles(&*self.catalog().await?)(&message)?.receipt;
        let queues = resolve::dead_letter_queues(node, &group, &[receipt.group], deadline).await?;
        Ok((receipt, queues[0]))
    }

    /// The handle of a message's last lease, for a client that names the message by its offset. It got the message at `got_ms`.
    ///
    /// # Errors
    /// If the message has no lease, or that delivery was one of an earlier topic or consumer group with the same name.
    pub async fn handle_at(&self, queue: &Queue<'_>, offset: u64, got_ms: u64) -> Result<Handle, Fault> {
        let (node, deadline) = (&self.client.broker.node, self.client.caller.deadline());
        let (topic, key) = (self.topic_of(queue), queue.key());
        let group = resolve::known_consumer(node, &self.group, deadline).await?;
        if got_ms < topic.created_ms.max(group.created_ms) {
            return Err(Rejection::InvalidReceipt.into());
        }
        let place = (topic.queues[key.number as usize], key);
        let receipt = node.messages().receipt(group.id, place, offset, deadline).await?;
        Ok(Handle { receipt, attempt: 1, trace: None })
    }

    /// Starts the span of a call, as a child of the deliveries.
    fn trace(&self, operation: &'static str, messages: &[impl NamesLease]) -> Call {
        let (count, id) = (count_of(messages), messages[0].message_id());
        let about = About { operation, topic: &self.topic, group: Some(&self.group), count, id };
        let brought = messages.iter().filter_map(|it| Some((it.handle().ok()?.trace?, it.message_id())));
        calls::open(self.client.broker, self.client.caller, &about, brought)
    }

    /// The catalog for [`Consumer::handles`]. If that needs a name which this node does not know, a quorum confirms the catalog: a
    /// client repeats its request for a new name, but must not do so for a deleted one.
    async fn catalog(&self) -> Result<Arc<Catalog>, Fault> {
        let Client { broker, caller, .. } = self.client;
        let catalog = broker.node.catalog();
        let is_known =
            || catalog.consumers.contains_key(&self.group) && catalog.topics.contains_key(&self.topic);
        if !broker.access.authorizer.is_closed() || is_known() {
            return Ok(catalog);
        }
        broker.node.mirrors().confirmed_catalog(caller.deadline()).await.map_err(|_| {
            Fault::TooManyRequests("the topic or the consumer group is not known to this node yet".into())
        })
    }

    /// Reads handles, and checks that they belong to the consumer group and the topic of this permit. Without access control a
    /// request need not name these.
    fn handles(&self, catalog: &Catalog) -> impl Fn(&dyn NamesLease) -> Result<Handle, Fault> {
        let is_closed = self.client.broker.access.authorizer.is_closed();
        let group = catalog.consumers.get(&self.group).map(|known| known.id);
        let topic = catalog.topics.get(&self.topic).map(|known| known.id);
        let belongs = move |kind: &str,
                            name: &str,
                            is_same: Option<bool>,
                            missing: fn(String) -> Rejection| match is_same {
            Some(false) => Err(Fault::InvalidReceipt(errors::text!(
                "the receipt handle does not belong to {kind} {name}"
            ))),
            None if is_closed && name.is_empty() => Err(Fault::InvalidReceipt(
                "the request must name the topic and the consumer group of the receipt handle".into(),
            )),
            // The permit is for the name, so the node must know it to compare it with the handle.
            None if is_closed => Err(missing(name.to_owned()).into()),
            Some(true) | None => Ok(()),
        };
        move |message| {
            let handle = message.handle()?;
            // The handle determines the broker group that gets the request, so it must name an existing one.
            if !catalog.groups.is_empty() && !catalog.groups.contains(&handle.receipt.group) {
                return Err(Fault::InvalidReceipt("the receipt handle is from another cluster".into()));
            }
            belongs("consumer group", &self.group, group.map(|id| id == handle.receipt.consumer), |name| {
                Rejection::ConsumerNotFound { name }
            })?;
            belongs("topic", &self.topic, topic.map(|id| id == handle.receipt.queue.topic), |name| {
                Rejection::TopicNotFound { name }
            })?;
            Ok(handle)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_follows_the_policy_is_slowed_down() {
        let change = |ms, follows_policy| LeaseChange {
            duration: Duration::from_millis(ms),
            follows_policy,
            gives_back: true,
            ..LeaseChange::default()
        };
        let levels = RetryPolicy::default();
        assert_eq!([1, 3].map(|attempt| change(5, true).lease_ms(&levels, attempt)), [1_000, 10_000]);
        assert_eq!(change(5, false).lease_ms(&levels, 3), 5);
        assert_eq!(change(40_000, true).lease_ms(&levels, 1), 40_000);
        assert_eq!(change(5, true).lease_ms(&RetryPolicy::Levels(vec![20]), 9), 20);
    }

    #[test]
    fn the_time_to_live_ends_no_lease_of_a_consumer_that_may_still_work() {
        for (change, kind) in [
            (LeaseChange::default(), ChangeKind::Answers),
            (LeaseChange { extends: true, ..LeaseChange::default() }, ChangeKind::Extends),
            (LeaseChange { moves: true, ..LeaseChange::default() }, ChangeKind::Moves),
            (LeaseChange { gives_back: true, ..LeaseChange::default() }, ChangeKind::FailsWithin(9)),
            (LeaseChange { postpones: true, ..LeaseChange::default() }, ChangeKind::PostponesWithin(9)),
        ] {
            assert_eq!(change.kind(Some(9)), kind);
        }
    }
}
