//! `jepsen run`

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;

use super::Format;
use super::print;
use crate::cluster::{Binary, Protection};
use crate::limits::FILE_NAME_BYTES_MAX;
use crate::nemesis::Nemesis;
use crate::recorder::digest;
use crate::run::{RunOptions, run_with, unfit};
use crate::workload::{AnyWorkload, Load, Work};

/// `jepsen run ...`
#[derive(Debug, Args)]
#[command(after_help = "Example:
  jepsen run --workload queue --nemesis kill,partition --seconds 60 --seed 7

Exit codes: 0: everything held and was covered; 1: a property was violated; 2: the run could not start or finish; 3: it
proves nothing.")]
pub struct RunArgs {
    /// What the clients do; several workloads, separated by commas, run at the same time
    #[arg(long, value_enum, value_delimiter = ',', default_value = "queue")]
    workload: Vec<AnyWorkload>,
    /// Faults, separated by commas [default: none]
    #[arg(long, value_enum, value_delimiter = ',')]
    nemesis: Vec<Nemesis>,
    /// Run all faults at the same time instead of one after the other
    #[arg(long)]
    overlap: bool,
    /// Length of the run. It continues for up to two more minutes if a fault other than `operator` has not happened
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Seed of all random choices [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of nodes: 3 or 5
    #[arg(long, default_value_t = 3, value_parser = parse_nodes)]
    nodes: usize,
    /// Number of broker groups: 1 or 2
    #[arg(long, default_value_t = 1, value_parser = parse_broker_groups)]
    broker_groups: usize,
    /// Give each node its own network namespace and file system, even if no fault needs them
    #[arg(long)]
    namespaces: bool,
    /// Keep the nodes' data even if nothing was violated
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    common: CommonArgs,
    /// Output format
    #[arg(short = 'o', long, value_enum, default_value_t)]
    output: Format,
}

/// The options of all commands that start clusters.
#[derive(Debug, Args)]
pub struct CommonArgs {
    /// Path of the broker [default: $LEDGERMQ_BINARY, else target/release/ledgermq]
    #[arg(long, value_name = "PATH")]
    pub binary: Option<PathBuf>,
    /// Directory for history, report and data
    #[arg(long, value_name = "DIR", default_value = "target/jepsen")]
    pub out: PathBuf,
    /// Number of senders
    #[arg(long, default_value_t = Load::default().senders, value_name = "N")]
    pub senders: u32,
    /// Number of receivers
    #[arg(long, default_value_t = Load::default().receivers, value_name = "N")]
    pub receivers: u32,
    /// Mean pause of a sender between two requests, in milliseconds
    #[arg(long, default_value_t = Load::default().pause.as_millis() as u64, value_name = "MS")]
    pub pause_ms: u64,
    /// Run the clusters without TLS, certificates for peers, and access control
    #[arg(long)]
    pub unprotected: bool,
}

impl CommonArgs {
    /// The protection of the clusters.
    pub fn protection(&self) -> Protection {
        if self.unprotected { Protection::Off } else { Protection::On }
    }

    /// The load of the clients.
    pub fn load(&self) -> Load {
        Load {
            senders: self.senders.clamp(1, 256),
            receivers: self.receivers.clamp(1, 256),
            pause: Duration::from_millis(self.pause_ms),
        }
    }
}

/// Parses the number of nodes: 3 or 5.
pub fn parse_nodes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(nodes @ (3 | 5)) => Ok(nodes),
        _ => Err("a cluster has 3 or 5 nodes".to_owned()),
    }
}

/// Parses the number of broker groups: 1 or 2.
fn parse_broker_groups(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(groups @ (1 | 2)) => Ok(groups),
        _ => Err("a cluster has 1 or 2 broker groups".to_owned()),
    }
}

