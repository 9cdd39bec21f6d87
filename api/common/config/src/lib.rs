//! The configuration of a node: a TOML file, with overrides from the environment (`LEDGERMQ_SECTION__KEY`).
//!
//! Every key has a default, and an empty file is valid. Each section configures one part of the node. Users read the
//! documentation of the fields, in `--print-config` and in the reference: see [`explained`].

pub mod access;
mod characters;
pub mod explained;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod keys;
pub mod limits;
mod load;
pub mod oidc;
mod old_keys;
pub mod ports;
pub mod remoting;
pub mod retention;
pub mod tier;
pub mod tracing;
pub mod transactions;
pub mod unprotected_port;
pub mod validate;

use std::path::PathBuf;
use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::names::NodeId;
use raft::node::Tuning;
use serde::{Deserialize, Serialize};
use wire::values::{ByteCount, Millis};

use access::AccessSection;
use limits::LimitsSection;
use oidc::OidcSection;
use old_keys::OldKey;
use ports::{GrpcSection, HttpSection, PeerSection};
use remoting::RemotingSection;
use retention::{DiskSection, RetentionSection};
use tier::TierSection;
use tracing::TracingSection;
use transactions::TransactionsSection;

pub use load::{OptionsError, environment};

/// The configuration of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// The cluster. Must be the same on every node.
    pub cluster: ClusterOptions,
    /// This node.
    pub node: NodeSection,
    /// The port for clients.
    pub grpc: GrpcSection,
    /// The port for health checks, metrics, the HTTP API and the console.
    pub http: HttpSection,
    /// The port for peers.
    pub peer: PeerSection,
    /// The ports for clients of RocketMQ 4.
    pub remoting: RemotingSection,
    /// The logs of the Raft groups.
    pub log: LogSection,
    /// The tables derived from the logs.
    pub tables: TablesSection,
    /// Timing and snapshots of Raft.
    pub raft: RaftSection,
    /// How long messages are kept.
    pub retention: RetentionSection,
    /// Reactions to a disk that fills up.
    pub disk: DiskSection,
    /// The object store for tiered storage.
    pub tier: TierSection,
    /// Access control.
    pub access: AccessSection,
    /// Sign-in to the console by OpenID Connect. Must be the same on every node.
    pub oidc: OidcSection,
    /// Limits of the resources that clients may use.
    pub limits: LimitsSection,
    /// Defaults and limits for topics, consumer groups and messages.
    pub messaging: MessagingSection,
    /// Checks of open transactions.
    pub transactions: TransactionsSection,
    /// Export of traces to an OpenTelemetry collector.
    pub tracing: TracingSection,
    /// The old names of keys that the configuration uses.
    #[serde(skip)]
    old_keys: Vec<OldKey>,
}

/// `[cluster]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterOptions {
    /// The cluster's name. Peers of a cluster with another name are rejected.
    pub name: String,
    /// Number of broker groups of a new cluster.
    pub broker_groups: u32,
    /// `host:port` of the peer ports of the nodes that found the cluster at their first start. Must be the same on every node.
    /// New nodes find the cluster by these addresses, and the cluster assigns the node ids. Empty: `members` lists the nodes.
    pub seeds: Vec<String>,
    /// A `host:port` with a fixed IP address that leads to the peer port of any node, such as a service of Kubernetes. Nodes that all
    /// have new addresses find each other there, while the DNS still has the old ones. Empty: they wait for the DNS.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub any_node: String,
    /// All nodes at the first start, including this one. Empty, and no `seeds`: a cluster of this node only.
    pub members: Vec<Member>,
}

/// `[[cluster.members]]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node's id, from 1. The id of a removed node must not be used again.
    pub id: u64,
    /// The node's name, for people.
    pub name: String,
    /// `host:port` for clients.
    pub grpc: String,
    /// `host:port` of the HTTP port.
    pub http: String,
    /// `host:port` for peers.
    pub peer: String,
}

