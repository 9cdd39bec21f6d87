//! Nodes that join and leave, as an operator does it: configurations without ids, `cluster add-node`, `remove-node`,
//! `replace-node`, `add-groups`, `drain`, and the health checks of a pod.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::cli_process::ports::free_base_port;
use crate::cli_process::{Ended, command, ledgermq, until_more};

const PATIENCE: Duration = Duration::from_secs(60);

/// Nodes `n1`, `n2`, ... on this machine. The first three are the seeds.
pub(crate) struct Crowd {
    dir: tempfile::TempDir,
    base: u16,
    nodes: Vec<Option<Child>>,
}

impl Crowd {
    /// Starts the seeds.
    pub(crate) fn found() -> Crowd {
        let dir = tempfile::tempdir().expect("a directory");
        let mut crowd = Crowd { dir, base: free_base_port(6), nodes: (0..6).map(|_| None).collect() };
        for number in 1..=3 {
            crowd.start(number);
        }
        for number in 1..=3 {
            crowd.until(number, "/readyz", true);
        }
        crowd
    }

    fn port(&self, number: u16, offset: u16) -> u16 {
        self.base + 10 * (number - 1) + offset
    }

    pub(crate) fn data(&self, number: u16) -> PathBuf {
        self.dir.path().join(format!("data{number}"))
    }

