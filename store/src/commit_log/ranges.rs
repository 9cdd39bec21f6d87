//! Reads many records at once. Neighbours in the log share one call to the disk, whichever queues they belong to.
//!
//! The kernel reads ahead only for a reader that skips no page, but the reader of a queue skips the records of other queues. So the
//! log asks the kernel to read ahead.

use std::ops::Range;

use bytes::Bytes;

use super::{CommitLog, ReadError};
use crate::limits::{
    AHEAD_BYTES_MAX, CACHED_AT_ONCE_MAX, RANGE_BYTES_MAX, RANGE_GAP_BYTES_MAX, STRETCH_GAP_BYTES_MAX,
    STRETCH_RECORDS_MIN, STRETCH_SPREAD_MAX,
};
use crate::position::LogPosition;
use crate::record::MessageRecord;

/// The position and the length of a record.
type Place = (LogPosition, u32);

impl CommitLog {
    /// [`CommitLog::read_cached`] for each place.
    pub fn cached_records(&self, places: &[Place]) -> Vec<Option<Bytes>> {
        let mut records = Vec::with_capacity(places.len());
        for some in places.chunks(CACHED_AT_ONCE_MAX) {
            records.extend(self.inner.shared.lock().cache.each(some));
        }
        records
    }

    /// [`CommitLog::read_record`] for each place whose record is `None`. It stays `None` if the log does not have the record.
    /// The records share buffers of which they fill at least three quarters. Blocks on the disk.
    ///
    /// Returns `true` only if this call has read every one of the records, and each had a valid checksum of its own.
    ///
    /// # Errors
    /// A record is damaged, or the disk fails.
    pub fn fill_records(&self, places: &[Place], records: &mut [Option<Bytes>]) -> Result<bool, ReadError> {
        let lacking = places.iter().copied().zip(records).filter(|(_, record)| record.is_none());
        let mut lacking: Vec<_> = lacking.collect();
        // The places of each queue ascend already, and this sort only merges them.
        lacking.sort_by_key(|((position, _), _)| *position);
        for range in ranges_ahead(&lacking, |(place, _)| *place) {
            self.inner.reader.read_ahead(range);
        }
        let mut intact = 0;
        let mut rest = lacking.as_mut_slice();
        while !rest.is_empty() {
            let (count, range) = neighbours(rest.iter().map(|(place, _)| *place));
            let (some, others) = rest.split_at_mut(count);
            intact += self.fill_range(range, some)?;
            rest = others;
        }
        Ok(intact == places.len())
    }

    /// Returns the number of records with a valid checksum of their own.
    fn fill_range(
        &self,
        range: Range<u64>,
        records: &mut [(Place, &mut Option<Bytes>)],
    ) -> Result<usize, ReadError> {
        let mut intact = 0;
        let read = self.inner.reader.bytes(LogPosition(range.start), (range.end - range.start) as u32);
        let Some(buffer) = present(self.report_faults(read))? else {
            // The range may reach from one segment into the next, or into a deleted one.
            for (place, record) in records {
                if let Some(bytes) = present(self.read_at(place.0, place.1))? {
                    intact += usize::from(self.fill(record, bytes, *place)?);
                }
            }
            return Ok(intact);
        };
        let part = |(position, len): Place| {
            let from = (position.0 - range.start) as usize;
            from..from + len as usize
        };
        let wanted: usize = records.iter().map(|((_, len), _)| *len as usize).sum();
        // Callers count the lengths of the records, so the bytes between them must not stay in memory.
        let mut dense = (!is_dense(wanted as u64, buffer.len() as u64)).then(|| {
            let mut dense = Vec::with_capacity(wanted);
            records.iter().for_each(|(place, _)| dense.extend_from_slice(&buffer[part(*place)]));
            Bytes::from(dense)
        });
        for (place, record) in records {
            let bytes = match &mut dense {
                Some(dense) => dense.split_to(place.1 as usize),
                None => buffer.slice(part(*place)),
            };
            intact += usize::from(self.fill(record, bytes, *place)?);
        }
        Ok(intact)
    }

