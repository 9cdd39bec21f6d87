//! The settings of a topic, each with its feature level and the limits of its value.
//!
//! Nodes, mirrors and `ledgermq apply` take both from here. [`crate::rules::topic`] has the rules for settings that depend on each other.

use std::collections::BTreeSet;

use errors::ErrorText;
use serde::{Deserialize, Serialize};

use super::{exact_seconds, follow, set};
use crate::features::FeatureLevel;
use crate::limits::{DEDUP_WINDOW_MS, DEDUP_WINDOW_MS_MIN, LITE_IDLE_MS_MIN};

/// How long a delete marker of a compacted topic stays by default, in milliseconds.
pub const DELETES_KEPT_MS: u64 = 24 * 60 * 60 * 1000;

/// How long a topic that keeps unacknowledged messages keeps the acknowledged ones by default, from their send, in milliseconds.
/// Consumer groups that start together, and mirrors, get their messages within this time.
pub const ACKNOWLEDGED_KEPT_MS: u64 = 60 * 1000;

/// Declares [`TopicSettings`], and all code that names each setting.
macro_rules! topic_settings {
    ($($(#[$doc:meta])* $name:ident: $value:ty, needs $needed:expr;)*) => {
        /// Settings of a topic. In a change, `None` keeps a setting, and 0 or an empty text unsets it.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct TopicSettings {
            $($(#[$doc])* #[serde(skip_serializing_if = "Option::is_none")] pub $name: Option<$value>,)*
        }

        impl TopicSettings {
            /// Applies a change.
            pub fn change(&mut self, change: TopicSettings) {
                $(set(&mut self.$name, change.$name);)*
            }

            /// Follows the original of a copy from `before` to `after`. Settings that differ from `before` stay.
            pub(crate) fn follow(&mut self, before: &TopicSettings, after: &TopicSettings) {
                $(follow(&mut self.$name, &before.$name, &after.$name);)*
            }

            /// The feature levels of the settings that have a value. A 0 counts, because an older node would ignore that change.
            pub fn levels(&self) -> BTreeSet<FeatureLevel> {
                [$(self.$name.is_some().then_some($needed),)*].into_iter().flatten().collect()
            }

            /// Removes the settings that need a higher feature level.
            pub fn remove_above(&mut self, level: FeatureLevel) {
                $(if level < $needed {
                    self.$name = None;
                })*
            }
        }

        /// Converts between [`TopicSettings`] and the message of the admin API, which this crate does not know. A setting
        /// that only one of them has does not compile.
        #[macro_export]
        macro_rules! convert_topic_settings {
            ($settings:expr => $to:path) => {{
                let settings = $settings;
                $to { $($name: settings.$name,)* }
            }};
        }
    };
}

// Add new settings at the end: rows have their fields in this order, and replicas compare the bytes.
topic_settings! {
    /// Retention can delete older messages. In milliseconds of log time.
    retention_ms: u64, needs FeatureLevel::FIRST;
    /// Retention can delete the oldest messages while the topic has more bytes.
    retention_bytes: u64, needs FeatureLevel::FIRST;
    /// Time to live: an older message is not delivered. In milliseconds.
    ttl_ms: u64, needs FeatureLevel::FIRST;
    /// Maximum messages sent in a second, over the whole cluster.
    max_messages_per_s: u32, needs FeatureLevel::FIRST;
    /// Maximum bytes of bodies sent in a second, over the whole cluster.
    max_bytes_per_s: u64, needs FeatureLevel::FIRST;
    /// Deduplication window, in milliseconds; at most [`crate::limits::DEDUP_WINDOW_MS`].
    dedup_window_ms: u64, needs FeatureLevel::FIRST;
    /// The property that identifies a message for deduplication, in addition to the message id.
    dedup_property: String, needs FeatureLevel::FIRST;
    /// A lite topic is deleted after this time without a new message, read or not. In milliseconds of log time. If
    /// unset, it is deleted when it has no messages.
    lite_idle_ms: u64, needs FeatureLevel::FIRST;
    /// Compaction: the newest message of each key stays for ever, and the others are deleted. Cannot be changed.
    compact: bool, needs FeatureLevel::COMPACTION;
    /// Compaction deletes no message that is younger than this. In milliseconds of log time. Unset: 0.
    compact_after_ms: u64, needs FeatureLevel::COMPACTION;
    /// A delete marker stays at least this long after it is the only message of its key. In milliseconds of log time.
    /// Unset: [`DELETES_KEPT_MS`].
    deletes_kept_ms: u64, needs FeatureLevel::COMPACTION;
    /// Old messages are in an object store, and not on the disks of the nodes. Cannot be unset.
    tier: bool, needs FeatureLevel::TIER;
    /// Sends are refused. Messages that it has accepted are still delivered.
    read_only: bool, needs FeatureLevel::READ_ONLY;
    /// A message stays until all consumer groups of the topic have acknowledged it. `retention_ms` then applies only to acknowledged
    /// messages.
    keep_unacknowledged: bool, needs FeatureLevel::WORK_QUEUES;
    /// Sends are refused while the slowest consumer group has this many unacknowledged messages.
    max_backlog: u64, needs FeatureLevel::WORK_QUEUES;
    /// The number of the broker group that has all queues of the topic.
    broker_group: u32, needs FeatureLevel::WORK_QUEUES;
}

impl TopicSettings {
    /// A text for each value that is outside its limits. A 0 unsets a setting, so it is never outside them.
    ///
    /// A node checks these limits before it writes a command. `meta` must not: replicas of two versions would differ (R4).
    pub fn value_problems(&self) -> Vec<ErrorText> {
        let mut problems = Vec::new();
        if let Some(window_ms @ 1..) = self.dedup_window_ms
            && !(DEDUP_WINDOW_MS_MIN..=DEDUP_WINDOW_MS).contains(&window_ms)
        {
            problems.push(errors::dedup_window(
                DEDUP_WINDOW_MS_MIN / 1000,
                DEDUP_WINDOW_MS / 1000,
                exact_seconds(window_ms),
            ));
        }
        if let Some(idle_ms @ 1..) = self.lite_idle_ms
            && idle_ms < LITE_IDLE_MS_MIN
        {
            problems.push(errors::lite_idle_short(LITE_IDLE_MS_MIN / 1000, idle_ms));
        }
        problems
    }

    /// The lowest feature level that has all of these settings.
    pub fn level(&self) -> FeatureLevel {
        self.levels().last().copied().unwrap_or_default()
    }

    /// Whether the topic is tiered.
    pub fn is_tiered(&self) -> bool {
        self.tier == Some(true)
    }

    /// Whether the topic refuses sends.
    pub fn is_read_only(&self) -> bool {
        self.read_only == Some(true)
    }

    /// The settings for another cluster that gets the topic's messages. It may have no object store, and it has to take messages.
    pub fn for_copy(self) -> TopicSettings {
        TopicSettings { tier: None, read_only: None, ..self }
    }

    /// Whether messages stay until they are acknowledged.
    pub fn keeps_unacknowledged(&self) -> bool {
        self.keep_unacknowledged == Some(true)
    }

    /// How long such a topic keeps acknowledged messages if it has no retention. A business key counts only while its message stays.
    pub fn acknowledged_kept_ms(&self) -> u64 {
        let keys_ms = self.dedup_property.as_ref().map(|_| self.dedup_window_ms.unwrap_or(DEDUP_WINDOW_MS));
        ACKNOWLEDGED_KEPT_MS.max(keys_ms.unwrap_or(0))
    }

    /// Whether the topic is compacted.
    pub fn is_compacted(&self) -> bool {
        self.compact == Some(true)
    }

    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == TopicSettings::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(json: &str) -> TopicSettings {
        serde_json::from_str(json).unwrap()
    }

    /// Released programs read the settings from these levels on, so the numbers must not change.
    #[test]
    fn a_setting_needs_its_level_even_to_be_unset() {
        for (json, level) in [
            ("{}", 1),
            (r#"{"ttl_ms": 5}"#, 1),
            (r#"{"compact": false}"#, 5),
            (r#"{"compact_after_ms": 0}"#, 5),
            (r#"{"deletes_kept_ms": 0}"#, 5),
            (r#"{"tier": false}"#, 6),
            (r#"{"read_only": false}"#, 9),
            (r#"{"keep_unacknowledged": false}"#, 11),
            (r#"{"max_backlog": 0}"#, 11),
            (r#"{"broker_group": 0}"#, 11),
        ] {
            assert_eq!(settings(json).level(), FeatureLevel(level), "{json}");
        }
    }

    #[test]
    fn only_the_settings_of_higher_levels_are_removed() {
        let mut topic = settings(r#"{"ttl_ms": 5, "read_only": true, "broker_group": 1}"#);
        assert_eq!(Vec::from_iter(topic.levels()), [1, 9, 11].map(FeatureLevel));
        topic.remove_above(FeatureLevel(9));
        assert_eq!(topic, settings(r#"{"ttl_ms": 5, "read_only": true}"#));
    }

    #[test]
    fn each_value_outside_its_limits_is_a_problem_except_zero() {
        let count = |json: &str| settings(json).value_problems().len();
        assert_eq!(count(r#"{"dedup_window_ms": 9999, "lite_idle_ms": 999}"#), 2);
        assert_eq!(count(r#"{"dedup_window_ms": 10000, "lite_idle_ms": 1000}"#), 0);
        assert_eq!(count(r#"{"dedup_window_ms": 0, "lite_idle_ms": 0}"#), 0);
    }
}
