//! A replica of one Raft group on this node: its log, its tables and its part in Raft.

mod answers;
pub mod coming;
pub(crate) mod confirm;
pub(crate) mod consensus;
pub mod contact;
pub mod counters;
pub mod damage;
pub(crate) mod fault;
mod heartbeats;
pub mod history;
mod in_flight;
mod leadership;
pub mod members;
mod moved;
mod open_checks;
mod open_error;
mod pause;
pub mod propose;
pub mod rejoin;
mod riding;
pub mod snapshot;
pub mod sole_voter;
pub mod sql_verdicts;
pub mod stall;
pub mod state;
pub(crate) mod traced;
pub mod wakers;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};
use machine::catalog::Catalog;
use machine::names::{NodeId, RaftGroupId};
use machine::{MachineFailure, Replica};
use openraft::async_runtime::WatchReceiver;
use openraft::{Config, Raft, SnapshotPolicy};
use store::commit_log::{CommitLog, EntryId, LogIdentity, LogOptions};
use store::disk::Disk;
use store::limits::SEGMENT_BYTES_MIN;
use store::position::LogPosition;
use store::snapshot::{Snapshot as Stored, SnapshotDirs};
use store::tables::{TableDigest, TableStore};
use tokio::sync::watch;

use crate::failure::Failure;
use crate::group::confirm::ReadIndex;
use crate::group::consensus::acknowledged::Acknowledged;
use crate::group::consensus::applier::{Applier, SnapshotInstaller};
use crate::group::consensus::log_store::LogStore;
use crate::group::consensus::network::NetworkFactory;
use crate::group::consensus::types::TypeConfig;
use crate::group::contact::Contact;
use crate::group::counters::{Counters, SyncClock};
use crate::group::fault::Faults;
use crate::group::open_checks::{check_log_has_applied, check_tables_have_purged, is_empty, prepare};
use crate::group::open_error::{OpenFault, Remedy};
use crate::group::propose::Proposer;
use crate::group::rejoin::RecoveryState;
use crate::group::snapshot::Builder;
use crate::group::snapshot::pace::Pace;
use crate::group::sql_verdicts::SqlVerdicts;
use crate::group::stall::Stall;
use crate::group::wakers::Wakers;
use crate::latest::Latest;
use crate::limits::ELECTION_SPREAD_PERCENT;
use crate::peers::pool::PeerPool;
use crate::platform;

pub use crate::group::consensus::membership::encode_voters;
pub use crate::group::open_error::GroupOpenError;

/// Timing and sizes of a Raft group.
#[derive(Clone, Debug)]
pub struct GroupTuning {
    /// Interval of a leader's heartbeats while answers are missing.
    pub heartbeat: Duration,
    /// Followers wait for 1.5 times this duration, then campaign after another 1 to 1.5 times.
    pub election_timeout: Duration,
    /// Size of a log segment.
    pub segment_bytes: u64,
    /// Size of the log's end that stays in memory.
    pub tail_cache_bytes: usize,
    /// Memory of the tables: cache and memtables together.
    pub table_memory_bytes: usize,
}

impl GroupTuning {
    /// Interval of a leader's heartbeats while a quorum answers them. The leader's lease outlasts three of them.
    pub fn resting_heartbeat(&self) -> Duration {
        self.heartbeat.max(self.election_timeout * 2 / 5)
    }
}

/// The parts of a node that its Raft groups need.
#[derive(Clone)]
pub struct GroupSetup {
    /// The Raft group.
    pub id: RaftGroupId,
    /// This node.
    pub node: NodeId,
    /// The cluster's name.
    pub cluster: String,
    /// The data directory of the node.
    pub data: PathBuf,
    /// The disk for the log.
    pub disk: Arc<dyn Disk>,
    /// Timing and sizes.
    pub tuning: GroupTuning,
    /// The connections to the other nodes.
    pub peers: PeerPool,
    /// The rate limit for snapshots that this node sends.
    pub snapshot_pace: Arc<Pace>,
    /// Notified when the disk fails: the node must stop.
    pub failure: Failure,
    /// Receives the catalog from `meta`.
    pub catalog: Option<watch::Sender<Arc<Catalog>>>,
    /// The catalog, as far as this node has applied it.
    pub known: watch::Receiver<Arc<Catalog>>,
}

/// A question whose answer can change while a replica runs.
type Question = Box<dyn Fn() -> bool + Send + Sync>;

impl GroupSetup {
    fn dir(&self) -> PathBuf {
        self.data.join("groups").join(self.id.to_string())
    }

