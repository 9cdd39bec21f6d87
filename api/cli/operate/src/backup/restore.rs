//! Creates data directories from a backup: see [`raft::restore`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use config::Options;
use futures::StreamExt;
use indicatif::ProgressBar;
use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use raft::node::StartError;
use raft::restore::{GroupRestore, Restore, RestoreError, RestoreTarget};
use serde::Serialize;
use sha2::{Digest, Sha256};
use store::commit_log::EntryId;
use store::position::LogPosition;
use terminal::exit::Failure;

use super::Destination;
use super::manifest::{BEGUN, FileEntry, GroupEntry, MANIFEST, Manifest, Mark, hex};
use super::restore_seed::node_options;
use super::restore_warnings::warn;

/// The configuration of a node whose data directory is created.
pub struct Target<'a>(pub &'a Options);

/// The result of a restore.
#[derive(Clone, Debug, Serialize)]
pub struct Restored {
    /// The location of the backup.
    pub from: String,
    /// The name of the cluster in the backup.
    pub of_cluster: String,
    /// The name of the restored cluster.
    pub cluster: String,
    /// When the backup was completed, in milliseconds since 1970.
    pub taken_unix_ms: u64,
    /// The new data directories.
    pub data: Vec<String>,
    /// The Raft groups, with the index of the last entry of each.
    pub groups: Vec<(String, u64)>,
    /// Number of files in the backup.
    pub files: usize,
    /// Total bytes of these files.
    pub bytes: u64,
    /// What the backup lacks, one sentence each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// Duration in milliseconds.
    pub took_ms: u64,
}

/// Reads the manifest of the backup. Also returns its checksum, which identifies the backup.
///
/// # Errors
/// There is no backup, it is incomplete, or it cannot be used.
pub(super) async fn manifest(place: &Destination) -> Result<(Manifest, String), Failure> {
    match place.get(MANIFEST).await? {
        Some(bytes) => match Manifest::decode(&bytes) {
            Ok(manifest) => Ok((manifest, hex(&Sha256::digest(&bytes)))),
            Err(error) => Err(Failure::Failed(format!("{place}: {error}"))),
        },
        None if place.get(BEGUN).await?.is_some() => Err(Failure::Failed(format!(
            "the backup in {place} is incomplete: it has no {MANIFEST}, which is written last. Nothing was changed."
        ))
        .advise(format!("To complete it while the cluster still runs, use `ledgermq cluster backup {place}`"))),
        None => Err(Failure::Nothing(format!("there is no backup in {place}"))),
    }
}

