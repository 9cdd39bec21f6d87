//! The consumer groups for which a topic keeps messages.

use proto::admin::{self, TopicSettings};
use proto::v2::Code;
use testkit::test_deadline;

use crate::edge::operator::{Operator, keeping};
use crate::edge::support::*;

#[tokio::test]
async fn a_subscription_in_advance_keeps_messages_and_fills_the_backlog_also_in_new_queues() {
    let server = Server::start_with(2, |_| {}).await;
    let operator = Operator::at(server.address);
    operator.topic("other", 1, TopicSettings::default()).await;
    operator.topic("jobs", 1, TopicSettings { max_backlog: Some(4), ..keeping() }).await;
    operator.assert_empty("other", "late").await;
    operator.subscribe("late", "jobs").await;
    let more = admin::UpdateTopicRequest { name: "jobs".into(), queues: Some(2), ..Default::default() };
    operator.admin().update_topic(more).await.expect("more queues");
    assert_eq!(server.node.catalog().topics["jobs"].groups().len(), 2);

    // Each broker group has room for two messages.
    let mut accepted = 0;
    for _ in 0..48 {
        if operator.status_of(message("jobs", "job")).await.code() == Code::Ok {
            accepted += 1;
            operator.consume("jobs", "early", 1).await;
        }
    }
    operator.until_retention_has_run("first").await;
    assert_eq!((accepted, operator.stored("jobs").await), (4, 4));
    operator.consume("jobs", "late", 4).await;
    operator.until_stored("jobs", 0).await;
}

#[tokio::test]
async fn a_subscriber_fills_the_backlog_of_a_broker_group_in_which_it_has_no_cursor() {
    let server = Server::start_with(2, |_| {}).await;
    let operator = Operator::at(server.address);
    operator.topic("jobs", 2, TopicSettings { max_backlog: Some(4), ..keeping() }).await;
    operator.group("late", 0).await;
    let (catalog, offsets) = (server.node.catalog(), server.node.offsets());
    let (late, jobs) = (&catalog.consumers["late"], &catalog.topics["jobs"]);
    assert_eq!(jobs.groups().len(), 2);
    // This leaves one cursor and no note in the catalog, as a read before the topic's `keep` does.
    offsets
        .commit(late, jobs, 0, 0, machine::command::Arrival::default(), test_deadline())
        .await
        .expect("committed");
    let deadline = test_deadline();
    let other = || server.node.reports().backlog(jobs.queues[1], jobs.id).expect("a replica");
    let mut accepted = 0;
    // Only a queue that has had a message shows its readers.
    while !other().is_read {
        assert!(tokio::time::Instant::now() < deadline, "the other broker group counts no subscriber");
        if operator.status_of(message("jobs", "job")).await.code() == Code::Ok {
            accepted += 1;
        }
    }

    operator.consume("jobs", "early", accepted).await;
    for _ in 0..48 {
        if operator.status_of(message("jobs", "job")).await.code() == Code::Ok {
            accepted += 1;
            operator.consume("jobs", "early", 1).await;
        }
    }
    assert_eq!(accepted, 4);
    let place = offsets.cursor(jobs, 1, Some(late.id), test_deadline()).await.expect("a place");
    assert!(!place.begun, "a client would take a cursor for its own offset");
    operator.consume("jobs", "late", 4).await;
    operator.until_stored("jobs", 0).await;
}

#[tokio::test]
async fn a_consumer_group_keeps_nothing_after_its_last_subscription() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    operator.topic("jobs", 1, keeping()).await;
    operator.assert_empty("jobs", "gone").await;
    operator.send("jobs", &["job"]).await;
    operator.consume("jobs", "workers", 1).await;
    let catalog = server.node.catalog();
    let (gone, jobs) = (catalog.consumers["gone"].id, &catalog.topics["jobs"]);
    server.node.offsets().delete_subscription(gone, jobs, test_deadline()).await.expect("deleted");
    operator.until_stored("jobs", 0).await;
}

