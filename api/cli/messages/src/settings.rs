//! Settings of topics and consumer groups: reads them from the command line, and prints them in the same form.

use std::str::FromStr;

use clap::{Args, ValueEnum};
use proto::admin;
use serde_json::{Map, Value, json};
use wire::values::{ByteCount, Millis, parse_bytes, parse_duration};

/// The value that removes a setting.
const NONE: &str = "none";

/// Settings of a topic.
#[derive(Clone, Debug, Default, Args)]
pub struct TopicSettingsArgs {
    /// When a message may be deleted [default: time]
    #[arg(long, value_enum, value_name = "UNTIL")]
    keep: Option<Keep>,
    /// With --keep unacknowledged: refuse sends while the slowest consumer group has this many unacknowledged
    /// messages, or `none`
    #[arg(long, value_name = "N", value_parser = number::<u64>)]
    max_backlog: Option<u64>,
    /// Put all queues into this broker group (g1), or `none`. `send --acknowledge` always works between topics of the
    /// same one. Existing queues do not move
    #[arg(long, value_name = "BROKER_GROUP", value_parser = broker_group)]
    broker_group: Option<u32>,
    /// Keep messages at least this long (72h), or `none` for the node's default. With --keep unacknowledged: keep
    /// acknowledged messages until this age, by default 1m
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    retention: Option<u64>,
    /// Limit of the topic's size (10GiB), or `none`. Each queue gets an equal share, and deletes its oldest messages above it.
    /// No effect with --type lite
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    retention_bytes: Option<u64>,
    /// Do not deliver messages older than this (1h), or `none`
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    ttl: Option<u64>,
    /// Maximum messages accepted per second, or `none`
    #[arg(long, value_name = "N", value_parser = number::<u32>)]
    max_messages_per_second: Option<u32>,
    /// Maximum bytes of message bodies accepted per second (10MiB), or `none`
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    max_bytes_per_second: Option<u64>,
    /// Detect repeated messages within this time, 10s to 10m, or `none` for the default, 10m
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    dedup_window: Option<u64>,
    /// Also detect repeated messages by this property (`KEYS`: the first key), or `none`
    #[arg(long, value_name = "NAME", value_parser = text)]
    dedup_property: Option<String>,
    /// Delete a lite topic after this long without a new message (30m), even if it has unread messages, but keep
    /// leased ones; or `none`: delete it when it is empty
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    lite_idle: Option<u64>,
    /// Keep the newest message of each key for ever, and delete the older ones. A message without a body deletes its
    /// key. Only for new topics
    #[arg(long)]
    compact: bool,
    /// In a compacted topic, keep every message at least this long (1h), or `none`
    #[arg(long, value_name = "DURATION", value_parser = duration_or_zero_ms)]
    compact_after: Option<u64>,
    /// In a compacted topic, how long consumers can still see that a key was deleted (48h), or `none` for the default,
    /// 24h
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    deletes_kept: Option<u64>,
    /// Tiered storage: move older messages to the object store that the nodes are configured with (tier.place). Consumers read them as
    /// before. A topic stays tiered
    #[arg(long)]
    tier: bool,
    /// Refuse sends to the topic. Consumers still get its messages, also delayed ones and those of open transactions.
    /// `--read-only=false` accepts sends again
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    read_only: Option<bool>,
}

/// When a topic may delete a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Keep {
    /// only when every consumer group of the topic has acknowledged it
    Unacknowledged,
    /// after --retention, even if it is unread; removes --max-backlog
    Time,
}

