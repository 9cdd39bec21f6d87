//! Where a consumer starts in a queue that was added to its topic.

use proto::admin;

use super::client::*;
use crate::edge::operator::Operator;
use crate::edge::support::*;

async fn commit_in_first_queue(client: &mut Older, group: &str) {
    let commit = [("consumerGroup", group), ("topic", "orders"), ("queueId", "0"), ("commitOffset", "0")];
    client.call(code::COMMIT, &commit, b"").await.ok();
}

async fn send_to_added_queue(client: &mut Older, body: &str) {
    let fields = [
        ("a", "p"),
        ("b", "orders"),
        ("c", "TBW102"),
        ("d", "4"),
        ("e", "1"),
        ("f", "0"),
        ("g", "1700000000123"),
        ("h", "0"),
        ("i", ""),
        ("j", "0"),
    ];
    client.call(code::SEND_SHORT, &fields, body.as_bytes()).await.ok();
}

#[tokio::test]
async fn a_consumer_group_reads_an_added_queue_from_its_first_message_after_a_deletion() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("orders", 1, Default::default()).await;
    operator.group("idle", 0).await;
    commit_in_first_queue(&mut client, "reading").await;

    let grow = admin::UpdateTopicRequest { name: "orders".into(), queues: Some(2), ..Default::default() };
    operator.admin().update_topic(grow).await.expect("updated");
    send_to_added_queue(&mut client, "deleted").await;
    operator.admin().purge_topic(admin::PurgeTopicRequest { name: "orders".into() }).await.expect("purged");
    send_to_added_queue(&mut client, "wanted").await;
    let sent_ms = raft::clock::now_ms();
    while raft::clock::now_ms() <= sent_ms + 1 {
        tokio::task::yield_now().await;
    }
    commit_in_first_queue(&mut client, "younger").await;

    let added = |group: &'static str| [("consumerGroup", group), ("topic", "orders"), ("queueId", "1")];
    assert_eq!(client.call(code::COMMITTED, &added("reading"), b"").await.ok().field("offset"), "1");
    for group in ["idle", "younger"] {
        assert_eq!(
            client.call(code::COMMITTED, &added(group), b"").await.code,
            22,
            "the client of {group} decides"
        );
    }
}
