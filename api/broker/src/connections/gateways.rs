//! Answers the greeting of a gateway (`ledgermq gateway`), which may come before the first bytes of a client.
//!
//! Any caller can send a greeting. So it changes only the address in the routes of its own connection. In particular it names no
//! source: rules and limits see the address that the connection comes from.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use greeting::{ASK, Greeting, Health, Purpose, Report};
use machine::hash::hash64;
use raft::latest::Latest;
use raft::node::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::limits::{GATEWAY_REPORT_PAUSE, GATEWAY_SILENCE_MAX};

/// The ports of this node for clients of RocketMQ 4.
#[derive(Clone, Copy, Debug)]
pub struct BrokerPorts {
    /// The port on which it listens.
    pub bound: u16,
    /// The port in its routes.
    pub advertised: u16,
}

/// This node, as gateways see it.
pub struct Gateways {
    node: Node,
    run: u64,
    broker_ports: OnceLock<BrokerPorts>,
    has_any: AtomicBool,
}

impl Gateways {
    pub(crate) fn new(node: Node) -> Gateways {
        Gateways { node, run: rand::random(), broker_ports: OnceLock::new(), has_any: AtomicBool::new(false) }
    }

    /// Offers clients of RocketMQ 4 these ports. Only the first call has an effect.
    pub fn set_broker_ports(&self, ports: BrokerPorts) {
        let _ = self.broker_ports.set(ports);
    }

    /// Whether a gateway has watched this node since its start. Gateways watch every node that they know.
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Reads a greeting, and answers it.
    pub async fn greet(&self, stream: &mut TcpStream) -> io::Result<Greeting> {
        let greeting = Greeting::read(stream).await?;
        self.has_any.fetch_or(greeting.purpose == Purpose::Watch, Ordering::Relaxed);
        self.report(stream, &greeting).await?;
        Ok(greeting)
    }

    /// Answers the questions of a gateway that watches this node, until the connection fails.
    pub async fn keep_reporting(&self, mut stream: TcpStream, greeting: &Greeting) -> io::Result<()> {
        debug_assert_eq!(greeting.purpose, Purpose::Watch);
        while timeout(GATEWAY_SILENCE_MAX, stream.read_u8()).await?? == ASK {
            timeout(GATEWAY_SILENCE_MAX, self.report(&mut stream, greeting)).await??;
            sleep(GATEWAY_REPORT_PAUSE).await;
        }
        Ok(())
    }

    async fn report(&self, stream: &mut TcpStream, greeting: &Greeting) -> io::Result<()> {
        let (live, cluster) = (self.node.live_nodes().latest().len(), self.node.cluster());
        let health = match self.node.ready(Instant::now()).await {
            Ok(()) => Health::Ready,
            Err(_) if 2 * live > cluster.members().len() => Health::Unready,
            Err(_) => Health::Isolated,
        };
        let client_port = stream.local_addr()?.port();
        // If this port is mapped to another one on the way, so is the broker's.
        let is_mapped = greeting.dialled.port() != client_port;
        let broker_port = |ports: &BrokerPorts| if is_mapped { ports.advertised } else { ports.bound };
        let report = Report {
            cluster: cluster.id().map_or(0, |id| hash64(id.to_string().as_bytes())),
            run: self.run,
            live_nodes: u8::try_from(live).unwrap_or(u8::MAX),
            health,
            client_port,
            broker_port: self.broker_ports.get().map_or(0, broker_port),
        };
        stream.write_all(&report.encode()).await
    }
}
