//! Restores a node that has its id in `cluster.members`.
//!
//! The members restore one by one, so they cannot agree on a random tag. Theirs follows from the backup and the members. It differs
//! from that of any other cluster at the same addresses, which therefore rejects a restored node instead of counting its vote.

use std::collections::BTreeSet;
use std::sync::Arc;

use machine::catalog::{Catalog, NodeInfo};
use machine::hash::hash64;
use machine::names::{NodeId, RaftGroupId};
use store::disk::RealDisk;

use crate::membership::identity::{AssignedIdentity, Identity};
use crate::offline::restore::{Restore, RestoreError};
use crate::offline::stopped::{Replayed, replica_dir};
use crate::options::NodeOptions;
use crate::platform;

impl Restore {
    /// Like [`Restore::finish`], and gives the node its identity. `options` are those of its start. `backup` is the checksum of the
    /// manifest, and `groups` are its Raft groups.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn finish_member(
        self,
        options: &NodeOptions,
        backup: &str,
        groups: &BTreeSet<RaftGroupId>,
    ) -> Result<(), RestoreError> {
        let incarnation = platform::random() as u64;
        let mut identity = self.identity((options, incarnation), backup, groups, options.members.clone())?;
        // The only member need not agree with any node, and nodes that joined an earlier restore may still run.
        if options.members.len() == 1 {
            identity.tag = platform::random() as u64;
        }
        self.identify(&identity)?;
        self.finish()
    }

    /// The identity of a restored node. The numbers of broker groups that the original gave up stay unused.
    pub(super) fn identity(
        &self,
        (options, incarnation): (&NodeOptions, u64),
        backup: &str,
        groups: &BTreeSet<RaftGroupId>,
        members: Vec<NodeInfo>,
    ) -> Result<Identity, RestoreError> {
        let broker_groups = groups.last().map_or(0, |group| group.0);
        let remote_groups = (1..=broker_groups).map(RaftGroupId).filter(|id| !groups.contains(id)).collect();
        let (node, tag) = (self.target().node, self.tag(backup));
        let catalog = self.catalog()?;
        let is_restored = |id: &NodeId| self.target().members.iter().any(|(member, _)| member == id);
        let original = catalog.nodes.keys().copied().filter(|id| !is_restored(id)).collect();
        let assigned =
            AssignedIdentity { node, tag, founder: true, broker_groups, remote_groups, members, original };
        let mut identity = Identity::new(options, incarnation, assigned);
        identity.note_level(catalog.feature_level);
        Ok(identity)
    }

    /// The catalog of the backup. The whole log counts: a node may have joined during the backup.
    fn catalog(&self) -> Result<Arc<Catalog>, RestoreError> {
        let group = RaftGroupId::META;
        let meta = Replayed::open(Arc::new(RealDisk), group, &replica_dir(&self.unfinished(), group));
        let meta = meta.map_err(|reason| RestoreError::NewLog { group, reason })?;
        Ok(meta.map(|meta| meta.replica.catalog()).unwrap_or_default())
    }

    /// The same for all nodes that restore this backup for one cluster. A hash is never 0, which stands for no data.
    pub(super) fn tag(&self, backup: &str) -> u64 {
        let mut text = format!("{}\n{backup}", self.target().cluster);
        for (id, peer) in &self.target().members {
            text.push_str(&format!("\n{id} {peer}"));
        }
        hash64(text.as_bytes())
    }
}
