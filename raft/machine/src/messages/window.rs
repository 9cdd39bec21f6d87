//! The deduplication window for message ids, limited by count and by log time.

use std::collections::VecDeque;

use store::tables::Batch;
use store::tables::queues::dedup::{DedupEntry, DedupForm, DedupRow};

use super::known_ids::KnownIds;
use crate::limits::{DEDUP_IDS_MAX, DEDUP_WINDOW_MS};
use crate::names::{QueueKey, QueueOffset, TopicId};
use crate::request::MessageLocation;

/// A flag in a stored location: the message is not in its queue yet.
const WAITING: u64 = 1 << 63;
/// The stored location of an id that counts as unknown.
const FORGOTTEN: u64 = u64::MAX;

/// The message ids of a frame, in order.
pub(super) struct Frame {
    index: u64,
    form: DedupForm,
    pub log_time_ms: u64,
    pub ids: Vec<u128>,
}

/// A message that the window has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Known {
    pub queue: QueueKey,
    pub place: MessageLocation,
    /// The hash of its content. 0: not known.
    pub content: u32,
}

/// Message ids and the locations of their messages. Whole frames are evicted, the oldest first.
#[derive(Default)]
pub(super) struct DedupWindow {
    locations: KnownIds,
    frames: VecDeque<Frame>,
    /// The number of the oldest frame. Numbers start at 0 when the window is opened, and wrap around.
    oldest: u32,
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
    /// The number of ids.
    pub(super) fn len(&self) -> usize {
        self.locations.len()
    }

    /// Whether the newest frame has a hash of a content.
    pub(super) fn has_contents(&self) -> bool {
        self.frames.back().is_some_and(|frame| frame.form != DedupForm::Plain)
    }

    /// See [`kept_ms`].
    pub(super) fn kept_ms(&self, now_ms: u64) -> u64 {
        kept_ms((self.len(), DEDUP_IDS_MAX), self.frames.front().map(|frame| frame.log_time_ms), now_ms)
    }

    /// The message with this id, if it was stored within the window.
    pub(super) fn get(&self, topic: TopicId, id: u128, window: Window) -> Option<Known> {
        let id = id_within(topic, id)?;
        let (queue, place, content, frame) =
            self.locations.get(id).filter(|(_, place, ..)| *place != FORGOTTEN)?;
        if let Some(length_ms) = window.length_ms
            && self.stored_at(frame, window.now_ms).saturating_add(length_ms) < window.now_ms
        {
            return None;
        }
        Some(Known { queue, place: from_number(place), content })
    }

    /// The log time of the frame with this number. The current frame is not among the frames yet.
    fn stored_at(&self, frame: u32, now_ms: u64) -> u64 {
        self.frames.get(frame.wrapping_sub(self.oldest) as usize).map_or(now_ms, |frame| frame.log_time_ms)
    }

    /// Stores an id. The id 0 means none. An id that is known already gets the new location: its own window has ended, or a
    /// mirror copies a message that was sent twice at the source.
    pub(super) fn put(&mut self, Known { queue, place, content }: Known, id: u128) {
        if let Some(id) = id_within(queue.topic, id) {
            let place = to_number(place);
            let frame = self.next_frame();
            self.locations.insert(id, (queue, place, content, frame));
            self.entries.push(DedupEntry { id, queue: queue.numbers(), place, content });
        }
    }

    /// Makes an id unknown. The rows of earlier frames do not change, so this is stored like a new location.
    pub(super) fn forget(&mut self, queue: QueueKey, id: u128) {
        self.put(Known { queue, place: from_number(FORGOTTEN), content: 0 }, id);
    }

    /// The number of the frame that is stored next.
    fn next_frame(&self) -> u32 {
        self.oldest.wrapping_add(self.frames.len() as u32)
    }

    /// Evicts the frames that are too old at `log_time_ms`.
    pub(super) fn begin_frame(&mut self, log_time_ms: u64, batch: &mut Batch) {
        while self.frames.front().is_some_and(|frame| frame.log_time_ms + DEDUP_WINDOW_MS < log_time_ms) {
            self.evict_oldest(batch);
        }
    }

    /// Writes the row of the current frame. `is_counted`: whether this is the window for the ids of official clients.
    pub(super) fn end_frame(&mut self, index: u64, log_time_ms: u64, is_counted: bool, batch: &mut Batch) {
        if self.entries.is_empty() {
            return;
        }
        let form = match is_counted {
            true => DedupForm::Counted,
            // Older versions write the same bytes.
            false if self.entries.iter().all(|entry| entry.content == 0) => DedupForm::Plain,
            false => DedupForm::WithContents,
        };
        // One row for a frame, not for each message: the map in memory answers, and rows only rebuild it at a start.
        let row = DedupRow { index, form, log_time_ms, entries: std::mem::take(&mut self.entries) };
        row.put(batch);
        self.frames.push_back(frame_of(&row));
        self.entries = row.entries;
        self.entries.clear();
    }

