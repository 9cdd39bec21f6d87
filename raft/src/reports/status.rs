//! The status of the cluster, as far as this node can reach it.

use std::collections::HashMap;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use proto::peer;
use tokio::time::Instant;

use crate::group::Group;
use crate::group::rejoin::ROLE_REJOINING;
use crate::group::state::Role;
use crate::latest::Latest;
use crate::limits::LEADERS_CHOSEN_FOR;
use crate::options::WhenFull;
use crate::platform;
use crate::reports::Reports;
use crate::reports::combine::{group_status, placed_status};
use crate::space::{DiskLevel, DiskStatus};
use crate::tls::OwnCertificate;

const STATUS_WAIT_MAX: Duration = Duration::from_secs(1);
/// Time for a peer that is down to answer, because it may just have come back. It must be short: every status waits this long for
/// a lost machine, and a change of the cluster reads the status several times in one call.
const DOWN_WAIT_MAX: Duration = Duration::from_millis(200);

/// The status of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The node with the replica.
    pub node: NodeId,
    /// `leader`, `follower`, `candidate`, `learner`, or `rejoining` while it must not vote.
    pub role: &'static str,
    /// The newest term that it knows.
    pub term: u64,
    /// Index of the last entry of its log.
    pub last_index: u64,
    /// Term of that entry. 0 if there is none, or the node is too old to report it.
    pub last_term: u64,
    /// Whether it is `rejoining` although it has its data, which may be an earlier image.
    pub in_doubt: bool,
    /// Index of the last entry applied.
    pub applied_index: u64,
    /// Index of the last durable entry.
    pub durable_index: u64,
    /// Index of the first entry that it can send from its log. Older entries are sent as a snapshot.
    pub first_index: u64,
    /// Index of the last entry of its latest snapshot; 0 if there is none.
    pub snapshot_index: u64,
}

/// The status of a Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The Raft group.
    pub group: RaftGroupId,
    /// Its leader, if the leader answers, may vote and has a quorum.
    pub leader: Option<NodeId>,
    /// The newest known term.
    pub term: u64,
    /// The last index known to be committed.
    pub committed: u64,
    /// The voters, as known by the leader, or else by the replica with the longest log.
    pub voters: Vec<NodeId>,
    /// The replicas that answered.
    pub replicas: Vec<ReplicaStatus>,
    /// The replicas whose nodes know that they have moved away. They have no say, but their files can have entries that no other
    /// replica has. An older version reports only that it has one.
    pub moved: Vec<ReplicaStatus>,
    /// The placement, in ascending order. `None` if all nodes have a replica.
    pub placed: Option<Vec<NodeId>>,
}

/// The status of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The node.
    pub info: NodeInfo,
    /// Whether it answered.
    pub alive: bool,
    /// Its process id; 0 if it did not answer.
    pub pid: u32,
    /// Whether it answered and is still joining: it does not have all of its replicas and votes yet.
    pub joining: bool,
    /// Whether it answered and is drained: it is not elected for a while.
    pub draining: bool,
}

/// The status of the cluster, as far as this node can reach it.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    /// Every node.
    pub nodes: Vec<NodeStatus>,
    /// The disks of the nodes that answered.
    pub disks: Vec<(NodeId, DiskStatus)>,
    /// The programs and the clocks of the nodes that answered.
    pub programs: Vec<(NodeId, ProgramStatus)>,
    /// Every Raft group.
    pub groups: Vec<GroupStatus>,
    /// Whether an operator has recently chosen leaders, through any node that answered.
    pub leaders_chosen: bool,
}

impl ClusterStatus {
    /// Whether a node has the data of a replica. It continues with it if the replica moves back.
    pub(crate) fn has_data(&self, node: NodeId, group: RaftGroupId) -> bool {
        let of_group = self.groups.iter().find(|status| status.group == group);
        of_group.is_some_and(|status| status.on_disks().any(|replica| replica.node == node))
    }
}

impl GroupStatus {
    /// All replicas on the disks of the nodes that answered, including those that have moved away.
    pub(crate) fn on_disks(&self) -> impl Iterator<Item = &ReplicaStatus> {
        self.replicas.iter().chain(&self.moved)
    }
}

/// The version, the clock and the configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramStatus {
    /// The version; empty if unknown.
    pub version: String,
    /// How far its wall clock is ahead of this node's, and the possible error, in milliseconds. `None` if unknown.
    pub clock_ahead_ms: Option<(i64, u32)>,
    /// The highest feature level that it can read.
    pub reads_up_to: FeatureLevel,
    /// The settings that must be equal on all nodes, by their keys; empty if unknown.
    pub settings: HashMap<String, String>,
    /// Its certificate for peers.
    pub certificate: OwnCertificate,
    /// Whether it refuses clients, because its catalog is outdated.
    pub catalog_outdated: bool,
}