impl Member {
    /// The member as other nodes know it. Only the member itself knows its incarnation.
    pub fn info(self, zone: String) -> NodeInfo {
        let Member { id, name, grpc, http, peer } = self;
        NodeInfo { id: NodeId(id), name, grpc, http, peer, incarnation: 0, zone }
    }
}

/// `[node]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSection {
    /// This node's id in `cluster.members`. 0: with `cluster.seeds` the cluster assigns an id; otherwise the id is 1.
    pub id: u64,
    /// This node's name. Empty: the name in `cluster.members`, or `node<id>`. Required with `cluster.seeds`: a node that lost
    /// its data replaces the earlier node of the same name.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// This node's zone: nodes in the same zone can fail together. Empty: none. It may change between two starts.
    pub zone: String,
}

/// Segment size of nodes for development. Each log allocates two segments at once, and a laptop should not need gigabytes.
pub const SMALL_SEGMENT_BYTES: ByteCount = ByteCount(128 << 20);

/// `[log]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogSection {
    /// Size of a log segment: from 64MiB to 4095MiB.
    pub segment_bytes: ByteCount,
    /// Memory for the newest part of the log, for each Raft group.
    pub tail_cache_bytes: ByteCount,
}

/// `[tables]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TablesSection {
    /// Memory for the tables of each Raft group: block cache and memtables together.
    pub memory_bytes: ByteCount,
}

/// `[raft]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RaftSection {
    /// Interval of the leader's heartbeats. While a majority answers, it is at least 0.4 times the election timeout.
    pub heartbeat_ms: Millis,
    /// The followers elect another leader after 2.5 to 3 times this time without a heartbeat, and after 0.7 times if the
    /// leader's machine does not answer. Set it to at least ten round trips.
    pub election_timeout_ms: Millis,
    /// A Raft group makes a snapshot each time its log has grown by this size. Replicas that lag further behind get it.
    pub snapshot_log_bytes: ByteCount,
    /// Log entries before a snapshot that are not purged, unless retention frees their segment. A replica that lags by less gets
    /// them instead of the snapshot.
    pub snapshot_entries_kept: u64,
    /// Rate limit for sending snapshots, in bytes per second, for all snapshots of the node together. 0: unlimited.
    pub snapshot_bytes_per_second: ByteCount,
    /// Once the cluster has been quiet for this time, it balances its leaderships. 0: never. The value of the node that leads
    /// `meta` applies.
    pub balance_leaders_after_ms: Millis,
}

/// `[messaging]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MessagingSection {
    /// Whether the first message to a missing topic creates the topic.
    pub auto_create_topics: bool,
    /// Whether the first receive of a missing consumer group creates the group.
    pub auto_create_groups: bool,
    /// Queues of a new topic, if the request does not specify a number.
    pub default_queues: u32,
    /// Attempts to deliver a message before it becomes a dead letter, for consumer groups created by their first receive.
    pub default_max_attempts: u16,
    /// Where such a consumer group starts. `first`: at the oldest message; `last`: at the first one sent after its creation.
    pub default_start: DefaultStart,
    /// Longest delay of a message, in days.
    pub max_delay_days: u32,
    /// Messages per second that one client may send to this node. 0: unlimited.
    pub client_messages_per_second: u32,
    /// Bytes of message bodies per second that one client may send to this node. 0: unlimited.
    pub client_bytes_per_second: ByteCount,
}

/// Where a consumer group starts that is created by its first receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DefaultStart {
    /// At the oldest message.
    First,
    /// After the last message.
    Last,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        ClusterOptions {
            name: "ledgermq".into(),
            broker_groups: 1,
            seeds: Vec::new(),
            any_node: String::new(),
            members: Vec::new(),
        }
    }
}

impl Default for NodeSection {
    fn default() -> Self {
        NodeSection { id: 0, name: String::new(), data: PathBuf::from("ledgermq-data"), zone: String::new() }
    }
}

impl Default for LogSection {
    fn default() -> Self {
        let tuning = Tuning::default();
        LogSection {
            segment_bytes: ByteCount(tuning.segment_bytes),
            tail_cache_bytes: ByteCount(tuning.tail_cache_bytes as u64),
        }
    }
}

