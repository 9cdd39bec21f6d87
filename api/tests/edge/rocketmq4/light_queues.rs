//! Light queues.

use machine::access::Role;
use machine::catalog::TopicType;
use proto::admin::admin_client::AdminClient;
use proto::admin::{CreateTopicRequest, TopicSettings};

use super::client::*;
use crate::edge::access::support::{Guarded, all_but};
use crate::edge::operator::{Operator, keeping};
use crate::edge::support::*;

const DISPATCH: &str = "INNER_MULTI_DISPATCH";

fn bodies(messages: Vec<Pulled>) -> Vec<String> {
    messages.into_iter().map(|message| message.body).collect()
}

#[tokio::test]
async fn each_light_queue_gets_its_messages_once() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    let offset = [("consumerGroup", "g"), ("topic", "%LMQ%a"), ("queueId", "0")];
    assert_eq!(
        client.call(code::COMMITTED, &offset, b"").await.ok().field("offset"),
        "0",
        "a consumer may be first"
    );
    client.sends("parent", "one", &[(DISPATCH, "%LMQ%a,%LMQ%b,%LMQ%a")]).await.ok();
    client.sends("parent", "two", &[(DISPATCH, "%LMQ%b")]).await.ok();
    client.joins("g", "parent", "*").await.ok();
    client.sends("%RETRY%g", "retry", &[(DISPATCH, "%LMQ%b")]).await.ok();

    assert_eq!(bodies(client.pulls("g", "parent", 0).await), ["one", "two"]);
    assert_eq!(bodies(client.pulls("g", "%LMQ%a", 0).await), ["one"]);
    assert_eq!(bodies(client.pulls("g", "%LMQ%b", 0).await), ["one", "two"]);
    assert_eq!(
        bodies(messages(client.pops("h", "%LMQ%b", "60000", "20000").await.ok().body)),
        ["one", "two"]
    );
}

#[tokio::test]
async fn a_repeat_by_a_dedup_property_adds_only_the_copies_that_are_missing() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    for name in ["parent", "other"] {
        let topic = CreateTopicRequest {
            name: name.into(),
            r#type: TopicType::Mixed as i32,
            queues: 1,
            settings: Some(TopicSettings { dedup_property: Some("order".into()), ..Default::default() }),
            ..Default::default()
        };
        admin.create_topic(topic).await.unwrap();
    }
    for (topic, body, order, queues) in [
        ("parent", "one", "1", "%LMQ%a"),
        ("parent", "one", "1", "%LMQ%a,%LMQ%b"),
        ("parent", "changed", "1", "%LMQ%a,%LMQ%b"),
        ("parent", "two", "2", "%LMQ%a"),
        ("other", "three", "1", "%LMQ%a"),
    ] {
        client.sends(topic, body, &[("order", order), (DISPATCH, queues)]).await.ok();
    }
    assert_eq!(bodies(client.pulls("g", "parent", 0).await), ["one", "two"]);
    assert_eq!(bodies(client.pulls("g", "%LMQ%a", 0).await), ["one", "two", "three"]);
    assert_eq!(bodies(client.pulls("g", "%LMQ%b", 0).await), ["one"]);
}

#[tokio::test]
async fn a_send_that_cannot_reach_a_light_queue_stores_nothing() {
    let guarded = Guarded::start().await;
    guarded.user("app", Role::Normal, all_but(&[("publish", "topic:%LMQ%secret")])).await;
    let mut client = Older::connect_as(serve(&guarded.server).await.broker, "c", "app").await;
    for (queues, half, code) in
        [("%LMQ%a,%LMQ%secret", "false", 16), ("%LMQ%a", "true", 13), ("%LMQ%a b", "false", 13)]
    {
        let refused = client.sends("parent", "x", &[(DISPATCH, queues), ("TRAN_MSG", half)]).await;
        assert_eq!(refused.code, code, "{queues}: {}", refused.remark);
    }
    assert!(guarded.server.node.catalog().topics.is_empty());
}

