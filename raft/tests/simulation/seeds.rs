//! Runs many seeds: those in `SIMULATION_SEEDS` (`17`, or `1..500`), or else those for every push.

use std::time::Instant;

use crate::operator::{DRILL_SEEDS_FROM, OPERATOR_SEEDS_FROM};
use crate::process::{self, Outcome};
use crate::run::{DISK_SEEDS_FROM, LEADER_SEEDS_FROM, MIRROR_SEEDS_FROM, TIER_SEEDS_FROM};

/// The seeds for every push.
const PUSH_SEEDS: std::ops::Range<u64> = 1..51;
const PUSH_LEADER_SEEDS: std::ops::Range<u64> = LEADER_SEEDS_FROM..LEADER_SEEDS_FROM + 5;
const PUSH_DISK_SEEDS: std::ops::Range<u64> = DISK_SEEDS_FROM..DISK_SEEDS_FROM + 10;
const PUSH_TIER_SEEDS: std::ops::Range<u64> = TIER_SEEDS_FROM..TIER_SEEDS_FROM + 4;
const PUSH_MIRROR_SEEDS: std::ops::Range<u64> = MIRROR_SEEDS_FROM..MIRROR_SEEDS_FROM + 6;
/// Each kind of episode is the first one of a seed.
const PUSH_OPERATOR_SEEDS: std::ops::Range<u64> = OPERATOR_SEEDS_FROM..OPERATOR_SEEDS_FROM + 20;
/// Each drill.
const PUSH_DRILL_SEEDS: std::ops::Range<u64> = DRILL_SEEDS_FROM..DRILL_SEEDS_FROM + 11;
const REGRESSIONS: &str = include_str!("regressions.txt");

/// The seeds to run. Regressions come first.
fn wanted() -> Vec<u64> {
    let Ok(text) = std::env::var("SIMULATION_SEEDS") else {
        let special =
            PUSH_LEADER_SEEDS.chain(PUSH_DISK_SEEDS).chain(PUSH_TIER_SEEDS).chain(PUSH_MIRROR_SEEDS);
        let with_operator = PUSH_OPERATOR_SEEDS.chain(PUSH_DRILL_SEEDS);
        let mut seeds: Vec<u64> = regressions().collect();
        let others = PUSH_SEEDS.chain(special).chain(with_operator);
        seeds.extend(others.filter(|seed| regressions().all(|known| known != *seed)));
        return seeds;
    };
    let number = |text: &str| text.trim().parse().unwrap_or_else(|_| panic!("SIMULATION_SEEDS: {text:?}"));
    match text.split_once("..") {
        Some((from, to)) => (number(from)..number(to)).collect(),
        None => vec![number(&text)],
    }
}

fn regressions() -> impl Iterator<Item = u64> {
    let lines = REGRESSIONS.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    lines.filter(|line| !line.is_empty()).map(|line| line.parse().expect("a seed a line"))
}

fn command(seed: u64) -> String {
    format!("SIMULATION_SEEDS={seed} SIMULATION_TRACE=1 make simulate ARGS=\"seeds -- --nocapture\"")
}

fn tell(outcome: &Outcome) {
    let Outcome { seed, took_ms, figures, .. } = outcome;
    match &outcome.violated {
        None => println!("seed {seed}: held in {took_ms} ms; {figures}"),
        Some(what) => {
            let last = outcome.text.len().saturating_sub(80);
            println!("seed {seed}: VIOLATED {what}\n{}", outcome.text[last..].join("\n"));
            println!("{figures}\nagain: {}", command(*seed));
        }
    }
}

#[test]
fn seeds() {
    let _alone = crate::alone();
    let seeds = wanted();
    let keep_trace = std::env::var(process::TRACE).is_ok();
    let (begun, mut failed, mut ran) = (Instant::now(), Vec::new(), 0);
    process::run_all(seeds, keep_trace, |outcome| {
        tell(&outcome);
        ran += 1;
        if outcome.violated.is_some() {
            failed.push(outcome.seed);
        }
    });
    let seconds = begun.elapsed().as_secs_f64();
    println!(
        "{ran} seeds in {seconds:.0} s: {:.0} an hour; violated: {failed:?}",
        f64::from(ran) / seconds * 3600.0
    );
    assert!(ran > 0, "SIMULATION_SEEDS selects no seed");
    assert!(failed.is_empty(), "violated by {failed:?}; again: {}", command(failed[0]));
}
