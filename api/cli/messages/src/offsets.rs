//! A consumer group's offsets in a topic: `ledgermq group offsets`, `reset-offset` and `delete-subscription`.

use clap::Args;
use client::access::{Broker, ClientError, resource};
use proto::admin::act::Kind;
use proto::{admin, v2};
use serde_json::{Value, json};
use terminal::CommonArgs;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;
use terminal::target::ADMIN_TIMEOUT;
use wire::plural::counted;
use wire::table::table;

use super::acts;
use super::group::From;

/// Arguments of `group offsets`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  ledgermq group offsets billing orders

ACKED: all messages before this offset are acknowledged. NEXT: the first message that was not delivered yet.
A dash means that the consumer group has not read the queue yet.")]
pub struct OffsetsArgs {
    /// The consumer group
    #[arg(value_name = "GROUP")]
    name: String,
    /// The topic
    topic: String,
    #[command(flatten)]
    common: CommonArgs,
}

impl OffsetsArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let request = admin::GroupOffsetsRequest { group: self.name.clone(), topic: self.topic.clone() };
        let queues = ask!(broker.group_offsets(request))
            .map_err(|error| Failure::group_in_topic_error(error, &self.name, &self.topic))?
            .queues;
        self.common.output.print(&json!({ "queues": queue_values(&queues) }), || queue_table(&queues));
        Ok(())
    }
}

/// Arguments of `group reset-offset`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq group reset-offset billing orders --from 2h --dry-run
  ledgermq group reset-offset billing orders --from first --yes
  ledgermq group reset-offset billing orders --from 2026-01-31T08:00:00.250Z --yes
  ledgermq group reset-offset billing orders --queue 3 --to-offset 1200 --yes

A time selects messages by when the broker stored them, to the millisecond. The group's leases in these queues are
cancelled, and their receipts become invalid.")]
pub struct ResetOffsetArgs {
    /// The consumer group
    #[arg(value_name = "GROUP")]
    name: String,
    /// The topic
    topic: String,
    /// Where to move the group: first, last, or a time (2h: two hours ago)
    #[arg(long, value_name = "first|last|TIME", required_unless_present = "to_offset")]
    from: Option<From>,
    /// Move the group only in this queue
    #[arg(long, value_name = "N")]
    queue: Option<u32>,
    /// Move the group to this offset of the queue
    #[arg(long, value_name = "N", requires = "queue", conflicts_with = "from")]
    to_offset: Option<u64>,
    /// Show the new offsets, and how many messages are delivered again or skipped, without moving the group
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl ResetOffsetArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let (name, topic) = (&self.name, &self.topic);
        let place = self.queue.map_or("every queue".to_owned(), |queue| format!("queue {queue}"));
        let (to, unix_ms) = self.from.map_or((0, 0), From::wire);
        let act = acts::act(Kind::ResetOffset, name, topic);
        let act = admin::Act { to, unix_ms, queue: self.queue, offset: self.to_offset, ..act };
        let request = |preview: bool| admin::ResetOffsetRequest {
            group: name.clone(),
            topic: topic.clone(),
            to,
            unix_ms,
            queue: self.queue,
            offset: self.to_offset,
            preview,
        };
        let connected = self.common.target.connect().await;
        let mut question = format!("This moves consumer group {name} in {place} of {topic}.");
        // If the preview is refused, the reset itself reports why.
        if !(self.dry_run || self.confirm.yes)
            && let Ok(broker) = &connected
            && let Ok(preview) = ask!(broker.reset_offset(request(true)))
            && let Some(effect) = effect_text(&preview.effects)
        {
            question = format!("{question} {effect}");
        }
        let broker = match self.dry_run {
            true => connected?,
            false => acts::confirmed_at(connected, self.confirm, &question, act).await?,
        };
        let answer = ask!(broker.reset_offset(request(self.dry_run)))
            .map_err(|error| Failure::group_in_topic_error(error, name, topic))?;
        let effects: Vec<Value> = answer.effects.iter().map(effect_value).collect();
        let value = json!({ "queues": queue_values(&answer.queues), "effects": effects });
        self.common.output.print(&value, || match effect_text(&answer.effects) {
            Some(effect) => format!("{}\n{effect}", queue_table(&answer.queues).trim_end()),
            None if answer.queues.is_empty() => {
                format!("moved consumer group {name} in {place} of {topic}; its offsets cannot be read now")
            }
            None => queue_table(&answer.queues),
        });
        Ok(())
    }
}

