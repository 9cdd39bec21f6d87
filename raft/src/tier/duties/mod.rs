//! Moves the old messages of tiered topics to the object store.
//!
//! The leader of a broker group reads its log behind the last pack, and writes the records of tiered topics as the next one:
//! when a pack is full. It writes a smaller one if that frees a segment that is half as old as messages stay on local disks,
//! or beyond `retention.log_bytes`, or if a disk is too full. Retention then lets the log go ([`retention`]). Each step is a
//! command, so a new leader knows the finished steps. It cancels the unfinished packs of earlier leaders, and starts again under
//! a new number.

pub(crate) mod audit;
mod expired;
pub(crate) mod lost;
mod objects;
mod place;
mod ranges;
mod retention;
mod scan;
mod shared;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use machine::command::{
    BeginPack, PackEnd, encode_begin_pack, encode_end_pack, encode_finish_pack, encode_tier_topic,
};
use machine::features::FeatureLevel;
use machine::names::{ClusterId, TopicId};
use machine::request::{Rejection, RequestError};
use machine::tier::{TierFault, TierGroup};
use store::position::LogPosition;
use thiserror::Error;
use tokio::time::Instant;

use self::objects::Objects;
use self::ranges::{Range, ranges, retention_class};
use self::retention::end_of_old;
use self::scan::PackScan;
use self::shared::Origin;
use crate::clock;
use crate::condition_log::ConditionLog;
use crate::duties::Duties;
use crate::duties::retention::is_beyond;
use crate::group::Group;
use crate::latest::Latest;
use crate::requests::ask::{AskError, blocking, cannot_read};
use crate::requests::find::frame_at;
use crate::space::DiskLevel;
use crate::tier::packs::packs_of;
use crate::tier::reader::{TierReader, object_name};
use crate::tier::store::TierError;

/// How often the leader checks whether a pack is due.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout for a proposed command.
const DECISION_WAIT_MAX: Duration = Duration::from_secs(10);
/// Longest pause after a failure. It doubles from one second.
const REST_MAX: Duration = Duration::from_secs(60);
/// An upload is late if it has not ended within this time.
const LATE_AFTER: Duration = Duration::from_secs(10 * 60);
/// After a failed upload, the next one waits for this time, or until the object store answers again.
const UPLOAD_AGAIN_AFTER: Duration = Duration::from_secs(10 * 60);
/// Pause before the place is asked or told again that two clusters share it.
const SHARED_LOOK_EVERY: Duration = Duration::from_secs(10);
/// The clocks of two leaders differ by less.
const CLOCKS_DIFFER_MAX: Duration = Duration::from_secs(60 * 60);
/// Packs of each class that one pass writes. Others also need the leader's attention: objects to delete, reports.
const ROUNDS_A_PASS: usize = 16;
/// Entries that are read to find one with a log time.
const TIMED_ENTRY_WITHIN: u64 = 64;

/// The reason why a pass ended early. The next one tries again.
#[derive(Debug, Error)]
enum PassError {
    #[error("this node does not lead the broker group")]
    NotLeader,
    #[error("{0}")]
    Local(String),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Store(#[from] TierError),
}

impl From<AskError> for PassError {
    fn from(error: AskError) -> PassError {
        match error {
            AskError::Failed(reason) => PassError::Local(reason),
            AskError::NotLeader => PassError::NotLeader,
        }
    }
}

/// The start of the log that no pack covers yet, for topics of one class.
#[derive(Clone, Copy, Debug)]
struct Start {
    at: LogPosition,
    index: u64,
    /// When its first entry was stored, in milliseconds since 1970.
    stored_ms: u64,
    /// A search found too few records. The next one starts when the log ends here.
    again_at: LogPosition,
    /// Since when the messages must go, in milliseconds since 1970.
    must_go_since_ms: Option<u64>,
}

/// The state of the work for a broker group, while this node leads it.
#[derive(Default)]
struct Work {
    /// By retention class.
    starts: BTreeMap<u32, Start>,
    objects: Objects,
    uploaded_ms: Option<u64>,
    /// When the last upload failed; `None` if it succeeded.
    failed_at: Option<Instant>,
    fault: Option<TierFault>,
    rest: Duration,
    rests_until: Option<Instant>,
    log: ConditionLog,
}

impl Work {
    fn failed(&mut self, error: &PassError) {
        let since_ms = self.fault.as_ref().map_or_else(clock::now_ms, |fault| fault.since_ms);
        self.fault = Some(TierFault { since_ms, text: error.to_string() });
        self.rest = (self.rest * 2).clamp(LOOK_EVERY, REST_MAX);
        self.rests_until = Some(Instant::now() + self.rest);
    }