/// The commit of the current directory.
pub fn commit() -> String {
    let output = std::process::Command::new("git").args(["rev-parse", "--short=12", "HEAD"]).output();
    match output {
        Ok(output) if output.status.success() => String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        _ => "unknown".to_owned(),
    }
}

impl RunArgs {
    pub async fn run(self) -> anyhow::Result<ExitCode> {
        ensure!((1..=86_400).contains(&self.seconds), "--seconds must be 1 to 86400, not {}", self.seconds);
        let work = Work::of_any(self.workload.clone()).map_err(anyhow::Error::msg)?;
        let alone = self.nemesis.iter().find(|nemesis| nemesis.stands_alone());
        if let Some(nemesis) = alone.filter(|_| self.overlap && self.nemesis.len() > 1) {
            anyhow::bail!("{} cannot run together with other faults: remove --overlap", nemesis.name());
        }
        for &nemesis in &self.nemesis {
            for &kind in work.kinds() {
                if let Some(why) = unfit(kind, nemesis, self.nodes) {
                    anyhow::bail!("workload {} cannot run under {}: {why}", kind.name(), nemesis.name());
                }
            }
            if let Some(why) = nemesis.unfit_for(self.nodes) {
                anyhow::bail!("workload {work} cannot run under {}: {why}", nemesis.name());
            }
            let clash = self.nemesis.iter().find(|other| self.overlap && nemesis.clashes_with(**other));
            if let Some(other) = clash {
                anyhow::bail!(
                    "{} and {} cannot run at the same time: remove --overlap",
                    nemesis.name(),
                    other.name()
                );
            }
        }
        let binary = Binary::find(self.common.binary.as_deref())?;
        let seed = self.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        let name = directory_name(&work, &self.nemesis, self.nodes, seed);
        let options = RunOptions {
            work,
            nemeses: self.nemesis.clone(),
            overlap: self.overlap,
            lasting: Duration::from_secs(self.seconds),
            seed,
            nodes: self.nodes,
            broker_groups: self.broker_groups,
            load: self.common.load(),
            directory: std::path::absolute(self.common.out.join(name))?,
            keep: self.keep,
            environment: planted(),
            commit: commit(),
            in_namespaces: self.namespaces,
        };
        let bar = print::spinner();
        let report = run_with(self.common.protection(), &options, &binary, &bar).await?;
        bar.finish_and_clear();
        print::report(&report, self.output);
        Ok(print::code(&report))
    }
}

/// The name of a run's directory. A list of faults that is too long for a file name is replaced by its digest.
fn directory_name(work: &Work, nemeses: &[Nemesis], nodes: usize, seed: u64) -> String {
    let faults = match nemeses.is_empty() {
        true => "none".to_owned(),
        false => nemeses.iter().map(|nemesis| nemesis.name()).collect::<Vec<_>>().join("+"),
    };
    let name = format!("{work}-{faults}-{nodes}n-{seed}");
    match name.len() <= FILE_NAME_BYTES_MAX {
        true => name,
        false => format!("{work}-{:016x}-{nodes}n-{seed}", digest(faults.as_bytes())),
    }
}

/// The planted bug from the environment, so that the command for repeating the run contains it.
fn planted() -> Vec<(String, String)> {
    const NAME: &str = "LEDGERMQ_PLANTED_BUG";
    std::env::var(NAME).ok().map(|value| (NAME.to_owned(), value)).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;

    #[test]
    fn a_run_with_all_faults_gets_a_directory_of_its_own() {
        let (work, scratch) = (Work::from(Workload::Queue), tempfile::tempdir().unwrap());
        assert_eq!(
            directory_name(&work, &[Nemesis::Kill, Nemesis::Partition], 3, 7),
            "queue-kill+partition-3n-7"
        );
        for nemeses in [Nemesis::all(), &Nemesis::all()[1..]] {
            std::fs::create_dir(scratch.path().join(directory_name(&work, nemeses, 5, u64::MAX))).unwrap();
        }
    }
}
