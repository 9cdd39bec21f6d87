//! Gives the votes and replicas of a removed node to other nodes, so that the cluster tolerates as many failures as before.
//!
//! In each Raft group a learner that has caught up gets the vote, by the same rules for zones as a node that joins
//! ([`next_vote_after_removal`]). A removed node that runs keeps its vote until then. One that is down loses it first:
//! while both count, the quorum is larger, and one more failure would stop the group. Then replicas of placed broker groups
//! move to free nodes. That takes as long as the copy of their data. Meanwhile the removed node keeps its other replicas, and
//! serves clients.
//!
//! Each step follows from the current voters and placements. So a removal that was interrupted continues, through any node.

use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::names::NodeId;
use machine::request::RequestError;
use placement::zones::{Located, next_vote_after_removal, spread};
use tokio::time::{Instant, sleep};

use crate::group::rejoin::ROLE_REJOINING;
use crate::latest::Latest;
use crate::membership::Membership;
use crate::membership::join::is_caught_up;
use crate::membership::moves::is_moving;
use crate::membership::voters::keeps_quorum;
use crate::reports::status::{ClusterStatus, GroupStatus, NodeStatus};
use crate::routing::cluster::located;
use crate::routing::route::invalid;
use crate::space::DiskLevel;

/// Timeout of one change of the voters. A learner that needs longer for its vote does not get it.
const STEP_WITHIN: Duration = Duration::from_secs(4);
/// Maximum time to wait for the status of a node that is connected but slow.
const SLOW_MAX: Duration = Duration::from_secs(3);
/// Pause between two steps of a replica that moves, and between two reads of the status.
const LOOK_EVERY: Duration = Duration::from_millis(200);

