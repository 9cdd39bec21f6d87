//! `ledgermq complete -- WORDS...`: the names that may be the last of these words.
//!
//! The scripts of `ledgermq completion` run it for an unfinished command line. It prints nothing if it has no names in time,
//! and never an error.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, Command, CommandFactory, Parser};
use messages::names::{NameKind, names};
use operate::local::state::LocalDirectory;
use terminal::output::try_line;
use terminal::target::TargetArgs;

use super::leading::{option, takes_next_word, with_options};

/// Maximum time for an answer of the cluster. Each Tab waits for it.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(250);

/// The words after `ledgermq complete --`. clap does not know this command, so it is in no help and in no completion.
pub fn asked(arguments: &[OsString]) -> Option<&[OsString]> {
    match arguments {
        [_, command, dashes, words @ ..] if command == "complete" && dashes == "--" => Some(words),
        _ => None,
    }
}

/// Prints the names, one per line.
pub fn print(words: &[OsString]) -> ExitCode {
    let (command, words) = (definition(), joined(words));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    if let (Some(line), Ok(runtime)) = (Line::read(&command, &words), runtime) {
        let found = runtime.block_on(async { tokio::time::timeout(ANSWER_TIMEOUT, line.names()).await });
        // Do not wait for the DNS.
        runtime.shutdown_background();
        for name in found.ok().flatten().unwrap_or_default() {
            let _ = try_line(&name);
        }
    }
    ExitCode::SUCCESS
}

fn definition() -> Command {
    let mut command = with_options(super::Cli::command());
    // Adds the global options to every command.
    command.build();
    command
}

/// bash splits words at `=` and `:`, and makes words of them. This joins the parts again.
fn joined(words: &[OsString]) -> Vec<String> {
    let mut joined: Vec<String> = Vec::new();
    let mut is_open = false;
    for word in words {
        let word = word.to_string_lossy();
        let is_separator = !word.is_empty() && word.chars().all(|it| matches!(it, '=' | ':'));
        match joined.last_mut() {
            Some(last) if is_open || is_separator => last.push_str(&word),
            _ => joined.push(word.into_owned()),
        }
        is_open = is_separator;
    }
    joined
}

/// An unfinished command line, whose last word is a name.
struct Line<'c> {
    kind: NameKind,
    /// The begun name.
    prefix: String,
    /// The options before it, and their values.
    values: Vec<(&'c Arg, String)>,
    /// The options before it that have no value.
    switches: Vec<&'c Arg>,
    /// The directory of a cluster of `ledgermq local`.
    local: Option<String>,
}

