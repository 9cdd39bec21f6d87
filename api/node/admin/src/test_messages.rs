//! Test messages: send one, resend one, or make a consumer process one now.

use broker::message::new::NewMessage;
use broker::operations::send::SendResult;
use broker::{Administrator, Caller, Fault, check, resolve};
use grpc::convert::name::resource_of;
use machine::catalog::TopicType;
use machine::query::Wait;
use proto::admin::{
    ResendMessageRequest, SendMessageRequest, SendMessageResponse, VerifyMessageRequest,
    VerifyMessageResponse,
};
use proto::v2;
use raft::clock;
use store::record::MessageRecord;
use tokio::time::Instant;
use wire::message_id::MessageIds;

use crate::lookups::find::{found_record, selected};
use crate::rocketmq::verify_message;

/// The host of the producer in these messages.
const BORN_HOST: &str = "console";

/// Sends a message with the same checks and quotas as for producers.
pub(super) async fn send(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: SendMessageRequest,
) -> Result<SendMessageResponse, Fault> {
    let text = |text: String| (!text.is_empty()).then_some(text);
    // One reading of the clock gives both times, so that they differ by exactly the delay.
    let born_ms = clock::now_ms();
    let due_ms = (request.delay_ms > 0).then(|| born_ms.saturating_add(request.delay_ms));
    let record = MessageRecord {
        topic: request.topic,
        tag: text(request.tag),
        keys: request.keys,
        message_group: text(request.message_group),
        lite_topic: text(request.lite_topic),
        priority: check::message::priority(request.priority)?,
        properties: request.properties.into_iter().collect(),
        born_ms,
        due_ms,
        body: request.body,
        ..MessageRecord::default()
    };
    publish(broker, caller, record.into()).await
}

/// Sends a copy of a message to its original topic. A deleted topic is not created again: its type and settings are unknown. A
/// compacted topic takes no copies, as it takes no dead letters again.
pub(super) async fn resend(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ResendMessageRequest,
    deadline: Instant,
) -> Result<SendMessageResponse, Fault> {
    let (found, _) = selected(broker, caller, &request.id, &request.topic, request.place, deadline).await?;
    let Some((_, found)) = found.first() else {
        return Err(Fault::NotFound(errors::message_missing(&request.id)));
    };
    let record: MessageRecord = found_record(found)?;
    let topic = resolve::known_topic(broker.node, &record.topic, deadline).await?;
    if topic.settings.is_compacted() {
        return Err(Fault::BadRequest(errors::compacted_resend(&topic.name)));
    }
    let is_reserved = |(name, _): &(String, String)| wire::properties::is_reserved(name);
    let (reserved, properties) = record.properties.into_iter().partition(is_reserved);
    let born_ms = clock::now_ms();
    // These two types of topic accept only their own kind, so the copy is due or committed at once. They refuse the copy of a message
    // that can still be delivered.
    let due_ms = (topic.kind == TopicType::Delay).then_some(born_ms);
    let half = topic.kind == TopicType::Transaction;
    if due_ms.is_some() || half {
        match found.place.wait {
            Some(Wait::Timer { .. }) => return Err(Fault::TypeConflict(errors::resend_delayed(&request.id))),
            Some(Wait::Transaction { .. }) => {
                return Err(Fault::TypeConflict(errors::resend_in_transaction(&request.id)));
            }
            _ => {}
        }
    }
    let copy = NewMessage {
        record: MessageRecord { properties, born_ms, due_ms, half, trace_context: None, ..record },
        reserved,
        is_committed: half,
        has_spent_timer_key: true,
        ..NewMessage::default()
    };
    // With a new id the copy repeats neither its original nor an earlier copy.
    let copy = copy.with_own_key(&MessageIds::new().next());
    publish(broker, caller, copy).await
}

async fn publish(
    broker: &Administrator<'_>,
    caller: &Caller,
    mut message: NewMessage,
) -> Result<SendMessageResponse, Fault> {
    let topic = message.record.topic.clone();
    let producer = broker.producer(caller, (&topic).into())?;
    if check::name::is_system_topic(&topic) {
        return Err(Fault::IllegalTopic(errors::topic_of_cluster(topic)));
    }
    (message.record.message_id, message.record.born_host) = (MessageIds::new().next(), BORN_HOST.to_owned());
    // The id is new, so without a dedup property a repeat is only an earlier attempt of this send.
    let has_property =
        broker.node.catalog().topics.get(&topic).is_some_and(|it| it.settings.dedup_property.is_some());
    let can_repeat = has_property && message.own_key.is_none();
    let SendResult { message_id, outcome } = producer.send(vec![message], None).await?.remove(0);
    outcome.map(|accepted| SendMessageResponse { message_id, repeat: can_repeat && accepted.is_repeat })
}

/// Makes a connected consumer process a message now. The message is neither leased nor acknowledged.
pub(super) async fn verify(
    broker: &Administrator<'_>,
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
    let status = verify_message(broker, caller, public, request.place).await?;
    Ok(VerifyMessageResponse { code: status.code, message: status.message })
}
