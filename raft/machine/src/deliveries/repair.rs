//! Gives dead letters to their own consumer group again, or discards them.
//!
//! A retried dead letter is an unacked message in that group's cursor, at its old offset, or an
//! [unread retry](super::unread_retries). The queue does not change, so no other consumer group sees it, and mirrors copy it with the
//! cursor.

use store::tables::TableStore;
use store::tables::consumers::cursor::Read;
use store::tables::consumers::dead_letter::{DeadLetterRow, Handling, Resent};
use store::tables::queues::consume_queue::Entry;

use super::cursor::CursorKey;
use super::dead_letter::{handled, row_of_copy, too_many};
use crate::command::LetterAction;
use crate::limits::UNACKED_MAX;
use crate::names::{QueueKey, QueueOffset, TopicId};
use crate::outcome::Outcome;
use crate::request::ResendResult;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::HandleDeadLetters`].
    pub(crate) fn handle_dead_letters(
        &mut self,
        queue: QueueKey,
        offsets: &[u64],
        action: &LetterAction,
    ) -> Result<Outcome, MachineFailure> {
        if let Some(rejected) = self.topic_is_gone(queue.topic).or_else(|| too_many(offsets)) {
            return Ok(rejected);
        }
        if matches!(action, LetterAction::Retry { .. })
            && let Some(rejected) = self.origin_is_fenced(queue, offsets)?
        {
            return Ok(rejected);
        }
        let results = offsets.iter().map(|offset| self.handle_one(queue, *offset, action));
        Ok(Outcome::Resent(results.collect::<Result<_, _>>()?))
    }

    fn handle_one(
        &mut self,
        queue: QueueKey,
        offset: u64,
        action: &LetterAction,
    ) -> Result<ResendResult, MachineFailure> {
        let found = self.queues.entry(self.progress.tables(), queue, offset)?;
        let Some((entry, stored_ms)) = found.filter(|_| offset >= self.queues.bounds(queue).0) else {
            return Ok(ResendResult::Unknown);
        };
        let row =
            self.dead_letter_at(queue, offset)?.unwrap_or_else(|| row_of_copy(queue, offset, stored_ms));
        if let Some(result) = handled(&row) {
            return Ok(result);
        }
        if let LetterAction::Retry { fifo, times_to_live, outlives_commits } = action
            && let Some(refusal) = self.retry(&row, entry, *fifo, times_to_live, *outlives_commits)?
        {
            return Ok(refusal);
        }
        let from = QueueKey { topic: TopicId(row.from.0), number: row.from.1 };
        let (handling, result) = match action {
            LetterAction::Discard => (Handling::Discarded, ResendResult::Discarded),
            _ => (
                Handling::Retried,
                ResendResult::Resent { queue: from, offset: QueueOffset(row.from_offset) },
            ),
        };
        let resent = Resent { handling, offset: row.from_offset, resent_ms: self.progress.log_time_ms() };
        self.dead_letters.insert((queue, offset), DeadLetterRow { resent: Some(resent), ..row });
        Ok(result)
    }

    /// Why a cursor cannot take a retry. The last read decides how the consumer group gets one, even if that read was before the
    /// deletion of its subscription.
    fn obstacle_to_retry(&self, key: CursorKey) -> Option<ResendResult> {
        let before_deletion = || self.deleted_subscriptions.has_leased(key).then_some(Read::Receive);
        if self.last_read(key).or_else(before_deletion) != Some(Read::Receive) {
            return Some(ResendResult::NotLeasing);
        }
        // A mirror would overwrite a cursor without a place of its own.
        let is_copied = self.mirrored.is_written(key.queue.topic) && !self.has_own_place(key);
        (is_copied || !self.cursors.contains_key(&key)).then_some(ResendResult::Unsubscribed)
    }

    /// Puts a dead letter into the cursor that it came from. Returns the reason if that is not possible.
    fn retry(
        &mut self,
        row: &DeadLetterRow,
        entry: Entry,
        fifo: bool,
        times_to_live: &[(TopicId, u64)],
        outlives_commits: bool,
    ) -> Result<Option<ResendResult>, MachineFailure> {
        let (key, offset) = (CursorKey::of((row.consumer, row.from.0, row.from.1)), row.from_offset);
        if self.is_deleted(key.queue.topic) || self.lite_is_gone(key.queue) {
            return Ok(Some(ResendResult::TopicGone));
        }
        if self.is_compacted(key.queue.topic)? {
            return Ok(Some(ResendResult::Compacted));
        }
        if let Some(obstacle) = self.obstacle_to_retry(key) {
            return Ok(Some(obstacle));
        }
        let original = self.queues.entry(self.progress.tables(), key.queue, offset)?;
        let stored_ms = original.map_or(row.dead_lettered_ms, |(_, stored_ms)| stored_ms);
        let ttl = times_to_live.iter().find(|(topic, _)| *topic == key.queue.topic);
        if ttl.is_some_and(|(_, ttl_ms)| stored_ms.saturating_add(*ttl_ms) <= self.progress.log_time_ms()) {
            return Ok(Some(ResendResult::Expired));
        }
        let cursor = self.cursors.get_mut(&key).expect("a consumer group that leases has a cursor");
        let is_brought_back = offset >= cursor.next || cursor.unacked.contains(offset);
        if is_brought_back && cursor.was_pulled {
            // A client that pulls may have passed it, and commits later.
            return Ok(Some(ResendResult::NotLeasing));
        }
        if is_brought_back && !outlives_commits {
            return Ok(None);
        }
        if cursor.unacked.len() + cursor.unread_retries.len() >= UNACKED_MAX {
            return Ok(Some(ResendResult::Full));
        }
        let order_hash = if fifo { entry.order_hash } else { 0 };
        cursor.add_retried(offset, order_hash);
        if !outlives_commits {
            cursor.mark_retried(offset, false);
        }
        if original.is_none() && !is_brought_back {
            self.retain(key.queue, offset, entry, stored_ms);
        }
        self.changed_cursors.insert(key);
        self.wake(key.queue);
        Ok(None)
    }
}
