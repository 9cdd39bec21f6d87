//! Removes a node from the cluster.
//!
//! A removed node stops, so no Raft group may count its vote by then. But a move or a new broker group can give it one while the
//! removal runs. Both raise the [`PlacementVersion`] first: a move does so after it has added the replica, and before the vote.
//! The removal reads that version, removes the node's replicas, and names the version to `meta`. A move that raised it earlier
//! has lost its replica, and cannot give it a vote. If a move raises it later, `meta` refuses the command that comes second.

use std::sync::Arc;
use std::time::Duration;

use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use machine::outcome::Outcome;
use machine::request::RequestError;
use machine::{MetaAction, PlacementVersion};
use tokio::time::Instant;

use crate::latest::Latest;
use crate::membership::Membership;
use crate::routing::Reply;
use crate::routing::submit::done;

/// Timeout of one step of a removal.
const STEP_WITHIN: Duration = Duration::from_secs(4);

/// Progress of a removal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removal {
    /// Whether the cluster has removed the node.
    pub done: bool,
    /// Number of Raft groups that have removed its replica.
    pub groups_done: u32,
    /// Number of all Raft groups that had one.
    pub groups: u32,
}

impl Membership {
    /// Removes a node from the cluster: first its votes, then its replicas, then the node itself. It may be down. Other nodes
    /// get its votes, and its replicas of placed broker groups, if they can. Works on it until the deadline. If the removal is
    /// not done then, or a replica was placed meanwhile, repeat the call, through any node. For a node that is removed already,
    /// it removes the votes that are left.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if a Raft group would lose its quorum, a broker group with a replica on the
    /// node is lost, or this is the only node.
    #[inline(never)]
    pub fn remove_node(&self, node: NodeId, deadline: Instant) -> Reply<'_, Removal> {
        self.reports.note_chosen_leaders();
        Box::pin(async move {
            let mut removal = Removal::default();
            // A step that gets no time fails as if its Raft group had no leader. Then the removal is only unfinished.
            let is_out_of_time = |group| Instant::now() >= deadline && self.router.seems_led(group);
            match self.continue_removal(node, &mut removal, deadline).await {
                Err(RequestError::NoLeader { group }) if is_out_of_time(group) => Ok(removal),
                result => result.map(|()| removal),
            }
        })
    }

    /// Takes the next steps of a removal, and notes the progress in `removal`.
    async fn continue_removal(
        &self,
        node: NodeId,
        removal: &mut Removal,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let is_member = self.router.nodes().iter().any(|info| info.id == node);
        let voting = self.groups_with_vote(node).await;
        let catalog = self.router.catalog.latest();
        let mut groups = self.router.all_groups();
        groups.retain(|group| catalog.is_in_placement(node, *group) || voting.contains(group));
        removal.groups = groups.len() as u32;
        let until = || deadline.min(Instant::now() + STEP_WITHIN);
        // The node may have the last copy of a lost group.
        self.refuse_lost(&groups, deadline).await?;
        // Also if the node is removed already: a learner that was down then may run now.
        if !self.replace_removed(node, deadline).await? {
            return Ok(());
        }
        if is_member {
            let seen = self.catalog_for_removal(node, deadline).await?;
            let is_new = |group: &RaftGroupId| seen.is_in_placement(node, *group) && !groups.contains(group);
            if seen.groups.iter().any(is_new) {
                return Ok(());
            }
            for group in &groups {
                if !self.remove_replica(*group, node, until()).await? {
                    return Ok(());
                }
                removal.groups_done += 1;
                if Instant::now() >= deadline {
                    return Ok(());
                }
            }
            if !self.remove_cleared_member(node, &seen, deadline).await? {
                return Ok(());
            }
        } else {
            self.remove_member(node, deadline).await?;
        }
        // A node that was still joining may have added itself again, and even got a vote. Once it is no member, it cannot.
        for group in groups.into_iter().filter(|_| node != self.router.id) {
            if !self.remove_replica(group, node, until()).await? {
                return Ok(());
            }
        }
        // A node that has removed itself is stopping, and its peers no longer answer it.
        removal.done = node == self.router.id || self.groups_with_vote(node).await.is_empty();
        removal.groups_done = removal.groups;
        Ok(())
    }

    /// The Raft groups that count the vote of a node, whatever their placements are.
    async fn groups_with_vote(&self, node: NodeId) -> Vec<RaftGroupId> {
        let groups = self.reports.groups_without(node).await;
        groups.iter().filter(|group| group.voters.contains(&node)).map(|group| group.group).collect()
    }

    /// The newest catalog that this node can get. A node that removes itself may have lost its replica of `meta` already, and
    /// would wait in vain for a confirmed one.
    async fn catalog_for_removal(
        &self,
        node: NodeId,
        deadline: Instant,
    ) -> Result<Arc<Catalog>, RequestError> {
        if node == self.router.id {
            return Ok(self.router.catalog.latest());
        }
        Ok(self.requests.confirmed_catalog(deadline).await?.catalog)
    }

    /// Removes a node whose replicas were removed after `seen` was read. Returns `false`, and keeps the node, if it can have got
    /// a vote since then.
    async fn remove_cleared_member(
        &self,
        node: NodeId,
        seen: &Catalog,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        self.register_unknown(node, deadline).await?;
        if !self.groups_with_vote(node).await.is_empty() {
            return Ok(false);
        }
        let action = if seen.feature_level >= FeatureLevel::CHECKED_REMOVALS {
            MetaAction::RemoveClearedNode { node, seen: seen.placement_version }
        } else {
            // `meta` cannot check the removal, so this node does, as late as possible.
            let now = self.catalog_for_removal(node, deadline).await?;
            let is_new = |group: &RaftGroupId| {
                now.is_in_placement(node, *group)
                    && !(seen.groups.contains(group) && seen.is_in_placement(node, *group))
            };
            if now.groups.iter().any(is_new) {
                return Ok(false);
            }
            MetaAction::RemoveNode { node }
        };
        match self.router.change(action, deadline).await {
            Ok(Outcome::Rejected(why)) | Err(RequestError::Rejected(why))
                if why == PlacementVersion::outdated() =>
            {
                if node == self.router.id {
                    // Without its replica of `meta`, this node would name the same version in every call.
                    self.change_replica(RaftGroupId::META, node, true, deadline).await?;
                    self.requests.confirmed_catalog(deadline).await?;
                }
                Ok(false)
            }
            outcome => outcome.and_then(done).map(|()| true),
        }
    }

    /// Removes a node that has no replica, and cannot get a vote.
    pub(super) async fn remove_member(&self, node: NodeId, deadline: Instant) -> Result<(), RequestError> {
        self.register_unknown(node, deadline).await?;
        self.router.change(MetaAction::RemoveNode { node }, deadline).await.and_then(done)
    }

    /// Registers a node that `meta` does not know yet, because `meta` remembers the removal only of nodes that it knew.
    async fn register_unknown(&self, node: NodeId, deadline: Instant) -> Result<(), RequestError> {
        let catalog = self.router.catalog.latest();
        let is_known = catalog.nodes.contains_key(&node) || catalog.removed_nodes.contains(&node);
        let found = self.router.nodes().iter().find(|info| info.id == node).cloned();
        if let Some(info) = found.filter(|_| !is_known) {
            let register = MetaAction::RegisterNode(self.for_catalog(info));
            self.router.change(register, deadline).await.and_then(done)?;
        }
        Ok(())
    }

    /// Removes a node's vote in a Raft group, then its replica. Returns whether that is done.
    pub(super) async fn remove_replica(
        &self,
        group: RaftGroupId,
        node: NodeId,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        match self.change_voters_from(&[], group, node, false, deadline).await {
            Ok(change) if change.done => self.change_replica(group, node, false, deadline).await?,
            Ok(_) => return Ok(false),
            // The node had no replica, or lost it in an earlier attempt. `change_replica` never removes a voter.
            Err(error) => self.change_replica(group, node, false, deadline).await.map_err(|_| error)?,
        }
        Ok(true)
    }
}
