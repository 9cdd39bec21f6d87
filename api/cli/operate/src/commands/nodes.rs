//! `ledgermq cluster add-node`, `remove-node`, `replace-node`, `add-groups` and `drain`

use std::time::{Duration, Instant};

use clap::Args;
use client::access::Broker;
use doctor::cluster_view::{ClusterView, GroupView, NodeView};
use proto::admin;
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note, progress, spinner};
use terminal::{CommonArgs, ask};
use wire::values::parse_duration;

use super::move_replica::move_replica;
use super::steps::{STEP, Steps};
use super::voters::change_voter;
use super::voters_left::{voters_after, votes_text};

/// Time between two checks of the progress.
const LOOK_EVERY: Duration = Duration::from_millis(300);
/// A broker group that has no leader for this time ends the wait for a node that needs it.
const LEADERLESS_MAX: Duration = Duration::from_secs(30);

/// The timeout and the broker.
#[derive(Debug, Args)]
pub struct WaitArgs {
    /// Timeout; completed steps are kept
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

impl WaitArgs {
    pub(super) fn until(&self) -> Instant {
        Instant::now() + self.wait
    }
}

/// The current status of the cluster.
pub(super) async fn view(broker: &Broker) -> Result<ClusterView, Failure> {
    Ok(ClusterView::from(ask!(broker.cluster_status(admin::ClusterStatusRequest {}))?))
}

/// Finds a node by its id or name.
pub(super) fn find<'v>(view: &'v ClusterView, node: &str) -> Option<&'v NodeView> {
    // Of several nodes with this name, take the newest: an older one that lost its data may still be listed.
    let named = |of: &&NodeView| of.name == node || of.id.to_string() == node;
    view.nodes.iter().filter(named).max_by_key(|of| of.id)
}

/// Waits until a new node has joined. The node must be started on its machine.
pub async fn add(node: &str, args: WaitArgs) -> Result<(), Failure> {
    let broker = args.common.target.connect().await?;
    let until = args.until();
    let begun = Instant::now();
    let bar = progress(1, &format!("node {node} is joining"));
    let mut led_at = Instant::now();
    let joined = loop {
        let view = view(&broker).await?;
        let found = find(&view, node).cloned();
        let mut level = 0;
        if let Some(found) = &found {
            let wanted = || view.groups.iter().filter(|group| group.is_on(found.id));
            bar.set_length(wanted().count() as u64);
            level = wanted()
                .filter(|group| {
                    let own = group.replicas.iter().find(|replica| replica.node == found.id);
                    own.is_some_and(|own| own.role != "rejoining" && own.applied_index >= group.committed)
                })
                .count() as u64;
            bar.set_position(level);
        }
        if found.as_ref().and_then(|found| blocking_group(&view, found)).is_none() {
            led_at = Instant::now();
        }
        match found {
            Some(found) if found.alive && !found.joining => break found,
            found if Instant::now() >= until || led_at.elapsed() >= LEADERLESS_MAX => {
                bar.abandon();
                return Err(not_joined(node, &view, found.as_ref(), level));
            }
            _ => tokio::time::sleep(LOOK_EVERY).await,
        }
    };
    bar.finish_and_clear();
    let view = view(&broker).await?;
    let groups = |is_it: &dyn Fn(&GroupView) -> bool| {
        view.groups.iter().filter(|group| is_it(group)).map(|group| group.name.clone()).collect::<Vec<_>>()
    };
    let votes = groups(&|group| group.voters.contains(&joined.id));
    let took_ms = begun.elapsed().as_millis() as u64;
    let value = json!({ "node": joined, "votes": votes, "took_ms": took_ms });
    args.common.output.print(&value, || {
        let votes = match votes.is_empty() {
            true => {
                "not a voter yet: its vote would add no fault tolerance. It gets votes when that changes, because a node \
                 joins or is removed"
                    .to_owned()
            }
            false => format!("voter in {}", votes.join(", ")),
        };
        format!("node {} ({}) has joined; {votes}", joined.id, joined.name)
    });
    Ok(())
}

