//! Continues from one stopped node after a majority was lost for good: it becomes the only voter, with its whole log.
//!
//! **The whole cluster.** Another node may have entries that this one lacks, and may return. So the result is a new cluster. Its
//! tag is written first: from then on the nodes of the old cluster and this one reject each other, however far the rest gets.
//! `meta` comes last, with an entry that deletes the cluster's id. The other nodes stay in the catalog and in the placements,
//! without votes. So empty nodes with their names replace them as usual.
//!
//! **One broker group.** The cluster lives on, and keeps its identity. The term of the group jumps, so that its former voters
//! cannot replace this replica's entries if they return.
//!
//! Each step can be repeated. From the new tag until the last step, the identity has a mark with which the node does not start.

use std::path::Path;
use std::sync::Arc;

use machine::command::encode_recovered;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use serde::Serialize;
use store::disk::Disk;

use crate::group::sole_voter::{SoleVoter, voters_of};
use crate::group::{history, rejoin};
use crate::membership::{runs, stamps};
use crate::offline::stopped::{Check, Gaps, Replayed, StoppedError, StoppedNode, replica_dir};
use crate::platform;

/// The end of a replica's log. Of two replicas, the one with the higher term has more; with the same term, the higher index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LogEnd {
    /// `meta`, `g1`, ...
    pub name: String,
    /// The term of the last entry.
    pub term: u64,
    /// The index of the last entry.
    pub last_index: u64,
    /// The log time of the last entry, in milliseconds since 1970.
    pub log_time_ms: u64,
    /// The voters before the recovery.
    pub voters: Vec<NodeId>,
}

/// What a recovery continues with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RecoveryPlan {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id before the recovery, if it has one.
    pub cluster_id: Option<String>,
    /// The node that becomes the only voter.
    pub node: NodeId,
    /// The Raft groups that continue.
    pub groups: Vec<LogEnd>,
    /// What the node lacks. Nothing if only one broker group is recovered.
    pub missing: Gaps,
}

/// A recovery that is checked, but has changed nothing yet. The data directory is locked.
pub struct Recovery {
    disk: Arc<dyn Disk>,
    node: StoppedNode,
    is_whole: bool,
    plan: RecoveryPlan,
}

impl Recovery {
    /// Reads every byte of the replicas: of all, or of the broker group `only`. `disk` has the logs. `progress` gets each Raft
    /// group before it is read. Blocks.
    ///
    /// # Errors
    /// If the node runs, or a replica is incomplete or damaged. Nothing was changed.
    pub fn prepare(
        disk: Arc<dyn Disk>,
        data: &Path,
        only: Option<RaftGroupId>,
        progress: &mut dyn FnMut(RaftGroupId),
    ) -> Result<Recovery, StoppedError> {
        let node = StoppedNode::open_some(&disk, data, only, Check::All, progress)?;
        let is_whole = only.is_none();
        let groups = recovered(&node, is_whole).map(|replayed| {
            let (group, last) = (replayed.group(), replayed.range().last);
            let unusable = |reason| StoppedError::Unusable { group, dir: replica_dir(data, group), reason };
            Ok(LogEnd {
                name: group.to_string(),
                term: last.term,
                last_index: last.index,
                log_time_ms: replayed.replica.log_time_ms(),
                voters: voters_of(&membership(replayed), node.id()).map_err(unusable)?,
            })
        });
        let plan = RecoveryPlan {
            cluster: node.cluster().to_owned(),
            cluster_id: node.catalog().cluster_id.map(|id| id.to_string()),
            node: node.id(),
            groups: groups.collect::<Result<_, StoppedError>>()?,
            missing: if is_whole { node.gaps() } else { Gaps::default() },
        };
        Ok(Recovery { disk, node, is_whole, plan })
    }

    /// What [`Recovery::finish`] continues with.
    pub fn plan(&self) -> &RecoveryPlan {
        &self.plan
    }

    /// Makes the node the only voter. Durable.
    ///
    /// # Errors
    /// If the disk fails. Then the recovery must be repeated.
    pub fn finish(self) -> Result<(), StoppedError> {
        let Recovery { disk, node, is_whole, .. } = &self;
        let failed = |error: std::io::Error| StoppedError::Write {
            path: node.data.clone(),
            reason: error.to_string(),
        };
        let mut identity = node.identity.clone();
        if *is_whole {
            identity.recovering = true;
            (identity.tag, identity.cluster_id) = (platform::random() as u64, None);
            // The new cluster founds nothing that the old one may have founded.
            identity.tickets.clear();
            identity.unregistered.clear();
            identity.write(&node.data).map_err(failed)?;
        }
        let catalog = node.catalog();
        // A new cluster allocates the ids of nodes that its `meta` never knew again.
        let stays = |id: NodeId| {
            !is_whole
                || catalog.nodes.contains_key(&id)
                || node.identity.members.iter().any(|info| info.id == id)
        };
        for replayed in recovered(node, *is_whole) {
            let (group, path) = (replayed.group(), replica_dir(&node.data, replayed.group()));
            let commands = match group {
                RaftGroupId::META => node.recovered_commands().to_vec(),
                _ if catalog.feature_level >= FeatureLevel::NOTED_RECOVERIES => vec![encode_recovered()],
                _ => Vec::new(),
            };
            SoleVoter::by_force(disk.clone(), &path, node.id(), &membership(replayed), &stays)
                .and_then(|voter| voter.finish_after(&commands))
                .and_then(|()| vouch_for(&path).map_err(|error| error.to_string()))
                .map_err(|reason| StoppedError::Write { path, reason })?;
            tracing::info!(%group, node = %node.id(), "recovered: this node is the only voter");
        }
        // The directory or the replica may be a copy, and no peer is left to ask.
        if !*is_whole {
            return stamps::accept(&node.data).map_err(failed);
        }
        runs::trust(&node.data).map_err(failed)?;
        identity.recovering = false;
        identity.write(&node.data).map_err(failed)
    }
}

/// Records that the operator has chosen the history of the replica in `dir`.
fn vouch_for(dir: &Path) -> std::io::Result<()> {
    history::clear(dir)?;
    rejoin::trust(dir).map(|_| ())
}

/// The replicas that get a new voter, `meta` last.
fn recovered(node: &StoppedNode, is_whole: bool) -> impl Iterator<Item = &Replayed> {
    node.replicas().filter(move |replayed| is_whole || replayed.group() != RaftGroupId::META)
}

/// The last membership in the log. Empty if there is none.
fn membership(replayed: &Replayed) -> bytes::Bytes {
    replayed.replica.membership().map(|(_, bytes)| bytes).unwrap_or_default()
}
