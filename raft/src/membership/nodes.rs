//! Adds broker groups, and chooses their nodes.

use std::time::Duration;

use futures::future::join_all;
use machine::MetaAction;
use machine::catalog::{Catalog, NodeInfo};
use machine::features::FeatureLevel;
use machine::limits::BROKER_GROUPS_MAX;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use placement::zones::{Located, VOTERS_MAX, choose_voters, fatal, spread, survives};
use tokio::time::Instant;

use crate::latest::Latest;
use crate::membership::Membership;
use crate::membership::founders::{can_found, check_founders};
use crate::reports::status::ClusterStatus;
use crate::routing::Reply;
use crate::routing::cluster::located;
use crate::routing::on_leader::{AttemptError, Wait};
use crate::routing::route::{Leader, invalid};
use crate::routing::submit::done;
use crate::space::DiskStatus;

/// Maximum wait for the registration of the founders.
const STEP_WITHIN: Duration = Duration::from_secs(4);

/// The error of a request that has already added these broker groups. It is no refusal: that would invite a repeat, which adds
/// all of them again.
fn after_adding(added: &[RaftGroupId], error: RequestError) -> RequestError {
    if added.is_empty() {
        return error;
    }
    let names: Vec<String> = added.iter().map(ToString::to_string).collect();
    RequestError::Unknown {
        reason: format!("added {}, but the next broker group failed: {error}", names.join(", ")),
    }
}

