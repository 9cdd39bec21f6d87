//! Prepares a message of another cluster for a copy of its topic: what a publish command has beside the record.

use bytes::Bytes;
use machine::command::MirroredMessage;
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::settings::TopicSettings;
use store::record::{MessageRecord, RecordError};

use crate::limits::KEYS_INDEXED_MAX;
use crate::message::id::{dedup_key, index_hash, tells_when_it_came};
use crate::message::publish::{business_key_of, compacted_key};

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
    let compacted = compacted_key(&message, settings);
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
        dedup: business_key_of(&message, settings).unwrap_or_else(|| dedup_key(&message.message_id)),
        tag_hash: hash(&message.tag),
        order_hash: hash(&message.message_group),
        key_hashes,
        compacted,
        record,
    })
}

#[cfg(test)]
mod tests {
    use machine::catalog::Topic;
    use raft::clock;

    use super::*;
    use crate::message::publish::tests::{sent, topic};
    use crate::message::publish::{Accepting, KEYS, publish};

    #[test]
    fn a_copy_is_found_as_the_original_is() {
        let with =
            |name: &str| TopicSettings { dedup_property: Some(name.into()), ..TopicSettings::default() };
        let compacted = TopicSettings { compact: Some(true), ..TopicSettings::default() };
        for settings in [TopicSettings::default(), with("order"), with(KEYS), with("none"), compacted] {
            let topic = Topic { settings: settings.clone(), ..topic() };
            let sent = publish(sent(), &topic, Accepting::default());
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
