//! Deletes the state of a consumer group in a topic. Its next receive starts there as if it were the first.
//!
//! Unlike a deleted consumer group, it can come back with the same id. So its lease numbers continue: an old receipt
//! never matches a new lease.

use std::collections::BTreeMap;

use store::tables::consumers::deleted_subscription::DeletedSubscriptionRow;
use store::tables::{Batch, RowKind, TableStore};

use super::cursor::CursorKey;
use crate::broker::each_row;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

/// The newest lease of each consumer group in the topics where its state was deleted.
#[derive(Default)]
pub(crate) struct DeletedSubscriptions {
    pub(crate) leases: BTreeMap<(ConsumerGroupId, TopicId), u64>,
}

impl DeletedSubscriptions {
    pub(crate) fn open(tables: &impl TableStore) -> Result<DeletedSubscriptions, MachineFailure> {
        let mut leases = BTreeMap::new();
        each_row(tables, RowKind::DeletedSubscription, |key, value| {
            let row = DeletedSubscriptionRow::read(key, value)?;
            leases.insert((ConsumerGroupId(row.consumer), TopicId(row.topic)), row.last_lease);
            Some(())
        })?;
        Ok(DeletedSubscriptions { leases })
    }

    /// The lease number after which the leases of a new cursor start.
    pub(crate) fn last_lease(&self, key: CursorKey) -> u64 {
        self.leases.get(&(key.consumer, key.queue.topic)).copied().unwrap_or_default()
    }

    /// Deletes the entries of a deleted consumer group or topic: its id is never used again.
    pub(crate) fn forget(&mut self, gone: impl Fn(ConsumerGroupId, TopicId) -> bool, batch: &mut Batch) {
        self.leases.retain(|(consumer, topic), _| {
            let gone = gone(*consumer, *topic);
            if gone {
                DeletedSubscriptionRow::delete(consumer.0, topic.0, batch);
            }
            !gone
        });
    }
}

impl<T: TableStore> Machine<T> {
    /// Deletes the state of a consumer group in a topic's queues: leases, attempts, offsets.
    pub(crate) fn delete_subscription(&mut self, consumer: ConsumerGroupId, topic: TopicId) -> Outcome {
        if let Some(rejected) = self.consumer_is_gone(consumer).or_else(|| self.topic_is_gone(topic)) {
            return rejected;
        }
        self.forget_cleared(topic, consumer);
        self.kept_starts.forget(|of, within| (of, within) == (consumer, topic), self.progress.batch());
        let at = |number| CursorKey { consumer, queue: QueueKey { topic, number } };
        let cursors = self.cursors.range(at(0)..=at(u32::MAX));
        let Some(last_lease) = cursors.map(|(_, cursor)| cursor.last_lease).max() else {
            return Outcome::Done;
        };
        let last_lease = last_lease.max(self.deleted_subscriptions.last_lease(at(0)));
        self.deleted_subscriptions.leases.insert((consumer, topic), last_lease);
        DeletedSubscriptionRow { consumer: consumer.0, topic: topic.0, last_lease }
            .put(self.progress.batch());
        for key in self.delete_cursors(|key| key.consumer == consumer && key.queue.topic == topic) {
            self.wake(key.queue);
        }
        self.free(consumer);
        Outcome::Done
    }
}
