//! `ledgermq cluster repair`

use std::path::{Path, PathBuf};

use clap::Args;
use machine::names::{NodeId, RaftGroupId};
use raft::repair::{Found, Repair, RepairError};
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, OutputArgs, spinner};
use wire::table::table;

use crate::local::state::LocalDirectory;

/// Arguments of `cluster repair`.
#[derive(Debug, Args)]
pub struct RepairArgs {
    /// The node that does not start: its id, or its name in a cluster of `ledgermq local`
    node: String,
    /// The node's data directory, or the directory of a cluster of `ledgermq local`
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Rebuild the replica of this group, even if no damage is found [default: all damaged replicas]
    #[arg(long = "group", value_name = "RAFT_GROUP", value_parser = group)]
    groups: Vec<RaftGroupId>,
    /// Continue without this node, by id: it was the only other voter, and its data is lost
    #[arg(long, value_name = "NODE_ID", conflicts_with = "groups")]
    without: Option<u64>,
    /// Confirm that this directory is the newest copy of the node's data, and that its original never runs again. The node
    /// then votes without waiting for its peers, and may start under another name. This holds for the next start, and not for
    /// copies of the directory
    #[arg(long, conflicts_with_all = ["groups", "without"])]
    trust: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
}

fn group(name: &str) -> Result<RaftGroupId, String> {
    RaftGroupId::parse(name).ok_or_else(|| "the groups are called meta, g1, g2, ...".to_owned())
}

impl RepairArgs {
    /// Finds damaged replicas, asks for confirmation, and marks them to be rebuilt.
    pub fn run(self) -> Result<(), Failure> {
        let (node, data) = place(&self.node, &self.data)?;
        let repair = Repair::begin(&data, node).map_err(failure)?;
        if let Some(lost) = self.without {
            return self.continue_without(&repair, node, NodeId(lost));
        }
        if self.trust {
            return self.trust(&repair, node);
        }
        let held = repair.groups().map_err(failure)?;
        if let Some(unknown) = self.groups.iter().find(|group| !held.contains(group)) {
            let held: Vec<String> = held.iter().map(ToString::to_string).collect();
            let why = format!("node {node} has no replica of {unknown}: it has {}", held.join(", "));
            return Err(Failure::Usage(why));
        }
        let found: Vec<Found> = held.into_iter().map(|group| look(&repair, group)).collect();
        let is_damaged = |found: &&Found| found.damage.is_some();
        // Without another replica, the damaged one is better than none.
        let wanted =
            |found: &&Found| (is_damaged(found) && !found.is_only) || self.groups.contains(&found.group);
        let chosen: Vec<RaftGroupId> = found.iter().filter(wanted).map(|found| found.group).collect();
        if chosen.is_empty() && !found.iter().any(|found| found.rejoins) {
            let damaged: Vec<RaftGroupId> =
                found.iter().filter(is_damaged).map(|found| found.group).collect();
            if let Some(group) = damaged.first() {
                repair.check_others(&damaged).map_err(failure)?;
                return Err(Failure::Failed(format!(
                    "node {node} is the only voter of {group}, so no leader can rebuild its replica. Nothing was changed. \
                     `ledgermq log salvage {} --to messages.jsonl` copies every message that can be read, and lists the \
                     lost ones. If `ledgermq cluster status` shows another node as the leader of {group}, repeat this command \
                     with --group {group}",
                    data.display()
                )));
            }
            let text = format!("no damage in {}: nothing was done.", data.display());
            return Err(Failure::Nothing(text).advise("Use --group GROUP to rebuild a replica anyway"));
        }
        if !chosen.is_empty() {
            repair.check_others(&chosen).map_err(failure)?;
            // No refusal: this directory does not show a recovery from another node.
            for only in found.iter().filter(|found| found.is_only && chosen.contains(&found.group)) {
                tracing::warn!(
                    "node {node} is the only voter of {}: the rebuild cannot end unless another node has recovered that group",
                    only.group
                );
            }
            for only in found.iter().filter(|found| found.may_be_only && chosen.contains(&found.group)) {
                tracing::warn!(
                    "node {node} may be the only voter of {}: the damage hides the voters. Unless `ledgermq cluster status` \
                     shows another voter, the rebuild cannot end: use `ledgermq log salvage {} --to messages.jsonl` instead",
                    only.group,
                    data.display()
                );
            }
            let names: Vec<String> = chosen.iter().map(ToString::to_string).collect();
            let question = format!(
                "Discard the replicas of {} on node {node}, and rebuild them from the other nodes?",
                names.join(", ")
            );
            self.confirm.confirm(&question)?;
        }
        repair.rejoin(&chosen).map_err(failure)?;
        let rebuilt = |found: &Found| found.rejoins || chosen.contains(&found.group);
        let value = found.iter().map(|found| {
            let name = found.group.to_string();
            json!({ "group": name, "damage": found.damage, "rebuilt_at_next_start": rebuilt(found) })
        });
        let value = json!({ "node": node.0, "data": data, "groups": value.collect::<Vec<_>>() });
        self.output.print(&value, || text(node, &found, rebuilt));
        Ok(())
    }

