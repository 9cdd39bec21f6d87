//! A rolling upgrade from an older version, one node after the other, while clients work.

use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use serde_json::Value;
use testkit::{Ended, Local, PATIENCE, by, ended, ledgermq, skipped, until_more};

/// The variable with the path of the older version's binary: the last merged one, which a check stores.
const PREVIOUS: &str = "LEDGERMQ_PREVIOUS";
/// Messages between two restarts, so that each restart happens during traffic.
const SENT_BETWEEN: u64 = 20;

/// Sends messages, with commands of both versions in turn.
#[derive(Default)]
struct Load {
    /// The address for the older commands, locked while one runs. A released command fails if its node stops during its first
    /// call, so it must go to a node that stays. The commands of this version always go to the first node.
    older_endpoint: Mutex<String>,
    sent: AtomicU64,
    ended: AtomicBool,
}

impl Load {
    fn run(&self, previous: &str, endpoint: &str) {
        while !self.ended.load(Ordering::Relaxed) {
            let number = self.sent.load(Ordering::Relaxed);
            let body = number.to_string();
            let args = ["send", "orders", "--body", &body, "--message-group", "one", "--endpoint"];
            let sent = match number % 2 {
                0 => ledgermq(&[&args[..], &[endpoint]].concat()),
                _ => {
                    let older_endpoint = self.older_endpoint.lock().unwrap();
                    ended(by(previous, &[&args[..], &[older_endpoint.as_str()]].concat()))
                }
            };
            sent.code(0);
            self.sent.store(number + 1, Ordering::Relaxed);
        }
    }

    fn until_more(&self) {
        until_more(&self.sent, SENT_BETWEEN);
    }
}

/// Ends the load when it is dropped. Otherwise a failed assertion would wait for the sending thread for ever.
struct Running<'a>(&'a Load);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.ended.store(true, Ordering::Relaxed);
    }
}

fn restarted_by(previous: &str, local: &Local, node: u64) -> Ended {
    let data = local.data.path().to_str().expect("UTF-8");
    ended(by(previous, &["local", "restart", &node.to_string(), "--data", data]))
}

fn level(local: &Local) -> Value {
    local.client(&["cluster", "feature-level", "-o", "json"]).code(0).json()
}

#[test]
fn nodes_of_two_versions_are_one_cluster_until_the_feature_level_is_raised() {
    let Ok(previous) = std::env::var(PREVIOUS) else {
        return skipped(&format!("set {PREVIOUS} to the binary of an earlier version to upgrade from"));
    };
    let known = Command::new(&previous).arg("--version").output();
    assert!(known.is_ok_and(|known| known.status.success()), "{PREVIOUS}: {previous} does not run");
    let (local, _) = Local::start_by(&previous, 3, 2);
    local.client(&["topic", "create", "orders", "--type", "fifo"]).code(0);
    local.client(&["group", "create", "readers", "--fifo"]).code(0);
    let load = Load { older_endpoint: Mutex::new(local.endpoint.clone()), ..Load::default() };
    std::thread::scope(|scope| {
        let sending = scope.spawn(|| load.run(&previous, &local.endpoint));
        let running = Running(&load);
        load.until_more();
        // Upgrade a node and go back: this works until the feature level is raised.
        local.restart_with(2, &[]);
        load.until_more();
        restarted_by(&previous, &local, 2).code(0);
        load.until_more();
        for node in [3, 2] {
            local.restart_with(node, &[]);
            load.until_more();
        }
        let held = local.client(&["cluster", "feature-level", "--raise", "--yes"]).code(0).err;
        *load.older_endpoint.lock().unwrap() = local.endpoint_of(2);
        local.restart_with(1, &[]);
        load.until_more();
        let before = level(&local);
        local.client(&["cluster", "feature-level", "--raise", "--yes"]).code(0);
        let after = level(&local);
        println!("{before}, and after the upgrade {after}");
        load.until_more();
        if before["feature_level"] != after["feature_level"] {
            assert!(held.contains("warning: node 1 (") && !held.contains("warning: node 2 ("), "{held}");
            restarted_by(&previous, &local, 3).code(1);
            let said = local.log_of(3);
            // Every node notes the level in node.json before the raise.
            let by_file = format!("node.json has version {};", after["feature_level"]);
            assert!(said.contains(&by_file), "{said}");
            local.restart_with(3, &[]);
            load.until_more();
        }
        drop(running);
        sending.join().expect("no send failed");
    });
    let sent = load.sent.load(Ordering::Relaxed);
    let (mut read, deadline) = (0, Instant::now() + PATIENCE);
    while read < sent {
        assert!(Instant::now() < deadline, "received {read} of {sent} messages");
        let max = (sent - read).min(32).to_string();
        let args = ["receive", "orders", "--group", "readers", "--max", &max, "--wait", "60s", "-o", "json"];
        for message in local.client(&args).code(0).out.lines() {
            let message: Value = serde_json::from_str(message).expect("a line of JSON for each message");
            assert_eq!(message["body"], read.to_string(), "after {read} of {sent}");
            read += 1;
        }
    }
    local.client(&["receive", "orders", "--group", "readers", "--wait", "2s"]).code(3);
}
