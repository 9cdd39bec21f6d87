//! `ledgermq definitions`: topics, consumer groups, users and rules as files.
//!
//! `apply` reads the files (`files`, `format`) and the cluster (`cluster`) into the same types (`model`). It compares them (`plan`),
//! looks for everything that the broker would refuse (`check`) or delete (`loss`, `keeping`), and only then changes the cluster (`step`).

mod apply;
mod check;
mod cluster;
pub(crate) mod existing;
mod export;
mod files;
mod format;
mod keeping;
mod loss;
mod model;
mod order;
mod pieces;
mod plan;
mod report;
mod secrets;
pub(crate) mod size_limit;
mod skipped;
mod step;
mod subscriptions;

use clap::Subcommand;
use terminal::Running;

pub use apply::ApplyArgs;
pub use export::ExportArgs;

/// `ledgermq definitions ...`
#[derive(Debug, Subcommand)]
pub enum DefinitionsCommand {
    /// Print the topics, consumer groups, users and rules as TOML, without secrets
    Export(ExportArgs),
    /// Create and change topics, consumer groups, users and rules, as files define them
    Apply(ApplyArgs),
}

impl DefinitionsCommand {
    /// Runs the command.
    pub fn run(self) -> Running {
        match self {
            DefinitionsCommand::Export(args) => args.run(),
            DefinitionsCommand::Apply(args) => args.run(),
        }
    }
}
