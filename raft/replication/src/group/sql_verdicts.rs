//! Verdicts of SQL filters that the leader of a broker group has not written to the log yet.
//!
//! The state machine must not read the log (rule R4). So the leader reads the unread messages of a queue, filters
//! them, and proposes the receive together with its verdicts. A filter's verdict on a message never changes. So it
//! remains valid until it is applied, and every poll of the consumer group with the same filter can use it.
//!
//! In memory only. Without a verdict, a message is filtered again.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use machine::command::Verdict;
use machine::filter::SqlFilter;
use machine::hash::hash128;
use machine::names::{ConsumerGroupId, QueueKey};
use machine::request::Receive;
use machine::{MachineFailure, NextEntries, UnreadRange};
use store::commit_log::ReadError;
use store::position::LogPosition;

use crate::group::Group;
use crate::limits::{
    SQL_OLD_AT_ONCE, SQL_RANGES_MAX, SQL_SCAN_BYTES_MAX, SQL_SCAN_RECORDS_MAX, SQL_SCAN_SHARE_MIN,
    SQL_SKIPPED_MAX,
};

/// Identifies a range of a queue that was filtered for a consumer group.
type Name = (ConsumerGroupId, QueueKey, u128);

/// The filtered ranges of a broker group.
#[derive(Default)]
pub(crate) struct SqlVerdicts {
    // One mutex for the map, locked to find a range, and one for each range, locked while it grows. If many polls
    // wake together, one filters the messages and the others find the verdicts.
    ranges: Mutex<HashMap<Name, Arc<Mutex<FilteredRange>>>>,
}

/// The messages from `from` to `to` have verdicts.
#[derive(Debug, Default)]
struct FilteredRange {
    from: u64,
    to: u64,
    /// The matching messages, in ascending order, with the hashes of their message groups.
    matches: VecDeque<(u64, u64)>,
}

/// The result of filtering the queues of a receive.
#[derive(Debug, Default)]
pub struct Scan {
    /// Whether to propose the receive: it would lease a message, or many messages were skipped.
    pub due: bool,
    /// Whether messages without a verdict remain.
    pub more: bool,
    /// The verdicts to propose.
    pub verdicts: Vec<Verdict>,
    /// The next messages without a verdict, if only packs have their records.
    pub old: Vec<(LogPosition, u32)>,
}

/// The reason why messages cannot be filtered.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    /// The tables cannot be read.
    #[error(transparent)]
    Tables(#[from] MachineFailure),
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] ReadError),
}

impl SqlVerdicts {
    fn of(&self, name: Name) -> Arc<Mutex<FilteredRange>> {
        let mut ranges = self.ranges.lock().unwrap_or_else(PoisonError::into_inner);
        if ranges.len() >= SQL_RANGES_MAX && !ranges.contains_key(&name) {
            // Ranges in use stay. The others are filtered again when needed.
            ranges.retain(|_, range| Arc::strong_count(range) > 1);
        }
        ranges.entry(name).or_default().clone()
    }
}

impl FilteredRange {
    /// Drops the verdicts before the first unread message. Starts anew if the range does not reach that message,
    /// because the cursor was set or another node led.
    fn align(&mut self, next: u64) {
        if !(self.from..=self.to).contains(&next) {
            *self = FilteredRange { from: next, to: next, matches: VecDeque::new() };
        }
        self.from = next;
        while self.matches.front().is_some_and(|(offset, _)| *offset < next) {
            self.matches.pop_front();
        }
    }

    /// Number of messages before the first match.
    fn skipped(&self) -> u64 {
        self.matches.front().map_or(self.to, |(offset, _)| *offset) - self.from
    }

    fn verdict(&self, queue: u32) -> Verdict {
        let matches = self.matches.iter().map(|(offset, _)| *offset).collect();
        Verdict { queue, from: self.from, to: self.to, matches }
    }
}

/// The remaining limits of one step.
struct Budget {
    records: usize,
    bytes: usize,
}

impl Budget {
    fn is_spent(&self) -> bool {
        self.records == 0 || self.bytes == 0
    }
}

/// Filters unread messages of the receive's queues, up to the limits of one step. `old` has records that the log does not
/// have any longer. Blocks on the disk.
///
/// # Errors
/// If the tables or the log cannot be read.
pub fn scan(
    group: &Group,
    receive: &Receive,
    (filter, text): (&SqlFilter, &str),
    old: &BTreeMap<LogPosition, Bytes>,
) -> Result<Scan, FilterError> {
    let max = receive.most().max(1);
    let share = (SQL_SCAN_RECORDS_MAX / receive.queues.len().max(1)).max(SQL_SCAN_SHARE_MIN);
    let mut budget = Budget { records: SQL_SCAN_RECORDS_MAX, bytes: SQL_SCAN_BYTES_MAX };
    let hash = hash128(text.as_bytes());
    let mut scan = Scan::default();
    let mut matched = 0;
    for number in &receive.queues {
        let queue = QueueKey { topic: receive.topic, number: *number };
        let Some(unread) = group.replica().broker().unread_range(receive, queue) else { continue };
        if unread.next >= unread.end {
            continue;
        }
        let range = group.sql_verdicts.of((receive.consumer, queue, hash));
        let mut range = range.lock().unwrap_or_else(PoisonError::into_inner);
        range.align(unread.next);
        let share = share.min(budget.records);
        budget.records -= share;
        let mut own = Budget { records: share, bytes: budget.bytes };
        let lacking = grow(group, queue, unread, (filter, max), (&mut range, &mut own), old)?;
        scan.old.extend(lacking.into_iter().take(SQL_SCAN_RECORDS_MAX.saturating_sub(scan.old.len())));
        budget.records += own.records;
        budget.bytes = own.bytes;
        scan.more |= range.to < unread.end && range.matches.len() < max;
        let unwanted = range.from..range.from + range.skipped();
        let takes_retry = group.replica().broker().would_take_retry(receive, queue, unwanted);
        let taken = takes_retry != Some(false)
            && range.matches.front().is_some_and(|(offset, order_hash)| {
                group.replica().broker().would_take(receive, queue, *offset, *order_hash)
            });
        let is_due = takes_retry.unwrap_or(taken || range.skipped() >= SQL_SKIPPED_MAX);
        scan.due |= is_due;
        // A command has only verdicts that a receive can use. By priority that can be those of any queue. Matches that wait for room
        // must not displace those of a later queue: the receive would be due again at once, for ever.
        let is_usable = matched < max && (is_due || range.matches.is_empty());
        if range.to > range.from && (is_usable || receive.rules.by_priority) {
            matched += if taken { range.matches.len() } else { 0 };
            scan.verdicts.push(range.verdict(*number));
        }
    }
    Ok(scan)
}

