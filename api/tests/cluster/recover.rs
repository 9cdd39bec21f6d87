//! After a lost majority, `cluster recover` continues from one intact node.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use testkit::{Ended, Local, Machines, free_base_port, ledgermq, until, until_ok};

/// The data directory of a node.
pub(crate) fn data_of(local: &Local, node: u64) -> PathBuf {
    local.data.path().join(format!("node{node}/data"))
}

/// A path as an argument.
pub(crate) fn arg(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// The number of messages that a topic ever had, from the output of `topic describe`.
pub(crate) fn stored(described: Ended) -> u64 {
    let described = described.code(0).json();
    let queues = described["queues"].as_array().expect("queues").iter();
    queues.filter_map(|queue| queue["next_offset"].as_u64()).sum()
}

/// Kills nodes 2 and 3, the only voters of `g1`, and recovers `g1` on node 2. Node 1 has a replica without a vote.
pub(crate) fn lose_and_recover_g1(local: &Local) {
    // A recovery is refused if node 1 has an entry that node 2 lacks. So node 1 misses a write, which needs both voters.
    local.local(&["kill", "1"]).code(0);
    local.client_of(2, &["send", "missed-by-node-1", "--timeout", "60s"]).code(0);
    for node in ["2", "3"] {
        local.local(&["kill", node]).code(0);
    }
    local.local(&["restart", "1"]).code(0);
    until_ok(|| match recover_g1(local, 2) {
        done if done.code == 0 => Ok(()),
        refused => Err(refused),
    });
    local.local(&["restart", "2"]).code(0);
}

fn recover(data: &Path, more: &[&str]) -> Ended {
    ledgermq(&[&["cluster", "recover", "--data", arg(data)], more].concat())
}

/// Recovers `g1` on a stopped node, and asks node 1 about it.
fn recover_g1(local: &Local, node: u64) -> Ended {
    recover(&data_of(local, node), &["--group", "g1", "--yes", "--endpoint", &local.endpoint_of(1)])
}

/// Stops the only node of a cluster with messages of a topic `late`, which its `meta` does not have.
pub(crate) fn with_lagging_catalog() -> Local {
    let (local, _) = Local::start(1, 1);
    let send = ["send", "late", "--body", "of another topic", "--count", "8"];
    hide_from_catalog(&local, &[&send]);
    local
}

/// Runs the commands, stops the only node, and returns its `meta` to the state before them.
pub(crate) fn hide_from_catalog(local: &Local, commands: &[&[&str]]) {
    let (meta, earlier) = (data_of(local, 1).join("groups/meta"), local.data.path().join("earlier"));
    local.local(&["kill", "1"]).code(0);
    let copied = Command::new("cp").args(["-a", "--sparse=always"]).args([&meta, &earlier]).status();
    assert!(copied.expect("cp runs").success());
    local.local(&["restart", "1"]).code(0);
    for command in commands {
        local.client(command).code(0);
    }
    local.local(&["kill", "1"]).code(0);
    std::fs::remove_dir_all(&meta).expect("removed");
    std::fs::rename(&earlier, &meta).expect("moved back");
}

#[test]
fn one_node_of_three_continues_as_a_new_cluster_that_grows_again() {
    let mut machines = Machines::founded();
    machines.cli(1, &["topic", "create", "orders", "--queues", "1"]).code(0);
    machines.cli(1, &["send", "orders", "--body", "kept", "--count", "20"]).code(0);
    let receive =
        |max, wait| ["receive", "orders", "--group", "readers", "--max", max, "--wait", wait, "-o", "json"];
    machines.cli(1, &receive("5", "60s")).code(0);
    machines.until_applied("g1", 1);
    until("an id", || (1..=3).all(|number| machines.status(number)["cluster_id"].is_string()));
    let old_id = machines.status(1)["cluster_id"].clone();
    assert!(old_id.is_string(), "{old_id}");
    let data = PathBuf::from(machines.data(1));
    assert!(recover(&data, &["--yes"]).code(1).err.contains("stop the node first"));
    (1..=3).for_each(|number| machines.kill(number));

    let identity = || std::fs::read(data.join("node.json")).expect("an identity");
    let before = identity();
    let plan = recover(&data, &["--dry-run", "-o", "json"]).code(0).json();
    assert_eq!((&plan["groups"][0]["voters"], &plan["recovered"]), (&json!([1, 2, 3]), &json!(false)));
    assert!(recover(&data, &[]).code(2).err.contains("--yes"));
    assert_eq!(identity(), before);
    std::fs::write(data.join("groups/g1/rejoining"), "in doubt\n").expect("written");
    // A directory in the place of a file interrupts the recovery after the new tag is written.
    let obstacle = data.join("run.json.new");
    std::fs::remove_file(&obstacle).ok();
    std::fs::create_dir(&obstacle).expect("created");
    assert_ne!(recover(&data, &["--yes"]).code, 0);
    std::fs::remove_dir(&obstacle).expect("removed");
    machines.start(1);
    assert_eq!(machines.exit_code(1), Some(2));
    assert!(machines.log(1).contains("was interrupted"), "{}", machines.log(1));
    // A recovery that has ended can be repeated, too.
    for _ in 0..2 {
        let done = recover(&data, &["--yes"]).code(0);
        assert!(done.out.contains("1. Stop the consumers"), "{done:?}");
        assert!(done.out.contains("2. Save the node's messages"), "{done:?}");
    }

    // The old majority returns, and elects its own leaders. They must not reach the recovered node.
    (1..=3).for_each(|number| machines.start(number));
    machines.until_ready(&[1]);
    machines.cli(2, &["send", "orders", "--body", "of the old cluster", "--timeout", "60s"]).code(0);
    until("a new id", || machines.status(1)["cluster_id"].is_string());
    assert_ne!(machines.status(1)["cluster_id"], old_id);
    assert_eq!(machines.voters(1), [[1], [1]]);
    let rest = machines.cli(1, &receive("15", "60s")).code(0).out;
    assert_eq!((rest.lines().count(), rest.matches("kept").count()), (15, 15), "{rest}");
    machines.cli(1, &receive("1", "2s")).code(3);

    for number in [2, 3] {
        machines.wipe(number);
    }
    [2, 3].into_iter().for_each(|number| machines.start(number));
    until("three voters", || machines.voters(1) == [[1, 4, 5], [1, 4, 5]]);
    machines.kill(1);
    machines.cli(2, &["send", "orders", "--body", "later", "--timeout", "60s"]).code(0);
    assert_eq!(stored(machines.cli(3, &["topic", "describe", "orders", "-o", "json"])), 21);
}

#[test]
fn one_broker_group_continues_inside_its_cluster() {
    let (local, _) = Local::start(3, 1);
    local.client(&["cluster", "remove-voter", "1", "--group", "g1", "--yes"]).code(0);
    local.client(&["send", "orders", "--body", "kept", "--count", "20"]).code(0);
    let id = || local.client(&["cluster", "status", "-o", "json"]).code(0).json()["cluster_id"].clone();
    let before = id();
    for node in ["3", "2"] {
        local.local(&["kill", node]).code(0);
    }
    // A replica that is being rebuilt lacks entries.
    let marker = data_of(&local, 3).join("groups/g1/rejoining");
    std::fs::write(marker, "").expect("written");
    let refused = recover_g1(&local, 3).code(1);
    assert!(refused.err.contains("not complete"), "{refused:?}");

    let done = recover_g1(&local, 2).code(0);
    assert!(done.out.contains("2. Stop the producers until g1"), "{done:?}");
    local.local(&["restart", "2"]).code(0);
    local.client(&["send", "orders", "--body", "later", "--timeout", "60s"]).code(0);
    assert_eq!(stored(local.client(&["topic", "describe", "orders", "-o", "json"])), 21);
    assert_eq!(id(), before);
    local.client(&["cluster", "remove-node", "3", "--yes"]).code(0);
}

#[test]
fn a_recovered_broker_group_gets_three_replicas_when_its_lost_nodes_are_removed() {
    let (local, _) = Local::start(5, 1);
    local.client(&["cluster", "add-groups", "--nodes", "3,4,5"]).code(0);
    local.client(&["topic", "create", "orders", "--broker-group", "g2"]).code(0);
    local.client(&["send", "orders", "--timeout", "60s"]).code(0);
    local.until_applied("g2", 3);
    for node in ["5", "4", "3"] {
        local.local(&["kill", node]).code(0);
    }
    let args = ["--group", "g2", "--yes", "--endpoint", &local.endpoint_of(1)];
    until("the recovery", || recover(&data_of(&local, 3), &args).code == 0);
    local.local(&["restart", "3"]).code(0);
    local.client(&["send", "orders", "--timeout", "60s"]).code(0);
    for node in ["4", "5"] {
        local.client(&["cluster", "remove-node", node, "--yes"]).code(0);
    }
    until("three replicas", || {
        crate::cluster::placement::group_at(&local, 1, "g2")["placement"] == json!([1, 2, 3])
    });
}

#[test]
fn a_broker_group_is_recovered_only_if_it_is_lost_and_from_its_best_replica() {
    let (local, _) = Local::start(5, 1);
    local.local(&["kill", "5"]).code(0);
    local
        .client(&["send", "orders", "--body", "missed by node 5", "--count", "20", "--timeout", "60s"])
        .code(0);
    assert!(recover_g1(&local, 5).code(1).err.contains("g1 has not lost its majority"));
    let unasked = ["--group", "g1", "--yes", "--endpoint", &format!("127.0.0.1:{}", free_base_port(1))];
    assert!(recover(&data_of(&local, 5), &unasked).code(4).err.contains("Name a running node"));

    local.lead("g1", 1);
    for node in ["2", "3", "4"] {
        local.local(&["kill", node]).code(0);
    }
    until("the better replica is named", || recover_g1(&local, 5).code(1).err.contains("stop node 1"));
    // Node 5 alone may only be cut off from the others.
    local.local(&["kill", "1"]).code(0);
    local.local(&["restart", "5"]);
    let alone = ["--group", "g1", "--yes", "--endpoint", &local.endpoint_of(5)];
    until("the refusal", || recover(&data_of(&local, 1), &alone).err.contains("no majority of meta"));
}

#[test]
fn r10_a_new_topic_does_not_get_the_messages_of_one_that_the_catalog_missed() {
    let local = with_lagging_catalog();
    let (data, saved) = (data_of(&local, 1), local.data.path().join("saved.jsonl"));
    let refused = local.local(&["restart", "1"]).code(1);
    assert!(
        refused.err.contains("is older than the rest of the data directory, or lacks the stamp"),
        "{refused:?}"
    );
    assert!(recover(&data, &["--yes"]).code(1).err.contains("ledgermq log salvage"));
    ledgermq(&["log", "salvage", arg(&data), "--to", arg(&saved)]).code(0);
    assert_eq!(std::fs::read_to_string(saved).expect("UTF-8").lines().count(), 8);
    let done = recover(&data, &["--yes", "--discard-unknown-topics", "-o", "json"]).code(0).json();
    assert_eq!(done["missing"]["unknown_topics"], 1, "{done}");
    local.local(&["restart", "1"]).code(0);
    local.client(&["topic", "create", "fresh"]).code(0);
    assert_eq!(stored(local.client(&["topic", "describe", "fresh", "-o", "json"])), 0);
}

#[test]
fn a_recovery_names_a_topic_with_messages_in_queues_that_the_catalog_missed() {
    let (local, _) = Local::start(1, 1);
    for topic in ["grown", "same"] {
        local.client(&["topic", "create", topic, "--queues", "1"]).code(0);
        local.client(&["send", topic, "--body", "early"]).code(0);
    }
    let grow = ["topic", "update", "grown", "--queues", "4"];
    let send = ["send", "grown", "--body", "late", "--count", "40"];
    hide_from_catalog(&local, &[&grow, &send]);
    let shown = recover(&data_of(&local, 1), &["--dry-run"]).code(0);
    assert!(shown.out.contains("Missing: the newest queues of grown"), "{shown:?}");
    assert!(!shown.out.contains("queues of same"), "{shown:?}");
    let (data, to) = (data_of(&local, 1), local.data.path().join("backup"));
    let saved = ledgermq(&["cluster", "backup", arg(&to), "--data", arg(&data)]).code(0);
    assert!(saved.err.contains("lacks the newest queues of grown"), "{saved:?}");
}
