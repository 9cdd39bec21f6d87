//! The source adds queues and spreads a topic while a promotion waits.

use serde_json::{Value, json};
use testkit::{Local, until};

#[test]
fn a_waiting_promotion_gets_added_queues_and_a_spread() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 2);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>());
    let restart = |environment: &[(&str, &str)]| {
        target.local(&["kill", "1"]).code(0);
        target.restart_with(1, environment);
    };
    let send = |local: &Local, body: &str| {
        for group in 0..8 {
            run(local, &format!("send orders --body {body} --message-group group-{group}")).code(0);
        }
    };
    let ends = |local: &Local| -> Vec<Value> {
        let topic = run(local, "topic describe orders -o json").code(0).json();
        topic["queues"].as_array().expect("queues").iter().map(|it| it["next_offset"].clone()).collect()
    };
    run(&source, "topic create orders --type fifo --queues 1").code(0);
    run(&target, &format!("mirror create dr --from {} --topics orders", source.endpoint)).code(0);
    until("the copy", || run(&target, "topic describe orders").code == 0);

    // A full disk keeps the copy behind, so the promotion waits.
    restart(&[("LEDGERMQ_DISK__BOUNDS", "true"), ("LEDGERMQ_DISK__QUOTA_BYTES", "64MiB")]);
    until("the full disk", || run(&target, "stuck").out.contains("A disk is full"));
    send(&source, "early");
    let waiting = run(&target, "mirror promote dr --yes --wait 1ms").code(1);
    assert!(waiting.err.contains("not promoted yet"), "{waiting:?}");
    run(&source, "topic update orders --queues 4").code(0);
    run(&source, "topic spread orders --yes").code(0);
    send(&source, "late");

    restart(&[]);
    let copy = || run(&target, "mirror status dr -o json").out.parse::<Value>().ok();
    until("the promotion", || copy().is_some_and(|it| it["state"] == "promoted"));
    assert_eq!(copy().expect("a status")["copies"][0]["missing"], 0);
    assert_eq!(ends(&target), ends(&source));
    for side in [&source, &target] {
        send(side, "next");
    }
    assert_eq!(ends(&target), ends(&source), "the message groups continue in their queues");
}

#[test]
fn a_copy_knows_the_sends_from_before_a_growth_and_a_spread_that_it_has_not_seen() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 2);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>()).code(0);
    let row = |number: u32| {
        let group = (number < 16).then(|| format!("group-{number}"));
        json!({ "body": "a", "message_id": format!("id-{number}"), "message_group": group }).to_string()
            + "\n"
    };
    let rows = tempfile::Builder::new().suffix(".jsonl").tempfile().expect("a file");
    std::fs::write(rows.path(), (0..32).map(row).collect::<String>()).expect("the rows");
    let send =
        |local: &Local| run(local, &format!("topic import orders --from-file {}", rows.path().display()));
    run(&source, "topic create orders --type mixed --queues 3");
    send(&source);
    run(&source, "topic update orders --queues 5");
    run(&source, "topic spread orders --yes");
    run(&target, &format!("mirror create dr --from {} --topics orders", source.endpoint));
    until("the copy", || target.client(&["topic", "describe", "orders"]).code == 0);
    run(&target, "mirror promote dr --yes");
    run(&target, "mirror delete dr --yes");
    send(&target);
    assert_eq!(run(&target, "topic export orders").out.lines().count(), 32);
}

#[test]
fn a_promoted_copy_takes_sends_after_a_spread_and_a_growth_into_another_broker_group() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 4);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>()).code(0);
    run(&source, "topic create orders --type fifo --queues 2");
    run(&target, &format!("mirror create dr --from {} --topics orders", source.endpoint));
    until("the copy", || target.client(&["topic", "describe", "orders"]).code == 0);
    run(&target, "mirror promote dr --yes");
    run(&target, "topic update orders --queues 3");
    run(&target, "topic spread orders --yes");
    run(&target, "topic update orders --queues 8");
    run(&target, "send orders --body a --message-group a");
    assert_eq!(run(&target, "topic export orders").out.lines().count(), 1);
}
