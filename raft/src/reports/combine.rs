//! Combines the answers of the nodes into the status of a Raft group.

use machine::catalog::NodeInfo;
use machine::names::{NodeId, RaftGroupId};
use proto::peer;

use crate::group::rejoin::ROLE_REJOINING;
use crate::reports::status::{GroupStatus, ROLES, ReplicaStatus};

/// A node, and its status if it has answered.
type Answered = (NodeInfo, Option<peer::StatusResponse>);

/// As [`group_status`]. A replica that has moved away can have a newer term, as after `cluster recover`. It must not hide the leader
/// or the voters of the placed replicas, or the broker group would count as lost.
pub(super) fn placed_status(
    group: RaftGroupId,
    placed: Option<Vec<NodeId>>,
    answers: &[Answered],
) -> GroupStatus {
    let mut status = group_status(group, answers);
    if let Some(placed) = placed.as_ref().filter(|_| status.leader.is_none()) {
        let answers: Vec<Answered> =
            answers.iter().filter(|(info, _)| placed.contains(&info.id)).cloned().collect();
        match group_status(group, &answers) {
            led @ GroupStatus { leader: Some(_), .. } => status = led,
            GroupStatus { voters, .. } if !voters.is_empty() => status.voters = voters,
            _ => {}
        }
    }
    GroupStatus {
        placed,
        moved: answers.iter().filter_map(|it| moved_replica(group, it)).collect(),
        ..status
    }
}

/// The replica of a broker group that a node knows to have moved away.
fn moved_replica(group: RaftGroupId, (info, answer): &Answered) -> Option<ReplicaStatus> {
    let answer = answer.as_ref().filter(|answer| answer.moved.contains(&group.0))?;
    let replica = answer.moved_replicas.iter().find(|replica| replica.group == group.0);
    Some(ReplicaStatus::of(info.id, replica.unwrap_or(&peer::ReplicaStatus::default())))
}

/// Combines the answers about one Raft group. The newest term determines the leader.
pub(super) fn group_status(group: RaftGroupId, answers: &[Answered]) -> GroupStatus {
    let mut status = GroupStatus {
        group,
        leader: None,
        term: 0,
        committed: 0,
        voters: Vec::new(),
        replicas: Vec::new(),
        moved: Vec::new(),
        placed: None,
    };
    let mut known_by = (0, false, 0);
    let (mut unheard, mut rejoining) = (Vec::new(), Vec::new());
    for (info, answer) in answers {
        let Some(replica) = answer
            .as_ref()
            .and_then(|answer| answer.replicas.iter().find(|replica| replica.group == group.0))
        else {
            continue;
        };
        if replica.term > status.term {
            status.term = replica.term;
            status.leader = None;
        }
        if replica.term == status.term && replica.leader != 0 {
            status.leader = Some(NodeId(replica.leader));
        }
        status.committed = status.committed.max(replica.committed_index);
        if replica.unheard {
            unheard.push((info.id, replica.term));
        }
        // A repaired replica keeps its vote, so a former leader still names itself, although its log is empty.
        let may_vote = replica.role != ROLE_REJOINING;
        if !may_vote {
            rejoining.push(info.id);
        }
        let knows = (replica.term, may_vote && replica.leader == info.id.0, replica.last_index);
        if known_by <= knows {
            known_by = knows;
            status.voters = replica.voters.iter().copied().map(NodeId).collect();
        }
        status.replicas.push(ReplicaStatus::of(info.id, replica));
    }
    // A leader that does not answer, must not vote, or has no quorum, does not count.
    let answered = |id: NodeId| answers.iter().any(|(info, answer)| info.id == id && answer.is_some());
    let term = status.term;
    status.leader = status
        .leader
        .filter(|id| answered(*id) && !rejoining.contains(id) && !unheard.contains(&(*id, term)));
    status
}

impl ReplicaStatus {
    fn of(node: NodeId, replica: &peer::ReplicaStatus) -> ReplicaStatus {
        ReplicaStatus {
            node,
            role: ROLES.iter().find(|role| **role == replica.role).copied().unwrap_or("unknown"),
            term: replica.term,
            last_index: replica.last_index,
            last_term: replica.last.map_or(0, |id| id.term),
            in_doubt: replica.in_doubt,
            applied_index: replica.applied_index,
            durable_index: replica.durable_index,
            first_index: replica.first_index,
            snapshot_index: replica.snapshot_index,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(node: u64, role: &str, voters: &[u64]) -> (NodeInfo, Option<peer::StatusResponse>) {
        let info = NodeInfo {
            id: NodeId(node),
            name: String::new(),
            grpc: String::new(),
            http: String::new(),
            peer: String::new(),
            incarnation: 1,
            zone: String::new(),
        };
        let replica = peer::ReplicaStatus {
            group: 1,
            term: 1,
            leader: 1,
            role: role.to_owned(),
            last_index: if voters.is_empty() { 0 } else { 4 },
            voters: voters.to_vec(),
            ..Default::default()
        };
        (info, Some(peer::StatusResponse { replicas: vec![replica], ..Default::default() }))
    }

    #[test]
    fn a_replica_that_has_moved_away_does_not_hide_the_leader() {
        let mut recovered = answer(4, "candidate", &[4]);
        let replica = &mut recovered.1.as_mut().unwrap().replicas[0];
        (replica.term, replica.leader) = (9, 0);
        let answers = [answer(1, "leader", &[1, 2, 3]), answer(2, "follower", &[1, 2, 3]), recovered];
        let status =
            |placed: [u64; 3]| placed_status(RaftGroupId(1), Some(placed.map(NodeId).into()), &answers);
        let healthy = status([1, 2, 3]);
        assert_eq!((healthy.leader, healthy.voters.len()), (Some(NodeId(1)), 3));
        assert_eq!(status([1, 2, 4]).leader, None);
        let electing = status([2, 3, 5]);
        assert_eq!((electing.leader, electing.voters.len()), (None, 3));
    }

    #[test]
    fn a_repaired_former_leader_is_not_the_leader() {
        let status = |first| group_status(RaftGroupId(1), &[first, answer(2, "follower", &[1, 2, 3])]);
        assert_eq!(status(answer(1, "leader", &[1, 2, 3])).leader, Some(NodeId(1)));
        let repaired = status(answer(1, ROLE_REJOINING, &[]));
        assert_eq!((repaired.leader, repaired.voters.len()), (None, 3));
    }
}
