//! Limits the resources that callers use on a node (rule R9), in total and for each address.
//!
//! Everything that a caller can make this node store is counted here, and has a limit. One address may use only a share of each
//! limit, so that it leaves room for others. IPv6 addresses count by their /64 network: its owner has all addresses in it.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use machine::request::RequestError;
use shares::{Addresses, Count, Pool};
use wire::edge_limits::EdgeLimits;

use super::Peer;
use super::bucket::Bucket;
use crate::Fault;
use crate::limits::{READ_BYTES_MAX, RECORD_BYTES_MAX, SMALL_BATCH_MAX};

pub use super::resources::{LIMITED_RESOURCES, LimitedResource};

/// The resources of one address. All its connections share this value.
#[derive(Debug, Default)]
pub struct AddressUsage {
    counts: [Count; LIMITED_RESOURCES.len()],
    log_lines: Mutex<Bucket>,
    suppressed: AtomicU64,
    misbehaviour: Mutex<Misbehaviour>,
}

/// The connections of an address that this node closed for their behaviour, and the end of its blocked time.
#[derive(Debug, Default)]
struct Misbehaviour {
    allowed: Bucket,
    blocked_until: Option<Instant>,
}

impl AddressUsage {
    /// Records that this node closed a connection for its behaviour. An address that repeats this is blocked for a while:
    /// opening connections costs it nothing, but costs the node work until it closes them.
    pub fn misbehaved(&self) {
        let mut misbehaviour = self.misbehaviour.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if !misbehaviour.allowed.take_at(now, DISCONNECT_TOKENS, DISCONNECTS_BURST * DISCONNECT_TOKENS, 1) {
            misbehaviour.blocked_until = Some(now + BLOCKED_FOR);
        }
    }

    /// Whether the address is blocked now.
    fn is_blocked(&self) -> bool {
        let misbehaviour = self.misbehaviour.lock().unwrap_or_else(PoisonError::into_inner);
        misbehaviour.blocked_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether the log may have another line about this address. `Some` has the number of suppressed lines since the last one.
    /// This keeps an address with many refusals from filling the disk.
    pub fn may_log(&self) -> Option<u64> {
        let mut log_lines = self.log_lines.lock().unwrap_or_else(PoisonError::into_inner);
        match log_lines.take(1, LOG_LINES_BURST, LOG_LINES_PER_SECOND) {
            true => Some(self.suppressed.swap(0, Ordering::Relaxed)),
            false => {
                self.suppressed.fetch_add(1, Ordering::Relaxed);
                None
            }
        }
    }
}

/// Such connections that an address may have at once; then one every ten seconds.
const DISCONNECTS_BURST: u32 = 8;
const DISCONNECT_TOKENS: u32 = 10;
/// Time for which an address beyond that is blocked.
const BLOCKED_FOR: Duration = Duration::from_secs(10);

/// Log lines about one address: a burst, and then a rate.
const LOG_LINES_BURST: u32 = 10;
const LOG_LINES_PER_SECOND: u32 = 1;

/// The resources of all callers.
#[derive(Debug)]
pub struct ResourceUsage {
    pools: [Pool; LIMITED_RESOURCES.len()],
    refused: [AtomicU64; LIMITED_RESOURCES.len()],
    holders: Addresses<AddressUsage>,
}

/// A used amount of a resource. It is released when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    usage: Arc<ResourceUsage>,
    holder: Arc<AddressUsage>,
    what: LimitedResource,
    amount: usize,
}

impl ResourceUsage {
    /// Creates the counters; nothing is in use.
    pub fn new(limits: &EdgeLimits) -> Arc<ResourceUsage> {
        Arc::new(ResourceUsage {
            pools: LIMITED_RESOURCES.map(|what| what.pool(limits)),
            refused: Default::default(),
            holders: Addresses::new(limits.connections, AddressUsage::is_blocked),
        })
    }

    /// The usage of an address.
    pub fn holder(&self, address: IpAddr) -> Arc<AddressUsage> {
        self.holders.of(address)
    }

    /// Reserves an amount for this address. `None`, and a counted refusal, if its share or the total limit is reached.
    pub fn take(
        self: &Arc<Self>,
        holder: &Arc<AddressUsage>,
        what: LimitedResource,
        amount: usize,
    ) -> Option<Reservation> {
        let mut taken = Reservation { usage: self.clone(), holder: holder.clone(), what, amount: 0 };
        taken.grow(amount).then_some(taken)
    }

