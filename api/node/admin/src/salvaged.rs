//! Stores the messages that `ledgermq log salvage` has read from the log of another node.
//!
//! A broker has accepted each of them once, so none is a repeat of another: not by its message id, and not by a property. The
//! protocols of producers cannot say that, and the one of version 5 refuses much that RocketMQ 4 allows.
//!
//! Only the caller's word says that a message was accepted. So a caller that does not manage the topic is an ordinary producer.

use broker::check::Rules;
use broker::message::new::NewMessage;
use broker::operations::letter_copies::PLACE;
use broker::operations::send::{SendResult, check_count};
use broker::{Administrator, Caller, Fault, resolve};
use machine::hash::hash128;
use machine::request::Resolution;
use proto::admin::{SalvagedMessage, StoreSalvagedRequest, StoreSalvagedResponse};
use store::record::MessageRecord;
use tokio::time::Instant;
use wire::properties::{SHARDING_KEY, is_reserved};

use crate::salvaged_keys::Keys;

/// Stores messages of one topic, unless they would replace a message that may be newer. The call can be repeated.
pub(super) async fn store(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: StoreSalvagedRequest,
    deadline: Instant,
) -> Result<StoreSalvagedResponse, Fault> {
    let producer = broker.producer_with_retries(caller, request.topic.as_str().into())?;
    check_count(request.messages.len(), Rules::Proxy)?;
    let is_manager = broker.may_pass_limits(caller, &request.topic);
    let mut messages: Vec<_> = request
        .messages
        .iter()
        .map(|salvaged| new_message(salvaged, is_manager))
        .collect::<Result<_, _>>()?;
    let mut counts = StoreSalvagedResponse::default();
    // An older command sends no times, and would not report a message that is left out.
    // The counts would tell a producer which keys exist.
    if is_manager && request.messages.iter().any(|salvaged| salvaged.stored_unix_ms.is_some()) {
        let topic = resolve::known_topic(broker.node, &request.topic, deadline).await?;
        let mut keys = Keys::new(broker.node, &topic, deadline);
        for ((index, salvaged), mut message) in
            (0u32..).zip(&request.messages).zip(std::mem::take(&mut messages))
        {
            if keys.admit(index, salvaged, &mut message).await? {
                messages.push(message);
            }
        }
        counts = keys.counts;
        if messages.is_empty() {
            return Ok(counts);
        }
    }
    for SendResult { message_id, outcome } in producer.send(messages, None).await? {
        // An interrupted salvage into an older node can have left its transaction open.
        if let Some(transaction) = outcome?.transaction() {
            broker.end_transaction(caller, transaction, &message_id, Resolution::Commit, deadline).await?;
        }
    }
    Ok(counts)
}

fn new_message(message: &SalvagedMessage, was_accepted: bool) -> Result<NewMessage, Fault> {
    let mut record = MessageRecord::decode(&message.record)
        .map_err(|error| Fault::Corrupted(errors::text!("a salvaged record cannot be read: {error}")))?;
    // The number of a retry's original would name another message here.
    let properties = std::mem::take(&mut record.properties).into_iter().filter(|(name, _)| name != PLACE);
    let (reserved, properties) = properties.partition(|(name, _)| is_reserved(name) || name == SHARDING_KEY);
    Ok(NewMessage {
        // A commit of its own would put the message behind the later ones of its call.
        is_committed: record.half,
        record: MessageRecord { properties, ..record },
        reserved,
        queue: Some(message.queue),
        send_id: Some(hash128(&[message.place.as_bytes(), &message.record].concat())),
        rules: Rules::Broker,
        was_accepted,
        may_have_other_type: true,
        has_spent_timer_key: message.stored_unix_ms.is_none(),
        ..NewMessage::default()
    })
}
