//! Takes a backup from the data directory of a stopped node: see [`raft::stopped`].

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use indicatif::ProgressBar;
use raft::stopped::{Replayed, StoppedNode};
use store::commit_log::EntryId;
use store::disk::{Disk, RealDisk};
use terminal::exit::Failure;
use tokio::sync::mpsc;
use tokio::task::{block_in_place, spawn_blocking};

use super::manifest::{FileEntry, GroupEntry, Mark};
use super::unfinished::{LOG_PART_BYTES, Saved, Unfinished, log_part_name};
use super::{Destination, Pace};
use crate::stopped::{failure, gap_lines};

/// Bytes of a file that are read at a time.
const PIECE_BYTES: usize = 1 << 20;
/// Pieces of a log that are read ahead of the destination.
const PIECES_AHEAD: usize = 4;

/// Consecutive frames of one part of a log, and the position of the first one.
type Piece = (u64, Vec<u8>);

/// Takes a backup of the node in `data`. Without `allow_missing` the node must have all of its cluster.
///
/// # Errors
/// Nothing was changed, or the backup is incomplete: the same command writes it again.
pub async fn save_stopped(
    data: &Path,
    allow_missing: bool,
    place: Destination,
    pace: Pace,
    bar: &ProgressBar,
) -> Result<Saved, Failure> {
    let (path, reading) = (data.to_owned(), bar.clone());
    let opened = spawn_blocking(move || {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        StoppedNode::open(&disk, &path, &mut |group| reading.set_message(format!("reading {group}")))
    });
    let mut node = opened.await.map_err(ended)?.map_err(failure)?;
    let gaps = node.gaps();
    let mut missing = gap_lines(&gaps);
    if !missing.is_empty() && !allow_missing {
        return Err(Failure::Failed(format!("node {} lacks {}.", node.id(), missing.join(", and ")))
            .advise("Use a node that has everything, or accept the gap with --allow-missing"));
    }
    // Only a warning, because the node's own data keeps these messages for a salvage.
    let topics = gaps.topics_with_unknown_queues.iter();
    missing
        .extend(topics.map(|topic| format!("the newest queues of {topic}, whose messages no consumer gets")));
    let topics = gaps.topics_with_unknown_changes.iter();
    missing.extend(topics.map(|topic| format!("the newest spread or change of type of {topic}")));
    block_in_place(|| node.close_gaps()).map_err(failure)?;
    let backup = Unfinished::begin(&place, node.cluster()).await?;
    let mut saving = Saving { node: Arc::new(node), place: &place, pace, bar, sent_bytes: 0 };
    let mut groups = Vec::new();
    for number in 0..saving.node.replicas().count() {
        groups.push(saving.group(number).await?);
    }
    let cluster = (saving.node.catalog().nodes.len(), saving.node.catalog().feature_level);
    let saved = backup.complete(cluster, groups, missing).await?;
    Ok(Saved { sent_bytes: saving.sent_bytes, ..saved })
}

struct Saving<'a> {
    node: Arc<StoppedNode>,
    place: &'a Destination,
    pace: Pace,
    bar: &'a ProgressBar,
    sent_bytes: u64,
}

fn replica(node: &StoppedNode, number: usize) -> &Replayed {
    node.replicas().nth(number).expect("the replicas were counted")
}

