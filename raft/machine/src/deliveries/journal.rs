//! The delivery journal: events of messages, for people who investigate a delivery. No decision depends on it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;

use store::tables::consumers::journal::{JournalChunk, JournalEventKind, JournalRow, JournalRun, chunk_of};
use store::tables::{Batch, TableStore};

use super::cursor::CursorKey;
use crate::limits::{JOURNAL_EVENTS_MAX, JOURNAL_LOOK_RUNS_MAX, JOURNAL_RUNS_MAX, JOURNAL_WINDOW_MS};
use crate::names::{ConsumerGroupId, QueueKey};
use crate::query::{DeliveryEventKind, JournalEvent, JournalFound};
use crate::{Machine, MachineFailure};

/// The chunks of the journal. Whole chunks are deleted, the oldest first. Their rows are only in the tables.
#[derive(Default)]
pub(crate) struct Journal {
    chunks: VecDeque<JournalChunk>,
    /// Number of runs in `chunks`.
    count: u64,
    /// The runs of the current frame.
    runs: Vec<JournalRun>,
}

impl Journal {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Journal, MachineFailure> {
        let chunks = VecDeque::from(JournalChunk::all(tables)?);
        let count = chunks.iter().map(|chunk| chunk.runs).sum();
        Ok(Journal { chunks, count, runs: Vec::new() })
    }

    /// Records an event of a message.
    pub(crate) fn note(
        &mut self,
        what: JournalEventKind,
        key: CursorKey,
        offset: u64,
        about: (u16, u64, u64),
    ) {
        self.note_run(what, key, (offset, 1), about);
    }

    /// Records the same event of adjacent messages.
    pub(crate) fn note_run(
        &mut self,
        what: JournalEventKind,
        key: CursorKey,
        (offset, count): (u64, u64),
        (attempt, client, duration_ms): (u16, u64, u64),
    ) {
        let run = JournalRun { what, cursor: key.numbers(), offset, count, attempt, client, duration_ms };
        if let Some(last) = self.runs.last_mut()
            && *last == (JournalRun { offset: last.offset, count: last.count, ..run })
            && last.offset + last.count == offset
        {
            last.count += count;
            return;
        }
        self.runs.push(run);
    }

    /// Deletes the chunks that are too old at `log_time_ms`.
    pub(crate) fn begin_frame(&mut self, log_time_ms: u64, batch: &mut Batch) {
        let is_old = |chunk: &JournalChunk| chunk.newest_ms + JOURNAL_WINDOW_MS < log_time_ms;
        while self.chunks.front().is_some_and(is_old) {
            self.evict_oldest(batch);
        }
    }

    /// Writes the row of the current frame, and deletes the oldest chunks if there are too many runs.
    pub(crate) fn end_frame(&mut self, index: u64, log_time_ms: u64, batch: &mut Batch) {
        if self.runs.is_empty() {
            return;
        }
        let row = JournalRow { index, log_time_ms, runs: std::mem::take(&mut self.runs) };
        row.put(batch);
        let (number, added) = (chunk_of(index), row.runs.len() as u64);
        match self.chunks.back_mut().filter(|chunk| chunk.number == number) {
            Some(chunk) => (chunk.newest_ms, chunk.runs) = (log_time_ms, chunk.runs + added),
            None => self.chunks.push_back(JournalChunk { number, newest_ms: log_time_ms, runs: added }),
        }
        self.chunks.back().expect("it was just put there").put(batch);
        self.count += added;
        self.runs = row.runs;
        self.runs.clear();
        while self.count > JOURNAL_RUNS_MAX && self.chunks.len() > 1 {
            self.evict_oldest(batch);
        }
    }

    fn evict_oldest(&mut self, batch: &mut Batch) {
        let chunk = self.chunks.pop_front().expect("there is one");
        self.count -= chunk.runs;
        JournalChunk::delete(chunk.number, batch);
    }
}

/// The journal at one moment. It can be read while the machine continues.
pub struct JournalView<T> {
    tables: T,
    chunks: Vec<JournalChunk>,
    /// The log time.
    now_ms: u64,
}

impl<T: TableStore> Machine<T> {
    /// A view of the journal.
    pub fn journal(&self) -> JournalView<T> {
        JournalView {
            tables: self.progress.tables().clone(),
            chunks: self.journal.chunks.iter().copied().collect(),
            now_ms: self.progress.log_time_ms(),
        }
    }
}

impl<T: TableStore> JournalView<T> {
    /// The events of the message at `offset` since `since_ms`, by ascending time: for one consumer group, or for all.
    /// Scans a limited number of runs.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn find(
        &self,
        queue: QueueKey,
        offset: u64,
        consumer: Option<ConsumerGroupId>,
        since_ms: u64,
    ) -> Result<JournalFound, MachineFailure> {
        let mut found = JournalFound { events: Vec::new(), since_ms: None, cut: false };
        let place = self.chunks.iter().position(|chunk| chunk.newest_ms >= since_ms);
        let knows_all = match place {
            // Chunks are deleted from the oldest on. So nothing since then was deleted if an older chunk exists, or if
            // this is the first chunk of the log.
            Some(place) => place > 0 || self.chunks[place].number == 0,
            None => !self.chunks.is_empty() || since_ms.saturating_add(JOURNAL_WINDOW_MS) >= self.now_ms,
        };
        found.since_ms = knows_all.then_some(since_ms);
        let Some(chunk) = place.map(|place| self.chunks[place]) else { return Ok(found) };
        let mut looked_at = 0;
        JournalRow::scan(&self.tables, chunk.number, |row| {
            found.since_ms.get_or_insert(row.log_time_ms);
            looked_at += row.runs.len();
            for run in &row.runs {
                let (by, topic, number) = run.cursor;
                let here = (topic, number) == queue.numbers()
                    && consumer.is_none_or(|consumer| consumer.0 == by)
                    && offset.checked_sub(run.offset).is_some_and(|behind| behind < run.count);
                if here {
                    found.events.push(event(run, row.log_time_ms));
                }
            }
            found.cut = looked_at > JOURNAL_LOOK_RUNS_MAX || found.events.len() >= JOURNAL_EVENTS_MAX;
            if found.cut { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(found)
    }

    /// The number of runs in each chunk, by chunk number; for tests.
    pub fn chunks(&self) -> BTreeMap<u64, u64> {
        self.chunks.iter().map(|chunk| (chunk.number, chunk.runs)).collect()
    }
}

fn event(run: &JournalRun, at_ms: u64) -> JournalEvent {
    let what = match run.what {
        JournalEventKind::Leased => DeliveryEventKind::Leased,
        JournalEventKind::Acknowledged => DeliveryEventKind::Settled,
        JournalEventKind::DeadLettered => DeliveryEventKind::DeadLettered,
        JournalEventKind::Changed if run.duration_ms == 0 => DeliveryEventKind::GivenBack,
        JournalEventKind::Changed => DeliveryEventKind::Changed,
        JournalEventKind::Released => DeliveryEventKind::Released,
    };
    JournalEvent {
        at_ms,
        what,
        consumer: ConsumerGroupId(run.cursor.0),
        attempt: run.attempt,
        client: run.client,
        until_ms: at_ms.saturating_add(run.duration_ms),
    }
}
