//! Removes the properties that would make the broker do more than store a message of a file.
//!
//! The broker has followed the instructions of an exported message when it first got the message. To follow them again would change
//! other messages and other topics. Every row of `send` and `topic import` passes through [`remove_spent`].

use wire::flags::{self, Flags};
use wire::properties::{ACKNOWLEDGE, LIGHT_QUEUES, TIMER_KEY, reserved};

use crate::record::{Due, Origin, Record};

/// The command that reads a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It follows the instructions that a user has written.
    Send,
    /// It changes nothing but the topic that it names.
    Import,
}

/// Removes the instructions that must not be followed. Returns the name of each removed property, with the reason.
pub fn remove_spent(
    record: &mut Record,
    purpose: Purpose,
    now_unix_ms: i64,
) -> Vec<(&'static str, &'static str)> {
    let is_import = purpose == Purpose::Import;
    let is_exported = record.origin != Origin::Written;
    let is_past = matches!(record.due, Some(Due::At(unix_ms)) if unix_ms <= now_unix_ms);
    let was_due = record.origin == Origin::Queued || is_past;
    // With a new delay the message would wait, and a mirror or an export would take the property for its key.
    if is_import && was_due && (is_past || record.due.is_none()) {
        record.spent_timer_key = record.properties.remove(TIMER_KEY);
    }
    let mut removed = remove_reserved(record);
    let rules = [
        (TIMER_KEY, was_due, "a message that was already due must not cancel the timer that has its key now"),
        (
            LIGHT_QUEUES,
            is_import || is_exported,
            "light queues get no copies of exported or imported messages",
        ),
        // The broker does not store this property. So a user has added it, even to an exported message.
        (ACKNOWLEDGE, is_import, "an import acknowledges nothing"),
    ];
    let spent = rules
        .into_iter()
        .filter(|(name, is_spent, _)| *is_spent && record.properties.remove(*name).is_some());
    removed.extend(spent.map(|(name, _, why)| (name, why)));
    removed
}

/// Makes the row of a salvage, a list or the console like that of `topic export`, which has no system properties of RocketMQ 4.
fn remove_reserved(record: &mut Record) -> Vec<(&'static str, &'static str)> {
    let stored_flags = record.properties.remove(flags::PROPERTY).and_then(|value| Flags::parse(&value));
    if record.flags == Flags::default() {
        record.flags = stored_flags.unwrap_or_default();
    }
    let names: Vec<&str> = record.properties.keys().filter_map(|name| reserved(name)).collect();
    record.properties.retain(|name, _| !names.contains(&name.as_str()));
    names.into_iter().map(|name| (name, "only a producer of RocketMQ 4 can set it")).collect()
}
