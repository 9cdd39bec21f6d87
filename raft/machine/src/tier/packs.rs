//! Packs: objects outside of the cluster with the old records of tiered topics. See [`store::tables::packs`].
//!
//! Packs cover the log for a tiered topic from its first record on, without gaps. Below their end, its records are in packs, so
//! the floor can rise over them. The leader writes a pack in steps: [`Machine::begin_pack`], the upload,
//! [`Machine::finish_pack`]. A new leader cancels the unfinished packs of earlier leaders. So an object counts only if its
//! leader knew that it is complete, and it is deleted only because its row says so.

use std::collections::{BTreeMap, BTreeSet};

use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::packs::{PackRow, PackState, TieredRow};
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::command::{BeginPack, PackEnd};
use crate::limits::{
    LITE_QUEUES_FROM, PACK_NUMBER_STEP_MAX, PACK_RANGE_BYTES_MAX, PACKS_MAX, TIERED_TOPICS_MAX,
};
use crate::names::{ClusterId, QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::request::Rejection;
use crate::{FrameContext, Machine, MachineFailure};

/// A pack, without its topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackHead {
    /// Its number.
    pub number: u64,
    /// Its state.
    pub state: PackState,
    /// The cluster that writes it.
    pub cluster: ClusterId,
    /// Where its range of the log starts.
    pub from: LogPosition,
    /// The position after its range.
    pub to: LogPosition,
    /// Length of its object; 0 until it is stored.
    pub length: u64,
    /// Log time of its last change, in milliseconds since 1970.
    pub changed_ms: u64,
}

/// A tiered topic in a broker group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TieredTopic {
    /// Its records below this position are in packs.
    pub covered: LogPosition,
    /// Stored packs with its records.
    pub objects: u64,
    /// The bytes of its records in them.
    pub bytes: u64,
}

/// The packs of the broker group.
#[derive(Default)]
pub(crate) struct Packs {
    last: u64,
    heads: BTreeMap<u64, PackHead>,
    /// The stored packs, by the start of their range.
    stored: BTreeSet<(LogPosition, u64)>,
    /// The bytes of their objects.
    stored_bytes: u64,
    /// The other packs: a few.
    others: BTreeSet<u64>,
    topics: BTreeMap<TopicId, TieredTopic>,
    /// Rows that the current frame has written. The tables do not have them yet.
    written: BTreeMap<u64, PackRow>,
}

impl Packs {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Packs, MachineFailure> {
        let mut packs = Packs::default();
        each_row(tables, RowKind::Tiered, |key, value| {
            let TieredRow { topic, covered } = TieredRow::read(key, value)?;
            packs.topics.insert(TopicId(topic), TieredTopic { covered, ..TieredTopic::default() });
            Some(())
        })?;
        each_row(tables, RowKind::Pack, |key, value| {
            match PackRow::read_last(key, value) {
                Some(last) => packs.last = last,
                None => packs.note(&PackRow::read(key, value)?),
            }
            Some(())
        })?;
        Ok(packs)
    }

    /// Whether the broker group has a tiered topic, or ever had a pack.
    pub(crate) fn are_used(&self) -> bool {
        self.last > 0 || !self.topics.is_empty()
    }

    /// The tiered topics.
    pub(crate) fn tiered(&self) -> Vec<TopicId> {
        self.topics.keys().copied().collect()
    }

    pub(crate) fn end_frame(&mut self) {
        self.written.clear();
    }

    /// Notes the state of a pack in memory.
    fn note(&mut self, row: &PackRow) {
        let PackRow { number, state, from, to, length, changed_ms, .. } = *row;
        let head = PackHead { number, state, cluster: ClusterId(row.cluster), from, to, length, changed_ms };
        let before = self.heads.insert(number, head);
        let was_stored = before.is_some_and(|before| before.state == PackState::Stored);
        let is_stored = state == PackState::Stored;
        if !is_stored {
            self.others.insert(number);
        }
        if was_stored == is_stored {
            return;
        }
        if is_stored {
            self.others.remove(&number);
            self.stored.insert((from, number));
            self.stored_bytes += length;
        } else {
            self.stored.remove(&(from, number));
            self.stored_bytes = self.stored_bytes.saturating_sub(length);
        }
        for (topic, bytes) in row.topics.iter().filter(|(_, bytes)| *bytes > 0) {
            let Some(tiered) = self.topics.get_mut(&TopicId(*topic)) else { continue };
            (tiered.objects, tiered.bytes) = match is_stored {
                true => (tiered.objects + 1, tiered.bytes + *bytes),
                false => (tiered.objects.saturating_sub(1), tiered.bytes.saturating_sub(*bytes)),
            };
        }
    }

