//! The copy of a mirror keeps the messages that its source keeps, and trims the others.

use serde_json::Value;
use testkit::{BROKER, until};

use super::shell::Node;
use crate::edge::rocketmq4::client::{Older, code};

/// Three messages before the start of `late`, and one after it.
const SKIPPING: &str = "ledgermq topic create jobs --keep unacknowledged --retention 1s --queues 1
    ledgermq send jobs --count 3; ledgermq group create late --from last; ledgermq send jobs --body new";

fn node() -> Node {
    Node::logged_with(&[
        ("LEDGERMQ_CLUSTER__BROKER_GROUPS", "1"),
        ("LEDGERMQ_RETENTION__MAX_AGE_MS", "1000"),
        ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "200"),
    ])
}

/// A cluster with a mirror of `jobs`, after that topic has arrived.
fn copy_of(source: &Node, groups: &str) -> Node {
    let copy = node();
    mirror(source, &copy, groups);
    copy
}

fn mirror(source: &Node, copy: &Node, groups: &str) {
    let from = format!("127.0.0.1:{}", source.port);
    copy.run(&format!("ledgermq mirror create dr --from {from} --topics 'jobs,probe*' --groups '{groups}'"));
    until("the messages", || end(copy) == end(source));
}

fn end(node: &Node) -> Option<u64> {
    shown(node, "topic describe jobs")["queues"][0]["next_offset"].as_u64()
}

/// The JSON output of a command; null while the mirror has not created its subject.
fn shown(node: &Node, command: &str) -> Value {
    serde_json::from_str(&node.run(&format!("ledgermq {command} -o json || true"))).unwrap_or_default()
}

fn subscribes(node: &Node, group: &str) -> bool {
    let described = shown(node, &format!("group describe {group}"));
    described["queues"].as_array().into_iter().flatten().any(|queue| queue["has_cursor"] == true)
}

/// The cursor of a new consumer group in a new topic shows that the mirror has copied the progress once more. With one broker
/// group, one answer has all topics.
fn until_starts_are_copied(source: &Node, copy: &Node, probe: &str) {
    // The node's own retention would delete the message after a second.
    source.run(&format!("ledgermq topic create {probe} --retention 1h"));
    source
        .run(&format!("ledgermq send {probe} --body probe; ledgermq receive {probe} -g {probe} --wait 60s"));
    until("the cursor", || subscribes(copy, probe));
}

/// Retention looks at the newest topic last.
fn until_retention_has_run(node: &Node, new_topic: &str) {
    node.run(&format!("ledgermq send {new_topic} --body newest"));
    until("the retention", || node.stored(new_topic) == 0);
}

/// The number of skipped messages that wait for an operator.
fn skipped(node: &Node) -> u64 {
    let listed = shown(node, "stuck --topic jobs");
    let mut causes = listed["stuck"].as_array().into_iter().flatten();
    causes.find(|it| it["reason"] == "skipped_at_start").map_or(0, |it| it["messages"].as_u64().unwrap())
}

#[test]
fn the_messages_that_a_first_read_skips_at_the_source_outlast_its_loss() {
    let source = node();
    source.run(SKIPPING);
    let copy = copy_of(&source, "*");
    source.run("ledgermq receive jobs -g late --wait 60s");
    until("the cursor", || subscribes(&copy, "late"));
    until_retention_has_run(&copy, "before");
    assert_eq!((copy.stored("jobs"), skipped(&copy)), (4, 3));

    drop(source);
    copy.run("ledgermq mirror promote dr --now --yes");
    until_retention_has_run(&copy, "after");
    assert_eq!((copy.stored("jobs"), skipped(&copy)), (4, 3));
    copy.run("ledgermq group reset-offset late jobs --from first --yes");
    assert_eq!(copy.run("ledgermq receive jobs -g late --max 4 --wait 60s -o raw").lines().count(), 4);
    until("the retention", || copy.stored("jobs") == 0);
}