    /// Loads a row. Rows must be loaded in the order of their frames.
    pub(super) fn load(&mut self, row: DedupRow) {
        let frame = self.next_frame();
        for entry in &row.entries {
            let queue = QueueKey { topic: TopicId(entry.queue.0), number: entry.queue.1 };
            self.locations.insert(entry.id, (queue, entry.place, entry.content, frame));
        }
        self.frames.push_back(frame_of(&row));
    }

    pub(super) fn evict_oldest(&mut self, batch: &mut Batch) -> Frame {
        let frame = self.frames.pop_front().expect("ids belong to frames");
        for id in &frame.ids {
            self.locations.remove(*id, self.oldest);
        }
        self.oldest = self.oldest.wrapping_add(1);
        DedupRow::delete(frame.index, frame.form, batch);
        frame
    }
}

/// For how long a window keeps an id, if it has `count` of its `max` entries. Evictions leave a full window a little below its limit,
/// so a nearly full one counts as full.
pub(super) fn kept_ms((count, max): (usize, usize), oldest_ms: Option<u64>, now_ms: u64) -> u64 {
    let age_ms =
        oldest_ms.filter(|_| count >= max - max / 8).map(|oldest_ms| now_ms.saturating_sub(oldest_ms));
    age_ms.map_or(DEDUP_WINDOW_MS, |age_ms| age_ms.min(DEDUP_WINDOW_MS))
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
    Frame { index: row.index, form: row.form, log_time_ms: row.log_time_ms, ids }
}

/// Combines an id with its topic: the same id in another topic is another message.
pub(super) fn id_within(topic: TopicId, id: u128) -> Option<u128> {
    // Odd factors from the digits of pi: distinct topics give distinct, spread values.
    let low = u64::from(topic.0).wrapping_add(1).wrapping_mul(0x2438_6a88_85a3_08d3 | 1);
    let high = u64::from(topic.0).wrapping_add(1).wrapping_mul(0x1319_8a2e_0370_7344 | 1);
    (id != 0).then_some(id ^ (u128::from(high) << 64 | u128::from(low)))
}

#[cfg(test)]
mod tests {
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

    fn at(offset: u64) -> Known {
        Known { queue: QUEUE, place: MessageLocation::Queued(QueueOffset(offset)), content: 0 }
    }

    #[test]
    fn the_age_of_an_id_needs_no_search_after_a_start() {
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        let mut steady = DedupWindow { oldest: u32::MAX, ..DedupWindow::default() };
        let own = |now_ms| Window { now_ms, length_ms: Some(100) };
        for index in 1..=3 {
            steady.put(at(index), u128::from(index));
            steady.end_frame(index, index * 10, false, &mut batch);
        }
        steady.evict_oldest(&mut batch);
        tables.write(&batch).unwrap();
        for mut window in [steady, reopened(&tables)] {
            // A search of the frames would find nothing.
            window.frames.iter_mut().for_each(|frame| frame.ids.clear());
            let found = |now_ms| [1, 2, 3].map(|id| window.get(QUEUE.topic, id, own(now_ms)));
            assert_eq!(found(120), [None, Some(at(2)), Some(at(3))]);
            assert_eq!(found(121), [None, None, Some(at(3))]);
        }
    }

    #[test]
    fn an_id_of_two_frames_with_the_same_log_time_is_known_until_both_are_evicted() {
        let (tables, mut steady, mut batch) = (MemoryTables::new(), DedupWindow::default(), Batch::default());
        let now = Window { now_ms: 5, length_ms: None };
        // A mirror copies a dead letter that was sent again at the source: both messages have the same id.
        for offset in [3, 4] {
            steady.put(at(offset), 7);
            steady.end_frame(offset, 5, false, &mut batch);
        }
        steady.evict_oldest(&mut batch);
        tables.write(&batch).unwrap();
        let mut reopened = reopened(&tables);
        for window in [&mut steady, &mut reopened] {
            assert_eq!(window.get(QUEUE.topic, 7, now), Some(at(4)));
            window.evict_oldest(&mut Batch::default());
            assert_eq!((window.get(QUEUE.topic, 7, now), window.locations.len()), (None, 0));
        }
    }
}
