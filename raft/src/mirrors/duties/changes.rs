//! Compares two inventories of a promotion: whether the source has come to rest, and which of its timers have changed.

use std::collections::BTreeMap;

use machine::handover::{Cause, LeftBehind};
use machine::names::TopicId;

use super::inventory::QueuePair;

/// The queues of copies, as the last answer of the source had them. See also [`keep_first_timers`].
pub(super) type Seen = BTreeMap<TopicId, Vec<QueuePair>>;

/// Whether the mirror has done its part for the queues of a copy. Queues with delayed messages can grow without a pause. Then it
/// is enough that no producer has changed them since the `earlier` inventory, and that the copy has all messages of that time.
pub(super) fn has_caught_up(pairs: &[QueuePair], earlier: Option<&[QueuePair]>) -> bool {
    if pairs.iter().all(|it| it.there.delayed == 0) {
        return pairs.iter().all(|it| it.next >= it.there.end);
    }
    let rests = |(now, then): (&QueuePair, &QueuePair)| {
        now.there.final_end() == then.there.final_end()
            && !now.there.has_other_timers_than(&then.there)
            && now.next >= then.there.end
    };
    earlier.is_some_and(|earlier| earlier.len() == pairs.len() && pairs.iter().zip(earlier).all(rests))
}

/// A later attempt does not read the timers again that an earlier one has taken over. So such a queue keeps the state of its timers
/// from before that attempt, for [`changed_timers`].
pub(super) fn keep_first_timers(queues: &mut Seen, seen: &Seen) {
    for (topic, pairs) in queues {
        for (now, then) in pairs.iter_mut().zip(seen.get(topic).into_iter().flatten()) {
            if now.has_begun {
                now.there.timers_changed_at = then.there.timers_changed_at;
                now.there.position = then.there.position;
            }
        }
    }
}

/// An item for each copy whose timers have changed at the source between two inventories.
pub(super) fn changed_timers(before: &Seen, after: &Seen) -> Vec<LeftBehind> {
    let item = |(topic, pairs): (&TopicId, &Vec<QueuePair>)| {
        let mut both = pairs.iter().zip(before.get(topic)?);
        let (changed, _) = both.find(|(now, then)| now.there.has_other_timers_than(&then.there))?;
        Some(LeftBehind::new(&changed.there.queue.topic, "", Cause::ChangedTimers))
    };
    after.iter().filter_map(item).collect()
}

#[cfg(test)]
mod tests {
    use super::super::source::{OwedQueue, SourceQueue};
    use super::*;

    fn pair(next: u64, end: u64, delayed: u64) -> [QueuePair; 1] {
        let queue = SourceQueue { topic: "orders".into(), original: 7, queue: 0, offset: 0 };
        let there = OwedQueue { queue, end, delayed, timers_changed_at: None, position: 0, kept_from: None };
        [QueuePair { there, next, has_begun: false }]
    }

    /// A copy with one queue, whose counts never change.
    fn timers(changed_at: Option<u64>, has_begun: bool) -> Seen {
        let [mut only] = pair(5, 5, 10);
        (only.there.timers_changed_at, only.has_begun) = (changed_at, has_begun);
        Seen::from([(TopicId(1), vec![only])])
    }

    #[test]
    fn a_replaced_timer_holds_up_a_promotion_or_is_listed() {
        let (first, replaced) = (timers(Some(100), false), timers(Some(200), true));
        let (earlier, later) = (first[&TopicId(1)].as_slice(), replaced[&TopicId(1)].as_slice());
        assert!(has_caught_up(earlier, Some(earlier)) && !has_caught_up(later, Some(earlier)));
        assert_eq!(changed_timers(&first, &replaced), [LeftBehind::new("orders", "", Cause::ChangedTimers)]);
        assert!(changed_timers(&first, &timers(Some(50), true)).is_empty(), "the source has restarted");
        assert!(changed_timers(&timers(None, false), &replaced).is_empty(), "the source was upgraded");
        for has_begun in [false, true] {
            let mut second = timers(Some(200), has_begun);
            keep_first_timers(&mut second, &first);
            assert_eq!(changed_timers(&second, &replaced).len(), usize::from(has_begun), "a second attempt");
        }
    }

    #[test]
    fn an_old_change_that_only_the_new_leader_remembers_is_not_listed() {
        let at = |changed_at, position| {
            let mut seen = timers(Some(changed_at), true);
            seen.values_mut().flatten().for_each(|pair| pair.there.position = position);
            seen
        };
        let (restarted, mut second) = (at(50, 300), at(200, 400));
        assert!(changed_timers(&restarted, &second).is_empty());
        keep_first_timers(&mut second, &restarted);
        assert_eq!(changed_timers(&second, &at(350, 400)).len(), 1, "a change between two attempts");
    }

    #[test]
    fn a_promotion_waits_for_producers_and_not_for_timers() {
        assert!(has_caught_up(&pair(5, 5, 0), None) && !has_caught_up(&pair(4, 5, 0), None));
        let earlier = pair(4, 5, 10);
        assert!(!has_caught_up(&pair(5, 5, 10), None));
        assert!(has_caught_up(&pair(6, 8, 7), Some(&earlier)));
        assert!(!has_caught_up(&pair(4, 8, 7), Some(&earlier)), "the mirror is behind");
        assert!(!has_caught_up(&pair(5, 5, 11), Some(&earlier)), "a producer still sends");
    }
}
