//! Transfers leaderships of Raft groups to other voters: of one group, or all of a node that is drained.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use errors::ErrorText;
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use proto::peer::HandOverRequest;
use tokio::time::Instant;

use crate::group::Group;
use crate::group::members::MembershipView;
use crate::membership::Membership;
use crate::peers::pool::Lane;
use crate::routing::Reply;
use crate::routing::on_leader::{AttemptError, Wait};
use crate::routing::route::{Leader, LeaderError, invalid};

/// A peer that has stopped may run again, and is connected again within this time: see [`crate::peers::pool`].
const BACK_WITHIN: Duration = Duration::from_millis(500);
/// A drained node is not elected for this long. It is about to stop, or under maintenance.
const DRAINED_FOR: Duration = Duration::from_secs(60);

impl Membership {
    /// As [`Membership::transfer_leader`], but the new leader does not count as chosen by an operator.
    pub(crate) async fn transfer_leadership(
        &self,
        group: RaftGroupId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, RequestError> {
        let transfer = |leader| async move {
            let leader = match leader {
                Leader::Here => {
                    return Ok(self
                        .transfer_leadership_here(self.router.group(group)?, to, deadline)
                        .await?);
                }
                Leader::At(leader) => leader,
                Leader::Unknown => return Err(AttemptError::NotLeader),
            };
            let client = self.router.peers.client(leader, Lane::Control);
            let mut client = client.map_err(|_| RequestError::NoLeader { group })?;
            let request = HandOverRequest {
                group: group.0,
                to: to.map_or(0, |id| id.0),
                timeout_ms: deadline.saturating_duration_since(Instant::now()).as_millis() as u32,
                target: leader.0,
            };
            match client.hand_over(request).await.map(tonic::Response::into_inner) {
                Ok(answer) if !answer.refusal.is_empty() => {
                    Err(invalid(ErrorText::from_peer(answer.refusal, &answer.error_code)).into())
                }
                Ok(answer) if answer.leader != 0 => Ok(NodeId(answer.leader)),
                Ok(_) => Err(AttemptError::NotLeader),
                Err(status) => Err(RequestError::Unknown { reason: status.message().to_owned() }.into()),
            }
        };
        // If `to` is slow to campaign, another voter wins the election. That one waits until `to` has its first entry, so a
        // target that stays silent costs no second election.
        let has_other_won = &AtomicBool::new(false);
        let attempt = |leader| async move {
            match transfer(leader).await? {
                elected if to.is_some_and(|to| to != elected) => {
                    has_other_won.store(true, Ordering::Relaxed);
                    Err(AttemptError::NotLeader)
                }
                elected => Ok(elected),
            }
        };
        match (self.router.on_leader(group, deadline, Wait::Uncounted, attempt).await, to) {
            (Err(RequestError::NoLeader { .. }), Some(to)) if has_other_won.load(Ordering::Relaxed) => {
                Err(invalid(errors::leader_late(to, group)))
            }
            (result, _) => result,
        }
    }

    /// Transfers the leadership of a Raft group that this node leads to `to`, or to the most caught-up voter that
    /// answers. Waits until `to` has all entries, and until the new leader is known, which may be another voter.
    pub(crate) async fn transfer_leadership_here(
        &self,
        group: &Group,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, LeaderError> {
        if to == Some(self.router.id) && group.leader() == to {
            return Ok(self.router.id);
        }
        let voters = group.voters();
        let to = match to {
            Some(to) if !voters.contains(&to) => {
                return Err(LeaderError::Refused(errors::not_voter(to, group.id)));
            }
            Some(to) if !self.answers(to, deadline).await => {
                return Err(LeaderError::Refused(errors::node_no_answer(to)));
            }
            Some(to) => {
                while !self.majority_answers(&[to], deadline).await {
                    self.wait_for_progress(group, to, deadline).await?;
                }
                self.wait_for_entries(group, to, deadline).await?;
                to
            }
            None => self.successor(group, &voters, deadline).await?,
        };
        self.router.begin_transfer(group, to).await.map_err(|why| LeaderError::Refused(why.into()))?;
        loop {
            match group.leader() {
                Some(leader) if leader != self.router.id => return Ok(leader),
                _ => self.wait_for_progress(group, to, deadline).await?,
            }
        }
    }

    /// Waits until a voter has all entries that this leader has now. During a transfer the leader accepts no commands. If the
    /// voter lacked entries then, the Raft group could be without a leader until an election.
    async fn wait_for_entries(
        &self,
        group: &Group,
        to: NodeId,
        deadline: Instant,
    ) -> Result<(), LeaderError> {
        let goal = MembershipView::of(group, to).last_index;
        loop {
            let known = MembershipView::of(group, to);
            if known.leading_term.is_none() {
                return Err(LeaderError::NotLeader);
            }
            if known.matched.is_some_and(|matched| matched >= goal) {
                return Ok(());
            }
            self.wait_for_progress(group, to, deadline).await?;
        }
    }

    /// Waits for the next step of a transfer to `to`. Fails if that node has stopped, or after the deadline.
    async fn wait_for_progress(
        &self,
        group: &Group,
        to: NodeId,
        deadline: Instant,
    ) -> Result<(), LeaderError> {
        if !self.router.presence.is_up(to) {
            return Err(LeaderError::Refused(errors::node_left(to)));
        }
        if Instant::now() >= deadline {
            return Err(LeaderError::Refused(errors::leader_late(to, group.id)));
        }
        self.router.wait_for_leader_change(group.id, deadline).await;
        Ok(())
    }

    /// Transfers all leaderships of this node, which is then not elected for a minute. Returns the Raft groups that it led.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if no other node can take over a leadership.
    #[inline(never)]
    pub fn drain(&self, deadline: Instant) -> Reply<'_, Vec<RaftGroupId>> {
        self.reports.note_chosen_leaders();
        Box::pin(async move {
            let mut transferred = Vec::new();
            self.router.presence.drain(Instant::now() + DRAINED_FOR);
            for group in self.router.groups.values() {
                if group.voters().len() < 2 {
                    continue;
                }
                group.stop_campaigning();
                let (back, group_back) = (Instant::now() + DRAINED_FOR, group.clone());
                let stopped = self.router.stopped();
                self.router.spawn(async move {
                    tokio::select! {
                        () = stopped => {}
                        () = tokio::time::sleep_until(back) => {
                            group_back.campaign_if_allowed();
                        }
                    }
                });
                if group.leader() != Some(self.router.id) {
                    continue;
                }
                match self.transfer_leadership_here(group, None, deadline).await {
                    Ok(to) => {
                        tracing::info!(group = %group.id, %to, "draining this node: leadership transferred");
                        transferred.push(group.id);
                    }
                    Err(LeaderError::NotLeader) => {}
                    Err(LeaderError::Refused(why)) => return Err(invalid(why)),
                }
            }
            Ok(transferred)
        })
    }

    /// The Raft groups whose only voter is this node. A drain cannot transfer them, and they stop with the node.
    pub fn led_alone(&self) -> Vec<RaftGroupId> {
        let mut alone = Vec::new();
        for group in self.router.groups.values() {
            if group.voters() == [self.router.id] {
                alone.push(group.id);
            }
        }
        alone
    }

    /// The most caught-up voter, once it has answered. Waits if this node does not know the other voters' progress yet: it may have
    /// just started or been elected, or all others may have just restarted.
    async fn successor(
        &self,
        group: &Group,
        voters: &[NodeId],
        deadline: Instant,
    ) -> Result<NodeId, LeaderError> {
        let others = || voters.iter().any(|id| *id != self.router.id && !self.router.presence.is_gone(*id));
        let back_by = deadline.min(Instant::now() + BACK_WITHIN);
        let until = || if others() { deadline } else { back_by };
        while group.leader() == Some(self.router.id) && Instant::now() < until() {
            if let Some(successor) = self.router.most_caught_up(group, voters)
                && self.majority_answers(&[successor], deadline).await
            {
                return Ok(successor);
            }
            self.router.wait_for_leader_change(group.id, deadline).await;
        }
        match group.leader() {
            Some(leader) if leader != self.router.id => Ok(leader),
            Some(_) => Err(LeaderError::Refused(errors::voters_silent(group.id))),
            None => Err(LeaderError::NotLeader),
        }
    }

    /// Transfers the leadership of a Raft group, wherever its leader is. Waits until the target has all entries, then for the
    /// new leader, and returns it. With a target, only that node counts as the new leader.
    ///
    /// # Errors
    /// If there is no leader, or the target does not take over before the deadline.
    #[inline(never)]
    pub fn transfer_leader(
        &self,
        group: RaftGroupId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Reply<'_, NodeId> {
        self.reports.note_chosen_leaders();
        Box::pin(self.transfer_leadership(group, to, deadline))
    }
}
