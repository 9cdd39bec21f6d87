//! The promises of the client library, in the history of the workload `library`: no send fails, a message group is stored and
//! handled in the order of its sends, and each job has one result.

use std::collections::{BTreeMap, HashMap};

use checkers::history::{Call, Line, Operation, Outcome, Send};

use crate::limits::LIBRARY_DEFECTS_MAX;
use crate::workload::library::{FINISHED, JOBS, RESULTS, job_of, lasted};

/// A sentence for each broken promise. `reads`: the final reads.
pub(super) fn defects(operations: &[Operation], reads: &[Line]) -> Vec<String> {
    let mut offsets: HashMap<&str, u64> = HashMap::new();
    let mut results: HashMap<&str, Vec<&str>> = HashMap::new();
    for line in reads {
        match line {
            Line::Stored(job) if job.topic == JOBS => drop(offsets.insert(&job.message, job.place.offset)),
            Line::Stored(result) if result.topic == RESULTS => {
                results.entry(job_of(&result.message)).or_default().push(&result.message);
            }
            _ => {}
        }
    }
    let is_complete = is_finished(operations) && were_results_read(reads);
    let mut defects = Vec::new();
    let mut message_groups: BTreeMap<Option<&str>, Vec<&str>> = BTreeMap::new();
    for (operation, job) in sends_to(JOBS, operations) {
        let id = job.message.as_str();
        if operation.outcome != Outcome::Ok {
            let why = operation.error.as_deref().unwrap_or_default();
            defects.push(format!("the library failed to send job {id}: {why}"));
            continue;
        }
        message_groups.entry(job.message_group.as_deref()).or_default().push(id);
        let count = results.get(id).map_or(0, Vec::len);
        if count > 1 || count == 0 && is_complete {
            defects.push(format!("job {id} has {count} results"));
        }
    }
    // One producer sends to a message group, and it records a burst in the order of its sends.
    let pairs = || message_groups.values().flat_map(|jobs| jobs.windows(2)).map(|pair| (pair[0], pair[1]));
    for (first, second) in pairs() {
        if offsets.get(first).zip(offsets.get(second)).is_some_and(|(first, second)| first > second) {
            defects.push(format!("job {first} was sent before job {second}, but is stored after it"));
        }
    }
    defects.extend(overtaken(pairs(), &results, operations));
    defects.truncate(LIBRARY_DEFECTS_MAX);
    defects
}

/// Finds the jobs that began before the successful handler of the job before them had ended.
fn overtaken<'h>(
    pairs: impl Iterator<Item = (&'h str, &'h str)>,
    results: &HashMap<&str, Vec<&str>>,
    operations: &[Operation],
) -> Vec<String> {
    let mut first_try_ns: HashMap<&str, u64> = HashMap::new();
    let mut done_ns: HashMap<&str, u64> = HashMap::new();
    for (Operation { invoke_ns, .. }, result) in sends_to(RESULTS, operations) {
        let job = job_of(&result.message);
        let first = first_try_ns.entry(job).or_insert(*invoke_ns);
        *first = (*first).min(*invoke_ns);
        if results.get(job).is_some_and(|stored| stored.contains(&result.message.as_str())) {
            done_ns.insert(job, invoke_ns + lasted(&result.message).as_nanos() as u64);
        }
    }
    let is_overtaken = |(first, second): &(&str, &str)| {
        done_ns.get(first).zip(first_try_ns.get(second)).is_some_and(|(done, began)| began < done)
    };
    let sentence =
        |(first, second)| format!("job {second} began before job {first} of its message group was done");
    pairs.filter(is_overtaken).map(sentence).collect()
}

fn sends_to<'h>(
    topic: &'h str,
    operations: &'h [Operation],
) -> impl Iterator<Item = (&'h Operation, &'h Send)> {
    operations.iter().filter_map(move |operation| match &operation.call {
        Call::Send(send) if send.topic == topic => Some((operation, send)),
        _ => None,
    })
}

fn is_finished(operations: &[Operation]) -> bool {
    operations
        .iter()
        .any(|operation| matches!(&operation.call, Call::Administer { what } if what == FINISHED))
}

fn were_results_read(reads: &[Line]) -> bool {
    let queues = reads.iter().filter_map(|line| match line {
        Line::Queue(queue) if queue.topic == RESULTS => Some(queue.complete),
        _ => None,
    });
    queues.reduce(|all, one| all && one).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use checkers::history::{Kind, Place, QueueRead, Stored};

    use super::*;

    fn operation(invoke_ns: u64, call: Call) -> Operation {
        Operation { process: 1, invoke_ns, return_ns: 100, outcome: Outcome::Ok, error: None, call }
    }

    fn send(topic: &str, id: &str, invoke_ns: u64) -> Operation {
        let send = Send {
            topic: topic.into(),
            message: id.into(),
            body: 1,
            message_group: Some("g".into()),
            kind: Kind::Normal,
            attempts: 1,
            place: None,
            transaction: None,
            deletes: false,
        };
        operation(invoke_ns, Call::Send(send))
    }

    fn stored(topic: &str, id: &str, offset: u64) -> Line {
        let place = Place { queue: 0, offset };
        Line::Stored(Stored { topic: topic.into(), place, message: id.into(), body: 1, message_group: None })
    }

    /// The defects of a sound history after a change. Its job `a` needs two tries, and job `b` one.
    fn after(change: impl FnOnce(&mut Vec<Operation>, &mut Vec<Line>)) -> Vec<String> {
        let mut operations = vec![send(JOBS, "a", 0), send(JOBS, "b", 0)];
        operations.extend(
            [("a-x-0", 10), ("a-y-5", 20), ("b-x-0", 30)]
                .map(|(id, at_ms)| send(RESULTS, id, at_ms * 1_000_000)),
        );
        operations.push(operation(40, Call::Administer { what: FINISHED.into() }));
        let read = QueueRead { topic: RESULTS.into(), queue: 0, first: 0, next: 2, complete: true, at_ns: 0 };
        let mut reads = vec![stored(JOBS, "a", 0), stored(JOBS, "b", 1), Line::Queue(read)];
        reads.extend([stored(RESULTS, "a-y-5", 0), stored(RESULTS, "b-x-0", 1)]);
        change(&mut operations, &mut reads);
        defects(&operations, &reads)
    }

    #[test]
    fn each_broken_promise_is_found() {
        assert!(after(|_, _| {}).is_empty());
        assert_eq!(after(|sent, _| sent[1].outcome = Outcome::Info), ["the library failed to send job b: "]);
        assert_eq!(after(|_, reads| reads.push(stored(RESULTS, "a-x-0", 2))), ["job a has 2 results"]);
        assert_eq!(after(|_, reads| reads.truncate(4)), ["job b has 0 results"]);
        assert_eq!(
            after(|_, reads| reads[0] = stored(JOBS, "a", 2)),
            ["job a was sent before job b, but is stored after it"]
        );
        assert_eq!(
            after(|sent, _| sent[4].invoke_ns = 22_000_000),
            ["job b began before job a of its message group was done"]
        );
    }

    #[test]
    fn a_result_is_missing_only_after_the_last_job_and_a_complete_read() {
        assert!(after(|_, reads| reads.truncate(2)).is_empty());
        let unfinished = after(|sent, reads| {
            sent.pop();
            reads.pop();
        });
        assert!(unfinished.is_empty(), "{unfinished:?}");
    }
}
