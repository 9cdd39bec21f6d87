//! `ledgermq log`

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use raft::salvage::replica_dirs;
use serde_json::{Value, json};
use store::commit_log::{CheckReport, EntryId, FrameLine, Inspection, OpenError};
use store::disk::{LOST_AND_FOUND, RealDisk};
use terminal::Running;
use terminal::exit::Failure;
use terminal::output::{OutputArgs, note, progress};
use wire::table::table;

use super::log_messages::MessagesArgs;
use super::salvage::SalvageArgs;

/// A file that every log directory has.
const IDENTITY_FILE: &str = "identity";
/// Another such file. A new log gets it before its identity.
const SUPERBLOCK_FILE: &str = "superblock";
/// A file that exists while a log is being created.
const INITIALIZING_FILE: &str = "initializing";
/// Maximum depth of a log below the data directory.
const DEPTH_MAX: usize = 4;

/// `ledgermq log ...`
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Show the state of a log: its segments, its vote, its durable and committed entries
    #[command(after_help = "Examples:
  ledgermq log inspect ledgermq-data
  ledgermq log inspect ledgermq-data --frames 20 -o json")]
    Inspect {
        #[command(flatten)]
        directory: DirectoryArgs,
        /// Also show the last N frames of each log
        #[arg(long, default_value_t = 0, value_name = "N")]
        frames: usize,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Read the whole log and verify all checksums
    #[command(after_help = "Example:
  ledgermq log check ledgermq-data

Exits with 1 if something is damaged.")]
    Check {
        #[command(flatten)]
        directory: DirectoryArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List all messages in the logs of a stopped node, and checksums to compare replicas
    #[command(after_help = "Examples:
  ledgermq log messages ledgermq-data
  ledgermq log messages ledgermq-data --digest-up-to 9000 -o jsonl

With jsonl, each line is an object with one field: `record`, `digest` or `log`. A record is a message, with its entry, topic,
queue, kind, id and body digest; `carried` is true if retention has relocated it. A digest covers up to 1024 entries, and must
be the same in every replica. `log` is the last line of each log. Digests are 64-bit FNV-1a.")]
    Messages(MessagesArgs),
    /// Copy the messages of a node that cannot run, if no other node has them
    #[command(
        after_help = "Copies every message that can be read, and lists those that are lost. If other nodes have replicas, \
use `ledgermq cluster repair` instead: it loses nothing. The node's data is not changed. If its disk is failing, copy DIR to \
another one first.

The file has a JSON object for each message, queue by queue, in the order of their offsets. `state` says where it was:
  queued          in its queue
  trimmed         removed by retention, but not acknowledged by every consumer group
  delayed         to be delivered at due_unix_ms
  replaced        delayed, and then replaced after a damaged entry
  in_transaction  sent in a transaction that is open, or whose commit may be in a damaged entry
  dead_letter     among the dead letters; original_topic is its first topic. is_open is false if it was handled
  unknown         the tables are damaged too: the file has the whole log
Messages that were trimmed and acknowledged, rolled back or recalled are not copied. After a damaged entry, the file \
also gets replaced and rolled-back messages, before the queues.

--endpoint creates all topics, or with --group those of its messages, with their settings except --retention-bytes, --tier and \
--read-only. It leaves out the empty copies of mirrors. It sends the queued, trimmed and delayed messages in order, with their message \
ids, whatever the type and the rate limits of their topics are. \
Messages with the state dead_letter, in_transaction or replaced are not sent: use --to as well. Consumer groups start again and \
get every message; with --unacked, only those that one of them has not acknowledged are copied. Before any consumer \
starts, subscribe each consumer group at the target with `ledgermq group subscribe GROUP TOPIC --from first`.

Examples:
  ledgermq log salvage /var/lib/ledgermq --to messages.jsonl
  ledgermq log salvage /var/lib/ledgermq --endpoint broker2:8081 --unacked

Exits with 0 when all that can be read is copied, whether something is lost or not."
    )]
    Salvage(Box<SalvageArgs>),
}

/// The location of the logs.
#[derive(Debug, Args)]
pub struct DirectoryArgs {
    /// A data directory, or the directory of one log
    #[arg(value_name = "DIR")]
    path: PathBuf,
}

impl LogCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            LogCommand::Inspect { directory, frames, output } => inspect(&directory.path, frames, output),
            LogCommand::Check { directory, output } => check(&directory.path, output),
            LogCommand::Messages(arguments) => arguments.run(),
            LogCommand::Salvage(arguments) => arguments.run().await,
        }
    }
}

