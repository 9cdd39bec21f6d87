//! Receives messages with a long poll. The server drops the poll when its client disconnects.

use std::convert::Infallible;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use broker::Fault;
use broker::connections::usage::LimitedResource::AnswerBytes;
use broker::delivery::filter::Expression;
use broker::operations::receive::ReceiveRequest;
use broker::operations::received::Received;
use bytes::Bytes;
use futures::{StreamExt, stream};
use grpc::messaging::remark::not_created_yet;
use machine::catalog::TopicType;
use serde::Deserialize;
use serde_json::json;

use super::call::{Call, invalid};
use super::delivered::Pieces;
use super::duration::WithUnit;
use crate::answers::Uncounted;
use crate::error::ApiError;

/// The lease of a receive that asks for none.
const DEFAULT_LEASE: Duration = Duration::from_secs(30);

/// The body of the request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Receive {
    topic: String,
    max: Option<u32>,
    lease: Option<WithUnit>,
    wait: Option<WithUnit>,
    tags: Option<String>,
    sql: Option<String>,
    attempt_id: Option<String>,
}

/// `POST /groups/{group}/receive`
pub async fn receive(call: &Call, group: &str, request: Receive) -> Result<Response, ApiError> {
    let Receive { topic, max, lease, wait, tags, sql, attempt_id } = request;
    let consumer = call.broker.consumer(&call.caller, topic.as_str().into(), group.into())?;
    // Such a poll would never get a message: it has no session with subscriptions.
    if call.broker.facts.catalog().topics.get(&topic).is_some_and(|known| known.kind == TopicType::Lite) {
        return Err(invalid(format!("topic {topic} has lite topics: receive them with a gRPC client")));
    }
    if max == Some(0) {
        return Err(invalid("max must be at least 1"));
    }
    if attempt_id.as_ref().is_some_and(String::is_empty) {
        return Err(invalid("attempt_id is empty: leave it out, or make a new one for each receive"));
    }
    let filter = match (tags, sql) {
        (tags, None) => Expression { is_sql: false, text: tags.unwrap_or_default() },
        (None, Some(text)) => Expression { is_sql: true, text },
        (Some(_), Some(_)) => return Err(invalid("give either tags or sql, not both")),
    };
    let warning = filter.warning();
    let wanted = ReceiveRequest {
        max: i32::try_from(max.unwrap_or(1)).unwrap_or(i32::MAX),
        lease: Some(lease.map_or(DEFAULT_LEASE, |lease| lease.0)),
        wait: wait.map(|wait| wait.0),
        attempt_id,
        filter,
        shares_id: call.shares_id,
        ..ReceiveRequest::default()
    };
    let body = match consumer.receive(wanted).await {
        Ok(received) => body_of(received, call),
        Err(Fault::NoMessage) if warning.is_some() => {
            json!({ "messages": [], "warning": warning }).to_string().into()
        }
        Err(Fault::NoMessage)
            if call.caller.is_own && call.broker.facts.catalog().topics.get(&topic).is_none() =>
        {
            json!({ "messages": [], "warning": not_created_yet(&topic) }).to_string().into()
        }
        Err(Fault::NoMessage) => Body::from(r#"{"messages":[]}"#),
        Err(fault) => return Err(fault.into()),
    };
    Ok(([(CONTENT_TYPE, "application/json")], Extension(Uncounted), body).into_response())
}

/// Most answers are one piece. A larger one is made as fast as the client reads it. When the server drops the body, the broker
/// releases the messages that are left.
fn body_of(received: Received, call: &Call) -> Body {
    let mut pieces = Pieces::of(received, call.broker.usage.keep(&call.holder, AnswerBytes, 0));
    let first = pieces.next().unwrap_or_default();
    if pieces.is_complete() {
        return first.into();
    }
    let rest = stream::unfold(pieces, |mut pieces| async move {
        pieces.until_room().await;
        Some((pieces.next()?, pieces))
    });
    Body::from_stream(stream::iter([first]).chain(rest).map(Ok::<Bytes, Infallible>))
}
