//! Decides whether a message repeats an earlier one: it has the same id and the same content.
//!
//! Most messages have the id of an official client, and enter their queues at once. Their ids have a window of their own, so they
//! evict no other ids. Above its limit they lose their locations and contents, but stay known.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use store::tables::queues::dedup::DedupRow;
use store::tables::queues::old_ids::OldIdsRow;
use store::tables::{Batch, RowKind, TableStore};

use super::old_ids::OldIds;
use super::window::{DedupWindow, Known, Window, id_within};
use crate::MachineFailure;
use crate::broker::each_row;
use crate::command::NewMessage;
use crate::hash::{born_ms, mix};
use crate::limits::{DEDUP_BORN_APART_MS, DEDUP_IDS_AGED_AT_ONCE, DEDUP_IDS_MAX};
use crate::names::{QueueKey, TopicId};
use crate::query::KnownMessage;
use crate::request::{BusinessKey, KeyTimes, MessageLocation, Publish};

/// For how long a broker group recognizes a repeated send, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DedupWindows {
    /// With the id of an official client, without a delay or a transaction.
    pub official_ms: u64,
    /// With any other id, or by a business key.
    pub other_ms: u64,
}

/// All ids of a broker group.
#[derive(Default)]
pub(crate) struct Repeats {
    general: DedupWindow,
    counted: DedupWindow,
    old: OldIds,
}

impl Repeats {
    /// The earlier message that this one repeats.
    pub(crate) fn earlier(
        &self,
        message: &NewMessage<'_>,
        window: Window,
    ) -> Option<(QueueKey, MessageLocation)> {
        let topic = message.queue.topic;
        let first = self.find(topic, message.dedup, window);
        let same = first.filter(|first| is_same(first.content, message.content));
        if let Some(known) =
            same.or_else(|| self.general.get(topic, variant_id(message.dedup, message.content), window))
        {
            return Some((known.queue, known.place));
        }
        let is_old = first.is_none()
            && is_plain(message)
            && id_within(topic, message.dedup).is_some_and(|id| self.old.contains(id));
        is_old.then_some((message.queue, MessageLocation::FORGOTTEN))
    }

    /// Stores the id of a message that repeats none. Returns whether that id belongs to another message.
    pub(crate) fn put_message(
        &mut self,
        message: &NewMessage<'_>,
        (queue, place): (QueueKey, MessageLocation),
        window: Window,
    ) -> bool {
        let (id, known) = (message.dedup, Known { queue, place, content: message.content });
        let is_official = is_plain(message) && born_ms(id).abs_diff(window.now_ms) <= DEDUP_BORN_APART_MS;
        if is_official && self.find(queue.topic, id, window).is_none() {
            self.counted.put(known, id);
            return false;
        }
        self.put_other_content(Known { content: message.options.other_content, ..known }, id);
        self.put_known(known, id, window)
    }

    /// Makes a message known by a second content, unless that is 0. See [`crate::request::PublishOptions::other_content`].
    pub(crate) fn put_other_content(&mut self, known: Known, id: u128) {
        self.general.put(known, variant_id(id, known.content));
    }

    /// As [`Repeats::put_message`], for a message that is stored whether it is a repeat or not. A repeat takes the place of the first.
    pub(crate) fn put_known(&mut self, known: Known, id: u128, window: Window) -> bool {
        let first = || self.find(known.queue.topic, id, window);
        // The first message keeps the id, because its producer may repeat it, too.
        let is_taken =
            known.content != 0 && first().is_some_and(|first| !is_same(first.content, known.content));
        self.general.put(known, if is_taken { variant_id(id, known.content) } else { id });
        is_taken
    }

    /// The first message with this id, if it was stored within the window and still has its location.
    pub(crate) fn find(&self, topic: TopicId, id: u128, window: Window) -> Option<Known> {
        self.general.get(topic, id, window).or_else(|| self.counted.get(topic, id, window))
    }

    /// As [`Repeats::find`], but only the location.
    pub(crate) fn get(
        &self,
        topic: TopicId,
        id: u128,
        window: Window,
    ) -> Option<(QueueKey, MessageLocation)> {
        self.find(topic, id, window).map(|known| (known.queue, known.place))
    }

    /// Stores an id that is recognized whatever the content: see [`DedupWindow::put`].
    pub(crate) fn put(&mut self, queue: QueueKey, place: MessageLocation, id: u128) {
        self.general.put(Known { queue, place, content: 0 }, id);
    }

    /// Makes an id of [`Repeats::put`] unknown.
    pub(crate) fn forget(&mut self, queue: QueueKey, id: u128) {
        self.general.forget(queue, id);
    }

    /// Evicts the ids that are too old at `log_time_ms`.
    pub(crate) fn begin_frame(&mut self, log_time_ms: u64, batch: &mut Batch) {
        self.general.begin_frame(log_time_ms, batch);
        self.counted.begin_frame(log_time_ms, batch);
        self.old.begin_frame(log_time_ms, batch);
    }

