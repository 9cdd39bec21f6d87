//! The older protocol of RocketMQ ("remoting"), which clients of version 4 speak: a name server and a broker on every node.
//!
//! [`frame`] has the bytes of requests and answers, [`commands`] their fields, [`message`] the form of messages. [`server`] reads
//! and writes connections. [`names`] answers which brokers a topic has, [`handlers`] everything else. They call the same
//! [`broker`] as gRPC does. [`source`] is the other side: it reads a cluster of RocketMQ for a mirror.

mod commands;
mod frame;
#[cfg(fuzzing)]
pub mod fuzzing;
mod handlers;
mod lenient;
mod limits;
mod message;
mod names;
mod retry_policy;
mod server;
pub mod source;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use admin::AdminNode;
use broker::Broker;
use broker::connections::gateways::BrokerPorts;
use futures::future::BoxFuture;
use port::tls::PortTls;
use port::{EdgeError, client_port};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use handlers::Handler;

/// Clients before 4.5.1 send most requests to the port that is lower by this than the broker's.
const OLD_PORT_DISTANCE: u16 = 2;

/// The options of the older protocol.
#[derive(Clone, Debug)]
pub struct RemotingOptions {
    /// The address of the name server: clients are configured with it.
    pub name_server_bind: SocketAddr,
    /// The address of the broker.
    pub broker_bind: SocketAddr,
    /// `host:port` of the broker for clients. Empty: the address that it listens on.
    pub broker_advertise: String,
}

/// The running server.
#[derive(Debug)]
pub struct Remoting {
    /// The address of the name server; with port 0, the chosen port.
    pub name_server: SocketAddr,
    /// The address of the broker.
    pub broker: SocketAddr,
    /// Ends after the edge: once the last requests are answered, and the last offsets are written.
    pub task: JoinHandle<()>,
}

/// Serves the older protocol until the edge stops.
///
/// # Errors
/// When an address or the certificate cannot be used.
#[inline(never)]
pub fn serve(
    broker: Arc<Broker>,
    admin: AdminNode,
    options: RemotingOptions,
) -> BoxFuture<'static, Result<Remoting, EdgeError>> {
    Box::pin(start(broker, admin, options))
}

async fn start(
    broker: Arc<Broker>,
    admin: AdminNode,
    options: RemotingOptions,
) -> Result<Remoting, EdgeError> {
    let tls = Arc::new(PortTls::read(&broker.options.tls)?);
    let acceptor = tls.acceptor(&[])?;
    let (names_listener, name_server) = listen(options.name_server_bind)?;
    let (broker_listener, address) = listen(options.broker_bind)?;
    let mut listeners = vec![names_listener, broker_listener];
    listeners.extend(listen_for_old_clients(options.broker_bind));

    let advertised = match options.broker_advertise.is_empty() {
        true => address.to_string(),
        false => options.broker_advertise,
    };
    let bound = address.port();
    let port = advertised.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    broker.gateways.set_broker_ports(BrokerPorts { bound, advertised: port.unwrap_or(bound) });
    let handler = Arc::new(Handler::new(broker.clone(), admin.service(broker.clone()), advertised));
    let clients: Weak<Handler> = Arc::downgrade(&handler);
    broker.clients.protocols.add(clients);
    tokio::spawn(tls.keep_fresh(broker.stopping.clone()));
    // All listeners serve all requests: a request code belongs to the name server or to the broker.
    let mut serving = JoinSet::new();
    for listener in listeners {
        serving.spawn(server::serve(listener, acceptor.clone(), handler.clone()));
    }
    let task = tokio::spawn(async move {
        let serve_all = async { while serving.join_next().await.is_some() {} };
        tokio::join!(
            serve_all,
            broker.commits.run(&broker),
            handler.brokers.keep_current(&broker, &handler.address),
            handler.settle(),
            handler.share_changes(),
            handler.learn_locks(),
            handler.administration.days.count(&broker)
        );
        broker.commits.write_all(&broker).await;
    });
    Ok(Remoting { name_server, broker: address, task })
}

fn listen(wanted: SocketAddr) -> Result<(TcpListener, SocketAddr), EdgeError> {
    let bind = |source| EdgeError::Bind { address: wanted, source };
    let listener = open(wanted).map_err(bind)?;
    let address = listener.local_addr().map_err(bind)?;
    Ok((listener, address))
}

/// Opens a listener whose connections are reset when this process ends. Clients before 5.1.3 do not notice an orderly end, and wait
/// up to 30 s for their answers. Accepted sockets inherit the option; answers are written before a connection is closed.
fn open(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = client_port::own(address, false)?;
    rustix::net::sockopt::set_socket_linger(&listener, Some(Duration::ZERO))?;
    Ok(listener)
}

/// The listener for clients before 4.5.1. Most clients do not need it, so the node also runs without it.
fn listen_for_old_clients(broker: SocketAddr) -> Option<TcpListener> {
    let port = broker.port().checked_sub(OLD_PORT_DISTANCE).filter(|port| *port > 0)?;
    let address = SocketAddr::new(broker.ip(), port);
    let opened = open(address);
    let opened = opened.inspect_err(|error| {
        tracing::warn!(%address, %error, "cannot listen for RocketMQ clients before 4.5.1");
    });
    opened.ok()
}
