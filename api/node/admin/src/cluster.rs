//! The cluster: status, leadership transfers, replicas and nodes.

use std::collections::BTreeMap;

use broker::{Administrator, Fault};
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use placement::zones::{Located, fatal};
use proto::admin::{
    AddBrokerGroupsRequest, AddBrokerGroupsResponse, BrokerGroup, ChangeVotersRequest, ChangeVotersResponse,
    ClusterStatusResponse, Disk, DrainNodeResponse, MoveReplicaRequest, MoveReplicaResponse, Node,
    RaiseFeatureLevelRequest, RaiseFeatureLevelResponse, RemoveNodeRequest, RemoveNodeResponse, Replica,
    SpreadingTopic, TransferLeaderRequest, TransferLeaderResponse, Zone,
};
use raft::clock;
use raft::node::{GroupStatus, NodeStatus, WhenFull};
use tokio::time::Instant;

pub(super) async fn status(broker: &Administrator<'_>) -> ClusterStatusResponse {
    let status = broker.node.reports().status().await;
    let (disks, programs) = (status.disks, status.programs);
    let program = |id: NodeId| programs.iter().find(|(of, _)| *of == id).map(|(_, program)| program);
    let disk = |id: NodeId| {
        let (_, disk) = disks.iter().find(|(of, _)| *of == id)?;
        Some(Disk {
            total_bytes: disk.total_bytes,
            free_bytes: disk.free_bytes,
            used_percent: u32::from(disk.used_percent()),
            level: disk.level.name().to_owned(),
            when_full: WhenFull::of(disk.when_full, &broker.node.catalog()).name().to_owned(),
            when_full_is_set: disk.when_full.is_some(),
        })
    };
    let node = |NodeStatus { info, alive, pid, joining, draining }: NodeStatus| Node {
        disk: disk(info.id),
        joining,
        draining,
        id: info.id.0,
        name: info.name,
        grpc: info.grpc,
        http: info.http,
        peer: info.peer,
        zone: info.zone,
        pid: u64::from(pid),
        alive,
        version: program(info.id).map(|program| program.version.clone()).unwrap_or_default(),
        clock_ahead_ms: program(info.id).and_then(|program| program.clock_ahead_ms).map(|(ahead, _)| ahead),
        clock_error_ms: program(info.id)
            .and_then(|program| program.clock_ahead_ms)
            .map_or(0, |(_, error)| error),
        max_feature_level: program(info.id).map_or(0, |program| program.reads_up_to.0),
        settings: program(info.id).map(|program| program.settings.clone()).unwrap_or_default(),
        peer_certificate_ends_unix_ms: program(info.id).and_then(|program| program.certificate.ends_unix_ms),
        peer_certificate_refusal: program(info.id)
            .and_then(|program| program.certificate.refusal.clone())
            .unwrap_or_default(),
        catalog_outdated: program(info.id).is_some_and(|program| program.catalog_outdated),
        ..Node::default()
    };
    let zones = zones(&status.nodes, &status.groups);
    ClusterStatusResponse {
        cluster: broker.options.cluster.clone(),
        nodes: status.nodes.into_iter().map(node).collect(),
        groups: status.groups.iter().map(wire_group).collect(),
        feature_level: broker.node.catalog().feature_level.0,
        spreading: spreading(broker),
        cluster_id: broker.node.cluster().id().map(|id| id.to_string()).unwrap_or_default(),
        zones,
        given_up: broker.node.catalog().retired.keys().map(ToString::to_string).collect(),
    }
}

/// The zones of the cluster, with the Raft groups that each one's loss would stop.
fn zones(nodes: &[NodeStatus], groups: &[GroupStatus]) -> Vec<Zone> {
    let mut zones: BTreeMap<&str, Zone> = BTreeMap::new();
    for NodeStatus { info, .. } in nodes.iter().filter(|node| !node.info.zone.is_empty()) {
        let zone =
            zones.entry(&info.zone).or_insert_with(|| Zone { name: info.zone.clone(), ..Zone::default() });
        zone.nodes.push(info.id.0);
    }
    for group in groups {
        let voter = |id: &NodeId| {
            let zone =
                nodes.iter().find(|node| node.info.id == *id).map_or("", |node| node.info.zone.as_str());
            Located { node: id.0, zone }
        };
        let voters: Vec<Located<'_>> = group.voters.iter().map(voter).collect();
        // A replica that does not answer, or that is rebuilt, does not vote.
        let votes = |id: u64| group.replicas.iter().any(|it| it.node.0 == id && it.role != "rejoining");
        for name in fatal(&voters, votes) {
            if let Some(zone) = zones.get_mut(name) {
                zone.stops.push(group.group.to_string());
            }
        }
    }
    zones.into_values().collect()
}

