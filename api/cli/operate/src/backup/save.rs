//! Takes a backup of a running cluster: see [`crate::backup`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::access::{Broker, ClientError};
use doctor::cluster_view::{ClusterView, GroupView};
use indicatif::ProgressBar;
use machine::features::FeatureLevel;
use proto::admin;
use proto::admin::CopyMark;
use proto::admin::copy_response::{End, Snapshot, Stretch};
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::note;

use super::copy::{GroupCopy, Wanted, failure, failure_of_call, is_outrun};
use super::manifest::{FileEntry, GroupEntry, Mark, hex};
use super::unfinished::{LOG_PART_BYTES, Saved, Unfinished, log_part_name};
use super::{Destination, Pace};

/// Rounds of copying the logs before the snapshots are created. Each round has less to copy.
const LOG_ROUNDS: usize = 3;
/// Maximum attempts to copy a group, if its node stops or retention deletes parts of the log meanwhile.
const TRIES: usize = 3;
const META: &str = "meta";

/// Takes a backup of the cluster of the node `entry`.
///
/// # Errors
/// Nothing was changed, or the backup is incomplete: the same command continues it.
pub async fn save(
    entry: &Broker,
    place: Destination,
    pace: Pace,
    bar: &ProgressBar,
) -> Result<Saved, Failure> {
    let (cluster, view, level) = status(entry).await?;
    check_leaders(&view)?;
    let mut backup = Unfinished::begin(&place, &cluster).await?;
    let there = &mut backup.files;
    let mut saving =
        Saving { entry, view, level, place: &place, pace, bar, there, sent_bytes: 0, kept: BTreeMap::new() };
    let groups = saving.all_groups().await?;
    let Saving { view, level, sent_bytes, kept, .. } = saving;
    let kept_bytes = groups.iter().flat_map(GroupEntry::files).filter_map(|file| kept.get(&file.name)).sum();
    if level < FeatureLevel::BACKUP_CUT && broker_groups(&view).count() > 1 {
        note(&format!(
            "warning: at feature level {level} the broker groups are copied one after the other, so a restore can skip messages \
             that consumers retried or passed on meanwhile. Raise the level: see `ledgermq cluster feature-level`"
        ));
    }
    let saved = backup.complete((view.nodes.len(), level), groups, Vec::new()).await?;
    Ok(Saved { sent_bytes, kept_bytes, ..saved })
}

/// The name of the cluster, its status and its feature level.
async fn status(broker: &Broker) -> Result<(String, ClusterView, FeatureLevel), Failure> {
    let status = ask!(broker.cluster_status(admin::ClusterStatusRequest {})).map_err(failure_of_call)?;
    let level = FeatureLevel::of_wire(status.feature_level);
    Ok((status.cluster.clone(), ClusterView::from(status), level))
}

/// Without a leader, no replica of a group knows whether it has all that was acknowledged.
fn check_leaders(view: &ClusterView) -> Result<(), Failure> {
    const STOPPED: &str =
        "stop an intact node, and back it up with `ledgermq cluster backup DEST --data DIR`";
    let leaderless = view.groups.iter().filter(|group| group.leader.is_none());
    let Some(name) = leaderless.map(|group| &group.name).min_by_key(|name| *name != META) else {
        return Ok(());
    };
    let way_out = match name == META {
        true => format!(
            "If a majority is lost for good, {STOPPED}, or continue from it with `ledgermq cluster recover`"
        ),
        false => format!(
            "If a majority of its replicas is lost for good, {STOPPED}. If all are, `ledgermq cluster give-up {name}` lets the \
             cluster continue without it"
        ),
    };
    Err(Failure::Failed(format!("{name} has no leader, so its last committed entry is unknown."))
        .advise(format!("Check `ledgermq cluster status`, and try again. {way_out}")))
}

fn broker_groups(view: &ClusterView) -> impl Iterator<Item = &GroupView> {
    view.groups.iter().filter(|group| group.name != META)
}

struct Saving<'a> {
    entry: &'a Broker,
    view: ClusterView,
    level: FeatureLevel,
    place: &'a Destination,
    pace: Pace,
    bar: &'a ProgressBar,
    /// Complete files at the destination. The manifest may not need all of them.
    there: &'a mut BTreeMap<String, u64>,
    sent_bytes: u64,
    /// The files that did not have to be copied, with their lengths.
    kept: BTreeMap<String, u64>,
}

/// A replica that is being copied.
struct Source {
    copy: GroupCopy,
    /// The range of its log at the start.
    start: Stretch,
    /// The complete parts of its log. Every attempt can use them.
    log: LogParts,
}

