//! Nodes, replicas, votes and leaderships.

use std::sync::Arc;

use futures::future::BoxFuture;
use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::{ClusterId, NodeId, RaftGroupId};
use machine::request::RequestError;
use tokio::time::Instant;

use crate::membership::give_up::Remains;
use crate::node::{ClockReport, Move, NodeInner, Removal, VoterChange};

/// Nodes, replicas, votes and leaderships. See [`crate::node::Node::cluster`].
#[derive(Clone, Copy)]
pub struct Cluster<'a> {
    pub(crate) inner: &'a Arc<NodeInner>,
}

impl<'a> Cluster<'a> {
    /// The cluster's id: random, and different even in a cluster that was restored from a backup of this one. It does not
    /// change while a node runs. `None` below the feature level [`FeatureLevel::CLUSTER_ID`], and in the first moments
    /// after a start.
    pub fn id(self) -> Option<ClusterId> {
        self.inner.cluster_id.get().copied()
    }

    /// The cluster's id. Waits for it until the deadline: a node does not know it in the first moments after a start.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] below the feature level [`FeatureLevel::CLUSTER_ID`], and
    /// [`RequestError::NoLeader`] if the id was not known at the deadline.
    #[inline(never)]
    pub fn known_id(self, deadline: Instant) -> BoxFuture<'a, Result<ClusterId, RequestError>> {
        Box::pin(self.inner.known_cluster_id(deadline))
    }

    /// All nodes of the cluster, including this one, in ascending order of their ids.
    pub fn members(self) -> Arc<Vec<NodeInfo>> {
        self.inner.members.known()
    }

    /// Whether the cluster has removed this node.
    pub fn is_removed(self) -> bool {
        self.inner.members.identity().removed
    }

    /// Whether this node has finished joining: it has its replicas and votes.
    pub fn has_joined(self) -> bool {
        self.inner.has_joined()
    }

    /// Moves a replica of a broker group from one node to another. Works on it until the deadline. If the move is not
    /// done then, repeat the call, through any node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the broker group is on all nodes, the nodes do not fit, or another
    /// move is not finished.
    #[inline(never)]
    pub fn move_replica(
        self,
        group: RaftGroupId,
        from: NodeId,
        to: NodeId,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Move, RequestError>> {
        self.inner.note_chosen_leaders();
        Box::pin(self.inner.move_replica(group, from, to, deadline))
    }

    /// Removes a node from the cluster: first its votes, then its replicas, then the node itself. It may be down. Other nodes
    /// get its votes, and its replicas of placed broker groups, if they can. Works on it until the deadline. If the removal is
    /// not done then, repeat the call, through any node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if a Raft group would lose its quorum, a broker group with a replica on the
    /// node is lost, or this is the only node.
    #[inline(never)]
    pub fn remove_node(
        self,
        node: NodeId,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Removal, RequestError>> {
        self.inner.note_chosen_leaders();
        Box::pin(self.inner.remove_node(node, deadline))
    }

    /// What is left of a lost broker group. Changes nothing.
    ///
    /// # Errors
    /// As [`Cluster::give_up_group`], and if the group was given up already.
    #[inline(never)]
    pub fn remains(
        self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Remains, RequestError>> {
        Box::pin(self.inner.remains(group, deadline))
    }

    /// Gives up a lost broker group with all that it stores, and waits until its successor has a leader. Returns the successor,
    /// which has the same queues, empty. Raises the cluster to [`FeatureLevel::LIFE_CYCLE`] if necessary. May be repeated,
    /// through any node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the group has a leader, a quorum of its voters runs, no node can begin its
    /// successor, or a node cannot read the feature level. [`RequestError::NoLeader`] if `meta` or the successor has none.
    #[inline(never)]
    pub fn give_up_group(
        self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<RaftGroupId, RequestError>> {
        Box::pin(self.inner.give_up_group(group, deadline))
    }

    /// Transfers all leaderships of this node, which is then not elected for a minute. Returns the Raft groups that it led.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if no other node can take over a leadership.
    #[inline(never)]
    pub fn drain(self, deadline: Instant) -> BoxFuture<'a, Result<Vec<RaftGroupId>, RequestError>> {
        self.inner.note_chosen_leaders();
        Box::pin(self.inner.drain_leaderships(deadline))
    }

    /// Adds broker groups, on the given nodes or on all, and waits until they have leaders. Returns their ids.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if there would be too many broker groups, the nodes are not one,
    /// three or five that have joined and answer, or the cluster is below the feature level [`FeatureLevel::PLACEMENT`].
    #[inline(never)]
    pub fn add_groups(
        self,
        count: u32,
        nodes: Option<Vec<NodeId>>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<RaftGroupId>, RequestError>> {
        Box::pin(self.inner.add_groups(count, nodes, deadline))
    }

    /// Adds broker groups with this number of replicas each, and waits until they have leaders. The replicas of a group are
    /// in different zones, if possible. Returns the ids of the groups.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if there would be too many broker groups, the number of replicas is not
    /// one, three or five, too few nodes answer, or the cluster is below the feature level [`FeatureLevel::PLACEMENT`].
    #[inline(never)]
    pub fn add_spread_groups(
        self,
        count: u32,
        replicas: usize,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<RaftGroupId>, RequestError>> {
        Box::pin(self.inner.add_spread_groups(count, replicas, deadline))
    }

    /// Raises the feature level of the cluster to `to`, or to the highest that all nodes can read. Returns the new level.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if a node does not answer, or cannot read the level.
    #[inline(never)]
    pub fn raise_feature_level(
        self,
        to: Option<FeatureLevel>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<FeatureLevel, RequestError>> {
        Box::pin(self.inner.raise_feature_level(to, deadline))
    }

    /// The clocks of this node, and the log times of its replicas.
    pub fn clocks(self) -> ClockReport {
        self.inner.clock_report()
    }

    /// Sets the clock of this node to its wall clock. All other nodes must do the same within seconds, or it follows them again.
    ///
    /// # Errors
    /// The clock is set, but the node cannot save that for its next start.
    #[inline(never)]
    pub fn take_wall_clock(self) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.inner.take_wall_clock())
    }

    /// Sets the log time of a Raft group back to the clock of its leader, if it is ahead of that.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] below [`FeatureLevel::LIFE_CYCLE`].
    #[inline(never)]
    pub fn set_log_time_back(
        self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.inner.set_back(group, deadline))
    }

    /// Whether the cluster has reached a feature level that this node cannot read.
    pub fn is_outdated(self) -> bool {
        self.inner.is_outdated()
    }

    /// Adds or removes a node's vote in a Raft group. Works on it until the deadline. If the change is not done then,
    /// repeat the call, through any node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if no voter would remain, fewer than a quorum of the remaining voters
    /// answer, or the node does not answer.
    #[inline(never)]
    pub fn change_voters(
        self,
        group: RaftGroupId,
        node: NodeId,
        votes: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<VoterChange, RequestError>> {
        self.inner.note_chosen_leaders();
        Box::pin(async move {
            self.inner.refuse_lost(&[group], deadline).await?;
            self.inner.change_voters(group, node, votes, deadline).await
        })
    }

    /// Transfers the leadership of a Raft group, wherever its leader is. Waits until the target has all entries, then for the
    /// new leader, and returns it.
    ///
    /// # Errors
    /// If there is no leader, or the target does not take over before the deadline.
    #[inline(never)]
    pub fn transfer_leader(
        self,
        group: RaftGroupId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<NodeId, RequestError>> {
        self.inner.note_chosen_leaders();
        Box::pin(self.inner.transfer_leadership(group, to, deadline))
    }
}