/// A broker group without a leader that a joining node waits for: one of its own, or of the node that it replaces.
fn blocking_group<'v>(view: &'v ClusterView, node: &NodeView) -> Option<&'v str> {
    let is_needed =
        |group: &GroupView| view.nodes.iter().any(|of| of.name == node.name && group.is_on(of.id));
    let (meta, brokers) = view.groups.split_first()?;
    let blocking = brokers.iter().find(|group| group.leader.is_none() && is_needed(group))?;
    (node.alive && node.joining && meta.leader.is_some()).then_some(blocking.name.as_str())
}

/// The error for a node that waits for a broker group without a leader.
fn blocked(view: &ClusterView, node: &NodeView) -> Option<Failure> {
    let (group, id, name) = (blocking_group(view, node)?, node.id, &node.name);
    Some(Failure::Failed(format!("node {id} ({name}) cannot finish joining, because {group} has no leader.")).advise(format!(
        "Start the voters of {group}. If they are lost for good, continue from a replica that is left with `ledgermq cluster \
         recover --data DIR --group {group}`, or give up its messages with `ledgermq cluster give-up {group}`"
    )))
}

fn not_joined(node: &str, view: &ClusterView, found: Option<&NodeView>, level: u64) -> Failure {
    if let Some(failure) = found.and_then(|found| blocked(view, found)) {
        return failure;
    }
    let seeds: Vec<String> = view.nodes.iter().map(|node| format!("\"{}\"", node.peer)).collect();
    let (text, next) = match found {
        None => (
            format!("node {node} has not contacted the cluster."),
            format!(
                "Start it on its machine with `ledgermq serve --config FILE`, node.name = \"{node}\", the same \
                 cluster.name, and cluster.seeds = [{}]. Its log shows why it waits",
                seeds.join(", ")
            ),
        ),
        Some(found) if !found.alive => (
            format!("node {} ({node}) has joined the cluster, but does not answer", found.id),
            "check its log".to_owned(),
        ),
        Some(found) => {
            let count = view.groups.iter().filter(|group| group.is_on(found.id)).count();
            (
                format!(
                    "node {} ({node}) has caught up in {level} of {count} groups, and continues.",
                    found.id
                ),
                "Repeat the command to keep waiting".to_owned(),
            )
        }
    };
    Failure::Failed(text).advise(next)
}

/// The only node with this id, or else with this name. `None` if the broker must reject the text.
fn only<'v>(view: &'v ClusterView, node: &str) -> Option<&'v NodeView> {
    let mut named = view.nodes.iter().filter(|of| of.name == node);
    let by_name = named.next().filter(|_| named.next().is_none());
    view.nodes.iter().find(|of| of.id.to_string() == node).or(by_name)
}

/// Removes a node from the cluster.
pub async fn remove(node: &str, args: WaitArgs, confirm: ConfirmArgs) -> Result<(), Failure> {
    let broker = args.common.target.connect().await?;
    let before = view(&broker).await?;
    let found = only(&before, node).cloned();
    let shown = found.as_ref().map_or(node.to_owned(), |found| format!("{} ({})", found.id, found.name));
    // The removal takes several calls. After the last one, the name may be that of another node.
    let id = found.map_or(node.to_owned(), |found| found.id.to_string());
    confirm.confirm(&format!(
        "This removes node {shown} from the cluster, with its votes and replicas. Its id is not used again."
    ))?;
    let until = args.until();
    remove_until(&broker, &id, until).await?;
    // The node is removed, even if there is no answer: the broker may be that node.
    let groups = voters_after(&before, &view(&broker).await.unwrap_or_default());
    args.common.output.print(&json!({ "node": node, "removed": true, "groups": groups }), || {
        let kept = match before.given_up.is_empty() {
            true => String::new(),
            false => {
                format!(", except a replica of {} that you want to salvage", before.given_up.join(" or "))
            }
        };
        format!(
            "node {shown} was removed from the cluster; its data can be deleted{kept}{}",
            votes_text(&before, &groups)
        )
    });
    Ok(())
}