impl<'c> Line<'c> {
    /// `None` if the last word is not a name.
    fn read(root: &'c Command, words: &[String]) -> Option<Line<'c>> {
        let (last, words) = words.split_last()?;
        let mut command = root;
        let mut is_local = false;
        let mut positionals = 0;
        let mut values = Vec::new();
        let mut switches = Vec::new();
        let mut waiting = None;
        for word in words {
            if let Some(option) = waiting.take() {
                values.push((option, word.clone()));
            } else if word.starts_with('-') {
                match option(command, word).or_else(|| option(root, word)) {
                    Some((option, Some(value))) => values.push((option, value.to_owned())),
                    Some((option, None)) if takes_next_word(option) => waiting = Some(option),
                    Some((option, None)) => switches.push(option),
                    None => {}
                }
            } else if let Some(subcommand) = command.find_subcommand(word) {
                is_local |= subcommand.get_name() == "local";
                command = subcommand;
            } else {
                positionals += 1;
            }
        }
        let (argument, prefix) = match waiting {
            Some(option) => (option, last.as_str()),
            None if last.starts_with('-') => match option(command, last)? {
                (option, Some(value)) => (option, value),
                _ => return None,
            },
            None => (command.get_positionals().nth(positionals)?, last.as_str()),
        };
        let kind = NameKind::of_argument(argument.get_value_names()?.first()?)?;
        let data = command.get_arguments().find(|argument| argument.get_long() == Some("data"));
        let local = data.filter(|_| is_local).map(|data| {
            let given = values.iter().find(|(option, _)| option.get_id() == data.get_id());
            let default = data.get_default_values().first().map(|value| value.to_string_lossy().into_owned());
            given.map(|(_, value)| value.clone()).or(default).unwrap_or_default()
        });
        Some(Line { kind, prefix: prefix.to_owned(), values, switches, local })
    }

    /// The names that the last word may become; `None` after an error.
    async fn names(&self) -> Option<Vec<String>> {
        if let Some(directory) = &self.local {
            let cluster = LocalDirectory::new(Path::new(directory)).ok()?.read().ok()??;
            let names = cluster.nodes.into_iter().map(|node| node.name);
            return Some(names.filter(|name| name.starts_with(&self.prefix)).collect());
        }
        names(self.kind, &self.target()?, &self.prefix).await.ok()
    }

    /// The options of the command line and the environment that name a cluster.
    fn target(&self) -> Option<TargetArgs> {
        let known = Target::command();
        let values = self.values.iter().map(|(option, value)| (option, format!("={value}")));
        let switches = self.switches.iter().map(|option| (option, String::new()));
        let options = values.chain(switches).filter_map(|(option, value)| {
            let long = option.get_long()?;
            let is_known = known.get_arguments().any(|argument| argument.get_long() == Some(long));
            is_known.then(|| format!("--{long}{value}"))
        });
        let arguments = std::iter::once("ledgermq".to_owned()).chain(options);
        Target::try_parse_from(arguments).ok().map(|parsed| parsed.target)
    }
}

/// Only the options that say how to reach a cluster.
#[derive(Debug, Parser)]
struct Target {
    #[command(flatten)]
    target: TargetArgs,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(line: &str) -> Option<NameKind> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Line::read(&definition(), &words).map(|line| line.kind)
    }

    #[test]
    fn names_are_known_by_their_place() {
        assert_eq!(kind("topic describe "), Some(NameKind::Topic));
        assert_eq!(kind("send "), Some(NameKind::Topic));
        assert_eq!(kind("group offsets billing "), Some(NameKind::Topic));
        assert_eq!(kind("group offsets "), Some(NameKind::ConsumerGroup));
        assert_eq!(kind("--log debug receive orders --max 3 -g "), Some(NameKind::ConsumerGroup));
        assert_eq!(kind("--profile "), Some(NameKind::Profile));
        assert_eq!(kind("--profile p --tls topic -o json describe "), Some(NameKind::Topic));
        assert_eq!(kind("acl create "), Some(NameKind::User));
        assert_eq!(kind("cluster remove-node "), Some(NameKind::Node));
        assert_eq!(kind("cluster transfer-leader "), Some(NameKind::RaftGroup));
        assert_eq!(kind("cluster move-replica g1 --to "), Some(NameKind::Node));
        assert_eq!(kind("tier check --group "), Some(NameKind::BrokerGroup));
        for line in
            ["", "topic ", "topic create ", "topic describe --", "send orders --body ", "send orders x"]
        {
            assert_eq!(kind(line), None, "{line:?}");
        }
    }

    #[test]
    fn the_cluster_is_that_of_the_line() {
        // As bash splits it.
        let words = "--tls receive orders --endpoint broker : 8091 --group = bil".split(' ');
        let (command, words) = (definition(), joined(&words.map(OsString::from).collect::<Vec<_>>()));
        let line = Line::read(&command, &words).expect("a consumer group");
        assert_eq!((line.kind, line.prefix.as_str()), (NameKind::ConsumerGroup, "bil"));
        assert_eq!(line.target().unwrap().choice().unwrap().endpoints.to_string(), "broker:8091");
    }

    #[test]
    fn nodes_of_a_local_cluster_are_in_its_directory() {
        let command = definition();
        let directory = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            Line::read(&command, &words).expect("a node").local
        };
        assert_eq!(directory("local kill "), Some("ledgermq-data/local".to_owned()));
        assert_eq!(directory("local restart --data /tmp/x n"), Some("/tmp/x".to_owned()));
        assert_eq!(directory("cluster remove-node n"), None);
    }
}
