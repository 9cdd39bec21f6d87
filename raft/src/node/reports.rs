//! Metrics of this node, and the status of the cluster.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use machine::names::{RaftGroupId, TopicId};
use machine::request::RequestError;
use tokio::time::Instant;

use crate::measure::histogram::Distribution;
use crate::node::{
    ClusterStatus, CopyError, DiskStatus, LagReport, NodeDigest, NodeInner, NodeMetrics, ReplicaCopy,
    Retention,
};

/// Metrics of this node, and the status of the cluster. See [`crate::node::Node::reports`].
#[derive(Clone, Copy)]
pub struct Reports<'a> {
    pub(crate) inner: &'a Arc<NodeInner>,
}

impl<'a> Reports<'a> {
    /// How often this node transferred a leadership because its disk had stalled.
    pub fn stalls(self) -> u64 {
        self.inner.groups.values().map(|group| group.stall.transfer_count()).sum()
    }

    /// The disk usage of this node at the last check.
    pub fn disk(self) -> DiskStatus {
        self.inner.space.own()
    }

    /// How long messages are kept, as this node is configured.
    pub fn retention(self) -> &'a Retention {
        &self.inner.options.tuning.retention
    }

    /// The status of the cluster. Asks every node.
    #[inline(never)]
    pub fn status(self) -> BoxFuture<'a, ClusterStatus> {
        Box::pin(self.inner.cluster_status())
    }

    /// Starts to copy this node's replica of a Raft group, after it has applied the entry `at_least`.
    ///
    /// # Errors
    /// [`CopyError::NotHere`], [`CopyError::Busy`], or [`CopyError::Behind`] at the deadline.
    #[inline(never)]
    pub fn copy_replica(
        self,
        group: RaftGroupId,
        at_least: u64,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<ReplicaCopy, CopyError>> {
        Box::pin(self.inner.copy_replica(group, at_least, deadline))
    }

    /// A checksum over the rows of every replica of a Raft group, each with its applied index. Replicas at the same
    /// index have the same checksum (rule R4). Asks every node with a replica; the result has an error for a node
    /// that does not answer.
    ///
    /// Each node reads all rows of its replica from disk, not from its caches, and continues to apply entries. A node
    /// computes one digest at a time, until the deadline and for at most [`crate::limits::DIGEST_TIME_MAX`].
    ///
    /// # Errors
    /// If there is no such Raft group.
    #[inline(never)]
    pub fn digests(
        self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<NodeDigest>, RequestError>> {
        Box::pin(self.inner.digests(group, deadline))
    }

    /// As [`Reports::digests`], for this node's replica: its applied index and the checksum.
    ///
    /// # Errors
    /// If this node has no replica of the Raft group, or its tables cannot be read.
    #[inline(never)]
    pub fn replica_digest(self, group: RaftGroupId) -> BoxFuture<'a, Result<(u64, u64), RequestError>> {
        Box::pin(self.inner.replica_digest(group))
    }

    /// The counters of this node and the state of its Raft groups.
    #[inline(never)]
    pub fn metrics(self) -> BoxFuture<'a, NodeMetrics> {
        Box::pin(self.inner.measures())
    }

    /// Durations of log syncs on this node, over all of its Raft groups, in microseconds.
    pub fn sync_times(self) -> Distribution {
        self.inner.sync_times()
    }

    /// The lag of consumer groups and the size of topics in the broker groups that this node leads, as of a moment ago.
    #[inline(never)]
    pub fn lags(self) -> BoxFuture<'a, Arc<LagReport>> {
        Box::pin(self.inner.lags())
    }

    /// Number of messages that retention deleted before a consumer group had read them, as far as this node proposed it.
    pub fn messages_skipped(self) -> u64 {
        self.inner.messages_skipped.load(Ordering::Relaxed)
    }

    /// Number of messages that were skipped because their time to live had ended, in broker groups that this node led.
    pub fn messages_expired(self) -> u64 {
        self.inner.groups.values().map(|group| group.counters.expired()).sum()
    }

    /// Frees counters of deleted topics if many counters are in use.
    pub fn forget_counts(self, gone: impl Fn(TopicId) -> bool) {
        self.inner.forget_counts(gone)
    }
}
