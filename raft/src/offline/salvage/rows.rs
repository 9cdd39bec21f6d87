//! Finds the messages of a broker group in its tables.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use machine::catalog::{Catalog, DEAD_LETTERS_PREFIX};
use machine::names::{RaftGroupId, TopicId};
use machine::rules::keeping::{has_skipped, skip_start};
use store::commit_log::Remains;
use store::position::LogPosition;
use store::record::MessageRecord;
use store::tables::consumers::cursor::CursorRow;
use store::tables::consumers::dead_letter::DeadLetterRow;
use store::tables::consumers::lease;
use store::tables::pinned::Floor;
use store::tables::queues::consume_queue::{Block, Entry, QueueNumbers, QueueRow};
use store::tables::queues::deleted::Deleted;
use store::tables::queues::handover::CopiedStartRow;
use store::tables::queues::retained::RetainedRow;
use store::tables::waiting::half::HalfRow;
use store::tables::waiting::timer::TimerRow;
use store::tables::{GroupTables, RowKind, TableError, TableStore};

use super::{Found, FoundVisitor, MessageState, Salvaged};
use crate::limits::SALVAGED_TIMERS_AT_ONCE;

/// The reason why a message of a tiered topic cannot be salvaged from a node.
const IN_OBJECT_STORE: &str = "the message is old, and only in the object store of the tiered topics";

/// The progress of a consumer group in a queue.
struct Progress {
    consumer: u32,
    /// The first unread offset.
    next: u64,
    /// The offsets that are read but not acknowledged.
    unacked: BTreeSet<u64>,
}

/// The ids of the consumer groups that read each topic.
pub(crate) type Readers = BTreeMap<u32, BTreeSet<u32>>;

/// Adds the consumer groups that have a cursor in these tables.
pub(crate) fn add_readers(tables: &GroupTables, readers: &mut Readers) -> Result<(), TableError> {
    for CursorRow { cursor: (consumer, topic, _), .. } in rows(tables, RowKind::Cursor, CursorRow::read)? {
        readers.entry(topic).or_default().insert(consumer);
    }
    Ok(())
}

/// The consumer groups that read each topic, and their progress in each queue.
#[derive(Default)]
struct Consumers {
    names: BTreeMap<u32, String>,
    of_topic: Readers,
    of_queue: BTreeMap<QueueNumbers, Vec<Progress>>,
    /// By consumer group and topic: the time before which a first read has skipped messages that the topic still keeps.
    skipped_before_ms: BTreeMap<(u32, u32), u64>,
    /// By consumer group and queue: the start that a mirror has copied. The messages of a copy have later times than at the source.
    copied_starts: BTreeMap<(u32, QueueNumbers), u64>,
}

impl Consumers {
    fn read(tables: &GroupTables, catalog: &Catalog, of_topic: Readers) -> Result<Consumers, TableError> {
        let names = catalog.consumers.values().map(|consumer| (consumer.id.0, consumer.name.clone()));
        let mut consumers = Consumers { names: names.collect(), of_topic, ..Consumers::default() };
        for group in catalog.consumers.values() {
            // A pull can subscribe without a cursor.
            for topic in group.subscribed.keys().filter(|topic| group.noted_start_ms(**topic).is_some()) {
                consumers.of_topic.entry(topic.0).or_default().insert(group.id.0);
            }
            // A pull of its own retries leaves no note.
            if let Some(retries) = group.retries_in(catalog) {
                consumers.of_topic.entry(retries.id.0).or_default().insert(group.id.0);
            }
            for topic in group.skips.keys().filter(|topic| has_skipped(group, **topic)) {
                let start_ms = skip_start(group, *topic).time_ms();
                consumers.skipped_before_ms.insert((group.id.0, topic.0), start_ms);
            }
        }
        for CursorRow { cursor: (consumer, topic, queue), next, .. } in
            rows(tables, RowKind::Cursor, CursorRow::read)?
        {
            let progress = Progress { consumer, next, unacked: BTreeSet::new() };
            consumers.of_queue.entry((topic, queue)).or_default().push(progress);
        }
        for row in rows(tables, RowKind::CopiedStart, CopiedStartRow::read)? {
            consumers.copied_starts.insert((row.consumer, row.queue), row.offset);
        }
        for ((consumer, topic, queue), slots) in rows(tables, RowKind::Leases, lease::read_row)? {
            let of_queue = consumers.of_queue.entry((topic, queue)).or_default();
            if let Some(progress) = of_queue.iter_mut().find(|progress| progress.consumer == consumer) {
                progress.unacked.extend(slots.into_iter().map(|(offset, _)| offset));
            }
        }
        Ok(consumers)
    }

