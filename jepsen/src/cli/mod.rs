//! The command line of `jepsen`.

mod availability;
mod check;
mod jobs;
mod planted;
mod print;
mod run;
mod suite;
mod traffic;
mod worker;

use std::process::ExitCode;

use anyhow::Context;
use clap::{Parser, Subcommand, ValueEnum};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people
    #[default]
    Text,
    /// For programs
    Json,
}

/// Tests a broker as a black box: workloads and faults against a cluster of processes, checked for eighteen properties
#[derive(Debug, Parser)]
#[command(name = "jepsen", version, after_help = EXIT_CODES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "\
Exit codes:
  0  every property held, and every coverage goal was reached
  1  a property was violated, or a node ended or did not converge
  2  wrong usage, or the run could not start or finish
  3  no proof: nothing was violated, but a fault was skipped, clients did too little, or data could not be read";

#[derive(Debug, Subcommand)]
enum Command {
    /// Run workloads under one or more faults
    Run(run::RunArgs),
    /// Run a series of workloads and faults, and print a table
    Suite(suite::SuiteArgs),
    /// Measure how long no call succeeds when the leader fails
    Availability(availability::AvailabilityArgs),
    /// Check that the tests find planted bugs
    Planted(planted::PlantedArgs),
    /// Check a history file
    Check(check::CheckArgs),
    /// The worker of the scenarios in interop/workers
    #[command(hide = true)]
    Worker(worker::WorkerArgs),
    /// The Rust library as a client of interop/machines
    #[command(hide = true)]
    Traffic(traffic::TrafficArgs),
}

/// Runs the program.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    let filter = tracing_subscriber::EnvFilter::try_from_env("JEPSEN_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("jepsen=warn"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    let ended = match cli.command {
        // These have the signals and the runtime of an application.
        Command::Worker(_) | Command::Traffic(_) => {
            Runtime::new().map_err(Into::into).and_then(|it| it.block_on(cli.command.run()))
        }
        _ => on_this_thread(cli.command.run()),
    };
    match ended {
        Ok(code) => code,
        Err(error) => {
            eprintln!("jepsen: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs `work` until it ends, or until Ctrl-C or SIGTERM. All its clients share this thread: their operations have one clock, and
/// the tested processes get the other cores.
fn on_this_thread<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    LocalSet::new().block_on(&runtime.context("cannot start a runtime")?, async {
        tokio::select! {
            ended = work => ended,
            told = told_to_stop() => Err(match told {
                Ok(()) => anyhow::anyhow!("interrupted: the cluster is removed"),
                Err(error) => anyhow::Error::new(error).context("cannot wait for signals"),
            }),
        }
    })
}

/// Resolves on Ctrl-C or SIGTERM.
async fn told_to_stop() -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted,
        _ = terminate.recv() => Ok(()),
    }
}

impl Command {
    async fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Command::Run(arguments) => arguments.run().await,
            Command::Suite(arguments) => arguments.run(),
            Command::Planted(arguments) => arguments.run(),
            Command::Availability(arguments) => arguments.run().await,
            Command::Check(arguments) => arguments.run(),
            Command::Worker(arguments) => arguments.run().await,
            Command::Traffic(arguments) => arguments.run().await,
        }
    }
}
