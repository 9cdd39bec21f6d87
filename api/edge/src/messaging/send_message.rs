//! `SendMessage`: publishes one message, or a batch for one topic. The response comes when the messages are fsynced on a
//! quorum.

use std::pin::pin;

use machine::catalog::{Topic, TopicType};
use machine::names::{RaftGroupId, TopicId};
use machine::request::{MessageLocation, Publish, Published, RequestError, Timer, Transaction};
use proto::v2::{Message, SendMessageRequest, SendMessageResponse, SendResultEntry, Status};
use raft::spans::within;
use tokio::time::Instant;
use tonic::Response;
use wire::QUEUES_HEADER;

use crate::caller::Caller;
use crate::check;
use crate::check::message::MessageLimits;
use crate::convert;
use crate::convert::message::{Accepting, Chosen};
use crate::convert::name::full_name;
use crate::convert::status::{ClientLanguage, Fault, of_entries, ok};
use crate::convert::waiting::{recall_handle, transaction_id};
use crate::counts::{Batch, MessageKind};
use crate::limits::{QUEUES_REPORTED_MAX, SEND_BATCH_MAX};
use crate::messaging::remark;
use crate::messaging::resolve;
use crate::port::usage::{LimitedResource, Reservation};
use crate::quota::{ClientQuota, Load};
use crate::state::EdgeState;
use crate::traces::calls;

/// Publishes all messages, or none if one of them exceeds a limit.
pub async fn send_message(
    edge: &EdgeState,
    caller: &Caller,
    request: SendMessageRequest,
) -> Response<SendMessageResponse> {
    let _timed = edge.counts.send_begins();
    let language = caller.language();
    let count = request.messages.len();
    match publish(edge, caller, request).await {
        Ok(Sent { entries, queues }) => {
            let status = match entries.as_slice() {
                [only] => only.status.clone(),
                several => {
                    Some(of_entries(several.iter().filter_map(|entry| entry.status.as_ref()), language))
                }
            };
            let mut response = Response::new(SendMessageResponse { status, entries });
            if caller.wants_remarks() {
                report_queues(&mut response, &queues);
            }
            response
        }
        Err(fault) => {
            edge.traffic.failed(count);
            let status = fault.status(language);
            let entry = SendResultEntry { status: Some(status.clone()), ..SendResultEntry::default() };
            // The Python client asserts one entry for its one message, even in a refusal.
            let entries = vec![entry; count.min(SEND_BATCH_MAX)];
            Response::new(SendMessageResponse { status: Some(status), entries })
        }
    }
}

/// The results of a send.
pub struct Sent {
    /// The result of each message.
    pub entries: Vec<SendResultEntry>,
    /// The queue of each message; `None` if it was refused.
    queues: Vec<Option<u32>>,
}

fn report_queues(response: &mut Response<SendMessageResponse>, queues: &[Option<u32>]) {
    let known: Option<Vec<String>> =
        queues.iter().map(|queue| queue.map(|queue| queue.to_string())).collect();
    if let Some(known) = known.filter(|known| known.len() <= QUEUES_REPORTED_MAX) {
        let value = known.join(",");
        response.metadata_mut().insert(QUEUES_HEADER, value.parse().expect("digits and commas are ASCII"));
    }
}

/// As [`send_message`], but returns the result of each message.
///
/// # Errors
/// If no message was published.
pub async fn publish(edge: &EdgeState, caller: &Caller, request: SendMessageRequest) -> Result<Sent, Fault> {
    let client_id = &*edge.access.admit_client(caller, &request)?;
    let Stored { topic, named, results, remark } =
        store(edge, caller, client_id, request.messages, Vec::new()).await?;
    let queue = |result: &Result<Published, RequestError>| result.as_ref().ok().map(|it| it.queue.number);
    let queues = results.iter().map(queue).collect();
    let language = caller.language();
    let entry = |(named, result)| entry(named, result, topic, language);
    let mut entries: Vec<SendResultEntry> = named.into_iter().zip(results).map(entry).collect();
    if let Some(remark) = remark
        && let Some(status) = entries.first_mut().and_then(|entry| entry.status.as_mut())
        && *status == ok()
    {
        status.message = remark;
    }
    Ok(Sent { entries, queues })
}

/// Published messages.
pub struct Stored {
    /// Their topic.
    pub topic: TopicId,
    /// The data of each message for the response.
    pub named: Vec<Named>,
    /// The result of each message.
    pub results: Vec<Result<Published, RequestError>>,
    remark: Option<String>,
}

