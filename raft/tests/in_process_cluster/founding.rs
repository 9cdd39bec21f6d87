//! Requests that arrive before a new cluster has its broker groups.

use testkit::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_creation_waits_for_the_end_of_the_founding() {
    let mut cluster = Cluster::of(1, 2);
    cluster.start_node(1).await;
    let (topic, consumer) = tokio::join!(cluster.topic_at(1, "orders"), cluster.consumer_at(1, "billing"));
    let catalog = cluster.node(1).catalog();
    assert_eq!(catalog.groups.len(), 2);
    assert_eq!((catalog.topics["orders"].id, catalog.consumers["billing"].id), (topic.id, consumer.id));
}
