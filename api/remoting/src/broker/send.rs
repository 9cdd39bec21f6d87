//! Stores messages. The answer comes when they are fsynced on a quorum.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use edge::caller::Caller;
use edge::convert::message::Chosen;
use edge::convert::name::{DEAD_LETTERS, RETRIES};
use edge::convert::status::Fault;
use edge::limits::SEND_BATCH_MAX;
use edge::messaging::send_message::{Stored, store};
use machine::hash::hash64;
use machine::names::QueueKey;
use machine::request::MessageLocation;
use proto::v2::{Message, MessageType, SystemProperties};
use raft::clock;
use tokio::task::spawn_blocking;
use wire::properties::SHARDING_KEY;

use super::dead_letters::abandon;
use super::{Broker, recall};
use crate::commands::send::{BatchEntry, SendHeader, read_batch};
use crate::commands::{Refusal, Reply, check_length, request};
use crate::frame::Frame;
use crate::message::sent::{self, Sent};
use crate::message::{REGION, bits, compression, names, number, properties};
use crate::server::client::Client;

/// Stores the messages of a request.
///
/// # Errors
/// If one of them was not stored. The client then sends all of them again, unless they are invalid.
pub async fn send(
    broker: &Broker,
    client: &Arc<Client>,
    caller: &Caller,
    asked: Frame,
) -> Result<Reply, Refusal> {
    let edge = &broker.edge;
    let _timed = edge.counts.send_begins();
    let mut header = SendHeader::read(&asked)?;
    move_to_dead_letters(&mut header);
    let client_id = edge.access.client_of(caller)?;

    if let Some(group) = header.topic.strip_prefix(DEAD_LETTERS)
        && let Some(place) =
            properties::get(&header.properties, names::PLACE).and_then(|place| place.parse().ok())
        && Box::pin(abandon(broker, caller, group, place, header.reconsume_times, caller.deadline())).await?
    {
        return Ok(stored_at(number::message_id(broker.store_host(client), place), (0, 0), String::new()));
    }
    // The client asks a question before its first heartbeat. Others may send a copy of a question.
    let asker = properties::get(&header.properties, names::REPLY_TO);
    if let Some(id) = asker.filter(|_| client.id().is_none()) {
        check_length(names::REPLY_TO, id)?;
        broker.members.waits_for_reply(id, client);
    }
    let awaits_reply = asker.is_some() && edge.access.authorizer.is_closed();
    // The reply can be faster than the answer to this send.
    if awaits_reply && let Some(topic) = edge.node.catalog().topics.get(&header.topic) {
        client.awaited.note(&header.properties, topic.id);
    }
    let asked = match compression::needs_zlib(header.sys_flag) {
        true => Box::pin(with_zlib(broker, &mut header, asked)).await,
        false => asked,
    };
    let (messages, chosen) = convert(broker, client, &header, asked)?;
    let count = messages.len();
    let systems = || messages.iter().filter_map(|message| message.system_properties.as_ref());
    let keys: Vec<String> = systems().map(|system| system.message_id.clone()).collect();
    if systems().any(is_half) {
        // The next transaction check may come before the first heartbeat.
        broker.members.produces(&header.producer_group, client, edge.access.user_of(caller));
    }
    let stored = store(edge, caller, &client_id, messages, chosen).await;
    let stored = stored.inspect_err(|_| edge.traffic.failed(count))?;
    if awaits_reply {
        // The message may have created its topic.
        client.awaited.note(&header.properties, stored.topic);
    }
    reply(broker, client, &header.topic, stored, &keys)
}

/// Replaces another compression with zlib, which all clients know. A body that cannot be converted stays as it is.
pub async fn with_zlib(broker: &Broker, header: &mut SendHeader, asked: Frame) -> Frame {
    let sys_flag = header.sys_flag;
    if !compression::needs_zlib(sys_flag) {
        return asked;
    }
    let Ok(_turn) = broker.conversions.acquire().await else { return asked };
    let (packed, max) = (asked.body.clone(), broker.edge.options.limits.body_bytes);
    match spawn_blocking(move || compression::to_zlib(sys_flag, &packed, max)).await {
        Ok(Some(zlib)) => {
            header.sys_flag = (sys_flag & !bits::COMPRESSION) | bits::ZLIB;
            Frame { body: zlib.into(), ..asked }
        }
        _ => asked,
    }
}

/// A consumer sends a message that it cannot process to the topic for retries. After the last attempt it is a dead letter.
fn move_to_dead_letters(header: &mut SendHeader) {
    if let Some(group) = header.topic.strip_prefix(RETRIES)
        && header.reconsume_times > header.max_reconsume_times
    {
        header.topic = format!("{DEAD_LETTERS}{group}");
    }
}

fn is_half(system: &SystemProperties) -> bool {
    system.message_type() == MessageType::Transaction
}

