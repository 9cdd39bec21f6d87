//! `ReceiveMessage`: leases messages, after a wait if there are none.
//!
//! The stream has one status, the messages, one delivery timestamp, and the end.

use std::cmp::Reverse;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt};
use machine::catalog::{ConsumerGroup, Topic, TopicType};
use machine::hash::hash64;
use machine::request::{Delivered, Filter, Receive, RequestError, TopicRules};
use proto::v2::receive_message_response::Content;
use proto::v2::{Message, ReceiveMessageRequest, ReceiveMessageResponse};
use raft::clock;
use raft::spans::within;
use tokio::time::Instant;
use wire::values::Millis;

use crate::caller::Caller;
use crate::convert::delivered::{self, AskedTopic};
use crate::convert::message::lite_group;
use crate::convert::name::full_name;
use crate::convert::plain_body::unpack_for;
use crate::convert::status::{ClientLanguage, Fault, ok};
use crate::convert::time;
use crate::delivery::long_poll::{PollBounds, Polling, polling};
use crate::delivery::undelivered::{Poller, Unanswered, Unsent};
use crate::delivery::{filter, groups};
use crate::limits::{AUTO_RENEW_LEASE, INVISIBLE_MAX, INVISIBLE_MIN, RECEIVE_BATCH_MAX, RECEIVE_ERROR_PAUSE};
use crate::messaging::dead_letter_origin::{self, Attempts};
use crate::messaging::resolve;
use crate::port::usage::{LimitedResource, Reservation};
use crate::session::lite::LiteSubscription;
use crate::state::EdgeState;
use crate::traces::calls::{self, Deliveries};

/// The frames of the response.
pub type ReceiveStream = Pin<Box<dyn Stream<Item = Result<ReceiveMessageResponse, tonic::Status>> + Send>>;

/// The result of a poll.
struct Batch {
    delivered: Unsent,
    asked: AskedTopic,
    invisible: Duration,
    attempts: Attempts,
    unread: Reservation,
}

/// Returns at once, so that the headers are sent; the wait happens inside the stream.
pub fn receive_message(
    edge: Arc<EdgeState>,
    caller: Caller,
    request: ReceiveMessageRequest,
) -> ReceiveStream {
    let answer = async move {
        let traces = edge.options.traces.as_ref();
        let call = calls::receive(traces, &caller, &request);
        let deliveries = Deliveries::begin(traces, &edge.node, &caller, &request, &call);
        match within(call.trace_scope(), poll(&edge, &caller, request)).await {
            Ok(batch) => {
                call.ended(None);
                batch_frames(batch, deliveries, caller.language()).left_stream()
            }
            Err(fault) => {
                let status = fault.status(caller.language());
                call.ended(Some(&status));
                pace(&edge, &fault, caller.language()).await;
                let mut frames = vec![frame(Content::Status(status))];
                if fault == Fault::NoMessage {
                    frames.push(delivery_frame());
                }
                stream::iter(frames).right_stream()
            }
        }
    };
    Box::pin(stream::once(answer).flatten())
}

/// Delays an error: the Go client retries 20 ms after any error except a temporary refusal, and other clients after a temporary
/// refusal.
async fn pace(edge: &EdgeState, fault: &Fault, language: ClientLanguage) {
    let paced = match fault {
        Fault::NoMessage => false,
        Fault::Request(_) => true,
        _ => language == ClientLanguage::Go,
    };
    if paced {
        tokio::select! {
            () = tokio::time::sleep(RECEIVE_ERROR_PAUSE) => {}
            () = edge.stopping.cancelled() => {}
        }
    }
}

/// Converts each record when the client reads it, so a slow client keeps only records in memory, not converted copies.
fn batch_frames(
    batch: Batch,
    deliveries: Option<Deliveries>,
    language: ClientLanguage,
) -> impl Stream<Item = Result<ReceiveMessageResponse, tonic::Status>> + Send {
    let Batch { delivered, asked, invisible, attempts, mut unread } = batch;
    let readable = move |delivered: Delivered| {
        unread.shrink(delivered.record.len());
        let mut message = readable(&delivered, &asked, invisible)?;
        unpack_for(language, &mut message);
        if let Some(deliveries) = &deliveries {
            deliveries.deliver(&mut message, &delivered);
        }
        Some(message)
    };
    let messages = delivered.filter_map(readable).map(move |mut message| {
        dead_letter_origin::mark(&mut message, &attempts);
        frame(Content::Message(message))
    });
    let head = std::iter::once_with(|| frame(Content::Status(ok())));
    let tail = std::iter::once_with(delivery_frame);
    stream::iter(head.chain(messages).chain(tail))
}

