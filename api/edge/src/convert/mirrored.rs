//! Prepares a message of another cluster for a copy of its topic: what a publish command has beside the record.

use bytes::Bytes;
use machine::command::MirroredMessage;
use machine::features::FeatureLevel;
use machine::hash::{hash64, hash128};
use machine::request::CompactedKey;
use machine::settings::TopicSettings;
use store::record::{MessageRecord, RecordError};
use wire::properties::DELETE_KEY;

use crate::convert::message::{KEYS, deletes_key};
use crate::convert::message_id::{business_key, dedup_key, index_hash, tells_when_it_came};
use crate::limits::KEYS_INDEXED_MAX;

/// The message in a record. `settings` are those of its topic. The message arrives here at `now_ms`.
///
/// # Errors
/// The record is damaged, or of a newer version.
pub fn mirrored(
    offset: u64,
    record: Bytes,
    settings: &TopicSettings,
    now_ms: u64,
) -> Result<MirroredMessage, RecordError> {
    let message = MessageRecord::decode(&record)?;
    let hash = |text: &Option<String>| text.as_ref().map_or(0, |text| hash64(text.as_bytes()));
    let property =
        |name: &str| message.properties.iter().find(|(property, _)| property == name).map(|(_, value)| value);
    let business_key = settings.dedup_property.as_deref().and_then(|name| {
        let value = if name == KEYS { message.keys.first() } else { property(name) };
        value.map(|value| business_key(name, value))
    });
    let key = message.keys.first().filter(|_| settings.is_compacted());
    let compacted = key.map(|key| CompactedKey {
        hash: hash128(key.as_bytes()),
        deletes: deletes_key(&message.body, property(DELETE_KEY)),
    });
    let keys = message.keys.iter().take(KEYS_INDEXED_MAX);
    let mut key_hashes: Vec<u64> = keys.map(|key| hash64(key.as_bytes())).collect();
    if !tells_when_it_came(&message.message_id, now_ms) {
        key_hashes.push(index_hash(&message.message_id, FeatureLevel::FIRST));
    }
    if compacted.is_some() {
        key_hashes.clear();
    }
    Ok(MirroredMessage {
        offset,
        dedup: business_key.unwrap_or_else(|| dedup_key(&message.message_id)),
        tag_hash: hash(&message.tag),
        order_hash: hash(&message.message_group),
        key_hashes,
        compacted,
        record,
    })
}

#[cfg(test)]
mod tests {
    use machine::catalog::{Topic, TopicType};
    use machine::names::{RaftGroupId, TopicId};
    use proto::v2::{Message, SystemProperties};
    use raft::clock;

    use super::*;
    use crate::convert::message::{Accepting, publish};

    #[test]
    fn a_copy_is_found_as_the_original_is() {
        let with =
            |name: &str| TopicSettings { dedup_property: Some(name.into()), ..TopicSettings::default() };
        let compacted = TopicSettings { compact: Some(true), ..TopicSettings::default() };
        for settings in [TopicSettings::default(), with("order"), with(KEYS), with("none"), compacted] {
            let topic = Topic {
                id: TopicId(4),
                name: "orders".into(),
                kind: TopicType::Mixed,
                queues: vec![RaftGroupId(1); 3],
                created_ms: 0,
                revision: 0,
                settings: settings.clone(),
                spread: 0,
                mapping: Default::default(),
            };
            let system = SystemProperties {
                tag: Some("red".into()),
                keys: vec!["k2".into(), "k1".into()],
                message_id: "an id without a time".into(),
                message_group: Some("customer-7".into()),
                ..Default::default()
            };
            let message = Message {
                user_properties: [("order".to_owned(), "7".to_owned())].into(),
                system_properties: Some(system),
                ..Message::default()
            };
            let sent =
                publish(message, None, &topic, Accepting { store_host: "here", ..Accepting::default() });
            let copied = mirrored(9, sent.record.clone(), &settings, clock::now_ms()).unwrap();
            let expected = MirroredMessage {
                offset: 9,
                dedup: sent.dedup,
                tag_hash: sent.tag_hash,
                order_hash: sent.order_hash,
                key_hashes: sent.options.key_hashes,
                compacted: sent.options.compacted,
                record: sent.record,
            };
            assert_eq!(copied, expected, "{settings:?}");
        }
    }
}
