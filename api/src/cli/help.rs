//! The help of all commands: it has one short form, and wraps once, at the terminal's width.

use clap::builder::PossibleValue;
use clap::{Arg, Command};

/// Maximum width of the help on a wide terminal.
const WIDTH_MAX: usize = 120;

/// The commands by purpose, those that people need first before the others. A command that is not listed is under [`OTHERS`].
const GROUPS: [(&str, &[&str]); 4] = [
    ("Start a broker", &["dev", "local", "serve", "gateway"]),
    (
        "Topics and messages",
        &["send", "receive", "top", "stuck", "topic", "group", "message", "dlq", "timer", "transaction"],
    ),
    ("Cluster and users", &["cluster", "mirror", "tier", "user", "acl", "definitions", "apply", "profile"]),
    ("Tests and troubleshooting", &["verify", "bench", "log", "debug"]),
];
const OTHERS: &str = "Other commands";

/// Prepares the help of the whole command line.
pub fn prepared(command: Command) -> Command {
    let command = reshaped(command.max_term_width(WIDTH_MAX));
    let template = overview(&command);
    command.help_template(template)
}

/// Prepares the help of a command and its subcommands.
fn reshaped(command: Command) -> Command {
    let after = command.get_after_help().map(|help| examples_first(&paragraphs(&help.to_string())));
    let long = command.get_after_long_help().map(|help| examples_first(&paragraphs(&help.to_string())));
    let command = match after {
        Some(after) => command.after_help(after),
        None => command,
    };
    let command = match long {
        Some(long) => command.after_long_help(long),
        None => command,
    };
    command.mut_args(|arg| with_values(arg).hide_env_values(true)).mut_subcommands(reshaped)
}

/// Joins the lines of each paragraph, which are as long as the source allows. Indented lines, such as examples, stay as they are.
fn paragraphs(text: &str) -> String {
    let is_prose = |line: &str| !line.is_empty() && !line.starts_with(' ');
    let mut joined = String::with_capacity(text.len());
    let mut previous = None;
    for line in text.lines() {
        joined.push_str(match previous {
            None => "",
            Some(previous) if is_prose(previous) && is_prose(line) => " ",
            Some(_) => "\n",
        });
        joined.push_str(line);
        previous = Some(line);
    }
    joined
}

/// Puts the examples before the explanations.
fn examples_first(text: &str) -> String {
    let mut parts: Vec<&str> = text.split("\n\n").collect();
    // The sort is stable.
    parts.sort_by_key(|part| !part.starts_with("Example"));
    parts.join("\n\n")
}

/// Adds the descriptions of an option's values to its help. clap would show them only in a long form of the help, with several
/// lines for every option.
fn with_values(arg: Arg) -> Arg {
    let values = arg.get_possible_values();
    if arg.is_hide_possible_values_set() || values.iter().all(|value| value.get_help().is_none()) {
        return arg;
    }
    let described = |value: &PossibleValue| match value.get_help() {
        Some(help) => format!("{} ({help})", value.get_name()),
        None => value.get_name().to_owned(),
    };
    let values: Vec<String> = values.iter().filter(|value| !value.is_hide_set()).map(described).collect();
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    arg.help(format!("{help}: {}", values.join(", "))).hide_possible_values(true)
}

/// The help of `ledgermq` itself, with the commands in groups. clap has one list for all of them.
fn overview(command: &Command) -> String {
    let styles = command.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let shown: Vec<&Command> = command.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let width = shown.iter().map(|command| command.get_name().len()).max().unwrap_or_default();
    let line = |command: &Command| {
        let (name, about) = (command.get_name(), command.get_about().map(ToString::to_string));
        let blanks = " ".repeat(width - name.len());
        format!("  {literal}{name}{literal:#}{blanks}  {}\n", about.unwrap_or_default())
    };
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let listed = names.iter().filter_map(|name| shown.iter().find(|command| command.get_name() == *name));
        let lines: String = listed.map(|command| line(command)).collect();
        text += &format!("\n{header}{heading}:{header:#}\n{lines}");
    }
    let is_listed = |command: &Command| GROUPS.iter().any(|(_, names)| names.contains(&command.get_name()));
    let others: String =
        shown.iter().filter(|command| !is_listed(command)).map(|command| line(command)).collect();
    text += &format!("\n{header}{OTHERS}:{header:#}\n{others}");
    text += "\n`ledgermq COMMAND --help` explains a command, with examples.\n";
    text + &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_prose_is_joined() {
        let text =
            "A sentence that is\nlonger than a line.\n\nExamples:\n  ledgermq a\n  ledgermq b\nThe end.";
        let expected =
            "A sentence that is longer than a line.\n\nExamples:\n  ledgermq a\n  ledgermq b\nThe end.";
        assert_eq!(paragraphs(text), expected);
        assert_eq!(paragraphs(""), "");
        assert_eq!(examples_first("One.\n\nTwo.\n\nExample:\n  a"), "Example:\n  a\n\nOne.\n\nTwo.");
    }

    #[test]
    fn the_groups_name_existing_commands() {
        let command = super::super::command();
        for name in GROUPS.iter().flat_map(|(_, names)| *names) {
            assert!(command.find_subcommand(name).is_some(), "there is no command {name}");
        }
    }
}
