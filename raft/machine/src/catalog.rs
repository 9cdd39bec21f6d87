//! The catalog: the data of the `meta` group. Every node has an immutable copy in memory.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::access::Users;
use crate::by_name::ByName;
use crate::features::FeatureLevel;
use crate::handover::FormerStarts;
pub use crate::mapping::{AskedReplica, GivenUp, Growth, Mapping, SpreadStep, Spreading};
use crate::mirrors::Mirrors;
use crate::names::{ClusterId, ConsumerGroupId, NodeId, QueueKey, RaftGroupId, TopicId};
use crate::request::Rejection;
use crate::settings::{GroupSettings, TopicSettings};

/// A consumer group's topic of dead letters has this prefix and the name of the group.
pub const DEAD_LETTERS_PREFIX: &str = "%DLQ%";
/// The same for its topic of retries, which clients of RocketMQ 4 use.
pub const RETRIES_PREFIX: &str = "%RETRY%";

/// Which messages a topic accepts. Rows have the names; the numbers are those of the admin API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TopicType {
    /// Messages without order.
    Normal = 1,
    /// Messages with a message group, delivered in order within it.
    Fifo = 2,
    /// Delayed messages.
    Delay = 3,
    /// Half messages that a transaction commits.
    Transaction = 4,
    /// Messages with a priority.
    Priority = 5,
    /// Messages of lite topics.
    Lite = 6,
    /// Normal, fifo, delay and transaction messages.
    Mixed = 7,
}

/// A topic in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    /// Its id.
    pub id: TopicId,
    /// Its name.
    pub name: String,
    /// Which messages it accepts.
    pub kind: TopicType,
    /// The broker group of each queue; the length is the number of queues.
    pub queues: Vec<RaftGroupId>,
    /// Log time of its creation, in milliseconds since 1970.
    pub created_ms: u64,
    /// Number of changes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub revision: u64,
    /// Other settings.
    #[serde(default, skip_serializing_if = "TopicSettings::is_empty")]
    pub settings: TopicSettings,
    /// Lite topics use this many of the first queues, and so do message groups while [`Mapping::width`] is 0. It is the
    /// number of queues before the topic first got more: a message group that changes its queue would lose its order.
    /// 0: all queues.
    #[serde(default, skip_serializing_if = "is_no_queue")]
    pub spread: u32,
    /// How message groups were spread over more queues.
    #[serde(default, skip_serializing_if = "Mapping::is_initial")]
    pub mapping: Mapping,
}

pub(crate) fn is_no_queue(count: &u32) -> bool {
    *count == 0
}

