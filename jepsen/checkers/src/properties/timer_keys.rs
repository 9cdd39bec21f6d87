//! Timer keys: a delayed message that was replaced or cancelled is never delivered, and the last one of its key is delivered
//! once. Part of [`crate::properties::delay`], which also checks that it is neither early nor late.

use crate::evidence::{Evidence, MessageNumber, Replaced, Seen, Source, ns, seconds};
use crate::history::{Drained, Outcome, Symbol};
use crate::verdict::{Tally, Verdict};

/// Checks only the timer keys of a history. [`crate::Property::Delay`] includes this check.
pub fn check(evidence: &Evidence<'_>) -> Verdict {
    let mut tally = Tally::default();
    look(evidence, &mut tally);
    tally.verdict("no message with a timer key was replaced, cancelled or due")
}

pub(crate) fn look(evidence: &Evidence<'_>, tally: &mut Tally) {
    for number in 0..evidence.messages.len() as MessageNumber {
        let Some(key) = evidence.timer_key(number) else { continue };
        let timer = Timer { evidence, number, key };
        let message = &evidence.messages[number as usize];
        match (message.replaced, message.recalled) {
            (Replaced::At(at_ns), _) => timer.must_be_gone("replaced", at_ns, tally),
            (_, Some((at_ns, Outcome::Ok))) => timer.must_be_gone("cancelled", at_ns, tally),
            (Replaced::No, None) => timer.must_be_delivered(tally),
            _ => {}
        }
        let copies = timer.visible().filter(|seen| seen.source == Source::Stored).count();
        if copies > 1 {
            tally.violated(None, || format!("{} is in its topic {copies} times", timer.name()));
        }
    }
}

struct Timer<'e, 'h> {
    evidence: &'e Evidence<'h>,
    number: MessageNumber,
    key: Symbol,
}

impl Timer<'_, '_> {
    fn name(&self) -> String {
        format!("message {} with timer key {}", self.evidence.id(self.number), self.evidence.text(self.key))
    }

    fn visible(&self) -> impl Iterator<Item = &Seen> {
        let is_in_queue =
            |seen: &&Seen| matches!(seen.source, Source::Delivery | Source::Pull | Source::Stored);
        self.evidence.seen_of(self.number).filter(is_in_queue)
    }

    /// Whether a consumer group received its whole topic, after the time at which it was due.
    fn is_overdue(&self) -> bool {
        let evidence = self.evidence;
        let Some((send, due)) = evidence.first_send(self.number).zip(evidence.due(self.number)) else {
            return false;
        };
        let tolerance_ns = ns(evidence.history.header.rules.clock_tolerance_ms);
        let due_ns = evidence.run_ns(due.latest_unix_ms).saturating_add(tolerance_ns);
        let is_after = |drained: &Drained<Symbol>| {
            drained.complete && drained.topic == send.call.topic && drained.at_ns >= due_ns
        };
        !evidence.is_trimmed(send.call.topic) && evidence.history.drained.iter().any(is_after)
    }

    fn must_be_gone(&self, how: &str, at_ns: u64, tally: &mut Tally) {
        // Until it is due, its absence shows nothing.
        tally.checked += u64::from(self.is_overdue());
        if let Some(seen) = self.visible().next() {
            tally.violated(seen.at_ns, || {
                format!("{} has {}, which was {how} at {}", seen.source.word(), self.name(), seconds(at_ns))
            });
        }
    }

