//! Background tasks of a node: release timers, trim and compact queues, complete deletions, watch the disk, transfer
//! leaderships away from a stalled disk, balance leaderships. [`crate::mirrors::duties`] and [`crate::tier::duties`] have more.

pub(crate) mod balance;
pub(crate) mod compaction;
pub(crate) mod exhausted;
pub(crate) mod keep_time;
mod kept;
mod kept_starts;
pub(crate) mod leftovers;
pub(crate) mod lite_idle;
pub(crate) mod log_time;
pub(crate) mod pinned;
pub(crate) mod queue_bytes;
mod reclaim;
pub(crate) mod retention;
mod segments;
pub(crate) mod space;
pub(crate) mod spread_barrier;
pub(crate) mod spread_driver;
pub(crate) mod stall;
pub(crate) mod tick;
pub(crate) mod timer_release;
pub(crate) mod type_fences;
pub(crate) mod undelivered_leases;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

use crate::duties::reclaim::turns::Turns;
use crate::group::Group;
use crate::membership::Membership;
use crate::mirrors::duties::reports::MirrorState;
use crate::options::{NodeOptions, Tuning};
use crate::peers::clocks::PeerClocks;
use crate::reports::Reports;
use crate::requests::Requests;
use crate::routing::Router;

/// The state that background tasks share.
pub(crate) struct Duties {
    /// The clocks of peers.
    pub(crate) clocks: PeerClocks,
    /// Held during a pass of compaction: one pass at a time.
    compacting: Semaphore,
    /// Changes whenever this node loses a peer.
    lost_peers: watch::Sender<()>,
    /// How this node reads other clusters, and how far it is.
    pub(crate) mirrors: MirrorState,
    /// Which broker group frees a full disk next.
    turns: Turns,
    pub(crate) tuning: Tuning,
    data: PathBuf,
    pub(crate) router: Arc<Router>,
    pub(crate) requests: Arc<Requests>,
    pub(crate) reports: Arc<Reports>,
    membership: Arc<Membership>,
}

impl Duties {
    pub(crate) fn new(
        options: &NodeOptions,
        router: &Arc<Router>,
        requests: &Arc<Requests>,
        reports: &Arc<Reports>,
        membership: &Arc<Membership>,
    ) -> Duties {
        Duties {
            clocks: PeerClocks::default(),
            compacting: Semaphore::new(1),
            lost_peers: watch::Sender::new(()),
            mirrors: MirrorState::default(),
            turns: Turns::default(),
            tuning: options.tuning.clone(),
            data: options.data.clone(),
            router: router.clone(),
            requests: requests.clone(),
            reports: reports.clone(),
            membership: membership.clone(),
        }
    }

    /// Runs `step` at an interval while this node leads `group` and serves (rule R8), and else `otherwise`. The state of the steps
    /// starts anew after a check that finds another leader. Returns when the node stops, even within a step.
    pub(crate) async fn while_leading<S: Default>(
        &self,
        group: &Group,
        every: Duration,
        step: impl AsyncFn(&Duties, &Group, &mut S),
        otherwise: impl Fn(),
    ) {
        let (mut ticks, mut state) = (self.router.ticks(every), S::default());
        while ticks.next().await {
            if group.serves(self.router.id) {
                self.router.unless_stopped(step(self, group, &mut state)).await;
            } else {
                state = S::default();
                otherwise();
            }
        }
    }
}