    /// Lets a copied or moved directory vote without the answers of its peers.
    fn trust(&self, repair: &Repair, node: NodeId) -> Result<(), Failure> {
        self.confirm.confirm(&format!(
            "Is this the newest data of node {node}, and will no other copy of it ever run? An older copy that votes can lose \
             acknowledged messages."
        ))?;
        let names: Vec<String> = repair.trust().map_err(failure)?.iter().map(ToString::to_string).collect();
        let value = json!({ "node": node.0, "trusted": true, "groups": names });
        self.output
            .print(&value, || format!("node {node} will use its votes at its next start. Start it now."));
        Ok(())
    }

    /// Makes the node the only voter, after the other one lost its data.
    fn continue_without(&self, repair: &Repair, node: NodeId, lost: NodeId) -> Result<(), Failure> {
        self.confirm.confirm(&format!(
            "Node {node} will be the only voter. Do this only if node {lost} was the only other voter, and its data is lost."
        ))?;
        let changed = repair.continue_without(lost).map_err(failure)?;
        if changed.is_empty() {
            return Err(Failure::Nothing(format!("node {lost} has no vote: nothing was done.")));
        }
        let names: Vec<String> = changed.iter().map(ToString::to_string).collect();
        let value = json!({ "node": node.0, "without": lost.0, "groups": names });
        self.output.print(&value, || {
            format!(
                "node {node} is the only voter of {}. Start it now. When the other node has joined again, give it its vote: \
                 ledgermq cluster add-voter NODE",
                names.join(", ")
            )
        });
        Ok(())
    }
}

fn look(repair: &Repair, group: RaftGroupId) -> Found {
    let bar = spinner(&format!("reading {group}"));
    let found = repair.look(group, |_| ());
    bar.finish_and_clear();
    found
}

fn text(node: NodeId, found: &[Found], rebuilt: impl Fn(&Found) -> bool) -> String {
    let rows: Vec<_> = found
        .iter()
        .map(|found| {
            let state = match rebuilt(found) {
                true => "rebuilt at the next start",
                false if found.damage.is_some() => "kept: no other voter has one",
                false => "kept",
            };
            let damage = found.damage.clone().unwrap_or_else(|| "-".to_owned());
            [found.group.to_string(), state.to_owned(), damage]
        })
        .collect();
    format!(
        "{}Start node {node} now, while the other nodes run. It cannot vote in a group until its replica is complete \
         again; until then `ledgermq cluster status` shows it as rejoining, and the damaged data is kept.\n",
        table(["GROUP", "REPLICA", "DAMAGE"], &rows)
    )
}

/// The node's id and data directory.
fn place(node: &str, data: &Path) -> Result<(NodeId, PathBuf), Failure> {
    let local = LocalDirectory::new(data)?;
    if let Some(mut cluster) = local.read()? {
        let node = cluster.node_mut(node)?.clone();
        return Ok((NodeId(node.id), local.of_node(&node).join("data")));
    }
    let id = node.parse().map_err(|_| {
        Failure::Usage(format!("{node} is not a node id; names work only in a cluster of `ledgermq local`"))
    })?;
    Ok((NodeId(id), data.to_owned()))
}

fn failure(error: RepairError) -> Failure {
    match &error {
        RepairError::Io { path, source } => Failure::io(format!("use {}", path.display()), source),
        RepairError::OtherNode { .. } => Failure::Usage(error.to_string()),
        RepairError::Data(_)
        | RepairError::Vote { .. }
        | RepairError::Alone { .. }
        | RepairError::OnlyReplica { .. }
        | RepairError::Voters { .. } => Failure::Failed(error.to_string()),
    }
}
