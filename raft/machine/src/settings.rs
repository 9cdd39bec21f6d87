//! Settings of a topic and of a consumer group. They can be changed later.
//!
//! Rows and commands of `meta` are JSON without unset fields. A row that is older than a setting is read as one where
//! it is unset.

mod topic;

use std::collections::BTreeSet;

use errors::ErrorText;
use serde::{Deserialize, Serialize};

use crate::limits::{DELIVERIES_PER_S_MAX, RATE_PERIOD_S_MAX, RETRY_LEVELS_MAX, RETRY_PAUSE_MS_MAX};

pub use topic::{ACKNOWLEDGED_KEPT_MS, DELETES_KEPT_MS, TopicSettings};

/// The pauses of the 18 retry levels, in milliseconds: 1 s, 5 s, 10 s, 30 s, 1 to 10 minutes, 20 and 30 minutes, 1 and
/// 2 hours.
pub const RETRY_LEVELS_MS: [u64; 18] = [
    1_000, 5_000, 10_000, 30_000, 60_000, 120_000, 180_000, 240_000, 300_000, 360_000, 420_000, 480_000,
    540_000, 600_000, 1_200_000, 1_800_000, 3_600_000, 7_200_000,
];

/// `None` changes nothing. The type's default value (0 or empty) unsets the setting.
fn set<T: Default + PartialEq>(setting: &mut Option<T>, change: Option<T>) {
    if let Some(value) = change {
        *setting = (value != T::default()).then_some(value);
    }
}

/// Milliseconds as seconds, for the text of a refusal. A rounded value could equal the limit that it exceeds.
fn exact_seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000).trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Gives a setting the value `after`, if it has the value `before`.
pub(crate) fn follow<T: Clone + PartialEq>(setting: &mut T, before: &T, after: &T) {
    if setting == before {
        setting.clone_from(after);
    }
}

/// The pauses before a message is redelivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RetryPolicy {
    /// The pause after the first delivery, after the second, and so on, in milliseconds. The last one applies to all
    /// later deliveries.
    Levels(Vec<u64>),
    /// A pause that grows by a factor.
    Exponential {
        /// The pause after the first delivery, in milliseconds.
        initial_ms: u64,
        /// The longest pause, in milliseconds.
        max_ms: u64,
        /// The growth factor in percent: 200 doubles the pause.
        multiplier_percent: u32,
    },
}

impl Default for RetryPolicy {
    fn default() -> RetryPolicy {
        RetryPolicy::Levels(RETRY_LEVELS_MS.to_vec())
    }
}

impl RetryPolicy {
    /// The pause after delivery number `attempt` (from 1), in milliseconds.
    pub fn pause_ms(&self, attempt: u16) -> u64 {
        let before = u32::from(attempt.max(1) - 1);
        match self {
            RetryPolicy::Levels(levels) => {
                let last = levels.len().saturating_sub(1);
                levels.get((before as usize).min(last)).copied().unwrap_or(0)
            }
            RetryPolicy::Exponential { initial_ms, max_ms, multiplier_percent } => {
                let mut pause_ms = *initial_ms;
                for _ in 0..before {
                    if pause_ms >= *max_ms {
                        break;
                    }
                    let grown = u128::from(pause_ms) * u128::from(*multiplier_percent) / 100;
                    // The pause does not grow: the factor is 1, or rounding cancels it.
                    if grown <= u128::from(pause_ms) {
                        break;
                    }
                    pause_ms = u64::try_from(grown).unwrap_or(u64::MAX);
                }
                pause_ms.min(*max_ms)
            }
        }
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// The text describes the error.
    pub fn check(&self) -> Result<(), ErrorText> {
        let longest_s = RETRY_PAUSE_MS_MAX / 1000;
        match self {
            RetryPolicy::Levels(levels) => {
                if levels.is_empty() || levels.len() > RETRY_LEVELS_MAX {
                    let count = levels.len();
                    return Err(errors::retry_levels(RETRY_LEVELS_MAX, count));
                }
                match levels.iter().find(|level| **level > RETRY_PAUSE_MS_MAX) {
                    Some(level) => Err(errors::retry_pause(longest_s, exact_seconds(*level))),
                    None => Ok(()),
                }
            }
            RetryPolicy::Exponential { initial_ms, max_ms, multiplier_percent } => {
                if *initial_ms == 0 || initial_ms > max_ms || *max_ms > RETRY_PAUSE_MS_MAX {
                    return Err(errors::retry_growth(longest_s, initial_ms, max_ms));
                }
                match multiplier_percent {
                    100..=10_000 => Ok(()),
                    percent => Err(errors::retry_factor(percent)),
                }
            }
        }
    }
}

/// A delivery rate: `count` deliveries in `period_s` seconds, evenly spaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// The number of deliveries.
    pub count: u32,
    /// The time, in seconds.
    pub period_s: u32,
}

