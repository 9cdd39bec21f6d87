//! Keeps the log where it has the only copy of tiered messages, because the object of their pack is lost.
//!
//! A stored pack does not prove that its object exists: the original of a restored cluster deletes objects whenever it wants. So
//! retention lists the objects before the floor rises over their packs. While the object store does not answer, a pack counts only
//! if this cluster has uploaded it: an outage must not fill the disks with messages that are uploaded.

use std::collections::BTreeSet;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use machine::{PackHead, PackNeed};
use store::position::LogPosition;
use tokio::time::{Instant, timeout};

use super::shared::is_of_cluster;
use crate::condition_log::ConditionLog;
use crate::duties::retention::{RetentionError, RetentionPass};
use crate::group::Group;
use crate::limits::{PACKS_LISTED_AT_ONCE, PINNED_AT_ONCE};
use crate::tier::reader::{object_name, object_prefix};
use crate::tier::store::StoredObject;

/// Maximum wait for one request of a listing. Other topics must not wait for the object store.
const LIST_WAIT_MAX: Duration = Duration::from_secs(5);
/// While the floor does not rise, a listing is reused for this many regular passes.
const PASSES_A_LISTING: u32 = 6;

/// The last listing of the objects of the packs in a log.
#[derive(Default)]
pub(crate) struct Listing {
    valid_until: Option<Instant>,
    /// The numbers of the packs without an object.
    lost: BTreeSet<u64>,
    /// Limits the warnings while such a pack keeps the log.
    held: ConditionLog,
}

impl Listing {
    fn is_valid(&self, now: Instant) -> bool {
        self.valid_until.is_some_and(|until| now < until)
    }

    fn renew(&mut self, lost: BTreeSet<u64>, now: Instant, look_every: Duration) {
        self.lost = lost;
        self.valid_until = Some(now + look_every * PASSES_A_LISTING);
    }
}

impl RetentionPass {
    /// Lists the objects again, and returns whether the floor may rise to `end`.
    pub(crate) async fn has_objects_below(&self, end: LogPosition) -> Result<bool, RetentionError> {
        self.last_listing().valid_until = None;
        Ok(self.before_lost_packs(end).await? >= end)
    }

    /// Lowers `ceiling` to the start of the first pack that messages need, and whose object a recent listing did not find. Other
    /// topics can keep the floor below the ceiling for days, so not every pass lists the objects.
    pub(crate) async fn before_lost_packs(
        &self,
        ceiling: LogPosition,
    ) -> Result<LogPosition, RetentionError> {
        let floor = self.group.replica().broker().floor();
        let segments = self.group.store.log().segments();
        let mut packs = self.group.replica().broker().packs_in_log(ceiling);
        // Only whole segments leave the disk.
        let can_rise = segments.iter().filter_map(|it| it.end).any(|end| floor < end && end <= ceiling);
        if packs.is_empty() || !can_rise {
            return Ok(ceiling);
        }
        let is_valid = self.last_listing().is_valid(Instant::now());
        if !is_valid {
            // Later passes can have a higher ceiling.
            let end = self.group.store.log().pointers().next_position;
            let all = self.group.replica().broker().packs_in_log(end);
            let lost = self.without_objects(all).await.iter().map(|pack| pack.number).collect();
            self.last_listing().renew(lost, Instant::now(), self.duties.tuning.retention.look_every);
        }
        packs.retain(|pack| self.last_listing().lost.contains(&pack.number));
        for PackHead { number, cluster, from, .. } in packs {
            if self.blocking(move |group| is_needed(group, number)).await? {
                if self.last_listing().held.holds(Instant::now()) {
                    let object = object_name(cluster, self.group.id, number);
                    tracing::warn!(group = %self.group.id, %object,
                        "the log cannot shrink, because an object of tiered messages is missing or cannot be listed: run `ledgermq tier check`");
                }
                return Ok(from.max(floor));
            }
        }
        Ok(ceiling)
    }

    fn last_listing(&self) -> MutexGuard<'_, Listing> {
        self.listing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Those of the packs whose objects are not known to exist.
    async fn without_objects(&self, mut packs: Vec<PackHead>) -> Vec<PackHead> {
        let name = |pack: &PackHead| object_name(pack.cluster, self.group.id, pack.number);
        packs.sort_by_cached_key(name);
        let (mut lost, mut at) = (Vec::new(), 0);
        while let Some(first) = packs.get(at).copied() {
            let Some(listed) = self.list_from(first).await else {
                let own = self.duties.router.cluster_id.get().copied();
                lost.extend(
                    packs[at..]
                        .iter()
                        .filter(|pack| own.is_none_or(|own| !is_of_cluster(pack.cluster, own)))
                        .copied(),
                );
                break;
            };
            // A full page says nothing about later names.
            let last = listed.get(PACKS_LISTED_AT_ONCE - 1);
            let is_decided = |pack: &&PackHead| {
                pack.cluster == first.cluster && last.is_none_or(|last| name(pack) <= last.name)
            };
            let count = packs[at..].iter().take_while(is_decided).count().max(1);
            for pack in &packs[at..at + count] {
                if !listed.contains(&StoredObject { name: name(pack), bytes: pack.length }) {
                    lost.push(*pack);
                }
            }
            at += count;
        }
        lost
    }

    /// One page of the objects of a pack's cluster, from that pack on. `None` if no object store answers.
    async fn list_from(&self, pack: PackHead) -> Option<Vec<StoredObject>> {
        let tier = self.duties.requests.tier.as_ref()?;
        let prefix = object_prefix(pack.cluster, self.group.id);
        let after = object_name(pack.cluster, self.group.id, pack.number.saturating_sub(1));
        let list = tier.options.store.list(&prefix, Some(after.as_str()), PACKS_LISTED_AT_ONCE);
        let listed = timeout(LIST_WAIT_MAX, list).await;
        listed.ok().and_then(Result::ok)
    }
}

/// Whether messages would depend on a pack if the floor rose over it. Records that are pinned in the log do not count: they are
/// relocated if the index of the pack cannot be read. Blocks on the disk.
fn is_needed(group: &Group, number: u64) -> Result<bool, RetentionError> {
    let need = group.replica().broker_mut().pack_need(number)?;
    if matches!(need, Some(PackNeed::Queue(..))) {
        return Ok(true);
    }
    let floor = group.replica().broker().floor();
    let pins = group.replica().broker_mut().pinned_in_pack(number, PINNED_AT_ONCE)?;
    Ok(pins.iter().any(|(pin, _, in_use)| *in_use && pin.position >= floor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_serves_several_passes() {
        let (start, look_every) = (Instant::now(), Duration::from_secs(10));
        let (mut listing, mut listed) = (Listing::default(), Vec::new());
        for pass in 0..13_u32 {
            let now = start + look_every * pass;
            if !listing.is_valid(now) {
                listing.renew(BTreeSet::new(), now, look_every);
                listed.push(pass);
            }
        }
        assert_eq!(listed, [0, 6, 12]);
    }
}
