//! Tests that a power failure loses exactly the unsynced data.

use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::faults::probe::{answers, ask, ask_within, installed, machines, template};

#[test]
fn what_was_synced_stays_and_everything_else_is_gone() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let node = cluster.node(2);
    let before = answers(node.address());
    let tell = |line: &str| ask(node.address(), line).unwrap_or_else(|| panic!("no answer to {line}"));
    assert_eq!(tell("write kept synced"), "ok");
    assert_eq!(tell("sync kept"), "ok");
    assert_eq!(tell("write kept -and-not"), "ok");
    assert_eq!(tell("write gone unsynced"), "ok");
    assert_eq!(std::fs::read_to_string(node.directory().join("kept")).unwrap(), "synced-and-not");
    let Some(guard) = installed(&cluster, "power-failure", &[2]) else { return };
    assert_eq!(cluster.pid(2), None);
    assert_eq!(std::fs::read_to_string(node.directory().join("kept")).unwrap(), "synced");
    assert!(!node.directory().join("gone").exists(), "unsynced data survived");
    guard.heal().expect("healed");
    assert_ne!(answers(node.address()), before);
    assert_eq!(ask(node.address(), "write kept -again").as_deref(), Some("ok"));
}

/// The old file system would later write its cached blocks into the image of the new one.
#[test]
fn another_mount_namespace_does_not_keep_the_old_file_system() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    answers(cluster.node(1).address());
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "sh", "-c", "echo; exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut other = unshare.spawn().unwrap();
    other.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let mount = cluster.node(1).directory().parent().unwrap().display().to_string();
    let table = format!("/proc/{}/mountinfo", other.id());
    let has_copy = || std::fs::read_to_string(&table).unwrap().contains(&mount);
    let had_copy = has_copy();
    let guard = installed(&cluster, "power-failure", &[1]);
    let keeps_copy = guard.is_some() && has_copy();
    other.wait().unwrap();
    assert!(had_copy && !keeps_copy, "before: {had_copy}, after: {keeps_copy}");
}

/// A killed process resets its connections; a machine without power sends nothing.
#[test]
fn a_peer_hears_nothing_of_it() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let Some(guard) = installed(&cluster, "power-failure", &[1, 2]) else { return };
    let dial = format!("dial {}", cluster.node(1).address());
    let answer =
        ask_within(cluster.node(3).address(), &dial, Duration::from_secs(5)).expect("node 3 is there");
    assert!(answer.contains("timed out"), "{answer}");
    drop(guard);
    for node in [1, 2] {
        answers(cluster.node(node).address());
    }
    let kill = installed(&cluster, "kill", &[1]).expect("kills work everywhere");
    let answer =
        ask_within(cluster.node(3).address(), &dial, Duration::from_secs(5)).expect("node 3 is there");
    assert!(answer.contains("refused"), "{answer}");
    drop(kill);
}

/// The injection was killed after it had shut the file system down: the process is stopped, and all writes fail.
#[test]
fn a_power_failure_that_got_stuck_halfway_is_healed() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let node = cluster.node(1);
    let before = answers(node.address());
    let Some(guard) = installed(&cluster, "power-failure", &[1]) else { return };
    guard.heal().expect("healed");
    // The remaining state: the fault is in the state file, the node's process is stopped, and its disk is gone.
    let after = answers(node.address());
    assert_ne!(after, before);
    let state = cluster.state_file();
    let mut json: serde_json::Value = serde_json::from_slice(&std::fs::read(state).unwrap()).unwrap();
    let fault =
        serde_json::json!({ "id": 99, "fault": { "fault": "power-failure" }, "nodes": [1], "since_ns": 1 });
    json["active"] = serde_json::json!([fault]);
    std::fs::write(state, json.to_string()).unwrap();
    testkit::signal(after, "STOP");
    let mount = node.directory().parent().unwrap();
    let shutdown = "import fcntl, os, struct, sys; \
        fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack('I', 2))";
    let python = Command::new("/usr/bin/python3").args(["-c", shutdown]).arg(mount).status().unwrap();
    assert!(python.success());
    assert!(std::fs::write(mount.join("file"), "x").is_err(), "the file system is shut down");
    cluster.heal_faults().expect("healed");
    assert_ne!(answers(node.address()), after);
    assert_eq!(ask(node.address(), "write file x").as_deref(), Some("ok"));
}
