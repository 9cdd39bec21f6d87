//! Repairs a replica with damaged data while its node is not running. At its next start the replica drops its data,
//! except its vote, and gets everything from the other replicas.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use machine::MetaMachine;
use machine::names::{NodeId, RaftGroupId};
use store::commit_log::{LogIdentity, OpenError, read_vote};
use store::disk::RealDisk;
use store::snapshot::tables_in;
use store::tables::GroupTables;
use thiserror::Error;

use crate::data_lock::DataLock;
use crate::group::damage::damage;
use crate::group::snapshot::rebuild;
use crate::group::sole_voter::{SoleVoter, Voters, read_voters};
use crate::group::{history, rejoin};
use crate::membership::identity::Identity;
use crate::membership::runs;
use crate::start_error::StartError;

/// The reason why a replica is not repaired. Nothing was changed.
#[derive(Debug, Error)]
pub enum RepairError {
    /// The data directory cannot be used, or the node is running.
    #[error(transparent)]
    Data(#[from] StartError),
    /// The data belongs to another node.
    #[error("{dir} is the log of {found}, not of node {wanted}: nothing was changed")]
    OtherNode {
        /// The directory of the log.
        dir: PathBuf,
        /// The node and Raft group that the log belongs to.
        found: Box<LogIdentity>,
        /// The node that it should belong to.
        wanted: NodeId,
    },
    /// The vote of the replica cannot be read.
    #[error(
        "{group} cannot be repaired: {source}. A replica that forgot its vote could vote twice in a term. Nothing was \
         changed"
    )]
    Vote {
        /// The Raft group.
        group: RaftGroupId,
        /// The node.
        node: NodeId,
        /// The error of the log.
        source: OpenError,
    },
    /// No other node has the data.
    #[error(
        "node {node} is the only one of its cluster, so no other node has the data. Nothing was changed. `ledgermq log \
         salvage {data} --to messages.jsonl` copies every message that can be read, and lists the lost ones"
    )]
    Alone {
        /// The node.
        node: NodeId,
        /// Its data directory.
        data: PathBuf,
    },
    /// No other node has a replica of the broker group.
    #[error(
        "node {node} has the only replica of {group}, so no other node has the data. Nothing was changed. `ledgermq log \
         salvage {data} --to messages.jsonl` copies every message that can be read, and lists the lost ones"
    )]
    OnlyReplica {
        /// The Raft group.
        group: RaftGroupId,
        /// The node.
        node: NodeId,
        /// Its data directory.
        data: PathBuf,
    },
    /// The node cannot continue alone.
    #[error("{group} cannot continue with node {node} alone: {reason}")]
    Voters {
        /// The Raft group.
        group: RaftGroupId,
        /// The node.
        node: NodeId,
        /// The reason.
        reason: String,
    },
    /// An operation of the system failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// The result of checking a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The Raft group.
    pub group: RaftGroupId,
    /// The damage. `None` if the replica is sound.
    pub damage: Option<String>,
    /// Whether a repair has already been requested: the replica starts again with nothing but its vote.
    pub rejoins: bool,
    /// Whether no other node has a replica of the group, or a vote in it. Then it cannot be rebuilt.
    pub is_only: bool,
    /// Whether damage hides the voters, and the readable data names no other one.
    pub may_be_only: bool,
}

/// A locked data directory whose node is not running. The lock ends when this is dropped.
pub struct Repair {
    data: PathBuf,
    node: NodeId,
    /// The broker groups that are placed on this node alone.
    only_here: BTreeSet<RaftGroupId>,
    _lock: Box<dyn std::any::Any + Send>,
}

impl Repair {
    /// Locks the data directory of `node`.
    ///
    /// # Errors
    /// If the node is running, or the directory belongs to another node.
    pub fn begin(data: &Path, node: NodeId) -> Result<Repair, RepairError> {
        let groups = data.join("groups");
        std::fs::read_dir(&groups).map_err(|source| RepairError::Io { path: groups, source })?;
        let lock = Box::new(DataLock::take(data)?);
        let mut repair = Repair { data: data.to_owned(), node, only_here: BTreeSet::new(), _lock: lock };
        for group in repair.groups()? {
            let dir = repair.dir(group).join("log");
            if let Ok((found, _)) = read_vote(&RealDisk, &dir)
                && found.node != node.0
            {
                return Err(RepairError::OtherNode { dir, found: Box::new(found), wanted: node });
            }
        }
        let mut only_here = placed_on(node, &repair.dir(RaftGroupId::META));
        // After a crash, the log of a broker group can have voters that the tables of `meta` lack.
        only_here.retain(|group| repair.voters(*group) != Voters::Peers);
        repair.only_here = only_here;
        Ok(repair)
    }

    fn voters(&self, group: RaftGroupId) -> Voters {
        read_voters(Arc::new(RealDisk), &self.dir(group), self.node)
    }

    fn dir(&self, group: RaftGroupId) -> PathBuf {
        self.data.join("groups").join(group.to_string())
    }

