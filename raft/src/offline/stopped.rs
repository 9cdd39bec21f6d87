//! All that a stopped node has: for a backup of it, or to continue from it ([`super::recover`]).
//!
//! Its Raft groups ended at different moments. So its `meta` can lack topics and consumer groups that its broker groups have
//! rows of. Their ids must never be allocated again (rule R10), or a new topic would find messages in its queues.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use machine::catalog::{Catalog, TopicType};
use machine::features::FeatureLevel;
use machine::limits::LITE_QUEUES_FROM;
use machine::names::{NodeId, QueueKey, RaftGroupId, TopicId};
use machine::{CatalogIds, MetaAction, MetaCommand, Replica};
use serde::Serialize;
use store::commit_log::FrameKind;
use store::disk::Disk;
use thiserror::Error;

use crate::data_lock::DataLock;
use crate::group::damage::damage;
use crate::group::sole_voter::is_incomplete;
use crate::membership::identity::Identity;
use crate::start_error::StartError;

pub use crate::offline::replay::{FrameVisitor, Replayed};

/// The reason why the data of a stopped node cannot be used.
#[derive(Debug, Error)]
pub enum StoppedError {
    /// The data directory cannot be used, or the node is running.
    #[error(transparent)]
    Data(#[from] StartError),
    /// The directory has no identity.
    #[error("{0} is not the data directory of a node: it has no node.json")]
    NoNode(PathBuf),
    /// The cluster continued without this node.
    #[error("the cluster had removed node {0}, so its data is outdated")]
    Removed(NodeId),
    /// The node has no replica of the group.
    #[error("{}", errors::replica_not_held(.node, .group))]
    NoReplica {
        /// The Raft group.
        group: RaftGroupId,
        /// The node.
        node: NodeId,
    },
    /// A replica is incomplete or damaged.
    #[error("the replica in {dir} cannot be used: {reason}")]
    Unusable {
        /// The Raft group.
        group: RaftGroupId,
        /// The directory of the replica.
        dir: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A write failed. Some of the changes may be made.
    #[error("cannot change {path}: {reason}")]
    Write {
        /// The file or directory.
        path: PathBuf,
        /// The error.
        reason: String,
    },
}

/// What a node lacks of its cluster, as far as its own data shows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Gaps {
    /// The broker groups without a replica on the node.
    pub groups: Vec<MissingGroup>,
    /// Number of topics with rows in a broker group that the node's catalog does not have yet.
    pub unknown_topics: usize,
    /// Number of such consumer groups.
    pub unknown_consumer_groups: usize,
    /// The topics with messages in queues that the node's catalog does not have yet. No consumer reads these queues.
    pub topics_with_unknown_queues: BTreeSet<String>,
    /// The topics whose newest spread, or change to or from lite, the node's catalog does not have yet. Their newer messages wait
    /// until that change is repeated.
    pub topics_with_unknown_changes: BTreeSet<String>,
}

impl Gaps {
    /// Whether the node's `meta` ended before its broker groups did.
    pub fn catalog_lags(&self) -> bool {
        self.unknown_topics + self.unknown_consumer_groups > 0
    }
}

/// A broker group without a replica on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MissingGroup {
    /// `g1`, `g2`, ...
    pub name: String,
    /// The other nodes that should have a replica.
    pub nodes: Vec<NodeId>,
    /// The topics with a queue in it.
    pub topics: Vec<String>,
}

/// How much of each replica is checked when it is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    /// Every byte.
    All,
    /// Only what is replayed. The caller reads the rest.
    Replayed,
}

/// A locked data directory whose node is not running, with its replicas at the ends of their logs.
pub struct StoppedNode {
    pub(super) identity: Identity,
    pub(super) meta: Replayed,
    pub(super) brokers: Vec<Replayed>,
    missing: Vec<RaftGroupId>,
    /// The ids in the broker groups that `meta` has not allocated.
    unknown: CatalogIds,
    pub(super) data: PathBuf,
    // The last field: the copies of the tables are deleted before a node can start.
    _lock: Box<dyn std::any::Any + Send + Sync>,
}

/// The directory of a replica.
pub(super) fn replica_dir(data: &Path, group: RaftGroupId) -> PathBuf {
    data.join("groups").join(group.to_string())
}

