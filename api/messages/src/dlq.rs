//! `ledgermq dlq`

use clap::{Args, Subcommand};
use client::access::Broker;
use proto::admin;
use proto::admin::resend_result::Kind;
use serde_json::{Value, json};
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, progress};
use terminal::target::ADMIN_TIMEOUT;
use terminal::{CommonArgs, Running};
use wire::moment::{Span, parse_span, print_unix_ms};
use wire::table::table;

use super::body;

/// Maximum number of dead letters to resend in one call.
const RESEND_BATCH: usize = 500;
/// Characters of a body that a table shows.
const BODY_CHARS_SHOWN: usize = 40;

/// `ledgermq dlq ...`
#[derive(Debug, Subcommand)]
pub enum DlqCommand {
    /// List a consumer group's dead letters: messages that failed their last delivery attempt
    #[command(after_help = "Examples:
  ledgermq dlq list billing
  ledgermq dlq list billing --time 2h..1h --limit 1000 -o json

Dead letters can also be received: ledgermq receive %DLQ%billing --group inspectors")]
    List {
        /// The consumer group
        group: String,
        /// Maximum number to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..))]
        limit: u64,
        /// Include dead letters that were resent already
        #[arg(long, alias = "resent")]
        include_resent: bool,
        #[command(flatten)]
        selection: SelectionArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Resend dead letters to their original queues, for every consumer group of the topic
    #[command(after_help = "Examples:
  ledgermq dlq resend billing --id 01AABBCCDDEEFF00110000002A00000001
  ledgermq dlq resend billing --time 2026-01-31T08:00:00Z.. --yes
  ledgermq dlq resend billing --all --yes

Each dead letter is resent only once. After a failure, repeat the command: it continues where it stopped.")]
    Resend {
        /// The consumer group
        group: String,
        /// All dead letters
        #[arg(long, conflicts_with_all = ["ids", "time"], required_unless_present_any = ["ids", "time"])]
        all: bool,
        #[command(flatten)]
        selection: SelectionArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
}

/// Selects dead letters.
#[derive(Clone, Debug, Args)]
pub struct SelectionArgs {
    /// The message with this id; may be repeated
    #[arg(long = "id", value_name = "ID")]
    ids: Vec<String>,
    /// Messages that became dead letters in a time range: A..B, A.. (since A) or ..B (until B)
    #[arg(long, value_name = "A..B", value_parser = parse_span)]
    time: Option<Span>,
}

impl SelectionArgs {
    fn request(&self, group: &str) -> admin::ListDeadLettersRequest {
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
                let letters = collect(&broker, request, limit).await?;
                print_letters(&group, &letters, &common);
                Ok(())
            }
            DlqCommand::Resend { group, all: _, selection, confirm, common } => {
                confirm.confirm(&format!(
                    "This resends dead letters of consumer group {group} to all consumer groups of their topics."
                ))?;
                resend(&group, &selection, &common).await
            }
        }
    }
}

/// Reads pages until there are `limit` dead letters, or all pages are read.
async fn collect(
    broker: &Broker,
    mut request: admin::ListDeadLettersRequest,
    limit: u64,
) -> Result<Vec<admin::DeadLetter>, Failure> {
    let mut letters = Vec::new();
    loop {
        request.limit = u32::try_from(limit - letters.len() as u64).unwrap_or(u32::MAX);
        let page = broker.headers.request(request.clone(), ADMIN_TIMEOUT);
        let page = broker.answer(broker.admin().list_dead_letters(page).await);
        let page = page.map_err(|error| Failure::group_error(error, &request.group))?;
        letters.extend(page.dead_letters);
        if page.cursor.is_empty() || letters.len() as u64 >= limit {
            return Ok(letters);
        }
        request.cursor = page.cursor;
    }
}

fn print_letters(group: &str, letters: &[admin::DeadLetter], common: &CommonArgs) {
    let values: Vec<Value> = letters.iter().map(letter_value).collect();
    common.output.print(&json!({ "group": group, "dead_letters": values }), || {
        if letters.is_empty() {
            return format!("consumer group {group} has no dead letters");
        }
        let row = |letter: &admin::DeadLetter| {
            let again = letter.resent_offset.map_or("-".to_owned(), |_| print_unix_ms(letter.resent_unix_ms));
            [
                letter.message_id.clone(),
                match letter.is_copy {
                    true => letter.topic.clone(),
                    false => format!("{}/{}/{}", letter.topic, letter.topic_queue, letter.topic_offset),
                },
                letter.attempts.to_string(),
                print_unix_ms(letter.dead_lettered_unix_ms),
                again,
                body::text(&letter.body).chars().take(BODY_CHARS_SHOWN).collect(),
            ]
        };
        let rows: Vec<_> = letters.iter().map(row).collect();
        table(["MESSAGE", "FROM", "ATTEMPTS", "FAILED", "RESENT", "BODY"], &rows)
    });
}