    /// The names of the consumer groups that have not acknowledged a message. `None` if no consumer group reads the topic.
    fn unacked(&self, queue: QueueNumbers, offset: u64, stored_ms: u64) -> Option<Vec<String>> {
        let progress = self.of_queue.get(&queue).map(Vec::as_slice).unwrap_or_default();
        let has_acked = |consumer: &u32| {
            let progress = progress.iter().find(|progress| progress.consumer == *consumer);
            let is_before_copied = self.copied_starts.get(&(*consumer, queue)).is_some_and(|it| offset < *it);
            let is_skipped = self
                .skipped_before_ms
                .get(&(*consumer, queue.0))
                .is_some_and(|ms| stored_ms < *ms || is_before_copied);
            !is_skipped && progress.is_some_and(|it| offset < it.next && !it.unacked.contains(&offset))
        };
        let others = self.of_topic.get(&queue.0)?.iter().filter(|consumer| !has_acked(consumer));
        let name = |consumer: &u32| self.names.get(consumer).cloned().unwrap_or_else(|| consumer.to_string());
        Some(others.map(name).collect())
    }
}

/// The tables of a broker group, and the log that they refer to.
pub(crate) struct Rows<'a> {
    pub group: RaftGroupId,
    pub catalog: &'a Catalog,
    pub readers: &'a Readers,
    pub tables: &'a GroupTables,
    pub log: &'a mut Remains,
    /// False if a damaged frame was skipped. The acknowledgements then prove nothing.
    pub are_offsets_exact: bool,
}

