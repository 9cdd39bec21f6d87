//! Reads old messages from packs before a receive leases them. Otherwise the leases would run while the object store
//! answers, and attempts would be used up. After a failed read, a receive leases only those old messages that were read.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use machine::features::FeatureLevel;
use machine::outcome::LeasedMessage;
use machine::request::{ChangeKind, Receive};
use store::position::LogPosition;
use tokio::time::{Instant, timeout_at};

use crate::clock;
use crate::group::Group;
use crate::group::sql_verdicts::Scan;
use crate::limits::OLD_AHEAD_BYTES_MAX;
use crate::requests::Requests;
use crate::requests::ask::{AskError, Source, blocking, failed};
use crate::requests::leader_filter::{LeaderFilter, command_of};

/// Pause after a failed read.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Old records, by position.
pub(crate) type OldRecords = BTreeMap<LogPosition, Bytes>;

/// Old messages that were read before a receive.
#[derive(Default)]
pub(crate) struct Ahead {
    pub records: OldRecords,
    /// The command to propose instead, because some old messages cannot be read now.
    pub command: Option<Bytes>,
}

impl Ahead {
    /// Whether some of the leased messages are old, and were not read before. Another receive may have taken the predicted ones.
    pub(super) fn has_missed(&self, group: &Group, leases: &[LeasedMessage]) -> bool {
        let floor = group.replica().broker().floor();
        leases.iter().any(|lease| lease.position < floor && !self.records.contains_key(&lease.position))
    }
}

/// Until when a receive may wait for old messages. The rest of its time is for the lease.
pub(crate) fn old_until(wait_until: Instant, deadline: Instant) -> Instant {
    let now = Instant::now();
    wait_until.max(now + deadline.saturating_duration_since(now) / 2)
}

