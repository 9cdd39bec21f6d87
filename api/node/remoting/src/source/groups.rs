//! The consumer groups of the source. Each broker has settings of its own for them, or none.

use std::collections::{BTreeMap, BTreeSet};

use broker::check;
use machine::catalog::StartFrom;
use machine::mirrors::{NewMirror, Original, matches};
use machine::request::NewConsumerGroup;
use machine::rules::names::is_reserved_group;
use machine::settings::{GroupSettings, RetryPolicy};
use serde::Deserialize;

use super::tables::{GroupConfig, Groups};
use super::{GET_ALL_GROUP_CONFIG, RocketMq, table};
use crate::limits::SOURCE_ATTEMPTS;
use crate::retry_policy::Policy;

impl RocketMq {
    /// The selected consumer groups that have read these topics, are FIFO, or are selected by their whole name. Also returns the names
    /// of those whose settings are a guess.
    pub(super) async fn groups(
        &self,
        link: &NewMirror,
        brokers: &BTreeSet<String>,
        topics: &[Original],
    ) -> Result<(Vec<NewConsumerGroup>, BTreeSet<String>), String> {
        let mut names = BTreeSet::new();
        let mut settings: BTreeMap<String, Vec<GroupConfig>> = BTreeMap::new();
        let is_wanted = |group: &str| matches(&link.groups, group) && !is_reserved_group(group);
        for broker in brokers {
            let offsets = self.offsets(broker).await?;
            let readers =
                topics.iter().flat_map(|topic| offsets.of_topic(&topic.name)).map(|(group, _)| group);
            names.extend(readers.filter(|group| is_wanted(group)).map(str::to_owned));
            let known: Groups = table(&self.ask(broker, GET_ALL_GROUP_CONFIG).await?)?;
            for (name, config) in known.subscription_group_table {
                // A first receive here would create the consumer group without its order. A pattern also matches RocketMQ's own
                // consumer groups, but none of those is FIFO.
                let is_needed = config.consume_message_orderly || link.groups.contains(&name);
                if is_needed && is_wanted(&name) && check::name::group(&name).is_ok() {
                    names.insert(name.clone());
                }
                settings.entry(name).or_default().push(config);
            }
        }
        let configs = |name: &str| settings.get(name).map_or(&[][..], Vec::as_slice);
        let groups = names.iter().map(|name| group(name, configs(name))).collect();
        names.retain(|name| is_guess(configs(name)));
        Ok((groups, names))
    }
}

/// Where brokers differ, the consumer group gets the settings that lose neither its order nor an attempt.
fn group(name: &str, configs: &[GroupConfig]) -> NewConsumerGroup {
    NewConsumerGroup {
        name: name.to_owned(),
        fifo: configs.iter().any(|config| config.consume_message_orderly),
        max_attempts: configs.iter().filter_map(attempts).max().unwrap_or(SOURCE_ATTEMPTS),
        // It misses nothing in a queue that it has not begun at the source.
        start: StartFrom::First,
        if_not_exists: true,
        settings: GroupSettings { retry: pauses(configs), ..GroupSettings::default() },
    }
}

/// Where brokers differ, the longest pauses apply: with them a message becomes a dead letter last.
fn pauses(configs: &[GroupConfig]) -> RetryPolicy {
    let policy = |config: &GroupConfig| {
        let named = Policy::deserialize(&config.group_retry_policy).ok();
        named.and_then(Policy::within_limits).unwrap_or_default()
    };
    let total_ms = |policy: &RetryPolicy| (1..=SOURCE_ATTEMPTS).map(|it| policy.pause_ms(it)).sum::<u64>();
    configs.iter().map(policy).max_by_key(total_ms).unwrap_or_default()
}

/// Whether no broker has valid settings, or brokers differ in the order or the attempts.
fn is_guess(configs: &[GroupConfig]) -> bool {
    let compared = |config: &GroupConfig| (config.consume_message_orderly, config.retry_max_times);
    configs.first().is_none_or(|first| {
        attempts(first).is_none() || configs.iter().any(|other| compared(other) != compared(first))
    })
}

/// A huge number means that a message should never become a dead letter, so it counts as the highest one.
fn attempts(config: &GroupConfig) -> Option<u16> {
    (config.retry_max_times > 0).then(|| u16::try_from(config.retry_max_times).unwrap_or(u16::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_on_which_the_brokers_agree_are_no_guess() {
        let of = |brokers: &[(bool, i64)]| {
            let config = |it: &(bool, i64)| GroupConfig {
                consume_message_orderly: it.0,
                retry_max_times: it.1,
                ..GroupConfig::default()
            };
            let configs: Vec<GroupConfig> = brokers.iter().map(config).collect();
            let group = group("billing", &configs);
            (group.fifo, group.max_attempts, is_guess(&configs))
        };
        assert_eq!(of(&[(true, 100), (true, 100)]), (true, 100, false));
        assert_eq!(of(&[]), (false, SOURCE_ATTEMPTS, true));
        assert_eq!(of(&[(true, -1)]), (true, SOURCE_ATTEMPTS, true));
        assert_eq!(of(&[(true, i64::from(i32::MAX))]), (true, u16::MAX, false));
        assert_eq!(of(&[(false, 100), (false, 16)]), (false, 100, true));
        assert_eq!(of(&[(true, 3), (false, 3)]), (true, 3, true));
    }

    #[test]
    fn the_pauses_of_each_policy_fit_this_cluster() {
        let of = |brokers: &[&str]| {
            let config = |policy: &&str| {
                crate::lenient::read(format!(r#"{{"groupRetryPolicy":{policy}}}"#).as_bytes()).unwrap()
            };
            let policy = pauses(&brokers.iter().map(config).collect::<Vec<_>>());
            assert_eq!(policy.check(), Ok(()));
            [1, 2, 3].map(|attempt| policy.pause_ms(attempt))
        };
        let levels = |next| format!(r#"{{"type":"CUSTOMIZED","customizedRetryPolicy":{{"next":[{next}]}}}}"#);
        let growing = |fields| format!(r#"{{"type":"EXPONENTIAL","exponentialRetryPolicy":{{{fields}}}}}"#);
        for usual in ["null", r#"{"type":"CUSTOMIZED"}"#, r#"{"type":"NEWER"}"#, &levels("-1")] {
            assert_eq!(of(&[usual]), of(&[]), "{usual}");
        }
        assert_eq!(of(&[&levels("7,9"), &levels("5")]), [7, 9, 9]);
        assert_eq!(of(&[&levels("7,99999999999")]), [7, 43_200_000, 43_200_000]);
        assert_eq!(of(&[&growing(r#""initial":10,"max":50,"multiplier":3"#)]), [10, 30, 50]);
        assert_eq!(of(&[&growing(r#""initial":1,"max":5000,"multiplier":1000"#)]), [1, 1_000, 5_000]);
    }
}
