//! Errors in the arguments, for programs. For people clap prints them.

use std::ffi::OsString;

use clap::Command;
use terminal::exit::Failure;

/// Whether the arguments have `-o json`. They may be invalid, so they are not parsed.
pub fn wants_json(arguments: &[OsString]) -> bool {
    let words: Vec<_> = arguments.iter().map(|word| word.to_string_lossy()).collect();
    let options = words.iter().take_while(|word| *word != "--");
    options.enumerate().any(|(index, word)| {
        let value = word.strip_prefix("--output").or_else(|| {
            // `-y` may stand before it, as in `-yo json`.
            word.strip_prefix('-')?.trim_start_matches('y').strip_prefix('o')
        });
        let value = match value {
            Some("") => words.get(index + 1).map(|next| &**next),
            other => other.map(|value| value.strip_prefix('=').unwrap_or(value)),
        };
        // `log messages` has `jsonl`.
        matches!(value, Some("json" | "jsonl"))
    })
}

/// The failure for an error of clap, with the tip that clap gives, or the command that shows the help.
pub fn failure(error: &clap::Error, arguments: &[OsString], command: &Command) -> Failure {
    let text = error.render().to_string();
    let mut paragraphs =
        text.split("\n\n").map(|lines| lines.split_whitespace().collect::<Vec<_>>().join(" "));
    let sentence = paragraphs.next().unwrap_or_default();
    let sentence = sentence.strip_prefix("error: ").unwrap_or(&sentence).to_owned();
    let tip = paragraphs.find_map(|text| text.strip_prefix("tip: ").map(str::to_owned));
    Failure::Usage(sentence)
        .advise(tip.unwrap_or_else(|| format!("`{} --help` shows the arguments", path(arguments, command))))
}

/// The command and its subcommands, without their arguments.
fn path(arguments: &[OsString], mut command: &Command) -> String {
    let mut path = command.get_name().to_owned();
    for word in arguments.iter().skip(1) {
        let Some(found) = command.find_subcommand(word) else { break };
        path += &format!(" {}", found.get_name());
        command = found;
    }
    path
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn every_spelling_of_the_flag_is_known() {
        for line in ["x topic list -o json", "x -ojson", "x -o=json", "x -yo json", "x log messages -o jsonl"]
        {
            assert!(wants_json(&words(line)), "{line}");
        }
        assert!(wants_json(&words("x --output json y")) && wants_json(&words("x --output=json")));
        for line in
            ["x topic list", "x -o text json", "x -o", "x send json --body -- -o json", "x --out json"]
        {
            assert!(!wants_json(&words(line)), "{line}");
        }
    }

    #[test]
    fn errors_have_one_sentence_and_the_next_step() {
        let json_of = |line: &str| {
            let (arguments, command) = (words(line), super::super::command());
            let error = command.clone().try_get_matches_from(&arguments).unwrap_err();
            failure(&error, &arguments, &command).json()
        };
        let expected = json!({
            "error": "the following required arguments were not provided: <TOPIC>", "code": "usage",
            "next": "`ledgermq send --help` shows the arguments",
        });
        assert_eq!(json_of("ledgermq send"), expected);
        let misspelled = json_of("ledgermq topc list");
        assert_eq!(misspelled["error"], "unrecognized subcommand 'topc'");
        assert_eq!(misspelled["next"], "some similar subcommands exist: 'top', 'topic'");
    }
}
