//! Whether a promotion can take over a consumer group's progress in its topic of retries.
//!
//! That progress travels as one offset: the other cluster copies every retry from there on. A pull consumer has no other progress.
//! A consumer that leases can finish retries in any order, and can hold one that retention has taken out of the queue.

use machine::handover::{Cause, LeftBehind};
use machine::request::QueueState;

/// The reason why one offset does not describe the progress in a queue of the topic `retries`, if there is one. It stops the promotion
/// of `topic`, which the consumer group reads. The text must name that topic, because a promotion drops items with the same text.
pub(super) fn obstacle(topic: &str, group: &str, retries: &str, state: &QueueState) -> Option<LeftBehind> {
    if state.unsettled > 0 && state.settled < state.first {
        let count = state.retained.clamp(1, state.unsettled);
        let text = format!(
            "consumer group {group} needs {count} retries that retention has removed from {retries}, and they can be of topic \
             {topic}: let its consumers acknowledge them at the source"
        );
        return Some(LeftBehind { text, ..LeftBehind::new(topic, group, Cause::Deleted(count)) });
    }
    let without_message = state.gone.unsettled.saturating_sub(state.gone.unread);
    let finished = state.next.saturating_sub(state.settled).saturating_sub(state.unsettled + without_message);
    (finished > 0).then(|| {
        let text = format!(
            "consumer group {group} can get up to {finished} finished retries of topic {topic} again, because an earlier one in \
             {retries} is unacknowledged: let its consumers finish that one at the source, or accept the repeats with --now"
        );
        LeftBehind { text, ..LeftBehind::new(topic, group, Cause::Unacked) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_offset_is_enough_only_without_a_finished_or_a_removed_retry_after_it() {
        // The first offset of the queue, the first unacked one, the first unread one, and the number of unacked ones.
        for ((first, settled, next, unsettled), expected) in [
            ((0, 3, 3, 0), None),
            ((5, 3, 3, 0), None),
            ((0, 3, 6, 3), None),
            ((3, 3, 6, 3), None),
            ((0, 3, 6, 2), Some("group")),
            ((4, 3, 6, 3), Some("deleted")),
        ] {
            let state = QueueState { first, end: 9, settled, next, unsettled, ..QueueState::default() };
            let found = obstacle("jobs", "g", "%RETRY%g", &state);
            assert_eq!(found.as_ref().map(|item| item.kind.as_str()), expected, "{state:?}");
        }
    }
}