#[test]
fn copies_follow_the_decision_about_skipped_messages() {
    let source = node();
    source.run(SKIPPING);
    source.run(
        "ledgermq receive jobs -g late --wait 60s; ledgermq group create other --from last
         ledgermq send jobs --body newer; ledgermq receive jobs -g other --wait 60s
         ledgermq receive jobs -g late --wait 60s",
    );
    // One of them lacks the consumer group of the first read.
    let (running, promoted) = (copy_of(&source, "other"), copy_of(&source, "*"));
    until("the notes", || skipped(&running) == 4 && skipped(&promoted) == 3);
    source.run("ledgermq group subscribe late jobs --from last");
    promoted.run("ledgermq mirror promote dr --yes");
    assert_eq!(skipped(&promoted), 0);
    until("the retention", || running.stored("jobs") + promoted.stored("jobs") == 0);
}

#[test]
fn a_consumer_group_that_is_created_again_at_the_source_ends_no_skipped_message() {
    let source = node();
    source.run(SKIPPING);
    let copy = copy_of(&source, "*");
    until_starts_are_copied(&source, &copy, "probe");
    copy.run("ledgermq receive jobs -g late --wait 60s");
    assert_eq!(skipped(&copy), 3);

    for (round, from) in [(1, "2001-01-01T00:00:00Z"), (2, "first")] {
        source.run(&format!(
            "ledgermq group delete late --yes; ledgermq group create late --from {from} --max-attempts {round}"
        ));
        until("the settings", || shown(&copy, "group describe late")["max_attempts"] == round);
        until_starts_are_copied(&source, &copy, &format!("probe{round}"));
        until_retention_has_run(&copy, &format!("round{round}"));
        assert_eq!((source.stored("jobs"), copy.stored("jobs"), skipped(&copy)), (4, 4, 3), "{from}");
    }

    // Now `late` starts at the first message, and only its copied start names the skipped messages.
    let next = copy_of(&copy, "late");
    until("the cursor", || subscribes(&next, "late"));
    until_retention_has_run(&next, "newest");
    assert_eq!((next.stored("jobs"), skipped(&next)), (4, 3));
}

#[test]
fn a_topic_that_is_deleted_at_the_source_ends_no_skipped_message_of_another() {
    let source = node();
    source.run("ledgermq topic create probe; ledgermq topic create jobs --keep unacknowledged --retention 1s --queues 1");
    let copy = copy_of(&source, "*");
    until("the other topic", || shown(&copy, "topic describe probe").is_object());
    source.run("ledgermq topic delete probe --yes");
    // So all messages arrive after the time of its start.
    copy.run("ledgermq group create late --from last");
    source.run(
        "ledgermq send jobs --count 3; ledgermq group create late --from last; ledgermq send jobs --body new
         ledgermq receive jobs -g late --wait 60s",
    );
    until("the cursor", || subscribes(&copy, "late") && end(&copy) == Some(4));
    until_retention_has_run(&copy, "newest");
    assert_eq!((copy.stored("jobs"), skipped(&copy)), (4, 3));
}

#[test]
fn the_cursor_of_a_later_subscriber_ends_no_skipped_message_in_a_copy_without_the_first() {
    let source = node();
    source.run(SKIPPING);
    source.run(
        "ledgermq receive jobs -g late --wait 60s; ledgermq group create other --from last
         ledgermq send jobs --body newer; ledgermq receive jobs -g other --wait 60s",
    );
    let copy = copy_of(&source, "*");
    until("the cursors", || subscribes(&copy, "late") && subscribes(&copy, "other"));
    drop(source);
    // The same state as when the cursor of `other` arrives before the mirror has created `late`.
    copy.run("ledgermq group delete late --yes");
    until_retention_has_run(&copy, "newest");
    assert_eq!((copy.stored("jobs"), skipped(&copy)), (5, 4));
}

