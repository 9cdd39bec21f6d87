//! `ledgermq dlq`

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use client::access::Broker;
use proto::admin;
use serde_json::{Map, Value, json};
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;
use terminal::{CommonArgs, Running, ask};
use wire::flags::Flags;
use wire::moment::{Span, print_unix_ms};
use wire::printable::one_line;
use wire::properties::BROKER_PROPERTIES;
use wire::shell::word;
use wire::table::table;

use super::dlq_export::ExportArgs;
use super::dlq_handle::{Action, discard, resend, retry};
use super::record::put_flags;
use super::{body, failures, times};

/// Characters of a body that a table shows.
const BODY_CHARS_SHOWN: usize = 40;

/// `ledgermq dlq ...`
#[derive(Debug, Subcommand)]
pub enum DlqCommand {
    /// List a consumer group's dead letters: messages that failed their last delivery attempt
    #[command(after_help = "Examples:
  ledgermq dlq list billing
  ledgermq dlq list billing --time 2h..1h --limit 1000 -o json

`ledgermq dlq retry` gives them to the consumer group again. They can also be received:
  ledgermq receive %DLQ%billing --group inspectors")]
    List {
        /// The consumer group
        group: String,
        /// Maximum number to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..))]
        limit: u64,
        /// Include dead letters that were retried, resent or discarded
        #[arg(long, alias = "resent")]
        include_resent: bool,
        #[command(flatten)]
        selection: SelectionArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Give dead letters to the consumer group that failed, and to no other
    #[command(after_help = "Examples:
  ledgermq dlq retry billing --id 01AABBCCDDEEFF00110000002A00000001
  ledgermq dlq retry billing --time 2h..
  ledgermq dlq retry billing --all

Each message starts with its first attempt again. If it fails again, it becomes a new dead letter. In a FIFO consumer group, later
messages of its message group may have been delivered already.

Each dead letter is retried only once. After a failure, repeat the command: it continues where it stopped. Exits with 1 if some
could not be retried.")]
    Retry {
        #[command(flatten)]
        letters: LettersArgs,
        /// Has no effect. With it, a script for `dlq resend` needs only another verb
        #[arg(short = 'y', long, hide = true)]
        yes: bool,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Discard dead letters: they are no longer listed, and cannot be retried or resent
    #[command(after_help = "Examples:
  ledgermq dlq discard billing --id 01AABBCCDDEEFF00110000002A00000001
  ledgermq dlq discard billing --time ..7d --yes

Until retention deletes them, `ledgermq dlq list --include-resent` shows them. To save them, run `ledgermq dlq export` first.")]
    Discard {
        #[command(flatten)]
        letters: LettersArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Write dead letters as lines of JSON, with their whole bodies
    Export(ExportArgs),
    /// Append dead letters to their topics again: every consumer group gets them
    #[command(after_help = "Examples:
  ledgermq dlq resend billing --id 01AABBCCDDEEFF00110000002A00000001
  ledgermq dlq resend billing --time 2026-01-31T08:00:00Z.. --yes
  ledgermq dlq resend billing --all --yes

Every consumer group of the topic gets the message again, also one that has processed it. To give it only to the group that failed,
use `ledgermq dlq retry`.

Each dead letter is resent only once. After a failure, repeat the command: it continues where it stopped.")]
    Resend {
        #[command(flatten)]
        letters: LettersArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
}

/// The dead letters that a command changes. It needs `--all` to change all of them.
#[derive(Debug, Args)]
pub struct LettersArgs {
    /// The consumer group
    pub(super) group: String,
    /// All dead letters
    #[arg(long, conflicts_with_all = ["ids", "time"], required_unless_present_any = ["ids", "time"])]
    pub(super) all: bool,
    #[command(flatten)]
    pub(super) selection: SelectionArgs,
}

/// Selects dead letters.
#[derive(Clone, Debug, Args)]
pub struct SelectionArgs {
    /// The message with this id; may be repeated
    #[arg(long = "id", value_name = "ID")]
    pub(super) ids: Vec<String>,
    /// Messages that became dead letters in a time range: A..B, A.. (since A) or ..B (until B)
    #[arg(long, value_name = "A..B", value_parser = times::span)]
    time: Option<Span>,
}

impl SelectionArgs {
    pub(super) fn request(&self, group: &str) -> admin::ListDeadLettersRequest {
        admin::ListDeadLettersRequest {
            group: group.to_owned(),
            message_ids: self.ids.clone(),
            from_unix_ms: self.time.and_then(|span| span.from_ms).unwrap_or(0),
            to_unix_ms: self.time.and_then(|span| span.to_ms).unwrap_or(0),
            ..Default::default()
        }
    }
}

impl DlqCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            DlqCommand::List { group, limit, include_resent, selection, common } => {
                let broker = common.target.connect().await?;
                let request =
                    admin::ListDeadLettersRequest { resent: include_resent, ..selection.request(&group) };
                // One more than the limit, to see whether there are more.
                let mut letters = collect(&broker, request, limit.saturating_add(1)).await?;
                let more = letters.len() as u64 > limit;
                letters.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
                print_letters(&group, &letters, more, &common);
                Ok(())
            }
            DlqCommand::Retry { letters, yes: _, common } => retry(&letters, &common).await,
            DlqCommand::Discard { letters, confirm, common } => discard(&letters, confirm, &common).await,
            DlqCommand::Export(args) => args.run().await,
            DlqCommand::Resend { letters, confirm, common } => resend(&letters, confirm, &common).await,
        }
    }
}

/// Reads the next page, and moves the request's cursor. After the last page the cursor is empty.
pub(super) async fn next_page(
    broker: &Broker,
    request: &mut admin::ListDeadLettersRequest,
) -> Result<Vec<admin::DeadLetter>, Failure> {
    let page = ask!(broker.list_dead_letters(request.clone()));
    let page = page.map_err(|error| Failure::group_error(error, &request.group))?;
    request.cursor = page.cursor;
    Ok(page.dead_letters)
}

/// Reads pages until there are `limit` dead letters, or all pages are read.
pub(super) async fn collect(
    broker: &Broker,
    mut request: admin::ListDeadLettersRequest,
    limit: u64,
) -> Result<Vec<admin::DeadLetter>, Failure> {
    let mut letters = Vec::new();
    loop {
        request.limit = u32::try_from(limit - letters.len() as u64).unwrap_or(u32::MAX);
        letters.extend(next_page(broker, &mut request).await?);
        if request.cursor.is_empty() || letters.len() as u64 >= limit {
            return Ok(letters);
        }
    }
}

/// The failure if a selection finds nothing to work on.
pub(super) fn nothing(group: &str, text: String) -> Failure {
    Failure::Nothing(one_line(&text).into_owned())
        .advise(format!("see `ledgermq dlq list {} --include-resent`", word(group)))
}

/// How an operator has handled a dead letter. `None`: it is open.
pub(super) fn handling(letter: &admin::DeadLetter) -> Option<Action> {
    match letter.resent_offset {
        _ if letter.discarded => Some(Action::Discard),
        _ if letter.retried => Some(Action::Retry),
        Some(_) => Some(Action::Resend),
        None => None,
    }
}

fn print_letters(group: &str, letters: &[admin::DeadLetter], more: bool, common: &CommonArgs) {
    let value = |letter: &admin::DeadLetter| {
        let mut fields = facts(letter);
        body::put(&letter.body, letter.gzip, &mut fields);
        fields
    };
    let values: Vec<_> = letters.iter().map(value).collect();
    common.output.print(&json!({ "group": group, "dead_letters": values, "more": more }), || {
        if letters.is_empty() {
            return format!("consumer group {group} has no dead letters");
        }
        let rows: Vec<_> = letters.iter().map(row).collect();
        let mut text = table(["MESSAGE", "FROM", "ATTEMPTS", "FAILED", "HANDLED", "BODY"], &rows);
        for letter in letters.iter().filter(|letter| !letter.failures.is_empty()) {
            text += &format!("\n{}{}\n", one_line(&letter.message_id), failures::lines(&letter.failures));
        }
        if more {
            text += "\nThere are more: see them with a higher --limit, or with `ledgermq dlq export`\n";
        }
        if let Some(open) = letters.iter().find(|letter| handling(letter).is_none()) {
            let (id, flags) = (word(&open.message_id), common.target.flags());
            text += &format!(
                "\nTo give one to {group} again, and to no other consumer group (--all instead of --id: all of them):\n  \
                 ledgermq dlq retry {} --id {id}{flags}",
                word(group)
            );
        }
        text
    });
}

fn row(letter: &admin::DeadLetter) -> [String; 6] {
    let handled = |action: Action| format!("{} {}", action.done(), print_unix_ms(letter.resent_unix_ms));
    [
        letter.message_id.clone(),
        match letter.is_copy {
            true => letter.topic.clone(),
            false => format!("{}/{}/{}", letter.topic, letter.topic_queue, letter.topic_offset),
        },
        letter.attempts.to_string(),
        print_unix_ms(letter.dead_lettered_unix_ms),
        handling(letter).map_or("-".to_owned(), handled),
        body::line(&letter.body, BODY_CHARS_SHOWN),
    ]
}

/// All fields but the body.
pub(super) fn facts(letter: &admin::DeadLetter) -> Map<String, Value> {
    let handled = handling(letter);
    let properties = letter.properties.iter().filter(|(name, _)| !BROKER_PROPERTIES.contains(&name.as_str()));
    let value = json!({
        "message_id": letter.message_id, "topic": letter.topic, "queue": letter.topic_queue,
        "offset": letter.topic_offset, "attempts": letter.attempts, "is_copy": letter.is_copy,
        "dead_lettered_unix_ms": letter.dead_lettered_unix_ms, "tag": letter.tag, "keys": letter.keys,
        "message_group": (!letter.message_group.is_empty()).then_some(&letter.message_group),
        "properties": properties.collect::<BTreeMap<_, _>>(),
        "priority": letter.priority, "lite_topic": letter.lite_topic, "trace_context": letter.trace_context,
        "failures": failures::values(&letter.failures), "dead_letter_queue": letter.queue,
        "dead_letter_offset": letter.offset, "resent_offset": letter.resent_offset,
        "resent_unix_ms": letter.resent_offset.map(|_| letter.resent_unix_ms),
        "state": handled.map_or("open", Action::done), "handled_unix_ms": handled.map(|_| letter.resent_unix_ms),
    });
    let Value::Object(mut fields) = value else { unreachable!("made as an object") };
    put_flags(Flags::of_fields(letter.rocketmq_flag, letter.rocketmq_compression.as_deref()), &mut fields);
    fields
}
