//! `SendMessage`: one message, or a batch for one topic.

use broker::caller::ClientLanguage;
use broker::check::Rules;
use broker::handles::waiting::{recall_handle, transaction_id};
use broker::limits::SEND_BATCH_MAX;
use broker::message::new::NewMessage;
use broker::operations::Producer;
use broker::operations::offsets::wire_offset;
use broker::operations::send::{SendResult, check_count};
use broker::{Broker, Caller, Fault};
use machine::request::MessageLocation;
use proto::v2::{Message, SendMessageRequest, SendMessageResponse, SendResultEntry};
use tonic::Response;
use tonic::codegen::http::{HeaderMap, HeaderName};
use tonic::metadata::MetadataMap;
use wire::{EXPORTED_HEADER, QUEUES_HEADER, REPEATS_HEADER};

use super::remark;
use crate::convert::name::named;
use crate::convert::sent::{exported_message, new_message};
use crate::convert::status::{ToStatus, of_entries, ok};
use crate::limits::QUEUES_REPORTED_MAX;

static EXPORTED: HeaderName = HeaderName::from_static(EXPORTED_HEADER);

/// The limits for the messages of a request with these headers.
pub(super) fn rules_of(headers: &MetadataMap) -> Rules {
    let headers: &HeaderMap = headers.as_ref();
    if headers.contains_key(&EXPORTED) { Rules::Exported } else { Rules::Proxy }
}

/// Publishes all messages, or none if one of them exceeds a limit.
pub async fn send_message(
    broker: &Broker,
    caller: &Caller,
    request: SendMessageRequest,
) -> Response<SendMessageResponse> {
    send_by_rules(broker, caller, request, Rules::Proxy).await
}

/// As [`send_message`], with the limits of `rules`.
pub(super) async fn send_by_rules(
    broker: &Broker,
    caller: &Caller,
    request: SendMessageRequest,
    rules: Rules,
) -> Response<SendMessageResponse> {
    let count = request.messages.len();
    send(broker, caller, request.messages, rules).await.unwrap_or_else(|fault| {
        let status = Some(fault.status(caller.language));
        // The Python client asserts one entry for its one message, even in a refusal.
        let entry = SendResultEntry { status: status.clone(), ..SendResultEntry::default() };
        Response::new(SendMessageResponse { status, entries: vec![entry; count.min(SEND_BATCH_MAX)] })
    })
}

async fn send(
    broker: &Broker,
    caller: &Caller,
    messages: Vec<Message>,
    rules: Rules,
) -> Result<Response<SendMessageResponse>, Fault> {
    let count = messages.len();
    let topic = messages.first().map(|first| named(&first.topic, caller).into_owned()).unwrap_or_default();
    let (producer, messages) =
        parse(broker, caller, &topic, messages, rules).inspect_err(|_| broker.count_refused(count))?;
    let priority = messages.iter().filter_map(|message| message.record.priority).max();
    let results = producer.send(messages, None).await?;

    let queue = |result: &SendResult| Some(result.outcome.as_ref().ok()?.queue.number.to_string());
    let names_queues = caller.wants_remarks && count <= QUEUES_REPORTED_MAX;
    let queues: Option<Vec<String>> = names_queues.then(|| results.iter().map(queue).collect()).flatten();
    let is_repeat = |at: &usize| results[*at].outcome.as_ref().is_ok_and(|accepted| accepted.is_repeat);
    let repeats: Vec<usize> = (0..if caller.wants_remarks { count } else { 0 }).filter(is_repeat).collect();
    let priority = priority.filter(|_| results[0].outcome.is_ok());
    let mut entries: Vec<_> = results.into_iter().map(|result| entry(result, caller.language)).collect();
    if let Some(priority) = priority {
        entries[0].status = Some(remark::about_priority(broker, caller, &topic, priority));
    }
    let status = match entries.as_slice() {
        [only] => only.status.clone(),
        several => Some(of_entries(several.iter().filter_map(|it| it.status.as_ref()), caller.language)),
    };
    let mut response = Response::new(SendMessageResponse { status, entries });
    let queues = queues.unwrap_or_default().join(",");
    let repeats = match names_queues {
        // Released commands read no ranges.
        true => repeats.iter().map(usize::to_string).collect::<Vec<_>>().join(","),
        false => wire::ranges::print(&repeats),
    };
    for (name, numbers) in [(QUEUES_HEADER, queues), (REPEATS_HEADER, repeats)] {
        if !numbers.is_empty() {
            response.metadata_mut().insert(name, numbers.parse().expect("numbers are ASCII"));
        }
    }
    Ok(response)
}

fn parse<'a>(
    broker: &'a Broker,
    caller: &'a Caller,
    topic: &'a str,
    messages: Vec<Message>,
    rules: Rules,
) -> Result<(Producer<'a>, Vec<NewMessage>), Fault> {
    let producer = broker.producer(caller, topic.into())?;
    caller.client_id()?;
    check_count(messages.len(), rules)?;
    if messages.iter().any(|message| message.topic != messages[0].topic) {
        return Err(Fault::Corrupted("the messages of one request must have the same topic".into()));
    }
    if messages[0].topic.is_none() {
        return Err(Fault::IllegalTopic("the message has no topic".into()));
    }
    let mut converted = Vec::with_capacity(messages.len());
    for message in messages {
        converted.push(match rules {
            Rules::Exported => exported_message(message)?,
            Rules::Proxy | Rules::Broker => NewMessage { rules, ..new_message(message)? },
        });
    }
    Ok((producer, converted))
}

fn entry(SendResult { message_id, outcome }: SendResult, language: ClientLanguage) -> SendResultEntry {
    match outcome {
        Ok(accepted) => SendResultEntry {
            status: Some(ok()),
            offset: match accepted.place {
                MessageLocation::Queued(offset) => wire_offset(offset.0),
                MessageLocation::FORGOTTEN => -1,
                MessageLocation::Waiting(_) => 0,
            },
            // Without a transaction, clients expect the message id here.
            transaction_id: accepted
                .transaction()
                .map_or_else(|| message_id.clone(), |it| transaction_id(&it)),
            recall_handle: accepted
                .timer()
                .map(|timer| recall_handle(&timer, &message_id))
                .unwrap_or_default(),
            message_id,
        },
        Err(fault) => {
            SendResultEntry { status: Some(fault.status(language)), message_id, ..Default::default() }
        }
    }
}
