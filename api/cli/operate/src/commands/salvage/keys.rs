//! Follows the broker's decisions about the keys of salvaged messages.
//!
//! The times at the broker prove no order: an older value that an operator has sent there again has new times.

use std::collections::BTreeMap;

use machine::hash::hash128;
use proto::admin::{StoreSalvagedRequest, StoreSalvagedResponse};
use store::record::MessageRecord;
use wire::properties::TIMER_KEY;

use super::REPEAT_DOUBLES;

/// The decisions that the salvaged log does not confirm, and those that the broker has not made.
#[derive(Debug, Default)]
pub(super) struct KeyChecks {
    /// The number of values that only their times have kept out, by the hash of their topic and key.
    by_time: BTreeMap<u128, u64>,
    /// How many of them have lost their stored time. The broker counts their order as unknown.
    without_time: BTreeMap<u128, u64>,
    /// Whether the broker was asked to look up keys, and did not.
    pub(super) were_skipped: bool,
    /// Values and timers with a key that were stored without a lookup.
    unchecked: u64,
}

impl KeyChecks {
    /// Takes note of an answer. `is_compacted`: whether the topic is compacted at the broker. Returns the number of values of an
    /// unknown order that this answer shows to be outdated.
    pub(super) fn add(
        &mut self,
        asked: &StoreSalvagedRequest,
        answer: &StoreSalvagedResponse,
        is_compacted: bool,
    ) -> u64 {
        let mut outdated = 0;
        // A message without a time asks for no lookup.
        let timed = (0u32..).zip(&asked.messages).filter(|(_, message)| message.stored_unix_ms.is_some());
        for (index, message) in timed {
            let Ok(record) = MessageRecord::decode(&message.record) else { continue };
            let key = record.keys.first().filter(|_| is_compacted);
            if !answer.keys_checked {
                let has_timer_key =
                    record.due_ms.is_some() && record.properties.iter().any(|(name, _)| name == TIMER_KEY);
                self.were_skipped = true;
                self.unchecked += u64::from(key.is_some() || has_timer_key);
            }
            let Some(key) = key else { continue };
            let key = key_hash(&asked.topic, key);
            if answer.left_out_by_time.contains(&index) {
                *self.by_time.entry(key).or_default() += 1;
                if message.stored_unix_ms == Some(0) {
                    *self.without_time.entry(key).or_default() += 1;
                }
            } else {
                // The broker has this value, and the salvaged log says that it replaces the earlier ones.
                self.by_time.remove(&key);
                outdated += self.without_time.remove(&key).unwrap_or(0);
            }
        }
        outdated
    }

    /// The number of values that were left out, although the broker has no later value of the salvaged log.
    pub(super) fn left_out_by_time(&self) -> u64 {
        self.by_time.values().sum()
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let (by_time, unchecked) = (self.left_out_by_time(), self.unchecked);
        let mut warnings = Vec::new();
        if by_time > 0 {
            warnings.push(format!(
                "{by_time} values of compacted topics were left out only because of the times of the target's values. If the \
                 target was filled with older values, repeat the command with --overwrite. {REPEAT_DOUBLES}"
            ));
        }
        if unchecked > 0 {
            warnings.push(format!(
                "the target did not check the keys of {unchecked} messages, so they may have replaced newer values or timers, \
                 or doubled a timer. The check needs a node of this version, and `create` or `update` on the topic"
            ));
        }
        warnings
    }
}

/// Names a key among those of all topics.
pub(super) fn key_hash(topic: &str, key: &str) -> u128 {
    hash128(format!("{topic} {key}").as_bytes())
}

#[cfg(test)]
mod tests {
    use proto::admin::SalvagedMessage;

    use super::*;

    fn asked(keys: &[&str]) -> StoreSalvagedRequest {
        let message = |key: &&str| SalvagedMessage {
            record: MessageRecord { keys: vec![(*key).to_owned()], ..Default::default() }.encode(),
            stored_unix_ms: Some(1),
            ..Default::default()
        };
        StoreSalvagedRequest { topic: "prices".into(), messages: keys.iter().map(message).collect() }
    }

    #[test]
    fn only_a_later_value_of_its_key_confirms_that_a_value_is_outdated() {
        let answer = |left_out_by_time: Vec<u32>| StoreSalvagedResponse {
            keys_checked: true,
            left_out_by_time,
            ..Default::default()
        };
        let mut checks = KeyChecks::default();
        checks.add(&asked(&["a", "b", "a"]), &answer(vec![0, 1, 2]), true);
        assert_eq!(checks.left_out_by_time(), 3);
        checks.add(&asked(&["a"]), &answer(Vec::new()), true);
        assert_eq!((checks.left_out_by_time(), checks.were_skipped), (1, false));
    }

    #[test]
    fn a_value_without_a_time_is_outdated_if_the_broker_has_a_later_one_of_the_log() {
        let mut request = asked(&["a", "b", "a"]);
        request.messages.iter_mut().for_each(|message| message.stored_unix_ms = Some(0));
        let answer =
            StoreSalvagedResponse { keys_checked: true, left_out_by_time: vec![0, 1], ..Default::default() };
        assert_eq!(KeyChecks::default().add(&request, &answer, true), 1);
    }

    #[test]
    fn a_skipped_lookup_gets_a_warning_only_if_a_key_matters() {
        for is_compacted in [false, true] {
            let mut checks = KeyChecks::default();
            checks.add(&asked(&["a"]), &StoreSalvagedResponse::default(), is_compacted);
            assert!(checks.were_skipped);
            assert_eq!(checks.warnings().len(), usize::from(is_compacted));
        }
    }
}
