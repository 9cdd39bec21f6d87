//! Moves a replica of a broker group from one node to another.
//!
//! The steps are entries of a log or commands of `meta`, and each may be repeated. `meta` adds the new node to the
//! placement. The new node gets a replica, then all entries, then a vote. The old node transfers its leadership, if
//! it has it, and loses its vote and its replica. `meta` removes it from the placement. There is one change of the
//! membership at a time, and the number of votes does not drop before the new node has all entries. The old node
//! deletes its data itself, at its next start: see [`Membership::mark_moved_replicas`]. If the replica moves back before
//! that, it continues with this data: [`Membership::take_back`].
//!
//! An old node that is down loses its vote just before the new one gets one. If both votes counted, the quorum could be
//! larger, and the failure of the new node would stop the broker group.
//!
//! A broker group with fewer than three replicas grows by the first steps of a move: see [`Membership::prepare_voter`].

use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use machine::{MetaAction, full_placement};
use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::group::rejoin::ROLE_REJOINING;
use crate::latest::Latest;
use crate::membership::Membership;
use crate::membership::join::CAUGHT_UP_WITHIN;
use crate::membership::lost::status_of;
use crate::membership::voters::VoterChange;
use crate::reports::status::{ClusterStatus, GroupStatus};
use crate::routing::Reply;
use crate::routing::route::{Leader, invalid};
use crate::routing::submit::done;

/// Timeout of one step of a move.
const STEP_WITHIN: std::time::Duration = std::time::Duration::from_secs(4);
/// Maximum wait for `meta` to confirm a placement. The callers ask again, and have other work meanwhile.
const PLACEMENT_WITHIN: std::time::Duration = std::time::Duration::from_secs(2);
/// Pause before the answer that a new voter is not ready. The callers ask again at once.
const ASK_AGAIN_AFTER: std::time::Duration = std::time::Duration::from_millis(200);
/// The number of nodes to which a placement can grow. One more would look like an unfinished move, and block other moves.
const GROWS_TO: usize = 3;
/// The removal of one of five nodes leaves four, which looks like an unfinished move, too.
const AFTER_A_REMOVAL: &str =
    "If a removal has left these nodes, first move one replica to the node among them that has no vote";

/// Progress of a move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Move {
    /// Whether the replica has moved.
    pub done: bool,
    /// Number of entries that the new replica lacks. `None` if the node has not opened it yet.
    pub behind: Option<u64>,
}

/// Whether a replica is moving to one of the `nodes` of a placed broker group. Until that is done, the group has an even
/// number of nodes. A group of two nodes has three, and not all of them have a vote.
pub(super) fn is_moving(nodes: usize, voters: &[NodeId]) -> bool {
    nodes.is_multiple_of(2) || (nodes == 3 && (1..3).contains(&voters.len()))
}

/// Whether a node may be added to the placement of a broker group. That ends the tickets of slow founders (see
/// [`decisions::may_found`]), so a quorum must be able to vote without them. A leader alone does not prove this: it keeps its
/// lease for a moment after a follower has stopped.
pub(super) fn may_grow(status: &ClusterStatus, group: RaftGroupId) -> bool {
    status_of(status, group).is_some_and(|group| {
        let able = group.replicas.iter().filter(|replica| replica.role != ROLE_REJOINING);
        let voting = able.filter(|replica| group.voters.contains(&replica.node)).count();
        group.leader.is_some() && 2 * voting > group.voters.len()
    })
}

/// The progress of a new replica that lacks too much to get a vote. `None` if it can get one.
fn progress_before_vote(status: &GroupStatus, node: NodeId) -> Option<Move> {
    let Some(replica) = status.replicas.iter().find(|replica| replica.node == node) else {
        return Some(Move::default());
    };
    let behind = status.committed.saturating_sub(replica.applied_index);
    let lacks = replica.role == ROLE_REJOINING || behind > CAUGHT_UP_WITHIN;
    lacks.then_some(Move { done: false, behind: Some(behind) })
}

