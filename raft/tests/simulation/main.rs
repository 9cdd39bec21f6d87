//! Simulates whole clusters in one process. A seed determines everything.
//!
//! The nodes run their production code, each as a host of turmoil with a simulated disk ([`raft::simulation`] lists
//! the exceptions). Clients send, receive and acknowledge messages through every node, while the network, processes
//! and disks have faults. Invariants are checked after every tick. Then the cluster is healed and must work again. At
//! the end the properties of the clients' history are checked.
//!
//! ```text
//! create a topic ─► load and faults ─► heal ─► liveness: every node accepts a send ─► drain ─► properties
//! ```
//!
//! Some seeds have an [`operator`] instead, who changes the cluster and makes mistakes.
//!
//! To repeat a failed seed:
//!
//! ```text
//! SIMULATION_SEEDS=17 SIMULATION_TRACE=1 make simulate ARGS="seeds -- --nocapture"
//! ```
//!
//! Seeds that found a bug are in `regressions.txt`. They run each time.

mod bucket;
mod cluster;
mod dice;
mod history;
mod invariants;
mod operator;
mod plan;
mod planted;
mod process;
mod properties;
mod run;
mod seeds;
mod silence;
mod sleep;
mod source;
mod stall;
mod workload;

// Else tokio's own random numbers decide some orders, and a seed does not repeat a run.
#[expect(unexpected_cfgs, reason = "only this program asks for it")]
const _: () =
    assert!(cfg!(tokio_unstable), "the simulation needs `--cfg tokio_unstable`: type `make simulate`");

#[test]
fn the_same_seed_twice_gives_the_same_trace() {
    let with_images = operator::Episode::RollBackMost.seeds().take(1);
    let with_lookups = operator::Episode::SlowLookups.seeds().take(1);
    for seed in (1..=4).chain([run::MIRROR_SEEDS_FROM]).chain(with_images).chain(with_lookups) {
        let [first, second] =
            [(); 2].map(|()| process::start(seed, true, None)).map(process::Running::outcome);
        if first.trace != second.trace {
            let at = first.text.iter().zip(&second.text).position(|(a, b)| a != b);
            let at = at.unwrap_or(first.text.len().min(second.text.len()));
            let around = |text: &[String]| text[at.saturating_sub(5)..text.len().min(at + 5)].join("\n");
            let (first, second) = (around(&first.text), around(&second.text));
            panic!("seed {seed} gave two traces, which differ from line {at} on:\n{first}\n---\n{second}");
        }
        assert!(first.trace.1 > 100, "the trace has only {} lines", first.trace.1);
    }
}