pub(crate) fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Topic {
    /// The queues that `group` stores, ascending.
    pub fn queues_of(&self, group: RaftGroupId) -> impl Iterator<Item = QueueKey> + '_ {
        self.queues
            .iter()
            .enumerate()
            .filter(move |(_, holder)| **holder == group)
            .map(|(number, _)| QueueKey { topic: self.id, number: number as u32 })
    }

    /// The broker groups that store queues of this topic, ascending, each once.
    pub fn groups(&self) -> Vec<RaftGroupId> {
        distinct(&self.queues)
    }

    /// The broker group of each queue that message groups use.
    pub fn ordered(&self) -> &[RaftGroupId] {
        self.first(if self.mapping.width == 0 { self.spread } else { self.mapping.width })
    }

    fn first(&self, count: u32) -> &[RaftGroupId] {
        match count as usize {
            0 => &self.queues,
            count => &self.queues[..count.min(self.queues.len())],
        }
    }

    /// The queue number of a message group, by the hash of its name.
    pub fn queue_of(&self, order_hash: u64) -> u32 {
        (order_hash % self.ordered().len() as u64) as u32
    }

    /// The queue number of a business key while the topic has its first `queues` queues. It is among those whose numbers are equal
    /// modulo [`Mapping::keyed`], so it is the same in a copy with other broker groups.
    pub fn queue_of_key(&self, key: u128, queues: u32) -> u32 {
        let (hash, queues) = ((key >> 64) as u64, &self.queues[..queues as usize]);
        let keyed = self.first(self.mapping.keyed).len().min(queues.len());
        let home = (hash % keyed as u64) as usize;
        // A topic of dead letters gets queues in every broker group, and has no copy.
        let is_apart =
            |number: &usize| queues[*number] != queues[home] && self.name.starts_with(DEAD_LETTERS_PREFIX);
        let mut beside = (home..queues.len()).step_by(keyed).filter(|number| !is_apart(number));
        let turn = hash / keyed as u64 % beside.clone().count() as u64;
        beside.nth(turn as usize).unwrap_or(home) as u32
    }

    /// A broker group's share of the maximum backlog, by its number of queues; 0 if the topic has no maximum.
    pub fn backlog_max_in(&self, group: RaftGroupId) -> u64 {
        let Some(max) = self.settings.max_backlog else { return 0 };
        max.saturating_mul(self.queues_of(group).count() as u64).div_ceil(self.queues.len() as u64)
    }

    /// Whether operators can move consumer groups in it. The catalog does not have the queues of lite topics.
    ///
    /// # Errors
    /// For a topic of the type lite.
    pub fn check_reset(&self) -> Result<(), Rejection> {
        match self.kind {
            TopicType::Lite => Err(Rejection::Invalid(errors::lite_reset(&self.name))),
            _ => Ok(()),
        }
    }

    /// The broker groups that lite topics use. The hash of a name chooses one, so their number and order never change: they
    /// are ascending, but a successor has the place of the group that was given up.
    pub fn lite_groups(&self) -> Vec<RaftGroupId> {
        match self.mapping.lite.is_empty() {
            true => distinct(self.first(self.spread)),
            false => self.mapping.lite.clone(),
        }
    }
}

/// The groups in ascending order, each once.
pub fn distinct(groups: &[RaftGroupId]) -> Vec<RaftGroupId> {
    let mut groups = groups.to_vec();
    groups.sort_unstable();
    groups.dedup();
    groups
}

/// Where a consumer group starts in a queue without a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StartFrom {
    /// At the first message that retention has not deleted.
    First,
    /// After the last message.
    Last,
    /// At the first message stored at or after this time, in milliseconds since 1970.
    Time(u64),
}

impl StartFrom {
    /// The store time of the oldest message that it can include, in milliseconds since 1970.
    pub fn time_ms(self) -> u64 {
        match self {
            StartFrom::First => 0,
            StartFrom::Last => u64::MAX,
            StartFrom::Time(time_ms) => time_ms,
        }
    }

    /// Whether it names a time after `now_ms`.
    pub fn is_after(self, now_ms: u64) -> bool {
        matches!(self, StartFrom::Time(time_ms) if time_ms > now_ms)
    }

    /// This start, or the time `limit_ms` if that is earlier.
    fn not_after(self, limit_ms: Option<u64>) -> StartFrom {
        match limit_ms.filter(|limit_ms| *limit_ms < self.time_ms()) {
            None => self,
            Some(0) => StartFrom::First,
            Some(limit_ms) => StartFrom::Time(limit_ms),
        }
    }
}

