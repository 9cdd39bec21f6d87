//! The counters of dead letters include those that RocketMQ 4 stores as copies.

use machine::catalog::TopicType;

use super::Scraped;
use crate::edge::rocketmq4::client::{Older, code, serve};

#[tokio::test]
async fn a_dead_letter_without_its_original_is_counted() {
    let scraped = Scraped::start(1).await;
    let remoting = serve(&scraped.server).await;
    scraped.server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("orders", "first", &[]).await.ok();
    client.pulls("g", "orders", 0).await;

    // No message has the number 1, so the retry itself becomes the dead letter.
    client.sends("%RETRY%g", "retry", &[("RETRY_TOPIC", "orders"), ("DUP_INFO", "1")]).await.ok();
    let number = client.pulls("g", "%RETRY%g", 0).await[0].number.to_string();
    let fields = [("group", "g"), ("offset", number.as_str()), ("delayLevel", "-1")];
    client.call(code::SEND_BACK, &fields, b"").await.ok();
    client.sends("%DLQ%g", "sent by the client", &[("RETRY_TOPIC", "orders")]).await.ok();
    client.sends("%DLQ%g", "of a deleted topic", &[("RETRY_TOPIC", "gone")]).await.ok();

    let page = scraped.until("ledgermq_dead_letters_total{group=\"g1\"}", 3.0).await;
    assert_eq!(page.value("rocketmq_send_to_dlq_messages_total{consumer_group=\"g\",topic=\"orders\"}"), 2.0);
    assert_eq!(page.value("rocketmq_send_to_dlq_messages_total{consumer_group=\"g\",topic=\"%DLQ%g\"}"), 1.0);
}