/// Creates the data directories of `targets`. The whole backup is read and checked before anything is written.
///
/// # Errors
/// Nothing was changed, except for locks and new directories.
pub async fn restore(
    place: &Destination,
    targets: &[Target<'_>],
    bar: &dyn Fn(u64, &str) -> ProgressBar,
) -> Result<Restored, Failure> {
    let took = Instant::now();
    let (manifest, checksum) = manifest(place).await?;
    let mut nodes = Vec::new();
    for Target(options) in targets {
        fits(&manifest, options)?;
        let mut node = node_options(options)?;
        node.fit_segments_to_disk(group_ids(&manifest));
        nodes.push(node);
    }
    let restores: Vec<Restore> = targets
        .iter()
        .zip(&nodes)
        .map(|(Target(options), node)| {
            Restore::begin(target_of(options, node.tuning.segment_bytes)).map_err(failure)
        })
        .collect::<Result<_, Failure>>()?;
    fill(place, &manifest, &restores, targets, bar).await?;
    for (restore, node) in restores.into_iter().zip(&nodes) {
        restore.finish_member(node, &checksum, &group_ids(&manifest)).map_err(failure)?;
    }
    Ok(report(place, &manifest, targets, took))
}

/// Checks the whole backup, then writes its Raft groups into these directories, and warns of risks at their first start.
///
/// # Errors
/// The backup is damaged, or a disk fails.
pub(super) async fn fill(
    place: &Destination,
    manifest: &Manifest,
    restores: &[Restore],
    targets: &[Target<'_>],
    bar: &dyn Fn(u64, &str) -> ProgressBar,
) -> Result<(), Failure> {
    let checking = bar(manifest.bytes(), "checking");
    for file in manifest.groups.iter().flat_map(GroupEntry::files) {
        check(place, file, &checking).await?;
    }
    checking.finish_and_clear();
    restores.iter().try_for_each(Restore::clear).map_err(failure)?;
    let writing = bar(manifest.bytes(), "restoring");
    let mut catalog = None;
    for group in &manifest.groups {
        catalog = restore_group(place, group, manifest.least_level(), restores, &writing).await?.or(catalog);
    }
    writing.finish_and_clear();
    if let Some(catalog) = catalog {
        warn(&catalog, manifest.finished_unix_ms, targets);
    }
    Ok(())
}

/// The result of a restore that began at `took`.
pub(super) fn report(
    place: &Destination,
    manifest: &Manifest,
    targets: &[Target<'_>],
    took: Instant,
) -> Restored {
    Restored {
        from: place.to_string(),
        of_cluster: manifest.cluster.clone(),
        cluster: targets.first().map(|Target(options)| options.cluster.name.clone()).unwrap_or_default(),
        taken_unix_ms: manifest.finished_unix_ms,
        data: targets.iter().map(|Target(options)| options.node.data.display().to_string()).collect(),
        groups: manifest.groups.iter().map(|group| (group.name.clone(), group.applied.index)).collect(),
        files: manifest.groups.iter().flat_map(GroupEntry::files).count(),
        bytes: manifest.bytes(),
        missing: manifest.missing.clone(),
        took_ms: took.elapsed().as_millis() as u64,
    }
}

/// The number of nodes and of broker groups in a backup.
///
/// # Errors
/// See [`restore`].
pub async fn shape(place: &Destination) -> Result<(u32, u32), Failure> {
    let (manifest, _) = manifest(place).await?;
    Ok((manifest.nodes, broker_groups(&manifest)))
}

/// The Raft groups of a backup. Those that the cluster gave up leave gaps in the numbers.
pub(super) fn group_ids(manifest: &Manifest) -> BTreeSet<RaftGroupId> {
    manifest.groups.iter().filter_map(|group| RaftGroupId::parse(&group.name)).collect()
}

/// The highest number of a broker group.
fn broker_groups(manifest: &Manifest) -> u32 {
    group_ids(manifest).last().map_or(0, |group| group.0)
}

fn fits(manifest: &Manifest, options: &Options) -> Result<(), Failure> {
    let held = broker_groups(manifest);
    let wanted = options.cluster.broker_groups;
    match held == wanted {
        true => Ok(()),
        false => Err(Failure::Usage(format!(
            "the backup has {held} broker groups, but cluster.broker_groups is {wanted} for node {}",
            options.node_id()
        ))
        .advise(format!("set it to {held} in its configuration"))),
    }
}

fn target_of(options: &Options, segment_bytes: u64) -> RestoreTarget {
    RestoreTarget {
        cluster: options.cluster.name.clone(),
        node: NodeId(options.node_id()),
        members: options.members().into_iter().map(|member| (NodeId(member.id), member.peer)).collect(),
        data: options.node.data.clone(),
        segment_bytes,
    }
}

async fn check(place: &Destination, file: &FileEntry, bar: &ProgressBar) -> Result<(), Failure> {
    let found = place.check(&file.name, |bytes| bar.inc(bytes)).await?;
    same(place, file, &found)
}

fn same(place: &Destination, file: &FileEntry, found: &FileEntry) -> Result<(), Failure> {
    match found == file {
        true => Ok(()),
        false => Err(Failure::Failed(format!(
            "{place}/{} is damaged: it has {} bytes with SHA-256 {}, expected {} bytes with {}. Nothing was restored",
            file.name, found.length, found.sha256, file.length, file.sha256
        ))
        .advise("use another backup")),
    }
}

/// Returns the catalog if the Raft group is `meta`.
async fn restore_group(
    place: &Destination,
    group: &GroupEntry,
    level: FeatureLevel,
    restores: &[Restore],
    bar: &ProgressBar,
) -> Result<Option<Arc<Catalog>>, Failure> {
    let id = RaftGroupId::parse(&group.name)
        .ok_or_else(|| Failure::Failed(format!("the backup has a group {}: invalid name", group.name)))?;
    let (behind, at) = (group.behind.map(log_mark), LogPosition(group.at));
    let mut made: Vec<GroupRestore> =
        restores.iter().map(|it| it.group(id, behind, at)).collect::<Result<_, _>>().map_err(failure)?;
    for part in &group.log {
        each(place, part, bar, |_, bytes| made.iter_mut().try_for_each(|it| it.log_bytes(bytes))).await?;
    }
    for file in &group.tables {
        let name = file.name.rsplit('/').next().unwrap_or_default().to_owned();
        let put = |offset, bytes: &[u8]| made.iter().try_for_each(|it| it.file_part(&name, offset, bytes));
        each(place, file, bar, put).await?;
    }
    let mut meta = Vec::new();
    each(place, &group.meta, bar, |_, bytes| {
        meta.extend_from_slice(bytes);
        Ok(())
    })
    .await?;
    let finish = || -> Result<_, RestoreError> {
        let catalog =
            made.first().filter(|_| id == RaftGroupId::META).map(GroupRestore::catalog).transpose()?;
        made.into_iter().try_for_each(|it| it.finish(&meta, level))?;
        Ok(catalog)
    };
    tokio::task::block_in_place(finish).map_err(failure)
}

/// Calls `put` with the bytes of a file and their offset; for an empty file once. Fails if the file has changed since it
/// was checked.
async fn each(
    place: &Destination,
    file: &FileEntry,
    bar: &ProgressBar,
    mut put: impl FnMut(u64, &[u8]) -> Result<(), RestoreError>,
) -> Result<(), Failure> {
    let mut bytes = place.open(&file.name).await?;
    let (mut sha256, mut offset) = (Sha256::new(), 0);
    while let Some(part) = bytes.next().await {
        let part = part?;
        sha256.update(&part);
        tokio::task::block_in_place(|| put(offset, &part)).map_err(failure)?;
        offset += part.len() as u64;
        bar.inc(part.len() as u64);
    }
    if offset == 0 {
        put(0, &[]).map_err(failure)?;
    }
    let found = FileEntry { name: file.name.clone(), length: offset, sha256: hex(&sha256.finalize()) };
    same(place, file, &found)
}

fn log_mark(mark: Mark) -> EntryId {
    EntryId { term: mark.term, leader: mark.leader, index: mark.index }
}

pub(super) fn failure(error: RestoreError) -> Failure {
    match &error {
        RestoreError::Io { path, source } => Failure::io(format!("use {}", path.display()), source),
        RestoreError::NotEmpty { .. }
        | RestoreError::NoSeed(_)
        | RestoreError::Data(StartError::Options(_)) => Failure::Usage(error.to_string()),
        _ => Failure::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_an_id_is_the_only_member() {
        let target = target_of(&Options::default(), 0);
        assert_eq!(target.members.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [target.node]);
        assert_eq!(target.node, NodeId(1));
    }
}
