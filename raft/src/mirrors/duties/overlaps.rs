//! Lets a mirror with a backlog compare its last messages without another call: each read begins one message earlier.
//!
//! A source answers such a read at once, even if it has nothing new. So a mirror that has caught up reads without overlaps.

use std::collections::{BTreeMap, BTreeSet};

use machine::names::QueueKey;

use super::source::{QueueRead, SourceQueue};
use super::tails::Mark;
use crate::limits::MIRROR_OVERLAP_DIVISOR;

/// The queues that have got messages during the present backlog.
#[derive(Default)]
pub(super) struct Overlaps(BTreeSet<QueueKey>);

/// The read of one queue.
pub(super) struct Overlap {
    key: QueueKey,
    /// The end of the copy.
    end: u64,
    /// The message before that end, if the read includes it.
    mark: Option<Mark>,
}

impl Overlap {
    /// The first offset to read.
    pub fn offset(&self) -> u64 {
        self.mark.map_or(self.end, |mark| mark.offset)
    }

    /// Changes an answer into one for the end of the copy. Returns whether it began with the last message of the copy.
    pub fn cut(&self, read: &mut QueueRead) -> bool {
        let Some(mark) = self.mark else { return false };
        read.next = read.next.max(self.end);
        read.left_out.retain(|(offset, _)| *offset >= self.end);
        if read.messages.first().is_none_or(|first| first.offset != mark.offset) {
            return false;
        }
        let first = read.messages.remove(0);
        if read.messages.is_empty() {
            read.age_ms = 0;
        }
        Mark::of(first.offset, &first.record).is_some_and(|there| there.identity == mark.identity)
    }
}

impl Overlaps {
    /// Chooses the overlaps of a read. `last` has the last message of each queue.
    pub fn plan<'a>(
        &self,
        queues: impl Iterator<Item = (QueueKey, &'a SourceQueue)>,
        last: &BTreeMap<QueueKey, Mark>,
        max_bytes: u64,
    ) -> Vec<Overlap> {
        let (mut room, mut overlaps) = (max_bytes / MIRROR_OVERLAP_DIVISOR, Vec::new());
        for (key, queue) in queues {
            let fits = |mark: &Mark| mark.offset + 1 == queue.offset && mark.bytes <= room;
            let mark = last.get(&key).copied().filter(|_| self.0.contains(&key)).filter(fits);
            room -= mark.map_or(0, |mark| mark.bytes);
            overlaps.push(Overlap { key, end: queue.offset, mark });
        }
        overlaps
    }

    /// Notes the answers of a read, before they are cut.
    pub fn note(&mut self, overlaps: &[Overlap], found: &[QueueRead]) {
        let (mut has_moved, mut is_behind) = (false, false);
        for (overlap, read) in overlaps.iter().zip(found) {
            is_behind |= read.next.max(overlap.end) < read.end;
            if read.next > overlap.end {
                has_moved = true;
                self.0.insert(overlap.key);
            } else if read.next == overlap.end && read.next < read.end {
                // The overlap may have taken the turn of a long message.
                self.0.remove(&overlap.key);
            }
        }
        if !has_moved || !is_behind {
            self.0.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::names::TopicId;

    use super::super::tails::tests::message;
    use super::*;

    const KEY: QueueKey = QueueKey { topic: TopicId(1), number: 0 };

    /// The next read of a copy that ends with `a` at offset 4, after an answer with this `next` and `end` for offset 3.
    fn after(next: u64, end: u64, max_bytes: u64) -> Overlap {
        let mut overlaps = Overlaps::default();
        let read = QueueRead { next, end, ..QueueRead::default() };
        overlaps.note(&[Overlap { key: KEY, end: 3, mark: None }], &[read]);
        let last = BTreeMap::from([(KEY, Mark::of(4, &message(4, "a").record).unwrap())]);
        let queue = SourceQueue { topic: "orders".into(), original: 7, queue: 0, offset: 5 };
        overlaps.plan([(KEY, &queue)].into_iter(), &last, max_bytes).remove(0)
    }

    #[test]
    fn only_a_backlog_that_moves_is_read_with_an_overlap() {
        assert_eq!(after(5, 9, 1 << 20).offset(), 4);
        assert_eq!(after(5, 5, 1 << 20).offset(), 5, "the source must wait for a message");
        assert_eq!(after(3, 9, 1 << 20).offset(), 5, "the last read has brought nothing");
        assert_eq!(after(5, 9, 0).offset(), 5, "the read has no room");
    }

    #[test]
    fn an_overlap_is_compared_and_never_appended() {
        for (first, is_same) in [(Some("a"), true), (Some("other"), false), (None, false)] {
            let messages = first.map(|id| message(4, id)).into_iter().chain([message(5, "b")]).collect();
            let mut read = QueueRead { next: 6, end: 9, messages, ..QueueRead::default() };
            assert_eq!(after(5, 9, 1 << 20).cut(&mut read), is_same, "{first:?}");
            assert_eq!((read.messages.len(), read.messages[0].offset, read.next), (1, 5, 6));
        }
    }
}