/// The reason why an attempt ended early.
enum Interrupted {
    /// The node with the replica of this Raft group has failed.
    Source(String, ClientError),
    /// The cluster has other Raft groups or another feature level than before.
    Changed,
    /// Another attempt would not help.
    Failed(Failure),
}

impl From<Failure> for Interrupted {
    fn from(failure: Failure) -> Interrupted {
        Interrupted::Failed(failure)
    }
}

fn at_source(group: &str) -> impl FnOnce(ClientError) -> Interrupted {
    move |error| Interrupted::Source(group.to_owned(), error)
}

fn names(view: &ClusterView) -> BTreeSet<&String> {
    broker_groups(view).map(|group| &group.name).collect()
}

impl Saving<'_> {
    /// Copies all Raft groups. If one fails, the next attempt continues with the logs of the others.
    async fn all_groups(&mut self) -> Result<Vec<GroupEntry>, Failure> {
        let (mut sources, mut failures, mut changes) = (Vec::new(), BTreeMap::new(), 0);
        while changes < TRIES {
            match self.attempt(&mut sources).await {
                Ok(groups) => return Ok(groups),
                Err(Interrupted::Failed(failure)) => return Err(failure),
                Err(Interrupted::Changed) => changes += 1,
                Err(Interrupted::Source(group, error)) => {
                    sources.retain(|source| source.log.group != group);
                    let tries = failures.entry(group.clone()).or_insert(0);
                    *tries += 1;
                    if *tries == TRIES && is_outrun(&error) {
                        let text = "retention deletes messages faster than they are copied";
                        return Err(Failure::Failed(format!("{group}: {text} ({error})"))
                            .advise("raise --rate, or retention.max_age_ms"));
                    }
                    if *tries == TRIES || !(is_outrun(&error) || error.is_connection()) {
                        return Err(failure(&group, error));
                    }
                    tracing::info!(group, %error, "the copy ended early: starting again with what it has");
                }
            }
            let wanted = names(&self.view);
            sources.retain(|source| wanted.contains(&source.log.group));
        }
        Err(Failure::Failed("broker groups were added or given up all the time".to_owned())
            .advise("repeat the command to continue"))
    }

    /// The steps of [`crate::backup`]. `sources` has the broker groups that an earlier attempt has begun.
    async fn attempt(&mut self, sources: &mut Vec<Source>) -> Result<Vec<GroupEntry>, Interrupted> {
        for group in broker_groups(&self.view).cloned().collect::<Vec<_>>() {
            if sources.iter().all(|source| source.log.group != group.name) {
                let mut source = self.open(&group).await?;
                self.whole_parts(&mut source).await?;
                sources.push(source);
            }
        }
        for _ in 1..LOG_ROUNDS {
            for source in sources.iter_mut() {
                self.whole_parts(source).await?;
            }
        }
        let mut snapshots = Vec::new();
        for source in sources.iter_mut() {
            snapshots.push(source.copy.snapshot().await.map_err(at_source(&source.log.group))?);
        }
        let meta = self.view.groups.iter().find(|group| group.name == META);
        let no_meta = "the cluster status has no group meta, so there is no catalog to copy";
        let mut meta = self.open(meta.ok_or_else(|| Failure::Failed(no_meta.to_owned()))?).await?;
        snapshots.push(meta.copy.snapshot().await.map_err(at_source(META))?);
        let ends = self.ends(sources, &mut meta, &snapshots).await?;
        sources.push(meta);
        // All logs come first: retention does not wait for them.
        let mut logs = Vec::new();
        for (source, last) in sources.iter_mut().zip(ends) {
            logs.push(self.rest_of_log(source, last).await?);
        }
        let mut groups = Vec::new();
        for ((source, snapshot), log) in sources.iter_mut().zip(&snapshots).zip(logs) {
            groups.push(self.finish(source, snapshot, log).await?);
        }
        Ok(groups)
    }

    /// The last entry of each log in the backup, with the position after it. That of `meta` is the last.
    async fn ends(
        &mut self,
        brokers: &mut [Source],
        meta: &mut Source,
        snapshots: &[Snapshot],
    ) -> Result<Vec<(Option<CopyMark>, u64)>, Interrupted> {
        let mut ends: Vec<_> = snapshots.iter().map(|snapshot| (snapshot.last, snapshot.log_end)).collect();
        // A retired broker group has no leader for a cut.
        self.check_unchanged(meta).await?;
        if self.level >= FeatureLevel::BACKUP_CUT {
            let groups = brokers.iter().chain([&*meta]).map(|source| source.log.group.clone()).collect();
            let cut = meta.copy.cut(groups).await.map_err(at_source(META))?;
            for ((source, last), end) in brokers.iter_mut().chain([&mut *meta]).zip(cut).zip(&mut ends) {
                let range = source.copy.range(Some(last)).await.map_err(at_source(&source.log.group))?;
                *end = (range.last, range.end);
            }
            self.check_unchanged(meta).await?;
        }
        Ok(ends)
    }

    /// Asks the node that `meta` is copied from: its catalog is at least as new as the copy.
    async fn check_unchanged(&mut self, meta: &mut Source) -> Result<(), Interrupted> {
        let (_, view, level) = status(meta.copy.broker()).await?;
        let is_same = names(&view) == names(&self.view) && level == self.level;
        (self.view, self.level) = (view, level);
        if is_same { Ok(()) } else { Err(Interrupted::Changed) }
    }

    async fn open(&self, group: &GroupView) -> Result<Source, Failure> {
        let (copy, start) = self.source(group).await?;
        Ok(Source { copy, log: LogParts::new(&group.name, &start), start })
    }

    /// Chooses the node to copy from: a follower if possible, because leaders are busier.
    async fn source(&self, group: &GroupView) -> Result<(GroupCopy, Stretch), Failure> {
        // The node asks a quorum for the entry that it must have. Older versions do not, so they get the newest known one.
        let now = status(self.entry).await.ok();
        let known = now.iter().flat_map(|(_, view, _)| &view.groups).find(|known| known.name == group.name);
        let at_least = known.map_or(0, |known| known.committed).max(group.committed);
        let mut last = None;
        for node in sources(&self.view, group) {
            let broker = match node.parse() {
                Ok(endpoint) => Broker::connect(endpoint, self.entry.headers.clone()).await,
                Err(_) => continue,
            };
            let begun = match broker {
                Ok(broker) => GroupCopy::begin(&broker, &group.name, at_least).await,
                Err(error) => Err(error),
            };
            match begun {
                Ok(begun) => return Ok(begun),
                Err(error) => {
                    tracing::info!(group = group.name, node, %error, "cannot copy from this node: trying the next one");
                    last = Some(error);
                }
            }
        }
        // The nodes' addresses may be unreachable from here. Then copy from the node that the user named.
        match GroupCopy::begin(self.entry, &group.name, at_least).await {
            Ok(begun) => Ok(begun),
            Err(error) => Err(failure(&group.name, last.unwrap_or(error))),
        }
    }

    /// Copies only complete parts of a log: an incomplete one would have to be copied again after it has grown.
    async fn whole_parts(&mut self, source: &mut Source) -> Result<(), Interrupted> {
        let Source { copy, log, .. } = source;
        let range = copy.range(None).await.map_err(at_source(&log.group))?;
        self.announce(log, range.end);
        while log.boundary() <= range.end {
            self.log_part(copy, log, index_of(range.last)).await?.map_err(at_source(&log.group))?;
        }
        Ok(())
    }

    /// Copies a log up to its last entry in the backup. Returns all its parts, and that entry.
    async fn rest_of_log(
        &mut self,
        source: &mut Source,
        (last, end): (Option<CopyMark>, u64),
    ) -> Result<(LogParts, Mark), Interrupted> {
        self.announce(&mut source.log, end);
        let mut log = source.log.clone();
        while log.next <= index_of(last) {
            self.log_part(&mut source.copy, &mut log, index_of(last))
                .await?
                .map_err(at_source(&log.group))?;
        }
        Ok((log, mark_of(last.unwrap_or_default())))
    }

    /// Adds a log up to the position `end` to the progress bar.
    fn announce(&self, log: &mut LogParts, end: u64) {
        self.bar.set_message(log.group.clone());
        self.bar.inc_length(end.saturating_sub(log.announced));
        log.announced = log.announced.max(end);
    }

    /// Copies the snapshot of a group whose log is complete.
    async fn finish(
        &mut self,
        source: &mut Source,
        snapshot: &Snapshot,
        (log, applied): (LogParts, Mark),
    ) -> Result<GroupEntry, Interrupted> {
        let name = log.group;
        self.bar.set_message(name.clone());
        let tables = self.tables(&name, &mut source.copy, snapshot).await?.map_err(at_source(&name))?;
        let mut meta = self.place.writer(&format!("groups/{name}/meta"))?;
        meta.write(&snapshot.meta).await?;
        Ok(GroupEntry {
            name,
            node: source.start.node,
            behind: source.start.behind.map(mark_of),
            at: source.start.at,
            applied,
            end: log.position,
            log: log.parts,
            meta: meta.finish().await?,
            tables,
        })
    }

    async fn log_part(
        &mut self,
        copy: &mut GroupCopy,
        log: &mut LogParts,
        to: u64,
    ) -> Result<Result<(), ClientError>, Failure> {
        let wanted = Wanted::Frames { from: log.next, to, before: log.boundary() };
        let name = log_part_name(&log.group, log.position);
        match self.file(copy, &name, wanted).await? {
            Err(error) => Ok(Err(error)),
            Ok((part, end)) => {
                log.parts.push(part);
                (log.next, log.position) = (end.next, end.next_position);
                Ok(Ok(()))
            }
        }
    }

    async fn tables(
        &mut self,
        group: &str,
        copy: &mut GroupCopy,
        snapshot: &Snapshot,
    ) -> Result<Result<Vec<FileEntry>, ClientError>, Failure> {
        self.bar.inc_length(snapshot.files.iter().map(|file| file.length).sum());
        let mut tables = Vec::new();
        for (number, file) in snapshot.files.iter().enumerate() {
            let name = format!("groups/{group}/tables/{}", file.name);
            match self.file(copy, &name, Wanted::File(number as u32)).await? {
                Ok((part, _)) => tables.push(part),
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(tables))
    }

    /// Copies one file to the destination, unless the same file is there already.
    async fn file(
        &mut self,
        copy: &mut GroupCopy,
        name: &str,
        wanted: Wanted,
    ) -> Result<Result<(FileEntry, End), ClientError>, Failure> {
        if let Some(length) = self.there.get(name).copied() {
            let end = match copy.checksum(wanted).await {
                Ok(end) => end,
                Err(error) => return Ok(Err(error)),
            };
            if end.length == length {
                let found = self.place.check(name, |_| ()).await?;
                if found.sha256 == hex(&end.sha256) {
                    self.kept.insert(name.to_owned(), length);
                    self.bar.inc(length);
                    return Ok(Ok((found, end)));
                }
            }
        }
        self.kept.remove(name);
        copy.want(wanted).await;
        let mut writer = self.place.writer(name)?;
        let end = loop {
            match copy.part().await {
                Err(error) => return Ok(Err(error)),
                Ok(Err(end)) => break end,
                Ok(Ok(bytes)) => {
                    self.take(&bytes).await;
                    writer.write(&bytes).await?;
                }
            }
        };
        let written = writer.finish().await?;
        if written.sha256 != hex(&end.sha256) || written.length != end.length {
            let text = format!("{name}: the copy differs from the original");
            return Err(Failure::Failed(text).advise("run the backup again"));
        }
        self.there.insert(name.to_owned(), written.length);
        Ok(Ok((written, end)))
    }

    async fn take(&mut self, bytes: &Bytes) {
        let length = bytes.len() as u64;
        self.pace.spend(length).await;
        self.sent_bytes += length;
        self.bar.inc(length);
    }
}

