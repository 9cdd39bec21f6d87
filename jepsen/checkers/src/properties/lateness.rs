//! Lateness: a delayed message is stored in its queue soon after it is due. Part of [`crate::properties::delay`].
//!
//! The time starts when the leader of the message's Raft group is known to serve: at the first acknowledgement of a send to
//! that Raft group which began after the message was due. A fault or another disturbance restarts it when it ends. If there are
//! no more sends, the earlier leader counts as serving.

use std::collections::HashMap;

use crate::evidence::{Evidence, MessageNumber, Source, ns, seconds};
use crate::history::{Call, FaultStatus, Outcome, Symbol};
use crate::verdict::Tally;

/// A delayed message that must be in its queue.
struct Owed {
    number: MessageNumber,
    due_ns: u64,
    /// The deadline.
    latest_ns: u64,
}

/// Looks for messages that were late, or not in their queue when their topic was read, if the run sets a limit.
pub(crate) fn look(evidence: &Evidence<'_>, tally: &mut Tally) {
    let rules = &evidence.history.header.rules;
    let Some(late_ms_max) = rules.release_late_ms_max else { return };
    let groups = groups(evidence);
    let service = Service::new(evidence, &groups, ns(late_ms_max));
    let placed_ns = placed(evidence);
    for number in 0..evidence.messages.len() as MessageNumber {
        let (Some(due_ns), Some(group)) = (due_ns(evidence, number), groups.get(&number)) else { continue };
        let Some(acked_ns) = evidence.acked_ns(number) else { continue };
        let latest_ns = service.deadline_ns(*group, due_ns.max(acked_ns)) + ns(rules.clock_tolerance_ms);
        let owed = Owed { number, due_ns, latest_ns };
        match placed_ns.get(&number) {
            Some(placed_ns) => owed.look_at_place(evidence, *placed_ns, tally),
            None => owed.look_for_place(evidence, tally),
        }
    }
}

impl Owed {
    fn look_at_place(&self, evidence: &Evidence<'_>, placed_ns: u64, tally: &mut Tally) {
        tally.checked += 1;
        if placed_ns > self.latest_ns {
            tally.violated(Some(placed_ns), || {
                format!(
                    "message {} was due at {}, but was stored in its queue at {}; the limit is {}",
                    evidence.id(self.number),
                    seconds(self.due_ns),
                    seconds(placed_ns),
                    seconds(self.latest_ns)
                )
            });
        }
    }

    /// Checks a message that was never delivered: it must still be in its queue.
    fn look_for_place(&self, evidence: &Evidence<'_>, tally: &mut Tally) {
        let history = evidence.history;
        let Some(send) = evidence.first_send(self.number) else { return };
        let topic = send.call.topic;
        let queues = history.queues.iter().filter(|queue| queue.topic == topic);
        let Some(read_ns) = queues.map(|queue| queue.at_ns).min() else { return };
        let may_be_gone = history.header.rules.retention || evidence.is_trimmed(topic);
        if may_be_gone || !evidence.was_read(topic) || read_ns <= self.latest_ns {
            return;
        }
        let is_place = |source| matches!(source, Source::Delivery | Source::Pull | Source::Stored);
        tally.checked += 1;
        if !evidence.seen_of(self.number).any(|seen| is_place(seen.source)) {
            tally.violated(Some(read_ns), || {
                format!(
                    "message {} was due at {}, but was in no queue of topic {} at {}; the limit is {}",
                    evidence.id(self.number),
                    seconds(self.due_ns),
                    evidence.text(topic),
                    seconds(read_ns),
                    seconds(self.latest_ns)
                )
            });
        }
    }
}

/// When a delayed message is due. `None` if it is not delayed, or may have been recalled or replaced.
fn due_ns(evidence: &Evidence<'_>, number: MessageNumber) -> Option<u64> {
    let due = evidence.due(number).filter(|_| !evidence.may_be_cancelled(number))?;
    Some(evidence.run_ns(due.latest_unix_ms))
}

/// When messages were stored in their queues, by the broker's clock, as reported with their deliveries.
fn placed(evidence: &Evidence<'_>) -> HashMap<MessageNumber, u64> {
    let mut placed = HashMap::new();
    for reference in &evidence.deliveries {
        if let Some(stored_unix_ms) = evidence.delivered(*reference).delivery.stored_unix_ms {
            placed.entry(reference.course.message).or_insert_with(|| evidence.run_ns(stored_unix_ms));
        }
    }
    placed
}

/// The Raft group of each message.
fn groups(evidence: &Evidence<'_>) -> HashMap<MessageNumber, Symbol> {
    let records = evidence.history.records.iter();
    records.filter_map(|record| Some((evidence.number(record.message)?, record.group))).collect()
}

/// When leaders served, and when they may not have served.
struct Service {
    /// For each Raft group, ascending: when an acknowledged send began, and the earliest acknowledgement of this send or a
    /// later one.
    acked: HashMap<Symbol, Vec<(u64, u64)>>,
    /// When the cluster was disturbed: disjoint spans, ascending.
    disturbed: Vec<(u64, u64)>,
    late_ns_max: u64,
}

