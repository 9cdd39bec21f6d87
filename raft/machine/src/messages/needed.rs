//! Which messages need an old part of the log, and which consumer groups need them. This only reads the machine.

use store::position::LogPosition;
use store::tables::TableStore;

use crate::Machine;
use crate::deliveries::cursor::CursorKey;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};

impl<T: TableStore> Machine<T> {
    /// The queues that may have records below `end` that are not pinned, each with the offset from which on they can be. Leaves
    /// out tiered topics. Checks `looks` queues after `after`, and also returns where to continue.
    pub fn unpinned_below(
        &self,
        end: LogPosition,
        after: Option<QueueKey>,
        looks: usize,
    ) -> (Vec<(QueueKey, u64)>, Option<QueueKey>) {
        let (mut found, mut last) = (Vec::new(), None);
        for (key, queue) in self.queues.after(after).take(looks) {
            last = Some(*key);
            if let Some(from) = queue.queue_start.unpinned_below(end).filter(|_| !self.is_tiered(key.topic)) {
                found.push((*key, self.queues.pinned_up_to(*key, from.max(queue.first))));
            }
        }
        (found, last)
    }

    /// Whether a consumer group has any cursor.
    pub fn has_cursors(&self, consumer: ConsumerGroupId) -> bool {
        let least = CursorKey { consumer, queue: QueueKey { topic: TopicId(0), number: 0 } };
        self.cursors.range(least..).next().is_some_and(|(key, _)| key.consumer == consumer)
    }

    /// Whether a consumer group has a cursor in a queue of the topic.
    pub fn has_cursor_in(&self, consumer: ConsumerGroupId, topic: TopicId) -> bool {
        let key = |number| CursorKey { consumer, queue: QueueKey { topic, number } };
        self.cursors.range(key(0)..=key(u32::MAX)).next().is_some()
    }

    /// The offset below which all of these consumer groups have read a queue; 0 if there are none.
    pub fn read_below(&self, queue: QueueKey, consumers: &[ConsumerGroupId]) -> u64 {
        let next =
            |consumer| self.cursors.get(&CursorKey { consumer, queue }).map_or(0, |cursor| cursor.next);
        consumers.iter().copied().map(next).min().unwrap_or(0)
    }
}
