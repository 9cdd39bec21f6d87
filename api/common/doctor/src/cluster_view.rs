//! The status of a cluster, as `cluster status` and `local status` print it.

use proto::admin;
use serde::Serialize;
use wire::table::table;

/// The status of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClusterView {
    /// The cluster's id, if it is known.
    pub cluster_id: Option<String>,
    /// All nodes.
    pub nodes: Vec<NodeView>,
    /// All Raft groups, including `meta`.
    pub groups: Vec<GroupView>,
    /// The zones, if nodes have any.
    pub zones: Vec<ZoneView>,
    /// The broker groups that were given up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub given_up: Vec<String>,
}

/// A zone: nodes that can fail together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ZoneView {
    /// Its name.
    pub name: String,
    /// Its nodes.
    pub nodes: Vec<u64>,
    /// The Raft groups that run now, and would stop without these nodes.
    pub stops: Vec<String>,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeView {
    /// Its id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// `host:port` for clients.
    pub grpc: String,
    /// `host:port` for HTTP.
    pub http: String,
    /// `host:port` for peers.
    pub peer: String,
    /// Its process id; 0 if unknown.
    pub pid: u32,
    /// Whether it answers.
    pub alive: bool,
    /// Whether it is joining: some of its replicas or votes are still missing.
    pub joining: bool,
    /// Whether it is drained: it leads only groups without another voter, and is not elected for a minute.
    pub draining: bool,
    /// Its disk, if it answers.
    pub disk: Option<DiskView>,
    /// The version that it runs, if known.
    pub version: Option<String>,
    /// Its zone, if it has one.
    pub zone: Option<String>,
}

/// How full a node's disk is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DiskView {
    /// Used space in percent.
    pub used_percent: u32,
    /// Free space in bytes.
    pub free_bytes: u64,
    /// Total space in bytes.
    pub total_bytes: u64,
    /// `normal`, `warn`, `clean` (deletes messages early) or `refuse` (rejects new messages).
    pub level: String,
}

/// A Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GroupView {
    /// `meta`, `g1`, `g2`, ...
    pub name: String,
    /// The node of the leader; `null` without a leader.
    pub leader: Option<u64>,
    /// The highest known term.
    pub term: u64,
    /// The highest index known to be committed.
    pub committed: u64,
    /// The nodes of the voters.
    pub voters: Vec<u64>,
    /// The placement: the nodes that must have a replica; `null`: all nodes.
    pub placement: Option<Vec<u64>>,
    /// The replicas that answered.
    pub replicas: Vec<ReplicaView>,
}

/// A replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReplicaView {
    /// The node of the replica.
    pub node: u64,
    /// `leader`, `follower`, `candidate`, `learner`, or `rejoining` while it is rebuilt.
    pub role: String,
    /// Index of the last entry of its log.
    pub last_index: u64,
    /// Index of the last entry applied.
    pub applied_index: u64,
    /// Index of the last durable entry.
    pub durable_index: u64,
}

impl From<admin::ClusterStatusResponse> for ClusterView {
    fn from(status: admin::ClusterStatusResponse) -> Self {
        let node = |node: admin::Node| NodeView {
            id: node.id,
            name: node.name,
            grpc: node.grpc,
            http: node.http,
            peer: node.peer,
            pid: u32::try_from(node.pid).unwrap_or_default(),
            alive: node.alive,
            joining: node.joining,
            draining: node.draining,
            disk: node.disk.map(|disk| DiskView {
                used_percent: disk.used_percent,
                free_bytes: disk.free_bytes,
                total_bytes: disk.total_bytes,
                level: disk.level,
            }),
            version: (!node.version.is_empty()).then_some(node.version),
            zone: (!node.zone.is_empty()).then_some(node.zone),
        };
        let replica = |replica: admin::Replica| ReplicaView {
            node: replica.node,
            role: replica.role,
            last_index: replica.last_index,
            applied_index: replica.applied_index,
            durable_index: replica.durable_index,
        };
        let group = |group: admin::BrokerGroup| GroupView {
            name: group.name,
            leader: (group.leader != 0).then_some(group.leader),
            term: group.term,
            committed: group.committed,
            voters: group.voters,
            placement: Some(group.placement).filter(|placement| !placement.is_empty()),
            replicas: group.replicas.into_iter().map(replica).collect(),
        };
        let zone = |zone: admin::Zone| ZoneView { name: zone.name, nodes: zone.nodes, stops: zone.stops };
        ClusterView {
            cluster_id: Some(status.cluster_id).filter(|id| !id.is_empty()),
            nodes: status.nodes.into_iter().map(node).collect(),
            groups: status.groups.into_iter().map(group).collect(),
            zones: status.zones.into_iter().map(zone).collect(),
            given_up: status.given_up,
        }
    }
}

impl GroupView {
    /// Whether the placement includes a node.
    pub fn is_on(&self, node: u64) -> bool {
        self.placement.as_ref().is_none_or(|placement| placement.contains(&node))
    }
}

impl ClusterView {
    /// Whether there are at least `groups` broker groups, and all Raft groups have a leader.
    pub fn is_led(&self, groups: u32) -> bool {
        let brokers = self.groups.iter().filter(|group| group.name != "meta").count();
        brokers >= groups as usize && self.groups.iter().all(|group| group.leader.is_some())
    }

