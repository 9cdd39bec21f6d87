//! `ledgermq send`

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::iter::Peekable;
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;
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
use wire::properties::{ACKNOWLEDGE, TIMER_KEY};
use wire::shell::word;
use wire::values::parse_duration;

use super::limits::{ACKNOWLEDGING_MESSAGES_MAX, BODY_BYTES_MAX, SEND_BATCH_BYTES_MAX, SEND_BATCH_MAX};
use super::send_file::{self, Content};
use super::work_queues;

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
  ledgermq send orders --body unpaid --timer-key order-4711 --delay 30m
  ledgermq send invoices --body done --acknowledge RECEIPT
  ledgermq send orders --from-file letters.jsonl
  ledgermq send demo --body 'load {i}' --count 1000
  ledgermq send alarms --body fire --priority 7
  ledgermq send demo --body 'all or nothing' --transaction commit

Exits with 0 when all messages are stored durably on a majority of the replicas.

With --acknowledge, the broker stores the messages and acknowledges the receipts in one step. If a lease has ended, it does neither.
So each input has exactly one result. Create both topics with the same --broker-group if the broker asks for that.")]
pub struct SendArgs {
    /// The topic; the first message creates it
    topic: String,
    /// The message body; `-` reads standard input, as does a pipe without --body. With --count, `{i}` becomes the
    /// message's number [default: hello]
    #[arg(long, value_name = "TEXT|-")]
    body: Option<String>,
    /// Send the messages in this file, as `dlq export` writes them: one JSON object a line, with body or body_hex, and
    /// optionally tag, keys, properties and message_group. They get new ids
    #[arg(long, value_name = "FILE|-",
        conflicts_with_all = ["body", "keys", "tag", "message_group", "properties", "count", "timer_key"])]
    from_file: Option<PathBuf>,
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
    receipts: Vec<String>,
    /// Send the message in a transaction, and end the transaction like this
    #[arg(long, value_enum, value_name = "END", conflicts_with_all = ["delay", "at", "delay_level"])]
    transaction: Option<TransactionEnd>,
    /// The lite topic of the message, in a topic of type lite
    #[arg(long, value_name = "NAME", conflicts_with_all = ["delay", "at", "delay_level", "transaction", "message_group"])]
    lite: Option<String>,
    /// Number of messages to send [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Timeout for each message. Until then, a send is repeated if the topic is at its maximum rate or backlog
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

    async fn execute(mut self) -> Result<(), Failure> {
        self.receipts.sort_unstable();
        self.receipts.dedup();
        let (contents, count) = self.contents()?;
        let mut contents = contents.peekable();
        let broker = self.target.connect().await?;
        let about = |error| Failure::topic_error(error, &self.topic);
        let producer = Producer::open(&broker, &self.topic, self.timeout).await.map_err(about)?;
        if let Some(option) = self.work_queue_option() {
            work_queues::require_everywhere(&broker, &self.topic, option).await?;
        }
        let ids = MessageIds::new();
        let bar = progress(count, "sending");
        let (mut number, mut told) = (0, false);
        while number < count {
            let messages = self.messages(&ids, self.batch(&mut contents)?);
            let sent_ids: Vec<String> = messages.iter().map(message_id).collect();
            let results = producer.send(messages, self.timeout).await;
            let results = results.map_err(|error| self.failure(error, number))?;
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
                self.print(id, sent, number, count);
                number += 1;
                bar.inc(1);
            }
        }
        bar.finish_and_clear();
        if count > 1 && self.output.output == Format::Text {
            line(&format!(
                "sent {count} messages to {}{}{}",
                self.topic,
                self.acknowledged(),
                self.how_to_go_on()
            ));
        }
        Ok(())
    }

    /// The contents of the messages, and their number.
    fn contents(&self) -> Result<(Box<dyn Iterator<Item = Content> + '_>, u64), Failure> {
        if let Some(path) = &self.from_file {
            let contents = send_file::read(path)?;
            let count = contents.len() as u64;
            return Ok((Box::new(contents.into_iter()), count));
        }
        let (body, count) = (self.read_body()?, self.count.unwrap_or(1));
        Ok((Box::new((0..count).map(move |number| self.content(&body, number))), count))
    }

    /// An option that a node from before work queues would take for an ordinary property.
    fn work_queue_option(&self) -> Option<&'static str> {
        (!self.receipts.is_empty())
            .then_some("--acknowledge")
            .or(self.timer_key.as_ref().map(|_| "--timer-key"))
    }

    /// The contents of the next call: several small ones of the same message group, one large one, or one of a transaction. A
    /// lease can be acknowledged only once, so such a send has a single call.
    fn batch(&self, contents: &mut Peekable<impl Iterator<Item = Content>>) -> Result<Vec<Content>, Failure> {
        let is_one_step = !self.receipts.is_empty();
        let (most, bytes_max) = match is_one_step {
            true => (ACKNOWLEDGING_MESSAGES_MAX, BODY_BYTES_MAX as usize),
            false if self.transaction.is_some() => (1, 0),
            false => (SEND_BATCH_MAX, SEND_BATCH_BYTES_MAX),
        };
        let mut batch = Vec::from_iter(contents.next());
        let mut bytes: usize = batch.iter().map(|content| content.body.len()).sum();
        while let Some(next) = contents.next_if(|next| {
            let is_alike = is_one_step || next.message_group == batch[0].message_group;
            is_alike && batch.len() < most && bytes + next.body.len() <= bytes_max
        }) {
            bytes += next.body.len();
            batch.push(next);
        }
        if is_one_step && contents.peek().is_some() {
            let limit = format!(
                "a send that acknowledges can have at most {most} messages and {bytes_max} bytes of bodies"
            );
            return Err(Failure::Usage(limit).advise("send fewer or smaller messages"));
        }
        Ok(batch)
    }

    /// The failure of a call, after `sent` messages.
    fn failure(&self, error: ClientError, sent: u64) -> Failure {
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
    fn print(&self, id: &str, sent: &Sent, number: u64, count: u64) {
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
            Format::Text if count == 1 => line(&self.told(id, sent)),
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

    fn content(&self, body: &[u8], number: u64) -> Content {
        let body = match &self.body {
            Some(text) if self.count.is_some() && text.contains("{i}") => {
                text.replace("{i}", &number.to_string()).into_bytes()
            }
            _ => body.to_vec(),
        };
        Content {
            body,
            is_compressed: false,
            tag: self.tag.clone(),
            keys: self.keys.clone(),
            message_group: self.message_group.clone(),
            properties: self.properties.iter().cloned().collect(),
        }
    }

    /// The messages of one call.
    fn messages(&self, ids: &MessageIds, mut batch: Vec<Content>) -> Vec<v2::Message> {
        let properties = &mut batch[0].properties;
        if !self.receipts.is_empty() {
            properties.insert(ACKNOWLEDGE.to_owned(), self.receipts.join(","));
        }
        properties.extend(self.timer_key.clone().map(|key| (TIMER_KEY.to_owned(), key)));
        batch.into_iter().map(|content| self.message(ids, content)).collect()
    }

    fn message(&self, ids: &MessageIds, content: Content) -> v2::Message {
        let Content { body, is_compressed, tag, keys, message_group, properties } = content;
        let encoding = if is_compressed { v2::Encoding::Gzip } else { v2::Encoding::Identity };
        let now = SystemTime::now();
        let due = self.due(now);
        let kind = match (self.transaction, due, &message_group) {
            (Some(_), ..) => v2::MessageType::Transaction,
            (None, Some(_), _) => v2::MessageType::Delay,
            (None, None, Some(_)) => v2::MessageType::Fifo,
            (None, None, None) if self.priority.is_some() => v2::MessageType::Priority,
            (None, None, None) if self.lite.is_some() => v2::MessageType::Lite,
            (None, None, None) => v2::MessageType::Normal,
        };
        v2::Message {
            topic: Some(resource(&self.topic)),
            user_properties: properties.into_iter().collect(),
            system_properties: Some(v2::SystemProperties {
                tag,
                keys,
                message_id: ids.next(),
                body_encoding: encoding as i32,
                message_type: kind as i32,
                born_timestamp: Some(now.into()),
                born_host: "localhost".to_owned(),
                delivery_timestamp: due.map(Into::into),
                message_group,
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
