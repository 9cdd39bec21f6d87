//! Decides whether exit status 126 or 127 is a fault of the worker's command, or of one job.
//!
//! A mistyped command must not make dead letters of a whole queue. But a job can cause these statuses, too, and would end one
//! worker after the other if it were given back.

use std::collections::HashSet;
use std::process::Stdio;
use std::sync::Mutex;

use tokio::process::Command;

use super::process_group::SHELL;
use crate::limits::EXEC_UNSTARTED_JOBS_MAX;

/// Succeeds if the shell can run `$1`. For a path, some shells only check that it exists.
const CAN_RUN: &str =
    r#"found=$(command -v -- "$1") && case $found in */*) test -f "$found" && test -x "$found";; esac"#;

/// The evidence about a command.
#[derive(Debug)]
pub struct Blame {
    program: Option<String>,
    /// The ids of the jobs with these statuses. `None` once the command has ended in another way. Jobs run on several threads.
    unstarted: Mutex<Option<HashSet<String>>>,
}

impl Blame {
    pub fn new(command: &str) -> Blame {
        Blame { program: program(command).map(str::to_owned), unstarted: Mutex::new(Some(HashSet::new())) }
    }

    /// Notes that the command has ended with another status, and so can start.
    pub fn has_started(&self) {
        *self.unstarted.lock().expect("a panic ends the process") = None;
    }

    /// Whether the command is at fault, after it has ended with 126 or 127 for this job.
    pub async fn is_on_command(&self, job_id: &str) -> bool {
        self.lacks_program().await || self.starts_for_no_job(job_id)
    }

    async fn lacks_program(&self) -> bool {
        let Some(program) = &self.program else { return false };
        let mut shell = Command::new(SHELL);
        shell.args(["-c", CAN_RUN, SHELL, program.as_str()]);
        shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.status().await.is_ok_and(|status| status.code().is_some_and(|code| code != 0))
    }

    fn starts_for_no_job(&self, job_id: &str) -> bool {
        let mut unstarted = self.unstarted.lock().expect("a panic ends the process");
        let Some(jobs) = unstarted.as_mut() else { return false };
        if jobs.len() < EXEC_UNSTARTED_JOBS_MAX {
            jobs.insert(job_id.to_owned());
        }
        jobs.len() == EXEC_UNSTARTED_JOBS_MAX
    }
}

/// The first word of a command, or the word after `exec`, if it names a program whatever the job is.
fn program(command: &str) -> Option<&str> {
    let mut words = command.trim_start().strip_prefix("exec ").unwrap_or(command).split_ascii_whitespace();
    // Some shells have options for `exec`.
    let first = words.next().filter(|word| !word.starts_with('-'))?;
    let is_literal = first.chars().all(|letter| letter.is_alphanumeric() || "/._-+".contains(letter));
    let defines_function = words.next().is_some_and(|second| second.starts_with('('));
    (is_literal && !defines_function).then_some(first)
}
