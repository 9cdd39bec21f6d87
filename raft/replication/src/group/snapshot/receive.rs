//! Receives snapshots.
//!
//! Frames go into the log as they arrive, before openraft knows of them. They are committed, so openraft would get
//! the same ones anyway (see `LogStore::append_missing`). The checkpoint goes into a directory of its own. When the
//! log durably reaches the end of the snapshot and the checkpoint is complete, openraft installs it. A failure before
//! that changes nothing, except that the log has more committed entries.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use machine::names::NodeId;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use proto::peer;
use proto::peer::snapshot_chunk::Part;
use proto::peer::snapshot_refusal::Kind;
use store::commit_log::{EntryId, Frame};
use store::position::LogPosition;
use store::snapshot::{SnapshotError, SnapshotMeta, Unfinished};
use store::tables::applied::Membership;
use thiserror::Error;
use tonic::Streaming;

use crate::group::Group;
use crate::group::consensus::convert::{log_id_in, log_id_out, vote_in, vote_out};
use crate::group::consensus::entry::Entry;
use crate::group::consensus::log_store::{AppendError, completion, flushed};
use crate::group::consensus::types::{TypeConfig, Vote, entry_id_of, log_id_of};
use crate::group::history::frame_hash;
use crate::group::rejoin::Leadership;
use crate::group::snapshot::rebuild;
use crate::group::snapshot::rebuild::LogStart;
use crate::group::snapshot::{applied_id_of, snapshot_out};
use crate::limits::SNAPSHOT_FILES_MAX;

/// The reason why a snapshot was not accepted.
#[derive(Debug, Error)]
pub enum ReceiveError {
    /// The sender is not the leader any longer.
    #[error("there is a newer leader")]
    HigherVote(Vote),
    /// The snapshot is for another node or Raft group.
    #[error("{0}")]
    WrongTarget(String),
    /// Another snapshot is being received.
    #[error("another snapshot of this group is being received")]
    Busy,
    /// The received data differs from the sent data.
    #[error("{0}")]
    Damaged(String),
    /// A part is missing or misplaced.
    #[error("{0}")]
    Malformed(String),
    /// The frames do not fit this replica's log.
    #[error("{0}")]
    Log(String),
    /// An operation on this node failed.
    #[error("{0}")]
    Failed(String),
}

impl ReceiveError {
    fn kind(&self) -> Kind {
        match self {
            ReceiveError::HigherVote(_) => Kind::Unspecified,
            ReceiveError::WrongTarget(_) => Kind::WrongTarget,
            ReceiveError::Busy => Kind::Busy,
            ReceiveError::Damaged(_) => Kind::Damaged,
            ReceiveError::Malformed(_) => Kind::Malformed,
            ReceiveError::Log(_) => Kind::Log,
            ReceiveError::Failed(_) => Kind::Failed,
        }
    }

    /// The error in the type of the peer protocol.
    pub fn refusal(&self) -> peer::SnapshotRefusal {
        peer::SnapshotRefusal { kind: self.kind().into(), reason: self.to_string() }
    }
}

fn malformed(reason: &str) -> ReceiveError {
    ReceiveError::Malformed(reason.to_owned())
}

fn failed(error: impl ToString) -> ReceiveError {
    ReceiveError::Failed(error.to_string())
}

fn not_written(error: SnapshotError) -> ReceiveError {
    match error {
        SnapshotError::Name { .. } => ReceiveError::Malformed(error.to_string()),
        other => failed(other),
    }
}

/// The last and the last committed entry of this replica's log.
pub fn stands(group: &Group) -> peer::SnapshotOfferResponse {
    let pointers = group.store.log().pointers();
    let id = |entry: EntryId| log_id_out(&log_id_of(&entry));
    peer::SnapshotOfferResponse {
        last: pointers.last.map(id),
        committed: pointers.committed.map(id),
        refusal: None,
    }
}