impl Membership {
    /// Adds broker groups, on the given nodes or on all, and waits until they have leaders. Returns their ids.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if there would be too many broker groups, the nodes are not one,
    /// three or five that have joined and answer, or the cluster is below the feature level [`FeatureLevel::PLACEMENT`].
    #[inline(never)]
    pub fn add_groups(
        &self,
        count: u32,
        nodes: Option<Vec<NodeId>>,
        deadline: Instant,
    ) -> Reply<'_, Vec<RaftGroupId>> {
        Box::pin(async move {
            let before = self.router.catalog.latest().last_group();
            let meta = self.router.group(RaftGroupId::META)?;
            let placed = nodes.is_some();
            if placed {
                self.router.needs(FeatureLevel::PLACEMENT)?;
            }
            let wanted = match nodes {
                Some(nodes) => check_placement(nodes)?,
                None => {
                    let voters = meta.voters();
                    // Shortly after its start this node is not connected to them yet.
                    join_all(voters.iter().map(|id| self.answers(*id, deadline))).await;
                    voters
                }
            };
            let status = self.status_for_founders(&wanted, deadline).await;
            let founders = if placed { wanted } else { first_voters(&status, &wanted) };
            check_founders(&status, &founders)?;
            self.check_space(&status, |node| match !placed || founders.contains(&node) {
                true => count as usize,
                false => 0,
            })?;
            // The founders of a new cluster may not be registered yet.
            let listed = |catalog: &Catalog| founders.iter().all(|id| catalog.nodes.contains_key(id));
            self.router.until_catalog(deadline.min(Instant::now() + STEP_WITHIN), listed).await;
            self.router
                .change(MetaAction::AddGroups { count, founders, placed }, deadline)
                .await
                .and_then(done)?;
            let seen = self.router.until_catalog(deadline, |catalog| catalog.last_group() >= before + count);
            let reason = "this node does not know the new broker groups yet";
            let catalog = seen.await.ok_or_else(|| RequestError::Unknown { reason: reason.to_owned() })?;
            let new: Vec<_> = catalog.groups.iter().copied().filter(|group| group.0 > before).collect();
            for group in &new {
                // The groups exist. A refusal would invite a repeat, which adds more of them.
                self.until_led(*group, deadline).await.map_err(|error| RequestError::Unknown {
                    reason: format!("{group} was added, but is not ready: {error}"),
                })?;
            }
            Ok(new)
        })
    }

    /// Waits until this node knows a leader of a Raft group.
    pub(super) async fn until_led(&self, group: RaftGroupId, deadline: Instant) -> Result<(), RequestError> {
        let known = |leader| async move {
            (!matches!(leader, Leader::Unknown)).then_some(()).ok_or(AttemptError::NotLeader)
        };
        self.router.on_leader(group, deadline, Wait::Uncounted, known).await
    }

    /// Adds broker groups with this number of replicas each, and waits until they have leaders. The replicas of a group are
    /// in different zones, if possible. Returns the ids of the groups.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if there would be too many broker groups, the number of replicas is not
    /// one, three or five, too few nodes answer, or the cluster is below the feature level [`FeatureLevel::PLACEMENT`].
    #[inline(never)]
    pub fn add_spread_groups(
        &self,
        count: u32,
        replicas: usize,
        deadline: Instant,
    ) -> Reply<'_, Vec<RaftGroupId>> {
        Box::pin(async move {
            if !matches!(replicas, 1 | 3 | 5) {
                let why = format!("a broker group has one, three or five replicas, not {replicas}");
                return Err(invalid(why.into()));
            }
            let last = self.router.catalog.latest().last_group();
            let free = BROKER_GROUPS_MAX.saturating_sub(last);
            if !(1..=free).contains(&count) {
                return Err(invalid(errors::text!(
                    "the cluster can get 1 to {free} more broker groups, not {count}"
                )));
            }
            let status = self.reports.status().await;
            let mut chosen: Vec<Vec<NodeId>> = Vec::new();
            // One by one: each choice depends on the replicas before it.
            for _ in 0..count {
                let nodes = self.choose_nodes(replicas, &status, &chosen)?;
                chosen.push(nodes);
            }
            // All of them together. The status shows only after some seconds how much space a new log has taken.
            self.check_space(&status, |node| chosen.iter().filter(|nodes| nodes.contains(&node)).count())?;
            let mut added = Vec::new();
            for nodes in chosen {
                let new = self.add_groups(1, Some(nodes), deadline).await;
                added.extend(new.map_err(|error| after_adding(&added, error))?);
            }
            Ok(added)
        })
    }

    /// Chooses the nodes of a new broker group: in different zones if possible, and the ones with the fewest replicas. A
    /// node whose disk fills up gets one only if there are too few others: that is worse than two replicas in a zone.
    /// `chosen` has the nodes of the broker groups that are added before it.
    fn choose_nodes(
        &self,
        replicas: usize,
        status: &ClusterStatus,
        chosen: &[Vec<NodeId>],
    ) -> Result<Vec<NodeId>, RequestError> {
        let catalog = self.router.catalog.latest();
        let fills = |id: NodeId| status.disks.iter().any(|(node, disk)| *node == id && !disk.has_room());
        let placed = |id: NodeId| {
            let before = catalog.placements.values().filter(|placement| placement.contains(&id)).count();
            before + chosen.iter().filter(|nodes| nodes.contains(&id)).count()
        };
        let alive = status.nodes.iter().filter(|node| can_found(status, node.info.id) && !node.draining);
        let mut nodes: Vec<&NodeInfo> = alive.map(|node| &node.info).collect();
        if nodes.len() < replicas {
            let why =
                format!("{replicas} replicas need as many nodes, but only {} can take one", nodes.len());
            return Err(invalid(why.into()));
        }
        nodes.sort_by_key(|info| (fills(info.id), placed(info.id), info.id));
        let empty = nodes.iter().filter(|info| !fills(info.id)).count();
        nodes.truncate(empty.max(replicas));
        let nodes: Vec<Located<'_>> = nodes.into_iter().map(located).collect();
        Ok(spread(&nodes, replicas).into_iter().map(|node| NodeId(node.node)).collect())
    }

    /// Fails if a node has no space for the logs of its new replicas. It could not create them, and would stop, or its disk
    /// would reject all messages. `new` returns how many replicas a node would get.
    pub(super) fn check_space(
        &self,
        status: &ClusterStatus,
        new: impl Fn(NodeId) -> usize,
    ) -> Result<(), RequestError> {
        self.check_logs_fit(status, new, |disk| disk.free_bytes_min)
    }

    /// As [`Self::check_space`], but each disk must keep only `spare` bytes beside the new logs.
    pub(super) fn check_logs_fit(
        &self,
        status: &ClusterStatus,
        new: impl Fn(NodeId) -> usize,
        spare: impl Fn(&DiskStatus) -> u64,
    ) -> Result<(), RequestError> {
        for (node, disk) in status.disks.iter().filter(|(node, _)| new(*node) > 0) {
            let segment_bytes = match disk.segment_bytes {
                // Older versions do not fit their segments to the disk.
                0 => self.configured_segment_bytes,
                reported => reported,
            };
            // Each log reserves its open segment and the next one.
            let segments = 2 * new(*node) as u64;
            let needed = segments.saturating_mul(segment_bytes).saturating_add(spare(disk));
            let usable = if disk.lacks_segment { 0 } else { disk.free_bytes };
            if disk.total_bytes > 0 && usable < needed {
                return Err(invalid(errors::node_space_short(node, usable >> 20, needed >> 20)));
            }
        }
        Ok(())
    }
}

