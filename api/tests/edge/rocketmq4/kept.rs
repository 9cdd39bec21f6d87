//! Pull consumers of topics that keep unacknowledged messages.

use machine::catalog::TopicType;
use proto::admin;
use proto::admin::resend_result::Kind;
use serde_json::json;
use testkit::test_deadline;

use super::client::*;
use crate::edge::operator::{Operator, keeping};
use crate::edge::support::*;

async fn has_cursor(server: &Server, group: &str, topic: &str) -> bool {
    let catalog = server.node.catalog();
    let consumer = Some(catalog.consumers[group].id);
    server
        .node
        .offsets()
        .cursor(&catalog.topics[topic], 0, consumer, test_deadline())
        .await
        .expect("a cursor")
        .begun
}

#[tokio::test]
async fn a_consumer_group_keeps_messages_from_its_first_pull_on() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    server.topic("other", TopicType::Normal, 1).await;
    operator.send("jobs", &["a", "b"]).await;
    client.joins("audit", "jobs", "*").await.ok();
    let elsewhere = [("consumerGroup", "audit"), ("topic", "other"), ("queueId", "0"), ("commitOffset", "0")];
    client.call(code::COMMIT, &elsewhere, b"").await.ok();

    assert_eq!(client.pulls("audit", "jobs", 0).await.len(), 2);
    operator.consume("jobs", "workers", 2).await;
    operator.until_retention_has_run("first").await;
    assert_eq!(operator.stored("jobs").await, 2);
}

#[tokio::test]
async fn a_pull_before_the_topic_keeps_messages_subscribes_without_an_offset() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, Default::default()).await;
    operator.send("jobs", &["a", "b"]).await;
    // It pulls messages before its own start.
    let audit = admin::CreateGroupRequest {
        name: "audit".into(),
        start_from: admin::StartFrom::Time as i32,
        start_unix_ms: raft::clock::now_ms() as i64 + 3_600_000,
        ..Default::default()
    };
    operator.admin().create_group(audit).await.expect("created");
    client.joins("audit", "jobs", "*").await.ok();
    // A note that takes too long is repeated by the next pull.
    let deadline = test_deadline();
    while !server.node.catalog().consumers["audit"].has_read {
        assert!(tokio::time::Instant::now() < deadline, "the catalog does not know that it reads");
        assert_eq!(client.pulls("audit", "jobs", 0).await.len(), 2);
    }
    assert!(!has_cursor(&server, "audit", "jobs").await);
    let catalog = server.node.catalog();
    let start = catalog.start_of(&catalog.consumers["audit"], &catalog.topics["jobs"]);
    assert!(start.time_ms() > 0, "the note moves no read before the topic has keep");

    let keep =
        admin::UpdateTopicRequest { name: "jobs".into(), settings: Some(keeping()), ..Default::default() };
    operator.admin().update_topic(keep).await.expect("updated");
    operator.consume("jobs", "workers", 2).await;
    operator.until_retention_has_run("first").await;
    assert_eq!(operator.stored("jobs").await, 2);

    let done = [("consumerGroup", "audit"), ("topic", "jobs"), ("queueId", "0"), ("commitOffset", "2")];
    client.call(code::COMMIT, &done, b"").await.ok();
    operator.until_stored("jobs", 0).await;
}

#[tokio::test]
async fn a_consumer_that_pulls_the_messages_before_its_start_has_not_skipped_them() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["a", "b"]).await;
    let late = admin::CreateGroupRequest {
        name: "late".into(),
        start_from: admin::StartFrom::Time as i32,
        start_unix_ms: raft::clock::now_ms() as i64 + 3_600_000,
        ..Default::default()
    };
    operator.admin().create_group(late).await.expect("created");
    client.joins("late", "jobs", "*").await.ok();
    assert_eq!(client.pulls("late", "jobs", 0).await.len(), 2);
    operator.until_retention_has_run("first").await;
    assert_eq!(operator.stored("jobs").await, 2);

    let done = [("consumerGroup", "late"), ("topic", "jobs"), ("queueId", "0"), ("commitOffset", "2")];
    client.call(code::COMMIT, &done, b"").await.ok();
    operator.until_stored("jobs", 0).await;
}

