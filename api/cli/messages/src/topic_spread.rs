//! `ledgermq topic spread`

use std::time::{Duration, Instant};

use clap::Args;
use client::access::Broker;
use proto::admin;
use serde_json::json;
use terminal::CommonArgs;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note, progress, spinner};
use wire::plural::counted;
use wire::values::parse_duration;

/// Time between two checks of the progress.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Time between two notes of the progress, where no bar shows it.
const NOTE_EVERY: Duration = Duration::from_secs(10);
/// Additional time for `meta` to end a step that timed out.
const END_WAIT_MAX: Duration = Duration::from_secs(15);

/// Arguments of `topic spread`.
#[derive(Debug, Args)]
pub struct SpreadArgs {
    /// The topic
    #[arg(value_name = "TOPIC")]
    name: String,
    /// Timeout: if not all broker groups have switched by then, nothing changes. Sends with a message group wait
    /// meanwhile
    #[arg(long, alias = "within", default_value = "10s", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    /// How long to wait until consumer groups have acknowledged the older messages; they also do so after this
    /// command ends
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = parse_duration)]
    wait: Duration,
    /// Show what would be done, without doing it
    #[arg(long, conflicts_with = "abort")]
    dry_run: bool,
    /// Cancel a spread in progress: the message groups stay on their queues
    #[arg(long)]
    abort: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

type Behind = Vec<admin::GroupBehindSpread>;

fn waiting_for(behind: &Behind, until: Instant) -> String {
    let left = until.saturating_duration_since(Instant::now()).as_secs();
    let groups: Vec<String> =
        behind.iter().map(|it| format!("{} ({})", it.group, counted(it.messages, "message"))).collect();
    format!(
        "note: the message groups are spread, and Ctrl-C does not undo that. Waiting up to {left} s until these consumer groups \
         have acknowledged their older messages: {}",
        groups.join(", ")
    )
}

