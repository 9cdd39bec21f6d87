//! Starts a node and stops it.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use machine::catalog::Catalog;
use machine::names::RaftGroupId;
use store::disk::Disk;
use thiserror::Error;
use tokio::sync::{SetOnce, mpsc, watch};
use tokio::time::{Instant, timeout_at};

use crate::duties::space::Space;
use crate::duties::tick;
use crate::failure::Failure;
use crate::group::snapshot::pace::Pace;
use crate::group::{Group, GroupOpenError, GroupSetup};
use crate::latest::Latest;
use crate::limits::{PEER_EVENTS_QUEUED_MAX, READING_KIB_MAX};
use crate::membership::members::Members;
use crate::membership::{cluster_id, hello, identity, runs};
use crate::node::data_lock::DataLock;
use crate::node::options::NodeOptions;
use crate::node::rhythm::Rhythm;
use crate::node::{Node, NodeInner, server};
use crate::peers::clocks::PeerClocks;
use crate::peers::liveness::Presence;
use crate::peers::pool::PeerPool;
use crate::peers::runs::Runs;
use crate::peers::silence::Silence;
use crate::peers::watch::{PeerEvent, PeerWatch};
use crate::platform::{self, TcpListener};
use crate::routing::forward::Forwarder;
use crate::routing::groups::Groups;
use crate::tier::reader::TierReader;

