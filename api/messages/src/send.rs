//! `ledgermq send`

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args, ValueEnum};
use client::access::{Broker, ClientError, remark, resource};
use client::producer::{Producer, Sent};
use proto::v2;
use serde_json::json;
use terminal::Running;
use terminal::exit::Failure;
use terminal::output::{Format, OutputArgs, line, lost, note, progress};
use terminal::target::TargetArgs;
use wire::message_id::MessageIds;
use wire::moment::parse_future_unix_ms;
use wire::properties::{ACKNOWLEDGE, TIMER_KEY};
use wire::shell::word;
use wire::values::parse_duration;

use super::input::InputArgs;
use super::limits::{ACKNOWLEDGING_MESSAGES_MAX, BODY_BYTES_MAX, SEND_BATCH_BYTES_MAX, SEND_BATCH_MAX};
use super::record::{Due, Record};
use super::{send_file, work_queues};

/// The body without --body and without a pipe.
const GREETING: &str = "hello";

/// The delay levels of the 4.x clients, in seconds.
const DELAY_LEVELS_SECONDS: [u64; 18] =
    [1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200];

/// The end of a transaction that `send` started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TransactionEnd {
    /// deliver the message
    Commit,
    /// discard it
    Rollback,
    /// decide later, with `ledgermq transaction`
    LeaveOpen,
}

/// Arguments of `send`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("rows").multiple(true), after_help = "Examples:
  ledgermq send demo --body hello
  date | ledgermq send demo
  ledgermq send orders --body '{\"id\": 7}' --key 7 --tag paid
  ledgermq send orders --body shipped --message-group customer-3
  ledgermq send demo --body later --delay 10s
  ledgermq send orders --body unpaid --timer-key order-4711 --delay 30m
  ledgermq send invoices --body done --acknowledge RECEIPT
  tail -f app.log | ledgermq send logs --lines
  ledgermq send orders --from-file letters.jsonl
  ledgermq send customers --from-file customers.csv --key-column id
  ledgermq send demo --body 'load {i}' --count 1000
  ledgermq send alarms --body fire --priority 7
  ledgermq send demo --body 'all or nothing' --transaction commit

Exits with 0 when all messages are stored durably on a majority of the replicas.

A CSV row or a JSON object with a `body` names the fields of its message: key, tag, message_group, delay, priority. Its other columns
become properties. A row without a `body` is sent as a JSON object. Options such as --tag apply to all messages of a file.

With --acknowledge, the broker stores the messages and acknowledges the receipts in one step. If a lease has ended, it does neither.
So each input has exactly one result. Create both topics with the same --broker-group if the broker asks for that.")]
pub struct SendArgs {
    /// The topic; the first message creates it
    topic: String,
    /// The message body; `-` reads standard input, as does a pipe without --body. With --count, `{i}` becomes the
    /// message's number [default: hello]
    #[arg(long, value_name = "TEXT|-")]
    body: Option<String>,
    /// Send the messages in this file: JSON Lines as `dlq export` and `topic export` write them, other JSON Lines, or CSV.
    /// They get new ids
    #[arg(long, value_name = "FILE|-", group = "rows", conflicts_with_all = ["body", "count", "timer_key"])]
    from_file: Option<PathBuf>,
    /// Send a message for each line of standard input, or of --from-file. Empty lines are skipped
    #[arg(long, group = "rows", conflicts_with_all = ["body", "count", "timer_key", "format"])]
    pub(super) lines: bool,
    /// A key to find the message by; may be repeated
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<String>,
    /// A tag that consumers can filter by
    #[arg(long)]
    tag: Option<String>,
    /// Messages of the same message group are delivered in order, such as those of one customer
    #[arg(long, value_name = "NAME")]
    message_group: Option<String>,
    /// Priority, in a topic of type priority: the highest is delivered first. Normally 0 to 9
    #[arg(long, value_name = "N", conflicts_with_all = ["message_group", "delay"],
        value_parser = clap::value_parser!(i32).range(0..))]
    priority: Option<i32>,
    /// A property of the message; may be repeated
    #[arg(long = "property", value_name = "NAME=VALUE", value_parser = name_value)]
    properties: Vec<(String, String)>,
    /// Deliver the message after this delay, such as 10s or 2h
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, group = "due")]
    delay: Option<Duration>,
    /// Deliver the message at this time, such as 2026-12-31T23:59:59Z, or 2h: in two hours
    #[arg(long, value_name = "TIME", value_parser = parse_future_unix_ms, group = "due")]
    at: Option<i64>,
    /// Deliver the message after a delay of RocketMQ 4: levels 1 to 18 are 1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m
    /// 10m 20m 30m 1h 2h
    #[arg(long, value_name = "LEVEL", value_parser = clap::value_parser!(u8).range(1..=18), group = "due")]
    delay_level: Option<u8>,
    /// Name the delayed message for `ledgermq timer cancel` and `timer move`. It replaces the topic's delayed message
    /// with the same timer key
    #[arg(long, value_name = "KEY", requires = "due", conflicts_with_all = ["count", "transaction", "lite", "priority"])]
    timer_key: Option<String>,
    /// In the same step, acknowledge the message with this receipt, from `receive --receipts`; may be repeated
    #[arg(long = "acknowledge", value_name = "RECEIPT", value_delimiter = ',', conflicts_with_all = ["transaction", "lite"])]
    pub(super) receipts: Vec<String>,
    /// Send the message in a transaction, and end the transaction like this
    #[arg(long, value_enum, value_name = "END", conflicts_with_all = ["delay", "at", "delay_level"])]
    pub(super) transaction: Option<TransactionEnd>,
    /// The lite topic of the message, in a topic of type lite
    #[arg(long, value_name = "NAME", conflicts_with_all = ["delay", "at", "delay_level", "transaction", "message_group"])]
    lite: Option<String>,
    /// Number of messages to send [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Timeout for each message. Until then, a send is repeated if the topic is at its maximum rate or backlog
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_duration)]
    pub(super) timeout: Duration,
    #[command(flatten)]
    pub(super) input: InputArgs,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    output: OutputArgs,
}