impl Default for TablesSection {
    fn default() -> Self {
        TablesSection { memory_bytes: ByteCount(Tuning::default().table_memory_bytes as u64) }
    }
}

impl Default for RaftSection {
    fn default() -> Self {
        let tuning = Tuning::default();
        let millis = |duration: Duration| Millis(duration.as_millis() as u64);
        RaftSection {
            heartbeat_ms: millis(tuning.heartbeat),
            election_timeout_ms: millis(tuning.election_timeout),
            snapshot_log_bytes: ByteCount(tuning.snapshot_log_bytes),
            snapshot_entries_kept: tuning.snapshot_entries_kept,
            snapshot_bytes_per_second: ByteCount(tuning.snapshot_bytes_per_s),
            balance_leaders_after_ms: millis(tuning.balance_leaders_after),
        }
    }
}

impl Default for MessagingSection {
    fn default() -> Self {
        MessagingSection {
            auto_create_topics: true,
            auto_create_groups: true,
            default_queues: 8,
            default_max_attempts: 16,
            default_start: DefaultStart::First,
            max_delay_days: 365,
            client_messages_per_second: 0,
            client_bytes_per_second: ByteCount(0),
        }
    }
}

impl Options {
    /// The configured members. Without any, only this node.
    pub fn members(&self) -> Vec<Member> {
        if !self.cluster.members.is_empty() {
            return self.cluster.members.clone();
        }
        vec![Member {
            id: self.node_id(),
            name: self.node_name(),
            grpc: self.advertised(),
            http: first_of(&self.http.advertise, &self.http.bind),
            peer: self.peer_address(),
        }]
    }

    /// This node's configured id. 0: the cluster assigns one.
    pub fn node_id(&self) -> u64 {
        match self.cluster.seeds.is_empty() {
            true => self.node.id.max(1),
            false => 0,
        }
    }

    /// `host:port` that peers connect to.
    pub fn peer_address(&self) -> String {
        first_of(&self.peer.advertise, &self.peer.bind)
    }

    /// This node's name.
    pub fn node_name(&self) -> String {
        match (&self.node.name, self.own_member()) {
            (name, _) if !name.is_empty() => name.clone(),
            (_, Some(member)) => member.name.clone(),
            _ => format!("node{}", self.node_id()),
        }
    }

    /// `host:port` that routes give to clients.
    pub fn advertised(&self) -> String {
        match (&self.grpc.advertise, self.own_member()) {
            (advertise, _) if !advertise.is_empty() => advertise.clone(),
            (_, Some(member)) => member.grpc.clone(),
            // Clients cannot connect to 0.0.0.0. The loopback address works on this machine.
            _ => self.grpc.bind.replace("0.0.0.0:", "127.0.0.1:").replace("[::]:", "[::1]:"),
        }
    }

    /// Whether no key says where clients reach this node.
    pub fn advertises_nothing(&self) -> bool {
        self.grpc.advertise.is_empty()
            && self.remoting.broker_advertise.is_empty()
            && self.own_member().is_none()
    }

    /// Warnings about `advertise` keys that this node's entry in `cluster.members` overrules.
    pub fn overruled_addresses(&self) -> Vec<String> {
        let Some(member) = self.own_member() else { return Vec::new() };
        [("grpc", &self.grpc.advertise, &member.grpc), ("http", &self.http.advertise, &member.http)]
            .into_iter()
            .filter(|(_, advertised, listed)| !advertised.is_empty() && advertised != listed)
            .map(|(port, advertised, listed)| {
                format!(
                    "{port}.advertise is {advertised}, but clients are sent to {listed}: change `{port}` of this node in cluster.members"
                )
            })
            .collect()
    }

    fn own_member(&self) -> Option<&Member> {
        self.cluster.members.iter().find(|member| member.id == self.node_id())
    }
}

fn first_of(one: &str, other: &str) -> String {
    if one.is_empty() { other.to_owned() } else { one.to_owned() }
}