impl Membership {
    /// Gives the votes and the placed replicas of `removed` to other nodes, as far as possible. Returns whether that was
    /// finished in time. If not, the caller repeats it.
    pub(super) async fn replace_removed(
        &self,
        removed: NodeId,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        // A node that is only slow can get a vote. But the removal must end even if the node stays slow.
        let slow_until = deadline.min(Instant::now() + SLOW_MAX);
        let is_slow = |node: &NodeStatus| {
            node.info.id != removed && !node.alive && self.router.presence.is_up(node.info.id)
        };
        let status = loop {
            let status = self.reports.status().await;
            if Instant::now() >= slow_until || !status.nodes.iter().any(is_slow) {
                break status;
            }
            sleep(LOOK_EVERY).await;
        };
        let has_replica =
            |group: &&GroupStatus| group.placed.as_ref().is_none_or(|placed| placed.contains(&removed));
        let mut groups: Vec<&GroupStatus> = status.groups.iter().filter(has_replica).collect();
        // Votes need no copy of data, so they do not wait for replicas that move. But a move that the removal needs can be refused,
        // and then the node must still have its other votes.
        groups.sort_by_key(|group| (!needs_move(group, removed), group.placed.is_some()));
        // All groups are checked before the first change, so that one group's refusal takes no vote in another.
        for group in &groups {
            self.check_removable(&status, group, removed)?;
        }
        for group in groups {
            let is_done = self.move_removed_replica(&status, group, removed, deadline).await?
                && self.pass_vote(group, removed, deadline).await?;
            if !is_done || Instant::now() >= deadline {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fails if the Raft group has no leader, or needs the vote of `removed` and no other node can get that vote. The leader
    /// checks its quorum again, because nodes can stop during the removal.
    fn check_removable(
        &self,
        status: &ClusterStatus,
        group: &GroupStatus,
        removed: NodeId,
    ) -> Result<(), RequestError> {
        // After an election the replica can still move.
        if group.leader.is_none() {
            return Err(RequestError::NoLeader { group: group.group });
        }
        // A node that is connected is only slow.
        let runs = |id: NodeId| {
            self.router.presence.is_up(id) || status.nodes.iter().any(|node| node.info.id == id && node.alive)
        };
        let has_successor = !able_learners(group, removed).is_empty()
            || self.free_node(status, group, removed).is_some_and(runs);
        if has_successor || !group.voters.contains(&removed) {
            return Ok(());
        }
        if needs_move(group, removed) {
            // If space is the obstacle, the refusal says so.
            unplaced(status, group).try_for_each(|node| self.check_room(status, group.group, node.id))?;
        }
        let answer = group.voters.iter().filter(|id| **id != removed && runs(**id)).count();
        keeps_quorum(group.group, removed, group.voters.len() - 1, answer).map_err(invalid)
    }

    /// Gives the vote of `removed` in a Raft group to a learner, or takes it if none can vote. Then another voter may lose its
    /// vote, too, so that an odd number stays. Returns whether that was finished in time.
    async fn pass_vote(
        &self,
        group: &GroupStatus,
        removed: NodeId,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        let mut voters = group.voters.clone();
        let mut learners = able_learners(group, removed);
        while let Some((node, votes)) = self.next_vote_without(removed, group, &voters, &learners) {
            // Without time left, each learner would seem to be slow.
            if Instant::now() >= deadline {
                return Ok(false);
            }
            let until = deadline.min(Instant::now() + STEP_WITHIN);
            let change = self.change_voters_from(&voters, group.group, node, votes, until).await;
            match change {
                // Another node may have changed the voters. The next step begins with the current ones.
                Ok(change) if change.done || change.voters != voters => voters = change.voters,
                // The learner has stopped or is slow. Another one gets the vote.
                Ok(_) | Err(RequestError::Rejected(_)) if votes => learners.retain(|id| *id != node),
                Ok(_) => return Ok(false),
                // The removal itself repeats the change, and reports the refusal.
                Err(RequestError::Rejected(_)) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// The next change of the voters: a node, and whether it gets a vote or loses it. See the head of this file.
    fn next_vote_without(
        &self,
        removed: NodeId,
        group: &GroupStatus,
        voters: &[NodeId],
        learners: &[NodeId],
    ) -> Option<(NodeId, bool)> {
        let others: Vec<u64> = voters.iter().filter(|id| **id != removed).map(|id| id.0).collect();
        let members = self.router.nodes();
        let can_vote = |info: &&NodeInfo| others.contains(&info.id.0) || learners.contains(&info.id);
        let nodes: Vec<Located<'_>> = members.iter().filter(can_vote).map(located).collect();
        let runs = |id: u64| {
            group.replicas.iter().any(|replica| replica.node.0 == id && replica.role != ROLE_REJOINING)
        };
        let next = next_vote_after_removal(&nodes, &others, runs).map(|(id, votes)| (NodeId(id), votes));
        if !voters.contains(&removed) {
            return next;
        }
        // Of two voters, the last one alone would have the only copy of new messages.
        let is_pair = group.voters.len() == 2 && others.len() == 1;
        let second = learners.iter().find(|id| is_pair && !voters.contains(id)).map(|id| (*id, true));
        let successor = next.filter(|(_, votes)| *votes).or(second).filter(|_| runs(removed.0));
        Some(successor.unwrap_or((removed, false)))
    }

    /// Moves the replica of a placed broker group from `removed` to a free node. Returns whether the removal can continue.
    /// A refused move fails the removal only if no other replica can vote.
    async fn move_removed_replica(
        &self,
        status: &ClusterStatus,
        group: &GroupStatus,
        removed: NodeId,
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        if group.placed.is_none() {
            return Ok(true);
        }
        // The earlier moves of this removal have taken space.
        let status = ClusterStatus { disks: self.reports.status().await.disks, ..status.clone() };
        let Some(to) = self.free_node(&status, group, removed) else { return Ok(true) };
        loop {
            match self.move_replica(group.group, removed, to, deadline).await {
                Ok(progress) if progress.done => return Ok(true),
                Ok(_) => {}
                Err(RequestError::Rejected(reason)) if !needs_move(group, removed) => {
                    tracing::warn!(group = %group.group, %to, %reason, "cannot move the replica of a removed node");
                    return Ok(true);
                }
                Err(error) => return Err(error),
            }
            // The next call has the time for a whole step.
            if Instant::now() + STEP_WITHIN >= deadline {
                return Ok(false);
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// The node that gets the replica of a placed broker group from `removed`: in another zone than the other replicas, if
    /// possible, and the one with the fewest replicas. `None` if no node is free.
    fn free_node(&self, status: &ClusterStatus, group: &GroupStatus, removed: NodeId) -> Option<NodeId> {
        let placement = group.placed.as_ref()?;
        let runs = |id: NodeId| status.nodes.iter().any(|node| node.info.id == id && node.alive);
        let earlier = earlier_target(placement, &group.voters, removed, runs);
        // With an odd number of nodes no move has added one. An operator may have taken that vote, so a free node comes first.
        if earlier.is_some() && placement.len().is_multiple_of(2) {
            return earlier;
        }
        // This node was the target of a single replica's move. A successor would be a second voter, and either could stop the group.
        if placement.len() == 2 && !group.voters.contains(&removed) {
            return None;
        }
        let catalog = self.router.catalog.latest();
        let replicas = |id: NodeId| catalog.placements.values().filter(|nodes| nodes.contains(&id)).count();
        let is_full =
            |id: NodeId| status.disks.iter().any(|(node, disk)| *node == id && disk.level > DiskLevel::Warn);
        let is_placed = |id: NodeId| placement.contains(&id);
        let has_room =
            |info: &&NodeInfo| !is_full(info.id) && self.check_room(status, group.group, info.id).is_ok();
        let mut free: Vec<&NodeInfo> = unplaced(status, group).filter(has_room).collect();
        free.sort_by_key(|info| (replicas(info.id), info.id));
        // The other replicas stay where they are, so they come first.
        let all = status.nodes.iter().map(|node| &node.info);
        let nodes = all.filter(|info| is_placed(info.id) && info.id != removed).chain(free);
        let nodes: Vec<Located<'_>> = nodes.map(located).collect();
        let mut chosen = spread(&nodes, placement.len()).into_iter().map(|node| NodeId(node.node));
        chosen.find(|id| !is_placed(*id)).or(earlier)
    }
}

/// Whether `removed` can leave a placed broker group only if its replica moves.
fn needs_move(group: &GroupStatus, removed: NodeId) -> bool {
    group.placed.is_some() && group.voters == [removed] && able_learners(group, removed).is_empty()
}

/// The nodes that could get a replica of a placed broker group, if they have the space.
fn unplaced<'a>(status: &'a ClusterStatus, group: &'a GroupStatus) -> impl Iterator<Item = &'a NodeInfo> {
    let able = status.nodes.iter().filter(|node| node.alive && !node.joining && !node.draining);
    able.map(|node| &node.info).filter(|info| group.placed.as_ref().is_some_and(|it| !it.contains(&info.id)))
}

/// The learners that can get the vote of `removed` at once.
fn able_learners(group: &GroupStatus, removed: NodeId) -> Vec<NodeId> {
    let replicas = group.replicas.iter().filter(|replica| replica.role != ROLE_REJOINING);
    replicas
        .map(|replica| replica.node)
        .filter(|id| *id != removed && !group.voters.contains(id) && is_caught_up(group, *id))
        .collect()
}

/// The node that an earlier attempt has chosen for the replica of `removed`.
///
/// After `cluster recover`, the lost nodes have no votes either. So a node that runs comes first, and a node that is down counts
/// only if the placement has an even number of nodes.
fn earlier_target(
    placement: &[NodeId],
    voters: &[NodeId],
    removed: NodeId,
    runs: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    if !is_moving(placement.len(), voters) {
        return None;
    }
    let learners = placement.iter().copied().filter(|id| *id != removed && !voters.contains(id));
    learners.min_by_key(|id| !runs(*id)).filter(|id| runs(*id) || placement.len().is_multiple_of(2))
}

#[cfg(test)]
mod tests {
    use super::{NodeId, earlier_target};

    #[test]
    fn a_move_continues_to_the_node_that_runs_and_not_to_a_lost_one() {
        let target = |placement: &[NodeId], running: u64| {
            earlier_target(placement, &[NodeId(1)], NodeId(2), |id| id == NodeId(running))
        };
        let nodes = [1, 2, 3, 4].map(NodeId);
        assert_eq!(target(&nodes[..3], 4), None, "no move has begun");
        assert_eq!(target(&nodes, 4), Some(NodeId(4)));
        assert_eq!(target(&nodes, 3), Some(NodeId(3)));
    }
}