/// Receives and installs a snapshot. `header` is its first part.
#[inline(never)]
pub fn receive(
    group: &Group,
    header: peer::SnapshotHeader,
    parts: Streaming<peer::SnapshotChunk>,
) -> BoxFuture<'_, peer::SnapshotResponse> {
    Box::pin(async move {
        match take(group, header, parts).await {
            Ok(vote) | Err(ReceiveError::HigherVote(vote)) => {
                peer::SnapshotResponse { vote: Some(vote_out(&vote)), refusal: None }
            }
            Err(error) => {
                tracing::warn!(group = %group.id, %error, "snapshot rejected");
                peer::SnapshotResponse { vote: None, refusal: Some(error.refusal()) }
            }
        }
    })
}

async fn take(
    group: &Group,
    header: peer::SnapshotHeader,
    mut parts: Streaming<peer::SnapshotChunk>,
) -> Result<Vote, ReceiveError> {
    let _one = group.receiving.try_lock().map_err(|_| ReceiveError::Busy)?;
    let (vote, meta) = described(&header)?;
    if !group.recovery.may_follow(leadership(&vote)) {
        return Err(failed("this replica lost its vote, and does not know yet which leaders it may follow"));
    }
    tracing::info!(group = %group.id, index = meta.last.index, "receiving a snapshot");
    let dirs = group.dirs.clone();
    let staged = blocking(move || dirs.begin().map_err(failed)).await?;
    let mut intake =
        Intake { group, vote, meta, staged: Arc::new(staged), files: header.files, file: 0, offset: 0 };
    intake.follow_leader(None, Vec::new()).await?;
    for id in header.begins_behind.iter().chain(&header.last) {
        intake.check_history(entry_id_of(&log_id_in(id)))?;
    }
    if let Some(behind) = &header.begins_behind {
        let begins = LogStart { behind: entry_id_of(&log_id_in(behind)), at: LogPosition(header.begins_at) };
        intake.start_after(begins).await?;
    }
    loop {
        let part = parts.message().await.map_err(|status| failed(status.message()))?;
        match part.map(|chunk| chunk.part) {
            None => return intake.install().await,
            Some(Some(Part::Frames(frames))) => intake.frames(frames.frames).await?,
            Some(Some(Part::File(part))) => intake.file_part(part).await?,
            Some(Some(Part::Header(_))) => return Err(malformed("a second header")),
            Some(None) => return Err(malformed("expected a part with content")),
        }
    }
}

fn leadership(vote: &Vote) -> Leadership {
    Leadership { term: vote.leader_id.term, node: NodeId(vote.leader_id.node_id) }
}

/// The sender's vote, and the description of the snapshot.
fn described(header: &peer::SnapshotHeader) -> Result<(Vote, SnapshotMeta), ReceiveError> {
    let vote = vote_in(header.vote.as_ref()).map_err(|error| malformed(&error.to_string()))?;
    let last = header.last.as_ref().ok_or_else(|| malformed("expected the last entry of the snapshot"))?;
    // A leader cannot have a snapshot from a later term. Such a snapshot would stop openraft.
    let own_term = vote.leader_id.term == last.term && vote.leader_id.node_id == last.leader;
    if !vote.committed || !(last.term < vote.leader_id.term || own_term) {
        return Err(malformed("the snapshot's last entry does not fit its leader's term"));
    }
    if header.files.len() > SNAPSHOT_FILES_MAX {
        return Err(malformed("too many files"));
    }
    let membership = header
        .membership_id
        .as_ref()
        .map(|id| Membership { entry: applied_id_of(&log_id_in(id)), bytes: header.membership.to_vec() });
    let meta = SnapshotMeta {
        last: applied_id_of(&log_id_in(last)),
        log_end: LogPosition(header.log_end),
        membership,
    };
    Ok((vote, meta))
}

/// The received parts of a snapshot.
struct Intake<'a> {
    group: &'a Group,
    vote: Vote,
    meta: SnapshotMeta,
    staged: Arc<Unfinished>,
    files: Vec<peer::SnapshotFile>,
    /// The index of the next file, and the offset in it.
    file: usize,
    offset: u64,
}

