//! Leases messages for consumers, at once or after a wait. `poll.rs` waits, and `forwarded.rs` asks a leader on another node.

use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use machine::features::FeatureLevel;
use machine::outcome::{LeasedMessage, Outcome};
use machine::request::{Delivered, Receive, Rejection, RequestError, TopicRules};
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::propose::ProposeError;
use crate::latest::Latest;
use crate::limits::RECEIVE_LAST_STEP;
use crate::requests::ask::AskError;
use crate::requests::leader_filter::LeaderFilter;
use crate::requests::old_messages::{Ahead, old_until};
use crate::requests::poll::{Due, Seen, Then};
use crate::requests::{Messages, Requests};
use crate::routing::Reply;
use crate::routing::on_leader::{AttemptError, Wait};
use crate::routing::route::Leader;
use crate::spans;

/// The leader's result of a receive: the leases, and the records of their messages.
#[derive(Default)]
pub(super) struct Found {
    pub leases: Vec<LeasedMessage>,
    pub records: Vec<Bytes>,
    /// See [`Delivered::is_checked`].
    pub is_checked: bool,
    /// Why the receive was refused. A repeat would be refused, too.
    pub rejection: Option<Rejection>,
}

impl Found {
    /// Whether each lease has its record.
    pub(super) fn is_complete(&self) -> bool {
        self.records.len() == self.leases.len()
    }
}

/// Counts of the work for polls.
#[derive(Clone, Copy, Debug)]
pub struct PollCounts {
    /// How often a poll has looked for messages at this node.
    pub looks: u64,
    /// The records that other leaders have sent for the receives of this node.
    pub relayed_records: u64,
}

pub(super) fn unknown(error: AskError) -> ProposeError {
    ProposeError::Unknown(error.to_string())
}

/// Whether the record of a lease is in these positions of the log. Their ends are ends of frames.
pub(super) fn is_within(lease: &LeasedMessage, positions: &Range<u64>) -> bool {
    positions.contains(&lease.position.0)
}

impl<'a> Messages<'a> {
    /// Leases messages. Returns at once if there are some, else waits for one until `wait_until`. The result is empty
    /// if none arrived. After the wait it still skips unwanted messages and awaits the claims of other receives, until
    /// [`RECEIVE_LAST_STEP`] before the deadline. [`Messages::wait_ready`] tells whether such work is left.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline, and [`RequestError::Rejected`] if the topic or
    /// the consumer group was deleted.
    #[inline(never)]
    pub fn receive(
        self,
        receive: Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> Reply<'a, Vec<Delivered>> {
        Box::pin(async move {
            let lone_retries = self.router.knows(FeatureLevel::RETRIES);
            let takes_followers = receive.fifo && self.router.knows(FeatureLevel::FOLLOWERS_IN_BATCH);
            let in_turns = receive.rules.by_priority && self.router.knows(FeatureLevel::PRIORITY_TURNS);
            let ttl_ms = match receive.rules.ttl_ms {
                0 => 0,
                _ => Box::pin(self.requests.time_to_live_ms(receive.topic, deadline)).await?.unwrap_or(0),
            };
            let rules = TopicRules { lone_retries, takes_followers, in_turns, ttl_ms, ..receive.rules };
            let receive = &Receive { rules, ..receive };
            // The same attempt gets the same messages again, so a repeat is safe.
            let attempt = |leader| async move {
                match leader {
                    Leader::Here => {
                        let group = self.router.group(receive.group)?;
                        Ok(self.requests.receive_here(group, receive, wait_until, deadline, &(0..0)).await?)
                    }
                    Leader::At(id) => self.requests.receive_at(id, receive, wait_until, deadline).await,
                    Leader::Unknown => Err(AttemptError::NotLeader),
                }
            };
            match self.router.on_leader(receive.group, deadline, Wait::Counted, attempt).await? {
                Found { rejection: Some(rejection), .. } => Err(RequestError::Rejected(rejection)),
                found => Ok(delivered(receive, found)),
            }
        })
    }

