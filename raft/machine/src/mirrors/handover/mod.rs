//! The *handover*: everything that a copy needs from its source beside queues and cursors. See [`crate::mirrors`].
//!
//! A promotion takes an *inventory* at the source (`owed.rs`). Each item is copied (`take_over.rs`, `starts.rs`, `settings.rs`), or
//! it is listed as [`LeftBehind`].

mod former_starts;
mod keeping;
mod left_behind;
mod owed;
mod resets;
mod settings;
mod starts;
mod take_over;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use store::tables::queues::handover::{CopiedProgressRow, CopiedStartRow, TakenOverRow};
use store::tables::{Batch, RowKind, TableStore};

pub use former_starts::FormerStarts;
pub use keeping::{GroupKeeping, Subscribers};
pub use left_behind::{Cause, LeftBehind};
pub use owed::{BY_TIMER_KEY, DeadLetterCount, DelayedPage, QueueOwed};
pub use resets::LastPlace;
pub use settings::{Followed, FollowedGroup, FollowedTopic};
pub use starts::NO_COPIED_START;
pub use take_over::{Lane, Taken};

use crate::MachineFailure;
use crate::broker::each_row;
use crate::catalog::StartFrom;
use crate::deliveries::cursor::CursorKey;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::query::CursorPlace;

/// In place of a consumer group, it asks [`HandoverQuery::Starts`] for the first message from the start on. Ids start at 1, so no
/// copied start applies. Older nodes can answer with an offset in a gap before that message.
pub const NO_CONSUMER: ConsumerGroupId = ConsumerGroupId(0);

/// A query for a handover. Older nodes answer it with an error.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HandoverQuery {
    /// At the source: the state of queues.
    Owed(Vec<QueueKey>),
    /// At the source: the topics that the dead letters in these queues came from.
    DeadLetters(Vec<QueueKey>),
    /// At the source: the delayed messages of a queue, after the timer with this due time and number.
    Delayed(QueueKey, (u64, u64)),
    /// At the source: where a consumer group with this start begins in queues. See also [`NO_CONSUMER`].
    Starts(ConsumerGroupId, StartFrom, Vec<QueueKey>),
    /// At the source: for each queue, the offset below which its messages are deleted, or were stored up to this log time. Needs
    /// [`crate::features::FeatureLevel::KEY_LIVES`].
    Lapsed(Vec<(QueueKey, u64)>),
    /// At the copy: for cursors of the source, how many of their messages are deleted here.
    Lacking(Vec<CursorPlace>),
    /// At the copy: how far queues are taken over.
    Taken(Vec<Lane>),
    /// At the copy: for cursors of the source, how many of their messages a consumer group with its own progress skips here.
    Skipped(Vec<CursorPlace>),
    /// At the source: for each consumer group 1 if it has a cursor in one of these topics, or else 0. `None`: in any topic. Needs
    /// [`crate::features::FeatureLevel::LASTING_KEEPING`].
    Subscribes(Option<BTreeSet<TopicId>>, Vec<ConsumerGroupId>),
    /// At the copy: for cursors of the source, how many of their finished messages the consumer group gets here. Needs
    /// [`crate::features::FeatureLevel::LAST_PROGRESS`].
    Repeated(Vec<CursorPlace>),
    /// At a sealed copy: for places at the source, how many of their unfinished messages the consumer group skips here. Needs
    /// [`crate::features::FeatureLevel::LAST_PROGRESS`].
    SkippedAfterSeal(Vec<LastPlace>),
}

/// The rows of handovers in a broker group.
#[derive(Default)]
pub(crate) struct Handovers {
    taken: BTreeMap<Lane, Taken>,
    starts: BTreeMap<(ConsumerGroupId, QueueKey), CopiedStartRow>,
    progress: BTreeMap<CursorKey, CopiedProgressRow>,
}

impl Handovers {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Handovers, MachineFailure> {
        let mut all = Handovers::default();
        let queue = |(topic, number)| QueueKey { topic: TopicId(topic), number };
        each_row(tables, RowKind::TakenOver, |key, value| {
            let row = TakenOverRow::read(key, value)?;
            let lane = Lane { copy: TopicId(row.copy), queue: queue(row.queue) };
            all.taken.insert(lane, Taken { next: row.next, timer: row.timer });
            Some(())
        })?;
        each_row(tables, RowKind::CopiedStart, |key, value| {
            let row = CopiedStartRow::read(key, value)?;
            all.starts.insert((ConsumerGroupId(row.consumer), queue(row.queue)), row);
            Some(())
        })?;
        each_row(tables, RowKind::CopiedProgress, |key, value| {
            let row = CopiedProgressRow::read(key, value)?;
            all.progress
                .insert(CursorKey { consumer: ConsumerGroupId(row.consumer), queue: queue(row.queue) }, row);
            Some(())
        })?;
        Ok(all)
    }

    /// Whether a promotion has begun to take over a queue of a copy. Its mirror changes nothing there from then on.
    pub(crate) fn has_begun(&self, queue: QueueKey) -> bool {
        self.taken.contains_key(&Lane::own(queue))
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId, batch: &mut Batch) {
        self.taken.retain(|lane, _| {
            let is_gone = lane.copy == topic || lane.queue.topic == topic;
            if is_gone {
                TakenOverRow::delete(lane.copy.0, lane.queue.numbers(), batch);
            }
            !is_gone
        });
        self.forget_starts(|_, of| of == topic, batch);
    }

    pub(crate) fn forget_starts(
        &mut self,
        gone: impl Fn(ConsumerGroupId, TopicId) -> bool,
        batch: &mut Batch,
    ) {
        self.starts.retain(|(consumer, queue), _| {
            let is_gone = gone(*consumer, queue.topic);
            if is_gone {
                CopiedStartRow::delete(consumer.0, queue.numbers(), batch);
            }
            !is_gone
        });
    }
}