pub(super) fn open(directory: &Path) -> Result<Inspection, Failure> {
    Inspection::open(Arc::new(RealDisk), directory).map_err(|error| failure(directory, error))
}

pub(super) fn failure(directory: &Path, error: OpenError) -> Failure {
    match &error {
        OpenError::Io { source, .. } => {
            Failure::io(format!("read the log in {}", directory.display()), source)
        }
        _ => Failure::Failed(format!("{}: {error}", directory.display())),
    }
}

/// The logs in a directory and below it, sorted by path.
pub(super) fn logs(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    logs_by(path, has_identity)
}

fn has_identity(directory: &Path) -> bool {
    directory.join(IDENTITY_FILE).is_file()
}

/// Also true for a log that has lost its identity: a node does not start with it.
fn has_log(directory: &Path) -> bool {
    has_identity(directory)
        || (directory.join(SUPERBLOCK_FILE).is_file() && !directory.join(INITIALIZING_FILE).exists())
}

fn logs_by(path: &Path, is_log: fn(&Path) -> bool) -> Result<Vec<PathBuf>, Failure> {
    let mut found = Vec::new();
    find(path, DEPTH_MAX, is_log, &mut found)
        .map_err(|error| Failure::io(format!("read the directory {}", path.display()), &error))?;
    found.sort();
    // Links can lead to one log on several paths.
    let mut seen = BTreeSet::new();
    found.retain(|log| seen.insert(log.canonicalize().unwrap_or_else(|_| log.clone())));
    match found.is_empty() {
        true => {
            Err(Failure::Nothing(format!("no log in {}", path.display()))
                .advise("give a node's data directory"))
        }
        false => Ok(found),
    }
}

fn find(
    path: &Path,
    depth: usize,
    is_log: fn(&Path) -> bool,
    found: &mut Vec<PathBuf>,
) -> std::io::Result<()> {
    if is_log(path) {
        found.push(path.to_owned());
        return Ok(());
    }
    if depth == 0 {
        return Ok(());
    }
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        // A node follows links, too.
        let is_dir = entry.file_type()?.is_dir() || entry.path().is_dir();
        if is_dir && entry.file_name() != LOST_AND_FOUND {
            find(&entry.path(), depth - 1, is_log, found)?;
        }
    }
    Ok(())
}

fn mark(mark: Option<EntryId>) -> Value {
    mark.map_or(Value::Null, |mark| json!({ "index": mark.index, "term": mark.term }))
}

fn inspect(path: &Path, frames: usize, output: OutputArgs) -> Result<(), Failure> {
    let mut values = Vec::new();
    let mut text = String::new();
    for directory in logs(path)? {
        let log = open(&directory)?;
        let tail = last_frames(&directory, &log, frames)?;
        text.push_str(&describe(&directory, &log));
        let rows: Vec<_> = log
            .segments
            .iter()
            .map(|segment| {
                let state = if segment.sealed { "sealed" } else { "open" };
                let bytes = segment.end.bytes_since(segment.base);
                [segment.name.clone(), segment.base_index.to_string(), bytes.to_string(), state.to_owned()]
            })
            .collect();
        text.push_str(&table(["SEGMENT", "FIRST INDEX", "BYTES", "STATE"], &rows));
        if !tail.is_empty() {
            text.push('\n');
            text.push_str(&frame_table(&tail));
        }
        text.push('\n');
        values.push(value(&directory, &log, &tail));
    }
    output.print(&json!({ "logs": values }), || text);
    Ok(())
}

/// The values that `log inspect` prints, without the directories.
pub(super) fn heads(path: &Path, frames: usize) -> Result<Vec<Value>, Failure> {
    let mut values = Vec::new();
    for directory in logs(path)? {
        let log = open(&directory)?;
        let tail = last_frames(&directory, &log, frames)?;
        let mut head = value(&directory, &log, &tail);
        head.as_object_mut().expect("made as an object").remove("directory");
        values.push(head);
    }
    Ok(values)
}

fn describe(directory: &Path, log: &Inspection) -> String {
    let index = |mark: Option<EntryId>| mark.map_or("-".to_owned(), |mark| mark.index.to_string());
    let mut text = format!(
        "{}\n  {}; durable to {}; committed {}; purged {}; vote {}\n",
        directory.display(),
        log.identity,
        log.durable.0,
        index(log.committed),
        index(log.purged),
        log.saved_vote.map_or("-".to_owned(), |saved_vote| format!("{saved_vote:?}")),
    );
    if let Some(torn) = &log.torn {
        text.push_str(&format!("  the next start truncates an incomplete frame at the end: {torn:?}\n"));
    }
    text
}

