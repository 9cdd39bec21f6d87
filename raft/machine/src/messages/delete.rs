//! Deletes topics and consumer groups. Their ids are never reused.

use std::collections::BTreeSet;

use store::tables::consumers::cursor::CursorRow;
use store::tables::consumers::dead_letter::DeadLetterRow;
use store::tables::consumers::failures::FailuresRow;
use store::tables::consumers::lease::delete_rows;
use store::tables::queues::compaction::KeyedMessage;
use store::tables::queues::deleted::Deleted;
use store::tables::{Batch, TableStore};

use crate::deliveries::cursor::CursorKey;
use crate::limits::DELETED_MAX;
use crate::names::{ConsumerGroupId, TopicId};
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

/// The last [`DELETED_MAX`] deletions.
#[derive(Default)]
pub(crate) struct Deletions {
    all: BTreeSet<Deleted>,
    /// In the order in which they are forgotten.
    turns: BTreeSet<(u64, Deleted)>,
}

impl Deletions {
    pub(crate) fn contains(&self, gone: &Deleted) -> bool {
        self.all.contains(gone)
    }

    pub(crate) fn load(&mut self, (gone, turn): (Deleted, u64)) {
        self.all.insert(gone);
        self.turns.insert((turn, gone));
    }

    /// Without a turn, the lowest topic is forgotten first, even if it was just deleted. Older versions do that (rule R4).
    fn remember(&mut self, gone: Deleted, has_turn: bool, batch: &mut Batch) {
        if !self.contains(&gone) {
            let turn = if has_turn { self.turns.last().map_or(1, |(last, _)| last + 1) } else { 0 };
            self.load((gone, turn));
            gone.put(turn, batch);
        }
        while self.turns.len() > DELETED_MAX {
            let (_, oldest) = self.turns.pop_first().expect("there is one");
            self.all.remove(&oldest);
            oldest.delete(batch);
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::Delete`].
    pub(crate) fn delete(&mut self, gone: Deleted, has_turn: bool) -> Result<Outcome, MachineFailure> {
        match gone {
            Deleted::Topic(topic) => self.delete_topic(TopicId(topic))?,
            Deleted::Consumer(consumer) => self.delete_consumer(ConsumerGroupId(consumer)),
        }
        self.deleted.remember(gone, has_turn, self.progress.batch());
        Ok(Outcome::Done)
    }

    fn delete_topic(&mut self, topic: TopicId) -> Result<(), MachineFailure> {
        self.lite.delete_topic(topic, self.progress.batch());
        self.type_fences.forget_topic(topic, self.progress.batch());
        self.growth_fences.forget_topic(topic, self.progress.batch());
        self.halves.delete_topic(topic, &mut self.pinned, self.progress.batch());
        for key in self.delete_cursors(|key| key.queue.topic == topic) {
            self.free(key.consumer);
        }
        // Pins of its records are removed when the leader tries to relocate them.
        self.queues.delete_topic(topic, self.progress.batch());
        self.dead_letters.retain(|(queue, _), _| queue.topic != topic);
        DeadLetterRow::delete_topic(topic.0, self.progress.batch());
        self.failures.retain(|key, _| key.queue.0 != topic.0);
        FailuresRow::delete_topic(topic.0, self.progress.batch());
        self.delete_keys(topic);
        if self.is_compacted(topic)? {
            self.compacted.remove(&topic);
            KeyedMessage::delete_topic(topic.0, self.progress.batch());
        }
        self.deleted_subscriptions.forget(|_, of| of == topic, self.progress.batch());
        self.kept_starts.forget(|_, of| of == topic, self.progress.batch());
        self.spreads.forget_topic(topic, self.progress.batch());
        self.mirrored.forget_topic(topic, self.progress.batch());
        self.handovers.forget_topic(topic, self.progress.batch());
        self.packs.forget_topic(topic, self.progress.batch());
        self.timers.changed_at.retain(|queue, _| queue.topic != topic);
        self.effects.ready.retain(|queue| queue.topic != topic);
        Ok(())
    }

    /// Whether the topic was deleted in this broker group.
    pub(crate) fn is_deleted(&self, topic: TopicId) -> bool {
        self.deleted.contains(&Deleted::Topic(topic.0))
    }

    fn delete_consumer(&mut self, consumer: ConsumerGroupId) {
        self.delete_cursors(|key| key.consumer == consumer);
        self.deleted_subscriptions.forget(|of, _| of == consumer, self.progress.batch());
        self.kept_starts.forget(|of, _| of == consumer, self.progress.batch());
        self.handovers.forget_starts(|of, _| of == consumer, self.progress.batch());
        self.rates.forget(consumer, self.progress.batch());
        self.spreads.forget_consumer(consumer, self.progress.batch());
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
}