impl Rate {
    /// The deliveries in a second, rounded up: for programs and feature levels that know no other period.
    pub fn per_s(self) -> u32 {
        self.count.div_ceil(self.period_s.max(1))
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// The reason, for people.
    pub fn check(self) -> Result<(), ErrorText> {
        if !(1..=RATE_PERIOD_S_MAX).contains(&self.period_s) {
            return Err(errors::delivery_period(RATE_PERIOD_S_MAX, self.period_s));
        }
        match self.per_s() {
            rate if rate > DELIVERIES_PER_S_MAX => {
                Err(errors::delivery_rate_high(DELIVERIES_PER_S_MAX, rate))
            }
            _ => Ok(()),
        }
    }

    /// The values of [`GroupSettings::max_per_s`] and [`GroupSettings::max_rate`] for a rate. At most one is set.
    pub fn fields(rate: Option<Rate>) -> (Option<u32>, Option<Rate>) {
        match rate {
            None | Some(Rate { count: 0, .. }) => (None, None),
            Some(Rate { count, period_s: 1 }) => (Some(count), None),
            Some(_) => (None, rate),
        }
    }
}

/// Settings of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupSettings {
    /// The pauses before a message is redelivered.
    #[serde(skip_serializing_if = "is_default")]
    pub retry: RetryPolicy,
    /// Whether delivery is paused.
    #[serde(skip_serializing_if = "is_default")]
    pub paused: bool,
    /// Maximum messages in flight in a broker group. At this number it gets no unread ones there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight_max: Option<u64>,
    /// The topics whose messages its clients of RocketMQ 4 lease, if they let the broker decide how they read. Needs
    /// [`crate::features::FeatureLevel::POP`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub pop_topics: BTreeSet<String>,
    /// Maximum deliveries in a second, over the whole cluster. Needs [`crate::features::FeatureLevel::WORK_QUEUES`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_per_s: Option<u32>,
    /// Instead of that, a rate with a longer period. Needs [`crate::features::FeatureLevel::RATE_PERIODS`]. [`GroupSettings::rate`]
    /// reads both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_rate: Option<Rate>,
    /// Whether each retry is delivered alone ([`crate::request::Isolation`]). Needs
    /// [`crate::features::FeatureLevel::ISOLATED_RETRIES`].
    #[serde(skip_serializing_if = "is_default")]
    pub isolate_retries: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl GroupSettings {
    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        is_default(self)
    }

    /// The delivery rate, over the whole cluster.
    pub fn rate(&self) -> Option<Rate> {
        let per_s = self.max_per_s.map(|count| Rate { count, period_s: 1 });
        self.max_rate.or(per_s).filter(|rate| rate.count > 0)
    }

    /// Sets or removes the delivery rate.
    pub fn set_rate(&mut self, rate: Option<Rate>) {
        (self.max_per_s, self.max_rate) = Rate::fields(rate);
    }
}

/// A change of a consumer group. `None` keeps a setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupChange {
    /// Maximum attempts before a message becomes a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u16>,
    /// The pauses before a message is redelivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry: Option<RetryPolicy>,
    /// Pause delivery, or resume it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// Maximum messages in flight; 0 for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight_max: Option<u64>,
    /// A topic, and whether it is one of [`GroupSettings::pop_topics`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pop: Option<(String, bool)>,
    /// Maximum deliveries in a second; 0 for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_per_s: Option<u32>,
    /// Instead of that, see [`GroupSettings::max_rate`]. Each of the two replaces a rate of either kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_rate: Option<Rate>,
    /// See [`GroupSettings::isolate_retries`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isolate_retries: Option<bool>,
}