fn name_value(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("`{text}` is not NAME=VALUE"))?;
    Ok((name.to_owned(), value.to_owned()))
}

impl SendArgs {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(mut self) -> Result<(), Failure> {
        self.receipts.sort_unstable();
        self.receipts.dedup();
        if let Some(path) = self.from_file.as_deref().or(self.lines.then_some(Path::new("-"))) {
            return send_file::run(&self, path).await;
        }
        let (body, count) = (self.read_body()?, self.count.unwrap_or(1));
        let most = self.batch_max(&body, count)?;
        let mut sending = Sending::open(&self, Some(count)).await?;
        let bar = progress(count, "sending");
        while sending.sent < count {
            let numbers = (sending.sent..count).take(most);
            let messages = sending.messages(numbers.map(|number| self.record(&body, number)).collect());
            let results = sending.producer.send(messages, self.timeout).await;
            for sent in results.map_err(|error| self.failure(error, sending.sent))? {
                sending.stored(&sent, None).await?;
                bar.inc(1);
            }
        }
        bar.finish_and_clear();
        sending.finish();
        Ok(())
    }

    /// An option that a node from before work queues would take for an ordinary property.
    fn work_queue_option(&self) -> Option<&'static str> {
        (!self.receipts.is_empty())
            .then_some("--acknowledge")
            .or(self.timer_key.as_ref().map(|_| "--timer-key"))
    }

    /// The number of messages in a call: several small ones, one large one, or one of a transaction. A lease can be
    /// acknowledged only once, so such a send has a single call.
    fn batch_max(&self, body: &[u8], count: u64) -> Result<usize, Failure> {
        let longest = self.record(body, count - 1).body.len();
        if !self.receipts.is_empty() {
            let count = count as usize;
            return check_one_step(count, count.saturating_mul(longest)).map(|()| count);
        }
        Ok(match self.transaction {
            Some(_) => 1,
            None => (SEND_BATCH_BYTES_MAX / longest.max(1)).clamp(1, SEND_BATCH_MAX),
        })
    }

    /// The failure of a call, after `sent` messages.
    pub(super) fn failure(&self, error: ClientError, sent: u64) -> Failure {
        let is_lease = error.code() == Some(v2::Code::InvalidReceiptHandle);
        let failure = Failure::topic_error(error, &self.topic);
        match sent {
            0 if is_lease => failure
                .reworded(|text| format!("{text}. This send stored and acknowledged nothing."))
                .advise("Unless the message is acknowledged already, get a new receipt with `ledgermq receive --receipts`"),
            0 => failure,
            _ => failure.reworded(|text| format!("{text} ({sent} messages were sent before this)")),
        }
    }

    /// The acknowledgements, as the end of a sentence.
    fn acknowledged(&self) -> String {
        match self.receipts.len() {
            0 => String::new(),
            1 => ", and acknowledged 1 message".to_owned(),
            count => format!(", and acknowledged {count} messages"),
        }
    }

    /// Prints a sent message. With several messages, text output shows only the progress.
    fn print(&self, sent: &Sent, number: u64, input_line: Option<u64>, is_alone: bool) {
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

    fn told(&self, id: &str, Sent { entry, queue }: &Sent) -> String {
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
    fn how_to_go_on(&self) -> String {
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

    /// The delivery time, if the messages are delayed.
    fn due(&self) -> Option<Due> {
        let level = self.delay_level.map(|level| DELAY_LEVELS_SECONDS[usize::from(level) - 1]);
        self.delay.or(level.map(Duration::from_secs)).map(Due::After).or(self.at.map(Due::At))
    }

    fn read_body(&self) -> Result<Vec<u8>, Failure> {
        match &self.body {
            Some(body) if body != "-" => return Ok(body.clone().into_bytes()),
            None if !is_piped(std::io::stdin()) => return Ok(GREETING.into()),
            Some(_) | None => {}
        }
        let mut body = Vec::new();
        let mut limited = std::io::stdin().lock().take(BODY_BYTES_MAX + 1);
        limited.read_to_end(&mut body).map_err(|error| Failure::io("read standard input", &error))?;
        if body.len() as u64 > BODY_BYTES_MAX {
            return Err(Failure::Usage(format!("the body is larger than {BODY_BYTES_MAX} bytes")));
        }
        if body.is_empty() {
            return Err(Failure::Usage("standard input is empty, so nothing was sent".to_owned())
                .advise("check the command before the pipe, or give the body with --body"));
        }
        if is_json_lines(&body) {
            note("note: all lines of the input are one message; --lines sends a message for each line");
        }
        Ok(body)
    }

    fn record(&self, body: &[u8], number: u64) -> Record {
        let body = match &self.body {
            Some(text) if self.count.is_some() && text.contains("{i}") => {
                text.replace("{i}", &number.to_string()).into_bytes()
            }
            _ => body.to_vec(),
        };
        Record { body, ..Record::default() }
    }

    /// Adds the options to a record. Its own fields count first.
    fn completed(&self, mut record: Record) -> Record {
        record.keys.extend(self.keys.iter().cloned());
        Record {
            tag: record.tag.or_else(|| self.tag.clone()),
            message_group: record.message_group.or_else(|| self.message_group.clone()),
            properties: self.properties.iter().cloned().chain(record.properties).collect(),
            priority: record.priority.or(self.priority),
            lite_topic: record.lite_topic.or_else(|| self.lite.clone()),
            due: record.due.or(self.due()),
            ..record
        }
    }
}

/// The command while it sends.
pub(super) struct Sending<'a> {
    args: &'a SendArgs,
    broker: Broker,
    pub producer: Producer,
    ids: MessageIds,
    /// Whether the command is known to have a single message.
    is_alone: bool,
    /// The number of messages that are stored.
    pub sent: u64,
    has_remarked: bool,
}

impl<'a> Sending<'a> {
    /// `count`: the number of messages, if it is known.
    pub async fn open(args: &'a SendArgs, count: Option<u64>) -> Result<Sending<'a>, Failure> {
        let broker = args.target.connect().await?;
        let producer = Producer::open(&broker, &args.topic, args.timeout).await;
        let producer = producer.map_err(|error| Failure::topic_error(error, &args.topic))?;
        if let Some(option) = args.work_queue_option() {
            work_queues::require_everywhere(&broker, &args.topic, option).await?;
        }
        let (ids, is_alone) = (MessageIds::new(), count == Some(1));
        Ok(Sending { args, broker, producer, ids, is_alone, sent: 0, has_remarked: false })
    }

    /// The messages of one call. They are new ones, even if the records were exported.
    pub fn messages(&self, mut records: Vec<Record>) -> Vec<v2::Message> {
        let (args, properties) = (self.args, &mut records[0].properties);
        if !args.receipts.is_empty() {
            properties.insert(ACKNOWLEDGE.to_owned(), args.receipts.join(","));
        }
        properties.extend(args.timer_key.clone().map(|key| (TIMER_KEY.to_owned(), key)));
        let message = |record| {
            let new = Record { message_id: self.ids.next(), born_unix_ms: None, born_host: None, ..record };
            args.completed(new).into_message(&args.topic, args.transaction.is_some())
        };
        records.into_iter().map(message).collect()
    }

    /// Counts a stored message, ends its transaction, and prints it. `input_line`: its line in a file.
    pub async fn stored(&mut self, sent: &Sent, input_line: Option<u64>) -> Result<(), Failure> {
        let (args, number) = (self.args, self.sent);
        self.sent += 1;
        if let Some(remark) = remark(sent.entry.status.as_ref())
            && !std::mem::replace(&mut self.has_remarked, true)
        {
            note(&format!("note: {remark}"));
        }
        let resolution = match args.transaction {
            Some(TransactionEnd::Commit) => Some(v2::TransactionResolution::Commit),
            Some(TransactionEnd::Rollback) => Some(v2::TransactionResolution::Rollback),
            Some(TransactionEnd::LeaveOpen) | None => None,
        };
        if let Some(resolution) = resolution {
            end_transaction(&self.broker, &args.topic, &sent.entry, resolution, args.timeout).await?;
        }
        args.print(sent, number, input_line, self.is_alone);
        Ok(())
    }

    /// Prints the result of several messages.
    pub fn finish(&self) {
        let Sending { args, sent, .. } = self;
        if !self.is_alone && args.output.output == Format::Text {
            let messages = if *sent == 1 { "message" } else { "messages" };
            line(&format!(
                "sent {sent} {messages} to {}{}{}",
                args.topic,
                args.acknowledged(),
                args.how_to_go_on()
            ));
        }
    }
}

/// Checks that a send that acknowledges fits into one call.
pub(super) fn check_one_step(messages: usize, bytes: usize) -> Result<(), Failure> {
    if messages <= ACKNOWLEDGING_MESSAGES_MAX && bytes as u64 <= BODY_BYTES_MAX {
        return Ok(());
    }
    let limit = format!(
        "a send that acknowledges can have at most {ACKNOWLEDGING_MESSAGES_MAX} messages and {BODY_BYTES_MAX} bytes of bodies"
    );
    Err(Failure::Usage(limit).advise("send fewer or smaller messages"))
}

/// Ends the transaction of a half message.
pub(super) async fn end_transaction(
    broker: &Broker,
    topic: &str,
    entry: &v2::SendResultEntry,
    resolution: v2::TransactionResolution,
    timeout: Duration,
) -> Result<(), Failure> {
    let request = v2::EndTransactionRequest {
        topic: Some(resource(topic)),
        message_id: entry.message_id.clone(),
        transaction_id: entry.transaction_id.clone(),
        resolution: resolution as i32,
        source: v2::TransactionSource::SourceClient as i32,
        ..Default::default()
    };
    let result = broker.messaging().end_transaction(broker.headers.request(request, timeout)).await;
    let ended = broker.answer(result).and_then(|answer| ClientError::of_answer(answer.status));
    ended.map_err(|error| left_open(error, entry))
}

/// The failure if a transaction could not be ended. Without its id, the message could only be sent again.
fn left_open(error: ClientError, entry: &v2::SendResultEntry) -> Failure {
    let (message, transaction) = (&entry.message_id, &entry.transaction_id);
    Failure::from(error)
        .reworded(|text| {
            format!("{text}. Message {message} is stored, and its transaction {transaction} may be open")
        })
        .advise("end it with `ledgermq transaction commit` or `rollback`")
}

/// Whether standard input is a pipe or a file, and so contains the body. A terminal or `/dev/null` does not.
fn is_piped(input: impl AsFd) -> bool {
    let file = input.as_fd().try_clone_to_owned().map(File::from);
    let kind = file.and_then(|file| file.metadata()).map(|metadata| metadata.file_type());
    kind.is_ok_and(|kind| kind.is_fifo() || kind.is_file())
}

/// Whether a body looks like several JSON objects, one in each line.
fn is_json_lines(body: &[u8]) -> bool {
    let mut lines = body.trim_ascii().split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.clone().count() > 1 && lines.all(|line| line.starts_with(b"{") && line.ends_with(b"}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_that_was_not_ended_is_named() {
        let entry = v2::SendResultEntry {
            message_id: "M1".to_owned(),
            transaction_id: "T1".to_owned(),
            ..Default::default()
        };
        let endpoint = || "127.0.0.1:1".parse().unwrap();
        let lost = ClientError::Unreachable { endpoint: endpoint(), reason: "connection reset".to_owned() };
        for error in [lost, ClientError::NothingListens { endpoint: endpoint() }] {
            let failure = left_open(error, &entry).json();
            assert_eq!(failure["code"], "unreachable");
            let sentence = failure["error"].as_str().unwrap();
            assert!(sentence.contains("M1") && sentence.contains("T1"), "{sentence}");
        }
    }
}
