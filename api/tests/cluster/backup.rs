//! Backups of a stopped node, and of a cluster that changes meanwhile.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::SystemTime;

use testkit::{Ended, Local, command, ended, free_base_port, ledgermq, until};

use crate::cluster::recover::{arg, data_of, stored, with_lagging_catalog};

/// Restores a backup as a cluster of one node, and starts it. Also returns the output of the restore.
pub(crate) fn restored(backup: &Path) -> (Local, Ended) {
    let port = free_base_port(1).to_string();
    let local =
        Local { data: tempfile::tempdir().expect("a directory"), endpoint: format!("127.0.0.1:{port}") };
    let data = arg(local.data.path());
    let restore = ["cluster", "restore", arg(backup), "--data", data, "--nodes", "1", "--base-port", &port];
    let said = ledgermq(&restore).code(0);
    local.local(&["start", "--detach"]).code(0);
    (local, said)
}

fn stored_in(local: &Local, topic: &str) -> u64 {
    stored(local.client(&["topic", "describe", topic, "-o", "json"]))
}

/// The length and the time of the last change of all files below a directory.
fn files(dir: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let entries = std::fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    let of = |path: PathBuf| match std::fs::metadata(&path).expect("a file") {
        found if found.is_dir() => files(&path),
        found => BTreeMap::from([(path, (found.len(), found.modified().expect("a time")))]),
    };
    entries.flat_map(of).collect()
}

#[test]
fn a_killed_node_is_backed_up_with_its_whole_log_and_says_what_it_lacks() {
    let (local, _) = Local::start(3, 1);
    local.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    local.client(&["cluster", "add-groups", "--nodes", "2"]).code(0);
    local.client(&["topic", "create", "wide", "--queues", "2"]).code(0);
    local.client(&["send", "orders", "--body", "kept", "--count", "20"]).code(0);
    local.until_applied("g1", 1);
    for node in ["2", "3"] {
        local.local(&["kill", node]).code(0);
    }
    let (data, to) = (data_of(&local, 1), local.data.path().join("backup"));
    until("the advice", || local.client(&["cluster", "backup", arg(&to)]).code(1).err.contains("--data DIR"));
    local.local(&["kill", "1"]).code(0);

    let before = files(&data.join("groups"));
    let backup = ["cluster", "backup", arg(&to), "--data", arg(&data)];
    let refused = ledgermq(&backup).code(1);
    assert!(["g2", "wide", "--allow-missing"].iter().all(|word| refused.err.contains(word)), "{refused:?}");
    ledgermq(&[&backup[..], &["--allow-missing"]].concat()).code(0);
    assert_eq!(files(&data.join("groups")), before);

    let (copy, said) = restored(&to);
    assert!(said.err.contains("the backup lacks all messages of g2"), "{said:?}");
    let received = copy.client(&["receive", "orders", "--group", "audit", "--max", "20", "-o", "json"]);
    assert_eq!(received.code(0).out.matches("kept").count(), 20);
    copy.client(&["send", "wide", "--body", "in both groups", "--count", "20"]).code(0);
    assert_eq!(stored_in(&copy, "wide"), 20);
}

#[test]
fn a_receipt_of_a_lost_message_fits_no_new_one_after_a_restore_or_a_recovery() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "jobs", "--queues", "1"]).code(0);
    local.client(&["group", "create", "workers"]).code(0);
    let to = local.data.path().join("backup");
    local.client(&["cluster", "backup", arg(&to)]).code(0);
    let lease_new_job = |local: &Local| {
        local.client(&["send", "jobs", "--body", "job", "--timeout", "60s"]).code(0);
        let receive = "receive jobs -g workers --max 1 --wait 60s --receipts --lease 1h -o json";
        let job = local.client(&receive.split(' ').collect::<Vec<_>>()).code(0).json();
        job["receipt"].as_str().expect("a receipt").to_owned()
    };
    let acknowledge = |local: &Local, receipt: &str| {
        local.client(&["send", "jobs", "--body", "done", "--acknowledge", receipt, "--timeout", "60s"])
    };
    let (group, earlier) = (data_of(&local, 1).join("groups/g1"), local.data.path().join("earlier"));
    local.local(&["kill", "1"]).code(0);
    let copied = Command::new("cp").args(["-a", "--sparse=always"]).args([&group, &earlier]).status();
    assert!(copied.expect("cp runs").success());
    local.local(&["restart", "1"]).code(0);
    let mut lost = vec![lease_new_job(&local)];
    local.local(&["kill", "1"]).code(0);
    let mut continue_in = |local: &Local| {
        let receipt = lease_new_job(local);
        for old in &lost {
            acknowledge(local, old).code(1);
        }
        acknowledge(local, &receipt).code(0);
        lost.push(receipt);
    };

    // Two restores of one backup write the same bytes.
    for _ in 0..2 {
        continue_in(&restored(&to).0);
    }
    std::fs::remove_dir_all(&group).expect("removed");
    std::fs::rename(&earlier, &group).expect("moved back");
    ledgermq(&["cluster", "recover", "--data", arg(&data_of(&local, 1)), "--yes"]).code(0);
    local.local(&["restart", "1"]).code(0);
    continue_in(&local);
}

