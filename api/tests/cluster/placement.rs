//! Broker groups on chosen nodes: the other nodes must serve clients for them too.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use testkit::{Local, PATIENCE, STEADY, until, until_more};

/// Messages between two events. Every second one is for `g2`.
const SENT_BETWEEN: u64 = 20;

/// Starts five nodes. `g2` is on the first three.
fn placed(environment: &[(&str, &str)]) -> Local {
    let (local, _) = Local::start_with(5, 1, environment);
    let added = local.client_of(5, &["cluster", "add-groups", "--nodes", "node1,node2,3", "-o", "json"]);
    assert_eq!(added.code(0).json()["groups"], json!(["g2"]));
    // The topic has a queue in g1, which is on all nodes, and one in g2.
    local.client_of(4, &["topic", "create", "orders", "--queues", "2"]).code(0);
    local.client_of(4, &["group", "create", "readers"]).code(0);
    local
}

/// A group in the cluster status.
pub fn group(local: &Local, name: &str) -> Value {
    group_at(local, 5, name)
}

/// A group in the cluster status of this node.
pub fn group_at(local: &Local, node: u64, name: &str) -> Value {
    let status = local.client_of(node, &["cluster", "status", "-o", "json"]).code(0).json();
    let groups = status["groups"].as_array().expect("groups").clone();
    groups.into_iter().find(|group| group["name"] == name).unwrap_or_else(|| panic!("no {name}: {status}"))
}

/// The directory of a node's replica.
pub fn dir(local: &Local, node: u64, group: &str) -> PathBuf {
    local.data.path().join(format!("node{node}/data/groups/{group}"))
}

/// Receives at this node until all sent messages have arrived.
pub fn receive_all(local: &Local, node: u64, sent: &BTreeSet<String>) {
    let (mut bodies, deadline) = (BTreeSet::new(), Instant::now() + PATIENCE);
    while bodies != *sent {
        assert!(bodies.is_subset(sent), "received {bodies:?}, but sent {sent:?}");
        assert!(
            Instant::now() < deadline,
            "these messages do not arrive: {:?}: {}",
            sent - &bodies,
            local.client_of(node, &["group", "describe", "readers", "-o", "json"]).out
        );
        let received = local.client_of(
            node,
            &["receive", "orders", "--group", "readers", "--max", "32", "--wait", "2s", "-o", "json"],
        );
        assert!([0, 3].contains(&received.code), "{received:?}");
        bodies.extend(received.out.lines().map(|line| {
            let message: Value = serde_json::from_str(line).expect("JSON");
            message["body"].as_str().expect("a body").to_owned()
        }));
    }
}

#[test]
fn who_does_not_hold_a_group_serves_it_while_its_leader_is_killed() {
    let local = placed(&[]);
    assert_eq!(group(&local, "g2")["placement"], json!([1, 2, 3]));
    assert_eq!(group(&local, "g2")["replicas"].as_array().map(Vec::len), Some(3));
    assert_eq!(group(&local, "g1")["placement"], Value::Null);
    assert!(dir(&local, 3, "g2").exists() && !dir(&local, 5, "g2").exists());

    let (ended, counted) = (AtomicBool::new(false), AtomicU64::new(0));
    let sent = std::thread::scope(|scope| {
        let load = |node: u64| {
            let (local, ended, counted) = (&local, &ended, &counted);
            scope.spawn(move || {
                let mut sent = BTreeSet::new();
                let mut longest = Duration::ZERO;
                while !ended.load(Ordering::Relaxed) {
                    let (body, began) = (format!("{node} {}", sent.len()), Instant::now());
                    local.client_of(node, &["send", "orders", "--body", &body, "--timeout", "30s"]).code(0);
                    longest = longest.max(began.elapsed());
                    sent.insert(body);
                    counted.fetch_add(1, Ordering::Relaxed);
                }
                println!("the longest send through node {node} took {longest:?}");
                sent
            })
        };
        let loads = [load(4), load(5)];
        until_more(&counted, SENT_BETWEEN);
        for _ in 0..2 {
            let leader = local.leader("g2");
            local.local(&["kill", &leader.to_string()]).code(0);
            until_more(&counted, SENT_BETWEEN);
            local.local(&["restart", &leader.to_string()]).code(0);
        }
        ended.store(true, Ordering::Relaxed);
        loads.into_iter().flat_map(|load| load.join().expect("no send failed")).collect::<BTreeSet<_>>()
    });
    assert!(sent.len() > 20, "only {} messages were sent", sent.len());
    receive_all(&local, 5, &sent);
    assert!(!dir(&local, 4, "g2").exists(), "a node created a replica that it should not have");
}