    fn faults(&self, dir: &Path, is_only_voter: Arc<OnceLock<Question>>) -> Faults {
        let is_only_holder = self.is_only_holder();
        Faults {
            group: self.id,
            node: self.node,
            data: self.data.clone(),
            dir: dir.to_owned(),
            is_sole: Box::new(move || is_only_holder() || is_only_voter.get().is_some_and(|ask| ask())),
            failure: self.failure.clone(),
            met: OnceLock::new(),
        }
    }

    /// Returns a function that tells whether no other node has a replica of the Raft group at that moment. Nodes join
    /// and leave.
    fn is_only_holder(&self) -> Question {
        let (group, node) = (self.id, self.node);
        let (peers, known) = (self.peers.clone(), self.known.clone());
        Box::new(move || match known.latest().placements.get(&group) {
            Some(placement) => placement.iter().all(|holder| *holder == node),
            None => peers.ids().is_empty(),
        })
    }
}

/// This node's replica of a Raft group, while it runs: its log, its part in Raft, and its state machine. Cheap to clone.
#[derive(Clone)]
pub struct Group {
    /// The Raft group.
    pub id: RaftGroupId,
    /// The directory with all of its files.
    pub dir: PathBuf,
    // Private, and behind functions that are not generic: so openraft is compiled in this crate only.
    raft: Raft<TypeConfig, Applier>,
    /// Its log.
    pub store: LogStore,
    /// Appends commands to the log.
    pub proposer: Proposer,
    /// Wakes the long polls of its clients.
    pub wakers: Arc<Wakers>,
    /// Its counters.
    pub counters: Arc<Counters>,
    sql_verdicts: Arc<SqlVerdicts>,
    /// Whether it lost its data and must not vote yet.
    pub recovery: Arc<RecoveryState>,
    /// What it has heard from its leader.
    pub contact: Arc<Contact>,
    peers: PeerPool,
    faults: Arc<Faults>,
    /// Whether it moved to another node: see `moved.rs`.
    moved: Arc<AtomicBool>,
    /// Whether its disk is stalled and another node leads.
    pub stall: Arc<Stall>,
    read_index: Arc<ReadIndex>,
    /// Its snapshots.
    pub dirs: SnapshotDirs,
    /// Locked while a snapshot is received: one at a time.
    receiving: Arc<tokio::sync::Mutex<()>>,
    /// Locked while the replica is copied for a backup: one at a time.
    pub copying: Arc<tokio::sync::Mutex<()>>,
    // A mutex, because apply and the leader's reads use the same state machine. Never locked across an await.
    replica: Arc<Mutex<Replica>>,
}

