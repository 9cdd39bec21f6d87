//! `jepsen worker`: the worker of the scenarios in `interop/workers`, with the Rust library. It is a command here because a program of
//! its own would make every build longer.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use ::client::{Client, Failure, Job, Message, shutdown_signal};
use clap::Args;

use crate::limits::POLL_INTERVAL;

#[derive(Debug, Args)]
pub struct WorkerArgs {
    group: String,
    jobs_topic: String,
    results_topic: String,
    concurrency: usize,
    lease_seconds: u64,
    /// The scenario and the worker share the files in it
    directory: PathBuf,
}

impl WorkerArgs {
    pub async fn run(self) -> anyhow::Result<ExitCode> {
        let WorkerArgs { group, jobs_topic, results_topic, concurrency, lease_seconds, directory } = self;
        let client = Client::from_env().await?;
        let worker = client
            .worker(&group, &jobs_topic)
            .concurrency(concurrency)
            .lease(Duration::from_secs(lease_seconds))
            .shutdown(shutdown_signal());
        let handler = move |job: Job| {
            let results_topic = results_topic.clone();
            let directory = directory.clone();
            async move { handle(&job, &results_topic, &directory).await }
        };
        println!("{:?}", worker.run(handler).await?);
        Ok(ExitCode::SUCCESS)
    }
}

/// Does a job whose body is `KIND NAME`.
async fn handle(job: &Job, results_topic: &str, directory: &Path) -> Result<Message, Failure> {
    let (kind, name) = job.text()?.split_once(' ').ok_or_else(|| Failure::never_retry("not KIND NAME"))?;
    let mut started = File::options().append(true).create(true).open(directory.join("started"))?;
    started.write_all(format!("{name} {}\n", job.attempt()).as_bytes())?;
    while kind == "hold" && !directory.join(format!("go-{name}")).exists() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    match kind {
        "fail" => Err(Failure::retry(format!("no luck with {name}"))),
        "never" => Err(Failure::never_retry(format!("hopeless {name}"))),
        _ => Ok(Message::new(results_topic, name.to_owned())),
    }
}
