//! Changes the members of a Raft group: one voter or one learner at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use errors::ErrorText;
use futures::future::BoxFuture;
use machine::names::NodeId;
use openraft::BasicNode;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::consensus::types::{Membership, Payload, StoredMembership, TypeConfig};

/// The reason why a leader did not execute a request.
#[derive(Debug, Error)]
pub enum LeaderError {
    /// This node is not the leader of the Raft group, or not yet.
    #[error("this node does not lead the group")]
    NotLeader,
    /// The leader refused, for this reason.
    #[error("{0}")]
    Refused(ErrorText),
}

/// The membership of a Raft group that this node leads, as openraft knows it.
pub struct MembershipView {
    membership: Arc<StoredMembership>,
    /// The term in which this node leads. `None` if it does not.
    pub leading_term: Option<u64>,
    /// Whether it is committed.
    pub committed: bool,
    /// Index of the last entry of the log.
    pub last_index: u64,
    /// The last entry that the node is known to have.
    pub matched: Option<u64>,
}

/// A membership that differs from the current one by one vote or one replica.
pub struct NewMembership(Membership);

impl NewMembership {
    fn new(voters: BTreeSet<u64>, nodes: BTreeMap<u64, BasicNode>) -> Result<NewMembership, LeaderError> {
        let membership = Membership::new(vec![voters], nodes);
        membership.map(NewMembership).map_err(|error| LeaderError::Refused(errors::text!("{error}")))
    }
}

impl MembershipView {
    /// The current membership, and the progress of `node`.
    #[inline(never)]
    pub fn of(group: &Group, node: NodeId) -> MembershipView {
        let metrics = group.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.clone();
        let matched = metrics.replication.as_ref().and_then(|of| of.get(&node.0)?.as_ref());
        MembershipView {
            leading_term: (metrics.current_leader == Some(metrics.id)).then_some(metrics.current_term),
            committed: membership.log_id().as_ref() <= metrics.local_committed.as_ref(),
            last_index: metrics.last_log_index.unwrap_or(0),
            matched: matched.map(|id| id.index),
            membership,
        }
    }

    /// The voters, in ascending order of their ids.
    #[inline(never)]
    pub fn voters(&self) -> Vec<NodeId> {
        self.membership.membership().voter_ids().map(NodeId).collect()
    }

    /// Whether the node has a replica.
    #[inline(never)]
    pub fn has(&self, node: NodeId) -> bool {
        self.membership.membership().get_node(&node.0).is_some()
    }

    fn parts(&self) -> (BTreeSet<u64>, BTreeMap<u64, BasicNode>) {
        let now = self.membership.membership();
        (now.voter_ids().collect(), now.nodes().map(|(id, node)| (*id, node.clone())).collect())
    }

    /// The membership with this vote added or removed.
    ///
    /// # Errors
    /// [`LeaderError::Refused`] if that is no membership.
    #[inline(never)]
    pub fn with_vote(&self, node: NodeId, votes: bool) -> Result<NewMembership, LeaderError> {
        let (mut voters, nodes) = self.parts();
        match votes {
            true => voters.insert(node.0),
            false => voters.remove(&node.0),
        };
        NewMembership::new(voters, nodes)
    }

    /// The membership with this replica added, at its peer address, or removed.
    ///
    /// # Errors
    /// [`LeaderError::Refused`] if that is no membership.
    #[inline(never)]
    pub fn with_replica(&self, node: NodeId, peer: Option<String>) -> Result<NewMembership, LeaderError> {
        let (voters, mut nodes) = self.parts();
        match peer {
            Some(addr) => nodes.insert(node.0, BasicNode { addr }),
            None => nodes.remove(&node.0),
        };
        NewMembership::new(voters, nodes)
    }
}

impl Group {
    /// Appends a new membership to the log. The caller checks the result afterwards. `known` is the membership that it
    /// was made from.
    ///
    /// # Errors
    /// [`LeaderError`]. The membership stays as it was.
    #[inline(never)]
    pub fn append_membership(
        &self,
        known: &MembershipView,
        NewMembership(changed): NewMembership,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), LeaderError>> {
        tracing::info!(group = %self.id, voters = ?changed.voter_ids().collect::<Vec<_>>(), "changing the membership");
        let seen: Precondition<TypeConfig> =
            Precondition::LastMembershipLogId { last_membership_log_id: *known.membership.log_id() };
        Box::pin(async move {
            let appended = self.raft.append_membership(changed, Payload::Blank, [seen]);
            match timeout_at(deadline, appended).await {
                Err(_) | Ok(Ok(_)) => Ok(()),
                Ok(Err(RaftError::APIError(error))) => match error {
                    ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => {
                        Err(LeaderError::NotLeader)
                    }
                    // Another change is running, or the leader has only just started. The caller checks again.
                    ClientWriteError::PreconditionFailed(_)
                    | ClientWriteError::ChangeMembershipError(
                        ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                    ) => Ok(()),
                    ClientWriteError::ChangeMembershipError(error) => {
                        Err(LeaderError::Refused(errors::text!("{error}")))
                    }
                },
                Ok(Err(RaftError::Fatal(fatal))) => Err(LeaderError::Refused(errors::text!("{fatal}"))),
            }
        })
    }
}
