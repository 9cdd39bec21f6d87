//! Checks the status of a cluster. The checks only evaluate the given status; they send no requests.

use proto::admin::{ClusterStatusResponse, Node};
use wire::localized::LocalizedText;

use super::{Finding, Level};
use crate::cluster_view::ClusterView;
use crate::{certificate, raft_groups, settings, when_full, zones};

/// A larger difference between clocks is a warning.
const CLOCKS_WARN_MS: u64 = 250;
/// A larger difference is a failure: the log time does not follow such a clock.
const CLOCKS_BAD_MS: u64 = 1_000;
/// A spread that takes longer is a failure.
const SPREADING_WARN_MS: u64 = 5_000;
/// The smallest segments that a node chooses for a small disk.
const SEGMENT_BYTES_MIN: u64 = 64 << 20;

/// Runs all checks.
pub fn findings(status: &ClusterStatusResponse) -> Vec<Finding> {
    let mut found = Vec::new();
    nodes(status, &mut found);
    disks(status, &mut found);
    found.extend(when_full::finding(status));
    found.extend(settings::findings(status));
    versions(status, &mut found);
    feature_level(status, &mut found);
    clocks(status, &mut found);
    raft_groups::findings(status, &mut found);
    spreading(status, &mut found);
    zones::findings(&ClusterView::from(status.clone()), &mut found);
    found.extend(living(status).filter_map(certificate::of_peer_port));
    found
}

/// Name and id of a node.
pub(crate) fn name(node: &Node) -> String {
    format!("{} ({})", node.name, node.id)
}

pub(crate) fn living(status: &ClusterStatusResponse) -> impl Iterator<Item = &Node> {
    status.nodes.iter().filter(|node| node.alive)
}

fn nodes(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    let dead: Vec<&Node> = status.nodes.iter().filter(|node| !node.alive).collect();
    for node in &dead {
        let advice = LocalizedText::new(
            "start_node",
            "start it, or check its log to see why it stopped. If it runs, check the network to its peer address. If its \
             data is damaged: `ledgermq cluster repair`",
        );
        let what = LocalizedText::new("node_silent", "it does not answer");
        found.push(Finding::new(Level::Bad, "nodes", name(node), what, advice));
    }
    for node in living(status).filter(|node| node.catalog_outdated) {
        let what = LocalizedText::new(
            "node_outdated",
            "it refuses clients, because it has missed changes of topics, consumer groups or users",
        );
        let advice = LocalizedText::new(
            "reach_node",
            "check that the leader of meta can connect to {peer}: the node then catches up. Until then, use other nodes",
        );
        found.push(Finding::new(Level::Bad, "nodes", name(node), what, advice.with("peer", &node.peer)));
    }
    if dead.is_empty() {
        let what = LocalizedText::new("nodes_answer", "all nodes answer ({nodes})")
            .with("nodes", status.nodes.len());
        found.push(Finding::ok("nodes", "cluster", what));
    }
}

fn disks(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    for (node, disk) in living(status).filter_map(|node| Some((node, node.disk.as_ref()?))) {
        let used = |code, template| {
            let sentence = LocalizedText::new(code, template).with("percent", disk.used_percent);
            sentence.with("mib", disk.free_bytes >> 20)
        };
        let with_replica = status.groups.iter().filter(|it| it.replicas.iter().any(|it| it.node == node.id));
        let segments: u64 = with_replica.map(|group| if group.name == "meta" { 2 } else { 4 }).sum();
        // As a node counts at its start: a quarter of the disk stays free.
        let needed = segments * SEGMENT_BYTES_MIN * 4 / 3;
        if (1..needed).contains(&disk.total_bytes) {
            let what = LocalizedText::new(
                "disk_too_small",
                "its disk has {mib} MiB, and its logs need {needed} MiB",
            );
            let what = what.with("mib", disk.total_bytes >> 20).with("needed", needed >> 20);
            let advice = LocalizedText::new("disk_room", "add disk space at once");
            found.push(Finding::new(Level::Warn, "disk", name(node), what, advice));
        }
        let (level, what, advice) = match disk.level.as_str() {
            "normal" => {
                found.push(Finding::ok(
                    "disk",
                    name(node),
                    used("disk_used", "{percent} % used, {mib} MiB free"),
                ));
                continue;
            }
            "warn" => (
                Level::Warn,
                used("disk_fills", "{percent} % used, {mib} MiB free: it is filling up"),
                LocalizedText::new(
                    "disk_room_or_less",
                    "add disk space, or lower retention.max_age_ms or retention.log_bytes",
                ),
            ),
            "clean" if disk.when_full == "refuse" => (
                Level::Bad,
                used("disk_frees", "{percent} % used, {mib} MiB free: deleting acknowledged messages early"),
                LocalizedText::new(
                    "disk_room_or_consume",
                    "add disk space, let consumers catch up, or delete unused topics and consumer groups",
                ),
            ),
            "clean" => (
                Level::Bad,
                used("disk_cleans", "{percent} % used, {mib} MiB free: deleting the oldest messages"),
                LocalizedText::new("disk_room_or_shorter", "add disk space, or lower retention.max_age_ms"),
            ),
            _ => (
                Level::Bad,
                used("disk_full", "{percent} % used, {mib} MiB free: all nodes reject new messages"),
                LocalizedText::new("disk_room", "add disk space at once"),
            ),
        };
        found.push(Finding::new(level, "disk", name(node), what, advice));
    }
}

