//! An act on all queues of a topic needs a confirmed catalog, unless `meta` has no quorum.

use std::time::Duration;

use proto::admin::admin_client::AdminClient;
use proto::admin::{PurgeTopicRequest, ResetOffsetRequest};
use testkit::{Cluster, Machines, Relay, test_deadline};

#[test]
fn a_node_with_an_old_catalog_neither_purges_nor_resets() {
    let mut machines = Machines::with_seeds(&[1, 2, 3]).steady();
    let relay = Relay::before(&machines, 3);
    (1..=2).for_each(|node| machines.start_with(node, "", &[]));
    machines.start_with(3, &relay.settings, &[]);
    machines.until_ready(&[1, 2, 3]);
    ["meta", "g1"].iter().for_each(|group| machines.lead(group, 1));
    machines.cli(1, &["topic", "create", "orders", "--queues", "1"]).code(0);
    machines.until_applied("meta", 3);

    relay.cut();
    machines.cli(1, &["topic", "update", "orders", "--queues", "4"]).code(0);
    // Both ask at once: a moment later the node knows that it is outdated, and refuses without a confirmation.
    for refusal in refusals_of_acts(&machines.address(3, 0)) {
        assert!(refusal.contains("has missed changes"), "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_catalog_of_an_act_counts_as_confirmed_without_a_quorum_of_meta() {
    let mut cluster = Cluster::start(3, 1).await;
    for peer in &mut cluster.nodes[1..] {
        // The last node of a quorum finds no successor, so it gets little time.
        let soon = tokio::time::Instant::now() + Duration::from_secs(1);
        peer.take().expect("the node runs").drain(soon).await;
    }
    let confirmed = broker::resolve::confirm_catalog(cluster.node(1), test_deadline()).await;
    assert!(confirmed.is_ok(), "{confirmed:?}");
}

/// The errors of a purge and of a reset of `orders`, which are asked at the same time.
fn refusals_of_acts(address: &str) -> [String; 2] {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut one = AdminClient::connect(format!("http://{address}")).await.expect("a connection");
        let mut other = one.clone();
        let purge = PurgeTopicRequest { name: "orders".into() };
        let reset = ResetOffsetRequest { group: "g".into(), topic: "orders".into(), ..Default::default() };
        let (purged, moved) = tokio::join!(one.purge_topic(purge), other.reset_offset(reset));
        [purged.expect_err("a purge"), moved.expect_err("a reset")].map(|it| it.message().to_owned())
    })
}
