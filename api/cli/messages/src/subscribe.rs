//! `ledgermq group subscribe`

use clap::Args;
use proto::admin;
use proto::admin::act::Kind;
use serde_json::json;
use terminal::CommonArgs;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;

use super::acts;
use super::group::From;
use super::offsets::queue_values;

/// Arguments of `group subscribe`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq group subscribe billing orders
  ledgermq group subscribe audit orders --from last

From then on the consumer group has a lag in the topic. A topic with --keep unacknowledged keeps its messages for the consumer
group, and counts them for its backlog. The command can be repeated: it never moves an existing subscription.

Such a topic also keeps the messages that the first read of its first subscriber has skipped. With --from last, this command gives
them up.")]
pub struct SubscribeArgs {
    /// The consumer group
    #[arg(value_name = "GROUP")]
    name: String,
    /// The topic
    topic: String,
    /// Where to start: first, last, or a time (2h: two hours ago) [default: the --from of the consumer group]
    #[arg(long, value_name = "first|last|TIME")]
    from: Option<From>,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl SubscribeArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let (group, topic) = (&self.name, &self.topic);
        let (start_from, start_unix_ms) = self.from.map_or((0, 0), From::wire);
        let broker = self.common.target.connect().await?;
        let act = acts::act(Kind::SubscribeGroup, group, topic);
        acts::ask_or_warn(
            &broker,
            self.confirm,
            admin::Act { to: start_from, unix_ms: start_unix_ms, ..act },
        )
        .await?;
        let request = admin::SubscribeGroupRequest {
            group: group.clone(),
            topic: topic.clone(),
            start_from,
            start_unix_ms,
        };
        let admin::SubscribeGroupResponse { created, queues } = ask!(broker.subscribe_group(request))
            .map_err(|error| Failure::group_in_topic_error(error, group, topic))?;
        // The answer has no queues if the node could not read them.
        let lag = (!queues.is_empty()).then(|| queues.iter().map(|queue| queue.lag).sum::<u64>());
        let value = json!({ "group": group, "topic": topic, "created": created, "lag": lag, "queues": queue_values(&queues) });
        let lag = lag.map_or("unknown".to_owned(), |lag| lag.to_string());
        self.common.output.print(&value, || match created {
            true => format!("subscribed consumer group {group} to topic {topic}; lag {lag}"),
            false => format!(
                "consumer group {group} subscribes to topic {topic} already, and was not moved; lag {lag}"
            ),
        });
        Ok(())
    }
}
