//! Gets a replica its vote back: see [`crate::group::rejoin`].
//!
//! A replica that may have lost its vote first asks the other replicas which leaders it may follow
//! ([`decisions::permit`]). Until then it accepts no entries: an older leader, which does not know that it was
//! replaced, would count it as a member of its quorum. It votes again when it has applied all that such a leader had.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use decisions::{Obstacle, ReplicaView, listen_time, obstacle, permit};
use futures::future::join_all;
use machine::catalog::Catalog;
use machine::names::{NodeId, RaftGroupId};
use proto::peer;
use store::commit_log::EntryId;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

use crate::group::Group;
use crate::group::rejoin::{Leadership, Loss, ROLE_REJOINING};
use crate::latest::Latest;
use crate::membership::Membership;
use crate::membership::bootstrap::Reminder;

/// How often the replica asks the other replicas, and checks whether it is complete.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Timeout for the answer of a peer, or of the leader of `meta`.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The leader of a Raft group according to the other members: the one with the newest term.
pub(super) async fn leader_elsewhere(node: &Membership, group: RaftGroupId) -> Option<NodeId> {
    let followed = node.other_replicas(group).await.into_iter().map(|view| view.followed);
    followed.filter(|leader| leader.node != NodeId(0)).max().map(|leader| leader.node)
}

fn view(node: NodeId, replica: &peer::ReplicaStatus) -> ReplicaView {
    let last = replica.last.map(|id| EntryId { term: id.term, leader: id.leader, index: id.index });
    // Older versions report only the index. The entry is of their term at most.
    let at_most = EntryId { term: replica.term, leader: replica.leader, index: replica.last_index };
    ReplicaView {
        node,
        votes: replica.role != ROLE_REJOINING,
        in_doubt: replica.in_doubt,
        followed: Leadership { term: replica.term, node: NodeId(replica.leader) },
        last: last.or((replica.last_index > 0).then_some(at_most)),
        voters: replica.voters.iter().copied().map(NodeId).collect(),
    }
}

impl Membership {
    /// Returns when the replica may vote again.
    pub(super) async fn regain_vote(&self, group: &Group) {
        let oldest = SetOnce::new();
        let catch_up = async {
            let mut from = Leadership::default();
            if group.recovery.vote_lost() {
                from = *oldest.wait().await;
                // The leader sends no entries to a replica that it does not know.
                self.become_replica(group).await;
            }
            self.until_complete(group, from).await;
        };
        tokio::select! {
            biased;
            () = self.ask_for_permit(group, &oldest), if group.recovery.vote_lost() => {}
            () = catch_up => {}
        }
        self.allow_votes(group);
        tracing::info!(group = %group.id, "this replica is complete");
    }

