//! A planned promotion neither loses nor repeats the retries and dead letters of RocketMQ 4 in silence.

use testkit::{until, until_ok};

use super::exports::send_as_rocketmq_4;
use super::shell::Node;

fn source_with_retries(bodies: &[&str]) -> Node {
    let source = Node::logged_with(&[
        ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "200"),
        ("LEDGERMQ_CLUSTER__BROKER_GROUPS", "1"),
    ]);
    source.run("ledgermq topic create jobs --queues 1; ledgermq topic create results; ledgermq group create mail --from first");
    source.run("ledgermq send jobs --body job; ledgermq receive jobs -g mail --wait 60s");
    for body in bodies {
        send_as_rocketmq_4(&source, "%RETRY%mail", body, &[("RETRY_TOPIC", "jobs")]);
    }
    source
}

/// A copy whose promotion is refused with these words.
fn refusing_copy(source: &Node, groups: &str, words: &str) -> Node {
    let (copy, port) = (Node::start(), source.port);
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{port} --topics jobs --groups '{groups}'"));
    until_ok(|| {
        let listed = copy.run("ledgermq mirror promote dr --dry-run 2>&1 || true");
        listed.contains(words).then_some(()).ok_or(listed)
    });
    for part in ["", "--topic jobs"] {
        let refused = copy.run(&format!("if ledgermq mirror promote dr {part} --yes 2>&1; then exit 1; fi"));
        assert!(refused.contains(words), "{refused}");
    }
    copy
}

fn lease_one(source: &Node) -> String {
    let leased = source.json("ledgermq receive %RETRY%mail -g mail --receipts --invisible 1h --wait 60s");
    leased["receipt"].as_str().expect("a receipt").to_owned()
}

#[test]
fn a_retry_that_is_finished_before_an_earlier_one_does_not_come_again() {
    let source = source_with_retries(&["slow", "finished", "unread"]);
    let receipt = lease_one(&source);
    source.run("ledgermq receive %RETRY%mail -g mail --wait 60s");
    let copy = refusing_copy(&source, "*", "up to 1 finished retries of topic jobs again");

    source.run(&format!("ledgermq send results --body done --acknowledge '{receipt}'"));
    copy.run("ledgermq mirror promote dr --yes");
    assert_eq!(copy.bodies("%RETRY%mail"), ["unread"]);
}

#[test]
fn an_unacknowledged_retry_past_its_retention_is_not_left_behind() {
    let source = source_with_retries(&["held"]);
    let receipt = lease_one(&source);
    source.run("ledgermq topic update %RETRY%mail --retention 1s");
    until("the retention", || source.stored("%RETRY%mail") == 0);
    let copy = refusing_copy(&source, "*", "needs 1 retries that retention has removed");

    source.run(&format!("ledgermq send results --body done --acknowledge '{receipt}'"));
    copy.run("ledgermq mirror promote dr --yes");
}

#[test]
fn a_copied_dead_letter_counts_for_a_reader_that_the_mirror_does_not_copy() {
    let source = source_with_retries(&[]);
    send_as_rocketmq_4(&source, "%DLQ%mail", "job", &[("RETRY_TOPIC", "jobs")]);
    let copy = refusing_copy(&source, "other", "mail has 1 dead letters");

    source.run("ledgermq dlq discard mail --all --yes");
    copy.run("ledgermq mirror promote dr --yes");
}

#[test]
fn the_retries_of_a_group_that_reads_other_topics_stop_no_promotion() {
    let (source, copy) = (source_with_retries(&["slow", "finished"]), Node::start());
    lease_one(&source);
    source.run("ledgermq receive %RETRY%mail -g mail --wait 60s; ledgermq send results --body result");
    let port = source.port;
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{port} --topics results --groups '*'"));
    until("the copy", || copy.run("ledgermq mirror promote dr --dry-run || true").contains("leave nothing"));
    copy.run("ledgermq mirror promote dr --yes");
    assert_eq!(copy.bodies("results"), ["result"]);
}
