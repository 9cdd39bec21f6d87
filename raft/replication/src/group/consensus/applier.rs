//! openraft's interface to the state machine: applies committed frames, and returns their outcomes.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use futures::{Stream, StreamExt};
use machine::limits::LITE_QUEUES_FROM;
use machine::names::RaftGroupId;
use machine::{Effects, FrameContext, Replica};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine};
use store::commit_log::{CommitLog, EntryId, Frame, FrameKind};
use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::snapshot::{Snapshot as Stored, SnapshotDirs};
use tokio::sync::watch;

use crate::group::consensus::log_store::{LogStore, completion, flushed};
use crate::group::consensus::membership;
use crate::group::consensus::types::{
    Answer, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, log_id_of_applied,
};
use crate::group::counters::Counters;
use crate::group::fault::Faults;
use crate::group::snapshot::{Builder, rebuild, snapshot_out};
use crate::group::traced::ApplyTimes;
use crate::group::wakers::Wakers;

/// Applies committed frames to a replica, and manages its snapshots.
pub(crate) struct Applier {
    replica: Arc<Mutex<Replica>>,
    durable: watch::Receiver<Option<u64>>,
    wakers: Arc<Wakers>,
    counters: Arc<Counters>,
    catalog: Option<watch::Sender<Arc<machine::catalog::Catalog>>>,
    installer: SnapshotInstaller,
    /// The last index that the log has durably noted as committed. Only `meta` keeps it up to date.
    noted: Option<u64>,
}

/// Installs snapshots: replaces the tables of a replica.
#[derive(Clone)]
pub(crate) struct SnapshotInstaller {
    pub group: RaftGroupId,
    pub dirs: SnapshotDirs,
    /// Memory of the tables.
    pub memory_bytes: usize,
    /// The log, which has every applied entry. `None` only in openraft's test suite.
    pub log: Option<CommitLog>,
    /// The directory of the Raft group and the store of its log, to end a rebuild.
    pub rebuilt: Option<(PathBuf, LogStore)>,
    /// Receives the faults of the tables. `None` only in tests.
    pub faults: Option<Arc<Faults>>,
}

impl Applier {
    /// `catalog` is set only for `meta`.
    pub(crate) fn new(
        replica: Arc<Mutex<Replica>>,
        durable: watch::Receiver<Option<u64>>,
        (wakers, counters): (Arc<Wakers>, Arc<Counters>),
        catalog: Option<watch::Sender<Arc<machine::catalog::Catalog>>>,
        installer: SnapshotInstaller,
    ) -> Applier {
        let noted = installer.log.as_ref().and_then(CommitLog::committed).map(|entry| entry.index);
        Applier { replica, durable, wakers, counters, catalog, installer, noted }
    }

    /// Rule R1: waits until an entry is durable on this node. openraft lets a leader commit and apply an entry before
    /// its own disk has it. After a power failure the tables could then be ahead of the log.
    async fn until_durable(&mut self, index: u64) -> io::Result<()> {
        if planted(PlantedBug::ApplyBeforeDurable) {
            return Ok(());
        }
        self.durable
            .wait_for(|durable| durable.is_some_and(|durable| durable >= index))
            .await
            .map(|_| ())
            .map_err(|_| io::Error::other("the log's writer has stopped"))
    }

    /// Rule R12: waits until a start would apply this frame of `meta` again. A node serves from its catalog before it has a
    /// leader. Without the note it would forget its last changes in a crash, such as a new consumer group or a revocation.
    async fn until_noted(&mut self, frame: &Frame) -> io::Result<()> {
        let (Some(log), Some(_)) = (&self.installer.log, &self.catalog) else { return Ok(()) };
        if frame.kind != FrameKind::Commands || self.noted >= Some(frame.index) {
            return Ok(());
        }
        log.save_committed(EntryId { term: frame.term, leader: frame.leader, index: frame.index });
        // One note covers all entries that are committed by now.
        let committed = log.committed().map(|entry| entry.index);
        let (done, receiver) = completion();
        log.sync_committed(done);
        flushed(receiver).await?;
        self.noted = committed;
        Ok(())
    }

    fn apply_frame(&self, frame: &Frame) -> io::Result<Answer> {
        // Only frames with commands need a position.
        let position = match (frame.position(), frame.kind) {
            (Some(position), _) => position,
            (None, FrameKind::Blank | FrameKind::Membership) => LogPosition::default(),
            (None, FrameKind::Commands) => {
                return Err(io::Error::other(format!("frame {} has no position", frame.index)));
            }
        };
        let context = FrameContext {
            index: frame.index,
            term: frame.term,
            leader: frame.leader,
            position,
            log_time_ms: frame.log_time_ms,
        };
        let mut replica = self.replica.lock().unwrap_or_else(PoisonError::into_inner);
        match frame.kind {
            FrameKind::Blank => replica.apply_blank(context).map_err(io::Error::other)?,
            FrameKind::Membership => {
                replica.apply_membership(context, &frame.body).map_err(io::Error::other)?;
            }
            FrameKind::Commands => {
                let applied = replica.apply(context, &frame.body).map_err(io::Error::other)?;
                self.counters.applied(&context, &applied.effects);
                self.follow_up(&replica, &applied.effects);
                return Ok(Answer { outcomes: applied.outcomes, times: None });
            }
        }
        Ok(Answer::default())
    }

