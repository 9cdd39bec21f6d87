//! `ledgermq send`

use std::collections::HashMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::time::{Duration, SystemTime};

use clap::{Args, ValueEnum};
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
use wire::values::parse_duration;

/// The largest body that a broker accepts.
const BODY_BYTES_MAX: u64 = 4 << 20;
/// Maximum messages in one call, with --count.
const BATCH_MAX: u64 = 32;
/// Maximum bytes of bodies in one call. A larger body is sent alone.
const BATCH_BYTES_MAX: u64 = 128 << 10;
/// The body if none is given.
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
#[command(after_help = "Examples:
  ledgermq send demo --body hello
  date | ledgermq send demo
  ledgermq send orders --body '{\"id\": 7}' --key 7 --tag paid
  ledgermq send orders --body shipped --message-group customer-3
  ledgermq send demo --body later --delay 10s
  ledgermq send demo --body 'load {i}' --count 1000
  ledgermq send alarms --body fire --priority 7
  ledgermq send demo --body 'all or nothing' --transaction commit

Exits with 0 when all messages are stored durably on a majority of the replicas.")]
pub struct SendArgs {
    /// The topic; the first message creates it
    topic: String,
    /// The message body; `-` reads standard input, as does a pipe without --body. With --count, `{i}` becomes the
    /// message's number [default: hello]
    #[arg(long, value_name = "TEXT|-")]
    body: Option<String>,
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
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    delay: Option<Duration>,
    /// Deliver the message at this time, such as 2026-12-31T23:59:59Z, or 2h: in two hours
    #[arg(long, value_name = "TIME", value_parser = parse_future_unix_ms, conflicts_with = "delay")]
    at: Option<i64>,
    /// Deliver the message after a delay of RocketMQ 4: levels 1 to 18 are 1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m
    /// 10m 20m 30m 1h 2h
    #[arg(long, value_name = "LEVEL", value_parser = clap::value_parser!(u8).range(1..=18), conflicts_with_all = ["delay", "at"])]
    delay_level: Option<u8>,
    /// Send the message in a transaction, and end the transaction like this
    #[arg(long, value_enum, value_name = "END", conflicts_with_all = ["delay", "at", "delay_level"])]
    transaction: Option<TransactionEnd>,
    /// The lite topic of the message, in a topic of type lite
    #[arg(long, value_name = "NAME", conflicts_with_all = ["delay", "at", "delay_level", "transaction", "message_group"])]
    lite: Option<String>,
    /// Number of messages to send [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Timeout for each message
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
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

    async fn execute(self) -> Result<(), Failure> {
        let body = self.read_body()?;
        let broker = self.target.connect().await?;
        let about = |error| Failure::topic_error(error, &self.topic);
        let producer = Producer::open(&broker, &self.topic, self.timeout).await.map_err(about)?;
        let ids = MessageIds::new();
        let count = self.count.unwrap_or(1);
        let bar = progress(count, "sending");
        let (mut number, mut told) = (0, false);
        while number < count {
            let messages = self.batch(&ids, &body, number..count);
            let sent_ids: Vec<String> = messages.iter().map(message_id).collect();
            let results = producer.send(messages, self.timeout).await.map_err(|error| {
                let failure = Failure::topic_error(error, &self.topic);
                match number {
                    0 => failure,
                    _ => failure.reworded(|text| format!("{text} ({number} messages were sent before this)")),
                }
            })?;
            if results.len() != sent_ids.len() {
                return Err(Failure::from(ClientError::Refused {
                    code: v2::Code::InternalServerError,
                    message: "the broker's answer does not have one result per message".to_owned(),
                }));
            }
            if let Some(remark) = results.first().and_then(|sent| remark(sent.entry.status.as_ref()))
                && !std::mem::replace(&mut told, true)
            {
                note(&format!("note: {remark}"));
            }
            for (id, sent) in sent_ids.iter().zip(&results) {
                self.end_transaction(&broker, &sent.entry).await?;
                self.print(id, sent, number);
                number += 1;
                bar.inc(1);
            }
        }
        bar.finish_and_clear();
        if count > 1 && self.output.output == Format::Text {
            line(&format!("sent {count} messages to {}{}", self.topic, self.how_to_go_on()));
        }
        Ok(())
    }

    /// The messages of the next call: several small ones, one large one, or one of a transaction.
    fn batch(&self, ids: &MessageIds, body: &[u8], numbers: Range<u64>) -> Vec<v2::Message> {
        let fitting = BATCH_BYTES_MAX / (body.len() as u64 + 1);
        let most = if self.transaction.is_some() { 1 } else { fitting.clamp(1, BATCH_MAX) };
        numbers.take(most as usize).map(|number| self.message(ids, body, number)).collect()
    }

