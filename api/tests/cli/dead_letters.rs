//! The dead letters that a question counts, that a list shows, and that a retry leaves open.

use testkit::until;

use super::exports::send_as_rocketmq_4;
use super::keeping::node_with_a_dead_letter;
use super::shell::Node;

#[test]
fn a_discard_leaves_the_dead_letters_that_arrive_during_its_question() {
    let node = node_with_a_dead_letter();
    node.run(
        "{ until grep -qs y/N asked || [ $SECONDS -gt 60 ]; do sleep 0.1; done
           ledgermq send jobs --body latecomer >&2; ledgermq receive jobs -g mail --wait 60s --nack >&2
           until ledgermq dlq list mail | grep -q latecomer || [ $SECONDS -gt 120 ]; do sleep 0.1; done
           echo y
         } | script -qec 'ledgermq dlq discard mail --all' /dev/null > asked",
    );
    let asked = node.run("cat asked");
    assert!(asked.contains("discards 1 open dead letter") && asked.contains("1 discarded"), "{asked}");
    assert_eq!(node.json("ledgermq dlq list mail")["dead_letters"][0]["body"], "latecomer");
}

#[test]
fn a_list_of_dead_letters_says_that_it_is_cut() {
    let node = node_with_a_dead_letter();
    node.run("ledgermq send jobs --body second; ledgermq receive jobs -g mail --wait 60s --nack");
    let list = |limit: u32| {
        let listed = node.json(&format!("ledgermq dlq list mail --limit {limit}"));
        (listed["dead_letters"].as_array().unwrap().len(), listed["more"].as_bool())
    };
    until("the second dead letter", || list(2) == (2, Some(false)));
    assert_eq!(list(1), (1, Some(true)));
    assert!(node.run("ledgermq dlq list mail --limit 1").contains("There are more"));
}

#[test]
fn a_retry_after_a_deleted_subscription_needs_only_a_new_one() {
    let node = node_with_a_dead_letter();
    // No consumer that leases reads this topic, so a retry must not go there.
    node.run("ledgermq topic create %RETRY%mail; ledgermq group delete-subscription mail jobs --yes");
    let retry = "ledgermq dlq retry mail --all";
    node.fails(1, retry, &["ledgermq group subscribe"]);
    node.run("ledgermq group subscribe mail jobs --from last --yes");
    assert_eq!(node.json(retry)["retried"], 1);
    assert_eq!(node.json("ledgermq receive jobs -g mail --wait 60s")["body"], "job");
}

#[test]
fn a_retried_message_that_a_reset_has_brought_back_is_a_dead_letter_after_a_reset_past_it() {
    let node = node_with_a_dead_letter();
    let (retry, back) =
        ("ledgermq dlq retry mail --all", "ledgermq group reset-offset mail jobs --from first --yes");
    for (first, second) in [(retry, back), (back, retry)] {
        node.run(first);
        node.run(second);
        assert_eq!(node.json("ledgermq dlq list mail")["dead_letters"][0]["body"].as_str(), None);
        node.run("ledgermq group reset-offset mail jobs --from last --yes");
        assert_eq!(node.json("ledgermq dlq list mail")["dead_letters"][0]["body"], "job", "after {first}");
    }
}

#[test]
fn a_reset_counts_no_message_as_skipped_that_it_still_delivers() {
    let node = node_with_a_dead_letter();
    node.run("ledgermq topic purge jobs --yes; ledgermq dlq retry mail --all");
    let skipped = |place: &str| -> u64 {
        let preview = node.json(&format!("ledgermq group reset-offset mail {place} --dry-run"));
        preview["effects"].as_array().unwrap().iter().map(|it| it["skipped"].as_u64().unwrap()).sum()
    };
    for (from, expected) in [("first", 0), ("2020-01-01", 0), ("2100-01-01", 1), ("last", 1)] {
        assert_eq!(skipped(&format!("jobs --from {from}")), expected, "{from}");
    }
    let reset = node.ends(0, "ledgermq group reset-offset mail jobs --from first --yes");
    assert!(!reset.err.contains("ends"), "{}", reset.err);

    // The offsets 0 and 3 are leased, and 4 is unread.
    node.run(
        "ledgermq topic create gaps --queues 1; seq 5 | ledgermq send gaps --lines
         ledgermq receive gaps -g mail --receipts --invisible 1h --wait 60s
         ledgermq receive gaps -g mail --max 2 --wait 60s
         ledgermq receive gaps -g mail --receipts --invisible 1h --wait 60s",
    );
    for (offset, expected) in [0, 1, 1, 1, 2, 3].into_iter().enumerate() {
        assert_eq!(skipped(&format!("gaps --queue 0 --to-offset {offset}")), expected, "{offset}");
    }
}

