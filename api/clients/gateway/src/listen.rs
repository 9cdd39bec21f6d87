//! Accepts clients, and serves each of them in a task.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use client::watch::Nodes;
use greeting::Dialled;
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::RwLock;
use tokio::time::{sleep, timeout};

use crate::link::{Linker, NoNode, Protocol, dialled};
use crate::protection::SharedProtection;
use crate::room::{Resource, Room, Rooms};
use crate::throttle::Throttle;
use crate::{ListenError, limits, older, relay};

/// The first byte of every TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// Why the connection of a client ends early.
#[derive(Debug, Error)]
pub enum Broken {
    /// One of the two connections failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The node is lost.
    #[error("its node is lost")]
    Cut,
    /// See [`NoNode`].
    #[error("{0}")]
    NoNode(String),
}

impl From<NoNode> for Broken {
    fn from(NoNode(reason): NoNode) -> Broken {
        Broken::NoNode(reason)
    }
}

/// The state that all connections of clients share.
pub struct Clients {
    nodes: Arc<Nodes>,
    protection: SharedProtection,
    rooms: Rooms,
    /// Each connection has a read lock.
    open: Arc<RwLock<()>>,
    refusals: Throttle,
    tls_failures: Throttle,
}

impl Clients {
    /// No client is connected yet.
    pub fn new(nodes: Arc<Nodes>, protection: SharedProtection) -> Clients {
        Clients {
            nodes,
            protection,
            rooms: Rooms::default(),
            open: Arc::default(),
            refusals: Throttle::default(),
            tls_failures: Throttle::default(),
        }
    }

    /// Waits until no client is connected.
    pub async fn all_closed(&self) {
        drop(self.open.write().await);
    }

    fn refused(&self, reason: &str) {
        if self.refusals.admits() {
            tracing::warn!(reason, "cannot serve a client");
        }
    }

    async fn serve(&self, client: &mut TcpStream, protocol: &Protocol, room: &Room) -> Result<(), Broken> {
        client.set_nodelay(true)?;
        let mut first = [0];
        if timeout(limits::FIRST_BYTE_WAIT, client.peek(&mut first)).await.map_err(io::Error::from)?? == 0 {
            return Ok(());
        }
        let is_plain = first != [TLS_HANDSHAKE];
        // Only for this machine: plaintext from the network must not look like TLS to a node that accepts only TLS.
        let is_local = client.peer_addr()?.ip().to_canonical().is_loopback();
        let protection = self.protection.get();
        let tls = protection.tls.as_ref().filter(|_| is_plain && is_local);
        let dialled = for_routes(client.local_addr()?, protocol);
        let linker = Linker { nodes: &self.nodes, protocol, dialled, tls, tls_failures: &self.tls_failures };
        match protocol {
            Protocol::Older { .. } if is_plain => older::serve(client, &linker, room).await,
            _ => relay::serve(client, linker.link().await?).await,
        }
    }
}

/// The address that routes must name to a client that has `reached` the gateway there.
fn for_routes(reached: SocketAddr, protocol: &Protocol) -> Dialled {
    match protocol {
        Protocol::Grpc => dialled(reached),
        Protocol::Older { broker_port, advertise } => {
            let advertised = advertise.as_ref().and_then(|address| Dialled::new(&address.to_string()));
            advertised.unwrap_or_else(|| dialled(SocketAddr::new(reached.ip(), *broker_port)))
        }
    }
}

/// A listener for the clients of one protocol.
pub struct Port {
    listener: TcpListener,
    protocol: Arc<Protocol>,
}

impl Port {
    /// Listens.
    ///
    /// # Errors
    /// [`ListenError`].
    pub fn open(address: SocketAddr, protocol: Protocol) -> Result<Port, ListenError> {
        let listen = || {
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            socket.listen(limits::LISTEN_BACKLOG)
        };
        let listener = listen().map_err(|source| ListenError { address, source })?;
        Ok(Port { listener, protocol: Arc::new(protocol) })
    }

    /// Accepts clients until it is dropped. Their connections outlive it.
    pub async fn serve(self, clients: Arc<Clients>) {
        loop {
            let (mut client, address) = match self.listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    clients.refused(&format!("{error}: if no files are left, raise ulimit -n"));
                    sleep(limits::ACCEPT_RETRY_PAUSE).await;
                    continue;
                }
            };
            let room = clients.rooms.of(address.ip());
            let Some(counted) = room.take(Resource::Connections, 1) else {
                clients.refused("too many connections: spread the clients over more gateways");
                continue;
            };
            let open = clients.open.clone().read_owned().await;
            let (clients, protocol) = (clients.clone(), self.protocol.clone());
            tokio::spawn(async move {
                let _held = (counted, open);
                let Err(broken) = clients.serve(&mut client, &protocol, &room).await else { return };
                match broken {
                    Broken::NoNode(reason) => clients.refused(&reason),
                    _ => tracing::debug!(client = %address, %broken, "connection ended"),
                }
                // A reset: Java clients before 5.1.3 do not notice an orderly end, and wait for their answers.
                let _ = rustix::net::sockopt::set_socket_linger(&client, Some(Duration::ZERO));
            });
        }
    }
}
