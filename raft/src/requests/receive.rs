//! Leases messages for consumers: at the leader, on this node or through a peer, at once or after a wait.

use std::time::Duration;

use bytes::Bytes;
use machine::command;
use machine::command::{Command, ReceiveCommand};
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use machine::outcome::{LeasedMessage, Outcome};
use machine::request::{Delivered, Filter, Receive, Rejection, RequestError, TopicRules};
use proto::peer;
use tokio::sync::futures::OwnedNotified;
use tokio::time::{Instant, timeout_at};

use crate::clock;
use crate::group::Group;
use crate::group::propose::ProposeError;
use crate::group::sql_verdicts::Scan;
use crate::node::NodeInner;
use crate::peers::pool::Lane;
use crate::requests::ask::AskError;
use crate::requests::claims::Claim;
use crate::requests::leader_filter::{LeaderFilter, command_of};
use crate::requests::old_messages::{Ahead, old_until};
use crate::routing::forward::{forwarding, outcome_in, outcomes_out};
use crate::routing::route::{Leader, overloaded};
use crate::spans::{self, within};

/// Extra time for the answer of a peer to travel back.
const ANSWER_MARGIN: Duration = Duration::from_millis(500);

/// The leader's result of a receive: the leases, and the records of their messages.
pub(crate) struct Found {
    pub leases: Vec<LeasedMessage>,
    pub records: Vec<Bytes>,
}

/// A receive that would find messages.
struct Due<'a> {
    command: Bytes,
    /// Whether messages can be in packs.
    has_packs: bool,
    /// Kept until the log has answered. `None`: the receive finds others than unread messages, or old ones.
    claim: Option<Claim<'a>>,
}

/// The messages that a poll has found.
enum Seen<'a> {
    /// The receive would lease some.
    Due(Due<'a>),
    /// Other receives have claimed them all. The future resolves when such a claim ends.
    Claimed(OwnedNotified),
    /// None yet, and the filter has not read them all.
    Unfiltered,
    /// None.
    Nothing,
}

fn unknown(error: AskError) -> ProposeError {
    ProposeError::Unknown(error.to_string())
}

