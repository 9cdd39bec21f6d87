//! Checks whether a run proves something: each nemesis really happened, and clients worked during it.

use std::collections::HashMap;
use std::time::Duration;

use checkers::history::{Call, Coverage, FaultStatus, Operation, Outcome, Subscription};

use super::RunOptions;
use super::final_reads::FinalReads;
use super::restart::RESTART;
use crate::cluster::broker_groups;
use crate::limits::{
    DELIVERIES_MIN, OPERATIONS_DURING_FAULT_MIN, OPERATIONS_PER_SECOND_MIN, SENDS_PER_SECOND_MIN,
};
use crate::nemesis::{Nemesis, Troubles};
use crate::workload::{AnyWorkload, Needs, PROMOTION, Workload, library};

/// The length of a run, in seconds. Faults that begin after the planned end make it longer, so that the minimum rates still hold.
fn seconds(options: &RunOptions, operations: &[Operation], troubles: &Troubles) -> u64 {
    let first_ns = operations.iter().map(|operation| operation.invoke_ns).min().unwrap_or(0);
    let last_ns = troubles.faults.iter().map(|(_, fault)| fault.from_ns).max().unwrap_or(0);
    options.lasting.max(Duration::from_nanos(last_ns.saturating_sub(first_ns))).as_secs()
}

/// The coverage goals of the faults and workloads.
pub fn of(options: &RunOptions, operations: &[Operation], troubles: &Troubles) -> Vec<Coverage> {
    let wanted = seconds(options, operations, troubles) * OPERATIONS_PER_SECOND_MIN;
    let mut coverage =
        vec![Coverage { what: "operations".to_owned(), wanted, seen: operations.len() as u64 }];
    for nemesis in &options.nemeses {
        let installed: Vec<_> = troubles
            .faults
            .iter()
            .filter(|(by, fault)| by == nemesis && fault.status == FaultStatus::Installed)
            .map(|(_, fault)| fault)
            .collect();
        for (kind, seen) in troubles.installed_kinds(*nemesis, options.nodes) {
            coverage.push(Coverage { what: format!("{kind} by {}", nemesis.name()), wanted: 1, seen });
        }
        if *nemesis == Nemesis::FsyncError {
            // A node that continues has ignored a failed sync.
            let what = "nodes that stopped because of their disk".to_owned();
            coverage.push(Coverage { what, wanted: 1, seen: troubles.stopped_by_disk });
        }
        let overlaps = |operation: &&Operation| {
            installed
                .iter()
                .any(|fault| operation.invoke_ns <= fault.to_ns && operation.return_ns >= fault.from_ns)
        };
        coverage.push(Coverage {
            what: format!("operations under {}", nemesis.name()),
            wanted: OPERATIONS_DURING_FAULT_MIN,
            seen: operations.iter().filter(overlaps).count() as u64,
        });
    }
    if options.work.has(Workload::Membership) {
        coverage.extend(of_votes(options, operations));
    }
    if options.work.has(Workload::Delay) {
        coverage.push(of_step(RESTART, operations));
    }
    if options.work.has(Workload::Mirror) {
        coverage.push(of_step(PROMOTION, operations));
    }
    if options.work.all().contains(&AnyWorkload::Library) {
        coverage.push(of_step(library::FINISHED, operations));
    }
    if options.work.has(Workload::Transactions) {
        coverage.push(of_expired(operations));
    }
    coverage
}

/// Whether a step of a workload succeeded.
fn of_step(step: &str, operations: &[Operation]) -> Coverage {
    let is_done = |operation: &&Operation| {
        operation.outcome == Outcome::Ok
            && matches!(&operation.call, Call::Administer { what } if what == step)
    };
    let seen = operations.iter().filter(is_done).count() as u64;
    Coverage { what: step.to_owned(), wanted: 1, seen }
}

