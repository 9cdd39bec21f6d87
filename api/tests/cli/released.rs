//! Scripts for version 0.2.0 that later guards had broken. `scripts/check/released/` compares whole programs.

use serde_json::json;
use testkit::until;

use super::shell::Node;

/// Consumer group `group` gets one open dead letter from `topic`.
fn dead_letter(node: &Node, topic: &str, group: &str) {
    node.run(&format!(
        "ledgermq group create {group} --max-attempts 1; ledgermq send {topic} --body bad
         ledgermq receive {topic} -g {group} --wait 60s --nack"
    ));
    until("the dead letter", || {
        node.json(&format!("ledgermq dlq list {group}"))["dead_letters"] != json!([])
    });
}

#[test]
fn a_consumer_group_and_its_dead_letters_are_deleted_in_either_order() {
    let node = Node::start();
    dead_letter(&node, "jobs", "a");
    node.fails(2, "ledgermq topic delete %DLQ%a", &["1 open dead letter", "--yes"]);
    node.fails(
        0,
        "ledgermq topic delete %DLQ%a --yes",
        &["1 open dead letter", "as long as its consumer group"],
    );
    assert_eq!(node.json("ledgermq dlq list a")["dead_letters"], json!([]));
    node.run("ledgermq send jobs --body next; ledgermq receive jobs -g a --wait 60s --nack");
    until("the next dead letter", || node.json("ledgermq dlq list a")["dead_letters"] != json!([]));
    node.ends(1, "ledgermq topic delete %RETRY%a --yes");

    node.run("ledgermq group delete a --yes");
    for topic in ["%DLQ%a", "%RETRY%a"] {
        assert_eq!(node.json(&format!("ledgermq topic delete {topic} --yes"))["missing"], true);
    }
    node.ends(1, "ledgermq topic delete a --yes");
}

#[test]
fn a_topic_changes_to_or_from_lite_unless_that_hides_a_message() {
    let node = Node::start();
    let refused =
        |change: &str| node.fails(1, &format!("ledgermq topic update {change}"), &["to or from lite"]);
    node.run(
        "ledgermq topic create t; ledgermq topic update t --type lite
         echo '[topics.t]' | ledgermq apply -f -; ledgermq send t --body ordinary",
    );
    refused("t --type lite");
    node.run("ledgermq topic purge t --yes; ledgermq topic update t --type lite; ledgermq send t --lite a --body light");
    refused("t --type normal");
    assert!(node.run("ledgermq receive t -g g --lite a --wait 60s").contains("light"));

    node.run(
        "ledgermq topic create later --type delay; ledgermq send later --body a --delay 1h
         ledgermq topic create half --type transaction; ledgermq send half --body a --transaction leave-open",
    );
    dead_letter(&node, "jobs", "a");
    node.run("ledgermq topic purge jobs --yes; ledgermq topic create %RETRY%g");
    for topic in ["later", "half", "jobs", "%DLQ%g", "%RETRY%g"] {
        refused(&format!("{topic} --type lite"));
    }
    node.run("ledgermq dlq discard a --all --yes; ledgermq topic update jobs --type lite");
}

#[test]
fn only_a_consumer_group_with_lag_stops_a_promotion() {
    let (source, copy) = (Node::start(), Node::start());
    let receive = "ledgermq receive orders -g billing --wait 60s";
    source.run(&format!("ledgermq send orders --count 2 --body a; {receive}"));
    copy.run(&format!("ledgermq mirror create move --from 127.0.0.1:{} --topics orders", source.port));
    let listed = |code| copy.ends(code, "ledgermq mirror promote move --dry-run -o json").json();
    assert_eq!(listed(1)["left_behind"][0]["kind"], "group");

    source.run(receive);
    assert_eq!(listed(0)["warnings"][0]["kind"], "finished_group");
    let promoted = copy.json("ledgermq mirror promote move --yes");
    assert_eq!(
        (&promoted["copies"][0]["missing"], &promoted["left_behind"][0]["group"]),
        (&json!(0), &json!("billing"))
    );

    copy.run("ledgermq group create billing");
    let advice = promoted["left_behind"][0]["text"].as_str().expect("a text");
    let commands: Vec<_> = advice.split('`').skip(1).step_by(2).collect();
    copy.run(&format!("{} --yes; ledgermq send orders --body new", commands.join("; ")));
    assert_eq!(copy.run(&format!("{receive} -o raw")).trim(), "new");
}

#[test]
fn an_empty_flag_counts_as_not_given_and_says_so() {
    let node = Node::start();
    node.fails(
        0,
        "ledgermq send t --body a --message-group '' --key=",
        &["--message-group is empty", "--key is empty"],
    );
    let received = node.json("ledgermq receive t -g g --tag '' --wait 60s --access-key ''");
    assert_eq!((&received["keys"], &received["message_group"]), (&json!([]), &json!(null)), "{received}");
    node.fails(2, "ledgermq dlq discard g --id '' --yes", &["--id has no value"]);
    node.fails(2, "LEDGERMQ_SECRET_KEY=a-secret ledgermq topic list --access-key ''", &["--access-key"]);
}

#[test]
fn a_resend_to_a_deleted_topic_succeeds_and_names_the_remedy() {
    let node = Node::start();
    dead_letter(&node, "jobs", "a");
    node.run("ledgermq topic delete jobs --yes");
    let resent = node.ends(0, "ledgermq dlq resend a --all --yes");
    assert!(resent.out.contains("expired lite topic") && resent.err.contains("--from-file"), "{resent:?}");
}

#[test]
fn a_spread_is_advised_only_for_a_type_that_allows_it() {
    let node = Node::start();
    for (kind, advices) in [("fifo", 2), ("lite", 0)] {
        let printed = node.run(&format!(
            "ledgermq topic create {kind} --type {kind} --queues 1
             ledgermq topic update {kind} --queues 4; ledgermq topic describe {kind}"
        ));
        assert_eq!(printed.matches("ledgermq topic spread").count(), advices, "{printed}");
    }
}
