//! Converts a producer's message into a record, and picks its queue.

use std::time::Duration;

use bytes::Bytes;
use machine::catalog::{Topic, TopicType};
use machine::features::FeatureLevel;
use machine::hash::{UNINDEXED_KEYS, hash64, hash128};
use machine::limits::DEDUP_WINDOW_MS;
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{BusinessKey, CompactedKey, KeyTimes, Publish, PublishOptions};
use machine::settings::TopicSettings;
use raft::clock;
use store::record::{MessageRecord, Origin};
use wire::properties::{DELETE_KEY, TIMER_KEY};

use crate::check::name::is_system_topic;
use crate::handles::waiting::with_topic;
use crate::limits::KEYS_INDEXED_MAX;
use crate::message::content::{Contents, content_hash};
use crate::message::earlier_queue::may_be_fenced;
use crate::message::id::{business_key, dedup_key, index_hash, tells_when_it_came};
use crate::message::new::NewMessage;
use crate::message::order::with_queue_order;

/// Means the message keys where a setting names a property.
pub(super) const KEYS: &str = "KEYS";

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
pub fn publish(message: NewMessage, topic: &Topic, node: Accepting<'_>) -> Publish {
    publish_all(&mut [message], topic, node).remove(0)
}

/// As [`publish`], for the messages of one send. Their records share one buffer.
pub(crate) fn publish_all(messages: &mut [NewMessage], topic: &Topic, node: Accepting<'_>) -> Vec<Publish> {
    let now_ms = clock::now_ms();
    let mut publishes: Vec<_> = messages.iter().map(|it| without_record(it, topic, node, now_ms)).collect();
    // Only now, because a reserved property is no part of a message's content.
    messages.iter_mut().for_each(NewMessage::merge_properties);
    let origin = Origin::new(&topic.name, node.store_host);
    let mut records = Vec::with_capacity(messages.iter().map(|it| it.record.space(&origin)).sum());
    let mut lengths = Vec::with_capacity(messages.len());
    for message in messages.iter() {
        let start = records.len();
        message.record.put(node.level.record_version(), &origin, &mut records);
        lengths.push(records.len() - start);
    }
    let mut records = Bytes::from(records);
    for (publish, length) in publishes.iter_mut().zip(lengths) {
        publish.record = records.split_to(length);
    }
    publishes
}

