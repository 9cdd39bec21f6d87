//! Lists and recalls timers: delayed messages that are not due yet.

use bytes::Bytes;
use machine::catalog::Topic;
use machine::command;
use machine::features::FeatureLevel;
use machine::names::{RaftGroupId, TopicId};
use machine::query::{Query, TimerPlace, TimersFound, TimersWanted};
use machine::request::{RequestError, Timer};
use tokio::time::Instant;

use crate::limits::TIMERS_SEARCHED_FOR;
use crate::requests::ask::Source;
use crate::requests::{Messages, Search};
use crate::routing::Reply;

/// A delayed message that is not due yet, with its record.
#[derive(Clone, Debug)]
pub struct WaitingMessage {
    /// Identifies the message.
    pub timer: Timer,
    /// The record. It has its body only if the timer was found by its key.
    pub record: Bytes,
}

/// The result of a search for timers.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    /// In ascending order of due times.
    pub messages: Vec<WaitingMessage>,
    /// Number of timers in all topics.
    pub total: u64,
    /// There are more timers with later due times.
    pub more: bool,
}

impl<'a> Search<'a> {
    /// Timers in ascending order of their due times: delayed messages that are not due yet. At most `wanted.max` from
    /// each broker group.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn timers(self, wanted: TimersWanted, deadline: Instant) -> Reply<'a, Waiting> {
        Box::pin(async move {
            let mut waiting = Waiting::default();
            let mut cut_at_ms = None;
            let now = Instant::now();
            let until = now + TIMERS_SEARCHED_FOR.min(deadline.saturating_duration_since(now) / 2);
            for group in self.router.broker_groups() {
                let cut = self.add_timers(group, wanted, &mut waiting, until, deadline).await?;
                cut_at_ms = cut_at_ms.into_iter().chain(cut).min();
            }
            // If the list of one broker group is incomplete, later timers of the others belong on a later page.
            if let Some(cut_at_ms) = cut_at_ms {
                waiting.messages.retain(|message| message.timer.due_ms <= cut_at_ms);
                waiting.more = true;
            }
            waiting
                .messages
                .sort_by_key(|message| (message.timer.due_ms, message.timer.group, message.timer.number));
            Ok(waiting)
        })
    }

    /// Adds the timers of a broker group. Its leader scans a limited number for each query, so queries follow each other `until`
    /// that time. Returns the due time at which the list is cut.
    async fn add_timers(
        &self,
        group: RaftGroupId,
        mut wanted: TimersWanted,
        waiting: &mut Waiting,
        until: Instant,
        deadline: Instant,
    ) -> Result<Option<u64>, RequestError> {
        let mut listed = 0;
        let mut first_count = None;
        loop {
            let question = Query::Timers(wanted);
            let (found, records): (TimersFound, _) =
                self.requests.ask_records(group, question, Source::Leader, deadline, deadline).await?;
            listed += found.places.len() as u64;
            wanted.max = wanted.max.saturating_sub(found.places.len());
            waiting.messages.extend(found.places.into_iter().zip(records).map(|it| waiting_in(group, it)));
            // If the count has changed between two queries, it says nothing about the list.
            let is_same = *first_count.get_or_insert(found.of_topic) == found.of_topic;
            let is_whole = is_same && found.of_topic == Some(listed);
            match found.next.filter(|_| !is_whole && wanted.max > 0 && Instant::now() < until) {
                Some(next) => (wanted.from_ms, wanted.from_number) = next,
                None => {
                    waiting.total += found.total;
                    return Ok(found.cut_at_ms.filter(|_| !is_whole));
                }
            }
        }
    }
}

impl<'a> Messages<'a> {
    /// The timer of a topic that has this hash of a timer key, unless it is due. Such timers are all in the topic's first queue.
    ///
    /// # Errors
    /// Below [`FeatureLevel::WORK_QUEUES`], and if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn timer_with_key(
        self,
        topic: &'a Topic,
        key: u128,
        deadline: Instant,
    ) -> Reply<'a, Option<WaitingMessage>> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::WORK_QUEUES)?;
            let question = Query::Timers(TimersWanted {
                topic: Some(topic.id),
                from_ms: 0,
                from_number: 0,
                max: 1,
                key: Some(key),
            });
            let (found, records): (TimersFound, _) = self
                .requests
                .ask_records(topic.queues[0], question, Source::Leader, deadline, deadline)
                .await?;
            Ok(found.places.into_iter().zip(records).next().map(|found| waiting_in(topic.queues[0], found)))
        })
    }

    /// Recalls a timer: a delayed message that is not due yet.
    ///
    /// # Errors
    /// [`machine::request::Rejection::NotWaiting`] if the message is visible already, was recalled, or never existed.
    #[inline(never)]
    pub fn recall(self, timer: Timer, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            self.router.submit_done(timer.group, command::encode_recall(&timer), deadline).await
        })
    }
}

fn waiting_in(group: RaftGroupId, (place, record): (TimerPlace, Bytes)) -> WaitingMessage {
    let TimerPlace { due_ms, number, topic, id, .. } = place;
    WaitingMessage { timer: Timer { group, topic: TopicId(topic), due_ms, number, id }, record }
}
