//! Connections to the other nodes, and a watch over each of them.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::names::NodeId;
use proto::appends::{self, Append};
use proto::peer::entrance_client::EntranceClient;
use proto::peer::peer_client::PeerClient;
use proto::peer::{AppendRequest, AppendResponse, HelloRequest, IntroduceRequest};
use tokio::sync::{mpsc, watch};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};
use tower::util::MapRequest;

use crate::limits::{PEER_HTTP2_FRAME_BYTES, PEER_MESSAGE_BYTES_MAX};
use crate::peers::clocks::PeerClocks;
use crate::platform;
use crate::tls::PeerTls;

/// The header that names the cluster in every call.
pub const CLUSTER_HEADER: &str = "x-ledgermq-cluster";
/// The version of the peer protocol and of the frames in it.
pub const FORMAT_VERSION: u32 = 1;

const CONNECT_WAIT_MAX: Duration = Duration::from_millis(500);
const PING_INTERVAL: Duration = Duration::from_millis(1000);
const PING_WAIT_MAX: Duration = Duration::from_millis(3000);
const REDIAL_PAUSE: Duration = Duration::from_millis(100);
/// The first pause after a lost connection. It doubles each time. The sockets of a killed process close one by one.
const REDIAL_PAUSE_IN_DOUBT: Duration = Duration::from_millis(2);
const WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// The connection to a node that a call uses. Each kind of call has its own, so that urgent calls never wait behind
/// large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Heartbeats, votes, status.
    Control,
    /// Appends.
    Replication,
    /// Forwarded commands and long polls of clients.
    Requests,
    /// Snapshots.
    Bulk,
}

/// Adds the cluster's tag to every call.
#[derive(Clone)]
pub struct ClusterTag(MetadataValue<Ascii>);

impl Interceptor for ClusterTag {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        request.metadata_mut().insert(CLUSTER_HEADER, self.0.clone());
        Ok(request)
    }
}

/// A client of a peer.
pub type Client = PeerClient<InterceptedService<Channel, ClusterTag>>;

struct Peer {
    info: NodeInfo,
    control: Channel,
    replication: Channel,
    requests: Channel,
    bulk: Channel,
}

impl Peer {
    fn new(info: &NodeInfo, tls: &PeerTls) -> Result<Peer, String> {
        let endpoint = endpoint(info)?;
        Ok(Peer {
            info: info.clone(),
            control: platform::connect_lazy(&endpoint, tls),
            replication: platform::connect_lazy(&endpoint, tls),
            requests: platform::connect_lazy(&endpoint, tls),
            bulk: platform::connect_lazy(&endpoint, tls),
        })
    }
}

/// The connections to the other nodes. Cheap to clone.
#[derive(Clone)]
pub struct PeerPool {
    // A lock, because nodes join and leave. Never locked across an await.
    peers: Arc<RwLock<BTreeMap<NodeId, Peer>>>,
    tag: ClusterTag,
    tls: PeerTls,
}

/// The text by which the nodes of one cluster recognize each other.
pub fn cluster_tag(fingerprint: u64) -> String {
    format!("{fingerprint:016x}")
}

fn endpoint(info: &NodeInfo) -> Result<Endpoint, String> {
    Endpoint::from_shared(format!("http://{}", info.peer))
        .map_err(|error| format!("the peer address {} of node {} is invalid: {error}", info.peer, info.id))
        .map(|endpoint| {
            endpoint
                .connect_timeout(CONNECT_WAIT_MAX)
                .tcp_nodelay(true)
                .http2_keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(PING_WAIT_MAX)
                .keep_alive_while_idle(true)
                .initial_stream_window_size(WINDOW_BYTES)
                .initial_connection_window_size(WINDOW_BYTES)
                .max_frame_size(PEER_HTTP2_FRAME_BYTES)
                // No limit: late answers to cancelled calls count towards it, over the whole life of a connection. Polls are
                // cancelled all the time. A client waits for several broker groups, and the first one answers it.
                .http2_max_local_error_reset_streams(None::<usize>)
        })
}

impl PeerPool {
    /// Connections to all members except `own`. Each is opened when it is first used.
    ///
    /// # Errors
    /// If an address is malformed.
    pub fn new(own: NodeId, members: &[NodeInfo], tag: u64, tls: PeerTls) -> Result<PeerPool, String> {
        let mut peers = BTreeMap::new();
        for info in members.iter().filter(|info| info.id != own) {
            peers.insert(info.id, Peer::new(info, &tls)?);
        }
        let tag = cluster_tag(tag).parse().map_err(|_| "the cluster's tag is not ASCII".to_owned())?;
        Ok(PeerPool { peers: Arc::new(RwLock::new(peers)), tag: ClusterTag(tag), tls })
    }

