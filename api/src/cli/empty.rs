//! The meaning of an empty value on the command line, such as `--topic "$UNSET"`.
//!
//! Scripts pass optional values in this way, so most count as not given. But in a request an empty name means all or none. So the
//! value is refused where that would widen an act that cannot be undone, or drop a protection. No command decides this itself.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use terminal::exit::Failure;

use super::leading::{option, takes_next_word};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    /// The command gets the empty text.
    Value,
    /// The command runs as without the argument.
    NotGiven,
    /// A mistake: exit code 2.
    Refused,
}

/// Every optional argument that takes any text: the beginning of the commands, and their arguments. All other arguments refuse an
/// empty value.
const MEANINGS: &[(Meaning, &str, &[&str])] = &[
    // An empty access key means no user, which a profile cannot store. Leaving it out would select the user of a variable.
    (Meaning::Refused, "profile", &["--access-key"]),
    (Meaning::Value, "", &["--log", "--access-key"]),
    (Meaning::Value, "send", &["--body"]),
    (Meaning::Value, "message query", &["--key", "--id"]),
    (Meaning::NotGiven, "", &["--tls-server-name"]),
    (Meaning::NotGiven, "dev", &["--advertise"]),
    (Meaning::NotGiven, "send", &["--key", "--tag", "--message-group", "--lite"]),
    (Meaning::NotGiven, "receive", &["--group", "--tag"]),
    (Meaning::NotGiven, "top", &["--topic", "--group"]),
    (Meaning::NotGiven, "stuck", &["--topic", "--group"]),
    (Meaning::NotGiven, "topic", &["--group"]),
    (Meaning::NotGiven, "message", &["--key", "--tag", "--contains", "--continuation", "--topic"]),
    (Meaning::NotGiven, "dlq list", &["--id"]),
    (Meaning::NotGiven, "dlq export", &["--id"]),
    (Meaning::NotGiven, "timer list", &["<TOPIC>", "--topic", "--key"]),
    (Meaning::NotGiven, "cluster transfer-leader", &["--to"]),
    (Meaning::NotGiven, "cluster digest", &["--group"]),
    (Meaning::NotGiven, "tier check", &["--group"]),
    (Meaning::NotGiven, "mirror", &["--from-tls-server-name"]),
    (Meaning::NotGiven, "acl list", &["<USER>"]),
    (Meaning::NotGiven, "acl test", &["--source"]),
    (Meaning::NotGiven, "profile show", &["<PROFILE>"]),
    (Meaning::NotGiven, "bench", &["--topic", "--group"]),
    // Without these, a command would act on another cluster, or on more than it was meant to.
    (Meaning::Refused, "", &["--profile"]),
    (Meaning::Refused, "profile use", &["<PROFILE>"]),
    (Meaning::Refused, "receive", &["--sql", "--lite"]),
    (Meaning::Refused, "dlq", &["--id"]),
    (Meaning::Refused, "cluster", &["--group", "--nodes"]),
    (Meaning::Refused, "mirror promote", &["--topic"]),
    // Without these, a rule would hold for every address, a job would run twice, or something would not be copied or stored.
    (Meaning::Refused, "acl", &["--source"]),
    (Meaning::Refused, "send", &["--acknowledge", "--timer-key"]),
    (Meaning::Refused, "receive", &["--exec", "--send-to"]),
    (Meaning::Refused, "mirror", &["--topics", "--groups", "--from-user"]),
    (Meaning::Refused, "", &["--key-column", "--tag-column", "--message-group-column", "--delay-column"]),
    (Meaning::Refused, "", &["--property-column", "--body-column"]),
];

/// The first row that fits. `path` has the subcommands, such as `["message", "list"]`.
fn meaning(path: &[&str], argument: &Arg) -> Option<Meaning> {
    let name = name(argument);
    let fits = |(_, commands, names): &&(Meaning, &str, &[&str])| {
        names.contains(&name.as_str()) && path.starts_with(&Vec::from_iter(commands.split_whitespace()))
    };
    MEANINGS.iter().find(fits).map(|(meaning, ..)| *meaning).filter(|_| !argument.is_required_set())
}

/// The name of an argument as the help shows it.
fn name(argument: &Arg) -> String {
    match (argument.get_long(), argument.get_value_names()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some([value, ..])) => format!("<{value}>"),
        (None, _) => format!("<{}>", argument.get_id().as_str().to_uppercase()),
    }
}

/// Removes the empty arguments that count as not given, and returns their names, too. This comes before the parser, so that
/// defaults and the rules between arguments apply as without them.
pub fn left_out(arguments: Vec<OsString>, root: &Command) -> (Vec<OsString>, Vec<String>) {
    let mut words = arguments.into_iter().peekable();
    let (mut kept, mut names) = (Vec::from_iter(words.next()), Vec::new());
    let (mut command, mut path) = (root, Vec::new());
    let (mut has_options, mut position) = (true, 0);
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        let named = option(command, &text).or_else(|| option(root, &text)).filter(|_| has_options);
        let mut next = None;
        let empty = if let Some((option, value)) = named {
            next = words.next_if(|_| value.is_none() && takes_next_word(option));
            (value == Some("") || next.as_ref().is_some_and(|next| next.is_empty())).then_some(option)
        } else if let Some(subcommand) = command.find_subcommand(&word) {
            command = subcommand;
            path.push(subcommand.get_name());
            None
        } else if has_options && text == "--" {
            has_options = false;
            None
        } else {
            position += 1;
            command.get_positionals().nth(position - 1).filter(|_| word.is_empty())
        };
        match empty.filter(|argument| meaning(&path, argument) == Some(Meaning::NotGiven)) {
            Some(argument) => names.push(name(argument)),
            None => kept.extend([word].into_iter().chain(next)),
        }
    }
    (kept, names)
}

