//! Makes a message from the columns of a CSV row, or from the fields of a JSON object.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use clap::Args;
use serde_json::value::RawValue;
use terminal::other_type::OTHER_TYPE;
use wire::flags::Compression;
use wire::hex::unhex;
use wire::packed::has_header;
use wire::properties::{DELETE_KEY, is_reserved};
use wire::values::parse_duration;

use super::fields::Fields;
use super::printed::{cell, has, left_out, origin_of};
use super::{INPUT, Problem};
use crate::limits::{BODY_BYTES_MAX, LABEL_BYTES_MAX};
use crate::record::{COMPRESSION, Due, EMPTY_BODY, FLAG, Origin, QUEUE_ORDER, Record};
use crate::times;

/// Options that name columns.
#[derive(Clone, Debug, Default, Args)]
pub struct ColumnArgs {
    /// The column or JSON field with a key; may be repeated
    #[arg(long, value_name = "NAME", requires = "rows", help_heading = INPUT)]
    pub key_column: Vec<String>,
    /// The column or JSON field with the tag
    #[arg(long, value_name = "NAME", requires = "rows", help_heading = INPUT)]
    pub tag_column: Option<String>,
    /// The column or JSON field with the message group
    #[arg(long, value_name = "NAME", requires = "rows", help_heading = INPUT)]
    pub message_group_column: Option<String>,
    /// The column or JSON field with the delay, such as 10s, or with the delivery time
    #[arg(long, value_name = "NAME", requires = "rows", help_heading = INPUT)]
    pub delay_column: Option<String>,
    /// A column or JSON field that becomes a property; may be repeated
    #[arg(long, value_name = "NAME", requires = "rows", help_heading = INPUT)]
    pub property_column: Vec<String>,
    /// The column or JSON field with the body [default: body; without it, the whole row as a JSON object]
    #[arg(long, value_name = "NAME", requires = "rows", help_heading = INPUT)]
    pub body_column: Option<String>,
    /// Send the whole row as a JSON object, even if it has a column with the name body
    #[arg(long, requires = "rows", conflicts_with = "body_column", help_heading = INPUT)]
    pub whole_row: bool,
}