    pub(crate) fn log(&self, number: u16) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("log{number}"))).unwrap_or_default()
    }

    pub(crate) fn start(&mut self, number: u16) {
        let at = |offset| format!("127.0.0.1:{}", self.port(number, offset));
        let seeds = [1, 2, 3].map(|seed| format!("\"127.0.0.1:{}\"", self.port(seed, 2))).join(", ");
        let text = format!(
            "[cluster]\nname = \"crowd\"\nseeds = [{seeds}]\n[node]\nname = \"n{number}\"\ndata = {:?}\n\
             [grpc]\nbind = \"{}\"\n[http]\nbind = \"{}\"\n[peer]\nbind = \"{}\"\n[log]\nsegment_bytes = \"64MiB\"\n",
            self.data(number),
            at(0),
            at(1),
            at(2)
        );
        let path = self.dir.path().join(format!("n{number}.toml"));
        std::fs::write(&path, text).expect("written");
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join(format!("log{number}")));
        let child = command(&["serve", "--config", path.to_str().expect("UTF-8")])
            .stdout(Stdio::null())
            .stderr(log.expect("a file"))
            .spawn()
            .expect("the binary runs");
        self.nodes[usize::from(number) - 1] = Some(child);
    }

    pub(crate) fn kill(&mut self, number: u16) {
        let mut child = self.nodes[usize::from(number) - 1].take().expect("it runs");
        child.kill().expect("it runs");
        child.wait().expect("it was started here");
    }

    /// Waits until a node ends on its own. Returns its exit code.
    pub(crate) fn ended(&mut self, number: u16) -> Option<i32> {
        let mut child = self.nodes[usize::from(number) - 1].take().expect("it runs");
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(status) = child.try_wait().expect("it was started here") {
                return status.code();
            }
            assert!(Instant::now() < deadline, "node {number} still runs: {}", self.log(number));
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// The answer of the node's HTTP port, and whether its status is 200.
    fn probe(&self, number: u16, path: &str) -> Option<(bool, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port(number, 1))).ok()?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        Some((answer.starts_with("HTTP/1.1 200"), answer))
    }

    pub(crate) fn until(&self, number: u16, path: &str, good: bool) {
        let deadline = Instant::now() + PATIENCE;
        while self.probe(number, path).is_none_or(|(is_good, _)| is_good != good) {
            assert!(Instant::now() < deadline, "{path} of node {number} is not {good}: {}", self.log(number));
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Runs a client command at a node.
    pub(crate) fn at(&self, number: u16, args: &[&str]) -> Ended {
        ledgermq(&[args, &["--endpoint", &format!("127.0.0.1:{}", self.port(number, 0))]].concat())
    }

    pub(crate) fn status(&self, number: u16) -> Value {
        self.at(number, &["cluster", "status", "-o", "json"]).code(0).json()
    }

    pub(crate) fn voters(&self, number: u16) -> Vec<Vec<u64>> {
        let status = self.status(number);
        let of = |group: &Value| {
            let mut voters: Vec<u64> =
                group["voters"].as_array().expect("voters").iter().filter_map(Value::as_u64).collect();
            voters.sort_unstable();
            voters
        };
        status["groups"].as_array().expect("groups").iter().map(of).collect()
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        for child in self.nodes.iter_mut().flatten() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A thread that sends messages one after the other during a test. No send may fail.
struct Load {
    ended: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    sender: JoinHandle<u32>,
}

impl Load {
    pub(crate) fn start(crowd: &Crowd, number: u16) -> Load {
        let endpoint = format!("127.0.0.1:{}", crowd.port(number, 0));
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
    let mut crowd = Crowd::found();
    crowd.at(1, &["topic", "create", "orders", "--type", "fifo"]).code(0);
    crowd.at(1, &["group", "create", "readers", "--fifo"]).code(0);
    let load = Load::start(&crowd, 1);
    load.goes_on();

    crowd.start(4);
    let joined = crowd.at(2, &["cluster", "add-node", "n4", "-o", "json"]).code(0).json();
    assert_eq!((&joined["node"]["id"], joined["votes"].as_array().map(Vec::len)), (&4.into(), Some(0)));
    crowd.until(4, "/startupz", true);
    crowd.start(5);
    let joined = crowd.at(2, &["cluster", "add-node", "n5"]).code(0);
    assert!(joined.out.contains("node 5 (n5) has joined; voter in meta, g1"), "{joined:?}");
    assert_eq!(crowd.voters(3), [[1, 2, 3, 4, 5], [1, 2, 3, 4, 5]]);
    load.goes_on();

    // The node lost its disk. It must join again without any command.
    crowd.kill(3);
    std::fs::remove_dir_all(crowd.data(3)).expect("its data");
    crowd.start(3);
    crowd.at(1, &["cluster", "add-node", "n3", "--wait", "2m"]).code(0);
    let deadline = Instant::now() + PATIENCE;
    while crowd.status(1)["nodes"].as_array().expect("nodes").len() != 5 {
        assert!(Instant::now() < deadline, "the lost node is still listed: {}", crowd.status(1));
    }
    assert_eq!(crowd.voters(1), [[1, 2, 4, 5, 6], [1, 2, 4, 5, 6]]);
    load.goes_on();

    let unasked = crowd.at(1, &["cluster", "remove-node", "n5"]).code(2);
    assert!(unasked.err.contains("--yes"), "{unasked:?}");
    let removed = crowd.at(1, &["cluster", "remove-node", "n5", "--yes", "-o", "json"]).code(0).json();
    let groups = removed["groups"].as_array().expect("groups");
    let is_odd = |group: &Value| group["voters"].as_array().is_some_and(|voters| voters.len() == 3);
    assert!(groups.len() == 2 && groups.iter().all(is_odd), "{removed}");
    assert_eq!(crowd.ended(5), Some(1), "{}", crowd.log(5));
    assert!(crowd.log(5).contains("the cluster removed this node"), "{}", crowd.log(5));
    crowd.at(1, &["cluster", "replace-node", "n2", "n4", "--yes"]).code(0);
    crowd.ended(2);
    assert_eq!(crowd.voters(1), [[1, 4, 6], [1, 4, 6]]);
    load.goes_on();

    let added = crowd.at(4, &["cluster", "add-groups", "2"]).code(0);
    assert!(added.out.contains("added g2, g3"), "{added:?}");
    let drained = crowd.at(1, &["cluster", "drain", "--wait", "20s"]).code(0);
    assert!(
        drained.out.contains("this node led no groups") || drained.out.contains("other nodes lead"),
        "{drained:?}"
    );
    let status = crowd.status(4);
    let leaders = status["groups"].as_array().expect("groups").iter().map(|group| group["leader"].as_u64());
    assert!(leaders.clone().all(|leader| leader.is_some_and(|leader| leader != 1)), "{status}");

    load.goes_on();
    let sent = load.end();
    let received =
        crowd.at(4, &["receive", "orders", "--group", "readers", "--max", &sent.to_string(), "-o", "json"]);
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
    let crowd = Crowd::found();
    let waited = crowd.at(1, &["cluster", "add-node", "n9", "--wait", "1s"]).code(1);
    assert!(
        waited.err.contains("node n9 has not contacted the cluster") && waited.err.contains("cluster.seeds"),
        "{waited:?}"
    );
    let gone = crowd.at(1, &["cluster", "remove-node", "n9", "--yes"]).code(1);
    assert!(gone.err.contains("there is no node n9"), "{gone:?}");
}