impl NodeInner {
    /// See [`crate::node::Messages::receive`].
    pub(crate) async fn receive(
        &self,
        receive: Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<Vec<Delivered>, RequestError> {
        let lone_retries = self.knows(FeatureLevel::RETRIES);
        let ttl_ms = match receive.rules.ttl_ms {
            0 => 0,
            _ => Box::pin(self.time_to_live_ms(receive.topic, deadline)).await?.unwrap_or(0),
        };
        let receive = Receive { rules: TopicRules { lone_retries, ttl_ms, ..receive.rules }, ..receive };
        let (mut doubt, mut waited) = (None, None);
        loop {
            let result = match self.leader(receive.group) {
                Leader::Here => {
                    let group = self.group(receive.group)?;
                    self.receive_here(group, &receive, wait_until, deadline).await
                }
                Leader::At(id) => self.receive_there(id, &receive, wait_until, deadline).await,
                Leader::Unknown => Err(ProposeError::NotLeader(None)),
            };
            match result {
                Ok(found) => return Ok(delivered(&receive, found)),
                Err(ProposeError::Overloaded) => return Err(overloaded(doubt)),
                // The same attempt gets the same messages again, so a repeat is safe.
                Err(ProposeError::Unknown(reason)) => doubt = Some(reason),
                Err(ProposeError::NotLeader(_) | ProposeError::Stopped) => {}
            }
            if self.is_stopping() {
                return Err(RequestError::Stopping);
            }
            if Instant::now() >= deadline {
                return Err(match doubt {
                    Some(reason) => RequestError::Unknown { reason },
                    None => RequestError::NoLeader { group: receive.group },
                });
            }
            waited.get_or_insert_with(|| self.counters.wait_for_leader());
            self.wait_for_leader_change(receive.group, deadline).await;
        }
    }

    /// See [`crate::node::Messages::wait_ready`].
    pub(crate) async fn wait_ready(
        &self,
        receive: &Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        loop {
            // A leader that is elected later is asked whether there are messages at that moment.
            let until = wait_until.max(Instant::now());
            let found = match self.leader(receive.group) {
                Leader::Here => {
                    let group = self.group(receive.group)?;
                    self.until_ready(group, receive, until).await
                }
                Leader::At(id) => self
                    .ask_leader(id, receive, until, until + ANSWER_MARGIN, true)
                    .await
                    .map(|(outcome, _)| outcome == Outcome::Done),
                Leader::Unknown => Err(ProposeError::NotLeader(None)),
            };
            match found {
                Ok(true) => return Ok(true),
                Ok(false) if Instant::now() >= wait_until => return Ok(false),
                Err(error) if Instant::now() >= deadline => {
                    return Err(match error {
                        ProposeError::Unknown(reason) => RequestError::Unknown { reason },
                        _ => RequestError::NoLeader { group: receive.group },
                    });
                }
                Ok(false) => self.wait_for_leader_change(receive.group, wait_until).await,
                Err(_) => self.wait_for_leader_change(receive.group, deadline).await,
            }
            if self.is_stopping() {
                return Err(RequestError::Stopping);
            }
        }
    }

    /// At the leader: waits until a receive would find messages. Waiting writes nothing to the log.
    pub(crate) async fn until_ready(
        &self,
        group: &Group,
        receive: &Receive,
        wait_until: Instant,
    ) -> Result<bool, ProposeError> {
        let filter = LeaderFilter::of(receive, wait_until)?;
        Ok(self.until_due(group, receive, filter.as_ref(), wait_until).await?.is_some())
    }

    /// As [`NodeInner::until_ready`], but returns the command to propose.
    async fn until_due(
        &self,
        group: &Group,
        receive: &Receive,
        filter: Option<&LeaderFilter>,
        wait_until: Instant,
    ) -> Result<Option<Due<'_>>, ProposeError> {
        let lite = receive.lite.as_ref().map(|hashes| group.wakers.of_lite(receive.topic, hashes));
        loop {
            if !self.until_resumed(receive.consumer, wait_until).await {
                return Ok(None);
            }
            let notify = match &lite {
                Some(lite) => lite.notify.clone(),
                None => group.wakers.of(receive.topic),
            };
            let notified = notify.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            // A poll without an in-flight limit waits only for messages.
            let freed = receive.in_flight_max.map(|_| group.wakers.of_consumer(receive.consumer));
            let unbounded = tokio::sync::Notify::new();
            let freed = freed.as_deref().unwrap_or(&unbounded).notified();
            tokio::pin!(freed);
            freed.as_mut().enable();
            let resolved;
            let receive = match receive.lite {
                None => receive,
                Some(_) => {
                    let queues = group.replica().broker().lite_queues(receive, clock::now_ms());
                    resolved = Receive { queues, lite: None, ..receive.clone() };
                    &resolved
                }
            };
            let mut claimed = None;
            let looked_ms = clock::now_ms();
            if !group.serves(self.id) {
                match self.leader(group.id) {
                    // Elected, but it has not applied an entry of its own term yet (rule R8): it cannot know whether
                    // there are messages.
                    Leader::Here if Instant::now() < wait_until => {}
                    _ => return Err(ProposeError::NotLeader(group.leader())),
                }
            } else {
                match self.look(group, receive, filter).await? {
                    Seen::Due(due) => return Ok(Some(due)),
                    Seen::Claimed(ended) => claimed = Some(ended),
                    Seen::Unfiltered if Instant::now() < wait_until => continue,
                    Seen::Unfiltered | Seen::Nothing => {}
                }
            }
            if Instant::now() >= wait_until {
                return Ok(None);
            }
            let wake = self.next_check(group, receive, looked_ms, wait_until);
            let released = async {
                match claimed {
                    Some(ended) => ended.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = notified => {}
                () = freed => {}
                () = released => {}
                () = tokio::time::sleep_until(wake) => {}
            }
        }
    }

    /// Looks for messages of a receive, and claims them.
    async fn look(
        &self,
        group: &Group,
        receive: &Receive,
        filter: Option<&LeaderFilter>,
    ) -> Result<Seen<'_>, ProposeError> {
        let now_ms = clock::now_ms();
        let (due, room, has_packs, unread) = {
            let replica = group.replica();
            let machine = replica.broker();
            let (is_there, room) =
                (machine.would_deliver(receive, now_ms), machine.has_room(receive, now_ms));
            // A SQL filter must read a message before the receive is proposed.
            let coming = |queue| match room && filter.is_none() && machine.would_take_next(receive, queue) {
                true => group.wakers.coming.count(queue, &receive.filter),
                false => 0,
            };
            let mut unread = machine.only_unread(receive, now_ms);
            for (queue, count) in unread.iter_mut().flatten() {
                // Otherwise the receive wants none of the unread messages.
                let wanted = if is_there || filter.is_some() { *count } else { 0 };
                *count = wanted + coming(*queue);
            }
            let is_coming = filter.is_none() && unread.iter().flatten().any(|(_, count)| *count > 0);
            (is_there || is_coming, room, machine.has_packs(), unread)
        };
        let scan = match filter {
            Some(filter) if room => filter.scan(self, group, receive).await.map_err(unknown)?,
            _ => Scan::default(),
        };
        if !due && !scan.due {
            return Ok(if scan.more { Seen::Unfiltered } else { Seen::Nothing });
        }
        let claim = unread.map(|unread| self.claims.claim(receive.consumer, &unread, receive.max.into()));
        Ok(match claim.transpose() {
            Err(ended) => Seen::Claimed(ended),
            Ok(claim) => {
                let command = command_of(receive, &scan.verdicts);
                Seen::Due(Due { command, has_packs, claim })
            }
        })
    }

