//! Options before the subcommand, as in `ledgermq --profile prod -o json topic list`.
//!
//! They are moved behind the subcommand before clap sees them. Global options of clap would be accepted and ignored by the
//! commands that do not have them.

use std::ffi::OsString;

use clap::{Arg, Args, Command};
use terminal::CommonArgs;
use terminal::exit::Failure;

/// The paragraph about them in `ledgermq --help`.
pub const HELP: &str = "\
The options for the connection (--profile, --endpoint, --access-key, --tls and others) and -o can also stand before the \
command:
  ledgermq --profile prod -o json topic list";

/// The command line as completion sees it: with these options before the subcommand.
pub fn with_options(root: Command) -> Command {
    CommonArgs::augment_args(root)
}

/// The arguments, with the options for the connection and the output behind the last subcommand. Without a complete command
/// these options are left out, so that clap shows the help, or the mistake in the command.
pub fn moved(arguments: &[OsString], root: &Command) -> Result<Vec<OsString>, Failure> {
    let shared = with_options(Command::new("shared"));
    let mut words = arguments.iter().peekable();
    let mut kept: Vec<OsString> = words.next().into_iter().cloned().collect();
    let (mut options, mut names) = (Vec::new(), Vec::new());
    let (mut command, mut path) = (root, root.get_name().to_owned());
    while let Some(word) = words.next_if(|_| command.has_subcommands()) {
        let text = word.to_string_lossy();
        if let Some(subcommand) = command.find_subcommand(word) {
            path = format!("{path} {}", subcommand.get_name());
            command = subcommand;
            kept.push(word.clone());
        } else if let Some((own, value)) = option(command, &text).or_else(|| option(root, &text)) {
            kept.push(word.clone());
            kept.extend(words.next_if(|_| value.is_none() && takes_next_word(own)).cloned());
        } else if let Some((option, value)) = option(&shared, &text) {
            let name = option.get_long().unwrap_or_default();
            options.push(word.clone());
            if value.is_none() && takes_next_word(option) {
                let value = words.next_if(|next| !next.to_string_lossy().starts_with('-'));
                let missing = || Failure::Usage(format!("--{name} has no value")).advise("give it one");
                options.push(value.ok_or_else(missing)?.clone());
            }
            names.push(name);
        } else {
            kept.push(word.clone());
            break;
        }
    }
    if !command.has_subcommands() {
        let is_missing = |name: &&str| command.get_arguments().all(|own| own.get_long() != Some(*name));
        if let Some(name) = names.into_iter().find(is_missing) {
            return Err(Failure::Usage(format!("`{path}` has no option --{name}"))
                .advise(format!("leave it out; `{path} --help` shows the options")));
        }
        kept.extend(options);
    }
    kept.extend(words.cloned());
    Ok(kept)
}

/// The option in a word, and its value if the word has it, too: `--group=billing` or `-gbilling`.
pub fn option<'c, 'w>(command: &'c Command, word: &'w str) -> Option<(&'c Arg, Option<&'w str>)> {
    let mut arguments = command.get_arguments();
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
        let is_it = |argument: &&Arg| {
            let aliases = argument.get_all_aliases().unwrap_or_default();
            argument.get_long() == Some(name) || aliases.contains(&name)
        };
        return Some((arguments.find(is_it)?, value));
    }
    let mut letters = word.strip_prefix('-')?.chars();
    let letter = letters.next()?;
    let argument = arguments.find(|argument| argument.get_short() == Some(letter))?;
    Some((argument, Some(letters.as_str()).filter(|value| !value.is_empty())))
}

/// Whether an option without a value in its own word has one in the next.
pub fn takes_next_word(option: &Arg) -> bool {
    option.get_action().takes_values() && !option.is_require_equals_set()
}

#[cfg(test)]
mod tests {
    use terminal::target::CLUSTER_COMMANDS;

    use super::*;

    fn line(typed: &str) -> Result<String, String> {
        let words: Vec<OsString> = format!("ledgermq {typed}").split(' ').map(OsString::from).collect();
        let moved = moved(&words, &super::super::command()).map_err(|failure| failure.to_string())?;
        Ok(moved[1..].iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn options_move_behind_the_last_subcommand() {
        for (typed, expected) in [
            ("--profile prod -o json topic list", "topic list --profile prod -o json"),
            ("--tls topic -ojson describe --endpoint=a:1 t", "topic describe --tls -ojson --endpoint=a:1 t"),
            ("--log debug --profile topic send -- -t", "--log debug send --profile topic -- -t"),
            ("topic --log debug --profile=p list", "topic --log debug list --profile=p"),
            ("send t --body --profile", "send t --body --profile"),
            ("--profile prod topc list", "topc list"),
            ("--profile prod topic --help", "topic --help"),
            ("--yes topic delete t", "--yes topic delete t"),
        ] {
            assert_eq!(line(typed).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn an_option_is_never_ignored() {
        for (typed, expected) in [
            ("--profile prod local stop", "`ledgermq local stop` has no option --profile"),
            ("-o json completion bash", "`ledgermq completion` has no option --output"),
            ("--profile", "--profile has no value"),
            ("--profile -o json topic list", "--profile has no value"),
        ] {
            assert!(
                line(typed).is_err_and(|error| error.starts_with(expected)),
                "{typed}: {:?}",
                line(typed)
            );
        }
    }

    #[test]
    fn commands_in_advice_take_a_profile() {
        let root = super::super::command();
        for name in CLUSTER_COMMANDS {
            let command = root.find_subcommand(name).expect("a command");
            let mut all = command.get_subcommands().chain([command]);
            assert!(all.any(|command| option(command, "--profile").is_some()), "{name}");
        }
    }
}
