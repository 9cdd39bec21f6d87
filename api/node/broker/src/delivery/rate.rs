//! Tells a waiting pull that the delivery rate of its consumer group has changed.

use std::sync::Arc;

use machine::catalog::{Catalog, ConsumerGroup};
use raft::node::Node;

/// The present settings of a consumer group. `None` if it was deleted, also if another one has its name now.
pub fn present<'c>(catalog: &'c Catalog, consumer: &ConsumerGroup) -> Option<&'c ConsumerGroup> {
    catalog.consumers.get(&consumer.name).filter(|found| found.id == consumer.id)
}

/// Resolves when the catalog has another rate than `consumer`, or none. Never resolves for a consumer group without a rate, so
/// that a change of the catalog does not wake every idle poll.
pub async fn changed(node: &Node, consumer: &ConsumerGroup) {
    let rate = consumer.settings.rate();
    let mut changes = node.catalog_changes();
    let differs =
        |catalog: &Arc<Catalog>| present(catalog, consumer).is_some_and(|it| it.settings.rate() != rate);
    let has_changed = rate.is_some() && changes.wait_for(differs).await.is_ok();
    if !has_changed {
        std::future::pending().await
    }
}
