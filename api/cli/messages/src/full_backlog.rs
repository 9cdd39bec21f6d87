//! Warns if `--keep unacknowledged` can fill the maximum backlog at once.
//!
//! A consumer group that has only pulled becomes a subscriber a moment after the change, so no node knows the backlog yet. The stored
//! messages are the upper bound of its lag.

use std::collections::BTreeMap;

use client::access::Broker;
use proto::admin;
use terminal::ask;
use terminal::output::note;

use crate::limits::FIGURES_TIMEOUT;
use crate::topic::messages_in;

/// Warns if the stored messages of a topic reach its maximum backlog. A failure prints nothing: the change is done.
pub async fn warn(broker: &Broker, topic: Option<&admin::Topic>) {
    let Some(topic) = topic else { return };
    let Some(max @ 1..) = topic.settings.as_ref().and_then(|it| it.max_backlog) else { return };
    let request = admin::DescribeTopicRequest { name: topic.name.clone() };
    let Ok(described) = ask!(broker.describe_topic(request), FIGURES_TIMEOUT) else { return };
    if reaches_share(&described.queues, max) {
        note(&format!(
            "warning: the messages of topic {} can fill its --max-backlog at once, and then sends are refused. A consumer group \
             that pulled earlier lags by all messages of each queue in which it has not committed: check with `ledgermq stuck`",
            topic.name
        ));
    }
}

/// Whether a broker group stores as many messages as its share of the maximum. The shares follow the numbers of queues.
fn reaches_share(queues: &[admin::QueueStatus], max: u64) -> bool {
    let mut groups = BTreeMap::<&str, (u64, u64)>::new();
    for queue in queues {
        let (count, messages) = groups.entry(queue.broker_group.as_str()).or_default();
        *count += 1;
        *messages += messages_in(queue);
    }
    groups
        .into_values()
        .any(|(count, messages)| messages >= max.saturating_mul(count).div_ceil(queues.len() as u64))
}
