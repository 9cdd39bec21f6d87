//! The verdict of a run.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use checkers::history::{Call, Coverage, FaultStatus, Header, History, Line, Operation, Outcome, Writer};
use checkers::{Property, Verdict};
use serde::{Deserialize, Serialize};

use super::RunOptions;
use super::final_reads::FinalReads;
use crate::cluster::Death;
use crate::nemesis::Troubles;
use crate::workload::{Needs, Work};

/// The data from which a history is written.
#[derive(Debug)]
pub struct Judgement {
    /// The settings of the run.
    pub header: Header,
    /// The faults and their effects.
    pub troubles: Troubles,
    /// The final reads.
    pub reads: FinalReads,
    /// The topics and subscriptions of the workloads.
    pub needs: Needs,
    /// The calls of the clients.
    pub operations: Vec<Operation>,
    /// The nodes that had ended at the end of the run.
    pub deaths: Vec<Death>,
}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// The workloads.
    pub workload: String,
    /// The faults.
    pub nemesis: String,
    /// The seed.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The length of the run, in seconds.
    pub seconds: u64,
    /// The commit of the product.
    pub commit: String,
    /// The command that repeats the run.
    pub command: String,
    /// The path of the history.
    pub history: PathBuf,
    /// The number of operations with each outcome: ok, fail, info.
    pub operations: [u64; 3],
    /// The number of acknowledged sends.
    pub acknowledged_sends: u64,
    /// How long the replicas took to catch up after healing.
    pub convergence: Option<Duration>,
    /// The report for people.
    #[serde(skip)]
    pub page: String,
    /// The verdict of each property.
    pub verdicts: Vec<(Property, Verdict)>,
    /// The coverage goals of the run.
    pub coverage: Vec<Coverage>,
    /// The faults that were not installed, with the reason.
    pub skipped: Vec<String>,
    /// The number of installed faults.
    pub installed: u64,
    /// Other defects of the broker: nodes that ended, or did not catch up.
    pub defects: Vec<String>,
    /// Why the run proves too little.
    pub obstacles: Vec<String>,
}

impl Report {
    /// Whether a property was violated, or the broker had another defect.
    pub fn is_violated(&self) -> bool {
        !self.defects.is_empty() || self.verdicts.iter().any(|(_, verdict)| verdict.is_violated())
    }

    /// Whether the run proves something: it reached all coverage goals, and all reads succeeded.
    pub fn is_proof(&self) -> bool {
        self.obstacles.is_empty() && self.coverage.iter().all(Coverage::is_met)
    }

    /// Whether the run proves something and found no violation.
    pub fn is_sound(&self) -> bool {
        !self.is_violated() && self.is_proof()
    }

    /// The result in one word.
    pub fn word(&self) -> &'static str {
        match (self.is_violated(), self.is_proof()) {
            (true, _) => "VIOLATED",
            (false, true) => "held",
            (false, false) => "no proof",
        }
    }

    /// The defects, the missed coverage goals, and the failures of the run.
    pub fn reasons(&self) -> Vec<String> {
        let uncovered = self.coverage.iter().filter(|one| !one.is_met());
        let uncovered =
            uncovered.map(|one| format!("not covered: {}: {} of {}", one.what, one.seen, one.wanted));
        let defects = self.defects.iter().map(|defect| format!("DEFECT: {defect}"));
        let obstacles = self.obstacles.iter().map(|obstacle| format!("no proof: {obstacle}"));
        defects.chain(uncovered).chain(self.skipped.iter().cloned()).chain(obstacles).collect()
    }

    /// The names of the violated properties.
    pub fn violated(&self) -> Vec<String> {
        let violated = self.verdicts.iter().filter(|(_, verdict)| verdict.is_violated());
        let mut names: Vec<String> = violated.map(|(property, _)| property.name().to_owned()).collect();
        if !self.defects.is_empty() {
            names.push("behaviour".to_owned());
        }
        names
    }
}

impl Judgement {
    /// Writes the history.
    ///
    /// # Errors
    /// If the output fails.
    pub fn write<W: Write>(&self, mut writer: Writer<W>, coverage: &[Coverage]) -> std::io::Result<()> {
        for operation in &self.operations {
            writer.operation(operation.clone())?;
        }
        for (_, fault) in &self.troubles.faults {
            writer.write(&Line::Fault(fault.clone()))?;
        }
        for subscription in &self.needs.subscriptions {
            writer.write(&Line::Subscription(subscription.clone()))?;
        }
        for line in &self.reads.lines {
            writer.write(line)?;
        }
        for one in coverage {
            writer.write(&Line::Coverage(one.clone()))?;
        }
        writer.finish()?.flush()
    }

