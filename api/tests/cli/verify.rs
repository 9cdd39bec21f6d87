//! `ledgermq verify`: its results for a healthy broker, and its cleanup.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use checkers::history::{Call, History};
use serde_json::Value;
use testkit::{Local, Machines, Process, command, free_base_port, ledgermq, signal, until, until_ok};

fn start(port: u16, data: &Path) -> Process {
    let bind = format!("127.0.0.1:{port}");
    Process::start(&["dev", "--bind", &bind, "--data", data.to_str().unwrap()], "Ctrl-C stops it")
}

/// The existing topics, with those of dead letters, and the existing consumer groups.
fn left(endpoint: &str) -> (Vec<Value>, Vec<Value>) {
    let list = |args: &[&str], of: &str| {
        let listed = ledgermq(&[args, &["-o", "json", "--endpoint", endpoint]].concat()).code(0).json();
        listed[of].as_array().unwrap_or_else(|| panic!("no {of}: {listed}")).clone()
    };
    (list(&["topic", "list", "--all"], "topics"), list(&["group", "list"], "groups"))
}

fn verdict<'v>(judged: &'v Value, property: &str) -> &'v Value {
    let properties = judged["properties"].as_array().unwrap();
    let line = properties.iter().find(|line| line["property"] == property);
    &line.unwrap_or_else(|| panic!("no {property}: {judged}"))["verdict"]
}

/// The highest attempt of a delivery in a history, which must be complete.
fn highest_attempt(file: &Path) -> u32 {
    let history = History::open(file).unwrap();
    assert!(history.is_complete(), "{:?}", history.finish);
    let attempts = history.operations.iter().filter_map(|operation| match &operation.call {
        Call::Receive(receive) => Some(receive.delivered.iter().map(|delivery| delivery.attempt)),
        _ => None,
    });
    attempts.flatten().max().expect("deliveries")
}

#[test]
fn a_sound_broker_keeps_its_promises_and_nothing_is_left() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let _node = start(port, scratch.path());
    let file = scratch.path().join("history.jsonl");
    let args = ["verify", "--seconds", "3", "--rate", "300", "--endpoint", &endpoint, "-o", "json"];
    let all =
        ["durability", "no_phantom", "offset_agreement", "producer_order", "fifo", "delay", "redelivery"];
    let mut unchecked = [&all[..], &["acknowledgement", "receive_linearizability", "conservation"]].concat();
    let (mut acknowledged, mut longest_gap_ms, mut attempt) = (0, 0.0, 0);
    let text = std::thread::scope(|scope| {
        // Both runs mostly wait until no further message can come.
        let text = scope
            .spawn(|| ledgermq(&["verify", "--seconds", "1", "--types", "fifo", "--endpoint", &endpoint]));
        // A run sends for a time, so a busy machine needs several for this much work. Each of them must hold.
        until_ok(|| {
            let judged =
                ledgermq(&[&args[..], &["--history", file.to_str().unwrap()]].concat()).code(0).json();
            assert_eq!((&judged["held"], &judged["complete"]), (&true.into(), &true.into()), "{judged}");
            unchecked.retain(|property| verdict(&judged, property) != "held");
            acknowledged += judged["work"]["acknowledged"].as_u64().unwrap();
            longest_gap_ms = judged["work"]["longest_send_gap_ms"].as_f64().unwrap().max(longest_gap_ms);
            attempt = attempt.max(highest_attempt(&file));
            std::fs::remove_file(&file).unwrap();
            let is_enough = acknowledged > 500 && attempt > 1 && unchecked.is_empty();
            is_enough
                .then_some(())
                .ok_or(format!("{acknowledged} sends, attempt {attempt}, not checked: {unchecked:?}"))
        });
        text.join().unwrap().code(0)
    });
    assert!(longest_gap_ms > 0.0);
    assert_eq!(attempt, 2, "some leases expire, and their messages come once more");
    assert!(text.out.contains("Every promise held."), "{text:?}");
    assert!(text.out.contains("in order, one batch at a time"), "{text:?}");
    assert_eq!(left(&endpoint), (Vec::new(), Vec::new()));
}

