//! `ledgermq receive`

mod exec;
mod group;
mod handover;
mod held;
mod interrupt;
mod look;
mod watchdog;
mod write;

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::{Args, ValueEnum};
use client::access::{Broker, ClientError};
use client::session::{sql_filter, tag_filter};
use machine::filter::SqlFilter;
use proto::v2;
use terminal::exit::Failure;
use terminal::output::{self, note};
use terminal::target::TargetArgs;
use terminal::{OUTPUT, Running};
use wire::values::parse_duration;

use self::exec::ExecArgs;
use self::look::Look;
use crate::limits::RECEIVE_GRACE;
use crate::pull::PullArgs;

/// How long `--follow` waits for a message: 136 years.
pub const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);
/// The default of `--wait`.
const WAIT: Duration = Duration::from_secs(20);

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
  ledgermq receive jobs --group mailers --exec ./send-mail --concurrency 8
  ledgermq receive orders --group billing --exec 'jq .amount' --send-to amounts --wait 0s

With --group, the command prints each message, and acknowledges only those that were written. With --broadcast or --pull it reads
every message from --from on, and other consumers still get them all. It ends after --max messages, or when none arrives within
--wait. Exits with 3 if there was no message at all.

With --follow it does not end: it prints messages as they come, until Ctrl-C. Alone, it shows new messages without a consumer
group. With --group it also acknowledges them.

With --exec it is a worker: it runs the command for each message, and extends the lease meanwhile. The command gets the body on
standard input, and the other fields in variables such as LEDGERMQ_JOB_ID and LEDGERMQ_JOB_ATTEMPT. Exit status 0 acknowledges the
message. 65 makes it a dead letter at once. After any other status the message is retried, with the end of standard error as the
reason. A command that cannot start ends the worker. Otherwise a worker runs until Ctrl-C, SIGTERM or SIGHUP, unless --max or
--wait is given, and then exits with 0.

A missing consumer group is created, and starts with the oldest message. To get only new messages, create it before with
`ledgermq group create G --from last`.

A receive subscribes the consumer group: a topic with --keep unacknowledged then keeps its later messages for it. With --no-ack
it does not subscribe to such a topic.")]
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
    /// Maximum number of messages to receive [default: 1; with --follow or --exec: no limit]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    max: Option<u64>,
    /// How long to wait for a message; 0s: end as soon as there is none [default: 20s; with --exec: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Only messages with one of these tags
    #[arg(long, default_value = "*", value_name = "TAG||TAG")]
    tag: String,
    /// Only messages whose properties match this SQL92 condition
    #[arg(long, value_name = "CONDITION", conflicts_with = "tag")]
    sql: Option<String>,
    /// Receive from this lite topic, in a topic of type lite; may be repeated
    #[arg(long = "lite", value_name = "NAME")]
    lite: Vec<String>,
    /// Show messages without acknowledging them. They stay leased until the command ends, and this does not
    /// count as a delivery attempt. It does not change which messages a topic with --keep unacknowledged keeps. The
    /// messages count against the consumer group's rate; those of `ledgermq message list` do not
    #[arg(long)]
    no_ack: bool,
    /// Reject the messages: they are redelivered without the pause of the retry policy, and become dead letters after the consumer group's last attempt
    #[arg(long, conflicts_with_all = ["no_ack", "pulling"])]
    nack: bool,
    /// Print the receipt of each message for `send --acknowledge`, and do not acknowledge it. It stays leased for
    /// --invisible, also after the command ends
    #[arg(long, conflicts_with_all = ["no_ack", "nack", "pulling"])]
    receipts: bool,
    /// Write the raw message bodies to this file, one after the other. The first body replaces what the file contains. With `-`,
    /// standard output gets only the bodies
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Lease: how long other consumers do not get a message, unless it is acknowledged. 1s to 12h
    #[arg(long, visible_alias = "lease", default_value = "30s", value_name = "DURATION", value_parser = parse_duration)]
    invisible: Duration,
    #[arg(skip)]
    prints_bodies: bool,
    #[arg(skip)]
    written: OnceLock<File>,
    #[arg(skip)]
    replaced: OnceLock<()>,
    #[arg(skip)]
    told: OnceLock<()>,
    #[arg(skip)]
    warned: OnceLock<()>,
    #[arg(skip)]
    left_compressed: OnceLock<()>,
    #[command(flatten)]
    worker: ExecArgs,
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

impl ReceiveArgs {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(mut self) -> Result<(), Failure> {
        let filter = self.filter()?;
        if let Some(command) = self.job_command()? {
            return self.work(command).await;
        }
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
        let is_free = self.output == ReceiveFormat::Text && !self.receipts;
        self.prints_bodies = self.out.as_deref().is_some_and(|out| output::is_named_by(out, is_free));
        if let Some(path) = self.out.as_ref().filter(|_| !self.prints_bodies) {
            let created = self.open_for_bodies(path);
            created.map_err(|error| Failure::io(format!("create {}", path.display()), &error))?;
        }
        if without_group {
            return self.pull(broker, &filter, None).await;
        }
        if let Some(look) = self.look(&broker).await? {
            return self.pull(broker, &filter, Some(look)).await;
        }
        Arc::new(self).consume(broker, filter).await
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

    async fn pull(
        &self,
        broker: Broker,
        filter: &v2::FilterExpression,
        look: Option<Look>,
    ) -> Result<(), Failure> {
        let (about, until) = ((self.topic.as_str(), filter), (self.most(), self.patience()));
        let mut signals = watchdog::listen(RECEIVE_GRACE)?;
        let mut received = 0_u64;
        let print = |message: &v2::Message| -> Result<(), Failure> {
            self.print(message).map_err(|stop| self.failure(stop))?;
            received += 1;
            Ok(())
        };
        let reading = async {
            match look {
                Some(look) => look.run(broker, about, until, print).await,
                None => self.pulls.run(broker, about, until, print).await,
            }
        };
        let is_interrupted = tokio::select! {
            ended = reading => ended.map(|()| false)?,
            _ = signals.next() => true,
        };
        match received {
            0 if !self.follow => Err(self.nothing(is_interrupted)),
            _ => Ok(()),
        }
    }

    /// Maximum number of messages.
    fn most(&self) -> u64 {
        self.max.unwrap_or(if self.follow { u64::MAX } else { 1 })
    }

    /// How long to wait for a message.
    fn patience(&self) -> Duration {
        if self.follow { FOREVER } else { self.wait.unwrap_or(WAIT) }
    }

    fn nothing(&self, is_interrupted: bool) -> Failure {
        Failure::Nothing(match is_interrupted {
            true => "no message arrived before the signal".to_owned(),
            false => format!("no message arrived within {} s", self.patience().as_secs_f32()),
        })
    }

    /// The filter from the arguments. Invalid SQL is reported with its position, before a broker is asked.
    fn filter(&self) -> Result<v2::FilterExpression, Failure> {
        let Some(sql) = &self.sql else {
            if let Some(warning) = wire::tags::filter_warning(&self.tag) {
                note(&format!("warning: {warning}"));
            }
            return Ok(tag_filter(&self.tag));
        };
        match SqlFilter::parse(sql) {
            Ok(_) => Ok(sql_filter(sql)),
            Err(error) => {
                let blanks = " ".repeat(error.character - 1);
                let on_one_line = sql.replace(char::is_whitespace, " ");
                Err(Failure::Usage(format!("--sql: {error}\n  {on_one_line}\n  {blanks}^")))
            }
        }
    }
}
