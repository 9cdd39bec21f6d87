//! Makes a stopped replica the only voter of its Raft group, after the data of the other voters was lost for good.
//!
//! Its log gets a membership in which only this node has a vote, as a leader of a new term would have written it. All earlier
//! entries stay, and are committed with it. The other nodes stay learners. They can get their votes back.
//!
//! [`SoleVoter::prepare`] loses nothing. Both of two voters are needed for a quorum, so each of them has every committed entry.
//! That is wrong only if the other one took this node's vote away while this node did not run. This log cannot tell, so the command
//! asks the operator.
//!
//! [`SoleVoter::by_force`] is for more voters. Another one may have had committed entries that this one lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use machine::Replica;
use machine::names::{NodeId, RaftGroupId};
use store::commit_log::{CommitLog, Frame, FrameKind, LogFailure, LogOptions, Remains, SavedVote, read_vote};
use store::disk::{Disk, RealDisk};
use store::limits::SEGMENT_BYTES_MIN;
use store::snapshot::{SnapshotDirs, tables_in};
use store::tables::GroupTables;
use store::tables::applied::{Applied, Membership as AppliedMembership};

use crate::group::consensus::membership::{decode, encode};
use crate::group::consensus::types::Membership;
use crate::group::rejoin;
use crate::group::snapshot::rebuild;
use crate::limits::READ_BYTES_MAX;

/// Memory for reading tables.
const LOOK_MEMORY_BYTES: usize = 16 << 20;
/// Terms that a forced voter skips. The former voters may have elected leaders that it never heard of. If they return, their terms
/// must be older than its own: then they cannot replace its entries, and none of their entries has the id of one of its own.
pub const TERMS_SKIPPED: u64 = 100_000;

/// A replica whose node can become the only voter.
pub struct SoleVoter {
    log: CommitLog,
    node: NodeId,
    membership: Membership,
    terms_skipped: u64,
}

/// Whether the replica in `dir` lacks entries that it once had: it is being rebuilt from its peers. One in doubt is complete.
pub fn is_incomplete(dir: &Path) -> bool {
    let has_lost = rejoin::Loss::noted(dir).is_some_and(|loss| !loss.is_doubt());
    has_lost || !matches!(rebuild::noted(dir), Ok(None))
}

/// The voters of a Raft group, according to one replica on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Voters {
    /// Its node is the only voter.
    Alone,
    /// The last readable membership names no other voter, but damage may hide a later one.
    MaybeAlone,
    /// Another node is a voter.
    Peers,
    /// The replica is incomplete, or damage may hide that the other voters have left.
    Unknown,
}

/// Whether `node` is the only voter, according to the readable parts of its replica in `dir`, which must not be open. Such a
/// replica cannot be rebuilt: without its vote, no leader is elected that could send the data.
pub fn is_only_voter(disk: Arc<dyn Disk>, dir: &Path, node: NodeId) -> bool {
    read_voters(disk, dir, node) == Voters::Alone
}

/// Reads the last membership of the replica of `node` in `dir`, which must not be open.
pub fn read_voters(disk: Arc<dyn Disk>, dir: &Path, node: NodeId) -> Voters {
    // An incomplete replica may have only earlier memberships.
    if is_incomplete(dir) {
        return Voters::Unknown;
    }
    let stored = tables_in(dir).unwrap_or_default().iter().find_map(|path| {
        let tables = GroupTables::open_read_only(path).ok()?;
        Some((Applied::get(&tables).ok()??.entry.index, AppliedMembership::get(&tables).ok()??.bytes))
    });
    let (applied, mut last) = stored.unwrap_or_default();
    let mut is_hidden = false;
    let walked = Remains::open(disk, &dir.join("log")).and_then(|mut log| {
        log.walk(applied, &mut |piece| {
            let may_be_membership = piece
                .header
                .is_none_or(|header| header.kind == FrameKind::Membership && header.index >= applied);
            if may_be_membership {
                // Damage can hide further voters. Then the voters are unknown, and a repair must stay possible.
                is_hidden = piece.damage.is_some();
                if !is_hidden {
                    last = piece.body.to_vec();
                }
            }
            ControlFlow::Continue(())
        })
    });
    let is_certain = walked.is_ok() && !is_hidden;
    match (voters_of(&last, node).map(|voters| voters == [node]), is_certain) {
        (Ok(true), true) => Voters::Alone,
        (Ok(false), true) => Voters::Peers,
        (Ok(true) | Err(_), false) => Voters::MaybeAlone,
        (Ok(false), false) | (Err(_), true) => Voters::Unknown,
    }
}

