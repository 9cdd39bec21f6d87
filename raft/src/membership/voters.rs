//! Changes the voters of a Raft group, one node at a time.
//!
//! A change is one entry of the log, which adds or removes one voter. Every quorum before the change shares a node
//! with every quorum after it. So there are never two independent sets of voters, and a failed leader leaves nothing
//! half done (Ongaro, "Consensus: Bridging Theory and Practice", 4.1). openraft ensures that the leader has committed
//! an entry of its own term before. A node without a vote is a learner: it gets every entry and serves clients, but
//! does not count for the quorum. Before a node gets a vote, it must have all entries that the leader had when the
//! change was requested.

use errors::ErrorText;
use futures::future::join_all;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use proto::peer;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::members::MembershipView;
use crate::membership::Membership;
use crate::peers::pool::Lane;
use crate::routing::Reply;
use crate::routing::on_leader::{AttemptError, Wait};
use crate::routing::route::{Leader, LeaderError, invalid};

/// Progress of a change of voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterChange {
    /// Whether the change is committed.
    pub done: bool,
    /// The voters, in ascending order of their ids.
    pub voters: Vec<NodeId>,
    /// Number of entries that the node lacks before it can get a vote.
    pub behind: u64,
}

/// Fails if `node` cannot lose its vote in a Raft group with `left` other voters, of which `answer` are reachable.
pub(super) fn keeps_quorum(
    group: RaftGroupId,
    node: NodeId,
    left: usize,
    answer: usize,
) -> Result<(), ErrorText> {
    if left == 0 {
        return Err(errors::only_voter(node, group));
    }
    if answer <= left / 2 {
        return Err(errors::quorum_lost(group, left, node, answer));
    }
    Ok(())
}

impl Membership {
    /// Changes the voters only if they are `from`, in ascending order. Else the change is not done, and the caller decides
    /// again. If `from` is empty, the voters do not matter.
    pub(super) async fn change_voters_from(
        &self,
        from: &[NodeId],
        group: RaftGroupId,
        node: NodeId,
        votes: bool,
        deadline: Instant,
    ) -> Result<VoterChange, RequestError> {
        self.router.must_exist(group)?;
        let attempt = |leader| async move {
            let leader = match leader {
                Leader::Here => {
                    let group = self.router.group(group)?;
                    return Ok(self.change_voters_here(group, from, node, votes, deadline).await?);
                }
                Leader::At(leader) => leader,
                Leader::Unknown => return Err(AttemptError::NotLeader),
            };
            let client = self.router.peers.client(leader, Lane::Control);
            let mut client = client.map_err(|_| RequestError::NoLeader { group })?;
            // The leader answers with its progress before this call times out.
            let left = deadline.saturating_duration_since(Instant::now()) * 9 / 10;
            let timeout_ms = left.as_millis() as u32;
            let (group, node, target) = (group.0, node.0, leader.0);
            let from = from.iter().map(|id| id.0).collect();
            let request = peer::ChangeVotersRequest { group, node, votes, timeout_ms, target, from };
            let answer = timeout_at(deadline, client.change_voters(request)).await;
            match answer.map(|answer| answer.map(tonic::Response::into_inner)) {
                Ok(Ok(answer)) if !answer.refusal.is_empty() => {
                    Err(invalid(ErrorText::from_peer(answer.refusal, &answer.error_code)).into())
                }
                Ok(Ok(answer)) if answer.leads => {
                    let voters = answer.voters.into_iter().map(NodeId).collect();
                    Ok(VoterChange { done: answer.done, voters, behind: answer.behind })
                }
                // Not the leader any longer, or not yet, or gone. The change may be repeated.
                _ => Err(AttemptError::NotLeader),
            }
        };
        self.router.on_leader(group, deadline, Wait::Uncounted, attempt).await
    }