    fn succeeded(&mut self) {
        (self.fault, self.rest, self.rests_until) = (None, Duration::ZERO, None);
    }
}

/// One pass over the packs of a broker group.
struct Pass<'a> {
    duties: &'a Arc<Duties>,
    group: &'a Group,
    tier: &'a Arc<TierReader>,
    cluster: ClusterId,
    origin: &'a Origin,
    /// Whether this replica has read or written the marker of the place since it started.
    saw_marker: &'a AtomicBool,
}

/// Moves old messages to the object store until the node stops.
pub(crate) async fn keep_packing(duties: Arc<Duties>, group: Group) {
    let Some(tier) = duties.requests.tier.clone() else { return };
    let mut ticks = duties.router.ticks(LOOK_EVERY);
    let mut work = Work::default();
    let (origin, mut announce_at) = (Origin::of(&group).await, Instant::now());
    let saw_marker = AtomicBool::new(false);
    while ticks.next().await {
        let cluster = duties.router.cluster_id.get().copied();
        let Some(cluster) = cluster.filter(|_| duties.router.knows(FeatureLevel::TIER)) else { continue };
        let pass = Pass {
            duties: &duties,
            group: &group,
            tier: &tier,
            cluster,
            origin: &origin,
            saw_marker: &saw_marker,
        };
        if origin.is_unannounced() && Instant::now() >= announce_at {
            let Some(announced) = duties.router.unless_stopped(pass.announce_copy()).await else { return };
            if let Err(error) = announced {
                tracing::debug!(group = %group.id, %error, "cannot tell the object store of this copy yet");
                announce_at = Instant::now() + SHARED_LOOK_EVERY;
            }
        }
        if !group.serves(duties.router.id) {
            work = Work::default();
            tier.report(group.id, None);
            continue;
        }
        if work.rests_until.is_none_or(|until| Instant::now() >= until) {
            match duties.router.unless_stopped(pass.run(&mut work)).await {
                None => return,
                Some(Ok(())) => {
                    work.succeeded();
                    if work.log.is_over() {
                        tracing::info!(group = %group.id, "the object store works again");
                    }
                }
                // The next leader starts again.
                Some(Err(PassError::NotLeader)) => continue,
                Some(Err(error)) => {
                    work.failed(&error);
                    if work.log.holds(Instant::now()) {
                        tracing::warn!(group = %group.id, %error,
                            "cannot upload tiered messages to the object store: trying again");
                    }
                }
            }
        }
        tier.report(group.id, pass.report(&work));
    }
}

