//! `ledgermq cluster give-up`

use std::time::Instant;

use clap::Args;
use client::access::Broker;
use doctor::cluster_view::ClusterView;
use machine::features::FeatureLevel;
use proto::admin::{ClusterStatusRequest, GiveUpBrokerGroupRequest, GiveUpBrokerGroupResponse, LostQueues};
use serde_json::{Value, json};
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note};
use wire::table::table;

use super::nodes::WaitArgs;
use super::steps::Steps;

/// Arguments of `cluster give-up`.
#[derive(Debug, Args)]
pub struct GiveUpArgs {
    /// The broker group: g1, g2, ...
    #[arg(value_name = "BROKER_GROUP")]
    group: String,
    /// Only list what would be lost
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    #[command(flatten)]
    args: WaitArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl GiveUpArgs {
    /// Lists what is lost, asks for confirmation, and gives up the broker group.
    pub async fn run(self) -> Result<(), Failure> {
        let (group, output) = (&self.group, self.args.common.output);
        let broker = self.args.common.target.connect().await?;
        let loss = self.call(&broker, true, self.args.until()).await?;
        if !loss.successor.is_empty() {
            let successor = &loss.successor;
            output.print(&value(group, &loss, successor), || {
                format!("{group} was given up before: its queues are in {successor}")
            });
            return Ok(());
        }
        let status = ask!(broker.cluster_status(ClusterStatusRequest {}))?;
        let level = FeatureLevel::of_wire(status.feature_level);
        let before = ClusterView::from(status);
        let list = list(group, &loss, &before, level);
        if self.dry_run {
            output.print(&value(group, &loss, ""), || format!("{list}\nNothing was changed."));
            return Ok(());
        }
        self.confirm.confirm(&format!("{list}\nThis gives up {group} for good."))?;
        let done = self.call(&broker, false, self.args.until()).await?;
        let successor = &done.successor;
        output.print(&value(group, &loss, successor), || {
            // Without --yes the question had the list.
            let list = if self.confirm.yes { format!("{list}\n") } else { String::new() };
            format!(
                "{list}{group} was given up. Its queues are in {successor} now, empty, and start at offset 0. No node deletes a \
                 replica of {group}: `ledgermq log salvage DIR --group {group}` reads its messages"
            )
        });
        // This call is only for a warning. The command has succeeded, so a failure here must not change its exit code.
        if let Ok(status) = ask!(broker.cluster_status(ClusterStatusRequest {}))
            && let Some(warning) = fewer_replicas(group, &before, successor, &ClusterView::from(status))
        {
            note(&warning);
        }
        Ok(())
    }

    /// Repeats the call until it has an answer.
    async fn call(
        &self,
        broker: &Broker,
        dry_run: bool,
        until: Instant,
    ) -> Result<GiveUpBrokerGroupResponse, Failure> {
        let doing = if dry_run { "checking whether it is lost" } else { "starting its successor" };
        let mut steps = Steps::begin(&format!("{}: {doing}", self.group), until);
        loop {
            let request = GiveUpBrokerGroupRequest { group: self.group.clone(), dry_run };
            let answer = ask!(broker.give_up_broker_group(request));
            if let Some(answer) = steps.answer(answer).await? {
                steps.finish();
                return Ok(answer);
            }
        }
    }
}

/// A warning if the successor of a placed broker group has fewer replicas. It begins only on nodes that run and have joined.
fn fewer_replicas(group: &str, before: &ClusterView, successor: &str, after: &ClusterView) -> Option<String> {
    let replicas = |view: &ClusterView, name: &str| {
        view.groups.iter().find(|known| known.name == name)?.placement.as_ref().map(Vec::len)
    };
    let (had, has) = (replicas(before, group)?, replicas(after, successor)?);
    let advice = match has {
        0..3 => format!(
            ". When more nodes have joined, add replicas until it has three: ledgermq cluster add-voter NODE --group {successor}"
        ),
        _ => String::new(),
    };
    (has < had).then(|| {
        format!("warning: {successor} has fewer replicas than {group}: {has} instead of {had}{advice}")
    })
}

/// The result for programs. `successor` is empty if the group is not given up.
fn value(group: &str, loss: &GiveUpBrokerGroupResponse, successor: &str) -> Value {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let topics = loss.topics.iter().map(|it| {
        json!({
            "topic": it.topic, "queues": it.queues, "all_queues": it.all_queues, "tiered": it.tiered,
            "compacted": it.compacted, "mirror": text(&it.mirror), "work_queue": it.work_queue,
        })
    });
    let [survivors, moved] = [&loss.survivors, &loss.moved].map(|replicas| {
        replicas.iter().map(|it| json!({ "node": it.node, "last_index": it.last_index })).collect::<Vec<_>>()
    });
    json!({
        "group": group, "given_up": !successor.is_empty(), "successor": text(successor),
        "topics": topics.collect::<Vec<_>>(), "consumer_groups": loss.consumer_groups,
        "dead_letters": loss.dead_letters, "packs": text(&loss.packs),
        "survivors": survivors, "moved": moved, "silent_nodes": loss.silent_nodes,
        "raises_feature_level": Some(loss.raises_feature_level).filter(|level| *level > 0),
    })
}

/// The better ways, then what is lost, for people.
fn list(group: &str, loss: &GiveUpBrokerGroupResponse, view: &ClusterView, level: FeatureLevel) -> String {
    let node = |id: u64| match view.nodes.iter().find(|node| node.id == id) {
        Some(node) => format!("node {id} ({})", node.name),
        None => format!("node {id}"),
    };
    let mut lines = Vec::new();
    let mut replicas = loss.survivors.iter().chain(&loss.moved);
    for replica in replicas.clone() {
        lines.push(format!(
            "{} still has a replica of {group}, up to entry {}.",
            node(replica.node),
            replica.last_index
        ));
    }
    let placement = view.groups.iter().find(|known| known.name == group).and_then(|it| it.placement.as_ref());
    lines.extend(replicas.next().map(|best| match placement.is_none_or(|it| it.contains(&best.node)) {
        true => format!(
            "To keep its messages, do not give up {group}. Stop {}, and run there: ledgermq cluster recover --data DIR --group \
             {group}",
            node(best.node)
        ),
        false => format!(
            "That replica has moved away, so it cannot be recovered. To save its messages, stop {}, and run there before its next \
             start: ledgermq log salvage DIR --group {group} --to FILE",
            node(best.node)
        ),
    }));
    if !loss.silent_nodes.is_empty() {
        let nodes: Vec<String> = loss.silent_nodes.iter().map(|id| node(*id)).collect();
        lines.push(format!(
            "No answer from {}. If a disk with {group} is left, start its node, or run `ledgermq cluster recover --data DIR \
             --group {group}` on it. Otherwise make sure that they are stopped: messages that they still accept are lost.",
            nodes.join(", ")
        ));
    }
    if loss.topics.is_empty() {
        lines.push(format!("No topic has a queue in {group}."));
    } else {
        let rows: Vec<[String; 3]> = loss.topics.iter().map(row).collect();
        lines.push(format!(
            "Lost with {group}: all messages of these queues, also delayed ones and open transactions."
        ));
        lines.push(table(["TOPIC", "QUEUES", "NOTE"], &rows).trim_end().to_owned());
    }
    if !loss.consumer_groups.is_empty() {
        let names = loss.consumer_groups.join(", ");
        lines.push(format!("The progress in these queues, of each consumer group that reads them: {names}"));
    }
    let work_queues: Vec<&str> =
        loss.topics.iter().filter(|it| it.work_queue).map(|it| it.topic.as_str()).collect();
    if !work_queues.is_empty() && level < FeatureLevel::LASTING_KEEPING {
        lines.push(format!(
            "The subscriptions in {group} to these work queues: {}. New jobs are not kept for a consumer group without a \
             subscription. Stop their workers first. Afterwards, before any worker starts, remove the lost nodes, raise the \
             feature level, and run for each subscriber: ledgermq group subscribe GROUP TOPIC --from first",
            work_queues.join(", ")
        ));
    }
    if !loss.dead_letters.is_empty() {
        lines.push(format!("The dead letters in {group} of: {}", loss.dead_letters.join(", ")));
    }
    if !loss.packs.is_empty() {
        lines.push(format!(
            "The packs below {} in the object store: they stay, but no client reads them",
            loss.packs
        ));
    }
    if loss.raises_feature_level > 0 {
        lines.push(format!(
            "The feature level is raised to {}. Versions that do not support it can then no longer be started.",
            loss.raises_feature_level
        ));
    }
    lines.join("\n")
}

fn row(lost: &LostQueues) -> [String; 3] {
    let numbers: Vec<String> = lost.queues.iter().map(u32::to_string).collect();
    let notes = [
        lost.compacted.then(|| "compacted: the values of their keys are lost".to_owned()),
        lost.tiered.then(|| "tiered".to_owned()),
        (!lost.mirror.is_empty())
            .then(|| format!("mirror {} copies again what its source still has", lost.mirror)),
    ];
    let notes: Vec<String> = notes.into_iter().flatten().collect();
    [lost.topic.clone(), format!("{} (of {})", numbers.join(", "), lost.all_queues), notes.join("; ")]
}
