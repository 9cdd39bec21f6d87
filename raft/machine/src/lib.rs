//! The deterministic state machines: [`Machine`] of a broker group, [`MetaMachine`] of `meta`.
//!
//! A machine applies the commands of a frame. It returns outcomes and effects, and writes one atomic batch of rows. Its
//! input is the commands, its tables and the log time (rule R4): no clock, no randomness, no local option. Its memory
//! is derived from the rows, so it can be opened from them at any time.
//!
//! A rejected command is an outcome ([`outcome::Outcome::Rejected`]). An error of the environment is a
//! [`MachineFailure`], and the node stops (rule R5).
//!
//! This crate also has the plain types that the machines share with the node and the edge: commands, requests, queries,
//! the catalog, SQL filters.

#[cfg(test)]
mod above_limits;
pub mod access;
mod after_damage;
mod broker;
pub mod by_name;
pub mod catalog;
pub mod command;
mod deliveries;
pub mod features;
pub mod filter;
pub mod hash;
mod key_times;
mod leftovers;
pub mod limits;
mod lite;
mod mapping;
mod messages;
mod meta;
pub mod mirrors;
pub mod names;
pub mod outcome;
mod progress;
pub mod query;
mod queue_state;
mod replica;
pub mod request;
mod request_error;
pub mod rules;
mod set_back;
pub mod settings;
pub mod tier;
mod waiting;

use std::path::Path;

use bytes::Bytes;
use store::position::LogPosition;
use store::tables::{TableError, TableStore};
use thiserror::Error;

use crate::command::CommandError;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::request::Resolution;

pub use after_damage::Discard;
pub use broker::Machine;
pub use deliveries::dead_letter::FoundDeadLetter;
pub use deliveries::isolation::AttemptLimit;
pub use deliveries::journal::JournalView;
pub use deliveries::lag::{CursorLag, MachineSizes};
pub use deliveries::read::{NextEntries, UnreadRange};
pub use deliveries::unfinished::Unfinished;
pub use deliveries::work::CursorWork;
pub use leftovers::{CatalogIds, InUse};
pub use lite::idle::IdleScan;
pub use messages::backlog::Backlog;
pub use messages::compaction::NewestOfKey;
pub use messages::find::Keyed;
pub use messages::outdated::{CompactionPlan, OutdatedSearch};
pub use messages::queue_starts::Age;
pub use messages::repeats::DedupWindows;
pub use messages::retention::ExpiredScan;
pub use messages::usage::QueueUsage;
pub use messages::view::{QueueView, Trimmed};
pub use meta::access::AccessAction;
pub use meta::give_up::Successor;
pub use meta::machine::{MetaAction, MetaCommand, MetaMachine};
pub use meta::nodes::{PlacementVersion, full_placement};
pub use meta::spread_steps::SpreadAction;
pub use mirrors::catalog::MirrorAction;
pub use mirrors::handover;
pub use progress::{Durability, Progress};
pub use replica::Replica;
pub use store::tables::applied::AppliedEntryId;
pub use store::tables::set_back::SetBacks;
pub use store::tables::waiting::half::HalfRow;
pub use store::tables::waiting::resolved::{End, ResolvedRow};
pub use tier::pack_needs::PackNeed;
pub use tier::packs::{PackHead, TieredTopic};

pub use store::limits::FRAME_HEADER_BYTES;

/// The fields of a frame's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameContext {
    /// The index of the entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The node that led the term.
    pub leader: u64,
    /// Where the frame starts in the log. Its body starts [`FRAME_HEADER_BYTES`] later.
    pub position: LogPosition,
    /// The leader's clock, in milliseconds since 1970. If it is behind an earlier frame, the machine uses the earlier
    /// time, unless the frame has a [`command::Command::SetBack`].
    pub log_time_ms: u64,
}

impl FrameContext {
    /// The id of the entry.
    pub fn entry_id(&self) -> AppliedEntryId {
        AppliedEntryId { term: self.term, leader: self.leader, index: self.index }
    }
}

/// A message that was moved to the dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLettered {
    /// The consumer group that failed to process it.
    pub consumer: ConsumerGroupId,
    /// Its queue and its offset there.
    pub from: (QueueKey, u64),
    /// The queue of dead letters and its offset there.
    pub to: (QueueKey, u64),
}

/// A transaction that ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionEnded {
    /// The topic of its message.
    pub topic: TopicId,
    /// How it ended.
    pub resolution: Resolution,
    /// Time since its half message was stored, in milliseconds of log time.
    pub waited_ms: u64,
}

