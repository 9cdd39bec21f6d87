//! The state that the services of the client edge share. A service gets only the parts that it needs, if they are few.

use std::sync::{Arc, OnceLock};

use machine::catalog::NodeInfo;
use raft::latest::Latest;
use raft::node::Node;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::access::cluster::ClusterAccess;
use crate::counts::MessageCounts;
use crate::creating::Creating;
use crate::delivery::readers::Readers;
use crate::history::History;
use crate::limits::SEARCHES_MAX;
use crate::options::EdgeOptions;
use crate::port::disconnects::DisconnectCounts;
use crate::port::gateways::Gateways;
use crate::port::usage::ResourceUsage;
use crate::quota::Quotas;
use crate::session::clients::ConnectedClients;
use crate::traffic::Traffic;

/// The state that all requests share.
pub struct EdgeState {
    /// The cluster.
    pub node: Node,
    /// The configuration of this edge.
    pub options: EdgeOptions,
    /// Identifies callers and checks their permissions.
    pub access: ClusterAccess,
    /// The clients of this node.
    pub clients: Arc<ConnectedClients>,
    /// The consumer groups that read through this node.
    pub readers: Readers,
    /// Cancelled when a shutdown starts: the listeners close.
    pub closing: CancellationToken,
    /// Cancelled when the last listener is closed: long polls, streams and connections end, and clients that reconnect reach
    /// another node.
    pub stopping: CancellationToken,
    /// Limits concurrent searches, which may read much of the log.
    pub searches: Semaphore,
    /// The send quotas.
    pub quotas: Quotas,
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
    /// See [`EdgeState::store_host`]. Set once the edge listens.
    pub(crate) store_host: OnceLock<String>,
}

impl EdgeState {
    /// The state of an edge that has served no request yet.
    pub(crate) fn new(node: Node, options: EdgeOptions) -> EdgeState {
        EdgeState {
            access: ClusterAccess::new(node.clone(), options.cluster.clone(), options.access.clone()),
            clients: Arc::new(ConnectedClients::new(node.clone())),
            searches: Semaphore::new(SEARCHES_MAX),
            usage: ResourceUsage::new(&options.limits),
            cuts: Arc::default(),
            gateways: Arc::new(Gateways::new(node.clone())),
            node,
            options,
            readers: Readers::new(Instant::now()),
            closing: CancellationToken::new(),
            stopping: CancellationToken::new(),
            quotas: Quotas::default(),
            traffic: Traffic::new(Instant::now(), raft::clock::now_ms()),
            counts: MessageCounts::default(),
            history: History::new(Instant::now()),
            creating: Creating::default(),
            store_host: OnceLock::new(),
        }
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