    fn put(&mut self, row: PackRow, batch: &mut Batch) {
        row.put(batch);
        self.note(&row);
        self.written.insert(row.number, row);
    }

    /// Deletes the row of a pack that is not stored.
    fn forget(&mut self, number: u64, batch: &mut Batch) {
        self.heads.remove(&number);
        self.others.remove(&number);
        self.written.remove(&number);
        PackRow::delete(number, batch);
    }

    /// The row of a pack, with the changes of the current frame.
    pub(super) fn row(
        &self,
        tables: &impl TableStore,
        number: u64,
    ) -> Result<Option<PackRow>, MachineFailure> {
        match self.written.get(&number) {
            Some(row) => Ok(Some(row.clone())),
            None if !self.heads.contains_key(&number) => Ok(None),
            None => Ok(PackRow::get(tables, number)?),
        }
    }

    fn cover(&mut self, topic: TopicId, covered: LogPosition, batch: &mut Batch) {
        if let Some(tiered) = self.topics.get_mut(&topic).filter(|tiered| tiered.covered < covered) {
            tiered.covered = covered;
            TieredRow { topic: topic.0, covered }.put(batch);
        }
    }

    /// Nothing is left below the floor that a pack could cover.
    pub(crate) fn floor_raised(&mut self, floor: LogPosition, batch: &mut Batch) {
        let behind = self.topics.iter().filter(|(_, tiered)| tiered.covered < floor);
        for topic in behind.map(|(topic, _)| *topic).collect::<Vec<_>>() {
            self.cover(topic, floor, batch);
        }
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId, batch: &mut Batch) {
        if self.topics.remove(&topic).is_some() {
            TieredRow::delete(topic.0, batch);
        }
    }
}

pub(super) fn refused(why: impl Into<errors::ErrorText>) -> Outcome {
    Outcome::Rejected(Rejection::Invalid(why.into()))
}

impl<T: TableStore> Machine<T> {
    /// Tiers a topic, whose records start at the position `from` or later. A repetition changes nothing.
    pub(crate) fn tier_topic(
        &mut self,
        frame: &FrameContext,
        topic: TopicId,
        from: LogPosition,
    ) -> Result<Outcome, MachineFailure> {
        if let Some(rejected) = self.topic_is_gone(topic) {
            return Ok(rejected);
        }
        if self.packs.topics.contains_key(&topic) {
            return Ok(Outcome::Done);
        }
        if self.packs.topics.len() >= TIERED_TOPICS_MAX {
            return Ok(refused(format!("a broker group has at most {TIERED_TOPICS_MAX} tiered topics")));
        }
        let last = QueueKey { topic, number: u32::MAX };
        let lite = QueueKey { topic, number: LITE_QUEUES_FROM }..last;
        if self.queues.range(lite).next().is_some() {
            return Ok(refused(format!("topic {} has lite topics, so it cannot be tiered", topic.0)));
        }
        self.queues.set_tiered(topic);
        let tables = self.progress.durability.tables();
        let covered = match self.queues.lowest_among(tables, Some(topic), usize::MAX)?.flatten() {
            // The leader was wrong. No record may be left out, because the floor rises over them.
            Some((lowest, _)) if lowest < from => self.floor,
            _ => from.clamp(self.floor, frame.position),
        };
        self.packs.topics.insert(topic, TieredTopic { covered, ..TieredTopic::default() });
        TieredRow { topic: topic.0, covered }.put(&mut self.progress.batch);
        self.pinned.has_packs_below(self.floor);
        Ok(Outcome::Done)
    }