fn readable(delivered: &Delivered, asked: &AskedTopic, invisible: Duration) -> Option<Message> {
    match delivered::delivered(delivered, asked, invisible) {
        Ok(message) => Some(message),
        Err(error) => {
            // The message is not lost: its lease expires, and after the last attempt it becomes a dead letter.
            tracing::error!(receipt = ?delivered.receipt, %error, "cannot read a message: it stays leased");
            None
        }
    }
}

fn frame(content: Content) -> Result<ReceiveMessageResponse, tonic::Status> {
    Ok(ReceiveMessageResponse { content: Some(content) })
}

fn delivery_frame() -> Result<ReceiveMessageResponse, tonic::Status> {
    frame(Content::DeliveryTimestamp(time::wire_timestamp(clock::now_ms())))
}

async fn poll(edge: &EdgeState, caller: &Caller, request: ReceiveMessageRequest) -> Result<Batch, Fault> {
    let client_id = &*edge.access.admit_client(caller, &request)?;
    let bounds = PollBounds {
        min: Duration::from_millis(edge.options.limits.long_poll_min_ms),
        max: Duration::from_millis(edge.options.limits.long_poll_max_ms),
    };
    let wish = request.long_polling_timeout.as_ref().and_then(time::duration);
    let Polling { wait, deadline } = polling(wish, caller.timeout(), bounds)?;
    let start = Instant::now();
    let (wait_until, deadline) = (start + wait, start + deadline);
    let invisible = invisible(&request)?;
    let tags = filter::parse(request.filter_expression.as_ref())?;
    let _room = edge.usage.reserve(caller.peer(), LimitedResource::LongPolls, 1)?;
    let most = edge.usage.messages_unread(caller.peer())?;
    edge.clients.seen(client_id, caller);

    let queue = request.message_queue.as_ref();
    let resource = queue.and_then(|queue| queue.topic.clone()).unwrap_or_default();
    let topic_name = full_name(&resource, caller.namespace()).into_owned();
    let group = request.group.clone().unwrap_or_default();
    let group = full_name(&group, caller.namespace());
    let mut topic = resolve::topic_or_plan(edge, caller, &topic_name, deadline).await?;
    if resolve::is_planned(&topic) {
        resolve::waiting_consumer(edge, caller, &group, deadline).await?;
        let created = async { Ok::<_, Fault>(resolve::created_topic(edge, &topic_name, wait_until).await) };
        topic = edge.access.while_admitted(caller, &request, created).await?.ok_or(Fault::NoMessage)?;
    }
    let consumer = resolve::consumer(edge, caller, &group, topic.kind == TopicType::Fifo, deadline).await?;
    if edge.clients.remoting.reads(&consumer.name) {
        return Err(Fault::Forbidden(format!(
            "consumer group {} has consumers of RocketMQ 4, which read without leases: stop them, or use another consumer group",
            consumer.name
        )));
    }
    let _reading = edge.readers.begin(consumer.id, topic.id);

    let wanted = Wanted {
        queue: polled_queue(&request, &topic, consumer.fifo),
        max: request.batch_size.clamp(1, RECEIVE_BATCH_MAX).min(most) as u16,
        invisible,
        auto_renew: request.auto_renew,
        client: hash64(client_id.as_bytes()),
        attempt: attempt(request.attempt_id.as_deref()),
        filter: tags,
    };
    let receives = receives(edge, &topic, &consumer, &wanted, deadline).await?;
    let can_repeat = request.attempt_id.as_ref().is_some_and(|id| !id.is_empty());
    let poller = Poller { clients: edge.clients.clone(), can_repeat };
    let (mut unanswered, until) = (Unanswered::new(poller.clone()), (wait_until, deadline));
    let received = async {
        match topic.kind {
            TopicType::Lite => {
                let whose = (client_id, &topic, &consumer);
                receive_lite(edge, &mut unanswered, whose, &receives, until).await
            }
            _ => groups::receive(&edge.node, &mut unanswered, &receives, until).await,
        }
    };
    let delivered = tokio::select! {
        biased;
        delivered = edge.access.while_admitted(caller, &request, received) => delivered,
        error = edge.node.failed_alone() => Err(error.into()),
        // A stopping node ends its long polls; the clients use another node.
        () = edge.stopping.cancelled() => Ok(Vec::new()),
    };
    unanswered.answered();
    let delivered = delivered?;
    if delivered.is_empty() {
        return Err(Fault::NoMessage);
    }
    let (count, bytes) = (delivered.len(), delivered.iter().map(|delivered| delivered.record.len()).sum());
    let delivered = Unsent::new(poller, delivered);
    let unread = match edge.usage.reserve(caller.peer(), LimitedResource::AnswerBytes, bytes) {
        Ok(unread) => unread,
        Err(fault) => {
            delivered.release();
            return Err(fault);
        }
    };
    edge.traffic.delivered(count, bytes);
    edge.counts.delivered(topic.id, Some(consumer.id), count, bytes);
    let attempts = dead_letter_origin::attempts(&edge.node, &topic, delivered.as_slice(), deadline).await;
    let asked = AskedTopic { resource, full_name: topic_name };
    Ok(Batch { delivered, asked, invisible, attempts, unread })
}

