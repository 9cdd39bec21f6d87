//! Ends or changes leases: acknowledge, extend and give back.

use std::time::Duration;

use axum::Json;
use axum::response::{IntoResponse, Response};
use broker::operations::leases::{LeaseChange, Leased};
use machine::features::FeatureLevel;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::call::{Call, invalid};
use super::duration::WithUnit;
use crate::error::{ApiError, answer_each};

/// The body of the request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acknowledge {
    topic: String,
    receipts: Vec<String>,
}

/// The body of the request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Extend {
    topic: String,
    receipt: String,
    lease: WithUnit,
}

/// The body of the request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GiveBack {
    topic: String,
    receipt: String,
    delay: Option<WithUnit>,
    #[serde(default)]
    postpone: bool,
    retry: Option<bool>,
    reason: Option<String>,
}

/// The result for one receipt.
#[derive(Serialize)]
struct Entry {
    acknowledged: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ApiError>,
}

/// `POST /groups/{group}/acknowledge`
pub async fn acknowledge(call: &Call, group: &str, request: Acknowledge) -> Result<Response, ApiError> {
    let consumer = call.broker.consumer(&call.caller, request.topic.into(), group.into())?;
    let messages: Vec<_> = request.receipts.iter().map(|receipt| leased(receipt)).collect();
    let results = consumer.acknowledge(&messages).await?.into_iter();
    let entries: Vec<_> = results
        .map(|result| Entry { acknowledged: result.is_ok(), error: result.err().map(ApiError::from) })
        .collect();
    Ok(answer_each(&entries, entries.iter().find_map(|entry| entry.error.as_ref())))
}

/// `POST /groups/{group}/extend`
pub async fn extend(call: &Call, group: &str, request: Extend) -> Result<Response, ApiError> {
    let consumer = call.broker.consumer(&call.caller, request.topic.into(), group.into())?;
    let change = LeaseChange { duration: request.lease.0, extends: true, ..LeaseChange::default() };
    let handle = consumer.change_lease(leased(&request.receipt), change).await?;
    Ok(Json(json!({ "receipt": handle.encode() })).into_response())
}

/// `POST /groups/{group}/give-back`. No client library applies the retry policy for these consumers, so the broker does.
pub async fn give_back(call: &Call, group: &str, request: GiveBack) -> Result<Response, ApiError> {
    let consumer = call.broker.consumer(&call.caller, request.topic.into(), group.into())?;
    let (message, reason) = (leased(&request.receipt), request.reason.unwrap_or_default());
    let level = call.broker.facts.catalog().feature_level;
    let is_dropped = !reason.is_empty() && level < FeatureLevel::FAILURE_REASONS;
    if request.retry == Some(false) {
        if request.delay.is_some() || request.postpone {
            return Err(invalid("with \"retry\": false no delivery follows: leave out delay and postpone"));
        }
        consumer.never_retry(message, &reason).await?;
    } else {
        let change = LeaseChange {
            duration: request.delay.map_or(Duration::ZERO, |delay| delay.0),
            follows_policy: request.delay.is_none(),
            postpones: request.postpone,
            gives_back: true,
            extends: false,
            moves: false,
            reason,
        };
        consumer.change_lease(message, change).await?;
    }
    let mut answer = json!({});
    if is_dropped {
        let needed = FeatureLevel::FAILURE_REASONS;
        answer["warning"] = json!(format!(
            "the reason is not stored: that needs feature level {needed}, and the cluster is at {level}"
        ));
    }
    Ok(Json(answer).into_response())
}

/// Only traces use the message id, and they find the delivery by the receipt.
fn leased(receipt: &str) -> Leased<'_> {
    Leased { handle: receipt, message_id: "" }
}
