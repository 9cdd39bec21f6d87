//! Nodes in the process of a test, with real sockets and real disks.

mod catalog;
mod options;
mod replicas;

use std::path::PathBuf;
use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use raft::node::{Node, NodeOptions, Tuning};
use raft::tls::PeerTls;
use tokio::time::Instant;

pub use self::options::{members, node_options, show_logs};
use crate::data_dir::{DataDir, until_closed};
use crate::leaders::STEADY_ELECTION_TIMEOUT;
use crate::wait::{LOOK_EVERY, test_deadline};

/// The last node of a quorum can need half of this time: it finds no successor.
const DRAIN_WITHIN: Duration = Duration::from_secs(60);

/// Nodes with the ids 1, 2 and so on. A change of the settings holds for the nodes that start after it.
///
/// Its leaders stay: see [`STEADY_ELECTION_TIMEOUT`]. A test that gives elections some time must set a shorter timeout.
pub struct Cluster {
    /// Holds the data directories, which are named by the ids.
    pub dir: DataDir,
    /// The nodes that run, by id.
    pub nodes: Vec<Option<Node>>,
    /// By node. Empty: plaintext.
    pub tls: Vec<PeerTls>,
    /// Sizes and times.
    pub tuning: Tuning,
    /// The newest feature level that a node knows.
    pub reads_up_to: FeatureLevel,
    /// Whether nodes use the directory `copy-of-ID` instead of their own.
    pub uses_copies: bool,
    members: Vec<NodeInfo>,
    broker_groups: u32,
}

impl Cluster {
    /// Starts a cluster, and waits until it is ready at the newest feature level.
    pub async fn start(size: u64, broker_groups: u32) -> Cluster {
        Cluster::of(size, broker_groups).started().await
    }

    /// Like [`Cluster::start`], with one broker group whose log is purged soon after a snapshot.
    pub async fn with_short_log(size: u64, change: impl FnOnce(&mut Tuning)) -> Cluster {
        let mut tuning = Tuning {
            segment_bytes: 1 << 20,
            tail_cache_bytes: 256 << 10,
            snapshot_entries_kept: 4,
            ..steady_tuning()
        };
        change(&mut tuning);
        Cluster::unstarted(size, tuning).started().await
    }

    /// Like [`Cluster::with_short_log`], with a snapshot after this many bytes of the log.
    pub async fn with_snapshots(size: u64, snapshot_log_bytes: u64) -> Cluster {
        Cluster::with_short_log(size, |tuning| tuning.snapshot_log_bytes = snapshot_log_bytes).await
    }

    /// A cluster whose nodes have not been started.
    pub fn of(size: u64, broker_groups: u32) -> Cluster {
        show_logs();
        Cluster {
            dir: DataDir::create(),
            nodes: vec![None; size as usize],
            tls: Vec::new(),
            tuning: steady_tuning(),
            reads_up_to: FeatureLevel::NEWEST,
            uses_copies: false,
            members: members(size),
            broker_groups,
        }
    }

    /// Like [`Cluster::of`], with one broker group and this tuning.
    pub fn unstarted(size: u64, tuning: Tuning) -> Cluster {
        Cluster { tuning, ..Cluster::of(size, 1) }
    }

    async fn started(mut self) -> Cluster {
        self.start_all().await;
        for node in self.nodes.iter().flatten() {
            at_newest_level(node).await;
        }
        self
    }

    /// Starts all nodes, and waits until they are ready.
    pub async fn start_all(&mut self) {
        for id in 1..=self.members.len() as u64 {
            self.start_node(id).await;
        }
        for node in self.nodes.iter().flatten() {
            node.ready(test_deadline()).await.expect("a leader for each group");
        }
    }

    /// Starts a node with the data that it has.
    pub async fn start_node(&mut self, id: u64) {
        self.nodes[id as usize - 1] = Some(Node::start(self.options(id)).await.expect("the node starts"));
    }

    /// Stops a node, which first hands over the groups that it leads, and waits until it has closed its files.
    pub async fn stop(&mut self, id: u64) {
        let node = self.nodes[id as usize - 1].take().expect("the node runs");
        node.drain(Instant::now() + DRAIN_WITHIN).await;
        drop(node);
        until_closed(&self.options(id).data).await;
    }

    /// The options with which a node would start now.
    pub fn options(&self, id: u64) -> NodeOptions {
        let data = if self.uses_copies { format!("copy-of-{id}") } else { id.to_string() };
        NodeOptions {
            broker_groups: self.broker_groups,
            tuning: self.tuning.clone(),
            reads_up_to: self.reads_up_to,
            tls: self.tls.get(id as usize - 1).cloned().unwrap_or_default(),
            ..node_options(&self.members, id, self.dir.path().join(data))
        }
    }

    /// The names and addresses of all nodes.
    pub fn members(&self) -> &[NodeInfo] {
        &self.members
    }

    /// `host:port` of a node's peer port.
    pub fn peer_address(&self, id: u64) -> String {
        self.members[id as usize - 1].peer.clone()
    }

    /// The directory of a replica.
    pub fn group_dir(&self, id: u64, group: RaftGroupId) -> PathBuf {
        self.options(id).data.join("groups").join(group.to_string())
    }

    /// A node that runs.
    #[track_caller]
    pub fn node(&self, id: u64) -> &Node {
        self.nodes[id as usize - 1].as_ref().expect("the node runs")
    }

    /// The first node that runs.
    #[track_caller]
    pub fn any(&self) -> &Node {
        self.nodes.iter().flatten().next().expect("a node runs")
    }
}

fn steady_tuning() -> Tuning {
    Tuning { election_timeout: STEADY_ELECTION_TIMEOUT, ..options::tuning() }
}

/// Raises the feature level if the cluster began at a lower one, because a node took seconds to start.
async fn at_newest_level(node: &Node) {
    let deadline = test_deadline();
    while node.catalog().feature_level < FeatureLevel::NEWEST {
        let raised = node.cluster().upgrades().raise_feature_level(None, test_deadline()).await;
        assert!(Instant::now() < deadline, "the feature level stays low: {raised:?}");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
