//! Moves a consumer group to other offsets, also while its clients read.
//!
//! Clients of RocketMQ 4 keep their offsets and commit them again. So the broker sends the new offsets to each client. The client pauses
//! for ten seconds, commits them, and continues there after its next rebalance.

use broker::Fault;
use broker::operations::offsets::committed;
use broker::operations::tools::Reset;
use futures::future::try_join_all;
use machine::catalog::StartFrom;
use machine::command::OffsetTarget;
use machine::query::QueuePlace;
use machine::rules::acts::SubscriptionChange;
use serde_json::json;

use super::groups::missing;
use super::{Call, Question, codes, errands, fastjson, known, once};
use crate::commands::consumers::MessageQueue;
use crate::commands::{Refusal, Reply, number, number_or};
use crate::limits::RESET_ONCE_IN;

/// The language whose clients read another form of the new offsets.
const CPP: &str = "CPP";

/// Where a request wants to move a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    /// To the end of the queue.
    End,
    /// To the first message of a time or later, in milliseconds since 1970.
    Time(u64),
    /// To an offset, or to the nearest one that exists.
    Offset(u64),
}

/// Moves a consumer group in all queues of a topic, or in one of them.
pub async fn reset(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, group, topic) = (call.broker(), call.text("group")?, call.text("topic")?);
    let fields = call.fields;
    let time_ms: i64 = number(fields, "timestamp")?;
    // Tools of version 5 send -1 if there is no offset.
    let offset = u64::try_from(number_or::<i64>(fields, "offset", -1)?);
    let by_time = |_| u64::try_from(time_ms).map_or(Target::End, Target::Time);
    let target = offset.map_or_else(by_time, Target::Offset);
    let is_forced = fields.get("isForce").is_none_or(|value| value != "false");
    let only = u32::try_from(number_or::<i64>(fields, "queueId", -1)?).ok();
    broker.confirm_catalog(call.deadline).await?;
    let catalog = broker.facts.catalog();
    let topic = known(&catalog, topic)?;
    topic.check_reset().map_err(Fault::from)?;
    let consumer = catalog.consumers.get(group).ok_or_else(|| missing(group))?;

    let places = broker.cursors(topic, Some(consumer.id), call.deadline).await.map_err(Fault::from)?;
    let queues = (0u32..).zip(&places).filter(|(queue, _)| only.is_none_or(|only| only == *queue));
    let wanted = queues.map(|(queue, place)| async move {
        let found = match target {
            Target::End => place.state.end,
            Target::Time(time_ms) => broker.offset_at(topic, queue, time_ms, call.deadline).await?,
            Target::Offset(offset) => offset,
        };
        Ok::<_, Fault>((queue, choose(place, found, is_forced)))
    });
    let wanted: Vec<(u32, u64)> = try_join_all(wanted).await?;
    // A reset of a queue that does not exist must not count as a first read.
    if wanted.is_empty() {
        return Ok(Reply::body(table(std::iter::empty()).into_bytes()));
    }

    let to = match (target, wanted.as_slice()) {
        (_, [(_, to)]) => OffsetTarget::Offset(*to),
        // Without force it skips nothing.
        _ if !is_forced => OffsetTarget::Start(StartFrom::First),
        (Target::End, _) => OffsetTarget::Start(StartFrom::Last),
        (Target::Time(time_ms), _) => OffsetTarget::Start(StartFrom::Time(time_ms)),
        (Target::Offset(offset), _) => OffsetTarget::Offset(offset),
    };
    // Without force it may stop anywhere. So it is no reset of all queues, which would decide about the messages before the start.
    let scope = if is_forced { only } else { only.or(Some(0)) };
    let reset = Reset { consumer, topic, offsets: &wanted, change: SubscriptionChange::Reset(scope, to) };
    // A node may still have to write earlier commits. No count may lie between this and the moves: it lets new ones gather.
    let forget_commits = async {
        call.ask_all(Question::Reset { group: group.to_owned(), topic: topic.name.clone() }).await;
    };
    broker.reset_offsets(call.caller, reset, forget_commits, call.deadline).await?;

    let queues = || wanted.iter().map(move |(queue, to)| (call.queue(&topic.name, *queue as usize), *to));
    let event = format!("{wanted:?}");
    if once::is_first(call, &["reset", group, &topic.name, &event], RESET_ONCE_IN).await {
        let told = [
            ("group", group.to_owned()),
            ("isForce", is_forced.to_string()),
            ("timestamp", time_ms.to_string()),
            ("topic", topic.name.clone()),
        ];
        let told = told.map(|(name, value)| (name.to_owned(), value)).into();
        let body = |language: &str| match language {
            CPP => list(queues()),
            _ => table(queues()),
        };
        errands::tell_all(call, (group, &topic.name), codes::RESET_CONSUMER_CLIENT_OFFSET, &told, body).await;
    }
    Ok(Reply::body(table(queues()).into_bytes()))
}

/// The new offset. Without force, a consumer group only moves back.
fn choose(place: &QueuePlace, found: u64, is_forced: bool) -> u64 {
    let (first, end) = (place.state.first, place.state.end);
    let found = found.clamp(first, end.max(first));
    if is_forced { found } else { found.min(committed(&place.state)) }
}

fn table(queues: impl Iterator<Item = (MessageQueue, u64)>) -> String {
    format!(r#"{{"offsetTable":{}}}"#, fastjson::by_queue(queues))
}

fn list(queues: impl Iterator<Item = (MessageQueue, u64)>) -> String {
    let entry = |(queue, offset): (MessageQueue, u64)| {
        let MessageQueue { broker_name, queue_id, topic } = queue;
        json!({ "brokerName": broker_name, "offset": offset, "queueId": queue_id, "topic": topic })
    };
    fastjson::json(&json!({ "offsetTable": queues.map(entry).collect::<Vec<_>>() }))
}

#[cfg(test)]
mod tests {
    use machine::request::QueueState;

    use super::*;

    #[test]
    fn without_force_a_group_only_moves_back() {
        let state = QueueState { first: 3, end: 9, settled: 5, ..QueueState::default() };
        let place = QueuePlace { state, begun: true };
        let chosen = |found| (choose(&place, found, true), choose(&place, found, false));
        assert_eq!([chosen(0), chosen(4), chosen(7), chosen(20)], [(3, 3), (4, 4), (7, 5), (9, 5)]);
    }

    #[test]
    fn clients_get_the_offsets_in_their_form() {
        let queues = || {
            let queue = MessageQueue { broker_name: "c".to_owned(), queue_id: 2, topic: "orders".to_owned() };
            std::iter::once((queue, 7))
        };
        let expected = r#"{"offsetTable":{{"brokerName":"c","queueId":2,"topic":"orders"}:7}}"#;
        assert_eq!(table(queues()), expected);
        let expected = r#"{"offsetTable":[{"brokerName":"c","offset":7,"queueId":2,"topic":"orders"}]}"#;
        assert_eq!(list(queues()), expected);
    }
}
