//! The manual page of a command.

use std::path::Path;

use clap::Command;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

/// Writes the page of a built command, such as `ledgermq-topic-create.1`.
pub fn write(command: &Command, directory: &Path) -> std::io::Result<()> {
    // An empty date must be quoted, or the later fields of the title move up. A real one would differ between builds.
    let man = Man::new(command.clone())
        .date("\"\"")
        .source(concat!("LedgerMQ ", env!("CARGO_PKG_VERSION")))
        .manual("LedgerMQ Manual");
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
        notes(&text.to_string()).to_writer(&mut page)?;
    }
    std::fs::write(directory.join(man.get_filename()), page)
}

/// The text after the options. clap_mangen would fill its indented lines, which are examples and tables.
fn notes(text: &str) -> Roff {
    let mut roff = Roff::new();
    let mut section = "";
    for paragraph in text.split("\n\n") {
        let is_example = paragraph.starts_with("Example");
        let heading = if is_example { "EXAMPLES" } else { "NOTES" };
        match std::mem::replace(&mut section, heading) == heading {
            true => roff.control("PP", []),
            false => roff.control("SH", [heading]),
        };
        for line in paragraph.lines().filter(|line| !matches!(*line, "Example:" | "Examples:")) {
            match line.starts_with(' ') {
                true => roff.control("nf", []).text([roman(line)]).control("fi", []),
                false => roff.text([roman(line)]),
            };
        }
    }
    roff
}
