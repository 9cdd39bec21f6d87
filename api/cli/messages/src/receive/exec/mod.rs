//! `receive --exec`: the worker of the shell. The library's worker leases the jobs, and each job is one run of a command.

mod blame;
mod command;
mod outlet;
mod process_group;
mod program;
mod report;
mod results_topic;
mod stopping;
mod variables;

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use client::{Job, Summary, Worker};
use machine::rules::names::topic_problem;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use terminal::exit::Failure;
use terminal::output::{self, note};
use terminal::signals::Signals;
use wire::values::parse_duration;

use self::command::{Destination, JobCommand, cannot_start};
use self::outlet::{Outlet, Stream};
use self::stopping::{Halt, Phase, Stopping};
use super::interrupt::second_signal;
use super::{ReceiveArgs, ReceiveFormat, watchdog};
use crate::limits::{
    EXEC_CONCURRENCY_MAX, EXEC_FILES_PER_JOB, EXEC_GIVE_BACK_WITHIN, EXEC_GRACE, EXEC_OWN_FILES,
};

const HEADING: &str = "Worker";

/// Options of the worker.
#[derive(Debug, Args)]
pub struct ExecArgs {
    /// Run this shell command for each message, with the body on standard input. Exit status 0 acknowledges the message
    #[arg(long, value_name = "COMMAND", help_heading = HEADING)]
    exec: Option<String>,
    /// Maximum number of commands that run at the same time [default: 1]
    #[arg(long, value_name = "N", help_heading = HEADING,
        value_parser = clap::value_parser!(u32).range(1..=EXEC_CONCURRENCY_MAX))]
    concurrency: Option<u32>,
    /// Send the command's standard output to this topic, in one step with the acknowledgement
    #[arg(long, value_name = "TOPIC", help_heading = HEADING)]
    send_to: Option<String>,
    /// With --send-to: one result for each line that is not empty, instead of one for the whole output
    #[arg(long, help_heading = HEADING)]
    lines: bool,
    /// Kill a command that runs longer, and fail its job [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = HEADING)]
    timeout: Option<Duration>,
    /// How long running commands can continue after Ctrl-C, SIGTERM or SIGHUP [default: 25s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = HEADING)]
    grace: Option<Duration>,
}

