//! Decides how much of a log's start to free. No I/O.

use store::position::LogPosition;

/// The kinds of bytes in a log, in the order in which they are deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// No message uses them.
    #[default]
    Dead,
    /// Messages that no consumer group will get: see [`super::finished`].
    Finished,
    /// Other messages in queues.
    Unread,
    /// Messages that no full disk deletes: delayed, half and retained ones, those of compacted and tiered topics, and those that stay
    /// until they are acknowledged.
    Kept,
}

/// The messages in a sealed segment.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    /// The position after the segment.
    pub end: LogPosition,
    /// Its size.
    pub bytes: u64,
    /// The log time of its last entry. For the limit of a log, the time of its newest deletable message if that is later.
    pub newest_ms: u64,
    /// The bytes and the number of the records of each class.
    pub records: [(u64, u64); 4],
    /// The highest class with a record that the feature level does not allow to relocate.
    pub fixed: Class,
}

impl Contents {
    pub(super) fn add(&mut self, class: Class, length: u32, times: u64) {
        let (bytes, count) = &mut self.records[class as usize];
        *bytes += u64::from(length) * times;
        *count += times;
    }

    /// The bytes that it costs to relocate the records that a rule does not delete.
    fn cost(&self, rule: &Rule) -> u64 {
        let left = self.records.iter().skip(rule.deletes as usize + 1);
        let (bytes, count) = left.fold((0, 0), |sum, more| (sum.0 + more.0, sum.1 + more.1));
        // An estimate above the segment's size stays: another segment's is too low by as much.
        (bytes + count * rule.record_bytes).min(self.bytes).max(bytes)
    }
}

/// When it is worth it to free segments.
pub(super) struct Rule {
    /// This class and those before it are deleted. The others are relocated.
    pub deletes: Class,
    /// At least one in this number of bytes must become free.
    one_in: i64,
    /// The cost of a record beside its length.
    record_bytes: u64,
    /// Whether the gain must be nearly a segment. Retention alone always leaves a part of the oldest one dead, and the rest
    /// expires soon.
    needs_segment: bool,
}

/// About the bytes of a record's command and of its pin.
const RECORD_BYTES: u64 = 160;
/// More than the commands that deliver a message. Those alone must not make a log of small messages worth copying.
const DELIVERED_RECORD_BYTES: u64 = 1024;

impl Rule {
    /// For segments that only pinned records need.
    pub(super) const PINNED: Rule = Rule::of(Class::Dead, 2, 0);
    /// For segments that queues need, too.
    pub(super) const QUEUED: Rule =
        Rule { needs_segment: true, ..Rule::of(Class::Dead, 2, DELIVERED_RECORD_BYTES) };
    /// The first choice on a full disk.
    pub(super) const DEAD: Rule = Rule::of(Class::Dead, 8, DELIVERED_RECORD_BYTES);
    /// The second choice.
    pub(super) const FINISHED: Rule = Rule::of(Class::Finished, 8, RECORD_BYTES);
    /// The last choice of a node that refuses: much copying is better than no new messages.
    pub(super) const SCARCE: Rule = Rule::of(Class::Finished, 32, RECORD_BYTES);
    /// The last choice of a node that deletes, and the rule of `retention.log_bytes`. After its deletions the segments must be
    /// worth a step of [`Rule::PINNED`].
    pub(super) const UNREAD: Rule = Rule::of(Class::Unread, 2, 0);

    const fn of(deletes: Class, one_in: i64, record_bytes: u64) -> Rule {
        Rule { deletes, one_in, record_bytes, needs_segment: false }
    }

    /// The next step, if it is worth one. It relocates at most `room` bytes, and about one segment.
    pub(super) fn step(&self, segments: &[Contents], room: u64) -> Option<Step> {
        let worth = &segments[..self.worth(segments)?];
        let (mut cost, most) = (0, room.min(worth[0].bytes));
        let fits = |segment: &&Contents| {
            cost += segment.cost(self).min(segment.bytes);
            cost <= most
        };
        let last = worth.iter().take_while(fits).last()?;
        Some(Step { deletes: self.deletes, end: last.end, newest_ms: last.newest_ms })
    }

    /// The steps with the best gain as one, if there is `room` for the first of them.
    pub(super) fn all_steps(&self, segments: &[Contents], room: u64) -> Option<Step> {
        self.step(segments, room)?;
        let (_, count) = self.paying(segments).max()?;
        let newest_ms = segments[..count].iter().map(|segment| segment.newest_ms).max()?;
        Some(Step { deletes: self.deletes, end: segments[count - 1].end, newest_ms })
    }