impl Saving<'_> {
    async fn group(&mut self, number: usize) -> Result<GroupEntry, Failure> {
        let node = self.node.clone();
        let (name, range) = (replica(&node, number).group().to_string(), replica(&node, number).range());
        self.bar.set_message(name.clone());
        self.bar.inc_length(range.end.bytes_since(range.at));
        let log = self.log(number, &name).await?;
        let read: u64 = log.iter().map(|part| part.length).sum();
        if range.at + read != range.end {
            return Err(unreadable(
                &name,
                format!("its log ends at {}, not at {}", range.at + read, range.end),
            ));
        }
        let snapshot = spawn_blocking(move || replica(&node, number).snapshot()).await.map_err(ended)?;
        let snapshot = snapshot.map_err(|reason| unreadable(&name, reason))?;
        let files = snapshot.files().map_err(|error| unreadable(&name, error))?;
        self.bar.inc_length(files.iter().map(|(_, length)| length).sum());
        let mut tables = Vec::new();
        for (file, length) in files {
            let mut writer = self.place.writer(&format!("groups/{name}/tables/{file}"))?;
            for offset in (0..length).step_by(PIECE_BYTES) {
                let wanted = (length - offset).min(PIECE_BYTES as u64) as usize;
                let bytes = block_in_place(|| snapshot.read(&file, offset, wanted));
                writer.write(&bytes.map_err(|error| unreadable(&name, error))?).await?;
                self.count(wanted).await;
            }
            tables.push(writer.finish().await?);
        }
        let mut meta = self.place.writer(&format!("groups/{name}/meta"))?;
        meta.write(&snapshot.meta().encode()).await?;
        Ok(GroupEntry {
            name,
            node: self.node.id().0,
            behind: range.behind.map(mark),
            at: range.at.0,
            applied: mark(range.last),
            end: range.end.0,
            log,
            meta: meta.finish().await?,
            tables,
        })
    }

    /// Copies a log, in the same parts as from a running node.
    async fn log(&mut self, number: usize, group: &str) -> Result<Vec<FileEntry>, Failure> {
        let (sender, mut pieces) = mpsc::channel(PIECES_AHEAD);
        let node = self.node.clone();
        let reader = spawn_blocking(move || read_pieces(replica(&node, number), &sender));
        let mut parts = Vec::new();
        let mut next = pieces.recv().await;
        while let Some((start, _)) = next {
            let mut writer = self.place.writer(&log_part_name(group, start))?;
            while let Some((_, bytes)) = next.take_if(|(at, _)| is_same_part(*at, start)) {
                writer.write(&bytes).await?;
                self.count(bytes.len()).await;
                next = pieces.recv().await;
            }
            parts.push(writer.finish().await?);
        }
        reader.await.map_err(ended)?.map_err(|reason| unreadable(group, reason))?;
        Ok(parts)
    }

    async fn count(&mut self, bytes: usize) {
        self.pace.spend(bytes as u64).await;
        self.sent_bytes += bytes as u64;
        self.bar.inc(bytes as u64);
    }
}

fn is_same_part(position: u64, other: u64) -> bool {
    position / LOG_PART_BYTES == other / LOG_PART_BYTES
}

/// Reads a log until its end, or until the receiver is dropped.
fn read_pieces(replica: &Replayed, sender: &mpsc::Sender<Piece>) -> Result<(), String> {
    let mut piece: Option<Piece> = None;
    replica.read_log(&mut |header, body| {
        let position = header.position.0;
        let is_full = |(at, bytes): &mut Piece| bytes.len() >= PIECE_BYTES || !is_same_part(*at, position);
        if piece.take_if(is_full).is_some_and(|full| sender.blocking_send(full).is_err()) {
            return ControlFlow::Break(());
        }
        let (_, bytes) = piece.get_or_insert_with(|| (position, Vec::new()));
        bytes.extend_from_slice(&header.encode());
        bytes.extend_from_slice(body);
        ControlFlow::Continue(())
    })?;
    if let Some(last) = piece {
        // Without a receiver the backup has failed already.
        let _ = sender.blocking_send(last);
    }
    Ok(())
}

fn mark(entry: EntryId) -> Mark {
    Mark { term: entry.term, leader: entry.leader, index: entry.index }
}

fn unreadable(group: &str, reason: impl std::fmt::Display) -> Failure {
    Failure::Failed(format!("the replica of {group} cannot be copied: {reason}. The backup is incomplete."))
        .advise("Use another node. If there is none, `ledgermq log salvage DIR --to FILE` copies every message that can be read")
}

fn ended(error: tokio::task::JoinError) -> Failure {
    Failure::Failed(format!("reading the data directory ended early: {error}"))
}
