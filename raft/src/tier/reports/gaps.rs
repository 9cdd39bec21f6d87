//! Finds the offsets of the messages in missing objects, so that an operator can move consumer groups past them.
//!
//! A node never skips these messages by itself: an operator may still restore the object. The search reads the indexes of this
//! node's own replica. The position of a delayed message is older than those of its neighbours, so a binary search would be wrong.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use machine::catalog::Catalog;
use machine::names::{QueueKey, RaftGroupId, TopicId};
use store::position::LogPosition;
use tokio::time::Instant;

use super::Tier;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{TIER_GAP_CONSUMERS_MAX, TIER_GAP_SCAN_MESSAGES, TIER_GAPS_MAX};
use crate::requests::ask::{AskError, blocking, failed};
use crate::requests::pull::look;

/// Neighbouring messages of a queue that are in missing objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierGap {
    /// The name of the topic.
    pub topic: String,
    /// The number of the queue.
    pub queue: u32,
    /// Their offsets.
    pub offsets: Range<u64>,
    /// The consumer groups whose first unacknowledged message is one of them.
    pub consumers: Vec<String>,
}

/// The messages of tiered topics that are in missing objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierGaps {
    /// Ascending by topic, queue and offset.
    pub found: Vec<TierGap>,
    /// Whether the search ended within its limits. That needs a replica on this node.
    pub is_complete: bool,
}

/// For each topic, the ranges of the log that only missing objects have, ascending.
type Lost = BTreeMap<TopicId, Vec<Range<LogPosition>>>;

/// The search in one queue.
#[derive(Default)]
struct Scan {
    next: u64,
    /// The unreadable offsets before `next`, if no readable message has followed them yet.
    open: Option<Range<u64>>,
    /// The gaps whose ends are known.
    closed: Vec<Range<u64>>,
    /// Messages in a row that are newer than all missing objects.
    newer: usize,
    is_over: bool,
}

impl Scan {
    /// Checks the next messages. Blocks on the disk.
    fn step(&mut self, group: &Group, queue: QueueKey, lost: &[Range<LogPosition>]) -> Result<(), AskError> {
        let mut seen = 0;
        look(group, queue, self.next, |view| {
            view.walk(self.next, |place, _| {
                let range = lost.get(lost.partition_point(|range| range.end <= place.position));
                self.newer = if range.is_none() { self.newer + 1 } else { 0 };
                self.next = place.offset + 1;
                if range.is_some_and(|range| range.contains(&place.position)) {
                    let start = self.open.take().map_or(place.offset, |open| open.start);
                    self.open = Some(start..self.next);
                } else {
                    self.closed.extend(self.open.take());
                }
                seen += 1;
                if seen < TIER_GAP_SCAN_MESSAGES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })
        })?;
        self.is_over = seen < TIER_GAP_SCAN_MESSAGES || self.newer >= TIER_GAP_SCAN_MESSAGES;
        if self.is_over {
            self.closed.extend(self.open.take());
        }
        Ok(())
    }
}

impl Tier<'_> {
    /// The messages in the objects that [`Tier::compare`] has found missing, as far as the search gets until the deadline.
    pub async fn gaps(self, group: RaftGroupId, missing: &[String], deadline: Instant) -> TierGaps {
        let Some(replica) = self.router.groups.get(group) else { return TierGaps::default() };
        let numbers: Vec<u64> =
            missing.iter().filter_map(|name| name.rsplit_once('/')?.1.parse().ok()).collect();
        let (catalog, mut found) = (self.router.catalog.latest(), Vec::new());
        let searched = Box::pin(search(replica, &catalog, numbers, deadline, &mut found)).await;
        if let Err(error) = &searched {
            tracing::debug!(%group, %error, "cannot find the messages of missing objects");
        }
        TierGaps { found, is_complete: matches!(searched, Ok(true)) }
    }
}

/// Adds the gaps that these packs leave to `found`. Returns whether the search ended within its limits.
async fn search(
    group: &Group,
    catalog: &Catalog,
    packs: Vec<u64>,
    deadline: Instant,
    found: &mut Vec<TierGap>,
) -> Result<bool, AskError> {
    let held = group.clone();
    let lost = blocking(move || lost_with(&held, &packs)).await?;
    for (topic, ranges) in lost {
        // A topic that is being deleted has no name.
        let Some(topic) = catalog.topic_by_id(topic) else { continue };
        let queues: Vec<QueueKey> = topic.queues_of(group.id).collect();
        for queue in queues {
            let mut scan = Scan::default();
            while !scan.is_over {
                if Instant::now() >= deadline {
                    return Ok(false);
                }
                let (held, ranges) = (group.clone(), ranges.clone());
                scan = blocking(move || {
                    scan.step(&held, queue, &ranges)?;
                    Ok(scan)
                })
                .await?;
                for offsets in std::mem::take(&mut scan.closed) {
                    if found.len() >= TIER_GAPS_MAX {
                        return Ok(false);
                    }
                    let consumers = waiting_in(group, catalog, queue, &offsets);
                    found.push(TierGap {
                        topic: topic.name.clone(),
                        queue: queue.number,
                        offsets,
                        consumers,
                    });
                }
            }
        }
    }
    Ok(true)
}

/// The ranges of these packs, whose numbers ascend. The packs of a topic follow each other in the log. Blocks on the disk.
fn lost_with(group: &Group, packs: &[u64]) -> Result<Lost, AskError> {
    let mut lost = Lost::new();
    for number in packs {
        let ranges = group.replica().broker().only_in_pack(*number).map_err(failed)?;
        for (topic, range) in ranges {
            lost.entry(topic).or_default().push(range);
        }
    }
    Ok(lost)
}

/// The consumer groups that skip no readable message if they move to the end of a gap.
fn waiting_in(group: &Group, catalog: &Catalog, queue: QueueKey, offsets: &Range<u64>) -> Vec<String> {
    let replica = group.replica();
    let waiting = catalog.consumers.values().filter(|consumer| {
        let place = replica.broker().queue_place(queue, Some(consumer.id));
        place.begun && offsets.contains(&place.state.settled.max(place.state.first))
    });
    waiting.take(TIER_GAP_CONSUMERS_MAX).map(|consumer| consumer.name.clone()).collect()
}