/// The copied parts of a log, and where to continue.
#[derive(Clone)]
struct LogParts {
    group: String,
    next: u64,
    position: u64,
    /// The position up to which the progress bar includes the log.
    announced: u64,
    parts: Vec<FileEntry>,
}

impl LogParts {
    fn new(group: &str, stretch: &Stretch) -> LogParts {
        let next = stretch.behind.map_or(0, |behind| behind.index + 1);
        let (position, announced) = (stretch.at, stretch.at);
        LogParts { group: group.to_owned(), next, position, announced, parts: Vec::new() }
    }

    /// The next part starts behind this position.
    fn boundary(&self) -> u64 {
        (self.position / LOG_PART_BYTES + 1) * LOG_PART_BYTES
    }
}

/// The addresses of the live nodes with a replica: followers first, then learners, then the leader.
fn sources(view: &ClusterView, group: &GroupView) -> Vec<String> {
    const BY_ROLE: [&str; 3] = ["follower", "learner", "leader"];
    let of_role = |role: &'static str| group.replicas.iter().filter(move |replica| replica.role == role);
    let replicas = BY_ROLE.into_iter().flat_map(of_role);
    let address = |id: u64| view.nodes.iter().find(|node| node.id == id && node.alive);
    replicas.filter_map(|replica| address(replica.node)).map(|node| node.grpc.clone()).collect()
}

fn mark_of(mark: CopyMark) -> Mark {
    Mark { term: mark.term, leader: mark.leader, index: mark.index }
}

fn index_of(mark: Option<CopyMark>) -> u64 {
    mark.map_or(0, |mark| mark.index)
}
