//! Nodes that join and leave, as an operator does it: configurations without ids, `cluster add-node`, `remove-node`,
//! `replace-node`, `add-groups`, `drain`, and the health checks of a pod.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;

use serde_json::Value;
use testkit::{Machines, PATIENCE, ledgermq, until, until_more};

/// A thread that sends messages one after the other during a test. No send may fail.
struct Load {
    ended: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    sender: JoinHandle<u32>,
}

impl Load {
    pub(crate) fn start(machines: &Machines, number: usize) -> Load {
        let endpoint = machines.address(number, 0);
        let ended = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::<AtomicU64>::default();
        let (until, counted) = (ended.clone(), acknowledged.clone());
        let sender = std::thread::spawn(move || {
            let mut sent = 0;
            while !until.load(Ordering::Relaxed) {
                let body = format!("body {sent}");
                let send =
                    ["send", "orders", "--body", &body, "--message-group", "g", "--endpoint", &endpoint];
                ledgermq(&send).code(0);
                sent += 1;
                counted.fetch_add(1, Ordering::Relaxed);
            }
            sent
        });
        Load { ended, acknowledged, sender }
    }

    /// Waits for ten more messages, however fast this machine is.
    fn goes_on(&self) {
        until_more(&self.acknowledged, 10);
    }

    /// Stops sending, and returns the number of messages.
    fn end(self) -> u32 {
        self.ended.store(true, Ordering::Relaxed);
        self.sender.join().expect("no send failed")
    }
}

#[test]
fn a_cluster_without_ids_grows_loses_a_disk_and_shrinks_under_load() {
    let mut machines = Machines::founded();
    machines.cli(1, &["topic", "create", "orders", "--type", "fifo"]).code(0);
    machines.cli(1, &["group", "create", "readers", "--fifo"]).code(0);
    let load = Load::start(&machines, 1);
    load.goes_on();

    machines.start(4);
    let joined = machines.cli(2, &["cluster", "add-node", "n4", "-o", "json"]).code(0).json();
    assert_eq!((&joined["node"]["id"], joined["votes"].as_array().map(Vec::len)), (&4.into(), Some(0)));
    until("node 4 has started", || machines.passes(4, "/startupz"));
    machines.start(5);
    let joined = machines.cli(2, &["cluster", "add-node", "n5"]).code(0);
    assert!(joined.out.contains("node 5 (n5) has joined; voter in meta, g1"), "{joined:?}");
    assert_eq!(machines.voters(3), [[1, 2, 3, 4, 5], [1, 2, 3, 4, 5]]);
    load.goes_on();

    // The node lost its disk. It must join again without any command.
    machines.wipe(3);
    machines.start(3);
    machines.cli(1, &["cluster", "add-node", "n3", "--wait", "2m"]).code(0);
    let deadline = Instant::now() + PATIENCE;
    while machines.status(1)["nodes"].as_array().expect("nodes").len() != 5 {
        assert!(Instant::now() < deadline, "the lost node is still listed: {}", machines.status(1));
    }
    assert_eq!(machines.voters(1), [[1, 2, 4, 5, 6], [1, 2, 4, 5, 6]]);
    load.goes_on();

    let unasked = machines.cli(1, &["cluster", "remove-node", "n5"]).code(2);
    assert!(unasked.err.contains("--yes"), "{unasked:?}");
    let removed = machines.cli(1, &["cluster", "remove-node", "n5", "--yes", "-o", "json"]).code(0).json();
    let groups = removed["groups"].as_array().expect("groups");
    let is_odd = |group: &Value| group["voters"].as_array().is_some_and(|voters| voters.len() == 3);
    assert!(groups.len() == 2 && groups.iter().all(is_odd), "{removed}");
    assert_eq!(machines.exit_code(5), Some(1), "{}", machines.log(5));
    assert!(machines.log(5).contains("the cluster removed this node"), "{}", machines.log(5));
    machines.cli(1, &["cluster", "replace-node", "n2", "n4", "--yes"]).code(0);
    machines.exit_code(2);
    assert_eq!(machines.voters(1), [[1, 4, 6], [1, 4, 6]]);
    load.goes_on();

    let added = machines.cli(4, &["cluster", "add-groups", "2"]).code(0);
    assert!(added.out.contains("added g2, g3"), "{added:?}");
    let drained = machines.cli(1, &["cluster", "drain", "--wait", "20s"]).code(0);
    assert!(
        drained.out.contains("this node led no groups") || drained.out.contains("other nodes lead"),
        "{drained:?}"
    );
    let leaders: Vec<u64> = testkit::until_ok(|| {
        let status = machines.status(4);
        let groups = status["groups"].as_array().expect("groups");
        let leaders: Option<Vec<u64>> = groups.iter().map(|group| group["leader"].as_u64()).collect();
        leaders.ok_or(status)
    });
    assert!(!leaders.contains(&1), "{leaders:?}");

    load.goes_on();
    let sent = load.end();
    let received = machines
        .cli(4, &["receive", "orders", "--group", "readers", "--max", &sent.to_string(), "-o", "json"]);
    let bodies: Vec<String> = received.code(0).out.lines().map(body).collect();
    assert_eq!(bodies, (0..sent).map(|number| format!("body {number}")).collect::<Vec<_>>());
}

/// The body in an output line of `receive`.
fn body(line: &str) -> String {
    let message: Value = serde_json::from_str(line).expect("JSON");
    message["body"].as_str().expect("a body").to_owned()
}

#[test]
fn who_waits_for_a_node_that_does_not_come_is_told_how_to_start_it() {
    let machines = Machines::founded();
    let waited = machines.cli(1, &["cluster", "add-node", "n9", "--wait", "1s"]).code(1);
    assert!(
        waited.err.contains("node n9 has not contacted the cluster") && waited.err.contains("cluster.seeds"),
        "{waited:?}"
    );
    let gone = machines.cli(1, &["cluster", "remove-node", "n9", "--yes"]).code(1);
    assert!(gone.err.contains("there is no node n9"), "{gone:?}");
}

#[test]
fn new_broker_groups_warn_of_a_disk_that_was_not_checked() {
    let mut machines = Machines::founded();
    // The fourth node has no vote, so a broker group can begin without it.
    machines.start(4);
    machines.cli(1, &["cluster", "add-node", "n4"]).code(0);
    machines.kill(4);
    let added = machines.cli(1, &["cluster", "add-groups"]).code(0);
    assert!(added.err.contains("node 4 (n4) does not answer, so its disk was not checked"), "{added:?}");
}
