//! Serves connections to the port of another node on the same machine (a neighbour) while that node is dead. See
//! [`port::client_port`].
//!
//! These connections are guests. When the neighbour is back, they get an HTTP/2 GOAWAY: calls in flight are finished, and the
//! next call opens a new connection, to the neighbour itself. Otherwise a client with three addresses could have all three
//! connections to one process. When that process dies, the client would lose them all, and every retry would fail within
//! milliseconds.
//!
//! Clients based on tonic (Rust) may stay. On a GOAWAY they fail the calls in their own queue, and do not retry them. Moving
//! them would cause errors and gain nothing.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker::connections::usage::ResourceUsage;
use machine::catalog::NodeInfo;
use port::accept::Connection;
use raft::node::Node;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::codegen::http::Request;
use tonic::codegen::http::header::USER_AGENT;
use tonic::service::Routes;
use tower::util::MapRequestLayer;

use crate::admission::{AdmissionLayer, Incoming};
use crate::messaging::direct::DirectLayer;
use crate::{http2, limits};

/// In the `user-agent` of clients that fail their queued calls on a GOAWAY.
const FAILS_AT_GOAWAY: &str = "tonic/";

/// This node in the place of its neighbours.
#[derive(Clone)]
pub struct StandIn {
    /// Knows which neighbours are alive.
    pub node: Node,
    /// The services of the client port.
    pub services: Routes,
    /// The short way to some of them.
    pub(crate) direct: DirectLayer,
    /// The resources that callers use.
    pub usage: Arc<ResourceUsage>,
    /// Cancelled when this node ends its connections.
    pub stopping: CancellationToken,
}

impl StandIn {
    /// Serves a neighbour's clients until this node stops. Sends them back when the neighbour returns.
    pub async fn serve(self, neighbour: SocketAddr, mut connections: mpsc::Receiver<io::Result<Connection>>) {
        let mut guests = JoinSet::new();
        while let Some(first) = connections.recv().await {
            // One token for all connections until the neighbour is back.
            let over = CancellationToken::new();
            let serve_one = |connection| self.clone().serve_guest(connection, over.clone());
            guests.spawn(serve_one(first));
            let back = returned(self.node.live_nodes(), neighbour);
            tokio::pin!(back);
            loop {
                tokio::select! {
                    () = &mut back => break,
                    () = self.stopping.cancelled() => break,
                    Some(_) = guests.join_next() => {}
                    next = connections.recv() => match next {
                        Some(connection) => drop(guests.spawn(serve_one(connection))),
                        None => break,
                    }
                }
            }
            tracing::debug!(%neighbour, "neighbour is back: sending its clients back");
            over.cancel();
        }
        // The caller closes the remaining connections, together with all others.
        while guests.join_next().await.is_some() {}
    }

    /// Serves one connection until it ends, or until the client is sent back.
    async fn serve_guest(self, connection: io::Result<Connection>, over: CancellationToken) {
        let Ok(connection) = connection else { return };
        let StandIn { services, direct, usage, stopping, .. } = self;
        let may_stay = Arc::new(AtomicBool::new(false));
        let noted = may_stay.clone();
        let note = MapRequestLayer::new(move |request: Request<Incoming>| {
            let agent = request.headers().get(USER_AGENT).and_then(|agent| agent.to_str().ok());
            if agent.is_some_and(|agent| agent.contains(FAILS_AT_GOAWAY)) {
                noted.store(true, Ordering::Relaxed);
            }
            request
        });
        let ended = connection.ended();
        let told_to_go = async move {
            tokio::select! {
                () = ended.cancelled() => {}
                () = stopping.cancelled() => {}
                () = over.cancelled() => if may_stay.load(Ordering::Relaxed) {
                    tokio::select! {
                        () = ended.cancelled() => {}
                        () = stopping.cancelled() => {}
                    }
                }
            }
        };
        let (incoming, stop) =
            http2::all_until(tokio_stream::once(Ok::<_, io::Error>(connection)), told_to_go);
        let mut server = http2::server().layer(AdmissionLayer(usage)).layer(note).layer(direct);
        let router = server.add_routes(services);
        if let Err(error) = router.serve_with_incoming_shutdown(incoming, stop).await {
            tracing::debug!(%error, "connection of a neighbour's client failed");
        }
    }
}

/// Returns a moment after the neighbour serves its clients again.
async fn returned(mut live: watch::Receiver<Arc<Vec<NodeInfo>>>, neighbour: SocketAddr) {
    let address = neighbour.to_string();
    let lives = |nodes: &Arc<Vec<NodeInfo>>| nodes.iter().any(|node| node.grpc == address);
    // The neighbour died a moment ago, and this node may not have noticed yet. If it never notices, the neighbour is already
    // back.
    let _ = timeout(limits::DEATH_NOTICED_WITHIN, live.wait_for(|nodes| !lives(nodes))).await;
    if live.wait_for(lives).await.is_err() {
        return;
    }
    // A node answers its peers shortly before it listens for clients.
    sleep(limits::NEIGHBOUR_LISTENS_WITHIN).await;
}
