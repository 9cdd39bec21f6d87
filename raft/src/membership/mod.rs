//! The nodes of the cluster, and the replicas and votes that they have in each Raft group.
//!
//! At its first start a node founds a cluster or joins one (`bootstrap`). Commands of `meta` add and remove nodes and
//! replicas. Each node does its own part of that.

mod alone;
mod answers;
pub(crate) mod bootstrap;
pub(crate) mod clock_file;
pub(crate) mod cluster_id;
pub(crate) mod failover;
mod former;
mod founders;
pub(crate) mod give_up;
pub(crate) mod hello;
pub(crate) mod identity;
mod identity_file;
pub(crate) mod join;
mod leadership;
mod lost;
mod members;
pub(crate) mod moves;
mod nodes;
mod readiness;
mod registration;
mod rejoin;
pub(crate) mod removal;
mod replica_start;
mod replicas;
mod rival;
pub(crate) mod runs;
pub(crate) mod stamps;
mod successors;
pub(crate) mod unfinished_restore;
pub(crate) mod upgrade;
pub(crate) mod voters;

use std::sync::Arc;

use machine::catalog::NodeInfo;
use machine::names::ClusterId;
use tokio::time::Instant;

use crate::group::{Group, GroupSetup};
use crate::membership::bootstrap::founding::found_cluster;
use crate::membership::identity::Identity;
use crate::membership::identity_file::IdentityFile;
use crate::membership::members::Addresses;
use crate::membership::rival::Rival;
use crate::membership::upgrade::Upgrades;
use crate::options::NodeOptions;
use crate::peers::watch::PeerWatch;
use crate::reports::Reports;
use crate::requests::Requests;
use crate::routing::{Reply, Router};

/// Nodes, replicas, votes and leaderships.
pub struct Membership {
    identity: Arc<IdentityFile>,
    addresses: Addresses,
    rival: Rival,
    upgrades: Arc<Upgrades>,
    /// The setup of a new replica, except for its id.
    setup: GroupSetup,
    /// The size of segments before it was fitted to this node's disk.
    configured_segment_bytes: u64,
    seeds: Vec<String>,
    router: Arc<Router>,
    requests: Arc<Requests>,
    reports: Arc<Reports>,
}

impl Membership {
    pub(crate) fn new(
        options: &NodeOptions,
        reports: &Arc<Reports>,
        identity: Identity,
        configured: Vec<NodeInfo>,
        setup: GroupSetup,
        configured_segment_bytes: u64,
    ) -> Membership {
        let Reports { router, requests, .. } = &**reports;
        assert_eq!(identity.node, router.id, "the identity belongs to another node");
        assert!(setup.catalog.is_none(), "only meta may write the catalog");
        assert!(identity.leaving.is_empty(), "R6: the next start would delete {:?}", identity.leaving);
        router.set_remote_groups(identity.remote_groups.clone());
        reports.set_joined(identity.joined);
        let identity = Arc::new(IdentityFile::new(identity, setup.data.clone()));
        Membership {
            upgrades: Arc::new(Upgrades::new(options.reads_up_to, identity.clone(), reports.clone())),
            identity,
            addresses: Addresses::new(configured),
            rival: Rival::default(),
            setup,
            configured_segment_bytes,
            seeds: options.seeds.clone(),
            router: router.clone(),
            requests: requests.clone(),
            reports: reports.clone(),
        }
    }

    /// Starts the background tasks. `is_trusted`: an operator has vouched for the data directory. `run_group` gets each replica
    /// once: those that are open now, and later ones when they open.
    pub(crate) fn start(
        self: &Arc<Self>,
        options: &NodeOptions,
        watch: PeerWatch,
        is_trusted: bool,
        run_group: impl Fn(&Group) + Send + Sync + 'static,
    ) {
        let router = &self.router;
        router.spawn(self.clone().catch_up_with_retirements());
        let founding = found_cluster(options.clone(), router.clone(), self.identity.clone());
        let stoppable = router.clone();
        router.spawn(async move { _ = stoppable.unless_stopped(founding).await });
        router.spawn(self.clone().follow_runs(is_trusted));
        router.spawn(self.clone().greet_new_addresses(watch.clone(), options.tuning.any_node.clone()));
        // This comes before any further group can open. Otherwise such a group would get its tasks twice.
        router.groups.open().for_each(&run_group);
        router.spawn(self.clone().follow_catalog(watch, run_group));
        router.spawn(self.clone().register(options.broker_groups));
        router.spawn(self.clone().find_cluster_id());
        router.spawn(self.upgrades.clone().stop_if_outdated());
        router.spawn(self.upgrades.clone().forget_failed_raises());
        router.spawn(self.clone().stay_joined());
    }

    /// The feature levels of this node and of its cluster.
    pub fn upgrades(&self) -> &Upgrades {
        &self.upgrades
    }

    /// The cluster's id: random, and different even in a cluster that was restored from a backup of this one. It does not
    /// change while a node runs. `None` below the feature level `CLUSTER_ID`, and in the first moments
    /// after a start.
    pub fn id(&self) -> Option<ClusterId> {
        self.router.cluster_id.get().copied()
    }

    /// The cluster's id. Waits for it until the deadline: a node does not know it in the first moments after a start.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] below the feature level `CLUSTER_ID`, and
    /// [`RequestError::NoLeader`] if the id was not known at the deadline.
    #[inline(never)]
    pub fn known_id(&self, deadline: Instant) -> Reply<'_, ClusterId> {
        Box::pin(self.router.known_cluster_id(deadline))
    }

    /// All nodes of the cluster, including this one, in ascending order of their ids.
    pub fn members(&self) -> Arc<Vec<NodeInfo>> {
        self.router.nodes()
    }

    /// The same without the nodes that a restored cluster has only from its backup.
    pub fn own_members(&self) -> Vec<NodeInfo> {
        decisions::called_members(&self.router.nodes(), &self.identity.original())
    }

    /// Whether the cluster has removed this node.
    pub fn is_removed(&self) -> bool {
        self.identity.get().removed
    }

    /// Whether this node has finished joining: it has its replicas and votes.
    pub fn has_joined(&self) -> bool {
        self.reports.has_joined()
    }
}