    /// As [`ResourceUsage::take`], but waits for room.
    pub async fn until_taken(
        self: &Arc<Self>,
        holder: &Arc<AddressUsage>,
        what: LimitedResource,
        amount: usize,
    ) -> Reservation {
        self.pools[what as usize].until_taken(&holder.counts[what as usize], amount).await;
        Reservation { usage: self.clone(), holder: holder.clone(), what, amount }
    }

    /// As [`ResourceUsage::take`], for a caller that may be connected to another node. Callers without a known address share one.
    pub fn take_for(
        self: &Arc<Self>,
        source: Option<IpAddr>,
        what: LimitedResource,
        amount: usize,
    ) -> Option<Reservation> {
        self.take(&self.holder(source.unwrap_or(Ipv4Addr::UNSPECIFIED.into())), what, amount)
    }

    /// Reserves an amount for a caller, until the returned value is dropped.
    ///
    /// # Errors
    /// [`RequestError::Overloaded`] when the share of the caller's address or the total limit is reached.
    pub fn reserve(
        self: &Arc<Self>,
        peer: Option<&Peer>,
        what: LimitedResource,
        amount: usize,
    ) -> Result<Reservation, Fault> {
        let taken = self.take(&self.holder_of(peer), what, amount);
        taken.ok_or_else(|| RequestError::Overloaded(what.exhausted()).into())
    }

    /// The number of messages of any size that a caller may request now: as many of the largest size as fit into its remaining
    /// limit for unread bytes, from 1 to [`SMALL_BATCH_MAX`]. Further messages must fit into [`ResourceUsage::read_bytes`].
    ///
    /// # Errors
    /// [`RequestError::Overloaded`] when the limit is reached.
    pub fn messages_unread(&self, peer: Option<&Peer>) -> Result<i32, Fault> {
        match self.room(&self.holder_of(peer), LimitedResource::AnswerBytes) {
            0 => Err(RequestError::Overloaded(LimitedResource::AnswerBytes.exhausted()).into()),
            room => Ok((room / RECORD_BYTES_MAX).clamp(1, SMALL_BATCH_MAX as usize) as i32),
        }
    }

    /// The bytes of records that one read of a caller may take now, from 1 to [`READ_BYTES_MAX`]. Call it after the read has
    /// reserved its long poll. No read reserves bytes while it waits, so the reads of an address divide its remaining limit.
    ///
    /// # Errors
    /// [`RequestError::Overloaded`] when the limit for unread bytes is reached.
    pub fn read_bytes(&self, peer: Option<&Peer>) -> Result<usize, Fault> {
        let holder = self.holder_of(peer);
        let reads = holder.counts[LimitedResource::LongPolls as usize].held().max(1);
        match self.room(&holder, LimitedResource::AnswerBytes) {
            0 => Err(RequestError::Overloaded(LimitedResource::AnswerBytes.exhausted()).into()),
            room => Ok((room / reads).clamp(1, READ_BYTES_MAX)),
        }
    }

    /// The usage of a caller's address.
    pub(crate) fn holder_of(&self, peer: Option<&Peer>) -> Arc<AddressUsage> {
        match peer {
            Some(peer) => peer.holder.clone(),
            None => self.holder(Ipv4Addr::UNSPECIFIED.into()),
        }
    }

    /// Reserves a connection; `None` for a blocked address.
    pub fn take_connection(self: &Arc<Self>, holder: &Arc<AddressUsage>) -> Option<Reservation> {
        if holder.is_blocked() {
            self.count_refusal(LimitedResource::Connections);
            return None;
        }
        self.take(holder, LimitedResource::Connections, 1)
    }

    /// As [`ResourceUsage::take`], but without a limit: for amounts that are counted before they grow.
    pub fn keep(
        self: &Arc<Self>,
        holder: &Arc<AddressUsage>,
        what: LimitedResource,
        amount: usize,
    ) -> Reservation {
        let mut kept = Reservation { usage: self.clone(), holder: holder.clone(), what, amount: 0 };
        kept.add_anyway(amount);
        kept
    }

    /// The amount that this address may still reserve. 0 counts as a refusal.
    pub fn room(&self, holder: &AddressUsage, what: LimitedResource) -> usize {
        let room = self.pools[what as usize].room(&holder.counts[what as usize]);
        if room == 0 {
            self.count_refusal(what);
        }
        room
    }

