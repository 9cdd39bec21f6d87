//! How the messages of a topic have been assigned to its queues so far. [`crate::catalog`] exports these types.

use serde::{Deserialize, Serialize};

use crate::catalog::{is_no_queue, is_zero};
use crate::limits::{DEDUP_WINDOW_MS, PROMOTION_SETTLES_MS};
use crate::names::RaftGroupId;

/// The earlier changes of a topic that a send must respect. Most are spreads: they assign its message groups to more queues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mapping {
    /// The last spread that ended, 0 for none. A message with a message group names the generation that chose its
    /// queue, and a broker group rejects a message of another one.
    pub generation: u32,
    /// Message groups use this many of the topic's first queues. 0: see [`crate::catalog::Topic::spread`].
    pub width: u32,
    /// The spread in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spreading: Option<Spreading>,
    /// Finished spreads, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<SpreadStep>,
    /// The last spread, if it was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_up: Option<GivenUp>,
    /// The broker groups of lite topics, if the successor of a retired one broke their ascending order: see
    /// [`crate::catalog::Topic::lite_groups`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lite: Vec<RaftGroupId>,
    /// The last times at which the topic got more queues, the oldest first. A repeated send must find its earlier queue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub growths: Vec<Growth>,
    /// Messages that entered their queues up to this log time have expired under an earlier time to live. Consumer groups may have
    /// skipped them, so their business keys do not count. 0: none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub expired_ms: u64,
    /// A business key chooses its broker group among this many of the topic's first queues: the number before the topic first got more
    /// while it had a dedup property. Only that broker group knows the key, so the choice must not change. A copy has the number of its
    /// original. 0: all queues.
    #[serde(default, skip_serializing_if = "is_no_queue")]
    pub keyed: u32,
    /// The log time at which a copy in several broker groups was promoted. 0: never. See [`Mapping::after_promotion`].
    #[serde(default, skip_serializing_if = "is_zero")]
    pub promoted_ms: u64,
}

/// The replica of a broker group that can answer a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AskedReplica {
    /// Only the leader: the others may still lack the message.
    Leader,
    /// Any replica, such as that of the asking node.
    Any,
}

/// A topic got more queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// Number of queues before it.
    pub from: u32,
    /// Its log time, in milliseconds since 1970.
    pub at_ms: u64,
}

/// A spread in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spreading {
    /// Its generation.
    pub generation: u32,
    /// Number of queues for message groups before it.
    pub from: u32,
    /// Number of queues for message groups after it.
    pub to: u32,
    /// Log time at which it started, in milliseconds since 1970.
    pub begun_ms: u64,
    /// It is cancelled if it has not finished by this time.
    pub until_ms: u64,
}

/// A finished spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpreadStep {
    /// Its generation.
    pub generation: u32,
    /// Number of queues for message groups before it.
    pub from: u32,
    /// Number of queues for message groups after it.
    pub to: u32,
    /// Log time at which it finished, in milliseconds since 1970.
    pub finished_ms: u64,
}

/// A cancelled spread. It changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUp {
    /// Its generation.
    pub generation: u32,
    /// Log time at which it was cancelled, in milliseconds since 1970.
    pub at_ms: u64,
    /// The reason, as text for people.
    pub why: String,
}

impl Mapping {
    /// Whether the mapping is that of a new topic.
    pub fn is_initial(&self) -> bool {
        *self == Mapping::default()
    }

    /// The replicas that a send must ask about a repeat, in all broker groups of a promoted copy. The copy does not know the earlier
    /// queues and spreads of its original, so a first send can be in any queue. `None` once the source's sends are forgotten.
    pub fn after_promotion(&self, now_ms: u64) -> Option<AskedReplica> {
        match now_ms.saturating_sub(self.promoted_ms) {
            _ if self.promoted_ms == 0 => None,
            ..=PROMOTION_SETTLES_MS => Some(AskedReplica::Leader),
            since_ms => (since_ms <= PROMOTION_SETTLES_MS + DEDUP_WINDOW_MS).then_some(AskedReplica::Any),
        }
    }

    /// The finished spread of this generation. `None` if it was cancelled or is in progress.
    pub fn step(&self, generation: u32) -> Option<&SpreadStep> {
        self.steps.iter().find(|step| step.generation == generation)
    }
}
