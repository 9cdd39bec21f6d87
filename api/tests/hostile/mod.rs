//! Attacks on the client port of a node. During each attack, a normal client must be served, and the node's memory must
//! stay limited.
//!
//! The attackers use other loopback addresses than the normal client. All share one machine, and with two cores the latency
//! of the slowest calls suffers. So the limit here is generous. On a quiet machine, set `LEDGERMQ_HOSTILE_P99_MS` to a
//! stricter one (docs/internals/benchmarks.md).

mod alone;
mod attacks;
mod good;
mod memory;
mod walk;
mod wire;

use std::net::Ipv4Addr;
use std::time::Duration;

use testkit::{Process, free_base_port};
use tokio::sync::RwLock;

use self::good::Good;

/// The address of the attackers.
const FROM: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const P99_MAX: Duration = Duration::from_millis(1_500);
const MEMORY_MIB_MAX: u64 = 1_536;

/// A test that opens 26,000 calls before the first one times out needs the machine for itself.
static MACHINE: RwLock<()> = RwLock::const_new(());

/// A node, with its metrics and memory use.
struct Node {
    process: Process,
    port: u16,
    scratch: tempfile::TempDir,
}

impl Node {
    fn start() -> Node {
        let scratch = tempfile::tempdir().expect("a directory");
        let port = free_base_port(1);
        let data = scratch.path().join("data");
        let bind = format!("127.0.0.1:{port}");
        let args = ["dev", "--bind", &bind, "--data", data.to_str().expect("UTF-8"), "--log", "warn"];
        let process = Process::start(&args, "Ctrl-C stops it");
        memory::cap(&process, 2 * MEMORY_MIB_MAX);
        Node { process, port, scratch }
    }

    /// The node's peak memory use.
    fn memory_mib(&self) -> u64 {
        memory::peak_mib(&self.process)
    }

    /// How many times as long the node's work has taken because its threads had to wait for a processor.
    fn slowed_by(&self) -> f64 {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.process.child.id())).expect("it runs");
        let times = threads.flatten().filter_map(|thread| {
            let figures = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
            let mut figures = figures.split_whitespace().map(|figure| figure.parse::<f64>().ok());
            figures.next()?.zip(figures.next()?)
        });
        let (ran, waited) = times.fold((0.0, 0.0), |sums, (ran, waited)| (sums.0 + ran, sums.1 + waited));
        1.0 + waited / ran.max(1.0)
    }

    /// The value of a metric, selected by its name and one label.
    async fn metric(&self, name: &str, label: &str) -> f64 {
        let answer = attacks::http_get(self.port + 1, "/metrics").await;
        let line = answer.lines().find(|line| line.starts_with(&format!("{name}{{")) && line.contains(label));
        let line = line.unwrap_or_else(|| panic!("no {name} {label} in {answer}"));
        line.rsplit(' ').next().expect("a value").parse().expect("a number")
    }
}