/// Whether clients tried to commit expired transactions.
fn of_expired(operations: &[Operation]) -> Coverage {
    let mut expired: HashMap<&str, u64> = HashMap::new();
    for operation in operations {
        if let Call::ListExpired { messages } = &operation.call {
            for message in messages {
                expired.entry(message).or_insert(operation.return_ns);
            }
        }
    }
    let is_late = |operation: &&Operation| match &operation.call {
        Call::Commit(end) => {
            expired.get(end.message.as_str()).is_some_and(|told_ns| operation.invoke_ns > *told_ns)
        }
        _ => false,
    };
    let seen = operations.iter().filter(is_late).count() as u64;
    Coverage { what: "commits of expired transactions".to_owned(), wanted: 1, seen }
}

/// Whether nodes became learners and voters again, and the voters were read with answers from every node.
fn of_votes(options: &RunOptions, operations: &[Operation]) -> [Coverage; 3] {
    let count = |is_wanted: &dyn Fn(&Call) -> bool| {
        let done = operations.iter().filter(|operation| operation.outcome == Outcome::Ok);
        done.filter(|operation| is_wanted(&operation.call)).count() as u64
    };
    let nodes = options.nodes as u32;
    let is_whole = |call: &Call| match call {
        Call::ReadVoters(read) => read.groups.iter().all(|of| of.leader != 0 && of.replicas == nodes),
        _ => false,
    };
    let is_change = |call: &Call, to: bool| matches!(call, Call::ChangeVotes(change) if change.votes == to);
    let goal = |what: &str, wanted, seen| Coverage { what: what.to_owned(), wanted, seen };
    [
        goal("nodes made learners", 1, count(&|call| is_change(call, false))),
        goal("nodes made voters again", 1, count(&|call| is_change(call, true))),
        goal("voters read from all nodes", OPERATIONS_DURING_FAULT_MIN, count(&is_whole)),
    ]
}

/// Whether the tables of all replicas were compared, for each Raft group (property 7).
pub fn of_states(options: &RunOptions, reads: &FinalReads) -> Vec<Coverage> {
    let compared = reads.compared();
    let groups = std::iter::once("meta".to_owned()).chain(broker_groups(options.broker_groups));
    let coverage = groups.map(|group| Coverage {
        wanted: options.nodes as u64,
        seen: compared.get(group.as_str()).copied().unwrap_or(0),
        what: format!("replicas of {group} compared at one entry"),
    });
    coverage.collect()
}

/// Whether every topic got messages, so that every workload made progress.
pub fn of_topics(
    options: &RunOptions,
    needs: &Needs,
    operations: &[Operation],
    troubles: &Troubles,
) -> Vec<Coverage> {
    let sends_to = |topic: &str| {
        let is_there = |operation: &&Operation| {
            operation.outcome == Outcome::Ok
                && matches!(&operation.call, Call::Send(send) if send.topic == topic)
        };
        operations.iter().filter(is_there).count() as u64
    };
    let coverage = needs.topics.iter().map(|topic| Coverage {
        what: format!("sends to {}", topic.name),
        wanted: seconds(options, operations, troubles) * SENDS_PER_SECOND_MIN,
        seen: sends_to(&topic.name),
    });
    coverage.collect()
}

/// Whether clients received messages while there was load. Otherwise all deliveries come from the final reads, which no fault
/// disturbs.
pub fn of_deliveries(needs: &Needs, operations: &[Operation], loaded_ns: u64) -> Vec<Coverage> {
    let delivered = |to: &Subscription| -> u64 {
        let receives = operations.iter().filter(|operation| operation.invoke_ns < loaded_ns);
        let counts = receives.map(|operation| match &operation.call {
            Call::Receive(receive) if (&receive.group, &receive.topic) == (&to.group, &to.topic) => {
                receive.delivered.len() as u64
            }
            _ => 0,
        });
        counts.sum()
    };
    let coverage = needs.subscriptions.iter().map(|to| Coverage {
        what: format!("deliveries to {} under load", to.group),
        wanted: DELIVERIES_MIN,
        seen: delivered(to),
    });
    coverage.collect()
}

/// Whether a send succeeded that began after the last fault. `None` if there was no fault.
pub fn of_recovery(operations: &[Operation], troubles: &Troubles) -> Option<Coverage> {
    let happened =
        troubles.faults.iter().filter(|(_, fault)| !matches!(fault.status, FaultStatus::Skipped { .. }));
    let healed_ns = happened.map(|(_, fault)| fault.to_ns).max()?;
    let is_after = |operation: &&Operation| {
        operation.outcome == Outcome::Ok
            && operation.invoke_ns > healed_ns
            && matches!(operation.call, Call::Send(_))
    };
    let seen = operations.iter().filter(is_after).count() as u64;
    Some(Coverage { what: "sends after the last fault".to_owned(), wanted: 1, seen })
}

