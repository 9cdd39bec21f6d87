//! The clocks of the other nodes: see [`crate::clock`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use machine::names::NodeId;
use proto::peer::HelloResponse;
use tokio::sync::Notify;

use crate::clock::{self, Jump, Jumps, LEAD_EVERY, Reading};

/// A peer's reading is used for this number of rounds.
const READING_ROUNDS: u32 = 5;

/// The last clock readings of the peers.
#[derive(Clone, Default)]
pub struct PeerClocks {
    // Each peer's watch updates them once a second. Never locked across an await.
    readings: Arc<Mutex<BTreeMap<NodeId, Reading>>>,
    /// Notified of each new reading.
    pub news: Arc<Notify>,
}

impl PeerClocks {
    /// Stores a new reading from a peer.
    pub(crate) fn heard(&self, peer: NodeId, news: &HelloResponse) {
        let steps = news.jumps.iter().map(|jump| Jump { from_ms: jump.from_ms, to_ms: jump.to_ms });
        let jumps = (!news.jumps.is_empty()).then(|| Jumps::of(steps));
        let reading = Reading::new(news.clock_ms, news.wall_clock_ms, jumps);
        self.readings.lock().unwrap_or_else(PoisonError::into_inner).insert(peer, reading);
        // A new node can lead before the next update of its clock.
        clock::learn_jump(&self.fresh().into_values().collect::<Vec<_>>());
        self.news.notify_one();
    }

    /// The recent readings.
    pub fn fresh(&self) -> BTreeMap<NodeId, Reading> {
        let all = self.readings.lock().unwrap_or_else(PoisonError::into_inner);
        let fresh = all.iter().filter(|(_, reading)| reading.age() <= LEAD_EVERY * READING_ROUNDS);
        fresh.map(|(id, reading)| (*id, reading.clone())).collect()
    }
}
