//! Prints messages as a client receives them.

use std::collections::BTreeMap;

use proto::v2;
use serde_json::{Map, Value, json};
use wire::moment::print_unix_ms;
use wire::properties::BROKER_PROPERTIES;

use super::body;

/// The message as JSON.
pub fn value(message: &v2::Message) -> Value {
    let mut value = fields(message);
    let fields: &mut Map<String, Value> = value.as_object_mut().expect("made as an object");
    body::put(&message.body, is_compressed(message), fields);
    value
}

/// The message as JSON, without its body.
pub fn fields(message: &v2::Message) -> Value {
    let system = message.system_properties.clone().unwrap_or_default();
    json!({
        "topic": message.topic.as_ref().map(|topic| topic.name.clone()),
        "message_id": system.message_id,
        "tag": system.tag,
        "keys": system.keys,
        "priority": system.priority,
        "message_group": system.message_group,
        "properties": sent_properties(message).collect::<BTreeMap<_, _>>(),
        "queue": system.queue_id,
        "offset": system.queue_offset,
        "attempt": system.delivery_attempt,
        "born_unix_ms": system.born_timestamp.map(unix_ms),
        "stored_unix_ms": system.store_timestamp.map(unix_ms),
    })
}

/// Whether the producer's client has compressed the body.
pub fn is_compressed(message: &v2::Message) -> bool {
    message.system_properties.as_ref().is_some_and(|system| system.body_encoding() == v2::Encoding::Gzip)
}

/// The message's own properties. Those that the broker adds are shown as fields.
pub fn sent_properties(message: &v2::Message) -> impl Iterator<Item = (&String, &String)> {
    let is_sent = |name: &str| !BROKER_PROPERTIES.contains(&name) && name != wire::flags::PROPERTY;
    message.user_properties.iter().filter(move |(name, _)| is_sent(name))
}

/// The body, then a line with all other fields.
pub fn text(message: &v2::Message) -> String {
    let system = message.system_properties.clone().unwrap_or_default();
    let mut facts = vec![
        format!("id {}", system.message_id),
        format!("queue {}", system.queue_id),
        format!("offset {}", system.queue_offset.unwrap_or_default()),
        format!("attempt {}", system.delivery_attempt.unwrap_or_default()),
    ];
    facts.extend(system.tag.map(|tag| format!("tag {tag}")));
    facts.extend((!system.keys.is_empty()).then(|| format!("keys {}", system.keys.join(" "))));
    facts.extend(system.message_group.map(|group| format!("message group {group}")));
    facts.extend(system.store_timestamp.map(|time| format!("stored {}", print_unix_ms(unix_ms(time)))));
    let mut properties: Vec<String> =
        sent_properties(message).map(|(name, value)| format!("{name}={value}")).collect();
    properties.sort();
    facts.extend(properties);
    body::above_facts(&message.body, facts)
}

/// The time in milliseconds since 1970.
pub fn unix_ms(time: prost_types::Timestamp) -> i64 {
    time.seconds * 1000 + i64::from(time.nanos) / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_that_is_no_text_is_printed_in_hex() {
        let message = v2::Message { body: vec![0xff, 0x00].into(), ..Default::default() };
        assert_eq!(value(&message)["body_hex"], "ff00");
        let message = v2::Message { body: "hello".into(), ..Default::default() };
        assert_eq!(value(&message)["body"], "hello");
        assert!(text(&message).starts_with("hello\n  id "));
    }
}
