//! One run: a cluster, workloads and faults, then healing, final reads and the verdict.

mod coverage;
mod final_reads;
mod library;
mod offline;
mod options;
mod outcome;
mod restart;
mod source;
mod work_queue_coverage;

use std::fs::File;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context;
use checkers::history::{Header, VERSION, Writer};
use indicatif::ProgressBar;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::AdminError;
use crate::cluster::{Binary, Brokers, Protection, Shape};
use crate::limits::{
    AFTER_HEALING, CONVERGENCE_MAX, PROCESSES_PATIENCE, READINESS_OF_TOPICS, RELEASE_LATE_MAX, slowness,
};
use crate::nemesis::{Conductor, Nemesis, Troubles};
use crate::workload::{
    AnyWorkload, Arena, Needs, Work, Workload, create_pipeline_topics, drain, read_registers,
};
use final_reads::FinalReads;

pub use options::{RunOptions, unfit};
pub use outcome::{Judgement, Report, judge};

/// The name of the history in the directory of a run.
pub const HISTORY_NAME: &str = "history.jsonl";
/// The name of the run's summary in its directory. The report is next to it.
pub const SUMMARY_NAME: &str = "run.json";

/// Runs a test on a protected cluster, and writes the history and the report to the directory in the options.
///
/// # Errors
/// If the run could not start or finish, which says nothing about the broker.
pub async fn run(options: &RunOptions, binary: &Binary, bar: &ProgressBar) -> anyhow::Result<Report> {
    run_with(Protection::On, options, binary, bar).await
}

/// The same, with or without protection.
///
/// # Errors
/// As for [`run()`].
pub async fn run_with(
    protection: Protection,
    options: &RunOptions,
    binary: &Binary,
    bar: &ProgressBar,
) -> anyhow::Result<Report> {
    let directory = &options.directory;
    std::fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let shape = Shape {
        nodes: options.nodes,
        broker_groups: options.broker_groups,
        namespaces: options.namespaces(),
        with_faults: options.nemeses.iter().any(|nemesis| nemesis.needs_libraries()),
        environment: options.environment.clone(),
    };
    forget(&directory.join("cluster"))?;
    bar.set_message("starting a cluster");
    let brokers = Rc::new(Brokers::start_with(protection, &directory.join("cluster"), binary, &shape).await?);
    let result = on_cluster(protection, options, binary, &brokers, bar).await;
    // If other references to the cluster remain, the last one removes it.
    if let Ok(brokers) = Rc::try_unwrap(brokers)
        && let Err(error) = brokers.down().await
    {
        tracing::warn!("cannot remove the cluster: {error:#}");
    }
    let report = result?;
    if report.is_sound() && !options.keep {
        // Data of a sound run is not worth a gigabyte.
        let _ = std::fs::remove_dir_all(directory.join("cluster"));
    }
    Ok(report)
}

/// Removes the nodes' data of an earlier run in the same directory, because its messages would be found again. A cluster that
/// is still up stays; `chaos` reports it.
pub(crate) fn forget(root: &Path) -> anyhow::Result<()> {
    let is_up = root.join("chaos-state.json").exists();
    match root.exists() && !is_up {
        true => std::fs::remove_dir_all(root).with_context(|| format!("cannot remove {}", root.display())),
        false => Ok(()),
    }
}