/// The request of a consumer to each broker group.
struct Wanted {
    queue: Option<u32>,
    max: u16,
    invisible: Duration,
    auto_renew: bool,
    client: u64,
    attempt: u64,
    filter: Filter,
}

/// The queue that the request reads; `None`: all queues. Only the push consumer of a FIFO group reads single queues. Other
/// clients read all queues, whatever id they send. A simple consumer rotates through the queues of its route, which stand for
/// nodes, and would wait at an empty queue while another has messages.
fn polled_queue(request: &ReceiveMessageRequest, topic: &Topic, fifo: bool) -> Option<u32> {
    // The levels of a priority topic are also read together: the highest one comes first. Lite topics have queues of their own.
    let fifo = fifo && !matches!(topic.kind, TopicType::Priority | TopicType::Lite);
    let id = request.message_queue.as_ref().map_or(-1, |queue| queue.id);
    let number = u32::try_from(id).ok()?;
    (fifo && request.auto_renew && (number as usize) < topic.queues.len()).then_some(number)
}

fn invisible(request: &ReceiveMessageRequest) -> Result<Duration, Fault> {
    if request.auto_renew {
        return Ok(AUTO_RENEW_LEASE);
    }
    let asked = request.invisible_duration.as_ref().and_then(time::duration).unwrap_or_default();
    if (INVISIBLE_MIN..=INVISIBLE_MAX).contains(&asked) {
        return Ok(asked);
    }
    Err(Fault::IllegalInvisibleTime(format!(
        "the invisible duration is {}; it must be between {} and {}",
        Millis(asked.as_millis() as u64),
        Millis(INVISIBLE_MIN.as_millis() as u64),
        Millis(INVISIBLE_MAX.as_millis() as u64)
    )))
}

/// The number of this receive attempt: a repeated attempt gets the same batch again. Never 0.
fn attempt(attempt_id: Option<&str>) -> u64 {
    match attempt_id.filter(|id| !id.is_empty()) {
        Some(id) => hash64(id.as_bytes()),
        None => rand::random::<u64>().max(1),
    }
}

/// Creates one receive for each broker group. The attempt number rotates the order of groups and queues: a repeated attempt
/// reads in the same order, and different attempts spread over them.
async fn receives(
    edge: &EdgeState,
    topic: &Topic,
    consumer: &ConsumerGroup,
    wanted: &Wanted,
    deadline: Instant,
) -> Result<Vec<Receive>, Fault> {
    let mut groups = match wanted.queue {
        Some(number) => vec![topic.queues[number as usize]],
        None => topic.groups(),
    };
    let turn = wanted.attempt as usize % groups.len().max(1);
    groups.rotate_left(turn);
    let dead_letters = resolve::dead_letter_queues(&edge.node, consumer, &groups, deadline).await?;
    let rules = TopicRules {
        by_priority: topic.kind == TopicType::Priority,
        ttl_ms: topic.settings.ttl_ms.unwrap_or(0),
        // The node sets it if all nodes support it.
        lone_retries: false,
    };
    let receive = |(group, dead_letters)| {
        let mut queues: Vec<u32> = match wanted.queue {
            Some(number) => vec![number],
            None => topic.queues_of(group).map(|queue| queue.number).collect(),
        };
        if topic.kind == TopicType::Priority {
            queues.sort_unstable_by_key(|number| Reverse(*number));
        } else {
            let turn = (wanted.attempt >> 32) as usize % queues.len().max(1);
            queues.rotate_left(turn);
        }
        Receive {
            consumer: consumer.id,
            topic: topic.id,
            group,
            queues,
            max: wanted.max,
            invisible_ms: wanted.invisible.as_millis() as u64,
            fifo: consumer.fifo,
            auto_renew: wanted.auto_renew,
            client: wanted.client,
            attempt: wanted.attempt,
            filter: wanted.filter.clone(),
            max_attempts: consumer.max_attempts,
            start: consumer.first_start(),
            dead_letters,
            in_flight_max: consumer.settings.in_flight_max,
            rules,
            lite: None,
        }
    };
    Ok(groups.into_iter().zip(dead_letters).map(receive).collect())
}

