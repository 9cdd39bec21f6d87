//! Adjusts the clock of this node to the clocks of its peers: see [`crate::clock`].

use std::sync::Arc;

use crate::clock::{self, ClockUpdate, LEAD_EVERY, PEERS_MIN, PeerReadings, SKEW_MAX_MS};
use crate::duties::{Duties, log_time};

impl Duties {
    fn peer_readings(&self) -> PeerReadings {
        let fresh = self.clocks.fresh();
        let members = self.router.nodes();
        let mut up =
            members.iter().filter(|info| info.id != self.router.id && self.router.presence.is_up(info.id));
        PeerReadings {
            are_all: up.all(|info| fresh.contains_key(&info.id)),
            nodes: members.len(),
            readings: fresh.into_values().collect(),
        }
    }
}

/// Adjusts the clock until the node stops.
pub(crate) async fn keep_time(duties: Arc<Duties>) {
    let mut ticks = duties.router.ticks(LEAD_EVERY);
    let mut told = false;
    duties.router.spawn(log_time::keep_saving(duties.clone()));
    duties.router.spawn(log_time::keep_returning(duties.clone()));
    if duties.router.nodes().len() <= PEERS_MIN {
        clock::set_synchronized();
    }
    let awaited_news = || async {
        match !clock::is_synchronized() || clock::awaits_peer() {
            true => duties.clocks.news.notified().await,
            false => std::future::pending().await,
        }
    };
    while ticks.next_or(awaited_news()).await {
        let peers = duties.peer_readings();
        // A node that joins may know of only one node, too, but it does not lead.
        if peers.nodes == 1 && duties.membership.leads_meta() {
            clock::stop_learning();
        }
        let led = clock::lead(&peers);
        if led != ClockUpdate::Unread && peers.readings.len() >= PEERS_MIN {
            clock::set_synchronized();
        }
        match led {
            ClockUpdate::Unread | ClockUpdate::Waking => {}
            ClockUpdate::Agrees => told = false,
            ClockUpdate::WallJumped(ahead_ms) => {
                if !std::mem::replace(&mut told, true) {
                    tracing::warn!(
                        ahead_ms,
                        "the wall clock of this machine has jumped, or is wrong; the log time does not follow it. If \
                         the machine slept, it will once the other nodes' clocks agree; else set the clock right. See \
                         `ledgermq cluster log-time`"
                    );
                }
            }
            ClockUpdate::Woke(slept_ms) => {
                told = false;
                tracing::warn!(slept_ms, "this machine slept, or its clock was set; the log time follows");
                duties.router.wake_all_polls();
            }
            ClockUpdate::Returned(by_ms) => {
                told = false;
                tracing::warn!(by_ms, "the wall clock was ahead, and is back; the log time follows");
                duties.router.wake_all_polls();
            }
            ClockUpdate::Corrected(by_ms) if by_ms.unsigned_abs() <= SKEW_MAX_MS => {
                tracing::warn!(
                    by_ms,
                    "the clock of this node was wrong at its start; it starts with its peers' time"
                );
            }
            ClockUpdate::Corrected(by_ms) => {
                tracing::warn!(
                    by_ms,
                    "this machine slept, or its clock was wrong; it follows its peers' clocks"
                );
                duties.router.wake_all_polls();
            }
        }
    }
}
