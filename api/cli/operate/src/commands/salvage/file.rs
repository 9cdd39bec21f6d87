//! Writes salvaged messages to a file, one JSON object per line.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use raft::salvage::{MessageState, Salvaged};
use serde_json::{Map, Value, json};
use store::record::{BodyEncoding, MessageRecord};
use terminal::exit::Failure;
use wire::hex::hex;

/// A newly created file. An existing one is not overwritten.
pub(super) struct NewFile {
    path: PathBuf,
    file: BufWriter<File>,
    pub(super) lines: u64,
}

impl NewFile {
    pub(super) fn create(path: &Path) -> Result<NewFile, Failure> {
        let created = File::create_new(path).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => {
                Failure::Usage(format!("{} exists", path.display())).advise("use a new file")
            }
            _ => Failure::io(format!("create {}", path.display()), &error),
        });
        Ok(NewFile { path: path.to_owned(), file: BufWriter::new(created?), lines: 0 })
    }

    pub(super) fn write(&mut self, line: &Value) -> Result<(), Failure> {
        self.lines += 1;
        writeln!(self.file, "{line}").map_err(|error| self.failure(&error))
    }

    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        let synced = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        synced.map_err(|error| self.failure(&error))
    }

    fn failure(&self, error: &std::io::Error) -> Failure {
        Failure::io(format!("write {}", self.path.display()), error)
    }
}

fn state(state: &MessageState) -> &'static str {
    match state {
        MessageState::Queued => "queued",
        MessageState::Trimmed => "trimmed",
        MessageState::Delayed => "delayed",
        MessageState::Replaced => "replaced",
        MessageState::InTransaction => "in_transaction",
        MessageState::DeadLetter { .. } => "dead_letter",
        MessageState::Unknown => "unknown",
    }
}

/// The JSON object for a message. It has the marks of `topic export`, so that `topic import` stores the same message.
pub(super) fn line(message: &Salvaged, record: &MessageRecord, is_uncompacted: bool) -> Value {
    let (attempts, is_open) = match message.state {
        MessageState::DeadLetter { attempts, is_open } => (Some(attempts), Some(is_open)),
        _ => (None, None),
    };
    let mut value = json!({
        "topic": message.topic, "queue": message.queue, "offset": message.offset, "state": state(&message.state),
        "unacked_by": message.unacked_by, "attempts": attempts, "is_open": is_open, "original_topic": record.topic,
        "broker_group": message.group.to_string(),
        "message_id": record.message_id, "tag": record.tag, "keys": record.keys,
        "message_group": record.message_group, "priority": record.priority, "lite_topic": record.lite_topic,
        "properties": record.properties.iter().cloned().collect::<BTreeMap<_, _>>(),
        "due_unix_ms": record.due_ms, "born_unix_ms": record.born_ms, "stored_unix_ms": message.stored_ms,
        "born_host": record.born_host, "trace_context": record.trace_context,
    });
    let fields: &mut Map<String, Value> = value.as_object_mut().expect("made as an object");
    if record.body_encoding == BodyEncoding::Gzip {
        fields.insert("body_encoding".to_owned(), "gzip".into());
    }
    // The queue of a dead letter is not the one that its producer chose.
    if record.in_queue_order && record.due_ms.is_none() && is_open.is_none() {
        fields.insert("queue_order".to_owned(), true.into());
    }
    if record.body.is_empty() && is_uncompacted {
        fields.insert("empty_body".to_owned(), true.into());
    }
    match std::str::from_utf8(&record.body) {
        Ok(body) => fields.insert("body".to_owned(), body.into()),
        Err(_) => fields.insert("body_hex".to_owned(), hex(&record.body).into()),
    };
    value
}
