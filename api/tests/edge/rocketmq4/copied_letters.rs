//! Dead letters that are stored as copies, because their originals are unknown or hidden.

use machine::access::Role;
use machine::catalog::TopicType;
use proto::admin::resend_result::Kind;

use super::client::*;
use crate::edge::access::support::{Guarded, all_but};
use crate::edge::operator::Operator;
use crate::edge::support::*;

#[tokio::test]
async fn the_resend_of_a_dead_letter_without_a_topic_says_so_and_leaves_it_open() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    server.topic("orders", TopicType::Mixed, 1).await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("%DLQ%g", "poison", &[]).await.ok();

    let resent = operator.admin().resend_dead_letters(operator.letters("g", "poison").await).await;
    assert_eq!(resent.unwrap().into_inner().results[0].kind(), Kind::TopicGone);
    assert_eq!(operator.letters("g", "poison").await.places.len(), 1);
}

#[tokio::test]
async fn a_retry_becomes_a_dead_letter_after_its_consumer_has_lost_the_topic() {
    let guarded = Guarded::start().await;
    let address = serve(&guarded.server).await.broker;
    guarded.user("before", Role::Normal, all_but(&[])).await;
    guarded.user("after", Role::Normal, all_but(&[("subscribe", "topic:orders")])).await;
    let mut before = Older::connect_as(address, "c", "before").await;
    before.sends("orders", "fails", &[]).await.ok();
    before.joins("g", "orders", "*").await.ok();
    let first = before.pulls("g", "orders", 0).await.remove(0);
    before
        .sends("%RETRY%g", "fails", &[("RETRY_TOPIC", "orders"), ("DUP_INFO", first.property("DUP_INFO"))])
        .await
        .ok();
    let retry = before.pulls("g", "%RETRY%g", 0).await[0].number.to_string();

    let mut after = Older::connect_as(address, "d", "after").await;
    after.call(code::SEND_BACK, &[("group", "g"), ("offset", &retry), ("delayLevel", "-1")], b"").await.ok();
    assert_eq!(before.pulls("g", "%DLQ%g", 0).await[0].body, "fails");
}
