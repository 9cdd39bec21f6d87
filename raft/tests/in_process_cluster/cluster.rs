//! A cluster for tests, and the messages that they send and receive.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::{ConsumerGroup, NodeInfo, StartFrom, Topic, TopicType};
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::names::{NodeId, QueueKey, RaftGroupId};
use machine::request::{
    Delivered, Filter, NewConsumerGroup, NewTopic, Publish, PublishOptions, Receive, RequestError, TopicRules,
};
use raft::node::{DiskMarks, Node, NodeOptions, Tuning};
use raft::tls::PeerTls;
use store::record::MessageRecord;
use tokio::time::Instant;

use crate::data_dir::DataDir;
use crate::own_address::members;

pub const PATIENCE: Duration = Duration::from_secs(60);

pub fn test_deadline() -> Instant {
    Instant::now() + PATIENCE
}

pub struct Cluster {
    pub dir: DataDir,
    members: Vec<NodeInfo>,
    pub nodes: Vec<Option<Node>>,
    broker_groups: u32,
    /// By node. Empty: plaintext.
    pub tls: Vec<PeerTls>,
    /// For nodes that start from now on.
    pub balance_leaders_after: Duration,
}

impl Cluster {
    pub async fn start(size: u64, broker_groups: u32) -> Cluster {
        let mut cluster = Cluster::of(size, broker_groups);
        for id in 1..=size {
            cluster.start_node(id).await;
        }
        for node in cluster.nodes.iter().flatten() {
            node.ready(test_deadline()).await.expect("a leader for each group");
            at_newest_level(node).await;
        }
        cluster
    }

    /// A cluster whose nodes have not been started.
    pub fn of(size: u64, broker_groups: u32) -> Cluster {
        // `RUST_LOG=debug` shows what the nodes do.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
        let members = members(size);
        let dir = DataDir::create();
        let balance_leaders_after = Tuning::default().balance_leaders_after;
        let nodes = vec![None; size as usize];
        Cluster { dir, members, nodes, broker_groups, tls: Vec::new(), balance_leaders_after }
    }

    pub fn options(&self, id: u64) -> NodeOptions {
        NodeOptions {
            cluster: "test".to_owned(),
            id: NodeId(id),
            members: self.members.clone(),
            seeds: Vec::new(),
            peer_bind: self.members[id as usize - 1].peer.parse().expect("an address"),
            data: self.dir.path().join(id.to_string()),
            broker_groups: self.broker_groups,
            tuning: Tuning {
                segment_bytes: 8 << 20,
                disk: DiskMarks::never(),
                balance_leaders_after: self.balance_leaders_after,
                ..Tuning::default()
            },
            transaction_checks: Default::default(),
            reads_up_to: FeatureLevel::NEWEST,
            tls: self.tls.get(id as usize - 1).cloned().unwrap_or_default(),
        }
    }

    /// `host:port` of a node's peer port.
    pub fn peer_address(&self, id: u64) -> String {
        self.members[id as usize - 1].peer.clone()
    }

    pub async fn start_node(&mut self, id: u64) {
        self.nodes[id as usize - 1] = Some(Node::start(self.options(id)).await.expect("the node starts"));
    }

    pub fn node(&self, id: u64) -> &Node {
        self.nodes[id as usize - 1].as_ref().expect("the node runs")
    }

    pub fn any(&self) -> &Node {
        self.nodes.iter().flatten().next().expect("a node runs")
    }

