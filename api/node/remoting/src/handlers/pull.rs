//! Reads messages of a queue, after a wait if there are none.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::delivery::commits::Source;
use broker::delivery::filter::{Expression, any_sql};
use broker::operations::Consumer;
use broker::operations::offsets::{MissingTopic, Queue};
use broker::operations::pull::{PullRequest, Reader, viewed};
use broker::{Caller, Fault};
use machine::catalog::{Topic, TopicType};
use machine::names::QueueKey;
use machine::query::{Pulled, PulledPlaces};
use machine::request::RequestError;
use machine::rules::names::TOOLS_GROUP;
use tokio::time::{Instant, timeout_at};

use super::letters::Letters;
use super::{Handler, gzip, offsets, skipped};
use crate::commands::pull::{PullHeader, PullOffsets, filter as filter_of, reply};
use crate::commands::{Code, Refusal, Reply};
use crate::frame::Fields;
use crate::limits::SUBSCRIPTION_WAIT;
use crate::message::compression::is_gzip;
use crate::message::number;
use crate::message::stored::{self, Place};
use crate::server::client::Client;

/// About the bytes that an answer has beside each record.
const MESSAGE_BYTES: usize = 224;

/// Notes the offset that a pull commits. This must run in the order of the connection, or that offset could replace a later commit
/// that goes back.
///
/// # Errors
/// If the request is invalid or not allowed. [`pull`] then answers with that refusal.
pub fn note_commit(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    fields: &Fields,
) -> Result<(), Refusal> {
    let header = PullHeader::read(fields)?;
    let Some(offset) = header.committed else { return Ok(()) };
    let consumer = offsets::consumer(handler, caller, fields)?;
    offsets::check_protocol(handler, &header.group)?;
    let catalog = handler.broker.facts.catalog();
    let has_queue =
        catalog.topics.get(&header.topic).is_some_and(|it| (header.queue as usize) < it.queues.len());
    if has_queue && offsets::is_current(handler, client, (&header.group, &header.topic, header.queue), offset)
    {
        consumer.commit_later(header.queue, offset, Source::Pull);
    }
    Ok(())
}

/// Answers with messages, or with the offset to continue from.
///
/// # Errors
/// If the queue does not exist, or the subscription of the consumer group is not known yet.
pub async fn pull(
    handler: &Handler,
    client: &Arc<Client>,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let consumer = offsets::consumer(handler, caller, fields)?;
    let header = PullHeader::read(fields)?;
    let broker = &handler.broker;
    let user = broker.access.user_of(caller);
    let announced = || {
        let own = handler.members.own_subscription(&header.group, &header.topic, client, user.as_ref());
        own.map(|it| it.filter())
    };
    let announced_before = header.filter.as_ref().and_then(|_| announced());
    let queue = consumer.queue(header.queue.into(), MissingTopic::Refuse).await?;
    offsets::check_protocol(handler, &header.group)?;

    let key = (header.group.as_str(), header.topic.as_str(), header.queue);
    let offset = match header.offset {
        Some(offset) => offset,
        // An ordered consumer of 4.4.0 asks for -1 after a failed lookup, and never looks again.
        None => offsets::first_unconsumed(&consumer, &queue).await?,
    };
    if let Some(next) = moved_offset(client, &consumer, &queue, key, offset).await? {
        let bounds = queue.bounds(caller.deadline()).await?;
        let moved = PullOffsets { next, first: bounds.first, end: bounds.end };
        return Ok(reply(Code::PullOffsetMoved, moved, Default::default(), None));
    }
    let filter = match &header.filter {
        Some(filter) => filter.clone(),
        None => {
            // Others of the group wait for this client's heartbeat. A group that does not exist has no others.
            if broker.facts.catalog().consumers.contains_key(&header.group) {
                handler.members.reads(&header.group, client, broker.access.user_of(caller));
            }
            subscription(handler, client, caller, &header).await?
        }
    };
    let reader = reader(handler, &header);
    let is_new = !broker.facts.catalog().consumers.contains_key(&header.group);
    if is_new && reader != Reader::Apart && queue.topic().settings.keeps_unacknowledged() {
        // The first commit would create it too late. A client that may not create it can still read.
        let _ = consumer.group(queue.topic().kind == TopicType::Fifo, caller.deadline()).await;
    }
    let max = Letters::pulled_max(queue.topic(), header.max);
    let begun = skipped::begin(client, (&consumer, &queue), &header, &filter, offset).await;
    // The next pull continues a search, so this one must not wait.
    let has_searched = begun.as_ref().is_some_and(|begun| begun.gap.is_some());
    let wait = Some(Duration::from_millis(if has_searched { 0 } else { header.wait_ms }));
    let read = async {
        let request = PullRequest { offset, max, filter: filter.clone(), wait, reader };
        let (pulled, unread) = consumer.pull(&queue, request).await?;
        let letters = Letters::of(&queue, &pulled.found.places, caller.deadline()).await?;
        Ok((pulled, unread, letters))
    };
    let nothing = PullOffsets { next: offset, first: 0, end: offset };
    let read: Result<_, Fault> = tokio::select! {
        read = read => read,
        () = skipped::new_gap(begun.as_ref()) => return Ok(reply(Code::PullNotFound, nothing, Default::default(), None)),
        () = client.gone.cancelled() => return Err(Refusal::Silence),
    };
    match read {
        Ok((pulled, unread, letters)) => {
            let (code, offsets) = judge(offset, &pulled.found);
            // A heartbeat may have changed the filter during the wait. Only the current filter may skip messages.
            let skips = pulled.found.next.saturating_sub(offset) > pulled.found.places.len() as u64;
            let is_replaced = match header.filter {
                _ if !skips => false,
                None => subscription(handler, client, caller, &header).await? != filter,
                // Some clients always pull with another filter than they announce, so only a change counts.
                Some(_) => announced().is_some_and(|now| now != filter && Some(now) != announced_before),
            };
            if is_replaced {
                let again = PullOffsets { next: offset, ..offsets };
                return Ok(reply(Code::PullRetryImmediately, again, Default::default(), None));
            }
            if let Some(begun) = begun.filter(|_| matches!(code, Code::Success | Code::PullRetryImmediately))
            {
                client.skipped_runs.note_answer(&begun, &pulled.found);
            }
            let body = encode(handler, client, caller, queue.topic(), header.queue, pulled, &letters).await;
            Ok(reply(code, offsets, body.into(), Some(unread)))
        }
        // As an empty queue: clients ask again, wherever the leader is then.
        Err(Fault::Request(
            RequestError::NoLeader { .. } | RequestError::Unknown { .. } | RequestError::Stopping,
        )) => Ok(reply(Code::PullNotFound, nothing, Default::default(), None)),
        Err(fault) => Err(fault.into()),
    }
}

