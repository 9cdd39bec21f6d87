//! Output of commands: aligned text for people, JSON for programs.

use std::borrow::Cow;
use std::io::{ErrorKind, IsTerminal, StdoutLock, Write};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::{Args, ValueEnum};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use rustix::fs::{OFlags, fcntl_getfl};
use rustix::io::Errno;
use serde::Serialize;
use serde_json::{Map, Value};
use wire::old_names::JSON_FIELDS;
use wire::printable::{is_special, one_line, spelled_out};

use super::OUTPUT;
use super::exit::Failure;
use super::whole::write_whole;

/// Whether standard error is for programs, too: see [`errors_as_json`].
static JSON_ERRORS: AtomicBool = AtomicBool::new(false);

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// for people
    #[default]
    Text,
    /// for programs
    Json,
}

/// `-o`
#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArgs {
    /// Output format
    #[arg(short = 'o', long, value_enum, default_value_t, value_name = "FORMAT", help_heading = OUTPUT)]
    pub output: Format,
}

impl OutputArgs {
    /// Prints `value` as JSON, or `text`, as the format asks. If that fails, the process ends: see [`line`].
    pub fn print(self, value: &impl Serialize, text: impl FnOnce() -> String) {
        if let Err(error) = self.try_print(value, text) {
            lost(&error);
        }
    }

    /// As [`OutputArgs::print`], for a sentence with texts of clients, such as an id. It stays one line.
    pub fn print_sentence(self, value: &impl Serialize, sentence: impl FnOnce() -> String) {
        self.print(value, || one_line(&sentence()).into_owned());
    }

    /// As [`OutputArgs::print`], but returns the error, for commands that must finish something first.
    ///
    /// # Errors
    /// Standard output cannot be written.
    pub fn try_print(self, value: &impl Serialize, text: impl FnOnce() -> String) -> std::io::Result<()> {
        match self.output {
            Format::Json => {
                let json = serde_json::to_string(value).expect("printed values have string keys only");
                try_line(&with_old_names(json))
            }
            Format::Text => try_line(text().trim_end()),
        }
    }
}

/// The JSON of a command with [`add_old_names`]. Without any, it keeps the order of its fields.
fn with_old_names(json: String) -> String {
    if !JSON_FIELDS.iter().any(|(name, _)| json.contains(&format!("\"{name}\":"))) {
        return json;
    }
    let mut value: Value = serde_json::from_str(&json).expect("printed by a command");
    add_old_names(&mut value);
    value.to_string()
}

/// Adds the old names of fields to the JSON of a command, with the same values.
pub fn add_old_names(value: &mut Value) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(add_old_names),
        Value::Object(fields) => {
            // Producers choose the names of properties.
            let ours = fields.iter_mut().filter(|(name, _)| *name != "properties");
            ours.for_each(|(_, value)| add_old_names(value));
            for &(name, old) in JSON_FIELDS {
                if let Some(value) = fields.get(name).cloned() {
                    fields.entry(old).or_insert(value);
                }
            }
        }
        _ => {}
    }
}

/// Prints a line. If the reader closed the pipe (`| head`), the process exits with 0; after any other error, with 1.
pub fn line(text: &str) {
    if let Err(error) = try_line(text) {
        lost(&error);
    }
}

/// Ends the process after an error of standard output, with the exit codes of [`line`].
pub fn lost(error: &std::io::Error) -> ! {
    if error.kind() == ErrorKind::BrokenPipe {
        std::process::exit(0);
    }
    fail(&Failure::Failed(format!("cannot write to standard output: {error}")));
    std::process::exit(1);
}

/// Prints a line, and returns the error to the caller. For nodes: they must keep serving when their output cannot be written.
///
/// # Errors
/// Standard output cannot be written.
pub fn try_line(text: &str) -> std::io::Result<()> {
    let mut out = standard_output()?;
    // One write: a reader such as `head -1` could end between the lines of a text and its last line feed.
    let line = format!("{}\n", harmless(text, out.is_terminal()));
    out.flush()?;
    write_whole(&out, line.as_bytes())
}