    /// Replaces the members. A node with the same address keeps its connections. Returns the new nodes.
    pub fn set(&self, own: NodeId, members: &[NodeInfo]) -> Vec<NodeId> {
        let mut peers = self.peers.write().unwrap_or_else(PoisonError::into_inner);
        peers.retain(|id, _| members.iter().any(|info| info.id == *id));
        let mut new = Vec::new();
        for info in members.iter().filter(|info| info.id != own) {
            let known = peers.get(&info.id);
            if known.is_some_and(|peer| peer.info.peer == info.peer) {
                continue;
            }
            let is_new = known.is_none();
            match Peer::new(info, &self.tls) {
                Ok(peer) => {
                    peers.insert(info.id, peer);
                    new.extend(is_new.then_some(info.id));
                }
                Err(error) => tracing::error!(%error, "cannot connect to a node"),
            }
        }
        new
    }

    fn info(&self, id: NodeId) -> Option<NodeInfo> {
        let peers = self.peers.read().unwrap_or_else(PoisonError::into_inner);
        peers.get(&id).map(|peer| peer.info.clone())
    }

    /// A client of `target` on one of its connections.
    ///
    /// # Errors
    /// If this node does not know `target`.
    pub fn client(&self, target: NodeId, lane: Lane) -> Result<Client, String> {
        Ok(self.over(self.channel(target, lane)?))
    }

    /// Sends the appends of a channel to `target`. Returns its answers.
    ///
    /// # Errors
    /// If this node does not know `target`, or does not reach it.
    pub(crate) async fn append(
        &self,
        target: NodeId,
        lane: Lane,
        appends: mpsc::Receiver<Append>,
    ) -> Result<Streaming<AppendResponse>, Status> {
        let channel = self.channel(target, lane).map_err(Status::unavailable)?;
        // The generated client would copy the frames into its body. So it sends none, and gets this body instead.
        let mut body = Some(appends::sent(appends));
        let with_body = move |request: http::Request<Body>| request.map(|_| body.take().unwrap_or_default());
        let service = MapRequest::new(InterceptedService::new(channel, self.tag.clone()), with_body);
        let mut client = PeerClient::new(service).max_decoding_message_size(PEER_MESSAGE_BYTES_MAX);
        Ok(client.append(futures::stream::empty::<AppendRequest>()).await?.into_inner())
    }

    fn channel(&self, target: NodeId, lane: Lane) -> Result<Channel, String> {
        let peers = self.peers.read().unwrap_or_else(PoisonError::into_inner);
        let peer = peers.get(&target).ok_or_else(|| format!("node {target} is unknown here"))?;
        let channel = match lane {
            Lane::Control => &peer.control,
            Lane::Replication => &peer.replication,
            Lane::Requests => &peer.requests,
            Lane::Bulk => &peer.bulk,
        };
        Ok(channel.clone())
    }

    fn over(&self, channel: Channel) -> Client {
        PeerClient::with_interceptor(channel, self.tag.clone())
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
    }

    /// The ids of all peers.
    pub fn ids(&self) -> Vec<NodeId> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }
}

/// An event from the watch over a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// The peer answered.
    Up(NodeId),
    /// The connection ended, for an unknown reason.
    Lost(NodeId),
    /// The connection was reset and its port is closed: the process of the peer has exited.
    Crashed(NodeId),
    /// The peer reports that the cluster has removed this node.
    Removed,
}

/// The end of a watched connection.
enum SessionEnd {
    /// The peer answered before, then the connection broke.
    Lost,
    /// No process listens at the peer's address.
    NobodyListens,
    /// The peer rejects this node, for this reason.
    Refused(String),
    /// The peer reports that the cluster has removed this node.
    Removed,
    /// The peer does not answer.
    Unreachable,
}

fn is_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    let io = error.downcast_ref::<io::Error>();
    io.is_some_and(|io| io.kind() == io::ErrorKind::ConnectionRefused)
        || error.source().is_some_and(is_refused)
}

/// Keeps an idle call open to every peer, and reports when it ends.
#[derive(Clone)]
pub struct PeerWatch {
    pool: PeerPool,
    hello: HelloRequest,
    /// For a node without an id at the address of a peer.
    introduction: IntroduceRequest,
    events: mpsc::Sender<PeerEvent>,
    clocks: PeerClocks,
    stop: watch::Receiver<bool>,
}

