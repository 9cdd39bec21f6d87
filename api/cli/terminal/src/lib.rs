//! Shared by all commands: exit codes, output as text or JSON, progress, signals, profiles, and the cluster to connect to.

#![allow(
    missing_docs,
    reason = "most public items are arguments, whose documentation is the help of the command line"
)]

mod advice;
pub mod exit;
mod identity;
pub mod mistakes;
pub mod other_type;
pub mod output;
pub mod profile;
pub mod report;
pub mod shell;
pub mod signals;
pub mod target;
pub mod whole;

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

/// Whether this binary lacks the optimizations of the profile `dist`. Its speed says little about that of a release.
pub const IS_DEVELOPMENT_BUILD: bool = !cfg!(dist);

/// The text of `--version`. Its first word is the version.
pub const VERSION: &str = match IS_DEVELOPMENT_BUILD {
    true => concat!(env!("CARGO_PKG_VERSION"), " (development build)"),
    false => env!("CARGO_PKG_VERSION"),
};