/// Publishes messages of a client that has the permission for it. `chosen` is empty, or has one entry for each message.
///
/// # Errors
/// If no message was published.
pub async fn store(
    edge: &EdgeState,
    caller: &Caller,
    client_id: &str,
    messages: Vec<Message>,
    chosen: Vec<Chosen>,
) -> Result<Stored, Fault> {
    let call = calls::send(edge.options.traces.as_ref(), caller, &messages);
    let scope = call.trace_scope();
    let is_traced = scope.is_some();
    // Pinned here, because `within` would move a future of some kilobytes.
    let storing = pin!(check_and_store(edge, caller, client_id, messages, chosen));
    let stored = within(scope, storing).await;
    if is_traced {
        call.ended(Some(&status_of(&stored, caller.language())));
    }
    stored
}

/// The result of a whole send, for its span.
fn status_of(stored: &Result<Stored, Fault>, language: ClientLanguage) -> Status {
    let of_one = |result: &Result<Published, RequestError>| match result {
        Ok(_) => ok(),
        Err(error) => Fault::from(error.clone()).status(language),
    };
    match stored {
        Ok(stored) => of_entries(stored.results.iter().map(of_one).collect::<Vec<_>>().iter(), language),
        Err(fault) => fault.status(language),
    }
}

async fn check_and_store(
    edge: &EdgeState,
    caller: &Caller,
    client_id: &str,
    mut messages: Vec<Message>,
    chosen: Vec<Chosen>,
) -> Result<Stored, Fault> {
    messages.iter_mut().for_each(convert::sent::tidy);
    let topic_name = one_topic(&messages, caller)?;
    let _room = admit(edge, caller, &messages)?;
    let deadline = caller.deadline();
    let catalog = edge.node.catalog();
    let made;
    let topic = match catalog.topics.get(&topic_name) {
        Some(topic) => topic,
        None => {
            let kind = type_of_new(edge, &topic_name, &messages)?;
            let queues = chosen.first().map(|chosen| chosen.queues_of_new);
            made = resolve::create_topic(edge, caller, &topic_name, kind, queues, deadline).await?;
            &made
        }
    };
    check_all(edge, topic, &messages)?;
    take_quota(edge, client_id, topic, &messages)?;
    let ids: Vec<String> = messages.iter().map(message_id).collect();
    let remark = remark::about_priority(caller, topic, &messages);
    let bodies: Vec<usize> = messages.iter().map(|message| message.body.len()).collect();
    let node = Accepting {
        store_host: edge.store_host(),
        check_after: edge.options.transaction_check_after,
        level: catalog.feature_level,
    };
    let mut chosen = chosen.into_iter();
    let publish = |message| convert::message::publish(message, chosen.next(), topic, node);
    let mut publishes: Vec<Publish> = messages.into_iter().map(publish).collect();
    let results = edge.node.messages().publish(topic, &mut publishes, deadline).await;
    assert_eq!(results.len(), publishes.len(), "publish answers each message");
    // After publishing, which may have changed their broker groups.
    let named: Vec<Named> =
        ids.into_iter().zip(&publishes).map(|(id, publish)| Named::of(id, publish, topic)).collect();
    count_traffic(edge, &bodies, &results);
    count(edge, topic, &named, &results);
    Ok(Stored { topic: topic.id, named, results, remark })
}

/// The data of a message for the response to its sender.
pub struct Named {
    message_id: String,
    /// The broker group that stores it.
    pub group: RaftGroupId,
    /// Its key in the deduplication window.
    pub id: u128,
    /// The due time of a delayed message.
    pub due_ms: Option<u64>,
    /// Whether it is a half message.
    pub half: bool,
    kind: MessageKind,
    bytes: u64,
}

impl Named {
    fn of(message_id: String, publish: &Publish, topic: &Topic) -> Named {
        let Publish { group, dedup: id, options, record, .. } = publish;
        let (half, bytes) = (options.check_after_ms.is_some(), record.len() as u64);
        let kind = MessageKind::of(publish, topic);
        Named { message_id, group: *group, id: *id, due_ms: options.due_ms, half, kind, bytes }
    }

    /// The transaction id and the recall handle of a message that waits under `number`. Without a transaction, clients expect
    /// the message id as transaction id.
    pub fn handles(&self, topic: TopicId, number: u64) -> (String, String) {
        let Named { group, id, .. } = *self;
        match (self.half, self.due_ms) {
            (true, _) => (transaction_id(&Transaction { group, topic, number, id }), String::new()),
            (false, Some(due_ms)) => {
                let timer = Timer { group, topic, due_ms, number, id };
                (self.message_id.clone(), recall_handle(&timer, &self.message_id))
            }
            (false, None) => (self.message_id.clone(), String::new()),
        }
    }
}

/// Counts accepted and refused messages.
fn count_traffic(edge: &EdgeState, bodies: &[usize], results: &[Result<Published, RequestError>]) {
    let taken = bodies.iter().zip(results).filter(|(_, result)| result.is_ok());
    let (messages, bytes) = taken.fold((0, 0), |(messages, sum), (bytes, _)| (messages + 1, sum + bytes));
    edge.traffic.took(messages, bytes);
    if messages < results.len() {
        edge.traffic.failed(results.len() - messages);
    }
}