/// Prints bytes as they are, and a line feed unless they end with one. A terminal gets them as [`harmless`] text.
///
/// # Errors
/// Standard output cannot be written.
pub fn try_raw_line(bytes: &[u8]) -> std::io::Result<()> {
    let (mut out, bytes) = (standard_output()?, bytes.strip_suffix(b"\n").unwrap_or(bytes));
    if out.is_terminal() {
        return try_line(&String::from_utf8_lossy(bytes));
    }
    out.flush()?;
    write_whole(&out, &[bytes, b"\n"].concat())
}

/// Whether `--out` means standard output. Unless that `is_free` for the bytes, `-` names a file, with a warning.
pub fn is_named_by(out: &std::path::Path, is_free: bool) -> bool {
    if !is_free {
        warn_of_dash("--out", out);
    }
    is_free && out.as_os_str() == "-"
}

/// Warns if `file`, the value of `flag`, is `-` although it cannot mean standard output.
pub fn warn_of_dash(flag: &str, file: &std::path::Path) {
    if file.as_os_str() == "-" {
        note(&format!(
            "warning: standard output shows this command's report, so {flag} writes a file named `-`"
        ));
    }
}

/// Prints bytes as they are, also to a terminal.
///
/// # Errors
/// Standard output cannot be written.
pub fn try_bytes(bytes: &[u8]) -> std::io::Result<()> {
    let mut out = standard_output()?;
    out.flush()?;
    write_whole(&out, bytes)
}

/// Standard output, if it is open for writing. The standard library would report a write to any other descriptor as done.
fn standard_output() -> std::io::Result<StdoutLock<'static>> {
    static IS_WRITABLE: LazyLock<bool> = LazyLock::new(|| {
        fcntl_getfl(std::io::stdout()).is_ok_and(|flags| flags.intersects(OFlags::WRONLY | OFlags::RDWR))
    });
    if *IS_WRITABLE { Ok(std::io::stdout().lock()) } else { Err(Errno::BADF.into()) }
}

/// Makes [`fail`] and [`note`] print JSON: one object per line.
pub fn errors_as_json() {
    JSON_ERRORS.store(true, Ordering::Relaxed);
}

/// Prints the failure that ends the command to standard error.
pub fn fail(failure: &Failure) {
    match JSON_ERRORS.load(Ordering::Relaxed) {
        true => prompt(&failure.json().to_string()),
        false => prompt(&format!("error: {failure}")),
    }
}

/// Prints a line to standard error, such as `warning: TEXT` or `note: TEXT`.
pub fn note(text: &str) {
    match JSON_ERRORS.load(Ordering::Relaxed) {
        true => prompt(&as_json(text).to_string()),
        false => prompt(text),
    }
}

/// Prints text to standard error for a person, in every format. Errors are ignored: the process continues without a standard
/// error.
pub fn prompt(text: &str) {
    // People read it also in a file, such as the log of a job.
    let _ = writeln!(std::io::stderr(), "{}", harmless(text, true));
}

/// Text as it is written. It can contain what any producer has sent, and a terminal obeys control characters. So a terminal gets
/// them spelled out, in a form that is valid JSON, too. Files and pipes get the text unchanged.
pub fn harmless(text: &str, is_terminal: bool) -> Cow<'_, str> {
    let is_obeyed = |letter: char| is_special(letter) && !matches!(letter, '\n' | '\t');
    if !is_terminal || !text.contains(is_obeyed) {
        return text.into();
    }
    spelled_out(&text.replace("\r\n", "\n"), is_obeyed).into_owned().into()
}