async fn remove_until(broker: &Broker, node: &str, until: Instant) -> Result<(), Failure> {
    let mut steps = Steps::begin(&format!("removing node {node}"), until);
    loop {
        let answer = ask!(broker.remove_node(admin::RemoveNodeRequest { node: node.to_owned() }), STEP);
        let Some(answer) = steps.answer(answer).await? else { continue };
        let (done, total) = (answer.groups_done, answer.groups);
        steps.show(u64::from(done), u64::from(total));
        if answer.done {
            steps.finish();
            return Ok(());
        }
        steps.check_time(|| format!("node {node} was removed from {done} of {total} groups"))?;
    }
}

/// Whether the new node still needs the replica of the old one. An interrupted move leaves an even number of nodes in the placement.
/// If both nodes are among them, the new one may have no vote yet. Otherwise an old node without a vote was the target of that
/// move, and is only removed.
fn must_move(group: &GroupView, old: u64, new: u64) -> bool {
    let placement = group.placement.as_deref().unwrap_or_default();
    let is_even = placement.len().is_multiple_of(2);
    let is_target = is_even && placement.len() > 2 && !group.voters.contains(&old);
    placement.contains(&old) && if placement.contains(&new) { is_even } else { !is_target }
}

/// The changes of a Raft group's votes before the old node is removed. The removal takes the rest of its votes, and gives them
/// to other nodes if the new one votes already.
fn vote_changes(voters: &[u64], old: &NodeView, new: u64) -> Vec<(u64, bool)> {
    let has_old = voters.contains(&old.id);
    // An even number: an earlier command was interrupted after it had taken the old node's vote.
    if voters.contains(&new) || !(has_old || voters.len().is_multiple_of(2)) {
        return Vec::new();
    }
    // While the vote of a node that is down counts, the failure of the new node could stop the group.
    let take = (has_old && !old.alive && voters.len() > 1).then_some((old.id, false));
    take.into_iter().chain([(new, true)]).collect()
}

fn unknown(node: &str) -> Failure {
    Failure::Failed(errors::node_missing(node).to_string())
        .advise("`ledgermq cluster status` lists the nodes")
}

/// The node to replace. It is removed for good, so a name of several nodes is refused.
fn replaced<'v>(view: &'v ClusterView, node: &str) -> Result<&'v NodeView, Failure> {
    only(view, node).ok_or_else(|| match find(view, node) {
        Some(_) => Failure::Failed(format!("several nodes have the name {node}"))
            .advise("use an id: `ledgermq cluster status` lists them"),
        None => unknown(node),
    })
}

/// The error for a node that cannot take the place of another node now.
fn cannot_take_over(node: &NodeView) -> Option<Failure> {
    let (state, next) = match (node.alive, node.joining) {
        (false, _) => ("does not answer", "start it, and wait for it"),
        (true, true) => ("has not joined yet", "wait for it"),
        (true, false) => return None,
    };
    let next = format!("{next} with `ledgermq cluster add-node {}`", node.name);
    Some(Failure::Failed(format!("node {} ({}) {state}", node.id, node.name)).advise(next))
}

