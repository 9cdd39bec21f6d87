//! `ledgermq gateway`: runs beside an application, and leads the connections of its clients to nodes that answer.
//!
//! A machine that loses its power closes no connection, and the official clients wait on such a connection for minutes. Only
//! something on their side can end it. `find` looks for the nodes, and the watch of `api/clients/rust` decides which of them can serve.
//! `link` connects a client to a node, and tells the node which
//! address its routes must name. `relay` then passes bytes on, and `older` the frames of RocketMQ 4. The gateway stores nothing,
//! and adds no rights to those of a client.

mod find;
pub mod limits;
mod link;
mod listen;
mod older;
mod protection;
mod relay;
mod room;
mod throttle;
mod watch;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use client::access::HostPort;
use client::watch::{Nodes, Watcher};
use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::timeout;

use link::Protocol;
use listen::{Clients, Port};
pub use protection::Protection;
use protection::SharedProtection;

/// Clients before 4.5.1 send most requests to the port that is lower by this than the broker's.
const OLD_PORT_DISTANCE: u16 = 2;

/// The options of a gateway.
#[derive(Clone, Debug)]
pub struct GatewayOptions {
    /// The client ports of some nodes. A name may have several addresses.
    pub nodes: Vec<HostPort>,
    /// The address for gRPC clients.
    pub bind: SocketAddr,
    /// The addresses for clients of RocketMQ 4, if they are served.
    pub older: Option<OlderPorts>,
    /// The silence after which a machine counts as lost.
    pub silence: Duration,
    /// Its user and its TLS at the start.
    pub protection: Protection,
}

/// The addresses for clients of RocketMQ 4.
#[derive(Clone, Debug)]
pub struct OlderPorts {
    /// The address that clients are configured with.
    pub name_server: SocketAddr,
    /// The address that routes lead to.
    pub broker: SocketAddr,
    /// The broker's address in routes. `None`: the IP address that the client has reached.
    pub advertise: Option<HostPort>,
}

/// An address cannot be used.
#[derive(Debug, Error)]
#[error("cannot listen on {address}: {source}")]
pub struct ListenError {
    /// The address.
    pub address: SocketAddr,
    /// The error of the system.
    pub source: io::Error,
}

/// A running gateway. It ends when it is dropped.
pub struct Gateway {
    clients: Arc<Clients>,
    protection: SharedProtection,
    listeners: JoinSet<()>,
    _finding: JoinSet<()>,
}

impl Gateway {
    /// Listens, and looks for the nodes. Clients can connect at once: they wait for a node.
    ///
    /// # Errors
    /// [`ListenError`].
    pub fn start(options: GatewayOptions) -> Result<Gateway, ListenError> {
        let mut ports = vec![Port::open(options.bind, Protocol::Grpc)?];
        if let Some(OlderPorts { name_server, broker, advertise }) = options.older {
            let protocol = Protocol::Older { broker_port: broker.port(), advertise };
            ports.push(Port::open(name_server, protocol.clone())?);
            ports.push(Port::open(broker, protocol.clone())?);
            let old = SocketAddr::new(broker.ip(), broker.port().saturating_sub(OLD_PORT_DISTANCE));
            match Port::open(old, protocol) {
                Ok(port) => ports.push(port),
                Err(error) => tracing::warn!(%error, "cannot listen for RocketMQ clients before 4.5.1"),
            }
        }
        let is_exposed = !options.bind.ip().to_canonical().is_loopback();
        let nodes = Arc::new(Nodes::new(Watcher::Gateway, options.silence, move |event| {
            watch::log(event, is_exposed)
        }));
        let protection = SharedProtection::new(options.protection);
        let clients = Arc::new(Clients::new(nodes.clone(), protection.clone()));
        let listeners = ports.into_iter().map(|port| port.serve(clients.clone())).collect();
        let mut finding = JoinSet::new();
        finding.spawn(find::run(nodes, options.nodes, protection.clone()));
        Ok(Gateway { clients, protection, listeners, _finding: finding })
    }

    /// Uses another protection for new connections.
    pub fn protect(&self, protection: Protection) {
        self.protection.set(protection);
    }

    /// Accepts no more connections, and gives clients some time to close theirs.
    pub async fn stop(mut self) {
        self.listeners.shutdown().await;
        if timeout(limits::STOP_WAIT, self.clients.all_closed()).await.is_err() {
            tracing::warn!("closing the connections of clients: stop the application before its gateway");
        }
    }
}
