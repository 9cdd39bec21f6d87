//! The time before a new cluster has its broker groups.

use machine::features::FeatureLevel;
use raft::node::{Node, NodeOptions};
use testkit::{Cluster, test_deadline};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_creation_waits_for_the_end_of_the_founding() {
    let mut cluster = Cluster::of(1, 2);
    cluster.start_node(1).await;
    let (topic, consumer) = tokio::join!(cluster.topic_at(1, "orders"), cluster.consumer_at(1, "billing"));
    let catalog = cluster.node(1).catalog();
    assert_eq!(catalog.groups.len(), 2);
    assert_eq!((catalog.topics["orders"].id, catalog.consumers["billing"].id), (topic.id, consumer.id));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_fails_during_the_founding_costs_the_cluster_no_feature() {
    for reads_up_to in [FeatureLevel::NEWEST, FeatureLevel::WORK_QUEUES] {
        let mut cluster = Cluster::of(3, 1);
        let options = NodeOptions { reads_up_to, ..cluster.options(3) };
        let next_identity = options.data.join("node.json.new");
        cluster.nodes[2] = Some(Node::start(options).await.expect("the node starts"));
        // Node 3 answers the other founders, but cannot store the founding. So it never serves a peer.
        std::fs::create_dir(next_identity).expect("made");
        for id in [1, 2] {
            cluster.start_node(id).await;
        }
        for id in [1, 2] {
            cluster.node(id).ready(test_deadline()).await.expect("two of three nodes are a quorum");
            let catalog = cluster.node(id).catalog();
            assert_eq!((catalog.feature_level, catalog.refuses_when_full), (reads_up_to, true));
        }
    }
}
