//! Converts a producer's message into a record, and picks its queue.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::{Topic, TopicType};
use machine::features::FeatureLevel;
use machine::hash::{hash64, hash128};
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{CompactedKey, Publish, PublishOptions};
use proto::v2::{Encoding, Message, MessageType, SystemProperties};
use raft::clock;
use store::record::{BodyEncoding, MessageRecord};
use wire::properties::DELETE_KEY;

use crate::convert::message_id::{business_key, dedup_key, index_hash, tells_when_it_came};
use crate::convert::time;
use crate::convert::waiting::with_topic;
use crate::limits::KEYS_INDEXED_MAX;

/// Means the message keys where a setting names a property.
pub(super) const KEYS: &str = "KEYS";

/// The choices of a client of the older protocol (crate `remoting`). For gRPC clients the broker makes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chosen {
    /// The queue, for a message without a message group. Producers keep an order by choosing it.
    pub queue: u32,
    /// Identifies this send for deduplication, in place of the message id: programs send one message several times.
    pub send_id: u128,
    /// The number of queues, if the message creates its topic.
    pub queues_of_new: u32,
    /// Properties with reserved names.
    pub properties: Vec<(String, String)>,
}

/// The facts of a node that go into the messages that it accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Accepting<'a> {
    /// Its address for clients.
    pub store_host: &'a str,
    /// The time until the first transaction check, unless the message sets one.
    pub check_after: Duration,
    /// The feature level of its cluster.
    pub level: FeatureLevel,
}

/// Converts a checked message for publishing to `topic`. Its queue depends on the message alone, not on which nodes live. So
/// order survives a failover, and a repeated send reaches the broker group with the same deduplication window.
pub fn publish(message: Message, chosen: Option<Chosen>, topic: &Topic, node: Accepting<'_>) -> Publish {
    let system = message.system_properties.unwrap_or_default();
    // A FIFO consumer group reads a lite topic in order, as it does a message group.
    let order = system.lite_topic.as_ref().or(system.message_group.as_ref());
    let order_hash = order.map_or(0, |name| hash64(name.as_bytes()));
    let tag_hash = system.tag.as_ref().map_or(0, |tag| hash64(tag.as_bytes()));
    let send_id = chosen.as_ref().map(|chosen| chosen.send_id);
    let identity = identity(&system, &message.user_properties, topic, send_id);
    let queues = topic.queues.len() as u32;
    let key = system.keys.first().filter(|_| topic.settings.is_compacted());
    let priority = priority(&system);
    let number = match (&system.lite_topic, topic.kind) {
        // Any queue of the broker group: the lite topic has its own queue there.
        (Some(name), _) => {
            let group = lite_group(topic, hash64(name.as_bytes()));
            topic.queues.iter().position(|holder| *holder == group).unwrap_or(0) as u32
        }
        // Each queue is a priority level. The last queue also gets all higher priorities.
        (None, TopicType::Priority) => priority.unwrap_or(0).min(queues - 1),
        (None, _) if order_hash != 0 => topic.queue_of(order_hash),
        (None, _) => match (key, &chosen) {
            // All messages of a key must be in one queue.
            (Some(key), _) => topic.queue_of(hash64(key.as_bytes())),
            // A producer may still have the route of a topic with more queues.
            (None, Some(chosen)) if !identity.is_business_key => chosen.queue % queues,
            _ => (identity.place % u64::from(queues)) as u32,
        },
    };
    let mut options = options(&system, node);
    options.dedup_window_ms = identity.window_ms;
    if system.message_group.is_some() {
        options.generation = topic.mapping.generation;
    }
    if let Some(key) = key {
        options.compacted = Some(CompactedKey {
            hash: hash128(key.as_bytes()),
            deletes: deletes_key(&message.body, message.user_properties.get(DELETE_KEY)),
        });
        // They would grow for ever. The rows for compaction find the messages of a key.
        options.key_hashes.clear();
    }
    let body_encoding = match system.body_encoding() {
        Encoding::Gzip => BodyEncoding::Gzip,
        Encoding::Identity | Encoding::Unspecified => BodyEncoding::Identity,
    };
    let mut properties: Vec<_> = message.user_properties.into_iter().collect();
    properties.extend(chosen.into_iter().flat_map(|chosen| chosen.properties));
    properties.sort_unstable();
    let record = MessageRecord {
        topic: topic.name.clone(),
        message_id: system.message_id,
        tag: system.tag,
        keys: system.keys,
        message_group: system.message_group,
        properties,
        trace_context: system.trace_context,
        due_ms: options.due_ms,
        half: options.check_after_ms.is_some(),
        priority,
        lite_topic: system.lite_topic,
        born_host: system.born_host,
        born_ms: system.born_timestamp.as_ref().map_or_else(clock::now_ms, time::unix_ms),
        store_host: node.store_host.to_owned(),
        body_encoding,
        body: message.body,
    };
    Publish {
        queue: QueueKey { topic: topic.id, number },
        group: topic.queues[number as usize],
        dedup: identity.dedup,
        tag_hash,
        order_hash,
        options,
        record: record.encode(),
    }
}