#[tokio::test]
async fn broadcasts_and_tools_do_not_subscribe() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["a"]).await;
    for (group, model, subscribes) in
        [("all", "BROADCASTING", false), ("TOOLS_CONSUMER", "CLUSTERING", false), ("one", "CLUSTERING", true)]
    {
        operator.group(group, 0).await;
        let consumer = json!({ "groupName": group, "messageModel": model, "subscriptionDataSet": [] });
        let heartbeat = json!({ "clientID": "c", "consumerDataSet": [consumer] }).to_string();
        client.call(code::HEARTBEAT, &[], heartbeat.as_bytes()).await.ok();
        assert_eq!(client.pulls(group, "jobs", 0).await.len(), 1);
        assert_eq!(has_cursor(&server, group, "jobs").await, subscribes, "{group}");
    }
}

#[tokio::test]
async fn a_new_consumer_group_starts_at_the_first_kept_message() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["a"]).await;
    operator.consume("jobs", "workers", 1).await;
    operator.until_stored("jobs", 0).await;
    operator.send("jobs", &["b"]).await;
    let queue = [("consumerGroup", "new"), ("topic", "jobs"), ("queueId", "0")];
    assert_eq!(client.call(code::COMMITTED, &queue, b"").await.ok().field("offset"), "1");
}

#[tokio::test]
async fn a_retry_at_another_node_reaches_a_consumer_group_that_has_changed_to_pulls() {
    let servers = Server::cluster(3).await;
    let operator = Operator::at(servers[1].address);
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["fails"]).await;
    let leased = operator.lease("jobs", "workers", 1).await;
    operator.fail("jobs", "workers", &leased[0]).await;
    operator.send("jobs", &["next"]).await;
    share_catalog(&servers).await;

    let mut client = Older::connect(serve(&servers[0]).await.broker, "c").await;
    client.joins("workers", "jobs", "*").await.ok();
    assert_eq!(client.pulls("workers", "jobs", 1).await.len(), 1);
    let mut catalog = servers[1].node.catalog_changes();
    catalog.wait_for(|catalog| catalog.topics.contains_key("%RETRY%workers")).await.expect("the node runs");
    assert_eq!(operator.retry(&operator.letters("workers", "fails").await).await, [Kind::Resent]);
    assert_eq!(client.pulls("workers", "%RETRY%workers", 0).await[0].body, "fails");
}

#[tokio::test]
async fn the_command_that_deletes_a_subscription_knows_that_of_a_pull_before_keep() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, Default::default()).await;
    operator.group("audit", 0).await;
    operator.send("jobs", &["a"]).await;
    let pull = [
        ("consumerGroup", "audit"),
        ("topic", "jobs"),
        ("queueId", "0"),
        ("queueOffset", "0"),
        ("maxMsgNums", "32"),
        ("sysFlag", "4"),
        ("commitOffset", "0"),
        ("suspendTimeoutMillis", "0"),
        ("subscription", "*"),
        ("subVersion", "0"),
        ("expressionType", "TAG"),
    ];
    // A note that takes too long is repeated by the next pull.
    let (jobs, deadline) = (server.node.catalog().topics["jobs"].id, test_deadline());
    while server.node.catalog().consumers["audit"].noted_start_ms(jobs).is_none() {
        assert!(tokio::time::Instant::now() < deadline, "the catalog has no note of the pull");
        client.call(code::PULL, &pull, b"").await.ok();
    }
    assert!(!has_cursor(&server, "audit", "jobs").await);

    for existed in [true, false] {
        let line =
            format!("group delete-subscription audit jobs --yes -o json --endpoint {}", server.address);
        // The node runs in this runtime.
        let command = move || testkit::ledgermq(&line.split(' ').collect::<Vec<_>>());
        let answer = tokio::task::spawn_blocking(command).await.expect("no panic").code(0).json();
        assert_eq!(answer["existed"], existed, "{answer}");
    }
}

#[tokio::test]
async fn a_pull_without_a_heartbeat_subscribes_a_new_consumer_group_and_leaves_its_retries_to_leases() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["fails"]).await;
    let pull = [
        ("consumerGroup", "workers"),
        ("topic", "jobs"),
        ("queueId", "0"),
        ("queueOffset", "0"),
        ("maxMsgNums", "32"),
        ("sysFlag", "4"),
        ("commitOffset", "0"),
        ("suspendTimeoutMillis", "0"),
        ("subscription", "*"),
        ("subVersion", "0"),
        ("expressionType", "TAG"),
    ];
    client.call(code::PULL, &pull, b"").await.ok();
    assert!(has_cursor(&server, "workers", "jobs").await);

    operator.fail("jobs", "workers", &operator.lease("jobs", "workers", 1).await[0]).await;
    client.call(code::PULL, &pull, b"").await.ok();
    assert_eq!(operator.retry(&operator.letters("workers", "fails").await).await, [Kind::Resent]);
    assert_eq!(operator.consume("jobs", "workers", 1).await, ["fails"]);
}

