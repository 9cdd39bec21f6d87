//! Follows and changes the leadership of a Raft group, and its tasks.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use machine::catalog::NodeInfo;
use machine::names::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use openraft::{BasicNode, Vote};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::group::Group;
use crate::group::consensus::types::log_id;
use crate::group::rejoin::Leadership;

/// Delay between the campaigns of two voters.
const TURN: Duration = Duration::from_millis(60);
/// Longest pause between two checks of a transfer that has not ended.
const TRANSFER_LOOK_EVERY: Duration = Duration::from_secs(1);

impl Group {
    /// The voters, as far as this replica knows, in ascending order of their ids. None before the Raft group starts.
    #[inline(never)]
    pub fn voters(&self) -> Vec<NodeId> {
        // Cloned, because a borrow blocks Raft.
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        membership.membership().voter_ids().map(NodeId).collect()
    }

    /// The leader that this replica follows.
    #[inline(never)]
    pub fn followed(&self) -> Option<Leadership> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        Some(Leadership { term: metrics.vote.leader_id.term, node: NodeId(metrics.current_leader?) })
    }

    /// Wakes the waiting polls when the leader changes. Resolves when Raft stops, with the reason if there is one.
    #[inline(never)]
    pub fn follow_leaders(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async move {
            // Unlike all metrics together, these do not change with each step of Raft, which would wake this task each time.
            let mut metrics = self.raft.server_metrics();
            let mut leader = None;
            let mut has_found_one = false;
            loop {
                let (now, term) = {
                    let metrics = metrics.borrow_and_update();
                    (metrics.current_leader, metrics.vote.leader_id.term)
                };
                if now.is_some() && !has_found_one {
                    has_found_one = true;
                    self.counters.found_leader(term);
                }
                if now != leader {
                    leader = now;
                    tracing::info!(group = %self.id, leader = ?leader, "leader");
                    self.wakers.wake_all();
                }
                if metrics.changed().await.is_err() {
                    let last = self.raft.metrics();
                    let state = last.borrow_watched().running_state.clone();
                    return state.err().map(|fatal| fatal.to_string());
                }
            }
        })
    }

    /// Waits until the leader or the voters may have changed, at most until then.
    #[inline(never)]
    pub fn wait_for_change(&self, until: Instant) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut metrics = self.raft.server_metrics();
            // Marks the current state as seen. Otherwise this would not wait at all, and a loop around it would
            // use a whole core.
            drop(metrics.borrow_and_update());
            if let Ok(Err(_)) = timeout_at(until, metrics.changed()).await {
                // The Raft group has stopped, so there will be no more changes.
                sleep_until(until).await;
            }
        })
    }

    /// Resolves when another node than `leader` is known to lead. Never, if the Raft group has stopped.
    #[inline(never)]
    pub fn led_by_another(&self, leader: NodeId) -> BoxFuture<'static, ()> {
        let mut metrics = self.raft.server_metrics();
        Box::pin(async move {
            loop {
                let now = metrics.borrow_and_update().current_leader;
                if now.is_some_and(|now| now != leader.0) {
                    return;
                }
                if metrics.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        })
    }

    /// Waits until the Raft group has voters, or has stopped.
    #[inline(never)]
    pub fn until_initialized(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut metrics = self.raft.server_metrics();
            while metrics.borrow_watched().membership_config.membership().voter_ids().next().is_none() {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        })
    }

    /// Writes the first entry of a new Raft group, with these nodes as voters, and campaigns. Has no effect if the replica
    /// has an entry or a vote.
    #[inline(never)]
    pub fn initialize(&self, founders: &[NodeInfo]) -> BoxFuture<'_, ()> {
        let nodes: BTreeMap<u64, BasicNode> =
            founders.iter().map(|info| (info.id.0, BasicNode { addr: info.peer.clone() })).collect();
        Box::pin(async move {
            if let Err(error) = self.raft.initialize(nodes).await {
                tracing::debug!(group = %self.id, %error, "another node has initialized this group");
            }
        })
    }

    /// Allows the replica to campaign, if it may. If this node `own` is the only voter, it campaigns at once: it waits for no votes.
    #[inline(never)]
    pub fn start_campaigning(&self, own: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.campaign_if_allowed();
            if self.may_campaign() && self.voters() == [own] && !self.raft_state().leads() {
                let _ = self.raft.trigger().elect(false).await;
            }
        })
    }

    /// Starts a transfer of the leadership to a voter. Has no effect if this replica does not lead. The caller must run the returned
    /// task, which ends a transfer that no voter can take over.
    ///
    /// # Errors
    /// The reason why Raft has stopped.
    #[inline(never)]
    pub fn transfer_leader(
        &self,
        own: NodeId,
        to: NodeId,
    ) -> BoxFuture<'_, Result<BoxFuture<'static, ()>, String>> {
        Box::pin(async move {
            self.raft.trigger().transfer_leader(to.0).await.map_err(|fatal| fatal.to_string())?;
            let led = self.followed().filter(|led| led.node == own);
            Ok(Box::pin(self.clone().end_failed_transfer(led, to)) as BoxFuture<'static, ()>)
        })
    }

    /// A leader that transfers its role accepts no command until a later term, and openraft never cancels the transfer. If `to` has
    /// just lost its vote and no other voter is left, the leader must begin that term itself. With another voter it must not: that
    /// voter can need this leader's entries before it may campaign or vote.
    async fn end_failed_transfer(self, led: Option<Leadership>, to: NodeId) {
        let Some(Leadership { term, node: own }) = led else { return };
        // A change of the voters from just before the transfer can become visible only now.
        while self.followed() == led && self.voters() != [own] {
            self.wait_for_change(Instant::now() + TRANSFER_LOOK_EVERY).await;
        }
        if self.followed() != led {
            return;
        }
        tracing::warn!(group = %self.id, %to, "no voter can take over the leadership: ending this term");
        // The leader ends its term by voting for `to` in the next term. That cannot elect `to`, which has no vote and does not campaign.
        // The log id is lower than any entry of a later term, so this replica refuses the request if it has such an entry.
        let mut request = VoteRequest::new(Vote::new(term + 1, to.0), Some(log_id(term, own.0, u64::MAX)));
        request.leadership_transfer = true;
        if self.raft.vote(request).await.is_ok() {
            let _ = self.raft.trigger().elect(false).await;
        }
    }

    /// Campaigns after the leader `crashed` has lost its process or its machine, if this node `own` is one of the `voters`. Those
    /// before it campaign first: it waits for them, and does not campaign if one of them wins.
    #[inline(never)]
    pub fn campaign_in_turn(
        self,
        own: NodeId,
        crashed: NodeId,
        voters: Vec<NodeId>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Some(turn) = voters.iter().position(|id| *id == own) else { return };
            let vote = self.raft.server_metrics().borrow_watched().vote;
            if vote.leader_id.node_id != crashed.0 {
                return;
            }
            if turn > 0 && timeout(TURN * turn as u32, self.led_by_another(crashed)).await.is_ok() {
                return;
            }
            // Campaigns with the vote of the crashed leader, not with a later one. So a voter that has granted its vote
            // meanwhile does not campaign. Otherwise it would replace the winner before it hears from it.
            let campaign = TransferLeaderRequest::new(vote, own.0, None);
            if let Err(error) = self.raft.handle_transfer_leader(campaign).await {
                tracing::debug!(group = %self.id, %error, "cannot campaign");
            }
        })
    }

    /// Starts a snapshot.
    ///
    /// # Errors
    /// The reason why Raft has stopped.
    #[inline(never)]
    pub fn start_snapshot(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move { self.raft.trigger().snapshot().await.map_err(|fatal| fatal.to_string()) })
    }

    /// Purges the log up to this entry, as far as Raft allows.
    ///
    /// # Errors
    /// The reason why Raft has stopped.
    #[inline(never)]
    pub fn purge_log(&self, last: u64) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move { self.raft.trigger().purge_log(last).await.map_err(|fatal| fatal.to_string()) })
    }

    /// Stops Raft.
    #[inline(never)]
    pub fn shut_down(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _ = self.raft.shutdown().await;
        })
    }
}