#[test]
fn a_copied_consumer_group_keeps_messages_only_while_it_is_new_at_the_source() {
    let source = node();
    source.run(
        "ledgermq topic create jobs --keep unacknowledged --retention 1s --queues 1; ledgermq topic create news
         ledgermq group create feed; ledgermq group subscribe feed news
         ledgermq group create mail; ledgermq group subscribe mail jobs; ledgermq send jobs --count 2",
    );
    let copy = copy_of(&source, "*");
    source.run("ledgermq receive jobs -g mail --max 2 --wait 60s");
    until("the retention", || copy.stored("jobs") == 0);

    source.run("ledgermq group delete feed --yes; ledgermq group create feed --max-attempts 2");
    until("the settings", || shown(&copy, "group describe feed")["max_attempts"] == 2);
    source.run("ledgermq send jobs --body job");
    until("the message", || copy.stored("jobs") == 1);
    copy.run("ledgermq receive jobs -g mail --wait 60s");
    until_retention_has_run(&copy, "newest");
    assert_eq!(copy.stored("jobs"), 1);
}

#[test]
fn a_new_consumer_group_that_is_not_copied_stops_a_planned_promotion() {
    let source = node();
    source.run(
        "ledgermq topic create jobs --keep unacknowledged --retention 1h --queues 1; ledgermq group create audit
         ledgermq send jobs --count 2; ledgermq receive jobs -g mail --max 2 --wait 60s
         ledgermq group create later --from last",
    );
    let copy = copy_of(&source, "mail");
    let promote = "ledgermq mirror promote dr --yes";
    copy.fails(1, promote, &["consumer group audit has not read yet", "mirror update --groups"]);
    // The source keeps no message for `later`.
    copy.run(&format!("ledgermq mirror update dr --groups mail,audit; {promote}"));
    assert_eq!(copy.run("ledgermq receive jobs -g audit --max 2 --wait 60s -o raw").lines().count(), 2);
}

#[test]
fn the_refusal_of_a_promotion_leads_to_the_skipped_messages() {
    let source = node();
    source.run(SKIPPING);
    source.run("ledgermq receive jobs -g late --wait 60s");
    let copy = copy_of(&source, "*");
    let promote = "ledgermq mirror promote dr --yes";
    copy.fails(1, promote, &["skipped 3 kept messages", "`ledgermq stuck`"]);
    let way_out = "ledgermq group reset-offset late jobs --from first";
    assert!(shown(&source, "stuck --topic jobs").to_string().contains(way_out));
    source.run(&format!("{way_out} --yes"));
    copy.run(promote);
    until_retention_has_run(&copy, "newest");
    assert_eq!(copy.run("ledgermq receive jobs -g late --max 4 --wait 60s -o raw").lines().count(), 4);
}

#[test]
fn a_mirror_ends_no_keeping_of_a_consumer_group_that_is_older() {
    let (source, copy) = (node(), node());
    source.run(
        "ledgermq topic create jobs --retention 1h; ledgermq topic create news; ledgermq group create feed
         ledgermq group subscribe feed news; ledgermq send jobs --body job",
    );
    copy.run(
        "ledgermq topic create own --keep unacknowledged --retention 1s; ledgermq group create feed
         ledgermq send own --body job; ledgermq receive own -g mail --wait 60s",
    );
    mirror(&source, &copy, "*");
    copy.run("ledgermq mirror promote dr --yes");
    until_retention_has_run(&copy, "newest");
    assert_eq!(copy.stored("own"), 1);
}

#[tokio::test]
async fn a_first_pull_at_offset_0_of_a_copy_leaves_the_skipped_messages_kept() {
    let source = node();
    source.run(SKIPPING);
    let copy = copy_of(&source, "*");
    until_starts_are_copied(&source, &copy, "probe");
    let mut client = Older::connect(([127, 0, 0, 1], copy.port + BROKER).into(), "c").await;
    client.joins("late", "jobs", "*").await.ok();
    assert_eq!(client.pulls("late", "jobs", 0).await.len(), 4);
    drop(client);

    // The source has no such cursor, so the mirror deletes it.
    until("the deletion of the cursor", || !subscribes(&copy, "late"));
    assert_eq!(copy.run("ledgermq receive jobs -g late --wait 60s -o raw").trim(), "new");
    until_retention_has_run(&copy, "newest");
    assert_eq!((copy.stored("jobs"), skipped(&copy)), (4, 3));
}

