//! Runs the command for one job, and turns its end into the job's result.

use std::io::{self, ErrorKind, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use client::{Job, Message};
use terminal::exit::Failure;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout, Command};
use wire::limits::REASON_BYTES_MAX;
use wire::printable::one_line;

use super::blame::Blame;
use super::outlet::{Outlet, Passed};
use super::process_group::{ProcessGroup, SHELL};
use super::program::runs_nothing;
use super::stopping::{Halt, Phase, Stopping};
use super::variables;
use crate::limits::{ACKNOWLEDGING_MESSAGES_MAX, BODY_BYTES_MAX, EXEC_CHUNK_BYTES, EXEC_DISCARDED_BYTES_MAX};

/// The exit status for "never retry": EX_DATAERR of sysexits.h.
const NEVER_RETRY: i32 = 65;
/// The exit statuses of a shell for a program that is not executable, or not found.
const CANNOT_EXECUTE: i32 = 126;
const NOT_FOUND: i32 = 127;

/// Where the standard output of a command goes.
#[derive(Debug)]
pub enum Destination {
    /// Through the worker, which must notice a closed pipe. Otherwise SIGPIPE would fail every job.
    Outlet(Arc<Outlet>),
    /// It is the result of the job, or each of its lines is one.
    Topic { name: String, by_line: bool },
}

/// The standard output of a command that has ended.
#[derive(Default)]
struct Output {
    /// The bytes for a topic.
    result: Vec<u8>,
    passed: Passed,
}

/// The command of a worker.
#[derive(Debug)]
pub struct JobCommand {
    text: String,
    destination: Destination,
    timeout: Option<Duration>,
    blame: Blame,
}

/// Why a job is not done.
enum Fault {
    /// The job has failed, for this reason.
    Retry(String),
    /// The same, and no further attempt can succeed.
    NeverRetry(String),
    /// The worker cannot do any job.
    Worker(Halt),
    /// Its output had no reader. The worker has already been halted.
    OutputLost,
}

impl JobCommand {
    pub fn new(
        text: &str,
        destination: Destination,
        timeout: Option<Duration>,
    ) -> Result<JobCommand, Failure> {
        // A shell succeeds with it, so every job would be acknowledged.
        if text.trim().is_empty() {
            return Err(Failure::Usage("--exec has no value".to_owned()).advise("give it a command"));
        }
        if runs_nothing(text) {
            let why =
                "--exec runs no program: it has only comments, or variables that are empty or not exported";
            return Err(Failure::Usage(why.to_owned()).advise("give it a command, or export the variable"));
        }
        Ok(JobCommand { text: text.to_owned(), destination, timeout, blame: Blame::new(text) })
    }

    /// Refuses a command that can do no job. Call it before the first receive.
    pub async fn check(&self) -> Result<(), Failure> {
        self.check_syntax().await?;
        match self.blame.obstacle().await {
            Some(why) => Err(cannot_start(&why, "No job was received")),
            None => Ok(()),
        }
    }

    /// Lets the shell parse the command without running it. Its exit status for a syntax error would look like a failed job.
    async fn check_syntax(&self) -> Result<(), Failure> {
        let failed = |error| Failure::io(format!("start {SHELL}"), &error);
        // Some shells ignore -n beside -c.
        let mut shell = Command::new(SHELL);
        shell.arg("-n").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut shell = shell.spawn().map_err(failed)?;
        let input = shell.stdin.take().expect("piped");
        let ((), parsed) = tokio::join!(feed(input, self.text.as_bytes()), shell.wait_with_output());
        let parsed = parsed.map_err(failed)?;
        if parsed.status.success() {
            return Ok(());
        }
        let complaint = String::from_utf8_lossy(&parsed.stderr);
        Err(Failure::Usage(format!("--exec is not a valid shell command: {}", one_line(complaint.trim()))))
    }

    /// Does a job, and returns its results. No process of the job is left when this returns, or is dropped.
    pub async fn handle(&self, job: &Job, stopping: &Stopping) -> Result<Vec<Message>, client::Failure> {
        let mut errors = Vec::new();
        let working = async {
            let output = tokio::select! {
                biased;
                ended = self.run(job, stopping, &mut errors) => ended,
                why = self.time_limit() => Err(Fault::Retry(why)),
            };
            // The time limit is the command's: a slow reader must not fail a job whose command has succeeded.
            self.deliver(output?, stopping).await
        };
        let ended = tokio::select! {
            biased;
            () = stopping.reached(Phase::Killing) => return Err(client::Failure::give_back()),
            ended = working => ended,
        };
        ended.map_err(|fault| match fault {
            Fault::Retry(why) => client::Failure::retry(reason(&why, &errors)),
            Fault::NeverRetry(why) => client::Failure::never_retry(reason(&why, &errors)),
            Fault::Worker(halt) => {
                stopping.halt(halt);
                client::Failure::give_back()
            }
            Fault::OutputLost => client::Failure::give_back(),
        })
    }

