//! Starts a node and stops it.

use std::sync::{Arc, OnceLock};

use decisions::called_members;
use futures::future::BoxFuture;
use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

use crate::data_lock::DataLock;
use crate::duties::{Duties, tick};
use crate::failure::Failure;
use crate::group::snapshot::pace::Pace;
use crate::group::{Group, GroupSetup};
use crate::latest::Latest;
use crate::limits::PEER_EVENTS_QUEUED_MAX;
use crate::membership::{
    Membership, cluster_id, failover, hello, identity, runs, stamps, unfinished_restore,
};
use crate::node::{Node, Rooms, server};
use crate::options::NodeOptions;
use crate::peers::pool::PeerPool;
use crate::peers::runs::Runs;
use crate::peers::silence::Silence;
use crate::peers::watch::{PeerEvent, PeerWatch};
use crate::platform::{self, TcpListener};
use crate::reports::Reports;
use crate::requests::Requests;
use crate::routing::Router;
use crate::routing::groups::Groups;
use crate::start_error::StartError;

/// See [`Node::start`].
pub(crate) async fn start(mut options: NodeOptions, data_lock: DataLock) -> Result<Node, StartError> {
    if options.broker_groups == 0 {
        return Err(StartError::Options("a cluster needs at least one broker group".to_owned()));
    }
    if !options.members.iter().any(|info| info.id == options.id) {
        return Err(StartError::Options(format!("node {} is not among the members", options.id)));
    }
    assert!(data_lock.is_of(&options.data), "the lock is for another directory");
    unfinished_restore::warn_if_present(&options.data);
    let configured = options.seeds.is_empty().then(|| options.members.clone());
    let mut identity = identity::establish(&mut options).await?;
    let configured = configured.unwrap_or_else(|| identity.restored.clone());
    let listener = TcpListener::bind(options.peer_bind)
        .await
        .map_err(|source| StartError::PeerPort { address: options.peer_bind, source })?;
    // After the port is bound, so that a wrong address does not use up an operator's trust.
    let (known_runs, is_trusted) = runs::begin(&options, &mut identity)?;
    let called = called_members(&options.members, &identity.original);
    let peers = PeerPool::new(
        Runs::new(options.id, known_runs),
        &called,
        options.tls.clone(),
        options.tuning.election_timeout,
    )
    .map_err(StartError::Options)?;
    let (catalog_sender, catalog) = watch::channel(Arc::new(Catalog::default()));
    let groups = Groups::new();
    let identity = identity::delete_moved_replicas(&options, identity)?;
    let configured_segment_bytes = options.tuning.segment_bytes;
    // The configuration knows no broker group that was added later.
    let held = identity::groups(&options, &identity);
    options.fit_segments_to_disk(held.iter().copied());
    let setup = GroupSetup {
        id: RaftGroupId::META,
        node: options.id,
        cluster: options.cluster.clone(),
        data: options.data.clone(),
        disk: platform::disk(),
        tuning: options.tuning.of_groups(),
        peers: peers.clone(),
        snapshot_pace: Arc::new(Pace::new(options.tuning.snapshot_bytes_per_s)),
        failure: Failure::new(),
        catalog: None,
        known: catalog.clone(),
    };
    for id in held {
        let sender = (id == RaftGroupId::META).then(|| catalog_sender.clone());
        groups.add(Group::open(GroupSetup { id, catalog: sender, ..setup.clone() }).await?);
        // `meta` comes first. The tables of a broker group at a higher level could look damaged to this version.
        if let Some(why) = options.reads_up_to.falls_short_of(catalog.latest().feature_level) {
            return Err(StartError::Options(why));
        }
    }
    stamps::renew(&options.data);
    if let Some(id) = identity.cluster_id.or_else(|| cluster_id::in_tables(groups.get(RaftGroupId::META)?)) {
        peers.runs().set_cluster(id);
    }
    let router = Arc::new(Router::new(&options, &setup, groups, data_lock));
    let requests = Arc::new(Requests::new(&options, &router));
    let reports = Arc::new(Reports::new(&options, &router, &requests));
    let membership =
        Arc::new(Membership::new(&options, &reports, identity, configured, setup, configured_segment_bytes));
    let duties = Arc::new(Duties::new(&options, &router, &requests, &reports, &membership));
    duties.resume_clock();
    let rooms = Rooms { edge: OnceLock::new(), duties, membership, reports, requests, router };
    let node = Node { rooms: Arc::new(rooms) };
    node.run(&options, listener, is_trusted);
    Ok(node)
}