/// Runs a normal client during an attack, and checks its latency and the node's memory.
async fn beside<T>(node: &Node, name: &str, attack: impl Future<Output = T>) -> T {
    let good = Good::start(node.port).await;
    let seen = attack.await;
    // A new client can connect too.
    let mut newcomer = Good::start(node.port).await;
    newcomer.until_sent(20).await;
    newcomer.ended().await;
    let (sends, p99, longest) = good.ended().await;
    let memory = node.memory_mib();
    println!(
        "{name:28} good sends {sends:6}, p99 {p99:9.1?}, longest {longest:9.1?}; memory at most {memory} MiB"
    );
    let bound = std::env::var("LEDGERMQ_HOSTILE_P99_MS").ok().and_then(|ms| ms.parse().ok());
    // Other tests share the disk and the cores.
    let slow = std::env::var("LEDGERMQ_SLOW").ok().and_then(|times| times.parse().ok()).unwrap_or(1.0);
    let slow = node.slowed_by().max(slow);
    assert!(p99 < bound.map_or(P99_MAX.mul_f64(slow), Duration::from_millis), "{name}: p99 {p99:?}");
    assert!(memory < MEMORY_MIB_MAX, "{name}: {memory} MiB");
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn floods_of_frames_are_cut() {
    let _beside = MACHINE.read().await;
    let node = Node::start();
    let mut alone = Good::start(node.port).await;
    beside(&node, "only a second normal client", alone.until_sent(300)).await;
    alone.ended().await;
    for (number, (name, why, flood)) in (2..).zip(attacks::floods()) {
        // Each flood uses its own address, because an address is blocked for a while after several closed connections.
        let from = Ipv4Addr::new(127, 0, 1, number);
        let cut = beside(&node, name, attacks::flood(node.port, from, flood)).await;
        assert!(cut > 0, "{name}: no connection was closed");
        let counted = node.metric("ledgermq_connections_cut_total", &format!("why=\"{why}\"")).await;
        assert!(counted >= 1.0, "{name}: {counted}");
    }
    assert_eq!(node.process.end("TERM"), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_says_nothing_is_not_waited_for() {
    let _beside = MACHINE.read().await;
    let node = Node::start();
    let cut = beside(&node, "slow loris, 2,000", attacks::slow_loris(node.port, FROM, 2_000)).await;
    assert_eq!(cut, 2_000);
    assert!(node.metric("ledgermq_connections_cut_total", "why=\"silence\"").await >= 2_000.0);
    // The HTTP port still answers health checks during the attack.
    let cut = beside(&node, "slow loris, HTTP", attacks::slow_http(node.port + 1, FROM, 600)).await;
    assert_eq!(cut, 600);
    assert_eq!(node.process.end("TERM"), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_address_does_not_take_all_connections() {
    let _beside = MACHINE.read().await;
    let Some(wanted) = attacks::connections_wanted() else { return };
    let node = Node::start();
    let kept = beside(&node, "20,000 connections", attacks::connections(node.port, FROM, wanted)).await;
    let there = node.metric("ledgermq_connections", "").await;
    println!("{} of {wanted} connections were opened, the node has {there}", kept.len());
    assert!(there <= 10_000.0 + 10.0, "one address has more than its share: {there}");
    let refused = node.metric("ledgermq_refused_total", "what=\"connections\"").await;
    assert!(refused as usize + 10_010 >= wanted, "{refused} of {wanted} were refused");
    drop(kept);
    assert_eq!(node.process.end("TERM"), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_that_nobody_reads_have_a_bound() {
    let _beside = MACHINE.read().await;
    let node = Node::start();
    let (sent, bodies) =
        beside(&node, "4 MiB bodies, answers unread", attacks::bodies(node.port, FROM, 16, 8)).await;
    assert!(sent > 0, "no body was accepted");
    drop(bodies);
    let refused = async |what: &str| node.metric("ledgermq_refused_total", &format!("what=\"{what}\"")).await;
    let polls = async {
        let held = attacks::unread_receives(node.port, FROM, 12, 8).await;
        attacks::until(async || refused("answer_bytes").await >= 1.0).await;
        held
    };
    drop(beside(&node, "receives, never read", polls).await);
    // A client that exceeds the limit gets no more window. The attack has succeeded when the node has counted a rejection.
    let unended = async {
        tokio::select! {
            held = attacks::unended(node.port, FROM, 16, 16) => Some(held),
            () = attacks::until(async || refused("request_bytes").await >= 1.0) => None,
        }
    };
    beside(&node, "requests that never end", unended).await;
    assert!(refused("request_bytes").await >= 1.0);
    // The memory is released when the connections are closed.
    attacks::until(async || node.metric("ledgermq_answer_bytes", "").await == 0.0).await;
    attacks::until(async || node.metric("ledgermq_request_bytes", "").await == 0.0).await;
    assert_eq!(node.process.end("TERM"), Some(0));
}