/// `warning: TEXT` as `{"warning": "TEXT"}`. Without such a word it is a `note`.
fn as_json(text: &str) -> Value {
    let (kind, text) = match text.split_once(": ") {
        Some(("error", text)) => return Failure::Failed(text.to_owned()).json(),
        Some((kind @ ("warning" | "note"), text)) => (kind, text),
        _ => ("note", text),
    };
    Value::Object(Map::from_iter([(kind.to_owned(), Value::from(text))]))
}

/// A progress bar over `total` steps, on a terminal only.
pub fn progress(total: u64, what: &str) -> ProgressBar {
    with_template(total, what, "{msg} [{bar:30}] {pos}/{len} {elapsed}")
}

/// A progress bar over `total` bytes, on a terminal only.
pub fn byte_progress(total: u64, what: &str) -> ProgressBar {
    with_template(total, what, "{msg} [{bar:30}] {bytes}/{total_bytes} {bytes_per_sec} {elapsed}")
}

fn with_template(total: u64, what: &str, template: &str) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(total), target());
    let style = ProgressStyle::with_template(template);
    bar.set_style(style.expect("templates are constants of this file").progress_chars("=> "));
    bar.set_message(what.to_owned());
    bar
}

/// A line with a spinner for work of unknown length, on a terminal only.
pub fn spinner(what: &str) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(None, target());
    bar.set_message(what.to_owned());
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

fn target() -> ProgressDrawTarget {
    match std::io::stderr().is_terminal() {
        true => ProgressDrawTarget::stderr(),
        false => ProgressDrawTarget::hidden(),
    }
}

/// `--yes`
#[derive(Clone, Copy, Debug, Args)]
pub struct ConfirmArgs {
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    pub yes: bool,
}

impl ConfirmArgs {
    /// Whether [`ConfirmArgs::confirm`] asks a person.
    pub fn asks(self) -> bool {
        !self.yes && std::io::stdin().is_terminal()
    }

    /// Asks for confirmation on a terminal. Elsewhere it fails without `--yes`.
    pub fn confirm(self, question: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            return Err(Failure::Usage(question.to_owned()).advise("Repeat the command with --yes to do it."));
        }
        let _ = write!(std::io::stderr(), "{} [y/N] ", harmless(question, true));
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).map_err(|error| Failure::io("read the answer", &error))?;
        match answer.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::Usage("nothing was done".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_word_of_a_note_is_its_field() {
        assert_eq!(as_json("warning: node1 was killed"), json!({ "warning": "node1 was killed" }));
        assert_eq!(as_json("g1 is led by node 2"), json!({ "note": "g1 is led by node 2" }));
        assert_eq!(as_json("g1: no leader"), json!({ "note": "g1: no leader" }));
        assert_eq!(as_json("error: no disk"), json!({ "error": "no disk", "code": "failed" }));
    }

    #[test]
    fn a_terminal_does_not_obey_a_message() {
        let text = "a\x1b]0;title\x07\u{9b}2J\rb\r\n\t订单";
        assert_eq!(harmless(text, true), "a\\u001b]0;title\\u0007\\u009b2J\\u000db\n\t订单");
        assert_eq!(harmless(text, false), text);
        assert_eq!(harmless("a\u{202e}txt.exe", true), "a\\u202etxt.exe");
    }

    #[test]
    fn programs_find_a_value_under_its_old_name() {
        let printed = |json: &str| with_old_names(json.to_owned());
        assert_eq!(
            printed(r#"{"groups":[{"name":"g1","placement":[1,2]}]}"#),
            r#"{"groups":[{"name":"g1","placed":[1,2],"placement":[1,2]}]}"#
        );
        let of_a_producer = r#"{"original_topic":"a","properties":{"skipped":"yes"},"sent_to":"a"}"#;
        assert_eq!(printed(of_a_producer), of_a_producer);
        let others = r#"{"b":1,"a":"the \"placement\": none"}"#;
        assert_eq!(printed(others), others, "the order of the fields stays");
    }
}
