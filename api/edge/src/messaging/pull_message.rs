//! `PullMessage`: reads messages of one queue from an offset on, without leases. The client stores the offset.
//!
//! The stream has one status, the messages, the next offset, and the end. The next offset is sent even without messages, so
//! that the client skips messages that the filter excluded.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt};
use machine::catalog::{Catalog, Topic};
use machine::names::QueueKey;
use machine::query::{MessagePlace, Pull, Pulled, PulledPlaces};
use machine::request::{Filter, RequestError};
use proto::v2::pull_message_response::Content;
use proto::v2::{PullMessageRequest, PullMessageResponse, Status};
use tokio::time::{Instant, timeout_at};

use crate::access::permission::NeedsPermission;
use crate::caller::Caller;
use crate::convert::delivered::AskedTopic;
use crate::convert::name::full_name;
use crate::convert::pulled::pulled;
use crate::convert::status::{Fault, ok};
use crate::convert::time;
use crate::delivery::filter;
use crate::delivery::long_poll::{PollBounds, Polling, polling};
use crate::limits::RECEIVE_BATCH_MAX;
use crate::messaging::offsets::shared::{asked_offset, asked_queue, wire_offset, within};
use crate::port::usage::{LimitedResource, Reservation};
use crate::state::EdgeState;

/// The frames of the response.
pub type PullStream = Pin<Box<dyn Stream<Item = Result<PullMessageResponse, tonic::Status>> + Send>>;

/// The result of a pull.
struct Batch {
    asked_offset: u64,
    queue: QueueKey,
    pulled: Pulled,
    asked: AskedTopic,
    unread: Reservation,
}

/// Returns at once, so that the headers are sent; the wait happens inside the stream.
pub fn pull_message(edge: Arc<EdgeState>, caller: Caller, request: PullMessageRequest) -> PullStream {
    let answer = async move {
        match pull(&edge, &caller, request).await {
            Ok(batch) => {
                let status = status(&batch).unwrap_or_else(|fault| fault.status(caller.language()));
                batch_frames(status, batch).left_stream()
            }
            Err(fault) => {
                let status = fault.status(caller.language());
                stream::iter([frame(Content::Status(status))]).right_stream()
            }
        }
    };
    Box::pin(stream::once(answer).flatten())
}

/// The status of a pull. It names the first offset if the requested one was deleted.
fn status(batch: &Batch) -> Result<Status, Fault> {
    let (asked, first) = (batch.asked_offset, batch.pulled.found.first);
    if batch.pulled.found.places.is_empty() {
        return Err(Fault::NoMessage);
    }
    match asked < first {
        false => Ok(ok()),
        true => {
            let message =
                format!("OK, but the offset {asked} was deleted: reading from the first offset {first}");
            Ok(Status { message, ..ok() })
        }
    }
}

/// Converts each record when the client reads it, so a slow client keeps only records in memory, not converted copies.
fn batch_frames(
    status: Status,
    batch: Batch,
) -> impl Stream<Item = Result<PullMessageResponse, tonic::Status>> + Send {
    let Batch { queue, pulled: Pulled { found, records }, asked, mut unread, .. } = batch;
    let next = wire_offset(found.next);
    let messages = found.places.into_iter().zip(records).filter_map(move |(place, record)| {
        unread.shrink(record.len());
        match pulled(queue, &place, record, &asked) {
            Ok(message) => Some(frame(Content::Message(message))),
            Err(error) => {
                tracing::error!(?queue, offset = place.offset, %error, "cannot read a message: leaving it out");
                None
            }
        }
    });
    let head = std::iter::once_with(move || frame(Content::Status(status)));
    let tail = std::iter::once_with(move || frame(Content::NextOffset(next)));
    stream::iter(head.chain(messages).chain(tail))
}

fn frame(content: Content) -> Result<PullMessageResponse, tonic::Status> {
    Ok(PullMessageResponse { content: Some(content) })
}

/// Removes messages that exceeded the topic's time to live.
fn living(pulled: Pulled, ttl_ms: Option<u64>) -> Pulled {
    let Some(ttl_ms) = ttl_ms else { return pulled };
    let now_ms = raft::clock::now_ms();
    let Pulled { mut found, records } = pulled;
    let lives = |place: &MessagePlace| place.stored_ms.saturating_add(ttl_ms) > now_ms;
    let records = found
        .places
        .iter()
        .zip(records)
        .filter(|(place, _)| lives(place))
        .map(|(_, record)| record)
        .collect();
    found.places.retain(lives);
    Pulled { found, records }
}

async fn pull(edge: &EdgeState, caller: &Caller, request: PullMessageRequest) -> Result<Batch, Fault> {
    let client_id = &*edge.access.admit_client(caller, &request)?;
    // Nothing is leased, so frequent pulls cost little: there is no shortest wait.
    let max = Duration::from_millis(edge.options.limits.long_poll_max_ms);
    let bounds = PollBounds { min: Duration::ZERO, max };
    let wish = request.long_polling_timeout.as_ref().and_then(time::duration);
    let Polling { wait, deadline } = polling(wish, caller.timeout(), bounds)?;
    let start = Instant::now();
    let (wait_until, deadline) = (start + wait, start + deadline);
    let asked_offset = asked_offset(request.offset)?;
    let filter = filter::parse(request.filter_expression.as_ref())?;
    edge.clients.seen(client_id, caller);

    let (topic, number) = asked_queue(edge, caller, request.message_queue.as_ref(), deadline).await?;
    let group = full_name(&request.group.clone().unwrap_or_default(), caller.namespace()).into_owned();
    let wanted = Wanted {
        topic: &topic,
        number,
        offset: asked_offset,
        max: request.batch_size,
        filter,
        group: &group,
        wait_until,
        deadline,
    };
    let (pulled, unread) = read(edge, caller, &request, wanted).await?;
    // A replica may lack the newest messages; the leader has them all.
    if !caller.reads_replica() {
        within(asked_offset, number, pulled.found.end)?;
    }
    let resource = request.message_queue.and_then(|queue| queue.topic).unwrap_or_default();
    let full_name = full_name(&resource, caller.namespace()).into_owned();
    let queue = QueueKey { topic: topic.id, number };
    Ok(Batch { asked_offset, queue, pulled, asked: AskedTopic { resource, full_name }, unread })
}

