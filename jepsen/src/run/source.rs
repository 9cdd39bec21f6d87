//! The source of the mirror workload: one more node, a cluster of its own. It is killed once while the tested cluster copies from
//! it.

use std::fs::File;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster::{Binary, Brokers, HOST, source_settings};
use crate::workload::{begin_mirror_by, mirror_source};

/// How long producers send to it until it is killed, in milliseconds. They move to the tested cluster after five seconds or more, so
/// it is up again by then.
const RUNS_MS: RangeInclusive<u64> = 1_000..=3_000;
/// How long it is down, in milliseconds.
const RESTS_MS: RangeInclusive<u64> = 100..=1_000;

/// The source. Its process ends when this is dropped.
#[derive(Debug)]
pub struct Source {
    process: Child,
    command: Command,
}

/// Starts the source, and lets the cluster copy from it. `root`: the directory of the cluster.
///
/// # Errors
/// If the process cannot be started, or a cluster rejects the mirror.
pub async fn start(binary: &Binary, brokers: &Brokers, root: &Path) -> anyhow::Result<Source> {
    let (address, settings) = (mirror_source(&brokers.addresses()), root.join("source.toml"));
    std::fs::write(&settings, source_settings(&address, &root.join("source")))
        .context("cannot write the settings of the source")?;
    let output = File::create(root.join("source.log")).context("cannot create the log of the source")?;
    let mut command = Command::new(binary.path());
    match brokers.keys() {
        Some(keys) => command.envs(keys.of_node(HOST)),
        // Only this test can reach the cluster's network.
        None => command.env("LEDGERMQ_INSECURE", "all"),
    };
    command
        .args(["serve", "--config"])
        .arg(settings)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .kill_on_drop(true);
    let process = command.spawn().with_context(|| format!("cannot run {}", binary.path().display()))?;
    begin_mirror_by(brokers.client("jepsen-setup"), &address)
        .await
        .context("cannot mirror the source, whose output is in source.log")?;
    Ok(Source { process, command })
}

impl Source {
    /// Kills the source in a moment, and starts it again. Then it runs until the returned value is dropped.
    pub fn killed_once(mut self, seed: u64) -> JoinSet<()> {
        let mut choices = StdRng::seed_from_u64(seed);
        let [runs, rests] =
            [RUNS_MS, RESTS_MS].map(|range| Duration::from_millis(choices.random_range(range)));
        let mut tasks = JoinSet::new();
        tasks.spawn_local(async move {
            sleep(runs).await;
            if let Err(error) = self.restart(rests).await {
                tracing::warn!(%error, "the source does not run");
            }
            std::future::pending().await
        });
        tasks
    }

    async fn restart(&mut self, rests: Duration) -> std::io::Result<()> {
        self.process.kill().await?;
        sleep(rests).await;
        self.process = self.command.spawn()?;
        Ok(())
    }
}