/// Replaces one node by another: the new one gets the votes and replicas, and the old one is removed.
pub async fn replace(old: &str, new: &str, args: WaitArgs, confirm: ConfirmArgs) -> Result<(), Failure> {
    let broker = args.common.target.connect().await?;
    let before = view(&broker).await?;
    let (old, new) = (replaced(&before, old)?, find(&before, new).ok_or_else(|| unknown(new))?);
    if old.id == new.id {
        return Err(Failure::Usage("a node cannot replace itself".to_owned()));
    }
    if let Some(failure) = blocked(&before, new).or_else(|| cannot_take_over(new)) {
        return Err(failure);
    }
    confirm.confirm(&format!(
        "Node {} ({}) will replace node {} ({}), which is removed from the cluster for good.",
        new.id, new.name, old.id, old.name
    ))?;
    let until = args.until();
    let (from, to) = (old.id.to_string(), new.id.to_string());
    for group in before.groups.iter().filter(|group| must_move(group, old.id, new.id)) {
        move_replica(&broker, &group.name, &from, &to, until).await?;
    }
    for group in before.groups.iter().filter(|group| group.placement.is_none()) {
        for (node, votes) in vote_changes(&group.voters, old, new.id) {
            change_voter(&broker, &group.name, &node.to_string(), votes, until).await?;
        }
    }
    remove_until(&broker, &old.id.to_string(), until).await?;
    let groups = voters_after(&before, &view(&broker).await.unwrap_or_default());
    args.common.output.print(&json!({ "removed": old.id, "replaced_by": new.id, "groups": groups }), || {
        format!("node {} ({}) has replaced node {}{}", new.id, new.name, old.id, votes_text(&before, &groups))
    });
    Ok(())
}

/// Adds broker groups.
pub async fn add_groups(
    count: u32,
    nodes: Vec<String>,
    replicas: Option<u32>,
    args: WaitArgs,
) -> Result<(), Failure> {
    let broker = args.common.target.connect().await?;
    // A node that cannot be reached must not look like a lost answer. The user may lack the permission for the status.
    if let Err(error) = ask!(broker.cluster_status(admin::ClusterStatusRequest {}))
        && error.is_connection()
    {
        return Err(error.into());
    }
    let bar = spinner("waiting for leaders of the new broker groups");
    let request =
        admin::AddBrokerGroupsRequest { count, nodes: nodes.clone(), replicas: replicas.unwrap_or(0) };
    let answer = ask!(broker.add_broker_groups(request), args.wait)
        .map_err(|error| Failure::of_unrepeatable(error, "ledgermq cluster status", Failure::from))?;
    bar.finish_and_clear();
    // Named or chosen nodes must answer, so their disks were checked.
    if nodes.is_empty() && replicas.is_none() {
        warn_of_unchecked_disks(&broker).await;
    }
    let place = if nodes.is_empty() { String::new() } else { format!(" on {}", nodes.join(", ")) };
    args.common.output.print(&json!({ "groups": answer.groups, "nodes": nodes }), || {
        format!(
            "added {}{place}. New topics use all broker groups. To let an existing topic use them, add queues with \
             `ledgermq topic update NAME --queues N`",
            answer.groups.join(", ")
        )
    });
    Ok(())
}

/// Names the nodes that report no disk. Without a status there is no warning: the user may lack the permission for it.
async fn warn_of_unchecked_disks(broker: &Broker) {
    let Ok(status) = ask!(broker.cluster_status(admin::ClusterStatusRequest {})) else { return };
    for node in status.nodes.iter().filter(|node| node.disk.is_none()) {
        note(&format!(
            "warning: node {} ({}) does not answer, so its disk was not checked. At its return it needs room for two segments \
             of each new broker group",
            node.id, node.name
        ));
    }
}

/// Transfers all leaderships of the node at the endpoint, and waits until other nodes lead.
pub async fn drain(args: WaitArgs) -> Result<(), Failure> {
    args.common.target.single("`cluster drain`")?;
    let broker = args.common.target.connect().await?;
    let bar = spinner("transferring the leaderships of this node");
    let (groups, still_leads) = match ask!(broker.drain_node(admin::DrainNodeRequest {}), args.wait) {
        Err(error) if error.is_unknown_call() => {
            #[allow(deprecated, reason = "nodes of released versions know only this name")]
            let answer = ask!(broker.step_aside(admin::StepAsideRequest {}), args.wait)?;
            (answer.groups, None)
        }
        answer => answer.map(|answer| (answer.groups, Some(answer.still_leads)))?,
    };
    bar.finish_and_clear();
    let value = json!({ "transferred": groups, "still_leads": still_leads });
    args.common.output.print(&value, || drained_text(&groups, still_leads.as_deref()));
    Ok(())
}

