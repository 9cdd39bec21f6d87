//! `ReceiveMessage`. The stream has one status, the messages, one delivery timestamp, and the end.

use std::iter::{once, once_with};
use std::sync::Arc;

use broker::caller::ClientLanguage;
use broker::operations::receive::ReceiveRequest;
use broker::{Broker, Caller, Fault};
use futures::stream::{self, StreamExt};
use proto::v2::receive_message_response::Content;
use proto::v2::{Message, ReceiveMessageRequest, ReceiveMessageResponse};
use raft::clock;

use super::{Frames, consumer};
use crate::convert::delivered::{AskedTopic, delivered};
use crate::convert::filter::expression;
use crate::convert::name::topic_and_number;
use crate::convert::plain_body::unpack_for;
use crate::convert::status::{ToStatus, ok};
use crate::convert::time;
use crate::limits::RECEIVE_ERROR_PAUSE;

/// Returns at once, so that the headers are sent; the wait happens inside the stream.
pub fn receive_message(
    broker: Arc<Broker>,
    caller: Caller,
    request: ReceiveMessageRequest,
) -> Frames<ReceiveMessageResponse> {
    let now = || Content::DeliveryTimestamp(time::wire_timestamp(clock::now_ms()));
    let answer = async move {
        match receive(&broker, &caller, request).await {
            Ok(messages) => {
                let frames = once(Content::Status(ok())).chain(messages.map(Content::Message));
                stream::iter(frames.chain(once_with(now))).left_stream()
            }
            Err(fault) => {
                pace(&broker, &fault, caller.language).await;
                let status = Content::Status(fault.status(caller.language));
                stream::iter(once(status).chain((fault == Fault::NoMessage).then(now))).right_stream()
            }
        }
    };
    Box::pin(stream::once(answer).flatten().map(|it| Ok(ReceiveMessageResponse { content: Some(it) })))
}

async fn receive(
    broker: &Broker,
    caller: &Caller,
    request: ReceiveMessageRequest,
) -> Result<impl Iterator<Item = Message> + use<>, Fault> {
    let (topic, number) = topic_and_number(&request.message_queue);
    let lease = request.invisible_duration.as_ref().and_then(time::duration).unwrap_or_default();
    let wanted = ReceiveRequest {
        queue: number.try_into().ok(),
        max: request.batch_size,
        lease: (!request.auto_renew).then_some(lease),
        attempt_id: request.attempt_id,
        filter: expression(request.filter_expression),
        wait: request.long_polling_timeout.as_ref().and_then(time::duration),
        ..ReceiveRequest::default()
    };
    let received = consumer(broker, caller, topic, &request.group)?.receive(wanted).await?;
    let (asked, language) = (AskedTopic::of(topic, caller), caller.language);
    Ok(received.map(move |delivery| {
        let mut message = delivered(delivery, &asked);
        unpack_for(language, &mut message);
        message
    }))
}

/// Delays an error: the Go client retries 20 ms after any error except a temporary refusal, and other clients after a temporary
/// refusal.
async fn pace(broker: &Broker, fault: &Fault, language: ClientLanguage) {
    let paced = match fault {
        Fault::NoMessage => false,
        Fault::Request(_) => true,
        _ => language == ClientLanguage::Go,
    };
    if paced {
        tokio::select! {
            () = tokio::time::sleep(RECEIVE_ERROR_PAUSE) => {}
            () = broker.stopping.cancelled() => {}
        }
    }
}
