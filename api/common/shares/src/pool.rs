//! Counts one resource, in total and for each address.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
// A task that begins to wait must see a release, or be seen by it.
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// The tasks of one address that wait for room, by their amounts and then by their arrival.
type Line = BTreeMap<(usize, usize), Arc<Notify>>;

/// The amount that one address has of one pool.
#[derive(Debug, Default)]
pub struct Count {
    held: AtomicUsize,
    line: Mutex<Line>,
}

impl Count {
    /// The amount in use.
    pub fn held(&self) -> usize {
        self.held.load(SeqCst)
    }

    fn line(&self) -> MutexGuard<'_, Line> {
        self.line.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A limited resource. A caller must release each amount that it has reserved.
#[derive(Debug, Default)]
pub struct Pool {
    total: AtomicUsize,
    bound: usize,
    share: usize,
    /// See [`Pool::lent`].
    lent_bound: Option<usize>,
    /// Signals that a share or the limit is no longer overdrawn.
    repaid: Notify,
    /// Signals each release, while `waiting` is above 0.
    freed: Notify,
    waiting: AtomicUsize,
    arrivals: AtomicUsize,
}

impl Pool {
    /// One address may have `share_percent` of `bound`, and at least 1.
    pub fn new(bound: usize, share_percent: u8) -> Pool {
        let share = (bound.saturating_mul(share_percent.into()) / 100).clamp(1, bound.max(1));
        Pool { bound, share, ..Pool::default() }
    }

    /// Lets one address use all of the limit. The shares of other addresses then come on top, up to `times` the limit.
    #[must_use]
    pub fn lent(self, times: usize) -> Pool {
        Pool { lent_bound: Some(self.bound * times), ..self }
    }

    /// The amount in use by all addresses.
    pub fn held(&self) -> usize {
        self.total.load(SeqCst)
    }

    /// The amount that an address may still take within its share.
    pub fn room(&self, mine: &Count) -> usize {
        self.bound.saturating_sub(self.held()).min(self.share.saturating_sub(mine.held.load(SeqCst)))
    }

    /// Takes an amount. Returns `false` and takes nothing if a limit is reached.
    pub fn take(&self, mine: &Count, amount: usize) -> bool {
        if self.lent_bound.is_some() && add(&self.total, amount, self.bound) {
            mine.held.fetch_add(amount, SeqCst);
            return true;
        }
        let bound = self.lent_bound.unwrap_or(self.bound);
        // The first look spares the release below, which would wake the very task that has found no room.
        if self.held().saturating_add(amount) > bound || !add(&mine.held, amount, self.share) {
            return false;
        }
        let is_taken = add(&self.total, amount, bound);
        if !is_taken {
            self.subtract(&mine.held, amount, self.share);
            self.signal_release();
        }
        is_taken
    }

    /// Waits for room, and takes an amount. Nothing is taken if the future is dropped.
    ///
    /// A release wakes one task of each address, however many wait: if its smallest amount does not fit, no other one does.
    pub async fn until_taken(&self, mine: &Count, amount: usize) {
        let place = Place::enter(self, mine, amount);
        loop {
            // Created before the look, so that no signal between the two is lost.
            let freed = self.freed.notified();
            if self.take(mine, amount) {
                return;
            }
            if place.is_first() { freed.await } else { place.turn.notified().await }
        }
    }

    /// Takes an amount, even beyond the limits.
    pub fn take_anyway(&self, mine: &Count, amount: usize) {
        mine.held.fetch_add(amount, SeqCst);
        self.total.fetch_add(amount, SeqCst);
    }

    /// Releases an amount that the address has taken.
    pub fn give_back(&self, mine: &Count, amount: usize) {
        self.subtract(&mine.held, amount, self.share);
        self.subtract(&self.total, amount, self.bound);
        self.signal_release();
    }

    /// Whether at most `times` the share of an address, and `times` the limit, are in use.
    pub fn is_within(&self, mine: &Count, times: usize) -> bool {
        mine.held.load(SeqCst) <= self.share.saturating_mul(times)
            && self.held() <= self.bound.saturating_mul(times)
    }