fn letter_value(letter: &admin::DeadLetter) -> Value {
    let mut value = json!({
        "message_id": letter.message_id, "topic": letter.topic, "queue": letter.topic_queue,
        "offset": letter.topic_offset, "attempts": letter.attempts, "is_copy": letter.is_copy,
        "dead_lettered_unix_ms": letter.dead_lettered_unix_ms, "tag": letter.tag, "keys": letter.keys,
        "dead_letter_queue": letter.queue,
        "dead_letter_offset": letter.offset, "resent_offset": letter.resent_offset,
        "resent_unix_ms": letter.resent_offset.map(|_| letter.resent_unix_ms),
    });
    body::put(&letter.body, value.as_object_mut().expect("made as an object"));
    value
}

/// How many dead letters were resent, and how many not, by reason.
#[derive(Default)]
struct Tally {
    resent: u64,
    already: u64,
    unknown: u64,
    topic_gone: u64,
    compacted: u64,
}

async fn resend(group: &str, selection: &SelectionArgs, common: &CommonArgs) -> Result<(), Failure> {
    let broker = common.target.connect().await?;
    let ids = &selection.ids;
    // An interrupted command may have resent some of these ids. They must not stop the others.
    let request = admin::ListDeadLettersRequest {
        places_only: true,
        resent: !ids.is_empty(),
        ..selection.request(group)
    };
    let mut letters = collect(&broker, request, u64::MAX).await?;
    let has = |letters: &[admin::DeadLetter], id: &str| letters.iter().any(|it| it.message_id == id);
    let nothing = |text| {
        Err(Failure::Nothing(text).advise(format!("see `ledgermq dlq list {group} --include-resent`")))
    };
    if let Some(id) = ids.iter().find(|id| !has(&letters, id)) {
        return nothing(format!("consumer group {group} has no dead letter {id}"));
    }
    letters.retain(|letter| letter.resent_offset.is_none());
    let already = ids.iter().filter(|id| !has(&letters, id)).count() as u64;
    if letters.is_empty() && already > 0 {
        return nothing(format!("these dead letters of consumer group {group} were resent already"));
    }
    let bar = progress(letters.len() as u64, "resending");
    let mut tally = Tally { already, ..Tally::default() };
    for batch in letters.chunks(RESEND_BATCH) {
        let place = |letter: &admin::DeadLetter| admin::DeadLetterPlace {
            queue: letter.queue,
            offset: letter.offset,
        };
        let request = admin::ResendDeadLettersRequest {
            group: group.to_owned(),
            places: batch.iter().map(place).collect(),
        };
        let request = broker.headers.request(request, ADMIN_TIMEOUT);
        let answer = broker.answer(broker.admin().resend_dead_letters(request).await).map_err(|error| {
            let sent = tally.resent;
            Failure::Failed(format!("{error}; {sent} of {} were resent.", letters.len()))
                .advise("Repeat the command to continue: none is resent twice")
        })?;
        for result in &answer.results {
            match result.kind() {
                Kind::Resent => tally.resent += 1,
                Kind::Already => tally.already += 1,
                Kind::TopicGone => tally.topic_gone += 1,
                Kind::Compacted => tally.compacted += 1,
                Kind::Discarded | Kind::NotSubscribed | Kind::Full | Kind::Expired | Kind::Unknown | Kind::Unspecified => tally.unknown += 1,
            }
        }
        bar.inc(batch.len() as u64);
    }
    bar.finish_and_clear();
    let value = json!({
        "group": group, "resent": tally.resent, "already_resent": tally.already,
        "unknown": tally.unknown, "topic_gone": tally.topic_gone, "compacted": tally.compacted,
    });
    common.output.print(&value, || sentence(&tally));
    Ok(())
}

fn sentence(tally: &Tally) -> String {
    let mut text = format!("{} resent", tally.resent);
    let rest = [
        (tally.already, "were resent before"),
        (tally.topic_gone, "belong to a deleted topic"),
        (tally.compacted, "would replace newer values of a compacted topic"),
        (tally.unknown, "no longer exist"),
    ];
    for (count, what) in rest.into_iter().filter(|(count, _)| *count > 0) {
        text.push_str(&format!(", {count} {what}"));
    }
    text
}
