//! Numeric ids. The log and the tables use them instead of names.
//!
//! Only the `meta` group stores names. An id is allocated once and never reused (rule R10), so a topic that is deleted
//! and created again is another topic.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The id of a cluster: a random number, written as 32 hexadecimal digits. A name is not enough to recognize a cluster,
/// because one that was restored from a backup can have the name of the original.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ClusterId(pub u128);

impl ClusterId {
    /// Parses the printed form.
    pub fn parse(text: &str) -> Option<ClusterId> {
        let id = ClusterId(u128::from_str_radix(text, 16).ok()?);
        Some(id).filter(|id| id.to_string() == text)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl From<ClusterId> for String {
    fn from(id: ClusterId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for ClusterId {
    type Error = String;

    fn try_from(text: String) -> Result<ClusterId, String> {
        ClusterId::parse(&text)
            .ok_or_else(|| format!("a cluster's id has 32 hexadecimal digits, not {text:?}"))
    }
}

/// A node of the cluster. Allocated once, never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

/// A Raft group: 0 is `meta`; the broker groups start at 1 (`g1`, `g2`, ...).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RaftGroupId(pub u32);

impl RaftGroupId {
    /// The Raft group that stores the catalog.
    pub const META: RaftGroupId = RaftGroupId(0);

    /// Parses a group's name: `meta`, `g1`, `g2`, ...
    pub fn parse(name: &str) -> Option<RaftGroupId> {
        if name == "meta" {
            return Some(RaftGroupId::META);
        }
        let number: u32 = name.strip_prefix('g')?.parse().ok()?;
        // Only the printed form is valid: no leading zero.
        Some(RaftGroupId(number)).filter(|group| number > 0 && group.to_string() == name)
    }
}

impl fmt::Display for RaftGroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("meta"),
            number => write!(f, "g{number}"),
        }
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A topic. Allocated by `meta`, never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicId(pub u32);

/// A consumer group. Allocated by `meta`, never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ConsumerGroupId(pub u32);

/// The leases of one client in one topic, for one consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientLeases {
    /// Hash of the client id.
    pub client: u64,
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The topic.
    pub topic: TopicId,
}

/// One queue of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueKey {
    /// The topic.
    pub topic: TopicId,
    /// The queue's number within the topic, from 0.
    pub number: u32,
}

/// The offset of a message in its queue: from 0, without gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueOffset(pub u64);
