//! `jepsen suite`

use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use clap::Args;
use indicatif::MultiProgress;
use serde_json::json;

use super::run::{CommonArgs, commit, parse_nodes};
use super::{Format, jobs, print};
use crate::cluster::{Binary, Protection};
use crate::run::{RunOptions, run_with};
use crate::suite::{Budget, Ending, Entry, Progress, Tier, entries};

/// `jepsen suite ...`
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  jepsen suite --tier push
  jepsen suite --tier long --nodes 5 --minutes 600

The same command continues an interrupted long suite. Exit codes: 0: everything held; 1: a property was violated; 3: a
run proves nothing.")]
pub struct SuiteArgs {
    /// Which runs to make
    #[arg(long, value_enum)]
    tier: Tier,
    /// Number of nodes: 3 or 5
    #[arg(long, default_value_t = 3, value_parser = parse_nodes)]
    nodes: usize,
    /// Seed from which the seeds of all runs derive
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Start no more runs after this many minutes [default: 60 for the long tier, no limit for the push tier]
    #[arg(long)]
    minutes: Option<u64>,
    /// Number of runs at the same time, each in its own cluster
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    #[command(flatten)]
    common: CommonArgs,
    /// Output format
    #[arg(short = 'o', long, value_enum, default_value_t)]
    output: Format,
}

const LONG_MINUTES: u64 = 60;

impl SuiteArgs {
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let binary = Binary::find(self.common.binary.as_deref())?;
        let (tier, nodes, seed) = (self.tier, self.nodes, self.seed);
        // A continued suite must not mix runs with and without protection.
        let mark = if self.common.unprotected { "-unprotected" } else { "" };
        let name =
            format!("suite-{}-{nodes}n-{seed}{mark}", if tier == Tier::Push { "push" } else { "long" });
        let directory = std::path::absolute(self.common.out.join(name))?;
        if tier == Tier::Push {
            // The push tier always starts from the beginning.
            let _ = std::fs::remove_dir_all(&directory);
        }
        let progress = Progress::open(&directory, tier, nodes, seed)?;
        let minutes = self.minutes.or((tier == Tier::Long).then_some(LONG_MINUTES));
        let budget = Budget::new(minutes.map(|minutes| Duration::from_secs(minutes * 60)));
        let all = entries(tier, nodes, seed);
        let left: Vec<&Entry> =
            all.iter().filter(|entry| !progress.done.get(&entry.name()).is_some_and(is_final)).collect();
        let (progress, bars) = (Mutex::new(progress), MultiProgress::new());
        let ran = jobs::map(self.jobs, &left, async |entry: &&Entry| {
            if !budget.is_left() {
                return Ok(0);
            }
            let ending = self.one(entry, &directory, &binary, &bars).await;
            let mut progress = progress.lock().unwrap_or_else(PoisonError::into_inner);
            progress.done.remove(&entry.name());
            bars.suspend(|| {
                eprintln!("{:>3}/{} {}", progress.done.len() + 1, all.len(), line(entry, &ending))
            });
            progress.done.insert(entry.name(), ending);
            progress.save(&directory).map(|()| 1_usize)
        })?;
        let progress = progress.into_inner().unwrap_or_else(PoisonError::into_inner);
        let rows: Vec<(&Entry, &Ending)> =
            all.iter().filter_map(|entry| Some((entry, progress.done.get(&entry.name())?))).collect();
        self.print(&rows, all.len(), ran.iter().sum(), budget.elapsed());
        Ok(ExitCode::from(code(&rows, all.len(), tier)))
    }

    async fn one(
        &self,
        entry: &Entry,
        directory: &std::path::Path,
        binary: &Binary,
        bars: &MultiProgress,
    ) -> Ending {
        let options = RunOptions {
            work: entry.work.clone(),
            nemeses: entry.nemeses.clone(),
            overlap: entry.overlap,
            lasting: Duration::from_secs(entry.seconds),
            seed: entry.seed,
            nodes: self.nodes,
            broker_groups: entry.broker_groups,
            load: self.common.load().shared_by(entry.work.all().len()),
            directory: directory.join(entry.name()),
            keep: false,
            environment: Vec::new(),
            commit: commit(),
            in_namespaces: false,
        };
        let bar = bars.add(print::spinner());
        let protection =
            if self.tier.leaves_unprotected(entry) { Protection::Off } else { self.common.protection() };
        let ended = run_with(protection, &options, binary, &bar).await;
        bar.finish_and_clear();
        match ended {
            Ok(report) => Ending::Report(Box::new(report)),
            Err(error) => Ending::NotRun { why: format!("{error:#}") },
        }
    }

    fn print(&self, rows: &[(&Entry, &Ending)], all: usize, ran: usize, took: Duration) {
        if self.output == Format::Json {
            let rows: Vec<_> =
                rows.iter().map(|(entry, ending)| json!({ "entry": entry, "ending": ending })).collect();
            println!("{}", json!({ "runs": rows, "of": all, "seconds": took.as_secs() }));
            return;
        }
        println!(
            "VERDICT    WORKLOADS                        FAULTS                         OPERATIONS  UNKNOWN  INSTALLED  SEED"
        );
        for (entry, ending) in rows {
            println!("{}", line(entry, ending));
        }
        let count = |word: &str| rows.iter().filter(|(_, ending)| ending.word() == word).count();
        println!(
            "\n{} of {all} runs ({ran} now, in {} s): {} held, {} violated, {} no proof, {} not run",
            rows.len(),
            took.as_secs(),
            count("held"),
            count("VIOLATED"),
            count("no proof"),
            count("not run")
        );
        if rows.len() < all {
            println!("{} runs are left: repeat the command to continue", all - rows.len());
        }
    }
}