    /// The leader of a Raft group. Waits through an election, which can happen at any time on a busy machine.
    pub async fn leader(&self, group: RaftGroupId) -> NodeId {
        let deadline = test_deadline();
        loop {
            if let Some(leader) = self.any().leader_of(group) {
                return leader;
            }
            assert!(Instant::now() < deadline, "{group} has no leader");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub async fn stop(&mut self, id: u64) {
        let node = self.nodes[id as usize - 1].take().expect("the node runs");
        // The last node of a quorum can need half of this time: it finds no successor.
        node.drain(Instant::now() + PATIENCE / 2).await;
    }

    pub async fn topic(&self, name: &str, kind: TopicType, queues: u32) -> Topic {
        let topic = NewTopic {
            name: name.to_owned(),
            kind,
            queues,
            if_not_exists: false,
            settings: Default::default(),
        };
        self.any().topics().create(topic, test_deadline()).await.expect("the topic is made")
    }

    pub async fn consumer(&self, name: &str, fifo: bool) -> ConsumerGroup {
        let consumer = NewConsumerGroup {
            name: name.to_owned(),
            fifo,
            max_attempts: 16,
            start: StartFrom::First,
            if_not_exists: false,
            settings: Default::default(),
        };
        self.any().topics().create_group(consumer, test_deadline()).await.expect("the consumer group is made")
    }
}

/// Reads the voters of a Raft group again and again, for the highest number that it has meanwhile.
pub struct MostVoters {
    ended: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<usize>,
}

impl MostVoters {
    pub fn watch(node: &Node, group: RaftGroupId) -> MostVoters {
        let ended = Arc::new(AtomicBool::new(false));
        let (node, until) = (node.clone(), ended.clone());
        let task = tokio::spawn(async move {
            let mut most = 0;
            while !until.load(Ordering::Relaxed) {
                let status = node.reports().status().await;
                let found = status.groups.iter().find(|status| status.group == group);
                most = most.max(found.map_or(0, |found| found.voters.len()));
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            most
        });
        MostVoters { ended, task }
    }

    pub async fn end(self) -> usize {
        self.ended.store(true, Ordering::Relaxed);
        self.task.await.expect("no panic")
    }
}

/// Raises the feature level if the cluster began at a lower one, because a node took seconds to start.
async fn at_newest_level(node: &Node) {
    let deadline = test_deadline();
    while node.catalog().feature_level < FeatureLevel::NEWEST {
        let raised = node.cluster().raise_feature_level(None, test_deadline()).await;
        assert!(Instant::now() < deadline, "the feature level stays low: {raised:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub fn message(topic: &Topic, number: u32, id: &str, order: Option<&str>) -> Publish {
    let record = MessageRecord {
        topic: topic.name.clone(),
        message_id: id.to_owned(),
        message_group: order.map(str::to_owned),
        body: Bytes::from(format!("body of {id}")),
        ..MessageRecord::default()
    };
    Publish {
        queue: QueueKey { topic: topic.id, number },
        group: topic.queues[number as usize],
        dedup: (u128::from(hash64(id.as_bytes())) << 64) | u128::from(hash64(id.to_uppercase().as_bytes())),
        tag_hash: 0,
        order_hash: order.map_or(0, |order| hash64(order.as_bytes())),
        options: PublishOptions::default(),
        record: record.encode(),
    }
}

/// A receive of messages, leased for ten minutes.
pub fn receive(topic: &Topic, consumer: &ConsumerGroup, group: RaftGroupId, attempt: u64) -> Receive {
    Receive {
        consumer: consumer.id,
        topic: topic.id,
        group,
        queues: topic.queues_of(group).map(|queue| queue.number).collect(),
        max: 32,
        invisible_ms: 600_000,
        fifo: consumer.fifo,
        auto_renew: false,
        client: 7,
        attempt,
        filter: Filter::All,
        max_attempts: consumer.max_attempts,
        start: consumer.start,
        dead_letters: QueueKey { topic: consumer.dead_letters, number: group.0 - 1 },
        in_flight_max: None,
        interval_ns: 0,
        rules: TopicRules::default(),
        lite: None,
    }
}

pub fn id_of(delivered: &Delivered) -> String {
    MessageRecord::decode(&delivered.record).expect("a record").message_id
}

/// Receives and acknowledges messages until `count` have arrived.
pub async fn drain(node: &Node, topic: &Topic, consumer: &ConsumerGroup, count: usize) -> Vec<String> {
    let mut ids = Vec::new();
    let deadline = test_deadline();
    let mut attempt = 1;
    while ids.len() < count {
        assert!(Instant::now() < deadline, "got only {} of {count} messages", ids.len());
        for group in topic.groups() {
            attempt += 1;
            let request = receive(topic, consumer, group, attempt);
            let wait = Instant::now() + Duration::from_millis(50);
            let batch = node.messages().receive(request, wait, deadline).await.expect("a batch");
            ids.extend(batch.iter().map(id_of));
            let receipts = batch.iter().map(|delivered| delivered.receipt).collect();
            for settled in node.messages().acknowledge(receipts, deadline).await {
                settled.expect("the lease is live");
            }
        }
    }
    ids
}

/// Publishes a message, and returns its offset.
pub async fn publish(node: &Node, topic: &Topic, id: &str, deadline: Instant) -> Result<u64, RequestError> {
    let answers = node.messages().publish_to(vec![message(topic, 0, id, None)], deadline).await;
    answers
        .into_iter()
        .next()
        .expect("an answer for each message")
        .map(|published| published.offset().expect("it is visible at once").0)
}
