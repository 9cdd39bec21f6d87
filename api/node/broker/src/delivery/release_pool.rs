//! Bounds the releases of undelivered messages that wait for a leader, and repeats those of renewed leases.
//!
//! A lease ends by itself while no leader renews it. But a leader that hung can execute a receive long after its call has ended, and
//! a leader that this node cannot reach still renews leases. So the release of a renewed lease must outlast such an outage.

use std::sync::Arc;
use std::time::Duration;

use machine::limits::RENEWAL_MS_MAX;
use machine::request::{ChangeKind, RequestError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use crate::limits::{RELEASES_MAX, UNDELIVERED_RELEASE_PAUSE, UNDELIVERED_RELEASE_TIMEOUT};

/// The places of waiting releases.
pub struct ReleasePool {
    /// For the first try of a release whose broker group has no leader.
    first: Arc<Semaphore>,
    /// For the later tries. They are apart, so that a long outage leaves room for the elections of other broker groups.
    later: Semaphore,
    /// The time between two looks for a leader.
    pause: Duration,
}

impl Default for ReleasePool {
    fn default() -> ReleasePool {
        ReleasePool {
            first: Arc::new(Semaphore::new(RELEASES_MAX)),
            later: Semaphore::new(RELEASES_MAX),
            pause: UNDELIVERED_RELEASE_PAUSE,
        }
    }
}

impl ReleasePool {
    /// A place for a first try. A fixed lease ends by itself, so half of the places stay free for renewed leases.
    pub fn place(&self, is_renewed: bool) -> Option<OwnedSemaphorePermit> {
        if !is_renewed && self.first.available_permits() <= RELEASES_MAX / 2 {
            return None;
        }
        self.first.clone().try_acquire_owned().ok()
    }

    /// Tries `release` with the change `first` and a deadline, and keeps `place` meanwhile. Repeats a failed release with the change
    /// `later`, if there is one, whenever `is_due` holds, for as long as a lease can be renewed.
    ///
    /// # Errors
    /// The error of the last try.
    pub async fn run<F: Future<Output = Result<(), RequestError>>>(
        &self,
        place: impl Send,
        first: ChangeKind,
        later: Option<ChangeKind>,
        is_due: impl Fn() -> bool,
        release: impl Fn(ChangeKind, Instant) -> F,
    ) -> Result<(), RequestError> {
        let mut result = release(first, Instant::now() + UNDELIVERED_RELEASE_TIMEOUT).await;
        drop(place);
        let Some(later) = later.filter(|_| !is_final(&result)) else { return result };
        let Ok(_place) = self.later.try_acquire() else { return result };
        let until = Instant::now() + Duration::from_millis(RENEWAL_MS_MAX);
        while !is_final(&result) && Instant::now() < until {
            sleep(self.pause).await;
            if is_due() {
                result = release(later, Instant::now() + UNDELIVERED_RELEASE_TIMEOUT).await;
            }
        }
        result
    }
}

fn is_final(result: &Result<(), RequestError>) -> bool {
    matches!(result, Ok(()) | Err(RequestError::Rejected(_) | RequestError::Stopping))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;
    use std::iter::from_fn;

    use futures::FutureExt;
    use machine::names::RaftGroupId;
    use machine::request::ChangeKind::{Postpones, Withdraws};

    use super::*;

    fn no_leader() -> Result<(), RequestError> {
        Err(RequestError::NoLeader { group: RaftGroupId(1) })
    }

    #[test]
    fn fixed_leases_leave_half_of_the_places_to_renewed_ones() {
        let pool = ReleasePool::default();
        let fixed: Vec<_> = from_fn(|| pool.place(false)).collect();
        let renewed: Vec<_> = from_fn(|| pool.place(true)).collect();
        assert_eq!((fixed.len(), renewed.len()), (RELEASES_MAX / 2, RELEASES_MAX / 2));
        drop(fixed);
        assert!(pool.place(true).is_some());
    }

    #[tokio::test]
    async fn the_release_of_a_renewed_lease_is_repeated_when_a_leader_returns() {
        let pool = ReleasePool { pause: Duration::ZERO, ..ReleasePool::default() };
        let (looks, tries) = (Cell::new(0), Cell::new(0));
        let is_led = || looks.replace(looks.get() + 1) >= 3;
        let release = |kind: ChangeKind, _: Instant| {
            let is_first = tries.replace(tries.get() + 1) == 0;
            assert_eq!(kind, if is_first { Postpones } else { Withdraws });
            ready(if is_first { no_leader() } else { Ok(()) })
        };
        assert_eq!(pool.run(pool.place(true), Postpones, Some(Withdraws), is_led, release).await, Ok(()));
        assert_eq!((looks.get(), tries.get()), (4, 2));
    }

    #[tokio::test]
    async fn only_a_limited_number_of_releases_wait_after_their_first_try() {
        let pool = ReleasePool::default();
        let run = |is_renewed: bool| {
            let later = is_renewed.then_some(Withdraws);
            Box::pin(pool.run(pool.place(is_renewed), Postpones, later, || false, |_, _| ready(no_leader())))
        };
        assert_eq!(run(false).now_or_never(), Some(no_leader()), "a fixed lease ends by itself");
        let mut waiting: Vec<_> = (0..RELEASES_MAX).map(|_| run(true)).collect();
        assert!(waiting.iter_mut().all(|release| release.now_or_never().is_none()));
        assert_eq!(pool.first.available_permits(), RELEASES_MAX);
        assert_eq!(run(true).now_or_never(), Some(no_leader()));
    }
}
