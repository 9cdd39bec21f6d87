//! Measures the messages in the old segments of a log. Blocks on the disk.
//!
//! Long queues are sampled. A wrong estimate costs time, and no message: the state machine refuses a floor above one.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use machine::names::{QueueKey, TopicId};
use store::position::LogPosition;
use store::tables::pinned::PinOwner;

use super::plan::{Class, Contents};
use crate::duties::pinned::pinned_page;
use crate::duties::retention::{RetentionError, stored_up_to};
use crate::group::Group;
use crate::limits::{QUEUES_AT_ONCE, SURVEY_RUN, SURVEY_SAMPLES, SURVEY_SAMPLES_OF_QUEUE};
use crate::requests::pull::look;

/// The classes of the messages in a queue.
#[derive(Clone, Copy)]
pub(super) struct QueueClasses {
    /// The messages below this offset are [`Class::Finished`].
    pub finished_below: u64,
    /// The class of the others.
    pub rest: Class,
}

impl QueueClasses {
    pub(super) const KEPT: QueueClasses = QueueClasses { finished_below: 0, rest: Class::Kept };

    fn at(self, offset: u64) -> Class {
        if offset < self.finished_below { Class::Finished } else { self.rest }
    }
}

/// Knows the messages that a full disk, or the limit of a log, may delete.
pub(super) trait Classify: Send + Sync {
    /// Blocks on the disk.
    fn classes(&self, group: &Group, queue: QueueKey) -> Result<QueueClasses, RetentionError>;

    /// Whether all messages are deleted by one trim by time, which may reach the end of the surveyed segments.
    fn trims_at_once(&self) -> bool {
        false
    }
}

/// The sealed segments above the floor that end at `ceiling` or before it. Without `classify` all messages count as kept.
pub(super) fn survey(
    group: &Group,
    ceiling: LogPosition,
    classify: Option<&dyn Classify>,
    can_pin: bool,
) -> Result<Vec<Contents>, RetentionError> {
    let floor = group.replica().broker().floor();
    let mut segments = Vec::new();
    for span in group.store.log().segments() {
        let Some(end) = span.end.filter(|end| floor < *end && *end <= ceiling) else { continue };
        let newest_ms = match classify.and(span.last_index) {
            Some(last) => stored_up_to(group, last)?.unwrap_or(0),
            None => 0,
        };
        segments.push(Contents { end, bytes: end.bytes_since(span.base), newest_ms, ..Contents::default() });
    }
    let Some(end) = segments.last().map(|last| last.end) else { return Ok(segments) };
    let mut survey = Survey { group, classify, known: BTreeMap::new(), can_pin, segments, end };
    survey.add_pinned()?;
    let length = |queue, from| group.replica().broker().bounds(queue).1.saturating_sub(from);
    let total: u64 = unpinned(group, end).map(|(queue, from)| length(queue, from)).sum();
    for (queue, from) in unpinned(group, end) {
        let stride = (total / SURVEY_SAMPLES).min(length(queue, from) / SURVEY_SAMPLES_OF_QUEUE);
        survey.add_queue(queue, from, (stride / SURVEY_RUN).max(1))?;
    }
    Ok(survey.segments)
}

/// See [`machine::Machine::unpinned_below`]. Locks the state machine for a few queues at a time.
pub(super) fn unpinned(group: &Group, end: LogPosition) -> impl Iterator<Item = (QueueKey, u64)> + Send {
    let page = move |after| group.replica().broker().unpinned_below(end, after, QUEUES_AT_ONCE);
    let pages = std::iter::successors(Some(page(None)), move |(_, last)| last.map(|last| page(Some(last))));
    pages.flat_map(|(queues, _)| queues)
}

struct Survey<'a> {
    group: &'a Group,
    classify: Option<&'a dyn Classify>,
    /// One entry for each queue, which can have millions of pinned records.
    known: BTreeMap<QueueKey, QueueClasses>,
    can_pin: bool,
    segments: Vec<Contents>,
    end: LogPosition,
}

impl Survey<'_> {
    fn segment(&mut self, position: LogPosition) -> &mut Contents {
        let at = self.segments.partition_point(|segment| segment.end <= position);
        &mut self.segments[at]
    }

    fn classes(&mut self, queue: QueueKey) -> Result<QueueClasses, RetentionError> {
        let Some(classify) = self.classify else { return Ok(QueueClasses::KEPT) };
        if let Some(known) = self.known.get(&queue) {
            return Ok(*known);
        }
        let classes = classify.classes(self.group, queue)?;
        self.known.insert(queue, classes);
        Ok(classes)
    }

    fn add_pinned(&mut self) -> Result<(), RetentionError> {
        let mut next = Some(LogPosition(0));
        while let Some(from) = next {
            let mut page;
            (page, next) = pinned_page(self.group, from, self.end)?;
            page.retain(|record| record.in_use);
            for owners in page.chunk_by(|a, b| a.key.position == b.key.position) {
                let (position, mut class) = (owners[0].key.position, Class::Dead);
                for record in owners {
                    class = class.max(self.class_of_pin(position, record.key.owner)?);
                }
                self.segment(position).add(class, owners[0].length, 1);
            }
        }
        Ok(())
    }

    fn class_of_pin(&mut self, position: LogPosition, owner: PinOwner) -> Result<Class, RetentionError> {
        let PinOwner::Entry { queue: (topic, number), offset } = owner else { return Ok(Class::Kept) };
        let queue = QueueKey { topic: TopicId(topic), number };
        let class = self.classes(queue)?.at(offset);
        let at_once = self.classify.is_some_and(|classify| classify.trims_at_once());
        if class == Class::Kept || (class == Class::Finished && !at_once) {
            return Ok(class);
        }
        // These messages are deleted by age, and a dead letter or a delayed message is younger than its record.
        let message = self.group.replica().broker().message_at(queue, offset)?;
        let stored_ms = message.map_or(0, |message| message.stored_ms);
        let last_ms = self.segments.last().map_or(0, |last| last.newest_ms);
        let segment = self.segment(position);
        if at_once && stored_ms <= last_ms {
            segment.newest_ms = segment.newest_ms.max(stored_ms);
        }
        Ok(if stored_ms > segment.newest_ms { Class::Kept } else { class })
    }

    /// Adds the records of a queue that are not pinned. Reads runs of neighbours, each of which stands for `times` runs.
    fn add_queue(&mut self, queue: QueueKey, from: u64, times: u64) -> Result<(), RetentionError> {
        let (classes, can_pin) = (self.classes(queue)?, self.can_pin);
        let (_, end) = self.group.replica().broker().bounds(queue);
        let run = if times == 1 { end } else { SURVEY_RUN };
        let (mut at, mut is_beyond) = (from, false);
        while at < end && !is_beyond {
            look(self.group, queue, u64::MAX, |view| {
                view.walk(at, |place, entry| {
                    is_beyond = !entry.is_pinned && entry.position >= self.end;
                    if is_beyond || place.offset >= at + run {
                        return ControlFlow::Break(());
                    }
                    if !entry.is_pinned {
                        let (class, segment) = (classes.at(place.offset), self.segment(entry.position));
                        segment.add(class, entry.length, times);
                        if !can_pin {
                            segment.fixed = segment.fixed.max(class);
                        }
                    }
                    ControlFlow::Continue(())
                })
            })?;
            at += run * times;
        }
        Ok(())
    }
}
