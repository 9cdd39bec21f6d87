//! Light queues: a producer names them in a property, and consumers read them like topics.
//!
//! Each one is a topic with one queue, which gets a copy of the message. So it has everything that topics have: rules, retention,
//! retries, mirrors. Its first use creates it.

use std::collections::{BTreeMap, BTreeSet};

use broker::check::name::{self, is_system_topic};
use broker::message::new::NewMessage;
use broker::operations::Producer;
use broker::{Broker, Caller, Fault, resolve};
use futures::future::try_join_all;
use machine::catalog::TopicType;

use super::send::send_id;
use crate::commands::{Refusal, request};
use crate::frame::Frame;
use crate::limits::{COPIED_BYTES_MAX, LIGHT_QUEUES_AT_ONCE, LIGHT_QUEUES_MAX};
use crate::message::names::LIGHT_QUEUES;
use crate::message::stored::property;

const PREFIX: &str = "%LMQ%";
/// Consumers read only the first queue.
pub const QUEUES: u32 = 1;

/// The requests with which a consumer begins.
const READS: [i32; 7] = [
    request::PULL_MESSAGE,
    request::LITE_PULL_MESSAGE,
    request::POP_MESSAGE,
    request::QUERY_CONSUMER_OFFSET,
    request::UPDATE_CONSUMER_OFFSET,
    request::GET_MAX_OFFSET,
    request::GET_MIN_OFFSET,
];

/// The messages for each light queue, with the permit to send them.
pub type Copies<'a> = Vec<(Producer<'a>, Vec<NewMessage>)>;

/// Whether a topic is a light queue.
pub fn is_light(topic: &str) -> bool {
    topic.starts_with(PREFIX)
}

/// Creates the light queue that a consumer reads before its first message. If that fails, the request finds no topic, and says so.
pub async fn open(broker: &Broker, caller: &Caller, asked: &Frame) {
    let topic = asked.fields.get("topic").filter(|topic| is_light(topic) && READS.contains(&asked.code));
    if let Some(topic) = topic.filter(|topic| !broker.node.catalog().topics.contains_key(*topic)) {
        let create =
            resolve::create_topic(broker, caller, topic, TopicType::Mixed, Some(QUEUES), caller.deadline());
        let _ = Box::pin(create).await;
    }
}

/// The copies of messages that are sent to `topic`. A retry has none: its original had them.
///
/// # Errors
/// If the caller may not send to a light queue, or the copies cannot be made.
pub fn copies<'a>(
    broker: &'a Broker,
    caller: &'a Caller,
    topic: &str,
    messages: &[NewMessage],
) -> Result<Copies<'a>, Refusal> {
    let (mut by_queue, mut bytes) = (BTreeMap::<&str, Vec<NewMessage>>::new(), 0);
    for message in messages {
        let Some(named) = property(&message.record, LIGHT_QUEUES).filter(|_| !is_system_topic(topic)) else {
            continue;
        };
        let mut copy = message.clone();
        copy.record.properties.retain(|(name, _)| name != LIGHT_QUEUES);
        let size = size_of::<NewMessage>() + copy.clone().into_record(topic, "").encode().len();
        for queue in
            named.split(',').filter(|queue| is_light(queue) && *queue != topic).collect::<BTreeSet<_>>()
        {
            name::topic(queue)?;
            if copy.record.half {
                return Err(Refusal::illegal("a message of a transaction cannot go to light queues"));
            }
            by_queue
                .entry(queue)
                .or_default()
                .push(NewMessage { send_id: Some(send_id(&copy.record)), ..copy.clone() });
            bytes += size;
            if by_queue.len() > LIGHT_QUEUES_MAX || bytes > COPIED_BYTES_MAX {
                return Err(Refusal::illegal(format!(
                    "one send can reach at most {LIGHT_QUEUES_MAX} light queues, with {COPIED_BYTES_MAX} bytes in all"
                )));
            }
        }
    }
    let permitted =
        |(queue, copies): (&str, _)| Ok((broker.producer(caller, queue.to_owned().into())?, copies));
    by_queue.into_iter().map(permitted).collect()
}

/// Stores copies.
///
/// # Errors
/// If one of them was not stored.
pub async fn store(mut copies: Copies<'_>) -> Result<(), Fault> {
    while !copies.is_empty() {
        let mut sends = Vec::new();
        for (producer, messages) in copies.split_off(copies.len().saturating_sub(LIGHT_QUEUES_AT_ONCE)) {
            sends.push(async move { producer.send(messages, Some(QUEUES)).await });
        }
        for result in try_join_all(sends).await?.into_iter().flatten() {
            result.outcome?;
        }
    }
    Ok(())
}
