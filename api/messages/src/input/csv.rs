//! Reads the rows of a CSV file. Unlike the usual readers it refuses a quote that is not closed, which would join all later
//! rows into one value, and it knows the line of each row.

use wire::plural::counted;

use super::Problem;
use super::lines::{Lines, text};
use crate::limits::LINE_BYTES_MAX;

const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];
const QUOTES: &str = "put the value in quotes, and write each quote inside it twice";
const HEADER: &str = "If the names of the columns are in a later line, give --header-line";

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
}

/// The values of a row, and the line in which it begins.
pub struct Values {
    pub line: u64,
    values: Vec<Vec<u8>>,
}

impl Table {
    /// Reads the header: the first row from `header_line` on. `None` if there is no row.
    pub fn open(
        lines: &mut Lines<'_>,
        mut delimiter: Option<u8>,
        header_line: u64,
    ) -> Result<Option<Table>, Problem> {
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
            None => most_frequent_delimiter(&first).map_err(|problem| problem.at(header_line))?,
        };
        let (is_guessed, delimiter) = (delimiter.is_none(), delimiter.unwrap_or(b','));
        let mut later = first.split(|byte| *byte == delimiter).skip(1).peekable();
        let is_padded = later.peek().is_some() && later.all(|name| name.starts_with(b" "));
        let mut table = Table { names: Vec::new(), header_line, delimiter, is_guessed, is_padded };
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
    fn split(&self, mut line: Vec<u8>, lines: &mut Lines<'_>) -> Result<Values, Problem> {
        let (mut row, mut at) = (Values { line: lines.number, values: Vec::new() }, 0);
        loop {
            let blanks =
                line[at..].iter().take_while(|byte| **byte == b' ' && self.delimiter != b' ').count();
            let mut quoted = None;
            if line.get(at + blanks) == Some(&b'"') {
                at += blanks + 1;
                quoted = Some(unquote(&mut line, &mut at, lines).map_err(|problem| problem.at(row.line))?);
            }
            let plain = line[at..].split(|byte| *byte == self.delimiter).next().unwrap_or_default();
            if self.is_guessed && plain.iter().any(|byte| DELIMITERS.contains(byte)) {
                let why = format!("has a delimiter, but the header in line {} has none", self.header_line);
                return Err(Problem::new(why, format!("give --delimiter. {HEADER}")).at(row.line));
            }
            row.values.push(match quoted {
                Some(value) if plain.trim_ascii().is_empty() => value,
                Some(_) => return Err(Problem::new("has text after a closing quote", QUOTES).at(row.line)),
                None if self.is_padded => plain.trim_ascii().to_vec(),
                None => plain.to_vec(),
            });
            at += plain.len() + 1;
            if at > line.len() {
                return Ok(row);
            }
        }
    }
}

/// Reads a value from `at`, which is after its opening quote. Afterwards `line` and `at` are after its closing quote.
fn unquote(line: &mut Vec<u8>, at: &mut usize, lines: &mut Lines<'_>) -> Result<Vec<u8>, Problem> {
    let mut value = Vec::new();
    loop {
        match line[*at..] {
            [b'"', b'"', ..] => {
                value.push(b'"');
                *at += 2;
            }
            [b'"', ..] => {
                *at += 1;
                return Ok(value);
            }
            [byte, ..] => {
                value.push(byte);
                *at += 1;
            }
            [] => {
                let next = lines.read()?.filter(|_| value.len() <= LINE_BYTES_MAX);
                *line = next.ok_or_else(|| Problem::new("has a quote that is not closed", QUOTES))?;
                *at = 0;
                value.push(b'\n');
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