/// Whether a message of a compacted topic deletes its key. `property`: the value of [`DELETE_KEY`].
pub fn deletes_key(body: &Bytes, property: Option<&String>) -> bool {
    body.is_empty() || property.is_some_and(|value| value == "true")
}

/// The broker group of a lite topic. It depends on the hash of its name, not on the number of queues.
pub fn lite_group(topic: &Topic, name_hash: u64) -> RaftGroupId {
    let groups = topic.lite_groups();
    groups[(name_hash % groups.len() as u64) as usize]
}

/// Identifies a message for deduplication.
struct Identity {
    dedup: u128,
    /// The deduplication window; `None`: the default.
    window_ms: Option<u64>,
    /// Chooses the queue of a message without a message group, so that a repeated message reaches the same deduplication
    /// window.
    place: u64,
    /// Whether it is the value of a property.
    is_business_key: bool,
}

/// Uses the property that the topic's settings name, if there is one and the message has it, else `send_id`, else the message
/// id. A half message with a `send_id` always has that one, with its topic: the end of its transaction names it.
fn identity(
    system: &SystemProperties,
    properties: &HashMap<String, String>,
    topic: &Topic,
    send_id: Option<u128>,
) -> Identity {
    let settings = &topic.settings;
    let by_id = |window_ms| Identity {
        dedup: send_id.unwrap_or_else(|| dedup_key(&system.message_id)),
        window_ms,
        place: hash64(system.message_id.as_bytes()),
        is_business_key: false,
    };
    if let Some(send_id) = send_id.filter(|_| system.message_type() == MessageType::Transaction) {
        return Identity { dedup: with_topic(send_id, topic.id), ..by_id(None) };
    }
    let Some(name) = &settings.dedup_property else { return by_id(settings.dedup_window_ms) };
    let value = match name.as_str() {
        KEYS => system.keys.first(),
        name => properties.get(name),
    };
    match value {
        Some(value) => {
            let dedup = business_key(name, value);
            let place = (dedup >> 64) as u64;
            Identity { dedup, window_ms: settings.dedup_window_ms, place, is_business_key: true }
        }
        // The topic's window is meant for the property. Repeated sends are still recognized by their id, within the default
        // window.
        None => by_id(None),
    }
}

/// The priority. Negative ones are refused earlier.
fn priority(system: &SystemProperties) -> Option<u32> {
    system.priority.and_then(|priority| u32::try_from(priority).ok())
}

