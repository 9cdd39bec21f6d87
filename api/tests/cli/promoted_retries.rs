//! A planned promotion neither loses nor repeats the retries and dead letters of RocketMQ 4 in silence.

use testkit::{until, until_ok};

use super::exports::{send_as_rocketmq_4, send_with_flags};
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

/// A copy of the topic `jobs` whose dry run has these words.
fn copy_that_lists(source: &Node, groups: &str, words: &str) -> Node {
    let (copy, port) = (Node::start(), source.port);
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{port} --topics jobs --groups '{groups}'"));
    until_ok(|| {
        let listed = copy.run("ledgermq mirror promote dr --dry-run 2>&1 || true");
        listed.contains(words).then_some(()).ok_or(listed)
    });
    copy
}

/// A copy whose promotion is refused with these words.
fn refusing_copy(source: &Node, groups: &str, words: &str) -> Node {
    let copy = copy_that_lists(source, groups, words);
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
    lease_one(&source);
    source.run(
        "ledgermq receive %RETRY%mail -g mail --wait 60s; ledgermq group delete-subscription mail jobs --yes",
    );

    let copy = copy_that_lists(&source, "*", "leave nothing");
    copy.run("ledgermq mirror promote dr --yes");
    assert_eq!(copy.bodies("%RETRY%mail"), ["slow", "unread"]);
}

#[test]
fn an_unacknowledged_retry_past_its_retention_is_not_left_behind() {
    let source = source_with_retries(&["held"]);
    let receipt = lease_one(&source);
    source.run("ledgermq topic update %RETRY%mail --retention 1s");
    until("the retention", || source.stored("%RETRY%mail") == 0);
    source.run("ledgermq group delete-subscription mail jobs --yes");
    let copy = refusing_copy(&source, "*", "needs 1 retries of topic jobs that retention has removed");

    source.run(&format!("ledgermq send results --body done --acknowledge '{receipt}'"));
    copy.run("ledgermq mirror promote dr --yes");
}

#[test]
fn a_copied_dead_letter_counts_for_a_reader_that_the_mirror_does_not_copy() {
    let source = source_with_retries(&[]);
    send_as_rocketmq_4(&source, "%DLQ%mail", "job", &[("RETRY_TOPIC", "jobs")]);
    source.run("ledgermq group delete-subscription mail jobs --yes");
    let copy = refusing_copy(&source, "other", "mail has 1 dead letters of topic jobs");

    source.run("ledgermq dlq discard mail --all --yes");
    copy.run("ledgermq mirror promote dr --yes");
}

#[test]
fn a_dead_letter_counts_after_its_topic_of_retries_was_deleted() {
    let source = source_with_retries(&["failed"]);
    source.run("ledgermq group update mail --max-attempts 1");
    source.run("ledgermq receive %RETRY%mail -g mail --nack --wait 60s");
    until("the dead letter", || source.stored("%DLQ%mail") == 1);
    source.run("ledgermq topic delete %RETRY%mail --yes");
    refusing_copy(&source, "*", "mail has 1 dead letters of topic jobs");
}

#[test]
fn the_retries_and_dead_letters_of_another_topic_stop_no_promotion() {
    let source = source_with_retries(&[]);
    let of_results = [("RETRY_TOPIC", "results")];
    send_as_rocketmq_4(&source, "%RETRY%mail", "held", &of_results);
    send_as_rocketmq_4(&source, "%DLQ%mail", "failed", &of_results);
    lease_one(&source);
    source.run("ledgermq topic update %RETRY%mail --retention 1s");
    until("the retention", || source.stored("%RETRY%mail") == 0);

    copy_that_lists(&source, "*", "leave nothing").run("ledgermq mirror promote dr --yes");
}

#[test]
fn another_consumer_group_neither_misses_nor_repeats_retries_in_silence() {
    let source = source_with_retries(&["first", "second", "third"]);
    source.run("ledgermq group create audit --from first; ledgermq receive %RETRY%mail -g audit --wait 60s");
    source.run("ledgermq receive %RETRY%mail -g mail --max 2 --wait 60s");
    let copy = refusing_copy(&source, "*", "audit has not finished 2 retries of topic jobs in %RETRY%mail");

    source.run("ledgermq receive %RETRY%mail -g audit --max 2 --wait 60s");
    let promoted = copy.run("ledgermq mirror promote dr --yes 2>&1");
    assert!(promoted.contains("audit has finished the retries of topic jobs"), "{promoted}");
    assert_eq!(copy.bodies("%RETRY%mail"), ["third"]);
}

#[test]
fn a_copied_consumer_group_does_not_miss_the_retries_of_one_that_is_not_copied() {
    let source = source_with_retries(&["first", "second"]);
    source.run("ledgermq group create audit --from first; ledgermq receive %RETRY%mail -g audit --wait 60s");
    source.run("ledgermq receive %RETRY%mail -g mail --max 2 --wait 60s");
    refusing_copy(&source, "audit", "audit has not finished 1 retries of topic jobs in %RETRY%mail");
}

