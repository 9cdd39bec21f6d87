//! `ledgermq completion`

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use terminal::exit::Failure;

/// Arguments of `completion`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq completion bash > /etc/bash_completion.d/ledgermq
  ledgermq completion zsh > \"${fpath[1]}/_ledgermq\"
  ledgermq completion fish > ~/.config/fish/completions/ledgermq.fish

bash, zsh and fish also complete the names of topics, consumer groups, users, nodes and profiles. They ask the cluster that \
the command would use, for at most a quarter of a second.")]
pub struct CompletionArgs {
    /// The shell
    #[arg(value_enum)]
    shell: Shell,
}

impl CompletionArgs {
    pub fn run(self) -> Result<(), Failure> {
        let mut script = Vec::new();
        let mut command = super::leading::with_options(super::Cli::command());
        clap_complete::generate(self.shell, &mut command, "ledgermq", &mut script);
        let script = with_names(self.shell, &String::from_utf8_lossy(&script));
        terminal::output::line(script.trim_end());
        Ok(())
    }
}

/// Adds the names in the cluster to a script of clap_complete: see [`super::names`].
fn with_names(shell: Shell, script: &str) -> String {
    match shell {
        Shell::Bash => format!("{script}{}", include_str!("completion/names.bash")),
        Shell::Zsh => {
            // zsh calls the function with this name.
            let names = include_str!("completion/names.zsh");
            script.replacen("_ledgermq() {", &format!("{names}_ledgermq_static() {{"), 1)
        }
        Shell::Fish => {
            // fish wants the names at each option, too. These have a value, which is not a file and not one of a few words.
            let with_names = |line: &str| match line.starts_with("complete ") && line.ends_with(" -r") {
                true => format!("{line} -f -a \"(__ledgermq_names)\"\n"),
                false => format!("{line}\n"),
            };
            let script: String = script.lines().map(with_names).collect();
            script + include_str!("completion/names.fish")
        }
        _ => script.to_owned(),
    }
}
