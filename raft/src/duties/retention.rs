//! Deletes old messages: first from the queues, then from the log, then from the disk.
//!
//! The leader of a broker group checks its queues regularly. It proposes to trim messages that are too old, and to raise the
//! floor, below which the log is not needed (`reclaim/`). Each node then deletes the segments below the floor on its own disk
//! (`segments.rs`). A node whose disk is too full does all of this at once, even if another node leads.
//!
//! Tiered topics keep their messages for their whole time, however full a log or a disk is. The floor rises over those that
//! are in packs (`tier/duties/retention.rs`).
//!
//! Some topics keep a message until it is acknowledged, whatever its age (`kept.rs`).
//!
//! No message is trimmed before a quorum of `meta` has confirmed the settings of its topic (`requests/confirmed_catalog.rs`).

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::Topic;
use machine::command::{encode_trim, encode_trim_acknowledged};
use machine::names::{QueueKey, TopicId};
use machine::outcome::Outcome;
use machine::request::RequestError;
use machine::{ExpiredScan, MachineFailure};
use store::commit_log::{CommitLog, ReadError};
use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use thiserror::Error;
use tokio::time::Instant;

use crate::clock;
use crate::duties::Duties;
use crate::duties::kept::Kept;
use crate::duties::queue_bytes::Sizes;
use crate::duties::reclaim::{DeadBytes, Reclaiming};
use crate::duties::segments::DELETE_LOOK_EVERY;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::QUEUES_AT_ONCE;
use crate::requests::ask::AskError;
use crate::requests::confirmed_catalog::ConfirmedCatalog;
use crate::space::DiskLevel;
use crate::tier::duties::lost::Listing;

/// Timeout for a proposed command.
pub(super) const DECISION_WAIT_MAX: Duration = Duration::from_secs(10);

