//! All cursors of a broker group, and an index of the consumer groups that have a cursor in each topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use super::cursor::{Cursor, CursorKey};
use crate::names::{ConsumerGroupId, QueueKey, TopicId};

/// Dereferences to the map of the cursors, but only for reading: a trim deletes the unacked messages of a cursor that the index lacks.
#[derive(Default)]
pub(crate) struct Cursors {
    by_key: BTreeMap<CursorKey, Cursor>,
    /// One entry for all queues of a topic, so the index does not grow with the number of lite topics.
    readers: BTreeSet<(TopicId, ConsumerGroupId)>,
}

impl Deref for Cursors {
    type Target = BTreeMap<CursorKey, Cursor>;

    fn deref(&self) -> &Self::Target {
        &self.by_key
    }
}

impl Cursors {
    pub(crate) fn get_mut(&mut self, key: &CursorKey) -> Option<&mut Cursor> {
        self.by_key.get_mut(key)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&CursorKey, &mut Cursor)> {
        self.by_key.iter_mut()
    }

    pub(crate) fn insert(&mut self, key: CursorKey, cursor: Cursor) {
        self.readers.insert((key.queue.topic, key.consumer));
        self.by_key.insert(key, cursor);
    }

    pub(crate) fn get_or_create(&mut self, key: CursorKey, create: impl FnOnce() -> Cursor) -> &mut Cursor {
        self.readers.insert((key.queue.topic, key.consumer));
        self.by_key.entry(key).or_insert_with(create)
    }

    pub(crate) fn remove(&mut self, key: &CursorKey) -> Option<Cursor> {
        let removed = self.by_key.remove(key);
        let (topic, consumer) = (key.queue.topic, key.consumer);
        let at = |number| CursorKey { consumer, queue: QueueKey { topic, number } };
        if self.by_key.range(at(0)..=at(u32::MAX)).next().is_none() {
            self.readers.remove(&(topic, consumer));
        }
        removed
    }

    /// The consumer groups with a cursor in any queue of a topic, ascending.
    pub(crate) fn readers_of(&self, topic: TopicId) -> impl Iterator<Item = ConsumerGroupId> {
        let all = (topic, ConsumerGroupId(0))..=(topic, ConsumerGroupId(u32::MAX));
        self.readers.range(all).map(|(_, consumer)| *consumer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_has_only_its_own_readers_until_their_last_cursor_is_removed() {
        let readers = |cursors: &Cursors| cursors.readers_of(TopicId(5)).map(|it| it.0).collect::<Vec<_>>();
        let mut cursors = Cursors::default();
        for numbers in [(1, 4, 0), (2, 5, 0), (2, 5, u32::MAX), (2, 6, 0), (3, 6, 0)] {
            cursors.insert(CursorKey::of(numbers), Cursor::default());
        }
        cursors.get_or_create(CursorKey::of((4, 5, 1)), Cursor::default);
        assert_eq!(readers(&cursors), [2, 4]);
        assert!(cursors.remove(&CursorKey::of((2, 5, 0))).is_some());
        assert_eq!(readers(&cursors), [2, 4]);
        assert!(cursors.remove(&CursorKey::of((2, 5, u32::MAX))).is_some());
        assert_eq!(readers(&cursors), [4]);
    }
}