impl ProgramStatus {
    /// The clock showed the reported time at some moment between the request and the answer.
    fn of(answer: &peer::StatusResponse, asked_ms: u64, took: Duration) -> ProgramStatus {
        let half_ms = took.as_millis() as u64 / 2;
        let ahead_ms = answer.wall_clock_ms as i64 - (asked_ms + half_ms) as i64;
        let told = answer.wall_clock_ms > 0;
        let clock_ahead_ms = told.then(|| (ahead_ms, u32::try_from(half_ms + 1).unwrap_or(u32::MAX)));
        let reads_up_to = FeatureLevel::of_wire(answer.reads_up_to);
        let certificate = OwnCertificate {
            ends_unix_ms: answer.certificate_ends_unix_ms,
            refusal: answer.certificate_refusal.clone(),
        };
        let (version, settings) = (answer.version.clone(), answer.settings.clone());
        let catalog_outdated = answer.catalog_outdated;
        ProgramStatus { version, clock_ahead_ms, reads_up_to, settings, certificate, catalog_outdated }
    }
}

pub(super) const ROLES: [&str; 5] = ["leader", "follower", "candidate", "learner", ROLE_REJOINING];

fn name_of(role: Role) -> &'static str {
    match role {
        Role::Leader => ROLES[0],
        Role::Follower => ROLES[1],
        Role::Candidate => ROLES[2],
        Role::Learner => ROLES[3],
    }
}

fn disk_out(status: DiskStatus) -> peer::DiskStatus {
    let DiskStatus {
        total_bytes,
        free_bytes,
        level,
        when_full,
        lacks_segment,
        segment_bytes,
        free_bytes_min,
    } = status;
    let when_full = when_full.map_or("", WhenFull::name).to_owned();
    peer::DiskStatus {
        total_bytes,
        free_bytes,
        level: level.name().to_owned(),
        when_full,
        lacks_segment,
        segment_bytes,
        free_bytes_min,
    }
}

fn disk_in(status: &peer::DiskStatus) -> DiskStatus {
    let peer::DiskStatus {
        total_bytes,
        free_bytes,
        level,
        when_full,
        lacks_segment,
        segment_bytes,
        free_bytes_min,
    } = status;
    let level = DiskLevel::named(level);
    DiskStatus {
        total_bytes: *total_bytes,
        free_bytes: *free_bytes,
        level,
        when_full: WhenFull::named(when_full),
        lacks_segment: *lacks_segment,
        segment_bytes: *segment_bytes,
        free_bytes_min: *free_bytes_min,
    }
}

impl Reports {
    /// The status of this node's replica of a Raft group.
    pub(crate) fn replica_status(&self, group: &Group) -> peer::ReplicaStatus {
        let state = group.raft_state();
        let pointers = group.store.log().pointers();
        let role = if group.recovery.bars_votes() { ROLE_REJOINING } else { name_of(state.role) };
        peer::ReplicaStatus {
            group: group.id.0,
            name: group.id.to_string(),
            leader: state.leader.map_or(0, |id| id.0),
            term: state.term,
            role: role.to_owned(),
            last_index: state.last_index,
            applied_index: state.applied,
            durable_index: pointers.durable_index.unwrap_or(0),
            committed_index: state.committed,
            unheard: state.leads() && !self.router.hears_a_quorum(&state),
            voters: state.voters.iter().map(|id| id.0).collect(),
            first_index: pointers.first_index,
            last: pointers.last.map(|id| peer::LogId { term: id.term, leader: id.leader, index: id.index }),
            in_doubt: group.recovery.is_in_doubt(),
            snapshot_index: group.dirs.current().map_or(0, |snapshot| snapshot.meta().last.index),
        }
    }

    /// Adds the settings that must be equal on all nodes to this node's status. Only the first call counts.
    pub fn report_settings(&self, settings: HashMap<String, String>) {
        self.settings.get_or_init(|| settings);
    }

