//! Test messages: send one, resend one, or make a consumer process one now.

use bytes::Bytes;
use edge::caller::Caller;
use edge::convert::name::{DEAD_LETTERS, RETRIES, resource_of};
use edge::convert::status::Fault;
use edge::convert::time::wire_timestamp;
use edge::messaging::{resolve, send_message};
use edge::state::EdgeState;
use machine::request::RequestError;
use proto::admin::{
    ResendMessageRequest, SendMessageRequest, SendMessageResponse, VerifyMessageRequest,
    VerifyMessageResponse,
};
use proto::v2::{self, Encoding, SystemProperties};
use raft::clock;
use store::record::{BodyEncoding, MessageRecord};
use tokio::time::Instant;
use wire::message_id::MessageIds;

use crate::lookups::find::{copies, found_record};
use crate::rocketmq::verify_message;

/// The host of the producer in these messages.
const BORN_HOST: &str = "console";
/// Status codes from here on are errors of the server. Smaller ones are errors of the request.
const SERVER_FAULTS_FROM: i32 = 50_000;

/// Sends a message with the same checks and quotas as for producers.
pub(super) async fn send(
    edge: &EdgeState,
    caller: &Caller,
    request: SendMessageRequest,
) -> Result<SendMessageResponse, Fault> {
    let text = |text: String| (!text.is_empty()).then_some(text);
    // One reading of the clock gives both times, so that they differ by exactly the delay.
    let born_ms = clock::now_ms();
    let due_ms = (request.delay_ms > 0).then(|| born_ms.saturating_add(request.delay_ms));
    let system = SystemProperties {
        tag: text(request.tag),
        keys: request.keys,
        message_group: text(request.message_group),
        lite_topic: text(request.lite_topic),
        priority: request.priority,
        born_timestamp: Some(wire_timestamp(born_ms)),
        delivery_timestamp: due_ms.map(wire_timestamp),
        ..SystemProperties::default()
    };
    publish(edge, caller, &request.topic, system, request.properties.into_iter().collect(), request.body)
        .await
}

/// Sends a copy of a message to its original topic. A deleted topic is not created again: its type and settings are unknown. A
/// compacted topic takes no copies, as it takes no dead letters again.
pub(super) async fn resend(
    edge: &EdgeState,
    caller: &Caller,
    request: ResendMessageRequest,
    deadline: Instant,
) -> Result<SendMessageResponse, Fault> {
    let (found, _) = copies(edge, caller, &request.id, &request.topic, deadline).await?;
    let Some((_, found)) = found.first() else {
        return Err(Fault::NotFound(format!("there is no message {}", request.id)));
    };
    let record: MessageRecord = found_record(found)?;
    let topic = resolve::known_topic(&edge.node, &record.topic, deadline).await?;
    if topic.settings.is_compacted() {
        return Err(Fault::BadRequest(format!(
            "topic {} is compacted: this message would replace the newest value of its key. Send a new message instead",
            topic.name
        )));
    }
    let body_encoding = match record.body_encoding {
        BodyEncoding::Gzip => Encoding::Gzip,
        BodyEncoding::Identity => Encoding::Identity,
    };
    let system = SystemProperties {
        tag: record.tag,
        keys: record.keys,
        message_group: record.message_group,
        lite_topic: record.lite_topic,
        priority: record.priority.and_then(|priority| i32::try_from(priority).ok()),
        body_encoding: body_encoding as i32,
        born_timestamp: Some(wire_timestamp(clock::now_ms())),
        ..SystemProperties::default()
    };
    publish(edge, caller, &record.topic, system, record.properties.into_iter().collect(), record.body).await
}

async fn publish(
    edge: &EdgeState,
    caller: &Caller,
    topic: &str,
    system: SystemProperties,
    user_properties: std::collections::HashMap<String, String>,
    body: Bytes,
) -> Result<SendMessageResponse, Fault> {
    if [DEAD_LETTERS, RETRIES].iter().any(|prefix| topic.starts_with(prefix)) {
        return Err(Fault::IllegalTopic(format!(
            "{topic} is a topic of the cluster itself: clients cannot send to it"
        )));
    }
    let message_id = MessageIds::new().next();
    let system =
        SystemProperties { message_id: message_id.clone(), born_host: BORN_HOST.to_owned(), ..system };
    let message = v2::Message {
        topic: Some(resource_of(topic)),
        user_properties,
        system_properties: Some(system),
        body,
    };
    let sent =
        send_message::publish(edge, caller, v2::SendMessageRequest { messages: vec![message] }).await?;
    let status = sent.entries.into_iter().next().and_then(|entry| entry.status).unwrap_or_default();
    match status.code {
        code if code == v2::Code::Ok as i32 => Ok(SendMessageResponse { message_id }),
        code if code >= SERVER_FAULTS_FROM => Err(RequestError::Unknown { reason: status.message }.into()),
        _ => Err(Fault::BadRequest(status.message)),
    }
}

/// Makes a connected consumer process a message now. The message is neither leased nor acknowledged.
pub(super) async fn verify(
    edge: &EdgeState,
    caller: &Caller,
    request: VerifyMessageRequest,
) -> Result<VerifyMessageResponse, Fault> {
    let public = v2::VerifyMessageRequest {
        deployment_name: None,
        client_id: request.client_id,
        group: Some(resource_of(&request.group)),
        topic: Some(resource_of(&request.topic)),
        message_id: request.id,
    };
    let status = verify_message(edge, caller, public).await?;
    Ok(VerifyMessageResponse { code: status.code, message: status.message })
}
