//! Queries to Raft groups. The leader answers, on this node or through a peer, or this node's own replica does.

use std::time::Duration;

use bytes::Bytes;
use machine::catalog::Catalog;
use machine::names::{NodeId, RaftGroupId};
use machine::query::{Answer, Query};
use machine::request::RequestError;
use machine::tier::{TierFault, TierGroup};
use proto::peer::{self, ask_response::Kind};
use store::commit_log::ReadError;
use store::position::LogPosition;
use store::record::MessageRecord;
use tokio::time::Instant;

use crate::clock;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{FIND_BYTES_MAX, FRAME_BYTES_TARGET, PACKS_LISTED_AT_ONCE};
use crate::mirrors::requests::cursor_places;
use crate::peers::pool::Lane;
use crate::requests::expected::{Expected, expected};
use crate::requests::{Requests, transactions};
use crate::routing::on_leader::{AttemptError, Wait};
use crate::routing::route::Leader;
use crate::tier::packs::{pack_object, packs_of};

/// Interval at which a new leader checks whether it serves. It must first apply an entry of its own term.
pub(super) const SERVES_SOON: Duration = Duration::from_millis(5);

/// The reason why a query was not answered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader,
    /// The disk or the network failed, or a peer does not understand the query.
    #[error("{0}")]
    Failed(String),
}

impl From<AskError> for AttemptError {
    fn from(error: AskError) -> AttemptError {
        match error {
            AskError::NotLeader => AttemptError::NotLeader,
            AskError::Failed(reason) => AttemptError::Doubt(reason),
        }
    }
}

/// An answer, and the records of its messages.
pub(crate) type Answered = (Answer, Vec<Bytes>);

/// The replica that answers a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The leader.
    Leader,
    /// This node's own replica, with the entries it has applied.
    Replica,
}