/// The queue, the hashes and the options of a message.
fn without_record(message: &NewMessage, topic: &Topic, node: Accepting<'_>, now_ms: u64) -> Publish {
    let record = &message.record;
    // Only a retry has both a delay and a message group, and it has left the order of that group.
    let message_group = record.message_group.as_ref().filter(|_| record.due_ms.is_none());
    // A FIFO consumer group reads a lite topic in order, as it does a message group.
    let order = record.lite_topic.as_ref().or(message_group);
    let order_hash = order.map_or(0, |name| hash64(name.as_bytes()));
    let tag_hash = record.tag.as_ref().map_or(0, |tag| hash64(tag.as_bytes()));
    let timer_key = timer_key_of(message, &topic.name).map(timer_hash);
    let business_key = business_key_of_new(message, &topic.settings);
    let queues = topic.queues.len() as u32;
    let key = record.keys.first().filter(|_| topic.settings.is_compacted());
    // The order of a message from an earlier type of its topic must outlast a change back to that type.
    let keeps_place = message.may_have_other_type
        && record.priority.is_none()
        && (order_hash != 0 || message.queue.is_some());

    let number = match (&record.lite_topic, topic.kind) {
        // Any queue of the broker group: the lite topic has its own queue there.
        (Some(name), _) => {
            let group = lite_group(topic, hash64(name.as_bytes()));
            topic.queues.iter().position(|holder| *holder == group).unwrap_or(0) as u32
        }
        // A key must stay in one broker group when the topic gets more queues, and in a copy of the topic.
        (None, _) if timer_key.is_some() => 0,
        // Each queue is a priority level. The last queue also gets all higher priorities.
        (None, TopicType::Priority) if !keeps_place => record.priority.unwrap_or(0).min(queues - 1),
        (None, _) if order_hash != 0 => topic.queue_of(order_hash),
        (None, _) => match (key, message.queue) {
            // All messages of a key must be in one queue.
            (Some(key), _) => topic.queue_of(hash64(key.as_bytes())),
            // A producer may still have the route of a topic with more queues.
            (None, Some(chosen)) if business_key.is_none() => chosen % queues,
            (None, chosen) => {
                // Only one broker group remembers a business key, but it does so for all its queues.
                let hashed = queue_by_hash(record, business_key, topic, queues);
                let is_beside =
                    |chosen: &u32| topic.queues[*chosen as usize] == topic.queues[hashed as usize];
                chosen.map(|chosen| chosen % queues).filter(is_beside).unwrap_or(hashed)
            }
        },
    };
    let mut options = options(message, node, now_ms);
    let mut dedup = identity(message, topic);
    match business_key {
        Some(hash) if node.level >= FeatureLevel::BUSINESS_KEYS => {
            options.business_key = Some(timed_key(hash, topic, node.level));
        }
        // Older nodes know one key for a message. The end of a transaction needs it to be the id.
        Some(hash) if !record.half => {
            (dedup, options.dedup_window_ms) = (hash, topic.settings.dedup_window_ms)
        }
        // The window of such a topic is meant for the property.
        _ if topic.settings.dedup_property.is_some() => {}
        // An operator may repeat a salvage throughout the default window, which is the longest.
        _ if message.was_accepted => {}
        _ => options.dedup_window_ms = topic.settings.dedup_window_ms,
    }
    if options.business_key.is_none() {
        options.business_key = message.copy_key.map(|hash| BusinessKey::within(hash, DEDUP_WINDOW_MS));
    }
    if message_group.is_some() {
        options.generation = topic.mapping.generation;
    }
    options.timer_key = timer_key.unwrap_or(0);
    if !message.was_accepted {
        options.backlog_max = topic.backlog_max_in(topic.queues[number as usize]);
    }
    options.compacted = compacted_key(record, &topic.settings);
    if options.compacted.is_some() {
        // They would grow for ever. The rows for compaction find the messages of a key.
        options.key_hashes.clear();
    }
    let mut publish = Publish {
        queue: QueueKey { topic: topic.id, number },
        group: topic.queues[number as usize],
        dedup,
        tag_hash,
        order_hash: with_queue_order(order_hash, record, node.level),
        options,
        record: Bytes::new(),
    };
    if node.level >= FeatureLevel::GROWTH_FENCES && may_be_fenced(topic, now_ms) {
        publish.note_queues(queues);
    }
    publish
}

/// Gives a refused message its queue in a newer form of its topic. `message` needs no body.
pub(crate) fn route_again(publish: &mut Publish, message: &NewMessage, topic: &Topic, node: Accepting<'_>) {
    let Publish { queue, group, options, .. } = without_record(message, topic, node, clock::now_ms());
    (publish.queue, publish.group) = (queue, group);
    (publish.options.generation, publish.options.backlog_max) = (options.generation, options.backlog_max);
    // A fence can stand for longer than this node's clock suggests.
    publish.note_queues(topic.queues.len() as u32);
}

/// The key of a message in a compacted topic.
pub(super) fn compacted_key(record: &MessageRecord, settings: &TopicSettings) -> Option<CompactedKey> {
    let key = record.keys.first().filter(|_| settings.is_compacted())?;
    let deletes = deletes_key(&record.body, property(record, DELETE_KEY));
    Some(CompactedKey { hash: hash128(key.as_bytes()), deletes })
}

/// The key by which a topic deduplicates a message, if the topic names a property and the message has it. An empty value
/// identifies nothing. A message with a timer key has none: it replaces its predecessor instead of repeating it.
pub(crate) fn business_key_of(record: &MessageRecord, settings: &TopicSettings) -> Option<u128> {
    let name = settings.dedup_property.as_deref().filter(|_| stored_timer_key(record).is_none())?;
    let value = if name == KEYS { record.keys.first() } else { property(record, name) };
    value.filter(|value| !value.is_empty()).map(|value| business_key(name, value))
}

