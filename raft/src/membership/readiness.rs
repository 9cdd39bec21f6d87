//! Whether this node is ready: in each of its Raft groups the present leader has reached this process, and the replica has its
//! data and its vote.
//!
//! Operators and Kubernetes stop the next node when this one is ready. So a node that could not stand in for it is not ready.

use decisions::yields_to_rival;
use machine::names::RaftGroupId;
use store::planted::{PlantedBug, planted};
use tokio::time::{Instant, sleep};

use crate::latest::Latest;
use crate::membership::Membership;
use crate::routing::health::{LOOK_EVERY, NotReady};

impl Membership {
    /// See [`crate::node::Node::ready`].
    pub(crate) async fn until_node_is_ready(&self, deadline: Instant) -> Result<(), NotReady> {
        loop {
            let ready = self.readiness().await;
            if ready.is_ok() || Instant::now() >= deadline {
                return ready;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn yields_to_rival(&self) -> bool {
        let meta = self.router.groups.get(RaftGroupId::META);
        let identity = self.identity.get();
        // A backup also has the nodes of its original, which were never peers of this node.
        let has_removed =
            identity.restored.is_empty() && !self.router.catalog.latest().removed_nodes.is_empty();
        let own = identity.members.iter().filter(|info| !identity.original.contains(&info.id));
        let founded_alone =
            identity.founder && identity.restored.len() <= 1 && own.count() <= 1 && !has_removed;
        yields_to_rival(meta.is_some_and(|meta| self.router.hears_leader(meta)), founded_alone)
    }

    async fn readiness(&self) -> Result<(), NotReady> {
        self.router.peers.runs().tag().ok_or(NotReady::NotFounded)?;
        if let Some(address) = self.rival.address().filter(|_| self.yields_to_rival()) {
            return Err(NotReady::Rival(address));
        }
        let catalog = self.router.catalog.latest();
        let mut groups = vec![RaftGroupId::META];
        // Not the groups that are only on other nodes: load balancers leave out a node that is not ready, and the loss of one
        // of these groups would take away every node of the cluster.
        groups.extend(
            catalog.groups.iter().copied().filter(|group| catalog.is_in_placement(self.router.id, *group)),
        );
        for &id in &groups {
            self.router.replica_readiness(self.router.groups.get(id).ok_or(NotReady::Incomplete(id))?)?;
        }
        if let Some(id) = self.router.first_without_quorum(&groups).await {
            return Err(NotReady::NoLeader(id));
        }
        match (catalog.groups.is_empty(), self.reports.has_joined()) {
            (true, _) => Err(NotReady::NotFounded),
            (false, false) if !planted(PlantedBug::ReadyWithoutVote) => Err(NotReady::Joining),
            (false, _) => Ok(()),
        }
    }
}