/// The total effect of a reset, as a sentence. `None` if the answer is not a preview, or is from an older node.
fn effect_text(effects: &[admin::ResetEffect]) -> Option<String> {
    let limit = if effects.iter().any(|effect| effect.at_most) { "at most " } else { "" };
    let again = counted(effects.iter().map(|it| it.delivered_again).sum::<u64>(), "acknowledged message");
    let skipped = counted(effects.iter().map(|it| it.skipped).sum::<u64>(), "message");
    (!effects.is_empty())
        .then(|| format!("The group would get {limit}{again} again, and skip {limit}{skipped}."))
}

fn effect_value(effect: &admin::ResetEffect) -> Value {
    json!({
        "queue": effect.queue, "delivered_again": effect.delivered_again, "skipped": effect.skipped,
        "at_most": effect.at_most,
    })
}

/// Arguments of `group delete-subscription`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  ledgermq group delete-subscription billing orders --yes

This deletes the group's progress in the topic and its leases. If the group receives from the topic again, it starts where
its --from setting says. Stop its consumers first.")]
pub struct DeleteSubscriptionArgs {
    /// The consumer group
    #[arg(value_name = "GROUP")]
    name: String,
    /// The topic
    topic: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl DeleteSubscriptionArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let (name, topic) = (&self.name, &self.topic);
        let question =
            format!("This deletes the progress and the leases of consumer group {name} in topic {topic}.");
        let act = acts::act(Kind::DeleteSubscription, name, topic);
        let broker = acts::confirmed(&self.common, self.confirm, &question, act).await?;
        let existed = is_subscribed(&broker, name, topic).await;
        let request = v2::DeleteSubscriptionRequest {
            group: Some(resource(name)),
            topic: Some(resource(topic)),
            ..Default::default()
        };
        let request = broker.headers.request(request, ADMIN_TIMEOUT);
        let answer = broker.answer(broker.rocketmq_admin().delete_subscription(request).await)?;
        ClientError::of_answer(answer.status).map_err(|error| Failure::deletion_error(error, name, topic))?;
        // Scripts read `deleted` as "there is no subscription now".
        let value = json!({ "group": name, "topic": topic, "deleted": true, "existed": existed });
        self.common.output.print(&value, || match existed {
            Some(true) => format!("deleted the subscription of consumer group {name} to topic {topic}"),
            Some(false) => format!("consumer group {name} had no subscription to topic {topic}"),
            None => format!("consumer group {name} has no subscription to topic {topic} now"),
        });
        Ok(())
    }
}

/// Whether a consumer group subscribes to a topic. `None` if that is unknown: the user may lack the permission to ask, and the
/// offsets leave out the cursors in lite topics.
async fn is_subscribed(broker: &Broker, group: &str, topic: &str) -> Option<bool> {
    let request = admin::GroupOffsetsRequest { group: group.to_owned(), topic: topic.to_owned() };
    let offsets = ask!(broker.group_offsets(request)).ok()?;
    if offsets.in_catalog || offsets.queues.iter().any(|queue| queue.has_cursor) {
        return Some(true);
    }
    let request = admin::DescribeTopicRequest { name: topic.to_owned() };
    let described = ask!(broker.describe_topic(request)).ok()?.topic?;
    (described.r#type() != admin::TopicType::Lite).then_some(false)
}

/// The queues as JSON.
pub fn queue_values(queues: &[admin::GroupQueueStatus]) -> Vec<Value> {
    let value = |queue: &admin::GroupQueueStatus| {
        json!({
            "topic": queue.topic, "queue": queue.queue, "first_offset": queue.first_offset,
            "acked_offset": queue.acked_offset, "next_offset": queue.next_offset,
            "end_offset": queue.end_offset, "in_flight": queue.in_flight, "lag": queue.lag,
            "has_cursor": queue.has_cursor,
        })
    };
    queues.iter().map(value).collect()
}

/// The queues as a table.
pub fn queue_table(queues: &[admin::GroupQueueStatus]) -> String {
    let rows: Vec<_> = queues
        .iter()
        .map(|queue| {
            let place = |offset: u64| if queue.has_cursor { offset.to_string() } else { "-".to_owned() };
            [
                queue.topic.clone(),
                queue.queue.to_string(),
                queue.first_offset.to_string(),
                place(queue.acked_offset),
                place(queue.next_offset),
                queue.end_offset.to_string(),
                queue.in_flight.to_string(),
                queue.lag.to_string(),
            ]
        })
        .collect();
    table(["TOPIC", "QUEUE", "FIRST", "ACKED", "NEXT", "END", "IN FLIGHT", "LAG"], &rows)
}
