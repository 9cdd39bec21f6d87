//! The cursors with unacked messages. Scans over leases visit only these: a consumer group of a million lite topics has
//! a million cursors, but only a few leases.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};

use store::tables::TableStore;

use super::cursor::{Cursor, CursorKey};
use crate::Machine;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};

/// The keys of the cursors that had unacked messages after the last frame. Derived from the cursors.
#[derive(Default)]
pub(crate) struct UnackedCursors {
    keys: BTreeSet<CursorKey>,
}

impl UnackedCursors {
    /// Updates a cursor's entry after a frame.
    pub(crate) fn note(&mut self, key: CursorKey, cursor: &Cursor) {
        match cursor.unacked.is_empty() {
            true => self.keys.remove(&key),
            false => self.keys.insert(key),
        };
    }

    /// Removes a cursor's entry.
    pub(crate) fn remove(&mut self, key: &CursorKey) {
        self.keys.remove(key);
    }

    /// The keys after `after`, ascending, without the changes of the current frame.
    pub(crate) fn after(&self, after: Option<CursorKey>) -> impl Iterator<Item = &CursorKey> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.keys.range((from, Bound::Unbounded))
    }
}

impl<T: TableStore> Machine<T> {
    /// The keys of all cursors with unacked messages, including those that the current frame has changed; ascending,
    /// each once.
    pub(crate) fn keys_with_unacked(&self) -> Vec<CursorKey> {
        let mut keys = self.unacked_cursors.keys.union(&self.changed_cursors).copied().collect::<Vec<_>>();
        keys.retain(|key| self.cursors.get(key).is_some_and(|cursor| !cursor.unacked.is_empty()));
        keys
    }

    /// The cursors of one consumer group that may have unacked messages.
    pub(crate) fn cursors_with_unacked_of(&self, consumer: ConsumerGroupId) -> impl Iterator<Item = &Cursor> {
        let of_it = keys_of(consumer);
        let before = self.unacked_cursors.keys.range(of_it.clone());
        let now = self.changed_cursors.range(of_it).filter(|key| !self.unacked_cursors.keys.contains(key));
        before.chain(now).filter_map(|key| self.cursors.get(key))
    }
}

fn keys_of(consumer: ConsumerGroupId) -> RangeInclusive<CursorKey> {
    let at = |number| CursorKey { consumer, queue: QueueKey { topic: TopicId(number), number } };
    at(0)..=at(u32::MAX)
}
