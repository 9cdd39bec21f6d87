//! Finds the reason to keep a stored pack: a queue that starts in its range, or a pinned record in it. There is no other
//! reason.

use std::fmt;
use std::ops::Range;

use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::packs::{PackRow, PackState};
use store::tables::pinned::{PinKey, PinOwner, PinnedIn};

use super::packs::refused;
use crate::limits::PIN_IN_PACK_MAX;
use crate::names::{QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

/// Why a stored pack cannot be dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PackNeed {
    /// A queue starts at this position, before the end of the pack.
    Queue(QueueKey, LogPosition),
    /// The record at this position is pinned: a dead letter or an unacked message uses it.
    Pin(LogPosition),
}

impl fmt::Display for PackNeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PackNeed::Queue(QueueKey { topic, number }, at) => {
                write!(f, "queue {number} of topic {} begins at {at}", topic.0)
            }
            PackNeed::Pin(at) => write!(f, "the record at {at} is still referred to"),
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// Why a stored pack cannot be dropped, if so.
    pub(super) fn need_of(&mut self, pack: &PackRow) -> Result<Option<PackNeed>, MachineFailure> {
        let tables = self.progress.durability.tables();
        for (topic, _) in pack.topics.iter().filter(|(_, bytes)| *bytes > 0) {
            let lowest = self.queues.lowest_among(tables, Some(TopicId(*topic)), usize::MAX)?;
            if let Some(Some((lowest, queue))) = lowest
                && lowest < pack.to
            {
                return Ok(Some(PackNeed::Queue(queue, lowest)));
            }
        }
        if planted(PlantedBug::PackDroppedWhilePinned) {
            return Ok(None);
        }
        // Records that are pinned in the log move to the pack before the floor rises over them. In a topic with delays, these
        // are all records.
        let in_log = self.pinned.between(tables, PinnedIn::Log, pack.from, pack.to, 1)?;
        let in_log = in_log.first().map(|(pin, _)| *pin);
        let pin = self.pins_in(pack, 1)?.pop().map(|(pin, _)| pin).or(in_log);
        Ok(pin.map(|pin| PackNeed::Pin(pin.position)))
    }

    /// Whether a pack can have records that a topic uses. Other topics than tiered ones have dead letters.
    fn can_use(&self, pack: &PackRow, topic: u32) -> bool {
        let is_in = pack.topics.iter().any(|(of, bytes)| *of == topic && *bytes > 0);
        is_in || !self.is_tiered(TopicId(topic))
    }

    /// The first `max` pins of records that may be in a pack, by topic. Each with the record's length.
    fn pins_in(&self, pack: &PackRow, max: usize) -> Result<Vec<(PinKey, u32)>, MachineFailure> {
        let (tables, mut found) = (self.progress.tables(), Vec::new());
        for topic in self.pinned.topics_in_packs(tables)? {
            let room = max - found.len();
            if room > 0 && self.can_use(pack, topic) {
                found.extend(self.pinned.between(tables, PinnedIn::Pack(topic), pack.from, pack.to, room)?);
            }
        }
        Ok(found)
    }

    /// Notes that a pack has pinned records. Timers and half messages are relocated instead: they are few, and read often.
    pub(crate) fn pin_in_pack(
        &mut self,
        number: u64,
        positions: &[LogPosition],
    ) -> Result<Outcome, MachineFailure> {
        let row = self.packs.row(self.progress.durability.tables(), number)?;
        let Some(pack) = row.filter(|row| row.state == PackState::Stored) else {
            return Ok(refused(format!("pack {number} is not stored")));
        };
        if positions.len() > PIN_IN_PACK_MAX {
            let found = positions.len();
            return Ok(refused(format!("at most {PIN_IN_PACK_MAX} records are pinned at once, not {found}")));
        }
        for position in positions.iter().filter(|position| (pack.from..pack.to).contains(*position)) {
            let tables = self.progress.durability.tables();
            for (pin, length) in
                self.pinned.between(tables, PinnedIn::Log, *position, *position + 1, usize::MAX)?
            {
                let can_move = matches!(pin.owner, PinOwner::Entry { .. } | PinOwner::Retained { .. });
                if can_move && self.can_use(&pack, pin.topic()) {
                    self.pinned.move_to_pack(pin, length);
                }
            }
        }
        Ok(Outcome::Done)
    }

    /// Why a pack cannot be dropped; `None` if nothing needs it, or it does not exist.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn pack_need(&mut self, number: u64) -> Result<Option<PackNeed>, MachineFailure> {
        match self.packs.row(self.progress.tables(), number)? {
            Some(row) => self.need_of(&row),
            None => Ok(None),
        }
    }

    /// The topics with records in a pack, each with the part of the pack's range that is below the floor. Only the pack has these
    /// records.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn only_in_pack(&self, number: u64) -> Result<Vec<(TopicId, Range<LogPosition>)>, MachineFailure> {
        let row = self.packs.row(self.progress.tables(), number)?;
        let Some(pack) = row.filter(|row| row.from < self.floor) else { return Ok(Vec::new()) };
        let topics = pack.topics.iter().filter(|(_, bytes)| *bytes > 0);
        Ok(topics.map(|(topic, _)| (TopicId(*topic), pack.from..pack.to.min(self.floor))).collect())
    }

    /// The first `max` pins of records that may be in a pack, each with the record's length and whether its owner still uses it.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn pinned_in_pack(
        &mut self,
        number: u64,
        max: usize,
    ) -> Result<Vec<(PinKey, u32, bool)>, MachineFailure> {
        let Some(pack) = self.packs.row(self.progress.tables(), number)? else { return Ok(Vec::new()) };
        let pins = self.pins_in(&pack, max)?;
        pins.into_iter().map(|(pin, length)| Ok((pin, length, self.is_in_use(&pin)?))).collect()
    }
}
