//! Counts the salvaged messages that do not reach the broker, by their reason.

use std::collections::BTreeMap;

use machine::catalog::Topic;
use raft::salvage::MessageState;
use serde_json::{Value, json};
use store::record::MessageRecord;

/// Messages that were not sent.
#[derive(Debug, Default)]
pub(super) struct NotSent {
    dead_letters: u64,
    /// It is unknown whether these would have been committed.
    in_transactions: u64,
    /// The cluster may have refused the messages that replaced these timers.
    replaced_timers: u64,
    /// Their keys have newer values, or were deleted.
    pub(super) outdated: u64,
    /// Their keys have values at the broker that may be newer.
    pub(super) order_unknown: u64,
    /// Other delayed messages wait at the broker with their timer keys.
    pub(super) timer_key_taken: u64,
    pub(super) refused: u64,
    /// The broker's errors for the first rejected messages, by message id.
    pub(super) refusals: BTreeMap<String, String>,
}

impl NotSent {
    /// The counter for a message that is not sent. `None`: it is sent. `topic`: its topic, if the catalog has it.
    pub(super) fn counter(
        &mut self,
        state: &MessageState,
        record: &MessageRecord,
        topic: Option<&Topic>,
    ) -> Option<&mut u64> {
        match state {
            MessageState::DeadLetter { .. } => Some(&mut self.dead_letters),
            MessageState::InTransaction => Some(&mut self.in_transactions),
            MessageState::Replaced => Some(&mut self.replaced_timers),
            MessageState::Unknown if record.half => Some(&mut self.in_transactions),
            // Compaction has removed it from its queue. A consumer group still had it.
            MessageState::Trimmed if topic.is_some_and(|topic| topic.settings.is_compacted()) => {
                Some(&mut self.outdated)
            }
            MessageState::Queued | MessageState::Trimmed | MessageState::Delayed | MessageState::Unknown => {
                None
            }
        }
    }

    /// Whether consumers may still need some of them.
    pub(super) fn are_needed(&self) -> bool {
        self.dead_letters + self.in_transactions + self.replaced_timers + self.rejected() > 0
    }

    /// The messages that the broker did not store, although they may not be outdated.
    fn rejected(&self) -> u64 {
        self.order_unknown + self.timer_key_taken + self.refused
    }

    /// Why the command fails, if it does.
    pub(super) fn error(&self) -> Option<String> {
        let (refused, for_keys) = (self.refused, self.order_unknown + self.timer_key_taken);
        let reasons = [
            (refused > 0).then(|| format!("the broker rejected {refused} messages")),
            (for_keys > 0)
                .then(|| format!("{for_keys} messages were left out because their keys are in use")),
        ];
        reasons.into_iter().flatten().reduce(|first, second| format!("{first}, and {second}"))
    }

    /// `are_keys_checked`: whether the broker has looked up the keys. Otherwise the counts that depend on them are unknown.
    pub(super) fn value(&self, are_keys_checked: bool) -> Value {
        let known = |count: u64| are_keys_checked.then_some(count);
        json!({
            "dead_letters": self.dead_letters, "in_transactions": self.in_transactions, "outdated": self.outdated,
            "order_unknown": known(self.order_unknown), "timer_key_taken": known(self.timer_key_taken),
            "replaced_timers": self.replaced_timers, "refused": self.refused, "refusals": self.refusals,
        })
    }

    /// Text that follows the number of sent messages.
    pub(super) fn sentence(&self) -> String {
        let counts = [
            (self.dead_letters, "dead letters"),
            (self.in_transactions, "messages of transactions without a known commit"),
            (self.replaced_timers, "delayed messages that were replaced after a damaged entry"),
            (self.outdated, "outdated messages of compacted topics"),
            (self.order_unknown, "messages of compacted topics whose keys may have newer values there"),
            (self.timer_key_taken, "delayed messages whose timer keys are in use there"),
            (self.refused, "messages that the broker rejected"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts: Vec<_> = counts.map(|(count, what)| format!("{count} {what}")).collect();
        let refusals = self.refusals.iter().map(|(id, why)| format!("\n  {id}: {why}"));
        match counts.is_empty() {
            true => String::new(),
            false => format!(", but not {}{}", counts.join(", "), refusals.collect::<String>()),
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::TopicType;
    use machine::names::{RaftGroupId, TopicId};
    use machine::settings::TopicSettings;

    use super::*;

    #[test]
    fn a_message_that_is_left_out_for_its_key_is_rejected_unless_it_is_outdated() {
        let not_sent = NotSent { outdated: 1, order_unknown: 2, timer_key_taken: 4, ..NotSent::default() };
        assert_eq!(not_sent.rejected(), 6);
        assert_eq!(not_sent.error().unwrap(), "6 messages were left out because their keys are in use");
        assert!(not_sent.value(false)["timer_key_taken"].is_null());
    }

    #[test]
    fn a_deleted_key_of_a_compacted_topic_does_not_come_back() {
        let topic = |compact| Topic {
            id: TopicId(1),
            name: "prices".to_owned(),
            kind: TopicType::Normal,
            queues: vec![RaftGroupId(1)],
            created_ms: 0,
            revision: 0,
            settings: TopicSettings { compact, ..TopicSettings::default() },
            spread: 0,
            mapping: Default::default(),
        };
        let mut not_sent = NotSent::default();
        let mut is_sent = |state: MessageState, compact| {
            not_sent.counter(&state, &MessageRecord::default(), Some(&topic(compact))).is_none()
        };
        assert!(!is_sent(MessageState::Trimmed, Some(true)));
        assert!(is_sent(MessageState::Queued, Some(true)));
        assert!(is_sent(MessageState::Trimmed, None), "a consumer group has not acknowledged it");
    }
}