/// The voters of an encoded membership.
///
/// # Errors
/// If it cannot be read, or `node` is no member: then the node's replica is outdated, or not complete yet.
pub fn voters_of(membership: &[u8], node: NodeId) -> Result<Vec<NodeId>, String> {
    let membership = decode(membership).map_err(|error| error.to_string())?;
    match membership.nodes().any(|(id, _)| *id == node.0) {
        true => Ok(voters(&membership).into_iter().map(NodeId).collect()),
        false => Err(format!("at the end of its log, node {node} is no member of the group")),
    }
}

impl SoleVoter {
    /// Checks the replica in `dir`, which must not be open. Returns `None` if `lost` has no vote.
    ///
    /// # Errors
    /// The reason why the replica may lack committed entries, or cannot be read.
    pub fn prepare(
        group: RaftGroupId,
        dir: &Path,
        node: NodeId,
        lost: NodeId,
    ) -> Result<Option<SoleVoter>, String> {
        if is_incomplete(dir) {
            return Err("this replica is not complete: it was being rebuilt from the other one".to_owned());
        }
        if rejoin::is_noted(dir) {
            return Err("this replica may be an earlier copy. If it is the newest one, first run this command with --trust".to_owned());
        }
        let log = open_log(Arc::new(RealDisk), dir)?;
        let memberships = memberships(group, dir, &log)?;
        let last = memberships.last().ok_or("it has no voters yet")?;
        if !voters(last).contains(&lost.0) {
            return Ok(None);
        }
        if let Some(unsafe_one) =
            memberships.iter().find(|membership| !has_everything(membership, node, lost))
        {
            let others: Vec<String> = voters(unsafe_one).iter().map(ToString::to_string).collect();
            return Err(format!(
                "its voters are nodes {}, not {node} and {lost}. If a majority of them is lost for good, `ledgermq cluster \
                 recover --data DIR` continues from this node",
                others.join(", ")
            ));
        }
        Ok(Some(SoleVoter { log, node, membership: alone(last, node, &|_| true)?, terms_skipped: 0 }))
    }

    /// Opens the replica in `dir`, whatever its voters are. `last` is the last membership in its log. Of its other nodes, those
    /// for which `stays` is true become learners.
    ///
    /// # Errors
    /// If the log cannot be opened.
    pub fn by_force(
        disk: Arc<dyn Disk>,
        dir: &Path,
        node: NodeId,
        last: &[u8],
        stays: &dyn Fn(NodeId) -> bool,
    ) -> Result<SoleVoter, String> {
        let membership = alone(&decode(last).map_err(|error| error.to_string())?, node, stays)?;
        // If two nodes are recovered by mistake, one of them must have the newer term.
        let terms_skipped = TERMS_SKIPPED + 1000 * node.0;
        Ok(SoleVoter { log: open_log(disk, dir)?, node, membership, terms_skipped })
    }

    /// Makes the node the only voter. Durable.
    ///
    /// # Errors
    /// If the disk fails. The call can be repeated.
    pub fn finish(self) -> Result<(), String> {
        self.finish_after(&[])
    }

    /// Like [`SoleVoter::finish`], with an entry of these commands first: a replica that has applied any entry of the new term
    /// has applied them.
    ///
    /// # Errors
    /// If the disk fails. The call can be repeated.
    pub fn finish_after(self, commands: &[Bytes]) -> Result<(), String> {
        let SoleVoter { log, node, membership, terms_skipped } = self;
        let text = |error: LogFailure| error.to_string();
        let last = log.pointers().last.ok_or("its log is empty")?;
        let term =
            log.saved_vote().map_or(0, |saved_vote| saved_vote.term).max(last.term) + 1 + terms_skipped;
        // The vote comes first: no entry is newer than the vote.
        let saved_vote = SavedVote { term, node: node.0, committed: true };
        let (done, saved) = log.blocking_completion();
        log.save_vote(saved_vote, done);
        saved().map_err(text)?;
        let first =
            (!commands.is_empty()).then(|| (FrameKind::Commands, commands.len(), commands.concat().into()));
        let bodies = first.into_iter().chain([(FrameKind::Membership, 0, encode(&membership))]);
        let frames = (last.index + 1..)
            .zip(bodies)
            .map(|(index, (kind, count, body))| Frame::new(kind, index, term, node.0, 0, count as u32, body));
        let (done, appended) = log.blocking_completion();
        log.append(frames.collect(), done).and_then(|()| appended()).map_err(text)?;
        log.close();
        Ok(())
    }
}