impl Requests {
    /// Sends a query to a Raft group. Repeats it until it succeeds or the deadline passes: a query changes nothing.
    pub(super) async fn ask_records<T: Expected>(
        &self,
        group: RaftGroupId,
        question: Query,
        source: Source,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<(T, Vec<Bytes>), RequestError> {
        self.ask_records_within(group, question, source, (wait_until, deadline), deadline).await
    }

    /// As [`Requests::ask_records`], but begins no further attempt after `repeat_until`.
    pub(super) async fn ask_records_within<T: Expected>(
        &self,
        group: RaftGroupId,
        question: Query,
        source: Source,
        (wait_until, deadline): (Instant, Instant),
        repeat_until: Instant,
    ) -> Result<(T, Vec<Bytes>), RequestError> {
        // Without a replica on this node only the leader can answer.
        let source = if self.router.groups.get(group).is_some() { source } else { Source::Leader };
        let question = &question;
        let attempt = |leader| async move {
            match (source, leader) {
                (Source::Replica, _) | (_, Leader::Here) => {
                    Ok(self.answer(self.router.group(group)?, question.clone(), source, wait_until).await?)
                }
                (_, Leader::At(id)) => Ok(self.ask_peer(id, group, question, wait_until, deadline).await?),
                (_, Leader::Unknown) => Err(AttemptError::NotLeader),
            }
        };
        let (answer, records) = self.router.on_leader(group, repeat_until, Wait::Counted, attempt).await?;
        Ok((expected(question, answer, records.len())?, records))
    }

    /// As [`Requests::ask_records`], for a query to the leader whose answer has no records.
    pub(crate) async fn ask<T: Expected>(
        &self,
        group: RaftGroupId,
        question: Query,
        deadline: Instant,
    ) -> Result<T, RequestError> {
        Ok(self.ask_records(group, question, Source::Leader, deadline, deadline).await?.0)
    }

    /// Answers from this node's replica. As the leader it answers only if it serves (rule R8).
    async fn answer(
        &self,
        group: &Group,
        question: Query,
        source: Source,
        wait_until: Instant,
    ) -> Result<Answered, AskError> {
        match question {
            Query::Pull(pull) => {
                let (mut found, records) = self.read_here(group, pull.into(), source, wait_until).await?;
                Ok((Answer::Pulled(found.pop().expect("the first queue is always read").1), records))
            }
            Query::Read(read) => {
                let (found, records) = self.read_here(group, read, source, wait_until).await?;
                Ok((Answer::Read(found), records))
            }
            Query::Applied => {
                let term = self.until_serving(group, source, wait_until).await?;
                let index = group.replica().applied().map_or(0, |applied| applied.index);
                Ok((Answer::Offset(self.confirmed(group, term, index).await?), Vec::new()))
            }
            Query::Transactions { max } => {
                let term = self.until_serving(group, source, wait_until).await?;
                let found = transactions::places(group.replica().broker(), max);
                let found = self.confirmed(group, term, found).await?;
                let places = found.iter().map(|it| (it.message.position, it.message.length)).collect();
                let records = self.read_without_bodies(group, source, places).await?;
                Ok((Answer::Transactions(found), records))
            }
            Query::Pause => Ok((Answer::Offset(self.pause_here(group, wait_until).await?), Vec::new())),
            Query::Resume => {
                group.resume();
                Ok((Answer::Offset(0), Vec::new()))
            }
            Query::Newest(wanted) => self.newest_here(group, wanted, source, wait_until).await,
            Query::Tier => {
                let term = self.until_serving(group, source, wait_until).await?;
                let report = self.confirmed(group, term, self.tier_report(group)).await?;
                Ok((Answer::Tier(report), Vec::new()))
            }
            other => {
                let term = self.until_serving(group, source, wait_until).await?;
                let held = group.clone();
                // A timer that is asked for by its key keeps its body, because a move publishes its record again.
                let is_list = matches!(&other, Query::Timers(wanted) if wanted.key.is_none());
                let answer = match other {
                    Query::Find(search) => {
                        Answer::Found(Box::pin(self.find_here(group, source, search)).await?)
                    }
                    Query::Frame { position, put } => {
                        let find = move || match put {
                            None => super::find_frame::that_stored(held.store.log(), LogPosition(position)),
                            Some((queue, stored_ms)) => super::find_frame::that_put(&held, queue, stored_ms),
                        };
                        Answer::Frame(
                            self.read_log((group.id, source), FRAME_BYTES_TARGET as u64, find).await?.0,
                        )
                    }
                    other => {
                        let catalog = self.router.catalog.latest();
                        blocking(move || answer_at_once(&held, &catalog, other)).await?
                    }
                };
                let answer = self.confirmed(group, term, answer).await?;
                let places = match &answer {
                    Answer::Found(found) => found.places.iter().map(|at| (at.position, at.length)).collect(),
                    Answer::Timers(found) => found.places.iter().map(|at| (at.position, at.length)).collect(),
                    Answer::Records(found) => {
                        found.iter().flatten().map(|at| (at.position, at.length)).collect()
                    }
                    Answer::Delayed(page) => {
                        page.records.iter().map(|at| (LogPosition(at.0), at.1)).collect()
                    }
                    _ => Vec::new(),
                };
                let records = match is_list {
                    true => self.read_without_bodies(group, source, places).await?,
                    false => self.read_records(group, source, places).await?,
                };
                Ok((answer, records))
            }
        }
    }

    /// Reads the records of a list that is limited only by a count. With their bodies they could exceed the limit of an answer to
    /// a peer. A record that cannot be decoded becomes empty.
    async fn read_without_bodies(
        &self,
        group: &Group,
        source: Source,
        mut places: Vec<(LogPosition, u32)>,
    ) -> Result<Vec<Bytes>, AskError> {
        let without_body = |bytes: &Bytes| match MessageRecord::decode(bytes) {
            Ok(record) => MessageRecord { body: Bytes::new(), ..record }.encode(),
            Err(_) => Bytes::new(),
        };
        let mut records = Vec::with_capacity(places.len());
        while !places.is_empty() {
            let mut bytes = 0;
            let too_much = places.iter().position(|place| {
                bytes += place.1 as usize;
                bytes > FIND_BYTES_MAX
            });
            let later = places.split_off(too_much.unwrap_or(places.len()).max(1));
            let read = self.read_records(group, source, places).await?;
            records.extend(read.iter().map(without_body));
            places = later;
        }
        Ok(records)
    }

    /// Waits until this replica may answer. Fails if another node leads. Returns the term in which this node serves as the
    /// leader, or `None` if any replica may answer. After reading, the caller must pass it to [`Requests::confirmed`].
    pub(super) async fn until_serving(
        &self,
        group: &Group,
        source: Source,
        wait_until: Instant,
    ) -> Result<Option<u64>, AskError> {
        if source == Source::Replica {
            return Ok(None);
        }
        loop {
            let term = group.serving_term(self.router.id);
            if term.is_some() {
                return Ok(term);
            }
            match self.router.leader(group.id) {
                // Elected, but it has not applied an entry of its own term yet.
                Leader::Here if Instant::now() < wait_until => {
                    tokio::time::sleep_until((Instant::now() + SERVES_SOON).min(wait_until)).await;
                }
                _ => return Err(AskError::NotLeader),
            }
        }
    }

    /// Returns what was read from this replica if this node still leads in `term`, which is from
    /// [`Requests::until_serving`]. A leader that was replaced meanwhile may have read outdated data.
    pub(crate) async fn confirmed<T>(
        &self,
        group: &Group,
        term: Option<u64>,
        read: T,
    ) -> Result<T, AskError> {
        let leads = match term {
            Some(term) => group.still_leads(term).await,
            None => true,
        };
        if leads { Ok(read) } else { Err(AskError::NotLeader) }
    }

    pub(super) async fn ask_peer(
        &self,
        leader: NodeId,
        group: RaftGroupId,
        question: &Query,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<Answered, AskError> {
        let mut client = self.router.peers.client(leader, Lane::Requests).map_err(|_| AskError::NotLeader)?;
        let wait = wait_until.saturating_duration_since(Instant::now());
        let request = peer::AskRequest {
            group: group.0,
            question: question.to_json().into(),
            wait_ms: wait.as_millis() as u32,
            target: leader.0,
        };
        let response = self.router.answer_of((group, leader), deadline, client.ask(request)).await;
        let response = response.map_err(AskError::Failed)?;
        match response.kind() {
            Kind::Answered => {
                let answer = Answer::from_json(&response.answer);
                let answer = answer.map_err(|error| AskError::Failed(format!("node {leader}: {error}")))?;
                Ok((answer, response.records))
            }
            Kind::NotLeader => Err(AskError::NotLeader),
            Kind::Failed | Kind::Unspecified => Err(AskError::Failed(response.reason)),
        }
    }

    /// Answers a peer that takes this node for the leader.
    pub(crate) async fn answer_peer(&self, request: peer::AskRequest) -> peer::AskResponse {
        let wait_until = Instant::now() + Duration::from_millis(u64::from(request.wait_ms));
        let answered = match (self.router.groups.get(RaftGroupId(request.group)), request.question) {
            (None, _) => Err(AskError::NotLeader),
            (Some(group), question) => match Query::from_json(&question) {
                Ok(question) => self.answer(group, question, Source::Leader, wait_until).await,
                Err(error) => {
                    Err(AskError::Failed(format!("node {} does not understand: {error}", self.router.id)))
                }
            },
        };
        let mut response = peer::AskResponse::default();
        match answered {
            Ok((answer, records)) => {
                response.set_kind(Kind::Answered);
                response.answer = answer.to_json().into();
                response.records = records;
            }
            Err(AskError::NotLeader) => response.set_kind(Kind::NotLeader),
            Err(AskError::Failed(reason)) => {
                response.set_kind(Kind::Failed);
                response.reason = reason;
            }
        }
        response
    }

    /// The state of tiered storage in a broker group that this node leads.
    fn tier_report(&self, group: &Group) -> Option<TierGroup> {
        match &self.tier {
            Some(tier) => {
                // A new leader has packs before its first pass over them ends.
                let report = tier.report_of(group.id).or_else(|| packs_of(group, self.router.id))?;
                Some(tier.with_audit(report))
            }
            None => {
                let fault =
                    TierFault { since_ms: clock::now_ms(), text: errors::tier_unreadable().to_string() };
                Some(TierGroup { fault: Some(fault), ..packs_of(group, self.router.id)? })
            }
        }
    }
}

/// Answers queries that do not wait.
fn answer_at_once(group: &Group, catalog: &Catalog, question: Query) -> Result<Answer, AskError> {
    match question {
        Query::Lease { consumer, queue, offset } => {
            Ok(Answer::Lease(group.replica().broker().lease_of(consumer, queue, offset)))
        }
        Query::IsPulled { consumer, queue } => {
            Ok(Answer::IsPulled(group.replica().broker().is_pulled(consumer, queue)))
        }
        Query::Skips { consumer, queue, next, start } => {
            Ok(Answer::Offset(group.replica().broker().unacked_skipped(consumer, queue, next, start)))
        }
        Query::Records(offsets) => {
            super::records::places(group, &offsets).map(Answer::Records).map_err(failed)
        }
        Query::Subscriptions { after, max } => {
            Ok(Answer::Subscriptions(group.replica().broker().subscriptions(after, max)))
        }
        Query::Places { queues, consumer: Some(consumer), start: Some(start) } => {
            super::lag::places(group, catalog, (consumer, start), &queues).map(Answer::Places).map_err(failed)
        }
        Query::Places { queues, consumer, .. } => {
            let replica = group.replica();
            let places = queues.into_iter().map(|queue| replica.broker().queue_place(queue, consumer));
            Ok(Answer::Places(places.collect()))
        }
        Query::Cursors { queues, consumers } => {
            Ok(Answer::Cursors(cursor_places(group, &queues, &consumers)))
        }
        Query::Sealed { mut topics } => {
            let replica = group.replica();
            topics.retain(|topic| replica.broker().is_sealed(*topic));
            Ok(Answer::Sealed(topics))
        }
        Query::Handover(query) => super::handover::answer(group, query),
        Query::OffsetAt { queue, time_ms } => {
            super::pull::look(group, queue, 0, |view| view.first_stored_at(time_ms)).map(Answer::Offset)
        }
        Query::Journal { queue, offset, consumer, since_ms } => {
            let journal = group.replica().broker().journal();
            let found = journal.find(queue, offset, consumer, since_ms);
            found.map(Answer::Journal).map_err(failed)
        }
        Query::Failures(messages) => {
            let found = group.replica().broker().failures(&messages);
            found.map(Answer::Failures).map_err(failed)
        }
        Query::Delivery { consumer, queue, offset, order_hash } => {
            let replica = group.replica();
            Ok(Answer::Delivery(replica.broker().delivery(
                consumer,
                queue,
                offset,
                order_hash,
                clock::now_ms(),
            )))
        }
        Query::Timers(wanted) => {
            let found = group.replica().broker().timers(wanted);
            found.map(Answer::Timers).map_err(failed)
        }
        Query::Unsettled { topic, generation, consumers } => {
            let replica = group.replica();
            let unsettled = |consumer| replica.broker().unacked_before(topic, generation, consumer);
            Ok(Answer::Unsettled(consumers.into_iter().map(unsettled).collect()))
        }
        Query::Known { topic, generation, queues, ids, held } => {
            let replica = group.replica();
            let machine = replica.broker();
            let answers =
                || machine.known_messages(topic, &ids, &held.into_iter().collect(), clock::now_ms());
            let is_fenced =
                machine.spread_generation(topic) >= generation && machine.fenced_queues(topic) >= queues;
            Ok(Answer::Known(is_fenced.then(answers)))
        }
        Query::Packs { after, max } => {
            let packs = group.replica().broker().packs_after(after, max.min(PACKS_LISTED_AT_ONCE));
            Ok(Answer::Packs(packs.iter().map(|pack| pack_object(group.id, pack)).collect()))
        }
        Query::Find(_)
        | Query::Frame { .. }
        | Query::Pull(_)
        | Query::Read(_)
        | Query::Applied
        | Query::Transactions { .. }
        | Query::Newest(_)
        | Query::Tier
        | Query::Pause
        | Query::Resume => Err(AskError::Failed("expected a query that does not wait".to_owned())),
    }
}

/// Runs work that may block on the disk outside of the async threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, AskError> + Send + 'static,
) -> Result<T, AskError> {
    let done = crate::platform::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(AskError::Failed(error.to_string())))
}

pub(crate) fn cannot_read(error: ReadError) -> AskError {
    AskError::Failed(format!("cannot read the log: {error}"))
}

pub(crate) fn failed(error: impl std::fmt::Display) -> AskError {
    AskError::Failed(error.to_string())
}
