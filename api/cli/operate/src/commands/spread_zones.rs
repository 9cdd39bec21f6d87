//! `ledgermq cluster spread-zones`

use std::time::Instant;

use clap::Args;
use client::access::Broker;
use doctor::cluster_view::ClusterView;
use doctor::zones::{ZoneMove, ZonePlan, plan};
use serde_json::json;
use terminal::exit::Failure;
use wire::table::table;

use super::move_replica::move_replica;
use super::nodes::{WaitArgs, view};
use super::rebalance::until_level;
use super::voters::change_voter;

/// Arguments of `cluster spread-zones`.
#[derive(Debug, Args)]
pub struct SpreadZonesArgs {
    /// Do the moves. Without it they are only shown
    #[arg(short = 'y', long)]
    yes: bool,
    #[command(flatten)]
    args: WaitArgs,
}

impl SpreadZonesArgs {
    /// Makes a plan and shows it, or executes it.
    pub async fn run(self) -> Result<(), Failure> {
        let broker = self.args.common.target.connect().await?;
        let now = view(&broker).await?;
        let plan = plan(&now);
        let (begun, until) = (Instant::now(), self.args.until());
        let mut moved = Vec::new();
        let steps = if self.yes { &plan.moves[..] } else { &[] };
        for step in steps {
            let done = carry_out(&broker, step, until).await;
            done.map_err(|failure| stopped(failure, moved.len(), plan.moves.len()))?;
            moved.push(step);
        }
        let took_ms = begun.elapsed().as_millis() as u64;
        let value = json!({ "plan": plan, "moved": moved, "took_ms": took_ms });
        let flags = self.args.common.target.flags();
        self.args.common.output.print(&value, || match plan.moves.is_empty() {
            true => idle(&now, &plan),
            false => text(&plan, self.yes, &flags),
        });
        if self.yes { completed(&plan) } else { Ok(()) }
    }
}

/// Fails if the executed plan has skipped a group: the loss of one zone can still stop that group.
fn completed(plan: &ZonePlan) -> Result<(), Failure> {
    if plan.skipped.is_empty() {
        return Ok(());
    }
    let groups: Vec<&str> = plan.skipped.iter().map(|skipped| skipped.group.as_str()).collect();
    Err(Failure::Failed(format!("the loss of one zone can still stop {}", groups.join(", ")))
        .advise("repeat the command when all voters run and have caught up, and no replica is moving"))
}

/// Adds to a failure how many moves were completed before it.
fn stopped(failure: Failure, done: usize, count: usize) -> Failure {
    failure
        .reworded(|why| format!("{why}. {done} of {count} moves are completed and kept."))
        .advise("Repeat the command to continue with a new plan")
}

/// Executes a step, when all replicas of its group have caught up.
async fn carry_out(broker: &Broker, step: &ZoneMove, until: Instant) -> Result<(), Failure> {
    let (ZoneMove::Replica { group, .. }
    | ZoneMove::GiveVote { group, .. }
    | ZoneMove::TakeVote { group, .. }) = step;
    until_level(broker, group, until, |_| true).await?;
    match step {
        ZoneMove::Replica { from, to, .. } => {
            move_replica(broker, group, &from.to_string(), &to.to_string(), until).await?;
        }
        ZoneMove::GiveVote { node, .. } => {
            change_voter(broker, group, &node.to_string(), true, until).await?;
        }
        ZoneMove::TakeVote { node, .. } => {
            change_voter(broker, group, &node.to_string(), false, until).await?;
        }
    }
    Ok(())
}

/// Why no move is planned.
fn idle(now: &ClusterView, plan: &ZonePlan) -> String {
    let risky: Vec<&str> =
        now.zones.iter().filter(|zone| !zone.stops.is_empty()).map(|zone| zone.name.as_str()).collect();
    if now.nodes.iter().all(|node| node.zone.is_none()) {
        return "nothing to do: no node has a zone. Set `node.zone` in the configuration of each node"
            .to_owned();
    }
    if !plan.skipped.is_empty() {
        return format!("nothing can move now{}", skipped(plan));
    }
    match risky.is_empty() {
        true => "nothing to do: the loss of any one zone stops nothing".to_owned(),
        false => format!(
            "nothing to do: the loss of {} would stop groups, but no move prevents that. Start nodes that are down, or add \
             nodes in other zones",
            risky.join(" or ")
        ),
    }
}

/// A line for each group that needs a change, but not now.
fn skipped(plan: &ZonePlan) -> String {
    plan.skipped
        .iter()
        .map(|skipped| format!("\n{} is not changed: {}", skipped.group, skipped.why))
        .collect()
}

