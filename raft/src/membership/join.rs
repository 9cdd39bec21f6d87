//! Gives a new node its replicas and votes, then removes the node that it replaces.
//!
//! The new node does this itself, in steps that may be repeated. If it restarts in the middle, it continues. In each
//! Raft group it becomes a replica and waits until it has all entries. It gets a vote if it replaces a voter: a node
//! of the same name whose data is lost. It also gets a vote if the Raft group may have more votes: the largest odd
//! number of nodes, up to five. If a zone has so many votes that its loss would stop the Raft group, votes move to other
//! zones ([`next_vote`]). The replaced node loses its votes and its replicas, and is removed from the cluster.
//!
//! A Raft group without a leader does not delay the others. But the node has not joined, and the replaced node stays a member,
//! until each of their groups has a leader or was given up: the replaced node may have the last copy.
//!
//! Several nodes can join at once. Each changes one vote at a time, and only while the voters are those that it decided
//! from. The last one to get all entries sees the others, and gives them the votes that they did not need before.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use machine::MetaAction;
use machine::catalog::NodeInfo;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use placement::zones::{Located, next_vote};
use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::group::rejoin::ROLE_REJOINING;
use crate::latest::Latest;
use crate::membership::lost::{lost, status_of};
use crate::membership::moves::may_grow;
use crate::membership::{Membership, former, identity};
use crate::reports::status::{ClusterStatus, GroupStatus, was_in_place_of};
use crate::routing::cluster::located;

/// Timeout of one step. After it the state of the cluster is checked again.
const STEP_WITHIN: Duration = Duration::from_secs(5);
/// Pause between two rounds.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// How often a node checks whether it must join again.
const LOOK_AGAIN_EVERY: Duration = Duration::from_secs(1);
/// A replica counts as caught up if it lacks at most this number of entries. Under load it always lacks some.
pub(super) const CAUGHT_UP_WITHIN: u64 = 1024;
/// A replica that no leader has reached for this time asks whether it is still a member. A change of the members takes less.
const UNHEARD_FOR: Duration = Duration::from_secs(5);
/// Interval at which a lasting problem is logged.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Whether a node's replica has applied almost all entries that its leader has committed: see [`CAUGHT_UP_WITHIN`].
pub(crate) fn is_caught_up(status: &GroupStatus, node: NodeId) -> bool {
    let replica = status.replicas.iter().find(|replica| replica.node == node);
    let applied = replica.map_or(0, |replica| replica.applied_index);
    status.leader.is_some() && applied > 0 && applied + CAUGHT_UP_WITHIN >= status.committed
}

impl Membership {
    /// Joins the cluster whenever this node has not finished that, until it stops.
    pub(super) async fn stay_joined(self: Arc<Self>) {
        let mut ticks = self.router.ticks(LOOK_AGAIN_EVERY);
        loop {
            if !self.reports.has_joined() {
                if self.identity.get().joined {
                    self.reports.set_joined(false);
                    self.identity.note(|identity| identity.joined = false);
                }
                self.join_groups().await;
            }
            if !ticks.next().await {
                return;
            }
        }
    }

    async fn join_groups(&self) {
        tracing::info!(node = %self.router.id, "joining: getting replicas and votes");
        let mut logged = Instant::now();
        while !self.router.is_stopping() {
            match self.join_groups_once().await {
                Ok(true) => break,
                Ok(false) => {}
                Err(error) if logged.elapsed() >= LOG_EVERY => {
                    logged = Instant::now();
                    tracing::warn!(%error, "this node has not joined yet");
                }
                Err(error) => tracing::debug!(%error, "not joined yet"),
            }
            if self.router.unless_stopped(sleep(LOOK_EVERY)).await.is_none() {
                return;
            }
        }
        if self.router.is_stopping() {
            return;
        }
        // Deletes the old data first: a node that has joined does not run this again.
        let catalog = self.router.catalog.latest();
        let tag = self.identity.get().tag;
        if let Err(error) = former::delete_replaced(&identity::former(&self.setup.data), tag, &catalog) {
            tracing::warn!(%error, "cannot delete the data from before this node was removed");
        }
        self.reports.set_joined(true);
        self.identity.note(|identity| identity.joined = true);
        tracing::info!(node = %self.router.id, "joined: this node has its replicas and votes");
    }