impl Node {
    /// Starts the node's background tasks. `is_trusted`: an operator has vouched for the data directory.
    fn run(&self, options: &NodeOptions, listener: TcpListener, is_trusted: bool) {
        let Rooms { duties, membership, router, .. } = &*self.rooms;
        router.spawn(server::serve(self.rooms.clone(), listener, options.tls.clone()));
        let (events, receiver) = mpsc::channel(PEER_EVENTS_QUEUED_MAX);
        let hello = hello::of(Arc::downgrade(membership));
        let silence = Silence::of(options.tuning.resting_heartbeat());
        let (port, stop) = (options.peer_bind, router.stop_signal());
        let watch = PeerWatch::new(&router.peers, hello, port, events, &duties.clocks, silence, stop);
        router.spawn(self.clone().follow_peers(receiver));
        let node = self.clone();
        membership.start(options, watch, is_trusted, move |group| node.run_group(group));
        let rooms = self.rooms.clone();
        router.spawn(async move { rooms.router.follow_remote_leaders().await });
        let (router, mut catalog) = (router.clone(), router.catalog.clone());
        self.rooms.router.spawn(async move {
            let reached =
                async { catalog.wait_for(|it| it.feature_level >= FeatureLevel::FRAMED_PEERS).await.is_ok() };
            if router.unless_stopped(reached).await == Some(true) {
                router.peers.allow_framed();
            }
        });
        tick::start(duties);
    }

    /// Starts the background tasks of one Raft group.
    fn run_group(&self, group: &Group) {
        self.rooms.router.spawn(self.rooms.membership.clone().start_replica(group.clone()));
        self.rooms.router.spawn(self.clone().watch_group(group.clone()));
        self.rooms.router.spawn(close_at_stop(group.clone(), self.rooms.router.stopped()));
        tick::start_group(&self.rooms.duties, group);
    }

    async fn follow_peers(self, mut events: mpsc::Receiver<PeerEvent>) {
        while let Some(event) = events.recv().await {
            match event {
                PeerEvent::Up(id) => {
                    tracing::info!(node = %id, "peer connected");
                    self.rooms.router.presence.up(id);
                }
                PeerEvent::Lost(id) => {
                    tracing::warn!(node = %id, "connection to a peer lost");
                    self.rooms.router.presence.down(id, false);
                    self.rooms.duties.note_lost_peer();
                }
                PeerEvent::Silent(id) => {
                    tracing::warn!(node = %id, "the machine of a peer does not answer");
                    self.rooms.router.presence.silent(id);
                    let tuning = self.rooms.duties.tuning.of_groups();
                    tokio::spawn(failover::replace_silent_leader(self.rooms.router.clone(), tuning, id));
                }
                PeerEvent::Back(id) => {
                    tracing::info!(node = %id, "the machine of a peer answers again");
                    self.rooms.router.presence.up(id);
                }
                PeerEvent::Removed => self.rooms.membership.was_removed(),
                PeerEvent::Beside(peer) => self.rooms.membership.runs_beside_another(peer),
                PeerEvent::Crashed(id) => {
                    tracing::warn!(node = %id, "peer process exited");
                    self.rooms.router.presence.down(id, true);
                    failover::leader_crashed(&self.rooms.router, id);
                }
            }
        }
    }

    /// Stops the node if the Raft group stops. Wakes waiting polls when the leader changes.
    async fn watch_group(self, group: Group) {
        let stopped = group.follow_leaders().await;
        if let Some(fatal) = stopped.filter(|_| !self.rooms.router.is_stopping()) {
            self.rooms.router.failure.tell(format!("{} stopped: {fatal}", group.id));
        }
    }

    /// Transfers all leaderships, finishes the requests in flight, and stops. For SIGTERM.
    #[inline(never)]
    pub fn drain(&self, deadline: Instant) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // If leaderships cannot be transferred, half of the time remains to stop cleanly.
            let now = Instant::now();
            let transfer_by = now + deadline.saturating_duration_since(now) / 2;
            for group in self.rooms.router.groups.values() {
                if group.leader() == Some(self.rooms.router.id) && group.voters().len() > 1 {
                    match self.rooms.membership.transfer_leadership_here(group, None, transfer_by).await {
                        Ok(leader) => {
                            tracing::info!(group = %group.id, to = %leader, "leadership transferred")
                        }
                        Err(error) => tracing::warn!(group = %group.id, %error, "leadership not transferred"),
                    }
                }
            }
            self.rooms.router.stop();
            if timeout_at(deadline, self.rooms.router.join_tasks()).await.is_err() {
                tracing::warn!("some tasks did not stop in time");
            }
        })
    }
}

/// Stops Raft and flushes the tables when the node stops. Each replica has this task, because a replica can still open after the
/// stop has begun.
async fn close_at_stop(group: Group, stopped: impl Future<Output = ()>) {
    stopped.await;
    group.shut_down().await;
    let durability = group.replica().durability();
    if let Ok(Err(error)) = platform::spawn_blocking(move || durability.flush()).await {
        tracing::warn!(group = %group.id, %error, "cannot flush the tables");
    }
}
