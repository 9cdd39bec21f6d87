//! The deduplication window for message ids, limited by count and by log time.

use std::collections::{HashMap, VecDeque};

use store::tables::Batch;
use store::tables::queues::dedup::{DedupEntry, DedupRow};

use super::known_ids::{IdHashing, KnownIds};
use crate::limits::{DEDUP_IDS_MAX, DEDUP_WINDOW_MS};
use crate::names::{QueueKey, QueueOffset, TopicId};
use crate::request::MessageLocation;

/// A flag in a stored location: the message is not in its queue yet.
const WAITING: u64 = 1 << 63;
/// The stored location of an id that counts as unknown.
const FORGOTTEN: u64 = u64::MAX;

/// The message ids of a frame, in order.
struct Frame {
    index: u64,
    log_time_ms: u64,
    ids: Vec<u128>,
}

/// The last frame that stored an id.
#[derive(Clone, Copy)]
struct Stored {
    log_time_ms: u64,
    /// Counted from the first one that the window had when it was opened. Two frames can have the same log time.
    frame: u64,
}

/// Message ids and the locations of their messages. Whole frames are evicted, the oldest first.
#[derive(Default)]
pub(crate) struct DedupWindow {
    locations: KnownIds,
    frames: VecDeque<Frame>,
    /// Number of frames that were evicted since the window was opened.
    evicted: u64,
    /// When an id was last stored, for ids with a window of their own and ids that were stored again. Any other id is in one
    /// frame only, which has the time.
    /// Never iterate over it (rule R4).
    stored: HashMap<u128, Stored, IdHashing>,
    /// The ids of the current frame.
    entries: Vec<DedupEntry>,
}

/// The deduplication window of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The log time.
    pub now_ms: u64,
    /// Length of the window, if it is shorter than the general one.
    pub length_ms: Option<u64>,
}

impl DedupWindow {
    /// The location of the message with this id, if it was stored within the window.
    pub(crate) fn get(
        &self,
        topic: TopicId,
        id: u128,
        window: Window,
    ) -> Option<(QueueKey, MessageLocation)> {
        let id = id_within(topic, id)?;
        let (queue, place) = self.locations.get(id).filter(|(_, place)| *place != FORGOTTEN)?;
        if let Some(length_ms) = window.length_ms
            && self.stored_at(id, window.now_ms).saturating_add(length_ms) < window.now_ms
        {
            return None;
        }
        Some((queue, from_number(place)))
    }

    /// When a known id was stored.
    fn stored_at(&self, id: u128, now_ms: u64) -> u64 {
        if let Some(stored) = self.stored.get(&id) {
            return stored.log_time_ms;
        }
        // Rare: after a start, or if the topic's window was set recently.
        let frame = self.frames.iter().rev().find(|frame| frame.ids.contains(&id));
        frame.map_or(now_ms, |frame| frame.log_time_ms)
    }

    /// Stores an id. The id 0 means none. An id that is known already gets the new location: its own window has ended, or a
    /// mirror copies a message that was sent twice at the source.
    pub(crate) fn put(&mut self, queue: QueueKey, place: MessageLocation, id: u128, window: Window) {
        if let Some(id) = id_within(queue.topic, id) {
            let place = to_number(place);
            let again = self.locations.insert(id, queue, place);
            if again || window.length_ms.is_some() {
                let stored = Stored { log_time_ms: window.now_ms, frame: self.next_frame() };
                self.stored.insert(id, stored);
            }
            self.entries.push(DedupEntry { id, queue: queue.numbers(), place });
        }
    }

    /// Makes an id unknown. The rows of earlier frames do not change, so this is stored like a new location.
    pub(crate) fn forget(&mut self, queue: QueueKey, id: u128, now_ms: u64) {
        self.put(queue, from_number(FORGOTTEN), id, Window { now_ms, length_ms: None });
    }

    /// The number of the frame that is stored next.
    fn next_frame(&self) -> u64 {
        self.evicted + self.frames.len() as u64
    }

    /// Evicts the frames that are too old at `log_time_ms`.
    pub(crate) fn begin_frame(&mut self, log_time_ms: u64, batch: &mut Batch) {
        while self.frames.front().is_some_and(|frame| frame.log_time_ms + DEDUP_WINDOW_MS < log_time_ms) {
            self.evict_oldest(batch);
        }
    }

    /// Writes the row of the current frame, and evicts the oldest frames if there are too many ids.
    pub(crate) fn end_frame(&mut self, index: u64, log_time_ms: u64, batch: &mut Batch) {
        if self.entries.is_empty() {
            return;
        }
        // One row for a frame, not for each message: the map in memory answers, and rows only rebuild it at a start.
        let row = DedupRow { index, log_time_ms, entries: std::mem::take(&mut self.entries) };
        row.put(batch);
        self.frames.push_back(frame_of(&row));
        self.entries = row.entries;
        self.entries.clear();
        while self.locations.len() > DEDUP_IDS_MAX {
            self.evict_oldest(batch);
        }
    }

