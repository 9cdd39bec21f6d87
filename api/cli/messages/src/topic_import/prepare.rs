//! Prepares the rows of an import for its topic. Each run of an import makes the same messages from them.

use machine::hash::hash64;
use wire::properties::TIMER_KEY;

use super::Import;
use crate::input::Row;
use crate::record::{Origin, Record};

/// As a dedup property, this name means the first key.
const KEYS: &str = "KEYS";

impl Import<'_> {
    /// Prepares the next record of the input. Returns the ids that it can have in the topic.
    pub(super) fn prepare(&mut self, record: &mut Record) -> [String; 2] {
        let shares_value = self.shares_dedup_value(record);
        let [kept, new] = self.ids.assign(record);
        record.fit_delay_topic(self.topic.router.sole_type());
        if shares_value {
            // A broker has stored both messages, so this one is no repeat. As for a dead letter, its value then counts only with its
            // id: a second import of the row is a repeat, also with --new-ids.
            record.dead_letter = Some((self.topic.name.to_owned(), kept.clone()));
        }
        [kept, new]
    }

    /// As [`Import::prepare`], for a row of the call that is in doubt.
    pub(super) fn add_to_call(&mut self, row: &mut Row) -> [String; 2] {
        self.above.push((row.line, self.ids.prefix()));
        self.prepare(&mut row.record)
    }

    /// Whether this is an exported row, and only other messages had its value of the topic's dedup property. Exports that overlap have
    /// the same message twice. An id does not show that, because a producer can use it again.
    fn shares_dedup_value(&mut self, record: &Record) -> bool {
        let settings = self.found.as_ref().and_then(|found| found.topic.settings.as_ref());
        let value = match settings.and_then(|settings| settings.dedup_property.as_deref()) {
            Some(KEYS) => record.keys.first(),
            Some(name) => record.properties.get(name),
            None => None,
        };
        // The broker ignores the value of a message with a timer key.
        let has_key = record.spent_timer_key.is_some() || record.properties.contains_key(TIMER_KEY);
        let counts = record.origin != Origin::Written && !(has_key && record.due.is_some());
        let Some(value) = value.filter(|_| counts) else { return false };
        let Record {
            message_id,
            born_unix_ms,
            tag,
            keys,
            message_group,
            properties,
            due,
            priority,
            body,
            ..
        } = record;
        let message =
            (message_id, born_unix_ms, tag, keys, message_group, properties, due, priority, hash64(body));
        let is_new_row = self.dedup_rows.is_first(&format!("{message:?}"));
        !self.dedup_values.is_first(value) && is_new_row
    }
}