fn versions(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    let mut known: Vec<&str> =
        living(status).map(|node| node.version.as_str()).filter(|version| !version.is_empty()).collect();
    known.sort_unstable();
    known.dedup();
    let silent = living(status).any(|node| node.version.is_empty());
    match known.as_slice() {
        [version] if !silent => {
            let what =
                LocalizedText::new("versions_same", "all nodes run {version}").with("version", version);
            found.push(Finding::ok("versions", "cluster", what));
        }
        _ => {
            let listed: Vec<String> = living(status)
                .map(|node| {
                    let version = if node.version.is_empty() { "?" } else { &node.version };
                    format!("{} {version}", name(node))
                })
                .collect();
            let what = LocalizedText::new("versions_differ", "nodes run different versions: {listed}")
                .with("listed", listed.join(", "));
            let advice =
                LocalizedText::new("one_version", "fine during an upgrade; run one version on all nodes");
            found.push(Finding::new(Level::Warn, "versions", "cluster", what, advice));
        }
    }
}

/// Features that write newer formats stay disabled until an operator raises the feature level, which rules out a downgrade.
fn feature_level(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    let common = status.nodes.iter().map(|node| node.max_feature_level).min().unwrap_or(0);
    if common == 0 || status.feature_level == 0 {
        return;
    }
    let level = status.feature_level;
    if common <= level {
        let what = LocalizedText::new("feature_level", "the feature level is {level}").with("level", level);
        found.push(Finding::ok("feature level", "cluster", what));
        return;
    }
    let advice = LocalizedText::new(
        "raise_feature_level",
        "if no node will return to an older version: `ledgermq cluster feature-level --raise`",
    );
    let what = LocalizedText::new(
        "feature_level_low",
        "the feature level is {level}, but all nodes support {common}: new features are disabled",
    );
    let what = what.with("level", level).with("common", common);
    found.push(Finding::new(Level::Warn, "feature level", "cluster", what, advice));
}

/// Clock differences are measured over the network, with an error of half the round trip. Only certain differences count.
fn clocks(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    let told: Vec<(&Node, i64, i64)> = living(status)
        .filter_map(|node| Some((node, node.clock_ahead_ms?, i64::from(node.clock_error_ms))))
        .collect();
    let lowest = told.iter().min_by_key(|(_, ahead, doubt)| ahead + doubt);
    let highest = told.iter().max_by_key(|(_, ahead, doubt)| ahead - doubt);
    let (Some((low, low_ahead, low_doubt)), Some((high, high_ahead, high_doubt))) = (lowest, highest) else {
        return;
    };
    let apart = (high_ahead - high_doubt - low_ahead - low_doubt).max(0) as u64;
    let level = match apart {
        apart if apart <= CLOCKS_WARN_MS => Level::Ok,
        apart if apart <= CLOCKS_BAD_MS => Level::Warn,
        _ => Level::Bad,
    };
    if level == Level::Ok {
        let within = LocalizedText::new("clocks_agree", "the clocks of {nodes} nodes are within {ms} ms");
        let within = within.with("nodes", told.len()).with("ms", CLOCKS_WARN_MS);
        found.push(Finding::ok("clocks", "cluster", within));
        return;
    }
    let what = LocalizedText::new("clocks_differ", "the clock of {high} is at least {ms} ms ahead of {low}");
    let what = what.with("high", name(high)).with("ms", apart).with("low", name(low));
    let advice = LocalizedText::new(
        "set_clocks",
        "run chrony or ntpd on every node: delays and leases depend on these clocks",
    );
    found.push(Finding::new(level, "clocks", "cluster", what, advice));
}

