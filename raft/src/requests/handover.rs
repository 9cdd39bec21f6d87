//! Answers the queries of a handover: see [`machine::handover`]. Each queue locks the state machine anew.

use bytes::Bytes;
use machine::catalog::StartFrom;
use machine::handover::{DelayedPage, HandoverQuery, LastPlace, NO_CONSUMER};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId};
use machine::query::{Answer, Query};
use machine::request::RequestError;
use tokio::time::Instant;

use super::Requests;
use super::ask::{AskError, Source, failed};
use crate::group::Group;

impl Requests {
    /// See [`HandoverQuery::Delayed`]. Also returns the records.
    pub(crate) async fn delayed(
        &self,
        (group, queue): (RaftGroupId, QueueKey),
        last: (u64, u64),
        deadline: Instant,
    ) -> Result<(DelayedPage, Vec<Bytes>), RequestError> {
        let query = Query::Handover(HandoverQuery::Delayed(queue, last));
        self.ask_records(group, query, Source::Leader, deadline, deadline).await
    }
}

/// May block on the disk.
pub(super) fn answer(group: &Group, query: HandoverQuery) -> Result<Answer, AskError> {
    Ok(match query {
        HandoverQuery::Owed(queues) => {
            Answer::Owed(queues.into_iter().map(|queue| group.replica().broker().owed(queue)).collect())
        }
        HandoverQuery::DeadLetters(queues) => {
            let mut counts = Vec::new();
            for queue in queues {
                let count = group.replica().broker().dead_letter_counter(queue);
                counts.extend(count().map_err(failed)?);
            }
            Answer::DeadLetterCounts(counts)
        }
        HandoverQuery::Delayed(queue, last) => {
            Answer::Delayed(group.replica().broker().delayed(queue, last).map_err(failed)?)
        }
        HandoverQuery::Starts(consumer, start, queues) => {
            let offsets = queues.into_iter().map(|queue| start_in(group, consumer, queue, start));
            Answer::Numbers(offsets.collect::<Result<_, _>>()?)
        }
        HandoverQuery::Lapsed(queues) => {
            let offsets = queues.into_iter().map(|(queue, expired_ms)| lapsed_in(group, queue, expired_ms));
            Answer::Numbers(offsets.collect::<Result<_, _>>()?)
        }
        HandoverQuery::Lacking(places) => {
            let counts = places.iter().map(|place| group.replica().broker().lacking(place));
            Answer::Numbers(counts.collect::<Result<_, _>>().map_err(failed)?)
        }
        HandoverQuery::Skipped(places) => Answer::Numbers(
            places.iter().map(|it| group.replica().broker().skipped_by_own_progress(it)).collect(),
        ),
        HandoverQuery::Repeated(places) => {
            Answer::Numbers(places.iter().map(|it| group.replica().broker().repeated(it)).collect())
        }
        HandoverQuery::SkippedAfterSeal(places) => {
            let count = |last: &LastPlace| {
                let start = start_in(group, last.place.consumer, last.place.queue, last.start_here)?;
                group.replica().broker().skipped_after_seal(last, start).map_err(failed)
            };
            Answer::Numbers(places.iter().map(count).collect::<Result<_, _>>()?)
        }
        HandoverQuery::Subscribes(topics, consumers) => {
            let subscribes = |id| u64::from(group.replica().broker().subscribes(id, topics.as_ref()));
            Answer::Numbers(consumers.into_iter().map(subscribes).collect())
        }
        HandoverQuery::Taken(lanes) => {
            Answer::Taken(lanes.into_iter().map(|lane| group.replica().broker().taken(lane)).collect())
        }
    })
}

fn lapsed_in(group: &Group, queue: QueueKey, expired_ms: u64) -> Result<u64, AskError> {
    let first = group.replica().broker().first_with_key(queue);
    if expired_ms == 0 {
        return Ok(first);
    }
    Ok(first
        .max(super::pull::look(group, queue, 0, |view| view.first_stored_at(expired_ms.saturating_add(1)))?))
}

fn start_in(
    group: &Group,
    consumer: ConsumerGroupId,
    queue: QueueKey,
    start: StartFrom,
) -> Result<u64, AskError> {
    if let Some(offset) = group.replica().broker().copied_start(consumer, queue, start) {
        return Ok(offset);
    }
    let offset = super::pull::look(group, queue, 0, |view| match start {
        StartFrom::First => Ok(Ok(view.first)),
        StartFrom::Last => Ok(Ok(view.end)),
        StartFrom::Time(time_ms) => view.first_stored_at(time_ms),
    })?;
    if consumer == NO_CONSUMER {
        return group.replica().broker().first_message_from(queue, offset).map_err(failed);
    }
    Ok(offset.min(group.replica().broker().latest_start(consumer, queue)))
}
