//! Frees the start of a broker group's log. Messages that are still needed there are relocated, so no message is deleted only
//! because dead bytes are behind it.
//!
//! Dead bytes are freed at any time. A full disk then costs finished messages, and unread ones only if `disk.when_full` says so.
//! One node relocates for a broker group: the first one with a full disk, or else the leader.

mod finished;
mod limit;
mod moves;
mod plan;
mod survey;
pub(super) mod turns;

use std::sync::Arc;

use machine::features::FeatureLevel;
use machine::names::NodeId;
use store::position::LogPosition;
use tokio::time::Instant;

use self::finished::Readers;
use self::plan::{Class, Contents, Rule, Step};
use self::survey::Classify;
use crate::clock;
use crate::condition_log::ConditionLog;
use crate::duties::retention::{RetentionError, RetentionPass};
use crate::duties::space::look_at_disk;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{FULL_REST_FACTOR, PINNED_REST_FACTOR, QUEUES_AT_ONCE};
use crate::options::WhenFull;
use crate::space::{DiskLevel, DiskStatus};

/// The state between the passes of a broker group.
#[derive(Default)]
pub(super) struct Reclaiming {
    pinned: Rest,
    queued: Rest,
    full: Rest,
    limit: Rest,
    /// Holds while the disk is full and nothing can be freed.
    stuck: ConditionLog,
}

/// The result of an attempt to free dead bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeadBytes {
    /// The floor has risen.
    Freed,
    /// A step is worth it, but this node has no room for it, or the floor was refused.
    Blocked,
    /// No step was found that is worth it.
    TooFew,
}

/// The pause after a survey that has freed nothing. It grows with the survey's duration.
#[derive(Default)]
struct Rest(Option<Instant>);

impl Rest {
    fn after(begun: Instant, factor: u32) -> Rest {
        Rest(Some(Instant::now() + begun.elapsed() * factor))
    }

    fn is_over(&self) -> bool {
        self.0.is_none_or(|until| Instant::now() >= until)
    }
}

impl RetentionPass {
    /// Takes a step that frees dead bytes below `ceiling`, if one is worth it. `is_urgent`: otherwise messages will be deleted.
    pub(super) async fn free_dead(
        &self,
        state: &mut Reclaiming,
        ceiling: LogPosition,
        is_urgent: bool,
    ) -> Result<DeadBytes, RetentionError> {
        let unqueued = self.lowest_of_queues().await?.map_or(ceiling, |lowest| lowest.min(ceiling));
        let mut choices = vec![(Rule::PINNED, unqueued, &mut state.pinned)];
        // Until files are deleted, the copies would only add to them.
        if is_urgent || self.duties.tuning.retention.cleans_at(clock::now_ms()) {
            choices.push((Rule::QUEUED, ceiling, &mut state.queued));
        }
        let mut dead = DeadBytes::TooFew;
        for (rule, ceiling, rest) in choices {
            if is_urgent || rest.is_over() {
                let begun = Instant::now();
                let segments = self.survey(ceiling, None).await?;
                if let Some(step) = rule.step(&segments, self.room()) {
                    let has_risen = self.free_below(step.end).await?;
                    return Ok(if has_risen { DeadBytes::Freed } else { DeadBytes::Blocked });
                }
                if rule.step(&segments, u64::MAX).is_some() {
                    dead = DeadBytes::Blocked;
                }
                *rest = Rest::after(begun, PINNED_REST_FACTOR);
            }
        }
        Ok(dead)
    }

    /// Whether this node frees the log because its disk is full. If not, the other broker groups do not wait for this one.
    pub(super) fn must_make_room(&self, state: &mut Reclaiming) -> bool {
        let is_full = self.duties.requests.space.own().level >= DiskLevel::Clean;
        if !is_full && state.stuck.is_over() {
            tracing::info!(group = %self.group.id, "the disk is not full any longer");
        }
        let must = self.first_full() == Some(self.duties.router.id);
        if !must {
            self.offer(if is_full { Class::Kept } else { Class::Dead });
        }
        must
    }

    /// Takes the next step on a full disk. Returns whether it is busy with dead bytes.
    pub(super) async fn make_room(&self, state: &mut Reclaiming) -> Result<bool, RetentionError> {
        // A broker group without a leader must not keep the others from freeing the disk.
        self.next_on_full_disk(state).await.inspect_err(|_| self.offer(Class::Kept))
    }

