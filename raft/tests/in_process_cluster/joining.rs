//! Nodes without configured ids: they found a cluster, join one, lose their data and return, or are removed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use machine::catalog::{ConsumerGroup, NodeInfo, StartFrom, Topic, TopicType};
use machine::names::{NodeId, RaftGroupId};
use machine::request::{NewConsumerGroup, NewTopic, Rejection, RequestError};
use raft::latest::Latest;
use raft::node::{ClusterStatus, Node, NodeOptions};
use testkit::{DataDir, members, node_options, show_logs, test_deadline, until_closed};
use tokio::time::Instant;

use crate::in_process_cluster::traffic::{MostVoters, drain, message};

/// Nodes named `a` to `f`. The first three are the seeds.
pub struct Crowd {
    dir: DataDir,
    places: Vec<NodeInfo>,
    zones: [&'static str; 6],
}

impl Crowd {
    pub fn new() -> Crowd {
        show_logs();
        Crowd { dir: DataDir::create(), places: members(6), zones: [""; 6] }
    }

    pub fn options(&self, place: usize) -> NodeOptions {
        let at = &self.places[place];
        let name = ["a", "b", "c", "d", "e", "f"][place];
        NodeOptions {
            id: NodeId(0),
            members: vec![NodeInfo {
                id: NodeId(0),
                name: name.to_owned(),
                zone: self.zones[place].to_owned(),
                ..at.clone()
            }],
            seeds: self.places[..3].iter().map(|info| info.peer.clone()).collect(),
            ..node_options(&self.places, place as u64 + 1, self.dir.path().join(name))
        }
    }

    pub async fn start(&self, place: usize) -> Node {
        until_closed(&self.options(place).data).await;
        Node::start(self.options(place)).await.expect("the node starts")
    }

    /// Starts the three seeds at the same time.
    pub async fn found(&self) -> Vec<Node> {
        let nodes = join_all((0..3).map(|place| self.start(place))).await;
        for node in &nodes {
            node.ready(test_deadline()).await.expect("a leader for each group");
        }
        nodes
    }

    pub async fn forget(&self, place: usize) {
        until_closed(&self.options(place).data).await;
        std::fs::remove_dir_all(self.options(place).data).expect("its data");
    }
}

pub async fn topic(node: &Node) -> (Topic, ConsumerGroup) {
    let topic = NewTopic {
        name: "orders".into(),
        kind: TopicType::Fifo,
        queues: 1,
        if_not_exists: true,
        settings: Default::default(),
    };
    let consumer = NewConsumerGroup {
        name: "workers".into(),
        fifo: true,
        max_attempts: 16,
        start: StartFrom::First,
        if_not_exists: true,
        settings: Default::default(),
    };
    let topic = node.topics().create(topic, test_deadline()).await.expect("the topic is made");
    (topic, node.topics().create_group(consumer, test_deadline()).await.expect("the consumer group is made"))
}

/// Sends messages until it is stopped, and returns their ids in order. Every send must succeed.
pub struct Load {
    ended: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<Vec<String>>,
}

impl Load {
    pub fn start(node: &Node, topic: &Topic) -> Load {
        let ended = Arc::new(AtomicBool::new(false));
        let (node, topic, ended_) = (node.clone(), topic.clone(), ended.clone());
        let task = tokio::spawn(async move {
            let mut ids = Vec::new();
            while !ended_.load(Ordering::Relaxed) {
                let id = format!("m{}", ids.len());
                let sent = node
                    .messages()
                    .publish_to(vec![message(&topic, 0, &id, Some("g"))], test_deadline())
                    .await;
                sent[0].clone().expect("no error reaches the sender");
                ids.push(id);
            }
            ids
        });
        Load { ended, task }
    }

