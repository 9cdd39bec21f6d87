//! `ledgermq log salvage`

mod file;
mod keys;
mod lost;
mod not_sent;
mod send;
mod twins;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args};
use client::access::HostPort;
use indicatif::ProgressBar;
use machine::catalog::Topic;
use machine::names::RaftGroupId;
use proto::admin::TopicType;
use raft::salvage::{Found, MessageState, Salvage, SalvageError, Salvaged};
use serde_json::json;
use terminal::exit::Failure;
use terminal::other_type::mark_other_type;
use terminal::output::{OutputArgs, note, spinner, warn_of_dash};
use terminal::target::OptionalTargetArgs;
use tokio::sync::mpsc;
use wire::table::table;
use wire::values::parse_duration;

use self::file::{NewFile, line};
use self::lost::{AllLost, LOST_LISTED_MAX, Lost};
use self::send::Sender;
use super::recover::broker_group;

/// Maximum messages that were read but not copied yet.
const QUEUED_MAX: usize = 32;
/// Follows each text after which an operator may repeat the command.
const REPEAT_DOUBLES: &str = "A repeat sends all topics again from their start. It doubles the messages that the target stored more \
                              than 10 minutes earlier, and can double the values of compacted topics at any time";

/// Arguments of `log salvage`.
#[derive(Debug, Args)]
// Variables often name the damaged cluster itself, so only a flag chooses where the messages go.
#[command(
    mut_arg("endpoint", |endpoint| endpoint.env(None::<&str>).help("Send the messages to this cluster")),
    mut_arg("profile", |profile| profile.env(None::<&str>).help("Send the messages to the cluster of this profile")),
    group(ArgGroup::new("cluster").args(["endpoint", "profile"]).multiple(true))
)]
pub struct SalvageArgs {
    /// The data directory of a node that does not run
    #[arg(value_name = "DIR")]
    data: PathBuf,
    /// Write the messages to this new file, one JSON object per line
    #[arg(long, value_name = "FILE", required_unless_present_any = ["endpoint", "profile"])]
    to: Option<PathBuf>,
    /// Copy only the messages of this broker group, such as one that was given up [default: all broker groups of the node]
    #[arg(long, value_name = "BROKER_GROUP", value_parser = broker_group)]
    group: Option<RaftGroupId>,
    /// Leave out messages that every consumer group of their topic has acknowledged. Compacted topics and open dead letters are
    /// copied whole
    #[arg(long)]
    unacked: bool,
    /// Let the values of compacted topics replace those of the target, even newer ones. Each run stores all these values again
    #[arg(long, requires = "cluster")]
    overwrite: bool,
    /// Stop if the broker does not accept a message within this time
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_duration, requires = "cluster")]
    timeout: Duration,
    #[command(flatten)]
    target: OptionalTargetArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl SalvageArgs {
    pub async fn run(self) -> Result<(), Failure> {
        // Report an unusable destination before anything is read.
        if let Some(to) = &self.to {
            warn_of_dash("--to", to);
        }
        let broker = match &self.target.0 {
            None => None,
            Some(target) => Some(target.connect().await?),
        };
        let endpoint = broker.as_ref().map(|broker| broker.endpoint.clone());
        let data = self.data.clone();
        let salvage = on_thread(move || Salvage::begin(&data)).await?.map_err(|error| self.failure(error))?;
        let topics = |is_compacted: bool| {
            let some =
                salvage.catalog().topics.values().filter(|it| it.settings.is_compacted() == is_compacted);
            some.map(|topic| topic.name.clone()).collect()
        };
        let type_of =
            |topic: &Topic| Some((topic.name.clone(), TopicType::try_from(topic.kind as i32).ok()?));
        let mut copy = Copying {
            file: self.to.as_deref().map(NewFile::create).transpose()?,
            sender: broker.map(|broker| Sender::new(broker, salvage.catalog(), self.timeout, self.overwrite)),
            only_unacked: self.unacked && salvage.is_catalog_whole(),
            only_group: self.group,
            compacted: topics(true),
            uncompacted: topics(false),
            types: salvage.catalog().topics.values().filter_map(type_of).collect(),
            bar: spinner("reading"),
            readable: 0,
            left_out: 0,
            lost: AllLost::default(),
        };
        let (found, mut receiver) = mpsc::channel(QUEUED_MAX);
        let reading = tokio::task::spawn_blocking(move || {
            salvage.run(&mut |message| match found.blocking_send(message) {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            })
        });
        let copied = copy.all(&mut receiver).await;
        // This stops the reading, which then removes its temporary files.
        drop(receiver);
        let read = reading.await;
        let Err(failure) = copied.and_then(|()| read.map_err(unread)?.map_err(|error| self.failure(error)))
        else {
            return self.report(&copy, endpoint.as_ref());
        };
        if let Some(to) = &self.to {
            note(&format!("warning: {} may be incomplete. Repeat the command with a new file", to.display()));
        }
        match &copy.sender {
            Some(sender) => Err(sender.interrupted_by(failure)),
            None => Err(failure),
        }
    }

    fn failure(&self, error: SalvageError) -> Failure {
        match &error {
            SalvageError::Io { path, source } if source.kind() == ErrorKind::NotFound => {
                Failure::Usage(format!("{} does not exist", path.display()))
                    .advise(format!("give a node's data directory instead of {}", self.data.display()))
            }
            SalvageError::Io { path, source } => Failure::io(format!("use {}", path.display()), source),
            SalvageError::Data(_) | SalvageError::Machine { .. } => Failure::Failed(error.to_string()),
        }
    }

    fn report(&self, copy: &Copying, endpoint: Option<&HostPort>) -> Result<(), Failure> {
        let data = self.data.display();
        if copy.readable == 0 && copy.lost.messages == 0 && copy.lost.places.is_empty() {
            let missing = copy.lost.missing_groups().map(|text| format!(". {text}")).unwrap_or_default();
            let group = self.group.map(|group| format!(" of {group}")).unwrap_or_default();
            copy.warn();
            return Err(Failure::Nothing(format!("no messages{group} in {data}{missing}")));
        }
        let sender = copy.sender.as_ref();
        let checked = sender.filter(|sender| !sender.keys.were_skipped);
        let value = json!({
            "data": self.data, "to": self.to, "endpoint": endpoint.map(ToString::to_string),
            "messages": copy.readable, "left_out": copy.left_out, "written": copy.file.as_ref().map(|file| file.lines),
            "sent": sender.map(|sender| sender.sent), "not_sent": sender.map(|sender| sender.not_sent.value(checked.is_some())),
            "without_timer_key": checked.map(|sender| sender.without_timer_key),
            "left_out_by_time": checked.map(|sender| sender.keys.left_out_by_time()),
            "missing_topics": sender.map(|sender| &sender.missing_topics),
            "lost_messages": copy.lost.messages,
            "more_may_be_lost": copy.lost.has_uncounted, "may_have_refused_messages": copy.lost.may_have_refused,
            "lost_groups": copy.lost.groups.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "lost": copy.lost.places.iter().map(Lost::value).collect::<Vec<_>>(),
            "lost_tables": copy.lost.tables.iter().map(ToString::to_string).collect::<Vec<_>>(),
        });
        self.output.print(&value, || self.text(copy, endpoint));
        if copy.lost.may_have_refused {
            note(
                "warning: because of the damage, the saved messages may include some that the cluster had refused or deleted. A \
                 message can also be doubled or out of order, and a timer or a compacted value can be an older one. Use --to FILE, \
                 and check that file: it has the replaced messages, too",
            );
        }
        copy.warn();
        match (copy.readable, sender.and_then(|sender| sender.not_sent.error())) {
            (0, _) => Err(Failure::Failed(format!("no message in {data} can be read"))),
            (_, None) => Ok(()),
            (_, Some(error)) => Err(Failure::Failed(format!("{error}. {REPEAT_DOUBLES}"))),
        }
    }

    fn text(&self, copy: &Copying, endpoint: Option<&HostPort>) -> String {
        let mut text = format!("{} messages can be read\n", copy.readable);
        if copy.only_unacked {
            text.push_str(&format!("{} of them are acknowledged, and left out\n", copy.left_out));
        }
        if let (Some(path), Some(file)) = (&self.to, &copy.file) {
            text.push_str(&format!("{} are in {}\n", file.lines, path.display()));
        }
        if let (Some(endpoint), Some(sender)) = (endpoint, &copy.sender) {
            text.push_str(&format!(
                "{} were sent to {endpoint}{}\n",
                sender.sent,
                sender.not_sent.sentence()
            ));
            if sender.without_timer_key > 0 {
                let count = sender.without_timer_key;
                text.push_str(&format!(
                    "{count} delayed messages cannot be cancelled or moved by their timer keys there\n"
                ));
            }
        }
        for group in &copy.lost.tables {
            let effect = match *group == RaftGroupId::META {
                true => {
                    "names and settings of topics and consumer groups may be unknown, and --unacked omits nothing"
                }
                false => "all messages in its log are copied, even deleted ones",
            };
            text.push_str(&format!("The tables of {group} are lost: {effect}\n"));
        }
        let lost = &copy.lost;
        if let Some(missing) = lost.missing_groups() {
            text.push_str(&format!("{missing}\n"));
        }
        if lost.places.is_empty() {
            let is_doubtful = copy.sender.as_ref().is_some_and(|it| it.keys.left_out_by_time() > 0);
            let are_left = is_doubtful || copy.sender.as_ref().is_some_and(|it| it.not_sent.are_needed());
            let last = if are_left && copy.file.is_none() {
                "Save the messages that were not sent with --to FILE"
            } else if is_doubtful {
                "The file has the values that were not sent"
            } else if lost.may_have_refused || copy.sender.as_ref().is_some_and(Sender::may_be_trimmed) {
                "No message in the log is damaged"
            } else if lost.has_uncounted || lost.tables.contains(&RaftGroupId::META) {
                "Nothing else is lost"
            } else {
                "Nothing is lost"
            };
            return text + last;
        }
        let rows: Vec<_> = lost.places.iter().map(Lost::row).collect();
        let more = if lost.places.len() < LOST_LISTED_MAX { "" } else { "There may be more\n" };
        format!(
            "{text}\n{}\n{}{more}",
            lost.count(),
            table(["GROUP", "TOPIC", "QUEUE", "OFFSETS", "SEGMENT", "BYTE", "REASON"], &rows)
        )
    }
}

