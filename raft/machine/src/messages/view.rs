//! A view of a queue at one moment. It can be read while the machine continues.
//!
//! A view is created under the machine's lock and read without it: the rows of applied frames are in the tables, and
//! blocks in memory are shared. So reading old messages never delays the applying of new ones.

use std::ops::ControlFlow;
use std::sync::Arc;

use store::tables::TableStore;
use store::tables::queues::consume_queue::{Block, Entry};

use crate::limits::{
    PULL_BYTES_MAX, PULL_MESSAGES_MAX, PULL_SCAN_MAX, READ_MESSAGES_MAX, READ_SHARES_MAX,
    READ_UNCUT_MESSAGES, WALK_AHEAD_OFFSETS,
};
use crate::names::{ConsumerGroupId, QueueKey};
use crate::query::{MessagePlace, PulledPlaces, QueuePlace, Read};
use crate::request::Filter;
use crate::{Machine, MachineFailure};

/// A queue as of one moment. If retention deletes its messages meanwhile, the methods return [`Trimmed`].
pub struct QueueView<T> {
    pub(crate) tables: T,
    pub(crate) queue: QueueKey,
    /// The first offset that can be read.
    pub first: u64,
    /// The offset after the last message.
    pub end: u64,
    /// The blocks in memory from the view's start offset on; empty if the offset is older than them.
    tail: Vec<Arc<Block>>,
}

/// Retention has deleted messages of the view: create another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trimmed;

/// The messages of a read, by the number of the queue.
type Places = Vec<(u32, PulledPlaces)>;

impl<T: TableStore> Machine<T> {
    /// A view of the queue, to be read from the offset `from` on.
    pub fn view(&self, queue: QueueKey, from: u64) -> QueueView<T> {
        self.view_of(queue, from, PULL_SCAN_MAX)
    }

    /// A view of each queue of a read, for [`QueueView::read_all`].
    pub fn views(&self, read: &Read) -> Vec<QueueView<T>> {
        let offsets = match read.filter {
            Filter::AnyOf(_) => PULL_SCAN_MAX,
            Filter::All | Filter::Sql(_) => read.max.min(PULL_SCAN_MAX),
        };
        read.from.iter().map(|(number, from)| self.view_of(read.queue(*number), *from, offsets)).collect()
    }

    fn view_of(&self, queue: QueueKey, from: u64, offsets: usize) -> QueueView<T> {
        let (first, end) = self.queues.bounds(queue);
        let tail = self.queues.get(queue).map_or(Vec::new(), |queue| queue.blocks_from(from, offsets));
        QueueView { tables: self.progress.tables().clone(), queue, first, end, tail }
    }

    /// The offsets of a queue, and whether the consumer group has a cursor in it.
    pub fn queue_place(&self, queue: QueueKey, consumer: Option<ConsumerGroupId>) -> QueuePlace {
        let key = |consumer| crate::deliveries::cursor::CursorKey { consumer, queue };
        let begun = consumer.is_some_and(|consumer| self.cursors.contains_key(&key(consumer)));
        QueuePlace { state: self.queue_state(queue, consumer), begun }
    }
}

impl<T: TableStore> QueueView<T> {
    /// Whether reading from `from` on needs the tables, which may block on the disk.
    pub fn is_cold(&self, from: u64) -> bool {
        from < self.end && self.tail.first().is_none_or(|block| block.first > from)
    }