/// Receives from the lite topics that the client subscribes to. A changed subscription applies at once.
async fn receive_lite(
    edge: &EdgeState,
    unanswered: &mut Unanswered,
    (client_id, topic, consumer): (&str, &Topic, &ConsumerGroup),
    receives: &[Receive],
    until: (Instant, Instant),
) -> Result<Vec<Delivered>, RequestError> {
    loop {
        let changes = edge.clients.lite.changes_of(client_id);
        let changed = changes.notified();
        tokio::pin!(changed);
        changed.as_mut().enable();
        let subscription = edge.clients.lite.of(client_id, topic.id, consumer.id);
        let receives = of_lite_topics(topic, receives, &subscription);
        if let Some(found) = groups::receive_unless(&edge.node, unanswered, &receives, until, changed).await?
        {
            return Ok(found);
        }
    }
}

/// Limits the receives to the lite topics that the client subscribes to.
fn of_lite_topics(topic: &Topic, receives: &[Receive], subscription: &LiteSubscription) -> Vec<Receive> {
    let by_start = subscription.by_start();
    let one = |receive: &Receive| {
        let group = receive.group;
        let receive = receive.clone();
        // As with queues: the first one can have enough messages for every attempt.
        let turn = (receive.attempt >> 16) as usize % by_start.len().max(1);
        let (later, first) = by_start.split_at(turn);
        first.iter().chain(later).filter_map(move |(start, hashes)| {
            let here = hashes.iter().copied().filter(|hash| lite_group(topic, *hash) == group);
            let lite: Vec<u64> = here.collect();
            let (queues, start) = (Vec::new(), *start);
            (!lite.is_empty()).then(|| Receive { queues, start, lite: Some(lite), ..receive.clone() })
        })
    };
    receives.iter().flat_map(one).collect::<Vec<_>>()
}

#[cfg(test)]
mod tests {
    use machine::names::{RaftGroupId, TopicId};
    use proto::v2::MessageQueue;

    use super::*;

    fn asking(id: i32, auto_renew: bool) -> ReceiveMessageRequest {
        let queue = MessageQueue { id, ..MessageQueue::default() };
        ReceiveMessageRequest { message_queue: Some(queue), auto_renew, ..ReceiveMessageRequest::default() }
    }

    #[test]
    fn only_a_fifo_push_consumer_reads_one_queue() {
        let queues = vec![RaftGroupId(1); 4];
        let topic = Topic {
            id: TopicId(1),
            name: "t".into(),
            kind: TopicType::Mixed,
            queues,
            created_ms: 0,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Default::default(),
        };
        assert_eq!(polled_queue(&asking(2, true), &topic, true), Some(2));
        assert_eq!(polled_queue(&asking(-1, true), &topic, true), None);
        assert_eq!(polled_queue(&asking(2, false), &topic, true), None);
        assert_eq!(polled_queue(&asking(2, true), &topic, false), None);
        assert_eq!(polled_queue(&asking(4, true), &topic, true), None);
        let levels = Topic { kind: TopicType::Priority, ..topic };
        assert_eq!(polled_queue(&asking(2, true), &levels, true), None);
        let lite = Topic { kind: TopicType::Lite, ..levels };
        assert_eq!(polled_queue(&asking(2, true), &lite, true), None);
    }

    #[test]
    fn a_lease_lasts_10_seconds_to_12_hours_unless_the_server_renews_it() {
        let with = |seconds| ReceiveMessageRequest {
            invisible_duration: Some(prost_types::Duration { seconds, nanos: 0 }),
            ..asking(-1, false)
        };
        assert_eq!(invisible(&with(10)), Ok(Duration::from_secs(10)));
        assert_eq!(invisible(&with(43_200)), Ok(Duration::from_secs(43_200)));
        for bad in [with(9), with(43_201), with(-1), asking(-1, false)] {
            assert!(matches!(invisible(&bad), Err(Fault::IllegalInvisibleTime(_))));
        }
        assert_eq!(invisible(&asking(-1, true)), Ok(Duration::from_secs(60)));
    }

    #[test]
    fn the_same_attempt_has_the_same_name_and_none_is_0() {
        assert_eq!(attempt(Some("a")), attempt(Some("a")));
        assert_ne!(attempt(Some("a")), attempt(Some("b")));
        assert!((0..100).all(|_| attempt(None) != 0 && attempt(Some("")) != 0));
    }
}