/// Whether a continued suite leaves this run out. A run without a verdict is made again, because its cause, such as a full disk, may
/// be gone. Until then its old result counts.
fn is_final(ending: &Ending) -> bool {
    matches!(ending.word(), "held" | "VIOLATED")
}

fn line(entry: &Entry, ending: &Ending) -> String {
    let head = format!("{:<10} {:<32} {:<30}", ending.word(), entry.work.to_string(), entry.trouble());
    match ending {
        Ending::NotRun { why } => format!("{head} {why}"),
        Ending::Report(report) => {
            let [ok, fail, info] = report.operations;
            let mut line = format!(
                "{head} {:>10} {info:>8} {:>10}  {}",
                ok + fail + info,
                report.installed,
                report.seed
            );
            for violated in report.violated() {
                line.push_str(&format!("\n           violated: {violated}"));
            }
            for reason in report.reasons() {
                line.push_str(&format!("\n           {reason}"));
            }
            if !report.is_sound() {
                line.push_str(&format!(
                    "\n           {}\n           {}",
                    report.history.display(),
                    report.command
                ));
            }
            line
        }
    }
}

/// The exit code of a suite. The long tier may end before all runs are done, but not before the first one.
fn code(rows: &[(&Entry, &Ending)], all: usize, tier: Tier) -> u8 {
    let any = |word: &str| rows.iter().any(|(_, ending)| ending.word() == word);
    let incomplete = rows.is_empty() || (tier == Tier::Push && rows.len() < all);
    match (any("VIOLATED"), any("no proof") || any("not run") || incomplete) {
        (true, _) => 1,
        (false, true) => 3,
        (false, false) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suite_without_a_run_proves_nothing() {
        assert_eq!([Tier::Push, Tier::Long].map(|tier| code(&[], 9, tier)), [3, 3]);
    }

    #[test]
    fn a_continued_suite_repeats_only_the_runs_without_a_verdict() {
        let report = |defects: &[&str], obstacles: &[&str]| {
            json!({ "report": {
                "workload": "queue", "nemesis": "kill", "seed": 1, "nodes": 3, "seconds": 20, "commit": "", "command": "",
                "history": "", "operations": [1, 0, 0], "acknowledged_sends": 1, "verdicts": [], "coverage": [], "skipped": [],
                "installed": 1, "defects": defects, "obstacles": obstacles,
            } })
        };
        let is_final = |ending| is_final(&serde_json::from_value(ending).unwrap());
        assert!(is_final(report(&[], &[])));
        assert!(is_final(report(&["a node ended"], &["a read failed"])));
        assert!(!is_final(report(&[], &["a read failed"])));
        assert!(!is_final(json!({ "not_run": { "why": "the disk is full" } })));
    }
}