impl PeerWatch {
    /// Watches no peer yet.
    pub fn new(
        pool: &PeerPool,
        hello: HelloRequest,
        introduction: IntroduceRequest,
        events: mpsc::Sender<PeerEvent>,
        clocks: &PeerClocks,
        stop: watch::Receiver<bool>,
    ) -> PeerWatch {
        PeerWatch { pool: pool.clone(), hello, introduction, events, clocks: clocks.clone(), stop }
    }

    /// Starts a task for each of these peers. It ends when the peer leaves the cluster.
    pub fn begin(&self, peers: impl IntoIterator<Item = NodeId>) {
        peers.into_iter().for_each(|id| self.watch(id));
    }

    // Not generic, so that the watch is compiled in this crate.
    #[inline(never)]
    fn watch(&self, id: NodeId) {
        tokio::spawn(self.clone().run(id));
    }

    async fn run(mut self, id: NodeId) {
        let mut refusal_told = String::new();
        // The peer answered once, and it is unknown whether it still runs.
        let mut in_doubt = false;
        let mut pause = REDIAL_PAUSE;
        loop {
            let mut stop = self.stop.clone();
            let Some(info) = self.pool.info(id) else {
                // The peer was removed while it was running.
                return self.tell(PeerEvent::Lost(id)).await;
            };
            let end = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                end = self.session(&info) => end,
            };
            match end {
                SessionEnd::Lost => {
                    self.tell(PeerEvent::Lost(id)).await;
                    (in_doubt, pause) = (true, REDIAL_PAUSE_IN_DOUBT);
                }
                SessionEnd::NobodyListens if in_doubt => {
                    self.tell(PeerEvent::Crashed(id)).await;
                    (in_doubt, pause) = (false, REDIAL_PAUSE);
                }
                SessionEnd::Refused(refusal) if refusal != refusal_told => {
                    tracing::error!(node = %id, %refusal, "a peer rejects this node");
                    refusal_told = refusal;
                }
                SessionEnd::Removed => self.tell(PeerEvent::Removed).await,
                SessionEnd::NobodyListens | SessionEnd::Refused(_) | SessionEnd::Unreachable => {}
            }
            tokio::select! {
                biased;
                _ = self.stop.wait_for(|stop| *stop) => return,
                // There is no signal when a stopped process listens again, so connect at a steady pace.
                () = tokio::time::sleep(pause) => {}
            }
            pause = (pause * 2).min(REDIAL_PAUSE);
        }
    }

    /// One connection, from the hello to its end.
    async fn session(&self, info: &NodeInfo) -> SessionEnd {
        let id = info.id;
        let Ok(endpoint) = endpoint(info) else { return SessionEnd::Unreachable };
        let channel = match platform::connect(&endpoint, &self.pool.tls).await {
            Ok(channel) => channel,
            Err(error) if is_refused(&error) => return SessionEnd::NobodyListens,
            Err(_) => return SessionEnd::Unreachable,
        };
        // A process that is being killed accepts connections until its sockets are closed. Only an answer proves that
        // it is alive.
        let mut answers = match self.pool.over(channel.clone()).watch(self.hello.clone()).await {
            Ok(answers) => answers.into_inner(),
            Err(status) => {
                // Only a node without an id lacks this call. It must learn of this cluster, or it may found a second one.
                if status.code() == tonic::Code::Unimplemented {
                    let _ = EntranceClient::new(channel).introduce(self.introduction.clone()).await;
                }
                return SessionEnd::Unreachable;
            }
        };
        let Ok(Some(first)) = answers.message().await else { return SessionEnd::Unreachable };
        if first.removed {
            return SessionEnd::Removed;
        }
        if !first.refusal.is_empty() {
            return SessionEnd::Refused(first.refusal);
        }
        if first.node != id.0 {
            let refusal = format!("expected node {id} at its address, got node {}", first.node);
            return SessionEnd::Refused(refusal);
        }
        self.clocks.heard(id, first.clock_ms, first.wall_clock_ms);
        self.tell(PeerEvent::Up(id)).await;
        while let Ok(Some(news)) = answers.message().await {
            if news.removed {
                return SessionEnd::Removed;
            }
            self.clocks.heard(id, news.clock_ms, news.wall_clock_ms);
        }
        SessionEnd::Lost
    }

    async fn tell(&self, event: PeerEvent) {
        // The receiver ends with the node.
        let _ = self.events.send(event).await;
    }
}