/// A consumer group in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerGroup {
    /// Its id.
    pub id: ConsumerGroupId,
    /// Its name.
    pub name: String,
    /// Whether messages of one message group are delivered in order, one batch at a time.
    pub fifo: bool,
    /// Maximum attempts before a message becomes a dead letter.
    pub max_attempts: u16,
    /// Where it starts in a queue without a cursor.
    pub start: StartFrom,
    /// The topic of its dead letters: one queue in each broker group.
    pub dead_letters: TopicId,
    /// Log time of its creation, in milliseconds since 1970.
    pub created_ms: u64,
    /// Number of changes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub revision: u64,
    /// Other settings.
    #[serde(default, skip_serializing_if = "GroupSettings::is_empty")]
    pub settings: GroupSettings,
    /// Whether it is known to have read, even if it has no cursor: see [`crate::MetaAction::NoteRead`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_read: bool,
    /// The topics with `keep` that it has read with a later start, and whether each keeps the messages before that start: see
    /// [`crate::rules::keeping::skipped`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub skips: BTreeMap<TopicId, bool>,
    /// Whether its retries and dead letters are kept, even if it subscribes to no topic with `keep`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_failures: bool,
    /// Whether a mirror has created it: see [`crate::MirrorAction::CopyGroup`]. The mark outlasts that mirror.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_copied: bool,
    /// Its starts in the topics to which a mirror's change of `start` does not apply.
    #[serde(default, skip_serializing_if = "FormerStarts::is_empty")]
    pub former_starts: FormerStarts,
    /// Its subscriptions to topics with `keep`, which must outlast their cursors, and those of pulls without a cursor. Each has its
    /// earliest start, in milliseconds since 1970. `None` marks a deleted one: see [`crate::rules::keeping::SubscriptionNote`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub subscribed: BTreeMap<TopicId, Option<u64>>,
}

impl ConsumerGroup {
    /// Whether it is known not to wait for its first consumer, even if it has no cursor.
    pub fn is_in_use(&self) -> bool {
        self.has_read || self.name == crate::rules::names::TOOLS_GROUP
    }

    /// The names of the topics that belong to it. That of the retries need not exist.
    pub fn own_topics(&self) -> [String; 2] {
        [DEAD_LETTERS_PREFIX, RETRIES_PREFIX].map(|prefix| format!("{prefix}{}", self.name))
    }

    /// The topic of its retries of RocketMQ 4, if that exists.
    pub fn retries_in<'c>(&self, catalog: &'c Catalog) -> Option<&'c Topic> {
        catalog.topics.get(&format!("{RETRIES_PREFIX}{}", self.name))
    }

    /// Its `start` as a fixed place. [`StartFrom::Last`] means the last message at the group's creation: the group also gets the
    /// messages sent between its creation and its first receive.
    pub(crate) fn fixed_start(&self) -> StartFrom {
        match self.start {
            StartFrom::Last => StartFrom::Time(self.created_ms),
            start => start,
        }
    }

    /// Where a new subscription to a topic starts. This ignores copies: see [`Catalog::first_start_of`].
    pub(crate) fn first_start(&self, topic: TopicId) -> StartFrom {
        self.fixed_start().not_after(self.former_starts.of(topic))
    }

    /// Its `start`, or the former one if that still applies to this topic. Reads use [`Catalog::start_of`].
    pub fn start_in(&self, topic: TopicId) -> StartFrom {
        let first = self.first_start(topic);
        if first == self.fixed_start() { self.start } else { first }
    }

    /// The time of its earliest start in any topic, in milliseconds since 1970.
    pub fn earliest_start_ms(&self) -> u64 {
        self.fixed_start().not_after(self.former_starts.earliest()).time_ms()
    }

    /// The earlier of `own` and the noted start of its subscription to a topic.
    pub(crate) fn or_noted(&self, own: StartFrom, topic: TopicId) -> StartFrom {
        own.not_after(self.noted_start_ms(topic))
    }

    /// The earliest start of its subscription to a topic, if the catalog notes one.
    pub fn noted_start_ms(&self, topic: TopicId) -> Option<u64> {
        self.subscribed.get(&topic).copied().flatten()
    }
}

/// A node in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Its id.
    pub id: NodeId,
    /// Its name, for people.
    pub name: String,
    /// `host:port` for clients.
    pub grpc: String,
    /// `host:port` of the HTTP server.
    pub http: String,
    /// `host:port` for peers.
    pub peer: String,
    /// Created once with the node's data. It distinguishes a restarted node from one that lost its data. 0: unknown.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub incarnation: u64,
    /// The name of its zone: nodes of a zone can fail together. Empty: none, and always below [`FeatureLevel::ZONES`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
}

