//! The state of replicas, for invariants. Clients cannot see it.

use machine::MachineFailure;
use machine::names::{NodeId, RaftGroupId};
use machine::tier::PackObject;
use store::commit_log::LogPointers;
use store::tables::TableError;

use crate::node::Node;
use crate::tier::packs::pack_object;

/// A replica at one moment.
#[derive(Clone, Debug)]
pub struct ReplicaView {
    /// The Raft group of the replica.
    pub group: RaftGroupId,
    /// Its node.
    pub node: NodeId,
    /// The term that it knows.
    pub term: u64,
    /// Whether it considers itself the leader.
    pub leads: bool,
    /// The start and end of its log.
    pub log: LogPointers,
    /// The last entry that its tables have applied.
    pub applied: Option<u64>,
    /// The last entry that its tables have applied durably.
    pub applied_durably: Option<u64>,
    /// The last entry of its latest snapshot.
    pub snapshot: Option<u64>,
}

/// An entry of a log, with a hash of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryView {
    /// Its term.
    pub term: u64,
    /// The node that proposed it.
    pub leader: u64,
    /// Its position in the log.
    pub position: u64,
    /// A hash of its kind, log time and body.
    pub hash: u64,
}

/// All replicas of a node.
pub fn replicas(node: &Node) -> Vec<ReplicaView> {
    let groups = node.rooms.router.groups.values();
    groups
        .map(|group| {
            let state = group.raft_state();
            let replica = group.replica();
            ReplicaView {
                group: group.id,
                node: node.id(),
                term: state.term,
                leads: state.leads(),
                log: group.store.log().pointers(),
                applied: replica.applied().map(|entry| entry.index),
                applied_durably: replica.durability().durable_applied(),
                snapshot: group.dirs.current().map(|snapshot| snapshot.meta().last.index),
            }
        })
        .collect()
}

/// One entry of a replica's log. `None` if the log does not have it.
pub fn entry(node: &Node, group: RaftGroupId, index: u64) -> Option<EntryView> {
    let frames = node.rooms.router.groups.get(group)?.store.log().frames(index..index + 1, 0).ok()?;
    let frame = frames.first()?;
    let mut bytes = format!("{:?} {} ", frame.kind, frame.log_time_ms).into_bytes();
    bytes.extend_from_slice(&frame.body);
    Some(EntryView {
        term: frame.term,
        leader: frame.leader,
        position: frame.position()?.0,
        hash: machine::hash::hash64(&bytes),
    })
}

/// The applied index of a replica, and a checksum over all its rows.
///
/// # Errors
/// If the tables cannot be read.
pub fn digest(node: &Node, group: RaftGroupId) -> Option<Result<(u64, u64), MachineFailure>> {
    let digest = node.rooms.router.groups.get(group)?.digest(&mut || true);
    Some(digest.map(|digest| {
        let (applied, digest) = digest.expect("it was wanted to its end");
        (applied, digest.checksum)
    }))
}

/// The packs of a broker group, as a replica knows them.
pub fn packs(node: &Node, group: RaftGroupId) -> Vec<PackObject> {
    let Some(group) = node.rooms.router.groups.get(group) else { return Vec::new() };
    let packs = group.replica().broker().packs_after(0, usize::MAX);
    packs.iter().map(|pack| pack_object(group.id, pack)).collect()
}

/// Flushes the tables of a replica.
///
/// # Errors
/// If the disk fails.
pub fn flush(node: &Node, group: RaftGroupId) -> Result<(), TableError> {
    let Some(group) = node.rooms.router.groups.get(group) else { return Ok(()) };
    let durability = group.replica().durability();
    durability.flush().map(|_| ())
}