/// Notes the topic of a pull. If the offset is from before the queue started again, returns where the client must continue instead.
async fn moved_offset(
    client: &Client,
    consumer: &Consumer<'_>,
    queue: &Queue<'_>,
    key: (&str, &str, u32),
    offset: u64,
) -> Result<Option<u64>, Refusal> {
    let (pulled, topic) = (&client.pulled_topics, queue.topic());
    // Tools look their offsets up for each search, and the offset 0 skips nothing in any topic.
    if key.0 != TOOLS_GROUP && offset > 0 && !pulled.is_current(key, Some(topic), offset) {
        let next = offsets::first_unconsumed(consumer, queue).await?;
        if next != offset {
            pulled.note_move(key, topic, next);
            return Ok(Some(next));
        }
    }
    pulled.note(key, topic);
    Ok(None)
}

/// The kind of client that pulls, from its group's heartbeats or else from the request.
fn reader(handler: &Handler, header: &PullHeader) -> Reader {
    match handler.members.broadcasts(&header.group) {
        _ if header.group == TOOLS_GROUP => Reader::Apart,
        Some(true) => Reader::Apart,
        Some(false) => Reader::Commits,
        None if header.committed.is_some() => Reader::Commits,
        None if header.filter.is_some() => Reader::Subscribes,
        // A push consumer, whose heartbeat will tell.
        None => Reader::Apart,
    }
}

/// The filter of a client for a topic, from its heartbeat, or else from the newest subscription in its consumer group. The request
/// names the version that its client has: with an older filter the client would miss messages. It raises the version whenever the
/// queues are shared out again, and sometimes sends no heartbeat then.
async fn subscription(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    header: &PullHeader,
) -> Result<Expression, Refusal> {
    let PullHeader { group, topic, subscription_version, .. } = header;
    let user = handler.broker.access.user_of(caller);
    let until = Instant::now() + SUBSCRIPTION_WAIT;
    let mut has_asked = false;
    loop {
        let subscribed = handler.members.subscribed.notified();
        tokio::pin!(subscribed);
        subscribed.as_mut().enable();
        let broadcasts = handler.members.broadcasts(group) == Some(true);
        let own = handler.members.own_subscription(group, topic, client, user.as_ref());
        // Clients that share queues share their SQL filters, so that none skips a message while the clients are replaced.
        // The version does not show the newer filter: the older clients raise theirs when a new client joins.
        let mut known = own.filter(|_| broadcasts || !header.is_sql);
        // Clients that broadcast may want different tags, and can compare them without the broker.
        if known.is_none() && (header.is_sql || !broadcasts) {
            known = handler.members.newest_subscription(group, topic, &handler.broker.facts.catalog());
            if known.is_none() && !has_asked {
                // The client may have sent its heartbeat to other nodes only.
                has_asked = true;
                known = handler.group(group).await.subscriptions.remove(topic);
            }
        }
        match known {
            Some(known) if known.version >= *subscription_version => {
                if broadcasts || !header.is_sql || !known.filter().is_sql {
                    return Ok(known.filter());
                }
                let shared = handler.members.sql_filters(group, topic, &handler.broker.facts.catalog());
                return Ok(any_sql(shared).unwrap_or_else(|| known.filter()));
            }
            // The next heartbeat may be 30 s away. Until then the client gets all messages, and compares the tags itself.
            _ if !header.is_sql => return Ok(filter_of("TAG", "*")),
            known => {
                if timeout_at(until, subscribed).await.is_err() {
                    let code = match known {
                        Some(_) => Code::SubscriptionNotLatest,
                        None => Code::SubscriptionNotExist,
                    };
                    let why = format!(
                        "the subscription of consumer group {group} to topic {topic} comes with a heartbeat"
                    );
                    return Err(Refusal::Error(code, why));
                }
            }
        }
    }
}

