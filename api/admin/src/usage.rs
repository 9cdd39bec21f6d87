//! The messages, bytes and rates of topics, summed over all nodes.

use broker::{Broker, Caller, remote};
use machine::access::{Action, Target};
use proto::admin::{ListUsageRequest, ListUsageResponse, TopicUsage};
use tokio::time::Instant;

/// Lists the topics that the caller may list, by name.
pub(super) async fn list(
    broker: &Broker,
    caller: &Caller,
    request: &ListUsageRequest,
    deadline: Instant,
) -> ListUsageResponse {
    let totals = remote::usage(broker, deadline).await;
    let catalog = broker.node.catalog();
    let listed = catalog.topics.values().filter(|topic| {
        (request.topic.is_empty() || request.topic == topic.name)
            && broker.access.may(caller, Action::List, Target::topic(&topic.name))
    });
    let topics = listed.filter_map(|topic| {
        let total = totals.get(&topic.id)?;
        Some(TopicUsage {
            topic: topic.name.clone(),
            messages: total.messages,
            bytes: total.bytes,
            newest_unix_ms: total.newest_ms.map(|ms| ms as i64),
            messages_in_per_s: total.messages_in,
            messages_out_per_s: total.messages_out,
        })
    });
    ListUsageResponse { topics: topics.collect() }
}