    /// Waits until [`Messages::receive`] would return messages, at most until `wait_until`. Returns whether it may.
    /// Leases nothing. Without a leader it waits for one until `deadline`.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group has no leader at the deadline, [`RequestError::Unknown`] if its leader does
    /// not answer, and [`RequestError::Stopping`] if this node stops.
    #[inline(never)]
    pub fn wait_ready(self, receive: &'a Receive, wait_until: Instant, deadline: Instant) -> Reply<'a, bool> {
        Box::pin(async move {
            let attempt = |leader| async move {
                // A leader that is elected later is asked whether there are messages at that moment.
                let until = wait_until.max(Instant::now());
                let found = match leader {
                    Leader::Here => {
                        let group = self.router.group(receive.group)?;
                        self.requests.until_ready(group, receive, until).await
                    }
                    Leader::At(id) => self.requests.until_ready_at(id, receive, until).await,
                    Leader::Unknown => Err(ProposeError::NotLeader(None)),
                };
                found.map_err(|error| match error {
                    // A wait leases nothing, so only the last attempt decides the error.
                    ProposeError::Unknown(reason) if Instant::now() >= deadline => {
                        AttemptError::Doubt(reason)
                    }
                    _ => AttemptError::NotLeader,
                })
            };
            loop {
                let is_ready =
                    self.router.on_leader(receive.group, deadline, Wait::Uncounted, attempt).await?;
                if is_ready || Instant::now() >= wait_until {
                    return Ok(is_ready);
                }
                self.router.wait_for_leader_change(receive.group, wait_until).await;
                if self.router.is_stopping() {
                    return Err(RequestError::Stopping);
                }
            }
        })
    }

    /// Counts of the work for polls on this node, since its start.
    pub fn poll_counts(self) -> PollCounts {
        PollCounts {
            looks: self.requests.looks.load(Ordering::Relaxed),
            relayed_records: self.requests.relayed_records.load(Ordering::Relaxed),
        }
    }
}

impl Requests {
    /// At the leader: leases messages. Waits for some until `wait_until`. The result lacks the records in `left_out`, a range of
    /// positions.
    pub(super) async fn receive_here(
        &self,
        group: &Group,
        receive: &Receive,
        wait_until: Instant,
        deadline: Instant,
        left_out: &Range<u64>,
    ) -> Result<Found, ProposeError> {
        let steps_until =
            wait_until + deadline.saturating_duration_since(wait_until).saturating_sub(RECEIVE_LAST_STEP);
        // A filter that no longer waits for old messages would repeat its step without progress.
        let filter = LeaderFilter::of(receive, old_until(steps_until, deadline))?;
        let mut arrival = Some(self.lines.arrive(receive));
        let mut is_first = true;
        let mut has_failed = false;
        let mut version = self.router.catalog.latest().version;
        let mut relaxed: Option<Box<Receive>> = None;
        loop {
            let receive = relaxed.as_deref().unwrap_or(receive);
            let then = Then::Lease { is_first };
            let seen = self.until_due(group, receive, filter.as_ref(), wait_until, then).await?;
            let Due { command, is_old, claim, turn } = match seen {
                Seen::Due(due) => due,
                // A claim is a guess: its receive may lease fewer messages.
                Seen::Claimed(ended) if Instant::now() < steps_until => {
                    let _ = timeout_at(steps_until, ended).await;
                    continue;
                }
                Seen::Unfiltered | Seen::Elected if Instant::now() < steps_until => continue,
                _ => return Ok(Found::default()),
            };
            // The edge restarts a receive after a change of its settings, unless that node is paused or cut off.
            if let Some(changed) = self.relaxed_since(&mut version, receive) {
                relaxed = Some(changed);
                continue;
            }
            is_first = false;
            let arrival = arrival.take().filter(|_| claim.is_none());
            let ahead = match is_old {
                true => {
                    self.read_ahead(group, receive, filter.as_ref(), has_failed, wait_until, deadline).await
                }
                false => Ok(Some(Ahead::default())),
            };
            let Some(mut ahead) = ahead.map_err(unknown)? else { return Ok(Found::default()) };
            // This call may be dropped before the log answers. Its repeat must then find the claim, and look again.
            self.lines.wake_repeats(receive.attempt);
            let leased =
                self.lease(group, receive, ahead.command.take().unwrap_or(command), deadline).await?;
            let leases = match leased {
                Some(Found { leases, rejection: None, .. }) => leases,
                ended => return Ok(ended.unwrap_or_default()),
            };
            drop((claim, turn, arrival));
            if !leases.is_empty() {
                self.lines.wake_repeats(receive.attempt);
            } else if Instant::now() < steps_until {
                continue;
            }
            let read: Vec<_> = leases.iter().filter(|lease| !is_within(lease, left_out)).copied().collect();
            let (records, is_checked) = match self.leased_records(group, &read, &ahead.records).await {
                Ok(read) => read,
                Err(error @ AskError::Failed(_)) if ahead.has_missed(group, &read) => {
                    if !Box::pin(self.withdraw(receive, &leases, deadline)).await {
                        return Err(unknown(error));
                    }
                    if Instant::now() >= steps_until {
                        return Ok(Found::default());
                    }
                    has_failed = true;
                    continue;
                }
                Err(error) => return Err(unknown(error)),
            };
            return Ok(Found { leases, records, is_checked, rejection: None });
        }
    }

    /// Proposes the command of a receive, and waits for its leases. `None` if its call has ended.
    async fn lease(
        &self,
        group: &Group,
        receive: &Receive,
        command: Bytes,
        deadline: Instant,
    ) -> Result<Option<Found>, ProposeError> {
        let propose = || group.proposer.propose(vec![command], spans::current());
        let Some(proposed) = self.ended_calls.unless_ended(receive, propose).transpose()? else {
            return Ok(None);
        };
        match timeout_at(deadline, proposed).await {
            Ok(Ok(mut answers)) => leases_of(answers.pop().expect("an answer to each command")?).map(Some),
            Ok(Err(_)) => Err(ProposeError::Unknown("the Raft group stopped".to_owned())),
            Err(_) => Err(ProposeError::Unknown("the log did not answer in time".to_owned())),
        }
    }
}

/// The leases in an outcome, without their records, or its refusal.
pub(super) fn leases_of(outcome: Outcome) -> Result<Found, ProposeError> {
    match outcome {
        Outcome::Received { messages, .. } => Ok(Found { leases: messages, ..Found::default() }),
        Outcome::Rejected(rejection) => Ok(Found { rejection: Some(rejection), ..Found::default() }),
        other => Err(ProposeError::Unknown(format!("expected leases, got {other:?}"))),
    }
}

fn delivered(receive: &Receive, found: Found) -> Vec<Delivered> {
    assert_eq!(found.leases.len(), found.records.len(), "leases and records from {}", receive.group);
    found
        .leases
        .into_iter()
        .zip(found.records)
        .map(|(lease, record)| Delivered {
            receipt: lease.receipt(receive.consumer, receive.group),
            attempt: lease.attempt,
            lease_until_ms: lease.until_ms,
            stored_ms: lease.stored_ms,
            record,
            is_checked: found.is_checked,
        })
        .collect()
}
