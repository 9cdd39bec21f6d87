//! Decides which part of the log the next packs cover.

use std::collections::BTreeMap;

use machine::TieredTopic;
use machine::limits::PACK_RANGE_BYTES_MAX;
use machine::names::TopicId;
use store::position::LogPosition;

const HOUR_MS: u64 = 60 * 60 * 1000;

/// The range of the next pack for topics whose messages are kept for about as long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Range {
    /// The retention class of its topics.
    pub class: u32,
    /// Where the packs of its topics end.
    pub from: LogPosition,
    /// The pack ends here or before.
    pub to: LogPosition,
    /// Its topics, ascending.
    pub topics: Vec<TopicId>,
}

/// Topics of a class share their packs. In other packs, messages would stay for longer than they are needed.
pub(super) fn retention_class(retention_ms: u64) -> u32 {
    (retention_ms / HOUR_MS).max(1).ilog2()
}

/// The next range of each class, up to the `end` of the log. A topic that was tiered later has its old messages packed alone,
/// until its packs have reached those of the others.
pub(super) fn ranges(
    tiered: &BTreeMap<TopicId, TieredTopic>,
    classes: &BTreeMap<TopicId, u32>,
    end: LogPosition,
) -> Vec<Range> {
    let mut by_class: BTreeMap<u32, Vec<(LogPosition, TopicId)>> = BTreeMap::new();
    for (topic, state) in tiered {
        // A topic that the catalog lacks is being deleted, or not known here yet.
        let Some(class) = classes.get(topic) else { continue };
        by_class.entry(*class).or_default().push((state.covered, *topic));
    }
    let next = by_class.into_iter().filter_map(|(class, topics)| {
        let from = topics.iter().map(|(covered, _)| *covered).min()?;
        let later = topics.iter().map(|(covered, _)| *covered).filter(|covered| *covered > from).min();
        let to = end.min(from + PACK_RANGE_BYTES_MAX).min(later.unwrap_or(end));
        let topics = topics.into_iter().filter(|(covered, _)| *covered == from).map(|(_, topic)| topic);
        (from < to).then(|| Range { class, from, to, topics: topics.collect() })
    });
    next.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_topic_catches_up_alone() {
        let covered = |at| TieredTopic { covered: LogPosition(at), ..TieredTopic::default() };
        let tiered = [(TopicId(1), covered(50)), (TopicId(2), covered(10)), (TopicId(3), covered(50))];
        let classes = [(TopicId(1), 3), (TopicId(2), 3), (TopicId(3), 9)].into();
        let found = ranges(&tiered.into(), &classes, LogPosition(70));
        let range = |class, from, to, topic| Range {
            class,
            from: LogPosition(from),
            to: LogPosition(to),
            topics: vec![TopicId(topic)],
        };
        assert_eq!(found, [range(3, 10, 50, 2), range(9, 50, 70, 3)]);
        assert_eq!(ranges(&tiered.into(), &classes, LogPosition(10)), []);
    }

    #[test]
    fn retention_times_of_a_like_length_are_one_class() {
        let days = |days: u64| retention_class(days * 24 * HOUR_MS);
        assert_eq!((days(365), days(400), days(3)), (13, 13, 6));
        assert_eq!(retention_class(0), 0);
    }
}