#[test]
fn a_retried_message_that_a_reset_has_brought_back_passes_every_filter() {
    for filter in ["--tag other", "--sql \"city = 'Rome'\""] {
        let node = node_with_a_dead_letter();
        node.run("ledgermq dlq retry mail --all; ledgermq group reset-offset mail jobs --from first --yes");
        let received = node.json(&format!("ledgermq receive jobs -g mail --wait 60s {filter}"));
        assert_eq!(received["body"], "job", "{filter}");
    }
}

#[test]
fn a_retry_or_a_resend_says_that_a_message_waits_in_the_topic_of_retries() {
    let node = node_with_a_dead_letter();
    node.run("ledgermq topic create %RETRY%mail");
    let leased = node.ends(0, "ledgermq dlq retry mail --all");
    assert!(!leased.err.contains("%RETRY%"), "{}", leased.err);

    for (command, origin) in [("retry", "jobs"), ("resend --yes", "%RETRY%mail")] {
        send_as_rocketmq_4(&node, "%DLQ%mail", command, &[("RETRY_TOPIC", origin)]);
        let copied = node.ends(0, &format!("ledgermq dlq {command} mail --all"));
        assert!(copied.err.contains("1 message was") && copied.err.contains("%RETRY%mail"), "{}", copied.err);
    }
    let received = node.run("ledgermq receive %RETRY%mail -g mail --max 2 --wait 60s -o raw");
    assert!(received.contains("retry") && received.contains("resend"), "{received}");
}

#[test]
fn a_resend_into_the_dead_letters_of_another_consumer_group_warns_first() {
    let node = node_with_a_dead_letter();
    node.run("ledgermq group create repair --from first --max-attempts 1");
    node.run("ledgermq receive %DLQ%mail -g repair --wait 60s --nack");
    until("the second dead letter", || node.stored("%DLQ%repair") == 1);
    node.fails(2, "ledgermq dlq resend repair --all", &["new open dead letter of consumer group mail"]);
    assert_eq!(node.stored("%DLQ%mail"), 1);
}

#[test]
fn a_failed_retry_from_a_compacted_topic_is_not_sent_again() {
    let node = Node::start();
    node.run("ledgermq topic create prices --compact; ledgermq group create g --from first --max-attempts 1");
    for topic in ["prices", "orders"] {
        send_as_rocketmq_4(&node, "%RETRY%g", topic, &[("RETRY_TOPIC", topic)]);
    }
    node.run("ledgermq receive %RETRY%g -g g --max 2 --nack --wait 60s");
    testkit::until("the dead letters", || node.stored("%DLQ%g") == 2);
    // Released versions of `dlq resend` exit with 0 if they leave such a dead letter open.
    for (code, handling) in [(0, "resend --yes"), (1, "retry")] {
        let refused = node.ends(code, &format!("ledgermq dlq {handling} g --all"));
        assert!(refused.out.contains("compacted topic"), "{refused:?}");
    }
    assert_eq!(node.bodies("%RETRY%g"), ["prices", "orders", "orders"]);
    node.run("ledgermq dlq discard g --all --yes");
}

#[test]
fn a_copy_from_a_compacted_topic_is_not_retried() {
    let node = Node::start();
    node.run(
        "ledgermq topic create prices --compact; ledgermq group create g; ledgermq topic create %RETRY%g",
    );
    send_as_rocketmq_4(&node, "%DLQ%g", "outdated", &[("RETRY_TOPIC", "prices")]);
    let refused = node.ends(1, "ledgermq dlq retry g --all");
    assert!(refused.out.contains("compacted topic"), "{refused:?}");
    assert_eq!(node.stored("%RETRY%g"), 0);
    assert_eq!(node.json("ledgermq dlq list g")["dead_letters"][0]["body"], "outdated");
}