/// The moves. `done`: whether they were executed. `flags`: the flags that the next command needs.
fn text(plan: &ZonePlan, done: bool, flags: &str) -> String {
    let row = |step: &ZoneMove| match step {
        ZoneMove::Replica { group, from, to } => {
            [group.clone(), "replica".to_owned(), from.to_string(), to.to_string()]
        }
        ZoneMove::GiveVote { group, node } => {
            [group.clone(), "vote".to_owned(), "-".to_owned(), node.to_string()]
        }
        ZoneMove::TakeVote { group, node } => {
            [group.clone(), "vote".to_owned(), node.to_string(), "-".to_owned()]
        }
    };
    let rows: Vec<_> = plan.moves.iter().map(row).collect();
    let mut text = table(["GROUP", "MOVES", "FROM", "TO"], &rows);
    text.push_str(&skipped(plan));
    match done {
        true if !plan.skipped.is_empty() => {}
        true => text.push_str("\ndone: the loss of one zone stops none of these groups"),
        false => text.push_str(&format!("\nTo do these moves: ledgermq cluster spread-zones --yes{flags}")),
    }
    text
}

#[cfg(test)]
mod tests {
    use doctor::rebalance::leaders::SkippedGroup;
    use proto::admin;
    use wire::localized::LocalizedText;

    use super::*;

    #[test]
    fn moves_are_shown_with_the_command_that_does_them() {
        let plan = ZonePlan {
            moves: vec![
                ZoneMove::Replica { group: "g2".into(), from: 1, to: 4 },
                ZoneMove::GiveVote { group: "g1".into(), node: 5 },
                ZoneMove::TakeVote { group: "g1".into(), node: 2 },
            ],
            skipped: Vec::new(),
        };
        let shown = text(&plan, false, " --endpoint a:1");
        let expected = "GROUP  MOVES    FROM  TO\n\
                        g2     replica  1     4\n\
                        g1     vote     -     5\n\
                        g1     vote     2     -\n\n\
                        To do these moves: ledgermq cluster spread-zones --yes --endpoint a:1";
        assert_eq!(shown, expected);
        let moves = serde_json::to_string(&plan.moves[..2]).expect("JSON");
        let expected =
            r#"[{"what":"replica","group":"g2","from":1,"to":4},{"what":"give_vote","group":"g1","node":5}]"#;
        assert_eq!(moves, expected);
    }

    #[test]
    fn a_plan_without_moves_says_why() {
        let node =
            |id, zone: &str| admin::Node { id, alive: true, zone: zone.to_owned(), ..Default::default() };
        let zone = |name: &str, stops: &[&str]| {
            let stops = stops.iter().map(ToString::to_string).collect();
            admin::Zone { name: name.to_owned(), nodes: vec![1], stops }
        };
        let said = |nodes, zones, plan: &ZonePlan| {
            let status = admin::ClusterStatusResponse { nodes, zones, ..Default::default() };
            idle(&ClusterView::from(status), plan)
        };
        let nothing = ZonePlan::default();
        assert!(said(vec![node(1, "")], vec![], &nothing).contains("Set `node.zone`"));
        let safe = said(vec![node(1, "a")], vec![zone("a", &[])], &nothing);
        assert_eq!(safe, "nothing to do: the loss of any one zone stops nothing");
        let risky = said(vec![node(1, "a")], vec![zone("a", &["meta", "g1"])], &nothing);
        assert!(risky.contains("the loss of a would stop groups"), "{risky}");
        let why = LocalizedText::new("not_whole", "not all of its voters are running and caught up");
        let later = ZonePlan { skipped: vec![SkippedGroup { group: "g1".into(), why }], ..nothing };
        let later = said(vec![node(1, "a")], vec![zone("a", &["g1"])], &later);
        assert!(later.starts_with("nothing can move now\ng1 is not changed: not all"), "{later}");
    }

    #[test]
    fn a_plan_that_skips_a_group_is_not_done() {
        let moves = vec![ZoneMove::TakeVote { group: "g1".into(), node: 2 }];
        let mut plan = ZonePlan { moves, skipped: Vec::new() };
        assert!(completed(&plan).is_ok() && text(&plan, true, "").contains("done:"));
        let why = LocalizedText::new("not_whole", "not all of its voters are running and caught up");
        plan.skipped.push(SkippedGroup { group: "g2".into(), why });
        let failure = completed(&plan).expect_err("g2 is left");
        assert!(failure.to_string().contains("can still stop g2"), "{failure}");
        assert!(!text(&plan, true, "").contains("done:"));
    }
}
