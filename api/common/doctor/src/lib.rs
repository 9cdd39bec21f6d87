//! Finds problems of a cluster, and says what to do about them.

pub mod certificate;
pub mod cluster;
pub mod cluster_view;
pub mod consumers;
pub mod failover;
pub mod kept;
pub mod log_time;
pub mod mirrors;
mod raft_groups;
pub mod rebalance;
mod repeats;
mod settings;
pub mod stuck;
pub mod tier;
mod when_full;
pub mod zones;

use serde::Serialize;
use wire::localized::LocalizedText;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// No problem.
    Ok,
    /// It works, but will soon fail, or does not survive the next failure.
    Warn,
    /// The check got no answer, or an old one.
    Unknown,
    /// It does not work, or data may get lost.
    Bad,
}

impl Level {
    /// The name that is printed.
    pub fn name(self) -> &'static str {
        match self {
            Level::Ok => "ok",
            Level::Warn => "warn",
            Level::Unknown => "unknown",
            Level::Bad => "bad",
        }
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The severity.
    pub level: Level,
    /// The check: `nodes`, `disk`, `clocks`, ...
    pub check: &'static str,
    /// The node, Raft group, consumer group or topic; `cluster` for the whole cluster.
    #[serde(rename = "where")]
    pub place: String,
    /// The result, for people.
    pub found: LocalizedText,
    /// The advice; empty if there is no problem.
    #[serde(rename = "do")]
    pub advice: LocalizedText,
}

impl Finding {
    /// A result without a problem.
    pub fn ok(check: &'static str, place: impl Into<String>, found: impl Into<LocalizedText>) -> Finding {
        let advice = LocalizedText::default();
        Finding { level: Level::Ok, check, place: place.into(), found: found.into(), advice }
    }

    /// A check for which broker groups have not reported. `None` if there are none.
    pub(crate) fn of_silent(check: &'static str, groups: &[String]) -> Option<Finding> {
        let what =
            LocalizedText::new("groups_silent", "no report from {groups}").with("groups", groups.join(", "));
        (!groups.is_empty())
            .then(|| Finding::new(Level::Unknown, check, "cluster", what, next("ledgermq cluster status")))
    }

    /// A problem, and what to do about it.
    pub fn new(
        level: Level,
        check: &'static str,
        place: impl Into<String>,
        found: impl Into<LocalizedText>,
        advice: impl Into<LocalizedText>,
    ) -> Finding {
        Finding { level, check, place: place.into(), found: found.into(), advice: advice.into() }
    }
}

/// The advice to run a command.
fn next(command: &str) -> LocalizedText {
    LocalizedText::new("next_command", "next: `{command}`").with("command", command)
}
