//! The coverage goals of the workloads `pipeline` and `timer-keys`.

use std::collections::HashSet;

use checkers::history::{Call, Coverage, Operation, Outcome};

use crate::workload::{AnyWorkload, PIPELINE_TOPICS, TIMER_KEYS_TOPIC, Work};

/// Whether each stage had a result refused, and each kind of call changed a timer.
pub(super) fn of(work: &Work, operations: &[Operation]) -> Vec<Coverage> {
    let mut coverage = Vec::new();
    if work.all().contains(&AnyWorkload::Pipeline) {
        coverage.extend(PIPELINE_TOPICS[1..].iter().map(|topic| of_refusals(topic, operations)));
    }
    if work.all().contains(&AnyWorkload::TimerKeys) {
        coverage.extend(of_timers(operations));
    }
    coverage
}

fn of_refusals(topic: &str, operations: &[Operation]) -> Coverage {
    let is_refused = |operation: &&Operation| {
        operation.outcome == Outcome::Fail
            && matches!(&operation.call, Call::Send(send) if send.topic == topic)
            && operation.error.as_ref().is_some_and(|why| why.contains("receipt"))
    };
    let seen = operations.iter().filter(is_refused).count() as u64;
    Coverage { what: format!("results for {topic} refused for their lease"), wanted: 1, seen }
}

fn of_timers(operations: &[Operation]) -> [Coverage; 3] {
    let (mut keys, mut messages) = (HashSet::new(), HashSet::new());
    let (mut replaced, mut moved, mut cancelled) = (0, 0, 0);
    for operation in operations.iter().filter(|operation| operation.outcome == Outcome::Ok) {
        match &operation.call {
            Call::Send(send) if send.topic == TIMER_KEYS_TOPIC => {
                let (is_new_key, is_new) = (keys.insert(&send.message_group), messages.insert(&send.message));
                replaced += u64::from(is_new && !is_new_key);
                moved += u64::from(!is_new);
            }
            Call::Recall(recall) => cancelled += u64::from(messages.contains(&recall.message)),
            _ => {}
        }
    }
    let goal = |how: &str, seen| Coverage { what: format!("timers {how} by key"), wanted: 1, seen };
    [goal("replaced", replaced), goal("moved", moved), goal("cancelled", cancelled)]
}

#[cfg(test)]
mod tests {
    use checkers::history::{Kind, Recall, Send};

    use super::*;

    fn confirmed(call: Call) -> Operation {
        Operation { process: 1, invoke_ns: 0, return_ns: 1, outcome: Outcome::Ok, error: None, call }
    }

    fn send(topic: &str, message: &str) -> Operation {
        confirmed(Call::Send(Send {
            topic: topic.into(),
            message: message.into(),
            body: 1,
            message_group: Some("key".into()),
            kind: Kind::Delay { due_unix_ms: 1 },
            attempts: 1,
            place: None,
            transaction: None,
            deletes: false,
        }))
    }

    #[test]
    fn each_change_of_a_timer_is_counted_as_its_own_kind() {
        let seen = |second| of_timers(&[send(TIMER_KEYS_TOPIC, "a"), second]).map(|goal| goal.seen);
        let recall = |message: &str| confirmed(Call::Recall(Recall { message: message.into() }));
        assert_eq!(seen(send(TIMER_KEYS_TOPIC, "b")), [1, 0, 0]);
        assert_eq!(seen(send(TIMER_KEYS_TOPIC, "a")), [0, 1, 0]);
        assert_eq!(seen(recall("a")), [0, 0, 1]);
        assert_eq!(seen(recall("of another workload")), [0; 3]);
        assert_eq!(seen(Operation { outcome: Outcome::Info, ..recall("a") }), [0; 3]);
    }

    #[test]
    fn a_result_that_failed_for_another_reason_covers_nothing() {
        let is_met = |why: &str| {
            let failed = Operation { outcome: Outcome::Fail, error: Some(why.into()), ..send("t", "a") };
            of_refusals("t", &[failed]).is_met()
        };
        assert!(is_met("invalid receipt handle: the lease has ended"));
        assert!(!is_met("connection refused"));
    }
}
