//! All seeds lose their data, and other nodes of their cluster keep theirs.

use std::time::Duration;

use futures::future::join_all;
use machine::names::NodeId;
use raft::latest::Latest;
use raft::node::{Node, NodeOptions, NotReady};
use testkit::test_deadline;
use tokio::time::Instant;

use crate::in_process_cluster::joining::{Crowd, settled, stop, topic};
use crate::in_process_cluster::traffic::{drain, message};

/// More than twice the time that seeds take to found a cluster.
const FOUNDED_WITHIN: Duration = Duration::from_secs(5);

/// Starts a node of a cluster whose only seed is the first node.
async fn start_with_one_seed(crowd: &Crowd, place: usize) -> Node {
    let seeds = crowd.options(0).seeds[..1].to_vec();
    testkit::until_closed(&crowd.options(place).data).await;
    Node::start(NodeOptions { seeds, ..crowd.options(place) }).await.expect("the node starts")
}

/// Three voters with one seed.
async fn grown(crowd: &Crowd) -> [Node; 3] {
    let seed = start_with_one_seed(crowd, 0).await;
    let (second, third) = tokio::join!(start_with_one_seed(crowd, 1), start_with_one_seed(crowd, 2));
    settled(&[&seed, &second, &third], &[1, 2, 3]).await;
    [seed, second, third]
}

async fn send(node: &Node, id: &str) {
    let (topic, _) = topic(node).await;
    let sent = node.messages().publish_to(vec![message(&topic, 0, id, Some("g"))], test_deadline()).await;
    sent[0].clone().expect("it is acknowledged");
}

async fn first_message(node: &Node) -> String {
    let (topic, consumer) = topic(node).await;
    drain(node, &topic, &consumer, 1).await.remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_seed_joins_its_cluster_again() {
    let crowd = Crowd::new();
    let [seed, second, _third] = grown(&crowd).await;
    send(&seed, "old").await;
    stop(seed).await;
    crowd.forget(0).await;

    let back = start_with_one_seed(&crowd, 0).await;
    assert_eq!(back.id(), NodeId(4), "an id was used twice");
    settled(&[&second, &back], &[2, 3, 4]).await;
    stop(second).await;
    assert_eq!(first_message(&back).await, "old");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_clusters_of_one_seed_keep_their_messages() {
    let crowd = Crowd::new();
    let nodes = grown(&crowd).await;
    send(&nodes[0], "old").await;
    for node in nodes {
        stop(node).await;
    }
    crowd.forget(0).await;

    // No node can tell the seed of its first cluster.
    let again = start_with_one_seed(&crowd, 0).await;
    again.ready(test_deadline()).await.expect("it leads");
    send(&again, "new").await;
    let (second, third) = tokio::join!(start_with_one_seed(&crowd, 1), start_with_one_seed(&crowd, 2));
    second.ready(test_deadline()).await.expect("two of three nodes have a leader");
    assert_eq!(first_message(&third).await, "old");
    let live: Vec<NodeId> = second.live_nodes().latest().iter().map(|info| info.id).collect();
    assert!(!live.contains(&NodeId(1)), "the first cluster takes the seed for its member");
    assert_eq!(first_message(&again).await, "new");
    let deadline = test_deadline();
    while !matches!(again.ready(Instant::now()).await, Err(NotReady::Rival(_))) {
        assert!(Instant::now() < deadline, "clients are still sent to the second cluster");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_seeds_found_no_cluster_while_a_node_of_their_old_one_runs() {
    let crowd = Crowd::new();
    let seeds = crowd.found().await;
    let fourth = crowd.start(3).await;
    settled(&[&seeds[0], &fourth], &[1, 2, 3]).await;
    for (place, seed) in seeds.into_iter().enumerate() {
        stop(seed).await;
        crowd.forget(place).await;
    }

    let starts = (0..3).map(|place| tokio::time::timeout(FOUNDED_WITHIN, crowd.start(place)));
    assert!(join_all(starts).await.iter().all(Result::is_err), "a seed founded a second cluster");
}
