//! All reports have the same lag: the number of unacknowledged messages. No change hides these messages.

use std::time::Duration;

use machine::catalog::{StartFrom, TopicType};
use proto::admin::admin_client::AdminClient;
use proto::admin::{self, CreateGroupRequest, DescribeGroupRequest, ListLagsRequest};
use proto::v2::{
    DescribeGroupAccumulationRequest, LiteSubscriptionAction, ReceiveMessageRequest,
    SyncLiteSubscriptionRequest,
};
use testkit::test_deadline;
use tokio::time::{Instant, sleep};

use crate::edge::support::*;

/// Checks the lag of the consumer group `g`.
async fn lag_is(server: &Server, expected: u64) {
    let url = format!("http://{}", server.address);
    let mut admin = AdminClient::connect(url.clone()).await.unwrap();
    let described =
        admin.describe_group(DescribeGroupRequest { name: "g".into() }).await.unwrap().into_inner();
    assert_eq!(
        described.queues.iter().chain(&described.lite_queues).map(|queue| queue.lag).sum::<u64>(),
        expected,
        "{described:?}"
    );
    let mut rocketmq = proto::v2::admin_client::AdminClient::connect(url).await.unwrap();
    let request = DescribeGroupAccumulationRequest { group: Some(resource("g")), ..Default::default() };
    let answer = rocketmq.describe_group_accumulation(request).await.unwrap().into_inner();
    assert_eq!(answer.accumulation.unwrap().accumulation, expected as i64);
    let deadline = test_deadline();
    loop {
        let listed = admin.list_lags(ListLagsRequest::default()).await.unwrap().into_inner();
        if listed.silent_groups.is_empty() && listed.lags.iter().map(|lag| lag.messages).eq([expected]) {
            return;
        }
        assert!(Instant::now() < deadline, "expected {expected}, got {listed:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn send_twenty(client: &Client) {
    for _ in 0..20 {
        client.send(message("t", "m")).await;
    }
}

fn one() -> ReceiveMessageRequest {
    ReceiveMessageRequest { batch_size: 1, ..receive("t", "g", 5_000) }
}

#[tokio::test]
async fn all_broker_groups_count_from_the_start_and_acknowledged_messages_do_not() {
    let server = Server::start_with(2, |_| {}).await;
    server.topic("t", TopicType::Normal, 2).await;
    let client = server.client("c").await;
    send_twenty(&client).await;
    // The start is a time in milliseconds.
    sleep(Duration::from_millis(2)).await;
    let new = CreateGroupRequest {
        name: "g".into(),
        start_from: admin::StartFrom::Last as i32,
        ..Default::default()
    };
    AdminClient::connect(format!("http://{}", server.address))
        .await
        .unwrap()
        .create_group(new)
        .await
        .unwrap();
    send_twenty(&client).await;
    assert_eq!(client.receive(one()).await.1.len(), 1);
    lag_is(&server, 20).await;
    for _ in 0..19 {
        client.ack("t", "g", &client.receive(one()).await.1).await;
    }
    lag_is(&server, 1).await;
}

#[tokio::test]
async fn a_group_that_found_its_topic_empty_has_a_lag_later() {
    let server = Server::start().await;
    server.topic("t", TopicType::Normal, 2).await;
    let client = server.client("c").await;
    client.receive(receive("t", "g", 100)).await;
    send_twenty(&client).await;
    lag_is(&server, 20).await;
}

#[tokio::test]
async fn lite_topics_count_and_changes_that_would_hide_messages_are_refused() {
    let server = Server::start_with(2, |_| {}).await;
    server.topic("t", TopicType::Lite, 4).await;
    server.topic("plain", TopicType::Normal, 1).await;
    let mut client = server.client("c").await;
    client.send(message_with("plain", "ordinary", |_| {})).await;
    for name in ["read", "other", "read", "read"] {
        client.send(message_with("t", name, |system| system.lite_topic = Some(name.into()))).await;
    }
    let subscribe = client.request(SyncLiteSubscriptionRequest {
        action: LiteSubscriptionAction::CompleteAdd as i32,
        topic: Some(resource("t")),
        group: Some(resource("g")),
        lite_topic_set: vec!["read".into()],
        ..Default::default()
    });
    client.stub.sync_lite_subscription(subscribe).await.unwrap();
    client.ack("t", "g", &client.receive(one()).await.1).await;

    let (topics, catalog, deadline) = (server.node.topics(), server.node.catalog(), test_deadline());
    for (name, kind) in [("t", TopicType::Mixed), ("plain", TopicType::Lite)] {
        let refused = topics.update(name, Some(kind), None, Default::default(), deadline).await.unwrap_err();
        assert!(refused.to_string().contains("to or from lite"), "{refused}");
    }
    let reset =
        server.node.offsets().reset(&catalog.consumers["g"], &catalog.topics["t"], StartFrom::Last, deadline);
    assert!(reset.await.unwrap_err().to_string().contains("cannot be reset"));
    assert_eq!(topics.delete("%DLQ%g", deadline).await, Ok(raft::node::Deletion::Emptied));
    lag_is(&server, 2).await;
}
