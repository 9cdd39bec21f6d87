//! The progress of an export. It is computed from the written lines, so an export can continue from its unfinished file.
//!
//! A message in a queue is identified by its offset. A delayed message has none, and several can have the same id. So it is
//! identified by its whole content, and equal ones are counted. A timer key can move its message, so the due time is no part of the
//! identity of a message that has one.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Range;
use std::time::UNIX_EPOCH;

use machine::hash::hash128;
use machine::rules::names;
use serde::Deserialize;
use serde_json::Value;
use wire::properties::TIMER_KEY;

use super::limits::LINE_BYTES_MAX;
use super::stored::{Description, LastSeen};

/// The fields of a line that stay the same when a delayed message becomes due. A move changes only the first one.
const CONTENT: [&str; 9] =
    ["due_unix_ms", "queue", "message_id", "born_unix_ms", "tag", "keys", "properties", "body", "body_hex"];

/// The place of a line's message.
#[derive(Deserialize)]
struct Position {
    message_id: String,
    queue: u32,
    /// `None` for a delayed message that is not due yet.
    offset: Option<u64>,
}

/// The messages that are exported.
#[derive(Default)]
pub struct Exported {
    pub count: u64,
    /// The number of them that were not due yet.
    pub delayed: usize,
    /// Those of them that were not found in a queue since.
    pub waiting: Waiting,
    /// The next offset of each queue that was read.
    pub next: HashMap<u32, u64>,
    pub last: LastSeen,
    /// When an interrupted export began, in milliseconds since 1970.
    pub began_unix_ms: Option<i64>,
    /// The number of messages with a priority.
    prioritized: u64,
    /// The number of messages that no import accepts. Only topics of retries and dead letters have them.
    unfit: u64,
}

/// Delayed messages.
#[derive(Clone, Default)]
pub struct Waiting {
    /// For the hash of each content, the number of messages that have it.
    counts: HashMap<u128, u32>,
    /// Those with a timer key that are not confirmed: the hash of each content, by its [`timer_hash`].
    timers: HashMap<u128, u128>,
}

impl Waiting {
    fn add(&mut self, line: &Value) {
        let content = content_hash(line);
        *self.counts.entry(content).or_default() += 1;
        self.timers.extend(timer_hash(line).map(|timer| (timer, content)));
    }

    /// Removes one message with the content of `line`. Returns whether there was one.
    pub fn take(&mut self, line: &Value) -> bool {
        !self.counts.is_empty() && !line["due_unix_ms"].is_null() && self.take_content(content_hash(line))
    }

    /// As [`Waiting::take`], for a message that its timer key may have moved to another time.
    pub fn take_moved(&mut self, line: &Value) -> bool {
        self.content_of_timer(line).is_some_and(|content| self.take_content(content))
    }

    /// Whether it has the message of `line`, which has a timer key, for any time.
    pub fn has_timer(&self, line: &Value) -> bool {
        self.content_of_timer(line).is_some()
    }

    /// Notes that the topic has the message of `line`. That confirms a timer with the same content and due time.
    pub fn confirm_timer(&mut self, line: &Value) {
        if !self.timers.is_empty()
            && let Some(timer) = timer_hash(line)
            && self.timers.get(&timer) == Some(&content_hash(line))
        {
            self.timers.remove(&timer);
        }
    }

    pub fn unconfirmed_timers(&self) -> usize {
        self.timers.len()
    }

    fn content_of_timer(&self, line: &Value) -> Option<u128> {
        self.timers.get(&timer_hash(line)?).copied()
    }

    fn take_content(&mut self, content: u128) -> bool {
        self.counts.get_mut(&content).filter(|count| **count > 0).map(|count| *count -= 1).is_some()
    }
}

fn content_hash(line: &Value) -> u128 {
    hash_of(line, &CONTENT)
}

/// The hash of a content without its due time, if the message has a timer key. A retry has only the property of its original.
pub fn timer_hash(line: &Value) -> Option<u128> {
    let has_key = !line["due_unix_ms"].is_null() && !line["properties"][TIMER_KEY].is_null();
    let is_retry = line["topic"].as_str().and_then(names::owner).is_some();
    (has_key && !is_retry).then(|| hash_of(line, &CONTENT[1..]))
}

fn hash_of(line: &Value, fields: &[&str]) -> u128 {
    let values: Vec<&Value> = fields.iter().map(|name| &line[*name]).collect();
    hash128(&serde_json::to_vec(&values).expect("the values are JSON"))
}

impl Exported {
    /// Notes a line that was written. Returns `false`, and notes nothing, if it is not the line of a message.
    pub fn add(&mut self, line: &Value) -> bool {
        let Ok(Position { message_id, queue, offset }) = Position::deserialize(line) else { return false };
        self.count += 1;
        match offset {
            Some(offset) => {
                self.next.insert(queue, offset + 1);
                self.last.insert(queue, (offset, message_id));
            }
            None => {
                self.delayed += 1;
                self.waiting.add(line);
            }
        }
        let has = |name: &&str| !line[*name].is_null();
        let kinds = ["priority", "due_unix_ms", "message_group"].into_iter().filter(has).count();
        self.prioritized += u64::from(has(&"priority"));
        self.unfit += u64::from(kinds > 1 || has(&"lite_topic"));
        true
    }

    /// Reads an unfinished file, and cuts off a line that was not written completely.
    pub fn of_file(file: &File) -> io::Result<Exported> {
        let (mut exported, mut reader, mut length) = (Exported::default(), BufReader::new(file), 0);
        let created = file.metadata()?.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        loop {
            let mut line = Vec::new();
            reader.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line)?;
            let whole = serde_json::from_slice::<Value>(&line).ok().filter(|_| line.ends_with(b"\n"));
            if !whole.is_some_and(|whole| exported.add(&whole)) {
                exported.began_unix_ms = created.filter(|_| length > 0).map(|time| time.as_millis() as i64);
                return file.set_len(length).map(|()| exported);
            }
            length += line.len() as u64;
        }
    }

    /// The offsets of each queue that are still to be read.
    pub fn unread(&self, now: &Description) -> Vec<Range<u64>> {
        let unread = |(queue, all): (u32, &Range<u64>)| *self.next.get(&queue).unwrap_or(&all.start)..all.end;
        (0..).zip(&now.queues).map(unread).collect()
    }

    /// The reasons why an import could refuse some of these messages, each with the way out.
    pub fn obstacles_to_import(&self) -> Vec<String> {
        let Exported { count, prioritized, unfit, .. } = *self;
        let mixed = (0 < prioritized && prioritized < count).then(|| {
            format!(
                "only {prioritized} of the {count} messages have a priority, so an import cannot choose the type of its topic: \
                 create that topic first, with the type of this one"
            )
        });
        let unfit = (unfit > 0).then(|| {
            format!(
                "`topic import` refuses {unfit} of the {count} messages for their lite topic, or for more than one of a priority, \
                 a delivery time and a message group: remove these fields, as with `jq -c 'del(.lite_topic, .due_unix_ms)'`"
            )
        });
        mixed.into_iter().chain(unfit).collect()
    }
}
