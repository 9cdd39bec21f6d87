//! Stores messages. The answer comes when they are fsynced on a quorum.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use broker::Caller;
use broker::handles::waiting::recall_handle;
use broker::limits::{BROKER_BATCH_MAX, COPIED_BYTES_MAX};
use broker::message::new::NewMessage;
use broker::names::{DEAD_LETTERS, RETRIES};
use broker::operations::send::SendResult;
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::request::MessageLocation;
use machine::rules::names::owner;
use raft::clock;
use store::record::MessageRecord;
use tokio::task::spawn_blocking;
use wire::properties::SHARDING_KEY;

use super::reply_to::{ReplyTo, stamped};
use super::retry::FIRST_LEVEL;
use super::{Handler, namespaces, originals, own_topics, recall};
use crate::commands::send::{BatchEntry, SendHeader, check_properties, is_batch, read_batch, topic};
use crate::commands::{Refusal, Reply, check_length};
use crate::frame::Frame;
use crate::message::sent::{self, Sent};
use crate::message::{REGION, bits, compression, names, number, properties};
use crate::server::client::Client;

/// The version of the Java client 5.1.1. An older orderly consumer does not count its last attempt in the copy that it sends, so the
/// count never exceeds the maximum.
const COUNTS_LAST_ATTEMPT_SINCE: i32 = 435;

/// Stores the messages of a request.
///
/// # Errors
/// If one of them was not stored. The client then sends all of them again, unless they are invalid.
pub async fn send(
    handler: &Handler,
    client: &Arc<Client>,
    caller: &Caller,
    asked: Frame,
) -> Result<Reply, Refusal> {
    let broker = &handler.broker;
    let permit = |topic: &str| {
        broker.producer_with_retries(caller, topic.to_owned().into()).inspect_err(|_| broker.count_refused(1))
    };
    let mut header = match SendHeader::read(&asked) {
        Ok(header) => header,
        // An unknown caller must not learn why the request is invalid.
        Err(invalid) => {
            return Err(permit(topic(&asked).unwrap_or_default()).map_or_else(Refusal::from, |_| invalid));
        }
    };
    move_to_dead_letters(&mut header, asked.language == "JAVA" && asked.version < COUNTS_LAST_ATTEMPT_SINCE);
    let producer = permit(&header.topic)?;

    if own_topics::is_own(&header.topic) {
        Box::pin(own_topics::create_for_send(handler, caller, &header.topic)).await?;
    }
    if owner(&header.topic).is_some() {
        Box::pin(namespaces::complete(handler, caller, &mut header)).await?;
    }
    // A client may ask before its first heartbeat. A forwarded request message has a stamp, or names another client.
    let asker = ReplyTo::of(&header.properties)
        .filter(|to| to.stamp.is_none() && client.id().is_none_or(|id| id == to.client_id));
    let awaiting = asker.and_then(|_| broker.access.user_of(caller));
    if let Some(ReplyTo { client_id, .. }) = asker {
        check_length(names::REPLY_TO, client_id)?;
        handler.members.waits_for_reply(client_id, client);
        if broker.facts.catalog().feature_level >= FeatureLevel::STAMPED_REQUESTS {
            header.properties = stamped(&header.properties, awaiting.as_ref());
        }
    }
    // The reply can be faster than the answer to this send.
    if let Some(user) = &awaiting
        && let Some(topic) = broker.facts.catalog().topics.get(&header.topic)
    {
        client.awaited.note(&header.properties, topic.id, user);
    }
    let asked = match compression::needs_zlib(header.sys_flag) {
        true => Box::pin(with_zlib(handler, caller, &mut header, asked)).await,
        false => asked,
    };
    let messages = convert(handler, client, &header, asked).inspect_err(|_| broker.count_refused(1))?;
    if let Some(group) = header.topic.strip_prefix(DEAD_LETTERS)
        && let [message] = &messages[..]
        && let Some(place) =
            properties::get(&header.properties, names::PLACE).and_then(|place| place.parse().ok())
    {
        let abandon = async {
            let mut failed = message.record.clone();
            failed.properties.extend_from_slice(&message.reserved);
            let attempts = header.reconsume_times;
            originals::abandon(handler, caller, group, (&failed, place), attempts, caller.deadline()).await
        };
        if Box::pin(abandon).await? {
            return Ok(stored_at(
                number::message_id(handler.store_host(client), place),
                (0, 0),
                String::new(),
            ));
        }
    }
    if messages.iter().any(|message| message.record.half) {
        // The next transaction check may come before the first heartbeat.
        handler.members.produces(&header.producer_group, client, broker.access.user_of(caller));
    }
    let queues = header.queues_of_new.min(broker.options.default_queues).max(1);
    let results = producer.send(messages, Some(queues)).await?;
    if header.topic.starts_with(DEAD_LETTERS) {
        let origin = properties::get(&header.properties, names::RETRY_TOPIC);
        for accepted in results.iter().filter_map(|result| result.outcome.as_ref().ok()) {
            broker.count_letter_copy(&header.topic, accepted.group, origin);
        }
    }
    if let Some(user) = &awaiting
        && let Ok(accepted) = &results[0].outcome
    {
        // The message may have created its topic.
        client.awaited.note(&header.properties, accepted.queue.topic, user);
    }
    reply(handler, client, &header.topic, results)
}