fn open_log(disk: Arc<dyn Disk>, dir: &Path) -> Result<CommitLog, String> {
    let log_dir = dir.join("log");
    let (identity, _) = read_vote(&*disk, &log_dir).map_err(|error| error.to_string())?;
    // Only short frames follow. The next start of the node uses its configured size again.
    let options =
        LogOptions { segment_bytes: SEGMENT_BYTES_MIN, prepare_ahead: false, ..LogOptions::default() };
    CommitLog::open(disk, &log_dir, identity, options).map_err(|error| error.to_string())
}

/// The membership after `last` in which only `node` has a vote.
fn alone(last: &Membership, node: NodeId, stays: &dyn Fn(NodeId) -> bool) -> Result<Membership, String> {
    let nodes = last.nodes().filter(|(id, _)| **id == node.0 || stays(NodeId(**id)));
    let nodes: BTreeMap<u64, _> = nodes.map(|(id, node)| (*id, node.clone())).collect();
    Membership::new(vec![BTreeSet::from([node.0])], nodes).map_err(|error| error.to_string())
}

fn voters(membership: &Membership) -> BTreeSet<u64> {
    membership.voter_ids().collect()
}

/// Whether `node` has all that was committed with this membership: it was needed, and no third node was. It may have been the only
/// voter, if `lost` was just getting its vote.
fn has_everything(membership: &Membership, node: NodeId, lost: NodeId) -> bool {
    let pair = BTreeSet::from([node.0, lost.0]);
    let mut parts = membership.get_joint_config().iter();
    parts.all(|voters| voters.contains(&node.0) && voters.is_subset(&pair))
}

/// The memberships of which a quorum may have committed the end of the log: the last one, and the one before if the last one is
/// not known to be committed. A leader changes the voters only after the change before is committed.
fn memberships(group: RaftGroupId, dir: &Path, log: &CommitLog) -> Result<Vec<Membership>, String> {
    let tables = SnapshotDirs::open(dir).and_then(|dirs| dirs.tables()).map_err(|error| error.to_string())?;
    let replica = Replica::open(group, &tables, LOOK_MEMORY_BYTES).map_err(|error| error.to_string())?;
    let committed = log.committed().map(|entry| entry.index);
    let mut found = Vec::new();
    if let Some((_, bytes)) = replica.membership() {
        found.push(decode(&bytes).map_err(|error| error.to_string())?);
    }
    let mut next = replica.applied().map_or(0, |applied| applied.index + 1);
    loop {
        let frames = log.frames(next..u64::MAX, READ_BYTES_MAX).map_err(|error| error.to_string())?;
        let Some(last) = frames.last() else { return Ok(found) };
        next = last.index + 1;
        for frame in frames.iter().filter(|frame| frame.kind == FrameKind::Membership) {
            let is_committed = Some(frame.index) <= committed;
            found.drain(..found.len().saturating_sub(usize::from(!is_committed)));
            found.push(decode(&frame.body).map_err(|error| error.to_string())?);
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::BasicNode;

    use super::*;

    #[test]
    fn a_node_continues_alone_only_if_every_quorum_needed_it() {
        let is_safe = |parts: &[&[u64]]| {
            let parts: Vec<BTreeSet<u64>> =
                parts.iter().map(|voters| voters.iter().copied().collect()).collect();
            let nodes: BTreeMap<u64, BasicNode> = (1..=3).map(|id| (id, BasicNode::default())).collect();
            let membership = Membership::new(parts, nodes).expect("a membership");
            has_everything(&membership, NodeId(2), NodeId(1))
        };
        assert!(is_safe(&[&[1, 2]]));
        assert!(is_safe(&[&[2]]), "node 1 was getting its vote");
        assert!(!is_safe(&[&[1]]) && !is_safe(&[&[1, 2], &[1]]), "node 1 alone was a quorum");
        assert!(!is_safe(&[&[1, 2, 3]]) && !is_safe(&[&[2, 3]]), "node 3 may have more");
    }
}
