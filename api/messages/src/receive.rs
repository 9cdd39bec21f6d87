//! `ledgermq receive`

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::{Args, ValueEnum};
use client::access::{Broker, ClientError};
use client::consumer::{Consumer, POLL_MARGIN, POLL_WAIT_MIN, Poll};
use client::session::{Role, Session, sql_filter, tag_filter};
use machine::filter::SqlFilter;
use proto::v2;
use terminal::exit::Failure;
use terminal::output::{self, Format, OutputArgs, note};
use terminal::signals::Signals;
use terminal::target::TargetArgs;
use terminal::{OUTPUT, Running};
use tokio::time::Instant;
use wire::values::parse_duration;

use super::body;
use super::handover::{Handover, sync_if_regular};
use super::outage::Outage;
use super::pull::PullArgs;
use super::received::{text, value};

/// Maximum messages in one call.
const BATCH_MAX: usize = 32;
/// Brokers wait for messages for 5 s to 20 s before they answer a poll.
const POLL_WAIT_MAX: Duration = Duration::from_secs(20);
/// Pause between a failure and the next attempt, and how late an answer may arrive.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(200);
/// After this time, the first failure ends the attempts to give messages back.
const GIVE_BACK_WITHIN: Duration = Duration::from_secs(5);
/// How long `--follow` waits for a message: 136 years.
pub const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);

/// The output formats of all commands, and one for pipes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum ReceiveFormat {
    /// for people
    #[default]
    Text,
    /// for programs
    Json,
    /// only the bodies, one in each line
    Raw,
}

/// Arguments of `receive`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq receive demo --group g
  ledgermq receive demo --group g --max 100 -o json
  ledgermq receive orders --group report --max 100 -o raw | jq .amount
  ledgermq receive orders --group audit --tag 'paid||refunded' --no-ack
  ledgermq receive orders --group billing --receipts --invisible 5m
  ledgermq receive orders --follow
  ledgermq receive prices --broadcast --from last --max 1000
  ledgermq receive orders --pull --queue 3 --offset 1200 --max 10
  ledgermq receive orders --pull --from 2h --from-replica --max 1000 -o json
  ledgermq receive orders --group big --sql \"amount > 100 AND city IN ('Paris', 'Rome')\"

With --group, the command prints each message, and acknowledges only those that were written. With --broadcast or --pull it reads
every message from --from on, and other consumers still get them all. It ends after --max messages, or when none arrives within
--wait. Exits with 3 if there was no message at all.

With --follow it does not end: it prints messages as they come, until Ctrl-C. Alone, it shows new messages without a consumer
group. With --group it also acknowledges them.

A missing consumer group is created, and starts with the oldest message. To get only new messages, create it before with
`ledgermq group create G --from last`.")]
pub struct ReceiveArgs {
    /// The topic
    topic: String,
    /// The consumer group
    #[arg(
        long,
        short = 'g',
        required_unless_present_any = ["pulling", "follow"],
        conflicts_with = "pulling",
        default_value = "",
        hide_default_value = true
    )]
    group: String,
    #[command(flatten)]
    pulls: PullArgs,
    /// Print messages as they come, until Ctrl-C
    #[arg(long, short = 'f', conflicts_with = "wait")]
    follow: bool,
    /// Maximum number of messages to receive [default: 1; with --follow: no limit]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    max: Option<u64>,
    /// How long to wait for a message
    #[arg(long, default_value = "20s", value_name = "DURATION", value_parser = parse_duration)]
    wait: Duration,
    /// Only messages with one of these tags
    #[arg(long, default_value = "*", value_name = "TAG||TAG")]
    tag: String,
    /// Only messages whose properties match this SQL92 condition
    #[arg(long, value_name = "CONDITION", conflicts_with = "tag")]
    sql: Option<String>,
    /// Receive from this lite topic, in a topic of type lite; may be repeated
    #[arg(long = "lite", value_name = "NAME")]
    lite: Vec<String>,
    /// Show messages without acknowledging them. When the command ends they are available again, and this does not
    /// count as a delivery attempt
    #[arg(long)]
    no_ack: bool,
    /// Reject the messages: they are redelivered, and become dead letters after the consumer group's last attempt
    #[arg(long, conflicts_with_all = ["no_ack", "pulling"])]
    nack: bool,
    /// Print the receipt of each message for `send --acknowledge`, and do not acknowledge it. It stays leased for
    /// --invisible, also after the command ends
    #[arg(long, conflicts_with_all = ["no_ack", "nack", "pulling"])]
    receipts: bool,
    /// Write the raw message bodies to this file, one after the other. The first body replaces what the file contains
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Lease: how long other consumers do not get a message, unless it is acknowledged
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_duration)]
    invisible: Duration,
    #[arg(skip)]
    written: OnceLock<File>,
    #[arg(skip)]
    replaced: OnceLock<()>,
    #[arg(skip)]
    told: OnceLock<()>,
    #[command(flatten)]
    target: TargetArgs,
    /// Output format
    #[arg(short = 'o', long, value_enum, default_value_t, value_name = "FORMAT", help_heading = OUTPUT)]
    output: ReceiveFormat,
}

