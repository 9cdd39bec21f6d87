//! Ends packs, and deletes their objects.
//!
//! An object is deleted only because the row of its pack says so, and never because a row is missing (rule R6). It is deleted
//! twice, with a day between: the upload of an earlier leader can end late, and bring it back. Objects of another cluster are
//! never touched: this one was restored from a backup. Nothing is deleted while a copy of this cluster may need it (`shared.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use machine::command::{PackEnd, encode_end_pack, encode_relocate};
use machine::names::TopicId;
use machine::{PackHead, PackNeed};
use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::packs::PackState;
use store::tables::pinned::{PinKey, PinOwner};
use tokio::time::{Instant, timeout_at};

use super::{DECISION_WAIT_MAX, Pass, PassError, SHARED_LOOK_EVERY};
use crate::clock;
use crate::limits::{
    PACK_DELETE_AFTER, PACK_DELETE_FAILURES_MAX, PACK_FORGET_AFTER, PACKS_CHECKED_AT_ONCE, PINNED_AT_ONCE,
    RELOCATE_BYTES_AT_ONCE, RELOCATE_PAUSE,
};
use crate::requests::ask::{blocking, failed};
use crate::requests::old_messages::within_limit;
use crate::space::DiskLevel;
use crate::tier::reader::object_name;

/// Time for relocating records in one pass. The uploads wait meanwhile, and an object store that hangs needs a minute for each
/// answer.
const RELOCATED_WITHIN: Duration = Duration::from_secs(10);
/// After this time, a pass stops deleting objects at the next failure, for the same reason.
const FAILURES_PASSED_WITHIN: Duration = Duration::from_secs(10);

/// What this leader has done with the packs.
#[derive(Default)]
pub(super) struct Objects {
    /// The packs whose objects were deleted once.
    deleted: BTreeSet<u64>,
    /// The last pack whose object could not be deleted. The next pass starts after that pack, so that each object gets its turn.
    failed: u64,
    /// The last stored pack that was checked for being needed.
    checked_to: u64,
    /// When a deletion last found that the place is shared.
    kept_at: Option<Instant>,
}

impl Objects {
    /// Whether objects wait for their deletion, because the place is shared.
    pub(super) fn are_kept(&self) -> bool {
        self.kept_at.is_some()
    }
}