/// Replaces another compression with zlib, which all clients know. A body that cannot be converted stays as it is.
pub async fn with_zlib(handler: &Handler, caller: &Caller, header: &mut SendHeader, asked: Frame) -> Frame {
    let sys_flag = header.sys_flag;
    if !compression::needs_zlib(sys_flag) {
        return asked;
    }
    let _turn = handler.conversions.take(caller.source()).await;
    let (packed, max) = (asked.body.clone(), handler.broker.options.limits.body_bytes);
    match spawn_blocking(move || compression::to_zlib(sys_flag, &packed, max)).await {
        Ok(Some(zlib)) => {
            header.sys_flag = (sys_flag & !bits::COMPRESSION) | bits::ZLIB;
            Frame { body: zlib.into(), ..asked }
        }
        _ => asked,
    }
}

/// A consumer sends a message that it cannot process to the topic for retries. After the last attempt it is a dead letter.
fn move_to_dead_letters(header: &mut SendHeader, is_old_java: bool) {
    // Clients derive the delay level from the count before the last attempt, so the level shows whether they have counted it.
    let omits_last_attempt = || {
        let level =
            properties::get(&header.properties, names::DELAY_LEVEL).and_then(|level| level.parse().ok());
        is_old_java && level == Some(FIRST_LEVEL + i64::from(header.reconsume_times))
    };
    if let Some(group) = header.topic.strip_prefix(RETRIES)
        && header.reconsume_times.saturating_add(omits_last_attempt().into()) > header.max_reconsume_times
    {
        header.topic = format!("{DEAD_LETTERS}{group}");
    }
}

/// The messages of a request.
fn convert(
    handler: &Handler,
    client: &Client,
    header: &SendHeader,
    asked: Frame,
) -> Result<Vec<NewMessage>, Refusal> {
    let entries = match is_batch(&asked) {
        true => read_batch(&asked.body, BROKER_BATCH_MAX)?,
        false => vec![BatchEntry { flag: header.flag, properties: String::new(), body: asked.body }],
    };
    if entries.len() * header.properties.len() > COPIED_BYTES_MAX {
        return Err(Refusal::illegal(
            "the shared properties of the batch are too large: send fewer messages in a batch",
        ));
    }
    let now_ms = clock::now_ms();
    let topic_type = handler.broker.facts.catalog().topics.get(&header.topic).map(|topic| topic.kind);
    let convert = |entry: BatchEntry| {
        check_properties(header.properties.len() + entry.properties.len())?;
        // Those of the request apply to all messages. A message's own ones replace them.
        let properties =
            properties::entries(&header.properties).chain(properties::entries(&entry.properties));
        let sent = Sent {
            topic: header.topic.clone(),
            topic_type,
            flag: entry.flag,
            sys_flag: header.sys_flag,
            born_ms: header.born_ms,
            reconsume_times: header.reconsume_times,
            body: entry.body,
        };
        let mut message =
            sent::convert(sent, properties, client.address.clone(), now_ms, || handler.ids.next())?;
        if header.topic.starts_with(DEAD_LETTERS) {
            make_plain(&mut message);
        }
        Ok(NewMessage { queue: Some(header.queue), send_id: Some(send_id(&message.record)), ..message })
    };
    entries.into_iter().map(convert).collect()
}

/// A topic for dead letters takes only messages without order and delay.
fn make_plain(NewMessage { record, reserved, .. }: &mut NewMessage) {
    record.due_ms = None;
    reserved.extend(record.message_group.take().map(|group| (SHARDING_KEY.to_owned(), group)));
}