    /// Adds a replica on this node to a Raft group that other nodes have founded.
    pub(super) async fn become_replica(&self, group: &Group) {
        while !self.router.is_stopping() {
            match self.is_placed_here(group.id).await {
                // The replica moved to another node while this one was down. The leader must not add it again.
                Some(false) => return,
                Some(true) => {
                    let until = Instant::now() + STEP_WITHIN;
                    match self.change_replica(group.id, self.router.id, true, until).await {
                        Ok(()) => return,
                        Err(error) => tracing::debug!(group = %group.id, %error, "no replica yet"),
                    }
                }
                None => {}
            }
            if self.router.unless_stopped(sleep(LOOK_EVERY)).await.is_none() {
                return;
            }
        }
    }

    /// Makes a replica a member again if no leader reaches it. A move, a removal or a replacement that was interrupted may have
    /// taken it out of its Raft group, while `meta` still has it here. Never returns.
    pub(super) async fn stay_replica(&self, group: &Group) {
        loop {
            sleep(UNHEARD_FOR).await;
            let is_unheard = group.contact.last().is_none_or(|heard| heard.at.elapsed() >= UNHEARD_FOR);
            let is_left_out = is_unheard && !group.raft_state().leads() && !group.recovery.vote_lost();
            if is_left_out && !group.has_moved() && self.is_placed_here(group.id).await == Some(true) {
                let _ =
                    self.change_replica(group.id, self.router.id, true, Instant::now() + STEP_WITHIN).await;
            }
        }
    }

    /// One round over all Raft groups. Returns whether nothing is left to do.
    async fn join_groups_once(&self) -> Result<bool, RequestError> {
        let predecessors = self.predecessors();
        let before = self.reports.status().await;
        let is_led = |id: RaftGroupId| status_of(&before, id).is_some_and(|group| group.leader.is_some());
        if !is_led(RaftGroupId::META) {
            return Err(RequestError::NoLeader { group: RaftGroupId::META });
        }
        self.take_over_placements(&predecessors, &before).await?;
        // `meta` comes last: until then its catalog shows which node this one replaces.
        let mut groups: Vec<&Group> = self.router.groups.values().filter(|group| is_led(group.id)).collect();
        groups.rotate_left(1);
        for group in &groups {
            self.change_replica(group.id, self.router.id, true, Instant::now() + STEP_WITHIN).await?;
        }
        if groups.iter().any(|group| group.recovery.bars_votes()) {
            return Ok(false);
        }
        // A node that has just started is not connected to all others yet, and votes only move while all voters run.
        let members = self.router.nodes();
        let until = Instant::now() + STEP_WITHIN;
        let others = members.iter().map(|info| info.id).filter(|id| !predecessors.contains(id));
        join_all(others.map(|id| self.answers(id, until))).await;
        // Checked again, because a replaced node may only have been slow.
        let predecessors = self.predecessors();
        // Only now: of two nodes that join at once, one must see that the other is complete.
        let status = self.reports.status().await;
        // An old catalog lacks placements and retirements.
        let catalog = self.requests.confirmed_catalog(Instant::now() + STEP_WITHIN).await?.catalog;
        let is_needed = |group: &RaftGroupId| {
            predecessors.iter().chain([&self.router.id]).any(|id| catalog.is_in_placement(*id, *group))
        };
        let (led, leaderless): (Vec<RaftGroupId>, Vec<RaftGroupId>) =
            self.router.all_groups().into_iter().filter(is_needed).partition(|id| is_led(*id));
        if !led.iter().all(|id| groups.iter().any(|group| group.id == *id)) {
            return Ok(false);
        }
        let mut joined = Vec::with_capacity(groups.len());
        for group in groups {
            let Some(status) =
                status_of(&status, group.id).filter(|status| is_caught_up(status, self.router.id))
            else {
                return Ok(false);
            };
            joined.push(status);
        }
        for group in joined {
            self.get_votes(group, &predecessors).await?;
        }
        if let Some(group) = leaderless.first() {
            return Err(self.without_leader(&status, *group));
        }
        for predecessor in predecessors {
            for group in led.iter().copied() {
                self.change_replica(group, predecessor, false, Instant::now() + STEP_WITHIN).await?;
            }
            self.remove_member(predecessor, Instant::now() + STEP_WITHIN).await?;
            tracing::info!(node = %predecessor, by = %self.router.id, "removed a node that had lost its data, after replacing it");
        }
        Ok(true)
    }