    async fn next_on_full_disk(&self, state: &mut Reclaiming) -> Result<bool, RetentionError> {
        self.catch_up().await?;
        let floor = self.group.replica().broker().floor();
        if self.group.store.log().segments()[0].end.is_some_and(|end| end <= floor) {
            // The files of the last step are not deleted yet.
            self.offer(Class::Dead);
            return Ok(true);
        }
        if !state.full.is_over() {
            return Ok(false);
        }
        let (begun, ceiling) = (Instant::now(), self.ceiling().await?);
        let segments = self.survey(ceiling, None).await?;
        let lowest = self.lowest_of_queues().await?.unwrap_or(ceiling);
        let unqueued = &segments[..segments.partition_point(|segment| segment.end <= lowest)];
        let dead = Rule::DEAD.step(&segments, self.room()).or(Rule::PINNED.step(unqueued, self.room()));
        if let Some(step) = dead {
            self.offer(Class::Dead);
            return self.free_below(step.end).await;
        }
        let readers = Arc::new(self.readers().await?);
        let classify: Arc<dyn Classify> = readers.clone();
        let segments = self.survey(ceiling, Some(classify)).await?;
        let last = match WhenFull::of(self.duties.tuning.disk.when_full, &self.duties.router.catalog.latest())
        {
            WhenFull::Refuse => Rule::SCARCE,
            WhenFull::Delete => Rule::UNREAD,
        };
        let step = [Rule::FINISHED, last].iter().find_map(|rule| rule.step(&segments, self.room()));
        self.offer(step.map_or(Class::Kept, |step| step.deletes));
        match step {
            Some(step) => self.delete_early(step, readers).await?,
            None => {
                state.full = Rest::after(begun, FULL_REST_FACTOR);
                if state.stuck.holds(Instant::now()) {
                    let consumer_without_offsets = readers.unstarted.as_ref().map(|(_, name)| name.as_str());
                    tracing::warn!(group = %self.group.id, consumer_without_offsets,
                        "disk almost full: the messages of this log are still needed, or wait for the object store");
                }
            }
        }
        Ok(false)
    }

    /// Takes a step that deletes messages, unless another broker group has a better one, or has just made room.
    async fn delete_early(&self, step: Step, readers: Arc<Readers>) -> Result<(), RetentionError> {
        let is_next =
            self.duties.turns.allows(step.deletes, self.duties.router.groups.open().map(|it| it.id));
        if !is_next || look_at_disk(&self.duties).await < DiskLevel::Clean {
            return Ok(());
        }
        let (group, up_to) = (self.group.id, step.end);
        let kept = readers.kept.clone();
        let trims = self.blocking(move |group| readers.trims(group, step)).await?;
        if !trims.is_empty() {
            tracing::warn!(%group, %up_to, "disk almost full: deleting acknowledged messages early");
        }
        for some in trims.chunks(QUEUES_AT_ONCE) {
            self.trim_queues(some.to_vec(), kept.clone()).await?;
        }
        if step.deletes == Class::Unread {
            tracing::warn!(%group, %up_to, "disk almost full: deleting the oldest messages, read or not");
            self.trim(step.newest_ms + 1).await?;
        }
        self.free_below(step.end).await.map(drop)
    }

    fn offer(&self, class: Class) {
        self.duties.turns.offer(self.group.id, class);
    }

    async fn survey(
        &self,
        ceiling: LogPosition,
        classify: Option<Arc<dyn Classify>>,
    ) -> Result<Vec<Contents>, RetentionError> {
        let floor = self.group.replica().broker().floor();
        let spans = self.group.store.log().segments();
        let end = spans.iter().filter_map(|span| span.end).rfind(|end| floor < *end && *end <= ceiling);
        let Some(end) = end else { return Ok(Vec::new()) };
        self.pin_in_packs(end).await?;
        let can_pin = self.duties.router.knows(FeatureLevel::COMPACTION);
        self.blocking(move |group| survey::survey(group, end, classify.as_deref(), can_pin)).await
    }

    /// The position up to which the log can be freed: it is applied, and tiered topics do not need it.
    pub(super) async fn ceiling(&self) -> Result<LogPosition, RetentionError> {
        let look = |group: &Group| {
            // Later records are after the last frame that is applied at this moment.
            let index = group.replica().applied().map_or(0, |applied| applied.index);
            let frames = group.store.log().frames(index..index + 1, 0)?;
            let applied = frames.first().and_then(|frame| frame.position()).unwrap_or_default();
            let unpacked = group.replica().broker_mut().lowest_unpacked(QUEUES_AT_ONCE)?;
            Ok(unpacked.map(|unpacked| unpacked.map_or(applied, |(position, _)| position.min(applied))))
        };
        loop {
            if let Some(ceiling) = self.blocking(look).await? {
                let ceiling = self.without_local(ceiling).await?;
                return Box::pin(self.before_lost_packs(ceiling)).await;
            }
        }
    }

    /// The disks with a replica of the broker group, by ascending node.
    fn disks(&self) -> impl Iterator<Item = (NodeId, DiskStatus)> {
        let catalog = self.duties.router.catalog.latest();
        let disks = self.duties.requests.space.all(self.duties.router.id).into_iter();
        disks.filter(move |(node, _)| catalog.is_in_placement(*node, self.group.id))
    }

    fn first_full(&self) -> Option<NodeId> {
        self.disks().find(|(_, disk)| disk.level >= DiskLevel::Clean).map(|(node, _)| node)
    }

    /// The bytes that this node may relocate now. A log without a next segment fails at the end of the open one, and consumers
    /// need a part of that, too.
    fn room(&self) -> u64 {
        let (own, log) = (self.duties.router.id, self.group.store.log());
        if !self.first_full().map_or_else(|| self.group.serves(own), |node| node == own) {
            return 0;
        }
        if !self.disks().any(|(_, disk)| disk.lacks_segment) {
            return u64::MAX;
        }
        let base = log.segments().last().map_or(0, |open| open.base.0);
        let written = log.pointers().next_position.0.saturating_sub(base);
        self.duties.tuning.segment_bytes.saturating_sub(written) / 2
    }
}