/// A spread blocks message groups only for a moment, and is cancelled automatically if it does not finish.
fn spreading(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    for topic in status.spreading.iter().filter(|topic| topic.for_ms > SPREADING_WARN_MS) {
        let what = LocalizedText::new(
            "spread_long",
            "its message groups have waited {seconds} s for the spread over more queues",
        )
        .with("seconds", topic.for_ms / 1000);
        let advice = LocalizedText::new(
            "abort_spread",
            "check that every Raft group has a leader; `ledgermq topic spread {topic} --abort` cancels the spread",
        )
        .with("topic", &topic.name);
        found.push(Finding::new(Level::Bad, "topics", format!("topic {}", topic.name), what, advice));
    }
}

#[cfg(test)]
mod tests {
    use proto::admin::{BrokerGroup, Disk, Replica, SpreadingTopic};

    use super::*;

    fn node(id: u64) -> Node {
        Node {
            id,
            name: format!("node{id}"),
            alive: true,
            disk: Some(Disk {
                total_bytes: 1 << 40,
                free_bytes: 1 << 39,
                used_percent: 50,
                level: "normal".into(),
                ..Disk::default()
            }),
            version: "0.1.0".into(),
            clock_ahead_ms: Some(0),
            clock_error_ms: 1,
            max_feature_level: 2,
            ..Node::default()
        }
    }

    fn replica(node: u64) -> Replica {
        Replica {
            node,
            role: "follower".into(),
            last_index: 100,
            applied_index: 100,
            durable_index: 100,
            last_term: 1,
            in_doubt: false,
            first_index: 0,
            term: 1,
        }
    }

    fn group(name: &str, leader: u64) -> BrokerGroup {
        BrokerGroup {
            name: name.into(),
            leader,
            term: 1,
            committed: 100,
            replicas: (1..=3).map(replica).collect(),
            voters: vec![1, 2, 3],
            ..BrokerGroup::default()
        }
    }

    fn sound() -> ClusterStatusResponse {
        ClusterStatusResponse {
            cluster: "test".into(),
            nodes: (1..=3).map(node).collect(),
            groups: vec![group("meta", 1), group("g1", 1), group("g2", 2), group("g3", 3)],
            feature_level: 2,
            ..ClusterStatusResponse::default()
        }
    }

    /// All findings that are not `ok`, as `level check where`.
    fn unwell(change: impl FnOnce(&mut ClusterStatusResponse)) -> Vec<String> {
        let mut status = sound();
        change(&mut status);
        let unwell = findings(&status).into_iter().filter(|finding| finding.level > Level::Ok);
        unwell
            .map(|finding| {
                assert!(!finding.advice.is_empty(), "{finding:?} does not say what to do");
                format!("{} {} {}", finding.level.name(), finding.check, finding.place)
            })
            .collect()
    }

    #[test]
    fn a_sound_cluster_has_only_good_findings() {
        assert_eq!(unwell(|_| {}), Vec::<String>::new());
        let checks: std::collections::BTreeSet<_> = findings(&sound()).iter().map(|it| it.check).collect();
        let all = [
            "clocks",
            "disk",
            "feature level",
            "leader",
            "nodes",
            "replication",
            "spread",
            "versions",
            "voters",
        ];
        assert_eq!(checks.into_iter().collect::<Vec<_>>(), all);
    }

