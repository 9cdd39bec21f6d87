//! After the last attempt, the original of a copy becomes the dead letter. A consumer can pass [`names::PLACE`] on to any
//! message, so only the content shows whether a message is a copy.

use std::borrow::Cow;
use std::collections::BTreeMap;

use broker::{Caller, Fault};
use store::record::{BodyEncoding, MessageRecord};
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use wire::packed;
use wire::properties::{
    BROKER_PROPERTIES, LIGHT_QUEUES, ORIGIN_ATTEMPTS, ORIGIN_MESSAGE_ID, ORIGIN_TOPIC, is_reserved,
};

use super::Handler;
use crate::commands::{Code, Refusal};
use crate::message::names;
use crate::message::number::queued;
use crate::message::stored::property;

/// Properties without reserved names that describe the way of a message, and are no part of its content.
const OF_DELIVERY: [&str; 5] =
    [names::TRACE_CONTEXT, LIGHT_QUEUES, ORIGIN_TOPIC, ORIGIN_MESSAGE_ID, ORIGIN_ATTEMPTS];

/// Properties that libraries write into a copy without the program: the attempts of Spring Cloud Stream, and the trace context of
/// SkyWalking.
const OF_LIBRARIES: [&str; 4] = ["rocketmq_RECONSUME_TIMES", "sw8", "sw8-correlation", "sw8-x"];

/// Makes the message with the number `place` a dead letter, if `failed` is a copy of it. Returns `false` if that message is
/// another one, is deleted, is not the caller's to read, or cannot be moved yet: then the caller must store `failed`.
///
/// # Errors
/// If that message cannot be read or moved now.
pub async fn abandon(
    handler: &Handler,
    caller: &Caller,
    group: &str,
    (failed, place): (&MessageRecord, u64),
    attempts: i32,
    deadline: Instant,
) -> Result<bool, Refusal> {
    let broker = &handler.broker;
    let Some(at) = queued(place) else { return Ok(false) };
    let found = match broker.message_at(caller, at, deadline).await {
        Err(Fault::Forbidden(_)) => None,
        found => found?,
    };
    let Some((_, _, stored)) = found else { return Ok(false) };
    let original = MessageRecord::decode(&stored).map_err(Refusal::illegal)?;
    Ok(Labels::of(failed) == Labels::of(&original)
        && has_same_body(handler, caller, failed, original).await?
        && broker.abandon(caller, group, at, attempts, deadline).await?)
}

/// The values that a program sets besides the body, as clients read them. The message id is not among them, because a client can
/// create a new one for its copy.
#[derive(PartialEq)]
struct Labels<'r> {
    tag: &'r str,
    keys: Vec<&'r str>,
    flag: &'r str,
    properties: BTreeMap<&'r str, &'r str>,
}

impl<'r> Labels<'r> {
    fn of(record: &'r MessageRecord) -> Labels<'r> {
        let is_content = |name: &str| {
            !is_reserved(name)
                && !BROKER_PROPERTIES.contains(&name)
                && !OF_DELIVERY.contains(&name)
                && !OF_LIBRARIES.contains(&name)
        };
        let properties = record.properties.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let flags = property(record, names::FLAGS).and_then(|flags| flags.split_once(' '));
        Labels {
            tag: record.tag.as_deref().unwrap_or_default(),
            keys: record.keys.iter().flat_map(|key| key.split(' ')).filter(|key| !key.is_empty()).collect(),
            flag: flags.map_or("0", |(flag, _)| flag),
            properties: properties.filter(|&(name, value)| is_content(name) && !value.is_empty()).collect(),
        }
    }
}

/// A client decompresses the body that it receives, and can compress its copy in another way.
async fn has_same_body(
    handler: &Handler,
    caller: &Caller,
    failed: &MessageRecord,
    original: MessageRecord,
) -> Result<bool, Refusal> {
    if failed.body == original.body {
        return Ok(true);
    }
    let _turn = handler.conversions.take(caller.source()).await;
    let (failed, max) = (failed.clone(), handler.broker.options.limits.body_bytes);
    let compare = move || {
        let content = plain_body(&failed, max);
        content.is_some() && content == plain_body(&original, max)
    };
    spawn_blocking(compare)
        .await
        .map_err(|error| Refusal::Error(Code::ServiceNotAvailable, error.to_string()))
}

/// The body without compression. `None` if it is damaged, or decompresses to more than `max` bytes.
fn plain_body(record: &MessageRecord, max: usize) -> Option<Cow<'_, [u8]>> {
    match record.body_encoding {
        BodyEncoding::Identity => Some(Cow::Borrowed(&record.body[..])),
        BodyEncoding::Gzip => packed::whole(&record.body, max).map(Cow::Owned),
    }
}
