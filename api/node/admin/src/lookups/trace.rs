//! Traces a message: when it was sent, stored and committed, and its deliveries to each consumer group.

use broker::{Administrator, Caller, Fault};
use machine::access::{Action, Target};
use machine::catalog::{Catalog, Topic};
use machine::names::ConsumerGroupId;
use machine::query::{DeliveryEventKind, FrameFacts, JournalEvent};
use proto::admin::{DeliveryEvent, LogEntry, TraceMessageRequest, TraceMessageResponse, TracedMessage};
use raft::node::FoundMessage;
use tokio::time::Instant;

use super::failures;
use super::find::{selected, wire_message};

pub async fn trace(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: TraceMessageRequest,
    deadline: Instant,
) -> Result<TraceMessageResponse, Fault> {
    let (found, mut cut) =
        selected(broker, caller, &request.id, &request.topic, request.place, deadline).await?;
    let mut messages = Vec::with_capacity(found.len());
    for (topic, message) in found {
        let (mut traced, events_cut) = trace_copy(broker, &topic, &message, deadline).await?;
        // A worker's text can tell more about its consumer group than the readers of the topic may know.
        for event in traced.events.iter_mut().filter(|event| event.reason.is_some()) {
            event.reason.take_if(|_| !broker.access.may(caller, Action::Get, Target::group(&event.group)));
        }
        cut |= events_cut;
        messages.push(traced);
    }
    Ok(TraceMessageResponse { messages, incomplete: cut, ..Default::default() })
}

async fn trace_copy(
    broker: &Administrator<'_>,
    topic: &Topic,
    found: &FoundMessage,
    deadline: Instant,
) -> Result<(TracedMessage, bool), Fault> {
    let place = &found.place;
    let (frame, original) = frames(broker, topic, found, deadline).await?;
    let mut traced = TracedMessage {
        message: wire_message(topic, found),
        term: frame.map(|frame| frame.term),
        index: frame.map(|frame| frame.index),
        leader_node: frame.map(|frame| frame.leader),
        committed_unix_ms: frame.map(|frame| frame.log_time_ms as i64),
        original: original.map(log_entry),
        ..TracedMessage::default()
    };
    if place.wait.is_some() {
        return Ok((traced, false));
    }
    let at = (place.queue, place.number);
    let journal = broker.node.search().deliveries(found.group, at, None, place.stored_ms, deadline).await?;
    let catalog = broker.node.catalog();
    let reasons = failures::of_events(broker, found, &journal.events, deadline).await?;
    let events = journal.events.iter().zip(reasons);
    traced.events = events.map(|(event, reason)| wire_event(broker, &catalog, event, reason)).collect();
    traced.events_since_unix_ms = journal.since_ms.map(|ms| ms as i64);
    Ok((traced, journal.cut))
}

/// The frame that added a message to its queue, and the frame of the original message if that is another one.
async fn frames(
    broker: &Administrator<'_>,
    topic: &Topic,
    found: &FoundMessage,
    deadline: Instant,
) -> Result<(Option<FrameFacts>, Option<FrameFacts>), Fault> {
    let place = &found.place;
    let of_record = broker.node.search().frame_of(found.group, place.position, deadline).await?;
    if !place.held {
        return Ok((of_record, None));
    }
    // A leader of an older version returns the frame of a relocation, too. A frame after the message's time must be one.
    let original = of_record.filter(|frame| frame.log_time_ms <= place.stored_ms);
    if topic.settings.is_compacted() {
        // Compaction pins its messages. They are no copies.
        return Ok((original, None));
    }
    let put = broker.node.search().frame_that_put(found, deadline).await?;
    // A leader of an older version only returns the frame of the record.
    Ok((put.filter(|_| put != of_record), original))
}

fn log_entry(frame: FrameFacts) -> LogEntry {
    LogEntry {
        term: frame.term,
        index: frame.index,
        leader_node: frame.leader,
        committed_unix_ms: frame.log_time_ms as i64,
    }
}

fn wire_event(
    broker: &Administrator<'_>,
    catalog: &Catalog,
    event: &JournalEvent,
    reason: Option<String>,
) -> DeliveryEvent {
    let what = match event.what {
        DeliveryEventKind::Leased => "leased",
        DeliveryEventKind::Settled => "settled",
        DeliveryEventKind::DeadLettered => "dead_lettered",
        DeliveryEventKind::Changed => "changed",
        DeliveryEventKind::GivenBack => "given_back",
        DeliveryEventKind::Released => "released",
    };
    let holds = matches!(event.what, DeliveryEventKind::Leased | DeliveryEventKind::Changed);
    DeliveryEvent {
        unix_ms: event.at_ms as i64,
        what: what.to_owned(),
        group: group_name(catalog, event.consumer),
        attempt: u32::from(event.attempt),
        client: client_name(broker, event.client),
        until_unix_ms: holds.then_some(event.until_ms as i64),
        // No rule of a deleted consumer group can protect its reasons.
        reason: reason.filter(|_| catalog.consumers.values().any(|group| group.id == event.consumer)),
    }
}

fn group_name(catalog: &Catalog, id: ConsumerGroupId) -> String {
    let group = catalog.consumers.values().find(|group| group.id == id);
    group.map_or_else(|| format!("number {} (deleted)", id.0), |group| group.name.clone())
}

/// The client's id if this node knows it, otherwise its hash. Empty if there is no client.
pub(crate) fn client_name(broker: &Administrator<'_>, hash: u64) -> String {
    match hash {
        0 => String::new(),
        hash => broker.clients.sessions.name_of(hash).unwrap_or_else(|| format!("{hash:016x}")),
    }
}
