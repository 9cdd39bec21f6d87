//! Loads records by their places in a log: from memory, from the disk, or from packs. Every read of a request from the disk of a
//! log passes [`Requests::read_log`].

use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use machine::names::RaftGroupId;
use store::commit_log::ReadError;
use store::position::LogPosition;
use tokio::time::timeout;

use crate::group::Group;
use crate::limits::READ_TURN_MAX;
use crate::requests::Requests;
use crate::requests::ask::{AskError, Source, cannot_read};
use crate::requests::read_room::Taken;
use crate::routing::route::Leader;

/// Pause after a failed read from the object store.
const OLD_RETRY_PAUSE: Duration = Duration::from_millis(500);

impl Requests {
    /// Reads records of the log: from memory if they are new, else from disk, or from packs. Waits while too many records are
    /// being read. Callers count the memory of records themselves once they have them.
    pub(super) async fn read_records(
        &self,
        group: &Group,
        source: Source,
        places: Vec<(LogPosition, u32)>,
    ) -> Result<Vec<Bytes>, AskError> {
        Ok(self.read_checked(group, source, places).await?.0)
    }

    /// As [`Requests::read_records`], up to the first record that the object store does not deliver. Fails only if that is the first
    /// one: an unreadable message must not keep a consumer from the messages before it.
    pub(super) async fn read_first(
        &self,
        group: &Group,
        source: Source,
        places: Vec<(LogPosition, u32)>,
    ) -> Result<Vec<Bytes>, AskError> {
        let (mut logged, _) = self.read_logged(group, source, places).await?;
        if let Some(first) = logged.1.iter().position(Option::is_none) {
            match self.fill_old(group, source, &mut logged).await {
                Err(AskError::Failed(_)) if first > 0 => {}
                filled => filled?,
            }
            let readable = logged.1.iter().take_while(|record| record.is_some()).count();
            logged.1.truncate(readable.max(1));
        }
        complete(logged)
    }

    /// As [`Requests::read_records`], with the flag of [`Requests::read_logged`].
    pub(super) async fn read_checked(
        &self,
        group: &Group,
        source: Source,
        places: Vec<(LogPosition, u32)>,
    ) -> Result<(Vec<Bytes>, bool), AskError> {
        let (mut logged, is_checked) = self.read_logged(group, source, places).await?;
        let has_packs = || group.replica().broker().has_packs();
        while logged.1.iter().any(Option::is_none) && has_packs() {
            self.fill_old(group, source, &mut logged).await?;
        }
        Ok((complete(logged)?, is_checked))
    }

    /// Reads the missing records from packs, up to the first unreadable one. Fails only if that is the first missing record.
    async fn fill_old(&self, group: &Group, source: Source, logged: &mut Logged) -> Result<(), AskError> {
        let (places, records) = logged;
        let lacking = places.iter().zip(records.iter()).filter(|(_, record)| record.is_none());
        let lacking: Vec<_> = lacking.map(|(place, _)| *place).collect();
        let old = self.until_read((group.id, source), pin!(self.read_old(group, &lacking))).await?;
        records.iter_mut().filter(|it| it.is_none()).zip(old).for_each(|(it, old)| *it = Some(old));
        Ok(())
    }

    /// As [`Requests::read_records`], without packs. Returns the places, too. Reads from memory never wait for those from disk.
    /// The flag says whether the checksum of each record was compared, and valid.
    pub(super) async fn read_logged(
        &self,
        group: &Group,
        source: Source,
        places: Vec<(LogPosition, u32)>,
    ) -> Result<(Logged, bool), AskError> {
        let mut records = group.store.log().cached_records(&places);
        let lacking = places.iter().zip(&records).filter(|(_, record)| record.is_none());
        let Some(bytes) = lacking.map(|((_, length), _)| u64::from(*length)).reduce(|sum, bytes| sum + bytes)
        else {
            return Ok(((places, records), false));
        };
        let log = group.store.log().clone();
        let read = self.read_log((group.id, source), bytes, move || {
            let is_checked = log.fill_records(&places, &mut records).map_err(cannot_read)?;
            Ok(((places, records), is_checked))
        });
        Ok(read.await?.0)
    }

    /// Runs `work`, which reads up to `bytes` at a time from the log of `group`, outside of the async threads. It waits for room
    /// first, and ends as [`Requests::until_read`] does. Keep the room until something else counts the memory of the result.
    pub(super) async fn read_log<T: Send + 'static>(
        &self,
        (group, source): (RaftGroupId, Source),
        bytes: u64,
        work: impl FnOnce() -> Result<T, AskError> + Send + 'static,
    ) -> Result<(T, Taken), AskError> {
        self.until_read((group, source), pin!(self.read_room.read(group, bytes, work))).await
    }

    /// Waits for a read that this node makes as `source`. A slow read of a leader fails when the node no longer leads, or stops. The
    /// caller can then ask the next leader, even if this disk never answers.
    async fn until_read<T>(
        &self,
        (group, source): (RaftGroupId, Source),
        mut read: Pin<&mut impl Future<Output = Result<T, AskError>>>,
    ) -> Result<T, AskError> {
        let mut is_logged = false;
        loop {
            if let Ok(read) = timeout(READ_TURN_MAX, &mut read).await {
                return read;
            }
            let leads = matches!(self.router.leader(group), Leader::Here) && !self.router.is_stopping();
            if source == Source::Leader && !leads {
                return Err(AskError::NotLeader);
            }
            if !std::mem::replace(&mut is_logged, true) {
                tracing::debug!(%group, "a read as {source:?} is slow");
            }
        }
    }

    /// Reads the first records that the log does not have any longer. Returns none if the broker group has no packs.
    async fn read_old(&self, group: &Group, places: &[(LogPosition, u32)]) -> Result<Vec<Bytes>, AskError> {
        if !group.replica().broker().has_packs() {
            return Ok(Vec::new());
        }
        let Some(tier) = &self.tier else {
            return Err(AskError::Failed(errors::tier_unreadable().to_string()));
        };
        let read = tier.audits.watch(group.id, places);
        match tier.read_first(group, places).await {
            Ok(records) => {
                if records.len() == places.len() {
                    read.succeeded();
                }
                Ok(records)
            }
            Err(error) => {
                // Callers try again at once.
                tokio::time::sleep(OLD_RETRY_PAUSE).await;
                Err(AskError::Failed(format!("cannot read tiered messages from the object store: {error}")))
            }
        }
    }
}

/// Places in the log, and the records that the log has there.
type Logged = (Vec<(LogPosition, u32)>, Vec<Option<Bytes>>);

/// The records, if none is missing.
pub(super) fn complete((places, records): Logged) -> Result<Vec<Bytes>, AskError> {
    let record = |(record, (position, len)): (Option<Bytes>, _)| {
        record.ok_or_else(|| cannot_read(ReadError::Missing { position, len }))
    };
    records.into_iter().zip(places).map(record).collect()
}