/// Runs blocking disk operations on a thread of their own.
async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(unread)
}

fn unread(error: tokio::task::JoinError) -> Failure {
    Failure::Failed(format!("the data cannot be read: {error}"))
}

/// Copies messages to the file and to the broker, and counts them.
struct Copying {
    file: Option<NewFile>,
    sender: Option<Sender>,
    only_unacked: bool,
    only_group: Option<RaftGroupId>,
    /// The names of the compacted topics.
    compacted: BTreeSet<String>,
    /// Those of the other topics. A topic is in neither set if `meta` has lost it.
    uncompacted: BTreeSet<String>,
    /// The type of each topic that `meta` has.
    types: BTreeMap<String, TopicType>,
    bar: ProgressBar,
    readable: u64,
    left_out: u64,
    lost: AllLost,
}

impl Copying {
    async fn all(&mut self, found: &mut mpsc::Receiver<Found>) -> Result<(), Failure> {
        while let Some(found) = found.recv().await {
            match found {
                _ if !self.is_selected(&found) => {}
                Found::Message(message) => self.message(*message).await?,
                Found::LostFrame { group, damage, messages, may_be_more } => {
                    self.lost.frame(group, &damage, messages, may_be_more)
                }
                Found::LostTables { group } => self.lost.tables_of(group),
                Found::LostGroup { group } => self.lost.group(group),
            }
        }
        if let Some(sender) = &mut self.sender {
            sender.finish().await?;
            if self.only_group.is_none() {
                sender.create_other_topics().await;
            }
        }
        if let Some(file) = &mut self.file {
            file.finish()?;
        }
        self.bar.finish_and_clear();
        Ok(())
    }