/// A value in a row.
#[derive(Clone, Copy, Debug)]
pub enum Cell<'a> {
    Csv(&'a str),
    /// As it is written, so that numbers keep their digits.
    Json(&'a RawValue),
}

/// The values of a row, with their names.
pub type Cells<'a> = [(&'a str, Cell<'a>)];

/// A field or property that has two values in a row.
pub struct Doubled {
    /// Its name.
    pub field: String,
    /// The column whose value is sent.
    pub column: String,
}

impl ColumnArgs {
    /// The columns that the options name, each with the field of the message that it fills.
    pub fn named(&self) -> impl Iterator<Item = (&str, &'static str)> {
        let options = [
            (self.key_column.as_slice(), "key"),
            (self.tag_column.as_slice(), "tag"),
            (self.message_group_column.as_slice(), "message_group"),
            (self.delay_column.as_slice(), "delay"),
            (self.property_column.as_slice(), "property"),
            (self.body_column.as_slice(), "body"),
        ];
        options.into_iter().flat_map(|(names, field)| names.iter().map(move |name| (name.as_str(), field)))
    }

    /// Whether each row of a file with this first row is a body as a whole.
    pub fn is_whole(&self, first: &Cells<'_>) -> bool {
        let is_body = |(name, _): &(&str, Cell<'_>)| matches!(plain(name).as_str(), "body" | "body_hex");
        self.whole_row || self.body_column.is_none() && !first.iter().any(is_body)
    }

    /// The message of a row. `whole`: the row as a body, if it has no column for one.
    pub fn record(
        &self,
        cells: &Cells<'_>,
        whole: Option<Vec<u8>>,
    ) -> Result<(Record, Option<Doubled>), Problem> {
        let is_whole = whole.is_some();
        let origin = if is_whole { Origin::Written } else { origin_of(cells) };
        let left_out = if is_whole { &[] } else { left_out(cells) };
        let record = Record { origin, ..Record::default() };
        let mut draft = Draft { body: whole, record, is_printed: !left_out.is_empty(), ..Draft::default() };
        let mut used = Vec::new();
        for (wanted, field) in self.named() {
            let (name, cell) = find(cells, wanted)?;
            used.push(name);
            draft.set(field, name, cell)?;
        }
        if is_whole {
            return draft.finish();
        }
        for &(name, cell) in cells.iter().filter(|(name, _)| !used.contains(name) && !left_out.contains(name))
        {
            let field = plain(name);
            let is_replaced = self.named().any(|(_, named)| Some(named) == single(&field));
            // An option that replaces a field of an exported message does not add the old value as a property.
            let is_property =
                if is_replaced { left_out.is_empty() } else { !draft.set(&field, name, cell)? };
            if is_property {
                draft.set("property", name, cell)?;
            }
        }
        let text = |name: &str| cell(cells, name).map_or(Ok(None), Cell::text);
        if origin != Origin::Written && text(QUEUE_ORDER)?.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            draft.record.ordered_queue = text("queue")?.and_then(|queue| parse(&queue));
        }
        if has(cells, "dead_lettered_unix_ms") {
            // Dead letters can share a message id, and the broker does not compare their delays.
            let mut id = text("message_id")?;
            let delay = self.delay_column.as_deref().unwrap_or("delay");
            for name in ["dead_letter_queue", "dead_letter_offset", delay] {
                let part = text(name)?.unwrap_or_default();
                id = id.map(|id| format!("{id}/{part}"));
            }
            draft.record.dead_letter = text("topic")?.zip(id);
        }
        // `log salvage` marks a body in this way that it has left compressed.
        draft.record.is_compressed |=
            !left_out.is_empty() && has(cells, "body_encoding") && has(cells, "body_hex");
        draft.finish()
    }
}

/// The field that a column fills, if only one column can fill it.
fn single(column: &str) -> Option<&'static str> {
    const SINGLE: [&str; 13] = [
        "body",
        "born_host",
        "born_unix_ms",
        "delay",
        "gzip",
        "keys",
        "lite_topic",
        "message_group",
        "message_id",
        "priority",
        "properties",
        "tag",
        "trace_context",
    ];
    match column {
        "due_unix_ms" => Some("delay"),
        _ => SINGLE.into_iter().find(|field| *field == column),
    }
}

/// A message while its row is read.
#[derive(Default)]
struct Draft {
    body: Option<Vec<u8>>,
    record: Record,
    /// The [`single`] fields that have a value.
    filled: Vec<&'static str>,
    /// Whether a command has printed the row.
    is_printed: bool,
    /// The properties that a broker has stored. Only these may have reserved names: [`super::instructions`] removes them.
    stored: BTreeSet<String>,
    doubled: Option<Doubled>,
}

