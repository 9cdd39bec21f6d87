//! Compares the last call of an interrupted import with the messages of the topic, and decides which rows to send again.

use std::collections::{HashMap, HashSet};

use terminal::output::note;
use wire::properties::TIMER_KEY;

use crate::input::Row;
use crate::input::ranges::LineRanges;
use crate::record::{Due, Record};

/// How the topic has a row's message. Of several findings, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Found {
    Nowhere,
    /// As a timer for another time.
    Moved,
    Unchanged,
}

/// The rows that may be stored.
#[derive(Default)]
pub(super) struct InDoubt {
    pub(super) rows: Vec<Row>,
    found: Vec<Found>,
    /// The index of the row for each id.
    ids: HashMap<String, usize>,
    /// For each replacing key of the rows, whether another producer has written it since.
    is_rewritten: HashMap<String, bool>,
    is_compacted: bool,
    sent_unix_ms: Option<i64>,
}

impl InDoubt {
    pub(super) fn new(is_compacted: bool, sent_unix_ms: Option<i64>) -> InDoubt {
        InDoubt { is_compacted, sent_unix_ms, ..InDoubt::default() }
    }

    /// `ids`: those that the row can have in the topic.
    pub(super) fn add(&mut self, ids: [String; 2], row: Row) {
        let at = self.rows.len();
        self.ids.extend(ids.map(|id| (id, at)));
        self.is_rewritten
            .extend(replacing_key(&row.record, self.is_compacted).map(|key| (key.clone(), false)));
        self.found.push(Found::Nowhere);
        self.rows.push(row);
    }

    /// Notes a delayed message, or one that a queue has got since the call before this one.
    pub(super) fn saw(&mut self, stored: &Record) {
        let mut is_own = false;
        if let Some(&at) = self.ids.get(&stored.message_id) {
            let found = compare(stored, &self.rows[at].record);
            self.found[at] = self.found[at].max(found);
            is_own = found != Found::Nowhere;
        }
        // A waiting timer has no offset that shows its age, and a row must replace an older one.
        let is_later = stored.born_unix_ms.zip(self.sent_unix_ms).is_some_and(|(born, sent)| born > sent);
        if let Some(key) = replacing_key(stored, self.is_compacted)
            && let Some(is_rewritten) = self.is_rewritten.get_mut(key)
        {
            match self.is_compacted {
                // The last write counts: a row that has replaced another producer's value must yield to the later rows.
                true => *is_rewritten = !is_own,
                false => *is_rewritten |= is_later && !is_own,
            }
        }
    }

    /// Returns the rows to send and the number of those that are left out, and warns of each uncertain decision.
    /// `can_lack_deletes`: whether a key can have been deleted without a trace.
    pub(super) fn settle(self, can_lack_deletes: bool, input: &str) -> (Vec<Row>, u64) {
        let (mut replaced, mut missing, mut left_out) = (HashSet::<String>::new(), Vec::new(), 0);
        let [mut moved, mut rewritten, mut untraced, mut delayed]: [LineRanges; 4] = Default::default();
        for (row, found) in self.rows.into_iter().zip(self.found).rev() {
            let (line, key) = (row.line, replacing_key(&row.record, self.is_compacted));
            if found == Found::Moved {
                moved.add(line, line);
            }
            if found != Found::Nowhere {
                replaced.extend(key.cloned());
                continue;
            }
            // A message that a later row has replaced is gone. Sent again, it would replace the later one.
            if key.is_some_and(|key| replaced.contains(key)) {
                continue;
            }
            if key.is_some_and(|key| self.is_rewritten[key]) {
                rewritten.add(line, line);
                left_out += 1;
            } else if can_lack_deletes && key.is_some() && !row.record.body.is_empty() {
                untraced.add(line, line);
                left_out += 1;
            } else {
                if has_waited(&row.record, self.sent_unix_ms) {
                    delayed.add(line, line);
                }
                missing.push(row);
            }
        }
        let warnings = [
            (moved, "not sent again, because the topic has these timers for another time"),
            (rewritten, "left out, because their keys were written or deleted since the import stopped"),
            (
                untraced,
                "left out, because their keys may have been deleted since the import stopped, and the topic no longer shows \
                 that (--deletes-kept): send those that it should have",
            ),
            (
                delayed,
                "sent again, because the topic lacks these delayed messages: cancel any that were cancelled or replaced since \
                 the import stopped",
            ),
        ];
        for (lines, what) in warnings.iter().filter(|(lines, _)| !lines.is_empty()) {
            note(&format!("warning: messages are {what} (lines of {input}: {lines})"));
        }
        missing.reverse();
        (missing, left_out)
    }
}

/// Whether a stored message is the one of a row with the same id. The topic can have other messages with that id. A timer key can
/// move its message, so the due time is no part of the identity of a message that has one.
fn compare(stored: &Record, row: &Record) -> Found {
    let is_due_alike = match row.due {
        Some(Due::At(unix_ms)) => stored.due == Some(Due::At(unix_ms.max(0))),
        Some(Due::After(_)) | None => stored.due.is_some() == row.due.is_some(),
    };
    // The broker can decompress a body for its reader.
    if !row.is_compressed && stored.body != row.body {
        Found::Nowhere
    } else if is_due_alike {
        Found::Unchanged
    } else if timer_key(row).is_some_and(|key| timer_key(stored) == Some(key)) {
        Found::Moved
    } else {
        Found::Nowhere
    }
}

/// Whether the message was not due at its first send. A cancellation of such a message leaves no trace.
fn has_waited(record: &Record, sent_unix_ms: Option<i64>) -> bool {
    match record.due {
        Some(Due::At(unix_ms)) => sent_unix_ms.is_none_or(|sent| unix_ms > sent),
        Some(Due::After(delay)) => !delay.is_zero(),
        None => false,
    }
}

/// The key by which a message replaces earlier ones: its first key in a compacted topic, or its timer key.
fn replacing_key(record: &Record, is_compacted: bool) -> Option<&String> {
    if is_compacted { record.keys.first() } else { timer_key(record) }
}

fn timer_key(record: &Record) -> Option<&String> {
    record.due.and_then(|_| record.properties.get(TIMER_KEY))
}