/// The reason why a node does not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error("cannot use the data directory {path}: {source}")]
    Data {
        /// The directory.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// Another process has the data open.
    #[error("the data directory {path} is in use by another process{}", .holder.map(|id| format!(" (process {id})")).unwrap_or_default())]
    InUse {
        /// The directory.
        path: PathBuf,
        /// Its process id, if that is known.
        holder: Option<u32>,
    },
    /// The peer port is not available.
    #[error("cannot listen on the peer port {address}: {source}")]
    PeerPort {
        /// The configured address.
        address: std::net::SocketAddr,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// A Raft group cannot be opened.
    #[error(transparent)]
    Group(#[from] GroupOpenError),
}

/// See [`Node::start`].
pub(crate) async fn start(mut options: NodeOptions, data_lock: DataLock) -> Result<Node, StartError> {
    if options.broker_groups == 0 {
        return Err(StartError::Options("a cluster needs at least one broker group".to_owned()));
    }
    if !options.members.iter().any(|info| info.id == options.id) {
        return Err(StartError::Options(format!("node {} is not among the members", options.id)));
    }
    assert!(data_lock.is_of(&options.data), "the lock is for another directory");
    let configured = options.seeds.is_empty().then(|| options.members.clone());
    let mut identity = identity::establish(&mut options).await?;
    let (known_runs, is_trusted) = runs::begin(&options, &mut identity)?;
    let configured = configured.unwrap_or_else(|| identity.restored.clone());
    let listener = TcpListener::bind(options.peer_bind)
        .await
        .map_err(|source| StartError::PeerPort { address: options.peer_bind, source })?;
    let peers = PeerPool::new(Runs::new(options.id, known_runs), &options.members, options.tls.clone())
        .map_err(StartError::Options)?;
    let failure = Failure::new();
    let (catalog_sender, catalog) = watch::channel(Arc::new(Catalog::default()));
    let disk: Arc<dyn Disk> = platform::disk();
    let groups = Groups::new();
    let snapshot_pace = Arc::new(Pace::new(options.tuning.snapshot_bytes_per_s));
    let identity = identity::delete_moved_replicas(&options, identity)?;
    for id in identity::groups(&options, &identity) {
        let setup = GroupSetup {
            id,
            node: options.id,
            cluster: options.cluster.clone(),
            data: options.data.clone(),
            disk: disk.clone(),
            tuning: options.tuning.of_groups(),
            peers: peers.clone(),
            snapshot_pace: snapshot_pace.clone(),
            failure: failure.clone(),
            catalog: (id == RaftGroupId::META).then(|| catalog_sender.clone()),
            known: catalog.clone(),
        };
        groups.add(Group::open(setup).await?);
    }
    let level = catalog.latest().feature_level;
    if let Some(why) = options.reads_up_to.falls_short_of(level) {
        return Err(StartError::Options(why));
    }
    if let Some(id) = identity.cluster_id.or_else(|| cluster_id::in_tables(groups.get(RaftGroupId::META)?)) {
        peers.runs().set_cluster(id);
    }
    let inner = Arc::new(NodeInner {
        reading: tokio::sync::Semaphore::new(READING_KIB_MAX as usize),
        id: options.id,
        forwarder: Forwarder::new(peers.clone()),
        presence: Presence::new(options.own(), options.members.clone()),
        paused: Default::default(),
        edges: Default::default(),
        clocks: PeerClocks::default(),
        clients: OnceLock::new(),
        spans: OnceLock::new(),
        space: Space::new(disk, &options.data),
        digesting: Arc::default(),
        compacting: tokio::sync::Semaphore::new(1),
        messages_skipped: AtomicU64::new(0),
        counters: Default::default(),
        lag: Default::default(),
        claims: Default::default(),
        mirrors: Default::default(),
        tier: TierReader::configured(options.tuning.tier.clone(), &options.data),
        groups,
        members: Members::new(identity, options.members.clone(), configured),
        peers,
        snapshot_pace,
        catalog,
        cluster_id: SetOnce::new(),
        failure,
        stop: watch::Sender::new(false),
        stopping: AtomicBool::new(false),
        rhythm: Rhythm::from_now(),
        leaders_chosen: Mutex::default(),
        tasks: Mutex::default(),
        _lock: data_lock,
        options,
    });
    inner.resume_clock();
    inner.clone().run(listener, is_trusted);
    Ok(Node { inner })
}

impl NodeInner {
    /// Starts the node's background tasks. `is_trusted`: an operator has vouched for the data directory.
    fn run(self: Arc<Self>, listener: TcpListener, is_trusted: bool) {
        self.spawn(server::serve(self.clone(), listener));
        let (events, receiver) = mpsc::channel(PEER_EVENTS_QUEUED_MAX);
        let hello = hello::of(Arc::downgrade(&self));
        let silence = Silence::of(self.options.tuning.resting_heartbeat());
        let watch = PeerWatch::new(&self.peers, hello, events, &self.clocks, silence, self.stop.subscribe());
        let node = self.clone();
        self.spawn(async move { node.unless_stopped(node.found_cluster()).await.unwrap_or_default() });
        self.spawn(self.clone().follow_runs(is_trusted));
        self.spawn(self.clone().follow_peers(receiver));
        self.spawn(self.clone().greet_new_addresses(watch.clone()));
        self.spawn(self.clone().follow_catalog(watch));
        for group in self.groups.values() {
            self.run_group(group);
        }
        self.spawn(self.clone().register());
        self.spawn(self.clone().find_cluster_id());
        self.spawn(self.clone().stop_if_outdated());
        self.spawn(self.clone().stay_joined());
        self.spawn(self.clone().follow_remote_leaders());
        tick::start(&self);
    }

    /// Starts the background tasks of one Raft group.
    pub(crate) fn run_group(self: &Arc<Self>, group: &Group) {
        self.spawn(self.clone().start_replica(group.clone()));
        self.spawn(self.clone().watch_group(group.clone()));
        tick::start_group(self, group);
    }

    async fn follow_peers(self: Arc<Self>, mut events: mpsc::Receiver<PeerEvent>) {
        while let Some(event) = events.recv().await {
            match event {
                PeerEvent::Up(id) => {
                    tracing::info!(node = %id, "peer connected");
                    self.presence.up(id);
                }
                PeerEvent::Lost(id) => {
                    tracing::warn!(node = %id, "connection to a peer lost");
                    self.presence.down(id, false);
                    self.shorten_undelivered(id);
                }
                PeerEvent::Silent(id) => {
                    tracing::warn!(node = %id, "the machine of a peer does not answer");
                    self.presence.silent(id);
                    tokio::spawn(self.clone().replace_silent_leader(id));
                }
                PeerEvent::Back(id) => {
                    tracing::info!(node = %id, "the machine of a peer answers again");
                    self.presence.up(id);
                }
                PeerEvent::Removed => self.was_removed(),
                PeerEvent::Beside(peer) => self.runs_beside_another(peer),
                PeerEvent::Crashed(id) => {
                    tracing::warn!(node = %id, "peer process exited");
                    self.presence.down(id, true);
                    self.leader_crashed(id);
                }
            }
        }
    }

    /// Stops the node if the Raft group stops. Wakes waiting polls when the leader changes.
    async fn watch_group(self: Arc<Self>, group: Group) {
        let stopped = group.follow_leaders().await;
        if let Some(fatal) = stopped.filter(|_| !self.is_stopping()) {
            self.failure.tell(format!("{} stopped: {fatal}", group.id));
        }
    }

    /// See [`Node::drain`].
    pub(crate) async fn drain(&self, deadline: Instant) {
        // If leaderships cannot be transferred, half of the time remains to stop cleanly.
        let now = Instant::now();
        let transfer_by = now + deadline.saturating_duration_since(now) / 2;
        for group in self.groups.values() {
            if group.leader() == Some(self.id) && group.voters().len() > 1 {
                match self.transfer_leadership_here(group, None, transfer_by).await {
                    Ok(leader) => tracing::info!(group = %group.id, to = %leader, "leadership transferred"),
                    Err(error) => tracing::warn!(group = %group.id, %error, "leadership not transferred"),
                }
            }
        }
        self.stopping.store(true, Ordering::Relaxed);
        self.stop.send_replace(true);
        for group in self.groups.open() {
            let _ = timeout_at(deadline, group.shut_down()).await;
            if let Err(error) = group.replica().durability().flush() {
                tracing::warn!(group = %group.id, %error, "cannot flush the tables");
            }
        }
        let mut tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        let ended = async { while tasks.join_next().await.is_some() {} };
        if timeout_at(deadline, ended).await.is_err() {
            tracing::warn!("some tasks did not stop in time");
        }
    }
}