impl StoppedNode {
    /// Locks the data directory, and replays its logs. `progress` gets each Raft group before it is read. Blocks.
    ///
    /// # Errors
    /// If the node runs, or a replica is incomplete or damaged. Nothing was changed.
    pub fn open(
        disk: &Arc<dyn Disk>,
        data: &Path,
        progress: &mut dyn FnMut(RaftGroupId),
    ) -> Result<StoppedNode, StoppedError> {
        StoppedNode::open_some(disk, data, None, Check::Replayed, progress)
    }

    /// Like [`StoppedNode::open`]. With `only`, other broker groups are left out.
    pub(super) fn open_some(
        disk: &Arc<dyn Disk>,
        data: &Path,
        only: Option<RaftGroupId>,
        check: Check,
        progress: &mut dyn FnMut(RaftGroupId),
    ) -> Result<StoppedNode, StoppedError> {
        let read = || Identity::read(data)?.ok_or_else(|| StoppedError::NoNode(data.to_owned()));
        // Also before the lock, which would create a mistyped directory.
        read()?;
        let lock = Box::new(DataLock::take(data)?);
        let identity = read()?;
        let node = identity.node;
        let mut replay = |group| {
            progress(group);
            let dir = replica_dir(data, group);
            replay(disk, group, &dir, check).map_err(|reason| StoppedError::Unusable { group, dir, reason })
        };
        let no_replica = |group| StoppedError::NoReplica { group, node };
        let meta = replay(RaftGroupId::META)?.filter(|meta| !meta.replica.catalog().groups.is_empty());
        let meta = meta.ok_or(no_replica(RaftGroupId::META))?;
        let catalog = meta.replica.catalog();
        if identity.removed {
            return Err(StoppedError::Removed(node));
        }
        let (mut brokers, mut missing) = (Vec::new(), Vec::new());
        for group in catalog.groups.iter().copied().filter(|group| only.is_none_or(|only| only == *group)) {
            // The data of a replica that moved away is outdated, and the node deletes it.
            let is_here = catalog.is_in_placement(node, group) && !identity.leaving.contains(&group);
            match if is_here { replay(group)? } else { None } {
                Some(replayed) => brokers.push(replayed),
                None => missing.push(group),
            }
        }
        if let Some(only) = only.filter(|_| brokers.is_empty()) {
            return Err(no_replica(only));
        }
        let unknown = unknown_ids(&meta.replica, &brokers);
        Ok(StoppedNode { identity, meta, brokers, missing, unknown, data: data.to_owned(), _lock: lock })
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.identity.node
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        &self.identity.cluster
    }

    /// The catalog at the end of the log of `meta`.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.meta.replica.catalog()
    }

    /// The replicas, `meta` last.
    pub fn replicas(&self) -> impl Iterator<Item = &Replayed> {
        self.brokers.iter().chain([&self.meta])
    }

    /// What the node lacks.
    pub fn gaps(&self) -> Gaps {
        let catalog = self.catalog();
        let missing = |group: &RaftGroupId| {
            let nodes = catalog.nodes.keys().copied().filter(|node| *node != self.id());
            let topics = catalog.topics.values().filter(|topic| topic.queues.contains(group));
            MissingGroup {
                name: group.to_string(),
                nodes: nodes.filter(|node| catalog.is_in_placement(*node, *group)).collect(),
                topics: topics.map(|topic| topic.name.clone()).collect(),
            }
        };
        Gaps {
            groups: self.missing.iter().map(missing).collect(),
            unknown_topics: self.unknown.topics.len(),
            unknown_consumer_groups: self.unknown.consumers.len(),
            topics_with_unknown_queues: topics_with_unknown_queues(&catalog, &self.brokers),
            topics_with_unknown_changes: topics_with_unknown_changes(&catalog, &self.brokers),
        }
    }

    /// Makes [`StoppedNode::replicas`] a whole cluster, for a backup: missing broker groups are empty, and `meta` skips the ids
    /// that it may lack. The node's own data does not change.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn close_gaps(&mut self) -> Result<(), StoppedError> {
        let (node, path) = (self.id(), replica_dir(&self.data, RaftGroupId::META));
        let failed = |reason| StoppedError::Write { path: path.clone(), reason };
        for group in &self.missing {
            self.brokers.push(Replayed::empty(*group, node, &path).map_err(failed)?);
        }
        self.brokers.sort_by_key(Replayed::group);
        // Without a need, the backup of a cluster at a lower level stays readable for older versions.
        if self.gaps().catalog_lags() || self.catalog().feature_level >= FeatureLevel::LIFE_CYCLE {
            let commands = self.recovered_commands();
            self.meta.add(node, FrameKind::Commands, &commands).map_err(failed)?;
        }
        Ok(())
    }

    /// The commands with which `meta` continues from this replica alone.
    pub(super) fn recovered_commands(&self) -> [Bytes; 2] {
        let recovered = MetaAction::Recovered {
            topic: self.unknown.topics.last().map_or(0, |topic| topic.0),
            consumer: self.unknown.consumers.last().map_or(0, |consumer| consumer.0),
        };
        [MetaAction::RaiseFeatureLevel(FeatureLevel::LIFE_CYCLE), recovered]
            .map(|action| MetaCommand { request: 0, action }.encode())
    }
}

