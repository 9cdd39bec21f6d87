//! Deletes the state of a consumer group in a topic. Its next receive starts there as if it were the first.
//!
//! Unlike a deleted consumer group, it can come back with the same id. So its lease numbers continue: an old receipt
//! never matches a new lease.

use std::collections::BTreeMap;

use store::tables::consumers::cursor::Read;
use store::tables::consumers::deleted_subscription::DeletedSubscriptionRow;
use store::tables::{Batch, RowKind, TableStore};

use super::cursor::CursorKey;
use crate::broker::each_row;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

/// The newest lease of each consumer group in the topics where its state was deleted, and the time of that deletion.
#[derive(Default)]
pub(crate) struct DeletedSubscriptions {
    pub(crate) rows: BTreeMap<(ConsumerGroupId, TopicId), DeletedSubscriptionRow>,
}

impl DeletedSubscriptions {
    pub(crate) fn open(tables: &impl TableStore) -> Result<DeletedSubscriptions, MachineFailure> {
        let mut rows = BTreeMap::new();
        each_row(tables, RowKind::DeletedSubscription, |key, value| {
            let row = DeletedSubscriptionRow::read(key, value)?;
            rows.insert((ConsumerGroupId(row.consumer), TopicId(row.topic)), row);
            Some(())
        })?;
        Ok(DeletedSubscriptions { rows })
    }

    /// The lease number after which the leases of a new cursor start.
    pub(crate) fn last_lease(&self, key: CursorKey) -> u64 {
        self.rows.get(&(key.consumer, key.queue.topic)).map_or(0, |row| row.last_lease)
    }

    /// The first log time at which a commit counts as later than the last deletion of its subscription.
    pub(super) fn deleted_ms(&self, key: CursorKey) -> u64 {
        self.rows.get(&(key.consumer, key.queue.topic)).map_or(0, |row| row.deleted_ms)
    }

    /// Whether the consumer group read the topic by leases until its subscription was deleted.
    pub(super) fn has_leased(&self, key: CursorKey) -> bool {
        self.rows.get(&(key.consumer, key.queue.topic)).is_some_and(|row| row.has_leased)
    }

    /// Follows a log time that was set back. Otherwise all commits would be late until it has caught up.
    pub(crate) fn set_back(&mut self, to_ms: u64, batch: &mut Batch) {
        for row in self.rows.values_mut().filter(|row| row.deleted_ms > to_ms) {
            row.deleted_ms = to_ms;
            row.put(batch);
        }
    }

    /// Deletes the entries of a deleted consumer group or topic: its id is never used again.
    pub(crate) fn forget(&mut self, gone: impl Fn(ConsumerGroupId, TopicId) -> bool, batch: &mut Batch) {
        self.rows.retain(|(consumer, topic), _| {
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
    pub(crate) fn delete_subscription(
        &mut self,
        consumer: ConsumerGroupId,
        topic: TopicId,
        is_dated: bool,
    ) -> Outcome {
        if let Some(rejected) = self.consumer_is_gone(consumer).or_else(|| self.topic_is_gone(topic)) {
            return rejected;
        }
        self.forget_cleared(topic, consumer);
        self.kept_starts.forget(|of, within| (of, within) == (consumer, topic), self.progress.batch());
        let at = |number| CursorKey { consumer, queue: QueueKey { topic, number } };
        let cursors = || self.cursors.range(at(0)..=at(u32::MAX));
        let last_lease = cursors().map(|(_, cursor)| cursor.last_lease).max();
        let has_read = |read| cursors().any(|(key, _)| self.last_read(*key) == Some(read));
        // If the consumer group has both pulled and received, the receive counts. A retry in a cursor is never lost, whereas the
        // topic of retries may have no reader.
        let has_leased = is_dated && has_read(Read::Receive)
            || self.deleted_subscriptions.has_leased(at(0)) && !has_read(Read::Pull);
        // The time is needed without a cursor, too: a late commit would create one.
        if last_lease.is_none() && !is_dated {
            return Outcome::Done;
        }
        let last_lease = last_lease.unwrap_or(0).max(self.deleted_subscriptions.last_lease(at(0)));
        let deleted_ms = match is_dated {
            true => self.progress.log_time_ms().saturating_add(1),
            false => self.deleted_subscriptions.deleted_ms(at(0)),
        };
        let row = DeletedSubscriptionRow {
            consumer: consumer.0,
            topic: topic.0,
            last_lease,
            deleted_ms,
            has_leased,
        };
        row.put(self.progress.batch());
        self.deleted_subscriptions.rows.insert((consumer, topic), row);
        for key in self.delete_cursors(|key| key.consumer == consumer && key.queue.topic == topic) {
            self.wake(key.queue);
        }
        self.free(consumer);
        Outcome::Done
    }
}