/// Filters messages after the range's end, until there are enough matches, the queue ends, or a limit is reached. Returns the
/// next messages if their records are in packs, and not in `old`.
fn grow(
    group: &Group,
    queue: QueueKey,
    unread: UnreadRange,
    (filter, max): (&SqlFilter, usize),
    (range, budget): (&mut FilteredRange, &mut Budget),
    old: &BTreeMap<LogPosition, Bytes>,
) -> Result<Vec<(LogPosition, u32)>, FilterError> {
    while range.to < unread.end && range.matches.len() < max && !budget.is_spent() {
        let found = group.replica().broker().entries(queue, range.to, budget.records)?;
        // Otherwise the queue or its start was deleted meanwhile.
        let Some(NextEntries { entries, next }) = found else { break };
        for (at, (offset, entry)) in entries.iter().enumerate() {
            if range.matches.len() >= max || budget.is_spent() {
                return Ok(Vec::new());
            }
            let read = |position: LogPosition| match old.get(&position) {
                Some(record) => Ok(record.clone()),
                None => group.store.log().read_record(position, entry.length),
            };
            let record = read_relocated(entry.position, read, || {
                Ok(group.replica().broker().place_of(queue, *offset)?.map(|place| place.position))
            })?;
            let record = match record {
                Found::Record(record) => Some(record),
                Found::Deleted => None,
                Found::Lacking if group.replica().broker().has_packs() => {
                    let next = entries[at..].iter().map(|(_, entry)| (entry.position, entry.length));
                    return Ok(next.take(SQL_OLD_AT_ONCE).collect());
                }
                Found::Lacking => None,
            };
            // The state machine skips a deleted message.
            if record.is_none_or(|record| filter.wants(&record)) {
                range.matches.push_back((*offset, entry.order_hash));
            }
            range.to = *offset + 1;
            budget.records -= 1;
            budget.bytes = budget.bytes.saturating_sub(entry.length as usize);
        }
        // Offsets without a message match nothing.
        range.to = next;
    }
    Ok(Vec::new())
}

/// The result of looking for a message.
#[derive(Debug, PartialEq, Eq)]
enum Found<R> {
    Record(R),
    /// The message was deleted.
    Deleted,
    /// The message is there, but the log does not have its record.
    Lacking,
}

/// Reads the record of a message. Retention may relocate it after the tables were read: `place` returns where it is now.
fn read_relocated<R>(
    mut position: LogPosition,
    read: impl Fn(LogPosition) -> Result<R, ReadError>,
    place: impl Fn() -> Result<Option<LogPosition>, MachineFailure>,
) -> Result<Found<R>, FilterError> {
    loop {
        match read(position) {
            Ok(record) => return Ok(Found::Record(record)),
            Err(ReadError::Missing { .. } | ReadError::Purged { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        match place()? {
            // Each relocation is to the end of the log.
            Some(now) if now > position => position = now,
            Some(_) => return Ok(Found::Lacking),
            None => return Ok(Found::Deleted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relocated_record_is_read_where_it_is_now() {
        let read = |position: LogPosition| match position.0 {
            0..50 => Err(ReadError::Missing { position, len: 1 }),
            _ => Ok(position.0),
        };
        let found = |from, now: Option<u64>| {
            read_relocated(LogPosition(from), read, || Ok(now.map(LogPosition))).unwrap()
        };
        assert_eq!([found(60, None), found(7, Some(90))], [Found::Record(60), Found::Record(90)]);
        assert_eq!([found(7, None), found(7, Some(7))], [Found::Deleted, Found::Lacking]);
    }

    #[test]
    fn a_range_follows_the_consumer_group() {
        let mut range = FilteredRange { from: 10, to: 20, matches: [(12, 0), (15, 7), (19, 0)].into() };
        range.align(13);
        let verdict = range.verdict(4);
        assert_eq!((verdict.queue, verdict.from, verdict.to, verdict.matches), (4, 13, 20, vec![15, 19]));
        assert_eq!(range.skipped(), 2);
        range.align(20);
        assert_eq!((range.from, range.to, range.matches.len()), (20, 20, 0));
        for moved in [21, 3] {
            let mut range = FilteredRange { from: 10, to: 20, matches: [(12, 0)].into() };
            range.align(moved);
            assert_eq!((range.from, range.to, range.matches.len()), (moved, moved, 0));
        }
    }
}