/// The reason why a retention pass ended early. The next one tries again.
#[derive(Debug, Error)]
pub(crate) enum RetentionError {
    #[error(transparent)]
    Machine(#[from] MachineFailure),
    #[error("cannot read the log: {0}")]
    Log(#[from] ReadError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("old messages are kept until meta confirms the settings of their topics: {0}")]
    Unconfirmed(RequestError),
    #[error("cannot read a queue: {0}")]
    Queue(#[from] AskError),
    #[error("this replica has no leader, or lags behind it")]
    Behind,
    #[error("the node is stopping")]
    Stopping,
}

/// Trims the queues of a broker group, and raises the floor of its log, until the node stops.
pub(super) async fn keep_trimming(duties: Arc<Duties>, group: Group) {
    let mut space = duties.requests.space.changes();
    let look = RetentionPass {
        duties: duties.clone(),
        group: group.clone(),
        sizes: Arc::default(),
        listing: Mutex::default(),
    };
    let mut state = PassState::default();
    let mut ticks = duties.router.ticks(duties.tuning.retention.look_every);
    loop {
        let hurries =
            std::mem::take(&mut state.is_freeing) || duties.requests.space.own().level >= DiskLevel::Clean;
        let early = async {
            tokio::select! {
                _ = space.changed() => {}
                () = tokio::time::sleep(DELETE_LOOK_EVERY), if hurries => {}
            }
        };
        if !ticks.next_or(early).await {
            return;
        }
        let pressed = look.must_make_room(&mut state.reclaiming);
        let leads = group.serves(duties.router.id);
        let work = async {
            match leads || pressed {
                true => look.run(&mut state, pressed).await,
                false => look.lowest_of_queues().await.map(|_| ()),
            }
        };
        match duties.router.unless_stopped(work).await {
            None => return,
            Some(Ok(())) => {}
            Some(Err(error)) => tracing::warn!(group = %group.id, %error, "retention failed: trying again"),
        }
    }
}

/// Confirms the settings for all trims that were decided at one time. Asks `meta` once, when the first one needs it.
struct Confirmation {
    /// That log time.
    found_ms: u64,
    confirmed: Option<(ConfirmedCatalog, Arc<Kept>)>,
}

impl Confirmation {
    /// The messages that must stay even so. `None` if the settings of the topic are not confirmed.
    async fn allows(&mut self, duties: &Duties, topic: &Topic) -> Result<Option<Arc<Kept>>, RetentionError> {
        if self.confirmed.is_none() {
            let confirmed =
                duties.requests.catalog_for_deletion().await.map_err(RetentionError::Unconfirmed)?;
            let kept = Kept::find(&duties.requests, &confirmed.catalog).await;
            self.confirmed = Some((confirmed, Arc::new(kept)));
        }
        let allowed = self.confirmed.as_ref().filter(|(confirmed, _)| confirmed.allows(topic, self.found_ms));
        Ok(allowed.map(|(_, kept)| kept.clone()))
    }
}

pub(crate) struct RetentionPass {
    pub(crate) duties: Arc<Duties>,
    pub(crate) group: Group,
    sizes: Arc<Sizes>,
    /// Never locked across an await.
    pub(crate) listing: Mutex<Listing>,
}

/// The state between passes.
#[derive(Default)]
struct PassState {
    reclaiming: Reclaiming,
    /// The last pass has freed dead bytes, and there may be more.
    is_freeing: bool,
}

impl RetentionPass {
    async fn run(&self, state: &mut PassState, pressed: bool) -> Result<(), RetentionError> {
        let trimmed = match self.trim(0).await {
            Ok(()) => self.trim_topics_by_bytes().await,
            failed => failed,
        };
        // The messages that earlier passes have trimmed can go without `meta`.
        if pressed && self.make_room(&mut state.reclaiming).await? {
            state.is_freeing = true;
            return trimmed;
        }
        // One ceiling serves both steps: the limit must not trim a segment that was not searched for dead bytes.
        let (begun, ceiling) = (Instant::now(), self.ceiling().await?);
        let beyond = self.beyond_limit(&state.reclaiming, ceiling);
        let dead = match beyond.is_some() || !pressed {
            true => self.free_dead(&mut state.reclaiming, ceiling, beyond.is_some()).await?,
            false => DeadBytes::TooFew,
        };
        state.is_freeing = dead == DeadBytes::Freed;
        trimmed?;
        // The limit of the log costs messages only after the dead bytes, even if those cannot be freed now.
        if let Some(beyond) = beyond.filter(|_| dead == DeadBytes::TooFew) {
            let dead = self.enforce_limit(&mut state.reclaiming, beyond, begun).await?;
            state.is_freeing = dead == DeadBytes::Freed;
        }
        Ok(())
    }

    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Group) -> Result<T, RetentionError> + Send + 'static,
    ) -> Result<T, RetentionError> {
        let group = self.group.clone();
        crate::platform::spawn_blocking(move || work(&group)).await.map_err(|_| RetentionError::Stopping)?
    }

    pub(crate) async fn submit(&self, commands: Vec<Bytes>) -> Result<Vec<Outcome>, RetentionError> {
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        let results = self.duties.router.submit_all(self.group.id, commands, deadline).await;
        Ok(results.into_iter().collect::<Result<_, _>>()?)
    }

    /// Trims messages that are too old for their topic, and all that were stored before `at_least_ms`. Compacted topics
    /// keep theirs, unless they have a retention of their own. Tiered topics keep theirs for their whole retention.
    pub(super) async fn trim(&self, at_least_ms: u64) -> Result<(), RetentionError> {
        let catalog = self.duties.router.catalog.latest();
        let default_ms = self.duties.tuning.retention.keep.as_millis() as u64;
        let now_ms = clock::now_ms();
        let (topics, tiered) = {
            let replica = self.group.replica();
            let machine = replica.broker();
            (machine.topics(), machine.tiered_topics().keys().copied().collect::<BTreeSet<_>>())
        };
        // The confirmation is for `now_ms`, however long the pass takes.
        let old_before_ms = |kept_ms| clock::stored_before_ms(kept_ms).min(now_ms.saturating_sub(kept_ms));
        let mut confirmation = Confirmation { found_ms: now_ms, confirmed: None };
        for topic in topics {
            let Some(known) = catalog.topic_by_id(topic) else {
                // Its retention is not known, and can be a year (rule R6). `leftovers.rs` deletes the messages of deleted
                // topics.
                if planted(PlantedBug::MetadataLossDeletesData) {
                    self.trim_topic(topic, now_ms, None).await?;
                }
                continue;
            };
            let is_tiered = tiered.contains(&topic) || known.settings.is_tiered();
            let before_ms = match (known.settings.is_compacted(), known.settings.retention_ms) {
                // The newest value of a key stays for ever, however full the log is.
                (true, None) => continue,
                (true, Some(kept_ms)) => old_before_ms(kept_ms),
                (false, kept_ms) => {
                    // A copy may serve consumer groups whose cursors its mirror does not copy.
                    let ends_early =
                        known.settings.keeps_unacknowledged() && catalog.mirror_of(known).is_none();
                    let kept_ms = kept_ms.unwrap_or(if ends_early {
                        known.settings.acknowledged_kept_ms()
                    } else {
                        default_ms
                    });
                    old_before_ms(kept_ms).max(if is_tiered { 0 } else { at_least_ms })
                }
            };
            self.trim_topic(topic, before_ms, Some((known, &mut confirmation))).await?;
        }
        Ok(())
    }

    /// Trims the messages of a topic that were stored before `before_ms`, if the settings that this time follows from are
    /// confirmed.
    async fn trim_topic(
        &self,
        topic: TopicId,
        before_ms: u64,
        mut by: Option<(&Topic, &mut Confirmation)>,
    ) -> Result<(), RetentionError> {
        let mut after = None;
        loop {
            // Each step locks the state machine anew, so that others can use it between two steps.
            let look = move |group: &Group| {
                let mut replica = group.replica();
                Ok(replica.broker_mut().expired(topic, before_ms, after, QUEUES_AT_ONCE)?)
            };
            let ExpiredScan { queues: found, next } = self.blocking(look).await?;
            if !found.is_empty() {
                let kept = match &mut by {
                    Some((known, confirmation)) => confirmation.allows(&self.duties, known).await?,
                    None => Some(Arc::default()),
                };
                let Some(kept) = kept else { return Ok(()) };
                self.trim_queues(found, kept).await?;
            }
            match next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }

    /// Trims the queues of topics that exceed their size limit.
    async fn trim_topics_by_bytes(&self) -> Result<(), RetentionError> {
        let catalog = self.duties.router.catalog.latest();
        let bounded = catalog.topics.values().filter_map(|topic| {
            let bytes = topic.settings.retention_bytes? / topic.queues.len() as u64;
            Some(topic.queues_of(self.group.id).map(move |queue| (topic, queue, bytes)))
        });
        let bounded: Vec<_> = bounded.flatten().collect();
        self.sizes.forget_others(&bounded.iter().map(|(_, queue, bytes)| (*queue, *bytes)).collect());
        // All queues are measured first: a message that is sent after the confirmation must not push out older ones.
        let mut found = Vec::new();
        for (topic, queue, bytes) in bounded {
            let (sizes, is_compacted) = (self.sizes.clone(), topic.settings.is_compacted());
            let first =
                self.blocking(move |group| Ok(sizes.beyond(group, queue, bytes, is_compacted)?)).await?;
            found.extend(first.map(|first| (topic, queue, first)));
        }
        let mut confirmation = Confirmation { found_ms: clock::now_ms(), confirmed: None };
        for (topic, queue, first) in found {
            if let Some(kept) = confirmation.allows(&self.duties, topic).await? {
                self.trim_queues(vec![(queue, first)], kept).await?;
            }
        }
        Ok(())
    }

    /// Gives queues new first offsets, but none beyond a message that is kept. Every trim goes through here.
    pub(super) async fn trim_queues(
        &self,
        mut trims: Vec<(QueueKey, u64)>,
        kept: Arc<Kept>,
    ) -> Result<(), RetentionError> {
        if trims.iter().any(|(queue, _)| kept.contains(queue.topic)) {
            let kept = kept.clone();
            let lower = move |group: &Group| {
                for (queue, first) in &mut trims {
                    *first = kept.limit(group, *queue, *first)?;
                }
                trims.retain(|(queue, first)| *first > group.replica().broker().bounds(*queue).0);
                Ok(trims)
            };
            trims = self.blocking(lower).await?;
        }
        if trims.is_empty() {
            return Ok(());
        }
        let commands = trims.iter().map(|(queue, first)| match kept.follows_cursors(queue.topic) {
            true => encode_trim_acknowledged(*queue, *first),
            false => encode_trim(*queue, *first),
        });
        let outcomes = self.submit(commands.collect()).await?;
        for ((queue, _), outcome) in trims.iter().zip(outcomes) {
            self.report(*queue, &outcome);
        }
        Ok(())
    }

    /// Logs and counts the messages that consumer groups have missed.
    fn report(&self, queue: QueueKey, outcome: &Outcome) {
        let Outcome::Trimmed { first, skipped } = outcome else {
            tracing::debug!(?queue, ?outcome, "queue not trimmed");
            return;
        };
        let catalog = self.duties.router.catalog.latest();
        let topic = catalog.topics.values().find(|topic| topic.id == queue.topic);
        let topic = topic.map_or("?", |topic| &topic.name);
        tracing::debug!(topic, queue = queue.number, first, "queue trimmed");
        for (consumer, messages) in skipped {
            let name = catalog.consumers.values().find(|it| it.id == *consumer);
            let name = name.map_or("?", |consumer| &consumer.name);
            tracing::warn!(
                consumer = name,
                topic,
                queue = queue.number,
                messages,
                next_offset = first,
                "retention deleted messages that the consumer group had not read"
            );
            self.duties.reports.count_skipped(*messages);
        }
    }

    /// The position of the first record that a queue still has in order. The state machine remembers it for raising
    /// the floor, so replicas that do not lead compute it, too. After a start that may read a block of the tables for
    /// each queue. A few queues are read at a time.
    pub(super) async fn lowest_of_queues(&self) -> Result<Option<LogPosition>, RetentionError> {
        loop {
            let look = |group: &Group| Ok(group.replica().broker_mut().lowest_in_order(QUEUES_AT_ONCE)?);
            if let Some(lowest) = self.blocking(look).await? {
                return Ok(lowest);
            }
        }
    }
}

/// Whether the log below `at` is older than the newest `bytes` before its `end`; 0: unlimited.
pub(crate) fn is_beyond(at: LogPosition, bytes: u64, end: LogPosition) -> bool {
    bytes > 0 && at.0.saturating_add(bytes) <= end.0
}

/// The time up to which messages are not newer than an entry. Its header may have a time that was set back since.
pub(super) fn stored_up_to(group: &Group, index: u64) -> Result<Option<u64>, ReadError> {
    let header_ms = log_time_of(group.store.log(), index)?;
    Ok(header_ms.map(|header_ms| group.replica().set_backs().time_of(index, header_ms)))
}

/// The log time of an entry. Entries of Raft itself have none; then that of the last entry before it with one.
pub(crate) fn log_time_of(log: &CommitLog, index: u64) -> Result<Option<u64>, ReadError> {
    let first = log.segments()[0].base_index;
    for index in (first..=index).rev() {
        let frames = log.frames(index..index + 1, 0)?;
        if let Some(log_time_ms) =
            frames.first().map(|frame| frame.log_time_ms).filter(|log_time_ms| *log_time_ms > 0)
        {
            return Ok(Some(log_time_ms));
        }
    }
    Ok(None)
}
