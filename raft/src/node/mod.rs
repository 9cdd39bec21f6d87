//! One node: its replicas of `meta` and of broker groups, and the routes to the leaders of all Raft groups.

mod caller;
mod edges;
mod failure;
mod framed;
mod gate;
pub(crate) mod lifecycle;
mod server;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use machine::catalog::{Catalog, NodeInfo};
use machine::names::{NodeId, RaftGroupId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::duties::Duties;
use crate::latest::Latest;
use crate::requests::Requests;
use crate::routing::Router;
use crate::spans::SpanSink;

pub use crate::data_lock::DataLock;
pub use crate::membership::Membership;
pub use crate::membership::clock_file::ClockReport;
pub use crate::membership::give_up::Remains;
pub use crate::membership::moves::Move;
pub use crate::membership::removal::Removal;
pub use crate::membership::upgrade::Upgrades;
pub use crate::membership::voters::VoterChange;
pub use crate::mirrors::duties::Mirrors;
pub use crate::mirrors::duties::reports::{CopyReport, LinkReport, MirrorReports};
pub use crate::mirrors::duties::source::{
    Inventory, MirrorClient, OwedQueue, OwedRetries, QueueRead, Retentions, SourceCursor, SourceDelayed,
    SourceFacts, SourceProgress, SourceQueue,
};
pub use crate::options::{DiskMarks, NodeOptions, Retention, TransactionChecks, Tuning, WhenFull};
pub use crate::reports::Reports;
pub use crate::reports::backup::{CopyError, LogRange, ReplicaCopy};
pub use crate::reports::cause::{Cause, Effect};
pub use crate::reports::digest::{NodeDigest, ReplicaDigest};
pub use crate::reports::jobs::{JobReport, Jobs, Reached};
pub use crate::reports::lag::{Lag, LagReport};
pub use crate::reports::metrics::{BrokerMetrics, GroupMetrics, NodeMetrics, TransactionMetrics};
pub use crate::reports::status::{ClusterStatus, GroupStatus, NodeStatus, ProgramStatus, ReplicaStatus};
pub use crate::reports::stuck::{NewDeadLetters, OpenTransactions, OverdueTimers, Stuck, StuckMessage};
pub use crate::reports::usage::TopicUsage;
pub use crate::requests::catalog::Deletion;
pub use crate::requests::find::{FoundMessage, MessagePage, MessageQuery};
pub use crate::requests::newest::{NewestMessage, NewestPage, NewestQuery};
pub use crate::requests::read::Reading;
pub use crate::requests::receive::PollCounts;
pub use crate::requests::timers::{Waiting, WaitingMessage};
pub use crate::requests::transactions::{Clients, HalfMessage, Transactions};
pub use crate::requests::{Messages, Offsets, Search, Topics};
pub use crate::routing::Reply;
pub use crate::routing::counters::RoutingCounts;
pub use crate::routing::health::NotReady;
pub use crate::space::{DiskLevel, DiskStatus};
pub use crate::start_error::StartError;
pub use crate::tier::cache::TierCacheCounts;
pub use crate::tier::options::TierOptions;
pub use crate::tier::reports::gaps::{TierGap, TierGaps};
pub use crate::tier::reports::{Tier, TierComparison};
pub use crate::tier::store::{StoredObject, TierError, TierStore};
pub use edges::EdgeHandler;

/// A handle to this node. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    pub(crate) rooms: Arc<Rooms>,
}