    fn warn(&self) {
        for warning in self.sender.iter().flat_map(Sender::warnings) {
            note(&format!("warning: {warning}"));
        }
    }

    /// Damage to `meta` concerns the messages of every broker group.
    fn is_selected(&self, found: &Found) -> bool {
        let group = match found {
            Found::Message(message) => message.group,
            Found::LostFrame { group, .. } | Found::LostTables { group } | Found::LostGroup { group } => {
                *group
            }
        };
        group == RaftGroupId::META || self.only_group.is_none_or(|only| only == group)
    }

    async fn message(&mut self, message: Salvaged) -> Result<(), Failure> {
        let record = match &message.record {
            Ok(record) => record,
            Err(damage) => {
                self.lost.message(&message, damage);
                return Ok(());
            }
        };
        self.readable += 1;
        if self.readable.is_multiple_of(1024) {
            self.bar.set_message(format!("{} messages", self.readable));
        }
        if self.only_unacked && is_done(&message, &self.compacted) {
            self.left_out += 1;
            return Ok(());
        }
        if let Some(file) = &mut self.file {
            let mut line = line(&message, record, self.uncompacted.contains(&message.topic));
            if let Some(kind) = self.types.get(&message.topic) {
                mark_other_type(&mut line, *kind);
            }
            file.write(&line)?;
        }
        match &mut self.sender {
            Some(sender) => sender.send(message).await,
            None => Ok(()),
        }
    }
}

