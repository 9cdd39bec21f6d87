//! A message as its producer chose it. `send` and `topic import` send records, and `topic export` writes them.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use client::access::resource;
use client::producer::Content;
use machine::rules::names::owner;
use proto::v2;
use serde_json::{Map, Value, json};
use store::record::{BodyEncoding, MessageRecord};
use wire::flags::Flags;
use wire::properties::{BROKER_PROPERTIES, is_reserved};

use super::body;
use super::received::{sent_properties, unix_ms};

/// Whether a dead letter whose line names the topic `origin` can be a message of `topic`. It can have failed in a topic of its consumer
/// group, and an older version can have stored the name without its namespace.
fn may_be_from(origin: &str, topic: &str) -> bool {
    origin == topic
        || owner(origin).is_some()
        || topic.split_once('%').is_some_and(|(_, name)| name == origin)
}

/// The delivery time of a delayed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// This long after the send.
    After(Duration),
    /// In milliseconds since 1970.
    At(i64),
}

/// The field of an exported line whose empty body is a message like others, and not the deletion of a key.
pub const EMPTY_BODY: &str = "empty_body";

/// The field of an exported line whose producer has kept an order by choosing the queue.
pub const QUEUE_ORDER: &str = "queue_order";

/// The field of an exported line with the flag that a producer of RocketMQ 4 has set.
pub const FLAG: &str = "rocketmq_flag";

/// The field of an exported line whose body is still in LZ4 or zstd.
pub const COMPRESSION: &str = "rocketmq_compression";

/// Where a record comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// A user has written it.
    #[default]
    Written,
    /// A broker had it, and nothing shows that it was due.
    Waiting,
    /// A broker had it in a queue, or as a dead letter.
    Queued,
}

/// The fields of a message that a producer can set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub body: Vec<u8>,
    pub is_compressed: bool,
    pub tag: Option<String>,
    pub keys: Vec<String>,
    pub message_group: Option<String>,
    pub properties: BTreeMap<String, String>,
    pub priority: Option<i32>,
    pub lite_topic: Option<String>,
    pub trace_context: Option<String>,
    pub due: Option<Due>,
    /// Empty if the record has none.
    pub message_id: String,
    pub born_unix_ms: Option<i64>,
    pub born_host: Option<String>,
    pub origin: Origin,
    /// Whether its line has [`EMPTY_BODY`].
    pub is_marked_empty: bool,
    /// Whether its line has [`terminal::other_type::OTHER_TYPE`].
    pub has_other_type: bool,
    /// The topic of the dead letter that its line describes, and an id of that line. In that topic, only a message with the same id and
    /// content is a repeat.
    pub dead_letter: Option<(String, String)>,
    /// The timer key of a message that was due. The broker stores it as a property, and replaces no timer.
    pub spent_timer_key: Option<String>,
    /// The queue that it had, if its line has [`QUEUE_ORDER`].
    pub ordered_queue: Option<u32>,
    /// Its line has them in [`FLAG`] and [`COMPRESSION`].
    pub flags: Flags,
}

/// The kind of a call with these records.
pub fn content_of<'a>(mut records: impl Iterator<Item = &'a Record>) -> Content {
    match records.all(|record| record.origin == Origin::Written && record.spent_timer_key.is_none()) {
        true => Content::New,
        false => Content::Exported,
    }
}

/// Adds [`EMPTY_BODY`] to the line of a message that deletes no key, if its body is empty.
pub fn mark_empty_body(fields: &mut Map<String, Value>) {
    if fields.get("body").is_some_and(|body| body == "") {
        fields.insert(EMPTY_BODY.to_owned(), true.into());
    }
}

/// Adds [`FLAG`] and [`COMPRESSION`] to the line of a message that has them.
pub fn put_flags(flags: Flags, fields: &mut Map<String, Value>) {
    fields.extend(flags.flag_field().map(|flag| (FLAG.to_owned(), flag.into())));
    fields.extend(flags.compression_field().map(|name| (COMPRESSION.to_owned(), name.into())));
}