impl Service {
    fn new(evidence: &Evidence<'_>, groups: &HashMap<MessageNumber, Symbol>, late_ns_max: u64) -> Service {
        let mut acked: HashMap<Symbol, Vec<(u64, u64)>> = HashMap::new();
        for (number, group) in groups {
            let sends = evidence.sends_of(*number).filter(|send| send.outcome == Outcome::Ok);
            acked.entry(*group).or_default().extend(sends.map(|send| (send.invoke_ns, send.return_ns)));
        }
        for sends in acked.values_mut() {
            sends.sort_unstable();
            let mut first_ns = u64::MAX;
            for (_, return_ns) in sends.iter_mut().rev() {
                first_ns = first_ns.min(*return_ns);
                *return_ns = first_ns;
            }
        }
        Service { acked, disturbed: disturbed(evidence), late_ns_max }
    }

    /// The latest allowed time for a message that could have been stored in its queue from `at_ns` on.
    fn deadline_ns(&self, group: Symbol, mut at_ns: u64) -> u64 {
        loop {
            let served_ns = self.served_ns(group, at_ns);
            let deadline_ns = served_ns.saturating_add(self.late_ns_max);
            let next = self.disturbed.partition_point(|(_, to_ns)| *to_ns < served_ns);
            match self.disturbed.get(next) {
                Some((from_ns, to_ns)) if *from_ns <= deadline_ns => at_ns = to_ns + 1,
                _ => return deadline_ns,
            }
        }
    }

    /// The first time at which a leader is known to have served after `from_ns`.
    fn served_ns(&self, group: Symbol, from_ns: u64) -> u64 {
        let sends = self.acked.get(&group).map_or(&[][..], Vec::as_slice);
        let next = sends.partition_point(|(invoke_ns, _)| *invoke_ns < from_ns);
        sends.get(next).map_or(from_ns, |(_, acked_ns)| *acked_ns)
    }
}

/// The times of faults, and of all calls that may change leaders.
fn disturbed(evidence: &Evidence<'_>) -> Vec<(u64, u64)> {
    let history = evidence.history;
    let faults = history.faults.iter().filter(|fault| !matches!(fault.status, FaultStatus::Skipped { .. }));
    let faults = faults.map(|fault| (fault.from_ns, fault.to_ns.max(fault.from_ns)));
    let is_change = |call: &Call<Symbol>| matches!(call, Call::ChangeVotes(_) | Call::Administer { .. });
    let changes = history.operations.iter().filter(|operation| is_change(&operation.call));
    let changes = changes.map(|operation| (operation.invoke_ns, operation.return_ns));
    let mut spans: Vec<(u64, u64)> = faults.chain(changes).collect();
    spans.sort_unstable();
    let mut disturbed: Vec<(u64, u64)> = Vec::new();
    for (from_ns, to_ns) in spans {
        match disturbed.last_mut() {
            Some(last) if from_ns <= last.1 => last.1 = last.1.max(to_ns),
            _ => disturbed.push((from_ns, to_ns)),
        }
    }
    disturbed
}

#[cfg(test)]
mod tests {
    use crate::properties::delay::check;
    use crate::story::{Story, got, recall, receive, send};
    use crate::verdict::Verdict;

    /// A message due at 1000, and a send that shows at 1010 that the leader serves. The limit of a second and the tolerance of
    /// 100 allow the message until 2110.
    fn delayed() -> Story {
        let mut story = Story::new();
        story.header.rules.release_late_ms_max = Some(1000);
        story.op(send("a").due_in(1000).at(0, 5)).record(&[1, 2, 3], "a", 1);
        story.op(send("b").at(1001, 1010)).record(&[1, 2, 3], "b", 2);
        story
    }

    fn delivered(mut story: Story, stored_ms: u64) -> Verdict {
        story.op(receive([got("a").stored_at(stored_ms)]).at(90_000, 90_010)).check(check)
    }

    #[test]
    fn a_message_may_be_a_little_late() {
        assert_eq!(delivered(delayed(), 2110), Verdict::Held { checked: 2 });
        assert!(delivered(delayed(), 2111).is_violated());
        let mut unjudged = delayed();
        unjudged.header.rules.release_late_ms_max = None;
        assert!(delivered(unjudged, 80_000).is_held(), "the run sets no limit");
    }

    #[test]
    fn it_counts_from_when_a_leader_serves_after_a_fault() {
        let killed = || {
            let mut story = delayed();
            story.fault("kill", &[1], 1500, 4000);
            story
        };
        assert!(delivered(killed(), 5100).is_held(), "there were no more sends");
        assert!(delivered(killed(), 5101).is_violated());
        let mut elected = killed();
        elected.op(send("c").at(4500, 6000)).record(&[1, 2, 3], "c", 3);
        assert!(delivered(elected, 7100).is_held(), "an election");
        let mut other = killed();
        other.op(send("c").at(4500, 6000)).record(&[1, 2, 3], "c", 3);
        if let Some(crate::history::Line::Record(record)) = other.lines.last_mut() {
            record.group = "g2".into();
        }
        assert!(delivered(other, 7100).is_violated(), "the send was to another Raft group");
        let mut earlier = delayed();
        earlier.fault("kill", &[1], 100, 900);
        assert!(delivered(earlier, 2111).is_violated(), "the fault ended before the message was due");
    }

    #[test]
    fn a_message_that_had_not_come_when_its_topic_was_read_is_found() {
        let read = || {
            let mut story = delayed();
            story.without_retention().store("b", 0, 0).read_queue(0, 0, 1);
            story
        };
        assert!(read().check(check).is_violated());
        let mut there = read();
        there.store("a", 0, 1);
        assert!(there.check(check).is_held());
        let mut recalled = read();
        recalled.op(recall("a").at(10, 20));
        assert!(!recalled.check(check).is_violated(), "it was recalled");
    }
}