    /// Scans a limited number of messages from `from` on, or from the first offset if that is higher.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn pull(
        &self,
        from: u64,
        max: usize,
        filter: &Filter,
    ) -> Result<Result<PulledPlaces, Trimmed>, MachineFailure> {
        self.pull_within(from, (max.min(PULL_MESSAGES_MAX), PULL_BYTES_MAX), filter)
    }

    /// Scans the queues of a read, from its [`Machine::views`]. Each queue with messages gets an equal share of the limits that
    /// are left, and a queue whose first record no longer fits is left out. So are the last of very many queues. A queue that is
    /// ahead in the log gets less than its share.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn read_all(views: &[QueueView<T>], read: &Read) -> Result<Result<Places, Trimmed>, MachineFailure> {
        let queues = || views.iter().zip(read.from.iter().copied());
        let has_more = |view: &QueueView<T>, from: u64| from.max(view.first) < view.end;
        let mut sharing = queues().filter(|(view, (_, from))| has_more(view, *from)).count();
        let max = read.max.clamp(1, READ_MESSAGES_MAX);
        let mut messages = max;
        let mut bytes = read.max_bytes.clamp(1, PULL_BYTES_MAX);
        let least = (messages / READ_SHARES_MAX, bytes / READ_SHARES_MAX);
        let mut all = Vec::with_capacity(views.len());
        for (view, (number, from)) in queues() {
            if messages == 0 || bytes == 0 {
                break;
            }
            let share = (messages.div_ceil(sharing.max(1)), bytes / sharing.max(1));
            let share = (share.0.max(least.0).min(messages), share.1.max(least.1).min(bytes));
            sharing -= usize::from(has_more(view, from));
            let Ok(found) = view.pull_within(from, share, &read.filter)? else { return Ok(Err(Trimmed)) };
            let found_bytes = found.bytes();
            if found_bytes <= bytes || messages == max {
                messages -= found.places.len();
                bytes = bytes.saturating_sub(found_bytes);
                all.push((number, found));
            } else if sharing >= READ_SHARES_MAX {
                break;
            }
        }
        keep_in_step(&mut all);
        Ok(Ok(all))
    }

    fn pull_within(
        &self,
        from: u64,
        (max, max_bytes): (usize, usize),
        filter: &Filter,
    ) -> Result<Result<PulledPlaces, Trimmed>, MachineFailure> {
        let (first, end) = (self.first, self.end);
        let mut found = PulledPlaces { places: Vec::new(), next: from.max(first), first, end };
        let (mut scanned, mut bytes, mut is_full) = (0, 0, false);
        let fitting = |entry: &Entry| max.min(max_bytes / (entry.length as usize).max(1));
        let walked = self.walk_for(found.next, fitting, |place, entry| {
            let wanted = filter.wants(entry.tag_hash);
            let fits = found.places.is_empty() || bytes + entry.length as usize <= max_bytes;
            is_full = scanned >= PULL_SCAN_MAX || (wanted && (found.places.len() >= max || !fits));
            if is_full {
                return ControlFlow::Break(());
            }
            scanned += 1;
            found.next = place.offset + 1;
            if wanted {
                bytes += entry.length as usize;
                found.places.push(place);
            }
            ControlFlow::Continue(())
        })?;
        if !is_full {
            // The last offsets may have no message.
            found.next = found.next.max(end);
        }
        Ok(walked.map(|()| found))
    }

    /// The first offset that was stored at `time_ms` or later, in log time; the end if there is none.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn first_stored_at(&self, time_ms: u64) -> Result<Result<u64, Trimmed>, MachineFailure> {
        let (mut low, mut high) = (self.first, self.end);
        // Store times ascend, so a binary search works.
        while low < high {
            let middle = low + (high - low) / 2;
            let Some(block) = self.block(middle)? else { return Ok(Err(Trimmed)) };
            if block.stored_ms >= time_ms {
                high = block.first.max(low);
            } else if block.newest_ms() < time_ms {
                low = block.end();
            } else {
                return Ok(Ok(block.first_stored_at(time_ms).max(low)));
            }
        }
        Ok(Ok(low))
    }

    /// The offset after the last message before the offset `before`; the first offset of the queue if there is none.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn end_before(&self, before: u64) -> Result<Result<u64, Trimmed>, MachineFailure> {
        let mut at = before.min(self.end);
        while at > self.first {
            let Some(block) = self.block(at - 1)? else { return Ok(Err(Trimmed)) };
            let earlier = block.messages_from(self.first).take_while(|(offset, ..)| *offset < at);
            if let Some((last, ..)) = earlier.last() {
                return Ok(Ok(last + 1));
            }
            at = block.first;
        }
        Ok(Ok(self.first))
    }

    /// Visits the messages from `from` on, by ascending offset, until the visitor breaks.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn walk(
        &self,
        from: u64,
        visit: impl FnMut(MessagePlace, &Entry) -> ControlFlow<()>,
    ) -> Result<Result<(), Trimmed>, MachineFailure> {
        self.walk_for(from, |_| 0, visit)
    }

    /// As [`QueueView::walk`]. `expected` guesses the number of visits from a message, so that one iterator finds their blocks.
    fn walk_for(
        &self,
        from: u64,
        expected: impl Fn(&Entry) -> usize,
        mut visit: impl FnMut(MessagePlace, &Entry) -> ControlFlow<()>,
    ) -> Result<Result<(), Trimmed>, MachineFailure> {
        let mut offset = from.max(self.first);
        let mut ahead = Vec::new().into_iter();
        let mut ahead_offsets = WALK_AHEAD_OFFSETS as u64;
        let mut guess = 0;
        let old_end = self.tail.first().map_or(self.end, |block| block.first.min(self.end));
        while offset < self.end {
            // The first block may start before its offset. The blocks after it share an iterator of the tables.
            if offset > from.max(self.first) && offset < old_end && ahead.as_slice().is_empty() {
                let offsets = offset..old_end.min(offset + ahead_offsets.max(std::mem::take(&mut guess)));
                ahead = Block::starting_in(&self.tables, self.queue.numbers(), offsets)?.into_iter();
                ahead_offsets = (2 * ahead_offsets).min(PULL_SCAN_MAX as u64);
            }
            let found;
            let next = ahead.next();
            let block = match &next {
                Some(block) if block.covers(offset) => block,
                // It is in memory, or blocks were merged or deleted meanwhile.
                _ => {
                    let Some(block) = self.block(offset)? else { return Ok(Err(Trimmed)) };
                    found = block;
                    &*found
                }
            };
            if offset == from.max(self.first) {
                guess = block.entries.last().map_or(0, &expected).min(PULL_SCAN_MAX) as u64;
            }
            for (offset, stored_ms, entry) in block.messages_from(offset) {
                if offset >= self.end || visit(MessagePlace::of(offset, stored_ms, entry), entry).is_break() {
                    return Ok(Ok(()));
                }
            }
            offset = block.end();
        }
        Ok(Ok(()))
    }

    /// The block that covers `offset`; `None` if it was deleted.
    fn block(&self, offset: u64) -> Result<Option<Arc<Block>>, MachineFailure> {
        let behind = self.tail.partition_point(|block| block.first <= offset);
        let in_memory = behind.checked_sub(1).map(|at| &self.tail[at]);
        if let Some(block) = in_memory.filter(|block| block.covers(offset)) {
            return Ok(Some(block.clone()));
        }
        let found = Block::at_or_before(&self.tables, self.queue.numbers(), offset)?;
        Ok(found.filter(|block| block.covers(offset)).map(Arc::new))
    }
}

/// Shortens the results of queues that are ahead in the log. With equal shares, queues would drift apart, and each read would need
/// another range of the log for each queue. A queue keeps at least half of its messages, so none starves.
fn keep_in_step(all: &mut Places) {
    let unfinished = all.iter().filter(|(_, found)| found.next < found.end);
    let Some(horizon) = unfinished.filter_map(|(_, found)| Some(found.places.last()?.position)).min() else {
        return;
    };
    for (_, found) in all {
        let within = found.places.iter().rposition(|place| place.position <= horizon).map_or(0, |at| at + 1);
        let kept = within.max(found.places.len().div_ceil(2)).max(READ_UNCUT_MESSAGES);
        if let Some(place) = found.places.get(kept) {
            found.next = place.offset;
            found.places.truncate(kept);
        }
    }
}