    /// Formats the status as tables for people.
    pub fn text(&self) -> String {
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .map(|node| {
                let pid = if node.pid == 0 { "-".to_owned() } else { node.pid.to_string() };
                let state = match (node.alive, node.joining, node.draining) {
                    (false, ..) => "dead",
                    (true, true, _) => "joining",
                    (true, false, true) => "draining",
                    (true, false, false) => "alive",
                };
                let (grpc, http, peer) = (node.grpc.clone(), node.http.clone(), node.peer.clone());
                let disk = node.disk.as_ref().map_or("-".to_owned(), |disk| match disk.level.as_str() {
                    "normal" => format!("{}%", disk.used_percent),
                    level => format!("{}% {level}", disk.used_percent),
                });
                [node.id.to_string(), node.name.clone(), state.to_owned(), pid, disk, grpc, http, peer]
            })
            .collect();
        let mut text = table(["NODE", "NAME", "STATE", "PID", "DISK", "GRPC", "HTTP", "PEER"], &nodes);
        let mut rows = Vec::new();
        for group in &self.groups {
            let leader = group.leader.map_or("none".to_owned(), |leader| leader.to_string());
            let head = [group.name.clone(), leader, group.term.to_string(), group.committed.to_string()];
            let mut head = Some(head);
            for replica in &group.replicas {
                let [name, leader, term, committed] = head.take().unwrap_or_default();
                rows.push([
                    name,
                    leader,
                    term,
                    committed,
                    replica.node.to_string(),
                    replica.role.clone(),
                    replica.last_index.to_string(),
                    replica.applied_index.to_string(),
                    replica.durable_index.to_string(),
                ]);
            }
            if let Some([name, leader, term, committed]) = head {
                let dash = || "-".to_owned();
                rows.push([name, leader, term, committed, dash(), dash(), dash(), dash(), dash()]);
            }
        }
        text.push('\n');
        text.push_str(&table(
            ["GROUP", "LEADER", "TERM", "COMMITTED", "REPLICA", "ROLE", "LAST", "APPLIED", "DURABLE"],
            &rows,
        ));
        if !self.zones.is_empty() {
            let row = |zone: &ZoneView| {
                let nodes: Vec<String> = zone.nodes.iter().map(u64::to_string).collect();
                let stops = if zone.stops.is_empty() { "nothing".to_owned() } else { zone.stops.join(", ") };
                [zone.name.clone(), nodes.join(", "), stops]
            };
            let rows: Vec<_> = self.zones.iter().map(row).collect();
            text.push('\n');
            text.push_str(&table(["ZONE", "NODES", "ITS LOSS STOPS"], &rows));
        }
        if !self.given_up.is_empty() {
            text.push_str(&format!("\ngiven up: {}\n", self.given_up.join(", ")));
        }
        if let Some(id) = &self.cluster_id {
            text.push_str(&format!("\ncluster id: {id}\n"));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status() -> admin::ClusterStatusResponse {
        admin::ClusterStatusResponse {
            cluster: "local".into(),
            feature_level: 1,
            nodes: vec![admin::Node {
                id: 1,
                name: "node1".into(),
                grpc: "127.0.0.1:8081".into(),
                http: "127.0.0.1:8082".into(),
                peer: "127.0.0.1:8083".into(),
                pid: 42,
                alive: true,
                joining: false,
                draining: false,
                disk: Some(admin::Disk {
                    total_bytes: 100,
                    free_bytes: 13,
                    used_percent: 87,
                    level: "clean".into(),
                    ..admin::Disk::default()
                }),
                version: "0.1.0".into(),
                zone: "east".into(),
                ..admin::Node::default()
            }],
            groups: vec![admin::BrokerGroup {
                name: "g1".into(),
                leader: 1,
                term: 3,
                committed: 9,
                voters: vec![1],
                replicas: vec![admin::Replica {
                    node: 1,
                    role: "leader".into(),
                    last_index: 10,
                    applied_index: 9,
                    term: 1,
                    durable_index: 10,
                    ..admin::Replica::default()
                }],
                ..admin::BrokerGroup::default()
            }],
            cluster_id: "00000000000000000000000000000abc".into(),
            zones: vec![admin::Zone { name: "east".into(), nodes: vec![1], stops: vec!["g1".into()] }],
            ..admin::ClusterStatusResponse::default()
        }
    }

    #[test]
    fn the_json_has_the_documented_shape() {
        let json = serde_json::to_string(&ClusterView::from(status())).unwrap();
        assert_eq!(
            json,
            r#"{"cluster_id":"00000000000000000000000000000abc","nodes":[{"id":1,"name":"node1","grpc":"127.0.0.1:8081","http":"127.0.0.1:8082","peer":"127.0.0.1:8083","pid":42,"alive":true,"joining":false,"draining":false,"disk":{"used_percent":87,"free_bytes":13,"total_bytes":100,"level":"clean"},"version":"0.1.0","zone":"east"}],"groups":[{"name":"g1","leader":1,"term":3,"committed":9,"voters":[1],"placement":null,"replicas":[{"node":1,"role":"leader","last_index":10,"applied_index":9,"durable_index":10}]}],"zones":[{"name":"east","nodes":[1],"stops":["g1"]}]}"#
        );
    }

    #[test]
    fn a_group_without_a_leader_is_not_led() {
        let mut status = status();
        assert!(ClusterView::from(status.clone()).is_led(1));
        assert!(!ClusterView::from(status.clone()).is_led(2), "a missing group counts as led");
        status.groups[0].leader = 0;
        let view = ClusterView::from(status);
        assert!(!view.is_led(1));
        assert!(serde_json::to_string(&view).unwrap().contains(r#""leader":null"#));
        assert!(view.text().contains("none"));
        assert!(view.text().contains("87% clean"), "{}", view.text());
        assert!(view.text().contains("east  1      g1"), "{}", view.text());
    }
}
