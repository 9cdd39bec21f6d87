//! A leader whose machine stops answering is replaced before Raft's timeouts end, but only if a majority misses it.

use std::time::Duration;

use crate::cluster::Shape;
use crate::plan::{Fault, Step};
use crate::run::{self, Report, Settings};

const SILENT_AT: Duration = Duration::from_secs(2);
const LASTS: Duration = Duration::from_secs(3);

/// A run in which no packet passes between the leader and `cut_off` of its followers for some time.
fn silent_for(seed: u64, nodes: u64, cut_off: usize) -> Report {
    let step = |at, fault| Step { at, fault };
    let plan = vec![step(SILENT_AT, Fault::HoldLeader(cut_off)), step(SILENT_AT + LASTS, Fault::HealLinks)];
    let shape = Shape { nodes, wall_ahead_ms: vec![0; nodes as usize], disk_delay_ms: 0..3 };
    let settings = Settings { seed, shape, load: SILENT_AT + LASTS, plan, keep_trace: false };
    run::run(&settings).unwrap_or_else(|failure| panic!("seed {seed}, at {:?}: {}", failure.at, failure.what))
}

#[test]
fn a_leader_on_a_lost_machine_is_replaced_within_half_a_second() {
    for (seed, nodes) in [(1, 3), (2, 3), (3, 3), (4, 5)] {
        let gap = silent_for(seed, nodes, nodes as usize - 1).longest_gap;
        let expected = Duration::from_millis(250)..Duration::from_millis(500);
        assert!(expected.contains(&gap), "seed {seed}: nothing was acknowledged for {gap:?}");
    }
}

#[test]
fn a_minority_that_has_lost_the_leader_starts_no_election() {
    for (seed, nodes) in [(1, 3), (2, 5)] {
        let [undisturbed, disturbed] =
            [0, nodes as usize / 2].map(|cut_off| silent_for(seed, nodes, cut_off).term);
        assert_eq!(disturbed, undisturbed, "seed {seed}: the term of the broker group");
    }
}
