//! The messages in a file or a pipe, for `send` and `topic import`. Memory does not grow with the input.

mod columns;
mod csv;
mod deletion;
mod fields;
mod instructions;
mod lines;
mod printed;
pub mod ranges;
mod remarks;
mod rows;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use terminal::exit::Failure;
use terminal::output::note;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use wire::moment::now_unix_ms;
use wire::printable::one_line;

use self::columns::ColumnArgs;
use self::csv::Quotes;
pub use self::deletion::odd_marker;
pub use self::instructions::Purpose;
use self::lines::Encoding;
use self::ranges::LineRanges;
use self::rows::Rows;
use super::limits::{FILE_BATCH_MAX, READ_AHEAD_BYTES_MAX, SEND_BATCH_BYTES_MAX};
use super::record::{Origin, Record};

/// The heading of the options in the help.
const INPUT: &str = "Input";

/// The format of a file of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FileFormat {
    /// a JSON object in each line
    Jsonl,
    /// a table with a header
    Csv,
    /// each line is a body
    Lines,
}

/// How to read a file. The command has a group `rows` with the arguments that name the file.
#[derive(Clone, Debug, Default, Args)]
pub struct InputArgs {
    /// The format, by default csv for *.csv and *.tsv, otherwise jsonl
    #[arg(long, value_enum, value_name = "FORMAT", requires = "rows", help_heading = INPUT)]
    format: Option<FileFormat>,
    /// The encoding, such as windows-1252 or gbk; `bytes` sends lines unchanged [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME", requires = "rows", help_heading = INPUT)]
    encoding: Option<Encoding>,
    /// The character between the values of a CSV row, or `tab` [default: the one in the header]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter, requires = "rows", help_heading = INPUT)]
    delimiter: Option<u8>,
    /// The meaning of quotes in a table [default: csv; between tabs with a warning, and only if they cannot join rows]
    #[arg(long, value_enum, value_name = "MEANING", requires = "rows", help_heading = INPUT)]
    quotes: Option<Quotes>,
    /// The line of a CSV file with the names of the columns, if a title is above them
    #[arg(long, value_name = "N", requires = "rows", help_heading = INPUT)]
    header_line: Option<u64>,
    /// Do not send the messages in these lines, such as 1-40,43. The header of a CSV file is still read
    #[arg(long, value_name = "LINES", requires = "rows", help_heading = INPUT)]
    pub skip_lines: Option<LineRanges>,
    #[command(flatten)]
    columns: ColumnArgs,
    /// Whether the name of the file says that tabs separate its values.
    #[arg(skip)]
    is_tsv: bool,
}

impl InputArgs {
    /// The given options that decide which message a line becomes, in a fixed order. The state of an import stores this text.
    pub fn shaping_options(&self) -> String {
        // No `..`: a new option must be added here, or left out on purpose.
        let InputArgs { format, encoding, delimiter, quotes, header_line, columns, skip_lines: _, is_tsv: _ } =
            self;
        let options = [
            format.map(|format| format!("--format {format:?}").to_lowercase()),
            encoding.map(|encoding| match encoding {
                Encoding::Bytes => "--encoding bytes".to_owned(),
                Encoding::Text(encoding) => format!("--encoding {}", encoding.name()),
            }),
            delimiter.map(|byte| format!("--delimiter {:?}", char::from(byte))),
            quotes.as_ref().map(|quotes| format!("--quotes {quotes:?}").to_lowercase()),
            header_line.map(|line| format!("--header-line {line}")),
            columns.whole_row.then(|| "--whole-row".to_owned()),
        ];
        let named =
            columns.named().map(|(name, field)| format!("--{}-column {name:?}", field.replace('_', "-")));
        options.into_iter().flatten().chain(named).collect::<Vec<_>>().join(" ")
    }
}

/// Warns if an export gets a name from which `send` and `topic import` would take it for a table.
pub fn warn_of_table_name(path: &Path) {
    if has_extension(path, "csv") || has_extension(path, "tsv") {
        note(&format!(
            "warning: an export has a JSON object in each line, and is no table: to read {} again, give --format jsonl",
            path.display()
        ));
    }
}

fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("write one character, such as ';', or `tab`".to_owned()),
    }
}

/// A message, and the line in which it begins.
#[derive(Debug)]
pub struct Row {
    pub line: u64,
    pub record: Record,
}

/// Why an input cannot be read.
#[derive(Debug)]
enum Problem {
    Io(io::Error),
    /// `why` continues a sentence about the line. `line` is 0 until it is known.
    Malformed {
        line: u64,
        why: String,
        advice: String,
    },
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Problem {
        Problem::Io(error)
    }
}

impl Problem {
    fn new(why: impl Into<String>, advice: impl Into<String>) -> Problem {
        Problem::Malformed { line: 0, why: why.into(), advice: advice.into() }
    }

    /// Names the line, unless the problem has one.
    fn at(self, line: u64) -> Problem {
        match self {
            Problem::Malformed { line: 0, why, advice } => Problem::Malformed { line, why, advice },
            other => other,
        }
    }

    /// Adds a second remedy.
    fn or(mut self, remedy: &str) -> Problem {
        if let Problem::Malformed { advice, .. } = &mut self {
            *advice = format!("{advice}; {remedy}");
        }
        self
    }

    fn failure(self, name: &str) -> Failure {
        match self {
            Problem::Io(error) => Failure::io(format!("read {name}"), &error),
            Problem::Malformed { line, why, advice } => {
                // Both can quote the file.
                Failure::Usage(format!("line {line} of {name} {}", one_line(&why))).advise(one_line(&advice))
            }
        }
    }
}

/// What the check of a whole file has found.
#[derive(Clone, Copy, Debug, Default)]
pub struct Survey {
    pub messages: u64,
    /// The first line with an empty body that deletes a key in a compacted topic.
    pub empty_body: Option<u64>,
}

/// The messages of an input. A thread reads ahead, so that a slow pipe does not hold back the messages that have come.
pub struct Input {
    /// The file's name, for people.
    pub name: String,
    /// `None` for a pipe, which can be read only once.
    pub survey: Option<Survey>,
    arriving: mpsc::Receiver<(Result<Row, Failure>, OwnedSemaphorePermit)>,
    /// It has arrived, but did not fit into the last batch.
    next: Option<Result<Row, Failure>>,
}

impl Input {
    /// Opens a file; `-` is standard input. A regular file is checked to its end first, so a malformed one sends nothing.
    pub fn open(path: &Path, is_lines: bool, args: &InputArgs, purpose: Purpose) -> Result<Input, Failure> {
        let args = InputArgs { is_tsv: has_extension(path, "tsv"), ..args.clone() };
        let format = args.format_of(path, is_lines)?;
        let (name, opened) = match path == Path::new("-") {
            true => ("standard input".to_owned(), io::stdin().as_fd().try_clone_to_owned().map(File::from)),
            false => (path.display().to_string(), File::open(path)),
        };
        let file = opened.map_err(|error| Failure::Usage(format!("cannot read {name}: {error}")))?;
        let survey = survey(&file, format, &args)
            .map_err(|problem| problem.failure(&name).reworded(|text| text + "; nothing was sent"))?;
        let (sender, arriving) = mpsc::channel(FILE_BATCH_MAX);
        let input = Input { name: name.clone(), survey, arriving, next: None };
        if survey.is_some_and(|survey| survey.messages == 0) {
            return Err(input.nothing());
        }
        let (runtime, room) = (Handle::current(), Arc::new(Semaphore::new(READ_AHEAD_BYTES_MAX)));
        tokio::task::spawn_blocking(move || {
            let pass_on = |row: Result<Row, Failure>| {
                let bytes = row.as_ref().map_or(0, |row| row.record.bytes().min(READ_AHEAD_BYTES_MAX));
                let permit = runtime.block_on(room.clone().acquire_many_owned(bytes as u32));
                sender.blocking_send((row, permit.expect("the semaphore is never closed"))).is_ok()
            };
            if let Err(problem) = read_all(&file, format, &args, purpose, |row| pass_on(Ok(row))) {
                pass_on(Err(problem.failure(&name)));
            }
        });
        Ok(input)
    }

