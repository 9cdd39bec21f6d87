//! Stops retention at the messages that must stay. [`machine::rules::keeping`] decides which those are.

use std::collections::BTreeMap;

use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::limits::DEAD_LETTERS_PAGE_MAX;
use machine::names::{ConsumerGroupId, QueueKey, TopicId};
use machine::rules::keeping::{self, Need, Reader};
use tokio::time::Instant;

use super::retention::{DECISION_WAIT_MAX, RetentionError};
use crate::group::Group;
use crate::requests::Requests;

/// The topics whose messages do not expire while they are needed.
#[derive(Default)]
pub(super) struct Kept {
    topics: BTreeMap<TopicId, Need>,
    /// See [`keeping::skipped`].
    skipped: BTreeMap<TopicId, (ConsumerGroupId, Vec<Reader>)>,
}

impl Kept {
    /// Asks the leaders of all broker groups for their cursors. If one does not answer, everything is needed.
    pub(super) async fn find(requests: &Requests, catalog: &Catalog) -> Kept {
        if !keeping::applies(catalog) {
            return Kept::default();
        }
        let mut subscriptions = requests.all_subscriptions(catalog, Instant::now() + DECISION_WAIT_MAX).await;
        let mut catalog = catalog.clone();
        // A consumer group gets its notes before its cursors change. So only a later catalog has all notes for these subscriptions.
        if subscriptions.is_ok() && catalog.feature_level >= FeatureLevel::LASTING_KEEPING {
            match requests.catalog_for_deletion().await {
                Ok(later) => catalog.consumers = later.catalog.consumers.clone(),
                Err(error) => subscriptions = Err(error),
            }
        }
        match &mut subscriptions {
            Ok(known) => {
                // Only this catalog is confirmed (rule R6).
                known.extend(keeping::noted(&catalog, None, |_| true));
                requests.offsets().note_found(&catalog, known).await;
            }
            Err(error) => {
                tracing::warn!(%error, "acknowledged messages are kept until all broker groups name their readers");
            }
        }
        let known = subscriptions.as_ref().ok();
        let skipped = known.map(|known| keeping::skipped(&catalog, known)).unwrap_or_default();
        Kept { topics: keeping::needs(&catalog, known), skipped }
    }

    /// Whether only consumers and operators can end the messages of a topic.
    pub(super) fn contains(&self, topic: TopicId) -> bool {
        self.topics.contains_key(&topic)
    }

    /// Whether a trim of the topic must stop at the cursors, wherever they are when it is applied.
    pub(super) fn follows_cursors(&self, topic: TopicId) -> bool {
        matches!(self.topics.get(&topic), Some(Need::Unacknowledged(_)))
    }

    /// Lowers the new first offset of a queue to its first needed message. Blocks on the disk.
    pub(super) fn limit(&self, group: &Group, queue: QueueKey, first: u64) -> Result<u64, RetentionError> {
        if let Some((_, readers)) = self.skipped.get(&queue.topic) {
            let replica = group.replica();
            let machine = replica.broker();
            let offset = machine.first_message_from(queue, 0)?;
            let oldest = machine.place_of(queue, offset)?;
            let skips_it = |(consumer, start): &Reader| match machine.copied_start(*consumer, queue, *start) {
                Some(copied) => offset < copied,
                None => oldest.as_ref().is_some_and(|oldest| oldest.stored_ms < start.time_ms()),
            };
            if readers.iter().all(skips_it) {
                return Ok(0);
            }
        }
        match self.topics.get(&queue.topic) {
            None => Ok(first),
            Some(Need::Unacknowledged(readers)) => Ok(first.min(acked_below(group, queue, readers)?)),
            Some(Need::DeadLetters) => {
                let oldest = group.replica().broker().bounds(queue).0;
                first_open(group, queue, oldest, first)
            }
        }
    }
}

/// The offset below which all readers have acknowledged a queue; 0 if there is none.
fn acked_below(group: &Group, queue: QueueKey, readers: &[Reader]) -> Result<u64, RetentionError> {
    let mut offsets = Vec::new();
    for (consumer, start) in readers {
        offsets.push(group.replica().broker().lag(*consumer, queue, *start, false, 0)?.place.state.settled);
    }
    Ok(offsets.into_iter().min().unwrap_or(0))
}

/// The first dead letter from `from` on that nobody has handled, or `end` if there is none before it.
fn first_open(group: &Group, queue: QueueKey, mut from: u64, end: u64) -> Result<u64, RetentionError> {
    while from < end {
        let view = group.replica().broker().view(queue, from);
        let page = view.dead_letters(from, DEAD_LETTERS_PAGE_MAX)?;
        let handled = page.iter().take_while(|(row, _)| row.resent.is_some());
        from = handled.clone().last().map_or(from, |(row, _)| row.offset + 1);
        if handled.count() < DEAD_LETTERS_PAGE_MAX {
            break;
        }
    }
    Ok(from.min(end))
}