/// Refuses the empty values that are left, also inside a list, unless the command takes them as they are.
pub fn refuse(root: &Command, matches: &ArgMatches) -> Result<(), Failure> {
    let (mut level, mut path) = (Some((root, matches)), Vec::new());
    while let Some((command, matches)) = level {
        for argument in command.get_arguments() {
            let id = argument.get_id().as_str();
            let Ok(Some(mut values)) = matches.try_get_raw(id) else { continue };
            let is_typed = matches.value_source(id) == Some(ValueSource::CommandLine);
            if is_typed
                && values.any(|value| value.is_empty())
                && meaning(&path, argument) != Some(Meaning::Value)
            {
                let next =
                    if argument.is_required_set() { "give it one" } else { "give it one, or leave it out" };
                return Err(Failure::Usage(format!("{} has no value", name(argument))).advise(next));
            }
        }
        level =
            matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
        path.extend(level.map(|(command, _)| command.get_name()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Calls `visit` for every argument with a value, in the whole tree.
    fn walk<'c>(command: &'c Command, path: &[&'c str], visit: &mut impl FnMut(&[&'c str], &'c Arg)) {
        for argument in command.get_arguments().filter(|argument| argument.get_action().takes_values()) {
            visit(path, argument);
        }
        for inner in command.get_subcommands() {
            walk(inner, &[path, &[inner.get_name()]].concat(), visit);
        }
    }

    /// Whether the parser of an argument lets an empty value pass.
    fn takes_any_text(argument: &Arg) -> bool {
        let alone = Arg::new("it").long("it").value_parser(argument.get_value_parser().clone());
        Command::new("test").arg(alone).try_get_matches_from(["test", "--it="]).is_ok()
    }

    fn words<'w>(words: impl IntoIterator<Item = &'w str>) -> Vec<OsString> {
        ["ledgermq"].into_iter().chain(words).map(OsString::from).collect()
    }

    #[test]
    fn every_argument_has_one_meaning_in_each_spelling() {
        let root = super::super::command();
        let (mut undecided, mut used) = (Vec::new(), BTreeSet::new());
        walk(&root, &[], &mut |path, argument| {
            let (name, found) = (name(argument), meaning(path, argument));
            if found.is_some() {
                used.extend((0..=path.len()).map(|length| (path[..length].join(" "), name.clone())));
            } else if takes_any_text(argument) && !argument.is_required_set() {
                undecided.push(format!("{} {name}", path.join(" ")));
            }
            let (joined, short) =
                (format!("{name}="), argument.get_short().map(|letter| format!("-{letter}")));
            let mut spellings = match argument.is_positional() {
                true => vec![vec![""], vec!["--", ""]],
                false => vec![vec![joined.as_str()], vec![name.as_str(), ""]],
            };
            spellings.extend(short.as_deref().map(|short| vec![short, ""]));
            for spelling in spellings {
                let (kept, names) = left_out(words(path.iter().chain(&spelling).copied()), &root);
                let is_gone = kept.iter().skip(1 + path.len()).all(|word| word == "--");
                let expected = found == Some(Meaning::NotGiven);
                assert_eq!(
                    (is_gone, names == [name.as_str()]),
                    (expected, expected),
                    "{path:?} {spelling:?}"
                );
            }
        });
        assert!(undecided.is_empty(), "give these arguments a row in MEANINGS: {undecided:#?}");
        for (_, commands, names) in MEANINGS {
            for name in *names {
                assert!(used.contains(&((*commands).to_owned(), (*name).to_owned())), "no {commands} {name}");
            }
        }
    }

    fn is_refused(line: &str) -> bool {
        let mut command = super::super::command();
        let (arguments, _) = left_out(words(line.split(' ')), &command);
        let matches = command.try_get_matches_from_mut(arguments).unwrap();
        refuse(&command, &matches).is_err()
    }

    #[test]
    fn an_empty_value_widens_nothing() {
        for line in [
            "mirror promote dr --topic=",
            "mirror status ",
            "mirror update dr --groups a,,b",
            "cluster remove-voter 3 --group=",
            "dlq discard g --id=",
            "acl create u --resource topic:t --actions get --source=",
            "topic delete t --profile=",
            "send orders --acknowledge=",
        ] {
            assert!(is_refused(line), "{line}");
        }
        for line in ["stuck --topic ", "send prices --key EURUSD --body=", "--log= send t --message-group="] {
            assert!(!is_refused(line), "{line}");
        }
    }
}
