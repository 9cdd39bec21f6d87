//! The hash that distinguishes a repeated send from another message with the same id.
//!
//! Nodes of two versions must agree on it: never change it.

use std::time::Duration;

use machine::hash::{hash_of_long, mix};
use store::record::MessageRecord;

/// Tracing libraries write these properties anew for each attempt.
const OF_THE_ATTEMPT: [&str; 6] = ["traceparent", "tracestate", "baggage", "b3", "sw8", "uber-trace-id"];

/// The hashes of a message's content. The delay of a message counts from each attempt to send it, and its due time does not. A record
/// does not tell which of them its producer has named.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// With its due time, if it has one.
    pub by_time: u32,
    /// With its delay. 0 if it has none.
    pub by_delay: u32,
}

impl Contents {
    /// Without a `delay`, that is the time from the record's birth to its due time.
    pub(super) fn of(record: &MessageRecord, delay: Option<Duration>) -> Contents {
        let content = content_hash(record);
        let Some(due_ms) = record.due_ms else { return Contents { by_time: content, by_delay: 0 } };
        let with = |form: u64, ms: u64| ((mix(mix(u64::from(content) << 1 | form) ^ ms) >> 32) as u32).max(1);
        let delay_ms = delay.map_or(due_ms.wrapping_sub(record.born_ms), |delay| delay.as_millis() as u64);
        Contents { by_time: with(0, due_ms), by_delay: with(1, delay_ms) }
    }
}

/// The hash of a message's content, without its times and hosts. Never 0.
pub(crate) fn content_hash(record: &MessageRecord) -> u32 {
    let of = |bytes: &[u8]| if bytes.is_empty() { 0 } else { hash_of_long(bytes) };
    let names =
        [&record.tag, &record.message_group, &record.lite_topic].map(|name| name.as_deref().unwrap_or(""));
    let texts =
        names.into_iter().chain(record.keys.iter().map(String::as_str)).map(|text| of(text.as_bytes()));
    // A sum, because clients send their properties in any order.
    let properties = (record.properties.iter())
        .filter(|(name, _)| !OF_THE_ATTEMPT.contains(&name.as_str()))
        .map(|(name, value)| mix(mix(of(name.as_bytes())) ^ of(value.as_bytes())))
        .fold(0, u64::wrapping_add);
    let kind = u64::from(record.priority.unwrap_or(0)) << 2
        | u64::from(record.due_ms.is_some()) << 1
        | u64::from(record.half);
    let parts = [of(&record.body), properties, kind].into_iter().chain(texts);
    ((parts.fold(1, |hash, part| mix(hash ^ part)) >> 32) as u32).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(change: fn(&mut MessageRecord)) -> u32 {
        let properties = vec![("a".into(), "1".into()), ("b".into(), "2".into())];
        let mut record =
            MessageRecord { properties, body: "job".into(), due_ms: Some(5), ..MessageRecord::default() };
        change(&mut record);
        content_hash(&record)
    }

    #[test]
    fn the_attempts_of_a_send_have_one_hash() {
        let attempts: [fn(&mut MessageRecord); 4] = [
            |it| (it.born_ms, it.due_ms) = (9, Some(6)),
            |it| (it.born_host, it.store_host) = ("a".into(), "b".into()),
            |it| it.properties.reverse(),
            |it| it.properties.push(("traceparent".into(), "00-1".into())),
        ];
        assert_eq!(attempts.map(changed), [changed(|_| ()); 4]);
    }

    #[test]
    fn bodies_that_end_with_their_own_checksum_have_different_hashes() {
        let hashes = (0..1_000u32).map(|number| {
            let text = format!("order {number:040}");
            let body = [text.as_bytes(), &store::pack::crc(text.as_bytes()).to_le_bytes()].concat();
            content_hash(&MessageRecord { body: body.into(), ..MessageRecord::default() })
        });
        assert_eq!(std::collections::BTreeSet::from_iter(hashes).len(), 1_000);
    }

    #[test]
    fn each_field_of_the_producer_changes_the_hash() {
        let changes: [fn(&mut MessageRecord); 11] = [
            |_| (),
            |it| it.body = "jobs".into(),
            |it| it.tag = Some("x".into()),
            |it| it.message_group = Some("x".into()),
            |it| it.lite_topic = Some("x".into()),
            |it| it.keys = vec!["x".into()],
            |it| it.properties = vec![("a".into(), "2".into()), ("b".into(), "1".into())],
            |it| it.properties.push(("c".into(), String::new())),
            |it| it.priority = Some(1),
            |it| it.due_ms = None,
            |it| it.half = true,
        ];
        assert_eq!(std::collections::BTreeSet::from(changes.map(changed)).len(), changes.len());
    }
}