    /// Waits until neither the share of an address nor the limit is overdrawn.
    pub async fn until_within(&self, mine: &Count) {
        loop {
            let repaid = self.repaid.notified();
            if self.is_within(mine, 1) {
                return;
            }
            repaid.await;
        }
    }

    fn subtract(&self, count: &AtomicUsize, amount: usize, bound: usize) {
        let before = count.fetch_sub(amount, SeqCst);
        if before > bound && before - amount <= bound {
            self.repaid.notify_waiters();
        }
    }

    fn signal_release(&self) {
        if self.waiting.load(SeqCst) > 0 {
            self.freed.notify_waiters();
        }
    }
}

/// Adds an amount if the sum stays within the limit.
fn add(count: &AtomicUsize, amount: usize, bound: usize) -> bool {
    count.try_update(SeqCst, SeqCst, |held| held.checked_add(amount).filter(|sum| *sum <= bound)).is_ok()
}

/// The place of a task in the line of its address. The next task gets its turn when this is dropped.
struct Place<'a> {
    pool: &'a Pool,
    mine: &'a Count,
    key: (usize, usize),
    turn: Arc<Notify>,
}

impl<'a> Place<'a> {
    fn enter(pool: &'a Pool, mine: &'a Count, amount: usize) -> Place<'a> {
        let (key, turn) = ((amount, pool.arrivals.fetch_add(1, SeqCst)), Arc::new(Notify::new()));
        pool.waiting.fetch_add(1, SeqCst);
        mine.line().insert(key, turn.clone());
        Place { pool, mine, key, turn }
    }

    fn is_first(&self) -> bool {
        self.mine.line().keys().next() == Some(&self.key)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.pool.waiting.fetch_sub(1, SeqCst);
        let mut line = self.mine.line();
        line.remove(&self.key);
        if let Some(next) = line.values().next() {
            next.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Wake, Waker};

    use futures::future::BoxFuture;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    /// A task that has found no room.
    struct Waiter<'a>(BoxFuture<'a, ()>, Arc<Wakes>);

    impl<'a> Waiter<'a> {
        fn new(pool: &'a Pool, mine: &'a Count, amount: usize) -> Waiter<'a> {
            let mut waiter = Waiter(Box::pin(pool.until_taken(mine, amount)), Arc::default());
            assert!(!waiter.poll());
            waiter
        }

        fn poll(&mut self) -> bool {
            self.0.as_mut().poll(&mut Context::from_waker(&Waker::from(self.1.clone()))).is_ready()
        }

        /// `None` if nothing has woken it; otherwise whether it has its amount.
        fn run(&mut self) -> Option<bool> {
            (self.1.0.swap(0, SeqCst) > 0).then(|| self.poll())
        }
    }

    #[test]
    fn a_release_wakes_only_the_smallest_amount_of_an_address() {
        let (pool, mine) = (Pool::new(20, 50), Count::default());
        assert!(pool.take(&mine, 10));
        let [mut small, mut middle, mut large] = [1, 4, 5].map(|amount| Waiter::new(&pool, &mine, amount));
        assert_eq!([small.run(), middle.run(), large.run()], [None; 3]);
        pool.give_back(&mine, 2);
        assert_eq!([middle.run(), large.run(), small.run()], [None, None, Some(true)]);
        assert_eq!([middle.run(), large.run()], [Some(false), None]);
        pool.give_back(&mine, 9);
        drop(middle);
        assert_eq!(large.run(), Some(true), "a cancelled task must wake the next one");
        assert_eq!((pool.held(), pool.waiting.load(SeqCst), mine.line().len()), (5, 0, 0));
    }

    #[test]
    fn a_release_of_another_address_ends_a_wait_for_the_limit() {
        let (pool, mine, other) = (Pool::new(10, 100), Count::default(), Count::default());
        assert!(pool.take(&other, 10));
        let [mut large, mut small] = [9, 1].map(|amount| Waiter::new(&pool, &mine, amount));
        assert_eq!([large.run(), small.run()], [None; 2]);
        pool.give_back(&other, 1);
        assert_eq!([large.run(), small.run(), large.run()], [Some(false), Some(true), Some(false)]);
        pool.give_back(&other, 9);
        assert_eq!(large.run(), Some(true));
    }
}