    /// Loads a row. Rows must be loaded in the order of their frames.
    pub(crate) fn load(&mut self, row: DedupRow) {
        let stored = Stored { log_time_ms: row.log_time_ms, frame: self.next_frame() };
        for entry in &row.entries {
            let queue = QueueKey { topic: TopicId(entry.queue.0), number: entry.queue.1 };
            if self.locations.insert(entry.id, queue, entry.place) {
                self.stored.insert(entry.id, stored);
            }
        }
        self.frames.push_back(frame_of(&row));
    }

    fn evict_oldest(&mut self, batch: &mut Batch) {
        let frame = self.frames.pop_front().expect("ids belong to frames");
        for id in &frame.ids {
            if !self.stored.is_empty() {
                // Keep an id that was stored again in a later frame.
                if self.stored.get(id).is_some_and(|stored| stored.frame > self.evicted) {
                    continue;
                }
                self.stored.remove(id);
            }
            self.locations.remove(*id);
        }
        self.evicted += 1;
        DedupRow::delete(frame.index, batch);
    }
}

/// A location in 64 bits: an offset, or the number of a delayed message or half message with the highest bit set.
fn to_number(place: MessageLocation) -> u64 {
    match place {
        MessageLocation::Queued(offset) => offset.0,
        MessageLocation::Waiting(number) => number | WAITING,
    }
}

fn from_number(place: u64) -> MessageLocation {
    match place & WAITING {
        0 => MessageLocation::Queued(QueueOffset(place)),
        _ => MessageLocation::Waiting(place & !WAITING),
    }
}

fn frame_of(row: &DedupRow) -> Frame {
    let ids = row.entries.iter().map(|entry| entry.id).collect();
    Frame { index: row.index, log_time_ms: row.log_time_ms, ids }
}

/// Combines an id with its topic: the same id in another topic is another message.
fn id_within(topic: TopicId, id: u128) -> Option<u128> {
    // Odd factors from the digits of pi: distinct topics give distinct, spread values.
    let low = u64::from(topic.0).wrapping_add(1).wrapping_mul(0x2438_6a88_85a3_08d3 | 1);
    let high = u64::from(topic.0).wrapping_add(1).wrapping_mul(0x1319_8a2e_0370_7344 | 1);
    (id != 0).then_some(id ^ (u128::from(high) << 64 | u128::from(low)))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use store::tables::{MemoryTables, RowKind, TableStore};

    use super::*;
    use crate::broker::each_row;

    const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 0 };

    fn reopened(tables: &MemoryTables) -> DedupWindow {
        let mut window = DedupWindow::default();
        each_row(tables, RowKind::Dedup, |key, value| {
            window.load(DedupRow::read(key, value)?);
            Some(())
        })
        .unwrap();
        window
    }

    /// Stores the ids of a frame, each with its own number as the offset.
    fn put_frame(window: &mut DedupWindow, tables: &MemoryTables, index: u64, ids: Range<u64>) {
        let (now, mut batch) = (Window { now_ms: index, length_ms: None }, Batch::default());
        for id in ids {
            window.put(QUEUE, MessageLocation::Queued(QueueOffset(id)), u128::from(id), now);
        }
        window.end_frame(index, index, &mut batch);
        tables.write(&batch).unwrap();
    }

    #[test]
    fn a_full_window_evicts_its_oldest_frame_also_after_a_restart() {
        // Each frame ends in the middle of a block of neighbouring ids. There is space for 20 frames.
        let ids = |index: u64| 1 + index * 50_001..1 + (index + 1) * 50_001;
        let (tables, mut steady) = (MemoryTables::new(), DedupWindow::default());
        (0..20).for_each(|index| put_frame(&mut steady, &tables, index, ids(index)));
        let mut reopened = reopened(&tables);
        for window in [&mut steady, &mut reopened] {
            put_frame(window, &tables, 20, ids(20));
            let now = Window { now_ms: 20, length_ms: None };
            let found = |id: u64| window.get(QUEUE.topic, u128::from(id), now);
            assert!(ids(0).all(|id| found(id).is_none()), "an id of the oldest frame is known");
            let known = |id: u64| found(id) == Some((QUEUE, MessageLocation::Queued(QueueOffset(id))));
            assert!((ids(1).start..ids(20).end).all(known), "an id of a later frame is unknown");
        }
    }

    #[test]
    fn an_id_of_two_frames_with_the_same_log_time_is_known_until_both_are_evicted() {
        let (tables, mut steady, mut batch) = (MemoryTables::new(), DedupWindow::default(), Batch::default());
        let now = Window { now_ms: 5, length_ms: None };
        // A mirror copies a dead letter that was sent again at the source: both messages have the same id.
        for offset in [3, 4] {
            steady.put(QUEUE, MessageLocation::Queued(QueueOffset(offset)), 7, now);
            steady.end_frame(offset, 5, &mut batch);
        }
        steady.evict_oldest(&mut batch);
        tables.write(&batch).unwrap();
        let mut reopened = reopened(&tables);
        for window in [&mut steady, &mut reopened] {
            let place = MessageLocation::Queued(QueueOffset(4));
            assert_eq!(window.get(QUEUE.topic, 7, now), Some((QUEUE, place)));
            window.evict_oldest(&mut Batch::default());
            assert_eq!((window.get(QUEUE.topic, 7, now), window.locations.len()), (None, 0));
        }
    }
}