/// Whether `--unacked` leaves a message out. Messages of compacted topics are values, which stay after they were read. A dead
/// letter also stays open after it was read.
fn is_done(message: &Salvaged, compacted: &BTreeSet<String>) -> bool {
    let stays = compacted.contains(&message.topic)
        || matches!(message.state, MessageState::DeadLetter { is_open: true, .. });
    message.unacked_by.as_ref().is_some_and(Vec::is_empty) && !stays
}

#[cfg(test)]
mod tests {
    use store::record::MessageRecord;

    use super::*;

    #[test]
    fn acknowledged_values_of_a_compacted_topic_are_copied() {
        let compacted = BTreeSet::from(["prices".to_owned()]);
        let is_left_out = |topic: &str, unacked_by: Option<Vec<String>>| {
            let message = Salvaged {
                group: RaftGroupId(1),
                topic: topic.to_owned(),
                queue: 0,
                offset: Some(7),
                stored_ms: None,
                state: MessageState::Queued,
                unacked_by,
                record: Ok(MessageRecord::default()),
            };
            is_done(&message, &compacted)
        };
        assert!(is_left_out("orders", Some(Vec::new())));
        assert!(!is_left_out("orders", Some(vec!["billing".to_owned()])) && !is_left_out("orders", None));
        assert!(!is_left_out("prices", Some(Vec::new())));
    }

    #[test]
    fn only_an_open_dead_letter_is_copied_although_its_readers_have_acknowledged_it() {
        let letter = Salvaged {
            group: RaftGroupId(1),
            topic: "%DLQ%billing".to_owned(),
            queue: 0,
            offset: Some(7),
            stored_ms: None,
            state: MessageState::DeadLetter { attempts: 16, is_open: true },
            unacked_by: Some(Vec::new()),
            record: Ok(MessageRecord::default()),
        };
        assert!(!is_done(&letter, &BTreeSet::new()));
        let state = MessageState::DeadLetter { attempts: 16, is_open: false };
        assert!(is_done(&Salvaged { state, ..letter }, &BTreeSet::new()));
    }
}
