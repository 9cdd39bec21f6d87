//! Reads the messages of a file in one of the formats, one at a time.

use std::fmt;
use std::io::Read;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::columns::{Cell, Cells, check_body};
use super::csv::{Table, Values};
use super::lines::{Encoding, Lines, text};
use super::{FileFormat, InputArgs, Problem, Row};
use crate::record::Record;

const ONE_A_LINE: &str = "write one object a line, such as {\"body\": \"hello\"}; `jq -c '.[]'` converts an array. For \
                          other files give --format csv or --format lines";

/// The messages of a file.
pub struct Rows<'a> {
    args: &'a InputArgs,
    format: FileFormat,
    lines: Lines<'a>,
    table: Option<Table>,
    /// Whether each row is a body as a whole. The first row decides.
    is_whole: Option<bool>,
    /// Tells how the columns are used. It is set at the first message, if the file leaves a doubt.
    pub remark: Option<String>,
    has_begun: bool,
}

impl<'a> Rows<'a> {
    pub fn open(input: impl Read + 'a, format: FileFormat, args: &'a InputArgs) -> Result<Rows<'a>, Problem> {
        let mut lines = Lines::open(input, args.encoding)?;
        let table = match format {
            FileFormat::Csv => Table::open(&mut lines, args.delimiter, args.header_line.unwrap_or(1))?,
            FileFormat::Jsonl | FileFormat::Lines => None,
        };
        Ok(Rows { args, format, lines, table, is_whole: None, remark: None, has_begun: false })
    }

    /// The next message. Empty lines, and those of `--skip-lines`, are left out.
    pub fn read(&mut self) -> Result<Option<Row>, Problem> {
        loop {
            let Some((line, record)) = self.read_any()? else { return Ok(None) };
            if !self.args.skip_lines.as_ref().is_some_and(|skipped| skipped.contains(line)) {
                return Ok(Some(Row { line, record: record.map_err(|problem| problem.at(line))? }));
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

    fn of_line(&self, body: Vec<u8>) -> Parsed {
        if self.args.encoding != Some(Encoding::Bytes) {
            text(&body).map_err(|problem| problem.or("--encoding bytes sends the lines unchanged"))?;
        }
        check_body(&body)?;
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
        self.of_cells(&cells, || line.to_owned())
    }

    fn of_csv(&mut self, table: &Table, row: &Values) -> Parsed {
        let named = table.named(row)?;
        let cells: Vec<_> = named.iter().map(|(name, value)| (*name, Cell::Csv(value))).collect();
        // A map of serde_json would sort the columns.
        let field = |&(name, value): &(&str, &str)| format!("{}:{}", Value::from(name), Value::from(value));
        self.of_cells(&cells, || format!("{{{}}}", named.iter().map(field).collect::<Vec<_>>().join(",")))
    }

    fn is_whole(&mut self, cells: &Cells<'_>) -> bool {
        *self.is_whole.get_or_insert_with(|| self.args.columns.is_whole(cells))
    }

    fn of_cells(&mut self, cells: &Cells<'_>, whole: impl FnOnce() -> String) -> Parsed {
        let (columns, is_whole) = (&self.args.columns, self.is_whole(cells));
        if is_whole && !columns.is_whole(cells) {
            let advice = "give every row a body, or send all rows as they are with --whole-row";
            return Err(Problem::new("has a body, but the first row has none", advice));
        }
        let record = columns.record(cells, is_whole.then(|| whole().into_bytes()))?;
        if !std::mem::replace(&mut self.has_begun, true) {
            let names = cells.iter().map(|(name, _)| *name);
            let listed: Vec<&str> =
                names.filter(|name| is_whole || record.properties.contains_key(*name)).collect();
            self.remark = match is_whole {
                _ if listed.is_empty() || columns.whole_row => None,
                true => Some(format!("each row is sent as a JSON object with {}", listed.join(", "))),
                false => Some(format!("these columns are sent as properties: {}", listed.join(", "))),
            };
        }
        Ok(record)
    }
}

type Parsed = Result<Record, Problem>;

/// The fields of a JSON object. A map would drop one of two fields with the same name.
struct Fields<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Fields<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Fields<'a>, D::Error> {
        deserializer.deserialize_map(Fields(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Fields<'a> {
    type Value = Fields<'a>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<Fields<'a>, M::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}
