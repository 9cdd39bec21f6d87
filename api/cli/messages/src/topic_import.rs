//! `ledgermq topic import`
//!
//! A broker recognizes a repeated id for at most ten minutes. So an interrupted import does not send its last call again: it looks
//! in the topic for the messages of that call, and sends the others.

mod in_doubt;
mod prepare;
mod resume;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use client::producer::{Content, Producer, Sent};
use machine::features::FeatureLevel;
use proto::{admin, v2};
use serde_json::json;
use terminal::CommonArgs;
use terminal::exit::Failure;
use terminal::output::{note, progress, spinner};
use terminal::signals::Signals;
use wire::moment::now_unix_ms;
use wire::plural::{counted, counted_were};
use wire::values::parse_duration;

use self::resume::continues;
use super::import_state::{Ids, Prefix, Seen, State, StateFile};
use super::input::{Input, InputArgs, Purpose, Row};
use super::late_repeats::{DEFAULT_WINDOW, dedup_window, warn_of_doubles};
use super::limits::FILE_BATCH_MAX;
use super::record::{Due, EMPTY_BODY, Record, content_of, pass_type, put_in_queue_order};
use super::send::file::{continued, send_until_refused, with_advice};
use super::send::transaction::{end_transaction, is_left_open};
use super::stored::{Description, StoredTopic};
use super::work_file::with_suffix;

/// The way out if a topic refuses a line that has [`terminal::other_type::OTHER_TYPE`].
const OTHER_TYPE_ADVICE: &str = "this line is from an earlier type of its topic. To store it, use upgraded nodes, a user with `create` or \
    `update` on the topic, and a topic that is neither compacted nor lite. Or add its number to --skip-lines";

/// A message that was due this long ago is due for the broker, too, even if its clock is behind.
const CLOCKS_APART_MS: i64 = 5_000;

/// Arguments of `topic import`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq topic import orders --from-file orders.jsonl
  gunzip -c orders.jsonl.gz | ledgermq topic import orders --from-file - --state orders.state
  ledgermq topic import customers --from-file customers.csv --key-column id

The messages keep their ids and all other fields that their producers have set. They get new queues and offsets. Only this topic
changes: light queues get no copies. A file has no settings: create the topic first if it needs some, such as --compact.