/// The business key of a new message. A dead letter from a file would be a repeat of its original, so it gets a key of its own: it
/// is stored, and a second send of the file is a repeat.
pub(crate) fn business_key_of_new(message: &NewMessage, settings: &TopicSettings) -> Option<u128> {
    let key = business_key_of(&message.record, settings).filter(|_| !message.was_accepted)?;
    let of_letter = |own: u128| hash128(&[key, own].map(u128::to_be_bytes).concat()).max(1);
    Some(message.own_key.map_or(key, of_letter))
}

/// The timer key of a new message. A retry has the property of its original, and must replace nothing.
pub fn timer_key_of<'m>(message: &'m NewMessage, topic: &str) -> Option<&'m str> {
    let is_spent = message.has_spent_timer_key || is_system_topic(topic);
    stored_timer_key(&message.record).filter(|_| !is_spent)
}

/// The timer key in a record. Only a delayed message has one.
pub fn stored_timer_key(record: &MessageRecord) -> Option<&str> {
    record.due_ms.and_then(|_| property(record, TIMER_KEY)).map(String::as_str)
}

/// The hash by which the state machine knows a timer key. Never 0.
pub fn timer_hash(key: &str) -> u128 {
    hash128(key.as_bytes()).max(1)
}

fn property<'r>(record: &'r MessageRecord, name: &str) -> Option<&'r String> {
    record.properties.iter().find(|(property, _)| property == name).map(|(_, value)| value)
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

/// The queue of a message that nothing else places, among the first `queues` of its topic. A repeat of it gets the same one.
pub(super) fn queue_by_hash(
    record: &MessageRecord,
    business_key: Option<u128>,
    topic: &Topic,
    queues: u32,
) -> u32 {
    match business_key {
        Some(key) => topic.queue_of_key(key, queues),
        None => (hash64(record.message_id.as_bytes()) % u64::from(queues)) as u32,
    }
}

/// The id by which the state machine knows a message. A half message with a `send_id` has its topic in it: the end of its
/// transaction names nothing else.
fn identity(message: &NewMessage, topic: &Topic) -> u128 {
    match message.send_id {
        Some(send_id) if message.record.half => with_topic(send_id, topic.id),
        Some(send_id) => send_id,
        None => dedup_key(&message.record.message_id),
    }
}

/// A business key with the times for which an earlier message counts.
fn timed_key(hash: u128, topic: &Topic, level: FeatureLevel) -> BusinessKey {
    let times = KeyTimes::of(topic);
    match (level >= FeatureLevel::KEY_LIVES, times.life_ms) {
        (true, _) => times.key(hash),
        (false, 0) => BusinessKey::within(hash, times.window_ms),
        // Older nodes count only from the send. A second delivery is better than none.
        (false, life_ms) => BusinessKey::within(hash, life_ms),
    }
}

/// The entries for the keys of a message in the index. If it has too many, the last entry tells a search that it may miss some.
pub(super) fn key_hashes(record: &MessageRecord) -> Vec<u64> {
    let indexed = record.keys.iter().take(KEYS_INDEXED_MAX).map(|key| hash64(key.as_bytes()));
    indexed.chain((record.keys.len() > KEYS_INDEXED_MAX).then_some(UNINDEXED_KEYS)).collect()
}

/// The publish options of a message, apart from its queue.
fn options(message: &NewMessage, node: Accepting<'_>, now_ms: u64) -> PublishOptions {
    let record = &message.record;
    let (half, due_ms) = (record.half, record.due_ms);
    let check_after = message.check_after.filter(|named| !named.is_zero()).unwrap_or(node.check_after);

    let mut key_hashes = key_hashes(record);
    // A message that enters its queue at once is found by the second in its id. Messages that enter later need the index, and
    // so do those of lite topics, which are too many to search.
    let lite = record.lite_topic.is_some();
    if half || lite || due_ms.is_some() || !tells_when_it_came(&record.message_id, now_ms) {
        key_hashes.push(index_hash(&record.message_id, node.level));
    }
    let (content, other_content) =
        if node.level >= FeatureLevel::EXACT_REPEATS { contents(message) } else { (0, 0) };
    PublishOptions {
        due_ms,
        check_after_ms: (half && !message.is_committed).then_some(check_after.as_millis() as u64),
        key_hashes,
        lite_hash: record.lite_topic.as_ref().map(|name| hash64(name.as_bytes())),
        content,
        other_content,
        ..PublishOptions::default()
    }
}

