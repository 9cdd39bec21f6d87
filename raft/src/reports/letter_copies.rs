//! Counts the dead letters that are [copies](machine::request::DeadLetter::is_copy). The state machine stores a copy like any other
//! message, so the node that accepted it counts it. That node may have no replica of the broker group.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use machine::limits::BROKER_GROUPS_MAX;
use machine::names::{ConsumerGroupId, RaftGroupId, TopicId};
use replication::limits::DEAD_LETTER_COUNTS;

use crate::measure::{Tally, tally};
use crate::reports::Reports;

/// Counts since the start of the process.
pub(super) struct LetterCopies {
    /// By topic and consumer group.
    pub(super) by_origin: Tally<1>,
    /// By the number of the broker group.
    by_group: Box<[AtomicU64]>,
}

impl LetterCopies {
    pub(super) fn new() -> LetterCopies {
        LetterCopies {
            by_origin: Tally::new(DEAD_LETTER_COUNTS),
            by_group: (0..=BROKER_GROUPS_MAX).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// The counts of these broker groups. A count of 0 is included: an alert sees no increase in the first value of a series.
    pub(super) fn of_groups(&self, groups: &[RaftGroupId]) -> BTreeMap<RaftGroupId, u64> {
        groups.iter().map(|group| (*group, self.of_group(*group).load(Ordering::Relaxed))).collect()
    }

    fn of_group(&self, group: RaftGroupId) -> &AtomicU64 {
        self.by_group.get(group.0 as usize).expect("group numbers end at BROKER_GROUPS_MAX")
    }
}

impl Reports {
    /// Counts a copy that this node has stored as a dead letter in a broker group. `origin`: the topic of its original.
    pub fn count_letter_copy(&self, group: RaftGroupId, origin: TopicId, consumer: ConsumerGroupId) {
        self.letter_copies.by_origin.add(tally::key(origin.0, consumer.0), [1]);
        self.letter_copies.of_group(group).fetch_add(1, Ordering::Relaxed);
    }
}
