//! Shortens leases of messages that a failed node may not have delivered.
//!
//! A lease is committed before its message is sent. If a node fails in between, the message is leased to a client
//! that never received it. The leader would renew that lease while the client is online. No node knows which messages
//! arrived. So leases of the last moments are not renewed: a client with such a message has some time to acknowledge
//! it, then the message is redelivered.
//!
//! The next leader with a quorum must do that, however late it comes and whichever process it is. So each replica notes the latest
//! leases when it loses a peer, and when it starts: it has not seen the losses before that. It keeps the note until it has shortened
//! these leases, or has heard another leader, which has a note of its own.

use std::sync::Arc;
use std::time::Duration;

use machine::command;
use tokio::time::Instant;

use crate::duties::Duties;
use crate::group::Group;
use crate::routing::Router;

/// Messages leased within this time before the failure may not have arrived.
const UNDERWAY_MS: u64 = 5_000;
/// Time for a client to acknowledge a message that did arrive.
const ACKNOWLEDGE_WITHIN_MS: u64 = 20_000;
/// How often a replica with such leases looks for a leader.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Maximum time of one try to shorten the leases.
const TRY_WITHIN: Duration = Duration::from_secs(5);
/// How long a replica that has led still acts, because its successor may rely on it. The command also shortens all later leases, so
/// a leader that was cut off for longer must not send it.
const ACTS_AFTER_LEADING: Duration = Duration::from_secs(30);

impl Duties {
    /// Every node that loses a peer calls this.
    pub(crate) fn note_lost_peer(&self) {
        self.lost_peers.send_replace(());
    }
}

/// Starts the task that shortens the latest leases of a replica of a broker group. It ends when the node stops.
pub(crate) fn start(duties: &Arc<Duties>, group: Group) {
    let (router, mut losses) = (duties.router.clone(), duties.lost_peers.subscribe());
    let at_start = may_have_renewed_leases(&group).then(|| LatestLeases::note(&group));
    duties.router.spawn(async move {
        let work = async {
            if let Some(leases) = at_start {
                leases.until_shortened(&router, &group, || may_have_renewed_leases(&group)).await;
            }
            while losses.changed().await.is_ok() {
                // A receive of the lost peer can still be on its way into the log.
                LatestLeases::note(&group).until_shortened(&router, &group, || true).await;
            }
        };
        router.unless_stopped(work).await;
    });
}

/// Most starts have no such lease, and add no entry to the log.
fn may_have_renewed_leases(group: &Group) -> bool {
    let last = group.store.log().pointers().last.map(|entry| entry.index);
    let replica = group.replica();
    let has_unapplied = replica.applied().map(|entry| entry.index) < last;
    has_unapplied || !replica.broker().expiring_auto_leases(u64::MAX).is_empty()
}

/// The latest leases of a broker group may have no client.
struct LatestLeases {
    since: Instant,
    /// By log time, the clock of the leader that gave the leases. It stands still without a quorum.
    given_from_ms: u64,
}

impl LatestLeases {
    fn note(group: &Group) -> LatestLeases {
        let given_from_ms = group.replica().log_time_ms().saturating_sub(UNDERWAY_MS);
        LatestLeases { since: Instant::now(), given_from_ms }
    }

    async fn until_shortened(self, router: &Router, group: &Group, is_needed: impl Fn() -> bool) {
        let (mut ticks, mut led_at) = (router.ticks(LOOK_EVERY), None);
        while ticks.next().await && !group.has_moved() && !router.is_retired(group.id) {
            let has_leader = router.hears_leader(group) && router.seems_led(group.id);
            let state = group.raft_state();
            if state.leads() && router.hears_a_quorum(&state) {
                led_at = Some(Instant::now());
            }
            if !has_leader {
                continue;
            }
            let is_done = match led_at.is_some_and(|at| at.elapsed() < ACTS_AFTER_LEADING) {
                true => !is_needed() || self.shorten(router, group).await,
                // An earlier contact can be from the process that was lost.
                false => group.contact.last().is_some_and(|heard| heard.at > self.since),
            };
            if is_done {
                return;
            }
        }
    }

    /// Returns whether the log has the command.
    async fn shorten(&self, router: &Router, group: &Group) -> bool {
        let command = command::encode_shorten_leases(self.given_from_ms, ACKNOWLEDGE_WITHIN_MS);
        let result = router.submit_done(group.id, command, Instant::now() + TRY_WITHIN).await;
        result
            .inspect_err(|error| tracing::debug!(group = %group.id, %error, "cannot shorten leases yet"))
            .is_ok()
    }
}