#[tokio::test]
async fn consumer_groups_that_only_look_at_other_topics_keep_nothing() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    server.topic("news", TopicType::Normal, 1).await;
    operator.send("news", &["news"]).await;
    operator.group("waiting", 0).await;
    operator.group("all", 0).await;
    let groups = [("all", "BROADCASTING"), ("TOOLS_CONSUMER", "CLUSTERING"), ("own_offsets", "CLUSTERING")];
    let consumers = groups.map(|(name, model)| json!({ "groupName": name, "messageModel": model }));
    let heartbeat = json!({ "clientID": "c", "consumerDataSet": consumers }).to_string();
    // A note that takes too long is repeated by the next request.
    let has_read = |name: &str| server.node.catalog().consumers.get(name).is_some_and(|it| it.has_read);
    let deadline = test_deadline();
    while !has_read("all") || !has_read("own_offsets") {
        assert!(tokio::time::Instant::now() < deadline, "the catalog does not know that they read");
        client.call(code::HEARTBEAT, &[], heartbeat.as_bytes()).await.ok();
        assert_eq!(client.pulls("own_offsets", "news", 0).await.len(), 1);
    }

    operator.send("jobs", &["job"]).await;
    operator.consume("jobs", "workers", 1).await;
    operator.until_retention_has_run("first").await;
    assert_eq!(operator.consume("jobs", "waiting", 1).await, ["job"]);
    operator.until_stored("jobs", 0).await;
}

#[tokio::test]
async fn pulls_and_pops_start_at_a_subscription_in_advance() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    for group in ["pulls", "pops"] {
        operator.group(group, 0).await;
        operator.subscribe(group, "jobs").await;
    }
    operator.send("jobs", &["job"]).await;
    operator.consume("jobs", "workers", 1).await;
    operator.until_retention_has_run("first").await;
    let queue =
        [("consumerGroup", "pulls"), ("topic", "jobs"), ("queueId", "0"), ("setZeroIfNotFound", "false")];
    assert_eq!(client.call(code::COMMITTED, &queue, b"").await.ok().field("offset"), "0");
    assert_eq!(messages(client.pops("pops", "jobs", "30000", "1000").await.ok().body)[0].body, "job");
}

#[tokio::test]
async fn a_commit_after_a_lease_beside_it_erases_no_retried_message() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["fails"]).await;
    operator.fail("jobs", "workers", &operator.lease("jobs", "workers", 1).await[0]).await;
    operator.until_stored("jobs", 0).await;
    assert_eq!(operator.retry(&operator.letters("workers", "fails").await).await, [Kind::Resent]);

    client.joins("workers", "jobs", "*").await.ok();
    let commit = [("consumerGroup", "workers"), ("topic", "jobs"), ("queueId", "0"), ("commitOffset", "1")];
    client.call(code::COMMIT, &commit, b"").await.ok();
    // A commit is no read, so the workers still lease.
    assert_eq!(operator.retry(&operator.letters("workers", "fails").await).await, [Kind::Resent]);
    // The consumer group gets no leases while it has a client of RocketMQ 4.
    drop(client);
    assert_eq!(operator.consume("jobs", "workers", 1).await, ["fails"]);
}

#[tokio::test]
async fn a_new_consumer_starts_at_the_kept_messages_of_a_later_start_and_at_kept_dead_letters() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["first"]).await;
    operator.fail("jobs", "workers", &operator.lease("jobs", "workers", 1).await[0]).await;
    operator.until_stored("jobs", 0).await;
    let purge = admin::PurgeTopicRequest { name: "%DLQ%workers".into() };
    operator.admin().purge_topic(purge).await.expect("purged");
    let start_from = admin::StartFrom::Last as i32;
    let late = admin::CreateGroupRequest { name: "late".into(), start_from, ..Default::default() };
    operator.admin().create_group(late).await.expect("created");
    operator.send("jobs", &["second"]).await;
    operator.fail("jobs", "workers", &operator.lease("jobs", "workers", 1).await[0]).await;
    for (group, topic) in [("late", "jobs"), ("watch", "%DLQ%workers")] {
        let queue = [("consumerGroup", group), ("topic", topic), ("queueId", "0")];
        assert_eq!(client.call(code::COMMITTED, &queue, b"").await.ok().field("offset"), "1", "{topic}");
    }
}