#[cfg(test)]
mod tests {
    use checkers::history::{Call, Fault, Outcome};

    use super::*;
    use crate::workload::{Load, Workload};

    fn options() -> RunOptions {
        RunOptions {
            work: Workload::Queue.into(),
            nemeses: vec![Nemesis::Kill],
            overlap: false,
            lasting: Duration::from_secs(1),
            seed: 1,
            nodes: 3,
            broker_groups: 1,
            load: Load::default(),
            directory: "x".into(),
            keep: false,
            environment: Vec::new(),
            commit: String::new(),
            in_namespaces: false,
        }
    }

    fn operation(invoke_ns: u64) -> Operation {
        Operation {
            process: 1,
            invoke_ns,
            return_ns: invoke_ns + 1,
            outcome: Outcome::Ok,
            error: None,
            call: Call::Administer { what: "x".into() },
        }
    }

    fn killed(status: FaultStatus) -> Troubles {
        let fault = Fault {
            fault: "kill".into(),
            target: "one".into(),
            nodes: vec![1],
            status,
            from_ns: 1_000,
            to_ns: 2_000,
        };
        Troubles { faults: vec![(Nemesis::Kill, fault)], ..Troubles::default() }
    }

    #[test]
    fn a_fault_that_was_skipped_covers_nothing() {
        let operations: Vec<_> = (0..200).map(|at| operation(at * 10)).collect();
        let met = |troubles: &Troubles| of(&options(), &operations, troubles).iter().all(Coverage::is_met);
        assert!(met(&killed(FaultStatus::Installed)));
        assert!(!met(&killed(FaultStatus::Skipped { why: "no".into() })), "a skipped fault was accepted");
        assert!(!met(&Troubles::default()), "a fault that never happened was accepted");
    }

    #[test]
    fn a_late_fault_raises_the_minimum_of_operations_and_sends() {
        let (operations, needs) = ([operation(0)], Workload::Queue.needs());
        let wanted = |troubles: &Troubles| {
            let sends = of_topics(&options(), &needs, &operations, troubles)[0].wanted;
            (of(&options(), &operations, troubles)[0].wanted, sends)
        };
        let mut troubles = killed(FaultStatus::Installed);
        assert_eq!(wanted(&troubles), (OPERATIONS_PER_SECOND_MIN, SENDS_PER_SECOND_MIN));
        troubles.faults[0].1.from_ns = 60_000_000_000;
        assert_eq!(wanted(&troubles), (60 * OPERATIONS_PER_SECOND_MIN, 60 * SENDS_PER_SECOND_MIN));
    }

    #[test]
    fn a_node_that_was_only_killed_was_not_damaged() {
        let options = RunOptions { nemeses: vec![Nemesis::CorruptTables], ..options() };
        let operations: Vec<_> = (0..200).map(|at| operation(at * 10)).collect();
        let fault = |fault: &str, status| {
            let mut troubles = killed(status);
            let (_, mut line) = troubles.faults.remove(0);
            line.fault = fault.to_owned();
            (Nemesis::CorruptTables, line)
        };
        let met = |corrupt| {
            let faults = vec![
                fault("kill", FaultStatus::Installed),
                fault("corrupt:files=data/groups/g1/tables/*.sst,how=truncate", corrupt),
            ];
            of(&options, &operations, &Troubles { faults, ..Troubles::default() })
                .iter()
                .all(Coverage::is_met)
        };
        assert!(met(FaultStatus::Installed));
        assert!(!met(FaultStatus::Skipped { why: "no such file".into() }), "a kill was accepted as damage");
    }