/// The hash by which a message is compared with earlier ones, and a second one by which later ones can repeat it.
fn contents(message: &NewMessage) -> (u32, u32) {
    if message.send_id.is_some() {
        // Its times do not count: the broker may compute them anew for a repeat.
        return (message.copy_content.unwrap_or_else(|| content_hash(&message.record)), 0);
    }
    let Contents { by_time, by_delay } = Contents::of(&message.record, message.delay);
    // The import of an export names the due time.
    if message.delay.is_some() && by_delay != 0 { (by_delay, by_time) } else { (by_time, 0) }
}

#[cfg(test)]
pub(crate) mod tests {
    use machine::names::{RaftGroupId, TopicId};

    use super::*;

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

    pub fn sent() -> NewMessage {
        NewMessage::from(MessageRecord {
            properties: vec![("order".into(), "7".into())],
            tag: Some("red".into()),
            keys: vec!["k2".into(), "k1".into()],
            message_id: "an id without a time".into(),
            message_group: Some("customer-7".into()),
            ..MessageRecord::default()
        })
    }

    #[test]
    fn the_records_of_a_send_share_a_buffer_and_have_the_bytes_of_single_ones() {
        let reserved = vec![("RETRY_TOPIC".to_owned(), "orders".to_owned())];
        let official = MessageRecord {
            message_id: "01FFEEDDCCBBAA00110000000500000001".into(),
            born_host: "10.0.0.2:4711".into(),
            body: vec![7; 1_024].into(),
            ..MessageRecord::default()
        };
        let messages = [sent(), NewMessage { reserved, ..sent() }, official.into(), NewMessage::default()];
        for level in [FeatureLevel::FIRST, FeatureLevel::NEWEST] {
            for store_host in ["10.0.0.1:8081", "node-1:8081", ""] {
                let node = Accepting { store_host, level, ..Accepting::default() };
                let all = publish_all(&mut messages.clone(), &topic(), node);
                for (published, message) in all.iter().zip(messages.clone()) {
                    let record = message.into_record(&topic().name, store_host);
                    assert_eq!(published.record, record.encode_as(level.record_version()));
                }
                assert_eq!(all[0].options.content, all[1].options.content, "a reserved property counts");
                assert_eq!(all[0].record.as_ptr_range().end, all[1].record.as_ptr());
            }
        }
    }

