//! Gives up a lost broker group, and takes its replicas out of service.
//!
//! One entry of `meta` retires the group and gives its queues to a successor. A replica of a retired group may be the last copy
//! of acknowledged messages: it answers nothing any more, but no node deletes it (rule R6).

use std::cmp::Reverse;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::catalog::{Catalog, NodeInfo};
use machine::features::FeatureLevel;
use machine::limits::BROKER_GROUPS_MAX;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use machine::{MetaAction, Successor};
use placement::zones::{Located, VOTERS_MAX, choose_voters, spread};
use proto::peer::{GivenUpRequest, GivenUpResponse};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use crate::latest::Latest;
use crate::membership::Membership;
use crate::membership::bootstrap::Reminder;
use crate::membership::founders::can_found;
use crate::membership::lost::status_of;
use crate::peers::pool::Lane;
use crate::reports::status::{ClusterStatus, GroupStatus, NodeStatus};
use crate::routing::Reply;
use crate::routing::cluster::{located, no_such_group};
use crate::routing::route::invalid;
use crate::routing::submit::done;

/// Timeout of one attempt to confirm the catalog after a start. The node may ask a leader that was lost meanwhile.
pub(super) const CONFIRM_WITHIN: Duration = Duration::from_secs(2);
/// Pause between two attempts.
const CONFIRM_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// What is left of a lost broker group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remains {
    /// The running nodes whose replica has entries, each with its last index. The best one for a recovery comes first.
    pub survivors: Vec<(NodeId, u64)>,
    /// The same for replicas that have moved away. They can only be salvaged.
    pub moved: Vec<(NodeId, u64)>,
    /// The nodes with a replica that do not answer. Their data may still exist.
    pub silent: Vec<NodeId>,
    /// The feature level to which the cluster must be raised to give up the group, if it is below it.
    pub raises_level: Option<FeatureLevel>,
}

