//! A leader whose disk stalls while its followers work.
//!
//! Without this module, clients get no acknowledgements as long as the stall lasts, and nothing looks like a failure.
//! The leader commits entries, because openraft counts the followers that have them, with or without its own disk. So
//! the followers apply them. It also sends heartbeats, so the followers elect no other leader. But before its own
//! disk has an entry, it does not apply it (rule R1), so it acknowledges nothing.
//!
//! So the leader watches its disk. If the disk stores nothing for [`stall_after`] while the Raft group commits
//! entries, the leader transfers its leadership to the most caught-up follower (see `duties/stall.rs`). The commits
//! prove that other nodes can lead. If all disks are stalled or there is no quorum, nothing is committed, and there
//! is no transfer. A slow disk restarts the time with every sync.
//!
//! A transfer needs no write to the stalled disk, and cannot fail halfway: openraft stops proposals and heartbeats at
//! the same time, so the other nodes elect a leader in any case. The stalled node cannot become leader before its
//! disk works again, because it could not save its vote. Until then openraft's core waits for that vote and cannot
//! tell this node who leads. So new requests are sent to the successor. Those in flight get an unknown outcome, and
//! are repeated there. Reads remain correct: the leader confirms each one with a quorum, which a waiting core cannot
//! do.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use machine::names::NodeId;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::limits::LOG_STALL_MIN;

/// Whether this replica transferred its leadership because of a stall, and to which node.
#[derive(Debug, Default)]
pub struct Stall {
    /// 0: no transfer.
    successor: AtomicU64,
    begun: Notify,
    transfer_count: AtomicU64,
}

impl Stall {
    /// The leader while the disk is stalled.
    pub fn successor(&self) -> Option<NodeId> {
        match self.successor.load(Ordering::Acquire) {
            0 => None,
            id => Some(NodeId(id)),
        }
    }

    /// Starts the stall: from this moment the replica answers no requests.
    pub fn begin(&self, successor: NodeId) {
        self.transfer_count.fetch_add(1, Ordering::Relaxed);
        self.successor.store(successor.0, Ordering::Release);
        self.begun.notify_waiters();
    }

    /// Another node was elected than expected.
    pub fn follow(&self, leader: NodeId) {
        let follows = |current: u64| (current != 0).then_some(leader.0);
        // If the stall has ended meanwhile, the leader comes from Raft again.
        let _ = self.successor.try_update(Ordering::AcqRel, Ordering::Acquire, follows);
    }

    /// Ends the stall: the disk works again.
    pub fn end(&self) {
        self.successor.store(0, Ordering::Release);
    }

    /// Resolves when the stall has started, at once if it already has.
    pub(crate) async fn begins(&self) {
        loop {
            let notified = self.begun.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if self.successor().is_some() {
                return;
            }
            notified.await;
        }
    }

    /// Number of such transfers since the process started.
    pub fn transfer_count(&self) -> u64 {
        self.transfer_count.load(Ordering::Relaxed)
    }
}

/// The state of a log's disk at the last check.
#[derive(Debug, Default)]
pub struct StallWatch {
    /// The last entry on this disk, and the time since when it has stored no other although the Raft group commits.
    held: Option<(Option<u64>, Instant)>,
}

impl StallWatch {
    /// How long this disk has stored nothing while the Raft group was ahead of it. `durable` and `committed` are
    /// indexes of log entries.
    pub fn look(&mut self, durable: Option<u64>, committed: Option<u64>, now: Instant) -> Duration {
        let behind = committed > durable;
        match self.held {
            Some((held, since)) if behind && held == durable => now.duration_since(since),
            _ => {
                self.held = behind.then_some((durable, now));
                Duration::ZERO
            }
        }
    }
}

/// The time without a sync after which a disk is stalled. It follows the election timeout: that setting says how long a
/// leader may be of no use before it is replaced.
pub fn stall_after(election_timeout: Duration) -> Duration {
    LOG_STALL_MIN.max(election_timeout * 4 / 5)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_longer_election_timeout_bears_longer_stalls() {
        assert_eq!([100, 500, 3_000].map(|timeout| stall_after(ms(timeout))), [400, 400, 2_400].map(ms));
    }

    #[test]
    fn a_slow_disk_that_moves_is_no_stall() {
        let (mut watch, begun) = (StallWatch::default(), Instant::now());
        for sync in 0..50 {
            // Each sync takes 200 ms, and the Raft group is always ahead.
            for look in 0..2 {
                let now = begun + ms(sync * 200 + look * 100);
                let lasts = watch.look(Some(sync), Some(sync + 10), now);
                assert!(lasts < LOG_STALL_MIN, "sync {sync}, look {look}: {lasts:?}");
            }
        }
    }

    #[test]
    fn a_disk_that_takes_nothing_while_the_group_commits_stands_still() {
        let (mut watch, begun) = (StallWatch::default(), Instant::now());
        let mut stalled_after = None;
        for look in 0..20 {
            let lasts = watch.look(Some(7), Some(8 + look), begun + ms(look * 100));
            if lasts >= LOG_STALL_MIN {
                stalled_after.get_or_insert(look * 100);
            }
        }
        let stalled_after = stalled_after.expect("no stall was detected");
        assert!(stalled_after <= LOG_STALL_MIN.as_millis() as u64 + 100, "detected after {stalled_after} ms");
        assert_eq!(
            watch.look(Some(8), Some(30), begun + ms(9_000)),
            Duration::ZERO,
            "the disk has stored an entry"
        );
    }

    #[test]
    fn a_group_that_commits_nothing_gives_nothing_to_be_seen() {
        let (mut watch, begun) = (StallWatch::default(), Instant::now());
        for look in 0..20 {
            // Every disk is stalled, or this one has everything.
            assert_eq!(watch.look(Some(7), Some(7), begun + ms(look * 1_000)), Duration::ZERO);
        }
        assert_eq!(watch.look(None, None, begun), Duration::ZERO);
        assert_eq!(watch.look(None, Some(0), begun), Duration::ZERO, "the time starts with the first check");
    }

    #[tokio::test]
    async fn whoever_waits_learns_of_it_and_later_comers_too() {
        let stall = Stall::default();
        stall.follow(NodeId(3));
        assert_eq!(stall.successor(), None, "no leader is stored before a stall");
        {
            let waiting = stall.begins();
            tokio::pin!(waiting);
            assert!(futures::poll!(&mut waiting).is_pending());
            stall.begin(NodeId(2));
            waiting.await;
        }
        stall.begins().await;
        stall.follow(NodeId(3));
        assert_eq!((stall.successor(), stall.transfer_count()), (Some(NodeId(3)), 1));
        stall.end();
        assert_eq!((stall.successor(), stall.transfer_count()), (None, 1));
    }
}