impl SpreadArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        if self.abort {
            return self.give_up(&broker).await;
        }
        let (before, _) = self.look(&broker).await?;
        let (from, to) = (before.ordered_queues, before.queues);
        if from == to {
            let value = json!({ "topic": self.name, "from": from, "to": to, "changed": false });
            self.common.output.print(&value, || {
                format!("the message groups of topic {} are spread over all of its {to} queues", self.name)
            });
            return Ok(());
        }
        let plan = format!(
            "The message groups of topic {0} will be spread over {to} queues instead of {from}. Sends with a message group \
             pause until all broker groups have switched: meanwhile `ledgermq topic spread {0} --abort` cancels it. After \
             that it cannot be undone. A FIFO consumer group leases new messages after it has acknowledged the older ones. \
             Pull consumers and RocketMQ 4's orderly consumers do not wait: to keep their order, stop the producers and \
             let these consumers finish first.",
            self.name
        );
        if self.dry_run {
            let value = json!({ "topic": self.name, "from": from, "to": to, "dry_run": true });
            self.common.output.print(&value, || format!("{plan} Nothing was done."));
            return Ok(());
        }
        self.confirm.confirm(&plan)?;
        let begun = Instant::now();
        let after = self.switch(&broker, &before).await?;
        let switched_ms = begun.elapsed().as_millis() as u64;
        let behind = self.drained(&broker, begun + self.wait).await?;
        self.tell(from, after.ordered_queues, switched_ms, &behind);
        Ok(())
    }

    /// The topic, and the consumer groups that still have older messages to acknowledge.
    async fn look(&self, broker: &Broker) -> Result<(admin::Topic, Behind), Failure> {
        let request = admin::DescribeTopicRequest { name: self.name.clone() };
        let answer =
            ask!(broker.describe_topic(request)).map_err(|error| Failure::topic_error(error, &self.name))?;
        Ok((answer.topic.unwrap_or_default(), answer.behind_spread))
    }

    async fn ask(&self, broker: &Broker, give_up: bool) -> Result<admin::Topic, Failure> {
        let within_ms = self.timeout.as_millis().max(1) as u64;
        let request = admin::SpreadTopicRequest { name: self.name.clone(), within_ms, give_up };
        let answer =
            ask!(broker.spread_topic(request)).map_err(|error| Failure::topic_error(error, &self.name))?;
        Ok(answer.topic.unwrap_or_default())
    }

    /// Waits until no spread is in progress, and returns the topic.
    async fn ended(&self, broker: &Broker, mut topic: admin::Topic) -> Result<admin::Topic, Failure> {
        let until = Instant::now() + self.timeout + END_WAIT_MAX;
        while topic.spreading.is_some() {
            if Instant::now() >= until {
                let text = format!("the message groups of topic {} are still being spread", self.name);
                return Err(Failure::Failed(text).advise(format!(
                    "find the cause with `ledgermq cluster doctor`. Repeat the command to keep waiting, or cancel with \
                     `ledgermq topic spread {} --abort`",
                    self.name
                )));
            }
            tokio::time::sleep(LOOK_EVERY).await;
            let answer = ask!(broker.list_topics(admin::ListTopicsRequest { all: true, confirmed: false }))?;
            let found = answer.topics.into_iter().find(|topic| topic.name == self.name);
            topic = found.ok_or_else(|| Failure::Failed(format!("topic {} was deleted", self.name)))?;
        }
        Ok(topic)
    }

    async fn switch(&self, broker: &Broker, before: &admin::Topic) -> Result<admin::Topic, Failure> {
        let cancel = format!("ledgermq topic spread {} --abort", self.name);
        let bar = spinner(&format!("waiting for all broker groups; to cancel it: {cancel}"));
        let begun = self.ask(broker, false).await?;
        let topic = self.ended(broker, begun).await;
        bar.finish_and_clear();
        let topic = topic?;
        if topic.spread_steps > before.spread_steps {
            return Ok(topic);
        }
        let text = format!(
            "the message groups of topic {} stay on {} queues: {}. Nothing was changed",
            self.name, topic.ordered_queues, topic.spread_given_up
        );
        Err(Failure::Failed(text).advise("repeat the command, perhaps with a longer --timeout"))
    }

    /// Waits until the consumer groups have acknowledged the older messages. Returns the groups that have not.
    async fn drained(&self, broker: &Broker, until: Instant) -> Result<Behind, Failure> {
        let sum = |behind: &Behind| behind.iter().map(|it| it.messages).sum::<u64>();
        let (_, mut behind) = self.look(broker).await?;
        let total = sum(&behind);
        let bar = progress(total, "older messages acknowledged");
        let mut noted: Option<Instant> = None;
        while !behind.is_empty() && Instant::now() < until {
            if noted.is_none_or(|at| bar.is_hidden() && at.elapsed() >= NOTE_EVERY) {
                noted = Some(Instant::now());
                bar.suspend(|| note(&waiting_for(&behind, until)));
            }
            tokio::time::sleep(LOOK_EVERY).await;
            (_, behind) = self.look(broker).await?;
            bar.set_position(total.saturating_sub(sum(&behind)));
        }
        bar.finish_and_clear();
        Ok(behind)
    }

    fn tell(&self, from: u32, to: u32, switched_ms: u64, behind: &Behind) {
        let groups = behind.iter().map(|it| json!({ "group": it.group, "messages": it.messages }));
        let value = json!({
            "topic": self.name, "from": from, "to": to, "changed": true, "switched_ms": switched_ms,
            "behind": groups.collect::<Vec<_>>(),
        });
        self.common.output.print(&value, || {
            let mut text = format!(
                "the message groups of topic {} are spread over {to} queues instead of {from}",
                self.name
            );
            for of in behind {
                let (group, messages) = (&of.group, of.messages);
                text += &format!(
                    "\nconsumer group {group} must acknowledge {messages} older messages before it gets new ones"
                );
            }
            if !behind.is_empty() {
                text += &format!("\n`ledgermq topic describe {}` shows how many are left", self.name);
            }
            text
        });
    }

    async fn give_up(&self, broker: &Broker) -> Result<(), Failure> {
        let (before, _) = self.look(broker).await?;
        let asked = self.ask(broker, true).await?;
        let topic = self.ended(broker, asked).await?;
        let cancelled = before.spreading.is_some() && topic.spread_steps == before.spread_steps;
        let value =
            json!({ "topic": self.name, "cancelled": cancelled, "ordered_queues": topic.ordered_queues });
        self.common.output.print(&value, || match cancelled {
            true => {
                format!("the message groups of topic {} stay on {} queues", self.name, topic.ordered_queues)
            }
            false => format!(
                "no spread was in progress: the message groups are on {} queues",
                topic.ordered_queues
            ),
        });
        Ok(())
    }
}
