//! Recognizes the rows that commands print, and their columns that only describe the old message.

use super::columns::{Cell, Cells};
use crate::record::Origin;

/// Every command prints these columns. A table from another source can have a topic and an offset, but hardly these, too.
const ALWAYS: [&str; 2] = ["keys", "properties"];
/// One of these is proof, too: a filter may have removed the others, and version 0.2.0 listed dead letters without them.
const TIMES: [&str; 2] = ["stored_unix_ms", "dead_lettered_unix_ms"];
/// The columns of printed rows that no producer can set, with their old names.
const DESCRIBING: &[&str] = &[
    "attempt",
    "attempts",
    "body_bytes",
    "body_encoding",
    "broker_group",
    "dead_letter_offset",
    "dead_letter_queue",
    "dead_lettered_unix_ms",
    "failures",
    "given_up",
    "given_up_unix_ms",
    "handled_unix_ms",
    "in_transaction",
    "is_copy",
    "is_open",
    "offset",
    "original_topic",
    "queue",
    "receipt",
    "resent_offset",
    "resent_unix_ms",
    "sent_to",
    "state",
    "store_host",
    "stored_unix_ms",
    "topic",
    "unacked_by",
];
/// Those that `topic export` writes.
const OF_TOPIC_EXPORT: &[&str] = &["offset", "queue", "stored_unix_ms", "topic"];
/// Those that `dlq export` writes.
const OF_DLQ_EXPORT: &[&str] = &[
    "attempts",
    "dead_letter_offset",
    "dead_letter_queue",
    "dead_lettered_unix_ms",
    "failures",
    "handled_unix_ms",
    "is_copy",
    "offset",
    "queue",
    "resent_offset",
    "resent_unix_ms",
    "state",
    "topic",
];

pub fn cell<'a>(cells: &Cells<'a>, wanted: &str) -> Option<Cell<'a>> {
    cells.iter().find(|(name, _)| *name == wanted).map(|(_, cell)| *cell)
}

/// Whether a column has a value.
pub fn has(cells: &Cells<'_>, name: &str) -> bool {
    cell(cells, name).is_some_and(|cell| !cell.is_absent())
}

/// Whether a row was a stored message, even if a filter has removed some columns.
pub fn origin_of(cells: &Cells<'_>) -> Origin {
    if cell(cells, "topic").is_none() || cell(cells, "message_id").or(cell(cells, "offset")).is_none() {
        Origin::Written
    } else if was_due(cells) {
        Origin::Queued
    } else {
        Origin::Waiting
    }
}

/// Whether a row shows that its message was due. `log salvage` prints `stored_unix_ms` for a waiting message, too, beside its due time.
fn was_due(cells: &Cells<'_>) -> bool {
    let was_stored_in_queue = has(cells, "stored_unix_ms") && !has(cells, "due_unix_ms");
    has(cells, "offset") || has(cells, "dead_lettered_unix_ms") || was_stored_in_queue
}

/// The columns of a row that are left out. All others become a part of its message.
pub fn left_out(cells: &Cells<'_>) -> &'static [&'static str] {
    let is_there = |name: &str| cell(cells, name).is_some();
    let has_proof = ALWAYS.into_iter().all(is_there) || TIMES.into_iter().any(is_there);
    let is_printed = origin_of(cells) != Origin::Written && has_proof;
    if is_printed { DESCRIBING } else { &[] }
}

/// Whether every export of such a row has this column. Then no user has added it.
pub fn is_always_exported(cells: &Cells<'_>, name: &str) -> bool {
    let columns = if has(cells, "dead_lettered_unix_ms") { OF_DLQ_EXPORT } else { OF_TOPIC_EXPORT };
    columns.contains(&name)
}
