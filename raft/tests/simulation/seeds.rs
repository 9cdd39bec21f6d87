//! Runs many seeds: those in `SIMULATION_SEEDS` (`17`, `1..500`, or `long` before a release), or else those for every commit.

use std::time::Instant;

use crate::operator::{DRILL_SEEDS_FROM, OPERATOR_SEEDS_FROM};
use crate::process::{self, Outcome};
use crate::run::{DISK_SEEDS_FROM, LEADER_SEEDS_FROM, MIRROR_SEEDS_FROM, TIER_SEEDS_FROM};

/// Seeds with one kind of faults, and how many of them run.
struct Kind {
    first: u64,
    every_commit: u64,
    long: u64,
}

const KINDS: [Kind; 7] = [
    Kind { first: 1, every_commit: 24, long: 200 },
    Kind { first: LEADER_SEEDS_FROM, every_commit: 4, long: 20 },
    Kind { first: DISK_SEEDS_FROM, every_commit: 6, long: 40 },
    // One of these takes as long as seven others.
    Kind { first: TIER_SEEDS_FROM, every_commit: 2, long: 12 },
    Kind { first: MIRROR_SEEDS_FROM, every_commit: 4, long: 24 },
    // Each kind of episode is the first one of a seed.
    Kind { first: OPERATOR_SEEDS_FROM, every_commit: 20, long: 300 },
    // Each drill has one seed.
    Kind { first: DRILL_SEEDS_FROM, every_commit: 11, long: 1000 },
];
const REGRESSIONS: &str = include_str!("regressions.txt");

/// The regressions, and then the first seeds of each kind.
fn of_all_kinds(count: impl Fn(&Kind) -> u64) -> Vec<u64> {
    let others = KINDS.iter().flat_map(|kind| kind.first..kind.first + count(kind));
    regressions().chain(others.filter(|seed| regressions().all(|known| known != *seed))).collect()
}

/// The seeds to run.
fn wanted() -> Vec<u64> {
    let Ok(text) = std::env::var("SIMULATION_SEEDS") else { return of_all_kinds(|kind| kind.every_commit) };
    if text == "long" {
        return of_all_kinds(|kind| kind.long);
    }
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
