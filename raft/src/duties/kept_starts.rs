//! Lets every subscriber of a topic with `keep` and a maximum backlog count in each of the topic's broker groups.
//!
//! A leader notes the subscriptions of its own cursors in the catalog. From those notes it tells its state machine where the
//! subscribers without a cursor start. That creates no cursor and deletes no message, so the node's own catalog is enough.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use machine::MachineFailure;
use machine::catalog::{Catalog, StartFrom, Topic};
use machine::command::{KeptStart, encode_kept_start};
use machine::names::{ConsumerGroupId, QueueKey, TopicId};
use machine::rules::keeping;
use tokio::time::Instant;

use super::retention::{DECISION_WAIT_MAX, RetentionError};
use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::KEPT_STARTS_AT_ONCE;
use crate::requests::ask::Source;

/// How often the leader compares the starts with the catalog.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The new start of a subscriber in a queue. `None` removes its start.
type Change = ((QueueKey, ConsumerGroupId), Option<StartFrom>);

/// Updates the starts in the broker group until the node stops.
pub(crate) async fn keep_updating(duties: Arc<Duties>, group: Group) {
    duties.while_leading(&group, LOOK_EVERY, look, || ()).await;
}

async fn look(duties: &Duties, group: &Group, _: &mut ()) {
    if let Err(error) = update(duties, group).await {
        tracing::debug!(group = %group.id, %error, "a backlog may count the wrong subscribers: trying again");
    }
}

async fn update(duties: &Duties, group: &Group) -> Result<(), RetentionError> {
    let (catalog, deadline) = (duties.router.catalog.latest(), Instant::now() + DECISION_WAIT_MAX);
    let is_limited =
        |topic: &&Topic| topic.backlog_max_in(group.id) > 0 && keeping::notes_subscriptions(&catalog, topic);
    let topics: BTreeMap<TopicId, &Topic> =
        catalog.topics.values().filter(is_limited).map(|topic| (topic.id, topic)).collect();
    let changes = changes(group, &catalog, &topics);
    if !changes.is_empty() {
        let own = group.clone();
        let commands = crate::platform::spawn_blocking(move || commands(&own, changes));
        let commands = commands.await.map_err(|_| RetentionError::Stopping)??;
        // A rejection means that the topic or the consumer group is deleted.
        for outcome in duties.router.submit_all(group.id, commands, deadline).await {
            outcome?;
        }
    }
    if topics.is_empty() {
        return Ok(());
    }
    let mut found = duties.requests.subscriptions(group.id, None, Source::Replica, deadline).await?;
    found.retain(|(_, topic)| topics.contains_key(topic));
    if !keeping::unnoted(&catalog, &found).is_empty() {
        // A deposed leader can still have the cursors of a deleted subscription, and a note would bring that back.
        let confirmed = duties.requests.subscriptions(group.id, None, Source::Leader, deadline).await?;
        duties.requests.offsets().note_found(&catalog, &(&found & &confirmed)).await;
    }
    Ok(())
}

/// The differences between the starts that the state machine has and those that these topics need.
fn changes(group: &Group, catalog: &Catalog, topics: &BTreeMap<TopicId, &Topic>) -> Vec<Change> {
    let mut needed = BTreeMap::new();
    for consumer in catalog.consumers.values() {
        let known = consumer.subscribed.keys().filter_map(|topic| topics.get(topic).copied());
        for topic in known.filter(|topic| keeping::is_noted(consumer, topic)) {
            let start = catalog.start_of(consumer, topic);
            for queue in topic.queues_of(group.id) {
                if !group.replica().broker().has_cursor(consumer.id, queue) {
                    needed.insert((queue, consumer.id), start);
                }
            }
        }
    }
    let present = group.replica().broker().kept_start_times();
    let needless = present.keys().filter(|key| !needed.contains_key(*key)).map(|key| (*key, None));
    let missing = needed.iter().filter(|(key, start)| present.get(*key) != Some(&start.time_ms()));
    needless.chain(missing.map(|(key, start)| (*key, Some(*start)))).take(KEPT_STARTS_AT_ONCE).collect()
}

/// Each offset is the one at which retention stops for the subscriber. Blocks on the disk.
fn commands(group: &Group, changes: Vec<Change>) -> Result<Vec<Bytes>, MachineFailure> {
    let mut commands = Vec::new();
    for ((queue, consumer), from) in changes {
        let mut start = None;
        if let Some(from) = from {
            let lag = group.replica().broker().lag(consumer, queue, from, false, 0)?;
            start = Some((from.time_ms(), lag.place.state.settled));
        }
        commands.push(encode_kept_start(KeptStart { consumer, queue, start }));
    }
    Ok(commands)
}
