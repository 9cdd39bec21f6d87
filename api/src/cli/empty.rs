//! Refuses empty arguments. In a request, an empty name means all or none, so `--topic "$UNSET"` would select every topic.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use terminal::exit::Failure;

/// Whether an empty value neither selects nor protects anything.
fn may_be_empty(command: &str, argument: &str) -> bool {
    matches!(
        (command, argument),
        (_, "log" | "continuation" | "contains") | ("send", "body" | "tag" | "keys")
    )
}

/// Checks the arguments of a command and of its subcommands.
pub fn refuse(command: &Command, matches: &ArgMatches) -> Result<(), Failure> {
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        let Ok(Some(mut values)) = matches.try_get_raw(id) else { continue };
        let is_typed = matches.value_source(id) == Some(ValueSource::CommandLine);
        if is_typed && values.any(|value| value.is_empty()) && !may_be_empty(command.get_name(), id) {
            let name = argument
                .get_long()
                .map_or_else(|| format!("<{}>", id.to_uppercase()), |long| format!("--{long}"));
            let next =
                if argument.is_required_set() { "give it one" } else { "give it one, or leave it out" };
            return Err(Failure::Usage(format!("{name} has no value")).advise(next));
        }
    }
    let inner =
        matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
    inner.map_or(Ok(()), |(command, matches)| refuse(command, matches))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(line: &str) -> bool {
        let mut command = super::super::command();
        let matches = command.try_get_matches_from_mut(format!("ledgermq {line}").split(' ')).unwrap();
        refuse(&command, &matches).is_err()
    }

    #[test]
    fn an_empty_value_is_not_taken_for_none() {
        for line in [
            "mirror promote dr --topic=",
            "mirror status ",
            "mirror update dr --groups a,,b",
            "cluster remove-voter 3 --group=",
            "topic list --access-key=",
            "send orders --message-group=",
        ] {
            assert!(is_refused(line), "{line}");
        }
        for line in ["stuck", "send prices --key EURUSD --body="] {
            assert!(!is_refused(line), "{line}");
        }
    }
}