async fn on_cluster(
    protection: Protection,
    options: &RunOptions,
    binary: &Binary,
    brokers: &Rc<Brokers>,
    bar: &ProgressBar,
) -> anyhow::Result<Report> {
    brokers.ready().await?;
    if protection == Protection::On {
        let is_closed = brokers.client("jepsen-stranger").needs_signature().await;
        anyhow::ensure!(
            is_closed,
            "the cluster is not protected: it did not refuse a request without a signature"
        );
    }
    let needs = options.work.needs();
    let source = match options.work.has(Workload::Mirror) {
        true => Some(source::start(binary, brokers, &options.directory.join("cluster")).await?),
        false => None,
    };
    prepare(brokers, &options.work, &needs).await?;
    let arena =
        Arena::with(brokers.keys(), brokers.addresses(), options.seed, options.run_id(), options.load);
    let header = header(protection, options, &arena, &needs);
    // The source runs until the end of this function.
    let _source = source.map(|source| source.killed_once(options.seed));

    let (troubles, healed) = load(options, brokers, &arena, bar).await;
    let loaded_ns = arena.recorder.now_ns();
    bar.set_message("draining");
    let mut reads = FinalReads::default();
    if let Some(healed) = healed {
        reads.convergence = Some(healed);
        match options.work.has(Workload::Delay) {
            true => restart::while_messages_wait(brokers, &arena, needs.settle, &mut reads).await,
            false => tokio::time::sleep(needs.settle).await,
        }
        // All at the same time: each one ends with a poll that stays empty.
        let draining: Vec<_> = needs
            .subscriptions
            .iter()
            .cloned()
            .map(|subscription| {
                let arena = arena.clone();
                tokio::task::spawn_local(async move { (drain(&arena, &subscription).await, subscription) })
            })
            .collect();
        for drained in draining {
            let (drained, subscription) = drained.await.expect("a drain does not panic");
            match drained {
                Ok(drained) => reads.drained(drained),
                Err(error) => reads.not_drained(&arena, &subscription, &error),
            }
        }
        bar.set_message("reading queues and dead letters");
        reads.queues(&arena, &needs).await;
        if options.work.has(Workload::Registers)
            && let Err(why) = read_registers(&arena).await
        {
            reads.failures.push(format!("the compacted topic: {why}"));
        }
        reads.dead_letters(&arena, &needs).await;
        bar.set_message("comparing tables");
        reads.states(&arena, options.broker_groups).await;
        reads.voters(&arena).await;
    }
    let deaths = brokers.dead().await;
    bar.set_message("stopping");
    brokers.kill_all().await?;
    bar.set_message("reading logs");
    offline::read(binary, brokers, &mut reads).await;

    let operations = arena.recorder.take(|message| reads.queue_of(message));
    reads.defects.extend(library::defects(&operations, &reads.lines));
    let mut outcome = Judgement { header, troubles, reads, needs, operations, deaths };
    bar.set_message("checking");
    let path = options.directory.join(HISTORY_NAME);
    outcome.header.nemesis = options.nemeses.iter().map(|nemesis| nemesis.name()).collect();
    let mut coverage = coverage::of(options, &outcome.operations, &outcome.troubles);
    coverage.extend(work_queue_coverage::of(&options.work, &outcome.operations));
    coverage.extend(coverage::of_states(options, &outcome.reads));
    coverage.extend(coverage::of_topics(options, &outcome.needs, &outcome.operations, &outcome.troubles));
    coverage.extend(coverage::of_deliveries(&outcome.needs, &outcome.operations, loaded_ns));
    coverage.extend(coverage::of_recovery(&outcome.operations, &outcome.troubles));
    outcome
        .write(Writer::new(File::create(&path)?, &outcome.header)?, &coverage)
        .with_context(|| format!("cannot write {}", path.display()))?;
    let report = judge(options, &path, &outcome, coverage)?;
    write_report(&options.directory.join(SUMMARY_NAME), &report)?;
    if !report.is_sound() {
        keep_outputs(brokers, &options.directory);
    }
    Ok(report)
}

fn header(protection: Protection, options: &RunOptions, arena: &Arena, needs: &Needs) -> Header {
    let trimmed = needs.topics.iter().filter(|topic| topic.loses_messages());
    Header {
        version: VERSION,
        seed: options.seed,
        workload: options.work.to_string(),
        nemesis: Vec::new(),
        nodes: options.nodes as u32,
        commit: options.commit.clone(),
        command: options.command() + protection.flag(),
        started_unix_ms: arena.recorder.started_unix_ms(),
        rules: checkers::history::Rules {
            convergence_ms_max: CONVERGENCE_MAX.as_millis() as u64,
            // Retention is longer than any run. Only a full disk may delete messages earlier.
            retention: options.nemeses.contains(&Nemesis::DiskFull),
            trimmed_topics: trimmed.map(|topic| topic.name.clone()).collect(),
            release_late_ms_max: Some(RELEASE_LATE_MAX.mul_f64(slowness()).as_millis() as u64),
            ..Default::default()
        },
    }
}

