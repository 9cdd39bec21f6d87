//! A cluster that creates a snapshot every few messages.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::{ConsumerGroup, NodeInfo, StartFrom, Topic, TopicType};
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::names::{NodeId, QueueKey, RaftGroupId};
use machine::request::{
    Delivered, Filter, NewConsumerGroup, NewTopic, Publish, PublishOptions, Receive, TopicRules,
};
use raft::node::{DiskMarks, Node, NodeOptions, ReplicaStatus, Tuning};
use store::record::MessageRecord;
use tokio::time::Instant;

use crate::data_dir::DataDir;
use crate::own_address::members;

pub const PATIENCE: Duration = Duration::from_secs(60);
/// The broker group of these tests.
pub const GROUP: RaftGroupId = RaftGroupId(1);
/// Interval of checks for changes without a notification.
pub const LOOK_EVERY: Duration = Duration::from_millis(50);

pub fn test_deadline() -> Instant {
    Instant::now() + PATIENCE
}

pub struct Cluster {
    dir: DataDir,
    members: Vec<NodeInfo>,
    nodes: Vec<Option<Node>>,
    tuning: Tuning,
    /// The feature level of the nodes that start from now on.
    pub reads_up_to: FeatureLevel,
    /// Whether they use the copies of their data directories.
    pub uses_copies: bool,
}

impl Cluster {
    pub async fn start(size: u64, snapshot_log_bytes: u64) -> Cluster {
        Cluster::start_with(size, |tuning| tuning.snapshot_log_bytes = snapshot_log_bytes).await
    }

    pub async fn start_with(size: u64, change: impl FnOnce(&mut Tuning)) -> Cluster {
        let mut tuning = Tuning {
            segment_bytes: 1 << 20,
            tail_cache_bytes: 256 << 10,
            snapshot_entries_kept: 4,
            disk: DiskMarks::never(),
            ..Tuning::default()
        };
        change(&mut tuning);
        // `RUST_LOG=debug` shows what the nodes do.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
        let mut cluster = Cluster::unstarted(size, tuning);
        cluster.start_all().await;
        for node in cluster.nodes.iter().flatten() {
            at_newest_level(node).await;
        }
        cluster
    }

    /// A cluster whose nodes have not been started.
    pub fn unstarted(size: u64, tuning: Tuning) -> Cluster {
        let dir = DataDir::create();
        Cluster {
            dir,
            members: members(size),
            nodes: vec![None; size as usize],
            tuning,
            reads_up_to: FeatureLevel::NEWEST,
            uses_copies: false,
        }
    }

    pub async fn start_all(&mut self) {
        for id in 1..=self.members.len() as u64 {
            self.start_node(id).await;
        }
        for node in self.nodes.iter().flatten() {
            node.ready(test_deadline()).await.expect("a leader for each group");
        }
    }

    pub fn members(&self) -> &[NodeInfo] {
        &self.members
    }

    pub fn tuning(&self) -> Tuning {
        self.tuning.clone()
    }

    pub fn options(&self, id: u64) -> NodeOptions {
        NodeOptions {
            cluster: "test".to_owned(),
            id: NodeId(id),
            members: self.members.clone(),
            seeds: Vec::new(),
            peer_bind: self.members[id as usize - 1].peer.parse().expect("an address"),
            data: self.dir.path().join(if self.uses_copies {
                format!("copy-of-{id}")
            } else {
                id.to_string()
            }),
            broker_groups: 1,
            transaction_checks: Default::default(),
            reads_up_to: self.reads_up_to,
            tls: Default::default(),
            tuning: self.tuning.clone(),
        }
    }

    pub async fn start_node(&mut self, id: u64) {
        let node = Node::start(self.options(id)).await.expect("the node starts");
        self.nodes[id as usize - 1] = Some(node);
    }