    /// Starts a pack. A leader skips numbers only at [`crate::features::FeatureLevel::LIFE_CYCLE`].
    pub(crate) fn begin_pack(&mut self, frame: &FrameContext, pack: &BeginPack) -> Outcome {
        let BeginPack { number, cluster, from, to, ref topics } = *pack;
        if !(1..=PACK_NUMBER_STEP_MAX).contains(&number.saturating_sub(self.packs.last)) {
            return refused(format!("the next pack has the number {}, not {number}", self.packs.last + 1));
        }
        if from >= to || to > frame.position || to.bytes_since(from) > PACK_RANGE_BYTES_MAX {
            return refused(format!("a pack cannot cover the log from {from} to {to}"));
        }
        let are_sorted = topics.is_sorted_by(|a, b| a < b);
        let continues = |topic: &TopicId| self.packs.topics.get(topic).is_some_and(|it| it.covered == from);
        if topics.is_empty() || !are_sorted || !topics.iter().all(continues) {
            return refused(format!("the packs of these topics do not end at {from}"));
        }
        if self.packs.heads.len() >= PACKS_MAX {
            let why = format!("this broker group has {PACKS_MAX} packs, which is the maximum");
            return Outcome::Rejected(Rejection::Full(why.into()));
        }
        let row = PackRow {
            number,
            state: PackState::Begun,
            cluster: cluster.0,
            from,
            to,
            length: 0,
            changed_ms: self.progress.log_time_ms(),
            topics: topics.iter().map(|topic| (topic.0, 0)).collect(),
        };
        let batch = &mut self.progress.batch;
        self.packs.last = number;
        PackRow::put_last(number, batch);
        self.packs.put(row, batch);
        self.pinned.has_packs_below(self.floor);
        if planted(PlantedBug::UnfinishedPackCounts) {
            topics.iter().for_each(|topic| self.packs.cover(*topic, to, batch));
        }
        Outcome::Done
    }

    /// Notes that the object of a pack is complete. From now on it covers its range.
    pub(crate) fn finish_pack(
        &mut self,
        number: u64,
        length: u64,
        topic_bytes: &[u64],
    ) -> Result<Outcome, MachineFailure> {
        let mut row = match self.packs.row(self.progress.durability.tables(), number)? {
            Some(row) if row.state == PackState::Begun => row,
            // A repetition, because an election has hidden the first answer.
            Some(row) if row.state == PackState::Stored && row.length == length => return Ok(Outcome::Done),
            _ => return Ok(refused(format!("pack {number} is not being written: it was cancelled"))),
        };
        if topic_bytes.len() != row.topics.len() {
            return Ok(refused(format!("pack {number} has {} topics", row.topics.len())));
        }
        // The floor may have risen over the start of the range meanwhile, where nothing is needed. It leaves no gap.
        let batch = &mut self.progress.batch;
        for (topic, _) in &row.topics {
            self.packs.cover(TopicId(*topic), row.to, batch);
        }
        if length == 0 {
            self.packs.forget(number, batch);
            return Ok(Outcome::Done);
        }
        row.topics.iter_mut().zip(topic_bytes).for_each(|(topic, bytes)| topic.1 = *bytes);
        let changed_ms = self.progress.log_time_ms();
        let row = PackRow { state: PackState::Stored, length, changed_ms, ..row };
        self.packs.put(row, &mut self.progress.batch);
        Ok(Outcome::Done)
    }

    /// Ends a pack. A repetition changes nothing.
    pub(crate) fn end_pack(&mut self, number: u64, end: PackEnd) -> Result<Outcome, MachineFailure> {
        let row = self.packs.row(self.progress.durability.tables(), number)?;
        let Some(row) = row else { return Ok(Outcome::Done) };
        let state = match (end, row.state) {
            (PackEnd::Cancel, PackState::Begun) => PackState::Cancelled,
            (PackEnd::Drop, PackState::Stored) => {
                if let Some(need) = self.need_of(&row)? {
                    return Ok(refused(format!("pack {number} is still needed: {need}")));
                }
                PackState::Dropped
            }
            (PackEnd::Forget, state) if state.has_ended() => {
                self.packs.forget(number, &mut self.progress.batch);
                return Ok(Outcome::Done);
            }
            (PackEnd::Cancel, PackState::Cancelled) | (PackEnd::Drop, PackState::Dropped) => {
                return Ok(Outcome::Done);
            }
            (_, state) => return Ok(refused(format!("pack {number} is {state:?}"))),
        };
        let row = PackRow { state, changed_ms: self.progress.log_time_ms(), ..row };
        self.packs.put(row, &mut self.progress.batch);
        Ok(Outcome::Done)
    }

    /// The lowest log position that the queues need on the disks of the nodes, and that queue, without pinned records.
    /// Checks a limited number of queues; `None` if that was not enough.
    pub(crate) fn lowest_in_log(
        &mut self,
        looks: usize,
    ) -> Result<Option<Option<(LogPosition, QueueKey)>>, MachineFailure> {
        let tables = self.progress.durability.tables();
        let Some(untiered) = self.queues.lowest(tables, looks)? else { return Ok(None) };
        Ok(self.lowest_unpacked(looks)?.map(|tiered| untiered.into_iter().chain(tiered).min()))
    }

