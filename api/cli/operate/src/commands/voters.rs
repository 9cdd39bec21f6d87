//! `ledgermq cluster add-voter` and `remove-voter`

use std::time::{Duration, Instant};

use clap::Args;
use client::access::Broker;
use doctor::cluster_view::ClusterView;
use proto::admin;
use serde::Serialize;
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;
use terminal::{CommonArgs, ask};
use wire::table::table;
use wire::values::parse_duration;

use super::nodes::{find, view};
use super::steps::{STEP, Steps};

/// Arguments of `cluster add-voter` and `cluster remove-voter`.
#[derive(Debug, Args)]
pub struct VoterArgs {
    /// The node, by id or name
    #[arg(value_name = "NODE")]
    node: String,
    /// Change only this group: g1, g2, ..., meta [default: all groups, one after the other]
    #[arg(long, value_name = "RAFT_GROUP")]
    group: Option<String>,
    /// Timeout; completed steps are kept
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    common: CommonArgs,
}

/// The result for a group.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Changed {
    group: String,
    voters: Vec<u64>,
    took_ms: u64,
}

impl VoterArgs {
    /// Makes the node a voter.
    pub async fn add(self) -> Result<(), Failure> {
        self.change(true).await
    }

    /// Makes the node a learner.
    pub async fn remove(self, confirm: ConfirmArgs) -> Result<(), Failure> {
        confirm.confirm(&format!(
            "Node {} will not count for any quorum: with fewer voters the cluster tolerates fewer failures.",
            self.node
        ))?;
        self.change(false).await
    }

    async fn change(self, votes: bool) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let view = view(&broker).await?;
        let groups: Vec<String> = match &self.group {
            Some(group) => vec![group.clone()],
            None => groups_on(&view, &self.node),
        };
        let until = Instant::now() + self.wait;
        let mut changed = Vec::with_capacity(groups.len());
        for group in groups {
            changed.push(change_voter(&broker, &group, &self.node, votes, until).await?);
        }
        let value = json!({ "node": self.node, "votes": votes, "groups": changed });
        self.common.output.print(&value, || match votes {
            true => text(&changed),
            false => {
                let (node, flags) = (&self.node, self.common.target.flags());
                let undo = format!("To give the votes back: ledgermq cluster add-voter {node}{flags}");
                format!("{}\n{undo}", text(&changed))
            }
        });
        Ok(())
    }
}

/// The groups with a replica on a node. For an unknown node, the broker reports the error.
fn groups_on(view: &ClusterView, node: &str) -> Vec<String> {
    // An id comes before a name, as in the broker. Else a placed broker group of another node could grow.
    let by_id = view.nodes.iter().find(|of| node.parse::<u64>() == Ok(of.id));
    let id = by_id.or(find(view, node)).map(|of| of.id);
    let on = view.groups.iter().filter(|group| id.is_none_or(|id| group.is_on(id)));
    on.map(|group| group.name.clone()).collect()
}

/// Makes a node a voter of a group, or a learner. Repeats the call until the change is complete: each call is one step.
pub(super) async fn change_voter(
    broker: &Broker,
    group: &str,
    node: &str,
    votes: bool,
    until: Instant,
) -> Result<Changed, Failure> {
    let mut steps = Steps::begin(&format!("{group}: node {node} is catching up"), until);
    loop {
        let request = admin::ChangeVotersRequest { node: node.to_owned(), group: group.to_owned(), votes };
        let answer = ask!(broker.change_voters(request), STEP);
        let Some(answer) = steps.answer(answer).await? else { continue };
        if answer.done {
            return Ok(Changed { group: group.to_owned(), voters: answer.voters, took_ms: steps.finish() });
        }
        let behind = answer.behind;
        steps.show_behind(behind);
        steps.check_time(|| format!("{group} is not changed yet: node {node} is {behind} entries behind"))?;
    }
}

fn text(changed: &[Changed]) -> String {
    let row = |changed: &Changed| {
        let voters: Vec<String> = changed.voters.iter().map(u64::to_string).collect();
        [changed.group.clone(), voters.join(" "), changed.took_ms.to_string()]
    };
    table(["GROUP", "VOTERS", "MS"], &changed.iter().map(row).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_selects_the_groups_even_if_another_node_has_it_as_its_name() {
        let node = |id: u64, name: &str| admin::Node { id, name: name.to_owned(), ..Default::default() };
        let group = |name: &str, id: u64| admin::BrokerGroup {
            name: name.to_owned(),
            placement: vec![id],
            ..Default::default()
        };
        let (nodes, groups) = (vec![node(1, "0"), node(2, "1")], vec![group("g1", 1), group("g2", 2)]);
        let view = ClusterView::from(admin::ClusterStatusResponse { nodes, groups, ..Default::default() });
        for text in ["0", "1"] {
            assert_eq!(groups_on(&view, text), ["g1"]);
        }
    }
}
