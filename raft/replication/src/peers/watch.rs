//! Keeps an idle call open to every peer, and reports when it ends, or when the peer's machine is silent.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use futures::future::{join_all, select_ok};
use machine::catalog::NodeInfo;
use machine::names::NodeId;
use proto::peer::entrance_client::EntranceClient;
use proto::peer::{HelloRequest, IntroduceRequest};
use store::planted::{PlantedBug, planted};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::peers::clocks::PeerClocks;
use crate::peers::names::NAMES;
use crate::peers::pool::{Lane, PeerPool, endpoint};
use crate::peers::runs::Pass;
use crate::peers::silence::Silence;
use crate::platform::{self, TcpStream};
use crate::tls::accept::connect_via;

const REDIAL_PAUSE: Duration = Duration::from_millis(100);
/// The first pause after a lost connection. It doubles each time. The sockets of a killed process close one by one.
const REDIAL_PAUSE_IN_DOUBT: Duration = Duration::from_millis(2);

/// An event from the watch over a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// The peer answered.
    Up(NodeId),
    /// The connection ended, for an unknown reason.
    Lost(NodeId),
    /// The peer's machine does not answer: see [`crate::peers::silence`]. That may last only a moment. `Back` or `Lost` follows.
    Silent(NodeId),
    /// The machine answers again.
    Back(NodeId),
    /// The connection was reset and its port is closed: the process of the peer has exited.
    Crashed(NodeId),
    /// The peer reports that the cluster has removed this node.
    Removed,
    /// This peer reports that another process runs as this node.
    Beside(NodeId),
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

/// Notes where a peer listens, after its hello was admitted.
pub fn learn_address(hello: &HelloRequest) {
    if let (Some(from), Ok(address)) = (&hello.from, hello.listens_at.parse()) {
        NAMES.told(&from.peer, address);
    }
}

/// Makes the hello of this node at that moment.
pub type Hello = Arc<dyn Fn() -> HelloRequest + Send + Sync>;

/// Watches the peers.
#[derive(Clone)]
pub struct PeerWatch {
    pool: PeerPool,
    hello: Hello,
    /// The address of this node's peer port. Its IP address may stand for all.
    port: SocketAddr,
    events: mpsc::Sender<PeerEvent>,
    clocks: PeerClocks,
    silence: Silence,
    stop: watch::Receiver<bool>,
}

