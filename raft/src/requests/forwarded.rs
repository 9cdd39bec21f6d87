//! Receives through a leader on another node, and the leader's answers.
//!
//! Committed records have the same positions on all replicas. So a node tells the leader which part of its log it has applied,
//! and reads those records itself. The leader sends the others: the newest ones, and those in packs. A leader of an older version
//! sends all records.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use machine::command;
use machine::command::{Command, ReceiveCommand};
use machine::names::{NodeId, RaftGroupId};
use machine::outcome::{LeasedMessage, Outcome};
use machine::request::{Filter, Receive, Rejection, RequestError};
use proto::peer;
use tokio::time::{Instant, timeout};

use crate::group::Group;
use crate::group::propose::ProposeError;
use crate::limits::OWN_LOG_WAIT_MAX;
use crate::peers::pool::Lane;
use crate::requests::Requests;
use crate::requests::ask::Source;
use crate::requests::receive::{Found, is_within, leases_of};
use crate::routing::forward::{forwarding, outcome_in, outcomes_out};
use crate::routing::on_leader::{ANSWER_MARGIN, AttemptError};
use crate::spans::{self, within};

/// The request to a leader.
enum Asked {
    /// Only wait until there are messages.
    Wait,
    /// Lease messages, and send the records outside of this part of the log.
    Leases(Option<peer::AppliedLog>),
}

impl Requests {
    /// As [`Requests::until_ready`], at another node.
    pub(super) async fn until_ready_at(
        &self,
        leader: NodeId,
        receive: &Receive,
        until: Instant,
    ) -> Result<bool, ProposeError> {
        let (outcome, _) =
            self.ask_leader(leader, receive, until, until + ANSWER_MARGIN, Asked::Wait).await?;
        Ok(outcome == Outcome::Done)
    }

    /// Ends the call of a receive at another node. The receive must have `only_repeats`.
    pub(super) async fn end_call_at(
        &self,
        leader: NodeId,
        receive: &Receive,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        self.ask_leader(leader, receive, Instant::now(), deadline, Asked::Wait).await.map(drop)
    }