    /// The time of the next check if nothing wakes the poll: when the next lease ends, or soon after an election. The last
    /// check was at `looked_ms` or later.
    fn next_check(&self, group: &Group, receive: &Receive, looked_ms: u64, wait_until: Instant) -> Instant {
        if !group.serves(self.id) {
            return (Instant::now() + Duration::from_millis(5)).min(wait_until);
        }
        let next_ms = {
            let replica = group.replica();
            let machine = replica.broker();
            match receive.in_flight_max {
                // The end of any lease makes room.
                Some(_) => machine.next_end_ms(receive.consumer, looked_ms),
                None => machine.next_wake_ms(receive.consumer, receive.topic, &receive.queues),
            }
        };
        match next_ms {
            None => wait_until,
            Some(at_ms) => {
                let wait = Duration::from_millis(at_ms.saturating_sub(clock::now_ms()).max(1));
                (Instant::now() + wait).min(wait_until)
            }
        }
    }

    /// At the leader: leases messages. Waits for some until `wait_until`.
    pub(crate) async fn receive_here(
        &self,
        group: &Group,
        receive: &Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<Found, ProposeError> {
        let filter = LeaderFilter::of(receive, old_until(wait_until, deadline))?;
        loop {
            let due = self.until_due(group, receive, filter.as_ref(), wait_until).await?;
            let Some(Due { command, has_packs, claim }) = due else {
                return Ok(Found { leases: Vec::new(), records: Vec::new() });
            };
            let ahead = match has_packs {
                true => self.read_ahead(group, receive, filter.as_ref(), wait_until, deadline).await,
                false => Ok(Some(Ahead::default())),
            };
            let Some(ahead) = ahead.map_err(unknown)? else {
                return Ok(Found { leases: Vec::new(), records: Vec::new() });
            };
            let command = ahead.command.unwrap_or(command);
            let proposed = group.proposer.propose(vec![command], spans::current())?;
            let outcome = match timeout_at(deadline, proposed).await {
                Ok(Ok(mut answers)) => answers.pop().expect("an answer to each command")?,
                Ok(Err(_)) => return Err(ProposeError::Unknown("the Raft group stopped".to_owned())),
                Err(_) => return Err(ProposeError::Unknown("the log did not answer in time".to_owned())),
            };
            drop(claim);
            let leases = match outcome {
                Outcome::Received { messages, .. } => messages,
                other => return Err(ProposeError::Unknown(format!("expected leases, got {other:?}"))),
            };
            if !leases.is_empty() || Instant::now() >= wait_until {
                let records = self.leased_records(group, &leases, &ahead.records).await;
                return Ok(Found { leases, records: records.map_err(unknown)? });
            }
        }
    }

    async fn ask_leader(
        &self,
        leader: NodeId,
        receive: &Receive,
        wait_until: Instant,
        deadline: Instant,
        only_wait: bool,
    ) -> Result<(Outcome, Vec<Bytes>), ProposeError> {
        let unknown = |reason: &str| ProposeError::Unknown(reason.to_owned());
        let mut client =
            self.peers.client(leader, Lane::Requests).map_err(|_| ProposeError::NotLeader(None))?;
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
        };
        let superseded = self.superseded(receive.group, leader);
        let response = tokio::select! {
            biased;
            response = timeout_at(deadline + ANSWER_MARGIN, client.receive(request)) => response,
            () = superseded => return Err(unknown("another node became the leader")),
        };
        let response = match response {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return Err(unknown(status.message())),
            Err(_) => return Err(unknown("the leader does not answer")),
        };
        let answer = response.outcome.ok_or_else(|| unknown("the leader's answer is empty"))?;
        Ok((outcome_in(answer)?, response.records))
    }

    async fn receive_there(
        &self,
        leader: NodeId,
        receive: &Receive,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<Found, ProposeError> {
        match self.ask_leader(leader, receive, wait_until, deadline, false).await? {
            (Outcome::Received { messages, .. }, records) if messages.len() == records.len() => {
                Ok(Found { leases: messages, records })
            }
            (other, _) => Err(ProposeError::Unknown(format!("expected leases, got {other:?}"))),
        }
    }

    /// Answers a peer that takes this node for the leader.
    pub(crate) async fn receive_for_peer(&self, request: peer::ReceiveRequest) -> peer::ReceiveResponse {
        let now = Instant::now();
        let wait_until = now + Duration::from_millis(u64::from(request.wait_ms));
        let deadline = now + Duration::from_millis(u64::from(request.timeout_ms));
        let (outcome, records) = match self.groups.get(RaftGroupId(request.group)) {
            None => (Err(ProposeError::NotLeader(None)), Vec::new()),
            Some(group) => match receive_in(&request, group.id) {
                Err(reason) => (Ok(Outcome::Rejected(Rejection::Invalid(reason))), Vec::new()),
                Ok(receive) if request.only_wait => {
                    let ready = self.until_ready(group, &receive, wait_until).await;
                    (ready.map(|ready| if ready { Outcome::Done } else { received(Vec::new()) }), Vec::new())
                }
                Ok(receive) => {
                    let trace_scope = self.trace_scope_of(request.span.as_ref());
                    match within(trace_scope, self.receive_here(group, &receive, wait_until, deadline)).await
                    {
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

fn delivered(receive: &Receive, found: Found) -> Vec<Delivered> {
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
        })
        .collect()
}
