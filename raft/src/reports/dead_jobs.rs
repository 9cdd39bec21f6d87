//! Counts the open dead letters of a consumer group by the topic that they came from. The tables have no such sums.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use machine::names::{QueueKey, TopicId};
use store::tables::consumers::dead_letter::DeadLetterRow;

use crate::group::Group;

/// The dead letters in one queue that nobody has retried, sent again or discarded.
#[derive(Debug, Default)]
pub(super) struct OpenLetters {
    pub by_topic: BTreeMap<TopicId, u64>,
    /// Copies that consumers of RocketMQ 4 have sent. Only their records name their topic.
    pub copies: u64,
    /// Number of dead letters that were read, also handled ones.
    pub read: u64,
    /// Some were not read.
    pub is_cut: bool,
}

/// Counts among the newest `max` dead letters of a queue. May block on the disk.
pub(super) fn open_letters(group: &Group, queue: QueueKey, max: u64) -> OpenLetters {
    let (first, end) = group.replica().broker().bounds(queue);
    let from = first.max(end.saturating_sub(max));
    let mut open = OpenLetters { read: end - from, is_cut: first < from, ..OpenLetters::default() };
    if from == end {
        return open;
    }
    let tables = group.replica().tables().clone();
    let mut rows = 0;
    let scanned = DeadLetterRow::scan(&tables, (queue.topic.0, queue.number), from, |row| {
        if row.offset >= end {
            return ControlFlow::Break(());
        }
        rows += 1;
        if row.resent.is_none() {
            *open.by_topic.entry(TopicId(row.from.0)).or_default() += 1;
        }
        ControlFlow::Continue(())
    });
    // An open copy has no row. Neither has a dead letter that retention has deleted meanwhile.
    let is_whole = scanned.is_ok() && group.replica().broker().bounds(queue).0 <= from;
    match is_whole {
        true => open.copies = open.read - rows,
        false => open.is_cut = true,
    }
    open
}