    fn must_be_delivered(&self, tally: &mut Tally) {
        let Some(acked_ns) = self.evidence.acked_ns(self.number).filter(|_| self.is_overdue()) else {
            return;
        };
        tally.checked += 1;
        if !self.visible().any(|seen| seen.source == Source::Delivery) {
            tally.violated(Some(acked_ns), || {
                format!("{} was neither replaced nor cancelled in time, but was never delivered", self.name())
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Property;
    use crate::story::{Op, Story, got, recall, receive, send, violations};

    fn timer(id: &str, due_ms: u64) -> Op {
        send(id).ordered("k").due_in(due_ms)
    }

    /// Message `a` is due at 1 s, and the topic is received to its end at 10 s.
    fn waiting() -> Story {
        let mut story = Story::new();
        story.op(timer("a", 1_000).at(0, 5)).subscribe().drained(10_000);
        story
    }

    fn deliver(story: &mut Story, id: &str, offset: u64, at_ms: u64) {
        story.op(receive([got(id).placed(0, offset).stored_at(at_ms)]).at(at_ms, at_ms + 5));
    }

    fn delay(story: &Story) -> Verdict {
        story.check(|evidence| Property::Delay.check(evidence))
    }

    #[test]
    fn a_history_without_due_timer_keys_proves_nothing() {
        let mut story = Story::new();
        assert!(matches!(story.check(check), Verdict::NotChecked { .. }));
        story.op(send("plain").due_in(1_000).at(0, 5)).op(send("ordered").ordered("k").at(6, 9));
        story.op(timer("a", 20_000).at(10, 15)).op(timer("b", 30_000).at(20, 25)).subscribe().drained(10_000);
        assert!(matches!(story.check(check), Verdict::NotChecked { .. }));
    }

    #[test]
    fn only_the_last_message_of_a_key_is_delivered() {
        let mut story = waiting();
        story.op(timer("b", 2_000).at(10, 20));
        assert!(violations(delay(&story)).contains("message b with timer key k was neither replaced"));
        deliver(&mut story, "b", 1, 2_000);
        assert_eq!(story.check(check), Verdict::Held { checked: 2 });
        deliver(&mut story, "a", 0, 1_000);
        assert!(
            violations(delay(&story)).contains("message a with timer key k, which was replaced at 0.020 s")
        );
    }

    #[test]
    fn a_replaced_message_is_neither_lost_nor_late() {
        let mut story = waiting();
        story.header.rules.release_late_ms_max = Some(2_000);
        story.op(timer("b", 2_000).at(10, 20)).without_retention();
        story.record(&[1], "a", 1).record(&[1], "b", 2).store("b", 0, 0).read_queue(0, 0, 1);
        deliver(&mut story, "b", 0, 2_000);
        assert!(delay(&story).is_held());
        assert!(story.check(|evidence| Property::Durability.check(evidence)).is_held());
    }

    #[test]
    fn a_doubtful_replacement_allows_both_ends() {
        let overlapping = || timer("b", 2_000).at(3, 20);
        let unknown = || timer("b", 2_000).at(10, 20).info();
        let close_to_due = || timer("b", 2_000).at(890, 900);
        for replacement in [overlapping as fn() -> Op, unknown, close_to_due] {
            let mut story = waiting();
            story.op(replacement());
            deliver(&mut story, "b", 1, 2_000);
            assert!(delay(&story).is_held());
            deliver(&mut story, "a", 0, 1_000);
            assert!(delay(&story).is_held());
        }
    }

    #[test]
    fn a_refused_or_late_message_or_another_key_replaces_nothing() {
        let (refused, late) = (timer("b", 2_000).at(10, 20).fail(), timer("b", 2_000).at(1_101, 1_110));
        for other in [refused, late, timer("b", 2_000).ordered("other").at(10, 20)] {
            let mut story = waiting();
            story.op(other);
            assert!(violations(story.check(check)).contains("message a with timer key k was neither"));
        }
    }

    #[test]
    fn a_cancelled_message_is_never_delivered() {
        let mut story = waiting();
        story.op(recall("a").at(10, 20));
        assert_eq!(story.check(check), Verdict::Held { checked: 1 });
        story.store("a", 0, 0);
        assert!(violations(delay(&story)).contains("which was cancelled at 0.010 s"));
        let mut story = waiting();
        story.op(recall("a").at(10, 20).fail());
        assert!(delay(&story).is_violated(), "it still waited");
    }

    #[test]
    fn a_moved_message_is_due_at_its_new_time() {
        let is_held = |moved: Op, delivered_ms| {
            let mut story = waiting();
            story.op(moved.at(10, 20));
            deliver(&mut story, "a", 0, delivered_ms);
            delay(&story).is_held()
        };
        assert!(is_held(timer("a", 3_000), 3_000) && !is_held(timer("a", 3_000), 1_000));
        assert!(is_held(timer("a", 500), 500) && !is_held(timer("a", 500), 499));
        assert!(is_held(timer("a", 3_000).info(), 1_000) && is_held(timer("a", 500).info(), 500));
        assert!(!is_held(timer("a", 500).fail(), 500));
    }

    #[test]
    fn a_move_that_leaves_a_copy_is_found() {
        let mut story = waiting();
        story.op(timer("a", 500).at(10, 20)).store("a", 0, 0).store("a", 0, 1);
        deliver(&mut story, "a", 0, 500);
        assert!(violations(delay(&story)).contains("is in its topic 2 times"));
    }
}