impl Group {
    /// Opens the data on disk and starts Raft.
    ///
    /// # Errors
    /// If the log or the tables are damaged, belong to another node, or do not fit together.
    #[inline(never)]
    pub fn open(setup: GroupSetup) -> BoxFuture<'static, Result<Group, GroupOpenError>> {
        let (group, node, data, disk) = (setup.id, setup.node, setup.data.clone(), setup.disk.clone());
        let (dir, is_only_holder) = (setup.dir(), setup.is_only_holder());
        Box::pin(async move {
            let opened = Group::open_replica(setup).await;
            opened.map_err(|fault| {
                let is_sole = is_only_holder() || sole_voter::is_only_voter(disk, &dir, node);
                let remedy = Remedy { group, node, data, is_sole };
                GroupOpenError { fault: Box::new(fault), remedy }
            })
        })
    }

    async fn open_replica(setup: GroupSetup) -> Result<Group, OpenFault> {
        let id = setup.id;
        let dir = setup.dir();
        let has_started_over = prepare(&setup, &dir)?;
        let log = open_log(&setup, &dir.join("log"))?;
        let snapshots = |source| OpenFault::Snapshots { group: id, source };
        let dirs = SnapshotDirs::open(&dir).map_err(snapshots)?;
        let tables = dirs.tables().map_err(snapshots)?;
        let memory_bytes = setup.tuning.table_memory_bytes;
        let replica = Replica::open(id, &tables, memory_bytes)
            .map_err(|source| OpenFault::Tables { group: id, source })?;
        check_log_has_applied(id, &log, &replica, &dirs)?;
        check_tables_have_purged(id, &log, &replica, &dirs)?;
        // After a crash the log may have noted less than the tables have applied. It must refuse to truncate these, too.
        if let Some(applied) = replica.applied() {
            log.save_committed(EntryId { term: applied.term, leader: applied.leader, index: applied.index });
        }
        if is_empty(&log, &replica, &dirs) {
            rejoin::note_empty(&dir).map_err(|source| OpenFault::Unnoted { group: id, source })?;
        }
        let failure = setup.failure.clone();
        log.on_failure(Box::new(move |reason| failure.tell(format!("the log of {id} failed: {reason}"))));
        let is_only_voter = Arc::<OnceLock<Question>>::default();
        let faults = Arc::new(setup.faults(&dir, is_only_voter.clone()));
        let of_log = faults.clone();
        log.on_disk_fault(Box::new(move |error| of_log.tell(error)));
        faults.watch(replica.tables());
        if let Some(catalog) = &setup.catalog {
            catalog.send_replace(replica.catalog());
        }
        let last_log_time_ms = replica.log_time_ms();
        let replica = Arc::new(Mutex::new(replica));
        let wakers = Arc::new(Wakers::default());
        let counters = Arc::new(Counters::of(setup.node));
        log.measure_syncs(Box::new(SyncClock(counters.syncs.clone())));
        let store = LogStore::new(log);
        let installer = SnapshotInstaller {
            group: id,
            dirs: dirs.clone(),
            memory_bytes,
            log: Some(store.log().clone()),
            rebuilt: Some((dir.clone(), store.clone())),
            faults: Some(faults.clone()),
        };
        let applier = Applier::new(
            replica.clone(),
            store.durable(),
            (wakers.clone(), counters.clone()),
            setup.catalog,
            installer,
        );
        let read_index = Arc::<ReadIndex>::default();
        let acknowledged = Arc::<Acknowledged>::default();
        let network = NetworkFactory {
            group: id,
            peers: setup.peers.clone(),
            log: store.log().clone(),
            faults: faults.clone(),
            pace: setup.snapshot_pace,
            read_index: read_index.clone(),
            acknowledged: acknowledged.clone(),
        };
        let recovery = Arc::new(RecoveryState::noted(&dir));
        if has_started_over {
            recovery.note_loss();
        }
        let config = raft_config(&setup.cluster, &setup.tuning)
            .map_err(|reason| OpenFault::Consensus { group: id, reason })?;
        let raft = Raft::new(setup.node.0, Arc::new(config), network, store.clone(), applier).await.map_err(
            |error| match faults.met.get() {
                Some(damage) => OpenFault::Damaged { group: id, damage: damage.clone() },
                None => OpenFault::Consensus { group: id, reason: error.to_string() },
            },
        )?;
        let (metrics, node, own_dir) = (raft.server_metrics(), setup.node.0, dir.clone());
        let _ = is_only_voter.set(Box::new(move || {
            // Cloned, because a borrow blocks Raft.
            let membership = metrics.borrow_watched().membership_config.clone();
            let voters: Vec<u64> = membership.membership().voter_ids().collect();
            voters == [node] && !sole_voter::is_incomplete(&own_dir)
        }));
        let first_term = raft.metrics().borrow_watched().current_term;
        counters.opened(first_term);
        let _ = acknowledged.raft.set(raft.clone());
        let stall = Arc::<Stall>::default();
        let frame_bytes_max = store.log().frame_bytes_max();
        let to = (id, raft.clone(), counters.clone());
        let proposer =
            Proposer::start(to, (stall.clone(), wakers.clone()), last_log_time_ms, frame_bytes_max);
        Ok(Group {
            id,
            dir,
            raft,
            store,
            proposer,
            wakers,
            counters,
            sql_verdicts: Arc::default(),
            recovery,
            contact: Arc::default(),
            peers: setup.peers,
            faults,
            moved: Arc::default(),
            stall,
            read_index,
            dirs,
            receiving: Arc::default(),
            copying: Arc::default(),
            replica,
        })
    }

    /// Locks the state machine, for a read or a flush.
    pub fn replica(&self) -> MutexGuard<'_, Replica> {
        self.replica.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The leader, as far as this replica knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader.map(NodeId)
    }

    /// Whether at least `log_bytes` of the log were applied since the last snapshot. May block on the disk.
    pub fn snapshot_is_due(&self, log_bytes: u64) -> bool {
        let log = self.store.log();
        let snapshot = self.dirs.current();
        let covered = snapshot.as_ref().map_or(LogPosition::default(), |snapshot| snapshot.meta().log_end);
        let grown = |end: LogPosition| end.0.saturating_sub(covered.0) >= log_bytes;
        if !grown(log.pointers().next_position) {
            return false;
        }
        let Some(applied) = self.replica().applied() else { return false };
        // A snapshot contains only applied entries.
        let applied = log.frames(applied.index..applied.index + 1, 0);
        applied.ok().and_then(|frames| frames.first()?.position()).is_some_and(grown)
    }

    /// A separate snapshot for a copy of this replica. It is deleted with its last handle. Blocks.
    ///
    /// # Errors
    /// If the disk fails, or no entry is applied.
    pub fn snapshot_apart(&self) -> std::io::Result<Stored> {
        let (replica, log) = (self.replica.clone(), Some(self.store.log().clone()));
        Builder { replica, dirs: self.dirs.clone(), log }.build_apart()
    }

    /// Rule R2: the last entry that may be purged. The snapshot covers it, the tables have applied it durably, and it
    /// is not among the last `kept` entries before these two.
    pub fn purge_limit(&self, kept: u64) -> Option<u64> {
        let snapshot = self.dirs.current()?.meta().last.index;
        let durable = self.replica().durability().durable_applied()?;
        snapshot.min(durable).checked_sub(kept)
    }

    /// The applied index and a checksum over all rows at that index (rule R4). The replica continues to apply
    /// entries. Returns `None` when `wanted` returns false because no caller waits any longer. Blocks on the disk.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn digest(
        &self,
        wanted: &mut dyn FnMut() -> bool,
    ) -> Result<Option<(u64, TableDigest)>, MachineFailure> {
        let replica = self.replica();
        let (applied, tables) = (replica.applied().map_or(0, |entry| entry.index), replica.tables().clone());
        // Locked until the rows at that index are fixed, whatever is applied afterwards.
        let mut replica = Some(replica);
        let digest = tables.digest_while(&mut || drop(replica.take()), wanted)?;
        Ok(digest.map(|digest| (applied, digest)))
    }

    /// Rule R8: whether this replica leads and has applied an entry of its own term.
    pub fn serves(&self, node: NodeId) -> bool {
        self.serving_term(node).is_some()
    }

    /// The term in which this replica serves: see [`Group::serves`].
    pub fn serving_term(&self, node: NodeId) -> Option<u64> {
        if self.stall.successor().is_some() || self.has_moved() {
            return None;
        }
        let metrics = self.raft.server_metrics();
        // Raft must not wait for its metrics while this waits for the replica.
        let term = {
            let metrics = metrics.borrow_watched();
            (metrics.current_leader == Some(node.0)).then_some(metrics.vote.leader_id.term)?
        };
        let applied = self.replica().applied()?;
        (applied.term == term && applied.leader == node.0).then_some(term)
    }

    /// Whether a quorum confirms that this replica still leads in this term: see `confirm.rs`. The caller must know the
    /// term from before it read the tables or the membership.
    #[inline(never)]
    pub fn still_leads(&self, term: u64) -> BoxFuture<'_, bool> {
        let leads: BoxFuture<'_, bool> = Box::pin(self.read_index.still_leads(&self.raft, term));
        // openraft's core cannot answer while the disk is stalled.
        let stalls: BoxFuture<'_, ()> = Box::pin(self.stall.begins());
        Box::pin(async move {
            match select(leads, stalls).await {
                Either::Left((leads, _)) => leads,
                Either::Right(_) => false,
            }
        })
    }
}