    /// The next message. It can be cancelled without a loss.
    pub async fn row(&mut self) -> Result<Option<Row>, Failure> {
        match self.next.take() {
            Some(row) => row.map(Some),
            None => self.arriving.recv().await.map(|(row, _room)| row).transpose(),
        }
    }

    /// The messages for one call; none at the end. It waits only for the first one, and can be cancelled without a loss. A
    /// malformed line is reported after the messages before it.
    pub async fn batch(&mut self, most: usize) -> Result<Vec<Row>, Failure> {
        let Some(first) = self.row().await? else { return Ok(Vec::new()) };
        let (mut bytes, mut batch) = (first.record.bytes(), vec![first]);
        while batch.len() < most {
            match self.arriving.try_recv() {
                Ok((Ok(row), _)) if bytes + row.record.bytes() <= SEND_BATCH_BYTES_MAX => {
                    bytes += row.record.bytes();
                    batch.push(row);
                }
                other => {
                    self.next = other.ok().map(|(row, _room)| row);
                    break;
                }
            }
        }
        Ok(batch)
    }

    /// The failure for an input without messages.
    pub fn nothing(&self) -> Failure {
        Failure::Nothing(format!("{} has no messages, so nothing was sent", self.name))
    }
}

impl InputArgs {
    fn format_of(&self, path: &Path, is_lines: bool) -> Result<FileFormat, Failure> {
        let has_option = self.delimiter.is_some() || self.header_line.is_some() || self.quotes.is_some();
        let is_table = has_extension(path, "csv") || self.is_tsv || has_option;
        let format = match self.format {
            _ if is_lines => FileFormat::Lines,
            Some(format) => format,
            None if is_table => FileFormat::Csv,
            None => FileFormat::Jsonl,
        };
        if format == FileFormat::Lines && self.columns.named().next().is_some() {
            return Err(Failure::Usage("plain lines have no columns".to_owned())
                .advise("read JSON objects with --from-file FILE, or with --from-file - from a pipe"));
        }
        Ok(format)
    }
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case(wanted))
}

/// Reads a regular file to its end, and returns to its start.
fn survey(mut file: &File, format: FileFormat, args: &InputArgs) -> Result<Option<Survey>, Problem> {
    let metadata = file.metadata()?;
    if !metadata.is_file() && !metadata.is_dir() {
        return Ok(None);
    }
    let (start, mut survey) = (file.stream_position()?, Survey::default());
    let mut rows = Rows::open(file, format, args)?;
    while let Some(Row { line, record }) = rows.read()? {
        survey.messages += 1;
        survey.empty_body = survey.empty_body.or(record.needs_compaction().then_some(line));
    }
    file.seek(SeekFrom::Start(start))?;
    Ok(Some(survey))
}

/// Passes each message to `take`, until it returns `false`.
fn read_all(
    file: &File,
    format: FileFormat,
    args: &InputArgs,
    purpose: Purpose,
    take: impl Fn(Row) -> bool,
) -> Result<(), Problem> {
    let mut rows = Rows::open(file, format, args)?;
    while let Some(mut row) = rows.read()? {
        let Row { line, record } = &mut row;
        for (name, why) in instructions::remove_spent(record, purpose, now_unix_ms()) {
            rows.remarks
                .add(name, || format!("note: the property {name} is left out, first in line {line}: {why}"));
        }
        let has_identity =
            !record.message_id.is_empty() || record.born_host.is_some() || record.born_unix_ms.is_some();
        if has_identity && purpose == Purpose::Send && record.origin == Origin::Written {
            rows.remarks.add("identity", || {
                format!(
                    "note: message_id, born_unix_ms and born_host are set anew, first in line {line}: `topic import` keeps them"
                )
            });
        }
        rows.remarks.print();
        if !take(row) {
            break;
        }
    }
    Ok(())
}