/// Checks the nodes for new broker groups. The number of nodes must be odd, because four replicas survive only one failure, as three do.
fn check_placement(mut nodes: Vec<NodeId>) -> Result<Vec<NodeId>, RequestError> {
    nodes.sort_unstable();
    nodes.dedup();
    match nodes.len() {
        1 | 3 | 5 => Ok(nodes),
        count => Err(invalid(errors::holders_odd(count))),
    }
}

/// The first voters of a broker group on all nodes: those of `meta`. Other nodes replace voters that cannot begin it, and those
/// of a zone whose loss would stop the group.
fn first_voters(status: &ClusterStatus, of_meta: &[NodeId]) -> Vec<NodeId> {
    let all = status.nodes.iter().map(|node| &node.info);
    let mut nodes: Vec<&NodeInfo> = all.filter(|info| can_found(status, info.id)).collect();
    if nodes.len() < of_meta.len() {
        return of_meta.to_vec();
    }
    nodes.sort_by_key(|info| !of_meta.contains(&info.id));
    let nodes: Vec<Located<'_>> = nodes.into_iter().map(located).collect();
    let alike = &nodes[..of_meta.len()];
    let safe = choose_voters(&nodes, VOTERS_MAX);
    let is_safer = !fatal(alike, |_| true).is_empty() && survives(&safe);
    let chosen = if is_safer { &safe[..] } else { alike };
    chosen.iter().map(|node| NodeId(node.node)).collect()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::path::Path;

    use super::*;
    use crate::group::members::MembershipView;
    use crate::node::{DiskMarks, Node, NodeOptions, Tuning};

    #[test]
    fn a_failure_names_the_broker_groups_that_were_added_before_it() {
        assert_eq!(after_adding(&[], RequestError::Stopping), RequestError::Stopping);
        let said = after_adding(&[RaftGroupId(2), RaftGroupId(3)], RequestError::Stopping).to_string();
        assert!(
            said.contains("added g2, g3") && said.contains(&RequestError::Stopping.to_string()),
            "{said}"
        );
    }

    fn info(id: u64, peer: &str) -> NodeInfo {
        NodeInfo {
            id: NodeId(id),
            name: format!("node{id}"),
            grpc: String::new(),
            http: String::new(),
            peer: peer.to_owned(),
            incarnation: id,
            zone: String::new(),
        }
    }

    /// The options of a cluster with one node.
    fn alone(data: &Path) -> NodeOptions {
        NodeOptions {
            cluster: "test".into(),
            id: NodeId(1),
            members: vec![info(1, "127.0.0.1:0")],
            seeds: Vec::new(),
            peer_bind: "127.0.0.1:0".parse().unwrap(),
            data: data.to_owned(),
            broker_groups: 1,
            tuning: Tuning { segment_bytes: 8 << 20, disk: DiskMarks::never(), ..Tuning::default() },
            transaction_checks: Default::default(),
            reads_up_to: FeatureLevel::NEWEST,
            tls: Default::default(),
        }
    }

    fn test_deadline() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    async fn until(otherwise: &str, fits: impl Fn() -> bool) {
        let deadline = test_deadline();
        while !fits() {
            assert!(Instant::now() < deadline, "{otherwise}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_replica_moves_back_to_its_data_without_new_space() {
        let data = tempfile::tempdir().unwrap();
        let node = Node::start(alone(data.path())).await.unwrap();
        node.ready(test_deadline()).await.unwrap();
        let (cluster, group) = (node.cluster(), RaftGroupId(1));
        assert!(cluster.reports.status().await.has_data(NodeId(1), group));
        let deadline = test_deadline();
        let mut status = loop {
            // The node takes the replica back whenever its catalog changes, as that of a young cluster does.
            if let Ok(open) = cluster.router.group(group) {
                open.set_moved(true);
            }
            let status = cluster.reports.status().await;
            if status.groups.iter().any(|known| known.group == group && !known.moved.is_empty()) {
                break status;
            }
            assert!(Instant::now() < deadline, "the replica never moves: {status:?}");
        };
        status.disks.iter_mut().for_each(|(_, disk)| (disk.total_bytes, disk.free_bytes) = (1 << 40, 0));
        let check = |group| cluster.check_space(&status, |node| usize::from(!status.has_data(node, group)));
        assert_eq!(check(group), Ok(()), "it continues with its old data");
        assert!(check(RaftGroupId(2)).is_err(), "a new log needs space");
        if let Some(moved) = cluster.router.groups.moved(group) {
            moved.set_moved(false);
        }
        node.drain(test_deadline()).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_disk_is_judged_by_the_segments_and_the_threshold_of_its_own_node() {
        let data = tempfile::tempdir().unwrap();
        let mut options = alone(data.path());
        options.tuning.segment_bytes = 1 << 30;
        options.tuning.disk = DiskMarks { quota_bytes: 1 << 30, ..DiskMarks::default() };
        let node = Node::start(options).await.unwrap();
        node.ready(test_deadline()).await.unwrap();
        let cluster = node.cluster();
        until("the size is not reported", || cluster.requests.space.own().segment_bytes == 64 << 20).await;
        let mut status = cluster.reports.status().await;
        let mut fits = |segment_mib: u64, min_mib: u64| {
            let (segment_bytes, free_bytes_min) = (segment_mib << 20, min_mib << 20);
            let disk = DiskStatus { total_bytes: 4 << 30, free_bytes: 1 << 30, ..DiskStatus::default() };
            status.disks = vec![(NodeId(2), DiskStatus { segment_bytes, free_bytes_min, ..disk })];
            cluster.check_space(&status, |_| 2).is_ok()
        };
        assert!(fits(256, 0));
        assert!(!fits(512, 0), "the peer has larger segments than this node");
        assert!(!fits(256, 400), "the peer would reject messages");
        assert!(!fits(0, 0), "an older version uses the configured size");
        node.drain(test_deadline()).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_new_log_renews_the_status_of_the_disk() {
        let data = tempfile::tempdir().unwrap();
        let mut options = alone(data.path());
        options.tuning.disk.quota_bytes = 256 << 20;
        options.tuning.disk.look_every = std::time::Duration::from_secs(24 * 60 * 60);
        let node = Node::start(options).await.unwrap();
        node.ready(test_deadline()).await.unwrap();
        let cluster = node.cluster();
        until("the disk is not checked", || cluster.requests.space.own().total_bytes > 0).await;
        let before = cluster.requests.space.own().free_bytes;
        cluster.add_groups(1, None, test_deadline()).await.unwrap();
        until("the new log is not counted", || cluster.requests.space.own().free_bytes < before).await;
        node.drain(test_deadline()).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_reports_its_status_while_its_peers_come_and_go() {
        let data = tempfile::tempdir().unwrap();
        let node = Node::start(alone(data.path())).await.unwrap();
        node.ready(test_deadline()).await.unwrap();
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let second = info(2, &silent.local_addr().unwrap().to_string());
        let admit = MetaAction::AdmitNode { node: second, above: NodeId(1) };
        node.cluster().router.change(admit, test_deadline()).await.unwrap();
        until("node 2 is no peer", || !node.cluster().router.peers.ids().is_empty()).await;
        let (reporting, watching) = (node.cluster().reports.clone(), node.cluster().router.clone());
        let reports = std::thread::spawn(move || (0..50_000).for_each(|_| drop(reporting.own_status())));
        let peers = std::thread::spawn(move || {
            while !reports.is_finished() {
                watching.presence.up(NodeId(2));
                watching.presence.down(NodeId(2), false);
            }
        });
        until("the node is frozen", || peers.is_finished()).await;
        node.drain(test_deadline()).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_that_joined_again_while_it_was_removed_leaves_no_replica() {
        let data = tempfile::tempdir().unwrap();
        let node = Node::start(alone(data.path())).await.unwrap();
        node.ready(test_deadline()).await.unwrap();
        let cluster = node.cluster();
        // It never answers.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let second = info(2, &silent.local_addr().unwrap().to_string());
        cluster
            .router
            .change(MetaAction::AdmitNode { node: second, above: NodeId(1) }, test_deadline())
            .await
            .unwrap();
        let both = || cluster.router.catalog.latest().nodes.len() == 2 && cluster.router.nodes().len() == 2;
        until("two nodes are not registered", both).await;
        let group = RaftGroupId(1);
        let has_replica =
            || MembershipView::of(cluster.router.group(group).unwrap(), NodeId(2)).has(NodeId(2));
        // The removal had passed this group when node 2 added itself again.
        cluster.change_replica(group, NodeId(2), true, test_deadline()).await.unwrap();
        cluster.remove_member(NodeId(2), test_deadline()).await.unwrap();
        until("node 2 is still a member", || cluster.router.nodes().len() == 1).await;
        assert!(has_replica());
        let deadline = test_deadline();
        loop {
            // A step fails if it takes too long on a busy machine.
            let removal = cluster.remove_node(NodeId(2), test_deadline()).await;
            if removal.as_ref().is_ok_and(|removal| removal.done) {
                break;
            }
            assert!(Instant::now() < deadline, "{removal:?}");
        }
        assert!(!has_replica(), "the replica of a removed node is still there");
        node.drain(test_deadline()).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_repeated_removal_takes_a_vote_that_no_placement_shows() {
        let data = tempfile::tempdir().unwrap();
        let members = testkit::members(3);
        let start = |own: &NodeInfo| {
            Node::start(NodeOptions {
                id: own.id,
                members: members.clone(),
                peer_bind: own.peer.parse().unwrap(),
                ..alone(&data.path().join(&own.name))
            })
        };
        let nodes: Vec<Node> =
            join_all(members.iter().map(start)).await.into_iter().map(Result::unwrap).collect();
        for node in &nodes {
            node.ready(test_deadline()).await.unwrap();
        }
        let (cluster, removed) = (nodes[0].cluster(), NodeId(3));
        let is_complete = || {
            let catalog = cluster.router.catalog.latest();
            catalog.nodes.len() == 3 && catalog.feature_level == FeatureLevel::NEWEST
        };
        until("the cluster is not complete", is_complete).await;
        let all = members.iter().map(|info| info.id).collect();
        let group = cluster.add_groups(1, Some(all), test_deadline()).await.unwrap()[0];
        // Two founders elect a leader. `remove_member` changes the placement, and would end the unused ticket of the third.
        let votes = |node: &Node| {
            let replica = node.cluster().router.group(group);
            replica.is_ok_and(|replica| !replica.recovery.bars_votes() && replica.voters().len() == 3)
        };
        until("a founder has no vote", || nodes.iter().all(votes)).await;
        nodes[2].drain(test_deadline()).await;
        cluster.remove_member(removed, test_deadline()).await.unwrap();
        until("node 3 is still a member", || cluster.router.nodes().len() == 2).await;
        let deadline = test_deadline();
        loop {
            // A step fails during an election, and can be repeated.
            let removal = cluster.remove_node(removed, test_deadline()).await;
            if removal.as_ref().is_ok_and(|removal| removal.done) {
                break;
            }
            assert!(Instant::now() < deadline, "{removal:?}");
        }
        let has_no_vote =
            || cluster.router.group(group).is_ok_and(|group| group.voters() == [NodeId(1), NodeId(2)]);
        until("the removed node still has a vote", has_no_vote).await;
        for node in &nodes[..2] {
            node.drain(test_deadline()).await;
        }
    }
}