    fn defects(&self) -> Vec<String> {
        let mut defects = [&self.troubles.defects[..], &self.reads.defects].concat();
        for death in self.troubles.deaths.iter().chain(&self.deaths) {
            defects.push(format!("node {} ended on its own: {}", death.node, death.how));
        }
        if self.reads.convergence.is_none() {
            defects.push("the replicas did not catch up after healing".to_owned());
        }
        defects
    }

    fn skipped(&self) -> Vec<String> {
        let mut skipped: Vec<String> = Vec::new();
        for (_, fault) in &self.troubles.faults {
            let why = match &fault.status {
                FaultStatus::Installed => continue,
                FaultStatus::Skipped { why } => format!("skipped: {why}"),
                FaultStatus::Indeterminate { why } => format!("indeterminate: {why}"),
            };
            let line = format!("{} on {}: {why}", fault.fault, fault.target);
            if !skipped.contains(&line) {
                skipped.push(line);
            }
        }
        skipped
    }
}

/// Checks the history as it was written.
///
/// # Errors
/// If the history cannot be read again.
pub fn judge(
    options: &RunOptions,
    path: &Path,
    judgement: &Judgement,
    coverage: Vec<Coverage>,
) -> anyhow::Result<Report> {
    let history = History::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    anyhow::ensure!(history.is_complete(), "{} is incomplete", path.display());
    let page = report::Report::new(&history);
    report::write(&page, &history, &options.directory).context("cannot write the report")?;
    let count = |outcome: Outcome| {
        judgement.operations.iter().filter(|operation| operation.outcome == outcome).count() as u64
    };
    let is_acknowledged =
        |operation: &&Operation| operation.outcome == Outcome::Ok && matches!(operation.call, Call::Send(_));
    let installed =
        judgement.troubles.faults.iter().filter(|(_, fault)| fault.status == FaultStatus::Installed).count();
    let mut obstacles = judgement.troubles.unhealed.clone();
    obstacles.extend(judgement.troubles.failed_clients.iter().cloned());
    obstacles.extend(judgement.reads.failures.iter().cloned());
    let text = page.text();
    let verdicts: Vec<_> = page.properties.into_iter().map(|line| (line.property, line.verdict)).collect();
    obstacles.extend(unchecked(&options.work, &verdicts));
    obstacles.extend(unchecked_parts(&options.work, &history));
    Ok(Report {
        workload: options.work.to_string(),
        nemesis: options.nemesis_names(),
        seed: options.seed,
        nodes: options.nodes,
        seconds: options.lasting.as_secs(),
        commit: options.commit.clone(),
        command: judgement.header.command.clone(),
        history: path.to_owned(),
        operations: [count(Outcome::Ok), count(Outcome::Fail), count(Outcome::Info)],
        acknowledged_sends: judgement.operations.iter().filter(is_acknowledged).count() as u64,
        convergence: judgement.reads.convergence,
        page: text,
        verdicts,
        coverage,
        skipped: judgement.skipped(),
        installed: installed as u64,
        defects: judgement.defects(),
        obstacles,
    })
}

/// A sentence for each workload whose own property could not be checked.
fn unchecked(work: &Work, verdicts: &[(Property, Verdict)]) -> Vec<String> {
    let why_not = |property: Property| {
        verdicts.iter().find_map(|(of, verdict)| match verdict {
            Verdict::NotChecked { why } if *of == property => Some(why),
            _ => None,
        })
    };
    let sentence = |why: &String, property: Property, workload: &str| {
        format!("workload {workload} did not test {property}: {why}")
    };
    let kinds = work.kinds().iter().map(|kind| (kind.property(), kind.name()));
    kinds.filter_map(|(property, name)| why_not(property).map(|why| sentence(why, property, name))).collect()
}

/// The same for workloads that are made for a part of a property: the other parts can hold without them.
fn unchecked_parts(work: &Work, history: &History) -> Vec<String> {
    let sentences = work.all().iter().filter_map(|kind| match kind.check_part(history)? {
        Verdict::NotChecked { why } => Some(format!("workload {} tested nothing: {why}", kind.name())),
        _ => None,
    });
    sentences.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;

    #[test]
    fn a_workload_whose_property_was_not_checked_proves_nothing() {
        let work = Work::of(vec![Workload::Fifo, Workload::Delay]).unwrap();
        let not = || Verdict::NotChecked { why: "no message was delivered".into() };
        let held = Verdict::Held { checked: 1 };
        let mut verdicts =
            vec![(Property::Fifo, held.clone()), (Property::Delay, not()), (Property::Registers, not())];
        assert_eq!(
            unchecked(&work, &verdicts),
            ["workload delay did not test delay: no message was delivered"],
            "no workload is about registers"
        );
        verdicts[1].1 = held;
        assert!(unchecked(&work, &verdicts).is_empty());
    }
}
