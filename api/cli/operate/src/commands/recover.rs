//! `ledgermq cluster recover`

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use machine::names::RaftGroupId;
use proto::admin;
use raft::recover::{LogEnd, Recovery, RecoveryPlan};
use serde::Serialize;
use store::disk::RealDisk;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, Format, OutputArgs, prompt, spinner};
use terminal::target::TargetArgs;
use wire::moment::print_unix_ms;
use wire::table::table;

use crate::stopped::{failure, gap_lines, listed};

/// Arguments of `cluster recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// The data directory of the stopped node
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Recover only this broker group. The node at --endpoint must confirm that the group is lost [default: the whole cluster]
    #[arg(long, value_name = "BROKER_GROUP", value_parser = broker_group)]
    group: Option<RaftGroupId>,
    /// Continue although the node has messages of topics that its catalog lacks. They are deleted after the start
    #[arg(long, conflicts_with = "group")]
    discard_unknown_topics: bool,
    /// Only show what the node has, to compare it with other survivors
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn broker_group(name: &str) -> Result<RaftGroupId, String> {
    match RaftGroupId::parse(name) {
        Some(RaftGroupId::META) => {
            Err("meta is not a broker group, and concerns the whole cluster: leave out --group".to_owned())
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
    pub async fn run(self) -> Result<(), Failure> {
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
        self.check(plan).await?;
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

    /// Refuses a recovery that loses messages without need.
    async fn check(&self, plan: &RecoveryPlan) -> Result<(), Failure> {
        let (unknown, data) = (plan.missing.unknown_topics, self.data.display());
        if unknown > 0 && !self.discard_unknown_topics {
            let why = format!(
                "the node has messages of topics that its catalog lacks ({unknown}), and would delete them. Nothing was changed."
            );
            return Err(Failure::Failed(why).advise(format!(
                "Use another node. If there is none, save the messages with `ledgermq log salvage {data} --to FILE`, and repeat \
                 this command with --discard-unknown-topics"
            )));
        }
        if self.group.is_none() {
            return Ok(());
        }
        let endpoints = self.target.choice()?.endpoints;
        let status = self.status().await.map_err(|failure| match is_unreachable(&failure) {
            true => Failure::Unreachable(format!(
                "cannot ask {endpoints} whether the broker group is lost. Nothing was changed."
            ))
            .advise("Name a running node with --endpoint. If no other node is left, leave out --group"),
            false => failure,
        })?;
        check_is_lost(plan, &status)
    }

    async fn status(&self) -> Result<admin::ClusterStatusResponse, Failure> {
        let broker = self.target.connect().await?;
        Ok(ask!(broker.cluster_status(admin::ClusterStatusRequest {}))?)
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
        let mut steps = vec![
            "Stop the consumers of the recovered queues. New messages reuse offsets, so a consumer that keeps running can skip them."
                .to_owned(),
            format!("Start node {node}."),
        ];
        let done = match self.group {
            Some(group) => {
                // A commit waits in a running node while its broker group has no leader. It must arrive before new messages do.
                steps.insert(
                    1,
                    format!(
                        "Stop the producers until {group} has had a leader for a minute, or an old commit can skip new messages."
                    ),
                );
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
                // The node's `meta` can end before its broker groups do, and its data does not show every change that it lacks.
                steps.insert(
                    1,
                    format!(
                        "Save the node's messages, because it may have missed a change that keeps them: ledgermq log salvage {} --to FILE",
                        self.data.display()
                    ),
                );
                let give_up = |name| format!("Give up the missing group: ledgermq cluster give-up {name}");
                steps.extend(plan.missing.groups.iter().map(|group| give_up(&group.name)));
                steps.push("Repeat your last changes of topics and consumer groups.".to_owned());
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
        let when = if self.group.is_some() { "and only below feature level 12, " } else { "" };
        steps.push(format!(
            "Before the workers of work queues start, {when}repeat recent subscriptions, which may be lost. Raise a feature \
             level below 12 first, then run: ledgermq group subscribe GROUP TOPIC --from first"
        ));
        let steps = (1..).zip(steps).map(|(number, step)| format!("\n  {number}. {step}"));
        format!("{done}. Until there are more voters, it has the only copy.{}", steps.collect::<String>())
    }
}

fn is_unreachable(failure: &Failure) -> bool {
    match failure {
        Failure::Advised { failure, .. } => is_unreachable(failure),
        other => matches!(other, Failure::Unreachable(_)),
    }
}

/// Fails unless the broker group of the plan has lost its majority, and no running replica may have more. Otherwise the
/// recovery would begin a second history, and stop the nodes with the first.
fn check_is_lost(plan: &RecoveryPlan, status: &admin::ClusterStatusResponse) -> Result<(), Failure> {
    let refused =
        |why: String, next: String| Err(Failure::Failed(format!("{why}. Nothing was changed.")).advise(next));
    let (node, own) = (plan.node, plan.groups.first().expect("the plan has the group that was named"));
    let is_same =
        status.cluster_id.is_empty() || plan.cluster_id.as_ref().is_none_or(|id| *id == status.cluster_id);
    let is_member = is_same && status.nodes.iter().any(|member| member.id == node.0 && !member.alive);
    let Some(group) = status.groups.iter().find(|group| is_member && group.name == own.name) else {
        let why =
            format!("the cluster at --endpoint does not miss node {node} with a replica of {}", own.name);
        return refused(
            why,
            "Name a running node of its cluster, and stop all copies of this node".to_owned(),
        );
    };
    if group.leader != 0 || has_majority(group, node.0, |replica| replica.role != "rejoining") {
        let why = format!("{} has not lost its majority", own.name);
        return refused(
            why,
            format!("Start node {node}. If it does not start or vote, its log says what to do"),
        );
    }
    let is_placed = |id: u64| group.placement.is_empty() || group.placement.contains(&id);
    // The cluster would not use that replica, and its new term would hide the leader of the real ones.
    if !is_placed(node.0) {
        return refused(
            format!("the replica of {} has moved away from node {node}", own.name),
            format!(
                "Recover one of the nodes {}. If all of them are lost, save this node's old messages with `ledgermq log salvage`, \
                 then run `ledgermq cluster give-up`",
                listed(&group.placement)
            ),
        );
    }
    let on_disks = group.replicas.iter().chain(&group.moved);
    let (placed, moved): (Vec<_>, Vec<_>) = on_disks.cloned().partition(|it| is_placed(it.node));
    if let Some(better) = better_replica(own, &placed) {
        return refused(
            format!("node {better} has entries of {} that this node lacks", own.name),
            format!("Start node {node}. Then stop node {better}, and recover that one"),
        );
    }
    // That replica would stop its node when it meets the recovered one.
    if let Some(better) = better_replica(own, &moved) {
        return refused(
            format!(
                "node {better} has entries of {} that this node lacks, in a replica that has moved away",
                own.name
            ),
            format!(
                "Start node {node}, and stop node {better}. There, save the messages with `ledgermq log salvage`, and discard the \
                 replica with `ledgermq cluster repair {better} --data DIR --group {}`. Start node {better}, stop node {node} again, \
                 and repeat this recovery",
                own.name
            ),
        );
    }
    // The stopped node may be the one that `meta` misses for a leader.
    if status.groups.iter().any(|meta| meta.name == "meta" && !has_majority(meta, node.0, |_| true)) {
        return refused(
            format!(
                "the node at --endpoint reaches no majority of meta, so it cannot tell whether {} is lost",
                own.name
            ),
            "Name a node that reaches the others. If a majority of the nodes is lost, leave out --group"
                .to_owned(),
        );
    }
    Ok(())
}

/// Whether the stopped node and the running replicas that `count` are a majority of the voters.
fn has_majority(group: &admin::BrokerGroup, stopped: u64, counts: impl Fn(&admin::Replica) -> bool) -> bool {
    let is_there =
        |id: &&u64| **id == stopped || group.replicas.iter().any(|it| it.node == **id && counts(it));
    group.voters.iter().filter(is_there).count() > group.voters.len() / 2
}

/// The node with the newest log, if that is newer than `own`. A replica in doubt has its data, unlike one that is being rebuilt. The
/// end of the log counts, because a replica without a leader does not know which of its entries were acknowledged.
fn better_replica(own: &LogEnd, replicas: &[admin::Replica]) -> Option<u64> {
    // Older versions report neither a doubt nor the term.
    let has_data = |it: &&admin::Replica| it.role != "rejoining" || it.in_doubt || it.last_term == 0;
    let end = |it: &&admin::Replica| (it.last_term, it.last_index);
    let is_better =
        |it: &&admin::Replica| it.applied_index > own.last_index || end(it) > (own.term, own.last_index);
    replicas.iter().filter(has_data).filter(is_better).max_by_key(end).map(|replica| replica.node)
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
    let mut gaps: String = gap_lines(&plan.missing).iter().map(|line| format!("Missing: {line}\n")).collect();
    for topic in &plan.missing.topics_with_unknown_queues {
        gaps.push_str(&format!(
            "Missing: the newest queues of {topic}, whose messages no consumer gets. Before you start the node, save the messages \
             with `ledgermq log salvage DIR --to FILE`\n"
        ));
    }
    for topic in &plan.missing.topics_with_unknown_changes {
        gaps.push_str(&format!(
            "Missing: the newest spread or change of type of {topic}, so its newer messages wait. After the start, repeat that \
             `ledgermq topic spread` or `ledgermq topic update --type`\n"
        ));
    }
    format!("node {} of cluster {} has:\n{table}{gaps}", plan.node, plan.cluster)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_log_with_data_is_the_better_one() {
        let own =
            LogEnd { name: "g1".to_owned(), term: 3, last_index: 10, log_time_ms: 0, voters: Vec::new() };
        let replica = |node, last_term, last_index| admin::Replica {
            node,
            last_term,
            last_index,
            ..Default::default()
        };
        let rebuilt = admin::Replica { role: "rejoining".to_owned(), ..replica(2, 3, 11) };
        let in_doubt = admin::Replica { in_doubt: true, ..rebuilt.clone() };
        assert_eq!(better_replica(&own, &[rebuilt, replica(3, 2, 99), replica(4, 3, 10)]), None);
        assert_eq!(better_replica(&own, std::slice::from_ref(&in_doubt)), Some(2));
        assert_eq!(better_replica(&own, &[in_doubt, replica(3, 4, 9)]), Some(3));
    }
}