fn open_log(setup: &GroupSetup, dir: &Path) -> Result<CommitLog, OpenFault> {
    let identity = LogIdentity { cluster: setup.cluster.clone(), node: setup.node.0, group: setup.id.0 };
    let options = LogOptions {
        segment_bytes: match setup.id {
            // It grows by a few records a day, and each segment is allocated as a whole, together with the next one.
            RaftGroupId::META => setup.tuning.segment_bytes.min(SEGMENT_BYTES_MIN),
            _ => setup.tuning.segment_bytes,
        },
        tail_cache_bytes: setup.tuning.tail_cache_bytes,
        ..LogOptions::default()
    };
    platform::open_log(setup.disk.clone(), dir, identity, options)
        .map_err(|source| OpenFault::Log { group: setup.id, source })
}

fn raft_config(cluster: &str, tuning: &GroupTuning) -> Result<Config, String> {
    let election_ms = tuning.election_timeout.as_millis() as u64;
    let election_ms_max = election_ms * ELECTION_SPREAD_PERCENT / 100;
    let config = Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: tuning.heartbeat.as_millis() as u64,
        election_timeout_min: election_ms,
        election_timeout_max: election_ms_max,
        enable_pre_vote: Some(true),
        quorum_loss_probe_interval: Some(election_ms * 5),
        // A restarted leader does not know what other nodes did meanwhile, so it asks for votes.
        enable_leader_restore: Some(false),
        // The node decides when a replica may campaign: see `Group::campaign_if_allowed`.
        enable_elect: false,
        // This node triggers snapshots and purges itself (`raft/src/duties/tick.rs`). A lagging follower gets entries as long
        // as the log has them.
        snapshot_policy: SnapshotPolicy::Never,
        replication_lag_threshold: u64::MAX,
        max_in_snapshot_log_to_keep: u64::MAX,
        broadcast_submitted_on_append: Some(true),
        ..Config::default()
    };
    config.validate().map_err(|error| error.to_string())
}