    /// The Raft groups with a replica in the data directory, in ascending order.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn groups(&self) -> Result<Vec<RaftGroupId>, RepairError> {
        let path = self.data.join("groups");
        let io = |source| RepairError::Io { path: path.clone(), source };
        let mut groups = Vec::new();
        for entry in std::fs::read_dir(&path).map_err(io)? {
            let name = entry.map_err(io)?.file_name();
            groups.extend(name.to_str().and_then(RaftGroupId::parse));
        }
        groups.sort_unstable();
        Ok(groups)
    }

    /// Reads every byte of a log, and every row of the tables and the snapshot. `progress` gets the number of log
    /// bytes as they are read.
    pub fn look(&self, group: RaftGroupId, progress: impl FnMut(u64)) -> Found {
        let dir = self.dir(group);
        // A replica that is being rebuilt is not complete, so it is not checked. It can be damaged again later.
        let rebuilding = rebuild::noted(&dir);
        let rejoins = matches!(rebuilding, Ok(Some(_)));
        let damage = match rebuilding {
            Ok(Some(_)) => None,
            Ok(None) => match history::noted(&dir) {
                Some(difference) => Some(format!("two histories: {difference}")),
                None => damage(Arc::new(RealDisk), group, &dir, progress),
            },
            Err(error) => Some(error.to_string()),
        };
        // A replica with two histories has met another leader, whatever its own log says.
        let voters = if history::noted(&dir).is_some() { Voters::Peers } else { self.voters(group) };
        let is_only = self.only_here.contains(&group) || voters == Voters::Alone;
        Found { group, damage, rejoins, is_only, may_be_only: voters == Voters::MaybeAlone }
    }

    /// Checks that other nodes may have the data of these groups.
    ///
    /// # Errors
    /// [`RepairError::Alone`] or [`RepairError::OnlyReplica`].
    pub fn check_others(&self, groups: &[RaftGroupId]) -> Result<(), RepairError> {
        let (node, data) = (self.node, self.data.clone());
        // Earlier versions did not store the members. If the file is damaged, the next start of the node reports it.
        if let Ok(Some(identity)) = Identity::read(&self.data)
            && identity.members.len() == 1
        {
            return Err(RepairError::Alone { node, data });
        }
        match groups.iter().find(|group| self.only_here.contains(group)) {
            Some(group) => Err(RepairError::OnlyReplica { group: *group, node, data }),
            None => Ok(()),
        }
    }

    /// Makes this node the only voter of each Raft group whose other voter is `lost`, a node that lost its data. Returns the
    /// changed groups: none if `lost` has no vote.
    ///
    /// # Errors
    /// If a group has other voters, or a replica is not complete: then nothing was changed. Also if the disk fails: then the
    /// call can be repeated.
    pub fn continue_without(&self, lost: NodeId) -> Result<Vec<RaftGroupId>, RepairError> {
        let node = self.node;
        let refused = |group| move |reason| RepairError::Voters { group, node, reason };
        let mut prepared = Vec::new();
        for group in self.groups()? {
            let voter = SoleVoter::prepare(group, &self.dir(group), node, lost).map_err(refused(group))?;
            prepared.extend(voter.map(|voter| (group, voter)));
        }
        let mut changed = Vec::with_capacity(prepared.len());
        for (group, voter) in prepared {
            voter.finish().map_err(refused(group))?;
            tracing::warn!(%group, %node, %lost, "this node is the only voter");
            changed.push(group);
        }
        Ok(changed)
    }

    /// Records that this directory has the newest data of its node, and that no other process uses a copy of it. Its next start
    /// may have another name or address. Returns the replicas that were in doubt, and now vote again.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn trust(&self) -> Result<Vec<RaftGroupId>, RepairError> {
        runs::trust(&self.data).map_err(|source| RepairError::Io { path: self.data.clone(), source })
    }

    /// Makes these replicas start again at the node's next start, with nothing but their votes.
    ///
    /// # Errors
    /// If there is no other node or a vote cannot be read: then nothing was changed. Also if the disk fails.
    pub fn rejoin(&self, groups: &[RaftGroupId]) -> Result<(), RepairError> {
        if !groups.is_empty() {
            self.check_others(groups)?;
        }
        let vote = |group: &RaftGroupId| {
            let read = read_vote(&RealDisk, &self.dir(*group).join("log"));
            let (_, vote) =
                read.map_err(|source| RepairError::Vote { group: *group, node: self.node, source })?;
            Ok((*group, vote))
        };
        let votes: Vec<_> = groups.iter().map(vote).collect::<Result<_, RepairError>>()?;
        // A node stops at the first Raft group with two histories, so the others were not compared. Their old data must stay, too.
        let has_diverged = self.groups()?.into_iter().any(|group| history::noted(&self.dir(group)).is_some());
        for (group, vote) in votes {
            let dir = self.dir(group);
            if has_diverged && history::noted(&dir).is_none() {
                let noted = history::note(
                    &dir,
                    "another replica of this node differs, and a repair of this one has begun",
                );
                noted.map_err(|source| RepairError::Io { path: dir.clone(), source })?;
            }
            tracing::info!(%group, node = %self.node, ?vote, "replica marked for a rebuild");
            // The order matters: a replica that starts again must not be able to vote.
            let noted = rejoin::note(&dir).and_then(|()| rebuild::note(&dir, vote));
            noted.map_err(|source| RepairError::Io { path: dir, source })?;
        }
        Ok(())
    }
}

/// The broker groups that have their only replica on `node`, according to the tables of `meta` in `dir`. None if these cannot be
/// read: then `meta` itself needs a repair. After a crash the tables can lack the changes of the last minute.
fn placed_on(node: NodeId, dir: &Path) -> BTreeSet<RaftGroupId> {
    let catalog = tables_in(dir).unwrap_or_default().iter().find_map(|tables| {
        let tables = GroupTables::open_read_only(tables).ok()?;
        Some(MetaMachine::open(tables).ok()?.catalog())
    });
    let Some(catalog) = catalog else { return BTreeSet::new() };
    let placements = catalog.placements.iter();
    let only_here = placements.filter(|(_, placement)| placement.iter().all(|holder| *holder == node));
    only_here.map(|(group, _)| *group).collect()
}