    /// Waits until a command has run for too long, and returns the reason for its failure.
    async fn time_limit(&self) -> String {
        let Some(timeout) = self.timeout else { return std::future::pending().await };
        tokio::time::sleep(timeout).await;
        format!("killed after the timeout of {} s", timeout.as_secs_f32())
    }

    /// `errors` gets the end of the command's standard error.
    async fn run(&self, job: &Job, stopping: &Stopping, errors: &mut Vec<u8>) -> Result<Output, Fault> {
        if job.is_compressed() {
            return Err(Fault::NeverRetry("the compressed body is damaged or too large".to_owned()));
        }
        // The program can disappear while the worker runs. A check after the job would repeat a job that was done.
        if let Some(why) = self.blame.obstacle().await {
            return Err(Fault::Worker(Halt::CannotStart(why)));
        }
        let mut command = Command::new(SHELL);
        command.args(["-c", "--", &self.text]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        variables::set(&mut command, job);
        let mut group = ProcessGroup::new().map_err(not_started)?;
        let child = group.spawn(&mut command).map_err(not_started)?;
        let input = child.stdin.take().expect("piped");
        let output = self.read_output(child.stdout.take().expect("piped"), stopping);
        let errors = read_errors(child.stderr.take().expect("piped"), errors);
        // The job lasts until both pipes are closed: a process in the background can still be doing its work.
        let ended =
            async { tokio::try_join!(output, errors, async { child.wait().await.map_err(lost_command) }) };
        let feeding = async {
            feed(input, job.body()).await;
            std::future::pending().await
        };
        let (output, (), status) = tokio::select! {
            ended = ended => ended?,
            never = feeding => never,
        };
        let output = output.ok_or(Fault::OutputLost)?;
        self.judge(job, status).await?;
        Ok(output)
    }

    /// Returns the results of a command that has succeeded, once its output has arrived.
    async fn deliver(&self, output: Output, stopping: &Stopping) -> Result<Vec<Message>, Fault> {
        if let Destination::Outlet(outlet) = &self.destination
            && let Err(error) = outlet.hand_over(output.passed).await
        {
            stopping.halt(outlet.halt(error));
            return Err(Fault::OutputLost);
        }
        self.results(output.result)
    }

    async fn judge(&self, job: &Job, status: ExitStatus) -> Result<(), Fault> {
        let why = match status.code() {
            Some(CANNOT_EXECUTE) => format!("exit status {CANNOT_EXECUTE}: a program is not executable"),
            Some(NOT_FOUND) => format!("exit status {NOT_FOUND}: a program is not found"),
            _ => {
                self.blame.has_started();
                return judge_started(status);
            }
        };
        match self.blame.is_on_command(job.id()).await {
            true => Err(Fault::Worker(Halt::CannotStart(why))),
            false => Err(Fault::Retry(why)),
        }
    }

    /// Reads standard output to its end. Returns it if it is the result, and passes it on otherwise. `None` if it was lost:
    /// the command can run to its end, but its job is not done.
    async fn read_output(&self, mut pipe: ChildStdout, stopping: &Stopping) -> Result<Option<Output>, Fault> {
        let mut output = Output::default();
        while let Some(chunk) = next_chunk(&mut pipe).await? {
            match &self.destination {
                Destination::Outlet(outlet) => match outlet.pass_on(chunk, output.passed).await {
                    Ok(passed) => output.passed = passed,
                    Err(error) => {
                        stopping.halt(outlet.halt(error));
                        // A job is done even if a terminal has not shown its output.
                        if !outlet.is_terminal() {
                            discard(&mut pipe, stopping).await?;
                            return Ok(None);
                        }
                    }
                },
                Destination::Topic { .. } => output.result.extend(chunk),
            }
            if output.result.len() as u64 > BODY_BYTES_MAX {
                let limit = BODY_BYTES_MAX >> 20;
                return Err(Fault::Retry(format!(
                    "the output is larger than {limit} MiB, the limit for results"
                )));
            }
        }
        Ok(Some(output))
    }

    fn results(&self, output: Vec<u8>) -> Result<Vec<Message>, Fault> {
        let (topic, by_line) = match &self.destination {
            Destination::Topic { name, by_line } if !output.is_empty() => (name, *by_line),
            _ => return Ok(Vec::new()),
        };
        if !by_line {
            return Ok(vec![Message::new(topic, output)]);
        }
        let lines = output.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let lines = lines.filter(|line| !line.is_empty());
        if lines.clone().count() > ACKNOWLEDGING_MESSAGES_MAX {
            let why =
                format!("the output has more than {ACKNOWLEDGING_MESSAGES_MAX} lines, the limit for results");
            return Err(Fault::Retry(why));
        }
        Ok(lines.map(|line| Message::new(topic, line.to_vec())).collect())
    }
}

/// The failure of a worker whose command cannot start. `jobs` is a sentence about its jobs.
pub fn cannot_start(why: &str, jobs: &str) -> Failure {
    let next = format!("correct that, and start the worker again. {jobs}");
    Failure::Failed(format!("the command cannot start ({why})")).advise(next.as_str())
}

fn judge_started(status: ExitStatus) -> Result<(), Fault> {
    let Some(code) = status.code() else {
        return Err(Fault::Retry(format!("killed by signal {}", status.signal().unwrap_or_default())));
    };
    let why = format!("exit status {code}");
    match code {
        0 => Ok(()),
        NEVER_RETRY => Err(Fault::NeverRetry(why)),
        _ => Err(Fault::Retry(why)),
    }
}

fn not_started(error: io::Error) -> Fault {
    match error.kind() {
        // One such job must not stop every worker.
        ErrorKind::ArgumentListTooLong => {
            Fault::Retry("the keys and properties are too large for environment variables".to_owned())
        }
        _ => Fault::Worker(Halt::CannotStart(format!("{SHELL}: {error}"))),
    }
}

fn lost_command(error: io::Error) -> Fault {
    Fault::Retry(format!("cannot follow the command: {error}"))
}

/// Writes the input of a process, and closes it. A process need not read its input.
async fn feed(mut pipe: ChildStdin, input: &[u8]) {
    let _ = pipe.write_all(input).await;
}

async fn next_chunk(pipe: &mut (impl AsyncRead + Unpin)) -> Result<Option<Vec<u8>>, Fault> {
    let mut chunk = Vec::with_capacity(EXEC_CHUNK_BYTES);
    let bytes = pipe.read_buf(&mut chunk).await.map_err(lost_command)?;
    Ok((bytes > 0).then_some(chunk))
}

/// Reads the rest of a lost output, so that the command can finish within the grace. The signal of a terminal also ends the reader
/// of a pipe, such as `tee`, and the worker can notice that first. Without a signal, an endless output ends the command early.
async fn discard(pipe: &mut ChildStdout, stopping: &Stopping) -> Result<(), Fault> {
    let mut bytes = 0;
    while let Some(chunk) = next_chunk(pipe).await? {
        bytes += chunk.len() as u64;
        if bytes > EXEC_DISCARDED_BYTES_MAX && !stopping.is_signalled() {
            return Err(Fault::OutputLost);
        }
    }
    Ok(())
}

/// Passes standard error on, and keeps its end in `tail`.
async fn read_errors(mut pipe: ChildStderr, tail: &mut Vec<u8>) -> Result<(), Fault> {
    while let Some(chunk) = next_chunk(&mut pipe).await? {
        tail.extend_from_slice(&chunk);
        tail.drain(..tail.len().saturating_sub(REASON_BYTES_MAX));
        // A worker continues without a standard error, as every command does. A slow reader must not stop the tasks that extend
        // leases.
        let _ = tokio::task::spawn_blocking(move || io::stderr().write_all(&chunk)).await;
    }
    Ok(())
}

/// The reason for the broker: `why`, and as much of the end of standard error as fits. The broker would cut off that end.
fn reason(why: &str, errors: &[u8]) -> String {
    let errors = String::from_utf8_lossy(errors);
    let errors = errors.trim();
    let room = REASON_BYTES_MAX.saturating_sub(why.len() + ": ".len());
    let mut starts = errors.char_indices().map(|(at, _)| at);
    match starts.find(|at| errors.len() - at <= room) {
        Some(start) => format!("{why}: {}", &errors[start..]),
        None => why.to_owned(),
    }
}