/// Work for the node after a frame is applied. Losing effects loses no data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Queues that may have something to deliver, or where a lease now ends earlier: wake the receives that wait for
    /// them. Ascending, each once.
    pub ready: Vec<QueueKey>,
    /// Consumer groups with fewer messages in flight than before: see [`crate::settings::GroupSettings`]. Ascending,
    /// each once.
    pub freed: Vec<ConsumerGroupId>,
    /// Messages moved to the dead letters, in order.
    pub dead_lettered: Vec<DeadLettered>,
    /// A delayed message or a half message was added.
    pub waiting_changed: bool,
    /// Messages that expired (time to live) before a consumer group acknowledged them.
    pub expired: u64,
    /// For each released message, how long after its due time it was released, in milliseconds.
    pub released_late_ms: Vec<u64>,
    /// Transactions that ended, in order.
    pub transactions_ended: Vec<TransactionEnded>,
    /// The catalog changed.
    pub catalog_changed: bool,
}

/// The result of applying a frame.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedFrame {
    /// One for each command, in order.
    pub outcomes: Vec<Outcome>,
    /// Work for the node.
    pub effects: Effects,
}

/// The machine cannot continue, and the node must stop. This is not a rejection.
#[derive(Debug, Error)]
pub enum MachineFailure {
    /// The tables cannot be read or written, or are damaged.
    #[error(transparent)]
    Tables(#[from] TableError),
    /// A frame was repeated or skipped.
    #[error("expected frame {expected}, got frame {found}")]
    OutOfOrder {
        /// The index of the next frame.
        expected: u64,
        /// The index that was passed.
        found: u64,
    },
    /// A newer version wrote the frame. Skipping it would make this replica differ.
    #[error("frame {index} needs a newer version of LedgerMQ: {source}")]
    Unreadable {
        /// The index of the frame.
        index: u64,
        /// The command that this build cannot read.
        source: CommandError,
    },
}

/// The interface of both machines: a Raft group drives its machine through it.
pub trait StateMachine: Send + 'static {
    /// The tables with its rows.
    type Tables: TableStore;

    /// Applies a frame of commands.
    ///
    /// # Errors
    /// The node must stop: see [`MachineFailure`].
    fn apply(&mut self, frame: FrameContext, body: &Bytes) -> Result<AppliedFrame, MachineFailure>;

    /// The applied entry, the log time, the membership.
    fn progress(&self) -> &Progress<Self::Tables>;

    /// The same, to change it.
    fn progress_mut(&mut self) -> &mut Progress<Self::Tables>;

    /// Applies an entry without commands: only the applied index and the log time change.
    ///
    /// # Errors
    /// The node must stop: see [`MachineFailure`].
    fn apply_blank(&mut self, frame: FrameContext) -> Result<(), MachineFailure> {
        self.progress_mut().begin(&frame)?;
        self.progress_mut().commit(&frame)
    }

    /// Applies a membership change of the Raft group. The bytes are stored unchanged.
    ///
    /// # Errors
    /// The node must stop: see [`MachineFailure`].
    fn apply_membership(&mut self, frame: FrameContext, bytes: &[u8]) -> Result<(), MachineFailure> {
        self.progress_mut().begin(&frame)?;
        self.progress_mut().set_membership(&frame, bytes);
        self.progress_mut().commit(&frame)
    }

    /// The last applied entry.
    fn applied(&self) -> Option<AppliedEntryId> {
        self.progress().applied()
    }

    /// The log time: the greatest value since it was last set back, in milliseconds since 1970.
    fn log_time_ms(&self) -> u64 {
        self.progress().log_time_ms()
    }

    /// The last applied membership and the id of its entry.
    fn membership(&self) -> Option<(AppliedEntryId, Bytes)> {
        self.progress().membership()
    }

    /// A handle that flushes the tables from any thread, and returns which entries are durable in them.
    fn durability(&self) -> Durability<Self::Tables> {
        self.progress().durability()
    }

    /// A checksum over all rows: equal on two replicas with the same applied entry (rule R4).
    ///
    /// # Errors
    /// The tables cannot be read.
    fn digest(&self) -> Result<u64, MachineFailure> {
        Ok(self.progress().tables().digest()?)
    }

    /// Copies the tables as of [`StateMachine::applied`] into the directory `to`, which must not exist.
    ///
    /// # Errors
    /// The copy cannot be written.
    fn checkpoint(&self, to: &Path) -> Result<(), MachineFailure> {
        Ok(self.progress().tables().checkpoint(to)?)
    }
}
