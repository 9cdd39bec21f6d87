//! Counts the messages that a reset would deliver again in one queue.

use machine::query::QueuePlace;
use proto::admin::ResetEffect;

/// The effect of moving a cursor to `to`, which is between the queue's first offset and its end, and skips `skipped` messages.
pub(super) fn reset_effect(queue: u32, place: &QueuePlace, to: u64, skipped: u64) -> ResetEffect {
    let state = place.state;
    let read_after = state.next.saturating_sub(to);
    // Only the number of unacked messages and the first of them are known, so their number before `to` has two limits.
    let most = state.unsettled.min(to.saturating_sub(state.settled));
    let least = state.unsettled.saturating_sub(read_after).max(most.min(1));

    // The gaps of compaction are counted from the first offset on, and an unacked message can be older than that offset.
    let gaps_after =
        if to == state.first { state.gone.in_queue.saturating_sub(state.gone.unread) } else { 0 };
    let has_uncounted_gaps = state.gone.in_queue > 0 && state.first < to && to < state.end;
    let has_expired = state.unsettled > 0 && state.settled < state.first;

    let acked_after = read_after.saturating_sub(gaps_after + state.unsettled - most);
    ResetEffect {
        queue,
        delivered_again: if place.begun { acked_after } else { 0 },
        skipped,
        at_most: least < most || has_uncounted_gaps || has_expired,
    }
}

#[cfg(test)]
mod tests {
    use machine::request::QueueState;

    use super::*;

    /// The effect in a queue with twelve messages, of which ten were read.
    fn effect(unacked: &[u64], to: u64) -> (u64, bool) {
        let (settled, unsettled) = (unacked.first().copied().unwrap_or(10), unacked.len() as u64);
        let state = QueueState { end: 12, next: 10, settled, unsettled, ..QueueState::default() };
        let effect = reset_effect(0, &QueuePlace { state, begun: true }, to, 0);
        (effect.delivered_again, effect.at_most)
    }

    #[test]
    fn the_numbers_are_exact_or_marked_as_upper_limits() {
        for set in 0..1u32 << 10 {
            let unacked: Vec<u64> = (0..10u64).filter(|offset| set & (1u32 << *offset) != 0).collect();
            for to in 0..=12u64 {
                let again = (to..10).filter(|offset| !unacked.contains(offset)).count() as u64;
                let said = effect(&unacked, to);
                if said.1 {
                    assert!(unacked.len() > 1 && 0 < to && to < 10, "{unacked:?} to {to} must be exact");
                    assert!(said.0 >= again, "{unacked:?} to {to}: {said:?}");
                } else {
                    assert_eq!(said, (again, false), "{unacked:?} to {to}");
                }
            }
        }
    }
}