/// The reason why a receive ends.
enum Stop {
    /// A broker's error.
    Broker(ClientError),
    /// Standard output cannot be written.
    Output(io::Error),
    /// The file of `--out` cannot be written.
    Body(Failure),
}

impl From<ClientError> for Stop {
    fn from(error: ClientError) -> Stop {
        Stop::Broker(error)
    }
}

/// The state of a receive.
#[derive(Default)]
struct Progress {
    received: u64,
    /// Whether a message was printed. It is not received before it is acknowledged.
    has_printed: bool,
    /// Messages without an acknowledgement. At its end the command releases them for other consumers.
    leased: Vec<Leased>,
}

/// A message that is not acknowledged.
struct Leased {
    consumer: Arc<Consumer>,
    message: v2::Message,
    /// Whether its delivery counts as an attempt.
    counts: bool,
}

impl ReceiveArgs {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        let filter = self.filter()?;
        let without_group = self.pulls.is_asked() || self.follow && self.group.is_empty();
        if without_group && (self.nack || self.receipts || !self.lite.is_empty()) {
            return Err(Failure::Usage(
                "--nack, --receipts and --lite need a consumer group: add --group G".to_owned(),
            ));
        }
        if self.receipts && self.output == ReceiveFormat::Raw {
            return Err(Failure::Usage("-o raw prints no receipts".to_owned()).advise("use -o json"));
        }
        let broker = self.target.connect().await?;
        if let Some(path) = &self.out {
            // The file may be the only copy of messages that an earlier command acknowledged. It stays until a message arrives.
            let opened = File::options().write(true).create(true).truncate(false).open(path);
            let created = opened.map(|file| self.written.set(file).expect("set once, here"));
            created.map_err(|error| Failure::io(format!("create {}", path.display()), &error))?;
        }
        if without_group {
            return self.pull(broker, &filter).await;
        }
        let route = broker.route(&self.topic, POLL_WAIT_MAX).await;
        let route = route.map_err(|error| Failure::topic_error(error, &self.topic))?;
        self.tell(route.remark);
        let brokers = route.brokers;
        let role = Role::SimpleConsumer {
            group: self.group.clone(),
            topic: self.topic.clone(),
            filter: filter.clone(),
        };
        let mut signals = Signals::listen()?;
        let session = Session::begin(broker, role).await;
        let mut progress = Progress::default();
        let result = tokio::select! {
            result = self.receive(&brokers, &filter, &mut progress) => result,
            _ = signals.next() => Ok(()),
        };
        tokio::select! {
            () = give_back(progress.leased, &brokers) => {}
            // Many messages take long if their broker does not answer.
            name = signals.next() => note(&format!(
                "warning: interrupted by {name}: some messages stay leased, and are redelivered later"
            )),
        }
        // The broker releases the leases of a client that ends its session.
        if !self.receipts {
            session.end().await;
        }
        match result {
            Ok(()) if !progress.has_printed && !self.follow => Err(self.nothing()),
            Ok(()) => Ok(()),
            Err(stop) => Err(self.failure(stop)),
        }
    }

    /// The failure of the command. After an error of standard output the process ends here: see [`output::lost`].
    fn failure(&self, stop: Stop) -> Failure {
        match stop {
            Stop::Broker(error) if error.code() == Some(v2::Code::TopicNotFound) => {
                Failure::topic_error(error, &self.topic)
            }
            Stop::Broker(error) => Failure::group_error(error, &self.group),
            Stop::Output(error) => {
                if error.kind() == ErrorKind::BrokenPipe && self.output == ReceiveFormat::Text {
                    note(
                        "note: the reader of the output has ended. Programs such as jq need -o raw or -o json",
                    );
                }
                output::lost(&error)
            }
            Stop::Body(failure) => failure,
        }
    }

    async fn pull(&self, broker: Broker, filter: &v2::FilterExpression) -> Result<(), Failure> {
        let (about, until) = ((self.topic.as_str(), filter), (self.most(), self.patience()));
        let mut signals = Signals::listen()?;
        let mut received = 0_u64;
        let print = |message: &v2::Message| -> Result<(), Failure> {
            self.print(message).map_err(|stop| self.failure(stop))?;
            received += 1;
            Ok(())
        };
        tokio::select! {
            ended = self.pulls.run(broker, about, until, print) => ended?,
            _ = signals.next() => {}
        }
        match received {
            0 if !self.follow => Err(self.nothing()),
            _ => Ok(()),
        }
    }

    /// Maximum number of messages.
    fn most(&self) -> u64 {
        self.max.unwrap_or(if self.follow { u64::MAX } else { 1 })
    }

    /// How long to wait for a message.
    fn patience(&self) -> Duration {
        if self.follow { FOREVER } else { self.wait }
    }

    fn nothing(&self) -> Failure {
        Failure::Nothing(format!("no message arrived within {} s", self.wait.as_secs_f32()))
    }

    /// Prints the broker's remark about the topic or the consumer group, once.
    fn tell(&self, remark: Option<String>) {
        if let Some(remark) = remark
            && self.told.set(()).is_ok()
        {
            note(&format!("note: {remark}"));
        }
    }

    /// The filter from the arguments. Invalid SQL is reported with its position, before a broker is asked.
    fn filter(&self) -> Result<v2::FilterExpression, Failure> {
        let Some(sql) = &self.sql else { return Ok(tag_filter(&self.tag)) };
        match SqlFilter::parse(sql) {
            Ok(_) => Ok(sql_filter(sql)),
            Err(error) => {
                let blanks = " ".repeat(error.character - 1);
                let on_one_line = sql.replace(char::is_whitespace, " ");
                Err(Failure::Usage(format!("--sql: {error}\n  {on_one_line}\n  {blanks}^")))
            }
        }
    }

    /// Polls the brokers in turn until there are enough messages, or none for `--wait`.
    async fn receive(
        &self,
        brokers: &[Broker],
        filter: &v2::FilterExpression,
        progress: &mut Progress,
    ) -> Result<(), Stop> {
        let mut turn = 0;
        let mut quiet_since = Instant::now();
        let (mut lost, outage): (Option<(Instant, ClientError)>, _) = (None, Outage::default());
        while progress.received < self.most() {
            let left = self.patience().saturating_sub(quiet_since.elapsed());
            if left.is_zero() && turn > 0 {
                break;
            }
            let broker = &brokers[turn % brokers.len()];
            turn += 1;
            let max = BATCH_MAX.min(usize::try_from(self.most() - progress.received).unwrap_or(BATCH_MAX));
            match self.poll((broker, brokers), filter, (max, left), progress).await {
                // The rest of the wait was too short for an answer. A lasting failure is still the last that is known.
                Ok(None) => lost = lost.filter(|(since, _)| since.elapsed() >= POLL_WAIT_MIN),
                Ok(Some(messages)) => {
                    lost = None;
                    outage.is_over();
                    if messages > 0 {
                        progress.received += messages;
                        quiet_since = Instant::now();
                        // This broker has messages: ask it again.
                        turn -= 1;
                    }
                }
                Err(Stop::Broker(error)) if error.is_passing() && !left.is_zero() => {
                    tracing::debug!(endpoint = %broker.endpoint, %error, "receive failed: trying again");
                    let since = lost.as_ref().map_or_else(Instant::now, |(since, _)| *since);
                    outage.lasts(since, &error);
                    // A broker that ends says why. After that nothing listens.
                    lost = match lost {
                        Some((since, reason)) if error.is_connection() && !reason.is_connection() => {
                            Some((since, reason))
                        }
                        _ => Some((since, error)),
                    };
                    tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                }
                Err(stop) => return Err(stop),
            }
        }
        match lost {
            // Without an answer it is unknown whether there are messages. A short wait may fall into an election.
            Some((_, error))
                if progress.received == 0 && (!error.is_transient() || self.patience() >= POLL_WAIT_MIN) =>
            {
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    /// Polls a broker once, and prints and acknowledges the messages. Returns their number, or `None` without an answer in time.
    /// Those that it does not acknowledge are added to `progress`.
    async fn poll(
        &self,
        (broker, brokers): (&Broker, &[Broker]),
        filter: &v2::FilterExpression,
        (max, left): (usize, Duration),
        progress: &mut Progress,
    ) -> Result<Option<u64>, Stop> {
        let mut consumer = Consumer::open(broker.clone(), &self.group, &self.topic, filter).await?;
        self.tell(consumer.remark.take());
        let consumer = Arc::new(consumer);
        if !self.lite.is_empty() {
            consumer.subscribe_lite(&self.lite).await?;
        }
        let poll = Poll { max, wait: left.min(POLL_WAIT_MAX), invisible: self.invisible };
        // A broker waits longer than requested if that is too short for it. Otherwise a late answer says why there are no messages.
        let is_short = left + PAUSE_AFTER_FAILURE < POLL_WAIT_MIN;
        let patience = left + if is_short { PAUSE_AFTER_FAILURE } else { POLL_MARGIN };
        let received = tokio::time::timeout(patience, consumer.receive(&poll)).await;
        let Ok(received) = received else { return Ok(None) };
        let messages = received?;
        progress.has_printed |= !messages.is_empty();
        let acknowledges = !(self.no_ack || self.nack || self.receipts);
        let (written, printed) = match acknowledges {
            true => self.hand_over(&messages),
            false => (0, messages.iter().try_for_each(|message| self.print(message))),
        };
        let (written, others) = messages.split_at(written);
        if printed.is_err() || !self.receipts {
            // After an error, some messages were not printed. Then no delivery counts as an attempt.
            let counts = self.nack && printed.is_ok();
            let lease = |message: &v2::Message| Leased {
                consumer: consumer.clone(),
                message: message.clone(),
                counts,
            };
            progress.leased.extend(others.iter().map(lease));
        }
        if !written.is_empty() {
            for result in self.acknowledge(&consumer, brokers, written).await? {
                if let Err(error) = result {
                    note(&format!(
                        "warning: a message was not acknowledged and will be redelivered: {error}"
                    ));
                }
            }
        }
        printed.map(|()| Some(messages.len() as u64))
    }

    /// Prints messages. Returns how many of the first ones have arrived, and so may be acknowledged.
    fn hand_over(&self, messages: &[v2::Message]) -> (usize, Result<(), Stop>) {
        let (handover, mut written) = (Handover::begin(self.invisible), 0);
        let printed = messages.iter().try_for_each(|message| {
            self.print(message)?;
            handover.until_read().map_err(Stop::Output)?;
            written += 1;
            Ok(())
        });
        let synced = || -> Result<(), Stop> {
            self.written.get().map_or(Ok(()), sync_if_regular).map_err(|error| self.body_failure(&error))?;
            handover.sync().map_err(Stop::Output)
        };
        match (written > 0).then(synced) {
            Some(Err(stop)) => (0, Err(stop)),
            _ => (written, printed),
        }
    }

    fn body_failure(&self, error: &io::Error) -> Stop {
        let path = self.out.clone().unwrap_or_default();
        Stop::Body(Failure::io(format!("write a body to {}", path.display()), error))
    }

    /// Acknowledges messages. After a failure it tries again until the lease expires, at all brokers in turn: the one that
    /// delivered the messages may be gone.
    async fn acknowledge(
        &self,
        consumer: &Consumer,
        brokers: &[Broker],
        messages: &[v2::Message],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let deadline = Instant::now() + self.invisible;
        let (mut consumer, mut others) = (consumer.clone(), brokers.iter().cycle());
        loop {
            let result = consumer.acknowledge(messages).await;
            let is_passing = match &result {
                Ok(each) => each.iter().any(|one| one.as_ref().is_err_and(|error| error.is_passing())),
                Err(error) => error.is_passing(),
            };
            if !is_passing || Instant::now() >= deadline {
                return result;
            }
            tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
            if let Some(broker) = others.next() {
                consumer = consumer.at(broker);
            }
        }
    }

    /// Prints a message. Its body is written to the file before the message is acknowledged.
    fn print(&self, message: &v2::Message) -> Result<(), Stop> {
        if let Some(mut file) = self.written.get() {
            if self.replaced.set(()).is_ok() && file.metadata().is_ok_and(|it| it.is_file()) {
                file.set_len(0).map_err(|error| self.body_failure(&error))?;
            }
            file.write_all(&message.body).map_err(|error| self.body_failure(&error))?;
        }
        let system = message.system_properties.as_ref();
        let output = match self.output {
            ReceiveFormat::Text => OutputArgs { output: Format::Text },
            ReceiveFormat::Json => OutputArgs { output: Format::Json },
            ReceiveFormat::Raw => {
                let is_compressed = system.is_some_and(|system| system.body_encoding() == v2::Encoding::Gzip);
                return output::try_raw_line(&body::exact(&message.body, is_compressed))
                    .map_err(Stop::Output);
            }
        };
        let receipt = system.filter(|_| self.receipts).and_then(|system| system.receipt_handle.as_deref());
        let mut value = value(message);
        if let Some(receipt) = receipt {
            value["receipt"] = receipt.into();
        }
        let last_line = receipt.map_or(String::new(), |receipt| format!("\n  receipt {receipt}"));
        output.try_print(&value, || text(message) + &last_line).map_err(Stop::Output)
    }
}

/// Ends the leases of messages, so that they are delivered again at once. If their broker is gone, another one does it. If no
/// broker does it, the rest stays leased: each attempt can take seconds, and one SIGTERM must end the command.
async fn give_back(leased: Vec<Leased>, brokers: &[Broker]) {
    let (begun, mut left) = (Instant::now(), leased.len());
    let mut instead: Option<&Broker> = None;
    for Leased { consumer, message, counts } in leased {
        let mut result = match instead {
            Some(broker) => consumer.at(broker).put_back(&message, counts).await,
            None => consumer.put_back(&message, counts).await,
        };
        for broker in brokers {
            if !result.as_ref().is_err_and(ClientError::is_connection) {
                break;
            }
            instead = Some(broker);
            result = consumer.at(broker).put_back(&message, counts).await;
        }
        if let Err(error) = result {
            let is_late = error.is_passing() && begun.elapsed() >= GIVE_BACK_WITHIN;
            if left > 1 && (error.is_connection() || is_late) {
                note(&format!(
                    "warning: {left} unacknowledged messages stay leased, and are redelivered later: {error}"
                ));
                return;
            }
            note(&format!(
                "warning: an unacknowledged message stays leased, and is redelivered later: {error}"
            ));
        }
        left -= 1;
    }
}