After an interruption, repeat the command. It continues where it stopped, and stores no message twice. A pipe needs --state for
that. A complete import is not remembered: repeating it can store the messages again.")]
pub struct ImportArgs {
    /// The topic; the first message creates it
    #[arg(value_name = "TOPIC")]
    name: String,
    /// The messages, as `topic export` or `dlq export` writes them, or as `send --from-file` reads them
    #[arg(long, value_name = "FILE|-", group = "rows")]
    from_file: PathBuf,
    /// Give the messages new ids. Use it if the topic had these messages in the last ten minutes
    #[arg(long)]
    new_ids: bool,
    /// The file that keeps the progress until the import is complete [default: FILE.TOPIC.import; none for a pipe]
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Only if the cluster refuses to continue an import without it: a consumer group that the user may read. Its progress does not change
    #[arg(long, short = 'g')]
    group: Option<String>,
    /// Timeout for each message. Until then, a send is repeated if the topic is at its maximum rate or backlog
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl ImportArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let mut import = self.begin().await?;
        let total = import.input.survey.map(|survey| survey.messages);
        let bar = total.map_or_else(|| spinner("importing"), |total| progress(total, "importing"));
        let show = |done: u64| match total {
            Some(_) => bar.set_position(done),
            None => bar.set_message(format!("imported {done} messages")),
        };
        let mut signals = Signals::listen()?;
        let result = tokio::select! {
            result = import.run(show) => result,
            name = signals.next() => Err(Failure::Failed(format!("interrupted by {name}"))),
        };
        bar.finish_and_clear();
        match result {
            Ok(()) => import.finish(),
            Err(failure) => Err(import.stopped(failure)),
        }
    }

    async fn begin(&self) -> Result<Import<'_>, Failure> {
        let (name, input) = (&self.name, Input::open(&self.from_file, false, &self.input, Purpose::Import)?);
        let topic =
            StoredTopic::connect(name, &self.common.target, self.group.as_deref(), self.timeout).await?;
        let found = topic.find().await?;
        self.check(&input, found.as_ref())?;
        let producer = Producer::through(topic.router.clone(), self.timeout).await;
        let producer = producer.map_err(|error| Failure::topic_error(error, name))?;

        // /dev/stdin can be a regular file, too.
        let has_name = input.survey.is_some()
            && self.from_file != Path::new("-")
            && !self.from_file.starts_with("/dev/fd")
            && self.from_file != Path::new("/dev/stdin");
        let beside = has_name.then(|| with_suffix(&self.from_file, &format!(".{name}.import")));
        let (file, saved) = self.state.clone().or(beside).map(StateFile::open).transpose()?.unzip();
        let (saved, identity) = (saved.flatten(), found.as_ref().map(Description::identity));
        if let Some((file, saved)) = file.as_ref().zip(saved.as_ref())
            && !continues(saved, &topic, found.as_ref()).await?
        {
            return Err(Failure::Usage(format!(
                "{} belongs to an import into another topic or cluster, or the cluster was restored or recovered since then",
                file.path.display()
            ))
            .advise("to import from the start, delete that file, or name another one with --state"));
        }
        let window = found.as_ref().map_or(DEFAULT_WINDOW, |found| dedup_window(&found.topic));
        // With a state file, the next run finds out which messages are stored.
        let producer = if file.is_some() { producer.repeating_within(window) } else { producer };
        let ids = Ids::new(saved.as_ref().map(|saved| saved.salt.clone()), self.new_ids);
        let ends = found.iter().flat_map(|found| &found.queues).map(|offsets| offsets.end).collect();
        let state =
            saved.unwrap_or(State { topic: identity, salt: ids.salt.clone(), ends, ..State::default() });
        let can_choose_queues = topic.router.level() >= Some(FeatureLevel::EXACT_REPEATS.0);
        Ok(Import {
            can_choose_queues,
            args: self,
            input,
            topic,
            found,
            producer,
            ids,
            dedup_values: Seen::default(),
            dedup_rows: Seen::default(),
            above: Vec::new(),
            state,
            file,
            window,
            has_delayed_repeats: false,
        })
    }

    /// Refuses a topic that cannot take all messages, before it gets a part of them.
    fn check(&self, input: &Input, found: Option<&Description>) -> Result<(), Failure> {
        if found.is_some_and(|found| found.topic.r#type() == admin::TopicType::Lite) {
            return Err(not_for_lite_topics());
        }
        self.check_deletion(input.survey.and_then(|survey| survey.empty_body), input, found, Failure::Usage)
    }

    /// Refuses the deletion of a key in `line` unless the topic is compacted. Other topics would store it as an empty message.
    fn check_deletion(
        &self,
        line: Option<u64>,
        input: &Input,
        found: Option<&Description>,
        failure: fn(String) -> Failure,
    ) -> Result<(), Failure> {
        let Some(line) = line.filter(|_| !found.is_some_and(Description::is_compacted)) else {
            return Ok(());
        };
        Err(failure(format!(
            "line {line} of {} has an empty body, which deletes a key, but {} is not a compacted topic",
            input.name, self.name
        ))
        .advise(format!(
            "import into a topic from `ledgermq topic create NAME --compact`, or add \"{EMPTY_BODY}\": true to an exported \
             line that deletes nothing"
        )))
    }
}

/// An import while it runs.
struct Import<'a> {
    args: &'a ImportArgs,
    input: Input,
    topic: StoredTopic<'a>,
    /// `None` until the topic exists.
    found: Option<Description>,
    producer: Producer,
    ids: Ids,
    /// The values of the topic's dedup property in the exported rows so far.
    dedup_values: Seen,
    /// The same values, each with the id of its row.
    dedup_rows: Seen,
    /// The line of each message in doubt, and the input above it.
    above: Vec<(u64, Prefix)>,
    state: State,
    file: Option<StateFile>,
    /// How long the broker recognizes a repeated message.
    window: Duration,
    /// Whether the broker took a delayed message for a repeat. It also does so if a node has repeated the send internally.
    has_delayed_repeats: bool,
    /// Whether every node follows a chosen queue. Otherwise a repeat at another node could go to another broker group.
    can_choose_queues: bool,
}