fn spreading(broker: &Administrator<'_>) -> Vec<SpreadingTopic> {
    let catalog = broker.node.catalog();
    let spreading = catalog.topics.values().filter_map(|topic| {
        let for_ms = clock::now_ms().saturating_sub(topic.mapping.spreading?.begun_ms);
        Some(SpreadingTopic { name: topic.name.clone(), for_ms })
    });
    spreading.collect()
}

fn wire_group(status: &GroupStatus) -> BrokerGroup {
    let replica = |replica: &raft::node::ReplicaStatus| Replica {
        node: replica.node.0,
        role: replica.role.to_owned(),
        term: replica.term,
        last_index: replica.last_index,
        applied_index: replica.applied_index,
        durable_index: replica.durable_index,
        last_term: replica.last_term,
        in_doubt: replica.in_doubt,
        first_index: replica.first_index,
    };
    BrokerGroup {
        name: status.group.to_string(),
        leader: status.leader.map_or(0, |leader| leader.0),
        term: status.term,
        committed: status.committed,
        replicas: status.replicas.iter().map(replica).collect(),
        moved: status.moved.iter().map(replica).collect(),
        voters: status.voters.iter().map(|id| id.0).collect(),
        placement: status.placed.iter().flatten().map(|id| id.0).collect(),
        ..BrokerGroup::default()
    }
}

pub(super) async fn transfer_leader(
    broker: &Administrator<'_>,
    request: TransferLeaderRequest,
    deadline: Instant,
) -> Result<TransferLeaderResponse, Fault> {
    let group = known_group(broker, &request.group)?;
    let to = match request.to.as_str() {
        "" => None,
        name => Some(find_node(broker, name)?),
    };
    let start = Instant::now();
    let leader = broker.node.cluster().transfer_leader(group, to, deadline).await?;
    let took_ms = u32::try_from(start.elapsed().as_millis()).unwrap_or(u32::MAX);
    Ok(TransferLeaderResponse { leader: leader.0, took_ms })
}

pub(super) async fn change_voters(
    broker: &Administrator<'_>,
    request: ChangeVotersRequest,
    deadline: Instant,
) -> Result<ChangeVotersResponse, Fault> {
    let group = known_group(broker, &request.group)?;
    let node = find_node(broker, &request.node)?;
    let change = broker.node.cluster().change_voters(group, node, request.votes, deadline).await?;
    let voters = change.voters.iter().map(|id| id.0).collect();
    Ok(ChangeVotersResponse { done: change.done, voters, behind: change.behind })
}

pub(super) async fn remove_node(
    broker: &Administrator<'_>,
    request: RemoveNodeRequest,
    deadline: Instant,
) -> Result<RemoveNodeResponse, Fault> {
    let node = match find_node(broker, &request.node) {
        Ok(node) => node,
        // The command was repeated with the id of a node that is already removed.
        Err(fault) => match request.node.parse().map(NodeId) {
            Ok(id) if broker.node.catalog().removed_nodes.contains(&id) => id,
            _ => return Err(fault),
        },
    };
    let removal = broker.node.cluster().remove_node(node, deadline).await?;
    Ok(RemoveNodeResponse { done: removal.done, groups_done: removal.groups_done, groups: removal.groups })
}

pub(super) async fn drain(broker: &Administrator<'_>, deadline: Instant) -> Result<DrainNodeResponse, Fault> {
    let groups = broker.node.cluster().drain(deadline).await?;
    let still_leads = broker.node.cluster().led_alone().iter().map(ToString::to_string).collect();
    Ok(DrainNodeResponse { groups: groups.iter().map(ToString::to_string).collect(), still_leads })
}

