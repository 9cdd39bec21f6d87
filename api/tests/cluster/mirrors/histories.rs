//! A mirror continues a copy only if the source still has the last copied messages.

use testkit::{Ended, Image, Local, Machines, ledgermq, until};

use crate::cluster::recover::lose_and_recover_g1;

fn run(local: &Local, line: &str) -> Ended {
    local.client(&line.split(' ').collect::<Vec<_>>())
}

fn until_copied(target: &Local, body: &str) {
    until("the copy has the message", || run(target, "topic export events").out.contains(body));
}

/// A cluster with a copy of `events` that has the message `first`. The mirror is paused, so it never sees a shorter queue.
fn paused_copy(from: &str) -> Local {
    let (target, _) = Local::start(1, 1);
    run(&target, &format!("mirror create dr --from {from} --topics events")).code(0);
    until_copied(&target, "\"first\"");
    run(&target, "mirror pause dr").code(0);
    target
}

fn assert_stops(target: &Local) {
    run(target, "mirror resume dr").code(0);
    let refused = run(target, "mirror promote dr --yes").code(1);
    assert!(refused.err.contains("may have lost messages"), "{refused:?}");
    until("the mirror notices", || run(target, "mirror status dr").out.contains("may have lost messages"));
    assert_eq!(run(target, "topic export events").code(0).out.lines().count(), 1);
}

#[test]
fn a_mirror_stops_if_its_source_has_grown_again_from_a_snapshot() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1]);
    machines.cli(1, &["topic", "create", "events", "--queues", "1"]).code(0);
    until("an id", || machines.status(1)["cluster_id"].is_string());
    machines.save(1, "image");
    machines.cli(1, &["send", "events", "--body", "first"]).code(0);
    let target = paused_copy(&machines.address(1, 0));

    machines.kill(1);
    machines.load(1, "image", Image::Disk);
    machines.start_all(&[1]);
    machines.cli(1, &["send", "events", "--body", "other", "--count", "2", "--timeout", "60s"]).code(0);
    assert_stops(&target);
}

#[test]
fn progress_in_other_messages_is_not_copied() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1]);
    let at_source = |machines: &Machines, line: &str| {
        machines.cli(1, &line.split(' ').collect::<Vec<_>>()).code(0);
    };
    at_source(&machines, "group create billing");
    // At the source, `shorter` will end before its copy, `longer` after it, and `intact` will lose nothing.
    for topic in ["shorter", "longer", "intact"] {
        at_source(&machines, &format!("topic create {topic} --queues 1"));
    }
    at_source(&machines, "send intact --body first");
    until("an id", || machines.status(1)["cluster_id"].is_string());
    machines.save(1, "image");
    let (target, _) = Local::start(1, 1);
    let from = machines.address(1, 0);
    run(&target, &format!("mirror create dr --from {from} --topics shorter,longer,intact --groups billing"))
        .code(0);
    for topic in ["shorter", "longer"] {
        at_source(&machines, &format!("send {topic} --body lost --count 2 --timeout 60s"));
    }
    for (topic, count) in [("shorter", 2), ("longer", 2), ("intact", 1)] {
        let export = format!("topic export {topic}");
        until("the copy has the messages", || run(&target, &export).out.lines().count() == count);
    }
    until("the consumer group", || run(&target, "group describe billing").code == 0);
    run(&target, "mirror pause dr").code(0);

    machines.kill(1);
    machines.load(1, "image", Image::Disk);
    machines.start_all(&[1]);
    for (topic, count) in [("shorter", 1), ("longer", 3), ("intact", 1)] {
        at_source(&machines, &format!("send {topic} --body other --count {count} --timeout 60s"));
        at_source(&machines, &format!("receive {topic} --group billing --max {count}"));
    }
    run(&target, "mirror resume dr").code(0);
    // The progress of all three queues is read and applied together.
    until("the progress is copied", || run(&target, "group describe billing").out.contains("intact"));
    run(&target, "mirror promote dr --now --yes").code(0);
    let described = run(&target, "group describe billing").code(0);
    for topic in ["shorter", "longer"] {
        assert!(described.out.contains(topic), "a stopped queue gets its subscriber: {described:?}");
        let received = run(&target, &format!("receive {topic} --group billing --max 2")).code(0);
        assert_eq!(received.out.matches("lost").count(), 2, "{topic}: {received:?}");
    }
}

#[test]
fn a_mirror_stops_if_a_topic_of_rocketmq_is_created_again() {
    let (source, _) = Local::start(1, 1);
    let create = "topic create events --type mixed --queues 1";
    run(&source, create).code(0);
    run(&source, "send events --body first").code(0);
    let target = paused_copy(&super::name_server(&source));

    for line in ["topic delete events --yes", create, "send events --body other --count 2"] {
        run(&source, line).code(0);
    }
    assert_stops(&target);
}

#[test]
fn a_mirror_continues_after_a_recovery_that_lost_nothing() {
    let (source, _) = Local::start(3, 1);
    run(&source, "cluster remove-voter 1 --group g1 --yes").code(0);
    run(&source, "topic create events --queues 1").code(0);
    // Both remaining voters have every acknowledged message.
    run(&source, "send events --body first --timeout 60s").code(0);
    let target = paused_copy(&source.endpoint);

    lose_and_recover_g1(&source);
    run(&source, "send events --body second --timeout 60s").code(0);

    run(&target, "mirror resume dr").code(0);
    until_copied(&target, "\"second\"");
    until("nothing would stay behind", || run(&target, "mirror promote dr --dry-run").code == 0);
}

