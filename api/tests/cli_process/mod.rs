//! Runs the real binary.

#![allow(dead_code)] // each test file uses its own part

pub mod local;
pub mod ports;

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::Value;

const MORE_PATIENCE: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The exit code and output of a command.
#[derive(Debug)]
pub struct Ended {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Ended {
    /// The output as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Checks the exit code.
    #[track_caller]
    pub fn code(self, expected: i32) -> Ended {
        assert_eq!(self.code, expected, "{self:#?}");
        self
    }
}

/// A command without the settings and the profiles of this environment.
pub fn command(args: &[&str]) -> Command {
    by(env!("CARGO_BIN_EXE_ledgermq"), args)
}

/// Like [`command`], with another binary.
pub fn by(binary: &str, args: &[&str]) -> Command {
    let mut command = Command::new(binary);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("LEDGERMQ_") || name == "RUST_LOG")
    {
        command.env_remove(name);
    }
    command.env("LEDGERMQ_PROFILES_FILE", "/dev/null");
    // Tests must pass even if this machine's disk is nearly full. Full disks are tested with disks of their own.
    match binary == env!("CARGO_BIN_EXE_ledgermq") {
        true => command.env("LEDGERMQ_DISK__BOUNDS", "false"),
        // All versions have this setting. With it, a disk with one free byte is not full.
        false => command.env("LEDGERMQ_DISK__SPARE_BYTES", "1"),
    };
    command.args(args).stdin(Stdio::null());
    command
}

/// Runs a command until it ends.
pub fn ledgermq(args: &[&str]) -> Ended {
    ended(command(args))
}

/// Runs a prepared command until it ends.
pub fn ended(mut command: Command) -> Ended {
    let Output { status, stdout, stderr } = command.output().expect("the binary runs");
    Ended {
        code: status.code().unwrap_or(-1),
        out: String::from_utf8(stdout).expect("UTF-8"),
        err: String::from_utf8(stderr).expect("UTF-8"),
    }
}

/// Waits until `counted` has grown by `more`, so that there is traffic during the next step.
pub fn until_more(counted: &AtomicU64, more: u64) {
    let (wanted, deadline) = (counted.load(Ordering::Relaxed) + more, Instant::now() + MORE_PATIENCE);
    while counted.load(Ordering::Relaxed) < wanted {
        assert!(Instant::now() < deadline, "no progress: {counted:?} of {wanted}");
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Prints that a test was skipped on this machine, and why. The message appears on the terminal even if the test passes.
pub fn skipped(reason: &str) {
    // Rust shows the output of `eprintln!` only for failed tests.
    let _ = writeln!(std::io::stderr(), "\nSKIPPED, NOTHING WAS TESTED: {reason}");
}

/// A command that prints lines until it is stopped. It is killed on drop.
pub struct Printing {
    child: Child,
    lines: mpsc::Receiver<String>,
}

impl Printing {
    /// Starts the command.
    pub fn start(args: &[&str]) -> Printing {
        let mut child = command(args).stdout(Stdio::piped()).spawn().expect("the binary runs");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).all(|line| sender.send(line).is_ok())
        });
        Printing { child, lines }
    }

    /// The next line.
    #[track_caller]
    pub fn line(&self) -> String {
        self.lines.recv_timeout(MORE_PATIENCE).expect("another line")
    }

    /// Presses Ctrl-C. Returns the exit code, and the lines that were not read.
    pub fn interrupt(self) -> (Option<i32>, Vec<String>) {
        self.signal("INT")
    }

    /// Sends a signal. Returns the same as [`Printing::interrupt`].
    pub fn signal(mut self, name: &str) -> (Option<i32>, Vec<String>) {
        let sent = Command::new("kill").args([&format!("-{name}"), &self.child.id().to_string()]).status();
        assert!(sent.expect("kill runs").success());
        let code = self.child.wait().expect("it was started here").code();
        (code, self.lines.iter().collect())
    }
}

impl Drop for Printing {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A node that runs in the background. It is killed on drop.
#[derive(Debug)]
pub struct Background {
    pub child: Child,
    pub greeting: String,
}

impl Background {
    /// Starts the node, and waits until it prints a line that contains `ready`.
    pub fn start(args: &[&str], ready: &str) -> Background {
        let mut child = command(args).stdout(Stdio::piped()).spawn().expect("the binary runs");
        let mut output = BufReader::new(child.stdout.take().expect("piped"));
        let mut greeting = String::new();
        while !greeting.contains(ready) {
            let read = output.read_line(&mut greeting).expect("UTF-8");
            assert!(read > 0, "the node ended before it printed {ready:?}: {greeting:?}, {:?}", child.wait());
        }
        // Read the rest, so that the pipe does not fill up.
        std::thread::spawn(move || output.lines().count());
        Background { child, greeting }
    }

    /// Sends SIGKILL, to simulate a crash.
    pub fn kill(mut self) {
        self.child.kill().expect("it runs");
        self.child.wait().expect("it was started here");
    }

    /// Sends a signal and waits until the node ends. Returns the exit code.
    pub fn signal(mut self, name: &str) -> Option<i32> {
        let sent = Command::new("kill").args([&format!("-{name}"), &self.child.id().to_string()]).status();
        assert!(sent.expect("kill runs").success());
        self.child.wait().expect("it was started here").code()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