    #[test]
    fn a_message_group_keeps_its_queue_when_the_topic_is_widened() {
        let narrow = topic();
        let mut wide = Topic { spread: 4, ..topic() };
        wide.queues.extend([RaftGroupId(3); 60]);
        let (mut of_groups, mut of_others) = (Vec::new(), Vec::new());
        for number in 0..200 {
            let mut ordered = sent();
            let record = &mut ordered.record;
            record.message_group = Some(format!("customer-{number}"));
            let place = |topic: &Topic| publish(ordered.clone(), topic, Accepting::default()).queue;
            assert_eq!(place(&wide), place(&narrow), "customer-{number}");
            of_groups.push(place(&wide).number);
            let mut plain = sent();
            let record = &mut plain.record;
            (record.message_group, record.message_id) = (None, format!("id-{number}"));
            of_others.push(publish(plain, &wide, Accepting::default()).queue.number);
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
            let record = &mut message.record;
            (record.keys, record.message_group) = (vec![key.into(), "other".into()], None);
            record.message_id = id.into();
            record.body = body.into();
            publish(message, &topic, Accepting::default())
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
    fn an_empty_value_makes_no_message_a_repeat() {
        let settings = TopicSettings { dedup_property: Some("order".into()), ..TopicSettings::default() };
        let mut record = sent().record;
        assert!(business_key_of(&record, &settings).is_some());
        record.properties[0].1.clear();
        assert_eq!(business_key_of(&record, &settings), None);
    }

    #[test]
    fn a_message_that_expired_under_an_earlier_time_to_live_holds_no_key() {
        let mut topic = topic();
        (topic.settings.ttl_ms, topic.mapping.expired_ms) = (Some(60_000), 5_000);
        let key = timed_key(1, &topic, FeatureLevel::KEY_LIVES);
        assert_eq!((key.life_ms, key.expired_ms), (60_000, 5_000));
    }

    #[test]
    fn a_key_has_a_life_unless_it_is_for_older_nodes() {
        let mut topic = topic();
        (topic.settings.dedup_window_ms, topic.settings.ttl_ms) = (Some(10_000), Some(11_000));
        assert_eq!(timed_key(1, &topic, FeatureLevel::KEY_LIVES).life_ms, 10_001);
        assert_eq!(timed_key(1, &topic, FeatureLevel::WORK_QUEUES), BusinessKey::within(1, 10_000));
    }

    #[test]
    fn a_chosen_queue_counts_within_the_broker_group_of_the_business_key() {
        let settings = TopicSettings { dedup_property: Some("order".into()), ..TopicSettings::default() };
        let queues = |topic: &Topic| {
            [0, 1, 2, 3].map(|queue| {
                let mut message = NewMessage { queue: Some(queue), ..sent() };
                message.record.message_group = None;
                publish(message, topic, Accepting::default()).queue.number
            })
        };
        let apart = Topic { settings, ..topic() };
        assert_eq!(queues(&Topic { queues: vec![RaftGroupId(1); 4], ..apart.clone() }), [0, 1, 2, 3]);
        let groups = queues(&apart).map(|queue| apart.queues[queue as usize]);
        assert_eq!(groups, [groups[0]; 4], "a repeat must meet the first message");
    }

    #[test]
    fn a_message_with_a_timer_key_has_no_business_key_on_any_path() {
        let settings = TopicSettings { dedup_property: Some("order".into()), ..TopicSettings::default() };
        let mut record = MessageRecord { due_ms: Some(u64::MAX / 2), message_group: None, ..sent().record };
        record.properties.insert(0, (TIMER_KEY.into(), "timeout".into()));
        let topic = Topic { settings, ..topic() };
        let published =
            publish(record.into(), &topic, Accepting { level: FeatureLevel::NEWEST, ..Accepting::default() });
        assert_eq!(published.options.business_key, None);
        let (copy, _) = crate::message::mirrored::delayed(published.record, &topic.settings, 0).unwrap();
        assert_eq!(copy.dedup, published.dedup);
    }

    #[test]
    fn the_priority_is_the_queue_and_comes_back() {
        let topic = Topic { kind: TopicType::Priority, ..topic() };
        for (priority, number) in [(Some(0), 0), (Some(2), 2), (Some(3), 3), (Some(u32::MAX), 3), (None, 0)] {
            let mut message = sent();
            let record = &mut message.record;
            (record.priority, record.message_group) = (priority, None);
            let published = publish(message, &topic, Accepting::default());
            assert_eq!(published.queue.number, number, "{priority:?}");
            let record = MessageRecord::decode(&published.record).unwrap();
            assert_eq!(record.priority, priority);
        }
    }

    #[test]
    fn the_queue_follows_from_the_message_alone() {
        let with = |group: Option<&str>, id: &str| {
            let mut message = sent();
            let record = &mut message.record;
            record.message_group = group.map(str::to_owned);
            record.message_id = id.into();
            publish(message, &topic(), Accepting::default())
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
    fn a_producer_can_choose_the_queue_and_store_reserved_properties() {
        let chosen = |message, queue| NewMessage {
            queue: Some(queue),
            send_id: Some(9),
            reserved: vec![("RETRY_TOPIC".to_owned(), "orders".to_owned())],
            ..message
        };
        let mut plain = sent();
        plain.record.message_group = None;
        let published = publish(chosen(plain.clone(), 2), &topic(), Accepting::default());
        assert_eq!((published.queue.number, published.dedup), (2, 9));
        let stale_route = publish(chosen(plain, 7), &topic(), Accepting::default());
        assert_eq!(stale_route.queue.number, 3);
        let ordered = publish(chosen(sent(), 2), &topic(), Accepting::default());
        assert_eq!(
            ordered.queue.number,
            (hash64(b"customer-7") % 4) as u32,
            "a message group has its own queue"
        );

        let record = MessageRecord::decode(&published.record).unwrap();
        assert!(record.properties.contains(&("RETRY_TOPIC".to_owned(), "orders".to_owned())));
    }
}
