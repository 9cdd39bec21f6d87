//! Deletes topics and consumer groups. Their ids are never reused.

use store::tables::TableStore;
use store::tables::consumers::cursor::CursorRow;
use store::tables::consumers::dead_letter::DeadLetterRow;
use store::tables::consumers::lease::delete_rows;
use store::tables::queues::compaction::KeyedMessage;
use store::tables::queues::deleted::Deleted;

use crate::deliveries::cursor::CursorKey;
use crate::limits::DELETED_MAX;
use crate::names::{ConsumerGroupId, TopicId};
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    pub(crate) fn delete_topic(&mut self, topic: TopicId) -> Result<Outcome, MachineFailure> {
        self.lite.delete_topic(topic, self.progress.batch());
        self.type_fences.forget_topic(topic, self.progress.batch());
        self.halves.delete_topic(topic, &mut self.pinned, self.progress.batch());
        for key in self.delete_cursors(|key| key.queue.topic == topic) {
            self.free(key.consumer);
        }
        // Pins of its records are removed when the leader tries to relocate them.
        self.queues.delete_topic(topic, self.progress.batch());
        self.dead_letters.retain(|(queue, _), _| queue.topic != topic);
        DeadLetterRow::delete_topic(topic.0, self.progress.batch());
        self.delete_keys(topic);
        if self.is_compacted(topic)? {
            self.compacted.remove(&topic);
            KeyedMessage::delete_topic(topic.0, self.progress.batch());
        }
        self.deleted_subscriptions.forget(|_, of| of == topic, self.progress.batch());
        self.spreads.forget_topic(topic, self.progress.batch());
        self.mirrored.forget_topic(topic, self.progress.batch());
        self.handovers.forget_topic(topic, self.progress.batch());
        self.packs.forget_topic(topic, self.progress.batch());
        self.remember_deleted(Deleted::Topic(topic.0));
        self.effects.ready.retain(|queue| queue.topic != topic);
        Ok(Outcome::Done)
    }

    /// Whether the topic was deleted in this broker group.
    pub(crate) fn is_deleted(&self, topic: TopicId) -> bool {
        self.deleted.contains(&Deleted::Topic(topic.0))
    }

    pub(crate) fn delete_consumer(&mut self, consumer: ConsumerGroupId) -> Outcome {
        self.delete_cursors(|key| key.consumer == consumer);
        self.deleted_subscriptions.forget(|of, _| of == consumer, self.progress.batch());
        self.handovers.forget_starts(|of, _| of == consumer, self.progress.batch());
        self.rates.forget(consumer, self.progress.batch());
        self.spreads.forget_consumer(consumer, self.progress.batch());
        self.remember_deleted(Deleted::Consumer(consumer.0));
        Outcome::Done
    }

    /// Deletes the matching cursors and returns their keys.
    pub(crate) fn delete_cursors(&mut self, of_it: impl Fn(&CursorKey) -> bool) -> Vec<CursorKey> {
        let keys = self.cursors.keys().copied().filter(|key| of_it(key)).collect::<Vec<_>>();
        for key in &keys {
            self.cursors.remove(key);
            self.forget_copied_progress(*key);
            self.unacked_cursors.remove(key);
            self.changed_cursors.remove(key);
            CursorRow::delete(key.numbers(), self.progress.batch());
            delete_rows(key.numbers(), self.progress.batch());
            self.release_retained(key.queue, ..);
        }
        keys
    }

    fn remember_deleted(&mut self, gone: Deleted) {
        if self.deleted.insert(gone) {
            gone.put(self.progress.batch());
        }
        while self.deleted.len() > DELETED_MAX {
            let oldest = self.deleted.pop_first().expect("there is one");
            oldest.delete(self.progress.batch());
        }
    }
}
