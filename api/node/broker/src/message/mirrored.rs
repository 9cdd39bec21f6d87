//! Prepares a message of another cluster for a copy of its topic: what a publish command has beside the record.

use bytes::Bytes;
use machine::command::{Due, MirroredMessage};
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::limits::DEDUP_WINDOW_MS;
use machine::settings::TopicSettings;
use store::record::{MessageRecord, RecordError};

use crate::message::content::Contents;
use crate::message::id::{dedup_key, index_hash, tells_when_it_came};
use crate::message::order::with_queue_order;
use crate::message::publish::{business_key_of, compacted_key, key_hashes, stored_timer_key, timer_hash};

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
    let mut key_hashes = key_hashes(&message);
    if message.due_ms.is_some() || !tells_when_it_came(&message.message_id, now_ms) {
        key_hashes.push(index_hash(&message.message_id, FeatureLevel::FIRST));
    }
    if compacted.is_some() {
        key_hashes.clear();
    }
    // The window of a key begins again with its arrival, so a key whose window has ended must not arrive. A record has only the
    // producer's time, or 0.
    let window_ms = settings.dedup_window_ms.map_or(DEDUP_WINDOW_MS, |own_ms| own_ms.min(DEDUP_WINDOW_MS));
    let holds_key = message.born_ms == 0 || now_ms.saturating_sub(message.born_ms) <= window_ms;
    let business_key = business_key_of(&message, settings).filter(|_| holds_key);
    let (dedup, business_key, contents) = match business_key {
        // A repeated transaction that is known by its id gets no transaction id that a copy accepts. By its key, its commit succeeds.
        Some(key) if message.half => (key, 0, Contents::default()),
        key => (dedup_key(&message.message_id), key.unwrap_or(0), Contents::of(&message, None)),
    };
    Ok(MirroredMessage {
        offset,
        dedup,
        business_key,
        content: contents.by_time,
        other_content: contents.by_delay,
        tag_hash: hash(&message.tag),
        // Only a publish command needs the level: every version appends a copy with any hash.
        order_hash: with_queue_order(hash(&message.message_group), &message, FeatureLevel::QUEUE_ORDER),
        key_hashes,
        compacted,
        record,
    })
}

/// As [`mirrored`], for a delayed message that has no offset yet.
///
/// # Errors
/// As [`mirrored`].
pub fn delayed(
    record: Bytes,
    settings: &TopicSettings,
    now_ms: u64,
) -> Result<(MirroredMessage, Due), RecordError> {
    let message = MessageRecord::decode(&record)?;
    let timer_key = stored_timer_key(&message).map_or(0, timer_hash);
    let due = Due { due_ms: message.due_ms.unwrap_or(0), id: dedup_key(&message.message_id), timer_key };
    Ok((mirrored(0, record, settings, now_ms)?, due))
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
            let id = dedup_key(&sent().record.message_id);
            // At the first level, a send has its business key in place of its id.
            let sent = publish(sent(), &topic, Accepting::default());
            let copied = mirrored(9, sent.record.clone(), &settings, clock::now_ms()).unwrap();
            let expected = MirroredMessage {
                offset: 9,
                dedup: id,
                business_key: if sent.dedup == id { 0 } else { sent.dedup },
                content: Contents::of(&self::sent().record, None).by_time,
                other_content: 0,
                tag_hash: sent.tag_hash,
                order_hash: sent.order_hash,
                key_hashes: sent.options.key_hashes,
                compacted: sent.options.compacted,
                record: sent.record,
            };
            assert_eq!(copied, expected, "{settings:?}");
        }
    }

    #[test]
    fn a_transaction_is_known_only_by_its_key() {
        let settings = TopicSettings { dedup_property: Some(KEYS.into()), ..TopicSettings::default() };
        let record = MessageRecord { born_ms: 5_000, ..sent().record };
        let (id, key) = (dedup_key(&record.message_id), business_key_of(&record, &settings).unwrap());
        let known_by = |half| {
            let copied =
                mirrored(0, MessageRecord { half, ..record.clone() }.encode(), &settings, 5_000).unwrap();
            (copied.dedup, copied.business_key)
        };
        assert_eq!([false, true].map(known_by), [(id, key), (key, 0)]);
    }

    #[test]
    fn a_key_whose_window_has_ended_is_not_taken_again() {
        let record = MessageRecord { born_ms: 5_000, ..sent().record };
        for (dedup_window_ms, window_ms) in [(None, DEDUP_WINDOW_MS), (Some(10_000), 10_000)] {
            let settings = TopicSettings {
                dedup_property: Some(KEYS.into()),
                dedup_window_ms,
                ..TopicSettings::default()
            };
            let after = |age_ms| {
                mirrored(0, record.encode(), &settings, record.born_ms + age_ms).unwrap().business_key
            };
            assert_eq!(Some(after(window_ms)), business_key_of(&record, &settings));
            assert_eq!(after(window_ms + 1), 0);
        }
    }
}