#[test]
fn what_looks_at_all_groups_looks_at_those_that_are_elsewhere() {
    let local = placed(&[STEADY]);
    for body in ["a", "b", "c", "d", "e", "f"] {
        local.client_of(5, &["send", "orders", "--body", body, "--key", body]).code(0);
    }
    let described = local.client_of(5, &["topic", "describe", "orders", "-o", "json"]).code(0).json();
    let ends = described["queues"].as_array().expect("queues").iter();
    assert_eq!(ends.filter_map(|queue| queue["next_offset"].as_u64()).sum::<u64>(), 6, "{described}");
    for body in ["a", "b", "c", "d", "e", "f"] {
        local.client_of(5, &["message", "query", "orders", "--key", body, "-o", "json"]).code(0);
    }
    receive_all(&local, 4, &["a", "b", "c", "d", "e", "f"].map(str::to_owned).into());
    local.client_of(5, &["group", "describe", "readers"]).code(0);
    local.client_of(5, &["cluster", "digest", "--wait", "30s"]).code(0);
    local.client_of(5, &["cluster", "doctor"]).code(0);
    local.client_of(5, &["cluster", "transfer-leader", "g2", "--to", "node3"]).code(0);
    assert_eq!(local.leader("g2"), 3);
    let backup = local.data.path().join("backup");
    local.client_of(5, &["cluster", "backup", backup.to_str().expect("UTF-8")]).code(0);

    // A node without a replica of `g2` restarts without creating one, and can be removed.
    local.local(&["restart", "5"]).code(0);
    local.client_of(5, &["send", "orders", "--body", "again"]).code(0);
    assert!(!dir(&local, 5, "g2").exists());
    local.client_of(1, &["cluster", "remove-node", "node5", "--yes"]).code(0);
    let removed = local.client_of(1, &["cluster", "remove-node", "node3", "--yes"]).code(0);
    assert!(removed.out.contains("node 4 is now a voter in meta, g1, g2"), "{removed:?}");
    assert_eq!(group_at(&local, 1, "g2")["placement"], json!([1, 2, 4]));
}

