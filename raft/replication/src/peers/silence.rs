//! Tells a lost machine from a busy node.
//!
//! A leader and its followers hear from each other at every heartbeat. Silence alone proves little: a node without processor time
//! is silent, too. But the kernel of a busy node still answers a new TCP connection, and a machine without power or network does
//! not. So a lost machine is known in a fraction of the election timeout, and load causes no election.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use crate::limits::{KNOCKS_MAX, SILENCES_EXAMINED_MAX};

/// When the machine of a peer counts as lost.
#[derive(Clone, Copy, Debug)]
pub struct Silence {
    /// After this time without a heartbeat or an answer, this node *knocks*: it opens a connection to the peer's port.
    pub allowed: Duration,
    /// The time that the machine has for an answer.
    pub knock_wait: Duration,
}

impl Silence {
    /// The times for heartbeats at this interval.
    pub fn of(heartbeat: Duration) -> Silence {
        Silence { allowed: heartbeat * 5 / 4, knock_wait: heartbeat / 2 }
    }

    /// Resolves when a peer has become silent, and its machine does not answer. `heard` returns its last sign of life.
    ///
    /// `news` may resolve when there is a new one. The timer is then set again before it ends, and does not wake an idle node.
    pub(super) async fn until_lost<N, K>(
        self,
        heard: impl Fn() -> Option<Instant>,
        news: impl Fn() -> N,
        knock: impl Fn() -> K,
    ) where
        N: Future<Output = ()>,
        K: Future<Output = io::Result<()>>,
    {
        // Two followers send each other no heartbeats, so a silence may be normal.
        let (mut last, mut silences_left) = (None, 0);
        let mut due = Instant::now() + self.allowed;
        loop {
            // Before `heard` is read, so that no news is missed.
            let news = news();
            let newest = heard();
            if let Some(at) = newest.filter(|_| newest != last) {
                (last, silences_left, due) = (newest, SILENCES_EXAMINED_MAX, at + self.allowed);
            }
            if Instant::now() < due {
                let _ = timeout_at(due, news).await;
                continue;
            }
            if silences_left == 0 {
                due = Instant::now() + self.allowed * SILENCES_EXAMINED_MAX;
                continue;
            }
            silences_left -= 1;
            if !self.is_answered(&knock).await && heard() == last {
                return;
            }
            due = Instant::now() + self.allowed;
        }
    }

    /// Resolves when the peer is heard again, or its machine answers. That is sooner than a connection recovers from lost packets.
    pub(super) async fn until_back<K>(self, heard: impl Fn() -> Option<Instant>, knock: impl Fn() -> K)
    where
        K: Future<Output = io::Result<()>>,
    {
        let last = heard();
        while heard() == last && !self.is_answered(&knock).await {}
    }

    /// Knocks several times: a packet may be lost, and a pause of this process uses up only one part of the wait.
    async fn is_answered<K: Future<Output = io::Result<()>>>(self, knock: impl Fn() -> K) -> bool {
        let mut knocks = FuturesUnordered::new();
        for _ in 0..KNOCKS_MAX {
            knocks.push(knock());
            let answered = async {
                while let Some(result) = knocks.next().await {
                    if !result.is_err_and(|error| is_unreachable(&error)) {
                        return;
                    }
                }
                std::future::pending().await
            };
            if timeout(self.knock_wait / KNOCKS_MAX, answered).await.is_ok() {
                return true;
            }
        }
        false
    }
}

/// Any other error is an answer of the machine, or a fault of this node, such as too many open files.
fn is_unreachable(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::TimedOut)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, ready};

    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(20);
    /// Far more than all knocks of one silence need.
    const WATCHED: Duration = Duration::from_secs(1);

    async fn is_lost<K>(within: Duration, heard: impl Fn() -> Option<Instant>, knock: impl Fn() -> K) -> bool
    where
        K: Future<Output = io::Result<()>>,
    {
        timeout(within, Silence::of(HEARTBEAT).until_lost(heard, pending, knock)).await.is_ok()
    }

    #[tokio::test]
    async fn a_machine_that_does_not_answer_is_lost_only_after_its_last_heartbeat() {
        let last = Instant::now() + 7 * HEARTBEAT;
        assert!(is_lost(60 * WATCHED, || Some(last.min(Instant::now())), pending).await);
        assert!(Instant::now() > last + HEARTBEAT);
        let no_route = || ready(Err(ErrorKind::HostUnreachable.into()));
        assert!(is_lost(60 * WATCHED, || Some(last), no_route).await);
    }

    #[tokio::test]
    async fn a_busy_node_is_not_lost_and_is_soon_left_alone() {
        let (last, knocks) = (Instant::now(), Cell::new(0));
        let answer = || {
            knocks.set(knocks.get() + 1);
            ready(Ok(()))
        };
        assert!(!is_lost(WATCHED, || Some(last), answer).await);
        assert!(knocks.get() <= SILENCES_EXAMINED_MAX, "{knocks:?}");
    }

    #[tokio::test]
    async fn neither_a_lost_packet_nor_a_fault_of_this_node_loses_a_machine() {
        let (last, drops) = (Instant::now(), Cell::new(true));
        let every_second = || {
            let is_dropped = drops.replace(!drops.get());
            async move { if is_dropped { pending().await } else { Ok(()) } }
        };
        assert!(!is_lost(WATCHED, || Some(last), every_second).await);
        let no_socket = || ready(Err(io::Error::other("too many open files")));
        assert!(!is_lost(WATCHED, || Some(last), no_socket).await);
    }

    #[tokio::test]
    async fn a_machine_is_back_with_its_first_answer() {
        let knocks = Cell::new(0);
        let tenth = || {
            let is_answered = knocks.replace(knocks.get() + 1) == 9;
            async move { if is_answered { Ok(()) } else { pending().await } }
        };
        Silence::of(HEARTBEAT).until_back(|| None, tenth).await;
        assert_eq!(knocks.get(), 10);
    }

    #[tokio::test]
    async fn news_end_the_long_wait_for_a_peer_that_owed_no_heartbeat() {
        let (silence, began) = (Silence::of(WATCHED), Instant::now());
        let (last, news) = (Cell::new(None), tokio::sync::Notify::new());
        let one_heartbeat = async {
            tokio::time::sleep(silence.allowed + HEARTBEAT).await;
            last.set(Some(Instant::now()));
            news.notify_waiters();
        };
        tokio::join!(silence.until_lost(|| last.get(), || news.notified(), pending), one_heartbeat);
        assert!(began.elapsed() < silence.allowed * (1 + SILENCES_EXAMINED_MAX));
    }

    #[tokio::test]
    async fn a_peer_that_owes_no_heartbeat_is_not_lost() {
        assert!(!is_lost(WATCHED, || None, pending).await);
    }
}