#[tokio::test]
async fn the_catalog_notes_an_older_subscription_and_keeps_messages_for_it_without_a_cursor() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    operator.topic("other", 1, TopicSettings::default()).await;
    operator.topic("jobs", 1, keeping()).await;
    operator.assert_empty("other", "old").await;
    operator.assert_empty("other", "lost").await;
    let (catalog, offsets) = (server.node.catalog(), server.node.offsets());
    let (old, lost, jobs) = (&catalog.consumers["old"], &catalog.consumers["lost"], &catalog.topics["jobs"]);
    // One has only a cursor, as before an upgrade. The other has only a note, as after a recovery.
    offsets.subscribe(old, jobs, None, test_deadline()).await.expect("subscribed");
    offsets.note_subscription((lost.id, jobs.id), Some(0), test_deadline()).await.expect("noted");
    operator.send("jobs", &["job"]).await;
    operator.consume("jobs", "workers", 1).await;
    operator.until_retention_has_run("first").await;
    let deadline = test_deadline();
    while server.node.catalog().consumers["old"].noted_start_ms(jobs.id).is_none() {
        assert!(tokio::time::Instant::now() < deadline, "the catalog has no note");
        operator.stored("jobs").await;
    }

    operator.consume("jobs", "old", 1).await;
    operator.until_retention_has_run("second").await;
    assert_eq!(operator.stored("jobs").await, 1);
    operator.consume("jobs", "lost", 1).await;
    operator.until_stored("jobs", 0).await;
}

/// Leaves the consumer group `late`, whose own start is after the only job, with a subscription from the first message and no cursor.
async fn lose_the_cursor_of_an_early_subscription(server: &Server, operator: &Operator) {
    operator.topic("jobs", 1, keeping()).await;
    operator.send("jobs", &["job"]).await;
    let late = admin::CreateGroupRequest {
        name: "late".into(),
        start_from: admin::StartFrom::Time as i32,
        start_unix_ms: raft::clock::now_ms() as i64 + 3_600_000,
        ..Default::default()
    };
    operator.admin().create_group(late).await.expect("created");
    let from_first = admin::SubscribeGroupRequest {
        group: "late".into(),
        topic: "jobs".into(),
        start_from: admin::StartFrom::First as i32,
        ..Default::default()
    };
    operator.admin().subscribe_group(from_first).await.expect("subscribed");
    let (catalog, offsets) = (server.node.catalog(), server.node.offsets());
    let (late, jobs) = (&catalog.consumers["late"], &catalog.topics["jobs"]);
    let noted = late.noted_start_ms(jobs.id);
    offsets.delete_subscription(late.id, jobs, test_deadline()).await.expect("deleted");
    offsets.note_subscription((late.id, jobs.id), noted, test_deadline()).await.expect("noted");
}

#[tokio::test]
async fn a_lost_cursor_restarts_where_its_subscription_began() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    lose_the_cursor_of_an_early_subscription(&server, &operator).await;
    operator.consume("jobs", "workers", 1).await;
    operator.until_retention_has_run("first").await;
    assert_eq!(operator.stored("jobs").await, 1);
    assert_eq!(operator.consume("jobs", "late", 1).await, ["job"]);
}

#[tokio::test]
async fn a_mirror_gets_a_lost_cursor_at_the_start_of_its_subscription() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    lose_the_cursor_of_an_early_subscription(&server, &operator).await;
    let request = admin::ReadCursorsRequest {
        topics: vec![admin::SourceQueues {
            topic: "jobs".into(),
            id: server.node.catalog().topics["jobs"].id.0,
            queues: vec![0],
            ..Default::default()
        }],
        groups: vec!["late".into()],
        ..Default::default()
    };
    let answer = operator.admin().read_cursors(request).await.expect("read").into_inner();
    let cursors: Vec<_> = answer.cursors.iter().map(|it| (it.group.as_str(), it.next_offset)).collect();
    assert_eq!(cursors, [("late", 0)]);
}

#[tokio::test]
async fn the_command_that_deletes_a_subscription_knows_one_without_a_cursor() {
    let server = Server::start().await;
    lose_the_cursor_of_an_early_subscription(&server, &Operator::at(server.address)).await;
    let line = format!("group delete-subscription late jobs --yes -o json --endpoint {}", server.address);
    // The node runs in this runtime.
    let command = move || testkit::ledgermq(&line.split(' ').collect::<Vec<_>>());
    let answer = tokio::task::spawn_blocking(command).await.expect("no panic").code(0).json();
    assert_eq!(answer["existed"], true, "{answer}");
}
