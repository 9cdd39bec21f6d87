//! Leaves out messages that expired before their upload, because the object store was away for longer than they are kept.
//!
//! Most topics do not need this: the floor of the log follows the first messages of their queues. But a topic with delays pins
//! all of its records. Then the floor cannot rise above the end of the last pack.

use machine::command::{BeginPack, encode_begin_pack, encode_finish_pack};
use machine::names::TopicId;
use store::position::LogPosition;
use store::tables::pinned::PinOwner;

use super::ranges::Range;
use super::{Pass, PassError, ROUNDS_A_PASS};
use crate::duties::pinned::pinned_page;
use crate::group::Group;
use crate::limits::QUEUES_AT_ONCE;
use crate::requests::ask::{AskError, blocking, failed};

impl Pass<'_> {
    /// Covers segments by packs without records, as long as no message of their topics is needed there.
    pub(super) async fn skip_expired(&self) -> Result<(), PassError> {
        for _ in 0..ROUNDS_A_PASS {
            let mut has_skipped = false;
            for range in self.ranges(self.applied_end().await?) {
                has_skipped |= self.skip_segment(range).await?;
            }
            if !has_skipped {
                break;
            }
        }
        Ok(())
    }

    /// Covers the first segment of a range, if nothing there is needed.
    async fn skip_segment(&self, range: Range) -> Result<bool, PassError> {
        let Range { from, to, topics, .. } = range;
        let ends = self.group.store.log().segments().into_iter().filter_map(|segment| segment.end);
        let Some(end) = ends.filter(|end| *end > from).min() else { return Ok(false) };
        let to = to.min(end);
        let (group, wanted) = (self.group.clone(), topics.clone());
        if blocking(move || is_needed(&group, &wanted, from, to)).await? {
            return Ok(false);
        }
        let number = self.group.replica().broker().next_pack();
        let topic_bytes = vec![0; topics.len()];
        // If it is cancelled, its name is deleted. That must not be the name of a pack that a copy of this cluster has written.
        let begin = BeginPack { number, cluster: self.alias(), from, to, topics };
        self.submit(encode_begin_pack(&begin)).await?;
        self.submit(encode_finish_pack(number, 0, &topic_bytes)).await?;
        tracing::debug!(group = %self.group.id, %from, %to, "no message is left to upload");
        Ok(true)
    }
}

/// Whether a queue of these topics needs a record in a range of the log. Timers and half messages may belong to any topic. Blocks
/// on the disk.
fn is_needed(
    group: &Group,
    topics: &[TopicId],
    from: LogPosition,
    to: LogPosition,
) -> Result<bool, AskError> {
    for topic in topics {
        let lowest = loop {
            // Each step locks the state machine anew, so that others can use it between two steps.
            let look = group.replica().broker_mut().lowest_of_tiered(*topic, QUEUES_AT_ONCE);
            if let Some(lowest) = look.map_err(failed)? {
                break lowest;
            }
        };
        if lowest.is_some_and(|lowest| lowest < to) {
            return Ok(true);
        }
    }
    let mut next = Some(from);
    while let Some(from) = next {
        let page;
        (page, next) = pinned_page(group, from, to).map_err(failed)?;
        let is_of_topics = |owner: PinOwner| match owner {
            PinOwner::Entry { queue, .. } | PinOwner::Retained { queue, .. } => {
                topics.contains(&TopicId(queue.0))
            }
            PinOwner::Timer { .. } | PinOwner::Half { .. } => true,
        };
        if page.iter().any(|record| record.in_use && is_of_topics(record.key.owner)) {
            return Ok(true);
        }
    }
    Ok(false)
}
