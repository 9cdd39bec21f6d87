//! A renewed lease ends soon if its message may have been lost with a node, also if no leader has seen that loss.

use std::time::Duration;

use machine::catalog::TopicType;
use machine::names::RaftGroupId;
use machine::request::Receive;
use testkit::{Cluster, test_deadline};
use tokio::time::{Instant, sleep};

use crate::in_process_cluster::traffic::{publish, receive};

const GROUP: RaftGroupId = RaftGroupId(1);

/// The receive of a push consumer for the only message of a new topic. Its repeats get the same lease.
async fn push_receive(cluster: &Cluster) -> Receive {
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    publish(cluster.any(), &topic, "a", test_deadline()).await.expect("committed");
    Receive { auto_renew: true, ..receive(&topic, &consumer, GROUP, 2) }
}

async fn lease_end(cluster: &Cluster, receive: &Receive) -> u64 {
    let batch = cluster.any().messages().receive(receive.clone(), Instant::now(), test_deadline()).await;
    batch.expect("a batch").first().expect("the message").lease_until_ms
}

async fn until_shortened(cluster: &Cluster, receive: &Receive, end_ms: u64) {
    let deadline = test_deadline();
    while lease_end(cluster, receive).await >= end_ms {
        assert!(Instant::now() < deadline, "the lease keeps its length");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Stops a follower, and waits until the leader has acted on that loss. Returns the leader and that follower.
async fn lose_follower(cluster: &mut Cluster) -> (u64, u64) {
    let leader = cluster.leader(GROUP).await;
    let follower = leader % 3 + 1;
    cluster.until_connected(leader, follower).await;
    let applied = cluster.replica(leader, leader, GROUP).await.expect("it answers").applied_index;
    cluster.stop(follower).await;
    cluster.until("the command", leader, GROUP, |replica| replica.applied_index > applied).await;
    (leader, follower)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_shortens_the_last_leases_of_its_earlier_run() {
    let mut cluster = Cluster::start(1, 1).await;
    let receive = push_receive(&cluster).await;
    let end_ms = lease_end(&cluster, &receive).await;
    cluster.stop(1).await;
    cluster.start_node(1).await;
    until_shortened(&cluster, &receive, end_ms).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_leader_after_an_outage_of_all_nodes_shortens_the_last_leases() {
    let mut cluster = Cluster::start(3, 1).await;
    let receive = push_receive(&cluster).await;
    let (leader, first_lost) = lose_follower(&mut cluster).await;
    let end_ms = lease_end(&cluster, &receive).await;
    // Only the last node sees the loss of the leader. It has no quorum then, and it does not return.
    cluster.stop(leader).await;
    cluster.stop(6 - leader - first_lost).await;
    cluster.start_node(leader).await;
    cluster.start_node(first_lost).await;
    until_shortened(&cluster, &receive, end_ms).await;
}