    /// The lowest log position that tiered topics need because no pack has it yet, and the queue. Checks a limited number of
    /// queues; `None` if that was not enough.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn lowest_unpacked(
        &mut self,
        looks: usize,
    ) -> Result<Option<Option<(LogPosition, QueueKey)>>, MachineFailure> {
        let tables = self.progress.durability.tables();
        let mut lowest: Option<(LogPosition, QueueKey)> = None;
        for (topic, tiered) in &self.packs.topics {
            let Some(of_topic) = self.queues.lowest_among(tables, Some(*topic), looks)? else {
                return Ok(None);
            };
            let mut needed = of_topic.map(|(position, queue)| (position.max(tiered.covered), queue));
            if needed.is_none() && self.queues.oldest_of(tables, *topic)?.is_some() {
                // All of its records are pinned. The next pack will have them: they need not be relocated.
                needed = Some((tiered.covered, QueueKey { topic: *topic, number: 0 }));
            }
            lowest = lowest.into_iter().chain(needed).min();
        }
        Ok(Some(lowest))
    }

    /// The lowest log position that the queues of a tiered topic need, without pinned records. Checks at most `looks` queues;
    /// `None` if that was not enough.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn lowest_of_tiered(
        &mut self,
        topic: TopicId,
        looks: usize,
    ) -> Result<Option<Option<LogPosition>>, MachineFailure> {
        let tables = self.progress.durability.tables();
        let lowest = self.queues.lowest_among(tables, Some(topic), looks)?;
        Ok(lowest.map(|lowest| lowest.map(|(position, _)| position)))
    }

    /// As [`Machine::lowest_unpacked`], as if there were no packs.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn lowest_without_packs(
        &mut self,
        looks: usize,
    ) -> Result<Option<Option<LogPosition>>, MachineFailure> {
        let tables = self.progress.durability.tables();
        let mut lowest: Option<(LogPosition, QueueKey)> = None;
        for topic in self.packs.topics.keys() {
            let Some(of_topic) = self.queues.lowest_among(tables, Some(*topic), looks)? else {
                return Ok(None);
            };
            lowest = lowest.into_iter().chain(of_topic).min();
            if of_topic.is_none() && self.queues.oldest_of(tables, *topic)?.is_some() {
                // All of its records are pinned. Where the first one is does not matter here.
                return Ok(Some(Some(self.floor)));
            }
        }
        Ok(Some(lowest.map(|(position, _)| position)))
    }

    /// Whether a topic is tiered here. Does not depend on the catalog (rule R6).
    pub fn is_tiered(&self, topic: TopicId) -> bool {
        self.packs.topics.contains_key(&topic)
    }

    /// Whether records can be in packs.
    pub fn has_packs(&self) -> bool {
        !self.packs.stored.is_empty()
    }

    /// The tiered topics.
    pub fn tiered_topics(&self) -> &BTreeMap<TopicId, TieredTopic> {
        &self.packs.topics
    }

    /// The lowest number that the next pack can have.
    pub fn next_pack(&self) -> u64 {
        self.packs.last + 1
    }

    /// The stored packs that may have the record at a position.
    pub fn packs_at(&self, position: LogPosition) -> Vec<PackHead> {
        let least = LogPosition(position.0.saturating_sub(PACK_RANGE_BYTES_MAX));
        let near = self.packs.stored.range((least, 0)..=(position, u64::MAX));
        let heads = near.filter_map(|(_, number)| self.packs.heads.get(number).copied());
        heads.filter(|head| position < head.to).collect()
    }

    /// The stored packs with a part of their range from the floor up to `end`, ascending by the start of their range.
    pub fn packs_in_log(&self, end: LogPosition) -> Vec<PackHead> {
        let least = LogPosition(self.floor.0.saturating_sub(PACK_RANGE_BYTES_MAX));
        let near = self.packs.stored.range((least, 0)..).take_while(|(from, _)| *from < end);
        let heads = near.filter_map(|(_, number)| self.packs.heads.get(number).copied());
        heads.filter(|head| self.floor < head.to).collect()
    }

    /// Number and bytes of the stored packs.
    pub fn stored_packs(&self) -> (u64, u64) {
        (self.packs.stored.len() as u64, self.packs.stored_bytes)
    }

    /// The packs that are not stored: those that were begun, and those that have ended. There are a few.
    pub fn other_packs(&self) -> Vec<PackHead> {
        self.packs.others.iter().filter_map(|number| self.packs.heads.get(number).copied()).collect()
    }

    /// Up to `max` packs after the number `after`, ascending.
    pub fn packs_after(&self, after: u64, max: usize) -> Vec<PackHead> {
        self.packs.heads.range(after.saturating_add(1)..).take(max).map(|(_, head)| *head).collect()
    }
}