    /// Prints a sent message. With several messages, text output shows only the progress.
    fn print(&self, id: &str, sent: &Sent, number: u64) {
        let entry = &sent.entry;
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
        match self.output.output {
            Format::Json => match self.output.try_print(&value, String::new) {
                Ok(()) => {}
                // Exit code 0 means that all messages are stored, so the others are sent without a reader.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
                Err(error) => lost(&error),
            },
            Format::Text if self.count.unwrap_or(1) == 1 => line(&self.told(id, sent)),
            Format::Text => {}
        }
    }

    fn told(&self, id: &str, Sent { entry, queue }: &Sent) -> String {
        let (topic, flags) = (&self.topic, self.target.flags());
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
            None if !entry.recall_handle.is_empty() => format!(
                "sent {id} to {topic}, for later delivery; to cancel it before then:\n  \
                 ledgermq message recall {topic} {}{flags}",
                entry.recall_handle
            ),
            None => {
                let queue = queue.map_or_else(String::new, |queue| format!(", queue {queue}"));
                format!("sent {id} to {topic}{queue}, offset {}", entry.offset)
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
        match self.due(SystemTime::now()) {
            Some(_) => "; to cancel one before its delivery, send with -o json, which has the recall handles"
                .to_owned(),
            None => String::new(),
        }
    }

    async fn end_transaction(&self, broker: &Broker, entry: &v2::SendResultEntry) -> Result<(), Failure> {
        let resolution = match self.transaction {
            Some(TransactionEnd::Commit) => v2::TransactionResolution::Commit,
            Some(TransactionEnd::Rollback) => v2::TransactionResolution::Rollback,
            Some(TransactionEnd::LeaveOpen) | None => return Ok(()),
        };
        let request = v2::EndTransactionRequest {
            topic: Some(resource(&self.topic)),
            message_id: entry.message_id.clone(),
            transaction_id: entry.transaction_id.clone(),
            resolution: resolution as i32,
            source: v2::TransactionSource::SourceClient as i32,
            ..Default::default()
        };
        let result = broker.messaging().end_transaction(broker.headers.request(request, self.timeout)).await;
        let ended = broker.answer(result).and_then(|answer| ClientError::of_answer(answer.status));
        ended.map_err(|error| left_open(error, entry))
    }

    /// The delivery time, if the message is delayed.
    fn due(&self, now: SystemTime) -> Option<SystemTime> {
        let level = self.delay_level.map(|level| DELAY_LEVELS_SECONDS[usize::from(level) - 1]);
        let delay = self.delay.or(level.map(Duration::from_secs));
        let at = self.at.map(|at| SystemTime::UNIX_EPOCH + Duration::from_millis(at.max(0) as u64));
        delay.map(|delay| now + delay).or(at)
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
        if body.is_empty() && self.body.is_none() {
            return Ok(GREETING.into());
        }
        if body.is_empty() {
            return Err(Failure::Usage("standard input is empty: a message needs a body".to_owned()));
        }
        Ok(body)
    }

    fn message(&self, ids: &MessageIds, body: &[u8], number: u64) -> v2::Message {
        let body = match &self.body {
            Some(text) if self.count.is_some() && text.contains("{i}") => {
                text.replace("{i}", &number.to_string()).into_bytes()
            }
            _ => body.to_vec(),
        };
        let now = SystemTime::now();
        let due = self.due(now);
        let kind = match (self.transaction, due, &self.message_group) {
            (Some(_), ..) => v2::MessageType::Transaction,
            (None, Some(_), _) => v2::MessageType::Delay,
            (None, None, Some(_)) => v2::MessageType::Fifo,
            (None, None, None) if self.priority.is_some() => v2::MessageType::Priority,
            (None, None, None) if self.lite.is_some() => v2::MessageType::Lite,
            (None, None, None) => v2::MessageType::Normal,
        };
        v2::Message {
            topic: Some(resource(&self.topic)),
            user_properties: self.properties.iter().cloned().collect::<HashMap<_, _>>().into_iter().collect(),
            system_properties: Some(v2::SystemProperties {
                tag: self.tag.clone(),
                keys: self.keys.clone(),
                message_id: ids.next(),
                body_encoding: v2::Encoding::Identity as i32,
                message_type: kind as i32,
                born_timestamp: Some(now.into()),
                born_host: "localhost".to_owned(),
                delivery_timestamp: due.map(Into::into),
                message_group: self.message_group.clone(),
                priority: self.priority,
                lite_topic: self.lite.clone(),
                ..Default::default()
            }),
            body: body.into(),
        }
    }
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

fn message_id(message: &v2::Message) -> String {
    message.system_properties.as_ref().map(|system| system.message_id.clone()).unwrap_or_default()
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
