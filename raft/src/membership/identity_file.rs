//! The [`Identity`] of a running node. Each change also goes into `node.json`.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError, RwLock};

use machine::names::{NodeId, RaftGroupId};
use store::planted::{PlantedBug, planted};

use crate::membership::identity::Identity;

/// The identity, and the data directory that stores it.
pub(super) struct IdentityFile {
    // Locks for data that is seldom read and rarely changes. Never locked across an await.
    identity: RwLock<Identity>,
    /// Locked while the identity is changed and written, so that the last change is also the last one on disk.
    writing: Mutex<()>,
    data: PathBuf,
}

impl IdentityFile {
    pub(super) fn new(identity: Identity, data: PathBuf) -> IdentityFile {
        IdentityFile { identity: RwLock::new(identity), writing: Mutex::default(), data }
    }

    pub(super) fn get(&self) -> Identity {
        self.identity.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// See [`Identity::original`].
    pub(super) fn original(&self) -> BTreeSet<NodeId> {
        self.identity.read().unwrap_or_else(PoisonError::into_inner).original.clone()
    }

    /// As [`IdentityFile::try_note`], but only logs a failure.
    pub(super) fn note(&self, change: impl FnOnce(&mut Identity)) {
        if let Err(error) = self.try_note(change) {
            tracing::error!(target: "raft::membership::members", %error, "cannot write node.json");
        }
    }

    /// Changes the identity, and writes it. If the write fails, the change still applies to this process, and the next change
    /// writes it, too.
    pub(super) fn try_note(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let _one = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = {
            let mut identity = self.identity.write().unwrap_or_else(PoisonError::into_inner);
            apply(&mut identity, change);
            identity.clone()
        };
        changed.write(&self.data)
    }

    /// Changes the identity only if the change can be written.
    pub(super) fn note_durably(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let _one = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut changed = self.get();
        apply(&mut changed, change);
        changed.write(&self.data)?;
        *self.identity.write().unwrap_or_else(PoisonError::into_inner) = changed;
        Ok(())
    }
}

/// Applies a change, and asserts the rules that no change of a running node may break.
fn apply(identity: &mut Identity, change: impl FnOnce(&mut Identity)) {
    let old = identity.clone();
    change(identity);
    debug_assert_eq!(
        (identity.node, identity.incarnation),
        (old.node, old.incarnation),
        "R10: a node keeps its id"
    );
    debug_assert!(identity.removed || !old.removed, "R10: a removed node never returns under its id");
    debug_assert!(
        identity.broker_groups >= old.broker_groups,
        "R10: a broker group never counts as new again"
    );
    if old.unfounded {
        return;
    }
    debug_assert!(
        !identity.unfounded && identity.tag == old.tag,
        "founding and joining: a node stays in its cluster"
    );
    let is_valid = |group: &RaftGroupId| old.tickets.contains_key(group) || group.0 > old.broker_groups;
    debug_assert!(
        identity.tickets.keys().all(is_valid) || planted(PlantedBug::EmptyReplicaFounds),
        "founding and joining: a node gets a ticket only once, but it had {:?} and has {:?}",
        old.tickets,
        identity.tickets
    );
}