/// The result of a drain, for people. `still_leads` is `None` if the node is too old to report it.
fn drained_text(transferred: &[String], still_leads: Option<&[String]>) -> String {
    let moved = match transferred {
        [] => "no leadership was transferred".to_owned(),
        groups => format!("other nodes lead {} now", groups.join(", ")),
    };
    match still_leads {
        Some([]) if transferred.is_empty() => "this node led no groups".to_owned(),
        Some([]) => format!("{moved}. This node is not elected for a minute: stop it meanwhile"),
        Some(groups) => {
            let stops = |group: &String| match group.as_str() {
                "meta" => "\n  meta: changes of topics, consumer groups, users and nodes".to_owned(),
                name => format!("\n  {name}: sends and receives in its queues"),
            };
            let stops: String = groups.iter().map(stops).collect();
            format!(
                "{moved}. This node still leads {}, as the only voter. These stop with it:{stops}",
                groups.join(", ")
            )
        }
        None => format!(
            "{moved}. This node is not elected for a minute. A group stops with it if it is the only voter: see `ledgermq \
             cluster status`"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_node_gives_its_replica_even_after_an_interruption() {
        let placed = |placement: &[u64]| {
            let group = admin::BrokerGroup { placement: placement.to_vec(), ..Default::default() };
            let status = admin::ClusterStatusResponse { groups: vec![group], ..Default::default() };
            must_move(&ClusterView::from(status).groups[0], 1, 4)
        };
        assert!(placed(&[1, 2, 3]) && !placed(&[1, 2, 3, 5]), "the target of a move is only removed");
        assert!(placed(&[1, 2, 3, 4]) && placed(&[1, 4]), "node 4 was added, but may have no vote");
        assert!(!placed(&[1, 4, 5]), "both nodes had a replica before");
        assert!(!placed(&[2, 3, 4]), "the replica has moved");
        assert!(!placed(&[]), "the group is on all nodes");
    }

    #[test]
    fn a_replacement_that_is_down_is_not_called_a_joining_node() {
        let nodes = vec![admin::Node { id: 3, alive: false, ..Default::default() }];
        let view = ClusterView::from(admin::ClusterStatusResponse { nodes, ..Default::default() });
        assert!(format!("{:?}", cannot_take_over(&view.nodes[0])).contains("does not answer"));
    }

    #[test]
    fn a_new_node_gets_the_vote_of_the_old_one_without_a_risk() {
        let changes = |voters: &[u64], alive| {
            let nodes = vec![admin::Node { id: 3, alive, ..Default::default() }];
            let view = ClusterView::from(admin::ClusterStatusResponse { nodes, ..Default::default() });
            vote_changes(voters, &view.nodes[0], 4)
        };
        assert_eq!(changes(&[1, 2, 3], true), [(4, true)]);
        // Of four voters with one down, three must run.
        assert_eq!(changes(&[1, 2, 3], false), [(3, false), (4, true)]);
        assert_eq!(changes(&[1, 2], false), [(4, true)], "the command was interrupted");
        assert!(changes(&[1, 3, 4], true).is_empty(), "only two voters would be left");
        assert!(changes(&[1, 2, 5], true).is_empty(), "the old node has no vote");
    }

    #[test]
    fn a_node_to_remove_is_found_as_the_broker_finds_it() {
        let node = |id, name: &str| admin::Node { id, name: name.to_owned(), ..Default::default() };
        let nodes = vec![node(1, "a"), node(2, "b"), node(3, "b"), node(4, "1")];
        let view = ClusterView::from(admin::ClusterStatusResponse { nodes, ..Default::default() });
        let found = |text| only(&view, text).map(|node| node.id);
        assert_eq!([found("a"), found("1"), found("3"), found("4")], [Some(1), Some(1), Some(3), Some(4)]);
        assert_eq!([found("b"), found("c")], [None, None]);
        let refused = |text| replaced(&view, text).unwrap_err().to_string();
        assert!(refused("b").starts_with("several nodes have the name b: use an id"), "{}", refused("b"));
        assert!(refused("c").starts_with("there is no node c"), "{}", refused("c"));
    }
}
