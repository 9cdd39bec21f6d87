//! Takes a backup of a running cluster: see [`crate::backup`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::access::{Broker, ClientError};
use doctor::cluster_view::{ClusterView, GroupView};
use indicatif::ProgressBar;
use proto::admin;
use proto::admin::CopyMark;
use proto::admin::copy_response::{End, Snapshot, Stretch};
use terminal::exit::Failure;
use terminal::target::ADMIN_TIMEOUT;

use super::copy::{GroupCopy, Wanted, failure, is_outrun};
use super::manifest::{FileEntry, GroupEntry, Mark, hex};
use super::unfinished::{LOG_PART_BYTES, Saved, Unfinished, log_part_name};
use super::{Destination, Pace};

/// Maximum rounds of copying the log before the snapshot is created. Each round has less to copy.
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
    let (cluster, view) = status(entry).await?;
    check_leaders(&view)?;
    let mut backup = Unfinished::begin(&place, &cluster).await?;
    let there = &mut backup.files;
    let mut saving = Saving { entry, view, place: &place, pace, bar, there, sent_bytes: 0, kept_bytes: 0 };
    let groups = saving.all_groups().await?;
    let Saving { view, sent_bytes, kept_bytes, .. } = saving;
    let saved = backup.complete(view.nodes.len(), groups, Vec::new()).await?;
    Ok(Saved { sent_bytes, kept_bytes, ..saved })
}

/// The name of the cluster, and its status.
async fn status(broker: &Broker) -> Result<(String, ClusterView), Failure> {
    let request = broker.headers.request(admin::ClusterStatusRequest {}, ADMIN_TIMEOUT);
    let status = broker.answer(broker.admin().cluster_status(request).await)?;
    Ok((status.cluster.clone(), ClusterView::from(status)))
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
    place: &'a Destination,
    pace: Pace,
    bar: &'a ProgressBar,
    /// Complete files at the destination. The manifest may not need all of them.
    there: &'a mut BTreeMap<String, u64>,
    sent_bytes: u64,
    kept_bytes: u64,
}

impl Saving<'_> {
    /// Copies the broker groups, then `meta`, until its catalog has exactly these groups: see [`crate::backup`].
    async fn all_groups(&mut self) -> Result<Vec<GroupEntry>, Failure> {
        let mut copied: Vec<GroupEntry> = Vec::new();
        for _ in 0..TRIES {
            let mut wanted: Vec<GroupView> = broker_groups(&self.view).cloned().collect();
            copied.retain(|entry| wanted.iter().any(|group| group.name == entry.name));
            wanted.retain(|group| copied.iter().all(|entry| entry.name != group.name));
            for group in &wanted {
                copied.push(self.group(group).await?.0);
            }
            let meta = self.view.groups.iter().find(|group| group.name == META).cloned();
            let no_meta = "the cluster status has no group meta, so there is no catalog to copy";
            let meta = meta.ok_or_else(|| Failure::Failed(no_meta.to_owned()))?;
            let (meta, source) = self.group(&meta).await?;
            // This node's catalog is at least as new as the copy.
            self.view = status(&source).await?.1;
            let listed: BTreeSet<&String> = broker_groups(&self.view).map(|group| &group.name).collect();
            if listed == copied.iter().map(|entry| &entry.name).collect() {
                copied.push(meta);
                return Ok(copied);
            }
            tracing::info!("the broker groups have changed: copying the new ones, and meta again");
        }
        Err(Failure::Failed("broker groups were added or given up all the time".to_owned())
            .advise("repeat the command to continue"))
    }

    /// Copies a group. Also returns the node that it came from.
    async fn group(&mut self, group: &GroupView) -> Result<(GroupEntry, Broker), Failure> {
        let (mut tries, kept_bytes) = (1, self.kept_bytes);
        loop {
            self.kept_bytes = kept_bytes;
            self.bar.set_message(group.name.clone());
            let (copy, stretch) = self.source(group).await?;
            let source = copy.broker().clone();
            match self.copy_group(group, copy, stretch).await? {
                Ok(entry) => return Ok((entry, source)),
                Err(error) if (is_outrun(&error) || error.is_connection()) && tries < TRIES => {
                    tracing::info!(group = group.name, %error, "the copy ended early: starting again with what it has");
                    tries += 1;
                }
                Err(error) if is_outrun(&error) => {
                    let text = "retention deletes messages faster than they are copied";
                    return Err(Failure::Failed(format!("{}: {text} ({error})", group.name))
                        .advise("raise --rate, or retention.max_age_ms"));
                }
                Err(error) => return Err(failure(&group.name, error)),
            }
        }
    }

    /// Chooses the node to copy from: a follower if possible, because leaders are busier.
    async fn source(&self, group: &GroupView) -> Result<(GroupCopy, Stretch), Failure> {
        // The node asks a quorum for the entry that it must have. Older versions do not, so they get the newest known one.
        let now = status(self.entry).await.ok();
        let known = now.iter().flat_map(|(_, view)| &view.groups).find(|known| known.name == group.name);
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

    /// Copies a group. The outer error is from the destination, the inner one from the node.
    async fn copy_group(
        &mut self,
        group: &GroupView,
        mut copy: GroupCopy,
        stretch: Stretch,
    ) -> Result<Result<GroupEntry, ClientError>, Failure> {
        let mut log = LogParts::new(&group.name, &stretch);
        let mut end = stretch.clone();
        for _ in 0..LOG_ROUNDS {
            self.bar.inc_length(end.end.saturating_sub(log.announced));
            log.announced = log.announced.max(end.end);
            // Only complete parts: an incomplete one would have to be copied again after it has grown.
            while log.boundary() <= end.end {
                match self.log_part(&mut copy, &mut log, index_of(end.last)).await? {
                    Ok(()) => {}
                    Err(error) => return Ok(Err(error)),
                }
            }
            end = match copy.range().await {
                Ok(now) if now.end < log.boundary() => break,
                Ok(now) => now,
                Err(error) => return Ok(Err(error)),
            };
        }
        let snapshot = match copy.snapshot().await {
            Ok(snapshot) => snapshot,
            Err(error) => return Ok(Err(error)),
        };
        self.bar.inc_length(snapshot.log_end.saturating_sub(log.announced));
        while log.next <= index_of(snapshot.last) {
            match self.log_part(&mut copy, &mut log, index_of(snapshot.last)).await? {
                Ok(()) => {}
                Err(error) => return Ok(Err(error)),
            }
        }
        let tables = match self.tables(&group.name, &mut copy, &snapshot).await? {
            Ok(tables) => tables,
            Err(error) => return Ok(Err(error)),
        };
        let mut meta = self.place.writer(&format!("groups/{}/meta", group.name))?;
        meta.write(&snapshot.meta).await?;
        Ok(Ok(GroupEntry {
            name: group.name.clone(),
            node: stretch.node,
            behind: stretch.behind.map(mark_of),
            at: stretch.at,
            applied: mark_of(snapshot.last.unwrap_or_default()),
            end: snapshot.log_end,
            log: log.parts,
            meta: meta.finish().await?,
            tables,
        }))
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
                    self.kept_bytes += length;
                    self.bar.inc(length);
                    return Ok(Ok((found, end)));
                }
            }
        }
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