    /// Leases messages at another node. The result has all records.
    pub(super) async fn receive_at(
        &self,
        leader: NodeId,
        receive: &Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<Found, AttemptError> {
        let ask = |log| async move {
            let asked = self.ask_leader(leader, receive, wait_until, deadline, Asked::Leases(log));
            let (outcome, records) = asked.await?;
            self.relayed_records.fetch_add(records.len() as u64, Ordering::Relaxed);
            Ok::<_, ProposeError>(Found { records, ..leases_of(outcome)? })
        };
        let group = self.router.groups.get(receive.group);
        let log = group.and_then(|group| applied_log(group, leader));
        let found = ask(log).await?;
        if found.is_complete() {
            return Ok(found);
        }
        let wait = OWN_LOG_WAIT_MAX.min(deadline.saturating_duration_since(Instant::now()) / 2);
        if let Some(group) = group
            && let Ok(Some(found)) = timeout(wait, self.complete(group, found, positions(log))).await
        {
            return Ok(found);
        }
        // The same attempt gets the same messages again. They are leased, so no failure may count as a refusal from here on.
        let reason = "no node has read the leased messages";
        match Box::pin(ask(None)).await {
            // The consumer group was paused meanwhile, for example. After this error the edge releases the leases.
            Ok(found) if found.leases.is_empty() => {
                Err(RequestError::Unknown { reason: reason.into() }.into())
            }
            Ok(found) if found.is_complete() => Ok(found),
            _ => Err(AttemptError::Doubt(reason.to_owned())),
        }
    }

    /// Adds the records in `own`, which the leader has left out. `None` if the log does not have them any longer, or fails.
    async fn complete(&self, group: &Group, found: Found, own: Range<u64>) -> Option<Found> {
        let Found { leases, records, .. } = found;
        let places = leases.iter().filter(|lease| is_within(lease, &own));
        let places: Vec<_> = places.map(|lease| (lease.position, lease.length)).collect();
        if places.len() + records.len() != leases.len() {
            return None;
        }
        let (read, is_checked) = self.read_checked(group, Source::Replica, places).await.ok()?;
        let is_checked = is_checked && records.is_empty();
        let mut read = read.into_iter();
        let mut sent = records.into_iter();
        let record = |lease: &LeasedMessage| if is_within(lease, &own) { read.next() } else { sent.next() };
        let records = leases.iter().map(record).collect::<Option<_>>()?;
        Some(Found { leases, records, is_checked, rejection: None })
    }

    async fn ask_leader(
        &self,
        leader: NodeId,
        receive: &Receive,
        wait_until: Instant,
        deadline: Instant,
        asked: Asked,
    ) -> Result<(Outcome, Vec<Bytes>), ProposeError> {
        let (only_wait, own_log) = match asked {
            Asked::Wait => (true, None),
            Asked::Leases(own_log) => (false, own_log),
        };
        let unknown = |reason: &str| ProposeError::Unknown(reason.to_owned());
        let mut client =
            self.router.peers.client(leader, Lane::Requests).map_err(|_| ProposeError::NotLeader(None))?;
        // A wait for several broker groups at once does not belong to the trace of one message.
        let trace_scope = if only_wait { None } else { spans::current() };
        let span = trace_scope.map(|trace_scope| forwarding(&trace_scope, leader, receive.group));
        let now = Instant::now();
        let request = peer::ReceiveRequest {
            group: receive.group.0,
            command: command::encode_receive(receive),
            wait_ms: wait_until.saturating_duration_since(now).as_millis() as u32,
            timeout_ms: deadline.saturating_duration_since(now).as_millis() as u32,
            only_wait,
            target: leader.0,
            sql: match &receive.filter {
                Filter::Sql(text) => text.clone(),
                Filter::All | Filter::AnyOf(_) => String::new(),
            },
            reads_lite_topics: receive.lite.is_some(),
            lite_hashes: receive.lite.clone().unwrap_or_default(),
            span: span.as_ref().map(|span| span.context().to_peer()),
            own_log,
        };
        let response = self.router.answer_of((receive.group, leader), deadline, client.receive(request));
        let response = response.await.map_err(ProposeError::Unknown)?;
        let answer = response.outcome.ok_or_else(|| unknown("the leader's answer is empty"))?;
        Ok((outcome_in(answer)?, response.records))
    }

    /// Answers a peer that takes this node for the leader.
    pub(crate) async fn receive_for_peer(&self, request: peer::ReceiveRequest) -> peer::ReceiveResponse {
        let now = Instant::now();
        let wait_until = now + Duration::from_millis(u64::from(request.wait_ms));
        let deadline = now + Duration::from_millis(u64::from(request.timeout_ms));
        let (outcome, records) = match self.router.groups.get(RaftGroupId(request.group)) {
            None => (Err(ProposeError::NotLeader(None)), Vec::new()),
            Some(group) => match receive_in(&request, group.id) {
                Err(reason) => (Ok(Outcome::Rejected(Rejection::Invalid(reason.into()))), Vec::new()),
                // Only a release sends such a receive: see `ended_calls.rs`.
                Ok(receive) if receive.rules.only_repeats => {
                    self.ended_calls.end(&receive);
                    match group.serves(self.router.id) {
                        true => (Ok(Outcome::Done), Vec::new()),
                        false => (Err(ProposeError::NotLeader(group.leader())), Vec::new()),
                    }
                }
                Ok(receive) if request.only_wait => {
                    let ready = self.until_ready(group, &receive, wait_until).await;
                    (ready.map(|ready| if ready { Outcome::Done } else { received(Vec::new()) }), Vec::new())
                }
                Ok(receive) => {
                    let trace_scope = self.trace_scope_of(request.span.as_ref());
                    // An entry of this leader's term shows that the peer has the same log up to there.
                    let term = group.serving_term(self.router.id);
                    let left_out = positions(request.own_log.filter(|log| Some(log.term) == term));
                    let found = self.receive_here(group, &receive, wait_until, deadline, &left_out);
                    match within(trace_scope, found).await {
                        Ok(Found { rejection: Some(why), .. }) => (Ok(Outcome::Rejected(why)), Vec::new()),
                        Ok(found) => (Ok(received(found.leases)), found.records),
                        Err(error) => (Err(error), Vec::new()),
                    }
                }
            },
        };
        peer::ReceiveResponse { outcome: outcomes_out(vec![outcome]).pop(), records }
    }
}

/// Decodes a receive from a peer.
fn receive_in(request: &peer::ReceiveRequest, group: RaftGroupId) -> Result<Receive, String> {
    let command = command::decode(&request.command).map_err(|error| error.to_string())?;
    let Command::Receive(ReceiveCommand { receive, .. }) = command else {
        return Err("expected a receive, got another command".to_owned());
    };
    let filter = match receive.filter {
        Filter::Sql(_) => Filter::Sql(request.sql.clone()),
        other => other,
    };
    let lite = request.reads_lite_topics.then(|| request.lite_hashes.clone());
    Ok(Receive { group, filter, lite, ..receive })
}

fn received(messages: Vec<LeasedMessage>) -> Outcome {
    Outcome::Received { log_time_ms: 0, messages }
}

/// The applied part of this node's log, if `leader` has proposed its last entry. Later entries may be uncommitted ones of an
/// earlier leader.
fn applied_log(group: &Group, leader: NodeId) -> Option<peer::AppliedLog> {
    let (entry, end) = group.applied_end().filter(|(entry, _)| entry.leader == leader.0)?;
    Some(peer::AppliedLog {
        from: group.store.log().pointers().oldest_position.0,
        to: end.0,
        term: entry.term,
    })
}

fn positions(log: Option<peer::AppliedLog>) -> Range<u64> {
    log.map_or(0..0, |log| log.from..log.to)
}