impl Rows<'_> {
    /// Visits the messages of all queues, then delayed messages and half messages.
    pub(crate) fn visit(mut self, visit: &mut FoundVisitor<'_>) -> Result<ControlFlow<()>, TableError> {
        let consumers = match self.are_offsets_exact {
            true => Consumers::read(self.tables, self.catalog, self.readers.clone())?,
            false => Consumers::default(),
        };
        let mut trimmed: BTreeMap<QueueNumbers, Vec<RetainedRow>> = BTreeMap::new();
        for row in rows(self.tables, RowKind::Retained, RetainedRow::read)? {
            trimmed.entry(row.queue).or_default().push(row);
        }
        for row in rows(self.tables, RowKind::Queue, QueueRow::read)? {
            for RetainedRow { queue, offset, entry, stored_ms } in
                trimmed.remove(&row.queue).unwrap_or_default()
            {
                let unacked_by = consumers.unacked(queue, offset, stored_ms);
                let place = (queue, Some(offset), Some(stored_ms));
                let state = match self.is_dead_letters(queue) {
                    // The trim has deleted the row with its attempts and its handling.
                    true => MessageState::DeadLetter { attempts: 0, is_open: true },
                    false => MessageState::Trimmed,
                };
                if visit(self.message(place, &entry, state, unacked_by)).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
            if self.queue(&row, &consumers, visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        if self.delayed(visit)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
        for HalfRow { message, stored_ms, .. } in rows(self.tables, RowKind::Half, HalfRow::read)? {
            let place = (message.queue, None, Some(stored_ms));
            if visit(self.message(place, &message.entry, MessageState::InTransaction, None)).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn is_dead_letters(&self, queue: QueueNumbers) -> bool {
        let topic = self.catalog.topic_by_id(TopicId(queue.0));
        topic.is_some_and(|topic| topic.name.starts_with(DEAD_LETTERS_PREFIX))
    }

    fn queue(
        &mut self,
        row: &QueueRow,
        consumers: &Consumers,
        visit: &mut FoundVisitor<'_>,
    ) -> Result<ControlFlow<()>, TableError> {
        let is_dead_letters = self.is_dead_letters(row.queue);
        let mut offset = row.first;
        // There are no gaps between blocks.
        while let Some(block) = Block::at_or_before(self.tables, row.queue, offset)?
            && block.covers(offset)
        {
            for (offset, stored_ms, entry) in block.messages_from(offset) {
                let state = match is_dead_letters {
                    false => MessageState::Queued,
                    true => {
                        let letter = DeadLetterRow::get(self.tables, row.queue, offset)?;
                        MessageState::DeadLetter {
                            attempts: letter.map_or(0, |letter| letter.attempts),
                            is_open: letter.is_none_or(|letter| letter.resent.is_none()),
                        }
                    }
                };
                let place = (row.queue, Some(offset), Some(stored_ms));
                let unacked_by = consumers.unacked(row.queue, offset, stored_ms);
                if visit(self.message(place, entry, state, unacked_by)).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
            offset = block.end();
        }
        Ok(ControlFlow::Continue(()))
    }

    /// There may be millions of delayed messages, so they are read page by page.
    fn delayed(&mut self, visit: &mut FoundVisitor<'_>) -> Result<ControlFlow<()>, TableError> {
        // Timers outlast the deletion of their topic for a while. The catalog cannot prove a deletion: it may lag, or be lost.
        let deletions = rows(self.tables, RowKind::Deleted, Deleted::read)?;
        let deleted: BTreeSet<Deleted> = deletions.into_iter().map(|(deleted, _)| deleted).collect();
        let mut from = RowKind::Timer.first_key().to_vec();
        loop {
            let mut page = Vec::new();
            self.tables.scan(&from, Some(&RowKind::Timer.end_key()), &mut |key, value| {
                page.extend(TimerRow::read(key, value));
                match page.len() < SALVAGED_TIMERS_AT_ONCE {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            })?;
            let Some(last) = page.last() else { return Ok(ControlFlow::Continue(())) };
            from = [&last.key.bytes()[..], &[0]].concat();
            for TimerRow { message, .. } in page {
                if deleted.contains(&Deleted::Topic(message.queue.0)) {
                    continue;
                }
                let place = (message.queue, None, None);
                if visit(self.message(place, &message.entry, MessageState::Delayed, None)).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
    }

    /// The message of an entry. The first argument has its queue, its offset, and when it was stored.
    pub(super) fn message(
        &mut self,
        (queue, offset, stored_ms): (QueueNumbers, Option<u64>, Option<u64>),
        entry: &Entry,
        state: MessageState,
        unacked_by: Option<Vec<String>>,
    ) -> Found {
        let record = match self.log.read_at(entry.position, entry.length) {
            Ok(bytes) => MessageRecord::decode(&bytes)
                .map_err(|error| self.log.damage(entry.position, error.to_string())),
            Err(damage) => {
                let floor = Floor::get(self.tables).map_or(LogPosition::default(), |floor| floor.0);
                match entry.position < floor {
                    true => Err(self.log.damage(entry.position, IN_OBJECT_STORE.to_owned())),
                    false => Err(damage),
                }
            }
        };
        // The catalog may be lost. The record of a dead letter names the topic that the message was sent to.
        let topic = match (self.catalog.topic_by_id(TopicId(queue.0)), &record) {
            (Some(topic), _) => topic.name.clone(),
            (None, Ok(record)) => record.topic.clone(),
            (None, Err(_)) => queue.0.to_string(),
        };
        let (group, queue) = (self.group, queue.1);
        let found = Salvaged { group, topic, queue, offset, stored_ms, state, unacked_by, record };
        Found::Message(Box::new(found))
    }
}

/// All rows of a kind. Only for kinds that a running node has in memory, too, or that have few rows.
fn rows<T>(
    tables: &GroupTables,
    kind: RowKind,
    read: impl Fn(&[u8], &[u8]) -> Option<T>,
) -> Result<Vec<T>, TableError> {
    let (mut found, mut malformed) = (Vec::new(), None);
    tables.scan(&kind.first_key(), Some(&kind.end_key()), &mut |key, value| match read(key, value) {
        Some(row) => {
            found.push(row);
            ControlFlow::Continue(())
        }
        None => {
            malformed = Some(kind.malformed(key));
            ControlFlow::Break(())
        }
    })?;
    malformed.map_or(Ok(found), Err)
}