/// Makes a message without another type a part of the order of a queue. Only a call with [`Content::Exported`] can ask for that.
pub fn put_in_queue_order(message: &mut v2::Message, queue: u32) {
    let system = message.system_properties.get_or_insert_default();
    if system.message_type() == v2::MessageType::Normal {
        system.message_type = v2::MessageType::Fifo as i32;
        system.queue_id = queue as i32;
    }
}

/// Asks the broker to store a message although the type of its topic refuses it. Only a call with [`Content::Exported`] can ask for that.
pub fn pass_type(message: &mut v2::Message) {
    // A new message has no such time. An older node ignores the field.
    message.system_properties.get_or_insert_default().store_timestamp = Some(Default::default());
}

impl Record {
    /// The record of a message in a queue.
    pub fn of_queued(message: &v2::Message) -> Record {
        let system = message.system_properties.clone().unwrap_or_default();
        let is_in_order = system.message_type() == v2::MessageType::Fifo && system.message_group.is_none();
        Record {
            ordered_queue: is_in_order.then_some(system.queue_id as u32),
            flags: Flags::among(&message.user_properties).unwrap_or_default(),
            body: message.body.to_vec(),
            is_compressed: system.body_encoding() == v2::Encoding::Gzip,
            tag: system.tag,
            keys: system.keys,
            message_group: system.message_group,
            properties: sent_properties(message).map(|(name, value)| (name.clone(), value.clone())).collect(),
            priority: system.priority,
            lite_topic: system.lite_topic,
            trace_context: system.trace_context,
            due: system.delivery_timestamp.map(|time| Due::At(unix_ms(time))),
            message_id: system.message_id,
            born_unix_ms: system.born_timestamp.map(unix_ms),
            born_host: Some(system.born_host),
            origin: Origin::Queued,
            is_marked_empty: false,
            has_other_type: false,
            dead_letter: None,
            spent_timer_key: None,
        }
    }

    /// The record of a delayed message in the form in which a broker stores it.
    pub fn of_stored(stored: MessageRecord) -> Record {
        let can_be_sent =
            |(name, _): &(String, String)| !is_reserved(name) && !BROKER_PROPERTIES.contains(&name.as_str());
        Record {
            flags: Flags::among(stored.properties.iter().map(|(name, value)| (name, value)))
                .unwrap_or_default(),
            body: stored.body.to_vec(),
            is_compressed: stored.body_encoding == BodyEncoding::Gzip,
            tag: stored.tag,
            keys: stored.keys,
            message_group: stored.message_group,
            properties: stored.properties.into_iter().filter(can_be_sent).collect(),
            priority: stored.priority.map(|priority| i32::try_from(priority).unwrap_or(i32::MAX)),
            lite_topic: stored.lite_topic,
            trace_context: stored.trace_context,
            due: stored.due_ms.map(|due_ms| Due::At(due_ms as i64)),
            message_id: stored.message_id,
            born_unix_ms: Some(stored.born_ms as i64),
            born_host: Some(stored.born_host),
            origin: Origin::Waiting,
            ordered_queue: None,
            is_marked_empty: false,
            has_other_type: false,
            dead_letter: None,
            spent_timer_key: None,
        }
    }

    /// Whether only a compacted topic can take it: its empty body deletes a key. Producers of RocketMQ 4 can send an empty body to
    /// any topic.
    pub fn needs_compaction(&self) -> bool {
        let is_ordinary = self.origin != Origin::Written && (self.is_marked_empty || self.keys.is_empty());
        self.body.is_empty() && !is_ordinary
    }

    /// Makes a dead letter due at once if the topic takes only delayed messages. Its line has no delivery time.
    pub fn fit_delay_topic(&mut self, sole_type: Option<v2::MessageType>) {
        if self.dead_letter.is_some() && sole_type == Some(v2::MessageType::Delay) {
            self.due.get_or_insert(Due::After(Duration::ZERO));
        }
    }

