//! One node: its replicas of `meta` and of broker groups, and the routes to the leaders of all Raft groups.

mod clients;
mod cluster;
mod data_lock;
mod direct;
mod edges;
mod failure;
pub(crate) mod lifecycle;
mod messages;
mod mirrors;
mod offsets;
pub(crate) mod options;
mod reports;
mod rhythm;
mod search;
mod server;
mod spans;
mod stopping;
mod tier;
mod topics;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use crate::duties::log_time::ClockReport;
pub use crate::duties::mirrors::reports::{CopyReport, LinkReport, MirrorReports};
pub use crate::duties::mirrors::source::{MirrorClient, QueueRead, SourceCursor, SourceFacts, SourceQueue};
pub use crate::duties::space::{DiskLevel, DiskStatus};
pub use crate::membership::give_up::Remains;
pub(crate) use crate::membership::identity::Identity;
pub use crate::membership::moves::Move;
pub use crate::membership::nodes::Removal;
pub use crate::membership::readiness::NotReady;
pub use crate::membership::voters::VoterChange;
pub use crate::reports::backup::{CopyError, LogRange, ReplicaCopy};
pub use crate::reports::digest::{NodeDigest, ReplicaDigest};
pub use crate::reports::lag::{Lag, LagReport};
pub use crate::reports::metrics::{BrokerMetrics, GroupMetrics, NodeMetrics, TransactionMetrics};
pub use crate::reports::status::{ClusterStatus, GroupStatus, NodeStatus, ProgramStatus, ReplicaStatus};
pub use crate::reports::stuck::{NewDeadLetters, OpenTransactions, OverdueTimers, Stuck, StuckMessage};
pub use crate::reports::usage::TopicUsage;
pub use crate::requests::find::{FoundMessage, MessagePage, MessageQuery};
pub use crate::requests::newest::{NewestMessage, NewestPage, NewestQuery};
pub use crate::requests::timers::{Waiting, WaitingMessage};
pub use crate::requests::transactions::{HalfMessage, TransactionChecks};
pub use crate::routing::counters::RoutingCounts;
pub use crate::tier::cache::TierCacheCounts;
pub use crate::tier::options::TierOptions;
pub use crate::tier::store::{StoredObject, TierError, TierStore};
pub use clients::Clients;
pub use cluster::Cluster;
pub use data_lock::DataLock;
pub use edges::EdgeHandler;
pub use lifecycle::StartError;
pub use messages::Messages;
pub use mirrors::Mirrors;
pub use offsets::Offsets;
pub use options::{DiskMarks, NodeOptions, Retention, Tuning};
pub use reports::Reports;
pub use search::Search;
pub use tier::{Tier, TierComparison};
pub use topics::Topics;

use machine::catalog::{Catalog, NodeInfo};
use machine::names::{ClusterId, NodeId, RaftGroupId};
use machine::outcome::Outcome;
use machine::request::{Rejection, RequestError};

use crate::duties::mirrors::reports::MirrorState;
use crate::duties::space::Space;
use crate::failure::Failure;
use crate::group::Group;
use crate::group::snapshot::pace::Pace;
use crate::latest::Latest;
use crate::membership::members::Members;
use crate::peers::clocks::PeerClocks;
use crate::peers::liveness::Presence;
use crate::peers::pool::PeerPool;
use crate::reports::lag::LagCache;
use crate::requests::claims::Claims;
use crate::requests::flow::Paused;
use crate::routing::counters::RoutingCounters;
use crate::routing::forward::Forwarder;
use crate::routing::groups::Groups;
use crate::spans::SpanSink;
use crate::tier::reader::TierReader;

/// A handle to this node. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    pub(crate) inner: Arc<NodeInner>,
}

/// The state of this node, which its tasks share. Most modules of this crate add methods to it.
pub(crate) struct NodeInner {
    pub(crate) id: NodeId,
    pub(crate) options: NodeOptions,
    pub(crate) groups: Groups,
    pub(crate) members: Members,
    pub(crate) peers: PeerPool,
    pub(crate) snapshot_pace: Arc<Pace>,
    pub(crate) forwarder: Forwarder,
    pub(crate) presence: Presence,
    pub(crate) paused: Paused,
    pub(crate) edges: edges::Edges,
    /// The clocks of peers.
    pub(crate) clocks: PeerClocks,
    /// The clients of this node. Set when its client edge starts.
    pub(crate) clients: OnceLock<Weak<dyn Clients>>,
    /// Receives the spans of traced requests, if tracing is on.
    pub(crate) spans: OnceLock<Arc<dyn SpanSink>>,
    pub(crate) space: Space,
    /// Limits the memory of records that are being read and are not yet counted elsewhere, in KiB.
    pub(crate) reading: tokio::sync::Semaphore,
    /// Locked while the rows of a replica are read for a digest: one digest at a time.
    pub(crate) digesting: Arc<tokio::sync::Mutex<()>>,
    /// Held during a pass of compaction: one pass at a time.
    pub(crate) compacting: tokio::sync::Semaphore,
    /// Messages that retention deleted before a consumer group had read them, as far as this node proposed it.
    pub(crate) messages_skipped: AtomicU64,
    pub(crate) counters: RoutingCounters,
    pub(crate) lag: LagCache,
    pub(crate) claims: Claims,
    /// How this node reads other clusters, and how far it is.
    pub(crate) mirrors: MirrorState,
    /// The object store with old messages. `None`: this node has no place for them.
    pub(crate) tier: Option<Arc<TierReader>>,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    /// Set once this node knows it for certain. It does not change while a node runs.
    pub(crate) cluster_id: SetOnce<ClusterId>,
    pub(crate) failure: Failure,
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) stopping: AtomicBool,
    pub(crate) rhythm: rhythm::Rhythm,
    /// When an operator last chose leaders through this node.
    pub(crate) leaders_chosen: Mutex<Option<Instant>>,
    // A mutex, because several places add tasks. Never locked across an await.
    pub(crate) tasks: Mutex<JoinSet<()>>,
    // Locks the data directory against other processes for as long as the node lives.
    pub(crate) _lock: DataLock,
}

