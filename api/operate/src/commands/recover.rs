//! `ledgermq cluster recover`

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use machine::names::RaftGroupId;
use raft::recover::{Recovery, RecoveryPlan};
use serde::Serialize;
use store::disk::RealDisk;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, Format, OutputArgs, prompt, spinner};
use wire::moment::print_unix_ms;
use wire::table::table;

use crate::stopped::{failure, gap_lines, listed};

/// Arguments of `cluster recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// The data directory of the stopped node
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Recover only this broker group, in a cluster that still works [default: the whole cluster]
    #[arg(long, value_name = "BROKER_GROUP", value_parser = broker_group)]
    group: Option<RaftGroupId>,
    /// Only show what the node has, to compare it with other survivors
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
}

fn broker_group(name: &str) -> Result<RaftGroupId, String> {
    match RaftGroupId::parse(name) {
        Some(RaftGroupId::META) => {
            Err("without meta the whole cluster is lost: leave out --group".to_owned())
        }
        Some(group) => Ok(group),
        None => Err("the broker groups are called g1, g2, ...".to_owned()),
    }
}

/// The output of the command.
#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    plan: &'a RecoveryPlan,
    /// `false` after a dry run.
    recovered: bool,
}

impl RecoverArgs {
    /// Checks the node's replicas, asks for confirmation, and makes it their only voter.
    pub fn run(self) -> Result<(), Failure> {
        let bar = spinner("reading");
        let mut progress = |group| bar.set_message(format!("reading {group}"));
        let recovery = Recovery::prepare(Arc::new(RealDisk), &self.data, self.group, &mut progress);
        bar.finish_and_clear();
        let recovery = recovery.map_err(failure)?;
        let plan = &recovery.plan().clone();
        if self.dry_run {
            self.output.print(&Report { plan, recovered: false }, || {
                format!(
                    "{}Nothing was changed. Of several survivors, use the one with the highest term, then the highest entry.",
                    plan_text(plan)
                )
            });
            return Ok(());
        }
        let is_shown = !self.confirm.yes && (self.confirm.asks() || self.output.output == Format::Text);
        if is_shown {
            prompt(plan_text(plan).trim_end());
        }
        self.confirm.confirm(&self.question(plan))?;
        recovery.finish().map_err(failure)?;
        let shown = if is_shown { String::new() } else { plan_text(plan) };
        self.output.print(&Report { plan, recovered: true }, || shown + &self.next_steps(plan));
        Ok(())
    }

    fn question(&self, plan: &RecoveryPlan) -> String {
        let node = plan.node;
        match self.group {
            Some(group) => format!(
                "Do this only if a majority of the voters of {group} is lost for good. What only they had is lost, even if it \
                 was acknowledged. Continue {group} from node {node} alone?"
            ),
            None => format!(
                "Do this only if a majority of the nodes is lost for good. What only other nodes have is lost, even if it was \
                 acknowledged, and they can only return without their data. Continue from node {node} alone, as a new cluster?"
            ),
        }
    }

    fn next_steps(&self, plan: &RecoveryPlan) -> String {
        let node = plan.node;
        let mut steps = vec![format!("Start node {node}.")];
        let done = match self.group {
            Some(group) => {
                steps.push(
                    "Remove each lost node, and never start it again: ledgermq cluster remove-node NODE"
                        .to_owned(),
                );
                steps.push(format!(
                    "Give other nodes their votes: ledgermq cluster add-voter NODE --group {group}"
                ));
                format!("node {node} is the only voter of {group}")
            }
            None => {
                let give_up = |name| format!("Give up the missing group: ledgermq cluster give-up {name}");
                steps.extend(plan.missing.groups.iter().map(|group| give_up(&group.name)));
                steps.push(
                    "Start the other nodes with their old names and EMPTY data directories. With cluster.seeds they get their \
                     votes on their own; with fixed ids: ledgermq cluster add-voter NODE"
                        .to_owned(),
                );
                steps.push("Remove nodes that do not return: ledgermq cluster remove-node NODE".to_owned());
                format!(
                    "node {node} is the only voter of a new cluster, which rejects the nodes of the old one"
                )
            }
        };
        let steps = (1..).zip(steps).map(|(number, step)| format!("\n  {number}. {step}"));
        format!("{done}. Until there are more voters, it has the only copy.{}", steps.collect::<String>())
    }
}

fn plan_text(plan: &RecoveryPlan) -> String {
    let rows = plan.groups.iter().map(|end| {
        let time = match end.log_time_ms {
            0 => "-".to_owned(),
            time_ms => print_unix_ms(time_ms as i64),
        };
        [end.name.clone(), end.term.to_string(), end.last_index.to_string(), time, listed(&end.voters)]
    });
    let table = table(["GROUP", "TERM", "LAST ENTRY", "WRITTEN", "VOTERS"], &rows.collect::<Vec<_>>());
    let gaps: String = gap_lines(&plan.missing).iter().map(|line| format!("Missing: {line}\n")).collect();
    format!("node {} of cluster {} has:\n{table}{gaps}", plan.node, plan.cluster)
}
