//! Enforces `retention.log_bytes`. **The limit deletes messages only if that lets the log shrink.**

use std::collections::BTreeSet;
use std::sync::Arc;

use machine::names::{QueueKey, TopicId};
use store::position::LogPosition;
use tokio::time::Instant;

use super::plan::{Class, Rule};
use super::survey::{Classify, QueueClasses};
use super::{DeadBytes, Reclaiming, Rest};
use crate::duties::kept::Kept;
use crate::duties::retention::{RetentionError, RetentionPass, is_beyond};
use crate::group::Group;
use crate::limits::PINNED_REST_FACTOR;

/// The messages that [`RetentionPass::trim`] deletes before their time.
struct Trimmable {
    topics: BTreeSet<TopicId>,
    kept: Kept,
}

impl Classify for Trimmable {
    fn classes(&self, group: &Group, queue: QueueKey) -> Result<QueueClasses, RetentionError> {
        if !self.topics.contains(&queue.topic) {
            return Ok(QueueClasses::KEPT);
        }
        if !self.kept.contains(queue.topic) {
            return Ok(QueueClasses { finished_below: 0, rest: Class::Unread });
        }
        let (_, end) = group.replica().broker().bounds(queue);
        Ok(QueueClasses { finished_below: self.kept.limit(group, queue, end)?, rest: Class::Kept })
    }

    fn trims_at_once(&self) -> bool {
        true
    }
}

impl RetentionPass {
    /// The end of the last segment beyond the limit. `None` if there is none, or if the limit rests after a futile search.
    /// Only segments up to `ceiling` count, because later ones cannot be freed.
    pub(in crate::duties) fn beyond_limit(
        &self,
        state: &Reclaiming,
        ceiling: LogPosition,
    ) -> Option<LogPosition> {
        let (log, bytes) = (self.group.store.log(), self.duties.tuning.retention.log_bytes);
        let end = log.pointers().next_position;
        let floor = self.group.replica().broker().floor();
        let can_go = |at: &LogPosition| floor < *at && *at <= ceiling && is_beyond(*at, bytes, end);
        let last = log.segments().into_iter().filter_map(|segment| segment.end).rfind(can_go);
        last.filter(|_| state.limit.is_over())
    }

    /// Deletes the messages of the oldest segments below `beyond`, if those segments are then worth freeing, and takes the first
    /// step that frees them. The search for dead bytes has `begun` at that time, and found too few.
    pub(in crate::duties) async fn enforce_limit(
        &self,
        state: &mut Reclaiming,
        beyond: LogPosition,
        begun: Instant,
    ) -> Result<DeadBytes, RetentionError> {
        let trimmable: Arc<dyn Classify> = Arc::new(self.trimmable().await?);
        let segments = self.survey(beyond, Some(trimmable)).await?;
        let Some(all) = Rule::UNREAD.all_steps(&segments, self.room()) else {
            state.limit = Rest::after(begun, PINNED_REST_FACTOR);
            return Ok(DeadBytes::TooFew);
        };
        // Messages are trimmed by time, because log times ascend in each queue. Positions do not, once records were relocated.
        self.trim(all.newest_ms + 1).await?;
        // The trim spares a topic whose settings are not confirmed. Only a new survey keeps the copies bounded.
        self.catch_up().await?;
        let segments = self.survey(all.end, None).await?;
        let Some(step) = Rule::PINNED.step(&segments, self.room()) else { return Ok(DeadBytes::TooFew) };
        let has_risen = self.free_below(step.end).await?;
        Ok(if has_risen { DeadBytes::Freed } else { DeadBytes::Blocked })
    }

    async fn trimmable(&self) -> Result<Trimmable, RetentionError> {
        let confirmed =
            self.duties.requests.catalog_for_deletion().await.map_err(RetentionError::Unconfirmed)?;
        let kept = Kept::find(&self.duties.requests, &confirmed.catalog).await;
        let mut topics = BTreeSet::new();
        for topic in confirmed.catalog.topics.values() {
            let is_tiered = topic.settings.is_tiered() || self.group.replica().broker().is_tiered(topic.id);
            if !is_tiered && !topic.settings.is_compacted() {
                topics.insert(topic.id);
            }
        }
        Ok(Trimmable { topics, kept })
    }
}