    /// The amount in use by all addresses.
    pub fn held(&self, what: LimitedResource) -> usize {
        self.pools[what as usize].held()
    }

    /// Refusals since the start of the process.
    pub fn refused(&self, what: LimitedResource) -> u64 {
        self.refused[what as usize].load(Ordering::Relaxed)
    }

    fn count_refusal(&self, what: LimitedResource) {
        self.refused[what as usize].fetch_add(1, Ordering::Relaxed);
    }
}

impl Reservation {
    /// Reserves more. Returns `false` and reserves nothing if a limit is reached.
    pub fn grow(&mut self, amount: usize) -> bool {
        if !self.pool().take(self.count(), amount) {
            self.usage.count_refusal(self.what);
            return false;
        }
        self.amount += amount;
        true
    }

    /// Grows or shrinks to this amount. Returns `false` and changes nothing if a limit is reached.
    pub fn resize(&mut self, amount: usize) -> bool {
        self.shrink(self.amount.saturating_sub(amount));
        amount == self.amount || self.grow(amount - self.amount)
    }

    /// Reserves more, even beyond the limits, unless more than `times` one of them is in use already.
    pub fn overdraw(&mut self, amount: usize, times: usize) -> bool {
        if !self.is_within(times) {
            self.usage.count_refusal(self.what);
            return false;
        }
        self.add_anyway(amount);
        true
    }

    /// Whether at most `times` the share of its address, and `times` the total limit, are in use.
    pub fn is_within(&self, times: usize) -> bool {
        self.pool().is_within(self.count(), times)
    }

    /// Waits until neither the share of its address nor the total limit is overdrawn.
    pub async fn until_within(&self) {
        self.pool().until_within(self.count()).await;
    }

    /// Moves an amount to a new reservation. The part that this one lacks is added without a limit.
    #[must_use]
    pub fn split_off(&mut self, amount: usize) -> Reservation {
        self.add_anyway(amount.saturating_sub(self.amount));
        self.amount -= amount;
        Reservation { usage: self.usage.clone(), holder: self.holder.clone(), what: self.what, amount }
    }

    /// The usage of all callers, and that of its address. A borrow spares the reference counts that all threads share.
    pub fn counted_in(&self) -> (&Arc<ResourceUsage>, &Arc<AddressUsage>) {
        (&self.usage, &self.holder)
    }

    /// The reserved amount.
    pub fn amount(&self) -> usize {
        self.amount
    }

    fn pool(&self) -> &Pool {
        &self.usage.pools[self.what as usize]
    }

    fn count(&self) -> &Count {
        &self.holder.counts[self.what as usize]
    }

    fn add_anyway(&mut self, amount: usize) {
        if amount > 0 {
            self.pool().take_anyway(self.count(), amount);
            self.amount += amount;
        }
    }

