//! Bounds the lists in the requests of other clusters' mirrors. An entry of a few bytes can add a hundred bytes to the answer, and an
//! answer counts towards the node's limits only after it is built. So the lists are checked first.

use std::collections::HashSet;

use broker::Fault;
use proto::admin::SourceQueues;
use raft::limits::MIRROR_CURSOR_QUEUES;

use crate::limits::{SOURCE_CURSORS_MAX, SOURCE_PATTERNS_MAX, SOURCE_REPEATS_MAX, SOURCE_TOPICS_MAX};

/// Each pattern is compared with every name in the catalog.
pub(super) fn check_patterns(patterns: &[String]) -> Result<(), Fault> {
    if patterns.len() > SOURCE_PATTERNS_MAX {
        return Err(Fault::BadRequest(errors::text!(
            "a list has at most {SOURCE_PATTERNS_MAX} patterns: end a pattern with * to select more names"
        )));
    }
    Ok(())
}

/// A mirror can have any number of different queues, so only the limit on parsed lists bounds those.
pub(super) fn check_queues(topics: &[SourceQueues]) -> Result<(), Fault> {
    if topics.len() > SOURCE_TOPICS_MAX {
        return Err(Fault::BadRequest(errors::text!(
            "a request names at most {SOURCE_TOPICS_MAX} topics: split it"
        )));
    }
    let queues = topics.iter().flat_map(|topic| topic.queues.iter().map(|number| (topic.id, *number)));
    let mut seen = HashSet::new();
    if queues.filter(|queue| !seen.insert(*queue)).nth(SOURCE_REPEATS_MAX).is_some() {
        return Err(Fault::BadRequest(errors::text!(
            "a request repeats queues more than {SOURCE_REPEATS_MAX} times: name each queue once"
        )));
    }
    Ok(())
}

/// An answer can have each queue once for each consumer group. A mirror cannot split its consumer groups, so its request always passes.
pub(super) fn check_cursors(queues: usize, consumer_groups: usize) -> Result<(), Fault> {
    if queues > MIRROR_CURSOR_QUEUES && queues.saturating_mul(consumer_groups) > SOURCE_CURSORS_MAX {
        return Err(Fault::BadRequest(errors::text!(
            "a request reads at most {SOURCE_CURSORS_MAX} cursors: name at most {MIRROR_CURSOR_QUEUES} queues, or fewer consumer groups"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_may_have_any_number_of_consumer_groups() {
        assert!(check_cursors(MIRROR_CURSOR_QUEUES, 1_000_000).is_ok());
        assert!(check_cursors(MIRROR_CURSOR_QUEUES + 1, 1_000_000).is_err());
    }
}
