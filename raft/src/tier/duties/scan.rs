//! Reads the log for the records of a pack.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::Catalog;
use machine::command::Commands;
use machine::names::{QueueKey, TopicId};
use store::commit_log::{CommitLog, Frame, FrameKind, ReadError};
use store::pack::PackBuilder;
use store::position::LogPosition;
use store::record::MessageRecord;

use super::ranges::Range;
use crate::limits::{PACK_RECORDS_MAX, PACK_SCAN_BYTES};

/// A pack in the making.
pub(super) struct PackScan {
    pub builder: PackBuilder,
    topics: BTreeSet<TopicId>,
    /// The topics by name: a relocated record has no queue.
    names: BTreeMap<String, TopicId>,
    /// The index of the next frame, and its position.
    next: (u64, LogPosition),
    /// The last position that the pack may cover.
    end: LogPosition,
    bytes_max: u64,
    is_over: bool,
}

impl PackScan {
    /// Starts at the entry `index`, where the range starts.
    pub(super) fn new(range: &Range, index: u64, catalog: &Catalog, bytes_max: u64) -> PackScan {
        let topics: BTreeSet<TopicId> = range.topics.iter().copied().collect();
        let named = catalog.topics.values().filter(|topic| topics.contains(&topic.id));
        PackScan {
            builder: PackBuilder::default(),
            names: named.map(|topic| (topic.name.clone(), topic.id)).collect(),
            topics,
            next: (index, range.from),
            end: range.to,
            bytes_max,
            is_over: false,
        }
    }

    /// The position up to which the log was read.
    pub(super) fn to(&self) -> LogPosition {
        self.next.1
    }

    /// Whether the pack has as many records as it can.
    pub(super) fn is_full(&self) -> bool {
        self.builder.bytes() >= self.bytes_max || self.builder.records() >= PACK_RECORDS_MAX
    }

    /// Whether the pack is full, or the range ends.
    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Reads the next part of the log. Blocks on the disk.
    pub(super) fn step(&mut self, log: &CommitLog) -> Result<(), ReadError> {
        let frames = log.frames(self.next.0..u64::MAX, PACK_SCAN_BYTES)?;
        self.is_over = frames.is_empty();
        for frame in frames {
            let at = frame.position().unwrap_or(self.next.1);
            let end = at + frame.encoded_len();
            if end > self.end || self.is_full() {
                self.is_over = true;
                break;
            }
            self.add(&frame);
            self.next = (frame.index + 1, end);
        }
        Ok(())
    }

    fn add(&mut self, frame: &Frame) {
        let Some(body) = frame.body_position().filter(|_| frame.kind == FrameKind::Commands) else { return };
        // The state machine rejects a malformed command, too.
        for (at, command) in Commands::new(&frame.body).flatten() {
            for (queue, position, record) in command.into_placed_records(body + at as u64) {
                if let Some(queue) = self.queue_of(queue, &record) {
                    self.builder.add((queue.topic.0, queue.number), position, &record);
                }
            }
        }
    }

    fn queue_of(&self, queue: Option<QueueKey>, record: &[u8]) -> Option<QueueKey> {
        let queue = match queue {
            Some(queue) => queue,
            None => {
                let topic = *self.names.get(MessageRecord::peek_topic(record)?)?;
                QueueKey { topic, number: 0 }
            }
        };
        self.topics.contains(&queue.topic).then_some(queue)
    }
}