    #[test]
    fn votes_have_to_go_and_to_come_back_and_to_be_read() {
        use checkers::history::{ChangeVotes, GroupVoters, ReadVoters};
        let change = |votes| {
            let call = Call::ChangeVotes(ChangeVotes { group: "g1".into(), node: 1, votes, voters: None });
            Operation { call, ..operation(1) }
        };
        let read = |replicas| {
            let of = GroupVoters { group: "g1".into(), leader: 1, term: 1, replicas, voters: vec![1, 2, 3] };
            let call = Call::ReadVoters(ReadVoters { through: 1, groups: vec![of] });
            Operation { call, ..operation(1) }
        };
        let is_met = |operations: &[Operation]| of_votes(&options(), operations).map(|goal| goal.is_met());
        let reads = |replicas| vec![read(replicas); OPERATIONS_DURING_FAULT_MIN as usize];
        assert_eq!(is_met(&[]), [false; 3]);
        assert_eq!(is_met(&[change(false)]), [true, false, false]);
        assert_eq!(
            is_met(&[change(true), Operation { outcome: Outcome::Info, ..change(false) }]),
            [false, true, false]
        );
        assert_eq!(is_met(&reads(3)), [false, false, true]);
        assert_eq!(is_met(&reads(2)), [false; 3], "a node did not answer");
    }

    #[test]
    fn a_commit_is_late_once_its_transaction_is_known_to_have_expired() {
        use checkers::history::End;
        let expired = Call::ListExpired { messages: vec!["a".into()] };
        let commit = |message: &str, invoke_ns| {
            let end = End { message: message.into(), transaction: "t".into() };
            Operation { call: Call::Commit(end), outcome: Outcome::Fail, ..operation(invoke_ns) }
        };
        let listed = Operation { call: expired, ..operation(10) };
        let late = |commit| of_expired(&[listed.clone(), commit]).seen;
        assert_eq!([late(commit("a", 5)), late(commit("b", 20)), late(commit("a", 20))], [0, 0, 1]);
    }

    #[test]
    fn deliveries_of_the_final_reads_do_not_count() {
        use checkers::history::{Delivery, Place, Receive};
        let needs = Workload::Queue.needs();
        let to = needs.subscriptions[0].clone();
        let delivery = Delivery {
            message: "a".into(),
            body: 1,
            message_group: None,
            place: Place { queue: 0, offset: 0 },
            attempt: 1,
            receipt: "a#1".into(),
            stored_unix_ms: None,
        };
        let delivered = vec![delivery; DELIVERIES_MIN as usize];
        let call = |group: &str| {
            let (group, topic, delivered) = (group.to_owned(), to.topic.clone(), delivered.clone());
            Call::Receive(Receive { group, topic, invisible_ms: 1, renewed: false, delivered })
        };
        let is_met = |group: &str, invoke_ns| {
            let operation = Operation { call: call(group), ..operation(invoke_ns) };
            of_deliveries(&needs, &[operation], 1_000)[0].is_met()
        };
        assert!(is_met(&to.group, 10));
        assert!(!is_met(&to.group, 1_000), "it was the final read");
        assert!(!is_met("other", 10));
    }

    #[test]
    fn a_cluster_must_take_messages_after_the_last_fault() {
        use checkers::history::{Kind, Send};
        let send = |invoke_ns, outcome| {
            let call = Call::Send(Send {
                topic: "t".into(),
                message: "a".into(),
                body: 1,
                message_group: None,
                kind: Kind::Normal,
                attempts: 1,
                place: None,
                transaction: None,
                deletes: false,
            });
            Operation { call, outcome, ..operation(invoke_ns) }
        };
        let troubles = killed(FaultStatus::Installed);
        let is_met = |operation| of_recovery(&[operation], &troubles).unwrap().is_met();
        assert!(is_met(send(2_001, Outcome::Ok)));
        assert!(!is_met(send(1_999, Outcome::Ok)), "it began during the fault");
        assert!(!is_met(send(2_001, Outcome::Info)));
        assert!(of_recovery(&[], &Troubles::default()).is_none());
    }

    #[test]
    fn operations_before_and_after_a_fault_do_not_count() {
        let operations: Vec<_> = (0..200).map(|at| operation(3_000 + at)).collect();
        let coverage = of(&options(), &operations, &killed(FaultStatus::Installed));
        let under = coverage.iter().find(|one| one.what == "operations under kill").unwrap();
        assert_eq!((under.seen, under.is_met()), (0, false));
    }
}
