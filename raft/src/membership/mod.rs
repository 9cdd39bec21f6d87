//! The nodes of the cluster, and the replicas and votes that they have in each Raft group.
//!
//! At its first start a node founds a cluster or joins one (`bootstrap`). Commands of `meta` add and remove nodes and
//! replicas. Each node does its own part of that.

mod alone;
pub(crate) mod bootstrap;
pub(crate) mod clock_file;
pub(crate) mod cluster_id;
pub(crate) mod failover;
pub(crate) mod former;
pub(crate) mod founders;
pub(crate) mod give_up;
pub(crate) mod hello;
pub(crate) mod identity;
mod identity_file;
pub(crate) mod join;
pub(crate) mod leadership;
pub(crate) mod lost;
pub(crate) mod members;
pub(crate) mod moves;
pub(crate) mod nodes;
pub(crate) mod readiness;
pub(crate) mod registration;
pub(crate) mod rejoin;
pub(crate) mod removal;
pub(crate) mod replica_start;
pub(crate) mod replicas;
mod rival;
pub(crate) mod runs;
pub(crate) mod stamps;
pub(crate) mod successors;
pub(crate) mod unfinished_restore;
pub(crate) mod upgrade;
pub(crate) mod voters;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::ClusterId;
use tokio::time::Instant;

use crate::group::GroupSetup;
use crate::membership::identity::Identity;
use crate::membership::identity_file::IdentityFile;
use crate::membership::members::Addresses;
use crate::membership::rival::Rival;
use crate::options::NodeOptions;
use crate::reports::Reports;
use crate::requests::Requests;
use crate::routing::{Reply, Router};
use crate::tls::PeerTls;

/// Nodes, replicas, votes and leaderships.
pub struct Membership {
    identity: Arc<IdentityFile>,
    addresses: Addresses,
    rival: Rival,
    /// The setup of a new replica, except for its id.
    setup: GroupSetup,
    /// The size of segments before it was fitted to this node's disk.
    configured_segment_bytes: u64,
    seeds: Vec<String>,
    tls: PeerTls,
    /// Number of broker groups that a new cluster starts with.
    broker_groups: u32,
    reads_up_to: FeatureLevel,
    /// The number of raises of the feature level that were announced to this process.
    announcements: AtomicU64,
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
        router.set_remote_groups(identity.remote_groups.clone());
        reports.set_joined(identity.joined);
        Membership {
            identity: Arc::new(IdentityFile::new(identity, setup.data.clone())),
            addresses: Addresses::new(configured),
            rival: Rival::default(),
            setup,
            configured_segment_bytes,
            seeds: options.seeds.clone(),
            tls: options.tls.clone(),
            broker_groups: options.broker_groups,
            reads_up_to: options.reads_up_to,
            announcements: AtomicU64::new(0),
            router: router.clone(),
            requests: requests.clone(),
            reports: reports.clone(),
        }
    }

    /// The cluster's id: random, and different even in a cluster that was restored from a backup of this one. It does not
    /// change while a node runs. `None` below the feature level [`FeatureLevel::CLUSTER_ID`], and in the first moments
    /// after a start.
    pub fn id(&self) -> Option<ClusterId> {
        self.router.cluster_id.get().copied()
    }

    /// The cluster's id. Waits for it until the deadline: a node does not know it in the first moments after a start.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] below the feature level [`FeatureLevel::CLUSTER_ID`], and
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