/// The publish options of a message, apart from its queue. The message type marks a half message.
fn options(system: &SystemProperties, node: Accepting<'_>) -> PublishOptions {
    let half = system.message_type() == MessageType::Transaction;
    let named = system.orphaned_transaction_recovery_duration.as_ref().and_then(time::duration);
    let check_after = named.filter(|named| !named.is_zero()).unwrap_or(node.check_after);
    let due_ms = system.delivery_timestamp.as_ref().map(time::unix_ms);
    let keys = system.keys.iter().take(KEYS_INDEXED_MAX);
    let mut key_hashes: Vec<u64> = keys.map(|key| hash64(key.as_bytes())).collect();
    // A message that enters its queue at once is found by the second in its id. Messages that enter later need the index, and
    // so do those of lite topics, which are too many to search.
    let lite = system.lite_topic.is_some();
    if half || lite || due_ms.is_some() || !tells_when_it_came(&system.message_id, clock::now_ms()) {
        key_hashes.push(index_hash(&system.message_id, node.level));
    }
    PublishOptions {
        dedup_window_ms: None,
        due_ms,
        check_after_ms: half.then_some(check_after.as_millis() as u64),
        key_hashes,
        lite_hash: system.lite_topic.as_ref().map(|name| hash64(name.as_bytes())),
        generation: 0,
        compacted: None,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use machine::names::{RaftGroupId, TopicId};
    use proto::v2::Resource;

    use super::*;
    use crate::convert::delivered::wire_message;

    pub fn topic() -> Topic {
        Topic {
            id: TopicId(4),
            name: "shop%orders".into(),
            kind: TopicType::Mixed,
            queues: vec![RaftGroupId(1), RaftGroupId(2), RaftGroupId(1), RaftGroupId(2)],
            created_ms: 0,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Default::default(),
        }
    }

    pub fn sent() -> Message {
        Message {
            topic: Some(resource("orders")),
            user_properties: [("b".to_owned(), "2".to_owned()), ("a".to_owned(), "1".to_owned())].into(),
            system_properties: Some(SystemProperties {
                tag: Some("red".into()),
                keys: vec!["k2".into(), "k1".into()],
                message_id: "01FFEEDDCCBBAA00112233445566778899".into(),
                body_encoding: Encoding::Gzip as i32,
                born_timestamp: Some(time::wire_timestamp(1_700_000_000_123)),
                born_host: "laptop".into(),
                message_group: Some("customer-7".into()),
                trace_context: Some("00-ab-cd-01".into()),
                ..Default::default()
            }),
            body: Bytes::from_static(b"hello"),
        }
    }

    pub fn resource(name: &str) -> Resource {
        Resource { resource_namespace: "shop".into(), name: name.into() }
    }

    #[test]
    fn a_message_group_keeps_its_queue_when_the_topic_is_widened() {
        let narrow = topic();
        let mut wide = Topic { spread: 4, ..topic() };
        wide.queues.extend([RaftGroupId(3); 60]);
        let (mut of_groups, mut of_others) = (Vec::new(), Vec::new());
        for number in 0..200 {
            let mut ordered = sent();
            let system = ordered.system_properties.as_mut().unwrap();
            system.message_group = Some(format!("customer-{number}"));
            let place = |topic: &Topic| publish(ordered.clone(), None, topic, Accepting::default()).queue;
            assert_eq!(place(&wide), place(&narrow), "customer-{number}");
            of_groups.push(place(&wide).number);
            let mut plain = sent();
            let system = plain.system_properties.as_mut().unwrap();
            (system.message_group, system.message_id) = (None, format!("id-{number}"));
            of_others.push(publish(plain, None, &wide, Accepting::default()).queue.number);
            let lite = machine::hash::hash64(format!("lite-{number}").as_bytes());
            assert_eq!(lite_group(&wide, lite), lite_group(&narrow, lite), "lite-{number}");
        }
        assert!(of_groups.iter().all(|queue| *queue < 4));
        assert!(of_others.iter().any(|queue| *queue >= 4), "the new queues get nothing");
    }

    #[test]
    fn all_messages_of_a_key_are_in_one_queue_of_a_compacted_topic() {
        let mut topic = Topic { kind: TopicType::Normal, ..topic() };
        topic.settings.compact = Some(true);
        let sent = |key: &str, id: &str, body: &'static [u8]| {
            let mut message = sent();
            let system = message.system_properties.as_mut().unwrap();
            (system.keys, system.message_group) = (vec![key.into(), "other".into()], None);
            system.message_id = id.into();
            publish(Message { body: body.into(), ..message }, None, &topic, Accepting::default())
        };
        let queues: std::collections::BTreeSet<_> =
            (0..32).map(|id| sent("eur", &id.to_string(), b"1").queue.number).collect();
        assert_eq!(queues.into_iter().collect::<Vec<_>>(), [topic.queue_of(hash64(b"eur"))]);
        let keys = [sent("eur", "1", b"1"), sent("eur", "2", b"")].map(|it| it.options.compacted);
        let hash = hash128(b"eur");
        assert_eq!(keys, [false, true].map(|deletes| Some(CompactedKey { hash, deletes })));
        assert!(sent("eur", "no time in it", b"1").options.key_hashes.is_empty());
    }

    #[test]
    fn the_priority_is_the_queue_and_comes_back() {
        let topic = Topic { kind: TopicType::Priority, ..topic() };
        for (priority, number) in [(Some(0), 0), (Some(2), 2), (Some(3), 3), (Some(i32::MAX), 3), (None, 0)] {
            let mut message = sent();
            let system = message.system_properties.as_mut().unwrap();
            (system.priority, system.message_group) = (priority, None);
            let published = publish(message, None, &topic, Accepting::default());
            assert_eq!(published.queue.number, number, "{priority:?}");
            let record = MessageRecord::decode(&published.record).unwrap();
            let system = wire_message(record, resource("orders")).system_properties.unwrap();
            let kind = if priority.is_some() { MessageType::Priority } else { MessageType::Normal };
            assert_eq!((system.priority, system.message_type), (priority, kind as i32));
        }
    }

    #[test]
    fn the_queue_follows_from_the_message_alone() {
        let with = |group: Option<&str>, id: &str| {
            let mut message = sent();
            let system = message.system_properties.as_mut().unwrap();
            system.message_group = group.map(str::to_owned);
            system.message_id = id.into();
            publish(message, None, &topic(), Accepting::default())
        };
        assert_eq!(with(Some("g"), "1").queue, with(Some("g"), "2").queue);
        assert_eq!(with(Some("g"), "1").queue.number, (hash64(b"g") % 4) as u32);
        assert_eq!(with(None, "1").queue, with(None, "1").queue);
        let spread: std::collections::BTreeSet<_> =
            (0..64).map(|id| with(None, &id.to_string()).queue.number).collect();
        assert_eq!(spread.len(), 4);
        let published = with(None, "1");
        assert_eq!(published.group, topic().queues[published.queue.number as usize]);
        assert_eq!((published.order_hash, published.tag_hash), (0, hash64(b"red")));
    }

    #[test]
    fn an_older_client_chooses_the_queue_and_its_reserved_properties_stay_hidden() {
        let chosen = |queue| Chosen {
            queue,
            send_id: 9,
            queues_of_new: 4,
            properties: vec![("RETRY_TOPIC".to_owned(), "orders".to_owned())],
        };
        let mut plain = sent();
        plain.system_properties.as_mut().unwrap().message_group = None;
        let published = publish(plain.clone(), Some(chosen(2)), &topic(), Accepting::default());
        assert_eq!((published.queue.number, published.dedup), (2, 9));
        let stale_route = publish(plain, Some(chosen(7)), &topic(), Accepting::default());
        assert_eq!(stale_route.queue.number, 3);
        let ordered = publish(sent(), Some(chosen(2)), &topic(), Accepting::default());
        assert_eq!(
            ordered.queue.number,
            (hash64(b"customer-7") % 4) as u32,
            "a message group has its own queue"
        );

        let record = MessageRecord::decode(&published.record).unwrap();
        assert!(record.properties.contains(&("RETRY_TOPIC".to_owned(), "orders".to_owned())));
        assert_eq!(wire_message(record, resource("orders")).user_properties, sent().user_properties);
    }
}
