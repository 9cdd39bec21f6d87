//! The quota of a client that sends messages back.

use machine::catalog::TopicType;

use super::client::*;
use super::consuming::send_back;
use crate::edge::support::*;

#[tokio::test]
async fn a_message_that_is_sent_back_uses_the_quota_and_is_never_refused() {
    let server = Server::start_with(1, |options| options.limits.client_bytes_per_s = 1).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    server.client("producer").await.send(message("orders", &"x".repeat(1_000))).await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    let failed = client.pulls("g", "orders", 0).await.remove(0);
    send_back(&mut client, &failed).await;
    send_back(&mut client, &failed).await;
    let refused = client.sends("orders", "x", &[]).await;
    assert!(refused.remark.contains("bytes per second"), "{refused:?}");
}
