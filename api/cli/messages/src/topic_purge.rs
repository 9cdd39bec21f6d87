//! `ledgermq topic purge`

use clap::Args;
use client::access::ClientError;
use proto::admin;
use serde_json::json;
use terminal::CommonArgs;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;
use wire::plural::counted;
use wire::shell::word;

use super::{acts, work_queues};

/// Arguments of `topic purge`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  ledgermq topic purge jobs --yes

It deletes the messages for every consumer group, also those that a consumer has now. The topic's settings, its delayed messages,
its open transactions and the dead letters of its consumer groups stay.")]
pub struct PurgeArgs {
    /// The topic
    #[arg(value_name = "TOPIC")]
    name: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl PurgeArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let name = &self.name;
        let question = format!("This deletes the messages of topic {name}, also unacknowledged ones.");
        let act = acts::act(admin::act::Kind::PurgeTopic, "", name);
        let broker = acts::confirmed(&self.common, self.confirm, &question, act).await?;
        work_queues::require(&broker, "`topic purge`").await?;
        let answer = ask!(broker.purge_topic(admin::PurgeTopicRequest { name: name.clone() }));
        let check = format!("ledgermq topic describe {}", word(name));
        let refused = |error: ClientError| Failure::topic_error(error, name);
        let admin::PurgeTopicResponse { messages, delayed } =
            answer.map_err(|error| Failure::of_unrepeatable(error, &check, refused))?;
        self.common.output.print(&json!({ "topic": name, "purged": messages, "delayed": delayed }), || {
            let purged = format!("purged topic {name}: {} deleted", counted(messages, "message"));
            let (topic, flags) = (word(name), self.common.target.flags());
            match delayed {
                0 => purged,
                _ => format!(
                    "{purged}; {delayed} delayed messages stay: see `ledgermq timer list {topic}{flags}`"
                ),
            }
        });
        Ok(())
    }
}
