//! `ledgermq manual`

mod description;
mod man_page;

use std::path::{Path, PathBuf};

use clap::{Args, Command};
use terminal::exit::Failure;
use terminal::output::line;

/// Arguments of `manual`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq manual --out /usr/local/share/man/man1
  man ledgermq topic create

The Debian package installs these pages itself.")]
pub struct ManualArgs {
    /// The directory for the pages; it is created if it does not exist
    #[arg(long, value_name = "DIR", required_unless_present = "describe")]
    out: Option<PathBuf>,
    /// Print all commands and configuration keys as JSON, from which docs/reference is made. The format may change
    #[arg(long, hide = true, conflicts_with = "out")]
    describe: bool,
}

impl ManualArgs {
    pub fn run(self) -> Result<(), Failure> {
        let mut root = super::command().disable_help_subcommand(true);
        // Gives each command its full name, and the global options.
        root.build();
        let commands = with_subcommands(&root);
        match self.out {
            Some(directory) => write_pages(&commands, &directory)?,
            None => line(&description::of(&commands).to_string()),
        }
        Ok(())
    }
}

/// A command, and all commands below it that the help shows.
fn with_subcommands(command: &Command) -> Vec<&Command> {
    let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
    std::iter::once(command).chain(shown.flat_map(with_subcommands)).collect()
}

fn write_pages(commands: &[&Command], directory: &Path) -> Result<(), Failure> {
    let failure = |error| Failure::io(format!("write to {}", directory.display()), &error);
    std::fs::create_dir_all(directory).map_err(failure)?;
    for command in commands {
        man_page::write(command, directory).map_err(failure)?;
    }
    line(&format!("wrote {} manual pages to {}", commands.len(), directory.display()));
    Ok(())
}