#[test]
fn a_first_topic_is_found_without_its_namespace() {
    let (source, copy) = (Node::start(), Node::start());
    source.run("ledgermq group create shop%mail --from first");
    // Without the topic, the node stores the short name, as older versions do.
    for topic in ["%RETRY%shop%mail", "%DLQ%shop%mail"] {
        send_as_rocketmq_4(&source, topic, topic, &[("RETRY_TOPIC", "jobs")]);
    }
    source.run("ledgermq topic create shop%jobs");
    let port = source.port;
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{port} --topics shop%jobs --groups '*'"));
    let listed = || copy.run("ledgermq mirror promote dr --dry-run 2>&1 || true");
    until("the dead letter", || listed().contains("1 dead letters of topic shop%jobs"));

    source.run("ledgermq dlq resend shop%mail --all --yes");
    copy.run("ledgermq mirror promote dr --yes");
    assert_eq!(
        [copy.bodies("shop%jobs"), copy.bodies("%RETRY%shop%mail")],
        [["%DLQ%shop%mail"], ["%RETRY%shop%mail"]]
    );

    let port = copy.port;
    source.run("ledgermq topic delete shop%jobs --yes");
    source
        .run(&format!("ledgermq mirror create back --from 127.0.0.1:{port} --topics shop%jobs --groups '*'"));
    until_ok(|| {
        let listed = source.run("ledgermq mirror promote back --dry-run 2>&1 || true");
        listed.contains("has 1 retries of an earlier topic shop%jobs").then_some(()).ok_or(listed)
    });
}

/// Sends a message, and returns the number by which a copy names it.
fn number_of(node: &Node, topic: &str, body: &str, properties: &[(&str, &str)]) -> String {
    let id = send_with_flags(node, topic, body, properties, ("0", "0"));
    u64::from_str_radix(&id[id.len() - 16..], 16).unwrap().to_string()
}

/// A source with `jobs` and `shop%jobs`, and the number of a message in each.
fn source_with_twins() -> (Node, [String; 2]) {
    let source = Node::start();
    source.run("ledgermq group create shop%mail --from first");
    let places = ["jobs", "shop%jobs"].map(|topic| {
        source.run(&format!("ledgermq topic create {topic} --queues 1"));
        number_of(&source, topic, "job", &[])
    });
    (source, places)
}

#[test]
fn each_mirror_copies_only_the_retries_of_its_own_twin() {
    let (source, [plain, namespaced]) = source_with_twins();
    let retry = |body, place: &str| {
        number_of(&source, "%RETRY%shop%mail", body, &[("RETRY_TOPIC", "jobs"), ("DUP_INFO", place)])
    };
    // After `dlq retry`, a copy names a retry as its original.
    retry("plain again", &retry("plain", &plain));
    retry("namespaced again", &retry("namespaced", &namespaced));

    for (topic, expected) in
        [("jobs", ["plain", "plain again"]), ("shop%jobs", ["namespaced", "namespaced again"])]
    {
        let (copy, port) = (Node::start(), source.port);
        copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{port} --topics {topic} --groups '*'"));
        until_ok(|| {
            let listed = copy.run("ledgermq mirror promote dr --dry-run 2>&1 || true");
            listed.contains("leave nothing").then_some(()).ok_or(listed)
        });
        copy.run("ledgermq mirror promote dr --yes");
        assert_eq!(copy.bodies("%RETRY%shop%mail"), expected);
    }
}

#[test]
fn a_dead_letter_that_a_client_writes_shows_its_namespace_and_returns_there() {
    let (source, _) = source_with_twins();
    send_as_rocketmq_4(&source, "%DLQ%shop%mail", "failed", &[("RETRY_TOPIC", "jobs")]);
    let listed = source.run("ledgermq dlq list shop%mail -o json");
    assert!(listed.contains("shop%jobs"), "{listed}");

    source.run("ledgermq dlq resend shop%mail --all --yes");
    assert_eq!(source.bodies("jobs"), ["job"]);
    assert_eq!(source.bodies("shop%jobs"), ["job", "failed"]);
}

#[test]
fn dead_letters_beyond_the_records_that_an_inventory_reads_can_be_of_any_topic() {
    let source = source_with_retries(&[]);
    // 73 senders store 10,001 dead letters.
    std::thread::scope(|scope| {
        let send = || send_as_rocketmq_4(&source, "%DLQ%mail", "failed", &[("RETRY_TOPIC", "results")]);
        for _ in 0..73 {
            scope.spawn(move || (0..137).for_each(|_| send()));
        }
    });
    copy_that_lists(&source, "*", "mail has 1 dead letters of unknown topics");
}

#[test]
fn dead_letters_beyond_the_bytes_that_an_inventory_reads_get_a_warning() {
    let source = source_with_retries(&[]);
    source.run("ledgermq group delete-subscription mail jobs --yes");
    // An inventory reads 64 MiB, and ends with the page that exceeds them.
    let body = "x".repeat(1 << 20);
    for _ in 0..90 {
        send_as_rocketmq_4(&source, "%DLQ%mail", &body, &[("RETRY_TOPIC", "results")]);
    }
    send_as_rocketmq_4(&source, "%DLQ%mail", "job", &[("RETRY_TOPIC", "jobs")]);
    let copy = copy_that_lists(&source, "other", "dead letters whose topics the source has not read");
    let promoted = copy.run("ledgermq mirror promote dr --yes 2>&1");
    assert!(promoted.contains("check them with `dlq list`"), "{promoted}");
}

#[test]
fn a_retry_without_a_first_topic_is_listed() {
    let source = source_with_retries(&[]);
    send_as_rocketmq_4(&source, "%RETRY%mail", "failed", &[("RETRY_TOPIC", "%DLQ%mail")]);
    let copy = copy_that_lists(&source, "*", "leave nothing");
    let promoted = copy.run("if ledgermq mirror promote dr --yes 2>&1; then exit 1; fi");
    assert!(promoted.contains("1 messages of topic %RETRY%mail are not copied"), "{promoted}");
}