/// A broker group that was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredGroup {
    /// The broker group that got its queues.
    pub successor: RaftGroupId,
    /// Log time at which it was given up, in milliseconds since 1970.
    pub at_ms: u64,
}

/// All data of `meta` as of one applied index. Cheap to share, never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    /// Increases with every change.
    pub version: u64,
    /// Topics by name.
    pub topics: ByName<Topic>,
    /// Consumer groups by name.
    pub consumers: ByName<ConsumerGroup>,
    /// Nodes by id.
    pub nodes: BTreeMap<NodeId, NodeInfo>,
    /// Removed nodes. Their ids are not reused (rule R10).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub removed_nodes: BTreeSet<NodeId>,
    /// The broker groups, ascending. The numbers of retired ones are missing.
    pub groups: Vec<RaftGroupId>,
    /// The first voters of broker groups that were added to a running cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub founders: BTreeMap<RaftGroupId, Vec<NodeId>>,
    /// The newest format that the logs may contain: see [`crate::features`].
    #[serde(default)]
    pub feature_level: FeatureLevel,
    /// The cluster's id. `None` below [`FeatureLevel::CLUSTER_ID`], and until the leader of `meta` has created it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// Users by name. Not serialized: their secrets are encrypted, but must not appear in any output.
    #[serde(skip)]
    pub users: Users,
    /// Mirrors by name. Not serialized: they have encrypted secrets, too.
    #[serde(skip)]
    pub mirrors: Mirrors,
    /// Sessions of the console that have ended before their time. Not serialized: it has the names of users.
    #[serde(skip)]
    pub ended_sessions: std::sync::Arc<crate::access::sessions::EndedSessions>,
    /// The placement of broker groups on chosen nodes. A group that is not listed has a replica on every node.
    #[serde(rename = "holders", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub placements: BTreeMap<RaftGroupId, BTreeSet<NodeId>>,
    /// Shows a removal whether a node can have got a vote meanwhile.
    #[serde(default, skip_serializing_if = "crate::PlacementVersion::is_first")]
    pub placement_version: crate::PlacementVersion,
    /// The broker groups that were given up. Each has an empty placement, and its number is not used again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retired: BTreeMap<RaftGroupId, RetiredGroup>,
    /// Whether `disk.when_full` is `refuse` on nodes that do not set it. Only the founding of a cluster sets this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refuses_when_full: bool,
    /// A hash of the cluster's id and of the place of tiered messages that was marked last. A restored or recovered cluster has
    /// another id, and so writes a marker of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub marked_place: Option<u64>,
}

impl Catalog {
    /// The highest number that a broker group has or had; 0 for none.
    pub fn last_group(&self) -> u32 {
        self.groups.iter().chain(self.retired.keys()).map(|group| group.0).max().unwrap_or(0)
    }

    /// The broker group that has the queues of a retired one now. `None` if `group` was not given up.
    pub fn successor_of(&self, group: RaftGroupId) -> Option<RaftGroupId> {
        let next = |group: &RaftGroupId| self.retired.get(group).map(|retired| retired.successor);
        std::iter::successors(next(&group), next).last()
    }

    /// Whether a consumer group may have lost its cursor in a queue, because the queue's broker group was given up. Offsets from
    /// before that mean nothing: the queue has started at 0 again.
    pub fn has_lost_cursor(&self, consumer: &ConsumerGroup, topic: &Topic, queue: u32) -> bool {
        let since_ms = consumer.created_ms.max(topic.created_ms);
        let holder = topic.queues.get(queue as usize);
        self.retired.values().any(|retired| Some(&retired.successor) == holder && retired.at_ms >= since_ms)
    }

    /// Whether a node should have a replica of a Raft group.
    pub fn is_in_placement(&self, node: NodeId, group: RaftGroupId) -> bool {
        self.placements.get(&group).is_none_or(|placement| placement.contains(&node))
    }

    /// The topic with this id. A linear search: not for every message, unless its request has no name of a topic.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Topic> {
        self.topics.values().find(|topic| topic.id == id)
    }
}