/// The messages that a client wants to read.
#[derive(Clone, Debug)]
pub struct Wanted<'a> {
    /// Their topic.
    pub topic: &'a Topic,
    /// The number of the queue. The topic has it.
    pub number: u32,
    /// The first offset.
    pub offset: u64,
    /// Maximum number of messages.
    pub max: i32,
    /// Which messages.
    pub filter: Filter,
    /// The consumer group that reads. It may not exist.
    pub group: &'a str,
    /// Wait for a message until this time.
    pub wait_until: Instant,
    /// The answer is due at this time.
    pub deadline: Instant,
}

/// Reads messages for a pull of any protocol, while the caller has the permissions that `request` requires. The reservation
/// counts the bytes of the records until the client has read them.
///
/// # Errors
/// If a limit is reached, a permission is missing, or the broker group had no leader until the deadline.
pub async fn read(
    edge: &EdgeState,
    caller: &Caller,
    request: &impl NeedsPermission,
    wanted: Wanted<'_>,
) -> Result<(Pulled, Reservation), Fault> {
    let Wanted { topic, number, offset, max, filter, group, wait_until, deadline } = wanted;
    let _room = edge.usage.reserve(caller.peer(), LimitedResource::LongPolls, 1)?;
    let most = edge.usage.messages_unread(caller.peer())?;
    let pull = Pull {
        queue: QueueKey { topic: topic.id, number },
        group: topic.queues[number as usize],
        offset,
        max: max.clamp(1, RECEIVE_BATCH_MAX).min(most) as u16,
        filter,
        from_replica: caller.reads_replica(),
        max_bytes: None,
    };
    let consumer = edge.node.catalog().consumers.get(group).map(|consumer| consumer.id);
    let _reading = consumer.map(|consumer| edge.readers.begin(consumer, topic.id));
    let pulled = tokio::select! {
        biased;
        pulled = edge.access.while_admitted(caller, request, unless_paused(edge, group, pull, wait_until, deadline)) => pulled?,
        // A stopping node ends its long polls; the clients use another node.
        () = edge.stopping.cancelled() => return Err(RequestError::Stopping.into()),
    };
    let pulled = living(pulled, edge.node.messages().time_to_live_ms(topic, deadline).await?);
    let bytes = pulled.records.iter().map(|record| record.len()).sum();
    if !pulled.records.is_empty() {
        edge.traffic.delivered(pulled.records.len(), bytes);
        edge.counts.delivered(topic.id, consumer, pulled.records.len(), bytes);
    }
    let unread = edge.usage.reserve(caller.peer(), LimitedResource::AnswerBytes, bytes)?;
    Ok((pulled, unread))
}

/// Pulls for a consumer group. While it is paused its queues seem to end at the asked offset, also for a pull that waited already.
async fn unless_paused(
    edge: &EdgeState,
    group: &str,
    pull: Pull,
    wait_until: Instant,
    deadline: Instant,
) -> Result<Pulled, RequestError> {
    let is_paused = |catalog: &Catalog| catalog.consumers.get(group).is_some_and(|it| it.settings.paused);
    loop {
        if is_paused(&edge.node.catalog()) {
            let mut changes = edge.node.catalog_changes();
            let resumed = timeout_at(wait_until, changes.wait_for(|catalog| !is_paused(catalog)));
            if !matches!(resumed.await, Ok(Ok(_))) {
                let found =
                    PulledPlaces { places: Vec::new(), next: pull.offset, first: 0, end: pull.offset };
                return Ok(Pulled { found, records: Vec::new() });
            }
        }
        let pulled = edge.node.messages().pull(pull.clone(), wait_until, deadline).await?;
        if !is_paused(&edge.node.catalog()) {
            return Ok(pulled);
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::names::TopicId;
    use proto::v2::Resource;
    use store::position::LogPosition;
    use wire::edge_limits::EdgeLimits;

    use super::*;
    use crate::port::usage::ResourceUsage;

    fn batch(asked_offset: u64, first: u64, offsets: std::ops::Range<u64>) -> Batch {
        let usage = ResourceUsage::new(&EdgeLimits::default());
        let place = |offset| MessagePlace { offset, stored_ms: 0, position: LogPosition(0), length: 0 };
        let places = offsets.map(place).collect();
        Batch {
            asked_offset,
            queue: QueueKey { topic: TopicId(1), number: 0 },
            pulled: Pulled { found: PulledPlaces { places, next: 9, first, end: 9 }, records: Vec::new() },
            asked: AskedTopic { resource: Resource::default(), full_name: String::new() },
            unread: usage.keep(&Default::default(), LimitedResource::AnswerBytes, 0),
        }
    }

    #[test]
    fn an_offset_that_is_gone_is_said_to_be_and_is_no_error() {
        assert_eq!(status(&batch(5, 5, 5..7)), Ok(ok()));
        let gone = status(&batch(3, 5, 5..7)).unwrap();
        assert_eq!(
            (gone.code, gone.message.as_str()),
            (ok().code, "OK, but the offset 3 was deleted: reading from the first offset 5")
        );
        assert_eq!(status(&batch(9, 5, 9..9)), Err(Fault::NoMessage));
    }
}
