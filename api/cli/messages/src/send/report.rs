//! What `send` prints: its results and its failures.

use std::io::ErrorKind;

use client::access::ClientError;
use client::producer::Sent;
use proto::v2;
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::{Format, line, lost};
use wire::plural::{counted, counted_were};
use wire::shell::word;

use super::{SendArgs, TransactionEnd};

/// Adds to a failure the number of messages that are stored, and of those without a known outcome.
pub(super) fn with_counts(failure: Failure, sent: u64, unknown: usize) -> Failure {
    let counts = match (sent, unknown) {
        (0, 0) => return failure,
        (0, _) => format!("{} may be stored", counted(unknown, "message")),
        (_, 0) => format!("{} sent before this", counted_were(sent, "message")),
        _ => format!("{} sent before this, and {unknown} more may be stored", counted_were(sent, "message")),
    };
    failure.reworded(|text| format!("{text} ({counts})"))
}

impl SendArgs {
    /// The failure of a call.
    pub(super) fn failure(&self, error: ClientError) -> Failure {
        let is_lease = error.code() == Some(v2::Code::InvalidReceiptHandle);
        let failure = Failure::topic_error(error, &self.topic);
        match is_lease {
            true => failure
                .reworded(|text| format!("{text}. This send stored and acknowledged nothing."))
                .advise("Unless the message is acknowledged already, get a new receipt with `ledgermq receive --receipts`"),
            false => failure,
        }
    }

    /// The acknowledgements, as the end of a sentence.
    pub(super) fn acknowledged(&self) -> String {
        match self.receipts.len() {
            0 => String::new(),
            count => format!(", and acknowledged {}", counted(count, "message")),
        }
    }

    /// Prints a sent message. With several messages, text output shows only the progress.
    pub(super) fn print(&self, sent: &Sent, number: u64, input_line: Option<u64>, is_alone: bool) {
        let (entry, id) = (&sent.entry, &sent.entry.message_id);
        let mut value = json!({
            "topic": self.topic, "message_id": id, "queue": sent.queue, "offset": entry.offset, "number": number,
        });
        for (name, text) in
            [("recall_handle", &entry.recall_handle), ("transaction_id", &entry.transaction_id)]
        {
            if !text.is_empty() {
                value[name] = json!(text);
            }
        }
        if let Some(input_line) = input_line {
            value["line"] = json!(input_line);
        }
        if let Some(key) = &self.timer_key {
            value["timer_key"] = json!(key);
        }
        if !self.receipts.is_empty() {
            value["acknowledged"] = json!(self.receipts.len());
        }
        match self.output.output {
            Format::Json => match self.output.try_print(&value, String::new) {
                Ok(()) => {}
                // Exit code 0 means that all messages are stored, so the others are sent without a reader.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
                Err(error) => lost(&error),
            },
            Format::Text if is_alone => line(&self.told(id, sent)),
            Format::Text => {}
        }
    }

    fn told(&self, id: &str, Sent { entry, queue, .. }: &Sent) -> String {
        let (topic, flags, acknowledged) = (&self.topic, self.target.flags(), self.acknowledged());
        match self.transaction {
            Some(TransactionEnd::Commit) => format!("sent {id} to {topic}, and committed it"),
            Some(TransactionEnd::Rollback) => format!("sent {id} to {topic}, and rolled it back"),
            Some(TransactionEnd::LeaveOpen) => {
                let transaction = &entry.transaction_id;
                format!(
                    "sent {id} to {topic}; its transaction is open. To deliver the message, or to discard it:\n  \
                     ledgermq transaction commit {topic} {transaction} --id {id}{flags}\n  \
                     ledgermq transaction rollback {topic} {transaction} --id {id}{flags}"
                )
            }
            None if !entry.recall_handle.is_empty() => {
                let cancel = match &self.timer_key {
                    Some(key) => format!("timer cancel {topic} --key={}", word(key)),
                    None => format!("message recall {topic} {}", entry.recall_handle),
                };
                format!(
                    "sent {id} to {topic}, for later delivery{acknowledged}; to cancel it before then:\n  ledgermq {cancel}{flags}"
                )
            }
            None => {
                let queue = queue.map_or_else(String::new, |queue| format!(", queue {queue}"));
                format!("sent {id} to {topic}{queue}, offset {}{acknowledged}", entry.offset)
            }
        }
    }

    /// The next step after several messages, as the end of a sentence. Their ids are only in the JSON.
    pub(super) fn how_to_go_on(&self) -> String {
        let flags = self.target.flags();
        if self.transaction == Some(TransactionEnd::LeaveOpen) {
            return format!(
                "; their transactions are open, and listed by `ledgermq transaction list{flags}`"
            );
        }
        if self.transaction == Some(TransactionEnd::Rollback) {
            return ", and rolled back each transaction".to_owned();
        }
        match self.due() {
            Some(_) => "; to cancel one before its delivery, send with -o json, which has the recall handles"
                .to_owned(),
            None => String::new(),
        }
    }
}