impl Pass<'_> {
    /// Cancels the unfinished packs of earlier leaders, and deletes the objects of those that have ended. An object that
    /// cannot be deleted keeps its row and fails the pass, but does not keep other objects.
    pub(super) async fn end_packs(&self, objects: &mut Objects) -> Result<(), PassError> {
        let packs = self.group.replica().broker().other_packs();
        objects.deleted.retain(|number| packs.iter().any(|pack| pack.number == *number));
        let (begun, mut ended): (Vec<_>, Vec<_>) =
            packs.into_iter().partition(|pack| pack.state == PackState::Begun);
        for pack in begun {
            // This leader writes one pack at a time, and waits for its end.
            self.submit(encode_end_pack(pack.number, PackEnd::Cancel)).await?;
        }
        if objects.kept_at.is_some_and(|at| at.elapsed() < SHARED_LOOK_EVERY) {
            return Ok(());
        }
        let (were_kept, mut alone_at) = (objects.kept_at.take().is_some(), None::<Instant>);
        let tried = ended.partition_point(|pack| pack.number <= objects.failed);
        ended.rotate_left(tried);
        let (mut result, mut failures, until) = (Ok(()), 0, Instant::now() + FAILURES_PASSED_WITHIN);
        for pack in ended {
            let first = match pack.state {
                PackState::Dropped => PACK_DELETE_AFTER,
                _ => Duration::ZERO,
            };
            let age = Duration::from_millis(clock::now_ms().saturating_sub(pack.changed_ms));
            let is_foreign = !self.is_own(pack.cluster);
            let forgets_early =
                planted(PlantedBug::CancelledPackForgottenAtOnce) && pack.state == PackState::Cancelled;
            let is_last = is_foreign || forgets_early || age >= first + PACK_FORGET_AFTER;
            if !is_foreign && (is_last || (age >= first && !objects.deleted.contains(&pack.number))) {
                // An object that seems to be missing would be forgotten, and stay for ever.
                self.check_place().await?;
                if alone_at.is_none_or(|at| at.elapsed() >= SHARED_LOOK_EVERY) {
                    alone_at = Some(Instant::now());
                    if self.is_shared().await? {
                        if !were_kept {
                            tracing::warn!(group = %self.group.id, notice = self.notice_address(),
                                "expired objects are kept for a copy of this cluster: delete the notice when only one cluster uses the bucket or directory");
                        }
                        objects.kept_at = Some(Instant::now());
                        return Ok(());
                    }
                }
                if let Err(error) = self.delete(&pack).await {
                    objects.failed = pack.number;
                    result = result.and(Err(error));
                    failures += 1;
                    if failures >= PACK_DELETE_FAILURES_MAX || Instant::now() >= until {
                        break;
                    }
                    continue;
                }
                objects.deleted.insert(pack.number);
            }
            if is_last {
                self.submit(encode_end_pack(pack.number, PackEnd::Forget)).await?;
            }
        }
        result
    }

    async fn delete(&self, pack: &PackHead) -> Result<(), PassError> {
        let name = object_name(pack.cluster, self.group.id, pack.number);
        self.tier.options.delete(&name).await?;
        self.tier.cache.forget(&name);
        Ok(())
    }

    /// Drops stored packs that nothing needs. Checks some of them at a time.
    pub(super) async fn drop_packs(&self, objects: &mut Objects) -> Result<(), PassError> {
        let packs = self.group.replica().broker().packs_after(objects.checked_to, PACKS_CHECKED_AT_ONCE);
        objects.checked_to = match packs.last() {
            Some(last) if packs.len() == PACKS_CHECKED_AT_ONCE => last.number,
            _ => 0,
        };
        let until = Instant::now() + RELOCATED_WITHIN;
        for pack in packs {
            if pack.state != PackState::Stored {
                continue;
            }
            let group = self.group.clone();
            let need = blocking(move || {
                let need = group.replica().broker_mut().pack_need(pack.number);
                need.map_err(failed)
            });
            match need.await? {
                None => {
                    self.submit(encode_end_pack(pack.number, PackEnd::Drop)).await?;
                    tracing::debug!(group = %self.group.id, number = pack.number, "nothing needs a pack");
                }
                Some(PackNeed::Pin(_)) => self.release(&pack, until).await?,
                Some(PackNeed::Queue(..)) => {}
            }
        }
        Ok(())
    }

    /// Removes pins that their owners do not use any longer, and relocates the last used records. Then the pack may be dropped.
    async fn release(&self, pack: &PackHead, until: Instant) -> Result<(), PassError> {
        let mut before: Vec<LogPosition> = Vec::new();
        loop {
            let (group, number) = (self.group.clone(), pack.number);
            let pins = blocking(move || {
                let pins = group.replica().broker_mut().pinned_in_pack(number, PINNED_AT_ONCE);
                pins.map_err(failed)
            });
            let pins = pins.await?;
            let unused = pins.iter().filter(|(.., in_use)| !in_use);
            let mut positions: Vec<LogPosition> = unused.map(|(pin, ..)| pin.position).collect();
            positions.dedup();
            // A record that is pinned in the log, too, keeps all of its pins until the floor rises over it.
            if positions.is_empty() || positions == before {
                return self.relocate_last(pack, &pins, until).await;
            }
            let commands = positions.iter().map(|position| encode_relocate(*position, &[]));
            self.submit_all(commands.collect()).await?;
            before = positions;
        }
    }

    async fn submit_all(&self, commands: Vec<Bytes>) -> Result<(), PassError> {
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        for outcome in self.duties.router.submit_all(self.group.id, commands, deadline).await {
            outcome?;
        }
        Ok(())
    }

    /// Relocates the records that are still used to the log's end, if they are at most half of the pack. Otherwise a single dead
    /// letter would keep the whole object. A later pass relocates those for which `until` is too early.
    async fn relocate_last(
        &self,
        pack: &PackHead,
        pins: &[(PinKey, u32, bool)],
        until: Instant,
    ) -> Result<(), PassError> {
        let used = pins.iter().filter(|(.., in_use)| *in_use);
        let used: BTreeMap<LogPosition, u32> = used.map(|(pin, length, _)| (pin.position, *length)).collect();
        let bytes: u64 = used.values().map(|length| u64::from(*length)).sum();
        let are_few = pins.len() < PINNED_AT_ONCE && 2 * bytes <= pack.length;
        if used.is_empty() || !are_few || !self.is_left(pack, pins) {
            return Ok(());
        }
        let mut places: Vec<(LogPosition, u32)> = used.into_iter().collect();
        while !places.is_empty() {
            let some = within_limit(places.clone(), RELOCATE_BYTES_AT_ONCE);
            let records = match timeout_at(until, self.tier.read(self.group, &some)).await {
                Err(_) => return Ok(()),
                Ok(Ok(records)) => records,
                Ok(Err(error)) => {
                    // The pack stays. That is no reason to stop the uploads, or to keep other packs.
                    tracing::debug!(group = %self.group.id, number = pack.number, %error, "cannot empty a pack");
                    return Ok(());
                }
            };
            let relocated = some.iter().zip(&records);
            let commands = relocated.map(|((position, _), record)| encode_relocate(*position, record));
            self.submit_all(commands.collect()).await?;
            places.drain(..some.len());
            tokio::time::sleep(RELOCATE_PAUSE).await;
        }
        Ok(())
    }

    /// Whether only dead letters and unacked messages use a pack, there is room for them in the log, and the log has deleted the
    /// range of the pack. Delayed messages are pinned, too: they expire with their neighbours.
    fn is_left(&self, pack: &PackHead, pins: &[(PinKey, u32, bool)]) -> bool {
        let replica = self.group.replica();
        let machine = replica.broker();
        let is_queued = |owner: PinOwner| match owner {
            PinOwner::Entry { queue, .. } => machine.is_tiered(TopicId(queue.0)),
            PinOwner::Retained { .. } | PinOwner::Timer { .. } | PinOwner::Half { .. } => false,
        };
        machine.floor() >= pack.to
            && self.duties.requests.space.highest() < DiskLevel::Clean
            && !pins.iter().any(|(pin, _, in_use)| *in_use && is_queued(pin.owner))
    }
}