    /// Changes the voters on the leader. `from`: see [`Membership::change_voters_from`].
    pub(crate) async fn change_voters_here(
        &self,
        group: &Group,
        from: &[NodeId],
        node: NodeId,
        votes: bool,
        deadline: Instant,
    ) -> Result<VoterChange, LeaderError> {
        let goal = MembershipView::of(group, node).last_index;
        loop {
            let known = MembershipView::of(group, node);
            let Some(term) = known.leading_term else { return Err(LeaderError::NotLeader) };
            let voters = known.voters();
            if !known.has(node) {
                return Err(LeaderError::Refused(errors::replica_missing(group.id, node)));
            }
            let mut behind = 0;
            if voters.contains(&node) == votes {
                // A leader that was replaced meanwhile has an old membership.
                if known.committed && group.still_leads(term).await {
                    return Ok(VoterChange { done: true, voters, behind });
                }
            } else if !from.is_empty() && voters != from {
                return Ok(VoterChange { done: false, voters, behind });
            } else if !votes {
                self.check_quorum_without(group, &voters, node, deadline).await?;
                if node == self.router.id {
                    self.transfer_leadership_here(group, None, deadline).await?;
                    return Err(LeaderError::NotLeader);
                }
                self.append_vote(group, &known, node, votes, deadline).await?;
            } else if !self.answers(node, deadline).await {
                return Err(LeaderError::Refused(errors::node_no_answer(node)));
            } else {
                behind = goal.saturating_sub(known.matched.unwrap_or(0));
                if known.matched.is_some_and(|matched| matched >= goal) {
                    self.append_vote(group, &known, node, votes, deadline).await?;
                }
            }
            if Instant::now() >= deadline {
                return Ok(VoterChange { done: false, voters, behind });
            }
            self.router.wait_for_leader_change(group.id, deadline).await;
        }
    }

    /// Appends a change of the voters if a quorum of the new voters answers. The change takes effect before it is committed. So the
    /// Raft group would stop if that quorum were missing. The caller must check whether the voters have changed.
    async fn append_vote(
        &self,
        group: &Group,
        known: &MembershipView,
        node: NodeId,
        votes: bool,
        deadline: Instant,
    ) -> Result<(), LeaderError> {
        let changed = known.with_vote(node, votes)?;
        let others = known.voters().into_iter().filter(|id| *id != node);
        let voters: Vec<NodeId> = others.chain(votes.then_some(node)).collect();
        if self.majority_answers(&voters, deadline).await {
            group.append_membership(known, changed, deadline).await?;
        }
        Ok(())
    }

    /// Fails if the Raft group would have no quorum without `node`.
    async fn check_quorum_without(
        &self,
        group: &Group,
        voters: &[NodeId],
        node: NodeId,
        deadline: Instant,
    ) -> Result<(), LeaderError> {
        let left: Vec<_> = voters.iter().copied().filter(|id| *id != node).collect();
        let answer = join_all(left.iter().map(|id| self.answers(*id, deadline))).await;
        let answer = answer.into_iter().filter(|up| *up).count();
        keeps_quorum(group.id, node, left.len(), answer).map_err(LeaderError::Refused)
    }

    /// Adds or removes a node's vote in a Raft group. Works on it until the deadline. If the change is not done then,
    /// repeat the call, through any node. A placed broker group with fewer than three replicas first gets one on the node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if no voter would remain, fewer than a quorum of the remaining voters
    /// answer, or the node does not answer.
    #[inline(never)]
    pub fn change_voters(
        &self,
        group: RaftGroupId,
        node: NodeId,
        votes: bool,
        deadline: Instant,
    ) -> Reply<'_, VoterChange> {
        self.reports.note_chosen_leaders();
        Box::pin(async move {
            self.refuse_lost(&[group], deadline).await?;
            if votes && let Some(waiting) = self.prepare_voter(group, node, deadline).await? {
                return Ok(waiting);
            }
            self.change_voters_from(&[], group, node, votes, deadline).await
        })
    }
}
