//! Reads the messages of a file in one of the formats, one at a time.

use std::io::Read;

use serde_json::Value;

use super::columns::{Cell, Cells, Doubled, check_body};
use super::csv::{Table, Values};
use super::deletion;
use super::fields::Fields;
use super::lines::{Encoding, Lines, text};
use super::printed::{has, is_always_exported, left_out};
use super::remarks::Remarks;
use super::{FileFormat, InputArgs, Problem, Row};
use crate::record::{Due, Origin, Record};

const ONE_A_LINE: &str = "write one object a line, such as {\"body\": \"hello\"}; `jq -c '.[]'` converts an array. For \
                          other files give --format csv or --format lines";

/// Milliseconds before this are in 1970, and were probably meant as seconds.
const YEAR_MS: i64 = 365 * 86_400_000;

/// The messages of a file.
pub struct Rows<'a> {
    args: &'a InputArgs,
    format: FileFormat,
    lines: Lines<'a>,
    table: Option<Table>,
    /// Whether each row is a body as a whole. The first row decides.
    is_whole: Option<bool>,
    /// They say how the rows are read, where the file leaves a doubt.
    pub remarks: Remarks,
}

impl<'a> Rows<'a> {
    pub fn open(input: impl Read + 'a, format: FileFormat, args: &'a InputArgs) -> Result<Rows<'a>, Problem> {
        let mut lines = Lines::open(input, args.encoding)?;
        let table = match format {
            FileFormat::Csv => Table::open(&mut lines, args)?,
            FileFormat::Jsonl | FileFormat::Lines => None,
        };
        Ok(Rows { args, format, lines, table, is_whole: None, remarks: Remarks::default() })
    }

    /// The next message. Empty lines, and those of `--skip-lines`, are left out.
    pub fn read(&mut self) -> Result<Option<Row>, Problem> {
        loop {
            let Some((line, record)) = self.read_any()? else { return Ok(None) };
            if !self.args.skip_lines.as_ref().is_some_and(|skipped| skipped.contains(line)) {
                let record = record.map_err(|problem| problem.at(line))?;
                if matches!(record.due, Some(Due::At(1..YEAR_MS))) && record.origin == Origin::Written {
                    self.remarks.add("seconds", || {
                        format!("warning: line {line} is due in 1970, and so at once: due_unix_ms has milliseconds, not seconds")
                    });
                }
                return Ok(Some(Row { line, record }));
            }
        }
    }

    /// The next row that is not empty. After the inner error, the following rows can still be read.
    fn read_any(&mut self) -> Result<Option<(u64, Parsed)>, Problem> {
        if self.format == FileFormat::Csv {
            let Some(table) = self.table.take() else { return Ok(None) };
            let row = table.read(&mut self.lines)?.map(|row| (row.line, self.of_csv(&table, &row)));
            self.table = row.is_some().then_some(table);
            return Ok(row);
        }
        while let Some(line) = self.lines.read()? {
            let record = match self.format {
                FileFormat::Lines if !line.is_empty() => self.of_line(line),
                FileFormat::Jsonl if !line.trim_ascii().is_empty() => self.of_json(&line),
                _ => continue,
            };
            return Ok(Some((self.lines.number, record)));
        }
        Ok(None)
    }

    fn of_line(&mut self, body: Vec<u8>) -> Parsed {
        if self.lines.end == b"\r" {
            let line = self.lines.number;
            self.remarks.add("returns", || {
                format!("note: a carriage return ends line {line}; with --encoding bytes only a line feed ends a line")
            });
        }
        if self.args.encoding != Some(Encoding::Bytes) {
            text(&body).map_err(|problem| problem.or("--encoding bytes sends the lines unchanged"))?;
        }
        check_body(body.len())?;
        Ok(Record { body, ..Record::default() })
    }

    fn of_json(&mut self, line: &[u8]) -> Parsed {
        let line = text(line)?.trim();
        if !line.starts_with('{') {
            return Err(Problem::new("is not a JSON object", ONE_A_LINE));
        }
        let Fields(mut fields) = serde_json::from_str(line).map_err(|error| {
            let error = error.to_string().replace(" at line 1 column ", " at column ");
            Problem::new(format!("is not a JSON object ({error})"), ONE_A_LINE)
        })?;
        fields.sort_by(|(one, _), (other, _)| one.cmp(other));
        let cells: Vec<_> = fields.iter().map(|(name, value)| (name.as_str(), Cell::Json(value))).collect();
        // A row that is a body as a whole keeps both values.
        if !self.is_whole(&cells)
            && let Some([(name, _), _]) = cells.windows(2).find(|pair| pair[0].0 == pair[1].0)
        {
            return Err(Problem::new(format!("has the field `{name}` twice"), "keep one of the two values"));
        }
        self.of_cells(&cells, || Ok(line.to_owned()))
    }

    fn of_csv(&mut self, table: &Table, row: &Values) -> Parsed {
        let named = table.named(row)?;
        if row.has_doubtful_quotes {
            self.remarks.add("quotes", || {
                format!(
                    "warning: the quotes around values are removed, first in line {}: --quotes literal keeps them, and \
                     --quotes csv ends this warning",
                    row.line
                )
            });
        }
        let cells: Vec<_> = named.iter().map(|(name, value)| (*name, Cell::Csv(value))).collect();
        // A map of serde_json would sort the columns.
        let field = |&(name, value): &(&str, &str)| format!("{}:{}", Value::from(name), Value::from(value));
        self.of_cells(&cells, || {
            // JSON can be six times as long.
            check_body(named.iter().map(|(name, value)| name.len() + value.len()).sum())?;
            Ok(format!("{{{}}}", named.iter().map(field).collect::<Vec<_>>().join(",")))
        })
    }

    fn is_whole(&mut self, cells: &Cells<'_>) -> bool {
        *self.is_whole.get_or_insert_with(|| self.args.columns.is_whole(cells))
    }

    fn of_cells(&mut self, cells: &Cells<'_>, whole: impl FnOnce() -> Result<String, Problem>) -> Parsed {
        let (columns, is_whole) = (&self.args.columns, self.is_whole(cells));
        if is_whole && !columns.is_whole(cells) {
            let advice = "give every row a body, or send all rows as they are with --whole-row";
            return Err(Problem::new("has a body, but the first row has none", advice));
        }
        let (record, doubled) =
            columns.record(cells, is_whole.then(whole).transpose()?.map(String::into_bytes))?;
        let names = cells.iter().map(|(name, _)| *name);
        let listed: Vec<&str> =
            names.filter(|name| is_whole || record.properties.contains_key(*name)).collect();
        if !listed.is_empty() && !columns.whole_row {
            match is_whole {
                true => self.remarks.add("columns", || {
                    format!("note: each row is sent as a JSON object with {}", listed.join(", "))
                }),
                false => self.remarks.add_properties(listed),
            }
        }
        if let Some(why) = deletion::unmet(&record, cells, is_whole) {
            let line = self.lines.number;
            self.remarks.add("deletion", || format!("warning: first in line {line}, {why}"));
        }
        if let Some(Doubled { field, column }) = doubled {
            let line = self.lines.number;
            self.remarks.add("doubled", || {
                format!("warning: `{field}` has two values, first in line {line}: the last one in `{column}` is sent")
            });
        }
        if record.origin != Origin::Written {
            self.name_left_out(cells);
        }
        if record.origin != Origin::Written && has(cells, "body_encoding") && !record.is_compressed {
            let line = self.lines.number;
            self.remarks.add("decompressed", || {
                format!(
                    "warning: bodies that were decompressed for printing are sent decompressed, first in line {line}: \
                     `topic export` and `dlq export` keep the bytes that the application sent"
                )
            });
        }
        Ok(record)
    }

    /// Names each column that is left out although a user may have added it, as `state`, once.
    fn name_left_out(&mut self, cells: &Cells<'_>) {
        let columns = &self.args.columns;
        let is_used = |name: &str| columns.named().any(|(named, _)| named.eq_ignore_ascii_case(name));
        let may_be_added = |name: &str| has(cells, name) && !is_always_exported(cells, name);
        let names = left_out(cells).iter().copied().filter(|name| may_be_added(name) && !is_used(name));
        let new: Vec<&str> = names.filter(|name| self.remarks.is_first(name)).collect();
        if !new.is_empty() {
            self.remarks.waiting.push(format!(
                "note: these columns describe the old message, and are left out: {}. --property-column NAME keeps one",
                new.join(", ")
            ));
        }
    }
}

type Parsed = Result<Record, Problem>;