    #[test]
    fn each_thing_that_is_wrong_is_found() {
        type Change = fn(&mut ClusterStatusResponse);
        let cases: [(&[&str], Change); 15] = [
            (&["bad nodes node2 (2)"], |it| it.nodes[1].catalog_outdated = true),
            (&["warn feature level cluster"], |it| it.feature_level = 1),
            (
                &[
                    "bad nodes node3 (3)",
                    "warn voters meta",
                    "warn voters g1",
                    "warn voters g2",
                    "warn voters g3",
                ],
                |it| it.nodes[2].alive = false,
            ),
            (&["warn disk node2 (2)"], |it| it.nodes[1].disk.as_mut().unwrap().level = "warn".into()),
            (&["bad disk node2 (2)"], |it| it.nodes[1].disk.as_mut().unwrap().level = "clean".into()),
            (&["bad disk node2 (2)"], |it| it.nodes[1].disk.as_mut().unwrap().level = "refuse".into()),
            (&["warn versions cluster"], |it| it.nodes[0].version = "0.2.0".into()),
            (&["warn versions cluster"], |it| it.nodes[0].version = String::new()),
            (&["warn clocks cluster"], |it| it.nodes[1].clock_ahead_ms = Some(-400)),
            (&["bad clocks cluster"], |it| it.nodes[1].clock_ahead_ms = Some(60_000)),
            (&["bad topics topic orders"], |it| {
                let topic = |name: &str, for_ms| SpreadingTopic { name: name.into(), for_ms };
                it.spreading = vec![topic("orders", 6_000), topic("others", 1_000)];
            }),
            (&["bad leader g2", "warn spread cluster"], |it| {
                it.groups[2].leader = 0;
                it.groups[3].leader = 1;
            }),
            (
                &[
                    "warn replication g1 of node1 (1)",
                    "warn replication g1 of node2 (2)",
                    "warn replication g1 of node3 (3)",
                ],
                |it| it.groups[1].committed = 10_100,
            ),
            (&["warn voters g1"], |it| {
                it.nodes.push(node(4));
                it.nodes[3].clock_ahead_ms = None;
                it.groups[1].voters.push(4);
                it.groups[1].replicas.push(replica(4));
            }),
            (&["warn voters g1", "warn replication g1 of node2 (2)"], |it| {
                it.groups[1].replicas[1].role = "rejoining".into();
            }),
        ];
        for (number, (expected, change)) in cases.into_iter().enumerate() {
            assert_eq!(unwell(change), expected, "case {number}");
        }
    }

    #[test]
    fn a_clock_is_not_blamed_for_a_slow_network() {
        let slow = |it: &mut ClusterStatusResponse| {
            it.nodes[1].clock_ahead_ms = Some(400);
            it.nodes[1].clock_error_ms = 300;
        };
        assert_eq!(unwell(slow), Vec::<String>::new());
    }

    #[test]
    fn a_single_node_and_a_lost_majority_are_told_apart() {
        let alone = unwell(|it| {
            it.nodes.truncate(1);
            it.groups.truncate(2);
            it.groups.iter_mut().for_each(|group| {
                group.voters.truncate(1);
                group.replicas.truncate(1);
            });
        });
        assert_eq!(alone, ["warn voters meta", "warn voters g1"]);
        let lost = unwell(|it| {
            it.nodes[1].alive = false;
            it.nodes[2].alive = false;
        });
        assert!(lost.contains(&"bad voters g1".to_owned()), "{lost:?}");
    }

    fn advice(status: &ClusterStatusResponse, check: &str, place: &str) -> String {
        let found = findings(status).into_iter().find(|it| it.check == check && it.place == place);
        found.expect("the check has a finding").advice.to_string()
    }

    #[test]
    fn commands_that_need_meta_are_advised_only_while_it_has_a_leader() {
        let mut status = sound();
        status.groups[1].leader = 0;
        assert!(advice(&status, "leader", "g1").contains("cluster give-up g1"));
        status.groups[0].leader = 0;
        assert!(advice(&status, "leader", "meta").contains("cluster recover --data DIR --dry-run"));
        assert!(advice(&status, "leader", "g1").ends_with("follow the advice for meta first"));
    }

    #[test]
    fn a_single_voter_with_learners_needs_votes_and_no_nodes() {
        let mut status = sound();
        status.groups[1].voters.truncate(1);
        assert!(advice(&status, "voters", "g1").contains("cluster add-voter"));
        status.groups[1].replicas.truncate(1);
        assert!(advice(&status, "voters", "g1").starts_with("add nodes"));
        status.groups[1].placement = status.groups[1].voters.clone();
        assert!(advice(&status, "voters", "g1").contains("cluster add-voter NODE --group g1"));
    }
}
