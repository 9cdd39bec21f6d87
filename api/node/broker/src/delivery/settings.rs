//! Tells a waiting receive that its topic or its consumer group was deleted, or has another setting.
//!
//! One task reads each change of the catalog. So polls sleep while topics are created, and a receive looks nothing up before it waits.

use std::sync::Arc;

use machine::catalog::{Catalog, ConsumerGroup, Topic};
use raft::latest::TakeLatest;
use raft::limits::RECEIVE_LAST_STEP;
use raft::node::Node;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::Broker;
use crate::delivery::rate;

/// Whether a receive would differ between two states of its topic.
fn topic_differs(a: &Topic, b: &Topic) -> bool {
    (a.kind, &a.queues, a.settings.ttl_ms) != (b.kind, &b.queues, b.settings.ttl_ms)
}

/// Whether a receive would differ between two states of its consumer group. The leader itself looks up a pause.
fn consumer_differs(a: &ConsumerGroup, b: &ConsumerGroup) -> bool {
    let used = |it: &ConsumerGroup| {
        (it.max_attempts, it.settings.rate(), it.settings.in_flight_max, it.settings.isolate_retries)
    };
    used(a) != used(b)
}

/// Whether a receive can be outdated. An entry that `old` lacks can have been read between its creation and its first revision.
fn outdates(old: &Catalog, new: &Catalog) -> bool {
    let topic = |it: &Topic| old.topics.get(&it.name).map_or(it.revision > 0, |was| topic_differs(was, it));
    let consumer = |it: &ConsumerGroup| {
        old.consumers.get(&it.name).map_or(it.revision > 0, |was| consumer_differs(was, it))
    };
    new.topics.not_shared_with(&old.topics).into_iter().any(topic)
        || new.consumers.not_shared_with(&old.consumers).into_iter().any(consumer)
}

/// Whether a topic or a consumer group was deleted, also if another one has its name now.
fn deletes(old: &Catalog, new: &Catalog) -> bool {
    let topic = |was: &Topic| new.topics.get(&was.name).is_none_or(|it| it.id != was.id);
    let consumer = |was: &ConsumerGroup| new.consumers.get(&was.name).is_none_or(|it| it.id != was.id);
    old.topics.not_shared_with(&new.topics).into_iter().any(topic)
        || old.consumers.not_shared_with(&new.consumers).into_iter().any(consumer)
}

/// Announces each change of the catalog that can outdate a receive, until the edge stops.
pub async fn announce(broker: Arc<Broker>) {
    let mut catalogs = broker.node.catalog_changes();
    let mut old = catalogs.take_latest();
    while let Some(Ok(())) = broker.stopping.run_until_cancelled(catalogs.changed()).await {
        let new = catalogs.take_latest();
        if outdates(&old, &new) || deletes(&old, &new) {
            broker.changed_settings.send_replace(());
        }
        old = new;
    }
}

/// The present state of both. `None` if one was deleted, also if another one has its name now.
pub fn present(node: &Node, topic: &Topic, consumer: &ConsumerGroup) -> Option<(Topic, ConsumerGroup)> {
    let catalog = node.catalog();
    let topic = catalog.topics.get(&topic.name).filter(|found| found.id == topic.id)?;
    Some((topic.clone(), rate::present(&catalog, consumer)?.clone()))
}

/// Resolves when a receive from these states is outdated, if it has the time to begin again. `announced` must be from before they
/// were read.
pub async fn changed(
    node: &Node,
    announced: &mut watch::Receiver<()>,
    (topic, consumer): (&Topic, &ConsumerGroup),
    (wait_until, deadline): (Instant, Instant),
) {
    while announced.changed().await.is_ok() {
        let now = Instant::now();
        let has_time = now < wait_until && now + RECEIVE_LAST_STEP < deadline;
        let is_outdated = present(node, topic, consumer)
            .is_none_or(|it| topic_differs(topic, &it.0) || consumer_differs(consumer, &it.1));
        if has_time && is_outdated {
            return;
        }
    }
    std::future::pending().await
}
