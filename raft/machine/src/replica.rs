//! The state machine of a replica: that of a broker group or that of `meta`.
//!
//! Its functions are not generic. So the machines are compiled for the tables of a node in this crate, once.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use store::tables::{GroupTables, TableOptions};

use crate::catalog::Catalog;
use crate::names::RaftGroupId;
use crate::{
    AppliedEntryId, AppliedFrame, CatalogIds, Durability, FrameContext, Machine, MachineFailure, MetaMachine,
    SetBacks, StateMachine,
};

/// The state machine of a replica, with its tables. The crate `replication` has the log and the part in Raft.
pub enum Replica {
    /// A broker group: queues, leases, dead letters.
    Broker(Box<Machine<GroupTables>>),
    /// The `meta` group: topics, consumer groups, nodes.
    Meta(Box<MetaMachine<GroupTables>>),
}

impl Replica {
    /// Opens the tables in `dir`.
    ///
    /// # Errors
    /// If the tables cannot be opened, or contain data that this build cannot read.
    pub fn open(group: RaftGroupId, dir: &Path, memory_bytes: usize) -> Result<Replica, MachineFailure> {
        let tables = GroupTables::open(dir, TableOptions { memory_bytes })?;
        Ok(match group {
            RaftGroupId::META => Replica::Meta(Box::new(MetaMachine::open(tables)?)),
            _ => Replica::Broker(Box::new(Machine::open(tables)?)),
        })
    }

    /// The state machine of a broker group.
    ///
    /// # Panics
    /// If this is `meta`. The node never routes messages to it.
    pub fn broker(&self) -> &Machine<GroupTables> {
        match self {
            Replica::Broker(machine) => machine,
            Replica::Meta(_) => panic!("the meta group has no messages"),
        }
    }

    /// The state machine of a broker group, for reads that update its caches.
    ///
    /// # Panics
    /// If this is `meta`.
    pub fn broker_mut(&mut self) -> &mut Machine<GroupTables> {
        match self {
            Replica::Broker(machine) => machine,
            Replica::Meta(_) => panic!("the meta group has no messages"),
        }
    }

    /// Applies a frame of commands.
    ///
    /// # Errors
    /// The node must stop: see [`MachineFailure`].
    pub fn apply(&mut self, frame: FrameContext, body: &Bytes) -> Result<AppliedFrame, MachineFailure> {
        match self {
            Replica::Broker(machine) => machine.apply(frame, body),
            Replica::Meta(machine) => machine.apply(frame, body),
        }
    }

    /// Applies an entry without commands.
    ///
    /// # Errors
    /// The node must stop: see [`MachineFailure`].
    pub fn apply_blank(&mut self, frame: FrameContext) -> Result<(), MachineFailure> {
        match self {
            Replica::Broker(machine) => machine.apply_blank(frame),
            Replica::Meta(machine) => machine.apply_blank(frame),
        }
    }

    /// Applies a membership change of the Raft group.
    ///
    /// # Errors
    /// The node must stop: see [`MachineFailure`].
    pub fn apply_membership(&mut self, frame: FrameContext, members: &Bytes) -> Result<(), MachineFailure> {
        match self {
            Replica::Broker(machine) => machine.apply_membership(frame, members),
            Replica::Meta(machine) => machine.apply_membership(frame, members),
        }
    }

    /// The last applied entry.
    pub fn applied(&self) -> Option<AppliedEntryId> {
        match self {
            Replica::Broker(machine) => machine.applied(),
            Replica::Meta(machine) => machine.applied(),
        }
    }

    /// The last applied membership and the id of its entry.
    pub fn membership(&self) -> Option<(AppliedEntryId, Bytes)> {
        match self {
            Replica::Broker(machine) => machine.membership(),
            Replica::Meta(machine) => machine.membership(),
        }
    }

    /// The log time of the last applied frame.
    pub fn log_time_ms(&self) -> u64 {
        match self {
            Replica::Broker(machine) => machine.log_time_ms(),
            Replica::Meta(machine) => machine.log_time_ms(),
        }
    }

    /// The entries at which the log time was set back.
    pub fn set_backs(&self) -> SetBacks {
        match self {
            Replica::Broker(machine) => machine.progress().set_backs.clone(),
            Replica::Meta(machine) => machine.progress().set_backs.clone(),
        }
    }

    /// A handle that flushes the tables while entries are applied.
    pub fn durability(&self) -> Durability<GroupTables> {
        match self {
            Replica::Broker(machine) => machine.durability(),
            Replica::Meta(machine) => machine.durability(),
        }
    }

    /// Copies the current tables into the directory `to`, which must not exist.
    ///
    /// # Errors
    /// The copy cannot be written.
    pub fn checkpoint(&self, to: &Path) -> Result<(), MachineFailure> {
        match self {
            Replica::Broker(machine) => machine.checkpoint(to),
            Replica::Meta(machine) => machine.checkpoint(to),
        }
    }

    /// The tables.
    pub fn tables(&self) -> &GroupTables {
        match self {
            Replica::Broker(machine) => machine.progress().tables(),
            Replica::Meta(machine) => machine.progress().tables(),
        }
    }

    /// Marks these tables as replaced. They are deleted when their last handle is closed.
    pub fn retire(self) {
        self.tables().retire();
    }

    /// The catalog of `meta`; empty for a broker group.
    pub fn catalog(&self) -> Arc<Catalog> {
        match self {
            Replica::Broker(_) => Arc::default(),
            Replica::Meta(machine) => machine.catalog(),
        }
    }

    /// Those of the ids whose topic or consumer group `meta` has deleted; none for a broker group.
    pub fn deleted_among(&self, ids: CatalogIds) -> CatalogIds {
        match self {
            Replica::Broker(_) => CatalogIds::default(),
            Replica::Meta(machine) => machine.deleted_among(ids),
        }
    }
}