#[test]
fn r10_a_backup_with_a_lagging_catalog_does_not_allocate_ids_again() {
    let local = with_lagging_catalog();
    let (data, to) = (data_of(&local, 1), local.data.path().join("backup"));
    let backup = ["cluster", "backup", arg(&to), "--data", arg(&data)];
    assert!(ledgermq(&backup).code(1).err.contains("catalog is older"));
    ledgermq(&[&backup[..], &["--allow-missing"]].concat()).code(0);
    let (copy, _) = restored(&to);
    copy.client(&["topic", "create", "fresh"]).code(0);
    assert_eq!(stored_in(&copy, "fresh"), 0);
}

#[test]
fn a_broker_group_that_is_added_during_a_backup_is_in_it() {
    let (local, _) = Local::start(1, 1);
    // Only whole parts of 64 MiB are copied before the backup chooses its moment. At this rate one takes four seconds.
    local.client(&["send", "orders", "--body", &"x".repeat(100_000), "--count", "700"]).code(0);
    let to = local.data.path().join("backup");
    let args = ["cluster", "backup", arg(&to), "--rate", "16MiB", "--endpoint", &local.endpoint];
    let mut backup = command(&args).stdout(Stdio::null()).spawn().expect("the binary runs");
    let pid = backup.id();
    let signal = |name| testkit::signal(pid, name);
    until("the backup begins", || to.join("begun.json").exists());
    signal("STOP");
    let added = local.client(&["cluster", "add-groups"]);
    let sent = local.client(&["send", "wide", "--body", "in both groups", "--count", "20"]);
    signal("CONT");
    assert!(backup.wait().expect("it was started here").success());
    assert_eq!((added.code, sent.code), (0, 0), "{added:?} {sent:?}");
    let manifest = std::fs::read_to_string(to.join("manifest.json")).expect("a manifest");
    assert!(manifest.contains(r#""name":"g2""#), "{manifest}");
    restored(&to).0.client(&["send", "wide", "--body", "in both groups", "--count", "20"]).code(0);
}

#[test]
fn a_restore_names_the_topics_that_their_own_retention_would_empty() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "short", "--retention", "1s"]).code(0);
    local.client(&["topic", "create", "long", "--retention", "30d"]).code(0);
    let created = std::time::Instant::now();
    let to = local.data.path().join("backup");
    local.client(&["cluster", "backup", arg(&to)]).code(0);
    until("the retention has passed", || created.elapsed().as_secs() >= 2);
    let (_, said) = restored(&to);
    assert!(said.err.contains("these topics: short (--retention). "), "{said:?}");
}

#[test]
fn an_administrator_backs_up_a_cluster_with_access_control() {
    let local = Local::guarded(1);
    let to = local.data.path().join("backup");
    let mut backup = command(&["cluster", "backup", arg(&to), "--endpoint", &local.endpoint]);
    backup.env("LEDGERMQ_ACCESS_KEY", "admin");
    backup.env("LEDGERMQ_SECRET_KEY_FILE", local.data.path().join("access/admin-secret"));
    ended(backup).code(0);
    assert!(to.join("manifest.json").exists());
}

#[test]
fn a_running_cluster_rejects_a_member_that_was_restored_from_its_backup() {
    let (local, _) = Local::start(3, 1);
    let to = local.data.path().join("backup");
    local.client(&["cluster", "backup", arg(&to)]).code(0);
    local.local(&["kill", "3"]).code(0);
    std::fs::remove_dir_all(data_of(&local, 3)).expect("removed");
    let config = local.data.path().join("node3/node.toml");
    ledgermq(&["cluster", "restore", arg(&to), "--config", arg(&config)]).code(0);
    let field = |node, name: &str| {
        let identity = std::fs::read(data_of(&local, node).join("node.json")).expect("an identity");
        serde_json::from_slice::<serde_json::Value>(&identity).expect("JSON")[name]
            .as_u64()
            .expect("a number")
    };
    // Peers compare it in every call.
    assert_ne!(field(3, "tag"), field(1, "tag"));
    assert!(field(3, "version") >= 12, "a released program would replay the restored logs");
    let manifest = std::fs::read_to_string(to.join("manifest.json")).expect("a manifest");
    assert!(manifest.starts_with(r#"{"format":2,"#), "a released program would restore it: {manifest}");
}

/// Stands for every chain of causes through several broker groups, such as a retry and the offset that passes its message.
#[test]
fn a_backup_under_load_has_all_broker_groups_at_one_moment() {
    let (local, _) = Local::start(3, 2);
    let holders = ["first", "second"].map(|topic| {
        local.client(&["topic", "create", topic, "--queues", "1"]).code(0);
        local.client(&["send", topic, "--body", &"x".repeat(100_000), "--count", "5"]).code(0);
        local.client(&["topic", "describe", topic, "-o", "json"]).json()["queues"][0]["broker_group"].clone()
    });
    assert_ne!(holders[0], holders[1]);
    let to = local.data.path().join("backup");
    let args = ["cluster", "backup", arg(&to), "--rate", "300KiB", "--endpoint", &local.endpoint];
    let mut backup = command(&args).stdout(Stdio::null()).spawn().expect("the binary runs");
    while backup.try_wait().expect("it was started here").is_none() {
        for topic in ["first", "second"] {
            local.client(&["send", topic, "--body", "in turn"]).code(0);
        }
    }
    assert!(backup.wait().expect("it has ended").success());
    let (copy, _) = restored(&to);
    let (first, second) = (stored_in(&copy, "first"), stored_in(&copy, "second"));
    assert!(second >= 5 && (second..=second + 1).contains(&first), "{first} and {second} messages");
}
