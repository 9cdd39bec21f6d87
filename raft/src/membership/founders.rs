//! The nodes that can be the first voters of a new broker group.
//!
//! A node that copies `meta` from its peers sees old entries as if they were new. It must not begin a broker group because of
//! one. So only a node that has joined, and whose replica of `meta` may vote, is named as a founder.

use std::time::Duration;

use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use tokio::time::{Instant, sleep};

use crate::group::rejoin::ROLE_REJOINING;
use crate::membership::Membership;
use crate::membership::lost::status_of;
use crate::reports::status::ClusterStatus;
use crate::routing::route::invalid;

/// Maximum time to wait for a node that is slow, or has almost joined.
const ABLE_WITHIN: Duration = Duration::from_secs(4);
/// Pause between two reads of the status.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Whether a node can be a first voter of a new broker group.
pub(super) fn can_found(status: &ClusterStatus, id: NodeId) -> bool {
    let has_joined = status.nodes.iter().any(|node| node.info.id == id && node.alive && !node.joining);
    let of_meta = status_of(status, RaftGroupId::META).into_iter().flat_map(|meta| &meta.replicas);
    has_joined && of_meta.filter(|replica| replica.node == id).any(|replica| replica.role != ROLE_REJOINING)
}

/// Fails if one of the first voters of a new broker group cannot begin it.
pub(super) fn check_founders(status: &ClusterStatus, founders: &[NodeId]) -> Result<(), RequestError> {
    let Some(id) = founders.iter().find(|id| !can_found(status, **id)) else { return Ok(()) };
    Err(invalid(match status.nodes.iter().any(|node| node.info.id == *id && node.alive) {
        true => errors::founder_joins(id),
        false => errors::node_silent_start(id),
    }))
}

impl Membership {
    /// The status of the cluster, as soon as those of these nodes that are connected can found a broker group. It waits only
    /// a moment for that.
    pub(super) async fn status_for_founders(&self, wanted: &[NodeId], deadline: Instant) -> ClusterStatus {
        let until = deadline.min(Instant::now() + ABLE_WITHIN);
        loop {
            let status = self.reports.status().await;
            let is_awaited = |id: &NodeId| self.router.presence.is_up(*id) && !can_found(&status, *id);
            if Instant::now() >= until || !wanted.iter().any(is_awaited) {
                return status;
            }
            sleep(LOOK_EVERY).await;
        }
    }
}