#[tokio::test]
async fn a_light_queue_has_one_queue_and_gets_a_repeated_send_of_grpc_once() {
    let server = Server::start().await;
    let mut older = Older::connect(serve(&server).await.broker, "c").await;
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    let topic = |queues| CreateTopicRequest { name: "%LMQ%a".into(), queues, ..Default::default() };
    assert!(admin.create_topic(topic(8)).await.unwrap_err().message().contains("is a light queue"));
    admin.create_topic(topic(0)).await.unwrap();
    assert_eq!(server.node.catalog().topics["%LMQ%a"].queues.len(), 1);

    let (newer, mut sent) = (server.client("newer").await, message("parent", "one"));
    sent.user_properties.insert(DISPATCH.into(), "%LMQ%a".into());
    newer.send(sent.clone()).await;
    newer.send(sent).await;
    assert_eq!(bodies(older.pulls("g", "%LMQ%a", 0).await), ["one"]);

    let read_only = [("topic", "%LMQ%a"), ("writeQueueNums", "1"), ("perm", "4")];
    older.call(17, &read_only, b"").await.ok();
    assert_eq!(older.sends("other", "refused", &[(DISPATCH, "%LMQ%a")]).await.code, 16);
    assert!(!server.node.catalog().topics.contains_key("other"), "the message is not stored");
}

#[tokio::test]
async fn a_send_that_may_not_create_its_light_queue_stores_nothing() {
    let guarded = Guarded::start().await;
    guarded.user("app", Role::Normal, all_but(&[("create", "topic:%LMQ%new")])).await;
    let mut client = Older::connect_as(serve(&guarded.server).await.broker, "c", "app").await;
    let refused = client.sends("parent", "x", &[(DISPATCH, "%LMQ%new")]).await;
    assert!(refused.code != 0 && refused.remark.contains("%LMQ%new"), "{refused:?}");
    assert!(guarded.server.node.catalog().topics.is_empty());
}

#[tokio::test]
async fn a_send_for_too_many_light_queues_stores_nothing() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    let queues =
        Vec::from_iter((0..=broker::limits::LIGHT_QUEUES_MAX).map(|number| format!("%LMQ%{number}")));
    let refused = client.sends("parent", "x", &[(DISPATCH, &queues.join(","))]).await;
    assert!(refused.remark.contains("light queues"), "{refused:?}");
    assert!(server.node.catalog().topics.is_empty());
}

#[tokio::test]
async fn a_send_and_its_copies_pass_a_quota_together() {
    let server = Server::start_with(1, |options| options.limits.client_bytes_per_s = 1).await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    let body = "x".repeat(1_000);
    client.sends("parent", &body, &[(DISPATCH, "%LMQ%a")]).await.ok();
    let refused = client.sends("parent", "refused", &[(DISPATCH, "%LMQ%a,%LMQ%b")]).await;
    assert!(refused.remark.contains("bytes per second"), "{refused:?}");
    for topic in ["parent", "%LMQ%a"] {
        assert_eq!(bodies(client.pulls("g", topic, 0).await), [body.as_str()]);
    }
    assert!(!server.node.catalog().topics.contains_key("%LMQ%b"));
}

#[tokio::test]
async fn a_full_light_queue_does_not_deny_that_the_topic_has_the_message() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    operator.topic("parent", 1, TopicSettings::default()).await;
    operator.topic("%LMQ%a", 1, TopicSettings { max_backlog: Some(1), ..keeping() }).await;
    operator.send("%LMQ%a", &["waits"]).await;
    let mut sent = message("parent", "one");
    sent.user_properties.insert(DISPATCH.into(), "%LMQ%a".into());
    let status = operator.status_of(sent.clone()).await;
    assert!(
        status.code() == proto::v2::Code::ProxyTimeout && status.message.contains("%LMQ%a"),
        "{status:?}"
    );

    assert_eq!(operator.consume("%LMQ%a", "g", 1).await, ["waits"]);
    assert_eq!(operator.status_of(sent).await.code(), proto::v2::Code::Ok);
    assert_eq!(operator.consume("%LMQ%a", "g", 1).await, ["one"]);
    assert_eq!(operator.stored("parent").await, 1);
}
