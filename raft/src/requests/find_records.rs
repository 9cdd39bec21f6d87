//! The part of a search that no index answers: it reads records, from the log or from packs, and compares them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use machine::limits::FIND_RECORDS_MAX;
use machine::names::{QueueKey, TopicId};
use machine::query::{By, Found, FoundPlace, Mark, Search};
use store::record::MessageRecord;
use store::tables::queues::key_index::{KeyRow, KeyedPlace};

use crate::group::Group;
use crate::limits::{FIND_COMPARED_BYTES_AT_ONCE, FIND_COMPARED_BYTES_MAX, FRAME_BYTES_TARGET};
use crate::requests::Requests;
use crate::requests::ask::{AskError, Source};
use crate::requests::find::{find, first_page, is_meant, is_same};
use crate::requests::pull::look;

/// Messages whose records decide whether a search means them.
#[derive(Default)]
pub(super) struct Candidates {
    /// In the order in which they are read.
    places: BTreeMap<Mark, FoundPlace>,
    /// The rows in the index of delayed and half messages that may be among them.
    rows: Vec<KeyRow>,
    /// Whether there are more than the limit.
    is_cut: bool,
    /// How many more matches a search by key needs among messages without a row in the index.
    pub(super) matches_wanted: usize,
    /// Messages that got the id of an earlier one. They are results, but do not end the search for that one.
    pub(super) with_reused_id: Vec<FoundPlace>,
}

impl Candidates {
    pub(super) fn add(&mut self, place: FoundPlace) {
        match self.places.len() < FIND_RECORDS_MAX {
            true => _ = self.places.insert(place.mark, place),
            false => self.is_cut = true,
        }
    }

    /// Adds the messages that a delayed or half message may have become. Its row names the position that its record had before
    /// it was relocated.
    pub(super) fn add_relocated(&mut self, group: &Group, row: KeyRow) -> Result<(), AskError> {
        // Rows come by ascending time, so an earlier one of the queue has added these messages.
        let is_added = self.rows.iter().any(|earlier| earlier.queue == row.queue && earlier.ms <= row.ms);
        self.rows.push(row);
        if is_added {
            return Ok(());
        }
        let queue = QueueKey { topic: TopicId(row.topic), number: row.queue };
        let from = look(group, queue, 0, |view| view.first_stored_at(row.ms))?;
        look(group, queue, from, |view| {
            let mut seen = 0;
            view.walk(from, |at, entry| {
                if entry.is_pinned {
                    self.add(FoundPlace::queued(queue, at, entry));
                }
                seen += 1;
                self.is_cut |= seen > FIND_RECORDS_MAX;
                if seen > FIND_RECORDS_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })
        })
    }

    /// Whether a search by key needs more records.
    fn lacks_matches(&self) -> bool {
        !self.rows.is_empty() || self.matches_wanted > 0
    }

    /// The next ones to read together.
    fn next_batch(&mut self) -> Vec<FoundPlace> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < FIND_COMPARED_BYTES_AT_ONCE
            && let Some((_, place)) = self.places.pop_first()
        {
            bytes += place.length as usize;
            batch.push(place);
        }
        batch
    }

    /// Removes the row of a message, and returns its mark: pages follow the order of the index.
    fn take_row(&mut self, place: &FoundPlace, record: &Bytes) -> Option<Mark> {
        let due_ms = MessageRecord::decode(record).ok()?.due_ms;
        let fits = |row: &KeyRow| {
            (row.queue == place.queue.number && row.ms <= place.stored_ms)
                && (row.place == KeyedPlace::Half || due_ms == Some(row.ms))
        };
        let row = self.rows.remove(self.rows.iter().position(fits)?);
        Some(Mark { stored_ms: row.ms, queue: row.queue, number: row.number })
    }
}

impl Requests {
    /// Searches this node's replica of a broker group.
    pub(super) async fn find_here(
        &self,
        group: &Group,
        source: Source,
        search: Search,
    ) -> Result<Found, AskError> {
        let (searched, wanted) = (group.clone(), search.clone());
        let read =
            self.read_log((group.id, source), FRAME_BYTES_TARGET as u64, move || find(&searched, &wanted));
        let (mut found, mut candidates) = read.await.map(|(found, _room)| found)?;
        let (is_id, mut bytes) = (matches!(search.by, By::Id { .. }), 0);
        while if is_id { found.places.is_empty() } else { candidates.lacks_matches() } {
            let batch = candidates.next_batch();
            if batch.is_empty() || bytes >= FIND_COMPARED_BYTES_MAX {
                found.cut |= candidates.is_cut || !batch.is_empty();
                break;
            }
            let places = batch.iter().map(|place| (place.position, place.length)).collect();
            for (place, record) in batch.into_iter().zip(self.read_records(group, source, places).await?) {
                bytes += record.len();
                if !is_meant(&search.by, &record) {
                    continue;
                }
                if candidates.matches_wanted > 0 {
                    candidates.matches_wanted -= 1;
                    // A message that failed again after a resend has several dead letters with one record.
                    let at = (place.queue, place.number);
                    if !found.places.iter().any(|other| (other.queue, other.number) == at) {
                        found.places.push(place);
                    }
                } else if !found.places.iter().any(|other| is_same(other, &place)) {
                    let mark = candidates.take_row(&place, &record).or(is_id.then_some(place.mark));
                    found.places.extend(mark.map(|mark| FoundPlace { mark, ..place }));
                }
            }
        }
        super::find::add_others(&mut found.places, candidates.with_reused_id);
        if is_id {
            found.places.retain(|place| search.after.is_none_or(|after| place.mark > after));
        }
        Ok(first_page(found, search.limit))
    }
}