fn value(directory: &Path, log: &Inspection, tail: &[FrameLine]) -> Value {
    let segments = log.segments.iter().map(|segment| {
        json!({
            "name": segment.name, "base": segment.base.0, "end": segment.end.0,
            "base_index": segment.base_index, "sealed": segment.sealed,
            "previous": mark(segment.previous), "after_reset": segment.after_reset,
        })
    });
    let frames = tail.iter().map(|frame| {
        let header = &frame.header;
        json!({
            "segment": frame.segment, "index": header.index, "term": header.term, "leader": header.leader,
            "position": header.position.0, "kind": format!("{:?}", header.kind).to_ascii_lowercase(),
            "stored_unix_ms": header.log_time_ms, "records": header.command_count, "body_bytes": header.body_len,
        })
    });
    json!({
        "directory": directory, "cluster": log.identity.cluster, "node": log.identity.node,
        "group": log.identity.group, "durable": log.durable.0, "committed": mark(log.committed),
        "purged": mark(log.purged), "torn": log.torn.as_ref().map(|torn| format!("{torn:?}")),
        "segments": segments.collect::<Vec<_>>(), "frames": frames.collect::<Vec<_>>(),
    })
}

fn last_frames(directory: &Path, log: &Inspection, count: usize) -> Result<Vec<FrameLine>, Failure> {
    let mut tail = std::collections::VecDeque::new();
    if count > 0 {
        let read = log.for_each_frame(|frame| {
            if tail.len() == count {
                tail.pop_front();
            }
            tail.push_back(frame);
            true
        });
        read.map_err(|error| failure(directory, error))?;
    }
    Ok(tail.into())
}

fn frame_table(frames: &[FrameLine]) -> String {
    let rows: Vec<_> = frames
        .iter()
        .map(|frame| {
            let header = &frame.header;
            [
                header.index.to_string(),
                header.term.to_string(),
                header.leader.to_string(),
                format!("{:?}", header.kind).to_ascii_lowercase(),
                header.command_count.to_string(),
                header.body_len.to_string(),
                wire::moment::print_unix_ms(header.log_time_ms as i64),
            ]
        })
        .collect();
    table(["INDEX", "TERM", "LEADER", "KIND", "RECORDS", "BYTES", "STORED"], &rows)
}

fn check(path: &Path, output: OutputArgs) -> Result<(), Failure> {
    let mut values = Vec::new();
    let mut text = String::new();
    let mut damages = 0;
    for replica in replica_dirs(path).iter().filter(|replica| !has_log(&replica.join("log"))) {
        note(&format!(
            "warning: {} has no log. It is lost, unless the node has not created that replica yet",
            replica.display()
        ));
    }
    for directory in logs_by(path, has_log)? {
        let log = open(&directory)?;
        let total = log.segments.iter().map(|segment| segment.end.bytes_since(segment.base)).sum();
        let bar = progress(total, "checking");
        let report = log.check(|bytes| bar.inc(bytes)).map_err(|error| failure(&directory, error))?;
        bar.finish_and_clear();
        damages += report.damages.len();
        text.push_str(&verdict(&directory, &report));
        let wrong: Vec<_> = report
            .damages
            .iter()
            .map(|damage| {
                json!({
                    "segment": damage.segment, "position": damage.position.0, "file_offset": damage.file_offset(),
                    "reason": damage.reason,
                })
            })
            .collect();
        values.push(json!({
            "directory": directory, "segments": report.segments, "frames": report.frames,
            "bytes": report.bytes, "damages": wrong, "torn": report.torn.map(|torn| format!("{torn:?}")),
        }));
    }
    output.print(&json!({ "logs": values, "sound": damages == 0 }), || text);
    match damages {
        0 => Ok(()),
        1 => Err(Failure::Failed("found damage in one place".to_owned())),
        many => Err(Failure::Failed(format!("found damage in {many} places"))),
    }
}

fn verdict(directory: &Path, report: &CheckReport) -> String {
    let state = if report.damages.is_empty() { "sound" } else { "DAMAGED" };
    let mut text = format!(
        "{}: {state}; {} segments, {} frames, {} bytes\n",
        directory.display(),
        report.segments,
        report.frames,
        report.bytes
    );
    for damage in &report.damages {
        text.push_str(&format!("  {damage}\n"));
    }
    if let Some(torn) = &report.torn {
        text.push_str(&format!(
            "  the next start truncates an incomplete frame at the end, which was never synced: {torn:?}\n"
        ));
    }
    text
}