/// The first of these options that is given.
fn first_given(options: &[(bool, &'static str)]) -> Option<&'static str> {
    options.iter().find(|(is_given, _)| *is_given).map(|(_, name)| *name)
}

impl ReceiveArgs {
    /// The command of `--exec`, if there is one. Refuses options that do not combine. The parser's own rules would accept an option
    /// without `--exec` beside one that excludes `--exec`.
    pub(super) fn job_command(&self) -> Result<Option<JobCommand>, Failure> {
        let ExecArgs { exec, concurrency, send_to, lines, timeout, grace } = &self.worker;
        let refuse = |text: String, next: &str| Err(Failure::Usage(text).advise(next));
        let Some(text) = exec else {
            let given = first_given(&[
                (concurrency.is_some(), "--concurrency"),
                (send_to.is_some(), "--send-to"),
                (*lines, "--lines"),
                (timeout.is_some(), "--timeout"),
                (grace.is_some(), "--grace"),
            ]);
            return given.map_or(Ok(None), |name| {
                refuse(format!("{name} is an option of the worker"), "add --exec COMMAND, or leave it out")
            });
        };
        if self.group.is_empty() {
            return refuse("--exec needs a consumer group".to_owned(), "use it with --group G");
        }
        if let Some(name) =
            first_given(&[(self.no_ack, "--no-ack"), (self.nack, "--nack"), (self.receipts, "--receipts")])
        {
            let next = "leave it out: the command's exit status decides whether a job is acknowledged";
            return refuse(format!("{name} does not combine with --exec"), next);
        }
        if let Some(name) =
            first_given(&[(self.out.is_some(), "--out"), (self.output == ReceiveFormat::Raw, "-o raw")])
        {
            let next = "leave it out: the command gets each body on standard input";
            return refuse(format!("{name} does not combine with --exec"), next);
        }
        if !self.lite.is_empty() {
            return refuse("--exec cannot receive from lite topics".to_owned(), "leave out --lite");
        }
        if *timeout == Some(Duration::ZERO) {
            return refuse("--timeout 0 would fail every job".to_owned(), "leave it out for no limit");
        }
        if let Some(problem) = send_to.as_deref().and_then(topic_problem) {
            return Err(Failure::Usage(format!("--send-to: {problem}")));
        }
        let destination = match (send_to, lines) {
            (Some(topic), _) => Destination::Topic { name: topic.clone(), by_line: *lines },
            (None, true) => return refuse("--lines splits results".to_owned(), "add --send-to TOPIC"),
            // The worker's standard output has only JSON.
            (None, false) if self.output == ReceiveFormat::Json => {
                Destination::Outlet(Outlet::open(Stream::Error)?)
            }
            (None, false) => Destination::Outlet(Outlet::open(Stream::Output)?),
        };
        JobCommand::new(text, destination, *timeout).map(Some)
    }

    /// Runs the command for each job, until a signal, `--max` or `--wait` ends the worker.
    pub(super) async fn work(&self, command: JobCommand) -> Result<(), Failure> {
        command.check().await?;
        reserve_open_files(self.concurrency())?;
        let worker = self.configured(self.target.client().await?.worker(&self.group, &self.topic));
        if let Some(topic) = &self.worker.send_to {
            results_topic::check(&self.target, topic).await?;
        }
        let mut signals = watchdog::listen(self.grace())?;
        let stopping = Arc::new(Stopping::default());
        let is_json = self.output == ReceiveFormat::Json;
        // Signals must get through while a slow reader of the output blocks the worker.
        let mut running = tokio::spawn(run(worker, Arc::new(command), stopping.clone(), is_json));
        let ended = tokio::select! {
            ended = &mut running => ended,
            second = until_second_signal(&mut signals, &stopping) => {
                stopping.enter(Phase::Killing);
                let jobs = match tokio::time::timeout(EXEC_GIVE_BACK_WITHIN, running).await {
                    Ok(Ok(Ok(summary))) => report::summary(&summary),
                    _ => "their jobs may stay leased, and use an attempt".to_owned(),
                };
                return Err(Failure::Failed(format!("interrupted by {second}: running commands were killed; {jobs}")));
            }
        };
        let summary = ended.expect("a panic ends the process")?;
        note(&format!("note: {}", report::summary(&summary)));
        match stopping.take_halt() {
            None => Ok(()),
            Some(Halt::Output(error)) => output::lost(&error),
            Some(Halt::StandardError(error)) => {
                Err(Failure::Failed(format!("cannot write to standard error: {error}")))
            }
            Some(Halt::CannotStart(why)) => Err(cannot_start(&why, "The job was given back")),
        }
    }

    fn concurrency(&self) -> u32 {
        self.worker.concurrency.unwrap_or(1)
    }

    fn grace(&self) -> Duration {
        self.worker.grace.unwrap_or(EXEC_GRACE)
    }

    fn configured(&self, worker: Worker) -> Worker {
        let mut worker =
            worker.concurrency(self.concurrency() as usize).lease(self.invisible).grace(self.grace());
        if let Some(jobs) = self.max {
            worker = worker.max_jobs(jobs);
        }
        if let Some(idle) = self.wait {
            worker = worker.until_idle(idle);
        }
        match &self.sql {
            Some(sql) => worker.sql(sql),
            None => worker.tags(&self.tag),
        }
    }
}

/// Raises the soft limit of open files as far as the pipes of the jobs need. No further: the commands inherit it.
fn reserve_open_files(concurrency: u32) -> Result<(), Failure> {
    let needed = EXEC_OWN_FILES + EXEC_FILES_PER_JOB * u64::from(concurrency);
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= needed) {
        return Ok(());
    }
    setrlimit(Resource::Nofile, Rlimit { current: Some(needed), ..limit }).map_err(|_| {
        Failure::Usage(format!("--concurrency {concurrency} needs {needed} open files"))
            .advise("lower it, or raise `ulimit -Hn`")
    })
}

async fn run(
    worker: Worker,
    command: Arc<JobCommand>,
    stopping: Arc<Stopping>,
    is_json: bool,
) -> Result<Summary, client::Error> {
    let of_shutdown = stopping.clone();
    let of_outcomes = stopping.clone();
    worker
        .results_have_no_keys()
        .shutdown(async move { of_shutdown.reached(Phase::Draining).await })
        .on_outcome(move |job, outcome| {
            if let Err(error) = report::outcome(job, outcome, is_json) {
                of_outcomes.halt(Halt::Output(error));
            }
        })
        .run(move |job: Job| {
            let command = command.clone();
            let stopping = stopping.clone();
            async move { command.handle(&job, &stopping).await }
        })
        .await
}

/// Begins the shutdown at the first signal, and returns the name of the second one that is no copy of the first.
async fn until_second_signal(signals: &mut Signals, stopping: &Stopping) -> &'static str {
    let first = signals.next().await;
    stopping.signal();
    // A blocked reader of standard error must not hide the second signal.
    tokio::task::spawn_blocking(move || {
        note(&format!("note: {first}: waiting for running commands. A second signal kills them"));
    });
    second_signal(signals, first).await
}