impl Membership {
    /// What is left of a lost broker group. Changes nothing.
    ///
    /// # Errors
    /// As [`Membership::give_up_group`], and if the group was given up already.
    #[inline(never)]
    pub fn remains(&self, group: RaftGroupId, deadline: Instant) -> Reply<'_, Remains> {
        Box::pin(async move {
            let (status, lost) = self.check_lost(group, deadline).await?;
            // The first leader writes the entries up to 1.
            let mut replicas: Vec<_> = lost.on_disks().filter(|replica| replica.last_index > 1).collect();
            // Not by what is applied: after a restart a replica applies nothing until it has a leader.
            // The last entries of a longer log with an older term were never committed.
            replicas.sort_by_key(|it| Reverse((it.last_term, it.last_index, lost.voters.contains(&it.node))));
            let placement = self.router.placement(group);
            let ends = replicas.iter().map(|replica| (replica.node, replica.last_index));
            let (survivors, moved) = ends.partition(|(node, _)| placement.contains(node));
            let silent = status.nodes.iter().filter(|node| !node.alive).map(|node| node.info.id);
            Ok(Remains {
                survivors,
                moved,
                silent: silent.filter(|id| placement.contains(id)).collect(),
                raises_level: self.missing_level(&status, group)?,
            })
        })
    }

    /// Gives up a lost broker group with all that it stores, and waits until its successor has a leader. Returns the successor,
    /// which has the same queues, empty. Raises the cluster to [`FeatureLevel::LIFE_CYCLE`] if necessary. May be repeated,
    /// through any node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the group has a leader, a quorum of its voters runs, no node can begin its
    /// successor, or a node cannot read the feature level. [`RequestError::NoLeader`] if `meta` or the successor has none.
    #[inline(never)]
    pub fn give_up_group(&self, group: RaftGroupId, deadline: Instant) -> Reply<'_, RaftGroupId> {
        Box::pin(async move {
            if !self.router.is_retired(group) {
                let (status, lost) = self.check_lost(group, deadline).await?;
                let successor = self.choose_successor(&status, &lost)?;
                if let Some(level) = self.missing_level(&status, group)? {
                    self.router
                        .change(MetaAction::RaiseFeatureLevel(level), deadline)
                        .await
                        .and_then(done)?;
                }
                self.router
                    .change(MetaAction::GiveUpGroup { group, successor }, deadline)
                    .await
                    .and_then(done)?;
            }
            let seen = self.router.until_catalog(deadline, |catalog| catalog.retired.contains_key(&group));
            let successor = seen.await.and_then(|catalog| catalog.successor_of(group));
            let reason = "this node does not know the new broker groups yet";
            let successor = successor.ok_or_else(|| RequestError::Unknown { reason: reason.to_owned() })?;
            self.until_led(successor, deadline).await?;
            Ok(successor)
        })
    }

    /// Fails unless a broker group is lost, and stays so for a while. Returns the last status of the cluster and of the group.
    async fn check_lost(
        &self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> Result<(ClusterStatus, GroupStatus), RequestError> {
        if group == RaftGroupId::META {
            let why = "meta cannot be given up: continue from a replica that is left with `ledgermq cluster recover`";
            return Err(invalid(why.into()));
        }
        self.router.must_exist(group)?;
        let (status, found) = self.watch_for_loss(vec![group], deadline).await;
        let known = status_of(&status, group).cloned().ok_or_else(|| no_such_group(group))?;
        if found.is_none() {
            return Err(invalid(match known.leader {
                Some(leader) => errors::group_is_led(group, leader),
                None => errors::group_can_elect(group),
            }));
        }
        // A node that is disconnected sees every group as lost.
        if status_of(&status, RaftGroupId::META).is_none_or(|meta| meta.leader.is_none()) {
            return Err(RequestError::NoLeader { group: RaftGroupId::META });
        }
        Ok((status, known))
    }

    /// The feature level that the cluster still needs to give up a group. The usual way to raise it needs an answer of every
    /// node, and the nodes of a lost group can neither answer nor be removed. If one returns with an older version, it stops.
    fn missing_level(
        &self,
        status: &ClusterStatus,
        group: RaftGroupId,
    ) -> Result<Option<FeatureLevel>, RequestError> {
        let level = FeatureLevel::LIFE_CYCLE;
        let Err(refusal) = self.router.needs(level) else { return Ok(None) };
        let placement = self.router.placement(group);
        let allows = |node: &NodeStatus| match status.programs.iter().find(|(id, _)| *id == node.info.id) {
            Some((_, program)) => program.reads_up_to >= level,
            None => placement.contains(&node.info.id) && !self.router.presence.is_up(node.info.id),
        };
        if status.nodes.iter().all(allows) { Ok(Some(level)) } else { Err(refusal) }
    }

    /// A new broker group with the same kind of placement as the lost one, on nodes that run.
    fn choose_successor(
        &self,
        status: &ClusterStatus,
        lost: &GroupStatus,
    ) -> Result<Successor, RequestError> {
        let catalog = self.router.catalog.latest();
        if catalog.last_group() >= BROKER_GROUPS_MAX {
            return least_used(&catalog, status).ok_or(RequestError::NoLeader { group: lost.group });
        }
        let placed = |id: NodeId| catalog.placements.values().filter(|nodes| nodes.contains(&id)).count();
        let mut running: Vec<&NodeInfo> =
            status.nodes.iter().filter(|node| node.alive).map(|node| &node.info).collect();
        // A full disk must not keep the operator from replacing a lost broker group.
        let has_space =
            |id: NodeId| self.check_logs_fit(status, |node| usize::from(node == id), |_| 0).is_ok();
        running.sort_by_key(|info| (!has_space(info.id), placed(info.id), info.id));
        running.retain(|info| can_found(status, info.id));
        let able: Vec<Located<'_>> = running.into_iter().map(located).collect();
        // A replica that was moving made the number even.
        let replicas = lost.placed.as_ref().map(|placed| placed.len().saturating_sub(1) / 2 * 2 + 1);
        let chosen = match replicas {
            Some(replicas) => spread(&able, replicas.max(lost.voters.len().min(VOTERS_MAX))),
            // Two voters have two copies, and a node that joins becomes the third.
            None if able.len() == 2 => able,
            None => choose_voters(&able, VOTERS_MAX),
        };
        let founders: Vec<NodeId> = chosen.iter().map(|node| NodeId(node.node)).collect();
        if founders.is_empty() {
            return Err(invalid(
                "no node can begin a broker group: all that answer are still joining".into(),
            ));
        }
        // A placed broker group begins only while its founders are its whole placement: see `decisions::may_found`.
        let others: Option<Vec<NodeId>> = replicas.map(|_| Vec::new());
        let gets = |id: NodeId| founders.contains(&id) || replicas.is_none();
        self.check_logs_fit(status, |node| usize::from(gets(node)), |_| 0)?;
        Ok(Successor::New { founders, others })
    }

    /// Takes this node's replicas of retired broker groups out of service. Their data stays.
    pub(super) fn retire_replicas(&self) {
        for group in self.router.groups.open().filter(|group| self.router.is_retired(group.id)) {
            if self.identity.get().leaving.contains(&group.id) {
                self.identity.note(|identity| {
                    identity.leaving.remove(&group.id);
                });
            }
            if !group.has_moved() {
                group.set_moved(true);
                tracing::warn!(
                    group = %group.id, data = %group.dir.display(),
                    "this broker group was given up: its replica is kept for `ledgermq log salvage`"
                );
            }
        }
    }

    /// Lets the broker groups serve once a quorum of `meta` has confirmed the catalog, however long that takes: see
    /// [`crate::routing::Router::may_serve`].
    pub(super) async fn catch_up_with_retirements(self: Arc<Self>) {
        let confirmed = async {
            let mut reminder = Reminder::new();
            while self.requests.confirmed_catalog(Instant::now() + CONFIRM_WITHIN).await.is_err() {
                if let Some(group) = self.router.broker_groups().find(|group| self.router.awaits_meta(*group))
                {
                    reminder.waits_for(&format!(
                        "a leader of meta: {group} may have been given up while this node was down. Start a majority of the nodes, and check this node's links to them"
                    ));
                }
                sleep(CONFIRM_AGAIN_AFTER).await;
            }
        };
        let confirmed = async {
            tokio::select! {
                biased;
                () = confirmed => {}
                never = self.ask_peers_what_was_given_up() => match never {},
            }
        };
        // A node without a cluster has no earlier data.
        if self.identity.get().unfounded || self.router.unless_stopped(confirmed).await.is_some() {
            self.retire_replicas();
            let _ = self.router.groups.checked.set(());
        }
    }

    /// The link to the leader of `meta` may be the only broken one. A peer's confirmation is as good as this node's own, because it
    /// begins after this node's start. A peer that cannot confirm answers with an error.
    async fn ask_peers_what_was_given_up(&self) -> Infallible {
        let ask = |id: NodeId| async move {
            self.router.peers.client(id, Lane::Control).ok()?.given_up(GivenUpRequest {}).await.ok()
        };
        let groups = self.until_a_peer_confirms(ask).await.into_inner().groups;
        let _ = self.router.groups.given_up.set(groups.into_iter().map(RaftGroupId).collect());
        tracing::info!("a peer has confirmed which broker groups exist");
        std::future::pending().await
    }

    /// Asks all peers that are up, again and again, and returns the first answer. It begins with a pause, in which this node mostly
    /// gets its own confirmation.
    pub(super) async fn until_a_peer_confirms<T, F>(&self, ask: impl Fn(NodeId) -> F) -> T
    where
        F: Future<Output = Option<T>>,
    {
        loop {
            sleep(self.router.peers.answer_wait()).await;
            let mut peers = self.router.peers.ids();
            peers.retain(|id| self.router.presence.is_up(*id));
            let mut answers: FuturesUnordered<_> =
                peers.into_iter().map(|id| timeout(2 * CONFIRM_WITHIN, ask(id))).collect();
            while let Some(answer) = answers.next().await {
                if let Ok(Some(answer)) = answer {
                    return answer;
                }
            }
        }
    }

    /// Answers [`Membership::ask_peers_what_was_given_up`].
    pub(crate) async fn given_up_for_peer(&self) -> Result<GivenUpResponse, Status> {
        let confirmed = self.requests.confirmed_catalog(Instant::now() + CONFIRM_WITHIN).await;
        let catalog = confirmed.map_err(|error| Status::unavailable(error.to_string()))?.catalog;
        Ok(GivenUpResponse { groups: catalog.retired.keys().map(|group| group.0).collect() })
    }
}

/// The broker group with a leader that has the fewest queues.
fn least_used(catalog: &Catalog, status: &ClusterStatus) -> Option<Successor> {
    let led = status.groups.iter().filter(|group| group.group != RaftGroupId::META && group.leader.is_some());
    let queues = |group: &RaftGroupId| -> usize {
        catalog.topics.values().map(|topic| topic.queues_of(*group).count()).sum()
    };
    led.map(|group| group.group).min_by_key(queues).map(Successor::Existing)
}