impl NodeInner {
    /// This node's replica of a Raft group.
    pub(crate) fn group(&self, id: RaftGroupId) -> Result<&Group, RequestError> {
        self.groups.get(id).ok_or_else(|| no_such_group(id))
    }

    /// Starts a task that ends when the node stops; [`Node::drain`] waits for it.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Boxed, so that tokio's code for a task is compiled once, not for each kind of task.
        let task: BoxFuture<'static, ()> = Box::pin(task);
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner).spawn(task);
    }
}

pub(crate) fn no_such_group(id: RaftGroupId) -> RequestError {
    RequestError::Rejected(Rejection::Invalid(format!("there is no broker group {id} in this cluster")))
}

/// The error for an unexpected outcome of a command: its rejection, or else [`RequestError::Unknown`].
pub(crate) fn unexpected(outcome: Outcome) -> RequestError {
    match outcome {
        Outcome::Rejected(rejection) => RequestError::Rejected(rejection),
        other => RequestError::Unknown { reason: format!("the state machine answered {other:?}") },
    }
}

impl Node {
    /// Opens the data, connects to the peers, and returns when this node's Raft groups run. They may not have leaders yet.
    ///
    /// # Errors
    /// If the data is damaged, belongs to another node or is in use, or an address is not available.
    #[inline(never)]
    pub fn start(options: NodeOptions) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            let lock = DataLock::take(&options.data)?;
            Node::start_locked(options, lock).await
        })
    }

    /// As [`Node::start`], for a caller that has locked the data directory to prepare files in it.
    ///
    /// # Errors
    /// As for [`Node::start`].
    #[inline(never)]
    pub fn start_locked(
        options: NodeOptions,
        lock: DataLock,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(lifecycle::start(options, lock))
    }

    /// Topics, consumer groups and users.
    pub fn topics(&self) -> Topics<'_> {
        Topics { inner: &self.inner }
    }

    /// Sends, receives and acknowledges messages.
    pub fn messages(&self) -> Messages<'_> {
        Messages { inner: &self.inner }
    }

    /// Progress of consumer groups in the queues of topics.
    pub fn offsets(&self) -> Offsets<'_> {
        Offsets { inner: &self.inner }
    }

    /// Finds messages and what happened to them.
    pub fn search(&self) -> Search<'_> {
        Search { inner: &self.inner }
    }

    /// Copies of other clusters' topics.
    pub fn mirrors(&self) -> Mirrors<'_> {
        Mirrors { inner: &self.inner }
    }

    /// Tiered storage: the object store with old messages.
    pub fn tier(&self) -> Tier<'_> {
        Tier { inner: &self.inner }
    }

    /// Nodes, replicas, votes and leaderships.
    pub fn cluster(&self) -> Cluster<'_> {
        Cluster { inner: &self.inner }
    }

    /// Metrics of this node, and the status of the cluster.
    pub fn reports(&self) -> Reports<'_> {
        Reports { inner: &self.inner }
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.inner.id
    }

    /// All Raft groups of the cluster, `meta` first, with or without a replica on this node.
    pub fn groups(&self) -> Vec<RaftGroupId> {
        self.inner.all_groups()
    }

    /// The catalog, as far as this node has applied it.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.inner.catalog.latest()
    }

    /// Notifies of every change of the catalog.
    pub fn catalog_changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.inner.catalog.clone()
    }

    /// The nodes that answer, including this one, in ascending order of their ids. Notifies of changes.
    pub fn live_nodes(&self) -> watch::Receiver<Arc<Vec<NodeInfo>>> {
        self.inner.presence.live()
    }

    /// Registers the clients that are connected to this node. The node has only a weak reference to them. Only the
    /// first call has an effect.
    pub fn set_clients(&self, clients: Weak<dyn Clients>) {
        let _ = self.inner.clients.set(clients);
    }

    /// The leader of a Raft group, as far as this node knows.
    pub fn leader_of(&self, group: RaftGroupId) -> Option<NodeId> {
        match self.inner.groups.get(group) {
            Some(group) => group.leader(),
            None => self.inner.groups.remote_leaders.leader(group),
        }
    }

    /// Waits until this node is ready: in each of its Raft groups the present leader has reached this process, and the replica
    /// has its data and its vote.
    ///
    /// # Errors
    /// The first reason why it is not ready at the deadline.
    #[inline(never)]
    pub fn ready(&self, deadline: Instant) -> BoxFuture<'_, Result<(), NotReady>> {
        Box::pin(self.inner.until_node_is_ready(deadline))
    }

    /// Sets the handler for requests from the client edges of other nodes.
    pub fn answer_edges(&self, handler: EdgeHandler) {
        self.inner.answer_edges(handler);
    }

    /// Sends a request to the client edge of a node, which may be this one.
    ///
    /// # Errors
    /// [`RequestError::Unknown`] if the edge does not answer.
    #[inline(never)]
    pub fn ask_edge(
        &self,
        target: NodeId,
        question: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Bytes, RequestError>> {
        Box::pin(self.inner.ask_edge(target, question, deadline))
    }

    /// Transfers all leaderships, finishes the requests in flight, and stops. For SIGTERM.
    #[inline(never)]
    pub fn drain(&self, deadline: Instant) -> BoxFuture<'_, ()> {
        Box::pin(self.inner.drain(deadline))
    }
}
