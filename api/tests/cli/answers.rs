//! A successful command reports unfinished work and unexpected effects.

use serde_json::json;
use testkit::until;

use super::shell::Node;

#[test]
fn a_drain_names_the_groups_that_stop_with_their_only_voter() {
    let node = Node::start();
    let said = node.run("ledgermq cluster drain");
    assert!(said.contains("still leads") && said.contains("g1: sends and receives"), "{said}");
    let drained = node.json("ledgermq cluster drain");
    assert!(drained["still_leads"].as_array().expect("groups").contains(&json!("meta")), "{drained}");
}

#[test]
fn a_resend_warns_of_a_read_only_topic_before_its_question() {
    let node = Node::start();
    node.run(
        "ledgermq group create once --max-attempts 1
         ledgermq send news --body news; ledgermq receive news -g once --wait 60s --nack",
    );
    until("the dead letter", || node.stored("%DLQ%once") == 1);
    node.run("ledgermq topic update news --read-only");
    node.fails(2, "ledgermq dlq resend once --all", &["warning: topic news is read-only", "--yes"]);
    assert_eq!(node.json("ledgermq dlq resend once --all --yes")["resent"], 1);
}

#[test]
fn a_deletion_says_whether_there_was_a_subscription() {
    let node = Node::start();
    node.run("ledgermq send news --body news; ledgermq receive news -g feed --wait 60s");
    let delete = "ledgermq group delete-subscription feed news --yes";
    for existed in [true, false] {
        let answer = node.json(delete);
        assert_eq!((&answer["deleted"], &answer["existed"]), (&json!(true), &json!(existed)), "{answer}");
    }
    assert!(node.run(delete).contains("had no subscription"));
    node.fails(
        1,
        "ledgermq group delete-subscription feed typo --yes",
        &["topic typo does not exist", "topic list"],
    );
}

#[test]
fn a_salvage_warns_that_a_dash_names_a_file() {
    let said = Node::start().run("ledgermq log salvage missing --to - 2>&1 || true");
    assert!(said.contains("--to writes a file named `-`"), "{said}");
}
