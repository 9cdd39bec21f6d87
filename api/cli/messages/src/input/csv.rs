//! Reads the rows of a CSV file. Unlike the usual readers it refuses a quote that is not closed, which would join all later
//! rows into one value, and it knows the line of each row.

use clap::ValueEnum;
use wire::plural::counted;

use super::lines::{Lines, text};
use super::{InputArgs, Problem};
use crate::limits::{COLUMNS_MAX, LINE_BYTES_MAX};

const DELIMITERS: [u8; 4] = *b",;\t|";
const QUOTES: &str = "put the value in quotes, and write each quote inside it twice";
const HEADER: &str = "If the names of the columns are in a later line, give --header-line";

const LITERAL: &str = "if quotes are ordinary characters in this file, give --quotes literal";

/// The meaning of quotes. Between tabs, spreadsheets write them as in CSV, and databases write them as ordinary characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Quotes {
    /// they enclose a value
    Csv,
    /// they are ordinary characters
    Literal,
}

/// The columns of a file, and how its rows are written.
pub struct Table {
    /// The names of the columns. A column without a name must be empty.
    pub names: Vec<String>,
    header_line: u64,
    delimiter: u8,
    /// Whether the header has one column, so that the delimiter is unknown.
    is_guessed: bool,
    /// Whether blanks follow the delimiters of the header. Then blanks around values are not data.
    is_padded: bool,
    /// `None` if it is in doubt. Then quotes enclose a value, unless that could join rows.
    quotes: Option<Quotes>,
}

/// The values of a row, and the line in which it begins.
pub struct Values {
    pub line: u64,
    /// Whether a value has lost quotes that may belong to it.
    pub has_doubtful_quotes: bool,
    values: Vec<Vec<u8>>,
}

impl Table {
    /// Reads the header: the first row from `--header-line` on. `None` if there is no row.
    pub fn open(lines: &mut Lines<'_>, args: &InputArgs) -> Result<Option<Table>, Problem> {
        let (mut delimiter, header_line) = (args.delimiter, args.header_line.unwrap_or(1));
        let first = loop {
            let Some(line) = lines.read()? else { return Ok(None) };
            let is_empty = line.iter().all(|byte| b" \"".contains(byte) || DELIMITERS.contains(byte));
            match named_delimiter(&line) {
                Some(named) => delimiter = delimiter.or(Some(named)),
                None if is_empty || lines.number < header_line => {}
                None => break line,
            }
        };
        let header_line = lines.number;
        let delimiter = match delimiter {
            Some(delimiter) => Some(delimiter),
            None if args.is_tsv && first.contains(&b'\t') => Some(b'\t'),
            None => most_frequent_delimiter(&first).map_err(|problem| problem.at(header_line))?,
        };
        let delimiter = delimiter.or(args.is_tsv.then_some(b'\t'));
        let (is_guessed, delimiter) = (delimiter.is_none(), delimiter.unwrap_or(b','));
        let mut later = first.split(|byte| *byte == delimiter).skip(1).peekable();
        let is_padded = later.peek().is_some() && later.all(|name| name.starts_with(b" "));
        let quotes = args.quotes.or((delimiter != b'\t').then_some(Quotes::Csv));
        let mut table = Table { names: Vec::new(), header_line, delimiter, is_guessed, is_padded, quotes };
        let header = table.split(first, lines)?;
        table.names = names(&header.values).map_err(|problem| problem.at(header_line))?;
        Ok(Some(table))
    }

