//! Counts the messages that acts would end. [`machine::rules::acts`] decides which those are.

use machine::catalog::{
    Catalog, ConsumerGroup, DEAD_LETTERS_PREFIX, RETRIES_PREFIX, StartFrom, Topic, TopicType,
};
use machine::command::OffsetTarget;
use machine::names::ConsumerGroupId;
use machine::request::QueueState;
use machine::rules::acts::{Ending, Facts, Part};
use machine::rules::keeping::{self, Reader, Subscriptions};
use tokio::time::Instant;

use crate::operations::offsets::offset_of;
use crate::{Broker, Fault};

/// Asks the leaders for the numbers.
pub struct Counter<'a> {
    /// The edge of this node.
    pub broker: &'a Broker,
    /// Before the first act.
    pub catalog: &'a Catalog,
    /// For all questions together.
    pub deadline: Instant,
}

impl Counter<'_> {
    /// The facts before the first act.
    ///
    /// # Errors
    /// If a broker group does not answer.
    pub async fn facts(&self) -> Result<Facts, Fault> {
        let subscriptions = match keeping::applies(self.catalog) {
            true => self.broker.node.offsets().subscriptions(self.catalog, self.deadline).await?,
            false => Subscriptions::new(),
        };
        Ok(Facts { catalog: self.catalog.clone(), subscriptions })
    }

    /// The number of messages in an ending.
    ///
    /// # Errors
    /// As [`Counter::facts`].
    pub async fn count(&self, Ending { topic, part }: &Ending) -> Result<u64, Fault> {
        let (mirrors, mut count) = (self.broker.node.mirrors(), 0);
        match part {
            // An earlier act of the preview creates this reader, so nothing is kept for it yet.
            Part::OfReader(id) | Part::Skipped { reader: Some(id), .. } if self.group(*id).is_none() => {}
            Part::Unacknowledged(readers) => count = self.unacknowledged(topic, readers).await?,
            Part::OfReader(reader) => count = self.unacknowledged(topic, &[*reader]).await?,
            Part::Skipped { reader, queue, to } => {
                for (number, state) in (0..).zip(self.states(topic, *reader).await?) {
                    if queue.is_none_or(|queue| queue == number) {
                        let next = offset_of(self.broker, (topic, number), state, *to, self.deadline).await?;
                        count += self.skipped_by_reset(*reader, (topic, number), state, (*to, next)).await?;
                    }
                }
            }
            Part::BeforeStarts { readers, queue, to } => {
                let starts = self.earliest_starts(topic, readers).await?;
                for ((number, state), start) in (0..).zip(self.states(topic, None).await?).zip(starts) {
                    if queue.is_none_or(|queue| queue == number) {
                        let to = offset_of(self.broker, (topic, number), state, *to, self.deadline).await?;
                        count += unacknowledged_below(state, to.min(start));
                    }
                }
            }
            Part::DeadLetters => return self.open_letters(topic).await,
            Part::Delayed => {
                for group in topic.groups() {
                    let found = mirrors.owed(group, topic.queues_of(group).collect(), self.deadline);
                    count += found.await?.iter().map(|queue| queue.delayed).sum::<u64>();
                }
            }
        }
        // The lag of a reader includes the dead letters that are handled.
        if count > 0 && topic.name.starts_with(DEAD_LETTERS_PREFIX) {
            count = count.min(self.open_letters(topic).await?);
        }
        Ok(count)
    }

    /// The unacknowledged messages that a reset to `target`, whose offset is `next`, would skip in one queue. Below feature level 12 it
    /// is an upper limit.
    ///
    /// # Errors
    /// As [`Counter::facts`].
    pub async fn skipped_by_reset(
        &self,
        reader: Option<ConsumerGroupId>,
        (topic, number): (&Topic, u32),
        mut state: QueueState,
        (target, next): (OffsetTarget, u64),
    ) -> Result<u64, Fault> {
        // The lag in a topic of retries includes those that are not due. They have no offset yet, so no reset skips them.
        let has_timers = topic.name.starts_with(RETRIES_PREFIX);
        if has_timers {
            state.unsettled = state.unsettled.min(state.next.saturating_sub(state.settled));
        }
        let most = unacknowledged_below(state, next);
        let skips_all_read = target == OffsetTarget::Start(StartFrom::Last)
            || next >= state.next && state.settled >= state.first;
        // The state of a lite topic is a sum over queues that the query does not name.
        let is_exact = most == 0
            || state.unsettled == 0
            || skips_all_read && !has_timers
            || topic.kind == TopicType::Lite;
        let Some(reader) = reader.filter(|_| !is_exact) else { return Ok(most) };
        let offsets = self.broker.node.offsets();
        let read = offsets.unacked_skipped(reader, (topic, number), (target, next), self.deadline).await?;
        Ok(read.map_or(most, |read| most.min(read + unread_below(state, next))))
    }

    /// For each queue, the first offset at which one of the readers starts.
    async fn earliest_starts(&self, topic: &Topic, readers: &[Reader]) -> Result<Vec<u64>, Fault> {
        let (mirrors, mut earliest) = (self.broker.node.mirrors(), vec![u64::MAX; topic.queues.len()]);
        for group in topic.groups() {
            let queues: Vec<_> = topic.queues_of(group).collect();
            for reader in readers {
                let starts = mirrors.starts(*reader, group, queues.clone(), self.deadline).await?;
                for (queue, start) in queues.iter().zip(starts) {
                    let known = &mut earliest[queue.number as usize];
                    *known = start.min(*known);
                }
            }
        }
        Ok(earliest)
    }

    async fn open_letters(&self, topic: &Topic) -> Result<u64, Fault> {
        let (mirrors, mut count) = (self.broker.node.mirrors(), 0);
        for group in topic.groups() {
            let found = mirrors.dead_letters(group, topic.queues_of(group).collect(), self.deadline);
            count += found.await?.iter().map(|letters| letters.count).sum::<u64>();
        }
        Ok(count)
    }

    /// In each queue the slowest reader counts. Without readers, all messages do.
    pub(super) async fn unacknowledged(
        &self,
        topic: &Topic,
        readers: &[ConsumerGroupId],
    ) -> Result<u64, Fault> {
        if readers.is_empty() {
            return Ok(self.states(topic, None).await?.iter().map(QueueState::messages).sum());
        }
        let mut most = vec![0; topic.queues.len()];
        for reader in readers {
            for (state, most) in self.states(topic, Some(*reader)).await?.iter().zip(&mut most) {
                *most = state.lag().max(*most);
            }
        }
        Ok(most.iter().sum())
    }

    /// The state of each queue. Without a reader it is at the first message.
    async fn states(&self, topic: &Topic, reader: Option<ConsumerGroupId>) -> Result<Vec<QueueState>, Fault> {
        let offsets = self.broker.node.offsets();
        let places = match reader.and_then(|id| self.group(id)) {
            Some(group) => offsets.lags(topic, group, self.deadline).await?,
            None => offsets.cursors(topic, None, self.deadline).await?,
        };
        Ok(places.into_iter().map(|place| place.state).collect())
    }

    /// The consumer group with this id, unless an act has created it.
    pub fn group(&self, id: ConsumerGroupId) -> Option<&ConsumerGroup> {
        self.catalog.consumers.values().find(|group| group.id == id)
    }
}

/// The unacknowledged messages below an offset. Among the messages that were read, it is an upper limit.
fn unacknowledged_below(state: QueueState, offset: u64) -> u64 {
    match offset >= state.next {
        true => state.unsettled + unread_below(state, offset),
        false => state.unsettled.min(offset.saturating_sub(state.settled)),
    }
}

fn unread_below(state: QueueState, offset: u64) -> u64 {
    offset.saturating_sub(state.next.max(state.first)).min(state.unread())
}