impl Intake<'_> {
    /// Fails if this replica has committed another entry in the place of one of the sender's.
    fn check_history(&self, entry: EntryId) -> Result<(), ReceiveError> {
        match self.group.shares_history(leadership(&self.vote), std::iter::once(entry)) {
            true => Ok(()),
            false => Err(ReceiveError::Log("this replica has committed other entries".to_owned())),
        }
    }

    /// Appends like any leader. openraft checks the vote, and truncates entries that differ from the leader's log.
    async fn follow_leader(
        &self,
        previous: Option<EntryId>,
        entries: Vec<Entry>,
    ) -> Result<(), ReceiveError> {
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: self.vote,
            prev_log_id: previous.as_ref().map(log_id_of),
            // Committed entries would be applied, which is exactly what the snapshot avoids.
            leader_commit: None,
            entries,
        };
        match self.group.raft.append_entries(request).await {
            Ok(AppendEntriesResponse::Success | AppendEntriesResponse::PartialSuccess(_)) => Ok(()),
            Ok(AppendEntriesResponse::HigherVote(vote)) => Err(ReceiveError::HigherVote(vote)),
            Ok(AppendEntriesResponse::Conflict) => {
                Err(ReceiveError::Log("the frames do not continue this replica's log".to_owned()))
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Continues at the start of the sender's log, unless this replica's log reaches it: see [`rebuild`].
    async fn start_after(&self, begins: LogStart) -> Result<(), ReceiveError> {
        let LogStart { behind, at } = begins;
        let last = &self.meta.last;
        if behind.index > last.index || behind.term > last.term || at > self.meta.log_end {
            return Err(malformed("expected frames up to the snapshot, got later ones"));
        }
        let (log, store, dir) =
            (self.group.store.log().clone(), self.group.store.clone(), self.group.dir.clone());
        let (done, durable) = completion();
        self.group.recovery.note_loss();
        let begun = blocking(move || {
            let held = log.entry_id(behind.index).map_err(failed)?;
            if held == Some(behind) && rebuild::beginning(&log).is_none_or(|own| own.at <= at) {
                return Ok(false);
            }
            tracing::warn!(at = %at, "gap between this log and those of the peers: continuing where theirs start");
            store.begin_rebuild();
            rebuild::note(&dir, log.saved_vote()).map_err(failed)?;
            store.start_after(behind, at, done);
            Ok(true)
        })
        .await?;
        if begun { flushed(durable).await.map_err(failed) } else { Ok(()) }
    }

    /// Appends frames to the log. Returns when they are durable.
    async fn frames(&mut self, wire: Vec<Bytes>) -> Result<(), ReceiveError> {
        let (end, group, leader) = (self.meta.last.index, self.group.clone(), leadership(&self.vote));
        let mut due = blocking(move || {
            let frames = wire.into_iter().map(Frame::decode).collect::<Result<Vec<_>, _>>();
            let frames = frames.map_err(|error| ReceiveError::Damaged(error.to_string()))?;
            let known = |last: u64| {
                let known = frames.iter().take_while(move |frame| frame.index <= last);
                known.map(|frame| (frame.entry_id(), frame_hash(frame)))
            };
            match group.shares_frames(leader, known) {
                true => Ok(frames),
                false => {
                    Err(ReceiveError::Log("this replica has other entries with the same ids".to_owned()))
                }
            }
        })
        .await?;
        if due.iter().any(|frame| frame.index > end) {
            return Err(malformed("expected frames up to the snapshot, got a later one"));
        }
        loop {
            let store = self.group.store.clone();
            let (done, durable) = completion();
            // Frames, not segment files: each frame is checked, an interrupted transfer continues where it stopped, and
            // segments may begin at different positions on two replicas.
            let taken = blocking(move || Ok(store.append_missing(due, done))).await?;
            match taken {
                Ok(()) => return flushed(durable).await.map_err(failed),
                Err(AppendError::Differs { frame, rest }) => {
                    self.replace(*frame).await?;
                    due = rest;
                }
                // The entries before it have the same ids in both logs, but other lengths.
                Err(AppendError::Misplaced { index, due, at, position }) if index == due => {
                    let difference =
                        format!("its entry {index} begins at {position}, that of its leader at {at}");
                    self.group.keep_history(&difference);
                    return Err(ReceiveError::Log(difference));
                }
                Err(other) => return Err(ReceiveError::Log(other.to_string())),
            }
        }
    }

    /// The log has another entry there, which was never committed. openraft has to truncate it.
    async fn replace(&self, frame: Frame) -> Result<(), ReceiveError> {
        self.check_history(frame.entry_id())?;
        let log = self.group.store.log().clone();
        let before = frame.index.checked_sub(1);
        let previous = blocking(move || match before {
            None => Ok(None),
            Some(index) => log.entry_id(index).map_err(failed),
        })
        .await?;
        let entry = Entry::of(frame).map_err(|error| ReceiveError::Damaged(error.to_string()))?;
        self.follow_leader(previous, vec![entry]).await
    }

    async fn file_part(&mut self, part: peer::SnapshotFilePart) -> Result<(), ReceiveError> {
        self.pass_ended_files().await?;
        let file =
            self.files.get(self.file).ok_or_else(|| malformed("expected no more files, got another one"))?;
        let end = self.offset + part.data.len() as u64;
        if part.file as usize != self.file || part.data.is_empty() || end > file.length {
            return Err(malformed("expected the next part of a file, got another one"));
        }
        let (staged, name, offset) = (self.staged.clone(), file.name.clone(), self.offset);
        blocking(move || {
            if store::snapshot::checksum(&part.data) != part.crc32c {
                let reason = format!("{name}, byte {offset}: the part does not match its checksum");
                return Err(ReceiveError::Damaged(reason));
            }
            staged.write(&name, offset, &part.data).map_err(not_written)
        })
        .await?;
        self.offset = end;
        Ok(())
    }

    async fn pass_ended_files(&mut self) -> Result<(), ReceiveError> {
        while let Some(file) = self.files.get(self.file).filter(|file| file.length == self.offset) {
            if file.length == 0 {
                let (staged, name) = (self.staged.clone(), file.name.clone());
                blocking(move || staged.write(&name, 0, &[]).map_err(not_written)).await?;
            }
            self.file += 1;
            self.offset = 0;
        }
        Ok(())
    }

    /// Installs the snapshot after all parts have arrived.
    async fn install(mut self) -> Result<Vote, ReceiveError> {
        self.pass_ended_files().await?;
        if self.file < self.files.len() {
            return Err(malformed("the snapshot ends before its last file is complete"));
        }
        let (log, meta) = (self.group.store.log().clone(), self.meta.clone());
        let staged =
            Arc::into_inner(self.staged).ok_or_else(|| failed("the snapshot is still being written"))?;
        let stored = blocking(move || {
            let LogEnd { entry, end } = log_end(&log, meta.last.index)?;
            if applied_id_of(&log_id_of(&entry)) != meta.last || end != meta.log_end {
                let (index, due) = (entry.index, meta.log_end);
                return Err(ReceiveError::Log(format!(
                    "expected the end of entry {index} at {due}, got {end}"
                )));
            }
            staged.finish(meta).map_err(|error| ReceiveError::Damaged(error.to_string()))
        })
        .await?;
        let snapshot = snapshot_out(stored).map_err(|error| malformed(&error.to_string()))?;
        let installed = self.group.raft.install_full_snapshot(self.vote, snapshot).await;
        installed.map(|response| response.vote).map_err(failed)
    }
}

struct LogEnd {
    entry: EntryId,
    end: LogPosition,
}

/// An entry of the log, and the position after it.
fn log_end(log: &store::commit_log::CommitLog, index: u64) -> Result<LogEnd, ReceiveError> {
    let frames = log.frames(index..index + 1, 0).map_err(|error| ReceiveError::Log(error.to_string()))?;
    let placed = frames.first().and_then(|frame| Some((frame, frame.position()?)));
    let (frame, position) =
        placed.ok_or_else(|| ReceiveError::Log(format!("the log does not have entry {index}")))?;
    Ok(LogEnd { entry: frame.entry_id(), end: position + frame.encoded_len() })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReceiveError> + Send + 'static,
) -> Result<T, ReceiveError> {
    crate::platform::spawn_blocking(work).await.map_err(failed)?
}