impl Membership {
    /// Moves a replica of a broker group from one node to another. Works on it until the deadline. If the move is not
    /// done then, repeat the call, through any node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the broker group is on all nodes, the nodes do not fit, or another
    /// move is not finished.
    #[inline(never)]
    pub fn move_replica(
        &self,
        group: RaftGroupId,
        from: NodeId,
        to: NodeId,
        deadline: Instant,
    ) -> Reply<'_, Move> {
        self.reports.note_chosen_leaders();
        Box::pin(async move {
            let moved = Move { done: true, behind: Some(0) };
            self.router.must_exist(group)?;
            let placement = self.router.catalog.latest().placements.get(&group).cloned();
            let Some(placement) = placement else {
                return Err(invalid(errors::replica_everywhere(group)));
            };
            self.refuse_lost(&[group], deadline).await?;
            let status = self.reports.status().await;
            let known = status.groups.iter().find(|known| known.group == group);
            let voters = known.map_or(&[][..], |known| known.voters.as_slice());
            match (placement.contains(&from), placement.contains(&to)) {
                (false, true) => return Ok(moved),
                (false, false) => return Err(invalid(errors::replica_not_held(from, group))),
                (true, true) if from == to || !is_moving(placement.len(), voters) => {
                    return Err(invalid(errors::replica_held(to, group)));
                }
                (true, false) if placement.len() > 2 && placement.len().is_multiple_of(2) => {
                    let all: Vec<String> = placement.iter().map(ToString::to_string).collect();
                    let why = errors::replica_moves(group, all.join(", "));
                    return Err(invalid(why.followed_by(AFTER_A_REMOVAL)));
                }
                (true, true) | (true, false) => {}
            }
            let until = || deadline.min(Instant::now() + STEP_WITHIN);
            if !self.answers(to, until()).await {
                return Err(invalid(errors::node_no_answer(to)));
            }
            let grows_to = (!placement.contains(&to)).then_some(placement.len() + 1);
            if let Some(progress) = self.add_replica(&status, group, to, grows_to, deadline).await? {
                return Ok(progress);
            }
            let runs = status.nodes.iter().any(|node| node.info.id == from && node.alive);
            if !runs && voters.len() > 1 && voters.contains(&from) {
                let change = self.change_voters_from(&[], group, from, false, until()).await?;
                if !change.done {
                    return Ok(Move { done: false, behind: Some(0) });
                }
            }
            let change = self.change_voters_from(&[], group, to, true, until()).await?;
            if !change.done {
                return Ok(Move { done: false, behind: Some(change.behind) });
            }
            // `from` must stop leading. Any other leader will do.
            if self.known_leader(group) == Some(from)
                && let Err(error) = self.transfer_leadership(group, Some(to), until()).await
                && self.known_leader(group).is_none_or(|leader| leader == from)
            {
                return Err(error);
            }
            if !self.remove_replica(group, from, until()).await? {
                return Ok(Move { done: false, behind: Some(0) });
            }
            let place = MetaAction::Place { group, node: from, placed: false };
            self.router.change(place, until()).await.and_then(done)?;
            tracing::info!(%group, %from, %to, "replica moved");
            Ok(moved)
        })
    }

    /// Gives a node a replica of a placed broker group. Returns its progress, or `None` if it can get a vote now. `grows_to`: the
    /// most nodes that the placement may have with this one, if this one is not placed yet.
    async fn add_replica(
        &self,
        status: &ClusterStatus,
        group: RaftGroupId,
        node: NodeId,
        grows_to: Option<usize>,
        deadline: Instant,
    ) -> Result<Option<Move>, RequestError> {
        let until = || deadline.min(Instant::now() + STEP_WITHIN);
        let place = MetaAction::Place { group, node, placed: true };
        if let Some(nodes_max) = grows_to {
            self.check_room(status, group, node)?;
            if !may_grow(status, group) {
                self.until_may_grow(group, until()).await?;
            }
            // Only `meta` sees commands that run at the same time, so it must do the counting.
            let grow = match self.router.knows(FeatureLevel::COUNTED_PLACEMENTS) {
                true => MetaAction::GrowPlacement { group, node, nodes_max },
                false => place.clone(),
            };
            match self.router.change(grow, until()).await.and_then(done) {
                // The repeat of the call sees the other replica, and answers as if it had begun later.
                Err(RequestError::Rejected(why)) if why == full_placement() => {
                    return Ok(Some(Move::default()));
                }
                grown => grown?,
            }
        }
        self.change_replica(group, node, true, until()).await?;
        if let Some(progress) = status_of(status, group).and_then(|known| progress_before_vote(known, node)) {
            return Ok(Some(progress));
        }
        // This fails if the node is removed, and makes a running removal check again: see `removal.rs`.
        self.router.change(place, until()).await.and_then(done)?;
        Ok(None)
    }

    /// Fails if a node has no space for a replica of a broker group.
    pub(super) fn check_room(
        &self,
        status: &ClusterStatus,
        group: RaftGroupId,
        node: NodeId,
    ) -> Result<(), RequestError> {
        self.check_space(status, |id| usize::from(id == node && !status.has_data(node, group)))
    }

    /// Waits until a broker group [`may_grow`], for example through an election.
    async fn until_may_grow(&self, group: RaftGroupId, deadline: Instant) -> Result<(), RequestError> {
        while Instant::now() + ASK_AGAIN_AFTER < deadline {
            sleep(ASK_AGAIN_AFTER).await;
            if may_grow(&self.reports.status().await, group) {
                return Ok(());
            }
        }
        Err(RequestError::NoLeader { group })
    }

    /// Gives a replica to a node that is to vote in a placed broker group, if the group then has at most three. Returns the
    /// progress while that replica is not ready for its vote. `None`: the leader can give the vote, or refuse it.
    pub(super) async fn prepare_voter(
        &self,
        group: RaftGroupId,
        node: NodeId,
        deadline: Instant,
    ) -> Result<Option<VoterChange>, RequestError> {
        let was_placed =
            self.router.catalog.latest().placements.get(&group).map(|nodes| nodes.contains(&node));
        let Some(was_placed) = was_placed else { return Ok(None) };
        let until = || deadline.min(Instant::now() + STEP_WITHIN);
        let status = self.reports.status().await;
        let led = |id: RaftGroupId| status_of(&status, id).filter(|known| known.leader.is_some());
        let known = led(group).ok_or(RequestError::NoLeader { group })?;
        // A replica that exists can get its vote without `meta`.
        if known.voters.contains(&node) || (was_placed && led(RaftGroupId::META).is_none()) {
            return Ok(None);
        }
        let catalog = self.requests.confirmed_catalog(until()).await?.catalog;
        let Some(placement) = catalog.placements.get(&group) else { return Ok(None) };
        let is_placed = placement.contains(&node);
        if placement.len() + usize::from(!is_placed) > GROWS_TO {
            return Ok(None);
        }
        if !self.answers(node, until()).await {
            return if is_placed { Ok(None) } else { Err(invalid(errors::node_no_answer(node))) };
        }
        let grows_to = (!is_placed).then_some(GROWS_TO);
        let Some(progress) = self.add_replica(&status, group, node, grows_to, deadline).await? else {
            return Ok(None);
        };
        sleep(ASK_AGAIN_AFTER).await;
        Ok(Some(VoterChange {
            done: false,
            voters: known.voters.clone(),
            behind: progress.behind.unwrap_or(0),
        }))
    }

    fn known_leader(&self, group: RaftGroupId) -> Option<NodeId> {
        match self.router.leader(group) {
            Leader::Here => Some(self.router.id),
            Leader::At(leader) => Some(leader),
            Leader::Unknown => None,
        }
    }

    /// The broker groups with a replica on this node that `meta` has placed on other nodes.
    fn moved_elsewhere(&self, catalog: &Catalog) -> Vec<RaftGroupId> {
        let moved = |group: &RaftGroupId| {
            catalog.groups.contains(group) && !catalog.is_in_placement(self.router.id, *group)
        };
        self.router.groups.ids().filter(moved).collect()
    }

    /// Whether a Raft group has a replica on this node. `None` while `meta` does not confirm the placement.
    pub(super) async fn is_placed_here(&self, group: RaftGroupId) -> Option<bool> {
        if !self.router.catalog.latest().placements.contains_key(&group) {
            return Some(true);
        }
        let confirmed = self.requests.confirmed_catalog(Instant::now() + PLACEMENT_WITHIN).await.ok()?;
        Some(confirmed.catalog.is_in_placement(self.router.id, group))
    }

    /// Marks replicas that have moved to other nodes for deletion at the next start, in `node.json`. Two conditions
    /// must hold: a quorum of `meta` confirms that the replica is placed on other nodes, and the broker group has another leader and counts no
    /// vote of this node. `meta` alone is not enough: it may come from a backup of another cluster, and this replica
    /// may be the one that is needed. Returns whether some replicas must be checked again.
    pub(super) async fn mark_moved_replicas(&self) -> bool {
        self.retire_replicas();
        let own = self.router.catalog.latest();
        if self.moved_elsewhere(&own).is_empty() {
            return false;
        }
        let status = self.reports.status().await;
        // An old catalog may lack a replica that this node has just got.
        let Ok(confirmed) = self.requests.confirmed_catalog(Instant::now() + PLACEMENT_WITHIN).await else {
            return true;
        };
        let mut check_again = false;
        for id in self.moved_elsewhere(&confirmed.catalog) {
            let known = status.groups.iter().find(|status| status.group == id);
            let is_out = known.is_some_and(|known| {
                known.leader.is_some_and(|leader| leader != self.router.id)
                    && !known.voters.contains(&self.router.id)
            });
            let Some(group) = self.router.groups.get(id).filter(|_| is_out) else {
                check_again = true;
                continue;
            };
            tracing::info!(group = %id, "replica moved to another node: deleting its data at the next start");
            self.identity.note(|identity| {
                identity.leaving.insert(id);
            });
            group.set_moved(true);
        }
        check_again
    }

    /// Takes back a replica that had moved to another node. Its leader sends the missing entries.
    pub(super) fn take_back(&self, group: &Group) {
        // This comes first: a replica that is about to get a vote must not be deleted at the next start.
        let noted = self.identity.try_note(|identity| {
            identity.leaving.remove(&group.id);
        });
        match noted {
            Ok(()) => {
                tracing::info!(group = %group.id, "replica moved back: continuing with its old data");
                group.set_moved(false);
            }
            Err(error) => self.router.failure.tell(format!(
                "{} moves back to this node, but node.json cannot be written to keep its replica: {error}",
                group.id
            )),
        }
    }
}