impl TopicSettingsArgs {
    /// One of the given options that a node from before work queues would ignore.
    pub(super) fn work_queue_option(&self) -> Option<&'static str> {
        let keep = self.keep.map(|_| "--keep");
        keep.or(self.max_backlog.map(|_| "--max-backlog")).or(self.broker_group.map(|_| "--broker-group"))
    }

    /// The settings as in the admin API.
    pub fn wire(self) -> admin::TopicSettings {
        admin::TopicSettings {
            retention_ms: self.retention,
            retention_bytes: self.retention_bytes,
            ttl_ms: self.ttl,
            max_messages_per_s: self.max_messages_per_second,
            max_bytes_per_s: self.max_bytes_per_second,
            dedup_window_ms: self.dedup_window,
            dedup_property: self.dedup_property,
            lite_idle_ms: self.lite_idle,
            compact: self.compact.then_some(true),
            compact_after_ms: self.compact_after,
            deletes_kept_ms: self.deletes_kept,
            tier: self.tier.then_some(true),
            read_only: self.read_only,
            keep_unacknowledged: self.keep.map(|keep| keep == Keep::Unacknowledged),
            // Only a topic that keeps unacknowledged messages can have a maximum backlog.
            max_backlog: self.max_backlog.or((self.keep == Some(Keep::Time)).then_some(0)),
            broker_group: self.broker_group,
        }
    }
}

pub(super) fn duration_ms(text: &str) -> Result<u64, String> {
    if text == NONE {
        return Ok(0);
    }
    let duration = parse_duration(text).map_err(|error| format!("{error}, or `none`"))?;
    match u64::try_from(duration.as_millis()) {
        Ok(0) | Err(_) => Err(format!("`{text}` is not a valid time: write `none` to remove the setting")),
        Ok(ms) => Ok(ms),
    }
}

/// As [`duration_ms`], where 0 is the same as `none`.
pub(super) fn duration_or_zero_ms(text: &str) -> Result<u64, String> {
    match parse_duration(text) {
        Ok(duration) if duration.is_zero() => Ok(0),
        _ => duration_ms(text),
    }
}

fn bytes(text: &str) -> Result<u64, String> {
    if text == NONE {
        return Ok(0);
    }
    match parse_bytes(text).map_err(|error| format!("{error}, or `none`"))? {
        0 => Err("a size must be at least 1 byte: write `none` to remove the setting".to_owned()),
        bytes => Ok(bytes),
    }
}

/// Parses a number from 1 on, or `none` as 0.
pub(super) fn number<T: FromStr + Default + PartialEq>(text: &str) -> Result<T, String> {
    if text == NONE {
        return Ok(T::default());
    }
    let number = text.parse::<T>().ok().filter(|number| *number != T::default());
    number.ok_or_else(|| format!("`{text}` is neither a number from 1 on nor `none`"))
}

pub(super) fn broker_group(text: &str) -> Result<u32, String> {
    if text == NONE {
        return Ok(0);
    }
    let number = text.strip_prefix('g').and_then(|digits| digits.parse().ok()).filter(|number| *number > 0);
    number.ok_or_else(|| {
        format!(
            "`{text}` is not a broker group: write g1, g2, ... (see `ledgermq cluster status`), or `none`"
        )
    })
}

fn text(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("the name is empty: write `none` to remove the setting".to_owned()),
        NONE => Ok(String::new()),
        name => Ok(name.to_owned()),
    }
}