/// Counts the messages that are new in the log. A repeated send counts once.
fn count(edge: &EdgeState, topic: &Topic, named: &[Named], results: &[Result<Published, RequestError>]) {
    let mut taken = Batch::default();
    let is_new = |result: &Result<Published, RequestError>| result.as_ref().is_ok_and(|it| !it.duplicate);
    for (named, _) in named.iter().zip(results).filter(|(_, result)| is_new(result)) {
        taken.add(named.kind, named.bytes);
    }
    edge.counts.took(topic.id, &taken);
}

/// The catalog's name of the topic. All messages must be for the same topic.
fn one_topic(messages: &[Message], caller: &Caller) -> Result<String, Fault> {
    let Some(first) = messages.first() else {
        return Err(Fault::Corrupted("the request has no message".into()));
    };
    if messages.len() > SEND_BATCH_MAX {
        let count = messages.len();
        return Err(Fault::Corrupted(format!(
            "the request has {count} messages; at most {SEND_BATCH_MAX} are allowed"
        )));
    }
    if messages.iter().any(|message| message.topic != first.topic) {
        return Err(Fault::Corrupted("the messages of one request must have the same topic".into()));
    }
    let Some(topic) = &first.topic else {
        return Err(Fault::IllegalTopic("the message has no topic".into()));
    };
    Ok(full_name(topic, caller.namespace()).into_owned())
}

/// Reserves space for the bodies until the response is sent (rule R9).
fn admit(edge: &EdgeState, caller: &Caller, messages: &[Message]) -> Result<Reservation, Fault> {
    let bytes = messages.iter().map(|message| message.body.len()).sum();
    edge.usage.reserve(caller.peer(), LimitedResource::SendBytes, bytes)
}

fn take_quota(edge: &EdgeState, client_id: &str, topic: &Topic, messages: &[Message]) -> Result<(), Fault> {
    let limits = &edge.options.limits;
    let client =
        ClientQuota { messages_per_s: limits.client_messages_per_s, bytes_per_s: limits.client_bytes_per_s };
    let load = Load {
        messages: messages.len() as u64,
        bytes: messages.iter().map(|message| message.body.len() as u64).sum(),
    };
    edge.quotas.take(topic, edge.live_nodes().len(), (client_id, client), load, Instant::now())
}

fn limits(edge: &EdgeState) -> MessageLimits {
    let body_bytes = edge.options.limits.body_bytes;
    MessageLimits { body_bytes, max_delay: edge.options.max_delay(), empty_body: false }
}

/// The type of the topic that these messages create. They are checked first: a send that exceeds a limit must not create a
/// topic.
fn type_of_new(edge: &EdgeState, name: &str, messages: &[Message]) -> Result<TopicType, Fault> {
    let mut found = None;
    for message in messages {
        let kind = check::message::message(message, limits(edge))?;
        let topic =
            *found.get_or_insert_with(|| check::message::topic_type(kind, edge.options.default_topic_type));
        check::message::fits(kind, topic, name)?;
    }
    Ok(found.unwrap_or(edge.options.default_topic_type))
}

fn check_all(edge: &EdgeState, topic: &Topic, messages: &[Message]) -> Result<(), Fault> {
    let limits = MessageLimits { empty_body: topic.settings.is_compacted(), ..limits(edge) };
    for message in messages {
        let kind = check::message::message(message, limits)?;
        check::message::fits(kind, topic.kind, &topic.name)?;
        check::compacted::message(message, topic)?;
    }
    Ok(())
}

fn message_id(message: &Message) -> String {
    message.system_properties.as_ref().map(|system| system.message_id.clone()).unwrap_or_default()
}

fn entry(
    named: Named,
    result: Result<Published, RequestError>,
    topic: TopicId,
    language: ClientLanguage,
) -> SendResultEntry {
    let mut entry = SendResultEntry::default();
    let status = match result {
        // The id belongs to a message of another topic. Returning that message's result would hide the loss of this one.
        Ok(published) if published.queue.topic != topic => {
            let why = "the message id was used in another topic a moment ago";
            Fault::IllegalMessageId(why.into()).status(language)
        }
        Ok(published) => {
            match published.place {
                MessageLocation::Queued(offset) => {
                    entry.offset = i64::try_from(offset.0).unwrap_or(i64::MAX);
                    entry.transaction_id.clone_from(&named.message_id);
                }
                MessageLocation::Waiting(number) => {
                    (entry.transaction_id, entry.recall_handle) = named.handles(topic, number);
                }
            }
            ok()
        }
        Err(error) => Fault::from(error).status(language),
    };
    SendResultEntry { status: Some(status), message_id: named.message_id, ..entry }
}