/// The messages of a request, and what their producer has chosen about each.
fn convert(
    broker: &Broker,
    client: &Client,
    header: &SendHeader,
    asked: Frame,
) -> Result<(Vec<Message>, Vec<Chosen>), Refusal> {
    let entries = match asked.code {
        request::SEND_BATCH_MESSAGE => read_batch(&asked.body, SEND_BATCH_MAX)?,
        _ => vec![BatchEntry { flag: header.flag, properties: String::new(), body: asked.body }],
    };
    let now_ms = clock::now_ms();
    let convert = |entry: BatchEntry| {
        // Those of the request apply to all messages. A message's own ones replace them.
        let properties =
            properties::entries(&header.properties).chain(properties::entries(&entry.properties));
        let sent = Sent {
            topic: header.topic.clone(),
            flag: entry.flag,
            sys_flag: header.sys_flag,
            born_ms: header.born_ms,
            reconsume_times: header.reconsume_times,
            body: entry.body,
        };
        let (mut message, mut properties) =
            sent::convert(sent, properties, client.address.clone(), now_ms, || broker.ids.next())?;
        if header.topic.starts_with(DEAD_LETTERS) {
            make_plain(&mut message, &mut properties);
        }
        let chosen = Chosen {
            queue: header.queue,
            send_id: send_id(&message),
            queues_of_new: header.queues_of_new.min(broker.edge.options.default_queues).max(1),
            properties,
        };
        Ok::<_, Refusal>((message, chosen))
    };
    entries.into_iter().map(convert).collect()
}

/// A topic for dead letters takes only messages without order and delay.
fn make_plain(message: &mut Message, reserved: &mut Vec<(String, String)>) {
    let Some(system) = &mut message.system_properties else { return };
    system.delivery_timestamp = None;
    reserved.extend(system.message_group.take().map(|group| (SHARDING_KEY.to_owned(), group)));
}

/// Identifies this send: see [`Chosen::send_id`]. The producer of a half message names its transaction by the message id and the
/// upper half of this number, to which the edge adds the topic.
fn send_id(message: &Message) -> u128 {
    // Consecutive ids share a block of the deduplication window, which then needs less time and memory.
    static START: LazyLock<u128> = LazyLock::new(|| (rand::random::<u128>() >> 1).max(1));
    static COUNT: AtomicU64 = AtomicU64::new(0);
    match &message.system_properties {
        Some(system) if is_half(system) => {
            u128::from(rand::random::<u64>() >> 1) << 64 | u128::from(hash64(system.message_id.as_bytes()))
        }
        _ => *START + u128::from(COUNT.fetch_add(1, Ordering::Relaxed)),
    }
}

/// `keys`: the message ids of the client.
fn reply(
    broker: &Broker,
    client: &Client,
    topic: &str,
    stored: Stored,
    keys: &[String],
) -> Result<Reply, Refusal> {
    let store_host = broker.store_host(client);
    let mut recall = None;
    let mut ids = Vec::with_capacity(keys.len());
    let mut first = None;
    for (result, named) in stored.results.into_iter().zip(&stored.named) {
        let published = result.map_err(Fault::from)?;
        let queue = QueueKey { topic: stored.topic, number: published.queue.number };
        let (number, offset) = match published.place {
            MessageLocation::Queued(offset) => (number::of_queued(queue, offset.0), offset.0),
            MessageLocation::Waiting(number) => {
                if let Some(due_ms) = named.due_ms {
                    let (_, handle) = named.handles(stored.topic, number);
                    recall = Some(recall::handle(topic, &broker.edge.options.cluster, due_ms, &handle));
                }
                // The producer returns this number, as the message's offset, with the end of the transaction.
                let upper = if named.half { (named.id >> 64) as u64 } else { 0 };
                (number::of_waiting(named.group, number), upper)
            }
        };
        ids.push(number::message_id(store_host, number));
        first.get_or_insert((queue.number, offset));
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
        let moved = |topic: &str, reconsume_times| {
            let mut header = SendHeader {
                topic: topic.to_owned(),
                producer_group: "p".to_owned(),
                queue: 0,
                queues_of_new: 4,
                sys_flag: 0,
                born_ms: 0,
                flag: 0,
                properties: String::new(),
                reconsume_times,
                max_reconsume_times: 2,
            };
            move_to_dead_letters(&mut header);
            header.topic
        };
        assert_eq!(moved("%RETRY%g", 2), "%RETRY%g");
        assert_eq!(moved("%RETRY%g", 3), "%DLQ%g");
        assert_eq!(moved("orders", 3), "orders");
    }

    #[test]
    fn a_half_message_is_known_by_its_message_id() {
        let message = |kind: MessageType| {
            let system = SystemProperties {
                message_id: "ID".to_owned(),
                message_type: kind as i32,
                ..Default::default()
            };
            Message { system_properties: Some(system), ..Message::default() }
        };
        let half = send_id(&message(MessageType::Transaction));
        assert_eq!(half as u64, hash64(b"ID"));
        assert!(i64::try_from(half >> 64).is_ok(), "clients return it as a signed number");
        let plain = message(MessageType::Normal);
        assert_ne!(send_id(&plain), send_id(&plain), "a program may send one message several times");
    }
}