pub(super) async fn raise_feature_level(
    broker: &Administrator<'_>,
    request: RaiseFeatureLevelRequest,
    deadline: Instant,
) -> Result<RaiseFeatureLevelResponse, Fault> {
    let before = broker.node.catalog().feature_level.0;
    let to = (request.to != 0).then_some(FeatureLevel(request.to));
    let level = broker.node.cluster().upgrades().raise_feature_level(to, deadline).await?.0;
    Ok(RaiseFeatureLevelResponse { before, level })
}

pub(super) async fn add_broker_groups(
    broker: &Administrator<'_>,
    request: AddBrokerGroupsRequest,
    deadline: Instant,
) -> Result<AddBrokerGroupsResponse, Fault> {
    let nodes: Result<Vec<NodeId>, Fault> =
        request.nodes.iter().map(|name| find_node(broker, name)).collect();
    let nodes = Some(nodes?).filter(|nodes| !nodes.is_empty());
    let groups = match (request.replicas as usize, nodes) {
        (0, nodes) => broker.node.cluster().add_groups(request.count, nodes, deadline).await?,
        (replicas, None) => {
            broker.node.cluster().add_spread_groups(request.count, replicas, deadline).await?
        }
        (_, Some(_)) => {
            return Err(Fault::BadRequest("either name the nodes, or give a number of replicas".into()));
        }
    };
    Ok(AddBrokerGroupsResponse { groups: groups.iter().map(ToString::to_string).collect() })
}

pub(super) async fn move_replica(
    broker: &Administrator<'_>,
    request: MoveReplicaRequest,
    deadline: Instant,
) -> Result<MoveReplicaResponse, Fault> {
    let group = known_group(broker, &request.group)?;
    let (from, to) = (find_node(broker, &request.from)?, find_node(broker, &request.to)?);
    let moved = broker.node.cluster().move_replica(group, from, to, deadline).await?;
    Ok(MoveReplicaResponse { done: moved.done, behind: moved.behind })
}

/// Parses the name of a Raft group, and checks that it exists.
fn known_group(broker: &Administrator<'_>, name: &str) -> Result<RaftGroupId, Fault> {
    let group = parse_group(name)?;
    if let Some(successor) = broker.node.catalog().successor_of(group) {
        return Err(Fault::BadRequest(errors::group_given_up(group, successor)));
    }
    match broker.node.groups().contains(&group) {
        true => Ok(group),
        false => Err(Fault::BadRequest(errors::raft_group_missing(name))),
    }
}

/// Parses the name of a Raft group: `meta`, or `g` and a number.
pub(super) fn parse_group(name: &str) -> Result<RaftGroupId, Fault> {
    let number = match name {
        "meta" => Some(0),
        name => name.strip_prefix('g').and_then(|number| number.parse().ok()).filter(|number| *number > 0),
    };
    number
        .map(RaftGroupId)
        .ok_or_else(|| Fault::BadRequest(errors::raft_group_misnamed(format_args!("{name:?}"))))
}

/// Finds a node by name or id. A name can be ambiguous: a node that lost its data has the name of the node it replaces.
fn find_node(broker: &Administrator<'_>, name: &str) -> Result<NodeId, Fault> {
    let members = broker.node.cluster().members();
    let id = name.parse().ok().map(NodeId);
    if let Some(node) = members.iter().find(|node| Some(node.id) == id) {
        return Ok(node.id);
    }
    let ids: Vec<NodeId> = members.iter().filter(|node| node.name == name).map(|node| node.id).collect();
    match ids[..] {
        [] => Err(Fault::BadRequest(errors::node_missing(name))),
        [id] => Ok(id),
        _ => {
            let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
            Err(Fault::BadRequest(errors::nodes_named_alike(ids.join(" and "), name)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_called_meta_or_g_and_a_number() {
        assert_eq!(parse_group("meta"), Ok(RaftGroupId(0)));
        assert_eq!(parse_group("g12"), Ok(RaftGroupId(12)));
        for bad in ["", "g", "g0", "12", "G1", "gx"] {
            assert!(parse_group(bad).is_err(), "{bad}");
        }
    }
}
