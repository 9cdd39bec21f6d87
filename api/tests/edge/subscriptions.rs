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
    offsets.note_subscription((lost.id, jobs.id), true, test_deadline()).await.expect("noted");
    operator.send("jobs", &["job"]).await;
    operator.consume("jobs", "workers", 1).await;
    operator.until_retention_has_run("first").await;
    let deadline = test_deadline();
    while server.node.catalog().consumers["old"].subscribed.get(&jobs.id) != Some(&true) {
        assert!(tokio::time::Instant::now() < deadline, "the catalog has no note");
        operator.stored("jobs").await;
    }

    operator.consume("jobs", "old", 1).await;
    operator.until_retention_has_run("second").await;
    assert_eq!(operator.stored("jobs").await, 1);
    operator.consume("jobs", "lost", 1).await;
    operator.until_stored("jobs", 0).await;
}