/// The answer of the first node's HTTP port.
fn http_get(local: &Local, path: &str) -> String {
    let status = local.status();
    let address = status["nodes"][0]["http"].as_str().expect("an address");
    let mut stream = TcpStream::connect(address).expect("it listens");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

#[test]
fn a_group_whose_only_node_is_down_is_reported_and_takes_no_other_node_out_of_service() {
    let (local, _) = Local::start(3, 1);
    local.client(&["cluster", "add-groups", "--nodes", "node3"]).code(0);
    local.client(&["group", "create", "readers"]).code(0);
    let is_in_g2 = |topic: &&str| {
        local.client(&["topic", "create", topic, "--queues", "1"]).code(0);
        let described = local.client(&["topic", "describe", topic, "-o", "json"]).code(0).json();
        described["queues"][0]["broker_group"] == "g2"
    };
    let topic = ["a", "b", "c", "d"].into_iter().find(is_in_g2).expect("a topic in g2");
    local.client(&["topic", "create", "both", "--queues", "2"]).code(0);
    local.local(&["kill", "3"]).code(0);
    let until = |path: &str, is_good: &dyn Fn(&str) -> bool| {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let answer = http_get(&local, path);
            if is_good(&answer) {
                return;
            }
            assert!(Instant::now() < deadline, "{path}: {answer}");
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    // From then on the node knows that g2 has no leader.
    until("/metrics", &|page| {
        let mut lines = page.lines().filter(|line| line.starts_with("ledgermq_raft_has_leader{"));
        lines.any(|line| line.contains("group=\"g2\"") && line.ends_with(" 0"))
    });
    until("/readyz", &|answer| answer.starts_with("HTTP/1.1 200"));
    // There may be messages. A command that hears this too late from a busy node says that none arrived.
    let is_told = |_| {
        let received = local.client(&["receive", topic, "--group", "readers", "--wait", "6s"]);
        received.code == 1 && received.err.contains("g2 has no leader")
    };
    assert!((0..6).any(is_told), "it says that there are no messages");
    // The answers of g1 must not hide that g2 gives none.
    for wait in ["1s", "6s"] {
        let silent = local.client(&["receive", "both", "--group", "readers", "--wait", wait]).code(3);
        assert!(
            silent.err.contains("g2 has no leader") && !silent.err.contains("last receive"),
            "{silent:?}"
        );
    }
}

#[test]
fn broker_groups_are_not_placed_where_they_cannot_be() {
    let (local, _) = Local::start(3, 1);
    for (nodes, why) in [
        ("node1,node2", "one, three or five nodes"),
        ("node1,node2,node9", "there is no node node9"),
        ("node1,1,2", "2 are named"),
    ] {
        let refused = local.client(&["cluster", "add-groups", "--nodes", nodes]).code(1);
        assert!(refused.err.contains(why), "{refused:?}");
    }
    local.local(&["kill", "3"]).code(0);
    let refused = local.client(&["cluster", "add-groups", "--nodes", "1,2,3"]).code(1);
    assert!(refused.err.contains("node 3 does not answer"), "{refused:?}");
}

#[test]
fn the_removal_of_a_node_without_a_vote_adds_no_second_voter() {
    let (local, _) = Local::start(4, 1);
    local.client(&["cluster", "add-groups", "--nodes", "3"]).code(0);
    // The nodes and votes are then those of an interrupted move from node 3 to node 4.
    local.client(&["cluster", "add-voter", "4", "--group", "g2"]).code(0);
    local.client(&["cluster", "remove-voter", "4", "--group", "g2", "--yes"]).code(0);
    local.local(&["kill", "4"]).code(0);
    local.client(&["cluster", "remove-node", "4", "--yes"]).code(0);
    until("one replica", || group_at(&local, 1, "g2")["placement"] == json!([3]));
}

#[test]
fn a_removed_replica_moves_to_a_free_node_although_another_replica_has_no_vote() {
    let (local, _) = Local::start(4, 1);
    local.client(&["cluster", "add-groups", "--nodes", "1,2,3"]).code(0);
    local.client(&["cluster", "remove-voter", "3", "--group", "g2", "--yes"]).code(0);
    local.client(&["cluster", "remove-node", "2", "--yes"]).code(0);
    until("three replicas", || group_at(&local, 1, "g2")["placement"] == json!([1, 3, 4]));
}

#[test]
fn a_move_to_the_same_node_drops_no_replica() {
    let (local, _) = Local::start(3, 1);
    local.client(&["cluster", "add-groups", "--nodes", "1"]).code(0);
    local.client(&["cluster", "add-voter", "2", "--group", "g2"]).code(0);
    let refused =
        local.client(&["cluster", "move-replica", "g2", "--from", "1", "--to", "1", "--yes"]).code(1);
    assert!(refused.err.contains("node 1 already has g2"), "{refused:?}");
    assert_eq!(group_at(&local, 1, "g2")["placement"], json!([1, 2]));

    let replaced = local.client(&["cluster", "replace-node", "2", "3", "--yes"]).code(0);
    assert!(
        replaced.out.contains("only two voters are left in") && replaced.out.contains("g2"),
        "{replaced:?}"
    );
}
