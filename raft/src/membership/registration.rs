//! Registers this node with `meta` at its start, and the broker groups of a new cluster.
//!
//! Only the first leader of `meta` founds a cluster. A node that joins or has lost its data has an empty catalog,
//! too, but that does not mean that the cluster is new.

use std::sync::Arc;
use std::time::Duration;

use machine::MetaAction;
use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use tokio::time::Instant;

use crate::latest::{Latest, TakeLatest};
use crate::membership::Membership;
use crate::membership::answers::HEARD_OF_WITHIN;

/// The first leader waits this long for all nodes to name their feature levels.
const FOUNDERS_WAIT: Duration = HEARD_OF_WITHIN;
/// Interval of the checks whether `meta` knows this node.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Interval of the checks whether this node founds the cluster. It is short, because people create topics at once.
const FOUNDING_LOOK_EVERY: Duration = Duration::from_millis(10);

impl Membership {
    /// Registers this node with `meta` and, once, the `broker_groups` that a new cluster starts with.
    pub(super) async fn register(self: Arc<Self>, broker_groups: u32) {
        let brokers: Vec<RaftGroupId> = (1..=broker_groups).map(RaftGroupId).collect();
        let mut catalog = self.router.catalog.clone();
        let mut leads_since = None;
        while !self.router.is_stopping() {
            let own = self.for_catalog(self.router.own());
            let now = catalog.take_latest();
            let (known, groups) = (now.nodes.get(&self.router.id) == Some(&own), !now.groups.is_empty());
            if known && groups {
                if own == self.router.own() {
                    // The catalog may be old. Its later entries can name an address that this node has left again.
                    if !matches!(self.router.unless_stopped(catalog.changed()).await, Some(Ok(()))) {
                        return;
                    }
                    continue;
                }
                // The zone is missing until the feature level allows it.
                let allowed = async {
                    catalog.wait_for(|catalog| catalog.feature_level >= FeatureLevel::ZONES).await.is_ok()
                };
                if self.router.unless_stopped(allowed).await != Some(true) {
                    return;
                }
                continue;
            }
            let deadline = Instant::now() + Duration::from_secs(5);
            let change = match groups {
                true => Some(MetaAction::RegisterNode(own)),
                false if self.leads_meta() => {
                    let since: Instant = *leads_since.get_or_insert_with(Instant::now);
                    let is_due =
                        self.upgrades.begin_at_newest_level(since.elapsed() >= FOUNDERS_WAIT, deadline).await;
                    if is_due {
                        self.create_cluster_id(deadline).await;
                    }
                    is_due.then(|| self.next_of_founding(&brokers))
                }
                false => None,
            };
            if let Some(change) = change
                && let Err(error) = self.router.change(change, deadline).await
            {
                tracing::debug!(%error, "cannot register yet");
            }
            let pause = if groups { LOOK_EVERY } else { FOUNDING_LOOK_EVERY };
            let _ = tokio::time::timeout(pause, catalog.changed()).await;
        }
    }

    /// The next action that founds the cluster. The broker groups are the last: a cluster that has them is not new.
    fn next_of_founding(&self, brokers: &[RaftGroupId]) -> MetaAction {
        let catalog = self.router.catalog.latest();
        let is_new = catalog.groups.is_empty() && catalog.feature_level >= FeatureLevel::WHEN_FULL;
        match is_new && !catalog.refuses_when_full {
            true => MetaAction::RefuseWhenFull,
            false => MetaAction::SetGroups(brokers.to_vec()),
        }
    }

    /// A node's data for the catalog. Below the feature level [`FeatureLevel::ZONES`] it has no zone, because older versions
    /// would not store it.
    pub(super) fn for_catalog(&self, info: NodeInfo) -> NodeInfo {
        match self.router.knows(FeatureLevel::ZONES) {
            true => info,
            false => NodeInfo { zone: String::new(), ..info },
        }
    }

    /// Whether this node leads `meta` and serves, so that its catalog is complete. The empty catalog of a node that
    /// joins or has lost its data does not mean that the cluster is new.
    pub(crate) fn leads_meta(&self) -> bool {
        self.router.group(RaftGroupId::META).is_ok_and(|meta| meta.serves(self.router.id))
    }
}