    pub async fn stop(&mut self, id: u64) {
        let node = self.nodes[id as usize - 1].take().expect("the node runs");
        node.drain(test_deadline()).await;
    }

    pub fn node(&self, id: u64) -> &Node {
        self.nodes[id as usize - 1].as_ref().expect("the node runs")
    }

    pub fn group_dir(&self, id: u64, group: RaftGroupId) -> PathBuf {
        self.options(id).data.join("groups").join(group.to_string())
    }

    /// The leader of a Raft group. Waits through an election, which can happen at any time on a busy machine.
    pub async fn leader(&self, group: RaftGroupId) -> u64 {
        let deadline = test_deadline();
        loop {
            if let Some(leader) = self.nodes.iter().flatten().next().and_then(|node| node.leader_of(group)) {
                return leader.0;
            }
            assert!(Instant::now() < deadline, "{group} has no leader");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    pub async fn replica(&self, asked: u64, id: u64, group: RaftGroupId) -> Option<ReplicaStatus> {
        let status = self.node(asked).reports().status().await;
        let group = status.groups.into_iter().find(|status| status.group == group)?;
        group.replicas.into_iter().find(|replica| replica.node == NodeId(id))
    }

    /// Waits until a node is connected to another one.
    pub async fn until_connected(&self, id: u64, other: u64) {
        let mut live = self.node(id).live_nodes();
        let seen = live.wait_for(|nodes| nodes.iter().any(|info| info.id == NodeId(other)));
        tokio::time::timeout_at(test_deadline(), seen).await.expect("in time").expect("the node runs");
    }

    /// Waits until a replica has the expected status.
    pub async fn until(
        &self,
        what: &str,
        id: u64,
        group: RaftGroupId,
        fits: impl Fn(&ReplicaStatus) -> bool,
    ) -> ReplicaStatus {
        let deadline = test_deadline();
        loop {
            let replica = self.replica(id, id, group).await;
            if let Some(replica) = replica.clone().filter(&fits) {
                return replica;
            }
            assert!(Instant::now() < deadline, "{what}: {replica:?}");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Waits until two replicas have applied the same index, and compares their rows (rule R4).
    pub async fn same_digest(&self, one: u64, other: u64, group: RaftGroupId) {
        let deadline = test_deadline();
        loop {
            let first = self.node(one).reports().replica_digest(group).await.expect("a digest");
            let second = self.node(other).reports().replica_digest(group).await.expect("a digest");
            if first.0 == second.0 {
                assert_eq!(first, second, "replicas at the same index have different rows");
                return;
            }
            assert!(Instant::now() < deadline, "one is at {}, the other one at {}", first.0, second.0);
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    pub async fn topic(&self, id: u64, name: &str) -> Topic {
        let topic = NewTopic {
            name: name.to_owned(),
            kind: TopicType::Normal,
            queues: 1,
            if_not_exists: false,
            settings: Default::default(),
        };
        self.node(id).topics().create(topic, test_deadline()).await.expect("the topic is made")
    }

    pub async fn consumer(&self, id: u64, name: &str) -> ConsumerGroup {
        let consumer = NewConsumerGroup {
            name: name.to_owned(),
            fifo: false,
            max_attempts: 16,
            start: StartFrom::First,
            if_not_exists: false,
            settings: Default::default(),
        };
        self.node(id)
            .topics()
            .create_group(consumer, test_deadline())
            .await
            .expect("the consumer group is made")
    }

    /// Sends messages of 4 KiB, ten per call.
    pub async fn send(&self, id: u64, topic: &Topic, numbers: std::ops::Range<u64>) {
        let all: Vec<u64> = numbers.collect();
        for some in all.chunks(10) {
            let batch = some.iter().map(|number| message(topic, *number)).collect();
            for published in self.node(id).messages().publish_to(batch, test_deadline()).await {
                assert!(!published.expect("committed").duplicate, "a message was sent twice");
            }
        }
    }

    /// Sends messages until the start of the log is purged. A late snapshot may cover all entries, and then there is
    /// nothing to purge yet. Returns the number of messages.
    pub async fn send_until_purged(&self, id: u64, topic: &Topic) -> u64 {
        let (mut sent, deadline) = (0, test_deadline());
        loop {
            self.send(id, topic, sent..sent + 60).await;
            sent += 60;
            let replica = self.replica(id, id, GROUP).await;
            if replica.as_ref().is_some_and(|replica| replica.first_index > 0) {
                return sent;
            }
            assert!(Instant::now() < deadline, "nothing is purged: {replica:?}");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

/// Raises the feature level if the cluster began at a lower one, because a node took seconds to start.
async fn at_newest_level(node: &Node) {
    let deadline = test_deadline();
    while node.catalog().feature_level < FeatureLevel::NEWEST {
        let raised = node.cluster().raise_feature_level(None, test_deadline()).await;
        assert!(Instant::now() < deadline, "the feature level stays low: {raised:?}");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

pub fn body(number: u64) -> Bytes {
    let byte = (number % 251) as u8;
    let mut body = format!("message {number} ").into_bytes();
    body.resize(4096, byte);
    body.into()
}

pub fn message(topic: &Topic, number: u64) -> Publish {
    let id = format!("m{number}");
    let record = MessageRecord {
        topic: topic.name.clone(),
        message_id: id.clone(),
        body: body(number),
        ..MessageRecord::default()
    };
    Publish {
        queue: QueueKey { topic: topic.id, number: 0 },
        group: topic.queues[0],
        dedup: u128::from(hash64(id.as_bytes())) << 64 | u128::from(number),
        tag_hash: 0,
        order_hash: 0,
        options: PublishOptions::default(),
        record: record.encode(),
    }
}

/// A receive of up to `max` messages, leased for ten minutes.
pub fn receive_of(topic: &Topic, consumer: &ConsumerGroup, max: u16, attempt: u64) -> Receive {
    Receive {
        consumer: consumer.id,
        topic: topic.id,
        group: GROUP,
        queues: vec![0],
        max,
        invisible_ms: 600_000,
        fifo: false,
        auto_renew: false,
        client: 7,
        attempt,
        filter: Filter::All,
        max_attempts: consumer.max_attempts,
        start: consumer.start,
        dead_letters: QueueKey { topic: consumer.dead_letters, number: 0 },
        in_flight_max: None,
        interval_ns: 0,
        rules: TopicRules::default(),
        lite: None,
    }
}

/// Leases up to `max` messages for ten minutes.
pub async fn lease(
    node: &Node,
    topic: &Topic,
    consumer: &ConsumerGroup,
    max: u16,
    attempt: u64,
) -> Vec<Delivered> {
    let wait = Instant::now() + Duration::from_millis(100);
    node.messages()
        .receive(receive_of(topic, consumer, max, attempt), wait, test_deadline())
        .await
        .expect("a batch")
}

/// Receives and acknowledges messages until none are left, and checks every body.
pub async fn read_all(node: &Node, topic: &Topic, consumer: &ConsumerGroup, numbers: std::ops::Range<u64>) {
    let mut due = numbers;
    let mut attempt = 1_000;
    while !due.is_empty() {
        attempt += 1;
        let batch = lease(node, topic, consumer, 32, attempt).await;
        assert!(!batch.is_empty(), "messages are missing from {} on", due.start);
        for delivered in &batch {
            let record = MessageRecord::decode(&delivered.record).expect("a record");
            let number = due.next().expect("at most the sent messages");
            assert_eq!(record.message_id, format!("m{number}"));
            assert_eq!(record.body, body(number), "the body of message {number}");
        }
        let receipts = batch.iter().map(|delivered| delivered.receipt).collect();
        for settled in node.messages().acknowledge(receipts, test_deadline()).await {
            settled.expect("the lease is live");
        }
    }
}