/// The settings that have a value, formatted as on the command line.
pub fn topic_settings(settings: &admin::TopicSettings) -> Map<String, Value> {
    let millis = |ms: u64| Value::from(Millis(ms).to_string());
    let size = |bytes: u64| Value::from(ByteCount(bytes).to_string());
    let all = [
        ("retention", settings.retention_ms.map(millis)),
        ("retention_bytes", settings.retention_bytes.map(size)),
        ("ttl", settings.ttl_ms.map(millis)),
        ("max_messages_per_second", settings.max_messages_per_s.map(Value::from)),
        ("max_bytes_per_second", settings.max_bytes_per_s.map(size)),
        ("dedup_window", settings.dedup_window_ms.map(millis)),
        ("dedup_property", settings.dedup_property.clone().map(Value::from)),
        ("lite_idle", settings.lite_idle_ms.map(millis)),
        ("compact", settings.compact.map(Value::from)),
        ("compact_after", settings.compact_after_ms.map(millis)),
        ("deletes_kept", settings.deletes_kept_ms.map(millis)),
        ("tier", settings.tier.map(Value::from)),
        ("read_only", settings.read_only.map(Value::from)),
        ("keep", settings.keep_unacknowledged.filter(|keeps| *keeps).map(|_| Value::from("unacknowledged"))),
        ("max_backlog", settings.max_backlog.map(Value::from)),
        ("broker_group", settings.broker_group.map(|number| Value::from(format!("g{number}")))),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// A value for each setting. It has no `..Default::default()`, so the test of `definitions export` covers a new setting.
#[cfg(test)]
pub(crate) fn every_topic_setting() -> admin::TopicSettings {
    admin::TopicSettings {
        retention_ms: Some(90_061_001),
        retention_bytes: Some(10 << 30),
        ttl_ms: Some(3_600_000),
        max_messages_per_s: Some(u32::MAX),
        max_bytes_per_s: Some(1_000_001),
        dedup_window_ms: Some(30_000),
        dedup_property: Some("a \"b\"\n\\ 订单".to_owned()),
        lite_idle_ms: Some(1_000),
        compact: Some(true),
        compact_after_ms: Some(2_000),
        deletes_kept_ms: Some(3_000),
        tier: Some(true),
        read_only: Some(true),
        keep_unacknowledged: Some(true),
        max_backlog: Some(u64::MAX),
        broker_group: Some(2),
    }
}

/// Formats the settings for the end of a sentence: `, name value` for each.
pub fn listed(settings: &Map<String, Value>) -> String {
    let part = |(name, value): (&String, &Value)| {
        let name = name.replace('_', " ");
        match value {
            Value::Bool(true) if name == "compact" => ", compacted".to_owned(),
            Value::Bool(true) if name == "tier" => ", tiered".to_owned(),
            Value::Bool(true) if name == "read only" => ", read-only".to_owned(),
            Value::String(text) => format!(", {name} {text}"),
            other => format!(", {name} {other}"),
        }
    };
    settings.iter().map(part).collect()
}

/// Redelivery delays: `levels`, `exponential:1s,1m,x2`, or `1s,5s,10s`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The 18 standard delays, from 1 s to 2 h.
    Levels,
    /// A custom list of delays in milliseconds.
    Pauses(Vec<u64>),
    /// First and longest delay in milliseconds, and the factor in hundredths.
    Exponential(u64, u64, u32),
}

impl FromStr for Retry {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "levels" {
            return Ok(Retry::Levels);
        }
        let pause = |text: &str| -> Result<u64, String> {
            let duration = parse_duration(text).map_err(|error| error.to_string())?;
            u64::try_from(duration.as_millis()).map_err(|_| format!("`{text}` is too long"))
        };
        let Some(exponential) = text.strip_prefix("exponential:") else {
            return Ok(Retry::Pauses(text.split(',').map(pause).collect::<Result<_, _>>()?));
        };
        let wrong = || format!("`{text}` is not a valid back-off: write `exponential:1s,1m,x2`");
        let parts: Vec<&str> = exponential.split(',').map(str::trim).collect();
        let [initial, max, factor] = parts.as_slice() else { return Err(wrong()) };
        let factor = factor.strip_prefix('x').and_then(hundredths).ok_or_else(wrong)?;
        Ok(Retry::Exponential(pause(initial)?, pause(max)?, factor))
    }
}

/// Parses a number with at most two decimals, such as `1.25`, and returns it in hundredths.
fn hundredths(text: &str) -> Option<u32> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if fraction.len() > 2 || !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let fraction: u32 = format!("{fraction:0<2}").parse().ok()?;
    whole.parse::<u32>().ok()?.checked_mul(100)?.checked_add(fraction)
}

impl Retry {
    /// The policy as in the admin API.
    pub fn wire(self) -> admin::RetryPolicy {
        let levels = |levels_ms| admin::RetryPolicy { levels_ms, exponential: None };
        match self {
            Retry::Levels => levels(machine::settings::RETRY_LEVELS_MS.to_vec()),
            Retry::Pauses(pauses) => levels(pauses),
            Retry::Exponential(initial_ms, max_ms, multiplier_percent) => admin::RetryPolicy {
                levels_ms: Vec::new(),
                exponential: Some(admin::ExponentialRetry { initial_ms, max_ms, multiplier_percent }),
            },
        }
    }
}