#[test]
fn every_node_gets_sends() {
    let machines = Machines::founded();
    let has_sends = |machine| {
        let is_count = |line: &str| line.starts_with("ledgermq_send_seconds_count") && !line.ends_with(" 0");
        machines.probe(machine, "/metrics").lines().any(is_count)
    };
    // A route lists only the nodes that are connected at that moment.
    until("each node has got a send", || {
        machines.cli(1, &["verify", "--seconds", "1", "--rate", "60", "--types", "fifo"]).code(0);
        (1..=3).all(has_sends)
    });
}

#[test]
fn promises_are_kept_while_the_leader_is_killed() {
    let (local, started) = Local::start(3, 1);
    let leader = local.leader("g1");
    let other = started["nodes"][(leader % 3) as usize]["grpc"].as_str().unwrap().to_owned();
    let mut verify = command(&["verify", "--seconds", "6", "--endpoint", &other, "-o", "json"]);
    let running = verify.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // It starts to send when its topics exist.
    let deadline = Instant::now() + Duration::from_secs(60);
    while left(&other).1.len() < 3 {
        assert!(Instant::now() < deadline, "no topics and groups yet: {:?}", left(&other));
    }
    local.local(&["kill", &leader.to_string()]).code(0);
    let output = running.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{errors}{}", String::from_utf8_lossy(&output.stdout));
    let judged: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(judged["held"], true, "{judged}");
    assert_eq!(verdict(&judged, "durability"), "held", "{judged}");
    assert_eq!(left(&other), (Vec::new(), Vec::new()));
}

#[test]
fn an_interrupted_run_leaves_nothing_behind() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let _node = start(port, scratch.path());
    for name in ["INT", "TERM"] {
        let mut verify = command(&["verify", "--seconds", "60", "--endpoint", &endpoint]);
        let running = verify.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        while left(&endpoint).1.is_empty() {
            assert!(Instant::now() < deadline, "no topics and groups yet");
        }
        signal(running.id(), name);
        let output = running.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{errors}");
        assert!(errors.contains(&format!("SIG{name}")), "{errors}");
        assert_eq!(left(&endpoint), (Vec::new(), Vec::new()), "after SIG{name}");
    }
}

#[test]
fn a_run_without_a_broker_can_be_interrupted() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let node = start(port, scratch.path());
    let mut verify = command(&["verify", "--seconds", "60", "--endpoint", &endpoint]);
    let mut running = verify.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while left(&endpoint).1.is_empty() {
        assert!(Instant::now() < deadline, "no topics and groups yet");
    }
    node.kill();
    // The first Ctrl-C ends the run, and the next one the deletion of its topics.
    let deadline = Instant::now() + Duration::from_secs(60);
    while running.try_wait().unwrap().is_none() {
        assert!(Instant::now() < deadline, "Ctrl-C does not end it");
        signal(running.id(), "INT");
        std::thread::sleep(Duration::from_millis(200));
    }
    let output = running.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    // If the broker dies before all topics exist, the run ends by itself: no broker could be reached.
    assert!([Some(1), Some(4)].contains(&output.status.code()), "{errors}");
    assert!(errors.contains("may still exist: verify-"), "{errors}");
}

#[test]
fn what_cannot_be_done_is_said_before_anything_is_made() {
    let nowhere = format!("127.0.0.1:{}", free_base_port(1));
    ledgermq(&["verify", "--endpoint", &nowhere]).code(4);
    let refused = ledgermq(&["verify", "--rate", "100000", "--seconds", "3600"]).code(2);
    assert!(refused.err.contains("the limit is"), "{refused:?}");
    ledgermq(&["verify", "--types", "transaction"]).code(2);
    let unwritable =
        ledgermq(&["verify", "--history", "/nowhere/history.jsonl", "--endpoint", &nowhere]).code(1);
    assert!(unwritable.err.contains("write the history"), "{unwritable:?}");
}
