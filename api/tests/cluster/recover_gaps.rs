//! `cluster recover` names the changes that a node's broker groups have, and that its `meta` lacks.

use testkit::{Local, ledgermq};

use crate::cluster::recover::{arg, data_of, hide_from_catalog};

/// The plan for a node whose broker group has all commands, and whose `meta` has only the `known` ones.
fn plan_after(known: &[&str], missed: &[&str]) -> String {
    let (local, _) = Local::start(1, 1);
    for command in known {
        local.client(&command.split(' ').collect::<Vec<_>>()).code(0);
    }
    let missed: Vec<Vec<&str>> = missed.iter().map(|command| command.split(' ').collect()).collect();
    hide_from_catalog(&local, &missed.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let data = data_of(&local, 1);
    ledgermq(&["cluster", "recover", "--data", arg(&data), "--dry-run"]).code(0).out.clone()
}

#[test]
fn a_recovery_names_missed_queues_that_have_only_delayed_messages() {
    let missed = ["topic update t --queues 4", "send t --body late --count 40 --delay 1h"];
    let plan = plan_after(&["topic create t --queues 1 --type delay"], &missed);
    assert!(plan.contains("Missing: the newest queues of t,"), "{plan}");
}

#[test]
fn a_recovery_names_missed_queues_that_have_only_open_transactions() {
    let missed = ["topic update t --queues 4", "send t --body open --count 40 --transaction leave-open"];
    let plan = plan_after(&["topic create t --queues 1 --type transaction"], &missed);
    assert!(plan.contains("Missing: the newest queues of t,"), "{plan}");
}

#[test]
fn a_recovery_names_a_missed_spread_and_a_missed_change_of_type() {
    let known = [
        "topic create spread --queues 1 --type fifo",
        "topic update spread --queues 4",
        "topic create opened --type lite",
        "topic create closed",
        "topic create same --type lite",
    ];
    let missed = [
        "topic spread spread --yes --wait 0s",
        "topic update opened --type normal --yes",
        "send opened --body late",
        "topic update closed --type lite --yes",
        "send closed --lite x --body late",
        "send same --lite x --body late",
    ];
    let plan = plan_after(&known, &missed);
    for (topic, is_named) in [("spread", true), ("opened", true), ("closed", true), ("same", false)] {
        assert_eq!(plan.contains(&format!("change of type of {topic},")), is_named, "{topic}: {plan}");
    }
}