/// Creates the topics and consumer groups, and waits until every node knows them.
async fn prepare(brokers: &Brokers, work: &Work, needs: &Needs) -> Result<(), AdminError> {
    let mut client = brokers.client("jepsen-setup");
    if work.all().contains(&AnyWorkload::Pipeline) {
        create_pipeline_topics(&mut client).await?;
    }
    if work.all().contains(&AnyWorkload::Library) {
        crate::workload::library::create_topics(&mut client).await?;
    }
    for topic in &needs.topics {
        client.create_topic(topic).await?;
    }
    for group in &needs.groups {
        client.create_group(group).await?;
    }
    let _ = brokers.converged(READINESS_OF_TOPICS).await;
    Ok(())
}

/// Runs the workloads under faults, heals, and waits for all replicas to catch up while the workloads continue. Returns the
/// faults, and how long the replicas took; `None` if they did not catch up.
async fn load(
    options: &RunOptions,
    brokers: &Rc<Brokers>,
    arena: &Rc<Arena>,
    bar: &ProgressBar,
) -> (Troubles, Option<Duration>) {
    let begun = Instant::now();
    let until = begun + options.lasting;
    let mut processes = options.work.start(arena);
    let conductor = Conductor::new(brokers.clone(), arena.clone(), &options.nemeses);
    // Not the copy of a mirror, and no topic whose workload depends on its retention.
    let own = options.work.all().iter().filter(|kind| **kind != AnyWorkload::Basic(Workload::Mirror));
    let lasting = own.flat_map(|kind| kind.needs().topics).filter(|topic| !topic.loses_messages());
    conductor.entrust(lasting.map(|topic| topic.name).collect()).await;
    let playing = {
        let (conductor, nemeses, overlap) = (conductor.clone(), options.nemeses.clone(), options.overlap);
        tokio::task::spawn_local(async move { conductor.play(&nemeses, overlap, until).await })
    };
    let mut tick = tokio::time::interval(Duration::from_millis(500));
    while Instant::now() < until || !playing.is_finished() {
        tick.tick().await;
        bar.set_message(format!(
            "{} {} under {}: {} s of {} s, {} operations",
            options.nodes,
            options.work,
            options.nemesis_names(),
            begun.elapsed().as_secs(),
            options.lasting.as_secs(),
            arena.recorder.count()
        ));
    }
    playing.await.expect("the nemesis does not panic");
    bar.set_message("waiting for replicas to catch up");
    let converged = brokers.converged_after_healing().await;
    // The history also needs calls after the recovery.
    tokio::time::sleep(AFTER_HEALING).await;
    arena.end();
    let mut failed_clients = Vec::new();
    let all = all_ended(&mut processes, &mut failed_clients);
    if tokio::time::timeout(PROCESSES_PATIENCE, all).await.is_err() {
        tracing::warn!("aborted clients that did not end in time");
        processes.abort_all();
    }
    let troubles = Troubles { failed_clients, ..conductor.take() };
    // The caller looks for nodes that ended after the last fault.
    (troubles, converged)
}

/// Waits until all clients have ended. Adds a sentence for each one that panicked: its later calls are missing in the history.
async fn all_ended(processes: &mut JoinSet<()>, failed: &mut Vec<String>) {
    while let Some(ended) = processes.join_next().await {
        if let Err(error) = ended {
            failed.push(format!("a client failed: {error}"));
        }
    }
}

fn write_report(path: &Path, report: &Report) -> anyhow::Result<()> {
    let text = serde_json::to_string_pretty(report)?;
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Copies the output of the nodes next to the history.
fn keep_outputs(brokers: &Brokers, directory: &Path) {
    for node in 1..=brokers.size() {
        let to = directory.join(format!("node{node}.log"));
        if let Err(error) = std::fs::copy(brokers.output(node), &to) {
            tracing::warn!(%error, node, "cannot copy the output of the node");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_panics_is_reported() {
        let (mut processes, mut failed) = (JoinSet::new(), Vec::new());
        processes.spawn(async {});
        all_ended(&mut processes, &mut failed).await;
        assert!(failed.is_empty(), "{failed:?}");
        processes.spawn(async { panic!("planted") });
        all_ended(&mut processes, &mut failed).await;
        assert_eq!(failed.len(), 1, "{failed:?}");
    }
}