#[tokio::test]
async fn a_pull_consumer_without_an_offset_begins_at_the_copied_start() {
    let source = node();
    source.run(
        "ledgermq topic create jobs --keep unacknowledged --retention 1s --queues 1; ledgermq group create mail
         ledgermq group subscribe mail jobs; ledgermq send jobs --body done",
    );
    let copy = copy_of(&source, "*");
    // In a queue that still has offset 0, such a consumer begins there.
    source.run("ledgermq receive jobs -g mail --wait 60s");
    until("the retention", || copy.stored("jobs") == 0);
    source.run("ledgermq send jobs --body old; ledgermq group create late --from last; ledgermq send jobs --body new");
    until("the messages", || end(&copy) == Some(3));
    until("the consumer group", || !shown(&copy, "group describe late").is_null());
    until_starts_are_copied(&source, &copy, "probe");

    let mut client = Older::connect(([127, 0, 0, 1], copy.port + BROKER).into(), "c").await;
    let queue = [("consumerGroup", "late"), ("topic", "jobs"), ("queueId", "0")];
    assert_eq!(client.call(code::COMMITTED, &queue, b"").await.ok().field("offset"), "2");
}

#[test]
fn a_copied_start_does_not_replace_the_start_that_a_subscription_names() {
    let source = node();
    source.run(
        "ledgermq topic create jobs --keep unacknowledged --retention 1h --queues 1; ledgermq send jobs --count 3
         for group in early late own; do ledgermq group create $group --from last; done
         ledgermq send jobs --body new",
    );
    let copy = copy_of(&source, "*");
    copy.run("ledgermq mirror promote dr --yes");
    let lag = |group: &str, from: &str| {
        copy.run(&format!("ledgermq group subscribe {group} jobs {from} --yes"));
        shown(&copy, &format!("group offsets {group} jobs"))["queues"][0]["lag"].as_u64()
    };
    assert_eq!(lag("early", "--from 2001-01-01T00:00:00Z"), Some(4));
    assert_eq!(lag("late", "--from last"), Some(0));
    assert_eq!(lag("own", ""), Some(1));
}

#[test]
fn a_copy_refuses_a_subscription_until_its_promotion() {
    let source = node();
    source.run(SKIPPING);
    let copy = copy_of(&source, "late");
    let subscribe = "ledgermq group subscribe own jobs";
    copy.run(
        "ledgermq group create own; ledgermq topic create other --keep unacknowledged
         ledgermq group create reader; ledgermq group subscribe reader other; ledgermq send other --body kept",
    );
    let refusal = copy.ends(1, subscribe).err;
    assert!(refusal.contains("subscribe at the source, or after the promotion"), "{refusal}");
    assert!(!refusal.contains("first subscription"), "{refusal}");
    copy.run(&format!("ledgermq mirror promote dr --now --yes; {subscribe}"));
    assert!(subscribes(&copy, "own"));
}

#[test]
fn a_namesake_at_the_source_does_not_replace_an_earlier_start() {
    let (source, copy) = (node(), node());
    source.run(SKIPPING);
    copy.run("ledgermq group create late --from 2001-01-01T00:00:00Z");
    mirror(&source, &copy, "*");
    copy.fails(1, "ledgermq mirror promote dr --yes", &["late has another --from"]);
    copy.run("ledgermq mirror promote dr --now --yes");
    assert_eq!(copy.run("ledgermq receive jobs -g late --max 4 --wait 60s -o raw").lines().count(), 4);
}

#[test]
fn a_reset_in_a_copy_without_messages_is_the_own_progress_of_the_consumer_group() {
    let source = node();
    source.run("ledgermq topic create jobs --keep unacknowledged --queues 1; ledgermq group create own");
    let copy = copy_of(&source, "*");
    until("the consumer group", || !shown(&copy, "group describe own").is_null());
    copy.run("ledgermq group reset-offset own jobs --from first --yes");
    source.run("ledgermq send jobs --body job");
    until("the message", || end(&copy) == Some(1));
    copy.run("ledgermq mirror promote dr --yes");
    assert!(subscribes(&copy, "own"));
}