    /// Checks the bytes of a record as [`CommitLog::read_record`] does. Returns whether their own checksum was valid.
    fn fill(&self, record: &mut Option<Bytes>, bytes: Bytes, place: Place) -> Result<bool, ReadError> {
        let is_intact = MessageRecord::is_intact(&bytes);
        *record = if is_intact { Some(bytes) } else { present(self.read_with_frame(place.0, place.1))? };
        Ok(is_intact)
    }
}

/// How many of these ascending places one call reads, at least one, and its range of positions.
fn neighbours(mut places: impl Iterator<Item = Place>) -> (usize, Range<u64>) {
    let (first, len) = places.next().expect("there is a place");
    let mut range = first.0..first.0 + u64::from(len);
    let mut count = 1;
    for (position, len) in places {
        let end = range.end.max(position.0 + u64::from(len));
        if position.0 > range.end + RANGE_GAP_BYTES_MAX || end - range.start > RANGE_BYTES_MAX {
            break;
        }
        range.end = end;
        count += 1;
    }
    (count, range)
}

/// The ranges to load for these ascending places: each stretch of them, and about as much after it for the next read. It leaves out
/// a stretch that needs only one call, and a stretch with few wanted bytes: a quiet topic must not load the log of a busy one. It also
/// leaves out a dense stretch. The kernel reads ahead for that one in large pages, at half the cost.
fn ranges_ahead<T>(all: &[T], place: fn(&T) -> Place) -> impl Iterator<Item = Range<u64>> {
    let start = move |it: &T| place(it).0.0;
    let end = move |it: &T| start(it) + u64::from(place(it).1);
    let stretches = all.chunk_by(move |one, next| start(next) <= end(one) + STRETCH_GAP_BYTES_MAX);
    stretches.filter(|stretch| stretch.len() >= STRETCH_RECORDS_MIN).filter_map(move |stretch| {
        let range = start(stretch.first()?)..end(stretch.last()?);
        let bytes = range.end - range.start;
        let wanted: u64 = stretch.iter().map(|it| u64::from(place(it).1)).sum();
        let is_worth =
            bytes > RANGE_BYTES_MAX && bytes <= STRETCH_SPREAD_MAX * wanted && !is_dense(wanted, bytes);
        is_worth.then(|| range.start..range.end + bytes.min(AHEAD_BYTES_MAX))
    })
}

/// Whether the wanted bytes fill at least three quarters of a range.
fn is_dense(wanted: u64, bytes: u64) -> bool {
    4 * wanted >= 3 * bytes
}

/// `None` for bytes that the log does not have.
fn present(read: Result<Bytes, ReadError>) -> Result<Option<Bytes>, ReadError> {
    match read {
        Err(ReadError::Missing { .. } | ReadError::Purged { .. }) => Ok(None),
        read => read.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1 << 10;

    /// Records of 1 KiB, at these positions in KiB.
    fn ahead(positions: impl IntoIterator<Item = u64>) -> Vec<(u64, u64)> {
        let places: Vec<Place> =
            positions.into_iter().map(|at| (LogPosition(at * KIB), KIB as u32)).collect();
        ranges_ahead(&places, |it| *it).map(|range| (range.start / KIB, range.end / KIB)).collect()
    }

    #[test]
    fn each_stretch_is_loaded_with_as_much_after_it() {
        let runs = |first: u64| (0..4).flat_map(move |run| first + 256 * run..first + 256 * run + 32);
        assert_eq!(ahead(runs(0)), [(0, 1_600)]);
        assert_eq!(ahead(runs(0).chain(runs(10_000))), [(0, 1_600), (10_000, 11_600)]);
        assert_eq!(ahead((0..10_000).step_by(2)), [(0, 9_999 + AHEAD_BYTES_MAX / KIB)]);
    }

    #[test]
    fn short_thin_or_dense_stretches_load_nothing() {
        assert_eq!(ahead(0..100), [], "one call");
        assert_eq!(ahead(0..10_000), [], "the kernel reads ahead");
        assert_eq!(ahead((0..7).map(|number| 22 * number)), [], "few records");
        assert_eq!(
            ahead((0..10).flat_map(|run| 400 * run..400 * run + 10)),
            [],
            "a quiet topic beside a busy one"
        );
    }
}