/// Identifies this send: see [`NewMessage::send_id`]. The producer of a half message names its transaction by the message id and the
/// upper half of this number, to which the broker adds the topic.
fn send_id(record: &MessageRecord) -> u128 {
    // Consecutive ids share a block of the deduplication window, which then needs less time and memory.
    static START: LazyLock<u128> = LazyLock::new(|| (rand::random::<u128>() >> 1).max(1));
    static COUNT: AtomicU64 = AtomicU64::new(0);
    match record.half {
        true => {
            u128::from(rand::random::<u64>() >> 1) << 64 | u128::from(hash64(record.message_id.as_bytes()))
        }
        false => *START + u128::from(COUNT.fetch_add(1, Ordering::Relaxed)),
    }
}

fn reply(
    handler: &Handler,
    client: &Client,
    topic: &str,
    results: Vec<SendResult>,
) -> Result<Reply, Refusal> {
    let store_host = handler.store_host(client);
    let (mut ids, mut keys, mut first, mut recall) = (Vec::new(), Vec::new(), None, None);
    let stored = results.iter().filter(|result| result.outcome.is_ok()).count();
    for SendResult { message_id, outcome } in results {
        // The protocol has one result for a whole batch.
        let accepted = outcome.map_err(|fault| match Refusal::from(fault) {
            Refusal::Error(code, why) if stored > 0 => Refusal::Error(
                code,
                format!("{stored} messages of the batch are stored, and a repeat stores them again. The others failed: {why}"),
            ),
            refusal => refusal,
        })?;
        let (number, offset) = match accepted.place {
            MessageLocation::Queued(offset) => (number::of_queued(accepted.queue, offset.0), offset.0),
            MessageLocation::Waiting(number) => {
                // The producer returns this number, as the message's offset, with the end of the transaction.
                let upper = accepted.transaction().map_or(0, |transaction| (transaction.id >> 64) as u64);
                (number::of_waiting(accepted.group, number), upper)
            }
        };
        if let Some(timer) = accepted.timer() {
            let handle = recall_handle(&timer, &message_id);
            recall = Some(recall::handle(topic, &handler.broker.options.cluster, timer.due_ms, &handle));
        }
        ids.push(number::message_id(store_host, number));
        keys.push(message_id);
        first.get_or_insert((accepted.queue.number, offset));
    }
    let mut reply = stored_at(ids.join(","), first.unwrap_or_default(), keys.join(","));
    reply.fields.extend(recall.map(|handle| ("recallHandle", handle)));
    Ok(reply)
}

/// The answer to a send. `ids`: names the messages for further requests; `keys`: their message ids.
fn stored_at(ids: String, (queue, offset): (u32, u64), keys: String) -> Reply {
    Reply::with([
        ("msgId", ids),
        ("queueId", queue.to_string()),
        ("queueOffset", offset.to_string()),
        ("transactionId", keys),
        (names::REGION, REGION.to_owned()),
        (names::TRACE_ON, "true".to_owned()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_copy_of_a_consumer_is_a_dead_letter() {
        let moved = |topic: &str, reconsume_times, level: i32, is_old| {
            let mut header = SendHeader {
                topic: topic.to_owned(),
                producer_group: "p".to_owned(),
                queue: 0,
                queues_of_new: 4,
                sys_flag: 0,
                born_ms: 0,
                flag: 0,
                properties: format!("DELAY\u{1}{level}\u{2}"),
                reconsume_times,
                max_reconsume_times: 2,
            };
            move_to_dead_letters(&mut header, is_old);
            header.topic
        };
        // An old orderly consumer has not counted its last attempt. Old concurrent consumers and all newer ones have.
        for (is_old, last, level) in [(true, 2, 5), (true, 3, 5), (false, 3, 5)] {
            assert_eq!(moved("%RETRY%g", last - 1, level - 1, is_old), "%RETRY%g");
            assert_eq!(moved("%RETRY%g", last, level, is_old), "%DLQ%g");
            assert_eq!(moved("orders", last, level, is_old), "orders");
        }
    }

    #[test]
    fn a_half_message_is_known_by_its_message_id() {
        let message = |half| MessageRecord { message_id: "ID".to_owned(), half, ..MessageRecord::default() };
        let half = send_id(&message(true));
        assert_eq!(half as u64, hash64(b"ID"));
        assert!(i64::try_from(half >> 64).is_ok(), "clients return it as a signed number");
        let plain = message(false);
        assert_ne!(send_id(&plain), send_id(&plain), "a program may send one message several times");
    }
}