/// The policy, formatted as on the command line.
pub fn retry(policy: Option<&admin::RetryPolicy>) -> String {
    let Some(policy) = policy else { return "levels".to_owned() };
    if let Some(exponential) = &policy.exponential {
        let (whole, hundredths) =
            (exponential.multiplier_percent / 100, exponential.multiplier_percent % 100);
        let factor = match hundredths {
            0 => whole.to_string(),
            hundredths => format!("{whole}.{hundredths:02}").trim_end_matches('0').to_owned(),
        };
        return format!(
            "exponential:{},{},x{factor}",
            Millis(exponential.initial_ms),
            Millis(exponential.max_ms)
        );
    }
    if policy.levels_ms == machine::settings::RETRY_LEVELS_MS {
        return "levels".to_owned();
    }
    policy.levels_ms.iter().map(|ms| Millis(*ms).to_string()).collect::<Vec<_>>().join(",")
}

/// The settings of a consumer group that can be changed, except its maximum attempts.
pub fn group_settings(group: &admin::Group) -> Map<String, Value> {
    let mut settings = Map::new();
    settings.insert("retry".to_owned(), json!(retry(group.retry.as_ref())));
    settings.insert("paused".to_owned(), json!(group.paused));
    let bound = (group.in_flight_max > 0).then_some(group.in_flight_max);
    settings.insert("in_flight_max".to_owned(), json!(bound));
    settings.insert("max_per_second".to_owned(), json!((group.max_per_s > 0).then_some(group.max_per_s)));
    settings.insert("max_rate".to_owned(), json!(crate::rate::of(group).map(crate::rate::print)));
    settings.insert("isolate_retries".to_owned(), json!(group.isolate_retries));
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_printed_as_they_are_written() {
        for text in ["levels", "1s,5s,10s", "250ms", "exponential:1s,1m,x1.5", "exponential:10ms,1h,x1.25"] {
            let read: Retry = text.parse().unwrap();
            assert_eq!(retry(Some(&read.wire())), text);
        }
        for wrong in
            ["", "5", "level", "exponential:1s,1m", "exponential:1s,1m,2", "exponential:1s,1m,x2.123"]
        {
            assert!(wrong.parse::<Retry>().is_err(), "{wrong:?} was accepted as a back-off");
        }
    }

    #[test]
    fn none_takes_a_setting_away_and_nothing_else_does() {
        assert_eq!((duration_ms("72h"), duration_ms("none")), (Ok(259_200_000), Ok(0)));
        assert_eq!((bytes("1KiB"), bytes("none")), (Ok(1024), Ok(0)));
        assert_eq!((number::<u32>("7"), number::<u32>("none")), (Ok(7), Ok(0)));
        assert_eq!((text("order"), text("none")), (Ok("order".to_owned()), Ok(String::new())));
        assert_eq!((broker_group("g12"), broker_group("none")), (Ok(12), Ok(0)));
        assert!(["g0", "1", "meta", "g"].iter().all(|wrong| broker_group(wrong).is_err()));
        let refused = [duration_ms("0").is_err(), bytes("0").is_err(), number::<u32>("0").is_err()];
        assert_eq!(refused, [true; 3]);
    }

    #[test]
    fn only_what_is_set_is_listed() {
        let set = admin::TopicSettings {
            ttl_ms: Some(3_600_000),
            max_messages_per_s: Some(9),
            ..Default::default()
        };
        assert_eq!(listed(&topic_settings(&set)), ", max messages per second 9, ttl 1h");
        assert_eq!(listed(&topic_settings(&admin::TopicSettings::default())), "");
        let tiered = admin::TopicSettings {
            retention_ms: Some(365 * 86_400_000),
            tier: Some(true),
            ..Default::default()
        };
        assert_eq!(listed(&topic_settings(&tiered)), ", retention 365d, tiered");
    }
}