/// The replica in `dir` at the end of its log. `None` if there is no data.
fn replay(
    disk: &Arc<dyn Disk>,
    group: RaftGroupId,
    dir: &Path,
    check: Check,
) -> Result<Option<Replayed>, String> {
    if !dir.try_exists().map_err(|error| error.to_string())? {
        return Ok(None);
    }
    if is_incomplete(dir) {
        return Err("it is not complete, because it was being rebuilt from its peers".to_owned());
    }
    match (check == Check::All).then(|| damage(disk.clone(), group, dir, |_| ())).flatten() {
        Some(damage) => Err(damage),
        None => Replayed::open(disk.clone(), group, dir),
    }
}

/// The queues of a broker group that have messages, or that delayed messages or half messages can enter.
fn queues_with_messages(broker: &Replayed) -> Vec<QueueKey> {
    let broker = broker.replica.broker();
    let filled = broker.queue_usage(None, usize::MAX).into_iter().filter(|usage| usage.messages > 0);
    let halves = broker.half_messages().map(|half| half.message.queue);
    let halves = halves.map(|(topic, number)| QueueKey { topic: TopicId(topic), number });
    filled.map(|usage| usage.queue).chain(broker.timer_counts().keys().copied()).chain(halves).collect()
}

/// See [`Gaps::topics_with_unknown_queues`]. The catalog never has the queues of lite topics.
fn topics_with_unknown_queues(catalog: &Catalog, brokers: &[Replayed]) -> BTreeSet<String> {
    let topics = catalog.topics.values().filter(|topic| topic.kind != TopicType::Lite);
    let topics: BTreeMap<_, _> = topics.map(|topic| (topic.id, topic)).collect();
    let mut names = BTreeSet::new();
    for queue in brokers.iter().flat_map(queues_with_messages) {
        if let Some(topic) = topics.get(&queue.topic)
            && queue.number as usize >= topic.queues.len()
        {
            names.insert(topic.name.clone());
        }
    }
    names
}

/// See [`Gaps::topics_with_unknown_changes`].
fn topics_with_unknown_changes(catalog: &Catalog, brokers: &[Replayed]) -> BTreeSet<String> {
    let queues = brokers.iter().flat_map(queues_with_messages);
    let kinds: BTreeSet<_> = queues.map(|queue| (queue.topic, queue.number >= LITE_QUEUES_FROM)).collect();
    let mut names = BTreeSet::new();
    for topic in catalog.topics.values() {
        // `meta` finishes a spread that it has begun.
        let known = topic.mapping.spreading.map_or(topic.mapping.generation, |step| step.generation);
        if brokers.iter().any(|broker| broker.replica.broker().spread_generation(topic.id) > known)
            || kinds.contains(&(topic.id, topic.kind != TopicType::Lite))
        {
            names.insert(topic.name.clone());
        }
    }
    names
}

/// The ids in the broker groups that are neither in the catalog nor deleted from it.
fn unknown_ids(meta: &Replica, brokers: &[Replayed]) -> CatalogIds {
    let mut ids = CatalogIds::default();
    for broker in brokers {
        let (used, _) = broker.replica.broker().ids_in_use(None, usize::MAX);
        ids.topics.extend(used.topics);
        ids.consumers.extend(used.consumers);
    }
    let (catalog, deleted) = (meta.catalog(), meta.deleted_among(ids.clone()));
    let topics: BTreeSet<_> = catalog.topics.values().map(|topic| topic.id).chain(deleted.topics).collect();
    let consumers = catalog.consumers.values().map(|consumer| consumer.id).chain(deleted.consumers);
    CatalogIds { topics: &ids.topics - &topics, consumers: &ids.consumers - &consumers.collect() }
}
