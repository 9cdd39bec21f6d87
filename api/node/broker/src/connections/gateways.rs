//! Answers the greeting of a gateway (`ledgermq gateway`), which may come before the first bytes of a client.
//!
//! Any caller can send a greeting. So it changes only the address in the routes of its own connection. In particular it names no
//! source: rules and limits see the address that the connection comes from.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use greeting::{ASK, Details, Greeting, Health, MEMBERS_LISTED, Purpose, Report};
use machine::hash::hash64;
use machine::names::RaftGroupId;
use raft::latest::Latest;
use raft::node::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::access::authorizer::Authorizer;
use crate::limits::{GATEWAY_REPORT_PAUSE, GATEWAY_SILENCE_MAX};
use crate::options::EdgeOptions;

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
    authorizer: Authorizer,
    is_tls_only: bool,
    broker_ports: OnceLock<BrokerPorts>,
    has_any: AtomicBool,
}

impl Gateways {
    pub(crate) fn new(node: Node, options: &EdgeOptions) -> Gateways {
        Gateways {
            node,
            run: rand::random(),
            authorizer: Authorizer::new(options.access.clone()),
            is_tls_only: options.tls.only,
            broker_ports: OnceLock::new(),
            has_any: AtomicBool::new(false),
        }
    }

    /// Offers clients of RocketMQ 4 these ports. Only the first call has an effect.
    pub fn set_broker_ports(&self, ports: BrokerPorts) {
        let _ = self.broker_ports.set(ports);
    }

    /// Whether a gateway has watched this node since its start. Gateways watch every node that they know.
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Reads a greeting, and answers it. `serves_grpc`: the port of the connection is for gRPC clients.
    pub async fn greet(&self, stream: &mut TcpStream, serves_grpc: bool) -> io::Result<Greeting> {
        let greeting = Greeting::read(stream).await?;
        self.has_any.fetch_or(greeting.is_gateway_watch(), Ordering::Relaxed);
        self.report(stream, &greeting, serves_grpc).await?;
        Ok(greeting)
    }

    /// Answers the questions of a gateway that watches this node, until the connection fails.
    pub async fn keep_reporting(
        &self,
        mut stream: TcpStream,
        greeting: &Greeting,
        serves_grpc: bool,
    ) -> io::Result<()> {
        debug_assert_eq!(greeting.purpose, Purpose::Watch);
        while timeout(GATEWAY_SILENCE_MAX, stream.read_u8()).await?? == ASK {
            timeout(GATEWAY_SILENCE_MAX, self.report(&mut stream, greeting, serves_grpc)).await??;
            sleep(GATEWAY_REPORT_PAUSE).await;
        }
        Ok(())
    }

    async fn report(&self, stream: &mut TcpStream, greeting: &Greeting, serves_grpc: bool) -> io::Result<()> {
        let (live, cluster) = (self.node.live_nodes().latest().len(), self.node.cluster());
        let ready = self.node.ready(Instant::now()).await;
        let is_unreached = matches!(ready, Err(raft::node::NotReady::NoLeader(_)));
        let health = match ready {
            Ok(()) if self.authorizer.check_key(&self.node.catalog()).is_err() => Health::Unready,
            Ok(()) => Health::Ready,
            Err(_) if 2 * live > cluster.own_members().len() => Health::Unready,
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
            details: greeting.asks_for_details().then(|| self.details(serves_grpc, is_unreached)),
        };
        stream.write_all(&report.encode()).await
    }

    /// `is_unreached`: a leader does not reach this node. That counts even if this node reaches all leaders.
    fn details(&self, serves_grpc: bool, is_unreached: bool) -> Details {
        let (live, catalog) = (self.node.live_nodes().latest(), self.node.catalog());
        let is_reached =
            |group| self.node.leader_of(group).is_some_and(|leader| live.iter().any(|it| it.id == leader));
        let groups = [RaftGroupId::META].into_iter().chain(catalog.groups.iter().copied());
        let unreached = groups.filter(|group| !is_reached(*group)).count().max(is_unreached.into());
        let mut members = [0; MEMBERS_LISTED];
        // With the nodes of its original, a restored cluster would look like a recovery of that one, or like the cluster before it.
        for (listed, info) in members.iter_mut().zip(self.node.cluster().own_members()) {
            // 0: the node has not registered yet.
            if info.incarnation != 0 {
                *listed = hash64(&info.incarnation.to_be_bytes()) as u32;
            }
        }
        let recoveries = self.node.recoveries_of(RaftGroupId::META).unwrap_or(0);
        Details {
            serves_grpc,
            has_access_control: self.authorizer.is_closed(),
            is_tls_only: self.is_tls_only,
            unreached_leaders: u8::try_from(unreached).unwrap_or(u8::MAX),
            recoveries: u32::try_from(recoveries).unwrap_or(u32::MAX),
            members,
        }
    }
}
