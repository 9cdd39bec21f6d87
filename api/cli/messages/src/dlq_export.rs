//! `ledgermq dlq export`

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use client::access::Broker;
use proto::admin;
use serde_json::{Value, json};
use terminal::CommonArgs;
use terminal::exit::Failure;
use terminal::output::{line, note, spinner};
use wire::plural::counted;

use super::dlq::{SelectionArgs, facts, next_page, nothing};
use super::input::warn_of_table_name;
use super::record::mark_empty_body;
use super::work_file::{new_file, rename_to_new, with_suffix};
use super::{body, work_queues};

/// Arguments of `dlq export`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq dlq export billing --out letters.jsonl
  ledgermq dlq export billing --time 2h.. | jq .body
  ledgermq send orders --from-file letters.jsonl      sends them as new messages

Each line is one JSON object. It has the body in `body` if that is text, otherwise in `body_hex`. The dead letters do not change.
Exits with 3 if there are none.")]
pub struct ExportArgs {
    /// The consumer group
    group: String,
    /// All dead letters; this is the default
    #[arg(long, conflicts_with_all = ["ids", "time"])]
    all: bool,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Include dead letters that were retried, resent or discarded
    #[arg(long)]
    include_resent: bool,
    /// Write to this new file, or with `-` to standard output [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    common: CommonArgs,
}

impl ExportArgs {
    pub async fn run(mut self) -> Result<(), Failure> {
        self.out = new_file(self.out.take())?;
        let broker = self.common.target.connect().await?;
        // An older node leaves out properties and message groups.
        work_queues::require(&broker, "`dlq export`").await?;
        let Some(path) = &self.out else {
            let print = |text: &str| {
                line(text);
                Ok(())
            };
            note(&format!("note: exported {}", counted(self.export(&broker, print).await?, "dead letter")));
            return Ok(());
        };
        warn_of_table_name(path);
        let exported = self.export_to(&broker, path).await?;
        let file = path.display().to_string();
        let value = json!({ "group": self.group, "exported": exported, "file": file });
        self.common
            .output
            .print(&value, || format!("exported {} to {file}", counted(exported, "dead letter")));
        Ok(())
    }

    /// The file gets its name when it is complete and durable: the next command may discard the dead letters.
    async fn export_to(&self, broker: &Broker, path: &Path) -> Result<u64, Failure> {
        let failed = |error: io::Error| Failure::io(format!("write {}", path.display()), &error);
        let partial = with_suffix(path, &format!(".{}.partial", std::process::id()));
        let mut file = BufWriter::new(File::create_new(&partial).map_err(failed)?);
        let exported = self.export(broker, |text| writeln!(file, "{text}").map_err(failed)).await;
        let exported =
            exported.and_then(|count| finish(file, &partial, path).map(|()| count).map_err(failed));
        if exported.is_err() {
            // The first error is the one to report.
            let _ = fs::remove_file(&partial);
        }
        exported
    }

    /// Passes the line of each dead letter to `write`, and returns their number. Only one page is in memory.
    async fn export(
        &self,
        broker: &Broker,
        mut write: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<u64, Failure> {
        let group = &self.group;
        let mut request =
            admin::ListDeadLettersRequest { resent: self.include_resent, ..self.selection.request(group) };
        let mut missing: BTreeSet<String> = self.selection.ids.iter().cloned().collect();
        let (bar, mut exported) = (spinner("exporting"), 0);
        loop {
            let letters = next_page(broker, &mut request).await?;
            bar.suspend(|| letters.iter().try_for_each(|letter| write(&json_line(letter))))?;
            letters.iter().for_each(|letter| _ = missing.remove(&letter.message_id));
            exported += letters.len() as u64;
            bar.set_message(format!("exported {exported} dead letters"));
            if request.cursor.is_empty() {
                break;
            }
        }
        bar.finish_and_clear();
        match missing.first() {
            Some(id) => Err(nothing(group, format!("consumer group {group} has no dead letter {id}"))),
            None if exported == 0 => {
                Err(nothing(group, format!("consumer group {group} has no dead letters to export")))
            }
            None => Ok(exported),
        }
    }
}

fn json_line(letter: &admin::DeadLetter) -> String {
    let mut fields = facts(letter);
    body::put_exact(&letter.body, letter.gzip, &mut fields);
    mark_empty_body(&mut fields);
    Value::from(fields).to_string()
}

fn finish(file: BufWriter<File>, partial: &Path, path: &Path) -> io::Result<()> {
    rename_to_new(&file.into_inner()?, partial, path)
}