    /// Wakes polls and publishes the catalog. Must run after the tables have the frame.
    fn follow_up(&self, replica: &Replica, effects: &Effects) {
        let mut last = None;
        // In ascending order, so the queues of a topic are consecutive.
        for queue in &effects.ready {
            if queue.number >= LITE_QUEUES_FROM {
                if let Some(name_hash) = replica.broker().lite_name(*queue) {
                    self.wakers.wake_lite(queue.topic, name_hash);
                }
                continue;
            }
            if last.replace(queue.topic) != Some(queue.topic) {
                self.wakers.wake(queue.topic);
            }
        }
        for consumer in &effects.freed {
            self.wakers.free(*consumer);
        }
        if effects.waiting_changed {
            self.wakers.waiting().notify_waiters();
        }
        if let (Some(sender), true) = (&self.catalog, effects.catalog_changed) {
            sender.send_replace(replica.catalog());
        }
    }
}

impl RaftStateMachine<TypeConfig> for Applier {
    type SnapshotData = Stored;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let replica = self.replica.lock().unwrap_or_else(PoisonError::into_inner);
        let applied = replica.applied().map(|entry| log_id_of_applied(&entry));
        let membership = match replica.membership() {
            None => StoredMembership::default(),
            Some((entry, bytes)) => {
                let members = membership::decode(&bytes).map_err(io::Error::other)?;
                StoredMembership::new(Some(log_id_of_applied(&entry)), members)
            }
        };
        Ok((applied, membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let frame = entry.into_frame();
            let traced = responder.is_some() && self.counters.traced_frames.load(Ordering::Relaxed) > 0;
            let committed = traced.then(Instant::now);
            self.until_durable(frame.index).await?;
            self.until_noted(&frame).await?;
            let mut answer = self.apply_frame(&frame)?;
            self.counters.applied_index.store(frame.index, Ordering::Release);
            if let Some(position) = frame.position() {
                let id = EntryId { term: frame.term, leader: frame.leader, index: frame.index };
                let end = LogPosition(position.0 + frame.encoded_len());
                *self.counters.applied_end.lock().unwrap_or_else(PoisonError::into_inner) = Some((id, end));
            }
            answer.times = committed.map(|committed| ApplyTimes { committed, applied: Instant::now() });
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            replica: self.replica.clone(),
            dirs: self.installer.dirs.clone(),
            log: self.installer.log.clone(),
        }
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMeta, snapshot: Stored) -> io::Result<()> {
        let (installer, replica) = (self.installer.clone(), self.replica.clone());
        let installed = crate::platform::spawn_blocking(move || installer.install(&snapshot, &replica)).await;
        installed.map_err(io::Error::other)??;
        if let Some(sender) = &self.catalog {
            let replica = self.replica.lock().unwrap_or_else(PoisonError::into_inner);
            sender.send_replace(replica.catalog());
        }
        self.wakers.wake_all();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot<Stored>>> {
        self.installer.dirs.current().map(snapshot_out).transpose()
    }
}

impl SnapshotInstaller {
    /// Replaces the replica's tables by those of a snapshot. The log must reach the end of the snapshot.
    fn install(&self, snapshot: &Stored, replica: &Mutex<Replica>) -> io::Result<()> {
        let last = snapshot.meta().last;
        let entry = EntryId { term: last.term, leader: last.leader, index: last.index };
        if let Some(log) = &self.log {
            // The tables must not be ahead of the log (rule R1), and the log must have the records that they refer to.
            let held = log.entry_id(last.index).map_err(io::Error::other)?;
            if held != Some(entry) {
                let reason = format!("expected {entry:?} in the log, got {held:?}: snapshot not installed");
                return Err(io::Error::other(reason));
            }
        }
        let kept = self.dirs.adopt(snapshot).map_err(io::Error::other)?;
        let tables = self.dirs.install(&kept).map_err(io::Error::other)?;
        let fresh = Replica::open(self.group, &tables, self.memory_bytes).map_err(io::Error::other)?;
        if let Some(faults) = &self.faults {
            faults.watch(fresh.tables());
        }
        let before = std::mem::replace(&mut *replica.lock().unwrap_or_else(PoisonError::into_inner), fresh);
        before.retire();
        if let Some(log) = &self.log {
            log.save_committed(entry);
        }
        if let Some((dir, store)) = self.rebuilt.as_ref().filter(|(_, store)| store.is_rebuilding()) {
            // The log and the tables fit together again.
            rebuild::done(dir)?;
            store.end_rebuild();
        }
        tracing::info!(group = %self.group, index = last.index, "snapshot installed");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::names::RaftGroupId;

    use super::*;
    use crate::group::consensus::entry::Entry;

    #[tokio::test]
    async fn r1_nothing_is_applied_before_it_is_durable_here() {
        let dir = tempfile::tempdir().expect("a directory");
        let dirs = SnapshotDirs::open(dir.path()).expect("a place for snapshots");
        let tables = dirs.tables().expect("a place for tables");
        let replica = Replica::open(RaftGroupId(1), &tables, 8 << 20).expect("the tables open");
        let replica = Arc::new(Mutex::new(replica));
        let (sender, durable) = watch::channel(None);
        let installer = SnapshotInstaller {
            group: RaftGroupId(1),
            dirs,
            memory_bytes: 8 << 20,
            log: None,
            rebuilt: None,
            faults: None,
        };
        let mut applier = Applier::new(replica.clone(), durable, Default::default(), None, installer);
        let entry = Entry::of(Frame::new(FrameKind::Blank, 0, 1, 1, 0, 0, Bytes::new())).expect("an entry");
        let mut applying = Box::pin(applier.apply(futures::stream::iter([Ok((entry, None))])));
        for _ in 0..100 {
            assert!(futures::poll!(&mut applying).is_pending(), "a committed entry waits for its fsync");
            tokio::task::yield_now().await;
        }
        assert_eq!(replica.lock().expect("nobody panicked").applied(), None);
        sender.send_replace(Some(0));
        applying.await.expect("applied");
        assert_eq!(replica.lock().expect("nobody panicked").applied().map(|entry| entry.index), Some(0));
    }
}