    pub async fn end(self) -> Vec<String> {
        self.ended.store(true, Ordering::Relaxed);
        self.task.await.expect("no panic")
    }
}

fn voters(status: &ClusterStatus) -> Vec<(RaftGroupId, Vec<u64>)> {
    let of = |group: &raft::node::GroupStatus| {
        let mut voters: Vec<u64> = group.voters.iter().map(|id| id.0).collect();
        voters.sort_unstable();
        (group.group, voters)
    };
    status.groups.iter().map(of).collect()
}

/// Waits until the nodes have joined and every Raft group has these voters.
pub async fn settled(nodes: &[&Node], wanted: &[u64]) {
    let deadline = test_deadline();
    loop {
        let status = nodes[0].reports().status().await;
        let running = status.nodes.iter().filter(|node| node.alive).map(|node| node.info.peer.as_str());
        let addresses: BTreeSet<&str> = running.clone().collect();
        assert_eq!(running.count(), addresses.len(), "a node counts as the one that it replaces");
        let voters = voters(&status);
        let done = nodes.iter().all(|node| node.cluster().has_joined());
        if done && voters.iter().all(|(_, voters)| voters == wanted) {
            return;
        }
        assert!(Instant::now() < deadline, "{done} {voters:?}, not {wanted:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub async fn stop(node: Node) {
    node.drain(test_deadline()).await;
}

/// Removes a node, and waits until the voters of every Raft group fit. A step fails during an election, and can be repeated.
async fn remove(through: &Node, node: u64, fits: impl Fn(&[u64]) -> bool) {
    let deadline = test_deadline();
    loop {
        let removal = through.cluster().remove_node(NodeId(node), test_deadline()).await;
        let voters = voters(&through.reports().status().await);
        let is_done = removal.as_ref().is_ok_and(|removal| removal.done);
        if is_done && voters.iter().all(|(_, voters)| fits(voters)) {
            return;
        }
        assert!(Instant::now() < deadline, "{removal:?}: {voters:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeds_found_a_cluster_and_others_join_it_under_load() {
    let crowd = Crowd::new();
    let nodes = crowd.found().await;
    let ids: Vec<u64> = nodes.iter().map(|node| node.id().0).collect();
    assert_eq!(ids, [1, 2, 3], "the seeds have other ids");
    let (topic, consumer) = topic(&nodes[0]).await;
    let load = Load::start(&nodes[1], &topic);

    let fourth = crowd.start(3).await;
    assert_eq!(fourth.id(), NodeId(4));
    // A fourth vote would not tolerate more failures.
    settled(&[&nodes[0], &fourth], &[1, 2, 3]).await;
    let fifth = crowd.start(4).await;
    assert_eq!(fifth.id(), NodeId(5));
    settled(&[&nodes[0], &fourth, &fifth], &[1, 2, 3, 4, 5]).await;
    assert_eq!(nodes[0].live_nodes().latest().len(), 5);

    // Two of five nodes may stop, including the leader.
    let mut nodes = nodes;
    stop(nodes.remove(0)).await;
    stop(nodes.remove(1)).await;
    let sent = load.end().await;
    assert!(sent.len() > 10, "only {} messages were sent", sent.len());
    let ids = drain(&fifth, &topic, &consumer, sent.len()).await;
    assert_eq!(ids, sent, "messages of a message group are out of order");

    // A node with data returns with its id, even if no other node is running.
    let again = crowd.start(0).await;
    assert_eq!(again.id(), NodeId(1));
    for node in [again, fourth, fifth].into_iter().chain(nodes) {
        stop(node).await;
    }
    let alone = crowd.start(4).await;
    assert_eq!((alone.id(), alone.cluster().members().len()), (NodeId(5), 5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_in_another_zone_gets_the_vote_of_a_full_zone() {
    let crowd = Crowd { zones: ["x", "x", "y", "z", "x", ""], ..Crowd::new() };
    let nodes = crowd.found().await;
    settled(&[&nodes[0]], &[1, 2, 3]).await;
    let fourth = crowd.start(3).await;
    settled(&[&nodes[0], &fourth], &[1, 3, 4]).await;
    // Five votes would not survive the loss of x, which has three of the five nodes.
    let fifth = crowd.start(4).await;
    settled(&[&nodes[0], &fifth], &[1, 3, 4]).await;
    let catalog = fifth.catalog();
    let zones: Vec<&str> = catalog.nodes.values().map(|info| info.zone.as_str()).collect();
    assert_eq!(zones, ["x", "x", "y", "z", "x"]);

    // A voter lost its disk. Its successor needs the other voters, but not the nodes without a vote.
    let mut nodes = nodes;
    for node in [nodes.remove(1), fifth, fourth] {
        stop(node).await;
    }
    crowd.forget(3).await;
    let back = crowd.start(3).await;
    assert_eq!(back.id(), NodeId(6));
    settled(&[&nodes[0], &back], &[1, 3, 6]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_that_join_at_once_leave_no_zone_a_majority() {
    let crowd = Crowd { zones: ["x", "x", "y", "z", "z", ""], ..Crowd::new() };
    let nodes = crowd.found().await;
    // One of them alone would take the vote of a node in x. With both, all five can vote.
    let (one, other) = tokio::join!(crowd.start(3), crowd.start(4));
    settled(&[&nodes[0], &one, &other], &[1, 2, 3, 4, 5]).await;
    // With four votes, x would have half of them. So one node of x loses its vote, too.
    let is_safe = |voters: &[u64]| voters.len() == 3 && voters.contains(&3) && voters.contains(&4);
    remove(&nodes[0], 5, is_safe).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_gets_the_votes_of_a_removed_node() {
    let crowd = Crowd::new();
    let mut nodes = crowd.found().await;
    let (topic, consumer) = topic(&nodes[0]).await;
    let load = Load::start(&nodes[0], &topic);
    let fourth = crowd.start(3).await;
    settled(&[&nodes[0], &fourth], &[1, 2, 3]).await;
    // The removed node is down, and the removal is repeated through another node.
    stop(nodes.pop().expect("three")).await;
    for through in &nodes {
        remove(through, 3, |voters| voters == [1, 2, 4]).await;
    }
    // The removed node runs.
    let fifth = crowd.start(4).await;
    settled(&[&nodes[0], &fifth], &[1, 2, 4]).await;
    remove(&nodes[0], 2, |voters| voters == [1, 4, 5]).await;

    // The cluster tolerates a failure.
    stop(fourth).await;
    let sent = load.end().await;
    assert_eq!(drain(&fifth, &topic, &consumer, sent.len()).await, sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_joins_does_not_begin_groups_that_exist() {
    let crowd = Crowd::new();
    // There are as many broker groups as nodes, and none has messages. No election happens by itself.
    let start = |place| {
        let mut options = NodeOptions { broker_groups: 4, ..crowd.options(place) };
        options.tuning.election_timeout = Duration::from_secs(5);
        Node::start(options)
    };
    let (first, second, third) = tokio::join!(start(0), start(1), start(2));
    let nodes = [first, second, third].map(|node| node.expect("the node starts"));
    let terms = async || {
        let status = nodes[0].reports().status().await;
        status.groups.iter().map(|group| (group.group, group.term)).collect::<Vec<_>>()
    };
    for node in &nodes {
        node.ready(test_deadline()).await.expect("a leader for each group");
    }
    let before = terms().await;
    let fourth = start(3).await.expect("the node starts");
    settled(&[&nodes[0], &fourth], &[1, 2, 3]).await;
    assert_eq!(terms().await, before, "the new node campaigned");
}

/// Waits until this number of nodes answers.
async fn until_live(node: &Node, count: usize) {
    let mut live = node.live_nodes();
    let seen = live.wait_for(|live| live.len() == count);
    let seen = tokio::time::timeout_at(test_deadline(), seen).await.is_ok();
    assert!(seen, "not {count} nodes answer, but {}", node.live_nodes().latest().len());
}

/// The voters of a broker group that this node adds.
async fn voters_of_new_group(node: &Node) -> Vec<u64> {
    let added = node.cluster().add_groups(1, None, test_deadline()).await.expect("a group with a leader");
    let voters = voters(&node.reports().status().await);
    voters.into_iter().find(|(group, _)| *group == added[0]).expect("the new group").1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_broker_group_begins_while_a_zone_is_down() {
    let crowd = Crowd { zones: ["x", "y", "z", "x", "", ""], ..Crowd::new() };
    let mut nodes = crowd.found().await;
    let fourth = crowd.start(3).await;
    settled(&[&nodes[0], &fourth], &[1, 2, 3]).await;
    stop(nodes.pop().expect("three")).await;
    until_live(&nodes[0], 3).await;
    assert_eq!(voters_of_new_group(&nodes[0]).await, [1, 2, 4]);
    // Without node 4 it could not begin before node 3 is back.
    stop(fourth).await;
    until_live(&nodes[0], 2).await;
    let refused = nodes[0].cluster().add_groups(1, None, test_deadline()).await;
    let Err(RequestError::Rejected(Rejection::Invalid(why))) = refused else { panic!("{refused:?}") };
    assert!(why.contains("node 3 does not answer"), "{why}");

    // The new group has entries when node 3 is back. The node must get a replica, too.
    let group = RaftGroupId(2);
    nodes[0].cluster().transfer_leader(group, None, test_deadline()).await.expect("another leader");
    let third = crowd.start(2).await;
    let deadline = test_deadline();
    loop {
        let status = third.reports().status().await;
        let found = status.groups.iter().find(|status| status.group == group);
        let replicas = found.map(|status| &status.replicas[..]).unwrap_or_default();
        if replicas.iter().any(|replica| replica.node == third.id() && replica.role == "learner") {
            return;
        }
        assert!(Instant::now() < deadline, "node 3 has no replica of {group}: {replicas:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_broker_group_has_as_many_voters_as_the_others() {
    let crowd = Crowd::new();
    let pair = |place| {
        let seeds = crowd.options(0).seeds[..2].to_vec();
        Node::start(NodeOptions { seeds, ..crowd.options(place) })
    };
    let (first, second) = tokio::join!(pair(0), pair(1));
    let (first, _second) = (first.expect("it starts"), second.expect("it starts"));
    first.ready(test_deadline()).await.expect("leaders");
    // With one voter, the loss of a disk would lose acknowledged messages.
    assert_eq!(voters_of_new_group(&first).await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_lost_its_data_takes_its_own_place_under_another_id() {
    let crowd = Crowd::new();
    let mut nodes = crowd.found().await;
    let (topic, consumer) = topic(&nodes[0]).await;
    let load = Load::start(&nodes[0], &topic);
    stop(nodes.pop().expect("three")).await;
    crowd.forget(2).await;
    let most = MostVoters::watch(&nodes[0], RaftGroupId(1));
    let back = crowd.start(2).await;
    assert_eq!(back.id(), NodeId(4), "an id was used twice");
    settled(&[&nodes[0], &back], &[1, 2, 4]).await;
    assert_eq!(most.end().await, 3, "with a vote of the lost node, three of four nodes had to run");
    let deadline = test_deadline();
    while nodes[0].cluster().members().iter().any(|info| info.id == NodeId(3)) {
        let catalog = nodes[0].catalog();
        let told = (&catalog.removed_nodes, catalog.nodes.keys().collect::<Vec<_>>());
        assert!(
            Instant::now() < deadline,
            "the old node was not removed: {told:?}, {:?}",
            nodes[0].cluster().members()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let sent = load.end().await;
    // The new node has a vote: with one other node it is a quorum, and all messages are there.
    stop(nodes.remove(0)).await;
    let ids = drain(&back, &topic, &consumer, sent.len()).await;
    assert_eq!(ids, sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_was_removed_ends_and_can_only_come_back_as_another_node() {
    let crowd = Crowd::new();
    let nodes = crowd.found().await;
    let (topic, _) = topic(&nodes[0]).await;
    let load = Load::start(&nodes[0], &topic);
    let third = nodes[2].clone();
    // A repeated removal changes nothing.
    for _ in 0..2 {
        remove(&nodes[1], 3, |voters| voters == [1, 2]).await;
    }
    let told = tokio::time::timeout_at(test_deadline(), third.failed()).await.expect("it ends");
    assert!(told.contains("the cluster removed this node"), "{told}");
    settled(&[&nodes[0]], &[1, 2]).await;
    stop(third).await;
    load.end().await;

    let mut nodes = nodes;
    drop(nodes.pop());
    let back = crowd.start(2).await;
    assert_eq!(back.id(), NodeId(4));
    settled(&[&nodes[0], &back], &[1, 2, 4]).await;
    assert!(!crowd.options(2).data.join("former").exists(), "the old data was not deleted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_groups_come_to_a_running_cluster() {
    let crowd = Crowd::new();
    let nodes = crowd.found().await;
    let (topic, consumer) = topic(&nodes[0]).await;
    let load = Load::start(&nodes[0], &topic);
    let new = nodes[2].cluster().add_groups(2, None, test_deadline()).await.expect("no refusal");
    assert_eq!(new, [RaftGroupId(2), RaftGroupId(3)]);
    let wide = NewTopic {
        name: "wide".into(),
        kind: TopicType::Normal,
        queues: 6,
        if_not_exists: false,
        settings: Default::default(),
    };
    let wide = nodes[1].topics().create(wide, test_deadline()).await.expect("the topic is made");
    assert_eq!(wide.groups(), [RaftGroupId(1), RaftGroupId(2), RaftGroupId(3)]);
    for number in 0..6 {
        let sent = nodes[0]
            .messages()
            .publish_to(vec![message(&wide, number, &format!("w{number}"), None)], test_deadline())
            .await;
        sent[0].clone().expect("every group takes messages");
    }
    let came = drain(&nodes[2], &wide, &consumer, 6).await;
    assert_eq!(came.len(), 6);
    // A new node gets replicas of them, too, and still has them after a restart.
    let fourth = crowd.start(3).await;
    settled(&[&nodes[0], &fourth], &[1, 2, 3]).await;
    assert_eq!(fourth.groups().len(), 4);
    stop(fourth).await;
    let fourth = crowd.start(3).await;
    assert_eq!((fourth.id(), fourth.groups().len()), (NodeId(4), 4));
    load.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_alone_becomes_three() {
    let crowd = Crowd::new();
    let seed = |place| {
        let seeds = crowd.options(0).seeds[..1].to_vec();
        NodeOptions { seeds, ..crowd.options(place) }
    };
    let first = Node::start(seed(0)).await.expect("it founds alone");
    first.ready(test_deadline()).await.expect("it leads");
    let (topic, consumer) = topic(&first).await;
    let load = Load::start(&first, &topic);
    let second = Node::start(seed(1)).await.expect("it joins");
    settled(&[&first, &second], &[1]).await;
    let third = Node::start(seed(2)).await.expect("it joins");
    settled(&[&first, &second, &third], &[1, 2, 3]).await;
    let sent = load.end().await;
    stop(first).await;
    assert_eq!(drain(&third, &topic, &consumer, sent.len()).await, sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_namesake_that_runs_and_a_stranger_are_told_so() {
    let crowd = Crowd::new();
    let _nodes = crowd.found().await;
    let mut namesake = crowd.options(3);
    namesake.members[0].name = "a".into();
    let waits = tokio::time::timeout(Duration::from_secs(2), Node::start(namesake)).await;
    assert!(waits.is_err(), "two nodes have the same name");
    let stranger = NodeOptions { cluster: "other".into(), ..crowd.options(4) };
    let waits = tokio::time::timeout(Duration::from_secs(2), Node::start(stranger)).await;
    assert!(waits.is_err(), "a node of another cluster joined");
    // Neither of them got an id.
    let guest = crowd.start(5).await;
    assert_eq!(guest.id(), NodeId(4));
}