impl Pass<'_> {
    async fn run(&self, work: &mut Work) -> Result<(), PassError> {
        let tiered = self.tier_topics().await;
        let marked = self.mark_place().await;
        // While the object store works, all messages are uploaded long before they expire.
        let skipped = if work.fault.is_some() { self.skip_expired().await } else { Ok(()) };
        // An object that cannot be deleted does not stop the uploads, and the other way round.
        let ended = self.end_packs(&mut work.objects).await;
        // Each upload searches the log, and leaves an object to delete if it fails.
        let is_away = matches!(ended, Err(PassError::Store(_)))
            && work.failed_at.is_some_and(|at| at.elapsed() < UPLOAD_AGAIN_AFTER);
        let packed = if is_away { Ok(()) } else { self.pack(work).await };
        let dropped = self.drop_packs(&mut work.objects).await;
        packed.and(ended).and(dropped).and(tiered).and(marked).and(skipped)
    }

    async fn submit(&self, command: Bytes) -> Result<(), PassError> {
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        Ok(self.duties.router.submit_done(self.group.id, command, deadline).await?)
    }

    /// Tells the broker group which topics are tiered. They stay so.
    async fn tier_topics(&self) -> Result<(), PassError> {
        let catalog = self.duties.router.catalog.latest();
        let new: Vec<(TopicId, u64)> = {
            let replica = self.group.replica();
            let tiered = catalog.topics.values().filter(|topic| topic.settings.is_tiered());
            let here = tiered.filter(|topic| topic.queues_of(self.group.id).next().is_some());
            let new = here.filter(|topic| !replica.broker().is_tiered(topic.id));
            new.map(|topic| (topic.id, topic.created_ms)).collect()
        };
        let mut result = Ok(());
        for (topic, created_ms) in new {
            // To search the whole log for a new topic could take hours.
            let before_ms =
                created_ms.min(clock::now_ms()).saturating_sub(CLOCKS_DIFFER_MAX.as_millis() as u64);
            let log = self.group.store.log().clone();
            let from = blocking(move || end_of_old(&log, before_ms, 0).map_err(cannot_read)).await?;
            match self.submit(encode_tier_topic(topic, from)).await {
                // The topic is being deleted.
                Err(PassError::Request(RequestError::Rejected(Rejection::TopicNotFound { .. }))) => {}
                // One that is refused does not stop the others.
                submitted => result = result.and(submitted),
            }
        }
        result
    }

    /// Writes the packs that are due.
    async fn pack(&self, work: &mut Work) -> Result<(), PassError> {
        if self.group.replica().broker().tiered_topics().is_empty() {
            work.starts.clear();
            return Ok(());
        }
        for _ in 0..ROUNDS_A_PASS {
            let end = self.applied_end().await?;
            let next = self.ranges(end);
            work.starts.retain(|class, _| next.iter().any(|range| range.class == *class));
            let mut wrote = false;
            for range in next {
                wrote |= self.pack_range(range, end, work).await?;
            }
            if !wrote {
                break;
            }
        }
        Ok(())
    }

    /// The range of the next pack of each class, up to the `end` of the log.
    fn ranges(&self, end: LogPosition) -> Vec<Range> {
        let catalog = self.duties.router.catalog.latest();
        let default_ms = self.duties.tuning.retention.keep.as_millis() as u64;
        let classes: BTreeMap<TopicId, u32> = catalog
            .topics
            .values()
            .filter(|topic| topic.settings.is_tiered())
            .map(|topic| (topic.id, retention_class(topic.settings.retention_ms.unwrap_or(default_ms))))
            .collect();
        ranges(self.group.replica().broker().tiered_topics(), &classes, end)
    }

    /// The position after the last applied entry. No later leader replaces the log before it.
    async fn applied_end(&self) -> Result<LogPosition, PassError> {
        let group = self.group.clone();
        let end = blocking(move || {
            let index = group.replica().applied().map_or(0, |applied| applied.index);
            let frames = group.store.log().frames(index..index + 1, 0).map_err(cannot_read)?;
            let end = frames.first().and_then(|frame| Some(frame.position()? + frame.encoded_len()));
            Ok(end.unwrap_or_default())
        });
        Ok(end.await?)
    }

    /// Whether the packs of its topics still end where a range starts. Not if the floor has risen over it.
    fn is_current(&self, range: &Range) -> bool {
        let replica = self.group.replica();
        let tiered = replica.broker().tiered_topics();
        range.topics.iter().all(|topic| tiered.get(topic).is_some_and(|it| it.covered == range.from))
    }

    /// Where a range starts, and since when its first message waits.
    async fn start_of(&self, work: &Work, range: &Range) -> Result<Option<Start>, PassError> {
        if let Some(known) = work.starts.get(&range.class).filter(|start| start.at == range.from) {
            return Ok(Some(*known));
        }
        let (log, at) = (self.group.store.log().clone(), range.from);
        let start = blocking(move || {
            let Some(frame) = frame_at(&log, at)? else { return Ok(None) };
            let (index, mut stored_ms) = (frame.index, frame.log_time_ms);
            // Entries of Raft itself have no log time.
            for next in index + 1..index + TIMED_ENTRY_WITHIN {
                if stored_ms > 0 {
                    break;
                }
                let frames = log.frames(next..next + 1, 0).map_err(cannot_read)?;
                stored_ms = frames.first().map_or(0, |frame| frame.log_time_ms);
            }
            Ok(Some(Start { at, index, stored_ms, again_at: at, must_go_since_ms: None }))
        });
        Ok(start.await?)
    }

    /// Writes a pack of a range, if one is due. Returns whether the next range is another one.
    async fn pack_range(&self, range: Range, end: LogPosition, work: &mut Work) -> Result<bool, PassError> {
        let start = self.start_of(work, &range).await?;
        if !self.is_current(&range) {
            return Ok(true);
        }
        let Some(start) = start else {
            let why = format!("the log of this node does not have the entry at {}", range.from);
            return Err(PassError::Local(why));
        };
        let options = &self.tier.options;
        let now_ms = clock::now_ms();
        let stored_ms = match start.stored_ms {
            0 => now_ms,
            // The log time was set back since. The message must not wait for that time to come again.
            stored_ms if stored_ms > now_ms + CLOCKS_DIFFER_MAX.as_millis() as u64 => 0,
            stored_ms => stored_ms,
        };
        let waited = Duration::from_millis(now_ms.saturating_sub(stored_ms));
        // Only whole segments leave the disk.
        let segments = self.group.store.log().segments();
        let freed = segments.iter().filter_map(|segment| segment.end).find(|at| *at > range.from);
        let is_pressed = self.duties.requests.space.highest() >= DiskLevel::Clean;
        let log_bytes = self.duties.tuning.retention.log_bytes;
        let must_go = freed
            .is_some_and(|at| waited >= options.local / 2 || is_pressed || is_beyond(at, log_bytes, end));
        let must_go_since_ms = must_go.then_some(start.must_go_since_ms.unwrap_or(now_ms));
        let start = Start { must_go_since_ms, ..start };
        work.starts.insert(range.class, start);
        let is_long = end.0.saturating_sub(range.from.0) >= options.pack_bytes && end >= start.again_at;
        if !must_go && !is_long {
            return Ok(false);
        }
        self.check_place().await?;
        let Ok(_room) = self.tier.packing.acquire().await else { return Err(PassError::NotLeader) };
        let scan = self.scan(&range, start.index).await?;
        if !must_go && !scan.is_full() && range.to == end {
            // Many small objects would cost more than the messages in them.
            let searched = scan.to().bytes_since(range.from);
            let again_at = scan.to() + searched;
            work.starts.insert(range.class, Start { again_at, ..start });
            return Ok(false);
        }
        if !self.is_current(&range) {
            return Ok(true);
        }
        let written = self.write(&range, scan).await;
        work.failed_at = matches!(written, Err(PassError::Store(_))).then(Instant::now);
        written?;
        work.uploaded_ms = Some(clock::now_ms());
        Ok(true)
    }

    /// Collects the records of a pack.
    async fn scan(&self, range: &Range, index: u64) -> Result<PackScan, PassError> {
        let catalog = self.duties.router.catalog.latest();
        let mut scan = PackScan::new(range, index, &catalog, self.tier.options.pack_bytes);
        while !scan.is_over() {
            if !self.group.serves(self.duties.router.id) {
                return Err(PassError::NotLeader);
            }
            let (log, begun) = (self.group.store.log().clone(), Instant::now());
            scan = blocking(move || {
                scan.step(&log).map_err(cannot_read)?;
                Ok(scan)
            })
            .await?;
            if self.duties.requests.space.highest() < DiskLevel::Clean {
                // A topic that becomes tiered can have terabytes. Clients need the disk, too.
                tokio::time::sleep(begun.elapsed()).await;
            }
        }
        Ok(scan)
    }

    /// Writes a pack: first its number to the log, then its object, then that the object is complete.
    async fn write(&self, range: &Range, scan: PackScan) -> Result<(), PassError> {
        let (cluster, number) = self.next_name().await?;
        let (from, to, topics) = (range.from, scan.to(), range.topics.clone());
        let begin = BeginPack { number, cluster, from, to, topics };
        self.submit(encode_begin_pack(&begin)).await?;
        let topic_bytes: Vec<u64> = range.topics.iter().map(|topic| scan.builder.bytes_of(topic.0)).collect();
        let records = scan.builder.records();
        let mut length = 0;
        if records > 0 {
            let object = blocking(move || Ok(Bytes::from(scan.builder.finish()))).await?;
            length = object.len() as u64;
            let name = object_name(cluster, self.group.id, number);
            self.tier.pace.take(length).await;
            if !self.group.serves(self.duties.router.id) {
                // The new leader cancels the pack.
                return Err(PassError::NotLeader);
            }
            if let Err(error) = self.tier.options.put(&name, object).await {
                // The object may appear later. The state machine remembers that.
                self.submit(encode_end_pack(number, PackEnd::Cancel)).await?;
                return Err(error.into());
            }
        }
        self.submit(encode_finish_pack(number, length, &topic_bytes)).await?;
        tracing::debug!(group = %self.group.id, number, %from, %to, records, bytes = length, "pack written");
        Ok(())
    }

    /// The state of the packs; `None` if there are neither packs nor tiered topics.
    fn report(&self, work: &Work) -> Option<TierGroup> {
        let waiting = work.starts.values().filter(|start| start.must_go_since_ms.is_some());
        let waiting_since_ms =
            waiting.clone().map(|start| start.stored_ms).filter(|stored_ms| *stored_ms > 0).min();
        let since_ms = waiting.filter_map(|start| start.must_go_since_ms).min();
        let waited_ms = since_ms.map_or(0, |since_ms| clock::now_ms().saturating_sub(since_ms));
        Some(TierGroup {
            waiting_since_ms,
            overdue_ms: waited_ms.saturating_sub(LATE_AFTER.as_millis() as u64),
            uploaded_ms: work.uploaded_ms,
            fault: work.fault.clone(),
            shared_notice: work.objects.are_kept().then(|| self.notice_address()),
            ..packs_of(self.group, self.duties.router.id)?
        })
    }
}
