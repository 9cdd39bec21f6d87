//! Checks the Raft groups in the status of a cluster: their leaders, voters and replicas.

use proto::admin::{BrokerGroup, ClusterStatusResponse};
use wire::localized::LocalizedText;

use crate::cluster::{living, name};
use crate::cluster_view::ClusterView;
use crate::rebalance::leaders::plan;
use crate::{Finding, Level};

/// A replica with at least this lag, in entries, is a warning.
const LAG_WARN: u64 = 10_000;

/// Runs all checks.
pub(crate) fn findings(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    let is_meta_down = status.groups.iter().any(|group| group.name == "meta" && group.leader == 0);
    for group in &status.groups {
        leader(group, is_meta_down, found);
        voters(status, group, found);
        replicas(status, group, found);
    }
    spread(status, found);
}

fn leader(group: &BrokerGroup, is_meta_down: bool, found: &mut Vec<Finding>) {
    match group.leader {
        0 => {
            let advice = match group.name.as_str() {
                "meta" => LocalizedText::new(
                    "start_or_recover",
                    "start the nodes of its replicas: a majority of its voters must run. If they are lost for good, stop the \
                     remaining nodes, and run `ledgermq cluster recover --data DIR --dry-run` on each",
                ),
                // `recover --group` and `give-up` need a leader of `meta`.
                _ if is_meta_down => LocalizedText::new(
                    "start_or_see_meta",
                    "start the nodes of its replicas: a majority of its voters must run. If they are lost for good, follow \
                     the advice for meta first",
                ),
                name => LocalizedText::new(
                    "start_or_give_up",
                    "start the nodes of its replicas: a majority of its voters must run. If they are lost for good, continue \
                     from a replica that is left with `ledgermq cluster recover --data DIR --group {group}`, or give up its \
                     messages with `ledgermq cluster give-up {group}`",
                )
                .with("group", name),
            };
            let what = LocalizedText::new("no_leader", "it has no leader");
            found.push(Finding::new(Level::Bad, "leader", &group.name, what, advice));
        }
        leader => {
            let what = LocalizedText::new("leader", "node {leader} is the leader").with("leader", leader);
            found.push(Finding::ok("leader", &group.name, what));
        }
    }
}

fn voters(status: &ClusterStatusResponse, group: &BrokerGroup, found: &mut Vec<Finding>) {
    let voters = group.voters.len();
    if voters == 0 {
        return;
    }
    let alive = group.voters.iter().filter(|id| living(status).any(|node| node.id == **id));
    let speaks =
        |id: &&u64| group.replicas.iter().any(|replica| replica.node == **id && replica.role != "rejoining");
    let (alive, majority) = (alive.filter(speaks).count(), voters / 2 + 1);
    let counted = |code, template| {
        let sentence = LocalizedText::new(code, template).with("alive", alive);
        sentence.with("voters", voters).with("majority", majority)
    };
    // A node that joins gets no replica of a placed broker group.
    let can_grow = matches!(group.placement.len(), 1 | 2) && status.nodes.len() > group.placement.len();
    let or_grow = |advice: LocalizedText| {
        if !can_grow {
            return advice;
        }
        let grow = LocalizedText::new(
            "add_replicas",
            "it needs three running replicas: run `ledgermq cluster add-voter NODE --group {group}` for other nodes. Until \
             then, back it up often",
        );
        grow.with("group", group.name.as_str())
    };
    let (level, what, advice) = if alive < majority {
        (
            Level::Bad,
            counted("voters_too_few", "{alive} of {voters} voters run, {majority} are needed"),
            LocalizedText::new(
                "start_the_others",
                "start the other voters: until then it neither stores nor delivers messages",
            ),
        )
    } else if voters == 1 && group.replicas.len() > 1 {
        (
            Level::Warn,
            LocalizedText::new("one_votes", "only one node votes"),
            LocalizedText::new(
                "add_voters",
                "its failure stops the group: give votes to other nodes with `ledgermq cluster add-voter NODE`",
            ),
        )
    } else if voters == 1 {
        (
            Level::Warn,
            LocalizedText::new("voter_alone", "only one node has a replica"),
            or_grow(LocalizedText::new(
                "add_nodes",
                "add nodes, or back it up often: its disk is the only copy",
            )),
        )
    } else if alive == majority {
        (
            Level::Warn,
            counted(
                "voters_none_to_spare",
                "{alive} of {voters} voters run, {majority} are needed: none to spare",
            ),
            or_grow(LocalizedText::new(
                "next_failure_stops",
                "the next failure stops it: start the other voters, or `ledgermq cluster add-voter`",
            )),
        )
    } else if voters.is_multiple_of(2) {
        (
            Level::Warn,
            LocalizedText::new("voters_even", "{voters} voters tolerate as many failures as {fewer}")
                .with("voters", voters)
                .with("fewer", voters - 1),
            LocalizedText::new(
                "odd_number",
                "`ledgermq cluster add-voter` or `remove-voter`: an odd number is as safe, and faster",
            ),
        )
    } else {
        let what = counted("voters_run", "{alive} of {voters} voters run, {majority} are needed");
        found.push(Finding::ok("voters", &group.name, what));
        return;
    };
    found.push(Finding::new(level, "voters", &group.name, what, advice));
}