impl Requests {
    /// Reads the old messages that a receive would lease. Returns `None` if they do not come in time, or this node has no place
    /// for them: then the receive must lease nothing. The cache gets them nevertheless, for the next one. `has_failed`: this receive
    /// has already met an unreadable message.
    pub(crate) async fn read_ahead(
        &self,
        group: &Group,
        receive: &Receive,
        filter: Option<&LeaderFilter>,
        mut has_failed: bool,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<Option<Ahead>, AskError> {
        let is_old = || group.replica().broker().may_lease_old(receive, clock::now_ms());
        if receive.lite.is_some() || !is_old() {
            return Ok(Some(Ahead::default()));
        }
        let until = old_until(wait_until, deadline);
        let mut turned = receive.clone();
        loop {
            let (looked, wanted) = (group.clone(), turned.clone());
            let places = blocking(move || {
                let found = looked.replica().broker_mut().next_old_records(&wanted, clock::now_ms());
                found.map_err(failed)
            });
            let places = within_limit(places.await?, OLD_AHEAD_BYTES_MAX);
            let positions: Vec<LogPosition> = places.iter().map(|(position, _)| *position).collect();
            let mut records = OldRecords::new();
            match timeout_at(until, self.read_first(group, Source::Leader, places)).await {
                Ok(Ok(read)) => {
                    let is_whole = read.len() == positions.len();
                    records.extend(positions.into_iter().zip(read));
                    if is_whole && !has_failed {
                        return Ok(Some(Ahead { records, command: None }));
                    }
                }
                Ok(Err(AskError::NotLeader)) => return Err(AskError::NotLeader),
                // The store is away, or retention has relocated a record a moment ago.
                Ok(Err(AskError::Failed(reason))) => tracing::debug!(group = %group.id, reason, "waiting"),
                Err(_) => tracing::debug!(group = %group.id, "the object store does not answer in time"),
            }
            if let Some(command) = command_within(self, group, receive, filter, &records).await? {
                return Ok(Some(Ahead { records, command: Some(command) }));
            }
            has_failed = true;
            // A queue that waits at an unreadable message must not hide the old messages of the other queues.
            turned.queues.rotate_left(1);
            if Instant::now() + RETRY_PAUSE >= until {
                return Ok(None);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Ends the leases of messages that this node cannot send, so that they count as no attempt. Returns whether that succeeded.
    pub(super) async fn withdraw(
        &self,
        receive: &Receive,
        leases: &[LeasedMessage],
        deadline: Instant,
    ) -> bool {
        // From this level on, a call that its client can repeat has a sender. Such a repeat may have sent the messages.
        if !self.router.knows(FeatureLevel::WITHDRAWALS) {
            return false;
        }
        let kind = if receive.rules.sender == 0 { ChangeKind::Postpones } else { ChangeKind::Withdraws };
        let receipts: Vec<_> =
            leases.iter().map(|lease| lease.receipt(receive.consumer, receive.group)).collect();
        let messages = self.messages();
        let released = messages.release_receipts(&receipts, kind, deadline).await;
        released.is_ok()
    }

    /// The records of leased messages. Those in `ahead` were read before.
    pub(super) async fn leased_records(
        &self,
        group: &Group,
        leases: &[LeasedMessage],
        ahead: &OldRecords,
    ) -> Result<(Vec<Bytes>, bool), AskError> {
        let others = leases.iter().filter(|lease| !ahead.contains_key(&lease.position));
        let others = others.map(|lease| (lease.position, lease.length)).collect();
        let (read, is_checked) = self.read_checked(group, Source::Leader, others).await?;
        if ahead.is_empty() {
            return Ok((read, is_checked));
        }
        let mut read = read.into_iter();
        let record = |lease: &LeasedMessage| ahead.get(&lease.position).cloned().or_else(|| read.next());
        Ok((leases.iter().filter_map(record).collect(), false))
    }
}

/// The command of a receive that leases only messages in the log or in `records`: it has fewer queues, or a smaller batch. `None`
/// if it would get nothing.
async fn command_within(
    requests: &Requests,
    group: &Group,
    receive: &Receive,
    filter: Option<&LeaderFilter>,
    records: &OldRecords,
) -> Result<Option<Bytes>, AskError> {
    let (looked, mut wanted, read) = (group.clone(), receive.clone(), records.clone());
    let (wanted, is_due, has_room) = blocking(move || {
        let now_ms = clock::now_ms();
        let (mut queues, mut most) = (Vec::new(), u16::MAX);
        for number in std::mem::take(&mut wanted.queues) {
            wanted.queues = vec![number];
            // Each step locks the state machine anew, so that others can use it between two steps.
            let old = looked.replica().broker_mut().next_old_records(&wanted, now_ms);
            let old = old.map_err(failed)?;
            let readable = old.iter().take_while(|(position, _)| read.contains_key(position)).count();
            if readable == old.len() {
                queues.push(number);
            } else if readable > 0 {
                queues.push(number);
                // The whole batch may come from this queue.
                most = most.min(u16::try_from(readable).unwrap_or(u16::MAX));
            }
        }
        wanted.queues = queues;
        wanted.max = wanted.max.min(most);
        if let Some(large) = &mut wanted.rules.size.large {
            large.max = large.max.min(most);
        }
        let replica = looked.replica();
        let machine = replica.broker();
        let (is_due, has_room) = (machine.would_deliver(&wanted, now_ms), machine.has_room(&wanted, now_ms));
        Ok((wanted, is_due, has_room))
    })
    .await?;
    // Only verdicts say whether a SQL filter accepts the unread messages.
    let scan = match filter {
        Some(filter) if has_room => filter.scan_with(requests, group, &wanted, records.clone()).await?,
        _ => Scan::default(),
    };
    Ok((is_due || scan.due).then(|| command_of(&wanted, &scan.verdicts)))
}

/// The first records, up to `most` bytes, and at least one.
pub(crate) fn within_limit(mut places: Vec<(LogPosition, u32)>, most: u64) -> Vec<(LogPosition, u32)> {
    let mut bytes = 0;
    let fits = |(_, length): &&(LogPosition, u32)| {
        bytes += u64::from(*length);
        bytes <= most || bytes == u64::from(*length)
    };
    let count = places.iter().take_while(fits).count();
    places.truncate(count);
    places
}
