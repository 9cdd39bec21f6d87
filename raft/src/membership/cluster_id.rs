//! Creates the cluster's id, or learns it.
//!
//! The leader of `meta` creates the id as soon as the feature level allows it. A cluster that was restored from a backup
//! starts with the tables of the original, and so with its id, until `meta` applies [`MetaAction::Restored`]. So a node
//! trusts the id in its catalog only after it has applied an entry of the current term. Then it stores the id, and from its next
//! start on rejects nodes with another one before it has heard from any.

use std::sync::Arc;
use std::time::Duration;

use machine::MetaAction;
use machine::features::FeatureLevel;
use machine::names::{ClusterId, RaftGroupId};
use store::commit_log::FrameKind;
use tokio::time::Instant;

use crate::group::Group;
use crate::group::rejoin::Loss;
use crate::latest::Latest;
use crate::membership::Membership;
use crate::platform;

/// Interval of the checks until the id is known.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Timeout of an attempt to create the id.
const CREATE_WITHIN: Duration = Duration::from_secs(5);

/// The id in the tables of `meta`, for a directory of an older version, which did not store it in `node.json`. `None` if it may be
/// that of the original of a restored cluster: a restore ends with a membership, which this replica has not applied yet.
pub(crate) fn in_tables(meta: &Group) -> Option<ClusterId> {
    let (applied, id) = {
        let replica = meta.replica();
        (replica.applied()?.index, replica.catalog().cluster_id?)
    };
    let rest = meta.store.log().frames(applied + 1..u64::MAX, usize::MAX).ok()?;
    let is_complete = meta.recovery.loss().is_none_or(Loss::is_doubt);
    (is_complete && rest.iter().all(|frame| frame.kind != FrameKind::Membership)).then_some(id)
}

impl Membership {
    /// Sets this node's `cluster_id`. Creates the id if this node leads `meta`.
    pub(super) async fn find_cluster_id(self: Arc<Self>) {
        let mut catalog = self.router.catalog.clone();
        let allowed = async {
            let _ = catalog.wait_for(|catalog| catalog.feature_level >= FeatureLevel::CLUSTER_ID).await;
        };
        if self.router.unless_stopped(allowed).await.is_none() {
            return;
        }
        let mut ticks = self.router.ticks(LOOK_EVERY);
        while ticks.next().await {
            if let Some(id) = self.current_cluster_id() {
                self.router.peers.runs().set_cluster(id);
                if self.identity.get().cluster_id != Some(id) {
                    self.identity.note(|identity| identity.cluster_id = Some(id));
                }
                self.router.cluster_id.set(id).expect("only this task sets the id, once");
                return;
            }
            // A new cluster gets its id when it is founded.
            if self.leads_meta() && !self.router.catalog.latest().groups.is_empty() {
                self.create_cluster_id(Instant::now() + CREATE_WITHIN).await;
            }
        }
    }

    /// Creates the cluster's id, unless it has one or its feature level is too low. Only for the leader of `meta`: its
    /// catalog is complete.
    pub(super) async fn create_cluster_id(&self, deadline: Instant) {
        if !self.router.knows(FeatureLevel::CLUSTER_ID) || self.router.catalog.latest().cluster_id.is_some() {
            return;
        }
        let create = MetaAction::SetClusterId(ClusterId(platform::random()));
        if let Err(error) = self.router.change(create, deadline).await {
            tracing::debug!(%error, "the cluster has no id yet");
        }
    }

    /// The id in the catalog, if `meta` has applied an entry of the current term here.
    fn current_cluster_id(&self) -> Option<ClusterId> {
        let meta = self.router.group(RaftGroupId::META).ok()?;
        let term = meta.raft_state().term;
        let replica = meta.replica();
        let is_current = replica.applied().is_some_and(|entry| entry.term == term);
        replica.catalog().cluster_id.filter(|_| is_current)
    }
}
