//! No leadership and no quorum goes to a node that has just stopped answering, although it still counts as connected.

use testkit::{Local, STEADY, signal};

/// Three nodes, of which the first leads both Raft groups. Returns the process of the third one, too.
fn led_by_the_first() -> (Local, u32) {
    let (local, started) = Local::start_with(3, 1, &[STEADY]);
    local.client_of(1, &["topic", "create", "orders"]).code(0);
    ["meta", "g1"].iter().for_each(|group| local.lead(group, 1));
    (local, started["nodes"][2]["pid"].as_u64().expect("a process") as u32)
}

/// Freezes the third node while it has all entries. Then `command` must fail, and `g1` must still store a message.
fn fails_and_stops_nothing(local: &Local, pid: u32, command: &[&str]) {
    local.until_applied("g1", 3);
    signal(pid, "STOP");
    let changed = local.client(command);
    let sent = local.client(&["send", "orders", "--body", "there is a quorum", "--timeout", "30s"]);
    signal(pid, "CONT");
    assert_ne!(changed.code, 0, "{changed:?}");
    sent.code(0);
}

/// The drained node would not campaign after a failed transfer.
#[test]
fn a_transfer_to_a_frozen_node_is_no_success() {
    let (local, pid) = led_by_the_first();
    local.client_of(2, &["cluster", "drain"]).code(0);
    fails_and_stops_nothing(&local, pid, &["cluster", "transfer-leader", "g1", "--to", "3"]);
}

#[test]
fn a_voter_keeps_its_vote_if_the_quorum_would_need_a_frozen_node() {
    let (local, pid) = led_by_the_first();
    let remove = ["cluster", "remove-voter", "2", "--group", "g1", "--yes", "--wait", "5s"];
    fails_and_stops_nothing(&local, pid, &remove);
}

#[test]
fn a_frozen_node_does_not_become_the_second_voter() {
    let (local, pid) = led_by_the_first();
    for node in ["2", "3"] {
        local.client_of(1, &["cluster", "remove-voter", node, "--group", "g1", "--yes"]).code(0);
    }
    fails_and_stops_nothing(&local, pid, &["cluster", "add-voter", "3", "--group", "g1", "--wait", "5s"]);
}