    /// About the size of the message, in bytes.
    pub fn bytes(&self) -> usize {
        let named = self.properties.iter().flat_map(|(name, value)| [name, value]);
        let single = [
            &self.tag,
            &self.message_group,
            &self.trace_context,
            &self.lite_topic,
            &self.born_host,
            &self.spent_timer_key,
        ];
        let letter = self.dead_letter.iter().flat_map(|(topic, id)| [topic, id]);
        let texts = named.chain(&self.keys).chain(letter).chain(single.into_iter().flatten());
        self.body.len()
            + self.message_id.len()
            + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
    }

    /// The fields of the record's line in a file. [`super::input`] reads them.
    pub fn fields(&self) -> Map<String, Value> {
        let value = json!({
            "message_id": self.message_id, "tag": self.tag, "keys": self.keys, "message_group": self.message_group,
            "properties": self.properties, "priority": self.priority, "lite_topic": self.lite_topic,
            "trace_context": self.trace_context, "born_unix_ms": self.born_unix_ms, "born_host": self.born_host,
            "due_unix_ms": self.due.map(|due| unix_ms(due.time(SystemTime::now()).into())),
        });
        let Value::Object(mut fields) = value else { unreachable!("made as an object") };
        body::put_exact(&self.body, self.is_compressed, &mut fields);
        put_flags(self.flags, &mut fields);
        fields
    }

    /// The message of a transaction that the broker commits as it stores it. Only a call with [`Content::Exported`] can ask for that.
    pub fn into_committed(self, topic: &str) -> v2::Message {
        let mut message = self.into_message(topic, true);
        // A half message has no offset.
        message.system_properties.get_or_insert_default().queue_offset = Some(0);
        message
    }

    /// The message to send. `is_half`: whether it begins a transaction.
    pub fn into_message(self, topic: &str, is_half: bool) -> v2::Message {
        let encoding = if self.is_compressed { v2::Encoding::Gzip } else { v2::Encoding::Identity };
        let kind = match &self {
            _ if is_half => v2::MessageType::Transaction,
            Record { due: Some(_), .. } => v2::MessageType::Delay,
            Record { message_group: Some(_), .. } => v2::MessageType::Fifo,
            Record { priority: Some(_), .. } => v2::MessageType::Priority,
            Record { lite_topic: Some(_), .. } => v2::MessageType::Lite,
            _ => v2::MessageType::Normal,
        };
        let now = SystemTime::now();
        v2::Message {
            topic: Some(resource(topic)),
            user_properties: self.properties.into_iter().collect(),
            system_properties: Some(v2::SystemProperties {
                tag: self.tag,
                keys: self.keys,
                message_id: self.message_id,
                body_encoding: encoding as i32,
                message_type: kind as i32,
                born_timestamp: Some(self.born_unix_ms.map_or(now, time_of).into()),
                born_host: self.born_host.unwrap_or_else(|| "localhost".to_owned()),
                delivery_timestamp: self.due.map(|due| due.time(now).into()),
                // Tells the broker that a repeat has the same delay, and not the same time.
                invisible_duration: match self.due {
                    Some(Due::After(delay)) => delay.try_into().ok(),
                    _ => None,
                },
                message_group: self.message_group,
                priority: self.priority,
                lite_topic: self.lite_topic,
                trace_context: self.trace_context,
                // An older node would follow the property, and ignores this field.
                receipt_handle: self.spent_timer_key,
                // An older node would refuse the property of the flags, and ignores this field, too.
                store_host: if self.flags == Flags::default() {
                    String::new()
                } else {
                    self.flags.to_string()
                },
                // Tells the broker that it is no repeat of its original.
                dead_letter_queue: (self.dead_letter.filter(|(origin, _)| may_be_from(origin, topic)))
                    .map(|(topic, message_id)| v2::DeadLetterQueue { topic, message_id }),
                ..Default::default()
            }),
            body: self.body.into(),
        }
    }
}

impl Due {
    fn time(self, now: SystemTime) -> SystemTime {
        match self {
            Due::After(delay) => now + delay,
            Due::At(unix_ms) => time_of(unix_ms),
        }
    }
}

fn time_of(unix_ms: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms.max(0) as u64)
}
