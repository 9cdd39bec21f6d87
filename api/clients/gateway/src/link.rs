//! Connects a client to a node.

use std::io;
use std::net::SocketAddr;

use client::access::HostPort;
use client::tls::{ByteStream, ClientTls};
use client::watch::{Choice, Nodes, Service, greet};
use greeting::{Dialled, Greeting, Purpose};
use tokio::time::{sleep, timeout};

use crate::limits;
use crate::throttle::Throttle;

/// The protocol of a client.
#[derive(Clone, Debug)]
pub enum Protocol {
    /// That of RocketMQ 5.
    Grpc,
    /// That of RocketMQ 4. Its requests do not say which address the client has dialled.
    Older {
        /// The gateway's port that routes name.
        broker_port: u16,
        /// The whole address for routes, if it is configured.
        advertise: Option<HostPort>,
    },
}

/// An open connection to a node, for one client.
pub struct Link {
    /// The connection.
    pub stream: Box<dyn ByteStream>,
    /// The node.
    pub choice: Choice,
}

/// The needs of a client.
pub struct Linker<'a> {
    /// The nodes to choose from.
    pub nodes: &'a Nodes,
    /// The client's protocol.
    pub protocol: &'a Protocol,
    /// The address that its routes must name.
    pub dialled: Dialled,
    /// The TLS that the gateway adds.
    pub tls: Option<&'a ClientTls>,
    /// Limits the warnings about that TLS.
    pub tls_failures: &'a Throttle,
}

/// No node has accepted a client in time; with the last reason, for people.
#[derive(Debug)]
pub struct NoNode(pub String);

impl Linker<'_> {
    /// Connects to the best node that answers. The client's bytes wait until then, so a failed try loses none.
    ///
    /// # Errors
    /// [`NoNode`].
    pub async fn link(&self) -> Result<Link, NoNode> {
        let service = if matches!(self.protocol, Protocol::Grpc) { Service::Grpc } else { Service::Older };
        let mut failure = None;
        let trying = async {
            let mut tried = Vec::new();
            loop {
                let Some(choice) = self.nodes.choose(service, &tried) else {
                    tried.clear();
                    sleep(limits::NODE_RETRY_PAUSE).await;
                    continue;
                };
                match choice.cut.run_until_cancelled(self.open(&choice)).await {
                    Some(Ok(stream)) => return Link { stream, choice },
                    Some(Err(error)) => {
                        failure = Some(format!("{} ({}): {error}", choice.node.name(), choice.address))
                    }
                    None => {}
                }
                tried.push(choice.node.address);
            }
        };
        let linked = timeout(limits::NODE_WAIT, trying).await;
        linked.map_err(|_| NoNode(failure.unwrap_or_else(|| self.why_none().to_owned())))
    }

    async fn open(&self, choice: &Choice) -> io::Result<Box<dyn ByteStream>> {
        let greeting = Greeting { purpose: Purpose::Client, dialled: self.dialled.clone() };
        let (stream, report) = greet(choice.address, greeting).await?;
        // The loss of another process than the watched one would go unnoticed.
        if report.run != choice.run {
            return Err(io::Error::other(
                "this address leads to several nodes: name the nodes, not a load balancer",
            ));
        }
        let Some(tls) = self.tls else { return Ok(Box::new(stream)) };
        let node = choice.node.name();
        // The client sees only a delay, or nothing if another node serves it. Errors of TLS itself have this kind.
        let encrypted = tls.encrypt(stream, &node).await.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData && self.tls_failures.admits() {
                tracing::warn!(%node, %error, "TLS with a node fails: compare its certificate with --nodes, --tls-server-name and --tls-ca");
            }
        })?;
        Ok(Box::new(encrypted))
    }

    fn why_none(&self) -> &'static str {
        let answering = self.nodes.answering();
        let serves_older = answering.iter().any(|(_, report)| report.broker_port != 0);
        let serves_grpc = answering.iter().any(|(_, report)| report.serves_grpc());
        match self.protocol {
            Protocol::Grpc if !answering.is_empty() && !serves_grpc => {
                "--nodes leads only to ports for RocketMQ 4: name the ports for gRPC clients"
            }
            Protocol::Older { .. } if !answering.is_empty() && !serves_older => {
                "no node serves clients of RocketMQ 4: set remoting.enabled on the nodes"
            }
            _ => "no node answers: check --nodes, and that the cluster runs",
        }
    }
}

/// An address for a greeting. A listener for IPv6 shows its IPv4 clients in a form that they cannot dial.
pub fn dialled(address: SocketAddr) -> Dialled {
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    Dialled::new(&address.to_string()).expect("the address of a socket has a port")
}
