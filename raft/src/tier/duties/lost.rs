//! Keeps the log where it has the only copy of tiered messages, because the object of their pack is lost.
//!
//! A stored pack does not prove that its object exists: the original of a restored cluster deletes objects whenever it wants. So
//! retention lists the objects before the floor rises over their packs. While the object store does not answer, a pack counts only
//! if this cluster has uploaded it: an outage must not fill the disks with messages that are uploaded.

use std::time::Duration;

use machine::{PackHead, PackNeed};
use store::position::LogPosition;
use tokio::time::timeout;

use super::shared::is_of_cluster;
use crate::duties::retention::{RetentionError, RetentionPass};
use crate::group::Group;
use crate::limits::{PACKS_LISTED_AT_ONCE, PINNED_AT_ONCE};
use crate::tier::reader::{object_name, object_prefix};
use crate::tier::store::StoredObject;

/// Maximum wait for one request of a listing. Other topics must not wait for the object store.
const LIST_WAIT_MAX: Duration = Duration::from_secs(5);

impl RetentionPass {
    /// Lowers `ceiling` to the start of the first pack that messages need, and whose object is not known to exist.
    pub(crate) async fn before_lost_packs(
        &self,
        ceiling: LogPosition,
    ) -> Result<LogPosition, RetentionError> {
        let floor = self.group.replica().broker().floor();
        let segments = self.group.store.log().segments();
        if !segments.iter().filter_map(|segment| segment.end).any(|end| floor < end && end <= ceiling) {
            // Only whole segments leave the disk, so the object store is rarely asked.
            return Ok(ceiling);
        }
        let packs = self.group.replica().broker().packs_in_log(ceiling);
        let mut lost = self.without_objects(packs).await;
        lost.sort_unstable_by_key(|pack| pack.from);
        for PackHead { number, from, .. } in lost {
            if self.blocking(move |group| is_needed(group, number)).await? {
                tracing::debug!(group = %self.group.id, number, "the log stays: no object of a pack is found");
                return Ok(from.max(floor));
            }
        }
        Ok(ceiling)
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
