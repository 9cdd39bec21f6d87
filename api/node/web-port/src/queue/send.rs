//! Sends one message whose body is that of the request, or a batch in JSON. Both can acknowledge receipts in the same step.

use std::fmt;
use std::sync::LazyLock;

use axum::Json;
use axum::extract::{Query, Request};
use axum::response::{IntoResponse, Response};
use broker::limits::SEND_BATCH_MAX;
use broker::message::new::NewMessage;
use broker::operations::Producer;
use broker::operations::send::SendResult;
use machine::request::MessageLocation;
use raft::clock;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use wire::message_id::MessageIds;
use wire::properties::ACKNOWLEDGE;

use super::call::{Call, invalid};
use super::message::{MessageFields, Origin};
use crate::error::{ApiError, answer_each};
use crate::meaning::json::Object;

static IDS: LazyLock<MessageIds> = LazyLock::new(MessageIds::new);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch {
    #[serde(deserialize_with = "one_send")]
    messages: Vec<MessageFields>,
    #[serde(default)]
    acknowledge: Vec<String>,
}

/// The result for one message.
#[derive(Serialize)]
#[serde(untagged)]
enum Entry {
    /// A delayed message has no offset yet.
    Stored {
        message_id: String,
        queue: u32,
        offset: Option<u64>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        repeat: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        warning: Option<String>,
    },
    Failed {
        message_id: String,
        error: ApiError,
    },
}

/// A message of a request, with [its warning](MessageFields::warning).
type Read = (NewMessage, Option<String>);

impl Entry {
    fn of(SendResult { message_id, outcome }: SendResult, warning: Option<String>) -> Entry {
        match outcome {
            Ok(accepted) => {
                let offset = match accepted.place {
                    MessageLocation::Queued(offset) => Some(offset.0),
                    MessageLocation::Waiting(_) => None,
                };
                Entry::Stored {
                    message_id,
                    queue: accepted.queue.number,
                    offset,
                    repeat: accepted.is_repeat,
                    warning,
                }
            }
            Err(fault) => Entry::Failed { message_id, error: fault.into() },
        }
    }

    fn error(&self) -> Option<&ApiError> {
        match self {
            Entry::Stored { .. } => None,
            Entry::Failed { error, .. } => Some(error),
        }
    }
}

/// `POST /topics/{name}/send`
pub async fn one(call: &Call, topic: &str, request: Request) -> Result<Response, ApiError> {
    let producer = producer(call, topic)?;
    let (message, warning) = read_one(call, request).await.inspect_err(|_| call.broker.count_refused(1))?;
    call.room.hand_over(message.record.body.len());
    match Entry::of(producer.send(vec![message], None).await?.remove(0), warning) {
        Entry::Failed { error, .. } => Err(error),
        stored @ Entry::Stored { .. } => Ok(Json(stored).into_response()),
    }
}

/// `POST /topics/{name}/send-batch`
pub async fn batch(call: &Call, topic: &str, request: Request) -> Result<Response, ApiError> {
    let producer = producer(call, topic)?;
    let read = read_batch(call, request).await.inspect_err(|_| call.broker.count_refused(1))?;
    let (messages, warnings): (Vec<_>, Vec<_>) = read.into_iter().unzip();
    call.room.hand_over(messages.iter().map(|message| message.record.body.len()).sum());
    let results = producer.send(messages, None).await?.into_iter().zip(warnings);
    let entries: Vec<_> = results.map(|(result, warning)| Entry::of(result, warning)).collect();
    Ok(answer_each(&entries, entries.iter().find_map(Entry::error)))
}

fn producer<'a>(call: &'a Call, topic: &'a str) -> Result<Producer<'a>, ApiError> {
    Ok(call.broker.producer(&call.caller, topic.into()).inspect_err(|_| call.broker.count_refused(1))?)
}

async fn read_one(call: &Call, request: Request) -> Result<Read, ApiError> {
    let query = Query::<Vec<(String, String)>>::try_from_uri(request.uri());
    let Query(query) = query.map_err(|error| invalid(error.body_text()))?;
    let trace_context = trace_context(call, &request);
    let body = call.body(request.into_body()).await?;
    let (mut fields, mut receipts) = (MessageFields::default(), Vec::new());
    for (name, value) in query {
        match name.as_str() {
            // Mostly a shell variable that is not set. The message must not be stored without its receipt or its id.
            _ if value.is_empty() => return Err(invalid(format!("the parameter {name} is empty"))),
            "acknowledge" => receipts.push(value),
            name => fields.put(name, value).map_err(invalid)?,
        }
    }
    acknowledge_with(&mut fields, &receipts)?;
    let warning = fields.warning();
    Ok((fields.into_message(body, &origin(call, trace_context)).map_err(invalid)?, warning))
}

async fn read_batch(call: &Call, request: Request) -> Result<Vec<Read>, ApiError> {
    let trace_context = trace_context(call, &request);
    let Batch { mut messages, acknowledge } = call.json(request).await?;
    if let Some(first) = messages.first_mut() {
        acknowledge_with(first, &acknowledge)?;
    }
    let origin = origin(call, trace_context);
    let mut converted = Vec::with_capacity(messages.len());
    for (at, mut fields) in messages.into_iter().enumerate() {
        let warning = fields.warning();
        let message = fields.take_body().and_then(|body| fields.into_message(body, &origin));
        converted.push((message.map_err(|why| invalid(format!("messages[{at}]: {why}")))?, warning));
    }
    Ok(converted)
}

/// The broker takes the receipts of a send from a property, for every protocol.
fn acknowledge_with(fields: &mut MessageFields, receipts: &[String]) -> Result<(), ApiError> {
    if receipts.is_empty() {
        return Ok(());
    }
    fields.add_property(ACKNOWLEDGE, receipts.join(",")).map_err(invalid)
}

/// The header `traceparent`, if it is valid. The messages keep it, so that their deliveries are in the producer's trace.
fn trace_context(call: &Call, request: &Request) -> Option<String> {
    let (trace, header) = (call.caller.trace?, request.headers().get("traceparent")?.to_str().ok()?);
    // A later version can have any length, and each message gets a copy: keep only its known fields.
    Some(if header.starts_with("00-") { header.to_owned() } else { trace.traceparent() })
}

fn origin(call: &Call, trace_context: Option<String>) -> Origin {
    let host = call.caller.source().map(|address| address.to_string()).unwrap_or_default();
    Origin { ids: &IDS, host, born_ms: clock::now_ms(), trace_context }
}

/// Reads the messages of a batch, and stops at the limit: `{}` has two bytes, but takes hundreds as a message.
fn one_send<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<MessageFields>, D::Error> {
    struct Messages;

    impl<'de> Visitor<'de> for Messages {
        type Value = Vec<MessageFields>;

        fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
            out.write_str("a list of messages")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut messages = Vec::new();
            while let Some(Object(message)) = list.next_element()? {
                if messages.len() == SEND_BATCH_MAX {
                    return Err(A::Error::custom(format!(
                        "a batch can have at most {SEND_BATCH_MAX} messages"
                    )));
                }
                messages.push(message);
            }
            Ok(messages)
        }
    }

    deserializer.deserialize_seq(Messages)
}
