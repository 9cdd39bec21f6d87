//! Finds the leader of a Raft group, and sends commands to it.

pub(crate) mod cluster;
pub(crate) mod counters;
pub(crate) mod forward;
pub(crate) mod groups;
pub(crate) mod health;
pub(crate) mod lifetime;
pub(crate) mod on_leader;
pub(crate) mod outdated;
pub(crate) mod remote_leaders;
pub(crate) mod rhythm;
pub(crate) mod route;
pub(crate) mod submit;

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use machine::catalog::{Catalog, NodeInfo};
use machine::names::{ClusterId, NodeId, RaftGroupId};
use machine::request::RequestError;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;

use crate::data_lock::DataLock;
use crate::failure::Failure;
use crate::group::GroupSetup;
use crate::options::NodeOptions;
use crate::peers::liveness::Presence;
use crate::peers::pool::PeerPool;
use crate::routing::counters::RoutingCounters;
use crate::routing::forward::Forwarder;
use crate::routing::groups::Groups;
use crate::routing::outdated::Outdated;
use crate::routing::rhythm::Rhythm;

/// The result of a public request. Boxed, so that its code is compiled here once, and not in each crate that calls it.
pub type Reply<'a, T> = BoxFuture<'a, Result<T, RequestError>>;

/// The replicas of this node, its peers, the routes to all leaders, and the lifetime of its tasks.
pub(crate) struct Router {
    pub(crate) id: NodeId,
    pub(crate) groups: Groups,
    pub(crate) peers: PeerPool,
    pub(crate) presence: Presence,
    pub(crate) counters: RoutingCounters,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) outdated: Outdated,
    /// Set once this node knows it for certain. It does not change while a node runs.
    pub(crate) cluster_id: SetOnce<ClusterId>,
    pub(crate) failure: Failure,
    pub(crate) rhythm: Rhythm,
    own: NodeInfo,
    election_timeout: Duration,
    forwarder: Forwarder,
    remote_groups: watch::Sender<BTreeSet<RaftGroupId>>,
    stop: watch::Sender<bool>,
    stopping: AtomicBool,
    // A mutex, because several places add tasks. Never locked across an await.
    tasks: Mutex<JoinSet<()>>,
    // Every task holds the router, so the data directory stays locked until the last one has ended.
    _lock: DataLock,
}

impl Router {
    pub(crate) fn new(options: &NodeOptions, setup: &GroupSetup, groups: Groups, lock: DataLock) -> Router {
        assert_eq!(setup.node, options.id, "the replicas belong to another node");
        Router {
            id: options.id,
            groups,
            peers: setup.peers.clone(),
            presence: Presence::new(options.own(), options.members.clone()),
            counters: RoutingCounters::default(),
            catalog: setup.known.clone(),
            outdated: Outdated::default(),
            cluster_id: SetOnce::new(),
            failure: setup.failure.clone(),
            rhythm: Rhythm::from_now(),
            own: options.own(),
            election_timeout: options.tuning.election_timeout,
            forwarder: Forwarder::new(setup.peers.clone()),
            remote_groups: watch::Sender::default(),
            stop: watch::Sender::new(false),
            stopping: AtomicBool::new(false),
            tasks: Mutex::default(),
            _lock: lock,
        }
    }
}
