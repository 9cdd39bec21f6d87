//! Lets followers elect a new leader as soon as the old leader's process has exited, or its machine is lost.
//!
//! If a peer's connection is reset and a new one is refused, no process listens there any longer. Waiting for the
//! election timeout would only cost time. So the first of the remaining voters campaigns at once, as in a leadership
//! transfer, which no lease delays. The second one campaigns a moment later, unless it has granted its vote to the
//! first. The safety of the log does not depend on leases.
//!
//! A machine that does not answer may only be cut off from this node. So a majority of the voters must miss it first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::names::NodeId;
use proto::peer::StatusRequest;
use tokio::time::{sleep, timeout};

use crate::group::{Group, GroupTuning};
use crate::peers::pool::Lane;
use crate::routing::Router;

/// Pause between two questions whether a peer misses the leader, too. The answers of two followers differ by less than a turn
/// of their campaigns.
const ASK_EVERY: Duration = Duration::from_millis(10);
/// After this many election timeouts, Raft has replaced a leader that a majority misses.
const ASKED_FOR_TIMEOUTS: u32 = 3;

/// Starts an election in every Raft group that `crashed` led.
pub(crate) fn leader_crashed(router: &Router, crashed: NodeId) {
    for group in router.groups.values().filter(|group| group.leader() == Some(crashed)) {
        tracing::warn!(group = %group.id, leader = %crashed, "leader process exited");
        campaign_against(router, group, crashed);
    }
}

/// Starts an election in every Raft group that `silent` leads, once a majority of its voters has lost that node.
pub(crate) async fn replace_silent_leader(router: Arc<Router>, tuning: GroupTuning, silent: NodeId) {
    let is_unheard = |group: &Group| {
        let is_heard =
            group.contact.last().is_some_and(|heard| heard.at.elapsed() < tuning.resting_heartbeat());
        group.leader() == Some(silent) && router.presence.is_missed(silent) && !is_heard
    };
    let mut led: Vec<&Group> = router.groups.values().filter(|group| is_unheard(group)).collect();
    let peers = router.peers.ids().into_iter().filter(|id| !router.presence.is_missed(*id));
    let mut answers: FuturesUnordered<_> =
        peers.map(|peer| until_peer_misses(&router, silent, peer)).collect();
    let mut missing = BTreeSet::from([router.id]);
    let agree = async {
        while !led.is_empty()
            && let Some(peer) = answers.next().await
        {
            missing.insert(peer);
            let has_majority = |group: &mut &Group| {
                let voters = group.voters();
                2 * voters.iter().filter(|id| missing.contains(id)).count() > voters.len()
            };
            for group in led.extract_if(.., has_majority).filter(|group| is_unheard(group)) {
                tracing::warn!(group = %group.id, leader = %silent, "the machine of the leader is lost");
                campaign_against(&router, group, silent);
            }
        }
    };
    router.unless_stopped(timeout(ASKED_FOR_TIMEOUTS * tuning.election_timeout, agree)).await;
}

/// Returns `peer` when it reports that it does not reach `node`.
async fn until_peer_misses(router: &Router, node: NodeId, peer: NodeId) -> NodeId {
    loop {
        if let Ok(mut client) = router.peers.client(peer, Lane::Control)
            && let Ok(status) = client.status(StatusRequest {}).await
            && status.get_ref().node == peer.0
            && status.get_ref().unreached.contains(&node.0)
        {
            return peer;
        }
        sleep(ASK_EVERY).await;
    }
}

fn campaign_against(router: &Router, group: &Group, lost: NodeId) {
    tokio::spawn(group.clone().campaign_in_turn(router.id, lost, succession(router, group, lost)));
}

/// The remaining voters, in the order in which they campaign.
fn succession(router: &Router, group: &Group, crashed: NodeId) -> Vec<NodeId> {
    let own = router.id;
    let mut voters: Vec<NodeId> = group
        .voters()
        .into_iter()
        .filter(|id| *id != crashed && router.presence.is_up(*id))
        .filter(|id| *id != own || !group.recovery.bars_votes())
        .collect();
    voters.sort_unstable();
    voters
}
