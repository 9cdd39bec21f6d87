//! Machines that sleep (suspended, or paused virtual machines), and wall clocks that jump. The log time must follow a
//! sleep within seconds, and never a jump.

use std::time::Duration;

use crate::cluster::Shape;
use crate::plan::{Fault, Step};
use crate::run::{self, Settings};

const HAPPENS_AT: Duration = Duration::from_secs(3);
/// Longer than any lease, and shorter than the deduplication window.
const LASTS: Duration = Duration::from_secs(60);
/// The log time must have followed after this time.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(7);

/// How far one fault moves the log time forward, in milliseconds: the difference between a delivery just before the
/// fault and one after the time allowed for it. The duration of a delivery reduces the value.
fn went_forward_ms(seed: u64, nodes: u64, fault: Fault) -> i64 {
    let plan = vec![Step { at: HAPPENS_AT, fault }];
    let shape = Shape { nodes, wall_ahead_ms: vec![0; nodes as usize], disk_delay_ms: 0..3 };
    let load = HAPPENS_AT + FOLLOWED_WITHIN + Duration::from_secs(2);
    let settings = Settings { seed, shape, load, plan, keep_trace: false };
    let report = run::run(&settings)
        .unwrap_or_else(|failure| panic!("seed {seed}, at {:?}: {}", failure.at, failure.what));
    let all = &report.log_ahead_ms;
    let before = all.iter().rfind(|(at, _)| *at < HAPPENS_AT).expect("a delivery before it");
    let after = all.iter().find(|(at, _)| *at > HAPPENS_AT + FOLLOWED_WITHIN).expect("a delivery after it");
    after.1 - before.1
}

#[test]
fn the_log_follows_machines_that_slept() {
    let cases = [(1, vec![0]), (3, vec![0, 1, 2]), (3, vec![0]), (3, vec![1]), (3, vec![2]), (3, vec![0, 1])];
    for (seed, (nodes, asleep)) in (1..).zip(cases) {
        let forward_ms = went_forward_ms(seed, nodes, Fault::Sleep(asleep.clone(), LASTS));
        let slept_ms = LASTS.as_millis() as i64;
        let followed = (slept_ms / 2..slept_ms * 3 / 2).contains(&forward_ms);
        assert!(followed, "{asleep:?} of {nodes} slept: the log time went forward by {forward_ms} ms");
    }
}

#[test]
fn the_log_follows_no_wall_clock_that_jumps_alone() {
    for (seed, node) in (1..).zip(0..3) {
        let forward_ms = went_forward_ms(seed, 3, Fault::ClockJumps(node, LASTS.as_millis() as i64));
        let stayed = forward_ms.abs() < LASTS.as_millis() as i64 / 2;
        assert!(stayed, "the clock of {node} jumped, and the log time went forward by {forward_ms} ms");
    }
}
