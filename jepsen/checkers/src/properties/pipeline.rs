//! Pipelines: each input of a stage has exactly one stored result, and each result has an input. Part of
//! [`crate::properties::conservation`].
//!
//! A *step* is one call that acknowledges an input and sends its result. A consumer group that makes steps is a *stage*: it must
//! finish all inputs that way, and no other client may send to the topic of its results. The topic of its inputs must keep
//! unacknowledged messages, so its retention excuses no loss.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::evidence::{Course, Evidence, MessageNumber, Source};
use crate::history::{Call, Lease, Outcome, Symbol};
use crate::verdict::{Tally, Verdict};

/// Checks only the pipelines of a history. [`crate::Property::Conservation`] includes this check.
pub fn check(evidence: &Evidence<'_>) -> Verdict {
    let mut tally = Tally::default();
    look(evidence, &mut tally);
    tally.verdict("no send acknowledged an input, or the results were not read")
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Stage {
    group: Symbol,
    from: Symbol,
    to: Symbol,
}

struct Step {
    stage: Stage,
    input: MessageNumber,
    result: MessageNumber,
    outcome: Outcome,
}

pub(crate) fn look(evidence: &Evidence<'_>, tally: &mut Tally) {
    let mut steps = steps(evidence);
    steps.retain(|step| evidence.was_read(step.stage.to));
    steps.sort_unstable_by_key(|step| (step.stage, step.input));
    for same in steps.chunk_by(|one, next| one.stage == next.stage) {
        look_at_inputs(evidence, same, tally);
    }
    look_at_results(evidence, &steps, tally);
}

/// Finds the steps whose input was delivered. A process makes one call at a time, so two of its operations that begin together
/// and take time are one call.
fn steps(evidence: &Evidence<'_>) -> Vec<Step> {
    let lasting = || evidence.history.operations.iter().filter(|one| one.invoke_ns < one.return_ns);
    let acknowledged: HashMap<(u32, u64), &Lease<Symbol>> = lasting()
        .filter_map(|one| match &one.call {
            Call::Acknowledge(lease) => Some(((one.process, one.invoke_ns), lease)),
            _ => None,
        })
        .collect();
    let steps = lasting().filter_map(|one| {
        let Call::Send(send) = &one.call else { return None };
        let lease = acknowledged.get(&(one.process, one.invoke_ns))?;
        let (input, result) = (evidence.number(lease.message)?, evidence.number(send.message)?);
        let delivery = evidence.deliveries_of(Course { group: lease.group, message: input }).first()?;
        let stage =
            Stage { group: lease.group, from: evidence.delivered(*delivery).receive.topic, to: send.topic };
        Some(Step { stage, input, result, outcome: one.outcome })
    });
    steps.collect()
}

/// `steps`: all steps of one stage, by input.
fn look_at_inputs(evidence: &Evidence<'_>, steps: &[Step], tally: &mut Tally) {
    let (history, Stage { group, from, to }) = (evidence.history, steps[0].stage);
    let is_drained = history.drained.iter().any(|it| it.complete && (it.group, it.topic) == (group, from));
    let dead: HashSet<Symbol> =
        history.dead.iter().filter(|it| it.group == group).map(|it| it.message).collect();
    for input in (0..evidence.messages.len() as MessageNumber).filter(|input| is_in(evidence, *input, from)) {
        let own = &steps[steps.partition_point(|step| step.input < input)..];
        let own = &own[..own.partition_point(|step| step.input == input)];
        let tried: BTreeSet<MessageNumber> = own.iter().map(|step| step.result).collect();
        let copies =
            |result: MessageNumber| std::iter::repeat_n(evidence.id(result), stored(evidence, result, to));
        let results: Vec<&str> = tried.into_iter().flat_map(copies).collect();
        let is_dead = dead.contains(&evidence.messages[input as usize].id);
        let is_owed = (is_drained && !is_dead) || own.iter().any(|step| step.outcome == Outcome::Ok);
        tally.checked += u64::from(is_owed);
        let name = || format!("input {} of consumer group {}", evidence.id(input), evidence.text(group));
        match results.len() {
            0 if is_owed => {
                tally.violated(None, || format!("{} has no result in topic {}", name(), evidence.text(to)))
            }
            0 | 1 => {}
            count => {
                tally.violated(None, || format!("{} has {count} results: {}", name(), results.join(", ")))
            }
        }
    }
}

/// Looks for stored results that no step made from an input that still exists.
fn look_at_results(evidence: &Evidence<'_>, steps: &[Step], tally: &mut Tally) {
    let mut made: BTreeMap<Symbol, HashSet<Symbol>> = BTreeMap::new();
    for Step { stage, input, result, .. } in steps {
        let results = made.entry(stage.to).or_default();
        let is_kept = evidence.was_read(stage.from) && !evidence.is_trimmed(stage.from);
        if !is_kept || stored(evidence, *input, stage.from) > 0 {
            results.insert(evidence.messages[*result as usize].id);
        }
    }
    for found in &evidence.history.stored {
        if made.get(&found.topic).is_some_and(|results| !results.contains(&found.message)) {
            let (id, topic) = (evidence.text(found.message), evidence.text(found.topic));
            tally.violated(None, || format!("result {id} in topic {topic} has no input"));
        }
    }
}

/// Whether a message got into a topic: its send was confirmed, or a reader found it there.
fn is_in(evidence: &Evidence<'_>, number: MessageNumber, topic: Symbol) -> bool {
    evidence.sends_of(number).any(|send| send.call.topic == topic && send.outcome == Outcome::Ok)
        || evidence.seen_of(number).any(|seen| seen.topic == topic && seen.source != Source::Log)
}

/// How often the final read found a message in a topic.
fn stored(evidence: &Evidence<'_>, number: MessageNumber, topic: Symbol) -> usize {
    evidence.seen_of(number).filter(|seen| seen.topic == topic && seen.source == Source::Stored).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Property;
    use crate::history::{Line, Place, QueueRead, Stored};
    use crate::story::{Op, Story, ack, body_of, got, receive, send, violations};

    const RESULTS: &str = "results";

    /// Input `a` is delivered twice. The stage is drained, and its results are read.
    fn delivered() -> Story {
        let mut story = Story::new();
        story.op(send("a").at(0, 5)).subscribe().drained(10_000);
        story.op(receive([got("a")]).at(6, 9)).op(receive([got("a").attempt(2)]).at(100, 105).by(2));
        let read = QueueRead { topic: RESULTS.into(), queue: 0, first: 0, next: 9, complete: true, at_ns: 0 };
        story.line(Line::Queue(read));
        story
    }

    fn step(story: &mut Story, receipt: &str, result: &str, at_ms: u64, outcome: Outcome) {
        for Op(mut operation) in [ack(receipt), send(result)].map(|op| op.at(at_ms, at_ms + 5)) {
            operation.outcome = outcome;
            if let Call::Send(send) = &mut operation.call {
                send.topic = RESULTS.into();
            }
            story.op(Op(operation));
        }
    }

    fn store_result(story: &mut Story, id: &str, offset: u64) {
        let (topic, place) = (RESULTS.into(), Place { queue: 0, offset });
        story.line(Line::Stored(Stored {
            topic,
            place,
            message: id.into(),
            body: body_of(id),
            message_group: None,
        }));
    }

    fn done() -> Story {
        let mut story = delivered();
        step(&mut story, "a#2", "r", 110, Outcome::Ok);
        store_result(&mut story, "r", 0);
        story
    }

    fn conservation(story: &Story) -> String {
        violations(story.check(|evidence| Property::Conservation.check(evidence)))
    }

    #[test]
    fn a_history_without_steps_or_without_their_results_proves_nothing() {
        let is_unchecked = |story: &Story| matches!(story.check(check), Verdict::NotChecked { .. });
        assert!(is_unchecked(&Story::new()));
        let mut story = delivered();
        story.op(ack("a#2").at(110, 115)).op(send("r").at(115, 120)).op(send("s").at(110, 115).by(2));
        assert!(is_unchecked(&story), "these are separate calls");
        assert!(is_unchecked(done().unread_queues()));
    }

    #[test]
    fn one_result_holds_whatever_else_was_tried() {
        let mut story = done();
        step(&mut story, "a#1", "late", 120, Outcome::Fail);
        step(&mut story, "a#1", "unknown", 130, Outcome::Info);
        step(&mut story, "a#2", "r", 140, Outcome::Ok);
        assert_eq!(story.check(check), Verdict::Held { checked: 1 });
    }

    #[test]
    fn a_doubled_result_is_found() {
        for outcome in [Outcome::Ok, Outcome::Info, Outcome::Fail] {
            let mut story = done();
            step(&mut story, "a#1", "late", 120, outcome);
            store_result(&mut story, "late", 1);
            assert!(conservation(&story).contains("input a of consumer group c has 2 results: r, late"));
        }
        let mut story = done();
        store_result(&mut story, "r", 1);
        assert!(conservation(&story).contains("has 2 results: r, r"));
    }

    #[test]
    fn an_acknowledgement_without_its_result_is_found() {
        let mut story = delivered();
        step(&mut story, "a#2", "r", 110, Outcome::Info);
        assert!(conservation(&story).contains("input a of consumer group c has no result in topic results"));
        store_result(&mut story, "r", 0);
        assert!(story.check(check).is_held());
    }

    #[test]
    fn retention_does_not_excuse_a_lost_input() {
        let mut story = done();
        story.header.rules.trimmed_topics.push("t".into());
        story.op(send("unknown").at(20, 25).info()).op(send("dead").at(30, 35)).dead("dead");
        assert!(story.check(check).is_held());
        story.op(send("b").at(40, 45));
        assert!(conservation(&story).contains("input b of consumer group c has no result"));
    }

    #[test]
    fn an_unfinished_stage_owes_only_confirmed_results() {
        let mut story = done();
        story.op(send("b").at(40, 45)).lines.retain(|line| !matches!(line, Line::Drained(_)));
        assert_eq!(story.check(check), Verdict::Held { checked: 1 });
        story.unstore("r");
        assert!(conservation(&story).contains("input a of consumer group c has no result"));
    }

    #[test]
    fn a_result_without_an_input_is_found() {
        let mut story = done();
        step(&mut story, "never-delivered#1", "s", 120, Outcome::Ok);
        store_result(&mut story, "s", 1);
        assert!(conservation(&story).contains("result s in topic results has no input"));
        let mut story = done();
        story.read_queue(0, 0, 0);
        assert!(conservation(&story).contains("result r in topic results has no input"), "the input is lost");
    }
}
