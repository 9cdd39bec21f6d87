//! `ledgermq timer`: lists, cancels and moves delayed messages before their due time.

use clap::{Args, Subcommand};
use proto::admin;
use serde_json::{Value, json};
use terminal::ask;
use terminal::exit::Failure;
use terminal::{CommonArgs, Running};
use wire::moment::print_unix_ms;
use wire::shell::word;
use wire::table::table;

use super::timer_key::{CancelArgs, MoveArgs};
use super::{times, work_queues};

/// Subcommands of `timer`.
#[derive(Debug, Subcommand)]
pub enum TimerCommand {
    /// List delayed messages, the next one first
    List(ListArgs),
    /// Cancel the delayed message that has a timer key
    Cancel(CancelArgs),
    /// Give the delayed message that has a timer key another delivery time
    Move(MoveArgs),
}

/// Arguments of `timer list`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq timer list
  ledgermq timer list reminders --from 2h --limit 20
  ledgermq timer list orders --key order-4711
  ledgermq timer list -o json

A message can be cancelled until it is due: with `ledgermq timer cancel` if it has a timer key, and with `ledgermq message
recall`. With -o json each message has its recall handle.")]
pub struct ListArgs {
    /// Only messages of this topic
    #[arg(value_name = "TOPIC", group = "of_topic")]
    name: Option<String>,
    /// The same as the argument
    #[arg(long, value_name = "TOPIC", group = "of_topic")]
    topic: Option<String>,
    /// Only the message with this timer key; needs the topic
    #[arg(long, requires = "of_topic", conflicts_with = "from")]
    key: Option<String>,
    /// Only messages that are due at this time or later (2h: in two hours or later)
    #[arg(long, value_name = "TIME", value_parser = times::future)]
    from: Option<i64>,
    /// Maximum number of messages per broker group
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    #[command(flatten)]
    common: CommonArgs,
}

impl TimerCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            TimerCommand::List(args) => args.run().await,
            TimerCommand::Cancel(args) => args.run().await,
            TimerCommand::Move(args) => args.run().await,
        }
    }
}

impl ListArgs {
    async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        if self.key.is_some() {
            work_queues::require(&broker, "--key").await?;
        }
        let topic = self.name.or(self.topic).unwrap_or_default();
        let request = admin::ListTimersRequest {
            topic: topic.clone(),
            limit: self.limit,
            from_unix_ms: self.from.unwrap_or(0),
            key: self.key.unwrap_or_default(),
            message_id: String::new(),
        };
        let found = ask!(broker.list_timers(request)).map_err(|error| Failure::topic_error(error, &topic))?;
        let value = json!({
            "timers": found.timers.iter().map(entry).collect::<Vec<_>>(),
            "total": found.total,
            "more": found.more,
        });
        self.common.output.print(&value, || text(&found, &self.common.target.flags()));
        Ok(())
    }
}

fn entry(timer: &admin::Timer) -> Value {
    json!({
        "topic": timer.topic,
        "message_id": timer.message_id,
        "born_unix_ms": timer.born_unix_ms,
        "due_unix_ms": timer.due_unix_ms,
        "recall_handle": timer.recall_handle,
        "key": (!timer.key.is_empty()).then_some(&timer.key),
    })
}

/// `flags`: those that a printed command needs.
fn text(found: &admin::ListTimersResponse, flags: &str) -> String {
    let Some(first) = found.timers.first() else {
        return match found.more {
            true => {
                "none found, but the search stopped at a limit: search later times with --from".to_owned()
            }
            false => "no delayed messages".to_owned(),
        };
    };
    let row = |timer: &admin::Timer| {
        let id = timer.message_id.clone();
        let key = if timer.key.is_empty() { "-".to_owned() } else { timer.key.clone() };
        [print_unix_ms(timer.due_unix_ms), timer.topic.clone(), print_unix_ms(timer.born_unix_ms), id, key]
    };
    let rows: Vec<_> = found.timers.iter().map(row).collect();
    let mut text = table(["DUE", "TOPIC", "SENT", "MESSAGE", "KEY"], &rows);
    if found.more {
        text += "There are later ones: see them with a higher --limit, or with --from\n";
    }
    text += &format!(
        "\nTo cancel the first one:\n  ledgermq message recall {} {}{flags}",
        word(&first.topic),
        first.recall_handle
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_can_be_cancelled_with_the_printed_command() {
        let timer = |message_id: &str| admin::Timer {
            topic: "a|b".into(),
            message_id: message_id.into(),
            key: String::new(),
            born_unix_ms: 0,
            due_unix_ms: 1_609_459_200_001,
            recall_handle: "01ab".into(),
        };
        let found = admin::ListTimersResponse {
            timers: vec![timer("M1"), timer("\x1b[31m")],
            total: Some(3),
            more: true,
        };
        let printed = text(&found, " --endpoint b:1");
        assert!(printed.contains("2021-01-01T00:00:00.001Z  a|b"), "{printed}");
        assert!(printed.contains("--from") && !printed.contains('\x1b'), "{printed}");
        assert!(printed.ends_with("  ledgermq message recall 'a|b' 01ab --endpoint b:1"), "{printed}");
        assert_eq!(text(&admin::ListTimersResponse::default(), ""), "no delayed messages");
        let cut = admin::ListTimersResponse { more: true, ..Default::default() };
        assert!(text(&cut, "").contains("stopped at a limit"));
    }
}