    /// This node's part of the status.
    pub(crate) fn own_status(&self) -> peer::StatusResponse {
        let moved = self.router.groups.open().filter(|group| group.has_moved());
        let moved_replicas: Vec<_> = moved.map(|group| self.replica_status(group)).collect();
        let live = self.router.presence.live().latest();
        let missed = self.router.peers.ids().into_iter().filter(|id| self.router.presence.is_missed(*id));
        let certificate = self.tls.own_certificate();
        peer::StatusResponse {
            node: self.router.id.0,
            pid: u64::from(std::process::id()),
            replicas: self.router.groups.values().map(|group| self.replica_status(group)).collect(),
            disk: Some(disk_out(self.requests.space.own())),
            joining: !self.has_joined(),
            aside: self.router.presence.is_drained(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            wall_clock_ms: platform::wall_ms(),
            reads_up_to: self.reads_up_to.0,
            moved: moved_replicas.iter().map(|replica| replica.group).collect(),
            moved_replicas,
            leaders_chosen: self.has_chosen_leaders(),
            peer_addresses: live.iter().map(|info| info.peer.clone()).collect(),
            unreached: missed.map(|id| id.0).collect(),
            settings: self.settings.get().cloned().unwrap_or_default(),
            certificate_ends_unix_ms: certificate.ends_unix_ms,
            certificate_refusal: certificate.refusal,
            catalog_version: Some(self.router.catalog.latest().version),
            catalog_outdated: self.router.outdated.is_set(),
        }
    }

    /// The status of the cluster. Asks every node.
    #[inline(never)]
    pub fn status(&self) -> BoxFuture<'_, ClusterStatus> {
        Box::pin(async move {
            let members = self.router.nodes();
            let asked = members.iter().map(|info| async move {
                let (asked_ms, begun) = (platform::wall_ms(), platform::monotonic());
                let program = |answer: &peer::StatusResponse| {
                    (info.id, ProgramStatus::of(answer, asked_ms, platform::monotonic() - begun))
                };
                let is_down = self.router.presence.is_found_down(info.id);
                let within = if is_down { DOWN_WAIT_MAX } else { STATUS_WAIT_MAX };
                let answer = self.status_of_node(info.id, within).await;
                (answer.as_ref().map(program), (info.clone(), answer))
            });
            let (programs, answers): (Vec<_>, Vec<_>) =
                futures::future::join_all(asked).await.into_iter().unzip();
            let programs = programs.into_iter().flatten().collect();
            let catalog = self.router.catalog.latest();
            let status = |id: RaftGroupId| {
                let placed = catalog.placements.get(&id).map(|placement| placement.iter().copied().collect());
                placed_status(id, placed, &answers)
            };
            let groups = self.router.all_groups().into_iter().map(status).collect();
            let disk = |(info, answer): &(NodeInfo, Option<peer::StatusResponse>)| {
                Some((info.id, disk_in(answer.as_ref()?.disk.as_ref()?)))
            };
            let disks = answers.iter().filter_map(disk).collect();
            let mut answered = answers.iter().filter_map(|(_, answer)| answer.as_ref());
            let leaders_chosen = answered.any(|answer| answer.leaders_chosen);
            let nodes = answers
                .into_iter()
                .map(|(info, answer)| {
                    let pid = answer.as_ref().map_or(0, |answer| answer.pid as u32);
                    let joining = answer.as_ref().is_some_and(|answer| answer.joining);
                    let draining = answer.as_ref().is_some_and(|answer| answer.aside);
                    NodeStatus { info, alive: answer.is_some(), pid, joining, draining }
                })
                .collect();
            ClusterStatus { nodes, disks, programs, groups, leaders_chosen }
        })
    }

    /// The Raft groups, without their placements, as this node and its connected peers other than `node` see them. Unlike
    /// [`Reports::status`], it does not wait for a lost machine.
    pub(crate) async fn groups_without(&self, node: NodeId) -> Vec<GroupStatus> {
        let is_asked = |id: NodeId| id == self.router.id || (id != node && self.router.presence.is_up(id));
        let members: Vec<NodeInfo> =
            self.router.nodes().iter().filter(|info| is_asked(info.id)).cloned().collect();
        let asked = members.into_iter().map(|info| async move {
            let answer = self.status_of_node(info.id, STATUS_WAIT_MAX).await;
            (info, answer)
        });
        let answers = futures::future::join_all(asked).await;
        self.router.all_groups().into_iter().map(|id| group_status(id, &answers)).collect()
    }

    /// Notes that an operator chooses leaders, or the nodes that can lead: the leaders stay for [`LEADERS_CHOSEN_FOR`].
    pub(crate) fn note_chosen_leaders(&self) {
        *self.leaders_chosen.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether an operator has chosen leaders through this node, and they stay.
    fn has_chosen_leaders(&self) -> bool {
        let chosen = *self.leaders_chosen.lock().unwrap_or_else(PoisonError::into_inner);
        chosen.is_some_and(|at| at.elapsed() < LEADERS_CHOSEN_FOR)
    }

    /// Whether this node has its replicas and votes. A later node may have taken them, if the machine ran for a while without its
    /// volume.
    pub(crate) fn has_joined(&self) -> bool {
        let (own, members) = (self.router.own(), self.router.nodes());
        self.joined.load(Ordering::Relaxed) && !members.iter().any(|info| was_in_place_of(&own, info))
    }

    /// Sets whether `node.json` says that this node has joined.
    pub(crate) fn set_joined(&self, joined: bool) {
        self.joined.store(joined, Ordering::Relaxed);
    }

    /// The status of this node, or of a peer that answers in time.
    pub(super) async fn status_of_node(&self, id: NodeId, within: Duration) -> Option<peer::StatusResponse> {
        if id == self.router.id {
            Some(self.own_status())
        } else {
            self.router.status_of_peer(id, within).await
        }
    }
}

/// Whether `other` is a later node with the name and the address of `own`. It cannot run while `own` does.
pub(crate) fn was_in_place_of(own: &NodeInfo, other: &NodeInfo) -> bool {
    other.id > own.id && (&other.name, &other.peer) == (&own.name, &own.peer)
}