/// The parts of a node, from top to bottom. Each one holds only those below it.
pub(crate) struct Rooms {
    /// Set when the client edge starts.
    edge: OnceLock<EdgeHandler>,
    duties: Arc<Duties>,
    membership: Arc<Membership>,
    reports: Arc<Reports>,
    requests: Arc<Requests>,
    pub(crate) router: Arc<Router>,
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
        self.rooms.requests.topics()
    }

    /// Sends, receives and acknowledges messages.
    pub fn messages(&self) -> Messages<'_> {
        self.rooms.requests.messages()
    }

    /// Progress of consumer groups in the queues of topics.
    pub fn offsets(&self) -> Offsets<'_> {
        self.rooms.requests.offsets()
    }

    /// Finds messages and what happened to them.
    pub fn search(&self) -> Search<'_> {
        self.rooms.requests.search()
    }

    /// Copies of other clusters' topics.
    pub fn mirrors(&self) -> Mirrors<'_> {
        self.rooms.duties.mirrors()
    }

    /// Tiered storage: the object store with old messages.
    pub fn tier(&self) -> Tier<'_> {
        self.rooms.reports.tier()
    }

    /// Nodes, replicas, votes and leaderships.
    pub fn cluster(&self) -> &Membership {
        &self.rooms.membership
    }

    /// Metrics of this node, and the status of the cluster.
    pub fn reports(&self) -> &Reports {
        &self.rooms.reports
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.rooms.router.id
    }

    /// All Raft groups of the cluster, `meta` first, with or without a replica on this node.
    pub fn groups(&self) -> Vec<RaftGroupId> {
        self.rooms.router.all_groups()
    }

    /// The catalog, as far as this node has applied it.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.rooms.router.catalog.latest()
    }

    /// Notifies of every change of the catalog.
    pub fn catalog_changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.rooms.router.catalog.clone()
    }

    /// Starts the task that finds out whether the catalog is outdated. Without it [`Node::is_catalog_outdated`] stays false.
    pub fn watch_catalog_age(&self) {
        let router = self.rooms.router.clone();
        self.rooms.router.spawn(async move { router.watch_catalog_age().await });
    }

    /// Whether peers have had a newer catalog for seconds, while no leader of `meta` reached this node. It costs one atomic load.
    pub fn is_catalog_outdated(&self) -> bool {
        self.rooms.router.outdated.is_set()
    }

    /// Whether a peer that has a leader of `meta` shows a newer catalog within `wait`.
    pub async fn lacks_catalog_changes(&self, wait: Duration) -> bool {
        let router = &self.rooms.router;
        let meta = router.groups.get(RaftGroupId::META).expect("every node has a replica of meta");
        Box::pin(router.missed_change(meta, wait)).await.is_some()
    }

    /// Resolves when [`Node::is_catalog_outdated`] is true.
    pub async fn until_catalog_is_outdated(&self) {
        self.rooms.router.outdated.until_set().await;
    }

    /// The nodes that answer, including this one, in ascending order of their ids. Notifies of changes.
    pub fn live_nodes(&self) -> watch::Receiver<Arc<Vec<NodeInfo>>> {
        self.rooms.router.presence.live()
    }

    /// Registers the clients that are connected to this node. The node has only a weak reference to them. Only the
    /// first call has an effect.
    pub fn set_clients(&self, clients: Weak<dyn Clients>) {
        self.rooms.requests.set_clients(clients);
    }

    /// Sets the destination for spans of traced requests, whichever node received them. Only the first call has an effect.
    pub fn record_spans(&self, sink: Arc<dyn SpanSink>) {
        self.rooms.requests.record_spans(sink);
    }

    /// The leader of a Raft group, as far as this node knows.
    pub fn leader_of(&self, group: RaftGroupId) -> Option<NodeId> {
        let router = &self.rooms.router;
        match router.groups.get(group) {
            Some(group) => group.leader(),
            // Only a successor replaces the last known leader, and a broker group without a quorum elects none.
            None => router.groups.remote_leaders.leader(group).filter(|id| router.presence.is_up(*id)),
        }
    }

    /// The term and the voters of a Raft group, if this node takes itself for its leader.
    pub fn leadership(&self, group: RaftGroupId) -> Option<(u64, Vec<NodeId>)> {
        let state = self.rooms.router.groups.get(group)?.raft_state();
        (state.leader == Some(self.id())).then_some((state.term, state.voters))
    }

    /// Whether the leader of a Raft group and a quorum of its voters answer this node.
    pub fn seems_led(&self, group: RaftGroupId) -> bool {
        self.rooms.router.seems_led(group)
    }

    /// A number that grows with each recovery of a Raft group: each one skips more terms than elections use. `None` while this node
    /// knows no term. The number of `meta` grows with each recovery of the whole cluster.
    pub fn recoveries_of(&self, group: RaftGroupId) -> Option<u64> {
        let term = match self.rooms.router.groups.get(group) {
            Some(group) => Some(group.raft_state().term),
            None => self.rooms.router.groups.remote_leaders.term(group),
        };
        term.filter(|term| *term > 0).map(|term| term / crate::group::sole_voter::TERMS_SKIPPED)
    }

    /// Waits until this node is ready: in each of its Raft groups the present leader has reached this process, and the replica
    /// has its data and its vote.
    ///
    /// # Errors
    /// The first reason why it is not ready at the deadline.
    #[inline(never)]
    pub fn ready(&self, deadline: Instant) -> BoxFuture<'_, Result<(), NotReady>> {
        Box::pin(self.rooms.membership.until_node_is_ready(deadline))
    }
}