    /// The reason why this node waits for a Raft group without a leader.
    fn without_leader(&self, status: &ClusterStatus, group: RaftGroupId) -> RequestError {
        match status_of(status, group).is_some_and(|known| self.is_lost(status, known)) {
            true => lost(group),
            false => RequestError::NoLeader { group },
        }
    }

    /// Takes over the placements of the nodes that this one replaces, in broker groups that [`may_grow`]. In others it would get an
    /// empty replica that nothing fills.
    async fn take_over_placements(
        &self,
        predecessors: &[NodeId],
        status: &ClusterStatus,
    ) -> Result<(), RequestError> {
        let catalog = self.router.catalog.latest();
        for (group, placement) in catalog.placements.iter().filter(|(group, _)| may_grow(status, **group)) {
            if !placement.contains(&self.router.id) && predecessors.iter().any(|id| placement.contains(id)) {
                let place = MetaAction::Place { group: *group, node: self.router.id, placed: true };
                self.router.change(place, Instant::now() + STEP_WITHIN).await?;
            }
        }
        Ok(())
    }

    /// The nodes with the same name that do not answer: older ones, and those that ran in the place of this one.
    fn predecessors(&self) -> Vec<NodeId> {
        let own = self.router.own();
        let members = self.router.nodes();
        let namesakes = members
            .iter()
            .filter(|info| (info.name == own.name && info.id < own.id) || was_in_place_of(&own, info));
        namesakes.map(|info| info.id).filter(|id| !self.router.presence.is_up(*id)).collect()
    }

    /// Gives votes to this node and others, or takes them, if the Raft group needs that: see the head of this file.
    async fn get_votes(&self, status: &GroupStatus, predecessors: &[NodeId]) -> Result<(), RequestError> {
        let mut voters = status.voters.clone();
        while let Some((node, votes)) = self.next_vote(status, &voters, predecessors) {
            let until = Instant::now() + STEP_WITHIN;
            let change = self.change_voters_from(&voters, status.group, node, votes, until).await?;
            if !change.done {
                // Another node may have changed them. The next round begins with the current voters.
                let reason = match change.behind {
                    0 => format!("the voters of {} are changing", status.group),
                    behind => format!("node {node} is {behind} entries behind in {}", status.group),
                };
                return Err(RequestError::Unknown { reason });
            }
            voters = change.voters;
        }
        Ok(())
    }

    /// The next change of the voters: a node, and whether it gets a vote or loses it.
    fn next_vote(
        &self,
        status: &GroupStatus,
        voters: &[NodeId],
        predecessors: &[NodeId],
    ) -> Option<(NodeId, bool)> {
        if let Some(replaced) = voters.iter().copied().find(|id| predecessors.contains(id)) {
            // The replaced node is down. Of three voters it loses its vote first: as the fourth one, this node could stop the
            // Raft group if it failed.
            let is_next = voters.len() == 3 || voters.contains(&self.router.id);
            return Some(if is_next { (replaced, false) } else { (self.router.id, true) });
        }
        let members = self.router.nodes();
        let placement = self.router.placement(status.group);
        let stays = |info: &&NodeInfo| placement.contains(&info.id) && !predecessors.contains(&info.id);
        let mut nodes: Vec<Located<'_>> = members.iter().filter(stays).map(located).collect();
        // This node is the first to get a vote.
        nodes.sort_by_key(|node| node.node != self.router.id.0);
        let is_rebuilt = |id: NodeId| {
            status.replicas.iter().any(|replica| replica.node == id && replica.role == ROLE_REJOINING)
        };
        let runs = |id: u64| self.router.presence.is_up(NodeId(id)) && !is_rebuilt(NodeId(id));
        let voters: Vec<u64> = voters.iter().map(|id| id.0).collect();
        next_vote(&nodes, &voters, runs).map(|(id, votes)| (NodeId(id), votes))
    }
}