fn replicas(status: &ClusterStatusResponse, group: &BrokerGroup, found: &mut Vec<Finding>) {
    let (mut behind, found_before) = (0, found.len());
    let leader = group.replicas.iter().find(|replica| replica.node == group.leader);
    let log_start = leader.map_or(0, |leader| leader.first_index);
    for replica in &group.replicas {
        let of = status.nodes.iter().find(|node| node.id == replica.node);
        let place = format!("{} of {}", group.name, of.map_or(replica.node.to_string(), name));
        if replica.role == "rejoining" {
            let what = LocalizedText::new(
                "replica_rebuilt",
                "it is being rebuilt, and cannot vote until it is complete",
            );
            let advice = LocalizedText::new("keep_others", "keep the other nodes running until then");
            found.push(Finding::new(Level::Warn, "replication", place, what, advice));
            continue;
        }
        let lag = group.committed.saturating_sub(replica.applied_index);
        behind = behind.max(lag);
        // A failed installation leaves the snapshot's entries in the replica's log, so only the applied index shows it.
        if replica.applied_index.saturating_add(1) < log_start {
            let what = LocalizedText::new(
                "replica_needs_snapshot",
                "it is {entries} entries behind, and needs a snapshot to catch up",
            );
            let advice = LocalizedText::new(
                "look_at_snapshot",
                "the leader sends one automatically. If this warning stays, search the logs of both nodes for `snapshot`",
            );
            found.push(Finding::new(Level::Warn, "replication", place, what.with("entries", lag), advice));
        } else if lag >= LAG_WARN {
            let advice = LocalizedText::new(
                "look_at_replica",
                "check its disk and network; it catches up automatically if they are fast enough",
            );
            let what =
                LocalizedText::new("replica_behind", "it is {entries} entries behind").with("entries", lag);
            found.push(Finding::new(Level::Warn, "replication", place, what, advice));
        }
    }
    // Only a leader knows how far the log is committed.
    if found.len() == found_before && group.leader != 0 {
        let what = LocalizedText::new("replicas_level", "no replica is more than {entries} entries behind")
            .with("entries", behind);
        found.push(Finding::ok("replication", &group.name, what));
    }
}

/// Leaders do most of the work, so leaderships of broker groups should be distributed over all nodes that can lead.
fn spread(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    let mut view = ClusterView::from(status.clone());
    // Leaders that are even over the nodes, but not over the zones, are no problem.
    view.nodes.iter_mut().for_each(|node| node.zone = None);
    let plan = plan(&view);
    let most = plan.nodes.iter().max_by_key(|node| node.before);
    let fewest = plan.nodes.iter().min_by_key(|node| node.before);
    let (Some(most), Some(fewest)) = (most, fewest) else { return };
    if plan.moves.is_empty() {
        let what = LocalizedText::new(
            "leaders_even",
            "leaderships are distributed evenly over the nodes that can lead",
        );
        found.push(Finding::ok("spread", "cluster", what));
        return;
    }
    let what =
        LocalizedText::new("leaders_uneven", "{most} leads {many} broker groups, but {fewest} leads {few}");
    let what = what.with("most", &most.name).with("many", most.before);
    let what = what.with("fewest", &fewest.name).with("few", fewest.before);
    let advice = LocalizedText::new("rebalance", "distribute them with `ledgermq cluster rebalance`");
    found.push(Finding::new(Level::Warn, "spread", "cluster", what, advice));
}

#[cfg(test)]
mod tests {
    use proto::admin::{Node, Replica};

    use super::*;

    #[test]
    fn more_replicas_are_advised_only_if_another_node_exists() {
        let advice = |count: u64| {
            let nodes = (1..=count).map(|id| Node { id, alive: true, ..Default::default() }).collect();
            let status = ClusterStatusResponse { nodes, ..Default::default() };
            let replicas = vec![Replica { node: 1, ..Default::default() }];
            let group = BrokerGroup { voters: vec![1], placement: vec![1], replicas, ..Default::default() };
            let mut found = Vec::new();
            voters(&status, &group, &mut found);
            found[0].advice.to_string()
        };
        assert!(advice(1).starts_with("add nodes"), "{}", advice(1));
        assert!(advice(2).contains("cluster add-voter NODE --group"), "{}", advice(2));
    }

    #[test]
    fn a_small_lag_is_a_warning_only_before_the_start_of_the_leaders_log() {
        let levels = |first_index: u64, applied_index: u64| {
            let leader = Replica { node: 1, first_index, applied_index: 900, ..Default::default() };
            let follower = Replica { node: 2, last_index: 900, applied_index, ..Default::default() };
            let group = BrokerGroup {
                leader: 1,
                committed: 900,
                replicas: vec![leader, follower],
                ..Default::default()
            };
            let mut found = Vec::new();
            replicas(&ClusterStatusResponse::default(), &group, &mut found);
            found.iter().map(|finding| finding.level).collect::<Vec<_>>()
        };
        assert_eq!(levels(100, 98), [Level::Warn]);
        assert_eq!(levels(100, 99), [Level::Ok], "the leader has the next entry");
        assert_eq!(levels(0, 0), [Level::Ok], "nothing is purged, or the node is too old to report it");
    }
}