#[test]
fn a_mirror_leaves_the_start_of_a_consumer_group_in_a_local_topic() {
    let source = node();
    source.run(SKIPPING);
    let copy = copy_of(&source, "other");
    copy.run(
        "ledgermq topic create local --retention 1h --queues 1; ledgermq send local --body old
         ledgermq mirror update dr --groups late",
    );
    until("the consumer group", || !shown(&copy, "group offsets late jobs")["queues"].is_null());
    copy.run("ledgermq mirror promote dr --now --yes; ledgermq send local --body new");
    assert_eq!(copy.run("ledgermq receive local -g late --wait 60s -o raw").trim(), "new");
}

/// Lets the mirror create `late`, and deselects it at once. Its start follows up to ten seconds later, so it is mostly missing.
fn copy_without_start(source: &Node) -> Node {
    let copy = copy_of(source, "other");
    copy.run("ledgermq mirror update dr --groups late");
    until("the consumer group", || !shown(&copy, "group describe late").is_null());
    copy.run("ledgermq mirror update dr --groups other");
    copy
}

#[test]
fn messages_that_an_early_read_of_a_copy_gets_are_not_reported_as_skipped() {
    let source = node();
    source.run(&SKIPPING.replace("--retention 1s", "--retention 1h"));
    let copy = copy_without_start(&source);
    let received = copy.run("ledgermq receive jobs -g late --max 4 --wait 60s -o raw");
    assert!(received.contains("new"), "{received}");
    assert_eq!(received.lines().count() as u64 + skipped(&copy), 4, "{received}");
}

#[test]
fn a_deselected_consumer_group_skips_nothing_after_a_planned_promotion() {
    let source = node();
    source.run(&SKIPPING.replace("--keep unacknowledged --retention 1s", "--retention 1h"));
    let copy = copy_without_start(&source);
    copy.run("ledgermq mirror promote dr --yes");
    assert!(copy.run("ledgermq receive jobs -g late --max 4 --wait 60s -o raw").contains("new"));
}

/// A promoted copy whose queue begins with a gap. The consumer group `worker` has acknowledged all messages before that gap.
fn copy_with_a_gap() -> Node {
    let source = node();
    source.run("ledgermq topic create jobs --keep unacknowledged --retention 1s --queues 1");
    source.run("ledgermq send jobs --body first");
    let copy = copy_of(&source, "*");
    copy.run("ledgermq mirror pause dr");
    // A read that began before the pause can still copy the first of these.
    source.run("ledgermq send jobs --body second; ledgermq send jobs --count 15 --body purged");
    source.run("ledgermq topic purge jobs --yes");
    copy.run("ledgermq mirror resume dr");
    until("the gap", || end(&copy) == Some(17));
    copy.run("ledgermq mirror promote dr --now --yes; ledgermq group create worker --from first");
    for _ in 0..copy.stored("jobs") {
        copy.run("ledgermq receive jobs -g worker --max 1 --wait 60s");
    }
    until("the retention", || copy.stored("jobs") == 0);
    copy
}

#[test]
fn skipped_messages_stay_behind_a_gap() {
    let copy = copy_with_a_gap();
    copy.run("ledgermq group delete worker --yes; ledgermq send jobs --count 3 --body kept");
    // Otherwise retention would first delete the gap alone.
    until_retention_has_run(&copy, "before");
    copy.run("ledgermq group create late --from last");
    until("the cursor", || {
        copy.run("ledgermq receive jobs -g late --wait 1s || true");
        subscribes(&copy, "late")
    });
    until_retention_has_run(&copy, "after");
    assert_eq!((copy.stored("jobs"), skipped(&copy)), (3, 3));
}

#[test]
fn a_gap_at_the_source_does_not_stop_a_planned_promotion() {
    let source = copy_with_a_gap();
    let copy = copy_of(&source, "worker");
    until("the cursor", || subscribes(&copy, "worker"));
    until("a complete copy", || {
        copy.run("ledgermq mirror promote dr --dry-run > /dev/null && echo complete || true")
            .contains("complete")
    });
}