    /// Writes the rows of the current frame, and evicts the oldest frames if there are too many ids.
    pub(crate) fn end_frame(&mut self, index: u64, log_time_ms: u64, batch: &mut Batch) {
        self.general.end_frame(index, log_time_ms, false, batch);
        while self.general.len() > DEDUP_IDS_MAX {
            self.general.evict_oldest(batch);
        }
        self.counted.end_frame(index, log_time_ms, true, batch);
        if self.counted.len() > DEDUP_IDS_MAX {
            let (mut ids, mut newest_ms) = (Vec::new(), 0);
            while self.counted.len() > DEDUP_IDS_MAX - DEDUP_IDS_AGED_AT_ONCE {
                let frame = self.counted.evict_oldest(batch);
                newest_ms = frame.log_time_ms;
                ids.extend(frame.ids);
            }
            self.old.add(&ids, index, newest_ms, batch);
        }
    }

    /// Loads the ids from their rows.
    pub(crate) fn load(&mut self, tables: &impl TableStore) -> Result<(), MachineFailure> {
        // The general window has rows of two forms, and needs them in the order of their frames.
        let mut waiting = VecDeque::new();
        each_row(tables, RowKind::DedupWithContents, |key, value| {
            DedupRow::read(key, value).map(|row| waiting.push_back(row))
        })?;
        each_row(tables, RowKind::Dedup, |key, value| {
            let row = DedupRow::read(key, value)?;
            let earlier = waiting.partition_point(|other| other.index < row.index);
            waiting.drain(..earlier).chain([row]).for_each(|row| self.general.load(row));
            Some(())
        })?;
        waiting.into_iter().for_each(|row| self.general.load(row));
        each_row(tables, RowKind::DedupCounted, |key, value| {
            DedupRow::read(key, value).map(|row| self.counted.load(row))
        })?;
        each_row(tables, RowKind::OldIds, |key, value| {
            OldIdsRow::read(key, value).map(|row| self.old.load(row))
        })
    }

    /// The present lengths of the windows.
    pub(crate) fn windows(&self, now_ms: u64) -> DedupWindows {
        let other_ms = self.general.kept_ms(now_ms);
        let official_ms = match self.counted.len() == 0 && !self.general.has_contents() {
            // Below feature level 12 all ids are in the general window.
            true => other_ms,
            false => self.old.kept_ms(now_ms),
        };
        DedupWindows { official_ms, other_ms }
    }
}

impl Publish {
    /// The number of [`Publish::lookup_keys`].
    pub const LOOKUP_KEYS: usize = 3;

    /// The keys and windows to ask an earlier broker group for: the id, the id's variant for this content, and the business key.
    /// The business key alone misses a half message, which takes it only at its commit.
    pub fn lookup_keys(&self) -> [(u128, Option<u64>); Publish::LOOKUP_KEYS] {
        let window_ms = self.options.dedup_window_ms;
        [
            (self.dedup, window_ms),
            (variant_id(self.dedup, self.options.content), window_ms),
            self.repeat_key(),
        ]
    }

    /// Its entry for `held` in a [`crate::query::Query::Known`].
    pub fn held_key(&self) -> Option<(u128, KeyTimes)> {
        let BusinessKey { hash, window_ms, life_ms, expired_ms } = self.options.business_key?;
        Some((hash, KeyTimes { window_ms, life_ms, expired_ms }))
    }

    /// The message that this one repeats, among the answers to [`Publish::lookup_keys`].
    pub fn repeated_among(&self, found: &[Option<KnownMessage>]) -> Option<KnownMessage> {
        found.iter().flatten().copied().find(|known| is_same(known.content, self.options.content))
    }
}

/// A message without a hash of its content is known by its id alone.
fn is_same(first: u32, content: u32) -> bool {
    first == content || first == 0 || content == 0
}

/// Whether the answer to a repeat can do without the first message. A transaction or a recall needs its number, and a topic's own
/// window needs its time.
fn is_plain(NewMessage { content, options, .. }: &NewMessage<'_>) -> bool {
    *content != 0 && [options.due_ms, options.check_after_ms, options.dedup_window_ms] == [None; 3]
}

/// The id of a message whose own id belongs to a message with another content. 0 if it can have none.
pub(crate) fn variant_id(id: u128, content: u32) -> u128 {
    if content == 0 || id == 0 {
        return 0;
    }
    let high = mix(u64::from(content));
    id ^ (u128::from(high) << 64 | u128::from(mix(high)))
}

#[cfg(test)]
mod tests {
    use store::tables::MemoryTables;
    use store::tables::queues::dedup::{DedupEntry, DedupForm};

    use super::*;

    #[test]
    fn rows_of_both_general_forms_are_loaded_in_the_order_of_their_frames() {
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        for index in 1..=5 {
            let form = if index % 2 == 0 { DedupForm::Plain } else { DedupForm::WithContents };
            let entry = DedupEntry { id: u128::from(index), queue: (1, 0), place: index, content: 0 };
            DedupRow { index, form, log_time_ms: index, entries: vec![entry] }.put(&mut batch);
        }
        tables.write(&batch).unwrap();
        let mut repeats = Repeats::default();
        repeats.load(&tables).unwrap();
        let evicted: Vec<u64> =
            (0..5).map(|_| repeats.general.evict_oldest(&mut batch).log_time_ms).collect();
        assert_eq!(evicted, [1, 2, 3, 4, 5]);
    }
}