#[test]
fn a_consumer_group_that_the_source_lacks_is_reported_and_stops_no_promotion() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    run(&source, "topic create events --queues 1").code(0);
    run(&target, &format!("mirror create dr --from {} --topics events --groups typo", source.endpoint))
        .code(0);
    until("the notice", || run(&target, "mirror status dr").out.contains("no consumer group typo"));
    run(&target, "mirror promote dr --yes").code(0);
}

#[test]
fn a_stopped_copy_keeps_its_settings_and_its_starts() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1]);
    let at_source = |machines: &Machines, line: &str| {
        machines.cli(1, &line.split(' ').collect::<Vec<_>>()).code(0);
    };
    at_source(&machines, "topic create events --queues 1");
    at_source(&machines, "send events --body old");
    at_source(&machines, "group create known --from last --max-attempts 5");
    at_source(&machines, "group create unknown --from last");
    at_source(&machines, "group create fewer --max-attempts 5");
    at_source(&machines, "group create again");
    at_source(&machines, "topic create healthy --queues 1");
    at_source(&machines, "send healthy --body early");
    at_source(&machines, "group create sooner --from last");
    until("an id", || machines.status(1)["cluster_id"].is_string());
    machines.save(1, "image");
    at_source(&machines, "topic update events --keep unacknowledged --yes");
    at_source(&machines, "send events --body lost --timeout 60s");
    let (target, _) = Local::start(1, 1);
    let from = machines.address(1, 0);
    run(
        &target,
        &format!("mirror create dr --from {from} --topics events,healthy --groups known,fewer,again,sooner"),
    )
    .code(0);
    until_copied(&target, "\"lost\"");
    let until_lag = |reader: &str, lag: u64| {
        until("the start", || {
            let shown = run(&target, &format!("group offsets {reader} -o json"));
            shown.code == 0 && shown.json()["queues"][0]["lag"] == lag
        });
    };
    until_lag("known events", 1);
    until_lag("sooner events", 1);
    run(&target, "mirror pause dr").code(0);

    machines.kill(1);
    machines.load(1, "image", Image::Disk);
    machines.start_all(&[1]);
    at_source(&machines, "send events --body other --count 2 --timeout 60s");
    at_source(&machines, "receive events --group known --max 2 --wait 60s");
    at_source(&machines, "topic update events --retention 30d");
    at_source(&machines, "group update known --max-attempts 20");
    at_source(&machines, "group update fewer --max-attempts 1");
    at_source(&machines, "group delete again --yes");
    at_source(&machines, "group create again --from last");
    at_source(&machines, "group delete sooner --yes");
    at_source(&machines, "group create sooner --from 2001-01-01T00:00:00Z");
    run(&target, "mirror update dr --groups known,unknown,fewer,again,sooner").code(0);
    run(&target, "mirror resume dr").code(0);
    until("the consumer group", || run(&target, "group describe unknown").code == 0);
    until("the notice", || {
        run(&target, "mirror status dr -o json").out.contains("consumer group fewer that")
    });
    until_lag("sooner healthy", 1);
    until_lag("sooner events", 2);
    // With its old start, `again` would get finished messages of the healthy copy, too. More attempts harm no copy.
    let plan = run(&target, "mirror promote dr --topic healthy --dry-run");
    let plan = format!("{}{}", plan.out, plan.err);
    assert!(plan.contains("consumer group again that") && !plan.contains("consumer group fewer"), "{plan}");
    run(&target, "mirror promote dr --now --yes").code(0);
    assert!(run(&target, "topic describe events -o json").code(0).out.contains("unacknowledged"));
    assert_eq!(run(&target, "topic describe events -o json").json()["settings"]["retention"], "30d");
    for (group, attempts) in [("known", 20), ("fewer", 5)] {
        assert_eq!(run(&target, &format!("group describe {group} -o json")).json()["max_attempts"], attempts);
    }
    let received =
        |group: &str| run(&target, &format!("receive events --group {group} --max 2 -o raw")).code(0).out;
    assert_eq!(received("known").trim(), "lost");
    assert!(received("unknown").contains("lost"));
}

#[test]
fn a_promoted_copy_that_loses_a_cursor_keeps_the_named_start() {
    let (source, _) = Local::start(1, 1);
    for line in [
        "topic create jobs --keep unacknowledged --queues 1",
        "send jobs --body old",
        "group create late --from last",
    ] {
        run(&source, line).code(0);
    }
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1, 2]);
    let at_copy = |machines: &Machines, line: &str| machines.cli(1, &line.split(' ').collect::<Vec<_>>());
    at_copy(&machines, "cluster add-groups --nodes n2").code(0);
    at_copy(&machines, &format!("mirror create dr --from {} --topics jobs --groups late", source.endpoint))
        .code(0);
    until("the consumer group", || at_copy(&machines, "group describe late").code == 0);
    at_copy(&machines, "mirror promote dr --yes").code(0);
    machines.save(2, "image");
    at_copy(&machines, "group subscribe late jobs --from 2001-01-01T00:00:00Z --yes").code(0);

    machines.kill(2);
    machines.load(2, "image", Image::Disk);
    ledgermq(&["cluster", "repair", "2", "--data", &machines.data(2), "--trust", "--yes"]).code(0);
    machines.start_all(&[2]);
    let shown = at_copy(&machines, "group offsets late jobs -o json").code(0).json();
    assert_eq!(shown["queues"][0]["has_cursor"], false, "{shown}");
    assert_eq!(shown["queues"][0]["lag"], 1, "{shown}");
}
