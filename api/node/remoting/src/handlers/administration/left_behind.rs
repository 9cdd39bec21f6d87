//! Tells a mirror that reads this cluster as if it were Apache RocketMQ what stays here. The mirror would find that in tables and
//! topics of RocketMQ, which this cluster does not have.

use std::collections::BTreeMap;

use admin::limits::SOURCE_TOPICS_MAX;
use machine::handover::{Cause, LeftBehind};
use proto::admin::admin_server::Admin;
use proto::admin::{ReadInventoryRequest, SourceQueues};

use super::{Call, fastjson};
use crate::commands::{Refusal, Reply};

/// Answers with everything that some topics have beside the messages in their queues. Commas separate their names.
pub async fn of_topics(call: &Call<'_>) -> Result<Reply, Refusal> {
    let catalog = call.broker().facts.catalog();
    let asked = |name: &str| SourceQueues {
        topic: name.to_owned(),
        id: catalog.topics.get(name).map_or(0, |topic| topic.id.0),
        ..SourceQueues::default()
    };
    // The inventory refuses a list above the limit, so stop copying names at the first extra one.
    let topics = call.text("topic")?.split(',').take(SOURCE_TOPICS_MAX + 1).map(asked).collect();
    // Such a mirror can copy no consumer group of this cluster, and its version is unknown.
    let request = ReadInventoryRequest { topics, ..ReadInventoryRequest::default() };
    let answer = call.service().read_inventory(call.request(request)).await?;
    let inventory = admin::mirrors::inventory_wire::inventory(answer.into_inner());
    let mut delayed: BTreeMap<&str, u64> = BTreeMap::new();
    for owed in inventory.queues.iter().filter(|owed| owed.delayed > 0) {
        *delayed.entry(owed.queue.topic.as_str()).or_default() += owed.delayed;
    }
    let mut items = inventory.left_behind;
    items.extend(delayed.into_iter().map(|(topic, count)| LeftBehind::new(topic, "", Cause::Delayed(count))));
    for item in items.iter_mut().filter(|item| matches!(item.kind.as_str(), "group" | "delayed")) {
        item.text += " (the source is LedgerMQ: only a mirror without rocketmq:// can copy that)";
    }
    Ok(Reply::body(fastjson::json(&items).into_bytes()))
}