/// The result of a pull from offset `asked` on.
fn judge(asked: u64, found: &PulledPlaces) -> (Code, PullOffsets) {
    let PulledPlaces { next, first, end, .. } = *found;
    let at = |next| PullOffsets { next, first, end };
    if asked > end {
        // The topic was deleted and created again, unless retention has deleted messages: then the client is far ahead.
        return (Code::PullOffsetMoved, at(if first == 0 { 0 } else { end }));
    }
    match found.places.is_empty() {
        _ if asked < first => (Code::PullOffsetMoved, at(first)),
        false => (Code::Success, at(next)),
        true if next > asked => (Code::PullRetryImmediately, at(next)),
        true => (Code::PullNotFound, at(asked)),
    }
}

/// An orderly Go consumer sends a failed message back to the address of its store, whatever its route says, and may reach only its
/// gateway. It reads that address as IPv4.
fn gateway_of_go(client: &Client) -> Option<SocketAddr> {
    let gateway = client.peer.gateway.as_deref().filter(|_| client.program().0 == "GO")?;
    gateway.as_str().parse().ok().filter(SocketAddr::is_ipv4)
}

/// The messages in the form that clients read.
async fn encode(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    topic: &Topic,
    queue: u32,
    pulled: Pulled,
    letters: &Letters,
) -> Vec<u8> {
    let key = QueueKey { topic: topic.id, number: queue };
    let store_host = gateway_of_go(client).unwrap_or_else(|| handler.store_host(client));
    let mut body = Vec::with_capacity(pulled.found.bytes() + pulled.records.len() * MESSAGE_BYTES);
    let mut text = String::new();
    for (place, bytes) in pulled.found.places.iter().zip(&pulled.records) {
        let Some(record) = viewed(key, place.offset, bytes, pulled.is_checked) else { continue };
        let place = Place {
            topic: &topic.name,
            queue,
            offset: place.offset,
            number: number::of_queued(key, place.offset),
            stored_ms: place.stored_ms,
            store_host,
            cluster: &handler.broker.options.cluster,
        };
        if letters.is_empty() && !is_gzip(record.body_encoding, record.body) {
            stored::put_stored(&mut body, &record, &place, &mut text);
        } else {
            let mut record = record.to_record(bytes);
            letters.add_origin(&mut record, place.offset, store_host);
            gzip::replace(handler, caller, &mut record).await;
            stored::put(&mut body, &record, &place);
        }
    }
    body
}

#[cfg(test)]
mod tests {
    use machine::query::MessagePlace;
    use store::position::LogPosition;

    use super::*;

    #[test]
    fn an_answer_says_where_to_continue() {
        let message = MessagePlace { offset: 5, stored_ms: 0, position: LogPosition(0), length: 1 };
        let judged = |asked, places: usize, next, first, end| {
            let found = PulledPlaces { places: vec![message; places], next, first, end };
            let (code, offsets) = judge(asked, &found);
            (code, offsets.next)
        };
        assert_eq!(judged(5, 1, 6, 0, 9), (Code::Success, 6));
        assert_eq!(judged(9, 0, 9, 0, 9), (Code::PullNotFound, 9));
        assert_eq!(judged(5, 0, 9, 0, 9), (Code::PullRetryImmediately, 9), "no message matched");
        assert_eq!(judged(2, 3, 7, 4, 9), (Code::PullOffsetMoved, 4), "retention has deleted the first ones");
        assert_eq!(judged(0, 0, 0, 0, 0), (Code::PullNotFound, 0));
        assert_eq!(judged(20, 0, 20, 0, 9), (Code::PullOffsetMoved, 0), "the topic is another one");
        assert_eq!(judged(20, 0, 20, 4, 9), (Code::PullOffsetMoved, 9));
    }
}
