//! The starts of subscribers in queues where they have no cursor. The leader copies them from the catalog.
//!
//! Only the backlog reads them. Unlike a cursor, such a start is no subscription and no offset of a client. So an outdated one
//! changes no delivery, and the leader corrects it.

use std::collections::BTreeMap;

use store::tables::consumers::kept_start::KeptStartRow;
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::command::KeptStart;
use crate::deliveries::cursor::CursorKey;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

/// The starts, by queue and subscriber.
pub(crate) struct KeptStarts {
    rows: BTreeMap<(QueueKey, ConsumerGroupId), KeptStartRow>,
}

impl KeptStarts {
    pub(crate) fn open(tables: &impl TableStore) -> Result<KeptStarts, MachineFailure> {
        let mut rows = BTreeMap::new();
        each_row(tables, RowKind::KeptStart, |key, value| {
            let row = KeptStartRow::read(key, value)?;
            let queue = QueueKey { topic: TopicId(row.queue.0), number: row.queue.1 };
            rows.insert((queue, ConsumerGroupId(row.consumer)), row);
            Some(())
        })?;
        Ok(KeptStarts { rows })
    }

    /// The subscribers with a start in a queue, each with its offset.
    pub(crate) fn of_queue(&self, queue: QueueKey) -> impl Iterator<Item = (ConsumerGroupId, u64)> + '_ {
        let rows = self.rows.range((queue, ConsumerGroupId(0))..=(queue, ConsumerGroupId(u32::MAX)));
        rows.map(|((_, consumer), row)| (*consumer, row.offset))
    }

    /// Deletes the starts of a deleted consumer group, topic or subscription.
    pub(crate) fn forget(&mut self, gone: impl Fn(ConsumerGroupId, TopicId) -> bool, batch: &mut Batch) {
        self.rows.retain(|(queue, consumer), row| {
            let gone = gone(*consumer, queue.topic);
            if gone {
                row.delete(batch);
            }
            !gone
        });
    }
}

impl<T: TableStore> Machine<T> {
    /// Whether a consumer group has a cursor in a queue.
    pub fn has_cursor(&self, consumer: ConsumerGroupId, queue: QueueKey) -> bool {
        self.cursors.contains_key(&CursorKey { consumer, queue })
    }

    /// The time of each start, by queue and subscriber.
    pub fn kept_start_times(&self) -> BTreeMap<(QueueKey, ConsumerGroupId), u64> {
        self.kept_starts.rows.iter().map(|(key, row)| (*key, row.start_ms)).collect()
    }

    /// See [`crate::command::Command::KeptStart`].
    pub(crate) fn set_kept_start(&mut self, kept: KeptStart) -> Outcome {
        let KeptStart { consumer, queue, start } = kept;
        let Some((start_ms, offset)) = start else {
            if let Some(row) = self.kept_starts.rows.remove(&(queue, consumer)) {
                row.delete(self.progress.batch());
            }
            return Outcome::Done;
        };
        if let Some(rejected) = self.consumer_is_gone(consumer).or_else(|| self.topic_is_gone(queue.topic)) {
            return rejected;
        }
        let row =
            KeptStartRow { queue: (queue.topic.0, queue.number), consumer: consumer.0, start_ms, offset };
        row.put(self.progress.batch());
        self.kept_starts.rows.insert((queue, consumer), row);
        Outcome::Done
    }
}