    /// Asks the other replicas until this one has all that they can permit. Sets the first leader that it may follow. Never returns.
    async fn ask_for_permit(&self, group: &Group, oldest: &SetOnce<Leadership>) {
        let in_doubt = group.recovery.is_in_doubt();
        if in_doubt {
            self.learn_present_members(group).await;
        }
        let mut reminder = Reminder::new();
        loop {
            // The replica has moved away, or its group was given up.
            while group.has_moved() {
                sleep(ANSWER_WITHIN).await;
            }
            let others = self.other_replicas(group.id).await;
            let own = view(self.router.id, &self.reports.replica_status(group));
            let placement = self.router.catalog.latest().placements.get(&group.id).cloned();
            // If the only voter is an earlier image, only a node without a vote has the later entries.
            let is_alone = own.voters == [self.router.id] && others.iter().all(|view| view.last <= own.last);
            // The nodes that a restored cluster has only from its backup never had its entries, and nobody calls them.
            let all =
                || (in_doubt && is_alone).then(|| self.own_members().iter().map(|info| info.id).collect());
            let placement = placement.or_else(all);
            match permit(&own, &others, placement.as_ref()) {
                Ok(permit) => {
                    group.recovery.follow_from(permit.oldest);
                    let _ = oldest.set(permit.oldest);
                    let is_outdated = group.recovery.loss() == Some(Loss::Outdated);
                    match permit.longest.map(|longest| (longest, obstacle(&own, is_outdated, &others))) {
                        Some((_, Some(obstacle))) => reminder.waits_for(&self.choice(group.id, obstacle)),
                        Some((longest, None)) => {
                            tracing::info!(group = %group.id, ?longest, "all voters have answered: the longest log may be elected");
                            group.recovery.elect_from(longest);
                            group.start_campaigning(self.router.id).await;
                            return pending().await;
                        }
                        None if in_doubt => {}
                        None => return pending().await,
                    }
                }
                Err(silent) => reminder.waits_for(&self.missing_answers(group.id, in_doubt, &silent)),
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// An earlier image names the voters of its time, and this node may have been the only one. So a replica in doubt first
    /// listens for calls of nodes that joined later, or reads the present placement. Never returns if the replica has moved since.
    async fn learn_present_members(&self, group: &Group) {
        if group.id == RaftGroupId::META {
            group.until_initialized().await;
            if group.voters() == [self.router.id] {
                sleep(listen_time(&self.router.own().peer, !self.seeds.is_empty(), false)).await;
                self.until_a_peer_answers().await;
            }
            return;
        }
        let is_here = |catalog: &Arc<Catalog>| catalog.is_in_placement(self.router.id, group.id);
        while !is_here(&self.until_confirmed_catalog().await) {
            let _ = self.router.catalog.clone().wait_for(is_here).await;
        }
    }

    /// Waits for any peer, if this node knows of other members or seeds. They may have become voters since.
    async fn until_a_peer_answers(&self) {
        let (own, mut reminder) = (self.router.own(), Reminder::new());
        loop {
            let others = self.router.peers.ids();
            let is_alone = others.is_empty() && self.seeds.iter().all(|seed| *seed == own.peer);
            if is_alone || others.iter().any(|id| self.router.presence.is_up(*id)) {
                return;
            }
            reminder.waits_for(&self.missing_answers(RaftGroupId::META, true, &others));
            sleep(LOOK_EVERY).await;
        }
    }

    /// The catalog with all that `meta` has committed. Waits for a quorum of `meta` as long as it takes.
    pub(super) async fn until_confirmed_catalog(&self) -> Arc<Catalog> {
        loop {
            match self.requests.confirmed_catalog(Instant::now() + ANSWER_WITHIN).await {
                Ok(confirmed) => return confirmed.catalog,
                Err(_) => sleep(LOOK_EVERY).await,
            }
        }
    }

    /// What a replica waits for, with the way out.
    fn missing_answers(&self, group: RaftGroupId, in_doubt: bool, silent: &[NodeId]) -> String {
        let (node, data) = (self.router.id, self.setup.data.display());
        let names: Vec<String> = silent.iter().map(|id| format!("node {id}")).collect();
        let names =
            if names.is_empty() { "another node of the cluster".to_owned() } else { names.join(" and ") };
        match in_doubt {
            true => format!(
                "{names}: its replica of {group} may be older than what it has acknowledged, so it does not vote. If that node \
                 is lost for good, and this is the newest copy of this node's data, stop this node and run `ledgermq cluster \
                 repair {node} --data {data} --trust`"
            ),
            false => format!(
                "{names}: its replica of {group} is empty. If a majority of the replicas is lost, run `ledgermq cluster recover` \
                 on a node that has the data. If all replicas of a broker group are lost, run `ledgermq cluster give-up`"
            ),
        }
    }

    /// The choice that a replica in doubt leaves to an operator.
    fn choice(&self, group: RaftGroupId, obstacle: Obstacle) -> String {
        let (node, data) = (self.router.id, self.setup.data.display());
        let trust = format!("stop this node and run `ledgermq cluster repair {node} --data {data} --trust`");
        match obstacle {
            Obstacle::NoOtherReplica => format!(
                "an operator: it has the only replica of {group}, but the node has run with later data than {data} has. Start \
                 it with that data. If that is lost, accept the loss of the later messages: {trust}"
            ),
            Obstacle::LongestHasNoVote(other) => {
                let only =
                    if group == RaftGroupId::META { String::new() } else { format!(" --group {group}") };
                format!(
                    "an operator: node {other} has more of {group} than any voter, but it has no vote. To keep its messages, \
                     stop node {other} and run `ledgermq cluster recover --data DIR{only}` there. To give them up, {trust}"
                )
            }
        }
    }

    /// The replicas of the other members that answer.
    pub(super) async fn other_replicas(&self, group: RaftGroupId) -> Vec<ReplicaView> {
        let members = self.router.nodes();
        let others = members.iter().map(|info| info.id).filter(|id| *id != self.router.id);
        let asked = others.map(|id| async move { Some(view(id, &self.replica_of(group, id).await?)) });
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn replica_of(&self, group: RaftGroupId, id: NodeId) -> Option<peer::ReplicaStatus> {
        let answer = self.router.status_of_peer(id, ANSWER_WITHIN).await?;
        answer.replicas.into_iter().find(|replica| replica.group == group.0)
    }

    /// Allows the replica to vote.
    pub(super) fn allow_votes(&self, group: &Group) {
        if group.id == RaftGroupId::META {
            // From now on the catalog gives tickets, but none for the broker groups that it has already.
            let catalog = group.replica().catalog();
            self.follow_groups(&catalog);
        }
        match group.recovery.end(&group.dir) {
            Ok(()) => group.campaign_if_allowed(),
            Err(error) => {
                self.router
                    .failure
                    .tell(format!("{} is complete, but that cannot be recorded: {error}", group.id));
            }
        }
    }

    /// Returns when the replica has applied the whole log that a leader had when the replica first asked it. Its own log proves
    /// nothing: that of a replica in doubt may end with entries that were never committed.
    async fn until_complete(&self, group: &Group, oldest: Leadership) {
        tracing::warn!(group = %group.id, "this replica catches up with its peers: it cannot vote until it is complete");
        let mut goal: Option<(Leadership, u64)> = None;
        loop {
            sleep(LOOK_EVERY).await;
            let Some(leader) = group.followed().filter(|leader| *leader >= oldest) else { continue };
            if group.serves(self.router.id) {
                return;
            }
            if goal.is_none_or(|(asked, _)| asked != leader) {
                let replica = self.replica_of(group.id, leader.node).await;
                let leads =
                    |replica: &peer::ReplicaStatus| replica.role == "leader" && replica.term == leader.term;
                goal = replica.filter(leads).map(|replica| (leader, replica.last_index));
            }
            // With a gap in its log the replica is not complete, however far the log reaches.
            let applied = group.raft_state().applied;
            if goal.is_some_and(|(_, index)| applied >= index) && !group.store.is_rebuilding() {
                return;
            }
        }
    }
}
