//! All commands and configuration keys as JSON, for `scripts/release/reference.py`.

use clap::builder::PossibleValue;
use clap::{Arg, Command};
use serde_json::{Value, json};

/// Describes built commands, and the configuration.
pub fn of(commands: &[&Command]) -> Value {
    let commands: Vec<Value> = commands.iter().copied().map(command).collect();
    json!({ "commands": commands, "keys": config::explained::keys() })
}

fn command(command: &Command) -> Value {
    let arguments: Vec<Value> =
        command.get_arguments().filter(|it| !it.is_hide_set()).map(argument).collect();
    json!({
        "name": command.get_bin_name().unwrap_or(command.get_name()),
        "about": command.get_about().map(ToString::to_string),
        "usage": command.clone().render_usage().to_string(),
        "arguments": arguments,
        "notes": command.get_after_help().map(ToString::to_string),
    })
}

fn argument(argument: &Arg) -> Value {
    let has_value = argument.get_action().takes_values();
    let defaults = argument.get_default_values().iter().map(|value| value.to_string_lossy());
    let defaults: Vec<_> = defaults.filter(|_| has_value && !argument.is_hide_default_value_set()).collect();
    let values = argument.get_possible_values();
    let shown = |value: &&PossibleValue| !value.is_hide_set() && !argument.is_hide_possible_values_set();
    let values: Vec<&str> = values.iter().filter(shown).map(PossibleValue::get_name).collect();
    json!({
        "name": argument.to_string(),
        "short": argument.get_short().filter(|_| argument.get_long().is_some()),
        "heading": argument.get_help_heading(),
        "help": argument.get_help().map(ToString::to_string),
        "values": values,
        "defaults": defaults,
        "variable": argument.get_env().map(|name| name.to_string_lossy()),
    })
}