impl Import<'_> {
    async fn run(&mut self, show: impl Fn(u64)) -> Result<(), Failure> {
        if self.state.done > 0 || self.state.in_doubt > 0 {
            self.skip_done().await?;
            note(&format!("note: continuing an interrupted import after {} messages", self.state.done));
            self.complete_last_call().await?;
        }
        loop {
            show(self.state.done);
            let mut rows = self.input.batch(FILE_BATCH_MAX).await?;
            if rows.is_empty() {
                let Some(found) = self.found.as_ref().filter(|_| self.state.done > 0) else {
                    return Err(self.input.nothing());
                };
                return self.topic.describe_same(found).await.map(drop);
            }
            if rows.iter().any(|row| row.record.lite_topic.is_some()) {
                return Err(not_for_lite_topics());
            }
            let deletion = rows.iter().find(|row| row.record.needs_compaction()).map(|row| row.line);
            self.args.check_deletion(deletion, &self.input, self.found.as_ref(), Failure::Failed)?;
            for row in &mut rows {
                self.add_to_call(row);
            }
            (self.state.in_doubt, self.state.sent_unix_ms) = (rows.len(), Some(now_unix_ms()));
            self.state.options = Some((self.args.input.shaping_options(), self.ids.fields_digest));
            if let Some(found) = self.found.as_ref().filter(|found| !found.cluster_id.is_empty()) {
                self.state.cluster_id.clone_from(&found.cluster_id);
                self.state.recoveries.extend(found.recoveries.clone());
            }
            if let Some(file) = &mut self.file {
                file.save(&self.state)?;
            }
            self.send(rows).await?;
        }
    }

    /// Stores the messages that are in doubt, and counts them as done.
    async fn send(&mut self, rows: Vec<Row>) -> Result<(), Failure> {
        if !rows.is_empty() {
            let (name, timeout) = (self.topic.name, self.args.timeout);
            let is_half =
                self.found.as_ref().is_some_and(|it| it.topic.r#type() == admin::TopicType::Transaction);
            let facts: Vec<_> = rows.iter().map(|row| (row.line, row.record.due)).collect();
            let has_other_type: Vec<bool> = rows.iter().map(|row| row.record.has_other_type).collect();
            let content = content_of(rows.iter().map(|row| &row.record));
            let messages = rows.into_iter().map(|row| self.message(row.record, is_half)).collect();
            let sent_as = if is_half { Content::Exported } else { content };
            let all =
                send_until_refused(&self.producer, messages, sent_as, timeout).await.map_err(|unsent| {
                    let refused = unsent.stored.iter().position(Option::is_none).unwrap_or(0);
                    let (line, _) = facts[refused];
                    self.note_refused(line);
                    let is_conflict = unsent.error.code() == Some(v2::Code::MessagePropertyConflictWithType);
                    let failure = match is_conflict && has_other_type[refused] {
                        true => Failure::topic_error(unsent.error, name).advise(OTHER_TYPE_ADVICE),
                        false => {
                            with_advice(unsent.error, content, |error| Failure::topic_error(error, name))
                        }
                    };
                    failure.reworded(|text| format!("line {line} of {}: {text}", self.input.name))
                })?;
            warn_of_doubles(&all, self.window);
            let open: Vec<&Sent> = all.iter().filter(|sent| is_half && is_left_open(&sent.entry)).collect();
            for sent in &open {
                let commit = v2::TransactionResolution::Commit;
                end_transaction(&self.topic.router, name, &sent.entry, commit, timeout).await?;
            }
            self.state.repeats += self.count_repeats(&facts, &all, !open.is_empty()).await?;
        }
        (self.state.done, self.state.digest, self.state.in_doubt) = (self.ids.count, self.ids.digest, 0);
        self.state.above_refused = None;
        self.above.clear();
        Ok(())
    }

    fn message(&self, record: Record, is_half: bool) -> v2::Message {
        // A transaction has no delay and no priority, so such a message is from an earlier type of its topic.
        if is_half && !(record.has_other_type && (record.due.is_some() || record.priority.is_some())) {
            return record.into_committed(self.topic.name);
        }
        let chosen = record.ordered_queue.filter(|_| self.can_choose_queues);
        let has_other_type = record.has_other_type;
        let mut message = record.into_message(self.topic.name, false);
        if has_other_type {
            pass_type(&mut message);
        }
        if let Some(queue) = chosen {
            // The broker would take the remainder, too, but another one after the topic has got more queues.
            let queues = self.found.as_ref().map_or(0, |found| found.topic.queues);
            put_in_queue_order(&mut message, queue.checked_rem(queues).unwrap_or(queue));
        }
        message
    }

    /// Notes where the queues end now, and counts the messages that the broker has not stored again. It answers such a repeat
    /// with the place of the earlier message. `facts`: the line and the delivery time of each message.
    async fn count_repeats(
        &mut self,
        facts: &[(u64, Option<Due>)],
        all: &[Sent],
        has_transactions: bool,
    ) -> Result<u64, Failure> {
        let (waiting, queued): (Vec<_>, Vec<_>) =
            facts.iter().zip(all).partition(|(_, sent)| !sent.entry.recall_handle.is_empty());
        let is_past =
            |due| matches!(due, Some(Due::At(unix_ms)) if unix_ms < now_unix_ms() - CLOCKS_APART_MS);
        let mut repeats =
            waiting.iter().filter(|((_, due), sent)| sent.is_repeat || is_past(*due)).count() as u64;
        self.has_delayed_repeats |= waiting.iter().any(|(_, sent)| sent.is_repeat);
        let has_places = !has_transactions && queued.iter().all(|(_, sent)| sent.queue.is_some());
        let Some(found) = self.found.as_ref().filter(|_| has_places) else {
            let now = match &self.found {
                Some(found) => self.topic.describe_same(found).await?,
                None => self.topic.describe().await?,
            };
            let ends: Vec<u64> = now.queues.iter().map(|offsets| offsets.end).collect();
            let grown = ends.iter().sum::<u64>().saturating_sub(self.state.ends.iter().sum());
            (self.state.ends, self.state.topic, self.found) = (ends, Some(now.identity()), Some(now));
            return Ok(repeats + (queued.len() as u64).saturating_sub(grown));
        };
        let mut ends = self.state.ends.clone();
        for ((line, _), sent) in queued {
            // A busy broker knows an older id without the offset of its message.
            let Ok(offset) = u64::try_from(sent.entry.offset) else {
                repeats += 1;
                continue;
            };
            let queue = sent.queue.unwrap_or_default() as usize;
            ends.resize(ends.len().max(queue + 1), 0);
            if offset >= ends[queue] {
                ends[queue] = offset + 1;
                // A repeat by --dedup-property has the offset of a message with another id.
                if !sent.is_repeat && sent.in_doubt_for.is_zero() {
                    self.state.last.insert(queue as u32, (offset, sent.entry.message_id.clone()));
                }
            } else if found.queues.get(queue).is_some_and(|offsets| offset < offsets.start) {
                let input = &self.input.name;
                return Err(Failure::Failed(format!(
                    "line {line} of {input} is not stored: the topic has deleted a message with this id, and still knows the id"
                ))
                .advise("wait ten minutes, or add --new-ids"));
            } else {
                repeats += 1;
            }
        }
        self.state.ends = ends;
        Ok(repeats)
    }

    fn finish(self) -> Result<(), Failure> {
        let (name, State { done, repeats, left_out, .. }, renamed) =
            (self.topic.name, &self.state, self.ids.renamed);
        if *repeats > 0 {
            note(&format!(
                "warning: {} not stored again: the topic had a message with the same id or dedup property a \
                 moment ago. With --new-ids, only the dedup property counts",
                counted_were(*repeats, "message")
            ));
        }
        if self.has_delayed_repeats {
            note(
                "note: if a leader changed during the import, that number can include delayed messages that this import has stored: see `ledgermq timer list`",
            );
        }
        if renamed > 0 {
            note(&format!(
                "note: {} got a new id, because the input has the old id twice",
                counted(renamed, "message")
            ));
        }
        let imported = done - repeats - left_out;
        let mut value =
            json!({ "topic": name, "imported": imported, "repeats": repeats, "renamed": renamed });
        if *left_out > 0 {
            value["left_out"] = json!(left_out);
            note(&format!("warning: {} left out after an interruption", counted_were(*left_out, "message")));
        }
        self.args
            .common
            .output
            .print(&value, || format!("imported {} into {name}", counted(imported, "message")));
        // Last: until the result is printed, a repeated command must find that nothing is left to do.
        self.file.as_ref().map_or(Ok(()), StateFile::delete)
    }

    /// Adds to a failure how far the import has come, and how to continue it.
    fn stopped(&self, failure: Failure) -> Failure {
        let State { done, in_doubt, .. } = self.state;
        if done == 0 && in_doubt == 0 {
            // The first error is the one to report.
            let _ = self.file.as_ref().map(StateFile::delete);
            return failure;
        }
        let more = if in_doubt > 0 { format!(", and up to {in_doubt} more") } else { String::new() };
        let state = format!("{done} messages are imported{more}");
        match &self.file {
            Some(file) => continued(
                failure,
                &format!("{state} (see {})", file.path.display()),
                "to continue, repeat the command",
            ),
            None => continued(
                failure,
                &state,
                "import into an empty topic again; with --state FILE an import can continue",
            ),
        }
    }
}

fn not_for_lite_topics() -> Failure {
    Failure::Usage("messages cannot be imported into lite topics".to_owned())
        .advise("send them with `ledgermq send TOPIC --from-file FILE`")
}