    /// The next row that is not empty.
    pub fn read(&self, lines: &mut Lines<'_>) -> Result<Option<Values>, Problem> {
        while let Some(line) = lines.read()? {
            let row = self.split(line, lines)?;
            if !row.values.iter().all(|value| value.trim_ascii().is_empty()) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// The values of a row, each with the name of its column.
    pub fn named<'a>(&'a self, row: &'a Values) -> Result<Vec<(&'a str, &'a str)>, Problem> {
        let values = row.values.iter().map(|value| text(value)).collect::<Result<Vec<_>, _>>()?;
        let (found, wanted, header) = (values.len(), self.names.len(), self.header_line);
        if found < wanted || values[wanted..].iter().any(|value| !value.trim().is_empty()) {
            let why =
                format!("has {}, but the header in line {header} has {wanted}", counted(found, "value"));
            let advice = format!("correct the row, and put values with a delimiter in quotes. {HEADER}");
            return Err(Problem::new(why, advice));
        }
        let named = self.names.iter().map(String::as_str).zip(values);
        if let Some(at) = named.clone().position(|(name, value)| name.is_empty() && !value.trim().is_empty())
        {
            let why = format!("has a value in column {}, which has no name in line {header}", at + 1);
            return Err(Problem::new(why, format!("name the column. {HEADER}")));
        }
        if wanted > 1 && named.clone().all(|(name, value)| name == value.trim()) {
            return Err(Problem::new("repeats the header", "delete the line"));
        }
        Ok(named.filter(|(name, _)| !name.is_empty()).collect())
    }

    /// Splits the row that begins with `line`. A value in quotes can continue in the next lines.
    fn split(&self, line: Vec<u8>, lines: &mut Lines<'_>) -> Result<Values, Problem> {
        let mut row = Values { line: lines.number, has_doubtful_quotes: false, values: Vec::new() };
        let mut cursor = Cursor { row_bytes: line.len(), line, at: 0 };
        while cursor.at <= cursor.line.len() {
            if row.values.len() == COLUMNS_MAX {
                let why = format!("has more than {COLUMNS_MAX} values");
                return Err(Problem::new(why, "check that the file is a table").at(row.line));
            }
            let (value, is_quoted) =
                self.value(&mut cursor, lines).map_err(|problem| problem.at(row.line))?;
            row.has_doubtful_quotes |= is_quoted && self.quotes.is_none();
            row.values.push(value);
        }
        Ok(row)
    }

    /// Reads a value and the delimiter after it. Also returns whether the value was in quotes.
    fn value(&self, cursor: &mut Cursor, lines: &mut Lines<'_>) -> Result<(Vec<u8>, bool), Problem> {
        let blanks = cursor.rest().iter().take_while(|byte| **byte == b' ' && self.delimiter != b' ').count();
        let mut quoted = None;
        if cursor.rest().get(blanks) == Some(&b'"') && self.quotes != Some(Quotes::Literal) {
            cursor.at += blanks + 1;
            quoted = Some(cursor.unquote(lines).map_err(|problem| problem.or(LITERAL))?);
        }
        let plain = cursor.rest().split(|byte| *byte == self.delimiter).next().unwrap_or_default();
        if self.is_guessed && plain.iter().any(|byte| DELIMITERS.contains(byte)) {
            let why = format!("has a delimiter, but the header in line {} has none", self.header_line);
            return Err(Problem::new(why, format!("give --delimiter. {HEADER}")));
        }
        let value = match quoted {
            Some(_) if !plain.trim_ascii().is_empty() => {
                return Err(Problem::new("has text after a closing quote", QUOTES).or(LITERAL));
            }
            Some(value) if self.quotes.is_none() && self.may_be_rows(&value) => {
                let why =
                    format!("has a quote that ends in line {}, and would join these lines", lines.number);
                return Err(Problem::new(why, "if they are one row, give --quotes csv").or(LITERAL));
            }
            Some(value) => (value, true),
            None if self.is_padded => (plain.trim_ascii().to_vec(), false),
            None => (plain.to_vec(), false),
        };
        cursor.at += plain.len() + 1;
        Ok(value)
    }

    /// Whether a value can be the end of one row and the start of a later one.
    fn may_be_rows(&self, value: &[u8]) -> bool {
        value.iter().any(|byte| b"\r\n".contains(byte))
            && (self.names.len() == 1 || value.contains(&self.delimiter))
    }
}

/// A position in the last line of a row.
struct Cursor {
    line: Vec<u8>,
    at: usize,
    /// The size of all lines of the row so far.
    row_bytes: usize,
}

impl Cursor {
    fn rest(&self) -> &[u8] {
        &self.line[self.at..]
    }

    /// Reads a value from after its opening quote to after its closing quote. Its line breaks stay as the file has them.
    fn unquote(&mut self, lines: &mut Lines<'_>) -> Result<Vec<u8>, Problem> {
        let mut value = Vec::new();
        loop {
            match self.line[self.at..] {
                [b'"', b'"', ..] => {
                    value.push(b'"');
                    self.at += 2;
                }
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(value);
                }
                [byte, ..] => {
                    value.push(byte);
                    self.at += 1;
                }
                [] => {
                    value.extend_from_slice(lines.end);
                    let next = lines.read_unchanged()?;
                    self.line = next.ok_or_else(|| Problem::new("has a quote that is not closed", QUOTES))?;
                    self.at = 0;
                    self.row_bytes += self.line.len() + 1;
                    if self.row_bytes > LINE_BYTES_MAX {
                        let why = format!("begins a row that is longer than {LINE_BYTES_MAX} bytes");
                        return Err(Problem::new(why, "look for a quote that is not closed"));
                    }
                }
            }
        }
    }
}

/// The delimiter in a line such as `sep=;`, which Excel understands.
fn named_delimiter(line: &[u8]) -> Option<u8> {
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    match line.split_at_checked(4)? {
        (start, [delimiter, rest @ ..]) if start.eq_ignore_ascii_case(b"sep=") => {
            rest.iter().all(|byte| byte == delimiter).then_some(*delimiter)
        }
        _ => None,
    }
}

/// The delimiter that a header has most often outside of quotes. `None` if it has none.
fn most_frequent_delimiter(header: &[u8]) -> Result<Option<u8>, Problem> {
    let unquoted = || header.split(|byte| *byte == b'"').step_by(2).flatten();
    let mut counts = DELIMITERS.map(|wanted| (unquoted().filter(|byte| **byte == wanted).count(), wanted));
    counts.sort_unstable();
    match counts {
        [.., (0, _)] => Ok(None),
        [.., (second, _), (most, delimiter)] if second < most => Ok(Some(delimiter)),
        [.., (_, one), (_, other)] => Err(Problem::new(
            format!("can be split at {:?} or at {:?}", char::from(one), char::from(other)),
            "give --delimiter",
        )),
    }
}

fn names(header: &[Vec<u8>]) -> Result<Vec<String>, Problem> {
    let mut names: Vec<String> = Vec::new();
    let mut known = std::collections::HashSet::new();
    for name in header {
        let name = text(name)?.trim();
        if !name.is_empty() && !known.insert(name) {
            let advice = format!("give each column its own name. {HEADER}");
            return Err(Problem::new(format!("has two columns with the name `{name}`"), advice));
        }
        names.push(name.to_owned());
    }
    // Spreadsheets save empty columns after the last one.
    while names.pop_if(|name| name.is_empty()).is_some() {}
    Ok(names)
}
