//! The state that the requests of all protocols share.

use std::cell::LazyCell;
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use machine::catalog::NodeInfo;
use machine::names::{ConsumerGroupId, TopicId};
use raft::latest::Latest;
use raft::node::Node;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::access::cluster::ClusterAccess;
use crate::connections::disconnects::DisconnectCounts;
use crate::connections::gateways::Gateways;
use crate::connections::turns::Turns;
use crate::connections::usage::ResourceUsage;
use crate::creating::Creating;
use crate::delivery::commits::Commits;
use crate::delivery::readers::Readers;
use crate::delivery::settings;
use crate::facts::NodeFacts;
use crate::holds::{Culprits, Refusals};
use crate::limits::{LAG_MEASURED_EVERY, SEARCHES_MAX, SESSION_SWEEP_INTERVAL};
use crate::meters::counts::MessageCounts;
use crate::meters::history::History;
use crate::meters::traffic::Traffic;
use crate::options::EdgeOptions;
use crate::quota::Quotas;
use crate::remote;
use crate::session::clients::ConnectedClients;

/// The broker of this node. Its [operations](crate::operations) need a permit.
pub struct Broker {
    /// The cluster. It must stay private: with it a protocol could reach messages without a permit.
    pub(crate) node: Node,
    /// The facts about the cluster that need no permit.
    pub facts: NodeFacts,
    /// The configuration of this edge.
    pub options: EdgeOptions,
    /// Identifies callers and checks their permissions.
    pub access: ClusterAccess,
    /// The clients of this node.
    pub clients: Arc<ConnectedClients>,
    /// The consumer groups that read through this node.
    pub readers: Readers,
    /// Wakes the waiting receives: see [`settings::announce`].
    pub(crate) changed_settings: watch::Sender<()>,
    /// Cancelled when a shutdown starts: the listeners close.
    pub closing: CancellationToken,
    /// Cancelled when the last listener is closed: long polls, streams and connections end, and clients that reconnect reach
    /// another node.
    pub stopping: CancellationToken,
    /// Limits concurrent searches, which may read much of the log.
    pub(crate) searches: Turns,
    /// Committed offsets that wait to be written.
    pub commits: Commits,
    /// The send quotas.
    pub(crate) quotas: Quotas,
    /// The requests that this node has refused lately.
    pub(crate) refusals: Refusals,
    /// Finds the consumer groups that cause refusals.
    pub(crate) culprits: Culprits,
    /// The rates of messages.
    pub traffic: Traffic,
    /// The counts of messages by topic, for the metrics.
    pub counts: MessageCounts,
    /// The rates of topics and the lag of consumer groups in the last hour.
    pub history: History,
    /// Topics that are being created for their first messages.
    pub creating: Creating,
    /// The limited resources that callers use.
    pub usage: Arc<ResourceUsage>,
    /// Counts the connections that this node closed.
    pub cuts: Arc<DisconnectCounts>,
    /// Answers the greetings of gateways.
    pub gateways: Arc<Gateways>,
    /// See [`Broker::store_host`]. Set once the edge listens.
    store_host: OnceLock<String>,
}

impl Broker {
    /// Creates the broker of a node, which then calls it for transaction checks and for the queries of other nodes.
    pub fn new(node: Node, options: EdgeOptions) -> Arc<Broker> {
        if let Some(traces) = &options.traces {
            node.record_spans(traces.sink());
        }
        let usage = ResourceUsage::new(&options.limits);
        let broker = Arc::new(Broker {
            commits: Commits::default(),
            access: ClusterAccess::new(node.clone(), options.cluster.clone(), options.access.clone()),
            clients: Arc::new(ConnectedClients::new(node.clone(), &usage)),
            searches: Turns::new(SEARCHES_MAX),
            usage,
            cuts: Arc::default(),
            gateways: Arc::new(Gateways::new(node.clone(), &options)),
            facts: NodeFacts::new(node.clone()),
            node,
            options,
            readers: Readers::new(Instant::now()),
            changed_settings: watch::Sender::new(()),
            closing: CancellationToken::new(),
            stopping: CancellationToken::new(),
            quotas: Quotas::default(),
            refusals: Refusals::default(),
            culprits: Culprits::default(),
            traffic: Traffic::new(Instant::now(), raft::clock::now_ms()),
            counts: MessageCounts::default(),
            history: History::new(Instant::now()),
            creating: Creating::default(),
            store_host: OnceLock::new(),
        });
        broker.node.set_clients(Arc::<ConnectedClients>::downgrade(&broker.clients));
        remote::answer_others(&broker);
        broker
    }

    /// Starts the periodic work, once the node listens for clients on `address`.
    pub fn listens(self: Arc<Self>, address: SocketAddr) {
        let advertised =
            self.live_nodes().iter().find(|it| it.id == self.node.id()).map(|it| it.grpc.clone());
        self.store_host.set(advertised.unwrap_or_else(|| address.to_string())).expect("set once, here");
        tokio::spawn(settings::announce(self.clone()));
        tokio::spawn(crate::delivery::commits::watch_freezes(self.clone()));
        tokio::spawn(sweep(self));
    }

    /// Whether this node is the whole cluster, and has no configured address for clients.
    pub fn is_alone_without_address(&self) -> bool {
        self.options.advertises_nothing && self.node.cluster().members().len() == 1
    }

    /// The nodes that can be reached now.
    pub fn live_nodes(&self) -> Arc<Vec<NodeInfo>> {
        self.node.live_nodes().latest()
    }

    /// The address of this node, as written into the messages that it accepts.
    pub fn store_host(&self) -> &str {
        self.store_host.get().map_or("", String::as_str)
    }
}

/// Frees the counters of deleted topics and consumer groups. The ids are collected only if a table of counters is short of space.
fn forget_counts(broker: &Broker) {
    let catalog = broker.node.catalog();
    let topics = LazyCell::new(|| catalog.topics.values().map(|it| it.id).collect::<HashSet<_>>());
    let consumers = LazyCell::new(|| catalog.consumers.values().map(|it| it.id).collect::<HashSet<_>>());
    let gone = |topic: TopicId, consumer: Option<ConsumerGroupId>| {
        !topics.contains(&topic) || consumer.is_some_and(|id| !consumers.contains(&id))
    };
    broker.counts.forget(gone);
    broker.node.reports().forget_counts(gone);
}

/// Removes silent clients until the edge stops. The leases of clients that disconnected properly are released at that time
/// already.
async fn sweep(broker: Arc<Broker>) {
    let mut ticks = tokio::time::interval(SESSION_SWEEP_INTERVAL);
    let mut measured = Instant::now();
    while broker.stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let unix_ms = raft::clock::now_ms();
        if broker.traffic.sample(Instant::now(), unix_ms, || broker.node.reports().sync_times()) {
            broker.history.record(&broker.node, &broker.counts, unix_ms).await;
            forget_counts(&broker);
        }
        if measured.elapsed() >= LAG_MEASURED_EVERY {
            measured = Instant::now();
            broker.node.reports().lags().await;
        }
        broker.refusals.sweep(&broker.usage, unix_ms);
        broker.readers.expire(Instant::now());
        broker.clients.expire(Instant::now());
    }
}