impl Draft {
    /// Fills a field from the column `name`. Returns `false` if messages have no such field.
    ///
    /// The later of two values counts. But `due_unix_ms` and `properties` of an exported row replace nothing, because a user has added
    /// the other value.
    fn set(&mut self, field: &str, name: &str, cell: Cell<'_>) -> Result<bool, Problem> {
        let Some(text) = cell.text()? else { return Ok(true) };
        if text.len() > LABEL_BYTES_MAX && !matches!(field, "body" | "body_hex") {
            let why = format!("has more than {LABEL_BYTES_MAX} bytes in `{name}`");
            return Err(Problem::new(why, "put so long a value into the body"));
        }
        let is_written = self.record.origin == Origin::Written;
        if let Some(single) = single(field).filter(|single| *single != "body") {
            if self.filled.contains(&single) {
                let yields = field == "due_unix_ms" && !is_written;
                let sent = if yields { single } else { name };
                self.doubled = Some(Doubled { field: single.to_owned(), column: sent.to_owned() });
                if yields {
                    return Ok(true);
                }
            }
            self.filled.push(single);
        }
        let wrong = |expected: &str| {
            let start: String = text.chars().take(40).collect();
            let advice = format!("correct the value, or send it as a property with --property-column {name}");
            Problem::new(format!("has {start:?} in `{name}`, which is not {expected}"), advice)
        };
        let record = &mut self.record;
        // A producer of RocketMQ 4 can send a tag or a message group of blanks.
        let content = if is_written { text.trim() } else { &text };
        let filled = (!content.is_empty()).then(|| text.clone());
        match field {
            "body" | "body_hex" if self.body.is_some() => {
                return Err(Problem::new("has two bodies", "keep either body or body_hex"));
            }
            "body" => self.body = Some(text.into_bytes()),
            "body_hex" => {
                self.body = Some(unhex(text.trim().as_bytes()).ok_or_else(|| wrong("hexadecimal"))?)
            }
            "body_truncated" if text == "true" => {
                let advice = "export whole messages with `ledgermq topic export`";
                return Err(Problem::new("has only the start of its body", advice));
            }
            "body_truncated" => {}
            EMPTY_BODY if !is_written => record.is_marked_empty = text == "true",
            OTHER_TYPE if !is_written => record.has_other_type = text.eq_ignore_ascii_case("true"),
            QUEUE_ORDER if !is_written => {}
            FLAG if !is_written => record.flags.flag = parse(&text).ok_or_else(|| wrong("a whole number"))?,
            COMPRESSION if !is_written => {
                record.flags.compression =
                    Some(Compression::named(text.trim()).ok_or_else(|| wrong("lz4 or zstd"))?)
            }
            "gzip" => {
                record.is_compressed = parse(&text.to_lowercase()).ok_or_else(|| wrong("true or false"))?
            }
            "keys" if text.starts_with('[') => {
                let keys: Vec<&RawValue> = serde_json::from_str(&text).map_err(|_| wrong("a JSON array"))?;
                for key in keys {
                    record.keys.extend(Cell::Json(key).text()?);
                }
            }
            "keys" => record.keys.extend(text.split_whitespace().map(str::to_owned)),
            "key" => record.keys.extend(filled),
            "tag" => record.tag = filled,
            "message_group" => record.message_group = filled,
            "lite_topic" => record.lite_topic = filled,
            "trace_context" => record.trace_context = filled,
            "properties" => {
                let Fields(all) = serde_json::from_str(&text).map_err(|_| wrong("a JSON object"))?;
                let added = if is_written { BTreeMap::new() } else { record.properties.clone() };
                for (property, value) in all {
                    if let Some(value) = Cell::Json(value).text()? {
                        self.add_property(&property, value, name);
                        self.stored.extend(self.is_printed.then(|| property.to_string()));
                    }
                }
                for (property, value) in added {
                    self.add_property(&property, value, &property);
                }
            }
            // Spreadsheets save `true` as `TRUE`.
            "property" if name == DELETE_KEY && matches!(cell, Cell::Csv(_)) => {
                self.add_property(name, text.to_ascii_lowercase(), name);
            }
            "property" => self.add_property(name, text, name),
            "priority" => record.priority = Some(parse(&text).ok_or_else(|| wrong("a whole number"))?),
            "delay" => {
                let after = parse_duration(text.trim()).map(Due::After);
                let due = after.or_else(|_| times::due(&text).map(Due::At));
                record.due =
                    Some(due.map_err(|_| wrong("a delay such as 10s, or a time as YYYY-MM-DDThh:mm:ssZ"))?);
            }
            "due_unix_ms" => record.due = Some(Due::At(parse(&text).ok_or_else(|| wrong("a whole number"))?)),
            "born_unix_ms" => {
                record.born_unix_ms = Some(parse(&text).ok_or_else(|| wrong("a whole number"))?)
            }
            "born_host" => record.born_host = Some(text),
            "message_id" => record.message_id = filled.unwrap_or_default(),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn add_property(&mut self, name: &str, value: String, column: &str) {
        if self.record.properties.get(name).is_some_and(|earlier| *earlier != value) {
            self.doubled = Some(Doubled { field: name.to_owned(), column: column.to_owned() });
        }
        self.record.properties.insert(name.to_owned(), value);
    }

    /// Checks for the mistakes that tables have most often, so that they are found before anything is sent.
    fn finish(self) -> Result<(Record, Option<Doubled>), Problem> {
        let Draft { body, mut record, doubled, stored, .. } = self;
        // An empty cell must not delete a key by accident.
        let deletes = record.properties.get(DELETE_KEY).is_some_and(|value| value == "true");
        let body = body.or(deletes.then(Vec::new));
        record.body = body.ok_or_else(|| Problem::new("has no body", "give it one, or use --whole-row"))?;
        check_body(record.body.len())?;
        // An edit of a row can leave the mark of its old body. A client of RocketMQ 4 that cannot decompress a body skips the later
        // messages of that pull, too.
        record.is_compressed &= has_header(&record.body);
        if let Some(name) = record.properties.keys().find(|it| is_reserved(it) && !stored.contains(*it)) {
            return Err(Problem::new(
                format!("has the property {name}, whose name is reserved"),
                "rename it",
            ));
        }
        let labels = record.keys.iter().chain(&record.tag).chain(&record.message_group);
        let has_control =
            labels.chain(record.properties.values()).any(|text| text.contains(char::is_control));
        if has_control && record.origin == Origin::Written {
            return Err(Problem::new(
                "has a line break or another control character in a key, tag, message group or property",
                "remove it, or put all columns into the body with --whole-row",
            ));
        }
        Ok((record, doubled))
    }
}

impl Cell<'_> {
    /// Whether it is an empty cell or `null`.
    pub fn is_absent(self) -> bool {
        match self {
            Cell::Csv(text) => text.is_empty(),
            Cell::Json(value) => value.get() == "null",
        }
    }

    /// `None` for an empty cell and for `null`. A JSON value that is no string is the text that the file has.
    pub fn text(self) -> Result<Option<String>, Problem> {
        match self {
            Cell::Csv(text) => Ok((!text.is_empty()).then(|| text.to_owned())),
            Cell::Json(value) if value.get().starts_with(['"', 'n']) => serde_json::from_str(value.get())
                .map_err(|_| {
                    Problem::new("has a string that is not valid Unicode", "correct its \\u escapes")
                }),
            Cell::Json(value) => Ok(Some(value.get().to_owned())),
        }
    }
}

/// Refuses a body that no broker accepts.
pub fn check_body(bytes: usize) -> Result<(), Problem> {
    match bytes as u64 {
        ..=BODY_BYTES_MAX => Ok(()),
        _ => Err(Problem::new(format!("has a body of more than {BODY_BYTES_MAX} bytes"), "split the body")),
    }
}

fn find<'a>(cells: &Cells<'a>, wanted: &str) -> Result<(&'a str, Cell<'a>), Problem> {
    let exact = cells.iter().find(|(name, _)| *name == wanted);
    let found = exact.or_else(|| cells.iter().find(|(name, _)| plain(name) == plain(wanted)));
    found.copied().ok_or_else(|| {
        let names: Vec<&str> = cells.iter().map(|(name, _)| *name).collect();
        Problem::new(format!("has no column `{wanted}`"), format!("name one of {}", names.join(", ")))
    })
}

/// A name as this file spells it: `Message Group` is `message_group`.
fn plain(name: &str) -> String {
    name.to_lowercase().replace([' ', '-'], "_")
}

fn parse<T: FromStr>(text: &str) -> Option<T> {
    text.trim().parse().ok()
}
