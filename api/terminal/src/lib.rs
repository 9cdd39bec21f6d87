//! Shared by all commands: exit codes, output as text or JSON, progress, signals, and the broker to connect to.

#![allow(
    missing_docs,
    reason = "most public items are arguments, whose documentation is the help of the command line"
)]

pub mod exit;
pub mod mistakes;
pub mod output;
pub mod report;
pub mod shell;
pub mod signals;
pub mod target;

use std::pin::Pin;

use clap::Args;

use crate::exit::Failure;
use crate::output::OutputArgs;
use crate::target::TargetArgs;

/// Headings in the help of every command, after its own options: see `help_heading` of the shared arguments.
pub const CONNECTION: &str = "Connection";
pub const OUTPUT: &str = "Output and logging";

/// A running command. Each command's crate boxes its own future: a caller that awaits an `async fn` compiles its body again.
pub type Running = Pin<Box<dyn Future<Output = Result<(), Failure>>>>;

/// Arguments of all commands that list something.
#[derive(Debug, Args)]
pub struct CommonArgs {
    #[command(flatten)]
    pub target: TargetArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}
