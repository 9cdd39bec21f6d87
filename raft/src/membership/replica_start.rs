//! Starts a replica. It founds its Raft group if its node has a *ticket* for that. Any other empty replica only joins.
//!
//! A node gets the tickets of the first Raft groups when the cluster is founded, and that of a later broker group from the entry
//! of `meta` that adds it ([`decisions::new_tickets`]). A ticket is stored in `node.json`, and removed when the
//! Raft group has its first entry here. It proves that the replica has never voted.

use std::sync::Arc;
use std::time::Duration;

use decisions::may_found;
use machine::catalog::NodeInfo;
use machine::names::{NodeId, RaftGroupId};
use placement::zones::{Located, alternate};
use store::planted::{PlantedBug, planted};
use tokio::time::{sleep, timeout};

use crate::group::Group;
use crate::group::rejoin::Loss;
use crate::latest::Latest;
use crate::membership::Membership;
use crate::membership::bootstrap::founding::until_founded;
use crate::routing::cluster::located;

/// If the first leader of a Raft group has not initialized it after this time, another founder does.
const FIRST_LEADER_WITHIN: Duration = Duration::from_secs(2);
/// How often the first leader asks whether the other founders can vote.
const ASK_EVERY: Duration = Duration::from_millis(20);

/// The founder that initializes a Raft group and becomes its first leader. The leaderships of several groups are spread
/// over the founders, and over their zones.
fn first_leader(group: RaftGroupId, founders: &[NodeInfo]) -> NodeId {
    let mut turns: Vec<Located<'_>> = founders.iter().map(located).collect();
    alternate(&mut turns);
    NodeId(turns[(group.0.saturating_sub(1)) as usize % turns.len()].node)
}

impl Membership {
    /// Runs until the node stops: founds the Raft group, and gets the replica its vote whenever it has lost that.
    pub(crate) async fn start_replica(self: Arc<Self>, group: Group) {
        let work = async {
            until_founded(&self.router).await;
            debug_assert!(
                !self.identity.get().unfounded,
                "founding and joining: the founding is stored before a replica starts"
            );
            let founders = self.ticket(&group).await;
            if let Some(founders) = &founders {
                self.found_group(&group, founders).await;
            }
            if self.identity.get().tickets.contains_key(&group.id) {
                self.identity.note(|identity| drop(identity.tickets.remove(&group.id)));
            }
            let mut losses = group.recovery.changes();
            if founders.is_none() {
                let is_barred = async { drop(losses.wait_for(Option::is_some).await) };
                tokio::select! {
                    biased;
                    () = is_barred => {}
                    () = self.resume(&group) => {}
                }
            }
            while losses.wait_for(Option::is_some).await.is_ok() {
                // After a new doubt the answers of the peers no longer count.
                tokio::select! {
                    biased;
                    _ = losses.changed() => {}
                    () = self.regain_vote(&group) => {}
                }
            }
        };
        self.router.unless_stopped(Box::pin(futures::future::join(work, self.stay_replica(&group)))).await;
    }

    /// Lets a replica that has its vote campaign. The only voter of a placed broker group needs no peer to acknowledge messages, so no
    /// peer would reject it. It first asks `meta`: the group may have moved or been given up, and this process may be a clone.
    async fn resume(&self, group: &Group) {
        group.until_initialized().await;
        if !self.router.may_serve(group.id).await {
            return;
        }
        let is_placed = self.router.catalog.latest().placements.contains_key(&group.id);
        let is_alone = is_placed && group.voters() == [self.router.id];
        let has_peers = self.router.nodes().len() > 1;
        if is_alone && has_peers {
            let catalog = tokio::select! {
                biased;
                catalog = self.until_confirmed_catalog() => Some(catalog),
                () = self.until_confirmed_alone(group.id) => None,
            };
            // This node's own catalog is still unconfirmed, and must not decide anything.
            let Some(catalog) = catalog else { return group.start_campaigning(self.router.id).await };
            if !catalog.is_in_placement(self.router.id, group.id) {
                return self.doubt(group);
            }
        }
        if has_peers && group.voters() == [self.router.id] && self.has_other_voters_now(group).await {
            return self.doubt(group);
        }
        group.start_campaigning(self.router.id).await;
    }

    /// Whether a replica that answers has a later log, with other voters. Then this one is an image from the time when it was the
    /// only voter.
    async fn has_other_voters_now(&self, group: &Group) -> bool {
        let placement = self.router.catalog.latest().placements.get(&group.id).map(|nodes| nodes.len());
        if placement == Some(1) {
            return false;
        }
        let (own, others) = (group.store.log().pointers().last, self.other_replicas(group.id).await);
        others.iter().any(|view| view.last > own && view.voters != [self.router.id])
    }

    /// The first voters of a Raft group, if this node may found it.
    async fn ticket(&self, group: &Group) -> Option<Vec<NodeInfo>> {
        let voters = match self.identity.get().tickets.remove(&group.id) {
            None if planted(PlantedBug::EmptyReplicaFounds) => return self.inferred_founders(group).await,
            ticket => ticket?,
        };
        let is_placed = self.router.catalog.latest().placements.contains_key(&group.id);
        if is_placed && !may_found(&voters, self.until_confirmed_catalog().await.placements.get(&group.id)) {
            return None;
        }
        let is_unused = matches!(group.recovery.loss(), None | Some(Loss::Everything));
        let mut founders = self.router.nodes().to_vec();
        founders.retain(|info| voters.contains(&info.id));
        // All founders must write the same first entry.
        (is_unused && founders.len() == voters.len()).then_some(founders)
    }

    /// A planted bug: an empty founder takes its group for new if no replica that answers has entries.
    async fn inferred_founders(&self, group: &Group) -> Option<Vec<NodeInfo>> {
        let named = self.router.catalog.latest().founders.get(&group.id).cloned()?;
        let is_empty = group.recovery.loss() == Some(Loss::Everything);
        let is_silent = self.other_replicas(group.id).await.iter().all(|view| view.last.is_none());
        (is_empty && is_silent && named == [self.router.id]).then(|| vec![self.router.own()])
    }

    /// Lets the replica vote, and returns when the Raft group has its first entry here. Each group has one founder that writes it
    /// and becomes the first leader: see [`first_leader`]. Another founder writes it only if that does not happen in time.
    async fn found_group(&self, group: &Group, founders: &[NodeInfo]) {
        self.allow_votes(group);
        if first_leader(group.id, founders) == self.router.id {
            // An election that begins before the others can vote fails, and the next one takes a second.
            let can_win = async {
                while 2 * self.voting_founders(group, founders).await <= founders.len() {
                    sleep(ASK_EVERY).await;
                }
            };
            let _ = timeout(FIRST_LEADER_WITHIN, can_win).await;
        } else if timeout(FIRST_LEADER_WITHIN, group.until_initialized()).await.is_ok() {
            return;
        }
        group.initialize(founders).await;
    }

    /// Number of founders that can vote, including this node.
    async fn voting_founders(&self, group: &Group, founders: &[NodeInfo]) -> usize {
        if founders.len() == 1 {
            return 1;
        }
        let others = self.other_replicas(group.id).await;
        1 + others
            .iter()
            .filter(|view| view.votes && founders.iter().any(|info| info.id == view.node))
            .count()
    }
}