    /// The number of segments to free: those with the best gain, or as few as possible if messages are deleted.
    fn worth(&self, segments: &[Contents]) -> Option<usize> {
        let mut paying = self.paying(segments);
        let chosen = if self.deletes == Class::Dead { paying.max() } else { paying.next() };
        chosen.map(|(_, count)| count)
    }

    /// The gain and the number of the first segments, for each number that is worth freeing.
    fn paying(&self, segments: &[Contents]) -> impl Iterator<Item = (i64, usize)> {
        let first = segments.first().filter(|_| self.needs_segment);
        let least = first.map_or(0, |first| first.bytes as i64 / 8 * 7);
        let movable = segments.iter().take_while(move |segment| segment.fixed <= self.deletes);
        let gains = movable.scan(0, move |gain, segment| {
            let bytes = segment.bytes as i64;
            *gain += (bytes - segment.cost(self) as i64) * self.one_in - bytes;
            Some(*gain)
        });
        gains.zip(1..).filter(move |(gain, _)| *gain >= least)
    }
}

/// Frees the log below a position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    /// See [`Rule::deletes`].
    pub deletes: Class,
    /// The new floor.
    pub end: LogPosition,
    /// The latest [`Contents::newest_ms`] below it.
    pub newest_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Segments of 100 MiB that end at 1, 2, ..., with these MiB of a class.
    fn log(class: Class, used: &[u64]) -> Vec<Contents> {
        let segment = |(used, end): (&u64, u64)| {
            let mut segment = Contents { end: LogPosition(end), bytes: 100 * MIB, ..Contents::default() };
            segment.add(class, MIB as u32, *used);
            segment
        };
        used.iter().zip(1..).map(segment).collect()
    }

    fn end(rule: &Rule, log: &[Contents]) -> Option<u64> {
        rule.step(log, u64::MAX).map(|step| step.end.0)
    }

    #[test]
    fn messages_move_only_to_free_dead_bytes_among_or_after_them() {
        let moved = |used: &[u64]| end(&Rule::QUEUED, &log(Class::Unread, used));
        assert_eq!(moved(&[1, 0, 0, 100]), Some(3));
        assert_eq!(moved(&[100, 100, 0, 0, 0]), Some(1), "a step copies one segment");
        assert_eq!(moved(&[30, 100, 100]), None, "retention is in the middle of the first one");
        assert_eq!(moved(&[100, 100, 0]), None);
        assert_eq!(end(&Rule::DEAD, &log(Class::Unread, &[100, 100, 0])), Some(1));
    }

    #[test]
    fn the_commands_between_small_messages_are_not_worth_a_copy() {
        let mut small = log(Class::Unread, &[0; 9]);
        small.iter_mut().for_each(|segment| segment.add(Class::Unread, 100, 200_000));
        assert_eq!((end(&Rule::QUEUED, &small), end(&Rule::DEAD, &small)), (None, None));
    }

    #[test]
    fn each_rule_deletes_only_its_classes_and_as_little_as_it_can() {
        let rules = [Rule::DEAD, Rule::FINISHED, Rule::SCARCE, Rule::UNREAD];
        let ends = |class| rules.each_ref().map(|rule| end(rule, &log(class, &[100, 100])));
        assert_eq!(ends(Class::Finished), [None, Some(1), Some(1), Some(1)]);
        assert_eq!(ends(Class::Unread), [None, None, None, Some(1)]);
        assert_eq!(ends(Class::Kept), [None; 4]);
    }

    #[test]
    fn the_limit_of_a_log_ends_at_the_last_segment_that_pays() {
        let all =
            |kept: &[u64], room| Rule::UNREAD.all_steps(&log(Class::Kept, kept), room).map(|it| it.end.0);
        assert_eq!(all(&[90, 0, 0, 90], u64::MAX), Some(3));
        assert_eq!(all(&[90, 0, 0, 90], 0), None);
        assert_eq!(all(&[90, 90], u64::MAX), None);
    }

    #[test]
    fn a_step_needs_room_and_records_that_can_move() {
        let mut log = log(Class::Unread, &[0, 10, 0]);
        assert_eq!(Rule::DEAD.step(&log, 5 * MIB).map(|step| step.end.0), Some(1));
        log[1].fixed = Class::Unread;
        assert_eq!(end(&Rule::DEAD, &log), Some(1));
    }
}
