//! A Java client with a namespace leaves it out of [`names::RETRY_TOPIC`] when it writes a retry or a dead letter itself.
//!
//! The name is completed here, before the copy is stored. A later reader may no longer find the original, which decides between
//! a topic and its twin in the namespace.

use broker::operations::letter_copies::{in_namespace, retry_topic};
use broker::{Caller, Fault};
use machine::access::{Action, Target};
use store::record::MessageRecord;

use super::Handler;
use crate::commands::send::SendHeader;
use crate::message::number::queued;
use crate::message::{names, properties};

/// Puts the full name of the first topic into the header of a copy.
///
/// # Errors
/// If the original must decide between two topics, and cannot be read now.
pub async fn complete(handler: &Handler, caller: &Caller, header: &mut SendHeader) -> Result<(), Fault> {
    let (broker, catalog) = (&handler.broker, handler.broker.facts.catalog());
    // A consumer cannot have got the message from a topic that it may not read.
    let is_readable = |name: &str| {
        catalog.topics.contains_key(name) && broker.access.may(caller, Action::Subscribe, Target::topic(name))
    };
    let Some(written) = properties::get(&header.properties, names::RETRY_TOPIC) else { return Ok(()) };
    let Some(full) = in_namespace(&header.topic, written).filter(|it| is_readable(it)) else { return Ok(()) };
    // A client without a namespace can use a consumer group whose name has one.
    if is_readable(written) && topic_of_original(handler, caller, header).await?.as_deref() == Some(written) {
        return Ok(());
    }
    let mut text = String::new();
    for (name, value) in properties::entries(&header.properties) {
        properties::put(&mut text, name, if name == names::RETRY_TOPIC { &full } else { value }, usize::MAX);
    }
    header.properties = text;
    Ok(())
}

/// The first topic of the message that a copy names. That message can be a retry itself.
async fn topic_of_original(
    handler: &Handler,
    caller: &Caller,
    header: &SendHeader,
) -> Result<Option<String>, Fault> {
    let place = properties::get(&header.properties, names::PLACE).and_then(|it| queued(it.parse().ok()?));
    let Some(place) = place else { return Ok(None) };
    let found = match handler.broker.message_at(caller, place, caller.deadline()).await {
        Err(Fault::Forbidden(_)) => None,
        found => found?,
    };
    Ok(match found.and_then(|(_, _, record)| MessageRecord::decode(&record).ok()) {
        Some(original) => Some(retry_topic(&original).to_owned()),
        None => handler.broker.facts.catalog().topic_by_id(place.0.topic).map(|topic| topic.name.clone()),
    })
}