impl PeerWatch {
    /// Watches no peer yet.
    pub fn new(
        pool: &PeerPool,
        hello: Hello,
        port: SocketAddr,
        events: mpsc::Sender<PeerEvent>,
        clocks: &PeerClocks,
        silence: Silence,
        stop: watch::Receiver<bool>,
    ) -> PeerWatch {
        PeerWatch { pool: pool.clone(), hello, port, events, clocks: clocks.clone(), silence, stop }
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

    /// Says hello to any node at this address. If it is a peer, it learns this node's address, and calls back.
    pub async fn greet(&self, address: &str) {
        let Ok(endpoint) = endpoint(address) else { return };
        if let Ok(channel) =
            platform::connect_within(&endpoint, self.pool.tls(), self.pool.answer_wait()).await
        {
            let _ = self.pool.over(channel, NodeId(0)).watch(self.hello_to(address).await).await;
        }
    }

    /// The same at an address that leads to any node. `wanted`: the address of a peer, for whose name the certificate must be.
    pub async fn greet_any(&self, any_node: &str, wanted: &str) {
        let Ok(endpoint) = endpoint(wanted) else { return };
        if let Ok(channel) = connect_via(&endpoint, any_node, self.pool.tls(), self.pool.answer_wait()).await
        {
            let _ = self.pool.over(channel, NodeId(0)).watch(self.hello_to(any_node).await).await;
        }
    }

    async fn hello_to(&self, address: &str) -> HelloRequest {
        let own = NAMES.own_address(self.port, address).await;
        HelloRequest { listens_at: own.map(|own| own.to_string()).unwrap_or_default(), ..(self.hello)() }
    }

    async fn run(mut self, id: NodeId) {
        let mut refusal_told = String::new();
        // The peer answered once, and it is unknown whether it still runs.
        let mut in_doubt = false;
        let mut pause = REDIAL_PAUSE;
        // The peer has not answered yet at the address that it has told, so a closed port or a refusal there proves
        // nothing. Behind a NAT that address can lead to any node, also to this one.
        let mut tries_told = false;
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
            self.pool.runs().heard(id, false);
            let tried_told = tries_told;
            tries_told = !matches!(end, SessionEnd::Lost) && NAMES.missed(&info.peer);
            match end {
                SessionEnd::Lost => {
                    self.tell(PeerEvent::Lost(id)).await;
                    (in_doubt, pause) = (true, REDIAL_PAUSE_IN_DOUBT);
                }
                SessionEnd::NobodyListens if in_doubt && !tried_told => {
                    self.tell(PeerEvent::Crashed(id)).await;
                    (in_doubt, pause) = (false, REDIAL_PAUSE);
                }
                SessionEnd::Refused(refusal) if !tried_told && refusal != refusal_told => {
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
        let Ok(endpoint) = endpoint(&info.peer) else { return SessionEnd::Unreachable };
        let channel =
            match platform::connect_within(&endpoint, self.pool.tls(), self.pool.answer_wait()).await {
                Ok(channel) => channel,
                Err(error) if is_refused(&error) => return SessionEnd::NobodyListens,
                Err(_) => return SessionEnd::Unreachable,
            };
        let hello = HelloRequest { called_name: info.name.clone(), ..self.hello_to(&info.peer).await };
        // A process that is being killed accepts connections until its sockets are closed. Only an answer proves that
        // it is alive.
        let mut answers = match self.pool.over(channel.clone(), id).watch(hello.clone()).await {
            Ok(answers) => answers.into_inner(),
            Err(status) => {
                // Only a node without an id lacks this call. It must learn of this cluster, or it may found a second one. But
                // a new installation that has only inherited the address of a lost node must not join.
                if status.code() == tonic::Code::Unimplemented && !NAMES.is_unconfirmed(&info.peer) {
                    let HelloRequest { cluster, format_version, from, .. } = hello;
                    let introduction = IntroduceRequest { cluster, format_version, from, restored_tag: 0 };
                    let _ = EntranceClient::new(channel).introduce(introduction).await;
                }
                return SessionEnd::Unreachable;
            }
        };
        let Ok(Some(first)) = answers.message().await else { return SessionEnd::Unreachable };
        if first.removed {
            return SessionEnd::Removed;
        }
        if first.beside {
            self.tell(PeerEvent::Beside(id)).await;
        }
        // Also with a refusal: the pass tells an outdated process which run it must exceed.
        let pass = first.pass.parse::<Pass>().ok();
        let checked = pass.filter(|pass| pass.from.0 == id).map(|pass| self.pool.runs().check(pass));
        if !first.refusal.is_empty() {
            return SessionEnd::Refused(first.refusal);
        }
        if first.node != id.0 {
            let refusal = format!("expected node {id} at its address, got node {}", first.node);
            return SessionEnd::Refused(refusal);
        }
        if let Some(Err(rejection)) = checked {
            return SessionEnd::Refused(rejection.to_string());
        }
        self.clocks.heard(id, &first);
        self.pool.runs().heard(id, pass.is_some());
        self.tell(PeerEvent::Up(id)).await;
        let listen = async {
            while let Ok(Some(news)) = answers.message().await {
                if news.removed {
                    return SessionEnd::Removed;
                }
                self.clocks.heard(id, &news);
                self.pool.runs().heard(id, pass.is_some());
            }
            SessionEnd::Lost
        };
        tokio::select! {
            biased;
            end = listen => end,
            never = self.report_silences(info) => match never {},
            never = self.open_lanes(id), if !planted(PlantedBug::ConnectionAwaitsLookup) => match never {},
        }
    }

    /// Opens the connections that a failover needs: two followers use none of them before it. The earlier ones may lead to a
    /// machine that is lost, or to another node that has the peer's old address.
    async fn open_lanes(&self, id: NodeId) -> Infallible {
        let open = |lane| async move {
            while !self.pool.reopen(id, lane).await {
                tokio::time::sleep(self.pool.answer_wait()).await;
            }
        };
        join_all([Lane::Control, Lane::Replication, Lane::Requests].map(open)).await;
        std::future::pending().await
    }

    async fn report_silences(&self, info: &NodeInfo) -> Infallible {
        let begun = Instant::now();
        let addresses = platform::resolve(&info.peer).await;
        if addresses.is_empty() {
            std::future::pending::<()>().await;
        }
        let knock = || {
            let connections =
                addresses.iter().map(|address| Box::pin(TcpStream::connect(address.to_owned())));
            select_ok(connections).map_ok(drop)
        };
        let heard = || self.pool.last_heard(info.id).filter(|at| *at >= begun);
        loop {
            self.silence.until_lost(&heard, || self.pool.heard_at_rest(), &knock).await;
            self.tell(PeerEvent::Silent(info.id)).await;
            self.silence.until_back(&heard, &knock).await;
            self.tell(PeerEvent::Back(info.id)).await;
        }
    }

    async fn tell(&self, event: PeerEvent) {
        // The receiver ends with the node.
        let _ = self.events.send(event).await;
    }
}
