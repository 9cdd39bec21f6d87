//! A node with its edge, for tests.

use std::net::SocketAddr;
use std::time::Duration;

use admin::AdminNode;
use broker::connections::usage::LimitedResource;
use broker::{EdgeOptions, TlsOptions};
use grpc::Edge;
use machine::catalog::{NodeInfo, TopicType};
use machine::features::FeatureLevel;
use machine::request::NewTopic;
use raft::node::{DiskMarks, Node, NodeOptions, Retention, TransactionChecks, Tuning};
use testkit::{DataDir, LOOK_EVERY, PATIENCE, STEADY_ELECTION_TIMEOUT, members, node_options, test_deadline};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;

pub use crate::edge::client::*;

/// The wait of a poll that only its message can end, at a server from [`Server::start_for_long_polls`].
pub const HOUR_MS: i64 = 3_600_000;

/// A node that serves clients, with a temporary directory.
pub struct Server {
    pub node: Node,
    pub address: SocketAddr,
    pub data: DataDir,
    pub edge: Option<Edge>,
    pub stop: Option<oneshot::Sender<()>>,
}

impl Server {
    pub async fn start() -> Server {
        Server::start_with(1, |_| {}).await
    }

    pub async fn start_with(broker_groups: u32, change: impl FnOnce(&mut EdgeOptions)) -> Server {
        let members = members(1);
        Server::start_member(&members, 1, (broker_groups, FeatureLevel::NEWEST), change).await
    }

    /// Starts a node at which a poll can wait for [`HOUR_MS`].
    pub async fn start_for_long_polls(broker_groups: u32) -> Server {
        Server::start_with(broker_groups, |options| options.limits.long_poll_max_ms = HOUR_MS as u64).await
    }

    /// Starts a node at which a transaction stays open, however late its producer answers a check.
    pub async fn start_with_endless_checks() -> Server {
        Server::start_checking(&members(1), 1, (1, FeatureLevel::NEWEST), u32::MAX, |_| {}).await
    }

    /// Starts a node as if its version knew no later feature level.
    pub async fn start_at(level: FeatureLevel) -> Server {
        Server::start_member(&members(1), 1, (1, level), |_| {}).await
    }

    /// Starts a cluster whose leaders stay, and waits until every node sees all others.
    pub async fn cluster(size: u64) -> Vec<Server> {
        Server::cluster_with(size, |_| {}).await
    }

    pub async fn cluster_with(size: u64, change: impl Fn(&mut EdgeOptions)) -> Vec<Server> {
        let members = members(size);
        let starting =
            (1..=size).map(|id| Server::start_member(&members, id, (1, FeatureLevel::NEWEST), &change));
        let servers = futures::future::join_all(starting).await;
        for server in &servers {
            let mut live = server.node.live_nodes();
            let all = live.wait_for(|nodes| nodes.len() as u64 == size);
            tokio::time::timeout(PATIENCE, all).await.expect("in time").expect("the node runs");
        }
        servers
    }

    pub async fn start_member(
        members: &[NodeInfo],
        id: u64,
        groups_and_level: (u32, FeatureLevel),
        change: impl FnOnce(&mut EdgeOptions),
    ) -> Server {
        Server::start_checking(members, id, groups_and_level, 2, change).await
    }

    /// A transaction expires after `checks` checks.
    async fn start_checking(
        members: &[NodeInfo],
        id: u64,
        (broker_groups, reads_up_to): (u32, FeatureLevel),
        checks: u32,
        change: impl FnOnce(&mut EdgeOptions),
    ) -> Server {
        let data = DataDir::create();
        let of_node = NodeOptions {
            broker_groups,
            tuning: Tuning {
                election_timeout: if members.len() > 1 {
                    STEADY_ELECTION_TIMEOUT
                } else {
                    Tuning::default().election_timeout
                },
                segment_bytes: store::limits::SEGMENT_BYTES_MIN,
                // Many servers run at the same time and fill a small disk. Limits of the disk are not tested here.
                disk: DiskMarks::never(),
                retention: Retention { look_every: Duration::from_secs(1), ..Retention::default() },
                ..Tuning::default()
            },
            transaction_checks: TransactionChecks {
                interval: Duration::from_millis(300),
                limit: checks,
                ..TransactionChecks::default()
            },
            reads_up_to,
            ..node_options(members, id, data.path().join("node"))
        };
        let node = Node::start(of_node).await.expect("the node starts");
        node.ready(test_deadline()).await.expect("a leader for each group");
        let mut options = EdgeOptions {
            bind: SocketAddr::from(([127, 0, 0, 1], 0)),
            tls: TlsOptions { directory: data.path().join("tls"), ..TlsOptions::default() },
            cluster: "test".into(),
            ..EdgeOptions::default()
        };
        options.limits.long_poll_min_ms = 100;
        change(&mut options);
        let (stop, stopped) = oneshot::channel::<()>();
        let shutdown = async move { drop(stopped.await) };
        let edge = grpc::serve(
            node.clone(),
            options,
            AdminNode::new(node.clone()).services(|_| Err("this process has not installed a log".into())),
            shutdown,
        )
        .await
        .expect("the edge starts");
        Server { node, address: edge.address, data, edge: Some(edge), stop: Some(stop) }
    }

    pub fn admin_node(&self) -> AdminNode {
        AdminNode::new(self.node.clone())
    }

    pub async fn client(&self, id: &str) -> Client {
        let channel = Channel::from_shared(format!("http://{}", self.address)).expect("an address");
        Client { is_patient: true, ..Client::over(channel.connect().await.expect("a connection"), id) }
    }

    /// Waits until a poll waits at this node.
    pub async fn until_polled(&self) {
        let edge = self.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs");
        let deadline = test_deadline();
        while edge.usage.held(LimitedResource::LongPolls) == 0 {
            assert!(Instant::now() < deadline, "no poll waits");
            sleep(LOOK_EVERY).await;
        }
    }

    pub async fn topic(&self, name: &str, kind: TopicType, queues: u32) {
        let topic =
            NewTopic { name: name.into(), kind, queues, if_not_exists: false, settings: Default::default() };
        self.node.topics().create(topic, test_deadline()).await.expect("the topic is created");
    }
}

/// Waits until every node knows the topics and consumer groups that any of them knows now.
pub async fn share_catalog(servers: &[Server]) {
    let newest = servers.iter().map(|server| server.node.catalog().version).max().expect("a server");
    for server in servers {
        let mut changes = server.node.catalog_changes();
        let caught_up = changes.wait_for(|catalog| catalog.version >= newest);
        drop(tokio::time::timeout(PATIENCE, caught_up).await.expect("in time").expect("the node runs"));
    }
}
