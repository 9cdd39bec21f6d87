//! `[retention]` and `[disk]`: how long messages are kept, and the reactions to a disk that fills up.

use std::time::Duration;

use raft::node::{DiskMarks, Retention, WhenFull};
use serde::{Deserialize, Serialize};
use wire::values::{ByteCount, Millis};

/// Shortest interval between checks.
const CHECK_INTERVAL_MS_MIN: u64 = 50;

/// `[retention]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RetentionSection {
    /// How long messages are kept, for topics without a retention of their own.
    pub max_age_ms: Millis,
    /// Approximate maximum size of a broker group's log on each node. 0: unlimited.
    pub log_bytes: ByteCount,
    /// Time of day (UTC) such as `04:00`: files are deleted only in the hour from this time. Empty: at any time. On a disk that
    /// reached `disk.clean_percent`, files are always deleted at once.
    pub clean_at: String,
    /// How often the leader of a broker group checks for messages to delete.
    pub check_interval_ms: Millis,
}

/// `[disk]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskSection {
    /// Whether the node reacts to a disk that fills up. If false, it writes until the disk is full, and then stops.
    pub bounds: bool,
    /// Used disk space, in percent, from which the node logs warnings.
    pub warn_percent: u8,
    /// Used disk space, in percent, from which expired messages are deleted at once, then acknowledged ones.
    pub clean_percent: u8,
    /// If that is not enough: `refuse` keeps unread messages, `delete` deletes the oldest ones. Empty: `refuse`. In an
    /// upgraded cluster it can mean `delete`, and `ledgermq doctor` then says so.
    pub when_full: String,
    /// Used disk space, in percent, on any node, from which the cluster rejects new messages. Consumers continue.
    pub refuse_percent: u8,
    /// A disk with at least this much free space is never full, but still warns at `warn_percent`. 0: only the percentages count.
    pub spare_bytes: ByteCount,
    /// Disk space for the data directory, if the node must not use the whole disk. 0: the whole disk.
    pub quota_bytes: ByteCount,
    /// How often a node checks its disk.
    pub check_interval_ms: Millis,
}

impl Default for RetentionSection {
    fn default() -> Self {
        let retention = Retention::default();
        RetentionSection {
            max_age_ms: millis(retention.keep),
            log_bytes: ByteCount(retention.log_bytes),
            clean_at: String::new(),
            check_interval_ms: millis(retention.look_every),
        }
    }
}

impl Default for DiskSection {
    fn default() -> Self {
        let marks = DiskMarks::default();
        DiskSection {
            bounds: marks.bounds,
            warn_percent: marks.warn_percent,
            clean_percent: marks.clean_percent,
            when_full: String::new(),
            refuse_percent: marks.refuse_percent,
            spare_bytes: ByteCount(marks.spare_bytes),
            quota_bytes: ByteCount(marks.quota_bytes),
            check_interval_ms: millis(marks.look_every),
        }
    }
}

fn millis(duration: Duration) -> Millis {
    Millis(duration.as_millis() as u64)
}

/// The minute of the day of a time such as `04:00`.
fn minute_of_day(text: &str) -> Option<u32> {
    let (hour, minute) = text.split_once(':')?;
    let number = |digits: &str, below: u32| {
        let plain = digits.len() == 2 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u32>().ok().filter(|number| plain && *number < below)
    };
    Some(number(hour, 24)? * 60 + number(minute, 60)?)
}

impl RetentionSection {
    /// The settings for the node.
    pub fn tuning(&self) -> Retention {
        Retention {
            keep: self.max_age_ms.duration(),
            log_bytes: self.log_bytes.0,
            clean_at_minute: minute_of_day(&self.clean_at),
            look_every: self.check_interval_ms.duration(),
        }
    }

    pub(super) fn check(&self, segment_bytes: ByteCount, wrong: &mut Vec<String>) {
        if self.max_age_ms.0 == 0 {
            wrong.push("retention.max_age_ms is 0: every message would be deleted at once".to_owned());
        }
        if self.log_bytes.0 != 0 && self.log_bytes.0 < 2 * segment_bytes.0 {
            wrong.push(format!(
                "retention.log_bytes is {}: it must be at least two segments (log.segment_bytes is {segment_bytes}), \
                 or 0 for unlimited",
                self.log_bytes
            ));
        }
        if !self.clean_at.is_empty() && minute_of_day(&self.clean_at).is_none() {
            wrong.push(format!("retention.clean_at is `{}`: write a time such as `04:00`", self.clean_at));
        }
        check_interval("retention.check_interval_ms", self.check_interval_ms, wrong);
    }
}

impl DiskSection {
    /// The settings for the node.
    pub fn tuning(&self) -> DiskMarks {
        DiskMarks {
            bounds: self.bounds,
            warn_percent: self.warn_percent,
            clean_percent: self.clean_percent,
            when_full: WhenFull::named(&self.when_full),
            refuse_percent: self.refuse_percent,
            spare_bytes: self.spare_bytes.0,
            quota_bytes: self.quota_bytes.0,
            look_every: self.check_interval_ms.duration(),
        }
    }

    pub(super) fn check(&self, wrong: &mut Vec<String>) {
        let DiskSection { warn_percent, clean_percent, refuse_percent, .. } = *self;
        let ascends = 0 < warn_percent && warn_percent < clean_percent && clean_percent < refuse_percent;
        if !ascends || refuse_percent > 99 {
            wrong.push(format!(
                "disk.warn_percent, disk.clean_percent and disk.refuse_percent are {warn_percent}, \
                 {clean_percent} and {refuse_percent}: they must ascend, between 1 and 99"
            ));
        }
        if !self.when_full.is_empty() && WhenFull::named(&self.when_full).is_none() {
            wrong.push(format!("disk.when_full is `{}`: write `refuse` or `delete`", self.when_full));
        }
        check_interval("disk.check_interval_ms", self.check_interval_ms, wrong);
    }
}

fn check_interval(key: &str, every: Millis, wrong: &mut Vec<String>) {
    if every.0 < CHECK_INTERVAL_MS_MIN {
        wrong.push(format!("{key} is {every}: it must be at least {}", Millis(CHECK_INTERVAL_MS_MIN)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    #[test]
    fn a_disk_without_spare_bytes_has_bounds_still() {
        let marks = |text: &str| Options::parse(text, "node.toml", []).unwrap().disk.tuning();
        let without = marks("[disk]\nspare_bytes = 0\n");
        assert_eq!((without.bounds, without.spare_bytes), (true, 0));
        assert!(!marks("[disk]\nbounds = false\n").bounds);
    }

    #[test]
    fn a_time_of_the_day_is_read() {
        assert_eq!(minute_of_day("04:00"), Some(240));
        assert_eq!(minute_of_day("23:59"), Some(1439));
        for wrong in ["", "4:00", "24:00", "04:60", "04", "+4:00", "04:00:00"] {
            assert_eq!(minute_of_day(wrong), None, "{wrong:?}");
        }
    }
}