impl GroupSettings {
    /// Applies a change. The caller changes the maximum attempts, which are not part of these settings.
    pub fn change(&mut self, change: GroupChange) {
        self.retry = change.retry.unwrap_or_else(|| std::mem::take(&mut self.retry));
        self.paused = change.paused.unwrap_or(self.paused);
        set(&mut self.in_flight_max, change.in_flight_max);
        if let Some(rate) = change.max_rate.or(change.max_per_s.map(|count| Rate { count, period_s: 1 })) {
            self.set_rate(Some(rate));
        }
        self.isolate_retries = change.isolate_retries.unwrap_or(self.isolate_retries);
        match change.pop {
            Some((topic, true)) => _ = self.pop_topics.insert(topic),
            Some((topic, false)) => _ = self.pop_topics.remove(&topic),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_exact_value() {
        for (ms, end) in [(600_001, "not 600.001 s"), (700_000, "not 700 s"), (500, "not 0.5 s")] {
            let settings = TopicSettings { dedup_window_ms: Some(ms), ..TopicSettings::default() };
            let text = settings.value_problems()[0].to_string();
            assert!(text.ends_with(end), "{text}");
        }
        let text = RetryPolicy::Levels(vec![RETRY_PAUSE_MS_MAX + 1]).check().unwrap_err().to_string();
        assert!(text.ends_with(".001 s"), "{text}");
    }

    #[test]
    fn pauses_grow_with_the_attempt() {
        let levels = RetryPolicy::default();
        let pauses = [0, 1, 4, 18, 100].map(|attempt| levels.pause_ms(attempt));
        assert_eq!(pauses, [1_000, 1_000, 30_000, 7_200_000, 7_200_000]);
        let exponential =
            RetryPolicy::Exponential { initial_ms: 1_000, max_ms: 60_000, multiplier_percent: 250 };
        let pauses = [1, 2, 3, 6, u16::MAX].map(|attempt| exponential.pause_ms(attempt));
        assert_eq!(pauses, [1_000, 2_500, 6_250, 60_000, 60_000]);
        let steady = RetryPolicy::Exponential { initial_ms: 7, max_ms: 60_000, multiplier_percent: 100 };
        assert_eq!(steady.pause_ms(u16::MAX), 7);
    }

    #[test]
    fn policies_without_sense_are_refused() {
        let exponential = |initial_ms, max_ms, multiplier_percent| RetryPolicy::Exponential {
            initial_ms,
            max_ms,
            multiplier_percent,
        };
        assert_eq!(RetryPolicy::default().check(), Ok(()));
        assert_eq!(exponential(1, 1, 100).check(), Ok(()));
        let wrong = [
            RetryPolicy::Levels(vec![]),
            RetryPolicy::Levels(vec![1; RETRY_LEVELS_MAX + 1]),
            RetryPolicy::Levels(vec![RETRY_PAUSE_MS_MAX + 1]),
            exponential(0, 5, 200),
            exponential(6, 5, 200),
            exponential(1, RETRY_PAUSE_MS_MAX + 1, 200),
            exponential(1, 5, 99),
        ];
        for policy in wrong {
            assert!(policy.check().is_err(), "{policy:?}");
        }
    }

    #[test]
    fn a_change_leaves_what_it_does_not_name() {
        let mut topic = TopicSettings { ttl_ms: Some(5), retention_ms: Some(6), ..TopicSettings::default() };
        let change = TopicSettings { ttl_ms: Some(0), max_bytes_per_s: Some(7), ..TopicSettings::default() };
        topic.change(change);
        let wanted =
            TopicSettings { retention_ms: Some(6), max_bytes_per_s: Some(7), ..TopicSettings::default() };
        assert_eq!(topic, wanted);

        let retry = RetryPolicy::Levels(vec![9]);
        let mut group = GroupSettings {
            retry: retry.clone(),
            paused: true,
            in_flight_max: Some(3),
            ..GroupSettings::default()
        };
        group.change(GroupChange { paused: Some(false), in_flight_max: Some(0), ..GroupChange::default() });
        assert_eq!(group, GroupSettings { retry, ..GroupSettings::default() });
    }

    #[test]
    fn what_is_not_set_is_not_written() {
        assert_eq!(serde_json::to_string(&TopicSettings::default()).unwrap(), "{}");
        assert_eq!(serde_json::to_string(&GroupSettings::default()).unwrap(), "{}");
        assert_eq!(serde_json::from_str::<GroupSettings>("{}").unwrap(), GroupSettings::default());
    }
}
