//! The methods that end or change a lease.

use std::time::Duration;

use broker::caller::ClientLanguage;
use broker::operations::leases::{LeaseChange, Leased};
use broker::session::report::ClientType;
use broker::shorten::shortened;
use broker::{Broker, Caller, Fault};
use machine::request::Rejection::{ConsumerNotFound, InvalidReceipt, TopicNotFound};
use machine::request::RequestError;
use proto::v2::{
    AckMessageRequest, AckMessageResponse, AckMessageResultEntry, ChangeInvisibleDurationRequest,
    ChangeInvisibleDurationResponse, ForwardMessageToDeadLetterQueueRequest,
    ForwardMessageToDeadLetterQueueResponse,
};

use super::consumer;
use super::told::{Meaning, Told};
use crate::convert::status::{ToStatus, of_entries, ok};
use crate::convert::time;
use crate::limits::ECHOED_BYTES_MAX;

/// `AckMessage`. Each entry has its own result.
pub async fn acknowledge(
    broker: &Broker,
    caller: &Caller,
    request: AckMessageRequest,
) -> Result<AckMessageResponse, Fault> {
    let consumer = consumer(broker, caller, &request.topic, &request.group)?;
    let leased =
        request.entries.iter().map(|it| Leased { handle: &it.receipt_handle, message_id: &it.message_id });
    let leased: Vec<_> = leased.collect();
    let results = consumer.acknowledge(&leased).await?;
    let entries = request.entries.into_iter().zip(results).map(|(entry, result)| AckMessageResultEntry {
        message_id: echoed(entry.message_id),
        receipt_handle: echoed(entry.receipt_handle),
        status: Some(result.map_or_else(|fault| fault.status(caller.language), |()| ok())),
    });
    let entries: Vec<_> = entries.collect();
    let status = of_entries(entries.iter().filter_map(|entry| entry.status.as_ref()), caller.language);
    Ok(AckMessageResponse { status: Some(status), entries })
}

/// A text by which the client finds its entry in the answer.
fn echoed(text: String) -> String {
    if text.len() <= ECHOED_BYTES_MAX { text } else { shortened(&text, ECHOED_BYTES_MAX).into_owned() }
}

/// `ChangeInvisibleDuration`. Returns the handle that is valid from now on: after an error that is the old one.
pub async fn change(
    broker: &Broker,
    caller: &Caller,
    request: ChangeInvisibleDurationRequest,
    told: Result<Told, Fault>,
) -> Result<ChangeInvisibleDurationResponse, Fault> {
    let changed = async {
        let consumer = consumer(broker, caller, &request.topic, &request.group)?;
        let (kind, Told { meaning, reason }) = (consumer.client().kind(), told?);
        let (extends, postpones) = (meaning == Some(Meaning::Extend), request.suspend());
        if extends && (postpones || !reason.is_empty()) {
            return Err(Fault::BadRequest(
                "an extension of a lease can have neither suspend nor a reason".into(),
            ));
        }
        let is_simple = matches!(kind, ClientType::SimpleConsumer | ClientType::LiteSimpleConsumer);
        let is_push = matches!(kind, ClientType::PushConsumer | ClientType::LitePushConsumer);
        let change = LeaseChange {
            duration: match meaning {
                Some(Meaning::Retry) => Duration::ZERO,
                // The broker refuses a malformed duration as one that is out of range.
                _ => time::duration(&request.invisible_duration.unwrap_or_default()).unwrap_or(Duration::MAX),
            },
            follows_policy: meaning
                .map_or(ignores_retry_policy(caller.language, kind), |it| it == Meaning::Retry),
            postpones,
            // The broker renews the leases of a push consumer, so that never extends one.
            gives_back: meaning.map_or(is_push, |_| !extends),
            extends,
            moves: meaning.is_none() && reason.is_empty() && !caller.wants_remarks && is_simple,
            reason,
        };
        let message = Leased { handle: &request.receipt_handle, message_id: &request.message_id };
        consumer.change_lease(message, change).await
    };
    let (status, receipt_handle) = match changed.await {
        Ok(handle) => (ok(), handle.encode()),
        Err(fault) => (fault.status(caller.language), request.receipt_handle),
    };
    Ok(ChangeInvisibleDurationResponse { status: Some(status), receipt_handle })
}

/// The push consumer for Node.js nacks messages after 0 to 5 ms, whatever its settings are.
fn ignores_retry_policy(language: ClientLanguage, kind: ClientType) -> bool {
    language == ClientLanguage::Node && kind == ClientType::PushConsumer
}

/// `ForwardMessageToDeadLetterQueue`, of FIFO push consumers, and of workers that want no retry.
pub async fn dead_letter(
    broker: &Broker,
    caller: &Caller,
    request: ForwardMessageToDeadLetterQueueRequest,
    told: Result<Told, Fault>,
) -> Result<ForwardMessageToDeadLetterQueueResponse, Fault> {
    let message = Leased { handle: &request.receipt_handle, message_id: &request.message_id };
    let (consumer, reason) = (consumer(broker, caller, &request.topic, &request.group)?, told?.reason);
    if caller.is_worker() || !reason.is_empty() {
        return consumer.never_retry(message, &reason).await.map(|()| Default::default());
    }
    match consumer.dead_letter(message).await {
        // Clients repeat this call until they get OK, and nothing is left to do for such a message.
        Err(Fault::Request(RequestError::Rejected(
            InvalidReceipt | ConsumerNotFound { .. } | TopicNotFound { .. },
        ))) => tracing::debug!(
            message_id = request.message_id,
            "message not moved to the dead letters: its lease, topic or consumer group is gone"
        ),
        moved => moved?,
    }
    Ok(Default::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_repeats_no_long_text() {
        let longest_id = "i".repeat(broker::limits::MESSAGE_ID_BYTES_MAX);
        assert_eq!(echoed(longest_id.clone()), longest_id);
        assert!(echoed("i".repeat(1 << 20)).len() <= ECHOED_BYTES_MAX);
    }

    #[test]
    fn only_the_push_consumer_for_node_js_is_slowed_down() {
        assert!(ignores_retry_policy(ClientLanguage::Node, ClientType::PushConsumer));
        assert!(!ignores_retry_policy(ClientLanguage::Node, ClientType::SimpleConsumer));
        assert!(!ignores_retry_policy(ClientLanguage::Go, ClientType::PushConsumer));
    }
}