    /// Releases an amount, or all if there is less.
    pub fn shrink(&mut self, amount: usize) {
        let amount = amount.min(self.amount);
        if amount == 0 {
            return;
        }
        self.pool().give_back(self.count(), amount);
        self.amount -= amount;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(self.amount);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn usage(connections: usize, share_percent: u8) -> Arc<ResourceUsage> {
        let limits =
            EdgeLimits { connections, address_share_percent: share_percent, ..EdgeLimits::default() };
        ResourceUsage::new(&limits)
    }

    fn holder(usage: &ResourceUsage, address: &str) -> Arc<AddressUsage> {
        usage.holder(address.parse().unwrap())
    }

    #[test]
    fn one_address_leaves_room_for_others() {
        let usage = usage(10, 60);
        let (one, other) = (holder(&usage, "10.0.0.1"), holder(&usage, "10.0.0.2"));
        let take = |holder: &Arc<AddressUsage>| usage.take(holder, LimitedResource::Connections, 1);
        let ones: Vec<_> = std::iter::from_fn(|| take(&one)).collect();
        assert_eq!((ones.len(), usage.refused(LimitedResource::Connections)), (6, 1));
        let others: Vec<_> = std::iter::from_fn(|| take(&other)).collect();
        assert_eq!((others.len(), usage.held(LimitedResource::Connections)), (4, 10));
        drop(ones);
        assert_eq!(usage.held(LimitedResource::Connections), 4);
        assert!(take(&other).is_some() && take(&one).is_some());
    }

    #[test]
    fn no_address_takes_any_resource_from_all_others() {
        let usage = usage(10, 50);
        for what in LIMITED_RESOURCES {
            let bound = what.bound(&EdgeLimits { connections: 10, ..EdgeLimits::default() });
            let take = |last: u8, amount| usage.take_for(Some([10, 0, 0, last].into()), what, amount);
            let mut held = vec![take(1, if what.is_lent() { bound } else { bound / 2 })];
            assert!(take(1, 1).is_none(), "{what:?}");
            held.push(take(2, bound / 2));
            assert!(take(2, 1).is_none(), "{what:?}");
            held.extend(what.is_lent().then(|| take(3, bound / 2)));
            assert!(held.iter().all(Option::is_some) && take(4, 1).is_none(), "{what:?}");
            drop(held);
            assert_eq!(usage.held(what), 0, "{what:?}");
        }
    }

    #[test]
    fn a_wait_for_room_ends_when_the_share_and_the_limit_are_repaid() {
        let usage = usage(10, 50);
        let keep =
            |address, amount| usage.keep(&holder(&usage, address), LimitedResource::Connections, amount);
        for (address, amount) in [("10.0.0.1", 7), ("10.0.0.2", 12)] {
            let (mine, mut overdrawn) = (keep("10.0.0.1", 0), keep(address, amount));
            let mut waiting = Box::pin(mine.until_within());
            for _ in 0..2 {
                assert!(waiting.as_mut().now_or_never().is_none(), "{address}");
                overdrawn.shrink(1);
            }
            assert!(waiting.now_or_never().is_some(), "{address}");
        }
    }

    #[test]
    fn what_grows_is_given_back_as_a_whole() {
        let limits = EdgeLimits { request_bytes: 100, address_share_percent: 100, ..EdgeLimits::default() };
        let usage = ResourceUsage::new(&limits);
        let holder = holder(&usage, "::1");
        let mut taken = usage.take(&holder, LimitedResource::RequestBytes, 40).unwrap();
        assert!(taken.grow(60) && !taken.grow(1));
        assert_eq!(
            (usage.held(LimitedResource::RequestBytes), usage.room(&holder, LimitedResource::RequestBytes)),
            (100, 0)
        );
        taken.shrink(30);
        assert_eq!(usage.room(&holder, LimitedResource::RequestBytes), 30);
        let kept = usage.keep(&holder, LimitedResource::RequestBytes, 50);
        assert_eq!(usage.held(LimitedResource::RequestBytes), 120, "`keep` may exceed the limit");
        drop((taken, kept));
        assert_eq!(
            (usage.held(LimitedResource::RequestBytes), usage.refused(LimitedResource::RequestBytes)),
            (0, 2)
        );
    }

    #[test]
    fn a_network_of_one_owner_is_one_address() {
        let usage = usage(10, 50);
        let same = |one, other| Arc::ptr_eq(&holder(&usage, one), &holder(&usage, other));
        let _here = [holder(&usage, "2001:db8::1"), holder(&usage, "10.0.0.1")];
        assert!(same("2001:db8::1", "2001:db8::ffff:1") && same("10.0.0.1", "::ffff:10.0.0.1"));
        assert!(!same("2001:db8::1", "2001:db8:0:1::1") && !same("10.0.0.1", "10.0.0.2"));
    }

    #[test]
    fn who_is_cut_again_and_again_is_shut_out() {
        let holder = AddressUsage::default();
        for _ in 0..DISCONNECTS_BURST {
            holder.misbehaved();
        }
        assert!(!holder.is_blocked());
        holder.misbehaved();
        assert!(holder.is_blocked());

        let (usage, holder) = (usage(10, 100), Arc::new(holder));
        assert!(usage.take_connection(&holder).is_none());
        assert_eq!(
            (usage.held(LimitedResource::Connections), usage.refused(LimitedResource::Connections)),
            (0, 1)
        );
    }

    #[test]
    fn who_is_refused_on_and_on_does_not_fill_the_log() {
        let holder = AddressUsage::default();
        let log_lines: Vec<_> = (0..1_000).filter_map(|_| holder.may_log()).collect();
        assert_eq!(log_lines.len() as u32, LOG_LINES_BURST);
        assert_eq!(holder.suppressed.load(Ordering::Relaxed), 1_000 - u64::from(LOG_LINES_BURST));
    }
}
