//! The face of the node for protocols. No method here may read, store, end or move a message or a consumer's progress: those need a
//! [permit](crate::operations). So no method returns the [`Node`], or a handle of the node that can do these things.

use std::sync::Arc;

use futures::future::BoxFuture;
use machine::catalog::{Catalog, ConsumerGroup, NodeInfo, Topic};
use machine::names::{ClusterId, NodeId, RaftGroupId};
use raft::node::{DiskStatus, MirrorReports, Node, NodeMetrics, NotReady, Reply, Retention, Tier};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::{Fault, resolve};

/// The facts about a node and its cluster that need no permit. Cheap to clone.
#[derive(Clone)]
pub struct NodeFacts {
    node: Node,
}

impl NodeFacts {
    /// The facts of this node.
    pub fn new(node: Node) -> NodeFacts {
        NodeFacts { node }
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.node.id()
    }

    /// The cluster's id, if this node knows it.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.node.cluster().id()
    }

    /// The catalog, as far as this node has applied it.
    #[inline]
    pub fn catalog(&self) -> Arc<Catalog> {
        self.node.catalog()
    }

    /// Notifies of every change of the catalog.
    pub fn catalog_changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.node.catalog_changes()
    }

    /// Waits until this node has the catalog that a quorum confirms.
    pub fn confirm_catalog(&self, deadline: Instant) -> Reply<'_, ()> {
        self.node.topics().confirm_catalog(deadline)
    }

    /// Whether a quorum confirms that a topic does not exist.
    pub fn is_topic_missing<'a>(&'a self, name: &'a str, deadline: Instant) -> Reply<'a, bool> {
        self.node.topics().is_missing(name, deadline)
    }

    /// See [`resolve::known_topic`].
    pub async fn known_topic(&self, name: &str, deadline: Instant) -> Result<Topic, Fault> {
        resolve::known_topic(&self.node, name, deadline).await
    }

    /// See [`resolve::known_consumer`].
    pub async fn known_consumer(&self, name: &str, deadline: Instant) -> Result<ConsumerGroup, Fault> {
        resolve::known_consumer(&self.node, name, deadline).await
    }

    /// The nodes of the cluster, including those that are down.
    pub fn members(&self) -> Arc<Vec<NodeInfo>> {
        self.node.cluster().members()
    }

    /// See [`Node::live_nodes`].
    pub fn live_nodes(&self) -> watch::Receiver<Arc<Vec<NodeInfo>>> {
        self.node.live_nodes()
    }

    /// The leader of a Raft group, as far as this node knows.
    pub fn leader_of(&self, group: RaftGroupId) -> Option<NodeId> {
        self.node.leader_of(group)
    }

    /// See [`Node::leadership`].
    pub fn leadership(&self, group: RaftGroupId) -> Option<(u64, Vec<NodeId>)> {
        self.node.leadership(group)
    }

    /// Whether a queue has a leader that a quorum confirms until the deadline.
    pub async fn has_confirmed_leader(&self, topic: &Topic, queue: u32, deadline: Instant) -> bool {
        self.node.offsets().cursor(topic, queue, None, deadline).await.is_ok()
    }

    /// Whether this node has joined its cluster.
    pub fn has_joined(&self) -> bool {
        self.node.cluster().has_joined()
    }

    /// See [`Node::ready`].
    pub fn ready(&self, deadline: Instant) -> BoxFuture<'_, Result<(), NotReady>> {
        self.node.ready(deadline)
    }

    /// The metrics of this node.
    pub fn metrics(&self) -> BoxFuture<'_, NodeMetrics> {
        self.node.reports().metrics()
    }

    /// The state of this node's disk.
    pub fn disk(&self) -> DiskStatus {
        self.node.reports().disk()
    }

    /// How long messages are kept, as this node is configured.
    pub fn retention(&self) -> &Retention {
        self.node.reports().retention()
    }

    /// The number of messages that retention deleted before a consumer group had read them.
    pub fn messages_skipped(&self) -> u64 {
        self.node.reports().messages_skipped()
    }

    /// The number of messages that a consumer group did not get because their time to live was over.
    pub fn messages_expired(&self) -> u64 {
        self.node.reports().messages_expired()
    }

    /// The number of leaderships that this node transferred because its disk stalled.
    pub fn stalls(&self) -> u64 {
        self.node.reports().stalls()
    }

    /// The reports about the mirrors that this node works for.
    pub fn mirror_reports(&self) -> MirrorReports {
        self.node.mirrors().reports()
    }

    /// The reports about the object store.
    pub fn tier(&self) -> Tier<'_> {
        self.node.tier()
    }
}
